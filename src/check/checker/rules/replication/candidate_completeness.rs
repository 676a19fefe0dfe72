//! Every member of the ISR or the ELR can be elected, so each must hold all committed records. This
//! is checked when records become committed, and when a replica joins. A member that holds other
//! records instead breaks `strong-isr`.

use faultline_protocol::observe::TruncationReason;
use faultline_trace::{Gone, covering, range};

use super::leader_completeness::{hole_in_committed_log, lost_copy, unheard_loss};
use super::log_matching::{epochs_deleted, hidden_by_wrong_epochs};
use crate::rules::prelude::*;
use crate::violation::Weakness;

pub const RULE: Definition = Definition::new(
    "candidate-completeness",
    "candidate completeness (every member of the ISR, who may be elected, holds everything below \
     the high watermark)",
)
.allowed_by(exemption)
.seen_on_kafka()
.rests_on_metadata();

/// Checks the `batches` that `leader` has just committed at `offsets`.
#[inline]
pub fn check_commit(
    partition: &Partition,
    leader: BrokerId,
    batches: &[BatchInfo],
    offsets: Range<Offset>,
) -> Vec<ViolationKind> {
    // Kafka can keep a removed replica in the ELR, but does not elect it.
    let eligible = partition.elr.iter().filter(|member| partition.replicas.contains(member));
    let high_watermark = offsets.end;

    let mut violations = Vec::new();
    for &broker in partition.isr.iter().chain(eligible) {
        let Some(member) = weakness(partition, broker, batches, offsets.clone()) else { continue };
        violations.push(if partition.isr.contains(&broker) {
            ViolationKind::CommittedWithout { leader, high_watermark, member }
        } else {
            ViolationKind::EligibleWithout { leader, high_watermark, member }
        });
    }
    violations
}

pub fn check_new_member(partition: &Partition, broker: BrokerId) -> Option<ViolationKind> {
    let from = partition.replica(broker).map_or(Offset::ZERO, |member| member.compared);
    let end = partition.high_watermark;
    let member = weakness(partition, broker, &partition.committed, from.min(end)..end)?;
    Some(ViolationKind::JoinedWithout { high_watermark: end, member })
}

#[inline]
fn weakness(
    partition: &Partition,
    broker: BrokerId,
    expected: &[BatchInfo],
    offsets: Range<Offset>,
) -> Option<Weakness> {
    let log_end = partition.log_end(broker);
    if log_end < offsets.end {
        return Some(Weakness::Short { broker, log_end });
    }
    let offset =
        partition.divergence(partition.replica(broker)?, expected, offsets.start, offsets.end)?;
    Some(Weakness::Diverged { broker, offset })
}

pub fn exemption(case: &Case) -> Option<Exemption> {
    let state = case.state;
    let partition = case.partition()?;
    let (leader, end, member) = match *case.violation {
        ViolationKind::CommittedWithout { leader, high_watermark, member }
        | ViolationKind::EligibleWithout { leader, high_watermark, member } => {
            (leader, high_watermark, member)
        }
        ViolationKind::JoinedWithout { high_watermark, member } => {
            (partition.leader, high_watermark, member)
        }
        _ => return None,
    };

    match member {
        Weakness::Short { broker, log_end } => {
            let reason = why_lacking(state, partition, leader, broker, end + -1);
            // A follower is caught up if its leader has no record beyond the follower's log end
            // (`LocalLog.read`).
            let lacks_no_record = range(&partition.committed, log_end, end).is_empty();
            if reason.is_none() && lacks_no_record {
                return hole_in_committed_log(state, partition, log_end..end);
            }
            reason
        }
        Weakness::Diverged { broker, offset } => {
            // The first records of a lost batch may have expired before.
            let last =
                covering(&partition.committed, offset).map_or(offset, |batch| batch.last_offset);
            why_lacking(state, partition, leader, broker, last)
                .or_else(|| hole_in_committed_log(state, partition, offset..last + 1))
                .or_else(|| hidden_by_wrong_epochs(state, partition.id, broker, offset))
                .or_else(|| epochs_deleted(state, partition.id, broker, offset))
        }
    }
}

/// Why `leader` may treat an offset as replicated although `member` lacks it.
pub fn why_lacking(
    state: &ClusterState,
    partition: &Partition,
    leader: BrokerId,
    member: BrokerId,
    offset: Offset,
) -> Option<Exemption> {
    let is_outdated = |loss: &Exemption| {
        loss.cause() == Cause::InSyncReplicaLostPower
            && has_taken_over_since_power_loss(partition, leader, member)
    };

    lost_copy(state, partition, member, offset)
        .filter(|loss| !is_outdated(loss))
        .or_else(|| forgotten_offset(state, partition, member, offset))
        .or_else(|| {
            state
                .search_exemptions(Durability, Subject::Replica(partition.id, member))
                .by(Cause::EligibleButMoved)
                .find()
        })
        .or_else(|| {
            state
                .search_exemptions(Durability, Subject::Partition(partition.id))
                .covering(offset)
                .find()
        })
        .or_else(|| unheard_loss(state, partition, leader, offset..offset + 1))
}

/// The defect by which a follower has truncated a record that it had deleted, and has thereby
/// forgotten that this offset is taken.
pub fn forgotten_offset(
    state: &ClusterState,
    partition: &Partition,
    broker: BrokerId,
    offset: Offset,
) -> Option<Exemption> {
    let gone = partition.replica(broker)?.log.gone(offset);
    if gone != Gone::Truncated(TruncationReason::HighWatermark) {
        return None;
    }

    let search = state.search_exemptions(Durability, Subject::Replica(partition.id, broker));
    search.by(Cause::DeletedRecordsWithoutEpochs).covering(offset).find()
}

/// Whether `member` has led since its power loss, and `leader` came after that.
///
/// The last replica never leaves the ISR, so nothing else ends the exemption of its power loss. But
/// a new leader counts only the fetches that it has served itself (`Replica.resetReplicaState`).
fn has_taken_over_since_power_loss(
    partition: &Partition,
    leader: BrokerId,
    member: BrokerId,
) -> bool {
    let Some(leader) = partition.replica(leader) else { return false };
    let Some(member) = partition.replica(member) else { return false };

    // A leader that has missed its own replacement keeps what it knew of its followers.
    if leader.broker == member.broker || leader.leadership.stale_to.is_some() {
        return false;
    }

    match (member.led_after_power_loss, leader.leads) {
        (Some(earlier), Some(current)) => earlier < current,
        _ => false,
    }
}
