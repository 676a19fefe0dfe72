//! The names of a variant's machines, and the machines that a target means before the run.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::{BrokerId, machine_of};
use faultline_world::sim::{LinkModel, Load, MachineModel};

use crate::{Cluster, LinkSetting, Links, Target, Variant, Workload};

/// Returns the machine names of `count` controllers.
pub fn controllers(count: u32) -> Vec<String> {
    faultline_protocol::controller_nodes(count).into_iter().map(|(_, machine)| machine).collect()
}

/// The broker and the controller of each node that has both roles.
pub fn combined(variant: &Variant) -> Vec<(String, String)> {
    if !variant.cluster.is_combined {
        return Vec::new();
    }
    let controllers = controllers(variant.cluster.controllers);
    (1..).map(|id| machine_of(BrokerId(id))).zip(controllers).collect()
}

/// Adds the other half of each combined node among `machines`, next to the half that is there. So a
/// fault hits a node as one, before it hits the next.
pub fn whole_nodes(mut machines: Vec<String>, combined: &[(String, String)]) -> Vec<String> {
    for (broker, controller) in combined {
        let place = |half| machines.iter().position(|machine| machine == half);
        match (place(broker), place(controller)) {
            (Some(at), None) => machines.insert(at + 1, controller.clone()),
            (None, Some(at)) => machines.insert(at + 1, broker.clone()),
            (Some(_), Some(_)) | (None, None) => {}
        }
    }
    machines
}

/// The servers whose disks are empty after every restart. Both halves of a combined node have one
/// disk.
pub fn ephemeral(variant: &Variant) -> BTreeSet<String> {
    let named = variant.cluster.ephemeral.iter().flat_map(|target| names(target, variant));
    whole_nodes(named.collect(), &combined(variant)).into_iter().collect()
}

/// The model of each server, and of each client whose clock is wrong.
pub fn machines(variant: &Variant) -> BTreeMap<String, MachineModel> {
    let Cluster { event_cost, disk, writeback, .. } = variant.cluster;
    let load = Load { event_cost, drain: None };
    let server =
        MachineModel { load, disk, writeback, has_been_up: true, ..MachineModel::default() };
    let servers = names(&Target::Brokers, variant)
        .into_iter()
        .chain(controllers(variant.cluster.controllers));
    let mut models: BTreeMap<String, MachineModel> = servers.map(|name| (name, server)).collect();

    for clock in &variant.cluster.clocks {
        for name in whole_nodes(names(&clock.target, variant), &combined(variant)) {
            let model = models.entry(name).or_default();
            model.clock_offset_ns += clock.offset_ns;
            model.clock_drift_ppm += clock.drift_ppm;
        }
    }
    models
}

/// The controllers with a machine of their own and the clients that are in a rack, each with that
/// rack.
pub fn others_in_racks(cluster: &Cluster) -> Vec<(String, &str)> {
    let controllers = controllers(cluster.controllers)
        .into_iter()
        .zip(cluster.controller_racks.iter().map(String::as_str));
    controllers
        .chain(cluster.client_racks.iter().map(|(client, rack)| (client.clone(), rack.as_str())))
        .collect()
}

/// Each machine that is in a rack or reads from one, with that rack.
pub fn racks(variant: &Variant) -> Vec<(String, &str)> {
    let racks = || variant.cluster.racks.iter().map(String::as_str);
    let controllers = combined(variant).into_iter().map(|(_, controller)| controller);
    let consumers =
        variant.consumers().map(|(name, config, _)| (name.clone(), config.client_rack.as_str()));
    let consumers = consumers.filter(|(_, rack)| !rack.is_empty());
    names(&Target::Brokers, variant)
        .into_iter()
        .zip(racks())
        .chain(controllers.zip(racks()))
        .chain(consumers)
        .chain(others_in_racks(&variant.cluster))
        .collect()
}

/// Returns the machines that a target means during the whole run. A role means none.
pub fn names(target: &Target, variant: &Variant) -> Vec<String> {
    let broker =
        |id: u32| machine_of(BrokerId(i32::try_from(id).expect("a scenario has few brokers")));
    let brokers = || (1..=variant.cluster.brokers).map(broker);

    match target {
        Target::Broker(id) => vec![broker(*id)],
        Target::Brokers => brokers().collect(),
        Target::ControllerNode(id) => {
            vec![controllers(variant.cluster.controllers)[*id as usize - 1].clone()]
        }
        Target::Controller | Target::Controllers => controllers(variant.cluster.controllers),
        Target::Client(name) => vec![name.clone()],
        Target::Rack(rack) => {
            let all = brokers()
                .zip(variant.cluster.racks.iter().map(String::as_str))
                .chain(others_in_racks(&variant.cluster));
            all.filter(|(_, of)| of == rack).map(|(machine, _)| machine).collect()
        }
        Target::Machines => {
            let clients = variant.workloads.iter().map(Workload::name).cloned();
            brokers().chain(controllers(variant.cluster.controllers)).chain(clients).collect()
        }
        Target::Fixed(machines) => machines.clone(),
        Target::Mirror => vec![crate::MIRROR.to_owned()],
        Target::Cluster(name) => match &variant.mirror {
            Some(mirror) if mirror.target_name() == name => mirror.servers(),
            Some(_) | None => brokers().chain(controllers(variant.cluster.controllers)).collect(),
        },
        Target::Leader(_)
        | Target::Follower(..)
        | Target::Isr(_)
        | Target::Coordinator(_)
        | Target::ShareCoordinator(..)
        | Target::Group(_)
        | Target::Remote(_)
        | Target::SameAs(_) => Vec::new(),
    }
}

/// The model of each link that differs from that of the cluster, by its sender and its receiver.
pub fn links(variant: &Variant) -> BTreeMap<(String, String), LinkModel> {
    let mut models: BTreeMap<(String, String), LinkModel> = BTreeMap::new();
    let nodes = combined(variant);
    let racks = racks(variant);

    let far = LinkModel {
        latency: variant.cluster.link.latency.plus(variant.cluster.rack_latency),
        ..variant.cluster.link
    };
    for (from, own) in &racks {
        let others = racks.iter().filter(|(_, rack)| rack != own);
        models.extend(others.map(|(to, _)| ((from.clone(), to.clone()), far)));
    }
    models.extend(variant.mirror.iter().flat_map(|mirror| mirror.links(variant)));

    for setting in &variant.cluster.links {
        let LinkSetting {
            links: Links { from, to, both_ways },
            latency,
            jitter,
            bandwidth,
            loss,
            forgets_idle,
        } = setting;
        let from = whole_nodes(names(from, variant), &nodes);
        let to = whole_nodes(names(to, variant), &nodes);
        let pairs = from
            .iter()
            .flat_map(|a| to.iter().map(move |b| (a.clone(), b.clone())))
            .filter(|(a, b)| a != b);
        let directed: Vec<(String, String)> = if *both_ways {
            pairs.flat_map(|(a, b)| [(a.clone(), b.clone()), (b, a)]).collect()
        } else {
            pairs.collect()
        };

        for pair in directed {
            let model = models.entry(pair).or_insert(variant.cluster.link);
            model.latency = latency.unwrap_or(model.latency);
            model.jitter = jitter.unwrap_or(model.jitter);
            model.bandwidth = bandwidth.or(model.bandwidth);
            model.loss = loss.unwrap_or(model.loss);
            model.forgets_idle = forgets_idle.or(model.forgets_idle);
        }
    }

    // The scenario's network settings do not apply within a machine.
    for (broker, controller) in nodes {
        models.insert((broker.clone(), controller.clone()), LinkModel::default());
        models.insert((controller, broker), LinkModel::default());
    }
    models
}

/// The model of one link before any fault.
pub fn link(variant: &Variant, from: &str, to: &str) -> LinkModel {
    links(variant).remove(&(from.to_owned(), to.to_owned())).unwrap_or(variant.cluster.link)
}
