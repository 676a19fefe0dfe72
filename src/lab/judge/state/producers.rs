//! The batches of idempotent producers in one partition: who sent them, their sequences, and which
//! are committed.

use std::collections::{BTreeMap, VecDeque};

use faultline_protocol::ErrorCode;
use faultline_protocol::observe::Sequences;
use faultline_trace::OperationError;
use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use crate::Mark;
use crate::rules::prelude::*;
use crate::rules::producers::{producer_sequence, sequence_order, sequence_refused};
use crate::rules::transactions::timed_out_early;

/// The parts of a batch are sent before so many later batches are split.
const SPLITS_IN_FLIGHT: usize = 64;

#[derive(Default)]
pub(crate) struct Producers {
    /// The appends by leaders, from the first batch with sequences on.
    appends: Recent<(Offset, LeaderEpoch), Option<(Sequences, EventId)>>,
    /// The attempts of idempotent producers, by the CRC of the batch.
    attempts: Recent<u32, Attempt>,
    /// The batches of idempotent producers, in the order of the committed log.
    pub committed: Vec<Committed>,
    /// The index in `committed` of each producer's last batch.
    last: FxHashMap<i64, usize>,
    /// The batches that their producers have split, because they were too large.
    split: Vec<Attempt>,
    /// How often each batch was rejected as out of sequence, by its CRC.
    pub refusals: BTreeMap<u32, u32>,
}

#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    pub client: Name,
    pub event: EventId,
    /// The number of the batch's first record, if the application numbers its records in the order
    /// of their sends.
    pub first_value: Option<u64>,
    /// The first value of the batch, until the attempt has failed and the producer has decided to
    /// retry.
    pending: Option<u64>,
    /// The lowest and the highest number of its records.
    span: Option<(u64, u64)>,
    /// The first attempt of the batch that it was split from.
    split_from: Option<EventId>,
}

impl Attempt {
    /// An attempt of which only the sender and the event matter.
    fn of(client: Name, event: EventId) -> Attempt {
        Attempt { client, event, first_value: None, pending: None, span: None, split_from: None }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Committed {
    pub offset: Offset,
    pub sequences: Sequences,
    pub appended: EventId,
    /// `None` if a broker has changed the batch, so that its CRC is unknown.
    pub attempt: Option<Attempt>,
}

/// A committed batch that does not continue its producer's sequences.
pub(crate) struct OutOfTurn {
    batch: Committed,
    /// The breach, with the append of the producer's last batch. There is none for a producer's
    /// first batch, which a leader takes with any sequence.
    breach: Option<(EventId, Breach)>,
}

/// A list that is mostly asked in the order in which it was filled. No tree and no hash table is as
/// fast at that.
struct Recent<K, V> {
    entries: Vec<(K, V)>,
    /// The entry behind the last one that was found.
    next: usize,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Recent { entries: Vec::new(), next: 0 }
    }
}

impl<K: PartialEq, V: Copy> Recent<K, V> {
    fn position(&self, key: &K) -> Option<usize> {
        let is_next = self.entries.get(self.next).is_some_and(|(next, _)| next == key);
        if is_next {
            Some(self.next)
        } else {
            self.entries.iter().rposition(|(known, _)| known == key)
        }
    }

    fn get(&self, key: &K) -> Option<V> {
        Some(self.entries[self.position(key)?].1)
    }

    fn advance_to(&mut self, key: &K) -> Option<V> {
        self.next = self.position(key)? + 1;
        Some(self.entries[self.next - 1].1)
    }
}

impl Producers {
    /// Returns the client whose earlier batches the leader will reject, because it has accepted
    /// this one first.
    pub fn appended(
        &mut self,
        batch: &BatchInfo,
        sequences: Option<Sequences>,
        event: EventId,
    ) -> Option<Name> {
        let overtaken = sequences.and_then(|sequences| self.overtaken(batch.crc, sequences));
        if sequences.is_some() || !self.appends.entries.is_empty() {
            self.appends
                .entries
                .push(((batch.base_offset, batch.leader_epoch), sequences.map(|of| (of, event))));
        }
        overtaken
    }

    /// The sequences of a batch, and its append by a leader.
    pub fn append_of(&self, batch: &BatchInfo) -> Option<(Sequences, EventId)> {
        self.appends.get(&(batch.base_offset, batch.leader_epoch))?
    }

    /// The places of a producer's batches that leaders have appended after an event.
    pub fn batches_since(
        &self,
        event: EventId,
        producer_id: i64,
    ) -> impl Iterator<Item = (Offset, LeaderEpoch)> {
        let idempotent = self
            .appends
            .entries
            .iter()
            .rev()
            .filter_map(|(place, append)| Some((*place, (*append)?)));
        let later = idempotent.take_while(move |(_, (_, appended))| *appended > event);
        later
            .filter(move |(_, (sequences, _))| sequences.producer_id == producer_id)
            .map(|(place, _)| place)
    }

    pub fn sender_of(&self, crc: u32) -> Option<Name> {
        self.attempts.get(&crc).map(|attempt| attempt.client)
    }

    /// The event at which a batch was first sent, alone or as part of a larger one.
    pub fn first_attempt(&self, crc: u32) -> Option<EventId> {
        let (_, first) = self.attempts.entries.iter().find(|(of, _)| *of == crc)?;
        Some(first.split_from.unwrap_or(first.event))
    }

    /// The first attempt of a batch that a client has split, and that had these records.
    fn whole_of(&self, client: Name, (lowest, highest): (u64, u64)) -> Option<EventId> {
        let has_them = |(from, to)| from <= lowest && highest <= to;
        let mut recent = self.split.iter().rev().take(SPLITS_IN_FLIGHT);
        let whole = recent.find(|it| it.client == client && it.span.is_some_and(has_them))?;
        Some(whole.split_from.unwrap_or(whole.event))
    }

    /// The batches that a client has sent here, in that order.
    pub fn attempts_of(&self, client: Name) -> impl Iterator<Item = &Attempt> {
        self.attempts
            .entries
            .iter()
            .map(|(_, attempt)| attempt)
            .filter(move |attempt| attempt.client == client)
    }

    /// The offsets at which leaders have appended the batch whose sequences end right before these.
    pub fn predecessors(&self, next: Sequences) -> impl Iterator<Item = Offset> {
        let precedes = move |of: Sequences| {
            (of.producer_id, of.producer_epoch, of.last)
                == (next.producer_id, next.producer_epoch, next.first - 1)
        };
        let found = self
            .appends
            .entries
            .iter()
            .filter(move |(_, append)| append.is_some_and(|(of, _)| precedes(of)));
        found.map(|((offset, _), _)| *offset)
    }

    /// The client whose batch a leader is about to append as the first of its producer, although it
    /// has sent others.
    fn overtaken(&self, crc: u32, Sequences { producer_id, first, .. }: Sequences) -> Option<Name> {
        if first == 0 || self.batches_since(EventId::FIRST, producer_id).next().is_some() {
            return None;
        }
        let Attempt { client, event, .. } = self.attempts.get(&crc)?;
        self.attempts_of(client).any(|earlier| earlier.event < event).then_some(client)
    }

    /// Commits batches. Returns those that do not continue their producer's last batch.
    pub fn commit(&mut self, batches: &[BatchInfo]) -> Vec<OutOfTurn> {
        let mut found = Vec::new();
        for batch in
            batches.iter().take(if self.appends.entries.is_empty() { 0 } else { usize::MAX })
        {
            let Some(append) = self.appends.advance_to(&(batch.base_offset, batch.leader_epoch))
            else {
                // Its leader failed during the append, so nobody heard whose batch it is.
                self.last.clear();
                continue;
            };
            let Some((sequences, appended)) = append else { continue };
            let next = Committed {
                offset: batch.base_offset,
                sequences,
                appended,
                attempt: self.attempts.advance_to(&batch.crc),
            };
            match self
                .last
                .insert(sequences.producer_id, self.committed.len())
                .map(|last| &self.committed[last])
            {
                None if sequences.first == 0 => {}
                None => found.push(OutOfTurn { batch: next, breach: None }),
                Some(last) => {
                    let breaches = sequence_order::check(last, &next)
                        .into_iter()
                        .chain(producer_sequence::check(last, &next));
                    found.extend(breaches.map(|breach| OutOfTurn {
                        batch: next,
                        breach: Some((last.appended, breach)),
                    }));
                }
            }
            self.committed.push(next);
        }
        found
    }

    /// Forgets the committed batches from `from` on, which a new leader lacks.
    pub fn truncate(&mut self, from: Offset) {
        self.committed.retain(|batch| batch.offset < from);
        self.last = self
            .committed
            .iter()
            .enumerate()
            .map(|(at, batch)| (batch.sequences.producer_id, at))
            .collect();
    }
}

/// The latest batches that any producer has sent, each with its checksum and its time.
#[derive(Default)]
pub(super) struct Requests(VecDeque<(Name, u32, Time)>);

impl Requests {
    /// An early timeout follows its request closely, so older ones are not needed.
    const KEPT: usize = 64;

    pub fn sent(&mut self, client: Name, crc: u32, at: Time) {
        self.0.truncate(Requests::KEPT - 1);
        self.0.push_front((client, crc, at));
    }

    fn sent_at(&self, client: Name, crc: u32) -> Option<Time> {
        self.0.iter().find(|it| (it.0, it.1) == (client, crc)).map(|it| it.2)
    }
}

impl ClusterState {
    pub(super) fn batch_sent(
        &mut self,
        client: Name,
        partition: Name,
        crc: u32,
        values: &[u64],
        attempt: u32,
        is_restated: bool,
    ) {
        // The rules on sequences describe Kafka's own producer, and a command may have any other.
        let Some(settings) =
            self.settings.clients.get(&client).filter(|of| of.is_idempotent && !of.is_command)
        else {
            return;
        };
        let is_member = settings.group.is_some();
        let Some(id) = self.partition_named(partition) else { return };
        let Some(at) = self.partitions.get_index_of(&id) else {
            // A producer that has not heard of the deletion of its topic still sends to it.
            if let Some(deleted) = self.deleted.get_mut(&id) {
                deleted.producers.attempts.entries.push((crc, Attempt::of(client, self.now.event)));
            }
            return;
        };
        // A member of a group writes the values that it has read, and a resent record keeps its old
        // number.
        let is_resent =
            |value: u64| self.resend_of(self.partitions[at].id, value, self.now.event).is_some();
        let first_value = values.first().copied().filter(|value| !is_member && !is_resent(*value));
        let producers = &mut self.partitions[at].producers;
        let span = values.iter().copied().minmax().into_option();
        let part = span.filter(|_| !is_restated);
        let sent = Attempt {
            client,
            event: self.now.event,
            first_value,
            pending: values.first().copied().filter(|_| attempt == 1),
            span,
            split_from: part.and_then(|span| producers.whole_of(client, span)),
        };
        producers.attempts.entries.push((crc, sent));
        self.batch_sent_in_transaction(client, crc, values);
        let partition = &self.partitions[at];
        if is_restated
            && let Some(reason) =
                sequence_refused::why_new_epoch(self, partition, client, first_value)
        {
            for (guarantee, value) in itertools::iproduct!([Order, NoDuplicates], values) {
                self.ledger
                    .follow(self.now, guarantee, Subject::Record(partition.id, *value), reason)
                    .lasting();
            }
        }
    }

    /// Rules on a batch that was committed out of turn. A leader that did not know its producer may
    /// take it before earlier batches, and then rejects those for good (a known issue of KIP-98).
    pub(super) fn committed_out_of_turn(&mut self, id: TopicPartition, found: OutOfTurn) {
        let overtaking = match found.breach {
            None => Some(Allowance::of_event(self.now, Cause::RetryOvertaken)),
            Some((since, breach)) => {
                let skips_ahead = matches!(
                    breach,
                    Breach::SequenceGap { batch, before, .. } if batch.first > before.last
                );
                self.report_since(since, id.into(), breach);
                let allowance = self.violations.last().and_then(|it| it.ruling.allowance());
                allowance.filter(|it| skips_ahead && it.cause() == Cause::ProducerForgotten)
            }
        };
        if let Some(allowance) = overtaking {
            let sender = found.batch.attempt.map(|it| it.client);
            self.ledger.follow(self.now, Order, Subject::Sequences(id, sender), allowance);
        }
    }

    /// A producer hears only now that a leader has taken a later batch before this one. It then
    /// renumbers all batches in flight, also those that it has sent since.
    pub(super) fn batch_rejected(&mut self, at: usize, crc: u32) {
        let producers = &self.partitions[at].producers;
        let Some((client, sent)) = producers.sender_of(crc).zip(producers.first_attempt(crc))
        else {
            return;
        };
        let subject = Subject::Client(client);
        let search = self.suspension(NoDuplicates, subject).by(Cause::NewProducerEpoch).since(sent);
        if let Some(reason) = search.find_by(|it| it.allowance().event() >= Some(sent)) {
            Mark::RejectionRenewsNewEpoch.hit();
            self.ledger.follow(self.now, NoDuplicates, subject, reason);
        }
    }

    pub(super) fn check_timeout(
        &mut self,
        client: Name,
        partition: Name,
        crc: u32,
        error: OperationError,
    ) {
        if error.code() == Some(ErrorCode::RequestTimedOut)
            && let Some(partition) = self.partition_named(partition)
            && let Some(sent_at) = self.requests.sent_at(client, crc)
        {
            self.report(partition, timed_out_early::check_send(self, client, sent_at));
        }
    }

    pub(super) fn batch_retried(&mut self, partition: Name, crc: u32, error: OperationError) {
        let Some(id) = self.partition_named(partition) else { return };
        let Some(producers) = self.partitions.get_mut(&id).map(|it| &mut it.producers) else {
            return;
        };
        if let Some(at) = producers.attempts.position(&crc) {
            let attempt = &mut producers.attempts.entries[at].1;
            attempt.pending = None;
            if error.code() == Some(ErrorCode::MessageTooLarge) {
                producers.split.push(*attempt);
            }
        }
    }

    /// A producer does not know what became of a record. That may be the first of a batch in its
    /// first attempt.
    pub(super) fn outcome_unknown(&mut self, client: Name, partition: Name, value: u64) {
        self.producer_gave_up(client);
        let Some(partition) =
            self.partition_named(partition).and_then(|id| self.partitions.get(&id))
        else {
            return;
        };
        let own = partition
            .producers
            .attempts
            .entries
            .iter()
            .rev()
            .filter(|(_, attempt)| attempt.client == client);
        if own
            .take(producer_sequence::KNOWN_BATCHES)
            .any(|(_, attempt)| attempt.pending == Some(value))
        {
            self.ledger.note(
                self.now,
                Order,
                Subject::Position(partition.id, client),
                Cause::ExpiredInFlight,
            );
        }
    }

    pub(super) fn resent(&mut self, partition: Name, value: u64) {
        if let Some(id) = self.partition_named(partition) {
            self.ledger.begin(
                self.now,
                NoDuplicates,
                Subject::Record(id.plain(), value),
                Cause::Resent,
            );
        }
    }

    /// The application's first resend of a record, if that came by `date`.
    pub(crate) fn resend_of(
        &self,
        partition: TopicPartition,
        value: u64,
        date: EventId,
    ) -> Option<Allowance> {
        self.ledger
            .search(date, NoDuplicates, Subject::Record(partition.plain(), value))
            .by(Cause::Resent)
            .find()
            .or_else(|| self.resumption_of(value, date))
    }

    pub(super) fn resumed(&mut self, values: Range<u64>) {
        self.resumptions.push((self.now, values));
    }

    /// The restart after which a producer sent this value again, if that came by `date`.
    pub(crate) fn resumption_of(&self, value: u64, date: EventId) -> Option<Allowance> {
        let (restart, _) = self
            .resumptions
            .iter()
            .find(|(at, values)| at.event <= date && values.contains(&value))?;
        Some(Allowance::of_event(*restart, Cause::Resumed))
    }

    /// An idempotent producer that stops retrying a batch begins a new epoch (KIP-360).
    pub(super) fn producer_gave_up(&mut self, client: Name) {
        if self.settings.is(client, |of| of.is_idempotent && of.transactional_id.is_none()) {
            self.ledger.note(
                self.now,
                NoDuplicates,
                Subject::Client(client),
                Cause::NewProducerEpoch,
            );
        }
    }

    /// A replica has built its state of producers again from snapshots and its log. It knows only
    /// the last batch of each producer, and may know nothing of those whose batches lie below its
    /// log start.
    pub(super) fn note_producers_reloaded(&mut self, at: usize, broker: BrokerId) {
        let partition = &mut self.partitions[at];
        let (replica, log_start) =
            (Subject::Replica(partition.id, broker), partition.replica_mut(broker).log.log_start());
        self.ledger.note(self.now, NoDuplicates, replica, Cause::NewProducerEpoch);
        self.ledger
            .note(self.now, NoDuplicates, replica, Cause::ProducerForgotten)
            .over(Offset::ZERO..log_start);
    }
}
