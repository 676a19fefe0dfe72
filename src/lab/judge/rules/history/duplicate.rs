//! A value must be in a log only once (`duplicate`). The damage is done when a leader appends the
//! second copy.

use itertools::Itertools as _;

use super::lost_write::{aborted, in_different_logs, never_appended};
use crate::check::Duplicate;
use crate::records::{Append, Log};
use crate::rules::prelude::*;

/// Each pair of copies needs an allowance of its own.
pub fn allowance(
    judge: &Judge,
    Duplicate { key, value, offsets, .. }: &Duplicate,
) -> Option<Allowance> {
    let (log, value) = judge.find(key, value)?;
    let of_pair = |[one, other]: [Offset; 2]| {
        let (ones, others) = (log.copies(value, one), log.copies(value, other));
        let mut pairs =
            ones.iter().flat_map(|first| others.iter().map(move |second| (*first, *second)));
        // An earlier copy at one of the offsets may be lost, while the log has the value twice
        // again.
        let stays = |copy: &&Append| {
            !log.is_changed(copy) && log.partition.is_some_and(|of| of.is_committed(&copy.batch))
        };
        in_different_logs(judge, log, (value, one), (value, other))
            .filter(|_| !(ones.iter().any(stays) && others.iter().any(stays)))
            .or_else(|| {
                pairs.find_map(|(first, second)| repeated(judge, log, value, first, second))
            })
            .or_else(|| {
                never_appended(judge, log, value, one)
                    .or_else(|| never_appended(judge, log, value, other))
            })
    };
    let pairs = offsets.iter().copied().map(Offset).array_combinations();
    pairs
        .map(of_pair)
        .collect::<Option<Vec<_>>>()?
        .into_iter()
        .max_by_key(|allowance| allowance.cause().class())
}

/// Why one log may have both copies.
fn repeated(
    judge: &Judge,
    log: &Log,
    value: u64,
    first: &Append,
    second: &Append,
) -> Option<Allowance> {
    // The second copy becomes visible when its transaction ends.
    let date = log.end_of_transaction(second).max(first.event).max(second.event);
    let aborted =
        || [first, second].into_iter().find_map(|copy| aborted(judge, log, value, copy, date));
    judge.suspension(NoDuplicates, log, value, date).or_else(aborted)
}
