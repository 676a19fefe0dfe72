//! The timeline records what became of the records and the clients of a run. The runner fills it
//! event by event, and the metrics are computed from it.
//!
//! This crate must not know whether Kafka allows what has happened, or why it has. Begin reading at
//! `records.rs`.
//!
//! It has a row for each record in each cluster, with its fate ([`records`]) and its
//! [`deliveries`]. It has intervals: when sends waited ([`writes`]), who led and who was in sync
//! ([`leaders`]), who held a batch ([`logs`]), and who owned a partition ([`groups`]). [`commits`]
//! has the lag of committed offsets, and [`programs`] what users' programs did. [`Metric`] names
//! and defines the metrics.
//!
//! For example, a producer sends one record, and a member of a group processes it:
//!
//! 1. [`Timeline::apply`] gets the send. It adds a [`records::Record`], and a wait begins.
//! 2. Each append adds a [`logs::LogStep`], from which the holders of the record follow.
//! 3. The acknowledgement gives the record its offset. If it is late, the wait is a
//!    [`writes::Outage`].
//! 4. The member's work adds a [`deliveries::Delivery`].
//! 5. The final read returns the record, so its [`records::Fate`] is `Kept`.
//!
//! A large run drops many of its events ([`retention`]). The player's [`scene`] and a lesson's
//! [`progress`] need those of one subject. A server has no end and cannot see its clients' records,
//! so it has only the counts of [`traffic`].
//!
//! This crate does not know whether something is allowed, or how it is worded. The fuzzer's
//! cross-check computes the metrics again without it.

mod absences;
pub mod commits;
pub mod deliveries;
pub mod errors;
pub mod groups;
pub mod leaders;
pub mod logs;
mod metric;
pub mod mirror;
pub mod order;
mod packed;
mod position;
pub mod programs;
pub mod progress;
pub mod reads;
pub mod records;
pub mod retention;
pub mod scene;
#[cfg(test)]
mod tests;
pub mod traffic;
pub mod writes;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use faultline_protocol::observe::{Observation, TransactionEvent};
use faultline_scenario::{MIRROR, Variant};
use faultline_trace::history::{History, Operation};
use faultline_trace::{MirrorEvent, Phase, TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
// These are no events, and reports need them.
pub use faultline_trace::history::HistoryConfig;
pub use faultline_trace::outcome::{DiskUse, End, GroupMetrics};
pub use faultline_trace::seconds;

use deliveries::Delivery;
pub use metric::Metric;

/// An event of the trace and its time. Moments are ordered as their events are.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Moment {
    /// The index of the event in the trace.
    pub event: usize,
    pub at: Time,
}

impl Moment {
    /// The time since `earlier`, or zero if that is later.
    pub fn since(self, earlier: Moment) -> Duration {
        self.at.since(earlier.at.min(self.at))
    }
}

/// What has happened in a run so far.
#[derive(Default)]
pub struct Timeline {
    /// The rows of the only cluster or of a mirror's source, and those of its target.
    records: records::Records,
    target: records::Records,
    writes: writes::Writes,
    absences: absences::Absences,
    leaders: leaders::Leaders,
    logs: logs::Logs,
    groups: groups::Groups,
    commits: commits::Commits,
    deliveries: Vec<Delivery>,
    programs: programs::Programs,
    errors: errors::Errors,
    /// The routine events of a large run that no row repeats.
    packed: packed::PackedEvents,
    client_errors: indexmap::IndexMap<(Name, Name, bool), errors::ErrorCount>,
    deaths: rustc_hash::FxHashMap<Name, errors::Death>,
    /// The clients that had not ended when the time for the workloads ran out.
    overdue: Vec<Name>,
    /// The consumer groups that were not done at the end.
    unfinished_groups: Vec<Name>,
    /// The members that had not joined their groups at the end.
    unjoined: Vec<Name>,
    mirror: Option<Box<mirror::Mirrored>>,
    /// The client behind each process of the history.
    clients: BTreeMap<i64, Name>,
    /// The start of the workloads.
    began: Option<Moment>,
    /// The time at which the test ended the load and all faults.
    healed_at: Option<Time>,
    final_read: Option<Moment>,
    worked_at: Option<Time>,
    /// The latest event.
    now: Moment,
    unreadable: Vec<Name>,
    /// The groups and partitions for which the run has stopped waiting early.
    standstills: Vec<(Name, Name)>,
}

impl Timeline {
    /// The timeline of a run that has not begun.
    pub fn new(variant: &Variant) -> Timeline {
        Timeline {
            writes: writes::Writes::new(variant),
            absences: absences::Absences::new(variant),
            groups: groups::Groups::new(variant),
            logs: logs::Logs::new(variant),
            mirror: mirror::Mirrored::new(variant).map(Box::new),
            ..Timeline::default()
        }
    }

    /// Reserves room for this many records, because a vector that doubles copies everything.
    pub fn reserve(&mut self, records: usize) {
        self.records.reserve(records);
        _ = self.deliveries.try_reserve(records * self.groups.len());
    }

    /// The timeline of a run whose events were kept.
    pub fn replay(variant: &Variant, trace: &[TraceEvent], history: &History) -> Timeline {
        let mut timeline = Timeline::new(variant);
        for (index, event) in trace.iter().enumerate() {
            timeline.apply(index, event);
        }
        for operation in history.iter() {
            timeline.apply_operation(operation);
        }
        timeline
    }

    /// Applies the event that has this index in the trace.
    pub fn apply(&mut self, index: usize, event: &TraceEvent) {
        let now = Moment { event: index, at: event.at };
        self.now = now;

        if let Some(mirror) = &mut self.mirror {
            mirror.apply(event, || self.writes.outage_since(now));
        }
        if !self.groups.is_empty() {
            self.commits.apply(now, event, || self.groups.group_of(event.machine));
        }

        match &event.what {
            TraceKind::Phase(Phase::Workload) => self.began = Some(now),
            TraceKind::Phase(Phase::Healed) => self.healed_at = Some(now.at),
            TraceKind::Phase(Phase::FinalRead) => self.final_read = Some(now),
            TraceKind::Observed(observation) => {
                self.records.observe(now, observation);
                self.logs.observe(now, event.machine, observation);
                if let Observation::Transaction(id, step) = observation
                    && let TransactionEvent::Decided { is_commit: false, .. } = step
                {
                    self.groups.abort(id, &mut self.deliveries);
                }
                if let Some(state) = self.leaders.observe(now, observation) {
                    self.logs.decide(state);
                    if !state.is_deleted() {
                        self.writes.create_partition(state.partition.name);
                    }
                }
            }
            TraceKind::Started => self.logs.change_all(now, event.machine, &logs::Change::Started),
            &TraceKind::Stopped { power_lost } => self.logs.stop(now, event, power_lost),
            TraceKind::Command(what) => self.programs.apply(now, event.machine, what),
            TraceKind::BatchSent { .. } => {}
            &TraceKind::Mirror(step) => {
                if let MirrorEvent::Copied { partition, offset, value, .. } = step {
                    self.deliver(Name::of(MIRROR), partition, offset, Some(value));
                }
                self.target.apply_on_target(now, step);
            }
            _ => self.apply_of_client(now, event),
        }
    }

    fn apply_of_client(&mut self, now: Moment, event: &TraceEvent) {
        use TraceKind::{Process, Processed, ReadFailed, Send};
        let what = &event.what;

        if matches!(what, Process { .. } | Send(_) | Processed { .. } | ReadFailed { .. })
            && self.final_read.is_none()
        {
            self.note_work(now.at);
        }
        if let &Processed { partition, offset, value } = what {
            self.deliver(event.machine, partition, offset, value);
        }
        if matches!(what, Processed { .. } | TraceKind::Sent { .. }) {
            self.programs.note_work(event.machine);
        }
        if let Process { process } = what {
            self.clients.insert(*process, event.machine);
        }

        self.errors.apply(what);
        self.count_error(event);
        self.records.apply(now, event, |value| self.writes.wanted_at(event.machine, value));
        self.writes.apply(now, event.machine, what);
        self.absences.apply(now, event);
        self.groups.apply(now, event, &mut self.deliveries);
    }

    /// Applies an entry of the clients' history, after the events that led to it.
    pub fn apply_operation(&mut self, operation: Operation<'_>) {
        self.records.apply_operation(operation, self.final_read);

        let has_records = operation.sends().next().is_some() || operation.polled().next().is_some();
        if has_records && !self.is_in_final_read(operation.after_event) {
            self.note_work(Time::from_nanos(operation.time));
        }
    }

    /// The time at which the workloads began, if the run got so far.
    pub fn began_at(&self) -> Option<Time> {
        self.began.map(|moment| moment.at)
    }

    /// Notes that the final read could not finish a partition. Its missing records may still wait
    /// for groups.
    pub fn note_unreadable(&mut self, partition: Name) {
        self.unreadable.push(partition);
    }

    /// Notes that a group will get no further in a partition, however long the run lasts.
    pub fn note_standstill(&mut self, group: Name, partition: Name) {
        self.standstills.push((group, partition));
    }

    /// Whether the final read could not finish a partition.
    pub fn is_unreadable(&self, partition: Name) -> bool {
        self.unreadable.contains(&partition)
    }

    /// Notes that a run which hangs has been ended. Its waits have lasted until then, although no
    /// event says so.
    pub fn give_up_at(&mut self, at: Time) {
        self.now.at = at;
    }

    /// Notes the clients that have not ended, although the time for the workloads has run out.
    pub fn note_overdue(&mut self, clients: Vec<Name>) {
        self.overdue = clients;
    }

    /// Notes a member that has not joined its group since its start or its planned return.
    pub fn note_unjoined(&mut self, member: Name) {
        self.unjoined.push(member);
    }

    /// Notes a consumer group that has not got to its end, so it may still skip or repeat records.
    pub fn note_unfinished_group(&mut self, group: Name) {
        self.unfinished_groups.push(group);
    }

    /// The consumer groups that were not done when the run ended.
    pub fn unfinished_groups(&self) -> &[Name] {
        &self.unfinished_groups
    }

    /// The endless wait of each client that hangs. A client that is only slow has none.
    pub fn hangs(&self) -> Vec<writes::Outage> {
        // This is five times the default of `delivery.timeout.ms`.
        const SILENCE_MIN: Duration = Duration::from_secs(600);

        if self.overdue.is_empty() {
            return Vec::new();
        }

        let mut endless = self.outages_of_producers().into_iter().flatten().collect::<Vec<_>>();
        endless.retain(|outage| outage.until.at == self.now.at && outage.length() >= SILENCE_MIN);
        let wait_of = |client: &Name| endless.iter().find(|it| it.producer == *client).copied();
        self.overdue.iter().filter_map(wait_of).collect()
    }

    /// The start of the earliest write outage that had not ended when the test ended all faults.
    pub fn outage_at_healing(&self) -> Option<Time> {
        let healed_at = self.healed_at?;
        let outages = self.outages_of_producers().into_iter().flatten();
        let open = outages.filter(|it| it.from.at < healed_at && healed_at < it.until.at);
        open.map(|outage| outage.from.at).min()
    }

    /// The time of the latest event.
    pub fn now(&self) -> Time {
        self.now.at
    }

    /// The client behind a process of the history.
    pub fn client(&self, process: i64) -> Option<Name> {
        self.clients.get(&process).copied()
    }

    /// The time at which the final read began, if the run got so far.
    pub fn final_read_at(&self) -> Option<Time> {
        self.final_read.map(|moment| moment.at)
    }

    /// The last time at which a workload started, or sent, read or processed a record.
    pub fn work_ended_at(&self) -> Option<Time> {
        self.worked_at
    }

    /// Whether an operation that follows this event belongs to the final read. Its time cannot
    /// tell, because a read over links without latency takes none.
    fn is_in_final_read(&self, after_event: usize) -> bool {
        self.final_read.is_some_and(|began| began.event <= after_event)
    }

    fn note_work(&mut self, at: Time) {
        if self.final_read_at().is_none_or(|final_read| at <= final_read) {
            self.worked_at = self.worked_at.max(Some(at));
        }
    }
}

impl fmt::Debug for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timeline").field("now", &self.now).finish_non_exhaustive()
    }
}
