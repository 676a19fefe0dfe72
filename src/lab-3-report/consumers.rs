//! Finds out what became of the acknowledged records in each consumer group: which ones it never processed, how many
//! waited at once, how long they waited, and which ones it processed in another order than they were sent.
//!
//! An acknowledged record that is in the log at the end is *processed*, *dead-lettered*, *skipped* or *unprocessed*,
//! for each group that reads its topic. It is skipped if the group's last commit is beyond it. So `unprocessed` leaves
//! out records that were aborted, lost, deleted or compacted. It includes those that were left when the last member
//! stopped, and those that `auto.offset.reset=latest` passed over if the group never committed.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use faultline_protocol::{TopicPartition, topic_of};
use faultline_scenario::{Variant, Workload};
use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp};
use faultline_trace::outcome::GROUP_PATIENCE;
use faultline_trace::{Handling, MemberEvent, Phase, TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::{FxHashMap, FxHashSet};
use serde::Serialize;

/// A record is late if it waited longer than this for a group that had started. A rebalance or a failover takes less.
pub const LATE: Duration = Duration::from_secs(20);

/// The number of intervals in a series of lag.
const STEPS: u64 = 50;

/// The most series of lag that a report keeps. A chart can tell no more lines apart.
const SERIES_MAX: usize = 6;

/// What the groups of a run did with the records.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Consumers {
    /// The length of an interval of [`Reading::lag_over_time`]. The first one begins with the workloads.
    pub step_ms: u64,
    /// The largest lag comes first.
    pub partitions: Vec<Reading>,
    /// The members that never owned a partition, although others of their group did.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub idle_members: Vec<String>,
}

/// One group in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Reading {
    pub group: String,
    pub partition: String,
    pub acked: u64,
    pub unprocessed: u64,
    /// The acknowledged records that were no longer in the log at the end, and that the group had not processed.
    #[serde(skip)]
    pub missed: u64,
    /// The run ended while the group was still advancing, so it might have processed the rest.
    pub is_cut_short: bool,
    /// The most acknowledged records that waited at once, from the start of the group.
    pub lag: u64,
    /// The longest time from a send until the record was first processed.
    pub processing_delay_ms: u64,
    pub overtaken: u64,
    /// The largest lag in each interval. Only the partitions with the largest lag have a series.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lag_over_time: Vec<u64>,
    #[serde(skip)]
    pub first_unprocessed: Option<Wait>,
    /// The processed record with the longest wait.
    #[serde(skip)]
    pub longest: Option<Wait>,
}

/// The wait of one record for one group. Events are indexes into the trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    pub value: u64,
    pub offset: Option<i64>,
    pub sent: usize,
    pub acked: Option<usize>,
    /// The send, or the start of the group's first member if that came later.
    pub from: usize,
    /// The first processing, or the end of the time that groups have.
    pub until: usize,
    pub lasted: Duration,
}

impl Consumers {
    pub fn of(variant: &Variant, trace: &[TraceEvent], history: &[HistoryEvent], overtaken: &[Overtaken]) -> Consumers {
        let mut pass = Pass::new(variant);
        for (at, event) in trace.iter().enumerate() {
            pass.apply(at, event);
        }
        let in_log = LazyCell::new(|| pass.final_read.map(|at| read_back(history, trace[at].at)));
        let is_in_log = |partition, value| in_log.as_ref().is_none_or(|read| read.contains(&(partition, value)));
        let mut readings: Vec<(Reading, Changes)> = Vec::new();
        for (partition, records) in &pass.records {
            let topic = TopicPartition::parse(partition).map(|of| Name::of(&of.topic));
            let reads = |group: &&Group| group.has_members && topic.is_some_and(|topic| group.topics.contains(&topic));
            for group in pass.groups.iter().filter(reads) {
                let end = pass.final_read.unwrap_or(trace.len() - 1);
                readings.push(group.read(trace, end, (*partition, records), |value| is_in_log(*partition, value)));
            }
        }
        readings.sort_by_cached_key(|(of, _)| (Reverse(of.lag), of.group.clone(), of.partition.clone()));
        let ms = |at: usize| trace[at].at.since(pass.began.min(trace[at].at)).as_millis() as u64;
        let last = readings.iter().filter_map(|(_, changes)| changes.last()).map(|(at, _)| ms(*at)).max();
        let step_ms = last.unwrap_or(0) / STEPS + 1;
        for (reading, changes) in readings.iter_mut().take(SERIES_MAX).filter(|(of, _)| of.lag > 0) {
            reading.lag_over_time = series(changes.iter().map(|(at, lag)| (ms(*at) / step_ms, *lag)));
        }
        let mut counts: FxHashMap<(&str, &str), u64> = FxHashMap::default();
        for Overtaken { group, at, .. } in overtaken {
            if let TraceKind::Processed { partition, .. } = &trace[*at].what {
                *counts.entry((group, partition)).or_default() += 1;
            }
        }
        let count = |of: &Reading| counts.get(&(&of.group, &of.partition)).copied().unwrap_or(0);
        let partitions = readings.into_iter().map(|(of, _)| Reading { overtaken: count(&of), ..of }).collect();
        let is_idle = |(name, Member { group, .. }): &(&Name, &Member)| {
            let Group { owners, .. } = &pass.groups[*group];
            owners.get(*name) == Some(&false) && owners.values().any(|has_owned| *has_owned)
        };
        let mut idle_members = Vec::from_iter(pass.members.iter().filter(is_idle).map(|(name, _)| name.to_string()));
        idle_members.sort();
        Consumers { step_ms, partitions, idle_members }
    }

    /// The value of a metric of `[expect]`, if it is one of these figures and a group has read a partition.
    pub(crate) fn metric(&self, metric: &str) -> Option<u64> {
        let readings = self.partitions.iter();
        match metric {
            "lag" => readings.map(|of| of.lag).max(),
            "processing-delay" => readings.map(|of| of.processing_delay_ms).max(),
            "overtaken" => readings.map(|of| of.overtaken).reduce(u64::saturating_add),
            _ => None,
        }
    }

    /// The record that was sent first among those that a group never processed.
    pub fn first_unprocessed(&self) -> Option<(&Reading, Wait)> {
        let waits = self.partitions.iter().filter_map(|of| Some((of, of.first_unprocessed?)));
        waits.min_by_key(|(_, wait)| wait.sent)
    }

    /// The record that waited longest, if it is [`LATE`].
    pub fn latest(&self) -> Option<(&Reading, Wait)> {
        let waits = self.partitions.iter().filter_map(|of| Some((of, of.longest?)));
        waits.filter(|(_, wait)| wait.lasted > LATE).min_by_key(|(_, wait)| Reverse(wait.lasted))
    }

    /// Whether every unprocessed record belongs to a group for which the run did not wait.
    pub fn is_cut_short(&self) -> bool {
        self.partitions.iter().filter(|of| of.unprocessed > 0).map(|of| of.is_cut_short).min() == Some(true)
    }
}

/// The events at which the lag changed, each with the new lag.
type Changes = Vec<(usize, u64)>;

/// The largest lag in each interval. `changes` has the number of the interval and the new lag.
fn series(changes: impl Iterator<Item = (u64, u64)>) -> Vec<u64> {
    let (mut series, mut lag) = (Vec::new(), 0);
    for (step, next) in changes {
        series.resize(step as usize + 1, lag);
        lag = next;
        series[step as usize] = lag.max(series[step as usize]);
    }
    series.resize(STEPS as usize, lag);
    series
}

/// The records that the final read returned, by partition and value.
fn read_back(history: &[HistoryEvent], from: Time) -> FxHashSet<(Name, u64)> {
    let polled = history.iter().filter(|event| event.time >= from.as_nanos()).flat_map(HistoryEvent::polled);
    polled.filter_map(|(partition, _, value)| Some((partition, value.as_u64()?))).collect()
}

/// A record as its producer saw it.
#[derive(Clone, Copy)]
struct Record {
    sent: usize,
    acked: Option<usize>,
    offset: Option<i64>,
}

/// The records of a partition, by value.
type Records = FxHashMap<u64, Record>;

/// The one pass over the trace.
#[derive(Default)]
struct Pass {
    began: Time,
    final_read: Option<usize>,
    records: FxHashMap<Name, Records>,
    groups: Vec<Group>,
    members: FxHashMap<Name, Member>,
}

struct Member {
    /// An index into [`Pass::groups`].
    group: usize,
    /// A member with `output` has processed these records once its transaction is committed. `None` for other members.
    unwritten: Option<Vec<(Name, i64, u64)>>,
}

#[derive(Default)]
struct Group {
    name: String,
    topics: Vec<Name>,
    /// False if programs replace the members. The trace does not show what a program has processed.
    has_members: bool,
    started: Option<usize>,
    /// The members that run or will restart, with the partitions that they own.
    running: FxHashMap<Name, Vec<Name>>,
    /// Whether each member that got an assignment has ever had a partition.
    owners: FxHashMap<Name, bool>,
    /// The last event at which a member started or changed its partitions.
    changed: usize,
    /// The last event at which it processed a new record.
    advanced: Option<usize>,
    partitions: FxHashMap<Name, Progress>,
}

/// The way of a group through a partition.
#[derive(Default)]
struct Progress {
    /// The first processing of each value.
    processed: FxHashMap<u64, usize>,
    /// The rising positions of the group, each with the event at which it got there.
    positions: Vec<(i64, usize)>,
    committed: i64,
    /// The offset of a record that the application cannot process.
    poison: Option<i64>,
    dead_letters: FxHashSet<i64>,
    /// The offsets that members were still processing at the end.
    unfinished: Vec<RangeInclusive<i64>>,
}

impl Progress {
    fn reach(&mut self, position: i64, at: usize) {
        if self.positions.last().is_none_or(|(last, _)| *last < position) {
            self.positions.push((position, at));
        }
    }
}

impl Pass {
    fn new(variant: &Variant) -> Pass {
        let mut pass = Pass::default();
        for workload in &variant.workloads {
            let Workload::Consume { name, topic, membership: Some(membership), .. } = workload else { continue };
            let group = pass.groups.iter().position(|group| group.name == membership.group).unwrap_or_else(|| {
                pass.groups.push(Group { name: membership.group.clone(), ..Group::default() });
                pass.groups.len() - 1
            });
            pass.groups[group].topics.push(Name::of(topic));
            let unwritten = membership.output.as_ref().map(|_| Vec::new());
            pass.members.insert(Name::of(name), Member { group, unwritten });
        }
        pass
    }

    fn apply(&mut self, at: usize, event: &TraceEvent) {
        let unacked = Record { sent: at, acked: None, offset: None };
        match &event.what {
            TraceKind::Observed(_) | TraceKind::BatchSent { .. } => return,
            TraceKind::Phase(Phase::Workload) => self.began = event.at,
            TraceKind::Phase(Phase::FinalRead) => self.final_read = Some(at),
            TraceKind::Sent { partition, value } => {
                self.records.entry(*partition).or_default().entry(*value).or_insert(unacked);
            }
            TraceKind::Acked { partition, value, offset } => {
                let record = self.records.entry(*partition).or_default().entry(*value).or_insert(unacked);
                (record.acked, record.offset) = (record.acked.or(Some(at)), record.offset.or(*offset));
            }
            _ => {}
        }
        if let Some(Member { group, unwritten }) = self.members.get_mut(&event.machine) {
            self.groups[*group].apply(at, event, unwritten);
        }
    }
}

impl Group {
    fn apply(&mut self, at: usize, event: &TraceEvent, unwritten: &mut Option<Vec<(Name, i64, u64)>>) {
        self.has_members |= matches!(event.what, TraceKind::Member(_));
        match (&event.what, unwritten) {
            (TraceKind::Process { .. }, _) => {
                self.started.get_or_insert(at);
                self.running.insert(event.machine, Vec::new());
                self.changed = at;
            }
            (TraceKind::Member(MemberEvent::Owns { partitions }), _) => {
                self.running.insert(event.machine, partitions.clone());
                *self.owners.entry(event.machine).or_default() |= !partitions.is_empty();
                self.changed = at;
            }
            (TraceKind::Member(MemberEvent::ProcessingFailed { partition, offset, then, .. }), _) => {
                let progress = self.partitions.entry(*partition).or_default();
                progress.poison = Some(*offset);
                progress.dead_letters.extend((*then == Handling::DeadLetter).then_some(offset));
                if matches!(then, Handling::Skip | Handling::DeadLetter) {
                    progress.reach(offset + 1, at);
                }
            }
            (TraceKind::Processed { partition, offset, value: Some(value) }, unwritten) => match unwritten {
                Some(unwritten) => unwritten.push((*partition, *offset, *value)),
                None => self.process(at, (*partition, *offset, *value)),
            },
            // A transaction with an unknown outcome may be committed.
            (TraceKind::Acked { .. } | TraceKind::Unknown { .. }, Some(unwritten)) => {
                for record in unwritten.drain(..) {
                    self.process(at, record);
                }
            }
            (TraceKind::Failed { .. }, Some(unwritten)) => unwritten.clear(),
            (TraceKind::Member(MemberEvent::Ended { restarts, .. }), unwritten) => {
                if let Some(records) = unwritten {
                    records.clear();
                }
                if !restarts {
                    self.running.remove(&event.machine);
                }
            }
            (
                TraceKind::Member(MemberEvent::Placed { partition, offset, .. })
                | TraceKind::PositionReset { partition, to: offset, .. },
                _,
            ) => self.partitions.entry(*partition).or_default().reach(*offset, at),
            (TraceKind::Committed { partition, offset }, _) => {
                self.partitions.entry(*partition).or_default().committed = *offset;
            }
            (TraceKind::Unfinished { partition, from, to }, _) => {
                self.partitions.entry(*partition).or_default().unfinished.push(*from..=*to);
            }
            _ => {}
        }
    }

    fn process(&mut self, at: usize, (partition, offset, value): (Name, i64, u64)) {
        let progress = self.partitions.entry(partition).or_default();
        progress.reach(offset + 1, at);
        if *progress.processed.entry(value).or_insert(at) == at {
            self.advanced = Some(at);
        }
    }

    /// Follows each record of a partition until the event `end`.
    fn read(
        &self,
        trace: &[TraceEvent],
        end: usize,
        (partition, records): (Name, &Records),
        is_in_log: impl Fn(u64) -> bool,
    ) -> (Reading, Changes) {
        let (untouched, started) = (Progress::default(), self.started.unwrap_or(0));
        let progress = self.partitions.get(&partition).unwrap_or(&untouched);
        let mut reading = Reading { group: self.name.clone(), partition: partition.to_string(), ..Reading::default() };
        let between = |from: usize, until: usize| trace[until].at.since(trace[from.min(until)].at);
        let mut steps: Vec<(usize, i64)> = Vec::with_capacity(2 * records.len());
        for (&value, &Record { sent, acked, offset }) in records {
            let from = sent.max(started);
            let wait = |until| Wait { value, offset, sent, acked, from, until, lasted: between(from, until) };
            let processed = progress.processed.get(&value).copied();
            if let Some(until) = processed {
                reading.processing_delay_ms = reading.processing_delay_ms.max(between(sent, until).as_millis() as u64);
                let waits = reading.longest.into_iter().chain([wait(until)]);
                reading.longest = waits.max_by_key(|wait| (wait.lasted, wait.sent, wait.value));
            }
            let (Some(acked), Some(offset)) = (acked, offset) else { continue };
            reading.acked += 1;
            let is_at_work = progress.unfinished.iter().any(|offsets| offsets.contains(&offset));
            let is_done = processed.is_some() || progress.dead_letters.contains(&offset);
            let is_left = !is_done && (offset >= progress.committed || is_at_work) && is_in_log(value);
            reading.missed += u64::from(!is_done && !is_in_log(value));
            if is_left {
                reading.unprocessed += 1;
                let waits = reading.first_unprocessed.into_iter().chain([wait(end)]);
                reading.first_unprocessed = waits.min_by_key(|wait| (wait.offset, wait.value));
            }
            // A record stops waiting when the group moves past it. One before the first position has never waited.
            let passed = progress.positions.partition_point(|(position, _)| *position <= offset);
            let waits_from = acked.max(started);
            match processed.or(progress.positions.get(passed).map(|(_, at)| *at)) {
                Some(_) if processed.is_none() && passed == 0 => {}
                Some(until) if until > waits_from => steps.extend([(waits_from, 1), (until, -1)]),
                None if is_left => steps.push((waits_from, 1)),
                Some(_) | None => {}
            }
        }
        steps.sort_unstable();
        let mut lag = 0u64;
        let mut change = |(at, by): (usize, i64)| {
            lag = lag.strict_add_signed(by);
            (at, lag)
        };
        let changes: Changes = steps.into_iter().map(&mut change).collect();
        reading.lag = changes.iter().map(|(_, lag)| *lag).max().unwrap_or(0);
        let is_owned =
            self.running.values().any(|owned| owned.contains(&partition) || between(self.changed, end) < LATE);
        let is_advancing = is_owned && between(self.advanced.unwrap_or(started), end) < GROUP_PATIENCE;
        let is_passed = |wait: Wait| progress.positions.last().is_some_and(|(last, _)| Some(*last) > wait.offset);
        let is_next = |first: Wait| !is_passed(first) && first.offset != progress.poison;
        reading.is_cut_short = is_advancing && reading.first_unprocessed.is_some_and(is_next);
        (reading, changes)
    }
}

/// A record that a group processed after a later one of the same producer.
pub struct Overtaken {
    pub group: String,
    /// The record's key, which is empty if it has none.
    pub key: String,
    /// The event at which it was processed, as an index into the trace.
    pub at: usize,
    /// The event at which the later record was processed.
    pub newer_at: usize,
}

/// The records that were first processed after a later one, in the order of processing. A record is later if the same
/// producer sent it later, or if it has the same key and was sent after the other one was acknowledged.
#[derive(Default)]
pub struct Reordered {
    /// The later record has the same key.
    pub out_of_order: Vec<Overtaken>,
    /// The later records have other keys or none. Kafka promises no order if they are in other partitions.
    pub overtaken: Vec<Overtaken>,
}

impl Reordered {
    /// `groups` has the group of each member.
    pub fn of(trace: &[TraceEvent], history: &[HistoryEvent], groups: &BTreeMap<String, String>) -> Reordered {
        // Each record has a key, a producer, a number in the order of all sends, and that of the first send after its
        // acknowledgement.
        type Send<'a> = (Option<&'a str>, i64, u64, u64);
        let mut sends: FxHashMap<(Name, u64), Send<'_>> = FxHashMap::default();
        // A producer continues as a new process after an unknown outcome. A resend keeps the place of the first send.
        let (mut firsts, mut producers) = (FxHashMap::default(), FxHashMap::default());
        for event in trace {
            if let TraceKind::Process { process } = event.what {
                producers.insert(process, *firsts.entry(event.machine).or_insert(process));
            }
        }
        let mut next = 0;
        for (event, op) in history.iter().flat_map(|event| event.ops().iter().map(move |op| (event, op))) {
            let MicroOp::Send { key, value, record_key, .. } = op else { continue };
            let Some(value) = value.as_u64() else { continue };
            let producer = producers.get(&event.process).filter(|_| event.f == Function::Send);
            if event.kind == EventType::Invoke && (producer.is_none() || !sends.contains_key(&(*key, value))) {
                let producer = *producer.unwrap_or(&event.process);
                sends.insert((*key, value), (record_key.as_deref(), producer, next, u64::MAX));
                next += 1;
            } else if event.kind == EventType::Ok {
                sends.entry((*key, value)).and_modify(|send| send.3 = next);
            }
        }
        let groups: FxHashMap<Name, Name> = groups.iter().map(|(of, group)| (Name::of(of), Name::of(group))).collect();
        let mut reordered = Reordered::default();
        // The key `None` stands for all records of a producer.
        let mut latest: FxHashMap<(Name, Option<&str>, i64), (u64, usize)> = FxHashMap::default();
        let mut of_all: FxHashMap<(Name, &str, &str), (u64, usize)> = FxHashMap::default();
        let mut known: FxHashSet<(Name, u64)> = FxHashSet::default();
        for (at, event) in trace.iter().enumerate() {
            let TraceKind::Processed { ref partition, value: Some(value), .. } = event.what else { continue };
            let Some(&group) = groups.get(&event.machine) else { continue };
            let Some(&(key, process, number, acked)) = sends.get(&(*partition, value)) else { continue };
            let mut newer = |of| {
                let newest = latest.entry((group, of, process)).or_insert((number, at));
                *newest = (*newest).max((number, at));
                (newest.0 > number).then_some(newest.1)
            };
            let (of_key, of_producer) = (key.and_then(|key| newer(Some(key))), newer(None));
            let of_other = key.and_then(|key| {
                let newest = of_all.entry((group, topic_of(partition), key)).or_insert((number, at));
                *newest = (*newest).max((number, at));
                (newest.0 >= acked).then_some(newest.1)
            });
            let of_key = of_key.or(of_other);
            if let (true, Some(newer_at)) = (known.insert((group, number)), of_key.or(of_producer)) {
                let list = if of_key.is_some() { &mut reordered.out_of_order } else { &mut reordered.overtaken };
                list.push(Overtaken {
                    group: group.to_string(),
                    key: key.unwrap_or_default().to_owned(),
                    at,
                    newer_at,
                });
            }
        }
        reordered
    }
}
