//! Record keys: which records compaction may remove, because a later one has the same key.

use faultline_trace::history::{EventType, HistoryEvent, MicroOp};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

/// Built from the sends and polls of a history. Looked up, never iterated.
#[derive(Default)]
pub struct Keys<'a> {
    /// By partition and value.
    records: FxHashMap<(&'a str, &'a Json), Keyed<'a>>,
    /// The highest known offset of each partition's record key.
    latest: FxHashMap<(&'a str, &'a str), i64>,
    /// Record keys with a send that may have been appended nobody knows where.
    uncertain: FxHashSet<(&'a str, &'a str)>,
}

struct Keyed<'a> {
    record_key: &'a str,
    is_tombstone: bool,
    offset: Option<i64>,
    has_failed: bool,
}

impl<'a> Keys<'a> {
    pub fn of(history: &'a [HistoryEvent]) -> Keys<'a> {
        let mut keys = Keys::default();
        for event in history {
            for op in event.ops() {
                match op {
                    MicroOp::Send { key, value, offset, record_key: Some(record_key), tombstone } => {
                        let (is_tombstone, has_failed) = (*tombstone, event.kind == EventType::Fail);
                        let keyed = Keyed { record_key, is_tombstone, offset: None, has_failed };
                        let known = keys.records.entry((key, value)).or_insert(keyed);
                        known.offset = known.offset.max(*offset);
                        known.has_failed |= has_failed;
                    }
                    MicroOp::Send { record_key: None, .. } => {}
                    MicroOp::Poll { records } => {
                        for (key, values) in records {
                            for (offset, value) in values {
                                if let Some(known) = keys.records.get_mut(&(key.as_str(), value)) {
                                    known.offset = known.offset.max(*offset);
                                }
                            }
                        }
                    }
                }
            }
        }
        for ((partition, _), Keyed { record_key, offset, has_failed, .. }) in &keys.records {
            match offset {
                Some(offset) => {
                    let latest = keys.latest.entry((partition, record_key)).or_insert(*offset);
                    *latest = *offset.max(latest);
                }
                None if !has_failed => drop(keys.uncertain.insert((partition, record_key))),
                None => {}
            }
        }
        keys
    }

    /// Whether a record from `next` on has the same key: compaction may have removed any copy of this one before.
    pub fn continues_from(&self, partition: &str, value: &Json, next: i64) -> bool {
        let latest = self.records.get(&(partition, value)).and_then(|of| self.latest.get(&(partition, of.record_key)));
        latest.is_some_and(|latest| next <= *latest)
    }

    /// Whether compaction may have removed a record: it is a tombstone, or a later record has its key.
    pub fn may_be_compacted(&self, partition: &str, value: &Json) -> bool {
        let Some(record) = self.records.get(&(partition, value)) else { return false };
        let place = (partition, record.record_key);
        let is_superseded = record.offset.is_some_and(|offset| self.latest.get(&place).is_some_and(|at| offset < *at));
        record.is_tombstone || is_superseded || self.uncertain.contains(&place)
    }
}
