//! An index of the journal by record: who sent each value, where leaders appended it, and where
//! clients saw it.
//!
//! The rules on anomalies need it, so it is built only for a run that has some. It holds no state
//! of the cluster. That, and the suspensions of everything except single records, come from the
//! [`ClusterState`] of the run.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use faultline_config::Acks;
use faultline_protocol::observe::Sequences;
use faultline_trace::broker_of;
use faultline_trace::history::{EventType, History, Operation, SentRecord};
use indexmap::IndexMap;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::ledger::Ledger;
use crate::rules::prelude::*;
use crate::state::journal::{BatchFact, Entry, Fact};
use crate::{Mark, RunOutcome};

/// Rules on the anomalies of one run, each as of the event that made it a fact.
pub struct Judge<'a> {
    pub(crate) state: &'a ClusterState,
    pub(crate) history: &'a History,
    /// The suspensions that concern one record or one client only: retries, aborts and rebalances.
    pub(crate) ledger: Ledger,
    /// The client behind each process of the history.
    pub(crate) clients: BTreeMap<i64, Name>,
    logs: FxHashMap<Name, Log<'a>>,
}

/// The records of one partition.
pub(crate) struct Log<'a> {
    pub id: TopicPartition,
    /// `None` if no broker or controller has reported anything about it.
    pub partition: Option<&'a Partition>,
    /// By value. Records that were sent together lie together in memory, which a plain hash map
    /// would scatter.
    pub records: IndexMap<u64, Record<'a>, FxBuildHasher>,
    /// The appends by leaders, ordered by base offset and then by event.
    pub appends: Vec<Append>,
    longest_batch: i64,
    /// The CRCs that producers have sent. A broker that recompresses or stamps a batch stores
    /// another one.
    sent: FxHashSet<u32>,
    /// The markers of each producer id, ordered by offset.
    pub markers: BTreeMap<i64, Vec<Marker>>,
    /// The offsets at which clients have seen values, in order.
    pub seen: Vec<(Offset, u64)>,
    commits: Vec<(EventId, Name, Offset)>,
    /// For each key, the committed copies of its records. See `history::lost_write`.
    pub successors: OnceCell<FxHashMap<Name, Vec<(Offset, EventId)>>>,
    /// For each value, its copies in the order of their appends.
    by_value: OnceCell<FxHashMap<u64, SmallVec<[Stored; 1]>>>,
}

/// A leader has appended a record at an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stored {
    pub offset: Offset,
    pub batch: BatchInfo,
    pub event: EventId,
    pub broker: BrokerId,
    pub producer_id: Option<i64>,
}

impl Stored {
    fn of(offset: Offset, append: &Append) -> Stored {
        let Append { batch, event, broker, producer_id, .. } = *append;
        Stored { offset, batch, event, broker, producer_id }
    }
}

#[derive(Default)]
pub(crate) struct Record<'a> {
    /// Members of a group may write a value again, so there can be several.
    pub sends: SmallVec<[Send; 1]>,
    pub attempts: SmallVec<[Attempt; 1]>,
    /// The offset that its producer was told last, and when.
    pub acknowledged: Option<(Offset, EventId)>,
    /// The offset at which its application believes it to be, after a send or a transaction that
    /// succeeded.
    pub guaranteed: Option<Offset>,
    /// The highest offset at which any client has seen it.
    pub last_seen: Option<Offset>,
    pub key: Option<&'a str>,
    pub is_tombstone: bool,
}

/// An application has handed a record to its producer.
#[derive(Clone, Copy)]
pub(crate) struct Send {
    pub client: Name,
    pub event: EventId,
    pub at: Time,
    /// The send of the client's last record that had been acknowledged by then, or else its start.
    pub settled: EventId,
}

/// A producer has sent a record to a broker, as record number `index` of a batch.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Attempt {
    pub crc: u32,
    pub index: u32,
    broker: BrokerId,
}

/// A leader has appended a batch.
pub(crate) struct Append {
    pub batch: BatchInfo,
    pub event: EventId,
    pub at: Time,
    pub broker: BrokerId,
    pub producer_id: Option<i64>,
    pub producer_epoch: Option<i16>,
    is_marker: bool,
}

/// A leader has appended the marker that ends a transaction.
pub(crate) struct Marker {
    pub batch: BatchInfo,
    pub event: EventId,
    pub is_commit: bool,
}

impl<'a> Judge<'a> {
    pub fn of(outcome: &'a RunOutcome) -> Judge<'a> {
        Judge::new(&outcome.state, &outcome.history)
    }

    pub(crate) fn new(state: &'a ClusterState, history: &'a History) -> Judge<'a> {
        let mut judge = Judge {
            state,
            history,
            ledger: Ledger::default(),
            clients: BTreeMap::new(),
            logs: FxHashMap::default(),
        };
        let mut settled = BTreeMap::new();
        for &(event, client, process) in &state.journal.processes {
            judge.clients.insert(process, client);
            settled.entry(client).or_insert(event);
        }
        judge.reserve();
        for entry in &state.journal.entries {
            judge.index_entry(entry, &mut settled);
        }
        for operation in history.iter() {
            judge.index_operation(operation);
        }
        #[allow(clippy::iter_over_hash_type, reason = "each log is sorted by itself")]
        for log in judge.logs.values_mut() {
            log.appends.sort_by_key(|append| append.batch.base_offset);
            for markers in log.markers.values_mut() {
                markers.sort_by_key(|marker| marker.batch.base_offset);
            }
            log.seen.sort_unstable();
            log.seen.dedup();
            for (offset, value) in &log.seen {
                log.records.entry(*value).and_modify(|record| record.last_seen = Some(*offset));
            }
        }
        judge
    }

    /// The event with which an application handed a value to its producer, the last one up to event
    /// `until`.
    pub fn sent(&self, partition: &str, value: u64, until: usize) -> Option<EventId> {
        let sends = &self.log(partition)?.records.get(&value)?.sends;
        sends.iter().rfind(|send| send.event.0 <= until).or(sends.first()).map(|send| send.event)
    }

    /// The append that put a value at an offset.
    pub fn copy_at(&self, partition: &str, value: u64, offset: Offset) -> Option<Stored> {
        self.log(partition)?.copies(value, offset).first().map(|append| Stored::of(offset, append))
    }

    /// All appends of a value, in their order.
    pub fn copies_of(&self, partition: &str, value: u64) -> &[Stored] {
        let Some(log) = self.log(partition) else { return &[] };
        let by_value = log.by_value.get_or_init(|| {
            let (mut all, mut by_value) =
                (log.all_copies(), FxHashMap::<u64, SmallVec<_>>::default());
            all.sort_by_key(|(value, offset, append)| (append.event, *offset, *value));
            all.dedup_by_key(|(value, offset, append)| (append.event, *offset, *value));
            for (value, offset, append) in all {
                by_value.entry(value).or_default().push(Stored::of(offset, append))
            }
            by_value
        });
        by_value.get(&value).map_or(&[], SmallVec::as_slice)
    }

    /// All logs, in no order.
    pub(crate) fn logs(&self) -> impl Iterator<Item = &Log<'a>> {
        self.logs.values()
    }

    pub(crate) fn log(&self, partition: &str) -> Option<&Log<'a>> {
        self.logs.get(partition)
    }

    /// The record with this value in each topic that has had the partition's name, from the first
    /// to this one. A producer moves its unfinished records on to a recreated topic.
    fn namesakes(&self, id: TopicPartition, value: u64) -> impl Iterator<Item = &Record<'a>> {
        (1..=id.nth).filter_map(move |nth| self.logs.get(&id.of_nth(nth).name)?.records.get(&value))
    }

    /// The send that gave a record its timestamp.
    pub(crate) fn first_send(&self, log: &Log, value: u64) -> Option<&Send> {
        self.namesakes(log.id, value)
            .filter_map(|record| record.sends.first())
            .min_by_key(|send| send.at)
    }

    /// The last event before an operation of the history completed.
    pub(crate) fn date_of(&self, operation: u64) -> EventId {
        self.history
            .get(operation as usize)
            .map_or(EventId::FIRST, |operation| EventId(operation.after_event))
    }

    fn log_mut(&mut self, name: Name) -> Option<&mut Log<'a>> {
        if !self.logs.contains_key(&name) {
            let id = TopicPartition::parse(&name)?;
            self.logs.insert(name, Log::new(id, self.state.known(id)));
        }
        self.logs.get_mut(&name)
    }

    /// Gives each table its final size, because one that doubles leaves its old memory behind.
    fn reserve(&mut self) {
        let mut sends: IndexMap<Name, usize, FxBuildHasher> = IndexMap::default();
        for entry in
            self.state.journal.entries.iter().filter(|entry| matches!(entry.fact, Fact::Sent(_)))
        {
            *sends.entry(entry.partition).or_default() += 1;
        }
        for (partition, records) in sends {
            if let Some(log) = self.log_mut(partition) {
                log.records.reserve_exact(records);
                log.seen.reserve(2 * records);
            }
        }
    }

    /// Whether a client's retry can write a record twice.
    fn may_repeat(&self, client: Name) -> bool {
        self.state.settings.is(client, |of| !of.is_idempotent && of.acks != Some(Acks::Zero))
    }

    /// `settled` has the send of each client's last acknowledged record.
    fn index_entry(&mut self, entry: &Entry, settled: &mut BTreeMap<Name, EventId>) -> Option<()> {
        let Entry { at: now, machine: client, partition, ref fact } = *entry;
        let log = self.log_mut(partition)?;
        match *fact {
            Fact::Sent(value) => {
                let settled = settled.get(&client).copied().unwrap_or(EventId::FIRST);
                let send = Send { client, event: now.event, at: now.at, settled };
                log.records.entry(value).or_default().sends.push(send);
            }
            Fact::Acked(value) => {
                settled.insert(client, log.records.get(&value)?.sends.last()?.event);
            }
            Fact::InDoubt(value) => {
                let record = Subject::Record(log.id, value);
                if self.may_repeat(client) {
                    self.ledger.begin(now, Order, record, Cause::RetryOvertaken);
                }
            }
            Fact::Committed(offset) => log.commits.push((now.event, client, offset)),
            Fact::Batch(ref fact) => self.index_batch(entry, fact)?,
        }
        Some(())
    }

    fn index_batch(
        &mut self,
        &Entry { at: now, machine, partition, .. }: &Entry,
        fact: &BatchFact,
    ) -> Option<()> {
        let log = self.logs.get_mut(&partition)?;
        let id = log.id;
        match *fact {
            BatchFact::Sent { crc, broker, ref values } => {
                let is_retry = !log.sent.insert(crc);
                let may_repeat = self.may_repeat(machine);
                for (index, value) in (0..).zip(&self.state.journal.values[values.clone()]) {
                    if may_repeat
                        && self.namesakes(id, *value).any(|known| !known.attempts.is_empty())
                    {
                        self.ledger.begin(
                            now,
                            NoDuplicates,
                            Subject::Record(id, *value),
                            Cause::RetryAppendedTwice,
                        );
                    }
                    let record = self.logs.get_mut(&partition)?.records.entry(*value).or_default();
                    record.attempted(Attempt { crc, index, broker }, is_retry, now, machine);
                }
            }
            BatchFact::Appended(batch, sequences) => {
                log.appended(batch, now, broker_of(&machine)?, sequences)
            }
            // A leader that failed during an append has not reported it.
            BatchFact::Loaded(last) => {
                let is_same = |known: &Append| {
                    (known.batch.last_offset, known.batch.leader_epoch)
                        == (last.last_offset, last.leader_epoch)
                };
                if !log.appends.iter().rev().any(is_same) {
                    log.appended(last, now, broker_of(&machine)?, None);
                }
            }
            BatchFact::Marker { offset, producer_id, is_commit } => {
                let append =
                    log.appends.iter_mut().rfind(|append| append.batch.base_offset == offset)?;
                append.is_marker = true;
                let marker = Marker { batch: append.batch, event: now.event, is_commit };
                log.markers.entry(producer_id).or_default().push(marker);
                if !is_commit {
                    self.ledger
                        .note(
                            now,
                            Atomicity,
                            Subject::Transactions(id, producer_id),
                            Cause::Aborted,
                        )
                        .over(offset..offset + 1);
                }
            }
        }
        Some(())
    }

    fn index_operation(&mut self, operation: Operation<'a>) {
        let now =
            Moment { event: EventId(operation.after_event), at: Time::from_nanos(operation.time) };
        for SentRecord { key, value, offset, record_key, tombstone } in operation.sends() {
            let Some((value, log)) = value.as_u64().zip(self.log_mut(key)) else { continue };
            let record = log.records.entry(value).or_default();
            (record.key, record.is_tombstone) = (record_key, tombstone);
            if let Some(offset) = offset.map(Offset) {
                record.acknowledged = Some((offset, now.event));
                record.guaranteed =
                    (operation.kind == EventType::Ok).then_some(offset).or(record.guaranteed);
                log.seen.push((offset, value));
            }
        }
        for (key, offset, value) in operation.polled() {
            if let Some(log) = self.log_mut(key) {
                log.seen.extend(offset.map(Offset).zip(value.as_u64()));
            }
        }
        // Members own partitions by name, whichever topic has that name.
        let moved = operation.rebalances().iter().flat_map(|rebalance| &rebalance.keys);
        for (id, client) in moved
            .filter_map(|key| TopicPartition::parse(key).zip(self.clients.get(&operation.process)))
        {
            self.ledger.note(now, Order, Subject::Position(id.plain(), *client), Cause::Rebalanced);
        }
    }
}

impl Record<'_> {
    fn attempted(&mut self, attempt: Attempt, is_retry: bool, now: Moment, client: Name) {
        // A record whose topic was recreated goes to the new partition without another send.
        if self.sends.is_empty() {
            self.sends.push(Send {
                client,
                event: now.event,
                at: Time::ZERO,
                settled: EventId::FIRST,
            });
        }
        // The trace of a retry leaves out the records that have failed meanwhile, so only the first
        // has true indexes. That first attempt has a value twice if a member copies both copies of
        // a duplicate.
        let first = self.attempts.iter().find(|known| is_retry && known.crc == attempt.crc);
        let attempt =
            Attempt { index: first.map_or(attempt.index, |first| first.index), ..attempt };
        if !self.attempts.contains(&attempt) {
            self.attempts.push(attempt);
        }
    }
}

impl<'a> Log<'a> {
    fn new(id: TopicPartition, partition: Option<&'a Partition>) -> Log<'a> {
        let (records, sent, markers, successors) = Default::default();
        let (appends, seen, commits, by_value) = Default::default();
        Log {
            id,
            partition,
            records,
            appends,
            longest_batch: 0,
            sent,
            markers,
            seen,
            commits,
            successors,
            by_value,
        }
    }

    fn appended(
        &mut self,
        batch: BatchInfo,
        Moment { event, at }: Moment,
        broker: BrokerId,
        sequences: Option<Sequences>,
    ) {
        let (producer_id, producer_epoch) =
            sequences.map(|of| (of.producer_id, of.producer_epoch)).unzip();
        self.longest_batch = self.longest_batch.max(batch.last_offset - batch.base_offset);
        self.appends.push(Append {
            batch,
            event,
            at,
            broker,
            producer_id,
            producer_epoch,
            is_marker: false,
        });
    }

    /// The appends that cover an offset, the latest first.
    pub fn appends_at(&self, offset: Offset) -> SmallVec<[&Append; 2]> {
        let below = &self.appends
            [..self.appends.partition_point(|append| append.batch.base_offset <= offset)];
        let near = below
            .iter()
            .rev()
            .take_while(|append| offset - append.batch.base_offset <= self.longest_batch);
        let mut found: SmallVec<[&Append; 2]> =
            near.filter(|append| offset <= append.batch.last_offset && !append.is_marker).collect();
        found.sort_by_key(|append| std::cmp::Reverse(append.event));
        found
    }

    /// The appends that may have put a value at an offset, the latest first. Usually there is one.
    pub fn copies(&self, value: u64, offset: Offset) -> SmallVec<[&Append; 2]> {
        let (mut copies, Some(record)) = (self.appends_at(offset), self.records.get(&value)) else {
            return SmallVec::new();
        };
        let acknowledged = record
            .acknowledged
            .filter(|(at, _)| *at == offset)
            .map_or(EventId::END, |(_, event)| event);
        let sent = record.sends.first().map_or(EventId::FIRST, |send| send.event);
        copies.retain(|append| {
            let is_changed = self.is_changed(append);
            let is_it = |attempt: &Attempt| {
                let is_its_batch = if is_changed {
                    attempt.broker == append.broker
                } else {
                    attempt.crc == append.batch.crc
                };
                is_its_batch && offset - append.batch.base_offset == i64::from(attempt.index)
            };
            // The attempts of a user's program are not known.
            sent <= append.event
                && (record.attempts.iter().any(is_it) || (is_changed && record.attempts.is_empty()))
        });
        // The client cannot have heard of a later append, and so it means an earlier one if there
        // is any. A copy that stays committed counts most. A deposed leader may append its copy
        // after its successor did.
        copies.sort_by_key(|Append { event, batch, .. }| {
            let stays = self.partition.is_some_and(|partition| partition.is_committed(batch));
            (*event > acknowledged, !stays, std::cmp::Reverse(batch.leader_epoch))
        });
        if let [first, second, ..] = copies[..] {
            let is_older = first.batch.leader_epoch < second.batch.leader_epoch;
            Mark::CommittedCopyPreferred.hit_if(is_older && second.event <= acknowledged);
        }
        copies
    }

    /// Every copy of every record, in no order. A changed batch is known only where a client has
    /// seen its records.
    pub fn all_copies(&self) -> Vec<(u64, Offset, &Append)> {
        let mut by_crc: FxHashMap<u32, SmallVec<[&Append; 1]>> = FxHashMap::default();
        for append in &self.appends {
            by_crc.entry(append.batch.crc).or_default().push(append);
        }
        let attempts = self
            .records
            .iter()
            .flat_map(|(value, record)| record.attempts.iter().map(|attempt| (*value, attempt)));
        let sent = attempts.flat_map(|(value, attempt)| {
            let appends = by_crc.get(&attempt.crc).into_iter().flatten();
            appends.map(move |append| {
                (value, append.batch.base_offset + i64::from(attempt.index), *append)
            })
        });
        let seen = self.seen.iter().filter_map(|(offset, value)| {
            Some((*value, *offset, *self.copies(*value, *offset).first()?))
        });
        sent.chain(seen).collect()
    }

    /// The append of the first marker behind a batch of a transaction.
    pub fn end_of_transaction(&self, append: &Append) -> EventId {
        let markers = append
            .producer_id
            .and_then(|producer| self.markers.get(&producer))
            .into_iter()
            .flatten();
        let mut later = markers.filter(|marker| {
            marker.event > append.event && marker.batch.base_offset > append.batch.base_offset
        });
        later
            .find(|marker| self.partition.is_some_and(|of| of.was_ever_committed(&marker.batch)))
            .map_or(append.event, |marker| marker.event)
    }

    /// Whether no producer has sent a batch with this CRC.
    pub fn is_changed(&self, append: &Append) -> bool {
        !self.sent.contains(&append.batch.crc)
    }

    /// The offsets and values that clients have seen in [from, to).
    pub fn seen_in(&self, from: Offset, to: Offset) -> &[(Offset, u64)] {
        let rest = &self.seen[self.seen.partition_point(|(offset, _)| *offset < from)..];
        &rest[..rest.partition_point(|(offset, _)| *offset < to)]
    }

    /// The last value whose producer was told that it is at this offset.
    pub fn acknowledged_at(&self, offset: Offset) -> Option<u64> {
        let acknowledgement =
            |value: &u64| self.records.get(value)?.acknowledged.filter(|(at, _)| *at == offset);
        self.seen_in(offset, offset + 1).iter().map(|(_, value)| *value).max_by_key(acknowledgement)
    }

    /// The commit of one of `members` since which their group has been past an offset.
    pub fn first_commit_beyond(&self, offset: Offset, members: &[Name]) -> EventId {
        let own = self.commits.iter().rev().filter(|(_, member, _)| members.contains(member));
        own.take_while(|(.., committed)| *committed > offset)
            .last()
            .map_or(EventId::END, |(event, ..)| *event)
    }
}
