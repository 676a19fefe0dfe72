//! A batch must not expire while its partition is free of faults and accepts nothing from anybody.

use crate::rules::prelude::*;
use crate::rules::replication::liveness::why_not_writable;

pub const RULE: Definition =
    Definition::new("send-stuck", "a partition takes records when no fault is in force").allowed_by(allowance);

const CALM_MAX: Duration = Duration::from_secs(30);

/// A batch has expired whose first record was sent at `from`.
pub fn check(state: &ClusterState, partition: TopicPartition, from: Time) -> Option<Breach> {
    let calm = state.faults.calm(from, state.now.at, Disturbers::All);
    // An overloaded partition always lets some records expire.
    let took_others = state.known(partition).is_some_and(|known| known.acknowledged_at >= Some(from));
    (calm > CALM_MAX && !took_others).then_some(Breach::SendStuck { seconds: calm.as_secs() })
}

fn allowance(case: &Case) -> Option<Allowance> {
    let id = case.subject.partition()?;
    case.deletion()
        .or_else(|| case.precedent(Subject::Partition(id.plain()), &[Cause::TopicDeleted]).find())
        .or_else(|| why_stale(case, case.partition()?))
        .or_else(|| why_not_writable(case, case.partition()?))
}

/// Why clients may treat the metadata of a partition as stale. It was added to a recreated topic, with a lower leader
/// epoch than its namesake had. Clients forget an epoch only when the topic id changes
/// (`Metadata.updateLatestMetadata`).
pub fn why_stale(case: &Case, partition: &Partition) -> Option<Allowance> {
    let (state, id) = (case.state, partition.id);
    let first = state.known(TopicPartition::new(&id.topic, 0).of_nth(id.nth))?;
    let namesake = state.namesake_with_higher_epoch(partition)?;
    let deletion = state.precedent(Subject::Records(namesake.id), &[Cause::TopicDeleted]).find()?;
    (first.created?.at < partition.created?.at).then(|| deletion.causing(Cause::TopicRecreated))
}
