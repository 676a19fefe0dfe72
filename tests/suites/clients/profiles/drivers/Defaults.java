import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.internals.AppInfoParser;

/** Prints the values of the objects from which Java's clients take their settings. */
class Defaults {
    static void print(Map<String, Object> given) {
        var settings = new HashMap<>(given);
        settings.put("key.serializer", StringSerializer.class);
        settings.put("value.serializer", StringSerializer.class);
        settings.put("key.deserializer", StringDeserializer.class);
        settings.put("value.deserializer", StringDeserializer.class);
        settings.put("group.id", "billing");
        var producer = values(new ProducerConfig(settings));
        var consumer = values(new ConsumerConfig(settings));

        settings.put("enable.idempotence", true);
        var idempotent = values(new ProducerConfig(settings));

        var version = AppInfoParser.getVersion();
        System.out.println(json(Map.of("version", version, "producer", producer, "idempotent", idempotent, "consumer", consumer)));
    }

    static Map<String, ?> values(AbstractConfig config) {
        return new TreeMap<>(config.values());
    }

    static String json(Object value) {
        return switch (value) {
            case null -> "null";
            case Number _, Boolean _ -> value.toString();
            case Map<?, ?> map ->
                map.entrySet().stream()
                    .map(entry -> json(entry.getKey()) + ":" + json(entry.getValue()))
                    .collect(Collectors.joining(",", "{", "}"));
            default -> '"' + text(value) + '"';
        };
    }

    static String text(Object value) {
        return switch (value) {
            case Class<?> type -> type.getName();
            case List<?> list -> list.stream().map(Defaults::text).collect(Collectors.joining(","));
            default -> value.toString();
        };
    }
}
