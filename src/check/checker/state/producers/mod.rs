//! Applies what producers do: their attempts, retries, resends and new epochs.
//!
//! [`batches`] stores the batches of each partition. This file notes the events after which a
//! producer's records may be repeated or reordered.

mod batches;

use std::collections::VecDeque;

use faultline_protocol::ErrorCode;
use faultline_trace::OperationError;
use itertools::Itertools as _;

use self::batches::{Attempt, OutOfTurn};
pub(crate) use self::batches::{Committed, Producers};
use crate::rules::prelude::*;
use crate::rules::producers::{producer_sequence, sequence_refused};
use crate::rules::transactions::timed_out_early;

/// The latest batches that any producer has sent, the newest first.
#[derive(Default)]
pub(super) struct Requests(VecDeque<Request>);

struct Request {
    client: Name,
    crc: u32,
    sent_at: Time,
}

impl Requests {
    /// An early timeout follows its request closely, so older ones are not needed.
    const KEPT: usize = 64;

    pub fn sent(&mut self, client: Name, crc: u32, at: Time) {
        self.0.truncate(Requests::KEPT - 1);
        self.0.push_front(Request { client, crc, sent_at: at });
    }

    fn sent_at(&self, client: Name, crc: u32) -> Option<Time> {
        let request = self.0.iter().find(|sent| sent.client == client && sent.crc == crc)?;
        Some(request.sent_at)
    }
}

impl ClusterState {
    /// Notes an attempt of an idempotent producer. `is_restated` means that the producer has
    /// renumbered the batch.
    pub(super) fn batch_sent(
        &mut self,
        client: Name,
        partition: Name,
        crc: u32,
        values: &[u64],
        attempt: u32,
        is_restated: bool,
    ) {
        let Some(settings) = self.settings.clients.get(&client) else { return };
        // The rules on sequences describe Kafka's own producer, and a command may have any other.
        if !settings.is_idempotent || settings.is_command {
            return;
        }

        let is_member = settings.group.is_some();
        let Some(id) = self.partition_named(partition) else { return };
        let Some(index) = self.partitions.get_index_of(&id) else {
            // A producer that has not heard of the deletion of its topic still sends to it.
            if let Some(deleted) = self.deleted.get_mut(&id) {
                deleted.producers.attempts.entries.push((crc, Attempt::of(client, self.now.event)));
            }
            return;
        };

        // The values show the order of the sends, with two exceptions. A member of a group writes
        // the values that it has read, and a resent record keeps its old value.
        let is_resent =
            |value: u64| self.resend_of(self.partitions[index].id, value, self.now.event).is_some();
        let first_value = values.first().copied().filter(|value| !is_member && !is_resent(*value));

        let producers = &mut self.partitions[index].producers;
        let span = values.iter().copied().minmax().into_option();
        let split_from = match span {
            Some(span) if !is_restated => producers.whole_of(client, span),
            _ => None,
        };
        let sent = Attempt {
            client,
            event: self.now.event,
            first_value,
            pending: if attempt == 1 { values.first().copied() } else { None },
            span,
            split_from,
        };
        producers.attempts.entries.push((crc, sent));
        self.batch_sent_in_transaction(client, crc, values);

        let partition = &self.partitions[index];
        if is_restated
            && let Some(reason) =
                sequence_refused::why_new_epoch(self, partition, client, first_value)
        {
            for (guarantee, value) in itertools::iproduct!([Order, NoDuplicates], values) {
                self.exemptions
                    .follow(self.now, guarantee, Subject::Record(partition.id, *value), reason)
                    .lasting();
            }
        }
    }

    /// Rules on a batch that was committed out of turn. A leader that did not know its producer may
    /// take it before earlier batches, and then rejects those for good (a known issue of KIP-98).
    pub(super) fn committed_out_of_turn(&mut self, id: TopicPartition, found: OutOfTurn) {
        let overtaking = match found.violation {
            None => Some(Exemption::of_event(self.now, Cause::FirstBatchOvertaken)),
            Some((since, violation)) => {
                let skips_ahead = matches!(
                    violation,
                    ViolationKind::SequenceGap { batch, before, .. } if batch.first > before.last
                );
                self.report_since(since, id.into(), violation);
                let exemption =
                    self.violations.last().and_then(|violation| violation.ruling.exemption());
                exemption.filter(|exemption| {
                    skips_ahead && exemption.cause() == Cause::ProducerForgotten
                })
            }
        };

        if let Some(exemption) = overtaking {
            let sender = found.batch.attempt.map(|attempt| attempt.client);
            self.exemptions.follow(self.now, Order, Subject::Sequences(id, sender), exemption);
        }
    }

    /// A producer hears only now that a leader has taken a later batch before this one. It then
    /// renumbers all batches in flight, also those that it has sent since.
    pub(super) fn batch_rejected(&mut self, index: usize, crc: u32) {
        let producers = &self.partitions[index].producers;
        let Some(client) = producers.sender_of(crc) else { return };
        let Some(sent) = producers.first_attempt(crc) else { return };

        let subject = Subject::Client(client);
        let search =
            self.search_exemptions(NoDuplicates, subject).by(Cause::NewProducerEpoch).since(sent);
        if let Some(reason) = search.find_by(|span| span.exemption().event() >= Some(sent)) {
            Mark::RejectionRenewsNewEpoch.hit();
            self.exemptions.follow(self.now, NoDuplicates, subject, reason);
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
        let Some(Partition { producers, .. }) = self.partitions.get_mut(&id) else { return };
        if let Some(index) = producers.attempts.position(&crc) {
            let (_, attempt) = &mut producers.attempts.entries[index];
            attempt.pending = None;
            if error.code() == Some(ErrorCode::MessageTooLarge) {
                producers.split.push(*attempt);
            }
        }
    }

    /// An attempt has ended without an acknowledgement, which frees its sequence in some libraries.
    pub(super) fn attempt_failed(&mut self, client: Name, partition: Name) {
        let Some(id) = self.partition_named(partition) else { return };
        if self.settings.client_is(client, |producer| producer.reuses_sequences) {
            let sequences = Subject::Sequences(id, Some(client));
            self.exemptions.note(self.now, Order, sequences, Cause::SequenceReused);
        }
    }

    /// A producer has given a record up without knowing its outcome. If its batch was still in the
    /// first attempt, the producer does not check its sequences for a gap.
    pub(super) fn outcome_unknown(&mut self, client: Name, partition: Name, value: u64) {
        self.producer_gave_up(client);
        self.attempt_failed(client, partition);
        let Some(id) = self.partition_named(partition) else { return };
        let Some(partition) = self.partitions.get(&id) else { return };

        let is_in_first_attempt = partition
            .producers
            .attempts_of(client)
            .rev()
            .take(producer_sequence::KNOWN_BATCHES)
            .any(|attempt| attempt.pending == Some(value));
        if is_in_first_attempt {
            self.exemptions.note(
                self.now,
                Order,
                Subject::Position(partition.id, client),
                Cause::ExpiredInFlight,
            );
        }
    }

    pub(super) fn resent(&mut self, partition: Name, value: u64) {
        if let Some(id) = self.partition_named(partition) {
            self.exemptions.begin(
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
    ) -> Option<Exemption> {
        self.exemptions
            .search(date, NoDuplicates, Subject::Record(partition.plain(), value))
            .by(Cause::Resent)
            .find()
            .or_else(|| self.resumption_of(value, date))
    }

    pub(super) fn resumed(&mut self, values: Range<u64>) {
        self.resumptions.push((self.now, values));
    }

    /// The restart after which a producer sent this value again, if that came by `date`.
    pub(crate) fn resumption_of(&self, value: u64, date: EventId) -> Option<Exemption> {
        let (restart, _) = self
            .resumptions
            .iter()
            .find(|(at, values)| at.event <= date && values.contains(&value))?;
        Some(Exemption::of_event(*restart, Cause::Resumed))
    }

    /// An idempotent producer that stops retrying a batch begins a new epoch (KIP-360).
    pub(super) fn producer_gave_up(&mut self, client: Name) {
        let Some(producer) = self.settings.clients.get(&client) else { return };
        if producer.is_idempotent && producer.transactional_id.is_none() {
            self.exemptions.note(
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
    pub(super) fn note_producers_reloaded(&mut self, index: usize, broker: BrokerId) {
        let partition = &mut self.partitions[index];
        let replica = Subject::Replica(partition.id, broker);
        let log_start = partition.replica_mut(broker).log.log_start();
        self.exemptions.note(self.now, NoDuplicates, replica, Cause::NewProducerEpoch);
        self.exemptions
            .note(self.now, NoDuplicates, replica, Cause::ProducerForgotten)
            .over(Offset::ZERO..log_start);
    }
}
