//! Requests about transactions, taken apart for the coordinator, and its responses (`KafkaApis`).

use std::collections::BTreeSet;

use faultline_coordinator::{TopicAndPartition, TransactionRequest, TransactionResponse};
use faultline_log::batch::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID};
use faultline_protocol::ErrorCode;
use faultline_protocol::coordinators::{BUMPS_EPOCH, partition_for};
use faultline_protocol::markers::WriteMarkers;
use faultline_protocol::wire::{RequestFrame, message_of};
use faultline_server::ReplyTo;
use faultline_world::{Endpoint, Time};
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey,
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::{Adding, Waiting};
use crate::Broker;

/// From these versions on a request may be answered PRODUCER_FENCED; INVALID_PRODUCER_EPOCH before.
const INIT_KNOWS_FENCED: i16 = 4;
const OTHERS_KNOW_FENCED: i16 = 2;
/// From this version on AddPartitionsToTxn is sent by brokers, and names several transactions.
const ADD_IS_FROM_BROKERS: i16 = 4;
/// From this version on an EndTxn gives the producer a new epoch.
const END_BUMPS_EPOCH: i16 = 5;

impl Broker {
    /// Handles a request about transactions; false if `key` is none.
    pub(crate) fn handle_transaction_request(
        &mut self,
        now: Time,
        key: ApiKey,
        to: ReplyTo,
        frame: &RequestFrame,
        net: &mut Endpoint,
    ) -> bool {
        match key {
            ApiKey::AddPartitionsToTxn => {
                if let Some(body) = self.decode::<AddPartitionsToTxnRequest>(to, frame, net) {
                    self.handle_add_partitions(now, to, body, net);
                }
            }
            ApiKey::AddOffsetsToTxn => {
                if let Some(body) = self.decode::<AddOffsetsToTxnRequest>(to, frame, net) {
                    let partition = partition_for(&body.group_id.0, self.offsets_partitions());
                    let request = TransactionRequest::Add {
                        transactional_id: body.transactional_id.0,
                        producer: (body.producer_id.0, body.producer_epoch),
                        partitions: [(
                            StrBytes::from_static_str(faultline_protocol::coordinators::OFFSETS_TOPIC),
                            partition,
                        )]
                        .into(),
                        client_version: 0,
                    };
                    self.ask_transaction_coordinator(now, &request, Waiting::AddOffsets(to), net);
                }
            }
            ApiKey::EndTxn => {
                if let Some(body) = self.decode::<EndTxnRequest>(to, frame, net) {
                    let request = TransactionRequest::End {
                        transactional_id: body.transactional_id.0,
                        producer: (body.producer_id.0, body.producer_epoch),
                        is_commit: body.committed,
                        client_version: if to.api_version >= END_BUMPS_EPOCH { BUMPS_EPOCH } else { 0 },
                    };
                    self.ask_transaction_coordinator(now, &request, Waiting::End(to), net);
                }
            }
            ApiKey::WriteTxnMarkers => match WriteMarkers::decode(&frame.frame, frame.body_at, frame.api_version) {
                Ok(request) => self.handle_write_markers(now, to, &request, net),
                Err(_) => self.connections.close(to.conn, net),
            },
            ApiKey::ListTransactions => {
                if let Some(body) = self.decode::<ListTransactionsRequest>(to, frame, net) {
                    let wall_ms = self.world.wall_clock_ms();
                    let response = self.background.transactions.coordinator.list(&body, wall_ms);
                    self.connections.respond::<ListTransactionsRequest>(to, &response, net);
                }
            }
            ApiKey::DescribeTransactions => {
                if let Some(body) = self.decode::<DescribeTransactionsRequest>(to, frame, net) {
                    let partitions = self.transaction_partitions();
                    let coordinator = &mut self.background.transactions.coordinator;
                    let described = body.transactional_ids.iter();
                    let described = described.map(|id| coordinator.describe(partition_for(id, partitions), &id.0));
                    let response = DescribeTransactionsResponse::default().with_transaction_states(described.collect());
                    self.connections.respond::<DescribeTransactionsRequest>(to, &response, net);
                }
            }
            ApiKey::DescribeProducers => {
                if let Some(body) = self.decode::<DescribeProducersRequest>(to, frame, net) {
                    self.handle_describe_producers(to, &body, net);
                }
            }
            _ => return false,
        }
        true
    }

    /// InitProducerId with a transactional id. `expected`: the producer's id and epoch, if it has them.
    pub(crate) fn begin_transactional_producer(
        &mut self,
        now: Time,
        to: ReplyTo,
        request: &InitProducerIdRequest,
        expected: Option<(i64, i16)>,
        net: &mut Endpoint,
    ) {
        let transactional_id = request.transactional_id.clone().unwrap_or_default().0;
        // Two-phase commit (KIP-939) is off by default in 4.4.
        if request.enable_2_pc || request.keep_prepared_txn {
            let error = match request.enable_2_pc {
                true => ErrorCode::TransactionalIdAuthorizationFailed,
                false => ErrorCode::UnsupportedVersion,
            };
            return self.respond_transaction(Waiting::Begin(to), Err(error), net);
        }
        let timeout_ms = request.transaction_timeout_ms;
        let request = TransactionRequest::Begin { transactional_id, timeout_ms, expected };
        self.ask_transaction_coordinator(now, &request, Waiting::Begin(to), net);
    }

    fn ask_transaction_coordinator(
        &mut self,
        now: Time,
        request: &TransactionRequest,
        waiting: Waiting,
        net: &mut Endpoint,
    ) {
        let partition = partition_for(request.transactional_id(), self.transaction_partitions());
        let ticket = self.background.transactions.ticket(waiting);
        self.coordinate_transactions(now, net, |coordinator, moment, logs| {
            coordinator.handle(moment, partition, request, ticket, logs);
        });
    }

    pub(super) fn respond_transaction(&mut self, waiting: Waiting, outcome: TransactionResponse, net: &mut Endpoint) {
        let in_version = |to: ReplyTo, knows_fenced: i16| {
            outcome.map_err(|error| match error {
                ErrorCode::ProducerFenced if to.api_version < knows_fenced => ErrorCode::InvalidProducerEpoch,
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
                self.connections.respond::<InitProducerIdRequest>(to, &response, net);
            }
            Waiting::AddOffsets(to) => {
                let error_code = code(in_version(to, OTHERS_KNOW_FENCED));
                let response = AddOffsetsToTxnResponse::default().with_error_code(error_code);
                self.connections.respond::<AddOffsetsToTxnRequest>(to, &response, net);
            }
            Waiting::End(to) => {
                let mut response = EndTxnResponse::default().with_error_code(code(in_version(to, OTHERS_KNOW_FENCED)));
                if to.api_version >= END_BUMPS_EPOCH {
                    response = response.with_producer_id(producer_id.into()).with_producer_epoch(epoch);
                }
                self.connections.respond::<EndTxnRequest>(to, &response, net);
            }
            Waiting::Add(id, at) => {
                let Some(adding) = self.background.transactions.adding.get_mut(&id) else { return };
                let error_code = code(in_version(adding.to, OTHERS_KNOW_FENCED));
                let topics = &mut adding.results[at].topic_results;
                let partitions = topics.iter_mut().flat_map(|topic| &mut topic.results_by_partition);
                partitions.for_each(|partition| partition.partition_error_code = error_code);
                adding.outstanding -= 1;
                self.respond_added(id, net);
            }
        }
    }

    fn handle_add_partitions(
        &mut self,
        now: Time,
        to: ReplyTo,
        request: AddPartitionsToTxnRequest,
        net: &mut Endpoint,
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
        let id = self.background.transactions.last_ticket;
        let outstanding = transactions.len();
        let results = transactions.iter().map(|transaction| {
            let topics = transaction.topics.iter().map(|topic| results_of(topic, |_| 0)).collect();
            let result = AddPartitionsToTxnResult::default().with_topic_results(topics);
            result.with_transactional_id(transaction.transactional_id.clone())
        });
        let adding = Adding { to, results: results.collect(), outstanding };
        self.background.transactions.adding.insert(id, adding);
        for (at, transaction) in transactions.into_iter().enumerate() {
            self.add_partitions(now, (id, at), transaction, net);
        }
        self.respond_added(id, net);
    }

    /// One transaction of a request. If one of its partitions does not exist none is added.
    fn add_partitions(
        &mut self,
        now: Time,
        (id, at): (u64, usize),
        transaction: AddPartitionsToTxnTransaction,
        net: &mut Endpoint,
    ) {
        let image = &self.env.image;
        let exists = |topic: &AddPartitionsToTxnTopic, index: i32| {
            image.topic(topic.name.as_str()).is_some_and(|topic| topic.partitions.contains_key(&index))
        };
        let all_exist =
            transaction.topics.iter().all(|topic| topic.partitions.iter().all(|index| exists(topic, *index)));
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
            transaction.topics.iter().map(|topic| results_of(topic, |index| code(topic, index))).collect()
        } else if transaction.verify_only {
            let of = partition_for(&transaction.transactional_id, self.transaction_partitions());
            let transactional_id = &transaction.transactional_id.0;
            let coordinator = &mut self.background.transactions.coordinator;
            let verified = coordinator.verify(of, transactional_id, producer, &partitions);
            let code = |topic: &AddPartitionsToTxnTopic, index: i32| match &verified {
                Err(error) => error.code(),
                Ok(errors) => {
                    let at = partitions.iter().position(|(name, at)| *name == topic.name.0 && *at == index);
                    at.and_then(|at| errors[at]).map_or(0, |error| error.code())
                }
            };
            transaction.topics.iter().map(|topic| results_of(topic, |index| code(topic, index))).collect()
        } else {
            let client_version = match self.background.transactions.adding[&id].to.api_version {
                ADD_IS_FROM_BROKERS.. => BUMPS_EPOCH,
                _ => 0,
            };
            let partitions: BTreeSet<TopicAndPartition> = partitions.into_iter().collect();
            let transactional_id = transaction.transactional_id.0;
            let request = TransactionRequest::Add { transactional_id, producer, partitions, client_version };
            return self.ask_transaction_coordinator(now, &request, Waiting::Add(id, at), net);
        };
        if let Some(adding) = self.background.transactions.adding.get_mut(&id) {
            adding.results[at].topic_results = results;
            adding.outstanding -= 1;
        }
    }

    /// Answers an AddPartitionsToTxn request once nothing of it is pending.
    fn respond_added(&mut self, id: u64, net: &mut Endpoint) {
        let adding = &mut self.background.transactions.adding;
        if adding.get(&id).is_none_or(|adding| adding.outstanding > 0) {
            return;
        }
        let Some(Adding { to, mut results, .. }) = adding.remove(&id) else { return };
        let response = AddPartitionsToTxnResponse::default();
        let response = match to.api_version {
            ADD_IS_FROM_BROKERS.. => response.with_results_by_transaction(results),
            _ => response.with_results_by_topic_v3_and_below(results.pop().unwrap_or_default().topic_results),
        };
        self.connections.respond::<AddPartitionsToTxnRequest>(to, &response, net);
    }

    /// `KafkaApis.handleDescribeProducersRequest`: of any replica, whether it leads or not.
    fn handle_describe_producers(&mut self, to: ReplyTo, request: &DescribeProducersRequest, net: &mut Endpoint) {
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let id = self.env.image.topic_ids.get(topic.name.as_str()).copied();
            let unknown = id.is_none().then(|| StrBytes::from_string(message_of(ErrorCode::UnknownTopicOrPartition)));
            let described = topic.partition_indexes.iter().map(|&index| {
                let response =
                    PartitionResponse::default().with_partition_index(index).with_error_message(unknown.clone());
                let key = self.known_partition(id.map(|id| (id, index)));
                let partition = key.and_then(|key| self.partitions.get(&key).ok_or_else(|| self.why_not_here(key)));
                match partition {
                    Ok(hosted) => {
                        let producers = hosted.partition.log().producers().iter().map(|(id, producer)| {
                            ProducerState::default()
                                .with_producer_id(id.into())
                                .with_producer_epoch(i32::from(producer.epoch))
                                .with_last_sequence(producer.batches.back().map_or(-1, |batch| batch.last_sequence))
                                .with_last_timestamp(producer.last_timestamp)
                                .with_coordinator_epoch(producer.coordinator_epoch)
                                .with_current_txn_start_offset(producer.transaction.map_or(-1, |first| first.0))
                        });
                        response.with_active_producers(producers.collect())
                    }
                    Err(error) => response.with_error_code(error.code()),
                }
            });
            topics.push(TopicResponse::default().with_name(topic.name.clone()).with_partitions(described.collect()));
        }
        let response = DescribeProducersResponse::default().with_topics(topics);
        self.connections.respond::<DescribeProducersRequest>(to, &response, net);
    }
}

fn results_of(topic: &AddPartitionsToTxnTopic, code: impl Fn(i32) -> i16) -> AddPartitionsToTxnTopicResult {
    let result = |index: &i32| {
        let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(*index);
        result.with_partition_error_code(code(*index))
    };
    let results = topic.partitions.iter().map(result).collect();
    AddPartitionsToTxnTopicResult::default().with_name(topic.name.clone()).with_results_by_partition(results)
}
