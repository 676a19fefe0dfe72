import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RoundRobinAssignor;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The driver of Java's client. ../README.md describes its command line. */
public class Driver {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[1]));
        for (String pair : List.of(arguments).subList(2, arguments.length)) {
            settings.put(pair.split("=")[0], pair.split("=")[1]);
        }
        switch (arguments[0]) {
            case "produce" -> produce(settings);
            case "consume" -> consume(settings);
            default -> Defaults.print(settings);
        }
    }

    static void produce(Map<String, Object> settings) throws IOException {
        settings.remove("partitioner.class", "null");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.partitionsFor("orders");
            System.out.println("ready");
            var input = new BufferedReader(new InputStreamReader(System.in));
            for (String line; (line = input.readLine()) != null; ) {
                String[] words = line.split(" ");
                producer.send(
                    new ProducerRecord<>("orders", words.length > 1 ? words[1] : null, words[0]),
                    (metadata, error) ->
                        System.out.println(error == null ? "acked " + words[0] : "failed " + words[0] + " " + error));
            }
        }
    }

    static void consume(Map<String, Object> settings) throws InterruptedException {
        long work = Long.parseLong((String) settings.remove("work.ms"));
        Object failsAt = settings.remove("fail.at");
        boolean commits = "after".equals(settings.remove("commit"));
        settings.put("group.id", "billing");
        settings.replace("partition.assignment.strategy", "roundrobin", RoundRobinAssignor.class.getName());
        if (commits) {
            settings.put("enable.auto.commit", false);
        }
        for (String key : settings.keySet()) {
            if (!ConsumerConfig.configNames().contains(key)) {
                System.out.println("lacks " + key);
                return;
            }
        }
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        System.out.println("ready");
        while (true) {
            var records = consumer.poll(Duration.ofSeconds(1));
            for (var record : records) {
                System.out.println("began " + record.value());
                if (record.value().equals(failsAt)) {
                    consumer.close();
                    return;
                }
                Thread.sleep(work);
                System.out.println("processed " + record.value());
            }
            if (commits && !records.isEmpty()) {
                try {
                    consumer.commitSync();
                } catch (KafkaException error) {
                    System.err.println(error);
                }
            }
        }
    }
}
