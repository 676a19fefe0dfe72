//! `faultline serve --faults FILE`: the `[[fault]]` entries of scenarios, on the clock of the wall. Those that an operator can
//! do to a running server by `faultline broker` and `faultline controller`.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::time::Duration;

use tokio::sync::oneshot;

use super::super::complain;
use super::control::{NodeName, Order, Reply, Verb};
use super::layout::Layout;
use crate::scenario::{self, Action, Fault, Leeway, NetworkAction, ProcessAction, ScenarioError, Target, When};

/// What is done to which nodes, and when.
#[derive(Default)]
pub struct Schedule {
    /// In the order of time.
    steps: VecDeque<Step>,
    brokers: Vec<i32>,
    controllers: i32,
    /// The nodes that each fault was aimed at when it began, by its place in the file.
    hit: BTreeMap<usize, Vec<NodeName>>,
}

/// A part of a fault.
struct Step {
    /// Since the server has started.
    at: Duration,
    fault: usize,
    verb: Verb,
    /// It is no mistake if a node is not in a state for it.
    is_optional: bool,
    /// `None`: the nodes that the fault has hit before.
    target: Option<Target>,
}

impl Schedule {
    /// Reads a file, for a server with these nodes.
    pub fn load(path: &Path, layout: &Layout) -> Result<Schedule, ScenarioError> {
        let is_possible = |fault: &Fault| steps(0, fault).map(drop);
        let brokers: Vec<i32> = layout.brokers.keys().map(|id| id.0).collect();
        let controllers = layout.controllers.len() as i32;
        let highest = brokers.last().map_or(0, |id| id.unsigned_abs());
        let faults = scenario::load_faults(path, (highest, controllers.unsigned_abs()), is_possible)?;
        let all = faults.iter().enumerate().flat_map(|(place, fault)| steps(place, fault).expect("checked above"));
        let mut all: Vec<Step> = all.collect();
        all.sort_by_key(|step| step.at);

        Ok(Schedule { steps: all.into(), brokers, controllers, hit: BTreeMap::new() })
    }

    /// When something is to be done next, since the server has started.
    pub fn next_at(&self) -> Option<Duration> {
        self.steps.front().map(|step| step.at)
    }

    /// What is to be done next. `active`: the active controller, if there is one.
    pub fn take(&mut self, active: Option<NodeName>) -> Vec<Order> {
        let Some(Step { at, fault, verb, is_optional, target }) = self.steps.pop_front() else { return Vec::new() };
        if let Some(target) = target {
            let nodes = self.resolve(&target, active);
            if nodes.is_empty() {
                complain(&format!("fault at {:.1} s: no controller is active", at.as_secs_f64()));
            }
            self.hit.insert(fault, nodes);
        }
        let order = |node: &NodeName| Order { verb, node: *node, reply: announcement(at, is_optional) };
        self.hit.get(&fault).into_iter().flatten().map(order).collect()
    }

    fn resolve(&self, target: &Target, active: Option<NodeName>) -> Vec<NodeName> {
        let brokers = self.brokers.iter().copied().map(NodeName::Broker);
        let controllers = (1..=self.controllers).map(NodeName::Controller);
        match target {
            Target::Broker(number) => vec![NodeName::Broker(*number as i32)],
            Target::Brokers => brokers.collect(),
            Target::Controller => active.into_iter().collect(),
            Target::ControllerNode(number) => vec![NodeName::Controller(*number as i32)],
            Target::Controllers => controllers.collect(),
            Target::Machines => controllers.chain(brokers).collect(),
            other => unreachable!("`{other}` was refused when the file was read"),
        }
    }
}

/// Tells the person at the server what became of a step.
fn announcement(at: Duration, is_optional: bool) -> Reply {
    let (reply, outcome) = oneshot::channel();
    tokio::spawn(async move {
        match outcome.await {
            Ok(Ok(done)) => eprintln!("{done}, {:.1} s after the start", at.as_secs_f64()),
            Ok(Err(error)) if !is_optional => complain(&format!("fault at {:.1} s: {error:#}", at.as_secs_f64())),
            // Without an outcome, the server has ended meanwhile.
            Ok(Err(_)) | Err(_) => {}
        }
    });
    reply
}

/// What a fault comes to, or why it cannot be had.
fn steps(place: usize, fault: &Fault) -> Result<Vec<Step>, &'static str> {
    let When::At(at) = fault.when else { return Err("a running server has no conditions: say `at`") };
    if fault.leeway != Leeway::default() {
        return Err("a running server draws no times: say one");
    }
    let target = match &fault.target {
        Some(
            target @ (Target::Broker(_)
            | Target::Brokers
            | Target::Controller
            | Target::ControllerNode(_)
            | Target::Controllers),
        ) => target.clone(),
        None if fault.action == Action::Network(NetworkAction::Heal) => Target::Machines,
        _ => {
            return Err(
                "on a running server, the target is `broker(N)`, `brokers`, `controller(N)`, `controllers`, or \
                        `controller` for the active one",
            );
        }
    };
    // What begins the fault, and what ends it.
    let (begin, end): (&[(Verb, bool)], _) = match &fault.action {
        Action::Process(ProcessAction::Crash) => (&[(Verb::Crash, false)], Verb::Start),
        Action::Process(ProcessAction::ControlledShutdown) => (&[(Verb::Stop, false)], Verb::Start),
        Action::Process(ProcessAction::Restart { config }) if config.is_empty() => {
            (&[(Verb::Crash, true), (Verb::Start, false)], Verb::Start)
        }
        Action::Process(ProcessAction::Pause) => (&[(Verb::Pause, false)], Verb::Resume),
        Action::Network(NetworkAction::Isolate) => (&[(Verb::Isolate, false)], Verb::Resume),
        Action::Process(ProcessAction::Resume) | Action::Network(NetworkAction::Heal) => {
            (&[(Verb::Resume, true)], Verb::Resume)
        }
        _ => return Err("a running server cannot do this"),
    };
    let ends = fault.duration.map(|duration| (at + duration, end, false));
    let mut target = Some(target);
    let steps = begin.iter().map(|(verb, is_optional)| (at, *verb, *is_optional)).chain(ends);
    let step = |(at, verb, is_optional)| Step { at, fault: place, verb, is_optional, target: target.take() };
    Ok(steps.map(step).collect())
}
