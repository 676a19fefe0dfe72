//! Finds the features of a scenario that only the model has. Such a variant does not run on Apache
//! Kafka.

use std::collections::BTreeSet;

use faultline_config::BrokerConfig;
use faultline_protocol::defect::Defect;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::disk::DiskAction;
use faultline_scenario::{
    Action, AdminAction, Fault, ProcessAction, Scenario, SeekTo, Target, Variant, Workload,
};
use faultline_world::sim::{Survival, Survivors};

use super::Software;
use super::page_cache::is_playable;

/// Finds a feature of the variant that Kafka cannot play. Returns the end of the sentence "needs
/// …", or `None` if the variant can run.
pub fn missing(software: &Software, scenario: &Scenario, variant: usize) -> Option<String> {
    let point = &scenario.variants[variant];
    let by_faults = point.faults.iter().find_map(missing_for);
    let by_client = || if software.has_java_client { missing_in_java_client(point) } else { None };
    by_faults
        .or_else(by_client)
        .or_else(|| missing_in_cluster(point))
        .or_else(|| missing_defects(software, scenario, point))
        .or_else(|| missing_in_page_cache(scenario, point))
        .or_else(|| missing_for_budget(scenario, variant))
}

/// Checks whether the variant is about a truncation that a power loss undoes. Kafka has that
/// defect, but cannot show it here, because the truncated bytes of real files are not kept.
fn missing_in_page_cache(scenario: &Scenario, variant: &Variant) -> Option<String> {
    let has_defect = |of: &Variant| of.cluster.defects.contains(Defect::TruncationNoFsync);
    if has_defect(variant) && !scenario.variants.iter().all(has_defect) {
        return Some("a simulated disk, on which a power loss undoes a truncation".to_owned());
    }
    None
}

/// Checks whether the variant needs its budget of faults. On Kafka no fault waits for `[tolerate]`,
/// so a schedule that relies on that would exceed it.
fn missing_for_budget(scenario: &Scenario, variant: usize) -> Option<String> {
    scenario.variants[variant].tolerance.as_ref()?;

    let run = run_one(scenario, variant, scenario.seed, RunOptions::default());
    let (index, _) = run.admissions.iter().find(|(_, admission)| !admission.is_on_time())?;
    Some(format!("a time for fault {} at which [tolerate] covers it", index + 1))
}

/// The part of [`missing`] that applies only if the workloads use Kafka's own clients.
fn missing_in_java_client(variant: &Variant) -> Option<String> {
    let seeks_time = |workload: &Workload| {
        let seek = workload.membership().and_then(|member| member.seek);
        seek.is_some_and(|seek| matches!(seek.to, SeekTo::Time(_)))
    };
    if variant.workloads.iter().any(seeks_time) {
        return Some("Faultline's own client, to seek to a time".to_owned());
    }
    if variant.share_members().next().is_some() {
        return Some("Faultline's own client, for `kind = \"share\"`".to_owned());
    }
    let other =
        variant.workloads.iter().filter_map(Workload::client).find(|client| !client.is_java())?;
    Some(format!("`client = \"{}\"`: another library than the Java client", other.name))
}

pub(super) fn missing_for(fault: &Fault) -> Option<String> {
    let action = &fault.action;
    let hits_only_brokers = matches!(
        fault.target,
        Some(Target::Broker(_) | Target::Brokers | Target::Leader(_) | Target::Follower(..))
    );
    let is_whole = |survival| matches!(survival, Survival::Nothing | Survival::Everything);

    match action {
        Action::Disk { what: DiskAction::Fault(fault), on: _ } if is_playable(fault) => None,
        Action::Disk { what: DiskAction::Replace, on }
            if hits_only_brokers && on.log_dir.is_none() =>
        {
            None
        }
        Action::Disk { what: _, on: _ } => {
            Some(format!("a simulated disk for `{}`", action.name()))
        }
        Action::Process(ProcessAction::ChangeAddress) => {
            Some(format!("`{}`: a name that can point to another address", action.name()))
        }
        Action::Process(ProcessAction::RollingRestart(_)) => {
            Some(format!("`{}`: servers that say when they have recovered", action.name()))
        }
        Action::Process(ProcessAction::PowerLoss(Survivors { pages, entries })) => {
            if is_whole(*pages) && is_whole(*entries) {
                return None;
            }
            Some("`power-loss` after which a part of the pages survives".to_owned())
        }
        Action::Admin(
            AdminAction::AddController(_)
            | AdminAction::RemoveController(_)
            | AdminAction::MoveReplica { .. },
        ) => Some(format!("`{}`: the voters and paths of the model", action.name())),
        Action::Process(_) | Action::Clock(_) | Action::Network(_) | Action::Admin(_) => None,
    }
}

pub(super) fn missing_in_cluster(variant: &Variant) -> Option<String> {
    let config = &variant.cluster.config;
    let need = if let Some(program) = variant.workloads.iter().find_map(Workload::rust_program) {
        return Some(format!("the program `{program}`, which only a test in Rust can run"));
    } else if variant.mirror.is_some() {
        "`[mirror]`: a second cluster, which only the model has"
    } else if variant.cluster.is_combined {
        "`combined = true`: a broker and a controller in one JVM"
    } else if variant.cluster.disk_bytes.is_some() {
        "a simulated disk for `disk-bytes`"
    } else if config.kraft_version > 0 {
        "`kraft.version` 1: controllers that are formatted with their voters"
    } else if config.producer_id_block_size != BrokerConfig::default().producer_id_block_size {
        "`producer.id.block.size`, which is a constant in Kafka"
    } else {
        return None;
    };
    Some(need.to_owned())
}

/// Checks whether the variant's defects are those of the installed release. A release of Kafka has
/// its own defects and no others. Of variants that differ by one of them, only the one with it is
/// about that release.
fn missing_defects(software: &Software, scenario: &Scenario, variant: &Variant) -> Option<String> {
    let own = software.kafka.defects();
    let all: BTreeSet<Defect> =
        scenario.variants.iter().flat_map(|variant| variant.cluster.defects.iter()).collect();
    let is_on = |defect: &Defect| variant.cluster.defects.contains(*defect);
    let different = all.into_iter().find(|defect| own.contains(*defect) != is_on(defect))?;
    Some(if is_on(&different) {
        format!("the defect `{different}`")
    } else {
        format!("a Kafka without the defect `{different}`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncation_that_must_be_undone_is_not_played() {
        let text = include_str!("../../../../scenarios/replication/truncation-not-synced.toml");
        let scenario = faultline_scenario::parse("truncation-not-synced", "", text).unwrap();
        assert!(missing_in_page_cache(&scenario, &scenario.variants[0]).is_none());
        assert!(missing_in_page_cache(&scenario, &scenario.variants[1]).is_some());
    }

    #[test]
    fn combined_roles_are_not_played_as_separate_processes() {
        let text = include_str!("../../../../scenarios/controller/combined-nodes.toml");
        let scenario = faultline_scenario::parse("combined-nodes", "", text).unwrap();
        let need = missing_in_cluster(&scenario.variants[0]).unwrap();
        assert!(need.contains("`combined = true`"), "{need}");
    }
}
