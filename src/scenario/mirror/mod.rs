//! A second cluster (`[remote]`), and the MirrorMaker 2 that copies the first to it (`[mirror]`).

mod limits;
mod properties;
mod strimzi;
mod throughput;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use faultline_config::mirror::{BROKERS_DEFAULT, MirrorConfig, PROPERTIES};
use faultline_world::sim::LinkModel;
pub(super) use limits::{check, check_name};

use crate::diagnostics::Diagnostics;
use crate::table::{Section, scalar};
use crate::{
    Axis, Cluster, Command, Link, Target, Topic, Variant, catalogue, command, draft, resolve,
    topology,
};

/// The name of the mirror's machine.
pub const MIRROR: &str = "mirror";
/// The prefix of an axis that sets a property of the mirror.
pub(super) const AXIS: &str = "mirror.";
/// The keys that only the first cluster has.
pub(super) const NOT_REMOTE: [&str; 5] = ["combined", "observers", "storage", "defects", "kafka"];

/// A MirrorMaker 2 flow (KIP-382), with the cluster that it copies to.
#[derive(Clone, Debug, PartialEq)]
pub struct Mirror {
    pub source_name: String,
    pub target: Cluster,
    /// The topics that the file declares on the target.
    pub topics: Vec<Topic>,
    /// The additional one-way latency between the sites.
    pub latency: Duration,
    /// The properties that the file sets. They are checked.
    pub settings: BTreeMap<String, String>,
    /// The program that replaces the simulated mirror. Of its steps, a run records only the copies.
    pub command: Option<Command>,
}

/// The offsets from which groups continue after a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverOffsets {
    /// Those that the mirror has committed on the target, if any.
    Synced,
    Checkpoints,
    /// Those of the time this long before the failover.
    Timestamp(Duration),
}

impl FailoverOffsets {
    pub(super) const WORDS: &[(&str, Self)] = &[
        ("synced", Self::Synced),
        ("checkpoints", Self::Checkpoints),
        ("timestamp", Self::Timestamp(Duration::ZERO)),
    ];

    /// The value of `offsets`.
    pub fn word(self) -> &'static str {
        crate::vocabulary::name_in(Self::WORDS, &self).unwrap_or("timestamp")
    }

    pub(super) fn read(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<Self> {
        let offsets = section.word("offsets", Self::WORDS, diagnostics)?.unwrap_or(Self::Synced);
        if let Self::Timestamp(_) = offsets {
            return section.needed_duration("rewind", "30s", diagnostics).map(Self::Timestamp);
        }
        if section.has("rewind") {
            diagnostics
                .add(&section.span_of("rewind"), "`rewind` goes with `offsets = \"timestamp\"`");
        }
        Some(offsets)
    }
}

impl Variant {
    /// Says why a metric of `[expect]` means nothing in this variant, if so.
    pub fn wrong_metric(&self, name: &str) -> Option<String> {
        limits::wrong_metric(name, (None, None), self)
    }

    /// The failover of the schedule, if it has one.
    pub fn failover(&self) -> Option<FailoverOffsets> {
        self.faults.iter().find_map(|fault| fault.action.failover())
    }
}

impl Mirror {
    pub fn target_name(&self) -> &str {
        self.target.name.as_deref().expect("checked when the scenario was read")
    }

    pub fn config(&self) -> MirrorConfig {
        MirrorConfig::new(&self.source_name, self.target_name(), &self.settings)
            .expect("checked when it was read")
    }

    /// The value of a modelled property, which may be its default.
    pub fn property(&self, key: &str) -> Option<&str> {
        let (_, default) = PROPERTIES.iter().find(|(name, _)| *name == key)?;
        Some(self.settings.get(key).map_or(*default, String::as_str))
    }

    /// The name that a machine of the target has outside its cluster: `west/broker-1`.
    pub fn host(&self, machine: &str) -> String {
        format!("{}/{machine}", self.target_name())
    }

    /// The brokers and controllers of the target.
    pub fn servers(&self) -> Vec<String> {
        let brokers = (1..=self.target.brokers).map(|id| format!("broker-{id}"));
        brokers
            .chain(topology::controllers(self.target.controllers))
            .map(|machine| self.host(&machine))
            .collect()
    }

    /// The topics that the target has before the mirror starts. Producers that fail over keep the
    /// name of their topic, so the target has one like the source's, unless the file declares it or
    /// the copy has that name.
    pub fn first_topics(&self, source: &Variant, config: &MirrorConfig) -> Vec<Topic> {
        let is_needed = |topic: &&Topic| {
            source.failover().is_some()
                && config.copy_of(&topic.name) != topic.name
                && self.topics.iter().all(|own| own.name != topic.name)
        };
        let alike = source
            .topics
            .iter()
            .filter(is_needed)
            .map(|topic| Topic { replicas: Vec::new(), ..topic.clone() });
        self.topics.iter().cloned().chain(alike).collect()
    }

    /// The scenario as the target sees it, with the copies that the mirror will create.
    pub fn target_variant(&self, source: &Variant, config: &MirrorConfig) -> Variant {
        let mut topics = self.first_topics(source, config);
        for topic in source.topics.iter().filter(|topic| config.copies_topic(&topic.name)) {
            let name = config.copy_of(&topic.name);
            let replication_factor = replicas(config.replication_factor, &self.target);
            let mut copy =
                Topic { name, replication_factor, replicas: Vec::new(), ..topic.clone() };
            copy.config.retain(|key, _| config.copies_property(key));
            match topics.iter_mut().find(|own| own.name == copy.name) {
                Some(own) => own.config.extend(copy.config),
                None => topics.push(copy),
            }
        }
        Variant { topics, ..self.site(source) }
    }

    /// The machines of the target, as a variant without topics.
    pub fn site(&self, source: &Variant) -> Variant {
        let workloads =
            if source.failover().is_some() { source.workloads.clone() } else { Vec::new() };
        Variant {
            tolerance: None,
            is_calm: false,
            cluster: self.target.clone(),
            mirror: None,
            topics: Vec::new(),
            workloads,
            ..source.clone()
        }
    }

    /// The links within the target's site, and those between the mirror and the source.
    pub(super) fn links(&self, source: &Variant) -> BTreeMap<Link, LinkModel> {
        let site = self.site(source);
        let mut links = BTreeMap::new();
        let machines = topology::names(&Target::Machines, &site)
            .into_iter()
            .map(|machine| self.host(&machine));
        let machines = Vec::from_iter(machines.chain([MIRROR.to_owned()]));

        for from in &machines {
            links.extend(machines.iter().map(|to| ((from.clone(), to.clone()), self.target.link)));
        }
        for ((from, to), model) in topology::links(&site) {
            links.insert((self.host(&from), self.host(&to)), model);
        }

        let far = LinkModel {
            latency: source.cluster.link.latency.plus(self.latency),
            ..source.cluster.link
        };
        for broker in topology::names(&Target::Brokers, source) {
            links.insert((MIRROR.to_owned(), broker.clone()), far);
            links.insert((broker, MIRROR.to_owned()), far);
        }
        links
    }

    /// The mirror at one point of the matrix.
    pub(super) fn at(&self, point: &[(String, String)]) -> Mirror {
        let own = point
            .iter()
            .filter_map(|(axis, value)| Some((axis.strip_prefix(AXIS)?.to_owned(), value.clone())));
        Mirror { settings: self.settings.clone().into_iter().chain(own).collect(), ..self.clone() }
    }

    /// The mirror without what the axes set.
    pub(super) fn without(&self, axes: &[Axis]) -> Mirror {
        let mut mirror = self.clone();
        mirror
            .settings
            .retain(|key, _| axes.iter().all(|axis| axis.name.strip_prefix(AXIS) != Some(key)));
        mirror
    }
}

/// Reads `[remote]` and `[mirror]`, if the file has them.
pub(super) fn read(
    root: &Section<'_>,
    source: &Cluster,
    diagnostics: &mut Diagnostics,
) -> Option<Mirror> {
    if root.has("remote") != root.has("mirror") {
        let span = root.span_of(if root.has("remote") { "remote" } else { "mirror" });
        diagnostics
            .add(&span, "[remote] and [mirror] go together")
            .help("see `faultline help mirror.md`");
    }

    let remote = root.table("remote", "[remote]", diagnostics)?;
    let section = root.table("mirror", "[mirror]", diagnostics)?;
    section.allow(&catalogue::MIRROR.names(), diagnostics);
    let target = target(&remote, diagnostics);

    let is_plain = |name: &String| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    let names = source.name.clone().filter(is_plain).zip(target.name.clone().filter(is_plain));
    let Some((source_name, target_name)) = names.filter(|(source, target)| source != target) else {
        let help = "a name has letters, digits, `-` and `_`: `name = \"east\"`";
        diagnostics
            .add(&remote.span, "[cluster] and [remote] each need a `name` of their own")
            .help(help);
        return None;
    };

    let (topics, _) =
        draft::topics_of(&remote.tables("topic", diagnostics), target.brokers, diagnostics);
    let mut settings = properties::read(&section, &source_name, &target_name, diagnostics);

    let axes = root
        .table("matrix", "[matrix]", diagnostics)
        .map(|matrix| matrix.entries())
        .unwrap_or_default();
    let config = section.table("config", "the mirror's config", diagnostics);
    for entry in config.iter().flat_map(Section::entries) {
        let key = entry.key.value;
        let span = entry.key.span;
        if axes.iter().any(|axis| axis.key.value.strip_prefix(AXIS) == Some(&key)) {
            diagnostics.add(&span, format!("`{key}` is an axis and is also set in [mirror]"));
        }
        if let Some(value) = value(&key, entry.item.as_value(), &span, diagnostics) {
            settings.insert(key, value);
        }
    }

    let latency = section.needed_duration("latency", "40ms", diagnostics).unwrap_or_default();
    let command = command::launch(
        &section,
        r#"["sh", "-c", "exec connect-mirror-maker.sh $MM2_PROPERTIES"]"#,
        diagnostics,
    );
    let topics = topics.iter().map(resolve::topic).collect();
    Some(Mirror { source_name, target, topics, latency, settings, command })
}

/// Reads the cluster of `[remote]`.
fn target(remote: &Section<'_>, diagnostics: &mut Diagnostics) -> Cluster {
    remote.allow(&[catalogue::CLUSTER.names(), vec!["topic"]].concat(), diagnostics);
    for key in NOT_REMOTE.into_iter().filter(|key| remote.has(key)) {
        diagnostics.add(&remote.span_of(key), format!("`{key}` is not simulated for [remote]"));
    }
    let (mut target, broker) = draft::cluster(remote, diagnostics);
    if target.is_combined {
        target.is_combined = false;
        let note = "your controllers run on the brokers. In [remote] they have machines of their \
                    own, because it cannot have combined nodes.";
        crate::properties::note(remote, note, diagnostics);
    }
    for setting in &broker.config {
        target
            .config
            .set(&setting.key.value, &setting.value.value)
            .expect("checked when it was read");
    }

    if let Err(error) = resolve::check_brokers(&target, &target.config) {
        draft::report_config(&error, &remote.span, &remote.span, diagnostics);
    }
    target
}

/// Reads the value of one property.
pub(super) fn value(
    key: &str,
    value: Option<&toml_edit::Value>,
    span: &Range<usize>,
    diagnostics: &mut Diagnostics,
) -> Option<String> {
    if !is_modelled(key) {
        let message = format!("`{key}` is no simulated property of MirrorMaker");
        diagnostics.add(span, message).suggest(key, PROPERTIES.iter().map(|(name, _)| *name));
        return None;
    }

    let Some(text) = value.and_then(scalar) else {
        diagnostics.add(span, format!("`{key}` must be a string, a number or a boolean"));
        return None;
    };
    if let Err(error) = MirrorConfig::new("", "", &[(key.to_owned(), text.clone())].into()) {
        diagnostics.add(span, error.to_string());
        return None;
    }
    Some(text)
}

/// The number of replicas that a cluster gives a topic of the mirror.
fn replicas(factor: i16, cluster: &Cluster) -> i16 {
    if factor == BROKERS_DEFAULT { cluster.config.default_replication_factor } else { factor }
}

fn is_modelled(key: &str) -> bool {
    PROPERTIES.iter().any(|(name, _)| *name == key)
}
