//! The records of compacted topics that a later record has replaced.

use faultline_protocol::topic_of;
use faultline_trace::history::{EventType, History, Operation, SentRecord};
use faultline_world::name::Name;
use indexmap::IndexMap;
use rustc_hash::{FxHashMap, FxHashSet};

use super::ClusterState;

/// The records that the final read lacks, and whose key has a later record.
#[derive(Default)]
pub struct Superseded {
    replaced: FxHashSet<(Name, i64)>,
}

impl Superseded {
    pub fn of(state: &ClusterState, history: &History) -> Superseded {
        let compacted = Vec::from_iter(state.settings.compacted_topics());
        if compacted.is_empty() {
            return Superseded::default();
        }
        let compacts = |partition: &str| compacted.contains(&topic_of(partition));
        // Each record has its key, and its offset if a client has learned it.
        let mut records: IndexMap<(Name, u64), (&str, Option<i64>)> = IndexMap::new();
        let mut latest: FxHashMap<(Name, &str), i64> = FxHashMap::default();
        let mut note = |partition, key, offset: i64| {
            latest.entry((partition, key)).and_modify(|at| *at = offset.max(*at)).or_insert(offset);
        };
        for operation in history.iter() {
            for SentRecord { key, value, offset, record_key, tombstone } in operation.sends() {
                let Some(record_key) = record_key.filter(|_| compacts(&key)) else { continue };
                records.extend(value.as_u64().map(|value| ((key, value), (record_key, offset))));
                // A tombstone may be gone before anybody reads it.
                if tombstone && matches!(operation.kind, EventType::Ok | EventType::Info) {
                    note(key, record_key, offset.unwrap_or(i64::MAX));
                }
            }
            for (key, offset, value) in operation.polled() {
                let record = value.as_u64().and_then(|value| records.get(&(key, value)));
                if let Some((record, offset)) = record.zip(offset) {
                    note(key, record.0, offset);
                }
            }
        }
        let is_final = |event: &Operation<'_>| {
            state.final_read.is_some_and(|read| read.0 <= event.after_event)
        };
        let kept: FxHashSet<_> = history
            .iter()
            .filter(is_final)
            .flat_map(Operation::polled)
            .map(|(key, offset, _)| (key, offset))
            .collect();
        let replaced = records.iter().filter_map(|((partition, _), (key, offset))| {
            let is_replaced = *offset < latest.get(&(*partition, *key)).copied()
                && !kept.contains(&(*partition, *offset));
            is_replaced.then_some((*partition, (*offset)?))
        });
        Superseded { replaced: replaced.collect() }
    }

    /// Whether the record is gone, and a later one has its key. A consumer of a compacted topic
    /// does not miss it.
    pub fn is_replaced(&self, partition: Name, offset: i64) -> bool {
        self.replaced.contains(&(partition, offset))
    }
}
