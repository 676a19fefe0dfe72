//! The broker: one process that owns its partitions' replicas, serves clients and other brokers, fetches from
//! leaders, and follows the controller's metadata.
//!
//! Everything happens synchronously in the handling of one event; decisions about a partition are in
//! [`replica`](crate::replica), this is the shell that routes requests to them and carries the responses. By subject:
//! `requests` (dispatch), `produce`, `producer_ids`, `fetch`, `offsets`, `delete_records`, `admin` (API by API),
//! `delayed` (Kafka's purgatory), `fetchers` (replication), `throttles` (what holds it back), `moves` (between log
//! directories), `background` (the rest): `isr` (AlterPartition), `log_tasks` (checkpoints, retention),
//! `metadata` (the metadata log), `lifecycle` (registration, heartbeats, shutdown), `groups` (the way to the group
//! coordinator), `transactions` (coordinated, verified and ended). What it does not do: keep the metadata log on disk.

mod admin;
mod assignments;
mod background;
mod cleaner;
mod coordinator_log;
mod delayed;
mod delete_records;
mod fetch;
mod fetchers;
mod forwarding;
mod groups;
mod isr;
mod lifecycle;
mod log_dirs;
mod log_tasks;
mod metadata;
mod moves;
mod offsets;
mod produce;
mod producer_ids;
mod quotas;
pub mod replica;
mod requests;
mod security;
mod sessions;
#[cfg(test)]
mod tests;
mod throttles;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use faultline_config::{BrokerConfig, EffectiveTopicConfig, TopicConfig};
use faultline_log::{LoadedLog, Rewritten};
use faultline_protocol::observe::{BrokerEvent, ClientObserver, LogEvent, Observation, Observer};
use faultline_protocol::rpc::RpcConfig;
use faultline_protocol::{BrokerEpoch, BrokerId, TopicPartition};
pub use faultline_server::metadata::CLUSTER_ID;
use faultline_server::metadata::{MetadataImage, TopicImage};
use faultline_server::{Connections, Received};
use faultline_world::{Endpoint, Event, HostPort, Process, Time, World};
use indexmap::IndexMap;
use kafka_protocol::protocol::StrBytes;
use rustc_hash::FxBuildHasher;
use uuid::Uuid;

pub use self::admin::creatable_topic;
use self::assignments::Assignments;
use self::background::{Background, Tasks};
use self::delayed::Purgatory;
use self::fetchers::Fetchers;
use self::forwarding::Forwarding;
use self::groups::Groups;
use self::isr::AlterPartitionManager;
use self::lifecycle::Lifecycle;
use self::log_dirs::{DirFailure, DirIndex, InDir, LogDirs};
use self::log_tasks::LogTasks;
use self::metadata::MetadataFetcher;
use self::moves::Moves;
use self::producer_ids::ProducerIds;
use self::quotas::ClientQuotas;
use self::sessions::FetchSessions;
use self::throttles::{ReplicationRates, Throttled};
use self::transactions::Transactions;
use crate::replica::{Effects, Environment, Partition};

/// `num.io.threads`
const IO_THREADS: usize = 8;

/// What a broker is started with.
#[derive(Clone, Debug)]
pub struct BrokerOptions {
    pub cluster_id: String,
    pub id: BrokerId,
    /// Where it listens; advertised to clients and brokers as it is.
    pub listen: HostPort,
    /// Node ids and addresses of all controllers (`controller.quorum.voters`).
    pub controllers: Vec<(BrokerId, HostPort)>,
    pub config: BrokerConfig,
    /// The log directories (`log.dirs`), relative to the machine's disk: at least one.
    pub log_dirs: Vec<String>,
    /// `broker.rack`
    pub rack: Option<String>,
}

/// Receives each metadata image after the broker has acted on it. Only `faultline serve` needs it.
pub type ImageObserver = Box<dyn Fn(&MetadataImage)>;

/// A partition, by topic id and index.
type Key = (Uuid, i32);

type Partitions = IndexMap<Key, Hosted, FxBuildHasher>;

/// A partition that this broker has a replica of, and the requests that wait for it.
struct Hosted {
    partition: Partition,
    dir: DirIndex,
    throttled: Throttled,
    waiting_produce: Vec<u64>,
    waiting_fetch: Vec<u64>,
    waiting_delete: Vec<u64>,
}

impl Hosted {
    fn new(partition: Partition, dir: DirIndex, throttled: Throttled) -> Hosted {
        let (waiting_produce, waiting_fetch, waiting_delete) = (Vec::new(), Vec::new(), Vec::new());
        Hosted { partition, dir, throttled, waiting_produce, waiting_fetch, waiting_delete }
    }

    /// The requests that wait for it.
    fn into_waiting(self) -> impl Iterator<Item = u64> {
        self.waiting_produce.into_iter().chain(self.waiting_fetch).chain(self.waiting_delete)
    }
}

/// What changed on a partition that requests may be waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Touched {
    /// The log end: fetches of followers.
    LogEnd,
    /// The low watermark: DeleteRecords requests.
    LowWatermark,
    /// The high watermark: all but fetches of followers, who read beyond it.
    HighWatermark,
    /// The ISR, the leadership, or several things: all of them.
    All,
}

/// A broker process.
pub struct Broker {
    world: World,
    /// `options.config`: with what the metadata say.
    options: BrokerOptions,
    /// What was configured when it started.
    file_config: BrokerConfig,
    env: Environment,
    log_dirs: LogDirs,
    partitions: Partitions,
    /// Our replicas whose log directory is offline.
    offline: BTreeSet<Key>,
    /// Logs found on disk that no metadata has claimed yet.
    unclaimed: BTreeMap<TopicPartition, (DirIndex, LoadedLog)>,
    connections: Connections,
    purgatory: Purgatory,
    touched: Vec<(Key, Touched)>,
    fetchers: Fetchers,
    background: Background,
    groups: Groups,
    /// Logs whose compaction met a batch that cannot be read; until the next start.
    uncleanable: BTreeSet<TopicPartition>,
    producer_ids: ProducerIds,
    sessions: FetchSessions,
    quotas: ClientQuotas,
    pub client_observer: Option<ClientObserver>,
    pub image_observer: Option<ImageObserver>,
    replication_rates: ReplicationRates,
    /// Some topic has throttled replicas.
    has_throttled: bool,
    is_finished: bool,
}

impl Broker {
    /// Opens the log directory, recovering every log that needs it. Nothing is sent before
    /// [`Process::start`]. Errors are the disk's.
    pub fn open(world: World, options: BrokerOptions, observer: Observer) -> io::Result<Broker> {
        let now = world.now();
        let config = &options.config;
        let (log_dirs, loaded) = LogDirs::open(&world, &options)?;
        let env = Environment {
            id: options.id,
            machine: format!("broker-{}", options.id).into(),
            observer,
            broker_epoch: BrokerEpoch::NONE,
            replica_lag_time_max: config.replica_lag_time_max,
            image: MetadataImage::default(),
        };
        for log_dir in log_dirs.offline() {
            env.observe(now, Observation::Broker(BrokerEvent::LogDirFailed { log_dir: log_dir.to_owned() }));
        }
        let mut unclaimed = BTreeMap::new();
        for (dir, log) in loaded {
            for dropped in &log.recovery.dropped {
                let (partition, segment) = (&log.partition, dropped.segment);
                let (position, bytes, reason) = (dropped.position, dropped.bytes, dropped.reason);
                tracing::warn!(%partition, %segment, position, bytes, %reason, "recovery dropped part of a log");
            }
            env.observe(now, Observation::Log(log.partition, LogEvent::OfTopic { topic_id: log.topic_id }));
            if let Some(finished) = finished_swap(&log) {
                env.observe(now, finished);
            }
            env.observe(now, log_loaded(&log));
            if let Some((_, other)) = unclaimed.insert(log.partition, (dir, log)) {
                // The broker died when the last move of this replica was nearly over (`LogManager.loadLog`).
                let message = format!("{} is in two log directories: delete it in one of them", other.partition);
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
        }
        Ok(Broker {
            fetchers: Fetchers::new(&world, &options),
            background: Background::new(Tasks {
                lifecycle: Lifecycle::new(&world, &options, &log_dirs),
                log_tasks: LogTasks::new(now, config),
                isr_shrink_at: now + config.replica_lag_time_max / 2,
                metadata: MetadataFetcher::new(&world, &options),
                isr: AlterPartitionManager::new(&world, &options),
                assignments: Assignments::new(&world, &options),
                forwarding: Forwarding::new(&world, &options),
                transactions: Transactions::new(&world, &options),
                moves: Moves::default(),
            }),
            uncleanable: BTreeSet::new(),
            groups: Groups::new(&world, &options),
            connections: Connections::new(world.disk(), IO_THREADS),
            sessions: FetchSessions::new(world.rng("fetch-session")),
            quotas: ClientQuotas::default(),
            client_observer: None,
            image_observer: None,
            replication_rates: ReplicationRates::default(),
            has_throttled: false,
            world,
            file_config: options.config.clone(),
            options,
            env,
            log_dirs,
            partitions: Partitions::default(),
            offline: BTreeSet::new(),
            unclaimed,
            purgatory: Purgatory::default(),
            touched: Vec::new(),
            producer_ids: ProducerIds::default(),
            is_finished: false,
        })
    }

    /// Notes what a change of a partition calls for; [`Broker::settle`] does it.
    fn apply_effects(&mut self, now: Time, key: Key, effects: Effects) {
        if effects.high_watermark_advanced {
            self.touched.push((key, Touched::HighWatermark));
        } else if effects.low_watermark_advanced {
            self.touched.push((key, Touched::LowWatermark));
        }
        if let Some(proposal) = effects.isr_proposal {
            self.submit_isr_proposal(now, key, proposal);
        }
    }

    /// Does all that follows from the event just handled, until nothing is left that need not wait.
    fn settle(&mut self, now: Time, net: &mut Endpoint) {
        while !self.is_finished {
            if let Some((key, touched)) = self.touched.pop() {
                self.complete_waiting(now, key, touched, net);
            } else if let Some(id) = self.purgatory.pop_orphan() {
                self.complete_orphan(now, id, net);
            } else if let Some((conn, frame)) = self.connections.next_runnable() {
                self.handle_request(now, conn, frame, net);
            } else if self.groups.has_news() {
                self.send_group_responses(net);
            } else if self.background.transactions.has_news() {
                self.settle_transactions(now, net);
            } else {
                break;
            }
        }
        if self.is_finished {
            return;
        }
        if self.background.isr.may_send(now) {
            self.background.isr.send_pending(now, &self.env, net);
        }
        if self.background.assignments.may_send(now) {
            self.background.assignments.send_pending(now, &self.env, net);
        }
        self.drive_fetchers(now, net);
    }

    fn shrink_isrs(&mut self, now: Time) {
        for index in 0..self.partitions.len() {
            let (key, hosted) = self.partitions.get_index_mut(index).expect("below the length");
            let key = *key;
            let effects = hosted.partition.maybe_shrink_isr(now, &self.env);
            self.apply_effects(now, key, effects);
        }
    }

    /// The end of an orderly stop: flush, checkpoint, leave the marker (`LogManager.shutdown`).
    fn shut_down(&mut self, now: Time) {
        for dir in self.log_dirs.indexes() {
            let Some(directory) = self.log_dirs.get_mut(dir) else { continue };
            let hosted = self.partitions.values_mut().filter(|h| h.dir == dir).map(|h| h.partition.named_log_mut());
            let unclaimed = self.unclaimed.iter_mut().filter(|(_, (of, _))| *of == dir);
            let unclaimed = unclaimed.map(|(partition, (_, loaded))| (partition, &mut loaded.log));
            let closed = directory.close(hosted.chain(unclaimed), self.env.broker_epoch);
            self.or_fail(now, closed.in_dir(dir));
            if self.is_finished {
                return;
            }
        }
        for hosted in self.partitions.values() {
            let (partition, log) = (*hosted.partition.topic_partition(), hosted.partition.log());
            self.env.observe(now, Observation::Log(partition, LogEvent::Flushed { offset: log.recovery_point() }));
        }
        self.env.observe(now, Observation::Broker(BrokerEvent::CleanShutdown));
        self.is_finished = true;
    }
}

impl Process for Broker {
    fn start(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        self.background.lifecycle.start(now, &self.env, &self.options, net);
        self.fetch_metadata(now, net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        let now = self.world.now();
        match &mut event {
            Event::Frame(conn, frame) => match self.connections.receive(*conn, frame, net) {
                Received::Request(frame) => self.handle_request(now, *conn, frame, net),
                Received::Waits => {}
                Received::NotOurs => self.on_peer_event(now, &mut event, net),
            },
            news => self.on_news(now, news, net),
        }
        self.settle(now, net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        self.run_log_tasks(now);
        self.go_on_moving(now);
        self.go_on_publishing(now, net);
        self.connections.release(now, net);
        if self.background.isr_shrink_at <= now {
            // Twice per replica.lag.time.max.ms: a laggard is out after 1.5 times that at the latest.
            self.background.isr_shrink_at = now + self.options.config.replica_lag_time_max / 2;
            self.shrink_isrs(now);
        }
        self.expire_waiting(now, net);
        self.on_groups_timer(now);
        if self.background.transactions.deadline().is_some_and(|at| at <= now) {
            self.on_transactions_timer(now, net);
        }
        self.on_peer_timers(now, net);
        self.settle(now, net);
    }

    fn deadline(&self) -> Option<Time> {
        Time::earliest([
            self.background.deadline(),
            self.purgatory.deadline(),
            self.connections.deadline(),
            self.fetchers.deadline(),
            self.groups.deadline(self.connections.disk()),
        ])
    }

    fn is_finished(&self) -> bool {
        self.is_finished
    }
}

impl Broker {
    /// An event that is no frame.
    #[cold]
    fn on_news(&mut self, now: Time, event: &mut Event, net: &mut Endpoint) {
        match event {
            Event::Accepted(conn) => self.connections.open(*conn, net),
            Event::Closed(conn) if self.connections.owns(*conn) => self.connections.forget(*conn),
            Event::Terminate => self.begin_shutdown(now, net),
            Event::IoReady => {
                self.connections.release(now, net);
                self.on_groups_timer(now);
                self.on_transactions_timer(now, net);
                self.fetchers.wake_all();
            }
            Event::Connected(_) | Event::Frame(..) | Event::Closed(_) => self.on_peer_event(now, event, net),
        }
    }

    /// An event of one of the connections that we opened.
    fn on_peer_event(&mut self, now: Time, event: &mut Event, net: &mut Endpoint) {
        let mut replies = std::mem::take(&mut self.fetchers.replies);
        let is_fetchers = self.fetchers.rpc.on_event(now, event, net, &mut replies);
        self.on_fetcher_replies(now, &mut replies, net);
        self.fetchers.replies = replies;
        if !is_fetchers {
            self.on_background_event(now, event, net);
        }
    }

    #[cold]
    fn on_background_event(&mut self, now: Time, event: &mut Event, net: &mut Endpoint) {
        let mut replies = Vec::new();
        if self.background.metadata.rpc.on_event(now, event, net, &mut replies) {
            return self.on_metadata_replies(now, replies, net);
        }
        let mut replies = Vec::new();
        if self.background.lifecycle.rpc.on_event(now, event, net, &mut replies) {
            return self.on_lifecycle_replies(now, replies, net);
        }
        let mut replies = Vec::new();
        if self.background.isr.rpc.on_event(now, event, net, &mut replies) {
            return self.on_isr_replies(now, replies);
        }
        let mut replies = Vec::new();
        if self.background.assignments.rpc.on_event(now, event, net, &mut replies) {
            return self.on_assignments_replies(now, replies);
        }
        let mut replies = Vec::new();
        if self.background.forwarding.rpc.on_event(now, event, net, &mut replies) {
            return self.on_forwarding_replies(now, replies, net);
        }
        let mut replies = Vec::new();
        if self.background.transactions.markers.rpc.on_event(now, event, net, &mut replies) {
            return self.on_marker_replies(now, replies, net);
        }
        let mut replies = Vec::new();
        if self.background.transactions.verifications.rpc.on_event(now, event, net, &mut replies) {
            self.on_verification_replies(now, replies, net);
        }
    }

    fn on_peer_timers(&mut self, now: Time, net: &mut Endpoint) {
        let mut replies = Vec::new();
        self.fetchers.rpc.on_timer(now, net, &mut replies);
        self.on_fetcher_replies(now, &mut replies, net);
        self.fetchers.wake(now);
        let mut replies = Vec::new();
        self.background.metadata.rpc.on_timer(now, net, &mut replies);
        self.on_metadata_replies(now, replies, net);
        self.fetch_metadata(now, net);
        let mut replies = Vec::new();
        self.background.lifecycle.rpc.on_timer(now, net, &mut replies);
        self.on_lifecycle_replies(now, replies, net);
        self.on_lifecycle_timer(now, net);
        let mut replies = Vec::new();
        self.background.isr.rpc.on_timer(now, net, &mut replies);
        self.on_isr_replies(now, replies);
        let mut replies = Vec::new();
        self.background.assignments.rpc.on_timer(now, net, &mut replies);
        self.on_assignments_replies(now, replies);
        let mut replies = Vec::new();
        self.background.forwarding.rpc.on_timer(now, net, &mut replies);
        self.on_forwarding_replies(now, replies, net);
        self.on_forwarding_timer(now, net);
        let mut replies = Vec::new();
        self.background.transactions.markers.rpc.on_timer(now, net, &mut replies);
        self.on_marker_replies(now, replies, net);
        let mut replies = Vec::new();
        self.background.transactions.verifications.rpc.on_timer(now, net, &mut replies);
        self.on_verification_replies(now, replies, net);
    }
}

/// A compaction that a crash had interrupted, and that loading the log finished.
fn finished_swap(loaded: &LoadedLog) -> Option<Observation> {
    let Rewritten { from, to, batches } = loaded.recovery.finished_swap.clone()?;
    let partition = loaded.partition;
    // When it began, and what it took out, is not known any more.
    Some(Observation::Log(
        partition,
        LogEvent::Compacted { from, to, batches, delete_retention_ms: 0, tombstones: Vec::new() },
    ))
}

fn log_loaded(loaded: &LoadedLog) -> Observation {
    Observation::Log(
        loaded.partition,
        LogEvent::Loaded {
            log_start: loaded.log.log_start(),
            log_end: loaded.log.log_end(),
            high_watermark: loaded.log.high_watermark(),
            batches: loaded.recovery.batches.clone(),
            dropped_bytes: loaded.recovery.dropped_bytes(),
            clean: loaded.recovery.clean,
        },
    )
}

/// A topic's overrides over what the broker gives. The controller has checked them: one that we do not know comes
/// from a newer controller and leaves the others as they are.
fn effective_topic_config(topic: &TopicImage, config: &BrokerConfig) -> EffectiveTopicConfig {
    let mut overrides = TopicConfig::default();
    for (key, value) in &topic.config {
        if let Err(error) = overrides.set(key, value) {
            tracing::warn!(%error, "a topic configuration is not understood");
        }
    }
    overrides.effective(config)
}

/// How the broker's own connections are made. `reconnect_backoff` differs by channel; versions are fixed, as all
/// nodes run the same build.
fn rpc_config(options: &BrokerOptions, channel: &str, reconnect_backoff: Duration) -> RpcConfig {
    RpcConfig {
        client_id: StrBytes::from_string(format!("broker-{}-{channel}", options.id)),
        reconnect_backoff,
        reconnect_backoff_max: reconnect_backoff,
        connection_setup_timeout: options.config.socket_connection_setup_timeout,
        connection_setup_timeout_max: options.config.socket_connection_setup_timeout_max,
        discover_versions: false,
    }
}
