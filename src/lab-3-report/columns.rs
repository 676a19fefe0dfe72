//! The columns of the table of runs, for both the terminal and the page. Most columns are shown only if some run has a
//! figure above zero.

use faultline_trace::seconds;

use super::model::RunReport;

/// One figure of a run.
pub struct Column {
    pub name: &'static str,
    /// Its description in a legend.
    pub meaning: &'static str,
    /// The figure counts harm to records or clients, so a report on many seeds says how often it happens.
    pub is_outcome: bool,
    /// Decides whether a run needs this column. By default, a figure above zero does.
    is_needed: Option<fn(&RunReport) -> bool>,
    pub figure: fn(&RunReport) -> u64,
    /// Formats the figure.
    pub text: fn(u64) -> String,
    /// The number of parts that add up to the figure.
    parts: Option<fn(&RunReport) -> u64>,
}

impl Column {
    /// All columns, in the order of the table.
    pub fn all() -> &'static [Column] {
        COLUMNS
    }

    /// `7.449s`, or `7.449s in 5` if it is the sum of several.
    pub fn cell(&self, run: &RunReport) -> String {
        let text = (self.text)((self.figure)(run));
        match self.parts.map(|parts| parts(run)) {
            Some(parts) if parts > 1 => format!("{text} in {parts}"),
            _ => text,
        }
    }
}

const fn count(name: &'static str, figure: fn(&RunReport) -> u64, meaning: &'static str) -> Column {
    let text = |count: u64| count.to_string();
    Column { name, meaning, is_outcome: true, is_needed: None, figure, text, parts: None }
}

const fn time(name: &'static str, figure: fn(&RunReport) -> u64, meaning: &'static str) -> Column {
    Column { name, meaning, is_outcome: false, is_needed: None, figure, text: seconds, parts: None }
}

const COLUMNS: &[Column] = &[
    Column {
        is_outcome: false,
        is_needed: Some(|_| true),
        ..count("sent", |run| run.counts.sent, "records that producers sent")
    },
    Column {
        is_outcome: false,
        is_needed: Some(|_| true),
        ..count("acked", |run| run.counts.acked, "of those, acknowledged")
    },
    Column {
        is_needed: Some(|_| true),
        ..count("lost", RunReport::destroyed, "acknowledged, and not there at the final read")
    },
    count("deleted", |run| run.counts.deleted, "acknowledged, and deleted by retention, by a client or with its topic"),
    count(
        "missing",
        |run| run.counts.sent_and_missing,
        "sent without a certain outcome (acks=0, a timeout), and not there at the final read",
    ),
    count("duplicated", RunReport::duplicated, "at more than one offset"),
    count("failed", |run| run.counts.failed, "sends that the producer reported as failed"),
    count("aborted", |run| run.counts.aborted, "records of transactions that their application aborted"),
    // With acks=0 every send is unknown. `missing` counts those that are gone.
    Column { is_outcome: false, ..count("unknown", |run| run.counts.unknown, "sends without a certain outcome") },
    Column {
        is_outcome: false,
        is_needed: Some(|run| run.groups.is_some()),
        ..count("processed", |run| run.groups.map_or(0, |groups| groups.processed), "records that groups processed")
    },
    count(
        "skipped",
        |run| run.groups.map_or(0, |groups| groups.skipped),
        "records that a group moved past, and that no member processed",
    ),
    count(
        "reprocessed",
        |run| run.groups.map_or(0, |groups| groups.reprocessed),
        "records that a group processed again",
    ),
    count("out of order", |run| run.out_of_order, "records that a group processed after a newer one of the same key"),
    Column {
        is_needed: Some(|run| run.groups.is_some_and(|groups| groups.unowned_ms > 10_000)),
        ..time(
            "no owner",
            |run| run.groups.map_or(0, |groups| groups.unowned_ms),
            "time in which partitions of a group had no owner",
        )
    },
    Column {
        is_outcome: true,
        parts: Some(|run| run.pauses.count),
        ..time(
            "unavailable",
            |run| run.unavailable_ms,
            "pauses above 1 s without a successful send while one was tried, and their number, worst partition",
        )
    },
    Column {
        is_needed: Some(|run| run.read_delay_ms.is_some_and(|delay| delay > 1_000)),
        ..time(
            "read delay",
            |run| run.read_delay_ms.unwrap_or(0),
            "longest time until a consumer had read an acknowledged record",
        )
    },
    time(
        "under-replicated",
        |run| run.under_replicated_ms,
        "while a partition had fewer in-sync replicas than replicas",
    ),
    Column {
        name: "p99",
        meaning: "99 of 100 records were acknowledged within this time",
        is_outcome: false,
        is_needed: None,
        figure: |run| run.produce_latency_ms.map_or(0, |latency| latency.p99.ceil() as u64),
        text: |ms| if ms == 0 { "–".to_owned() } else { format!("{ms} ms") },
        parts: None,
    },
];

/// The columns that at least one of `runs` needs.
pub fn columns<'a>(runs: impl Iterator<Item = &'a RunReport> + Clone) -> Vec<&'static Column> {
    let needs = |column: &Column, run: &RunReport| match column.is_needed {
        Some(is_needed) => is_needed(run),
        None => (column.figure)(run) > 0,
    };
    let is_shown = |column: &&Column| runs.clone().any(|run| needs(column, run));
    COLUMNS.iter().filter(is_shown).collect()
}
