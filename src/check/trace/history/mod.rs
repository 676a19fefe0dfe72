//! The history of client operations, which holds only what clients can see. The format is JSON
//! Lines with one event per line, modelled on Jepsen's Kafka workload.
//!
//! [`read`] is lenient, because histories also come from other tools. It accepts gaps in the
//! indexes, completions without an invocation, integer keys and any scalar value.

mod compact;
mod config;
mod jsonl;
mod record_map;
mod tools;

use std::collections::BTreeMap;

pub use compact::{History, Operation, Operations, SentRecord};
pub use config::HistoryConfig;
use faultline_world::name::Name;
pub use jsonl::{BadLines, HistoryError, read, write};
pub use record_map::{RecordMap, RecordValue};
use serde::de::{self, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
pub use tools::{Joined, join, tell_apart};

use crate::OperationError;

/// The stage or outcome of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventType {
    /// The client began the operation.
    Invoke,
    /// It happened.
    Ok,
    /// It definitely did not happen.
    Fail,
    /// Unknown: timeout, disconnect, or acks=0.
    Info,
}

/// The kind of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Function {
    Send,
    Poll,
    Txn,
    Assign,
    Subscribe,
    Crash,
}

/// Records of a poll: key -> [[offset, value], …] in the order of delivery.
pub type Records = indexmap::IndexMap<Name, Vec<(Option<i64>, serde_json::Value)>>;

/// One micro-operation in an event's value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", try_from = "RawOp")]
pub enum MicroOp {
    /// A value sent to a key (a topic-partition). `offset` is unknown in an invocation.
    Send {
        key: Name,
        value: serde_json::Value,
        #[serde(skip_serializing_if = "Option::is_none")]
        offset: Option<i64>,
        /// The Kafka record key, by which compaction works. Jepsen does not have this field.
        #[serde(rename = "record_key", skip_serializing_if = "Option::is_none")]
        record_key: Option<Box<str>>,
        /// The record is a tombstone, which deletes the record key. `value` only identifies it in
        /// the history.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        tombstone: bool,
    },
    /// Records handed to the application.
    Poll { records: Records },
}

impl MicroOp {
    /// A record without a key of its own.
    pub fn send(key: impl Into<Name>, value: serde_json::Value, offset: Option<i64>) -> MicroOp {
        MicroOp::Send { key: key.into(), value, offset, record_key: None, tombstone: false }
    }

    /// The partitions that it sends to or reads from.
    pub fn keys(&self) -> impl Iterator<Item = Name> {
        let (sent, polled) = match self {
            MicroOp::Send { key, .. } => (Some(*key), None),
            MicroOp::Poll { records } => (None, Some(records.keys().copied())),
        };
        sent.into_iter().chain(polled.into_iter().flatten())
    }
}

/// The micro-operations of an event: nearly always one, which takes no allocation.
pub type Ops = SmallVec<MicroOp, 1>;

/// The keys whose assignment changed while an operation ran.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Rebalance {
    #[serde(deserialize_with = "keys")]
    pub keys: Vec<Name>,
}

/// An event's value: micro-operations of a send, poll or txn; the keys of an assign or subscribe.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(untagged)]
pub enum Value {
    Ops(Ops),
    Keys(Vec<Name>),
}

/// One line of a history. A run keeps most of its lines in the smaller form of a [`History`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct HistoryEvent {
    /// A line without one gets its position among the events.
    #[serde(default = "HistoryEvent::missing_index")]
    pub index: u64,
    pub process: i64,
    #[serde(rename = "type")]
    pub kind: EventType,
    pub f: Function,
    /// Simulated nanoseconds since the start.
    #[serde(default, deserialize_with = "nanoseconds")]
    pub time: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// The name of the Kafka error, if the operation failed or its outcome is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "error_text")]
    pub error: Option<OperationError>,
    #[serde(default, rename = "seek_to_beginning", skip_serializing_if = "Option::is_none")]
    pub seek_to_beginning: Option<bool>,
    #[serde(default, rename = "rebalance_log", skip_serializing_if = "Option::is_none")]
    pub rebalance_log: Option<Box<[Rebalance]>>,
    /// The consumer group that the process is a member of; one operation of the process naming it
    /// is enough.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Name>,
    /// Committed positions of the group that the operation made or saw: key -> offset of the next
    /// record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed: Option<Box<BTreeMap<Name, i64>>>,
    /// The index of the last event in the trace before this one. A saved history has no trace, and
    /// so no index.
    #[serde(skip)]
    pub after_event: usize,
}

impl HistoryEvent {
    const INDEX_MISSING: u64 = u64::MAX;

    fn missing_index() -> u64 {
        HistoryEvent::INDEX_MISSING
    }

    /// An event with the fields that nearly all have. Its index and its time are 0.
    pub fn new(process: i64, kind: EventType, f: Function, value: Option<Value>) -> HistoryEvent {
        HistoryEvent {
            index: 0,
            process,
            kind,
            f,
            time: 0,
            value,
            error: None,
            seek_to_beginning: None,
            rebalance_log: None,
            group: None,
            committed: None,
            after_event: 0,
        }
    }

    /// The micro-operations of a send, poll or txn; none for the rest.
    pub fn ops(&self) -> &[MicroOp] {
        match &self.value {
            Some(Value::Ops(ops)) => ops,
            Some(Value::Keys(_)) | None => &[],
        }
    }

    /// The key, the offset and the value of each record that its polls have returned.
    pub fn polled(&self) -> impl Iterator<Item = (Name, Option<i64>, &serde_json::Value)> {
        let polls = self.ops().iter().filter_map(|op| match op {
            MicroOp::Poll { records } => Some(records),
            MicroOp::Send { .. } => None,
        });
        polls
            .flatten()
            .flat_map(|(key, records)| records.iter().map(|(offset, value)| (*key, *offset, value)))
    }

    /// The keys of an assign or subscribe; none for the rest.
    pub fn keys(&self) -> &[Name] {
        match &self.value {
            Some(Value::Keys(keys)) => keys,
            Some(Value::Ops(_)) | None => &[],
        }
    }
}

/// A micro-operation with every field optional: one flat struct is parsed without the buffering
/// that a tagged enum needs.
#[derive(Deserialize)]
struct RawOp {
    op: OpName,
    key: Option<Key>,
    #[serde(default, deserialize_with = "present")]
    value: Option<serde_json::Value>,
    offset: Option<i64>,
    records: Option<Records>,
    record_key: Option<Box<str>>,
    #[serde(default)]
    tombstone: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum OpName {
    Send,
    Poll,
}

impl TryFrom<RawOp> for MicroOp {
    type Error = &'static str;

    fn try_from(raw: RawOp) -> Result<MicroOp, &'static str> {
        match raw.op {
            OpName::Send => Ok(MicroOp::Send {
                key: raw.key.ok_or("a send without `key`")?.0,
                value: raw.value.ok_or("a send without `value`")?,
                offset: raw.offset,
                record_key: raw.record_key,
                tombstone: raw.tombstone,
            }),
            OpName::Poll => Ok(MicroOp::Poll { records: raw.records.unwrap_or_default() }),
        }
    }
}

/// Distinguishes `null`, which is a value, from an absent field.
fn present<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<serde_json::Value>, D::Error> {
    serde_json::Value::deserialize(deserializer).map(Some)
}

/// A key: a string, or an integer as Jepsen's own histories have it.
struct Key(Name);

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Key, D::Error> {
        match Element::deserialize(deserializer)? {
            Element::Key(key) => Ok(Key(key)),
            Element::Op(_) => Err(de::Error::custom("a key is a string")),
        }
    }
}

/// One element of an event's value.
enum Element {
    Key(Name),
    Op(MicroOp),
}

impl<'de> Deserialize<'de> for Element {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Element, D::Error> {
        struct ElementVisitor;

        impl<'de> Visitor<'de> for ElementVisitor {
            type Value = Element;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a key, or a micro-operation {\"op\": \"send\" | \"poll\", …}")
            }

            fn visit_str<E: de::Error>(self, key: &str) -> Result<Element, E> {
                Ok(Element::Key(key.into()))
            }

            fn visit_u64<E: de::Error>(self, key: u64) -> Result<Element, E> {
                Ok(Element::Key(key.to_string().into()))
            }

            fn visit_i64<E: de::Error>(self, key: i64) -> Result<Element, E> {
                Ok(Element::Key(key.to_string().into()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Element, A::Error> {
                MicroOp::deserialize(de::value::MapAccessDeserializer::new(map)).map(Element::Op)
            }
        }

        deserializer.deserialize_any(ElementVisitor)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
        struct ValueVisitor;

        impl<'de> Visitor<'de> for ValueVisitor {
            type Value = Value;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a list of micro-operations or of keys")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
                let mut ops = Ops::new();
                let mut keys = Vec::new();
                while let Some(element) = seq.next_element::<Element>()? {
                    match element {
                        Element::Op(op) => ops.push(op),
                        Element::Key(key) => keys.push(key),
                    }
                }

                match (ops.is_empty(), keys.is_empty()) {
                    (false, false) => {
                        Err(de::Error::custom("keys and micro-operations in one list"))
                    }
                    (true, false) => Ok(Value::Keys(keys)),
                    (false, true) | (true, true) => Ok(Value::Ops(ops)),
                }
            }
        }

        deserializer.deserialize_seq(ValueVisitor)
    }
}

fn keys<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Name>, D::Error> {
    Ok(Vec::<Key>::deserialize(deserializer)?.into_iter().map(|key| key.0).collect())
}

fn nanoseconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let Some(number) = Option::<serde_json::Number>::deserialize(deserializer)? else {
        return Ok(0);
    };
    // Another tool may write a fraction or a negative time.
    Ok(number.as_u64().unwrap_or_else(|| number.as_f64().unwrap_or(0.0).max(0.0) as u64))
}

/// Jepsen's errors are any data; ours are strings.
fn error_text<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<OperationError>, D::Error> {
    Ok(match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::Null => None,
        serde_json::Value::String(text) => Some(OperationError::parse(&text)),
        other => Some(OperationError::Foreign(other.to_string().into())),
    })
}
