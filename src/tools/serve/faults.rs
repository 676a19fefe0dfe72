//! Connects the nemesis to a server, for `faultline serve --faults FILE` and the faults that tests
//! add.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use faultline_protocol::coordinators::{OFFSETS_TOPIC, partition_for};
use faultline_runner::nemesis::{ClusterView, Injector, Roles, Schedule, ScheduledFault};
use faultline_scenario::{
    Action, AdminAction, CONTROLLERS, Condition, Counter, DiskAction, Fault, Link, Machines,
    ProcessAction, Resolve, Strike, Target, When,
};
use faultline_world::real::{self, FaultyDisk};
use faultline_world::sim::{DiskScope, FaultId, LinkConditions, Load, MessageRule, Survivors};
use faultline_world::{Rng, Time};
use rand::SeedableRng;
use tokio::sync::oneshot;

use super::cluster::Cluster;
use super::control::{Command, NodeAction};
use super::layout::Layout;
use super::network::{CLIENTS, NetworkFaults};
use super::{Settings, complain};

/// The interval at which times and conditions are checked.
pub const TICK: Duration = Duration::from_millis(10);

const SENT_IS_UNKNOWN: &str = "a server does not know what clients have sent: use `acked`";

const REJECTED: &str = "this was rejected when the file was read";

/// The faults of a server: those of its file, and those that requests have added.
pub struct Faults {
    pub schedule: Schedule,
    /// The indexes of the faults that have had an effect.
    fired: BTreeSet<usize>,
    /// The highest broker id, and the number of controllers.
    nodes: (u32, u32),
    /// The time from which `at` counts.
    pub origin: Time,
}

impl Faults {
    /// Reads the file of faults, if the options name one.
    pub fn load(settings: &Settings) -> anyhow::Result<Faults> {
        let layout = Layout::of(settings)?;
        let mut schedule = Schedule::default();
        schedule.brokers = layout.brokers.keys().map(|id| format!("broker-{id}")).collect();
        schedule.controllers =
            (1..=layout.controllers.len()).map(|number| format!("controller-{number}")).collect();
        schedule.clients = vec![CLIENTS.to_owned()];
        schedule.awaits_topics = true;

        let highest = layout.brokers.keys().next_back().map_or(0, |id| id.0.unsigned_abs());
        let nodes = (highest, layout.controllers.len() as u32);
        let mut faults = Faults { schedule, fired: BTreeSet::new(), nodes, origin: real::now() };

        let Some(path) = &settings.options.faults else { return Ok(faults) };
        let text = faultline_scenario::read_text(path)
            .with_context(|| format!("{} cannot be read", path.display()))?;
        let mut rng = Rng::seed_from_u64(std::process::id().into());
        for mut fault in faultline_scenario::parse_faults(path, &text, nodes, check)? {
            faults.schedule.clients.extend(qualify_clients(&mut fault));
            faults.schedule.add(&fault, &mut rng);
        }
        Ok(faults)
    }

    /// Adds a fault whose keys are given as a JSON object. Without `at` or `when`, it is due now.
    pub fn add(&mut self, keys: &str) -> anyhow::Result<()> {
        let mut keys: serde_json::Map<String, serde_json::Value> = serde_json::from_str(keys)?;
        let now = real::now().since(self.origin);
        if !keys.contains_key("when") {
            keys.entry("at").or_insert(format!("{}ms", now.as_millis()).into());
        }

        // Strings, numbers and lists are written alike in JSON and TOML.
        let lines: String =
            keys.iter().map(|(key, value)| format!("{key:?} = {value}\n")).collect();
        let parsed = faultline_scenario::parse_faults(
            Path::new(""),
            &format!("[[fault]]\n{lines}"),
            self.nodes,
            check,
        );
        let mut fault =
            parsed.map_err(|error| anyhow!("{}", error.diagnostics[0].message))?.remove(0);

        // A connection gets its client's name with its first request, which may have passed.
        let clients = qualify_clients(&mut fault);
        if let Some(client) = clients.iter().find(|name| !self.schedule.clients.contains(name)) {
            bail!("only the file of --faults can introduce `{client}`");
        }

        self.schedule.add(&fault, &mut Rng::seed_from_u64(now.as_nanos() as u64));
        Ok(())
    }

    /// Resolves when it is time for [`Faults::advance`], and never after all faults have ended.
    pub async fn tick(&self) {
        if self.schedule.is_over() {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(TICK).await;
    }

    /// Begins and ends the faults that are due. Returns the commands for nodes, which the caller
    /// must execute.
    pub fn advance(&mut self, cluster: &Cluster) -> Vec<Command> {
        self.note_hits(cluster);
        let mut injector = self.injector(cluster);
        let now = injector.now;
        for index in cluster.network.faults(NetworkFaults::take_spent_rules) {
            if index < injector.schedule.entries.len() {
                injector.finish(index, now);
            }
        }
        // A tick comes late. Advancing to the deadline first keeps that delay from adding up over
        // durations and periods.
        for at in injector.deadline().filter(|at| *at < now).into_iter().chain([now]) {
            injector.now = at;
            injector.advance(at);
        }
        injector.commands
    }

    /// Whether a condition of scenarios holds now.
    pub fn holds(&mut self, text: &str, cluster: &Cluster) -> anyhow::Result<bool> {
        let condition = faultline_scenario::parse_condition(text).map_err(anyhow::Error::msg)?;
        match &condition {
            Condition::Count { what: Counter::Sent, .. } => bail!(SENT_IS_UNKNOWN),
            Condition::Danger { .. } => bail!(DANGER_IS_UNKNOWN),
            Condition::Acts { .. } => bail!("a server runs no commands"),
            Condition::Fault { index, .. }
                if !(1..=self.schedule.entries.len()).contains(index) =>
            {
                bail!("there is no fault {index}")
            }
            Condition::Leader { partition, broker, .. }
                if partition == CONTROLLERS && *broker > self.nodes.1 =>
            {
                bail!("there is no controller {broker}")
            }
            _ => Ok(self.injector(cluster).holds(&condition)),
        }
    }

    /// Describes each fault that has had no effect.
    pub fn unfired(&mut self, cluster: &Cluster) -> Vec<String> {
        self.note_hits(cluster);

        let unfired = self
            .schedule
            .entries
            .iter()
            .enumerate()
            .filter(|(index, _)| !self.fired.contains(index));
        let describe = |(index, entry): (usize, &ScheduledFault)| {
            let Fault { text: (action, target), action: what, .. } = &entry.fault;
            let reason = match (entry.is_waiting(), is_of_messages(what)) {
                (true, _) => "its time or condition never came",
                (false, true) => "no message matched it",
                (false, false) => "it affected nothing",
            };
            format!(
                "fault {} ({}) never fired, because {reason}",
                index + 1,
                format!("{action} {target}").trim_end()
            )
        };
        unfired.map(describe).collect()
    }

    /// Marks the faults that have had an effect. As in a simulation, a fault of messages or disks
    /// fires with the first one that it affects.
    fn note_hits(&mut self, cluster: &Cluster) {
        self.fired.extend(cluster.network.faults(|faults| std::mem::take(&mut faults.hits)));

        let has_struck = |(machine, id): &(String, FaultId)| {
            cluster.disk(machine).is_some_and(|disk| disk.has_struck(id.0))
        };
        for (index, entry) in self.schedule.entries.iter().enumerate() {
            if entry.disk_faults.iter().any(has_struck) {
                self.fired.insert(index);
            }
        }
    }

    fn injector<'a>(&'a mut self, cluster: &'a Cluster) -> ServerInjector<'a> {
        let Faults { schedule, fired, origin, .. } = self;
        ServerInjector {
            schedule,
            fired,
            cluster,
            origin: *origin,
            now: real::now(),
            commands: Vec::new(),
        }
    }
}

fn is_of_messages(action: &Action) -> bool {
    matches!(action, Action::Network(action) if action.on_messages().is_some())
}

/// Renames the clients in a fault to the form `client(billing)`, so that no client id is mistaken
/// for a node. Returns the new names.
fn qualify_clients(fault: &mut Fault) -> Vec<String> {
    let mut names = Vec::new();
    let mut qualify = |target: &mut Target| {
        if let Target::Client(name) = target {
            *name = format!("client({name})");
            names.push(name.clone());
        }
    };
    fault.action.each_target(&mut qualify);
    if let Some(target) = &mut fault.target {
        qualify(target);
    }
    names
}

const DANGER_IS_UNKNOWN: &str =
    "a server cannot see that state; wait for a time, a count or an ISR";

/// Rejects the faults that a server cannot inject, with the reason.
fn check(fault: &Fault) -> Result<(), &'static str> {
    if let When::Condition(Condition::Count { what: Counter::Sent, .. }) = fault.when {
        return Err(SENT_IS_UNKNOWN);
    }
    if fault.awaits_danger() {
        return Err(DANGER_IS_UNKNOWN);
    }
    if let Some(Target::ShareCoordinator(..)) = fault.target {
        return Err("name the partition with the state: `leader(__share_group_state-0)`");
    }

    let is_possible = match &fault.action {
        Action::Process(_)
            if matches!(
                fault.target,
                Some(Target::Client(_) | Target::Group(_) | Target::Machines)
            ) =>
        {
            return Err("a server cannot stop its clients, but `isolate` cuts them off");
        }
        Action::Admin(_) => {
            return Err("use `faultline topics` or Kafka's tools to do this to a running server");
        }
        Action::Process(ProcessAction::PowerLoss(survivors)) => *survivors == Survivors::NOTHING,
        Action::Process(ProcessAction::Restart { config }) => config.is_empty(),
        Action::Disk { what: DiskAction::Fault(fault), .. } => FaultyDisk::supports(fault),
        Action::Process(
            ProcessAction::ChangeAddress
            | ProcessAction::ChangeId { .. }
            | ProcessAction::Failover(_)
            | ProcessAction::RollingRestart(_)
            | ProcessAction::SlowCpu { .. }
            | ProcessAction::SlowDrain { .. }
            | ProcessAction::ProcessingFails { .. },
        )
        | Action::Disk { .. }
        | Action::Clock(_) => false,
        Action::Process(_) | Action::Network(_) => true,
    };
    if !is_possible {
        return Err(
            "only a simulation can do this: `faultline serve --help` lists what a server can",
        );
    }
    Ok(())
}

/// Applies the faults of one tick to the cluster.
struct ServerInjector<'a> {
    schedule: &'a mut Schedule,
    fired: &'a mut BTreeSet<usize>,
    cluster: &'a Cluster,
    origin: Time,
    now: Time,
    commands: Vec<Command>,
}

impl ServerInjector<'_> {
    fn seconds(&self) -> f64 {
        self.now.since(self.origin).as_secs_f64()
    }

    /// Queues a command, and prints its outcome when that is known.
    fn command(&mut self, action: NodeAction, machine: &str) {
        let at = self.seconds();
        let (reply, outcome) = oneshot::channel();
        if let Ok(node) = machine.parse() {
            self.commands.push(Command { action, node, reply });
        }

        tokio::spawn(async move {
            match outcome.await {
                Ok(Ok(done)) => eprintln!("{done}, {at:.1} s after the start"),
                // As in a simulation, it is no mistake to kill a process that is down, or to resume
                // one that runs.
                Ok(Err(_)) if matches!(action, NodeAction::Crash | NodeAction::Unpause) => {}
                Ok(Err(error)) => complain(&format!("fault at {at:.1} s: {error:#}")),
                // The server has ended in the meantime.
                Err(_) => {}
            }
        });
    }

    /// Prints what a fault has just done. Process faults are left out, because the outcomes of
    /// their commands are printed.
    fn announce(&self, index: usize, event: &str) {
        let Fault { action, text, .. } = &self.schedule.entries[index].fault;
        if !matches!(action, Action::Process(_)) {
            eprintln!("{} {} {event}, {:.1} s after the start", text.0, text.1, self.seconds());
        }
    }
}

impl Injector for ServerInjector<'_> {
    fn schedule_mut(&mut self) -> &mut Schedule {
        self.schedule
    }

    fn origin(&self) -> Time {
        self.origin
    }

    fn machines(&self, target: &Target, _: bool) -> Vec<String> {
        let machines = self.cluster.machines(self.resolve(target));
        if machines.is_empty() {
            complain(&format!("fault at {:.1} s: nobody is `{target}` now", self.seconds()));
        }
        machines
    }

    fn break_disks(
        &mut self,
        index: usize,
        what: &DiskAction,
        on: &DiskScope,
        machines: &[String],
    ) -> Vec<String> {
        let DiskAction::Fault(fault) = what else { unreachable!("{REJECTED}") };
        for machine in machines {
            if let Some(disk) = self.cluster.disk(machine) {
                let id = FaultId(disk.begin(fault.clone(), on.clone()));
                self.schedule.entries[index].disk_faults.push((machine.clone(), id));
            }
        }
        machines.to_vec()
    }

    fn repair_disks(&mut self, index: usize, _: &DiskAction, _: &[String]) {
        for (machine, id) in self.schedule.entries[index].disk_faults.drain(..) {
            self.cluster.disk(&machine).expect("the fault began on this machine").end(id.0);
        }
    }

    fn administer(&mut self, _: usize, _: &AdminAction) {
        unreachable!("{REJECTED}")
    }

    fn on_start(&mut self, index: usize, _: Time, _: &[String]) {
        let entry = &self.schedule.entries[index];
        if entry.disk_faults.is_empty() && !is_of_messages(&entry.fault.action) {
            self.fired.insert(index);
        }
        self.announce(index, "began");
    }

    fn on_end(&mut self, index: usize, _: Time) {
        if self.schedule.entries[index].fault.action.lasts() {
            self.announce(index, "ended");
        }
    }
}

impl ClusterView for ServerInjector<'_> {
    fn schedule(&self) -> &Schedule {
        self.schedule
    }

    fn active_controller(&self) -> Option<String> {
        self.cluster.active_controller().map(|name| name.to_string())
    }

    fn coordinator_partition(&self, group: &str) -> String {
        let partitions =
            self.cluster.ledger.partitions(|partition| partition.is_of(OFFSETS_TOPIC)).len().max(1);
        format!("{OFFSETS_TOPIC}-{}", partition_for(group, partitions as i32))
    }

    fn share_state_partition(&self, _: &str, _: &str) -> Option<String> {
        None
    }

    fn with_roles<T>(&self, name: &str, read: impl FnOnce(Roles<'_>) -> T) -> Option<T> {
        let partitions = self.cluster.ledger.partitions(|partition| partition.is_of(name));
        let known = partitions.iter().find(|partition| partition.name == name)?;
        Some(read(Roles { leader: known.leader, replicas: &known.replicas, isr: &known.isr }))
    }

    fn count(&self, what: Counter, of: &str) -> u64 {
        let partitions = self.cluster.ledger.partitions(|partition| partition.is_of(of));
        let counts = partitions.iter().map(|partition| match what {
            Counter::Committed => partition.high_watermark.unsigned_abs(),
            Counter::Acked => partition.acknowledged,
            Counter::Sent => unreachable!("{REJECTED}"),
        });
        counts.sum()
    }
}

impl Machines for ServerInjector<'_> {
    fn kill(&mut self, machine: &str) {
        self.command(NodeAction::Crash, machine);
    }

    fn cut_power(&mut self, machine: &str, _: Survivors) {
        self.command(NodeAction::PowerLoss, machine);
    }

    fn start(&mut self, machine: &str) {
        self.command(NodeAction::Start, machine);
    }

    fn shut_down(&mut self, machine: &str) {
        self.command(NodeAction::Stop, machine);
    }

    fn start_after_shutdown(&mut self, machine: &str) {
        self.command(NodeAction::Start, machine);
    }

    fn pause(&mut self, machine: &str) {
        self.command(NodeAction::Pause, machine);
    }

    fn resume(&mut self, machine: &str) {
        self.command(NodeAction::Unpause, machine);
    }

    fn cut(&mut self, link: &Link) {
        self.cluster.network.faults(|faults| faults.links.cut(link));
    }

    fn reconnect(&mut self, link: &Link) {
        self.cluster.network.faults(|faults| faults.links.reconnect(link));
    }

    fn set_conditions(&mut self, strike: &Strike<'_>, conditions: Option<LinkConditions>) {
        for link in strike.links {
            self.cluster.network.faults(|faults| faults.impair(link, strike.fault, conditions));
        }
    }

    fn aim_at(&mut self, fault: usize, rule: &dyn Fn(Resolve<'_>) -> MessageRule) {
        let rule = rule(&|target| self.cluster.machines(self.resolve(target)));
        self.cluster.network.faults(|faults| faults.rules.insert(fault, rule));
    }

    fn stop_aiming(&mut self, fault: usize) {
        self.cluster.network.faults(|faults| faults.rules.remove(&fault));
    }

    fn heal_network(&mut self) {
        self.cluster.network.faults(|faults| *faults = NetworkFaults::default());
        self.finish_network_faults(self.now);
    }

    // `check` rejects the faults that need the rest.
    fn reconfigure(&mut self, _: &str, _: &BTreeMap<String, String>) {}
    fn change_address(&mut self, _: &str) {}
    fn fail_over(&mut self, _: faultline_scenario::FailoverOffsets) {}
    fn change_id(&mut self, _: &str, _: u32) {}
    fn restore_addresses(&mut self, _: &str) {}
    fn set_load(&mut self, _: usize, _: &str, _: Option<Load>) {}
    fn step_clock(&mut self, _: &str, _: i64) {}
    fn add_clock_drift(&mut self, _: &str, _: i64) {}
    fn freeze_clock(&mut self, _: &str) {}
    fn thaw_clock(&mut self, _: &str) {}
}
