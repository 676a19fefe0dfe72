package faultline.junit;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Appends to a file what one Kafka client does, so that {@code faultline check} can find what went wrong. Other clients may write
 * to the same file. This class does not need JUnit.
 */
public final class History {
    private final Path path;
    private final String group;
    /** A client that starts again is another one, and in a container it has the same process id. */
    private final int process = ThreadLocalRandom.current().nextInt(Integer.MAX_VALUE);
    /** The events of the open transaction, or null. */
    private List<Event> held;

    private record Event(String function, String outcome, String value, String more) {}

    /** @param group the consumer group of this client, or null */
    public History(Path path, String group) {
        this.path = path;
        this.group = group;
        if (group != null) {
            write("subscribe", "ok", "", "");
        }
    }

    /** Returns the History of a consumer in this group, which writes to the same file. */
    public History ofGroup(String group) {
        return new History(path, group);
    }

    /** Kafka acknowledged a record that this client sent. */
    public void acknowledged(String topic, int partition, long offset, String value) {
        write("send", "ok", sent(topic, partition, value) + ",\"offset\":" + offset + "}", "");
    }

    /** A send ended with an error. The record may have been written all the same. */
    public void failed(String topic, int partition, String value, Exception error) {
        write("send", "info", sent(topic, partition, value) + "}", ",\"error\":" + quoted(error.toString()));
    }

    /** This client has processed a record: call it after your own code. */
    public void processed(String topic, int partition, long offset, String value) {
        String records = "{" + key(topic, partition) + ":[[" + offset + "," + quoted(value) + "]]}";
        write("poll", "ok", "{\"op\":\"poll\",\"records\":" + records + "}", "");
    }

    /** The group has committed its position: the offset of the next record. */
    public void committed(String topic, int partition, long offset) {
        write("poll", "ok", "", ",\"committed\":{" + key(topic, partition) + ":" + offset + "}");
    }

    /** What this client notes from now on counts only if its transaction is committed. */
    public synchronized void transactionBegan() {
        held = new ArrayList<>();
    }

    /** Call it when the commit has succeeded. */
    public synchronized void transactionCommitted() {
        for (Event event : release()) {
            write(event.function, event.outcome, event.value, event.more);
        }
    }

    /** Nobody may read the records of this transaction, and its work must be done again. */
    public synchronized void transactionAborted() {
        for (Event event : release()) {
            if (event.function.equals("send")) {
                write("send", "fail", event.value, ",\"error\":\"aborted\"");
            }
        }
    }

    private List<Event> release() {
        List<Event> events = held == null ? List.of() : held;
        held = null;
        return events;
    }

    /** Fails unless every acknowledged record was processed. */
    public void assertNoLoss() {
        expect("lost=0");
    }

    /** Fails if Kafka has a record twice, or a group processed one twice. */
    public void assertNoDuplicates() {
        expect("duplicated=0,reprocessed=0");
    }

    /** Fails unless the whole file has these metrics, such as {@code lost=0,reprocessed<=5}. */
    public void expect(String metrics) {
        Program.run("check", path.toString(), "--expect", metrics);
    }

    private static String sent(String topic, int partition, String value) {
        return "{\"op\":\"send\",\"key\":" + key(topic, partition) + ",\"value\":" + quoted(value);
    }

    private static String key(String topic, int partition) {
        return quoted(topic + "-" + partition);
    }

    private synchronized void write(String function, String outcome, String value, String more) {
        if (held != null) {
            held.add(new Event(function, outcome, value, more));
            return;
        }
        long nanoseconds = System.currentTimeMillis() * 1_000_000;
        String event = "{\"process\":" + process + ",\"time\":" + nanoseconds + ",\"type\":\"" + outcome + "\",\"f\":\""
            + function + "\",\"value\":[" + value + "]" + (group == null ? "" : ",\"group\":" + quoted(group)) + more + "}\n";
        try {
            // One call, so that no other client writes into the line.
            Files.write(path, event.getBytes(StandardCharsets.UTF_8), StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    static String quoted(String text) {
        if (text == null) {
            return "null";
        }
        StringBuilder json = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            if (c == '"' || c == '\\') {
                json.append('\\').append(c);
            } else if (c < ' ') {
                json.append(String.format("\\u%04x", (int) c));
            } else {
                json.append(c);
            }
        }
        return json.append('"').toString();
    }
}
