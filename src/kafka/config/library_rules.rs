//! The settings that a client library refuses to start with, beyond those that Java refuses.
//!
//! The tables use Java's keys and units. [`ClientSettings`] checks a client against them, and tells
//! a search which values it may try. `tests/suites/clients/profiles/fixes` asks the real libraries.

use std::collections::BTreeMap;

use crate::catalogue::is_same_value;
use crate::{ClientProfile, ConfigError, ConsumerConfig, GroupProtocol, ProducerConfig, Scope};

const MAX: i64 = i32::MAX as i64;
const HOUR_MS: i64 = 3_600_000;
const IDEMPOTENCE: &str = "enable.idempotence";
const IN_FLIGHT: &str = "max.in.flight.requests.per.connection";

/// A setting that has to exceed another is raised this far above it, in milliseconds.
const MARGIN_MS: i64 = 1_000;

/// The clients that a rule is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clients {
    All,
    IdempotentProducers,
    Consumers,
    ClassicMembers,
}

/// The least and the greatest value of some keys.
struct Ranges {
    libraries: &'static [&'static str],
    clients: Clients,
    keys: &'static [(&'static str, i64, i64)],
}

const RANGES: &[Ranges] = &[
    // CONFIGURATION.md. The two fetch sizes are from `rd_kafka_conf_finalize`.
    Ranges {
        libraries: &["librdkafka"],
        clients: Clients::All,
        keys: &[
            ("request.timeout.ms", 10, 300_000),
            ("produce.timeout.ms", 1, 900_000),
            ("socket.connection.setup.timeout.ms", 1_000, MAX),
            ("metadata.max.age.ms", 0, HOUR_MS),
            ("metadata.recovery.rebootstrap.trigger.ms", 0, MAX),
            ("connections.max.idle.ms", 0, MAX),
            ("retry.backoff.ms", 1, 300_000),
            ("retry.backoff.max.ms", 1, 300_000),
            ("reconnect.backoff.ms", 0, HOUR_MS),
            ("reconnect.backoff.max.ms", 0, HOUR_MS),
            ("linger.ms", 0, 900_000),
            ("batch.size", 1, MAX),
            ("max.request.size", 1_000, 1_000_000_000),
            ("buffer.memory", 1_024, MAX * 1_024),
            (IN_FLIGHT, 1, 1_000_000),
            ("transaction.timeout.ms", 1_000, MAX),
            ("session.timeout.ms", 1, HOUR_MS),
            ("heartbeat.interval.ms", 1, HOUR_MS),
            ("max.poll.interval.ms", 1, 24 * HOUR_MS),
            ("auto.commit.interval.ms", 0, 24 * HOUR_MS),
            ("fetch.max.wait.ms", 0, 300_000),
            ("max.partition.fetch.bytes", 1, 1_000_000_000),
            ("fetch.min.bytes", 1, 100_000_000),
            ("fetch.max.bytes", 1_000_000, MAX - 512),
        ],
    },
    // `cfg.validate`. The default of `MetadataMinAge` is 5 s, and that of `BrokerMaxWriteBytes`
    // is 100 MiB.
    Ranges {
        libraries: &["franz-go"],
        clients: Clients::All,
        keys: &[
            ("connections.max.idle.ms", 100, 900_000),
            ("request.timeout.ms", 100, 900_000),
            ("metadata.max.age.ms", 5_000, HOUR_MS),
            ("batch.size", 512, 100 << 20),
            ("queue.buffering.max.messages", 1, MAX),
            ("linger.ms", 0, 60_000),
            ("produce.timeout.ms", 100, MAX),
            ("delivery.timeout.ms", 1_000, MAX),
            ("fetch.max.wait.ms", 10, MAX),
            ("session.timeout.ms", 100, MAX),
            ("max.poll.interval.ms", 100, MAX),
            ("auto.commit.interval.ms", 100, MAX),
        ],
    },
    // `cfg.validate` lets nobody change the five requests of an idempotent producer.
    Ranges {
        libraries: &["franz-go"],
        clients: Clients::IdempotentProducers,
        keys: &[(IN_FLIGHT, 5, 5)],
    },
    // `Config.Validate`
    Ranges {
        libraries: &["sarama"],
        clients: Clients::All,
        keys: &[
            ("request.timeout.ms", 1, MAX),
            ("produce.timeout.ms", 1, MAX),
            ("socket.connection.setup.timeout.ms", 1, MAX),
            ("max.request.size", 1, MAX),
            ("fetch.min.bytes", 1, MAX),
            ("max.partition.fetch.bytes", 1, MAX),
            ("fetch.max.wait.ms", 1, MAX),
            ("auto.commit.interval.ms", 1, MAX),
            ("session.timeout.ms", 3, MAX),
            ("max.poll.interval.ms", 2, MAX),
        ],
    },
    // `Config.Validate` and `KafkaProducer.__init__`
    Ranges {
        libraries: &["sarama", "kafka-python 2.2"],
        clients: Clients::IdempotentProducers,
        keys: &[(IN_FLIGHT, 1, 1)],
    },
    // `ConsumerGroupConfig.Validate`
    Ranges {
        libraries: &["kafka-go"],
        clients: Clients::All,
        keys: &[("session.timeout.ms", 0, MAX - 1), ("max.poll.interval.ms", 0, MAX - 1)],
    },
];

/// The sum of the `lower` settings must not exceed the `higher` one.
struct Order {
    libraries: &'static [&'static str],
    clients: Clients,
    lower: &'static [&'static str],
    higher: &'static str,
    may_be_equal: bool,
}

impl Order {
    const fn of(
        libraries: &'static [&'static str],
        lower: &'static [&'static str],
        higher: &'static str,
    ) -> Order {
        Order { libraries, clients: Clients::All, lower, higher, may_be_equal: false }
    }

    const fn or_equal(self) -> Order {
        Order { may_be_equal: true, ..self }
    }

    const fn in_classic_group(self) -> Order {
        Order { clients: Clients::ClassicMembers, ..self }
    }
}

const KAFKA_PYTHON: &[&str] = &["kafka-python", "kafka-python 2.2", "kafka-python 2.0"];

/// A rule that raises a key comes before those that have this key among their `lower` ones.
const ORDERS: &[Order] = &[
    // `rd_kafka_conf_finalize`
    Order::of(&["librdkafka"], &["session.timeout.ms"], "max.poll.interval.ms")
        .or_equal()
        .in_classic_group(),
    Order::of(&["librdkafka"], &["reconnect.backoff.ms"], "reconnect.backoff.max.ms").or_equal(),
    Order::of(&["librdkafka"], &["linger.ms"], "delivery.timeout.ms"),
    // `KafkaConsumer.__init__`
    Order::of(
        &["kafka-python 2.2", "kafka-python 2.0"],
        &["session.timeout.ms"],
        "request.timeout.ms",
    )
    .in_classic_group(),
    Order::of(KAFKA_PYTHON, &["fetch.max.wait.ms"], "request.timeout.ms"),
    Order {
        clients: Clients::Consumers,
        ..Order::of(KAFKA_PYTHON, &["request.timeout.ms"], "connections.max.idle.ms")
    },
    // `RecordAccumulator.__init__`. Unlike Java, it does not raise a default that is too short.
    Order::of(
        &["kafka-python", "kafka-python 2.2"],
        &["linger.ms", "request.timeout.ms"],
        "delivery.timeout.ms",
    )
    .or_equal(),
    // `ReaderConfig.Validate`
    Order::of(&["kafka-go"], &["fetch.min.bytes"], "max.partition.fetch.bytes").or_equal(),
];

/// An option that works only with another, which the library does not set by itself.
/// Java's name of the option stands for both, so that one scenario can compare libraries.
struct Need {
    library: &'static str,
    key: &'static str,
    /// Whether this value of `key` needs the other setting.
    applies: fn(&str) -> bool,
    other: (&'static str, &'static str),
}

const NEEDS: &[Need] = &[
    // `Config.Validate`
    Need { library: "sarama", key: IDEMPOTENCE, applies: is_true, other: ("acks", "all") },
    Need { library: "sarama", key: IDEMPOTENCE, applies: is_true, other: (IN_FLIGHT, "1") },
    Need {
        library: "sarama",
        key: "transactional.id",
        applies: |id| !id.is_empty(),
        other: (IDEMPOTENCE, "true"),
    },
    // `cfg.validate`
    Need {
        library: "franz-go",
        key: "acks",
        applies: |acks| acks != "all",
        other: (IDEMPOTENCE, "false"),
    },
    Need { library: "franz-go", key: IN_FLIGHT, applies: |_| true, other: (IDEMPOTENCE, "false") },
];

fn is_true(value: &str) -> bool {
    value == "true"
}

/// All settings of one producer or consumer, under Java's keys.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    pub library: &'static ClientProfile,
    pub scope: Scope,
    is_classic_member: bool,
    pub entries: BTreeMap<&'static str, String>,
}

impl ProducerConfig {
    pub fn settings(&self) -> ClientSettings {
        ClientSettings {
            library: self.client,
            scope: Scope::Producer,
            is_classic_member: false,
            entries: self.entries(),
        }
    }
}

impl ConsumerConfig {
    pub fn settings(&self) -> ClientSettings {
        ClientSettings {
            library: self.client,
            scope: Scope::Consumer,
            is_classic_member: self.group_id.is_some()
                && self.group_protocol == GroupProtocol::Classic,
            entries: self.entries(),
        }
    }
}

impl ClientSettings {
    /// Refuses what the library refuses. `is_set` says whether the user set a key.
    pub fn check(&self, is_set: impl Fn(&str) -> bool) -> Result<(), ConfigError> {
        for (clients, key, least, most) in self.ranges() {
            let Some(value) = self.number(key) else { continue };
            if !is_set(key) || (least..=most).contains(&value) {
                continue;
            }
            // A default can stand for no limit, and so be out of range.
            if clients == Clients::All && self.is_default(key) {
                continue;
            }
            return Err(self.out_of_range(clients, key, value.clamp(least, most)));
        }

        for order in self.orders() {
            if self.raised(order).is_some() {
                return Err(self.out_of_order(order));
            }
        }
        Ok(())
    }

    /// Refuses an option that lacks another one. `has_own_name` says whether the user set a key
    /// under the library's name for it.
    pub fn check_own_names(
        &self,
        is_set: impl Fn(&str) -> bool,
        has_own_name: impl Fn(&str) -> bool,
    ) -> Result<(), ConfigError> {
        // `ReaderConfig.Validate` compares the two before `MaxBytes` has got its default.
        const LEAST: &str = "fetch.min.bytes";
        let lacks_most = has_own_name(LEAST) && !is_set("max.partition.fetch.bytes");
        if self.library.name == "kafka-go" && lacks_most && self.number(LEAST) > Some(0) {
            let message = "kafka-go accepts `MinBytes` only together with `MaxBytes`".to_owned();
            return Err(ConfigError::Refused { keys: vec![LEAST], message });
        }

        let mut needs = self.needs().filter(|need| has_own_name(need.key));
        let Some(unmet) = needs.find(|need| !is_set(need.other.0) || !self.has(need.other)) else {
            return Ok(());
        };

        let others = self.needs().filter(|need| need.key == unmet.key);
        let others = others.map(|need| self.library.spell(need.other.0, need.other.1));
        let message = format!(
            "{} accepts `{}` only together with `{}`",
            self.library.name,
            self.spelled(unmet.key),
            Vec::from_iter(others).join("` and `")
        );
        Err(ConfigError::Refused { keys: vec![unmet.key], message })
    }

    /// The value nearest to `wanted` that the library accepts without a lower value of another key.
    pub fn nearest(&self, key: &str, wanted: i64) -> i64 {
        let mut value = wanted;
        for order in self.orders().filter(|order| order.higher == key) {
            let mut changed = self.clone();
            changed.entries.insert(order.higher, value.to_string());
            value = changed.raised(order).unwrap_or(value);
        }
        for (_, _, least, most) in self.ranges().filter(|(_, own, ..)| *own == key) {
            value = value.clamp(least, most);
        }
        value
    }

    /// The other settings that the library needs if `key` gets this `value`.
    pub fn companions(&self, key: &str, value: &str) -> Vec<(&'static str, String)> {
        let mut changed = self.clone();
        let Some(entry) = changed.entries.get_mut(key) else { return Vec::new() };
        value.clone_into(entry);

        let mut companions = Vec::new();
        for need in changed.needs().filter(|need| need.key == key) {
            if !changed.has(need.other) {
                let (other, value) = need.other;
                companions.push((other, value.to_owned()));
                companions.extend(changed.companions(other, value));
            }
        }
        for order in self.orders().filter(|order| order.higher != key) {
            if let Some(raised) = changed.raised(order) {
                changed.entries.insert(order.higher, raised.to_string());
                companions.retain(|(earlier, _)| *earlier != order.higher);
                companions.push((order.higher, raised.to_string()));
            }
        }
        companions
    }

    /// The changes after which the library accepts these settings.
    pub fn corrections(&self) -> Vec<(&'static str, String)> {
        let mut changed = self.clone();
        for (clients, key, least, most) in self.ranges() {
            if let Some(value) = self.number(key)
                && (clients != Clients::All || !self.is_default(key))
            {
                changed.entries.insert(key, value.clamp(least, most).to_string());
            }
        }
        for order in self.orders() {
            if let Some(raised) = changed.raised(order) {
                changed.entries.insert(order.higher, raised.to_string());
            }
        }
        changed.entries.into_iter().filter(|(key, value)| self.entries[key] != *value).collect()
    }

    fn ranges(&self) -> impl Iterator<Item = (Clients, &'static str, i64, i64)> {
        let own = RANGES.iter().filter(|it| self.is_among(it.libraries, it.clients));
        own.flat_map(|it| it.keys.iter().map(|&(key, least, most)| (it.clients, key, least, most)))
    }

    fn orders(&self) -> impl Iterator<Item = &'static Order> {
        ORDERS.iter().filter(|order| self.is_among(order.libraries, order.clients))
    }

    fn needs(&self) -> impl Iterator<Item = &'static Need> {
        NEEDS.iter().filter(|need| {
            need.library == self.library.name
                && self.entries.get(need.key).is_some_and(|value| (need.applies)(value))
        })
    }

    fn is_among(&self, libraries: &[&str], clients: Clients) -> bool {
        libraries.contains(&self.library.name)
            && match clients {
                Clients::All => true,
                Clients::IdempotentProducers => self.has((IDEMPOTENCE, "true")),
                Clients::Consumers => self.scope == Scope::Consumer,
                Clients::ClassicMembers => self.is_classic_member,
            }
    }

    fn has(&self, (key, value): (&str, &str)) -> bool {
        self.entries.get(key).is_some_and(|own| is_same_value(key, own, value))
    }

    fn number(&self, key: &str) -> Option<i64> {
        self.entries.get(key)?.parse().ok()
    }

    fn is_default(&self, key: &str) -> bool {
        let defaults = if self.scope == Scope::Producer {
            self.library.producer().entries()
        } else {
            self.library.consumer().entries()
        };
        defaults.get(key) == self.entries.get(key)
    }

    /// A value for the higher key that restores an order. `None` if that order is not broken.
    fn raised(&self, order: &Order) -> Option<i64> {
        let sum = order.lower.iter().map(|key| self.number(key)).sum::<Option<i64>>()?;
        let higher = self.number(order.higher)?;
        if higher > sum || (order.may_be_equal && higher == sum) {
            return None;
        }
        Some(if order.may_be_equal { sum } else { sum + MARGIN_MS })
    }

    fn spelled(&self, key: &str) -> String {
        self.library.spell(key, &self.entries[key])
    }

    fn out_of_range(&self, clients: Clients, key: &'static str, nearest: i64) -> ConfigError {
        let refusal = format!("{} refuses `{}`", self.library.name, self.spelled(key));
        let nearest = self.library.spell(key, &nearest.to_string());
        let message = match (clients, self.needs().find(|need| need.key == key)) {
            (Clients::IdempotentProducers, Some(Need { other: (other, value), .. })) => format!(
                "{refusal} with idempotence. Remove it, or set `{}`",
                self.library.spell(other, value)
            ),
            (Clients::IdempotentProducers, None) => {
                format!(
                    "{refusal} with idempotence. The nearest value that it accepts is `{nearest}`"
                )
            }
            _ => format!("{refusal}. The nearest value that it accepts is `{nearest}`"),
        };
        ConfigError::Refused { keys: vec![key], message }
    }

    fn out_of_order(&self, order: &Order) -> ConfigError {
        let lower = Vec::from_iter(order.lower.iter().map(|key| self.spelled(key)));
        let message = format!(
            "{} refuses `{}`, because that must be {} `{}`",
            self.library.name,
            self.spelled(order.higher),
            if order.may_be_equal { "at least" } else { "more than" },
            lower.join("` plus `"),
        );
        ConfigError::Refused { keys: [&[order.higher], order.lower].concat(), message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(library: &str, settings: &[(&str, &str)]) -> ClientSettings {
        let mut config = ClientProfile::named(library).unwrap().consumer();
        config.group_id = Some("billing".to_owned());
        for (key, value) in settings {
            config.set(key, value).unwrap();
        }
        config.settings()
    }

    fn pairs(settings: &[(&str, String)]) -> Vec<String> {
        settings.iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    #[test]
    fn every_rule_names_libraries_and_keys_that_exist() {
        let mut rules = Vec::new();
        for Ranges { libraries, keys, .. } in RANGES {
            rules.extend(keys.iter().map(|(key, ..)| (libraries.to_vec(), *key)));
        }
        for Order { libraries, lower, higher, .. } in ORDERS {
            rules.extend(lower.iter().chain([higher]).map(|key| (libraries.to_vec(), *key)));
        }
        for Need { library, key, other, .. } in NEEDS {
            rules.extend([(vec![*library], *key), (vec![*library], other.0)]);
        }

        for (libraries, key) in rules {
            assert!(!crate::scopes_of(key).is_empty(), "{key}");
            for library in libraries {
                assert!(ClientProfile::named(library).unwrap().has(key), "{library}: {key}");
            }
        }
    }

    #[test]
    fn every_library_accepts_its_own_defaults() {
        for library in ClientProfile::all() {
            let mut producer = library.producer();
            assert_eq!(producer.settle(|_| false), Ok(()));
            for settings in [producer.settings(), member(library.name, &[])] {
                assert_eq!(settings.check(|_| true), Ok(()));
                assert_eq!(settings.corrections(), []);
            }
        }
    }

    #[test]
    fn a_longer_session_raises_each_setting_that_has_to_outlast_it() {
        let companions =
            |library| pairs(&member(library, &[]).companions("session.timeout.ms", "600000"));
        assert_eq!(companions("java"), [""; 0]);
        assert_eq!(companions("librdkafka"), ["max.poll.interval.ms=600000"]);
        assert_eq!(
            companions("kafka-python 2.2"),
            ["request.timeout.ms=601000", "connections.max.idle.ms=602000"]
        );
    }

    #[test]
    fn a_request_timeout_stays_above_the_session_and_within_its_range() {
        let nearest = |library, wanted| member(library, &[]).nearest("request.timeout.ms", wanted);
        assert_eq!(nearest("kafka-python 2.2", 10_000), 11_000);
        assert_eq!(nearest("kafka-python", 10_000), 10_000);
        assert_eq!(nearest("librdkafka", 600_000), 300_000);
    }

    #[test]
    fn a_refusal_names_both_settings_as_the_library_spells_them() {
        let check = |ms| member("kafka-python 2.2", &[("request_timeout_ms", ms)]).check(|_| true);
        assert_eq!(check("10001"), Ok(()));
        assert_eq!(
            check("10000").unwrap_err().to_string(),
            "kafka-python 2.2 refuses `request_timeout_ms=10000`, because that must be more than \
             `session_timeout_ms=10000`"
        );
    }
}
