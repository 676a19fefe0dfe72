import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Sends 200 payments, with Kafka's own client.
 *
 * <p>Its bug: it retries without idempotence. With the argument "fixed" it has idempotence.
 */
public class Payments {
    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", System.getenv("BOOTSTRAP_SERVERS"),
            "request.timeout.ms", 2000,
            "enable.idempotence", List.of(arguments).contains("fixed"));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; number < 200; number++) {
                producer.send(new ProducerRecord<>("payments", "10 euros"));
                Thread.sleep(20);
            }
        }
    }
}
