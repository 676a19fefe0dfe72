// Puts the same requests to two brokers, in every version, and tells where the answers differ. See README.md.

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.lang.reflect.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.regex.*;
import java.util.stream.*;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor;
import org.apache.kafka.clients.consumer.internals.ConsumerProtocol;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.utils.internals.ImplicitLinkedHashCollection;
import org.apache.kafka.common.utils.internals.ImplicitLinkedHashMultiCollection;

public class Probe {
    static final ObjectMapper JSON = new ObjectMapper()
        .configure(JsonParser.Feature.ALLOW_UNQUOTED_FIELD_NAMES, true)
        .configure(JsonParser.Feature.ALLOW_SINGLE_QUOTES, true);
    static final int PATIENCE_MS = Integer.getInteger("patience", 8000);
    /** What begins every name that a run makes, so that it may be run again, or with the same broker on both sides. */
    /** The time that "$T" stands for: an hour ago, so that retention leaves the records alone. */
    static final long THEN = System.currentTimeMillis() - 3_600_000L;
    static final String RUN = "zz" + Long.toString(System.currentTimeMillis() / 100 % 2116316160L + 60466176L, 36);

    /** One of the two brokers. */
    static class Peer {
        final String host;
        final int port;
        final Map<String, String> kept = new HashMap<>();
        final Map<String, String> topics = new HashMap<>();
        final Map<Short, short[]> served = new TreeMap<>();
        ApiVersionsResponseData versions;
        Socket socket;
        int correlation;

        final String run;
        /** How often an API may still be asked again because a coordinator is not there yet. */
        final Map<ApiKeys, Integer> patience = new HashMap<>();

        Peer(String address, String side) {
            run = RUN + side;
            for (ApiKeys api : ApiKeys.values()) patience.put(api, 40);
            int colon = address.lastIndexOf(':');
            host = address.substring(0, colon);
            port = Integer.parseInt(address.substring(colon + 1));
        }

        Socket socket() throws IOException {
            if (socket == null) {
                var made = new Socket();
                made.setTcpNoDelay(true);
                made.setSoTimeout(PATIENCE_MS);
                made.connect(new InetSocketAddress(host, port), PATIENCE_MS);
                socket = made;
            }
            return socket;
        }

        void hangUp() {
            try { if (socket != null) socket.close(); } catch (IOException ignored) { }
            socket = null;
        }

        /** What comes back for these bytes; null if the broker hangs up. */
        byte[] exchange(ByteBuffer frame) throws IOException {
            Socket socket = socket();
            try {
                var out = new DataOutputStream(new BufferedOutputStream(socket.getOutputStream()));
                out.writeInt(frame.remaining());
                out.write(frame.array(), frame.arrayOffset() + frame.position(), frame.remaining());
                out.flush();
                var in = new DataInputStream(socket.getInputStream());
                byte[] answer = new byte[in.readInt()];
                in.readFully(answer);
                return answer;
            } catch (EOFException | SocketException e) {
                hangUp();
                return null;
            } catch (IOException e) {
                hangUp();
                throw e;
            }
        }

        /** The answer as JSON, or one word for why there is none. */
        Object ask(ApiKeys api, short version, ApiMessage body) throws Exception {
            var header = new RequestHeaderData().setRequestApiKey(api.id).setRequestApiVersion(version)
                .setClientId("probe").setCorrelationId(++correlation);
            ByteBuffer frame = RequestUtils.serialize(header, api.requestHeaderVersion(version), body, version);
            byte[] answer;
            try {
                answer = exchange(frame);
            } catch (SocketTimeoutException e) {
                return "no answer";
            }
            if (answer == null) return "hangs up";
            ByteBuffer bytes = ByteBuffer.wrap(answer);
            try {
                var got = ResponseHeader.parse(bytes, api.responseHeaderVersion(version));
                if (got.correlationId() != correlation) return "answers another request";
                ApiMessage response = ApiMessageType.fromApiKey(api.id).newResponse();
                response.read(new ByteBufferAccessor(bytes), version);
                if (response instanceof ApiVersionsResponseData v && versions == null) versions = v;
                JsonNode json = json(response, version);
                return bytes.hasRemaining() ? "sends " + bytes.remaining() + " bytes too many" : json;
            } catch (RuntimeException e) {
                hangUp();
                return "cannot be read: " + e;
            }
        }

        boolean serves(ApiKeys api, short version) {
            short[] range = served.get(api.id);
            return range != null && range[0] <= version && version <= range[1];
        }
    }

    static JsonNode json(ApiMessage message, short version) {
        try {
            Class<?> converter = Class.forName(message.getClass().getName() + "JsonConverter");
            var node = (JsonNode) converter.getMethod("write", message.getClass(), short.class).invoke(null, message, version);
            if (message instanceof FetchResponseData fetched) {
                int i = 0;
                for (var topic : fetched.responses()) {
                    int j = 0;
                    for (var partition : topic.partitions()) {
                        var at = (com.fasterxml.jackson.databind.node.ObjectNode)
                            node.get("responses").get(i).get("partitions").get(j++);
                        at.put("records", records(partition.records()));
                    }
                    i++;
                }
            }
            return node;
        } catch (InvocationTargetException e) {
            throw new IllegalStateException(e.getCause());
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    static String records(Object records) {
        if (records == null) return "null";
        var text = new StringBuilder();
        for (RecordBatch batch : ((Records) records).batches()) {
            text.append(batch.isControlBatch() ? "control" : batch.compressionType().name).append(" v" + batch.magic())
                .append(batch.isTransactional() ? " transactional" : "").append(" epoch " + batch.partitionLeaderEpoch()).append(':');
            for (org.apache.kafka.common.record.internal.Record record : batch) {
                text.append(' ').append(record.offset());
                if (!batch.isControlBatch() && record.value() != null) text.append('=').append(StandardCharsets.UTF_8.decode(record.value()));
            }
            text.append("; ");
        }
        return text.toString().trim();
    }

    // ---- from a line of cases.txt to a request

    static Object build(Type type, JsonNode json) throws Exception {
        if (json.isNull()) return null;
        if (type instanceof ParameterizedType list) {
            var all = new ArrayList<Object>();
            for (JsonNode item : json) all.add(build(list.getActualTypeArguments()[0], item));
            return all;
        }
        Class<?> c = (Class<?>) type;
        if (c == int.class || c == Integer.class) return json.asInt();
        if (c == short.class || c == Short.class) return (short) json.asInt();
        if (c == byte.class || c == Byte.class) return (byte) json.asInt();
        if (c == long.class || c == Long.class) return json.asLong();
        if (c == double.class) return json.asDouble();
        if (c == boolean.class) return json.asBoolean();
        if (c == String.class) return json.asText();
        if (c == Uuid.class) return Uuid.fromString(json.asText());
        if (c == byte[].class) return bytes(json.asText());
        if (c == ByteBuffer.class) return ByteBuffer.wrap(bytes(json.asText()));
        if (BaseRecords.class.isAssignableFrom(c)) return batch(json);
        Object made = c.getDeclaredConstructor().newInstance();
        if (made instanceof ImplicitLinkedHashMultiCollection<?>) {
            Type of = ((ParameterizedType) c.getGenericSuperclass()).getActualTypeArguments()[0];
            for (JsonNode item : json) c.getMethod("add", ImplicitLinkedHashCollection.Element.class).invoke(made, build(of, item));
            return made;
        }
        for (var fields = json.fields(); fields.hasNext();) {
            var field = fields.next();
            String setter = "set" + Character.toUpperCase(field.getKey().charAt(0)) + field.getKey().substring(1);
            Method method = Arrays.stream(c.getMethods()).filter(m -> m.getName().equals(setter)).findFirst()
                .orElseThrow(() -> new IllegalArgumentException(c.getSimpleName() + " has no " + field.getKey()));
            method.invoke(made, build(method.getGenericParameterTypes()[0], field.getValue()));
        }
        return made;
    }

    static byte[] bytes(String text) {
        if (text.startsWith("topics:")) {
            var topics = List.of(text.substring(7).split(","));
            ByteBuffer made = ConsumerProtocol.serializeSubscription(new ConsumerPartitionAssignor.Subscription(topics));
            byte[] copy = new byte[made.remaining()];
            made.get(copy);
            return copy;
        }
        return text.getBytes(StandardCharsets.UTF_8);
    }

    /** {n: 3, codec: 'gzip', pid: 7, epoch: 0, seq: 0, transactional: true, at: 0, magic: 2, rot: true} */
    static MemoryRecords batch(JsonNode j) {
        long at = THEN + j.path("at").asLong(0);
        var records = new SimpleRecord[j.path("n").asInt(1)];
        for (int i = 0; i < records.length; i++)
            records[i] = new SimpleRecord(at + 1000L * i, j.has("keyless") ? null : ("k" + i).getBytes(), ("v" + i).getBytes());
        var codec = Compression.of(j.path("codec").asText("none")).build();
        byte magic = (byte) j.path("magic").asInt(2);
        MemoryRecords made;
        if (j.has("pid") && j.path("transactional").asBoolean())
            made = MemoryRecords.withTransactionalRecords(codec, j.get("pid").asLong(), (short) j.path("epoch").asInt(), j.path("seq").asInt(), records);
        else if (j.has("pid"))
            made = MemoryRecords.withIdempotentRecords(codec, j.get("pid").asLong(), (short) j.path("epoch").asInt(), j.path("seq").asInt(), records);
        else
            made = MemoryRecords.withRecords(magic, codec, records);
        if (j.has("rot")) made.buffer().put(made.sizeInBytes() - 1, (byte) 99);
        return made;
    }

    static final Pattern VARIABLE = Pattern.compile("\\$\\{([^}]*)}");

    static final Pattern TIME = Pattern.compile("\\$T\\+(\\d+)");

    static String fill(String text, Peer peer, int version) {
        text = text.replace("$R", peer.run).replace("$v", Integer.toString(version));
        text = TIME.matcher(text).replaceAll(m -> Long.toString(THEN + Long.parseLong(m.group(1))));
        return VARIABLE.matcher(text).replaceAll(m -> {
            String name = m.group(1);
            String value = name.startsWith("id:") ? peer.topics.get(name.substring(3)) : peer.kept.get(name);
            if (value == null) value = name.startsWith("id:") ? "AAAAAAAAAAAAAAAAAAAAAA" : name.startsWith("n") ? "0" : "unknown";
            return Matcher.quoteReplacement(value);
        });
    }

    // ---- what two answers have in common

    static final Pattern MEMBER = Pattern.compile("[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}");
    static final Pattern UUID = Pattern.compile("[A-Za-z0-9_-]{22}");
    static final Set<String> IDENTITY = new LinkedHashSet<>(List.of("name", "topic", "topicName", "topicId", "groupId", "key", "configName",
        "resourceName", "resourceType", "apiKey", "partitionIndex", "partition", "partitionId", "nodeId", "brokerId", "memberId", "transactionalId", "feature"));

    static final Set<String> LISTS = Set.of("groups", "configResources", "transactionStates");

    static Map<String, String> flat(JsonNode answer, Peer peer, boolean words) {
        var out = new TreeMap<String, String>();
        flat("", "", answer, peer, words, out);
        return out;
    }

    static String identity(JsonNode item, Peer peer) {
        if (!item.isObject()) return plain("", item, peer);
        for (String field : IDENTITY) {
            JsonNode value = item.get(field);
            if (value != null && !value.isNull() && !value.asText().isEmpty() && !value.asText().equals("AAAAAAAAAAAAAAAAAAAAAA"))
                return plain(field, value, peer);
        }
        return "";
    }

    static void flat(String path, String field, JsonNode node, Peer peer, boolean words, Map<String, String> out) {
        if (node.isObject()) {
            node.fields().forEachRemaining(f -> flat(path.isEmpty() ? f.getKey() : path + "." + f.getKey(), f.getKey(), f.getValue(), peer, words, out));
        } else if (node.isArray()) {
            boolean ordered = field.equals("replicaNodes") || field.equals("replicas");
            var seen = new HashMap<String, Integer>();
            if (path.endsWith("[__consumer_offsets].partitions")) {
                out.put(path, "(" + node.size() + ")");
                return;
            }
            int i = 0;
            var items = new ArrayList<JsonNode>();
            node.forEach(items::add);
            // Lists of all that there is: only what this run made, and what has no name.
            items.removeIf(item -> LISTS.contains(field) && item.isObject() && Stream.of("groupId", "resourceName", "transactionalId")
                .map(f -> item.path(f).asText()).anyMatch(n -> !n.isEmpty() && !n.matches("\\d+") && !n.startsWith(peer.run)));
            if (!ordered) items.sort(Comparator.comparing(item -> item.toString().replace(peer.run, "R")));
            for (JsonNode item : items) {
                String name = ordered ? Integer.toString(i++) : identity(item, peer);
                int again = seen.merge(name, 1, Integer::sum);
                flat(path + "[" + name + (again > 1 ? "#" + again : "") + "]", field, item, peer, words, out);
            }
            if (items.isEmpty()) out.put(path, "[]");
        } else {
            String value = plain(field, node, peer);
            if (!words && (field.equals("errorMessage") || field.equals("documentation")) && !node.isNull()) value = value.isEmpty() ? "(empty text)" : "(text)";
            out.put(path, value);
        }
    }

    /** Names that are the same in every run and in every version. */
    static String named(String text, Peer peer) {
        return text.replace(peer.run, "R").replaceAll("(R-\\w*[a-z])\\d+", "$1N");
    }

    static String plain(String field, JsonNode node, Peer peer) {
        if (node.isNull()) return "null";
        String text = node.asText();
        if (field.equals("apiKey") && ApiKeys.hasId(node.asInt())) return ApiKeys.forId(node.asInt()).name;
        if (field.endsWith("rrorCode") && node.isNumber()) return Errors.forCode((short) node.asInt()).name();
        if (field.equals("port")) return node.asInt() == peer.port ? "(port)" : "(another port)";
        if (field.equals("finalizedFeaturesEpoch")) return "(epoch)";
        if (field.equals("sessionId") && node.asInt() != 0) return "(session)";
        if (field.equals("logDir") && text.startsWith("/")) return "(a directory)";
        if (field.equals("producerId") && node.asLong() >= 0) return "(producer id)";
        if (field.toLowerCase(Locale.ROOT).contains("bytes") && node.asLong() > 4096) return "(many bytes)";
        if (node.isNumber() && Math.abs(node.asLong() - THEN) < 1_000_000L) return "T+" + (node.asLong() - THEN);
        if (node.isNumber() && Math.abs(node.asLong() - System.currentTimeMillis()) < 86_400_000L) return "(now)";
        if (field.equals("metadata") || field.equals("memberMetadata"))
            text = named(new String(Base64.getDecoder().decode(text), StandardCharsets.ISO_8859_1).replaceAll("[^ -~]+", "."), peer);
        if (node.isTextual()) {
            for (var topic : peer.topics.entrySet()) if (topic.getValue().equals(text)) return "(id of " + named(topic.getKey(), peer) + ")";
            if (text.equals("AAAAAAAAAAAAAAAAAAAAAA")) return "(no id)";
            if (UUID.matcher(text).matches()) return "(some id)";
            text = named(MEMBER.matcher(text).replaceAll("(uuid)"), peer);
        }
        return text;
    }

    // ---- the run

    /** COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR. */
    static final Pattern NOT_YET = Pattern.compile("\"errorCode\":1[456]\\b");

    static int same, different;
    /** What differs, with the versions in which it does, in the order in which it was found. */
    static final Map<String, TreeSet<Short>> found = new LinkedHashMap<>();
    static final Map<ApiKeys, TreeSet<Short>> unserved = new HashMap<>();
    static final Map<ApiKeys, int[]> tally = new TreeMap<>();

    static void report(ApiKeys api, String what) {
        found.forEach((text, versions) -> {
            String[] parts = text.split("\n", 2);
            System.out.println(api.name + " " + range(versions) + ": " + parts[0] + "\n" + parts[1]);
        });
        found.clear();
    }

    static String range(SortedSet<Short> versions) {
        return versions.first().equals(versions.last()) ? "v" + versions.first() : "v" + versions.first() + "-" + versions.last();
    }

    static void discover(Peer peer) throws Exception {
        Object answer = null;
        for (short v = 4; v >= 0 && peer.versions == null; v--) {
            answer = peer.ask(ApiKeys.API_VERSIONS, v, (ApiMessage) new ApiVersionsRequestData().setClientSoftwareName("probe").setClientSoftwareVersion("1"));
            if (peer.versions != null && peer.versions.errorCode() != 0) peer.versions = null;
        }
        if (peer.versions == null) throw new IOException(peer.host + ":" + peer.port + " does not tell its versions: " + answer);
        for (var api : peer.versions.apiKeys()) peer.served.put(api.apiKey(), new short[] {api.minVersion(), api.maxVersion()});
    }

    static void learnTopics(Peer peer) throws Exception {
        peer.ask(ApiKeys.METADATA, (short) 0, new MetadataRequestData());
        Object answer = peer.ask(ApiKeys.METADATA, (short) 12, new MetadataRequestData().setTopics(null));
        if (answer instanceof JsonNode json) for (JsonNode topic : json.get("topics")) peer.topics.put(topic.get("name").asText(), topic.get("topicId").asText());
    }

    public static void main(String[] args) throws Exception {
        var plainArgs = Arrays.stream(args).filter(a -> !a.startsWith("--")).toList();
        boolean words = List.of(args).contains("--words"), all = List.of(args).contains("--all");
        if (plainArgs.size() < 3) {
            System.err.println("usage: Probe CASES KAFKA OURS [API…] [--words] [--all]");
            System.exit(2);
        }
        var peers = List.of(new Peer(plainArgs.get(1), "a"), new Peer(plainArgs.get(2), "b"));
        Peer kafka = peers.get(0), ours = peers.get(1);
        for (Peer peer : peers) discover(peer);
        var only = plainArgs.subList(3, plainArgs.size());
        versionsBeyond(peers, only);
        for (String line : Files.readAllLines(Path.of(plainArgs.get(0)))) {
            if (line.isBlank() || line.startsWith("#")) continue;
            if (line.startsWith("wait ")) { Thread.sleep(Long.parseLong(line.substring(5).trim())); continue; }
            if (line.startsWith("topics")) { for (Peer peer : peers) learnTopics(peer); continue; }
            String[] parts = line.split(" \\| ");
            String name = parts[0].trim(), what = parts[1].trim(), body = parts[2].trim(), keep = parts.length > 3 ? parts[3].trim() : "";
            int mark = name.indexOf('!');
            boolean once = mark >= 0;
            String apiName = once ? name.substring(0, mark) : name;
            ApiKeys api = Arrays.stream(ApiKeys.values()).filter(k -> k.name.equals(apiName)).findFirst().orElseThrow(() -> new IllegalArgumentException("no API " + apiName));
            if (!only.isEmpty() && !once && !only.contains(apiName)) continue;
            short[] range = kafka.served.get(api.id);
            if (range == null) { System.out.println(apiName + ": not served by Kafka either"); continue; }
            short min = (short) Math.max(range[0], api.messageType.lowestSupportedVersion()), max = (short) Math.min(range[1], api.messageType.highestSupportedVersion(true));
            // A line with "!" is for what it does: it is said once, in the version named or else the latest that both serve.
            if (once) {
                short[] our = ours.served.get(api.id);
                min = max = mark + 1 < name.length() ? Short.parseShort(name.substring(mark + 1)) : our == null ? max : (short) Math.min(max, our[1]);
            }
            for (short version = min; version <= max; version++) {
                var answers = new ArrayList<Object>();
                boolean sayable = true;
                long began = System.nanoTime();
                for (Peer peer : peers) {
                    try {
                        var request = ApiMessageType.fromApiKey(api.id).newRequest();
                        JsonNode json = JSON.readTree(fill(body, peer, version));
                        ApiMessage message = (ApiMessage) build(request.getClass(), json);
                        RequestUtils.serialize(new RequestHeaderData().setClientId(""), (short) 1, message, version);
                        if (!peer.serves(api, version)) { answers.add("not served"); continue; }
                        Object answer = peer.ask(api, version, message);
                        while (answer instanceof JsonNode && NOT_YET.matcher(answer.toString()).find() && peer.patience.merge(api, -1, Integer::sum) >= 0) {
                            Thread.sleep(100);
                            answer = peer.ask(api, version, message);
                        }
                        answers.add(answer);
                        if (!keep.isEmpty() && answer instanceof JsonNode got) for (String k : keep.split(" ")) {
                            String[] pair = k.split("=");
                            JsonNode value = got;
                            for (String step : pair[1].split("\\.")) value = step.matches("\\d+") ? value.path(Integer.parseInt(step)) : value.path(step);
                            if (!value.isMissingNode()) peer.kept.put(fill(pair[0], peer, version), value.asText());
                        }
                    } catch (UnsupportedVersionException | NullPointerException e) {
                        sayable = false;
                        break;
                    } catch (IOException e) {
                        answers.add("is gone: " + e.getMessage());
                    } catch (IllegalArgumentException | InvocationTargetException e) {
                        answers.add("cannot be asked: " + e.getMessage());
                    }
                }
                if (all) System.out.println(api.name + " v" + version + ": " + what + ": " + (System.nanoTime() - began) / 1_000_000 + " ms");
                if (sayable) compare(api, version, what, answers, peers, words, all);
            }
            report(api, what);
        }
        System.out.println();
        // API by API: same, different, and what is not served at all.
        tally.forEach((api, n) -> System.out.printf("%-32s %4d same %4d different%s%n", api.name, n[0], n[1], n[2] == 0 ? "" : ", " + n[2] + " of them in " + range(unserved.get(api)) + ", not served"));
        System.out.println(same + " same, " + different + " different");
    }

    static void compare(ApiKeys api, short version, String what, List<Object> answers, List<Peer> peers, boolean words, boolean all) {
        Object a = answers.get(0), b = answers.get(1);
        if (a.toString().startsWith("is gone")) {
            System.out.println("Kafka itself " + a + "; nothing to compare with");
            System.exit(3);
        }
        int[] count = tally.computeIfAbsent(api, k -> new int[3]);
        if (b.equals("not served")) {
            different++;
            count[1]++;
            count[2]++;
            unserved.computeIfAbsent(api, k -> new TreeSet<>()).add(version);
            return;
        }
        String text = "";
        if (a instanceof JsonNode x && b instanceof JsonNode y) {
            var left = flat(x, peers.get(0), words);
            var right = flat(y, peers.get(1), words);
            var paths = new TreeSet<>(left.keySet());
            paths.addAll(right.keySet());
            List<String> lines = new ArrayList<>();
            // What one side lacks as a whole is told once: the fields of a list's items by the items' names.
            var lacking = new TreeMap<String, List<String>>();
            for (String path : paths) {
                String l = left.get(path), r = right.get(path);
                if (l != null && r != null) {
                    if (!l.equals(r)) lines.add("    " + path + ": " + l + " | " + r);
                } else if (!"[]".equals(l) && !"[]".equals(r)) {
                    String top = topmost(path, l == null ? left : right);
                    int bracket = top.endsWith("]") ? top.lastIndexOf('[') : -1;
                    String side = l == null ? "only the second" : "only the first";
                    if (bracket < 0) {
                        lines.add("    " + path + ": " + (l == null ? "-" : l) + " | " + (r == null ? "-" : r));
                    } else {
                        var names = lacking.computeIfAbsent(top.substring(0, bracket) + ": " + side + " has ", k -> new ArrayList<>());
                        String name = top.substring(bracket + 1, top.length() - 1);
                        if (!names.contains(name)) names.add(name);
                    }
                }
            }
            for (var lack : lacking.entrySet()) {
                String k = lack.getKey();
                var names = lack.getValue();
                lines.add("    " + k + (names.size() > 8 && !all ? names.size() + ": " + String.join(", ", names.subList(0, 8)) + ", …" : String.join(", ", names)));
            }
            lines = new ArrayList<>(new LinkedHashSet<>(lines.stream().map(line -> line.replaceAll("#\\d+", "")).toList()));
            int shown = all ? Integer.MAX_VALUE : 12;
            text = lines.stream().limit(shown).collect(Collectors.joining("\n")) + (lines.size() > shown ? "\n    and " + (lines.size() - shown) + " more" : "");
        } else if (!a.equals(b)) {
            text = "    " + brief(a, peers.get(0)) + " | " + brief(b, peers.get(1));
        }
        if (text.isEmpty()) {
            same++;
            count[0]++;
            if (all) System.out.println(api.name + " v" + version + ": " + what + ": same: " + brief(a, peers.get(0)));
        } else {
            different++;
            count[1]++;
            found.computeIfAbsent(what + "\n" + text, k -> new TreeSet<>()).add(version);
        }
    }

    /** The outermost part of this path that the other answer does not have. */
    static String topmost(String path, Map<String, String> other) {
        for (int end = path.indexOf(']'); end >= 0; end = path.indexOf(']', end + 1)) {
            String part = path.substring(0, end + 1);
            if (other.keySet().stream().noneMatch(k -> k.startsWith(part))) return part;
        }
        return path;
    }

    static String brief(Object answer, Peer peer) {
        String text = answer instanceof JsonNode json ? flat(json, peer, false).toString() : answer.toString();
        return text.length() > 300 ? text.substring(0, 300) + "…" : text;
    }

    /** Frames that no client library would write: each API beyond its versions, an API that does not exist, nonsense. */
    static void versionsBeyond(List<Peer> peers, List<String> only) throws Exception {
        for (var api : ApiKeys.values()) {
            short[] range = peers.get(0).served.get(api.id);
            if (range == null || !only.isEmpty() && !only.contains(api.name)) continue;
            for (int version : new int[] {range[0] - 1, range[1] + 1, 99}) {
                if (version < 0 || api == ApiKeys.API_VERSIONS && version < 99) continue;
                frame(api, (short) version, "a version that is not served", peers, api.id, new byte[0]);
            }
        }
        if (!only.isEmpty() && !only.contains("Metadata")) return;
        frame(ApiKeys.API_VERSIONS, (short) 0, "an API that does not exist", peers, (short) 999, new byte[0]);
        frame(ApiKeys.METADATA, (short) 1, "a body that ends too early", peers, ApiKeys.METADATA.id, new byte[] {0, 0, 0, 9});
        frame(ApiKeys.METADATA, (short) 1, "a body with more than belongs there", peers, ApiKeys.METADATA.id, new byte[] {0, 0, 0, 0, 7, 7, 7});
    }

    static void frame(ApiKeys api, short version, String what, List<Peer> peers, short key, byte[] body) throws Exception {
        var answers = new ArrayList<Object>();
        // Who does not know an API hangs up in any version of it: no merit.
        boolean known = peers.get(1).served.containsKey(api.id);
        if (!known) {
            compare(api, peers.get(0).served.get(api.id)[0], what, List.of("hangs up", "not served"), peers, false, false);
            return;
        }
        for (Peer peer : peers) {
            peer.hangUp();
            ByteBuffer frame = ByteBuffer.allocate(16 + body.length);
            frame.putShort(key).putShort(version).putInt(77).putShort((short) -1);
            if (api.messageType.requestHeaderVersion(version) > 1 && api != ApiKeys.API_VERSIONS) frame.put((byte) 0);
            frame.put(body).flip();
            try {
                byte[] answer = peer.exchange(frame);
                answers.add(answer == null ? "hangs up" : "answers, error " + (answer.length < 6 ? "?" : ByteBuffer.wrap(answer).getShort(4)));
            } catch (IOException | RuntimeException e) {
                answers.add(e instanceof SocketTimeoutException ? "no answer" : "is gone: " + e.getMessage());
            }
            peer.hangUp();
        }
        compare(api, version, what, answers, peers, false, false);
        report(api, what);
    }
}
