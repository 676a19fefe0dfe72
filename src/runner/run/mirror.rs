//! The second cluster of a run, its mirror, and the failover.
//!
//! The target shares the simulation and the schedule of faults with the source. It has its own
//! supervisor, recorder and checker, which know its machines by their plain names. Only
//! [`MirrorEvent`]s and processed records reach the trace of the run.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use faultline_checker::state::Partition;
use faultline_checker::{Mark, Rule};
use faultline_mirror::{Mirror, MirrorStep, Options, Origin, Positions, Relocation, Session};
use faultline_protocol::{Offset, TopicPartition};
use faultline_scenario::{FailoverOffsets, MIRROR, Role, Variant, Workload};
use faultline_timeline::retention::Retention;
use faultline_trace::{MirrorEvent, Phase, SUPERVISOR, TraceKind, machine_of};
use faultline_world::name::Name;
use faultline_world::sim::WALL_CLOCK_EPOCH_MS;
use faultline_world::{Endpoint, Event, Process, Time};

use super::state::initial_state;
use super::supervisor::{OVERTIME_MAX, PHASE_MAX, Supervisor};
use super::{Programs, RunOptions};
use crate::cluster::Cluster;
use crate::nemesis::Nemesis;
use crate::recorder::{Recorder, RunState};
use crate::workload::{into_value, number_of};

/// What the mirror, the clients and the nemesis tell the supervisor.
#[derive(Default)]
pub struct Mirroring {
    pub failover: Option<(Time, FailoverOffsets)>,
    /// The time since which some partition of the source has had no leader that its groups can
    /// reach.
    pub out_of_service: Option<Time>,
    /// The clients that have ended for the failover and have no successor yet, each with the
    /// records that it has sent.
    pub departed: Vec<(Name, u64)>,
    /// The groups whose offsets the operator is still setting.
    relocating: BTreeSet<String>,
    /// The supervisor waits for the mirror, which then reports `resting_at`.
    is_awaited: bool,
    resting_at: Option<Positions>,
    has_failed: bool,
    pub copies: u64,
}

impl Recorder {
    /// Tells the supervisor where the mirror rests, if it waits for that.
    pub fn note_rest_of_mirror(&self, resting_at: impl FnOnce() -> Option<Positions>) {
        let mirroring = &mut self.state().mirroring;
        if mirroring.is_awaited {
            mirroring.resting_at = resting_at();
            self.notify();
        }
    }
}

/// The target cluster and the mirror, as the supervisor of the source drives them.
pub(super) struct Remote<'a> {
    source: &'a Supervisor,
    target: Supervisor,
    options: Options,
    has_failed_over: bool,
    does_target_serve: bool,
    members_left: usize,
}

impl<'a> Remote<'a> {
    /// Boots the target and the mirror, if the scenario has them. The mirror has copied the past by
    /// time zero.
    pub async fn start(source: &'a Supervisor) -> Result<Option<Remote<'a>>, String> {
        let Some(mirror) = &source.variant.mirror else { return Ok(None) };
        let config = mirror.config();
        let variant = mirror.target_variant(&source.variant, &config);

        let mut state = initial_state(&variant, &RunOptions::default());
        state.retention = Retention::Nothing;
        state.written.has_transactions = config.is_exactly_once;

        let recorder = source.recorder.for_target(mirror.host("").into(), state);
        let cluster = Cluster::start(&source.cluster.testbed, recorder, &variant);
        let target = Supervisor::new(cluster, variant, Programs::default());
        for workload in &target.variant.workloads {
            target.cluster.reserve(workload.name());
        }
        target.boot(&mirror.first_topics(&source.variant, &config)).await?;

        let options = Options {
            config,
            defects: source.variant.cluster.defects,
            release: source.variant.cluster.release,
            source: source.cluster.bootstrap(),
            target: target.cluster.bootstrap(),
            session: Session::new(mirror.target.config.groups.initial_rebalance_delay),
            known_groups: None,
        };
        if let Some(id) = options.transactional_id() {
            let copies =
                source.variant.topics.iter().map(|topic| options.config.copy_of(&topic.name));
            for topic in copies.chain([options.config.positions_topic()]) {
                target.recorder.state().cluster.add_mirror(id.clone(), topic);
            }
        }

        let members_left = target.variant.consumers().count();
        let remote = Remote {
            source,
            target,
            options,
            has_failed_over: false,
            does_target_serve: true,
            members_left,
        };
        match &mirror.command {
            Some(command) => crate::commands::launcher()?.start_mirror(
                &source.cluster,
                mirror,
                command,
                &remote.options,
            )?,
            None => remote.start_mirror(),
        }
        remote.await_mirror().await?;
        Ok(Some(remote))
    }

    fn start_mirror(&self) {
        let from_start =
            self.source.variant.workloads.iter().filter(|workload| workload.start().is_zero());
        let groups = from_start.filter_map(Workload::membership).map(|member| member.group.clone());
        // The first process stands for a mirror that has run for long, so it knows these groups. A
        // restarted process has to find them.
        let groups = Rc::new(Cell::new(Some(groups.collect())));
        let options = self.options.clone();

        self.source.cluster.add_client(MIRROR, Duration::ZERO, move |world, _, recorder| {
            recorder.state().mirroring.has_failed = false;
            let process = Mirror::new(
                world.clone(),
                Options { known_groups: groups.take(), ..options.clone() },
            );
            let after = move |mirror: &mut Mirror| {
                for step in mirror.take_steps() {
                    let state = &mut *recorder.state();
                    let event = event_of(step, &options, state);
                    state.push(world.now(), MIRROR, TraceKind::Mirror(event));
                }
                recorder.note_rest_of_mirror(|| mirror.resting_at());
            };
            Watched { process, after }
        });
    }

    /// Waits until the mirror has copied all that it ever will, for as long as it advances.
    async fn await_mirror(&self) -> Result<(), String> {
        let source = self.source;
        let config = &self.options.config;
        let mut partitions = source.partitions();
        partitions.retain(|partition| config.copies_topic(&partition.topic));
        let is_done = |state: &RunState| {
            state.mirroring.has_failed
                || state.failure.is_some()
                || self.uncopied(state, &partitions).is_some_and(|uncopied| uncopied.is_empty())
        };
        let patience =
            PHASE_MAX + config.topic_refresh_interval.unwrap_or_default().min(OVERTIME_MAX);
        let bound = source.testbed.now() + OVERTIME_MAX;

        source.recorder.state().mirroring.is_awaited = true;
        loop {
            let copies_before = source.recorder.state().mirroring.copies;
            let deadline = source.testbed.now() + patience;
            let waited = source.wait("the mirror to catch up", deadline, is_done).await;
            let Err(what) = waited else { break };

            let is_stuck = source.recorder.state().mirroring.copies == copies_before;
            if is_stuck && self.awaits_halted_partition(&partitions) {
                Mark::MirrorAwaitsHaltedPartition.hit();
                break;
            }
            if is_stuck || source.testbed.now() >= bound {
                return Err(what);
            }
        }

        source.check_commands()?;
        let mirroring = &mut source.recorder.state().mirroring;
        mirroring.is_awaited = false;
        mirroring.resting_at = None;
        Ok(())
    }

    /// Those of `partitions` that a resting mirror has yet to read, or `None` if the mirror does
    /// not rest.
    fn uncopied(
        &self,
        state: &RunState,
        partitions: &[TopicPartition],
    ) -> Option<Vec<TopicPartition>> {
        let positions = state.mirroring.resting_at.as_ref()?;
        Some(
            partitions.iter().copied().filter(|id| !self.is_copied(state, positions, id)).collect(),
        )
    }

    /// Whether a mirror at `positions` has copied all that it ever will of a partition.
    fn is_copied(&self, state: &RunState, positions: &Positions, id: &TopicPartition) -> bool {
        let known = positions.iter().find(|(partition, _)| *partition == id.plain());
        let Some(&(_, position)) = known else {
            // Our mirror finds a new partition only if it refreshes its topics. A command does not
            // say which partitions it knows, so it must read all of them.
            return self.options.config.topic_refresh_interval.is_none()
                && !self.source.variant.has_commands();
        };
        let Some(position) = position else { return false };

        // A mirror beyond the end has yet to go back, unless the log has nothing to copy.
        let end = state.cluster.readable_end(id);
        let next_offset = if position < end { position } else { Offset::ZERO };
        position == end || state.cluster.has_nothing_from(id, next_offset)
    }

    /// Whether a checker knows why the mirror gets no further, such as a transaction whose
    /// coordinator has lost it. `read` are the partitions that the mirror copies.
    fn awaits_halted_partition(&self, read: &[TopicPartition]) -> bool {
        let mut written = Vec::from_iter(read.iter().map(|id| self.options.copy_of(*id)));
        written.push(TopicPartition::new(&self.options.config.positions_topic(), 0));

        let source = self.source.recorder.state();
        let target = self.target.recorder.state();
        let unread = self.uncopied(&source, read).map(|unread| halted(&source, &unread));
        explains_wait(unread.as_deref(), &halted(&source, read), &halted(&target, &written))
    }

    /// Begins the phase of the workloads on the target, and returns the view that faults have of
    /// it.
    pub fn begin(&self) -> Nemesis {
        let Supervisor { cluster, variant, testbed, .. } = &self.target;
        self.target.enter(Phase::Workload);
        let clients = variant.workloads.iter().map(|workload| workload.name().clone()).collect();
        Nemesis::new(
            cluster.clone(),
            &Variant { faults: Vec::new(), ..variant.clone() },
            clients,
            testbed.now(),
        )
    }

    /// Whether a producer on the target has records left.
    pub fn is_busy(&self) -> bool {
        !self.target.recorder.state().busy.is_empty()
    }

    /// Notes when the cluster that the clients use ends or resumes its service. Only a fault or a
    /// new leader changes that, and each wakes the supervisor.
    pub fn watch_service(&mut self) {
        let Supervisor { recorder, testbed, .. } = self.source;
        let now = testbed.now();
        if recorder.state().mirroring.failover.is_none() {
            let is_down = !self.source.serves_groups(|topic| vec![topic.to_owned()]);
            let since = &mut recorder.state().mirroring.out_of_service;
            *since = if is_down { Some(since.unwrap_or(now)) } else { None };
            return;
        }

        let both = |topic: &str| vec![topic.to_owned(), self.options.config.copy_of(topic)];
        let serves = self.target.serves_groups(both);
        if self.does_target_serve != serves {
            self.does_target_serve = serves;
            let what = TraceKind::Mirror(MirrorEvent::TargetServes { serves });
            recorder.state().push(now, SUPERVISOR, what);
        }
    }

    /// Starts the successors of the clients that have left the source.
    pub fn move_clients(&mut self) {
        let Some((at, offsets)) = self.source.recorder.state().mirroring.failover else { return };
        if !self.has_failed_over {
            self.has_failed_over = true;
            self.relocate_groups(at, offsets);
        }

        let departed = std::mem::take(&mut self.source.recorder.state().mirroring.departed);
        for (name, sent) in departed {
            let workloads = &self.target.variant.workloads;
            let own = workloads.iter().find(|workload| workload.name() == name.as_str());
            let mut workload = own.expect("every client has a workload").clone();

            // A member waits until the operator has set the offsets of its group.
            let is_relocating = workload.membership().is_some_and(|member| {
                self.source.recorder.state().mirroring.relocating.contains(&member.group)
            });
            if is_relocating {
                self.source.recorder.state().mirroring.departed.push((name, sent));
                continue;
            }

            workload.start = Duration::ZERO;
            match &mut workload.role {
                Role::Producer { load, .. } => load.records -= sent,
                Role::GroupMember { topics, .. } => {
                    self.members_left -= 1;

                    // It also reads the copy of each topic, if that has another name.
                    let copies = topics.iter().map(|topic| self.options.config.copy_of(topic));
                    let mut all: Vec<_> = copies.filter(|copy| !topics.contains(copy)).collect();
                    all.append(topics);
                    *topics = all;
                }
                Role::Consumer { .. }
                | Role::ShareMember { .. }
                | Role::Program { .. }
                | Role::Command { .. }
                | Role::Companion { .. } => unreachable!("only producers and members fail over"),
            }
            self.target.start_workload(&workload, sent);
        }
    }

    /// Sets the offsets of each group on the target, unless the mirror has synced them.
    fn relocate_groups(&self, at: Time, offsets: FailoverOffsets) {
        for (group, topics) in readers(&self.target.variant) {
            let origin = match offsets {
                FailoverOffsets::Synced => return,
                FailoverOffsets::Checkpoints => Origin::Checkpoints,
                FailoverOffsets::Timestamp(rewind) => {
                    let copies = topics.keys().map(|topic| self.options.config.copy_of(topic));
                    let partitions = copies
                        .flat_map(|copy| self.target.recorder.state().cluster.partitions_of(&copy));
                    let timestamp =
                        WALL_CLOCK_EPOCH_MS + at.as_millis() as i64 - rewind.as_millis() as i64;
                    Origin::Timestamp(timestamp.max(0), partitions.collect())
                }
            };
            self.start_relocation(group.to_owned(), origin);
        }
    }

    /// Starts the operator's tool that sets the offsets of one group.
    fn start_relocation(&self, group: String, origin: Origin) {
        let options = self.options.clone();
        let source = self.source.recorder.clone();
        source.state().mirroring.relocating.insert(group.clone());

        let machine = format!("admin-of-{group}");
        self.target.cluster.add_client(&machine, Duration::ZERO, move |world, _, target| {
            let process = Relocation::new(world.clone(), &options, group.clone(), origin);
            let after = move |tool: &mut Relocation| {
                if !tool.is_finished() || !source.state().mirroring.relocating.contains(&group) {
                    return;
                }

                source.state().mirroring.relocating.remove(&group);
                for (partition, offset) in &tool.offsets {
                    let what = TraceKind::OffsetReset {
                        group: Name::of(&group),
                        partition: partition.name,
                        offset: offset.0,
                    };
                    target.state().push(world.now(), SUPERVISOR, what);
                }
                source.notify();
            };
            Watched { process, after }
        });
    }

    /// Ends the workloads on the target, and completes a failover that is under way.
    pub async fn heal(&mut self, deadline: Time) -> Result<(), String> {
        self.target.enter(Phase::Healed);
        self.target.end_workloads();
        while self.has_failed_over && self.members_left > 0 {
            if self.source.testbed.now() >= deadline {
                return Err("the groups to move to the target".to_owned());
            }
            self.source.changed_or(deadline).await;
            self.watch_service();
            self.move_clients();
        }

        // A member must have taken its first step before anybody asks whether its group is done.
        self.source.testbed.sleep_until(self.source.testbed.now() + Duration::from_millis(1)).await;
        Ok(())
    }

    /// Records the start of each log that retention has emptied. The final reader does not report
    /// it, because it stops there without a reset.
    fn note_emptied_logs(&self) {
        let Supervisor { recorder, testbed, .. } = &self.target;
        for id in self.target.partitions() {
            if let Some(Offset(to)) = recorder.state().cluster.emptied_to(&id) {
                recorder.relay(testbed.now(), SUPERVISOR.into(), || MirrorEvent::Begins {
                    copy: id.name,
                    to,
                });
            }
        }
    }

    /// Lets the mirror and the target come to rest, and reads the target. Without that read there
    /// are no metrics.
    pub async fn finish(&self) -> Result<(), String> {
        let Remote { source, target, .. } = self;
        if !self.has_failed_over {
            self.await_mirror().await?;
            source.testbed.kill(MIRROR);
        }

        // The last requests of the mirror may still be on their way.
        target.await_still_logs(PHASE_MAX, |_| true).await;
        target.recover(target.testbed.now() + PHASE_MAX).await?;

        let violations = target.recorder.state().cluster.violations.clone();
        let losses =
            violations.iter().filter(|violation| violation.rule == Rule::LeaderCompleteness);
        let damaged: BTreeSet<Name> =
            losses.filter_map(|loss| Some(loss.subject.partition()?.name)).collect();
        for copy in damaged {
            target.recorder.relay(target.testbed.now(), SUPERVISOR.into(), || {
                MirrorEvent::TargetLost { copy }
            });
        }

        target.enter(Phase::FinalRead);
        target.final_read().await?;
        self.note_emptied_logs();
        target.check_copies().await;

        let clients = target.variant.workloads.iter().map(|workload| workload.name().clone());
        for machine in clients.chain(target.cluster.server_machines()) {
            target.testbed.kill(&target.recorder.host(&machine));
        }

        let mut own = source.recorder.state();
        let other = target.recorder.state();
        let copies = Vec::from_iter(
            source.variant.topics.iter().map(|topic| self.options.config.copy_of(&topic.name)),
        );
        own.cluster.adopt(&other.cluster, &other.history, &copies);
        own.trace_violations();

        match other.unread.iter().flatten().next() {
            Some(partition) => Err(format!("the final read of {partition} on the mirror's target")),
            None => Ok(()),
        }
    }
}

impl Supervisor {
    /// Whether each partition that a group reads has a leader that one of its members can reach.
    /// `read_for` gives the topics that stand for the one of a member's workload.
    fn serves_groups(&self, read_for: impl Fn(&str) -> Vec<String>) -> bool {
        let cluster = &self.recorder.state().cluster;
        for (topic, members) in readers(&self.variant).into_values().flatten() {
            let ids = read_for(topic).into_iter().flat_map(|topic| cluster.partitions_of(&topic));
            let mut partitions = ids.filter_map(|id| cluster.partitions.get(&id));
            if !partitions.all(|partition| self.serves_any(partition, &members)) {
                return false;
            }
        }
        true
    }

    fn serves_any(&self, partition: &Partition, members: &[&str]) -> bool {
        if !partition.is_led() {
            return false;
        }
        let leader = self.recorder.host(&machine_of(partition.leader));
        members.iter().any(|member| self.testbed.can_serve(&leader, &self.recorder.host(member)))
    }
}

fn event_of(step: MirrorStep, options: &Options, state: &mut RunState) -> MirrorEvent {
    let name = |partition| state.topics.latest(partition).name;
    match step {
        MirrorStep::Placed { partition, offset, by } => {
            MirrorEvent::Placed { partition: name(partition), offset: offset.0, by }
        }
        MirrorStep::Copied { record, to } => {
            state.mirroring.copies += 1;
            let copy = options.copy_of(record.partition).name;
            let (partition, offset, value) = into_value(record, &state.topics);
            MirrorEvent::Copied {
                partition: partition.name,
                offset: offset.0,
                value: number_of(&value),
                copy,
                to: to.0,
            }
        }
        MirrorStep::SyncRead { partition, offset } => {
            MirrorEvent::SyncRead { partition: name(partition), offset: offset.0 }
        }
        MirrorStep::Translated { group, partition, offset, to } => {
            let group = group.into();
            let partition = name(partition);
            MirrorEvent::Translated { group, partition, offset: offset.0, to: to.map(|to| to.0) }
        }
        MirrorStep::Synced { group, copy, to } => {
            MirrorEvent::Synced { group: group.into(), copy: copy.name, to: to.0 }
        }
        MirrorStep::Found { group } => MirrorEvent::Found { group: group.into() },
        MirrorStep::Failed(error) => {
            state.mirroring.has_failed = true;
            MirrorEvent::Failed { error: error.into() }
        }
    }
}

/// A process that knows no recorder, and a function that looks at it after each of its steps.
struct Watched<P, F> {
    process: P,
    after: F,
}

impl<P: Process, F: FnMut(&mut P)> Process for Watched<P, F> {
    fn start(&mut self, net: &mut Endpoint) {
        self.process.start(net);
        (self.after)(&mut self.process);
    }

    fn on_event(&mut self, event: Event, net: &mut Endpoint) {
        self.process.on_event(event, net);
        (self.after)(&mut self.process);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.process.on_timer(net);
        (self.after)(&mut self.process);
    }

    fn deadline(&self) -> Option<Time> {
        self.process.deadline()
    }

    fn is_finished(&self) -> bool {
        self.process.is_finished()
    }
}

/// For each partition, whether the checker knows a reason why it cannot be read.
fn halted(state: &RunState, partitions: &[TopicPartition]) -> Vec<bool> {
    let cluster = &state.cluster;
    let is_halted = |partition: &Partition| cluster.why_not_readable(partition).is_some();
    partitions.iter().map(|id| cluster.existing(id).is_some_and(is_halted)).collect()
}

/// Whether halted partitions explain that a mirror waits. Each flag says whether one partition is
/// halted.
///
/// A resting mirror is exempted if all its `unread` partitions are halted. Any other mirror is
/// exempted if one of the `written` partitions is halted, or if all that it must `read` are.
fn explains_wait(unread: Option<&[bool]>, read: &[bool], written: &[bool]) -> bool {
    match unread {
        Some(unread) => !unread.contains(&false),
        None => written.contains(&true) || !read.contains(&false),
    }
}

/// The members that read each topic, by group and topic.
fn readers(variant: &Variant) -> BTreeMap<&str, BTreeMap<&str, Vec<&str>>> {
    let mut readers: BTreeMap<&str, BTreeMap<&str, Vec<&str>>> = BTreeMap::new();
    for workload in &variant.workloads {
        let Some(membership) = workload.membership() else { continue };
        for topic in workload.topics() {
            let topics = readers.entry(&membership.group).or_default();
            topics.entry(topic).or_default().push(workload.name());
        }
    }
    readers
}

#[cfg(test)]
mod tests {
    use super::explains_wait;

    #[test]
    fn a_halted_partition_exempts_only_a_mirror_that_waits_for_it() {
        assert!(explains_wait(Some(&[true]), &[true, false], &[false]));
        assert!(!explains_wait(Some(&[true, false]), &[true, false], &[true]));
        assert!(explains_wait(None, &[false, false], &[false, true]));
        assert!(explains_wait(None, &[true, true], &[false]));
        assert!(!explains_wait(None, &[true, false], &[false]));
    }
}
