//! The transactional ids of one partition of `__transaction_state`, and the requests that change
//! them (`TransactionCoordinator`). The state changes when its record is committed. Until then the
//! id is busy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use faultline_config::TransactionCoordinatorConfig;
use faultline_log::batch::NO_PRODUCER_EPOCH;
use faultline_protocol::coordinators::BUMPS_EPOCH;
use faultline_protocol::observe::Limit;
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset, duration_of};
use faultline_world::Time;
use kafka_protocol::protocol::StrBytes;

use super::record::TransactionRecord;
use super::state::{TopicAndPartition, Transaction, TxnLogState, is_exhausted};
use super::{
    CoordinatorEpoch, EndedBy, Markers, TransactionObservation, TransactionRequest,
    TransactionResponse, TransactionStep,
};
use crate::runtime::{self, CoordinatorShard};
use crate::timers::Timers;
use crate::{ProducerIdAndEpoch, Stored, Ticket, response_error};

/// The delay before the end of a transaction is written again, if it could not be stored.
const COMPLETION_RETRY_BACKOFF: Duration = Duration::from_millis(100);

pub(super) type Outcome = runtime::Outcome<Shard>;

/// The inputs of one step other than its request.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    pub now: Time,
    pub wall_ms: i64,
    /// Allocates a producer id. Fails with COORDINATOR_LOAD_IN_PROGRESS while the broker waits for
    /// a block of ids.
    pub new_producer_id: &'a dyn Fn() -> Result<i64, ErrorCode>,
}

impl runtime::Moment for Moment<'_> {
    fn now(self) -> Time {
        self.now
    }

    fn wall_ms(self) -> i64 {
        self.wall_ms
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum TimerKey {
    /// Checks open transactions for their timeout.
    Timeouts,
    /// Checks transactional ids for their expiry.
    Expiration,
    /// Stores the end of a transaction whose markers are written.
    Completion(StrBytes),
}

/// One transactional id, with the state that is not stored.
struct Entry {
    transaction: Transaction,
    /// A record about this id is not committed yet.
    is_busy: bool,
    /// The epoch was bumped to fence a producer, but the record could not be stored
    /// (`hasFailedEpochFence`).
    has_failed_fence: bool,
    /// Partitions that have yet to get the marker.
    unmarked: BTreeSet<TopicAndPartition>,
    /// The producer id and epoch that were given out last, until a new producer or a timeout fences
    /// them. Only assertions read it.
    holder: Option<ProducerIdAndEpoch>,
}

/// The party that ends a transaction, with its waiting request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    Client(Ticket),
    /// Another producer starts with the same transactional id. It must retry afterwards.
    Successor(Ticket),
    Timeout,
}

impl Ending {
    fn by(self) -> EndedBy {
        match self {
            Ending::Client(_) => EndedBy::Producer,
            Ending::Successor(_) => EndedBy::Successor,
            Ending::Timeout => EndedBy::Timeout,
        }
    }
}

/// The reason for a transition, with the request that waits for it.
pub(super) enum Cause {
    /// A producer gets its id and epoch.
    Begin(Ticket),
    Add(Ticket),
    /// The outcome is decided, and markers are written next.
    Prepare(Ending),
    Complete,
}

/// The action to take once records are committed.
#[derive(Default)]
pub(super) enum Then {
    #[default]
    Nothing,
    /// The transactional id gets its next state.
    Transition(StrBytes, Box<Transaction>, Cause),
    Expired(Vec<StrBytes>),
}

pub(super) struct Shard {
    pub(super) config: TransactionCoordinatorConfig,
    /// The broker's first check for timed-out transactions.
    first_check: Time,
    partition: i32,
    coordinator_epoch: LeaderEpoch,
    entries: BTreeMap<StrBytes, Entry>,
    timers: Timers<TimerKey>,
    /// The last transaction that the current timeout check has aborted.
    last_timed_out: Option<StrBytes>,
    pub responses: Vec<(Ticket, TransactionResponse)>,
    /// The markers that the partition leaders must write.
    pub markers: Vec<Markers>,
    pub observations: Vec<TransactionObservation>,
}

impl Entry {
    fn new(transaction: Transaction) -> Entry {
        let holder =
            if transaction.state.is_ending() { None } else { Some(transaction.producer()) };
        Entry {
            transaction,
            holder,
            is_busy: false,
            has_failed_fence: false,
            unmarked: BTreeSet::new(),
        }
    }

    /// Kafka prepares the completion before it sends the markers, so that transition is pending
    /// until they are written (`pendingTransitionInProgress`). A request must then be retried,
    /// whatever its epoch is (KAFKA-18464).
    fn has_pending_transition(&self) -> bool {
        self.is_busy || self.transaction.state.is_ending()
    }

    fn is_timed_out(&self, wall_ms: i64) -> bool {
        let Transaction { state, start_ms, timeout_ms, .. } = self.transaction;
        !self.is_busy && state == TxnLogState::Ongoing && start_ms + i64::from(timeout_ms) < wall_ms
    }

    fn is_unused_since(&self, wall_ms: i64) -> bool {
        let Transaction { state, last_update_ms, .. } = self.transaction;
        !self.is_busy && state.is_idle() && last_update_ms <= wall_ms
    }
}

impl Shard {
    pub fn new(
        config: TransactionCoordinatorConfig,
        first_check: Time,
        partition: i32,
        coordinator_epoch: LeaderEpoch,
    ) -> Shard {
        Shard {
            config,
            first_check,
            partition,
            coordinator_epoch,
            entries: BTreeMap::new(),
            timers: Timers::default(),
            last_timed_out: None,
            responses: Vec::new(),
            markers: Vec::new(),
            observations: Vec::new(),
        }
    }

    pub fn transactions(&self) -> impl Iterator<Item = (&StrBytes, &Transaction)> {
        self.entries.iter().map(|(id, entry)| (id, &entry.transaction))
    }

    pub fn get(&self, id: &StrBytes) -> Option<&Transaction> {
        self.entries.get(id).map(|entry| &entry.transaction)
    }

    /// Returns a transaction and the partitions that still need its marker. Before it ends, all of
    /// them do.
    pub fn get_with_unmarked(
        &self,
        id: &StrBytes,
    ) -> Option<(&Transaction, &BTreeSet<TopicAndPartition>)> {
        let Entry { transaction, unmarked, .. } = self.entries.get(id)?;
        Some((
            transaction,
            if transaction.state.is_ending() { unmarked } else { &transaction.partitions },
        ))
    }

    pub fn observe(&mut self, id: &StrBytes, step: TransactionStep) {
        self.observations.push(TransactionObservation { transactional_id: id.clone(), step });
    }

    fn record(&self, id: &StrBytes, value: Option<Transaction>) -> TransactionRecord {
        TransactionRecord {
            transactional_id: id.clone(),
            value,
            version: self.config.transaction_version,
        }
    }

    /// Starts to store `next`. The id is busy until that is committed.
    fn transition(&mut self, id: &StrBytes, next: Transaction, cause: Cause) -> Outcome {
        let entry = self.entries.get_mut(id).expect("a transition is of an id that is known");
        assert!(!entry.is_busy, "one transition at a time");
        entry.is_busy = true;
        let records = vec![self.record(id, Some(next.clone()))];
        Outcome {
            records,
            then: Then::Transition(id.clone(), Box::new(next), cause),
            ..Outcome::default()
        }
    }

    pub fn handle(
        &mut self,
        moment: Moment<'_>,
        request: &TransactionRequest,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        match request {
            TransactionRequest::Begin { transactional_id, timeout_ms, expected } => {
                self.begin(moment, transactional_id, *timeout_ms, *expected, ticket)
            }
            TransactionRequest::Add { transactional_id, producer, partitions, client_version } => {
                self.add(moment, transactional_id, *producer, partitions, *client_version, ticket)
            }
            TransactionRequest::End { transactional_id, producer, is_commit, client_version } => {
                let ending = Ending::Client(ticket);
                self.end(moment, transactional_id, *producer, *is_commit, *client_version, ending)
            }
        }
    }

    /// Handles InitProducerId (`prepareInitProducerIdTransit`). `expected` is the id and epoch that
    /// the producer wants to continue from (KIP-360).
    fn begin(
        &mut self,
        moment: Moment<'_>,
        id: &StrBytes,
        timeout_ms: i32,
        expected: Option<ProducerIdAndEpoch>,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        if !self.entries.contains_key(id) {
            let transaction =
                Transaction::new((moment.new_producer_id)()?, timeout_ms, moment.wall_ms);
            self.entries.insert(id.clone(), Entry::new(transaction));
            self.timers
                .set_if_absent(TimerKey::Expiration, moment.now + self.config.expiration_interval);
        }

        let entry = &self.entries[id];
        let transaction = &entry.transaction;
        if entry.has_pending_transition() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let is_known_producer = |producer: ProducerIdAndEpoch| {
            transaction.epoch == NO_PRODUCER_EPOCH
                || producer.id == transaction.producer_id
                || (producer.id == transaction.previous_producer_id && is_exhausted(producer.epoch))
        };
        if expected.is_some_and(|expected| !is_known_producer(expected)) {
            return Err(ErrorCode::ProducerFenced);
        }

        match transaction.state {
            TxnLogState::PrepareCommit | TxnLogState::PrepareAbort => {
                unreachable!("its completion is pending")
            }
            TxnLogState::Ongoing => self.fence(moment, id, Ending::Successor(ticket)),
            TxnLogState::Empty | TxnLogState::CompleteCommit | TxnLogState::CompleteAbort => {
                let is_current =
                    expected.is_none_or(|producer| producer.epoch == transaction.epoch);
                let next = if is_exhausted(transaction.epoch) && is_current {
                    let producer_id = (moment.new_producer_id)()?;
                    transaction.rotate(producer_id, timeout_ms, expected.is_some(), moment.wall_ms)
                } else {
                    let expected = expected.map(|producer| producer.epoch);
                    transaction.increment_epoch(timeout_ms, expected, moment.wall_ms)?
                };

                let step = if expected.is_none() {
                    TransactionStep::Fencing { producer: transaction.producer() }
                } else {
                    TransactionStep::EpochBump
                };
                self.observe(id, step);
                Ok(self.transition(id, next, Cause::Begin(ticket)))
            }
        }
    }

    /// Adds partitions to the transaction, which begins with its first one.
    fn add(
        &mut self,
        moment: Moment<'_>,
        id: &StrBytes,
        producer: ProducerIdAndEpoch,
        partitions: &BTreeSet<TopicAndPartition>,
        client_version: i16,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        let entry = self.entries.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if entry.has_pending_transition() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let transaction = &entry.transaction;
        check_producer(transaction, producer)?;

        if transaction.state == TxnLogState::Ongoing
            && partitions.is_subset(&transaction.partitions)
        {
            self.responses.push((ticket, Ok(producer)));
            return Ok(Outcome::default());
        }
        let next = transaction.add(partitions, client_version, moment.wall_ms);
        Ok(self.transition(id, next, Cause::Add(ticket)))
    }

    /// Aborts an open transaction in an epoch that its producer does not have
    /// (`prepareFenceProducerEpoch`).
    fn fence(
        &mut self,
        moment: Moment<'_>,
        id: &StrBytes,
        ending: Ending,
    ) -> Result<Outcome, ErrorCode> {
        let version = self.config.transaction_version;
        let producer = self.entries[id].transaction.producer();
        self.observe(id, TransactionStep::Fencing { producer });

        let entry = self.entries.get_mut(id).expect("its caller has seen it");
        entry.holder = None;
        // From `transaction.version` 2 on, the abort itself bumps the epoch. After a failed attempt
        // the epoch is already bumped.
        if version < BUMPS_EPOCH && !entry.has_failed_fence {
            entry.transaction.epoch = entry.transaction.epoch.saturating_add(1);
            entry.transaction.last_epoch = NO_PRODUCER_EPOCH;
        }

        let producer = entry.transaction.producer();
        let is_commit = false;
        self.end(moment, id, producer, is_commit, version, ending)
    }

    /// Ends a transaction (`endTransaction`, `endTransactionWithTV1`). Under `transaction.version`
    /// 2 a valid request can have an old epoch:
    ///
    /// 1. The producer sends EndTxn, and the coordinator bumps the epoch. If the epochs are
    ///    exhausted, it rotates to a new producer id.
    /// 2. The response with the new id and epoch is lost.
    /// 3. The producer retries with the old ones, and must get the same response.
    fn end(
        &mut self,
        moment: Moment<'_>,
        id: &StrBytes,
        producer: ProducerIdAndEpoch,
        is_commit: bool,
        client_version: i16,
        ending: Ending,
    ) -> Result<Outcome, ErrorCode> {
        let ProducerIdAndEpoch { id: producer_id, epoch } = producer;
        let entry = self.entries.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        let transaction = &entry.transaction;
        let bumps_epoch = client_version >= BUMPS_EPOCH;
        let is_after_rotation = bumps_epoch
            && producer_id == transaction.previous_producer_id
            && is_exhausted(epoch)
            && transaction.epoch == 0;
        let is_repeated =
            is_after_rotation || (bumps_epoch && transaction.epoch == epoch.saturating_add(1));

        if !bumps_epoch {
            check_epoch(transaction, producer)?;
        }
        if entry.has_pending_transition() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if bumps_epoch {
            let is_complete = transaction.state.is_complete();
            let is_valid = epoch == transaction.epoch || (is_complete && is_repeated);
            if transaction.producer_id != producer_id && !is_after_rotation {
                return Err(ErrorCode::InvalidProducerIdMapping);
            }
            if !is_valid {
                return Err(ErrorCode::ProducerFenced);
            }
        }

        // Under version 2 an abort without a transaction is allowed: the producer cannot tell
        // whether it has begun one.
        let may_abort_nothing = bumps_epoch && !is_commit && !is_repeated;
        match (transaction.state, is_commit) {
            (TxnLogState::Ongoing, _) => {}
            (TxnLogState::CompleteCommit, true) | (TxnLogState::CompleteAbort, false)
                if is_repeated || !bumps_epoch =>
            {
                let response =
                    if bumps_epoch { transaction.producer() } else { ProducerIdAndEpoch::NONE };
                self.respond(ending, Ok(response));
                return Ok(Outcome::default());
            }
            (
                TxnLogState::Empty | TxnLogState::CompleteCommit | TxnLogState::CompleteAbort,
                false,
            ) if may_abort_nothing => {}
            _ => return Err(ErrorCode::InvalidTxnState),
        }

        let next_producer_id = if bumps_epoch && is_exhausted(transaction.epoch) {
            Some((moment.new_producer_id)()?)
        } else {
            None
        };
        let next =
            transaction.prepare_end(is_commit, client_version, next_producer_id, moment.wall_ms);
        Ok(self.transition(id, next, Cause::Prepare(ending)))
    }

    fn respond(&mut self, ending: Ending, response: TransactionResponse) {
        match ending {
            Ending::Client(ticket) => self.responses.push((ticket, response)),
            Ending::Successor(ticket) => {
                // If the abort has succeeded, the new producer must retry to get its epoch.
                let response = response.and(Err(ErrorCode::ConcurrentTransactions));
                self.responses.push((ticket, response));
            }
            Ending::Timeout => {}
        }
    }

    /// Starts writing the markers of a transaction whose outcome is decided.
    fn write_markers(&mut self, moment: Moment<'_>, id: &StrBytes) -> Outcome {
        let entry = self.entries.get_mut(id).expect("it has just changed");
        let transaction = &entry.transaction;
        entry.unmarked = transaction.partitions.clone();
        if entry.unmarked.is_empty() {
            return self.complete_transaction(moment, id);
        }

        self.markers.push(Markers {
            coordinator: CoordinatorEpoch {
                partition: self.partition,
                epoch: self.coordinator_epoch,
            },
            transactional_id: id.clone(),
            producer: transaction.producer(),
            is_commit: transaction.state == TxnLogState::PrepareCommit,
            transaction_version: transaction.client_version,
            partitions: transaction.partitions.iter().cloned().collect(),
        });
        Outcome::default()
    }

    /// These partitions have the marker, or need none any more.
    pub fn on_marked(
        &mut self,
        moment: Moment<'_>,
        id: &StrBytes,
        marked: &[TopicAndPartition],
    ) -> Outcome {
        let Some(entry) = self.entries.get_mut(id).filter(|entry| !entry.unmarked.is_empty())
        else {
            return Outcome::default();
        };

        let partitions =
            entry.unmarked.iter().filter(|partition| marked.contains(partition)).cloned().collect();
        entry.unmarked.retain(|partition| !marked.contains(partition));
        let is_over = entry.unmarked.is_empty();
        self.observe(id, TransactionStep::Marked { partitions });
        if is_over { self.complete_transaction(moment, id) } else { Outcome::default() }
    }

    fn complete_transaction(&mut self, moment: Moment<'_>, id: &StrBytes) -> Outcome {
        let next = self.entries[id].transaction.complete(moment.wall_ms);
        self.transition(id, next, Cause::Complete)
    }

    /// Aborts the transactions that are open for longer than their timeout
    /// (`abortTimedOutTransactions`).
    fn abort_timed_out(&mut self, moment: Moment<'_>) -> Outcome {
        // A check continues after the id that it has aborted last.
        let is_unchecked =
            |id: &StrBytes| self.last_timed_out.as_ref().is_none_or(|last| id > last);
        let timed_out = self
            .entries
            .iter()
            .find(|(id, entry)| is_unchecked(id) && entry.is_timed_out(moment.wall_ms))
            .map(|(id, _)| id.clone());
        self.last_timed_out.clone_from(&timed_out);
        let outcome = match timed_out {
            Some(id) => {
                let Transaction { timeout_ms, start_ms, .. } = self.entries[&id].transaction;
                let age = Duration::from_millis(moment.wall_ms.abs_diff(start_ms));
                let limit =
                    Limit::TransactionTimeout.with(timeout_ms).since(moment.now.before(age));
                self.observe(&id, TransactionStep::Limit(limit));
                self.fence(moment, &id, Ending::Timeout).unwrap_or_default()
            }
            None => Outcome::default(),
        };

        let mut is_any_open = false;
        for (id, Entry { transaction, .. }) in &self.entries {
            if transaction.state != TxnLogState::Ongoing {
                continue;
            }
            is_any_open = true;
            if transaction.start_ms > moment.wall_ms {
                let step = TransactionStep::AwaitsClock {
                    partitions: transaction.partitions.iter().cloned().collect(),
                };
                self.observations
                    .push(TransactionObservation { transactional_id: id.clone(), step });
            }
        }

        // Each abort is a separate record, so they run one by one. A rejected one waits for the
        // next check.
        let next =
            if self.last_timed_out.is_some() { moment.now } else { self.next_check(moment.now) };
        if is_any_open {
            self.timers.set(TimerKey::Timeouts, next);
        }
        outcome
    }

    /// The broker's next check for timed-out transactions (`TransactionCoordinator.startup`). The
    /// timer is set only while a transaction is open, because other checks find nothing.
    fn next_check(&self, now: Time) -> Time {
        if now < self.first_check {
            return self.first_check;
        }
        let interval = self.config.timeout_interval;
        let passed = now.since(self.first_check).as_nanos() % interval.as_nanos();
        now + (interval - Duration::from_nanos(passed as u64))
    }

    /// Forgets ids that have not been used for `transactional.id.expiration.ms`
    /// (`removeExpiredTransactionalIds`).
    fn expire(&mut self, moment: Moment<'_>) -> Outcome {
        let expiration_ms = self.config.id_expiration.as_millis() as i64;
        let cutoff_ms = moment.wall_ms.saturating_sub(expiration_ms);

        let mut expired = Vec::new();
        for (id, entry) in &mut self.entries {
            if entry.is_unused_since(cutoff_ms) {
                entry.is_busy = true;
                expired.push(id.clone());
            }
        }

        if !self.entries.is_empty() {
            self.timers.set(TimerKey::Expiration, moment.now + self.config.expiration_interval);
        }
        if expired.is_empty() {
            return Outcome::default();
        }

        let limit = Limit::TransactionalIdExpiration.after(self.config.id_expiration);
        for id in &expired {
            self.observe(id, TransactionStep::Limit(limit));
        }
        let records = expired.iter().map(|id| self.record(id, None)).collect();
        Outcome { records, then: Then::Expired(expired), ..Outcome::default() }
    }

    fn release(&mut self, id: &StrBytes) -> &mut Entry {
        let entry = self.entries.get_mut(id).expect("a busy id is not forgotten");
        entry.is_busy = false;
        entry
    }

    /// Applies a transition whose record is committed.
    fn apply(
        &mut self,
        moment: Moment<'_>,
        id: &StrBytes,
        next: Transaction,
        cause: Cause,
    ) -> Outcome {
        let next_check = self.next_check(moment.now);
        let entry = self.entries.get_mut(id).expect("a busy id is not forgotten");
        assert!(entry.is_busy, "its record was on its way");
        entry.is_busy = false;

        let before = std::mem::replace(&mut entry.transaction, next);
        let next = &entry.transaction;
        let producer = next.producer();
        match cause {
            Cause::Begin(ticket) => {
                entry.holder = Some(producer);
                self.responses.push((ticket, Ok(producer)));
                self.observe(id, TransactionStep::Initialized { producer });
            }
            Cause::Add(ticket) => {
                self.timers.set_if_absent(TimerKey::Timeouts, next_check);
                self.responses.push((ticket, Ok(producer)));
                let partitions = next.partitions.difference(&before.partitions).cloned().collect();
                self.observe(
                    id,
                    TransactionStep::Added { producer, partitions, begins: before.state.is_idle() },
                );
            }
            Cause::Prepare(ending) => {
                entry.has_failed_fence = false;
                let is_commit = next.state == TxnLogState::PrepareCommit;
                let mut next_producer = ProducerIdAndEpoch::NONE;
                if next.client_version >= BUMPS_EPOCH {
                    // The response names the id and epoch for the producer's next transaction.
                    next_producer = next.complete(moment.wall_ms).producer();
                    if entry.holder.is_some() {
                        entry.holder = Some(next_producer);
                    }
                }

                self.respond(ending, Ok(next_producer));
                self.observe(id, TransactionStep::Decided { is_commit, by: ending.by() });
                return self.write_markers(moment, id);
            }
            Cause::Complete => self.observe(id, TransactionStep::Completed),
        }
        Outcome::default()
    }

    /// Gives up a transition whose record could not be stored.
    fn fail(&mut self, moment: Moment<'_>, id: StrBytes, cause: Cause, error: ErrorCode) {
        let entry = self.release(&id);
        match cause {
            Cause::Begin(ticket) | Cause::Add(ticket) => self.responses.push((ticket, Err(error))),
            Cause::Prepare(ending) => {
                if matches!(ending, Ending::Successor(_) | Ending::Timeout) {
                    entry.has_failed_fence = true;
                }
                self.respond(ending, Err(error));
            }
            Cause::Complete if error == ErrorCode::NotCoordinator => {}
            Cause::Complete => {
                self.timers.set(TimerKey::Completion(id), moment.now + COMPLETION_RETRY_BACKOFF)
            }
        }
    }
}

fn check_epoch(
    transaction: &Transaction,
    ProducerIdAndEpoch { id: producer_id, epoch }: ProducerIdAndEpoch,
) -> Result<(), ErrorCode> {
    if transaction.producer_id != producer_id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if transaction.epoch != epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    Ok(())
}

/// Whether this producer may write in the transaction.
pub(super) fn check_producer(
    transaction: &Transaction,
    producer: ProducerIdAndEpoch,
) -> Result<(), ErrorCode> {
    check_epoch(transaction, producer)?;
    if transaction.state.is_ending() { Err(ErrorCode::ConcurrentTransactions) } else { Ok(()) }
}

impl CoordinatorShard for Shard {
    type Moment<'a> = Moment<'a>;
    type Record = TransactionRecord;
    type Response = TransactionResponse;
    type Timer = TimerKey;
    type Then = Then;
    type StateChange = ();

    fn encode(record: &TransactionRecord) -> (Bytes, Option<Bytes>) {
        (record.key(), record.value())
    }

    fn load(&mut self, stored: Stored, _wall_ms: i64) {
        let Stored::Record { offset, key, value, .. } = stored else { return };
        match TransactionRecord::decode(key, value) {
            Ok(Some(TransactionRecord { transactional_id, value, .. })) => match value {
                Some(transaction) => {
                    self.entries.insert(transactional_id, Entry::new(transaction));
                }
                None => {
                    self.entries.remove(&transactional_id);
                }
            },
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(%error, %offset, "a record of __transaction_state is not understood")
            }
        }
    }

    /// Writes the markers of decided transactions again, because the last coordinator may not have
    /// finished.
    fn on_loaded(&mut self, moment: Moment<'_>) -> Vec<Outcome> {
        if !self.entries.is_empty() {
            self.timers.set(TimerKey::Expiration, moment.now + self.config.expiration_interval);
            self.timers.set(TimerKey::Timeouts, self.next_check(moment.now));
        }

        let decided = self.transactions().filter(|(_, transaction)| transaction.state.is_ending());
        let decided: Vec<_> = decided.map(|(id, _)| id.clone()).collect();
        let outcomes = decided.iter().map(|id| self.write_markers(moment, id)).collect();

        for entry in self.entries.values() {
            self.assert_will_end(entry);
        }
        outcomes
    }

    fn on_unloaded(&mut self) {}

    fn on_written(
        &mut self,
        _: Offset,
        _: &TransactionRecord,
        _: Option<runtime::Producer>,
        _: bool,
        _: i64,
    ) {
    }

    fn on_transaction_ended(&mut self, _: Moment<'_>, _: Offset, _: i64, _: bool) {
        unreachable!("nobody writes to __transaction_state in a transaction");
    }

    fn on_committed(&mut self, _: Offset) {}

    fn complete(
        &mut self,
        moment: Moment<'_>,
        then: Then,
        result: Result<(), ErrorCode>,
    ) -> Outcome {
        match (then, result.map_err(response_error)) {
            (Then::Nothing, _) => {}
            (Then::Transition(id, next, cause), Ok(())) => {
                let outcome = self.apply(moment, &id, *next, cause);
                self.assert_will_end(&self.entries[&id]);
                return outcome;
            }
            (Then::Transition(id, _, cause), Err(error)) => self.fail(moment, id, cause, error),
            (Then::Expired(ids), Ok(())) => {
                for id in &ids {
                    self.entries.remove(id);
                }
            }
            (Then::Expired(ids), Err(_)) => {
                for id in &ids {
                    self.release(id);
                }
            }
        }
        Outcome::default()
    }

    fn abandon(&mut self, moment: Moment<'_>, then: Then) {
        let _ = self.complete(moment, then, Err(ErrorCode::NotCoordinator));
    }

    /// Kafka uses the transaction's timeout for the append.
    fn commit_timeout(&self, then: &Then) -> Option<Duration> {
        match then {
            Then::Nothing => None,
            Then::Transition(_, next, _) => Some(duration_of(next.timeout_ms)),
            Then::Expired(_) => Some(self.config.request_timeout),
        }
    }

    fn on_timer(&mut self, moment: Moment<'_>, key: &TimerKey) -> Outcome {
        match key {
            TimerKey::Timeouts => self.abort_timed_out(moment),
            TimerKey::Expiration => self.expire(moment),
            TimerKey::Completion(id) => self.complete_transaction(moment, id),
        }
    }

    fn timers(&mut self) -> &mut Timers<TimerKey> {
        &mut self.timers
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.deadline()
    }

    fn responses(&mut self) -> &mut Vec<(Ticket, TransactionResponse)> {
        &mut self.responses
    }
}

/// The coordinator checks its own decisions against what it knows.
impl Shard {
    fn assert_will_end(&self, Entry { transaction, is_busy, unmarked, .. }: &Entry) {
        let is_open = transaction.state == TxnLogState::Ongoing;
        assert!(
            !is_open || self.timers.is_set(&TimerKey::Timeouts),
            "an open transaction has a timeout"
        );
        assert!(
            !transaction.state.is_ending() || *is_busy || !unmarked.is_empty(),
            "a decision gets its markers"
        );
    }

    /// Checks that a producer is fenced only because of a newer producer or a timeout. A retry
    /// still has the epoch from before its first attempt, and must not be fenced for that.
    pub fn assert_fenced_rightly(&self, request: &TransactionRequest) {
        let Some(Entry { transaction, holder: Some(holder), .. }) =
            self.entries.get(request.transactional_id())
        else {
            return;
        };

        let (sender, may_repeat) = match *request {
            TransactionRequest::Begin { expected, .. } => {
                (expected, transaction.last_epoch == holder.epoch.saturating_sub(1))
            }
            TransactionRequest::Add { producer, .. } => (Some(producer), false),
            TransactionRequest::End { producer, client_version, .. } => {
                (Some(producer), transaction.state.is_complete() && client_version >= BUMPS_EPOCH)
            }
        };

        let sender = sender.expect("a new producer is never fenced");
        let bumped = ProducerIdAndEpoch::new(sender.id, sender.epoch.saturating_add(1));
        assert!(sender != *holder, "a producer is fenced only for a rival or a timeout");
        assert!(!may_repeat || bumped != *holder, "a retry is not fenced by its first attempt");
    }
}
