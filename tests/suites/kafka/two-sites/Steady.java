import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends ten records a second for half a minute. */
public class Steady {
    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> config =
                Map.of("bootstrap.servers", System.getenv("BOOTSTRAP_SERVERS"), "request.timeout.ms", 5000);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int record = 0; record < 300; record++) {
                producer.send(new ProducerRecord<>("orders", Integer.toString(record)));
                Thread.sleep(100);
            }
        }
    }
}
