//! The timeline is the account of a run from which its figures are computed. The runner fills it event by event.
//!
//! It has a row for each record ([`records`]), and intervals: when sends waited ([`writes`]), who led and who was in
//! sync ([`leaders`]), and how far each group had read ([`groups`]). [`Figure`] names and defines the figures.
//!
//! This crate does not know whether something is allowed, or how it is worded. The fuzzer's second opinion computes the
//! figures again without it.

mod figure;
pub mod groups;
pub mod leaders;
pub mod order;
pub mod records;
pub mod writes;

use std::fmt;
use std::time::Duration;

use faultline_scenario::Variant;
use faultline_trace::history::{HistoryEvent, MicroOp};
use faultline_trace::{Phase, TraceEvent, TraceKind};
use faultline_world::Time;
pub use figure::Figure;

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
    records: records::Records,
    writes: writes::Writes,
    leaders: leaders::Leaders,
    groups: groups::Groups,
    /// The start of the workloads.
    began: Option<Moment>,
    final_read: Option<Moment>,
    worked_at: Option<Time>,
    /// The latest event.
    now: Moment,
}

impl Timeline {
    /// The timeline of a run that has not begun.
    pub fn new(variant: &Variant) -> Timeline {
        Timeline { writes: writes::Writes::new(variant), groups: groups::Groups::new(variant), ..Timeline::default() }
    }

    /// The timeline of a run whose events were kept.
    pub fn replay(variant: &Variant, trace: &[TraceEvent], history: &[HistoryEvent]) -> Timeline {
        let mut timeline = Timeline::new(variant);
        for (index, event) in trace.iter().enumerate() {
            timeline.apply(index, event);
        }
        for operation in history {
            timeline.apply_operation(operation);
        }
        timeline
    }

    /// Applies the event that has this index in the trace.
    pub fn apply(&mut self, index: usize, event: &TraceEvent) {
        let now = Moment { event: index, at: event.at };
        self.now = now;
        match &event.what {
            TraceKind::Phase(Phase::Workload) => self.began = Some(now),
            TraceKind::Phase(Phase::FinalRead) => self.final_read = Some(now),
            TraceKind::Observed(observation) => {
                self.records.observe(now, observation);
                if let Some(partition) = self.leaders.observe(now, observation) {
                    self.writes.add_partition(now, partition);
                }
            }
            TraceKind::BatchSent { .. } => {}
            what => {
                use TraceKind::{Process, Processed, ReadFailed, Send};
                if matches!(what, Process { .. } | Send(_) | Processed { .. } | ReadFailed { .. })
                    && self.final_read.is_none()
                {
                    self.note_work(now.at);
                }
                self.records.apply(now, what, |value| self.writes.wanted_at(event.machine, value));
                self.writes.apply(now, event.machine, what);
                self.groups.apply(now, event);
            }
        }
    }

    /// Applies an entry of the clients' history, after the events that led to it.
    pub fn apply_operation(&mut self, operation: &HistoryEvent) {
        self.records.apply_operation(operation);
        let sends = operation.ops().iter().any(|op| matches!(op, MicroOp::Send { .. }));
        if sends || operation.polled().next().is_some() {
            self.note_work(Time::from_nanos(operation.time));
        }
    }

    /// The time at which the final read began, if the run got so far.
    pub fn final_read_at(&self) -> Option<Time> {
        self.final_read.map(|moment| moment.at)
    }

    /// The last time at which a workload started, or sent, read or processed a record.
    pub fn work_ended_at(&self) -> Option<Time> {
        self.worked_at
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
