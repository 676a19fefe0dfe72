//! Reads a file into a draft. The draft has each value checked by itself, with its place in the
//! file. `resolve` turns the draft into variants.
//!
//! A reader returns `None` after it has reported a mistake. Where a value is optional, `Some(None)`
//! means that the file leaves it out.

mod axes;
mod cluster;
mod config;
mod consumer;
mod producer;
mod quorum;
mod workload;

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use faultline_config::{ClientProfile, Scope};
use faultline_protocol::defect::{Defects, Release};
use itertools::Itertools as _;

pub(crate) use self::axes::{axes, is_edited_axis, normalize};
pub(crate) use self::cluster::{cluster, replication_factor, topics_of};
pub use self::config::without_ignored_keys;
pub(crate) use self::config::{
    changes, find_setting, is_ignored_property, report_config, same_key, settings, to_map,
};
use crate::catalogue::{CLUSTER, TOP};
use crate::diagnostics::Diagnostics;
use crate::model::{Cluster, Membership, ProduceLoad};
use crate::table::{Section, Spanned, Text, text_at, type_of};
use crate::{Role, ShareKey, Sharing, machines};

/// One configuration key with its value.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    pub key: Text,
    pub value: Spanned<String>,
}

/// The keys of `[cluster]` that an axis may set instead.
#[derive(Debug)]
pub(crate) struct BrokerDraft {
    pub config: Vec<Setting>,
    /// `None` if the file does not set `defects`.
    pub defects: Option<Defects>,
    /// The release whose defaults and defects apply. `None` means the newest rules and no defects.
    pub kafka: Option<Release>,
    pub span: Range<usize>,
}

impl Cluster {
    /// Returns the help for a rack that does not exist.
    pub(crate) fn racks_help(&self) -> String {
        match self.racks.as_slice() {
            [] => {
                "give each broker its rack in [cluster]: `racks = [\"a\", \"b\", \"c\"]`".to_owned()
            }
            racks => format!("the racks are {}", racks.iter().sorted().dedup().join(", ")),
        }
    }
}

/// One `[[topic]]`.
#[derive(Debug)]
pub(crate) struct TopicDraft {
    pub name: String,
    pub partitions: i32,
    pub replication_factor: Option<Spanned<i16>>,
    pub replicas: Vec<Vec<u32>>,
    pub config: Vec<Setting>,
}

/// One key of `[matrix]`, with its values.
#[derive(Debug)]
pub(crate) struct AxisDraft {
    /// The name in the file, which may begin with a scope: `producer.compression.type`.
    pub name: Text,
    pub values: Vec<Spanned<String>>,
}

/// The part of a workload that depends on its `kind`.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a scenario has few workloads")]
pub(crate) enum Kind {
    Produce {
        load: ProduceLoad,
        /// The setting from the key `acks` or from `config`.
        acks: Option<Setting>,
    },
    Consume {
        membership: Option<Membership>,
        /// The settings of `kind = "share"`.
        sharing: Option<Sharing>,
        /// `group.instance.id` is the client's name.
        is_static: bool,
    },
    /// A user's code. No axis changes it, so its role is complete.
    Foreign(Role),
}

/// One client of a `[[workload]]`.
#[derive(Clone, Debug)]
pub(crate) struct WorkloadDraft {
    pub name: String,
    /// A companion has none, and only a member of a consumer group has several.
    pub topics: Vec<Text>,
    /// It has a `program` or a `command`, which has given it its name.
    pub is_named: bool,
    pub start: Spanned<Duration>,
    pub rack: Option<String>,
    /// The library from `client`, or else the one that wrote the file of `properties`.
    pub client: Option<&'static ClientProfile>,
    pub config: Vec<Setting>,
    /// The settings of the producer of a member with `output`.
    pub output_config: Vec<Setting>,
    pub kind: Kind,
    pub span: Range<usize>,
}

impl WorkloadDraft {
    /// The kind of its Kafka properties, if it takes any.
    pub(crate) fn scope(&self) -> Option<Scope> {
        match self.kind {
            Kind::Produce { .. } => Some(Scope::Producer),
            Kind::Consume { .. } => Some(Scope::Consumer),
            Kind::Foreign(_) => None,
        }
    }

    /// Returns whether a key of consumers applies to this kind of consumer.
    pub(crate) fn takes(&self, key: &str) -> bool {
        match &self.kind {
            Kind::Consume { sharing: Some(_), .. } => Sharing::takes(key),
            Kind::Consume { .. } | Kind::Produce { .. } => ShareKey::named(key).is_none(),
            Kind::Foreign(_) => false,
        }
    }

    /// Returns whether the workload's `config` has the key.
    pub(crate) fn sets(&self, key: &str) -> bool {
        self.scope().is_some_and(|scope| find_setting(&self.config, key, scope).is_some())
    }
}

/// The scenario without its faults and expectations.
#[derive(Debug)]
pub(crate) struct Draft {
    pub title: String,
    pub seed: u64,
    pub duration: Option<Duration>,
    pub gives_records: bool,
    /// The cluster without its configuration and defects, which each variant makes from `broker`.
    pub cluster: Cluster,
    pub broker: BrokerDraft,
    /// The mirror without the settings of axes.
    pub mirror: Option<crate::Mirror>,
    pub tolerance: Option<crate::Tolerance>,
    pub is_calm: bool,
    pub topics: Vec<TopicDraft>,
    /// Whether every `[[topic]]` could be read. If not, an unknown topic name is not reported.
    pub topics_are_complete: bool,
    pub axes: Vec<AxisDraft>,
    /// Whether every axis and all of its values could be read.
    pub axes_are_complete: bool,
    pub workloads: Vec<WorkloadDraft>,
    /// Whether every `[[workload]]` could be read.
    pub workloads_are_complete: bool,
}

impl Draft {
    pub(crate) fn workload(&self, name: &str) -> Option<&WorkloadDraft> {
        self.workloads.iter().find(|workload| workload.name == name)
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&TopicDraft> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    pub(crate) fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.topics.iter().map(|topic| topic.name.as_str())
    }
}

/// Reads all but `[[fault]]` and `[expect]`.
pub(crate) fn read(root: &Section<'_>, diagnostics: &mut Diagnostics) -> Draft {
    root.allow(&TOP.names(), diagnostics);
    let title = title(root.file(), diagnostics);
    let seed = root.whole("seed", diagnostics).map_or(1, |seed| seed.value as u64);
    let duration = root.positive_duration("duration", diagnostics).map(|duration| duration.value);

    let nothing = toml_edit::Table::new();
    let section = root.table("cluster", "[cluster]", diagnostics);
    let section = section.unwrap_or_else(|| Section::new(&nothing, "[cluster]", 0..0, root.file()));
    section.allow(&CLUSTER.names(), diagnostics);
    let (cluster, broker) = cluster(&section, diagnostics);
    let mirror = crate::mirror::read(root, &cluster, diagnostics);

    let before = diagnostics.len();
    let axes = axes(root, diagnostics);
    let axes_are_complete = diagnostics.len() == before;

    let mut draft = Draft {
        title,
        seed,
        duration,
        gives_records: false,
        cluster,
        broker,
        mirror,
        tolerance: None,
        is_calm: root.boolean("calm", diagnostics).is_some_and(|calm| calm.value),
        topics: Vec::new(),
        topics_are_complete: true,
        axes,
        axes_are_complete,
        workloads: Vec::new(),
        workloads_are_complete: true,
    };

    cluster::topics(root, &mut draft, diagnostics);
    workload::workloads(root, &mut draft, diagnostics);
    machines::read(root, &mut draft, diagnostics);
    draft.tolerance = crate::tolerance::read(root, &draft, diagnostics);
    draft
}

/// Returns a draft for a running cluster that no file describes. It accepts any topic and client
/// name.
pub(crate) fn of_running_cluster(brokers: u32, controllers: u32) -> Draft {
    let nothing = toml_edit::Table::new();
    let mut draft = read(
        &Section::new(&nothing, "nothing", 0..0, ""),
        &mut Diagnostics::of_file(Path::new("")),
    );
    draft.cluster.brokers = brokers;
    draft.cluster.controllers = controllers;
    draft.topics_are_complete = false;
    draft.workloads_are_complete = false;
    draft
}

/// Reads the claim, which is the comment in the first line. A line for editors (`#:schema …`) may
/// come before it.
fn title(file: &str, diagnostics: &mut Diagnostics) -> String {
    let mut rest = file.trim_start();
    while rest.starts_with("#:") {
        rest = rest.split_once('\n').map_or("", |(_, after)| after).trim_start();
    }
    let start = file.len() - rest.len();
    let line = rest.lines().next().unwrap_or("");
    let title = line.strip_prefix('#').map_or("", str::trim);

    if title.is_empty() {
        diagnostics
            .add(
                &(start..start + line.len()),
                "the claim is missing: a scenario begins with a comment that states it",
            )
            .help("for example `# An isolated leader stops acknowledging acks=all.`");
    }
    title.to_owned()
}

/// Reports a topic that the scenario does not have, and returns whether it did.
pub(crate) fn report_unknown_topic(
    topic: &Text,
    draft: &Draft,
    diagnostics: &mut Diagnostics,
) -> bool {
    let is_unknown = draft.topics_are_complete && draft.topic(&topic.value).is_none();
    if is_unknown {
        diagnostics
            .add(&topic.span, format!("unknown topic `{}`", topic.value))
            .suggest(&topic.value, draft.topic_names());
    }
    is_unknown
}

/// Reads an element of an array as a string.
pub(crate) fn element_text(
    value: &toml_edit::Value,
    what: &str,
    file: &str,
    diagnostics: &mut Diagnostics,
) -> Option<Text> {
    let span = value.span()?;
    if !value.is_str() {
        diagnostics.add(&span, format!("{what} must be a string, not {}", type_of(value)));
    }
    Some(text_at(value.as_str()?, span, file))
}
