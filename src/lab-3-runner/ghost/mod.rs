//! The omniscient observer: ghost state about every replica's log, fed by observations, and the
//! invariants that no client can see. Each is checked at the event that could break it.
//!
//! The *true high watermark* of a partition is the highest that any leader ever reached; the records below
//! it are the *committed log*. When a run legitimately loses them (unclean election, power loss of the last
//! in-sync replica) the violation is stated once and the ghost goes on with what the new leader holds.

mod outside;
mod producers;
pub mod quorum;
mod transactions;
pub mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::{Index, Range};

use faultline_protocol::observe::{
    BatchInfo, BrokerEvent, ControllerEvent, GroupEvent, LogEvent, LogStartReason, Observation, ReplicaEvent,
    ResponseEvent,
};
use faultline_protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition, coordinators};
use faultline_trace::breach::{Breach, Weakness};
use faultline_trace::outcome::Violation;
use faultline_trace::{at_base, machine_of, range};
use faultline_world::Time;
use faultline_world::name::Name;
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;

use self::producers::ProducerGhost;
use self::quorum::QuorumGhost;
use self::transactions::TransactionGhost;
use self::waiting::{Lag, Waiting};

/// How many of a producer's batches its leader knows again (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
const KNOWN_BATCHES: usize = 5;

/// A producer sends a batch that is out of sequence again only while an earlier batch is on its way. After that it starts a
/// new epoch (KIP-360).
const REFUSALS_MAX: u32 = 20;

/// Ghost state of a whole run.
#[derive(Default)]
pub struct Ghost {
    /// The cluster consists of real processes, see `outside.rs`.
    pub is_outside: bool,
    /// In the order in which they were heard of.
    pub partitions: IndexMap<TopicPartition, PartitionGhost, FxBuildHasher>,
    /// Of topics that were deleted: brokers that have not heard of it go on with them, and nobody minds.
    deleted: BTreeSet<TopicPartition>,
    /// Brokers that the controller has unfenced.
    pub active: BTreeMap<BrokerId, bool>,
    broker_epochs: BTreeMap<BrokerId, BrokerEpoch>,
    pub waiting: Waiting,
    pub quorum: QuorumGhost,
    /// `flush.messages` by topic, where it is set.
    pub flush_messages: BTreeMap<String, u64>,
    /// Brokers that have shut down in an orderly way and not registered since.
    shut_down: BTreeSet<BrokerId>,
    /// Whose machines the names are that were heard of.
    machines: Vec<(Name, Machine)>,
    pub violations: Vec<Violation>,
    /// `min.insync.replicas` by topic; a topic that is not here is not held to any.
    pub min_insync_replicas: BTreeMap<String, usize>,
    pub transactions: TransactionGhost,
    /// Wall clocks are wrong, or may be: how long something was kept is not held against them.
    pub moves_clocks: bool,
    /// Brokers with a log directory that failed: nothing but a restart brings it back.
    pub with_failed_dirs: BTreeSet<String>,
}

/// One partition: the controller's view, the committed log, each replica's log.
pub struct PartitionGhost {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    leaderless_since: Option<Time>,
    lags: Vec<Lag>,
    /// How often each batch was refused as out of sequence, by its CRC.
    refusals: BTreeMap<u32, u32>,
    /// When its leader last appended something.
    led_until: Option<Time>,
    /// The last epoch that had a leader. One without deposes nobody who has not heard of it yet.
    elected_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    pub isr: Vec<BrokerId>,
    /// Who may lead if nobody is in sync (KIP-966).
    elr: Vec<BrokerId>,
    /// Who may lead if nobody is eligible either.
    last_known_leader: Option<BrokerId>,
    pub replicas: Vec<BrokerId>,
    /// The lowest replication factor so far. A leader may not have heard that it has grown.
    replicas_min: usize,
    /// The highest high watermark that a leader ever reached.
    pub true_high_watermark: Offset,
    committed: Vec<BatchInfo>,
    producers: ProducerGhost,
    /// The highest log start that retention or DeleteRecords made on any replica.
    expired_to: Offset,
    /// The highest log start of a leader, below which nothing is compared any more: one that crashes may forget where its
    /// log began, but not that it has dropped the epochs below (`LeaderEpochFileCache.truncateFromStart`), and then tells
    /// no follower there that their logs have parted.
    led_from: Offset,
    /// What some replica's compaction did to a batch, by base offset: any replica may have it so.
    compacted: BTreeMap<Offset, Compacted>,
    /// What each compaction of some replica went through, and until when (ms) the tombstones stay that it saw first.
    compactions: Vec<(Range<Offset>, i64)>,
    logs: Logs,
    leaders: BTreeMap<LeaderEpoch, Machine>,
    /// The epoch of the last leader that took over when it was the controller's.
    led_epoch: LeaderEpoch,
}

impl Default for PartitionGhost {
    fn default() -> Self {
        PartitionGhost {
            leader: BrokerId::NONE,
            leader_epoch: LeaderEpoch::NONE,
            leaderless_since: None,
            lags: Vec::new(),
            refusals: BTreeMap::new(),
            led_until: None,
            elected_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch(-1),
            isr: Vec::new(),
            elr: Vec::new(),
            last_known_leader: None,
            replicas: Vec::new(),
            replicas_min: usize::MAX,
            true_high_watermark: Offset::ZERO,
            committed: Vec::new(),
            producers: ProducerGhost::default(),
            expired_to: Offset::ZERO,
            led_from: Offset::ZERO,
            compacted: BTreeMap::new(),
            compactions: Vec::new(),
            logs: Logs::default(),
            leaders: BTreeMap::new(),
            led_epoch: LeaderEpoch::NONE,
        }
    }
}

/// What compaction left of a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Compacted {
    /// Some of its records, or the same under another header.
    Rewritten,
    Removed,
}

/// Who coordinates a group, and since which leader epoch.
pub type Reign = (BrokerId, LeaderEpoch);

#[derive(Default)]
struct ReplicaGhost {
    batches: Vec<BatchInfo>,
    log_start: i64,
    log_end: i64,
    high_watermark: i64,
    /// Below it the log was compared with the committed one.
    compared: i64,
    /// Of each producer's batches below it the replica knows the last one at least: snapshots hold no more
    /// (`ProducerStateManager.writeSnapshot`).
    known_from: i64,
    /// The highest leader epoch that it has known.
    leader_epoch: Option<LeaderEpoch>,
    /// Its maximal ISR while it leads.
    maximal_isr: Vec<BrokerId>,
    /// It waits for the controller to accept another ISR.
    asks_for_isr: bool,
    /// When it last appended as leader, and the same for the last append that all of its ISR has fetched.
    appended_at: Option<Time>,
    replicated_at: Option<Time>,
    /// How often it was truncated since it was loaded or learnt of a leader epoch.
    truncations: u32,
    /// No process has loaded it since an orderly stop. Its directory may have been offline meanwhile.
    is_closed: bool,
    flushed: i64,
    /// How many replicas are in the ISR, by its own belief while it leads.
    isr_size: usize,
    /// The epoch in which it leads, by its own belief.
    leads: Option<LeaderEpoch>,
    /// The high watermark it last had while it leads in that epoch.
    reigns_with: Option<Offset>,
}

impl ReplicaGhost {
    fn set_end(&mut self) {
        self.log_end = self.batches.last().map_or(0, |b| b.last_offset.0 + 1);
    }

    fn range(&self, from: Offset, to: Offset) -> &[BatchInfo] {
        range(&self.batches, from, to)
    }
}

/// A broker, printed as the name of its machine.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Machine(BrokerId);

impl Machine {
    /// [`BrokerId::NONE`] for a machine that is none of a broker's.
    fn named(name: &str) -> Machine {
        let id = name.strip_prefix("broker-").and_then(|id| id.parse().ok());
        Machine(id.map_or(BrokerId::NONE, BrokerId))
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker-{}", self.0)
    }
}

/// The replicas of one partition, in the order in which they were heard of. There are few: looking through them is the
/// fastest way to one.
#[derive(Default)]
struct Logs(Vec<(Machine, ReplicaGhost)>);

impl Logs {
    fn get(&self, machine: Machine) -> Option<&ReplicaGhost> {
        self.0.iter().find(|(of, _)| *of == machine).map(|(_, replica)| replica)
    }

    fn get_mut(&mut self, machine: Machine) -> Option<&mut ReplicaGhost> {
        self.0.iter_mut().find(|(of, _)| *of == machine).map(|(_, replica)| replica)
    }

    fn entry(&mut self, machine: Machine) -> &mut ReplicaGhost {
        let known = self.0.iter().position(|(of, _)| *of == machine);
        let at = known.unwrap_or_else(|| {
            self.0.push((machine, ReplicaGhost::default()));
            self.0.len() - 1
        });
        &mut self.0[at].1
    }

    fn values_mut(&mut self) -> impl Iterator<Item = &mut ReplicaGhost> {
        self.0.iter_mut().map(|(_, replica)| replica)
    }
}

/// Of a replica that was heard of.
impl Index<Machine> for Logs {
    type Output = ReplicaGhost;

    fn index(&self, machine: Machine) -> &ReplicaGhost {
        self.get(machine).expect("a replica that was heard of")
    }
}

impl Ghost {
    /// The partition of this name, of the topic that exists now.
    pub fn partition(&self, partition: &str) -> Option<&PartitionGhost> {
        self.existing(&TopicPartition::parse(partition)?).and_then(|p| self.partitions.get(&p))
    }

    /// The same partition of the topic that has this name now; none if there is no such topic.
    pub fn existing(&self, partition: &TopicPartition) -> Option<TopicPartition> {
        if self.partitions.contains_key(partition) {
            return Some(*partition);
        }
        self.partitions.keys().find(|known| known.plain() == partition.plain()).copied()
    }

    /// A group's coordinator, and the leader epoch in which it leads the group's partition of `__consumer_offsets`.
    pub fn reign(&self, group: &str, broker: BrokerId) -> Option<Reign> {
        let log = self.coordinator_log(coordinators::OFFSETS_TOPIC, group)?.logs.get(Machine(broker))?;
        Some((broker, log.leads?))
    }

    /// The partition of an internal topic that a group or a transactional id belongs to.
    fn coordinator_log(&self, topic: &str, id: &str) -> Option<&PartitionGhost> {
        let partitions = self.partitions.keys().filter(|key| key.topic.0.as_str() == topic).count();
        let index = coordinators::partition_for(id, i32::try_from(partitions).unwrap_or(i32::MAX));
        self.partitions.get(&TopicPartition::new(topic, index))
    }

    /// The disk with this replica's log is replaced. Logs of deleted topics do not count, and the metadata log has an observer of
    /// its own.
    pub fn log_is_gone(&mut self, machine: &str, partition: &TopicPartition) {
        if self.partitions.contains_key(partition) {
            self.log_vanished(Machine::named(machine), partition);
        }
    }

    fn log_vanished(&mut self, machine: Machine, partition: &TopicPartition) {
        *self.replica(partition, machine) = ReplicaGhost::default();
    }

    fn machine(&mut self, name: Name) -> Machine {
        if let Some((_, known)) = self.machines.iter().find(|(known, _)| *known == name) {
            return *known;
        }
        let machine = Machine::named(&name);
        self.machines.push((name, machine));
        machine
    }

    /// Updates the ghost by one fact and checks what it could break.
    pub fn observe(&mut self, at: Time, machine: Name, observation: &Observation) {
        if let Observation::Quorum(event) = observation {
            return self.observe_quorum(at, machine, event.clone());
        }
        if self.is_outside {
            return self.observe_from_outside(observation);
        }
        let machine = self.machine(machine);
        if self.waiting.is_due(at) {
            self.check_waiting(at);
        }
        if !self.deleted.is_empty() && observation.partition().is_some_and(|of| self.deleted.contains(&of)) {
            return;
        }
        match observation {
            Observation::Log(
                partition,
                LogEvent::Loaded { log_start, log_end, high_watermark, batches, clean, .. },
            ) => {
                if *clean {
                    self.check_clean_start(at, machine, partition, *log_start);
                }
                let replica = self.replica(partition, machine);
                replica.flushed = log_end.0;
                replica.log_start = log_start.0;
                replica.batches.clone_from(batches);
                replica.log_end = log_end.0;
                replica.high_watermark = high_watermark.0;
                replica.compared = 0;
                replica.leads = None;
                replica.known_from = log_end.0;
                (replica.truncations, replica.is_closed) = (0, false);
            }
            Observation::Log(partition, LogEvent::Appended { as_leader, batches, sequences, .. }) => {
                let ghost = self.partition_mut(partition);
                let replica = ghost.logs.entry(machine);
                let last = replica.batches.last().map(|batch| batch.leader_epoch);
                replica.batches.extend_from_slice(batches);
                replica.set_end();
                if *as_leader {
                    replica.appended_at = Some(at);
                    batches.iter().for_each(|batch| ghost.producers.appended(batch, *sequences));
                    self.check_laggards(at, machine, partition);
                }
                if let (Some(last), Some(first)) = (last, batches.first())
                    && first.leader_epoch < last
                {
                    self.violate(
                        at,
                        partition,
                        Breach::AppendedOlderEpoch { broker: machine.0, epoch: first.leader_epoch, before: last },
                    );
                }
            }
            Observation::Log(partition, LogEvent::Truncated { to, .. }) => {
                let replica = self.replica(partition, machine);
                let keep = replica.batches.partition_point(|b| b.last_offset < *to);
                replica.batches.truncate(keep);
                // One that is cut below where it begins goes on there, with nothing below (`UnifiedLog.truncateTo`).
                replica.log_start = replica.log_start.min(to.0);
                replica.log_end = to.0;
                replica.flushed = replica.flushed.min(to.0);
                replica.high_watermark = replica.high_watermark.min(to.0);
                replica.compared = replica.compared.min(to.0);
                replica.known_from = to.0;
                self.check_truncations(at, machine, partition);
            }
            Observation::Log(partition, LogEvent::StartMoved { to, reason, .. }) => {
                self.log_start_moved(machine, partition, *to, *reason);
            }
            Observation::Log(partition, LogEvent::Flushed { offset }) => {
                let replica = self.replica(partition, machine);
                replica.flushed = replica.flushed.max(offset.0);
            }
            Observation::Log(partition, LogEvent::Compacted { from, to, batches, delete_retention_ms, tombstones }) => {
                let high_watermark = Offset(self.replica(partition, machine).high_watermark);
                if *to > high_watermark {
                    self.violate(
                        at,
                        partition,
                        Breach::CompactedUncommitted { broker: machine.0, to: *to, high_watermark },
                    );
                }
                let offsets = *from..*to;
                self.compacted(at, machine, partition, offsets.clone(), batches);
                self.expired_tombstones(at, machine, partition, (offsets, *delete_retention_ms), tombstones);
            }
            Observation::Replica(partition, ReplicaEvent::HighWatermark { offset, as_leader, .. }) => {
                self.high_watermark(at, machine, partition, *offset, *as_leader);
            }
            Observation::Replica(partition, ReplicaEvent::BecameLeader { leader_epoch, log_end, .. }) => {
                self.begins_with(machine, partition, *log_end);
                self.became_leader(at, machine, partition, *leader_epoch);
            }
            Observation::Replica(partition, ReplicaEvent::BecameFollower { leader_epoch, log_end, .. }) => {
                self.begins_with(machine, partition, *log_end);
                self.replica(partition, machine).leads = None;
                self.learnt_epoch(at, machine, partition, *leader_epoch);
            }
            Observation::Controller(ControllerEvent::PartitionChanged {
                partition,
                leader,
                leader_epoch,
                partition_epoch,
                isr,
                replicas,
                elr,
                last_known_leader,
                unclean,
            }) => {
                let ghost = self.partition_mut(partition);
                if *leader_epoch < ghost.leader_epoch {
                    let before = ghost.leader_epoch;
                    self.violate(at, partition, Breach::LeaderEpochWentBack { before, epoch: *leader_epoch });
                    return;
                }
                let before = std::mem::replace(&mut ghost.partition_epoch, *partition_epoch);
                let added = isr.iter().copied().filter(|member| !ghost.isr.contains(member)).collect::<Vec<_>>();
                ghost.leader = *leader;
                if *leader == BrokerId::NONE {
                    ghost.leaderless_since.get_or_insert(at);
                } else {
                    ghost.elected_epoch = *leader_epoch;
                    ghost.leaderless_since = None;
                }
                // The last leader is elected again whatever it has lost, if nobody else may be.
                let was_last_resort = ghost.isr.is_empty() && ghost.elr.is_empty() && ghost.last_known_leader.is_some();
                ghost.isr.clone_from(isr);
                ghost.elr.clone_from(elr);
                ghost.last_known_leader = *last_known_leader;
                // A new leader does not hold against anybody what was missed before.
                let is_new_reign = std::mem::replace(&mut ghost.leader_epoch, *leader_epoch) != *leader_epoch;
                ghost.lags.retain(|lag| !is_new_reign && isr.contains(&lag.follower));
                ghost.replicas.clone_from(replicas);
                ghost.replicas_min = ghost.replicas_min.min(replicas.len());
                if *partition_epoch <= before {
                    self.violate(at, partition, Breach::PartitionEpochWentBack { before, epoch: *partition_epoch });
                }
                // What such a leader lacks is stated when it leads.
                if !unclean && !was_last_resort {
                    self.joined_isr(at, partition, &added);
                }
                self.quorum_superset(at, partition);
            }
            Observation::Replica(partition, ReplicaEvent::IsrView { isr, maximal_isr, pending, .. }) => {
                let replica = self.replica(partition, machine);
                let asks_now = *pending && !replica.asks_for_isr;
                replica.asks_for_isr = *pending;
                if replica.maximal_isr.is_empty() && !pending {
                    // A new leader treats the members of its ISR as caught up (`Replica.resetReplicaState`).
                    (replica.appended_at, replica.replicated_at) = (Some(at), Some(at));
                } else if maximal_isr.iter().any(|member| !replica.maximal_isr.contains(member)) {
                    // A new member may not have fetched the last append.
                    (replica.appended_at, replica.replicated_at) = (None, None);
                }
                replica.maximal_isr.clone_from(maximal_isr);
                replica.isr_size = isr.len();
                // It wants to remove somebody. If an older request is still under way, it asks again at its next check.
                if *pending && isr == maximal_isr {
                    self.noticed_laggards(machine, partition);
                    if asks_now {
                        self.check_shrink(at, machine, partition);
                    }
                }
                self.quorum_superset(at, partition);
            }
            Observation::Controller(ControllerEvent::PartitionDeleted { partition, .. }) => {
                self.partitions.shift_remove(partition);
                self.deleted.insert(*partition);
            }
            Observation::Controller(ControllerEvent::ElrCleared { partition }) => {
                let ghost = self.partition_mut(partition);
                ghost.elr.clear();
                ghost.last_known_leader = None;
            }
            Observation::Controller(ControllerEvent::Unregistered { .. }) => {}
            Observation::Controller(ControllerEvent::Fenced { broker, broker_epoch, fenced }) => {
                self.waiting.fenced(at, *broker, *fenced);
                self.active.insert(*broker, !fenced);
                let known = self.broker_epochs.insert(*broker, *broker_epoch);
                if known.is_some_and(|known| known < *broker_epoch) && !self.shut_down.contains(broker) {
                    self.waiting.returned_uncleanly.push(*broker);
                }
                if let Some(known) = known.filter(|known| broker_epoch < known) {
                    let breach = Breach::BrokerEpochWentBack { broker: *broker, before: known, epoch: *broker_epoch };
                    self.violate(at, machine_of(*broker), breach);
                }
            }
            Observation::Response(partition, ResponseEvent::ReferredTo { replica, .. }) => {
                let isr = &self.replica(partition, machine).maximal_isr;
                if !isr.is_empty() && !isr.contains(replica) {
                    let isr = isr.clone();
                    self.violate(
                        at,
                        partition,
                        Breach::ReferredOutsideIsr { broker: machine.0, replica: *replica, isr },
                    );
                }
            }
            Observation::Response(
                partition,
                ResponseEvent::Acknowledged { required_acks: -1, base_offset, last_offset },
            ) => {
                self.check_flushed(at, machine, partition);
                self.acknowledged(at, machine, partition, *base_offset, *last_offset);
            }
            Observation::Response(partition, ResponseEvent::Served { to, .. }) => {
                let high_watermark = Offset(self.replica(partition, machine).high_watermark);
                if *to > high_watermark {
                    self.violate(
                        at,
                        partition,
                        Breach::ServedUncommitted { broker: machine.0, to: *to, high_watermark },
                    );
                }
            }
            Observation::Response(partition, ResponseEvent::OutOfSequence { crc }) => {
                let ghost = self.partition_mut(partition);
                let refusals = ghost.refusals.entry(*crc).or_default();
                *refusals += 1;
                if *refusals == REFUSALS_MAX && !ghost.producers.has_late_beginner {
                    self.violate(at, partition, Breach::SequenceStuck { times: REFUSALS_MAX });
                }
                let replica = self.replica(partition, machine);
                let mut latest = replica.batches.iter().rev().take(KNOWN_BATCHES).enumerate();
                let is_known = |n: usize, batch: &BatchInfo| n == 0 || batch.base_offset.0 >= replica.known_from;
                if let Some((_, known)) = latest.find(|(n, batch)| batch.crc == *crc && is_known(*n, batch)) {
                    let offset = known.base_offset;
                    self.violate(at, partition, Breach::RefusedKnownBatch { broker: machine.0, offset });
                }
            }
            Observation::Response(partition, ResponseEvent::NotWoken) => {
                self.violate(at, partition, Breach::FetchNotWoken { broker: machine.0 });
            }
            Observation::Response(partition, ResponseEvent::LatestOffset { offset }) => {
                let ghost = self.partitions.get(partition);
                let end = ghost.filter(|g| g.is_led_by(machine)).map(|g| g.true_high_watermark);
                if let Some(end) = end.filter(|end| offset < end) {
                    self.violate(at, partition, Breach::EndWentBack { broker: machine.0, end: *offset, before: end });
                }
            }
            Observation::Group(group, GroupEvent::UnawaitedSync) => {
                self.violate(at, group, Breach::UnawaitedSync { broker: machine.0 });
            }
            Observation::Group(group, GroupEvent::RefusedJoin) => {
                self.violate(at, group, Breach::RefusedJoin { broker: machine.0 });
            }
            Observation::Group(group, GroupEvent::ExpiredEarly) => {
                self.violate(at, group, Breach::SessionEndedEarly { broker: machine.0 });
            }
            Observation::Group(group, GroupEvent::OffsetExpired { partition, offset, is_rebalancing }) => {
                if *is_rebalancing {
                    let (group, committed) = (group.clone(), *offset);
                    self.violate(at, partition, Breach::ExpiredInRebalance { broker: machine.0, group, committed });
                }
            }
            Observation::Log(partition, LogEvent::ProducersExpired { producer_ids }) => {
                let is_leader = self.partitions.get(partition).is_some_and(|ghost| ghost.is_led_by(machine));
                let early = self.transactions.forgotten_early(at, partition, producer_ids);
                if let Some((producer, ended_at)) = early.filter(|_| is_leader && !self.moves_clocks) {
                    let ms = at.since(ended_at).as_millis() as u64;
                    self.violate(
                        at,
                        partition,
                        Breach::ProducerForgotten { broker: machine.0, producer_id: producer, ms },
                    );
                }
            }
            Observation::Transaction(id, event) => self.observe_transaction(at, machine, id, event),
            Observation::Log(partition, LogEvent::TransactionEnded { offset, producer_id, .. }) => {
                self.transactions.marker_written(partition, *producer_id, *offset);
            }
            Observation::Log(_, LogEvent::OfTopic { .. })
            | Observation::Replica(_, ReplicaEvent::BeyondSegment | ReplicaEvent::BeforeLogEnd)
            | Observation::Response(_, ResponseEvent::Acknowledged { .. } | ResponseEvent::Refused { .. })
            | Observation::Group(
                _,
                GroupEvent::Deleted
                | GroupEvent::AssignmentAwaitsClock
                | GroupEvent::Downgraded { .. }
                | GroupEvent::Unclaimed { .. },
            ) => {}
            Observation::Broker(BrokerEvent::Registered { .. }) => drop(self.shut_down.remove(&machine.0)),
            Observation::Broker(BrokerEvent::CleanShutdown) => {
                self.shut_down.insert(machine.0);
                let replicas = self.partitions.values_mut().filter_map(|partition| partition.logs.get_mut(machine));
                replicas.for_each(|replica| replica.is_closed = true);
            }
            Observation::Quorum(_) => unreachable!("handled above"),
            Observation::Broker(BrokerEvent::LogDirFailed { .. }) => {
                self.with_failed_dirs.insert(machine.to_string());
            }
        }
    }

    /// Only an orderly stop leaves the marker that spares a log its recovery, and then nothing is forgotten.
    fn check_clean_start(&mut self, at: Time, machine: Machine, partition: &TopicPartition, log_start: Offset) {
        let replica = self.replica(partition, machine);
        let (before, is_closed) = (Offset(replica.log_start), replica.is_closed);
        if !is_closed && !self.shut_down.contains(&machine.0) {
            self.violate(at, partition, Breach::SkippedRecovery { broker: machine.0 });
        } else if log_start < before {
            self.violate(at, partition, Breach::LogStartWentBack { broker: machine.0, before, log_start });
        }
    }

    /// `flush.messages`: so many records wait for the disk at most (`UnifiedLog.append`).
    fn check_flushed(&mut self, at: Time, machine: Machine, partition: &TopicPartition) {
        let Some(limit) = self.flush_messages.get(partition.topic.0.as_str()).copied() else { return };
        let replica = self.replica(partition, machine);
        let waiting = u64::try_from(replica.log_end - replica.flushed).unwrap_or(0);
        if waiting >= limit {
            self.violate(
                at,
                partition,
                Breach::Unflushed { broker: machine.0, records: waiting, flush_messages: limit },
            );
        }
    }

    /// The controller's leader believes so too.
    pub fn is_led(&self, partition: &TopicPartition) -> bool {
        self.partitions.get(partition).is_some_and(PartitionGhost::is_led)
    }

    /// Led, every replica in sync, and all that the leader holds committed: a reader gets everything.
    pub fn is_whole(&self, partition: &TopicPartition) -> bool {
        self.partitions
            .get(partition)
            .is_some_and(|p| p.is_led() && p.isr.len() == p.replicas.len() && p.uncommitted() == 0)
    }

    /// How many offsets the followers of a partition are behind its leader, all together.
    pub fn lag(&self, partition: &TopicPartition) -> i64 {
        let Some(ghost) = self.partitions.get(partition) else { return 0 };
        let log_end = |broker: BrokerId| ghost.logs.get(Machine(broker)).map_or(0, |log| log.log_end);
        ghost.replicas.iter().map(|replica| (log_end(ghost.leader) - log_end(*replica)).max(0)).sum()
    }

    /// What a partition lacks that is not whole.
    pub fn why_not_whole(&self, partition: &TopicPartition) -> Breach {
        let Some(ghost) = self.partitions.get(partition) else { return Breach::Leaderless { isr: Vec::new() } };
        let (leader, epoch, isr) = (ghost.leader, ghost.leader_epoch, ghost.isr.clone());
        if leader == BrokerId::NONE {
            return Breach::Leaderless { isr };
        }
        Breach::NotInSync { leader, epoch, isr, replicas: ghost.replicas.clone(), uncommitted: ghost.uncommitted() }
    }

    /// A consumer that starts at the beginning gets as far as here; zero where nothing is left to read.
    pub fn readable_end(&self, partition: &TopicPartition) -> Offset {
        // After a loss, new records can have offsets that another replica had already deleted.
        let is_refilled = |p: &PartitionGhost| {
            p.true_high_watermark < p.expired_to && !self.has_nothing_from(partition, Offset::ZERO)
        };
        let end = self.partitions.get(partition).filter(|p| p.expired_to < p.true_high_watermark || is_refilled(p));
        end.map_or(Offset::ZERO, |p| p.true_high_watermark)
    }

    /// Whether it has been heard of.
    pub fn knows(&self, partition: &TopicPartition) -> bool {
        self.partitions.contains_key(partition)
    }

    /// The partitions that the controller has made for a topic so far, in order.
    pub fn partitions_of(&self, topic: &str) -> Vec<TopicPartition> {
        let made = self.partitions.iter().filter(|(of, ghost)| of.topic.0.as_str() == topic && ghost.is_made());
        let mut partitions: Vec<TopicPartition> = made.map(|(partition, _)| *partition).collect();
        partitions.sort();
        partitions
    }

    /// Whether the leader holds nothing at `from` or later: a consumer there gets no further, whatever the high
    /// watermark is.
    pub fn has_nothing_from(&self, partition: &TopicPartition, from: Offset) -> bool {
        let leader = self.partitions.get(partition).filter(|p| p.is_led()).and_then(|p| p.logs.get(Machine(p.leader)));
        leader
            .is_some_and(|leader| !self.is_outside && leader.batches.last().is_none_or(|last| last.last_offset < from))
    }

    /// Records below it may have been removed on purpose: by retention, at a client's wish, or by compaction.
    pub fn removed_below(&self, partition: &TopicPartition) -> Offset {
        if self.deleted.contains(partition) {
            return Offset(i64::MAX);
        }
        let Some(ghost) = self.partitions.get(partition) else { return Offset::ZERO };
        if ghost.compacted.is_empty() { ghost.expired_to } else { ghost.true_high_watermark }
    }

    /// The machine's process ended: it leads nothing any more.
    pub fn stopped(&mut self, at: Time, machine: &str) {
        self.note_death(at, Machine::named(machine).0);
        self.quorum.stopped(Name::of(machine));
        self.with_failed_dirs.remove(machine);
        for partition in self.partitions.values_mut() {
            if let Some(replica) = partition.logs.get_mut(Machine::named(machine)) {
                replica.leads = None;
            }
        }
    }

    fn partition_mut(&mut self, partition: &TopicPartition) -> &mut PartitionGhost {
        let at = self.partitions.get_index_of(partition).unwrap_or_else(|| self.add_partition(partition));
        &mut self.partitions[at]
    }

    #[cold]
    fn add_partition(&mut self, partition: &TopicPartition) -> usize {
        self.partitions.insert_full(*partition, PartitionGhost::default()).0
    }

    fn replica(&mut self, partition: &TopicPartition, machine: Machine) -> &mut ReplicaGhost {
        self.partition_mut(partition).logs.entry(machine)
    }

    /// Records below a log start are gone on that replica, and nothing is compared there any more.
    fn log_start_moved(&mut self, machine: Machine, partition: &TopicPartition, to: Offset, reason: LogStartReason) {
        let replica = self.replica(partition, machine);
        replica.log_start = to.0;
        replica.flushed = replica.flushed.max(to.0);
        replica.batches.retain(|b| b.last_offset >= to);
        replica.log_end = replica.log_end.max(to.0);
        let ghost = self.partitions.get_mut(partition).expect("replica() inserted it");
        match reason {
            LogStartReason::RetentionTime | LogStartReason::RetentionSize | LogStartReason::DeleteRecords => {
                ghost.expired_to = ghost.expired_to.max(to);
            }
            LogStartReason::Leader => {}
        }
        if ghost.leader == machine.0 {
            ghost.led_from = ghost.led_from.max(to);
        }
    }

    /// Compaction takes records out of a replica's log, below its high watermark. It adds nothing and moves nothing.
    fn compacted(
        &mut self,
        at: Time,
        machine: Machine,
        partition: &TopicPartition,
        offsets: Range<Offset>,
        batches: &[BatchInfo],
    ) {
        let replica = self.replica(partition, machine);
        let start = replica.batches.partition_point(|b| b.base_offset < offsets.start);
        let end = replica.batches.partition_point(|b| b.base_offset < offsets.end);
        let before: Vec<BatchInfo> = replica.batches.splice(start..end, batches.iter().copied()).collect();
        let ghost = self.partitions.get_mut(partition).expect("replica() inserted it");
        let mut left = batches.iter().peekable();
        for old in &before {
            let new = left.next_if(|new| is_same_place(new, old));
            match new {
                None => drop(ghost.compacted.insert(old.base_offset, Compacted::Removed)),
                Some(new) if new != old => drop(ghost.compacted.entry(old.base_offset).or_insert(Compacted::Rewritten)),
                Some(_) => {}
            }
        }
        if let Some(invented) = left.next() {
            self.violate(at, partition, Breach::InventedBatch { broker: machine.0, offset: invented.base_offset });
        }
    }

    /// A tombstone stays for delete.retention.ms from the first compaction on that has kept it, on whichever replica: the
    /// batch that says until when is replicated (KIP-534).
    fn expired_tombstones(
        &mut self,
        at: Time,
        machine: Machine,
        partition: &TopicPartition,
        (offsets, delete_retention_ms): (Range<Offset>, i64),
        tombstones: &[Offset],
    ) {
        let ms = |time: Time| (time.as_nanos() / 1_000_000) as i64;
        let ghost = self.partition_mut(partition);
        let is_over = |tombstone: &Offset| {
            let mut earlier = ghost.compactions.iter().filter(|(offsets, _)| offsets.contains(tombstone));
            earlier.any(|(_, until_ms)| *until_ms <= ms(at))
        };
        let early = tombstones.iter().copied().find(|tombstone| !is_over(tombstone));
        ghost.compactions.push((offsets, ms(at).saturating_add(delete_retention_ms)));
        if let Some(tombstone) = early.filter(|_| !self.moves_clocks) {
            self.violate(at, partition, Breach::TombstoneTooEarly { broker: machine.0, offset: tombstone });
        }
    }

    /// Log matching, as far as it can newly break: records that this replica's high watermark passes must match the
    /// committed log, or extend it. Records that extend it must be on every member of the ISR (strong ISR).
    fn high_watermark(
        &mut self,
        at: Time,
        machine: Machine,
        partition: &TopicPartition,
        offset: Offset,
        as_leader: bool,
    ) {
        let ghost = self.partition_mut(partition);
        let replica = ghost.logs.entry(machine);
        let before = Offset(replica.high_watermark);
        replica.high_watermark = offset.0;
        if as_leader && offset.0 == replica.log_end {
            replica.replicated_at = replica.appended_at;
        }
        let copies = (replica.isr_size, ghost.replicas.len().min(ghost.replicas_min));
        // A replica's own may go back when it restarts or begins to lead, but not while it leads.
        let went_back = as_leader && replica.reigns_with.replace(offset).is_some_and(|highest| offset < highest);
        // One that only followed the log down shows nothing new, because truncation can take several rounds.
        let shows = as_leader || offset > before;
        let mismatch = shows.then(|| ghost.compare(machine, offset.min(ghost.true_high_watermark))).flatten();
        let (mut weak, mut broken) = (Vec::new(), Vec::new());
        if as_leader && offset > ghost.true_high_watermark {
            let from = ghost.true_high_watermark;
            let end = ghost.held_by_successor(machine, offset).unwrap_or(offset);
            ghost.true_high_watermark = end;
            let replica = ghost.logs.get_mut(machine).expect("replica() inserted it");
            replica.compared = end.0;
            // Where a follower's log was deleted up to within a batch of its leader's the high watermark may stand there,
            // too. The batch is committed once.
            let known_to = ghost.committed.last().map_or(from, |last| from.max(last.last_offset + 1));
            let news = range(&replica.batches, known_to, end);
            broken = ghost.producers.commit(news);
            ghost.committed.extend_from_slice(news);
            weak = if end < offset {
                let from = from.max(before);
                ghost.weak_members(from, offset, range(&ghost.logs[machine].batches, from, offset))
            } else {
                ghost.weak_members(from, offset, range(&ghost.committed, from, offset))
            };
        }
        if as_leader && offset > before {
            self.strict_min_isr(at, machine, partition, copies);
        }
        // Nearly always there is nothing.
        if !went_back && mismatch.is_none() && broken.is_empty() && weak.is_empty() {
            return;
        }
        std::hint::cold_path();
        if went_back {
            self.violate(
                at,
                partition,
                Breach::LoweredHighWatermark { broker: machine.0, before, high_watermark: offset },
            );
        }
        if let Some(at_offset) = mismatch {
            self.violate(
                at,
                partition,
                Breach::Diverged { broker: machine.0, offset: at_offset, high_watermark: offset },
            );
        }
        let weak = weak.into_iter().map(|member| Breach::CommittedWithout {
            leader: machine.0,
            high_watermark: offset,
            member,
        });
        for breach in broken.into_iter().chain(weak) {
            self.violate(at, partition, breach);
        }
    }

    /// What becomes visible has min.insync.replicas copies (KIP-966, strict min ISR), or as many as there are replicas.
    fn strict_min_isr(
        &mut self,
        at: Time,
        machine: Machine,
        partition: &TopicPartition,
        (isr_size, replicas): (usize, usize),
    ) {
        let Some(configured) = self.min_insync_replicas.get(partition.topic.0.as_str()) else { return };
        let required = (*configured).min(replicas);
        if isr_size < required {
            self.violate(
                at,
                partition,
                Breach::CommittedUnderMinIsr { broker: machine.0, in_sync: isr_size, required },
            );
        }
    }

    /// New members of the ISR can be elected: they must hold all that is committed.
    fn joined_isr(&mut self, at: Time, partition: &TopicPartition, added: &[BrokerId]) {
        let ghost = &self.partitions[partition];
        let end = ghost.true_high_watermark;
        if end == Offset::ZERO {
            return;
        }
        let weak: Vec<_> = added.iter().filter_map(|member| ghost.weakness(Machine(*member), end)).collect();
        for member in weak {
            self.violate(at, partition, Breach::JoinedWithout { high_watermark: end, member });
        }
    }

    /// The leader's maximal ISR holds every electable replica (KIP-497).
    fn quorum_superset(&mut self, at: Time, partition: &TopicPartition) {
        let Some(ghost) = self.partitions.get(partition).filter(|ghost| ghost.is_led()) else { return };
        let leader = &ghost.logs[Machine(ghost.leader)];
        let Some(missing) = ghost.isr.iter().find(|member| !leader.maximal_isr.contains(member)) else { return };
        // A leader that has just been elected states its view right after that it leads.
        if leader.maximal_isr.is_empty() {
            return;
        }
        let breach = Breach::NotCounted { member: *missing, isr: ghost.isr.clone(), leader: ghost.leader };
        self.violate(at, partition, breach);
    }

    /// An acknowledgement under acks=all promises that every electable replica has the records. Below the high watermark
    /// of the leader of the present that has been checked.
    fn acknowledged(&mut self, at: Time, machine: Machine, partition: &TopicPartition, base: Offset, last: Offset) {
        self.replica(partition, machine);
        let ghost = &self.partitions[partition];
        if ghost.is_led_by(machine) && last < ghost.true_high_watermark {
            return;
        }
        let lacks = |member: &Machine| {
            let log = ghost.logs.get(*member);
            // What has expired there was committed before this leader, deposed perhaps, heard of it.
            let from = log.map_or(Offset::ZERO, |log| Offset(log.log_start)).min(ghost.expired_to).max(base);
            let held = log.map_or(&[][..], |log| log.range(from, last + 1));
            first_difference(held, ghost.logs[machine].range(from, last + 1), &ghost.compacted).is_some()
        };
        if let Some(member) = ghost.isr.iter().copied().map(Machine).find(lacks) {
            let breach = Breach::AcknowledgedWithout { broker: machine.0, first: base, last, member: member.0 };
            self.violate(at, partition, breach);
        }
    }

    /// An idempotent producer sends a batch, whose first record is its `number`th.
    pub fn batch_sent(&mut self, partition: &TopicPartition, crc: u32, number: u64) {
        // A producer that does not know yet that its topic was deleted sends to it all the same.
        if let Some(ghost) = self.partitions.get_mut(partition) {
            ghost.producers.sent(crc, number);
        }
    }

    fn learnt_epoch(&mut self, at: Time, machine: Machine, partition: &TopicPartition, epoch: LeaderEpoch) {
        let replica = self.replica(partition, machine);
        replica.truncations = 0;
        let known = replica.leader_epoch.replace(epoch);
        if let Some(known) = known.filter(|known| epoch < *known) {
            self.violate(at, partition, Breach::LearntOlderEpoch { broker: machine.0, epoch, before: known });
        }
    }

    /// A replica makes a new log where it finds none: the directory of the one that it had went with the power.
    fn begins_with(&mut self, machine: Machine, partition: &TopicPartition, log_end: Offset) {
        if log_end == Offset::ZERO && self.replica(partition, machine).log_end > 0 {
            self.log_vanished(machine, partition);
        }
    }

    fn became_leader(&mut self, at: Time, machine: Machine, partition: &TopicPartition, epoch: LeaderEpoch) {
        self.learnt_epoch(at, machine, partition, epoch);
        let replica = self.replica(partition, machine);
        replica.leads = Some(epoch);
        replica.reigns_with = None;
        replica.maximal_isr.clear();
        let ghost = self.partitions.get_mut(partition).expect("replica() inserted it");
        let other = ghost.leaders.insert(epoch, machine).filter(|other| *other != machine);
        let replica = &ghost.logs[machine];
        let begins = Offset(replica.log_start);
        // A log may begin where retention or a client made some replica's begin, and no later.
        let log_start = ghost.expired_to.min(Offset(replica.log_start));
        ghost.led_from = ghost.led_from.max(log_start);
        let (start, end) = (ghost.led_from, ghost.true_high_watermark);
        // What was deleted is missed by nobody.
        let due_from = ghost.expired_to.max(start);
        let due = range(&ghost.committed, due_from, end);
        let missing = first_missing(replica.range(due_from, end), due, &ghost.compacted);
        // Compaction leaves holes, but never moves where a log ends.
        let is_short = (replica.log_end < end.0).then_some(Offset(replica.log_end));
        let mut lost = None;
        if epoch >= ghost.elected_epoch {
            ghost.led_epoch = epoch;
            let from = missing.into_iter().chain(is_short).min();
            // It may have what a leader before had lost from the middle of its log, or lack what was deleted.
            let until = from.unwrap_or(end);
            let held = replica.range(start, until);
            if first_difference(held, range(&ghost.committed, start, until), &ghost.compacted).is_some() {
                let keep = ghost.committed.partition_point(|batch| batch.last_offset < start);
                let next = ghost.committed.partition_point(|batch| batch.base_offset < until);
                let held = held.to_vec();
                ghost.committed.splice(keep..next, held);
            }
            if let Some(from) = from {
                lost = (from.max(due_from) < end).then_some((from.max(due_from), end));
                ghost.go_on_from(from);
                // What it lacks because its log begins behind, the others have until they hear of that.
                ghost.led_from = ghost.led_from.max(begins);
            }
        }
        if let Some(other) = other {
            self.violate(at, partition, Breach::TwoLeaders { broker: machine.0, other: other.0, epoch });
        }
        if let Some((from, end)) = lost {
            self.violate(at, partition, Breach::LeaderLacks { broker: machine.0, epoch, from, end });
        }
    }

    /// `subject`: a partition, or else a group or a machine.
    #[cold]
    pub fn violate(&mut self, at: Time, subject: impl fmt::Display, breach: Breach) {
        self.violations.push(Violation::new(at, subject.to_string(), breach));
    }

    /// The same for what a consumer group does with a partition, which its members know by name only.
    pub fn violate_in_group(&mut self, at: Time, partition: &TopicPartition, breach: Breach) {
        self.violate(at, self.existing(partition).unwrap_or(*partition), breach);
    }
}

impl PartitionGhost {
    /// Whether the controller has made it. A broker may load a stray log whose topic id never reached the disk.
    fn is_made(&self) -> bool {
        !self.replicas.is_empty()
    }

    fn is_led(&self) -> bool {
        let leader = self.logs.get(Machine(self.leader));
        leader.is_some_and(|replica| replica.leads == Some(self.leader_epoch))
    }

    /// Records of the leader above its high watermark.
    fn uncommitted(&self) -> i64 {
        self.logs.get(Machine(self.leader)).map_or(0, |replica| replica.log_end - replica.high_watermark)
    }

    /// Whether `machine` leads in the controller's leader epoch.
    fn is_led_by(&self, machine: Machine) -> bool {
        let leads = self.logs.get(machine).is_some_and(|replica| replica.leads == Some(self.leader_epoch));
        leads && self.leader == machine.0
    }

    /// Compares what has not been compared yet of a replica's log, up to `end`, with the committed log: the offset of
    /// the first difference.
    ///
    /// Not what the leader has deleted. Its oldest epoch begins where its log does
    /// (`LeaderEpochFileCache.truncateFromStart`), so a follower that diverged below keeps that until it hears where the
    /// log begins, with the same fetch.
    fn compare(&mut self, machine: Machine, end: Offset) -> Option<Offset> {
        let replica = self.logs.get_mut(machine).expect("a replica that was heard of");
        if replica.compared >= end.0 {
            return None;
        }
        let from = Offset(std::mem::replace(&mut replica.compared, end.0).max(replica.log_start)).max(self.led_from);
        // A log may begin within a batch.
        if from >= end {
            return None;
        }
        if end_alike(&replica.batches, &self.committed, from) {
            return None;
        }
        first_difference(range(&replica.batches, from, end), range(&self.committed, from, end), &self.compacted)
    }

    /// Up to where a deposed leader that has not heard of it yet extends the committed log when its high watermark
    /// reaches `end`: its successor leads already, and what that lacks can never be read again. `None`: no further than
    /// `end`, or nobody has taken over from it.
    fn held_by_successor(&self, machine: Machine, end: Offset) -> Option<Offset> {
        let replica = &self.logs[machine];
        let is_deposed = replica.leads.is_some_and(|epoch| epoch < self.led_epoch);
        let successor = &self.logs[*self.leaders.get(&self.led_epoch).filter(|_| is_deposed)?];
        let from = self.true_high_watermark;
        let differs = first_difference(successor.range(from, end), replica.range(from, end), &self.compacted);
        // The deposed one may have deleted what its successor never had.
        let is_short = (successor.log_end < end.0).then_some(Offset(successor.log_end));
        differs.into_iter().chain(is_short).min().map(|lacks| lacks.max(from))
    }

    /// Members of the controller's ISR that do not hold `news`, the records reported as committed in [from, end).
    fn weak_members(&self, from: Offset, end: Offset, news: &[BatchInfo]) -> Vec<Weakness> {
        self.isr.iter().filter_map(|member| self.differs(Machine(*member), from, end, news)).collect()
    }

    /// The same for one replica and all that is committed. Not what the leader has deleted, as in [`Self::compare`].
    fn weakness(&self, machine: Machine, end: Offset) -> Option<Weakness> {
        let compared = self.logs.get(machine).map_or(0, |replica| replica.compared);
        let from = Offset(compared).max(self.led_from).min(end);
        self.differs(machine, from, end, range(&self.committed, from, end))
    }

    fn differs(&self, machine: Machine, from: Offset, end: Offset, news: &[BatchInfo]) -> Option<Weakness> {
        let replica = self.logs.get(machine);
        let log_end = replica.map_or(0, |replica| replica.log_end);
        if log_end < end.0 {
            return Some(Weakness::Short { broker: machine.0, log_end: Offset(log_end) });
        }
        let replica = replica?;
        let from = from.max(Offset(replica.log_start)).max(self.led_from);
        if end_alike(&replica.batches, news, from) {
            return None;
        }
        let differs = first_difference(replica.range(from, end), range(news, from, end), &self.compacted)?;
        Some(Weakness::Diverged { broker: machine.0, offset: differs })
    }

    /// Committed records are lost from `from` on: the committed log is what the leader of now holds.
    fn go_on_from(&mut self, from: Offset) {
        let keep = self.committed.partition_point(|b| b.last_offset < from);
        self.committed.truncate(keep);
        self.producers.go_on_from(from);
        self.true_high_watermark = from;
        self.expired_to = self.expired_to.min(from);
        self.led_from = self.led_from.min(from);
        for replica in self.logs.values_mut() {
            replica.compared = replica.compared.min(from.0);
        }
    }
}

/// Whether two logs, in the order of their offsets, hold the same from `from` on because they end with the same batch and
/// `from` lies in it or behind: what mostly holds when a record becomes committed.
fn end_alike(one: &[BatchInfo], other: &[BatchInfo], from: Offset) -> bool {
    one.last().is_some_and(|last| last.base_offset <= from && other.last() == Some(last))
}

/// The first offset of `expected` that is not in `held`, which may hold more.
fn first_missing(
    held: &[BatchInfo],
    expected: &[BatchInfo],
    compacted: &BTreeMap<Offset, Compacted>,
) -> Option<Offset> {
    let held = held.iter().filter(|batch| at_base(expected, batch.base_offset).is_some());
    let held: Vec<BatchInfo> = held.copied().collect();
    first_difference(&held, expected, compacted)
}

/// The offset from which `held` is not `expected`, which may be shorter than `held` but must be its beginning. What
/// was `compacted` somewhere may be missing on either side, or have another content.
fn first_difference(
    held: &[BatchInfo],
    expected: &[BatchInfo],
    compacted: &BTreeMap<Offset, Compacted>,
) -> Option<Offset> {
    let may_be_missing = |batch: &BatchInfo| compacted.get(&batch.base_offset) == Some(&Compacted::Removed);
    let mut held = held.iter().peekable();
    for batch in expected {
        while held.next_if(|h| h.base_offset < batch.base_offset && may_be_missing(h)).is_some() {}
        match held.next_if(|h| h.base_offset == batch.base_offset) {
            Some(same) if same == batch => {}
            Some(other) if is_same_place(other, batch) && compacted.contains_key(&batch.base_offset) => {}
            None if may_be_missing(batch) => {}
            Some(_) | None => return Some(batch.base_offset),
        }
    }
    None
}

/// All but the content.
fn is_same_place(one: &BatchInfo, other: &BatchInfo) -> bool {
    BatchInfo { crc: 0, ..*one } == BatchInfo { crc: 0, ..*other }
}

#[cfg(test)]
mod tests;
