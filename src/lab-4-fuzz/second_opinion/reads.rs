//! The second opinion on what groups did with the records.

use std::ops::RangeInclusive;

use faultline_protocol::observe::{ControllerEvent, LogEvent, Observation};
use faultline_protocol::topic_of;
use faultline_scenario::Workload;
use faultline_trace::history::{EventType, HistoryEvent};
use faultline_trace::{Handling, MemberEvent, OperationError, TraceKind};
use faultline_world::name::Name;
use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use super::writes::Sends;
use super::{RecordId, Run};

#[derive(Default)]
pub struct Reads {
    pub unread_ms: Option<u64>,
    pub unprocessed: u64,
    pub delay_ms: u64,
    pub processed: u64,
    pub reprocessed: u64,
    pub dead_lettered: u64,
    pub lag: u64,
    pub skipped: u64,
    /// The skipped records that are in the log at the end.
    pub skipped_and_kept: u64,
}

/// For each partition, the events at which some offset was set, and that offset.
type Offsets = FxHashMap<Name, Vec<(usize, i64)>>;

fn first_above(offsets: &Offsets, partition: Name, offset: i64) -> Option<usize> {
    offsets.get(&partition)?.iter().find(|(_, reached)| *reached > offset).map(|(at, _)| *at)
}

impl Reads {
    pub fn of(run: &Run<'_>, sends: &Sends) -> Reads {
        let mut reads = Reads::default();
        let members = run.variant.workloads.iter().filter_map(Workload::membership);
        for name in members.map(|member| &member.group).sorted().dedup() {
            if let Some(group) = Group::of(run, name) {
                reads.add(run, sends, &group);
                reads.add_counts(run, sends, &group);
            }
        }
        reads
    }

    fn add_counts(&mut self, run: &Run<'_>, sends: &Sends, group: &Group<'_>) {
        self.processed += group.times.len() as u64;
        self.reprocessed += group.times.values().filter(|times| **times > 1).count() as u64;
        self.dead_lettered += group.dead_letters.len() as u64;

        for (record @ (partition, value), (_, offset)) in written(run, sends) {
            let is_due = sends.acked.contains_key(&record) && group.topics.contains(&topic_of(&partition));
            let Some(offset) = offset.filter(|_| is_due) else { continue };
            let (is_kept, owes) = (run.read_back.contains(&record), group.owes(partition, offset));
            if !owes
                && !group.times.contains_key(&(partition, offset, Some(value)))
                && !group.dead_letters.contains_key(&(partition, offset))
            {
                self.skipped += 1;
                self.skipped_and_kept += u64::from(is_kept && !group.processed.contains_key(&record));
            }
        }
    }

    fn add(&mut self, run: &Run<'_>, sends: &Sends, group: &Group<'_>) {
        for (record, processed) in &group.processed {
            if let Some((wish, _)) = sends.wanted.get(record) {
                self.delay_ms = self.delay_ms.max(run.trace[*processed].at.since(*wish).as_millis() as u64);
            }
        }
        let (log_starts, mut waits) = (log_starts(run), Vec::new());
        for (record @ (partition, _), (written, offset)) in written(run, sends) {
            let from = written.max(group.started);
            if let Some(processed) = group.processed.get(&record) {
                waits.push((record, from..*processed));
                continue;
            }
            let Some(offset) = offset.filter(|_| group.topics.contains(&topic_of(&partition))) else { continue };
            let is_in_log = run.read_back.contains(&record);
            self.unprocessed +=
                u64::from(is_in_log && sends.acked.contains_key(&record) && group.owes(partition, offset));
            let exists_until =
                if is_in_log { Some(run.final_read) } else { first_above(&log_starts, partition, offset) };
            let began_later = group.positions.get(&partition).is_some_and(|positions| positions[0].1 > offset);
            if let Some(until) = exists_until.filter(|_| !began_later) {
                waits
                    .push((record, from..first_above(&group.positions, partition, offset).unwrap_or(until).min(until)));
            }
        }
        let acked = waits.iter().filter(|(record, wait)| sends.acked.contains_key(record) && !wait.is_empty());
        let mut lag = 0u64;
        for (.., step) in acked.flat_map(|((of, _), wait)| [(*of, wait.start, 1), (*of, wait.end, -1)]).sorted() {
            lag = lag.strict_add_signed(step);
            self.lag = self.lag.max(lag);
        }
        let finished: Vec<usize> = group.processed.values().chain(group.dead_letters.values()).copied().collect();
        let longest = run.stretches(waits.into_iter().map(|(_, wait)| wait), &finished).into_iter().max();
        self.unread_ms = self.unread_ms.max(Some(longest.map_or(0, |time| time.as_millis() as u64)));
    }
}

/// The event from which each record can wait for a group, and its offset if a client has learnt it.
fn written(run: &Run<'_>, sends: &Sends) -> FxHashMap<RecordId, (usize, Option<i64>)> {
    let mut written = sends.acked.clone();
    for (at, event) in run.trace.iter().enumerate() {
        if let TraceKind::Unknown { partition, value, error } = &event.what
            && *error == OperationError::NotAwaited
        {
            written.entry((*partition, *value)).or_insert((at, None));
        }
    }
    let polls = run.history.iter().filter(|operation| operation.kind == EventType::Ok);
    for (partition, read_at, value) in polls.flat_map(HistoryEvent::polled) {
        if let Some((_, offset @ None)) = value.as_u64().and_then(|value| written.get_mut(&(partition, value))) {
            *offset = read_at;
        }
    }
    written
}

fn log_starts(run: &Run<'_>) -> Offsets {
    let mut starts = Offsets::default();
    for (at, event) in run.trace.iter().enumerate() {
        let TraceKind::Observed(observation) = &event.what else { continue };
        if let Observation::Log(partition, LogEvent::StartMoved { to, .. }) = observation {
            starts.entry(partition.name).or_default().push((at, to.0));
        } else if let Observation::Controller(ControllerEvent::PartitionDeleted { partition, .. }) = observation {
            starts.entry(partition.name).or_default().push((at, i64::MAX));
        }
    }
    starts
}

#[derive(Default)]
struct Group<'a> {
    topics: Vec<&'a str>,
    started: usize,
    processed: FxHashMap<RecordId, usize>,
    /// How often it processed each value at each offset.
    times: FxHashMap<(Name, i64, Option<u64>), u64>,
    dead_letters: FxHashMap<(Name, i64), usize>,
    positions: Offsets,
    committed: FxHashMap<Name, i64>,
    unfinished: Vec<(Name, RangeInclusive<i64>)>,
}

impl<'a> Group<'a> {
    /// `None` if the trace has nothing of its members.
    fn of(run: &Run<'a>, wanted: &str) -> Option<Group<'a>> {
        let (mut group, mut has_output) = (Group::default(), FxHashMap::default());
        for workload in &run.variant.workloads {
            if let Workload::Consume { name, topic, membership: Some(member), .. } = workload
                && member.group == wanted
            {
                group.topics.push(topic);
                has_output.insert(Name::of(name), member.output.is_some());
            }
        }
        let is_reset = |what: &TraceKind| matches!(what, TraceKind::OffsetReset { group, .. } if **group == *wanted);
        let events = || {
            run.trace
                .iter()
                .enumerate()
                .filter(|(_, event)| has_output.contains_key(&event.machine) || is_reset(&event.what))
        };
        events().find(|(_, event)| matches!(event.what, TraceKind::Member(_)))?;
        group.started = events().find(|(_, event)| matches!(event.what, TraceKind::Process { .. }))?.0;
        for (at, event) in events() {
            match event.what {
                TraceKind::Processed { partition, offset, value: Some(value) } => {
                    let done = if has_output[&event.machine] { commit_after(run, at) } else { Some(at) };
                    let Some(done) = done else { continue };
                    *group.times.entry((partition, offset, Some(value))).or_default() += 1;
                    let first = group.processed.entry((partition, value)).or_insert(done);
                    *first = done.min(*first);
                    group.positions.entry(partition).or_default().push((done, offset + 1));
                }
                TraceKind::Member(MemberEvent::ProcessingFailed { partition, offset, then, .. }) => {
                    if then == Handling::DeadLetter {
                        group.dead_letters.entry((partition, offset)).or_insert(at);
                    }
                    if then == Handling::DeadLetter || then == Handling::Skip {
                        group.positions.entry(partition).or_default().push((at, offset + 1));
                    }
                }
                TraceKind::Member(MemberEvent::Placed { partition, offset, .. })
                | TraceKind::PositionReset { partition, to: offset, .. } => {
                    group.positions.entry(partition).or_default().push((at, offset));
                }
                TraceKind::Processed { partition, offset, value: None } => {
                    *group.times.entry((partition, offset, None)).or_default() += 1;
                }
                TraceKind::Committed { partition, offset } | TraceKind::OffsetReset { partition, offset, .. } => {
                    group.committed.insert(partition, offset);
                }
                TraceKind::Unfinished { partition, from, to } => group.unfinished.push((partition, from..=to)),
                _ => {}
            }
        }
        for positions in group.positions.values_mut() {
            positions.sort_by_key(|(at, _)| *at);
        }
        Some(group)
    }

    /// Whether a record that the group has not processed is still its duty.
    fn owes(&self, partition: Name, offset: i64) -> bool {
        let is_at_work = self.unfinished.iter().any(|(of, offsets)| *of == partition && offsets.contains(&offset));
        let is_skipped = self.committed.get(&partition).is_some_and(|committed| *committed > offset) && !is_at_work;
        !is_skipped && !self.dead_letters.contains_key(&(partition, offset))
    }
}

/// The end of the transaction with the output of a record, unless that was certainly not committed.
fn commit_after(run: &Run<'_>, processed: usize) -> Option<usize> {
    for at in (processed..run.trace.len()).filter(|at| run.trace[*at].machine == run.trace[processed].machine) {
        match run.trace[at].what {
            TraceKind::Acked { .. } | TraceKind::Unknown { .. } => return Some(at),
            TraceKind::Failed { .. } | TraceKind::Member(MemberEvent::Ended { .. }) => return None,
            _ => {}
        }
    }
    None
}
