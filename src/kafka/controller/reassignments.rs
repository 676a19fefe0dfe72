//! Partition reassignments (KIP-455, KIP-860). New replicas join the old ones, which leave once all
//! new ones are in sync.

use std::collections::BTreeSet;

use faultline_protocol::wire::error_message;
use faultline_protocol::{BrokerId, ErrorCode};
use faultline_server::metadata::{MetadataRecord, PartitionState, TopicImage};
use kafka_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    BrokerId as WireBrokerId, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::partition_change::{Election, PartitionChangeBuilder};
use super::state::{ControllerState, Decision};
use super::topics::{ApiError, check_replicas, default_directory, error};

/// A partition's replicas, with those being added and removed (`PartitionReassignmentReplicas`).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reassignment {
    /// All replicas. Those being removed are at the end.
    pub replicas: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
}

impl Reassignment {
    /// Returns the partition's current reassignment.
    pub fn of(partition: &PartitionState) -> Reassignment {
        Reassignment {
            replicas: partition.replicas.clone(),
            adding: partition.adding.clone(),
            removing: partition.removing.clone(),
        }
    }

    /// Returns the reassignment from `now` to `target`. A replica in both lists stays.
    fn between(now: &[BrokerId], target: &[BrokerId]) -> Reassignment {
        let difference = |of: &[BrokerId], without: &[BrokerId]| {
            let left: BTreeSet<BrokerId> =
                of.iter().copied().filter(|replica| !without.contains(replica)).collect();
            Vec::from_iter(left)
        };
        let removing = difference(now, target);
        let replicas = target.iter().chain(&removing).copied().collect();
        Reassignment { replicas, adding: difference(target, now), removing }
    }

    /// Returns the final replicas and ISR if the reassignment can complete
    /// (`maybeCompleteReassignment`). All new replicas must be in sync. If the replication factor
    /// shrinks, all remaining ones must be.
    pub fn completed(&self, isr: &[BrokerId]) -> Option<(Vec<BrokerId>, Vec<BrokerId>)> {
        if self.adding.is_empty() && self.removing.is_empty() {
            return None;
        }
        let staying = |of: &[BrokerId]| -> Vec<BrokerId> {
            of.iter().copied().filter(|replica| !self.removing.contains(replica)).collect()
        };
        let (replicas, isr) = (staying(&self.replicas), staying(isr));
        let has_all = |wanted: &[BrokerId]| wanted.iter().all(|replica| isr.contains(replica));
        let shrinks = self.adding.len() < self.removing.len();
        let is_complete =
            !isr.is_empty() && has_all(&self.adding) && (!shrinks || has_all(&replicas));
        is_complete.then_some((replicas, isr))
    }
}

/// Reassigns each partition independently. A partition without replicas is cancelled
/// (`alterPartitionReassignments`).
pub fn alter_partition_reassignments(
    state: &ControllerState,
    request: &AlterPartitionReassignmentsRequest,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let may_resize = request.allow_replication_factor_change;
    let mut records = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for target in &topic.partitions {
            let result = ReassignablePartitionResponse::default()
                .with_partition_index(target.partition_index);
            partitions.push(match alter_one(state, &topic.name, target, may_resize) {
                Ok(record) => {
                    records.extend(record);
                    result.with_error_message(None)
                }
                Err((code, message)) => {
                    // Kafka's exception for this one has no message.
                    let message = Some(error_message(message))
                        .filter(|_| code != ErrorCode::NoReassignmentInProgress);
                    result.with_error_code(code.code()).with_error_message(message)
                }
            });
        }
        topics.push(
            ReassignableTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions),
        );
    }
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(may_resize)
        .with_error_message(None)
        .with_responses(topics);
    Decision { records, response }
}

fn alter_one(
    state: &ControllerState,
    name: &TopicName,
    target: &ReassignablePartition,
    may_resize: bool,
) -> Result<Option<MetadataRecord>, ApiError> {
    let (name, index) = (name.as_str(), target.partition_index);
    let Some(topic) = state.image.topic(name) else {
        return error(
            ErrorCode::UnknownTopicOrPartition,
            format!("Unable to find a topic named {name}."),
        );
    };
    let Some(partition) = topic.partitions.get(&index) else {
        return error(
            ErrorCode::UnknownTopicOrPartition,
            format!("Unable to find partition {name}:{index}."),
        );
    };
    match &target.replicas {
        None => cancel(state, topic, index, partition),
        Some(replicas) => {
            let replicas: Vec<BrokerId> = replicas.iter().map(|id| BrokerId(id.0)).collect();
            check_replicas(state, &replicas, None)?;
            if !may_resize {
                let now = partition.replicas.len() - partition.removing.len();
                if now != replicas.len() {
                    let message = format!(
                        "The replication factor is changed from {now} to {}",
                        replicas.len()
                    );
                    return error(ErrorCode::InvalidReplicationFactor, message);
                }
            }
            Ok(change(state, topic, index, partition, &replicas))
        }
    }
}

/// `changePartitionReassignment`. No record if the partition has these replicas already.
fn change(
    state: &ControllerState,
    topic: &TopicImage,
    index: i32,
    partition: &PartitionState,
    target: &[BrokerId],
) -> Option<MetadataRecord> {
    let reassignment = Reassignment::between(&partition.replicas, target);
    let new = reassignment.adding.clone();
    // As in Kafka, an empty list of additions or removals keeps the list that is already in
    // progress.
    let or_now =
        |next: Vec<BrokerId>, now: &Vec<BrokerId>| if next.is_empty() { now.clone() } else { next };
    let reassignment = Reassignment {
        replicas: reassignment.replicas,
        adding: or_now(reassignment.adding, &partition.adding),
        removing: or_now(reassignment.removing, &partition.removing),
    };
    let mut builder =
        PartitionChangeBuilder::new(state, topic, partition, |b| state.may_lead(partition, b))
            .target(reassignment);
    for broker in new {
        builder = builder.directory(broker, default_directory(state, broker));
    }
    builder.build(topic.id, index)
}

/// Reverts to the original replicas (`PartitionReassignmentRevert`). If only new replicas are in
/// sync, the next leader may lack records, so this needs `unclean.leader.election.enable`.
fn cancel(
    state: &ControllerState,
    topic: &TopicImage,
    index: i32,
    partition: &PartitionState,
) -> Result<Option<MetadataRecord>, ApiError> {
    if !partition.is_reassigning() {
        return error(
            ErrorCode::NoReassignmentInProgress,
            "No partition reassignment is in progress.",
        );
    }
    let old = |of: &[BrokerId]| -> Vec<BrokerId> {
        of.iter().copied().filter(|replica| !partition.adding.contains(replica)).collect()
    };
    let (replicas, mut isr) = (old(&partition.replicas), old(&partition.isr));
    let may_be_unclean = state.unclean_leader_election_enabled(topic);
    if isr.is_empty() {
        if !may_be_unclean {
            let message = format!(
                "Unable to revert partition assignment for {}:{index} because it would require an \
                 unclean leader election.",
                topic.name
            );
            return error(ErrorCode::InvalidReplicaAssignment, message);
        }
        isr.extend(replicas.first());
    }
    let election = if may_be_unclean { Election::Unclean } else { Election::Online };
    let builder =
        PartitionChangeBuilder::new(state, topic, partition, |b| state.may_lead(partition, b))
            .election(election)
            .target_isr(isr)
            .target(Reassignment { replicas, ..Reassignment::default() });
    Ok(builder.build(topic.id, index))
}

/// Lists the reassignments in progress, for all topics or the requested ones
/// (`listPartitionReassignments`).
pub fn list_partition_reassignments(
    state: &ControllerState,
    request: &ListPartitionReassignmentsRequest,
) -> Decision<ListPartitionReassignmentsResponse> {
    let of_topic = |topic: &TopicImage, asked: Option<&[i32]>| {
        let is_asked = |index: &i32| asked.is_none_or(|asked| asked.contains(index));
        let ongoing = topic
            .partitions
            .iter()
            .filter(|(index, partition)| is_asked(index) && partition.is_reassigning());
        let partitions: Vec<OngoingPartitionReassignment> =
            ongoing.map(|(index, state)| describe(*index, state)).collect();
        let name = TopicName(StrBytes::from_string(topic.name.clone()));
        (!partitions.is_empty()).then(|| {
            OngoingTopicReassignment::default().with_name(name).with_partitions(partitions)
        })
    };
    let topics: Vec<OngoingTopicReassignment> = match &request.topics {
        None => state.image.topics.values().filter_map(|topic| of_topic(topic, None)).collect(),
        Some(asked) => asked
            .iter()
            .filter_map(|asked| {
                of_topic(state.image.topic(&asked.name)?, Some(&asked.partition_indexes))
            })
            .collect(),
    };
    Decision::read_only(
        ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics),
    )
}

fn describe(index: i32, partition: &PartitionState) -> OngoingPartitionReassignment {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| WireBrokerId(id.0)).collect();
    OngoingPartitionReassignment::default()
        .with_partition_index(index)
        .with_replicas(ids(&partition.replicas))
        .with_adding_replicas(ids(&partition.adding))
        .with_removing_replicas(ids(&partition.removing))
}
