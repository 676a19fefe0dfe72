//! Passes over the schedule: fewer faults, shorter and simpler ones, rounder times.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_scenario::{Condition, Fault, Scenario, Target, When, topology};
use faultline_trace::outcome::FiredFault;
use faultline_trial::reparsed;
use itertools::Itertools as _;

use super::triggers::{awaited, healed_after, rounder};
use super::{Scope, Search};

/// Delta debugging: first those that never fired, then halves, quarters, … single faults.
pub(super) fn drop_faults(search: &mut Search<'_>) {
    let fired: Vec<usize> = search.fired.iter().map(|fired| fired.index).collect();
    let idle: Vec<usize> =
        (0..search.faults().len()).filter(|index| !fired.contains(index)).collect();
    if !idle.is_empty() {
        offer_without(search, &idle);
    }
    let mut size = search.faults().len();
    while size >= 1 && !search.is_spent() {
        let mut from = 0;
        while from < search.faults().len() {
            let chunk: Vec<usize> = (from..(from + size).min(search.faults().len())).collect();
            if !offer_without(search, &chunk) {
                from += size;
            }
        }
        size /= 2;
    }
}

fn offer_without(search: &mut Search<'_>, indices: &[usize]) -> bool {
    let faults = without(search.faults(), indices, &search.fired);
    search.offer_with(|variant| variant.faults = faults)
}

/// Gives each fault that had to wait for the budget of `[tolerate]` the time at which it began, so
/// that the file says what happens.
pub(super) fn fix_admitted_times(search: &mut Search<'_>) {
    if search.variant().tolerance.is_none() {
        return;
    }

    let outcome = search.run_again();
    let Some(fixed) = as_admitted(&search.best, &outcome) else { return };

    let seed = fixed.seed;
    if let Some((failure, outcome)) = search.reproduce(&fixed, seed) {
        search.take(fixed, seed, failure, outcome);
    }
}

/// The first variant with the faults that its budget admitted in `outcome`, at the times at which
/// they began. `None` if no fault was held back, or if that scenario is invalid.
pub fn as_admitted(scenario: &Scenario, outcome: &RunOutcome) -> Option<Scenario> {
    if outcome.admissions.values().all(|admission| admission.is_on_time()) {
        return None;
    }

    let mut fixed = scenario.clone();
    let faults = &mut fixed.variants[0].faults;
    let mut refused = Vec::new();
    for (&index, admission) in &outcome.admissions {
        let Some(at) = admission.admitted_at else {
            refused.push(index);
            continue;
        };
        if !admission.is_on_time() {
            faults[index].when = When::At(at);
            faults[index].after = Duration::ZERO;
            faults[index].leeway.start = Duration::ZERO;
        }
    }
    *faults = without(faults, &refused, &outcome.faults);

    // A fault that waited in vain has put off the healing of the others.
    if !refused.is_empty() && fixed.duration.is_none() {
        fixed.duration = healed_after(outcome);
    }
    reparsed(&fixed)
}

/// Removes the faults at `indices`. A fault that waited for a removed one starts at the time at
/// which it `fired`, or is removed too if it never fired. A fault that referred to a removed
/// fault's machines gets that fault's target.
pub fn without(faults: &[Fault], indices: &[usize], fired: &[FiredFault]) -> Vec<Fault> {
    let mut gone: Vec<bool> = (0..faults.len()).map(|index| indices.contains(&index)).collect();
    let started =
        |index: usize| fired.iter().find(|fired| fired.index == index).map(|fired| fired.at);
    while let Some(index) = (0..faults.len()).find(|index| {
        !gone[*index]
            && started(*index).is_none()
            && awaited(&faults[*index]).is_some_and(|by| gone[by])
    }) {
        gone[index] = true;
    }

    let kept: Vec<usize> = (0..faults.len()).filter(|index| !gone[*index]).collect();
    let number =
        |old: usize| kept.iter().position(|index| *index == old).map(|position| position + 1);

    let mut renumbered = Vec::new();
    for index in &kept {
        let mut fault = faults[*index].clone();
        if let When::Condition(Condition::Fault { index: awaited, ended: _ }) = &mut fault.when {
            match number(*awaited - 1) {
                Some(new) => *awaited = new,
                None => {
                    let at = started(*index)
                        .expect("those that never started are gone with what they wait for");
                    fault.when = When::At(Duration::from_nanos(at.as_nanos()));
                    fault.after = Duration::ZERO;
                }
            }
        }

        fault.each_target(&mut |target| {
            aim_directly(target, faults, &gone);
            if let Target::SameAs(index) = target {
                // If the removed fault had no target, this index is invalid and the candidate is
                // rejected.
                *index = number(*index - 1).unwrap_or(faults.len());
            }
        });
        renumbered.push(fault);
    }
    renumbered
}

/// Replaces references to removed faults with their targets.
fn aim_directly(target: &mut Target, faults: &[Fault], gone: &[bool]) {
    while let Target::SameAs(index) = target
        && gone[*index - 1]
        && let Some(aimed) = &faults[*index - 1].target
    {
        *target = aimed.clone();
    }
}

/// Simplifies each fault: merges it with a similar one, makes it milder, or drops its duration or
/// delay.
pub(super) fn simplify(search: &mut Search<'_>) {
    let mut index = 0;
    while index < search.faults().len() && !search.is_spent() {
        merge_with_next(search, index);
        for simpler in simpler(&search.faults()[index].clone(), search.scope) {
            search.offer_with(|variant| variant.faults[index] = simpler);
        }
        index += 1;
    }
}

/// The lengths to which a fault is shortened, in milliseconds.
const LENGTHS_MS: [u64; 13] = [
    100, 500, 1_000, 2_000, 5_000, 10_000, 15_000, 20_000, 30_000, 45_000, 60_000, 90_000, 120_000,
];

/// Gives each fault the shortest round length that a binary search finds.
pub(super) fn shorten(search: &mut Search<'_>) {
    for index in 0..search.faults().len() {
        let fault = &search.faults()[index];
        if !fault.action.lasts() {
            continue;
        }

        let lengths = LENGTHS_MS.map(Duration::from_millis);
        let shorter = lengths.partition_point(|it| fault.duration.is_none_or(|own| *it < own));
        let mut candidates = &lengths[..shorter];
        while !candidates.is_empty() {
            let middle = candidates.len() / 2;
            let length = Some(candidates[middle]);
            let fails = search.offer_with(|variant| variant.faults[index].duration = length);
            candidates = if fails { &candidates[..middle] } else { &candidates[middle + 1..] };
        }
    }
}

/// Replaces equal faults that together hit exactly the machines of a rack by one of that rack.
pub(super) fn name_racks(search: &mut Search<'_>) {
    let cluster = &search.variant().cluster;
    let racks = cluster.racks.iter().sorted().dedup().cloned().map(Target::Rack).collect_vec();

    for rack in racks {
        let machines = topology::names(&rack, search.variant());
        let mut by_action = BTreeMap::<&str, Vec<&FiredFault>>::new();
        for fired in &search.fired {
            let fault = &search.faults()[fired.index];
            if fault.target.is_some() && fired.resolved.iter().all(|it| machines.contains(it)) {
                by_action.entry(fault.action.name()).or_default().push(fired);
            }
        }

        let is_whole_rack = |hits: &Vec<&FiredFault>| {
            let is_hit = |machine| hits.iter().any(|fired| fired.resolved.contains(machine));
            hits.len() > 1 && machines.iter().all(is_hit)
        };
        let Some(hits) = by_action.into_values().find(is_whole_rack) else { continue };
        let indexes = hits.iter().map(|fired| fired.index).sorted().collect_vec();

        let mut faults = without(search.faults(), &indexes[1..], &search.fired);
        let Some(first) = faults.get_mut(indexes[0]) else { continue };
        first.target = Some(rack);
        search.offer_with(|variant| variant.faults = faults);
    }
}

/// Two faults of one kind on one target become one that lasts over both.
fn merge_with_next(search: &mut Search<'_>, index: usize) {
    let faults = search.faults();
    let same = |other: &Fault| {
        other.action == faults[index].action && other.target == faults[index].target
    };
    let Some(next) = (index + 1..faults.len()).find(|other| same(&faults[*other])) else { return };

    let times = |index: usize| search.fired.iter().find(|fired| fired.index == index);
    let (Some(one), Some(other)) = (times(index), times(next)) else { return };
    let (Some(_), Some(end)) = (one.ended_at, other.ended_at.max(one.ended_at)) else { return };

    let mut merged = without(faults, &[next], &search.fired);
    merged[index].duration =
        Some(Duration::from_nanos(end.as_nanos().saturating_sub(one.at.as_nanos()).max(1)));
    search.offer_with(|variant| variant.faults = merged);
}

fn simpler(fault: &Fault, scope: Scope) -> Vec<Fault> {
    let actions = fault.action.simpler().into_iter();
    let mut simpler: Vec<Fault> = actions.map(|action| Fault { action, ..fault.clone() }).collect();
    // A user wants the shortest fault that does the harm, which `shorten` finds.
    if fault.duration.is_some() && scope == Scope::Everything {
        simpler.push(Fault { duration: None, ..fault.clone() });
    }
    if !fault.after.is_zero() {
        simpler.push(Fault { after: Duration::ZERO, ..fault.clone() });
    }
    simpler
}

/// Rounds every time in the schedule as far as the run still fails, preferring shorter times.
pub(super) fn round_times(search: &mut Search<'_>) {
    for index in 0..search.faults().len() {
        for part in [Part::Start, Part::After, Part::Length, Part::Severity] {
            let Some(time) = part.of(&mut search.faults()[index].clone()).map(|time| *time) else {
                continue;
            };
            for rounder in rounder(time) {
                let mut fault = search.faults()[index].clone();
                if let Some(time) = part.of(&mut fault) {
                    *time = rounder;
                }
                if search.offer_with(|variant| variant.faults[index] = fault) {
                    break;
                }
            }
        }
    }
}

#[derive(Clone, Copy)]
enum Part {
    Start,
    After,
    Length,
    Severity,
}

impl Part {
    fn of(self, fault: &mut Fault) -> Option<&mut Duration> {
        match self {
            Part::Start => match &mut fault.when {
                When::At(at) => Some(at),
                When::Condition(_) => None,
            },
            Part::After => Some(&mut fault.after).filter(|after| !after.is_zero()),
            Part::Length => fault.duration.as_mut(),
            Part::Severity => fault.action.severity(),
        }
    }
}

#[cfg(test)]
mod tests {
    use faultline_scenario::{Leeway, ProcessAction};
    use faultline_world::Time;

    use super::*;

    fn at(seconds: u64) -> When {
        When::At(Duration::from_secs(seconds))
    }

    fn after(index: usize) -> When {
        When::Condition(Condition::Fault { index, ended: true })
    }

    fn crash(when: When, target: Target) -> Fault {
        let after = Duration::ZERO;
        let text = (String::new(), String::new());
        let leeway = Leeway::default();
        Fault {
            when,
            not_before: None,
            latest: None,
            after,
            action: ProcessAction::Crash.into(),
            target: Some(target),
            duration: None,
            leeway,
            text,
            line: 0,
        }
    }

    fn fired(index: usize, seconds: u64) -> FiredFault {
        let at = Time::from_millis(seconds * 1_000);
        FiredFault { index, at, ended_at: None, resolved: Vec::new(), refused: None }
    }

    #[test]
    fn what_waited_for_a_fault_that_is_gone_starts_when_it_did() {
        let faults = [crash(at(1), Target::Broker(1)), crash(after(1), Target::Broker(2))];
        let left = without(&faults, &[0], &[fired(0, 1), fired(1, 7)]);
        assert_eq!(left, [crash(at(7), Target::Broker(2))]);
    }

    #[test]
    fn what_never_started_goes_with_what_it_waited_for() {
        let faults = [
            crash(at(1), Target::Broker(1)),
            crash(after(1), Target::Broker(2)),
            crash(after(2), Target::Broker(3)),
            crash(at(2), Target::Brokers),
        ];
        let left = without(&faults, &[0], &[fired(0, 1), fired(3, 2)]);
        assert_eq!(left, [crash(at(2), Target::Brokers)]);
    }

    #[test]
    fn references_follow_the_faults_that_stay() {
        let faults = [
            crash(at(1), Target::Broker(1)),
            crash(at(2), Target::Broker(2)),
            crash(after(2), Target::SameAs(2)),
        ];
        let left = without(&faults, &[0], &[fired(0, 1), fired(1, 2)]);
        assert_eq!(left, [crash(at(2), Target::Broker(2)), crash(after(1), Target::SameAs(1))]);
    }

    #[test]
    fn an_aim_through_faults_that_are_gone_becomes_their_target() {
        let faults = [
            crash(at(1), Target::Leader("orders-0".to_owned())),
            crash(at(2), Target::SameAs(1)),
            crash(at(3), Target::SameAs(2)),
        ];
        let left = without(&faults, &[0, 1], &[]);
        assert_eq!(left, [crash(at(3), Target::Leader("orders-0".to_owned()))]);
    }

    #[test]
    fn rounder_times_come_the_roundest_first() {
        let ms = Duration::from_millis;
        let of_1234 = rounder(ms(1_234));
        assert_eq!(of_1234[..4], [ms(5_000), ms(1_000), ms(2_000), ms(1_000)]);
        assert!(rounder(ms(5_000)).is_empty(), "it is as round as can be");
    }
}
