// Starts a client for each line of the standard input: a role, and then the printed lines.

import java.io.*;
import java.util.Properties;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Start {
    static void start(String role, Properties properties) {
        var known = role.equals("produce") ? ProducerConfig.configNames() : ConsumerConfig.configNames();
        if (!known.containsAll(properties.keySet())) throw new IllegalArgumentException("it ignores a key");

        if (role.equals("produce")) {
            try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
                producer.partitionsFor("orders");
            }
            return;
        }
        properties.put("group.id", role);
        if (role.equals("share")) {
            new KafkaShareConsumer<>(properties, new StringDeserializer(), new StringDeserializer()).close();
            return;
        }
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.partitionsFor("orders");
        }
    }

    public static void main(String[] args) throws IOException {
        for (var line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            var role = line.split("\t")[0];
            var properties = new Properties();
            properties.load(new StringReader(line.substring(role.length()).replace('\t', '\n')));
            properties.put("bootstrap.servers", args[0]);
            try {
                start(role, properties);
                System.out.println("started");
            } catch (RuntimeException error) {
                System.out.println("refused " + error + " " + error.getCause());
            }
        }
    }
}
