//! Measures the service that clients got: the latency of sends, pauses without a successful send, and the time in which
//! partitions were under-replicated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_judge::RunOutcome;
use faultline_judge::check::{self, Percentiles};
use faultline_protocol::BrokerId;
use faultline_protocol::observe::{ControllerEvent, Observation};
use faultline_trace::TraceKind;
use faultline_trace::history::{EventType, HistoryEvent, MicroOp, RecordMap};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;
use serde::Serialize;

use crate::player::Rates;

/// The pauses of the worst partition: more than a second in which sends waited and none succeeded.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Pauses {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub partition: String,
    pub count: u64,
    pub sum_ms: u64,
    pub longest_ms: u64,
}

impl Pauses {
    pub fn of(history: &[HistoryEvent], linger: Duration) -> Pauses {
        Pauses::worst(Pauses::of_partitions(history, linger))
    }

    pub(crate) fn worst(partitions: Vec<Pauses>) -> Pauses {
        partitions.into_iter().max_by_key(|pauses| pauses.sum_ms).unwrap_or_default()
    }

    /// The pauses of each partition that has any.
    pub(crate) fn of_partitions(history: &[HistoryEvent], linger: Duration) -> Vec<Pauses> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let pauses = check::pauses(history, linger).into_iter().map(|(partition, pauses)| Pauses {
            partition: partition.to_owned(),
            count: pauses.len() as u64,
            sum_ms: ms(pauses.iter().map(|pause| pause.tried).sum()),
            longest_ms: pauses.iter().map(|pause| ms(pause.tried)).max().unwrap_or(0),
        });
        pauses.collect()
    }
}

/// The time from the application's send to its acknowledgement, in milliseconds.
pub fn produce_latency(outcome: &RunOutcome) -> Option<Percentiles> {
    Percentiles::of(latencies(outcome).into_iter().map(|(.., took)| took).collect())
}

/// The longest time from the acknowledgement of a record to the first poll that returned it, in milliseconds. The time
/// before that consumer began does not count.
pub fn read_delay(history: &[HistoryEvent]) -> u64 {
    let mut acked: RecordMap<Option<u64>> = RecordMap::default();
    let mut began: FxHashMap<i64, u64> = FxHashMap::default();
    let mut longest = 0;
    for event in history {
        let began = *began.entry(event.process).or_insert(event.time);
        for op in event.ops().iter().filter(|_| event.kind == EventType::Ok) {
            match op {
                MicroOp::Send { key, value, .. } => *acked.entry(*key, value, || None) = Some(event.time),
                MicroOp::Poll { records } => {
                    for (key, (_, value)) in records.iter().flat_map(|(key, of)| of.iter().map(move |r| (key, r))) {
                        let acked = acked.find_mut(*key, value).and_then(Option::take);
                        let since = acked.map_or(event.time, |acked| acked.max(began));
                        longest = longest.max(event.time - since);
                    }
                }
            }
        }
    }
    longest / 1_000_000
}

/// Returns the partition, the time and the latency of each acknowledgement, in nanoseconds. Records of the past do not
/// count.
pub fn latencies(outcome: &RunOutcome) -> Vec<(Name, u64, u64)> {
    let past = outcome.history.partition_point(|event| event.time < outcome.started_at.as_nanos());
    let history = &outcome.history[past..];
    let mut sent: RecordMap<Option<u64>> = RecordMap::with_capacity(history.len() / 2);
    let mut took = Vec::with_capacity(history.len() / 2);
    for event in history {
        for op in event.ops() {
            let MicroOp::Send { key, value, .. } = op else { continue };
            let sent = sent.entry(*key, value, || None);
            match event.kind {
                EventType::Invoke => *sent = Some(event.time),
                EventType::Ok => took.extend(sent.take().map(|at| (*key, event.time, event.time - at))),
                EventType::Fail | EventType::Info => {}
            }
        }
    }
    took
}

/// Counts sends, acknowledgements and losses over the whole run, in intervals of length `part`.
pub fn rates(outcome: &RunOutcome, lost_at: &[Time], part: Duration) -> Rates {
    let length = outcome.ended_at.since(outcome.started_at).as_nanos() as u64;
    let part = (part.as_nanos() as u64).max(1);
    let parts = length.div_ceil(part).max(1) as usize;
    let place = |at: u64| ((at.saturating_sub(outcome.started_at.as_nanos()) / part) as usize).min(parts - 1);
    let none = || vec![0; parts];
    let mut rates = Rates { part: part / 1000, sent: none(), acked: none(), lost: none(), p99_ms: none() };
    for event in outcome.history.iter().filter(|event| event.kind == EventType::Invoke) {
        let sends = event.ops().iter().filter(|op| matches!(op, MicroOp::Send { .. })).count();
        rates.sent[place(event.time)] += sends as u64;
    }
    for at in lost_at {
        rates.lost[place(at.as_nanos())] += 1;
    }
    let mut took = vec![Vec::new(); parts];
    for (_, at, latency) in latencies(outcome) {
        took[place(at)].push(latency);
    }
    for (part, took) in took.into_iter().enumerate() {
        rates.acked[part] = took.len() as u64;
        rates.p99_ms[part] = Percentiles::of(took).map_or(0, |spread| spread.p99.round() as u64);
    }
    rates
}

/// The controller's view of a partition.
pub struct Replication<'a> {
    pub topic: &'a str,
    pub isr: &'a [BrokerId],
    pub replicas: &'a [BrokerId],
}

/// The time spans in which `matches` held for at least one partition.
pub fn spans(outcome: &RunOutcome, matches: impl Fn(&Replication<'_>) -> bool) -> Vec<(Time, Time)> {
    let mut partitions: BTreeMap<&str, bool> = BTreeMap::new();
    let (mut since, mut spans): (Option<Time>, Vec<(Time, Time)>) = (None, Vec::new());
    for event in &outcome.trace {
        let TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged {
            partition,
            isr,
            replicas,
            ..
        })) = &event.what
        else {
            continue;
        };
        let of = Replication { topic: partition.topic.as_str(), isr, replicas };
        partitions.insert(partition.name.as_str(), matches(&of));
        match (since, partitions.values().any(|is_match| *is_match)) {
            (None, true) => since = Some(event.at),
            (Some(from), false) => {
                spans.push((from, event.at));
                since = None;
            }
            _ => {}
        }
    }
    spans.extend(since.map(|from| (from, outcome.ended_at)));
    spans
}

/// The time in which at least one partition of `topics` was under-replicated, according to the controller.
pub fn under_replicated(outcome: &RunOutcome, topics: &BTreeSet<&str>) -> Duration {
    let is_under = |of: &Replication<'_>| topics.contains(of.topic) && of.isr.len() < of.replicas.len();
    spans(outcome, is_under).into_iter().map(|(from, to)| to.since(from)).sum()
}
