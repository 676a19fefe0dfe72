//! Looks a setting up in the scenario.

use faultline_config::{Scope, TopicConfig, canonical_name};
use faultline_scenario::vocabulary::{COMMIT_STYLES, ERROR_REACTIONS, SEND_ERROR_REACTIONS};
use faultline_scenario::{MIRROR, Topic, Workload, parse_duration};
use faultline_world::name::Name;

use super::Verifier;

impl Verifier<'_> {
    /// Whether `text` is the key with the value that its owner has. Without an owner, it is a
    /// setting of the cluster.
    pub(super) fn has_setting(&self, owner: Option<Name>, key: &str, text: &str) -> bool {
        let value = text.strip_prefix(key).and_then(|rest| rest.strip_prefix('='));
        let Some(owner) = owner else {
            return value.is_some_and(|value| self.cluster_has(key, value));
        };

        if let Some(workload) = self.workload(&owner) {
            let has_it = match workload.entries(self.variant.cluster.release)[0].get(key) {
                Some(actual) => workload.client().is_some_and(|it| it.spell(key, actual) == text),
                None => value.is_some_and(|value| application_has(workload, key, value)),
            };
            if has_it {
                return true;
            }
        }

        let Some(value) = value else { return false };
        if *owner == *MIRROR
            && let Some(mirror) = &self.variant.mirror
            && mirror.property(key) == Some(value)
        {
            return true;
        }

        let topic = self.variant.topics.iter().find(|topic| topic.name == *owner);
        topic.is_some_and(|topic| self.topic_has(topic, key, value))
    }

    fn cluster_has(&self, key: &str, value: &str) -> bool {
        let cluster = &self.variant.cluster;
        match key {
            "brokers" => value.parse() == Ok(cluster.brokers),
            "controllers" => value.parse() == Ok(cluster.controllers),
            _ => cluster
                .config
                .entries()
                .get(canonical_name(Scope::Broker, key))
                .is_some_and(|it| it == value),
        }
    }

    /// A topic has a value if setting that value changes nothing.
    fn topic_has(&self, topic: &Topic, key: &str, value: &str) -> bool {
        let brokers = &self.variant.cluster.config;
        let mut config = topic.config.clone();
        config.insert(key.to_owned(), value.to_owned());

        match key {
            "partitions" => value.parse() == Ok(topic.partitions),
            _ => TopicConfig::from_map(&config)
                .is_ok_and(|it| it.effective(brokers) == topic.effective_config(brokers)),
        }
    }
}

/// Checks a key of `[[workload]]`.
fn application_has(client: &Workload, key: &str, value: &str) -> bool {
    let duration = parse_duration(value).ok();
    match (key, client.load(), client.membership()) {
        ("on-error", Some(load), _) => SEND_ERROR_REACTIONS.contains(&(value, load.on_error)),
        ("on-error", _, Some(member)) => ERROR_REACTIONS.contains(&(value, member.errors.on_error)),
        ("timestamp-offset", Some(load), _) => {
            let age = value.strip_prefix('-').and_then(|age| parse_duration(age).ok());
            age.is_some_and(|age| age.as_millis() as i64 == -load.timestamp_offset_ms)
        }
        ("client", ..) => client.client().is_some_and(|library| library.name == value),
        ("commit", _, Some(member)) => COMMIT_STYLES.contains(&(value, member.commit)),
        ("workers", _, Some(member)) => value.parse() == Ok(member.workers),
        ("checkpoint-interval", _, Some(member)) => duration == Some(member.checkpoint_interval),
        _ => false,
    }
}
