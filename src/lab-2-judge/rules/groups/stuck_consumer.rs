//! After all faults have ended, consumers and groups must read to the end. Before that, a consumer without a group must
//! not wait long for a committed record while no fault is in force.

use faultline_timeline::Timeline;

use super::stuck_group::{RETRIED_WITHIN, why_no_progress};
use crate::ledger::Precedent;
use crate::rules::prelude::*;
use crate::rules::producers::send_stuck::why_stale;
use crate::rules::replication::unreadable::why_not_readable;
use crate::rules::transactions::stuck_transaction::why_open;
use crate::state::Standstill;

pub const RULE: Definition = Definition::new("stuck-consumer", "while no fault is in force, consumers read to the end")
    .allowed_by(allowance)
    .seen_by_clients();

/// `waits` is the longest time for which the consumer's own settings may keep it from a committed record.
pub fn check(state: &ClusterState, standstill: &Standstill, waits: Duration, timeline: &Timeline) -> Option<Breach> {
    let Standstill { consumer, partition, position, from, to } = *standstill;
    let committed_at = timeline.committed_since(partition.name, position);
    let calm = state.faults.calm(from.max(committed_at?), to, Disturbers::ServersAnd(consumer));
    (calm > Standstill::SHORTEST + waits).then_some(Breach::ConsumerStalled {
        consumer,
        position,
        seconds: calm.as_secs(),
    })
}

fn allowance(case: &Case) -> Option<Allowance> {
    let partition = case.partition()?;
    let (of_reader, position) = match case.breach {
        Breach::GroupBehind { group, position, .. } => (why_group_waits(case, Name::of(group)), position),
        Breach::ConsumerBehind { consumer, position } | Breach::ConsumerStalled { consumer, position, .. } => {
            let settings = &case.state.settings;
            let is_behind = settings.do_serving_followers_time_out && settings.is(*consumer, |of| of.has_rack);
            (case.misconfiguration(*consumer).or(is_behind.then(|| Setting::FetcherTimeouts.into())), position)
        }
        _ => return None,
    };
    // A consumer stays at a corrupt batch, also after the leader has changed.
    let corrupt = case
        .precedent(case.subject, &[Cause::UntrustedDisk])
        .since(EventId::FIRST)
        .overlapping(Offset::ZERO..*position + 1);
    // It even stays at one of a deleted topic, because it keeps the failed fetch (`CompletedFetch.fetchRecords`).
    let of_namesake = |deleted: &TopicPartition| {
        let search = case.state.precedent(Subject::Partition(*deleted), &[Cause::UntrustedDisk]);
        search.since(EventId::FIRST).covering(*position).find().filter(|_| deleted.plain() == partition.id.plain())
    };
    case.deletion()
        .or_else(|| why_stale(case, partition))
        .or_else(|| inherited_epoch(case, partition, *position))
        .or_else(|| why_not_readable(case, partition))
        .or_else(|| corrupt.find())
        .or_else(|| case.state.deleted.keys().find_map(of_namesake))
        .or(of_reader)
}

/// A position from a deleted topic brings its leader epoch along. The consumer then treats all metadata with a lower
/// epoch as stale (`Metadata.updateLastSeenEpochIfNewer`).
fn inherited_epoch(case: &Case, partition: &Partition, position: Offset) -> Option<Allowance> {
    let inherited = case.precedent(Subject::Offsets(partition.id), &[Cause::TopicRecreated]).since(EventId::FIRST);
    case.state.namesake_with_higher_epoch(partition).and(inherited.overlapping(position + -1..position + 1).find())
}

fn why_group_waits(case: &Case, group: Name) -> Option<Allowance> {
    let state = case.state;
    // Members get no position while an open transaction has offsets of their group (KIP-447).
    let pending = || why_open(case, state.coordinator_log(OFFSETS_TOPIC, &group)?, &[Cause::BeganInFuture]);
    let is_recent = |refusal: &Precedent| state.now.at.since(refusal.began.at) < RETRIED_WITHIN;
    let aborts_forever = |(name, member): (Name, &Client)| {
        let refused = |cause| {
            let mut outputs = state.of_topic(member.output.as_deref()?);
            outputs
                .find_map(|output| state.precedent(output.id.into(), &[cause]).since(EventId::FIRST).find_by(is_recent))
        };
        let failed_commit = state.precedent(Subject::Client(name), &[Cause::SequenceNotReset]).find();
        refused(Cause::SequenceNotReset).and(failed_commit).or_else(|| refused(Cause::BatchTooLarge))
    };
    let is_unowned = case.subject.partition().is_some_and(|id| state.groups.owners(&group, &id.plain()) == 0);
    let forgotten =
        || case.precedent(Subject::Group(group), &[Cause::RebalanceForgotten]).find().filter(|_| is_unowned);
    why_no_progress(case, group)
        .or_else(pending)
        .or_else(forgotten)
        .or_else(|| state.settings.members(group).find_map(aborts_forever))
}
