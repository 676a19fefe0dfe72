//! What one run yields: plain data, kept outside the runtime so that a panic still reports.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use faultline_protocol::defect::Asked;
use faultline_world::Time;
use serde::Serialize;

use super::breach::Breach;
use crate::TraceEvent;
use crate::history::HistoryEvent;

/// The consumer that reads everything once it is healed.
pub const FINAL_READER: &str = "final-reader";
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

/// The figures of one group, or of all groups together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct GroupFigures {
    /// Records processed, each counted once.
    pub processed: u64,
    /// Records processed more than once.
    pub reprocessed: u64,
    /// Acknowledged records below what the group has committed that nobody processed, and nobody is going to.
    pub skipped: u64,
    /// Generations in which somebody was assigned something again.
    pub rebalances: u64,
    /// Averages and maxima that members printed, and those that are not of consecutive records of one partition.
    pub windows: u64,
    pub broken_windows: u64,
    /// Milliseconds without an owner, summed over partitions, from when all had one until the workloads ended.
    pub unowned_ms: u64,
}

impl GroupFigures {
    /// Adds the figures of another group.
    pub fn add(&mut self, other: GroupFigures) {
        let GroupFigures { processed, reprocessed, skipped, rebalances, windows, broken_windows, unowned_ms } = other;
        self.windows += windows;
        self.broken_windows += broken_windows;
        self.processed += processed;
        self.reprocessed += reprocessed;
        self.skipped += skipped;
        self.rebalances += rebalances;
        self.unowned_ms += unowned_ms;
    }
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
    /// The defects that its decisions came to; any other, switched on, gives the same run ([`asked`](faultline_protocol::defect::asked)).
    pub asked: Asked,
    /// By topic, what it holds in the end, if somebody asked.
    pub contents: Contents,
    /// Frames delivered by the network.
    pub messages: u64,
    /// Events in the trace.
    pub events: u64,
}
