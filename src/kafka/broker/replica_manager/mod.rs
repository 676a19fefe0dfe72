//! All replicas of one broker, with their logs and the requests that wait for them
//! (`ReplicaManager`, `LogManager`).
//!
//! The fields are private to this folder. `produce`, `fetch`, `offsets`, `delete_records` and
//! `write_markers` each serve their APIs, and `coordinator_log` serves the coordinators. `delta`
//! applies new metadata, and `fetchers` replicates.

mod cleaner;
mod coordinator_log;
mod delete_records;
mod delta;
mod fetch;
mod fetchers;
mod log_dirs;
mod log_tasks;
mod moves;
mod offsets;
mod partitions;
mod produce;
mod purgatory;
mod sessions;
mod share_reads;
mod throttles;
mod write_markers;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use faultline_log::{LoadedLog, Rewritten};
use faultline_protocol::detail::Detail;
use faultline_protocol::observe::{BrokerEvent, LogEvent, Observation};
use faultline_protocol::{ErrorCode, TopicPartition};
use faultline_world::{Endpoint, HostPort, Time};
use kafka_protocol::messages::TopicName;
use uuid::Uuid;

use self::fetchers::Fetchers;
use self::log_dirs::{DirIndex, InDir, LogDirs};
use self::log_tasks::LogTasks;
use self::moves::Moves;
use self::partitions::{Partitions, Watchers};
use self::purgatory::{Purgatory, WaitLists};
use self::sessions::FetchSessions;
use self::throttles::{ReplicationRates, Throttled};
use crate::Key;
use crate::apis::quotas::ClientQuotas;
use crate::channels::Wakeup;
use crate::context::Context;
use crate::controller::alter_partition::AlterPartitionManager;
use crate::controller::assignments::AssignmentsManager;
use crate::deadline::{CachedDeadline, HasDeadline};
use crate::replica::{AlterPartitionResult, Effects, IsrProposal, LeaderAppend, Partition};

pub(crate) use self::coordinator_log::{Leadership, Logs};
#[cfg(test)]
pub(crate) use self::partitions::VISITS;

pub(crate) struct ReplicaManager {
    log_dirs: LogDirs,
    partitions: Partitions,
    /// The replicas whose log directory is offline.
    offline: BTreeSet<Key>,
    /// The logs found on disk that no metadata has claimed yet.
    unclaimed: BTreeMap<(TopicPartition, DirIndex), LoadedLog>,
    /// Failed directories, each with the time by which the controller must know of it
    /// (`LogDirFailureChannel`).
    failed_dirs: Vec<(Uuid, Time)>,
    /// Compaction found an unreadable batch in these logs, and skips them until the next start.
    uncleanable: BTreeSet<TopicPartition>,
    /// Clients may not write to these topics.
    coordinator_topics: [Option<Uuid>; 3],
    purgatory: Purgatory,
    /// The changes that waiting requests have not seen yet.
    touched: Vec<(Key, Touched)>,
    sessions: FetchSessions,
    fetchers: Fetchers,
    quotas: ClientQuotas,
    replication_rates: ReplicationRates,
    /// Some topic has throttled replicas.
    has_throttled: bool,
    background: CachedDeadline<Background>,
    is_closed: bool,
}

/// The tasks whose deadlines do not depend on appends or fetches, and can therefore be cached.
struct Background {
    isr: AlterPartitionManager,
    isr_shrink_at: Time,
    assignments: AssignmentsManager,
    moves: Moves,
    log_tasks: LogTasks,
}

impl HasDeadline for Background {
    fn next_deadline(&self) -> Option<Time> {
        let periodic = self.log_tasks.next().min(self.isr_shrink_at);
        Time::earliest([
            Some(periodic),
            self.isr.deadline(),
            self.assignments.deadline(),
            self.moves.deadline(),
        ])
    }
}

/// A replica on this broker, with the requests that wait for it.
struct Hosted {
    partition: Partition,
    dir: DirIndex,
    throttled: Throttled,
    waiting: WaitLists,
    watchers: Watchers,
}

/// A change of a partition that may complete waiting requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Touched {
    /// The log end moved, or a follower's high watermark did. That concerns only fetches.
    LogEnd,
    /// The low watermark moved, which concerns DeleteRecords requests.
    LowWatermark,
    /// The high watermark moved, which concerns all requests except the fetches of followers.
    HighWatermark,
    /// The ISR, the leader or several things changed, which concerns all requests.
    All,
}

impl Touched {
    fn by(append: &LeaderAppend) -> Touched {
        if append.high_watermark_advanced { Touched::All } else { Touched::LogEnd }
    }
}

impl ReplicaManager {
    /// Opens the log directories and recovers every log that needs it.
    pub fn open(cx: &Context) -> io::Result<ReplicaManager> {
        let Context { now, world, options, .. } = cx;
        let (log_dirs, loaded) = LogDirs::open(world, options)?;
        for log_dir in log_dirs.offline() {
            cx.observe(Observation::Broker(BrokerEvent::LogDirFailed {
                log_dir: log_dir.to_owned(),
                is_full: false,
                largest: None,
            }));
        }

        let mut unclaimed = BTreeMap::<_, LoadedLog>::new();
        for (dir, log) in loaded {
            warn_of_dropped_bytes(&log);
            observe_loaded(cx, &log);

            // A directory that was offline may still have the log of a deleted topic of this name,
            // which is no duplicate.
            let mut namesakes =
                unclaimed.range((log.partition, DirIndex::MIN)..=(log.partition, DirIndex::MAX));
            if namesakes.any(|(_, other)| other.topic_id == log.topic_id) {
                // The broker died when the last move of this replica was nearly over
                // (`LogManager.loadLog`).
                let message = format!(
                    "{} is in two log directories: delete it in one of them",
                    log.partition
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
            unclaimed.insert((log.partition, dir), log);
        }

        Ok(ReplicaManager {
            log_dirs,
            partitions: Partitions::default(),
            offline: BTreeSet::new(),
            unclaimed,
            failed_dirs: Vec::new(),
            uncleanable: BTreeSet::new(),
            coordinator_topics: [None; 3],
            purgatory: Purgatory::default(),
            touched: Vec::new(),
            sessions: FetchSessions::new(world.rng("fetch-session")),
            fetchers: Fetchers::new(world, options),
            quotas: ClientQuotas::default(),
            replication_rates: ReplicationRates::default(),
            has_throttled: false,
            background: CachedDeadline::new(Background {
                isr: AlterPartitionManager::new(cx),
                isr_shrink_at: *now
                    + world.first_wait("isr-expiration", options.config.replica_lag_time_max / 2),
                assignments: AssignmentsManager::new(cx),
                moves: Moves::default(),
                log_tasks: LogTasks::new(world, &options.config),
            }),
            is_closed: false,
        })
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([
            self.background.deadline(),
            self.purgatory.deadline(),
            self.fetchers.deadline(),
        ])
    }

    /// Whether the logs are closed, by a shutdown or a fatal disk error. The broker then stops.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Returns the replica of a partition, or the error for a request that names it.
    pub fn partition_by_name(
        &self,
        cx: &Context,
        topic: &TopicName,
        index: i32,
    ) -> Result<&Partition, ErrorCode> {
        let id = cx.env.image.topic_ids.get(topic.as_str());
        let key = self.known_partition(cx, id.map(|id| Key::new(*id, index)))?;
        self.partitions.get(&key).map(|h| &h.partition).ok_or_else(|| self.why_not_here(key))
    }

    pub fn follow_controller(&mut self, address: &HostPort) {
        self.background.isr.channel.follow(address);
        self.background.assignments.channel.follow(address);
    }

    /// Sends the requests that the last event has caused, to the controller and to leaders.
    pub fn send_pending(&mut self, cx: &Context, net: &mut Endpoint) {
        if self.background.isr.may_send(cx.now) {
            self.background.isr.send_pending(cx, net);
        }
        if self.background.assignments.may_send(cx.now) {
            self.background.assignments.send_pending(cx, net);
        }
        self.drive_fetchers(cx, net);
    }

    pub fn poll_assignments(&mut self, cx: &Context, wakeup: &mut Wakeup<'_>, net: &mut Endpoint) {
        self.background.assignments.poll(cx.now, wakeup, net);
    }

    pub fn poll_alter_partition(
        &mut self,
        cx: &Context,
        wakeup: &mut Wakeup<'_>,
        net: &mut Endpoint,
    ) {
        for (key, proposal, result) in self.background.isr.poll(cx.now, wakeup, net) {
            self.on_isr_result(cx, key, proposal, result);
        }
    }

    fn on_isr_result(
        &mut self,
        cx: &Context,
        key: Key,
        proposal: IsrProposal,
        result: AlterPartitionResult,
    ) {
        let Some(hosted) = self.partitions.get_mut(&key) else { return };
        let effects = hosted.partition.on_alter_partition(cx.now, &cx.env, proposal, result);
        // Requests with acks=all also depend on the ISR.
        self.touched.push((key, Touched::All));
        self.apply_effects(cx, key, effects);
    }

    /// Queues the work that a change of a partition causes. The broker does it before it waits for
    /// the next event.
    fn apply_effects(&mut self, cx: &Context, key: Key, effects: Effects) {
        self.partitions.wake(key);

        if effects.high_watermark_advanced {
            self.touched.push((key, Touched::HighWatermark));
        } else if effects.low_watermark_advanced {
            self.touched.push((key, Touched::LowWatermark));
        }

        let Some(proposal) = effects.isr_proposal else { return };
        if let Err(proposal) = self.background.isr.submit(key, proposal) {
            self.on_isr_result(cx, key, proposal, Err(ErrorCode::OperationNotAttempted));
        }
    }

    /// Checks the ISRs twice per `replica.lag.time.max.ms`, so a slow follower is out after at most
    /// 1.5 times that.
    pub fn maybe_shrink_isrs(&mut self, cx: &Context) {
        if self.background.isr_shrink_at > cx.now {
            return;
        }
        self.background.isr_shrink_at = cx.now + cx.options.config.replica_lag_time_max / 2;
        for (key, effects) in self.partitions.shrink_isrs(cx.now, &cx.env) {
            self.apply_effects(cx, key, effects);
        }
    }

    /// Flushes and checkpoints all logs, and writes the clean shutdown marker
    /// (`LogManager.shutdown`).
    pub fn shut_down(&mut self, cx: &Context) {
        for dir in self.log_dirs.indexes() {
            let Some(directory) = self.log_dirs.get_mut(dir) else { continue };
            let hosted = self
                .partitions
                .values_mut()
                .filter(|h| h.dir == dir)
                .map(|h| h.partition.named_log_mut());
            let unclaimed = self.unclaimed.iter_mut().filter(|((_, log_dir), _)| *log_dir == dir);
            let unclaimed = unclaimed.map(|((partition, _), loaded)| (partition, &mut loaded.log));
            let closed = directory.close(hosted.chain(unclaimed), cx.env.broker_epoch);
            self.or_fail(cx, closed.in_dir(dir));
            if self.is_closed {
                return;
            }
        }

        for hosted in self.partitions.values() {
            let partition = *hosted.partition.topic_partition();
            let offset = hosted.partition.log().recovery_point();
            cx.observe(Observation::Log(partition, LogEvent::Flushed { offset }));
        }
        cx.observe(Observation::Broker(BrokerEvent::CleanShutdown));
        self.is_closed = true;
    }
}

fn warn_of_dropped_bytes(log: &LoadedLog) {
    for dropped in &log.recovery.dropped {
        tracing::warn!(
            target: "faultline_log",
            "recovery dropped {} bytes of {} from byte {} of segment {}, because {}",
            dropped.bytes,
            log.partition,
            dropped.position,
            dropped.segment,
            dropped.reason
        );
    }
}

fn observe_loaded(cx: &Context, LoadedLog { partition, topic_id, log, recovery, .. }: &LoadedLog) {
    let observe = |event| cx.observe(Observation::Log(*partition, event));
    observe(LogEvent::OfTopic { topic_id: *topic_id });
    if let Some(Rewritten { from, to, batches }) = recovery.finished_swap.clone() {
        // Recovery has finished an interrupted compaction. Its start time and removed tombstones
        // are no longer known.
        observe(LogEvent::Compacted {
            from,
            to,
            batches,
            delete_retention_ms: 0,
            tombstones: Vec::new(),
        });
    }
    observe(LogEvent::Loaded {
        log_start: log.log_start(),
        log_end: log.log_end(),
        high_watermark: log.high_watermark(),
        batches: recovery.batches.clone(),
        dropped_bytes: recovery.dropped_bytes(),
        clean: recovery.clean,
    });

    if let Some(offsets) = log.epochs().wrong_offsets(&recovery.batches, log.log_start()) {
        cx.observe(Observation::Detail(Detail::WrongEpochs(*partition, offsets)));
    }
}
