//! Rulings on a run on real processes, of which only the clients and the decisions of the controller are seen.
//!
//! The judge's rules apply as far as that goes. If they find no allowance, an event inside the brokers may still be one.
//! The ruling is then "not known". Damage that nothing could allow with these settings and faults is a bug.

use faultline_scenario::{MetricKind, Variant, metric};

use super::{Damage, Finding, Judge, Rule, Ruling, RunOutcome, Violation, findings_by};
use crate::check::{self, Anomalies, Context};

/// Whether the value of a metric can be known without looking into brokers.
pub fn is_seen_from_outside(name: &str) -> bool {
    match metric(name).map(|metric| metric.kind) {
        Some(MetricKind::Violation) => Rule::named(name).is_some_and(Rule::is_seen_by_clients),
        Some(MetricKind::Count) => !["compacted", "deleted", "read-from-followers"].contains(&name),
        Some(MetricKind::Anomaly | MetricKind::Millis) | None => true,
    }
}

/// Rules on the damage that clients can see.
pub fn findings_from_outside(variant: &Variant, outcome: &RunOutcome, anomalies: &Anomalies) -> Vec<Finding> {
    let (judge, possible) = (Judge::of(outcome), check::allowed(&Context::of_run(variant, outcome)));
    let seen = |ruling: Ruling, may_be_allowed: bool| match ruling {
        Ruling::Bug(_) if may_be_allowed => Ruling::Unknown,
        // The decision behind a bug is not seen either.
        Ruling::Bug(_) => Ruling::Bug(String::new()),
        Ruling::Expected(_) | Ruling::KnownDefect(_) | Ruling::Unknown => ruling,
    };
    let on_violation = |violation: &Violation| {
        let concerns_brokers = !matches!(violation.rule, Rule::GaveUpEarly | Rule::KeyMoved);
        seen(violation.ruling.clone(), concerns_brokers && !variant.faults.is_empty())
    };
    let mut findings = findings_by(outcome, anomalies, on_violation, |anomaly, case| {
        seen(judge.anomaly(anomaly, case), possible.iter().any(|row| row.anomaly == anomaly))
    });
    findings.retain(|finding| !matches!(finding.rule, Damage::Violation(rule) if !rule.is_seen_by_clients()));
    findings
}
