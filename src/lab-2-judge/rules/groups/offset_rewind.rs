//! A member that is assigned a partition must not begin below the group's commit.

use super::owned_twice::why_overlapping;
use crate::rules::history::poll_order::RESETS;
use crate::rules::prelude::*;
use crate::state::groups::Rewind;

pub const RULE: Definition =
    Definition::new("offset-rewind", "a member continues at the offset that its group has committed")
        .allowed_by(allowance)
        .seen_by_clients();

/// A group without members may lose its offsets after `offsets.retention.minutes` (KIP-211), which is no breach.
pub fn check(state: &ClusterState, (group, member): (&str, &str), offset: Offset, rewind: &Rewind) -> Option<Breach> {
    let retention = Duration::from_mins(state.settings.brokers.groups.offsets_retention_minutes.into());
    let apparent = state.now.at + state.clocks.spread(state.now.at);
    let has_expired = rewind.expired_commit.is_some_and(|committed_at| apparent.since(committed_at) >= retention);
    let (group, member) = (group.to_owned(), member.to_owned());
    (!has_expired).then_some(Breach::Rewound { group, member, offset, committed: rewind.committed })
}

fn allowance(case: &Case) -> Option<Allowance> {
    let Breach::Rewound { ref group, ref member, offset, committed } = *case.breach else { return None };
    let id = case.subject.partition()?;
    let reused =
        case.precedent(Subject::Offsets(id), Cause::REUSE).since(EventId::FIRST).covering(Offset(committed - 1));
    case.deletion()
        .or_else(|| reused.find())
        .or_else(|| why_overlapping(case, id, group))
        .or_else(|| case.precedent(Subject::Position(id, Name::of(member)), RESETS).covering(offset).find())
}
