//! How long acknowledged records stayed hidden from consumers.

use faultline_trace::history::{EventType, History, RecordMap};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

/// The time from the acknowledgement of a record to the first poll that returned it. The time
/// before that consumer began does not count.
#[derive(Clone, Copy, Debug)]
pub struct ReadDelay {
    /// The consumer's process in the history.
    pub process: i64,
    pub partition: Name,
    pub from: Time,
    pub until: Time,
}

/// The longest such time in each partition in which a record has waited, the latest first.
pub fn longest_read_delays(history: &History) -> Vec<ReadDelay> {
    let mut longest: FxHashMap<Name, ReadDelay> = FxHashMap::default();
    visit_read_delays(history, |delay| {
        let known = longest.get(&delay.partition).map(|known| known.until.since(known.from));
        if delay.until.since(delay.from) > known.unwrap_or_default() {
            longest.insert(delay.partition, delay);
        }
    });

    let mut all = Vec::from_iter(longest.into_values());
    all.sort_by_key(|delay| (std::cmp::Reverse(delay.until), delay.partition.as_str()));
    all
}

/// Calls `visit` with the delay of each record that was read.
pub fn visit_read_delays(history: &History, mut visit: impl FnMut(ReadDelay)) {
    // The time of each record's acknowledgement, until the first poll takes it out.
    let mut acked: RecordMap<Option<u64>> = RecordMap::default();
    let mut process_starts: FxHashMap<i64, u64> = FxHashMap::default();

    for event in history.iter() {
        let began = *process_starts.entry(event.process).or_insert(event.time);
        if event.kind != EventType::Ok {
            continue;
        }

        for sent in event.sends() {
            *acked.entry(sent.key, sent.value, || None) = Some(event.time);
        }

        for (key, _, value) in event.polled() {
            let Some(acked_at) = acked.find_mut(key, value).and_then(Option::take) else {
                continue;
            };
            let from = Time::from_nanos(acked_at.max(began));
            let until = Time::from_nanos(event.time);
            visit(ReadDelay { process: event.process, partition: key, from, until });
        }
    }
}
