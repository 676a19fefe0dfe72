//! Applies changes of the metadata to the replicas (`ReplicaManager.applyDelta`).

use std::collections::VecDeque;

use faultline_config::{
    BrokerConfig, EffectiveTopicConfig, MetadataVersion, THROTTLED_REPLICAS, TopicConfig,
};
use faultline_protocol::defect::Defect;
use faultline_protocol::observe::{LogEvent, Observation};
use faultline_protocol::{BrokerId, PartitionEpoch, TopicPartition};
use faultline_server::metadata::{ImageChanges, TopicImage};
use faultline_world::Endpoint;
use uuid::Uuid;

use super::log_dirs::{DirFailure, DirIndex, InDir};
use super::partitions::Watchers;
use super::purgatory::WaitLists;
use super::throttles::Throttled;
use super::{Hosted, ReplicaManager, Touched};
use crate::Key;
use crate::context::Context;
use crate::replica::{Partition, Transition};

impl ReplicaManager {
    /// Applies new topic configurations, and returns the changed partitions in the order in which
    /// they are published. Deletions come first, because a new topic may reuse a name. Leaders come
    /// before followers.
    pub fn begin_delta(&mut self, cx: &Context, changes: &ImageChanges) -> VecDeque<Key> {
        let removed = changes.removed_topics.keys();
        let removed = removed
            .flat_map(|topic| self.partitions.keys().filter(move |key| key.topic_id == *topic));
        let mut partitions: VecDeque<Key> = removed.copied().collect();

        for topic_id in &changes.configs {
            self.reconfigure(cx, *topic_id);
        }
        if !changes.configs.is_empty() {
            let names_throttled = |key: &String| THROTTLED_REPLICAS.contains(&key.as_str());
            self.has_throttled =
                cx.env.image.topics.values().any(|topic| topic.config.keys().any(names_throttled));
        }

        let mut leading = Vec::new();
        let mut following = Vec::new();
        for key in Key::all_changed(changes) {
            match cx.partition_state(key) {
                Some(state) if state.leader == cx.env.id => leading.push(key),
                Some(state) if state.replicas.contains(&cx.env.id) => following.push(key),
                Some(_) | None => partitions.push_back(key),
            }
        }
        partitions.extend(leading.into_iter().chain(following));
        partitions
    }

    /// Ends a delta. `coordinator_topics` are the ids of the topics in which the coordinators now
    /// keep their state.
    pub fn finish_delta(
        &mut self,
        cx: &Context,
        coordinator_topics: [Option<Uuid>; 3],
        net: &mut Endpoint,
    ) {
        self.coordinator_topics = coordinator_topics;
        // The fetch that an idle fetcher has in flight belongs to an old leader epoch.
        if !cx.options.config.defects.has(Defect::KeepOldFetchSession) {
            self.fetchers.stop_idle(net);
        }
    }

    /// Applies a delta only to the followers whose logs the broker has found at its start. An image
    /// without the broker's registration may be outdated, so it must not create or drop a replica.
    pub fn follow_with_found_logs(
        &mut self,
        cx: &Context,
        changes: &ImageChanges,
        net: &mut Endpoint,
    ) {
        let is_shutting_down = false;
        for key in self.begin_delta(cx, changes) {
            if self.may_follow_unregistered(cx, key) {
                self.publish_partition(cx, key, is_shutting_down);
            }
        }
        self.finish_delta(cx, self.coordinator_topics, net);
    }

    fn may_follow_unregistered(&self, cx: &Context, key: Key) -> bool {
        let Some(state) = cx.partition_state(key) else { return false };
        if state.leader == cx.env.id || !state.replicas.contains(&cx.env.id) {
            return false;
        }
        if self.partitions.contains_key(&key) {
            return true;
        }

        let partition = TopicPartition::new(&cx.env.image.topics[&key.topic_id].name, key.index);
        let namesakes = (partition, DirIndex::MIN)..=(partition, DirIndex::MAX);
        self.unclaimed.range(namesakes).any(|(_, found)| {
            found.topic_id == key.topic_id && found.log.latest_epoch() <= state.leader_epoch
        })
    }

    /// Whether the broker has a replica's log, or knows that its directory has failed.
    pub fn is_here(&self, key: Key) -> bool {
        self.partitions.contains_key(&key) || self.offline.contains(&key)
    }

    /// Makes the local replica a leader or a follower, or deletes it, as the metadata says.
    pub fn publish_partition(&mut self, cx: &Context, key: Key, is_shutting_down: bool) {
        let id = cx.env.id;
        let Some(state) = cx
            .partition_state(key)
            .filter(|state| state.leader == id || state.replicas.contains(&id))
        else {
            return self.drop_replica(cx, key);
        };

        if state.leader == id {
            self.fetchers.remove(key);
        }
        let applied = self.apply_partition_state(cx, key, is_shutting_down);
        self.or_fail(cx, applied);
    }

    fn apply_partition_state(
        &mut self,
        cx: &Context,
        key: Key,
        is_shutting_down: bool,
    ) -> Result<(), DirFailure> {
        self.ensure_hosted(cx, key)?;
        if self.is_closed || self.offline.contains(&key) {
            return Ok(());
        }
        self.maybe_assign(cx, key);

        let state = &cx.env.image.topics[&key.topic_id].partitions[&key.index];
        let hosted = self.partitions.get_mut(&key).expect("made sure above");
        match hosted.partition.apply(cx.now, &cx.env, state).in_dir(hosted.dir)? {
            Transition::Stale => {}
            Transition::BecameLeader(effects) => {
                // The ISR or the epoch may have changed, so waiting requests must be checked again.
                self.touched.push((key, Touched::All));
                self.apply_effects(cx, key, effects);
                assert!(
                    self.fetchers.sources(key).next().is_none(),
                    "a leader fetches from nobody"
                );
            }
            Transition::BecameFollower { is_new_leader_epoch } => {
                let is_leaving = is_shutting_down
                    && (state.leader == BrokerId::NONE || !state.isr.contains(&cx.env.id));
                if is_leaving {
                    hosted.partition.stop_fetching();
                    self.fetchers.remove(key);
                } else if is_new_leader_epoch {
                    self.fetchers.remove(key);
                    if let Some(leader) = cx.env.image.brokers.get(&state.leader) {
                        self.fetchers.add(key, leader.id, &leader.endpoint);
                    }
                }
                self.touched.push((key, Touched::All));
                assert!(
                    !is_new_leader_epoch || self.fetchers.sources(key).all(|it| it == state.leader),
                    "the fetches from a leader end with its epoch"
                );
            }
        }
        Ok(())
    }

    /// Claims the log that was found on disk, or creates one.
    fn ensure_hosted(&mut self, cx: &Context, key: Key) -> Result<(), DirFailure> {
        if self.is_here(key) {
            return Ok(());
        }

        let topic = &cx.env.image.topics[&key.topic_id];
        let topic_partition = TopicPartition::new(&topic.name, key.index);
        let state = &topic.partitions[&key.index];
        let assigned = state.directory_of(cx.env.id);
        let is_new = state.partition_epoch == PartitionEpoch(0);
        let config = effective_topic_config(topic, &cx.options.config);

        // Among the logs of this name, take the one with the topic's id, or else one without an id.
        let namesakes = (topic_partition, DirIndex::MIN)..=(topic_partition, DirIndex::MAX);
        let mut found: Vec<_> = self.unclaimed.extract_if(namesakes, |_, _| true).collect();
        let position = |id: Uuid| found.iter().position(|(_, loaded)| loaded.topic_id == id);
        let own = position(key.topic_id).or(position(Uuid::nil())).map(|at| found.remove(at));

        // The load has reported each of these logs, so only now is it known which one stays.
        let of_topic = LogEvent::OfTopic { topic_id: key.topic_id };
        if own.is_some() && !found.is_empty() {
            cx.observe(Observation::Log(topic_partition, of_topic.clone()));
        }

        // The others belong to older topics of this name, which were deleted while the broker or a
        // directory was down.
        for ((_, dir), _) in found {
            let deleted = self.delete_log(dir, &topic_partition);
            if own.is_some() {
                self.or_fail(cx, deleted);
            } else {
                deleted?;
            }
        }

        let (dir, log) = match own {
            Some(((_, dir), mut loaded)) => {
                loaded.log.set_config(config.log);
                (dir, loaded.log)
            }
            None => {
                let preferred = self.background.moves.preferred.remove(&topic_partition);
                let Some(dir) = self.dir_for(assigned, preferred, is_new) else {
                    self.offline.insert(key);
                    return Ok(());
                };
                let directory = self.log_dirs.get_mut(dir).expect("chosen among those online");
                let log =
                    directory.create_log(&topic_partition, key.topic_id, config.log).in_dir(dir)?;
                cx.observe(Observation::Log(topic_partition, of_topic));
                (dir, log)
            }
        };

        let throttled = Throttled::of(
            &config.throttled_leaders,
            &config.throttled_followers,
            key.index,
            cx.env.id,
        );
        let partition = Partition::new(
            topic_partition,
            log,
            config.min_insync_replicas,
            cx.options.config.caps_min_isr,
        );
        self.partitions.insert(
            key,
            Hosted {
                partition,
                dir,
                throttled,
                waiting: WaitLists::default(),
                watchers: Watchers::default(),
            },
        );
        Ok(())
    }

    fn delete_log(&mut self, dir: DirIndex, partition: &TopicPartition) -> Result<(), DirFailure> {
        match self.log_dirs.get_mut(dir) {
            Some(directory) => directory.delete_log(partition).in_dir(dir),
            None => Ok(()),
        }
    }

    /// Deletes a replica, because its partition was reassigned or deleted.
    fn drop_replica(&mut self, cx: &Context, key: Key) {
        self.fetchers.remove(key);
        self.offline.remove(&key);
        let stopped = self.stop_moving(key);
        self.or_fail(cx, stopped);

        let Some(hosted) = self.partitions.swap_remove(&key) else { return };
        let dir = hosted.dir;
        let topic_partition = *hosted.partition.topic_partition();
        self.purgatory.orphan(hosted.waiting);
        let deleted = self.delete_log(dir, &topic_partition);
        self.or_fail(cx, deleted);
    }

    /// Deletes the replicas that a complete image does not assign to this broker
    /// (`LogManager.updateStrayLogs`).
    pub fn drop_strays(&mut self, cx: &Context) {
        let is_ours =
            |key: &Key| cx.partition_state(*key).is_some_and(|s| s.replicas.contains(&cx.env.id));
        let strays: Vec<Key> =
            self.partitions.keys().filter(|key| !is_ours(key)).copied().collect();
        for key in strays {
            self.drop_replica(cx, key);
        }

        let image = &cx.env.image;
        let is_known = |p: &TopicPartition| {
            let topic = image.topic(p.topic.as_str());
            topic
                .and_then(|t| t.partitions.get(&p.partition))
                .is_some_and(|s| s.replicas.contains(&cx.env.id))
        };
        let strays: Vec<_> =
            self.unclaimed.extract_if(.., |(partition, _), _| !is_known(partition)).collect();
        for ((partition, dir), _) in strays {
            let deleted = self.delete_log(dir, &partition);
            self.or_fail(cx, deleted);
        }
    }

    fn reconfigure(&mut self, cx: &Context, topic_id: Uuid) {
        let Some(topic) = cx.env.image.topics.get(&topic_id) else { return };
        for index in topic.partitions.keys() {
            if let Some(hosted) = self.partitions.get_mut(&Key::new(topic_id, *index)) {
                let config = effective_topic_config(topic, &cx.options.config);
                hosted.throttled = Throttled::of(
                    &config.throttled_leaders,
                    &config.throttled_followers,
                    *index,
                    cx.env.id,
                );
                hosted.partition.log_mut().set_config(config.log);
                hosted.partition.set_min_insync_replicas(config.min_insync_replicas);
            }
        }
    }

    /// Reports a replica's directory if the metadata names another one
    /// (`maybeUpdateTopicAssignment`).
    fn maybe_assign(&mut self, cx: &Context, key: Key) {
        if cx.env.image.metadata_version() < MetadataVersion::DIRECTORIES {
            return;
        }
        let Some(hosted) = self.partitions.get(&key) else { return };
        let assigned = cx.partition_state(key).map(|state| state.directory_of(cx.env.id));
        let destination =
            self.background.moves.destination(key).and_then(|to| self.log_dirs.id(to));
        if destination.is_some() && assigned == destination {
            // The replica is about to finish its move to that directory.
            return;
        }

        if let Some(directory) = self.log_dirs.id(hosted.dir)
            && assigned != Some(directory)
        {
            self.background.assignments.assign(key, directory);
        }
    }
}

/// Applies a topic's overrides to the broker's defaults. The controller has validated them, so an
/// unknown override comes from a newer controller and is skipped.
fn effective_topic_config(topic: &TopicImage, config: &BrokerConfig) -> EffectiveTopicConfig {
    let mut overrides = TopicConfig::default();
    for (key, value) in &topic.config {
        if let Err(error) = overrides.set(key, value) {
            tracing::warn!(%error, "a topic configuration is not understood");
        }
    }
    overrides.effective(config)
}
