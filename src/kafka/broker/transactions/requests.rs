//! Decodes requests about transactions for the coordinator, and encodes its responses
//! (`KafkaApis`).

use std::collections::BTreeSet;

use faultline_coordinator::{TopicAndPartition, TransactionRequest, TransactionResponse};
use faultline_log::batch::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID};
use faultline_protocol::ErrorCode;
use faultline_protocol::coordinators::{BUMPS_EPOCH, OFFSETS_TOPIC, partition_for};
use faultline_protocol::wire::message_of;
use faultline_server::ReplyTo;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, ApiKey, DescribeProducersRequest, DescribeProducersResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, EndTxnRequest, EndTxnResponse,
    InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::{Adding, Transactions, Waiting};
use crate::apis::{Incoming, Malformed};
use crate::context::Host;
use crate::groups::Groups;

/// From these versions on, a response may say PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH.
const INIT_KNOWS_FENCED: i16 = 4;
const OTHERS_KNOW_FENCED: i16 = 2;
/// From this version on, AddPartitionsToTxn is sent by brokers, and names several transactions.
const ADD_IS_FROM_BROKERS: i16 = 4;
/// From this version on, an EndTxn gives the producer a new epoch.
const END_BUMPS_EPOCH: i16 = 5;

impl Transactions {
    /// Handles a request about transactions. Returns false for any other API.
    pub fn handle_request(
        &mut self,
        host: &mut Host<'_>,
        groups: &Groups,
        incoming: &Incoming,
    ) -> Result<bool, Malformed> {
        let &Incoming { key, to, ref frame } = incoming;
        match key {
            ApiKey::InitProducerId => self.handle_init_producer_id(host, to, &frame.body()?),
            ApiKey::AddPartitionsToTxn => self.handle_add_partitions(host, to, frame.body()?),
            ApiKey::AddOffsetsToTxn => {
                let body: AddOffsetsToTxnRequest = frame.body()?;
                let partition = partition_for(&body.group_id.0, groups.offsets_partitions(host.cx));
                let request = TransactionRequest::Add {
                    transactional_id: body.transactional_id.0,
                    producer: (body.producer_id.0, body.producer_epoch),
                    partitions: [(StrBytes::from_static_str(OFFSETS_TOPIC), partition)].into(),
                    client_version: 0,
                };
                self.ask_coordinator(host, &request, Waiting::AddOffsets(to));
            }
            ApiKey::EndTxn => {
                let body: EndTxnRequest = frame.body()?;
                let request = TransactionRequest::End {
                    transactional_id: body.transactional_id.0,
                    producer: (body.producer_id.0, body.producer_epoch),
                    is_commit: body.committed,
                    client_version: if to.api_version >= END_BUMPS_EPOCH { BUMPS_EPOCH } else { 0 },
                };
                self.ask_coordinator(host, &request, Waiting::End(to));
            }
            ApiKey::ListTransactions => {
                let body: ListTransactionsRequest = frame.body()?;
                let wall_ms = host.cx.world.wall_clock_ms();
                let response = self.coordinator.list(&body, wall_ms);
                host.respond::<ListTransactionsRequest>(to, &response);
            }
            ApiKey::DescribeTransactions => {
                let body: DescribeTransactionsRequest = frame.body()?;
                let partitions = self.transaction_partitions(host);
                let coordinator = &mut self.coordinator;
                let described = body.transactional_ids.iter();
                let described =
                    described.map(|id| coordinator.describe(partition_for(id, partitions), &id.0));
                let response = DescribeTransactionsResponse::default()
                    .with_transaction_states(described.collect());
                host.respond::<DescribeTransactionsRequest>(to, &response);
            }
            ApiKey::DescribeProducers => handle_describe_producers(host, to, &frame.body()?),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// A producer without a transactional id always gets a new id. It gets
    /// COORDINATOR_LOAD_IN_PROGRESS while the broker waits for a block of ids, which the first
    /// producer triggers.
    fn handle_init_producer_id(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        request: &InitProducerIdRequest,
    ) {
        let had_id = request.producer_id.0 != NO_PRODUCER_ID;
        if had_id != (request.producer_epoch != NO_PRODUCER_EPOCH) {
            return self.respond(host, Waiting::Begin(to), Err(ErrorCode::InvalidRequest));
        }
        let Some(transactional_id) = request.transactional_id.clone().map(|id| id.0) else {
            let (id, wants_block) = host.controller.forwarding.producer_ids.generate(host.cx.now);
            if wants_block {
                host.controller.forwarding.allocate_producer_ids(host.cx, host.net);
            }
            let producer = id.map(|id| (id, 0)).ok_or(ErrorCode::CoordinatorLoadInProgress);
            return self.respond(host, Waiting::Begin(to), producer);
        };
        let expected = had_id.then_some((request.producer_id.0, request.producer_epoch));
        // Two-phase commit (KIP-939) is off by default in 4.4.
        if request.enable_2_pc || request.keep_prepared_txn {
            let error = match request.enable_2_pc {
                true => ErrorCode::TransactionalIdAuthorizationFailed,
                false => ErrorCode::UnsupportedVersion,
            };
            return self.respond(host, Waiting::Begin(to), Err(error));
        }
        let timeout_ms = request.transaction_timeout_ms;
        let request = TransactionRequest::Begin { transactional_id, timeout_ms, expected };
        self.ask_coordinator(host, &request, Waiting::Begin(to));
    }

    fn ask_coordinator(
        &mut self,
        host: &mut Host<'_>,
        request: &TransactionRequest,
        waiting: Waiting,
    ) {
        let partition =
            partition_for(request.transactional_id(), self.transaction_partitions(host));
        let ticket = self.ticket(waiting);
        self.coordinate(host, |coordinator, moment, logs| {
            coordinator.handle(moment, partition, request, ticket, logs);
        });
    }

    pub(super) fn respond(
        &mut self,
        host: &mut Host<'_>,
        waiting: Waiting,
        outcome: TransactionResponse,
    ) {
        let in_version = |to: ReplyTo, knows_fenced: i16| {
            outcome.map_err(|error| match error {
                ErrorCode::ProducerFenced if to.api_version < knows_fenced => {
                    ErrorCode::InvalidProducerEpoch
                }
                error => error,
            })
        };
        let code = |outcome: TransactionResponse| outcome.err().map_or(0, |error| error.code());
        let (producer_id, epoch) = outcome.unwrap_or((NO_PRODUCER_ID, NO_PRODUCER_EPOCH));
        match waiting {
            Waiting::Begin(to) => {
                let response = InitProducerIdResponse::default()
                    .with_error_code(code(in_version(to, INIT_KNOWS_FENCED)))
                    .with_producer_id(producer_id.into())
                    .with_producer_epoch(epoch);
                host.respond::<InitProducerIdRequest>(to, &response);
            }
            Waiting::AddOffsets(to) => {
                let error_code = code(in_version(to, OTHERS_KNOW_FENCED));
                let response = AddOffsetsToTxnResponse::default().with_error_code(error_code);
                host.respond::<AddOffsetsToTxnRequest>(to, &response);
            }
            Waiting::End(to) => {
                let mut response = EndTxnResponse::default()
                    .with_error_code(code(in_version(to, OTHERS_KNOW_FENCED)));
                if to.api_version >= END_BUMPS_EPOCH {
                    response =
                        response.with_producer_id(producer_id.into()).with_producer_epoch(epoch);
                }
                host.respond::<EndTxnRequest>(to, &response);
            }
            Waiting::Add(id, at) => {
                let Some(adding) = self.adding.get_mut(&id) else { return };
                let error_code = code(in_version(adding.to, OTHERS_KNOW_FENCED));
                let topics = &mut adding.results[at].topic_results;
                let partitions =
                    topics.iter_mut().flat_map(|topic| &mut topic.results_by_partition);
                for partition in partitions {
                    partition.partition_error_code = error_code;
                }
                adding.outstanding -= 1;
                self.respond_added(host, id);
            }
        }
    }

    fn handle_add_partitions(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        request: AddPartitionsToTxnRequest,
    ) {
        let transactions = match to.api_version {
            ADD_IS_FROM_BROKERS.. => request.transactions,
            _ => vec![
                AddPartitionsToTxnTransaction::default()
                    .with_transactional_id(request.v3_and_below_transactional_id)
                    .with_producer_id(request.v3_and_below_producer_id)
                    .with_producer_epoch(request.v3_and_below_producer_epoch)
                    .with_topics(request.v3_and_below_topics),
            ],
        };
        let id = self.last_ticket;
        let outstanding = transactions.len();
        let results = transactions.iter().map(|transaction| {
            let topics = transaction.topics.iter().map(|topic| results_of(topic, |_| 0)).collect();
            let result = AddPartitionsToTxnResult::default().with_topic_results(topics);
            result.with_transactional_id(transaction.transactional_id.clone())
        });
        let adding = Adding { to, results: results.collect(), outstanding };
        self.adding.insert(id, adding);
        for (at, transaction) in transactions.into_iter().enumerate() {
            self.add_partitions(host, id, at, transaction);
        }
        self.respond_added(host, id);
    }

    /// Handles one transaction of a request. If one of its partitions does not exist, none is
    /// added.
    fn add_partitions(
        &mut self,
        host: &mut Host<'_>,
        id: u64,
        at: usize,
        transaction: AddPartitionsToTxnTransaction,
    ) {
        let image = &host.cx.env.image;
        let exists = |topic: &AddPartitionsToTxnTopic, index: i32| {
            image
                .topic(topic.name.as_str())
                .is_some_and(|topic| topic.partitions.contains_key(&index))
        };
        let all_exist = transaction
            .topics
            .iter()
            .all(|topic| topic.partitions.iter().all(|index| exists(topic, *index)));
        let producer = (transaction.producer_id.0, transaction.producer_epoch);
        let partitions = transaction
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.name.0.clone(), *index)));
        let partitions: Vec<TopicAndPartition> = partitions.collect();
        let results = if !all_exist {
            let code = |topic: &AddPartitionsToTxnTopic, index| match exists(topic, index) {
                true => ErrorCode::OperationNotAttempted.code(),
                false => ErrorCode::UnknownTopicOrPartition.code(),
            };
            transaction
                .topics
                .iter()
                .map(|topic| results_of(topic, |index| code(topic, index)))
                .collect()
        } else if transaction.verify_only {
            let of =
                partition_for(&transaction.transactional_id, self.transaction_partitions(host));
            let transactional_id = &transaction.transactional_id.0;
            let verified = self.coordinate(host, |coordinator, _, _| {
                coordinator.verify(of, transactional_id, producer, &partitions)
            });
            let code = |topic: &AddPartitionsToTxnTopic, index: i32| match &verified {
                Err(error) => error.code(),
                Ok(errors) => {
                    let at = partitions
                        .iter()
                        .position(|(name, at)| *name == topic.name.0 && *at == index);
                    at.and_then(|at| errors[at]).map_or(0, |error| error.code())
                }
            };
            transaction
                .topics
                .iter()
                .map(|topic| results_of(topic, |index| code(topic, index)))
                .collect()
        } else {
            let client_version = match self.adding[&id].to.api_version {
                ADD_IS_FROM_BROKERS.. => BUMPS_EPOCH,
                _ => 0,
            };
            let partitions: BTreeSet<TopicAndPartition> = partitions.into_iter().collect();
            let transactional_id = transaction.transactional_id.0;
            let request =
                TransactionRequest::Add { transactional_id, producer, partitions, client_version };
            return self.ask_coordinator(host, &request, Waiting::Add(id, at));
        };
        if let Some(adding) = self.adding.get_mut(&id) {
            adding.results[at].topic_results = results;
            adding.outstanding -= 1;
        }
    }

    /// Responds to an AddPartitionsToTxn request once all its transactions are done.
    fn respond_added(&mut self, host: &mut Host<'_>, id: u64) {
        let adding = &mut self.adding;
        if adding.get(&id).is_none_or(|adding| adding.outstanding > 0) {
            return;
        }
        let Some(Adding { to, mut results, .. }) = adding.remove(&id) else { return };
        let response = AddPartitionsToTxnResponse::default();
        let response = match to.api_version {
            ADD_IS_FROM_BROKERS.. => response.with_results_by_transaction(results),
            _ => response.with_results_by_topic_v3_and_below(
                results.pop().unwrap_or_default().topic_results,
            ),
        };
        host.respond::<AddPartitionsToTxnRequest>(to, &response);
    }
}

/// Followers respond as well as leaders (`KafkaApis.handleDescribeProducersRequest`).
fn handle_describe_producers(host: &mut Host<'_>, to: ReplyTo, request: &DescribeProducersRequest) {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let id = host.cx.env.image.topic_ids.get(topic.name.as_str()).copied();
        let unknown = id
            .is_none()
            .then(|| StrBytes::from_string(message_of(ErrorCode::UnknownTopicOrPartition)));
        let described = topic.partition_indexes.iter().map(|&index| {
            let response = PartitionResponse::default()
                .with_partition_index(index)
                .with_error_message(unknown.clone());
            match host.replicas.partition_by_name(host.cx, &topic.name, index) {
                Ok(partition) => {
                    let producers = partition.log().producers().iter().map(|(id, producer)| {
                        ProducerState::default()
                            .with_producer_id(id.into())
                            .with_producer_epoch(i32::from(producer.epoch))
                            .with_last_sequence(
                                producer.batches.back().map_or(-1, |batch| batch.last_sequence),
                            )
                            .with_last_timestamp(producer.last_timestamp)
                            .with_coordinator_epoch(producer.coordinator_epoch)
                            .with_current_txn_start_offset(
                                producer.transaction.map_or(-1, |first| first.0),
                            )
                    });
                    response.with_active_producers(producers.collect())
                }
                Err(error) => response.with_error_code(error.code()),
            }
        });
        topics.push(
            TopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(described.collect()),
        );
    }
    let response = DescribeProducersResponse::default().with_topics(topics);
    host.respond::<DescribeProducersRequest>(to, &response);
}

fn results_of(
    topic: &AddPartitionsToTxnTopic,
    code: impl Fn(i32) -> i16,
) -> AddPartitionsToTxnTopicResult {
    let result = |index: &i32| {
        let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(*index);
        result.with_partition_error_code(code(*index))
    };
    let results = topic.partitions.iter().map(result).collect();
    AddPartitionsToTxnTopicResult::default()
        .with_name(topic.name.clone())
        .with_results_by_partition(results)
}
