//! The explanations of what the checker's checks have found.

use std::cmp::Reverse;

use faultline_checker::check::{Anomaly, Evidence, Jump, TombstoneMissed};
use faultline_checker::violation::ViolationKind;
use faultline_checker::{Cause, CheckName, Class, Rule, Ruling, Subject, Violation};
use faultline_statement::{Confirmed, Fact, Mode, Role, Verdict};
use faultline_trace::TraceKind;
use faultline_trace::history::{EventType, Operation};
use faultline_world::Time;
use faultline_world::name::Name;
use indexmap::IndexMap;

use crate::explanation::ExplanationBuilder;
use crate::{Explanation, Harm, IndexedRun, SameFate};

/// The explanation of a broken rule shows at most this many earlier changes of its partition, and
/// as many faults.
const CHANGES_MAX: usize = 4;

/// A ruling of the checker, as a statement names it.
pub fn verdict_of(ruling: &Ruling) -> Verdict {
    match ruling.class() {
        Some(Class::Settings) => Verdict::Settings,
        Some(Class::Operator) => Verdict::Operator,
        Some(Class::KnownDefect) if ruling.cause().is_some_and(is_suspected) => {
            Verdict::SuspectedDefect
        }
        Some(Class::KnownDefect) => Verdict::KnownDefect,
        Some(Class::Bug) => Verdict::Bug,
        None => Verdict::Unknown,
    }
}

/// Whether a cause is a defect that no release of real Kafka has shown yet.
pub fn is_suspected(cause: Cause) -> bool {
    matches!(mode_of(cause).and_then(Mode::defect), Some(Confirmed::Nowhere))
}

/// The failure mode behind a ruling of the checker. `None` if several mechanisms have that ruling,
/// so that only the facts of a case can tell.
pub fn mode_of(cause: Cause) -> Option<Mode> {
    use Mode::*;
    Some(match cause {
        Cause::NotAcknowledged
        | Cause::Expired
        | Cause::OwnCode
        | Cause::BeganAtEnd
        | Cause::Aborted => return None,
        Cause::Rebalanced => ResumedAfterRebalance,
        Cause::TopicRecreated => TopicRecreated,
        Cause::MemberRejected => MemberRejected,
        Cause::NothingPromised => FireAndForget,
        Cause::LeadershipMoved => AcknowledgedBeforeReplication,
        Cause::UncleanElection => UncleanElection,
        Cause::UntrustedDisk | Cause::DiskReplaced => DiskLostItsData,
        Cause::MetadataLost => ClusterMetadataLost,
        Cause::MinIsrAboveReplicas => BelowMinIsr,
        Cause::NoOffsetsTopic | Cause::NoTransactionTopic | Cause::NoShareStateTopic => {
            InternalTopicMissing
        }
        Cause::Compacted => CompactedBeforeRead,
        Cause::RetryAppendedTwice => RetryWithoutIdempotence,
        Cause::RetryOvertaken => RetryOvertaken,
        Cause::SequenceReused => SequenceReused,
        Cause::FirstBatchOvertaken => FirstBatchOvertaken,
        Cause::Resent | Cause::Resumed => ApplicationSentAgain,
        Cause::ProducerForgotten => ProducerStateLost,
        Cause::Sought | Cause::OffsetsReset => OffsetsMoved,
        Cause::OffsetsExpired => CommittedOffsetGone,
        Cause::OffsetsOutsideTransaction => ProcessedNotCommitted,
        Cause::ReadUncommitted => AbortedRecordsRead,
        Cause::BatchTooLarge => RecordTooLarge,
        Cause::RequestRejected => RequestRejected,
        Cause::TopicDeleted => DeletedByOperator,
        Cause::LastReplicaLostPower | Cause::InSyncReplicaLostPower => ReplicaLostPower,
        Cause::NewProducerEpoch => NewProducerEpoch,
        Cause::SequenceNotReset => OutOfOrderSequence,
        Cause::TransactionalIdExpired => TransactionalIdUnknown,
        Cause::EndedByLateRequest | Cause::JoinedNextTransaction => LateRequestInNextTransaction,
        Cause::NotVerified => HangingTransaction,
        Cause::NotIsolated => TransactionsNotIsolated,
        Cause::AbortedNotDropped => ClientReturnsAborted,
        Cause::BelievedDeposed => DeposedLeaderBelieved,
        Cause::ClientTimeouts | Cause::FetcherTimeouts => TimeoutsTooShort,
        Cause::SessionTooShort => SessionTooShort,
        Cause::CoordinatorLimits => CoordinatorLimits,
        Cause::CoordinatorClockBehind | Cause::BeganInFuture => CoordinatorClockBehind,
        Cause::Unregistered | Cause::IdChanged => BrokerRetired,
        Cause::MissedReplacement => MissedReplacement,
        Cause::EligibleButMoved => EligibleButMoved,
        Cause::RaisedMinIsrUnheard => RaisedMinIsrUnheard,
        Cause::HiddenEpochStart => HiddenEpochStart,
        Cause::MinIsrChangeWhileDown => MinIsrChangeWhileDown,
        Cause::ElrEnabledWhileDown => ElrEnabledWhileDown,
        Cause::StaticCrashInHandover => StaticCrashInHandover,
        Cause::DowngradeForgetsRebalance => DowngradeForgetsRebalance,
        Cause::RebootstrapRewinds => RebootstrapRewinds,
        Cause::LateOutOfRange => LateOutOfRange,
        Cause::ShareWindowCompacted => ShareWindowCompacted,
        Cause::ShareLogTruncated => ShareLogTruncated,
        Cause::DeletedRecordsWithoutEpochs => DeletedRecordsWithoutEpochs,
        Cause::ShareInitializedTwice => ShareInitializedTwice,
        Cause::LateRegistrationFenced => LateRegistrationFenced,
        Cause::LostRevocation => LostRevocation,
        Cause::DeletedRecordsReturn => DeletedRecordsReturn,
        Cause::StaticLeaderMissesGrowth => StaticLeaderMissesGrowth,
        Cause::CleanedSegmentGrows => CleanedSegmentGrows,
        Cause::FollowerLogStartsTooLate => FollowerLogStartsTooLate,
        Cause::LogStartsWithinBatch => LogStartsWithinBatch,
        Cause::LateIsrChange => LateIsrChange,
        Cause::UnregisteredFollowerJoins => UnregisteredFollowerJoins,
        Cause::MemberIdTakenBack => MemberIdTakenBack,
        Cause::DeposedTransactionCoordinator => DeposedTransactionCoordinator,
        Cause::EpochBumpForgotten => EpochBumpForgotten,
        Cause::MemberIdForgotten => MemberIdForgotten,
        Cause::JoinRetryRejected => JoinRetryRejected,
        Cause::RetriedTooLate => RetriedTooLate,
        Cause::ExpiredInFlight => ExpiredInFlight,
        Cause::MarkerMissed => MarkerMissed,
        Cause::VerifiedUncommitted => VerifiedUncommitted,
        Cause::RemovedLeaderNeeded => RemovedLeaderNeeded,
    })
}

impl IndexedRun<'_> {
    /// Tells a consumer that went back in a partition, although nobody wanted that.
    pub fn rewound(&self) -> Option<Explanation> {
        let explanations = self.anomalies(|anomaly, ruling| {
            anomaly == Anomaly::NonmonotonicPoll && !ruling.is_wanted_move()
        });
        explanations.into_iter().next()
    }

    /// Tells the worst case of a broken invariant or an anomaly.
    pub fn broken(&self, rule: CheckName) -> Option<Explanation> {
        self.broken.borrow_mut().entry(rule).or_insert_with(|| self.tell_worst(rule)).clone()
    }

    fn tell_worst(&self, rule: CheckName) -> Option<Explanation> {
        let explanations = match rule {
            _ if rule.is_loss() => self.explanations_of_missing(),
            CheckName::Anomaly(wanted) => self.anomalies(|anomaly, _| anomaly == wanted),
            CheckName::Violation(wanted) => self.violations(|broken| broken == wanted),
        };
        explanations.into_iter().min_by_key(|explanation| Reverse(explanation.severity()))
    }

    /// Tells the first case of each wanted anomaly, partition and ruling. Losses have their own
    /// explanations.
    pub(crate) fn anomalies(
        &self,
        is_wanted: impl Fn(Anomaly, &Ruling) -> bool,
    ) -> Vec<Explanation> {
        let mut alike: IndexMap<_, (usize, Vec<Option<i64>>)> = IndexMap::new();
        for (anomaly, cases) in self.account.anomalies.iter().filter(|(it, _)| !it.is_loss()) {
            for (case, evidence) in cases.iter().enumerate() {
                let ruling = self.check().anomaly(anomaly, evidence);
                // Kafka does not isolate writes, so sends that interleave need no explanation.
                if is_wanted(anomaly, &ruling) && ruling.cause() != Some(Cause::NotIsolated) {
                    let key = (anomaly, evidence.key(), ruling.class(), ruling.cause());
                    let (_, offsets) = alike.entry(key).or_insert((case, Vec::new()));
                    offsets.push(evidence.offset());
                }
            }
        }

        let mut explanations = Vec::new();
        for ((anomaly, ..), (first, mut offsets)) in alike {
            // Several clients may have seen the same record.
            offsets.sort_unstable();
            offsets.dedup_by(|offset, previous| offset.is_some() && offset == previous);

            let same_fate = SameFate::of(&offsets);
            explanations.push(Explanation { same_fate, ..self.tell_anomaly(anomaly, first) });
        }
        explanations
    }

    /// Tells one case of an anomaly other than a loss. `case` is an index into its evidence.
    pub(crate) fn tell_anomaly(&self, anomaly: Anomaly, case: usize) -> Explanation {
        let partition = self.account.anomalies.evidence(anomaly)[case].key().unwrap_or_default();
        let mut explanation =
            ExplanationBuilder::new(self, Harm::from(anomaly), Name::of(partition));
        let mode = explanation.decide_anomaly(anomaly, case);
        explanation.end(mode)
    }

    /// Tells the first violation of each rule in each place. `is_wanted` chooses the rules.
    pub(crate) fn violations(&self, is_wanted: impl Fn(Rule) -> bool) -> Vec<Explanation> {
        let mut all: IndexMap<_, Explanation> = IndexMap::new();
        for violation in
            self.outcome.violations.iter().filter(|violation| is_wanted(violation.rule))
        {
            let place = violation.subject.partition().map_or(violation.subject, Subject::from);
            let known = all.entry((violation.rule, place, violation.ruling.severity()));
            known.or_insert_with(|| self.tell_violation(violation)).same_fate.records += 1;
        }
        all.into_values().collect()
    }

    pub(crate) fn tell_violation(&self, violation: &Violation) -> Explanation {
        let Violation { rule, event, subject, kind, ruling, .. } = violation;
        // The reference model reports at the end of the run what a caller saw earlier.
        let at = event.0.min(self.after(violation.at).saturating_sub(1));

        let mut explanation =
            ExplanationBuilder::new(self, Harm::from(*rule), subject.to_string().into());
        let fact = Fact::CheckFailed {
            check: rule.name().to_owned(),
            detail: kind.to_string(),
            demand: Some(rule.sentence().to_owned()),
        };
        explanation.say(Role::Subject, fact);
        explanation.draft.offset = record_of(kind);

        if let Some(partition) = subject.partition() {
            explanation.partition = partition.name;
            // The first state is the creation of the partition, which is no change.
            let changes = self.states(partition.name, at + 1).iter().skip(1);
            explanation.note_steps(changes.rev().take(CHANGES_MAX).map(|state| state.from.event));
        }
        explanation.note_steps(self.faults(at).rev().take(CHANGES_MAX).map(|(at, ..)| at));
        if matches!(rule, Rule::StuckConsumer | Rule::Unreadable | Rule::StuckTransaction) {
            explanation.decide_open_transaction(self.trace[at].at);
        }

        let mut mode = None;
        if let ViolationKind::SequenceStuck { producer: Some(producer), .. } = *kind
            && ruling.cause() == Some(Cause::FirstBatchOvertaken)
            && let Some(overtaking) = self.overtaking(producer, explanation.partition, 0..at)
        {
            mode = Some(explanation.decide_overtaken(overtaking));
        }

        let mode = explanation.decide_by_ruling(ruling.clone(), mode);
        explanation.end(mode)
    }
}

/// The offset of the one record that a violation is about, if a client has got or sent that record.
fn record_of(violation: &ViolationKind) -> Option<i64> {
    use ViolationKind::*;
    match violation {
        LockedTwice { offset, .. }
        | Redelivered { offset, .. }
        | DeliveryCount { offset, .. }
        | NotHolder { offset, .. }
        | TombstoneTooEarly { offset, .. } => Some(offset.0),
        _ => None,
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Decides the mode of one case of an anomaly.
    pub fn decide_anomaly(&mut self, anomaly: Anomaly, case: usize) -> Option<Mode> {
        let evidence = &self.run.account.anomalies.evidence(anomaly)[case];
        self.draft.offset = evidence.offset();
        self.when_told(move |explanation| {
            let check = anomaly.name().to_owned();
            let fact = Fact::CheckFailed { check, detail: evidence.to_string(), demand: None };
            explanation.say(Role::Subject, fact);
        });

        let mode = self.decide_by_evidence(anomaly, evidence);
        self.decide_by_ruling(self.run.check().anomaly(anomaly, evidence), mode)
    }

    /// Adds the ruling. If the facts show no `mode`, the checker's reason for allowing the harm
    /// does.
    fn decide_by_ruling(&mut self, ruling: Ruling, mode: Option<Mode>) -> Option<Mode> {
        let event = ruling.exemption().and_then(|it| it.event()).map(|it| it.0);
        let is_change = |at: &usize| {
            self.run.state(self.partition, at + 1).is_some_and(|it| it.from.event == *at)
        };
        self.follow_all(event.filter(is_change));

        let allowed = ruling.cause().and_then(mode_of);
        self.apply_ruling(ruling, mode.or(allowed))
    }

    /// A copy of an aborted transaction is the cause only if fewer than two other copies exist.
    fn decide_duplicate(&mut self, value: u64, offsets: &[i64]) -> Option<Mode> {
        let (run, partition) = (self.run, self.partition);
        self.draft.value = Some(value);

        let (aborted, kept): (Vec<i64>, Vec<i64>) = offsets
            .iter()
            .partition(|offset| run.aborted_send(partition, value, **offset).is_some());
        let needs_aborted = kept.len() < 2;
        let shown = if needs_aborted { offsets } else { &kept };
        let copies = shown.iter().take(2).filter_map(|at| self.note_stored(value, Some(*at)));
        let second = copies.max_by_key(|copy| copy.event)?;
        self.draft.offset = Some(second.offset.0);

        let mode = if needs_aborted { self.decide_aborted_copy(value, aborted[0]) } else { None };
        mode.or_else(|| self.decide_sent_again(value, &second, Mode::RetryWithoutIdempotence))
    }

    fn decide_by_evidence(&mut self, anomaly: Anomaly, case: &Evidence) -> Option<Mode> {
        match case {
            Evidence::Duplicate(case) => self.decide_duplicate(case.value.as_u64()?, &case.offsets),
            Evidence::InconsistentOffsets(case) => {
                let copies = case
                    .values
                    .iter()
                    .take(2)
                    .filter_map(|value| self.note_stored(value.as_u64()?, Some(case.offset)));
                let first = copies.min_by_key(|copy| copy.batch.leader_epoch)?;
                self.decide_replaced(&first)
            }
            Evidence::AbortedRead(case) => {
                let value = case.value.as_u64()?;
                self.draft.value = Some(value);

                let copy = self.note_stored(value, case.offset)?;
                self.note_transaction_of(
                    self.run.check().sent(&self.partition, value, copy.event.0)?.0,
                );
                None
            }
            Evidence::Jump(Jump { values, offsets, .. })
                if matches!(anomaly, Anomaly::NonmonotonicSend | Anomaly::IntNonmonotonicSend) =>
            {
                self.draft.value = values[0].as_u64();
                self.draft.offset = offsets[0];
                let [older, newer] =
                    [0, 1].map(|nth| self.note_stored(values[nth].as_u64()?, offsets[nth]));
                let (older, newer) = older.zip(newer)?;

                if older.event < newer.event {
                    self.decide_replaced(&older)
                } else {
                    self.decide_sent_again(values[0].as_u64()?, &older, Mode::RetryOvertaken)
                }
            }
            Evidence::Jump(jump) if anomaly != Anomaly::IntSendSkip => self.decide_jump(jump),
            Evidence::TombstoneMissed(case) => {
                self.note_missed_tombstone(case);
                None
            }
            _ => None,
        }
    }

    /// Adds that an operation of the history has returned the record at an offset.
    fn note_poll(&mut self, operation: Operation<'_>, offset: i64) {
        if let Some(client) = self.run.outcome.timeline.client(operation.process) {
            let at_ms = self.run.ms(Time::from_nanos(operation.time));
            self.say(Role::Step, Fact::Polled { client, partition: self.partition, offset, at_ms });
        }
    }

    /// Adds the poll of the old value, the life of its tombstone, and the poll that passed that.
    fn note_missed_tombstone(&mut self, case: &TombstoneMissed) {
        let history = &self.run.outcome.history;
        let tombstone = case.tombstone_offset;
        let Some(first) = history.get(case.operation as usize) else { return };
        self.note_poll(first, case.offset);
        if let Some(copy) =
            case.tombstone.as_u64().and_then(|it| self.note_stored(it, Some(tombstone)))
        {
            self.note_copies(&copy);
        }

        let later = history.iter().skip(case.operation as usize);
        let mut own = later.filter(|it| (it.process, it.kind) == (case.process, EventType::Ok));
        let passed = own.find_map(|poll| {
            let own = poll.polled().filter(|(partition, ..)| **partition == *case.key);
            let offsets = own.filter_map(|(_, offset, _)| offset);
            Some((poll, offsets.filter(|offset| *offset > tombstone).min()?))
        });
        if let Some((poll, offset)) = passed {
            self.note_poll(poll, offset);
        }
    }

    /// Tells why a consumer went from one record to another that does not follow it.
    fn decide_jump(&mut self, jump: &Jump) -> Option<Mode> {
        let run = self.run;
        let reader = run.outcome.timeline.client(jump.process)?;
        let first_poll = run.outcome.history.get(*jump.operations.first()? as usize)?;
        let last_poll = run.outcome.history.get(*jump.operations.last()? as usize)?;
        let from = first_poll.after_event;
        let until = last_poll.after_event;

        self.draft.value = jump.values[1].as_u64();
        for (poll, offset) in [first_poll, last_poll].into_iter().zip(jump.offsets) {
            if let Some(offset) = offset {
                self.note_poll(poll, offset);
            }
        }
        let reset = run.partition_events(self.partition, from..until + 1).find(|(at, what)| {
            run.machine(*at) == reader && matches!(what, TraceKind::PositionReset { .. })
        });
        self.follow_all(reset.map(|(at, _)| at));

        let next = jump.offsets[0]? + 1;
        if run.outcome.timeline.deletion(self.partition, next).is_some_and(|it| it.event <= until) {
            return self.decide_deletion(next);
        }

        let read = run.copy(self.partition, jump.values[0].as_u64()?, jump.offsets[0])?;
        let lost = run.fate(self.partition, &read).event()?;
        if lost > until {
            return None;
        }
        self.decide_replaced(&read)
    }
}
