//! Requests about groups, taken apart for the coordinator (`KafkaApis`).

use faultline_config::features::GROUP_VERSION;
use faultline_coordinator::{
    GroupRequest, RequestContext, Response, Ticket, by_partition, transactional_commit_failed,
};
use faultline_log::VerificationGuard;
use faultline_protocol::codec::DecodeError;
use faultline_protocol::coordinators::partition_for;
use faultline_protocol::newer::{OFFSET_COMMIT_HAS_IDS, OFFSET_FETCH_HAS_IDS, TXN_OFFSET_COMMIT_HAS_IDS};
use faultline_protocol::observe::ClientActivity;
use faultline_protocol::wire::RequestFrame;
use faultline_protocol::{ErrorCode, newer};
use faultline_server::{Rejectable, ReplyTo};
use faultline_world::{Endpoint, Time};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DescribeGroupsRequest,
    GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, ListGroupsResponse,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest, TopicName, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::responses::UNKNOWN_ID;
use super::{Gathering, Refused, TransactionalCommit, Waiting};
use crate::Broker;

/// Version 0 of JoinGroup knows one timeout only.
const JOIN_HAS_REBALANCE_TIMEOUT: i16 = 1;
/// From this version on a LeaveGroup names several members.
const LEAVE_NAMES_MEMBERS: i16 = 3;
/// From this version on a SyncGroup says which protocol it is about.
const SYNC_NAMES_PROTOCOL: i16 = 5;
/// From this version on an OffsetFetch asks for several groups (KIP-709).
const FETCH_NAMES_GROUPS: i16 = 8;

impl Broker {
    /// Handles a request about groups; false if `key` is none.
    pub(crate) fn handle_group_request(
        &mut self,
        now: Time,
        key: ApiKey,
        to: ReplyTo,
        frame: &RequestFrame,
        net: &mut Endpoint,
    ) -> bool {
        match key {
            ApiKey::JoinGroup => {
                if let Some(mut body) = self.decode::<JoinGroupRequest>(to, frame, net) {
                    if to.api_version < JOIN_HAS_REBALANCE_TIMEOUT {
                        body.rebalance_timeout_ms = body.session_timeout_ms;
                    }
                    self.ask_coordinator(now, to, frame, GroupRequest::Join(body), Refused::new());
                }
            }
            ApiKey::SyncGroup => {
                if let Some(body) = self.decode::<SyncGroupRequest>(to, frame, net) {
                    self.handle_sync_group(now, to, frame, body, net);
                }
            }
            ApiKey::Heartbeat => {
                if let Some(body) = self.decode::<HeartbeatRequest>(to, frame, net) {
                    self.ask_coordinator(now, to, frame, GroupRequest::Heartbeat(body), Refused::new());
                }
            }
            ApiKey::ConsumerGroupHeartbeat => {
                if let Some(body) = self.decode_in_group_version::<ConsumerGroupHeartbeatRequest>(to, frame, net) {
                    self.ask_coordinator(now, to, frame, GroupRequest::ConsumerHeartbeat(body), Refused::new());
                }
            }
            ApiKey::LeaveGroup => {
                if let Some(mut body) = self.decode::<LeaveGroupRequest>(to, frame, net) {
                    if to.api_version < LEAVE_NAMES_MEMBERS {
                        let member = MemberIdentity::default().with_member_id(std::mem::take(&mut body.member_id));
                        body.members = vec![member];
                    }
                    self.ask_coordinator(now, to, frame, GroupRequest::Leave(body), Refused::new());
                }
            }
            ApiKey::OffsetCommit => {
                let body = match to.api_version {
                    OFFSET_COMMIT_HAS_IDS.. => {
                        let body = newer::read_offset_commit(&frame.frame, frame.body_at, |id| self.topic_named(id));
                        self.or_close(to, body, net)
                    }
                    _ => self.decode::<OffsetCommitRequest>(to, frame, net),
                };
                if let Some(body) = body {
                    self.handle_offset_commit(now, to, frame, body, net);
                }
            }
            ApiKey::TxnOffsetCommit => {
                let body = match to.api_version {
                    TXN_OFFSET_COMMIT_HAS_IDS.. => {
                        let name = |id| self.topic_named(id);
                        let body = newer::read_txn_offset_commit(&frame.frame, frame.body_at, name);
                        self.or_close(to, body, net)
                    }
                    _ => self.decode::<TxnOffsetCommitRequest>(to, frame, net),
                };
                if let Some(body) = body {
                    self.handle_transactional_commit(now, to, frame, body, net);
                }
            }
            ApiKey::OffsetFetch => {
                let body = match to.api_version {
                    OFFSET_FETCH_HAS_IDS.. => {
                        let body = newer::read_offset_fetch(&frame.frame, frame.body_at, |id| self.topic_named(id));
                        self.or_close(to, body, net)
                    }
                    _ => self.decode::<OffsetFetchRequest>(to, frame, net),
                };
                if let Some(body) = body {
                    self.handle_offset_fetch(now, to, frame, body, net);
                }
            }
            ApiKey::OffsetDelete => {
                if let Some(body) = self.decode::<OffsetDeleteRequest>(to, frame, net) {
                    self.handle_offset_delete(now, to, frame, body);
                }
            }
            ApiKey::ListGroups => {
                if let Some(body) = self.decode::<ListGroupsRequest>(to, frame, net) {
                    self.handle_list_groups(to, &body, net);
                }
            }
            ApiKey::DescribeGroups => {
                if let Some(body) = self.decode::<DescribeGroupsRequest>(to, frame, net) {
                    self.ask_by_partition(now, to, (key, frame), &body.groups, GroupRequest::Describe, net);
                }
            }
            ApiKey::ConsumerGroupDescribe => {
                if let Some(body) = self.decode_in_group_version::<ConsumerGroupDescribeRequest>(to, frame, net) {
                    self.ask_by_partition(now, to, (key, frame), &body.group_ids, GroupRequest::ConsumerDescribe, net);
                }
            }
            ApiKey::DeleteGroups => {
                if let Some(body) = self.decode::<DeleteGroupsRequest>(to, frame, net) {
                    let mut groups = body.groups_names;
                    let mut seen = std::collections::BTreeSet::new();
                    groups.retain(|group| seen.insert(group.clone()));
                    self.ask_by_partition(now, to, (key, frame), &groups, GroupRequest::Delete, net);
                }
            }
            _ => return false,
        }
        true
    }

    /// A request of KIP-848. It is rejected while `group.version` is 0 (`KafkaApis.isConsumerGroupProtocolEnabled`).
    fn decode_in_group_version<R: Rejectable>(
        &mut self,
        to: ReplyTo,
        frame: &RequestFrame,
        net: &mut Endpoint,
    ) -> Option<R> {
        let request = self.decode::<R>(to, frame, net)?;
        if self.env.image.level_of(GROUP_VERSION, &self.file_config) == 0 {
            self.connections.respond::<R>(to, &request.rejected(ErrorCode::UnsupportedVersion, to.api_version), net);
            return None;
        }
        Some(request)
    }

    /// The request, or an end of its connection.
    fn or_close<R>(&mut self, to: ReplyTo, request: Result<R, DecodeError>, net: &mut Endpoint) -> Option<R> {
        if request.is_err() {
            self.connections.close(to.conn, net);
        }
        request.ok()
    }

    /// The name of a topic in a request that gives its id. One that does not exist gets a name that no topic can have.
    fn topic_named(&self, id: Uuid) -> TopicName {
        let name = self.env.image.topics.get(&id).map(|topic| topic.name.clone());
        TopicName(StrBytes::from_string(name.unwrap_or_else(|| format!("{UNKNOWN_ID}{id}"))))
    }

    fn ask_coordinator(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
        request: GroupRequest,
        refused: Refused,
    ) {
        let of_consumers = [ApiKey::JoinGroup, ApiKey::Heartbeat, ApiKey::ConsumerGroupHeartbeat, ApiKey::OffsetCommit];
        if let Some(observe) = &self.client_observer
            && of_consumers.iter().any(|key| *key as i16 == frame.api_key)
        {
            observe(&frame.client_id().unwrap_or_default(), ClientActivity::InGroup(request.group_id()));
        }
        let partition = partition_for(request.group_id(), self.offsets_partitions());
        let ticket = self.groups.ticket(Waiting::Whole(to, refused));
        self.hand_over(now, to, frame, (partition, &request), ticket);
    }

    fn hand_over(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
        (partition, request): (i32, &GroupRequest),
        ticket: Ticket,
    ) {
        let context = RequestContext {
            api_version: frame.api_version,
            client_id: frame.client_id().unwrap_or_default(),
            client_host: self.connections.client_host(to.conn),
        };
        self.coordinate(now, |groups, clock, logs| groups.handle(clock, partition, &context, request, ticket, logs));
    }

    /// Asks several partitions; their responses together are the response.
    fn ask_all(
        &mut self,
        now: Time,
        to: ReplyTo,
        (key, frame): (ApiKey, &RequestFrame),
        requests: &[(i32, GroupRequest)],
        net: &mut Endpoint,
    ) {
        let asks_operations = match key {
            ApiKey::DescribeGroups => {
                frame.body::<DescribeGroupsRequest>().is_ok_and(|body| body.include_authorized_operations)
            }
            ApiKey::ConsumerGroupDescribe => {
                frame.body::<ConsumerGroupDescribeRequest>().is_ok_and(|body| body.include_authorized_operations)
            }
            _ => false,
        };
        if requests.is_empty() {
            return self.respond_gathered(to, (key, asks_operations), Vec::new(), net);
        }
        let id = self.groups.last_ticket;
        let tickets: Vec<Ticket> = requests.iter().map(|_| self.groups.ticket(Waiting::Part(id))).collect();
        let parts = tickets.iter().map(|ticket| (*ticket, None)).collect();
        self.groups.gathering.insert(id, Gathering { to, key, asks_operations, parts });
        for ((partition, request), ticket) in requests.iter().zip(tickets) {
            self.hand_over(now, to, frame, (*partition, request), ticket);
        }
    }

    fn ask_by_partition(
        &mut self,
        now: Time,
        to: ReplyTo,
        (key, frame): (ApiKey, &RequestFrame),
        groups: &[GroupId],
        request: impl Fn(Vec<GroupId>) -> GroupRequest,
        net: &mut Endpoint,
    ) {
        let groups = by_partition(groups, self.offsets_partitions());
        let requests: Vec<_> = groups.into_iter().map(|(partition, groups)| (partition, request(groups))).collect();
        self.ask_all(now, to, (key, frame), &requests, net);
    }

    fn handle_sync_group(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
        request: SyncGroupRequest,
        net: &mut Endpoint,
    ) {
        let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
        if to.api_version >= SYNC_NAMES_PROTOCOL && !names_protocol {
            let response = kafka_protocol::messages::SyncGroupResponse::default()
                .with_error_code(ErrorCode::InconsistentGroupProtocol.code());
            return self.respond_group(to, Response::Sync(response), Refused::new(), net);
        }
        self.ask_coordinator(now, to, frame, GroupRequest::Sync(request), Refused::new());
    }

    fn handle_offset_commit(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
        mut request: OffsetCommitRequest,
        net: &mut Endpoint,
    ) {
        let topics = request.topics.iter_mut().map(|topic| (&topic.name, &mut topic.partitions));
        let refused = self.take_unknown(topics, |partition| partition.partition_index);
        request.topics.retain(|topic| !topic.partitions.is_empty());
        if request.topics.is_empty() {
            return self.respond_group(to, Response::Commit(Default::default()), refused, net);
        }
        self.ask_coordinator(now, to, frame, GroupRequest::Commit(request), refused);
    }

    /// The transaction's coordinator is asked first whether it includes the group's partition.
    fn handle_transactional_commit(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
        mut request: TxnOffsetCommitRequest,
        net: &mut Endpoint,
    ) {
        let topics = request.topics.iter_mut().map(|topic| (&topic.name, &mut topic.partitions));
        let refused = self.take_unknown(topics, |partition| partition.partition_index);
        request.topics.retain(|topic| !topic.partitions.is_empty());
        if request.topics.is_empty() {
            return self.respond_group(to, Response::TransactionalCommit(Default::default()), refused, net);
        }
        let partition = partition_for(&request.group_id.0, self.offsets_partitions());
        let topic = self.groups.topic;
        let commit = TransactionalCommit { to, request, frame: frame.clone(), refused };
        match topic {
            Some(topic) => self.verify_commit(now, (topic, partition), commit, net),
            None => self.commit_in_transaction(now, commit, Err(ErrorCode::NotCoordinator), net),
        }
    }

    /// The transaction's coordinator has answered.
    pub(crate) fn commit_in_transaction(
        &mut self,
        now: Time,
        commit: TransactionalCommit,
        verified: Result<Option<VerificationGuard>, ErrorCode>,
        net: &mut Endpoint,
    ) {
        let TransactionalCommit { to, request, frame, refused } = commit;
        match verified {
            Ok(guard) => {
                let request = GroupRequest::TransactionalCommit(request, guard);
                self.ask_coordinator(now, to, &frame, request, refused);
            }
            Err(error) => {
                let response = transactional_commit_failed(&request, error);
                self.respond_group(to, Response::TransactionalCommit(response), refused, net);
            }
        }
    }

    fn handle_offset_delete(&mut self, now: Time, to: ReplyTo, frame: &RequestFrame, mut request: OffsetDeleteRequest) {
        let topics = request.topics.iter_mut().map(|topic| (&topic.name, &mut topic.partitions));
        let refused = self.take_unknown(topics, |partition| partition.partition_index);
        request.topics.retain(|topic| !topic.partitions.is_empty());
        self.ask_coordinator(now, to, frame, GroupRequest::OffsetDelete(request), refused);
    }

    /// Takes out the partitions that do not exist.
    fn take_unknown<'a, P: 'a>(
        &self,
        topics: impl Iterator<Item = (&'a TopicName, &'a mut Vec<P>)>,
        index: impl Fn(&P) -> i32,
    ) -> Refused {
        let unknown = topics.map(|(name, partitions)| {
            let topic = self.env.image.topic(name.as_str());
            let is_unknown = |partition: &mut P| topic.is_none_or(|t| !t.partitions.contains_key(&index(partition)));
            let unknown = partitions.extract_if(.., is_unknown).map(|partition| index(&partition));
            (name.clone(), unknown.collect::<Vec<i32>>())
        });
        unknown.filter(|(_, partitions)| !partitions.is_empty()).collect()
    }

    fn handle_offset_fetch(
        &mut self,
        now: Time,
        to: ReplyTo,
        frame: &RequestFrame,
        request: OffsetFetchRequest,
        net: &mut Endpoint,
    ) {
        let groups = if to.api_version >= FETCH_NAMES_GROUPS {
            request.groups
        } else {
            let topics = request.topics.map(|topics| {
                let one = |topic: kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic| {
                    OffsetFetchRequestTopics::default()
                        .with_name(topic.name)
                        .with_partition_indexes(topic.partition_indexes)
                };
                topics.into_iter().map(one).collect()
            });
            vec![OffsetFetchRequestGroup::default().with_group_id(request.group_id).with_topics(topics)]
        };
        let require_stable = request.require_stable;
        let partitions = self.offsets_partitions();
        let fetch = |group: OffsetFetchRequestGroup| {
            (partition_for(&group.group_id.0, partitions), GroupRequest::Fetch { group, require_stable })
        };
        let requests: Vec<_> = groups.into_iter().map(fetch).collect();
        self.ask_all(now, to, (ApiKey::OffsetFetch, frame), &requests, net);
    }

    fn handle_list_groups(&mut self, to: ReplyTo, request: &ListGroupsRequest, net: &mut Endpoint) {
        let listed = self.groups.coordinator.list_groups(&request.states_filter, &request.types_filter);
        let response = match listed {
            Ok(groups) => ListGroupsResponse::default().with_groups(groups),
            Err(error) => ListGroupsResponse::default().with_error_code(error.code()),
        };
        self.connections.respond::<ListGroupsRequest>(to, &response, net);
    }
}
