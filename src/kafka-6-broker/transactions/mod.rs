//! The broker's side of transactions. As coordinator it carries requests to
//! [`coordinator`](faultline_coordinator) and responses back (`requests`), and sends markers to the leaders of partitions
//! (`markers`). As leader it writes them (`write_markers`), and asks the coordinator before it takes a transaction's first
//! batch (`verification`).

mod markers;
mod requests;
mod verification;
mod write_markers;

use std::cell::RefCell;
use std::collections::BTreeMap;

use faultline_config::features::TRANSACTION_VERSION;
use faultline_coordinator::{
    Ticket, TopicAndPartition, TransactionCoordinator, TransactionMoment, TransactionObservation, TransactionStep,
};
use faultline_protocol::coordinators::TRANSACTION_TOPIC;
use faultline_protocol::observe::{EndedBy, Observation, TransactionEvent};
use faultline_protocol::{ErrorCode, TopicPartition};
use faultline_server::ReplyTo;
use faultline_server::metadata::ImageChanges;
use faultline_world::{Disk, Endpoint, Time, World};
use kafka_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use uuid::Uuid;

use self::markers::MarkerSender;
use self::verification::Verifications;
pub(super) use self::verification::Verified;
pub(super) use self::write_markers::DelayedMarkers;
use super::coordinator_log::Logs;
use super::{Broker, BrokerOptions, Key};

/// acks=all (`TransactionLog.EnforcedRequiredAcks`)
const ACKS_ALL: i16 = -1;

pub(super) struct Transactions {
    coordinator: TransactionCoordinator,
    /// The id of `__transaction_state`, once it exists.
    topic: Option<Uuid>,
    /// The coordinator was asked or told something: it may have responses and markers.
    has_news: bool,
    last_ticket: u64,
    waiting: BTreeMap<Ticket, Waiting>,
    /// AddPartitionsToTxn requests of several transactions.
    adding: BTreeMap<u64, Adding>,
    pub markers: MarkerSender,
    pub verifications: Verifications,
    disk: Disk,
}

/// Who waits for a response.
enum Waiting {
    Begin(ReplyTo),
    /// One transaction of the request under this key, and its place there.
    Add(u64, usize),
    AddOffsets(ReplyTo),
    End(ReplyTo),
}

struct Adding {
    to: ReplyTo,
    results: Vec<AddPartitionsToTxnResult>,
    outstanding: usize,
}

impl Transactions {
    pub fn new(world: &World, options: &BrokerOptions) -> Transactions {
        Transactions {
            coordinator: TransactionCoordinator::new(options.config.transactions.clone()),
            topic: None,
            has_news: false,
            last_ticket: 0,
            waiting: BTreeMap::new(),
            adding: BTreeMap::new(),
            markers: MarkerSender::new(world, options),
            verifications: Verifications::new(world, options),
            disk: world.disk(),
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        let loaded = self.coordinator.loading().filter_map(|wait| self.disk.over_at(wait)).min();
        Time::earliest([self.coordinator.deadline(), loaded, self.markers.deadline(), self.verifications.deadline()])
    }

    pub fn has_news(&self) -> bool {
        self.has_news
    }

    /// Whether `key` is a partition of `__transaction_state`.
    pub fn is_of_topic(&self, key: Key) -> bool {
        self.topic == Some(key.0)
    }

    fn ticket(&mut self, waiting: Waiting) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.waiting.insert(ticket, waiting);
        ticket
    }
}

fn event_of(step: TransactionStep) -> TransactionEvent {
    let named = |partitions: Vec<TopicAndPartition>| {
        partitions.iter().map(|(topic, partition)| TopicPartition::new(topic.as_str(), *partition)).collect()
    };
    match step {
        TransactionStep::Initialized { producer: (producer_id, producer_epoch) } => {
            TransactionEvent::Initialized { producer_id, producer_epoch }
        }
        TransactionStep::Added { producer: (producer_id, producer_epoch), partitions, begins } => {
            TransactionEvent::Added { producer_id, producer_epoch, partitions: named(partitions), begins }
        }
        TransactionStep::AwaitsClock { partitions } => TransactionEvent::AwaitsClock { partitions: named(partitions) },
        TransactionStep::Decided { is_commit, by } => {
            let by = match by {
                faultline_coordinator::EndedBy::Producer => EndedBy::Producer,
                faultline_coordinator::EndedBy::Successor => EndedBy::Successor,
                faultline_coordinator::EndedBy::Timeout => EndedBy::Timeout,
            };
            TransactionEvent::Decided { is_commit, by }
        }
        TransactionStep::Marked { partitions } => TransactionEvent::Marked { partitions: named(partitions) },
        TransactionStep::Completed => TransactionEvent::Completed,
    }
}

impl Broker {
    /// Lets the coordinator do something, and carries out what it wants done. `settle` sends responses and markers.
    fn coordinate_transactions<T>(
        &mut self,
        now: Time,
        net: &mut Endpoint,
        act: impl FnOnce(&mut TransactionCoordinator, TransactionMoment<'_>, &mut Logs<'_>) -> T,
    ) -> T {
        let wall_ms = self.world.wall_clock_ms();
        let transactions = &mut self.background.transactions;
        transactions.has_news = true;
        let mut logs = Logs {
            now,
            wall_ms,
            topic: (TRANSACTION_TOPIC, transactions.topic),
            required_acks: ACKS_ALL,
            partitions: &mut self.partitions,
            env: &self.env,
            touched: &mut self.touched,
            disk: self.connections.disk(),
            failed: None,
        };
        // The producer ids, and whether a new block is to be asked for.
        let ids = RefCell::new((&mut self.producer_ids, false));
        let new_producer_id = || {
            let (ids, wants_block) = &mut *ids.borrow_mut();
            let (id, wants) = ids.generate(now);
            *wants_block |= wants;
            id.ok_or(ErrorCode::CoordinatorLoadInProgress)
        };
        let moment = TransactionMoment { now, wall_ms, new_producer_id: &new_producer_id };
        let done = act(&mut transactions.coordinator, moment, &mut logs);
        let failed = logs.failed;
        if ids.into_inner().1 {
            self.ask_for_producer_ids(now, net);
        }
        if let Some((key, error)) = failed {
            self.storage_failed(now, key, error);
        }
        for TransactionObservation { transactional_id, step } in
            self.background.transactions.coordinator.take_observations()
        {
            self.env.observe(now, Observation::Transaction(transactional_id.to_string(), event_of(step)));
        }
        done
    }

    /// Sends what the coordinator has answered, and the markers that it wants written.
    pub(super) fn settle_transactions(&mut self, now: Time, net: &mut Endpoint) {
        let transactions = &mut self.background.transactions;
        transactions.has_news = false;
        let responses = transactions.coordinator.take_responses();
        for markers in transactions.coordinator.take_markers() {
            transactions.markers.add(markers);
        }
        for (ticket, response) in responses {
            if let Some(waiting) = self.background.transactions.waiting.remove(&ticket) {
                self.respond_transaction(waiting, response, net);
            }
        }
        self.send_markers(now, net);
    }

    /// The high watermark or the leadership of a partition of `__transaction_state` has changed.
    pub(super) fn on_transaction_partition_touched(&mut self, now: Time, key: Key, net: &mut Endpoint) {
        let Some(hosted) = self.partitions.get(&key) else { return };
        let high_watermark = hosted.partition.log().high_watermark();
        self.coordinate_transactions(now, net, |coordinator, moment, logs| {
            coordinator.on_high_watermark(moment, key.1, high_watermark, logs);
        });
    }

    pub(super) fn on_transactions_timer(&mut self, now: Time, net: &mut Endpoint) {
        if self.background.transactions.coordinator.is_loading() {
            let disk = self.connections.disk().clone();
            self.coordinate_transactions(now, net, |coordinator, moment, logs| {
                coordinator.finish_loading(moment, logs, |wait| disk.is_over(now, wait));
            });
        }
        if self.background.transactions.coordinator.deadline().is_some_and(|at| at <= now) {
            self.coordinate_transactions(now, net, |coordinator, moment, logs| coordinator.on_timer(moment, logs));
        }
        self.retry_verifications(now, net);
        self.send_markers(now, net);
    }

    /// What new metadata means for the coordinator: its feature's level, elections and resignations.
    pub(super) fn publish_to_transactions(&mut self, now: Time, changes: &ImageChanges, net: &mut Endpoint) {
        let level = self.env.image.level_of(TRANSACTION_VERSION, &self.file_config);
        self.background.transactions.coordinator.set_transaction_version(level);
        let topic = self.env.image.topic_ids.get(TRANSACTION_TOPIC).copied();
        if topic != self.background.transactions.topic {
            for partition in self.background.transactions.coordinator.partitions().collect::<Vec<_>>() {
                self.coordinate_transactions(now, net, |coordinator, moment, _| {
                    coordinator.on_resignation(moment, partition);
                });
            }
            self.background.transactions.topic = topic;
        }
        for &key in changes.partitions.iter().filter(|key| Some(key.0) == topic) {
            let Some((leads, epoch)) = self.leadership(key) else { continue };
            self.coordinate_transactions(now, net, |coordinator, moment, logs| match leads {
                true => coordinator.on_election(moment, key.1, epoch, logs),
                false => coordinator.on_resignation(moment, key.1),
            });
        }
    }

    /// How many partitions `__transaction_state` has, or will have.
    fn transaction_partitions(&self) -> i32 {
        let transactions = &self.background.transactions;
        let existing = self.partition_count(transactions.topic);
        existing.unwrap_or(transactions.coordinator.config().topic_num_partitions)
    }
}
