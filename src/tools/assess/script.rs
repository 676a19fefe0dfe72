//! Writes fixes for Kafka's tools. A script has only what was read, and only what can be done to
//! the cluster as it is.

use faultline_inventory::{Inventory, Known, NodeId, Origin, Partition, Platform, Topic};
use faultline_scenario::escape::shell_word;
use itertools::Itertools as _;

use super::classes::MIN_ISR;
use super::fixes::{Change, Proposal};

/// Why the changes to a topic are in no script.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Obstacle {
    /// They rest on an assumed topic or placement.
    Assumed,
    AssumedSettings,
    /// The Topic Operator has not applied its `KafkaTopic` yet.
    Drifted,
    AssumedZones,
    /// A broker that they need is away or does not exist, or a move is under way.
    NotReady,
    /// Without the other steps, they make a single failure worse.
    Harmful,
}

/// Finds what keeps a topic from becoming `fixed` by a script, apart from harm, which a simulation
/// has to show.
pub fn obstacle(cluster: &Inventory, topic: &Topic, fixed: &Topic) -> Option<Obstacle> {
    // A broker that no input shows may be dead.
    let is_up = |id: &NodeId| {
        cluster.broker(*id).is_some_and(|broker| broker.is_up() && !broker.is_unseen())
    };
    let is_ready = |(old, new): (&Partition, &Partition)| {
        old.moving.is_none()
            && old.missing().count() == 0
            && new.replicas.iter().all(|id| old.isr.contains(id) || is_up(id))
    };

    if topic.has_drifted {
        Some(Obstacle::Drifted)
    } else if !topic.partitions.is_read() {
        Some(Obstacle::Assumed)
    } else if cluster.origin_of(topic, MIN_ISR) != Origin::Read {
        Some(Obstacle::AssumedSettings)
    } else if cluster
        .brokers
        .iter()
        .any(|broker| broker.rack.as_ref().is_some_and(Known::is_assumed))
    {
        Some(Obstacle::AssumedZones)
    } else {
        let has_quorum = cluster.has_quorum() && !cluster.is_quorum_silent;
        let are_ready = topic.partitions.iter().zip(fixed.partitions.iter()).all(is_ready);
        if has_quorum && are_ready { None } else { Some(Obstacle::NotReady) }
    }
}

/// The files `fixes.sh` and `reassignment.json`, for the topics at these indexes.
pub fn files(before: &Inventory, proposal: &Proposal, topics: &[usize]) -> Vec<(String, String)> {
    let mut moves = Vec::new();
    // The script's commands before, with and after the reassignment.
    let mut first = String::new();
    let mut middle = String::new();
    let mut last = String::new();

    for &nth in topics {
        let old = &before.topics[nth];
        let new = &proposal.cluster.topics[nth];
        let mut is_moved_by_operator = false;
        for change in &proposal.changes[nth] {
            let resource = old.resource.as_deref().map(shell_word);
            if let (Change::Replicas(factor, _), Some(resource)) = (change, &resource) {
                is_moved_by_operator =
                    before.platform == Platform::Strimzi { has_cruise_control: true };
                middle += &format!("edit {resource} spec.replicas={factor}\n");
            } else if let Some((key, value)) = change.setting() {
                // A higher min.insync.replicas would stop a topic whose new replicas are not in
                // sync yet.
                let step =
                    if matches!(change, Change::RaiseMinIsr(..)) { &mut last } else { &mut first };
                *step += &match resource {
                    Some(resource) => format!("edit {resource} spec.config.{key}={value}\n"),
                    None => format!("alter {} {key}={value}\n", shell_word(&old.name)),
                };
            }
        }

        for (index, (was, is)) in old.partitions.iter().zip(new.partitions.iter()).enumerate() {
            if was.replicas != is.replicas && !is_moved_by_operator {
                moves.push(serde_json::json!({
                    "topic": old.name,
                    "partition": index,
                    "replicas": is.replicas,
                }));
            }
        }
    }

    let script = include_str!("fixes.sh")
        .replace(
            "#TOPICS",
            &topics.iter().map(|nth| shell_word(&before.topics[*nth].name)).join("\n    "),
        )
        .replace("#FIRST\n", &first)
        .replace(
            "#MOVE\n",
            &format!("{}{middle}", if moves.is_empty() { "" } else { "reassign\n" }),
        )
        .replace("#LAST\n", &last);
    let plan = format!("{{\"version\": 1, \"partitions\": [\n{}\n]}}\n", moves.iter().join(",\n"));

    let mut files = Vec::new();
    if !topics.is_empty() {
        files.push(("fixes.sh".to_owned(), script));
    }
    if !moves.is_empty() {
        files.push(("reassignment.json".to_owned(), plan));
    }
    files
}
