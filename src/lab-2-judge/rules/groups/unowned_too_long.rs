//! While members are running, a partition must not be without an owner for longer than a normal rebalance. If a
//! member's messages were disturbed, the others may also wait for `max.poll.interval.ms`.

use super::stuck_group::allowance;
use crate::rules::prelude::*;
use crate::state::groups::DeliveryGuarantee;

pub const RULE: Definition = Definition::new(
    "unowned-too-long",
    "a rebalance ends when the rebalance timeout is over, even if members are missing",
)
.allowed_by(allowance)
.seen_by_clients();

/// A partition has got an owner, after it had none since `from`.
pub fn check(state: &ClusterState, group: &str, from: Time) -> Option<Breach> {
    let DeliveryGuarantee { rebalance_max, longest_join, .. } =
        state.groups.guarantee(group).filter(|of| of.keeps_up)?;
    let calm = |by| state.faults.calm_after(longest_join + Duration::from_secs(30), from, state.now.at, by);
    let is_late = calm(Disturbers::All) > rebalance_max || calm(Disturbers::Servers) > rebalance_max + longest_join;
    is_late.then(|| Breach::UnownedTooLong { group: group.to_owned(), seconds: state.now.at.since(from).as_secs() })
}
