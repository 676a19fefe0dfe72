//! Encodes the requests that this controller sends to other controllers, and decodes the responses.

use std::time::Duration;

use faultline_protocol::rpc::{Reply, RpcClient, RpcConfig, idle_limit};
use faultline_protocol::{BrokerId, ErrorCode, LeaderEpoch, ReplicaKey, Voter};
use faultline_world::{Endpoint, World};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest,
    FetchRequest as LibraryFetchRequest, FetchSnapshotRequest, UpdateRaftVoterRequest, VoteRequest,
    begin_quorum_epoch_request, end_quorum_epoch_request, fetch_snapshot_request,
    fetch_snapshot_response, update_raft_voter_request, vote_request,
};
use kafka_protocol::protocol::StrBytes;

use super::{PeerRequest, metadata_topic};
use crate::quorum::{Outgoing, Request, RequestBody, Response};
use crate::{Controller, ControllerConfig, METADATA_TOPIC_ID, known_broker};

/// `KafkaRaftClient.MAX_FETCH_WAIT_MS`
const FETCH_WAIT_MAX_MS: i32 = 500;
/// `KafkaRaftClient.MAX_FETCH_SIZE_BYTES`
const FETCH_BYTES_MAX: i32 = 8 * 1024 * 1024;
/// The raft client's reconnect backoff (`KafkaRaftManager.buildNetworkClient`).
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

/// Prepares the connections to the other controllers.
pub(crate) fn peers(world: &World, config: &ControllerConfig) -> RpcClient<PeerRequest> {
    let rpc_config = RpcConfig {
        client_id: StrBytes::from_string(format!("raft-client-{}", config.node_id)),
        reconnect_backoff: RECONNECT_BACKOFF,
        reconnect_backoff_max: RECONNECT_BACKOFF,
        connection_setup_timeout: config.broker.socket_connection_setup_timeout,
        connection_setup_timeout_max: config.broker.socket_connection_setup_timeout_max,
        max_idle: idle_limit(config.broker.connections_max_idle_ms),
        versions_timeout: None,
        survives_timeouts: false,
    };
    let mut rpc = RpcClient::new(rpc_config, world.rng("raft-client"));
    for (_, address) in config.controllers.iter().filter(|(id, _)| *id != config.node_id) {
        rpc.peer(address);
    }
    rpc
}

impl Controller {
    /// Encodes a request of the quorum, and sends it.
    #[expect(clippy::too_many_lines, reason = "a table with one arm for each kind of request")]
    pub(crate) fn send(&mut self, outgoing: Outgoing, net: &mut Endpoint) {
        let Outgoing { to, id, request: Request { from, to_directory, epoch, body } } = outgoing;
        let ReplicaKey { id: from, directory } = from;
        // Without an address, the request times out.
        let Some(address) = self.address_of(to).cloned() else { return };
        let now = self.world.now();
        let peer = self.peers.peer(&address);
        let rpc = &mut self.peers;
        let timeout = self.config.broker.quorum.request_timeout;
        let call = |api| PeerRequest { to, id, api };

        match body {
            RequestBody::ApiVersions => rpc.send(
                now,
                peer,
                2,
                &ApiVersionsRequest::default(),
                timeout,
                call(ApiKey::ApiVersions),
                net,
            ),
            RequestBody::UpdateVoter { endpoint } => {
                let listener = update_raft_voter_request::Listener::default()
                    .with_name(StrBytes::from_static_str(Voter::LISTENER))
                    .with_host(StrBytes::from_string(endpoint.host))
                    .with_port(endpoint.port);
                let versions = update_raft_voter_request::KRaftVersionFeature::default()
                    .with_min_supported_version(Voter::KRAFT_VERSIONS.0)
                    .with_max_supported_version(Voter::KRAFT_VERSIONS.1);
                let body = UpdateRaftVoterRequest::default()
                    .with_cluster_id(Some(StrBytes::from_string(self.config.cluster_id.clone())))
                    .with_current_leader_epoch(epoch.0)
                    .with_voter_id(from.0)
                    .with_voter_directory_id(directory)
                    .with_listeners(vec![listener])
                    .with_k_raft_version_feature(versions);
                rpc.send(now, peer, 0, &body, timeout, call(ApiKey::UpdateRaftVoter), net);
            }
            RequestBody::Vote { log, is_pre_vote } => {
                let partition = vote_request::PartitionData::default()
                    .with_replica_epoch(epoch.0)
                    .with_replica_id(from.0.into())
                    .with_replica_directory_id(directory)
                    .with_voter_directory_id(to_directory)
                    .with_last_offset_epoch(log.epoch.0)
                    .with_last_offset(log.offset.0)
                    .with_pre_vote(is_pre_vote);
                let topic = vote_request::TopicData::default()
                    .with_topic_name(metadata_topic())
                    .with_partitions(vec![partition]);
                let body =
                    VoteRequest::default().with_voter_id(to.0.into()).with_topics(vec![topic]);
                rpc.send(now, peer, 2, &body, timeout, call(ApiKey::Vote), net);
            }
            RequestBody::BeginQuorumEpoch => {
                let partition = begin_quorum_epoch_request::PartitionData::default()
                    .with_voter_directory_id(to_directory)
                    .with_leader_id(from.0.into())
                    .with_leader_epoch(epoch.0);
                let topic = begin_quorum_epoch_request::TopicData::default()
                    .with_topic_name(metadata_topic())
                    .with_partitions(vec![partition]);
                let body = BeginQuorumEpochRequest::default()
                    .with_voter_id(to.0.into())
                    .with_topics(vec![topic]);
                rpc.send(now, peer, 1, &body, timeout, call(ApiKey::BeginQuorumEpoch), net);
            }
            RequestBody::EndQuorumEpoch { successors } => {
                let candidate = |id: BrokerId| {
                    end_quorum_epoch_request::ReplicaInfo::default().with_candidate_id(id.0.into())
                };
                let partition = end_quorum_epoch_request::PartitionData::default()
                    .with_leader_id(from.0.into())
                    .with_leader_epoch(epoch.0)
                    .with_preferred_candidates(successors.into_iter().map(candidate).collect());
                let topic = end_quorum_epoch_request::TopicData::default()
                    .with_topic_name(metadata_topic())
                    .with_partitions(vec![partition]);
                let body = EndQuorumEpochRequest::default().with_topics(vec![topic]);
                rpc.send(now, peer, 1, &body, timeout, call(ApiKey::EndQuorumEpoch), net);
            }
            RequestBody::Fetch { log, high_watermark } => {
                let partition = FetchPartition::default()
                    .with_replica_directory_id(directory)
                    .with_current_leader_epoch(epoch.0)
                    .with_fetch_offset(log.offset.0)
                    .with_last_fetched_epoch(log.epoch.0)
                    .with_high_watermark(high_watermark.0);
                let topic = FetchTopic::default()
                    .with_topic_id(METADATA_TOPIC_ID)
                    .with_partitions(vec![partition]);
                let body = LibraryFetchRequest::default()
                    .with_replica_state(ReplicaState::default().with_replica_id(from.0.into()))
                    .with_max_wait_ms(FETCH_WAIT_MAX_MS)
                    .with_max_bytes(FETCH_BYTES_MAX)
                    .with_topics(vec![topic]);
                rpc.send(now, peer, 18, &body, timeout, call(ApiKey::Fetch), net);
            }
            RequestBody::FetchSnapshot { snapshot, position } => {
                let id = fetch_snapshot_request::SnapshotId::default()
                    .with_end_offset(snapshot.offset.0)
                    .with_epoch(snapshot.epoch.0);
                let partition = fetch_snapshot_request::PartitionSnapshot::default()
                    .with_replica_directory_id(directory)
                    .with_current_leader_epoch(epoch.0)
                    .with_snapshot_id(id)
                    .with_position(i64::try_from(position).unwrap_or(i64::MAX));
                let topic = fetch_snapshot_request::TopicSnapshot::default()
                    .with_name(metadata_topic())
                    .with_partitions(vec![partition]);
                let body = FetchSnapshotRequest::default()
                    .with_replica_id(from.0.into())
                    .with_max_bytes(FETCH_BYTES_MAX)
                    .with_topics(vec![topic]);
                rpc.send(now, peer, 1, &body, timeout, call(ApiKey::FetchSnapshot), net);
            }
        }
    }
}

/// The payload of a response.
pub(super) enum Content {
    Nothing,
    Log(PartitionData),
    Snapshot(fetch_snapshot_response::PartitionSnapshot),
}

/// Returns a response's common fields and payload, or `None` if it is malformed or rejects the
/// whole request.
pub(super) fn decode(api: ApiKey, reply: &Reply) -> Option<(Response, Content)> {
    Some(match api {
        ApiKey::ApiVersions => {
            let body = reply.decode::<ApiVersionsRequest>().ok()?;
            (common_fields(body.error_code, -1, -1), Content::Nothing)
        }
        ApiKey::UpdateRaftVoter => {
            let body = reply.decode::<UpdateRaftVoterRequest>().ok()?;
            let leader = body.current_leader;
            let response = common_fields(body.error_code, leader.leader_id.0, leader.leader_epoch);
            (response, Content::Nothing)
        }
        ApiKey::Vote => {
            let body = reply.decode::<VoteRequest>().ok()?;
            let partition = body.topics.first()?.partitions.first()?;
            let response =
                common_fields(partition.error_code, partition.leader_id.0, partition.leader_epoch);
            (Response { vote_granted: partition.vote_granted, ..response }, Content::Nothing)
        }
        ApiKey::BeginQuorumEpoch => {
            let body = reply.decode::<BeginQuorumEpochRequest>().ok()?;
            let partition = body.topics.first()?.partitions.first()?;
            let response =
                common_fields(partition.error_code, partition.leader_id.0, partition.leader_epoch);
            (response, Content::Nothing)
        }
        ApiKey::EndQuorumEpoch => {
            let body = reply.decode::<EndQuorumEpochRequest>().ok()?;
            let partition = body.topics.first()?.partitions.first()?;
            let response =
                common_fields(partition.error_code, partition.leader_id.0, partition.leader_epoch);
            (response, Content::Nothing)
        }
        ApiKey::FetchSnapshot => {
            let body = reply.decode::<FetchSnapshotRequest>().ok()?;
            let partition = body.topics.into_iter().next()?.partitions.into_iter().next()?;
            let leader = &partition.current_leader;
            let response =
                common_fields(partition.error_code, leader.leader_id.0, leader.leader_epoch);
            (response, Content::Snapshot(partition))
        }
        _ => {
            let body = reply.decode::<LibraryFetchRequest>().ok()?;
            let partition = body.responses.into_iter().next()?.partitions.into_iter().next()?;
            let leader = &partition.current_leader;
            let response =
                common_fields(partition.error_code, leader.leader_id.0, leader.leader_epoch);
            (response, Content::Log(partition))
        }
    })
}

fn common_fields(error: i16, leader: i32, epoch: i32) -> Response {
    Response {
        error: ErrorCode::try_from_code(error),
        epoch: LeaderEpoch(epoch),
        leader: known_broker(BrokerId(leader)),
        vote_granted: false,
    }
}
