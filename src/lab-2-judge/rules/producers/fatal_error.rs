//! A client stops with a fatal error only after an event that justifies it, such as a successor or a timeout.

use faultline_protocol::ErrorCode;
use faultline_trace::TransactionCall;

use crate::rules::prelude::*;
use crate::rules::transactions::stuck_transaction::lost_state;
use crate::state::decisions::Member;

pub const RULE: Definition =
    Definition::new("fatal-error", "a client gets a fatal error only for a reason, such as a successor or a timeout")
        .allowed_by(allowance)
        .seen_by_clients();

pub fn check_producer(state: &ClusterState, client: Name, id: Name, own: (i64, i16), error: i16) -> Option<Breach> {
    // A coordinator has ended the producer's epoch, or has given its transactional id another producer id.
    let fencings = state.decisions.fencings.get(&id).map_or(&[][..], Vec::as_slice);
    let is_fenced = fencings.iter().any(|(producer_id, epoch)| *producer_id == own.0 && *epoch >= own.1)
        || fencings.last().is_some_and(|(producer_id, _)| own.0 >= 0 && *producer_id != own.0);
    let is_justified = match ErrorCode::try_from_code(error)? {
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => is_fenced,
        ErrorCode::InvalidTxnState => {
            is_fenced || state.is_ended_by_late_request(client) || has_outlived_verification(state, client)
        }
        _ => false,
    };
    (!is_justified).then_some(Breach::FatalError { client, error })
}

/// A group coordinator rejects the offsets of a transaction whose verification has taken `producer.id.expiration.ms`
/// (`ProducerStateManager.removeExpiredProducers`).
fn has_outlived_verification(state: &ClusterState, client: Name) -> bool {
    let (now, began) = (state.now.at, state.decisions.members.get(&client).and_then(|member| member.transaction_began));
    began.is_some_and(|began| {
        now.since(began) + state.clocks.spread(began, now) >= state.settings.brokers.producer_id_expiration
    })
}

pub fn check_member(state: &ClusterState, client: Name, error: i16) -> Option<Breach> {
    let own = state.decisions.members.get(&client)?;
    let others = || state.decisions.members.iter().filter(|(name, of)| **name != client && of.group == own.group);
    let has_twin = own.instance.is_some() && others().any(|(_, other)| other.instance == own.instance);
    let is_classic = |member: Name| !state.settings.is(member, |of| of.uses_consumer_protocol);
    let is_justified = match ErrorCode::try_from_code(error)? {
        ErrorCode::FencedInstanceId => has_twin || has_lost_its_place(state, own),
        ErrorCode::UnreleasedInstanceId => has_twin || own.has_predecessor || joins_again(state, client, own),
        // The group of a member with the consumer protocol is gone, or is a classic group.
        ErrorCode::GroupIdNotFound => {
            !is_classic(client) && (own.is_group_deleted || others().any(|(other, _)| is_classic(*other)))
        }
        // Kafka's assignor fails if the members own partitions that the coordinator has not heard of.
        ErrorCode::UnknownServerError => !is_classic(client) && state.decisions.has_new_partitions,
        ErrorCode::InconsistentGroupProtocol => others().next().is_some(),
        // These errors name a setting, and the coordinator's own tests cover them.
        ErrorCode::GroupMaxSizeReached | ErrorCode::InvalidSessionTimeout | ErrorCode::UnsupportedAssignor => true,
        _ => false,
    };
    (!is_justified).then_some(Breach::FatalError { client, error })
}

/// A delayed JoinGroup of the member or its predecessor has taken its place, or a new coordinator has loaded an old id.
fn has_lost_its_place(state: &ClusterState, member: &Member) -> bool {
    let log = state.coordinator_log(OFFSETS_TOPIC, &member.group);
    let has_moved = log.is_some_and(|log| log.leaders_since(member.started.event).count() > 1);
    member.replacements > u32::from(member.has_predecessor && !has_moved)
}

/// Kafka treats a static member that joins twice as its own rival (pull request 23542). A member does that after it
/// was fenced, when the coordinator's write of its first join has timed out, or when a fault has cost the response.
fn joins_again(state: &ClusterState, client: Name, member: &Member) -> bool {
    let (from, to) = (member.started.at, state.now.at);
    let has_timed_out = to.since(from) >= state.settings.brokers.groups.offsets_commit_timeout;
    member.has_joined || has_timed_out || state.faults.calm(from, to, Disturbers::ServersAnd(client)) < to.since(from)
}

/// A coordinator that has lost committed records knows an older epoch, or does not know the group.
fn allowance(case: &Case) -> Option<Allowance> {
    let Breach::FatalError { client, error } = *case.breach else { return None };
    let Client { transactional_id, group, .. } = case.state.settings.clients.get(&client)?;
    let of_group = || {
        let log = case.state.coordinator_log(OFFSETS_TOPIC, group.as_ref()?)?;
        case.precedent(Subject::Offsets(log.id), Cause::REUSE)
            .since(case.state.decisions.members.get(&client)?.started.event)
            .find()
    };
    let of_producer = transactional_id.as_ref().and_then(|id| lost_state(case, id, None));
    let of_move = || coordinator_moved(case, client, transactional_id.as_ref()?, ErrorCode::try_from_code(error)?);
    of_producer.or_else(of_group).or_else(of_move).or_else(|| case.misconfiguration(client))
}

/// During the client's last call, a deposed coordinator was still answering, or a new one took over during an abort.
fn coordinator_moved(case: &Case, client: Name, id: &str, error: ErrorCode) -> Option<Allowance> {
    let (log, (called, call)) =
        (case.state.coordinator_log(TRANSACTION_TOPIC, id)?, *case.state.transactions.calls.get(&client)?);
    let search = |subject, cause| case.precedent(subject, cause).since(called).find();
    let stale =
        || log.logs.iter().find_map(|of| search(Subject::Replica(log.id, of.broker), &[Cause::StaleCoordinator]));
    match error {
        ErrorCode::ProducerFenced if call == TransactionCall::Abort => {
            stale().or_else(|| search(Subject::Partition(log.id), &[Cause::EpochBumpForgotten]))
        }
        ErrorCode::ProducerFenced | ErrorCode::InvalidTxnState => stale(),
        _ => None,
    }
}
