import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;

/** Does the same with share groups on two brokers, and compares what Java's clients saw. Usage: Shares KAFKA OURS [WORD…] */
public class Shares {
    /** One step on one broker. Its topic and its group have the name `id`. */
    static class Step {
        final String address, id;
        final Admin admin;
        final List<Object> seen = new ArrayList<>();

        Step(String address, String id) {
            this.address = address;
            this.id = id;
            admin = Admin.create(with());
        }

        Properties with(String... pairs) {
            Properties p = new Properties();
            p.put("bootstrap.servers", address);
            for (String side : List.of("key", "value")) {
                p.put(side + ".serializer", "org.apache.kafka.common.serialization.StringSerializer");
                p.put(side + ".deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
            }
            for (int i = 0; i < pairs.length; i += 2) p.put(pairs[i], pairs[i + 1]);
            return p;
        }

        /** Creates the topic, and gives the group these settings. */
        void begin(String... pairs) throws Exception {
            admin.createTopics(List.of(new NewTopic(id, 1, (short) 1))).all().get();
            for (int i = 0; i < pairs.length; i += 2) set(pairs[i], pairs[i + 1]);
            Thread.sleep(1000);
        }

        void set(String key, String value) throws Exception {
            var change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, id), List.of(change))).all().get();
        }

        void deadLetterTopic() throws Exception {
            var topic = new NewTopic("dlq." + id, 1, (short) 1).configs(Map.of("errors.deadletterqueue.group.enable", "true"));
            admin.createTopics(List.of(topic)).all().get();
            Thread.sleep(1000);
            set("errors.deadletterqueue.topic.name", "dlq." + id);
        }

        /** Sends one batch. */
        void send(int partition, int count) {
            try (var producer = new KafkaProducer<String, String>(with("linger.ms", "60000"))) {
                for (int i = 0; i < count; i++) producer.send(new ProducerRecord<>(id, partition, "k" + i, "v" + i));
            }
        }

        ShareConsumer<String, String> member(String... pairs) {
            Properties p = with("group.id", id, "share.acknowledgement.mode", "explicit");
            p.putAll(with(pairs));
            var member = new KafkaShareConsumer<String, String>(p);
            member.subscribe(List.of(id));
            return member;
        }

        /** Waits until the group has an assignment, and the member's leader has loaded the partition. */
        void awaitPartitions(ShareConsumer<String, String> member, int count) throws Exception {
            for (int polls = 0; polls < 200 && assigned() < count; polls++) work(member, 0, 300, r -> AcknowledgeType.ACCEPT);
            work(member, 0, 3000, r -> AcknowledgeType.ACCEPT);
        }

        int assigned() throws Exception {
            try {
                var members = admin.describeShareGroups(List.of(id)).all().get().get(id).members();
                return members.stream().mapToInt(member -> member.assignment().topicPartitions().size()).sum();
            } catch (ExecutionException unknownGroup) {
                return 0;
            }
        }

        /** Polls until `count` deliveries have come and `quietMs` have passed after the last. Notes each poll that had records. */
        void work(ShareConsumer<String, String> member, int count, long quietMs, Function<ConsumerRecord<String, String>, AcknowledgeType> decide) {
            for (long end = System.currentTimeMillis() + (count > 0 ? 60_000 : quietMs); System.currentTimeMillis() < end;) {
                var records = member.poll(Duration.ofMillis(200));
                if (records.isEmpty()) continue;
                seen.add(deliveries(records));
                if (decide != null) records.forEach(record -> member.acknowledge(record, decide.apply(record)));
                commit(member);
                if ((count -= records.count()) <= 0) end = System.currentTimeMillis() + quietMs;
            }
        }

        ConsumerRecords<String, String> firstPoll(ShareConsumer<String, String> member) {
            var records = member.poll(Duration.ofSeconds(60));
            seen.add(deliveries(records));
            return records;
        }

        void commit(ShareConsumer<String, String> member) {
            member.commitSync().values().forEach(error -> error.ifPresent(e -> seen.add(e.getClass().getSimpleName())));
        }

        static List<String> deliveries(ConsumerRecords<String, String> records) {
            List<String> all = new ArrayList<>();
            records.forEach(r -> all.add(r.partition() + ":" + r.offset() + "#" + r.deliveryCount().orElseThrow()));
            return all;
        }

        void offsets() {
            attempt(() -> {
                var all = admin.listShareGroupOffsets(Map.of(id, new ListShareGroupOffsetsSpec())).all().get().get(id);
                var shown = new TreeMap<Integer, String>();
                all.forEach((p, it) -> shown.put(p.partition(), it == null ? "none" : it.startOffset() + " lag " + it.lag()));
                return shown;
            });
        }

        void deadLetters() {
            try (var reader = new KafkaConsumer<String, String>(with("auto.offset.reset", "earliest"))) {
                reader.assign(List.of(new TopicPartition("dlq." + id, 0)));
                for (long end = System.currentTimeMillis() + 4000; System.currentTimeMillis() < end;)
                    reader.poll(Duration.ofMillis(200)).forEach(letter -> {
                        seen.add(letter.key() + "=" + letter.value());
                        letter.headers().forEach(h -> seen.add(h.key() + "=" + new String(h.value(), StandardCharsets.UTF_8)));
                    });
            }
        }

        void attempt(Callable<Object> call) {
            try {
                seen.add(call.call());
            } catch (Exception e) {
                Throwable cause = e instanceof ExecutionException ? e.getCause() : e;
                seen.add(cause.getClass().getSimpleName() + ": " + cause.getMessage());
            }
        }
    }

    interface Body {
        void run(Step s) throws Exception;
    }

    static final String RESET = "share.auto.offset.reset", LOCK = "share.record.lock.duration.ms";
    static final Map<String, Body> STEPS = new LinkedHashMap<>();

    static {
        STEPS.put("accept, release and reject", s -> {
            s.begin(RESET, "earliest");
            s.send(0, 6);
            try (var member = s.member()) {
                var kinds = List.of(AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT);
                s.work(member, 8, 2000, r -> r.deliveryCount().orElseThrow() > 1 ? AcknowledgeType.ACCEPT : kinds.get((int) r.offset() % 3));
                s.offsets();
            }
        });
        STEPS.put("a member releases everything", s -> {
            s.begin(RESET, "earliest");
            s.send(0, 8);
            try (var member = s.member()) {
                s.work(member, 40, 2000, r -> AcknowledgeType.RELEASE);
                s.offsets();
            }
        });
        STEPS.put("implicit acknowledgements with a record limit", s -> {
            s.begin(RESET, "by_duration:PT1H");
            s.send(0, 10);
            try (var member = s.member("share.acknowledgement.mode", "implicit", "share.acquire.mode", "record_limit", "max.poll.records", "4")) {
                s.work(member, 10, 2000, null);
                s.offsets();
            }
        });
        for (boolean renews : List.of(false, true))
            STEPS.put("work outlasts its lock, " + (renews ? "with" : "without") + " a renewal", s -> {
                s.begin(RESET, "earliest", LOCK, "15000");
                s.send(0, 3);
                try (var member = s.member()) {
                    var records = s.firstPoll(member);
                    Thread.sleep(10_000);
                    if (renews) {
                        records.forEach(record -> member.acknowledge(record, AcknowledgeType.RENEW));
                        s.commit(member);
                        records = s.firstPoll(member);
                    }
                    Thread.sleep(10_000);
                    records.forEach(member::acknowledge);
                    s.commit(member);
                    s.work(member, 0, 3000, r -> AcknowledgeType.ACCEPT);
                }
            });
        STEPS.put("a member closes with records", s -> {
            s.begin(RESET, "earliest");
            s.send(0, 4);
            try (var member = s.member()) {
                member.acknowledge(s.firstPoll(member).iterator().next());
            }
            try (var member = s.member()) {
                s.work(member, 3, 1000, r -> AcknowledgeType.ACCEPT);
            }
        });
        for (String isolation : List.of("read_committed", "read_uncommitted"))
            STEPS.put("transactions, " + isolation, s -> {
                s.begin(RESET, "earliest", "share.isolation.level", isolation);
                try (var producer = new KafkaProducer<String, String>(s.with("transactional.id", s.id))) {
                    producer.initTransactions();
                    for (int i = 0; i < 3; i++) {
                        producer.beginTransaction();
                        producer.send(new ProducerRecord<>(s.id, "v")).get();
                        if (i == 1) producer.abortTransaction();
                        else producer.commitTransaction();
                    }
                }
                try (var member = s.member()) {
                    s.work(member, 2, 2000, r -> AcknowledgeType.ACCEPT);
                    s.offsets();
                }
            });
        for (int aborted : List.of(50, 150))
            STEPS.put("an aborted transaction of " + aborted + " records in a window of 100", s -> {
                s.begin(RESET, "earliest", "share.isolation.level", "read_committed", "share.partition.max.record.locks", "100");
                try (var producer = new KafkaProducer<String, String>(s.with("transactional.id", s.id))) {
                    producer.initTransactions();
                    producer.beginTransaction();
                    for (int i = 0; i < aborted; i++) producer.send(new ProducerRecord<>(s.id, "v"));
                    producer.flush();
                    producer.abortTransaction();
                }
                s.send(0, 1);
                try (var member = s.member()) {
                    s.work(member, 1, 500, r -> AcknowledgeType.ACCEPT);
                }
            });
        for (String copies : List.of("false", "true"))
            STEPS.put("dead letters, with copies: " + copies, s -> {
                s.begin(RESET, "earliest", "share.delivery.count.limit", "2", "errors.deadletterqueue.copy.record.enable", copies);
                s.deadLetterTopic();
                s.send(0, 3);
                try (var member = s.member()) {
                    var kinds = List.of(AcknowledgeType.REJECT, AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE);
                    // The stored start offset depends on which of several writes comes last, so it is not compared.
                    s.work(member, 4, 2000, r -> kinds.get((int) r.offset()));
                }
                s.deadLetters();
            });
        STEPS.put("the dead letter topic was deleted", s -> {
            s.begin(RESET, "earliest");
            s.deadLetterTopic();
            s.admin.deleteTopics(List.of("dlq." + s.id)).all().get();
            s.send(0, 5);
            try (var member = s.member()) {
                s.work(member, 5, 2000, r -> AcknowledgeType.REJECT);
                s.offsets();
            }
            s.seen.add(s.admin.listTopics().names().get().contains("dlq." + s.id));
        });
        for (int first : List.of(0, 1))
            STEPS.put("the only member restarts after " + first + " records", s -> {
                s.begin();
                try (var member = s.member()) {
                    s.awaitPartitions(member, 1);
                    s.send(0, first);
                    s.work(member, first, 1000, r -> AcknowledgeType.ACCEPT);
                }
                Thread.sleep(2000);
                s.send(0, 10);
                try (var member = s.member()) {
                    s.awaitPartitions(member, 1);
                }
                s.offsets();
            });
        STEPS.put("a partition is added", s -> {
            s.begin();
            try (var member = s.member()) {
                s.awaitPartitions(member, 1);
                s.admin.createPartitions(Map.of(s.id, NewPartitions.increaseTo(2))).all().get();
                Thread.sleep(1000);
                s.send(1, 2);
                s.work(member, 2, 500, r -> AcknowledgeType.ACCEPT);
            }
        });
        STEPS.put("records are deleted below the start offset", s -> {
            s.begin();
            s.attempt(() -> s.admin.alterShareGroupOffsets(s.id, Map.of(new TopicPartition(s.id, 0), 1L)).all().get());
            s.send(0, 6);
            s.admin.deleteRecords(Map.of(new TopicPartition(s.id, 0), RecordsToDelete.beforeOffset(4))).all().get();
            try (var member = s.member()) {
                s.work(member, 2, 1000, r -> AcknowledgeType.ACCEPT);
                s.offsets();
            }
        });
        STEPS.put("an operator moves and deletes offsets, and the group", s -> {
            s.begin(RESET, "earliest");
            s.send(0, 5);
            Runnable operate = () -> {
                s.attempt(() -> s.admin.alterShareGroupOffsets(s.id, Map.of(new TopicPartition(s.id, 0), 3L)).all().get());
                s.offsets();
            };
            try (var member = s.member()) {
                s.work(member, 5, 500, r -> AcknowledgeType.ACCEPT);
                operate.run();
                s.attempt(() -> s.admin.deleteShareGroupOffsets(s.id, Set.of(s.id)).all().get());
                s.attempt(() -> s.admin.deleteShareGroups(List.of(s.id)).all().get());
                s.attempt(() -> s.admin.describeShareGroups(List.of(s.id)).all().get().get(s.id).groupState());
            }
            Thread.sleep(2000);
            operate.run();
            try (var member = s.member()) {
                s.work(member, 2, 500, r -> AcknowledgeType.ACCEPT);
            }
            for (int i = 0; i < 2; i++) s.attempt(() -> s.admin.deleteShareGroupOffsets(s.id, Set.of(s.id)).all().get());
            s.offsets();
            operate.run();
            s.attempt(() -> s.admin.listGroups().all().get().stream().filter(it -> it.groupId().equals(s.id)).toList().toString());
            s.attempt(() -> s.admin.deleteShareGroups(List.of(s.id)).all().get());
            s.attempt(() -> s.admin.describeShareGroups(List.of(s.id)).all().get());
            s.offsets();
        });
        STEPS.put("a consumer cannot join a share group", s -> {
            s.begin();
            s.admin.alterShareGroupOffsets(s.id, Map.of(new TopicPartition(s.id, 0), 0L)).all().get();
            for (String protocol : List.of("classic", "consumer"))
                try (var consumer = new KafkaConsumer<String, String>(s.with("group.id", s.id, "group.protocol", protocol))) {
                    consumer.subscribe(List.of(s.id));
                    s.attempt(() -> consumer.poll(Duration.ofSeconds(10)).count());
                }
        });
        STEPS.put("wrong settings of a group", s -> {
            for (String pair : List.of(LOCK + "=1000", "share.delivery.count.limit=11", RESET + "=none", "share.isolation.level=x",
                "share.session.timeout.ms=6000", "share.partition.max.record.locks=99", "errors.deadletterqueue.topic.name=__x"))
                s.attempt(() -> {
                    s.set(pair.split("=")[0], pair.split("=")[1]);
                    return "accepted";
                });
        });
    }

    public static void main(String[] args) throws Exception {
        var words = List.of(args).subList(2, args.length);
        var pool = Executors.newFixedThreadPool(16);
        Map<String, List<Future<String>>> results = new LinkedHashMap<>();
        STEPS.forEach((name, body) -> {
            if (!words.isEmpty() && words.stream().noneMatch(name::contains)) return;
            String id = "share-" + results.size();
            results.put(name, List.of(args[0], args[1]).stream().map(address -> pool.submit(() -> {
                Step step = new Step(address, id);
                body.run(step);
                step.admin.close();
                return step.seen.toString();
            })).toList());
        });
        int same = 0;
        for (var entry : results.entrySet()) {
            String kafka = entry.getValue().get(0).get(), ours = entry.getValue().get(1).get();
            if (kafka.equals(ours)) same++;
            System.out.println(entry.getKey() + (kafka.equals(ours) ? ": " + kafka : "\n  DIFFERS\n  kafka: " + kafka + "\n  ours:  " + ours));
        }
        System.out.println(same + " same, " + (results.size() - same) + " different");
        System.exit(0);
    }
}
