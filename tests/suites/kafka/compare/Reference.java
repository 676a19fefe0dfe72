// Prints src/kafka/config/reference.tsv: every configuration key that a Kafka server describes. See README.md.

import java.util.TreeMap;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.config.*;
import org.apache.kafka.server.metrics.ClientMetricsConfigs;
import org.apache.kafka.storage.internals.log.LogConfig;

public class Reference {
    static String text(Object value) {
        return value == null ? "\\N" : value.toString().replace("\\", "\\\\").replace("\t", "\\t").replace("\n", "\\n");
    }

    /** Scope, name, type, default, flags (i: internal, d: a running broker takes a new value), the broker's key. */
    static void print(String scope, ConfigDef definitions, java.util.function.Function<String, String> brokerKey) {
        for (var key : new TreeMap<>(definitions.configKeys()).values()) {
            boolean isDynamic = !scope.equals("broker") || DynamicBrokerConfig.ALL_DYNAMIC_CONFIGS.contains(key.name);
            var value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            var synonym = brokerKey.apply(key.name);
            System.out.println(String.join("\t", scope, key.name, key.type.name(), text(value),
                (key.internalConfig ? "i" : "") + (isDynamic ? "d" : ""), synonym == null ? "" : synonym));
        }
    }

    static ConfigDef definitions(Class<?> of) throws ReflectiveOperationException {
        for (var field : of.getDeclaredFields()) {
            if (ConfigDef.class.isAssignableFrom(field.getType()) && !field.getName().contains("SERVER")) {
                field.setAccessible(true);
                return (ConfigDef) field.get(null);
            }
        }
        throw new NoSuchFieldException(of + " has no definitions");
    }

    public static void main(String[] args) throws Exception {
        print("broker", AbstractKafkaConfig.CONFIG_DEF, name -> null);
        print("topic", definitions(LogConfig.class), ServerTopicConfigSynonyms.TOPIC_CONFIG_SYNONYMS::get);
        print("group", definitions(GroupConfig.class), name -> GroupConfig.brokerSynonym(name).orElse(null));
        print("client-metrics", definitions(ClientMetricsConfigs.class), name -> null);
    }
}
