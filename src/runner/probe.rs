//! The probe is a client with default settings that tries a healed cluster: it writes to every
//! partition, reads that back, joins a group, commits, and finishes a transaction. It uses only the
//! coordinators that the run has started.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use faultline_checker::{ClusterState, sanity};
use faultline_client::{
    ClientError, Consumer, Outcome, Producer, ProducerRecord, TransactionState,
};
use faultline_config::{BrokerConfig, ConsumerConfig, ProducerConfig};
use faultline_protocol::coordinators::{OFFSETS_TOPIC, TRANSACTION_TOPIC};
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use faultline_scenario::Variant;
use faultline_world::{Endpoint, Event, HostPort, Process, Time, World};

use super::recorder::Recorder;

/// The probe's `client.id`, `group.id` and `transactional.id`.
const ID: &str = "faultline-probe";

/// The tasks of the probe, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Task {
    Write,
    Read,
    Join,
    Commit,
    BeginTransaction,
    EndTransaction,
    Done,
}

impl Task {
    /// Words that follow "could not", or `None` if the probe is done.
    pub fn words(self) -> Option<&'static str> {
        Some(match self {
            Task::Write => "write to every partition",
            Task::Read => "read its records back",
            Task::Join => "join a group",
            Task::Commit => "commit an offset",
            Task::BeginTransaction => "begin a transaction",
            Task::EndTransaction => "finish a transaction",
            Task::Done => return None,
        })
    }
}

/// The parts of a cluster that must make progress, and that the probe therefore tries.
#[derive(Clone)]
pub struct Plan {
    /// There is at least one.
    pub partitions: Vec<TopicPartition>,
    has_groups: bool,
    has_transactions: bool,
}

impl Plan {
    /// Returns `None` if nothing is promised, or if the cluster has already failed to recover.
    pub fn of(
        variant: &Variant,
        state: &ClusterState,
        partitions: &[TopicPartition],
    ) -> Option<Plan> {
        let is_promised = |id: &&TopicPartition| {
            let partition = &state.partitions[*id];
            state.why_not_writable(partition).or(state.why_not_readable(partition)).is_none()
        };
        let partitions = Vec::from_iter(partitions.iter().filter(is_promised).map(|id| id.plain()));
        if partitions.is_empty() || !state.has_recovered() {
            return None;
        }

        let works = |topic| {
            !state.partitions_of(topic).is_empty() && state.why_no_coordinator(topic, ID).is_none()
        };
        let member = ConsumerConfig::default();
        let timeout_max = variant.cluster.config.transactions.timeout_max;
        Some(Plan {
            partitions,
            has_groups: works(OFFSETS_TOPIC) && !sanity::may_never_form(variant, &member),
            has_transactions: works(TRANSACTION_TOPIC)
                && ProducerConfig::default().transaction_timeout <= timeout_max,
        })
    }
}

pub struct Probe {
    world: World,
    plan: Plan,
    bootstrap: Vec<HostPort>,
    recorder: Recorder,
    producer: Producer,
    consumer: Consumer,
    task: Task,
    /// The offset of its record in each partition that has responded, or `None` if the topic's
    /// settings reject it.
    written: BTreeMap<TopicPartition, Option<Offset>>,
}

impl Probe {
    pub fn new(world: World, plan: Plan, bootstrap: Vec<HostPort>, recorder: Recorder) -> Probe {
        let producer = Producer::new(&world, producer_config(""), bootstrap.clone());
        let consumer = Consumer::new(&world, consumer_config(None), bootstrap.clone());
        Probe {
            world,
            plan,
            bootstrap,
            recorder,
            producer,
            consumer,
            task: Task::Write,
            written: BTreeMap::new(),
        }
    }

    /// The time for each task: the patience of a default producer, one change of an ISR, and one
    /// first rebalance.
    pub fn bound(brokers: &BrokerConfig) -> Duration {
        ProducerConfig::default().delivery_timeout
            + brokers.replica_lag_time_max * 2
            + brokers.groups.initial_rebalance_delay
    }

    fn send(&mut self, to: TopicPartition, net: &mut Endpoint) {
        let record = ProducerRecord {
            topic: to.topic.clone(),
            partition: Some(to.partition),
            // A compacted topic needs a key.
            key: Some(Bytes::from_static(b"p")),
            value: Some(Bytes::new()),
            headers: Vec::new(),
            timestamp_ms: None,
        };
        self.producer.send(self.world.now(), record, net);
    }

    fn accepted(&self) -> Vec<(TopicPartition, Offset)> {
        self.written
            .iter()
            .filter_map(|(partition, offset)| Some((*partition, (*offset)?)))
            .collect()
    }

    fn begin(&mut self, task: Task, net: &mut Endpoint) {
        let now = self.world.now();
        let first = self.plan.partitions[0];
        self.task = task;

        match task {
            Task::Write => {
                for partition in self.plan.partitions.clone() {
                    self.send(partition, net);
                }
            }
            Task::Read => {
                self.consumer
                    .assign(self.accepted().iter().map(|(partition, _)| *partition).collect(), net);
                for (partition, offset) in self.accepted() {
                    self.consumer.seek(&partition, offset);
                }
            }
            Task::Join if !self.plan.has_groups => self.begin(Task::BeginTransaction, net),
            Task::Join => {
                self.consumer =
                    Consumer::new(&self.world, consumer_config(Some(ID)), self.bootstrap.clone());
                self.consumer.subscribe(vec![first.topic.clone()]);
            }
            Task::Commit => {
                let offsets = vec![(first, Offset::ZERO, LeaderEpoch::NONE)];
                self.consumer.commit(now, Some(offsets), true, net);
            }
            Task::BeginTransaction if !self.plan.has_transactions => self.begin(Task::Done, net),
            Task::BeginTransaction => {
                self.producer =
                    Producer::new(&self.world, producer_config(ID), self.bootstrap.clone());
                self.producer.init_transactions(now, net);
            }
            Task::EndTransaction => {
                self.producer.begin_transaction();
                for (partition, _) in self.accepted() {
                    self.send(partition, net);
                }
                self.producer.end_transaction(now, true, net);
            }
            Task::Done => {}
        }

        self.recorder.state().probe = Some(self.task);
        self.recorder.notify();
    }

    fn record_deliveries(&mut self) {
        for report in self.producer.take_reports() {
            let offset = match report.outcome {
                Outcome::Ok { offset } => offset,
                Outcome::Failed {
                    error:
                        ClientError::Broker(
                            ErrorCode::MessageTooLarge
                            | ErrorCode::RecordListTooLarge
                            | ErrorCode::InvalidTimestamp,
                        ),
                } => None,
                Outcome::Failed { .. } | Outcome::Unknown { .. } => continue,
            };
            if let Some(partition) = report.partition {
                self.written.insert(partition, offset);
            }
        }
    }

    /// Works on the present task, and returns the next one if it is done.
    fn advance(&mut self, net: &mut Endpoint) -> Option<Task> {
        // No event announces the records that `max.poll.records` has held back.
        self.consumer.poll(self.world.now(), net);
        while self.consumer.has_fetched() {
            self.consumer.poll(self.world.now(), net);
        }
        self.record_deliveries();

        let is_ready = self.producer.transaction() == Some(TransactionState::Ready);
        let is_read = |(partition, offset): &(TopicPartition, Offset)| {
            self.consumer.position(partition) > Some(*offset)
        };
        let (is_done, next) = match self.task {
            Task::Write => (self.written.len() == self.plan.partitions.len(), Task::Read),
            Task::Read => (self.accepted().iter().all(is_read), Task::Join),
            Task::Join => (!self.consumer.assignment().is_empty(), Task::Commit),
            Task::Commit => {
                let commits = self.consumer.take_commits();
                (commits.iter().any(|commit| commit.result.is_ok()), Task::BeginTransaction)
            }
            Task::BeginTransaction => (is_ready, Task::EndTransaction),
            Task::EndTransaction => (is_ready, Task::Done),
            Task::Done => return None,
        };
        if is_done { Some(next) } else { None }
    }

    fn step(&mut self, net: &mut Endpoint) {
        while let Some(task) = self.advance(net) {
            self.begin(task, net);
        }
    }
}

fn producer_config(transactional_id: &str) -> ProducerConfig {
    ProducerConfig {
        client_id: ID.to_owned(),
        transactional_id: transactional_id.to_owned(),
        ..ProducerConfig::default()
    }
}

fn consumer_config(group_id: Option<&str>) -> ConsumerConfig {
    ConsumerConfig {
        client_id: ID.to_owned(),
        group_id: group_id.map(str::to_owned),
        ..ConsumerConfig::default()
    }
}

impl Process for Probe {
    fn start(&mut self, net: &mut Endpoint) {
        self.begin(Task::Write, net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        if !self.producer.on_event(&mut event, net) {
            self.consumer.on_event(&mut event, net);
        }
        self.step(net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.producer.on_timer(net);
        self.consumer.on_timer(net);
        self.step(net);
    }

    fn deadline(&self) -> Option<Time> {
        Time::earliest([self.producer.deadline(), self.consumer.deadline()])
    }

    fn is_finished(&self) -> bool {
        self.task == Task::Done
    }
}
