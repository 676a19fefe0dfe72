//! Every configuration key that Faultline models, with Kafka's type, bounds and default, and its
//! field in the typed structs. `known` and `reference` list Kafka's other keys. A key that is in
//! none of them is an error.
//!
//! Bounds are those of Kafka's `ConfigDef`s, with two stricter rules. A duration is never negative.
//! A period that paces a loop is at least one millisecond, because simulated time would stand still
//! with zero. `bounds_tests` compares them.

#[cfg(test)]
mod bounds_tests;
mod keys;
mod kind;

use std::collections::BTreeMap;
use std::fmt;

use self::keys::{BROKER, CONSUMER, Key, PRODUCER, TOPIC};
use self::kind::Setting;
pub use self::kind::{Kind, boolean};
use crate::reference::KeyResource;
use crate::{BrokerConfig, ConsumerConfig, ProducerConfig, TopicConfig, known, profile, reference};

/// The kind of configuration that a key belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Broker,
    Topic,
    Producer,
    Consumer,
}

impl Scope {
    pub const ALL: [Scope; 4] = [Scope::Broker, Scope::Topic, Scope::Producer, Scope::Consumer];

    /// Whether Kafka has the key in this scope and Faultline does not model it.
    fn leaves_out(self, key: &str) -> bool {
        let is_known = match self {
            Scope::Broker => reference::find(KeyResource::Broker, key).is_some(),
            Scope::Topic => reference::find(KeyResource::Topic, key).is_some(),
            Scope::Producer => known::CLIENT.contains(&key) || known::PRODUCER.contains(&key),
            Scope::Consumer => known::CLIENT.contains(&key) || known::CONSUMER.contains(&key),
        };
        is_known && modelled(self).iter().all(|modelled| modelled.name != key)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scope::Broker => "broker",
            Scope::Topic => "topic",
            Scope::Producer => "producer",
            Scope::Consumer => "consumer",
        })
    }
}

/// The reason why a configuration is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// Kafka has no such key here. `suggestion`: the nearest key that Faultline models;
    /// `belongs_to`: other scopes that do have it.
    #[error("unknown {scope} configuration `{key}`")]
    Unknown { scope: Scope, key: String, suggestion: Option<&'static str>, belongs_to: Vec<Scope> },
    #[error("Kafka has the {scope} configuration `{key}`, Faultline does not model it yet")]
    NotModelled { scope: Scope, key: String },
    #[error("`{key}` cannot be `{value}`: it must be {expected}")]
    Invalid { key: &'static str, value: String, expected: String },
    /// Each value is valid by itself, but their combination is not.
    #[error("{message}")]
    Conflict { keys: Vec<&'static str>, message: String },
    /// The model can run these settings, but the real client library does not start with them.
    #[error("{message}")]
    Refused { keys: Vec<&'static str>, message: String },
}

impl ConfigError {
    /// Returns advice on how to fix the error, if there is any.
    pub fn help(&self) -> Option<String> {
        match self {
            ConfigError::Unknown { suggestion: Some(near), .. } => {
                Some(format!("did you mean `{near}`?"))
            }
            ConfigError::Unknown { key, belongs_to, .. } => {
                let first = belongs_to.first()?;
                let place = match first {
                    Scope::Broker => "[cluster.config]",
                    Scope::Topic => "the `config` of a [[topic]]",
                    Scope::Producer => "the `config` of a [[workload]] with kind = \"produce\"",
                    Scope::Consumer => "the `config` of a [[workload]] with kind = \"consume\"",
                };
                Some(format!("`{key}` is a {first} configuration: set it in {place}"))
            }
            ConfigError::NotModelled { key, .. } => alternative_to(key),
            ConfigError::Invalid { .. }
            | ConfigError::Conflict { .. }
            | ConfigError::Refused { .. } => None,
        }
    }
}

/// Says what a scenario has in place of a key that is not modelled.
fn alternative_to(key: &str) -> Option<String> {
    match key {
        "client.id" => {
            Some("clients are named by their order in the file: producer-1, consumer-1, …".into())
        }
        "group.id" => Some("write `group = \"NAME\"` in the [[workload]]".into()),
        "log.retention.hours" | "log.retention.minutes" => Some("set `log.retention.ms`".into()),
        "log.roll.hours" => Some("set `log.roll.ms`".into()),
        "broker.rack" => Some("brokers have the `racks` of [cluster]".into()),
        "broker.id" | "node.id" => Some("brokers have the node ids 1, 2, …".into()),
        "eligible.leader.replicas.enable" => {
            Some("`eligible.leader.replicas.version` switches these replicas on (KIP-966)".into())
        }
        _ => None,
    }
}

/// A modelled key, for documentation and completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModelledKey {
    pub name: &'static str,
    pub alias: Option<&'static str>,
    pub default: &'static str,
    pub kind: Kind,
}

impl ModelledKey {
    /// Returns the name, and then the alias if there is one.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        [self.name].into_iter().chain(self.alias)
    }
}

/// Returns the description of a modelled key from `descriptions.tsv`, as Markdown. It is empty for
/// other keys.
pub fn description(scope: Scope, name: &str) -> &'static str {
    let start = format!("{scope}\t{name}\t");
    include_str!("../descriptions.tsv")
        .lines()
        .find_map(|line| line.strip_prefix(&start))
        .unwrap_or_default()
}

/// The keys of a scope that Faultline models.
pub fn modelled(scope: Scope) -> Vec<ModelledKey> {
    fn list<C>(keys: &[Key<C>]) -> Vec<ModelledKey> {
        let one = |key: &Key<C>| ModelledKey {
            name: key.name,
            alias: key.alias,
            default: key.default,
            kind: key.kind,
        };
        keys.iter().map(one).collect()
    }

    match scope {
        Scope::Broker => list(BROKER),
        Scope::Topic => list(TOPIC),
        Scope::Producer => list(PRODUCER),
        Scope::Consumer => list(CONSUMER),
    }
}

/// The scopes in which Faultline models `key`. A name that only another client library has counts
/// if Kafka has none.
pub fn scopes_of(key: &str) -> Vec<Scope> {
    let holds = |scope: &Scope, key: &str| {
        modelled(*scope).iter().any(|k| k.name == key || k.alias == Some(key))
    };
    let scopes: Vec<Scope> = Scope::ALL.into_iter().filter(|scope| holds(scope, key)).collect();
    if !scopes.is_empty() {
        return scopes;
    }

    let Some(java) = profile::java_key(key) else { return Vec::new() };
    [Scope::Producer, Scope::Consumer].into_iter().filter(|scope| holds(scope, java)).collect()
}

/// Returns the main name of a key that has another one, and any other key unchanged. For a broker,
/// `flush.messages` becomes `log.flush.interval.messages`. For a producer, `Producer.RequiredAcks`
/// becomes `acks`.
pub fn canonical_name(scope: Scope, key: &str) -> &str {
    match scope {
        Scope::Broker => BROKER.iter().find(|it| it.alias == Some(key)).map_or(key, |it| it.name),
        Scope::Topic => TOPIC.iter().find(|it| it.alias == Some(key)).map_or(key, |it| it.name),
        Scope::Producer | Scope::Consumer if client_keys().any(|java| java == key) => key,
        Scope::Producer | Scope::Consumer => profile::java_key(key).unwrap_or(key),
    }
}

/// Returns whether this is the main name of a modelled key of brokers.
pub(super) fn is_key_of_brokers(name: &str) -> bool {
    BROKER.iter().any(|key| key.name == name)
}

/// The names of the modelled keys of producers and consumers.
pub(super) fn client_keys() -> impl Iterator<Item = &'static str> {
    PRODUCER.iter().map(|key| key.name).chain(CONSUMER.iter().map(|key| key.name))
}

/// Returns whether two of Java's values of a client's key mean the same, such as `-1` and `all`.
pub(super) fn is_same_value(key: &str, one: &str, other: &str) -> bool {
    fn plain<C: Default>(keys: &[Key<C>], name: &str, value: &str) -> Option<Setting> {
        let key = keys.iter().find(|key| key.name == name)?;
        let mut config = C::default();
        let is_set = (key.set)(&mut config, key.kind.parse(value)?);
        if is_set { (key.get)(&config) } else { None }
    }

    let plain = |value| plain(PRODUCER, key, value).or_else(|| plain(CONSUMER, key, value));
    one == other || plain(one).is_some_and(|one| Some(one) == plain(other))
}

/// Checks a key's name and value without keeping it.
pub fn check(scope: Scope, key: &str, value: &str) -> Result<(), ConfigError> {
    match scope {
        Scope::Broker => BrokerConfig::default().set(key, value),
        Scope::Topic => TopicConfig::default().set(key, value),
        Scope::Producer => ProducerConfig::default().set(key, value),
        Scope::Consumer => ConsumerConfig::default().set(key, value),
    }
}

/// Returns the error for a key that is not modelled in `scope`: Kafka has it, or it is mistyped, or
/// of another scope.
pub fn unknown_key(scope: Scope, key: &str) -> ConfigError {
    if scope.leaves_out(key) {
        return ConfigError::NotModelled { scope, key: key.to_owned() };
    }

    let belongs_to: Vec<Scope> = Scope::ALL
        .into_iter()
        .filter(|other| scopes_of(key).contains(other) || other.leaves_out(key))
        .collect();
    let suggestion = if belongs_to.is_empty() {
        nearest(key, modelled(scope).into_iter().flat_map(ModelledKey::names))
    } else {
        None
    };
    ConfigError::Unknown { scope, key: key.to_owned(), suggestion, belongs_to }
}

/// Returns the candidate most like `word`, if one is similar enough.
///
/// The bound is a Jaro-Winkler similarity of 0.8. It was tried on typical typing errors: a missing
/// or doubled letter, two swapped letters, `_` or `-` for `.`, and a missing word. Below it,
/// suggestions read as guesses.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    const SIMILARITY_MIN: f64 = 0.8;
    let folded = word.to_lowercase();
    candidates
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(&folded, candidate), candidate))
        .filter(|(similarity, _)| *similarity >= SIMILARITY_MIN)
        .reduce(|best, next| if best.0 >= next.0 { best } else { next })
        .map(|(_, candidate)| candidate)
}

fn set<C>(
    keys: &[Key<C>],
    scope: Scope,
    config: &mut C,
    name: &str,
    value: &str,
) -> Result<(), ConfigError> {
    let is_client = matches!(scope, Scope::Producer | Scope::Consumer);
    let java = if is_client { canonical_name(scope, name) } else { name };
    let key = keys
        .iter()
        .find(|k| k.name == java || k.alias == Some(name))
        .ok_or_else(|| unknown_key(scope, name))?;

    let translated = if is_client { profile::java_value(name, value.trim()) } else { None };
    let parsed = key.kind.parse(translated.as_deref().unwrap_or(value.trim()));
    let is_set = parsed.is_some_and(|setting| (key.set)(config, setting));
    if is_set {
        Ok(())
    } else {
        Err(ConfigError::Invalid {
            key: key.alias.filter(|alias| *alias == name).unwrap_or(key.name),
            value: value.to_owned(),
            expected: key.kind.to_string(),
        })
    }
}

fn entries<C>(keys: &[Key<C>], config: &C) -> BTreeMap<&'static str, String> {
    keys.iter()
        .filter_map(|key| (key.get)(config).map(|setting| (key.name, key.kind.print(setting))))
        .collect()
}

macro_rules! configurable {
    ($type:ty, $keys:ident, $scope:expr) => {
        impl $type {
            /// Sets one key from its text, as in a properties file. A client also takes the
            /// spellings of other libraries.
            pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
                set($keys, $scope, self, key, value)
            }

            /// Every modelled key that has a value, as text.
            pub fn entries(&self) -> BTreeMap<&'static str, String> {
                entries($keys, self)
            }
        }
    };
}
configurable!(BrokerConfig, BROKER, Scope::Broker);
configurable!(TopicConfig, TOPIC, Scope::Topic);
configurable!(ProducerConfig, PRODUCER, Scope::Producer);
configurable!(ConsumerConfig, CONSUMER, Scope::Consumer);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::THROTTLED_REPLICAS;

    fn assert_defaults<C: Default + PartialEq + std::fmt::Debug + Clone>(
        scope: Scope,
        entries: impl Fn(&C) -> BTreeMap<&'static str, String>,
        set: impl Fn(&mut C, &str, &str) -> Result<(), ConfigError>,
    ) {
        let default = C::default();
        for key in modelled(scope) {
            if scope != Scope::Topic {
                assert_eq!(
                    entries(&default).get(key.name).map(String::as_str),
                    Some(key.default),
                    "{}",
                    key.name
                );
            }
            let mut again = default.clone();
            set(&mut again, key.name, key.default).unwrap_or_else(|e| panic!("{}: {e}", key.name));
            assert_eq!(entries(&again)[key.name], key.default);
            if scope != Scope::Topic {
                assert_eq!(again, default, "{} does not set what it shows", key.name);
            }
        }
    }

    #[test]
    fn every_struct_starts_with_the_defaults_of_the_catalogue() {
        assert_defaults(Scope::Broker, BrokerConfig::entries, BrokerConfig::set);
        assert_defaults(Scope::Topic, TopicConfig::entries, TopicConfig::set);
        assert_defaults(Scope::Producer, ProducerConfig::entries, ProducerConfig::set);
        assert_defaults(Scope::Consumer, ConsumerConfig::entries, ConsumerConfig::set);
    }

    #[test]
    fn a_topic_inherits_the_default_that_its_broker_has() {
        let broker = BrokerConfig::default().entries();
        for key in modelled(Scope::Topic) {
            let name = canonical_name(Scope::Broker, key.name);
            let default = match name {
                _ if THROTTLED_REPLICAS.contains(&name) => "",
                // Only a topic has this key.
                "errors.deadletterqueue.group.enable" => "false",
                _ => &broker[name],
            };
            assert_eq!(default, key.default, "{}", key.name);
        }
    }

    #[test]
    fn every_key_takes_the_spellings_that_kafka_takes() {
        for (scope, key) in
            Scope::ALL.into_iter().flat_map(|it| modelled(it).into_iter().map(move |key| (it, key)))
        {
            let (same, wrong): (Vec<(String, String)>, Vec<String>) = match key.kind {
                Kind::Bool => (
                    vec![("True".into(), "true".into()), ("FALSE".into(), "false".into())],
                    vec!["1".into(), "yes".into()],
                ),
                Kind::Ratio => (
                    [".5", "5e-1", "+0.50", "0.5d", "0.5000000001"]
                        .map(|it| (it.into(), "0.5".into()))
                        .into(),
                    vec!["0,5".into(), "NaN".into(), "1.1".into(), "-0.1".into()],
                ),
                Kind::Choice(words) => (
                    words.iter().map(|it| (it.replace(',', " , "), it.to_string())).collect(),
                    words.iter().map(|it| format!("{it},")).collect(),
                ),
                Kind::ChoiceInAnyCase(words) => {
                    (words.iter().map(|it| (it.to_uppercase(), it.to_string())).collect(), vec![])
                }
                Kind::Int { .. } | Kind::Millis { .. } | Kind::Seconds { .. } => (
                    vec![(format!("+{}", key.default).replace("+-", "-"), key.default.into())],
                    vec![format!("{}.0", key.default), format!("{}L", key.default)],
                ),
                Kind::Text | Kind::Replicas => continue,
            };
            for (spelling, plain) in same {
                assert_eq!(check(scope, key.name, &format!(" {spelling}\t")), Ok(()));
                assert_eq!(key.kind.parse(&spelling), key.kind.parse(&plain), "{}", key.name);
            }
            for value in wrong {
                assert_eq!(key.kind.parse(&value), None, "{}={value}", key.name);
            }
        }
        assert!(check(Scope::Consumer, "group.protocol", "CONSUMER").is_ok());
        assert!(check(Scope::Topic, "cleanup.policy", "Compact").is_err());
    }

    #[test]
    fn every_key_has_one_description() {
        let keys: Vec<_> = Scope::ALL
            .into_iter()
            .flat_map(|scope| modelled(scope).into_iter().map(move |key| (scope, key.name)))
            .collect();
        for (scope, name) in &keys {
            assert_ne!(
                description(*scope, name),
                "",
                "descriptions.tsv lacks the {scope}'s `{name}`"
            );
        }
        assert_eq!(include_str!("../descriptions.tsv").lines().count(), keys.len());
    }

    #[test]
    fn each_key_sets_its_own_field() {
        let mut config = BrokerConfig::default();
        let mut number = 20_000;
        for key in modelled(Scope::Broker) {
            number += 1;
            let value = match key.kind {
                Kind::Bool => (key.default == "false").to_string(),
                // Two features have only the levels 0 and 1.
                Kind::Int { max: 1, .. } if key.default == "1" => "0".to_owned(),
                // Two keys have this maximum.
                Kind::Int { max: 10_000, .. } => (number - 15_000).to_string(),
                Kind::Int { max, .. } if max < number => max.to_string(),
                Kind::Int { min, .. } if min > number => (min + number).to_string(),
                Kind::Int { .. } | Kind::Millis { .. } | Kind::Seconds { .. } => number.to_string(),
                Kind::Ratio => "0.75".to_owned(),
                Kind::Choice(words) | Kind::ChoiceInAnyCase(words) => words[0].to_owned(),
                Kind::Text => key.name.to_owned(),
                Kind::Replicas => "0:1".to_owned(),
            };
            config.set(key.name, &value).unwrap();
            assert_eq!(config.entries()[key.name], value);
        }
        let distinct: std::collections::BTreeSet<_> =
            config.entries().into_values().filter(|v| v.parse::<i64>().is_ok()).collect();
        let numeric = modelled(Scope::Broker)
            .iter()
            .filter(|k| {
                matches!(k.kind, Kind::Int { .. } | Kind::Millis { .. } | Kind::Seconds { .. })
            })
            .count();
        assert_eq!(distinct.len(), numeric, "two keys share a field");
    }

    #[test]
    fn no_key_of_a_client_is_both_modelled_and_not() {
        for (scope, known) in
            [(Scope::Producer, known::PRODUCER), (Scope::Consumer, known::CONSUMER)]
        {
            for key in modelled(scope) {
                assert!(
                    !known::CLIENT.contains(&key.name) && !known.contains(&key.name),
                    "{}",
                    key.name
                );
            }
        }
    }

    #[test]
    fn a_mistyped_key_gets_the_nearest_modelled_one() {
        for (typed, meant) in [
            ("min.insync.replica", "min.insync.replicas"),
            ("min_insync_replicas", "min.insync.replicas"),
            ("min.isync.replicas", "min.insync.replicas"),
            ("replica.lag.max.ms", "replica.lag.time.max.ms"),
            ("flush.message", "flush.messages"),
            ("unclean.leader.election.enabled", "unclean.leader.election.enable"),
        ] {
            match unknown_key(Scope::Broker, typed) {
                ConfigError::Unknown { suggestion, .. } => {
                    assert_eq!(suggestion, Some(meant), "{typed}")
                }
                other => panic!("{typed}: {other:?}"),
            }
        }
        assert!(matches!(
            unknown_key(Scope::Broker, "colour"),
            ConfigError::Unknown { suggestion: None, ref belongs_to, .. } if belongs_to.is_empty()
        ));
    }

    #[test]
    fn a_key_of_another_scope_is_told_from_a_mistyped_one() {
        let error = unknown_key(Scope::Broker, "linger.ms");
        assert_eq!(
            error.help().as_deref(),
            Some(
                "`linger.ms` is a producer configuration: set it in the `config` of a [[workload]] \
                 with kind = \"produce\""
            )
        );
    }

    #[test]
    fn a_key_that_kafka_has_and_faultline_has_not_says_so() {
        assert_eq!(
            unknown_key(Scope::Producer, "compression.gzip.level"),
            ConfigError::NotModelled {
                scope: Scope::Producer,
                key: "compression.gzip.level".into()
            }
        );
    }

    #[test]
    fn values_outside_kafkas_bounds_are_refused() {
        for (scope, key, value) in [
            (Scope::Broker, "min.insync.replicas", "0"),
            (Scope::Broker, "min.insync.replicas", "2147483648"),
            (Scope::Broker, "unclean.leader.election.enable", "yes"),
            (Scope::Broker, "segment.bytes", "13"),
            (Scope::Broker, "default.replication.factor", "32768"),
            (Scope::Topic, "flush.messages", "0"),
            (Scope::Producer, "acks", "2"),
            (Scope::Producer, "linger.ms", "-1"),
            (Scope::Producer, "linger.ms", "5ms"),
            (Scope::Producer, "max.in.flight.requests.per.connection", "0"),
            (Scope::Consumer, "auto.offset.reset", "oldest"),
            (Scope::Broker, "replica.selector.class", "RackAwareReplicaSelector"),
        ] {
            assert!(
                matches!(check(scope, key, value), Err(ConfigError::Invalid { .. })),
                "{key}={value}"
            );
        }
        for (scope, key, value) in [
            (Scope::Broker, "min.insync.replicas", "1"),
            (Scope::Broker, "segment.bytes", "14"),
            (Scope::Topic, "flush.messages", "1"),
            (Scope::Topic, "flush.messages", "9223372036854775807"),
            (Scope::Producer, "acks", "-1"),
            (Scope::Producer, "linger.ms", "0"),
        ] {
            assert_eq!(check(scope, key, value), Ok(()), "{key}={value}");
        }
    }

    #[test]
    fn a_brokers_key_is_accepted_under_the_topics_name() {
        let mut config = BrokerConfig::default();
        config.set("flush.messages", "1").unwrap();
        assert_eq!(config.log.flush_messages, 1);
        config.set("log.flush.interval.messages", "9223372036854775807").unwrap();
        assert_eq!(config.log.flush_messages, u64::MAX);
    }
}
