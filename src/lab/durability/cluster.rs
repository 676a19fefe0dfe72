//! The cluster whose durability is measured, and its scenario for one incident under one setting.

use std::path::Path;

use faultline_config::Acks;
use faultline_scenario::{Scenario, ScenarioError, Variant, Workload};
use toml_edit::{DocumentMut, Item, Table, value};

use super::incidents::{Incident, MIRROR_LATENCY, MIRRORED, SOURCE};

/// The release that is measured unless the user names another one.
const RELEASE: &str = "4.4";

/// The user's description of their cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cluster<'a> {
    /// A release of Apache Kafka, with its defaults and its defects.
    pub kafka: Option<&'a str>,
    /// The brokers' `server.properties`.
    pub properties: Option<&'a Path>,
    /// The producers' properties.
    pub producer: Option<&'a Path>,
    /// A scenario whose cluster, topics and load are used, and whose faults are not.
    pub scenario: Option<&'a Path>,
}

impl Cluster<'_> {
    /// Returns the cluster as a scenario without faults, and its release.
    ///
    /// # Errors
    /// Every mistake in the files.
    pub(crate) fn read(&self) -> Result<(Scenario, String), ScenarioError> {
        let file = self.scenario.map_or_else(String::new, |path| path.display().to_string());
        let text = match self.scenario {
            Some(path) => {
                // Mistakes in the file itself are reported with its own lines.
                faultline_scenario::load(path)?;
                std::fs::read_to_string(path).unwrap_or_default()
            }
            None => include_str!("cluster.toml").to_owned(),
        };
        let mut document: DocumentMut = text.parse().expect("it was read as TOML before");
        for key in ["seed", "duration", "matrix", "fault", "expect", "lesson", "stop"] {
            document.remove(key);
        }
        let cluster = document.entry("cluster").or_insert(Item::Table(Table::new()));
        if let Some(cluster) = cluster.as_table_like_mut() {
            if self.kafka.is_some() || !cluster.contains_key("kafka") {
                cluster.insert("kafka", value(self.kafka.unwrap_or(RELEASE)));
            }
            if let Some(path) = self.properties {
                cluster.insert("properties", value(absolute(path)));
            }
        }
        if let (Some(path), Some(workloads)) = (self.producer, document.get_mut("workload")) {
            for workload in
                workloads.as_array_of_tables_mut().into_iter().flat_map(|tables| tables.iter_mut())
            {
                if workload.get("kind").and_then(Item::as_str) == Some("produce") {
                    workload.insert("properties", value(absolute(path)));
                }
            }
        }
        // The claim may have been attached to a key that was removed above.
        let mut base =
            faultline_scenario::parse("assess", &file, &format!("# The cluster.\n{document}"))?;
        base.variants.truncate(1);
        let variant = &mut base.variants[0];
        // Kafka's default is 1, which nobody wants for records that matter.
        let factor = variant.cluster.config.default_replication_factor;
        if self.scenario.is_none() && factor > 1 {
            variant.topics[0].replication_factor = factor.min(3);
        }
        let kafka = document["cluster"].get("kafka").and_then(Item::as_str).unwrap_or(RELEASE);
        Ok((base, kafka.to_owned()))
    }
}

/// A relative path in a scenario starts at the scenario's folder, so paths from the command line
/// are made absolute.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string()
}

/// The settings of producers and topics in one column of the report.
pub struct Setting {
    pub name: &'static str,
    /// Names the difference from the setting before it.
    pub heading: &'static str,
    pub acks: &'static str,
    pub min_isr: u32,
    /// Whether `flush.messages` is 1, and not Kafka's default.
    pub flushes: bool,
}

impl Setting {
    pub fn apply(&self, variant: &mut Variant) {
        for workload in &mut variant.workloads {
            if let Workload::Produce { config, .. } = workload {
                config.set("acks", self.acks).expect("it is a value of acks");
                config.enable_idempotence = config.acks == Acks::All;
            }
        }
        for topic in &mut variant.topics {
            topic.config.insert("min.insync.replicas".to_owned(), self.min_isr.to_string());
            topic.config.insert(
                "flush.messages".to_owned(),
                if self.flushes { 1 } else { i64::MAX }.to_string(),
            );
        }
    }
}

/// Builds the scenario of one incident under some settings. It is rendered and parsed again, so
/// that its file gives the same runs.
pub(super) fn incident_scenario(
    base: &Scenario,
    of: &Incident,
    setting: &Setting,
) -> Result<Scenario, ScenarioError> {
    let mut scenario = base.clone();
    let variant = &mut scenario.variants[0];
    setting.apply(variant);
    for workload in &mut variant.workloads {
        if let Workload::Produce { load, .. } = workload
            && let Some(rate) = load.rate
        {
            load.records = (rate.records_per_second() * of.load_s as f64).ceil() as u64;
        }
    }
    let topic = variant.producers().next().map_or(&variant.topics[0].name, |(topic, ..)| topic);
    let faults = (of.faults)(&format!("{topic}-0"));
    let text = faultline_scenario::render(&scenario, &[]);
    let text = if of.name == MIRRORED { with_mirror(&text) } else { text } + &faults;
    let name = format!("{}-{}", of.name, setting.name);
    faultline_scenario::parse(&name, "", &text)
}

/// Gives a scenario a second cluster and a MirrorMaker 2, both with their defaults.
fn with_mirror(text: &str) -> String {
    let mut document: DocumentMut = text.parse().expect("a rendered scenario is TOML");
    document["cluster"]["name"] = value(SOURCE);
    document["remote"] = Item::Table(Table::from_iter([("name", "target")]));
    document["mirror"] = Item::Table(Table::from_iter([("latency", MIRROR_LATENCY)]));
    document.to_string()
}
