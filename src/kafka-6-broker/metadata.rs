//! The metadata log, fetched from the controller and made true here (`KafkaRaftClient` as an observer,
//! `MetadataLoader`, `BrokerMetadataPublisher`, `ReplicaManager.applyDelta`).
//!
//! Other than Kafka's, a broker keeps only the image in memory and fetches the log again after a restart.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use faultline_config::THROTTLED_REPLICAS;
use faultline_protocol::defect::Defect;
use faultline_protocol::observe::{LogEvent, Observation};
use faultline_protocol::rpc::{Completion, PeerId, Reply, RpcClient};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};
use faultline_server::metadata::{ImageChanges, MetadataImage, PartitionState, Snapshot, TopicImage, decode_records};
use faultline_world::{Endpoint, Time, World};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchSnapshotRequest, TopicName, fetch_snapshot_request};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::{
    Broker, BrokerOptions, DirFailure, DirIndex, Hosted, InDir, Key, Throttled, Touched, effective_topic_config,
    rpc_config,
};
use crate::replica::{Environment, Partition, Transition};

/// `Topic.CLUSTER_METADATA_TOPIC_NAME`, and its id.
const METADATA_TOPIC: &str = "__cluster_metadata";
const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);
/// `KafkaRaftClient.MAX_FETCH_WAIT_MS`
const FETCH_WAIT_MAX_MS: i32 = 500;
/// `KafkaRaftClient.MAX_FETCH_SIZE_BYTES`
const FETCH_BYTES_MAX: i32 = 8 * 1024 * 1024;
/// `controller.quorum.request.timeout.ms`
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_000);
/// `controller.quorum.retry.backoff.ms`
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

pub(super) struct MetadataFetcher {
    pub rpc: RpcClient<()>,
    controllers: Vec<(BrokerId, PeerId)>,
    /// Which of them is asked, and which one is known to be active.
    asked: usize,
    active: usize,
    is_in_flight: bool,
    /// What we lack is only in this snapshot of the controller's, which is being fetched.
    download: Option<Download>,
    retry_at: Option<Time>,
    /// The controller's epoch, -1 until it is known.
    controller_epoch: i32,
    /// What the image has and the broker has not acted on.
    unpublished: ImageChanges,
    /// The image has all that was committed when we asked last.
    is_caught_up: bool,
    /// The image was built from nothing: what we host and it does not name is stray.
    is_rebuilt: bool,
    is_published: bool,
    publishing: Option<Publishing>,
    /// Last offset of the last image that the broker has acted on.
    published_offset: i64,
}

/// A snapshot of the metadata (KIP-630), as far as it has arrived.
struct Download {
    /// It stands for the log before `end`, whose last record is of `epoch`.
    end: Offset,
    epoch: LeaderEpoch,
    content: BytesMut,
}

/// An image that the broker is acting on. Each new log costs several fsyncs, so that a topic with many partitions would keep
/// everybody else waiting for seconds: this is done bit by bit, with time for others between.
struct Publishing {
    changes: ImageChanges,
    /// What is to be dropped, then led, then followed.
    partitions: VecDeque<Key>,
    /// Those of which we had no replica before.
    new_topics: BTreeSet<Uuid>,
    go_on_at: Time,
}

/// How long the broker acts on an image before others get their turn. In a simulation that takes no time, so there all is
/// done at once.
const PUBLISHING_MAX: Duration = Duration::from_millis(10);
/// The longest turn of the others.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long the others get their turn after the broker has acted on an image for `spent`: as long, unless the whole process was
/// suspended meanwhile.
fn pause_after(spent: Duration) -> Duration {
    spent.min(PAUSE_MAX)
}

impl MetadataFetcher {
    pub fn new(world: &World, options: &BrokerOptions) -> MetadataFetcher {
        let mut rpc =
            RpcClient::new(rpc_config(options, "metadata", Duration::from_millis(50)), world.rng("metadata-fetcher"));
        MetadataFetcher {
            controllers: options.controllers.iter().map(|(id, address)| (*id, rpc.peer(address))).collect(),
            asked: 0,
            active: 0,
            rpc,
            is_in_flight: false,
            download: None,
            retry_at: None,
            controller_epoch: -1,
            unpublished: ImageChanges::default(),
            is_caught_up: false,
            is_rebuilt: true,
            is_published: false,
            publishing: None,
            published_offset: -1,
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        let go_on_at = self.publishing.as_ref().map(|publishing| publishing.go_on_at);
        Time::earliest([self.rpc.deadline(), self.retry_at, go_on_at])
    }

    /// The broker has acted on a complete image once.
    pub fn is_published(&self) -> bool {
        self.is_published
    }

    /// Whom to ask next (`KafkaRaftClient.maybeHandleCommonResponse`): the leader that the response names, or else any other
    /// controller.
    fn look_for_leader(&mut self, response: Option<&PartitionData>) {
        let named =
            response.map(|data| &data.current_leader).filter(|leader| leader.leader_epoch >= self.controller_epoch);
        let named = named.and_then(|leader| self.controllers.iter().position(|(id, _)| id.0 == leader.leader_id.0));
        self.asked = named.unwrap_or((self.asked + 1) % self.controllers.len());
    }

    /// Asks for the next piece of a snapshot.
    fn snapshot_request(&self, env: &Environment, download: &Download) -> FetchSnapshotRequest {
        let id =
            fetch_snapshot_request::SnapshotId::default().with_end_offset(download.end.0).with_epoch(download.epoch.0);
        let partition = fetch_snapshot_request::PartitionSnapshot::default()
            .with_current_leader_epoch(self.controller_epoch)
            .with_snapshot_id(id)
            .with_position(download.content.len() as i64);
        let topic = fetch_snapshot_request::TopicSnapshot::default()
            .with_name(TopicName(StrBytes::from_static_str(METADATA_TOPIC)))
            .with_partitions(vec![partition]);
        FetchSnapshotRequest::default()
            .with_replica_id(env.id.0.into())
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_topics(vec![topic])
    }

    fn request(&self, env: &Environment) -> FetchRequest {
        let last_fetched_epoch = if env.image.next_offset == 0 { -1 } else { env.image.last_epoch };
        let partition = FetchPartition::default()
            .with_current_leader_epoch(self.controller_epoch)
            .with_fetch_offset(env.image.next_offset)
            .with_last_fetched_epoch(last_fetched_epoch)
            .with_log_start_offset(0);
        let topic = FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
        FetchRequest::default()
            .with_replica_state(ReplicaState::default().with_replica_id(env.id.0.into()))
            .with_max_wait_ms(FETCH_WAIT_MAX_MS)
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_topics(vec![topic])
    }
}

impl Broker {
    /// Asks the controller for more, unless that is under way or must wait.
    pub(super) fn fetch_metadata(&mut self, now: Time, net: &mut Endpoint) {
        let metadata = &mut self.background.metadata;
        if metadata.is_in_flight || metadata.publishing.is_some() || metadata.retry_at.is_some_and(|at| at > now) {
            return;
        }
        metadata.retry_at = None;
        metadata.is_in_flight = true;
        let (_, controller) = metadata.controllers[metadata.asked];
        if let Some(download) = &metadata.download {
            let request = metadata.snapshot_request(&self.env, download);
            return metadata.rpc.send(now, controller, 1, &request, REQUEST_TIMEOUT, (), net);
        }
        let request = metadata.request(&self.env);
        metadata.rpc.send(now, controller, 16, &request, REQUEST_TIMEOUT, (), net);
    }

    pub(super) fn on_metadata_replies(&mut self, now: Time, replies: Vec<Completion<()>>, net: &mut Endpoint) {
        for reply in replies {
            self.background.metadata.is_in_flight = false;
            if let Some(download) = self.background.metadata.download.take() {
                let is_valid = reply.result.ok().is_some_and(|reply| self.go_on_downloading(download, &reply));
                if !is_valid {
                    self.background.metadata.look_for_leader(None);
                    self.background.metadata.retry_at = Some(now + RETRY_BACKOFF);
                    continue;
                }
                self.fetch_metadata(now, net);
                continue;
            }
            let response = reply.result.ok().and_then(|r| r.decode::<FetchRequest>().ok());
            let data = response
                .filter(|r| r.error_code == 0)
                .and_then(|r| r.responses.into_iter().find(|t| t.topic_id == METADATA_TOPIC_ID))
                .and_then(|t| t.partitions.into_iter().next());
            if !data.as_ref().is_some_and(|data| self.replay(data)) {
                self.background.metadata.look_for_leader(data.as_ref());
                self.background.metadata.retry_at = Some(now + RETRY_BACKOFF);
                continue;
            }
            self.follow_controller();
            self.maybe_publish_metadata(now, net);
            self.fetch_metadata(now, net);
        }
    }

    /// Requests go to the active controller from now on: the one that serves the metadata log.
    fn follow_controller(&mut self) {
        let active = self.background.metadata.asked;
        if self.background.metadata.active == active {
            return;
        }
        let (_, address) = &self.options.controllers[active];
        let tasks = &mut *self.background;
        tasks.metadata.active = active;
        tasks.lifecycle.controller = tasks.lifecycle.rpc.peer(address);
        tasks.isr.controller = tasks.isr.rpc.peer(address);
        tasks.assignments.controller = tasks.assignments.rpc.peer(address);
        tasks.forwarding.controller = tasks.forwarding.rpc.peer(address);
    }

    /// Applies the committed part of a response to the image; false if it has to be asked for again, later.
    fn replay(&mut self, data: &PartitionData) -> bool {
        self.background.metadata.controller_epoch =
            self.background.metadata.controller_epoch.max(data.current_leader.leader_epoch);
        if data.error_code != 0 {
            return false;
        }
        if data.diverging_epoch.epoch >= 0 {
            self.forget_metadata();
            return true;
        }
        if data.snapshot_id.epoch >= 0 && data.snapshot_id.end_offset >= 0 {
            let (end, epoch) = (Offset(data.snapshot_id.end_offset), LeaderEpoch(data.snapshot_id.epoch));
            self.background.metadata.download = Some(Download { end, epoch, content: BytesMut::new() });
            return true;
        }
        let Ok(records) = decode_records(&data.records.clone().unwrap_or_default()) else {
            return false;
        };
        for (offset, epoch, record) in &records {
            let is_new = offset.0 >= self.env.image.next_offset;
            // What is not committed may yet be taken back.
            let is_committed = offset.0 < data.high_watermark;
            if is_new && is_committed {
                self.env.image.apply(*offset, *epoch, record, &mut self.background.metadata.unpublished);
            }
        }
        // A new leader does not know at first what is committed.
        let is_known = data.high_watermark >= 0;
        self.background.metadata.is_caught_up |= is_known && self.env.image.next_offset >= data.high_watermark;
        true
    }

    /// Takes the next piece of a snapshot, and the image with the last one; false if there is something wrong with it.
    fn go_on_downloading(&mut self, mut download: Download, reply: &Reply) -> bool {
        let response = reply.decode::<FetchSnapshotRequest>().ok().filter(|response| response.error_code == 0);
        let partition = response.and_then(|r| r.topics.into_iter().next()?.partitions.into_iter().next());
        let Some(piece) = partition.filter(|p| p.error_code == 0 && p.position == download.content.len() as i64) else {
            return false;
        };
        download.content.put(piece.unaligned_records);
        if (download.content.len() as i64) < piece.size {
            self.background.metadata.download = Some(download);
            return true;
        }
        let Ok(snapshot) = Snapshot::decode(&download.content.freeze()) else { return false };
        let image = MetadataImage::of_snapshot(&snapshot, download.end, download.epoch);
        let mut changes = ImageChanges::between(&self.env.image, &image);
        let metadata = &mut self.background.metadata;
        changes.removed_topics.append(&mut metadata.unpublished.removed_topics);
        (metadata.unpublished, metadata.is_rebuilt) = (changes, true);
        self.env.image = image;
        true
    }

    /// Our image holds what the controller's log does not: start over from its beginning.
    fn forget_metadata(&mut self) {
        self.env.image = MetadataImage::default();
        self.background.metadata.unpublished = ImageChanges { broker_configs: true, ..ImageChanges::default() };
        self.background.metadata.is_caught_up = false;
        self.background.metadata.is_rebuilt = true;
    }

    /// Acts on what is new in the image, if it can be acted on.
    pub(super) fn maybe_publish_metadata(&mut self, now: Time, net: &mut Endpoint) {
        // The first image must be whole, and must know of this run of the broker: in an older one we may lead
        // what has long gone to others.
        let knows_us = self.env.image.brokers.get(&self.env.id).is_some_and(|b| b.epoch == self.env.broker_epoch);
        let metadata = &mut self.background.metadata;
        if !metadata.is_caught_up || metadata.publishing.is_some() || !(metadata.is_published || knows_us) {
            return;
        }
        let changes = std::mem::take(&mut metadata.unpublished);
        self.begin_publishing(now, changes);
        self.go_on_publishing(now, net);
    }

    /// Makes the image true on this broker: deletions first, as names may come back, then leaders, then followers.
    fn begin_publishing(&mut self, now: Time, changes: ImageChanges) {
        if std::mem::take(&mut self.background.metadata.is_rebuilt) {
            self.drop_strays(now);
        }
        let removed = changes.removed_topics.keys();
        let removed = removed.flat_map(|topic| self.partitions.keys().filter(move |key| key.0 == *topic));
        let mut partitions: VecDeque<Key> = removed.copied().collect();
        if changes.broker_configs {
            self.take_dynamic_config();
        }
        for topic_id in &changes.configs {
            self.reconfigure(*topic_id);
        }
        if !changes.configs.is_empty() {
            let names_throttled = |key: &String| THROTTLED_REPLICAS.contains(&key.as_str());
            self.has_throttled = self.env.image.topics.values().any(|topic| topic.config.keys().any(names_throttled));
        }
        let (mut leading, mut following) = (Vec::new(), Vec::new());
        for &key in &changes.partitions {
            match self.partition_state(key) {
                Some(state) if state.leader == self.env.id => leading.push(key),
                Some(state) if state.replicas.contains(&self.env.id) => following.push(key),
                Some(_) | None => partitions.push_back(key),
            }
        }
        partitions.extend(leading.into_iter().chain(following));
        let mut new_topics: BTreeSet<Uuid> = changes.partitions.iter().map(|(topic_id, _)| *topic_id).collect();
        new_topics.retain(|id| {
            let topic = self.env.image.topics.get(id);
            !topic.is_some_and(|topic| topic.partitions.keys().any(|index| self.is_here((*id, *index))))
        });
        self.background.metadata.publishing = Some(Publishing { changes, partitions, new_topics, go_on_at: now });
    }

    /// Acts on what is left of an image, as long as it may.
    pub(super) fn go_on_publishing(&mut self, now: Time, net: &mut Endpoint) {
        let Some(mut publishing) = self.background.metadata.publishing.take_if(|p| p.go_on_at <= now) else { return };
        let started = self.world.now();
        while let Some(key) = publishing.partitions.pop_front() {
            self.publish_partition(now, key);
            let until = self.world.now();
            let spent = until.since(started);
            if spent >= PUBLISHING_MAX && !self.is_finished {
                // Until the first image is true here, clients wait for that anyway.
                let pause = if self.background.metadata.is_published { pause_after(spent) } else { Duration::ZERO };
                publishing.go_on_at = until + pause;
                self.background.lifecycle.applied_offset = Some(self.background.metadata.published_offset);
                self.background.metadata.publishing = Some(publishing);
                return;
            }
        }
        self.publish_to_groups(now, &publishing.changes);
        self.publish_to_transactions(now, &publishing.changes, net);
        // The fetch under way belongs to an epoch that is over.
        if !self.options.config.defects.has(Defect::KeepOldFetchSession) {
            self.fetchers.stop_idle(net);
        }
        if self.is_finished {
            return;
        }
        self.background.metadata.is_published = true;
        self.background.metadata.published_offset = self.env.image.next_offset - 1;
        if let Some(observe) = &self.image_observer {
            observe(&self.env.image);
        }
        self.background.lifecycle.applied_offset = None;
        self.background.lifecycle.set_ready_to_unfence(now);
        self.on_lifecycle_timer(now, net);
    }

    /// Whether a topic is new, and some of its logs here are still to be created. Each of them takes several fsyncs. Until then
    /// clients that do not retry would meet NOT_LEADER_OR_FOLLOWER, and records with acks=0 would be lost.
    pub(super) fn is_being_created(&self, topic: &TopicImage) -> bool {
        let publishing = self.background.metadata.publishing.as_ref();
        publishing.is_some_and(|publishing| publishing.new_topics.contains(&topic.id))
            && topic
                .partitions
                .iter()
                .any(|(index, state)| state.leader == self.env.id && !self.is_here((topic.id, *index)))
    }

    /// Whether we have a replica's log, or know that its directory has failed.
    fn is_here(&self, key: Key) -> bool {
        self.partitions.contains_key(&key) || self.offline.contains(&key)
    }

    fn publish_partition(&mut self, now: Time, key: Key) {
        let id = self.env.id;
        let Some(state) = self.partition_state(key).filter(|state| state.leader == id || state.replicas.contains(&id))
        else {
            return self.drop_replica(now, key);
        };
        if state.leader == id {
            self.fetchers.remove(key);
        }
        let applied = self.apply_partition_state(now, key);
        self.or_fail(now, applied);
    }

    fn partition_state(&self, (topic_id, index): Key) -> Option<&PartitionState> {
        self.env.image.topics.get(&topic_id)?.partitions.get(&index)
    }

    fn apply_partition_state(&mut self, now: Time, key: Key) -> Result<(), DirFailure> {
        self.ensure_hosted(now, key)?;
        if self.is_finished || self.offline.contains(&key) {
            return Ok(());
        }
        self.maybe_assign(key);
        let state = &self.env.image.topics[&key.0].partitions[&key.1];
        let hosted = self.partitions.get_mut(&key).expect("made sure above");
        match hosted.partition.apply(now, &self.env, state).in_dir(hosted.dir)? {
            Transition::Stale => {}
            Transition::BecameLeader(effects) => {
                // The ISR or the epoch may have changed: waiting requests have to look again.
                self.touched.push((key, Touched::All));
                self.apply_effects(now, key, effects);
            }
            Transition::BecameFollower { is_new_leader_epoch } => {
                let is_leaving = self.background.lifecycle.is_in_controlled_shutdown()
                    && (state.leader == BrokerId::NONE || !state.isr.contains(&self.env.id));
                if is_leaving {
                    hosted.partition.stop_fetching();
                    self.fetchers.remove(key);
                } else if is_new_leader_epoch {
                    self.fetchers.remove(key);
                    if let Some(leader) = self.env.image.brokers.get(&state.leader) {
                        self.fetchers.add(key, leader.id, &leader.endpoint);
                    }
                }
                self.touched.push((key, Touched::All));
            }
        }
        Ok(())
    }

    /// Takes up the partition's log, or creates it.
    fn ensure_hosted(&mut self, now: Time, key: Key) -> Result<(), DirFailure> {
        if self.is_here(key) {
            return Ok(());
        }
        let topic = &self.env.image.topics[&key.0];
        let topic_partition = TopicPartition::new(&topic.name, key.1);
        let state = &topic.partitions[&key.1];
        let (assigned, is_new) = (state.directory_of(self.env.id), state.partition_epoch == PartitionEpoch(0));
        let config = effective_topic_config(topic, &self.options.config);
        let (dir, log) = match self.unclaimed.remove(&topic_partition) {
            Some((dir, mut loaded)) if loaded.topic_id == key.0 || loaded.topic_id.is_nil() => {
                loaded.log.set_config(config.log);
                (dir, loaded.log)
            }
            stray => {
                if let Some((dir, _)) = stray {
                    // Another topic of the same name, deleted while we were away.
                    self.delete_log(dir, &topic_partition)?;
                }
                let preferred = self.background.moves.preferred.remove(&topic_partition);
                let Some(dir) = self.dir_for(assigned, preferred, is_new) else {
                    self.offline.insert(key);
                    return Ok(());
                };
                let directory = self.log_dirs.get_mut(dir).expect("chosen among those online");
                let log = directory.create_log(&topic_partition, key.0, config.log).in_dir(dir)?;
                self.env.observe(now, Observation::Log(topic_partition, LogEvent::OfTopic { topic_id: key.0 }));
                (dir, log)
            }
        };
        let throttled = Throttled::of(&config.throttled_leaders, &config.throttled_followers, key.1, self.env.id);
        let partition = Partition::new(topic_partition, key.0, log, config.min_insync_replicas);
        self.partitions.insert(key, Hosted::new(partition, dir, throttled));
        Ok(())
    }

    fn delete_log(&mut self, dir: DirIndex, partition: &TopicPartition) -> Result<(), DirFailure> {
        match self.log_dirs.get_mut(dir) {
            Some(directory) => directory.delete_log(partition).in_dir(dir),
            None => Ok(()),
        }
    }

    /// We are no replica of this partition any more, or it is gone.
    fn drop_replica(&mut self, now: Time, key: Key) {
        self.fetchers.remove(key);
        self.offline.remove(&key);
        let stopped = self.stop_moving(key);
        self.or_fail(now, stopped);
        let Some(hosted) = self.partitions.swap_remove(&key) else { return };
        let dir = hosted.dir;
        let topic_partition = *hosted.partition.topic_partition();
        self.purgatory.orphan(hosted.into_waiting());
        let deleted = self.delete_log(dir, &topic_partition);
        self.or_fail(now, deleted);
    }

    /// Replicas that a complete image does not assign to us (`LogManager.recoverAbandonedFutureLogs`,
    /// `updateStrayLogs`).
    fn drop_strays(&mut self, now: Time) {
        let is_ours = |key: &Key| self.partition_state(*key).is_some_and(|s| s.replicas.contains(&self.env.id));
        let strays: Vec<Key> = self.partitions.keys().filter(|key| !is_ours(key)).copied().collect();
        for key in strays {
            self.drop_replica(now, key);
        }
        let image = &self.env.image;
        let is_known = |p: &TopicPartition| {
            let topic = image.topic(p.topic.as_str());
            topic.and_then(|t| t.partitions.get(&p.partition)).is_some_and(|s| s.replicas.contains(&self.env.id))
        };
        let strays: Vec<TopicPartition> = self.unclaimed.keys().filter(|p| !is_known(p)).cloned().collect();
        for partition in strays {
            if let Some((dir, _)) = self.unclaimed.remove(&partition) {
                let deleted = self.delete_log(dir, &partition);
                self.or_fail(now, deleted);
            }
        }
    }

    /// What the metadata set for brokers counts before this broker's file (`DynamicBrokerConfig`).
    fn take_dynamic_config(&mut self) {
        let mut config = self.file_config.clone();
        for (key, value) in self.env.image.configs_of(self.env.id) {
            if let Err(error) = config.set(key, value) {
                tracing::warn!(%error, "a configuration of brokers has no effect");
            }
        }
        self.options.config = config;
    }

    fn reconfigure(&mut self, topic_id: Uuid) {
        let Some(topic) = self.env.image.topics.get(&topic_id) else { return };
        for index in topic.partitions.keys() {
            if let Some(hosted) = self.partitions.get_mut(&(topic_id, *index)) {
                let config = effective_topic_config(topic, &self.options.config);
                hosted.throttled =
                    Throttled::of(&config.throttled_leaders, &config.throttled_followers, *index, self.env.id);
                hosted.partition.log_mut().set_config(config.log);
                hosted.partition.set_min_insync_replicas(config.min_insync_replicas);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With a pause as long as the suspension, partitions had no leader for minutes after `kill -CONT`.
    #[test]
    fn a_suspended_broker_continues_at_once() {
        assert_eq!(pause_after(Duration::from_millis(40)), Duration::from_millis(40));
        assert_eq!(pause_after(Duration::from_secs(300)), PAUSE_MAX);
    }
}
