//! The broker's side of group coordination: finds coordinators, carries requests to
//! [`coordinator`](faultline_coordinator) and responses back, appends what it decides, and tells it of elections and of the
//! high watermark (`KafkaApis`, `BrokerMetadataPublisher.updateCoordinator`, `CoordinatorPartitionWriter`).

mod requests;
mod responses;

use std::collections::BTreeSet;

use faultline_coordinator::{GroupCoordinator, GroupObservation, Response, Ticket, TopicMetadata};
use faultline_log::EndMarker;
use faultline_protocol::coordinators::partition_for;
use faultline_protocol::observe::{GroupEvent, Observation};
use faultline_protocol::wire::{RequestFrame, message_of};
use faultline_protocol::{BrokerId, ErrorCode, Offset, TopicPartition};
use faultline_server::ReplyTo;
use faultline_server::metadata::{BrokerRegistration, ImageChanges};
use faultline_world::{Disk, Endpoint, Time, World};
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{
    ApiKey, FindCoordinatorRequest, FindCoordinatorResponse, TopicName, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use rustc_hash::FxHashMap;
use uuid::Uuid;

use super::coordinator_log::Logs;
use super::{Broker, BrokerOptions, Key};

/// acks=1: the group coordinator waits for the high watermark itself, so too few in-sync replicas delay what it writes, but
/// never refuse it (`CoordinatorPartitionWriter.append`).
const ACKS_LEADER: i16 = 1;

pub(super) struct Groups {
    coordinator: GroupCoordinator,
    /// The id of `__consumer_offsets`, once it exists.
    topic: Option<Uuid>,
    /// The coordinator was asked or told something: it may have responses.
    has_news: bool,
    last_ticket: u64,
    waiting: FxHashMap<Ticket, Waiting>,
    /// Requests whose parts different partitions answer.
    gathering: FxHashMap<u64, Gathering>,
}

/// Who waits for a response.
enum Waiting {
    /// All of a response but, perhaps, what was refused before the coordinator was asked.
    Whole(ReplyTo, Refused),
    /// A part of a response, by the key of its [`Gathering`].
    Part(u64),
}

/// Partitions of a request that do not exist, by topic.
type Refused = Vec<(TopicName, Vec<i32>)>;

/// A TxnOffsetCommit request that waits for the transaction's coordinator.
pub(super) struct TransactionalCommit {
    pub to: ReplyTo,
    pub request: TxnOffsetCommitRequest,
    frame: RequestFrame,
    refused: Refused,
}

struct Gathering {
    to: ReplyTo,
    key: ApiKey,
    /// The client asks what it may do with the groups.
    asks_operations: bool,
    /// In the order of their tickets.
    parts: Vec<(Ticket, Option<Response>)>,
}

impl Groups {
    pub fn new(world: &World, options: &BrokerOptions) -> Groups {
        Groups {
            coordinator: GroupCoordinator::new(options.config.groups.clone(), world.rng("group-coordinator")),
            topic: None,
            has_news: false,
            last_ticket: 0,
            waiting: FxHashMap::default(),
            gathering: FxHashMap::default(),
        }
    }

    /// When the coordinator wants to be asked. Loading that waits for a stall of the disk to end has no time.
    pub fn deadline(&self, disk: &Disk) -> Option<Time> {
        let deadline = self.coordinator.deadline();
        if self.coordinator.is_loading() { Time::earliest([deadline, self.loaded_at(disk)]) } else { deadline }
    }

    #[cold]
    fn loaded_at(&self, disk: &Disk) -> Option<Time> {
        self.coordinator.loading().filter_map(|wait| disk.over_at(wait)).min()
    }

    pub fn has_news(&self) -> bool {
        self.has_news
    }

    /// Whether `key` is a partition of `__consumer_offsets`.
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

impl Broker {
    /// Lets the coordinator do something, and carries out what it wants done. `settle` sends the responses.
    fn coordinate<T>(
        &mut self,
        now: Time,
        act: impl FnOnce(&mut GroupCoordinator, (Time, i64), &mut Logs<'_>) -> T,
    ) -> T {
        let wall_ms = self.world.wall_clock_ms();
        self.groups.has_news = true;
        let mut logs = Logs {
            now,
            wall_ms,
            topic: (faultline_protocol::coordinators::OFFSETS_TOPIC, self.groups.topic),
            required_acks: ACKS_LEADER,
            partitions: &mut self.partitions,
            env: &self.env,
            touched: &mut self.touched,
            disk: self.connections.disk(),
            failed: None,
        };
        let done = act(&mut self.groups.coordinator, (now, wall_ms), &mut logs);
        if let Some((key, error)) = logs.failed {
            self.storage_failed(now, key, error);
        }
        for news in self.groups.coordinator.take_observations() {
            let observation = match news {
                GroupObservation::Deleted(group) => Observation::Group(group.to_string(), GroupEvent::Deleted),
                GroupObservation::UnawaitedSync(group) => {
                    Observation::Group(group.to_string(), GroupEvent::UnawaitedSync)
                }
                GroupObservation::RefusedJoin(group) => Observation::Group(group.to_string(), GroupEvent::RefusedJoin),
                GroupObservation::ExpiredEarly(group) => {
                    Observation::Group(group.to_string(), GroupEvent::ExpiredEarly)
                }
                GroupObservation::AssignmentAwaitsClock(group) => {
                    Observation::Group(group.to_string(), GroupEvent::AssignmentAwaitsClock)
                }
                GroupObservation::Downgraded { group, generation } => {
                    Observation::Group(group.to_string(), GroupEvent::Downgraded { generation })
                }
                GroupObservation::OffsetExpired { group, topic, partition, offset, is_rebalancing } => {
                    Observation::Group(
                        group.to_string(),
                        GroupEvent::OffsetExpired {
                            partition: TopicPartition::new(topic.as_str(), partition),
                            offset: Offset(offset),
                            is_rebalancing,
                        },
                    )
                }
                GroupObservation::Unclaimed { group, topic, partition } => Observation::Group(
                    group.to_string(),
                    GroupEvent::Unclaimed { partition: TopicPartition::new(topic.as_str(), partition) },
                ),
            };
            self.env.observe(now, observation);
        }
        done
    }

    /// Writes the marker that ends a producer's transaction in a partition of `__consumer_offsets`; returns the log end.
    pub(super) fn end_group_transaction(
        &mut self,
        now: Time,
        partition: i32,
        producer: (i64, i16),
        marker: (EndMarker, i16),
    ) -> Result<Offset, ErrorCode> {
        self.coordinate(now, |groups, at, logs| groups.end_transaction(at, partition, producer, marker, logs))
    }

    /// Sends what the coordinator has answered.
    pub(super) fn send_group_responses(&mut self, net: &mut Endpoint) {
        self.groups.has_news = false;
        for (ticket, response) in self.groups.coordinator.take_responses() {
            match self.groups.waiting.remove(&ticket) {
                None => {}
                Some(Waiting::Whole(to, refused)) => self.respond_group(to, response, refused, net),
                Some(Waiting::Part(id)) => self.gather(id, ticket, response, net),
            }
        }
    }

    fn gather(&mut self, id: u64, ticket: Ticket, response: Response, net: &mut Endpoint) {
        let Some(gathering) = self.groups.gathering.get_mut(&id) else { return };
        if let Some((_, part)) = gathering.parts.iter_mut().find(|(of, _)| *of == ticket) {
            *part = Some(response);
        }
        if gathering.parts.iter().all(|(_, part)| part.is_some()) {
            let Gathering { to, key, asks_operations, parts } =
                self.groups.gathering.remove(&id).expect("looked up above");
            let parts = parts.into_iter().filter_map(|(_, part)| part).collect();
            self.respond_gathered(to, (key, asks_operations), parts, net);
        }
    }

    /// The high watermark or the leadership of a partition of `__consumer_offsets` has changed.
    pub(super) fn on_offsets_partition_touched(&mut self, now: Time, key: Key) {
        let Some(hosted) = self.partitions.get(&key) else { return };
        let high_watermark = hosted.partition.log().high_watermark();
        self.coordinate(now, |groups, clock, logs| groups.on_high_watermark(clock, key.1, high_watermark, logs));
    }

    pub(super) fn on_groups_timer(&mut self, now: Time) {
        if self.groups.coordinator.is_loading() {
            let disk = self.connections.disk().clone();
            self.coordinate(now, |groups, clock, logs| {
                groups.finish_loading(clock, logs, |wait| disk.is_over(now, wait));
            });
        }
        if self.groups.coordinator.deadline().is_some_and(|at| at <= now) {
            self.coordinate(now, |groups, clock, logs| groups.on_timer(clock, logs));
        }
    }

    /// What new metadata means for the groups: elections, resignations, and deleted topics
    /// (`BrokerMetadataPublisher.updateCoordinator`).
    pub(super) fn publish_to_groups(&mut self, now: Time, changes: &ImageChanges) {
        if changes.group_configs {
            let configs = self.env.image.group_configs.iter();
            let configs =
                configs.map(|(group, own)| (StrBytes::from_string(group.clone()), self.file_config.of_group(own)));
            self.groups.coordinator.on_configs(configs.collect());
        }
        let topic = self.env.image.topic_ids.get(faultline_protocol::coordinators::OFFSETS_TOPIC).copied();
        if topic != self.groups.topic {
            // The topic was made, or deleted and perhaps made again.
            for partition in self.groups.coordinator.partitions().collect::<Vec<_>>() {
                self.coordinate(now, |groups, clock, _| groups.on_resignation(clock, partition));
            }
            self.groups.topic = topic;
        }
        for &key in changes.partitions.iter().filter(|key| Some(key.0) == topic) {
            self.lead_groups_of(now, key);
        }
        let deleted = changes.removed_topics.iter();
        let deleted: Vec<_> = deleted.map(|(id, name)| (*id, StrBytes::from_string(name.clone()))).collect();
        if !deleted.is_empty() {
            self.coordinate(now, |groups, clock, logs| groups.on_topics_deleted(clock, &deleted, logs));
        }
        let changed: BTreeSet<Uuid> = changes.partitions.iter().map(|key| key.0).collect();
        let changed = changed.into_iter().filter_map(|id| self.env.image.topics.get(&id));
        self.groups.coordinator.on_topics(changed.map(|topic| {
            let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            (StrBytes::from_string(topic.name.clone()), TopicMetadata { id: topic.id, partitions })
        }));
    }

    fn lead_groups_of(&mut self, now: Time, key: Key) {
        let Some((leads, epoch)) = self.leadership(key) else { return };
        self.coordinate(now, |groups, clock, logs| match leads {
            true => groups.on_election(clock, key.1, epoch, logs),
            false => groups.on_resignation(clock, key.1),
        });
    }

    /// How many partitions `__consumer_offsets` has, or will have.
    pub(super) fn offsets_partitions(&self) -> i32 {
        let existing = self.partition_count(self.groups.topic);
        existing.unwrap_or(self.groups.coordinator.config().offsets_topic_num_partitions)
    }

    pub(super) fn handle_find_coordinator(
        &mut self,
        now: Time,
        to: ReplyTo,
        request: &FindCoordinatorRequest,
        net: &mut Endpoint,
    ) {
        /// From this version on a request may ask for several (KIP-699).
        const SEVERAL: i16 = 4;
        let mut response = FindCoordinatorResponse::default();
        if to.api_version < SEVERAL {
            match self.find_coordinator(now, request.key_type, &request.key, net) {
                Ok(broker) => {
                    response.error_message = Some(StrBytes::from_static_str("NONE"));
                    response.node_id = broker.id.0.into();
                    response.host = StrBytes::from_string(broker.endpoint.host);
                    response.port = i32::from(broker.endpoint.port);
                }
                Err(error) => {
                    response.error_code = error.code();
                    response.error_message = Some(StrBytes::from_string(message_of(error)));
                    response.node_id = BrokerId::NONE.0.into();
                    response.port = -1;
                }
            }
        } else {
            for key in &request.coordinator_keys {
                let found = Coordinator::default().with_key(key.clone());
                response.coordinators.push(match self.find_coordinator(now, request.key_type, key, net) {
                    Ok(broker) => found
                        .with_node_id(broker.id.0.into())
                        .with_host(StrBytes::from_string(broker.endpoint.host))
                        .with_port(i32::from(broker.endpoint.port)),
                    Err(error) => {
                        let message = Some(message_of(error)).filter(|_| error == ErrorCode::InvalidRequest);
                        found
                            .with_error_code(error.code())
                            .with_error_message(Some(StrBytes::from_string(message.unwrap_or_default())))
                            .with_node_id(BrokerId::NONE.0.into())
                            .with_port(-1)
                    }
                });
            }
        }
        self.connections.respond::<FindCoordinatorRequest>(to, &response, net);
    }

    /// The leader of the key's partition of the coordinators' topic, which is made on the first request.
    fn find_coordinator(
        &mut self,
        now: Time,
        key_type: i8,
        key: &str,
        net: &mut Endpoint,
    ) -> Result<BrokerRegistration, ErrorCode> {
        const GROUP: i8 = 0;
        const TRANSACTION: i8 = 1;
        let topic = match key_type {
            GROUP => faultline_protocol::coordinators::OFFSETS_TOPIC,
            TRANSACTION => faultline_protocol::coordinators::TRANSACTION_TOPIC,
            _ => return Err(ErrorCode::InvalidRequest),
        };
        let Some(topic) = self.env.image.topic(topic) else {
            self.auto_create(now, vec![TopicName(StrBytes::from_static_str(topic))], net);
            return Err(ErrorCode::CoordinatorNotAvailable);
        };
        let partition = partition_for(key, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
        let leader = topic.partitions.get(&partition).map(|state| state.leader);
        let broker = leader.and_then(|leader| self.env.image.brokers.get(&leader)).filter(|broker| !broker.fenced);
        broker.cloned().ok_or(ErrorCode::CoordinatorNotAvailable)
    }
}
