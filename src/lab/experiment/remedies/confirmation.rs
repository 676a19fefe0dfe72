//! Writes the scenario with which a user confirms a change on Apache Kafka.
//!
//! The user's own file with `--set` would not do. A small copy scales the change too, and a file
//! that demonstrates harm or expects nothing does not pass or fail by the goal.

use faultline_explain::Harm;
use faultline_judge::is_seen_on_kafka;
use faultline_scenario::playable::is_playable_on_kafka;
use faultline_scenario::{Comparison, Expectation, Scenario, render};
use faultline_verdict::{Goal, View};

/// The text of the scenario that was `tried`, which passes only if it reaches the goal. `None` if
/// Kafka cannot play it, or does not show the metric in question.
pub(super) fn of(tried: &Scenario, goal: Goal, change: &str, seed: u64) -> Option<String> {
    let metric = goal.harm.metric().map_or(goal.harm.name(), |metric| metric.name());
    if !is_playable_on_kafka(&tried.variants[0]) || !is_seen_on_kafka(metric) {
        return None;
    }

    let title = format!("The harm is gone after this change: {change}.");
    let mut scenario = Scenario { title, seed, ..tried.clone() };
    if !goal.must_pass {
        scenario.variants[0].expect = vec![expectation(goal.harm, metric)?];
    }

    // Not every kind of harm has a metric.
    let text = render(&scenario, &[]);
    faultline_scenario::parse(&scenario.name, "", &text).ok()?;
    Some(text)
}

/// Says that a harm is gone. `None` for a wait without a limit, of which some always remains.
fn expectation(harm: Harm, metric: &str) -> Option<Expectation> {
    let (view, compare, value) = match harm {
        Harm::Beyond(bound) if bound.is_upper => (bound.view, Comparison::Le, bound.limit),
        Harm::Beyond(bound) => (bound.view, Comparison::Ge, bound.limit),
        _ if harm.is_time() => return None,
        _ => (View::SOURCE, Comparison::Eq, 0),
    };
    let topic = if let View::Topic(topic) = view { Some(topic.to_string()) } else { None };
    let group = if let View::Group(group) = view { Some(group.to_string()) } else { None };
    Some(Expectation { metric: metric.to_owned(), topic, group, cluster: None, compare, value })
}
