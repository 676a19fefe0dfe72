//! Says where a setting of the servers takes effect on Kafka 4.4, and how it gets there.
//! `tests/suites/kafka/fixes` applies each command and each line to a real cluster.

use faultline_config::features::FEATURES;
use faultline_config::reference::{self, KeyResource};
use faultline_config::{Scope, canonical_name};
use faultline_scenario::escape::shell_word;
use faultline_verdict::Owner;

use crate::edit::Edit;

/// Only controllers read these keys (`ControllerServer.startup`).
const OF_CONTROLLERS: [&str; 4] = [
    "broker.session.timeout.ms",
    "auto.leader.rebalance.enable",
    "leader.imbalance.check.interval.seconds",
    "unclean.leader.election.interval.ms",
];

/// Brokers and controllers both read the keys that begin like this. A broker observes the quorum
/// (`KafkaRaftClient`). It also prefers its own defaults for a topic that a client creates
/// (`DefaultAutoTopicCreationManager`).
const OF_ALL_SERVERS: [&str; 4] =
    ["controller.quorum.", "metadata.", "default.replication.factor", "num.partitions"];

/// Who has to apply an edit of `[cluster]`.
pub(crate) fn owner(edit: &Edit) -> Owner {
    let key = canonical_name(Scope::Broker, &edit.key);
    let is_among = |starts: &[&str]| starts.iter().any(|start| key.starts_with(start));

    if !edit.is_property() {
        return if key.starts_with("controller") { Owner::Controllers } else { Owner::Brokers };
    }
    if FEATURES.iter().any(|(name, ..)| *name == key) {
        return Owner::Features;
    }

    // The cluster-wide default reaches all servers, and overrides their files. That matters for
    // `min.insync.replicas`, which a cluster with ELR has there from its first start
    // (`ActivationRecordsGenerator`). The throttles have no key for a file at all.
    if reference::find(KeyResource::Broker, key).is_none_or(|key| key.is_dynamic) {
        Owner::ClusterDefault
    } else if is_among(&OF_CONTROLLERS) {
        Owner::ControllerFiles
    } else if is_among(&OF_ALL_SERVERS) {
        Owner::ServerFiles
    } else {
        Owner::BrokerFiles
    }
}

/// The command with which an `owner` applies an edit, or the line for its file.
pub(crate) fn line(owner: &Owner, edit: &Edit) -> Option<String> {
    const SOURCE: &str = "--bootstrap-server \"$BOOTSTRAP\"";
    const ALL_BROKERS: &str = "brokers --entity-default";

    let Edit { key, value, .. } = edit;
    let of_brokers = canonical_name(Scope::Broker, key);
    let named = |kind: &str, name: &str| format!("{kind} --entity-name {}", shell_word(name));
    match owner {
        // This tool takes a regular expression, in which a dot would match other topics too.
        Owner::Topic { name } if key == "partitions" => Some(format!(
            "kafka-topics.sh {SOURCE} --alter --topic {} --partitions {value}",
            shell_word(&name.replace('.', "\\."))
        )),
        _ if !edit.is_property() => None,
        Owner::Topic { name } => Some(alter(SOURCE, &named("topics", name), key, value)),
        Owner::GroupOnBrokers { name } => Some(alter(SOURCE, &named("groups", name), key, value)),
        Owner::ClusterDefault => Some(alter(SOURCE, ALL_BROKERS, of_brokers, value)),
        Owner::TargetBrokers => {
            Some(alter("--bootstrap-server \"$TARGET\"", ALL_BROKERS, of_brokers, value))
        }
        Owner::Features => {
            Some(format!("kafka-features.sh {SOURCE} upgrade --feature {key}={value}"))
        }
        Owner::ServerFiles | Owner::ControllerFiles | Owner::BrokerFiles => {
            Some(format!("{of_brokers}={value}"))
        }
        Owner::Operator
        | Owner::Controllers
        | Owner::Brokers
        | Owner::Producers { .. }
        | Owner::Group { .. }
        | Owner::ProducerOfGroup { .. }
        | Owner::Consumers { .. }
        | Owner::Mirror => None,
    }
}

fn alter(cluster: &str, entity: &str, key: &str, value: &str) -> String {
    // Without brackets, a comma would begin the next setting.
    let setting =
        if value.contains(',') { format!("{key}=[{value}]") } else { format!("{key}={value}") };
    format!(
        "kafka-configs.sh {cluster} --alter --entity-type {entity} --add-config {}",
        shell_word(&setting)
    )
}
