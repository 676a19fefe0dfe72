//! A group that commits after processing, and begins at the earliest offset, must process every
//! acknowledged record below its commit. Each record is checked as of the commit that passed it.

use std::cell::LazyCell;

use faultline_trace::history::History;

use crate::rules::history::poll_order::Skip;
use crate::rules::prelude::*;
use crate::state::groups::Skipped;

pub const RULE: Definition =
    Definition::new("skipped-record", "a group that commits after processing skips no record")
        .seen_on_kafka()
        .rests_on_metadata();

/// Returns at most one violation for each group and partition. Its first record is the first with
/// the gravest ruling.
pub fn check(
    state: &ClusterState,
    history: &History,
) -> Vec<(TopicPartition, ViolationKind, Ruling)> {
    let skipped = state.groups.skipped(history, state.settings.has_programs);
    let checker = LazyCell::new(|| Checker::new(state, history));
    skipped.into_iter().filter_map(|skipped| rule_on(&checker, skipped)).collect()
}

fn rule_on(checker: &Checker, skipped: Skipped) -> Option<(TopicPartition, ViolationKind, Ruling)> {
    let Skipped { group, partition, committed, offsets } = skipped;
    let members: Vec<Name> =
        checker.state.settings.members(Name::of(&group)).map(|(name, _)| name).collect();
    let log = checker.log(&partition.name)?;

    let mut records = Vec::new();
    for offset in offsets {
        let skip = Skip::by(checker, log, &members, log.first_commit_beyond(offset, &members));
        let exemption =
            log.acknowledged_at(offset).and_then(|value| skip.exemption(checker, value, offset));
        let is_removed = exemption.is_some_and(|exemption| REMOVED.contains(&exemption.cause()));
        if !is_removed {
            records.push((offset, exemption));
        }
    }

    let (offset, exemption) =
        *records.iter().find(|(_, exemption)| exemption.is_none()).or(records.first())?;
    let violation = ViolationKind::Skipped { group, committed, records: records.len(), offset };
    Some((partition, violation, Ruling::of(exemption, String::new)))
}

/// Nobody could process these records, so they do not count as skipped.
const REMOVED: [Cause; 3] = [Cause::Expired, Cause::Compacted, Cause::TopicDeleted];
