//! How long acknowledged records stayed hidden from consumers.

use faultline_trace::history::{EventType, History, RecordMap};
use rustc_hash::FxHashMap;

/// The longest time from the acknowledgement of a record to the first poll that returned it, in
/// milliseconds. The time before that consumer began does not count.
pub fn read_delay(history: &History) -> u64 {
    let mut acked: RecordMap<Option<u64>> = RecordMap::default();
    let mut began: FxHashMap<i64, u64> = FxHashMap::default();
    let mut longest = 0;
    for event in history.iter() {
        let began = *began.entry(event.process).or_insert(event.time);
        if event.kind != EventType::Ok {
            continue;
        }
        for sent in event.sends() {
            *acked.entry(sent.key, sent.value, || None) = Some(event.time);
        }
        for (key, _, value) in event.polled() {
            let since = acked
                .find_mut(key, value)
                .and_then(Option::take)
                .map_or(event.time, |acked| acked.max(began));
            longest = longest.max(event.time - since);
        }
    }
    longest / 1_000_000
}
