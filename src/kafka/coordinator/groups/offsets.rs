//! The requests that commit, fetch and delete a group's offsets (`OffsetMetadataManager`). The
//! offsets themselves are in [`offset_store`](super::offset_store).

use faultline_log::VerificationGuard;
use faultline_protocol::defect::Defect;
use faultline_protocol::{ErrorCode, Offset, duration_of};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetDeleteRequest, OffsetDeleteResponse, TopicName,
    TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::classic::ClassicGroupState;
use super::offset_store::Written;
use super::record::{GroupRecord, OffsetAndMetadata};
use super::request::{commit_response, transactional_commit_response};
use super::shard::{Group, Moment, Outcome, Shard, offset_tombstone};
use super::timers::TimerKey;
use super::{GroupObservation, Response, Ticket};
use crate::Producer;

/// The offset and leader epoch of a partition without a commit (`INVALID_OFFSET`,
/// `NO_PARTITION_LEADER_EPOCH`).
const NONE: (i64, i32) = (-1, -1);

/// From this version of OffsetCommit on an unknown group is reported as such.
const COMMIT_KNOWS_GROUP_ID_NOT_FOUND: i16 = 9;

/// From this version of TxnOffsetCommit on an unknown group, and an old member epoch, are reported
/// as such.
const TRANSACTIONAL_COMMIT_KNOWS_ERRORS: i16 = 6;

/// The sender of a commit, as its request describes it.
#[derive(Clone, Copy)]
struct Committer<'a> {
    member_id: &'a StrBytes,
    /// The generation or the member epoch. It is negative if the sender is not a member.
    generation: i32,
    instance_id: Option<&'a StrBytes>,
    is_transactional: bool,
}

impl Shard {
    /// Handles OffsetCommit (`commitOffset`).
    pub fn commit_offsets(
        &mut self,
        moment: Moment<'_>,
        api_version: i16,
        request: &OffsetCommitRequest,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        let group = &request.group_id.0;
        let topics = request.topics.iter().map(|topic| {
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
            (&topic.name.0, indexes.collect())
        });
        let committer = Committer {
            member_id: &request.member_id,
            generation: request.generation_id_or_member_epoch,
            instance_id: request.group_instance_id.as_ref(),
            is_transactional: false,
        };
        self.validate_offset_commit(moment, api_version, group, committer, topics)?;

        self.observe_commit(group, request.generation_id_or_member_epoch);
        self.refresh_session(moment, group, &request.member_id);

        let expire_timestamp_ms = if request.retention_time_ms >= 0 {
            Some(moment.wall_ms + request.retention_time_ms)
        } else {
            None
        };
        let mut records = Vec::new();
        let response = commit_response(request, |topic, partition| {
            let value = OffsetAndMetadata {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                commit_timestamp_ms: moment.wall_ms,
                expire_timestamp_ms,
            };
            self.record_commit((group, topic, partition.partition_index), value, &mut records)
        });
        self.observe_lowered(&records);
        Ok(Outcome::write(records, ticket, Response::Commit(response)))
    }

    /// Handles TxnOffsetCommit. The offsets count once the producer's transaction commits
    /// (`commitTransactionalOffset`).
    pub fn commit_transactional_offsets(
        &mut self,
        moment: Moment<'_>,
        api_version: i16,
        request: &TxnOffsetCommitRequest,
        guard: Option<VerificationGuard>,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        let group = &request.group_id.0;
        let topics = request.topics.iter().map(|topic| {
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
            (&topic.name.0, indexes.collect())
        });
        let committer = Committer {
            member_id: &request.member_id,
            generation: request.generation_id_or_member_epoch,
            instance_id: request.group_instance_id.as_ref(),
            is_transactional: true,
        };
        let valid = self.validate_offset_commit(moment, api_version, group, committer, topics);
        valid.map_err(|error| match error {
            ErrorCode::StaleMemberEpoch | ErrorCode::GroupIdNotFound
                if api_version < TRANSACTIONAL_COMMIT_KNOWS_ERRORS =>
            {
                ErrorCode::IllegalGeneration
            }
            error => error,
        })?;
        self.observe_commit(group, request.generation_id_or_member_epoch);

        let mut records = Vec::new();
        let response = transactional_commit_response(request, |topic, partition| {
            let value = OffsetAndMetadata {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                commit_timestamp_ms: moment.wall_ms,
                expire_timestamp_ms: None,
            };
            self.record_commit((group, topic, partition.partition_index), value, &mut records)
        });

        let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch, guard };
        let outcome = Outcome::write(records, ticket, Response::TransactionalCommit(response));
        Ok(Outcome { producer: Some(producer), ..outcome })
    }

    /// Adds the record of one committed offset, unless its metadata are too long. Returns the error
    /// code of the response.
    fn record_commit(
        &self,
        (group, topic, partition): (&StrBytes, &StrBytes, i32),
        value: OffsetAndMetadata,
        records: &mut Vec<GroupRecord>,
    ) -> i16 {
        if value.metadata.len() > self.config.offset_metadata_max_bytes {
            return ErrorCode::OffsetMetadataTooLarge.code();
        }
        records.push(GroupRecord::OffsetCommit {
            group: group.clone(),
            topic: topic.clone(),
            partition,
            value: Some(value),
        });
        0
    }

    /// Checks that the sender may commit for the group (`ClassicGroup.validateOffsetCommit`). A
    /// sender without a generation may commit for an unknown group, which creates a simple group. A
    /// transactional commit from before KIP-447 names no member.
    fn validate_offset_commit<'a>(
        &self,
        moment: Moment<'_>,
        api_version: i16,
        group_id: &StrBytes,
        committer: Committer<'_>,
        topics: impl Iterator<Item = (&'a StrBytes, Vec<i32>)>,
    ) -> Result<(), ErrorCode> {
        let Committer { member_id, generation, instance_id, is_transactional } = committer;
        let is_member = generation >= 0 || !member_id.is_empty() || instance_id.is_some();
        if is_transactional && self.config.defects.has(Defect::TransactionalCommitUnfenced) {
            return Ok(());
        }

        let group = match self.groups.get(group_id) {
            Some(Group::Classic(group)) => group,
            Some(Group::Share(_)) => return Err(ErrorCode::GroupIdNotFound),
            Some(Group::Consumer(_)) if is_transactional && !is_member => return Ok(()),
            Some(Group::Consumer(group)) => {
                let partitions = topics.flat_map(|(name, partitions)| {
                    let id = moment.topics.get(name).map_or(Uuid::nil(), |topic| topic.id);
                    partitions.into_iter().map(move |partition| (id, partition))
                });
                // Any version of TxnOffsetCommit with members knows their epochs.
                let api_version = if is_transactional { i16::MAX } else { api_version };
                return group.validate_offset_commit(
                    api_version,
                    member_id,
                    generation,
                    partitions,
                    self.config.accepts_earlier_epochs,
                );
            }
            None if generation < 0 => return Ok(()),
            None if is_transactional || api_version >= COMMIT_KNOWS_GROUP_ID_NOT_FOUND => {
                return Err(ErrorCode::GroupIdNotFound);
            }
            None => return Err(ErrorCode::IllegalGeneration),
        };

        // The sender is an administrator, or a consumer that is not a member.
        if generation < 0 && group.state == ClassicGroupState::Empty {
            return Ok(());
        }
        if !is_member {
            return if is_transactional { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
        }
        group.validate_member(member_id, instance_id)?;
        if generation != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        // The member knows the new generation, but commits partitions that it had in the old one.
        if group.state == ClassicGroupState::CompletingRebalance && !is_transactional {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    fn observe_commit(&mut self, group: &StrBytes, generation: i32) {
        if let Some(Group::Classic(known)) = self.groups.get(group)
            && generation >= 0
            && generation != known.generation
        {
            let group = group.clone();
            let current = known.generation;
            self.observations.push(GroupObservation::StaleCommit { group, generation, current });
        }
    }

    fn observe_lowered(&mut self, records: &[GroupRecord]) {
        for record in records {
            if let GroupRecord::OffsetCommit { group, topic, partition, value: Some(new) } = record
                && let Some(old) =
                    self.offsets.get(group, topic, *partition).and_then(Written::latest)
                && new.offset < old.offset
            {
                self.observations.push(GroupObservation::OffsetLowered {
                    group: group.clone(),
                    topic: topic.clone(),
                    partition: *partition,
                    offset: new.offset,
                    before: old.offset,
                });
            }
        }
    }

    /// A commit also counts as a heartbeat of a classic member.
    fn refresh_session(&mut self, moment: Moment<'_>, group: &StrBytes, member: &StrBytes) {
        let Some(Group::Classic(group)) = self.groups.get(group) else { return };
        if !matches!(group.state, ClassicGroupState::Stable | ClassicGroupState::PreparingRebalance)
        {
            return;
        }
        if let Some(member) = group.members.get(member) {
            let timeout = duration_of(member.session_timeout_ms);
            let key = TimerKey::Heartbeat { group: group.id.clone(), member: member.id.clone() };
            self.timers.set(key, moment.now + timeout);
        }
    }

    /// A member of a consumer group names itself and its epoch. An unknown group has no offsets,
    /// which is no error.
    pub fn validate_offset_fetch(
        &self,
        request: &OffsetFetchRequestGroup,
    ) -> Result<(), ErrorCode> {
        match self.groups.get(&request.group_id.0) {
            Some(Group::Consumer(group)) => {
                group.validate_offset_fetch(request.member_id.as_ref(), request.member_epoch)
            }
            Some(Group::Classic(_) | Group::Share(_)) | None => Ok(()),
        }
    }

    /// Handles OffsetFetch (`fetchOffsets`). It reads the state up to `committed`, or everything
    /// written if that is `None`.
    pub fn fetch_offsets(
        &self,
        request: &OffsetFetchRequestGroup,
        committed: Option<Offset>,
    ) -> OffsetFetchResponseGroup {
        let group = &request.group_id.0;
        let response = OffsetFetchResponseGroup::default().with_group_id(request.group_id.clone());
        let Some(asked) = &request.topics else {
            return response.with_topics(self.fetch_all_offsets(group, committed));
        };

        let topics = asked.iter().map(|topic| {
            let partitions = topic
                .partition_indexes
                .iter()
                .map(|index| self.fetch_offset(group, &topic.name.0, *index, committed));
            OffsetFetchResponseTopics::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        response.with_topics(topics.collect())
    }

    /// Returns every partition for which the group has an offset (`fetchAllOffsets`).
    fn fetch_all_offsets(
        &self,
        group: &StrBytes,
        committed: Option<Offset>,
    ) -> Vec<OffsetFetchResponseTopics> {
        let mut topics = Vec::new();
        for (name, partitions) in self.offsets.topics_of(group) {
            let mut topic = OffsetFetchResponseTopics::default().with_name(TopicName(name.clone()));
            for (index, written) in partitions {
                if written.as_of(committed).is_some() {
                    topic.partitions.push(self.fetch_offset(group, name, *index, committed));
                }
            }
            if !topic.partitions.is_empty() {
                topics.push(topic);
            }
        }
        topics
    }

    fn fetch_offset(
        &self,
        group: &StrBytes,
        topic: &StrBytes,
        partition: i32,
        committed: Option<Offset>,
    ) -> OffsetFetchResponsePartitions {
        // A client that wants stable offsets waits for the end of transactions that may change
        // them.
        if committed.is_none() && self.offsets.is_pending(group, topic, partition) {
            return unstable(partition);
        }
        let written = self.offsets.get(group, topic, partition);
        fetched(partition, written.and_then(|written| written.as_of(committed)))
    }

    /// Handles OffsetDelete. The offsets of a subscribed topic stay (`deleteOffsets`).
    pub fn delete_offsets(
        &mut self,
        request: &OffsetDeleteRequest,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        let id = &request.group_id.0;
        let group = self.groups.get(id).filter(|group| !matches!(group, Group::Share(_)));
        let group = group.ok_or(ErrorCode::GroupIdNotFound)?;
        if let Group::Classic(group) = group
            && group.state != ClassicGroupState::Empty
            && !group.uses_consumer_protocol()
        {
            return Err(ErrorCode::NonEmptyGroup);
        }

        let mut records = Vec::new();
        let mut topics = Vec::new();
        for topic in &request.topics {
            let is_subscribed = group.is_subscribed_to(&topic.name.0);
            let error_code =
                if is_subscribed { ErrorCode::GroupSubscribedToTopic.code() } else { 0 };
            let mut partitions = Vec::new();
            for partition in &topic.partitions {
                let index = partition.partition_index;
                let has_offset =
                    self.offsets.get(id, &topic.name.0, index).and_then(Written::latest).is_some();
                let is_pending = self.offsets.is_pending(id, &topic.name.0, index);
                if !is_subscribed && (has_offset || is_pending) {
                    records.push(offset_tombstone(id, &topic.name.0, index));
                }
                let result = OffsetDeleteResponsePartition::default().with_partition_index(index);
                partitions.push(result.with_error_code(error_code));
            }
            let result = OffsetDeleteResponseTopic::default().with_name(topic.name.clone());
            topics.push(result.with_partitions(partitions));
        }

        let response = OffsetDeleteResponse::default().with_topics(topics);
        Ok(Outcome::write(records, ticket, Response::OffsetDelete(response)))
    }

    /// The tombstones of all offsets of a topic that has been deleted (`onPartitionsDeleted`).
    pub fn forget_topic(&self, topic: &StrBytes) -> Outcome {
        let mut records = Vec::new();
        for group in self.offsets.groups() {
            let topic_offsets = self.offsets.latest_of(group).filter(|(name, ..)| *name == topic);
            records.extend(
                topic_offsets
                    .map(|(topic, partition, _)| offset_tombstone(group, topic, partition)),
            );
        }

        let pending = self.offsets.pending_keys().filter(|(_, name, _)| name == topic);
        records.extend(
            pending.map(|(group, topic, partition)| offset_tombstone(group, topic, *partition)),
        );
        Outcome { records, replay: true, ..Outcome::default() }
    }
}

fn unstable(partition: i32) -> OffsetFetchResponsePartitions {
    fetched(partition, None).with_error_code(ErrorCode::UnstableOffsetCommit.code())
}

fn fetched(partition: i32, value: Option<&OffsetAndMetadata>) -> OffsetFetchResponsePartitions {
    let (offset, leader_epoch) = value.map_or(NONE, |value| (value.offset, value.leader_epoch));
    OffsetFetchResponsePartitions::default()
        .with_partition_index(partition)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(leader_epoch)
        .with_metadata(Some(value.map(|value| value.metadata.clone()).unwrap_or_default()))
}
