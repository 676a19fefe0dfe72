//! A client's cache of partition leaders, and its refresh schedule (`Metadata`,
//! `NetworkClient.DefaultMetadataUpdater`). It holds only the topics that the client uses, and
//! refreshes them together.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::{Lookups, MetadataRecovery};
use faultline_protocol::mark::KafkaMark;
use faultline_protocol::rpc::{Completion, PeerId, Reply, RpcClient, RpcError};
use faultline_protocol::{BrokerId, ErrorCode, LeaderEpoch};
use faultline_world::{Endpoint, HostPort, Rng, Time};
use indexmap::IndexMap;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use rand::RngExt;
use rustc_hash::FxBuildHasher;
use uuid::Uuid;

use super::backoff::ExponentialBackoff;
use super::error::is_invalid_metadata;
use super::lookup::{Lookup, NodeChoice, choose_node};

/// Metadata v12 has topic ids and leader epochs.
pub(super) const METADATA_VERSION: i16 = 12;

/// A partition's leader, as far as the client knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LeaderAndEpoch {
    pub leader: Option<BrokerId>,
    /// [`LeaderEpoch::NONE`] if unknown.
    pub epoch: LeaderEpoch,
}

impl LeaderAndEpoch {
    pub const UNKNOWN: LeaderAndEpoch = LeaderAndEpoch { leader: None, epoch: LeaderEpoch::NONE };
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PartitionMetadata {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    /// The replicas that the response did not list as offline.
    pub online_replicas: Vec<BrokerId>,
}

impl PartitionMetadata {
    const UNKNOWN: PartitionMetadata = PartitionMetadata {
        leader: None,
        leader_epoch: LeaderEpoch::NONE,
        online_replicas: Vec::new(),
    };
}

#[derive(Clone, Debug, Default)]
pub(super) struct TopicMetadata {
    pub id: Uuid,
    /// The topic's error code in the last response.
    pub error: Option<ErrorCode>,
    /// The list is empty while the topic is unknown.
    pub partitions: Vec<PartitionMetadata>,
    /// The highest leader epoch seen per partition. It outlives the partition's metadata
    /// (`lastSeenLeaderEpochs`).
    seen_epochs: Vec<LeaderEpoch>,
}

impl TopicMetadata {
    /// The topic's error, if the client passes it to the application
    /// (`Metadata.maybeSetMetadataError`).
    pub fn thrown_error(&self) -> Option<ErrorCode> {
        self.error.filter(|error| {
            matches!(error, ErrorCode::InvalidTopicException | ErrorCode::TopicAuthorizationFailed)
        })
    }

    pub fn leader(&self, partition: i32) -> LeaderAndEpoch {
        let index = partition as usize;
        let seen = self.seen_epochs.get(index).copied().unwrap_or(LeaderEpoch::NONE);
        match self.partitions.get(index) {
            Some(p) if p.leader_epoch == seen => {
                LeaderAndEpoch { leader: p.leader, epoch: p.leader_epoch }
            }
            Some(_) | None => LeaderAndEpoch { leader: None, epoch: seen },
        }
    }

    fn see_epoch(&mut self, index: usize, epoch: LeaderEpoch, starts_over: bool) {
        if self.seen_epochs.len() <= index {
            self.seen_epochs.resize(index + 1, LeaderEpoch::NONE);
        }
        assert!(
            starts_over || self.seen_epochs[index] <= epoch,
            "a client does not return to an older leader"
        );
        self.seen_epochs[index] = epoch;
    }
}

pub(super) struct MetadataConfig {
    pub retry_backoff: ExponentialBackoff,
    /// `metadata.max.age.ms`
    pub max_age: Duration,
    pub request_timeout: Duration,
    /// `metadata.recovery.strategy`
    pub recovery: MetadataRecovery,
    pub rebootstrap_trigger: Duration,
    pub lookups: Lookups,
    /// A response without a leader for a partition leaves its last leader in place.
    pub keeps_leaders: bool,
}

struct Node {
    address: HostPort,
    peer: PeerId,
}

pub(super) struct Metadata {
    config: MetadataConfig,
    rng: Rng,
    bootstrap: Vec<PeerId>,
    /// The map is empty until the first response, and after a rebootstrap.
    brokers: BTreeMap<BrokerId, Node>,
    topics: IndexMap<TopicName, TopicMetadata, FxBuildHasher>,
    /// This number grows with every response and every leader hint.
    version: u64,
    need_update: bool,
    in_progress: bool,
    /// The number of topics in the last request. Topics are never removed.
    topics_requested: usize,
    last_success: Option<Time>,
    /// The start of the current run of unsuccessful attempts (`metadataAttemptStartMs`).
    attempts_since: Option<Time>,
    lookup: Lookup,
    failed_attempts: u32,
    /// The number of consecutive responses without a new leader epoch.
    equivalent_responses: u32,
    /// The earliest time of the next request under each of the two backoffs.
    attempts_allow_at: Time,
    equivalent_allow_at: Time,
    /// The next time at which [`Metadata::maybe_update`] has work, as of its last call.
    wake_at: Option<Time>,
    disconnects_seen: u64,
}

impl Metadata {
    /// `bootstrap` must not be empty.
    pub fn new(config: MetadataConfig, bootstrap: Vec<PeerId>, rng: Rng) -> Metadata {
        assert!(!bootstrap.is_empty(), "a client needs bootstrap servers");
        Metadata {
            lookup: Lookup::new(config.lookups),
            config,
            rng,
            bootstrap,
            brokers: BTreeMap::new(),
            topics: IndexMap::default(),
            version: 0,
            need_update: false,
            in_progress: false,
            topics_requested: 0,
            last_success: None,
            attempts_since: None,
            failed_attempts: 0,
            equivalent_responses: 0,
            attempts_allow_at: Time::ZERO,
            equivalent_allow_at: Time::ZERO,
            wake_at: None,
            disconnects_seen: 0,
        }
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn peer(&self, broker: BrokerId) -> Option<PeerId> {
        self.brokers.get(&broker).map(|node| node.peer)
    }

    /// Returns the addresses of the known brokers, ordered by id.
    pub fn addresses(&self) -> impl Iterator<Item = &HostPort> {
        self.brokers.values().map(|node| &node.address)
    }

    /// Returns a topic's metadata, or `None` if the topic was never added.
    pub fn topic(&self, name: &TopicName) -> Option<&TopicMetadata> {
        self.topics.get(name)
    }

    /// Returns a topic that has a [`TopicMetadata::thrown_error`], and that error.
    pub fn thrown_error(&self) -> Option<(&TopicName, ErrorCode)> {
        self.topics.iter().find_map(|(name, topic)| Some((name, topic.thrown_error()?)))
    }

    /// A topic's id; nil if it is not known.
    pub fn topic_id(&self, topic: &TopicName) -> Uuid {
        self.topics.get(topic).map_or(Uuid::nil(), |known| known.id)
    }

    pub fn leader(&self, topic: &TopicName, partition: i32) -> LeaderAndEpoch {
        self.topics.get(topic).map_or(LeaderAndEpoch::UNKNOWN, |known| known.leader(partition))
    }

    /// Whether `broker` is known, and a replica of the partition that is not offline
    /// (`Cluster.nodeIfOnline`).
    pub fn is_online_replica(&self, topic: &TopicName, partition: i32, broker: BrokerId) -> bool {
        let metadata = self
            .topics
            .get(topic)
            .and_then(|known| known.partitions.get(usize::try_from(partition).ok()?));
        self.brokers.contains_key(&broker)
            && metadata.is_some_and(|known| known.online_replicas.contains(&broker))
    }

    /// Tracks the topic from now on, and requests a new one at once (`requestUpdateForNewTopics`).
    pub fn add_topic(&mut self, name: &TopicName) {
        if !self.topics.contains_key(name) {
            self.topics.insert(name.clone(), TopicMetadata::default());
            self.need_update = true;
            self.equivalent_responses = 0;
            self.attempts_allow_at = Time::ZERO;
            self.equivalent_allow_at = Time::ZERO;
        }
    }

    /// Asks for a refresh, subject to backoff.
    pub fn request_update(&mut self) {
        self.need_update = true;
    }

    /// Asks for a refresh unless one has succeeded after `since`. Returns whether one has.
    pub fn ensure_newer_than(&mut self, since: Time) -> bool {
        let is_newer = self.last_success.is_some_and(|at| at > since);
        self.need_update |= !is_newer;
        is_newer
    }

    /// Notes a leader epoch from another response. A newer epoch invalidates the cached leader
    /// until the next refresh (`updateLastSeenEpochIfNewer`).
    pub fn update_last_seen_epoch(
        &mut self,
        topic: &TopicName,
        partition: i32,
        epoch: LeaderEpoch,
    ) {
        let Some(topic) = self.topics.get_mut(topic) else { return };
        let Some(seen) = topic.seen_epochs.get_mut(partition as usize) else { return };
        if *seen != LeaderEpoch::NONE && *seen < epoch {
            *seen = epoch;
            self.need_update = true;
        }
    }

    /// Applies a leader hint if its epoch is newer and its address is known (KIP-951,
    /// `updatePartitionLeadership`).
    pub fn update_leadership<T>(
        &mut self,
        topic: &TopicName,
        partition: i32,
        leader: BrokerId,
        epoch: LeaderEpoch,
        address: Option<HostPort>,
        rpc: &mut RpcClient<T>,
    ) -> bool {
        if leader == BrokerId::NONE || epoch == LeaderEpoch::NONE {
            return false;
        }
        if let Some(address) = address {
            let peer = rpc.peer(&address);
            self.brokers.insert(leader, Node { address, peer });
        }

        let Some(topic) = self.topics.get_mut(topic) else { return false };
        let newer = topic.leader(partition).epoch < epoch;
        let index = partition as usize;
        if !newer || !self.brokers.contains_key(&leader) || index >= topic.partitions.len() {
            return false;
        }

        let of_partition = &mut topic.partitions[index];
        of_partition.leader = Some(leader);
        of_partition.leader_epoch = epoch;
        topic.see_epoch(index, epoch, false);
        self.version += 1;
        true
    }

    /// Requests a refresh after a lost connection. A refresh that was due counts as failed
    /// (`handleServerDisconnect`).
    pub fn note_disconnects<T>(&mut self, now: Time, rpc: &RpcClient<T>) {
        if self.disconnects_seen == rpc.disconnects() {
            return;
        }
        self.disconnects_seen = rpc.disconnects();
        if !self.in_progress {
            self.lookup.note_disconnects(rpc);
        }
        if !self.in_progress && self.update_at().is_some_and(|at| at <= now) {
            self.on_failure(now);
        }
        self.need_update = true;
    }

    /// Sends a request if one is due and a node can take it; starts a connection if none can.
    /// Callers end every step with it, so that [`Metadata::deadline`] holds.
    pub fn maybe_update<T>(
        &mut self,
        now: Time,
        rpc: &mut RpcClient<T>,
        tag: T,
        net: &mut Endpoint,
    ) {
        self.wake_at = if self.in_progress { None } else { self.update_at() };
        if self.wake_at.is_some_and(|at| at <= now) {
            self.update_from_any(now, rpc, tag, net);
        }
    }

    #[inline(never)]
    fn update_from_any<T>(
        &mut self,
        now: Time,
        rpc: &mut RpcClient<T>,
        tag: T,
        net: &mut Endpoint,
    ) {
        self.attempts_since.get_or_insert(now);

        let start = self.rng.random_range(0..=u32::MAX) as usize;
        let mut choice = self.choose_node(now, start, rpc);
        if matches!(choice, NodeChoice::Blocked { .. })
            && self.config.recovery == MetadataRecovery::Rebootstrap
        {
            self.rebootstrap(now);
            choice = self.choose_node(now, start, rpc);
        }

        if let Some(own) = self.lookup.choose(now, &self.nodes(), start, rpc) {
            choice = own;
        }

        self.wake_at = match choice.or_connect(now, rpc, net) {
            Ok(peer) => {
                let timeout = self.config.request_timeout;
                rpc.send(now, peer, METADATA_VERSION, &self.request(), timeout, tag, net);
                self.in_progress = true;
                self.topics_requested = self.topics.len();
                None
            }
            Err(retry_at) => retry_at,
        };
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([self.wake_at, self.rebootstrap_at()])
    }

    /// Returns the time at which the client stops waiting for the known brokers (KIP-1102).
    fn rebootstrap_at(&self) -> Option<Time> {
        if self.config.recovery != MetadataRecovery::Rebootstrap {
            return None;
        }
        let since = self.attempts_since?;
        Some(since + self.config.rebootstrap_trigger + Duration::from_millis(1))
    }

    /// Forgets the known brokers, and the connections to them, if they have sent no metadata for
    /// `metadata.recovery.rebootstrap.trigger.ms` (`NetworkClient.handleRebootstrap`).
    pub fn maybe_rebootstrap<T>(
        &mut self,
        now: Time,
        rpc: &mut RpcClient<T>,
        net: &mut Endpoint,
        completions: &mut Vec<Completion<T>>,
    ) {
        if self.rebootstrap_at().is_some_and(|at| at <= now) {
            for peer in self.nodes() {
                rpc.disconnect(peer, net, completions);
            }
            self.rebootstrap(now);
        }
    }

    /// Forgets the brokers, and asks the `bootstrap.servers` again (`Metadata.rebootstrap`). Topic
    /// ids are forgotten too, so the next response replaces the known leader epochs even if it is
    /// stale.
    fn rebootstrap(&mut self, now: Time) {
        self.version += 1;
        self.need_update = true;
        self.attempts_since = Some(now);
        self.brokers.clear();
        for topic in self.topics.values_mut() {
            topic.id = Uuid::nil();
            topic.error = None;
            topic.partitions.clear();
        }
    }

    pub fn on_response<T>(
        &mut self,
        now: Time,
        result: Result<Reply, RpcError>,
        rpc: &mut RpcClient<T>,
    ) {
        self.in_progress = false;
        self.lookup.end(result.is_ok());
        let response = result.ok().and_then(|reply| reply.decode::<MetadataRequest>().ok());
        match response {
            // A response without brokers is no usable metadata (`handleSuccessfulResponse`).
            Some(response) if !response.brokers.is_empty() => {
                self.update(now, &response, |address| rpc.peer(&address));
                // A topic that was added meanwhile needs another request (`needPartialUpdate`).
                let has_new_topics = self.topics_requested < self.topics.len();
                KafkaMark::TopicAddedDuringRefresh.hit_if(has_new_topics);
                self.need_update |= has_new_topics;
            }
            Some(_) | None => {
                self.on_failure(now);
                self.need_update = true;
            }
        }
    }

    fn request(&self) -> MetadataRequest {
        let topic =
            |name: &TopicName| MetadataRequestTopic::default().with_name(Some(name.clone()));
        MetadataRequest::default()
            .with_topics(Some(self.topics.keys().map(topic).collect()))
            .with_allow_auto_topic_creation(true)
    }

    /// Returns the time of the next refresh, or `None` while there are no topics.
    fn update_at(&self) -> Option<Time> {
        if self.topics.is_empty() {
            return None;
        }
        let expires_at = match self.last_success {
            Some(at) if !self.need_update => at + self.config.max_age,
            Some(_) | None => Time::ZERO,
        };
        Some(expires_at.max(self.attempts_allow_at).max(self.equivalent_allow_at))
    }

    fn on_failure(&mut self, now: Time) {
        self.failed_attempts += 1;
        self.refreshed(now);
    }

    /// Sets both backoffs after a response or a failure (`timeToAllowUpdate`).
    fn refreshed(&mut self, now: Time) {
        let backoff = self.config.retry_backoff;
        self.attempts_allow_at =
            now + backoff.after(self.failed_attempts.saturating_sub(1), &mut self.rng);
        self.equivalent_allow_at = match self.equivalent_responses {
            0 => now,
            n => now + backoff.after(n - 1, &mut self.rng),
        };
    }

    fn update(
        &mut self,
        now: Time,
        response: &MetadataResponse,
        mut peer: impl FnMut(HostPort) -> PeerId,
    ) {
        self.version += 1;
        self.need_update = false;
        self.last_success = Some(now);
        self.attempts_since = None;
        self.failed_attempts = 0;
        self.equivalent_responses += 1;

        let leaders = self.topics.values().flat_map(|topic| &topic.partitions);
        let is_leader = |id: &BrokerId| leaders.clone().any(|known| known.leader == Some(*id));
        self.brokers.retain(|id, _| self.config.keeps_leaders && is_leader(id));
        for broker in &response.brokers {
            let address =
                HostPort::new(broker.host.as_str(), u16::try_from(broker.port).unwrap_or(0));
            let node = Node { peer: peer(address.clone()), address };
            self.brokers.insert(BrokerId(*broker.node_id), node);
        }

        for topic in &response.topics {
            self.update_topic(topic);
        }
        self.refreshed(now);
    }

    fn update_topic(&mut self, new: &MetadataResponseTopic) {
        let Some(topic) = new.name.as_ref().and_then(|name| self.topics.get_mut(name)) else {
            return;
        };

        topic.error = ErrorCode::try_from_code(new.error_code);
        if let Some(error) = topic.error {
            topic.partitions.clear();
            // The next topic id then counts as new, so any epoch is accepted
            // (`Metadata.updateLatestMetadata`).
            topic.id = new.topic_id;
            self.need_update |= is_invalid_metadata(error);
            return;
        }

        let is_recreated = new.topic_id != topic.id && !new.topic_id.is_nil();
        if !new.topic_id.is_nil() {
            topic.id = new.topic_id;
        }

        let old = std::mem::take(&mut topic.partitions);
        let count =
            new.partitions.iter().map(|partition| partition.partition_index + 1).max().unwrap_or(0);
        topic.partitions = vec![PartitionMetadata::UNKNOWN; usize::try_from(count).unwrap_or(0)];
        for partition in &new.partitions {
            let Ok(index) = usize::try_from(partition.partition_index) else { continue };
            let (mut metadata, has_changed) =
                latest(topic, index, old.get(index), partition, is_recreated);
            if self.config.keeps_leaders && metadata.leader.is_none() {
                metadata.leader = old.get(index).and_then(|old| old.leader);
            }
            topic.partitions[index] = metadata;
            if has_changed {
                self.equivalent_responses = 0;
            }
            self.need_update |=
                ErrorCode::try_from_code(partition.error_code).is_some_and(is_invalid_metadata);
        }
    }

    /// Returns the known brokers, or else the bootstrap servers.
    fn nodes(&self) -> Vec<PeerId> {
        let known: Vec<PeerId> = self.brokers.values().map(|node| node.peer).collect();
        if known.is_empty() { self.bootstrap.clone() } else { known }
    }

    /// Chooses a broker for a request that any broker can serve. See [`choose_node`].
    pub fn choose_node<T>(&self, now: Time, start: usize, rpc: &RpcClient<T>) -> NodeChoice {
        choose_node(now, &self.nodes(), start, rpc)
    }
}

/// Returns a partition's new metadata, and whether its epoch has changed (`updateLatestMetadata`).
fn latest(
    topic: &mut TopicMetadata,
    index: usize,
    old: Option<&PartitionMetadata>,
    new: &MetadataResponsePartition,
    is_recreated: bool,
) -> (PartitionMetadata, bool) {
    let leader = if new.leader_id.0 >= 0 { Some(BrokerId(new.leader_id.0)) } else { None };
    let online = new.replica_nodes.iter().filter(|id| !new.offline_replicas.contains(id));
    let online_replicas = online.map(|id| BrokerId(id.0)).collect();

    let epoch = LeaderEpoch(new.leader_epoch);
    let seen = topic.seen_epochs.get(index).copied().unwrap_or(LeaderEpoch::NONE);
    if epoch < LeaderEpoch(0) {
        topic.see_epoch(index, LeaderEpoch::NONE, true);
        return (
            PartitionMetadata { leader, leader_epoch: LeaderEpoch::NONE, online_replicas },
            true,
        );
    }
    if epoch < seen && !is_recreated {
        // The response comes from a stale broker, so the cached leader stays.
        return (old.cloned().unwrap_or(PartitionMetadata::UNKNOWN), false);
    }

    topic.see_epoch(index, epoch, is_recreated);
    (
        PartitionMetadata { leader, leader_epoch: epoch, online_replicas },
        epoch != seen || is_recreated,
    )
}

#[cfg(test)]
pub(super) mod tests {
    use faultline_protocol::rpc::RpcConfig;
    use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
    use kafka_protocol::protocol::StrBytes;
    use rand::SeedableRng;

    use super::*;

    const TOPIC: &str = "t";

    pub fn topic_name() -> TopicName {
        TopicName(StrBytes::from_static_str(TOPIC))
    }

    fn rpc() -> RpcClient<()> {
        let config = RpcConfig {
            client_id: StrBytes::from_static_str("test"),
            reconnect_backoff: Duration::from_millis(50),
            reconnect_backoff_max: Duration::from_millis(50),
            connection_setup_timeout: Duration::from_secs(10),
            connection_setup_timeout_max: Duration::from_secs(30),
            max_idle: None,
            versions_timeout: None,
            survives_timeouts: false,
        };
        RpcClient::new(config, Rng::seed_from_u64(1))
    }

    /// The response of brokers 1 to 3 about topic `t`, which has this id and partitions (leader,
    /// leader epoch).
    fn response(id: u128, partitions: &[(i32, i32)]) -> MetadataResponse {
        let broker = |id: i32| {
            MetadataResponseBroker::default()
                .with_node_id(id.into())
                .with_host(StrBytes::from_string(format!("broker-{id}")))
                .with_port(9092)
        };
        let partition = |(index, &(leader, epoch)): (usize, &(i32, i32))| {
            MetadataResponsePartition::default()
                .with_partition_index(index as i32)
                .with_leader_id(leader.into())
                .with_leader_epoch(epoch)
        };
        let topic = MetadataResponseTopic::default()
            .with_name(Some(topic_name()))
            .with_topic_id(Uuid::from_u128(id))
            .with_partitions(partitions.iter().enumerate().map(partition).collect());
        MetadataResponse::default()
            .with_brokers((1..=3).map(broker).collect())
            .with_topics(vec![topic])
    }

    /// Metadata that knows topic `t` with these partitions (leader, leader epoch).
    pub fn known(partitions: &[(i32, i32)]) -> Metadata {
        let mut rpc = rpc();
        let bootstrap = vec![rpc.peer(&HostPort::new("broker-1", 9092))];
        let config = MetadataConfig {
            retry_backoff: ExponentialBackoff::new(
                Duration::from_millis(100),
                Duration::from_millis(1_000),
            ),
            max_age: Duration::from_secs(300),
            request_timeout: Duration::from_secs(30),
            recovery: MetadataRecovery::Rebootstrap,
            rebootstrap_trigger: Duration::from_secs(300),
            lookups: Lookups::LeastLoaded,
            keeps_leaders: false,
        };
        let mut metadata = Metadata::new(config, bootstrap, Rng::seed_from_u64(1));
        metadata.add_topic(&topic_name());
        learn(&mut metadata, Time::ZERO, 1, partitions);
        metadata
    }

    pub fn learn(metadata: &mut Metadata, now: Time, id: u128, partitions: &[(i32, i32)]) {
        let mut rpc = rpc();
        metadata.update(now, &response(id, partitions), |address| rpc.peer(&address));
    }

    fn leader(metadata: &Metadata) -> (Option<i32>, i32) {
        let LeaderAndEpoch { leader, epoch } = metadata.leader(&topic_name(), 0);
        (leader.map(|id| id.0), epoch.0)
    }

    #[test]
    fn a_broker_that_is_behind_does_not_undo_a_newer_leader() {
        let mut metadata = known(&[(2, 5)]);
        learn(&mut metadata, Time::ZERO, 1, &[(1, 4)]);
        assert_eq!(leader(&metadata), (Some(2), 5));
        learn(&mut metadata, Time::ZERO, 1, &[(3, 6)]);
        assert_eq!(leader(&metadata), (Some(3), 6));
    }

    #[test]
    fn a_recreated_topic_restarts_its_epochs() {
        let mut metadata = known(&[(2, 5)]);
        learn(&mut metadata, Time::ZERO, 2, &[(1, 0)]);
        assert_eq!(leader(&metadata), (Some(1), 0));
    }

    #[test]
    fn a_topic_that_was_gone_may_come_back_with_any_epoch() {
        let mut metadata = known(&[(2, 5)]);
        let mut gone = response(0, &[]);
        gone.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
        metadata.update(Time::ZERO, &gone, |_| unreachable_peer());
        learn(&mut metadata, Time::ZERO, 1, &[(1, 0)]);
        assert_eq!(leader(&metadata), (Some(1), 0));
    }

    #[test]
    fn an_epoch_seen_elsewhere_makes_the_cached_leader_unusable_until_metadata_catches_up() {
        let mut metadata = known(&[(2, 5)]);
        metadata.update_last_seen_epoch(&topic_name(), 0, LeaderEpoch(6));
        assert_eq!(leader(&metadata), (None, 6));
        learn(&mut metadata, Time::ZERO, 1, &[(2, 5)]);
        assert_eq!(leader(&metadata), (None, 6));
        learn(&mut metadata, Time::ZERO, 1, &[(3, 6)]);
        assert_eq!(leader(&metadata), (Some(3), 6));
    }

    #[test]
    fn a_leader_hint_counts_only_if_it_is_newer_and_its_node_is_known() {
        for (hinted, epoch, expected) in [
            (3, 6, (Some(3), 6)),
            (3, 5, (Some(2), 5)),
            (9, 6, (Some(2), 5)),
            (-1, 6, (Some(2), 5)),
        ] {
            let mut metadata = known(&[(2, 5)]);
            let version = metadata.version();
            let (id, epoch) = (BrokerId(hinted), LeaderEpoch(epoch));
            let is_taken =
                metadata.update_leadership(&topic_name(), 0, id, epoch, None, &mut rpc());
            assert_eq!((leader(&metadata), is_taken), (expected, metadata.version() > version));
        }
    }

    #[test]
    fn refreshes_wait_longer_while_they_bring_nothing_new() {
        let mut metadata = known(&[(2, 5)]);
        let mut now = Time::ZERO;
        let mut waits = Vec::new();
        for _ in 0..6 {
            learn(&mut metadata, now, 1, &[(2, 5)]);
            metadata.request_update();
            let at = metadata.update_at().expect("a topic is wanted");
            waits.push((at - now).as_millis());
            now = at;
        }
        for (wait, expected) in waits.iter().zip([100, 200, 400, 800, 1_000, 1_000]) {
            assert!((expected * 8 / 10..=expected * 12 / 10).contains(wait), "{waits:?}");
        }
        learn(&mut metadata, now, 1, &[(3, 6)]);
        metadata.request_update();
        assert!(
            metadata.update_at().expect("wanted") - now <= Duration::from_millis(120),
            "news resets the backoff"
        );
    }

    #[test]
    fn without_trouble_metadata_is_refreshed_at_its_age() {
        let mut metadata = known(&[(2, 5)]);
        assert_eq!(metadata.update_at(), Some(Time::ZERO + Duration::from_secs(300)));
        metadata.add_topic(&TopicName(StrBytes::from_static_str("new")));
        assert_eq!(metadata.update_at(), Some(Time::ZERO), "a new topic is asked for at once");
    }

    #[test]
    fn a_topic_error_takes_its_partitions_and_keeps_asking() {
        let mut metadata = known(&[(2, 5)]);
        let mut gone = response(1, &[]);
        gone.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
        metadata.update(Time::ZERO, &gone, |_| unreachable_peer());
        assert!(metadata.topic(&topic_name()).expect("still wanted").partitions.is_empty());
        assert!(metadata.need_update);
        assert_eq!(leader(&metadata), (None, 5));
    }

    #[test]
    fn a_client_that_begins_again_forgets_leaders_but_not_their_epochs() {
        let mut metadata = known(&[(2, 5)]);
        metadata.rebootstrap(Time::ZERO);
        assert_eq!((leader(&metadata), metadata.addresses().count()), ((None, 5), 0));
        assert_eq!(
            metadata.update_at(),
            Some(metadata.attempts_allow_at.max(metadata.equivalent_allow_at))
        );
        learn(&mut metadata, Time::ZERO, 1, &[(1, 4)]);
        // The topic counts as new, because the brokers may belong to a restored cluster.
        assert_eq!(leader(&metadata), (Some(1), 4));
    }

    fn unreachable_peer() -> PeerId {
        rpc().peer(&HostPort::new("nowhere", 1))
    }
}
