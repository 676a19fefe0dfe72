//! Reads `[cluster]` and `[[topic]]`.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::{BrokerConfig, Scope};
use faultline_protocol::defect::Defects;

use super::quorum::{Nodes, nodes};
use super::{BrokerDraft, Draft, TopicDraft, element_text, settings};
use crate::catalogue::TOPIC;
use crate::diagnostics::Diagnostics;
use crate::model::Cluster;
use crate::table::{Section, Spanned, Text};
use crate::{expression, hardware, machines, properties, storage};

/// Reads `[cluster]` or `[remote]`. The keys that an axis may set are returned separately.
pub(crate) fn cluster(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> (Cluster, BrokerDraft) {
    let Nodes { brokers, controllers, observers, is_combined } = nodes(section, diagnostics);

    let log_dirs = section.whole("log-dirs", diagnostics).map(|n| n.value as u32);
    let log_dirs = match log_dirs.or_else(|| properties::log_dirs(section, diagnostics)) {
        None | Some(1) => vec!["data".to_owned()],
        Some(several) => (1..=several).map(|number| format!("data-{number}")).collect(),
    };

    let cluster = Cluster {
        name: section.text("name", diagnostics).map(|name| name.value),
        brokers,
        controllers,
        observers,
        is_combined,
        log_dirs,
        defects: Defects::NONE,
        release: None,
        config: BrokerConfig::default(),
        link: machines::link_keys(section, diagnostics).model(),
        links: Vec::new(),
        clocks: Vec::new(),
        event_cost: section
            .duration("event-cost", diagnostics)
            .map_or(Duration::ZERO, |cost| cost.value),
        disk: hardware::disk(section, diagnostics),
        disk_bytes: section.whole("disk-bytes", diagnostics).map(|size| size.value.unsigned_abs()),
        ephemeral: storage::read(section, (brokers, controllers), diagnostics),
        writeback: hardware::writeback(section, diagnostics),
        rack_latency: section
            .duration("rack-latency", diagnostics)
            .map_or(hardware::RACK_LATENCY, |own| own.value),
        racks: machines::racks(section, "racks", (brokers, "broker"), diagnostics),
        controller_racks: machines::racks(
            section,
            "controller-racks",
            (controllers, "controller"),
            diagnostics,
        ),
        client_racks: BTreeMap::new(),
        rack_aware: rack_aware(section, diagnostics),
    };
    let broker = BrokerDraft {
        config: settings(section, "[cluster.config]", Scope::Broker, diagnostics),
        defects: defects(section, diagnostics),
        kafka: section.parsed("kafka", expression::release, diagnostics),
        span: section.span.clone(),
    };
    (cluster, broker)
}

fn rack_aware(section: &Section<'_>, diagnostics: &mut Diagnostics) -> bool {
    let rack_aware = section.boolean("rack-aware", diagnostics);
    for key in ["rack-aware", "rack-latency", "controller-racks"] {
        if section.has(key) && !section.has("racks") {
            diagnostics.add(&section.span_of(key), format!("`{key}` goes with `racks`"));
        }
    }
    rack_aware.is_none_or(|rack_aware| rack_aware.value)
}

fn defects(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<Defects> {
    let named = section.array("defects", "a list of defects", diagnostics)?;
    let texts: Vec<_> = named
        .into_iter()
        .filter_map(|value| element_text(value, "a defect", section.file(), diagnostics))
        .collect();
    let read = texts.iter().filter_map(|text| text.read(expression::defects, diagnostics));
    Some(read.flat_map(|defects| defects.value.iter().collect::<Vec<_>>()).collect())
}

/// Reads the topics of one cluster. Also returns whether all have a name.
pub(crate) fn topics_of(
    sections: &[Section<'_>],
    brokers: u32,
    diagnostics: &mut Diagnostics,
) -> (Vec<TopicDraft>, bool) {
    let mut topics = Vec::<TopicDraft>::new();
    let mut are_complete = true;
    for section in sections {
        section.allow(&TOPIC.names(), diagnostics);
        let replicas = machines::placement(section, brokers, diagnostics);
        let replication_factor = match replicas.first() {
            Some(first) => {
                Some(Spanned { value: first.len() as i16, span: section.span_of("replicas") })
            }
            None if section.has("replicas") => None,
            None => replication_factor(section, brokers, diagnostics),
        };
        let partitions = section
            .whole("partitions", diagnostics)
            .map_or(replicas.len().max(1) as i32, |n| n.value as i32);
        let config = settings(section, "the topic's config", Scope::Topic, diagnostics);

        let Some(name) = section.needed_text("name", "orders", diagnostics) else {
            are_complete = false;
            continue;
        };
        check_name(&name, "topic name", diagnostics);
        if topics.iter().any(|topic| topic.name == name.value) {
            diagnostics.add(&name.span, format!("topic `{}` is declared twice", name.value));
            continue;
        }

        topics.push(TopicDraft {
            name: name.value,
            partitions,
            replication_factor,
            replicas,
            config,
        });
    }
    (topics, are_complete)
}

/// Adds the topics of the first cluster to the draft.
pub(super) fn topics(root: &Section<'_>, draft: &mut Draft, diagnostics: &mut Diagnostics) {
    let sections = root.tables("topic", diagnostics);
    (draft.topics, draft.topics_are_complete) =
        topics_of(&sections, draft.cluster.brokers, diagnostics);
    if sections.is_empty() {
        draft.topics_are_complete = false;
        if !root.has("topic") {
            diagnostics
                .add(&root.span, "the scenario has no topic")
                .help("add a [[topic]] with a name and a replication-factor");
        }
    }
}

/// Reads `replication-factor`, which is required and must not exceed the number of brokers.
pub(crate) fn replication_factor(
    section: &Section<'_>,
    brokers: u32,
    diagnostics: &mut Diagnostics,
) -> Option<Spanned<i16>> {
    section.require("replication-factor", "3", diagnostics);
    let factor = section.whole("replication-factor", diagnostics)?;
    if factor.value > i64::from(brokers) {
        let have = if brokers == 1 { "1 broker".to_owned() } else { format!("{brokers} brokers") };
        diagnostics
            .add(
                &factor.span,
                format!("a replication factor of {} needs {} brokers", factor.value, factor.value),
            )
            .label(format!("the cluster has {have}"))
            .help("lower it, or raise `brokers` in [cluster]");
        return None;
    }
    Some(Spanned { value: factor.value as i16, span: factor.span })
}

/// Applies the rules of Kafka's `Topic.validate`, which also hold for a `group.instance.id`.
pub(super) fn check_name(name: &Text, what: &str, diagnostics: &mut Diagnostics) {
    const LENGTH_MAX: usize = 249;
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let value = name.value.as_str();
    let is_reserved = ["", ".", ".."].contains(&value);
    if is_reserved || value.len() > LENGTH_MAX || !value.chars().all(legal) {
        diagnostics.add(&name.span, format!("`{value}` is not a legal {what}")).help(format!(
            "1 to {LENGTH_MAX} ASCII letters, digits, `.`, `_` and `-`, and not `.` or `..`"
        ));
    }
}
