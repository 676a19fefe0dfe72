//! The settings of one client. Those of a simulated client come from the scenario, and those of a
//! user's command from the requests that it sends.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use faultline_config::{
    Acks, ConsumerConfig, GroupProtocol, Isolation, OffsetReset, Stores, Trait,
};
use faultline_scenario::{CommitStyle, Role, SeekTo, Workload};

use crate::rules::prelude::*;
use crate::state::handovers::CommitDue;
use crate::state::limits::Limit;

/// The settings of one workload.
#[derive(Default)]
pub(crate) struct Client {
    /// `None` for a consumer that writes nothing.
    pub acks: Option<Acks>,
    /// Each of its records keeps one sequence.
    pub is_idempotent: bool,
    /// It has sequences, but gives that of a failed attempt to another record.
    pub reuses_sequences: bool,
    pub has_several_in_flight: bool,
    pub transactional_id: Option<String>,
    pub transaction_timeout: Option<Duration>,
    /// The time by which it dates its records back.
    pub backdated: Duration,
    /// How far a command has dated each record back, by the value of the record.
    pub ages: BTreeMap<u64, Duration>,
    /// The topic that it writes to.
    pub output: Option<String>,
    pub group: Option<Name>,
    pub commit: Option<CommitStyle>,
    pub commit_due: CommitDue,
    pub uses_consumer_protocol: bool,
    pub is_static: bool,
    pub max_poll_interval: Duration,
    /// For a producer, the earlier of its own timeout and the one that it gives the broker.
    pub request_timeout: Duration,
    /// It has `auto.offset.reset=latest`, or seeks to the end or to a time.
    pub may_begin_at_end: bool,
    pub reads_uncommitted: bool,
    /// Its library waits for the end of transactions, but does not drop the aborted ones.
    pub returns_aborted: bool,
    /// Its library keeps its offset after a change of leader, without asking whether the log was
    /// truncated.
    pub skips_validation: bool,
    /// The limits that can keep it from finishing.
    pub limits: Vec<Limit>,
    /// It is a user's command, of which only the frames are known.
    pub is_command: bool,
}

impl Client {
    pub(super) fn of(workload: &Workload) -> Client {
        match &workload.role {
            Role::Producer { topic, config, load } => Client {
                backdated: Duration::from_millis(load.timestamp_offset_ms.min(0).unsigned_abs()),
                acks: Some(config.acks),
                is_idempotent: config.enable_idempotence && !config.reuses_sequences(),
                reuses_sequences: config.reuses_sequences(),
                has_several_in_flight: config.max_in_flight_requests_per_connection > 1
                    || config.sends_each_alone(),
                transactional_id: workload.transactional_id(),
                transaction_timeout: Some(config.transaction_timeout),
                request_timeout: config.produce_deadline().min(config.replication_timeout()),
                output: Some(topic.clone()),
                ..Client::default()
            },
            Role::Consumer { config, .. }
            | Role::GroupMember { config, .. }
            | Role::ShareMember { config, .. } => Client::of_consumer(workload, config),
            // Its settings are in its code, so it is checked as a consumer with Kafka's defaults.
            Role::Program { .. } => Client::of_consumer(workload, &ConsumerConfig::default()),
            Role::Command { .. } | Role::Companion { .. } => {
                Client { is_command: true, ..Client::default() }
            }
        }
    }

    fn of_consumer(workload: &Workload, config: &ConsumerConfig) -> Client {
        let membership = workload.membership();
        let seek = membership.and_then(|membership| membership.seek);
        let output = workload.output().map(|output| output.topic.clone());
        Client {
            acks: output.as_ref().map(|_| Acks::All),
            is_idempotent: output.is_some(),
            transactional_id: workload.transactional_id(),
            transaction_timeout: workload.transaction_timeout(),
            output,
            group: membership.map(|membership| Name::of(&membership.group)),
            commit: membership.map(|membership| membership.commit),
            commit_due: commit_due(&workload.role),
            uses_consumer_protocol: config.group_protocol == GroupProtocol::Consumer,
            is_static: config.group_instance_id.is_some(),
            max_poll_interval: config.max_poll_interval,
            request_timeout: config.request_timeout,
            may_begin_at_end: config.auto_offset_reset == OffsetReset::Latest
                || seek.is_some_and(|seek| seek.to != SeekTo::Beginning),
            reads_uncommitted: config.isolation_level == Isolation::ReadUncommitted,
            returns_aborted: config.client.is(Trait::ReturnsAborted),
            skips_validation: !config.client.is(Trait::DetectsTruncation),
            ..Client::default()
        }
    }

    /// Whether one of its batches can pass another that is still in flight.
    pub fn may_overtake(&self) -> bool {
        self.has_several_in_flight && !self.is_idempotent
    }

    /// The cause of harm by one of its retries. `usual` is that of a producer without idempotence.
    pub fn cause_of_retry(&self, usual: Cause) -> Cause {
        if self.reuses_sequences { Cause::SequenceReused } else { usual }
    }

    /// Notes the settings in a command's Produce request. If it has several producers, the weakest
    /// settings count.
    pub(super) fn note_produce_request(&mut self, acks: i16, is_idempotent: bool) {
        let is_first_request = self.acks.is_none();
        self.is_idempotent = is_idempotent && (self.is_idempotent || is_first_request);
        self.has_several_in_flight = true;
        self.acks = Some(match (acks, self.acks) {
            (0, _) | (_, Some(Acks::Zero)) => Acks::Zero,
            (1, _) | (_, Some(Acks::One)) => Acks::One,
            _ => Acks::All,
        });
    }

    /// Notes how old the timestamps of a command's records were when it sent them.
    pub(super) fn note_age(&mut self, values: RangeInclusive<u64>, age: Duration) {
        self.backdated = self.backdated.max(age);
        self.ages.extend(values.map(|value| (value, age)));
    }
}

/// When a member's application or its library commits all that it has polled.
fn commit_due(role: &Role) -> CommitDue {
    let Role::GroupMember { config, membership, .. } = role else { return CommitDue::Never };
    let rebalances_while_working =
        membership.queue.is_some() || config.client.is(Trait::RejoinsInBackground);
    // The rule `duplicate` checks a member with an output.
    if rebalances_while_working || membership.output.is_some() {
        return CommitDue::Never;
    }

    let is_cooperative = config.group_protocol == GroupProtocol::Classic
        && config.partition_assignment_strategy.is_cooperative();
    match membership.commit {
        CommitStyle::Checkpoint | CommitStyle::Transaction => CommitDue::Never,
        CommitStyle::Automatic if !config.enable_auto_commit => CommitDue::Never,
        CommitStyle::Automatic if config.stores() == Stores::EarlierPolls => CommitDue::Never,
        // A cooperative member polls during a rebalance, and then revokes without another commit
        // (`ConsumerCoordinator.onJoinComplete`).
        CommitStyle::Automatic if is_cooperative => CommitDue::AtClose,
        CommitStyle::Automatic | CommitStyle::Before | CommitStyle::After => {
            CommitDue::AtRevocationAndClose
        }
    }
}
