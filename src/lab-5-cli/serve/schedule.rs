//! `faultline serve --faults FILE`: the `[[fault]]` entries of scenarios, on the wall clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use faultline_protocol::BrokerId;
use faultline_scenario::{
    Action, CONTROLLERS, Condition, Counter, DiskAction, Fault, Link, Machines, Messages, NetworkAction, ProcessAction,
    ScenarioError, Strike, Target, When,
};
use faultline_world::Rng;
use faultline_world::real::FaultyDisk;
use faultline_world::sim::{LinkConditions, Load, MessageEffect, Survivors};
use rand::SeedableRng;
use tokio::sync::oneshot;

use super::super::complain;
use super::ServeArgs;
use super::cluster::Cluster;
use super::control::{Order, Reply, Verb};
use super::layout::Layout;
use super::network::NetworkFaults;
use super::verdict::Leadership;

/// How often times and conditions are checked.
pub const TICK: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct Schedule {
    entries: Vec<Entry>,
    /// The clients that faults name: `client(billing)`.
    pub clients: BTreeSet<String>,
}

/// Times count from the server's start.
struct Entry {
    fault: Fault,
    /// Known once its condition has held.
    begins_at: Option<Duration>,
    /// The machines and links that it was aimed at when it began.
    hit: Option<(Vec<String>, Vec<Link>)>,
    disks: Vec<(Arc<FaultyDisk>, u64)>,
    /// A fault with a cycle is off in between.
    is_on: bool,
    has_ended: bool,
}

impl Schedule {
    /// Reads the file of `--faults`, if there is one. The outer error is about the data directory.
    pub fn load(args: &ServeArgs) -> anyhow::Result<Result<Schedule, ScenarioError>> {
        let Some(path) = &args.faults else { return Ok(Ok(Schedule::default())) };
        let layout = Layout::of(args)?;
        let highest = layout.brokers.keys().next_back().map_or(0, |id| id.0.unsigned_abs());
        Ok(faultline_scenario::load_faults(path, (highest, layout.controllers.len() as u32), check).map(Schedule::of))
    }

    fn of(faults: Vec<Fault>) -> Schedule {
        let mut schedule = Schedule::default();
        let mut rng = Rng::seed_from_u64(std::process::id().into());
        for fault in faults {
            let mut fault = fault.drawn(&mut rng);
            let mut note = |target: &mut Target| {
                if let Target::Client(_) = target {
                    schedule.clients.insert(target.to_string());
                }
            };
            fault.action.each_target(&mut note);
            fault.target.iter_mut().for_each(note);
            schedule.entries.push(Entry {
                fault,
                begins_at: None,
                hit: None,
                disks: Vec::new(),
                is_on: false,
                has_ended: false,
            });
        }
        schedule
    }

    pub fn is_over(&self) -> bool {
        self.entries.iter().all(|entry| entry.has_ended)
    }

    /// Begins and ends what is due. Returns the orders for nodes that this takes.
    pub fn advance(&mut self, now: Duration, cluster: &Cluster) -> Vec<Order> {
        let mut orders = Vec::new();
        for index in 0..self.entries.len() {
            let Some(begins_at) = self.begins_at(index, now, cluster).filter(|at| *at <= now) else { continue };
            let entry = &self.entries[index];
            if entry.has_ended {
                continue;
            }
            if entry.hit.is_none() {
                self.aim(index, begins_at, cluster);
                orders.extend(self.switch(index, begins_at, cluster));
                continue;
            }
            let cycle = entry.fault.action.cycle();
            let cycles = cycle.and_then(|cycle| cycle.period.checked_mul(cycle.count?));
            let ends_at = entry
                .fault
                .duration
                .into_iter()
                .chain(cycles)
                .min()
                .map(|lasts| begins_at + lasts)
                .filter(|at| *at <= now);
            let is_spent =
                cluster.network.faults(|faults| faults.rules.get(&index).is_some_and(|rule| rule.count == Some(0)));
            let has_ended = ends_at.is_some() || is_spent || !entry.fault.action.lasts();
            let is_on = cycle
                .is_none_or(|cycle| (now - begins_at).as_nanos() % cycle.period.as_nanos() < cycle.on().as_nanos());
            if entry.is_on != (is_on && !has_ended) && entry.fault.action.lasts() {
                orders.extend(self.switch(index, ends_at.unwrap_or(now), cluster));
            }
            self.entries[index].has_ended = has_ended;
        }
        orders
    }

    fn begins_at(&mut self, index: usize, now: Duration, cluster: &Cluster) -> Option<Duration> {
        let Entry { fault, begins_at, .. } = &self.entries[index];
        self.entries[index].begins_at = begins_at.or_else(|| match &fault.when {
            When::At(at) => Some(*at),
            When::Condition(condition) => self.holds(condition, cluster).then(|| now + fault.after),
        });
        self.entries[index].begins_at
    }

    fn aim(&mut self, index: usize, at: Duration, cluster: &Cluster) {
        let fault = &self.entries[index].fault;
        let resolve = |target: &Target| {
            let machines = cluster.machines(self.resolve(target, cluster));
            if machines.is_empty() {
                complain(&format!("fault at {:.1} s: nobody is `{target}` now", at.as_secs_f64()));
            }
            machines
        };
        let machines: Vec<String> = fault.target.iter().flat_map(resolve).collect();
        let (links, _) = fault.links(&machines, &resolve);
        self.entries[index].hit = Some((machines, links));
    }

    /// Turns a fault on if it is off, and off if it is on.
    fn switch(&mut self, index: usize, at: Duration, cluster: &Cluster) -> Vec<Order> {
        self.entries[index].is_on ^= true;
        let Entry { fault: Fault { action, text, .. }, hit, is_on, disks, .. } = &self.entries[index];
        let (machines, links) = hit.as_ref().expect("it was aimed");
        let strike = Strike { fault: index, machines, links };
        let mut hands = Hands { schedule: self, cluster, at, orders: Vec::new() };
        if *is_on {
            action.begin(&strike, &mut hands)
        } else {
            action.end(&strike, &mut hands)
        }
        let orders = hands.orders;
        if !matches!(action, Action::Process(_)) {
            let happens = if *is_on { "began" } else { "ended" };
            eprintln!("{} {} {happens}, {:.1} s after the start", text.0, text.1, at.as_secs_f64());
        }
        disks.iter().for_each(|(medium, id)| medium.end(*id));
        if let (Action::Disk { what: DiskAction::Fault(fault), on }, true) = (action, is_on) {
            let media = machines.iter().filter_map(|machine| cluster.medium(machine));
            self.entries[index].disks =
                media.map(|medium| (medium.clone(), medium.begin(fault.clone(), on.clone()))).collect();
        } else if *action == Action::Network(NetworkAction::Heal) {
            for entry in &mut self.entries {
                entry.has_ended |= entry.hit.is_some() && entry.fault.action.is_of_network();
            }
        }
        orders
    }

    fn holds(&self, condition: &Condition, cluster: &Cluster) -> bool {
        let isr = |partition| {
            leadership(cluster, partition)
                .map(|of| of.isr.iter().map(|id| id.0.unsigned_abs()).collect::<BTreeSet<u32>>())
        };
        match condition {
            Condition::Count { what, of, compare, value } => {
                let partitions = cluster.ledger.partitions(|partition| partition.is_of(of));
                let counts = partitions.iter().map(|partition| match what {
                    Counter::Committed => partition.high_watermark.unsigned_abs(),
                    Counter::Acked => partition.acknowledged,
                    Counter::Sent => unreachable!("{REJECTED}"),
                });
                compare.holds(counts.sum(), *value)
            }
            Condition::Isr { partition, equals } => isr(partition) == Some(equals.iter().copied().collect()),
            Condition::IsrSize { partition, compare, value } => {
                isr(partition).is_some_and(|isr| compare.holds(isr.len() as u64, *value))
            }
            Condition::Leader { partition, negated, broker } => {
                let leader = self.resolve(&Target::Leader(partition.clone()), cluster);
                let exists = partition == CONTROLLERS || isr(partition).is_some();
                exists && leader.first().map_or(*broker == 0, |name| name.ends_with(&format!("-{broker}"))) != *negated
            }
            Condition::Fault { index, ended: true } => self.entries[index - 1].has_ended,
            Condition::Fault { index, ended: false } => self.entries[index - 1].hit.is_some(),
        }
    }

    fn resolve(&self, target: &Target, cluster: &Cluster) -> Vec<String> {
        let nodes = |role: &'static str| {
            cluster.nodes().into_iter().map(|node| node.name).filter(move |name| name.starts_with(role))
        };
        let brokers = |partition: &str, choose: fn(Leadership) -> Vec<BrokerId>| -> Vec<String> {
            let ids: BTreeSet<BrokerId> = leadership(cluster, partition).into_iter().flat_map(choose).collect();
            ids.iter().map(|id| format!("broker-{id}")).collect()
        };
        match target {
            Target::Broker(number) => vec![format!("broker-{number}")],
            Target::Brokers => nodes("broker").collect(),
            Target::Controller => cluster.active_controller().iter().map(ToString::to_string).collect(),
            Target::ControllerNode(number) => vec![format!("controller-{number}")],
            Target::Controllers => nodes("controller").collect(),
            Target::Client(_) => vec![target.to_string()],
            Target::Machines => nodes("").chain(cluster.network.clients()).collect(),
            Target::Leader(of) if of == CONTROLLERS => self.resolve(&Target::Controller, cluster),
            Target::Leader(of) => brokers(of, |of| of.leader.into_iter().collect()),
            Target::Isr(of) => brokers(of, |of| of.isr),
            Target::Follower(of, nth) => {
                let all = if of == CONTROLLERS { nodes("controller").collect() } else { brokers(of, |of| of.replicas) };
                let leader = self.resolve(&Target::Leader(of.clone()), cluster);
                let (skipped, taken) = nth.map_or((0, usize::MAX), |nth| (nth - 1, 1));
                all.into_iter().filter(|name| !leader.contains(name)).skip(skipped).take(taken).collect()
            }
            Target::Coordinator(group) => {
                let partitions = cluster
                    .ledger
                    .partitions(|partition| partition.is_of(faultline_protocol::coordinators::OFFSETS_TOPIC))
                    .len()
                    .max(1);
                let partition = faultline_protocol::coordinators::partition_for(group, partitions as _);
                self.resolve(
                    &Target::Leader(format!("{}-{partition}", faultline_protocol::coordinators::OFFSETS_TOPIC)),
                    cluster,
                )
            }
            Target::SameAs(index) => self.entries[index - 1].hit.iter().flat_map(|hit| hit.0.clone()).collect(),
            Target::Rack(_) => unreachable!("{REJECTED}"),
        }
    }
}

fn leadership(cluster: &Cluster, name: &str) -> Option<Leadership> {
    let partitions = cluster.ledger.partitions(|partition| partition.is_of(name));
    partitions.into_iter().find(|partition| partition.name == name).map(|partition| partition.leadership)
}

const REJECTED: &str = "this was rejected when the file was read";

/// Says why a running server cannot have a fault.
fn check(fault: &Fault) -> Result<(), &'static str> {
    if let When::Condition(Condition::Count { what: Counter::Sent, .. }) = fault.when {
        return Err("a server does not know what clients have sent: use `acked`");
    }
    let is_possible = match &fault.action {
        Action::Process(_) if matches!(fault.target, Some(Target::Client(_) | Target::Machines)) => {
            return Err("a server cannot stop its clients, but `isolate` cuts them off");
        }
        Action::Admin(_) => return Err("use `faultline topics` or Kafka's tools to do this to a running server"),
        Action::Process(ProcessAction::PowerLoss(survivors)) => *survivors == Survivors::NOTHING,
        Action::Process(ProcessAction::Restart { config }) => config.is_empty(),
        Action::Disk { what: DiskAction::Fault(fault), .. } => FaultyDisk::supports(fault),
        Action::Process(
            ProcessAction::ChangeAddress | ProcessAction::SlowCpu { .. } | ProcessAction::SlowDrain { .. },
        )
        | Action::Disk { .. }
        | Action::Clock(_) => false,
        Action::Process(_) | Action::Network(_) => true,
    };
    is_possible.then_some(()).ok_or("only a simulation can do this: `faultline serve --help` lists what a server can")
}

/// Does to the cluster what one fault asks for.
struct Hands<'a> {
    schedule: &'a Schedule,
    cluster: &'a Cluster,
    at: Duration,
    orders: Vec<Order>,
}

impl Hands<'_> {
    fn order(&mut self, verb: Verb, machine: &str) {
        // As in a simulation, it is no mistake to kill a process that is down, or to resume one that runs.
        let reply = announcement(self.at, matches!(verb, Verb::Crash | Verb::Thaw));
        self.orders.extend(machine.parse().ok().map(|node| Order { verb, node, reply }));
    }
}

impl Machines for Hands<'_> {
    fn kill(&mut self, machine: &str) {
        self.order(Verb::Crash, machine);
    }

    fn cut_power(&mut self, machine: &str, _: Survivors) {
        self.order(Verb::PowerLoss, machine);
    }

    fn start(&mut self, machine: &str) {
        self.order(Verb::Start, machine);
    }

    fn shut_down(&mut self, machine: &str) {
        self.order(Verb::Stop, machine);
    }

    fn start_after_shutdown(&mut self, machine: &str) {
        self.order(Verb::Start, machine);
    }

    fn pause(&mut self, machine: &str) {
        self.order(Verb::Pause, machine);
    }

    fn resume(&mut self, machine: &str) {
        self.order(Verb::Thaw, machine);
    }

    fn cut(&mut self, link: &Link) {
        self.cluster.network.faults(|faults| faults.cuts.push(link.clone()));
    }

    fn mend(&mut self, link: &Link) {
        self.cluster
            .network
            .faults(|faults| faults.cuts.iter().position(|cut| cut == link).map(|at| faults.cuts.remove(at)));
    }

    fn set_conditions(&mut self, strike: &Strike<'_>, conditions: Option<LinkConditions>) {
        for link in strike.links {
            self.cluster.network.faults(|faults| faults.impair(link, strike.fault, conditions));
        }
    }

    fn aim_at(&mut self, fault: usize, messages: &Messages, effect: MessageEffect) {
        let rule = messages.rule(effect, &|target| self.cluster.machines(self.schedule.resolve(target, self.cluster)));
        self.cluster.network.faults(|faults| faults.rules.insert(fault, rule));
    }

    fn stop_aiming(&mut self, fault: usize) {
        self.cluster.network.faults(|faults| faults.rules.remove(&fault));
    }

    fn heal_network(&mut self) {
        self.cluster.network.faults(|faults| *faults = NetworkFaults::default());
    }

    // `check` rejects the faults that need the rest.
    fn reconfigure(&mut self, _: &str, _: &BTreeMap<String, String>) {}
    fn change_address(&mut self, _: &str) {}
    fn restore_addresses(&mut self, _: &str) {}
    fn set_load(&mut self, _: usize, _: &str, _: Option<Load>) {}
    fn step_clock(&mut self, _: &str, _: i64) {}
    fn add_clock_drift(&mut self, _: &str, _: i64) {}
    fn freeze_clock(&mut self, _: &str) {}
    fn thaw_clock(&mut self, _: &str) {}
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
