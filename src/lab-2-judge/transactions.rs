//! Transactions that older settings let end wrongly, or never.
//!
//! Under `transaction.version` 0 a producer keeps its epoch from one transaction to the next. So a late copy of an EndTxn
//! request can end a later transaction (KAFKA-17754). And without `transaction.partition.verification.enable` a leader
//! appends a late batch although its transaction is over, which opens one that nobody will end (KAFKA-14402).

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::coordinators::BUMPS_EPOCH;
use faultline_protocol::observe::{EndedBy, LogEvent, Observation, ResponseEvent, TransactionEvent};
use faultline_protocol::{ErrorCode, TopicPartition};
use faultline_scenario::Variant;
use faultline_trace::{TraceEvent, TraceKind, TransactionCall};
use faultline_world::Time;
use faultline_world::name::Name;

use super::Cause;

/// The transaction that an application has begun last.
#[derive(Default)]
struct Begun {
    producer: Option<Name>,
    records: Vec<(Name, u64)>,
    /// Whether the producer has asked to commit it or to abort it.
    wants_commit: Option<bool>,
    /// The coordinator decided how it ends before the application did.
    is_misjudged: bool,
}

#[derive(Default)]
pub(super) struct Transactions {
    /// Records of transactions that ended before their applications asked for it.
    misjudged: BTreeSet<(Name, u64)>,
    /// Partitions with a batch whose transaction was over, or did not have them.
    late: BTreeSet<Name>,
    /// Records that a leader appended after their transaction had been aborted, so that they became part of the next one.
    strays: BTreeSet<(Name, u64)>,
    /// `transaction.partition.verification.enable`
    verifies: bool,
    /// When a leader last rejected a batch as out of sequence.
    out_of_sequence_at: Option<Time>,
    /// When a leader last rejected a batch that is larger than a segment.
    too_large_at: Option<Time>,
    /// When an application first had to abort a transaction that it was committing.
    commit_failed_at: Option<Time>,
}

impl Transactions {
    /// Looks only for what the settings allow.
    pub fn of(variant: &Variant, trace: &[TraceEvent]) -> Transactions {
        let config = &variant.cluster.config;
        let is_too_large = |event: &&TraceEvent| match &event.what {
            TraceKind::Observed(Observation::Response(_, ResponseEvent::Refused { error_code })) => {
                *error_code == ErrorCode::RecordListTooLarge.code()
            }
            _ => false,
        };
        let too_large_at =
            variant.has_transactions().then(|| trace.iter().rfind(is_too_large)).flatten().map(|event| event.at);
        let mut transactions = Transactions { too_large_at, ..Transactions::default() };
        if config.transactions.transaction_version < BUMPS_EPOCH && variant.has_transactions() {
            transactions.find_misjudged(trace);
            transactions.verifies = config.log.transaction_verification;
            transactions.find_late(trace);
            if transactions.verifies {
                transactions.late.clear();
            }
        }
        transactions
    }

    fn find_misjudged(&mut self, trace: &[TraceEvent]) {
        let mut begun: BTreeMap<Name, Begun> = BTreeMap::new();
        for event in trace {
            match &event.what {
                TraceKind::Transaction { id, call: TransactionCall::Begin } => {
                    let next = Begun { producer: Some(event.machine), ..Begun::default() };
                    self.note(begun.insert(*id, next));
                }
                TraceKind::Transaction { id, call: call @ (TransactionCall::CommitSent | TransactionCall::Abort) } => {
                    begun.entry(*id).or_default().wants_commit = Some(*call == TransactionCall::CommitSent);
                }
                TraceKind::Sent { partition, value } => {
                    let own = begun.values_mut().find(|begun| begun.producer == Some(event.machine));
                    own.into_iter().for_each(|begun| begun.records.push((*partition, *value)));
                }
                TraceKind::Observed(Observation::Transaction(
                    id,
                    TransactionEvent::Decided { by: EndedBy::Producer, is_commit },
                )) => {
                    let begun = begun.entry(Name::of(id)).or_default();
                    begun.is_misjudged |= begun.wants_commit != Some(*is_commit);
                }
                _ => {}
            }
        }
        begun.into_values().for_each(|begun| self.note(Some(begun)));
    }

    fn note(&mut self, begun: Option<Begun>) {
        self.misjudged.extend(begun.into_iter().filter(|begun| begun.is_misjudged).flat_map(|begun| begun.records));
    }

    fn find_late(&mut self, trace: &[TraceEvent]) {
        // The partitions of each producer's open transaction.
        let mut open: BTreeMap<i64, BTreeSet<TopicPartition>> = BTreeMap::new();
        let mut producers: BTreeMap<&str, i64> = BTreeMap::new();
        let (mut sent, mut committing) = (BTreeMap::new(), BTreeSet::new());
        let (mut begun, mut aborted) = (BTreeMap::new(), BTreeMap::new());
        for event in trace {
            match &event.what {
                TraceKind::Observed(Observation::Response(_, ResponseEvent::OutOfSequence { .. })) => {
                    self.out_of_sequence_at = Some(event.at)
                }
                TraceKind::BatchSent { crc, values, .. } => {
                    let began_at = begun.get(&event.machine).copied().unwrap_or(event.at);
                    sent.insert(*crc, (event.machine, began_at, values));
                }
                TraceKind::Transaction { call: TransactionCall::Begin, .. } => {
                    committing.remove(&event.machine);
                    begun.insert(event.machine, event.at);
                }
                TraceKind::Transaction { call: TransactionCall::Commit, .. } => drop(committing.insert(event.machine)),
                TraceKind::Transaction { call: TransactionCall::Abort, .. } => {
                    aborted.insert(event.machine, event.at);
                    if committing.contains(&event.machine) {
                        self.commit_failed_at.get_or_insert(event.at);
                    }
                }
                TraceKind::Observed(Observation::Transaction(id, event)) => match event {
                    TransactionEvent::Initialized { producer_id, .. } => {
                        producers.insert(id, *producer_id);
                        open.insert(*producer_id, BTreeSet::new());
                    }
                    TransactionEvent::Added { producer_id, partitions, .. } => {
                        open.entry(*producer_id).or_default().extend(partitions);
                    }
                    // A batch that comes before the marker is not late yet. It excuses nothing, as it does no harm.
                    TransactionEvent::Decided { .. } => {
                        let producer = producers.get(id.as_str());
                        producer.and_then(|producer| open.get_mut(producer)).into_iter().for_each(BTreeSet::clear);
                    }
                    TransactionEvent::AwaitsClock { .. }
                    | TransactionEvent::Marked { .. }
                    | TransactionEvent::Completed => {}
                },
                TraceKind::Observed(Observation::Log(
                    partition,
                    LogEvent::Appended { as_leader: true, sequences: Some(sequences), batches, .. },
                )) => {
                    let is_outside = open.get(&sequences.producer_id).is_some_and(|open| !open.contains(partition));
                    self.late.extend(is_outside.then_some(partition.name));
                    // Verification only shows that some transaction is open.
                    if !(is_outside && self.verifies)
                        && let Some((producer, began_at, values)) =
                            batches.first().and_then(|batch| sent.get(&batch.crc))
                        && aborted.get(producer).is_some_and(|aborted_at| began_at < aborted_at)
                    {
                        self.strays.extend(values.iter().map(|value| (partition.name, *value)));
                    }
                }
                _ => {}
            }
        }
    }

    /// Why a record may have been committed although its producer aborted the transaction, or the other way round.
    pub fn excuse_outcome(&self, partition: &str, value: u64) -> Option<Cause> {
        let record = (Name::of(partition), value);
        let stray = self.strays.contains(&record).then_some(Cause::JoinedNextTransaction);
        self.misjudged.contains(&record).then_some(Cause::EndedByLateRequest).or(stray)
    }

    /// Why a producer's sequences may differ from those that leaders expect at this time.
    pub fn excuse_sequence(&self, at: Time) -> Option<Cause> {
        self.commit_failed_at.filter(|failed| *failed <= at).map(|_| Cause::SequenceNotReset)
    }

    /// Why a member may still abort every transaction at this time. It tries again within seconds.
    pub fn excuse_endless_aborts(&self, at: Time) -> Option<Cause> {
        let refusals = [(self.out_of_sequence_at, Cause::SequenceNotReset), (self.too_large_at, Cause::BatchTooLarge)];
        refusals.into_iter().find_map(|(last, cause)| (at.since(last?).as_secs() < 30).then_some(cause))
    }

    /// Why a transaction may stay open in a partition, so that consumers with `read_committed` wait there.
    pub fn excuse_hanging(&self, partition: &str) -> Option<Cause> {
        self.late.contains(&Name::of(partition)).then_some(Cause::NotVerified)
    }
}

#[cfg(test)]
mod tests {
    use faultline_protocol::observe::{BatchInfo, Sequences};
    use faultline_protocol::{LeaderEpoch, Offset};

    use super::*;

    fn trace(events: Vec<(&str, TraceKind)>) -> Vec<TraceEvent> {
        let event = |(ms, (machine, what)): (u64, (&str, TraceKind))| TraceEvent {
            at: Time::from_millis(ms),
            machine: machine.into(),
            what,
        };
        (0..).zip(events).map(event).collect()
    }

    fn calls(call: TransactionCall) -> (&'static str, TraceKind) {
        ("producer-1", TraceKind::Transaction { id: Name::of("job-1"), call })
    }

    fn sends(value: u64) -> (&'static str, TraceKind) {
        ("producer-1", TraceKind::Sent { partition: Name::of("orders-0"), value })
    }

    fn tells(event: TransactionEvent) -> (&'static str, TraceKind) {
        ("broker-1", TraceKind::Observed(Observation::Transaction("job-1".to_owned(), event)))
    }

    fn decides(by: EndedBy) -> (&'static str, TraceKind) {
        tells(TransactionEvent::Decided { is_commit: true, by })
    }

    fn appends(producer_id: i64) -> (&'static str, TraceKind) {
        let batch = BatchInfo { base_offset: Offset(0), last_offset: Offset(0), leader_epoch: LeaderEpoch(0), crc: 1 };
        let appended = LogEvent::Appended {
            as_leader: true,
            leader_epoch: LeaderEpoch(0),
            batches: [batch].to_vec().into(),
            sequences: Some(Sequences { producer_id, producer_epoch: 0, first: 0, last: 0 }),
        };
        ("broker-1", TraceKind::Observed(Observation::Log(TopicPartition::new("orders", 0), appended)))
    }

    #[test]
    fn a_decision_that_the_application_has_not_asked_for_excuses_the_records_of_its_transaction() {
        let (begin, commit) = (calls(TransactionCall::Begin), calls(TransactionCall::CommitSent));
        let by_producer = || decides(EndedBy::Producer);
        let first = [begin.clone(), sends(1), commit, by_producer()];
        let mut transactions = Transactions::default();
        transactions.find_misjudged(&trace([&first[..], &[begin.clone(), sends(2), by_producer(), sends(3)]].concat()));
        let excused = |value| transactions.excuse_outcome("orders-0", value).is_some();
        assert_eq!([1, 2, 3].map(excused), [false, true, true]);
        let mut transactions = Transactions::default();
        transactions.find_misjudged(&trace(vec![begin, sends(1), decides(EndedBy::Timeout)]));
        assert_eq!(transactions.excuse_outcome("orders-0", 1), None, "its coordinator may end it in time");
    }

    #[test]
    fn a_late_batch_may_join_the_next_transaction_but_must_not_pass_verification_without_one() {
        let partitions = vec![TopicPartition::new("orders", 0)];
        let initialized = tells(TransactionEvent::Initialized { producer_id: 7, producer_epoch: 0 });
        let added = tells(TransactionEvent::Added { producer_id: 7, producer_epoch: 0, partitions, begins: true });
        let (partition, values, broker) = (Name::of("orders-0"), vec![5].into(), faultline_protocol::BrokerId(1));
        let sent =
            ("producer-1", TraceKind::BatchSent { partition, crc: 1, values, attempt: 1, broker, restated: false });
        let begun = [initialized, added.clone(), sent];
        let excuse = |between: &[(&'static str, TraceKind)]| {
            let mut transactions = Transactions { verifies: true, ..Transactions::default() };
            transactions.find_late(&trace([&begun[..], between, &[appends(7)]].concat()));
            transactions.excuse_outcome("orders-0", 5)
        };
        let next = [calls(TransactionCall::Abort), decides(EndedBy::Producer), added];
        assert_eq!([excuse(&[]), excuse(&next[..2]), excuse(&next)], [None, None, Some(Cause::JoinedNextTransaction)]);
    }

    #[test]
    fn only_a_failed_commit_excuses_wrong_sequences() {
        use TransactionCall::{Abort, Begin, Commit};
        let excuse = |made: &[TransactionCall]| {
            let mut transactions = Transactions::default();
            transactions.find_late(&trace(made.iter().cloned().map(calls).collect()));
            transactions.excuse_sequence(Time::from_millis(9))
        };
        assert_eq!(excuse(&[Begin, Commit, Abort]), Some(Cause::SequenceNotReset));
        assert_eq!(excuse(&[Begin, Commit, Begin, Abort]), None);
    }

    #[test]
    fn a_batch_that_comes_after_the_end_of_its_transaction_excuses_one_that_hangs() {
        let partitions = vec![TopicPartition::new("orders", 0)];
        let initialized = tells(TransactionEvent::Initialized { producer_id: 7, producer_epoch: 0 });
        let added = tells(TransactionEvent::Added { producer_id: 7, producer_epoch: 0, partitions, begins: true });
        let open = [initialized, added, appends(7)];
        let is_excused = |events: &[(&'static str, TraceKind)]| {
            let mut transactions = Transactions::default();
            transactions.find_late(&trace(events.to_vec()));
            transactions.excuse_hanging("orders-0").is_some()
        };
        assert!(!is_excused(&open));
        assert!(!is_excused(&[&open[..], &[decides(EndedBy::Producer), appends(8)]].concat()), "another producer");
        assert!(is_excused(&[&open[..], &[decides(EndedBy::Producer), appends(7)]].concat()));
    }
}
