//! A variation repeats a run up to some moment, and gives it another future.
//!
//! It keeps the run's seed, its setup and all that its faults have done until then. So it reaches
//! the same rare decision, and tries other faults right after it. The upper bits of a variation's
//! number hold that moment, so `faultline fuzz --seed` can repeat it like any other seed.

use std::time::Duration;

use faultline_scenario::{Action, Fault, Scenario, When};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::aim::aim;
use super::{Shape, at_time, clients, faults};
use crate::reparsed;

/// The lowest seed that means a variation.
pub(super) const VARIATION: u64 = 1 << 48;
/// A seed must fit a signed integer, which leaves 15 bits. In these steps they span a minute.
const STEP: Duration = Duration::from_millis(2);

/// The seed of a variation that keeps the run of `seed` until at least `kept`, in the scenario's
/// time. Each `number` gives another one. Returns `None` if that time is too late for a seed.
pub fn variation(seed: u64, kept: Duration, number: u16) -> Option<u64> {
    let steps = kept.as_nanos() / STEP.as_nanos() + 1 + u128::from(number);
    let steps = i16::try_from(steps).ok()?;
    Some(seed % VARIATION + steps as u64 * VARIATION)
}

/// Draws the futures of a scenario, from the moment that the seed of a variation holds.
pub(super) fn futures(original: Scenario, shape: &Shape, seed: u64) -> BoxedStrategy<Scenario> {
    let end = original.duration.expect("a generated scenario has one");
    let last = end - Duration::from_millis(1);
    let future = Future { first: last.min(STEP * (seed / VARIATION) as u32), last };

    let variant = &original.variants[0];
    let percents = vec(prop_oneof![Just(100), 20..=200_u32], variant.faults.len());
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
