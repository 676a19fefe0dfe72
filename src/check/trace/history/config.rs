//! The optional first line of a history, `{"config": {…}}`, which holds the settings of the clients
//! and the cluster. It decides which anomalies are allowed, never which are detected.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The configuration as written. Unknown keys are kept, but an invalid value of a known key is an
/// error. Both Kafka's property names (`isolation.level`) and Jepsen's (`isolation-level`) are
/// accepted.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct HistoryConfig {
    pub entries: Map<String, Value>,
}

/// The type of a known key's value.
enum ValueType {
    Flag,
    Number,
    OneOf(&'static [&'static str]),
    /// One word or several.
    AnyOf(&'static [&'static str]),
}

impl ValueType {
    fn description(&self) -> String {
        match self {
            ValueType::Flag => "true or false".to_owned(),
            ValueType::Number => "an integer".to_owned(),
            ValueType::OneOf(allowed) => format!("one of {}", allowed.join(", ")),
            ValueType::AnyOf(allowed) => format!("one or more of {}", allowed.join(", ")),
        }
    }
}

/// The keys that decide what is allowed; see `check::Context::of_history`.
const KNOWN: &[(&str, ValueType)] = &[
    ("acks", ValueType::OneOf(&["0", "1", "all", "-1"])),
    ("auto_offset_reset", ValueType::OneOf(&["earliest", "latest", "none"])),
    ("cleanup_policy", ValueType::AnyOf(&["delete", "compact"])),
    ("duplicates_possible", ValueType::Flag),
    ("enable_idempotence", ValueType::Flag),
    ("flush_messages", ValueType::Number),
    ("gave_up_without_idempotence", ValueType::Flag),
    ("idempotence", ValueType::Flag),
    (
        "isolation_level",
        ValueType::OneOf(&[
            "read_committed",
            "read_uncommitted",
            "read-committed",
            "read-uncommitted",
        ]),
    ),
    ("leader_changed", ValueType::Flag),
    ("lossy_crashes", ValueType::Number),
    ("max_in_flight", ValueType::Number),
    ("max_in_flight_requests_per_connection", ValueType::Number),
    ("max_message_bytes", ValueType::Number),
    ("min_insync_replicas", ValueType::Number),
    ("producers_forgotten", ValueType::Flag),
    ("reads_from_beginning", ValueType::Flag),
    ("retention_bytes", ValueType::Number),
    ("retention_ms", ValueType::Number),
    ("retries", ValueType::Number),
    ("retries_without_idempotence", ValueType::Flag),
    ("sequences_restated", ValueType::Flag),
    ("sub_via", ValueType::AnyOf(&["assign", "subscribe"])),
    ("unclean_election", ValueType::Flag),
    ("unclean_leader_election_enable", ValueType::Flag),
    ("ww_deps", ValueType::Flag),
];

impl HistoryConfig {
    /// Describes the first known key with an invalid value. `null` counts as absent.
    pub fn mistake(&self) -> Option<String> {
        for (name, value_type) in KNOWN {
            let Some(value) = self.get(name).filter(|value| !value.is_null()) else { continue };
            if !self.has_type(name, value, value_type) {
                let expected = value_type.description();
                return Some(format!("config: `{name}` is {value}; it must be {expected}"));
            }
        }
        None
    }

    /// Whether `value`, which is the entry under `key`, has this type.
    fn has_type(&self, key: &str, value: &Value, value_type: &ValueType) -> bool {
        match value_type {
            ValueType::Flag => self.flag(key).is_some(),
            ValueType::Number => self.number(key).is_some(),
            ValueType::OneOf(allowed) => {
                self.text(key).is_some_and(|text| allowed.contains(&text.as_str()))
            }
            ValueType::AnyOf(allowed) => {
                let Some(words) = self.words(key) else { return false };
                let has_only_strings =
                    value.as_array().is_none_or(|items| items.iter().all(Value::is_string));
                has_only_strings && words.iter().all(|word| allowed.contains(&word.as_str()))
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.entries.insert(key.to_owned(), value.into());
    }

    /// The entry under `key`, treating `_`, `-` and `.` as equal.
    fn get(&self, key: &str) -> Option<&Value> {
        let plain = |c: char| if matches!(c, '-' | '.') { '_' } else { c };
        self.entries
            .iter()
            .find(|(name, _)| name.chars().map(plain).eq(key.chars().map(plain)))
            .map(|(_, value)| value)
    }

    /// A scalar as text: `1` and `"1"` are the same setting.
    pub fn text(&self, key: &str) -> Option<String> {
        match self.get(key)? {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            Value::Bool(flag) => Some(flag.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        }
    }

    pub fn flag(&self, key: &str) -> Option<bool> {
        self.text(key)?.parse().ok()
    }

    pub fn number(&self, key: &str) -> Option<i64> {
        self.text(key)?.parse().ok()
    }

    /// The string entries of an object.
    pub fn texts(&self, key: &str) -> Option<BTreeMap<String, String>> {
        let entries = self.get(key)?.as_object()?.iter();
        Some(
            entries
                .filter_map(|(name, text)| Some((name.clone(), text.as_str()?.to_owned())))
                .collect(),
        )
    }

    /// The configuration of one topic. Its entries under `topics` override the general ones.
    pub fn of_topic(&self, topic: &str) -> HistoryConfig {
        let mut config = self.clone();
        if let Some(Value::Object(own)) = self.get("topics").and_then(|topics| topics.get(topic)) {
            let plain = |name: &str| name.replace(['-', '.'], "_");
            config.entries.retain(|name, _| own.keys().all(|other| plain(other) != plain(name)));
            config.entries.extend(own.clone());
        }
        config
    }

    /// A list of words, or one word.
    pub fn words(&self, key: &str) -> Option<Vec<String>> {
        match self.get(key)? {
            Value::Array(items) => {
                Some(items.iter().filter_map(|item| item.as_str().map(str::to_owned)).collect())
            }
            Value::String(text) => Some(
                text.split([',', ' ']).filter(|word| !word.is_empty()).map(str::to_owned).collect(),
            ),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => None,
        }
    }
}
