//! The faults of one run of an incident, and the danger that they wait for.

use std::time::Duration;

use faultline_scenario::{
    Action, Condition, Danger, DiskAction, Fault, FaultKind, Links, Messages, NetworkAction,
    ProcessAction, Target, When, Workload,
};
use faultline_world::sim::{Direction, DiskScope, Survivors};
use kafka_protocol::messages::ApiKey;

use crate::generate::request_of;
use crate::own::incidents::focus::{Focus, Start};

#[derive(Clone, PartialEq, Debug)]
pub struct Schedule {
    pub faults: Vec<Fault>,
    /// The time by which the last fault is expected to end.
    pub ends_at: Duration,
    /// The state without which its run proves little.
    pub aim: Option<Aim>,
    /// Its harm needs records that are older than the allowed lag, and still in the page cache.
    pub needs_old_page_cache: bool,
    pub preparation: Option<Preparation>,
    /// This member needs so long for a record on average, which keeps it at work.
    pub slow_work: Option<(String, Duration)>,
}

/// A fault that only puts a member into a state of its busy hours, so it need not be tolerated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Preparation {
    /// A pause lets a whole batch collect for its next poll.
    WholeBatch,
    /// A lost request puts an output back into the buffer of its producer.
    UnsentOutput,
}

#[derive(Clone, PartialEq, Debug)]
pub enum Aim {
    /// A fault has this condition, which has to hold before its `latest` time.
    Danger(Condition),
    /// The first fault meets an output of this member that is in no log and in no request.
    UnsentOutput(String),
    /// A leader steps down while a write waits for its followers. A roll has many such moments, so
    /// no condition can wait for them.
    WriteInFlight,
}

impl Schedule {
    pub fn new(faults: Vec<Fault>, ends_at: Duration) -> Schedule {
        Schedule {
            faults,
            ends_at,
            aim: None,
            needs_old_page_cache: false,
            preparation: None,
            slow_work: None,
        }
    }

    /// Lets its first fault wait for a danger, for as long as the records of a `focus` last.
    pub(super) fn awaiting(self, of: Target, danger: Danger, focus: &Focus) -> Schedule {
        let mut aimed = self.starting_when(Condition::Danger { of, danger }, focus);

        // A member that commits each record at once never has uncommitted work.
        if danger == Danger::UncommittedWork {
            aimed.aim = None;
        }
        aimed
    }

    /// Lets its first fault wait until a `stage` has an output that is in no log and in no request.
    pub(super) fn awaiting_unsent_output(self, stage: &Workload, focus: &Focus) -> Schedule {
        let is_lost = Condition::Fault { index: self.faults.len() + 1, ended: true };
        let loss = lost_produce(Direction::Request, stage, focus.start());
        let aimed = self.starting_when(is_lost, focus).with(loss);
        let aim = Some(Aim::UnsentOutput(stage.name.clone()));
        Schedule { aim, preparation: Some(Preparation::UnsentOutput), ..aimed }
    }

    fn starting_when(mut self, condition: Condition, focus: &Focus) -> Schedule {
        let first = &mut self.faults[0];
        first.when = When::Condition(condition.clone());
        first.not_before = Some((focus.at, focus.at));
        first.latest = Some(focus.until);
        first.after = Duration::ZERO;

        let ends_at = self.ends_at.max(focus.until + first.duration.unwrap_or_default());
        Schedule { ends_at, aim: Some(Aim::Danger(condition)), ..self }
    }

    /// The same schedule, in which all that has a time comes later.
    pub fn later_by(&self, time: Duration) -> Schedule {
        let mut later = Schedule { ends_at: self.ends_at + time, ..self.clone() };
        for fault in &mut later.faults {
            if let When::At(at) = &mut fault.when {
                *at += time;
            }
            fault.not_before = fault.not_before.map(|(from, until)| (from + time, until + time));
            fault.latest = fault.latest.map(|latest| latest + time);
        }
        later
    }

    /// Adds a fault that brings its danger about.
    pub(super) fn with(mut self, fault: Fault) -> Schedule {
        self.faults.push(fault);
        self
    }
}

pub(super) fn restart(member: &Workload, start: Start) -> Fault {
    let restart = ProcessAction::Restart { config: Default::default() };
    Fault::generated(start, restart, Some(client(member)), None)
}

pub(super) fn delay(links: Links, by: Duration, start: Start, length: Duration) -> Fault {
    let delay = NetworkAction::Delay { links, by, jitter: Duration::ZERO };
    Fault::generated(start, delay, None, Some(length))
}

pub(super) fn late_fetches(links: Links, by: Duration, start: Start, length: Duration) -> Fault {
    let messages = Messages {
        request: request_of(ApiKey::Fetch),
        direction: Direction::Request,
        from: Some(links.from),
        to: Some(links.to),
        count: None,
    };
    Fault::generated(start, NetworkAction::DelayMessage { messages, by }, None, Some(length))
}

/// Drops the next Produce request of a `writer`, or the response to it.
pub(super) fn lost_produce(direction: Direction, writer: &Workload, start: Start) -> Fault {
    let (from, to) = match direction {
        Direction::Request => (Some(client(writer)), None),
        Direction::Response => (None, Some(client(writer))),
    };
    let request = request_of(ApiKey::Produce);
    let messages = Messages { request, direction, from, to, count: Some(1) };
    Fault::generated(start, NetworkAction::DropMessage { messages }, None, None)
}

pub(super) fn client(workload: &Workload) -> Target {
    Target::Client(workload.name.clone())
}

/// The start at some time after the fault with this number has begun, or has `ended`.
pub(super) fn after(number: usize, ended: bool, delay: Duration) -> Start {
    (When::Condition(Condition::Fault { index: number, ended }), delay)
}

/// `kind` takes a machine away.
pub(super) fn failure(kind: FaultKind, target: Target, start: Start, length: Duration) -> Fault {
    let action: Action = match kind {
        FaultKind::Crash => ProcessAction::Crash.into(),
        FaultKind::PowerLoss => ProcessAction::PowerLoss(Survivors::NOTHING).into(),
        FaultKind::Stop => ProcessAction::ControlledShutdown.into(),
        FaultKind::Pause => ProcessAction::Pause.into(),
        FaultKind::Isolate => NetworkAction::Isolate.into(),
        FaultKind::LostDisk => Action::Disk { what: DiskAction::Replace, on: DiskScope::default() },
        other => unreachable!("`{}` takes no machine away", other.name()),
    };
    Fault::generated(start, action, Some(target), Some(length))
}

/// Lets all `targets` fail at the same instant. The first fault will have the number `first`.
pub(super) fn failures(
    kind: FaultKind,
    targets: &[Target],
    start: Start,
    length: Duration,
    first: usize,
) -> Vec<Fault> {
    let mut faults = Vec::new();
    for target in targets {
        let start =
            if faults.is_empty() { start.clone() } else { after(first, false, Duration::ZERO) };
        faults.push(failure(kind, target.clone(), start, length));
    }
    faults
}

pub(super) fn cut(one: Vec<Target>, other: Vec<Target>, start: Start, length: Duration) -> Fault {
    let partition = NetworkAction::Partition { groups: vec![one, other], one_way: false };
    Fault::generated(start, partition, None, Some(length))
}
