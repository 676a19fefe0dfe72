//! Rulings on a run on real processes. Nobody saw inside the cluster, so the life of a record is not known. What went wrong is
//! expected if the simulated run of the same scenario expects it too, or if the settings and what happened to the cluster allow
//! it ([`check::allowed`]).

use faultline_scenario::{MetricKind, Variant, metric};

use super::{Finding, Rule, Ruling, RunOutcome};
use crate::check::{self, Anomalies, Context};

/// Whether the value of a metric can be known without looking into brokers.
pub fn is_seen_from_outside(name: &str) -> bool {
    match metric(name).map(|metric| metric.kind) {
        Some(MetricKind::Violation) => Rule::named(name).is_some_and(Rule::is_seen_by_clients),
        Some(MetricKind::Count) => !["compacted", "deleted", "read-from-followers"].contains(&name),
        Some(MetricKind::Anomaly | MetricKind::Millis) | None => true,
    }
}

/// Rules on what went wrong. `simulated`: the rulings of the simulated run.
pub fn findings_from_outside(
    variant: &Variant,
    outcome: &RunOutcome,
    anomalies: &Anomalies,
    simulated: &[Finding],
) -> Vec<Finding> {
    let allowed = check::allowed(&Context::of_run(variant, outcome));
    let expected = |rule: &str| simulated.iter().find(|finding| finding.rule == rule && !finding.ruling.is_bug());
    let ruling = |rule: &str| expected(rule).map_or(Ruling::Bug(String::new()), |finding| finding.ruling.clone());
    let mut findings: Vec<Finding> = Vec::new();
    for violation in outcome.violations.iter().filter(|violation| is_seen_from_outside(violation.rule.name())) {
        match findings.iter_mut().find(|finding| finding.rule == violation.rule.name()) {
            Some(known) => known.count += 1,
            None => findings.push(Finding {
                rule: violation.rule.name(),
                count: 1,
                ruling: ruling(violation.rule.name()),
                first: format!("{}: {}", violation.subject, violation.breach),
            }),
        }
    }
    for (name, cases) in anomalies.iter() {
        let finding = Finding {
            rule: name,
            count: cases.len() as u64,
            ruling: ruling(name),
            first: cases.first().map(ToString::to_string).unwrap_or_default(),
        };
        if !finding.ruling.is_bug() || allowed.iter().all(|row| row.anomaly != name) {
            findings.push(finding);
        }
    }
    findings
}
