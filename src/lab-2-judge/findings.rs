//! All that went wrong in a run, each with its ruling; and the failure that names the run, if there is a bug.

use std::collections::BTreeMap;
use std::fmt;

use faultline_trace::outcome::End;
use faultline_trace::seconds;
use serde::{Deserialize, Serialize};

use crate::check::{self, Anomalies};
use crate::{Allowance, Cause, Class, Judge, RunOutcome};

/// The judge's decision on one case of damage.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ruling {
    /// The settings allow it, or the operator caused it.
    Expected(Allowance),
    /// A known defect of Apache Kafka caused it.
    KnownDefect(Allowance),
    /// Nothing allows it. The text names the decision that did it, or is empty where the rule says it all.
    Bug(String),
    /// The judge cannot see enough, for example because the partition could not be read to its end.
    Unknown,
}

impl Ruling {
    pub fn of(allowance: Option<Allowance>, site: impl FnOnce() -> String) -> Ruling {
        match allowance {
            Some(allowance) if allowance.cause().class() == Class::KnownDefect => Ruling::KnownDefect(allowance),
            Some(allowance) => Ruling::Expected(allowance),
            None => Ruling::Bug(site()),
        }
    }

    pub fn allowance(&self) -> Option<Allowance> {
        let (Ruling::Expected(allowance) | Ruling::KnownDefect(allowance)) = self else { return None };
        Some(*allowance)
    }

    pub fn cause(&self) -> Option<Cause> {
        self.allowance().map(Allowance::cause)
    }

    /// Returns `None` if it is not known.
    pub fn class(&self) -> Option<Class> {
        if self.is_bug() { Some(Class::Bug) } else { self.cause().map(Cause::class) }
    }

    pub fn is_bug(&self) -> bool {
        matches!(self, Ruling::Bug(_))
    }

    /// Whether a consumer's position moved because its application or its group wanted that.
    pub fn is_wanted_move(&self) -> bool {
        matches!(self.cause(), Some(Cause::Sought | Cause::Rebalanced))
    }

    /// Whether two rulings say the same, although they may name different events.
    pub fn is_like(&self, other: &Ruling) -> bool {
        self == other || (self.cause().is_some() && self.cause() == other.cause())
    }
}

impl From<crate::Setting> for Ruling {
    fn from(setting: crate::Setting) -> Ruling {
        Ruling::Expected(setting.into())
    }
}

/// The cases of one rule that got the same ruling.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// Name of an anomaly or a violation.
    pub rule: &'static str,
    pub count: u64,
    pub ruling: Ruling,
    /// The first case, in a sentence.
    pub first: String,
}

/// Anomalies that mean that an acknowledged record is gone. They name a failure before all others.
const LOSSES: [&str; 3] = ["lost-write", "unseen", "lost-latest"];

/// Rules on every violation, in the order of time, and every anomaly, losses first.
pub fn findings(outcome: &RunOutcome, anomalies: &Anomalies) -> Vec<Finding> {
    let judge = std::cell::LazyCell::new(|| Judge::of(outcome));
    let mut findings: Vec<Finding> = Vec::new();
    let mut add = |rule: &'static str, ruling: Ruling, first: &dyn Fn() -> String| match findings
        .iter_mut()
        .find(|known| known.rule == rule && known.ruling.is_like(&ruling))
    {
        Some(known) => known.count += 1,
        None => findings.push(Finding { rule, count: 1, ruling, first: first() }),
    };
    for violation in &outcome.violations {
        let told = || {
            let ms = u64::try_from(violation.at.since(outcome.started_at).as_millis()).unwrap_or(u64::MAX);
            format!("at {} in {}: {}", seconds(ms), violation.subject, violation.breach)
        };
        add(violation.rule.name(), violation.ruling.clone(), &told);
    }
    let losses = LOSSES.map(|name| (name, anomalies.evidence(name)));
    let others = anomalies.iter().filter(|(name, _)| !LOSSES.contains(name));
    for (name, cases) in losses.into_iter().chain(others) {
        for case in cases {
            add(name, judge.anomaly(name, case), &|| case.to_string());
        }
    }
    findings
}

/// Tells failures apart: the broken rule, and the decision that broke it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Signature {
    /// Name of a violation or an anomaly, or `panicked`, `unfinished`.
    pub rule: String,
    /// What sealed it; empty where the rule says all.
    pub site: String,
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.site.as_str() {
            "" => f.write_str(&self.rule),
            site => write!(f, "{} ({site})", self.rule),
        }
    }
}

/// A run that shows a bug.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Failure {
    pub signature: Signature,
    /// Every rule that was broken, with the first case of each.
    pub broken: BTreeMap<String, String>,
}

/// Why each rule is broken, one a line.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cases: Vec<&str> = self.broken.values().map(String::as_str).collect();
        f.write_str(&cases.join("\n"))
    }
}

impl Failure {
    fn of(rule: &str, site: String, detail: &str) -> Failure {
        let signature = Signature { rule: rule.to_owned(), site };
        Failure { signature, broken: BTreeMap::from([(rule.to_owned(), detail.to_owned())]) }
    }

    /// The first bug names the failure: the earliest broken invariant is nearest to the cause, and without one it is a loss
    /// before all other anomalies.
    pub fn among(findings: &[Finding]) -> Option<Failure> {
        let mut bugs = findings.iter().filter_map(|finding| match &finding.ruling {
            Ruling::Bug(site) => Some((finding, site)),
            Ruling::Expected(_) | Ruling::KnownDefect(_) | Ruling::Unknown => None,
        });
        let (first, site) = bugs.next()?;
        let mut failure = Failure::of(first.rule, site.clone(), &first.first);
        for (bug, _) in bugs {
            failure.broken.entry(bug.rule.to_owned()).or_insert_with(|| bug.first.clone());
        }
        Some(failure)
    }
}

/// How a run fails. `None`: it reached its end, and whatever went wrong is what Kafka may do.
pub fn examine(outcome: &RunOutcome) -> Option<Failure> {
    match &outcome.end {
        End::Panicked(message) => Some(Failure::of("panicked", place_of(message), message)),
        End::Unfinished(waiting) => Some(Failure::of("unfinished", waiting.clone(), waiting)),
        End::Complete => Failure::among(&findings(outcome, &check::analyze(&outcome.history))),
    }
}

/// `src/kafka-3-log/segment.rs:120` out of a panic's message.
fn place_of(message: &str) -> String {
    let place = message.split_once("panicked at ").map_or(message, |(_, rest)| rest);
    let mut parts = place.split(':');
    [parts.next(), parts.next()].into_iter().flatten().collect::<Vec<_>>().join(":")
}
