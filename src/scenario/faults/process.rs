//! Faults of processes, which die, stop, hang or slow down. To add one, add a variant of
//! [`ProcessAction`] and a row of `actions!`, and follow the compiler.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::Scope;
use faultline_world::sim::{Load, Survivors};

use super::network::needed_bandwidth;
use super::{ActionSyntax, Cycle, Machines, Strike, WrongTarget, disk};
use crate::diagnostics::Diagnostics;
use crate::draft::{Draft, Kind, WorkloadDraft, changes, to_map};
use crate::model::{Fault, Target};
use crate::table::{Section, Text};

/// A fault of a process or of its machine.
#[derive(Clone, Debug, PartialEq)]
pub enum ProcessAction {
    /// Kill the process. The page cache survives, and the process restarts when the fault ends.
    Crash,
    /// Cut the power. Unsynced data is lost, except for the survivors. Power returns when the fault
    /// ends.
    PowerLoss(Survivors),
    /// Start a stopped process or machine; kill one that runs and start it again.
    Restart {
        /// Checked Kafka properties that the broker has from then on, in addition to its own.
        config: BTreeMap<String, String>,
    },
    /// Kill the process repeatedly. It is down for the first part of each cycle.
    CrashLoop {
        cycle: Cycle,
    },
    /// Restart the process under another address, like a redeployed pod. The old address works
    /// again when the fault ends.
    ChangeAddress,
    /// Replace a broker by an empty one with another `node.id`. Kafka refuses to start if
    /// `meta.properties` has a different id (`MetaPropertiesEnsemble.verify`), so the disk cannot
    /// be kept.
    ChangeId {
        new_id: u32,
    },
    /// Stop the process cleanly (SIGTERM), so leadership moves and logs are flushed. It restarts
    /// when the fault ends.
    ControlledShutdown,
    /// Stop the machines cleanly and start them again, one after another. The runner takes the
    /// steps, because only it knows when a machine has recovered.
    RollingRestart(Roll),
    /// Stop scheduling the process (SIGSTOP, long GC); `resume` or the duration ends it.
    Pause,
    Resume,
    /// Pause the process for the first part of each cycle, like a JVM that is short of memory.
    PauseLoop {
        cycle: Cycle,
    },
    /// The process reads `bandwidth` bytes per second from its connections.
    SlowDrain {
        bandwidth: u64,
    },
    /// The process takes `by` longer for each event.
    SlowCpu {
        by: Duration,
    },
    /// The application of a member cannot process the record with this value, or any record. The
    /// member looks the fault up itself, so its machine does not change.
    ProcessingFails {
        record: Option<u64>,
    },
    /// Stop the mirror and all clients, and start the clients again on the second cluster.
    Failover(crate::FailoverOffsets),
}

/// The pace of a rolling restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roll {
    /// The time from the end of a process to the start of the next one on its machine.
    pub down: Duration,
    /// The time from one stop to the next. With `None`, the next machine waits until the last one
    /// has recovered.
    pub interval: Option<Duration>,
}

impl Roll {
    /// About the time that a pod and its JVM need to start.
    const DOWN: Duration = Duration::from_secs(5);

    /// Also returns the text that a report shows after the target.
    fn read(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<(Roll, String)> {
        let down = section.optional(Section::duration, "down", diagnostics);
        let interval = section.optional(Section::positive_duration, "interval", diagnostics);

        let down = down?.map_or(Roll::DOWN, |down| down.value);
        let interval = interval?.map(|interval| interval.value);
        let text = interval.map(|interval| format!(" every {interval:?}")).unwrap_or_default();
        Some((Roll { down, interval }, text))
    }
}

actions! {
    ProcessAction:
    /// the process is killed, and the page cache survives; it starts again after `for`. Without
    /// `for`, a client that the fault names never returns, and one in a rack returns when the run
    /// heals
    Self::Crash => "crash", ["target"], ["for"];
    /// the machine falls silent and loses what was neither flushed nor written back, except what
    /// survives by chance; power returns after `for`
    Self::PowerLoss(_) => "power-loss", ["target"], ["pages", "entries", "for"];
    /// a stopped server or client is started; a running one is killed first
    Self::Restart { .. } => "restart", ["target"], ["config"];
    /// the process is killed and started again, over and over
    Self::CrashLoop { .. } => "crash-loop", ["target", "period", "duty"], ["count", "for"];
    /// a broker is started, or killed and started again, and has another address from then on. Its
    /// name in `bootstrap.servers` leads to it, but nobody responds at the old address until `for`
    /// is over
    Self::ChangeAddress => "change-address", ["target"], ["for"];
    /// a broker is killed if it runs, and returns under `new-id` with an empty disk. The old id
    /// never returns, and keeps its replicas until a `reassign`
    Self::ChangeId { .. } => "change-id", ["target", "new-id"], [];
    /// a clean stop (SIGTERM). A broker hands over its partitions and flushes its logs. A member
    /// finishes its batch and closes its consumer. A producer waits for the results of its sends.
    /// Each starts again after `for`
    Self::ControlledShutdown => "controlled-shutdown", ["target"], ["for"];
    /// `brokers`, `controllers` or the members of a `group(…)` are stopped cleanly and started
    /// again, one after another. The active controller goes last
    Self::RollingRestart(_) => "rolling-restart", ["target"], ["down", "interval"];
    /// the process stands still, as after SIGSTOP or during a long garbage collection
    Self::Pause => "pause", ["target"], ["for"];
    /// ends a pause
    Self::Resume => "resume", ["target"], [];
    /// the process stands still over and over, as a JVM that is short of memory
    Self::PauseLoop { .. } => "pause-loop", ["target", "period", "duty"], ["count", "for"];
    /// the process reads from its connections only at this rate; its timers are not affected
    Self::SlowDrain { .. } => "slow-drain", ["target", "bandwidth"], ["for"];
    /// each event takes the process this much longer, one after another; responses leave when they
    /// have been computed
    Self::SlowCpu { .. } => "slow-cpu", ["target", "by"], ["for"];
    /// the application of a group's member cannot process records, as when its database is down. It
    /// reacts as its `on-error` says. A companion fails its calls with an error of HTTP, PostgreSQL
    /// or Redis
    Self::ProcessingFails { .. } => "processing-fails", ["target"], ["record", "for"];
    /// the [mirror](../guides/mirror.md) stops for good. All producers and members are killed, and
    /// start again on `[remote]`
    Self::Failover(_) => "failover", [], ["offsets", "rewind"];
}

/// The actions that stop a process.
pub(crate) const STOPS: &[&str] = &[
    "crash",
    "power-loss",
    "restart",
    "crash-loop",
    "change-address",
    "change-id",
    "controlled-shutdown",
    "rolling-restart",
];

/// Those of them that can hit simulated clients.
pub(crate) const STOPS_OF_CLIENTS: &[&str] =
    &["crash", "power-loss", "restart", "controlled-shutdown", "rolling-restart"];

/// Reads the action. Also returns the text that a report shows after the target.
pub(super) fn read(
    section: &Section<'_>,
    what: &Text,
    diagnostics: &mut Diagnostics,
) -> Option<(ProcessAction, String)> {
    let plain = |action| Some((action, String::new()));
    match what.value.as_str() {
        "crash" => plain(ProcessAction::Crash),
        "power-loss" => {
            let (survivors, leaving) = disk::survivors(section, diagnostics)?;
            Some((ProcessAction::PowerLoss(survivors), leaving))
        }
        "restart" => {
            let before = diagnostics.len();
            let settings = changes(section, Scope::Broker, diagnostics);
            if diagnostics.len() > before {
                return None;
            }
            let config = to_map(&settings);
            let text = config.iter().map(|(key, value)| format!(" {key}={value}")).collect();
            Some((ProcessAction::Restart { config }, text))
        }
        "crash-loop" => {
            let (cycle, cycle_text) = Cycle::read(section, diagnostics)?;
            Some((ProcessAction::CrashLoop { cycle }, format!(" {cycle_text}")))
        }
        "change-address" => plain(ProcessAction::ChangeAddress),
        "change-id" => {
            section.require("new-id", "4", diagnostics);
            let new_id = section.whole("new-id", diagnostics)?.value as u32;
            Some((ProcessAction::ChangeId { new_id }, format!(" to {new_id}")))
        }
        "controlled-shutdown" => plain(ProcessAction::ControlledShutdown),
        "rolling-restart" => {
            let (roll, text) = Roll::read(section, diagnostics)?;
            Some((ProcessAction::RollingRestart(roll), text))
        }
        "failover" => {
            plain(ProcessAction::Failover(crate::FailoverOffsets::read(section, diagnostics)?))
        }
        "pause" => plain(ProcessAction::Pause),
        "resume" => plain(ProcessAction::Resume),
        "pause-loop" => {
            let (cycle, cycle_text) = Cycle::read(section, diagnostics)?;
            Some((ProcessAction::PauseLoop { cycle }, format!(" {cycle_text}")))
        }
        "slow-drain" => {
            let (bandwidth, text) = needed_bandwidth(section, diagnostics)?;
            Some((ProcessAction::SlowDrain { bandwidth }, format!(" at {text}")))
        }
        "slow-cpu" => {
            let by = section.needed_duration("by", "5ms", diagnostics)?;
            Some((ProcessAction::SlowCpu { by }, format!(" by {by:?}")))
        }
        "processing-fails" => {
            let record = section
                .optional(Section::whole, "record", diagnostics)?
                .map(|record| record.value as u64);
            let text = record.map(|record| format!(" for record {record}")).unwrap_or_default();
            Some((ProcessAction::ProcessingFails { record }, text))
        }
        other => unreachable!("`{other}` is no entry of this family"),
    }
}

/// Checks that each `change-id` has a broker of its own to start, which no topic needs from the
/// beginning.
pub(super) fn check_new_ids(
    faults: &[Fault],
    sections: &[Section<'_>],
    draft: &Draft,
    diagnostics: &mut Diagnostics,
) {
    let brokers = draft.cluster.brokers;
    let mut taken = Vec::new();
    for (fault, section) in faults.iter().zip(sections) {
        let Some(id) = fault.action.new_id() else { continue };
        let is_combined =
            |broker: u32| draft.cluster.is_combined && broker <= draft.cluster.controllers;
        let needing = draft.topics.iter().find(|topic| {
            let factor =
                topic.replication_factor.as_ref().map_or(0, |factor| factor.value as usize);
            factor + taken.len() >= brokers as usize
                || topic.replicas.iter().any(|replicas| replicas.contains(&id))
        });

        let unused_id_help =
            || format!("write `new-id = {0}`, and `brokers = {0}` in [cluster]", brokers + 1);
        let (message, help) = if id > brokers {
            ("`brokers` must count the new id too".to_owned(), unused_id_help())
        } else if taken.contains(&id) {
            (format!("another fault already starts broker {id}"), unused_id_help())
        } else if is_combined(id)
            || matches!(fault.target, Some(Target::Broker(old)) if is_combined(old))
        {
            (
                "a combined node cannot change its id, because it is a voter".to_owned(),
                "remove `combined`".to_owned(),
            )
        } else if let Some(topic) = needing {
            (
                format!(
                    "topic `{}` needs broker {id}, which does not run before this fault",
                    topic.name
                ),
                unused_id_help(),
            )
        } else {
            taken.push(id);
            continue;
        };
        diagnostics.add(&section.span_of("new-id"), message).help(help);
    }
}

impl ProcessAction {
    /// Most faults can stop a user's code. A simulated client can crash, stop and restart.
    fn check_client(&self, client: &WorkloadDraft) -> Option<WrongTarget> {
        const FOR_SERVERS: &str =
            "a client is not a server: this fault is for brokers and the controller";

        if client.is_named {
            if matches!(self, ProcessAction::Restart { .. }) {
                return Some((FOR_SERVERS, "a program can crash, and starts again after `for`"));
            }
            return None;
        }

        if matches!(self, ProcessAction::Restart { config } if !config.is_empty()) {
            return Some((
                "only a broker can get another `config` at a restart",
                "remove `config`",
            ));
        }
        if !STOPS_OF_CLIENTS.contains(&self.name()) {
            let help = "a client takes `crash`, `power-loss`, `restart` and `controlled-shutdown`";
            return Some((FOR_SERVERS, help));
        }

        match &client.kind {
            Kind::Consume { membership: None, .. } => Some((
                "the end of a consumer without a group is not simulated",
                "give it a `group`, which keeps its position",
            )),
            Kind::Produce { load, .. } if load.is_past => Some((
                "this producer has ended before the first fault",
                "remove `start = \"past\"`",
            )),
            Kind::Produce { load, .. } if load.exits_after.is_some() => Some((
                "this producer already crashes by its `exit-after`",
                "remove that key, or this fault",
            )),
            Kind::Produce { .. } | Kind::Consume { .. } | Kind::Foreign(_) => None,
        }
    }

    fn check_members(&self, group: &str, draft: &Draft) -> Option<WrongTarget> {
        let is_member = |client: &&WorkloadDraft| match &client.kind {
            Kind::Consume { membership: Some(own), .. } => own.group == group,
            _ => false,
        };
        for member in draft.workloads.iter().filter(is_member) {
            if member.is_named {
                return Some((
                    "this group has a program of your own, and only `crash` can hit it as a group",
                    "name the program: `client(NAME)`",
                ));
            }
            if let Some(wrong) = self.check_client(member) {
                return Some(wrong);
            }
        }
        None
    }

    /// Returns an error if the action cannot be applied to the target.
    pub(super) fn check_target(&self, target: &Target, draft: &Draft) -> Option<WrongTarget> {
        if !STOPS.contains(&self.name()) {
            return None;
        }

        if let ProcessAction::ChangeId { new_id } = self {
            return match target {
                Target::Broker(id) if id == new_id => Some((
                    "the old and the new id are the same",
                    "`disk-replace` empties a broker and keeps its id",
                )),
                Target::Broker(_) => None,
                _ => {
                    Some(("`change-id` needs the old id of one broker", "for example `broker(1)`"))
                }
            };
        }

        let is_roll = matches!(self, ProcessAction::RollingRestart(_));
        if is_roll && !matches!(target, Target::Brokers | Target::Controllers | Target::Group(_)) {
            return Some((
                "a rolling restart takes `brokers`, `controllers` or `group(NAME)`",
                "`controlled-shutdown` with `for` restarts other machines, all at once",
            ));
        }

        let controllers = draft.cluster.controllers;
        let is_orderly = is_roll || *self == ProcessAction::ControlledShutdown;
        match target {
            Target::Client(name) => self.check_client(draft.workload(name)?),
            Target::Group(_) if *self == ProcessAction::Crash => None,
            Target::Group(group) => self.check_members(group, draft),
            Target::Machines => Some((
                "clients are among the machines: this fault is for brokers and the controller",
                "write `brokers`",
            )),
            Target::Controller | Target::ControllerNode(_) | Target::Controllers
                if *self == ProcessAction::ChangeAddress =>
            {
                Some((
                    "controllers keep their addresses: they are in everybody's \
                     `controller.quorum.voters`",
                    "brokers can change theirs",
                ))
            }
            Target::Controller | Target::ControllerNode(_) | Target::Controllers
                if controllers == 1 && is_orderly =>
            {
                Some((
                    "a controlled shutdown moves leadership away, and there is no other controller",
                    "the controller can be stopped with `crash`",
                ))
            }
            _ => None,
        }
    }

    /// Starts the action.
    pub(super) fn begin(&self, strike: &Strike<'_>, cluster: &mut dyn Machines) {
        if let ProcessAction::Failover(offsets) = self {
            cluster.fail_over(*offsets);
        }

        for machine in strike.machines {
            match self {
                ProcessAction::Crash | ProcessAction::CrashLoop { .. } => cluster.kill(machine),
                ProcessAction::PowerLoss(survivors) => cluster.cut_power(machine, *survivors),
                ProcessAction::Restart { config } => {
                    cluster.reconfigure(machine, config);
                    cluster.restart(machine);
                }
                ProcessAction::ChangeAddress => {
                    cluster.kill(machine);
                    cluster.change_address(machine);
                    cluster.start(machine);
                }
                ProcessAction::ChangeId { new_id } => cluster.change_id(machine, *new_id),
                ProcessAction::ControlledShutdown => cluster.shut_down(machine),
                ProcessAction::Pause | ProcessAction::PauseLoop { .. } => cluster.pause(machine),
                ProcessAction::Resume => cluster.resume(machine),
                ProcessAction::SlowDrain { .. } | ProcessAction::SlowCpu { .. } => {
                    cluster.set_load(strike.fault, machine, self.load());
                }
                ProcessAction::ProcessingFails { .. }
                | ProcessAction::RollingRestart(_)
                | ProcessAction::Failover(_) => {}
            }
        }
    }

    /// Undoes the action.
    pub(super) fn end(&self, strike: &Strike<'_>, cluster: &mut dyn Machines) {
        for machine in strike.machines {
            match self {
                ProcessAction::Crash
                | ProcessAction::CrashLoop { .. }
                | ProcessAction::PowerLoss(_) => {
                    cluster.start(machine);
                }
                ProcessAction::ChangeAddress => cluster.restore_addresses(machine),
                ProcessAction::ControlledShutdown => cluster.start_after_shutdown(machine),
                ProcessAction::Pause | ProcessAction::PauseLoop { .. } => cluster.resume(machine),
                ProcessAction::SlowDrain { .. } | ProcessAction::SlowCpu { .. } => {
                    cluster.set_load(strike.fault, machine, None);
                }
                ProcessAction::ChangeId { .. }
                | ProcessAction::Restart { .. }
                | ProcessAction::RollingRestart(_)
                | ProcessAction::Resume
                | ProcessAction::ProcessingFails { .. }
                | ProcessAction::Failover(_) => {}
            }
        }
    }

    fn load(&self) -> Option<Load> {
        match self {
            ProcessAction::SlowDrain { bandwidth } => {
                Some(Load { event_cost: Duration::ZERO, drain: Some(*bandwidth) })
            }
            ProcessAction::SlowCpu { by } => Some(Load { event_cost: *by, drain: None }),
            _ => None,
        }
    }

    pub(super) fn cycle(&self) -> Option<Cycle> {
        match self {
            ProcessAction::CrashLoop { cycle } | ProcessAction::PauseLoop { cycle } => Some(*cycle),
            _ => None,
        }
    }

    /// Returns smaller actions for the shrinker to try.
    pub(super) fn simpler(&self) -> Vec<ProcessAction> {
        match self {
            ProcessAction::PowerLoss(Survivors::NOTHING) | ProcessAction::CrashLoop { .. } => {
                vec![ProcessAction::Crash]
            }
            ProcessAction::PowerLoss(_) => {
                vec![ProcessAction::Crash, ProcessAction::PowerLoss(Survivors::NOTHING)]
            }
            ProcessAction::PauseLoop { .. } => vec![ProcessAction::Pause],
            ProcessAction::ChangeAddress => {
                vec![ProcessAction::Restart { config: BTreeMap::new() }]
            }
            ProcessAction::Restart { config } if !config.is_empty() => {
                vec![ProcessAction::Restart { config: BTreeMap::new() }]
            }
            _ => Vec::new(),
        }
    }

    pub(super) fn severity(&mut self) -> Option<&mut Duration> {
        match self {
            ProcessAction::SlowCpu { by } => Some(by),
            ProcessAction::CrashLoop { cycle } | ProcessAction::PauseLoop { cycle } => {
                Some(&mut cycle.period)
            }
            _ => None,
        }
    }
}
