//! The view of a group: its members, and for each partition its owner, its position and its
//! committed offset. Its times are those of a [`Scene`].

use std::collections::BTreeSet;

use faultline_protocol::observe::{Observation, ReplicaEvent, ShareStep};
use faultline_protocol::{TopicPartition, topic_of};
use faultline_trace::{MemberEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use itertools::Itertools as _;
use serde::Serialize;

use super::{Change, Scene, Source};
use crate::Timeline;
use crate::groups::GroupRecord;

const GROUPS_MAX: usize = 3;
const PARTITIONS_MAX: usize = 6;
/// The most ranges of marked records in one partition.
const MARKS_MAX: usize = 40;
/// The most changes of owners that get a moment of their own.
const MOVES_MAX: usize = 200;

/// The values that something takes, each with the time from which it holds.
#[derive(Clone, Debug, Serialize)]
pub struct Track<T>(pub Vec<(u64, T)>);

#[derive(Clone, Debug, Serialize)]
pub struct GroupView {
    pub name: Name,
    pub is_shared: bool,
    /// Each member, and whether its application runs.
    pub members: Vec<(Name, Track<bool>)>,
    pub partitions: Vec<PartitionView>,
    /// The number of the topic's partitions that are not shown.
    pub hidden: usize,
    /// The number of other topics that the group reads. The view has none of their partitions.
    pub other_topics: usize,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionView {
    pub name: Name,
    /// The members that believe to own it. In a share group, those that have got its records.
    pub owners: Track<Vec<usize>>,
    /// The high watermark.
    pub end: Track<i64>,
    /// The offset after the last processed record. In a share group, after the highest one.
    pub position: Track<i64>,
    /// In a share group, this is the stored start offset.
    pub committed: Track<i64>,
    pub marks: Vec<Mark>,
}

/// Neighbouring records with the same harm.
#[derive(Clone, Debug, Serialize)]
pub struct Mark {
    pub harm: MarkedHarm,
    pub first: i64,
    /// The last one that the harm has hit so far.
    pub last: Track<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum MarkedHarm {
    Skipped,
    Exhausted,
    Reprocessed,
}

impl<T: Clone + PartialEq> Track<T> {
    pub fn at(&self, time: u64) -> Option<T> {
        let known = &self.0[..self.0.partition_point(|(since, _)| *since <= time)];
        known.last().map(|(_, value)| value.clone())
    }

    pub fn last(&self) -> Option<T> {
        self.at(u64::MAX)
    }

    pub fn set(&mut self, now: u64, value: T) {
        self.0.pop_if(|(since, _)| *since == now);
        if self.0.last().is_none_or(|(_, last)| *last != value) {
            self.0.push((now, value));
        }
    }

    /// Keeps only the values that hold at one of these times.
    fn thin(&mut self, times: &BTreeSet<u64>) {
        let whole = std::mem::take(self);
        for (time, value) in times.iter().filter_map(|time| Some((*time, whole.at(*time)?))) {
            self.set(time, value);
        }
    }
}

impl<T> Default for Track<T> {
    fn default() -> Track<T> {
        Track(Vec::new())
    }
}

impl Timeline {
    /// The partitions that the views of groups show beside one, with that one. There are none if no
    /// group reads its topic.
    pub fn viewed_partitions(&self, own: TopicPartition) -> BTreeSet<Name> {
        if self.groups.of_topic(&own.topic).next().is_none() {
            return BTreeSet::new();
        }

        let all = self.partitions_like(own).into_iter();
        all.sorted_by_key(|it| *it != own).take(PARTITIONS_MAX).map(|it| it.name).collect()
    }

    fn count_other_topics(&self, group: Name, own: TopicPartition) -> usize {
        let topics = self.leaderships().iter().map(|it| it.partition.topic.as_str());
        let is_read = |topic: &str| self.groups.of_topic(topic).any(|(name, ..)| name == group);
        let others = topics.filter(|topic| *topic != own.topic.as_str());
        others.sorted().dedup().filter(|topic| is_read(topic)).count()
    }

    fn partitions_like(&self, own: TopicPartition) -> Vec<TopicPartition> {
        let all =
            self.leaderships().iter().map(|it| it.partition).filter(|it| it.topic == own.topic);
        all.sorted_by_key(|it| it.partition).dedup().collect()
    }
}

impl Scene {
    /// Adds the views of the groups that read the topic of `own`. The trace must have the events of
    /// the [viewed partitions](Timeline::viewed_partitions).
    pub fn add_groups(&mut self, run: &Source<'_>, own: TopicPartition) {
        let skipped = &self.cast.skipped;
        let timeline = run.timeline;
        let shown = timeline.viewed_partitions(own);
        let all = timeline.partitions_like(own);
        let micros = |at: Time| at.max(run.period.start).since(run.period.start).as_micros() as u64;
        let exhausted = timeline.exhausted();
        let reprocessed = timeline.reprocessed();

        let has_skipped = |name: Name| skipped.iter().any(|it| it.group == name);
        let groups =
            timeline.groups.of_topic(&own.topic).sorted_by_key(|(name, ..)| !has_skipped(*name));
        for (name, is_shared, members) in groups.take(GROUPS_MAX) {
            let partitions = all.iter().filter(|it| shown.contains(&it.name));
            let mut view = GroupView {
                name,
                is_shared,
                members: members.into_iter().map(|it| (it, Track::default())).collect(),
                partitions: partitions.map(|it| PartitionView::new(it.name)).collect(),
                hidden: all.len() - shown.len(),
                other_topics: timeline.count_other_topics(name, own),
            };

            let mut moves = Vec::new();
            for event in run.trace {
                let now = micros(event.at);
                if let Some(change) = view.apply(now, event.machine, &event.what) {
                    moves.push((now, change));
                }
            }
            self.changes.extend(moves.into_iter().take(MOVES_MAX));

            for partition in &mut view.partitions {
                let is_own = |it: &GroupRecord| it.group == name && it.partition == partition.name;
                let mut harmed = Vec::new();
                for (harm, records) in
                    [(MarkedHarm::Skipped, skipped), (MarkedHarm::Exhausted, &exhausted)]
                {
                    for record in records.iter().filter(|record| is_own(record)) {
                        let at = partition.passed_at(record.offset, is_shared).unwrap_or(self.end);
                        harmed.push((harm, record.offset, at));
                    }
                }
                for (record, [_, again]) in reprocessed.iter().filter(|(record, _)| is_own(record))
                {
                    let at = micros(run.trace[*again].at);
                    harmed.push((MarkedHarm::Reprocessed, record.offset, at));
                }
                partition.marks = marks(harmed);
            }
            self.groups.push(view);
        }

        self.changes.sort_by_key(|(at, _)| *at);
    }

    /// Keeps of each view what a page can show: its state at each change, and at these stops.
    pub fn thin_groups(&mut self, stops: impl Iterator<Item = u64>) {
        let times =
            self.changes.iter().map(|(at, _)| *at).chain(stops).chain([0, self.end]).collect();
        for partition in self.groups.iter_mut().flat_map(|it| &mut it.partitions) {
            partition.owners.thin(&times);
            for track in [&mut partition.end, &mut partition.position, &mut partition.committed] {
                track.thin(&times);
            }
            for mark in &mut partition.marks {
                mark.last.thin(&times);
            }
        }
    }
}

/// Joins neighbouring records to marks. Each record has its harm, its offset and its time.
fn marks(records: Vec<(MarkedHarm, i64, u64)>) -> Vec<Mark> {
    let mut marks = Vec::<Mark>::new();
    for (harm, offset, at) in records.into_iter().sorted() {
        let continues = |mark: &Mark| {
            let is_next = |&(until, last): &(u64, i64)| last + 1 == offset && until <= at;
            mark.harm == harm && mark.last.0.last().is_some_and(is_next)
        };
        match marks.last_mut() {
            Some(mark) if continues(mark) => mark.last.set(at, offset),
            _ => marks.push(Mark { harm, first: offset, last: Track(vec![(at, offset)]) }),
        }
    }
    marks.truncate(MARKS_MAX);
    marks
}

impl PartitionView {
    fn new(name: Name) -> PartitionView {
        PartitionView {
            name,
            owners: Track::default(),
            end: Track::default(),
            position: Track::default(),
            committed: Track::default(),
            marks: Vec::new(),
        }
    }

    /// The time at which the group moved past an offset.
    fn passed_at(&self, offset: i64, is_shared: bool) -> Option<u64> {
        let front = if is_shared { &self.committed } else { &self.position };
        let (at, _) = front.0.iter().find(|(_, reached)| *reached > offset)?;
        Some(*at)
    }

    fn set_owner(&mut self, now: u64, member: usize, owns: bool) {
        let mut owners = self.owners.last().unwrap_or_default();
        owners.retain(|owner| *owner != member);
        if owns {
            owners.push(member);
            owners.sort_unstable();
        }
        self.owners.set(now, owners);
    }
}

impl GroupView {
    /// Gives a member exactly these partitions, and returns whether the view has changed.
    fn assign(&mut self, now: u64, member: usize, owned: &[Name]) -> bool {
        let mut has_moved = false;
        for partition in &mut self.partitions {
            let was_owner = partition.owners.last().is_some_and(|owners| owners.contains(&member));
            let is_owner = owned.contains(&partition.name);
            partition.set_owner(now, member, is_owner);
            has_moved |= was_owner != is_owner;
        }
        has_moved
    }

    /// Returns the change of a member's partitions, if the event is one.
    fn apply(&mut self, now: u64, machine: Name, what: &TraceKind) -> Option<Change> {
        let member = self.members.iter().position(|(name, _)| *name == machine);
        match (what, member) {
            (TraceKind::Member(MemberEvent::Owns { partitions }), Some(member)) => {
                let has_moved = self.assign(now, member, partitions);
                let topic = topic_of(&self.partitions[0].name);
                let own = partitions.iter().filter(|it| topic_of(it) == topic).copied().collect();
                return if has_moved { Some(Change::Owns(machine, own)) } else { None };
            }
            (TraceKind::Member(MemberEvent::Ended { .. }), Some(member)) => {
                let has_moved = self.assign(now, member, &[]);
                self.members[member].1.set(now, false);
                return if has_moved { Some(Change::Owns(machine, Vec::new())) } else { None };
            }
            (TraceKind::Process { .. }, Some(member)) => self.members[member].1.set(now, true),
            _ => {}
        }

        let name = what.partition()?;
        let view = self.partitions.iter_mut().find(|view| view.name == name)?;
        match (what, member) {
            (
                TraceKind::Observed(Observation::Replica(
                    _,
                    ReplicaEvent::HighWatermark { offset, as_leader: true, .. },
                )),
                _,
            ) => view.end.set(now, offset.0),
            (TraceKind::Observed(Observation::Share(_, event)), _) if event.group == self.name => {
                if let ShareStep::Loaded { start, .. }
                | ShareStep::Stored { start, error_code: None, .. } = event.step
                    && start.0 >= 0
                {
                    view.committed.set(now, start.0);
                }
            }
            (TraceKind::OffsetReset { group, offset, .. }, _) if *group == self.name => {
                view.committed.set(now, *offset)
            }
            (TraceKind::Committed { offset, .. }, Some(_)) => view.committed.set(now, *offset),
            (TraceKind::Member(MemberEvent::Received { .. }), Some(member)) => {
                view.set_owner(now, member, true)
            }
            (TraceKind::Processed { offset, .. }, Some(_)) => {
                let highest = if self.is_shared { view.position.last().unwrap_or(0) } else { 0 };
                view.position.set(now, highest.max(offset + 1));
            }
            (
                TraceKind::Member(MemberEvent::Placed { offset, .. })
                | TraceKind::PositionReset { to: offset, .. },
                Some(_),
            ) => view.position.set(now, *offset),
            _ => {}
        }
        None
    }
}
