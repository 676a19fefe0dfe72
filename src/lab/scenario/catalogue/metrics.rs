//! The metrics that `[expect]` can name. `metrics.tsv` has the name, the kind and the description
//! of each.

use std::sync::LazyLock;
use std::time::Duration;

/// A number of a run that `[expect]` can compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    pub name: &'static str,
    pub kind: MetricKind,
    /// The things that the metric counts, as Markdown.
    pub description: &'static str,
}

/// The source of a metric's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// Findings of a checker in the history of client operations.
    Anomaly,
    /// Violations of an invariant.
    Violation,
    /// Records with one outcome, or other events.
    Count,
    /// Simulated time in milliseconds. Files write it with a unit.
    Millis,
}

/// Every metric that an expectation may name.
pub static METRICS: LazyLock<Vec<Metric>> =
    LazyLock::new(|| include_str!("metrics.tsv").lines().map(Metric::from_row).collect());

/// The metrics that are also counted for each topic.
pub const TOPIC_METRICS: &[&str] = &[
    "sent",
    "acked",
    "failed",
    "aborted",
    "unknown",
    "read",
    "gone",
    "lost",
    "deleted",
    "compacted",
    "sent-and-missing",
    "duplicate",
    "distinct",
    "redundant",
    "processed",
    "reprocessed",
    "skipped",
    "dead-lettered",
    "unprocessed",
    "lag",
    "processing-delay",
    "overtaken",
    "unavailable",
    "unread",
    "p99",
    "repeated",
    "unconfirmed",
];

/// The names of a report's columns and harms, each with the metric that it shows. `[expect]`
/// accepts both.
pub const COLUMN_TITLES: [(&str, &str); 6] = [
    ("paused", "unavailable"),
    ("no-writes", "unavailable"),
    ("no writes", "unavailable"),
    ("no-reads", "unread"),
    ("no reads", "unread"),
    ("latency", "p99"),
];

/// Returns the metric with this name or column title.
pub fn metric(name: &str) -> Option<Metric> {
    let name =
        COLUMN_TITLES.iter().find(|(title, _)| *title == name).map_or(name, |(_, metric)| metric);
    METRICS.iter().copied().find(|metric| metric.name == name)
}

impl Metric {
    /// Formats a value as files write it: `500`, `30s`.
    pub fn format_value(&self, value: u64) -> String {
        match self.kind {
            MetricKind::Millis => crate::format_duration(Duration::from_millis(value)),
            MetricKind::Anomaly | MetricKind::Violation | MetricKind::Count => value.to_string(),
        }
    }

    fn from_row(row: &'static str) -> Metric {
        let (name, kind, description) = match row.split('\t').collect::<Vec<_>>()[..] {
            [name, "anomaly", description] => (name, MetricKind::Anomaly, description),
            [name, "violation", description] => (name, MetricKind::Violation, description),
            [name, "count", description] => (name, MetricKind::Count, description),
            [name, "time", description] => (name, MetricKind::Millis, description),
            _ => panic!("a line of metrics.tsv has a name, a kind and a description: {row}"),
        };
        Metric { name, kind, description }
    }
}
