//! Measures how long sends were pending without a success, for `faultline check`. A history has no
//! wishes to send.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp, RecordMap};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

/// The pending sends of one key, and its current stretch without a success.
#[derive(Default)]
struct Partition {
    pending: usize,
    pending_since: Time,
    tried: Duration,
    stretches: Vec<Duration>,
}

impl Partition {
    fn stop_trying(&mut self, at: Time) {
        if self.pending > 0 {
            self.tried += at.since(self.pending_since);
            self.pending_since = at;
        }
    }

    fn succeed(&mut self) {
        let tried = std::mem::take(&mut self.tried);
        if !tried.is_zero() {
            self.stretches.push(tried);
        }
    }
}

/// Key -> the stretches between two successful sends (or the first attempt and the first success,
/// or the last success and the end). Without invocations nothing is known to be pending.
pub fn without_successful_send(history: &[HistoryEvent]) -> BTreeMap<&str, Vec<Duration>> {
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
                partition.succeed();
            }
        }
    }
    let end = Time::from_nanos(history.last().map_or(0, |event| event.time));
    for partition in partitions.values_mut() {
        partition.stop_trying(end);
        partition.succeed();
    }
    partitions.into_iter().map(|(key, partition)| (key.as_str(), partition.stretches)).collect()
}
