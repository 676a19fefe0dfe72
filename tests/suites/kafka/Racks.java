import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The client of the script `assess`: Racks BOOTSTRAP PROPERTIES COMMAND.
 *
 * <p>`create` reads a topic from each line: its name, its replicas as for kafka-topics, and its settings. `write N` waits
 * until N brokers are up, writes to every partition with acks=all, and prints the topics in which a write fails.
 */
public class Racks {
    public static void main(String[] args) throws Exception {
        var config = new Properties();
        config.load(new FileReader(args[1]));
        config.put("bootstrap.servers", args[0]);
        try (var admin = Admin.create(config)) {
            if (args[2].equals("create")) create(admin);
            else write(config, settled(admin, Integer.parseInt(args[3])));
        }
    }

    static void create(Admin admin) throws Exception {
        var topics = new ArrayList<NewTopic>();
        for (var line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            var words = line.split(" ");
            var replicas = new HashMap<Integer, List<Integer>>();
            for (var ids : words[1].split(","))
                replicas.put(replicas.size(), Arrays.stream(ids.split(":")).map(Integer::valueOf).toList());
            var settings = new HashMap<String, String>();
            for (int i = 2; i < words.length; i++) settings.put(words[i].split("=")[0], words[i].split("=")[1]);
            topics.add(new NewTopic(words[0], replicas).configs(settings));
        }
        admin.createTopics(topics).all().get();
        // A group makes the brokers create __consumer_offsets, which a cluster in use has.
        var first = new TopicPartition(topics.get(0).name(), 0);
        admin.alterConsumerGroupOffsets("billing", Map.of(first, new OffsetAndMetadata(0))).all().get();
    }

    /** Waits until the failover is over: that many brokers are up, and each ISR has exactly the replicas on them. */
    static Collection<TopicDescription> settled(Admin admin, int brokers) throws Exception {
        for (;; Thread.sleep(500)) {
            try {
                var up = admin.describeCluster().nodes().get().stream().map(node -> node.id()).toList();
                if (up.size() != brokers) continue;
                var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
                var topics = admin.describeTopics(names).allTopicNames().get().values();
                if (topics.stream().flatMap(topic -> topic.partitions().stream()).allMatch(partition ->
                        partition.replicas().stream().allMatch(replica -> up.contains(replica.id())
                                == partition.isr().stream().anyMatch(member -> member.id() == replica.id()))))
                    return topics;
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof RetriableException)) throw error;
            }
        }
    }

    static void write(Properties config, Collection<TopicDescription> topics) throws Exception {
        config.putAll(Map.of("acks", "all", "request.timeout.ms", "10000", "delivery.timeout.ms", "30000"));
        var stopped = new TreeSet<String>();
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            var writes = new HashMap<Future<RecordMetadata>, String>();
            for (var topic : topics) {
                if (topic.isInternal()) continue;
                for (var partition : topic.partitions())
                    writes.put(producer.send(new ProducerRecord<>(topic.name(), partition.partition(), "k", "v")), topic.name());
            }
            for (var write : writes.entrySet()) {
                try {
                    write.getKey().get();
                } catch (ExecutionException error) {
                    if (!(error.getCause() instanceof RetriableException)) throw error;
                    stopped.add(write.getValue());
                }
            }
        }
        System.out.println(String.join(" ", stopped));
    }
}
