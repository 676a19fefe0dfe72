//! Kafka's producer, idempotent or not (`KafkaProducer`, `Sender`): batches records, sends them to
//! the partitions' leaders, retries, and reports each record's outcome exactly once.
//!
//! `send` never blocks. Where Kafka's would block, for metadata or `buffer.memory`, the record
//! waits in a queue for at most `max.block.ms`, as if one application thread sent everything.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use std::vec;

use faultline_config::{Acks, Partitioner, ProducerConfig, RetryCounts, Trait};
use faultline_protocol::defect::Defect;
use faultline_protocol::mark::KafkaMark;
use faultline_protocol::produce::{
    PartitionData, PartitionResponse, ProduceRequest, ProduceResponse, TopicData, TopicResponse,
};
use faultline_protocol::reasons::Awaited;
use faultline_protocol::rpc::{
    Completion, LinkState, PeerId, Reply, RpcClient, RpcConfig, RpcError, idle_limit,
};
use faultline_protocol::{
    BrokerId, ErrorCode, Few, LeaderEpoch, Offset, TopicPartition, millis_of,
};
use faultline_world::{Endpoint, Event, HostPort, Time, World};
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::accumulator::{
    BatchAttributes, Candidate, Placement, ProducerBatch, RecordAccumulator, batch_bytes_max,
};
use super::backoff::ExponentialBackoff;
use super::delivery::{
    Attempt, DeliveryReport, Outcome, ProducerRecord, RecordId, may_have_appended,
};
use super::error::{ClientError, is_invalid_metadata};
use super::metadata::{Metadata, MetadataConfig};
use super::partitioner::partition_for_key;
use super::transaction_manager::{
    ProducerIdAndEpoch, ProducerState, Reassigned, TransactionManager,
};
use super::transactions::{Call, ConsumerGroupMetadata, TransactionState, Transactions};
use super::wait::Wait;

/// Produce v13 identifies topics by id (KIP-516).
const PRODUCE_VERSION: i16 = 13;
/// Later versions let the leader add the partition to the transaction, which needs
/// `transaction.version` 2 (KIP-890).
const PRODUCE_VERSION_OF_TRANSACTION_VERSION_1: i16 = 11;

enum Tag {
    Metadata,
    /// Key in `in_flight`.
    Produce(u64),
    InitProducerId,
    Transaction(Call),
}

struct Waiting {
    id: RecordId,
    record: ProducerRecord,
    /// [`ProducerConfig::placement_timeout`] after the send.
    deadline: Time,
    /// The version of the metadata at the send.
    metadata_version: u64,
}

/// The reason why a record cannot be appended yet.
enum Blocked {
    NoMetadata,
    OutOfMemory,
}

struct InFlightBatch {
    leader: BrokerId,
    topic: usize,
    /// The topic id in the request, or nil if it was unknown.
    topic_id: Uuid,
    partition: i32,
    /// The CRC-32C of the bytes that were sent. The batch's producer state may have changed since.
    crc: u32,
    batch: Sent,
}

#[allow(
    clippy::large_enum_variant,
    reason = "nearly every batch is pending, and a box would cost an allocation"
)]
enum Sent {
    Pending(ProducerBatch),
    /// The batch has expired and was reported. An idempotent producer keeps its state and record
    /// count for the response.
    Expired(Option<(ProducerState, usize)>),
}

pub struct Producer {
    config: ProducerConfig,
    world: World,
    rpc: RpcClient<Tag>,
    metadata: Metadata,
    accumulator: RecordAccumulator,
    /// Only an idempotent producer has this.
    idempotence: Option<TransactionManager>,
    /// Only a producer with a `transactional.id` has this.
    transactions: Option<Box<Transactions>>,
    waiting: VecDeque<Waiting>,
    /// Produce requests without their response, oldest first.
    in_flight: VecDeque<(u64, Few<InFlightBatch>)>,
    /// The connection of the last request to each broker.
    used_peers: BTreeMap<BrokerId, PeerId>,
    /// The last write to each broker, if the client would not notice that the broker closes the
    /// connection.
    unwatched: BTreeMap<BrokerId, Time>,
    next_request: u64,
    next_record: u64,
    /// The number of records without a report.
    pending: usize,
    reports: Vec<DeliveryReport>,
    assigned: Vec<(RecordId, TopicPartition)>,
    attempts: Vec<Attempt>,
    is_flushing: bool,
    is_closed: bool,
    /// A leader has responded with UNKNOWN_PRODUCER_ID.
    was_unknown: bool,
    /// The first waiting record needs more of `buffer.memory`.
    waits_for_memory: bool,
    /// The first partition of the next request to a broker, if the last request reached
    /// `max.request.size`.
    drain_from: BTreeMap<BrokerId, (usize, i32)>,
    next_check_at: Option<Time>,
    /// No batch expires before this time.
    next_expiry_at: Option<Time>,
    completions: Vec<Completion<Tag>>,
    candidates: Vec<Candidate>,
}

impl Producer {
    /// `bootstrap` must not be empty.
    pub fn new(world: &World, config: ProducerConfig, bootstrap: Vec<HostPort>) -> Producer {
        let rpc_config = RpcConfig {
            client_id: StrBytes::from_string(config.client_id.clone()),
            reconnect_backoff: config.reconnect_backoff,
            reconnect_backoff_max: config.reconnect_backoff_max,
            connection_setup_timeout: config.socket_connection_setup_timeout,
            connection_setup_timeout_max: config.socket_connection_setup_timeout_max,
            max_idle: idle_limit(config.connections_max_idle_ms),
            discover_versions: true,
        };
        let mut rpc = RpcClient::new(rpc_config, world.rng("producer-rpc"));
        let bootstrap = bootstrap.iter().map(|address| rpc.peer(address)).collect();
        let is_transactional = !config.transactional_id.is_empty();
        let retry_backoff = ExponentialBackoff::new(config.retry_backoff, config.retry_backoff_max);
        let metadata_config = MetadataConfig {
            retry_backoff,
            max_age: config.metadata_max_age,
            request_timeout: config.request_timeout,
            recovery: config.metadata_recovery_strategy,
            rebootstrap_trigger: config.metadata_recovery_rebootstrap_trigger,
        };
        // A library with a queue counts only its records, so it can send although a full batch
        // would not fit.
        let batch_size = if config.client.is(Trait::Queues) {
            KafkaMark::BatchLargerThanBuffer.hit_if(config.batch_size > config.buffer_memory);
            config.batch_size.min(config.buffer_memory)
        } else {
            config.batch_size
        };
        Producer {
            rpc,
            metadata: Metadata::new(metadata_config, bootstrap, world.rng("producer-metadata")),
            accumulator: RecordAccumulator::new(
                BatchAttributes { compression: config.compression, is_transactional },
                batch_size,
                config.linger,
                retry_backoff,
                config.buffer_memory,
                world.rng("producer-accumulator"),
                config.defects,
            )
            .with_retries_in_order(config.client.is(Trait::RetriesInOrder)),
            idempotence: config.enable_idempotence.then(|| {
                let (backoff, timeout) = (config.retry_backoff, config.request_timeout);
                TransactionManager::new(
                    is_transactional,
                    backoff,
                    timeout,
                    world.rng("producer-id"),
                    config.defects,
                )
            }),
            transactions: is_transactional
                .then(|| Box::new(Transactions::new(&config, world.rng("producer-transactions")))),
            world: world.clone(),
            config,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            used_peers: BTreeMap::new(),
            unwatched: BTreeMap::new(),
            next_request: 0,
            next_record: 0,
            pending: 0,
            reports: Vec::new(),
            assigned: Vec::new(),
            attempts: Vec::new(),
            is_flushing: false,
            is_closed: false,
            was_unknown: false,
            waits_for_memory: false,
            drain_from: BTreeMap::new(),
            next_check_at: None,
            next_expiry_at: None,
            completions: Vec::new(),
            candidates: Vec::new(),
        }
    }

    /// Returns the transactional state, or `None` without a `transactional.id`.
    pub fn transaction(&self) -> Option<TransactionState> {
        let transactions = self.transactions.as_ref()?;
        Some(self.fatal_error().map_or_else(|| transactions.state(), TransactionState::FatalError))
    }

    /// Starts to look for the coordinator and to request a producer id (`initTransactions`).
    pub fn init_transactions(&mut self, now: Time, net: &mut Endpoint) {
        self.run_once(now, net);
    }

    /// Returns whether the last transaction may have been committed even though it ended with an
    /// error.
    pub fn may_have_committed(&self) -> bool {
        self.transactions.as_ref().is_some_and(|transactions| transactions.may_have_committed())
    }

    /// `beginTransaction`. The state must be [`TransactionState::Ready`].
    pub fn begin_transaction(&mut self) {
        let version = self.rpc.transaction_version();
        self.transactions.as_mut().expect("it has a transactional.id").begin(version);
    }

    /// `sendOffsetsToTransaction`. A transaction must be open.
    pub fn send_offsets_to_transaction(
        &mut self,
        now: Time,
        group: ConsumerGroupMetadata,
        offsets: Vec<(TopicPartition, Offset, LeaderEpoch)>,
        net: &mut Endpoint,
    ) {
        self.transactions.as_mut().expect("it has a transactional.id").send_offsets(group, offsets);
        self.run_once(now, net);
    }

    /// Starts to commit or abort the transaction. [`Producer::transaction`] shows when that has
    /// ended.
    pub fn end_transaction(&mut self, now: Time, is_commit: bool, net: &mut Endpoint) {
        let version = self.rpc.transaction_version();
        self.transactions.as_mut().expect("it has a transactional.id").end(is_commit, version);
        self.run_once(now, net);
    }

    /// Accepts a record, whose report follows later. [`Producer::take_assigned`] has its partition
    /// at once, unless the record must wait for metadata or memory.
    pub fn send(&mut self, now: Time, record: ProducerRecord, net: &mut Endpoint) -> RecordId {
        let id = RecordId(self.next_record);
        self.next_record += 1;
        self.pending += 1;
        let rejected = if self.is_closed { Some(ClientError::Closed) } else { self.fatal_error() };
        if let Some(error) = rejected {
            self.fail_record(id, error);
            return id;
        }
        let (_, timeout) = self.config.placement_timeout();
        let mut waiting = Waiting {
            id,
            record,
            deadline: now + timeout,
            metadata_version: self.metadata.version(),
        };
        if let Some(last) = self.waiting.back() {
            assert!(last.deadline <= waiting.deadline, "only the first one's deadline is watched");
            self.waiting.push_back(waiting);
            return id;
        }
        match self.place(now, &mut waiting) {
            Ok(wakes_sender) if wakes_sender => self.run_once(now, net),
            Ok(_) => {}
            Err(Blocked::NoMetadata | Blocked::OutOfMemory) => {
                self.waiting.push_back(waiting);
                self.run_once(now, net);
            }
        }
        id
    }

    /// Returns false if the event belongs to another client.
    pub fn on_event(&mut self, event: &mut Event, net: &mut Endpoint) -> bool {
        let now = self.world.now();
        let mut completions = std::mem::take(&mut self.completions);
        let is_ours = self.rpc.on_event(now, event, net, &mut completions);
        if is_ours {
            self.complete(now, &mut completions);
            self.run_once(now, net);
        }
        self.completions = completions;
        is_ours
    }

    /// Does the work that is due. It does nothing before [`Producer::deadline`].
    pub fn on_timer(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        let mut completions = std::mem::take(&mut self.completions);
        self.rpc.on_timer(now, net, &mut completions);
        self.metadata.maybe_rebootstrap(now, &mut self.rpc, net, &mut completions);
        self.complete(now, &mut completions);
        self.completions = completions;
        self.run_once(now, net);
    }

    pub fn deadline(&self) -> Option<Time> {
        let waiting = self.waiting.front().map(|w| w.deadline);
        let producer_id = self.idempotence.as_ref().and_then(TransactionManager::deadline);
        let request = self.transactions.as_ref().and_then(|of| of.deadline(self.pending == 0));
        let own = Time::earliest([
            self.next_check_at,
            self.next_expiry_at,
            waiting,
            producer_id,
            request,
        ]);
        Time::earliest([own, self.metadata.deadline(), self.rpc.deadline()])
    }

    /// The reports since the last call, in the order in which the sends ended.
    pub fn take_reports(&mut self) -> vec::Drain<'_, DeliveryReport> {
        self.reports.drain(..)
    }

    /// The partitions chosen since the last call, in the order of `send`. A record that fails
    /// before that has none.
    pub fn take_assigned(&mut self) -> vec::Drain<'_, (RecordId, TopicPartition)> {
        self.assigned.drain(..)
    }

    /// The attempts begun or failed since the last call.
    pub fn take_attempts(&mut self) -> vec::Drain<'_, Attempt> {
        self.attempts.drain(..)
    }

    /// The attempts that precede the first one in a new epoch. That one may follow from a failure
    /// which is not reported yet.
    pub fn take_attempts_before_new_epoch(&mut self) -> vec::Drain<'_, Attempt> {
        let restated = self
            .attempts
            .iter()
            .position(|attempt| matches!(attempt, Attempt::Sent { restated: true, .. }));
        KafkaMark::NewEpochBeforeReport.hit_if(restated.is_some() && !self.reports.is_empty());
        self.attempts.drain(..restated.unwrap_or(self.attempts.len()))
    }

    /// Appends what the producer waits for now. Of several entries for one partition, the first is
    /// the oldest batch's.
    pub fn waits(&self, now: Time, waits: &mut Vec<Wait>) {
        use TransactionState::{Ending, Initializing, SendingOffsets};
        let is_coordinating = self.pending == 0
            && matches!(self.transaction(), Some(Initializing | SendingOffsets | Ending));
        if !self.waiting.is_empty() {
            waits.push(Wait::of(if self.waits_for_memory {
                Awaited::Memory
            } else {
                Awaited::Metadata
            }));
        } else if is_coordinating {
            waits.push(Wait::of(Awaited::Transaction));
        }
        let in_flight = self.in_flight.iter().flat_map(|(_, batches)| batches);
        waits.extend(
            in_flight
                .map(|it| Wait::in_partition(it.partition, Awaited::Response, Some(it.leader))),
        );
        let queued = self.accumulator.first_batches();
        waits.extend(
            queued.filter_map(|(topic, batch, is_crowded)| {
                self.wait_of(now, topic, batch, is_crowded)
            }),
        );
    }

    /// Whether no batch lingers now.
    fn sends_all(&self) -> bool {
        self.is_flushing || self.is_closed || self.waits_for_memory
    }

    /// The reason why a queued batch is not sent.
    fn wait_of(
        &self,
        now: Time,
        topic: &TopicName,
        batch: &ProducerBatch,
        is_crowded: bool,
    ) -> Option<Wait> {
        let wait = |awaited, broker| Wait::in_partition(batch.partition, awaited, broker);
        let leader = self.metadata.leader(topic, batch.partition).leader;
        let Some(peer) = leader.and_then(|leader| self.metadata.peer(leader)) else {
            return Some(wait(Awaited::Leader, None));
        };
        // During a transactional request no timer runs, because nothing could be sent.
        if batch.attempts == 0
            && !self.has_transactional_request()
            && batch
                .lingers_until(now, self.config.linger, is_crowded || self.sends_all())
                .is_some()
        {
            return Some(wait(Awaited::Linger, None));
        }
        let is_held = |of: &Transactions| {
            of.is_in_flight() || !of.may_send_to(&TopicPartition::new(topic, batch.partition))
        };
        Some(match batch.backs_off_until(now).and(batch.last_failure) {
            Some((broker, error)) => {
                Wait { error: Some(error), ..wait(Awaited::Backoff, Some(broker)) }
            }
            None if self.transactions.as_deref().is_some_and(is_held) => {
                wait(Awaited::Transaction, None)
            }
            None if self.rpc.link_state(peer) != LinkState::Ready => {
                wait(Awaited::Connection, leader)
            }
            None if self.idempotence.is_some() && self.id_and_epoch().0 < 0 => {
                wait(Awaited::ProducerId, None)
            }
            None if self.rpc.in_flight(peer) > 0 => wait(Awaited::Response, leader),
            None => return None,
        })
    }

    /// Returns the number of records without a report.
    pub fn pending(&self) -> usize {
        self.pending
    }

    /// Stops lingering until nothing is pending.
    pub fn flush(&mut self, now: Time, net: &mut Endpoint) {
        self.is_flushing = true;
        self.run_once(now, net);
    }

    /// Takes no more records and stops lingering (`Sender.initiateClose`). Done when nothing is
    /// pending.
    pub fn close(&mut self, net: &mut Endpoint) {
        self.is_closed = true;
        self.fail_waiting(ClientError::Closed);
        self.run_once(self.world.now(), net);
    }

    /// Fails all records at once, like `close` with a zero timeout. In-flight records get an
    /// unknown outcome.
    pub fn abort(&mut self) {
        self.is_closed = true;
        self.fail_all(ClientError::Closed);
    }

    /// Fails every batch (`RecordAccumulator.abortBatches`) and every waiting record.
    fn fail_all(&mut self, error: ClientError) {
        for in_flight in
            std::mem::take(&mut self.in_flight).into_iter().flat_map(|(_, batches)| batches)
        {
            if let Sent::Pending(mut batch) = in_flight.batch {
                batch.maybe_appended = true;
                self.fail_batch(batch, error);
            }
        }
        for batch in self.accumulator.take_all() {
            self.fail_batch(batch, error);
        }
        self.fail_waiting(error);
    }

    fn fail_waiting(&mut self, error: ClientError) {
        for waiting in std::mem::take(&mut self.waiting) {
            self.fail_record(waiting.id, error);
        }
    }

    /// Returns the producer id and epoch, which are -1 without idempotence.
    pub fn id_and_epoch(&self) -> (i64, i16) {
        let producer = self
            .idempotence
            .as_ref()
            .map_or(ProducerIdAndEpoch::NONE, TransactionManager::producer);
        (producer.producer_id, producer.epoch)
    }

    /// Returns the error after which the producer can only be closed.
    pub fn fatal_error(&self) -> Option<ClientError> {
        self.idempotence.as_ref().and_then(TransactionManager::fatal_error)
    }

    /// Does all work that needs no waiting (`Sender.runOnce`).
    fn run_once(&mut self, now: Time, net: &mut Endpoint) {
        self.is_flushing &= self.pending > 0;
        self.expire(now);
        self.keep_sequences(now, net);
        self.coordinate(now, net);
        loop {
            if self.admit_waiting(now) {
                // Their partitions may be new to the transaction, or its commit may have waited for
                // them.
                self.coordinate(now, net);
            }
            if self.has_transactional_request() {
                // The response will wake the producer.
                self.next_check_at = None;
                break;
            }
            if !self.send_ready(now, net) {
                break;
            }
        }
        self.metadata.maybe_update(now, &mut self.rpc, Tag::Metadata, net);
    }

    /// Requests a producer id, bumps the epoch, or fails everything after a fatal error. Batches
    /// still expire while the id is requested, whereas Kafka's sender blocks.
    fn keep_sequences(&mut self, now: Time, net: &mut Endpoint) {
        if self.idempotence.as_ref().is_some_and(|idempotence| !idempotence.is_settled()) {
            self.settle_sequences(now, net);
        }
    }

    #[inline(never)]
    fn settle_sequences(&mut self, now: Time, net: &mut Endpoint) {
        let Some(idempotence) = &mut self.idempotence else { return };
        if let Some(error) = idempotence.fatal_error() {
            if self.pending > 0 {
                self.fail_all(error);
            }
            return;
        }
        idempotence.resolve_sequences();
        for ((topic, partition), reassigned) in idempotence.maybe_bump_epoch() {
            self.reassign(topic, partition, &reassigned);
        }
        if let Some(idempotence) = &mut self.idempotence {
            idempotence.maybe_init(now, &self.metadata, &mut self.rpc, Tag::InitProducerId, net);
        }
    }

    fn has_transactional_request(&self) -> bool {
        self.transactions.as_ref().is_some_and(|transactions| transactions.is_in_flight())
    }

    /// Sends the next transactional request (`maybeSendAndPollTransactionalRequest`).
    fn coordinate(&mut self, now: Time, net: &mut Endpoint) {
        let (Some(transactions), Some(idempotence)) =
            (&mut self.transactions, &mut self.idempotence)
        else {
            return;
        };
        if idempotence.fatal_error().is_some() {
            return;
        }
        if idempotence.take_doubt() {
            transactions.fail_in_doubt();
        }
        if let Some(error) = transactions.error_of_unsent().filter(|_| self.pending > 0) {
            for batch in self.accumulator.take_unsent() {
                self.fail_batch(batch, error);
            }
            self.fail_waiting(error);
        }
        let (Some(transactions), Some(idempotence)) = (&mut self.transactions, &self.idempotence)
        else {
            return;
        };
        let is_idle = self.pending == 0;
        // `commitTransaction` does not linger.
        self.is_flushing |= !is_idle && transactions.state() == TransactionState::Ending;
        transactions.drive(
            now,
            is_idle,
            idempotence,
            &self.metadata,
            &mut self.rpc,
            Tag::Transaction,
            net,
        );
    }

    fn on_transaction_response(&mut self, now: Time, call: Call, result: Result<Reply, RpcError>) {
        let (Some(transactions), Some(idempotence)) =
            (&mut self.transactions, &mut self.idempotence)
        else {
            return;
        };
        if let Some(error) = transactions.on_response(now, call, result, idempotence, &mut self.rpc)
        {
            idempotence.end(error);
            self.fail_all(error);
        }
    }

    /// Fails the transaction after a record or a batch has failed permanently
    /// (`maybeTransitionToErrorState`).
    fn fail_transaction(&mut self, error: ClientError) {
        if let Some(transactions) = &mut self.transactions {
            transactions.fail(error, true);
        }
    }

    /// Rewrites the producer state of a partition's batches that are in flight or waiting for a
    /// retry.
    fn reassign(&mut self, topic: usize, partition: i32, reassigned: &[Reassigned]) {
        let in_flight = self.in_flight.iter_mut().flat_map(|(_, batches)| batches);
        let sent = in_flight.filter_map(|in_flight| match &mut in_flight.batch {
            Sent::Pending(batch)
                if (in_flight.topic, in_flight.partition) == (topic, partition) =>
            {
                Some(batch)
            }
            Sent::Pending(_) | Sent::Expired(_) => None,
        });
        for batch in sent.chain(self.accumulator.queued_mut(topic, partition)) {
            let change = reassigned.iter().find(|change| batch.producer == Some(change.from));
            if let Some(change) = change.filter(|change| change.from != change.to) {
                batch.reassign(change.to);
            }
        }
    }

    /// Appends waiting records in order, as far as metadata and memory allow. Returns whether any
    /// was appended or failed.
    fn admit_waiting(&mut self, now: Time) -> bool {
        self.waits_for_memory = false;
        let before = self.waiting.len();
        while let Some(mut waiting) = self.waiting.pop_front() {
            let (error, waits_for_memory) = match self.place(now, &mut waiting) {
                Ok(_) => continue,
                Err(Blocked::NoMetadata) => (ClientError::Timeout, false),
                Err(Blocked::OutOfMemory) => (ClientError::BufferExhausted, true),
            };
            if waiting.deadline > now {
                self.waits_for_memory = waits_for_memory;
                self.waiting.push_front(waiting);
                break;
            }
            let is_ending = self.transaction() == Some(TransactionState::Ending);
            KafkaMark::CommitWaitsForMemory.hit_if(waits_for_memory && is_ending);
            self.fail_transaction(error);
            self.fail_record(waiting.id, error);
        }
        self.waiting.len() < before
    }

    /// Chooses a record's partition and appends it to the accumulator, or fails the record
    /// (`KafkaProducer.doSend`). Returns whether the sender must run.
    fn place(&mut self, now: Time, waiting: &mut Waiting) -> Result<bool, Blocked> {
        let Waiting { id, record, metadata_version, .. } = waiting;
        let Some(metadata) = self.metadata.topic(&record.topic) else {
            self.metadata.add_topic(&record.topic);
            return Err(Blocked::NoMetadata);
        };
        // A send fails only for a response that came after it (`KafkaProducer.waitOnMetadata`).
        let fatal = metadata
            .thrown_error()
            .filter(|_| *metadata_version < self.metadata.version())
            .map(ClientError::Broker);
        let bytes_max = batch_bytes_max(record);
        let is_too_large =
            bytes_max > self.config.max_request_size || bytes_max > self.config.buffer_memory;
        if let Some(error) = fatal.or(is_too_large.then_some(ClientError::RecordTooLarge)) {
            let id = *id;
            self.fail_transaction(error);
            self.fail_record(id, error);
            return Ok(false);
        }
        let count = metadata.partitions.len();
        if count == 0 || record.partition.is_some_and(|p| p < 0 || p as usize >= count) {
            self.metadata.request_update();
            return Err(Blocked::NoMetadata);
        }
        let topic = self.accumulator.topic_index(&record.topic);
        if self.config.client.is(Trait::ExpiresEachRecord) {
            // librdkafka looks for expired records once a second, so a batch for each second has
            // the same effect.
            let age = self.config.linger.max(Duration::from_secs(1));
            self.accumulator
                .close_older(topic, Time::ZERO + now.since(Time::ZERO).saturating_sub(age));
        }
        let partitioner = self.config.partitioner;
        let by_key = || partition_for_key(partitioner, record.key.as_ref()?, count);
        let placement = match record.partition.or_else(by_key) {
            Some(partition) => Placement::Partition(partition),
            None if partitioner != Partitioner::RoundRobin
                && self.config.client.is(Trait::Sticky) =>
            {
                Placement::Sticky
            }
            None => {
                // The choice is stored, so that a record that waits for memory does not advance the
                // counter again.
                let partition = self.accumulator.round_robin(topic, metadata);
                record.partition = Some(partition);
                Placement::Partition(partition)
            }
        };
        let timestamp = record.timestamp_ms.unwrap_or_else(|| self.world.wall_clock_ms());
        let appended = self
            .accumulator
            .append(now, topic, placement, *id, timestamp, record, metadata)
            .map_err(|_| Blocked::OutOfMemory)?;
        let partition = self.accumulator.topic_partition(topic, appended.partition);
        if let Some(transactions) = &mut self.transactions {
            transactions.add_partition(&partition);
        }
        self.assigned.push((*id, partition));
        if self.next_expiry_at.is_none() {
            self.next_expiry_at = Some(now + self.config.delivery_timeout);
        }
        Ok(appended.wakes_sender)
    }

    /// Sends one request to each ready broker, and returns whether it sent any
    /// (`Sender.sendProducerData`).
    fn send_ready(&mut self, now: Time, net: &mut Endpoint) -> bool {
        if self.accumulator.is_empty() {
            self.next_check_at = None;
            return false;
        }
        let send_all = self.sends_all();
        let mut candidates = std::mem::take(&mut self.candidates);
        let check = self.accumulator.ready(now, &self.metadata, send_all, &mut candidates);
        self.next_check_at = check.next_check_at;
        if check.has_unknown_leader {
            self.metadata.request_update();
        }
        let mut has_sent = false;
        for of_leader in candidates.chunk_by(|a, b| a.leader == b.leader) {
            if of_leader.iter().any(|c| c.is_sendable) {
                has_sent |= self.send_to_leader(now, of_leader, net);
            }
        }
        self.candidates = candidates;
        if !has_sent
            && self.config.client.retry_counts == RetryCounts::EveryFailure
            && self.fail_unreachable(now)
        {
            KafkaMark::UnreachableInTransaction
                .hit_if(self.transactions.is_some() && self.pending == 0);
            // The failure may need a new epoch, or let a transaction end.
            self.keep_sequences(now, net);
            self.coordinate(now, net);
            return true;
        }
        has_sent
    }

    /// Uses up a retry of each due batch that has no leader, or no connection to it. Returns
    /// whether one has failed.
    fn fail_unreachable(&mut self, now: Time) -> bool {
        let error =
            |topic: &TopicName, partition| match self.metadata.leader(topic, partition).leader {
                None => Some(ErrorCode::LeaderNotAvailable),
                Some(leader) => match self.rpc.link_state(self.metadata.peer(leader)?) {
                    LinkState::Down { retry_at } if retry_at > now => {
                        Some(ErrorCode::NetworkException)
                    }
                    LinkState::Down { .. } | LinkState::Connecting | LinkState::Ready => None,
                },
            };
        let (failed, next) = self.accumulator.count_unreachable(now, self.config.retries, error);
        self.next_check_at = Time::earliest([self.next_check_at, next]);
        let has_failed = !failed.is_empty();
        for (batch, code) in failed {
            self.abandon(batch, ClientError::Broker(code));
        }
        has_failed
    }

    fn send_to_leader(&mut self, now: Time, candidates: &[Candidate], net: &mut Endpoint) -> bool {
        let leader = candidates[0].leader;
        let Some(peer) = self.metadata.peer(leader) else {
            self.metadata.request_update();
            return false;
        };
        if self.config.acks == Acks::Zero && self.config.client.is(Trait::MissesClose) {
            let idle_max =
                Duration::from_millis(self.config.connections_max_idle_ms.cast_unsigned());
            let written = self.unwatched.remove(&leader).filter(|at| now.since(*at) < idle_max);
            if self.rpc.link_state(peer) == LinkState::Ready {
                self.unwatched.insert(leader, now);
            } else if written.is_some() {
                // The client never reads from this connection. Its write succeeds, and only the
                // next one fails.
                let (_, batches) = self.drain(candidates);
                for batch in batches {
                    self.complete_batch(batch, None);
                }
                return true;
            }
        }
        match self.rpc.link_state(peer) {
            LinkState::Ready => {}
            LinkState::Connecting => return false,
            LinkState::Down { retry_at } if retry_at <= now => {
                self.rpc.connect(now, peer, net);
                return false;
            }
            LinkState::Down { retry_at } => {
                self.next_check_at =
                    Some(self.next_check_at.map_or(retry_at, |at| at.min(retry_at)));
                return false;
            }
        }
        // Kafka's client has one connection per broker, so requests to a new address must not
        // overtake older ones.
        let used = self.used_peers.entry(leader).or_insert(peer);
        if *used != peer && self.rpc.in_flight(*used) > 0 {
            return false;
        }
        *used = peer;
        if self.rpc.in_flight(peer) >= self.config.max_in_flight_requests_per_connection {
            return false;
        }
        let (request, batches) = self.drain(candidates);
        if batches.is_empty() {
            return false;
        }
        self.assert_order(leader, &batches);
        let tag = self.next_request;
        self.next_request += 1;
        self.in_flight.push_back((tag, batches));
        let timeout = self.config.request_timeout;
        let is_version_1 =
            self.transactions.as_ref().is_some_and(|transactions| !transactions.is_version_2());
        let version =
            if is_version_1 { PRODUCE_VERSION_OF_TRANSACTION_VERSION_1 } else { PRODUCE_VERSION };
        // Kafka 4.0 knows topics by name only.
        let version = self.rpc.usable_version::<ProduceRequest>(peer, version);
        match self.config.acks {
            Acks::One | Acks::All => {
                self.rpc.send(now, peer, version, &request, timeout, Tag::Produce(tag), net);
                // The defect reports success without a response, as acks=0 does.
                if self.config.defects.has(Defect::AckBeforeAppend) {
                    let batches = self.take_in_flight(tag).unwrap_or_default();
                    for batch in batches {
                        self.complete_batch(batch, None);
                    }
                }
            }
            Acks::Zero => {
                let mut completed = Vec::new();
                let tag = Tag::Produce(tag);
                self.rpc.send_oneway(
                    now,
                    peer,
                    version,
                    &request,
                    timeout,
                    tag,
                    net,
                    &mut completed,
                );
                self.complete(now, &mut completed);
            }
        }
        true
    }

    /// Asserts the limits on which the order of records depends, for a request that is about to be
    /// sent.
    fn assert_order(&self, leader: BrokerId, batches: &[InFlightBatch]) {
        let limit = self.config.max_in_flight_requests_per_connection;
        let earlier = || self.in_flight.iter().map(|(_, batches)| batches);
        let awaited = earlier()
            .filter(|batches| batches[0].leader == leader && self.config.acks != Acks::Zero);
        assert!(awaited.count() < limit, "a broker has at most max.in.flight requests");
        for new in batches {
            let Sent::Pending(batch) = &new.batch else { continue };
            if limit > 1 && (batch.attempts == 0 || batch.producer.is_none()) {
                continue;
            }
            for other in earlier()
                .flatten()
                .filter(|of| (of.topic, of.partition) == (new.topic, new.partition))
            {
                assert!(
                    limit > 1,
                    "with max.in.flight=1 a partition has one batch in flight, whoever leads it"
                );
                // The producer may forget its batches after UNKNOWN_PRODUCER_ID.
                if let Sent::Pending(other) = &other.batch
                    && !self.was_unknown
                {
                    assert!(
                        other.producer > batch.producer,
                        "a retry waits for the batches before it"
                    );
                }
            }
        }
    }

    /// Takes one batch per partition, up to `max.request.size` but at least one
    /// (`drainBatchesForOneNode`).
    fn drain(&mut self, candidates: &[Candidate]) -> (ProduceRequest, Few<InFlightBatch>) {
        let leader = candidates[0].leader;
        let first = self.drain_from.remove(&leader).map_or(0, |from| {
            candidates.iter().position(|c| (c.topic, c.partition) >= from).unwrap_or(0)
        });
        let keeps_order = self.config.max_in_flight_requests_per_connection == 1
            || self.config.client.is(Trait::OneBatchInFlight);
        let mut topics: Few<TopicData> = Few::new();
        let mut batches = Few::with_capacity(candidates.len());
        let mut bytes = 0;
        for &candidate in candidates[first..].iter().chain(&candidates[..first]) {
            let key = (candidate.topic, candidate.partition);
            if let Some(transactions) = &self.transactions {
                let partition =
                    self.accumulator.topic_partition(candidate.topic, candidate.partition);
                if !transactions.may_send_to(&partition) {
                    continue;
                }
            }
            let first = self.accumulator.first_batch(candidate);
            if self
                .idempotence
                .as_ref()
                .is_some_and(|idempotence| !idempotence.may_drain(key, first.producer))
            {
                continue;
            }
            bytes += first.bytes();
            if bytes > self.config.max_request_size && !batches.is_empty() {
                self.drain_from.insert(leader, key);
                break;
            }
            let is_first_time = first.producer.is_none();
            let count = first.ids.len();
            let idempotence = self.idempotence.as_mut().filter(|_| is_first_time);
            let producer = idempotence.map(|idempotence| idempotence.assign(key, count));
            let (mut batch, records) = self.accumulator.drain(candidate, keeps_order, producer);
            let restated =
                std::mem::take(&mut batch.was_reassigned) && (batch.attempts > 0 || batch.is_split);
            KafkaMark::SplitBatchRenumbered.hit_if(restated && batch.attempts == 0);
            let data = PartitionData { index: batch.partition, records: Some(records) };
            let id = self.metadata.topic_id(self.accumulator.topic_name(batch.topic));
            self.attempts.push(Attempt::Sent {
                partition: self.accumulator.topic_partition(batch.topic, batch.partition),
                topic_id: id,
                crc: batch.crc(),
                ids: batch.ids.clone(),
                number: batch.attempts + 1,
                broker: leader,
                maybe_appended: batch.maybe_appended,
                restated,
            });
            let name = self.accumulator.topic_name(batch.topic);
            match topics.iter_mut().find(|t| t.topic == *name) {
                Some(topic) => topic.partitions.push(data),
                None => {
                    let partitions = Few::from_buf([data]);
                    topics.push(TopicData { topic: name.clone(), id, partitions });
                }
            }
            let (topic, partition, crc) = (batch.topic, batch.partition, batch.crc());
            batches.push(InFlightBatch {
                leader,
                topic,
                topic_id: id,
                partition,
                crc,
                batch: Sent::Pending(batch),
            });
        }
        let timeout_ms = millis_of(self.config.request_timeout);
        let transactional_id = self.transactions.as_ref().map(|transactions| transactions.id());
        (
            ProduceRequest { transactional_id, acks: self.config.acks.code(), timeout_ms, topics },
            batches,
        )
    }

    fn complete(&mut self, now: Time, completions: &mut Vec<Completion<Tag>>) {
        self.metadata.note_disconnects(now, &self.rpc);
        for completion in completions.drain(..) {
            match completion.tag {
                Tag::Metadata => self.metadata.on_response(now, completion.result, &mut self.rpc),
                Tag::Produce(request) => self.on_produce_response(now, request, completion.result),
                Tag::InitProducerId => self.on_init_response(now, completion.result),
                Tag::Transaction(call) => {
                    self.on_transaction_response(now, call, completion.result)
                }
            }
        }
    }

    fn on_init_response(&mut self, now: Time, result: Result<Reply, RpcError>) {
        let Some(idempotence) = &mut self.idempotence else { return };
        if let Some(error) = idempotence.on_init_response(now, result) {
            self.fail_all(error);
        }
    }

    fn take_in_flight(&mut self, request: u64) -> Option<Few<InFlightBatch>> {
        let at = self.in_flight.iter().position(|(number, _)| *number == request)?;
        self.in_flight.remove(at).map(|(_, batches)| batches)
    }

    fn on_produce_response(&mut self, now: Time, request: u64, result: Result<Reply, RpcError>) {
        let Some(batches) = self.take_in_flight(request) else { return };
        let reply = match result {
            Ok(_) if self.config.acks == Acks::Zero => {
                for b in batches {
                    self.complete_batch(b, None);
                }
                return;
            }
            Ok(reply) => reply.decode_produce().map_err(|_| RpcError::Disconnected { sent: true }),
            Err(error) => Err(error),
        };
        match reply {
            Ok(response) => self.on_produced(now, batches, &response),
            Err(error) => {
                let code = match error {
                    RpcError::TimedOut { .. } => ErrorCode::RequestTimedOut,
                    RpcError::Disconnected { .. } => ErrorCode::NetworkException,
                    RpcError::UnsupportedVersion => ErrorCode::UnsupportedVersion,
                };
                let rejection =
                    Rejection { code, maybe_appended: error.maybe_processed(), log_start: -1 };
                for batch in batches {
                    self.on_batch_error(now, batch, rejection);
                }
            }
        }
    }

    fn on_produced(&mut self, now: Time, batches: Few<InFlightBatch>, response: &ProduceResponse) {
        for in_flight in batches {
            let topic = in_flight.topic;
            let of_partition =
                response_for(response, self.accumulator.topic_name(topic), &in_flight);
            match of_partition.map(|a| (a.error, a)) {
                Some((None, of_partition)) => {
                    self.complete_batch(in_flight, Some(of_partition.base_offset))
                }
                Some((Some(code), of_partition)) => {
                    self.learn_leader(topic, of_partition, response);
                    let maybe_appended = may_have_appended(code, self.config.acks);
                    let rejection =
                        Rejection { code, maybe_appended, log_start: of_partition.log_start.0 };
                    self.on_batch_error(now, in_flight, rejection);
                }
                // The response omits the partition, so the outcome is unknown.
                None => {
                    let code = ErrorCode::UnknownServerError;
                    self.on_batch_error(
                        now,
                        in_flight,
                        Rejection { code, maybe_appended: true, log_start: -1 },
                    );
                }
            }
        }
    }

    /// Adopts the current leader that an error response names (KIP-951).
    fn learn_leader(
        &mut self,
        topic: usize,
        of_partition: &PartitionResponse,
        response: &ProduceResponse,
    ) {
        let (leader, epoch) =
            of_partition.current_leader.unwrap_or((BrokerId::NONE, LeaderEpoch::NONE));
        let endpoint = response.node_endpoints.iter().find(|e| e.node_id.0 == leader.0);
        let address = endpoint
            .and_then(|e| Some(HostPort::new(e.host.as_str(), u16::try_from(e.port).ok()?)));
        let topic = self.accumulator.topic_name(topic);
        self.metadata.update_leadership(
            topic,
            of_partition.index,
            leader,
            epoch,
            address,
            &mut self.rpc,
        );
    }

    /// Reports the records of an acknowledged batch. `base_offset` is `None` under acks=0, and for
    /// a duplicate that the broker recognized only by its sequence.
    fn complete_batch(&mut self, in_flight: InFlightBatch, base_offset: Option<Offset>) {
        let InFlightBatch { leader: _, topic, topic_id: _, partition, crc: _, batch } = in_flight;
        self.accumulator.unmute(topic, partition);
        let sequences = match &batch {
            Sent::Pending(batch) => batch.producer.map(|producer| (producer, batch.ids.len())),
            // Kafka counts an expired batch as acknowledged too.
            Sent::Expired(sequences) => *sequences,
        };
        if let (Some(idempotence), Some((producer, records))) = (&mut self.idempotence, sequences) {
            idempotence.complete((topic, partition), producer, records);
        }
        let Sent::Pending(batch) = batch else { return };
        let mut offset = base_offset.filter(|&o| o >= Offset::ZERO);
        self.accumulator.deallocate(&batch);
        self.report_batch(&batch, || {
            let outcome = Outcome::Ok { offset };
            offset = offset.map(|o| o + 1);
            outcome
        });
    }

    /// Retries a batch or fails it (`Sender.completeBatch`, `canRetry`).
    fn on_batch_error(&mut self, now: Time, in_flight: InFlightBatch, rejection: Rejection) {
        let InFlightBatch { leader, topic, topic_id, partition, crc, batch } = in_flight;
        let Rejection { code, maybe_appended, log_start } = rejection;
        self.was_unknown |= code == ErrorCode::UnknownProducerId;
        self.accumulator.unmute(topic, partition);
        if is_invalid_metadata(code) {
            self.metadata.request_update();
        }
        let Sent::Pending(mut batch) = batch else { return };
        batch.maybe_appended |= maybe_appended;
        // The defect forgets that an earlier attempt may be in the log.
        if batch.maybe_appended != maybe_appended
            && self.config.defects.has(Defect::RetryForgetsAttempts)
        {
            batch.maybe_appended = maybe_appended;
        }
        if code == ErrorCode::MessageTooLarge && batch.ids.len() > 1 {
            self.note_failed_attempt(&batch, crc, code);
            return self.split(&batch);
        }
        let has_moved = is_invalid_metadata(code)
            && !matches!(code, ErrorCode::NetworkException | ErrorCode::KafkaStorageError);
        let is_counted = !has_moved || self.config.client.retry_counts != RetryCounts::MaybeWritten;
        let has_attempts = batch.retries_used < self.config.retries || !is_counted;
        batch.retries_used += u32::from(is_counted);
        let may_retry = has_attempts && !batch.is_expired(now, self.config.delivery_timeout);
        let key = (topic, partition);
        let can_retry = may_retry
            && match (&mut self.idempotence, batch.producer) {
                (Some(idempotence), Some(producer)) => {
                    idempotence.can_retry(key, producer, batch.was_reassigned, code, log_start >= 0)
                }
                (None | Some(_), _) => code.is_retriable(),
            };
        if can_retry {
            self.note_failed_attempt(&batch, crc, code);
            batch.last_failure = Some((leader, code));
            return self.accumulator.reenqueue(now, batch);
        }
        if code == ErrorCode::DuplicateSequenceNumber {
            // The batch is in the log, but the broker no longer knows its offset.
            let batch = Sent::Pending(batch);
            return self.complete_batch(
                InFlightBatch { leader, topic, topic_id, partition, crc, batch },
                None,
            );
        }
        if let (Some(idempotence), Some(producer)) = (&mut self.idempotence, batch.producer) {
            idempotence.fail_batch(key, producer, Some(code), has_attempts);
        }
        if code.is_retriable() {
            self.assert_exhausted(&batch, batch.retries_used - u32::from(is_counted));
        }
        self.fail_transaction(ClientError::Broker(code));
        self.fail_batch(batch, ClientError::Broker(code));
    }

    fn note_failed_attempt(&mut self, batch: &ProducerBatch, crc: u32, code: ErrorCode) {
        self.attempts.push(Attempt::Failed {
            partition: self.accumulator.topic_partition(batch.topic, batch.partition),
            crc,
            number: batch.attempts + 1,
            error: ClientError::Broker(code),
        });
    }

    /// Splits an oversized batch, regardless of its attempts so far (KIP-126,
    /// `Sender.completeBatch`).
    fn split(&mut self, batch: &ProducerBatch) {
        let parts = self.accumulator.split(batch);
        if let (Some(idempotence), Some(producer)) = (&mut self.idempotence, batch.producer) {
            idempotence.split((batch.topic, batch.partition), producer, &parts);
        }
        self.accumulator.deallocate(batch);
    }

    /// Fails the batches older than `delivery.timeout.ms`. An in-flight batch may still be
    /// appended.
    fn expire(&mut self, now: Time) {
        if self.next_expiry_at.is_none_or(|at| at > now) {
            return;
        }
        let timeout = self.config.delivery_timeout;
        let mut expired = Vec::new();
        let mut next: Option<Time> = None;
        for in_flight in self.in_flight.iter_mut().flat_map(|(_, batches)| batches) {
            let Sent::Pending(batch) = &in_flight.batch else { continue };
            if !batch.is_expired(now, timeout) {
                let at = batch.created + timeout;
                next = Some(next.map_or(at, |n| n.min(at)));
                continue;
            }
            let sequences = batch.producer.map(|producer| (producer, batch.ids.len()));
            if let Sent::Pending(mut batch) =
                std::mem::replace(&mut in_flight.batch, Sent::Expired(sequences))
            {
                batch.maybe_appended = true;
                expired.push(batch);
            }
        }
        let queued = self.accumulator.expired(now, timeout, &mut expired);
        self.next_expiry_at = Time::earliest([next, queued]);
        assert!(self.next_expiry_at.is_none_or(|at| at > now), "what is due has expired");
        for batch in expired {
            self.abandon(batch, ClientError::Timeout);
        }
    }

    /// Fails a batch for which no broker has given a final response.
    fn abandon(&mut self, batch: ProducerBatch, error: ClientError) {
        self.assert_exhausted(&batch, batch.retries_used);
        if let (Some(idempotence), Some(producer)) = (&mut self.idempotence, batch.producer) {
            let key = (batch.topic, batch.partition);
            idempotence.fail_batch(key, producer, None, false);
            if batch.attempts > 0 {
                idempotence.mark_unresolved(key, producer, batch.ids.len());
            }
        }
        self.fail_transaction(error);
        self.fail_batch(batch, error);
    }

    fn fail_batch(&mut self, batch: ProducerBatch, error: ClientError) {
        self.accumulator.deallocate(&batch);
        let outcome = Outcome::failed(error, batch.maybe_appended);
        self.report_batch(&batch, || outcome);
    }

    /// A batch is about to fail, although another attempt might succeed (KIP-91).
    fn assert_exhausted(&self, batch: &ProducerBatch, retries: u32) {
        let is_late = batch.created + self.config.delivery_timeout <= self.world.now();
        assert!(
            is_late || retries >= self.config.retries,
            "a producer retries until delivery.timeout.ms is over"
        );
    }

    fn report_batch(&mut self, batch: &ProducerBatch, mut outcome: impl FnMut() -> Outcome) {
        let partition = self.accumulator.topic_partition(batch.topic, batch.partition);
        assert!(self.pending >= batch.ids.len(), "each record is reported once");
        self.pending -= batch.ids.len();
        let report = |&id| DeliveryReport { id, partition: Some(partition), outcome: outcome() };
        self.reports.extend(batch.ids.iter().map(report));
    }

    /// Reports a record that has failed before a partition was chosen.
    fn fail_record(&mut self, id: RecordId, error: ClientError) {
        assert!(self.pending > 0, "each record is reported once");
        self.pending -= 1;
        self.reports.push(DeliveryReport {
            id,
            partition: None,
            outcome: Outcome::Failed { error },
        });
    }
}

/// The error of an attempt that was not acknowledged.
#[derive(Clone, Copy)]
struct Rejection {
    code: ErrorCode,
    /// The attempt may be in the log.
    maybe_appended: bool,
    /// The partition's log start offset, if the response names it; -1 otherwise.
    log_start: i64,
}

/// Finds a batch's response by topic id or by name, depending on the request version.
fn response_for<'a>(
    response: &'a ProduceResponse,
    name: &TopicName,
    batch: &InFlightBatch,
) -> Option<&'a PartitionResponse> {
    let is_it = |topic: &&TopicResponse| match topic.id.is_nil() {
        true => topic.topic == *name,
        false => topic.id == batch.topic_id,
    };
    response.topics.iter().find(is_it)?.partitions.iter().find(|p| p.index == batch.partition)
}
