//! Decides when each fault of a schedule begins, switches and ends. Runs of scenarios and
//! `faultline serve` share this code.

use std::time::Duration;

use faultline_scenario::{
    Action, AdminAction, Affected, DiskAction, Fault, Link, Machines, Strike, Target, When,
};
use faultline_world::sim::{DiskScope, FaultId};
use faultline_world::{Rng, Time};

use super::agenda::Agenda;
use super::view::ClusterView;

/// The faults for one cluster, and the machines that their targets can mean.
#[derive(Default)]
pub struct Schedule {
    /// The fault whose effects are being applied at this moment.
    pub acting: Option<usize>,
    /// Only [`Schedule::add`] may add one.
    pub entries: Vec<ScheduledFault>,
    pub(super) agenda: Agenda,
    pub brokers: Vec<String>,
    /// The machines that are in a rack, each with that rack.
    pub racks: Vec<(String, String)>,
    /// The controllers, in the order of their numbers.
    pub controllers: Vec<String>,
    pub clients: Vec<String>,
    /// The clients that are members of a group, each with that group.
    pub members: Vec<(String, String)>,
    /// Clients create the topics later, so a condition on a leader waits until its partition
    /// exists.
    pub awaits_topics: bool,
}

/// One fault of a schedule, and its progress.
pub struct ScheduledFault {
    pub fault: Fault,
    /// The faults that this entry keeps active on disks, by machine.
    pub disk_faults: Vec<(String, FaultId)>,
    pub(super) state: FaultState,
    /// The machines that its targets meant when it began.
    pub(super) resolved: Vec<String>,
    links: Vec<Link>,
    /// Set while a fault with a cycle runs.
    next_switch: Option<Switch>,
    /// Set while a rolling restart runs.
    pub(super) next_look: Option<Time>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FaultState {
    /// Its condition or time has not come.
    Waiting,
    /// The condition held, and the fault starts at this time.
    Armed(Time),
    /// The fault runs. It ends at this time if it has a duration.
    Started(Option<Time>),
    Ended,
}

/// Whether a fault that is due may begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    Now,
    AskAgain(Time),
    Never,
}

/// The next moment at which a fault with a cycle switches on or off.
#[derive(Clone, Copy, Debug)]
struct Switch {
    at: Time,
    /// The state before the switch.
    is_on: bool,
    /// The number of periods that have not begun yet. `None` means that the cycle has no end.
    periods_left: Option<u32>,
}

impl Schedule {
    /// Appends a fault, and draws the times that it gives as ranges.
    pub fn add(&mut self, fault: &Fault, rng: &mut Rng) {
        let index = self.entries.len();
        let entry = ScheduledFault::new(fault, rng);
        match (&entry.fault.when, entry.fault.not_before) {
            (&When::At(after), _) | (When::Condition(_), Some((after, _))) => {
                self.agenda.plan(index, after)
            }
            (When::Condition(_), None) => self.agenda.watch(index),
        }
        self.entries.push(entry);
    }

    /// Whether all faults have ended.
    pub fn is_over(&self) -> bool {
        self.agenda.is_empty()
    }

    /// Whether any fault [is timed](ScheduledFault::is_timed).
    pub(super) fn has_timed(&self) -> bool {
        self.agenda.next_planned().is_some() || self.watched().any(|(_, entry)| entry.is_timed())
    }

    /// The faults that a condition or the clock can change at any step, each with its index.
    pub(super) fn watched(&self) -> impl Iterator<Item = (usize, &ScheduledFault)> + Clone {
        self.agenda.watched().iter().map(|index| (*index, &self.entries[*index]))
    }

    /// The running faults in no order, each with its index.
    pub(super) fn running(&self) -> impl Iterator<Item = (usize, &ScheduledFault)> {
        let live = self.agenda.live().map(|index| (index, &self.entries[index]));
        live.filter(|(_, entry)| matches!(entry.state, FaultState::Started(_)))
    }

    fn mark_ended(&mut self, index: usize) {
        self.entries[index].state = FaultState::Ended;
        self.agenda.remove(index);
    }
}

impl ScheduledFault {
    fn new(fault: &Fault, rng: &mut Rng) -> ScheduledFault {
        ScheduledFault {
            fault: fault.drawn(rng),
            disk_faults: Vec::new(),
            state: FaultState::Waiting,
            resolved: Vec::new(),
            links: Vec::new(),
            next_switch: None,
            next_look: None,
        }
    }

    /// Whether the fault's time or condition has not come yet.
    pub fn is_waiting(&self) -> bool {
        matches!(self.state, FaultState::Waiting | FaultState::Armed(_))
    }

    pub fn has_ended(&self) -> bool {
        self.state == FaultState::Ended
    }

    /// Whether the fault will start or end without a condition, because a time or a number of
    /// periods is set.
    pub(super) fn is_timed(&self) -> bool {
        self.start_or_end(Time::ZERO).is_some()
            || self.switch().is_some_and(|switch| switch.periods_left.is_some())
    }

    fn start_or_end(&self, origin: Time) -> Option<Time> {
        match (self.state, &self.fault.when) {
            (FaultState::Waiting, When::At(after)) => Some(origin + *after),
            (FaultState::Armed(at), _) => Some(at),
            (FaultState::Started(until), _) => until.or(self.next_look),
            (FaultState::Waiting, When::Condition(_)) => {
                let from = self.fault.not_before.map(|(from, _)| from);
                Some(origin + from.or(self.fault.latest)?)
            }
            (FaultState::Ended, _) => None,
        }
    }

    fn switch(&self) -> Option<Switch> {
        if matches!(self.state, FaultState::Started(_)) { self.next_switch } else { None }
    }
}

/// Injects the faults of a schedule into one kind of cluster. Faults are identified by their index
/// in the schedule.
pub trait Injector: Machines + ClusterView + Sized {
    fn schedule_mut(&mut self) -> &mut Schedule;
    /// The time from which `at` counts.
    fn origin(&self) -> Time;
    /// Resolves a target to the machines that a fault hits, which differ from its roles in a
    /// combined node.
    fn machines(&self, target: &Target, is_for_messages: bool) -> Vec<String>;
    /// Returns the places that it has changed. A fault that has changed none is skipped.
    fn break_disks(
        &mut self,
        index: usize,
        what: &DiskAction,
        on: &DiskScope,
        machines: &[String],
    ) -> Vec<String>;
    fn repair_disks(&mut self, index: usize, what: &DiskAction, machines: &[String]);
    fn administer(&mut self, index: usize, action: &AdminAction);
    fn on_start(&mut self, index: usize, now: Time, places: &[String]);
    fn on_end(&mut self, index: usize, now: Time);

    /// Whether the link joins the two halves of a combined node. No fault affects such a link.
    fn is_within_node(&self, (from, to): &Link) -> bool {
        from == to
    }

    /// Only a budget makes a fault wait.
    fn turn_of(&mut self, _index: usize, _now: Time) -> Turn {
        Turn::Now
    }

    /// Starts, switches and ends every fault that is due.
    fn advance(&mut self, now: Time) {
        let origin = self.origin();
        self.schedule_mut().agenda.watch_due(origin, now);

        // A fault may be the condition of another one, so each change restarts the search.
        let mut position = 0;
        while let Some(&index) = self.schedule().agenda.watched().get(position) {
            let has_changed = step(self, index, now);
            position = if has_changed { 0 } else { position + 1 };
        }
    }

    /// The next time at which a fault starts, switches or ends by the clock.
    fn deadline(&self) -> Option<Time> {
        let origin = self.origin();
        let planned = self.schedule().agenda.next_planned().map(|after| origin + after);
        let watched = self.schedule().watched();
        let switches = watched.clone().filter_map(|(_, entry)| Some(entry.switch()?.at));
        let changes = watched.filter_map(|(_, entry)| entry.start_or_end(origin));
        switches.chain(changes).chain(planned).min()
    }

    /// Marks a fault as ended. It undoes nothing.
    fn finish(&mut self, index: usize, now: Time) {
        self.schedule_mut().mark_ended(index);
        self.on_end(index, now);
    }

    /// Marks all running network faults as ended, after the network was healed.
    fn finish_network_faults(&mut self, now: Time) {
        let running = self.schedule().running();
        let of_network = running.filter(|(_, entry)| entry.fault.action.is_of_network());
        let mut indexes = Vec::from_iter(of_network.map(|(index, _)| index));
        indexes.sort_unstable();

        for index in indexes {
            self.finish(index, now);
        }
    }
}

/// Returns whether the fault has changed its state.
fn step(injector: &mut impl Injector, index: usize, now: Time) -> bool {
    injector.schedule_mut().acting = Some(index);
    let has_changed = advance(injector, index, now);
    injector.schedule_mut().acting = None;
    has_changed
}

fn advance(injector: &mut impl Injector, index: usize, now: Time) -> bool {
    let entry = &injector.schedule().entries[index];
    match entry.state {
        FaultState::Waiting
            if let (When::Condition(_), Some((from, _))) =
                (&entry.fault.when, entry.fault.not_before) =>
        {
            if now < injector.origin() + from {
                return false;
            }
            injector.schedule_mut().entries[index].fault.not_before = None;
        }
        FaultState::Waiting => {
            let (is_due, wait) = match &entry.fault.when {
                When::At(after) => (injector.origin() + *after <= now, Duration::ZERO),
                When::Condition(condition) => {
                    let is_late =
                        entry.fault.latest.is_some_and(|it| injector.origin() + it <= now);
                    (is_late || injector.holds(condition), entry.fault.after)
                }
            };
            if !is_due {
                return false;
            }
            injector.schedule_mut().entries[index].state = FaultState::Armed(now + wait);
        }
        FaultState::Armed(at) if at <= now => match injector.turn_of(index, now) {
            Turn::Now => begin(injector, index, now),
            Turn::AskAgain(at) => {
                injector.schedule_mut().entries[index].state = FaultState::Armed(at)
            }
            Turn::Never => injector.schedule_mut().mark_ended(index),
        },
        FaultState::Started(Some(until)) if until <= now => end(injector, index, now),
        FaultState::Started(_) if entry.switch().is_some_and(|switch| switch.at <= now) => {
            switch(injector, index, now)
        }
        FaultState::Armed(_) | FaultState::Started(_) | FaultState::Ended => return false,
    }
    true
}

fn begin(injector: &mut impl Injector, index: usize, now: Time) {
    let fault = injector.schedule().entries[index].fault.clone();
    let targets =
        fault.target.as_ref().map(|target| injector.machines(target, false)).unwrap_or_default();
    let is_for_messages = matches!(fault.action.subject(), Affected::Messages(_));
    let (mut links, resolved) =
        fault.links(&targets, &|target| injector.machines(target, is_for_messages));
    links.retain(|link| !injector.is_within_node(link));

    let places = match &fault.action {
        Action::Disk { what, on } => injector.break_disks(index, what, on, &targets),
        Action::Process(_) | Action::Clock(_) | Action::Network(_) | Action::Admin(_) => {
            resolved.clone()
        }
    };
    let hits_nothing = match fault.action.subject() {
        Affected::Links(_) | Affected::Groups { .. } => links.is_empty(),
        // Such a fault fires with its first message, which may never come.
        Affected::Messages(_) => false,
        Affected::Target | Affected::Surroundings => fault.target.is_some() && places.is_empty(),
    };
    if hits_nothing {
        // Nothing is recorded, so the verdict says that the fault never fired.
        injector.schedule_mut().mark_ended(index);
        return;
    }

    injector.on_start(index, now, &places);
    let entry = &mut injector.schedule_mut().entries[index];
    entry.resolved = resolved;
    entry.links = links;
    entry.state = FaultState::Started(fault.duration.map(|duration| now + duration));
    entry.next_switch = fault.action.cycle().map(|cycle| Switch {
        at: now + cycle.on(),
        is_on: true,
        periods_left: cycle.count.map(|count| count - 1),
    });
    if fault.duration.is_none() && entry.next_switch.is_none() && fault.action.roll().is_none() {
        injector.schedule_mut().agenda.let_last(index);
    }

    if let Action::Admin(action) = &fault.action {
        injector.administer(index, action);
    } else {
        set_active(injector, index, true);
    }
    if fault.duration.is_none() && !fault.action.lasts() && fault.action.roll().is_none() {
        injector.finish(index, now);
    }
}

/// Switches a fault with a cycle off or on. The fault ends after its last period.
fn switch(injector: &mut impl Injector, index: usize, now: Time) {
    let entry = &injector.schedule().entries[index];
    let (Some(due), Some(cycle)) = (entry.next_switch, entry.fault.action.cycle()) else { return };
    set_active(injector, index, !due.is_on);

    let next = if due.is_on {
        Switch { at: now + (cycle.period - cycle.on()), is_on: false, ..due }
    } else {
        let periods_left = due.periods_left.map(|left| left - 1);
        Switch { at: now + cycle.on(), is_on: true, periods_left }
    };
    injector.schedule_mut().entries[index].next_switch = Some(next);

    if due.is_on && due.periods_left == Some(0) {
        injector.finish(index, now);
    }
}

/// Undoes a fault whose duration is over.
fn end(injector: &mut impl Injector, index: usize, now: Time) {
    let entry = &injector.schedule().entries[index];
    if let Action::Disk { what, on: _ } = &entry.fault.action {
        let what = what.clone();
        let machines = entry.resolved.clone();
        injector.repair_disks(index, &what, &machines);
    } else if entry.next_switch.is_none_or(|switch| switch.is_on) {
        set_active(injector, index, false);
    }
    injector.finish(index, now);
}

fn set_active(injector: &mut impl Injector, index: usize, is_active: bool) {
    let entry = &injector.schedule().entries[index];
    let action = entry.fault.action.clone();
    let machines = entry.resolved.clone();
    let links = entry.links.clone();
    let strike = Strike { fault: index, machines: &machines, links: &links };
    if is_active { action.begin(&strike, injector) } else { action.end(&strike, injector) }
}
