import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.time.*;
import java.time.format.DateTimeFormatter;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeTopicPartitionsResponseData.DescribeTopicPartitionsResponsePartition;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.serialization.*;

/**
 * Makes Apache Kafka lose records that it has acknowledged with acks=all. It needs Java 17 and Kafka's jars:
 *
 * <pre>
 * java -cp 'kafka/libs/*' Reproduce.java missed-replacement     [control | workaround]
 * java -cp 'kafka/libs/*' Reproduce.java forgotten-isr-proposal [control | workaround]
 * java -cp 'kafka/libs/*' Reproduce.java eligible-but-moved     [workaround]
 * java -cp 'kafka/libs/*' Reproduce.java raised-min-isr-unheard [control | unchanged]
 * </pre>
 *
 * It starts one controller and three brokers as processes on 127.0.0.1, at ports from 29000 to 29200. They get only
 * their addresses and folders as settings. The topic sets min.insync.replicas, and the clients have their defaults.
 * A proxy between the servers can delay requests. It never changes or invents one.
 *
 * The exit code is 1 if records are lost, 0 if none is, and 2 if a step did not happen. The logs stay in a new folder.
 */
public class Reproduce {
  static final int CONTROLLER = 9, CLIENT_PORT = 29000, SERVER_PORT = 29100, PROXY_PORT = 29150;
  static final TopicPartition ORDERS = new TopicPartition("orders", 0);
  static final Map<Integer, Process> processes = new ConcurrentHashMap<>();
  static final Map<Route, Gate> gates = new ConcurrentHashMap<>();
  static final Set<Integer> acknowledged = new ConcurrentSkipListSet<>();
  static final AtomicInteger waiting = new AtomicInteger();
  static final List<String> formatOptions = new ArrayList<>(List.of("-t", "MkU3OEVBNTcwNTJENDM2Qg"));
  static int sent;
  static Path dir;
  static Admin admin;
  static KafkaProducer<String, String> producer;

  public static void main(String[] args) {
    Runtime.getRuntime().addShutdownHook(new Thread(() -> processes.values().forEach(Process::destroyForcibly)));
    try {
      String variant = args.length > 1 ? args[1] : "";
      switch (String.join(" ", args)) {
        case "missed-replacement", "missed-replacement control", "missed-replacement workaround" -> missedReplacement(variant);
        case "forgotten-isr-proposal", "forgotten-isr-proposal control", "forgotten-isr-proposal workaround" -> forgottenProposal(variant);
        case "eligible-but-moved", "eligible-but-moved workaround" -> eligibleButMoved(variant);
        case "raised-min-isr-unheard", "raised-min-isr-unheard control", "raised-min-isr-unheard unchanged" ->
            raisedMinIsr(variant);
        default -> throw new IllegalArgumentException("The head of Reproduce.java lists the arguments.");
      }
      System.exit(countLost() > 0 ? 1 : 0);
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(2);
    }
  }

  /** The control run does not delay the metadata. The workaround is min.insync.replicas=3. */
  static void missedReplacement(String variant) throws Exception {
    startCluster(List.of(1, 2, 3), variant.equals("workaround") ? 3 : 2);
    reassign(2, 1, 3);
    until("broker 2 is the preferred leader, and broker 1 still leads", () -> state(1).replicaNodes().get(0) == 2);
    hold(2, 1, ApiKeys.FETCH).awaitRequest();
    send(1);
    until("brokers 1 and 3 have one more record than broker 2", () -> logBytes(3) > logBytes(2));
    Thread.sleep(1000); // The next fetch of broker 3 reports its log end offset to broker 1.
    hold(3, 1, ApiKeys.FETCH).awaitRequest();

    Gate metadata = variant.equals("control") ? null : hold(1, CONTROLLER, ApiKeys.FETCH).awaitRequest();
    admin.electLeaders(ElectionType.PREFERRED, Set.of(ORDERS)).all().get();
    until("broker 2 leads, and broker 3 has truncated the record", () -> logBytes(3) == logBytes(2));
    processes.get(2).destroy();
    until("broker 2 shuts down cleanly, so broker 1 is elected again", () -> state(3).leaderId() == 1);
    if (metadata != null) metadata.open();
    crashLeader();
    processes.get(2).waitFor();
    // With min.insync.replicas=3, the producer needs all brokers to finish.
    if (variant.equals("workaround")) start(2);
  }

  /** The control run does not deliver the late metadata record. The workaround is min.insync.replicas=3. */
  static void forgottenProposal(String variant) throws Exception {
    startCluster(List.of(1, 3, 2), variant.equals("workaround") ? 3 : 2);
    Gate second = hold(2, 1, ApiKeys.FETCH).awaitRequest(), third = hold(3, 1, ApiKeys.FETCH).awaitRequest();
    send(1);
    until("both followers have left the ISR after replica.lag.time.max.ms", () -> state(1).isrNodes().size() == 1);

    Gate metadata = hold(1, CONTROLLER, ApiKeys.FETCH).awaitRequest();
    second.passOne();
    until("the controller has added broker 2 to the ISR", () -> state(2).isrNodes().contains(2));
    Thread.sleep(300); // Broker 1 learns that from the AlterPartition response.
    Gate proposal = hold(1, CONTROLLER, ApiKeys.ALTER_PARTITION);
    third.passOne();
    proposal.awaitRequest();
    if (!variant.equals("control")) {
      metadata.open();
      until("broker 1 has the metadata record that added broker 2", () -> state(1).isrNodes().contains(2));
      hold(1, CONTROLLER, ApiKeys.FETCH).awaitRequest();
    }
    proposal.open();
    until("the controller has added broker 3 to the ISR", () -> state(2).isrNodes().contains(3));
    second.open();
    send(49);
    crashLeader();
  }

  /** No broker crashes. The workaround is to move only while all replicas are in sync. */
  static void eligibleButMoved(String variant) throws Exception {
    enableEligibleReplicas();
    startCluster(List.of(1, 2), 2);
    if (variant.isEmpty()) stop(2);
    reassign(2, 3);
    until("the move has ended, and broker 1 has deleted its replica", () -> !Files.exists(dir.resolve("data-1/orders-0")));
    describe(1);
    if (variant.equals("workaround")) stop(2);
    Gate copy = hold(1, 3, ApiKeys.FETCH); // This stands for a partition so large that the copy takes a while.
    reassign(1, 2);
    copy.awaitRequest();
    describe(1);
    stop(3);
    describe(1);
    copy.open();
    for (int broker : List.of(2, 3)) if (!processes.get(broker).isAlive()) start(broker);
    until("brokers 1 and 2 are in the ISR", () -> state(1).isrNodes().containsAll(List.of(1, 2)));
  }

  /** The control run does not delay the metadata. The unchanged run delays it, and keeps min.insync.replicas=1. */
  static void raisedMinIsr(String variant) throws Exception {
    enableEligibleReplicas();
    startCluster(List.of(1, 2, 3), 1);
    for (int follower : List.of(2, 3)) hold(follower, 1, ApiKeys.FETCH).awaitRequest();
    // This gate only finds the moment at which the leader shrinks the ISR, so that the metadata is late only briefly.
    Gate shrink = hold(1, CONTROLLER, ApiKeys.ALTER_PARTITION);
    send(1);
    shrink.awaitRequest();

    if (!variant.equals("control")) hold(1, CONTROLLER, ApiKeys.FETCH).awaitRequest();
    if (!variant.equals("unchanged")) {
      var topic = new ConfigResource(ConfigResource.Type.TOPIC, ORDERS.topic());
      var raise = new AlterConfigOp(new ConfigEntry("min.insync.replicas", "2"), AlterConfigOp.OpType.SET);
      admin.incrementalAlterConfigs(Map.of(topic, List.of(raise))).all().get();
      say("min.insync.replicas is raised to 2");
    }
    Thread.sleep(500); // In the control run, broker 1 applies the new value.
    shrink.open();
    until("both followers have left the ISR", () -> state(3).isrNodes().size() == 1);
    send(49);
    crashLeader();
  }

  /** Kills broker 1 as soon as it has acknowledged everything, or after 10 s. It restarts when it no longer leads. */
  static void crashLeader() throws Exception {
    for (int i = 0; i < 1000 && waiting.get() > 0; i++) Thread.sleep(10);
    say(acknowledged.size() + " of " + sent + " records are acknowledged");
    describe(3);
    processes.get(1).destroyForcibly().waitFor();
    say("broker 1 is killed (kill -9)");
    for (Gate gate : gates.values()) gate.open();
    until("broker 1 no longer leads", () -> state(3).leaderId() != 1);
    describe(3);
    start(1);
    until("broker 1 is back in the ISR", () -> state(3).isrNodes().contains(1));
  }

  // The cluster and its clients.

  static void enableEligibleReplicas() throws IOException {
    // New clusters have this feature by default since 4.1.
    if (release().startsWith("4.0.")) formatOptions.addAll(List.of("--feature", "eligible.leader.replicas.version=1"));
  }

  /** Starts the servers, creates the topic, and writes 50 records. */
  static void startCluster(List<Integer> replicas, int minIsr) throws Exception {
    dir = Files.createTempDirectory(Path.of("").toAbsolutePath(), "kafka-logs-");
    // Kafka's download logs with Log4j, and its Maven artifacts with whatever SLF4J finds.
    Files.writeString(dir.resolve("log4j2.properties"), "appender.out.type=Console\nappender.out.name=out\n"
        + "appender.out.layout.type=PatternLayout\nappender.out.layout.pattern=%d{HH:mm:ss.SSS} %p %c - %m%n\n"
        + "rootLogger.level=INFO\nrootLogger.appenderRef.out.ref=out\n");
    System.setProperty("org.slf4j.simpleLogger.logFile", dir.resolve("clients.log").toString());
    System.setProperty("org.slf4j.simpleLogger.showDateTime", "true");
    System.setProperty("org.slf4j.simpleLogger.dateTimeFormat", "HH:mm:ss.SSS");
    say("Kafka " + release() + ", logs in " + dir.getFileName());
    for (int node : List.of(CONTROLLER, 1, 2, 3)) {
      format(node);
      ServerSocket proxy = new ServerSocket(PROXY_PORT + node, 50, InetAddress.getByName("127.0.0.1"));
      spawn(() -> { while (true) forward(proxy.accept(), node); });
      start(node);
    }
    for (int node : List.of(1, 2, 3)) {
      until("broker " + node + " runs", () -> Files.readString(dir.resolve(node + ".log")).contains("Kafka Server started"));
    }
    admin = Admin.create(client());
    NewTopic topic = new NewTopic(ORDERS.topic(), Map.of(0, replicas)).configs(Map.of("min.insync.replicas", "" + minIsr));
    admin.createTopics(List.of(topic)).all().get();
    for (int node : List.of(1, 2, 3)) until("broker " + node + " knows the topic", () -> state(node).leaderId() == 1);
    producer = new KafkaProducer<>(client(), new StringSerializer(), new StringSerializer());
    send(50);
    until("50 records are acknowledged, with min.insync.replicas=" + minIsr, () -> acknowledged.size() == 50);
    describe(1);
  }

  static void format(int node) throws IOException {
    String at = "://127.0.0.1:", clients = "PLAINTEXT" + at + (CLIENT_PORT + node) + ",INTERNAL";
    String listeners = node == CONTROLLER ? "CONTROLLER" : clients;
    Path file = Files.write(dir.resolve(node + ".properties"), List.of(
        "node.id=" + node,
        "process.roles=" + (node == CONTROLLER ? "controller" : "broker\ninter.broker.listener.name=INTERNAL"),
        "log.dirs=" + dir.resolve("data-" + node),
        "listeners=" + listeners + at + (SERVER_PORT + node),
        "advertised.listeners=" + listeners + at + (PROXY_PORT + node),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "controller.listener.names=CONTROLLER",
        "controller.quorum.voters=" + CONTROLLER + "@127.0.0.1:" + (PROXY_PORT + CONTROLLER)));
    List<String> command = new ArrayList<>(List.of("format", "-c", file.toString()));
    command.addAll(formatOptions);
    kafka.tools.StorageTool.execute(command.toArray(String[]::new), new PrintStream(OutputStream.nullOutputStream()));
  }

  static void start(int node) throws IOException {
    processes.put(node, new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-Xmx512m",
        "-Dlog4j2.configurationFile=" + dir.resolve("log4j2.properties"),
        "-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
        "-cp", System.getProperty("java.class.path"), "kafka.Kafka", dir.resolve(node + ".properties").toString())
        .redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(dir.resolve(node + ".log").toFile())).start());
  }

  static void stop(int broker) throws Exception {
    processes.get(broker).destroy();
    until("broker " + broker + " has shut down cleanly", () -> !processes.get(broker).isAlive());
  }

  static Map<String, Object> client() {
    return Map.of("bootstrap.servers", "127.0.0.1:" + (CLIENT_PORT + 1) + ",127.0.0.1:" + (CLIENT_PORT + 3));
  }

  static void reassign(Integer... replicas) throws Exception {
    admin.alterPartitionReassignments(Map.of(ORDERS, Optional.of(new NewPartitionReassignment(List.of(replicas))))).all().get();
    say("the partition is reassigned to " + List.of(replicas));
  }

  static void send(int records) {
    for (int i = 0; i < records; i++) {
      int value = sent++;
      waiting.incrementAndGet();
      producer.send(new ProducerRecord<>(ORDERS.topic(), "" + value), (written, error) -> {
        if (error == null) acknowledged.add(value); else say("record " + value + " failed: " + error);
        waiting.decrementAndGet();
      });
    }
  }

  static int countLost() throws Exception {
    producer.flush();
    describe(1);
    Set<Integer> lost = new TreeSet<>(acknowledged);
    try (var consumer = new KafkaConsumer<>(client(), new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(List.of(ORDERS));
      consumer.seekToBeginning(List.of(ORDERS));
      Thread.sleep(2000); // The high watermark reaches the log end.
      long end = consumer.endOffsets(List.of(ORDERS)).get(ORDERS);
      while (consumer.position(ORDERS) < end) {
        consumer.poll(Duration.ofSeconds(1)).forEach(record -> lost.remove(Integer.valueOf(record.value())));
      }
    }
    say("RESULT on Kafka " + release() + ": " + lost.size() + " of " + acknowledged.size() + " acknowledged records are lost");
    return lost.size();
  }

  /** The partition in the metadata of one broker. The Admin client would ask any broker, also one that is behind. */
  static DescribeTopicPartitionsResponsePartition state(int broker) throws IOException {
    try (Socket socket = new Socket("127.0.0.1", CLIENT_PORT + broker)) {
      RequestHeader header = new RequestHeader(ApiKeys.DESCRIBE_TOPIC_PARTITIONS, (short) 0, "state", 0);
      ByteBuffer request = new DescribeTopicPartitionsRequest.Builder(List.of(ORDERS.topic())).build((short) 0).serializeWithHeader(header);
      write(socket, Arrays.copyOf(request.array(), request.limit()));
      var response = (DescribeTopicPartitionsResponse) AbstractResponse.parseResponse(ByteBuffer.wrap(read(socket)), header);
      var partitions = response.data().topics().find(ORDERS.topic()).partitions();
      if (partitions.isEmpty()) throw new IOException("broker " + broker + " does not know the topic");
      return partitions.get(0);
    }
  }

  static void describe(int broker) throws IOException {
    var state = state(broker);
    say("  Leader: " + state.leaderId() + " Epoch: " + state.leaderEpoch() + " Replicas: " + state.replicaNodes()
        + " Isr: " + state.isrNodes() + " Elr: " + state.eligibleLeaderReplicas());
  }

  static long logBytes(int broker) throws IOException {
    return Files.size(dir.resolve("data-" + broker + "/orders-0/00000000000000000000.log"));
  }

  static void until(String what, Callable<Boolean> holds) throws Exception {
    for (Instant end = Instant.now().plusSeconds(90); Instant.now().isBefore(end); Thread.sleep(100)) {
      try {
        if (!holds.call()) continue;
        say(what);
        return;
      } catch (IOException e) {
        // The broker is still starting.
      }
    }
    throw new TimeoutException("This did not happen within 90 s: " + what);
  }

  static String release() throws IOException {
    Properties jar = new Properties();
    jar.load(Admin.class.getResourceAsStream("/kafka/kafka-version.properties"));
    return jar.getProperty("version");
  }

  static void say(String what) {
    System.out.println(LocalTime.now().format(DateTimeFormatter.ofPattern("HH:mm:ss.SSS ")) + what);
  }

  // The proxy.

  record Route(int from, int to, ApiKeys api) {
    public String toString() {
      return api.name + " from broker " + from + " to " + (to == CONTROLLER ? "the controller" : "broker " + to);
    }
  }

  /** Requests of a route wait here. */
  static class Gate {
    final Route route;
    final Semaphore permits = new Semaphore(0, true);
    final CompletableFuture<Long> firstHeld = new CompletableFuture<>();

    Gate(Route route) { this.route = route; }

    /** Once a request waits, no earlier one is under way, because a server sends them one by one. */
    Gate awaitRequest() throws Exception {
      firstHeld.get(60, TimeUnit.SECONDS);
      say(route + " is held");
      return this;
    }

    void passOne() {
      permits.release();
      say("one " + route + " passes");
    }

    void open() {
      gates.remove(route);
      permits.release(1_000_000);
      say(route + " is released after " + (System.nanoTime() - firstHeld.join()) / 1_000_000 + " ms");
    }
  }

  static Gate hold(int from, int to, ApiKeys api) {
    return gates.computeIfAbsent(new Route(from, to, api), Gate::new);
  }

  static void forward(Socket sender, int to) {
    spawn(() -> {
      try (sender; Socket receiver = new Socket("127.0.0.1", SERVER_PORT + to)) {
        while (true) {
          byte[] request = read(sender);
          RequestHeader header = RequestHeader.parse(ByteBuffer.wrap(request));
          // The first number in the client id of a server is its node id.
          Matcher from = Pattern.compile("\\d+").matcher(header.clientId());
          Gate gate = from.find() ? gates.get(new Route(Integer.parseInt(from.group()), to, header.apiKey())) : null;
          if (gate != null) {
            gate.firstHeld.complete(System.nanoTime());
            gate.permits.acquire();
          }
          write(receiver, request);
          write(sender, read(receiver));
        }
      }
    });
  }

  static byte[] read(Socket socket) throws IOException {
    DataInputStream in = new DataInputStream(socket.getInputStream());
    byte[] message = new byte[in.readInt()];
    in.readFully(message);
    return message;
  }

  static void write(Socket socket, byte[] message) throws IOException {
    socket.getOutputStream().write(ByteBuffer.allocate(4 + message.length).putInt(message.length).put(message).array());
  }

  /** The thread ends silently when its connection does. */
  static void spawn(Callable<Void> task) {
    new Thread(new FutureTask<>(task)).start();
  }
}
