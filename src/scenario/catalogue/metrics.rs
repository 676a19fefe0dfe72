//! The metrics that `[expect]` can name. `metrics.tsv` has the name, the kind and the description
//! of each.

use std::sync::LazyLock;
use std::time::Duration;

/// A number of a run that `[expect]` can compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricInfo {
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
pub static METRICS: LazyLock<Vec<MetricInfo>> =
    LazyLock::new(|| include_str!("metrics.tsv").lines().map(MetricInfo::from_row).collect());

/// A metric that many scenarios need.
pub struct UsualMetric {
    pub name: &'static str,
    /// What a user wants to know when they choose it.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes the reference"))]
    pub question: &'static str,
}

/// The metrics with which the reference begins. The hint for an unknown metric names them too.
pub const USUAL_METRICS: [UsualMetric; 14] = [
    UsualMetric {
        name: "lost",
        question: "Did Kafka lose records that their producers believe to be written?",
    },
    UsualMetric { name: "duplicated", question: "Are records in the log more than once?" },
    UsualMetric { name: "failed", question: "How many sends failed?" },
    UsualMetric { name: "acked", question: "How many records were acknowledged?" },
    UsualMetric {
        name: "skipped",
        question: "Did a group pass over records without processing them?",
    },
    UsualMetric { name: "reprocessed", question: "Did a group process records more than once?" },
    UsualMetric { name: "processed", question: "How many records did the groups process?" },
    UsualMetric { name: "write-outage", question: "For how long could producers not write?" },
    UsualMetric {
        name: "stall",
        question: "For how long did a group stand still in a partition while records waited?",
    },
    UsualMetric {
        name: "processing-delay",
        question: "How old was a record at most when it was processed?",
    },
    UsualMetric {
        name: "recovery",
        question: "How long after the first fault was the backlog gone?",
    },
    UsualMetric {
        name: "lag",
        question: "By how many records did a group fall behind in one partition?",
    },
    UsualMetric { name: "latency", question: "How long did a write take, at the 99th percentile?" },
    UsualMetric { name: "throughput", question: "How many records were acknowledged per second?" },
];

/// The metrics of writing and storing, which each topic has.
const OF_TOPICS: &str = "sent acked failed aborted unknown read lost unreadable-records deleted \
    compacted duplicated distinct redundant write-outage latency throughput under-replicated \
    read-delay total-write-outage";

/// The metrics of a group as a whole.
const OF_GROUPS: &str =
    "failed-commits commit-outage rebalances rebalancing recovery windows broken-windows";

/// The metrics that each topic and each group has.
const OF_BOTH: &str = "processed reprocessed skipped dead-lettered exhausted unprocessed reordered \
    lag committed-lag processing-delay stall total-unowned fatal-error hung";

/// The metrics that are also counted on the target of a mirror.
pub const TARGET_METRICS: &[&str] =
    &["lost", "duplicated", "failed", "skipped", "reprocessed", "unprocessed"];

pub fn metric_info(name: &str) -> Option<MetricInfo> {
    METRICS.iter().copied().find(|metric| metric.name == name)
}

impl MetricInfo {
    /// Whether `"topic=NAME"` can select it.
    pub fn is_of_topics(&self) -> bool {
        OF_TOPICS.split(' ').chain(OF_BOTH.split(' ')).any(|name| name == self.name)
    }

    /// Whether `"group=NAME"` can select it.
    pub fn is_of_groups(&self) -> bool {
        OF_GROUPS.split(' ').chain(OF_BOTH.split(' ')).any(|name| name == self.name)
    }

    /// Whether it is the name of an anomaly or of a rule.
    pub fn is_check(&self) -> bool {
        matches!(self.kind, MetricKind::Anomaly | MetricKind::Violation)
    }

    /// Formats a value as files write it: `500`, `30s`.
    pub fn format_value(&self, value: u64) -> String {
        match self.kind {
            MetricKind::Millis => crate::format_duration(Duration::from_millis(value)),
            MetricKind::Anomaly | MetricKind::Violation | MetricKind::Count => value.to_string(),
        }
    }

    fn from_row(row: &'static str) -> MetricInfo {
        let (name, kind, description) = match row.split('\t').collect::<Vec<_>>()[..] {
            [name, "anomaly", description] => (name, MetricKind::Anomaly, description),
            [name, "violation", description] => (name, MetricKind::Violation, description),
            [name, "count", description] => (name, MetricKind::Count, description),
            [name, "time", description] => (name, MetricKind::Millis, description),
            _ => panic!("a line of metrics.tsv has a name, a kind and a description: {row}"),
        };
        MetricInfo { name, kind, description }
    }
}
