//! The table on the first screen of a page that has a row for each topic and each group.

use faultline_timeline::Metric;
use serde::Serialize;
use serde_json::json;

use crate::columns::topic_rows;
use crate::{CheckedRun, ExpectationReport, Language, View};

/// The table has at most this many topics, and as many groups. The details have all topics.
const ROWS_MAX: usize = 8;

#[derive(Serialize)]
pub(crate) struct Parts {
    header: [String; 5],
    rows: Vec<Row>,
    /// Says how many had no room.
    rest: Option<String>,
}

#[derive(Serialize)]
struct Row {
    kind: String,
    name: String,
    cells: [Cell; 4],
}

#[derive(Serialize)]
struct Cell {
    /// It is empty if the metric was not measured.
    value: String,
    /// The name of the metric, if the heading leaves that open.
    metric: &'static str,
    has_failed: bool,
}

impl Parts {
    /// `None` unless the run has several topics or several groups.
    pub fn of(run: &CheckedRun, language: Language) -> Option<Parts> {
        let metrics = &run.metrics;
        if metrics.has_mirror || (metrics.topics.len() < 2 && metrics.groups.len() < 2) {
            return None;
        }

        let mut topics = Vec::from_iter(metrics.topics.keys().map(String::as_str));
        if topics.len() > ROWS_MAX {
            topics = topic_rows(run);
        }

        let mut rows = Vec::new();
        for topic in topics.iter().take(ROWS_MAX) {
            let own = [Metric::Lost, Metric::WriteOutage];
            rows.push(row(run, ("topic", topic), View::topic(topic), own, language));
        }
        for &group in metrics.groups.iter().take(ROWS_MAX) {
            let own = [Metric::Skipped, Metric::ProcessingDelay];
            rows.push(row(run, ("group", &group), View::Group(group), own, language));
        }

        let left_out = topics.len() + metrics.groups.len() - rows.len();
        let rest = language.say("parts-rest", json!({ "amount": left_out }));
        Some(Parts {
            header: ["name", "losses", "wait", "lag", "recovery"]
                .map(|it| language.label("parts", it)),
            rows,
            rest: if left_out > 0 { Some(rest) } else { None },
        })
    }
}

/// An upper limit on a metric of a topic or a group.
pub(crate) struct Limit<'a> {
    #[cfg_attr(target_family = "wasm", allow(dead_code, reason = "only a chart needs it"))]
    pub expectation: &'a ExpectationReport,
    pub is_broken: bool,
}

/// The limit that the value of a view breaks, or else its first one. A limit of the whole run holds
/// for each of its parts too.
pub(crate) fn limit_on(run: &CheckedRun, view: View, metric: Metric) -> Option<Limit<'_>> {
    let value = run.metrics.get_in(view, metric)?;
    let own = run.conclusion.expectations.iter().filter(|it| {
        it.metric == Some(metric) && !it.is_positive && [view, View::SOURCE].contains(&it.view)
    });

    let limits = own.map(|expectation| {
        let holds = expectation.compare.holds(value, expectation.value);
        Limit { expectation, is_broken: expectation.has_failed() && !holds }
    });
    limits.min_by_key(|limit| (!limit.is_broken, limit.expectation.view != view))
}

fn row(
    run: &CheckedRun,
    (kind, name): (&str, &str),
    view: View,
    [losses, wait]: [Metric; 2],
    language: Language,
) -> Row {
    let cell = |metric: Metric, is_named: bool| {
        let Some(value) = run.metrics.get_in(view, metric) else {
            return Cell { value: String::new(), metric: "", has_failed: false };
        };

        Cell {
            value: if metric.is_time() { language.duration(value) } else { value.to_string() },
            metric: if is_named { metric.name() } else { "" },
            has_failed: limit_on(run, view, metric).is_some_and(|limit| limit.is_broken),
        }
    };

    let cells = [
        cell(losses, true),
        cell(wait, true),
        cell(Metric::Lag, false),
        cell(Metric::Recovery, false),
    ];
    Row { kind: language.label("parts", kind), name: name.to_owned(), cells }
}
