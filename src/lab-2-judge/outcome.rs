//! The result of one run. It lives outside the runtime, so a run that panics still has a report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use faultline_protocol::defect::Asked;
use faultline_scenario::Fault;
use faultline_timeline::Timeline;
use faultline_trace::TraceEvent;
use faultline_trace::history::HistoryEvent;
use faultline_trace::outcome::{Contents, End, FiredFault, GroupFigures};
use faultline_world::Time;

use crate::breach::Breach;
use crate::{ClusterState, EventId, Rule, Ruling, Subject};

/// A broken invariant, with the ruling that it got at its event.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    pub rule: Rule,
    /// The event that made the breach a fact. For a check by the runner, it is the last event before that.
    pub event: EventId,
    pub at: Time,
    pub subject: Subject,
    pub breach: Breach,
    pub ruling: Ruling,
}

/// Everything that one run produced.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    pub seed: u64,
    pub end: End,
    pub history: Vec<HistoryEvent>,
    pub trace: Vec<TraceEvent>,
    pub timeline: Arc<Timeline>,
    pub faults: Vec<FiredFault>,
    /// The faults that began, by their indexes. They have their drawn times, and the machines that their targets meant.
    pub pinned: BTreeMap<usize, Fault>,
    pub violations: Vec<Violation>,
    /// The state of the cluster after the last event, with all precedents.
    pub state: Arc<ClusterState>,
    /// The totals of all consumer groups, or `None` if there are no groups.
    pub groups: Option<GroupFigures>,
    pub digest: u64,
    /// The start of the workloads, from which a scenario's times count.
    pub started_at: Time,
    pub ended_at: Time,
    pub wall_ms: u64,
    /// The processor time of the run's thread, if the system reports it.
    pub cpu: Option<Duration>,
    /// The defect switches that the run consulted. Enabling any other defect gives the same run
    /// ([`asked`](faultline_protocol::defect::asked)).
    pub asked: Asked,
    /// The final contents of each topic, if the caller requested them.
    pub contents: Contents,
    /// Frames delivered by the network.
    pub messages: u64,
    /// Events in the trace.
    pub events: u64,
}
