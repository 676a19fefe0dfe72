//! What the coordinators say of transactions: when the last one of each producer ended in a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Ghost;
use super::waiting::{Disturbers, disturbed_within};
use crate::observe::{Observation, TransactionEvent};
use crate::protocol::TopicPartition;
use crate::trace::{TraceEvent, TraceKind};
use crate::world::Time;

/// Markers take a few round trips.
const MARKING_MAX: Duration = Duration::from_secs(30);
/// After a fault, a request and then a connection may still time out.
const AFTERMATH: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct TransactionGhost {
    /// `producer.id.expiration.ms`
    pub expiration: Duration,
    /// By transactional id: the producer, and when the outcome of its last transaction was decided.
    producers: BTreeMap<String, (i64, Time)>,
    /// When the outcome of a producer's last transaction in a partition was decided. Its marker is there, and no older.
    ended: BTreeMap<(TopicPartition, i64), Time>,
}

impl TransactionGhost {
    pub fn note(&mut self, at: Time, transactional_id: &str, event: &TransactionEvent) {
        match event {
            TransactionEvent::Initialized { producer_id, .. } => {
                self.producers.insert(transactional_id.to_owned(), (*producer_id, at));
            }
            TransactionEvent::Decided { .. } => {
                if let Some((_, decided_at)) = self.producers.get_mut(transactional_id) {
                    *decided_at = at;
                }
            }
            TransactionEvent::Marked { partitions } => {
                let Some((producer, decided_at)) = self.producers.get(transactional_id) else { return };
                self.ended.extend(partitions.iter().map(|partition| ((*partition, *producer), *decided_at)));
            }
            TransactionEvent::Added { .. } | TransactionEvent::AwaitsClock { .. } | TransactionEvent::Completed => {}
        }
    }

    /// The first of these producers that a leader must not have forgotten yet, and when its last transaction had ended.
    pub fn forgotten_early(&self, at: Time, partition: &TopicPartition, producers: &[i64]) -> Option<(i64, Time)> {
        let ended =
            producers.iter().filter_map(|producer| Some((*producer, *self.ended.get(&(*partition, *producer))?)));
        // A marker's timestamp is rounded down to a millisecond.
        ended.into_iter().find(|(_, ended_at)| at.since(*ended_at) + Duration::from_millis(1) <= self.expiration)
    }
}

impl Ghost {
    /// Once a transaction is decided, its markers must be written within [`MARKING_MAX`] without a fault. Until then the last
    /// stable offset stands still, and the producer cannot begin another transaction.
    pub fn check_markers(&mut self, at: Time, trace: &[TraceEvent]) {
        // By transactional id: the partitions that need a marker, and since when.
        let mut open: BTreeMap<&str, (BTreeSet<TopicPartition>, Option<Time>)> = BTreeMap::new();
        let mut waits = Vec::new();
        for TraceEvent { at, what, .. } in trace {
            let TraceKind::Observed(Observation::Transaction(id, event)) = what else { continue };
            let (unmarked, decided_at) = open.entry(id).or_default();
            // A coordinator that fails does not state its last decision, so the next transaction also ends the wait.
            if let TransactionEvent::Initialized { .. } | TransactionEvent::Completed = event {
                (*unmarked, *decided_at) = (BTreeSet::new(), None);
            }
            match event {
                TransactionEvent::Added { partitions, .. } => {
                    if decided_at.take().is_some() {
                        unmarked.clear();
                    }
                    unmarked.extend(partitions);
                }
                TransactionEvent::Decided { .. } => *decided_at = Some(*at),
                TransactionEvent::Marked { partitions } => {
                    let marked = partitions.iter().filter(|partition| unmarked.remove(partition));
                    waits.extend(marked.map(|partition| (id.as_str(), *partition, *decided_at, *at)));
                }
                TransactionEvent::Initialized { .. }
                | TransactionEvent::AwaitsClock { .. }
                | TransactionEvent::Completed => {}
            }
        }
        waits.extend(open.iter().flat_map(|(id, (unmarked, since))| unmarked.iter().map(|of| (*id, *of, *since, at))));
        for (id, partition, since, until) in waits {
            let Some(since) = since.filter(|since| until.since(*since) > MARKING_MAX) else { continue };
            let waited = until.since(since);
            if waited > MARKING_MAX + disturbed_within(trace, (since, until), Disturbers::All, AFTERMATH) {
                let detail = format!("a decided transaction of {id} waited {} s for its marker", waited.as_secs());
                self.violate("stuck-transaction", at, &partition, detail);
            }
        }
    }
}
