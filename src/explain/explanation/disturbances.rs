//! Finds the faults and the holds of one moment. A path asks for them at each of its steps, and a
//! run can have thousands of both.

use faultline_account::Period;
use faultline_scenario::{Action, AdminAction, NetworkAction, ProcessAction};
use faultline_world::Time;
use faultline_world::sim::{Hold, Place};
use rustc_hash::FxHashMap;

use crate::IndexedRun;

/// The faults of a run by their effect, and its holds by their place. A fault is named by the event
/// at which it has started.
#[derive(Default)]
pub(crate) struct Disturbances<'a> {
    /// Each hold is named by its position in the outcome.
    holds: FxHashMap<Place, Spans<Time>>,
    /// The crashes and the power losses of each machine.
    crashes: FxHashMap<&'a str, Spans<usize>>,
    /// The faults that separate machines.
    separations: Spans<usize>,
    heals: Vec<usize>,
    /// The faults that change settings.
    reconfigurations: Vec<usize>,
}

/// Things that last for a while, in the order of their starts.
#[derive(Default)]
struct Spans<T>(Vec<Span<T>>);

struct Span<T> {
    id: usize,
    from: T,
    until: T,
    /// The latest end of this span and of all before it.
    reach: T,
}

impl<'a> IndexedRun<'a> {
    /// The holds of a place that overlap a period, in no order. Each has its position in the
    /// outcome.
    pub(crate) fn holds_during(
        &self,
        place: Place,
        period: Period,
    ) -> impl Iterator<Item = (usize, &'a Hold)> {
        let holds = &self.outcome.holds;
        let spans = self.disturbances().holds.get(&place).into_iter();
        spans
            .flat_map(move |spans| spans.overlapping(period.from, period.until))
            .map(move |position| (position, &holds[position].1))
    }

    /// The start of the first crash or power loss of a machine that lasts until an event.
    pub(crate) fn lasting_crash(&self, machine: &str, at: usize) -> Option<usize> {
        self.disturbances().crashes.get(machine)?.overlapping(at, at).min()
    }

    /// The starts of the faults that separate machines just before an event, the latest first.
    pub(crate) fn separations(&self, before: usize) -> impl Iterator<Item = usize> {
        let Disturbances { separations, heals, .. } = self.disturbances();
        let last_heal = heals[..heals.partition_point(|heal| *heal < before)].last().copied();
        separations.overlapping(before, before).take_while(move |start| Some(*start) > last_heal)
    }

    /// The starts of the faults that change settings.
    pub(crate) fn reconfigurations(&self) -> &Vec<usize> {
        &self.disturbances().reconfigurations
    }

    fn disturbances(&self) -> &Disturbances<'a> {
        self.disturbances.get_or_init(|| Disturbances::of(self))
    }
}

impl<'a> Disturbances<'a> {
    fn of(run: &IndexedRun<'a>) -> Disturbances<'a> {
        let mut all = Disturbances::default();

        let mut holds = Vec::from_iter(run.outcome.holds.iter().enumerate());
        holds.sort_by_key(|(_, (_, hold))| hold.from);
        for (position, (place, hold)) in holds {
            all.holds.entry(*place).or_default().push(position, hold.from, hold.until);
        }

        for (start, action, targets) in run.faults(usize::MAX) {
            let end = run.fault_end(start).unwrap_or(usize::MAX);
            match action {
                Action::Process(ProcessAction::Crash | ProcessAction::PowerLoss(_)) => {
                    for target in targets {
                        all.crashes.entry(target.as_str()).or_default().push(start, start + 1, end);
                    }
                }
                Action::Network(NetworkAction::Isolate | NetworkAction::Partition { .. }) => {
                    all.separations.push(start, start + 1, end)
                }
                Action::Network(NetworkAction::Heal) => all.heals.push(start),
                Action::Admin(AdminAction::AlterConfig { config, .. })
                | Action::Process(ProcessAction::Restart { config })
                    if !config.is_empty() =>
                {
                    all.reconfigurations.push(start)
                }
                _ => {}
            }
        }
        all
    }
}

impl<T: Copy + Ord> Spans<T> {
    /// Adds a span that includes both of its ends. It must not begin before the last one.
    fn push(&mut self, id: usize, from: T, until: T) {
        let reach = self.0.last().map_or(until, |last| last.reach.max(until));
        self.0.push(Span { id, from, until, reach });
    }

    /// The ids of the spans that touch `from..=until`, the latest first.
    fn overlapping(&self, from: T, until: T) -> impl Iterator<Item = usize> {
        let begun = &self.0[..self.0.partition_point(|span| span.from <= until)];
        let near = begun.iter().rev().take_while(move |span| span.reach >= from);
        near.filter(move |span| span.until >= from).map(|span| span.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_span_is_found_behind_shorter_ones_that_have_ended() {
        let mut spans = Spans::default();
        for (id, (from, until)) in [(0, 1), (2, 9), (3, 4), (6, 7), (8, 8)].into_iter().enumerate()
        {
            spans.push(id, from, until);
        }

        assert_eq!(Vec::from_iter(spans.overlapping(5, 5)), [1]);
        assert_eq!(Vec::from_iter(spans.overlapping(4, 6)), [3, 2, 1]);
        assert_eq!(spans.overlapping(10, 11).next(), None);
    }
}
