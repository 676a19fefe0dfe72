// Runs Kafka's own command-line tools against two clusters and prints where their output differs. See README.md.

import java.io.*;
import java.net.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.*;
import org.apache.kafka.common.utils.internals.Exit;

public class Tools {
    static { System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "off"); }

    static final String RUN = "zz" + Long.toString(System.currentTimeMillis() / 100 % 2116316160L + 60466176L, 36);
    static final int PATIENCE_S = Integer.getInteger("patience", 40);
    static final Map<String, String> MAIN = new HashMap<>();
    static {
        String tools = "org.apache.kafka.tools.";
        for (String pair : ("topics=TopicCommand configs=ConfigCommand console-producer=ConsoleProducer console-consumer=consumer.ConsoleConsumer "
            + "consumer-groups=consumer.group.ConsumerGroupCommand "
            + "groups=GroupsCommand get-offsets=GetOffsetShell metadata-quorum=MetadataQuorumCommand features=FeatureCommand "
            + "reassign-partitions=reassign.ReassignPartitionsCommand leader-election=LeaderElectionCommand producer-perf=ProducerPerformance "
            + "consumer-perf=ConsumerPerformance transactions=TransactionsCommand delete-records=DeleteRecordsCommand "
            + "verifiable-producer=VerifiableProducer verifiable-consumer=VerifiableConsumer broker-api-versions=BrokerApiVersionsCommand log-dirs=LogDirsCommand "
            + "acls=AclCommand cluster=ClusterTool client-metrics=ClientMetricsCommand "
            + "share-groups=consumer.group.ShareGroupCommand console-share-consumer=consumer.ConsoleShareConsumer "
            + "delegation-tokens=DelegationTokenCommand streams-reset=StreamsResetter e2e-latency=EndToEndLatency").split(" "))
            MAIN.put(pair.split("=")[0], tools + pair.split("=")[1]);
    }

    static class Exited extends Error {
        final int status;
        Exited(int status) { super("exit " + status, null, false, false); this.status = status; }
    }

    /** One run of one tool: what goes in and comes out of its threads, and its status. */
    static class Io {
        final ByteArrayOutputStream out = new ByteArrayOutputStream();
        InputStream in = InputStream.nullInputStream();
        volatile Integer status;
        /** The console producer is closed only by its shutdown hook. Without that, its records race with those of the next run. */
        Runnable closeProducer = () -> { };
    }

    static final InheritableThreadLocal<Io> IO = new InheritableThreadLocal<>();

    /** Each run loads the tools' classes again, because they keep state in static fields. */
    static class ToolLoader extends URLClassLoader {
        ToolLoader(URL[] jars) { super(jars, Tools.class.getClassLoader()); }

        @Override protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
            synchronized (getClassLoadingLock(name)) {
                if (name.startsWith("org.apache.kafka.tools.")) {
                    Class<?> loaded = findLoadedClass(name);
                    return loaded != null ? loaded : findClass(name);
                }
                return super.loadClass(name, resolve);
            }
        }
    }

    static URL[] jars() throws IOException {
        var jars = new ArrayList<URL>();
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator))
            if (path.contains("kafka-tools-")) jars.add(Path.of(path).toUri().toURL());
        return jars.toArray(URL[]::new);
    }

    static String run(String main, List<String> args, String input) throws Exception {
        var io = new Io();
        io.in = new ByteArrayInputStream(input.getBytes(StandardCharsets.UTF_8));
        var thread = new Thread(() -> {
            IO.set(io);
            try (var loader = new ToolLoader(jars())) {
                Thread.currentThread().setContextClassLoader(loader);
                loader.loadClass(main).getMethod("main", String[].class).invoke(null, (Object) args.toArray(String[]::new));
                if (io.status == null) io.status = 0;
            } catch (Throwable e) {
                Throwable cause = e;
                while (cause.getCause() != null && !(cause instanceof Exited)) cause = cause.getCause();
                if (io.status == null) io.status = cause instanceof Exited exited ? exited.status : 1;
                if (!(cause instanceof Exited)) System.out.println(cause);
            }
            io.closeProducer.run();
        });
        thread.setDaemon(true);
        thread.start();
        thread.join(PATIENCE_S * 1000L);
        boolean hangs = thread.isAlive();
        if (hangs) thread.interrupt();
        return io.out.toString(StandardCharsets.UTF_8) + (hangs ? "hangs" : "exit " + io.status);
    }

    static final Pattern NOISE = Pattern.compile("^(\\s+at |\\s*\\.\\.\\. \\d+ more|SLF4J|WARNING: |\\[main\\]|\\[kafka|.*(DEBUG|INFO) )");

    /** The output without ids, ports and times, which differ between any two clusters. */
    static List<String> plain(String text, String run, String bootstrap, boolean shape) {
        int port = Integer.parseInt(bootstrap.substring(bootstrap.lastIndexOf(':') + 1));
        var lines = new ArrayList<String>();
        for (String line : text.split("\n")) {
            if (NOISE.matcher(line).find() || line.isBlank()) continue;
            line = line.replace(run, "R").replaceAll("^\\[[^\\]]*\\] (ERROR|WARN) ", "$1 ");
            for (int i = 0; i < 9; i++) line = line.replace(":" + (port + i), ":PORT" + i);
            line = line.replaceAll("[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "(uuid)")
                .replaceAll("(?<![A-Za-z0-9_.-])(?=[A-Za-z_-]*\\d)(?=[^A-Z]*[A-Z])[A-Za-z0-9_-]{22}(?![A-Za-z0-9_.-])", "(id)")
                // One id in 40 has no digit. It still mixes cases as no word does, and 16 bytes in Base64 end in A, Q, g or w.
                .replaceAll("(?<![\\w.-])(?=[\\w-]*[a-z])(?=[\\w-]*[A-Z]{2})[\\w-]{21}[AQgw](?![\\w.-])", "(id)")
                .replaceAll("\\b1[78]\\d{11}\\b", "(time)").replaceAll("\\d{4}-\\d\\d-\\d\\d[ T]\\d\\d:\\d\\d:\\d\\d[.,:]?\\d*", "(time)")
                .replaceAll("\\s+", " ").trim();
            if (shape) line = line.replaceAll("\\d+([.,]\\d+)*", "N");
            lines.add(line);
        }
        return lines;
    }

    static List<String> split(String command) {
        var words = new ArrayList<String>();
        Matcher m = Pattern.compile("'([^']*)'|(\\S+)").matcher(command);
        while (m.find()) words.add(m.group(1) != null ? m.group(1) : m.group(2));
        return words;
    }

    public static void main(String[] args) throws Exception {
        boolean all = List.of(args).contains("--all");
        var plain = Arrays.stream(args).filter(a -> !a.startsWith("--")).toList();
        if (plain.size() < 3) {
            System.err.println("usage: Tools TOOLS KAFKA OURS [TOOL…] [--all]");
            System.exit(2);
        }
        PrintStream terminal = System.out;
        var sink = new OutputStream() {
            @Override public void write(int b) { Io io = IO.get(); if (io != null) io.out.write(b); }
            @Override public void write(byte[] b, int from, int n) { Io io = IO.get(); if (io != null) io.out.write(b, from, n); }
        };
        System.setOut(new PrintStream(sink, true));
        System.setErr(new PrintStream(sink, true));
        System.setIn(new InputStream() {
            @Override public int read() throws IOException { Io io = IO.get(); return io == null ? -1 : io.in.read(); }
            @Override public int read(byte[] b, int from, int n) throws IOException { Io io = IO.get(); return io == null ? -1 : io.in.read(b, from, n); }
        });
        Exit.setExitProcedure((status, message) -> { Io io = IO.get(); if (io != null && io.status == null) io.status = status; throw new Exited(status); });
        Exit.setHaltProcedure((status, message) -> { throw new Exited(status); });
        Exit.setShutdownHookAdder((name, hook) -> { if (name.equals("producer-shutdown-hook")) IO.get().closeProducer = hook; });

        Path dir = Files.createTempDirectory("tools");
        var only = plain.subList(3, plain.size());
        var both = Executors.newFixedThreadPool(2);
        int same = 0, different = 0;
        for (String line : Files.readAllLines(Path.of(plain.get(0)))) {
            if (line.isBlank() || line.startsWith("#")) continue;
            boolean setUp = line.startsWith("!"), shape = line.startsWith("~");
            String command = line.substring(setUp || shape ? 1 : 0).trim();
            String tool = command.split(" ")[0];
            if (!only.isEmpty() && !setUp && !only.contains(tool)) continue;
            var results = new ArrayList<Future<List<String>>>();
            for (int side = 0; side < 2; side++) {
                String run = RUN + "ab".charAt(side), bootstrap = plain.get(1 + side);
                results.add(both.submit(() -> {
                    String[] parts = command.replace("$R", run).replace("$B", bootstrap).split(" << ", 2);
                    var words = split(parts[0]);
                    // FILE:text is the name of a file with that text.
                    for (int i = 1; i < words.size(); i++) if (words.get(i).startsWith("FILE:")) {
                        Path file = Files.createTempFile(dir, "arg", ".json");
                        Files.writeString(file, words.get(i).substring(5).replace("\\n", "\n"));
                        words.set(i, file.toString());
                    }
                    String input = parts.length > 1 ? parts[1].replace("\\n", "\n").replace("\\t", "\t") + "\n" : "";
                    return plain(run(MAIN.get(tool), words.subList(1, words.size()), input).replaceAll(Pattern.quote(dir.toString()) + "\\S*", "FILE"), run, bootstrap, shape);
                }));
            }
            List<String> a = results.get(0).get(), b = results.get(1).get();
            // Several lists come in no order.
            var sortedA = new ArrayList<>(a); var sortedB = new ArrayList<>(b);
            Collections.sort(sortedA); Collections.sort(sortedB);
            if (sortedA.equals(sortedB)) {
                same++;
                if (all) terminal.println("same: " + command + "\n    " + String.join("\n    ", a));
                continue;
            }
            different++;
            terminal.println(command);
            var onlyA = new ArrayList<>(a); for (String l : b) onlyA.remove(l);
            var onlyB = new ArrayList<>(b); for (String l : a) onlyB.remove(l);
            show(terminal, "  first:  ", onlyA, all);
            show(terminal, "  second: ", onlyB, all);
        }
        terminal.println();
        terminal.println(same + " same, " + different + " different");
        terminal.flush();
        Runtime.getRuntime().halt(0);
    }

    static void show(PrintStream to, String prefix, List<String> lines, boolean all) {
        int n = 0;
        for (String line : lines) {
            if (!all && ++n > 6) { to.println(prefix + "and " + (lines.size() - 6) + " more lines"); break; }
            to.println(prefix + (line.length() > 300 && !all ? line.substring(0, 300) + "…" : line));
        }
    }
}
