//! Requests about groups, taken apart for the coordinator (`KafkaApis`).

use faultline_config::features::GROUP_VERSION;
use faultline_coordinator::{
    GroupRequest, RequestContext, Response, Ticket, by_partition, transactional_commit_failed,
};
use faultline_log::VerificationGuard;
use faultline_protocol::coordinators::partition_for;
use faultline_protocol::newer::{OFFSET_COMMIT_HAS_IDS, OFFSET_FETCH_HAS_IDS, TXN_OFFSET_COMMIT_HAS_IDS};
use faultline_protocol::observe::ClientActivity;
use faultline_protocol::wire::RequestFrame;
use faultline_protocol::{ErrorCode, newer};
use faultline_server::{Rejectable, ReplyTo};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DescribeGroupsRequest,
    GroupId, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, ListGroupsResponse, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest, TopicName, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::responses::{UNKNOWN_ID, respond_gathered, respond_group};
use super::{Gathering, Groups, Refused, TransactionalCommit, Waiting};
use crate::Key;
use crate::apis::Malformed;
use crate::context::Host;

/// Version 0 of JoinGroup knows one timeout only.
const JOIN_HAS_REBALANCE_TIMEOUT: i16 = 1;
/// From this version on a LeaveGroup names several members.
const LEAVE_NAMES_MEMBERS: i16 = 3;
/// From this version on a SyncGroup says which protocol it is about.
const SYNC_NAMES_PROTOCOL: i16 = 5;
/// From this version on an OffsetFetch asks for several groups (KIP-709).
const FETCH_NAMES_GROUPS: i16 = 8;

impl Groups {
    /// Handles a request about groups; false if `key` is none.
    pub fn handle_request(
        &mut self,
        host: &mut Host<'_>,
        key: ApiKey,
        to: ReplyTo,
        frame: &RequestFrame,
    ) -> Result<bool, Malformed> {
        match key {
            ApiKey::JoinGroup => {
                let mut body: JoinGroupRequest = frame.body()?;
                if to.api_version < JOIN_HAS_REBALANCE_TIMEOUT {
                    body.rebalance_timeout_ms = body.session_timeout_ms;
                }
                self.ask_coordinator(host, to, frame, GroupRequest::Join(body), Refused::new());
            }
            ApiKey::SyncGroup => self.handle_sync_group(host, to, frame, frame.body()?),
            ApiKey::Heartbeat => {
                self.ask_coordinator(host, to, frame, GroupRequest::Heartbeat(frame.body()?), Refused::new())
            }
            ApiKey::ConsumerGroupHeartbeat => {
                if let Some(body) = decode_in_group_version::<ConsumerGroupHeartbeatRequest>(host, to, frame)? {
                    self.ask_coordinator(host, to, frame, GroupRequest::ConsumerHeartbeat(body), Refused::new());
                }
            }
            ApiKey::LeaveGroup => {
                let mut body: LeaveGroupRequest = frame.body()?;
                if to.api_version < LEAVE_NAMES_MEMBERS {
                    let member = MemberIdentity::default().with_member_id(std::mem::take(&mut body.member_id));
                    body.members = vec![member];
                }
                self.ask_coordinator(host, to, frame, GroupRequest::Leave(body), Refused::new());
            }
            ApiKey::OffsetCommit => {
                let body = match to.api_version {
                    OFFSET_COMMIT_HAS_IDS.. => {
                        newer::read_offset_commit(&frame.frame, frame.body_at, |id| topic_named(host, id))?
                    }
                    _ => frame.body()?,
                };
                self.handle_offset_commit(host, to, frame, body);
            }
            ApiKey::OffsetFetch => {
                let body = match to.api_version {
                    OFFSET_FETCH_HAS_IDS.. => {
                        newer::read_offset_fetch(&frame.frame, frame.body_at, |id| topic_named(host, id))?
                    }
                    _ => frame.body()?,
                };
                self.handle_offset_fetch(host, to, frame, body);
            }
            ApiKey::OffsetDelete => self.handle_offset_delete(host, to, frame, frame.body()?),
            ApiKey::ListGroups => self.handle_list_groups(host, to, &frame.body()?),
            ApiKey::DescribeGroups => {
                let body: DescribeGroupsRequest = frame.body()?;
                self.ask_by_partition(host, to, key, frame, &body.groups, GroupRequest::Describe);
            }
            ApiKey::ConsumerGroupDescribe => {
                if let Some(body) = decode_in_group_version::<ConsumerGroupDescribeRequest>(host, to, frame)? {
                    self.ask_by_partition(host, to, key, frame, &body.group_ids, GroupRequest::ConsumerDescribe);
                }
            }
            ApiKey::DeleteGroups => {
                let body: DeleteGroupsRequest = frame.body()?;
                let mut groups = body.groups_names;
                let mut seen = std::collections::BTreeSet::new();
                groups.retain(|group| seen.insert(group.clone()));
                self.ask_by_partition(host, to, key, frame, &groups, GroupRequest::Delete);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn ask_coordinator(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        frame: &RequestFrame,
        request: GroupRequest,
        refused: Refused,
    ) {
        let of_consumers = [ApiKey::JoinGroup, ApiKey::Heartbeat, ApiKey::ConsumerGroupHeartbeat, ApiKey::OffsetCommit];
        if let Some(observe) = &host.cx.client_observer
            && of_consumers.iter().any(|key| *key as i16 == frame.api_key)
        {
            observe(&frame.client_id().unwrap_or_default(), ClientActivity::InGroup(request.group_id()));
        }
        let partition = partition_for(request.group_id(), self.offsets_partitions(host.cx));
        let ticket = self.ticket(Waiting::Whole(to, refused));
        self.hand_over(host, to, frame, partition, &request, ticket);
    }

    fn hand_over(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        frame: &RequestFrame,
        partition: i32,
        request: &GroupRequest,
        ticket: Ticket,
    ) {
        let context = RequestContext {
            api_version: frame.api_version,
            client_id: frame.client_id().unwrap_or_default(),
            client_host: host.cx.connections.client_host(to.conn),
        };
        self.coordinate(host.cx, host.replicas, |groups, clock, logs| {
            groups.handle(clock, partition, &context, request, ticket, logs)
        });
    }

    /// Asks several partitions; their responses together are the response.
    fn ask_all(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        key: ApiKey,
        frame: &RequestFrame,
        requests: &[(i32, GroupRequest)],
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
            return respond_gathered(host, to, key, asks_operations, Vec::new());
        }
        let id = self.last_ticket;
        let tickets: Vec<Ticket> = requests.iter().map(|_| self.ticket(Waiting::Part(id))).collect();
        let parts = tickets.iter().map(|ticket| (*ticket, None)).collect();
        self.gathering.insert(id, Gathering { to, key, asks_operations, parts });
        for ((partition, request), ticket) in requests.iter().zip(tickets) {
            self.hand_over(host, to, frame, *partition, request, ticket);
        }
    }

    fn ask_by_partition(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        key: ApiKey,
        frame: &RequestFrame,
        groups: &[GroupId],
        request: impl Fn(Vec<GroupId>) -> GroupRequest,
    ) {
        let groups = by_partition(groups, self.offsets_partitions(host.cx));
        let requests: Vec<_> = groups.into_iter().map(|(partition, groups)| (partition, request(groups))).collect();
        self.ask_all(host, to, key, frame, &requests);
    }

    fn handle_sync_group(&mut self, host: &mut Host<'_>, to: ReplyTo, frame: &RequestFrame, request: SyncGroupRequest) {
        let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
        if to.api_version >= SYNC_NAMES_PROTOCOL && !names_protocol {
            let response = kafka_protocol::messages::SyncGroupResponse::default()
                .with_error_code(ErrorCode::InconsistentGroupProtocol.code());
            return respond_group(host, to, Response::Sync(response), Refused::new());
        }
        self.ask_coordinator(host, to, frame, GroupRequest::Sync(request), Refused::new());
    }

    fn handle_offset_commit(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        frame: &RequestFrame,
        mut request: OffsetCommitRequest,
    ) {
        let topics = request.topics.iter_mut().map(|topic| (&topic.name, &mut topic.partitions));
        let refused = take_unknown(host, topics, |partition| partition.partition_index);
        request.topics.retain(|topic| !topic.partitions.is_empty());
        if request.topics.is_empty() {
            return respond_group(host, to, Response::Commit(Default::default()), refused);
        }
        self.ask_coordinator(host, to, frame, GroupRequest::Commit(request), refused);
    }

    /// The transaction's coordinator has answered.
    pub fn commit_in_transaction(
        &mut self,
        host: &mut Host<'_>,
        commit: TransactionalCommit,
        verified: Result<Option<VerificationGuard>, ErrorCode>,
    ) {
        let TransactionalCommit { to, request, frame, refused } = commit;
        match verified {
            Ok(guard) => {
                let request = GroupRequest::TransactionalCommit(request, guard);
                self.ask_coordinator(host, to, &frame, request, refused);
            }
            Err(error) => {
                let response = transactional_commit_failed(&request, error);
                respond_group(host, to, Response::TransactionalCommit(response), refused);
            }
        }
    }

    fn handle_offset_delete(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        frame: &RequestFrame,
        mut request: OffsetDeleteRequest,
    ) {
        let topics = request.topics.iter_mut().map(|topic| (&topic.name, &mut topic.partitions));
        let refused = take_unknown(host, topics, |partition| partition.partition_index);
        request.topics.retain(|topic| !topic.partitions.is_empty());
        self.ask_coordinator(host, to, frame, GroupRequest::OffsetDelete(request), refused);
    }

    fn handle_offset_fetch(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        frame: &RequestFrame,
        request: OffsetFetchRequest,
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
        let partitions = self.offsets_partitions(host.cx);
        let fetch = |group: OffsetFetchRequestGroup| {
            (partition_for(&group.group_id.0, partitions), GroupRequest::Fetch { group, require_stable })
        };
        let requests: Vec<_> = groups.into_iter().map(fetch).collect();
        self.ask_all(host, to, ApiKey::OffsetFetch, frame, &requests);
    }

    fn handle_list_groups(&mut self, host: &mut Host<'_>, to: ReplyTo, request: &ListGroupsRequest) {
        let listed = self.coordinator.list_groups(&request.states_filter, &request.types_filter);
        let response = match listed {
            Ok(groups) => ListGroupsResponse::default().with_groups(groups),
            Err(error) => ListGroupsResponse::default().with_error_code(error.code()),
        };
        host.respond::<ListGroupsRequest>(to, &response);
    }

    /// Decodes a TxnOffsetCommit request. Unless it is rejected here, returns it with the group's partition, which the
    /// transaction's coordinator must verify first.
    pub fn begin_transactional_commit(
        &mut self,
        host: &mut Host<'_>,
        to: ReplyTo,
        frame: &RequestFrame,
    ) -> Result<Option<(Key, TransactionalCommit)>, Malformed> {
        let mut request: TxnOffsetCommitRequest = match to.api_version {
            TXN_OFFSET_COMMIT_HAS_IDS.. => {
                newer::read_txn_offset_commit(&frame.frame, frame.body_at, |id| topic_named(host, id))?
            }
            _ => frame.body()?,
        };
        let topics = request.topics.iter_mut().map(|topic| (&topic.name, &mut topic.partitions));
        let refused = take_unknown(host, topics, |partition| partition.partition_index);
        request.topics.retain(|topic| !topic.partitions.is_empty());
        if request.topics.is_empty() {
            respond_group(host, to, Response::TransactionalCommit(Default::default()), refused);
            return Ok(None);
        }
        let partition = partition_for(&request.group_id.0, self.offsets_partitions(host.cx));
        let commit = TransactionalCommit { to, request, frame: frame.clone(), refused };
        let Some(topic) = self.topic else {
            self.commit_in_transaction(host, commit, Err(ErrorCode::NotCoordinator));
            return Ok(None);
        };
        Ok(Some(((topic, partition), commit)))
    }
}

/// A request of KIP-848. It is rejected while `group.version` is 0 (`KafkaApis.isConsumerGroupProtocolEnabled`).
fn decode_in_group_version<R: Rejectable>(
    host: &mut Host<'_>,
    to: ReplyTo,
    frame: &RequestFrame,
) -> Result<Option<R>, Malformed> {
    let request: R = frame.body()?;
    if host.cx.env.image.level_of(GROUP_VERSION, &host.cx.file_config) == 0 {
        host.respond::<R>(to, &request.rejected(ErrorCode::UnsupportedVersion, to.api_version));
        return Ok(None);
    }
    Ok(Some(request))
}

/// The name of a topic in a request that gives its id. One that does not exist gets a name that no topic can have.
fn topic_named(host: &Host<'_>, id: Uuid) -> TopicName {
    let name = host.cx.env.image.topics.get(&id).map(|topic| topic.name.clone());
    TopicName(StrBytes::from_string(name.unwrap_or_else(|| format!("{UNKNOWN_ID}{id}"))))
}

/// Takes out the partitions that do not exist.
fn take_unknown<'a, P: 'a>(
    host: &Host<'_>,
    topics: impl Iterator<Item = (&'a TopicName, &'a mut Vec<P>)>,
    index: impl Fn(&P) -> i32,
) -> Refused {
    let unknown = topics.map(|(name, partitions)| {
        let topic = host.cx.env.image.topic(name.as_str());
        let is_unknown = |partition: &mut P| topic.is_none_or(|t| !t.partitions.contains_key(&index(partition)));
        let unknown = partitions.extract_if(.., is_unknown).map(|partition| index(&partition));
        (name.clone(), unknown.collect::<Vec<i32>>())
    });
    unknown.filter(|(_, partitions)| !partitions.is_empty()).collect()
}
