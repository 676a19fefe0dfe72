//! The idempotent producer's id, epoch and sequences, and its recovery from sequence errors
//! (KIP-98, KIP-360; `TransactionManager`, `TxnPartitionEntry`). The requests to coordinators are
//! in `transactions`.
//!
//! This module knows batches only by their [`ProducerState`], and returns changes for the producer
//! to apply.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_log::batch::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE};
use faultline_protocol::ErrorCode;
use faultline_protocol::defect::{Defect, Defects};
use faultline_protocol::rpc::{Reply, RpcClient, RpcError};
use faultline_world::{Endpoint, Rng, Time};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use rand::RngExt;

use super::error::ClientError;
use super::metadata::Metadata;

/// InitProducerId v4 is the last version before `transaction.version` 2.
const INIT_PRODUCER_ID_VERSION: i16 = 4;

/// Index of a topic in the accumulator, and a partition of it.
pub(super) type PartitionKey = (usize, i32);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ProducerIdAndEpoch {
    pub producer_id: i64,
    pub epoch: i16,
}

impl ProducerIdAndEpoch {
    pub const NONE: ProducerIdAndEpoch =
        ProducerIdAndEpoch { producer_id: NO_PRODUCER_ID, epoch: NO_PRODUCER_EPOCH };
}

/// The producer fields of a batch header. They sort as Kafka sorts a partition's in-flight batches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ProducerState {
    pub producer: ProducerIdAndEpoch,
    pub base_sequence: i32,
}

/// A batch that has a sequence and is in flight or waiting for a retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Tracked {
    state: ProducerState,
    records: i32,
}

/// One partition (`TxnPartitionEntry`).
#[derive(Clone, Debug)]
struct PartitionEntry {
    producer: ProducerIdAndEpoch,
    next_sequence: i32,
    /// This is `NO_SEQUENCE` until the first acknowledgement.
    last_acked_sequence: i32,
    /// The batches, sorted by their state.
    in_flight: Vec<Tracked>,
}

impl Default for PartitionEntry {
    fn default() -> Self {
        PartitionEntry {
            producer: ProducerIdAndEpoch::NONE,
            next_sequence: 0,
            last_acked_sequence: NO_SEQUENCE,
            in_flight: Vec::new(),
        }
    }
}

impl PartitionEntry {
    /// Returns whether this sequence directly follows the last acknowledged one.
    fn is_next(&self, sequence: i32) -> bool {
        sequence.wrapping_sub(self.last_acked_sequence) == 1
    }

    /// Shifts the later batches into the sequences of a failed one
    /// (`adjustSequencesDueToFailedBatch`).
    fn move_up(&mut self, failed: Tracked) -> Vec<Reassigned> {
        self.next_sequence -= failed.records;

        let mut reassigned = Vec::new();
        for batch in &mut self.in_flight {
            if batch.state.base_sequence > failed.state.base_sequence {
                let from = batch.state;
                batch.state.base_sequence -= failed.records;
                reassigned.push(Reassigned { from, to: batch.state });
            }
        }
        reassigned
    }

    /// Renumbers the batches from 0 and returns the changes (`startSequencesAtBeginning`).
    fn start_at_beginning(
        &mut self,
        producer: ProducerIdAndEpoch,
        defects: Defects,
    ) -> Vec<Reassigned> {
        let mut batches = std::mem::take(&mut self.in_flight);
        if batches.len() > 2 && defects.has(Defect::SequencesReassignedUnordered) {
            // The defect iterates a heap, which yields these two batches in the wrong order.
            batches.swap(1, 2);
        }

        let mut sequence = 0;
        let mut reassigned = Vec::new();
        for Tracked { state: from, records } in batches {
            let to = ProducerState { producer, base_sequence: sequence };
            sequence += records;
            self.in_flight.push(Tracked { state: to, records });
            reassigned.push(Reassigned { from, to });
        }

        self.producer = producer;
        self.next_sequence = sequence;
        self.last_acked_sequence = NO_SEQUENCE;
        reassigned
    }
}

/// A change of a batch's producer state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Reassigned {
    pub from: ProducerState,
    pub to: ProducerState,
}

/// Adds to a sequence, wrapping from `i32::MAX` to 0 (`DefaultRecordBatch.incrementSequence`).
pub(super) fn increment(sequence: i32, by: i32) -> i32 {
    ((i64::from(sequence) + i64::from(by)) % (i64::from(i32::MAX) + 1)) as i32
}

/// The progress of obtaining a producer id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ManagerState {
    /// The next InitProducerId is not sent before `retry_at`.
    Uninitialized {
        retry_at: Time,
    },
    Initializing,
    Ready,
    FatalError(ClientError),
}

pub(super) struct TransactionManager {
    producer: ProducerIdAndEpoch,
    state: ManagerState,
    epoch_bump_required: bool,
    /// The id and epoch come from a coordinator, and a failed batch fails the transaction.
    is_transactional: bool,
    /// A transactional producer does not know whether a batch is in the log: its transaction must
    /// be aborted.
    is_in_doubt: bool,
    /// Batches that were shifted into the sequences of a failed one.
    moved_up: Vec<(PartitionKey, Vec<Reassigned>)>,
    /// The entries, indexed by topic and partition because every batch needs a lookup.
    partitions: Vec<Vec<PartitionEntry>>,
    /// Partitions with an expired batch that may be in the log, and the sequence after that batch.
    /// They accept no new batch until the others have ended.
    unresolved: BTreeMap<PartitionKey, i32>,
    /// Partitions whose in-flight batches restart at sequence 0 in the next epoch.
    to_rewrite: BTreeSet<PartitionKey>,
    retry_backoff: Duration,
    request_timeout: Duration,
    rng: Rng,
    defects: Defects,
}

impl TransactionManager {
    pub fn new(
        is_transactional: bool,
        retry_backoff: Duration,
        request_timeout: Duration,
        rng: Rng,
        defects: Defects,
    ) -> TransactionManager {
        TransactionManager {
            producer: ProducerIdAndEpoch::NONE,
            state: ManagerState::Uninitialized { retry_at: Time::ZERO },
            epoch_bump_required: false,
            is_transactional,
            is_in_doubt: false,
            moved_up: Vec::new(),
            partitions: Vec::new(),
            unresolved: BTreeMap::new(),
            to_rewrite: BTreeSet::new(),
            retry_backoff,
            request_timeout,
            rng,
            defects,
        }
    }

    pub fn producer(&self) -> ProducerIdAndEpoch {
        self.producer
    }

    /// Sets a transactional producer's id and epoch, and restarts all sequences at 0
    /// (`resetSequenceNumbers`).
    pub fn begin_epoch(&mut self, producer_id: i64, epoch: i16) {
        self.producer = ProducerIdAndEpoch { producer_id, epoch };
        self.state = ManagerState::Ready;
        self.partitions.clear();
        self.unresolved.clear();
    }

    /// Stops a transactional producer permanently.
    pub fn end(&mut self, error: ClientError) {
        self.state = ManagerState::FatalError(error);
    }

    /// Returns whether the transaction must be aborted because a batch may or may not be in the
    /// log.
    pub fn take_doubt(&mut self) -> bool {
        std::mem::take(&mut self.is_in_doubt)
    }

    pub fn fatal_error(&self) -> Option<ClientError> {
        match self.state {
            ManagerState::FatalError(error) => Some(error),
            ManagerState::Uninitialized { .. }
            | ManagerState::Initializing
            | ManagerState::Ready => None,
        }
    }

    /// Returns whether the producer has an id and no unresolved sequence, which is the usual case.
    pub fn is_settled(&self) -> bool {
        self.state == ManagerState::Ready
            && self.unresolved.is_empty()
            && !self.epoch_bump_required
            && self.moved_up.is_empty()
    }

    /// Returns the time of the next InitProducerId retry.
    pub fn deadline(&self) -> Option<Time> {
        let ManagerState::Uninitialized { retry_at } = self.state else { return None };
        if retry_at > Time::ZERO { Some(retry_at) } else { None }
    }

    /// Asks any broker for an id if there is none (`bumpIdempotentEpochAndResetIdIfNeeded`,
    /// `InitProducerIdHandler`).
    pub fn maybe_init<T>(
        &mut self,
        now: Time,
        metadata: &Metadata,
        rpc: &mut RpcClient<T>,
        tag: T,
        net: &mut Endpoint,
    ) {
        let is_due =
            matches!(self.state, ManagerState::Uninitialized { retry_at } if retry_at <= now);
        if self.is_transactional || !is_due {
            return;
        }

        let start = self.rng.random_range(0..=u32::MAX) as usize;
        match metadata.choose_node(now, start, rpc).or_connect(now, rpc, net) {
            Ok(peer) => {
                let request = InitProducerIdRequest::default()
                    .with_transactional_id(None)
                    .with_transaction_timeout_ms(i32::MAX)
                    .with_producer_id(NO_PRODUCER_ID.into())
                    .with_producer_epoch(NO_PRODUCER_EPOCH);
                let timeout = self.request_timeout;
                rpc.send(now, peer, INIT_PRODUCER_ID_VERSION, &request, timeout, tag, net);
                self.state = ManagerState::Initializing;
            }
            Err(at) => {
                self.state = ManagerState::Uninitialized { retry_at: at.unwrap_or(Time::ZERO) }
            }
        }
    }

    /// Handles the response to [`TransactionManager::maybe_init`]. A returned error fails all
    /// pending records.
    pub fn on_init_response(
        &mut self,
        now: Time,
        result: Result<Reply, RpcError>,
    ) -> Option<ClientError> {
        if self.state != ManagerState::Initializing {
            return None;
        }

        let response = match result {
            Ok(reply) => reply.decode::<InitProducerIdRequest>().ok(),
            Err(RpcError::UnsupportedVersion) => {
                return self.fail(ClientError::Broker(ErrorCode::UnsupportedVersion));
            }
            Err(RpcError::Disconnected { .. } | RpcError::TimedOut { .. }) => None,
        };

        let error = response.as_ref().map(|response| ErrorCode::try_from_code(response.error_code));
        match (response, error.flatten()) {
            (Some(InitProducerIdResponse { producer_id, producer_epoch: epoch, .. }), None) => {
                self.producer = ProducerIdAndEpoch { producer_id: producer_id.0, epoch };
                self.state = ManagerState::Ready;
                None
            }
            (Some(_), Some(ErrorCode::ClusterAuthorizationFailed)) => {
                self.state = ManagerState::Uninitialized { retry_at: now + self.retry_backoff };
                Some(ClientError::Broker(ErrorCode::ClusterAuthorizationFailed))
            }
            (Some(_), Some(ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced)) => {
                self.fail(ClientError::Broker(ErrorCode::ProducerFenced))
            }
            (Some(_), Some(error)) if !error.is_retriable() => {
                self.fail(ClientError::Broker(error))
            }
            (Some(_) | None, _) => {
                self.state = ManagerState::Uninitialized { retry_at: now + self.retry_backoff };
                None
            }
        }
    }

    fn fail(&mut self, error: ClientError) -> Option<ClientError> {
        self.state = ManagerState::FatalError(error);
        Some(error)
    }

    fn entry(&self, (topic, partition): PartitionKey) -> Option<&PartitionEntry> {
        self.partitions.get(topic)?.get(partition as usize)
    }

    fn entry_mut(&mut self, key: PartitionKey) -> &mut PartitionEntry {
        if self.entry(key).is_none() {
            self.make_room(key);
        }
        let (topic, partition) = key;
        &mut self.partitions[topic][partition as usize]
    }

    #[cold]
    fn make_room(&mut self, (topic, partition): PartitionKey) {
        if self.partitions.len() <= topic {
            self.partitions.resize_with(topic + 1, Vec::new);
        }
        self.partitions[topic].resize_with(partition as usize + 1, PartitionEntry::default);
    }

    /// Returns whether a partition's first batch may be sent
    /// (`shouldStopDrainBatchesForPartition`). `first` is its state if it was sent before. Retries
    /// go out one at a time, in the order of their sequences.
    pub fn may_drain(&self, key: PartitionKey, first: Option<ProducerState>) -> bool {
        if self.producer == ProducerIdAndEpoch::NONE || self.fatal_error().is_some() {
            return false;
        }

        let Some(entry) = self.entry(key) else { return true };
        let in_flight = entry.in_flight.first().map(|batch| batch.state);
        match (first, in_flight) {
            // Sequence 0 of the new epoch must not overtake in-flight batches of the old one.
            (None, Some(_)) if entry.producer != self.producer => false,
            (None, _) => !self.unresolved.contains_key(&key),
            (Some(first), Some(in_flight)) => first.base_sequence == in_flight.base_sequence,
            (Some(_), None) => true,
        }
    }

    /// Assigns the next sequences to a batch.
    pub fn assign(&mut self, key: PartitionKey, records: usize) -> ProducerState {
        let producer = self.producer;
        assert!(producer != ProducerIdAndEpoch::NONE, "nothing is sent without a producer id");

        let entry = self.entry_mut(key);
        if entry.producer != producer && entry.in_flight.is_empty() {
            // `maybeUpdateProducerIdAndEpoch`: in a new epoch sequences begin at 0.
            *entry = PartitionEntry { producer, ..PartitionEntry::default() };
        }
        assert!(entry.producer == producer, "sequences of two epochs are not in flight together");

        let records =
            i32::try_from(records).expect("a batch holds fewer records than a sequence counts");
        let state = ProducerState { producer, base_sequence: entry.next_sequence };
        entry.next_sequence = increment(entry.next_sequence, records);
        entry.in_flight.push(Tracked { state, records });
        state
    }

    /// Makes the sequence of the only batch in flight the next one again.
    pub fn take_back(&mut self, key: PartitionKey, state: ProducerState) {
        let entry = self.entry_mut(key);
        entry.in_flight.retain(|batch| batch.state != state);
        if entry.producer == state.producer && entry.in_flight.is_empty() {
            entry.next_sequence = state.base_sequence;
        }
    }

    /// Replaces an oversized batch with its parts. Each part is given by its state and record
    /// count.
    pub fn split(
        &mut self,
        key: PartitionKey,
        state: ProducerState,
        parts: &[(Option<ProducerState>, usize)],
    ) {
        assert!(
            parts.first().is_some_and(|(first, _)| *first == Some(state)),
            "the parts go on with its sequences"
        );

        let in_flight = &mut self.entry_mut(key).in_flight;
        let Some(at) = in_flight.iter().position(|batch| batch.state == state) else { return };
        let tracked = |(state, records): &(Option<ProducerState>, usize)| {
            Some(Tracked { state: (*state)?, records: *records as i32 })
        };
        in_flight.splice(at..=at, parts.iter().filter_map(tracked));
    }

    /// Notes that a batch was acknowledged, possibly after it had expired (`handleCompletedBatch`).
    pub fn complete(&mut self, key: PartitionKey, state: ProducerState, records: usize) {
        let entry = self.entry_mut(key);
        let last_sequence = increment(state.base_sequence, records as i32 - 1);
        entry.last_acked_sequence = entry.last_acked_sequence.max(last_sequence);
        entry.in_flight.retain(|batch| batch.state != state);
    }

    /// Returns whether a rejected batch may be retried, and requests a new epoch if the retry needs
    /// one (`canRetry`). `was_reassigned` says that its sequence changed after it was sent, and
    /// `knows_log_start` that the response has a log start offset.
    pub fn prepare_retry(
        &mut self,
        key: PartitionKey,
        state: ProducerState,
        was_reassigned: bool,
        error: ErrorCode,
        knows_log_start: bool,
    ) -> bool {
        match error {
            ErrorCode::UnknownProducerId if self.is_transactional => {
                !knows_log_start || was_reassigned
            }
            ErrorCode::OutOfOrderSequenceNumber if self.is_transactional => {
                let is_next =
                    self.entry(key).is_none_or(|entry| entry.is_next(state.base_sequence));
                !self.unresolved.contains_key(&key) && (was_reassigned || !is_next)
            }
            ErrorCode::UnknownProducerId => {
                if knows_log_start && !was_reassigned {
                    self.request_epoch_bump(key);
                }
                true
            }
            ErrorCode::OutOfOrderSequenceNumber => {
                let is_next =
                    self.entry(key).is_none_or(|entry| entry.is_next(state.base_sequence));
                // The gap is certain if the batch directly follows an acknowledged or an expired
                // one.
                let is_gap = match self.unresolved.get(&key) {
                    None => !was_reassigned && is_next,
                    Some(next) => *next == state.base_sequence,
                };
                if is_gap {
                    self.request_epoch_bump(key);
                }
                true
            }
            // The previous transaction is still ending. The protocol library predates Kafka 4.0,
            // which made this retriable.
            ErrorCode::ConcurrentTransactions => true,
            _ => error.is_retriable(),
        }
    }

    /// Notes that a batch has failed permanently (`handleFailedBatch`). `error` is `None` if it
    /// expired. `adjusts` says that it was rejected with retries left, so its sequences are free
    /// and later batches must not wait for them.
    pub fn fail_batch(
        &mut self,
        key: PartitionKey,
        state: ProducerState,
        error: Option<ErrorCode>,
        adjusts: bool,
    ) {
        let tracked = self
            .entry(key)
            .and_then(|entry| entry.in_flight.iter().find(|batch| batch.state == state).copied());
        self.entry_mut(key).in_flight.retain(|batch| batch.state != state);

        match error {
            Some(
                error @ (ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed
                | ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::UnsupportedVersion),
            ) => {
                self.state = ManagerState::FatalError(ClientError::Broker(error));
            }
            Some(ErrorCode::OutOfOrderSequenceNumber) if !self.is_transactional => {
                self.request_epoch_bump(key)
            }
            Some(ErrorCode::UnknownProducerId) => {
                *self.entry_mut(key) = PartitionEntry::default();
                self.unresolved.remove(&key);
            }
            Some(_) if adjusts && self.is_transactional => {
                if let Some(failed) = tracked {
                    let moved = self.entry_mut(key).move_up(failed);
                    self.moved_up.push((key, moved));
                }
            }
            Some(_) if adjusts => self.request_epoch_bump(key),
            Some(_) | None => {}
        }
    }

    /// Notes that a retried batch has expired, so it may or may not be in the log.
    pub fn mark_unresolved(&mut self, key: PartitionKey, state: ProducerState, records: usize) {
        let next = state.base_sequence.saturating_add(records as i32);
        let known = self.unresolved.entry(key).or_insert(next);
        *known = next.max(*known);
    }

    fn request_epoch_bump(&mut self, key: PartitionKey) {
        self.epoch_bump_required = true;
        self.to_rewrite.insert(key);
    }

    /// Resolves the partitions that have nothing in flight any more (`maybeResolveSequences`).
    /// Unless the last batch was acknowledged, the broker may expect another sequence than the
    /// producer.
    pub fn resolve_sequences(&mut self) {
        let drained =
            |key: &PartitionKey| self.entry(*key).is_none_or(|entry| entry.in_flight.is_empty());
        let resolved: Vec<PartitionKey> = self.unresolved.keys().copied().filter(drained).collect();
        for key in resolved {
            self.unresolved.remove(&key);
            if self.entry(key).is_some_and(|entry| !entry.is_next(entry.next_sequence)) {
                if self.is_transactional {
                    self.is_in_doubt = true
                } else {
                    self.request_epoch_bump(key)
                }
            }
        }
    }

    /// Bumps the epoch if required, and returns the batches whose state changes
    /// (`bumpIdempotentProducerEpoch`).
    pub fn maybe_bump_epoch(&mut self) -> Vec<(PartitionKey, Vec<Reassigned>)> {
        if !self.epoch_bump_required {
            return std::mem::take(&mut self.moved_up);
        }
        self.epoch_bump_required = false;

        if self.defects.has(Defect::SequencesRestartInTheSameEpoch) {
            // The broker then treats new batches as duplicates.
        } else if self.producer.epoch == i16::MAX {
            self.producer = ProducerIdAndEpoch::NONE;
            self.state = ManagerState::Uninitialized { retry_at: Time::ZERO };
        } else {
            self.producer.epoch += 1;
        }

        let producer = self.producer;
        let defects = self.defects;
        let mut reassigned = Vec::new();
        for key in std::mem::take(&mut self.to_rewrite) {
            self.unresolved.remove(&key);
            reassigned.push((key, self.entry_mut(key).start_at_beginning(producer, defects)));
        }
        reassigned
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    const P: PartitionKey = (0, 0);

    fn manager(defects: Defects) -> TransactionManager {
        let second = Duration::from_secs(1);
        let mut manager =
            TransactionManager::new(false, second, second, Rng::seed_from_u64(1), defects);
        manager.producer = ProducerIdAndEpoch { producer_id: 7, epoch: 0 };
        manager.state = ManagerState::Ready;
        manager
    }

    fn sequences(manager: &TransactionManager) -> Vec<(i16, i32)> {
        let in_flight = manager.entry(P).map_or(&[][..], |entry| &entry.in_flight[..]);
        in_flight
            .iter()
            .map(|batch| (batch.state.producer.epoch, batch.state.base_sequence))
            .collect()
    }

    #[test]
    fn sequences_count_records_per_partition() {
        let mut manager = manager(Defects::NONE);
        let states: Vec<_> =
            [3, 2, 4].map(|records| manager.assign(P, records).base_sequence).into();
        assert_eq!(states, [0, 3, 5]);
        assert_eq!(manager.assign((0, 1), 1).base_sequence, 0);
        assert_eq!(manager.assign((2, 0), 1).base_sequence, 0);
    }

    #[test]
    fn retries_go_out_one_by_one_in_sequence_order() {
        let mut manager = manager(Defects::NONE);
        let (first, second) = (manager.assign(P, 1), manager.assign(P, 1));
        assert!(!manager.may_drain(P, Some(second)) && manager.may_drain(P, Some(first)));
        assert!(manager.may_drain(P, None), "what is new goes on");
        manager.complete(P, first, 1);
        assert!(manager.may_drain(P, Some(second)));
    }

    #[test]
    fn out_of_order_behind_a_batch_that_is_still_open_is_no_gap() {
        let mut manager = manager(Defects::NONE);
        let (_first, second) = (manager.assign(P, 1), manager.assign(P, 1));
        assert!(manager.prepare_retry(P, second, false, ErrorCode::OutOfOrderSequenceNumber, true));
        assert!(manager.maybe_bump_epoch().is_empty());
    }

    #[test]
    fn out_of_order_right_behind_what_was_acknowledged_is_a_gap_and_bumps_the_epoch() {
        let mut manager = manager(Defects::NONE);
        let states = [3, 2, 4].map(|records| manager.assign(P, records));
        manager.complete(P, states[0], 3);
        assert!(manager.prepare_retry(
            P,
            states[1],
            false,
            ErrorCode::OutOfOrderSequenceNumber,
            true
        ));
        let bumped = manager.maybe_bump_epoch();
        let to: Vec<_> =
            bumped[0].1.iter().map(|r| (r.to.producer.epoch, r.to.base_sequence)).collect();
        assert_eq!(bumped[0].1.iter().map(|r| r.from).collect::<Vec<_>>(), states[1..]);
        assert_eq!(to, [(1, 0), (1, 2)]);
        assert_eq!(sequences(&manager), to);
        let reassigned = bumped[0].1[1].to;
        assert!(manager.prepare_retry(
            P,
            reassigned,
            true,
            ErrorCode::OutOfOrderSequenceNumber,
            true
        ));
        assert!(
            manager.maybe_bump_epoch().is_empty(),
            "that response was about its former sequence"
        );
    }

    #[test]
    fn other_partitions_change_their_epoch_once_they_have_nothing_in_flight() {
        let mut manager = manager(Defects::NONE);
        let gap = manager.assign(P, 1);
        let other = manager.assign((0, 1), 5);
        manager.prepare_retry(P, gap, false, ErrorCode::OutOfOrderSequenceNumber, true);
        manager.maybe_bump_epoch();
        assert!(!manager.may_drain((0, 1), None) && manager.may_drain((0, 1), Some(other)));
        manager.complete((0, 1), other, 5);
        assert!(manager.may_drain((0, 1), None));
        let next = manager.assign((0, 1), 1);
        assert_eq!((next.producer.epoch, next.base_sequence), (1, 0));
    }

    #[test]
    fn a_batch_of_unknown_fate_stops_the_partition_until_the_rest_tells_what_became_of_it() {
        for is_acknowledged in [true, false] {
            let mut manager = manager(Defects::NONE);
            let (first, second) = (manager.assign(P, 1), manager.assign(P, 1));
            manager.fail_batch(P, first, None, false);
            manager.mark_unresolved(P, first, 1);
            manager.resolve_sequences();
            assert!(!manager.may_drain(P, None));
            if is_acknowledged {
                manager.complete(P, second, 1)
            } else {
                manager.fail_batch(P, second, None, false)
            }
            manager.resolve_sequences();
            assert_eq!(manager.maybe_bump_epoch().is_empty(), is_acknowledged);
            assert!(manager.may_drain(P, None));
            let next = manager.assign(P, 1);
            let expected = if is_acknowledged { (0, 2) } else { (1, 0) };
            assert_eq!((next.producer.epoch, next.base_sequence), expected);
        }
    }

    #[test]
    fn a_batch_that_is_refused_for_good_takes_its_sequence_with_it() {
        let mut manager = manager(Defects::NONE);
        let (first, _second) = (manager.assign(P, 1), manager.assign(P, 1));
        manager.fail_batch(P, first, Some(ErrorCode::MessageTooLarge), true);
        manager.maybe_bump_epoch();
        assert_eq!(sequences(&manager), [(1, 0)]);
    }

    #[test]
    fn the_defects_keep_the_epoch_and_mix_up_the_order() {
        let in_same_epoch = Defects::NONE.with(Defect::SequencesRestartInTheSameEpoch);
        let unordered = Defects::NONE.with(Defect::SequencesReassignedUnordered);
        for (defects, epoch, order) in [
            (Defects::NONE, 1, [0, 1, 2]),
            (in_same_epoch, 0, [0, 1, 2]),
            (unordered, 1, [0, 2, 1]),
        ] {
            let mut manager = manager(defects);
            let states = [1, 1, 1].map(|records| manager.assign(P, records));
            manager.prepare_retry(P, states[0], false, ErrorCode::OutOfOrderSequenceNumber, true);
            let bumped = manager.maybe_bump_epoch();
            let mut to: Vec<_> = bumped[0]
                .1
                .iter()
                .map(|r| (r.from, r.to.producer.epoch, r.to.base_sequence))
                .collect();
            to.sort();
            assert_eq!(
                to.iter().map(|(_, epoch, sequence)| (*epoch, *sequence)).collect::<Vec<_>>(),
                order.map(|at| (epoch, at))
            );
        }
    }

    #[test]
    fn an_epoch_that_cannot_be_bumped_is_left_with_a_new_id() {
        let mut manager = manager(Defects::NONE);
        manager.producer.epoch = i16::MAX;
        let state = manager.assign(P, 1);
        manager.fail_batch(P, state, Some(ErrorCode::OutOfOrderSequenceNumber), true);
        manager.maybe_bump_epoch();
        assert!(!manager.may_drain(P, None));
        assert_eq!(manager.state, ManagerState::Uninitialized { retry_at: Time::ZERO });
    }

    #[test]
    fn a_fatal_error_stops_everything() {
        let mut manager = manager(Defects::NONE);
        let state = manager.assign(P, 1);
        manager.fail_batch(P, state, Some(ErrorCode::ProducerFenced), true);
        assert_eq!(manager.fatal_error(), Some(ClientError::Broker(ErrorCode::ProducerFenced)));
        assert!(!manager.may_drain(P, None));
    }
}
