//! Says which nodes may restart now. It counts replicas and votes, and simulates nothing, so a
//! script can ask often.

use std::collections::{BTreeMap, BTreeSet};

use faultline_inventory::{Inventory, Node, NodeId, Origin, Partition, State, Topic};
use itertools::Itertools as _;
use serde::Serialize;

use super::classes::{MIN_ISR, Settings};
use super::doubts::unchecked_quorum;
use super::words::{Text, say, some};

const QUORUM: &str = "quorum";

/// The answers for all nodes of a cluster.
#[derive(Clone, Debug, Serialize)]
pub struct Restarts {
    #[serde(rename = "restart")]
    pub nodes: Vec<Restart>,
    /// The steps of a rolling restart of the running nodes that may restart. The nodes of one step
    /// may go together.
    #[serde(rename = "restart_order")]
    pub order: Vec<Vec<NodeId>>,
    /// Sentences on what was not checked.
    #[serde(rename = "restart_limits")]
    pub limits: Vec<Text>,
    /// The line on what no answer of `assess` covers.
    pub not_looked_at: Text,
}

/// What an orderly restart of one node does now.
#[derive(Clone, Debug, Serialize)]
pub struct Restart {
    pub node: NodeId,
    /// `None` if no input shows it.
    pub state: Option<State>,
    /// `None` if the inputs cannot tell.
    pub safe: Option<bool>,
    /// `quorum`, and the partitions that would have too few in-sync replicas for writes with
    /// acks=all.
    pub blocked_by: Vec<String>,
    /// Why the restart is not safe, or what to give so that the inputs can tell.
    pub reason: Option<Text>,
    /// `None` if the inputs cannot tell.
    pub further_failure: Option<Exposure>,
}

/// What one further failure can do while a node is away.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Exposure {
    /// The number of its partitions that still take writes, and have no replica to spare.
    pub stops: usize,
    /// The number of those that take writes with a single copy, which a power loss or a dead disk
    /// loses.
    pub loses: usize,
    pub loses_quorum: bool,
}

/// A listed partition that has a leader.
struct Served<'a> {
    topic: &'a Topic,
    number: usize,
    isr: &'a [NodeId],
    /// The size of the ISR that it needs, or `None` if no input shows its `min.insync.replicas`.
    needed: Option<usize>,
}

impl Restarts {
    /// Answers for every node of a complete inventory that has an id.
    pub fn of(cluster: &Inventory) -> Restarts {
        let partitions = served(cluster);
        let by_node = partitions
            .iter()
            .flat_map(|partition| partition.isr.iter().map(move |id| (*id, partition)));
        let mut hosted = BTreeMap::from_iter(cluster.machines().map(|node| (node.id, Vec::new())));
        for (id, partition) in by_node {
            hosted.get_mut(&id).expect("every replica is on a broker").push(partition);
        }
        let named = cluster.machines().filter(|node| matches!(node.id, NodeId::Number(_)));
        let nodes = Vec::from_iter(named.map(|node| Restart::of(cluster, node, &hosted[&node.id])));
        Restarts {
            order: order(cluster, &nodes, &hosted),
            limits: limits(cluster),
            not_looked_at: say!("not-looked-at"),
            nodes,
        }
    }

    /// Keeps only the answer for one node, which the inputs need not show.
    #[must_use]
    pub fn only(mut self, node: NodeId) -> Restarts {
        let reason = Some(say!("restart-no-such-node", node));
        let unknown = Restart {
            node,
            state: None,
            safe: None,
            blocked_by: Vec::new(),
            reason,
            further_failure: None,
        };
        self.nodes = vec![self.nodes.into_iter().find(|it| it.node == node).unwrap_or(unknown)];
        self
    }

    /// One line for each node, and then what was not checked.
    pub fn answers(&self) -> Vec<Text> {
        let answer = |it: &Restart| {
            Text::paragraph([say!("restart-answer", node = it.node, safe = it.safe), it.remark()])
        };
        self.nodes.iter().map(answer).chain(self.limits.iter().cloned()).collect()
    }

    /// The order of a rolling restart, and what was not checked.
    pub(super) fn advice(&self) -> Vec<Text> {
        let steps = self.order.iter().map(|step| step.iter().join("+")).join(" → ");
        let rest = some(
            self.nodes.iter().map(|it| it.node).filter(|id| !self.order.concat().contains(id)),
            12,
        );
        let order = (!self.order.is_empty()).then(|| say!("restart-order", steps, rest));
        order.into_iter().chain(self.limits.iter().cloned()).collect()
    }
}

fn served(cluster: &Inventory) -> Vec<Served<'_>> {
    let mut all = Vec::new();
    for topic in cluster.topics.iter().filter(|topic| topic.partitions.is_read()) {
        let settings = (cluster.origin_of(topic, MIN_ISR) == Origin::Read)
            .then(|| Settings::of(cluster, topic));
        all.extend(topic.partitions.iter().enumerate().map(|(number, partition)| Served {
            topic,
            number,
            isr: partition.serving(),
            needed: settings.map(|it| it.needed(partition)),
        }));
    }
    all
}

/// The votes to spare without a node, if every voter whose state no input shows is up. `None`
/// without known voters.
fn spare_votes(cluster: &Inventory, without: NodeId) -> Option<isize> {
    (cluster.controllers.is_read() && !cluster.has_zookeeper)
        .then(|| cluster.spare_votes(|voter| voter.id == without))
}

/// Whether a node serves or votes. The controller of a fenced broker may still vote.
fn takes_part(cluster: &Inventory, node: &Node) -> bool {
    *node.state != State::Down || cluster.controller(node.id).is_some_and(Node::is_up)
}

impl Restart {
    fn of(cluster: &Inventory, node: &Node, hosted: &[&Served<'_>]) -> Restart {
        let (short, writable): (Vec<&Served<'_>>, Vec<_>) =
            hosted.iter().partition(|it| it.isr.len() <= it.needed.unwrap_or(1));
        // Without a quorum no leadership can move, so even a broker that is no voter must stay.
        let votes = spare_votes(cluster, node.id).filter(|_| takes_part(cluster, node));
        let loses_quorum = votes.is_some_and(|spare| spare < 0);
        let name = |it: &&Served<'_>| format!("{}-{}", it.topic.name, it.number);
        let (offline, below): (Vec<_>, Vec<_>) = short.iter().partition(|it| it.isr.len() == 1);
        let reasons = [
            loses_quorum.then(|| say!("restart-quorum")),
            some(offline.iter().map(name), 3)
                .map(|names| say!("restart-offline", names, is_ephemeral = node.is_ephemeral())),
            some(below.iter().map(name), 3).map(|names| say!("restart-below-minimum", names)),
        ];
        let blocked_by = Vec::from_iter(
            loses_quorum.then(|| QUORUM.to_owned()).into_iter().chain(short.iter().map(name)),
        );
        let doubt = doubt(cluster, node, hosted);
        let further_failure = doubt.is_none().then(|| Exposure {
            stops: writable.iter().filter(|it| it.needed == Some(it.isr.len() - 1)).count(),
            loses: writable.iter().filter(|it| it.isr.len() == 2).count(),
            loses_quorum: votes == Some(0),
        });
        let (safe, reason) = match blocked_by.is_empty() {
            true => (doubt.is_none().then_some(true), doubt),
            false => (Some(false), Some(Text::paragraph(reasons.into_iter().flatten()))),
        };
        let state = (!node.is_unseen()).then_some(*node.state);
        Restart { node: node.id, state, safe, blocked_by, reason, further_failure }
    }

    /// The reason, and what a further failure would do.
    pub(super) fn remark(&self) -> Text {
        let further = self.further_failure.and_then(|Exposure { stops, loses, loses_quorum }| {
            let harms = [
                (loses > 0).then(|| say!("further-loses", number = loses)),
                (stops > 0).then(|| say!("further-stops", number = stops)),
                loses_quorum.then(|| say!("further-quorum")),
            ];
            Some(say!("further", harms = some(harms.into_iter().flatten(), 3)?))
        });
        let absent = (self.state == Some(State::Down)).then(|| say!("restart-absent"));
        Text::paragraph(self.reason.clone().or(absent).into_iter().chain(further))
    }
}

/// Says what the inputs lack to call a restart safe.
fn doubt(cluster: &Inventory, node: &Node, hosted: &[&Served<'_>]) -> Option<Text> {
    if node.state.is_read() && !node.is_disputed && !takes_part(cluster, node) {
        return None;
    } else if node.is_unreachable {
        return Some(say!("restart-unreachable"));
    } else if node.is_disputed {
        return Some(say!("restart-disputed"));
    } else if cluster.is_quorum_silent {
        return Some(say!("quorum-silent"));
    } else if let Some(sign) = cluster.unclear.iter().chain(&cluster.filters).next() {
        return Some(Text::verbatim(sign));
    }
    let of_partitions = || {
        let mut listed = cluster
            .topics
            .iter()
            .filter(|it| it.partitions.is_read())
            .flat_map(|it| it.partitions.iter());
        // Only a partition with a leader shows whether the node is in sync.
        let shows_it = |it: &Partition| it.leader.is_some() && it.replicas.contains(&node.id);
        if node.is_unseen() || !cluster.topics.is_read() && !listed.any(shows_it) {
            return Some(say!("restart-needs-listing"));
        }
        let hidden =
            hosted.iter().filter(|it| it.needed.is_none()).map(|it| &it.topic.name).dedup();
        let drifted =
            cluster.topics.iter().filter(|topic| topic.has_drifted).map(|topic| &topic.name);
        let is_unplaced =
            |topic: &&Topic| topic.partitions.is_assumed() && !cluster.topics.is_read();
        let unlisted = cluster.topics.iter().filter(|it| is_unplaced(it) && !it.is_assumed());
        // Some restart stops such a topic if it exists, and no input says which.
        let is_fragile = |topic: &&Topic| {
            is_unplaced(topic)
                && cluster.origin_of(topic, MIN_ISR) == Origin::Read
                && topic.replication_factor()
                    <= Settings::of(cluster, topic).needed(&topic.partitions[0])
        };
        (some(hidden, 3).map(|names| say!("doubt-settings", names)))
            .or_else(|| Some(say!("doubt-drift", names = some(drifted, 3)?)))
            .or_else(|| {
                Some(say!(
                    "restart-unplaced",
                    names = some(cluster.topics.iter().filter(is_fragile).map(|it| &it.name), 3)?
                ))
            })
            .or_else(|| {
                Some(say!("restart-unlisted", names = some(unlisted.map(|it| &it.name), 3)?))
            })
    };
    let are_votes_sure = cluster.controllers.is_read()
        && cluster.spare_votes(|voter| voter.id == node.id || voter.is_unseen()) >= 0;
    let is_voter = cluster.controller(node.id).is_some_and(Node::is_up);
    let of_quorum = (is_voter && !are_votes_sure).then(|| say!("restart-needs-quorum"));
    cluster.broker(node.id).and_then(|_| of_partitions()).or(of_quorum)
}

/// Nodes go together if they share no ISR and at most one of them votes. Then each is as safe as it
/// is alone. The active controller goes last, so that it changes only once.
fn order(
    cluster: &Inventory,
    nodes: &[Restart],
    hosted: &BTreeMap<NodeId, Vec<&Served<'_>>>,
) -> Vec<Vec<NodeId>> {
    let free = nodes
        .iter()
        .filter(|it| it.safe == Some(true) && it.state != Some(State::Down))
        .map(|it| it.node);
    let mut steps: Vec<Vec<NodeId>> = Vec::new();
    for id in free.sorted_by_key(|id| cluster.broker(*id).and_then(Node::zone)) {
        // An unlisted topic may be on any brokers, unless Kafka keeps its replicas in different
        // zones.
        let may_share = |other: &NodeId| {
            let zone = |id| {
                cluster
                    .broker(id)?
                    .rack
                    .as_ref()
                    .filter(|rack| rack.is_read() && !cluster.lacks_racks)
            };
            let has_offsets =
                cluster.topics.iter().any(|it| it.is_internal() && it.partitions.is_read());
            !cluster.topics.is_read()
                && !has_offsets
                && (cluster.zones().len() < 3 || zone(id).is_none() || zone(id) != zone(*other))
        };
        let partners = BTreeSet::from_iter(hosted[&id].iter().flat_map(|partition| partition.isr));
        let may_vote = |id: &NodeId| {
            cluster.controller(*id).is_some()
                || !(cluster.controllers.is_read() || cluster.has_zookeeper)
        };
        let excludes = |other: &NodeId| {
            partners.contains(other) || may_share(other) || may_vote(&id) && may_vote(other)
        };
        match steps.iter_mut().find(|step| !step.iter().any(excludes)) {
            Some(step) => step.push(id),
            None => steps.push(vec![id]),
        }
    }
    steps
        .sort_by_key(|step| cluster.active_controller.is_some_and(|active| step.contains(&active)));
    steps
}

fn limits(cluster: &Inventory) -> Vec<Text> {
    let is_quorum_known =
        cluster.controllers.is_read() && !cluster.controllers.iter().any(Node::is_unseen);
    let has_counted = cluster.controllers.is_read() && !cluster.has_zookeeper;
    let listed = || cluster.topics.iter().filter(|topic| topic.partitions.is_read());
    let lax = listed()
        .filter(|topic| Settings::of(cluster, topic).acks != "all")
        .map(|topic| &topic.name);
    let limits = [
        (!is_quorum_known)
            .then(|| if has_counted { say!("quorum-unseen") } else { unchecked_quorum(cluster) }),
        (!cluster.topics.is_read() && listed().count() > 0)
            .then(|| say!("restart-only-listed", has_internal = listed().any(Topic::is_internal))),
        some(lax, 3).map(|names| say!("restart-lax", names)),
    ];
    limits.into_iter().flatten().collect()
}
