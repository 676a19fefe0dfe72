//! Settings, under librdkafka's names and with its defaults.

use std::collections::BTreeMap;
use std::rc::Rc;

use faultline_config::{
    ClientProfile, ConfigError, ConsumerConfig, ProducerConfig, Scope, canonical_name,
};
use faultline_world::sim::Host;

use super::error::{KafkaError, KafkaResult};

/// The beginnings of keys that mean nothing here. Clients always reach the simulated brokers,
/// without authentication.
const IGNORED: [&str; 10] = [
    "bootstrap.servers",
    "metadata.broker.list",
    "security.",
    "sasl.",
    "ssl.",
    "log",
    "debug",
    "statistics.",
    "socket.keepalive.enable",
    "socket.nagle.disable",
];

#[derive(Clone, Copy, Debug)]
pub enum RDKafkaLogLevel {
    Emerg,
    Alert,
    Critical,
    Error,
    Warning,
    Notice,
    Info,
    Debug,
}

#[derive(Clone, Default, Debug)]
pub struct ClientConfig(BTreeMap<String, String>);

pub trait FromClientConfig: Sized {
    fn from_config(config: &ClientConfig) -> KafkaResult<Self>;
}

impl ClientConfig {
    pub fn new() -> ClientConfig {
        ClientConfig::default()
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    pub fn set<K: Into<String>, V: Into<String>>(&mut self, key: K, value: V) -> &mut ClientConfig {
        self.0.insert(key.into(), value.into());
        self
    }

    pub fn set_log_level(&mut self, _: RDKafkaLogLevel) -> &mut ClientConfig {
        self
    }

    pub fn create<T: FromClientConfig>(&self) -> KafkaResult<T> {
        T::from_config(self)
    }

    pub(super) fn producer(&self) -> KafkaResult<ProducerConfig> {
        let mut config = ProducerConfig { client_id: self.client_id(), ..profile().producer() };
        let meant = |key: &str| {
            canonical_name(Scope::Producer, profile().key_in_own_file(Scope::Producer, key))
                .to_owned()
        };
        self.apply(|key, value| {
            config.set(profile().key_in_own_file(Scope::Producer, key), value)
        })?;
        let is_set = |java: &str| self.0.keys().any(|key| meant(key) == java);
        config.settle(is_set).map_err(|error| KafkaError::ClientCreation(error.to_string()))?;
        if !config.transactional_id.is_empty() {
            return Err(KafkaError::ClientCreation(
                "transactions are not simulated in this crate".to_owned(),
            ));
        }
        Ok(config)
    }

    pub(super) fn consumer(&self) -> KafkaResult<ConsumerConfig> {
        let mut config = ConsumerConfig { client_id: self.client_id(), ..profile().consumer() };
        self.apply(|key, value| config.set(key, value))?;
        Ok(ConsumerConfig {
            group_id: self.get("group.id").map(str::to_owned),
            max_poll_records: 1,
            ..config
        })
    }

    fn client_id(&self) -> String {
        self.get("client.id").unwrap_or("rdkafka").to_owned()
    }

    fn apply(&self, mut set: impl FnMut(&str, &str) -> Result<(), ConfigError>) -> KafkaResult<()> {
        for (key, value) in &self.0 {
            let is_default = (key.as_str(), value.as_str()) == ("enable.partition.eof", "false");
            let is_id = key == "client.id" || key == "group.id";
            if is_default || is_id || IGNORED.iter().any(|prefix| key.starts_with(prefix)) {
                continue;
            }

            let reason = match set(key, value) {
                Ok(()) => continue,
                // librdkafka only warns of a producer's setting in a consumer, and the other way
                // round.
                Err(ConfigError::Unknown { .. } | ConfigError::NotModelled { .. })
                    if profile().knows(key) =>
                {
                    continue;
                }
                Err(ConfigError::Unknown { .. }) => {
                    format!("`{key}` is unknown, or Faultline does not simulate it")
                }
                Err(error) => error.to_string(),
            };
            return Err(KafkaError::ClientCreation(reason));
        }
        Ok(())
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for ClientConfig {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> ClientConfig {
        ClientConfig(pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect())
    }
}

fn profile() -> &'static ClientProfile {
    ClientProfile::named("librdkafka").expect("clients.toml has it")
}

pub(super) fn host() -> KafkaResult<Rc<Host>> {
    let reason = "with --cfg madsim, only a program of `faultline_sim::Test` can create a client";
    Host::current().ok_or_else(|| KafkaError::ClientCreation(reason.to_owned()))
}
