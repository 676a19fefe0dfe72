//! The nemesis: plays a schedule of faults against a running cluster. Targets are resolved to machines at the
//! moment a fault starts; whatever a fault did is undone when its duration is over. What a fault does is in the file of its
//! family (`scenario::faults`); `hands` does it to the simulated cluster.

mod combined;
mod disk;
mod hands;
mod machines;
mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use faultline_protocol::{BrokerId, TopicPartition, coordinators};
use faultline_scenario::{
    Action, AdminAction, CONTROLLERS, Condition, Counter, Fault, Link, Strike, Subject, Target, Topic, Variant, When,
};
use faultline_trace::outcome::FiredFault;
use faultline_trace::{TraceKind, machine_of};
use faultline_world::Time;
use faultline_world::sim::{FaultId, LinkConditions, Load, RuleId, Survivors};

use self::machines::Turn;
pub use self::messages::{FRAME_READER, needs_frame_reader};
use super::cluster::{AdminRequest, Cluster};
use super::recorder::RunState;

/// One fault of the schedule and where it stands.
struct Entry {
    fault: Fault,
    state: EntryState,
    resolved: Vec<String>,
    links: Vec<Link>,
    /// While it runs, if it switches on and off.
    turn: Option<Turn>,
    /// Running faults of disks, by machine.
    disk_faults: Vec<(String, FaultId)>,
    /// Since when, of the scenario's time, it has lasted without an effect on anything; `None`: it has fired, or does
    /// not wait for that.
    idle_since: Option<Time>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EntryState {
    /// Its condition or time has not come.
    Waiting,
    /// The condition held; it starts at this time.
    Armed(Time),
    /// Running; ends by itself at this time, if it has a duration.
    Started(Option<Time>),
    Ended,
}

/// The schedule of one run.
pub struct Nemesis {
    cluster: Cluster,
    entries: Vec<Entry>,
    clients: Vec<String>,
    topics: Vec<Topic>,
    /// Of `__consumer_offsets`.
    offsets_partitions: i32,
    transaction_partitions: i32,
    transactional_ids: BTreeSet<String>,
    started_at: Time,
    /// How many running faults block a directed link.
    blocks: BTreeMap<Link, u32>,
    /// What running faults, by their index, add to a directed link.
    conditions: BTreeMap<Link, BTreeMap<usize, LinkConditions>>,
    /// What running faults, by their index, add to the load of a machine's process.
    loads: BTreeMap<String, BTreeMap<usize, Load>>,
    /// The faults, by their index, that wait for messages.
    rules: BTreeMap<RuleId, usize>,
    /// The schedule has faults that do.
    tells_messages_apart: bool,
    /// Administrators, and the fault, by its index, for which each asks.
    administrators: BTreeMap<String, usize>,
    /// Machines that were asked to shut down in an orderly way and may still be at it.
    shutting_down: Vec<String>,
    /// Machines to boot again once their orderly shutdown is complete.
    restarts: Vec<String>,
    /// Controllers of combined nodes that were asked to stop after their broker.
    stopping_controllers: BTreeSet<String>,
}

impl Nemesis {
    pub fn new(cluster: Cluster, variant: &Variant, clients: Vec<String>, started_at: Time) -> Nemesis {
        let mut times = cluster.testbed.rng("fault-times");
        let entries = variant
            .faults
            .iter()
            .map(|fault| Entry {
                fault: fault.drawn(&mut times),
                state: EntryState::Waiting,
                resolved: Vec::new(),
                links: Vec::new(),
                turn: None,
                disk_faults: Vec::new(),
                idle_since: None,
            })
            .collect();
        let tells_messages_apart = needs_frame_reader(variant);
        if tells_messages_apart {
            let recorder = cluster.recorder.clone();
            cluster.testbed.on_hit(Rc::new(move || recorder.notify()));
        }
        Nemesis {
            cluster,
            entries,
            clients,
            topics: variant.topics.clone(),
            offsets_partitions: variant.cluster.config.groups.offsets_topic_num_partitions,
            transaction_partitions: variant.cluster.config.transactions.topic_num_partitions,
            transactional_ids: variant.transactional_ids(),
            started_at,
            blocks: BTreeMap::new(),
            conditions: BTreeMap::new(),
            loads: BTreeMap::new(),
            rules: BTreeMap::new(),
            tells_messages_apart,
            administrators: BTreeMap::new(),
            shutting_down: Vec::new(),
            restarts: Vec::new(),
            stopping_controllers: BTreeSet::new(),
        }
    }

    /// Starts and ends every fault whose moment has come. Call it after every change of state and at
    /// [`Nemesis::deadline`].
    pub fn step(&mut self) {
        let now = self.cluster.testbed.now();
        self.end_half_nodes();
        self.boot_after_shutdown();
        self.note_hits();
        self.note_strikes();
        // A fault may be the condition of another one: continue until nothing moves.
        while (0..self.entries.len()).any(|i| self.step_entry(i, now)) {}
    }

    /// When a fault starts, turns or ends by the clock.
    pub fn deadline(&self) -> Option<Time> {
        let turns = (0..self.entries.len()).filter_map(|index| self.next_turn(index)).map(|(at, _)| at);
        turns.chain(self.times()).min()
    }

    /// When the schedule began, by a clock that stands still while servers start: real ones need seconds for that.
    fn begun_at(&self) -> Time {
        self.started_at + self.cluster.testbed.time_to_start()
    }

    /// When faults start and end by the clock.
    fn times(&self) -> impl Iterator<Item = Time> {
        self.entries.iter().filter_map(|e| match (e.state, &e.fault.when) {
            (EntryState::Waiting, When::At(after)) => Some(self.begun_at() + *after),
            (EntryState::Armed(at), _) => Some(at),
            (EntryState::Started(until), _) => until,
            (EntryState::Waiting, When::Condition(_)) | (EntryState::Ended, _) => None,
        })
    }

    /// True when the schedule has nothing left that will happen by the clock and end.
    pub fn is_idle(&self) -> bool {
        let turns = (0..self.entries.len()).filter_map(|index| self.next_turn(index));
        self.restarts.is_empty() && self.times().next().is_none() && !turns.into_iter().any(|(_, ends)| ends)
    }

    /// The schedule has nothing left to begin or to end.
    pub fn is_over(&self) -> bool {
        let is_over = |entry: &Entry| matches!(entry.state, EntryState::Ended);
        self.entries.iter().all(is_over) && self.shutting_down.is_empty() && self.restarts.is_empty()
    }

    /// Boots who has shut down in an orderly way, and is to come back; whether nobody is still at it.
    pub fn has_restarted_all(&mut self) -> bool {
        self.end_half_nodes();
        self.boot_after_shutdown();
        self.restarts.is_empty()
    }

    /// Ends everything: heals the network, resumes what is paused, boots what is down.
    pub fn heal_everything(&mut self) {
        let now = self.cluster.testbed.now();
        self.forget_rules();
        self.note_strikes();
        for index in 0..self.entries.len() {
            if matches!(self.entries[index].state, EntryState::Started(_)) {
                self.note_end(index, now);
            }
            self.entries[index].turn = None;
            self.entries[index].disk_faults.clear();
        }
        self.heal_links();
        self.heal_machines();
        self.everyone().iter().for_each(|machine| self.cluster.testbed.resume(machine));
        // A process that still shuts down in an orderly way is booted when that is done.
        self.restarts.append(&mut self.shutting_down);
        let with_failed_dirs = std::mem::take(&mut self.cluster.recorder.state().ghost.with_failed_dirs);
        with_failed_dirs.iter().for_each(|machine| self.stop(machine, None, now));
        for machine in self.cluster.server_machines() {
            if !self.restarts.contains(&machine) && !self.is_in_broker(&machine) {
                self.boot(&machine);
            }
        }
    }

    fn step_entry(&mut self, index: usize, now: Time) -> bool {
        match self.entries[index].state {
            EntryState::Waiting => {
                let (due, wait) = match &self.entries[index].fault.when {
                    When::At(after) => (self.begun_at() + *after <= now, Duration::ZERO),
                    When::Condition(condition) => (self.holds(condition), self.entries[index].fault.after),
                };
                if due {
                    self.entries[index].state = EntryState::Armed(now + wait);
                }
                due
            }
            EntryState::Armed(at) if at <= now => {
                self.begin(index, now);
                true
            }
            EntryState::Started(Some(until)) if until <= now => {
                self.end(index, now);
                true
            }
            EntryState::Started(_) if self.next_turn(index).is_some_and(|(at, _)| at <= now) => {
                self.turn(index, now);
                true
            }
            EntryState::Armed(_) | EntryState::Started(_) | EntryState::Ended => false,
        }
    }

    fn heal_links(&mut self) {
        self.blocks.clear();
        self.conditions.clear();
        self.cluster.testbed.heal();
    }

    fn holds(&self, condition: &Condition) -> bool {
        let state = self.cluster.recorder.state();
        match condition {
            Condition::Count { what, of, compare, value } => {
                let count = match what {
                    Counter::Sent => state.tally(of).sent,
                    Counter::Acked => state.tally(of).acked,
                    Counter::Committed => state
                        .ghost
                        .partitions
                        .iter()
                        .filter(|(p, _)| p.is_of(of))
                        .map(|(_, g)| u64::try_from(g.true_high_watermark.0).unwrap_or(0))
                        .sum(),
                };
                compare.holds(count, *value)
            }
            Condition::Isr { partition, equals } => state.ghost.partition(partition).is_some_and(|p| {
                let mut isr: Vec<u32> = p.isr.iter().map(|b| b.0.unsigned_abs()).collect();
                let mut equals = equals.clone();
                isr.sort_unstable();
                equals.sort_unstable();
                isr == equals
            }),
            Condition::IsrSize { partition, compare, value } => {
                state.ghost.partition(partition).is_some_and(|p| compare.holds(p.isr.len() as u64, *value))
            }
            Condition::Leader { partition, negated, broker } if partition == CONTROLLERS => {
                let is = self.cluster.active_controller(&state);
                (is == broker.checked_sub(1).map(|index| self.cluster.controllers[index as usize].clone())) != *negated
            }
            Condition::Leader { partition, negated, broker } => {
                let leader = state.ghost.partition(partition).map_or(BrokerId::NONE, |p| p.leader);
                let is = if leader == BrokerId::NONE { 0 } else { leader.0.unsigned_abs() };
                (is == *broker) != *negated
            }
            Condition::Fault { index, ended } => match self.entries[index - 1].state {
                EntryState::Waiting | EntryState::Armed(_) => false,
                EntryState::Started(_) => !ended,
                EntryState::Ended => {
                    let mut machines = self.entries[index - 1].resolved.iter();
                    !machines.any(|machine| self.cluster.testbed.is_starting(machine))
                }
            },
        }
    }

    fn begin(&mut self, index: usize, now: Time) {
        let fault = self.entries[index].fault.clone();
        let targets = fault.target.as_ref().map(|t| self.resolve_nodes(t)).unwrap_or_default();
        let (mut links, resolved) = match fault.action.subject() {
            // Messages are those of one role, even in a combined node.
            Subject::Messages(_) => fault.links(&targets, &|target| self.resolve(target)),
            Subject::Links(_) | Subject::Groups { .. } | Subject::Surroundings | Subject::Target => {
                fault.links(&targets, &|target| self.resolve_nodes(target))
            }
        };
        links.retain(|link| !self.is_within_node(link));
        let places = if let Action::Disk { what, on } = &fault.action {
            self.break_disks(index, what, on, &targets, now)
        } else {
            resolved.clone()
        };
        let hits_nothing = match fault.action.subject() {
            Subject::Links(_) | Subject::Groups { .. } => links.is_empty(),
            // The machines that they name may never send anything: it fires with the first message.
            Subject::Messages(_) => false,
            Subject::Target | Subject::Surroundings => fault.target.is_some() && places.is_empty(),
        };
        if hits_nothing {
            // It never fired, as far as the verdict is concerned.
            self.entries[index].state = EntryState::Ended;
            return;
        }
        self.note_start(index, now, &places);
        self.entries[index].resolved = resolved;
        self.entries[index].links = links;
        self.entries[index].state = EntryState::Started(fault.duration.map(|d| now + d));
        if let Action::Admin(action) = &fault.action {
            self.ask(index, action);
        } else if let Some(cycle) = fault.action.cycle() {
            self.start_cycle(index, cycle, now);
        } else {
            self.strike(index, true);
        }
        if fault.duration.is_none() && !fault.action.lasts() {
            self.note_end(index, now);
        }
    }

    /// Fault `index` begins to do what it does, or undoes it.
    fn strike(&mut self, index: usize, begins: bool) {
        let entry = &self.entries[index];
        let (action, machines, links) = (entry.fault.action.clone(), entry.resolved.clone(), entry.links.clone());
        let strike = Strike { fault: index, machines: &machines, links: &links };
        if begins { action.begin(&strike, self) } else { action.end(&strike, self) }
    }

    fn ask(&mut self, index: usize, action: &AdminAction) {
        let partitions = action.partitions_of().map(|of| self.partitions_of(of)).unwrap_or_default();
        let request = AdminRequest::Act(action.clone(), self.cluster.admin_context(partitions, self.topics.clone()));
        let administrator = self.cluster.administer(request);
        self.administrators.insert(administrator, index);
    }

    /// Whether everything that administrators asked for was answered, or given up.
    pub fn is_answered(&self, state: &RunState) -> bool {
        self.administrators.keys().all(|administrator| state.admin_done.contains_key(administrator))
    }

    /// Writes down what administrators were refused.
    pub fn note_refusals(&self) {
        let state = &mut *self.cluster.recorder.state();
        for (administrator, index) in &self.administrators {
            if let Some(Err(error)) = state.admin_done.get(administrator)
                && let Some(fired) = state.faults.iter_mut().find(|fired| fired.index == *index)
            {
                fired.refused = Some(error.clone());
            }
        }
    }

    /// Undoes what a fault with a duration did.
    fn end(&mut self, index: usize, now: Time) {
        let entry = &self.entries[index];
        if let Action::Disk { what, on: _ } = &entry.fault.action {
            let (what, machines) = (what.clone(), entry.resolved.clone());
            self.mend_disks(index, &what, &machines);
        } else if entry.fault.action.cycle().is_some() {
            self.stop_cycle(index);
        } else {
            self.strike(index, false);
        }
        self.note_end(index, now);
    }

    fn boot_after_shutdown(&mut self) {
        let testbed = self.cluster.testbed.clone();
        let (ready, waiting) = std::mem::take(&mut self.restarts).into_iter().partition(|m| {
            !testbed.is_running(m) && !self.controller_in(m).is_some_and(|half| testbed.is_running(half))
        });
        self.restarts = waiting;
        let ready: Vec<String> = ready;
        ready.iter().for_each(|machine| self.boot(machine));
    }

    /// Kills the process, or cuts the machine's power with what survives of its pending writes.
    fn stop(&self, machine: &str, power_loss: Option<Survivors>, now: Time) {
        match power_loss {
            None if !self.cluster.testbed.is_running(machine) => return,
            None => self.cluster.testbed.kill(machine),
            Some(survivors) => self.cluster.testbed.power_off_leaving(machine, survivors),
        }
        let power_lost = power_loss.is_some();
        let mut state = self.cluster.recorder.state();
        state.ghost.stopped(now, machine);
        state.push(now, machine, TraceKind::Stopped { power_lost });
    }

    fn boot(&mut self, machine: &str) {
        if self.cluster.testbed.is_running(machine) {
            return;
        }
        // The process that was asked to stop is gone, so nobody may wait for the end of this one.
        self.shutting_down.retain(|other| other != machine);
        self.restarts.retain(|other| other != machine);
        self.cluster.recorder.state().push(self.cluster.testbed.now(), machine, TraceKind::Started);
        self.cluster.testbed.start(machine);
        if let Some(controller) = self.controller_in(machine).cloned() {
            self.boot(&controller);
        }
    }

    fn note_start(&mut self, index: usize, now: Time, resolved: &[String]) {
        let mut state = self.cluster.recorder.state();
        state.push(now, "lab", TraceKind::FaultStarted { index, targets: resolved.to_vec() });
        let at = Time::from_nanos(now.as_nanos() - self.started_at.as_nanos());
        if messages::aimed(&self.entries[index].fault.action).is_some() {
            // It fires when it hits its first message.
        } else if self.entries[index].disk_faults.is_empty() {
            state.faults.push(FiredFault { index, at, ended_at: None, resolved: resolved.to_vec(), refused: None });
        } else {
            // It fires with the first operation on the disk that it has an effect on.
            self.entries[index].idle_since = Some(at);
        }
    }

    fn note_end(&mut self, index: usize, now: Time) {
        self.entries[index].state = EntryState::Ended;
        let targets = self.entries[index].resolved.clone();
        let mut state = self.cluster.recorder.state();
        state.push(now, "lab", TraceKind::FaultEnded { index, targets });
        let at = Time::from_nanos(now.as_nanos() - self.started_at.as_nanos());
        if let Some(fired) = state.faults.iter_mut().find(|f| f.index == index) {
            fired.ended_at = Some(at);
        }
    }

    fn resolve(&self, target: &Target) -> Vec<String> {
        let state = self.cluster.recorder.state();
        let ghost = |partition: &str| state.ghost.partition(partition);
        let leader = |partition: &str| -> Vec<String> {
            let leader = ghost(partition).map(|p| p.leader).filter(|leader| *leader != BrokerId::NONE);
            leader.map(machine_of).into_iter().collect()
        };
        match target {
            Target::Broker(id) => vec![format!("broker-{id}")],
            Target::Brokers => self.cluster.broker_machines(),
            Target::Controller => self.cluster.active_controller(&state).into_iter().collect(),
            Target::ControllerNode(id) => vec![self.cluster.controllers[*id as usize - 1].clone()],
            Target::Controllers => self.cluster.controllers.clone(),
            Target::Client(name) => vec![name.clone()],
            Target::Coordinator(group) => {
                let (topic, partitions) = match self.transactional_ids.contains(group) {
                    true => (coordinators::TRANSACTION_TOPIC, self.transaction_partitions),
                    false => (coordinators::OFFSETS_TOPIC, self.offsets_partitions),
                };
                leader(&format!("{topic}-{}", coordinators::partition_for(group, partitions)))
            }
            Target::Rack(rack) => self.cluster.rack(rack),
            Target::Machines => self.everyone(),
            Target::SameAs(index) => self.entries[index - 1].resolved.clone(),
            Target::Leader(of) if of == CONTROLLERS => self.cluster.active_controller(&state).into_iter().collect(),
            Target::Follower(of, nth) if of == CONTROLLERS => {
                let active = self.cluster.active_controller(&state);
                let others = self.cluster.controllers.iter().filter(|machine| Some(*machine) != active.as_ref());
                let (skipped, taken) = nth.map_or((0, usize::MAX), |nth| (nth - 1, 1));
                others.skip(skipped).take(taken).cloned().collect()
            }
            Target::Leader(partition) => leader(partition),
            Target::Isr(partition) => {
                ghost(partition).map(|p| p.isr.iter().map(|b| machine_of(*b)).collect()).unwrap_or_default()
            }
            Target::Follower(partition, nth) => {
                let mut followers: Vec<BrokerId> = ghost(partition)
                    .map(|p| p.replicas.iter().copied().filter(|b| *b != p.leader).collect())
                    .unwrap_or_default();
                followers.sort_unstable();
                let followers: Vec<String> = followers.into_iter().map(machine_of).collect();
                match nth {
                    Some(n) => followers.into_iter().skip(n - 1).take(1).collect(),
                    None => followers,
                }
            }
        }
    }

    fn partitions_of(&self, of: &str) -> Vec<TopicPartition> {
        let state = self.cluster.recorder.state();
        let mut partitions = state.ghost.partitions_of(of);
        if partitions.is_empty() {
            partitions.extend(TopicPartition::parse(of));
        }
        partitions.into_iter().map(TopicPartition::plain).collect()
    }

    fn everyone(&self) -> Vec<String> {
        let mut machines = self.cluster.server_machines();
        machines.extend(self.clients.iter().cloned());
        machines
    }
}
