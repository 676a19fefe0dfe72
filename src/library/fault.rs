//! The usual faults and their targets as types, so that the compiler finds a misspelt one.

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use faultline_scenario::{FaultKind, Scenario, When, format_duration, render};
use toml_edit::DocumentMut;

use crate::keys::Keys;

/// What happens to some machines. It begins with the workloads and lasts to their end, unless you
/// say otherwise. [`Builder::toml`](crate::Builder::toml) adds any other fault.
#[derive(Clone)]
#[must_use]
pub struct Fault {
    pub(crate) keys: Keys,
    /// A strategy drew it, so a run does not fail if it never takes effect.
    pub(crate) is_drawn: bool,
    action: &'static str,
    /// As a scenario file writes them.
    targets: Vec<String>,
    /// `None` if it waits for a condition.
    start: Option<Range<Duration>>,
    length: Option<Duration>,
    kind: Option<FaultKind>,
}

/// The machines that a fault hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Target<'a> {
    /// The broker with this id, from 1.
    Broker(u32),
    /// All brokers.
    Brokers,
    /// The leader of a topic's partition when the fault begins.
    Leader(&'a str, u32),
    /// All followers of a topic's partition when the fault begins.
    Follower(&'a str, u32),
    /// The client or program with this name.
    Client(&'a str),
    /// All members of this group.
    Group(&'a str),
    /// All machines in one of the [racks](crate::Cluster::racks).
    Rack(&'a str),
    /// The active controller when the fault begins.
    Controller,
    /// All controllers.
    Controllers,
    /// The broker that coordinates this group or `transactional.id` when the fault begins.
    Coordinator(&'a str),
}

impl Fault {
    fn new(action: &'static str, targets: &[Target<'_>]) -> Fault {
        let fault = Fault {
            keys: Keys::default().text("do", action),
            is_drawn: false,
            action,
            targets: targets.iter().map(|target| target.text()).collect(),
            start: None,
            length: None,
            kind: None,
        };
        fault.at(Duration::ZERO)
    }

    /// The faults of a scenario, with the keys that its file would have.
    pub(crate) fn all_of(scenario: &Scenario) -> Vec<Fault> {
        let variant = &scenario.variants[0];
        let file: DocumentMut = render(scenario, &[]).parse().expect("it is written as TOML");
        let tables = file.get("fault").and_then(|item| item.as_array_of_tables());

        let mut all = Vec::new();
        for (fault, table) in variant.faults.iter().zip(tables.into_iter().flatten()) {
            let mut targets = Vec::new();
            fault.clone().each_target(&mut |target| targets.push(target.to_string()));
            all.push(Fault {
                keys: Keys::default().with_all(table),
                is_drawn: false,
                action: fault.action.name(),
                targets,
                start: match fault.when {
                    When::At(at) => Some(at..at + fault.leeway.start),
                    When::Condition(_) => None,
                },
                length: fault.duration,
                kind: FaultKind::of(fault, variant),
            });
        }
        all
    }

    fn of(action: &'static str, target: Target<'_>) -> Fault {
        Fault::new(action, &[target]).text("target", &target.text())
    }

    fn text(self, key: &str, value: &str) -> Fault {
        Fault { keys: self.keys.text(key, value), ..self }
    }

    /// The process is killed, and the page cache survives.
    pub fn crash(target: Target<'_>) -> Fault {
        Fault::of("crash", target)
    }

    /// The machine loses everything that it has not flushed.
    pub fn power_loss(target: Target<'_>) -> Fault {
        Fault::of("power-loss", target)
    }

    /// The process shuts down cleanly.
    pub fn controlled_shutdown(target: Target<'_>) -> Fault {
        Fault::of("controlled-shutdown", target)
    }

    /// The process freezes, and its connections stay open.
    pub fn pause(target: Target<'_>) -> Fault {
        Fault::of("pause", target)
    }

    /// The machine is cut off from all others.
    pub fn isolate(target: Target<'_>) -> Fault {
        Fault::of("isolate", target)
    }

    /// A network partition between two sides. Both still reach all other machines.
    pub fn partition(one: Target<'_>, other: Target<'_>) -> Fault {
        let groups = format!("[[{:?}], [{:?}]]", one.text(), other.text());
        let fault = Fault::new("partition", &[one, other]);
        Fault { keys: fault.keys.with("groups", groups), ..fault }
    }

    /// The packets from one side to the other take longer.
    pub fn delay(from: Target<'_>, to: Target<'_>, by: Duration) -> Fault {
        let fault =
            Fault::new("delay", &[from, to]).text("from", &from.text()).text("to", &to.text());
        fault.text("by", &format_duration(by))
    }

    /// Sets its start, since the workloads began.
    pub fn at(self, start: Duration) -> Fault {
        self.starting(start..start, &format_duration(start))
    }

    /// Lets the seed draw its start from a range.
    pub fn within(self, Range { start, end }: Range<Duration>) -> Fault {
        let range = format!("{}..{}", format_duration(start), format_duration(end));
        self.starting(start..end, &range)
    }

    fn starting(self, start: Range<Duration>, text: &str) -> Fault {
        let keys = self.keys.without("when").without("after").text("at", text);
        Fault { start: Some(start), keys, ..self }
    }

    /// Sets its `for`, which is a keyword in Rust: it ends after this time. A machine that has
    /// stopped then starts again.
    pub fn lasting(self, time: Duration) -> Fault {
        Fault { length: Some(time), ..self }.text("for", &format_duration(time))
    }

    /// Its `do` in a scenario file, such as `power-loss`.
    pub fn action(&self) -> &'static str {
        self.action
    }

    /// Whether it names this target. Which machines that means is known only in a run.
    pub fn aims_at(&self, target: Target<'_>) -> bool {
        self.targets.contains(&target.text())
    }

    /// Its earliest and its latest start, which differ only after [`Fault::within`]. It is `None`
    /// if the fault waits for a condition.
    pub fn start(&self) -> Option<RangeInclusive<Duration>> {
        self.start.as_ref().map(|range| range.start..=range.end)
    }

    /// Its kind in `[tolerate]`. That depends on its scenario, so only the
    /// [faults of one](crate::Scenario::faults) have it. A repair such as `heal` has none.
    pub fn kind(&self) -> Option<FaultKind> {
        self.kind
    }

    /// `None` if it lasts as long as the workloads.
    pub fn length(&self) -> Option<Duration> {
        self.length
    }
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fault({:?})", self.keys)
    }
}

impl Target<'_> {
    /// Its form in a scenario file.
    pub(crate) fn text(self) -> String {
        match self {
            Target::Broker(id) => format!("broker({id})"),
            Target::Brokers => "brokers".to_owned(),
            Target::Leader(topic, partition) => format!("leader({topic}-{partition})"),
            Target::Follower(topic, partition) => format!("follower({topic}-{partition})"),
            Target::Client(name) => format!("client({name})"),
            Target::Group(name) => format!("group({name})"),
            Target::Rack(name) => format!("rack({name})"),
            Target::Controller => "controller".to_owned(),
            Target::Controllers => "controllers".to_owned(),
            Target::Coordinator(key) => format!("coordinator({key})"),
        }
    }
}
