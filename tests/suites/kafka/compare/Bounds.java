// Prints src/kafka/config/bounds.tsv: the numbers that each key of Kafka accepts. See README.md.

import java.util.TreeMap;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.server.config.AbstractKafkaConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

public class Bounds {
    /** One end of a key's range. Without one, the end of its type counts. */
    static long end(ConfigDef.ConfigKey key, String name, long ofType) throws ReflectiveOperationException {
        if (!(key.validator instanceof ConfigDef.Range)) return ofType;
        var field = ConfigDef.Range.class.getDeclaredField(name);
        field.setAccessible(true);
        return field.get(key.validator) instanceof Number end ? end.longValue() : ofType;
    }

    /** Scope, name, least and greatest value. */
    static void print(String scope, ConfigDef definitions) throws ReflectiveOperationException {
        for (var key : new TreeMap<>(definitions.configKeys()).values()) {
            long most = switch (key.type) {
                case SHORT -> Short.MAX_VALUE;
                case INT -> Integer.MAX_VALUE;
                case LONG -> Long.MAX_VALUE;
                default -> 0;
            };
            if (most == 0) continue;
            System.out.println(scope + "\t" + key.name + "\t" + end(key, "min", -most - 1) + "\t" + end(key, "max", most));
        }
    }

    public static void main(String[] args) throws Exception {
        print("broker", AbstractKafkaConfig.CONFIG_DEF);
        print("topic", Reference.definitions(LogConfig.class));
        print("producer", ProducerConfig.configDef());
        print("consumer", ConsumerConfig.configDef());
    }
}
