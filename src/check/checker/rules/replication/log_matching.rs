//! A replica's high watermark may pass only records that the committed log has too.

use super::leader_completeness::{hidden_by_compaction, hole_in_committed_log, unheard_loss};
use crate::rules::prelude::*;

pub const RULE: Definition = Definition::new(
    "log-matching",
    "log matching (replicas agree, record and epoch, below their high watermarks)",
)
.allowed_by(exemption)
.seen_on_kafka()
.rests_on_metadata();

/// Compares the part of a replica's log from `from` on that its high watermark has just passed.
#[inline]
pub fn check(partition: &Partition, replica: &Replica, from: Offset) -> Option<ViolationKind> {
    let end = replica.high_watermark.min(partition.high_watermark);
    if end <= from {
        return None;
    }

    let offset = partition.divergence(replica, &partition.committed, from, end)?;
    Some(ViolationKind::Diverged {
        broker: replica.broker,
        offset,
        high_watermark: replica.high_watermark,
    })
}

fn exemption(case: &Case) -> Option<Exemption> {
    let ViolationKind::Diverged { broker, offset, .. } = *case.violation else { return None };
    let state = case.state;
    let partition = case.partition()?;

    let files = [FileKind::Log, FileKind::LeaderEpochs];
    state
        .corruption(partition.id, broker, &files, Offset::ZERO..offset + 1)
        .or_else(|| hidden_by_compaction(state, partition, partition.replica(broker)?, offset))
        .or_else(|| hidden_by_wrong_epochs(state, partition.id, broker, offset))
        .or_else(|| epochs_deleted(state, partition.id, broker, offset))
        .or_else(|| unheard_loss(state, partition, broker, offset..offset + 1))
        .or_else(|| hole_in_committed_log(state, partition, offset..offset + 1))
}

/// The disk fault by which a replica was not told to drop its own record at `offset`. It has
/// damaged the leader epochs of this replica, or of a leader that it has followed.
pub fn hidden_by_wrong_epochs(
    state: &ClusterState,
    id: TopicPartition,
    broker: BrokerId,
    offset: Offset,
) -> Option<Exemption> {
    let own = state.search_exemptions(Order, Subject::Replica(id, broker));
    own.by(Cause::UntrustedDisk).covering(offset).find()
}

/// A follower without epochs truncates to its high watermark. So it keeps the committed records
/// that a leader has lost since.
pub fn epochs_deleted(
    state: &ClusterState,
    id: TopicPartition,
    broker: BrokerId,
    offset: Offset,
) -> Option<Exemption> {
    // Without an allowed loss, the records that it keeps cannot differ from the leader's.
    state.search_exemptions(Durability, Subject::Records(id)).since(EventId::FIRST).find()?;

    let own = state.search_exemptions(Order, Subject::Replica(id, broker));
    own.by(Cause::DeletedRecordsWithoutEpochs).covering(offset).find()
}
