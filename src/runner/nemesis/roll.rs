//! Takes the steps of `rolling-restart`, as an operator's script would. Each machine is stopped
//! cleanly, stays away for a while, is started, and recovers.
//!
//! The trace shows the turn of each machine as a start and an end of the fault.

use std::collections::VecDeque;
use std::time::Duration;

use faultline_scenario::{Machines as _, Roll};
use faultline_trace::outcome::{FiredFault, RollWait, UnfinishedRoll};
use faultline_trace::{TraceKind, broker_of};
use faultline_world::Time;
use faultline_world::name::Name;

use super::schedule::{Injector as _, Turn};
use super::{ClusterView as _, Nemesis};
use crate::lifecycle::Presence;

/// A roll looks at its machines this often.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// A roll fails after one wait of this length. It is the default of `progressDeadlineSeconds` in
/// Kubernetes.
const PATIENCE: Duration = Duration::from_secs(600);

/// A group may have more members than partitions. A member that still has none after three
/// heartbeats of either protocol is such a spare one.
const SPARE_AFTER: Duration = Duration::from_secs(15);

/// A rolling restart that is under way.
pub(super) struct Rolling {
    pace: Roll,
    /// The machines whose turn has not come.
    remaining: VecDeque<String>,
    /// Only a roll with an interval can have several.
    restarts: Vec<Restart>,
    /// The earliest time for the next stop.
    next_stop: Time,
    /// The last time at which a turn began, or entered another stage.
    last_step: Time,
    has_given_up: bool,
}

/// The turn of one machine.
struct Restart {
    machine: String,
    stage: Stage,
    since: Time,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Stopping,
    Down,
    Recovering,
    Done,
}

impl Rolling {
    /// What keeps it from its next step.
    fn wait(&self, now: Time) -> Option<RollWait> {
        let Some(Restart { machine, stage, .. }) = self.restarts.first() else {
            let next = self.remaining.front()?.clone();
            let is_due = self.next_stop < now;
            return Some(if is_due { RollWait::Budget(next) } else { RollWait::Interval(next) });
        };
        match stage {
            Stage::Stopping => Some(RollWait::Stop(machine.clone())),
            Stage::Down => Some(RollWait::Start(machine.clone())),
            Stage::Recovering | Stage::Done => Some(RollWait::Recovery(machine.clone())),
        }
    }

    fn is_next_due(&self, now: Time) -> bool {
        self.next_stop <= now && (self.pace.interval.is_some() || self.restarts.is_empty())
    }

    fn next_look(&self, now: Time) -> Time {
        let down = self.restarts.iter().filter(|restart| restart.stage == Stage::Down);
        let planned = down.map(|restart| restart.since + self.pace.down).chain([self.next_stop]);
        planned.filter(|at| *at > now).fold(now + LOOK_INTERVAL, Time::min)
    }
}

impl Nemesis {
    /// Plans the roll of the fault `index`. The next [`Nemesis::advance_rolls`] takes its first
    /// step.
    pub(super) fn begin_roll(&mut self, index: usize, pace: Roll, machines: &[String], now: Time) {
        let mut order = machines.to_vec();
        order.retain(|machine| !self.is_in_broker(machine));

        // With the active controller last, the quorum needs only one election.
        let active = self.active_controller();
        order.sort_by_key(|node| Some(self.controller_in(node).unwrap_or(node)) == active.as_ref());

        let rolling = Rolling {
            pace,
            remaining: order.into(),
            restarts: Vec::new(),
            next_stop: now,
            last_step: now,
            has_given_up: false,
        };
        self.rolls.insert(index, rolling);
        self.schedule.entries[index].next_look = Some(now);
    }

    /// Takes the steps that are due, and ends each roll that is done or has failed.
    pub(super) fn advance_rolls(&mut self, now: Time) {
        for index in Vec::from_iter(self.rolls.keys().copied()) {
            if self.schedule.entries[index].next_look.is_some_and(|at| at > now) {
                continue;
            }

            let mut rolling = self.rolls.remove(&index).expect("it is among the keys");
            self.schedule.acting = Some(index);
            rolling.has_given_up = !self.advance_roll(index, &mut rolling, now);
            self.schedule.acting = None;

            let is_over = rolling.has_given_up || rolling.wait(now).is_none();
            self.schedule.entries[index].next_look = Some(rolling.next_look(now));
            self.rolls.insert(index, rolling);
            if is_over {
                self.finish(index, now);
            }
        }
    }

    /// Ends the turns that are still open, and records what an unfinished roll has waited for.
    pub(super) fn end_roll(&mut self, index: usize, now: Time) {
        self.schedule.entries[index].next_look = None;
        let Some(rolling) = self.rolls.remove(&index) else { return };

        if let Some(wait) = rolling.wait(now) {
            let last_step = rolling.last_step.since(self.started_at);
            let unfinished = UnfinishedRoll { wait, last_step, has_given_up: rolling.has_given_up };
            self.cluster.recorder.state().unfinished_rolls.insert(index, unfinished);
        }
        for restart in rolling.restarts.iter().filter(|it| it.stage != Stage::Recovering) {
            let targets = self.halves_of(&restart.machine);
            self.cluster.recorder.state().push(
                now,
                "lab",
                TraceKind::FaultEnded { index, targets },
            );
        }
    }

    /// Whether the roll `index` is busy with a machine. It is not while it asks for its next turn.
    pub(super) fn is_in_turn(&self, index: usize) -> bool {
        self.rolls.get(&index).is_some_and(|rolling| !rolling.restarts.is_empty())
    }

    /// Returns whether the roll can continue.
    fn advance_roll(&mut self, index: usize, rolling: &mut Rolling, now: Time) -> bool {
        for restart in &mut rolling.restarts {
            while let Some(stage) = self.next_stage(restart, rolling.pace, now) {
                if stage == Stage::Recovering {
                    self.end_turn(index, &restart.machine, now);
                }
                restart.stage = stage;
                restart.since = now;
                rolling.last_step = now;
            }
        }
        rolling.restarts.retain(|restart| restart.stage != Stage::Done);

        if rolling.is_next_due(now) {
            let missing = rolling.remaining.iter().take_while(|it| !self.is_deployed(it)).count();
            rolling.remaining.drain(..missing);
        }

        if rolling.is_next_due(now)
            && let Some(machine) = rolling.remaining.front().cloned()
        {
            match self.admit_turn(index, &machine, now) {
                Turn::Now => self.begin_turn(index, &machine, now),
                Turn::AskAgain(_) => return true,
                Turn::Never => return false,
            }
            rolling.remaining.pop_front();
            rolling.last_step = now;
            rolling.restarts.push(Restart { machine, stage: Stage::Stopping, since: now });
            rolling.next_stop = now + rolling.pace.interval.unwrap_or(Duration::ZERO);
        }

        let is_overdue = |it: &Restart| it.stage != Stage::Down && now >= it.since + PATIENCE;
        !rolling.restarts.iter().any(is_overdue)
    }

    /// A roll leaves out a member or a broker id that has not started yet, or has ended for good.
    fn is_deployed(&self, machine: &str) -> bool {
        if self.is_member(machine) {
            return self.cluster.recorder.state().roster.deployed.contains(&Name::of(machine));
        }
        !self.cluster.recorder.state().absent.contains(machine)
    }

    fn begin_turn(&mut self, index: usize, machine: &str, now: Time) {
        let targets = self.halves_of(machine);
        self.cluster.recorder.state().push(now, "lab", TraceKind::FaultStarted { index, targets });
        self.note_turn(index, machine, now);

        if self.is_member(machine) {
            let roster = &mut self.cluster.recorder.state().roster;
            roster.presence.insert(Name::of(machine), Presence::Stopping);
        }
        self.shut_down(machine);
    }

    /// Adds a machine to those that the roll has hit. A roll that has hit none has not happened.
    fn note_turn(&self, index: usize, machine: &str, now: Time) {
        let resolved = self.halves_of(machine);
        let at = self.scenario_time(now);

        let faults = &mut self.cluster.recorder.state().faults;
        match faults.iter_mut().rfind(|fired| fired.index == index) {
            Some(fired) => fired.resolved.extend(resolved),
            None => faults.push(FiredFault { index, at, ended_at: None, resolved, refused: None }),
        }
    }

    fn end_turn(&mut self, index: usize, machine: &str, now: Time) {
        self.start_after_shutdown(machine);

        let targets = self.halves_of(machine);
        self.cluster.recorder.state().push(now, "lab", TraceKind::FaultEnded { index, targets });
    }

    /// The stage that a turn enters now, if it does.
    fn next_stage(&self, restart: &Restart, pace: Roll, now: Time) -> Option<Stage> {
        let Restart { machine, stage, since } = restart;
        let (has_ended, next) = match stage {
            Stage::Stopping => (self.has_left(machine), Stage::Down),
            Stage::Down => (now >= *since + pace.down, Stage::Recovering),
            Stage::Recovering if pace.interval.is_some() => (true, Stage::Done),
            Stage::Recovering => (self.has_returned(machine, *since, now), Stage::Done),
            Stage::Done => return None,
        };
        if has_ended { Some(next) } else { None }
    }

    /// Whether the process that was asked to stop is gone. Another fault may have replaced it.
    fn has_left(&self, machine: &str) -> bool {
        if self.is_member(machine) {
            return self.presence_of(machine) != Some(Presence::Stopping);
        }
        self.has_stopped(machine) || !self.shutting_down.iter().any(|other| other == machine)
    }

    /// Whether a server that was started at `since` is in sync, or a member has its partitions.
    fn has_returned(&self, machine: &str, since: Time, now: Time) -> bool {
        if self.is_member(machine) {
            return match self.presence_of(machine) {
                Some(Presence::Reading) => true,
                Some(Presence::Spare { since }) => now >= since + SPARE_AFTER,
                Some(Presence::Stopping | Presence::Away) | None => false,
            };
        }

        let is_in_sync = |server: &String| {
            let cluster = &self.cluster.recorder.state().cluster;
            match broker_of(server) {
                Some(broker) => cluster.is_broker_in_sync(broker, |_| true),
                // A single controller has no peer to catch up with.
                None if self.schedule.controllers.len() == 1 => true,
                None => cluster.has_voter_caught_up(Name::of(server), since),
            }
        };
        self.cluster.testbed.is_running(machine) && self.halves_of(machine).iter().all(is_in_sync)
    }

    fn presence_of(&self, member: &str) -> Option<Presence> {
        self.cluster.recorder.state().roster.presence.get(&Name::of(member)).copied()
    }

    /// A machine, and its controller if it is a combined node.
    fn halves_of(&self, machine: &str) -> Vec<String> {
        let mut halves = vec![machine.to_owned()];
        halves.extend(self.controller_in(machine).cloned());
        halves
    }
}
