//! Finds the features of a scenario that only the model has. Such a variant does not run on Apache
//! Kafka.

use std::collections::BTreeSet;

use faultline_protocol::defect::{Defect, Defects, Release};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::playable::{missing_for, missing_in_cluster};
use faultline_scenario::{Scenario, SeekTo, Variant, Workload};

use super::Software;

/// Finds a feature of the variant that Kafka cannot play. Returns the end of the sentence "needs
/// …", or `None` if the variant can run.
pub fn missing(software: &Software, scenario: &Scenario, variant: usize) -> Option<String> {
    let point = &scenario.variants[variant];
    missing_in_any_release(software.has_java_client, point)
        .or_else(|| missing_defects(software, scenario, point))
        .or_else(|| missing_in_page_cache(scenario, point))
        .or_else(|| missing_for_budget(scenario, variant))
}

/// The part of [`missing`] that is known before any Kafka is installed.
pub fn missing_in_any_release(has_java_client: bool, variant: &Variant) -> Option<String> {
    let by_faults = variant.faults.iter().find_map(missing_for);
    let by_client = || if has_java_client { missing_in_java_client(variant) } else { None };
    by_faults
        .or_else(by_client)
        .or_else(|| missing_in_cluster(variant))
        .or_else(|| old_release(variant))
}

/// Checks whether the variant names a release whose behaviour no Kafka that runs here still has.
fn old_release(variant: &Variant) -> Option<String> {
    const OLDEST: Release = Release(4, 0);

    let release = variant.cluster.release.filter(|release| *release < OLDEST)?;
    let is_gone =
        |defect| Defects::of(release).contains(defect) && !Defects::of(OLDEST).contains(defect);
    if variant.cluster.defects.iter().any(is_gone) {
        return Some(format!("Kafka {release}, and only {OLDEST} and later can be played"));
    }
    None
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
        assert!(need.contains("as `combined` or `process.roles` says"), "{need}");
    }
}
