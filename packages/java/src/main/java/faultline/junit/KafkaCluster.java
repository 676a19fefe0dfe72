package faultline.junit;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Kafka brokers for each test, on free ports. Their records are deleted after the test, or when this program ends. The test
 * fails if a fault has never fired. A node is the id of a broker, or a name such as "controller-1".
 *
 * <pre>{@code @RegisterExtension KafkaCluster kafka = new KafkaCluster("--brokers", "3");}</pre>
 */
public final class KafkaCluster implements BeforeEachCallback, AfterEachCallback {
    private final List<String> command = new ArrayList<>(List.of(Program.path(), "serve", "--temporary"));
    private Process server;
    private Path log;
    private String addresses;

    /** @param options those of {@code faultline serve} */
    public KafkaCluster(String... options) {
        command.addAll(List.of(options));
    }

    /** What clients call bootstrap.servers. */
    public String addresses() {
        return addresses;
    }

    public void createTopic(String topic, int partitions) {
        Program.run("topics", "create", "--bootstrap-server", addresses, "--topic", topic, "--partitions", "" + partitions);
    }

    /** Waits until the partition has a leader that clients can reach, and returns its id. */
    public int leader(String topic, int partition) {
        return Integer.parseInt(ask("leader " + topic + "-" + partition));
    }

    /** Waits for a condition of scenarios, such as "acked(orders) >= 100" or "isr(orders-0).size == 3". */
    public void waitUntil(String condition) {
        ask("wait " + condition);
    }

    /** Ends a node as kill -9 does. What it has written stays. */
    public void crash(Object node) {
        ask("crash " + node);
    }

    /** The node falls silent, and loses what it has not flushed. */
    public void powerLoss(Object node) {
        ask("power-loss " + node);
    }

    /** Shuts a node down. Other brokers first take over its partitions. */
    public void stop(Object node) {
        ask("stop " + node);
    }

    /** Starts a node after a crash, a power loss or a stop. */
    public void start(Object node) {
        ask("start " + node);
    }

    /** Freezes a node as kill -STOP does. */
    public void pause(Object node) {
        ask("pause " + node);
    }

    /** Cuts a node off from clients and all other nodes. */
    public void isolate(Object node) {
        ask("isolate " + node);
    }

    /** Delays everything that a node sends or receives by 500 ms. */
    public void slow(Object node) {
        ask("slow " + node);
    }

    /** Ends a node's pause, and all faults of its network. */
    public void resume(Object node) {
        ask("resume " + node);
    }

    /** Adds any other fault, with the keys of a scenario's [[fault]]. Without "when", it begins now. */
    public void fault(Map<String, ?> keys) {
        StringJoiner object = new StringJoiner(",", "fault {", "}");
        keys.forEach((key, value) -> object.add(json(key) + ":" + json(value)));
        ask(object.toString());
    }

    /** Ends the cluster. It fails if a fault has never fired, or if the server has failed. */
    public void close() throws IOException, InterruptedException {
        if (server == null) {
            return;
        }
        server.getOutputStream().close();
        int status = server.waitFor();
        server = null;
        String text = Files.readString(log);
        Files.delete(log);
        if (status != 0) {
            throw new AssertionError(text);
        }
        System.err.print(text);
    }

    @Override
    public void beforeEach(ExtensionContext context) throws IOException, InterruptedException {
        log = Files.createTempFile("faultline", ".log");
        server = new ProcessBuilder(command).redirectError(log.toFile()).start();
        addresses = server.inputReader().readLine();
        if (addresses == null) {
            close();
        }
    }

    @Override
    public void afterEach(ExtensionContext context) throws IOException, InterruptedException {
        close();
    }

    private synchronized String ask(String request) {
        try {
            server.outputWriter().append(request).append('\n').flush();
            String response = server.inputReader().readLine();
            if (response == null || !response.startsWith("ok ")) {
                throw new IllegalStateException(request + ": " + (response == null ? "the server has ended" : response));
            }
            return response.substring("ok ".length());
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static String json(Object value) {
        if (value instanceof List<?> list) {
            return list.stream().map(KafkaCluster::json).toList().toString();
        }
        return value instanceof String text ? History.quoted(text) : value.toString();
    }
}
