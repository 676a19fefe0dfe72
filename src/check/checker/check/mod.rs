//! Finds anomalies in a history, under Jepsen's names ([`analyze`]). These are pure functions that
//! detect but do not check. The [crate root](crate) checks simulated runs, and [`allowed()`] checks
//! histories from elsewhere.
//!
//! The definitions follow Jepsen's Kafka workload. Every detector is linear or n log n in the
//! history.

mod allowed;
mod anomaly;
mod availability;
mod commits;
mod compaction;
mod context;
mod cycles;
mod evidence;
mod facts;
mod graph;
mod groups;
mod measure;
mod order;
mod positions;
mod retention;
mod values;

use std::collections::BTreeMap;

pub use allowed::{Exemption, allowed};
pub use anomaly::Anomaly;
pub use context::{Context, acks_name};
pub use evidence::{
    AbortedRead, Because, CommittedTooFar, Cycle, Dependency, Duplicate, Evidence,
    InconsistentOffsets, Jump, LostLatest, LostWrite, Phantom, PrecommittedRead, TombstoneMissed,
    Unseen, records,
};
use faultline_trace::history::Operations;
pub use groups::overwritten;
pub use groups::{GroupMetrics, SkippedRecord};
pub use measure::{Consumed, Fates, Lag, Measured, MostConsumed, Percentiles, measure};
pub use retention::{Expiry, expiries};

/// The evidence of each anomaly, one entry per case. Anomalies without a case are absent.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Anomalies {
    found: BTreeMap<Anomaly, Vec<Evidence>>,
}

impl Anomalies {
    pub fn count(&self, anomaly: Anomaly) -> u64 {
        self.evidence(anomaly).len() as u64
    }

    pub fn evidence(&self, anomaly: Anomaly) -> &[Evidence] {
        self.found.get(&anomaly).map_or(&[], Vec::as_slice)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Anomaly, &[Evidence])> {
        self.found.iter().map(|(anomaly, evidence)| (*anomaly, evidence.as_slice()))
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Removes an anomaly that does not apply to this history.
    pub fn remove(&mut self, anomaly: Anomaly) {
        self.found.remove(&anomaly);
    }

    fn add(&mut self, anomaly: Anomaly, evidence: Evidence) {
        self.found.entry(anomaly).or_default().push(evidence);
    }
}

/// Finds every anomaly of a history. Cycles are those of write-read edges, process order and real
/// time.
pub fn analyze(history: &dyn Operations) -> Anomalies {
    analyze_with(history, Options::default())
}

/// Optional kinds of evidence. An option can only add anomalies.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// Neighbours in the version order of a key depend on each other: G0 can be found then, and G1c
    /// follows from interleaved writes. Jepsen's `ww-deps`.
    pub ww_deps: bool,
}

/// [`analyze`] with options.
pub fn analyze_with(history: &dyn Operations, options: Options) -> Anomalies {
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
        let mut metrics: Vec<&str> = METRICS
            .iter()
            .filter(|metric| metric.kind == MetricKind::Anomaly)
            .map(|metric| metric.name)
            .collect();
        metrics.sort_unstable();
        assert_eq!(metrics, Anomaly::ALL.iter().map(|anomaly| anomaly.name()).collect::<Vec<_>>());
        assert!(Anomaly::ALL.is_sorted());
    }
}
