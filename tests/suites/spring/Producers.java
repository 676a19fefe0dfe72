import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.util.Map;
import org.springframework.boot.DefaultBootstrapContext;
import org.springframework.boot.autoconfigure.kafka.KafkaProperties;
import org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.core.io.Resource;

/**
 * Asks Spring Boot which settings it gives a producer.
 *
 * <p>Each line of stdin has a folder, a tab, and the profiles that the environment activates. The folder is the
 * application's working directory, and has its class path in `src/main/resources`. The response has `acks` and
 * `retries`, with `-` for no value. It is `fails` if the application would not start.
 */
public class Producers {
    public static void main(String[] arguments) throws Exception {
        var requests = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = requests.readLine()) != null; ) {
            String[] words = line.split("\t", -1);
            try {
                var settings = settings(Path.of(words[0]), words[1]);
                System.out.println(settings.getOrDefault("acks", "-") + " " + settings.getOrDefault("retries", "-"));
            } catch (RuntimeException refused) {
                System.out.println("fails");
            }
        }
    }

    static Map<String, Object> settings(Path folder, String profiles) {
        var environment = new StandardEnvironment();
        var sources = environment.getPropertySources();
        sources.remove(StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME);
        if (!profiles.isEmpty()) {
            sources.addFirst(new MapPropertySource("arguments", Map.of("spring.profiles.active", profiles)));
        }
        ConfigurationPropertySources.attach(environment);
        // One JVM has only one working directory and one class path, so the loader moves both.
        var loader = new DefaultResourceLoader() {
            @Override
            public Resource getResource(String location) {
                String moved = location.replaceFirst("^file:(?!/)", "file:" + folder + "/");
                return super.getResource(moved.replaceFirst("^classpath:", "file:" + folder + "/src/main/resources/"));
            }
        };
        ConfigDataEnvironmentPostProcessor.applyTo(environment, loader, new DefaultBootstrapContext());
        return Binder.get(environment).bindOrCreate("spring.kafka", KafkaProperties.class).buildProducerProperties();
    }
}
