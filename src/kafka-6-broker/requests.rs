//! Dispatch: which API in which versions, and who handles it (`KafkaApis.handle`, `ApiVersionManager`).

use bytes::Bytes;
use faultline_protocol::fetch::FetchRequest;
use faultline_protocol::produce::ProduceRequest;
use faultline_protocol::wire::RequestFrame;
use faultline_server::{Node, ReplyTo};
use faultline_world::{ConnId, Endpoint, Time};
use kafka_protocol::messages::{
    AddRaftVoterRequest, AlterClientQuotasRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest,
    AlterReplicaLogDirsRequest, ApiKey, CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeClientQuotasRequest, DescribeClusterRequest, DescribeConfigsRequest,
    DescribeLogDirsRequest, DescribeQuorumRequest, DescribeTopicPartitionsRequest, ElectLeadersRequest,
    FindCoordinatorRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest, ListConfigResourcesRequest,
    ListOffsetsRequest, ListPartitionReassignmentsRequest, MetadataRequest, OffsetForLeaderEpochRequest,
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::Request;

use super::{Broker, quotas};

/// APIs that we serve: key, lowest and highest version.
const SERVED: [(ApiKey, i16, i16); 61] = [
    (ApiKey::Produce, 3, 13),
    (ApiKey::Fetch, 4, 18),
    (ApiKey::ListOffsets, 1, 11),
    (ApiKey::Metadata, 0, 13),
    (ApiKey::OffsetCommit, 2, 10),
    (ApiKey::OffsetFetch, 1, 10),
    (ApiKey::FindCoordinator, 0, 6),
    (ApiKey::JoinGroup, 0, 9),
    (ApiKey::Heartbeat, 0, 4),
    (ApiKey::LeaveGroup, 0, 5),
    (ApiKey::SyncGroup, 0, 5),
    (ApiKey::DescribeGroups, 0, 6),
    (ApiKey::ListGroups, 0, 5),
    (ApiKey::SaslHandshake, 0, 1),
    (ApiKey::ApiVersions, 0, 5),
    (ApiKey::CreateTopics, 2, 7),
    (ApiKey::DeleteTopics, 1, 6),
    (ApiKey::DeleteRecords, 0, 2),
    (ApiKey::InitProducerId, 0, 5),
    (ApiKey::OffsetForLeaderEpoch, 2, 4),
    (ApiKey::AddPartitionsToTxn, 0, 5),
    (ApiKey::AddOffsetsToTxn, 0, 4),
    (ApiKey::EndTxn, 0, 5),
    (ApiKey::WriteTxnMarkers, 1, 2),
    (ApiKey::TxnOffsetCommit, 0, 6),
    (ApiKey::DescribeAcls, 1, 3),
    (ApiKey::CreateAcls, 1, 3),
    (ApiKey::DeleteAcls, 1, 3),
    (ApiKey::DescribeConfigs, 1, 4),
    (ApiKey::AlterConfigs, 0, 2),
    (ApiKey::AlterReplicaLogDirs, 1, 2),
    (ApiKey::DescribeLogDirs, 1, 5),
    (ApiKey::SaslAuthenticate, 0, 2),
    (ApiKey::CreatePartitions, 0, 3),
    (ApiKey::CreateDelegationToken, 1, 3),
    (ApiKey::RenewDelegationToken, 1, 2),
    (ApiKey::ExpireDelegationToken, 1, 2),
    (ApiKey::DescribeDelegationToken, 1, 3),
    (ApiKey::DeleteGroups, 0, 3),
    (ApiKey::ElectLeaders, 0, 2),
    (ApiKey::IncrementalAlterConfigs, 0, 1),
    (ApiKey::AlterPartitionReassignments, 0, 1),
    (ApiKey::ListPartitionReassignments, 0, 0),
    (ApiKey::OffsetDelete, 0, 0),
    (ApiKey::DescribeClientQuotas, 0, 1),
    (ApiKey::AlterClientQuotas, 0, 1),
    (ApiKey::DescribeUserScramCredentials, 0, 0),
    (ApiKey::AlterUserScramCredentials, 0, 0),
    (ApiKey::DescribeQuorum, 0, 2),
    (ApiKey::UpdateFeatures, 0, 2),
    (ApiKey::DescribeCluster, 0, 2),
    (ApiKey::DescribeProducers, 0, 0),
    (ApiKey::UnregisterBroker, 0, 0),
    (ApiKey::DescribeTransactions, 0, 0),
    (ApiKey::ListTransactions, 0, 2),
    (ApiKey::ConsumerGroupHeartbeat, 0, 1),
    (ApiKey::ConsumerGroupDescribe, 0, 1),
    (ApiKey::ListConfigResources, 0, 1),
    (ApiKey::DescribeTopicPartitions, 0, 0),
    (ApiKey::AddRaftVoter, 0, 1),
    (ApiKey::RemoveRaftVoter, 0, 0),
];

impl Broker {
    /// Handles one request; its connection is muted until it is answered. Whatever cannot be understood costs
    /// the connection, and nothing else.
    pub(super) fn handle_request(&mut self, now: Time, conn: ConnId, frame: Bytes, net: &mut Endpoint) {
        let Ok(request) = RequestFrame::decode(frame) else {
            return self.connections.close(conn, net);
        };
        let to = ReplyTo { conn, correlation_id: request.correlation_id, api_version: request.api_version };
        if self.has_quotas() || self.client_observer.is_some() {
            self.connections.set_client(conn, (request.client_id().unwrap_or_default(), request.frame.len()));
        }
        let Some(key) = faultline_server::api_of(&SERVED, &request) else { return self.connections.close(conn, net) };
        self.connections.work_for(Some(conn));
        self.dispatch(now, key, to, &request, net);
        self.connections.work_for(None);
    }

    fn dispatch(&mut self, now: Time, key: ApiKey, to: ReplyTo, request: &RequestFrame, net: &mut Endpoint) {
        match key {
            ApiKey::Produce => match ProduceRequest::decode(&request.frame, request.body_at, request.api_version) {
                Ok(body) => self.handle_produce(now, to, body, net),
                Err(_) => self.connections.close(to.conn, net),
            },
            ApiKey::Fetch => match FetchRequest::decode(&request.frame, request.body_at, request.api_version) {
                Ok(body) => self.handle_fetch(now, to, body, net),
                Err(_) => self.connections.close(to.conn, net),
            },
            ApiKey::ListOffsets => {
                if let Some(body) = self.decode::<ListOffsetsRequest>(to, request, net) {
                    self.handle_list_offsets(now, to, &body, net);
                }
            }
            ApiKey::OffsetForLeaderEpoch => {
                if let Some(body) = self.decode::<OffsetForLeaderEpochRequest>(to, request, net) {
                    self.handle_offset_for_leader_epoch(to, &body, net);
                }
            }
            ApiKey::Metadata => {
                if let Some(body) = self.decode::<MetadataRequest>(to, request, net) {
                    self.handle_metadata(now, to, &body, net);
                }
            }
            ApiKey::DescribeCluster => {
                if let Some(body) = self.decode::<DescribeClusterRequest>(to, request, net) {
                    self.handle_describe_cluster(to, &body, net);
                }
            }
            ApiKey::DescribeConfigs => {
                if let Some(body) = self.decode::<DescribeConfigsRequest>(to, request, net) {
                    let response = self.node().describe_configs(&body, self.identity());
                    self.connections.respond::<DescribeConfigsRequest>(to, &response, net);
                }
            }
            ApiKey::DescribeLogDirs => {
                if let Some(body) = self.decode::<DescribeLogDirsRequest>(to, request, net) {
                    self.handle_describe_log_dirs(to, &body, net);
                }
            }
            ApiKey::DeleteRecords => {
                if let Some(body) = self.decode::<DeleteRecordsRequest>(to, request, net) {
                    self.handle_delete_records(now, to, &body, net);
                }
            }
            ApiKey::InitProducerId => {
                if let Some(body) = self.decode::<InitProducerIdRequest>(to, request, net) {
                    self.handle_init_producer_id(now, to, &body, net);
                }
            }
            ApiKey::CreateTopics => self.forward::<CreateTopicsRequest>(now, to, request, net),
            ApiKey::DeleteTopics => self.forward::<DeleteTopicsRequest>(now, to, request, net),
            ApiKey::CreatePartitions => self.forward::<CreatePartitionsRequest>(now, to, request, net),
            ApiKey::AlterConfigs => self.forward::<AlterConfigsRequest>(now, to, request, net),
            ApiKey::IncrementalAlterConfigs => self.forward::<IncrementalAlterConfigsRequest>(now, to, request, net),
            ApiKey::AlterPartitionReassignments => {
                self.forward::<AlterPartitionReassignmentsRequest>(now, to, request, net);
            }
            ApiKey::ListPartitionReassignments => {
                self.forward::<ListPartitionReassignmentsRequest>(now, to, request, net);
            }
            ApiKey::ElectLeaders => self.forward::<ElectLeadersRequest>(now, to, request, net),
            ApiKey::UpdateFeatures => self.forward::<UpdateFeaturesRequest>(now, to, request, net),
            ApiKey::UnregisterBroker => self.forward::<UnregisterBrokerRequest>(now, to, request, net),
            ApiKey::DescribeQuorum => self.forward::<DescribeQuorumRequest>(now, to, request, net),
            ApiKey::AddRaftVoter => self.forward::<AddRaftVoterRequest>(now, to, request, net),
            ApiKey::RemoveRaftVoter => self.forward::<RemoveRaftVoterRequest>(now, to, request, net),
            ApiKey::AlterClientQuotas => self.forward::<AlterClientQuotasRequest>(now, to, request, net),
            ApiKey::DescribeClientQuotas => {
                if let Some(body) = self.decode::<DescribeClientQuotasRequest>(to, request, net) {
                    let response = quotas::describe(&self.env.image.client_quotas, &body);
                    self.connections.respond::<DescribeClientQuotasRequest>(to, &response, net);
                }
            }
            ApiKey::DescribeTopicPartitions => {
                if let Some(body) = self.decode::<DescribeTopicPartitionsRequest>(to, request, net) {
                    self.handle_describe_topic_partitions(to, &body, net);
                }
            }
            ApiKey::ListConfigResources => {
                if let Some(body) = self.decode::<ListConfigResourcesRequest>(to, request, net) {
                    let response = self.node().list_config_resources(&body, to.api_version);
                    self.connections.respond::<ListConfigResourcesRequest>(to, &response, net);
                }
            }
            ApiKey::AlterReplicaLogDirs => {
                if let Some(body) = self.decode::<AlterReplicaLogDirsRequest>(to, request, net) {
                    self.handle_alter_replica_log_dirs(to, &body, net);
                }
            }
            ApiKey::ApiVersions => match self.node().api_versions(request) {
                Ok(response) => self.connections.respond_with(to, response.into(), net),
                Err(_) => self.connections.close(to.conn, net),
            },
            ApiKey::FindCoordinator => {
                if let Some(body) = self.decode::<FindCoordinatorRequest>(to, request, net) {
                    self.handle_find_coordinator(now, to, &body, net);
                }
            }
            other => {
                let is_handled = self.handle_group_request(now, other, to, request, net)
                    || self.handle_security_request(other, to, request, net)
                    || self.handle_transaction_request(now, other, to, request, net);
                if !is_handled {
                    self.connections.close(to.conn, net);
                }
            }
        }
    }

    pub(super) fn node(&self) -> Node<'_> {
        let (cluster_id, id) = (&self.options.cluster_id, self.options.id);
        Node { served: &SERVED, cluster_id, id, image: &self.env.image, config: &self.file_config }
    }

    /// The settings that are no part of its `BrokerConfig`.
    fn identity(&self) -> Vec<(&'static str, String)> {
        let options = &self.options;
        let dirs = options.log_dirs.iter().map(|dir| self.world.disk().volume(dir).path);
        let is_combined = options.controllers.iter().any(|(id, _)| *id == options.id);
        let mut identity = faultline_server::identity(options.id, &options.controllers);
        identity.extend([
            ("process.roles", if is_combined { "broker,controller" } else { "broker" }.to_owned()),
            ("listeners", format!("PLAINTEXT://{}:{}", options.listen.host, options.listen.port)),
            ("log.dirs", dirs.collect::<Vec<_>>().join(",")),
        ]);
        identity.extend(options.rack.clone().map(|rack| ("broker.rack", rack)));
        identity
    }

    pub(super) fn decode<R: Request>(&mut self, to: ReplyTo, request: &RequestFrame, net: &mut Endpoint) -> Option<R> {
        let body = request.body::<R>();
        if body.is_err() {
            self.connections.close(to.conn, net);
        }
        body.ok()
    }
}
