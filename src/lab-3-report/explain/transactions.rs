//! The story of a transaction: who began it, what it wrote to, who ended it and why, and who had to wait for that.

use std::collections::{BTreeMap, BTreeSet};

use faultline_judge::{Rule, Violation};
use faultline_protocol::observe::{EndedBy, LogEvent, Observation, ReplicaEvent, TransactionEvent};
use faultline_protocol::{Offset, topic_of};
use faultline_trace::{TraceKind, TransactionCall};
use faultline_world::name::Name;

use super::groups::GROUP_MACHINES;
use super::prose::{list, seconds};
use super::story::{ESSENTIAL, Story};
use super::{Explanation, Facts, Kind, Unknown};

/// One transaction, by the events of its coordinators.
pub(super) struct Transaction {
    id: Name,
    producer_id: i64,
    producer_epoch: i16,
    /// The application's call of `beginTransaction`.
    called: usize,
    began: usize,
    partitions: BTreeMap<Name, Written>,
    decided: Option<(usize, bool, EndedBy)>,
    completed: Option<usize>,
}

/// The events of a transaction in one partition.
#[derive(Default)]
struct Written {
    /// The append of its first batch, and the offset.
    first: Option<(usize, Offset)>,
    /// The first append of its marker, and the offset.
    marker: Option<(usize, Offset)>,
    /// Its coordinator heard of the marker.
    marked: Option<usize>,
}

impl Transaction {
    fn apply(&mut self, at: usize, event: &TransactionEvent) {
        match event {
            TransactionEvent::Initialized { .. } | TransactionEvent::AwaitsClock { .. } => {}
            TransactionEvent::Added { partitions, .. } => {
                for partition in partitions {
                    _ = self.partitions.entry(partition.name).or_default();
                }
            }
            TransactionEvent::Decided { is_commit, by } => self.decided = Some((at, *is_commit, *by)),
            TransactionEvent::Marked { partitions } => {
                for it in partitions {
                    _ = self.partitions.entry(it.name).or_default().marked.get_or_insert(at);
                }
            }
            TransactionEvent::Completed => self.completed = Some(at),
        }
    }

    /// `committed, because its producer asked for it`
    fn outcome(&self) -> String {
        match self.decided {
            Some((_, is_commit, by)) => format!("{}, because {by}", if is_commit { "committed" } else { "aborted" }),
            None => "never ended".to_owned(),
        }
    }
}

impl<'a> Facts<'a> {
    /// All transactions of the run, in the order of their beginnings.
    fn transactions(&self) -> &[Transaction] {
        self.transactions.get_or_init(|| {
            let (mut all, mut calls) = (Vec::<Transaction>::new(), BTreeMap::new());
            let (mut by_id, mut by_producer) = (BTreeMap::new(), BTreeMap::new());
            for (at, event) in self.trace.numbered() {
                match &event.what {
                    TraceKind::Transaction { id, call: TransactionCall::Begin } => drop(calls.insert(*id, at)),
                    TraceKind::Observed(Observation::Transaction(id, event)) => {
                        let id = Name::of(id);
                        if let &TransactionEvent::Added { producer_id, producer_epoch, begins: true, .. } = event {
                            by_id.insert(id, all.len());
                            by_producer.insert(producer_id, all.len());
                            let (called, (partitions, decided, completed)) =
                                (calls.remove(&id).unwrap_or(at), Default::default());
                            all.push(Transaction {
                                id,
                                producer_id,
                                producer_epoch,
                                called,
                                began: at,
                                partitions,
                                decided,
                                completed,
                            });
                        }
                        // An abort without a transaction belongs to none.
                        let open = by_id.get(&id).map(|nth| &mut all[*nth]).filter(|one| one.completed.is_none());
                        if let Some(one) = open {
                            one.apply(at, event);
                        }
                    }
                    TraceKind::Observed(Observation::Log(partition, event)) => {
                        let (producer_id, offset, is_marker) = match event {
                            LogEvent::Appended { sequences: Some(of), batches, .. } => {
                                (of.producer_id, batches[0].base_offset, false)
                            }
                            LogEvent::TransactionEnded { producer_id, offset, .. } => (*producer_id, *offset, true),
                            _ => continue,
                        };
                        let one = by_producer.get(&producer_id).map(|nth| &mut all[*nth]);
                        let written = one.and_then(|one| one.partitions.get_mut(&partition.name));
                        // A batch behind the marker is not part of the transaction.
                        if let Some(written) = written.filter(|written| written.marker.is_none()) {
                            (if is_marker { &mut written.marker } else { &mut written.first })
                                .get_or_insert((at, offset));
                        }
                    }
                    _ => {}
                }
            }
            all
        })
    }

    /// Tells the transaction of an id that was open for longest, among those of one producer epoch or of all.
    pub(super) fn tell_transaction(&self, id: &str, epoch: Option<i16>) -> Result<Explanation, Unknown> {
        let (own, last) = (self.transactions().iter().filter(|one| *one.id == *id), self.trace.count() - 1);
        let wanted: Vec<_> = own.clone().filter(|one| epoch.is_none_or(|epoch| one.producer_epoch == epoch)).collect();
        let lasted = |one: &Transaction| self.between(one.began, one.completed.unwrap_or(last));
        let Some(one) = wanted.iter().rev().max_by_key(|one| lasted(one)) else {
            let epochs =
                Vec::from_iter(BTreeSet::from_iter(own.map(|one| one.producer_epoch)).iter().map(i16::to_string));
            let ids = Vec::from_iter(BTreeSet::from_iter(self.transactions().iter().map(|one| one.id.to_string())));
            return Err(Unknown(match (epochs.is_empty(), ids.is_empty()) {
                (false, _) => format!("{id} had no transaction in that epoch; there are {}", list(&epochs)),
                (true, false) => format!("there was no transaction of {id}; the run has {}", list(&ids)),
                (true, true) => "the run has no transaction".to_owned(),
            }));
        };
        let (end, names) = (one.completed.unwrap_or(last), Vec::from_iter(one.partitions.keys().map(Name::to_string)));
        let (producer, time) = (self.machine(one.called), seconds(lasted(one)));
        let mut summary =
            format!("{producer}'s transaction in {} was {}. It lasted {time}.", list(&names), one.outcome());
        if wanted.len() > 1 {
            let committed = wanted.iter().filter(|one| matches!(one.decided, Some((_, true, _)))).count();
            summary +=
                &format!(" It was the longest of {} transactions, of which {committed} were committed.", wanted.len());
        }
        let mut story =
            Story::new(self, Kind::Transaction, Name::of(""), one.decided.map_or(one.began, |(at, ..)| at), summary);
        story.told.transaction = Some(format!("{id}@{}", one.producer_epoch));
        self.show_transaction(&mut story, one, end);
        if let Some((at, ..)) = one.decided {
            story.mark(at);
        }
        for partition in one.partitions.keys() {
            self.tell_waiters(&mut story, one, *partition, end);
        }
        let successor = self.of_groups(one.began..end).find(|(at, what)| {
            let own_id = self.workload(self.machine(*at)).and_then(|workload| workload.transactional_id());
            matches!(what, TraceKind::Process { .. }) && own_id.is_some_and(|own| own == id)
        });
        if let Some((at, _)) = successor {
            let waited = seconds(self.between(at, end));
            story
                .says(at, format!("{} started with the same transactional.id, and waited {waited}.", self.machine(at)));
        }
        Ok(story.end())
    }

    /// Adds what the application, the coordinator, the leaders and faults of messages did with a transaction.
    fn show_transaction(&self, story: &mut Story<'_, 'a>, one: &Transaction, until: usize) {
        story.depends_on = GROUP_MACHINES;
        let (mut is_next, mut hits) = (false, 0);
        for (at, event) in self.trace.range(one.called..one.completed.unwrap_or(until).min(until) + 1) {
            match &event.what {
                // The application may begin its next transaction before this one is completed.
                TraceKind::Transaction { id, call } if *id == one.id => {
                    is_next |= at > one.called && *call == TransactionCall::Begin;
                    if !is_next && *call != TransactionCall::CommitSent {
                        story.show(at);
                    }
                }
                TraceKind::Observed(Observation::Transaction(id, event)) if **id == *one.id && at >= one.began => {
                    story.show_with(at, if matches!(event, TransactionEvent::Decided { .. }) { ESSENTIAL } else { 2 });
                }
                TraceKind::FaultHit { .. } if hits < 3 => {
                    hits += 1;
                    story.show_with(at, 1);
                }
                TraceKind::Stopped { .. } => story.show_with(at, 1),
                _ => {}
            }
        }
    }

    /// Consumers with `read_committed` stop at the first record of an open transaction.
    fn tell_waiters(&self, story: &mut Story<'_, 'a>, one: &Transaction, partition: Name, until: usize) {
        let Some(Written { first: Some((first, offset)), marker, .. }) = one.partitions.get(&partition) else { return };
        story.add(*first, 1, format!("appended its first batch to {partition} at offset {offset}"));
        let waited = seconds(self.between(*first, marker.map_or(until, |(at, _)| at).max(*first)));
        let readers = self.variant.workloads.iter().filter(|it| it.reads_committed() == Some(topic_of(&partition)));
        let readers = match Vec::from_iter(readers.map(|reader| reader.name().clone())) {
            names if names.is_empty() => String::new(),
            names => format!(
                " {} could not read further meanwhile, because of isolation.level=read_committed.",
                list(&names)
            ),
        };
        story.says(*first, format!("The last stable offset of {partition} stayed at {offset} for {waited}.{readers}"));
    }

    /// Tells how the transaction ended in which the application sent a record at event `sent`.
    pub(super) fn tell_end_of_transaction(&self, story: &mut Story<'_, 'a>, id: &str, sent: usize) {
        let is_begin = |what: &TraceKind| matches!(what, TraceKind::Transaction { id: of, call: TransactionCall::Begin } if **of == *id);
        let Some((called, _)) = self.trace.range(0..sent + 1).rfind(|(_, event)| is_begin(&event.what)) else { return };
        let (mut own, ended) = (self.transactions().iter().filter(|one| *one.id == *id), story.told.event - 1);
        story.depends_on = GROUP_MACHINES;
        let Some(one) = own.clone().find(|one| one.called == called) else {
            let open = own.rfind(|one| one.began < called).filter(|one| one.completed.is_none_or(|at| at > ended));
            if let Some((at, ..)) = open.and_then(|one| one.decided) {
                story.cause(
                    at,
                    "the previous transaction was not completed, so the coordinator could not begin this one",
                );
            }
            return;
        };
        self.show_transaction(story, one, ended.max(one.decided.map_or(0, |(at, ..)| at)));
        let is_commit = |what: &TraceKind| matches!(what, TraceKind::Transaction { id: of, call: TransactionCall::Commit } if **of == *id);
        match one.decided {
            Some((at, true, _)) if !self.trace.range(called..at).any(|(_, event)| is_commit(&event.what)) => {
                story.cause(
                    at,
                    "the coordinator committed the transaction, although its application had not asked for that yet",
                );
            }
            Some((at, false, EndedBy::Successor | EndedBy::Timeout)) => {
                story.cause(at, format!("the transaction was {}", one.outcome()))
            }
            Some((at, ..)) => story.says(at, format!("The transaction was {}.", one.outcome())),
            None => {}
        }
    }

    /// Tells the transaction behind a violation. Returns whether there is one.
    pub(super) fn tell_transaction_behind(&self, story: &mut Story<'_, 'a>, violation: &Violation) -> bool {
        let (Some(partition), until) = (violation.subject.partition().map(|it| it.name), violation.event.0) else {
            return false;
        };
        let told = match violation.rule {
            _ if !self.variant.has_transactions() => None,
            Rule::StuckConsumer | Rule::Unreadable => self.tell_open_batch(story, partition, until),
            Rule::StuckTransaction => {
                let waited = |one: &&Transaction| {
                    let (decided, ..) = one.decided.filter(|(decided, ..)| *decided < until)?;
                    Some(self.between(decided, one.partitions.get(&partition)?.marked.unwrap_or(until).max(decided)))
                };
                let longest = self.transactions().iter().filter(|one| waited(one).is_some()).max_by_key(waited);
                longest.and_then(|one| self.tell_unmarked(story, one, partition, until))
            }
            Rule::SkippedRecord => {
                violation.breach.offset().and_then(|offset| self.tell_aborted_input(story, partition, offset))
            }
            _ => None,
        };
        told.is_some()
    }

    /// Tells the first batch of a transaction that no marker has followed. The last stable offset stays there.
    fn tell_open_batch(&self, story: &mut Story<'_, 'a>, partition: Name, until: usize) -> Option<()> {
        let mut open: BTreeMap<i64, (usize, Offset)> = BTreeMap::new();
        for (at, what) in self.own(partition, 0..until) {
            match what {
                TraceKind::Observed(Observation::Log(_, LogEvent::Appended { batches, sequences: Some(of), .. })) => {
                    open.entry(of.producer_id).or_insert((at, batches.first()?.base_offset));
                }
                TraceKind::Observed(Observation::Log(_, LogEvent::TransactionEnded { producer_id, .. })) => {
                    open.remove(producer_id);
                }
                TraceKind::Observed(Observation::Replica(_, ReplicaEvent::BecameLeader { log_end, .. })) => {
                    open.retain(|_, (_, offset)| *offset < *log_end);
                }
                _ => {}
            }
        }
        let with_transaction = open.into_iter().filter_map(|(producer_id, (at, offset))| {
            Some((
                self.transactions().iter().rfind(|one| one.producer_id == producer_id && one.began < at)?,
                at,
                offset,
            ))
        });
        let (one, appended, offset) = with_transaction.min_by_key(|(.., offset)| *offset)?;
        if one.partitions.get(&partition).is_some_and(|written| written.marker.is_none()) && one.completed.is_none() {
            return self.tell_unmarked(story, one, partition, until);
        }
        self.show_transaction(story, one, appended);
        story.add(appended, ESSENTIAL, format!("appended a batch of {} at offset {offset}", one.id));
        story.cause(
            appended,
            format!("{} appended a batch of {} outside of its transactions", self.machine(appended), one.id),
        );
        story.says(
            appended,
            format!(
                "No marker follows it. So the last stable offset stays at {offset}, and \
            read_committed consumers stop there."
            ),
        );
        Some(())
    }

    /// Tells a decided transaction whose coordinator waits for the marker in a partition.
    fn tell_unmarked(&self, story: &mut Story<'_, 'a>, one: &Transaction, partition: Name, until: usize) -> Option<()> {
        let ((decided, ..), written) = (one.decided?, one.partitions.get(&partition)?);
        let (end, coordinator) = (written.marked.unwrap_or(until).min(until), self.machine(decided));
        self.show_transaction(story, one, until);
        story.show_changes(decided..end.max(decided), 3);
        match written.marker.filter(|(at, _)| *at < end && written.marked.is_none()) {
            Some((at, _)) => story.cause(
                at,
                format!(
                    "{} wrote the marker, but the coordinator on {coordinator} never heard of it",
                    self.machine(at)
                ),
            ),
            None => {
                let waited = seconds(self.between(decided, end.max(decided)));
                story.cause(
                    decided,
                    format!("{coordinator} decided the transaction, and no leader confirmed its marker for {waited}"),
                );
                self.tell_waiters(story, one, partition, until);
            }
        }
        story.says(decided, format!("{} cannot begin its next transaction before this one is completed.", one.id));
        Some(())
    }

    /// Tells the aborted transaction in which a member processed the record at `offset` for the last time.
    fn tell_aborted_input(&self, story: &mut Story<'_, 'a>, partition: Name, offset: Offset) -> Option<()> {
        let is_it = |(_, what): &(usize, &TraceKind)| matches!(what, TraceKind::Processed { offset: of, .. } if *of == offset.0);
        let (processed, _) = self.own(partition, 0..usize::MAX).rfind(is_it)?;
        let id = self.workload(self.machine(processed))?.transactional_id()?;
        let one = self.transactions().iter().find(|one| *one.id == *id && one.began > processed)?;
        let (decided, ..) = one.decided.filter(|(_, is_commit, _)| !is_commit)?;
        story.show(processed);
        self.show_transaction(story, one, decided);
        story.cause(
            decided,
            format!("the transaction for offset {offset} was aborted, but the group's offset moved past it"),
        );
        Some(())
    }
}
