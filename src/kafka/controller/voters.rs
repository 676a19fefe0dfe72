//! The voters in the metadata log, and the requests that describe and change them (KIP-853). The
//! [`quorum`](crate::quorum) decides whether a change is safe.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use faultline_config::features::KRAFT_VERSION;
use faultline_protocol::detail::RaftStep;
use faultline_protocol::observe::QuorumEvent;
use faultline_protocol::wire::{RequestFrame, encode_response, message_of};
use faultline_protocol::{BrokerId, ErrorCode, LeaderEpoch, ReplicaKey, Voter};
use faultline_server::ReplyTo;
use faultline_server::metadata::{ControlRecord, MetadataImage, MetadataRecord};
use faultline_world::{ConnId, Endpoint, HostPort, Time};
use kafka_protocol::messages::update_raft_voter_response::CurrentLeader;
use kafka_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumRequest, DescribeQuorumResponse,
    RemoveRaftVoterRequest, UpdateFeaturesRequest, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
    describe_quorum_request, describe_quorum_response,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::metadata_log::LoggedRecord;
use super::raft::metadata_topic;
use super::state::Decision;
use super::{Controller, ControllerConfig, METADATA_TOPIC, ServeError, Served, features};
use crate::quorum::{Progress, Rejection, Request, RequestBody, VoterChange, VoterSet};

/// `LeaderState.OBSERVER_SESSION_TIMEOUT_MS`
const OBSERVER_SESSION_TIMEOUT: Duration = Duration::from_secs(300);

/// Returns the voters for a controller whose disk names none. With `kraft.version` 1 it learns them
/// from the leader.
pub(super) fn configured(config: &ControllerConfig) -> Vec<Voter> {
    let controllers = config.controllers.iter().filter(|_| config.broker.kraft_version == 0);
    controllers
        .cloned()
        .map(|(id, endpoint)| Voter { id, directory: Uuid::nil(), endpoint })
        .collect()
}

/// The last VotersRecord counts, committed or not (`KRaftControlRecordStateMachine.lastVoterSet`).
pub(super) fn latest(
    uncommitted: &VecDeque<LoggedRecord>,
    image: &MetadataImage,
    initial: &[Voter],
) -> VoterSet {
    for (offset, _, record) in uncommitted.iter().rev() {
        if let MetadataRecord::Control(ControlRecord::Voters(voters)) = record {
            return VoterSet { voters: voters.clone(), offset: Some(*offset) };
        }
    }
    VoterSet { voters: image.voters.as_deref().unwrap_or(initial).to_vec(), offset: None }
}

impl Controller {
    /// Returns a controller's address. The configuration takes precedence, because the log may be
    /// outdated.
    pub(super) fn address_of(&self, id: BrokerId) -> Option<&HostPort> {
        let joining =
            self.quorum.joining().filter(|voter| voter.id == id).map(|voter| &voter.endpoint);
        let configured = self
            .config
            .controllers
            .iter()
            .find(|(known, _)| *known == id)
            .map(|(_, address)| address);
        joining.or(configured).or_else(|| self.quorum.voters().get(id).map(|voter| &voter.endpoint))
    }

    pub(super) fn read_voters(&mut self, now: Time) {
        self.quorum
            .set_voters(now, latest(&self.uncommitted, &self.state.image, &self.initial_voters));
    }

    fn has_voters_in_log(&self) -> bool {
        self.state.image.voters.is_some() || self.quorum.voters().offset.is_some()
    }

    /// The first leader copies the voters that it was formatted with into the log.
    pub(super) fn lead_voters(&mut self, now: Time) -> io::Result<()> {
        if self.has_voters_in_log() {
            self.observe_voters(now);
        } else if self.quorum.voters().is_dynamic() {
            self.append_voters(now, self.initial_voters.clone())?;
        }
        Ok(())
    }

    fn append_voters(&mut self, now: Time, voters: Vec<Voter>) -> io::Result<()> {
        let version = (!self.has_voters_in_log()).then_some(ControlRecord::KRaftVersion(1));
        let keys = voters.iter().map(Voter::key).collect();
        let records = version.into_iter().chain([ControlRecord::Voters(voters)]);
        self.append_in_epoch(records.map(MetadataRecord::Control).collect())?;
        self.observe_step(RaftStep::AppendedVoters {
            offset: self.log.end_offset() + -1,
            voters: keys,
        });
        self.read_voters(now);
        self.observe_voters(now);
        Ok(())
    }

    fn observe_voters(&self, now: Time) {
        let machines =
            self.quorum.voters().voters.iter().map(|voter| voter.endpoint.host.clone()).collect();
        self.observe_quorum(now, QuorumEvent::Voters { machines });
    }

    /// Appends the voters that the quorum has decided on, and responds when a change has ended.
    pub(super) fn follow_change(&mut self, now: Time, net: &mut Endpoint) -> io::Result<()> {
        if let Some(result) = self.quorum.take_change_result()
            && let Some(ReplyTo { conn, correlation_id, .. }) = self.voter_change.take()
        {
            self.respond(conn, change_response(result, correlation_id), net);
        }
        self.quorum.take_new_voters().map_or(Ok(()), |voters| self.append_voters(now, voters))
    }

    pub(super) fn add_voter(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let request: AddRaftVoterRequest = frame.body()?;
        let key =
            self.check_voter(request.cluster_id, request.voter_id, request.voter_directory_id);
        let endpoint = endpoint_of(request.listeners.iter().map(|l| (&l.name, &l.host, l.port)));
        let voter = key.and_then(|ReplicaKey { id, directory }| {
            Ok(Voter { id, directory, endpoint: endpoint? })
        });
        Ok(self.change_voters(now, to, voter.map(VoterChange::Add)))
    }

    pub(super) fn remove_voter(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let request: RemoveRaftVoterRequest = frame.body()?;
        let key =
            self.check_voter(request.cluster_id, request.voter_id, request.voter_directory_id);
        Ok(self.change_voters(now, to, key.map(VoterChange::Remove)))
    }

    fn change_voters(
        &mut self,
        now: Time,
        to: ReplyTo,
        change: Result<VoterChange, Rejection>,
    ) -> Served {
        let begun = change.and_then(|change| self.quorum.change_voters(now, change));
        if begun.is_err() {
            return Served::Response(change_response(begun, to.correlation_id).into());
        }
        self.voter_change = Some(to);
        Served::Later
    }

    pub(super) fn update_voter(
        &mut self,
        now: Time,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let request: UpdateRaftVoterRequest = frame.body()?;
        let key =
            self.check_voter(request.cluster_id, request.voter_id, request.voter_directory_id);
        let endpoint = endpoint_of(request.listeners.iter().map(|l| (&l.name, &l.host, l.port)));
        let error = match key.and_then(|key| Ok((key, endpoint?))) {
            Ok((from, endpoint)) => {
                let (epoch, body) = (
                    LeaderEpoch(request.current_leader_epoch),
                    RequestBody::UpdateVoter { endpoint },
                );
                self.receive_from(now, Request { from, to_directory: Uuid::nil(), epoch, body })?
                    .error_code()
            }
            Err((error, _)) => error.code(),
        };
        let id = self.quorum.leader().unwrap_or(BrokerId::NONE);
        let mut leader = CurrentLeader::default()
            .with_leader_id(id.0.into())
            .with_leader_epoch(self.quorum.epoch().0);
        if let Some(HostPort { host, port }) = self.address_of(id).cloned() {
            (leader.host, leader.port) = (StrBytes::from_string(host), port.into());
        }
        let response =
            UpdateRaftVoterResponse::default().with_error_code(error).with_current_leader(leader);
        Ok(Served::Response(
            encode_response::<UpdateRaftVoterRequest>(&response, 0, frame.correlation_id)?.into(),
        ))
    }

    fn check_voter(
        &self,
        cluster_id: Option<StrBytes>,
        id: i32,
        directory: Uuid,
    ) -> Result<ReplicaKey, Rejection> {
        if cluster_id.is_some_and(|given| given.as_str() != self.config.cluster_id) {
            Err((ErrorCode::InconsistentClusterId, "The request has the id of another cluster."))
        } else if id < 0 || directory.is_nil() {
            Err((ErrorCode::InvalidRequest, "A voter needs an id and a directory id."))
        } else {
            Ok(ReplicaKey { id: BrokerId(id), directory })
        }
    }

    /// UpdateFeatures, which may raise `kraft.version` too
    /// (`LeaderState.maybeAppendUpgradedKRaftVersion`).
    pub(super) fn update_features(
        &mut self,
        now: Time,
        conn: ConnId,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let Decision { mut records, mut response } =
            features::update_features(&self.state, &frame.body()?, frame.api_version);
        let upgrade = features::feature_level(KRAFT_VERSION, 1);
        if records.extract_if(.., |record| *record == upgrade).count() > 0
            && let Err((error, message)) = self.quorum.change_voters(now, VoterChange::Upgrade)
        {
            (records, response) = (Vec::new(), features::rejected((error, message.to_owned())));
        }
        self.append(records)?;
        if let Some(voters) = self.quorum.take_new_voters() {
            self.append_voters(now, voters)?;
        }
        self.submit::<UpdateFeaturesRequest>(conn, frame, Decision::read_only(response))
    }

    /// Describes the quorum as this leader sees it (`LeaderState.describeQuorum`).
    pub(super) fn describe_quorum(
        &self,
        now: Time,
        request: &DescribeQuorumRequest,
        api_version: i16,
    ) -> DescribeQuorumResponse {
        let response =
            DescribeQuorumResponse::default().with_error_message(Some(StrBytes::default()));
        let is_metadata = |topic: &describe_quorum_request::TopicData| {
            topic.topic_name.as_str() == METADATA_TOPIC
                && topic.partitions.iter().all(|p| p.partition_index == 0)
        };
        if !matches!(request.topics.as_slice(), [topic] if is_metadata(topic)) {
            let unknown = |partition: &describe_quorum_request::PartitionData| {
                describe_quorum_response::PartitionData::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
                    .with_error_message(Some(StrBytes::from_string(message_of(
                        ErrorCode::UnknownTopicOrPartition,
                    ))))
            };
            let topics = request.topics.iter().map(|topic| {
                describe_quorum_response::TopicData::default()
                    .with_topic_name(topic.topic_name.clone())
                    .with_partitions(topic.partitions.iter().map(unknown).collect())
            });
            return response.with_topics(topics.collect());
        }
        let wall_ms = self.world.wall_clock_ms();
        let wall_clock =
            |at: Time| wall_ms - i64::try_from(now.since(at).as_millis()).unwrap_or(i64::MAX);
        let state = |key: ReplicaKey, fetcher: Option<Progress>| {
            let state = describe_quorum_response::ReplicaState::default()
                .with_replica_id(key.id.0.into())
                .with_replica_directory_id(if api_version >= 2 {
                    key.directory
                } else {
                    Uuid::nil()
                });
            match fetcher {
                _ if key.names(self.quorum.key()) => state
                    .with_log_end_offset(self.log.end_offset().0)
                    .with_last_fetch_timestamp(wall_ms)
                    .with_last_caught_up_timestamp(wall_ms),
                Some(fetcher) => state
                    .with_log_end_offset(fetcher.log_end.0)
                    .with_last_fetch_timestamp(wall_clock(fetcher.last_fetch))
                    .with_last_caught_up_timestamp(fetcher.last_caught_up.map_or(-1, wall_clock)),
                None => state.with_log_end_offset(-1),
            }
        };
        let voters = self.quorum.voters();
        let voter = |voter: &Voter| {
            state(voter.key(), self.quorum.progress_of(voter).map(|(_, progress)| progress))
        };
        let observers = self.quorum.replicas().filter(|(key, fetcher)| {
            // The broker of a combined node does not fetch by itself in Kafka.
            let is_combined = key.directory.is_nil() && self.address_of(key.id).is_some();
            !voters.contains(*key)
                && !is_combined
                && now.since(fetcher.last_fetch) < OBSERVER_SESSION_TIMEOUT
        });
        let partition = describe_quorum_response::PartitionData::default()
            .with_error_message(Some(StrBytes::default()))
            .with_leader_id(self.config.node_id.0.into())
            .with_leader_epoch(self.quorum.epoch().0)
            .with_high_watermark(self.high_watermark().0)
            .with_current_voters(voters.voters.iter().map(voter).collect())
            .with_observers(observers.map(|(key, fetcher)| state(key, Some(fetcher))).collect());
        let topic = describe_quorum_response::TopicData::default()
            .with_topic_name(metadata_topic())
            .with_partitions(vec![partition]);
        let node = |Voter { id, endpoint, .. }: &Voter| {
            let address = if self.config.is_address_temporary {
                self.address_of(*id).unwrap_or(endpoint)
            } else {
                endpoint
            };
            let listener = describe_quorum_response::Listener::default()
                .with_name(StrBytes::from_static_str(Voter::LISTENER))
                .with_host(StrBytes::from_string(address.host.clone()))
                .with_port(address.port);
            describe_quorum_response::Node::default()
                .with_node_id(id.0.into())
                .with_listeners(vec![listener])
        };
        let nodes = voters.voters.iter().filter(|_| api_version >= 2).map(node);
        response.with_topics(vec![topic]).with_nodes(nodes.collect())
    }
}

fn endpoint_of<'a>(
    mut listeners: impl Iterator<Item = (&'a StrBytes, &'a StrBytes, u16)>,
) -> Result<HostPort, Rejection> {
    let listener = listeners.find(|(name, ..)| name.as_str() == Voter::LISTENER);
    let (_, host, port) = listener
        .ok_or((ErrorCode::InvalidRequest, "A voter needs a listener named CONTROLLER."))?;
    Ok(HostPort::new(host.to_string(), port))
}

/// AddRaftVoter and RemoveRaftVoter have the same response, in all versions.
fn change_response(result: Result<(), Rejection>, correlation_id: i32) -> Bytes {
    let (error, message) =
        result.err().map(|(error, why)| (error.code(), StrBytes::from_static_str(why))).unzip();
    let response = AddRaftVoterResponse::default()
        .with_error_code(error.unwrap_or(0))
        .with_error_message(message);
    encode_response::<AddRaftVoterRequest>(&response, 0, correlation_id)
        .expect("it has only fields of version 0")
}
