//! What the configuration of a run promised, under Kafka's names. Part of every report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_checker::check::acks_name;
use faultline_config::{ConsumerConfig, ReplicaSelector};
use faultline_protocol::defect::Release;
use faultline_scenario::{EndingKind, Role, Variant, Workload, topology};
use serde::Serialize;

/// The settings that decide what may become of a record, of every producer, consumer and topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Settings {
    pub producers: BTreeMap<String, ProducerSettings>,
    /// A user's program is listed here too, with `None`, because its settings are not known.
    pub consumers: BTreeMap<String, Option<ConsumerSettings>>,
    pub topics: BTreeMap<String, TopicSettings>,
    #[serde(rename = "offsets.retention.minutes")]
    pub offsets_retention_minutes: u64,
    /// After so long the network forgets an idle connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forgets_idle_ms: Option<u64>,
    #[serde(rename = "broker.session.timeout.ms")]
    pub broker_session_timeout_ms: u64,
    #[serde(rename = "replica.lag.time.max.ms")]
    pub replica_lag_time_max_ms: u64,
    #[serde(skip)]
    pub release: Option<Release>,
    #[serde(skip)]
    pub has_transactions: bool,
    /// Consumers may fetch from followers (KIP-392).
    #[serde(skip)]
    pub has_replica_selector: bool,
    /// The members with `end = "crash"`.
    #[serde(skip)]
    pub crashing_members: BTreeSet<String>,
    /// The group or the topic of each simulated client.
    #[serde(skip)]
    pub affiliations: BTreeMap<String, Affiliation>,
    #[serde(skip)]
    pub brokers: u32,
    /// The rack of each machine that has one.
    #[serde(skip)]
    pub racks: BTreeMap<String, String>,
    /// Known defects that are on, with what they do.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub defects: BTreeMap<String, String>,
}

/// The part of a scenario by which its author knows a client, whose own name is only a number.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "kind", content = "name", rename_all = "kebab-case")]
pub enum Affiliation {
    Group(String),
    Topic(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ProducerSettings {
    pub client: &'static str,
    pub acks: String,
    pub retries: u32,
    #[serde(rename = "max.in.flight.requests.per.connection")]
    pub max_in_flight: usize,
    #[serde(rename = "enable.idempotence")]
    pub enable_idempotence: bool,
    #[serde(rename = "delivery.timeout.ms")]
    pub delivery_timeout_ms: u64,
    #[serde(rename = "request.timeout.ms")]
    pub request_timeout_ms: u64,
    #[serde(rename = "reconnect.backoff.max.ms")]
    pub reconnect_backoff_max_ms: u64,
    #[serde(rename = "retry.backoff.ms")]
    pub retry_backoff_ms: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ConsumerSettings {
    pub client: &'static str,
    #[serde(rename = "auto.offset.reset")]
    pub auto_offset_reset: String,
    #[serde(rename = "group.id", skip_serializing_if = "Option::is_none")]
    pub group_id: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct TopicSettings {
    #[serde(rename = "replication.factor")]
    pub replication_factor: u32,
    #[serde(rename = "min.insync.replicas")]
    pub min_insync_replicas: u32,
    #[serde(rename = "flush.messages")]
    pub flush_messages: u64,
    #[serde(rename = "unclean.leader.election.enable")]
    pub unclean_leader_election: bool,
    /// Replicas that leave the ISR below `min.insync.replicas` may still lead (KIP-966).
    #[serde(rename = "eligible.leader.replicas.version")]
    pub eligible_leader_replicas_version: i16,
}

/// The meaning of a broken rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    Certain,
    /// The run reached a defect of this release. Only an experiment can tell whether that defect
    /// broke the rule.
    OrKnownIn(Release),
}

impl std::fmt::Display for Bug {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Bug::Certain => write!(f, "a bug"),
            Bug::OrKnownIn(release) => write!(f, "a bug, or known behaviour of Kafka {release}"),
        }
    }
}

impl Affiliation {
    /// Returns `None` for a user's program, which its author has named.
    fn of(workload: &Workload) -> Option<Affiliation> {
        if workload.program().is_some() {
            return None;
        }
        match workload.membership() {
            Some(membership) => Some(Affiliation::Group(membership.group.clone())),
            None => workload.topics().first().cloned().map(Affiliation::Topic),
        }
    }
}

impl ConsumerSettings {
    fn of(config: &ConsumerConfig) -> ConsumerSettings {
        ConsumerSettings {
            client: config.client.name,
            auto_offset_reset: format!("{:?}", config.auto_offset_reset).to_lowercase(),
            group_id: config.group_id.clone(),
        }
    }
}

impl Settings {
    pub fn of(variant: &Variant) -> Settings {
        let cluster = &variant.cluster;
        let defects = cluster
            .defects
            .iter()
            .map(|defect| (defect.name().to_owned(), defect.sentence().to_owned()));
        let idle_limits = cluster.links.iter().filter_map(|link| link.forgets_idle);
        let racks = topology::racks(variant).into_iter();
        let mut settings = Settings {
            defects: defects.collect(),
            release: cluster.release,
            brokers: cluster.brokers,
            racks: racks.map(|(machine, rack)| (machine, rack.to_owned())).collect(),
            has_transactions: variant.has_transactions(),
            has_replica_selector: cluster.config.replica_selector != ReplicaSelector::Leader,
            offsets_retention_minutes: cluster.config.groups.offsets_retention_minutes.into(),
            forgets_idle_ms: idle_limits.chain(cluster.link.forgets_idle).min().map(millis),
            broker_session_timeout_ms: millis(cluster.config.broker_session_timeout),
            replica_lag_time_max_ms: millis(cluster.config.replica_lag_time_max),
            ..Settings::default()
        };

        for workload in &variant.workloads {
            let name = &workload.name;
            let ending = workload.membership().and_then(|membership| membership.ending.as_ref());
            if ending.is_some_and(|ending| ending.kind == EndingKind::Crash) {
                settings.crashing_members.insert(name.clone());
            }

            if let Some(affiliation) = Affiliation::of(workload) {
                settings.affiliations.insert(name.clone(), affiliation);
            }

            match &workload.role {
                Role::Producer { config, .. } => {
                    let producer = ProducerSettings {
                        client: config.client.name,
                        acks: acks_name(config.acks).to_owned(),
                        retries: config.retries,
                        max_in_flight: config.max_in_flight_requests_per_connection,
                        enable_idempotence: config.enable_idempotence,
                        delivery_timeout_ms: millis(config.delivery_timeout),
                        request_timeout_ms: millis(config.request_timeout),
                        reconnect_backoff_max_ms: millis(config.reconnect_backoff_max),
                        retry_backoff_ms: millis(config.retry_backoff),
                    };
                    settings.producers.insert(name.clone(), producer);
                }
                Role::Consumer { config, .. }
                | Role::GroupMember { config, .. }
                | Role::ShareMember { config, .. } => {
                    settings.consumers.insert(name.clone(), Some(ConsumerSettings::of(config)));
                }
                Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => {
                    settings.consumers.insert(name.clone(), None);
                }
            }
        }

        for topic in &variant.topics {
            let effective = topic.effective_config(&variant.cluster.config);
            let topic_settings = TopicSettings {
                replication_factor: topic.replication_factor.unsigned_abs().into(),
                min_insync_replicas: effective.min_insync_replicas.unsigned_abs(),
                flush_messages: effective.log.flush_messages.min(i64::MAX as u64),
                unclean_leader_election: effective.unclean_leader_election_enable,
                eligible_leader_replicas_version: variant.cluster.config.initial_elr_version(),
            };
            settings.topics.insert(topic.name.clone(), topic_settings);
        }
        settings
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
