//! Every key of the scenario language with the form of its value. The reader takes bounds from here, the JSON Schema its
//! forms, and a test writes every example. What a key means stands in docs/scenario-reference.md.
//!
//! To add a key: a row here, its name in its table's list in `vocabulary`, a row in the reference, and the line that reads it.

use super::disk::{BATCHES, BatchField, SEGMENTS};
use super::vocabulary::{
    ARRIVALS, COMMIT_STYLES, DIRECTIONS, ENDINGS, POISON_REACTIONS, SEEKS, VALUE_FORMATS, WORKLOAD_KINDS,
};

/// What the value of a key is like.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// A form of strings that the schema defines by this name: `duration`, `target`, …
    Named(&'static str),
    /// One of two such forms.
    Either(&'static str, &'static str),
    Bool,
    Text,
    /// A whole number within bounds; without an upper one it is as large as it likes.
    Whole(i64, Option<i64>),
    /// One of a few words.
    Words(fn() -> Vec<&'static str>),
    /// Something that only the schema can say: `schema::special` has it.
    Special,
}

pub(super) struct Key {
    pub name: &'static str,
    pub form: Form,
    /// As a file may have it.
    pub example: &'static str,
}

const fn key(name: &'static str, form: Form, example: &'static str) -> Key {
    Key { name, form, example }
}

fn names<T>(words: &[(&'static str, T)]) -> Vec<&'static str> {
    words.iter().map(|(name, _)| *name).collect()
}

/// More machines or partitions than anyone reads a trace of: a bound against a slip of the finger.
pub(super) const PARTITIONS_MAX: i64 = 1_000;

pub(super) const KEYS: &[Key] = &[
    // Times.
    key("at", Form::Named("durations"), "\"1s\""),
    key("after", Form::Named("durations"), "\"1s\""),
    key("for", Form::Named("durations"), "\"1s\""),
    key("processing", Form::Named("durations"), "\"5ms\""),
    key("start", Form::Named("duration"), "\"1s\""),
    key("jitter", Form::Named("duration"), "\"1s\""),
    key("period", Form::Named("duration"), "\"1s\""),
    key("event-cost", Form::Named("duration"), "\"10us\""),
    key("end-at", Form::Named("durations"), "\"10s\""),
    key("back-after", Form::Named("durations"), "\"5s\""),
    key("pause-at", Form::Named("durations"), "\"10s\""),
    key("pause-for", Form::Named("durations"), "\"5s\""),
    key("seek-at", Form::Named("durations"), "\"10s\""),
    key("exit-after", Form::Named("duration"), "\"10s\""),
    key("forgets-idle", Form::Named("duration"), "\"5m\""),
    key("by", Form::Either("duration", "shift"), "\"1s\""),
    key("offset", Form::Named("shift"), "\"-1h\""),
    key("timestamp-offset", Form::Named("shift"), "\"-1h\""),
    key("drift", Form::Named("drift"), "\"-50ppm\""),
    // Links.
    key("latency", Form::Named("latency"), "\"1ms\""),
    key("bandwidth", Form::Named("bandwidth"), "\"1MB/s\""),
    key("loss", Form::Named("share"), "\"10%\""),
    key("duty", Form::Named("share"), "\"10%\""),
    // Who, and when.
    key("target", Form::Named("target"), "\"broker(1)\""),
    key("from", Form::Named("target"), "\"broker(1)\""),
    key("to", Form::Named("target"), "\"broker(2)\""),
    key("groups", Form::Special, "[[\"broker(1)\"], [\"broker(2)\"]]"),
    key("when", Form::Named("condition"), "\"acked(orders) >= 1\""),
    // Yes or no.
    key("both-ways", Form::Bool, "true"),
    key("one-way", Form::Bool, "true"),
    key("rack-aware", Form::Bool, "true"),
    key("combined", Form::Bool, "true"),
    key("static", Form::Bool, "true"),
    // Numbers.
    key("brokers", Form::Whole(1, Some(100)), "3"),
    key("controllers", Form::Whole(1, Some(5)), "3"),
    key("observers", Form::Whole(0, Some(4)), "0"),
    key("broker", Form::Whole(1, Some(100)), "1"),
    key("log-dir", Form::Whole(1, Some(16)), "2"),
    key("log-dirs", Form::Whole(1, Some(16)), "2"),
    key("partitions", Form::Whole(1, Some(PARTITIONS_MAX)), "4"),
    key("replication-factor", Form::Whole(1, Some(i16::MAX as i64)), "3"),
    key("records", Form::Whole(1, None), "500"),
    key("keys", Form::Whole(1, None), "10"),
    // Every so many records of a key.
    key("tombstones", Form::Whole(2, None), "5"),
    // Records of a transaction, and how many transactions pass until one is aborted.
    key("transaction", Form::Whole(1, None), "10"),
    key("aborts", Form::Whole(1, None), "5"),
    key("polls", Form::Whole(1, None), "2"),
    // A record's value carries its number, so that every value is unique.
    key("value-bytes", Form::Whole(16, Some(i32::MAX as i64)), "100"),
    key("rate", Form::Special, "100"),
    key("clients", Form::Whole(1, Some(1_000)), "8"),
    key("workers", Form::Whole(1, Some(10_000)), "4"),
    key("window", Form::Whole(1, Some(1_000_000)), "10"),
    key("poison", Form::Whole(0, None), "100"),
    key("count", Form::Whole(1, Some(u32::MAX as i64)), "2"),
    key("free-bytes", Form::Whole(0, None), "3"),
    key("before-offset", Form::Whole(0, None), "3"),
    key("replicas", Form::Special, "[2, 1]"),
    key("byte", Form::Special, "0"),
    key("bit", Form::Whole(0, Some(7)), "3"),
    // Words.
    key("kind", Form::Words(|| WORKLOAD_KINDS.to_vec()), "\"produce\""),
    key("arrivals", Form::Words(|| names(ARRIVALS)), "\"random\""),
    key("format", Form::Words(|| names(VALUE_FORMATS)), "\"json\""),
    key("commit", Form::Words(|| names(COMMIT_STYLES)), "\"after\""),
    key("end", Form::Words(|| names(ENDINGS)), "\"stop\""),
    key("seek-to", Form::Words(|| names(SEEKS)), "\"beginning\""),
    key("on-poison", Form::Words(|| names(POISON_REACTIONS)), "\"skip\""),
    key("direction", Form::Words(|| DIRECTIONS.to_vec()), "\"response\""),
    key("segment", Form::Words(|| names(SEGMENTS)), "\"sealed\""),
    key("batch", Form::Words(|| names(BATCHES)), "\"first\""),
    key("field", Form::Words(|| names(BatchField::NAMES)), "\"records\""),
    key("pages", Form::Special, "\"subset\""),
    key("entries", Form::Special, "\"subset\""),
    key("do", Form::Special, "\"crash\""),
    key("request", Form::Special, "\"Fetch\""),
    // Names and Kafka's settings.
    key("program", Form::Text, "\"invoices\""),
    key("name", Form::Special, "\"orders\""),
    key("topic", Form::Text, "\"orders\""),
    key("output", Form::Text, "\"invoices\""),
    key("group", Form::Text, "\"billing\""),
    key("key-prefix", Form::Text, "\"user-\""),
    key("properties", Form::Text, "\"server.properties\""),
    key("racks", Form::Special, "[\"a\", \"b\", \"c\"]"),
    key("acks", Form::Special, "\"all\""),
    key("config", Form::Special, "{ \"min.insync.replicas\" = 2 }"),
    key("defects", Form::Special, "[]"),
    key("kafka", Form::Special, "\"4.4\""),
];

pub(super) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}
