//! Measures the time without a successful send, per key.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp, RecordMap};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

/// A time without a successful send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outage {
    /// The time of the first send that had to wait, or of the last success before it.
    pub since: Time,
    /// The time of the next success, or the end of the history.
    pub until: Time,
    /// The total time during which at least one send was pending.
    pub tried: Duration,
}

/// A longer wait for a successful send counts as a pause. The limit is well above a linger, a round trip and one retry
/// back-off, and well below the shortest failover.
pub const PAUSE_BEYOND: Duration = Duration::from_secs(1);

/// The stretches longer than [`PAUSE_BEYOND`] in which sends were pending and none succeeded, by key. A producer
/// may hold a record back for `linger` without any pause.
pub fn pauses(history: &[HistoryEvent], linger: Duration) -> BTreeMap<&str, Vec<Outage>> {
    let mut pauses = without_successful_send(history);
    for stretches in pauses.values_mut() {
        stretches.retain(|stretch| stretch.tried > PAUSE_BEYOND.max(linger * 2));
    }
    pauses.retain(|_, stretches| !stretches.is_empty());
    pauses
}

/// The pending sends of one key, and its current stretch without a success.
#[derive(Default)]
struct Partition {
    pending: usize,
    pending_since: Time,
    tried: Duration,
    since: Option<Time>,
    stretches: Vec<Outage>,
}

impl Partition {
    fn stop_trying(&mut self, at: Time) {
        if self.pending > 0 {
            self.since.get_or_insert(self.pending_since);
            self.tried += at.since(self.pending_since);
            self.pending_since = at;
        }
    }

    fn succeed(&mut self, at: Time) {
        let tried = std::mem::take(&mut self.tried);
        let since = self.since.take().unwrap_or(at);
        if !tried.is_zero() {
            self.stretches.push(Outage { since, until: at, tried });
        }
    }
}

/// Key -> the stretches between two successful sends (or the first attempt and the first success, or the last
/// success and the end). Without invocations nothing is known to be pending.
pub fn without_successful_send(history: &[HistoryEvent]) -> BTreeMap<&str, Vec<Outage>> {
    let mut partitions: FxHashMap<Name, Partition> = FxHashMap::default();
    let mut is_pending = RecordMap::with_capacity(history.len() / 2);
    // A transaction lasts as long as its application wants.
    for event in history.iter().filter(|event| event.f != Function::Txn) {
        let at = Time::from_nanos(event.time);
        for op in event.ops() {
            let MicroOp::Send { key, value, .. } = op else { continue };
            let partition = partitions.entry(*key).or_default();
            partition.stop_trying(at);
            if partition.pending == 0 {
                partition.pending_since = at;
            }
            let begins = event.kind == EventType::Invoke;
            let was_pending = std::mem::replace(is_pending.entry(*key, value, || false), begins);
            partition.pending = partition.pending + usize::from(begins) - usize::from(was_pending);
            if event.kind == EventType::Ok {
                partition.succeed(at);
            }
        }
    }
    let end = Time::from_nanos(history.last().map_or(0, |event| event.time));
    for partition in partitions.values_mut() {
        partition.stop_trying(end);
        partition.succeed(end);
    }
    partitions.into_iter().map(|(key, partition)| (key.as_str(), partition.stretches)).collect()
}
