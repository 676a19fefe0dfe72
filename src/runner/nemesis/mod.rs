//! The nemesis injects a schedule of faults into a running cluster.
//!
//! [`Injector`] decides when faults begin and end, and [`ClusterView`] evaluates their conditions
//! and targets. Both traits are implemented for runs of scenarios here, and for a server in
//! `faultline-serve`. The effect of each fault is defined in the file of its family, in
//! `faultline-scenario`.

mod admission;
mod agenda;
mod budget;
mod combined;
mod disk;
mod effects;
mod ephemeral;
mod holds;
mod links;
mod messages;
mod remote;
mod roll;
mod schedule;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use faultline_checker::Mark;
use faultline_protocol::{BrokerId, TopicPartition, coordinators};
use faultline_scenario::topology::{others_in_racks, whole_nodes};
use faultline_scenario::{
    Action, AdminAction, Counter, Danger, DiskAction, Link, Machines as _, ProcessAction, Target,
    Topic, Variant, Workload,
};
use faultline_trace::outcome::FiredFault;
use faultline_trace::{Because, TraceKind};
use faultline_world::Time;
use faultline_world::sim::{DiskScope, Load, RuleId, Survivors};
use kafka_protocol::protocol::StrBytes;

use self::admission::Admissions;
pub use self::budget::fits_budget;
use self::ephemeral::EphemeralDisks;
pub(crate) use self::holds::Holds;
pub use self::links::LinkFaults;
pub(crate) use self::messages::needs_frame_reader;
pub use self::messages::{FRAME_READER, TCP_OPEN};
use self::roll::Rolling;
use self::schedule::FaultState;
pub use self::schedule::{Injector, Schedule, ScheduledFault, Turn};
pub use self::view::{ClusterView, Roles};
use super::cluster::{AdminRequest, Cluster};
use super::recorder::RunState;

/// The fault injector of one run of a scenario. It records in the trace what it does.
pub(crate) struct Nemesis {
    cluster: Cluster,
    schedule: Schedule,
    /// `None` without a budget.
    admissions: Option<Admissions>,
    topics: Vec<Topic>,
    /// The number of partitions of `__consumer_offsets`.
    offsets_partitions: i32,
    share_state_partitions: i32,
    transaction_partitions: i32,
    transactional_ids: BTreeSet<String>,
    /// The simulated consumers without a group.
    plain_consumers: BTreeSet<String>,
    started_at: Time,
    links: LinkFaults,
    /// The load that running faults add to each machine, by the index of the fault.
    loads: BTreeMap<String, BTreeMap<usize, Load>>,
    /// The index of the fault that each message rule belongs to.
    rules: BTreeMap<RuleId, usize>,
    /// The schedule has message faults.
    has_message_faults: bool,
    /// The start of each disk fault that has had no effect yet, in the scenario's time, by its
    /// index.
    idle_disk_faults: BTreeMap<usize, Time>,
    /// The index of the fault that each admin client works for.
    administrators: BTreeMap<String, usize>,
    /// Machines that were asked to shut down in an orderly way and may still be at it.
    shutting_down: Vec<String>,
    /// Machines to boot again once their orderly shutdown is complete.
    /// Each has the fault that starts it.
    restarts: Vec<(String, Option<usize>)>,
    /// Controllers of combined nodes that were asked to stop after their broker.
    stopping_controllers: BTreeSet<String>,
    ephemeral: EphemeralDisks,
    /// The rolling restarts that are under way, by the index of their fault.
    rolls: BTreeMap<usize, Rolling>,
    /// The target of a mirror, as a nemesis without faults. It resolves the roles there.
    pub remote: Option<Box<Nemesis>>,
}

impl Nemesis {
    pub fn new(
        cluster: Cluster,
        variant: &Variant,
        clients: Vec<String>,
        started_at: Time,
    ) -> Nemesis {
        let brokers = cluster.broker_machines();
        let controllers = cluster.controllers.clone();
        let others = others_in_racks(&variant.cluster)
            .into_iter()
            .map(|(machine, rack)| (machine, rack.to_owned()));
        let racks =
            brokers.iter().cloned().zip(variant.cluster.racks.clone()).chain(others).collect();
        let member = |workload: &Workload| {
            Some((workload.name().clone(), workload.membership()?.group.clone()))
        };
        let members = variant.workloads.iter().filter_map(member).collect();
        let without_group = variant.consumers().filter(|(.., membership)| membership.is_none());
        let plain_consumers = without_group.map(|(name, ..)| name.clone()).collect();
        let mut schedule =
            Schedule { brokers, racks, controllers, clients, members, ..Schedule::default() };
        let mut times = cluster.testbed.rng("fault-times");
        for fault in &variant.faults {
            schedule.add(fault, &mut times);
        }

        let has_message_faults = needs_frame_reader(variant);
        if has_message_faults {
            let recorder = cluster.recorder.clone();
            cluster.testbed.on_hit(move || recorder.notify());
        }

        // Kafka's own servers do not report enough to tell when they have recovered.
        let is_real = cluster.recorder.state().cluster.is_real;
        let admissions = if is_real { None } else { Admissions::of(variant) };
        if admissions.is_some() {
            // Otherwise each retry of a waiting fault would put the supervisor behind the timers
            // that processes have already set.
            cluster.testbed.put_supervisor_first();
        }

        Nemesis {
            cluster,
            schedule,
            admissions,
            topics: variant.topics.clone(),
            share_state_partitions: variant.cluster.config.shares.topic_num_partitions,
            offsets_partitions: variant.cluster.config.groups.offsets_topic_num_partitions,
            transaction_partitions: variant.cluster.config.transactions.topic_num_partitions,
            transactional_ids: variant
                .workloads
                .iter()
                .filter_map(|it| it.transactional_id())
                .collect(),
            plain_consumers,
            started_at,
            links: LinkFaults::default(),
            loads: BTreeMap::new(),
            rules: BTreeMap::new(),
            has_message_faults,
            idle_disk_faults: BTreeMap::new(),
            administrators: BTreeMap::new(),
            shutting_down: Vec::new(),
            restarts: Vec::new(),
            stopping_controllers: BTreeSet::new(),
            ephemeral: EphemeralDisks::of(variant),
            rolls: BTreeMap::new(),
            remote: None,
        }
    }

    /// Starts and ends every fault whose moment has come. Call it after every change of state and
    /// at [`Injector::deadline`].
    pub fn step(&mut self) {
        let now = self.cluster.testbed.now();
        self.end_half_nodes();
        self.boot_after_shutdown();
        self.note_hits();
        self.note_disk_hits();
        self.note_confirmations();
        self.advance(now);

        // The end of a roll may be the condition of another fault.
        if !self.rolls.is_empty() {
            self.advance_rolls(now);
            self.advance(now);
        }
    }

    fn note_confirmations(&self) {
        let state = &mut *self.cluster.recorder.state();
        for (administrator, index) in &self.administrators {
            if let Some(Ok(())) = state.admin_done.get(administrator) {
                state.cluster.confirmed(*index);
            }
        }
    }

    /// Whether nothing is left that starts or ends by the clock.
    pub fn is_idle(&self) -> bool {
        // A pause or a fault of the disk can keep a process from ever shutting down.
        let holds_forever = |entry: &&ScheduledFault| {
            entry.state == FaultState::Started(None)
                && matches!(
                    entry.fault.action,
                    Action::Process(ProcessAction::Pause) | Action::Disk { .. }
                )
        };
        let is_held = |machine: &String| {
            let mut holds = self.schedule.running().map(|(_, entry)| entry).filter(holds_forever);
            holds.any(|entry| entry.resolved.contains(machine))
        };
        self.restarts.iter().all(|(machine, _)| is_held(machine)) && !self.schedule.has_timed()
    }

    /// The schedule has nothing left to begin or to end.
    pub fn is_over(&self) -> bool {
        self.schedule.is_over() && self.shutting_down.is_empty() && self.restarts.is_empty()
    }

    /// Boots the machines that are due to restart after a controlled shutdown. Returns whether all
    /// of them have.
    pub fn finish_restarts(&mut self) -> bool {
        self.end_half_nodes();
        self.boot_after_shutdown();
        self.restarts.is_empty()
    }

    /// Ends all faults. It heals the network, resumes paused processes and boots stopped ones.
    pub fn heal_everything(&mut self) {
        let now = self.cluster.testbed.now();
        self.forget_rules();
        self.note_disk_hits();
        let returning = self.returning_machines();
        for index in 0..self.schedule.entries.len() {
            if matches!(self.schedule.entries[index].state, FaultState::Started(_)) {
                self.finish(index, now);
            }
            self.schedule.entries[index].disk_faults.clear();
        }

        self.heal_links();
        self.heal_machines();
        for machine in &self.resolve(&Target::Machines) {
            self.cluster.testbed.resume(machine);
        }
        self.release(|_, _| true);

        let crashed = self.cluster.recorder.state().crashes.end_all();
        for client in crashed {
            self.wake(&client);
        }

        // A process that still shuts down in an orderly way is booted when that is done.
        self.restarts.extend(self.shutting_down.drain(..).map(|machine| (machine, None)));
        let with_failed_dirs = self.cluster.recorder.state().cluster.with_failed_dirs();
        for machine in &with_failed_dirs {
            self.stop(machine, None, now);
        }
        for machine in self.cluster.server_machines().into_iter().chain(self.remote_servers()) {
            if !self.awaits_restart(&machine) && !self.is_in_broker(&machine) {
                self.boot(&machine);
            }
        }
        for machine in returning {
            if !self.awaits_restart(&machine) {
                self.boot(&machine);
            }
        }
    }

    /// The machines of clients that a fault still keeps down, and that return when it ends. A
    /// simulated producer or member is not among them, because its machine has never stopped.
    fn returning_machines(&self) -> BTreeSet<String> {
        let mut returning = BTreeSet::new();
        let mut lost = BTreeSet::new();
        for entry in &self.schedule.entries {
            if matches!(entry.state, FaultState::Started(_)) && entry.fault.keeps_machines_down() {
                let fate =
                    if entry.fault.lets_clients_return() { &mut returning } else { &mut lost };
                fate.extend(entry.resolved.iter().cloned());
            }
        }

        let crashes = &self.cluster.recorder.state().crashes;
        returning.retain(|machine| {
            self.schedule.clients.contains(machine)
                && !crashes.has_client(machine.as_str().into())
                && !lost.contains(machine)
        });
        returning
    }

    fn heal_links(&mut self) {
        self.links = LinkFaults::default();
        self.release(|(_, peer), _| peer.is_some());
        self.cluster.testbed.heal();
    }

    /// Resets loads, clocks, addresses and disks to their state before any fault.
    fn heal_machines(&mut self) {
        self.cluster.testbed.heal_disks();
        let sim = self.cluster.testbed.clone();
        for machine in std::mem::take(&mut self.loads).into_keys() {
            sim.set_load(&machine, Load::default());
        }
        for machine in self.resolve(&Target::Machines) {
            sim.reset_clock(&machine);
            sim.restore_addresses(&machine);
        }
    }

    /// Whether every administrative request has completed or timed out.
    pub fn is_answered(&self, state: &RunState) -> bool {
        self.administrators.keys().all(|administrator| state.admin_done.contains_key(administrator))
    }

    /// Records the errors of administrative requests with their faults.
    pub fn note_refusals(&self) {
        let state = &mut *self.cluster.recorder.state();
        for (administrator, index) in &self.administrators {
            if let Some(Err(error)) = state.admin_done.get(administrator)
                && let Some(fired) = state.faults.iter_mut().rfind(|fired| fired.index == *index)
            {
                fired.refused = Some(error.clone());
            }
        }
    }

    fn boot_after_shutdown(&mut self) {
        let restarts = std::mem::take(&mut self.restarts).into_iter();
        let (ready, waiting): (Vec<_>, Vec<_>) =
            restarts.partition(|(machine, _)| self.has_stopped(machine));
        self.restarts = waiting;

        // Each start is attributed to the fault that has asked for it.
        let acting = self.schedule.acting;
        for (machine, fault) in ready {
            self.schedule.acting = fault;
            self.boot(&machine);
        }
        self.schedule.acting = acting;
    }

    /// Whether a machine has stopped, including its controller if it is a combined node.
    fn has_stopped(&self, machine: &str) -> bool {
        let testbed = &self.cluster.testbed;
        !testbed.is_running(machine)
            && !self.controller_in(machine).is_some_and(|controller| testbed.is_running(controller))
    }

    /// Converts a time of the simulation to one that counts from the start of the workloads.
    fn scenario_time(&self, at: Time) -> Time {
        Time::from_nanos(at.as_nanos() - self.started_at.as_nanos())
    }

    fn awaits_restart(&self, machine: &str) -> bool {
        self.restarts.iter().any(|(other, _)| other == machine)
    }

    fn cause(&self) -> Option<Because> {
        self.schedule.acting.map(|index| Because::Fault(index as u32))
    }

    /// Kills the process, or cuts the machine's power. `power_loss` says which unsynced writes
    /// survive.
    fn stop(&self, machine: &str, power_loss: Option<Survivors>, now: Time) {
        match power_loss {
            None if !self.cluster.testbed.is_running(machine) => return,
            None => self.cluster.testbed.kill(machine),
            Some(survivors) => {
                self.note_unkept_writes(machine, true);
                self.cluster.testbed.power_off_leaving(machine, survivors);
            }
        }

        self.release(|place, _| place == (machine.into(), None));
        let power_lost = power_loss.is_some();
        self.note_in_its_cluster(now, machine, TraceKind::Stopped { power_lost });
        self.cluster.recorder.state().await_machine(now, machine.into());
    }

    fn boot(&mut self, machine: &str) {
        if self.cluster.testbed.is_running(machine)
            || self.cluster.recorder.state().absent.contains(machine)
        {
            return;
        }

        // The process that was asked to stop is gone, so nothing may wait for the new one to end.
        self.shutting_down.retain(|other| other != machine);
        self.restarts.retain(|(other, _)| other != machine);

        self.empty_ephemeral_disk(machine);
        self.ephemeral.note_start(machine);
        self.note_in_its_cluster(self.cluster.testbed.now(), machine, TraceKind::Started);
        self.cluster.recorder.state().last_start = Some(self.cluster.testbed.now());
        self.cluster.testbed.start(machine);

        if let Some(controller) = self.controller_in(machine).cloned() {
            // The controller of the old process may still be in its orderly stop.
            let was_stopping = self.stopping_controllers.remove(&controller);
            if was_stopping {
                Mark::NodeStartsWhileControllerStops
                    .hit_if(self.cluster.testbed.is_running(&controller));
                self.stop(&controller, None, self.cluster.testbed.now());
            }
            self.boot(&controller);
        }
    }

    /// The partitions of a topic (`orders`), or the one partition of this name (`orders-0`).
    fn partitions_of(&self, of: &str) -> Vec<TopicPartition> {
        let state = self.cluster.recorder.state();
        let mut partitions = state.cluster.partitions_of(of);
        if partitions.is_empty()
            && let Some(partition) = TopicPartition::parse(of)
        {
            partitions.push(partition);
        }
        partitions.into_iter().map(TopicPartition::plain).collect()
    }
}

impl Injector for Nemesis {
    fn schedule_mut(&mut self) -> &mut Schedule {
        &mut self.schedule
    }

    fn origin(&self) -> Time {
        self.started_at
    }

    /// A message belongs to one role, even in a combined node.
    fn machines(&self, target: &Target, is_for_messages: bool) -> Vec<String> {
        whole_nodes(
            self.resolve(target),
            if is_for_messages { &[] } else { &self.cluster.combined },
        )
    }

    fn is_within_node(&self, (from, to): &Link) -> bool {
        self.controller_in(from) == Some(to) || self.controller_in(to) == Some(from)
    }

    fn turn_of(&mut self, index: usize, now: Time) -> Turn {
        self.admit(index, now)
    }

    fn break_disks(
        &mut self,
        index: usize,
        what: &DiskAction,
        on: &DiskScope,
        machines: &[String],
    ) -> Vec<String> {
        self.apply_disk_action(index, what, on, machines)
    }

    fn repair_disks(&mut self, index: usize, what: &DiskAction, machines: &[String]) {
        self.note_disk_hits();
        for (machine, fault) in std::mem::take(&mut self.schedule.entries[index].disk_faults) {
            self.cluster.testbed.end_disk_fault(&machine, fault);
        }
        if *what == DiskAction::Replace {
            for machine in machines {
                self.start(machine);
            }
        }
    }

    fn administer(&mut self, index: usize, action: &AdminAction) {
        let partitions =
            action.partitions_of().map(|of| self.partitions_of(of)).unwrap_or_default();
        let request = AdminRequest::Act(
            index,
            action.clone(),
            self.cluster.admin_context(partitions, self.topics.clone()),
        );
        let administrator = self.cluster.administer(request);
        self.administrators.insert(administrator, index);
    }

    fn on_start(&mut self, index: usize, now: Time, places: &[String]) {
        let roll = self.schedule.entries[index].fault.action.roll();
        if let Some(pace) = roll {
            self.begin_roll(index, pace, places, now);
        }

        self.note_on_target(now, places, |targets| TraceKind::FaultStarted { index, targets });
        let mut pinned = self.schedule.entries[index].fault.clone();
        pinned.each_target(&mut |target| *target = Target::Fixed(self.resolve(target)));

        let mut state = self.cluster.recorder.state();
        state.pinned.insert(index, pinned);
        if roll.is_none() {
            state.push(now, "lab", TraceKind::FaultStarted { index, targets: places.to_vec() });
        }

        let at = self.scenario_time(now);
        let ScheduledFault { fault, disk_faults, .. } = &self.schedule.entries[index];
        if roll.is_some() {
            // It fires with its first turn.
        } else if messages::message_fault(&fault.action).is_some() {
            // It fires when it hits its first message.
        } else if disk_faults.is_empty() {
            if matches!(fault.action, Action::Process(ProcessAction::ProcessingFails { .. })) {
                let position = state.faults.len();
                state.processing_faults.push(position);
            }
            state.faults.push(FiredFault {
                index,
                at,
                ended_at: None,
                resolved: places.to_vec(),
                refused: None,
            });
        } else {
            // It fires with the first operation on the disk that it has an effect on.
            self.idle_disk_faults.insert(index, at);
        }
    }

    fn on_end(&mut self, index: usize, now: Time) {
        if let Some(admissions) = &mut self.admissions {
            admissions.note_end(index, now);
        }

        if self.schedule.entries[index].fault.action.roll().is_some() {
            self.end_roll(index, now);
        } else {
            let targets = self.schedule.entries[index].resolved.clone();
            self.note_on_target(now, &targets, |targets| TraceKind::FaultEnded { index, targets });
            self.cluster.recorder.state().push(
                now,
                "lab",
                TraceKind::FaultEnded { index, targets },
            );
        }

        let mut state = self.cluster.recorder.state();
        if let Some(fired) = state.faults.iter_mut().rfind(|fired| fired.index == index) {
            fired.ended_at = Some(self.scenario_time(now));
        }
    }
}

impl ClusterView for Nemesis {
    fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    fn resolve_across(&self, target: &Target) -> Vec<String> {
        self.across(target)
    }

    fn active_controller(&self) -> Option<String> {
        self.cluster.active_controller(&self.cluster.recorder.state())
    }

    fn coordinator_partition(&self, key: &str) -> String {
        let (topic, partitions) = if self.transactional_ids.contains(key) {
            (coordinators::TRANSACTION_TOPIC, self.transaction_partitions)
        } else {
            (coordinators::OFFSETS_TOPIC, self.offsets_partitions)
        };
        format!("{topic}-{}", coordinators::partition_for(key, partitions))
    }

    fn share_state_partition(&self, group: &str, partition: &str) -> Option<String> {
        let partition = TopicPartition::parse(partition)?;
        let topic = self.cluster.recorder.state().topics.id_of(&partition.topic)?;
        let group = StrBytes::from_string(group.to_owned());
        let key = faultline_coordinator::ShareKey { group, topic, partition: partition.partition };
        let index = coordinators::partition_for(&key.text(), self.share_state_partitions);
        Some(format!("{}-{index}", coordinators::SHARE_STATE_TOPIC))
    }

    fn with_roles<T>(&self, partition: &str, read: impl FnOnce(Roles<'_>) -> T) -> Option<T> {
        let state = self.cluster.recorder.state();
        let known = state.cluster.existing(&TopicPartition::parse(partition)?)?;
        let leader = if known.leader == BrokerId::NONE { None } else { Some(known.leader) };
        Some(read(Roles { leader, replicas: &known.replicas, isr: &known.isr }))
    }

    fn acts(&self, machine: &str, act: faultline_scenario::Act) -> u64 {
        self.cluster.recorder.state().timeline.acts(machine, act)
    }

    fn is_in(&self, danger: Danger, target: &Target) -> bool {
        if let Target::Leader(name) = target {
            let state = self.cluster.recorder.state();
            let partition = TopicPartition::parse(name).and_then(|it| state.cluster.existing(&it));
            return partition.is_some_and(|partition| state.is_leader_in(danger, partition));
        }

        let machines = self.resolve(target);
        let state = self.cluster.recorder.state();
        machines.iter().any(|machine| state.is_client_in(danger, machine.as_str().into()))
    }

    fn count(&self, what: Counter, of: &str) -> u64 {
        let state = self.cluster.recorder.state();
        match what {
            Counter::Sent => state.tally(of).sent,
            Counter::Acked => state.tally(of).acked,
            Counter::Committed => {
                let partitions =
                    state.cluster.partitions.iter().filter(|(partition, _)| partition.is_of(of));
                partitions
                    .map(|(_, known)| u64::try_from(known.high_watermark.0).unwrap_or(0))
                    .sum()
            }
        }
    }
}
