import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/** Turn BOOTSTRAP_SERVERS BROKERS N: checks what the turns before N have left in a cluster, and adds as much. */
public class Turn {
  static final int RECORDS = 300;
  static String servers;

  public static void main(String[] arguments) throws Exception {
    servers = arguments[0];
    short brokers = Short.parseShort(arguments[1]);
    int turn = Integer.parseInt(arguments[2]);
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", servers))) {
      while (admin.describeCluster().nodes().get().size() < brokers) Thread.sleep(200);
      Set<String> topics = new TreeSet<>();
      for (int before = 0; before < turn; before++) {
        topics.addAll(List.of("orders", "turn-" + before, "until-" + turn));
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, "turn-" + before);
        same("retention.ms", "" + (9_000_000 + before), admin.describeConfigs(List.of(topic)).all().get().get(topic).get("retention.ms").value());
      }
      same("topics", topics, new TreeSet<>(admin.listTopics().names().get()));
      if (turn > 0) {
        var members = admin.describeConsumerGroups(List.of("consumer")).all().get().get("consumer").members();
        same("members with the new protocol", List.of(true), members.stream().map(member -> member.upgraded().get()).toList());
      }
      if (turn == 0) admin.createTopics(List.of(new NewTopic("orders", 3, brokers))).all().get();
      else admin.deleteTopics(List.of("until-" + turn)).all().get();
      var kept = new NewTopic("turn-" + turn, 1, brokers).configs(Map.of("retention.ms", "" + (9_000_000 + turn)));
      admin.createTopics(List.of(kept, new NewTopic("until-" + (turn + 1), 1, brokers))).all().get();
      write(turn);
      read("classic", "classic", turn, turn);
      read("consumer", "consumer", turn, turn);
      read("new-" + turn, "classic", 0, turn);
      TopicDescription orders;
      do {
        Thread.sleep(200);
        orders = admin.describeTopics(List.of("orders")).allTopicNames().get().get("orders");
      } while (orders.partitions().stream().anyMatch(partition -> partition.isr().size() < brokers));
      // This line has to be the same after every turn.
      var features = new TreeMap<String, Short>();
      admin.describeFeatures().featureMetadata().get().finalizedFeatures().forEach((name, levels) -> features.put(name, levels.maxVersionLevel()));
      features.keySet().removeAll(List.of("share.version", "streams.version"));
      var voters = admin.describeMetadataQuorum().quorumInfo().get().voters().stream().map(voter -> voter.replicaId() + ":" + voter.replicaDirectoryId());
      long producerId = admin.describeTransactions(List.of("writer")).description("writer").get().producerId();
      System.out.println("cluster " + admin.describeCluster().clusterId().get() + ", topic " + orders.topicId() + ", producer " + producerId
        + ", voters " + voters.sorted().toList() + ", " + features);
    }
  }

  /** Commits one transaction, and leaves one open. The next turn aborts it. */
  static void write(int turn) {
    Map<String, Object> config = Map.of("bootstrap.servers", servers, "transactional.id", "writer", "compression.type", "gzip");
    var producer = new KafkaProducer<>(config, new IntegerSerializer(), new IntegerSerializer());
    producer.initTransactions();
    producer.beginTransaction();
    for (int n = turn * RECORDS; n < (turn + 1) * RECORDS; n++) producer.send(new ProducerRecord<>("orders", n, n));
    producer.commitTransaction();
    producer.beginTransaction();
    for (int n = 0; n < 10; n++) producer.send(new ProducerRecord<>("orders", n, -1));
    producer.flush();
  }

  /** The group must get exactly the committed records of these turns. Its member is static, so it stays for the next turn. */
  static void read(String group, String protocol, int first, int last) {
    Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", group, "group.protocol", protocol,
      "isolation.level", "read_committed", "auto.offset.reset", "earliest", "group.instance.id", "reader");
    List<Integer> expected = new ArrayList<>(), got = new ArrayList<>();
    for (int n = first * RECORDS; n < (last + 1) * RECORDS; n++) expected.add(n);
    try (var consumer = new KafkaConsumer<>(config, new IntegerDeserializer(), new IntegerDeserializer())) {
      consumer.subscribe(List.of("orders"));
      while (got.size() < expected.size()) consumer.poll(Duration.ofMillis(200)).forEach(record -> got.add(record.value()));
      consumer.commitSync();
    }
    Collections.sort(got);
    same("records of group " + group, expected, got);
  }

  static void same(String what, Object expected, Object actual) {
    if (!expected.equals(actual)) throw new AssertionError(what + ": expected " + expected + ", got " + actual);
  }
}
