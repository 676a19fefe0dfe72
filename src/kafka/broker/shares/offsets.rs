//! DescribeShareGroupOffsets (`GroupCoordinatorService.describeShareGroupOffsets`). The share
//! coordinators know the start offsets, and the leaders the ends from which the lag follows.

use faultline_coordinator::ShareKey;
use faultline_protocol::rpc::Reply;
use faultline_protocol::share::{
    GroupOffsets, PartitionOffset, PartitionState, ShareOffsetsResponse, StateOperation,
    StateResult, TopicOffsets, UNRESOLVED,
};
use faultline_protocol::wire::message_of;
use faultline_protocol::{BrokerId, ErrorCode};
use faultline_server::ReplyTo;
use kafka_protocol::messages::describe_share_group_offsets_request as describe;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, ListOffsetsRequest, TopicName};
use uuid::Uuid;

use super::{Caller, Id, LeaderCall, REQUEST_TIMEOUT, Shares, is_enabled, respond};
use crate::context::{Context, Host};
use crate::groups::Groups;

const LIST_OFFSETS_VERSION: i16 = 7;
const LATEST_TIMESTAMP: i64 = -1;

/// A request, and the indexes of a group, a topic and a partition in its response.
pub(super) type Place = (Id, [usize; 3]);

pub(super) struct Description {
    to: ReplyTo,
    response: ShareOffsetsResponse,
    /// The number of partitions that are not complete.
    awaited: usize,
}

impl Shares {
    pub(super) fn describe_offsets(
        &mut self,
        cx: &Context,
        groups: &mut Groups,
        to: ReplyTo,
        request: &DescribeShareGroupOffsetsRequest,
    ) {
        let described = request.groups.iter().map(|asked| {
            let group = GroupOffsets { group: asked.group_id.0.clone(), ..GroupOffsets::default() };
            match topics_of(cx, groups, asked) {
                Ok(topics) => GroupOffsets { topics, ..group },
                Err(error) => GroupOffsets {
                    error: Some(error),
                    message: Some(message_of(error).into()),
                    ..group
                },
            }
        });
        let response = ShareOffsetsResponse { throttle_ms: 0, groups: described.collect() };
        let (id, mut awaited) = (self.next_id(), 0);
        for (g, GroupOffsets { group, topics, .. }) in response.groups.iter().enumerate() {
            for (t, topic) in topics.iter().enumerate() {
                for (p, &PartitionOffset { partition, .. }) in topic.partitions.iter().enumerate() {
                    if cx.partition_state((topic.id, partition)).is_some() {
                        let key = ShareKey { group: group.clone(), topic: topic.id, partition };
                        let (state, caller) =
                            (PartitionState::of(partition), Caller::Describe((id, [g, t, p])));
                        self.persister.call(StateOperation::Summarize, key, state, caller);
                        awaited += 1;
                    }
                }
            }
        }
        self.descriptions.insert(id, Description { to, response, awaited });
    }

    pub(super) fn on_summary(&mut self, host: &mut Host<'_>, place: Place, summary: &StateResult) {
        let (id, [g, t, p]) = place;
        let description = self.descriptions.get_mut(&id).expect("it awaits this partition");
        let topic = &mut description.response.groups[g].topics[t];
        let entry = &mut topic.partitions[p];
        if summary.error.is_none() {
            (entry.start, entry.leader_epoch) = (summary.start, summary.leader_epoch.0);
        }
        if entry.start == UNRESOLVED || summary.finished < 0 {
            description.awaited -= 1;
            return;
        }
        let partition = ListOffsetsPartition::default()
            .with_partition_index(summary.partition)
            .with_timestamp(LATEST_TIMESTAMP);
        let key = (topic.id, summary.partition);
        let topic = ListOffsetsTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId::NONE.0.into())
            .with_topics(vec![topic]);
        let Some(peer) = self.leader_of(host.cx, key) else {
            return self.set_lag(place, Err(ErrorCode::LeaderNotAvailable));
        };
        let tag = LeaderCall::LatestOffset(
            place,
            summary.start.0.saturating_add(summary.finished.into()),
        );
        self.leaders.send(
            host.cx.now,
            peer,
            LIST_OFFSETS_VERSION,
            &request,
            REQUEST_TIMEOUT,
            tag,
            host.net,
        );
    }

    /// `finished` is the start offset plus the number of finished records after it.
    pub(super) fn on_latest_offset(&mut self, place: Place, finished: i64, reply: Option<Reply>) {
        let response = reply.and_then(|reply| reply.decode::<ListOffsetsRequest>().ok());
        let lag = match response.as_ref().and_then(|it| it.topics.first()?.partitions.first()) {
            Some(it) => ErrorCode::try_from_code(it.error_code)
                .map_or(Ok(it.offset.saturating_sub(finished)), Err),
            None => Err(ErrorCode::NetworkException),
        };
        self.set_lag(place, lag);
    }

    fn set_lag(&mut self, (id, [g, t, p]): Place, lag: Result<i64, ErrorCode>) {
        let description = self.descriptions.get_mut(&id).expect("it awaits this partition");
        description.awaited -= 1;
        let entry = &mut description.response.groups[g].topics[t].partitions[p];
        match lag {
            Ok(lag) => entry.lag = lag,
            Err(error) => {
                (entry.error, entry.message) = (Some(error), Some(message_of(error).into()))
            }
        }
    }

    pub(super) fn complete_descriptions(&mut self, host: &mut Host<'_>) {
        for (_, description) in self.descriptions.extract_if(.., |_, it| it.awaited == 0) {
            respond(host, description.to, &description.response);
        }
    }
}

/// The partitions that the request names, or else all for which the group has state. None has an
/// offset yet.
fn topics_of(
    cx: &Context,
    groups: &mut Groups,
    asked: &describe::DescribeShareGroupOffsetsRequestGroup,
) -> Result<Vec<TopicOffsets>, ErrorCode> {
    if !is_enabled(cx) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let unknown = |&partition: &i32| PartitionOffset {
        partition,
        start: UNRESOLVED,
        leader_epoch: 0,
        lag: -1,
        error: None,
        message: None,
    };
    let Some(topics) = &asked.topics else {
        let all = groups.share_partitions(cx, &asked.group_id.0)?;
        let described = all.into_iter().filter_map(|(id, partitions)| {
            let name = TopicName(cx.env.image.topics.get(&id)?.name.clone().into());
            Some(TopicOffsets { name, id, partitions: partitions.iter().map(unknown).collect() })
        });
        return Ok(described.collect());
    };
    let described = topics.iter().map(|topic| TopicOffsets {
        name: topic.topic_name.clone(),
        id: cx.env.image.topic_ids.get(topic.topic_name.as_str()).copied().unwrap_or(Uuid::nil()),
        partitions: topic.partitions.iter().map(unknown).collect(),
    });
    Ok(described.collect())
}
