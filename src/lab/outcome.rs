//! What one run yields: plain data, kept outside the runtime so that a panic still reports.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::breach::Breach;
use super::groups::GroupFigures;
use crate::defect::Asked;
use crate::history::HistoryEvent;
use crate::trace::TraceEvent;
use crate::world::Time;

/// The error of records whose application aborted their transaction.
pub const ABORTED: &str = "aborted";
/// The error of records whose program left their transaction open.
pub const ABANDONED: &str = "the program ended within a transaction";
/// Why nobody knows what became of a record whose producer did not close.
pub const EXITED: &str = "the program ended without flush() or close()";

/// A record that a topic holds in the end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Content {
    pub partition: i32,
    pub offset: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
}

/// By topic, in the order of their offsets within a partition.
pub type Contents = BTreeMap<String, Vec<Content>>;

/// A fault as it really happened.
#[derive(Clone, Debug, PartialEq)]
pub struct FiredFault {
    /// Index in the scenario's schedule, 0-based.
    pub index: usize,
    /// Since the workloads started.
    pub at: Time,
    pub ended_at: Option<Time>,
    /// The machines that the target resolved to: `broker-1`.
    pub resolved: Vec<String>,
    /// Why the cluster refused what an administrator asked of it.
    pub refused: Option<String>,
}

/// A broken invariant, seen by the omniscient observer.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// Name: `log-matching`, `leader-completeness`, `one-leader-per-epoch`, `high-watermark-went-back`, …
    pub name: &'static str,
    pub at: Time,
    pub partition: String,
    pub breach: Breach,
}

impl Violation {
    pub fn new(at: Time, partition: impl Into<String>, breach: Breach) -> Violation {
        Violation { name: breach.rule(), at, partition: partition.into(), breach }
    }
}

/// Which group a violation concerns, and whom in it.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupCase {
    pub group: String,
    pub members: Vec<String>,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq)]
pub enum End {
    /// Healed, read back, judged.
    Complete,
    /// It panicked: our bug. The message with its place.
    Panicked(String),
    /// It did not reach its end within the bound of simulated time; says what it was waiting for.
    Unfinished(String),
}

/// One run, complete.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    pub seed: u64,
    pub end: End,
    pub history: Vec<HistoryEvent>,
    pub trace: Vec<TraceEvent>,
    pub faults: Vec<FiredFault>,
    pub violations: Vec<Violation>,
    /// Of all consumer groups together; none without groups.
    pub groups: Option<GroupFigures>,
    pub digest: u64,
    /// When the workloads began; `at` of scenario times counts from here.
    pub started_at: Time,
    pub ended_at: Time,
    pub wall_ms: u64,
    /// What the run's thread used, where the system tells.
    pub cpu: Option<Duration>,
    /// The defects that its decisions came to; any other, switched on, gives the same run ([`asked`](crate::defect::asked)).
    pub asked: Asked,
    /// By topic, what it holds in the end, if somebody asked.
    pub contents: Contents,
    /// Frames delivered by the network.
    pub messages: u64,
    /// Events in the trace.
    pub events: u64,
}
