//! Every configuration that a Kafka 4.4 server describes, modelled or not, with its type and
//! default, and where a value comes from (`ConfigHelper`, `KafkaConfigSchema`).
//! `tests/suites/kafka/compare/Reference.java` prints the table.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use super::{BrokerConfig, Scope, modelled};

/// `DescribeConfigsResponse.ConfigSource`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    Topic = 1,
    /// Set at run time for this broker.
    Broker = 2,
    /// Set at run time for all brokers.
    AllBrokers = 3,
    /// Set in the broker's file.
    File = 4,
    Default = 5,
    Logger = 6,
    Group = 8,
}

/// The kind of resource that a key belongs to: the first column of the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyResource {
    Broker,
    Topic,
    Group,
    ClientMetrics,
}

/// One key.
#[derive(Debug)]
pub struct ConfigKey {
    subject: KeyResource,
    pub name: &'static str,
    /// `DescribeConfigsResponse.ConfigType`
    pub kind: i8,
    default: Option<&'static str>,
    is_internal: bool,
    /// A running broker takes a new value.
    pub is_dynamic: bool,
    /// The broker's key from which this key inherits its value.
    broker_key: Option<&'static str>,
}

/// Kafka's smallest `segment.bytes` (KIP-1030).
pub const SEGMENT_BYTES_MIN: i64 = 1 << 20;

/// The default of `group.consumer.max.assignment.interval.ms`.
pub const ASSIGNMENT_INTERVAL_MAX: Duration = Duration::from_secs(15);

/// `ConfigDef.Type.PASSWORD`. A server never reveals such values.
const PASSWORD: i8 = 9;

impl ConfigKey {
    pub fn is_sensitive(&self) -> bool {
        self.kind == PASSWORD
    }

    /// Returns Kafka's error message if the value has the wrong type for this key
    /// (`ConfigDef.parseType`).
    pub fn wrong_type(&self, value: &str) -> Option<String> {
        let kind = KINDS[self.kind as usize - 1];
        let value = value.trim();
        let is_number = match kind {
            "BOOLEAN" if super::boolean(value).is_none() => {
                return Some("Expected value to be either true or false".to_owned());
            }
            "SHORT" => value.parse::<i16>().is_ok(),
            "INT" => value.parse::<i32>().is_ok(),
            "LONG" => value.parse::<i64>().is_ok(),
            "DOUBLE" => value.parse::<f64>().is_ok(),
            _ => true,
        };
        if is_number { None } else { Some(format!("Not a number of type {kind}")) }
    }

    /// Returns Kafka's error message for a value that it rejects although the catalogue does not
    /// (`ConfigDef.Range`).
    pub fn rejects(&self, value: &str, allows_small_segments: bool) -> Option<String> {
        let Ok(number) = value.trim().parse::<i64>() else { return self.wrong_type(value) };
        let (min, max) = match self.broker_key.unwrap_or(self.name) {
            "log.segment.bytes" if !allows_small_segments => (SEGMENT_BYTES_MIN, i64::MAX),
            "log.roll.jitter.ms" => (0, i64::MAX),
            "log.local.retention.ms" | "log.local.retention.bytes" => (-2, i64::MAX),
            "log.remote.copy.lag.ms" | "log.remote.copy.lag.bytes" => (-1, i64::MAX),
            "max.decompressed.message.bytes" => (1, 2_147_483_639),
            "compression.gzip.level" if number != -1 => (1, 9),
            "compression.lz4.level" => (1, 17),
            "compression.zstd.level" => (-131_072, 22),
            "group.consumer.assignment.interval.ms" => {
                (0, ASSIGNMENT_INTERVAL_MAX.as_millis() as i64)
            }
            _ => (i64::MIN, i64::MAX),
        };

        if let Some(message) = self.wrong_type(value) {
            Some(message)
        } else if number < min {
            Some(format!("Value must be at least {min}"))
        } else if number > max {
            Some(format!("Value must be no more than {max}"))
        } else {
            None
        }
    }

    /// Returns a link to the documentation, where Kafka would send the text itself.
    pub fn documentation(&self) -> String {
        format!(
            "Apache Kafka's documentation explains {}: https://kafka.apache.org/documentation/",
            self.name
        )
    }
}

const KINDS: [&str; 9] =
    ["BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD"];

static KEYS: LazyLock<Vec<ConfigKey>> = LazyLock::new(|| {
    let lines = include_str!("reference.tsv").lines();
    let key = |line: &'static str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let &[subject, name, kind, default, flags, broker_key] = fields.as_slice() else {
            panic!("a line of reference.tsv has six fields: {line}")
        };
        let kind =
            KINDS.iter().position(|known| *known == kind).expect("a type of Kafka's ConfigDef");

        ConfigKey {
            subject: match subject {
                "broker" => KeyResource::Broker,
                "topic" => KeyResource::Topic,
                "group" => KeyResource::Group,
                _ => KeyResource::ClientMetrics,
            },
            name,
            kind: kind as i8 + 1,
            default: if default == "\\N" { None } else { Some(default) },
            is_internal: flags.contains('i'),
            is_dynamic: flags.contains('d'),
            broker_key: if broker_key.is_empty() { None } else { Some(broker_key) },
        }
    };
    lines.map(key).collect()
});

fn keys(subject: KeyResource) -> impl Iterator<Item = &'static ConfigKey> {
    KEYS.iter().filter(move |key| key.subject == subject)
}

/// The key of that name, if Kafka has it.
pub fn find(subject: KeyResource, name: &str) -> Option<&'static ConfigKey> {
    keys(subject).find(|key| key.name == name)
}

/// The broker's key that `listener.name.NAME.KEY` sets for one listener
/// (`ListenerName.configPrefix`).
pub fn of_listener(name: &str) -> Option<&'static ConfigKey> {
    find(KeyResource::Broker, name.strip_prefix("listener.name.")?.split_once('.')?.1)
}

/// Keys that mean the same in other units; the first one that is set counts
/// (`DynamicBrokerConfig.brokerConfigSynonyms`).
const SYNONYMS: [&[&str]; 4] = [
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
];

/// A place where a configuration has a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Synonym {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
}

/// A configuration as DescribeConfigs and CreateTopics report it.
#[derive(Debug)]
pub struct Described {
    pub key: &'static ConfigKey,
    pub value: Option<String>,
    /// The sources of the value, with the highest precedence first.
    pub synonyms: Vec<Synonym>,
}

impl Described {
    pub fn source(&self) -> Source {
        self.synonyms.first().map_or(Source::Default, |synonym| synonym.source)
    }
}

/// The settings of one broker, from all sources.
pub struct Settings<'a> {
    /// The values set at run time, for this broker and for all brokers.
    pub broker: Option<&'a BTreeMap<String, String>>,
    pub all_brokers: Option<&'a BTreeMap<String, String>>,
    /// The configuration that the broker was started with.
    pub file: &'a BrokerConfig,
    /// The startup values of keys that are not in [`BrokerConfig`], such as the broker's id and
    /// addresses.
    pub identity: Vec<(&'static str, String)>,
}

impl Settings<'_> {
    /// Every configuration of the broker.
    pub fn of_broker(&self) -> Vec<Described> {
        let file = self.file_values();
        let described = |key: &'static ConfigKey| {
            let synonyms = self.synonyms(&file, key.name);
            Described {
                key,
                value: synonyms.first().map(|synonym| synonym.value.clone()),
                synonyms,
            }
        };

        let described = keys(KeyResource::Broker).map(described);
        described
            .filter(|config| !config.key.is_internal || config.source() != Source::Default)
            .collect()
    }

    /// Describes the keys that are set for all brokers at run time.
    pub fn of_all_brokers(&self) -> Vec<Described> {
        let mut described = self.of_broker();
        for config in &mut described {
            config.synonyms.retain(|synonym| synonym.source == Source::AllBrokers);
            config.value = config.synonyms.first().map(|synonym| synonym.value.clone());
        }
        described.retain(|config| !config.synonyms.is_empty());
        described
    }

    /// Every configuration of a topic, of which `own` are set.
    pub fn of_topic(&self, own: &BTreeMap<String, String>) -> Vec<Described> {
        self.inherited(KeyResource::Topic, own)
    }

    /// Every configuration of a group, of which `own` are set.
    pub fn of_group(&self, own: &BTreeMap<String, String>) -> Vec<Described> {
        let mut described = self.inherited(KeyResource::Group, own);
        for config in described.iter_mut().filter(|config| config.key.broker_key.is_none()) {
            let name = config.key.name;
            let value = config.key.default.unwrap_or_default().to_owned();
            config.synonyms.push(Synonym { name, value, source: Source::Default });
        }
        described
    }

    fn inherited(&self, subject: KeyResource, own: &BTreeMap<String, String>) -> Vec<Described> {
        let file = self.file_values();
        let described = |key: &'static ConfigKey| {
            let mut synonyms =
                key.broker_key.map_or_else(Vec::new, |name| self.synonyms(&file, name));
            let default = || key.default.map(str::to_owned);
            let value = match own.get(key.name) {
                Some(value) => {
                    let source =
                        if subject == KeyResource::Group { Source::Group } else { Source::Topic };
                    synonyms.insert(0, Synonym { name: key.name, value: value.clone(), source });
                    Some(value.clone())
                }
                // Kafka's default is under a key with another unit, so the value comes from the
                // modelled key.
                None => match (synonyms.first(), key.broker_key) {
                    (Some(synonym), _) => Some(synonym.value.clone()),
                    (None, Some(name)) => {
                        file.get(name).map(|(value, _)| value.clone()).or_else(default)
                    }
                    (None, None) => default(),
                },
            };
            Described { key, value, synonyms }
        };

        let described = keys(subject).map(described);
        described
            .filter(|config| !config.key.is_internal || config.source() != Source::Default)
            .collect()
    }

    /// Returns every value that the broker was started with, and whether it differs from the
    /// default.
    fn file_values(&self) -> BTreeMap<&'static str, (String, bool)> {
        let mut values = BTreeMap::new();
        let entries = self.file.entries();
        for key in modelled(Scope::Broker) {
            if let Some(value) = entries.get(key.name) {
                values.insert(key.name, (value.clone(), value != key.default));
            }
        }
        values.extend(self.identity.iter().map(|(name, value)| (*name, (value.clone(), true))));
        values
    }

    /// Returns the sources that have a value for a broker's key (`ConfigHelper.configSynonyms`).
    fn synonyms(
        &self,
        file: &BTreeMap<&'static str, (String, bool)>,
        name: &'static str,
    ) -> Vec<Synonym> {
        let family = SYNONYMS.iter().find(|family| family.contains(&name));
        let names: &[&'static str] = family.map_or(std::slice::from_ref(&name), |family| *family);

        let at_run_time =
            |set: Option<&BTreeMap<String, String>>, name: &str| set?.get(name).cloned();
        let value = |source: Source, name: &'static str| match source {
            Source::Broker => at_run_time(self.broker, name),
            Source::AllBrokers => at_run_time(self.all_brokers, name),
            Source::File => {
                file.get(name).filter(|(_, is_set)| *is_set).map(|(value, _)| value.clone())
            }
            Source::Default => find(KeyResource::Broker, name)?.default.map(str::to_owned),
            Source::Topic | Source::Logger | Source::Group => None,
        };

        let sources = [Source::Broker, Source::AllBrokers, Source::File, Source::Default];
        let all =
            sources.into_iter().flat_map(|source| names.iter().map(move |name| (source, *name)));
        let found = all.filter_map(|(source, name)| {
            Some(Synonym { name, value: value(source, name)?, source })
        });
        found.skip_while(|synonym| synonym.name != name).collect()
    }
}

/// Every configuration of a subscription to clients' metrics (KIP-714), of which none is set.
pub fn of_client_metrics() -> Vec<Described> {
    let described = |key: &'static ConfigKey| Described {
        key,
        value: key.default.map(str::to_owned),
        synonyms: Vec::new(),
    };
    keys(KeyResource::ClientMetrics).map(described).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(file: &BrokerConfig) -> Settings<'_> {
        Settings { broker: None, all_brokers: None, file, identity: Vec::new() }
    }

    fn one<'a>(described: &'a [Described], name: &str) -> &'a Described {
        described.iter().find(|config| config.key.name == name).unwrap()
    }

    #[test]
    fn every_modelled_key_is_in_the_table() {
        // These are feature levels, which Kafka's storage tool sets, a constant, and keys that
        // exist only at run time.
        const OTHERS: [&str; 8] = [
            "producer.id.block.size",
            "metadata.version",
            "kraft.version",
            "eligible.leader.replicas.version",
            "transaction.version",
            "leader.replication.throttled.rate",
            "follower.replication.throttled.rate",
            "replica.alter.log.dirs.io.max.bytes.per.second",
        ];
        for (scope, subject) in
            [(Scope::Broker, KeyResource::Broker), (Scope::Topic, KeyResource::Topic)]
        {
            for key in modelled(scope) {
                assert!(
                    OTHERS.contains(&key.name) || find(subject, key.name).is_some(),
                    "{}",
                    key.name
                );
            }
        }
    }

    #[test]
    fn a_topic_inherits_what_its_broker_has() {
        let mut file = BrokerConfig::default();
        file.set("log.segment.bytes", "1048576").unwrap();
        let own = [("retention.ms".to_owned(), "5".to_owned())].into();
        let all_brokers = [("log.cleanup.policy".to_owned(), "compact".to_owned())].into();
        let settings = Settings { all_brokers: Some(&all_brokers), ..settings(&file) };
        let topic = settings.of_topic(&own);
        let is = |name: &str, value: &str, source: Source| {
            let config = one(&topic, name);
            assert_eq!((config.value.as_deref(), config.source()), (Some(value), source), "{name}");
        };
        is("retention.ms", "5", Source::Topic);
        is("cleanup.policy", "compact", Source::AllBrokers);
        is("segment.bytes", "1048576", Source::File);
        is("segment.ms", "604800000", Source::Default);
        is("compression.lz4.level", "9", Source::Default);
        assert_eq!(topic.len(), 37);
        assert_eq!(one(&topic, "cleanup.policy").synonyms.len(), 2);
    }

    #[test]
    fn a_broker_tells_where_each_value_is_from() {
        let file = BrokerConfig::default();
        let broker = [("log.retention.ms".to_owned(), "7".to_owned())].into();
        let settings = Settings { broker: Some(&broker), ..settings(&file) };
        let described = settings.of_broker();
        let retention = one(&described, "log.retention.ms");
        assert_eq!((retention.value.as_deref(), retention.source()), (Some("7"), Source::Broker));
        let names: Vec<&str> = retention.synonyms.iter().map(|synonym| synonym.name).collect();
        assert_eq!(names, ["log.retention.ms", "log.retention.hours"]);
        assert_eq!(one(&described, "log.roll.ms").value, None);
        assert!(settings.of_all_brokers().is_empty());
        assert!(one(&described, "ssl.key.password").key.is_sensitive());
    }
}
