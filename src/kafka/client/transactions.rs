//! A producer's transactional requests and their order (KIP-98, KIP-360, KIP-447, KIP-890). This is
//! the part of Kafka's `TransactionManager` that does not track sequences; [`TransactionManager`]
//! has the rest.
//!
//! One request is in flight at a time. An error is retriable, abortable or fatal (KIP-1050).

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_config::ProducerConfig;
use faultline_protocol::mark::KafkaMark;
use faultline_protocol::reasons::Awaited;
use faultline_protocol::rpc::{PeerId, Reply, RpcClient, RpcError};
use faultline_protocol::{
    ErrorCode, LeaderEpoch, Offset, TopicAndIndex, TopicPartition, millis_of,
};
use faultline_world::{Endpoint, HostPort, Rng, Time};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest,
    GroupId, InitProducerIdRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use rand::RngExt;

use super::by_topic::topic_entry;
use super::error::ClientError;
use super::metadata::Metadata;
use super::transaction_manager::{ProducerIdAndEpoch, TransactionManager};

const FIND_COORDINATOR_VERSION: i16 = 4;
const INIT_PRODUCER_ID_VERSION: i16 = 4;
/// The last version for clients; later ones are for brokers.
const ADD_PARTITIONS_VERSION: i16 = 3;
const ADD_OFFSETS_VERSION: i16 = 3;
/// The versions before and since `transaction.version` 2.
const TXN_OFFSET_COMMIT_VERSIONS: (i16, i16) = (4, 5);
const END_TXN_VERSIONS: (i16, i16) = (4, 5);
/// `FindCoordinatorRequest.CoordinatorType`
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// `ADD_PARTITIONS_RETRY_BACKOFF_MS`. It is short because the previous transaction ends within
/// milliseconds.
const ADD_PARTITIONS_BACKOFF: Duration = Duration::from_millis(20);

/// The transactional state of a producer, as the application sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionState {
    /// `initTransactions` is in progress.
    Initializing,
    /// No transaction is open.
    Ready,
    /// Records and offsets can be added.
    Open,
    /// `sendOffsetsToTransaction` is in progress.
    SendingOffsets,
    /// `commitTransaction` or `abortTransaction` is in progress.
    Ending,
    /// The transaction can only be aborted.
    AbortableError(ClientError),
    /// The producer can only be closed. Usually another producer with the same id has fenced it.
    FatalError(ClientError),
}

/// The group member whose offsets a transaction commits. The coordinator uses the id and the
/// generation to reject a member that is no longer in the group (KIP-447).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupMetadata {
    pub group_id: String,
    pub generation_id: i32,
    pub member_id: String,
    pub group_instance_id: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TransactionPhase {
    Initializing,
    Ready,
    InTransaction,
    Committing,
    /// `commitTransaction` will throw this error, but only when no batch is left in flight
    /// (`nextRequest`).
    CommitFailing(ClientError),
    Aborting,
    AbortableError(ClientError),
}

/// A request to a coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TxnRequest {
    FindCoordinator { key_type: i8 },
    InitProducerId,
    AddPartitions,
    AddOffsets,
    CommitOffsets,
    End { is_commit: bool },
}

struct Offsets {
    group: ConsumerGroupMetadata,
    /// The offsets that the group coordinator has not accepted yet.
    pending: Vec<(TopicPartition, Offset, LeaderEpoch)>,
    /// AddOffsetsToTxn has succeeded, or `transaction.version` 2 does not need it.
    is_added: bool,
}

pub(super) struct Transactions {
    id: StrBytes,
    timeout: Duration,
    request_timeout: Duration,
    retry_backoff: Duration,
    state: TransactionPhase,
    /// Under `transaction.version` 2, brokers add partitions and every transaction has its own
    /// epoch.
    is_version_2: bool,
    /// The same for the next transaction, or `None` until the first one ends.
    is_next_version_2: Option<bool>,
    coordinator: Option<PeerId>,
    group_coordinator: Option<PeerId>,
    /// Partitions that have records but are not yet added at the coordinator.
    new_partitions: BTreeSet<(StrBytes, i32)>,
    /// The partitions of the request in flight (`pendingPartitionsInTransaction`).
    pending_partitions: BTreeSet<(StrBytes, i32)>,
    partitions: BTreeSet<(StrBytes, i32)>,
    offsets: Option<Offsets>,
    /// The coordinator knows of the transaction, or a broker will notify it.
    is_started: bool,
    /// The epoch must be bumped when the transaction ends (`epochBumpRequired`).
    needs_epoch: bool,
    /// A commit request was sent, so only its response can reveal the outcome.
    has_sent_commit: bool,
    is_in_flight: bool,
    retry_at: Time,
    rng: Rng,
}

impl Transactions {
    pub fn new(config: &ProducerConfig, rng: Rng) -> Self {
        Transactions {
            id: StrBytes::from_string(config.transactional_id.clone()),
            timeout: config.transaction_timeout,
            request_timeout: config.request_timeout,
            retry_backoff: config.retry_backoff,
            state: TransactionPhase::Initializing,
            is_version_2: false,
            is_next_version_2: None,
            coordinator: None,
            group_coordinator: None,
            new_partitions: BTreeSet::new(),
            pending_partitions: BTreeSet::new(),
            partitions: BTreeSet::new(),
            offsets: None,
            is_started: false,
            needs_epoch: false,
            has_sent_commit: false,
            is_in_flight: false,
            retry_at: Time::ZERO,
            rng,
        }
    }

    pub fn id(&self) -> StrBytes {
        self.id.clone()
    }

    pub fn is_version_2(&self) -> bool {
        self.is_version_2
    }

    /// While a request is in flight Kafka's sender sends no records
    /// (`maybeSendAndPollTransactionalRequest`).
    pub fn is_in_flight(&self) -> bool {
        self.is_in_flight
    }

    /// The coordinator that its present or next request is for.
    pub fn awaited(&self) -> Awaited {
        if self.next(true) == Some(TxnRequest::CommitOffsets) {
            Awaited::Offsets
        } else {
            Awaited::Transaction
        }
    }

    pub fn state(&self) -> TransactionState {
        match self.state {
            TransactionPhase::Initializing => TransactionState::Initializing,
            TransactionPhase::Ready => TransactionState::Ready,
            TransactionPhase::InTransaction if self.offsets.is_some() => {
                TransactionState::SendingOffsets
            }
            TransactionPhase::InTransaction => TransactionState::Open,
            TransactionPhase::Committing
            | TransactionPhase::CommitFailing(_)
            | TransactionPhase::Aborting => TransactionState::Ending,
            TransactionPhase::AbortableError(error) => TransactionState::AbortableError(error),
        }
    }

    pub fn may_have_committed(&self) -> bool {
        self.has_sent_commit
    }

    /// `beginTransaction`. `version` is the cluster's `transaction.version`.
    pub fn begin(&mut self, version: i16) {
        assert!(
            self.state == TransactionPhase::Ready,
            "a transaction begins when the last one has ended"
        );
        self.state = TransactionPhase::InTransaction;
        self.is_version_2 = self.is_next_version_2.unwrap_or(version >= 2);
        self.has_sent_commit = false;
    }

    /// Starts a commit or an abort. If the cluster has been upgraded to `version` 2, the next
    /// transaction uses that version, with a new epoch that fences late requests
    /// (`maybeUpdateTransactionV2Enabled`).
    pub fn end(&mut self, is_commit: bool, version: i16) {
        self.needs_epoch |= !self.is_version_2 && version >= 2;
        self.is_next_version_2 = Some(self.is_version_2 || version >= 2);

        match self.state {
            TransactionPhase::InTransaction if is_commit => {
                self.state = TransactionPhase::Committing
            }
            TransactionPhase::InTransaction | TransactionPhase::AbortableError(_) if !is_commit => {
                self.state = TransactionPhase::Aborting;
                self.new_partitions.clear();
                self.offsets = None;
            }
            state => panic!("a transaction cannot be ended in state {state:?}"),
        }
    }

    /// `sendOffsetsToTransaction`
    pub fn send_offsets(
        &mut self,
        group: ConsumerGroupMetadata,
        offsets: Vec<(TopicPartition, Offset, LeaderEpoch)>,
    ) {
        assert!(
            self.state == TransactionPhase::InTransaction,
            "offsets are sent within a transaction"
        );
        self.is_started |= self.is_version_2;
        self.offsets = Some(Offsets { group, pending: offsets, is_added: self.is_version_2 });
    }

    /// Notes that the partition has received a record (`maybeAddPartition`).
    pub fn add_partition(&mut self, partition: &TopicPartition) {
        let TopicAndIndex { topic, partition, .. } = &**partition;
        let key = (topic.0.clone(), *partition);
        if self.is_version_2 {
            self.partitions.insert(key);
            self.is_started = true;
        } else if !self.partitions.contains(&key) && !self.pending_partitions.contains(&key) {
            self.new_partitions.insert(key);
        }
    }

    /// `isSendToPartitionAllowed`
    pub fn may_send_to(&self, partition: &TopicPartition) -> bool {
        let TopicAndIndex { topic, partition, .. } = &**partition;
        self.partitions.contains(&(topic.0.clone(), *partition))
    }

    /// Returns the error with which unsent batches must be dropped.
    pub fn error_of_unsent(&self) -> Option<ClientError> {
        match self.state {
            TransactionPhase::CommitFailing(error) | TransactionPhase::AbortableError(error) => {
                Some(error)
            }
            TransactionPhase::Aborting => Some(ClientError::TransactionAborted),
            _ => None,
        }
    }

    /// `transitionToAbortableError`. `bumps_epoch` says that the error leaves sequences unresolved.
    pub fn fail(&mut self, error: ClientError, bumps_epoch: bool) {
        let is_ending =
            matches!(self.state, TransactionPhase::Committing | TransactionPhase::Aborting);
        if bumps_epoch && !self.is_version_2 && !is_ending {
            self.needs_epoch = true;
        }

        match self.state {
            TransactionPhase::Committing => self.state = TransactionPhase::CommitFailing(error),
            TransactionPhase::Initializing | TransactionPhase::InTransaction => {
                self.state = TransactionPhase::AbortableError(error);
                self.offsets = None;
            }
            // An abort in progress continues.
            TransactionPhase::Aborting
            | TransactionPhase::CommitFailing(_)
            | TransactionPhase::AbortableError(_)
            | TransactionPhase::Ready => {}
        }
    }

    /// A batch may or may not be in the log. That needs a new epoch even while the transaction is
    /// ending (`transitionToAbortableErrorOrFatalError`).
    pub fn fail_in_doubt(&mut self) {
        let is_aborting = matches!(self.state, TransactionPhase::Aborting);
        KafkaMark::DoubtDuringAbort.hit_if(is_aborting && !self.needs_epoch && !self.is_version_2);

        self.needs_epoch |= !self.is_version_2;
        self.fail(ClientError::Timeout, false);
    }

    /// Returns the time of the next retry, or `None` while a request is in flight.
    pub fn deadline(&self, is_idle: bool) -> Option<Time> {
        let waits =
            !self.is_in_flight && self.retry_at > Time::ZERO && self.next(is_idle).is_some();
        if waits { Some(self.retry_at) } else { None }
    }

    /// Returns the next request by Kafka's `Priority` (`nextRequest`). `is_idle` says that no
    /// record is pending.
    fn next(&self, is_idle: bool) -> Option<TxnRequest> {
        match self.state {
            TransactionPhase::Initializing => return Some(TxnRequest::InitProducerId),
            TransactionPhase::Ready
            | TransactionPhase::CommitFailing(_)
            | TransactionPhase::AbortableError(_) => {
                return None;
            }
            TransactionPhase::InTransaction
            | TransactionPhase::Committing
            | TransactionPhase::Aborting => {}
        }

        if !self.new_partitions.is_empty() {
            return Some(TxnRequest::AddPartitions);
        }
        if let Some(offsets) = &self.offsets {
            return Some(if offsets.is_added {
                TxnRequest::CommitOffsets
            } else {
                TxnRequest::AddOffsets
            });
        }
        match self.state {
            TransactionPhase::Committing if is_idle => Some(TxnRequest::End { is_commit: true }),
            TransactionPhase::Aborting if is_idle => Some(TxnRequest::End { is_commit: false }),
            _ => None,
        }
    }

    /// Sends the next request if there is one to send now.
    #[allow(clippy::too_many_arguments)] // what a sender needs
    pub fn drive<T>(
        &mut self,
        now: Time,
        is_idle: bool,
        manager: &TransactionManager,
        metadata: &Metadata,
        rpc: &mut RpcClient<T>,
        tag: impl Fn(TxnRequest) -> T,
        net: &mut Endpoint,
    ) {
        if is_idle && let TransactionPhase::CommitFailing(error) = self.state {
            self.state = TransactionPhase::AbortableError(error);
        }
        if self.is_in_flight || self.retry_at > now {
            return;
        }

        // From here on only an event can unblock the request, so no timer is needed.
        self.retry_at = Time::ZERO;
        let Some(call) = self.next(is_idle) else { return };
        if matches!(call, TxnRequest::End { .. }) && !self.is_started {
            // Nothing was added, so the coordinator needs no EndTxn. The producer may still need a
            // new epoch.
            self.complete();
            return self.drive(now, is_idle, manager, metadata, rpc, tag, net);
        }

        let is_for_group = call == TxnRequest::CommitOffsets;
        let coordinator = if is_for_group { self.group_coordinator } else { self.coordinator };
        match coordinator {
            Some(peer) => {
                self.send(now, call, peer, manager, rpc, tag(call), net);
                rpc.await_ready(peer, self.request_timeout);
                self.is_in_flight = true;
            }
            None => self.find_coordinator(now, is_for_group, metadata, rpc, tag, net),
        }
    }

    fn find_coordinator<T>(
        &mut self,
        now: Time,
        is_for_group: bool,
        metadata: &Metadata,
        rpc: &mut RpcClient<T>,
        tag: impl Fn(TxnRequest) -> T,
        net: &mut Endpoint,
    ) {
        let start = self.rng.random_range(0..=u32::MAX) as usize;
        let peer = match metadata.choose_node(now, start, rpc).or_connect(now, rpc, net) {
            Ok(peer) => peer,
            Err(retry_at) => {
                self.retry_at = retry_at.unwrap_or(Time::ZERO);
                return;
            }
        };

        let group =
            self.offsets.as_ref().map(|offsets| offsets.group.group_id.clone()).unwrap_or_default();
        let (key_type, key) = if is_for_group {
            (GROUP, StrBytes::from_string(group))
        } else {
            (TRANSACTION, self.id.clone())
        };

        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec![key]);
        let tag = tag(TxnRequest::FindCoordinator { key_type });
        rpc.send(now, peer, FIND_COORDINATOR_VERSION, &request, self.request_timeout, tag, net);
        self.is_in_flight = true;
    }

    #[allow(clippy::too_many_arguments)] // what a request is made of
    fn send<T>(
        &mut self,
        now: Time,
        call: TxnRequest,
        peer: PeerId,
        manager: &TransactionManager,
        rpc: &mut RpcClient<T>,
        tag: T,
        net: &mut Endpoint,
    ) {
        let ProducerIdAndEpoch { producer_id, epoch } = manager.producer();
        let id = TransactionalId(self.id.clone());
        let producer_id = ProducerId(producer_id);
        let timeout = self.request_timeout;
        let in_version = |(before, since)| if self.is_version_2 { since } else { before };

        match call {
            TxnRequest::FindCoordinator { .. } => unreachable!("sent by find_coordinator"),
            TxnRequest::InitProducerId => {
                let request = InitProducerIdRequest::default()
                    .with_transactional_id(Some(id))
                    .with_transaction_timeout_ms(millis_of(self.timeout))
                    .with_producer_id(producer_id)
                    .with_producer_epoch(epoch);
                rpc.send(now, peer, INIT_PRODUCER_ID_VERSION, &request, timeout, tag, net);
            }
            TxnRequest::AddPartitions => {
                self.pending_partitions = std::mem::take(&mut self.new_partitions);
                let request = AddPartitionsToTxnRequest::default()
                    .with_v3_and_below_transactional_id(id)
                    .with_v3_and_below_producer_id(producer_id)
                    .with_v3_and_below_producer_epoch(epoch)
                    .with_v3_and_below_topics(topics_to_add(&self.pending_partitions));
                rpc.send(now, peer, ADD_PARTITIONS_VERSION, &request, timeout, tag, net);
            }
            TxnRequest::AddOffsets => {
                let offsets = self.offsets.as_ref().expect("there are offsets to add");
                let request = AddOffsetsToTxnRequest::default()
                    .with_transactional_id(id)
                    .with_producer_id(producer_id)
                    .with_producer_epoch(epoch)
                    .with_group_id(GroupId(StrBytes::from_string(offsets.group.group_id.clone())));
                rpc.send(now, peer, ADD_OFFSETS_VERSION, &request, timeout, tag, net);
            }
            TxnRequest::CommitOffsets => {
                let Offsets { group, pending, .. } =
                    self.offsets.as_ref().expect("there are offsets to commit");
                let request = TxnOffsetCommitRequest::default()
                    .with_transactional_id(id)
                    .with_group_id(GroupId(StrBytes::from_string(group.group_id.clone())))
                    .with_producer_id(producer_id)
                    .with_producer_epoch(epoch)
                    .with_generation_id_or_member_epoch(group.generation_id)
                    .with_member_id(StrBytes::from_string(group.member_id.clone()))
                    .with_group_instance_id(
                        group.group_instance_id.clone().map(StrBytes::from_string),
                    )
                    .with_topics(topics_to_commit(pending));
                let version = in_version(TXN_OFFSET_COMMIT_VERSIONS);
                rpc.send(now, peer, version, &request, timeout, tag, net);
            }
            TxnRequest::End { is_commit } => {
                self.has_sent_commit |= is_commit;
                let request = EndTxnRequest::default()
                    .with_transactional_id(id)
                    .with_producer_id(producer_id)
                    .with_producer_epoch(epoch)
                    .with_committed(is_commit);
                rpc.send(now, peer, in_version(END_TXN_VERSIONS), &request, timeout, tag, net);
            }
        }
    }

    /// Handles a response. A returned error is fatal for the producer.
    pub fn on_response<T>(
        &mut self,
        now: Time,
        call: TxnRequest,
        result: Result<Reply, RpcError>,
        manager: &mut TransactionManager,
        rpc: &mut RpcClient<T>,
    ) -> Option<ClientError> {
        assert!(self.is_in_flight, "a response answers a request");
        self.is_in_flight = false;
        let pending = std::mem::take(&mut self.pending_partitions);
        self.retry_at = Time::ZERO;

        let outcome = match result {
            Err(RpcError::UnsupportedVersion) => {
                return Some(ClientError::Broker(ErrorCode::UnsupportedVersion));
            }
            Err(RpcError::Disconnected { .. } | RpcError::TimedOut { .. }) => {
                Err(ErrorCode::NetworkException)
            }
            Ok(reply) => match call {
                TxnRequest::FindCoordinator { key_type } => {
                    self.on_coordinator(key_type, &reply, rpc)
                }
                TxnRequest::InitProducerId => self.on_producer_id(&reply, manager),
                TxnRequest::AddPartitions => self.on_partitions_added(&reply, &pending),
                TxnRequest::AddOffsets => self.on_offsets_added(&reply),
                TxnRequest::CommitOffsets => self.on_offsets_committed(&reply),
                TxnRequest::End { is_commit } => self.on_ended(is_commit, &reply, manager),
            },
        };

        let error = outcome.err()?;
        if self.error_of_unsent().is_none() {
            self.new_partitions.extend(pending);
        }
        self.on_error(now, call, error)
    }

    fn on_coordinator<T>(
        &mut self,
        key_type: i8,
        reply: &Reply,
        rpc: &mut RpcClient<T>,
    ) -> Result<(), ErrorCode> {
        let response = decode::<FindCoordinatorRequest>(reply)?;
        let found = response.coordinators.first().ok_or(ErrorCode::NetworkException)?;
        check(found.error_code)?;

        let address = HostPort::new(found.host.as_str(), u16::try_from(found.port).unwrap_or(0));
        let coordinator =
            if key_type == GROUP { &mut self.group_coordinator } else { &mut self.coordinator };
        *coordinator = Some(rpc.peer(&address));
        Ok(())
    }

    fn on_producer_id(
        &mut self,
        reply: &Reply,
        manager: &mut TransactionManager,
    ) -> Result<(), ErrorCode> {
        let response = decode::<InitProducerIdRequest>(reply)?;
        check(response.error_code)?;
        manager.begin_epoch(response.producer_id.0, response.producer_epoch);
        self.needs_epoch = false;
        self.state = TransactionPhase::Ready;
        Ok(())
    }

    fn on_partitions_added(
        &mut self,
        reply: &Reply,
        pending: &BTreeSet<(StrBytes, i32)>,
    ) -> Result<(), ErrorCode> {
        let topics = decode::<AddPartitionsToTxnRequest>(reply)?.results_by_topic_v3_and_below;
        let partitions = topics.iter().flat_map(|topic| &topic.results_by_partition);
        let errors = partitions
            .filter_map(|partition| ErrorCode::try_from_code(partition.partition_error_code));
        // If one partition is rejected, the others report OPERATION_NOT_ATTEMPTED.
        if let Some(error) = errors.max_by_key(|error| *error != ErrorCode::OperationNotAttempted) {
            return Err(error);
        }

        self.partitions.extend(pending.iter().cloned());
        self.is_started = true;
        Ok(())
    }

    fn on_offsets_added(&mut self, reply: &Reply) -> Result<(), ErrorCode> {
        check(decode::<AddOffsetsToTxnRequest>(reply)?.error_code)?;
        self.is_started = true;
        if let Some(offsets) = &mut self.offsets {
            offsets.is_added = true;
        }
        Ok(())
    }

    fn on_offsets_committed(&mut self, reply: &Reply) -> Result<(), ErrorCode> {
        let response = decode::<TxnOffsetCommitRequest>(reply)?;
        let Some(offsets) = &mut self.offsets else { return Ok(()) };
        let error_for = |partition: &TopicPartition| {
            let topic = response.topics.iter().find(|topic| topic.name == partition.topic)?;
            let mut results = topic.partitions.iter();
            Some(results.find(|result| result.partition_index == partition.partition)?.error_code)
        };

        offsets.pending.retain(|(partition, ..)| error_for(partition) != Some(0));
        if let Some((failed, ..)) = offsets.pending.first() {
            return check(error_for(failed).ok_or(ErrorCode::NetworkException)?);
        }
        self.offsets = None;
        Ok(())
    }

    fn on_ended(
        &mut self,
        is_commit: bool,
        reply: &Reply,
        manager: &mut TransactionManager,
    ) -> Result<(), ErrorCode> {
        let response = decode::<EndTxnRequest>(reply)?;
        check(response.error_code)?;
        if response.producer_id.0 >= 0 {
            manager.begin_epoch(response.producer_id.0, response.producer_epoch);
        }
        self.complete();

        // A confirmed abort shows that a rejected commit had no effect.
        if !is_commit {
            self.has_sent_commit = false;
        }
        Ok(())
    }

    /// `completeTransaction`
    fn complete(&mut self) {
        self.state =
            if self.needs_epoch { TransactionPhase::Initializing } else { TransactionPhase::Ready };
        self.is_started = false;
        self.new_partitions.clear();
        self.partitions.clear();
        self.offsets = None;
    }

    /// Schedules a retry, fails the transaction, or returns a fatal error.
    fn on_error(&mut self, now: Time, call: TxnRequest, error: ErrorCode) -> Option<ClientError> {
        let fatal = |error| Some(ClientError::Broker(error));
        let has_lost_coordinator = match error {
            ErrorCode::NetworkException
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable => true,
            ErrorCode::RequestTimedOut => call == TxnRequest::CommitOffsets,
            _ => false,
        };

        match error {
            _ if has_lost_coordinator => {
                match call {
                    TxnRequest::FindCoordinator { .. } => {}
                    TxnRequest::CommitOffsets => self.group_coordinator = None,
                    _ => self.coordinator = None,
                }
                self.retry_at = now + self.retry_backoff;
            }
            ErrorCode::ConcurrentTransactions
                if call == TxnRequest::AddPartitions && self.partitions.is_empty() =>
            {
                self.retry_at = now + self.retry_backoff.min(ADD_PARTITIONS_BACKOFF);
            }
            _ if error.is_retriable() || error == ErrorCode::ConcurrentTransactions => {
                self.retry_at = now + self.retry_backoff;
            }
            ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => {
                return fatal(ErrorCode::ProducerFenced);
            }
            // The coordinator has forgotten the transactional id, or has given it another producer
            // id (`EndTxnHandler`).
            ErrorCode::InvalidProducerIdMapping | ErrorCode::TransactionalIdAuthorizationFailed => {
                return fatal(error);
            }
            // `initTransactions` throws, and there is no transaction to abort.
            _ if self.state == TransactionPhase::Initializing => return fatal(error),
            ErrorCode::UnknownProducerId => {
                self.fail(ClientError::Broker(error), true);
                if self.state == TransactionPhase::Aborting {
                    // The coordinator has forgotten the producer, and the transaction with it.
                    self.needs_epoch = true;
                    self.complete();
                }
            }
            ErrorCode::TransactionAbortable => self.fail(ClientError::Broker(error), false),
            ErrorCode::FencedInstanceId
            | ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
                if call == TxnRequest::CommitOffsets =>
            {
                self.fail(ClientError::Broker(error), false)
            }
            ErrorCode::GroupAuthorizationFailed if !matches!(call, TxnRequest::End { .. }) => {
                self.fail(ClientError::Broker(error), false)
            }
            // A partition does not exist, or no longer exists.
            _ if call == TxnRequest::AddPartitions && error != ErrorCode::InvalidTxnState => {
                self.new_partitions.clear();
                self.fail(ClientError::Broker(error), false);
            }
            _ => return fatal(error),
        }
        None
    }
}

fn topics_to_add(partitions: &BTreeSet<(StrBytes, i32)>) -> Vec<AddPartitionsToTxnTopic> {
    let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
    for (name, index) in partitions {
        let new = || AddPartitionsToTxnTopic::default().with_name(name.clone().into());
        topic_entry(&mut topics, |topic| topic.name.0 == *name, new).partitions.push(*index);
    }
    topics
}

fn topics_to_commit(
    offsets: &[(TopicPartition, Offset, LeaderEpoch)],
) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics: Vec<TxnOffsetCommitRequestTopic> = Vec::new();
    for (partition, offset, leader_epoch) in offsets {
        let entry = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition.partition)
            .with_committed_offset(offset.0)
            .with_committed_leader_epoch(leader_epoch.0)
            .with_committed_metadata(Some(StrBytes::default()));
        let new = || TxnOffsetCommitRequestTopic::default().with_name(partition.topic.clone());
        topic_entry(&mut topics, |topic| topic.name == partition.topic, new).partitions.push(entry);
    }
    topics
}

/// Decodes a response. An unreadable one counts as a lost connection.
fn decode<R: Request>(reply: &Reply) -> Result<R::Response, ErrorCode> {
    reply.decode::<R>().map_err(|_| ErrorCode::NetworkException)
}

fn check(code: i16) -> Result<(), ErrorCode> {
    ErrorCode::try_from_code(code).map_or(Ok(()), Err)
}
