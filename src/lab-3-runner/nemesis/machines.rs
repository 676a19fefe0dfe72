//! Faults that switch on and off, and the end of all loads and wrong clocks.

use faultline_scenario::Cycle;
use faultline_world::Time;
use faultline_world::sim::Load;

use super::{EntryState, Nemesis};

/// Where a fault that switches on and off stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    pub(super) next_at: Time,
    is_on: bool,
    /// Periods that are still to begin; `None`: without end.
    left: Option<u32>,
}

impl Nemesis {
    /// Begins the first period of fault `index`.
    pub(super) fn start_cycle(&mut self, index: usize, cycle: Cycle, now: Time) {
        self.strike(index, true);
        let left = cycle.count.map(|count| count - 1);
        self.entries[index].turn = Some(Turn { next_at: now + cycle.on(), is_on: true, left });
    }

    /// Fault `index` goes off, or on again; after its last period it ends.
    pub(super) fn turn(&mut self, index: usize, now: Time) {
        let entry = &self.entries[index];
        let (Some(turn), Some(cycle)) = (entry.turn, entry.fault.action.cycle()) else { return };
        self.strike(index, !turn.is_on);
        let next = if turn.is_on {
            Turn { next_at: now + (cycle.period - cycle.on()), is_on: false, left: turn.left }
        } else {
            Turn { next_at: now + cycle.on(), is_on: true, left: turn.left.map(|left| left - 1) }
        };
        self.entries[index].turn = Some(next);
        if !next.is_on && next.left == Some(0) {
            self.entries[index].turn = None;
            self.note_end(index, now);
        }
    }

    /// Leaves fault `index` off.
    pub(super) fn stop_cycle(&mut self, index: usize) {
        if self.entries[index].turn.take().is_some_and(|turn| turn.is_on) {
            self.strike(index, false);
        }
    }

    /// The next turn of a fault that runs, if it has one, and whether it will end by itself.
    pub(super) fn next_turn(&self, index: usize) -> Option<(Time, bool)> {
        let entry = &self.entries[index];
        let (EntryState::Started(until), Some(turn)) = (entry.state, entry.turn) else { return None };
        Some((turn.next_at, until.is_some() || turn.left.is_some()))
    }

    /// Loads, clocks, addresses and disks are as they were before any fault.
    pub(super) fn heal_machines(&mut self) {
        self.cluster.testbed.heal_disks();
        let Some(sim) = self.cluster.testbed.simulation() else { return };
        for machine in std::mem::take(&mut self.loads).into_keys() {
            sim.set_load(&machine, Load::default());
        }
        for machine in self.everyone() {
            sim.reset_clock(&machine);
            sim.restore_addresses(&machine);
        }
    }
}
