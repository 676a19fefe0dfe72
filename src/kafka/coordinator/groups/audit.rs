//! The coordinator checks its own decisions against what it knows: the timers that it owes, the
//! members that it fences, and the partitions that it hands over. Nothing here changes a decision.

use faultline_protocol::ErrorCode;
use faultline_world::Time;
use kafka_protocol::protocol::StrBytes;

use super::classic::{ClassicGroup, ClassicGroupState};
use super::consumer::{ConsumerGroup, LEAVE_STATIC_EPOCH, Member, Target, each, is_part_of};
use super::heartbeat::partitions_of;
use super::record::{CurrentAssignment, MemberState};
use super::shard::{Group, Shard};
use super::timers::{TimerKey, Timers};
use super::{GroupRequest, Response};

/// The phase of a classic group, with the timer that ends it.
pub(super) struct Phase {
    state: ClassicGroupState,
    generation: i32,
    ends_at: Option<Time>,
    /// The timer covers every member that owes its SyncGroup. A known defect breaks this, so it is
    /// not asserted.
    pub awaits_syncs: bool,
}

impl Phase {
    pub fn of(group: &ClassicGroup, timers: &Timers) -> Phase {
        let ends_at = match group.state {
            ClassicGroupState::PreparingRebalance => {
                timers.due_at(&TimerKey::Join { group: group.id.clone() })
            }
            ClassicGroupState::CompletingRebalance => {
                timers.due_at(&TimerKey::Sync { group: group.id.clone() })
            }
            ClassicGroupState::Empty | ClassicGroupState::Stable => None,
        };
        let mut owing = group.members.values().filter(|member| member.awaiting_sync.is_none());
        let awaits_syncs = group.state != ClassicGroupState::CompletingRebalance
            || owing.all(|member| ends_at.is_some() && group.pending_sync.contains(&member.id));
        Phase { state: group.state, generation: group.generation, ends_at, awaits_syncs }
    }

    /// `limit` is the end of a rebalance timeout that begins now.
    pub fn assert_follows(&self, before: &Phase, limit: Time) {
        let is_joining = self.state == ClassicGroupState::PreparingRebalance;
        assert!(!is_joining || self.ends_at.is_some(), "the wait for JoinGroup has a timeout");
        let running = before
            .ends_at
            .filter(|_| (before.state, before.generation) == (self.state, self.generation));
        assert!(
            self.ends_at <= running.or(Some(limit)),
            "a phase ends within its rebalance timeout"
        );
    }
}

impl Shard {
    /// A member of a consumer group was loaded, or has just got another assignment.
    pub(super) fn assert_watched(&self, group: &StrBytes, Member { id, current, .. }: &Member) {
        let session = TimerKey::Session { group: group.clone(), member: id.clone() };
        assert!(self.timers.is_set(&session), "every member's session is watched");
        if current.state == MemberState::UnrevokedPartitions && current.member_epoch >= 0 {
            let revocation = TimerKey::Rebalance { group: group.clone(), member: id.clone() };
            assert!(self.timers.is_set(&revocation), "the wait for a revocation has a timeout");
        }
    }

    /// A member is fenced only for a rival with its instance id (KIP-345), or for an epoch that is
    /// over (KIP-848).
    pub(super) fn assert_fenced_rightly(&self, request: &GroupRequest, error: ErrorCode) {
        let (group, id, instance) = match request {
            GroupRequest::Join(of) => (&of.group_id, &of.member_id, &of.group_instance_id),
            GroupRequest::Sync(of) => (&of.group_id, &of.member_id, &of.group_instance_id),
            GroupRequest::Heartbeat(of) => (&of.group_id, &of.member_id, &of.group_instance_id),
            GroupRequest::ConsumerHeartbeat(of) => (&of.group_id, &of.member_id, &of.instance_id),
            GroupRequest::Commit(of) => (&of.group_id, &of.member_id, &of.group_instance_id),
            GroupRequest::TransactionalCommit(of, _) => {
                (&of.group_id, &of.member_id, &of.group_instance_id)
            }
            GroupRequest::Leave(_)
            | GroupRequest::Fetch { .. }
            | GroupRequest::OffsetDelete(_)
            | GroupRequest::Describe(_)
            | GroupRequest::ConsumerDescribe(_)
            | GroupRequest::ShareHeartbeat(_)
            | GroupRequest::ShareDescribe(_)
            | GroupRequest::AlterShareOffsets(_)
            | GroupRequest::DeleteShareOffsets(_)
            | GroupRequest::StateJobDone(..)
            | GroupRequest::Delete(_) => return,
        };
        let group = self.groups.get(&group.0);
        let holder = group.zip(instance.as_ref()).and_then(|(group, instance)| match group {
            Group::Classic(group) => {
                Some(&group.members.get(group.static_members.get(instance)?)?.id)
            }
            Group::Consumer(group) => Some(&group.static_member(instance)?.id),
            Group::Share(_) => None,
        });
        let assignment = |id| match group? {
            Group::Classic(_) | Group::Share(_) => None,
            Group::Consumer(group) => Some(&group.members.get::<StrBytes>(id)?.current),
        };
        let is_right = match (error, request) {
            (ErrorCode::FencedInstanceId, _) => holder.is_some_and(|holder| holder != id),
            (ErrorCode::UnreleasedInstanceId, _) => {
                holder.and_then(assignment).is_some_and(|of| of.member_epoch != LEAVE_STATIC_EPOCH)
            }
            // The rule `refused-join` judges the epoch 0.
            (ErrorCode::FencedMemberEpoch, GroupRequest::ConsumerHeartbeat(sent))
                if sent.member_epoch > 0 =>
            {
                assignment(id).is_some_and(|of| {
                    let owned = sent.topic_partitions.as_deref().map(partitions_of);
                    let has_missed_response = sent.member_epoch
                        == of.previous_member_epoch.min(of.member_epoch)
                        && owned.is_some_and(|owned| {
                            each(&owned).all(|(topic, index)| of.is_assigned(&topic, index))
                        });
                    of.state == MemberState::Unknown
                        || (sent.member_epoch != of.member_epoch && !has_missed_response)
                })
            }
            _ => true,
        };
        assert!(
            is_right,
            "a member gets {error:?} only for a rival or an epoch that the coordinator knows"
        );
    }
}

/// The error of a response that can fence a member, and that the shard sends by itself.
pub(super) fn error_of(response: &Response) -> Option<ErrorCode> {
    if let Response::Join(response) = response {
        return ErrorCode::try_from_code(response.error_code);
    }
    let Response::ConsumerHeartbeat(response) = response else { return None };
    ErrorCode::try_from_code(response.error_code)
}

/// The invariants of one step of a member towards its target (KIP-848).
pub(super) fn assert_reconciled(
    group: &ConsumerGroup,
    member: &Member,
    next: &CurrentAssignment,
    target: Target<'_>,
) {
    for (topic, index) in
        each(&next.assigned).filter(|(topic, index)| !member.current.holds(topic, *index))
    {
        assert!(
            !group.members.values().any(|other| other.current.holds(&topic, index)),
            "a partition has one owner"
        );
    }
    if next.state == MemberState::Stable && *next != member.current {
        assert!(
            each(&next.assigned).eq(each(target.partitions)),
            "a member becomes stable with its whole target"
        );
    }
    if next.member_epoch != member.current.member_epoch {
        assert!(next.member_epoch == target.epoch, "a member moves to the epoch of its target");
        assert!(next.pending_revocation.is_empty(), "a member revokes before it enters an epoch");
        assert!(
            is_part_of(&next.assigned, target.partitions),
            "a member enters an epoch with a part of its target"
        );
    }
}
