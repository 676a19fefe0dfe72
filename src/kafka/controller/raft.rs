//! The I/O half of `KafkaRaftClient`. It carries the requests of the [`quorum`](crate::quorum) to
//! and from other controllers, and serves fetches of the metadata log.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use faultline_protocol::detail::{Detail, RaftStep};
use faultline_protocol::fetch::{FetchResponse, FetchedTopic, PartitionResponse};
use faultline_protocol::mark::KafkaMark;
use faultline_protocol::observe::{Observation, QuorumEvent};
use faultline_protocol::rpc::{Completion, Reply, RpcClient, RpcConfig, idle_limit};
use faultline_protocol::wire::{RequestFrame, encode_response};
use faultline_protocol::{BrokerId, ErrorCode, Few, LeaderEpoch, Offset, ReplicaKey, Voter};
use faultline_world::{BytesList, ConnId, Endpoint, Event, Time, World};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::{
    FetchableTopicResponse, LeaderIdAndEpoch, PartitionData, SnapshotId,
};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, BeginQuorumEpochRequest, BeginQuorumEpochResponse,
    EndQuorumEpochRequest, EndQuorumEpochResponse, FetchRequest as LibraryFetchRequest,
    FetchResponse as LibraryFetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, TopicName,
    UpdateRaftVoterRequest, VoteRequest, VoteResponse, begin_quorum_epoch_request,
    begin_quorum_epoch_response, end_quorum_epoch_request, end_quorum_epoch_response,
    fetch_snapshot_request, fetch_snapshot_response, update_raft_voter_request, vote_request,
    vote_response,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::metadata_log::{Fetched, LoggedRecord, SnapshotPiece};
use super::{
    Controller, ControllerConfig, METADATA_TOPIC, METADATA_TOPIC_ID, MetadataRecord, ParkedFetch,
    ServeError, Served, features,
};
use crate::quorum::{LogEnd, Outgoing, Request, RequestBody, Response};

/// `KafkaRaftClient.MAX_FETCH_WAIT_MS`
const FETCH_WAIT_MAX_MS: i32 = 500;
/// `KafkaRaftClient.MAX_FETCH_SIZE_BYTES`
const FETCH_BYTES_MAX: i32 = 8 * 1024 * 1024;
/// The raft client's reconnect backoff (`KafkaRaftManager.buildNetworkClient`).
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
/// An offset that is not known.
const UNKNOWN: Offset = Offset(-1);
const INVALID: i16 = ErrorCode::InvalidRequest.code();

pub(super) fn metadata_topic() -> TopicName {
    TopicName(StrBytes::from_static_str(METADATA_TOPIC))
}

/// A request in flight.
pub(super) struct Call {
    to: BrokerId,
    id: u64,
    api: ApiKey,
}

/// Prepares the connections to the other controllers.
pub(super) fn peers(world: &World, config: &ControllerConfig) -> RpcClient<Call> {
    let rpc_config = RpcConfig {
        client_id: StrBytes::from_string(format!("raft-client-{}", config.node_id)),
        reconnect_backoff: RECONNECT_BACKOFF,
        reconnect_backoff_max: RECONNECT_BACKOFF,
        connection_setup_timeout: config.broker.socket_connection_setup_timeout,
        connection_setup_timeout_max: config.broker.socket_connection_setup_timeout_max,
        max_idle: idle_limit(config.broker.connections_max_idle_ms),
        discover_versions: false,
    };
    let mut rpc = RpcClient::new(rpc_config, world.rng("raft-client"));
    for (_, address) in config.controllers.iter().filter(|(id, _)| *id != config.node_id) {
        rpc.peer(address);
    }
    rpc
}

impl Controller {
    pub(super) fn send(&mut self, outgoing: Outgoing, net: &mut Endpoint) {
        let Outgoing { to, id, request: Request { from, to_directory, epoch, body } } = outgoing;
        let ReplicaKey { id: from, directory } = from;
        // Without an address, the request times out.
        let Some(address) = self.address_of(to).cloned() else { return };
        let (now, peer) = (self.world.now(), self.peers.peer(&address));
        let (rpc, timeout) = (&mut self.peers, self.config.broker.quorum.request_timeout);
        let call = |api| Call { to, id, api };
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

/// The parameters of a Fetch of the metadata log.
#[derive(Clone, Copy, Debug)]
pub(super) struct MetadataFetch {
    /// The version in which the response is encoded.
    version: i16,
    correlation_id: i32,
    topic_id: Uuid,
    replica: ReplicaKey,
    offset: Offset,
    /// [`LeaderEpoch::NONE`] matches any epoch.
    leader_epoch: LeaderEpoch,
    last_fetched_epoch: LeaderEpoch,
    /// The high watermark that the fetcher knows. Before version 18 it is absent and reads as the
    /// maximum.
    high_watermark: Offset,
    max_wait_ms: i32,
}

impl MetadataFetch {
    /// Returns `None` unless the request is for the metadata partition alone
    /// (`RaftUtil.hasValidTopicPartition`).
    fn read(request: &LibraryFetchRequest, frame: &RequestFrame) -> Option<MetadataFetch> {
        let api_version = frame.api_version;
        let [topic] = request.topics.as_slice() else { return None };
        let [partition] = topic.partitions.as_slice() else { return None };
        let is_metadata = if api_version >= 13 {
            topic.topic_id == METADATA_TOPIC_ID
        } else {
            topic.topic.as_str() == METADATA_TOPIC
        };
        let replica =
            if api_version >= 15 { request.replica_state.replica_id } else { request.replica_id };
        let replica =
            ReplicaKey { id: BrokerId(replica.0), directory: partition.replica_directory_id };
        (is_metadata && partition.partition == 0).then_some(MetadataFetch {
            version: api_version.min(FETCH_RESPONSE_VERSION),
            correlation_id: frame.correlation_id,
            topic_id: topic.topic_id,
            replica,
            offset: Offset(partition.fetch_offset),
            leader_epoch: LeaderEpoch(partition.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
            high_watermark: Offset(partition.high_watermark),
            max_wait_ms: request.max_wait_ms,
        })
    }

    /// Controllers store the log, so they can truncate records that are never committed.
    fn stores_log(&self) -> bool {
        !self.replica.directory.is_nil()
    }

    fn is_invalid(&self) -> bool {
        self.max_wait_ms < 0
            || self.offset < Offset::ZERO
            || self.last_fetched_epoch < LeaderEpoch::NONE
            || self.leader_epoch != LeaderEpoch::NONE && self.last_fetched_epoch > self.leader_epoch
    }

    /// Returns whether the fetcher has something to read. Brokers get only committed records.
    /// Controllers also get uncommitted records and a higher high watermark (KIP-1166).
    pub fn has_data(&self, log_end: Offset, high_watermark: Offset) -> bool {
        if self.stores_log() {
            self.offset < log_end || self.high_watermark < high_watermark
        } else {
            self.offset < high_watermark
        }
    }
}

/// Responses to Fetch have not changed since this version.
const FETCH_RESPONSE_VERSION: i16 = 16;

impl Controller {
    /// Persists the election state before any message reveals it, because a vote must not be given
    /// twice.
    pub(super) fn store_election(&mut self) -> io::Result<()> {
        self.log.store_election(self.quorum.election(), self.quorum.voters())?;
        self.observe_standing();
        Ok(())
    }

    /// Polls the quorum, and takes over or steps down as the active controller.
    pub(super) fn poll_quorum(&mut self, now: Time, net: &mut Endpoint) -> io::Result<()> {
        self.observe_standing();
        let outgoing = self.quorum.poll(now, self.log.end());
        self.store_election()?;
        if !self.quorum.is_leader() {
            self.step_down(now, net);
        } else if self.log.end().epoch < self.quorum.epoch() {
            self.begin_epoch(now)?;
        }
        self.follow_change(now, net)?;
        for request in outgoing {
            self.send_after_disk(request, net);
        }
        Ok(())
    }

    /// Appends the epoch's first record, which commits those of earlier epochs. Kafka's is a
    /// LeaderChangeMessage.
    pub(super) fn begin_epoch(&mut self, now: Time) -> io::Result<()> {
        self.is_elected = true;
        let LogEnd { epoch: last_epoch, offset: log_end } = self.log.end();
        self.observe_quorum(
            now,
            QuorumEvent::Elected { leader_epoch: self.quorum.epoch(), log_end, last_epoch },
        );
        let is_level =
            |(.., record): &LoggedRecord| matches!(record, MetadataRecord::FeatureLevel { .. });
        let records = if self.state.image.features.is_empty()
            && !self.uncommitted.iter().any(is_level)
        {
            // This is a new cluster (`ActivationRecordsGenerator`).
            let formatted = self
                .log
                .bootstrap()?
                .map(|snapshot| snapshot.records)
                .filter(|records| !records.is_empty());
            let levels = formatted.unwrap_or_else(|| features::initial_levels(&self.config.broker));
            features::with_elr_safety(&self.state, levels)
        } else {
            vec![MetadataRecord::NoOp]
        };
        self.append_in_epoch(records)?;
        self.lead_voters(now)
    }

    fn step_down(&mut self, now: Time, net: &mut Endpoint) {
        if std::mem::take(&mut self.is_elected) {
            KafkaMark::DeposedBeforeActive.hit_if(!self.is_active);
            self.observe_quorum(now, QuorumEvent::Deposed { leader_epoch: self.quorum.epoch() });
            self.is_active = false;
            (self.balance_at, self.elect_unclean_at) = (None, None);
            // The records of these responses may or may not be committed later.
            for deferred in std::mem::take(&mut self.deferred) {
                self.reject(deferred.conn, net);
            }
        }
        self.resume_waiting();
        if !self.fetches.is_empty() {
            self.complete_fetches(net, |_| true);
        }
    }

    pub(super) fn vote(&mut self, now: Time, frame: &RequestFrame) -> Result<Served, ServeError> {
        let request: VoteRequest = frame.body()?;
        let Some(asked) = request.topics.first().and_then(|topic| topic.partitions.first()) else {
            return Served::with::<VoteRequest>(
                frame,
                &VoteResponse::default().with_error_code(INVALID),
            );
        };
        let log = LogEnd::new(asked.last_offset_epoch, asked.last_offset);
        let from =
            ReplicaKey { id: BrokerId(asked.replica_id.0), directory: asked.replica_directory_id };
        let body = RequestBody::Vote { log, is_pre_vote: asked.pre_vote };
        let (to_directory, epoch) = (asked.voter_directory_id, LeaderEpoch(asked.replica_epoch));
        let response = self.receive_from(now, Request { from, to_directory, epoch, body })?;
        let partition = vote_response::PartitionData::default()
            .with_error_code(response.error_code())
            .with_leader_id(response.leader_id().into())
            .with_leader_epoch(response.epoch.0)
            .with_vote_granted(response.vote_granted);
        let topic = vote_response::TopicData::default()
            .with_topic_name(request.topics[0].topic_name.clone())
            .with_partitions(vec![partition]);
        Served::with::<VoteRequest>(frame, &VoteResponse::default().with_topics(vec![topic]))
    }

    pub(super) fn begin_quorum_epoch(
        &mut self,
        now: Time,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let (request, empty) =
            (frame.body::<BeginQuorumEpochRequest>()?, BeginQuorumEpochResponse::default());
        let Some(asked) = request.topics.first().and_then(|topic| topic.partitions.first()) else {
            return Served::with::<BeginQuorumEpochRequest>(frame, &empty.with_error_code(INVALID));
        };
        let from = ReplicaKey { id: BrokerId(asked.leader_id.0), directory: Uuid::nil() };
        let (to_directory, epoch) = (asked.voter_directory_id, LeaderEpoch(asked.leader_epoch));
        let response = self.receive_from(
            now,
            Request { from, to_directory, epoch, body: RequestBody::BeginQuorumEpoch },
        )?;
        let partition = begin_quorum_epoch_response::PartitionData::default()
            .with_error_code(response.error_code())
            .with_leader_id(response.leader_id().into())
            .with_leader_epoch(response.epoch.0);
        let topic = begin_quorum_epoch_response::TopicData::default()
            .with_topic_name(request.topics[0].topic_name.clone())
            .with_partitions(vec![partition]);
        Served::with::<BeginQuorumEpochRequest>(frame, &empty.with_topics(vec![topic]))
    }

    pub(super) fn end_quorum_epoch(
        &mut self,
        now: Time,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let (request, empty) =
            (frame.body::<EndQuorumEpochRequest>()?, EndQuorumEpochResponse::default());
        let Some(asked) = request.topics.first().and_then(|topic| topic.partitions.first()) else {
            return Served::with::<EndQuorumEpochRequest>(frame, &empty.with_error_code(INVALID));
        };
        let candidates = asked.preferred_candidates.iter().map(|c| BrokerId(c.candidate_id.0));
        let successors = asked.preferred_successors.iter().copied().map(BrokerId);
        let body =
            RequestBody::EndQuorumEpoch { successors: successors.chain(candidates).collect() };
        let from = ReplicaKey { id: BrokerId(asked.leader_id.0), directory: Uuid::nil() };
        let epoch = LeaderEpoch(asked.leader_epoch);
        let response =
            self.receive_from(now, Request { from, to_directory: Uuid::nil(), epoch, body })?;
        let partition = end_quorum_epoch_response::PartitionData::default()
            .with_error_code(response.error_code())
            .with_leader_id(response.leader_id().into())
            .with_leader_epoch(response.epoch.0);
        let topic = end_quorum_epoch_response::TopicData::default()
            .with_topic_name(request.topics[0].topic_name.clone())
            .with_partitions(vec![partition]);
        Served::with::<EndQuorumEpochRequest>(frame, &empty.with_topics(vec![topic]))
    }

    /// Hands a request to the quorum, and persists the election state before the response is sent.
    pub(super) fn receive_from(&mut self, now: Time, request: Request) -> io::Result<Response> {
        let response = self.quorum.receive(now, &request, self.log.end());
        self.store_election()?;
        if let (true, RequestBody::Vote { log, is_pre_vote }) =
            (response.vote_granted, request.body)
        {
            let (candidate, epoch, log) = (request.from, request.epoch, (log.epoch, log.offset));
            self.observe_step(RaftStep::Granted { candidate, epoch, log, is_pre_vote });
        }
        Ok(response)
    }

    /// Serves a Fetch of the metadata log (`KafkaRaftClient.handleFetchRequest`). Without an error,
    /// a divergence or new data, the response waits for data for at most `max_wait_ms`.
    pub(super) fn fetch(
        &mut self,
        now: Time,
        conn: ConnId,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let Some(wanted) = MetadataFetch::read(&frame.body()?, frame) else {
            let response = FetchResponse {
                error: Some(ErrorCode::InvalidRequest),
                ..FetchResponse::default()
            };
            let version = frame.api_version.min(FETCH_RESPONSE_VERSION);
            return Ok(Served::Response(response.encode(version, frame.correlation_id)));
        };
        let read = self.read(now, &wanted)?;
        let is_empty = matches!(&read, Ok(Fetched::Records(bytes)) if bytes.is_empty());
        if wanted.max_wait_ms == 0
            || !is_empty
            || wanted.has_data(self.log.end_offset(), self.high_watermark())
        {
            return Ok(Served::Response(self.fetch_response(&wanted, read)));
        }
        let deadline = now + Duration::from_millis(wanted.max_wait_ms as u64);
        self.fetches.push(ParkedFetch { conn, wanted, deadline });
        Ok(Served::Later)
    }

    /// Returns the high watermark for a response, or -1 while it is unknown.
    pub(super) fn high_watermark(&self) -> Offset {
        self.quorum.high_watermark().unwrap_or(UNKNOWN)
    }

    /// Reads for a Fetch. The outer error comes from the local disk, and the inner one is for the
    /// fetcher.
    pub(super) fn read(
        &mut self,
        now: Time,
        wanted: &MetadataFetch,
    ) -> io::Result<Result<Fetched, ErrorCode>> {
        if wanted.is_invalid() {
            return Ok(Err(ErrorCode::InvalidRequest));
        }
        let epoch = if wanted.leader_epoch == LeaderEpoch::NONE {
            self.quorum.epoch()
        } else {
            wanted.leader_epoch
        };
        if let Err(error) = self.quorum.check_fetch(epoch) {
            return Ok(Err(error));
        }
        let up_to = if wanted.stores_log() { self.log.end_offset() } else { self.committed() };
        let read = self.log.read(wanted.offset, wanted.last_fetched_epoch, up_to)?;
        if matches!(read, Fetched::Records(_)) && wanted.replica.id != BrokerId::NONE {
            self.observe_step(RaftStep::FetchedBy(wanted.replica));
            self.quorum.fetched_by(now, wanted.replica, wanted.offset);
        }
        Ok(Ok(read))
    }

    pub(super) fn fetch_response(
        &self,
        wanted: &MetadataFetch,
        read: Result<Fetched, ErrorCode>,
    ) -> BytesList {
        let mut partition = PartitionResponse {
            index: 0,
            error: read.as_ref().err().copied(),
            high_watermark: if read.is_ok() { self.high_watermark() } else { UNKNOWN },
            last_stable_offset: UNKNOWN,
            log_start: self.log.start_offset(),
            diverging_epoch: None,
            current_leader: Some((
                self.quorum.leader().unwrap_or(BrokerId::NONE),
                self.quorum.epoch(),
            )),
            aborted_transactions: None,
            preferred_read_replica: None,
            records: BytesList::new(),
        };
        match read {
            Ok(Fetched::Records(records)) => partition.records = records,
            Ok(Fetched::Diverging { epoch, end_offset }) => {
                partition.diverging_epoch = Some((epoch, end_offset))
            }
            Ok(Fetched::Snapshot(snapshot)) => return self.snapshot_response(wanted, snapshot),
            Err(_) => {}
        }
        let topic = FetchedTopic { name: metadata_topic(), id: wanted.topic_id, partitions: 1 };
        let response = FetchResponse {
            topics: Few::from_buf([topic]),
            partitions: vec![partition],
            ..FetchResponse::default()
        };
        response.encode(wanted.version, wanted.correlation_id)
    }

    /// Encodes a response that names a snapshot. The brokers' faster encoder lacks that field.
    fn snapshot_response(&self, wanted: &MetadataFetch, snapshot: LogEnd) -> BytesList {
        let id =
            SnapshotId::default().with_end_offset(snapshot.offset.0).with_epoch(snapshot.epoch.0);
        let leader = LeaderIdAndEpoch::default()
            .with_leader_id(self.quorum.leader().unwrap_or(BrokerId::NONE).0.into())
            .with_leader_epoch(self.quorum.epoch().0);
        let partition = PartitionData::default()
            .with_high_watermark(self.high_watermark().0)
            .with_log_start_offset(self.log.start_offset().0)
            .with_current_leader(leader)
            .with_snapshot_id(id)
            .with_records(Some(Bytes::new()));
        let topic = FetchableTopicResponse::default()
            .with_topic(metadata_topic())
            .with_topic_id(wanted.topic_id)
            .with_partitions(vec![partition]);
        let response = LibraryFetchResponse::default().with_responses(vec![topic]);
        encode_response::<LibraryFetchRequest>(&response, wanted.version, wanted.correlation_id)
            .expect("these fields are in every version that is served")
            .into()
    }

    /// Serves a piece of a snapshot (`KafkaRaftClient.handleFetchSnapshotRequest`).
    pub(super) fn fetch_snapshot(
        &mut self,
        now: Time,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let request: FetchSnapshotRequest = frame.body()?;
        let reject = || {
            Served::with::<FetchSnapshotRequest>(
                frame,
                &FetchSnapshotResponse::default().with_error_code(INVALID),
            )
        };
        let [topic] = request.topics.as_slice() else { return reject() };
        let [asked] = topic.partitions.as_slice() else { return reject() };
        let is_metadata = topic.name.as_str() == METADATA_TOPIC && asked.partition == 0;
        let snapshot = LogEnd::new(asked.snapshot_id.epoch, asked.snapshot_id.end_offset);
        let piece = match self.quorum.check_fetch(LeaderEpoch(asked.current_leader_epoch)) {
            _ if !is_metadata => Err(ErrorCode::UnknownTopicOrPartition),
            Err(error) => Err(error),
            Ok(()) => {
                let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0);
                self.log.read_snapshot(snapshot, asked.position, bytes_max)?
            }
        };
        let leader = fetch_snapshot_response::LeaderIdAndEpoch::default()
            .with_leader_id(self.quorum.leader().unwrap_or(BrokerId::NONE).0.into())
            .with_leader_epoch(self.quorum.epoch().0);
        let mut partition = fetch_snapshot_response::PartitionSnapshot::default()
            .with_index(asked.partition)
            .with_current_leader(leader);
        match piece {
            Err(error) => partition.error_code = error.code(),
            Ok(SnapshotPiece { file_bytes, content }) => {
                let replica = ReplicaKey {
                    id: BrokerId(request.replica_id.0),
                    directory: asked.replica_directory_id,
                };
                self.observe_step(RaftStep::FetchedBy(replica));
                self.quorum.snapshot_fetched_by(now, replica);
                partition.snapshot_id = fetch_snapshot_response::SnapshotId::default()
                    .with_end_offset(snapshot.offset.0)
                    .with_epoch(snapshot.epoch.0);
                partition.size = i64::try_from(file_bytes).unwrap_or(i64::MAX);
                partition.position = asked.position;
                partition.unaligned_records = content;
            }
        }
        let topic = fetch_snapshot_response::TopicSnapshot::default()
            .with_name(topic.name.clone())
            .with_partitions(vec![partition]);
        let response = FetchSnapshotResponse::default().with_topics(vec![topic]);
        Served::with::<FetchSnapshotRequest>(frame, &response)
    }

    /// Handles an event if it belongs to a connection to another controller.
    pub(super) fn on_voter_event(
        &mut self,
        now: Time,
        event: &mut Event,
        net: &mut Endpoint,
    ) -> bool {
        let mut replies = Vec::new();
        let is_ours = self.peers.on_event(now, event, net, &mut replies);
        self.on_voter_replies(now, replies);
        is_ours
    }

    pub(super) fn on_voters_timer(&mut self, now: Time, net: &mut Endpoint) {
        let mut replies = Vec::new();
        self.peers.on_timer(now, net, &mut replies);
        self.on_voter_replies(now, replies);
    }

    fn on_voter_replies(&mut self, now: Time, replies: Vec<Completion<Call>>) {
        for reply in replies {
            if let Err(e) = self.on_voter_reply(now, reply) {
                return self.halt(&e);
            }
        }
    }

    fn on_voter_reply(&mut self, now: Time, reply: Completion<Call>) -> io::Result<()> {
        let Call { to, id, api } = reply.tag;
        let decoded = reply.result.ok().and_then(|reply| decode(api, &reply));
        let (response, fetched) = decoded.unzip();
        if !self.quorum.complete(now, to, id, response, self.log.end()) {
            return Ok(());
        }
        self.observe_standing();
        self.observe_step(RaftStep::Fetched);
        match fetched {
            Some(Content::Log(partition)) => self.store_fetched(now, partition),
            Some(Content::Snapshot(piece)) => self.store_piece(now, piece),
            Some(Content::Nothing) | None => Ok(()),
        }
    }

    /// Acts on the leader's response to a Fetch: it names a snapshot or a divergence, or has
    /// records.
    fn store_fetched(&mut self, now: Time, partition: PartitionData) -> io::Result<()> {
        let PartitionData { snapshot_id, diverging_epoch, records, high_watermark, .. } = partition;
        if snapshot_id.end_offset >= 0 && snapshot_id.epoch >= 0 {
            self.quorum.fetch_snapshot(
                now,
                LogEnd::new(snapshot_id.epoch, snapshot_id.end_offset),
                0,
            );
            return Ok(());
        }
        let mut high_watermark = Offset(high_watermark);
        if diverging_epoch.epoch >= 0 {
            // The remaining log may still diverge, so the leader's high watermark does not apply to
            // it yet.
            high_watermark = UNKNOWN;
            let replayed =
                self.uncommitted.front().map_or(self.log.end_offset(), |(offset, ..)| *offset);
            self.log.truncate_to_end_of(
                LeaderEpoch(diverging_epoch.epoch),
                Offset(diverging_epoch.end_offset),
            )?;
            let end = self.log.end_offset();
            if end < replayed {
                // Kafka's controller stops too (`KafkaRaftClient.handleFetchResponse`).
                let reason = format!(
                    "the leader's log ends at {end}, and records up to {replayed} were committed"
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            self.uncommitted.retain(|(offset, ..)| *offset < end);
            self.read_voters(now);
            self.observe_log(now);
        } else if let Some(records) = records.filter(|records: &Bytes| !records.is_empty()) {
            let records = self.log.append_as_follower(&records, self.world.wall_clock_ms())?;
            self.uncommitted.extend(records);
            self.read_voters(now);
            self.observe_log(now);
        }
        self.quorum.fetched(now, high_watermark, self.log.end());
        Ok(())
    }

    /// Stores a piece of a snapshot. A complete snapshot replaces the state, and its end is
    /// committed.
    fn store_piece(
        &mut self,
        now: Time,
        piece: fetch_snapshot_response::PartitionSnapshot,
    ) -> io::Result<()> {
        let snapshot = LogEnd::new(piece.snapshot_id.epoch, piece.snapshot_id.end_offset);
        let position = u64::try_from(piece.position).unwrap_or(0);
        let stored = SnapshotPiece {
            file_bytes: u64::try_from(piece.size).unwrap_or(0),
            content: piece.unaligned_records,
        };
        if let Some(next) = self.log.store_piece(snapshot, position, &stored)? {
            self.quorum.fetch_snapshot(now, snapshot, next);
            return Ok(());
        }
        self.uncommitted.clear();
        self.load_snapshot(now, snapshot)?;
        self.read_voters(now);
        self.quorum.fetched(now, snapshot.offset, self.log.end());
        self.observe_log(now);
        Ok(())
    }

    // A sole controller reports no quorum events, because it has nobody to disagree with.

    pub(super) fn is_alone(&self) -> bool {
        self.config.controllers.len() == 1
    }

    pub(super) fn observe_quorum(&self, now: Time, event: QuorumEvent) {
        if !self.is_alone() {
            self.observe(now, Observation::Quorum(event));
        }
    }

    pub(super) fn observe_step(&self, step: RaftStep) {
        if !self.is_alone() {
            self.observe(self.world.now(), Observation::Detail(Detail::Raft(step)));
        }
    }

    /// Reports a new standing once it is on disk, because no message reveals it earlier.
    fn observe_standing(&mut self) {
        let (standing, is_stored) =
            (self.quorum.standing(), self.log.election() == Some(self.quorum.election()));
        if is_stored && self.observed_standing.replace(standing) != Some(standing) {
            self.observe_step(RaftStep::Stands(standing));
        }
    }

    pub(super) fn observe_log(&self, now: Time) {
        let LogEnd { epoch: last_epoch, offset: log_end } = self.log.end();
        self.observe_quorum(now, QuorumEvent::Stored { log_end, last_epoch });
    }

    pub(super) fn observe_commit(&self, now: Time, offset: Offset, leader_epoch: LeaderEpoch) {
        let as_leader = self.quorum.is_leader();
        self.observe_quorum(now, QuorumEvent::Committed { offset, leader_epoch, as_leader });
    }
}

/// The payload of a response.
enum Content {
    Nothing,
    Log(PartitionData),
    Snapshot(fetch_snapshot_response::PartitionSnapshot),
}

/// Returns a response's common fields and payload, or `None` if it is malformed or rejects the
/// whole request.
fn decode(api: ApiKey, reply: &Reply) -> Option<(Response, Content)> {
    let response = |error: i16, leader: i32, epoch: i32, vote_granted| Response {
        error: ErrorCode::try_from_code(error),
        epoch: LeaderEpoch(epoch),
        leader: Some(BrokerId(leader)).filter(|leader| *leader != BrokerId::NONE),
        vote_granted,
    };
    Some(match api {
        ApiKey::ApiVersions => (
            response(reply.decode::<ApiVersionsRequest>().ok()?.error_code, -1, -1, false),
            Content::Nothing,
        ),
        ApiKey::UpdateRaftVoter => {
            let body = reply.decode::<UpdateRaftVoterRequest>().ok()?;
            let leader = body.current_leader;
            (
                response(body.error_code, leader.leader_id.0, leader.leader_epoch, false),
                Content::Nothing,
            )
        }
        ApiKey::Vote => {
            let body = reply.decode::<VoteRequest>().ok()?;
            let partition = body.topics.first()?.partitions.first()?;
            let (error, leader, epoch) =
                (partition.error_code, partition.leader_id.0, partition.leader_epoch);
            (response(error, leader, epoch, partition.vote_granted), Content::Nothing)
        }
        ApiKey::BeginQuorumEpoch => {
            let body = reply.decode::<BeginQuorumEpochRequest>().ok()?;
            let partition = body.topics.first()?.partitions.first()?;
            (
                response(
                    partition.error_code,
                    partition.leader_id.0,
                    partition.leader_epoch,
                    false,
                ),
                Content::Nothing,
            )
        }
        ApiKey::EndQuorumEpoch => {
            let body = reply.decode::<EndQuorumEpochRequest>().ok()?;
            let partition = body.topics.first()?.partitions.first()?;
            (
                response(
                    partition.error_code,
                    partition.leader_id.0,
                    partition.leader_epoch,
                    false,
                ),
                Content::Nothing,
            )
        }
        ApiKey::FetchSnapshot => {
            let body = reply.decode::<FetchSnapshotRequest>().ok()?;
            let partition = body.topics.into_iter().next()?.partitions.into_iter().next()?;
            let leader = &partition.current_leader;
            let response =
                response(partition.error_code, leader.leader_id.0, leader.leader_epoch, false);
            (response, Content::Snapshot(partition))
        }
        _ => {
            let body = reply.decode::<LibraryFetchRequest>().ok()?;
            let partition = body.responses.into_iter().next()?.partitions.into_iter().next()?;
            let leader = &partition.current_leader;
            let response =
                response(partition.error_code, leader.leader_id.0, leader.leader_epoch, false);
            (response, Content::Log(partition))
        }
    })
}
