import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.*;
import org.springframework.kafka.core.*;
import org.springframework.kafka.listener.*;
import org.springframework.kafka.transaction.KafkaTransactionManager;

/** Transactions of Spring Kafka against `faultline serve` (address in $BROKER). */
public class Transactions {
    static final String BROKER = System.getenv("BROKER");
    // So that the checks can be repeated against the same data.
    static final String RUN = Long.toString(System.currentTimeMillis(), 36);

    static KafkaTemplate<String, String> template(String name) {
        Map<String, Object> config = Map.of("bootstrap.servers", BROKER);
        var producers = new DefaultKafkaProducerFactory<>(config, new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix(name + "-" + RUN + "-");
        return new KafkaTemplate<>(producers);
    }

    static ConsumerFactory<String, String> consumers(String group, String isolation) {
        Map<String, Object> config = Map.of("bootstrap.servers", BROKER, "group.id", group + "-" + RUN,
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", isolation);
        return new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static String create(String name, int partitions) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", BROKER))) {
            var topic = new NewTopic(name + "-" + RUN, partitions, (short) 1);
            admin.createTopics(List.of(topic)).all().get(60, TimeUnit.SECONDS);
            return topic.name();
        }
    }

    /** Every value that this isolation level sees, up to the end. */
    static List<Integer> read(String topic, String isolation) {
        try (var consumer = consumers("reader", isolation).createConsumer()) {
            var partitions = consumer.partitionsFor(topic).stream()
                .map(info -> new org.apache.kafka.common.TopicPartition(topic, info.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            var values = new ArrayList<Integer>();
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(Integer.valueOf(record.value())));
            }
            Collections.sort(values);
            return values;
        }
    }

    static List<Integer> range(int from, int to) {
        return java.util.stream.IntStream.range(from, to).boxed().toList();
    }

    static void check(String name, Object expected, Object actual) {
        if (!expected.equals(actual)) {
            System.out.println("FAILED: " + name + "\n  expected: " + expected + "\n  actual:   " + actual);
            System.exit(1);
        }
        System.out.println("ok: " + name);
    }

    static void aTransactionThatThrowsIsRolledBack() throws Exception {
        var topic = create("spring", 2);
        var template = template("writer");
        for (int first : new int[] {0, 10, 20}) {
            try {
                template.executeInTransaction(operations -> {
                    range(first, first + 10).forEach(value -> operations.send(topic, value % 2, null, "" + value));
                    operations.flush();
                    if (first == 10) throw new IllegalStateException("rolled back");
                    return null;
                });
            } catch (IllegalStateException expected) {
            }
        }
        var committed = new ArrayList<>(range(0, 10));
        committed.addAll(range(20, 30));
        check("Spring Kafka's rolled back transaction is not read", committed, read(topic, "read_committed"));
        check("... except with read_uncommitted", range(0, 30), read(topic, "read_uncommitted"));
    }

    static void aListenerThatFailsNowAndThenWritesEachOutputOnce() throws Exception {
        var source = create("spring-source", 2);
        var sink = create("spring-sink", 2);
        var template = template("transform");
        template.executeInTransaction(operations -> {
            range(0, 100).forEach(value -> operations.send(source, value % 2, null, "" + value));
            return null;
        });
        var failed = ConcurrentHashMap.<String>newKeySet();
        var done = new CountDownLatch(100);
        var properties = new ContainerProperties(source);
        properties.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(template.getProducerFactory()));
        properties.setMessageListener((MessageListener<String, String>) record -> {
            template.send(sink, record.partition(), null, record.value());
            if (record.value().endsWith("3") && failed.add(record.value())) {
                throw new IllegalStateException("fails once, after its output was sent");
            }
            done.countDown();
        });
        var container = new ConcurrentMessageListenerContainer<>(consumers("transform", "read_committed"), properties);
        container.setConcurrency(2);
        container.start();
        boolean isDone = done.await(120, TimeUnit.SECONDS);
        container.stop();
        check("Spring Kafka's listener has seen every record", true, isDone);
        check("ten of its transactions were rolled back", 10, failed.size());
        check("Spring Kafka's outputs are there once", range(0, 100), read(sink, "read_committed"));
    }

    public static void main(String[] arguments) throws Exception {
        aTransactionThatThrowsIsRolledBack();
        aListenerThatFailsNowAndThenWritesEachOutputOnce();
        System.exit(0);
    }
}
