//! Records which fault holds up which machine or link. A cut or a pause holds everything while it
//! lasts. For a fault that only slows things down, the simulation measures each delay.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use faultline_scenario::Link;
use faultline_trace::outcome::FiredFault;
use faultline_world::Time;
use faultline_world::name::Name;
use faultline_world::sim::{Brake, Hold, Place};

use super::Nemesis;

#[derive(Default)]
pub(crate) struct Holds {
    /// The start of each cut and each pause that is in force, by its place and its fault.
    open: BTreeMap<(Place, usize), Time>,
    pub ended: Vec<(Place, Hold)>,
}

impl Holds {
    /// All holds of a run with these faults, whose workloads took this period.
    pub fn of_run(mut self, faults: &[FiredFault], start: Time, end: Time) -> Vec<(Place, Hold)> {
        self.end(end, |_, _| true);

        let ends = BTreeMap::from_iter(faults.iter().map(|fired| (fired.index, fired.ended_at)));

        // The hold of a machine ends with its fault. That of a link may last longer, because a
        // delayed packet stays late.
        for (_, hold) in self.ended.iter_mut().filter(|((_, peer), _)| peer.is_none()) {
            let ended = match hold.fault.and_then(|fault| *ends.get(&fault)?) {
                // The times of faults count from the start of the workloads.
                Some(at) => start + at.since(Time::ZERO),
                None => end,
            };
            hold.until = ended.clamp(hold.from, hold.until);
            hold.longest = hold.longest.min(hold.until.since(hold.from));
        }
        self.ended
    }

    fn end(&mut self, until: Time, filter: impl Fn(Place, usize) -> bool) {
        let ending = self.open.extract_if(.., |(place, fault), _| filter(*place, *fault));
        for ((place, fault), from) in ending {
            // A run that has panicked does not know its end.
            let until = until.max(from);
            let hold = Hold { fault: Some(fault), from, until, longest: until.since(from) };
            self.ended.push((place, hold));
        }
    }
}

pub(super) fn place_of((from, to): &Link) -> Place {
    (Name::of(from), Some(Name::of(to)))
}

impl Nemesis {
    /// Notes that the acting fault lets nothing through a place from now on.
    pub(super) fn hold(&self, place: Place) {
        let Some(fault) = self.schedule.acting else { return };
        let now = self.cluster.testbed.now();
        self.cluster.recorder.state().holds.open.insert((place, fault), now);
    }

    /// Ends the holds whose place and fault pass `filter`.
    pub(super) fn release(&self, filter: impl Fn(Place, usize) -> bool) {
        self.cluster.recorder.state().holds.end(self.cluster.testbed.now(), filter);
    }

    /// Tells the simulation which fault is responsible for each kind of delay on a link.
    pub(super) fn blame_conditions(&self, link: &Link) {
        let place = place_of(link);
        let faults = self.links.conditions.get(link);
        self.blame(place, Brake::Delay, strongest(faults, |link| link.delay + link.jitter));
        self.blame(place, Brake::Bandwidth, strongest(faults, |link| link.bandwidth.map(Reverse)));
        self.blame(place, Brake::Loss, strongest(faults, |link| link.loss));
    }

    /// Tells the simulation which fault is responsible for each kind of delay on a machine.
    pub(super) fn blame_load(&self, machine: &str) {
        let place = (machine.into(), None);
        let faults = self.loads.get(machine);
        self.blame(place, Brake::Cpu, strongest(faults, |load| load.event_cost));
        self.blame(place, Brake::Drain, strongest(faults, |load| load.drain.map(Reverse)));
    }

    pub(super) fn blame(&self, place: Place, brake: Brake, fault: Option<usize>) {
        self.cluster.testbed.blame(place, brake, fault);
    }
}

/// The index of the fault with the greatest `strength`, or `None` if no fault has any.
fn strongest<T, S: Ord + Default>(
    faults: Option<&BTreeMap<usize, T>>,
    strength: impl Fn(&T) -> S,
) -> Option<usize> {
    let (most, fault) = faults?.iter().map(|(fault, effect)| (strength(effect), *fault)).max()?;
    if most > S::default() { Some(fault) } else { None }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_pause_may_be_open_when_a_run_panics() {
        let paused_at = Time::ZERO + Duration::from_secs(5);
        let mut holds = Holds::default();
        holds.open.insert(((Name::of("broker-1"), None), 0), paused_at);

        let ended = holds.of_run(&[], Time::ZERO, Time::ZERO);
        assert_eq!(ended[0].1.until, paused_at);
    }
}
