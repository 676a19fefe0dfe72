// Uses Kafka's Java clients on two clusters as an application does, and prints where the results differ. See README.md.

import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;
import java.util.regex.Pattern;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

public class Clients {
    static { System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "off"); }

    static final String RUN = "zz" + Long.toString(System.currentTimeMillis() / 100 % 2116316160L + 60466176L, 36);
    static final int PATIENCE_S = Integer.getInteger("patience", 45);
    static final long THEN = System.currentTimeMillis() - 3_600_000L;

    interface Step { Object of(Side s) throws Exception; }

    record Named(String name, Step step) { }

    static final List<Named> STEPS = new ArrayList<>();

    static void step(String name, Step step) { STEPS.add(new Named(name, step)); }

    /** One cluster, and how to reach it. */
    static class Side {
        final String bootstrap, run;
        final Admin admin;

        Side(String bootstrap, String run) {
            this.bootstrap = bootstrap;
            this.run = run;
            admin = Admin.create(Map.of("bootstrap.servers", bootstrap, "default.api.timeout.ms", 15000, "request.timeout.ms", 10000));
        }

        String n(String name) { return run + "-" + name; }

        TopicPartition tp(String topic, int partition) { return new TopicPartition(n(topic), partition); }

        KafkaProducer<String, String> producer(Object... settings) {
            return new KafkaProducer<>(settings(settings, "max.block.ms", 15000, "delivery.timeout.ms", 20000, "request.timeout.ms", 10000), new StringSerializer(), new StringSerializer());
        }

        KafkaConsumer<String, String> consumer(Object... settings) {
            return new KafkaConsumer<>(settings(settings, "auto.offset.reset", "earliest", "default.api.timeout.ms", 15000), new StringDeserializer(), new StringDeserializer());
        }

        Map<String, Object> settings(Object[] settings, Object... defaults) {
            var all = new HashMap<String, Object>();
            all.put("bootstrap.servers", bootstrap);
            for (int i = 0; i < defaults.length; i += 2) all.put((String) defaults[i], defaults[i + 1]);
            for (int i = 0; i < settings.length; i += 2) all.put((String) settings[i], settings[i + 1]);
            return all;
        }

        String topic(String name, int partitions) throws Exception {
            admin.createTopics(List.of(new NewTopic(n(name), partitions, (short) 1))).all().get();
            for (int i = 0; i < 50; i++) {
                try {
                    if (admin.describeTopics(List.of(n(name))).allTopicNames().get().values().stream().allMatch(t -> t.partitions().stream().allMatch(p -> p.leader() != null))) break;
                } catch (ExecutionException ignored) { }
                Thread.sleep(100);
            }
            return n(name);
        }
    }

    static String read(KafkaConsumer<String, String> consumer, int n) {
        var got = new ArrayList<String>();
        long until = System.currentTimeMillis() + 15000;
        while (got.size() < n && System.currentTimeMillis() < until)
            for (var r : consumer.poll(Duration.ofMillis(200))) got.add(r.partition() + "/" + r.offset() + " " + r.key() + "=" + r.value());
        Collections.sort(got);
        return got.size() > 12 ? got.size() + " records" : got.toString();
    }

    static void send(Side s, String topic, int n, Object... settings) throws Exception {
        try (var p = s.producer(settings)) {
            for (int i = 0; i < n; i++) p.send(new ProducerRecord<>(s.n(topic), i % 2, THEN + 1000L * i, "k" + i, "v" + i));
        }
    }

    static void producers() {
        for (String acks : List.of("0", "1", "all")) step("producer, acks=" + acks, s -> {
            String t = s.topic("acks" + acks, 1);
            var offsets = new ArrayList<Object>();
            try (var p = s.producer("acks", acks, "enable.idempotence", false)) {
                for (int i = 0; i < 3; i++) offsets.add(p.send(new ProducerRecord<>(t, "v" + i)).get().offset());
            }
            try (var c = s.consumer()) { c.assign(List.of(new TopicPartition(t, 0))); return offsets + " " + read(c, 3); }
        });
        step("producer, idempotent", s -> {
            String t = s.topic("idem", 1);
            try (var p = s.producer()) {
                RecordMetadata last = null;
                for (int i = 0; i < 500; i++) last = p.send(new ProducerRecord<>(t, "v" + i)).get(10, TimeUnit.SECONDS);
                return last.offset();
            }
        });
        for (String codec : List.of("gzip", "snappy", "lz4", "zstd")) step("producer, compression.type=" + codec, s -> {
            String t = s.topic(codec, 1);
            try (var p = s.producer("compression.type", codec, "linger.ms", 50)) { for (int i = 0; i < 5; i++) p.send(new ProducerRecord<>(t, "v" + i)); }
            try (var c = s.consumer()) { c.assign(List.of(new TopicPartition(t, 0))); return read(c, 5); }
        });
        step("producer, headers, key, partition, timestamp", s -> {
            String t = s.topic("headers", 3);
            try (var p = s.producer()) {
                var m = p.send(new ProducerRecord<>(t, 2, THEN, "k", "v", List.of(new RecordHeader("h", "x".getBytes())))).get();
                try (var c = s.consumer()) {
                    c.assign(List.of(new TopicPartition(t, 2)));
                    ConsumerRecord<String, String> r = c.poll(Duration.ofSeconds(10)).iterator().next();
                    return m.partition() + " " + (m.timestamp() - THEN) + " " + r.headers() + r.timestampType() + " " + r.leaderEpoch() + " " + (r.timestamp() - THEN) + " " + p.partitionsFor(t).size();
                }
            }
        });
        step("producer, a record larger than the topic takes", s -> {
            s.admin.createTopics(List.of(new NewTopic(s.n("small"), 1, (short) 1).configs(Map.of("max.message.bytes", "1000")))).all().get();
            try (var p = s.producer()) { return p.send(new ProducerRecord<>(s.n("small"), "x".repeat(5000))).get().offset(); }
        });
        step("producer, a topic that is made by it", s -> {
            try (var p = s.producer()) { return p.send(new ProducerRecord<>(s.n("auto"), "x")).get().toString().replace(s.run, "R"); }
        });
        step("producer, an invalid topic", s -> {
            try (var p = s.producer("max.block.ms", 3000)) { return p.send(new ProducerRecord<>("no good", "x")).get().offset(); }
        });
        step("transaction, committed", s -> {
            String t = s.topic("tx", 1);
            try (var p = s.producer("transactional.id", s.n("tx1"))) {
                p.initTransactions();
                p.beginTransaction();
                p.send(new ProducerRecord<>(t, "a"));
                p.send(new ProducerRecord<>(t, "b"));
                p.commitTransaction();
            }
            try (var c = s.consumer("isolation.level", "read_committed")) { c.assign(List.of(new TopicPartition(t, 0))); return read(c, 2); }
        });
        step("transaction, aborted", s -> {
            String t = s.topic("txa", 1);
            try (var p = s.producer("transactional.id", s.n("tx2"))) {
                p.initTransactions();
                p.beginTransaction(); p.send(new ProducerRecord<>(t, "a")); p.flush(); p.abortTransaction();
                p.beginTransaction(); p.send(new ProducerRecord<>(t, "b")); p.commitTransaction();
            }
            try (var c = s.consumer("isolation.level", "read_committed")) { c.assign(List.of(new TopicPartition(t, 0))); return read(c, 1); }
        });
        step("transaction, with a consumer's offsets", s -> {
            String t = s.topic("txo", 2);
            send(s, "txo", 4);
            try (var p = s.producer("transactional.id", s.n("tx3")); var c = s.consumer("group.id", s.n("txg"), "enable.auto.commit", false)) {
                p.initTransactions();
                c.subscribe(List.of(t));
                read(c, 4);
                p.beginTransaction();
                p.sendOffsetsToTransaction(Map.of(new TopicPartition(t, 0), new OffsetAndMetadata(2)), c.groupMetadata());
                p.commitTransaction();
                return c.committed(Set.of(new TopicPartition(t, 0))).values().toString();
            }
        });
        step("transaction, a second producer fences the first", s -> {
            String t = s.topic("txf", 1);
            try (var p = s.producer("transactional.id", s.n("tx4")); var q = s.producer("transactional.id", s.n("tx4"))) {
                p.initTransactions();
                q.initTransactions();
                p.beginTransaction();
                return p.send(new ProducerRecord<>(t, "a")).get().offset();
            }
        });
    }

    static void consumers() {
        step("records to consume", s -> { s.topic("c", 2); send(s, "c", 10); return "sent"; });
        for (String protocol : List.of("classic", "consumer")) {
            step("consumer, group.protocol=" + protocol, s -> {
                try (var c = s.consumer("group.id", s.n("g-" + protocol), "group.protocol", protocol)) {
                    c.subscribe(List.of(s.n("c")));
                    String read = read(c, 10);
                    c.commitSync();
                    return read + " " + new TreeSet<>(c.assignment().toString().replace(s.run, "R").chars().boxed().toList()).size() + " " + c.committed(Set.of(s.tp("c", 0), s.tp("c", 1))).values() + c.groupMetadata().groupId().replace(s.run, "R");
                }
            });
            step("consumer, it comes back to its group, " + protocol, s -> {
                send(s, "c2" + protocol, 0);
                s.topic("c2" + protocol, 2);
                send(s, "c2" + protocol, 4);
                try (var c = s.consumer("group.id", s.n("h-" + protocol), "group.protocol", protocol)) { c.subscribe(List.of(s.n("c2" + protocol))); read(c, 4); }
                send(s, "c2" + protocol, 2);
                try (var c = s.consumer("group.id", s.n("h-" + protocol), "group.protocol", protocol)) { c.subscribe(List.of(s.n("c2" + protocol))); return read(c, 2); }
            });
            step("consumer, two share the partitions, " + protocol, s -> {
                try (var a = s.consumer("group.id", s.n("two-" + protocol), "group.protocol", protocol); var b = s.consumer("group.id", s.n("two-" + protocol), "group.protocol", protocol)) {
                    a.subscribe(List.of(s.n("c")));
                    b.subscribe(List.of(s.n("c")));
                    long until = System.currentTimeMillis() + 25000;
                    while ((a.assignment().size() != 1 || b.assignment().size() != 1) && System.currentTimeMillis() < until) { a.poll(Duration.ofMillis(100)); b.poll(Duration.ofMillis(100)); }
                    return a.assignment().size() + " and " + b.assignment().size();
                }
            });
            step("consumer, static membership, " + protocol, s -> {
                try (var a = s.consumer("group.id", s.n("st-" + protocol), "group.protocol", protocol, "group.instance.id", "one")) {
                    a.subscribe(List.of(s.n("c")));
                    return read(a, 10) + a.groupMetadata().groupInstanceId();
                }
            });
            step("consumer, a pattern, " + protocol, s -> {
                try (var c = s.consumer("group.id", s.n("p-" + protocol), "group.protocol", protocol)) { c.subscribe(Pattern.compile(s.run + "-[c]")); return read(c, 10); }
            });
        }
        step("consumer, a pattern that the broker resolves", s -> {
            try (var c = s.consumer("group.id", s.n("p2"), "group.protocol", "consumer")) { c.subscribe(new SubscriptionPattern(s.run + "-[c]")); return read(c, 10); }
        });
        step("consumer, cooperative-sticky", s -> {
            try (var c = s.consumer("group.id", s.n("coop"), "partition.assignment.strategy", CooperativeStickyAssignor.class.getName())) { c.subscribe(List.of(s.n("c"))); return read(c, 10); }
        });
        step("consumer, seek, position, lag", s -> {
            try (var c = s.consumer()) {
                var tp = s.tp("c", 0);
                c.assign(List.of(tp));
                c.seek(tp, 3);
                String read = read(c, 2);
                c.seekToBeginning(List.of(tp)); long first = c.position(tp);
                c.seekToEnd(List.of(tp)); long last = c.position(tp);
                return read + first + " " + last + " " + c.currentLag(tp);
            }
        });
        step("consumer, offsetsForTimes, beginningOffsets, endOffsets", s -> {
            try (var c = s.consumer()) {
                var tp = s.tp("c", 0);
                OffsetAndTimestamp at = c.offsetsForTimes(Map.of(tp, THEN + 3000)).get(tp);
                return at.offset() + " " + (at.timestamp() - THEN) + " " + at.leaderEpoch() + c.offsetsForTimes(Map.of(tp, THEN + 99999999)).get(tp) + c.beginningOffsets(List.of(tp)).values() + c.endOffsets(List.of(tp)).values();
            }
        });
        step("consumer, pause and resume", s -> {
            try (var c = s.consumer()) {
                c.assign(List.of(s.tp("c", 0), s.tp("c", 1)));
                c.pause(List.of(s.tp("c", 0)));
                String one = read(c, 5);
                c.resume(List.of(s.tp("c", 0)));
                return one + read(c, 5);
            }
        });
        step("consumer, auto.offset.reset=none", s -> {
            try (var c = s.consumer("group.id", s.n("none"), "auto.offset.reset", "none")) { c.subscribe(List.of(s.n("c"))); return read(c, 1); } catch (NoOffsetForPartitionException e) { return "no offsets for " + e.partitions().size(); }
        });
        step("consumer, auto.offset.reset=by_duration", s -> {
            try (var c = s.consumer("group.id", s.n("dur"), "auto.offset.reset", "by_duration:PT3H")) { c.subscribe(List.of(s.n("c"))); return read(c, 10); }
        });
        step("consumer, beyond the end", s -> {
            try (var c = s.consumer("auto.offset.reset", "none")) { c.assign(List.of(s.tp("c", 0))); c.seek(s.tp("c", 0), 99); return read(c, 1); }
        });
        step("consumer, listTopics, partitionsFor", s -> {
            try (var c = s.consumer()) { return c.listTopics().keySet().stream().filter(t -> t.equals(s.n("c"))).count() + " " + c.partitionsFor(s.n("c")).size(); }
        });
    }

    static ConfigResource topicResource(Side s) { return new ConfigResource(ConfigResource.Type.TOPIC, s.n("c")); }

    static void admins() {
        step("admin, createTopics tells the configuration", s -> {
            var made = s.admin.createTopics(List.of(new NewTopic(s.n("made"), Optional.of(2), Optional.empty()).configs(Map.of("retention.ms", "70000"))));
            return made.numPartitions(s.n("made")).get() + " " + made.replicationFactor(s.n("made")).get() + " " + made.config(s.n("made")).get().get("retention.ms").value() + " " + made.config(s.n("made")).get().get("compression.type");
        });
        step("admin, describeTopics", s -> s.admin.describeTopics(List.of(s.n("c")), new DescribeTopicsOptions().includeAuthorizedOperations(true)).allTopicNames().get().values().stream()
            .map(t -> t.partitions().size() + " " + t.isInternal() + " " + (t.authorizedOperations() == null ? null : new TreeSet<>(t.authorizedOperations()))).toList());
        step("admin, describeTopics by id", s -> {
            Uuid id = s.admin.describeTopics(List.of(s.n("c"))).allTopicNames().get().get(s.n("c")).topicId();
            return s.admin.describeTopics(TopicCollection.ofTopicIds(List.of(id))).allTopicIds().get().get(id).name();
        });
        step("admin, describeTopics, an unknown one", s -> s.admin.describeTopics(List.of(s.n("none"))).allTopicNames().get());
        step("admin, listTopics", s -> s.admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get().stream().filter(t -> t.equals("__consumer_offsets") || t.equals(s.n("c"))).sorted().toList());
        step("admin, createPartitions", s -> { s.admin.createPartitions(Map.of(s.n("made"), NewPartitions.increaseTo(4))).all().get(); return "done"; });
        step("admin, describeConfigs of a topic", s -> s.admin.describeConfigs(List.of(topicResource(s))).all().get().values().iterator().next().entries().stream().map(e -> e.name() + "=" + e.value() + " " + e.source() + " " + e.type()).sorted().toList());
        step("admin, describeConfigs of a broker", s -> s.admin.describeConfigs(List.of(new ConfigResource(ConfigResource.Type.BROKER, "1"))).all().get().values().iterator().next().entries().size());
        step("admin, incrementalAlterConfigs", s -> {
            s.admin.incrementalAlterConfigs(Map.of(topicResource(s), List.of(new AlterConfigOp(new ConfigEntry("segment.ms", "700000000"), AlterConfigOp.OpType.SET)))).all().get();
            Thread.sleep(500);
            return s.admin.describeConfigs(List.of(topicResource(s))).all().get().get(topicResource(s)).get("segment.ms").value();
        });
        step("admin, listOffsets", s -> {
            var asked = new LinkedHashMap<String, OffsetSpec>();
            asked.put("earliest", OffsetSpec.earliest()); asked.put("latest", OffsetSpec.latest()); asked.put("max", OffsetSpec.maxTimestamp()); asked.put("time", OffsetSpec.forTimestamp(THEN + 3000));
            asked.put("local", OffsetSpec.earliestLocal()); asked.put("tiered", OffsetSpec.latestTiered());
            var out = new ArrayList<String>();
            for (var a : asked.entrySet()) try { out.add(a.getKey() + " " + s.admin.listOffsets(Map.of(s.tp("c", 0), a.getValue())).all().get().get(s.tp("c", 0)).offset()); } catch (ExecutionException e) { out.add(a.getKey() + " " + e.getCause()); }
            return out;
        });
        step("admin, deleteRecords", s -> { s.topic("del", 2); send(s, "del", 6); return s.admin.deleteRecords(Map.of(s.tp("del", 0), RecordsToDelete.beforeOffset(2))).lowWatermarks().get(s.tp("del", 0)).get().lowWatermark(); });
        step("admin, describeCluster", s -> { var c = s.admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(true)); return c.nodes().get().size() + " " + (c.controller().get() != null) + " " + (c.clusterId().get() != null) + " " + (c.authorizedOperations().get() == null ? null : new TreeSet<>(c.authorizedOperations().get())); });
        step("admin, listGroups", s -> s.admin.listGroups().all().get().stream().filter(g -> g.groupId().startsWith(s.run)).map(Object::toString).sorted().toList());
        step("admin, describeConsumerGroups", s -> s.admin.describeConsumerGroups(List.of(s.n("g-classic"), s.n("g-consumer"))).all().get().values().stream().map(g -> g.groupId() + " " + g.groupState() + " " + g.type() + " " + g.partitionAssignor() + " " + g.members().size() + " " + g.groupEpoch() + g.targetAssignmentEpoch()).sorted().toList());
        step("admin, describeConsumerGroups, an unknown one", s -> s.admin.describeConsumerGroups(List.of(s.n("nobody"))).all().get());
        step("admin, offsets of a group: list, alter, delete", s -> {
            String g = s.n("g-classic");
            String before = s.admin.listConsumerGroupOffsets(g).partitionsToOffsetAndMetadata().get().get(s.tp("c", 0)) + "";
            s.admin.alterConsumerGroupOffsets(g, Map.of(s.tp("c", 0), new OffsetAndMetadata(1, "note"))).all().get();
            String after = s.admin.listConsumerGroupOffsets(g).partitionsToOffsetAndMetadata().get().get(s.tp("c", 0)) + "";
            s.admin.deleteConsumerGroupOffsets(g, Set.of(s.tp("c", 0))).all().get();
            return before + after + s.admin.listConsumerGroupOffsets(g).partitionsToOffsetAndMetadata().get().get(s.tp("c", 0));
        });
        step("admin, removeMembersFromConsumerGroup", s -> { s.admin.removeMembersFromConsumerGroup(s.n("st-classic"), new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("one")))).all().get(); return "done"; });
        step("admin, deleteConsumerGroups", s -> { s.admin.deleteConsumerGroups(List.of(s.n("g-classic"), s.n("g-consumer"))).all().get(); return "done"; });
        step("admin, electLeaders", s -> s.admin.electLeaders(ElectionType.PREFERRED, Set.of(s.tp("c", 0))).partitions().get());
        step("admin, alterPartitionReassignments", s -> { s.admin.alterPartitionReassignments(Map.of(s.tp("c", 0), Optional.of(new NewPartitionReassignment(List.of(1))))).all().get(); return "done"; });
        step("admin, listPartitionReassignments", s -> s.admin.listPartitionReassignments().reassignments().get());
        step("admin, describeLogDirs", s -> s.admin.describeLogDirs(List.of(1)).allDescriptions().get().get(1).values().stream().map(d -> (d.totalBytes().isPresent()) + " " + (d.replicaInfos().get(s.tp("c", 0)).size() > 0)).toList());
        step("admin, describeProducers", s -> s.admin.describeProducers(List.of(s.tp("idem", 0))).all().get().values().stream().map(p -> p.activeProducers().size()).toList());
        step("admin, listTransactions", s -> s.admin.listTransactions().all().get().stream().filter(t -> t.transactionalId().startsWith(s.run)).map(t -> t.transactionalId() + t.state()).sorted().toList());
        step("admin, describeTransactions", s -> s.admin.describeTransactions(List.of(s.n("tx1"))).all().get().values().stream().map(t -> t.state()).toList());
        step("admin, fenceProducers", s -> { s.admin.fenceProducers(List.of(s.n("tx1"))).all().get(); return "done"; });
        step("admin, describeFeatures", s -> new TreeMap<>(s.admin.describeFeatures().featureMetadata().get().finalizedFeatures()));
        step("admin, describeMetadataQuorum", s -> s.admin.describeMetadataQuorum().quorumInfo().get().voters().size());
        step("admin, quotas", s -> {
            var e = new ClientQuotaEntity(Map.of("user", s.n("u")));
            s.admin.alterClientQuotas(List.of(new ClientQuotaAlteration(e, List.of(new ClientQuotaAlteration.Op("consumer_byte_rate", 1e6))))).all().get();
            Thread.sleep(300);
            return s.admin.describeClientQuotas(ClientQuotaFilter.containsOnly(List.of(ClientQuotaFilterComponent.ofEntity("user", s.n("u"))))).entities().get().values();
        });
        step("admin, describeAcls", s -> s.admin.describeAcls(AclBindingFilter.ANY).values().get());
        step("admin, describeUserScramCredentials", s -> s.admin.describeUserScramCredentials().all().get());
        step("admin, listConfigResources", s -> s.admin.listConfigResources(Set.of(ConfigResource.Type.BROKER), new ListConfigResourcesOptions()).all().get());
        step("admin, deleteTopics", s -> { s.admin.deleteTopics(List.of(s.n("made"))).all().get(); return "done"; });
    }

    static void streams() {
        for (String guarantee : List.of("at_least_once", "exactly_once_v2")) step("streams, word count, " + guarantee, s -> {
            String name = guarantee.substring(0, 3), in = s.topic("in" + name, 2), out = s.topic("out" + name, 1);
            try (var p = s.producer()) { for (String line : List.of("a b a", "b a c", "c c c d")) p.send(new ProducerRecord<>(in, line)).get(); }
            var builder = new StreamsBuilder();
            builder.stream(in, Consumed.with(Serdes.String(), Serdes.String())).flatMapValues(v -> List.of(v.split(" "))).groupBy((k, v) -> v, Grouped.with(Serdes.String(), Serdes.String()))
                .count().toStream().mapValues(Object::toString).to(out, Produced.with(Serdes.String(), Serdes.String()));
            var dir = java.nio.file.Files.createTempDirectory("streams");
            var settings = new Properties();
            settings.putAll(Map.of("bootstrap.servers", s.bootstrap, "application.id", s.n("app" + name), "processing.guarantee", guarantee, "state.dir", dir.toString(), "commit.interval.ms", 200,
                "statestore.cache.max.bytes", 0, "auto.offset.reset", "earliest"));
            try (var app = new KafkaStreams(builder.build(), settings); var c = s.consumer("isolation.level", "read_committed")) {
                app.start();
                c.assign(List.of(new TopicPartition(out, 0)));
                var counts = new TreeMap<String, String>();
                for (long until = System.currentTimeMillis() + 30000; !counts.toString().equals("{a=3, b=2, c=4, d=1}") && System.currentTimeMillis() < until && app.state() != KafkaStreams.State.ERROR;)
                    for (var r : c.poll(Duration.ofMillis(200))) counts.put(r.key(), r.value());
                String state = app.state().toString();
                app.close(Duration.ofSeconds(5));
                return counts + " " + state;
            }
        });
    }

    static String result(Side s, Step step) {
        var task = new FutureTask<>(() -> String.valueOf(step.of(s)));
        var thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        String text;
        try {
            text = task.get(PATIENCE_S, TimeUnit.SECONDS);
        } catch (TimeoutException e) {
            thread.interrupt();
            text = "hangs";
        } catch (Exception e) {
            Throwable cause = e;
            while (cause.getCause() != null) cause = cause.getCause();
            text = "throws " + cause;
        }
        return text.replace(s.run, "R").replaceAll("[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "(uuid)")
            .replaceAll("127\\.0\\.0\\.1:\\d+ \\(id: \\d+", "(broker)");
    }

    public static void main(String[] args) throws Exception {
        boolean all = List.of(args).contains("--all");
        var plain = Arrays.stream(args).filter(a -> !a.startsWith("--")).toList();
        if (plain.size() < 2) {
            System.err.println("usage: Clients KAFKA OURS [WORDS THAT A STEP'S NAME BEGINS WITH] [--all]");
            System.exit(2);
        }
        // The clients' own output is not compared.
        PrintStream terminal = System.out;
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        System.setErr(System.out);
        producers();
        consumers();
        admins();
        streams();
        Side a = new Side(plain.get(0), RUN + "a"), b = new Side(plain.get(1), RUN + "b");
        String only = plain.size() > 2 ? plain.get(2) : "";
        int same = 0, different = 0;
        for (Named named : STEPS) {
            if (!named.name.startsWith(only) && !named.name.equals("records to consume")) continue;
            var first = CompletableFuture.supplyAsync(() -> result(a, named.step));
            String right = result(b, named.step), left = first.get();
            if (left.equals(right)) {
                same++;
                if (all) terminal.println("same: " + named.name + ": " + left);
            } else {
                different++;
                terminal.println(named.name + "\n  first:  " + shorten(left, all) + "\n  second: " + shorten(right, all));
            }
        }
        terminal.println("\n" + same + " same, " + different + " different");
        terminal.flush();
        Runtime.getRuntime().halt(0);
    }

    static String shorten(String text, boolean all) {
        return text.length() > 400 && !all ? text.substring(0, 400) + "…" : text;
    }
}
