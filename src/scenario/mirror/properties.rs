//! Reads one flow from a user's `mm2.properties` (`MirrorMakerConfig`) or Strimzi's resource, and
//! writes an `mm2.properties` for a command.

use std::collections::BTreeMap;

use faultline_config::mirror::{IDENTITY_POLICY, MirrorConfig};

use super::{Mirror, strimzi};
use crate::FileKind;
use crate::diagnostics::Diagnostics;
use crate::settings::{self, Property};
use crate::table::Section;

/// The names that properties also had before Kafka 4.0 (KIP-629).
const FORMER_NAMES: [(&str, &str); 3] = [
    ("topics.exclude", "topics.blacklist"),
    ("groups.exclude", "groups.blacklist"),
    ("config.properties.exclude", "config.properties.blacklist"),
];

/// The ends of the keys that decide what reaches the target, each with the only value that is
/// simulated. A note is not enough for them, because the run would pass where MirrorMaker loses
/// records.
const SELECTING: [(&str, &str); 10] = [
    ("key.converter", "org.apache.kafka.connect.converters.ByteArrayConverter"),
    ("value.converter", "org.apache.kafka.connect.converters.ByteArrayConverter"),
    ("producer.acks", "all"),
    ("producer.override.acks", "all"),
    ("consumer.auto.offset.reset", "earliest"),
    ("emit.offset-syncs.enabled", "true"),
    ("errors.tolerance", "none"),
    ("transforms", ""),
    ("topic.filter.class", "org.apache.kafka.connect.mirror.DefaultTopicFilter"),
    ("group.filter.class", "org.apache.kafka.connect.mirror.DefaultGroupFilter"),
];

impl Mirror {
    /// The `mm2.properties` of this flow, for these values of `bootstrap.servers`. Like the
    /// simulated mirror, it has no heartbeats, and one partition in each of its own topics.
    pub fn properties_file(&self, source_servers: &str, target_servers: &str) -> String {
        let MirrorConfig { source, target, positions_replication_factor: replicas, .. } =
            self.config();
        let mut lines = vec![
            format!("clusters={source},{target}"),
            format!("{source}.bootstrap.servers={source_servers}"),
            format!("{target}.bootstrap.servers={target_servers}"),
            format!("{source}->{target}.enabled=true"),
            "emit.heartbeats.enabled=false".to_owned(),
        ];
        lines.extend(["offset", "status"].map(|topic| format!("{topic}.storage.partitions=1")));
        let others = ["config.storage", "status.storage", "heartbeats.topic"];
        lines.extend(others.map(|topic| format!("{topic}.replication.factor={replicas}")));

        for (key, value) in &self.settings {
            let value = value.replace('\\', r"\\").replace('\n', " ");
            if let Some(key) = spellings(key, &source, &target).last() {
                lines.push(format!("{key}={value}"));
            }
        }
        lines.join("\n") + "\n"
    }
}

/// Returns the modelled properties of the flow. A note names every other key.
pub fn read(
    section: &Section<'_>,
    source: &str,
    target: &str,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<String, String> {
    let Some(name) = section.text("properties", diagnostics) else { return BTreeMap::new() };
    let kind = FileKind::of_settings(name.value.as_ref());
    let Some(text) = crate::properties::text_of(&name, kind, diagnostics) else {
        return BTreeMap::new();
    };
    match flow(&text, source, target) {
        Ok((settings, others)) => {
            if !others.is_empty() {
                let note = format!("{}: not simulated: {}", name.value, others.join(", "));
                diagnostics.notes.push(note);
            }
            settings
        }
        Err(why) => {
            diagnostics.add(&name.span, format!("{}: {why}", name.value));
            BTreeMap::new()
        }
    }
}

/// Returns the modelled properties of one flow, and the other keys of the file. The error is a
/// message for the user.
fn flow(
    text: &str,
    source: &str,
    target: &str,
) -> Result<(BTreeMap<String, String>, Vec<String>), String> {
    let entries = if strimzi::is_resource(text) {
        strimzi::entries(text, source, target)
    } else {
        settings::parse(text)
    };
    let entries = entries.map_err(|refusal| refusal.to_string())?;

    let switch = format!("{source}->{target}.enabled");
    if !is_enabled(&entries, &switch) {
        return Err(format!(
            "it lacks `{switch} = true`. The names of [cluster] and [remote] must be its aliases"
        ));
    }

    let mut settings = BTreeMap::new();
    let mut used = vec!["clusters".to_owned(), switch];
    for (key, _) in faultline_config::mirror::PROPERTIES {
        let former = FORMER_NAMES.iter().filter(|(name, _)| name == key).map(|(_, former)| former);
        let spellings =
            Vec::from_iter(former.chain([key]).flat_map(|name| spellings(name, source, target)));
        if let Some(value) = value_of(&entries, &spellings) {
            settings.insert((*key).to_owned(), value);
        }
        used.extend(spellings);
    }

    // `DefaultReplicationPolicy.formatRemoteTopic` puts the alias and the separator before the name
    // of a topic. Before `IdentityReplicationPolicy` existed, people left both empty.
    let alias = value_of(&entries, &spellings("source.cluster.alias", source, target));
    let separator = settings.get("replication.policy.separator");
    if alias.as_deref() == Some("") && separator.is_some_and(String::is_empty) {
        settings.remove("replication.policy.separator");
        settings.insert("replication.policy.class".to_owned(), IDENTITY_POLICY.to_owned());
        used.extend(spellings("source.cluster.alias", source, target));
    }

    let config = MirrorConfig::new(source, target, &settings).map_err(|error| error.to_string())?;
    let copy = config.copy_of("topic");
    if copy != "topic" && alias.is_some_and(|alias| alias != source) {
        return Err(format!(
            "`source.cluster.alias` gives the copies another prefix than the name of [cluster], \
             which is not simulated. Remove it for `{copy}`, or keep the names with \
             `replication.policy.class={IDENTITY_POLICY}`"
        ));
    }

    let back = format!("{target}->{source}.enabled");
    if copy == "topic" && is_enabled(&entries, &back) {
        return Err(format!(
            "with `{back}` and without a prefix, a topic of both flows is copied in a \
             circle forever. Only one flow is simulated: remove that key if the flows share no \
             topic"
        ));
    }
    check_selecting(&entries, source, target)?;

    let others = entries.into_iter().map(|Property { key, .. }| key);
    let others = others.filter(|key| !used.contains(key) && !key.ends_with(".bootstrap.servers"));
    Ok((settings, others.map(|key| with_hint(key, source, target)).collect()))
}

fn is_enabled(entries: &[Property], key: &str) -> bool {
    entries.iter().any(|entry| entry.key == key && entry.value.eq_ignore_ascii_case("true"))
}

/// Returns the value of the last of these spellings that the file has.
fn value_of(entries: &[Property], spellings: &[String]) -> Option<String> {
    let set = spellings
        .iter()
        .rev()
        .find_map(|spelling| entries.iter().find(|entry| entry.key == *spelling));
    set.map(|entry| entry.value.clone())
}

/// Rejects a key of [`SELECTING`] whose value is not the simulated one.
fn check_selecting(entries: &[Property], source: &str, target: &str) -> Result<(), String> {
    let is_of_flow = |key: &str| {
        if key.contains("->") {
            key.starts_with(&format!("{source}->{target}."))
        } else {
            !key.starts_with(&format!("{target}.consumer."))
                && !key.starts_with(&format!("{source}.producer."))
        }
    };

    for Property { line, key, value } in entries.iter().filter(|entry| is_of_flow(&entry.key)) {
        let value = if value == "-1" { "all" } else { value };
        let is_unsupported = SELECTING
            .iter()
            .any(|(end, simulated)| key.ends_with(end) && !value.eq_ignore_ascii_case(simulated));
        if is_unsupported {
            return Err(format!(
                "line {line}: `{key}={value}` can change what reaches the target, and is not \
                 simulated. Remove it to see what happens without it"
            ));
        }
    }
    Ok(())
}

/// Adds the right spelling to a modelled key that is unused because it has the wrong prefix.
fn with_hint(key: String, source: &str, target: &str) -> String {
    let name = key.strip_prefix(&format!("{source}->{target}.")).unwrap_or(&key);
    if super::is_modelled(name) {
        format!("{key} (write `{}`)", spellings(name, source, target)[0])
    } else {
        key
    }
}

/// The keys that set a property. A later one overrides an earlier one. The consumer belongs to the
/// source and the worker to the target, and the worker takes only a few keys without a prefix
/// (`MirrorMakerConfig.workerConfig`).
fn spellings(key: &str, source: &str, target: &str) -> Vec<String> {
    match key {
        "consumer.isolation.level" => vec![format!("{source}.{key}")],
        "offset.flush.interval.ms" | "exactly.once.source.support" => {
            vec![format!("{target}.{key}")]
        }
        "producer.max.request.size" => {
            vec![
                format!("{target}.{key}"),
                format!("{source}->{target}.producer.override.max.request.size"),
            ]
        }
        "offset.storage.replication.factor" => vec![format!("{target}.{key}"), key.to_owned()],
        _ => vec![key.to_owned(), format!("{source}->{target}.{key}")],
    }
}
