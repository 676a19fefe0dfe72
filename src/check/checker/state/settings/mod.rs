//! The settings that the rules depend on. A change counts from the start of the fault that makes
//! it, and not before.

mod changes;
mod client;

use std::collections::BTreeMap;

use faultline_config::BrokerConfig;
use faultline_log::TimestampType;
use faultline_protocol::coordinators;
use faultline_scenario::{Action, AdminAction, ProcessAction, Topic, Variant, Workload};
use faultline_trace::CommandEvent;

use self::changes::{Change, Changes, Confirmed};
pub(crate) use self::client::Client;
use crate::rules::prelude::*;
use crate::sanity;

const UNCLEAN: &str = "unclean.leader.election.enable";
const MIN_ISR: &str = "min.insync.replicas";

#[derive(Default)]
pub(crate) struct Settings {
    /// The configuration with which the brokers began.
    pub brokers: BrokerConfig,
    pub broker_count: i64,
    pub clients: BTreeMap<Name, Client>,
    /// A user's program takes part. The history gives its records numbers that their payloads lack.
    pub has_programs: bool,
    /// The schedule of faults.
    pub actions: Vec<Action>,
    /// The faults that have started, in that order.
    pub started: Vec<Action>,
    /// The changes of [`UNCLEAN`] and of [`MIN_ISR`], by that key.
    changes: BTreeMap<&'static str, Changes>,
    /// The highest offset below which a command has asked to delete the records of a partition.
    pub purged: BTreeMap<Name, i64>,
    /// The topics as the scenario declares them.
    declared: Vec<Topic>,
    topics: Vec<TopicSettings>,
}

/// The weakest guarantees that a topic has made so far. Brokers hear of a change at different
/// times.
pub(crate) struct TopicSettings {
    name: String,
    pub min_insync_replicas: usize,
    pub may_elect_uncleanly: bool,
    pub flush_messages: u64,
    pub has_log_append_time: bool,
    compacts: bool,
    pub retention_ms: i64,
    pub retention_bytes: i64,
}

impl Settings {
    pub fn of(variant: &Variant) -> Settings {
        let cluster = &variant.cluster;
        let client = |workload: &Workload| {
            let limits = sanity::limits(variant, workload);
            (Name::of(workload.name()), Client { limits, ..Client::of(workload) })
        };
        let mut settings = Settings {
            brokers: cluster.config.clone(),
            broker_count: i64::from(cluster.brokers) - variant.later_brokers().count() as i64,
            clients: variant.workloads.iter().map(client).collect(),
            has_programs: variant.has_command_workloads()
                || variant.workloads.iter().any(|workload| workload.program().is_some()),
            actions: variant.faults.iter().map(|fault| fault.action.clone()).collect(),
            declared: variant.topics.clone(),
            ..Settings::default()
        };
        settings.update_topics();
        settings
    }

    /// Notes what a command's requests show about its settings.
    pub fn learn_from_command(&mut self, command: Name, event: &CommandEvent) {
        match *event {
            CommandEvent::Sends { acks, is_idempotent } => {
                self.clients.entry(command).or_default().note_produce_request(acks, is_idempotent);
            }
            CommandEvent::Stamped { first, last, age_ms } => {
                let age = Duration::from_millis(age_ms);
                self.clients.entry(command).or_default().note_age(first..=last, age);
            }
            CommandEvent::AskedToDelete { partition, offset } => {
                // In DeleteRecords, -1 stands for the high watermark, wherever that is.
                let highest = self.purged.entry(partition).or_default();
                *highest = if offset < 0 { i64::MAX } else { offset.max(*highest) };
            }
            _ => {}
        }
    }

    /// Notes that a fault has started, which may change settings.
    pub fn fault_started(&mut self, fault: usize, action: Action) {
        let is_reset = matches!(action, Action::Admin(AdminAction::DeleteTopic { .. }));
        for key in [UNCLEAN, MIN_ISR] {
            if is_reset || Change::of(key, &action).is_some() {
                self.changes.entry(key).or_default().begin(fault);
            }
        }

        let is_change =
            matches!(action, Action::Admin(_) | Action::Process(ProcessAction::Restart { .. }));
        self.started.push(action);
        if is_change {
            self.update_topics();
        }
    }

    /// Whether an operator has asked to cancel the reassignment of a partition.
    pub fn has_cancelled_reassignment(&self, partition: TopicPartition) -> bool {
        self.started.iter().any(|action| {
            matches!(action, Action::Admin(AdminAction::CancelReassignment { of })
                if *of == **partition.topic || *of == *partition.plain().name)
        })
    }

    /// Whether an operator has asked a broker to move a replica to another log directory.
    pub fn has_moved_replica(&self, partition: TopicPartition, on: BrokerId) -> bool {
        self.started.iter().any(|action| {
            matches!(action, Action::Admin(AdminAction::MoveReplica { of, broker, .. })
                if partition.is_of(of) && i64::from(*broker) == i64::from(on.0))
        })
    }

    /// Notes that the cluster has confirmed a fault's request. Its values are certain from now on,
    /// unless another change has overlapped it.
    pub fn confirm(&mut self, fault: usize, now: EventId) {
        let action = &self.actions[fault];
        for (key, changes) in &mut self.changes {
            let was_alone = changes.end(fault);
            let latest = self.started.iter().rfind(|started| Change::of(key, started).is_some());
            if was_alone
                && latest == Some(action)
                && let Some(change) = Change::of(key, action)
            {
                changes.confirm(&change, now);
            }
        }
    }

    /// The changes of a setting that faults have asked for so far.
    fn requested(&self, key: &'static str) -> impl Iterator<Item = Change<'_>> {
        self.started.iter().filter_map(move |action| Change::of(key, action))
    }

    /// The confirmed value for a partition: that of its topic if the topic sets one, and otherwise
    /// the brokers' default.
    fn confirmed(&self, key: &'static str, partition: TopicPartition) -> Option<&Confirmed> {
        let name = partition.topic.as_str();
        let is_declared =
            self.declared.iter().any(|topic| topic.name == name && topic.config.contains_key(key));
        let has_own = is_declared || self.requested(key).any(|change| change.topic == Some(name));

        let topic = if has_own { Some(name) } else { None };
        self.changes.get(key)?.confirmed(topic)
    }

    /// The `min.insync.replicas` that a leader must know of, because the metadata log has it before
    /// the election.
    pub fn min_isr_before(&self, partition: TopicPartition, election: EventId) -> Option<usize> {
        let confirmed = self.confirmed(MIN_ISR, partition)?;
        if confirmed.since < election { confirmed.value.parse().ok() } else { None }
    }

    /// The highest `min.insync.replicas` that a partition may have now.
    pub fn highest_min_isr(&self, partition: TopicPartition) -> usize {
        if let Some(confirmed) = self.min_isr_before(partition, EventId::END) {
            return confirmed;
        }

        let mut highest = self.min_insync_replicas(partition);
        if let Some(topic) =
            self.declared.iter().find(|topic| topic.name == partition.topic.as_str())
        {
            let initial = topic.effective_config(&self.brokers).min_insync_replicas;
            highest = highest.max(initial as usize);
        }

        let requested = self.requested(MIN_ISR).filter_map(|change| change.value.parse().ok());
        for min_isr in requested.chain(self.min_isrs_of_restarts()) {
            highest = highest.max(min_isr);
        }
        highest
    }

    /// The values of `min.insync.replicas` with which faults have restarted brokers.
    fn min_isrs_of_restarts(&self) -> impl Iterator<Item = usize> {
        self.started.iter().filter_map(|action| match action {
            Action::Process(ProcessAction::Restart { config }) => config.get(MIN_ISR)?.parse().ok(),
            _ => None,
        })
    }

    /// Computes the [`TopicSettings`] again from the faults that have started.
    fn update_topics(&mut self) {
        let lowest_restart_min_isr = self.min_isrs_of_restarts().min();

        self.topics.clear();
        for topic in &self.declared {
            let config = topic.loosest_config_after(&self.brokers, &self.started);
            let mut min_isr = usize::try_from(config.min_insync_replicas).unwrap_or(1);
            if !topic.config.contains_key(MIN_ISR)
                && let Some(restarted) = lowest_restart_min_isr
            {
                min_isr = min_isr.min(restarted);
            }
            self.topics.push(TopicSettings {
                name: topic.name.clone(),
                min_insync_replicas: min_isr,
                may_elect_uncleanly: config.unclean_leader_election_enable,
                flush_messages: config.log.flush_messages,
                has_log_append_time: config.log.message_timestamp_type
                    == TimestampType::LogAppendTime,
                compacts: config.log.cleanup_policy.compacts(),
                retention_ms: config.log.retention_ms,
                retention_bytes: config.log.retention_bytes,
            });
        }
    }

    pub fn compacted_topics(&self) -> impl Iterator<Item = &str> {
        self.topics.iter().filter(|topic| topic.compacts).map(|topic| topic.name.as_str())
    }

    /// Whether a fault has asked to raise the `min.insync.replicas` of a partition above this size
    /// of its ISR.
    pub fn has_raised_min_isr(&self, partition: TopicPartition, isr_size: usize) -> bool {
        if self.min_insync_replicas(partition) > isr_size {
            return false;
        }

        self.requested(MIN_ISR).any(|change| {
            let applies = change.topic.is_none_or(|name| name == partition.topic.as_str());
            applies && change.value.parse().is_ok_and(|raised: usize| isr_size < raised)
        })
    }

    /// Returns `None` for an internal topic.
    pub fn topic(&self, partition: TopicPartition) -> Option<&TopicSettings> {
        self.topics.iter().find(|topic| topic.name == partition.topic.as_str())
    }

    /// The lowest `min.insync.replicas` of a declared topic so far, or the initial one of another.
    pub fn min_insync_replicas(&self, partition: TopicPartition) -> usize {
        if let Some(topic) = self.topic(partition) {
            return topic.min_insync_replicas;
        }

        let min_isr = match partition.topic.as_str() {
            coordinators::TRANSACTION_TOPIC => self.brokers.transactions.topic_min_isr,
            coordinators::SHARE_STATE_TOPIC => self.brokers.shares.topic_min_isr.into(),
            _ => self.brokers.min_insync_replicas,
        };
        usize::try_from(min_isr).unwrap_or(1)
    }

    /// Whether the controller may have unclean elections switched on for a partition.
    pub fn may_elect_uncleanly(&self, partition: TopicPartition) -> bool {
        if let Some(confirmed) = self.confirmed(UNCLEAN, partition)
            && faultline_config::boolean(&confirmed.value) == Some(false)
        {
            return false;
        }
        if let Some(topic) = self.topic(partition) {
            return topic.may_elect_uncleanly;
        }

        // The transaction log is created with the setting off. Other undeclared topics follow the
        // brokers' default.
        if partition.topic.as_str() == coordinators::TRANSACTION_TOPIC {
            return false;
        }
        let was_switched_on = self.requested(UNCLEAN).any(|change| {
            change.topic.is_none() && faultline_config::boolean(change.value) == Some(true)
        });
        self.brokers.unclean_leader_election_enable || was_switched_on
    }

    pub fn members(&self, group: Name) -> impl Iterator<Item = (Name, &Client)> {
        self.clients
            .iter()
            .filter(move |(_, client)| client.group == Some(group))
            .map(|(name, client)| (*name, client))
    }

    /// The clients that write in transactions.
    pub fn writers(&self) -> impl Iterator<Item = (Name, &Client)> {
        self.clients
            .iter()
            .filter(|(_, client)| client.transactional_id.is_some())
            .map(|(name, client)| (*name, client))
    }

    pub fn writers_with<'a>(
        &'a self,
        transactional_id: &'a str,
    ) -> impl Iterator<Item = &'a Client> {
        self.clients
            .values()
            .filter(move |client| client.transactional_id.as_deref() == Some(transactional_id))
    }

    /// Whether a client has a property. An unknown client has none.
    pub fn client_is(&self, client: Name, property: impl FnOnce(&Client) -> bool) -> bool {
        self.clients.get(&client).is_some_and(property)
    }
}
