//! A run whose faults harmed no record may only have been lucky. This lists the failure modes that
//! need nothing but another fault, or another moment.

use faultline_account::{Servers, Total};
use faultline_config::Acks;
use faultline_scenario::{CommitStyle, Role, Variant};
use faultline_statement::Mode;

use crate::Conclusion;
use crate::conclusion::Facts;

/// See [`JudgedRun::has_survived_faults`](crate::JudgedRun::has_survived_faults).
pub(crate) fn has_survived_faults(
    facts: &Facts<'_>,
    conclusion: &Conclusion,
    harms: &[Total],
) -> bool {
    let is_plain_simulation = facts.account.servers == Servers::Model
        && facts.account.variant.mirror.is_none()
        && facts.applications.is_empty();

    is_plain_simulation
        && !facts.faults.is_empty()
        && conclusion.is_complete
        && facts.metrics.counts.deleted == 0
        && facts.metrics.counts.written_unacknowledged == 0
        && !facts.checks.has_rewound()
        && harms.iter().all(|harm| harm.kind.is_time())
}

/// See [`JudgedRun::allowed_modes`](crate::JudgedRun::allowed_modes).
pub(crate) fn allowed_modes(variant: &Variant) -> Vec<Mode> {
    let mut modes = Vec::new();
    add_of_acks(variant, &mut modes);
    add_of_topics(variant, &mut modes);
    add_of_retries(variant, &mut modes);
    add_of_members(variant, &mut modes);
    modes
}

fn add_of_acks(variant: &Variant, modes: &mut Vec<Mode>) {
    if variant.producers().any(|(.., config)| config.acks == Acks::Zero) {
        modes.push(Mode::FireAndForget);
    }
    if variant.producers().any(|(.., config)| config.acks == Acks::One) {
        modes.push(Mode::AcknowledgedBeforeReplication);
    }
}

fn add_of_topics(variant: &Variant, modes: &mut Vec<Mode>) {
    let mut may_elect_unclean = false;
    let mut may_have_one_copy = false;
    let mut may_have_cached_copies = false;
    for topic in &variant.topics {
        let config = topic.effective_config(&variant.cluster.config);
        may_elect_unclean |= config.unclean_leader_election_enable;
        if config.log.flush_messages > 1 {
            may_have_one_copy |= config.min_insync_replicas < 2 || topic.replication_factor < 2;
            may_have_cached_copies |= topic.replication_factor > 1;
        }
    }

    if may_elect_unclean {
        modes.push(Mode::UncleanElection);
    }
    if may_have_one_copy {
        modes.push(Mode::OnlyOneCopy);
    }
    if may_have_cached_copies {
        modes.push(Mode::OnlyInPageCaches);
    }
}

fn add_of_retries(variant: &Variant, modes: &mut Vec<Mode>) {
    let configs = variant.producers().map(|(.., config)| config);
    let retrying: Vec<_> = configs
        .filter(|config| {
            !config.enable_idempotence && config.acks != Acks::Zero && config.retries > 0
        })
        .collect();

    if !retrying.is_empty() {
        modes.push(Mode::RetryWithoutIdempotence);
    }
    if retrying.iter().any(|config| config.max_in_flight_requests_per_connection > 1) {
        modes.push(Mode::RetryOvertaken);
    }
}

fn add_of_members(variant: &Variant, modes: &mut Vec<Mode>) {
    let mut members = variant.consumers().filter_map(|(.., member)| member);
    if members.any(|member| member.commit == CommitStyle::Before || member.workers > 1) {
        modes.push(Mode::CommitBeforeProcessing);
    }

    let commits_afterwards = variant.workloads.iter().any(|workload| {
        let Role::GroupMember { membership, .. } = &workload.role else { return false };
        !matches!(membership.commit, CommitStyle::Before | CommitStyle::Transaction)
    });
    if commits_afterwards {
        modes.push(Mode::ProcessedNotCommitted);
    }

    if variant.share_members().next().is_some() {
        modes.push(Mode::ProcessedNotAcknowledged);
    }
}
