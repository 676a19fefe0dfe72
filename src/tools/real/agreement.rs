//! Compares what clients saw on real processes with what they saw under many simulated seeds.
//!
//! Both sides are measured from outside, with [`RunReport::on_real_processes`]. A figure that
//! follows from a rule differs as soon as one real run contradicts it. A figure that comes from a
//! race differs only if it is far from the simulated range in [`REAL_RUNS`] real runs. More seeds
//! can only widen that range.
//!
//! The tolerances were fixed before the first campaign. A wider one makes the figure in
//! `docs/fidelity.md` worthless.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use faultline_judge::RunOutcome;
use faultline_protocol::ErrorCode;
use faultline_report::RunReport;
use faultline_scenario::{Scenario, Workload};
use faultline_timeline::errors::ClientFailure;
use faultline_trace::outcome::End;
use faultline_trace::seconds;
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

/// The number of real runs in which a figure from a race must be far from the simulated range.
pub const REAL_RUNS: usize = 3;

/// A count is near if it is within this factor of the range, give or take [`RECORDS_SLACK`]. Zero
/// is near only to zero.
const COUNT_FACTOR: u64 = 2;
const RECORDS_SLACK: u64 = 5;

/// A pause is near if it is within a quarter of the range, give or take this. Pauses below a second
/// count as none, and the backoff of a client adds up to another second.
const PAUSE_SLACK_MS: u64 = 2_000;

/// A real median latency of this many times the simulated one gets a warning.
const LATENCY_FACTOR: f64 = 5.0;

/// The errors after which a transactional producer must be closed
/// (`TransactionManager.fatalError`).
const FATAL: [ErrorCode; 4] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidTxnState,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

/// Decides how a figure is compared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A fatal error or a broken promise, as 0 or 1. It follows from rules.
    Fatal,
    /// A number of records.
    Count,
    Millis,
    /// An error that depends on timing, as 0 or 1.
    Error,
}

/// What the clients of one run saw. A figure that is not listed is zero.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Seen {
    figures: BTreeMap<(Kind, String), u64>,
    median_latency_ms: Option<f64>,
}

impl Seen {
    /// `report` comes from [`RunReport::on_real_processes`], also for a simulated run.
    pub fn of(report: &RunReport, outcome: &RunOutcome) -> Seen {
        let mut seen = Seen {
            median_latency_ms: report.produce_latency_ms.map(|of| of.p50),
            ..Seen::default()
        };
        use faultline_timeline::Figure::{
            Aborted, Acked, Failed, Lost, Reprocessed, Skipped, Stall, Unknown, Unprocessed,
            UnreadableRecords,
        };
        for figure in [Acked, Failed, Aborted, Unknown, Reprocessed, Skipped, Unprocessed] {
            seen.set(Kind::Count, figure.name(), report.shown(figure));
        }
        // Real processes do not show whether a missing record is lost or unreadable.
        seen.set(Kind::Count, Lost.name(), report.shown(Lost) + report.shown(UnreadableRecords));
        seen.set(Kind::Millis, "stall", report.shown(Stall));
        seen.set(Kind::Count, "duplicated", report.duplicated());
        seen.set(Kind::Millis, "longest pause", report.pauses.longest_ms);
        seen.set(Kind::Millis, "all pauses", report.pauses.sum_ms);
        for (kind, name) in outcome.timeline.failures().iter().filter_map(error_of) {
            seen.set(kind, name, 1);
        }
        for (number, fault) in (1..).zip(&report.faults) {
            match (&fault.refused, fault.at_ms) {
                (Some(error), _) => {
                    // The text after the code is for people, and differs between releases.
                    let code = error.split(':').next().unwrap_or_default();
                    seen.set(Kind::Error, format!("fault {number} refused: {code}"), 1);
                }
                (None, None) => seen.set(Kind::Error, format!("fault {number} without effect"), 1),
                (None, Some(_)) => {}
            }
        }
        if outcome.end == End::Complete {
            for finding in report.findings.iter().filter(|finding| finding.ruling.is_bug()) {
                seen.set(Kind::Fatal, format!("bug: {}", finding.rule), 1);
            }
        } else {
            seen.set(Kind::Fatal, "the run does not finish", 1);
        }
        seen
    }

    /// The figures across two clusters, if the run has them.
    pub fn of_failover(report: &RunReport) -> Option<Seen> {
        let (it, mut seen) = (report.failover.as_ref()?, Seen::default());
        for (kind, name, value) in [
            (Kind::Count, "missing", Some(it.missing)),
            (Kind::Count, "skipped", it.skipped),
            (Kind::Count, "repeated", it.repeated),
            (Kind::Count, "unprocessed", it.unprocessed),
            (Kind::Count, "unconfirmed", it.unconfirmed),
            (Kind::Count, "duplicated", Some(it.duplicated)),
            (Kind::Count, "aborted", Some(it.aborted)),
            (Kind::Millis, "RPO", Some(it.rpo_ms)),
            (Kind::Millis, "RTO", it.rto_ms),
        ] {
            match value {
                Some(value) => seen.set(kind, name, value),
                None => seen.set(Kind::Error, format!("{name} is not known"), 1),
            }
        }
        Some(seen)
    }

    fn set(&mut self, kind: Kind, name: impl Into<String>, value: u64) {
        self.figures.insert((kind, name.into()), value);
    }

    fn get(&self, figure: &(Kind, String)) -> u64 {
        self.figures.get(figure).copied().unwrap_or(0)
    }
}

const RETRIED: &str = "send retried";

fn error_of(failure: &ClientFailure) -> Option<(Kind, String)> {
    Some(match failure {
        // The counts have these.
        ClientFailure::Send(_, error) if error.is_by_application() => return None,
        ClientFailure::Send(_, error) if error.code().is_some_and(|code| FATAL.contains(&code)) => {
            (Kind::Fatal, format!("producer stops: {error}"))
        }
        ClientFailure::Send(_, error) => (Kind::Error, format!("send ends: {error}")),
        ClientFailure::Read(error) => (Kind::Fatal, format!("consumer stops: {error}")),
        ClientFailure::Attempt(error) => (Kind::Error, format!("{RETRIED}: {error}")),
        ClientFailure::Commit(error) => (Kind::Error, format!("commit fails: {error}")),
    })
}

/// One figure on both sides.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Figure {
    pub name: String,
    pub kind: Kind,
    /// It follows from rules, so it has no tolerance.
    pub is_exact: bool,
    /// The range of the simulated seeds.
    pub least: u64,
    pub most: u64,
    /// The value in each real run.
    pub real: Vec<u64>,
}

impl Figure {
    fn is_far(&self, value: u64) -> bool {
        let Figure { least, most, .. } = *self;
        let (low, high) = match self.kind {
            Kind::Count if !self.is_exact && most > 0 => {
                let low = (least / COUNT_FACTOR).saturating_sub(RECORDS_SLACK);
                (low.max(least.min(1)), most * COUNT_FACTOR + RECORDS_SLACK)
            }
            Kind::Millis => (
                (least - least / 4).saturating_sub(PAUSE_SLACK_MS),
                most + most / 4 + PAUSE_SLACK_MS,
            ),
            Kind::Count | Kind::Fatal | Kind::Error => (least, most),
        };
        !(low..=high).contains(&value)
    }

    /// Whether the real runs so far speak against the simulation.
    pub fn is_in_doubt(&self) -> bool {
        let mut real = self.real.iter();
        if self.is_exact {
            real.any(|value| self.is_far(*value))
        } else {
            real.all(|value| self.is_far(*value))
        }
    }

    /// Whether it is an error that a producer has retried.
    pub fn is_retry(&self) -> bool {
        self.name.starts_with(RETRIED)
    }

    pub fn differs(&self) -> bool {
        self.is_in_doubt() && (self.is_exact || self.real.len() >= REAL_RUNS)
    }

    /// Whether a simulated run is still far from the real ones, in the same direction.
    pub fn is_kept_by(&self, simulated: &Seen) -> bool {
        let value = simulated.get(&(self.kind, self.name.clone()));
        let is_above = |simulated: u64| self.real.iter().any(|real| simulated > *real);
        is_above(value) == is_above(self.least)
            && Figure { least: value, most: value, ..self.clone() }.is_in_doubt()
    }

    /// The simulated range and the real values, in words.
    pub fn cells(&self) -> [String; 2] {
        let text = |value: &u64| match self.kind {
            Kind::Count => value.to_string(),
            Kind::Millis => seconds(*value),
            Kind::Fatal | Kind::Error => if *value == 0 { "no" } else { "yes" }.to_owned(),
        };
        let range = match self.kind {
            _ if self.least == self.most => text(&self.least),
            Kind::Count | Kind::Millis => format!("{} to {}", text(&self.least), text(&self.most)),
            Kind::Fatal | Kind::Error => "sometimes".to_owned(),
        };
        [range, self.real.iter().map(text).join(", ")]
    }
}

/// Returns every figure that is above zero on one side.
pub fn figures(
    scenario: &Scenario,
    variant: usize,
    simulated: &[Seen],
    real: &[Seen],
) -> Vec<Figure> {
    let all = simulated.iter().chain(real).flat_map(|seen| &seen.figures);
    let names: BTreeSet<&(Kind, String)> =
        all.filter(|(_, value)| **value > 0).map(|(name, _)| name).collect();
    let is_calm = is_calm(scenario, variant);
    let figure = |figure: &(Kind, String)| {
        let values = || simulated.iter().map(|seen| seen.get(figure));
        let (least, most) = (values().min().unwrap_or(0), values().max().unwrap_or(0));
        let (kind, name) = figure.clone();
        let is_exact = kind == Kind::Fatal || (kind == Kind::Count && is_calm && least == most);
        Figure {
            name,
            kind,
            is_exact,
            least,
            most,
            real: real.iter().map(|seen| seen.get(figure)).collect(),
        }
    };
    names.into_iter().map(figure).collect()
}

/// Whether nothing happens at a time of the clock, so that the clients have nothing to race with.
fn is_calm(scenario: &Scenario, variant: usize) -> bool {
    let variant = &scenario.variants[variant];
    let is_timed = |workload: &Workload| match workload {
        Workload::Produce { load, start, .. } => load.exits_after.is_some() || !start.is_zero(),
        Workload::Consume { .. } => !workload.last_scheduled_time().is_zero(),
    };
    scenario.duration.is_none()
        && variant.faults.is_empty()
        && !variant.workloads.iter().any(is_timed)
}

/// Warns if every real run was many times slower than every simulated one, because races then end
/// differently.
pub fn latency_warning(simulated: &[Seen], real: &[Seen]) -> Option<String> {
    let slowest = simulated.iter().filter_map(|seen| seen.median_latency_ms).reduce(f64::max)?;
    let fastest = real.iter().filter_map(|seen| seen.median_latency_ms).reduce(f64::min)?;
    (fastest > slowest * LATENCY_FACTOR).then(|| {
        format!(
            "The median latency was {fastest:.0} ms, and {slowest:.1} ms in the simulation. Races \
             depend on it: set `latency` in the scenario's [cluster] to match this machine."
        )
    })
}

/// The result of a comparison.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "result")]
pub enum Agreement {
    Agrees,
    Differs { differences: Vec<String> },
    Incomparable { reason: String },
}

impl Agreement {
    /// Returns `None` while more real runs are needed. The figures must be those of at least one
    /// real run.
    pub fn of(figures: &[Figure]) -> Option<Agreement> {
        let differing = figures.iter().filter(|figure| figure.differs());
        let differences: Vec<String> = differing.map(|figure| figure.name.clone()).collect();
        if !differences.is_empty() {
            return Some(Agreement::Differs { differences });
        }
        (!figures.iter().any(Figure::is_in_doubt)).then_some(Agreement::Agrees)
    }

    pub fn differs(&self) -> bool {
        matches!(self, Agreement::Differs { .. })
    }
}

impl fmt::Display for Agreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Agreement::Agrees => f.write_str("agrees"),
            Agreement::Differs { differences } => {
                write!(f, "differs in `{}`", differences.join("`, `"))
            }
            Agreement::Incomparable { reason } => write!(f, "cannot be compared, because {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALM: &str = "# A claim.\n[[topic]]\nname = 'orders'\nreplication-factor = 3\n\
                        [[workload]]\nkind = 'produce'\ntopic = 'orders'\nrecords = 1\n\
                        acks = 'all'\n";
    const FAULT: &str = "[[fault]]\nat = '1s'\ndo = 'crash'\ntarget = 'broker(1)'\n";

    fn result(fault: &str, kind: Kind, simulated: &[u64], real: &[u64]) -> String {
        let scenario =
            faultline_scenario::parse("mine", "", &(CALM.to_owned() + fault)).expect("it is valid");
        let seen = |value: &u64| Seen {
            figures: [((kind, "it".to_owned()), *value)].into(),
            ..Seen::default()
        };
        let [simulated, real] =
            [simulated, real].map(|values| values.iter().map(seen).collect::<Vec<_>>());
        Agreement::of(&figures(&scenario, 0, &simulated, &real))
            .map_or("open".to_owned(), |it| it.to_string())
    }

    #[test]
    fn a_race_differs_only_if_three_real_runs_are_far_from_the_range() {
        let gone = |real| result(FAULT, Kind::Count, &[20, 40], real);
        assert_eq!([gone(&[5]), gone(&[85]), gone(&[86, 86, 85])], ["agrees"; 3]);
        assert_eq!([gone(&[4]), gone(&[86, 86])], ["open"; 2]);
        assert_eq!(gone(&[86, 4, 200]), "differs in `it`");
        let pause = |real| result(FAULT, Kind::Millis, &[8_000], real);
        assert_eq!([pause(&[4_000]), pause(&[12_000])], ["agrees"; 2]);
        assert_eq!(pause(&[3_999, 12_001, 0]), "differs in `it`");
    }

    #[test]
    fn zero_is_near_only_to_zero() {
        for kind in [Kind::Count, Kind::Error] {
            assert_eq!(result(FAULT, kind, &[0, 0], &[1, 1, 1]), "differs in `it`");
            assert_eq!(result(FAULT, kind, &[1, 1], &[0, 0, 0]), "differs in `it`");
            assert_eq!(
                [result(FAULT, kind, &[0, 1], &[0]), result(FAULT, kind, &[0, 1], &[1])],
                ["agrees"; 2]
            );
        }
    }

    #[test]
    fn one_real_run_can_contradict_a_rule() {
        assert_eq!(result(FAULT, Kind::Fatal, &[1, 1], &[0]), "differs in `it`");
        assert_eq!(result(FAULT, Kind::Fatal, &[0, 0], &[0, 1]), "differs in `it`");
        assert_eq!(result("", Kind::Count, &[100, 100], &[99]), "differs in `it`");
        assert_eq!(
            result("", Kind::Count, &[100, 101], &[99]),
            "agrees",
            "the seeds show that it is a race"
        );
    }

    #[test]
    fn a_slow_machine_gets_a_warning() {
        let seen = |median| [Seen { median_latency_ms: Some(median), ..Seen::default() }];
        assert_eq!(latency_warning(&seen(12.0), &seen(60.0)), None);
        assert!(
            latency_warning(&seen(12.0), &seen(133.0))
                .is_some_and(|text| text.contains("133 ms, and 12.0 ms"))
        );
    }
}
