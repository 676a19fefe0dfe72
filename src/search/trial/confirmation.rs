//! Chooses the failures of a small copy that are repeated at full size, where a run is dear.

use std::cmp::Reverse;

use crate::{Status, Trial};

/// A trial that has missed a limit by so many thousandths will fail at full size too.
const BY_FAR: i64 = 1_000;

/// Repeats trials at full size until one fails there. One repetition is enough if another trial has
/// already failed for certain.
///
/// Of those that have missed a limit by far, the shortest comes first, because it is the cheapest
/// proof. Otherwise it is the worst one.
pub fn confirm(trials: &mut [&mut Trial]) {
    let mut order = Vec::new();
    for (index, trial) in trials.iter().enumerate() {
        if let Some(excess) = trial.unconfirmed_excess() {
            order.push((Reverse(excess.min(BY_FAR)), records(trial), index));
        }
    }
    order.sort_unstable();

    for (_, _, index) in order {
        trials[index].confirm();
        if trials.iter().any(|trial| trial.status() == Status::Failed) {
            return;
        }
    }
}

fn records(trial: &Trial) -> u64 {
    trial.scenario().variants[0].producers().map(|(_, load, _)| load.records).sum()
}
