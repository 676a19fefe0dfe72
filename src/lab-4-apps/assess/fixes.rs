//! Proposes the changes that the usual advice asks for, and writes them as input for Kafka's tools. The assessment runs
//! the changed cluster, and keeps only the changes that helped.

use std::collections::BTreeMap;
use std::fmt::Write;

use faultline_inventory::{Inventory, Node, Partition, Topic};
use indexmap::IndexSet;
use serde::Serialize;

use super::classes::Settings;

/// The number of replicas, of brokers and of controllers with which a cluster survives one failure.
const ENOUGH: usize = 3;

/// The changes to one topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize)]
pub struct TopicFix {
    /// The changes to its replicas and its producers that no file can make.
    pub by_hand: Vec<String>,
    pub replication_factor: Option<usize>,
    /// Some partition has too many replicas in one zone.
    pub spreads: bool,
    pub config: BTreeMap<&'static str, String>,
    /// The Topic Operator manages the topic, and reverts what is not in its `KafkaTopic`.
    pub is_managed: bool,
}

impl TopicFix {
    /// `replication.factor=3`, `min.insync.replicas=2`
    pub fn texts(&self) -> Vec<String> {
        let place = if self.is_managed { " in the KafkaTopic" } else { "" };
        let factor = self.replication_factor.map(|factor| format!("replication.factor={factor}"));
        let spread = self.spreads.then(|| "replicas spread over the zones".to_owned());
        self.by_hand
            .iter()
            .cloned()
            .chain(factor)
            .chain(spread)
            .chain(self.config.iter().map(|(key, value)| format!("{key}={value}{place}")))
            .collect()
    }
}

/// A cluster that follows the usual advice.
pub struct Proposal {
    pub cluster: Inventory,
    /// The changes to machines, which no file can make.
    pub by_hand: Vec<String>,
    /// One for each topic.
    pub topics: Vec<TopicFix>,
}

impl Proposal {
    /// Changes the topics for which `is_unsafe` holds by their index, and the machines and producers that they need.
    pub fn of(before: &Inventory, is_unsafe: impl Fn(usize) -> bool) -> Proposal {
        let (mut cluster, mut by_hand) = (before.clone(), Vec::new());
        add_machines(&mut cluster, &mut by_hand);
        for producer in cluster.teams.iter_mut().map(|team| &mut team.producers.producer).chain([&mut cluster.producer])
        {
            producer.insert("acks".to_owned(), "all".to_owned());
        }
        let mut load: BTreeMap<i32, usize> = cluster.brokers.iter().map(|broker| (broker.id, 0)).collect();
        for id in cluster.topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas) {
            *load.entry(*id).or_default() += 1;
        }
        let mut topics = std::mem::take(&mut cluster.topics);
        let fix = |(nth, topic): (usize, &mut Topic)| {
            let is_lax = Settings::of(before, topic).acks != "all";
            let file = before.team_of(&topic.name).map_or("the producers", |nth| &before.teams[nth].file);
            let place = before.producers_of(&topic.name).acks_place.as_deref().unwrap_or(file);
            let acks = before.producers_of(&topic.name).client().spell("acks", "all");
            let acks = is_lax.then(|| format!("set {acks} in {place}"));
            let healed = heal(topic);
            let fix = if is_unsafe(nth) { fix_topic(&cluster, topic, &mut load) } else { TopicFix::default() };
            let rack = (fix.spreads && before.ignores_zones()).then(|| "set broker.rack on every broker".to_owned());
            let by_hand = healed.into_iter().chain(acks).chain(rack).collect();
            TopicFix { by_hand, is_managed: topic.resource.is_some(), ..fix }
        };
        let fixes = topics.iter_mut().enumerate().map(fix).collect();
        Proposal { cluster: Inventory { topics, ..cluster }, by_hand, topics: fixes }
    }
}

/// Nothing should be moved or tightened while a replica is away. So a fix is for the topic after its return.
fn heal(topic: &mut Topic) -> Option<String> {
    let mut step = None;
    let is_behind = |it: &&mut Partition| !it.is_moving && (it.leader.is_none() || it.isr.len() < it.replicas.len());
    for partition in topic.partitions.iter_mut().filter(is_behind) {
        partition.leader = partition.leader.or(partition.replicas.first().copied());
        partition.isr = partition.replicas.clone();
        step = Some("bring all replicas back into the ISR".to_owned());
    }
    step
}

fn add_machines(cluster: &mut Inventory, by_hand: &mut Vec<String>) {
    let racks = Vec::from_iter(cluster.zones().into_iter().map(str::to_owned));
    let mut ids = cluster.brokers.iter().chain(&cluster.controllers).map(|node| node.id).max().unwrap_or(0) + 1..;
    let mut node =
        |nth: usize| Node { id: ids.next().expect("it has no end"), rack: racks.iter().cycle().nth(nth).cloned() };
    if cluster.brokers.len() < ENOUGH {
        let added = Vec::from_iter((cluster.brokers.len()..ENOUGH).map(&mut node));
        let names = Vec::from_iter(added.iter().map(|broker| broker.id.to_string()));
        by_hand.push(format!("have three brokers (new ids: {})", names.join(", ")));
        cluster.brokers.extend(added);
    }
    let in_zone = |zone: &String| cluster.controllers.iter().filter(|it| it.rack.as_ref() == Some(zone)).count();
    let (count, fullest) = (cluster.controllers.len(), racks.iter().map(|zone| (in_zone(zone), zone)).max());
    let lopsided = fullest.filter(|(most, _)| racks.len() >= ENOUGH && 2 * most >= count);
    let step = match lopsided {
        Some((most, zone)) if count >= ENOUGH && count % 2 == 1 => {
            format!("move {} of the {most} {} out of zone {zone}", most - count / 2, cluster.voters())
        }
        None if count >= ENOUGH => return,
        _ => format!("have three {}{}", cluster.voters(), if racks.len() >= ENOUGH { " in three zones" } else { "" }),
    };
    cluster.controllers = (0..if count % 2 == 1 { count.max(ENOUGH) } else { ENOUGH }).map(node).collect();
    by_hand.push(step);
}

fn fix_topic(cluster: &Inventory, topic: &mut Topic, load: &mut BTreeMap<i32, usize>) -> TopicFix {
    let (settings, mut fix) = (Settings::of(cluster, topic), TopicFix::default());
    // Two replicas must be left without the largest zone. With two zones, that takes two in each.
    let (zones, in_zone) =
        (cluster.zones(), |zone: &&str| cluster.brokers.iter().filter(|it| it.rack.as_deref() == Some(zone)).count());
    let is_stretched = zones.len() == 2 && zones.iter().all(|zone| in_zone(zone) >= 2);
    let factor = super::replication_factor(topic).max(ENOUGH + usize::from(is_stretched));
    let left = (factor - if zones.len() > 1 { factor.div_ceil(zones.len()) } else { 1 }).max(2) as i32;
    fix.replication_factor = (super::replication_factor(topic) < factor).then_some(factor);
    for partition in topic.partitions.iter_mut().filter(|partition| !partition.is_moving) {
        let replicas = place(cluster, &partition.replicas, factor, load);
        if replicas != partition.replicas {
            fix.spreads |= fix.replication_factor.is_none();
            *partition =
                Partition { leader: replicas.first().copied(), isr: replicas.clone(), replicas, ..partition.clone() };
        }
    }
    if !(2..=left).contains(&settings.min_insync_replicas) {
        fix.config.insert("min.insync.replicas", settings.min_insync_replicas.clamp(2, left).to_string());
    }
    if settings.is_unclean {
        fix.config.insert("unclean.leader.election.enable", "false".to_owned());
    }
    topic.config.extend(fix.config.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
    fix
}

/// Keeps as many replicas as an even spread over the zones allows, and adds the brokers with the fewest replicas.
fn place(cluster: &Inventory, replicas: &[i32], factor: usize, load: &mut BTreeMap<i32, usize>) -> Vec<i32> {
    let (most, mut placed) = (factor.div_ceil(cluster.zones().len().max(1)), Vec::new());
    for id in replicas {
        if cluster.in_zone_of(*id, &placed) < most {
            placed.push(*id);
        }
    }
    while placed.len() < factor {
        let free = cluster.brokers.iter().map(|broker| broker.id).filter(|id| !placed.contains(id));
        let Some(id) = free.min_by_key(|id| (cluster.in_zone_of(*id, &placed), !replicas.contains(id), load[id]))
        else {
            break;
        };
        *load.entry(id).or_default() += 1;
        placed.push(id);
    }
    if placed.iter().all(|id| replicas.contains(id)) { replicas.to_vec() } else { placed }
}

/// The files `fixes.sh` and `reassignment.json`, for the topics at the indexes `kept`. Topics that no input names get
/// no commands. Nor do those whose places are assumed, because a setting without its move can do harm.
pub fn files(before: &Inventory, proposal: &Proposal, kept: &[usize]) -> Vec<(String, String)> {
    let (mut moves, mut commands) = (Vec::new(), [String::new(), String::new()]);
    for nth in kept.iter().copied().filter(|nth| !before.topics[*nth].is_assumed && !before.topics[*nth].is_unplaced) {
        let (old, new) = (&before.topics[nth], &proposal.cluster.topics[nth]);
        let moved = (0..)
            .zip(old.partitions.iter().zip(&new.partitions))
            .filter(|(_, (old, new))| old.replicas != new.replicas);
        for (index, (_, partition)) in moved {
            moves.push(
                serde_json::json!({ "topic": old.name, "partition": index, "replicas": partition.replicas })
                    .to_string(),
            );
        }
        let resource = old.resource.as_ref().map(|name| name.replace('\'', ""));
        if let Some((name, factor)) = resource.as_ref().zip(proposal.topics[nth].replication_factor) {
            let _ = writeln!(commands[0], "edit '{name}' spec.replicas={factor}");
        }
        for (key, value) in &proposal.topics[nth].config {
            // A higher min.insync.replicas would stop a topic whose new replicas are not in sync yet.
            let is_raised = value.parse().is_ok_and(|new: i32| new > Settings::of(before, old).min_insync_replicas);
            commands[usize::from(is_raised)] += &match &resource {
                Some(name) => format!("edit '{name}' spec.config.{key}={value}\n"),
                None => format!("alter '{}' {key}={value}\n", old.name.replace('\'', "")),
            };
        }
    }
    if moves.is_empty() && commands.iter().all(String::is_empty) {
        return Vec::new();
    }
    let steps = kept.iter().flat_map(|nth| &proposal.topics[*nth].by_hand);
    let steps = IndexSet::<&String>::from_iter(proposal.by_hand.iter().chain(steps));
    let by_hand: String = steps.iter().map(|step| format!("# Before you run it, {step}.\n")).collect();
    let [first, last] = commands;
    let script =
        include_str!("fixes.sh").replace("#BY_HAND\n", &by_hand).replace("#FIRST\n", &first).replace("#LAST\n", &last);
    let script = script.replace("#HEALTHY\n", if super::text::degraded(before).is_some() { "healthy\n" } else { "" });
    let script = script.replace("#MOVE\n", if moves.is_empty() { "" } else { "reassign\n" });
    let plan = format!("{{\"version\": 1, \"partitions\": [\n{}\n]}}\n", moves.join(",\n"));
    [("fixes.sh".to_owned(), script)]
        .into_iter()
        .chain((!moves.is_empty()).then(|| ("reassignment.json".to_owned(), plan)))
        .collect()
}
