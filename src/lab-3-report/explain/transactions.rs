//! The life of a transaction: who began it, what it wrote to, who ended it and why, and who had to wait for that.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::observe::{BatchInfo, EndedBy, LogEvent, Observation, TransactionEvent};
use faultline_protocol::{Offset, TopicPartition};
use faultline_trace::{TraceKind, TransactionCall};

use super::loss::Ranked;
use super::prose::{count, list, seconds};
use super::{Explanation, Facts, Kind, Unknown};

/// One transaction, by the events of its coordinators. Numbers are indexes in the trace.
pub(super) struct Transaction {
    pub id: String,
    pub producer_id: i64,
    producer_epoch: i16,
    pub began: usize,
    pub partitions: BTreeMap<TopicPartition, Written>,
    pub decided: Option<(usize, bool, EndedBy)>,
    pub completed: Option<usize>,
}

/// What it did to one partition.
#[derive(Default)]
pub(super) struct Written {
    /// Its first batch, and the offset of that.
    pub first: Option<(usize, Offset)>,
    /// Where a leader first appended its marker, and the offset of that.
    pub marker: Option<(usize, Offset)>,
    /// Where its coordinator heard of the marker.
    pub marked: Option<usize>,
    /// Records of others behind the first batch, until the marker.
    others: u64,
}

impl Transaction {
    fn outcome(&self) -> &'static str {
        match self.decided {
            Some((_, true, _)) => "committed",
            Some((_, false, _)) => "aborted",
            None => "never ended",
        }
    }

    /// The last event that is part of it.
    pub fn end(&self, trace_end: usize) -> usize {
        self.completed.unwrap_or(trace_end)
    }
}

impl Facts<'_> {
    /// Explains one transaction of a transactional id: of those with this epoch, or of all, the one that was open for longest.
    pub(super) fn explain_transaction(&self, id: &str, epoch: Option<i16>) -> Result<Explanation, Unknown> {
        let (all, last) = (self.transactions(id)?, self.case.trace.len().saturating_sub(1));
        let of_epoch: Vec<&Transaction> =
            all.iter().filter(|one| epoch.is_none_or(|epoch| one.producer_epoch == epoch)).collect();
        let lasted = |one: &&Transaction| self.case.trace[one.end(last)].at.since(self.case.trace[one.began].at);
        // The first of those that lasted as long.
        let Some(longest) = of_epoch.iter().copied().rev().max_by_key(lasted) else {
            let epochs: BTreeSet<i16> = all.iter().map(|one| one.producer_epoch).collect();
            let epochs: Vec<String> = epochs.iter().map(i16::to_string).collect();
            return Err(Unknown(format!("{id} had no transaction in that epoch; there are {}", list(&epochs))));
        };
        let mut explanation = self.tell_transaction(id, longest);
        if of_epoch.len() > 1 {
            let committed = of_epoch.iter().filter(|one| one.outcome() == "committed").count();
            explanation.summary += &format!(
                " Of {id}'s {} transactions{}, {committed} were committed, and this one was open for longest.",
                of_epoch.len(),
                epoch.map_or_else(String::new, |epoch| format!(" in epoch {epoch}")),
            );
        }
        Ok(explanation)
    }

    /// Every transaction of `id`, in order.
    pub(super) fn transactions(&self, id: &str) -> Result<Vec<Transaction>, Unknown> {
        let (mut all, mut known): (Vec<Transaction>, BTreeSet<&str>) = (Vec::new(), BTreeSet::new());
        for (at, event) in self.case.trace.iter().enumerate() {
            match &event.what {
                TraceKind::Observed(Observation::Transaction(of, event)) => {
                    known.insert(of);
                    if of == id {
                        note(&mut all, id, at, event);
                    }
                }
                TraceKind::Observed(Observation::Log(
                    partition,
                    LogEvent::Appended { as_leader: true, batches, sequences, .. },
                )) => {
                    let Some(last) = all.last_mut() else { continue };
                    let is_own = sequences.is_some_and(|sequences| sequences.producer_id == last.producer_id);
                    let Some(written) = last.partitions.get_mut(partition) else { continue };
                    if written.marker.is_some() {
                        // A batch behind the marker is not part of the transaction.
                        continue;
                    }
                    if is_own {
                        let first = batches.first().map(|batch| (at, batch.base_offset));
                        written.first = written.first.or(first);
                    } else if written.first.is_some() && written.marked.is_none() {
                        let is_of_client = |batch: &&BatchInfo| {
                            sequences.is_some() || self.records.was_sent(partition.name.as_str(), batch.crc)
                        };
                        written.others += batches.iter().filter(is_of_client).map(records).sum::<u64>();
                    }
                }
                TraceKind::Observed(Observation::Log(
                    partition,
                    LogEvent::TransactionEnded { offset, producer_id, .. },
                )) => {
                    let own = all.last_mut().filter(|last| last.producer_id == *producer_id && last.decided.is_some());
                    if let Some(written) = own.and_then(|last| last.partitions.get_mut(partition)) {
                        written.marker.get_or_insert((at, *offset));
                    }
                }
                _ => {}
            }
        }
        if !all.is_empty() {
            return Ok(all);
        }
        let known: Vec<String> = known.iter().map(|id| (*id).to_owned()).collect();
        Err(Unknown(match known.is_empty() {
            true => "no producer of this run has a transactional.id".to_owned(),
            false => format!("there was no transaction of {id}; the run has {}", list(&known)),
        }))
    }

    /// The event with which the application began the transaction.
    pub(super) fn begin_call(&self, one: &Transaction) -> usize {
        self.case.trace[..one.began].iter().rposition(|event| is_begin(&event.what, &one.id)).unwrap_or(one.began)
    }

    /// What its application, its coordinator and its leaders did until event `end`, and the faults meanwhile.
    pub(super) fn life_of_transaction(&self, one: &Transaction, end: usize) -> Vec<Ranked> {
        let trace = self.case.trace;
        // The application may begin its next transaction before this one is completed.
        let next = (one.began..=end).find(|at| is_begin(&trace[*at].what, &one.id)).unwrap_or(usize::MAX);
        let is_own = |at: &usize| *at < next || !matches!(trace[*at].what, TraceKind::Transaction { .. });
        let events = (self.begin_call(one)..=end).filter(is_own);
        let mut moments: Vec<Ranked> = events.filter_map(|at| self.moment_of_transaction(&one.id, at)).collect();
        for (partition, written) in &one.partitions {
            if let Some((at, offset)) = written.first {
                moments.push(Ranked::new(at, 1, format!("appended its first batch to {partition} at offset {offset}")));
            }
        }
        moments
    }

    fn tell_transaction(&self, id: &str, one: &Transaction) -> Explanation {
        let trace = self.case.trace;
        let end = one.end(trace.len().saturating_sub(1));
        let moments = self.life_of_transaction(one, end);
        let decided = one.decided.map(|(at, ..)| at);
        let producer = &trace[self.begin_call(one)].machine;
        let lasted = self.time_between(one.began, end);
        let names: Vec<String> = one.partitions.keys().map(TopicPartition::to_string).collect();
        let names = list(&names);
        let summary = match one.decided {
            Some((_, _, by)) => {
                let outcome = one.outcome();
                let still = if one.completed.is_some() { "" } else { ", but not completed" };
                format!("{producer}'s transaction in {names} was {outcome}{still}, because {by}. It took {lasted}.")
            }
            None => format!("{producer}'s transaction in {names} never ended. It was open for {lasted}."),
        };
        Explanation {
            kind: Kind::Transaction,
            transaction: Some(format!("{id}@{}", one.producer_epoch)),
            summary,
            timeline: self.slice(moments, decided),
            why: self.who_waited(id, one, end),
            ..Explanation::default()
        }
    }

    fn moment_of_transaction(&self, id: &str, at: usize) -> Option<Ranked> {
        let (rank, text) = match &self.case.trace[at].what {
            TraceKind::Transaction { id: of, call } if of.as_str() == id => match call {
                TransactionCall::Begin => (0, "began a transaction".to_owned()),
                TransactionCall::Commit => (0, "asked to commit it".to_owned()),
                TransactionCall::CommitSent => return None,
                TransactionCall::Abort => (0, "asked to abort it".to_owned()),
            },
            TraceKind::Observed(Observation::Transaction(of, event)) if of == id => match event {
                TransactionEvent::Initialized { producer_epoch, .. } => {
                    (0, format!("gave the next producer epoch {producer_epoch}"))
                }
                TransactionEvent::Added { partitions, .. } => (1, format!("added {} to it", names(partitions))),
                TransactionEvent::AwaitsClock { .. } => {
                    (0, "waited with its timeout, because the clock is behind its beginning".to_owned())
                }
                TransactionEvent::Decided { is_commit, by } => {
                    let verb = if *is_commit { "commit" } else { "abort" };
                    (0, format!("decided to {verb} it, because {by}"))
                }
                TransactionEvent::Marked { partitions } => {
                    (1, format!("heard that the marker is written in {}", names(partitions)))
                }
                TransactionEvent::Completed => (0, "completed it".to_owned()),
            },
            TraceKind::FaultStarted { index, targets } => (1, self.fault_text("started", *index, targets)),
            TraceKind::FaultEnded { index, targets } => (2, self.fault_text("ended", *index, targets)),
            TraceKind::Stopped { power_lost: true } => (1, "lost power".to_owned()),
            TraceKind::Stopped { power_lost: false } => (1, "stopped".to_owned()),
            _ => return None,
        };
        Some(Ranked::new(at, rank, text))
    }

    pub(super) fn time_between(&self, from: usize, to: usize) -> String {
        let trace = self.case.trace;
        seconds(u64::try_from(trace[to].at.since(trace[from].at).as_nanos()).unwrap_or(u64::MAX))
    }

    /// Consumers stop at the first record of an open transaction, and the next producer waits until it is completed.
    fn who_waited(&self, id: &str, one: &Transaction, end: usize) -> String {
        let trace = self.case.trace;
        let mut sentences = Vec::new();
        let mut topics: BTreeSet<&str> = BTreeSet::new();
        for (partition, written) in &one.partitions {
            let Some((from, offset)) = written.first else { continue };
            topics.insert(partition.topic.as_str());
            let behind = match written.others {
                0 => String::new(),
                others => format!(", with {} of other producers behind it", count(others, "record")),
            };
            let waited = self.time_between(from, written.marked.or(written.marker.map(|(at, _)| at)).unwrap_or(end));
            sentences.push(format!("The last stable offset of {partition} stayed at {offset} for {waited}{behind}."));
        }
        let readers = self.case.committed_readers.iter().filter(|(_, topic)| topics.contains(topic.as_str()));
        let readers: Vec<String> = readers.map(|(name, _)| name.clone()).collect();
        if !readers.is_empty() {
            let verb = "could not read further meanwhile, because of isolation.level=read_committed";
            sentences.push(format!("{} {verb}.", list(&readers)));
        }
        let next = trace[one.began..=end].iter().enumerate().find_map(|(after, event)| match &event.what {
            TraceKind::Process { .. }
                if self.case.transactional_ids.get(&*event.machine).is_some_and(|of| of == id) =>
            {
                Some((one.began + after, event.machine))
            }
            _ => None,
        });
        if let Some((at, machine)) = next {
            sentences.push(format!(
                "{machine} started with the same transactional.id and waited {}.",
                self.time_between(at, end)
            ));
        }
        sentences.join(" ")
    }
}

fn is_begin(what: &TraceKind, id: &str) -> bool {
    matches!(what, TraceKind::Transaction { id: of, call: TransactionCall::Begin } if of.as_str() == id)
}

fn note(all: &mut Vec<Transaction>, id: &str, at: usize, event: &TransactionEvent) {
    if let TransactionEvent::Added { producer_id, producer_epoch, begins: true, .. } = event {
        all.push(Transaction {
            id: id.to_owned(),
            producer_id: *producer_id,
            producer_epoch: *producer_epoch,
            began: at,
            partitions: BTreeMap::new(),
            decided: None,
            completed: None,
        });
    }
    // An abort without a transaction belongs to none.
    let Some(last) = all.last_mut().filter(|last| last.completed.is_none()) else { return };
    match event {
        TransactionEvent::Initialized { .. } | TransactionEvent::AwaitsClock { .. } => {}
        TransactionEvent::Added { partitions, .. } => {
            last.partitions.extend(partitions.iter().map(|partition| (*partition, Written::default())));
        }
        TransactionEvent::Decided { is_commit, by } => last.decided = Some((at, *is_commit, *by)),
        TransactionEvent::Marked { partitions } => {
            for partition in partitions {
                last.partitions.entry(*partition).or_default().marked.get_or_insert(at);
            }
        }
        TransactionEvent::Completed => last.completed = Some(at),
    }
}

fn records(batch: &BatchInfo) -> u64 {
    u64::try_from(batch.last_offset.0 - batch.base_offset.0 + 1).unwrap_or(0)
}

fn names(partitions: &[TopicPartition]) -> String {
    let names: Vec<String> = partitions.iter().map(TopicPartition::to_string).collect();
    list(&names)
}
