//! Requests of an administrator to a running cluster. This file reads and simplifies them, and the
//! runner sends them. To add one, add a variant of [`AdminAction`] and a row of `actions!`, and
//! follow the compiler.

use std::collections::BTreeMap;

use faultline_config::Scope;
use faultline_config::features::{
    ELR_VERSION, KRAFT_VERSION, METADATA_VERSION, TRANSACTION_VERSION,
};
use faultline_protocol::TopicPartition;
use itertools::Itertools as _;

use super::{Action, ActionSyntax, Names, ReadAction, checked};
use crate::catalogue::PARTITIONS_MAX;
use crate::diagnostics::Diagnostics;
use crate::draft::{changes, replication_factor, to_map};
use crate::expression;
use crate::model::{Fault, Target, Topic, Variant};
use crate::table::{Section, Text};

/// A request that an admin client sends. The `target` in the file is the subject of the request.
#[derive(Clone, Debug, PartialEq)]
pub enum AdminAction {
    /// Moves leadership of every partition of a topic (or of one partition) to its preferred
    /// replica.
    ElectPreferred { of: String },
    /// CreatePartitions (KIP-195) raises the topic's number of partitions to `count`.
    CreatePartitions { topic: String, count: i32 },
    /// DeleteRecords (KIP-107) deletes the records of a topic or partition below `before`, or below
    /// the high watermark.
    DeleteRecords { of: String, before: Option<u64> },
    /// OffsetCommit without a member id moves a group to an offset, or to the nearer end of each
    /// log (KIP-122).
    ResetOffsets { of: String, group: String, to: u64 },
    /// DeleteTopics deletes the topic with its records and committed offsets.
    DeleteTopic { topic: String },
    /// CreateTopics creates a deleted topic again. These values override those of its `[[topic]]`.
    CreateTopic { topic: String, partitions: Option<i32>, replication_factor: Option<i16> },
    /// AlterPartitionReassignments (KIP-455): a partition, or every partition of a topic, moves to
    /// these brokers.
    Reassign { of: String, replicas: Vec<u32> },
    /// AlterPartitionReassignments without replicas cancels a reassignment.
    CancelReassignment { of: String },
    /// IncrementalAlterConfigs (KIP-339) changes Kafka properties of a topic, or of all brokers if
    /// `topic` is `None`.
    AlterConfig { topic: Option<String>, config: BTreeMap<String, String> },
    /// AlterReplicaLogDirs (KIP-113): a broker moves its replicas of a topic or partition to the
    /// log directory with this number.
    MoveReplica { of: String, broker: u32, log_dir: u32 },
    /// UnregisterBroker removes the broker with this id.
    UnregisterBroker(u32),
    /// AddRaftVoter (KIP-853) adds the controller with this number, with its current disk.
    AddController(u32),
    /// RemoveRaftVoter removes the controller with this number.
    RemoveController(u32),
    /// UpdateFeatures (KIP-584) sets these features to these levels.
    Upgrade(BTreeMap<String, String>),
}

/// The `target` of [`AdminAction::AlterConfig`] that stands for all brokers.
const BROKERS: &str = "brokers";

/// The features that can change while a cluster runs.
const FEATURES: [&str; 4] = [METADATA_VERSION, KRAFT_VERSION, ELR_VERSION, TRANSACTION_VERSION];

actions! {
    AdminAction:
    /// leadership moves to the preferred replica; the target is a topic or a partition, "orders" or
    /// "orders-0"
    Self::ElectPreferred { .. } => "elect-preferred", ["target"], [];
    /// deletes the records of a topic or partition below the offset, or below the high watermark
    /// (`kafka-delete-records`). Not possible if the topic is only compacted
    Self::DeleteRecords { .. } => "delete-records", ["target"], ["before-offset"];
    /// moves a group's offsets in a topic or partition (`kafka-consumer-groups --reset-offsets`).
    /// The coordinator refuses that while the group has members
    Self::ResetOffsets { .. } => "reset-offsets", ["target", "group", "to-offset"], [];
    /// raises the number of partitions of a topic to `count` (`kafka-topics --alter`); clients
    /// learn of it with their next metadata (`metadata.max.age.ms`)
    Self::CreatePartitions { .. } => "create-partitions", ["target", "count"], [];
    /// deletes a topic (`kafka-topics --delete`). Clients that still use it create it again at
    /// once, with the brokers' defaults, unless `auto.create.topics.enable` is false. Not for
    /// topics that transactions use
    Self::DeleteTopic { .. } => "delete-topic", ["target"], [];
    /// creates a deleted topic again (`kafka-topics --create`), with the settings of its
    /// `[[topic]]` except those given here. `auto.create.topics.enable` must be false. Reports call
    /// its partitions `orders#2-0`
    Self::CreateTopic { .. } => "create-topic", ["target"], ["partitions", "replication-factor"];
    /// a topic or partition moves to these brokers (`kafka-reassign-partitions --execute`). The old
    /// replicas go once all new ones are in sync. With a `group`, the target can also be
    /// `__consumer_offsets`
    Self::Reassign { .. } => "reassign", ["target", "replicas"], [];
    /// what moves goes back to where it was (`kafka-reassign-partitions --cancel`)
    Self::CancelReassignment { .. } => "cancel-reassignment", ["target"], [];
    /// changes settings at run time (`kafka-configs --alter`); the target is a topic, or "brokers"
    /// for the default of all brokers
    Self::AlterConfig { .. } => "alter-config", ["target", "config"], [];
    /// a broker moves its replicas of a topic or partition to another of its `log-dirs` (KIP-113)
    Self::MoveReplica { .. } => "move-replica", ["target", "broker", "log-dir"], [];
    /// removes a broker such as `broker(3)` from the cluster (`kafka-cluster unregister`). It
    /// registers again at its next start
    Self::UnregisterBroker(_) => "unregister-broker", ["target"], [];
    /// an observer such as `controller(4)` becomes a voter (`kafka-metadata-quorum
    /// add-controller`); needs `kraft.version` 1. The administrator retries for a minute
    Self::AddController(_) => "add-controller", ["target"], [];
    /// a voter becomes an observer (`kafka-metadata-quorum remove-controller`). After
    /// `disk-replace`, remove a controller and add it again
    Self::RemoveController(_) => "remove-controller", ["target"], [];
    /// raises `metadata.version`, `kraft.version`, `transaction.version` or
    /// `eligible.leader.replicas.version` (`kafka-features upgrade`)
    Self::Upgrade(_) => "upgrade", ["config"], [];
}

/// Reads the request that `what` names, with its text for reports.
pub(super) fn read(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<ReadAction> {
    let (action, text) = match what.value.as_str() {
        "elect-preferred" => {
            let of = topic_or_partition(section, what, names, diagnostics)?;
            (AdminAction::ElectPreferred { of: of.clone() }, of)
        }
        "delete-records" => {
            let before = section.optional(Section::whole, "before-offset", diagnostics);
            let of = topic_or_partition(section, what, names, diagnostics)?;
            let before = before?.map(|before| before.value.unsigned_abs());
            let text = before.map_or(of.clone(), |offset| format!("{of} before {offset}"));
            (AdminAction::DeleteRecords { of, before }, text)
        }
        "create-partitions" => {
            section.require("count", "6", diagnostics);
            let count = section.integer("count", 1..=PARTITIONS_MAX, diagnostics);
            let topic = topic(section, what, names, diagnostics)?;
            let count = count?.value as i32;
            let text = format!("{topic} to {count}");
            (AdminAction::CreatePartitions { topic, count }, text)
        }
        "delete-topic" => {
            let topic = topic(section, what, names, diagnostics)?;
            (AdminAction::DeleteTopic { topic: topic.clone() }, topic)
        }
        "create-topic" => create_topic(section, what, names, diagnostics)?,
        "reassign" => {
            let replicas = replicas(section, names, diagnostics);
            let of = topic_or_partition(section, what, names, diagnostics)?;
            let replicas = replicas?;
            let text = format!("{of} to brokers {}", list(&replicas));
            (AdminAction::Reassign { of, replicas }, text)
        }
        "cancel-reassignment" => {
            let of = topic_or_partition(section, what, names, diagnostics)?;
            (AdminAction::CancelReassignment { of: of.clone() }, of)
        }
        "alter-config" => alter_config(section, what, names, diagnostics)?,
        "reset-offsets" => reset_offsets(section, what, names, diagnostics)?,
        "move-replica" => move_replica(section, what, names, diagnostics)?,
        "unregister-broker" | "add-controller" | "remove-controller" => {
            of_node(section, what, names, diagnostics)?
        }
        "upgrade" => upgrade(section, diagnostics)?,
        other => unreachable!("`{other}` is no entry of this family"),
    };
    Some((Action::Admin(action), None, text))
}

fn create_topic(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(AdminAction, String)> {
    let partitions = section.optional(Section::whole, "partitions", diagnostics);
    let brokers = names.draft.cluster.brokers;
    let factor = |section: &Section<'_>, _: &str, diagnostics: &mut Diagnostics| {
        replication_factor(section, brokers, diagnostics)
    };
    let replication_factor = section.optional(factor, "replication-factor", diagnostics);
    let topic = topic(section, what, names, diagnostics)?;
    let partitions = partitions?.map(|count| count.value as i32);
    let replication_factor = replication_factor?.map(|factor| factor.value);

    let mut text = topic.clone();
    if let Some(count) = partitions {
        text += &format!(", {count} partitions");
    }
    if let Some(factor) = replication_factor {
        text += &format!(", replication factor {factor}");
    }
    Some((AdminAction::CreateTopic { topic, partitions, replication_factor }, text))
}

fn alter_config(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(AdminAction, String)> {
    let is_of_brokers = section.is("target", BROKERS);
    let scope = if is_of_brokers { Scope::Broker } else { Scope::Topic };

    let config = changed_settings(section, scope, diagnostics);
    let topic = if is_of_brokers { None } else { Some(topic(section, what, names, diagnostics)?) };
    let config = config?;

    let pairs: String = config.iter().map(|(key, value)| format!(" {key}={value}")).collect();
    let text = format!("{}{pairs}", topic.as_deref().unwrap_or(BROKERS));
    Some((AdminAction::AlterConfig { topic, config }, text))
}

/// Reads the `config` of `alter-config`, which needs at least one setting.
fn changed_settings(
    section: &Section<'_>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Option<BTreeMap<String, String>> {
    const EXAMPLE: &str = "{ \"min.insync.replicas\" = 2 }";

    let before = diagnostics.len();
    section.require("config", EXAMPLE, diagnostics);
    let settings = changes(section, scope, diagnostics);
    if diagnostics.len() > before {
        return None;
    }

    if settings.is_empty() {
        diagnostics
            .add(&section.span_of("config"), "`config` has no setting to change")
            .help(format!("for example `config = {EXAMPLE}`"));
        return None;
    }
    Some(to_map(&settings))
}

fn reset_offsets(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(AdminAction, String)> {
    section.require("to-offset", "\"earliest\"", diagnostics);
    let to = match section.text("to-offset", &mut Diagnostics::default()) {
        None => section.integer("to-offset", 0..=i64::MAX, diagnostics).map(|offset| offset.value),
        Some(word) if word.value == "earliest" => Some(0),
        Some(word) if word.value == "latest" => Some(i64::MAX),
        Some(word) => {
            diagnostics.add(&word.span, "`to-offset` must be a number, \"earliest\" or \"latest\"");
            None
        }
    };

    let group = section.needed_text("group", "billing", diagnostics);
    let of = topic_or_partition(section, what, names, diagnostics)?;
    let group = group?.value;
    let to = to?;

    let place = match to {
        0 => "earliest".to_owned(),
        i64::MAX => "latest".to_owned(),
        offset => offset.to_string(),
    };
    let text = format!("{of} of group {group} to {place}");
    Some((AdminAction::ResetOffsets { of, group, to: to.unsigned_abs() }, text))
}

fn move_replica(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(AdminAction, String)> {
    let cluster = &names.draft.cluster;
    if cluster.log_dirs.len() == 1 {
        diagnostics
            .add(&what.span, "the brokers have only one log directory")
            .help("set `log-dirs = 2` in [cluster]");
        return None;
    }

    let mut required_number = |key: &str, max: u32| {
        section.require(key, &max.to_string(), diagnostics);
        section.integer(key, 1..=max.into(), diagnostics).map(|number| number.value as u32)
    };
    let broker = required_number("broker", cluster.brokers);
    let log_dir = required_number("log-dir", cluster.log_dirs.len() as u32);

    let of = topic_or_partition(section, what, names, diagnostics)?;
    let broker = broker?;
    let log_dir = log_dir?;
    let text = format!("{of} to data-{log_dir} of broker {broker}");
    Some((AdminAction::MoveReplica { of, broker, log_dir }, text))
}

/// Reads a request whose target is one broker or one controller.
fn of_node(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<(AdminAction, String)> {
    let role = if what.value.ends_with("broker") { "broker" } else { "controller" };
    let text = section.needed_text("target", &format!("{role}(3)"), diagnostics)?;
    let action = match (what.value.as_str(), text.read(expression::target, diagnostics)?.value) {
        ("unregister-broker", Target::Broker(n)) => {
            names.broker(n).map(|()| AdminAction::UnregisterBroker(n))
        }
        ("add-controller", Target::ControllerNode(n)) => {
            names.controller(n).map(|()| AdminAction::AddController(n))
        }
        ("remove-controller", Target::ControllerNode(n)) => {
            names.controller(n).map(|()| AdminAction::RemoveController(n))
        }
        (what, _) => Err((
            format!("`{what}` is for one {role}, by its number"),
            Some(format!("for example `{role}(3)`")),
        )),
    };
    Some((checked(action, &text.span, diagnostics)?, text.value))
}

fn upgrade(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<(AdminAction, String)> {
    let before = diagnostics.len();
    let settings = changes(section, Scope::Broker, diagnostics);
    if settings.is_empty() && diagnostics.len() == before {
        section.missing("config", "config = { \"metadata.version\" = \"4.4-IV2\" }", diagnostics);
    }

    let keys = settings.iter().map(|setting| &setting.key);
    for key in keys.filter(|key| !FEATURES.contains(&key.value.as_str())) {
        diagnostics
            .add(&key.span, format!("`{}` cannot be upgraded", key.value))
            .help(format!("these can: {}", FEATURES.join(", ")));
    }

    if diagnostics.len() > before {
        return None;
    }

    let levels = to_map(&settings);
    let text = levels.iter().map(|(key, value)| format!("{key}={value}")).join(" ");
    Some((AdminAction::Upgrade(levels), text))
}

/// Runs the checks that need the resolved configuration of a variant.
pub(crate) fn check(
    action: &AdminAction,
    variant: &Variant,
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) {
    match action {
        AdminAction::ResetOffsets { group, .. } if variant.sharing(group).is_some() => {
            let message =
                format!("`{group}` is a share group, whose offsets a scenario cannot reset");
            diagnostics.add(&section.span, message);
        }
        AdminAction::ResetOffsets { group, .. } => {
            check_group(group, variant, section, diagnostics)
        }
        AdminAction::DeleteRecords { of, before: _ } => {
            check_deletable(of, variant, section, diagnostics)
        }
        // The controller never removes partitions (`ReplicationControlManager.createPartitions`).
        AdminAction::CreatePartitions { topic: name, count } => {
            let topic = variant.topics.iter().find(|topic| topic.name == *name);
            if let Some(topic) = topic.filter(|topic| topic.partitions >= *count) {
                let message = format!("topic `{name}` has {} partitions already", topic.partitions);
                diagnostics
                    .add(&section.span_of("count"), message)
                    .help("`count` says how many there shall be in all");
            }
        }
        AdminAction::DeleteTopic { topic } => {
            if variant.workloads.iter().any(|workload| workload.uses_in_transactions(topic)) {
                let message =
                    format!("`{topic}` is used in transactions, and cannot be deleted here");
                diagnostics
                    .add(&section.span_of("target"), message)
                    .help("use clients without transactions");
            }
        }
        AdminAction::CreateTopic { topic, .. } => {
            check_creatable(topic, variant, section, diagnostics)
        }
        AdminAction::ElectPreferred { .. }
        | AdminAction::Reassign { .. }
        | AdminAction::CancelReassignment { .. }
        | AdminAction::MoveReplica { .. }
        | AdminAction::UnregisterBroker(_)
        | AdminAction::Upgrade(_)
        | AdminAction::AlterConfig { .. } => {}
        AdminAction::AddController(_) | AdminAction::RemoveController(_) => {
            check_dynamic_quorum(variant, section, diagnostics);
        }
    }
}

/// Reports a group that no consumer belongs to.
fn check_group(
    group: &String,
    variant: &Variant,
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) {
    let members = variant.workloads.iter().filter_map(|workload| workload.membership());
    let groups: Vec<&String> = members.map(|member| &member.group).sorted().dedup().collect();

    // A command does not say to which group it belongs.
    if !groups.contains(&group) && !variant.has_command_workloads() {
        let found = diagnostics
            .add(&section.span_of("group"), format!("no consumer is in group `{group}`"));
        if !groups.is_empty() {
            found.help(format!("the groups are: {}", groups.iter().join(", ")));
        }
    }
}

/// A broker deletes no records of topics that are only compacted
/// (`Partition.deleteRecordsOnLeader`).
fn check_deletable(
    of: &str,
    variant: &Variant,
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) {
    let is_meant = |topic: &&Topic| {
        topic.name == *of
            || TopicPartition::parse(of).is_some_and(|p| p.topic.0.as_str() == topic.name)
    };
    let Some(topic) = variant.topics.iter().find(is_meant) else { return };

    if !topic.effective_config(&variant.cluster.config).log.cleanup_policy.deletes() {
        let message = format!(
            "topic `{}` is compacted, and its records are not deleted by offset",
            topic.name
        );
        let found = diagnostics.add(&section.span_of("target"), message);
        found.help("a broker refuses it unless the topic's `cleanup.policy` includes `delete`");
    }
}

/// A topic can only be created after its deletion, and only if clients do not create it first.
fn check_creatable(
    name: &str,
    variant: &Variant,
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) {
    let deletes = |fault: &Fault| match &fault.action {
        Action::Admin(AdminAction::DeleteTopic { topic }) => topic == name,
        _ => false,
    };
    if !variant.faults.iter().any(deletes) {
        let found = diagnostics
            .add(&section.span_of("target"), format!("topic `{name}` exists from the start"));
        found.help("`create-topic` is for a topic that a `delete-topic` has deleted");
    } else if variant.cluster.config.auto_create_topics_enable {
        let message =
            format!("clients create `{name}` before this fault does, with the brokers' defaults");
        let found = diagnostics.add(&section.span_of("target"), message);
        found.help("set `\"auto.create.topics.enable\" = false` in [cluster.config]");
    }
}

/// The voters can only change with `kraft.version` 1 (KIP-853).
fn check_dynamic_quorum(variant: &Variant, section: &Section<'_>, diagnostics: &mut Diagnostics) {
    let upgrades = |fault: &Fault| match &fault.action {
        Action::Admin(AdminAction::Upgrade(levels)) => levels.contains_key(KRAFT_VERSION),
        _ => false,
    };
    if variant.cluster.config.kraft_version == 0 && !variant.faults.iter().any(upgrades) {
        let found = diagnostics
            .add(&section.span_of("do"), "the voters cannot change with `kraft.version` 0");
        found.help("set `\"kraft.version\" = 1` in [cluster.config], or `upgrade` it first");
    }
}

impl AdminAction {
    /// Returns the value of `target`.
    pub(crate) fn target(&self) -> Option<String> {
        Some(match self {
            AdminAction::CreatePartitions { topic, .. }
            | AdminAction::DeleteTopic { topic }
            | AdminAction::CreateTopic { topic, .. } => topic.clone(),
            AdminAction::AlterConfig { topic, .. } => {
                topic.as_deref().unwrap_or(BROKERS).to_owned()
            }
            AdminAction::UnregisterBroker(number) => Target::Broker(*number).to_string(),
            AdminAction::AddController(number) | AdminAction::RemoveController(number) => {
                Target::ControllerNode(*number).to_string()
            }
            _ => self.partitions_of()?.to_owned(),
        })
    }

    /// The topic or partition whose partitions the request names.
    pub fn partitions_of(&self) -> Option<&str> {
        match self {
            AdminAction::ElectPreferred { of }
            | AdminAction::DeleteRecords { of, .. }
            | AdminAction::ResetOffsets { of, .. }
            | AdminAction::Reassign { of, .. }
            | AdminAction::MoveReplica { of, .. }
            | AdminAction::CancelReassignment { of } => Some(of),
            AdminAction::CreatePartitions { .. }
            | AdminAction::DeleteTopic { .. }
            | AdminAction::CreateTopic { .. }
            | AdminAction::UnregisterBroker(_)
            | AdminAction::AddController(_)
            | AdminAction::RemoveController(_)
            | AdminAction::Upgrade(_)
            | AdminAction::AlterConfig { .. } => None,
        }
    }

    /// Returns smaller actions for the shrinker to try.
    pub fn simpler(&self) -> Vec<AdminAction> {
        match self {
            AdminAction::AlterConfig { topic, config } if config.len() > 1 => {
                let without = |key: &String| {
                    let mut config = config.clone();
                    config.remove(key);
                    AdminAction::AlterConfig { topic: topic.clone(), config }
                };
                config.keys().map(without).collect()
            }
            AdminAction::CreateTopic { topic, partitions, replication_factor }
                if partitions.is_some() || replication_factor.is_some() =>
            {
                vec![AdminAction::CreateTopic {
                    topic: topic.clone(),
                    partitions: None,
                    replication_factor: None,
                }]
            }
            _ => Vec::new(),
        }
    }
}

/// Reads the broker ids of `replicas`, in their order.
fn replicas(
    section: &Section<'_>,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<u32>> {
    const EXPECTED: &str = "a list of broker ids";
    section.require("replicas", "[2, 3, 4]", diagnostics);

    let mut replicas = Vec::new();
    for value in section.array("replicas", EXPECTED, diagnostics)? {
        let span = value.span().unwrap_or_else(|| section.span_of("replicas"));
        let id = value.as_integer().and_then(|id| u32::try_from(id).ok());
        let id = match id {
            None => Err((
                "`replicas` takes broker ids".to_owned(),
                Some("for example `replicas = [2, 3, 4]`".to_owned()),
            )),
            Some(id) if replicas.contains(&id) => {
                Err((format!("broker {id} is there twice"), None))
            }
            Some(id) => names.broker(id).map(|()| id),
        };
        replicas.push(checked(id, &span, diagnostics)?);
    }

    if replicas.is_empty() {
        let found =
            diagnostics.add(&section.span_of("replicas"), "a partition needs a replica".to_owned());
        found.help("`cancel-reassignment` takes a move back");
        return None;
    }
    Some(replicas)
}

fn list(ids: &[u32]) -> String {
    ids.iter().map(u32::to_string).join(", ")
}

/// Reads the `target` of an action on a whole topic.
fn topic(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<String> {
    let topic = topic_or_partition(section, what, names, diagnostics)?;
    if names.draft.topic(&topic).is_some() {
        return Some(topic);
    }
    let message = format!("`{}` is for a topic, not for one of its partitions", what.value);
    diagnostics.add(&section.span_of("target"), message).help("for example `target = \"orders\"`");
    None
}

fn topic_or_partition(
    section: &Section<'_>,
    what: &Text,
    names: &Names<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<String> {
    let of = section.needed_text("target", "orders", diagnostics)?;
    if of.value.contains('(') {
        diagnostics
            .add(
                &of.span,
                format!("`{}` is for a topic or a partition, not for a machine", what.value),
            )
            .help("for example `target = \"orders\"` or `target = \"orders-0\"`");
        return None;
    }

    // The first member of a group creates this topic. It must also move before its brokers can be
    // removed.
    if of.value == "__consumer_offsets"
        && what.value == "reassign"
        && names.groups().next().is_some()
    {
        return Some(of.value);
    }
    checked(names.topic_or_partition(&of.value), &of.span, diagnostics)?;
    Some(of.value)
}
