//! Replays the trace for each partition: which records were committed, what each new leader held, and how each replica lost
//! records.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::observe::{
    BatchInfo, BrokerEvent, ControllerEvent, GroupEvent, LogEvent, LogStartReason, Observation, ReplicaEvent,
    ResponseEvent, TransactionEvent,
};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use faultline_scenario::disk::DiskAction;
use faultline_scenario::{Action, Fault};
use faultline_trace::{Gone, Phase, Replica, TraceEvent, TraceKind, at_base, covering, machine_of, range};
use faultline_world::Time;
use faultline_world::sim::DiskScope;

use super::Cause;
use super::disks::Disks;
use super::downgrades::Downgrade;
use super::proposals::Proposals;
use super::registrations::Registrations;
use super::resets::Resets;

/// What a leader committed by what its followers had before another one led, [from, to).
pub(super) struct DeafCommit {
    pub at: Time,
    pub from: Offset,
    pub to: Offset,
}

/// A log start that retention, or a client, moved.
pub(super) struct Expiry {
    pub at: Time,
    pub machine: String,
    pub to: Offset,
    pub reason: LogStartReason,
    /// What was left of the log.
    pub log_bytes: u64,
}

/// A leader was elected that lacks committed records, or records that a deposed one committed later.
pub(super) struct Loss {
    pub at: Time,
    pub epoch: LeaderEpoch,
    pub from: Offset,
    pub end: Offset,
    pub gone: Gone,
    /// The leader's disk has spoiled what it lacks, and nothing has read that at its start: its log goes on behind.
    pub is_unread: bool,
    pub cause: Option<Cause>,
}

impl Loss {
    pub fn covers(&self, offset: Offset) -> bool {
        self.from <= offset && offset < self.end
    }
}

/// What a leader no longer held when it took over, for a reason that excuses it, committed or not: a deposed leader that
/// has not heard of it may commit it yet, for this replica had confirmed it.
struct Forgotten {
    epoch: LeaderEpoch,
    from: Offset,
    end: Offset,
    gone: Gone,
    cause: Cause,
}

/// What a deposed leader committed that its successor did not hold any more, [from, end): by what that one had confirmed
/// before it lost it. It may lose it for good yet, if it leads again.
#[derive(Clone, Copy)]
struct Orphan {
    deposed: LeaderEpoch,
    from: Offset,
    end: Offset,
}

impl Forgotten {
    fn covers(&self, orphan: &Orphan) -> bool {
        orphan.deposed < self.epoch && self.from <= orphan.from && orphan.end <= self.end
    }

    fn loss(&self, at: Time, orphan: &Orphan) -> Loss {
        Loss {
            at,
            epoch: self.epoch,
            from: orphan.from,
            end: orphan.end,
            gone: self.gone,
            is_unread: false,
            cause: Some(self.cause),
        }
    }
}

/// A broker's successful answer to a produce request.
pub(super) struct Ack {
    pub at: Time,
    pub required_acks: i16,
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// What the broker held at `base_offset` then.
    pub batch: Option<BatchInfo>,
}

pub(super) struct Partition {
    pub leader: Option<String>,
    pub leader_epoch: LeaderEpoch,
    pub created_at: Option<Time>,
    /// With its topic. The rest is as it was then.
    pub deleted_at: Option<Time>,
    /// Its topic is not the first of its name.
    pub is_recreated: bool,
    /// The followers that gave it up, and what may excuse that.
    pub gave_up: BTreeMap<String, Cause>,
    /// When somebody took over as its leader, and when first somebody did whose disk does not keep what it has.
    pub led_at: Vec<Time>,
    pub led_spoiled_at: Option<Time>,
    /// It belongs to a transaction whose timeout waits for its coordinator's clock.
    pub awaits_clock: bool,
    /// When a group first gave it to others without who may have had it letting go of it.
    pub unclaimed_at: Option<Time>,
    /// The values that members have processed since.
    pub processed_unclaimed: BTreeSet<u64>,
    pub isr: Vec<String>,
    /// Who may lead if nobody in sync can: the ELR, and the last leader while there is none (KIP-966).
    pub eligible: Vec<String>,
    /// Why the controller does not know the last leader, while nobody leads.
    pub last_leader_unknown: Option<Cause>,
    /// Who led while everything was read once more; `None` before.
    pub final_leaders: Option<Vec<String>>,
    /// The brokers that should hold it.
    pub assigned: Vec<String>,
    pub replicas: BTreeMap<String, Replica>,
    committed: Vec<BatchInfo>,
    high_watermark: Offset,
    /// Every batch that was ever committed, and how many losses there had been before.
    pub ever_committed: BTreeMap<(i64, i32, u32), usize>,
    /// The epochs of the unclean elections that the configuration allows.
    unclean_epochs: Vec<LeaderEpoch>,
    /// When something happened before the leader of such an election had taken over, or on a broker that had not heard of it.
    pub unclean_views: BTreeSet<Time>,
    /// When such a leader took over although it was deposed already, and where its short log ended. Nothing is lost, but clients
    /// with old metadata believe it.
    pub late_cuts: Vec<(Time, Offset)>,
    /// Who was elected in which epoch, in their order.
    elections: Vec<(LeaderEpoch, String)>,
    /// Who leads, and has led since before another did, of which it has heard nothing.
    deaf: Option<String>,
    pub deaf_commits: Vec<DeafCommit>,
    pub losses: Vec<Loss>,
    forgotten: Vec<Forgotten>,
    orphans: Vec<Orphan>,
    /// The last leader that took over when it was the controller's.
    led: Option<(LeaderEpoch, String)>,
    /// When records were committed or promised that members of the ISR lacked, and all of these had lost power.
    pub impaired_members: BTreeSet<Time>,
    /// When members of the ISR lacked committed records, all of them for what their disks have spoiled or lost with power.
    pub spoiled_members: BTreeSet<Time>,
    /// When a replica's high watermark moved that had not heard of the leader of a legitimate loss, or of one that was
    /// elected uncleanly: a deposed leader goes on to commit what is in no other log.
    pub stale_views: BTreeSet<Time>,
    /// When a deposed leader committed or acknowledged what a leader that it had not heard of has lost legitimately.
    pub stale_promises: BTreeSet<Time>,
    /// When a replica's high watermark moved, or it served, whose disk does not keep what it has.
    pub spoiled_views: BTreeSet<Time>,
    /// Consumers were served from a disk that does not keep what it has.
    pub is_served_spoiled: bool,
    /// Consumers were served from a disk that lacks some of what was written to it.
    pub is_served_with_holes: bool,
    /// When a replica's high watermark moved, or it was elected, that has kept, where compaction has removed what was
    /// committed, what never was.
    pub kept_under_compaction: BTreeSet<Time>,
    pub proposals: Proposals,
    /// Impaired replicas that the controller has taken out of the ISR, of which their leader has not heard yet.
    counted_still: BTreeSet<String>,
    pub expiries: Vec<Expiry>,
    /// Up to where retention or a client has deleted records.
    pub expired_to: Offset,
    /// The highest log start that a leader had.
    pub led_from: Offset,
    /// Offsets of batches that some replica's compaction removed or rewrote: from, to (exclusive), apart from each other.
    pub compacted: BTreeMap<Offset, Offset>,
    pub resets: Resets,
    pub acks: Vec<Ack>,
    /// Of idempotent batches, by their CRCs.
    producer_ids: BTreeMap<u32, i64>,
    /// The producers whose transactions a leader has ended, by the CRC of the marker.
    markers: BTreeMap<u32, i64>,
    /// The CRCs of batches whose transaction a leader has aborted.
    aborted: BTreeSet<u32>,
    /// Producers that some replica forgot after `producer.id.expiration.ms`.
    forgotten_producers: BTreeSet<i64>,
    /// A replica loaded its log after records had been deleted, and may know less about producers since.
    has_restarted_after_deletion: bool,
    /// A replica loaded its log. Of each producer it knows only the last batch since (`ProducerStateManager.writeSnapshot`).
    has_restarted: bool,
    /// When each replica last recovered its log, and from which offset on it checked every CRC at least.
    recovered: BTreeMap<String, (Time, Offset)>,
    /// The batches that carried each value, from whichever producer: their CRC, and which of their records it was.
    sent: BTreeMap<u64, Vec<(u32, usize)>>,
    sent_batches: BTreeSet<u32>,
}

impl Default for Partition {
    fn default() -> Self {
        Partition {
            leader: None,
            leader_epoch: LeaderEpoch::NONE,
            created_at: None,
            deleted_at: None,
            is_recreated: false,
            gave_up: BTreeMap::new(),
            led_at: Vec::new(),
            led_spoiled_at: None,
            awaits_clock: false,
            unclaimed_at: None,
            processed_unclaimed: BTreeSet::new(),
            isr: Vec::new(),
            eligible: Vec::new(),
            last_leader_unknown: None,
            final_leaders: None,
            assigned: Vec::new(),
            replicas: BTreeMap::new(),
            committed: Vec::new(),
            high_watermark: Offset::ZERO,
            ever_committed: BTreeMap::new(),
            unclean_epochs: Vec::new(),
            unclean_views: BTreeSet::new(),
            late_cuts: Vec::new(),
            elections: Vec::new(),
            deaf: None,
            deaf_commits: Vec::new(),
            losses: Vec::new(),
            forgotten: Vec::new(),
            orphans: Vec::new(),
            led: None,
            impaired_members: BTreeSet::new(),
            spoiled_members: BTreeSet::new(),
            stale_views: BTreeSet::new(),
            stale_promises: BTreeSet::new(),
            spoiled_views: BTreeSet::new(),
            is_served_spoiled: false,
            is_served_with_holes: false,
            kept_under_compaction: BTreeSet::new(),
            proposals: Proposals::default(),
            counted_still: BTreeSet::new(),
            expiries: Vec::new(),
            expired_to: Offset::ZERO,
            led_from: Offset::ZERO,
            compacted: BTreeMap::new(),
            resets: Resets::default(),
            acks: Vec::new(),
            producer_ids: BTreeMap::new(),
            markers: BTreeMap::new(),
            aborted: BTreeSet::new(),
            forgotten_producers: BTreeSet::new(),
            has_restarted_after_deletion: false,
            has_restarted: false,
            recovered: BTreeMap::new(),
            sent: BTreeMap::new(),
            sent_batches: BTreeSet::new(),
        }
    }
}

/// What tells a batch from every other of its partition.
pub(super) fn identity(batch: &BatchInfo) -> (i64, i32, u32) {
    (batch.base_offset.0, batch.leader_epoch.0, batch.crc)
}

/// One process of a client.
pub(super) struct ClientProcess {
    pub started_at: Time,
    /// When it first joined its group, and the generation that it joined last.
    pub joined: Option<(Time, i32)>,
    /// When it last came back into a generation that it was in, under another id.
    pub rejoined_at: Option<Time>,
}

impl ClientProcess {
    fn joined(&mut self, at: Time, generation: i32) {
        match &mut self.joined {
            None => self.joined = Some((at, generation)),
            Some((_, known)) if *known == generation => self.rejoined_at = Some(at),
            Some((_, known)) => *known = generation,
        }
    }
}

#[derive(Default)]
pub(super) struct Replay {
    pub partitions: BTreeMap<TopicPartition, Partition>,
    pub disks: Disks,
    pub registrations: Registrations,
    /// Each client's, one after the other.
    pub processes: BTreeMap<String, Vec<ClientProcess>>,
    /// Topics exist, and every broker knows them.
    pub workloads_began: Option<Time>,
    pub downgrades: Vec<Downgrade>,
    /// Groups whose coordinator's clock was behind their last target assignment.
    pub awaiting_clock: BTreeSet<String>,
    /// Machines that a fault gave an empty disk.
    replaced_disks: BTreeSet<String>,
    has_deleted_topics: bool,
}

impl Replay {
    /// `may_elect_uncleanly`: whether a partition's configuration allows it; where it does not, an unclean election
    /// excuses nothing.
    pub fn of(trace: &[TraceEvent], faults: &[Fault], may_elect_uncleanly: &dyn Fn(&TopicPartition) -> bool) -> Replay {
        let mut replay = Replay::default();
        for event in trace {
            match &event.what {
                TraceKind::Observed(observation) => {
                    replay.observe(event.at, &event.machine, observation, may_elect_uncleanly);
                }
                TraceKind::Started => replay.registrations.started(&event.machine),
                TraceKind::Stopped { power_lost } => replay.stopped(&event.machine, *power_lost),
                TraceKind::Phase(Phase::Workload) => replay.workloads_began = Some(event.at),
                TraceKind::Phase(Phase::FinalRead) => {
                    replay.partitions.values_mut().for_each(Partition::begin_final_read);
                }
                TraceKind::FaultStarted { index, targets } => {
                    if let Some(fault) = faults.get(*index) {
                        replay.disks.begin(event.at, &fault.action, targets);
                        replay.replace_disks(&fault.action, targets);
                    }
                }
                TraceKind::BatchSent { partition, crc, values, .. } => {
                    if let Some(partition) = TopicPartition::parse(partition) {
                        replay.partition(&partition).sent(*crc, values);
                    }
                }
                TraceKind::PositionReset { partition, from, to, reason } => {
                    if let Some(partition) = TopicPartition::parse(partition) {
                        let partition = replay.partition(&partition);
                        let led_from = partition.led_from;
                        let moved = (Offset(*from), Offset(*to));
                        partition.resets.note(event.at, &event.machine, moved, *reason, led_from);
                    }
                }
                TraceKind::Process { .. } => {
                    let process = ClientProcess { started_at: event.at, joined: None, rejoined_at: None };
                    replay.processes.entry(event.machine.to_string()).or_default().push(process);
                }
                TraceKind::Joined { generation } => {
                    let process =
                        replay.processes.get_mut(event.machine.as_str()).and_then(|processes| processes.last_mut());
                    if let Some(process) = process {
                        process.joined(event.at, *generation);
                    }
                }
                TraceKind::Processed { partition, value, .. } => {
                    let of = TopicPartition::parse(partition).and_then(|of| replay.partitions.get_mut(&of));
                    if let Some(of) = of.filter(|of| of.unclaimed_at.is_some()) {
                        of.processed_unclaimed.extend(*value);
                    }
                }
                TraceKind::Sent { .. }
                | TraceKind::Unfinished { .. }
                | TraceKind::Committed { .. }
                | TraceKind::BatchRetried { .. }
                | TraceKind::Transaction { .. }
                | TraceKind::ReadFailed { .. }
                | TraceKind::Violated { .. }
                | TraceKind::Acked { .. }
                | TraceKind::Failed { .. }
                | TraceKind::Unknown { .. }
                | TraceKind::FaultHit { .. }
                | TraceKind::FaultEnded { .. }
                | TraceKind::Phase(Phase::Healed | Phase::Done) => {}
            }
        }
        replay
    }

    fn observe(
        &mut self,
        at: Time,
        machine: &str,
        observation: &Observation,
        may_elect_uncleanly: &dyn Fn(&TopicPartition) -> bool,
    ) {
        let is_deleted = |of: TopicPartition| self.partitions.get(&of).is_some_and(|of| of.deleted_at.is_some());
        if self.has_deleted_topics && observation.partition().is_some_and(is_deleted) {
            return;
        }
        if let Some(partition) = observation.partition().and_then(|of| self.partitions.get_mut(&of)) {
            partition.note_unclean_view(at, machine);
        }
        match observation {
            Observation::Controller(ControllerEvent::PartitionDeleted { partition, .. }) => {
                self.has_deleted_topics = true;
                self.partition(partition).deleted_at = Some(at);
            }
            Observation::Log(partition, event) => self.log_changed(at, machine, partition, event),
            Observation::Replica(partition, ReplicaEvent::HighWatermark { offset, as_leader, .. }) => {
                let partition = self.partitions.entry(*partition).or_default();
                partition.note_stale_view(at, machine);
                if self.disks.is_spoiled(machine) {
                    partition.spoiled_views.insert(at);
                }
                if partition.uncommitted_under_compaction(machine, *offset).is_some() {
                    partition.kept_under_compaction.insert(at);
                }
                if *as_leader {
                    partition.advance(at, machine, *offset, &self.disks);
                }
            }
            Observation::Replica(partition, ReplicaEvent::BecameFollower { leader_epoch, log_end, .. }) => {
                self.replica(partition, machine).begin(*leader_epoch, false, *log_end);
            }
            Observation::Replica(partition, ReplicaEvent::BecameLeader { leader_epoch, log_end, .. }) => {
                self.partition(partition).note_deaf(machine, *leader_epoch);
                let is_spoiled = self.disks.is_spoiled(machine);
                let led = self.partition(partition);
                led.led_at.push(at);
                if is_spoiled {
                    led.led_spoiled_at.get_or_insert(at);
                }
                self.replica(partition, machine).begin(*leader_epoch, true, *log_end);
                let (keeps_flushed, keeps_all) = (self.disks.keeps_flushed(machine), self.disks.keeps_all(machine));
                let is_replaced = self.replaced_disks.contains(machine);
                self.partition(partition).became_leader(
                    at,
                    machine,
                    *leader_epoch,
                    *log_end,
                    (keeps_flushed, keeps_all, is_replaced),
                );
            }
            Observation::Controller(ControllerEvent::PartitionChanged {
                partition,
                leader,
                leader_epoch,
                isr,
                replicas,
                elr,
                last_known_leader,
                unclean,
                ..
            }) => {
                let unclean = *unclean && may_elect_uncleanly(partition);
                let is_recreated = partition.nth > 1;
                let partition = self.partitions.entry(*partition).or_default();
                partition.is_recreated = is_recreated;
                partition.created_at.get_or_insert(at);
                partition.assigned = replicas.iter().copied().map(machine_of).collect();
                partition.proposals.changed(at, *leader_epoch, isr);
                partition.eligible = elr.iter().chain(last_known_leader).copied().map(machine_of).collect();
                // Only without eligible leader replicas does a partition without a leader keep its ISR.
                if partition.leader.is_none() && !partition.isr.is_empty() && isr.is_empty() {
                    partition.last_leader_unknown = Some(Cause::ElrEnabledLate);
                }
                partition.last_leader_unknown.take_if(|_| *leader != BrokerId::NONE);
                partition.changed(at, *leader, *leader_epoch, isr, &self.disks);
                if unclean {
                    partition.unclean_epochs.push(*leader_epoch);
                    partition.unclean_views.insert(at);
                }
            }
            Observation::Controller(ControllerEvent::ElrCleared { partition }) => {
                let partition = self.partition(partition);
                partition.eligible.clear();
                partition.last_leader_unknown = partition.leader.is_none().then_some(Cause::ElrCleared);
            }
            Observation::Group(_, GroupEvent::Unclaimed { partition, .. }) => {
                self.partition(partition).unclaimed_at.get_or_insert(at);
            }
            Observation::Replica(partition, ReplicaEvent::BeyondSegment) => {
                self.partition(partition).gave_up.insert(machine.to_owned(), Cause::GrownByCleaning);
            }
            Observation::Replica(partition, ReplicaEvent::BeforeLogEnd) => {
                self.partition(partition).gave_up.insert(machine.to_owned(), Cause::BeginsWithinBatch);
            }
            Observation::Group(group, GroupEvent::Downgraded { generation }) => {
                self.downgrades.push(Downgrade { at, group: group.clone(), generation: *generation });
            }
            Observation::Transaction(_, TransactionEvent::AwaitsClock { partitions }) => {
                partitions.iter().for_each(|partition| self.partition(partition).awaits_clock = true);
            }
            Observation::Group(group, GroupEvent::AssignmentAwaitsClock) => {
                self.awaiting_clock.insert(group.clone());
            }
            Observation::Response(
                partition,
                ResponseEvent::Acknowledged { required_acks, base_offset, last_offset },
            ) => {
                let replica = self.replica(partition, machine);
                let (leader_epoch, holds) =
                    (replica.epoch.unwrap_or(LeaderEpoch::NONE), covering(&replica.batches, *base_offset));
                let partition = self.partition(partition);
                partition.note_short_members(at, *last_offset + 1);
                partition.note_stale_promise(at, leader_epoch, *base_offset, *last_offset + 1);
                partition.acks.push(Ack {
                    at,
                    required_acks: *required_acks,
                    base_offset: *base_offset,
                    last_offset: *last_offset,
                    leader_epoch,
                    batch: holds,
                });
            }
            // How far it served is read from the bytes that it served.
            Observation::Response(partition, ResponseEvent::Served { .. }) if self.disks.is_spoiled(machine) => {
                let has_holes = self.disks.has_holes(machine);
                let partition = self.partition(partition);
                partition.spoiled_views.insert(at);
                partition.is_served_spoiled = true;
                partition.is_served_with_holes |= has_holes;
            }
            Observation::Broker(BrokerEvent::Registered { broker_epoch }) => {
                self.registrations.registered(machine, *broker_epoch)
            }
            Observation::Controller(ControllerEvent::Unregistered { broker }) => self.registrations.removed(*broker),
            Observation::Controller(ControllerEvent::Fenced { broker, broker_epoch, fenced }) => {
                if self.registrations.fenced(*broker, *broker_epoch, *fenced) {
                    self.registered_anew(&machine_of(*broker));
                }
            }
            Observation::Replica(partition, ReplicaEvent::IsrView { isr, maximal_isr, pending, refused }) => {
                let partition = self.partition(partition);
                partition.proposals.viewed(at, isr, maximal_isr, (*pending, *refused));
                if partition.leader.as_deref() == Some(machine) {
                    partition.counted_still.retain(|member| maximal_isr.iter().any(|id| machine_of(*id) == *member));
                }
            }
            Observation::Response(..)
            | Observation::Group(
                _,
                GroupEvent::Deleted
                | GroupEvent::UnawaitedSync
                | GroupEvent::RefusedJoin
                | GroupEvent::ExpiredEarly
                | GroupEvent::OffsetExpired { .. },
            )
            | Observation::Transaction(..)
            | Observation::Quorum(_)
            | Observation::Broker(BrokerEvent::LogDirFailed { .. } | BrokerEvent::CleanShutdown) => {}
        }
    }

    fn log_changed(&mut self, at: Time, machine: &str, name: &TopicPartition, event: &LogEvent) {
        let may_lose = !self.disks.keeps_all(machine);
        let partition = self.partitions.entry(*name).or_default();
        let deleted_to = partition.deleted_to();
        let replica = partition.replicas.entry(machine.to_owned()).or_default();
        let mut changed = Vec::new();
        if let LogEvent::Compacted { from, to, batches, .. } = event {
            let old = replica.batches.iter().filter(|old| old.last_offset >= *from && old.base_offset < *to);
            changed.extend(old.filter(|old| !batches.contains(old)).map(|old| (old.base_offset, old.last_offset + 1)));
        }
        let flushed = replica.flushed();
        replica.apply(event, deleted_to);
        if replica.leads {
            partition.led_from = partition.led_from.max(replica.log_start());
        }
        match event {
            // However it came to a stop.
            LogEvent::Loaded { clean, batches, .. } => {
                partition.has_restarted |= !batches.is_empty();
                if !clean {
                    partition.recovered.insert(machine.to_owned(), (at, flushed));
                }
                partition.note_restart(machine, may_lose);
                partition.has_restarted_after_deletion |= deleted_to > Offset::ZERO;
            }
            LogEvent::StartMoved { to, reason, log_bytes, .. } => match reason {
                LogStartReason::RetentionTime | LogStartReason::RetentionSize | LogStartReason::DeleteRecords => {
                    partition.expiries.push(Expiry {
                        at,
                        machine: machine.to_owned(),
                        to: *to,
                        reason: *reason,
                        log_bytes: *log_bytes,
                    });
                    partition.expired_to = partition.expired_to.max(*to);
                }
                // A follower that begins again with an empty log knows no producer (`truncateFullyAndStartAt`).
                LogStartReason::Leader => partition.has_restarted_after_deletion |= *log_bytes == 0,
            },
            LogEvent::Compacted { .. } => {
                changed.into_iter().for_each(|(from, to)| partition.note_compacted(from, to));
            }
            LogEvent::Appended { batches, sequences: Some(sequences), .. } => {
                partition.producer_ids.extend(batches.iter().map(|batch| (batch.crc, sequences.producer_id)));
            }
            LogEvent::TransactionEnded { offset, producer_id, is_commit } => {
                partition.ended(machine, *offset, *producer_id, *is_commit);
            }
            LogEvent::ProducersExpired { producer_ids } => partition.forgotten_producers.extend(producer_ids),
            LogEvent::OfTopic { .. }
            | LogEvent::Appended { sequences: None, .. }
            | LogEvent::Truncated { .. }
            | LogEvent::Flushed { .. } => {}
        }
    }

    /// A machine with an empty disk holds nothing from that moment; of one log directory among several it is heard when
    /// the replica starts over.
    fn replace_disks(&mut self, action: &Action, machines: &[String]) {
        let Action::Disk { what: DiskAction::Replace, on: DiskScope { log_dir: None, .. } } = action else { return };
        self.replaced_disks.extend(machines.iter().cloned());
        for partition in self.existing() {
            for machine in machines {
                if let Some(replica) = partition.replicas.get_mut(machine) {
                    replica.remove_from(Offset::ZERO, Gone::FlushedAndLost);
                }
            }
        }
    }

    /// The controller knows that what it knew of the broker is over.
    fn registered_anew(&mut self, machine: &str) {
        for partition in self.partitions.values_mut() {
            if let Some(replica) = partition.replicas.get_mut(machine) {
                replica.loss_is_unheard = false;
            }
        }
    }

    fn stopped(&mut self, machine: &str, power_lost: bool) {
        self.disks.stopped(machine, power_lost);
        let may_lose = power_lost || !self.disks.keeps_all(machine);
        for partition in self.existing() {
            let may_lead = partition.may_lead(machine);
            if let Some(replica) = partition.replicas.get_mut(machine) {
                replica.power_lost |= power_lost;
                replica.loss_is_unheard |= power_lost;
                replica.impaired |= may_lose && may_lead;
            }
        }
    }

    /// The partitions of topics that exist. The log of a deleted topic has nothing left to lose.
    fn existing(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.partitions.values_mut().filter(|partition| partition.deleted_at.is_none())
    }

    fn partition(&mut self, partition: &TopicPartition) -> &mut Partition {
        self.partitions.entry(*partition).or_default()
    }

    fn replica(&mut self, partition: &TopicPartition, machine: &str) -> &mut Replica {
        self.partition(partition).replicas.entry(machine.to_owned()).or_default()
    }
}

impl Partition {
    fn sent(&mut self, crc: u32, values: &[u64]) {
        // An attempt more of a batch that was sent before.
        if self.sent_batches.insert(crc) {
            values.iter().enumerate().for_each(|(n, value)| self.sent.entry(*value).or_default().push((crc, n)));
        }
    }

    /// Whether a batch may be one that has `value` at `offset`. A broker that recompresses, or stamps records with its own
    /// time, keeps a batch that nobody sent: that may be anybody's.
    pub fn may_have(&self, batch: &BatchInfo, offset: Offset, value: u64) -> bool {
        let is_it =
            |(crc, n): &(u32, usize)| *crc == batch.crc && i64::try_from(*n) == Ok(offset.0 - batch.base_offset.0);
        self.sent.get(&value).is_some_and(|batches| batches.iter().any(is_it))
            || !self.sent_batches.contains(&batch.crc)
    }

    /// Whether a replica has checked what it holds at an offset since its disk was last spoiled.
    pub fn was_recovered(&self, machine: &str, offset: Offset, disks: &Disks) -> bool {
        let recovered = self.recovered.get(machine);
        recovered.is_some_and(|(at, from)| disks.spoiled_at(machine) < *at && *from <= offset)
    }

    /// Whether a leader may know less of a producer's latest batches than it appended.
    pub fn has_restarted(&self) -> bool {
        self.has_restarted
    }

    /// Whether a leader may have forgotten a producer, and accepted any sequence from it since.
    pub fn may_have_forgotten_producers(&self) -> bool {
        self.has_restarted_after_deletion || self.is_recreated || !self.forgotten_producers.is_empty()
    }

    /// Whether some leader may not have known the producer of this value any more when it appended it again.
    pub fn may_have_forgotten_producer(&self, value: u64) -> bool {
        let batches = self.sent.get(&value).into_iter().flatten();
        let mut ids = batches.filter_map(|(crc, _)| self.producer_ids.get(crc));
        self.has_restarted_after_deletion || ids.any(|id| self.forgotten_producers.contains(id))
    }

    /// The highest log start that retention or a client has made on any replica.
    pub fn deleted_to(&self) -> Offset {
        self.expiries.iter().map(|expiry| expiry.to).max().unwrap_or(Offset::ZERO)
    }

    fn changed(&mut self, at: Time, leader: BrokerId, epoch: LeaderEpoch, isr: &[BrokerId], disks: &Disks) {
        self.leader = (leader != BrokerId::NONE).then(|| machine_of(leader));
        self.leader_epoch = epoch;
        if let Some(leader) = self.leader.as_ref().filter(|_| epoch > self.elected_epoch()) {
            self.elections.push((epoch, leader.clone()));
        }
        let isr: Vec<String> = isr.iter().copied().map(machine_of).collect();
        for (machine, replica) in &mut self.replicas {
            let may_lead = isr.contains(machine) || self.eligible.contains(machine);
            replica.impaired |= replica.loss_is_unheard && may_lead;
            if replica.impaired && !may_lead {
                replica.impaired = false;
                self.counted_still.insert(machine.clone());
            }
        }
        self.isr = isr;
        self.note_final_leader();
        self.note_short_members(at, self.high_watermark);
        self.note_spoiled_members(at, Offset::ZERO, disks);
    }

    /// In sync, or eligible.
    fn may_lead(&self, machine: &str) -> bool {
        self.isr.iter().chain(&self.eligible).any(|candidate| candidate == machine)
    }

    /// The last epoch that had a leader. One without deposes nobody who has not heard of it yet.
    fn elected_epoch(&self) -> LeaderEpoch {
        self.elections.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    fn begin_final_read(&mut self) {
        self.final_leaders = Some(Vec::new());
        self.note_final_leader();
    }

    fn note_final_leader(&mut self) {
        if let (Some(leaders), Some(leader)) = (&mut self.final_leaders, &self.leader) {
            leaders.push(leader.clone());
        }
    }

    /// What the leader holds at an offset.
    pub fn at_leader(&self, offset: Offset) -> Option<BatchInfo> {
        let leader = self.leader.as_ref().and_then(|leader| self.replicas.get(leader))?;
        covering(&leader.batches, offset)
    }

    /// A leader has written the marker that ends a producer's transaction: everything since the marker before belongs to it.
    fn ended(&mut self, machine: &str, at: Offset, producer_id: i64, is_commit: bool) {
        let Some(leader) = self.replicas.get(machine) else { return };
        let mut before = leader.batches.iter().rev().skip_while(|batch| batch.base_offset > at);
        let Some(marker) = before.next() else { return };
        if !is_commit {
            let of_it = before.take_while(|batch| self.markers.get(&batch.crc) != Some(&producer_id));
            let of_producer = of_it.filter(|batch| self.producer_ids.get(&batch.crc) == Some(&producer_id));
            self.aborted.extend(of_producer.map(|batch| batch.crc));
        }
        self.markers.insert(marker.crc, producer_id);
    }

    /// Whether the leader holds a record at an offset whose transaction was aborted.
    pub fn is_aborted(&self, offset: Offset) -> bool {
        self.at_leader(offset).is_some_and(|batch| self.aborted.contains(&batch.crc))
    }

    /// Whether the leader holds the batch of an acknowledgement, above its high watermark.
    pub fn is_uncommitted(&self, ack: &Ack) -> bool {
        let leader = self.leader.as_ref().and_then(|leader| self.replicas.get(leader));
        let is_held = leader.zip(ack.batch).is_some_and(|(leader, batch)| leader.has(&batch));
        is_held && ack.last_offset >= self.high_watermark
    }

    fn note_restart(&mut self, machine: &str, may_lose: bool) {
        let may_lead = self.may_lead(machine);
        if let Some(replica) = self.replicas.get_mut(machine) {
            replica.impaired |= may_lose && may_lead;
        }
    }

    /// The first offset below `end` at which the replica holds an uncommitted record, while compaction has removed the
    /// committed one.
    fn uncommitted_under_compaction(&self, machine: &str, end: Offset) -> Option<Offset> {
        // What compaction has rewritten has another CRC, and may begin later.
        let is_committed = |batch: &BatchInfo| {
            let at = self.committed.partition_point(|known| known.last_offset < batch.last_offset);
            self.committed
                .get(at)
                .is_some_and(|known| known.last_offset == batch.last_offset && known.leader_epoch == batch.leader_epoch)
        };
        let replica = self.replicas.get(machine).filter(|_| !self.compacted.is_empty())?;
        let mut below = replica.batches.iter().take_while(|batch| batch.base_offset < end);
        below.find(|batch| self.is_compacted(batch.base_offset) && !is_committed(batch)).map(|batch| batch.base_offset)
    }

    /// The epoch of the last unclean election.
    fn unclean_epoch(&self) -> LeaderEpoch {
        self.unclean_epochs.last().copied().unwrap_or(LeaderEpoch::NONE)
    }

    /// No leader has taken over since the last unclean election, so it is open what that loses.
    fn awaits_unclean_leader(&self) -> bool {
        self.led.as_ref().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch) < self.unclean_epoch()
    }

    /// Whether the first other broker that led after the leader of `epoch` was elected uncleanly.
    pub fn is_succeeded_uncleanly(&self, epoch: LeaderEpoch) -> bool {
        let (before, after) = self.elections.split_at(self.elections.partition_point(|(of, _)| *of <= epoch));
        let next = after.iter().find(|(_, leader)| before.last().is_none_or(|(_, last)| last != leader));
        next.is_some_and(|(next, _)| self.unclean_epochs.contains(next))
    }

    fn note_unclean_view(&mut self, at: Time, machine: &str) {
        let is_deposed = |replica: &Replica| replica.leads && replica.epoch < Some(self.unclean_epoch());
        let is_stale = || self.awaits_unclean_leader() || self.replicas.get(machine).is_some_and(is_deposed);
        if !self.unclean_epochs.is_empty() && is_stale() {
            self.unclean_views.insert(at);
        }
    }

    fn note_stale_view(&mut self, at: Time, machine: &str) {
        let Some(epoch) = self.replicas.get(machine).and_then(|replica| replica.epoch) else { return };
        let is_lost = |loss: &Loss| loss.cause.is_some() && epoch < loss.epoch;
        if epoch < self.unclean_epoch() || self.losses.iter().any(is_lost) {
            self.stale_views.insert(at);
        }
    }

    fn note_stale_promise(&mut self, at: Time, epoch: LeaderEpoch, from: Offset, end: Offset) {
        let covers = |loss: &Loss| epoch < loss.epoch && loss.from <= from && end <= loss.end;
        if self.losses.iter().any(|loss| loss.cause.is_some() && covers(loss)) {
            self.stale_promises.insert(at);
        } else {
            // What it had not committed when its successor took over, and that has gone on since.
            self.lose_again(at, &Orphan { deposed: epoch, from, end });
        }
    }

    fn advance(&mut self, at: Time, machine: &str, offset: Offset, disks: &Disks) {
        if offset <= self.high_watermark {
            return;
        }
        let before = self.high_watermark;
        let Some(leader) = self.replicas.get(machine) else { return };
        let mut in_sync = self.isr.iter().filter_map(|member| self.replicas.get(member));
        if self.deaf.as_deref() == Some(machine) && in_sync.any(|replica| replica.sure_end() < offset) {
            self.deaf_commits.push(DeafCommit { at, from: before, to: offset });
        }
        // A batch across the high watermark is there already.
        let known_to = self.committed.last().map_or(before, |last| before.max(last.last_offset + 1));
        let news = range(&leader.batches, known_to, offset).to_vec();
        self.ever_committed.extend(news.iter().map(|batch| (identity(batch), self.losses.len())));
        let lacks = self.lacked_by_successor(leader, &news, offset);
        self.committed.extend(news.iter().take_while(|batch| lacks.is_none_or(|from| batch.base_offset < from)));
        self.high_watermark = lacks.unwrap_or(offset);
        if let (Some(from), Some(deposed)) = (lacks, leader.epoch) {
            let orphan = Orphan { deposed, from, end: offset };
            if !self.lose_again(at, &orphan) {
                self.orphans.push(orphan);
            }
        }
        self.note_short_members(at, offset);
        self.note_spoiled_members(at, before, disks);
    }

    /// It begins to lead in `epoch`: has another led since it began to lead, and it led all the time?
    fn note_deaf(&mut self, machine: &str, epoch: LeaderEpoch) {
        let before = self.replicas.get(machine).filter(|replica| replica.leads).and_then(|replica| replica.epoch);
        let has_led = |other: &(LeaderEpoch, String)| {
            before.is_some_and(|before| before < other.0) && other.0 < epoch && other.1 != machine
        };
        self.deaf = self.elections.iter().any(has_led).then(|| machine.to_owned());
    }

    /// The offset from which the successor of `leader` lacks what `leader` commits up to `end`: the first of `news`, or what
    /// `leader` has deleted itself.
    fn lacked_by_successor(&self, leader: &Replica, news: &[BatchInfo], end: Offset) -> Option<Offset> {
        let is_deposed = |led: &LeaderEpoch| leader.epoch.is_some_and(|epoch| epoch < *led);
        let (_, successor) = self.led.as_ref().filter(|(led, _)| is_deposed(led))?;
        let successor = self.replicas.get(successor)?;
        let lacks = news.iter().find(|batch| !successor.has(batch) && !self.may_be_missing(batch));
        let is_short = (successor.log_end() < end).then(|| successor.log_end());
        let lacks = lacks.map(|batch| batch.base_offset).into_iter().chain(is_short).min();
        lacks.map(|from| from.max(self.high_watermark))
    }

    /// A deposed leader has committed, or promised, what a later one had lost before it took over. Whether one had.
    fn lose_again(&mut self, at: Time, orphan: &Orphan) -> bool {
        let Some(lost) = self.forgotten.iter().find(|lost| lost.covers(orphan)) else { return false };
        self.losses.push(lost.loss(at, orphan));
        self.stale_promises.insert(at);
        true
    }

    /// Members of the ISR that should hold everything below `offset`.
    fn note_short_members(&mut self, at: Time, offset: Offset) {
        let is_short = |member: &&String| self.replicas.get(*member).is_some_and(|replica| replica.sure_end() < offset);
        let mut short = self.isr.iter().filter(is_short).peekable();
        let is_counted_still = self.counted_still.iter().any(|member| is_short(&member));
        if (is_counted_still || short.peek().is_some()) && short.all(|member| self.replicas[member].impaired) {
            self.impaired_members.insert(at);
        }
    }

    /// Members of the ISR that lack batches which were committed at `from` or later. Nothing below the recovery point is
    /// read at a start, and only the end of a log decides who may join.
    fn note_spoiled_members(&mut self, at: Time, from: Offset, disks: &Disks) {
        let expected = range(&self.committed, from, self.high_watermark);
        let is_excused = |member: &String| {
            let replica = self.replicas.get(member)?;
            let lacks = expected.iter().find(|batch| !replica.has(batch) && !self.may_be_missing(batch))?;
            // Its first records may have expired before.
            let was_read = match replica.gone(lacks.last_offset) {
                Gone::PowerLoss | Gone::FlushedAndLost | Gone::Restart => false,
                Gone::NeverHad | Gone::Truncated(_) | Gone::Expired | Gone::TopicDeleted => true,
            };
            Some(replica.impaired || (!was_read && disks.is_spoiled(member)))
        };
        let mut lacking = self.isr.iter().filter_map(is_excused).peekable();
        if lacking.peek().is_some() && lacking.all(|is_excused| is_excused) {
            self.spoiled_members.insert(at);
        }
    }

    /// `keeps_flushed`, `keeps_all`: what the leader's disk can be trusted with. `is_replaced`: it is another disk.
    fn became_leader(
        &mut self,
        at: Time,
        machine: &str,
        epoch: LeaderEpoch,
        log_end: Offset,
        (keeps_flushed, keeps_all, is_replaced): (bool, bool, bool),
    ) {
        if epoch < self.elected_epoch() && log_end < self.high_watermark && self.unclean_epochs.contains(&epoch) {
            self.late_cuts.push((at, log_end));
        }
        let Some(leader) = self.replicas.get(machine).filter(|_| epoch >= self.elected_epoch()) else { return };
        let is_unclean = self.awaits_unclean_leader();
        self.led = Some((epoch, machine.to_owned()));
        self.led_from = self.led_from.max(leader.log_start());
        // Compaction leaves holes, but never moves where a log ends.
        let is_short = (log_end < self.high_watermark).then_some(log_end);
        let missing = self.missing(leader).next().map(|batch| batch.base_offset);
        let lacks = missing.into_iter().chain(is_short).min();
        let from = lacks.unwrap_or_else(|| leader.log_end());
        let (gone, gone_to) = leader.gone_to(from);
        // It may be fenced again before it hears of its election, which empties the ISR.
        let is_last = leader.impaired && self.isr.iter().all(|member| member == machine);
        // After an orderly stop nothing is read again, and never what lies below the recovery point: a replica may join
        // the ISR with a log that it cannot read.
        let is_unread = match gone {
            Gone::Restart => !keeps_all,
            Gone::FlushedAndLost => !keeps_flushed && from < leader.log_end(),
            Gone::NeverHad | Gone::Truncated(_) | Gone::PowerLoss | Gone::Expired | Gone::TopicDeleted => false,
        };
        let is_of_its_disk = match gone {
            Gone::PowerLoss => true,
            Gone::FlushedAndLost => !keeps_flushed,
            Gone::Restart => is_unread,
            Gone::NeverHad | Gone::Truncated(_) | Gone::Expired | Gone::TopicDeleted => false,
        };
        let begins_behind =
            is_short.is_none() && self.missing(leader).all(|batch| batch.last_offset.0 < leader.begun_anew_at);
        let is_deaf_commit = self.deaf_commits.iter().any(|commit| commit.from <= from && from < commit.to);
        let cause = if is_unclean {
            Some(Cause::UncleanElection)
        } else if is_deaf_commit {
            Some(Cause::MissedDeposition)
        } else if is_last && is_of_its_disk && is_replaced {
            Some(Cause::DiskReplaced)
        } else if is_last && is_of_its_disk {
            Some(Cause::LastReplicaLostPower)
        } else if is_unread {
            Some(Cause::UntrustedDisk)
        } else if lacks.is_some() && begins_behind {
            Some(Cause::BegunAnew)
        } else {
            None
        };
        if let Some(cause) = cause {
            // A leader from outside the ISR has confirmed nothing, so a deposed one may commit any record without it.
            let end = if is_unclean { Offset(i64::MAX) } else { gone_to };
            let lost = Forgotten { epoch, from, end, gone, cause };
            let orphans = self.orphans.extract_if(.., |orphan| lost.covers(orphan));
            self.losses.extend(orphans.map(|orphan| lost.loss(at, &orphan)));
            self.forgotten.push(lost);
        }
        if lacks.is_none() {
            // A leader before it had lost records from the middle of its log; this one has them still.
            let held = range(&leader.batches, Offset::ZERO, self.high_watermark).iter();
            let more = held.filter(|batch| at_base(&self.committed, batch.base_offset).is_none());
            let more: Vec<BatchInfo> = more.copied().collect();
            // It keeps what never was committed where compaction has hidden that their logs part.
            if self.uncommitted_under_compaction(machine, self.high_watermark).is_some() {
                self.kept_under_compaction.insert(at);
            }
            if !more.is_empty() {
                self.committed.extend(more);
                self.committed.sort_by_key(|batch| batch.base_offset);
            }
            return;
        }
        // Its log may have diverged earlier, where compaction has removed the committed records.
        let from = if is_unclean { self.uncommitted_under_compaction(machine, from).unwrap_or(from) } else { from };
        let keep = self.committed.partition_point(|batch| batch.last_offset < from);
        // It has what lies above.
        let end = if begins_behind { Offset(leader.begun_anew_at) } else { self.high_watermark };
        self.losses.push(Loss { at, epoch, from, end, gone, is_unread, cause });
        self.committed.truncate(keep);
        self.high_watermark = from;
        self.expired_to = self.expired_to.min(from);
    }

    /// No leader has begun without it since it was committed.
    pub fn is_committed(&self, batch: &BatchInfo) -> bool {
        at_base(&self.committed, batch.base_offset) == Some(batch)
    }

    /// The committed batches that a replica should hold and does not.
    fn missing(&self, replica: &Replica) -> impl Iterator<Item = &BatchInfo> {
        self.committed.iter().filter(|batch| !replica.has(batch) && !self.may_be_missing(batch))
    }

    /// Deleted or compacted somewhere.
    fn may_be_missing(&self, batch: &BatchInfo) -> bool {
        batch.last_offset < self.expired_to || self.is_compacted(batch.base_offset)
    }

    /// Some replica's compaction removed or rewrote the batch there.
    pub fn is_compacted(&self, offset: Offset) -> bool {
        self.compacted.range(..=offset).next_back().is_some_and(|(_, to)| offset < *to)
    }

    fn note_compacted(&mut self, mut from: Offset, mut to: Offset) {
        while let Some((&start, &end)) = self.compacted.range(..=to).next_back().filter(|(_, end)| from <= **end) {
            self.compacted.remove(&start);
            (from, to) = (from.min(start), to.max(end));
        }
        self.compacted.insert(from, to);
    }
}
