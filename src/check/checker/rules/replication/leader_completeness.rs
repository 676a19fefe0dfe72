//! A new leader must hold every committed record.
//!
//! This file decides on every loss of committed records. Kafka may lose what the leader of an
//! unclean election lacks, and what the last replica that could lead had not flushed when it lost
//! power. A disk that lies exempts only what its own machine lost, and what a follower has missed
//! because of damaged leader epochs. A crash of a process, an orderly stop or a network fault never
//! exempts the loss of a record that nobody has deleted.

use faultline_trace::{Gone, range};

use super::log_matching::hidden_by_wrong_epochs;
use crate::rules::prelude::*;
use crate::state::partition::Compacted;

pub const RULE: Definition = Definition::new(
    "leader-completeness",
    "leader completeness (a leader holds everything below the true high watermark)",
)
.allowed_by(exemption)
.seen_on_kafka()
.rests_on_metadata();

/// `lacks` is the first committed offset that the new leader does not have. Nobody misses deleted
/// records.
pub fn check(
    partition: &Partition,
    broker: BrokerId,
    epoch: LeaderEpoch,
    lacks: Option<Offset>,
) -> Option<ViolationKind> {
    let from = lacks?.max(partition.expired_to).max(partition.led_from);
    let end = partition.high_watermark;
    if from < end {
        return Some(ViolationKind::LeaderLacks { broker, epoch, from, end });
    }
    None
}

fn exemption(case: &Case) -> Option<Exemption> {
    let ViolationKind::LeaderLacks { from, .. } = *case.violation else { return None };
    case.state
        .search_exemptions(Durability, Subject::Records(case.partition()?.id))
        .covering(from)
        .find()
}

/// The offsets that a new leader may lack, and why. They can lie beyond the committed log, because
/// a deposed leader may still commit what this replica had confirmed before it lost it.
pub fn loss(
    state: &ClusterState,
    partition: &Partition,
    leader: &Replica,
    lacks: Option<Offset>,
) -> Option<(Exemption, Range<Offset>)> {
    let id = partition.id;
    let broker = leader.broker;
    let end = partition.high_watermark;
    if let Some(unclean) = state
        .search_exemptions(Durability, Subject::Partition(id))
        .by(Cause::UncleanElection)
        .find()
    {
        return Some((unclean, unclean_scope(state, id, leader, lacks.unwrap_or(end))));
    }
    let replica_exemptions = || state.search_exemptions(Durability, Subject::Replica(id, broker));
    if let Some(removed) = replica_exemptions().by(Cause::EligibleButMoved).find() {
        return Some((removed, lacks.unwrap_or(end)..UNBOUNDED));
    }

    let from = lacks.unwrap_or(leader.log.log_end());
    let lacking_from = |first| first..leader.log.removal(first).1.end.max(end);
    let offsets = lacking_from(from);
    let missed = state
        .search_exemptions(Durability, Subject::Partition(id))
        .covering(from)
        .find_by(|span| span.exemption().cause() != Cause::LateIsrChange);
    if let Some(exemption) = missed {
        return Some((exemption, offsets));
    }

    let undeleted = after_deleted(partition, leader, from);
    if let Some(exemption) = lost_by_disk(state, partition, leader, undeleted) {
        return Some((exemption, lacking_from(undeleted)));
    }

    // The remaining causes explain only committed records. A hidden epoch does not shorten a log.
    let lacks = lacks?;
    let is_long_enough =
        leader.log.log_end() >= end || lost_copy(state, partition, broker, end + -1).is_some();
    let hidden = hidden_by_compaction(state, partition, leader, lacks)
        .or_else(|| hidden_by_wrong_epochs(state, id, broker, lacks));
    if is_long_enough && let Some(hidden) = hidden {
        return Some((hidden, offsets));
    }

    // A follower that has restarted its log at a later offset must have everything from there on.
    let restarted_at = Offset(leader.log.begun_anew_at);
    if partition.first_lacking(leader, restarted_at).is_some() {
        return None;
    }
    let restart = replica_exemptions().by(Cause::FollowerLogStartsTooLate).covering(from).find()?;
    Some((restart, from..restarted_at))
}

/// The first offset from `from` on that a replica must account for. Nobody misses deleted records,
/// so a truncation that took only those needs no reason.
fn after_deleted(partition: &Partition, replica: &Replica, from: Offset) -> Offset {
    match replica.log.removal(from) {
        (Gone::Truncated(_), taken) if taken.end <= partition.expired_to => taken.end,
        _ => from,
    }
}

/// The power loss or disk fault that took a new leader's records from `from` on, if Kafka could not
/// have known a better replica.
fn lost_by_disk(
    state: &ClusterState,
    partition: &Partition,
    leader: &Replica,
    from: Offset,
) -> Option<Exemption> {
    let lost = lost_copy(state, partition, leader.broker, from)?;

    // The ISR may also be empty, if the leader was fenced again before it heard of its election.
    let is_last = partition.isr.iter().all(|member| *member == leader.broker);
    if lost.cause() == Cause::InSyncReplicaLostPower {
        return if is_last { Some(lost.causing(Cause::LastReplicaLostPower)) } else { None };
    }

    if lost.cause() == Cause::UnregisteredFollowerJoins {
        return Some(lost);
    }

    // A broker does not read its log after an orderly stop, and never reads below the recovery
    // point. So a hole there does not keep it out of the ISR.
    let (gone, _) = leader.log.removal(from);
    let is_unread =
        gone == Gone::Restart || (gone == Gone::FlushedAndLost && from < leader.log.log_end());
    if is_last || is_unread { Some(lost) } else { None }
}

/// The offsets that an unclean election covers, if its winner lacks those from `from` on. That
/// replica has confirmed nothing, but a sound disk still has what it had flushed.
fn unclean_scope(
    state: &ClusterState,
    id: TopicPartition,
    leader: &Replica,
    from: Offset,
) -> Range<Offset> {
    let is_sound = !leader.was_emptied
        && state.corruption(id, leader.broker, FileKind::ALL, ALL_OFFSETS).is_none();
    match leader.log.removal(from) {
        (Gone::FlushedAndLost, lost) if is_sound => lost.end..UNBOUNDED,
        _ => from..UNBOUNDED,
    }
}

/// The fault by which a replica has lost its copy of an offset, if the controller could not know of
/// that.
pub fn lost_copy(
    state: &ClusterState,
    partition: &Partition,
    broker: BrokerId,
    offset: Offset,
) -> Option<Exemption> {
    let id = partition.id;
    let replica = partition.replica(broker)?;
    let power_loss = state
        .search_exemptions(Durability, Subject::Replica(id, broker))
        .by(Cause::InSyncReplicaLostPower)
        .find();

    let (gone, lost) = replica.log.removal(offset);
    let corruption = || state.corruption(id, broker, &[FileKind::Log], lost.start..offset + 1);
    let unchecked = state
        .search_exemptions(Durability, Subject::Replica(id, broker))
        .by(Cause::UnregisteredFollowerJoins)
        .find();
    match gone {
        Gone::PowerLoss | Gone::FlushedAndLost if unchecked.is_some() => unchecked,
        Gone::PowerLoss => power_loss.or_else(corruption),
        Gone::FlushedAndLost if replica.is_replaced => {
            Some(power_loss?.causing(Cause::DiskReplaced))
        }
        Gone::FlushedAndLost | Gone::Restart => corruption(),
        Gone::NeverHad | Gone::Truncated(_) | Gone::Expired | Gone::TopicDeleted => None,
    }
}

/// A loss of these offsets by a leader that `broker` has not heard of. An unclean election counts
/// for all offsets, and before its leader has taken over.
pub fn unheard_loss(
    state: &ClusterState,
    partition: &Partition,
    broker: BrokerId,
    offsets: Range<Offset>,
) -> Option<Exemption> {
    let deposed = partition.superseded_at(partition.replica(broker)?.log.epoch?)?;
    let pending = state
        .search_exemptions(Durability, Subject::Partition(partition.id))
        .by(Cause::UncleanElection)
        .find();
    let search =
        || state.search_exemptions(Durability, Subject::Records(partition.id)).since(deposed);
    pending
        .or_else(|| search().by(Cause::UncleanElection).find())
        .or_else(|| search().overlapping(offsets).find())
}

/// A leader could not read these offsets, and moved its high watermark over them. Other replicas
/// still hold them.
pub fn hole_in_committed_log(
    state: &ClusterState,
    partition: &Partition,
    offsets: Range<Offset>,
) -> Option<Exemption> {
    let search = state
        .search_exemptions(Durability, Subject::Records(partition.id))
        .by(Cause::UntrustedDisk)
        .since(EventId::FIRST);
    search.overlapping(offsets).find()
}

/// The compaction that has hidden from a replica where its log diverges. The replica holds a batch
/// that was never committed, at or before `offset`, where compaction has removed the committed one.
pub fn hidden_by_compaction(
    state: &ClusterState,
    partition: &Partition,
    replica: &Replica,
    offset: Offset,
) -> Option<Exemption> {
    let is_compacted = |batch: &BatchInfo| {
        partition.compacted.get(&batch.base_offset) == Some(&Compacted::Removed)
    };
    let mut strays = replica
        .range(Offset::ZERO, offset + 1)
        .iter()
        .filter(|batch| !partition.is_committed(batch));
    let stray = strays.find(|stray| {
        range(&partition.committed, stray.base_offset, stray.last_offset + 1)
            .iter()
            .any(is_compacted)
    })?;

    let search = state.removal(partition.id, Cause::Compacted, state.now.event);
    Some(search.covering(stray.base_offset).find()?.causing(Cause::HiddenEpochStart))
}
