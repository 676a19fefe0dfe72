//! The settings that the rules depend on. A change counts from the start of the fault that makes it, and not before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_config::{Acks, BrokerConfig, GroupProtocol, Isolation, OffsetReset};
use faultline_log::TimestampType;
use faultline_protocol::{TopicPartition, coordinators};
use faultline_scenario::{Action, AdminAction, CommitStyle, ProcessAction, SeekTo, Topic, Variant, Workload};
use faultline_world::name::Name;

/// A client that waits longer between its connections may not get through before the run ends.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

const UNCLEAN: &str = "unclean.leader.election.enable";
const MIN_ISR: &str = "min.insync.replicas";

#[derive(Default)]
pub(crate) struct Settings {
    /// The configuration with which the brokers began.
    pub brokers: BrokerConfig,
    pub broker_count: i64,
    /// `broker.session.timeout.ms`
    pub session_timeout: Duration,
    pub clients: BTreeMap<Name, Client>,
    /// The schedule of faults.
    pub actions: Vec<Action>,
    /// The faults that have started, in that order.
    pub started: Vec<Action>,
    /// The faults that change `unclean.leader.election.enable` or reset it, and that the cluster has not confirmed.
    unconfirmed: BTreeSet<usize>,
    /// The topics for which that setting is certainly off now. `None` stands for the default of the brokers.
    clean_only: BTreeSet<Option<String>>,
    declared: Vec<Topic>,
    topics: Vec<TopicSettings>,
}

/// The weakest promises that a topic has made so far. Brokers hear of a change at different times.
pub(crate) struct TopicSettings {
    name: String,
    pub min_insync_replicas: usize,
    pub may_elect_uncleanly: bool,
    pub flush_messages: u64,
    pub has_log_append_time: bool,
    pub retention_ms: i64,
    pub retention_bytes: i64,
}

/// The settings of one workload.
#[derive(Default)]
pub(crate) struct Client {
    /// `None` for a consumer that writes nothing.
    pub acks: Option<Acks>,
    pub is_idempotent: bool,
    pub has_several_in_flight: bool,
    pub transactional_id: Option<String>,
    pub transaction_timeout: Option<Duration>,
    /// The time by which it dates its records back.
    pub backdated: Duration,
    /// The topic that it writes to.
    pub output: Option<String>,
    pub group: Option<Name>,
    pub commit: Option<CommitStyle>,
    pub uses_consumer_protocol: bool,
    pub is_static: bool,
    pub max_poll_interval: Duration,
    /// It has `auto.offset.reset=latest`, or seeks to the end.
    pub may_begin_at_end: bool,
    pub reads_uncommitted: bool,
    /// Its own timeouts keep it from getting any response.
    pub is_misconfigured: bool,
}

impl Settings {
    pub fn of(variant: &Variant) -> Settings {
        let cluster = &variant.cluster;
        let latencies = cluster.links.iter().filter_map(|link| link.latency).chain([cluster.link.latency]);
        let round_trip = latencies.map(|latency| latency.least() * 2).max().unwrap_or_default();
        let client = |workload: &Workload| (Name::of(workload.name()), Client::of(workload, round_trip));
        let mut settings = Settings {
            brokers: cluster.config.clone(),
            broker_count: cluster.brokers.into(),
            session_timeout: cluster.config.broker_session_timeout,
            clients: variant.workloads.iter().map(client).collect(),
            actions: variant.faults.iter().map(|fault| fault.action.clone()).collect(),
            declared: variant.topics.clone(),
            ..Settings::default()
        };
        settings.update_topics();
        settings
    }

    /// Notes that a fault has started, which may change settings.
    pub fn start(&mut self, fault: usize, action: Action) {
        let is_reset = matches!(action, Action::Admin(AdminAction::DeleteTopic { .. }));
        if is_reset || unclean_change(&action).is_some() {
            self.unconfirmed.insert(fault);
            self.clean_only.clear();
        }
        let is_change = matches!(action, Action::Admin(_) | Action::Process(ProcessAction::Restart { .. }));
        self.started.push(action);
        if is_change {
            self.update_topics();
        }
    }

    /// The controller obeys a change once it has confirmed it. Changes that overlap may be applied in any order.
    pub fn confirm(&mut self, fault: usize) {
        let last = self.started.iter().rfind(|action| unclean_change(action).is_some());
        if self.unconfirmed.remove(&fault) && self.unconfirmed.is_empty() && last == Some(&self.actions[fault]) {
            let switched_off = last.and_then(unclean_change).filter(|(_, value)| *value == "false");
            self.clean_only.extend(switched_off.map(|(topic, _)| topic.clone()));
        }
    }

    fn update_topics(&mut self) {
        let restarts = self.started.iter().filter_map(|action| match action {
            Action::Process(ProcessAction::Restart { config }) => config.get(MIN_ISR)?.parse::<usize>().ok(),
            _ => None,
        });
        let of_restarts = restarts.min();
        let current = |topic: &Topic| {
            let config = topic.loosest_config_after(&self.brokers, &self.started);
            let min_isr = usize::try_from(config.min_insync_replicas).unwrap_or(1);
            let of_restarts = of_restarts.filter(|_| !topic.config.contains_key(MIN_ISR));
            TopicSettings {
                name: topic.name.clone(),
                min_insync_replicas: of_restarts.map_or(min_isr, |restarted| restarted.min(min_isr)),
                may_elect_uncleanly: config.unclean_leader_election_enable,
                flush_messages: config.log.flush_messages,
                has_log_append_time: config.log.message_timestamp_type == TimestampType::LogAppendTime,
                retention_ms: config.log.retention_ms,
                retention_bytes: config.log.retention_bytes,
            }
        };
        self.topics = self.declared.iter().map(current).collect();
    }

    /// Returns `None` for an internal topic.
    pub fn topic(&self, partition: TopicPartition) -> Option<&TopicSettings> {
        self.topics.iter().find(|topic| topic.name == partition.topic.0.as_str())
    }

    pub fn min_insync_replicas(&self, partition: TopicPartition) -> usize {
        let of_internal = match partition.topic.0.as_str() {
            coordinators::TRANSACTION_TOPIC => self.brokers.transactions.topic_min_isr,
            _ => self.brokers.min_insync_replicas,
        };
        self.topic(partition).map_or(usize::try_from(of_internal).unwrap_or(1), |topic| topic.min_insync_replicas)
    }

    pub fn may_elect_uncleanly(&self, partition: TopicPartition) -> bool {
        let is_of_offsets = partition.topic.0.as_str() == coordinators::OFFSETS_TOPIC;
        let of_internal = is_of_offsets && self.brokers.unclean_leader_election_enable;
        let name = Some(partition.topic.0.to_string());
        let has_own =
            self.declared.iter().any(|topic| Some(&topic.name) == name.as_ref() && topic.config.contains_key(UNCLEAN))
                || self.started.iter().filter_map(unclean_change).any(|(topic, _)| *topic == name);
        let is_off = self.clean_only.contains(if has_own { &name } else { &None });
        !is_off && self.topic(partition).map_or(of_internal, |topic| topic.may_elect_uncleanly)
    }

    pub fn members(&self, group: Name) -> impl Iterator<Item = (Name, &Client)> {
        self.clients.iter().filter(move |(_, client)| client.group == Some(group)).map(|(name, client)| (*name, client))
    }

    /// The clients that write in transactions.
    pub fn writers(&self) -> impl Iterator<Item = (Name, &Client)> {
        self.clients
            .iter()
            .filter(|(_, client)| client.transactional_id.is_some())
            .map(|(name, client)| (*name, client))
    }

    pub fn writers_with<'a>(&'a self, transactional_id: &'a str) -> impl Iterator<Item = &'a Client> {
        self.clients.values().filter(move |client| client.transactional_id.as_deref() == Some(transactional_id))
    }

    /// Whether a client has a property. An unknown client has none.
    pub fn is(&self, client: Name, property: impl FnOnce(&Client) -> bool) -> bool {
        self.clients.get(&client).is_some_and(property)
    }
}

/// The topic and the value, if an action sets `unclean.leader.election.enable`.
fn unclean_change(action: &Action) -> Option<(&Option<String>, &String)> {
    let Action::Admin(AdminAction::AlterConfig { topic, config }) = action else { return None };
    Some((topic, config.get(UNCLEAN)?))
}

impl Client {
    fn of(workload: &Workload, round_trip: Duration) -> Client {
        let is_in_vain = |timeout: Duration, backoff: Duration| timeout <= round_trip || backoff > BACKOFF_MAX;
        let transactional_id = workload.transactional_id();
        match workload {
            Workload::Produce { topic, config, load, .. } => Client {
                backdated: Duration::from_millis(load.timestamp_offset_ms.min(0).unsigned_abs()),
                acks: Some(config.acks),
                is_idempotent: config.enable_idempotence,
                has_several_in_flight: config.max_in_flight_requests_per_connection > 1,
                transactional_id,
                transaction_timeout: Some(config.transaction_timeout),
                output: Some(topic.clone()),
                is_misconfigured: is_in_vain(config.request_timeout, config.reconnect_backoff),
                ..Client::default()
            },
            Workload::Consume { config, membership, .. } => {
                let held = if config.fetch_min_bytes > 1 { config.fetch_max_wait } else { Duration::ZERO };
                let seek = membership.as_ref().and_then(|membership| membership.seek);
                let output = membership.as_ref().and_then(|membership| membership.output.clone());
                Client {
                    acks: output.as_ref().map(|_| Acks::All),
                    is_idempotent: output.is_some(),
                    transactional_id,
                    output,
                    group: membership.as_ref().map(|membership| Name::of(&membership.group)),
                    commit: membership.as_ref().map(|membership| membership.commit),
                    uses_consumer_protocol: config.group_protocol == GroupProtocol::Consumer,
                    is_static: config.group_instance_id.is_some(),
                    max_poll_interval: config.max_poll_interval,
                    may_begin_at_end: config.auto_offset_reset == OffsetReset::Latest
                        || seek.is_some_and(|seek| seek.to == SeekTo::End),
                    reads_uncommitted: config.isolation_level == Isolation::ReadUncommitted,
                    is_misconfigured: is_in_vain(config.request_timeout.saturating_sub(held), config.reconnect_backoff),
                    ..Client::default()
                }
            }
        }
    }
}
