//! The edits that go with another one, and that shrinking must not drop.

use faultline_scenario::Variant;

use super::seen::rounded_down;
use crate::edit::Edit;
use crate::owners;

/// The further edit that an `edit` needs in a `variant`, if it needs one.
pub(crate) fn dependent_of(edit: &Edit, variant: &Variant) -> Option<Edit> {
    match (edit.key.as_str(), edit.value.as_str()) {
        ("broker.session.timeout.ms", _) => {
            heartbeat("broker.heartbeat.interval.ms", edit, variant)
        }
        ("session.timeout.ms", _) => heartbeat("heartbeat.interval.ms", edit, variant),
        ("commit", "after") | ("enable.auto.offset.store", "false") => one_worker(edit, variant),
        _ => None,
    }
}

/// Three heartbeats should fit into a `session`.
fn heartbeat(key: &str, session: &Edit, variant: &Variant) -> Option<Edit> {
    let most_ms = session.value.parse::<u64>().ok()? / 3;
    let value = rounded_down(most_ms).to_string();
    let heartbeat = Edit { key: key.to_owned(), value, caveat: None, ..session.clone() };

    let intervals = owners::of(&heartbeat, variant).into_iter().filter_map(|it| it.value);
    let longest_ms = intervals.filter_map(|it| it.parse::<u64>().ok()).max()?;
    (longest_ms > most_ms).then_some(heartbeat)
}

/// If each worker commits its own record, a fast one commits past a slow one. Real threads do that
/// also if the file gives them all the same `processing`, with which no run would show it.
fn one_worker(commit: &Edit, variant: &Variant) -> Option<Edit> {
    let mut members = variant.workloads.iter().filter(|member| commit.is_meant_for(member));
    members.any(|member| member.works_in_parallel()).then(|| Edit {
        key: "workers".to_owned(),
        value: "1".to_owned(),
        caveat: Some("pool-by-key"),
        ..commit.clone()
    })
}
