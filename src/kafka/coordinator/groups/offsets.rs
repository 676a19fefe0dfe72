//! Committed offsets (`OffsetMetadataManager`).
//!
//! A commit is in the state as soon as it is appended; until it is committed, readers that do not
//! ask for stable offsets see what was there before (Kafka keeps timeline data structures for
//! that). A commit in a transaction is pending until the transaction's marker comes.

use std::collections::{BTreeMap, BTreeSet};

use faultline_log::VerificationGuard;
use faultline_log::batch::NO_PRODUCER_ID;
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
use super::record::{GroupRecord, OffsetAndMetadata};
use super::request::{commit_response, transactional_commit_response};
use super::shard::{Group, Moment, Outcome, Shard, offset_tombstone};
use super::timers::TimerKey;
use super::{GroupObservation, Response, Ticket};
use crate::Producer;

/// `INVALID_OFFSET` and `NO_PARTITION_LEADER_EPOCH`
const NONE: (i64, i32) = (-1, -1);

/// From this version of OffsetCommit on an unknown group is reported as such.
const COMMIT_KNOWS_GROUP_ID_NOT_FOUND: i16 = 9;

/// From this version of TxnOffsetCommit on an unknown group, and an old member epoch, are reported
/// as such.
const TRANSACTIONAL_COMMIT_KNOWS_ERRORS: i16 = 6;

/// The offsets written for one partition, in order: the last committed one and those after it.
#[derive(Default)]
struct Written {
    versions: Vec<(Offset, Option<OffsetAndMetadata>)>,
    /// The log offset of the last one's record. In a transaction it lies before the marker that
    /// made it count.
    recorded_at: Offset,
}

impl Written {
    fn latest(&self) -> Option<&OffsetAndMetadata> {
        self.versions.last()?.1.as_ref()
    }

    fn at(&self, committed: Offset) -> Option<&OffsetAndMetadata> {
        self.versions.iter().rev().find(|(offset, _)| *offset < committed)?.1.as_ref()
    }
}

/// One group's offsets, by topic and partition.
type OfGroup = BTreeMap<StrBytes, BTreeMap<i32, Written>>;

/// Group, topic and partition.
type Place = (StrBytes, StrBytes, i32);

/// The offsets of a shard's groups.
pub(super) struct Offsets {
    by_group: BTreeMap<StrBytes, OfGroup>,
    /// The offsets of open transactions by producer, each with the log offset of its record.
    pending: BTreeMap<i64, BTreeMap<Place, (Offset, OffsetAndMetadata)>>,
    /// The producers whose open transactions have an offset for each partition.
    open: BTreeMap<Place, BTreeSet<i64>>,
    /// The records below this offset are committed, so no request reads the values that they
    /// replaced.
    committed: Offset,
}

impl Offsets {
    pub fn new() -> Offsets {
        let (pending, open) = (BTreeMap::new(), BTreeMap::new());
        Offsets { by_group: BTreeMap::new(), pending, open, committed: Offset::ZERO }
    }

    pub fn set_committed(&mut self, committed: Offset) {
        assert!(committed >= self.committed);
        self.committed = committed;
    }

    /// Forgets committed tombstones.
    pub fn prune(&mut self) {
        let committed = self.committed;
        let is_gone = |written: &Written| {
            matches!(
                &written.versions[..],
                [(offset, None)] if *offset < committed
            )
        };
        for topics in self.by_group.values_mut() {
            for partitions in topics.values_mut() {
                partitions.retain(|_, written| !is_gone(written));
            }
            topics.retain(|_, partitions| !partitions.is_empty());
        }
        self.by_group.retain(|_, topics| !topics.is_empty());
    }

    /// Applies the record at `offset`, where `None` is a tombstone. A transactional record waits
    /// for its marker.
    pub fn put(
        &mut self,
        offset: Offset,
        producer_id: i64,
        (group, topic, partition): (&StrBytes, &StrBytes, i32),
        value: Option<OffsetAndMetadata>,
    ) {
        let place = || (group.clone(), topic.clone(), partition);
        match value {
            Some(value) if producer_id != NO_PRODUCER_ID => {
                self.pending.entry(producer_id).or_default().insert(place(), (offset, value));
                self.open.entry(place()).or_default().insert(producer_id);
            }
            None if !self.open.is_empty() => {
                for producer in self.open.remove(&place()).into_iter().flatten() {
                    self.pending.get_mut(&producer).and_then(|pending| pending.remove(&place()));
                }
                self.write(offset, offset, (group, topic, partition), None);
            }
            value => self.write(offset, offset, (group, topic, partition), value),
        }
    }

    /// Ends a producer's transaction at `offset`. Its offsets count from there on, unless a later
    /// record has replaced them (`replayEndTransactionMarker`).
    pub fn end_transaction(&mut self, offset: Offset, producer_id: i64, is_commit: bool) {
        for (place, (recorded_at, value)) in self.pending.remove(&producer_id).into_iter().flatten()
        {
            if let Some(producers) = self.open.get_mut(&place) {
                producers.remove(&producer_id);
                if producers.is_empty() {
                    self.open.remove(&place);
                }
            }
            let (group, topic, partition) = &place;
            let existing =
                self.get(group, topic, *partition).filter(|written| written.latest().is_some());
            if is_commit && existing.is_none_or(|written| written.recorded_at < recorded_at) {
                self.write(offset, recorded_at, (group, topic, *partition), Some(value));
            }
        }
    }

    /// Whether an open transaction has committed something for a partition.
    pub fn is_pending(&self, group: &StrBytes, topic: &StrBytes, partition: i32) -> bool {
        !self.open.is_empty() && self.open.contains_key(&(group.clone(), topic.clone(), partition))
    }

    pub fn has_pending(&self, group: &StrBytes) -> bool {
        self.open.keys().any(|(of, ..)| of == group)
    }

    /// Partitions for which only open transactions have committed something.
    pub fn pending_only_of(&self, group: &StrBytes) -> impl Iterator<Item = (&StrBytes, i32)> {
        let of_group = self.open.keys().filter(move |(of, ..)| of == group);
        let has_none = |(group, topic, partition): &&Place| {
            self.get(group, topic, *partition).is_none_or(|written| written.latest().is_none())
        };
        of_group.filter(has_none).map(|(_, topic, partition)| (topic, *partition))
    }

    fn write(
        &mut self,
        offset: Offset,
        recorded_at: Offset,
        (group, topic, partition): (&StrBytes, &StrBytes, i32),
        value: Option<OffsetAndMetadata>,
    ) {
        let topics = self.by_group.entry(group.clone()).or_default();
        let partitions = topics.entry(topic.clone()).or_default();
        let written = partitions.entry(partition).or_default();
        written.recorded_at = recorded_at;
        let versions = &mut written.versions;
        versions.push((offset, value));
        let committed =
            versions.iter().rposition(|(offset, _)| *offset < self.committed).unwrap_or(0);
        versions.drain(..committed);
    }

    fn get(&self, group: &StrBytes, topic: &StrBytes, partition: i32) -> Option<&Written> {
        self.by_group.get(group)?.get(topic)?.get(&partition)
    }

    /// Returns the latest (topic, partition, offset) entries of a group, committed or not.
    pub fn latest_of(
        &self,
        group: &StrBytes,
    ) -> impl Iterator<Item = (&StrBytes, i32, &OffsetAndMetadata)> {
        let topics = self.by_group.get(group).into_iter().flatten();
        topics.flat_map(|(topic, partitions)| {
            partitions.iter().filter_map(move |(partition, written)| {
                Some((topic, *partition, written.latest()?))
            })
        })
    }

    pub fn groups(&self) -> impl Iterator<Item = &StrBytes> {
        self.by_group.keys()
    }
}

impl Shard {
    /// `commitOffset`
    pub fn commit_offsets(
        &mut self,
        moment: Moment<'_>,
        api_version: i16,
        request: &OffsetCommitRequest,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        let topics = request.topics.iter().map(|topic| {
            (
                &topic.name.0,
                topic
                    .partitions
                    .iter()
                    .map(|partition| partition.partition_index)
                    .collect::<Vec<_>>(),
            )
        });
        let member = (
            &request.member_id,
            request.generation_id_or_member_epoch,
            request.group_instance_id.as_ref(),
        );
        self.validate_offset_commit(
            moment,
            api_version,
            &request.group_id.0,
            member,
            topics,
            false,
        )?;
        self.observe_commit(&request.group_id.0, request.generation_id_or_member_epoch);
        self.refresh_session(moment, &request.group_id.0, &request.member_id);
        let expire_timestamp_ms =
            (request.retention_time_ms >= 0).then(|| moment.wall_ms + request.retention_time_ms);
        let mut records = Vec::new();
        let response = commit_response(request, |topic, partition| {
            let value = OffsetAndMetadata {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                commit_timestamp_ms: moment.wall_ms,
                expire_timestamp_ms,
            };
            self.record_commit(
                (&request.group_id.0, topic, partition.partition_index),
                value,
                &mut records,
            )
        });
        self.observe_lowered(&records);
        Ok(Outcome::write(records, ticket, Response::Commit(response)))
    }

    /// `commitTransactionalOffset`
    pub fn commit_transactional_offsets(
        &mut self,
        moment: Moment<'_>,
        api_version: i16,
        request: &TxnOffsetCommitRequest,
        guard: Option<VerificationGuard>,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        let topics = request.topics.iter().map(|topic| {
            (
                &topic.name.0,
                topic
                    .partitions
                    .iter()
                    .map(|partition| partition.partition_index)
                    .collect::<Vec<_>>(),
            )
        });
        let member =
            (&request.member_id, request.generation_id, request.group_instance_id.as_ref());
        let valid = self.validate_offset_commit(
            moment,
            api_version,
            &request.group_id.0,
            member,
            topics,
            true,
        );
        valid.map_err(|error| match error {
            ErrorCode::StaleMemberEpoch | ErrorCode::GroupIdNotFound
                if api_version < TRANSACTIONAL_COMMIT_KNOWS_ERRORS =>
            {
                ErrorCode::IllegalGeneration
            }
            error => error,
        })?;
        self.observe_commit(&request.group_id.0, request.generation_id);
        let mut records = Vec::new();
        let response = transactional_commit_response(request, |topic, partition| {
            let value = OffsetAndMetadata {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                commit_timestamp_ms: moment.wall_ms,
                expire_timestamp_ms: None,
            };
            self.record_commit(
                (&request.group_id.0, topic, partition.partition_index),
                value,
                &mut records,
            )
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

    /// `ClassicGroup.validateOffsetCommit`, and the simple group that a commit without membership
    /// makes. A transactional commit may come without a member, from before KIP-447.
    fn validate_offset_commit<'a>(
        &self,
        moment: Moment<'_>,
        api_version: i16,
        group_id: &StrBytes,
        (member_id, generation, instance_id): (&StrBytes, i32, Option<&StrBytes>),
        topics: impl Iterator<Item = (&'a StrBytes, Vec<i32>)>,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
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
            None => {
                return match api_version {
                    _ if generation < 0 => Ok(()),
                    _ if is_transactional => Err(ErrorCode::GroupIdNotFound),
                    COMMIT_KNOWS_GROUP_ID_NOT_FOUND.. => Err(ErrorCode::GroupIdNotFound),
                    _ => Err(ErrorCode::IllegalGeneration),
                };
            }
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
            let (group, current) = (group.clone(), known.generation);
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

    /// `fetchOffsets` and `fetchAllOffsets`. Reads the state up to `committed`, or everything
    /// written if that is `None`.
    pub fn fetch_offsets(
        &self,
        request: &OffsetFetchRequestGroup,
        committed: Option<Offset>,
    ) -> OffsetFetchResponseGroup {
        let group = &request.group_id.0;
        // A client that wants stable offsets waits for the end of transactions that may change
        // them.
        let is_unstable = |topic: &StrBytes, partition| {
            committed.is_none() && self.offsets.is_pending(group, topic, partition)
        };
        let seen = |written: &'_ Written| match committed {
            Some(committed) => written.at(committed).cloned(),
            None => written.latest().cloned(),
        };
        let topics = match &request.topics {
            Some(topics) => {
                let one = |topic: &TopicName, partition: i32| {
                    if is_unstable(&topic.0, partition) {
                        return unstable(partition);
                    }
                    let written = self.offsets.get(group, &topic.0, partition);
                    fetched(partition, written.and_then(seen).as_ref())
                };
                let topic = |name: &TopicName, partitions: &[i32]| {
                    OffsetFetchResponseTopics::default().with_name(name.clone()).with_partitions(
                        partitions.iter().map(|partition| one(name, *partition)).collect(),
                    )
                };
                topics.iter().map(|asked| topic(&asked.name, &asked.partition_indexes)).collect()
            }
            None => {
                let topics = self.offsets.by_group.get(group).into_iter().flatten();
                let all = topics.map(|(name, partitions)| {
                    let found = partitions
                        .iter()
                        .filter_map(|(index, written)| Some((*index, seen(written)?)));
                    let response = |(index, value)| match is_unstable(name, index) {
                        true => unstable(index),
                        false => fetched(index, Some(&value)),
                    };
                    OffsetFetchResponseTopics::default()
                        .with_name(TopicName(name.clone()))
                        .with_partitions(found.map(response).collect())
                });
                all.filter(|topic| !topic.partitions.is_empty()).collect()
            }
        };
        OffsetFetchResponseGroup::default()
            .with_group_id(request.group_id.clone())
            .with_topics(topics)
    }

    /// `deleteOffsets`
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
            let error =
                group.is_subscribed_to(&topic.name.0).then_some(ErrorCode::GroupSubscribedToTopic);
            let mut partitions = Vec::new();
            for partition in &topic.partitions {
                let index = partition.partition_index;
                let has_offset = self
                    .offsets
                    .get(id, &topic.name.0, index)
                    .is_some_and(|w| w.latest().is_some());
                let is_pending = self.offsets.is_pending(id, &topic.name.0, index);
                if error.is_none() && (has_offset || is_pending) {
                    records.push(offset_tombstone(id, &topic.name.0, index));
                }
                let error_code = error.map_or(0, |error| error.code());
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
            let of_topic = self.offsets.latest_of(group).filter(|(name, ..)| *name == topic);
            records.extend(
                of_topic.map(|(topic, partition, _)| offset_tombstone(group, topic, partition)),
            );
        }
        let pending = self.offsets.open.keys().filter(|(_, name, _)| name == topic);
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
