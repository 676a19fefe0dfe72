//! Each client profile has the defaults that its real library prints.
//!
//! `tests/suites/clients/profiles/defaults --write` records them from the real objects.

use std::collections::BTreeMap;

use faultline_config::{ClientProfile, Kind, Scope, modelled, to_java};
use serde_json::Value;

/// A library's word for a value that Java writes in another way: its name, that word, and Java's.
const WORDS: &[(&str, &str, &str)] = &[
    ("retries", "inf", "2147483647"),
    ("compression_type", "null", "none"),
    ("compression", "None", "none"),
    ("connections.max.idle.ms", "0", "-1"),
    ("maxInFlightRequests", "null", "1000000"),
    ("autoCommitInterval", "null", "2147483647"),
    ("RecordRetries", "9223372036854775807", "2147483647"),
    ("RecordDeliveryTimeout", "0", "2147483647"),
    ("MaxBufferedBytes", "0", "1073741824"),
    ("RecordPartitioner", "*kgo.uniformBytesPartitioner", "null"),
    ("partition_assignment_strategy", "RoundRobinPartitionAssignor", "roundrobin"),
    (
        "partition_assignment_strategy",
        "RangePartitionAssignor,RoundRobinPartitionAssignor",
        "range,roundrobin",
    ),
    ("partitionAssigners", "RoundRobinAssigner", "roundrobin"),
];

/// The keys in which a profile differs on purpose from what its library prints, and why.
const DIFFERENT: &[(&str, &str, &str)] = &[
    ("librdkafka", "max.poll.records", "poll() returns one record. The key is for share consumers"),
    ("librdkafka", "group.remote.assignor", "it prints no text that is null, as this one is"),
    ("aiokafka", "max.poll.records", "`async for` returns one record"),
    ("aiokafka", "transaction.timeout.ms", "the default applies only with a transactional id"),
    ("sarama", "batch.size", "without Flush.Bytes, MaxMessageBytes limits a batch"),
    ("franz-go", "compression.type", "the padding of simulated records would shrink to nothing"),
    ("franz-go", "max.poll.records", "PollFetches returns all that was fetched"),
    ("franz-go", "auto.offset.reset", "a new group follows ConsumeStartOffset"),
    ("kafka-go", "compression.type", "the zero value compresses nothing"),
    ("kafka-go", "enable.auto.commit", "the application chooses it by calling ReadMessage"),
];

/// The values that a library prints under a name which no scenario can set.
const OTHER_NAMES: &[(&str, &str, &str)] = &[
    ("franz-go", "retry.backoff.ms", "RetryBackoffFn.first"),
    ("franz-go", "retry.backoff.max.ms", "RetryBackoffFn.last"),
    ("franz-go", "fetch.max.bytes", "FetchMaxBytes"),
    ("sarama", "retry.backoff.ms", "Consumer.Retry.Backoff"),
    ("sarama", "fetch.max.bytes", "Consumer.Fetch.MaxBytes"),
    ("kafka-go", "retry.backoff.ms", "ReadBackoffMin"),
    ("kafka-go", "retry.backoff.max.ms", "ReadBackoffMax"),
    ("kafka-go", "request.timeout.ms", "Timeout"),
    ("kafka-go", "socket.connection.setup.timeout.ms", "Dial.Timeout"),
    ("kafka-go", "socket.connection.setup.timeout.ms", "Dialer.Timeout"),
    ("kafkajs", "fetch.max.bytes", "maxBytes"),
];

type Printed = BTreeMap<String, String>;

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// What the library prints for a role, and what its source says of the values that it hides.
fn printed(library: &ClientProfile, role: &str) -> Printed {
    let path = format!("tests/fixtures/clients/defaults/{}.json", library.name.replace(' ', "-"));
    let file: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    assert_eq!(text(&file["version"]), library.version);

    let shown = file[role].as_object().unwrap().iter();
    let hidden = file["hidden"][role].as_object().into_iter().flatten();
    let all = shown.chain(hidden.map(|(name, cited)| (name, &cited["value"])));
    all.map(|(name, value)| (name.clone(), text(value))).collect()
}

/// The library's value of Java's `key`, in Java's spelling.
fn real_value(library: &ClientProfile, scope: Scope, key: &str, all: &Printed) -> Option<String> {
    let others = OTHER_NAMES.iter().filter(|row| (row.0, row.1) == (library.name, key));
    if let Some(value) = others.filter_map(|row| all.get(row.2)).next() {
        return Some(value.clone());
    }

    // A cited value has Java's key.
    let mut names = library.names_of(key);
    if !library.knows(key) {
        names.insert(0, key.to_owned());
    }
    let (name, own) = names.iter().find_map(|name| Some((name, all.get(name)?)))?;
    if let Some((.., java)) = WORDS.iter().find(|row| row.0 == name && row.1 == own) {
        return Some((*java).to_owned());
    }
    let (_, java) = to_java(scope, library.key_in_own_file(scope, name), own).ok()?;
    Some(java)
}

fn entries(library: &'static ClientProfile, scope: Scope, set: Option<(&str, &str)>) -> Printed {
    let (mut producer, mut consumer) = (library.producer(), library.consumer());
    let entries = match (scope, set) {
        (Scope::Producer, Some((key, value))) => {
            producer.set(key, value).map(|()| producer.entries())
        }
        (Scope::Producer, None) => Ok(producer.entries()),
        (_, Some((key, value))) => consumer.set(key, value).map(|()| consumer.entries()),
        (_, None) => Ok(consumer.entries()),
    };
    entries.unwrap().into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

#[test]
fn each_default_of_a_profile_is_the_one_that_its_library_prints() {
    let mut wrong = Vec::new();
    for library in ClientProfile::all() {
        for scope in [Scope::Producer, Scope::Consumer] {
            let all = printed(library, &scope.to_string());
            let profile = entries(library, scope, None);

            for key in modelled(scope).into_iter().filter(|key| key.kind != Kind::Text) {
                let key = key.name;
                if DIFFERENT.iter().any(|row| (row.0, row.1) == (library.name, key)) {
                    continue;
                }

                let is_option = library.has(key)
                    && (scope == Scope::Producer || !library.is_only_for_producers(key));
                match real_value(library, scope, key, &all) {
                    Some(real) if entries(library, scope, Some((key, &real))) == profile => {}
                    Some(real) => {
                        wrong.push(format!(
                            "{library:?} {scope} {key}: {}, not {real}",
                            profile[key]
                        ));
                    }
                    None if is_option => wrong.push(format!("{library:?} {scope} prints no {key}")),
                    None => {}
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn idempotence_changes_the_same_defaults_as_in_the_library() {
    for library in ClientProfile::all().iter().filter(|it| it.has("enable.idempotence")) {
        let mut all = printed(library, "producer");
        all.extend(printed(library, "idempotent"));
        let mut config = library.producer();
        config.enable_idempotence = true;
        config.settle(|key| key == "enable.idempotence").unwrap();

        for key in ["acks", "retries", "max.in.flight.requests.per.connection"] {
            // It locks the broker for each send instead (`eosManager.acquireBrokerLock`).
            if library.name == "kafkajs" && key.starts_with("max.in.flight") {
                continue;
            }
            let Some(real) = real_value(library, Scope::Producer, key, &all) else {
                assert!(!library.has(key), "{library:?} prints no {key}");
                continue;
            };
            let mut expected = config.clone();
            expected.set(key, &real).unwrap();
            assert_eq!(config, expected, "{library:?} {key}");
        }
    }
}

#[test]
fn a_value_that_one_library_refuses_is_not_set_for_the_other_clients_alone() {
    let text = "# Nothing is lost.
        topic = [{ name = 'orders', replication-factor = 3 }]
        workload = [
          { kind = 'produce', topic = 'orders', records = 1 },
          { kind = 'consume', topic = 'orders', group = 'billing', client = 'kafka-python 2.0' },
        ]";
    let scenario = faultline_scenario::parse("a", "a.toml", text).unwrap();
    let set = |setting: &str| {
        faultline_scenario::with_overrides(&scenario, text, &[setting.to_owned()]).map(drop)
    };

    assert!(set("request.timeout.ms=7000").unwrap_err().contains("kafka-python 2.0 refuses"));
    assert_eq!(set("producer.request.timeout.ms=7000"), Ok(()));
}
