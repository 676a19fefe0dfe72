//! A parsed and validated scenario: plain data, ready to run.

mod client;
mod fault;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_config::{
    BrokerConfig, ConsumerConfig, EffectiveTopicConfig, Partitioner, ProducerConfig, TopicConfig,
};
use faultline_protocol::defect::{Defects, Release};
use faultline_world::sim::{DiskSpeed, Latency, LinkModel, Ppm};
use faultline_world::writeback::Writeback;
use itertools::Itertools as _;

pub use self::client::*;
pub use self::fault::*;
use crate::{Action, AdminAction, Role, Workload};

/// One scenario file. Everything is checked: a value of this type can be run.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// The file's stem, such as `leader-power-loss`.
    pub name: String,
    /// Path as given on the command line; empty for generated scenarios.
    pub file: String,
    /// The claim: the first comment line.
    pub title: String,
    /// The time at which the workloads stop and everything heals. With `None`, that happens when
    /// the workloads are done and the last fault has ended.
    pub duration: Option<Duration>,
    /// A producer with a rate has `records`, so its load has a size. Otherwise the rates stand for
    /// a load that would continue.
    pub gives_records: bool,
    pub seed: u64,
    /// The axes in their order. The first one varies slowest. `acks` is an axis unless every
    /// producer sets it.
    pub matrix: Vec<Axis>,
    pub variants: Vec<Variant>,
    /// Remarks for the user that are not errors.
    pub notes: Vec<String>,
    /// Why a real client library refuses its settings. Only a stored failure is read with any.
    pub refusals: Vec<String>,
}

/// One axis of the matrix: a name (`acks`, or any key that `--set` takes) and its values.
#[derive(Clone, Debug, PartialEq)]
pub struct Axis {
    pub name: String,
    pub values: Vec<String>,
}

/// One point of the matrix, with everything resolved for it.
#[derive(Clone, Debug, PartialEq)]
pub struct Variant {
    /// The name and the value of each axis, in the order of the axes.
    pub point: Vec<(String, String)>,
    pub cluster: Cluster,
    /// A second cluster, and the MirrorMaker that copies `cluster` to it.
    pub mirror: Option<Box<crate::Mirror>>,
    pub topics: Vec<Topic>,
    pub workloads: Vec<Workload>,
    pub faults: Vec<Fault>,
    /// What must be survived. No run exceeds its budget, and no search its kinds.
    pub tolerance: Option<crate::Tolerance>,
    /// The file has `calm = true`. [`calm::steps`](crate::calm::steps) says whether that is true.
    pub is_calm: bool,
    /// Expectations that apply to this variant.
    pub expect: Vec<Expectation>,
}

impl Variant {
    /// Whether a workload is a member that has its assignment and its positions at time zero.
    pub fn starts_warm(&self, workload: &Workload) -> bool {
        if !workload.prefers_warm_start() || workload.is_placeholder {
            return false;
        }

        // A member that started early would consume the backlog before the scenario begins.
        let past = self.workloads.iter().filter(|other| other.is_past());
        !past.flat_map(Workload::topics).any(|topic| workload.has_topic(topic))
    }

    /// Returns a label such as `acks=1,min.insync.replicas=2`, or `-` for the only point of an
    /// empty matrix.
    pub fn label(&self) -> String {
        if self.point.is_empty() {
            return "-".to_owned();
        }
        self.point.iter().map(|(k, v)| format!("{k}={v}")).join(",")
    }

    /// Returns the index of the fault that adds this partition to its topic.
    pub fn fault_that_adds(&self, partition: &str) -> Option<usize> {
        let (name, index) = partition.rsplit_once('-')?;
        let index = index.parse().ok()?;
        let first = self.topics.iter().find(|topic| topic.name == name)?.partitions;
        self.faults.iter().position(|fault| {
            matches!(&fault.action, Action::Admin(AdminAction::CreatePartitions { topic, count })
                if topic == name && (first..*count).contains(&index))
        })
    }

    /// The ids of the brokers that do not run until a `change-id` starts them.
    pub fn later_brokers(&self) -> impl Iterator<Item = u32> {
        self.faults.iter().filter_map(|fault| fault.action.new_id())
    }

    /// Returns the longest `linger.ms` of the producers.
    pub fn linger(&self) -> Duration {
        self.producers().map(|(.., config)| config.linger).max().unwrap_or_default()
    }

    /// The other members of a client's group that have an output.
    pub fn peers_of(&self, client: &Workload) -> impl Iterator<Item = &Workload> {
        fn group(client: &Workload) -> Option<&String> {
            client.membership().map(|membership| &membership.group)
        }
        let others = self.workloads.iter().filter(|other| other.name != client.name);
        others.filter(|other| other.output().is_some() && group(other) == group(client))
    }

    /// Whether any client writes in transactions.
    pub fn has_transactions(&self) -> bool {
        self.workloads.iter().any(|workload| workload.transactional_id().is_some())
    }

    /// Returns the `transactional.id`s of the produce workloads.
    pub fn transactional_ids(&self) -> BTreeSet<String> {
        self.producer_ids().filter(|id| !id.is_empty()).cloned().collect()
    }

    /// Whether several producers have this `transactional.id`.
    pub fn shares_transactional_id(&self, id: &str) -> bool {
        self.producer_ids().filter(|other| *other == id).count() > 1
    }

    /// Returns the `transactional.id` of each producer, which may be empty.
    fn producer_ids(&self) -> impl Iterator<Item = &String> {
        self.producers().map(|(.., config)| &config.transactional_id)
    }

    /// Whether all records of a key must go to one partition.
    pub fn keys_stay(&self) -> bool {
        let partitioners: Vec<Partitioner> =
            self.producers().map(|(.., config)| config.partitioner).collect();
        let has_one_hash = partitioners.iter().all(|partitioner| {
            *partitioner == partitioners[0] && *partitioner != Partitioner::RoundRobin
        });

        let changes_partitions = self.faults.iter().any(|fault| {
            matches!(
                fault.action,
                Action::Admin(
                    AdminAction::CreatePartitions { .. } | AdminAction::DeleteTopic { .. }
                )
            )
        });
        has_one_hash && !changes_partitions
    }

    /// The topic, the load and the settings of each workload that produces.
    pub fn producers(&self) -> impl Iterator<Item = (&String, &ProduceLoad, &ProducerConfig)> {
        self.workloads.iter().filter_map(|workload| {
            let Role::Producer { topic, load, config } = &workload.role else { return None };
            Some((topic, load, config))
        })
    }

    /// The name, the settings and the membership of each simulated consumer.
    pub fn consumers(
        &self,
    ) -> impl Iterator<Item = (&String, &ConsumerConfig, Option<&Membership>)> {
        self.workloads.iter().filter_map(|workload| {
            Some((&workload.name, workload.consumer_config()?, workload.membership()))
        })
    }
}

/// The servers of one Kafka cluster, with their configuration, disks and network.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    /// Only one of two clusters needs a name.
    pub name: Option<String>,
    /// Brokers have node ids 1..=brokers.
    pub brokers: u32,
    /// A single controller has node id 3000, several have ids from 3001.
    pub controllers: u32,
    /// The number of controllers, counted from the last, that do not vote at first (`kraft.version`
    /// 1).
    pub observers: u32,
    /// Controller n runs in the process of broker n (`process.roles=broker,controller`).
    pub is_combined: bool,
    /// Log directories of each broker (`log.dirs`): `data`, or `data-1`, `data-2`, … if there are
    /// several.
    pub log_dirs: Vec<String>,
    /// Known defects that are on in every broker, controller and producer.
    pub defects: Defects,
    /// The release of Kafka. Its defects and defaults are already in `defects` and in the
    /// configurations.
    pub release: Option<Release>,
    pub config: BrokerConfig,
    /// The model of all links.
    pub link: LinkModel,
    /// Links that differ, in the order of the file. A later entry overrides an earlier one.
    pub links: Vec<LinkSetting>,
    /// Machines whose wall clocks are wrong from the start.
    pub clocks: Vec<ClockSetting>,
    /// Simulated time that brokers and the controller take for one event.
    pub event_cost: Duration,
    /// The disks of brokers and controllers.
    pub disk: DiskSpeed,
    /// The size of each log directory of a broker. With `None`, only a fault fills a disk.
    pub disk_bytes: Option<u64>,
    /// The servers whose disks are empty after every restart.
    pub ephemeral: Vec<Target>,
    /// With `None`, nothing survives a power loss without an fsync.
    pub writeback: Option<Writeback>,
    /// The additional one-way latency between machines in different racks.
    pub rack_latency: Duration,
    /// The rack of each broker, in the order of their ids. It is empty if there are no racks.
    pub racks: Vec<String>,
    /// The rack of each controller that has a machine of its own. It is empty if they are in no
    /// rack.
    pub controller_racks: Vec<String>,
    /// The clients that are in a rack, by their names.
    pub client_racks: BTreeMap<String, String>,
    /// Whether brokers know their racks (`broker.rack`), so that replicas are spread over them.
    pub rack_aware: bool,
}

impl Cluster {
    /// Returns the brokers' defaults in the cluster's release.
    pub fn defaults(&self) -> BrokerConfig {
        self.release.map_or_else(BrokerConfig::default, BrokerConfig::of_release)
    }

    /// Returns the defects that follow from the cluster's release.
    pub(crate) fn release_defects(&self) -> Defects {
        self.release.map_or(Defects::NONE, Defects::of)
    }
}

/// The directed links from some machines to others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Links {
    pub from: Target,
    pub to: Target,
    pub both_ways: bool,
}

/// One `[[link]]`, which overrides some values of its links. Its targets are fixed machines, not
/// roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkSetting {
    pub links: Links,
    pub latency: Option<Latency>,
    pub jitter: Option<Duration>,
    /// Bytes per second.
    pub bandwidth: Option<u64>,
    pub loss: Option<Ppm>,
    pub forgets_idle: Option<Duration>,
}

/// One `[[clock]]`. Its target means fixed machines, not a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockSetting {
    pub target: Target,
    /// The clock's lead over true time.
    pub offset_ns: i64,
    pub drift_ppm: i64,
}

/// A topic that exists from the start of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    pub name: String,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The brokers of each partition, its first leader first. If it is empty, the controller places
    /// the replicas.
    pub replicas: Vec<Vec<u32>>,
    /// The Kafka properties that the topic overrides. They are checked.
    pub config: BTreeMap<String, String>,
}

impl Topic {
    /// Returns the topic's own values, and the brokers' for the keys that it does not set.
    pub fn effective_config(&self, brokers: &BrokerConfig) -> EffectiveTopicConfig {
        TopicConfig::from_map(&self.config)
            .expect("checked when the scenario was read")
            .effective(brokers)
    }

    /// The value of a property. It is `None` for a rare key that the topic does not set itself.
    pub fn setting(&self, key: &str, brokers: &BrokerConfig) -> Option<String> {
        let config = self.effective_config(brokers);
        Some(match key {
            "min.insync.replicas" => config.min_insync_replicas.to_string(),
            "unclean.leader.election.enable" => config.unclean_leader_election_enable.to_string(),
            "retention.ms" => config.log.retention_ms.to_string(),
            "retention.bytes" => config.log.retention_bytes.to_string(),
            _ => self.config.get(key)?.clone(),
        })
    }

    /// Returns the weakest guarantees that the topic has at any moment of a run, because faults may
    /// change its settings.
    pub fn loosest_config(&self, variant: &Variant) -> EffectiveTopicConfig {
        self.loosest_config_after(
            &variant.cluster.config,
            variant.faults.iter().map(|fault| &fault.action),
        )
    }

    /// The same as [`Topic::loosest_config`] for the time until these actions have been taken.
    pub fn loosest_config_after<'a>(
        &self,
        brokers: &BrokerConfig,
        actions: impl IntoIterator<Item = &'a Action>,
    ) -> EffectiveTopicConfig {
        const CHECKED: &str = "checked when the scenario was read";
        let mut topic = self.clone();
        let mut brokers = brokers.clone();
        let mut loosest = topic.effective_config(&brokers);

        for action in actions {
            match action {
                Action::Admin(AdminAction::AlterConfig { topic: Some(name), config })
                    if *name == self.name =>
                {
                    topic.config.extend(config.clone());
                }
                // Clients may recreate the topic automatically, and then it has no settings of its
                // own.
                Action::Admin(AdminAction::DeleteTopic { topic: name }) if *name == self.name => {
                    topic.config = self.config.clone();
                    if brokers.auto_create_topics_enable {
                        topic.config.clear();
                    }
                }
                Action::Admin(AdminAction::AlterConfig { topic: None, config }) => {
                    for (key, value) in config {
                        brokers.set(key, value).expect(CHECKED);
                    }
                }
                _ => continue,
            }

            let next = topic.effective_config(&brokers);
            loosest.min_insync_replicas = loosest.min_insync_replicas.min(next.min_insync_replicas);
            loosest.unclean_leader_election_enable |= next.unclean_leader_election_enable;
            loosest.log.flush_messages = loosest.log.flush_messages.max(next.log.flush_messages);
            loosest.log.retention_ms =
                shorter_retention(loosest.log.retention_ms, next.log.retention_ms);
            loosest.log.retention_bytes =
                shorter_retention(loosest.log.retention_bytes, next.log.retention_bytes);
        }
        loosest
    }
}

/// Returns the smaller of two retention limits. A negative one means no limit.
fn shorter_retention(one: i64, other: i64) -> i64 {
    if one < 0 || (other >= 0 && other < one) { other } else { one }
}

/// One line of `[expect]`: `lost = "> 0"`.
#[derive(Clone, Debug, PartialEq)]
pub struct Expectation {
    /// The name of one of the [`METRICS`](crate::METRICS). The value of a time is in milliseconds.
    pub metric: String,
    /// Only the records of this topic count.
    pub topic: Option<String>,
    /// Only this group counts. An expectation names a topic or a group, and never both.
    pub group: Option<String>,
    /// Only this cluster of a mirror counts. Otherwise the one on which the clients end does.
    pub cluster: Option<Side>,
    pub compare: Comparison,
    pub value: u64,
}

/// One of the two clusters of a mirror.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    /// This also stands for the only cluster of a scenario without a mirror.
    #[default]
    Source,
    Target,
}

impl Side {
    /// Its name in a selector of `[expect]`: `cluster=source`.
    pub fn name(self) -> &'static str {
        match self {
            Side::Source => "source",
            Side::Target => "target",
        }
    }
}
