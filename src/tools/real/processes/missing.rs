//! Finds the features of a scenario that only a simulation has. Such a variant does not run on real
//! processes.

use std::collections::BTreeSet;

use faultline_config::BrokerConfig;
use faultline_protocol::defect::{Defect, Defects};
use faultline_scenario::disk::DiskAction;
use faultline_scenario::{
    Action, AdminAction, Fault, ProcessAction, Scenario, SeekTo, Target, Variant, Workload,
};
use faultline_world::sim::{Survival, Survivors};

use super::Software;
use super::durable::SyncFaults;

/// Returns the end of the sentence "needs …", or `None` if the variant can run.
pub fn missing(software: &Software, scenario: &Scenario, variant: usize) -> Option<String> {
    let point = &scenario.variants[variant];
    let by_faults = point.faults.iter().find_map(|fault| missing_for(&fault.action));
    let by_client = || software.java_client().and_then(|_| missing_in_java_client(point));
    by_faults
        .or_else(by_client)
        .or_else(|| missing_in_cluster(point))
        .or_else(|| missing_defects(software, scenario, point))
}

/// The part of [`missing`] that applies only if the workloads use Kafka's own clients.
pub fn missing_in_java_client(variant: &Variant) -> Option<String> {
    let pauses_client = |fault: &&Fault| {
        matches!(
            fault.action,
            Action::Process(ProcessAction::Pause | ProcessAction::PauseLoop { .. })
        ) && matches!(fault.target, Some(Target::Client(_) | Target::Group(_)))
    };
    if let Some(fault) = variant.faults.iter().find(pauses_client) {
        return Some(format!("`{}` of a client: a JVM for each Java client", fault.action.name()));
    }
    let seeks_time = |workload: &Workload| match workload {
        Workload::Consume { membership: Some(member), .. } => {
            member.seek.is_some_and(|seek| matches!(seek.to, SeekTo::Time(_)))
        }
        Workload::Consume { .. } | Workload::Produce { .. } => false,
    };
    if variant.workloads.iter().any(seeks_time) {
        return Some("Faultline's own client, to seek to a time".to_owned());
    }
    let other = variant.workloads.iter().map(Workload::client).find(|client| !client.is_java())?;
    Some(format!("`client = \"{}\"`: another library than the Java client", other.name))
}

fn missing_for(action: &Action) -> Option<String> {
    let is_whole = |survival| matches!(survival, Survival::Nothing | Survival::Everything);
    match action {
        Action::Disk { what: DiskAction::Fault(fault), on: _ }
            if SyncFaults::effect(fault).is_some() =>
        {
            None
        }
        Action::Disk { what: _, on: _ } => Some(format!("`{}`: a simulated disk", action.name())),
        Action::Clock(_) => Some(format!("`{}`: a clock for each machine", action.name())),
        Action::Process(ProcessAction::SlowCpu { .. } | ProcessAction::SlowDrain { .. }) => {
            Some(format!("`{}`: a processor for each machine", action.name()))
        }
        Action::Process(ProcessAction::ChangeAddress) => {
            Some(format!("`{}`: a name that can point to another address", action.name()))
        }
        Action::Process(ProcessAction::ChangeId { .. }) => Some(format!(
            "`{}`: a broker that joins later, which only a simulation has",
            action.name()
        )),
        Action::Process(ProcessAction::PowerLoss(Survivors { pages, entries })) => {
            let is_possible = is_whole(*pages) && is_whole(*entries);
            (!is_possible)
                .then(|| "`power-loss` after which a part of the pages survives".to_owned())
        }
        Action::Admin(
            AdminAction::AddController(_)
            | AdminAction::RemoveController(_)
            | AdminAction::MoveReplica { .. },
        ) => Some(format!("`{}`: the addresses and paths of a simulation", action.name())),
        Action::Process(_) | Action::Network(_) | Action::Admin(_) => None,
    }
}

fn missing_in_cluster(variant: &Variant) -> Option<String> {
    let cluster = &variant.cluster;
    let mut links =
        cluster.links.iter().map(|link| link.forgets_idle).chain([cluster.link.forgets_idle]);
    let need = if let Some(program) = variant.workloads.iter().find_map(Workload::program) {
        return Some(format!("the program `{program}`, which runs only in a simulation"));
    } else if variant.producers().any(|(_, load, _)| load.resumption.is_some()) {
        "`back-after` of a producer, which only a simulation has"
    } else if variant.mirror.is_some() {
        "`[mirror]`: a second cluster, which only a simulation has"
    } else if cluster.config.kraft_version > 0 {
        "`kraft.version` 1: controllers that are formatted with their voters"
    } else if cluster.config.producer_id_block_size
        != BrokerConfig::default().producer_id_block_size
    {
        "`producer.id.block.size`, which is a constant in Kafka"
    } else if !cluster.clocks.is_empty() {
        "`[[clock]]`: a clock for each machine"
    } else if !cluster.event_cost.is_zero() {
        "`event-cost`: a processor for each machine"
    } else if links.any(|forgets_idle| forgets_idle.is_some()) {
        "`forgets-idle`: a firewall"
    } else {
        return None;
    };
    Some(need.to_owned())
}

/// A release of Kafka has its own defects and no others. Of variants that differ by one of them,
/// only the one with it is about that release.
fn missing_defects(software: &Software, scenario: &Scenario, variant: &Variant) -> Option<String> {
    let own = software.release().map_or(Defects::NONE, Defects::of);
    let all: BTreeSet<Defect> =
        scenario.variants.iter().flat_map(|variant| variant.cluster.defects.iter()).collect();
    let is_on = |defect: &Defect| variant.cluster.defects.contains(*defect);
    let different = all.into_iter().find(|defect| own.contains(*defect) != is_on(defect))?;
    Some(match is_on(&different) {
        true => format!("the defect `{different}`"),
        false => format!("a Kafka without the defect `{different}`"),
    })
}
