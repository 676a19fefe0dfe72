//! What the coordinators say of transactions, compared with the markers in the logs and with the producers' timeouts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_protocol::coordinators::TRANSACTION_TOPIC;
use faultline_protocol::observe::{EndedBy, Observation, TransactionEvent};
use faultline_protocol::{Offset, TopicPartition};
use faultline_trace::{TraceEvent, TraceKind};
use faultline_world::Time;

use super::waiting::{Disturbers, calm_within};
use super::{Breach, Ghost, Machine};

/// Markers take a few round trips.
const MARKING_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct TransactionGhost {
    /// `producer.id.expiration.ms`
    pub expiration: Duration,
    /// `transaction.timeout.ms` by transactional id, the shortest if several producers share one.
    pub timeouts: BTreeMap<String, Duration>,
    /// By transactional id: the partitions of its open or decided transaction that have not confirmed a marker.
    unmarked: BTreeMap<String, (BTreeSet<TopicPartition>, Stage)>,
    /// The lowest offset of a marker for a producer's last transaction in a partition.
    markers: BTreeMap<(TopicPartition, i64), Offset>,
    /// By transactional id: the producer, and when the outcome of its last transaction was decided.
    producers: BTreeMap<String, (i64, Time)>,
    /// When the outcome of a producer's last transaction in a partition was decided. Its marker is there, and no older.
    ended: BTreeMap<(TopicPartition, i64), Time>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    #[default]
    Open,
    Decided,
}

impl TransactionGhost {
    pub(super) fn marker_written(&mut self, partition: &TopicPartition, producer_id: i64, offset: Offset) {
        let lowest = self.markers.entry((*partition, producer_id)).or_insert(offset);
        *lowest = offset.min(*lowest);
    }

    fn note(&mut self, at: Time, transactional_id: &str, event: &TransactionEvent) {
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
    /// A transaction times out only after `transaction.timeout.ms`, and is completed only when all its markers are committed.
    pub(super) fn observe_transaction(&mut self, at: Time, machine: Machine, id: &str, event: &TransactionEvent) {
        // A deposed coordinator may speak of a transaction that ended long ago.
        if self.coordinator_log(TRANSACTION_TOPIC, id).is_some_and(|log| !log.is_led_by(machine)) {
            self.transactions.unmarked.remove(id);
            return self.transactions.note(at, id, event);
        }
        let TransactionGhost { timeouts, unmarked, markers, producers, .. } = &mut self.transactions;
        let mut lacking = None;
        match event {
            TransactionEvent::Added { producer_id, partitions, begins, .. } => {
                let (known, stage) = unmarked.entry(id.to_owned()).or_default();
                if std::mem::take(stage) == Stage::Decided || *begins {
                    known.clear();
                }
                for partition in partitions.iter().filter(|partition| known.insert(**partition)) {
                    markers.remove(&(*partition, *producer_id));
                }
            }
            TransactionEvent::Decided { by, .. } => {
                let stage = unmarked.get_mut(id).map(|(_, stage)| std::mem::replace(stage, Stage::Decided));
                // It began after the one before was decided. Timestamps are whole milliseconds.
                let age = producers.get(id).map(|(_, before)| at.since(*before) + Duration::from_millis(1));
                let is_early = age.zip(timeouts.get(id)).is_some_and(|(age, timeout)| age < *timeout);
                if *by == EndedBy::Timeout && stage == Some(Stage::Open) && is_early && !self.moves_clocks {
                    let breach = Breach::TimedOutEarly { transactional_id: id.to_owned() };
                    self.violate(at, TopicPartition::new(TRANSACTION_TOPIC, 0), breach);
                }
            }
            TransactionEvent::Marked { partitions } => {
                if let Some((known, _)) = unmarked.get_mut(id) {
                    known.retain(|partition| !partitions.contains(partition));
                }
                lacking = partitions.iter().copied().find(|partition| {
                    let marker = producers.get(id).and_then(|(producer, _)| markers.get(&(*partition, *producer)));
                    marker.zip(self.partitions.get(partition)).is_some_and(|(at, of)| *at >= of.true_high_watermark)
                });
            }
            TransactionEvent::Completed => {
                let decided = unmarked.remove(id).filter(|(_, stage)| *stage == Stage::Decided);
                lacking = decided.and_then(|(known, _)| known.first().copied());
            }
            TransactionEvent::Initialized { .. } => drop(unmarked.remove(id)),
            TransactionEvent::AwaitsClock { .. } => {}
        }
        if let Some(partition) = lacking {
            self.violate(at, partition, Breach::MarkerNotAwaited { transactional_id: id.to_owned() });
        }
        self.transactions.note(at, id, event);
    }

    /// Once a transaction is decided, its markers must be written within `MARKING_MAX` without a fault. Until then the last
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
            if calm_within(trace, (since, until), Disturbers::All) > MARKING_MAX {
                let (transactional_id, seconds) = (id.to_owned(), waited.as_secs());
                self.violate(at, partition, Breach::MarkerLate { transactional_id, seconds });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use faultline_protocol::observe::LogEvent;

    use super::*;

    fn orders() -> TopicPartition {
        TopicPartition::new("orders", 0)
    }

    /// A transaction that began at once is decided after so many seconds. Then `after` happens.
    fn violations(seconds: u64, by: EndedBy, high_watermark: i64, after: &[TransactionEvent]) -> Vec<&'static str> {
        let mut ghost = Ghost::default();
        ghost.transactions.timeouts.insert("job".to_owned(), Duration::from_secs(10));
        ghost.partition_mut(&orders()).true_high_watermark = Offset(high_watermark);
        let of_job = |event| Observation::Transaction("job".to_owned(), event);
        let (producer_id, producer_epoch, partitions) = (7, 0, vec![orders()]);
        let initialized = TransactionEvent::Initialized { producer_id, producer_epoch };
        for event in [initialized, TransactionEvent::Added { producer_id, producer_epoch, partitions, begins: true }] {
            ghost.observe(Time::ZERO, "broker-1".into(), &of_job(event));
        }
        let marker = LogEvent::TransactionEnded { offset: Offset(5), producer_id, is_commit: false };
        let decided = [of_job(TransactionEvent::Decided { is_commit: false, by }), Observation::Log(orders(), marker)];
        for observation in decided.into_iter().chain(after.iter().cloned().map(of_job)) {
            ghost.observe(Time::from_millis(seconds * 1_000), "broker-1".into(), &observation);
        }
        ghost.violations.iter().map(|violation| violation.name).collect()
    }

    #[test]
    fn a_transaction_gets_its_whole_timeout() {
        assert_eq!(violations(9, EndedBy::Timeout, 0, &[]), ["timed-out-early"]);
        assert!(violations(10, EndedBy::Timeout, 0, &[]).is_empty());
        assert!(violations(9, EndedBy::Successor, 0, &[]).is_empty());
    }

    #[test]
    fn a_transaction_is_completed_when_its_markers_are_committed() {
        let ends = [TransactionEvent::Marked { partitions: vec![orders()] }, TransactionEvent::Completed];
        assert!(violations(1, EndedBy::Producer, 6, &ends).is_empty());
        assert_eq!(violations(1, EndedBy::Producer, 5, &ends), ["marker-not-awaited"]);
        assert_eq!(violations(1, EndedBy::Producer, 6, &ends[1..]), ["marker-not-awaited"]);
    }
}
