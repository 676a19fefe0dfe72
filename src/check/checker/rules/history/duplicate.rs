//! A value must be in a log only once (`duplicate`). The harm is done when a leader appends the
//! second copy.

use itertools::Itertools as _;

use super::aborts::aborted;
use super::lost_write::{in_different_logs, never_appended};
use crate::check::Duplicate;
use crate::records::{Append, Log};
use crate::rules::prelude::*;
use crate::state::partition::holds;

/// Each pair of copies needs an exemption of its own.
pub fn exemption(
    checker: &Checker,
    Duplicate { key, value, offsets, .. }: &Duplicate,
) -> Option<Exemption> {
    let (log, value) = checker.find(key, value)?;
    let pairs = offsets.iter().copied().map(Offset).array_combinations();
    let exemptions: Option<Vec<Exemption>> =
        pairs.map(|[one, other]| of_pair(checker, log, value, one, other)).collect();
    exemptions?.into_iter().max_by_key(|exemption| exemption.cause().class())
}

/// Why clients may have seen a value at both offsets.
fn of_pair(
    checker: &Checker,
    log: &Log,
    value: u64,
    one: Offset,
    other: Offset,
) -> Option<Exemption> {
    let ones = log.copies(value, one);
    let others = log.copies(value, other);

    // The loss of an earlier copy explains nothing if the final log has the value at both offsets.
    let stays = |copy: &&Append| {
        !log.is_changed(copy)
            && log.partition.is_some_and(|partition| partition.is_committed(&copy.batch))
    };
    let loss = in_different_logs(checker, log, (value, one), (value, other));
    if loss.is_some() && !(ones.iter().any(stays) && others.iter().any(stays)) {
        return loss;
    }

    let mut pairs = ones.iter().cartesian_product(&others);
    pairs
        .find_map(|(first, second)| repeated(checker, log, value, first, second))
        .or_else(|| never_appended(checker, log, value, one))
        .or_else(|| never_appended(checker, log, value, other))
}

/// Why one log may have both copies.
fn repeated(
    checker: &Checker,
    log: &Log,
    value: u64,
    first: &Append,
    second: &Append,
) -> Option<Exemption> {
    // The second copy becomes visible when its transaction ends.
    let date = log.end_of_transaction(second).max(first.event).max(second.event);

    // The transaction of a crashed writer times out only after its successor has written again.
    let is_aborted =
        |copy: &Append| aborted(checker, log, value, copy, date.max(log.end_of_transaction(copy)));
    let aborted = || [first, second].into_iter().find_map(is_aborted);
    checker
        .search_exemptions(NoDuplicates, log, value, date)
        .or_else(aborted)
        .or_else(|| brought_back(checker, log, first, second))
        .or_else(|| brought_back(checker, log, second, first))
}

/// The disk fault by which a follower has kept a copy that its leader lacked, and has also fetched
/// the retry. It has both when it begins to lead.
fn brought_back(checker: &Checker, log: &Log, kept: &Append, retry: &Append) -> Option<Exemption> {
    let partition = log.partition?;
    let mut takeovers = partition.takeovers.iter().filter(|takeover| {
        retry.event < takeover.event && holds(&takeover.uncommitted, &kept.batch)
    });

    takeovers.find_map(|takeover| {
        let leader = Subject::Replica(partition.id, takeover.leader);
        let search = checker.state.exemptions.search(takeover.event, Order, leader);
        search.by(Cause::UntrustedDisk).covering(kept.batch.base_offset).find()
    })
}
