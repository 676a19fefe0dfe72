//! The map of a scene: its machines, the records that each one has, and the messages between them.
//!
//! This module decides what the map shows at each time. `js/map.js` lays it out on a page, and
//! [`super::animation`] in an SVG file. Neither of them knows a rule of Kafka. All times are
//! microseconds since the workloads began.

mod faults;
mod records;

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::BrokerId;
use faultline_scenario::MIRROR;
pub use faultline_timeline::scene::Track;
use itertools::Itertools as _;
use serde::Serialize;

use super::{Change, Scene};

/// Everything that the map shows during a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Map {
    pub nodes: Vec<Node>,
    pub wires: Vec<Wire>,
    /// In the order of their arrival.
    pub flights: Vec<Flight>,
    /// A follower that lags for longer leaves the ISR (`replica.lag.time.max.ms`).
    pub lag_max: u64,
}

/// A box on the map.
#[derive(Clone, Debug, Serialize)]
pub struct Node {
    pub kind: Kind,
    /// The machine, or the partition on the mirror's target.
    pub name: String,
    /// The group of a consumer, or the partition of a broker if the scene is a whole topic.
    pub note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    pub health: Track<Health>,
    pub role: Track<Role>,
    /// Since when a follower in the ISR has lacked a record of its leader.
    pub lacks_since: Track<Option<u64>>,
    /// A broker has a slot for each offset. Other nodes fill theirs in the order of arrival. An
    /// unknown value is -1.
    pub slots: Vec<Track<(i64, Look)>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Producer,
    Broker,
    Controller,
    Mirror,
    Target,
    Consumer,
}

/// The state of a machine. `words.*.json` has a text under each name except the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    Running,
    Paused,
    Isolated,
    Stopped,
    /// It has no power.
    Dark,
}

/// The role of a replica or a controller. `words.*.json` has a text under each name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    /// It is not in the ISR.
    Behind,
    /// It was deposed, and does not know it.
    Believes,
    /// The controller was elected, and has not resigned.
    Active,
    Standby,
}

/// The state in which a record is drawn.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Look {
    Sent,
    Acked,
    Failed,
    Held,
    /// This log no longer has it.
    Gone,
    /// Its producer counts on it, and it is in no log that clients can read.
    Lost,
    Read,
    Again,
}

/// The connection between two nodes, by their indexes.
#[derive(Clone, Debug, Serialize)]
pub struct Wire {
    pub ends: [usize; 2],
    pub state: Track<Link>,
}

/// The state of a wire. If several faults hit one, the last of these states is shown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Link {
    Unused,
    Open,
    Slow,
    Flaky,
    Cut,
}

/// A message that arrived. A page gets the fields by position, because there are hundreds.
#[derive(Clone, Debug)]
pub struct Flight {
    /// It did not leave before this time.
    pub since: u64,
    pub at: u64,
    pub cargo: Cargo,
    /// The nodes that it passes, from the first to the last.
    pub route: Vec<usize>,
    /// Its slot in the last node.
    pub slot: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Cargo {
    Record,
    Ack,
    /// The controller's decision that a broker leads.
    Lead,
}

impl Map {
    pub fn of(scene: &Scene) -> Map {
        let mut builder = Builder::new(scene);
        builder.update_machines();
        for (at, change) in &scene.changes {
            builder.now = *at;
            builder.move_records(change);
            let has_changed = builder.change_machines(change);
            if has_changed {
                builder.update_machines();
            }
            builder.update_lags();
        }

        let wires = builder.wires.into_iter().map(|(ends, state)| Wire { ends, state });
        Map { wires: wires.collect(), lag_max: scene.cast.replica_lag_max_ms * 1000, ..builder.map }
    }
}

impl Serialize for Flight {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Flight { since, at, cargo, route, slot } = self;
        (since, at, cargo, route, slot).serialize(serializer)
    }
}

/// The state of the cluster while the changes of a scene are replayed.
struct Builder<'a> {
    scene: &'a Scene,
    map: Map,
    wires: BTreeMap<[usize; 2], Track<Link>>,
    now: u64,
    /// The leader in the controller's view.
    leader: BrokerId,
    /// The time at which the controller chose that leader.
    elected_at: u64,
    isr: &'a [BrokerId],
    /// The leader in each running broker's own view, and since when.
    views: BTreeMap<BrokerId, (BrokerId, u64)>,
    /// A controller that is cut off can still be here after the election of its successor.
    active_controllers: BTreeSet<&'a str>,
    halted: BTreeMap<String, Health>,
    faults: BTreeMap<usize, faults::Effect>,
    has_failed_over: bool,
    fates: BTreeMap<i64, records::Fate>,
}

impl<'a> Builder<'a> {
    fn new(scene: &'a Scene) -> Builder<'a> {
        Builder {
            scene,
            map: Map { nodes: nodes(scene), ..Map::default() },
            wires: BTreeMap::new(),
            now: 0,
            leader: BrokerId::NONE,
            elected_at: 0,
            isr: &[],
            views: BTreeMap::new(),
            active_controllers: BTreeSet::new(),
            halted: BTreeMap::new(),
            faults: BTreeMap::new(),
            has_failed_over: false,
            fates: records::fates(scene),
        }
    }

    fn node(&self, name: &str) -> Option<usize> {
        self.map.nodes.iter().position(|node| node.name == name)
    }

    fn broker(&self, id: BrokerId) -> Option<usize> {
        self.node(&machine(id))
    }

    fn all(&self, kind: Kind) -> Vec<usize> {
        self.map.nodes.iter().positions(|node| node.kind == kind).collect()
    }

    /// The nodes of the active controllers. A single controller needs no election.
    fn active_nodes(&self) -> Vec<usize> {
        if self.scene.cast.controllers.len() == 1 {
            return self.all(Kind::Controller);
        }
        self.active_controllers.iter().filter_map(|name| self.node(name)).collect()
    }

    fn believes_it_leads(&self, id: BrokerId) -> bool {
        self.views.get(&id).is_some_and(|(leader, _)| *leader == id)
    }

    /// Adds a flight that arrives now, unless a node of its route is not on the map.
    fn fly(&mut self, since: u64, cargo: Cargo, route: &[Option<usize>], slot: Option<usize>) {
        let route: Option<Vec<usize>> = route.iter().copied().collect();
        if let Some(route) = route
            && self.now > 0
        {
            self.map.flights.push(Flight { since, at: self.now, cargo, route, slot });
        }
    }

    /// Applies a change, and returns whether it concerns machines or their connections.
    fn change_machines(&mut self, change: &'a Change) -> bool {
        let halt = |is_dark: bool| if is_dark { Health::Dark } else { Health::Stopped };

        match change {
            Change::Roles(leader, _, isr, _) => {
                self.isr = isr;
                if self.leader != *leader {
                    self.leader = *leader;
                    self.elected_at = self.now;
                }
            }
            Change::Leads(id, _) => {
                if let [controller] = self.active_nodes()[..]
                    && !self.believes_it_leads(*id)
                {
                    self.fly(
                        self.elected_at,
                        Cargo::Lead,
                        &[Some(controller), self.broker(*id)],
                        None,
                    );
                }
                self.views.insert(*id, (*id, self.now));
            }
            Change::Follows(id, leader) => {
                self.views.insert(*id, (*leader, self.now));
            }
            Change::Down(id, is_dark) => {
                self.views.remove(id);
                self.halted.insert(machine(*id), halt(*is_dark));
            }
            Change::Up(id) => {
                self.halted.remove(&machine(*id));
            }
            Change::Halted(name, is_dark) => {
                self.active_controllers.remove(name.as_str());
                self.halted.insert(name.clone(), halt(*is_dark));
            }
            Change::Elected(name) => {
                self.active_controllers.insert(name);
            }
            Change::Deposed(name) => {
                self.active_controllers.remove(name.as_str());
            }
            Change::Restarted(name) => {
                self.halted.remove(name);
            }
            Change::Fault(index, _) => self.begin_fault(*index),
            Change::Healed(index) => {
                self.faults.remove(index);
            }
            Change::FailedOver(()) => {
                self.has_failed_over = true;
                self.halted.insert(MIRROR.to_owned(), Health::Stopped);
            }
            _ => return false,
        }
        true
    }

    fn update_machines(&mut self) {
        let count = self.map.nodes.len();
        for node in 0..count {
            let health = self.health(&self.map.nodes[node].name);
            self.map.nodes[node].health.set(self.now, health);
        }

        // Roles mean something only among several replicas.
        if self.scene.partitions.is_empty() && self.scene.brokers.len() > 1 {
            for (id, node) in self.scene.brokers.iter().zip(self.all(Kind::Broker)) {
                let role = self.role(*id);
                self.map.nodes[node].role.set(self.now, role);
            }
        }

        if self.scene.cast.controllers.len() > 1 {
            let active = self.active_nodes();
            for node in self.all(Kind::Controller) {
                let role = if active.contains(&node) { Role::Active } else { Role::Standby };
                self.map.nodes[node].role.set(self.now, role);
            }
        }

        let used = self.used_wires();
        for ends in (0..count).flat_map(|other| (0..other).map(move |one| [one, other])) {
            let link = self.link(ends, used.contains(&ends));
            if link != Link::Unused || self.wires.contains_key(&ends) {
                self.wires.entry(ends).or_default().set(self.now, link);
            }
        }
    }

    fn role(&self, id: BrokerId) -> Role {
        if self.leader == id {
            Role::Leader
        } else if self.believes_it_leads(id) {
            Role::Believes
        } else if self.isr.contains(&id) {
            Role::Follower
        } else {
            Role::Behind
        }
    }

    /// The connections that records take at present.
    fn used_wires(&self) -> BTreeSet<[usize; 2]> {
        let scene = self.scene;
        let leaders = scene.brokers.iter().filter(|id| self.believes_it_leads(**id));
        let leaders = Vec::from_iter(leaders.filter_map(|id| self.broker(*id)));
        // A client that never touches these records may belong to another partition.
        let producers =
            Vec::from_iter(scene.cast.all_senders().into_iter().filter_map(|name| self.node(name)));
        let readers =
            Vec::from_iter(scene.readers.iter().filter_map(|reader| self.node(&reader.name)));
        let targets = self.all(Kind::Target);

        let followers = self
            .views
            .iter()
            .filter(|(id, (leader, _))| *id != leader && self.believes_it_leads(*leader));
        let mut pairs = Vec::from_iter(
            followers.filter_map(|(id, (leader, _))| self.broker(*id).zip(self.broker(*leader))),
        );

        let mut connect = |some: &[usize], others: &[usize]| {
            pairs.extend(some.iter().copied().cartesian_product(others.iter().copied()));
        };
        if self.has_failed_over {
            connect(&producers, self.node(&scene.partition).as_slice());
            connect(&self.all(Kind::Consumer), &targets);
        } else {
            connect(&producers, &leaders);
            connect(&self.all(Kind::Mirror), &leaders);
            connect(&self.all(Kind::Mirror), targets.first().copied().as_slice());
            if scene.partitions.is_empty() {
                connect(&readers, &leaders);
            }
            pairs.extend(
                scene
                    .readers
                    .iter()
                    .filter_map(|reader| self.node(&reader.name).zip(self.broker(reader.broker?))),
            );
        }

        pairs.into_iter().map(|(one, other)| [one.min(other), one.max(other)]).collect()
    }
}

fn machine(BrokerId(id): BrokerId) -> String {
    format!("broker-{id}")
}

fn nodes(scene: &Scene) -> Vec<Node> {
    let cast = &scene.cast;
    let producers =
        BTreeSet::from_iter(cast.producers.iter().chain(cast.all_senders())).into_iter();
    let mut all = Vec::from_iter(producers.map(|name| (Kind::Producer, name.clone(), None)));
    for (index, id) in scene.brokers.iter().enumerate() {
        all.push((Kind::Broker, machine(*id), scene.partitions.get(index).cloned()));
    }
    all.extend(cast.controllers.iter().map(|name| (Kind::Controller, name.clone(), None)));

    if cast.has_mirror {
        all.push((Kind::Mirror, MIRROR.to_owned(), None));
        let is_written =
            scene.changes.iter().any(|(_, change)| matches!(change, Change::Redirected(_)));
        let copy = cast.copy.clone().unwrap_or_default();
        all.push((Kind::Target, copy.clone(), None));
        if is_written && scene.partition != copy {
            all.push((Kind::Target, scene.partition.clone(), None));
        }
    }

    let consumers =
        cast.consumers.iter().chain(&scene.readers).map(|reader| (&reader.name, &reader.group));
    for (name, group) in consumers.sorted().dedup() {
        all.push((Kind::Consumer, name.clone(), group.clone()));
    }

    let node = |(kind, name, note)| {
        let offsets = if kind == Kind::Broker { (scene.to.0 - scene.from.0) as usize } else { 0 };
        let slots = vec![Track::default(); offsets];
        let zone = cast.racks.get(&name).cloned();
        Node {
            kind,
            name,
            note,
            zone,
            health: Track::default(),
            role: Track::default(),
            lacks_since: Track::default(),
            slots,
        }
    };
    all.into_iter().map(node).collect()
}
