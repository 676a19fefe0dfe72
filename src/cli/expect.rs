//! `faultline check --expect` compares the metrics of a history with those that a developer wants.
//! Whether Kafka allows the harm plays no part.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::str::FromStr;

use faultline_checker::check::{Anomalies, Anomaly, Evidence, Measured, records};
use faultline_run_report::Metric;

/// The metrics that a history can show.
const METRICS: [Metric; 5] = {
    use Metric::*;
    [Lost, Skipped, Duplicated, Reprocessed, Processed]
};

/// One item of `--expect`.
#[derive(Clone, Debug)]
pub struct Expectation {
    text: String,
    metric: Metric,
    allowed: RangeInclusive<u64>,
}

impl FromStr for Expectation {
    type Err = String;

    fn from_str(text: &str) -> Result<Expectation, String> {
        let mistake = || {
            let names = METRICS.map(Metric::name).join(", ");
            format!("expected one of {names}, then =, <= or >= and a number, not `{text}`")
        };

        let (name, number) = text.split_once('=').ok_or_else(mistake)?;
        let number = number.trim().parse().map_err(|_| mistake())?;
        let (name, allowed) = match (name.strip_suffix('<'), name.strip_suffix('>')) {
            (Some(name), _) => (name, 0..=number),
            (_, Some(name)) => (name, number..=u64::MAX),
            _ => (name, number..=number),
        };

        let name = name.trim();
        let metric =
            METRICS.into_iter().find(|metric| metric.name() == name).ok_or_else(mistake)?;
        Ok(Expectation { text: text.trim().to_owned(), metric, allowed })
    }
}

/// The results of the checker of histories.
pub struct Found<'a> {
    pub anomalies: &'a Anomalies,
    pub measured: &'a Measured,
    /// See [`faultline_checker::check::overwritten`].
    pub overwritten: &'a BTreeSet<(String, String)>,
}

impl Found<'_> {
    /// Says who processed nothing. Such a history cannot show that no record was lost.
    pub(crate) fn idleness(&self) -> Vec<String> {
        let Measured { groups, values, .. } = self.measured;
        if groups.is_empty() && values.read == 0 {
            return vec!["no consumer processed anything".to_owned()];
        }
        let idle = groups.iter().filter(|group| group.processed == 0);
        idle.map(|group| format!("group {} processed nothing", group.group)).collect()
    }

    /// Describes each expectation that does not hold, and each reason why the history cannot show
    /// that they do.
    pub fn unmet(&self, expectations: &[Expectation]) -> Vec<String> {
        let mut unmet = self.idleness();
        unmet.extend(
            expectations.iter().filter_map(|expected| self.problem(expected, expectations)),
        );
        unmet
    }

    fn problem(&self, expectation: &Expectation, all: &[Expectation]) -> Option<String> {
        let names = |metric| all.iter().any(|expected| expected.metric == metric);
        let Expectation { text, metric, allowed } = expectation;
        let found = self.metric(*metric);
        if !allowed.contains(&found) {
            return Some(format!("{} {} (expected {text})", records(found), metric.name()));
        }

        let skipped: u64 = self.measured.groups.iter().map(|group| group.missed).sum();
        match metric {
            Metric::Lost if self.measured.values.acknowledged == 0 => {
                Some("no send was acknowledged, so losses cannot be counted".to_owned())
            }
            // A history shows a skipped record as lost, unless a second consumer has read it. So
            // skipped records count against `lost` if they have no limit of their own.
            Metric::Lost if !names(Metric::Skipped) && found + skipped > *allowed.end() => Some(
                format!("{} skipped (expected {text}; `skipped<=N` allows that)", records(skipped)),
            ),
            // These two together forbid any repetition, and without a group only the log has one.
            Metric::Reprocessed if names(Metric::Duplicated) => None,
            Metric::Skipped | Metric::Reprocessed if self.measured.groups.is_empty() => {
                Some(format!("{text} was not checked, because the history names no group"))
            }
            _ => None,
        }
    }

    /// Counts the records that were overwritten or never seen.
    fn lost(&self) -> u64 {
        let mut lost = self.overwritten.len() as u64;
        for case in self.anomalies.evidence(Anomaly::Unseen) {
            if let Evidence::Unseen(unseen) = case
                && !self.overwritten.contains(&(unseen.key.clone(), unseen.value.to_string()))
            {
                lost += 1;
            }
        }
        lost
    }

    fn metric(&self, metric: Metric) -> u64 {
        let groups = self.measured.groups.iter();
        match metric {
            Metric::Lost => self.lost(),
            Metric::Skipped => {
                groups.map(|group| group.missed + group.skipped - group.read_by_others).sum()
            }
            Metric::Duplicated => self.anomalies.evidence(Anomaly::Duplicate).len() as u64,
            Metric::Reprocessed => groups.map(|group| group.read_again).sum(),
            // Only `processed` is left of `METRICS`.
            _ => self.measured.values.read,
        }
    }
}
