//! What an answer does not cover. All of it follows from the origins in the inventory, and from
//! what a scenario omits.

use faultline_inventory::{INTERNAL, Inventory, Known, Node, Origin, State, Topic};
use itertools::Itertools as _;

use super::classes::{self, MIN_ISR, SIMULATED_KEYS};
use super::scenario::{LAG_MS, outage_s};
use super::words::{Text, period, say, some};

/// Chooses the topics that a statement is about.
pub type Chosen<'a> = &'a dyn Fn(&Topic) -> bool;

/// Whether a topic is only Kafka's default for an internal topic. It is shown, and counts for
/// nothing.
pub fn is_guess(topic: &Topic) -> bool {
    topic.is_internal() && topic.is_wholly_assumed()
}

/// The name of a topic, with a mark if no input has it.
pub fn name(topic: &Topic) -> Text {
    if topic.is_assumed() {
        say!("assumed-name", name = topic.name)
    } else {
        Text::verbatim(&topic.name)
    }
}

pub fn voters(cluster: &Inventory) -> Text {
    say!("voters", has_zookeeper = cluster.has_zookeeper)
}

/// Says why nothing is certain about the loss of a zone, and what to give.
pub fn zones(cluster: &Inventory) -> Option<Text> {
    let is_unplaced = |node: &&Node| !node.rack.as_ref().is_some_and(Known::is_read);
    let has_brokers = cluster.brokers.iter().any(|broker| is_unplaced(&broker));
    let nodes = cluster.machines().filter(|node| has_brokers || is_unplaced(node));
    let option = nodes.map(|node| format!("{}=ZONE", node.id)).join(",");
    if has_brokers {
        Some(say!("doubt-zones", option, are_assumed = !cluster.zones().is_empty()))
    } else if !option.is_empty() {
        Some(say!("doubt-voter-zones", option, voters = voters(cluster)))
    } else {
        no_rack(cluster).filter(|_| {
            cluster.topics.iter().any(|it| !it.is_internal() && it.partitions.is_assumed())
        })
    }
}

pub fn no_rack(cluster: &Inventory) -> Option<Text> {
    cluster.ignores_zones().then(|| say!("doubt-no-rack", key = super::fixes::rack_key(cluster)))
}

/// Says why the chosen topics may be less safe today than they were assessed. No rule on them
/// passes then.
pub fn inputs(cluster: &Inventory, is_chosen: Chosen<'_>) -> Vec<Text> {
    let with = |is_so: Chosen<'_>| {
        some(cluster.topics.iter().filter(|it| is_chosen(it) && is_so(it)).map(name), 3)
    };
    let is_hidden = |topic: &Topic| {
        topic.partitions.is_read() && cluster.origin_of(topic, MIN_ISR) != Origin::Read
    };
    let doubts = [
        cluster.is_quorum_silent.then(|| say!("quorum-silent")),
        with(&|topic| topic.has_drifted).map(|names| say!("doubt-drift", names)),
        with(&|topic| is_hidden(topic) || is_guess(topic))
            .map(|names| say!("doubt-settings", names)),
        with(&|it| !it.is_internal() && cluster.producers_of(&it.name).may_have_old_acks)
            .map(|_| say!("doubt-old-acks")),
    ];
    doubts.into_iter().flatten().collect()
}

/// Names the topics that may delete a record while an incident keeps consumers from it.
pub fn short_retention(cluster: &Inventory, is_chosen: Chosen<'_>) -> Option<Text> {
    let outage_ms = outage_s(cluster) * 1_000;
    let short = cluster.topics.iter().filter(|topic| is_chosen(topic)).filter_map(|topic| {
        let log = classes::log_config(cluster, topic);
        let ms = u64::try_from(log.retention_ms)
            .ok()
            .filter(|ms| log.cleanup_policy.deletes() && *ms < outage_ms)?;
        Some((name(topic), ms))
    });
    let (names, times): (Vec<_>, Vec<_>) = short.unzip();
    Some(say!(
        "doubt-retention",
        names = some(names, 3)?,
        least = period(*times.iter().min()?),
        outage = period(outage_ms)
    ))
}

pub fn ephemeral_voters(cluster: &Inventory) -> Option<Text> {
    cluster
        .controllers
        .iter()
        .any(|it| it.is_ephemeral)
        .then(|| say!("doubt-ephemeral-voters", voters = voters(cluster)))
}

/// Names the assumptions that can change a verdict on the chosen topics.
pub fn decisive(cluster: &Inventory, is_chosen: Chosen<'_>) -> Option<Text> {
    let any =
        |is_so: Chosen<'_>| cluster.topics.iter().any(|topic| is_chosen(topic) && is_so(topic));
    let has_assumed_ids = cluster.brokers.iter().any(|broker| broker.origin == Origin::Assumed);
    let parts = [
        ("release", cluster.kafka.is_assumed()),
        ("brokers", cluster.brokers.is_assumed()),
        ("ids", has_assumed_ids && !cluster.brokers.is_assumed()),
        ("controllers", !cluster.controllers.is_read()),
        ("states", cluster.machines().any(|node| node.origin == Origin::Read && node.is_unseen())),
        ("settings", cluster.config.is_assumed()),
        ("placement", any(&|topic| topic.partitions.is_assumed())),
        (
            "acks",
            any(&|topic| {
                !topic.is_internal() && cluster.producers_of(&topic.name).producer.is_assumed()
            }),
        ),
    ];
    let parts = parts
        .into_iter()
        .filter(|(_, is_assumed)| *is_assumed)
        .map(|(part, _)| say!("assumed-part", part));
    Some(say!("assumes", parts = some(parts, usize::MAX)?))
}

/// One sentence for each value that no input gave, and then the assumptions of the simulation
/// itself.
pub fn assumptions(cluster: &Inventory) -> Vec<Text> {
    let nodes = |is_so: &dyn Fn(&Node) -> bool| {
        some(cluster.machines().filter(|it| is_so(it)).map(|it| it.id), 9)
    };
    let topics = |is_so: Chosen<'_>| {
        some(cluster.topics.iter().filter(|it| is_so(it)).map(|it| &it.name), 3)
    };
    let is_left_out = |name: &&str| {
        !cluster.impossible_topics.contains(name)
            && cluster.topics.iter().all(|it| it.name != *name)
    };
    let new = cluster.topics.iter().find(|topic| topic.is_assumed() && !topic.is_internal());
    let controllers = Vec::from_iter(cluster.controllers.iter().map(|voter| voter.id));
    let of_cluster = [
        cluster.kafka.is_assumed().then(|| say!("assumed-release", release = *cluster.kafka)),
        (!cluster.brokers.is_read()).then(|| {
            say!("assumed-brokers", origin = cluster.brokers.origin, number = cluster.brokers.len())
        }),
        (!cluster.controllers.is_read())
            .then(|| say!("assumed-controllers", names = controllers, voters = voters(cluster))),
        nodes(&|it| {
            it.origin == Origin::Assumed
                && cluster.brokers.is_read()
                && cluster.broker(it.id).is_some()
        })
        .map(|names| say!("assumed-ids", names)),
        nodes(&Node::is_unseen).map(|names| say!("assumed-up", names)),
        nodes(&|it| it.state == Known::assumed(State::Down))
            .map(|names| say!("assumed-down", names)),
        nodes(&|it| it.rack.as_ref().is_some_and(Known::is_assumed))
            .map(|names| say!("assumed-zones", names)),
        cluster.config.is_assumed().then(|| say!("assumed-settings")),
        new.map(|topic| {
            say!("assumed-topic", factor = topic.replication_factor(), origin = topic.config.origin)
        }),
        topics(&|it| it.is_assumed() && it.is_internal())
            .map(|names| say!("assumed-internal", names)),
        some(INTERNAL.map(|(name, _)| name).into_iter().filter(is_left_out), 2)
            .map(|names| say!("assumed-absent", names)),
        topics(&|it| it.partitions.is_assumed())
            .map(|names| say!("assumed-placement", names, is_blind = cluster.ignores_zones())),
        cluster
            .consumer
            .is_assumed()
            .then(|| say!("assumed-consumer", library = cluster.client().name)),
    ];
    let teams = cluster.teams.iter().map(|team| (Some(&team.file), &team.producers));
    let of_producers = [(None, cluster)].into_iter().chain(teams).flat_map(|(file, of)| {
        let (library, setting) = (of.client().name, of.client().spell("acks", super::acks(of)));
        [
            of.producer.is_assumed().then(|| say!("assumed-acks", file, library, setting)),
            of.client
                .as_ref()
                .filter(|it| it.is_assumed())
                .map(|_| say!("assumed-library", file, library)),
        ]
    });
    of_cluster
        .into_iter()
        .chain(of_producers)
        .flatten()
        .chain([say!("assumed-model", lag = LAG_MS)])
        .collect()
}

/// One sentence for each part of the inventory that the simulation replaces.
pub fn overrides(cluster: &Inventory) -> Vec<Text> {
    let keys = cluster
        .topics
        .iter()
        .filter(|topic| !topic.is_assumed())
        .flat_map(|topic| topic.config.keys());
    let keys = keys.filter(|key| !SIMULATED_KEYS.contains(&key.as_str())).sorted().dedup();
    let producers = || cluster.teams.iter().map(|team| &team.producers).chain([cluster]);
    let overrides = [
        Some(say!("override-retention")),
        short_retention(cluster, &|_| true),
        some(keys, usize::MAX).map(|keys| say!("override-keys", keys)),
        producers()
            .any(|it| it.producer.contains_key("transactional.id"))
            .then(|| say!("override-transactions")),
        cluster.has_zookeeper.then(|| say!("override-zookeeper")),
        ephemeral_voters(cluster),
    ];
    overrides.into_iter().flatten().collect()
}
