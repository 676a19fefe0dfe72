//! Decides whether retention can have removed the records that a history misses.
//!
//! Nearly every topic has a limit, so a limit alone allows nothing. The history must show that a
//! record can have been old enough, or its log large enough, when a consumer missed it.

use std::collections::BTreeMap;

use faultline_protocol::topic_of;
use faultline_trace::history::{EventType, HistoryConfig, HistoryEvent, MicroOp};
use faultline_world::name::Name;
use serde_json::Value;

use super::{Anomalies, Anomaly, Evidence, GroupMetrics, LostLatest, LostWrite, Unseen};

/// The default of a topic's `max.message.bytes`.
const MESSAGE_BYTES_MAX: u64 = 1_048_588;
const NANOS_PER_MS: u64 = 1_000_000;

/// Whether retention can have removed a record. For several records, the greatest value counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Expiry {
    Possible,
    /// Only its age could explain it, and the history has no times.
    NeedsTimes,
    Impossible,
}

/// The retention of one topic.
struct Limits {
    ms: Option<u64>,
    bytes: Option<u64>,
    message_bytes: u64,
}

/// A record that a consumer has missed. Times are in nanoseconds.
struct Missed {
    offset: Option<i64>,
    /// `None` if it was sent before the history began.
    sent_at: Option<u64>,
    missed_at: u64,
}

/// What the history shows of one partition.
#[derive(Default)]
struct Log {
    /// The first time at which each value was sent, by its JSON.
    sent_at: BTreeMap<String, u64>,
    /// The JSON of the value at each known offset.
    values: BTreeMap<i64, String>,
    /// Each new highest offset that was read, with the time: by each group, and by anybody.
    reads: BTreeMap<Option<Name>, Vec<(i64, u64)>>,
}

/// The logs and the times of a history.
struct Logs {
    by_key: BTreeMap<Name, Log>,
    /// The time of each operation, by its index.
    times: BTreeMap<u64, u64>,
    end: u64,
}

/// Returns, for each topic with a limit and each anomaly of missing records, whether retention
/// explains all its cases. `is_dated` says that every send and poll has a time.
pub fn expiries(
    config: &HistoryConfig,
    events: &[HistoryEvent],
    is_dated: bool,
    anomalies: &Anomalies,
    groups: &[GroupMetrics],
) -> BTreeMap<(String, Anomaly), Expiry> {
    // Most histories miss nothing, and need no logs.
    let logs = std::cell::LazyCell::new(|| Logs::of(events));
    let mut of_topics = BTreeMap::new();
    let mut expiries = BTreeMap::new();

    let mut add = |key: &str, anomaly: Anomaly, find: &dyn Fn(&Log) -> Missed| {
        let topic = topic_of(key).to_owned();
        let limits = of_topics.entry(topic.clone());
        let limits = limits.or_insert_with(|| Limits::of(&config.of_topic(&topic)));
        let Some(limits) = limits else { return };
        let Some(log) = logs.by_key.get(&Name::of(key)) else { return };

        let expiry = limits.expiry(log, &find(log), is_dated);
        let worst = expiries.entry((topic, anomaly)).or_insert(expiry);
        *worst = expiry.max(*worst);
    };

    for (anomaly, cases) in anomalies.iter() {
        for case in cases {
            match case {
                Evidence::LostWrite(LostWrite { key, value, offset, .. })
                | Evidence::Unseen(Unseen { key, value, offset, .. }) => {
                    add(key, anomaly, &|log| log.unread(value, *offset, logs.end));
                }
                Evidence::LostLatest(LostLatest { key, value, offset, .. }) => {
                    add(key, anomaly, &|log| log.unread(value, Some(*offset), logs.end));
                }
                Evidence::Jump(jump) if anomaly == Anomaly::PollSkip => {
                    let Some(to) = jump.offsets[1] else { continue };
                    let Some(&poll) = jump.operations.last() else { continue };
                    add(&jump.key, anomaly, &|log| log.last_before(to, logs.time_of(poll)));
                }
                Evidence::CommittedTooFar(commit) => add(&commit.key, anomaly, &|log| {
                    log.last_before(commit.committed, logs.time_of(commit.operation))
                }),
                Evidence::Jump(_)
                | Evidence::Duplicate(_)
                | Evidence::InconsistentOffsets(_)
                | Evidence::AbortedRead(_)
                | Evidence::PrecommittedRead(_)
                | Evidence::Phantom(_)
                | Evidence::Cycle(_)
                | Evidence::TombstoneMissed(_) => {}
            }
        }
    }

    for group in groups {
        let reader = Some(Name::of(&group.group));
        for &(key, offset) in &group.all_skipped {
            add(key.as_str(), group.skip_anomaly(), &|log| {
                let missed_at = log.passed_at(reader, offset).unwrap_or(logs.end);
                log.last_before(offset + 1, missed_at)
            });
        }
    }
    expiries
}

impl Limits {
    /// Returns `None` if the topic has no limit.
    fn of(config: &HistoryConfig) -> Option<Limits> {
        let limit = |key: &str| config.number(key).and_then(|limit| u64::try_from(limit).ok());
        let ms = limit("retention_ms");
        let bytes = limit("retention_bytes");
        if ms.is_none() && bytes.is_none() {
            return None;
        }

        let message_bytes = limit("max_message_bytes").unwrap_or(MESSAGE_BYTES_MAX);
        Some(Limits { ms, bytes, message_bytes })
    }

    fn expiry(&self, log: &Log, missed: &Missed, is_dated: bool) -> Expiry {
        // Kafka deletes a segment only if the later ones still have `retention.bytes`
        // (`UnifiedLog.deleteRetentionSizeBreachedSegments`).
        let later_bytes = log.records_after(missed.offset).saturating_mul(self.message_bytes);
        if self.bytes.is_some_and(|limit| later_bytes >= limit) {
            return Expiry::Possible;
        }

        let Some(limit_ms) = self.ms else { return Expiry::Impossible };
        let Some(sent_at) = missed.sent_at else { return Expiry::Possible };
        if !is_dated {
            return Expiry::NeedsTimes;
        }

        let age_ms = missed.missed_at.saturating_sub(sent_at) / NANOS_PER_MS;
        if age_ms >= limit_ms { Expiry::Possible } else { Expiry::Impossible }
    }
}

impl Logs {
    fn of(events: &[HistoryEvent]) -> Logs {
        let mut groups = BTreeMap::new();
        for event in events {
            if let Some(group) = event.group {
                groups.insert(event.process, group);
            }
        }

        let mut in_order: Vec<&HistoryEvent> = events.iter().collect();
        in_order.sort_by_key(|event| event.time);

        let mut logs = Logs { by_key: BTreeMap::new(), times: BTreeMap::new(), end: 0 };
        for event in in_order {
            logs.times.insert(event.index, event.time);
            logs.end = event.time;
            logs.add_sends(event);
            if event.kind == EventType::Ok {
                logs.add_polls(event, groups.get(&event.process).copied());
            }
        }
        logs
    }

    fn add_sends(&mut self, event: &HistoryEvent) {
        for op in event.ops() {
            let MicroOp::Send { key, value, offset, .. } = op else { continue };
            let log = self.by_key.entry(*key).or_default();
            log.sent_at.entry(value.to_string()).or_insert(event.time);
            if let Some(offset) = offset {
                log.values.insert(*offset, value.to_string());
            }
        }
    }

    fn add_polls(&mut self, event: &HistoryEvent, group: Option<Name>) {
        for (key, offset, value) in event.polled() {
            let Some(offset) = offset else { continue };
            let log = self.by_key.entry(key).or_default();
            log.values.entry(offset).or_insert_with(|| value.to_string());

            for reader in [None, group] {
                let reads = log.reads.entry(reader).or_default();
                if reads.last().is_none_or(|&(highest, _)| offset > highest) {
                    reads.push((offset, event.time));
                }
            }
        }
    }

    fn time_of(&self, operation: u64) -> u64 {
        self.times.get(&operation).copied().unwrap_or(self.end)
    }
}

impl Log {
    /// A record that nobody has read. If no poll has passed it, it was missed at the `end`.
    fn unread(&self, value: &Value, offset: Option<i64>, end: u64) -> Missed {
        let sent_at = self.sent_at.get(&value.to_string()).copied();
        let passed_at = offset.and_then(|offset| self.passed_at(None, offset));
        Missed { offset, sent_at, missed_at: passed_at.unwrap_or(end) }
    }

    /// The last known record before `offset`. Retention removes a log from its start, so it has
    /// removed the earlier records if it has removed this one.
    fn last_before(&self, offset: i64, missed_at: u64) -> Missed {
        let last = self.values.range(..offset).next_back();
        let sent_at = last.and_then(|(_, value)| self.sent_at.get(value)).copied();
        Missed { offset: last.map(|(offset, _)| *offset), sent_at, missed_at }
    }

    /// The time at which `reader` first got a record after `offset`.
    fn passed_at(&self, reader: Option<Name>, offset: i64) -> Option<u64> {
        let reads = self.reads.get(&reader)?;
        let first = reads.partition_point(|&(read, _)| read <= offset);
        reads.get(first).map(|&(_, time)| time)
    }

    /// The most records that the history shows after `offset`.
    fn records_after(&self, offset: Option<i64>) -> u64 {
        match (offset, self.values.last_key_value()) {
            (Some(offset), Some((&highest, _))) => highest.max(offset).abs_diff(offset),
            _ => self.sent_at.len().max(self.values.len()) as u64,
        }
    }
}
