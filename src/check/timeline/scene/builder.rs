//! Turns the events of a run into the changes of a scene.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use faultline_protocol::observe::{
    BatchInfo, BrokerEvent, ControllerEvent, LogEvent, Observation, ReplicaEvent, TransactionEvent,
};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use faultline_trace::history::{EventType, History};
use faultline_trace::{OperationError, TraceEvent, TraceKind, broker_of};
use faultline_world::Time;
use indexmap::IndexMap;
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::{Beyond, Cast, Change, Eligibility, Reader, Scene, Source, Values, values};
use crate::Moment;
use crate::logs::{self, Holdings, Removal, last_removal};

/// A run with more changes than this drops role changes that follow each other too fast for the
/// page to show.
const CHANGES_MAX: usize = 2_000;
/// The number of moments that the page's chart of the whole run can tell apart.
const MOMENTS: u64 = 1_000;

/// Replays a run, and records the changes between the two offsets.
pub(super) struct SceneBuilder<'a> {
    pub run: &'a Source<'a>,
    pub partition: &'a TopicPartition,
    pub from: Offset,
    pub to: Offset,
    pub values: Values,
    pub wanted: BTreeSet<u64>,
    pub readers: Vec<Reader>,
    holdings: Holdings,
    /// The leader and its epoch, as the controller has decided them.
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    is_deleted: bool,
    /// The epoch of the last batch that a leader appended.
    appended_in: LeaderEpoch,
    /// The last recorded state of each broker's log.
    logs: BTreeMap<BrokerId, Shown>,
    roles: Option<Change>,
    committed: BTreeMap<usize, Offset>,
    /// The ids of transactional producers, each with its open transaction in this partition.
    transactional: BTreeMap<i64, Option<OpenTransaction>>,
    stable: Option<Offset>,
    brokers: BTreeSet<BrokerId>,
    pub cast: Cast,
    changes: Vec<(u64, Change)>,
}

/// The writes of one transaction to the partition.
struct OpenTransaction {
    first: (Offset, LeaderEpoch),
    /// Those of its records that are followed.
    values: Vec<u64>,
}

/// A broker's log between the offsets: the epoch of each record that it has.
#[derive(Clone)]
struct Shown {
    epochs: Vec<Option<LeaderEpoch>>,
    high_watermark: Offset,
    flushed: Offset,
}

impl<'a> SceneBuilder<'a> {
    pub(super) fn new(
        run: &'a Source<'a>,
        partition: &'a TopicPartition,
        from: Offset,
        to: Offset,
    ) -> SceneBuilder<'a> {
        SceneBuilder {
            run,
            partition,
            from,
            to,
            values: values(run.trace, partition),
            wanted: BTreeSet::new(),
            readers: Vec::new(),
            holdings: run.timeline.holdings(partition.name),
            leader: BrokerId::NONE,
            leader_epoch: LeaderEpoch::NONE,
            is_deleted: false,
            appended_in: LeaderEpoch::NONE,
            logs: BTreeMap::new(),
            roles: None,
            committed: BTreeMap::new(),
            transactional: BTreeMap::new(),
            stable: None,
            brokers: BTreeSet::new(),
            cast: Cast::default(),
            changes: Vec::new(),
        }
    }

    pub(super) fn record(&mut self, at: Time, change: Change) {
        self.changes.push((self.micros(at), change));
    }

    pub(super) fn micros(&self, at: Time) -> u64 {
        u64::try_from(at.since(self.run.period.start).as_micros()).unwrap_or(u64::MAX)
    }

    fn shown(&mut self, broker: BrokerId) -> &mut Shown {
        let from = self.from.0;
        let to = self.to.0;
        let nothing = || Shown {
            epochs: vec![None; (to - from) as usize],
            high_watermark: Offset::ZERO,
            flushed: Offset::ZERO,
        };
        self.logs.entry(broker).or_insert_with(nothing)
    }

    /// Whether a position has another place in the picture than before. All positions before the
    /// scene's offsets share one place, and so do all after them.
    fn has_moved(&self, before: Option<Offset>, now: Offset) -> bool {
        let place = |offset: Offset| offset.0.clamp(self.from.0 - 1, self.to.0 + 1);
        before.map(place) != Some(place(now))
    }

    pub(super) fn step(&mut self, event: &TraceEvent) {
        let broker = broker_of(&event.machine);

        match &event.what {
            TraceKind::Observed(observation) => self.observe(event.at, broker, observation),
            TraceKind::Sent { partition, value } if self.is_followed(partition, *value) => {
                self.record(event.at, Change::Sent(*value, event.machine));
            }
            TraceKind::Acked { partition, value, .. } if self.is_followed(partition, *value) => {
                self.record(event.at, Change::Acked(*value, event.machine));
            }
            TraceKind::Failed { partition, value, error }
                if self.is_followed(partition, *value) =>
            {
                self.record(event.at, Change::Failed(*value, event.machine, *error));
            }
            TraceKind::Unknown { partition, value, error }
                if self.is_followed(partition, *value) =>
            {
                let change = if *error == OperationError::NotAwaited {
                    Change::NoAck(*value, event.machine)
                } else {
                    Change::Unknown(*value, event.machine, *error)
                };
                self.record(event.at, change);
            }
            TraceKind::Processed { partition, offset, value }
                if *partition == self.partition.name =>
            {
                let value = value.map_or(-1, |value| i64::try_from(value).unwrap_or(-1));
                if (self.from.0..self.to.0).contains(offset)
                    && let Some(reader) = self.reader(&event.machine)
                {
                    self.record(event.at, Change::Read(reader, Offset(*offset), vec![value]));
                }
            }
            TraceKind::Committed { partition, offset } if *partition == self.partition.name => {
                let Some(reader) = self.reader(&event.machine) else { return };
                let offset = Offset(*offset);
                let previous = self.committed.insert(reader, offset);
                if self.has_moved(previous, offset) {
                    self.record(event.at, Change::Commit(reader, offset));
                }
            }
            TraceKind::FaultStarted { index, targets } => {
                let brokers = targets.iter().filter_map(|target| broker_of(target)).collect();
                self.record(event.at, Change::Fault(*index, brokers));
            }
            TraceKind::FaultEnded { index, .. } => self.record(event.at, Change::Healed(*index)),
            TraceKind::Started if let Some(broker) = broker => {
                self.record(event.at, Change::Up(broker))
            }
            TraceKind::Stopped { power_lost } if let Some(broker) = broker => {
                self.record(event.at, Change::Down(broker, *power_lost))
            }
            _ => {}
        }
    }

    pub(super) fn is_followed(&self, partition: &str, value: u64) -> bool {
        *partition == *self.partition.name && self.wanted.contains(&value)
    }

    pub(super) fn reader(&self, machine: &str) -> Option<usize> {
        self.readers.iter().position(|reader| reader.name == machine)
    }

    fn observe(&mut self, at: Time, broker: Option<BrokerId>, observation: &Observation) {
        // Brokers that do not know of the topic's deletion yet change nothing any more.
        if self.is_deleted && observation.partition() == Some(*self.partition) {
            return;
        }

        match (observation, broker) {
            (Observation::Log(partition, event), Some(broker)) if partition == self.partition => {
                self.observe_log(at, broker, event);
            }
            (Observation::Replica(partition, event), Some(broker))
                if partition == self.partition =>
            {
                match event {
                    ReplicaEvent::HighWatermark { offset, .. } => {
                        self.record_high_watermark(at, broker, *offset)
                    }
                    ReplicaEvent::BecameLeader { leader_epoch, .. } => {
                        self.record(at, Change::Leads(broker, *leader_epoch));
                    }
                    ReplicaEvent::BecameFollower { leader, .. } => {
                        self.record(at, Change::Follows(broker, *leader));
                    }
                    ReplicaEvent::IsrView { .. }
                    | ReplicaEvent::BeyondSegment
                    | ReplicaEvent::BeforeLogEnd => {}
                }
            }
            (
                Observation::Controller(ControllerEvent::PartitionChanged {
                    partition,
                    replicas,
                    leader,
                    leader_epoch,
                    isr,
                    elr,
                    unclean,
                    ..
                }),
                _,
            ) if partition == self.partition => {
                if let Some(reason) = self.eligibility(*leader, isr, *unclean) {
                    self.record(at, Change::Chosen(reason));
                }

                self.brokers.extend(replicas);
                self.leader = *leader;
                self.leader_epoch = *leader_epoch;
                let roles = Change::Roles(*leader, *leader_epoch, isr.clone(), elr.clone());
                if self.roles.as_ref() != Some(&roles) {
                    self.roles = Some(roles.clone());
                    self.record(at, roles);
                }
            }
            (
                Observation::Transaction(
                    _,
                    TransactionEvent::Initialized { producer_id, .. }
                    | TransactionEvent::Added { producer_id, .. },
                ),
                _,
            ) => {
                self.transactional.entry(*producer_id).or_default();
            }
            (Observation::Controller(ControllerEvent::PartitionDeleted { partition, .. }), _)
                if partition == self.partition =>
            {
                self.is_deleted = true;
                self.record(
                    at,
                    Change::Roles(BrokerId::NONE, self.leader_epoch, Vec::new(), Vec::new()),
                );
            }
            (Observation::Broker(BrokerEvent::CleanShutdown), Some(broker)) => {
                self.record(at, Change::Down(broker, false))
            }
            _ => {}
        }
    }

    /// Why the controller could choose `leader`, if that is new. A new partition needs no reason.
    fn eligibility(
        &self,
        leader: BrokerId,
        isr: &[BrokerId],
        unclean: bool,
    ) -> Option<Eligibility> {
        let Some(Change::Roles(before, _, old_isr, old_elr)) = &self.roles else { return None };
        if leader == BrokerId::NONE || leader == *before {
            return None;
        }

        Some(if unclean {
            Eligibility::WasBehind
        } else if old_isr.contains(&leader) {
            Eligibility::WasInSync
        } else if old_elr.contains(&leader) {
            Eligibility::WasEligible
        } else if old_isr.is_empty() && isr == [leader] {
            Eligibility::WasLast
        } else {
            // One change can add a replica to the ISR, complete a reassignment and elect it.
            Eligibility::WasInSync
        })
    }

    fn observe_log(&mut self, at: Time, broker: BrokerId, event: &LogEvent) {
        match event {
            LogEvent::Appended { as_leader: true, batches, sequences, .. } => {
                for batch in batches {
                    self.appended_in = batch.leader_epoch;
                    if let Some(sequences) = sequences {
                        self.add_to_transaction(at, sequences.producer_id, batch);
                    }
                }
            }
            LogEvent::TransactionEnded { offset, producer_id, is_commit } => {
                self.end_transaction(at, *offset, *producer_id, *is_commit);
            }
            LogEvent::Loaded { high_watermark, .. } => {
                self.record_high_watermark(at, broker, *high_watermark)
            }
            _ => {}
        }
    }

    /// The followed value that a leader wrote at each offset in each epoch, in the order of time.
    pub(super) fn places(&self) -> IndexMap<(Offset, LeaderEpoch), u64, FxBuildHasher> {
        let mut places = IndexMap::default();
        for step in self.run.timeline.steps(self.partition.name) {
            let logs::Change::Appended(batch) = step.change else { continue };
            for (value, offset) in
                self.values.get(&batch.crc).into_iter().flatten().zip(batch.base_offset.0..)
            {
                if self.wanted.contains(value) {
                    places.insert((Offset(offset), batch.leader_epoch), *value);
                }
            }
        }
        places
    }

    /// The copies that each broker gained and lost, and the losses of last copies, in their order.
    pub(super) fn changes_of_copies(&self) -> Vec<(Moment, Change)> {
        let places = self.places();
        let mut all = Vec::new();
        for offset in (self.from.0..self.to.0).map(Offset) {
            for (epoch, holdings) in self.holdings.at(offset) {
                let value = places.get(&(offset, epoch)).map_or(-1, |value| *value as i64);
                for copy in holdings.iter().filter(|copy| copy.lost != Some(copy.gained)) {
                    all.push((copy.gained, Change::Has(copy.broker, offset, epoch, vec![value])));
                    if let (Some(lost), Some(how)) = (copy.lost, copy.how) {
                        let gone =
                            Change::Gone(copy.broker, offset, offset + 1, how, Beyond::Neither);
                        all.push((lost, gone));
                    }
                }
            }
        }
        all.sort_by_key(|(at, change)| (*at, matches!(change, Change::Has(..))));
        all.dedup_by(|(at, next), (since, joined)| at == since && joined.absorb(next));
        for (at, change) in &mut all {
            if let Change::Gone(broker, from, to, how, beyond) = change {
                *beyond = self.beyond(*at, *broker, *from..*to, *how);
            }
        }

        let mut copies: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        for (&(offset, epoch), &value) in &places {
            let Some((_, holdings)) = self.holdings.at(offset).find(|it| it.0 == epoch) else {
                continue;
            };
            // A retry can write a record again after its last copy was gone.
            let earlier = copies.entry(value).or_default();
            let written = holdings[0].gained;
            if let Some((at, how)) = last_removal(earlier).filter(|(at, _)| *at < written) {
                all.extend([(at, Change::Lost(value, how)), (written, Change::Back(value))]);
            }
            earlier.extend(holdings);
        }

        for (value, holdings) in copies {
            if let Some((at, how)) = last_removal(&holdings) {
                all.push((at, Change::Lost(value, how)));
            }
        }
        all.sort_by_key(|(at, _)| *at);
        all
    }

    /// Whether a broker lost the records outside the scene that border on the `removed` ones too.
    fn beyond(&self, at: Moment, broker: BrokerId, removed: Range<Offset>, how: Removal) -> Beyond {
        let is_removed = |offset: Offset| {
            let mut copies = self.holdings.at(offset).flat_map(|(_, copies)| copies);
            copies.any(|it| it.broker == broker && it.lost == Some(at) && it.how == Some(how))
        };
        let has_earlier = removed.start == self.from && is_removed(Offset(self.from.0 - 1));
        let has_later = removed.end == self.to && is_removed(self.to);

        match (has_earlier, has_later) {
            (false, false) => Beyond::Neither,
            (true, false) => Beyond::Earlier,
            (false, true) => Beyond::Later,
            (true, true) => Beyond::Both,
        }
    }

    pub(super) fn record_copies(&mut self, at: Time, change: Change) {
        let first = self.from;
        let slots = |from: Offset, to: Offset| (from - first) as usize..(to - first) as usize;
        match change {
            Change::Has(broker, from, epoch, ref values) => {
                self.shown(broker).epochs[slots(from, from + values.len() as i64)].fill(Some(epoch))
            }
            Change::Gone(broker, from, to, ..) => {
                self.shown(broker).epochs[slots(from, to)].fill(None)
            }
            _ => {}
        }
        self.record(at, change);
    }

    /// Records what follows from the logs after an event: the flushed and the last stable offset.
    pub(super) fn settle(&mut self, event: &TraceEvent) {
        if let Some(broker) = broker_of(&event.machine).filter(|it| self.logs.contains_key(it)) {
            let Shown { ref epochs, flushed, .. } = self.logs[&broker];
            let now = match &event.what {
                // The records that survive a power loss were on the disk. If none of the scene's
                // does, it says nothing about the earlier ones.
                TraceKind::Stopped { power_lost: true } => {
                    let last = epochs.iter().rposition(Option::is_some);
                    last.map_or(Offset::ZERO, |slot| self.from + slot as i64 + 1)
                }
                TraceKind::Observed(Observation::Log(of, change)) if of == self.partition => {
                    match *change {
                        LogEvent::Flushed { offset } => offset.max(flushed),
                        LogEvent::Truncated { to, .. } | LogEvent::Loaded { log_end: to, .. } => {
                            to.min(flushed)
                        }
                        _ => flushed,
                    }
                }
                _ => flushed,
            };
            self.shown(broker).flushed = now;
            if self.has_moved(Some(flushed), now) {
                self.record(event.at, Change::Disk(broker, now));
            }
        }
        self.record_last_stable_offset(event.at);
    }

    /// Adds a producer's batch to its transaction, if it has one.
    fn add_to_transaction(&mut self, at: Time, producer_id: i64, batch: &BatchInfo) {
        let Some(open) = self.transactional.get_mut(&producer_id) else { return };
        let held = self.values.get(&batch.crc).cloned().unwrap_or_default();
        let values: Vec<u64> =
            held.iter().copied().filter(|value| self.wanted.contains(value)).collect();
        let first = (batch.base_offset, batch.leader_epoch);
        open.get_or_insert_with(|| OpenTransaction { first, values: Vec::new() })
            .values
            .extend(&values);
        if !values.is_empty() {
            self.record(at, Change::Open(values));
        }
    }

    /// The leader appended the marker of a producer's transaction.
    fn end_transaction(&mut self, at: Time, offset: Offset, producer_id: i64, is_commit: bool) {
        let open = self.transactional.get_mut(&producer_id).and_then(Option::take);
        let values = open.map_or(Vec::new(), |transaction| transaction.values);
        if !values.is_empty() || (self.from..self.to).contains(&offset) {
            self.record(at, Change::Ended(offset, self.appended_in, is_commit, values));
        }
    }

    /// Records the leader's last stable offset: the high watermark, or the first record of an open
    /// transaction.
    fn record_last_stable_offset(&mut self, at: Time) {
        if self.transactional.is_empty() {
            return;
        }
        let Some(leader) = self.logs.get(&self.leader) else { return };

        let holds = |&(offset, epoch): &(Offset, LeaderEpoch)| {
            let own = self.holdings.at(offset).filter(|(written_in, _)| *written_in == epoch);
            own.flat_map(|(_, copies)| copies).any(|copy| {
                let is_gone = copy.lost.is_some_and(|lost| lost.at <= at);
                copy.broker == self.leader && copy.gained.at <= at && !is_gone
            })
        };
        let open = self
            .transactional
            .values()
            .flatten()
            .map(|of| of.first)
            .filter(holds)
            .map(|(offset, _)| offset)
            .min();

        let stable = open.map_or(leader.high_watermark, |open| open.min(leader.high_watermark));
        if self.has_moved(self.stable, stable) {
            self.stable = Some(stable);
            self.record(at, Change::Stable(stable));
        }
    }

    fn record_high_watermark(&mut self, at: Time, broker: BrokerId, offset: Offset) {
        let before = std::mem::replace(&mut self.shown(broker).high_watermark, offset);
        if self.has_moved(Some(before), offset) {
            self.record(at, Change::Hw(broker, offset));
        }
    }

    /// Adds the reads of consumers without a group, which only the history has.
    pub(super) fn record_polls(&mut self, history: &History) {
        let mut readers: FxHashMap<i64, usize> = FxHashMap::default();
        for event in self.run.trace {
            if let TraceKind::Process { process } = event.what
                && let Some(reader) = self.reader(&event.machine)
                && self.readers[reader].group.is_none()
            {
                readers.insert(process, reader);
            }
        }
        if readers.is_empty() {
            return;
        }

        for event in history.iter().filter(|event| event.kind == EventType::Ok) {
            let Some(reader) = readers.get(&event.process) else { continue };
            for (_, offset, value) in event.polled().filter(|(of, ..)| *of == self.partition.name) {
                if let Some(offset) =
                    offset.filter(|offset| (self.from.0..self.to.0).contains(offset))
                {
                    let value = value.to_json().as_i64().unwrap_or(-1);
                    self.record(
                        Time::from_nanos(event.time),
                        Change::Read(*reader, Offset(offset), vec![value]),
                    );
                }
            }
        }
    }

    pub(super) fn finish(mut self, log_end: Offset) -> Scene {
        self.changes.sort_by_key(|(at, _)| *at);

        // Consumers that meet none of these records are not shown, so the others are renumbered.
        let mut reads = BTreeSet::new();
        for (_, change) in &self.changes {
            if let Change::Read(reader, ..) | Change::Skipped(reader, ..) = change {
                reads.insert(*reader);
            }
        }
        self.changes.retain_mut(|(_, change)| {
            let Some(reader) = change.reader_mut() else { return true };
            let Some(renumbered) = reads.iter().position(|other| other == reader) else {
                return false;
            };
            *reader = renumbered;
            true
        });

        let end = self.micros(self.run.period.end);
        if self.changes.len() > CHANGES_MAX {
            thin_out(&mut self.changes, end / MOMENTS);
        }
        Scene {
            topic: self.partition.topic.to_string(),
            partition: self.partition.to_string(),
            from: self.from,
            to: self.to,
            log_end,
            brokers: self.brokers.into_iter().collect(),
            partitions: Vec::new(),
            keys: BTreeMap::new(),
            tombstones: BTreeSet::new(),
            details: Vec::new(),
            groups: Vec::new(),
            decisions: Vec::new(),
            readers: reads.iter().map(|reader| self.readers[*reader].clone()).collect(),
            end,
            changes: self.changes,
            cast: self.cast,
        }
    }
}

/// Removes each role change that another one follows within `micros`, with its reason.
fn thin_out(changes: &mut Vec<(u64, Change)>, micros: u64) {
    let mut next = u64::MAX;
    changes.reverse();
    changes.retain(|(at, change)| {
        let is_kept = match change {
            Change::Roles(..) => next - at > micros,
            Change::Chosen(_) => next == *at,
            _ => true,
        };
        if is_kept && matches!(change, Change::Roles(..)) {
            next = *at;
        }
        is_kept
    });
    changes.reverse();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_that_flap_are_thinned_out() {
        let roles = |at: u64| {
            (at, Change::Roles(BrokerId(1), LeaderEpoch(0), vec![BrokerId(at as i32)], Vec::new()))
        };
        let mut changes = vec![roles(0), roles(50), (55, Change::Back(1)), roles(60), roles(500)];
        thin_out(&mut changes, 100);
        assert_eq!(changes, [(55, Change::Back(1)), roles(60), roles(500)]);
    }
}
