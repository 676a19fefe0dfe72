//! A cluster as plain data. Its JSON is the snapshot that `faultline assess` saves and reads.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Properties of Kafka under Java's names. They have only keys that Faultline models, with valid values.
pub type Config = BTreeMap<String, String>;

/// A user's cluster. A *complete* inventory has a release, a broker, one to five controllers, a topic of the user's,
/// and the internal topics. Either all of its nodes have a rack or none has, and every replica is on one of its
/// brokers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// Each input and what it was taken for: `topics.txt (kafka-topics --describe)`.
    pub sources: Vec<String>,
    /// A value for `kafka` in a scenario, such as `4.4`.
    pub kafka: String,
    /// In the order of their ids.
    pub brokers: Vec<Node>,
    /// The voters. A controller with the id of a broker runs in that broker's process.
    pub controllers: Vec<Node>,
    /// The settings of the brokers that were given.
    pub config: Config,
    /// A restart empties a broker's disk.
    pub is_ephemeral: bool,
    /// An input shows a broker without `broker.rack`. Kafka then does not know the zones that the user has given.
    pub lacks_racks: bool,
    /// The controllers stand for the servers of ZooKeeper.
    #[serde(skip)]
    pub has_zookeeper: bool,
    /// No input gives `acks`, and a Java producer as old as the brokers defaults to 1.
    #[serde(skip)]
    pub may_have_old_acks: bool,
    pub topics: Vec<Topic>,
    pub groups: Vec<Group>,
    /// The library of the clients, unless it is Java's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The settings of the clients that were given, under Java's names.
    pub producer: Config,
    pub consumer: Config,
    /// The place that decides the producer's `acks`, such as `app.yml (line 7, spring.kafka.producer.acks)`.
    #[serde(skip)]
    pub acks_place: Option<String>,
    /// The producers that replace `producer` for some topics. No topic has two.
    #[serde(skip)]
    pub teams: Vec<Team>,
    /// The values that no input gave, each with a sentence that says what was assumed.
    pub assumed: BTreeMap<Fact, String>,
    /// Sentences on unknown keys, on keys that matter and are not modelled, and on what an ACL has hidden.
    pub notes: Vec<String>,
}

impl Inventory {
    /// Returns the library of the clients.
    pub fn client(&self) -> &'static faultline_config::ClientProfile {
        use faultline_config::ClientProfile;
        self.client.as_deref().and_then(ClientProfile::named).unwrap_or_else(ClientProfile::java)
    }

    /// The index of the team that writes to a topic.
    pub fn team_of(&self, topic: &str) -> Option<usize> {
        self.teams.iter().position(|team| team.topics.contains(topic))
    }

    /// The inventory that describes the producers of a topic. It is this one, unless a team writes to the topic.
    pub fn producers_of(&self, topic: &str) -> &Inventory {
        self.team_of(topic).map_or(self, |nth| &self.teams[nth].producers)
    }

    /// The zones of the brokers.
    pub fn zones(&self) -> BTreeSet<&str> {
        self.brokers.iter().filter_map(|broker| broker.rack.as_deref()).collect()
    }

    /// The word for the nodes that need a majority.
    pub fn voters(&self) -> &'static str {
        if self.has_zookeeper { "ZooKeeper servers" } else { "controllers" }
    }

    /// Whether Kafka may put several replicas into one zone, because it does not know the zones.
    pub fn ignores_zones(&self) -> bool {
        self.lacks_racks && (2..self.brokers.len()).contains(&self.zones().len())
    }

    /// The number of these brokers that are in the same zone as the broker `id`.
    pub fn in_zone_of(&self, id: i32, brokers: &[i32]) -> usize {
        let zone = |id: i32| self.brokers.iter().find(|broker| broker.id == id)?.rack.as_ref();
        brokers.iter().filter(|other| zone(**other) == zone(id)).count()
    }
}

/// The producers of the topics that match a pattern.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Team {
    pub pattern: String,
    pub file: String,
    pub topics: BTreeSet<String>,
    /// It has only `client`, `producer`, `acks_place` and the assumptions about them.
    pub producers: Inventory,
}

/// A part of an inventory that is either read or assumed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fact {
    Release,
    Brokers,
    NodeIds,
    Racks,
    Controllers,
    ControllerRacks,
    Settings,
    Topics,
    Placement,
    InternalTopics,
    /// The producer's value of `acks`.
    Producer,
    /// The client library, where only the names of its keys show it.
    Client,
    Consumer,
}

/// A broker or a controller.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Node {
    pub id: i32,
    pub rack: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Topic {
    pub name: String,
    /// The settings that may differ from the brokers', under the names of topic settings.
    pub config: Config,
    /// In the order of their numbers.
    pub partitions: Vec<Partition>,
    /// No input names the topic. It stands for a new topic with the brokers' defaults, or for an internal topic.
    pub is_assumed: bool,
    /// The name of the `KafkaTopic` through which Strimzi's Topic Operator manages it.
    #[serde(skip)]
    pub resource: Option<String>,
    /// The places of its replicas are assumed, because only a `KafkaTopic` declares them.
    #[serde(skip)]
    pub is_unplaced: bool,
    /// It has the values of its `KafkaTopic`, and a listing shows others.
    #[serde(skip)]
    pub has_drifted: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Partition {
    /// The ids of brokers. During a move they include the replicas that are being added and removed.
    pub replicas: Vec<i32>,
    /// `None` if the partition is offline.
    pub leader: Option<i32>,
    pub isr: Vec<i32>,
    /// A reassignment is in progress.
    pub is_moving: bool,
    /// The size of the leader's log, if it is known.
    pub bytes: Option<u64>,
    /// The replicas that the user's reassignment file gives it.
    pub planned: Option<Vec<i32>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Group {
    pub name: String,
    /// The lag in records, for each topic in which the group has committed offsets.
    pub lag: BTreeMap<String, u64>,
}
