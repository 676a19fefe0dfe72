//! A variation repeats a run up to some moment, and gives it another future.
//!
//! It keeps the run's seed, its setup and all that its faults have done until then. So it reaches
//! the same rare decision, and tries other faults right after it. The upper bits of a variation's
//! number hold that moment, so `faultline fuzz --seed` can repeat it like any other seed.
//!
//! Some defects do harm only if the state is right when they decide, and no later fault changes
//! that. So the search for a named defect also tries retimings, which keep no past.

use std::time::Duration;

use faultline_scenario::{Action, Fault, Scenario, When};
use faultline_trial::reparsed;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::aim::aim;
use super::{Shape, at_time, clients, faults};
use crate::VARIATION;
use crate::features::Feature;

/// A seed must fit a signed integer, which leaves 15 bits. In these steps they span a minute.
const STEP: Duration = Duration::from_millis(2);
/// From this value on, those bits number the retimings.
const FIRST_RETIMING: u64 = 32_000;

/// The seed of a variation that keeps the run of `seed` until at least `kept`, in the scenario's
/// time. Each `number` gives another one. Returns `None` if that time is too late for a seed.
pub fn variation(seed: u64, kept: Duration, number: u16) -> Option<u64> {
    let steps = kept.as_nanos() / STEP.as_nanos() + 1 + u128::from(number);
    if steps >= u128::from(FIRST_RETIMING) {
        return None;
    }
    Some(seed % VARIATION + steps as u64 * VARIATION)
}

/// The seed of a run with the setup and faults of `seed`, but with other delays and durations.
pub(crate) fn retiming(seed: u64, number: u16) -> u64 {
    seed % VARIATION + (FIRST_RETIMING + u64::from(number)) * VARIATION
}

/// Draws the variation or retiming that `seed` means.
pub(super) fn varied(original: Scenario, shape: &Shape, seed: u64) -> BoxedStrategy<Scenario> {
    if seed / VARIATION >= FIRST_RETIMING {
        retimings(Scenario { seed, ..original }, shape)
    } else {
        futures(original, shape, seed)
    }
}

/// Draws the factor for one time of a fault, in per cent.
fn percent(shape: &Shape, least: u32) -> BoxedStrategy<u32> {
    // These operators rely on a crash or a new disk between their steps.
    if shape.features.has(Feature::VoterChanges) || shape.features.has(Feature::UnregisterBroker) {
        return Just(100).boxed();
    }
    prop_oneof![Just(100), least..=200].boxed()
}

fn retimings(original: Scenario, shape: &Shape) -> BoxedStrategy<Scenario> {
    let of_fault = prop::array::uniform3(percent(shape, 50));
    let percents = vec(of_fault, original.variants[0].faults.len());

    let retime = move |percents: Vec<[u32; 3]>| {
        let mut retimed = original.clone();
        for (fault, [wait, by, lasts]) in retimed.variants[0].faults.iter_mut().zip(percents) {
            fault.after = fault.after * wait / 100;
            fault.duration = fault.duration.map(|duration| duration * lasts / 100);
            if let Some(delay) = fault.action.severity() {
                *delay = *delay * by / 100;
            }
        }
        reparsed(&retimed).unwrap_or_else(|| original.clone())
    };
    percents.prop_map(retime).boxed()
}

/// Draws the futures of a scenario, from the moment that the seed of a variation holds.
fn futures(original: Scenario, shape: &Shape, seed: u64) -> BoxedStrategy<Scenario> {
    let end = original.duration.expect("a generated scenario has one");
    let last = end - Duration::from_millis(1);
    let future = Future { first: last.min(STEP * (seed / VARIATION) as u32), last };

    let variant = &original.variants[0];
    let percents = vec(percent(shape, 20), variant.faults.len());
    let added = vec(new_fault(shape.clone(), clients(&variant.workloads), future), 1..=3);

    let vary = move |(percents, added): (Vec<u32>, Vec<Fault>)| {
        let mut varied = original.clone();
        let faults = &mut varied.variants[0].faults;
        for (fault, percent) in faults.iter_mut().zip(percents) {
            future.stretch(fault, percent);
        }
        faults.extend(added);
        reparsed(&varied)
    };
    (percents, added).prop_filter_map("a new fault does not fit this cluster", vary).boxed()
}

/// The times at which a variation may start faults.
#[derive(Clone, Copy)]
struct Future {
    first: Duration,
    last: Duration,
}

impl Future {
    /// Scales the time until a fault starts, or until it ends if it has started already.
    fn stretch(self, fault: &mut Fault, percent: u32) {
        // A fault that waits for a condition may belong to the past.
        let When::At(start) = &mut fault.when else { return };
        // The steps of an operator must keep their order.
        if matches!(fault.action, Action::Admin(_)) {
            return;
        }

        let stretched = |time: Duration| self.first + (time - self.first) * percent / 100;
        if *start > self.first {
            *start = stretched(*start).min(self.last);
        } else if let Some(duration) = &mut fault.duration
            && *start + *duration > self.first
        {
            *duration = stretched(*start + *duration) - *start;
        }
    }
}

prop_compose! {
    /// Most new faults come soon, before the cluster has repaired what the decision left behind.
    fn new_fault(shape: Shape, clients: Vec<String>, future: Future)(
        delay_ms in prop_oneof![0..50_u64, 0..600_u64, 0..4_000_u64],
        kind in prop_oneof![select(shape.kinds.clone()), select(&faults::Kind::ABRUPT[..])],
        aim in aim(&shape, &clients),
        duration in faults::duration(&shape),
    ) -> Fault {
        let start = future.last.min(future.first + shape.pace.time(delay_ms));
        faults::fault(kind, aim, None, at_time(start), duration)
    }
}
