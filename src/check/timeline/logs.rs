//! How the logs of each partition grew and shrank, and who held each batch when.
//!
//! The logs of coordinators are left out. They grow with the time that passes, and no application's
//! record is in them.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::coordinators::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use faultline_protocol::observe::{
    BatchInfo, LogEvent, Observation, ReplicaEvent, ResponseEvent, TruncationReason,
};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, topic_of};
use faultline_scenario::{Action, DiskAction, Variant};
use faultline_trace::{Because, TraceEvent, broker_of};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;
use serde::Serialize;
use smallvec::SmallVec;

use crate::leaders::Leadership;
use crate::{Moment, Timeline};

/// One change of a partition.
#[derive(Clone, Debug)]
pub struct LogStep {
    pub at: Moment,
    /// It is [`BrokerId::NONE`] for a decision of the controller.
    pub broker: BrokerId,
    pub change: Change,
}

#[derive(Clone, Debug)]
pub enum Change {
    Decided(Box<Leadership>),
    Appended(BatchInfo),
    /// The log now ends at this offset.
    Truncated(Offset, TruncationReason),
    /// The log now begins at this offset.
    StartMoved(Offset),
    /// Compaction has left this part of the log.
    Compacted(Box<Part>),
    /// The broker has found this log on its disk.
    Loaded(Box<Part>),
    /// The broker has become leader or follower. With an empty disk, it reports nothing else about
    /// its log.
    TookRole {
        log_end: Offset,
    },
    /// The records below this offset are on the disk.
    Flushed(Offset),
    /// The broker, which believes that it leads, has moved its high watermark.
    HighWatermark(Offset),
    Started,
    Stopped {
        power_lost: bool,
        disk_replaced: bool,
    },
}

/// The batches of a log from one offset up to another.
#[derive(Clone, Debug)]
pub struct Part {
    pub from: Offset,
    pub to: Offset,
    pub batches: Vec<BatchInfo>,
}

/// Whether a partition belongs to a topic of coordinators.
pub fn is_internal(partition: &str) -> bool {
    partition.starts_with("__")
        && [OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC].contains(&topic_of(partition))
}

impl Timeline {
    /// The changes of a partition, in the order of time.
    pub fn steps(&self, partition: Name) -> &[LogStep] {
        self.logs.partitions.get(&partition).map_or(&[], |log| &log.steps)
    }

    /// Who held each batch of a partition when. This takes one pass over its changes.
    pub fn holdings(&self, partition: Name) -> Holdings {
        let mut holdings = Holdings::default();
        let mut replicas = BTreeMap::<BrokerId, Replica>::new();
        for step in self.steps(partition) {
            let replica = replicas.entry(step.broker).or_default();
            match &step.change {
                // A restart shows what an earlier power loss took, also if the topic was deleted in
                // between.
                Change::Loaded(_) if replica.lost_power.is_some() => holdings.apply(step, replica),
                _ if holdings.deleted.is_some() => {}
                Change::Decided(state) if state.is_deleted() => holdings.deleted = Some(step.at),
                _ => holdings.apply(step, replica),
            }
        }

        // A replaced disk is empty, even if its broker never speaks of the partition again.
        for (&broker, replica) in &mut replicas {
            if let Some(at) = replica.lost_disk {
                let change = Change::TookRole { log_end: Offset::ZERO };
                holdings.apply(&LogStep { at, broker, change }, replica);
            }
        }
        holdings
    }

    /// The number of offsets that followers served to consumers (KIP-392). One that was served
    /// twice counts twice.
    pub fn read_from_followers(&self) -> u64 {
        self.logs.read_from_followers
    }

    /// Whether retention, compaction or a client has removed records of a partition.
    pub fn has_cleaned_up(&self, partition: Name) -> bool {
        self.logs.partitions.get(&partition).is_some_and(|log| log.has_cleaned_up)
    }
}

#[derive(Default)]
pub(crate) struct Logs {
    partitions: FxHashMap<Name, Log>,
    read_from_followers: u64,
    /// The faults that replace a disk.
    replacements: Vec<Because>,
    /// The servers whose disks go with their power.
    ephemeral: BTreeSet<String>,
}

#[derive(Default)]
struct Log {
    steps: Vec<LogStep>,
    /// The brokers that believe that they lead.
    leaders: Vec<BrokerId>,
    has_cleaned_up: bool,
}

impl Logs {
    pub fn new(variant: &Variant) -> Logs {
        let faults = (0..).zip(&variant.faults);
        let replacements = faults
            .filter(|(_, it)| matches!(it.action, Action::Disk { what: DiskAction::Replace, .. }));
        Logs {
            replacements: replacements.map(|(index, _)| Because::Fault(index)).collect(),
            ephemeral: faultline_scenario::topology::ephemeral(variant),
            ..Logs::default()
        }
    }

    pub fn stop(&mut self, at: Moment, event: &TraceEvent, power_lost: bool) {
        let disk_replaced = event.because.is_some_and(|cause| self.replacements.contains(&cause))
            || (power_lost && self.ephemeral.contains(event.machine.as_str()));
        self.change_all(at, event.machine, &Change::Stopped { power_lost, disk_replaced });
    }

    pub fn decide(&mut self, state: &Leadership) {
        if !is_internal(&state.partition.name) {
            let log = self.partitions.entry(state.partition.name).or_default();
            log.has_cleaned_up |= state.is_deleted();
            log.steps.push(LogStep {
                at: state.from,
                broker: BrokerId::NONE,
                change: Change::Decided(state.clone().into()),
            });
        }
    }

    /// Applies the start or the stop of a machine, if that is a broker.
    pub(crate) fn change_all(&mut self, at: Moment, machine: Name, change: &Change) {
        let Some(broker) = broker_of(&machine) else { return };
        for log in self.partitions.values_mut() {
            log.steps.push(LogStep { at, broker, change: change.clone() });
        }
    }

    pub fn observe(&mut self, at: Moment, machine: Name, observation: &Observation) {
        let Some(partition) = observation.partition().filter(|of| !is_internal(&of.name)) else {
            return;
        };
        let Some(broker) = broker_of(&machine) else { return };
        let log = self.partitions.entry(partition.name).or_default();
        let part = |from, to, batches: &[BatchInfo]| {
            Box::new(Part { from, to, batches: batches.to_vec() })
        };

        let change = match observation {
            Observation::Log(_, event) => match event {
                LogEvent::Appended { batches, .. } => {
                    for batch in batches {
                        log.steps.push(LogStep { at, broker, change: Change::Appended(*batch) });
                    }
                    return;
                }
                LogEvent::Truncated { to, reason, .. } => Change::Truncated(*to, *reason),
                LogEvent::StartMoved { to, .. } => Change::StartMoved(*to),
                LogEvent::Compacted { from, to, batches, .. } => {
                    Change::Compacted(part(*from, *to, batches))
                }
                LogEvent::Loaded { log_start, log_end, batches, .. } => {
                    // The first segment can still have batches below the log start, which nobody
                    // can read.
                    let expired = batches.partition_point(|batch| batch.last_offset < *log_start);
                    Change::Loaded(part(*log_start, *log_end, &batches[expired..]))
                }
                LogEvent::Flushed { offset } => Change::Flushed(*offset),
                _ => return,
            },
            Observation::Replica(_, event) => match *event {
                ReplicaEvent::HighWatermark { offset, as_leader: true, .. } => {
                    Change::HighWatermark(offset)
                }
                ReplicaEvent::BecameLeader { log_end, .. }
                | ReplicaEvent::BecameFollower { log_end, .. } => {
                    log.leaders.retain(|leader| *leader != broker);
                    if matches!(event, ReplicaEvent::BecameLeader { .. }) {
                        log.leaders.push(broker);
                    }
                    Change::TookRole { log_end }
                }
                _ => return,
            },
            Observation::Response(_, ResponseEvent::Served { from, to })
                if !log.leaders.contains(&broker) =>
            {
                self.read_from_followers += (to.0 - from.0).max(0).unsigned_abs();
                return;
            }
            _ => return,
        };

        log.has_cleaned_up |= matches!(change, Change::StartMoved(_) | Change::Compacted(_));
        log.steps.push(LogStep { at, broker, change });
    }
}

/// The reason why a log no longer has a record. The player's words have a text under each name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Removal {
    DivergingEpoch,
    OutOfRange,
    HighWatermark,
    PowerLoss,
    FlushedAndLost,
    DiskReplaced,
    /// It was missing after a restart without a power loss.
    Restart,
    Expired,
    Compacted,
    TopicDeleted,
}

/// The time in which one broker held one batch.
#[derive(Clone, Debug)]
pub struct Holding {
    pub broker: BrokerId,
    pub gained: Moment,
    /// For a batch that a power loss took, this is the power loss and not the restart that revealed
    /// it.
    pub lost: Option<Moment>,
    /// The way in which it lost the batch, if it did.
    pub how: Option<Removal>,
    base_offset: Offset,
    /// The moments at which the log start moved into the batch, each with the new start.
    trimmed: Vec<(Moment, Offset)>,
}

impl Holding {
    pub fn lost_event(&self) -> Option<usize> {
        self.lost.map(|lost| lost.event)
    }

    /// The holding of one record of the batch. It ends early if the log start passes that record.
    fn of_record(&self, offset: Offset) -> Holding {
        let trimmed = self.trimmed.iter().find(|(_, start)| offset < *start).map(|(at, _)| *at);
        let how = trimmed.map(|_| Removal::Expired).or(self.how);
        Holding { lost: trimmed.or(self.lost), how, trimmed: Vec::new(), ..*self }
    }
}

/// Compaction changes the CRC of a batch, but keeps its last offset and its epoch.
fn key(batch: &BatchInfo) -> (Offset, LeaderEpoch) {
    (batch.last_offset, batch.leader_epoch)
}

/// The holders of all batches of one partition.
#[derive(Default)]
pub struct Holdings {
    batches: BTreeMap<(Offset, LeaderEpoch), Vec<Holding>>,
    longest_batch: i64,
    /// The deletion of the topic. Brokers that do not know of it yet change nothing any more.
    pub deleted: Option<Moment>,
}

/// One replica during the pass.
#[derive(Default)]
struct Replica {
    /// By their last offsets.
    batches: BTreeMap<Offset, BatchInfo>,
    flushed: i64,
    /// The power loss since which the broker has said nothing about its log.
    lost_power: Option<Moment>,
    /// The first replacement of its disk in that time.
    lost_disk: Option<Moment>,
}

impl Replica {
    /// Its batches that end between two offsets, except those that are `kept`.
    fn batches_between(&self, from: Offset, to: Offset, kept: &[BatchInfo]) -> Vec<BatchInfo> {
        let old = self.batches.range(from..to.max(from)).map(|(_, batch)| *batch);
        old.filter(|old| kept.binary_search_by_key(&key(old), key).is_err()).collect()
    }
}

impl Holdings {
    /// Who held the record at `offset` of the batch that a leader appended at event `appended`, and
    /// when.
    pub fn of(&self, batch: &BatchInfo, offset: Offset, appended: usize) -> SmallVec<Holding, 3> {
        let all = self.batches.get(&key(batch)).into_iter().flatten();
        all.filter(|holding| holding.gained.event >= appended)
            .map(|holding| holding.of_record(offset))
            // A batch that is loaded with the log start in its middle does not bring back its first
            // records.
            .filter(|holding| holding.lost_event() != Some(holding.gained.event))
            .collect()
    }

    /// The holders of each record that was ever at an offset, with the epoch of that record. The
    /// deletion of the topic ends their holdings.
    pub fn at(&self, offset: Offset) -> impl Iterator<Item = (LeaderEpoch, Vec<Holding>)> {
        let near = self.batches.range(
            (offset, LeaderEpoch::NONE)..(offset + self.longest_batch + 1, LeaderEpoch::NONE),
        );
        let end = move |holding: &Holding| match holding.of_record(offset) {
            it @ Holding { lost: None, .. } => Holding {
                lost: self.deleted,
                how: self.deleted.map(|_| Removal::TopicDeleted),
                ..it
            },
            it => it,
        };
        near.filter(move |(_, all)| all[0].base_offset <= offset)
            .map(move |((_, epoch), all)| (*epoch, all.iter().map(end).collect()))
    }

    /// The time at which the last copy of a missing record disappeared, but not before its
    /// acknowledgement. Returns `None` if a broker still holds it.
    pub fn gone_at(&self, offset: Offset, acked_at: Time) -> Option<Time> {
        let mut own = self.at(offset).filter(|(_, all)| all[0].gained.at <= acked_at).peekable();
        if own.peek().is_none() {
            return Some(acked_at);
        }
        own.filter_map(|(_, all)| Some(last_removal(&all)?.0.at.max(acked_at))).max()
    }

    fn apply(&mut self, step: &LogStep, replica: &mut Replica) {
        const END: Offset = Offset(i64::MAX);

        match &step.change {
            Change::Appended(batch) => self.gain(step, batch, replica),
            Change::Truncated(log_end, _) | Change::TookRole { log_end } => {
                self.lose(step, &replica.batches_between(*log_end, END, &[]), replica);
            }
            Change::StartMoved(to) => {
                self.lose(step, &replica.batches_between(Offset::ZERO, *to, &[]), replica);
                self.trim(step, *to, replica);
            }
            Change::Compacted(part) => {
                self.lose(
                    step,
                    &replica.batches_between(part.from, part.to, &part.batches),
                    replica,
                );
            }
            Change::Loaded(log) => {
                self.lose(step, &replica.batches_between(Offset::ZERO, END, &log.batches), replica);
                for batch in &log.batches {
                    self.gain(step, batch, replica);
                }
                self.trim(step, log.from, replica);
            }
            Change::Flushed(offset) => replica.flushed = offset.0,
            Change::Stopped { power_lost: true, disk_replaced } => {
                replica.lost_power.get_or_insert(step.at);
                if *disk_replaced {
                    replica.lost_disk.get_or_insert(step.at);
                }
            }
            Change::Decided(_)
            | Change::HighWatermark(_)
            | Change::Started
            | Change::Stopped { .. } => {}
        }
    }

    /// Ends the holdings of batches. A restart only reveals what an earlier power loss has taken.
    fn lose(&mut self, step: &LogStep, lost: &[BatchInfo], replica: &mut Replica) {
        let mut lost_power = None;
        let mut lost_disk = None;
        if matches!(step.change, Change::Loaded(_) | Change::TookRole { .. }) {
            lost_power = replica.lost_power.take();
            lost_disk = replica.lost_disk.take();
        }

        for batch in lost {
            replica.batches.remove(&batch.last_offset);

            // A flushed batch survives a power loss, and goes with its disk.
            let was_flushed = batch.last_offset.0 < replica.flushed;
            let lost_at = if was_flushed { lost_disk.or(lost_power) } else { lost_power };
            let how = match step.change {
                Change::Truncated(_, TruncationReason::DivergingEpoch) => Removal::DivergingEpoch,
                Change::Truncated(_, TruncationReason::OutOfRange) => Removal::OutOfRange,
                Change::Truncated(_, TruncationReason::HighWatermark) => Removal::HighWatermark,
                Change::StartMoved(_) => Removal::Expired,
                Change::Compacted(_) => Removal::Compacted,
                _ if lost_at.is_none() => Removal::Restart,
                _ if lost_at == lost_disk => Removal::DiskReplaced,
                _ if was_flushed => Removal::FlushedAndLost,
                _ => Removal::PowerLoss,
            };
            if let Some(holding) = self.current(batch, step.broker) {
                holding.lost = Some(lost_at.unwrap_or(step.at));
                holding.how = Some(how);
            }
        }

        // If the log has lost its end, the batches that take these offsets are not yet flushed.
        if let Some(first) = lost.first()
            && replica.batches.range(first.last_offset..).next().is_none()
        {
            replica.flushed = replica.flushed.min(first.base_offset.0);
        }
    }

    fn gain(&mut self, step: &LogStep, batch: &BatchInfo, replica: &mut Replica) {
        let BatchInfo { base_offset, last_offset, .. } = *batch;
        let known = replica.batches.insert(last_offset, *batch);
        if known.is_some() {
            return;
        }

        let holding = Holding {
            broker: step.broker,
            gained: step.at,
            lost: None,
            how: None,
            base_offset,
            trimmed: Vec::new(),
        };
        self.batches.entry(key(batch)).or_default().push(holding);
        self.longest_batch = self.longest_batch.max(last_offset - base_offset);
    }

    /// Notes a log start that lies within the first batch of a replica.
    fn trim(&mut self, step: &LogStep, start: Offset, replica: &Replica) {
        if let Some(first) = replica.batches.values().next()
            && first.base_offset < start
            && let Some(holding) = self.current(first, step.broker)
        {
            holding.trimmed.push((step.at, start));
        }
    }

    fn current(&mut self, batch: &BatchInfo, broker: BrokerId) -> Option<&mut Holding> {
        self.batches.get_mut(&key(batch))?.iter_mut().rfind(|holding| holding.broker == broker)
    }
}

/// The loss of a record's last copy. Returns `None` if a broker still holds one.
pub(crate) fn last_removal(holdings: &[Holding]) -> Option<(Moment, Removal)> {
    let all: Option<Vec<_>> = holdings.iter().map(|it| it.lost.zip(it.how)).collect();
    all?.into_iter().max_by_key(|(at, _)| *at)
}

/// The brokers that held a record just after event `at`, in order.
pub fn holders(holdings: &[Holding], at: usize) -> Vec<BrokerId> {
    let holds = |holding: &&Holding| {
        holding.gained.event <= at && holding.lost.is_none_or(|lost| at < lost.event)
    };
    let mut holders: Vec<BrokerId> =
        holdings.iter().filter(holds).map(|holding| holding.broker).collect();
    holders.sort_unstable();
    holders
}
