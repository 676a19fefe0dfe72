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
        // Only a packet stays late when its fault has ended.
        for (_, hold) in self.ended.iter_mut().filter(|((_, peer), _)| peer.is_none()) {
            let own = faults.iter().rfind(|it| Some(it.index) == hold.fault);
            let ended =
                own.and_then(|it| it.ended_at).map_or(end, |at| start + at.since(Time::ZERO));
            hold.until = ended.clamp(hold.from, hold.until);
            hold.longest = hold.longest.min(hold.until.since(hold.from));
        }
        self.ended
    }

    fn end(&mut self, until: Time, is_meant: impl Fn(Place, usize) -> bool) {
        for ((place, fault), from) in
            self.open.extract_if(.., |(place, fault), _| is_meant(*place, *fault))
        {
            self.ended.push((
                place,
                Hold { fault: Some(fault), from, until, longest: until.since(from) },
            ));
        }
    }
}

pub(super) fn place_of((from, to): &Link) -> Place {
    (Name::of(from), Some(Name::of(to)))
}

impl Nemesis {
    /// Notes that the acting fault lets nothing through a place from now on.
    pub(super) fn hold(&self, place: Place) {
        let now = self.cluster.testbed.now();
        self.cluster
            .recorder
            .state()
            .holds
            .open
            .extend(self.schedule.acting.map(|fault| ((place, fault), now)));
    }

    pub(super) fn release(&self, is_meant: impl Fn(Place, usize) -> bool) {
        self.cluster.recorder.state().holds.end(self.cluster.testbed.now(), is_meant);
    }

    pub(super) fn blame_conditions(&self, link: &Link) {
        let (place, all) = (place_of(link), self.links.conditions.get(link));
        self.blame(place, Brake::Delay, strongest(all, |it| it.delay + it.jitter));
        self.blame(place, Brake::Bandwidth, strongest(all, |it| it.bandwidth.map(Reverse)));
        self.blame(place, Brake::Loss, strongest(all, |it| it.loss));
    }

    pub(super) fn blame_load(&self, machine: &str) {
        let (place, all) = ((machine.into(), None), self.loads.get(machine));
        self.blame(place, Brake::Cpu, strongest(all, |it| it.event_cost));
        self.blame(place, Brake::Drain, strongest(all, |it| it.drain.map(Reverse)));
    }

    pub(super) fn blame(&self, place: Place, brake: Brake, fault: Option<usize>) {
        self.cluster.testbed.blame(place, brake, fault);
    }
}

/// The fault that brakes hardest in one way, if any does so at all.
fn strongest<T, S: Ord + Default>(
    faults: Option<&BTreeMap<usize, T>>,
    strength: impl Fn(&T) -> S,
) -> Option<usize> {
    let (most, fault) = faults?.iter().map(|(fault, it)| (strength(it), *fault)).max()?;
    (most > S::default()).then_some(fault)
}
