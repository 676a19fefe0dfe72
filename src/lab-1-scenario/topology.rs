//! The names of a variant's machines, and the machines that a target means before the run.

use std::collections::BTreeMap;

use faultline_protocol::{BrokerId, machine_of};
use faultline_world::sim::{Load, MachineModel};

use crate::{Target, Variant, Workload};

/// Returns the machine names of `count` controllers.
pub fn controllers(count: u32) -> Vec<String> {
    faultline_protocol::controller_nodes(count).into_iter().map(|(_, machine)| machine).collect()
}

/// The broker and the controller of each node that has both roles.
pub fn combined(variant: &Variant) -> Vec<(String, String)> {
    let controllers = controllers(variant.cluster.controllers).into_iter().filter(|_| variant.cluster.is_combined);
    (1..).map(|id| machine_of(BrokerId(id))).zip(controllers).collect()
}

/// Adds the other half of each combined node among `machines`.
pub fn whole_nodes(mut machines: Vec<String>, combined: &[(String, String)]) -> Vec<String> {
    for (broker, controller) in combined {
        match (machines.contains(broker), machines.contains(controller)) {
            (true, false) => machines.push(controller.clone()),
            (false, true) => machines.push(broker.clone()),
            (true, true) | (false, false) => {}
        }
    }
    machines
}

/// The clock and the load of each machine that differs from the default.
pub fn machines(variant: &Variant) -> BTreeMap<String, MachineModel> {
    let mut models: BTreeMap<String, MachineModel> = BTreeMap::new();
    let load = Load { event_cost: variant.cluster.event_cost, drain: None };
    if load != Load::default() {
        for server in names(&Target::Brokers, variant).into_iter().chain(controllers(variant.cluster.controllers)) {
            models.entry(server).or_default().load = load;
        }
    }
    for clock in &variant.cluster.clocks {
        for name in whole_nodes(names(&clock.target, variant), &combined(variant)) {
            let model = models.entry(name).or_default();
            model.clock_offset_ns += clock.offset_ns;
            model.clock_drift_ppm += clock.drift_ppm;
        }
    }
    models
}

/// Returns the machines that a target means during the whole run. A role means none.
pub fn names(target: &Target, variant: &Variant) -> Vec<String> {
    let broker = |id: u32| machine_of(BrokerId(i32::try_from(id).expect("a scenario has few brokers")));
    let brokers = || (1..=variant.cluster.brokers).map(broker);
    match target {
        Target::Broker(id) => vec![broker(*id)],
        Target::Brokers => brokers().collect(),
        Target::ControllerNode(id) => vec![controllers(variant.cluster.controllers)[*id as usize - 1].clone()],
        Target::Controller | Target::Controllers => controllers(variant.cluster.controllers),
        Target::Client(name) => vec![name.clone()],
        Target::Rack(rack) => {
            brokers().zip(&variant.cluster.racks).filter(|(_, of)| *of == rack).map(|(broker, _)| broker).collect()
        }
        Target::Machines => {
            let clients = variant.workloads.iter().map(Workload::name).cloned();
            brokers().chain(controllers(variant.cluster.controllers)).chain(clients).collect()
        }
        Target::Leader(_) | Target::Follower(..) | Target::Isr(_) | Target::Coordinator(_) | Target::SameAs(_) => {
            Vec::new()
        }
    }
}
