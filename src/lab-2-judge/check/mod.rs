//! Finds anomalies in a history, under Jepsen's names ([`analyze`]). These are pure functions that detect but do not
//! judge. The [crate root](crate) judges simulated runs, and [`allowed()`] judges histories from elsewhere.
//!
//! The definitions follow Jepsen's Kafka workload. Every detector is linear or n log n in the history.

mod allowed;
mod availability;
mod commits;
mod compaction;
mod context;
mod cycles;
mod evidence;
mod facts;
mod followers;
mod graph;
mod groups;
mod measure;
mod order;
mod positions;
mod values;

use std::collections::BTreeMap;

pub use allowed::{ALWAYS_ALLOWED, Allowance, allowed};
pub use availability::{Outage, PAUSE_BEYOND, pauses};
pub use context::{Context, acks_name};
pub use evidence::{
    AbortedRead, Because, CommittedTooFar, Cycle, Dependency, Duplicate, Evidence, InconsistentOffsets, Jump,
    LostLatest, LostWrite, Phantom, PrecommittedRead, TombstoneMissed, Unseen, records,
};
use faultline_trace::history::HistoryEvent;
pub use followers::read_from_followers;
pub use groups::{GroupFigures, SkippedRecord};
pub use measure::{Consumed, Fates, Lag, Measured, MostConsumed, Percentiles, measure};

/// The names of all anomalies that [`analyze`] looks for.
pub const ANOMALIES: [&str; 23] = [
    "G0",
    "G0-process",
    "G0-realtime",
    "G1c",
    "G1c-process",
    "G1c-realtime",
    "aborted-read",
    "committed-too-far",
    "duplicate",
    "inconsistent-offsets",
    "int-nonmonotonic-poll",
    "int-nonmonotonic-send",
    "int-poll-skip",
    "int-send-skip",
    "lost-latest",
    "lost-write",
    "nonmonotonic-poll",
    "nonmonotonic-send",
    "phantom",
    "poll-skip",
    "precommitted-read",
    "tombstone-missed",
    "unseen",
];

/// Name -> evidence, one entry per case. Names without a case are absent.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Anomalies {
    found: BTreeMap<&'static str, Vec<Evidence>>,
}

impl Anomalies {
    pub fn count(&self, name: &str) -> u64 {
        self.evidence(name).len() as u64
    }

    pub fn evidence(&self, name: &str) -> &[Evidence] {
        self.found.get(name).map_or(&[], Vec::as_slice)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &[Evidence])> {
        self.found.iter().map(|(name, evidence)| (*name, evidence.as_slice()))
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Removes an anomaly that does not apply to this history.
    pub fn remove(&mut self, name: &str) {
        self.found.remove(name);
    }

    fn add(&mut self, name: &'static str, evidence: Evidence) {
        debug_assert!(ANOMALIES.contains(&name));
        self.found.entry(name).or_default().push(evidence);
    }
}

/// Finds every anomaly of a history. Cycles are those of write-read edges, process order and real time.
pub fn analyze(history: &[HistoryEvent]) -> Anomalies {
    analyze_with(history, Options::default())
}

/// Optional kinds of evidence. An option can only add anomalies.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// Neighbours in the version order of a key depend on each other: G0 can be found then, and G1c follows
    /// from interleaved writes. Jepsen's `ww-deps`.
    pub ww_deps: bool,
}

/// [`analyze`] with options.
pub fn analyze_with(history: &[HistoryEvent], options: Options) -> Anomalies {
    let facts = facts::Facts::of(history);
    let orders = order::VersionOrders::of(&facts);
    let mut anomalies = Anomalies::default();
    values::detect(&facts, &orders, &mut anomalies);
    positions::detect(&facts, &orders, &mut anomalies);
    commits::detect(&facts, &orders, &mut anomalies);
    compaction::detect(&facts, &orders, &mut anomalies);
    cycles::detect(&facts, &orders, options.ww_deps, &mut anomalies);
    anomalies
}

#[cfg(test)]
mod honest;
#[cfg(test)]
mod planted;
#[cfg(test)]
mod property_tests;
#[cfg(test)]
pub(crate) mod testing;

#[cfg(test)]
mod tests {
    use faultline_scenario::{METRICS, MetricKind};

    use super::*;

    #[test]
    fn every_anomaly_can_be_expected_by_a_scenario() {
        let mut metrics: Vec<&str> =
            METRICS.iter().filter(|metric| metric.kind == MetricKind::Anomaly).map(|metric| metric.name).collect();
        metrics.sort_unstable();
        assert_eq!(metrics, ANOMALIES);
    }
}
