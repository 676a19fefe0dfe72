import java.util.*;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;

/** What Kafka's admin client learns of the controllers, without what changes from run to run: Quorum BOOTSTRAP_SERVERS */
public class Quorum {
  public static void main(String[] arguments) throws Exception {
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
      QuorumInfo quorum = admin.describeMetadataQuorum().quorumInfo().get();
      long now = System.currentTimeMillis();
      System.out.println("leader is a voter: " + ids(quorum.voters()).contains(quorum.leaderId()));
      System.out.println("voters: " + ids(quorum.voters()) + ", with addresses: " + new TreeSet<>(quorum.nodes().keySet()));
      System.out.println("observers: " + ids(quorum.observers()));
      Stream<QuorumInfo.ReplicaState> all = Stream.concat(quorum.voters().stream(), quorum.observers().stream());
      // Everybody fetches at least every 500 ms.
      List<Integer> late = all.filter(one -> now - one.lastCaughtUpTimestamp().orElse(0) > 5000 || one.logEndOffset() < quorum.highWatermark())
        .map(QuorumInfo.ReplicaState::replicaId).toList();
      System.out.println("behind: " + late);
    }
  }

  static SortedSet<Integer> ids(List<QuorumInfo.ReplicaState> replicas) {
    return replicas.stream().map(QuorumInfo.ReplicaState::replicaId).collect(Collectors.toCollection(TreeSet::new));
  }
}
