//! Translates the client settings of Spring Boot (`KafkaProperties`) to Java's, and finds the
//! library that a file is for.

use faultline_config::{ClientProfile, Scope, check};

use super::{Entry, Sorter, is_among, with_defaults};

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
    topic.metadata.refresh.sparse topic.metadata.propagation.max.ms queue.buffering.max.messages \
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
    mut entries: Vec<Entry>,
    sorter: &mut Sorter,
) -> (Vec<Entry>, Defaults) {
    if matches!(scope, Scope::Broker | Scope::Topic) {
        return (entries, &[]);
    }
    if is_spring(&entries) {
        let translate =
            |entry: Entry| Some((entry.key.clone(), from_spring(scope, entry, sorter)?));
        let mut ranked: Vec<_> = entries.into_iter().filter_map(translate).collect();
        ranked.sort_by_key(|(_, (rank, _))| *rank);
        sorter.acks = ranked
            .iter()
            .rfind(|(_, (_, it))| it.key == "acks")
            .map(|(own, (_, it))| (it.line, own.clone()));
        // Spring's listener container commits by itself, unless the file says otherwise.
        let defaults: Defaults =
            if scope == Scope::Consumer { &[("enable.auto.commit", "false")] } else { &[] };
        return (ranked.into_iter().map(|(_, (_, entry))| entry).collect(), defaults);
    }
    entries.retain_mut(|Entry { line, key, value }| {
        if is_librdkafkas(key) {
            sorter.client = sorter.client.or(ClientProfile::named("librdkafka"));
            let kind = if is_among(LIBRDKAFKA_HARMLESS, key) {
                &mut sorter.harmless
            } else {
                &mut sorter.not_simulated
            };
            kind.insert(key.clone());
            return false;
        }
        sorter.client = sorter.client.or_else(|| ClientProfile::of_key(key));
        if let Ok((java, plain)) = faultline_config::to_java(scope, key, value) {
            // Only librdkafka has other words for the values of Java's keys.
            let is_foreign = java == *key && plain != *value && key != "acks";
            sorter.client =
                sorter.client.or(ClientProfile::named("librdkafka").filter(|_| is_foreign));
            if java == "acks" {
                sorter.acks = Some((*line, key.clone()));
            }
            (*key, *value) = (java, plain);
        }
        true
    });
    (entries, &[])
}

/// Returns whether the entries configure Spring Boot's clients.
pub fn is_spring(entries: &[Entry]) -> bool {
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
fn from_spring(scope: Scope, entry: Entry, sorter: &mut Sorter) -> Option<(u8, Entry)> {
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
    let row = SPRING.iter().find(|row| row.0 == name).filter(|_| own.is_some());
    let mut value = with_defaults(&entry.value, ":");
    let is_defaulted = value != entry.value;
    let (rank, key) = if let Some(key) = own.unwrap_or(rest).strip_prefix("properties.") {
        (if own.is_some() { 2 } else { 0 }, key)
    } else if let Some((_, key)) = row {
        value = plain_value(scope, key, value);
        (1, *key)
    } else if own.is_none() && is_among("producer.* consumer.*", rest)
        || is_among(SPRING_HARMLESS, &name)
    {
        return None;
    } else if is_among("listener.* retry.* streams.*", rest) {
        sorter.not_simulated.extend((scope == Scope::Consumer).then_some(whole));
        return None;
    } else {
        (0, whole.as_str())
    };
    if is_defaulted && check(scope, key, &value).is_ok() {
        sorter.defaulted.insert(key.to_owned());
    }
    Some((rank, Entry { line: entry.line, key: key.to_owned(), value }))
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
