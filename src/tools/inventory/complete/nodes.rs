//! Completes the brokers and controllers: which there are, where they are, and in which state.

use std::collections::{BTreeMap, BTreeSet};

use faultline_scenario::settings::listed;

use super::USUAL;
use crate::draft::{Draft, node};
use crate::{Doubt, Known, Node, NodeId, Origin, Partition, Role, State};

type Racks = BTreeMap<NodeId, String>;

const CONTROLLERS_MAX: usize = 5;

impl Draft {
    pub(super) fn complete_nodes(
        &mut self,
        racks: &Racks,
        default_factor: usize,
    ) -> Result<(), String> {
        self.inventory.has_zookeeper = self.controllers.is_empty() && self.zookeepers > 0;
        self.complete_brokers(racks, default_factor)?;
        self.complete_controllers(racks)?;
        self.complete_racks(racks)?;
        self.apply_observers();
        self.complete_states();
        Ok(())
    }

    fn voter_role(&self) -> Role {
        if self.inventory.has_zookeeper { Role::ZooKeeper } else { Role::Controller }
    }

    fn is_known(&self, id: NodeId) -> bool {
        self.brokers.contains_key(&id) || self.controllers.contains_key(&id)
    }

    fn complete_brokers(&mut self, racks: &Racks, default_factor: usize) -> Result<(), String> {
        for id in &self.observers {
            if self.roster.is_none() && !self.controllers.contains_key(id) {
                node(&mut self.brokers, *id).state = Known::read(State::Up);
            }
        }

        let may_be_broker =
            |id: &NodeId| matches!(id, NodeId::Number(_) | NodeId::Named(Role::Broker, _));
        let further = Vec::from_iter(
            racks.keys().copied().filter(|id| may_be_broker(id) && !self.is_known(*id)),
        );
        for id in &further {
            self.add_broker("--racks", *id);
        }

        if let Some((source, ids)) = &self.roster {
            if ids.is_empty() {
                return Err(format!("{source} has no broker"));
            }
            return match self.named_by.iter().find(|(id, _)| !ids.contains(id)) {
                None => Ok(()),
                Some((id, other)) => Err(format!(
                    "there is no broker {id} in {source}, whose brokers are {}, but {other} names \
                     it. Give only inputs that describe the same cluster",
                    listed(ids)
                )),
            };
        }

        self.inventory.brokers.origin = Origin::AtLeast;
        if !self.inventory.topics.is_empty() {
            if !further.is_empty() {
                self.inventory.notes.push(format!(
                    "Only --racks names these nodes, so they count as brokers: {}",
                    listed(&further)
                ));
            }
            return Ok(());
        }

        for id in
            self.controllers.keys().filter(|id| self.is_combined && !self.dedicated.contains(id))
        {
            self.brokers.entry(*id).or_insert(Node { origin: Origin::Assumed, ..Node::new(*id) });
        }

        let declared =
            self.strimzi.topics.iter().filter_map(|topic| topic.replicas).max().unwrap_or(0);
        let wanted = match self.brokers.len() {
            known @ 1.. if !racks.is_empty() || !self.observers.is_empty() => known,
            _ if self.is_combined => self.quorum_size.saturating_sub(self.dedicated.len()).max(1),
            0 | 1 => USUAL.max(default_factor).max(declared),
            known => known,
        };
        for name in Role::Broker.names().take(wanted.saturating_sub(self.brokers.len())) {
            node(&mut self.brokers, name);
        }

        if self.brokers.values().any(|broker| broker.origin == Origin::Assumed) {
            self.inventory.brokers.origin = Origin::Assumed;
        }
        Ok(())
    }

    fn complete_controllers(&mut self, racks: &Racks) -> Result<(), String> {
        let known = self.controllers.len();
        let role = self.voter_role();
        let in_racks = role.names().filter(|name| racks.contains_key(name)).count();
        // One name often stands for a whole ensemble of ZooKeeper.
        let has_one_address = self.inventory.has_zookeeper
            && self.zookeepers == 1
            && self.zookeepers_origin != Origin::Read;
        let (wanted, origin) = match (known, self.quorum_size) {
            _ if has_one_address && in_racks > 0 => (in_racks, Origin::Read),
            _ if has_one_address => (USUAL, Origin::Assumed),
            _ if self.inventory.has_zookeeper => (self.zookeepers, self.zookeepers_origin),
            _ if self.has_all_voters => (known, Origin::Read),
            (0, 0) if self.is_combined => (1, Origin::Assumed),
            (0, 0) => (USUAL.max(in_racks), Origin::Assumed),
            (_, addresses) if addresses > known => (addresses, Origin::Assumed),
            _ => (known, if self.roster.is_some() { Origin::Read } else { Origin::AtLeast }),
        };

        if wanted > CONTROLLERS_MAX {
            return Err(format!(
                "the cluster has {wanted} controllers, and Faultline simulates at most \
                 {CONTROLLERS_MAX}. Give the output of `kafka-topics --describe` alone"
            ));
        }

        let hosts = self
            .brokers
            .keys()
            .copied()
            .filter(|id| self.is_combined && !self.controllers.contains_key(id));
        for id in Vec::from_iter(hosts.chain(role.names()).take(wanted - known)) {
            let storage = self.zookeeper_storage;
            self.controllers.insert(id, Node { origin: Origin::Assumed, storage, ..Node::new(id) });
        }
        self.inventory.controllers.origin = origin;

        match racks.keys().find(|id| !self.is_known(**id)) {
            Some(id) => Err(format!(
                "--racks names {id}, but the controllers are {}",
                listed(self.controllers.keys())
            )),
            None => Ok(()),
        }
    }

    fn complete_racks(&mut self, given: &Racks) -> Result<(), String> {
        self.apply_racks(given)?;

        let unknown = listed(
            self.brokers.values().filter(|broker| broker.rack.is_none()).map(|broker| broker.id),
        );
        if !unknown.is_empty() && self.strimzi.is_rack_aware {
            for (broker, zone) in self.brokers.values_mut().zip(["a", "b", "c"].into_iter().cycle())
            {
                broker.rack = Some(Known::assumed(zone.to_owned()));
            }
        } else if !unknown.is_empty() {
            if self.brokers.values().any(|broker| broker.rack.is_some()) {
                self.inventory.notes.push(format!(
                    "No rack is known for the brokers {unknown}, so all are ignored."
                ));
            }
            for node in self.brokers.values_mut().chain(self.controllers.values_mut()) {
                node.rack = None;
            }
            return Ok(());
        }

        for (id, controller) in &mut self.controllers {
            controller.rack = self.brokers.get(id).unwrap_or(controller).rack.clone();
        }
        let zones = BTreeSet::from_iter(self.brokers.values().filter_map(Node::zone));

        // Each controller without a rack is assumed in the zone that has the fewest so far.
        let unplaced = self.controllers.values().filter(|voter| voter.rack.is_none());
        let unplaced: Vec<NodeId> = unplaced.map(|voter| voter.id).collect();
        for id in unplaced {
            let inside = |zone: &&&str| {
                self.controllers.values().filter(|voter| voter.zone() == Some(zone)).count()
            };
            let emptiest =
                zones.iter().min_by_key(inside).map(|zone| Known::assumed((*zone).to_owned()));
            node(&mut self.controllers, id).rack = emptiest;
        }
        Ok(())
    }

    /// Gives the nodes the zones of `--racks`. That option must name every broker or none, because
    /// its names for the zones may differ from those in the files.
    fn apply_racks(&mut self, given: &Racks) -> Result<(), String> {
        let missing = Vec::from_iter(self.brokers.keys().filter(|id| !given.contains_key(id)));
        if (1..self.brokers.len()).contains(&missing.len()) {
            return Err(format!("--racks must name every broker, and lacks {}", listed(missing)));
        }

        let mut renamed = BTreeSet::new();
        for (id, broker) in &mut self.brokers {
            let Some(zone) = given.get(id) else { continue };
            let old = broker.rack.replace(Known::read(zone.clone()));
            if let Some(old) = old
                && old.value != *zone
            {
                renamed.insert(old.value);
            }
        }
        for (id, controller) in &mut self.controllers {
            let kept = controller.rack.take().filter(|old| !renamed.contains(&old.value));
            controller.rack = given.get(id).cloned().map(Known::read).or(kept);
        }

        if !renamed.is_empty() {
            self.inventory.notes.push(format!(
                "--racks replaces these racks of the other inputs: {}",
                listed(renamed)
            ));
        }
        Ok(())
    }

    /// Compares the brokers with the observers in the quorum's table. Every running broker fetches
    /// the metadata log, so the quorum's table shows it.
    fn apply_observers(&mut self) {
        let Some(silent) = &self.silent_observers else { return };
        // A node with a new disk has a second row.
        let has_other_row =
            |id: &NodeId| self.observers.contains(id) || self.controllers.contains_key(id);
        for broker in self.brokers.values_mut() {
            if silent.contains(&broker.id) && !has_other_row(&broker.id) {
                broker.state = Known::read(State::Down);
            }
        }

        let partitions = self.inventory.topics.iter().flat_map(|topic| topic.partitions.iter());
        let serving = BTreeSet::from_iter(partitions.flat_map(Partition::serving));
        let absent =
            listed(serving.into_iter().filter(|id| !has_other_row(id) && !silent.contains(id)));
        if !absent.is_empty() {
            let reason = format!(
                "The quorum's table has no row for the brokers {absent}, so it may be cut off. \
                 Give the whole output."
            );
            self.inventory.unclear.push(Doubt::unclear(None, reason));
        }
    }

    /// Takes the state of each broker from its ISRs. A broker is also down if the controller in its
    /// process is.
    fn complete_states(&mut self) {
        let partitions = || self.inventory.topics.iter().flat_map(|topic| topic.partitions.iter());
        let serving = BTreeSet::from_iter(partitions().flat_map(|partition| partition.serving()));
        // A running broker cannot join an ISR without a leader, so it is not behind there.
        let waits = |partition: &Partition, id: &NodeId| {
            partition.leader.is_none()
                && !partition.isr.is_empty()
                && !partition.isr.contains(id)
                && serving.contains(id)
        };
        let missing = partitions()
            .flat_map(|partition| partition.missing().filter(move |id| !waits(partition, id)));
        let missing = BTreeSet::from_iter(missing);

        for (id, broker) in &mut self.brokers {
            let controller = self.controllers.get_mut(id);
            let seen = [Some(&*broker), controller.as_deref()]
                .into_iter()
                .flatten()
                .filter(|node| !node.is_unseen());
            let down = seen
                .clone()
                .map(|node| node.state.clone())
                .filter(|state| **state == State::Down)
                .min_by_key(|state| state.origin);
            let runs = seen.count() > 0 || serving.contains(id);

            broker.is_disputed = down.is_some() && serving.contains(id);
            broker.state = down.unwrap_or(match (runs, missing.contains(id)) {
                (true, false) => Known::read(State::Up),
                (true, true) => Known::read(State::NotInSync),
                (false, true) => Known::assumed(State::Down),
                (false, false) => Known::assumed(State::Up),
            });

            if let Some(controller) =
                controller.filter(|voter| voter.is_unseen() || broker.is_unreachable)
            {
                let is_behind = *broker.state == State::NotInSync;
                controller.state =
                    if is_behind { Known::read(State::Up) } else { broker.state.clone() };
            }
        }
    }
}
