import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.jar.JarFile;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.consumer.internals.SubscriptionState;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.*;

/**
 * Runs Kafka's own producers and consumers for `faultline run --on kafka --java-client`. It decides nothing: each line
 * on its socket is one call of one client, and each reply is a line of output that begins with "!". All other output is the
 * clients' log. `java/bridge.rs` is the other end, and explains the replies.
 */
public class Clients {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Map<String, Client> ALL = new ConcurrentHashMap<>();
    static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        // The log and the replies share one stream, so they stay in order.
        System.setErr(System.out);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        bootstrap = arguments[0];
        warmUp();
        var calls = new java.net.Socket(arguments[1], 1);
        var input = new BufferedReader(new InputStreamReader(calls.getInputStream(), StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            JsonNode call = JSON.readTree(line);
            String id = call.get(0).asText(), name = call.get(1).asText();
            if (name.equals("producer") || name.equals("consumer")) {
                ALL.put(id, name.equals("producer") ? new Writer(id) : new Reader(id));
                new Thread(ALL.get(id), id).start();
            }
            Client client = ALL.get(id);
            // A client of an earlier JVM on this machine is not known.
            if (client == null) continue;
            if (name.equals("kill")) ALL.remove(id).kill();
            else client.calls.add(new Call(name, call.get(2), System.nanoTime()));
        }
        Runtime.getRuntime().halt(0);
    }

    /** The first clients take seconds to load their classes, which must not count as a part of the scenario. */
    static void warmUp() throws Exception {
        var needed = "org/apache/kafka/(clients/((producer|consumer)/.*|[^/]*)|common/(record|network|compress|protocol)/.*"
            + "|common/(requests|message)/(ApiV|Metadata|Produce|Fetch|ListOff|Offset|FindCo|Join|Sync|Heartb|Leave|ConsumerGroupH"
            + "|ConsumerPro|InitPro|Add|EndTxn|Txn|GetTel|Re.*Header).*)[.]class";
        try (var jar = new JarFile(new File(KafkaProducer.class.getProtectionDomain().getCodeSource().getLocation().toURI()))) {
            for (String name : jar.stream().map(Object::toString).filter(Pattern.compile(needed).asMatchPredicate()).toList()) {
                try {
                    if (!name.matches(".*(Share|Streams|Mock|Json).*")) Class.forName(name.replace(".class", "").replace('/', '.'));
                } catch (LinkageError ignored) {
                    // The class needs an optional library.
                }
            }
        }
        var config = config("", JSON.readTree("{}"));
        new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()).close(Duration.ZERO);
        new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer()).close();
        JSON.writeValueAsString(List.of(Map.of("", 0L), Arrays.asList(0, null)));
    }

    record Call(String name, JsonNode arguments, long at) {}

    /** The application thread of one client. */
    abstract static class Client implements Runnable {
        final String id;
        final BlockingQueue<Call> calls = new LinkedBlockingQueue<>();
        volatile boolean isKilled;

        Client(String id) {
            this.id = id;
        }

        abstract void perform(Call call) throws Exception;

        abstract void interrupt();

        abstract void closeAtOnce();

        void kill() {
            isKilled = true;
            calls.add(new Call("kill", null, 0));
            interrupt();
        }

        public void run() {
            try {
                for (Call call; (call = calls.take()) != null && !isKilled; ) perform(call);
            } catch (Exception error) {
                if (!isKilled) throw new IllegalStateException(id + " has failed: " + error, error);
            }
            try {
                closeAtOnce();
            } catch (KafkaException ignored) {
                // Nobody waits for a killed client.
            }
        }

        void reply(String kind, Object content) {
            try {
                System.out.println("!" + JSON.writeValueAsString(List.of(id, Collections.singletonMap(kind, content))));
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
    }

    static class Writer extends Client {
        volatile KafkaProducer<String, String> producer;
        long maxBlockNanos;
        /** The last send, if it has waited for `max.block.ms` in vain. */
        Exception blocked;
        final Queue<Send> ended = new ConcurrentLinkedQueue<>();
        final ExecutorService reporter = Executors.newSingleThreadExecutor();

        static class Send {
            long id, offset = -1;
            String partition;
            Exception error;
            final CompletableFuture<Future<?>> returned = new CompletableFuture<>();
        }

        Writer(String id) {
            super(id);
        }

        void perform(Call call) {
            JsonNode of = call.arguments;
            switch (call.name) {
                case "producer" -> {
                    producer = new KafkaProducer<>(config(id, of), new StringSerializer(), new StringSerializer());
                    maxBlockNanos = TimeUnit.MILLISECONDS.toNanos(of.path("max.block.ms").asLong(60_000));
                }
                case "send" -> send(call);
                case "begin" -> {
                    try {
                        producer.beginTransaction();
                    } catch (KafkaException | IllegalStateException error) {
                        reportFatal(error);
                    }
                }
                case "init" -> await(producer::initTransactions, true);
                case "commit" -> await(producer::commitTransaction, false);
                case "abort" -> await(producer::abortTransaction, true);
                case "offsets" -> {
                    var instance = Optional.ofNullable(of.get(4).textValue());
                    var group = new ConsumerGroupMetadata(of.get(1).asText(), of.get(2).asInt(), of.get(3).asText(), instance);
                    await(() -> producer.sendOffsetsToTransaction(offsets(of.get(0)), group), false);
                }
                default -> throw new IllegalArgumentException(call.name);
            }
        }

        void send(Call call) {
            JsonNode of = call.arguments;
            Integer partition = of.get(2).isNull() ? null : of.get(2).asInt();
            Long timestamp = of.get(3).isNull() ? null : of.get(3).asLong();
            var record = new ProducerRecord<>(of.get(1).asText(), partition, timestamp, of.get(4).textValue(), of.get(5).textValue());
            of.get(6).forEach(header -> record.headers().add(header.get(0).asText(), header.get(1).asText().getBytes()));
            Send send = new Send();
            send.id = of.get(0).asLong();
            Callback callback = (metadata, error) -> {
                send.offset = error == null ? metadata.offset() : -1;
                send.error = error;
                ended.add(send);
                report(this::reportEnded);
            };
            Future<?> future = CompletableFuture.completedFuture(null);
            try {
                // Records arrive whether or not the application is blocked, so their waits do not add up.
                if (blocked != null && System.nanoTime() - call.at > maxBlockNanos) callback.onCompletion(null, blocked);
                else future = producer.send(record, callback);
            } catch (KafkaException | IllegalStateException error) {
                callback.onCompletion(null, error);
            }
            // Only the future of a record that is in a batch knows the partition.
            if (future.getClass().getSimpleName().equals("FutureRecordMetadata")) {
                send.partition = field(field(future, "result"), "topicPartition").toString();
                reply("placed", List.of(send.id, send.partition));
            }
            blocked = send.partition == null && send.error instanceof TimeoutException ? send.error : null;
            send.returned.complete(future);
        }

        void report(Runnable task) {
            if (!isKilled) reporter.execute(task);
        }

        /** The futures of a batch are done after all its callbacks, so a batch is reported as a whole. */
        void reportEnded() {
            if (ended.isEmpty()) return;
            try {
                ended.peek().returned.join().get();
            } catch (ExecutionException | InterruptedException ignored) {
                // The callback has the error.
            }
            List<Object> records = new ArrayList<>();
            for (Send send; (send = ended.peek()) != null && send.returned.isDone() && send.returned.join().isDone(); ended.poll()) {
                if (send.error != null && isFatal()) reportFatal(send.error);
                // A broker's REQUEST_TIMED_OUT and MESSAGE_TOO_LARGE have the same classes as the client's own errors.
                boolean isOwn = send.partition == null || send.error instanceof TransactionAbortedException
                    || String.valueOf(send.error).contains("Expiring ");
                records.add(Arrays.asList(send.id, send.partition, send.offset, thrown(send.error, isOwn)));
            }
            reply("ended", records);
        }

        /** Makes a blocking call. After a timeout, an application may only repeat it. */
        void await(Runnable call, boolean isLastResort) {
            while (!isKilled) {
                try {
                    call.run();
                    report(() -> reply("returned", null));
                    return;
                } catch (KafkaException | IllegalStateException error) {
                    if (error instanceof TimeoutException && !isFatal() && !isIn("ABORTABLE_ERROR")) continue;
                    if (isLastResort || isFatal()) report(() -> reportFatal(error));
                    else report(() -> reply("returned", thrown(error, cause(error) instanceof TimeoutException)));
                    return;
                }
            }
        }

        boolean isFatal() {
            return isIn("FATAL_ERROR");
        }

        boolean isIn(String state) {
            Object manager = field(producer, "transactionManager");
            return manager != null && field(manager, "currentState").toString().equals(state);
        }

        void reportFatal(Exception seen) {
            Object manager = field(producer, "transactionManager"), current = field(manager, "producerIdAndEpoch");
            Exception error = isFatal() ? (Exception) field(manager, "lastError") : seen;
            reply("fatal", List.of(thrown(error, false), field(current, "producerId"), field(current, "epoch")));
        }

        void interrupt() {
            if (producer != null) new Thread(this::closeAtOnce).start();
        }

        void closeAtOnce() {
            if (producer != null) producer.close(Duration.ZERO);
        }
    }

    static class Reader extends Client implements ConsumerRebalanceListener {
        /** The longest time for which another call waits for a poll. */
        static final Duration POLL = Duration.ofMillis(50);

        volatile KafkaConsumer<String, String> consumer;
        boolean isMember, isClosing;
        ConsumerRecords<String, String> polled = ConsumerRecords.empty();
        /** The news that was reported last. */
        Object member, positions, failure;

        Reader(String id) {
            super(id);
        }

        void perform(Call call) throws InterruptedException {
            JsonNode of = call.arguments;
            switch (call.name) {
                case "consumer" -> {
                    var config = config(id, of);
                    config.put("interceptor.classes", Commits.class.getName());
                    consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
                }
                case "assign" -> consumer.assign(partitions(of));
                case "subscribe" -> {
                    isMember = true;
                    var topics = new ArrayList<String>();
                    for (JsonNode topic : of) topics.add(topic.asText());
                    consumer.subscribe(topics, this);
                }
                case "poll" -> poll();
                case "take-back" -> {
                    for (TopicPartition partition : polled.partitions()) {
                        consumer.seek(partition, polled.records(partition).get(0).offset());
                    }
                    positions = null;
                }
                case "seek" -> offsets(of).forEach((partition, offset) -> {
                    if (consumer.assignment().contains(partition)) consumer.seek(partition, offset);
                });
                case "seek-to-beginning" -> withOwned(of, consumer::seekToBeginning);
                case "seek-to-end" -> withOwned(of, consumer::seekToEnd);
                case "pause" -> withOwned(of, consumer::pause);
                case "resume" -> withOwned(of, consumer::resume);
                case "commit" -> commit(of.get(0).asLong(), of.get(1).asBoolean(), of.get(2));
                case "close" -> {
                    isClosing = true;
                    try {
                        consumer.close();
                    } catch (KafkaException error) {
                        error.printStackTrace();
                    }
                    reply("closed", null);
                }
                default -> throw new IllegalArgumentException(call.name);
            }
        }

        /** The application may not have heard of the last rebalance yet. */
        void withOwned(JsonNode names, java.util.function.Consumer<Collection<TopicPartition>> call) {
            var owned = partitions(names).stream().filter(consumer.assignment()::contains).toList();
            if (!owned.isEmpty()) call.accept(owned);
        }

        void poll() throws InterruptedException {
            Object before = positions;
            do {
                polled = ConsumerRecords.empty();
                try {
                    polled = consumer.poll(POLL);
                } catch (KafkaException error) {
                    if (isKilled) return;
                    reportThrown(error);
                    Thread.sleep(POLL.toMillis());
                }
                reportMember();
                positions = named(consumed());
            } while (polled.isEmpty() && positions.equals(before) && calls.isEmpty());
            List<Object> records = new ArrayList<>();
            for (var record : polled) {
                // A tombstone has its identity in a header.
                var header = record.headers().lastHeader("value");
                String text = record.value() != null ? record.value().stripTrailing() : header != null ? new String(header.value()) : null;
                records.add(Arrays.asList(record.topic() + "-" + record.partition(), record.offset(), record.leaderEpoch().orElse(-1), text));
            }
            reply("polled", List.of(records, positions));
        }

        /** `position` would wait for the partitions that have none. */
        Map<TopicPartition, OffsetAndMetadata> consumed() {
            return ((SubscriptionState) field(field(consumer, "delegate"), "subscriptions")).allConsumed();
        }

        /** Every poll throws the same again until the application acts, so only the first time is reported. */
        void reportThrown(KafkaException error) {
            Map<String, Long> about = new TreeMap<>();
            if (error instanceof org.apache.kafka.clients.consumer.OffsetOutOfRangeException outOfRange) {
                outOfRange.offsetOutOfRangePartitions().forEach((partition, offset) -> about.put(partition.toString(), offset));
            } else if (error instanceof NoOffsetForPartitionException missing) {
                missing.partitions().forEach(partition -> about.put(partition.toString(), -1L));
            } else if (!isMember) {
                consumer.assignment().forEach(partition -> about.put(partition.toString(), -1L));
            }
            if (error.toString().equals(failure)) return;
            failure = error.toString();
            reply("threw", List.of(thrown(error, true), about));
        }

        void commit(long number, boolean isSync, JsonNode given) {
            var offsets = given.isNull() ? consumed() : offsets(given);
            OffsetCommitCallback ended = (ignored, error) ->
                reply("commit-ended", Arrays.asList(number, named(offsets), thrown(error, true)));
            try {
                if (!isSync) {
                    consumer.commitAsync(offsets, ended);
                    return;
                }
                consumer.commitSync(offsets);
                ended.onComplete(offsets, null);
            } catch (KafkaException error) {
                ended.onComplete(offsets, error);
            }
        }

        void reportMember() {
            if (!isMember || isClosing) return;
            var group = consumer.groupMetadata();
            var current = List.of(group.generationId(), group.memberId());
            if (!current.equals(member)) reply("member", member = current);
        }

        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            reportMember();
            positions = null;
            reply("assigned", names(partitions));
        }

        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            reply("revoked", names(partitions));
        }

        public void onPartitionsLost(Collection<TopicPartition> partitions) {
            reply("lost", names(partitions));
        }

        void interrupt() {
            if (consumer != null) consumer.wakeup();
        }

        /** The network drops whatever a killed consumer still sends. */
        void closeAtOnce() {
            if (consumer != null && !isClosing) consumer.close(Duration.ZERO);
        }
    }

    /** Sees every commit that succeeds, including the automatic ones. */
    public static class Commits implements ConsumerInterceptor<String, String> {
        Client client;

        public void configure(Map<String, ?> config) {
            client = ALL.get(config.get("client.id"));
        }

        public void onCommit(Map<TopicPartition, OffsetAndMetadata> offsets) {
            if (client != null && !offsets.isEmpty()) client.reply("committed", named(offsets));
        }

        public ConsumerRecords<String, String> onConsume(ConsumerRecords<String, String> records) {
            return records;
        }

        public void close() {}
    }

    static Map<String, Object> config(String id, JsonNode settings) {
        Map<String, Object> config = new HashMap<>();
        settings.fieldNames().forEachRemaining(key -> config.put(key, settings.get(key).asText()));
        // Nobody reads the metrics, and JMX takes long to start.
        config.putAll(Map.of("bootstrap.servers", bootstrap, "client.id", id, "metric.reporters", ""));
        return config;
    }

    /** The class of an exception if it may be the client's own, and its error code. */
    static Object thrown(Throwable error, boolean mayBeOwn) {
        if (error == null) return null;
        Throwable cause = cause(error);
        Errors code = cause instanceof DisconnectException ? Errors.NETWORK_EXCEPTION : Errors.forException(cause);
        if (code == Errors.UNKNOWN_SERVER_ERROR) System.out.println("no error code stands for " + cause);
        return List.of(mayBeOwn ? cause.getClass().getSimpleName() : "", code.code());
    }

    static Throwable cause(Throwable error) {
        boolean isWrapper = !(error instanceof ApiException) || error instanceof RetriableCommitFailedException;
        return isWrapper && error.getCause() != null ? cause(error.getCause()) : error;
    }

    static Object field(Object owner, String name) {
        try {
            var field = owner.getClass().getDeclaredField(name);
            field.setAccessible(true);
            return field.get(owner);
        } catch (ReflectiveOperationException error) {
            throw new AssertionError("this release of Kafka has no " + owner.getClass().getSimpleName() + "." + name);
        }
    }

    static TopicPartition partition(JsonNode name) {
        int dash = name.asText().lastIndexOf('-');
        return new TopicPartition(name.asText().substring(0, dash), Integer.parseInt(name.asText().substring(dash + 1)));
    }

    static List<TopicPartition> partitions(JsonNode names) {
        List<TopicPartition> partitions = new ArrayList<>();
        names.forEach(name -> partitions.add(partition(name)));
        return partitions;
    }

    static List<String> names(Collection<TopicPartition> partitions) {
        return partitions.stream().map(TopicPartition::toString).sorted().toList();
    }

    static Map<TopicPartition, OffsetAndMetadata> offsets(JsonNode list) {
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        for (JsonNode entry : list) {
            var epoch = Optional.of(entry.get(2).asInt()).filter(known -> known >= 0);
            offsets.put(partition(entry.get(0)), new OffsetAndMetadata(entry.get(1).asLong(), epoch, ""));
        }
        return offsets;
    }

    static Map<String, Long> named(Map<TopicPartition, OffsetAndMetadata> offsets) {
        Map<String, Long> named = new TreeMap<>();
        offsets.forEach((partition, offset) -> named.put(partition.toString(), offset.offset()));
        return named;
    }
}
