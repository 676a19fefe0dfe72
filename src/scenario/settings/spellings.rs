//! Translates the client settings of Spring Boot (`KafkaProperties`) to Java's, and finds the
//! library that a file is for.

use faultline_config::{ClientProfile, Scope, check};

use super::{Property, Sorter, is_among, with_defaults};

type Defaults = &'static [(&'static str, &'static str)];

/// Spring's keys below `spring.kafka.producer` and `.consumer`, without their dashes. Spring
/// ignores all others.
const SPRING: &[(&str, &str)] = &[
    ("acks", "acks"),
    ("retries", "retries"),
    ("batchsize", "batch.size"),
    ("buffermemory", "buffer.memory"),
    ("compressiontype", "compression.type"),
    ("transactionidprefix", "transactional.id"),
    ("autocommitinterval", "auto.commit.interval.ms"),
    ("autooffsetreset", "auto.offset.reset"),
    ("enableautocommit", "enable.auto.commit"),
    ("fetchmaxwait", "fetch.max.wait.ms"),
    ("fetchminsize", "fetch.min.bytes"),
    ("heartbeatinterval", "heartbeat.interval.ms"),
    ("isolationlevel", "isolation.level"),
    ("maxpollinterval", "max.poll.interval.ms"),
    ("maxpollrecords", "max.poll.records"),
];
const SPRING_HARMLESS: &str =
    "bootstrapservers* clientid groupid *serializer ssl.* security.* jaas.* admin.* template.*";

/// The suffixes of Spring's `Duration` and `DataSize`, in milliseconds and bytes.
const UNITS: &[(&str, i64)] = &[
    ("ms", 1),
    ("s", 1_000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
    ("b", 1),
    ("kb", 1 << 10),
    ("mb", 1 << 20),
    ("gb", 1 << 30),
];

/// The keys that only librdkafka has, and that are not simulated.
const LIBRDKAFKA_UNSIMULATED: &str = "socket.max.fails topic.metadata.refresh.fast.* \
    topic.metadata.refresh.sparse topic.metadata.propagation.max.ms \
    queue.buffering.backpressure.threshold batch.num.messages enable.gapless.guarantee \
    sticky.partitioning.linger.ms delivery.report.only.error queued.min.messages \
    queued.max.messages.kbytes fetch.error.backoff.ms fetch.queue.backoff.ms \
    coordinator.query.interval.ms auto.commit.enable";
const LIBRDKAFKA_HARMLESS: &str = "metadata.broker.list sasl.mechanisms sasl.username \
    sasl.password ssl.ca.* ssl.certificate.* ssl.key.location socket.keepalive.enable \
    socket.nagle.disable api.version.* broker.version.fallback statistics.interval.ms \
    enable.partition.eof log.connection.close";

/// Returns the entries under Java's names, and the defaults of their framework.
pub(super) fn to_java(
    scope: Scope,
    entries: Vec<Property>,
    sorter: &mut Sorter,
) -> (Vec<Property>, Defaults) {
    if matches!(scope, Scope::Broker | Scope::Topic) {
        return (entries, &[]);
    }
    if is_spring(&entries) {
        // Spring's listener container commits by itself, unless the file says otherwise.
        let defaults: Defaults =
            if scope == Scope::Consumer { &[("enable.auto.commit", "false")] } else { &[] };
        return (all_from_spring(scope, entries, sorter), defaults);
    }

    // What a name means can depend on the library, which any entry may reveal.
    for entry in &entries {
        sorter.client = sorter.client.or_else(|| library_of(scope, entry));
    }
    let translated = entries.into_iter().filter_map(|entry| from_library(scope, entry, sorter));
    (translated.collect(), &[])
}

/// Returns the library other than Java's that an entry must come from.
fn library_of(
    scope: Scope,
    Property { key, value, .. }: &Property,
) -> Option<&'static ClientProfile> {
    // Only librdkafka has other words for the values of Java's keys.
    let has_own_value = faultline_config::to_java(scope, key, value)
        .is_ok_and(|(java, plain)| java == *key && plain != *value && key != "acks");
    if is_librdkafkas(key) || has_own_value {
        return ClientProfile::named("librdkafka");
    }
    ClientProfile::of_key(key)
}

/// Translates a file of Spring Boot. Of two entries for the same key, the winner comes last.
fn all_from_spring(scope: Scope, entries: Vec<Property>, sorter: &mut Sorter) -> Vec<Property> {
    let mut ranked = Vec::new();
    for entry in entries {
        let spring_key = entry.key.clone();
        if let Some((rank, java)) = from_spring(scope, entry, sorter) {
            ranked.push((rank, spring_key, java));
        }
    }
    ranked.sort_by_key(|(rank, ..)| *rank);

    let acks = ranked.iter().rfind(|(.., java)| java.key == "acks");
    sorter.acks = acks.map(|(_, spring_key, java)| (java.line, spring_key.clone()));
    ranked.into_iter().map(|(.., java)| java).collect()
}

/// Translates one entry of a client library. Returns `None` for a key of librdkafka that sets
/// nothing in a run.
fn from_library(scope: Scope, entry: Property, sorter: &mut Sorter) -> Option<Property> {
    let Property { line, key, value } = &entry;
    if is_librdkafkas(key) {
        let kind = if is_among(LIBRDKAFKA_HARMLESS, key) {
            &mut sorter.harmless
        } else {
            &mut sorter.not_simulated
        };
        kind.insert(key.clone());
        return None;
    }

    let meant = sorter.client.map_or(key.as_str(), |client| client.key_in_own_file(scope, key));
    let Ok((java, plain)) = faultline_config::to_java(scope, meant, value) else {
        return Some(entry);
    };

    if java == "acks" {
        sorter.acks = Some((*line, key.clone()));
    }
    Some(Property { line: *line, key: java, value: plain })
}

/// Returns whether the entries configure Spring Boot's clients.
pub(crate) fn is_spring(entries: &[Property]) -> bool {
    entries.iter().any(|entry| entry.key.starts_with("spring.kafka."))
}

/// Returns whether the key is one of librdkafka that sets nothing in a run.
pub(super) fn is_librdkafkas(key: &str) -> bool {
    is_among(LIBRDKAFKA_HARMLESS, key) || is_among(LIBRDKAFKA_UNSIMULATED, key)
}

/// Returns the right spelling of a Kafka key that stands where Spring ignores it, or else an empty
/// text.
pub(super) fn hint(scope: Scope, key: &str) -> String {
    let meant =
        key.strip_prefix(&format!("spring.kafka.{scope}.")).map(|rest| rest.replace('-', "."));
    let meant = meant.filter(|meant| faultline_config::scopes_of(meant).contains(&scope));
    meant.map_or_else(String::new, |meant| {
        format!(" (did you mean `spring.kafka.{scope}.properties.{meant}`?)")
    })
}

/// Translates one entry. Of two entries for the same key, the one with the higher rank wins.
fn from_spring(scope: Scope, entry: Property, sorter: &mut Sorter) -> Option<(u8, Property)> {
    let whole = entry.key.replace(".[", ".").replace('[', ".").replace(']', "");
    let Some(rest) = whole.strip_prefix("spring.kafka.") else {
        // The application's code may pass its own keys on to the client.
        let lower = whole.to_lowercase();
        if lower.ends_with("acks") && super::matters(&lower) {
            return Some((0, entry));
        } else if lower.contains("kafka") && !lower.starts_with("logging.") {
            sorter.unknown.insert(whole);
        }
        return None;
    };

    let own = rest.strip_prefix(&format!("{scope}."));
    let name = own.unwrap_or(rest).replace(['-', '_'], "").to_lowercase();
    let row = SPRING.iter().find(|(spring_name, _)| *spring_name == name);
    let is_of_other_client = own.is_none() && is_among("producer.* consumer.*", rest);
    let mut value = with_defaults(&entry.value, ":");
    let is_defaulted = value != entry.value;

    // The client's own `properties` override Spring's keys, which override shared `properties`.
    let (rank, key) = if let Some(key) = own.unwrap_or(rest).strip_prefix("properties.") {
        (if own.is_some() { 2 } else { 0 }, key)
    } else if own.is_some()
        && let Some((_, key)) = row
    {
        value = plain_value(scope, key, value);
        (1, *key)
    } else if is_of_other_client || is_among(SPRING_HARMLESS, &name) {
        return None;
    } else if is_among("listener.* retry.* streams.*", rest) {
        if scope == Scope::Consumer {
            sorter.not_simulated.insert(whole);
        }
        return None;
    } else {
        (0, whole.as_str())
    };

    if is_defaulted && check(scope, key, &value).is_ok() {
        sorter.defaulted.insert(key.to_owned());
    }
    Some((rank, Property { line: entry.line, key: key.to_owned(), value }))
}

/// Converts `5s`, `PT5S`, `32KB` and `read-committed` to what Java's client gets.
fn plain_value(scope: Scope, key: &str, value: String) -> String {
    if check(scope, key, &value).is_ok() {
        return value;
    }

    let lower = value.to_lowercase();
    let text = lower.trim_start_matches("pt");
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(0));
    match (number.parse::<i64>(), UNITS.iter().find(|row| row.0 == unit.trim())) {
        (Ok(number), Some((_, factor))) => number.saturating_mul(*factor).to_string(),
        _ => lower.replace('-', "_"),
    }
}
