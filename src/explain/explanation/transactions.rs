//! The explanation of a transaction: who began it, who ended it and why, and how long it held
//! readers back.

use std::collections::{BTreeMap, BTreeSet};

use faultline_account::Period;
use faultline_checker::Violation;
use faultline_checker::violation::ViolationKind;
use faultline_config::Trait;
use faultline_protocol::coordinators::{OFFSETS_TOPIC, TRANSACTION_TOPIC, partition_for};
use faultline_protocol::observe::{EndedBy, LogEvent, Observation, ReplicaEvent, TransactionEvent};
use faultline_protocol::topic_of;
use faultline_scenario::Workload;
use faultline_statement::{Fact, Mode, Role};
use faultline_trace::{Awaited, OperationError, TraceKind, TransactionCall};
use faultline_world::Time;
use faultline_world::name::Name;
use itertools::Itertools as _;

use crate::explanation::ExplanationBuilder;
use crate::groups::is_end;
use crate::path::Waiting;
use crate::run::ALL;
use crate::settings::Owner;
use crate::waiting::Wait;
use crate::{Explanation, IndexedRun, Unknown};

/// The events of one transaction.
pub(crate) struct Transaction {
    id: Name,
    /// The producer id and epoch, once its coordinator knows of it.
    producer: Option<(i64, i16)>,
    /// The application's calls, from `beginTransaction` on.
    calls: Vec<usize>,
    decided: Option<usize>,
    /// The event from which on it has the offsets of a group.
    has_offsets_from: Option<usize>,
}

/// The time from a producer's first batch in a partition to its next marker there.
pub(crate) struct Open {
    partition: Name,
    offset: i64,
    appended: usize,
    marker: Option<usize>,
    /// The index of the producer's latest transaction at the append.
    transaction: usize,
}

/// All transactions of a run, in the order in which they began.
#[derive(Default)]
pub(crate) struct Transactions {
    all: Vec<Transaction>,
    opens: Vec<Open>,
}

impl Transaction {
    fn begun(id: Name, at: usize) -> Transaction {
        Transaction { id, producer: None, calls: vec![at], decided: None, has_offsets_from: None }
    }

    /// The event of `beginTransaction`.
    fn began(&self) -> usize {
        self.calls[0]
    }

    /// The event at which the application asked to commit or to abort.
    fn asked_to_end(&self) -> Option<usize> {
        self.calls.get(1).copied()
    }
}

impl IndexedRun<'_> {
    fn transactions(&self) -> &Transactions {
        self.transactions.get_or_init(|| self.collect_transactions())
    }

    /// The latest transaction that the machine of an event has begun before it.
    fn transaction_at(&self, at: usize) -> Option<&Transaction> {
        let all = &self.transactions().all;
        let earlier = &all[..all.partition_point(|it| it.began() < at)];
        earlier.iter().rfind(|it| self.machine(it.began()) == self.machine(at))
    }

    /// The send of the copy of a record at an offset, if its transaction was aborted.
    pub(crate) fn aborted_send(&self, partition: Name, value: u64, offset: i64) -> Option<usize> {
        let copy = self.copy(partition, value, Some(offset))?;
        let sent = self.send(partition, value, copy.event.0)?.sent;
        let decision = self.fact(self.transaction_at(sent)?.decided?)?;
        let is_abort = matches!(decision, Fact::TransactionDecided { is_commit: false, .. });
        if is_abort { Some(sent) } else { None }
    }

    /// Whether a transaction timed out while its member processed records, and nothing else kept
    /// that member from committing.
    fn is_outlasted(&self, transaction: &Transaction) -> bool {
        let began = transaction.began();
        let member = self.machine(transaction.began());
        let Some(decided) = self.expiry(transaction) else { return false };
        let from = self.trace[began].at;
        let until = self.trace[decided].at;

        let is_paused = self.holds_during((member, None), Period { from, until }).next().is_some();
        let works = |it: Wait| it.awaited == Awaited::Processing && it.period.from <= from;
        self.wait(member, None, until).is_some_and(works) && !is_paused
    }

    /// Whether a request of the producer ended a transaction before its application asked for that.
    fn has_ended_unasked(&self, transaction: &Transaction) -> bool {
        let Some(decided) = transaction.decided else { return false };
        matches!(self.fact(decided), Some(Fact::TransactionDecided { by: EndedBy::Producer, .. }))
            && transaction.asked_to_end().is_none_or(|asked| decided < asked)
    }

    /// A loss that took the state of a send's transaction from its coordinator, if that transaction
    /// was still open when the send `failed`.
    pub(crate) fn loss_of_transaction(&self, sent: usize, failed: usize) -> Option<&Violation> {
        let transaction = self.transaction_at(sent)?;
        if transaction.decided.is_some_and(|at| at < failed) {
            return None;
        }

        let partitions = self.variant.cluster.config.transactions.topic_num_partitions;
        let log = format!("{TRANSACTION_TOPIC}-{}", partition_for(&transaction.id, partitions));
        self.outcome.violations.iter().find(|violation| {
            violation.subject.partition().is_some_and(|it| it.name.as_str() == log)
                && (transaction.began()..failed).contains(&violation.event.0)
                && self.has_lost_state(transaction.id, violation)
        })
    }

    /// Whether a new leader of the coordinator's log lacks the latest record of a transactional id.
    fn has_lost_state(&self, id: Name, violation: &Violation) -> bool {
        let ViolationKind::LeaderLacks { from, .. } = violation.kind else { return false };
        let Some(log) = violation.subject.partition() else { return false };
        let mut earlier = self.trace.range(0..violation.event.0);
        let Some((stored, _)) = earlier.rfind(|(_, it)| is_stored_state(&it.what, id)) else {
            return false;
        };

        // No event has the offset of that record. The coordinator reports a state when it is
        // committed, so the record lies between the last two high watermarks.
        let events = self.partition_events(log.name, 0..stored).rev();
        let own = events.filter(|(at, _)| self.machine(*at) == self.machine(stored));
        let mut high_watermarks = own.filter_map(|(_, what)| high_watermark(what));
        from.0 <= high_watermarks.nth(1).unwrap_or(0)
    }

    fn collect_transactions(&self) -> Transactions {
        if !self.variant.has_transactions() {
            return Transactions::default();
        }

        let mut all = Vec::<Transaction>::new();
        let mut opens = Vec::<Open>::new();
        // Indexes into `all`: the latest transaction of each id as its application sees it, the
        // same as its coordinator sees it, and the latest of each producer id.
        let mut called = BTreeMap::new();
        let mut coordinated = BTreeMap::new();
        let mut by_producer = BTreeMap::new();
        // Indexes into `opens`, by partition and producer id, of those that await their marker.
        let mut unmarked = BTreeMap::new();

        for (at, event) in self.trace.numbered() {
            match event.what {
                TraceKind::Transaction { id, call: TransactionCall::Begin } => {
                    called.insert(id, all.len());
                    all.push(Transaction::begun(id, at));
                }
                TraceKind::Transaction { id, .. } => all[called[&id]].calls.push(at),
                TraceKind::Observed(Observation::Transaction(
                    ref id,
                    TransactionEvent::Added { producer_id, producer_epoch, begins, ref partitions },
                )) if let Some(&nth) = called.get(&**id) => {
                    if begins {
                        all[nth].producer = Some((producer_id, producer_epoch));
                        coordinated.insert(id, nth);
                        by_producer.insert(producer_id, nth);
                    }
                    if partitions.iter().any(|it| it.topic.as_str() == OFFSETS_TOPIC) {
                        all[nth].has_offsets_from.get_or_insert(at);
                    }
                }
                TraceKind::Observed(Observation::Transaction(
                    ref id,
                    TransactionEvent::Decided { .. },
                )) => {
                    let Some(nth) = coordinated.remove(id) else { continue };
                    all[nth].decided.get_or_insert(at);
                }
                TraceKind::Observed(Observation::Log(
                    partition,
                    LogEvent::Appended { sequences: Some(of), ref batches, .. },
                )) if let Some(&transaction) = by_producer.get(&of.producer_id) => {
                    unmarked.entry((partition, of.producer_id)).or_insert_with(|| {
                        opens.push(Open {
                            partition: partition.name,
                            offset: batches[0].base_offset.0,
                            appended: at,
                            marker: None,
                            transaction,
                        });
                        opens.len() - 1
                    });
                }
                TraceKind::Observed(Observation::Log(
                    partition,
                    LogEvent::TransactionEnded { producer_id, .. },
                )) => {
                    let Some(nth) = unmarked.remove(&(partition, producer_id)) else { continue };
                    opens[nth].marker = Some(at);
                }
                _ => {}
            }
        }
        Transactions { all, opens }
    }

    /// Tells the transaction of an id that was open for longest, among those of one producer epoch
    /// or of all.
    pub(crate) fn tell_transaction(
        &self,
        id: &str,
        epoch: Option<i16>,
    ) -> Result<Explanation, Unknown> {
        let Transactions { all, opens } = self.transactions();
        let last = self.trace.count() - 1;

        let own = all
            .iter()
            .enumerate()
            .filter(|(_, it)| *it.id == *id)
            .filter_map(|(nth, it)| Some((nth, it, it.producer?.1)));
        let wanted = own.clone().filter(|(.., of)| epoch.is_none_or(|epoch| epoch == *of));
        let longest = wanted.rev().max_by_key(|(_, transaction, _)| {
            self.period(transaction.began(), transaction.decided.unwrap_or(last)).length()
        });

        let Some((nth, transaction, epoch)) = longest else {
            let epochs = BTreeSet::from_iter(own.map(|(.., epoch)| epoch)).iter().join(", ");
            let ids = BTreeSet::from_iter(all.iter().map(|it| it.id)).iter().join(", ");
            return Err(Unknown(match (epochs.is_empty(), ids.is_empty()) {
                (false, _) => format!("{id} had no transaction in that epoch; there are {epochs}"),
                (true, false) => format!("there was no transaction of {id}; the run has {ids}"),
                (true, true) => "the run has no transaction".to_owned(),
            }));
        };

        let mut explanation = ExplanationBuilder::new(self, None, Name::of(""));
        explanation.draft.kind = "transaction";
        explanation.draft.transaction = Some(format!("{id}@{epoch}"));
        explanation.note_transaction(transaction);
        for open in opens.iter().filter(|it| it.transaction == nth) {
            explanation.note_open(Role::Step, open);
        }
        Ok(explanation.end(None))
    }

    /// The event at which the coordinator aborted a transaction for its timeout.
    fn expiry(&self, transaction: &Transaction) -> Option<usize> {
        transaction.decided.filter(|at| {
            matches!(self.fact(*at), Some(Fact::TransactionDecided { by: EndedBy::Timeout, .. }))
        })
    }
}

impl IndexedRun<'_> {
    /// Whether the transaction of the timer `at` was open in a partition, or had the offsets of one
    /// of these `members`.
    pub(crate) fn has_held_readers(&self, at: usize, partition: Name, members: &[Name]) -> bool {
        let Transactions { all, opens } = self.transactions();
        let Some(nth) = all.iter().position(|it| self.timer_of_expiry(it) == Some(at)) else {
            return false;
        };

        let has_offsets = all[nth].has_offsets_from.is_some()
            && members.contains(&self.machine(all[nth].began()));
        has_offsets || opens.iter().any(|it| it.transaction == nth && it.partition == partition)
    }

    /// The timer for which the coordinator has aborted a transaction.
    fn timer_of_expiry(&self, transaction: &Transaction) -> Option<usize> {
        let mut timers = self.timers(transaction.began()..self.expiry(transaction)?);
        let (timer, _) = timers.rfind(|(_, event)| event.about == Some(transaction.id))?;
        Some(timer)
    }

    /// The last event before another at which a producer has lost its transactional id, and the
    /// client that took it there.
    fn taker_of_id(&self, producer: Name, before: usize) -> Option<(usize, Name)> {
        let id = self.workload(producer)?.transactional_id()?;
        let mut others = self.variant.workloads.iter().filter(|other| {
            *other.name() != *producer && other.transactional_id().is_some_and(|own| own == id)
        });
        let first = others.next()?;

        let is_begin = |what: &TraceKind| {
            matches!(what, TraceKind::Transaction { call: TransactionCall::Begin, .. })
        };
        let own_begin = self.first_event(producer, ALL, is_begin)?;
        let (taken, _) = self.trace.range(own_begin..before).rfind(|(_, event)| {
            matches!(&event.what, TraceKind::Observed(Observation::Transaction(
                own, TransactionEvent::Initialized { .. })) if *own == *id)
        })?;

        // A producer can begin a transaction only after it has got the id.
        let names = [first].into_iter().chain(others).map(|other| Name::of(other.name()));
        let is_start = |what: &TraceKind| matches!(what, TraceKind::Process { .. });
        let new = names.filter(|other| {
            self.last_event(*other, 0..taken, is_begin)
                <= self.last_event(*other, 0..taken, is_start)
        });
        let next_begin = |other: &Name| self.first_event(*other, taken..usize::MAX, is_begin);
        Some((taken, new.min_by_key(|other| next_begin(other).unwrap_or(usize::MAX))?))
    }
}

/// Whether a coordinator reports a state of this transactional id that it has written to its log.
fn is_stored_state(what: &TraceKind, id: Name) -> bool {
    let TraceKind::Observed(Observation::Transaction(own, event)) = what else { return false };
    **own == *id
        && !matches!(event, TransactionEvent::AwaitsClock { .. } | TransactionEvent::Marked { .. })
}

fn high_watermark(what: &TraceKind) -> Option<i64> {
    let TraceKind::Observed(Observation::Replica(_, event)) = what else { return None };
    let ReplicaEvent::HighWatermark { offset, .. } = event else { return None };
    Some(offset.0)
}

impl ExplanationBuilder<'_, '_> {
    fn note_transaction(&mut self, transaction: &Transaction) {
        self.note_steps(transaction.calls.iter().copied());
        self.follow_all(transaction.decided);

        let run = self.run;
        let began = transaction.began();
        if let Some(expired) = run.expiry(transaction) {
            let mut own =
                run.trace.range(began..expired).filter(|(_, it)| it.machine == run.machine(began));
            let abandoned = own.find(|(_, it)| {
                matches!(it.what, TraceKind::Failed { error: OperationError::Abandoned, .. })
            });
            self.follow_all(abandoned.map(|(at, _)| at));
            self.follow_all(run.first_event(run.machine(began), began..expired, is_end));
            self.note_client_setting(run.machine(began), "transaction.timeout.ms");
        }
    }

    fn note_open(&mut self, role: Role, &Open { partition, offset, appended, marker, .. }: &Open) {
        let until_ms = marker.map(|at| self.run.ms(self.run.trace[at].at));
        self.say_at(role, appended, Fact::TransactionOpen { partition, offset, until_ms });
    }

    /// Tells the transaction in which a record was sent at this event, if there is one.
    pub fn note_transaction_of(&mut self, sent: usize) {
        self.when_told(move |explanation| {
            if let Some(transaction) = explanation.run.transaction_at(sent) {
                explanation.note_transaction(transaction);
            }
        });
    }

    /// Decides who has read the aborted copy of a record at an offset.
    pub fn decide_aborted_copy(&mut self, value: u64, offset: i64) -> Option<Mode> {
        let (run, partition) = (self.run, self.partition);
        let sent = run.aborted_send(partition, value, offset)?;

        let returns_aborted =
            |reader: &Workload| reader.client().is_some_and(|it| it.is(Trait::ReturnsAborted));
        let may_see_it = |client: &&Workload| {
            let is_reader = client.consumer_config().is_some() && client.sharing().is_none();
            is_reader
                && client.has_topic(topic_of(&partition))
                && (!client.reads_committed() || returns_aborted(client))
        };

        // Only a member of a group has deliveries.
        let timeline = &run.outcome.timeline;
        let record = timeline.record(partition, value);
        let deliveries = record.iter().flat_map(|record| timeline.deliveries_of(record));
        let of_copy = deliveries.filter(|delivery| delivery.offset == offset);
        let members = of_copy.filter_map(|delivery| run.workload(delivery.machine));
        let reader = members.chain(&run.variant.workloads).find(may_see_it)?;

        self.note_transaction_of(sent);
        if returns_aborted(reader) {
            return Some(Mode::ClientReturnsAborted);
        }
        self.note_client_setting(Name::of(&reader.name), "isolation.level");
        Some(Mode::AbortedRecordsRead)
    }

    /// Decides why the transaction of a send ended, although its application did not want that.
    pub fn decide_transaction_end(&mut self, sent: usize) -> Mode {
        let run = self.run;
        let Some(transaction) = run.transaction_at(sent) else {
            return Mode::TransactionEndedByOthers;
        };

        if run.has_ended_unasked(transaction) {
            Mode::LateRequestInNextTransaction
        } else if run.is_outlasted(transaction) {
            Mode::WorkOutlastsTransaction
        } else {
            self.decide_blocked_commit(transaction).unwrap_or(Mode::TransactionEndedByOthers)
        }
    }

    /// A transaction that its coordinator has forgotten has the mode of the `loss` in its log.
    pub fn decide_forgotten_transaction(&mut self, loss: &Violation) -> Option<Mode> {
        let at = loss.event.0;
        let log = loss.subject.partition()?.name;
        let leader = self.run.state(log, at + 1)?.leader;
        self.follow_all(self.run.stop(leader, at));
        self.mention(Owner::Cluster, "transaction.state.log.replication.factor");

        if loss.ruling.is_bug() {
            return Some(Mode::Bug);
        }
        loss.ruling.cause().and_then(crate::mode_of)
    }

    /// Decides if a transaction timed out because its end waited for the partition. The fencing of
    /// its producer is then only a consequence.
    fn decide_blocked_commit(&mut self, transaction: &Transaction) -> Option<Mode> {
        let run = self.run;
        let expired = run.expiry(transaction)?;
        let asked = transaction.asked_to_end().filter(|at| *at < expired)?;

        let work = run.period(transaction.began(), asked);
        let wait = run.period(asked, expired);
        if wait.length() < work.length() {
            return None;
        }

        let mode = self.decide_by_path(Waiting::Partition, wait)?;
        self.draft.with = Some(Mode::TransactionEndedByOthers);
        Some(mode)
    }

    /// Decides if the work of a member in this period is for nothing, because its transaction
    /// times out.
    pub fn decide_outlasted(&mut self, member: Name, work: Period) -> Option<Mode> {
        let run = self.run;
        let events = run.during(work);
        let all = &run.transactions().all;
        let later = all[all.partition_point(|it| it.began() < events.start)..].iter();
        let mut own = later.take_while(|it| it.began() < events.end);
        let one = own.find(|it| run.machine(it.began()) == member && run.is_outlasted(it))?;

        self.note_transaction(one);
        Some(Mode::WorkOutlastsTransaction)
    }

    /// Decides if a transaction is open in the partition at one moment, and adds the oldest one.
    pub fn decide_open_transaction(&mut self, now: Time) -> Option<Mode> {
        let Transactions { all, opens } = self.run.transactions();
        let at = self.run.after(now);
        let open = opens.iter().find(|open| {
            open.partition == self.partition
                && open.appended < at
                && open.marker.is_none_or(|marker| marker >= at)
        })?;

        self.note_open(Role::Cause, open);
        self.note_blocking(&all[open.transaction], at);
        self.set_decisive(open.appended);
        Some(Mode::OpenTransaction)
    }

    /// Decides if a member `wait`s for its group's offsets, because an open transaction of another
    /// member has some pending (KIP-447).
    pub fn decide_pending_offsets(&mut self, wait: Wait, now: Time) -> Option<Mode> {
        let run = self.run;
        let at = run.after(now);
        let members = run.members(run.group_of(wait.client)?);
        let all = &run.transactions().all;

        // A transaction that ends after the wait has had the offsets of other partitions.
        let end = run.after(wait.period.until);
        let pending = all[..all.partition_point(|it| it.began() < at)].iter().filter(|it| {
            it.has_offsets_from.is_some_and(|from| from < at)
                && it.decided.is_none_or(|decided| (at..end).contains(&decided))
                && members.contains(&run.machine(it.began()))
        });
        let last = pending.max_by_key(|it| it.decided)?;

        self.note_blocking(last, at);
        self.set_decisive(last.began());
        Some(Mode::OpenTransaction)
    }

    /// Adds a transaction that holds readers up before an event, and who will end it.
    fn note_blocking(&mut self, transaction: &Transaction, before: usize) {
        let run = self.run;
        self.note_transaction(transaction);
        if transaction.decided.is_some_and(|decided| decided < before) {
            return;
        }

        self.blocker.timer = run.timer_of_expiry(transaction);
        if self.blocker.timer.is_none() {
            self.blocker.writer = Some(run.machine(transaction.began()));
        }
    }

    /// Adds the producer that has taken the transactional id of this one before an event.
    pub fn note_taker_of_id(&mut self, producer: Name, before: usize) {
        self.when_told(move |explanation| {
            let run = explanation.run;
            if let Some((taken, client)) = run.taker_of_id(producer, before)
                && let Some(id) = run.workload(producer).and_then(|it| it.transactional_id())
            {
                explanation.say_at(
                    Role::Cause,
                    taken,
                    Fact::IdTaken { id: Name::from(id), client },
                );
            }
        });
    }
}
