//! Sorts the keys of a user's configuration file, for `properties` in a scenario and for `faultline
//! assess`.
//!
//! Each key is modelled, known to be harmless, not simulated, or unknown. Only a modelled key keeps
//! its value, and no message quotes a value, so a password cannot reach any output. `spellings` has
//! the names of other clients.

mod foreign;
mod java;
mod spellings;
pub mod yaml;

use std::collections::{BTreeMap, BTreeSet};

use faultline_config::{ClientProfile, ConfigError, Scope, canonical_name, check, unknown_key};
use itertools::Itertools as _;

pub(crate) use self::foreign::Foreign;
pub use self::java::{parse, with_line_feeds};
use self::spellings::is_spring;

/// One key of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Property {
    pub line: usize,
    pub key: String,
    pub value: String,
}

/// The reason why a file cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct Refusal {
    pub line: usize,
    pub message: String,
}

impl Refusal {
    pub fn new(line: usize, message: impl Into<String>) -> Refusal {
        Refusal { line, message: message.into() }
    }
}

/// The keys of one file that set nothing in a run.
#[derive(Default, Debug)]
pub struct Sorter {
    pub harmless: BTreeSet<String>,
    pub not_simulated: BTreeSet<String>,
    /// The library whose own keys the file has. It is `None` if Java knows them all.
    pub client: Option<&'static ClientProfile>,
    /// The line and the file's own key of the entry that decides `acks`.
    pub acks: Option<(usize, String)>,
    unknown: BTreeSet<String>,
    /// These keys have the default of a placeholder as their value.
    defaulted: BTreeSet<String>,
}

/// The keys that cannot change what is lost or stopped: addresses, security, metrics, threads and
/// buffers. A `*` stands for any text. Some belong to Kafka before 4.0, to its common plugins, or
/// to librdkafka.
const HARMLESS: &str = "node.id broker.id broker.id.generation.enable reserved.broker.max.id \
    process.roles cluster.id listeners listener.* advertised.* *.listener.name *.listener.names \
    early.start.listeners host.name port bootstrap.servers client.id client.dns.lookup group.id \
    metadata.max.idle.ms zookeeper.connect zookeeper.connection.timeout.ms zookeeper.ssl.* \
    zookeeper.set.acl inter.broker.protocol.version ssl.* sasl.* security.* authorizer.class.name \
    super.users allow.everyone.if.no.acl.found principal.builder.class delegation.token.* \
    config.providers* delete.topic.enable exclude.internal.topics metric.reporters metrics.* \
    kafka.metrics.* enable.metrics.push telemetry.max.bytes cruise.control.metrics.* \
    confluent.metrics.* confluent.metadata.server.* confluent.oidc.* kafka.rest.* \
    confluent.support.* confluent.license* confluent.telemetry.* *schema.registry.* basic.auth.* \
    auto.register.schemas use.latest.version specific.avro.reader spring.json.* \
    spring.deserializer.* *.serializer *.deserializer num.*.threads background.threads \
    num.recovery.threads.per.data.dir log.cleaner.threads log.cleaner.io.* \
    log.cleaner.dedupe.buffer.size *send.buffer.bytes *receive.buffer.bytes queued.max.requests \
    socket.listen.backlog.size *.purgatory.purge.interval.requests compression.*level \
    *.compression.codec share.coordinator.threads group.streams.* debug log_level \
    log.connection.close statistics.interval.ms socket.keepalive.enable socket.nagle.disable \
    api.version.* broker.version.fallback broker.address.family \
    enable.ssl.certificate.verification enable.partition.eof \
    leader.imbalance.per.broker.percentage";

/// A key that Faultline does not know may be valid in a framework, and removing it would change the
/// answer.
pub const FRAMEWORK_HINT: &str = "If a framework passes such settings to its client, copy them to \
    a file of their own under Java's names, such as `acks=1`";

/// Real keys that the catalogue of Kafka 4.4 lacks, because Kafka has removed them or only
/// Confluent has them.
const ELSEWHERE: &str = "zookeeper.* confluent.* *message.format.version \
    *message.downconversion.enable *message.timestamp.difference.max.ms \
    offsets.commit.required.acks controlled.shutdown.* group.version";

/// Kafka accepts more values for these keys than Faultline models, such as the user's own classes.
const OPEN_ENDED: &str =
    "*.class partition.assignment.strategy group.consumer.assignors metadata.version";

/// Keys that set another key in a larger unit, with the milliseconds of that unit. The first key
/// that is set wins (`KafkaConfig.getLogRetentionTimeMillis`, `logRollTimeMillis`).
const IN_OTHER_UNITS: &[(&str, &str, i64)] = &[
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.retention.hours", "log.retention.ms", 3_600_000),
    ("log.roll.hours", "log.roll.ms", 3_600_000),
];

/// Whether a key of brokers sets another one in a larger unit.
pub(crate) fn has_other_unit(key: &str) -> bool {
    IN_OTHER_UNITS.iter().any(|(other, ..)| *other == key)
}

/// Converts a setting that [`has_other_unit`], and returns any other one as it is.
pub(crate) fn to_milliseconds(key: &str, value: String) -> (String, String) {
    let Some((_, in_ms, factor)) = IN_OTHER_UNITS.iter().find(|(other, ..)| *other == key) else {
        return (key.to_owned(), value);
    };
    match value.parse::<i64>() {
        Ok(number @ 0..) => ((*in_ms).to_owned(), number.saturating_mul(*factor).to_string()),
        _ => ((*in_ms).to_owned(), value),
    }
}

/// Whether the `config` of a scenario may have a key that gets this error. Unlike a file of
/// properties, it was written for this run. So a key that is misspelt or in the wrong table is a
/// mistake.
pub(crate) fn may_ignore(key: &str, error: &ConfigError) -> bool {
    match error {
        ConfigError::Invalid { .. }
        | ConfigError::Conflict { .. }
        | ConfigError::Refused { .. } => false,
        ConfigError::NotModelled { .. } => true,
        ConfigError::Unknown { .. } if is_among(HARMLESS, key) || is_among(ELSEWHERE, key) => true,
        ConfigError::Unknown { suggestion, belongs_to, .. } => {
            let is_misspelt =
                suggestion.is_some_and(|meant| strsim::damerau_levenshtein(key, meant) <= 3);
            key.contains('.') && belongs_to.is_empty() && !is_misspelt && !matters(key)
        }
    }
}

impl Sorter {
    /// Remembers a key that [`may_ignore`] allows.
    pub(crate) fn ignore(&mut self, scope: Scope, key: &str) {
        let sorted = self.sort_one(scope, 0, key, "");
        debug_assert_eq!(sorted, Ok(None), "{key} is ignored");
    }

    /// As [`Sorter::notes`], with one for the harmless keys.
    pub(crate) fn all_notes(&self, place: &str) -> Vec<String> {
        let mut notes = self.notes(place);
        if !self.harmless.is_empty() {
            notes.push(format!("{place}: without influence here: {}", listed(&self.harmless)));
        }
        notes
    }

    /// Returns the modelled settings under Java's names, and remembers the other keys.
    ///
    /// # Errors
    /// A value is invalid, or an unknown key looks like one that [`matters`].
    pub fn sort(
        &mut self,
        scope: Scope,
        entries: Vec<Property>,
    ) -> Result<BTreeMap<String, String>, Refusal> {
        let (mut entries, defaults) = spellings::to_java(scope, entries, self);

        // The last entry wins, so the larger units come first.
        let unit = |key: &str| IN_OTHER_UNITS.iter().position(|(other, ..)| *other == key);
        entries.sort_by_key(|entry| std::cmp::Reverse(unit(&entry.key)));

        let mut config = BTreeMap::new();
        for Property { line, key: written, value } in entries {
            let (key, value) = to_milliseconds(&written, value);
            let sorted = self
                .sort_one(scope, line, &key, &value)
                .map_err(|refusal| Refusal::new(line, refusal.message.replacen(&key, &written, 1)));
            if let Some(value) = sorted? {
                config.insert(canonical_name(scope, &key).to_owned(), value);
            }
        }

        for (key, value) in defaults {
            config.entry((*key).to_owned()).or_insert_with(|| (*value).to_owned());
        }
        Ok(config)
    }

    /// Returns a sentence for each kind of key that the user should know of. `place` names the
    /// file.
    pub fn notes(&self, place: &str) -> Vec<String> {
        let kinds = [
            ("unknown, and ignored", &self.unknown),
            ("not simulated", &self.not_simulated),
            ("the default of a placeholder is assumed for", &self.defaulted),
        ];
        let kinds = kinds.into_iter().filter(|(_, keys)| !keys.is_empty());
        kinds.map(|(kind, keys)| format!("{place}: {kind}: {}", listed(keys))).collect()
    }

    /// Returns the value of a modelled key. Any other key is remembered, and gives `None`.
    fn sort_one(
        &mut self,
        scope: Scope,
        line: usize,
        key: &str,
        value: &str,
    ) -> Result<Option<String>, Refusal> {
        let mut value =
            if key == "acks" && value == "-1" { "all".to_owned() } else { value.to_owned() };
        let mut checked = check(scope, key, &value);
        if let Err(ConfigError::Invalid { .. }) = checked {
            // Kafka ignores the case of a boolean, and the blanks in a list.
            let spellings = [value.replace(' ', ""), value.to_lowercase()];
            if let Some(valid) =
                spellings.into_iter().find(|other| check(scope, key, other).is_ok())
            {
                value = valid;
                checked = Ok(());
            }
        }

        let is_harmless = match checked {
            Ok(()) => return Ok(Some(value)),
            Err(ConfigError::Invalid { expected, .. }) => {
                let is_beyond_model =
                    value.contains("${") || value.parse::<i64>().is_ok_and(|n| n > i32::MAX.into());
                if matters(key) || !(is_beyond_model || is_among(OPEN_ENDED, key)) {
                    let mut message = format!("`{key}` must be {expected}");
                    if value.starts_with(['"', '\'']) {
                        message += ", without quotes: Java reads them as a part of the value";
                    }
                    return Err(Refusal::new(line, message));
                }
                false
            }
            Err(_) if is_among(HARMLESS, key) => true,
            // A producer and a consumer often share a file, and each ignores the other's keys.
            Err(ConfigError::Unknown { belongs_to, .. })
                if is_client(&scope) && belongs_to.iter().any(is_client) =>
            {
                true
            }
            Err(ConfigError::Unknown { suggestion, belongs_to, .. })
                if !is_among(ELSEWHERE, key) =>
            {
                self.sort_unknown(scope, line, key, suggestion, &belongs_to)?;
                return Ok(None);
            }
            Err(_) => false,
        };

        if is_harmless {
            self.harmless.insert(key.to_owned());
        } else {
            self.not_simulated.insert(key.to_owned());
        }
        Ok(None)
    }

    /// Remembers an unknown key, or rejects it if it looks like one that [`matters`].
    fn sort_unknown(
        &mut self,
        scope: Scope,
        line: usize,
        key: &str,
        suggestion: Option<&str>,
        belongs_to: &[Scope],
    ) -> Result<(), Refusal> {
        let hint = match (suggestion, belongs_to.first()) {
            (Some(meant), _) => format!(" (did you mean `{meant}`?)"),
            (None, Some(other)) => format!(" (a key of a {other})"),
            (None, None) => spellings::hint(scope, key),
        };
        let is_near = |meant: &str| matters(meant) && strsim::damerau_levenshtein(key, meant) <= 2;
        if matters(key) || suggestion.is_some_and(is_near) {
            let advice = if is_client(&scope) { FRAMEWORK_HINT } else { "Correct or remove it" };
            let message =
                format!("a {scope} has no `{key}`{hint}, and it looks important. {advice}");
            return Err(Refusal::new(line, message));
        }

        // The rest of a broken line may be a password, so only what looks like a key is
        // quoted.
        let is_key = key.contains(['.', '_']) || suggestion.is_some() || !belongs_to.is_empty();
        self.unknown.insert(if is_key {
            format!("{key}{hint}")
        } else {
            format!("the key in line {line}")
        });
        Ok(())
    }
}

fn is_client(scope: &Scope) -> bool {
    matches!(scope, Scope::Producer | Scope::Consumer)
}

/// Returns whether the name of a key suggests that it decides what is lost.
pub fn matters(key: &str) -> bool {
    let key = key.to_lowercase();
    ["replication", "insync", "unclean", "idempoten", "requiredacks"]
        .iter()
        .any(|part| key.contains(part))
        || key.split(['.', '_', '-']).any(|word| ["acks", "isr"].contains(&word))
}

/// Checks that a file is meant for `scope`.
///
/// # Errors
/// Returns the scope that the keys belong to, or `None` if no key is Kafka's. A file of Spring Boot
/// is a producer's.
pub fn check_scope(scope: Scope, entries: &[Property]) -> Result<(), Option<Scope>> {
    let is_client = is_client(&scope);
    if is_spring(entries) {
        return if is_client { Ok(()) } else { Err(Some(Scope::Producer)) };
    }

    let count = |scope| entries.iter().filter(|entry| is_known(scope, &entry.key)).count();

    let rivals =
        [Scope::Broker, Scope::Producer, Scope::Consumer].map(|other| (count(other), other));
    let own = count(scope);
    let (most, other) = rivals.into_iter().max().expect("there are three");
    // A file for both clients may have more keys of the other one.
    let is_shared = is_client && other != Scope::Broker && own > 0;
    let is_mistyped = |entry: &Property| match unknown_key(scope, &entry.key) {
        ConfigError::Unknown { suggestion: Some(meant), .. } => {
            strsim::damerau_levenshtein(&entry.key, meant) <= 2
        }
        _ => false,
    };

    match most {
        0 if !entries.is_empty() && !entries.iter().any(is_mistyped) => Err(None),
        _ if own < most && !is_shared => Err(Some(other)),
        _ => Ok(()),
    }
}

/// Whether some real client or broker of this scope has the key.
fn is_known(scope: Scope, key: &str) -> bool {
    if !matches!(check(scope, key, ""), Err(ConfigError::Unknown { .. })) {
        return true;
    }
    if scope == Scope::Broker { is_among(ELSEWHERE, key) } else { spellings::is_librdkafkas(key) }
}

/// Replaces each `${NAME<separator>default}` by its default. A placeholder without a default stays.
pub fn with_defaults(value: &str, separator: &str) -> String {
    let mut text = value.to_owned();
    for (start, _) in value.rmatch_indices("${") {
        let Some((inner, _)) = text[start + 2..].split_once('}') else { continue };
        if let Some((_, default)) = inner.split_once(separator) {
            text = format!("{}{default}{}", &text[..start], &text[start + inner.len() + 3..]);
        }
    }
    text
}

/// Returns whether one of the blank-separated patterns matches. A pattern has one `*`, or one at
/// each end.
pub fn is_among(patterns: &str, key: &str) -> bool {
    patterns.split(' ').any(|pattern| match pattern.split_once('*') {
        None => pattern == key,
        Some((_, inner)) if inner.ends_with('*') => key.contains(inner.trim_end_matches('*')),
        Some((start, end)) => key.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
    })
}

/// Joins items with commas.
pub fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_java_reads_it() {
        let read = parse("# comment\n! too\n\na=1\nb : 2\nc.d 3\nlist=x,\\\n  y\na = 4\nempty=\n")
            .unwrap();
        let read: Vec<_> =
            read.iter().map(|entry| (entry.line, &*entry.key, &*entry.value)).collect();
        assert_eq!(
            read,
            [(5, "b", "2"), (6, "c.d", "3"), (7, "list", "x,y"), (9, "a", "4"), (10, "empty", "")]
        );
    }

    #[test]
    fn other_text_is_refused_at_its_line() {
        for text in [
            "a=1\nDear reader,",
            "a=1\nservices:\n  b: 2",
            "a=1\n{\"b\": 2}",
            "a=1\n[cluster]",
            "a=1\nsecret",
        ] {
            assert_eq!(parse(text).unwrap_err().line, 2, "{text}");
        }
    }

    #[test]
    fn no_modelled_key_is_called_harmless() {
        for key in Scope::ALL.into_iter().flat_map(faultline_config::modelled) {
            assert!(!is_among(HARMLESS, key.name), "{}", key.name);
        }
    }
}
