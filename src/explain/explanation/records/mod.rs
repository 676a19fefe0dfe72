//! The modes of records that are lost, deleted or unreadable. They follow from who held a copy
//! when.

mod fate;

use faultline_checker::{Cause, Ruling, Stored};
use faultline_protocol::observe::{LogEvent, LogStartReason, Observation};
use faultline_statement::{Fact, Loss, Mode, Role};
use faultline_timeline::Moment;
use faultline_timeline::logs::{Holding, Removal, holders};
use faultline_timeline::records::Fate as ExemptFate;
use faultline_trace::outcome::FINAL_READER;
use faultline_trace::{CommandEvent, TraceKind};
use faultline_world::name::Name;

use self::fate::{END, Fate, loss};
use crate::explanation::ExplanationBuilder;
use crate::run::ALL;
use crate::settings::Owner;
use crate::waiting::Needs;

impl ExplanationBuilder<'_, '_> {
    /// Decides the mode of a record that the final read did not return. Without a `ruling`, the
    /// record is not missing, and its explanation only shows its life.
    pub fn decide_record(
        &mut self,
        value: u64,
        offset: Option<i64>,
        ruling: Option<Ruling>,
    ) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let copy = run.copy(partition, value, offset);
        let record = run.outcome.timeline.record(partition, value)?;

        self.draft.value = Some(value);
        self.draft.offset = copy.map(|it| it.offset.0).or(offset);
        if run.outcome.timeline.final_read_at().is_some() {
            self.say(
                Role::Subject,
                Fact::ReadBack { partition, record: value, is_read: record.is_read_back },
            );
        }
        self.note_life(value, copy.as_ref());
        let has_left = copy.is_some_and(|copy| self.note_copies(&copy));

        let ruling = ruling?;
        let producer = record.sent?.producer;
        let error = match record.acked() {
            Some(_) => None,
            None => run.errors.get(&(partition, value)),
        };
        let mode = match (ruling.exempt_fate(), error, copy) {
            (Some(ExemptFate::Compacted), ..) => self.decide_compaction(),
            (Some(ExemptFate::Deleted), _, Some(copy)) => self.decide_deletion(copy.offset.0),
            (_, Some(&ended), _) => self.decide_ignored_error(ended),
            (_, _, Some(copy)) if has_left => self.decide_loss(&copy, producer, record.acked()),
            (_, _, Some(copy)) => {
                let mode = self.decide_unread(&copy, record.sent?.placed.event);
                match mode.or(ruling.cause().and_then(crate::mode_of)) {
                    None if run.check().has_lost_metadata() => Some(Mode::ClusterMetadataLost),
                    mode => mode,
                }
            }
            (_, _, None) if record.acked().is_none() => self.decide_never_appended(value, producer),
            (_, _, None) => {
                self.note_no_append(value);
                let is_reused = ruling.cause() == Some(Cause::SequenceReused);
                if is_reused { Some(Mode::SequenceReused) } else { None }
            }
        };
        self.apply_ruling(ruling, mode)
    }

    /// Tells how the copies of a record came and went. Returns whether it left the log.
    pub fn note_copies(&mut self, copy: &Stored) -> bool {
        let copy = *copy;
        let fate = self.run.fate(self.partition, &copy);
        self.draft.decisive = fate.event().map(|sealed| sealed + 1);
        self.when_told(move |explanation| explanation.tell_copies(&copy, fate));
        fate != Fate::Kept
    }

    /// Decides if a record has left the log, so that another one can have taken its offset.
    pub fn decide_replaced(&mut self, copy: &Stored) -> Option<Mode> {
        let has_left_log = self.note_copies(copy);
        if has_left_log { Some(Mode::LogReplaced) } else { None }
    }

    /// Adds that no leader has appended a record, if the run can know that.
    pub fn note_no_append(&mut self, record: u64) {
        self.when_told(move |explanation| {
            let partition = explanation.partition;
            if explanation.run.knows_all_batches(partition) {
                explanation.say(Role::Cause, Fact::NeverAppended { partition, record });
            }
        });
    }

    fn tell_copies(&mut self, copy: &Stored, fate: Fate) {
        let run = self.run;
        let partition = self.partition;
        let appended = copy.event.0;
        let holdings = run.holdings(partition).of(&copy.batch, copy.offset, appended);
        let offset = copy.offset.0;
        let epoch = copy.batch.leader_epoch.0;
        // This event has sealed the record's fate.
        let sealed = fate.event().unwrap_or(usize::MAX);

        for holding in &holdings {
            let at = holding.gained.event;
            if appended < at && at < sealed && is_append(&run.trace[at].what) {
                self.say_at(Role::Step, at, Fact::Replicated { partition, offset, epoch });
            }
        }
        if fate == Fate::Kept {
            return;
        }

        // If the record was removed on purpose, tell only the deciding loss. Otherwise tell all.
        let losses = holdings.iter().filter_map(|it| Some((it, it.lost_event()?, loss(it))));
        let is_cleanup = losses
            .clone()
            .any(|(_, at, how)| at == sealed && matches!(how, Loss::Deleted | Loss::Compacted));
        let is_accident = !is_cleanup && fate != Fate::TopicDeleted(sealed);
        for (holding, at, how) in losses.filter(|(_, at, _)| is_accident || *at == sealed) {
            let is_cause = at <= sealed && !holders(&holdings, sealed).contains(&holding.broker);
            if is_cause {
                self.follow(at);
            }
            if !run.is_dropped(partition, copy.offset, holding, at - 1)
                && let Some(holders) = run.true_holders(partition, copy.offset, &holdings, at)
            {
                let role = if is_cause && how != Loss::Deleted { Role::Cause } else { Role::Step };
                self.say_at(role, at, Fact::CopyLost { partition, offset, epoch, how, holders });
            }
        }

        self.follow(sealed);
        if fate == Fate::Election(sealed)
            && appended < sealed
            && let Some(holders) = run.true_holders(partition, copy.offset, &holdings, sealed)
            && !holders.is_empty()
        {
            self.say_at(Role::Cause, sealed, Fact::Held { partition, offset, epoch, holders });
        }
    }

    /// Decides why a record was lost, by the moment at which the first leader without the record
    /// took over.
    pub fn decide_loss(
        &mut self,
        copy: &Stored,
        producer: Name,
        acked: Option<Moment>,
    ) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let appended = copy.event.0;
        let sealed = run.fate(partition, copy).event()?;
        let holdings = run.holdings(partition).of(&copy.batch, copy.offset, appended);

        let mut later =
            run.states(partition, usize::MAX).iter().filter(|it| it.from.event >= sealed);
        let takeover =
            later.find(|it| it.leader.is_some() && it.leader_epoch > copy.batch.leader_epoch);
        let elected = takeover.map_or(END, |it| it.from.event);
        let leader = takeover.and_then(|it| it.leader).unwrap_or(copy.broker);
        let leader_copy =
            holdings.iter().rfind(|it| it.broker == leader && it.gained.event < elected);
        let is_alone = holdings.iter().all(|it| it.broker == copy.broker);

        // A deposed leader can still commit a record, and acknowledge it with acks=all.
        let until = acked.map_or(elected, |at| elected.max(at.event));
        if (leader_copy.is_none() || is_alone)
            && !run.was_committed(partition, copy, &holdings, until)
        {
            if leader != copy.broker {
                self.follow(elected);
            }
            self.follow_all(run.stop(Some(copy.broker), elected).filter(|at| *at > appended));
            self.note_client_setting(producer, "acks");
            return Some(if acked.is_some() {
                Mode::AcknowledgedBeforeReplication
            } else {
                Mode::FireAndForget
            });
        }

        // If no copy had survived, another election would not have saved the record.
        let has_survivor = appended > elected || !holders(&holdings, elected).is_empty();
        if has_survivor && matches!(run.fact(elected), Some(Fact::Elected { is_unclean: true, .. }))
        {
            self.note_setting(Owner::Topic(partition), "unclean.leader.election.enable", elected);
            return Some(Mode::UncleanElection);
        }

        // The mode is how the new leader lost its copy, or else how the last copy was lost.
        let last = match leader_copy {
            Some(holding) => holding,
            None if has_survivor => return None,
            None => holdings.iter().max_by_key(|holding| holding.lost)?,
        };
        // A broker that the partition has moved away from is no replica any more.
        let is_intact = |it: &Holding| {
            !holders(std::slice::from_ref(it), elected).is_empty()
                && !run.is_dropped(partition, copy.offset, it, elected)
        };
        match last.how? {
            Removal::DiskReplaced if holdings.iter().any(is_intact) => {
                Some(Mode::EmptyBrokerElected)
            }
            Removal::FlushedAndLost | Removal::DiskReplaced | Removal::Restart => {
                Some(Mode::DiskLostItsData)
            }
            Removal::PowerLoss if has_survivor => Some(Mode::LastReplicaStanding),
            Removal::PowerLoss if is_alone => {
                let state = run.state(partition, sealed).filter(|it| it.isr.len() == 1)?;
                let isr = state.isr.clone();
                let replicas = state.replicas.clone();
                self.say_at(Role::Cause, state.from.event, Fact::Isr { partition, isr, replicas });
                self.mention(Owner::Topic(partition), "min.insync.replicas");
                Some(Mode::OnlyOneCopy)
            }
            Removal::PowerLoss => Some(Mode::OnlyInPageCaches),
            _ => None,
        }
    }

    /// Decides why a record that the last leader holds was not read back.
    fn decide_unread(&mut self, copy: &Stored, sent: usize) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        if run.check().is_aborted(&partition, copy.offset) {
            self.note_transaction_of(sent);
            return Some(self.decide_transaction_end(sent));
        }

        let is_corrupt_read = |(at, what): &(usize, &TraceKind)| {
            matches!(what, TraceKind::ReadFailed { is_corrupt: true, .. })
                && *run.machine(*at) == *FINAL_READER
        };
        let end = run.outcome.timeline.final_read_at()?;
        match run.partition_events(partition, 0..usize::MAX).find(is_corrupt_read) {
            Some((at, _)) if run.state(partition, at)?.leader.is_some() => {
                self.decide(at, Mode::CorruptRecord)
            }
            _ => {
                let mode = self.decide_unavailable(partition, end, Needs::Isr);
                // A reader of committed records stops at an open transaction.
                if mode.is_none() {
                    self.decide_open_transaction(end);
                }
                mode
            }
        }
    }

    /// Decides why an offset was deleted, by the event that first deleted it.
    pub fn decide_deletion(&mut self, offset: i64) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let at = run.outcome.timeline.deletion(partition, offset)?.event;
        let reason = match run.trace[at].what {
            TraceKind::Observed(Observation::Log(_, LogEvent::StartMoved { reason, .. })) => reason,
            _ => LogStartReason::DeleteRecords,
        };

        let key = match reason {
            LogStartReason::RetentionTime => "retention.ms",
            LogStartReason::RetentionSize => "retention.bytes",
            LogStartReason::DeleteRecords => return self.decide(at, Mode::DeletedByOperator),
            LogStartReason::Leader => return None,
        };

        self.note_setting(Owner::Topic(partition), key, at);
        let config =
            run.topic(partition).map(|it| it.effective_config(&run.variant.cluster.config));
        if config.is_some_and(|it| it.log.cleanup_policy.compacts()) {
            self.note_setting(Owner::Topic(partition), "cleanup.policy", at);
        }

        if reason == LogStartReason::RetentionTime
            && let Some(producer) = run.backdating_producer(partition, offset, at)
        {
            self.note_client_setting(producer, "timestamp-offset");
            return self.decide(at, Mode::OldTimestamps);
        }
        self.decide(at, Mode::DeletedByRetention)
    }

    pub fn decide_compaction(&mut self) -> Option<Mode> {
        self.note_setting(Owner::Topic(self.partition), "cleanup.policy", usize::MAX);
        Some(Mode::CompactedBeforeRead)
    }

    /// Adds the first and the last attempt of a send, its append and its outcome.
    pub fn note_life(&mut self, record: u64, copy: Option<&Stored>) {
        let copy = copy.copied();
        self.when_told(move |explanation| explanation.tell_life(record, copy));
    }

    fn tell_life(&mut self, record: u64, copy: Option<Stored>) {
        let run = self.run;
        let partition = self.partition;
        let until = copy.map_or(usize::MAX, |copy| copy.event.0);
        let Some(send) = run.send(partition, record, until) else {
            return;
        };

        if send.attempts.is_empty() {
            self.show(Role::Step, send.sent);
        }
        self.note_steps(send.outcome);
        for attempt in send.attempts.first().into_iter().chain(send.attempts.last()) {
            let broker = attempt.broker;
            let fact = Fact::Attempted { partition, record, broker, attempt: attempt.number };
            self.say_at(Role::Step, attempt.at, fact);
            if let Some((at, error)) = attempt.failed {
                self.say_at(
                    Role::Step,
                    at,
                    Fact::Retried { partition, record, error: error.to_string() },
                );
            }
        }

        // Show if a program sent the record with a timestamp that was at least a second old.
        let is_old = |what: &TraceKind| match *what {
            TraceKind::Command(CommandEvent::Stamped { first, last, age_ms: 1_000.. }) => {
                (first..=last).contains(&record)
            }
            _ => false,
        };
        self.note_steps(run.first_event(run.machine(send.sent), ALL, is_old));

        // A leader that fails during an append does not report it.
        if let Some(copy) = copy.filter(|copy| is_append(&run.trace[copy.event.0].what)) {
            let offset = copy.offset.0;
            let epoch = copy.batch.leader_epoch.0;
            self.say_at(
                Role::Step,
                copy.event.0,
                Fact::Appended { partition, record, offset, epoch },
            );
        }
    }

    /// Adds the life of the record at an offset, and returns its copy.
    pub fn note_stored(&mut self, value: u64, offset: Option<i64>) -> Option<Stored> {
        let copy = self.run.copy(self.partition, value, offset)?;
        self.note_life(value, Some(&copy));
        Some(copy)
    }
}

pub(crate) fn is_append(what: &TraceKind) -> bool {
    matches!(what, TraceKind::Observed(Observation::Log(_, LogEvent::Appended { .. })))
}
