//! The tables of modelled keys. A row has a key's name, its default, its type and its field.

use std::time::Duration;

use faultline_log::compression::Compression;
use faultline_log::{CleanupPolicy, Ratio, StoredCompression, TimestampType};

use super::kind::{DURATION_MAX_MS, Kind, Setting};
use crate::{
    Acks, AssignmentStrategy, Assignor, BrokerConfig, ConsumerConfig, GroupProtocol, Isolation,
    MetadataRecovery, MetadataVersion, MigrationPolicy, OffsetReset, Partitioner, ProducerConfig,
    RemoteAssignor, ReplicaSelector, ServerAssignor, ServerAssignors, ThrottledReplicas,
    TopicConfig,
};

/// A type that a key can set. `from_setting` gets only values that the key's [`Kind`] has accepted.
trait Field: Clone {
    fn from_setting(setting: Setting) -> Option<Self>;
    fn to_setting(&self) -> Option<Setting>;
}

/// Implements [`Field`] for types that one variant of [`Setting`] holds. The first closure converts
/// to the field, and the second from it.
macro_rules! fields {
    ($($($type:ty),+: $variant:ident, $from:expr, $to:expr;)+) => {$($(
        impl Field for $type {
            fn from_setting(setting: Setting) -> Option<Self> {
                if let Setting::$variant(value) = setting { ($from)(value) } else { None }
            }
            fn to_setting(&self) -> Option<Setting> {
                ($to)(self.to_owned()).map(Setting::$variant)
            }
        }
    )+)+};
}

fields! {
    i16, i32, u32: Int, |n| Self::try_from(n).ok(), |n| Some(i64::from(n));
    usize: Int, |n| Self::try_from(n).ok(), |n| i64::try_from(n).ok();
    i64: Int, Some, Some;
    // Kafka's `Long.MAX_VALUE` (never) is `u64::MAX` here.
    u64: Int, |n| if n == i64::MAX { Some(u64::MAX) } else { u64::try_from(n).ok() },
        |n| Some(i64::try_from(n).unwrap_or(i64::MAX));
    bool: Bool, Some, Some;
    Duration: Span, Some, Some;
    Ratio: Ratio, Some, Some;
    String: Text, Some, Some;
    ThrottledReplicas: Text, |text: String| Self::parse(&text),
        |replicas: Self| Some(replicas.to_string());
    MetadataVersion: Word, Self::parse, Self::name;
}

/// An override is `None` until a key sets it.
impl<T: Field> Field for Option<T> {
    fn from_setting(setting: Setting) -> Option<Self> {
        T::from_setting(setting).map(Some)
    }
    fn to_setting(&self) -> Option<Setting> {
        self.as_ref().and_then(T::to_setting)
    }
}

const RANGE: &str = "org.apache.kafka.clients.consumer.RangeAssignor";
const ROUND_ROBIN_ASSIGNOR: &str = "org.apache.kafka.clients.consumer.RoundRobinAssignor";
const STICKY: &str = "org.apache.kafka.clients.consumer.StickyAssignor";
const COOPERATIVE_STICKY: &str = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
/// Kafka's default list.
const RANGE_COOPERATIVE: &str = "org.apache.kafka.clients.consumer.RangeAssignor,\
     org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
const RANGE_ROUND_ROBIN: &str = "org.apache.kafka.clients.consumer.RangeAssignor,\
     org.apache.kafka.clients.consumer.RoundRobinAssignor";
const ROUND_ROBIN: &str = "org.apache.kafka.clients.producer.RoundRobinPartitioner";
const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Declares the [`Kind::Choice`] of an enum and implements [`Field`] for it. A value prints as the
/// first of its words.
macro_rules! choices {
    ($($kind:ident: $type:ty { $($word:expr => $value:expr),+ $(,)? })+) => {$(
        const $kind: Kind = Kind::Choice(&[$($word),+]);

        fields! {
            $type: Word,
                |word| [$(($word, $value)),+].into_iter().find(|row| row.0 == word)
                    .map(|row| row.1),
                |value| [$(($word, $value)),+].into_iter().find(|row| row.1 == value)
                    .map(|row| row.0);
        }
    )+};
}

choices! {
    ACKS: Acks { "0" => Self::Zero, "1" => Self::One, "all" => Self::All, "-1" => Self::All }
    RECOVERIES: MetadataRecovery { "none" => Self::None, "rebootstrap" => Self::Rebootstrap }
    OFFSET_RESETS: OffsetReset {
        "earliest" => Self::Earliest,
        "latest" => Self::Latest,
        "none" => Self::None,
    }
    ISOLATION_LEVELS: Isolation {
        "read_uncommitted" => Self::ReadUncommitted,
        "read_committed" => Self::ReadCommitted,
    }
    ASSIGNMENT_STRATEGIES: AssignmentStrategy {
        RANGE_COOPERATIVE => Self::RangeThenCooperativeSticky,
        RANGE => Self::One(Assignor::Range),
        ROUND_ROBIN_ASSIGNOR => Self::One(Assignor::RoundRobin),
        STICKY => Self::One(Assignor::Sticky),
        COOPERATIVE_STICKY => Self::One(Assignor::CooperativeSticky),
        "range" => Self::One(Assignor::Range),
        "roundrobin" => Self::One(Assignor::RoundRobin),
        "range,roundrobin" => Self::RangeThenRoundRobin,
        RANGE_ROUND_ROBIN => Self::RangeThenRoundRobin,
        "sticky" => Self::One(Assignor::Sticky),
        "cooperative-sticky" => Self::One(Assignor::CooperativeSticky),
    }
    SERVER_ASSIGNORS: ServerAssignors {
        "uniform,range" => Self::UniformThenRange,
        "range,uniform" => Self::RangeThenUniform,
        "uniform" => Self::One(ServerAssignor::Uniform),
        "range" => Self::One(ServerAssignor::Range),
    }
    GROUP_PROTOCOLS: GroupProtocol { "classic" => Self::Classic, "consumer" => Self::Consumer }
    REMOTE_ASSIGNORS: RemoteAssignor {
        "null" => Self::CoordinatorsChoice,
        "uniform" => Self::One(ServerAssignor::Uniform),
        "range" => Self::One(ServerAssignor::Range),
    }
    MIGRATION_POLICIES: MigrationPolicy {
        "bidirectional" => Self::Bidirectional,
        "upgrade" => Self::Upgrade,
        "downgrade" => Self::Downgrade,
        "disabled" => Self::Disabled,
    }
    REPLICA_SELECTORS: ReplicaSelector { "null" => Self::Leader, RACK_AWARE => Self::RackAware }
    TIMESTAMP_TYPES: TimestampType {
        "CreateTime" => Self::CreateTime,
        "LogAppendTime" => Self::LogAppendTime,
    }
    PARTITIONERS: Partitioner {
        "null" => Self::Default,
        ROUND_ROBIN => Self::RoundRobin,
        "murmur2" => Self::Default,
        "crc32" => Self::Crc32,
        "fnv1a" => Self::Fnv1a,
        "round-robin" => Self::RoundRobin,
    }
    COMPRESSIONS: Compression {
        "none" => Self::None,
        "gzip" => Self::Gzip,
        "snappy" => Self::Snappy,
        "lz4" => Self::Lz4,
        "zstd" => Self::Zstd,
    }
    // The order is that of `BrokerCompressionType`.
    STORED_COMPRESSIONS: StoredCompression {
        "uncompressed" => Self::Fixed(Compression::None),
        "zstd" => Self::Fixed(Compression::Zstd),
        "lz4" => Self::Fixed(Compression::Lz4),
        "snappy" => Self::Fixed(Compression::Snappy),
        "gzip" => Self::Fixed(Compression::Gzip),
        "producer" => Self::Producer,
    }
    CLEANUP_POLICIES: CleanupPolicy {
        "delete" => Self::Delete,
        "compact" => Self::Compact,
        "compact,delete" => Self::CompactAndDelete,
        "delete,compact" => Self::CompactAndDelete,
    }
}

/// One modelled key of configuration `C`.
pub(super) struct Key<C> {
    pub name: &'static str,
    /// Another name that means the same: the topic's name of a broker key.
    pub alias: Option<&'static str>,
    /// Kafka's default as `kafka-configs` prints it; for a topic, the broker's.
    pub default: &'static str,
    pub kind: Kind,
    /// Stores a value in the key's field. Returns false if the field cannot hold it.
    pub(super) set: fn(&mut C, Setting) -> bool,
    pub(super) get: fn(&C) -> Option<Setting>,
}

macro_rules! key {
    ($name:literal, $($rest:tt)*) => { key!(@ $name, None, $($rest)*) };
    ($name:literal or $alias:literal, $($rest:tt)*) => { key!(@ $name, Some($alias), $($rest)*) };
    (@ $name:literal, $alias:expr, $default:expr, $kind:expr, $($field:ident).+) => {
        Key {
            name: $name,
            alias: $alias,
            default: $default,
            kind: $kind,
            set: |config, setting| match Field::from_setting(setting) {
                Some(value) => {
                    config.$($field).+ = value;
                    true
                }
                None => false,
            },
            get: |config| config.$($field).+.to_setting(),
        }
    };
}

const fn int(min: i64) -> Kind {
    Kind::Int { min, max: i32::MAX as i64 }
}
const fn long(min: i64) -> Kind {
    Kind::Int { min, max: i64::MAX }
}
const fn millis(min: i64) -> Kind {
    Kind::Millis { min, max: i32::MAX as i64 }
}
const fn long_millis(min: i64) -> Kind {
    Kind::Millis { min, max: DURATION_MAX_MS }
}

const REPLICATION_FACTOR: Kind = Kind::Int { min: 1, max: i16::MAX as i64 };

/// Kafka's smallest segment before 4.0: the overhead of one record of format 0
/// (`LegacyRecord.RECORD_OVERHEAD_V0`).
const SEGMENT_BYTES_MIN: i64 = 14;

/// A segment of the metadata log has room for the largest batch
/// (`MetadataLogConfig.METADATA_LOG_SEGMENT_BYTES_CONFIG`).
const METADATA_BATCH_BYTES_MAX: i64 = 8 << 20;

pub(super) const BROKER: &[Key<BrokerConfig>] = &[
    key!("min.insync.replicas", "1", int(1), min_insync_replicas),
    key!("unclean.leader.election.enable", "false", Kind::Bool, unclean_leader_election_enable),
    key!(
        "eligible.leader.replicas.version",
        "1",
        Kind::Int { min: 0, max: 1 },
        eligible_leader_replicas_version
    ),
    key!("metadata.version", "4.0-IV1", Kind::Choice(&MetadataVersion::NAMES), metadata_version),
    key!("kraft.version", "0", Kind::Int { min: 0, max: 1 }, kraft_version),
    key!("replica.lag.time.max.ms", "30000", long_millis(1), replica_lag_time_max),
    key!("replica.fetch.wait.max.ms", "500", millis(0), replica_fetch_wait_max),
    key!("replica.fetch.min.bytes", "1", int(0), replica_fetch_min_bytes),
    key!("replica.fetch.max.bytes", "1048576", int(0), replica_fetch_max_bytes),
    key!("replica.fetch.response.max.bytes", "10485760", int(0), replica_fetch_response_max_bytes),
    key!("replica.fetch.backoff.ms", "1000", millis(0), replica_fetch_backoff),
    key!("replica.socket.timeout.ms", "30000", millis(1), replica_socket_timeout),
    key!(
        "leader.replication.throttled.rate",
        "9223372036854775807",
        long(0),
        leader_replication_throttled_rate
    ),
    key!(
        "follower.replication.throttled.rate",
        "9223372036854775807",
        long(0),
        follower_replication_throttled_rate
    ),
    key!(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "9223372036854775807",
        long(0),
        replica_alter_log_dirs_io_max_bytes_per_second
    ),
    key!("replica.selector.class", "null", REPLICA_SELECTORS, replica_selector),
    key!(
        "replica.high.watermark.checkpoint.interval.ms",
        "5000",
        long_millis(1),
        replica_high_watermark_checkpoint_interval
    ),
    key!(
        "log.flush.offset.checkpoint.interval.ms",
        "60000",
        millis(1),
        log_flush_offset_checkpoint_interval
    ),
    key!(
        "log.flush.start.offset.checkpoint.interval.ms",
        "60000",
        millis(1),
        log_flush_start_offset_checkpoint_interval
    ),
    key!(
        "log.flush.scheduler.interval.ms",
        "9223372036854775807",
        long(1),
        log_flush_scheduler_interval_ms
    ),
    key!("log.retention.check.interval.ms", "300000", long_millis(1), log_retention_check_interval),
    key!("log.initial.task.delay.ms", "30000", long_millis(0), log_initial_task_delay),
    key!("log.dir.failure.timeout.ms", "30000", long_millis(1), log_dir_failure_timeout),
    key!("producer.id.expiration.ms", "86400000", millis(1), producer_id_expiration),
    key!("producer.id.block.size", "1000", int(1), producer_id_block_size),
    key!(
        "producer.id.expiration.check.interval.ms",
        "600000",
        millis(1),
        producer_id_expiration_check_interval
    ),
    key!("broker.session.timeout.ms", "9000", millis(1), broker_session_timeout),
    key!("broker.heartbeat.interval.ms", "2000", millis(1), broker_heartbeat_interval),
    key!("controller.socket.timeout.ms", "30000", millis(1), controller_socket_timeout),
    key!("controller.quorum.election.timeout.ms", "1000", millis(1), quorum.election_timeout),
    key!("controller.quorum.fetch.timeout.ms", "2000", millis(1), quorum.fetch_timeout),
    key!(
        "controller.quorum.election.backoff.max.ms",
        "1000",
        millis(0),
        quorum.election_backoff_max
    ),
    key!("controller.quorum.request.timeout.ms", "2000", millis(1), quorum.request_timeout),
    key!("controller.quorum.retry.backoff.ms", "20", millis(1), quorum.retry_backoff),
    key!(
        "metadata.log.max.record.bytes.between.snapshots",
        "20971520",
        long(1),
        metadata_log.bytes_between_snapshots
    ),
    key!(
        "metadata.log.max.snapshot.interval.ms",
        "3600000",
        long_millis(0),
        metadata_log.snapshot_interval
    ),
    key!("metadata.max.retention.bytes", "104857600", long(-1), metadata_log.retention_bytes),
    key!("metadata.max.retention.ms", "604800000", long(-1), metadata_log.retention_ms),
    key!(
        "metadata.log.segment.bytes",
        "1073741824",
        int(METADATA_BATCH_BYTES_MAX),
        metadata_log.segment_bytes
    ),
    key!("metadata.log.segment.ms", "604800000", long(1), metadata_log.segment_ms),
    key!("controlled.shutdown.enable", "true", Kind::Bool, controlled_shutdown_enable),
    key!("auto.leader.rebalance.enable", "true", Kind::Bool, auto_leader_rebalance_enable),
    key!(
        "leader.imbalance.check.interval.seconds",
        "300",
        Kind::Seconds { min: 1 },
        leader_imbalance_check_interval
    ),
    key!(
        "unclean.leader.election.interval.ms",
        "300000",
        long_millis(1),
        unclean_leader_election_interval
    ),
    key!("auto.create.topics.enable", "true", Kind::Bool, auto_create_topics_enable),
    key!("num.partitions", "1", int(1), num_partitions),
    key!("default.replication.factor", "1", REPLICATION_FACTOR, default_replication_factor),
    key!("fetch.max.bytes", "57671680", int(1024), fetch_max_bytes),
    // This is also the limit of a response, so a consumer could not fetch a longer batch.
    key!(
        "socket.request.max.bytes",
        "104857600",
        Kind::Int { min: 1, max: 100 << 20 },
        socket_request_max_bytes
    ),
    key!("queued.max.request.bytes", "138412032", long(-1), queued_max_request_bytes),
    key!(
        "socket.connection.setup.timeout.ms",
        "10000",
        long_millis(1),
        socket_connection_setup_timeout
    ),
    key!(
        "socket.connection.setup.timeout.max.ms",
        "30000",
        long_millis(1),
        socket_connection_setup_timeout_max
    ),
    key!("connections.max.idle.ms", "600000", long(-1), connections_max_idle_ms),
    key!("group.min.session.timeout.ms", "6000", millis(0), groups.min_session_timeout),
    key!("group.max.session.timeout.ms", "1800000", millis(0), groups.max_session_timeout),
    key!("group.initial.rebalance.delay.ms", "3000", millis(0), groups.initial_rebalance_delay),
    key!("group.max.size", "2147483647", int(1), groups.max_size),
    key!("group.consumer.session.timeout.ms", "45000", millis(1), groups.consumer_session_timeout),
    key!(
        "group.consumer.min.session.timeout.ms",
        "45000",
        millis(1),
        groups.consumer_min_session_timeout
    ),
    key!(
        "group.consumer.max.session.timeout.ms",
        "60000",
        millis(1),
        groups.consumer_max_session_timeout
    ),
    key!(
        "group.consumer.heartbeat.interval.ms",
        "5000",
        millis(1),
        groups.consumer_heartbeat_interval
    ),
    key!(
        "group.consumer.min.heartbeat.interval.ms",
        "5000",
        millis(1),
        groups.consumer_min_heartbeat_interval
    ),
    key!(
        "group.consumer.max.heartbeat.interval.ms",
        "15000",
        millis(1),
        groups.consumer_max_heartbeat_interval
    ),
    key!(
        "group.consumer.assignment.interval.ms",
        "1000",
        millis(0),
        groups.consumer_assignment_interval
    ),
    key!("group.consumer.max.size", "2147483647", int(1), groups.consumer_max_size),
    key!("group.consumer.assignors", "uniform,range", SERVER_ASSIGNORS, groups.consumer_assignors),
    key!(
        "group.consumer.migration.policy",
        "bidirectional",
        MIGRATION_POLICIES.in_any_case(),
        groups.consumer_migration_policy
    ),
    key!("group.share.session.timeout.ms", "45000", millis(1), groups.share.session_timeout),
    key!("group.share.heartbeat.interval.ms", "5000", millis(1), groups.share.heartbeat_interval),
    key!("group.share.assignment.interval.ms", "1000", millis(0), groups.share.assignment_interval),
    key!("group.share.max.size", "200", Kind::Int { min: 1, max: 1_000 }, groups.share.max_size),
    key!("group.share.max.share.sessions", "2000", int(1), groups.share.max_sessions),
    key!(
        "group.share.record.lock.duration.ms",
        "30000",
        Kind::Millis { min: 1_000, max: 3_600_000 },
        groups.share.lock_duration
    ),
    key!(
        "group.share.delivery.count.limit",
        "5",
        Kind::Int { min: 2, max: 10 },
        groups.share.delivery_count_limit
    ),
    key!(
        "group.share.partition.max.record.locks",
        "2000",
        Kind::Int { min: 100, max: 10_000 },
        groups.share.max_record_locks
    ),
    key!("group.share.min.session.timeout.ms", "45000", int(1), groups.share.bounds.min_session_ms),
    key!("group.share.max.session.timeout.ms", "60000", int(1), groups.share.bounds.max_session_ms),
    key!(
        "group.share.min.heartbeat.interval.ms",
        "5000",
        int(1),
        groups.share.bounds.min_heartbeat_ms
    ),
    key!(
        "group.share.max.heartbeat.interval.ms",
        "15000",
        int(1),
        groups.share.bounds.max_heartbeat_ms
    ),
    key!(
        "group.share.min.record.lock.duration.ms",
        "15000",
        Kind::Int { min: 1_000, max: 30_000 },
        groups.share.bounds.min_lock_ms
    ),
    key!(
        "group.share.max.record.lock.duration.ms",
        "60000",
        Kind::Int { min: 30_000, max: 3_600_000 },
        groups.share.bounds.max_lock_ms
    ),
    key!(
        "group.share.min.delivery.count.limit",
        "2",
        Kind::Int { min: 2, max: 5 },
        groups.share.bounds.min_deliveries
    ),
    key!(
        "group.share.max.delivery.count.limit",
        "10",
        Kind::Int { min: 5, max: 25 },
        groups.share.bounds.max_deliveries
    ),
    key!(
        "group.share.min.partition.max.record.locks",
        "100",
        Kind::Int { min: 100, max: 2_000 },
        groups.share.bounds.min_locks
    ),
    key!(
        "group.share.max.partition.max.record.locks",
        "4000",
        Kind::Int { min: 2_000, max: 10_000 },
        groups.share.bounds.max_locks
    ),
    key!("share.coordinator.state.topic.num.partitions", "50", int(1), shares.topic_num_partitions),
    key!(
        "share.coordinator.state.topic.replication.factor",
        "3",
        REPLICATION_FACTOR,
        shares.topic_replication_factor
    ),
    key!("share.coordinator.state.topic.min.isr", "2", REPLICATION_FACTOR, shares.topic_min_isr),
    key!(
        "share.coordinator.state.topic.segment.bytes",
        "104857600",
        int(1),
        shares.topic_segment_bytes
    ),
    key!(
        "share.coordinator.state.topic.prune.interval.ms",
        "300000",
        millis(1),
        shares.prune_interval
    ),
    key!(
        "share.coordinator.cold.partition.snapshot.interval.ms",
        "300000",
        millis(1),
        shares.cold_snapshot_interval
    ),
    key!(
        "share.coordinator.snapshot.update.records.per.snapshot",
        "500",
        Kind::Int { min: 0, max: 500 },
        shares.updates_per_snapshot
    ),
    key!("share.coordinator.write.timeout.ms", "5000", millis(1), shares.write_timeout),
    key!("share.coordinator.load.buffer.size", "5242880", int(1), shares.load_buffer_size),
    key!("errors.deadletterqueue.topic.name.prefix", "dlq.", Kind::Text, dead_letter_prefix),
    key!("offset.metadata.max.bytes", "4096", int(0), groups.offset_metadata_max_bytes),
    key!("offsets.load.buffer.size", "5242880", int(1), groups.offsets_load_buffer_size),
    key!("offsets.commit.timeout.ms", "5000", millis(1), groups.offsets_commit_timeout),
    key!("offsets.retention.minutes", "10080", int(1), groups.offsets_retention_minutes),
    key!(
        "offsets.retention.check.interval.ms",
        "600000",
        long_millis(1),
        groups.offsets_retention_check_interval
    ),
    key!("offsets.topic.num.partitions", "50", int(1), groups.offsets_topic_num_partitions),
    key!(
        "offsets.topic.replication.factor",
        "3",
        REPLICATION_FACTOR,
        groups.offsets_topic_replication_factor
    ),
    key!(
        "offsets.topic.segment.bytes",
        "104857600",
        int(SEGMENT_BYTES_MIN),
        groups.offsets_topic_segment_bytes
    ),
    key!(
        "transaction.version",
        "2",
        Kind::Int { min: 0, max: 2 },
        transactions.transaction_version
    ),
    key!("transaction.max.timeout.ms", "900000", millis(1), transactions.timeout_max),
    key!("transactional.id.expiration.ms", "604800000", millis(1), transactions.id_expiration),
    key!(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "10000",
        millis(1),
        transactions.timeout_interval
    ),
    key!(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        "3600000",
        millis(1),
        transactions.expiration_interval
    ),
    key!(
        "transaction.state.log.load.buffer.size",
        "5242880",
        int(1),
        transactions.load_buffer_size
    ),
    key!("transaction.state.log.num.partitions", "50", int(1), transactions.topic_num_partitions),
    key!(
        "transaction.state.log.replication.factor",
        "3",
        REPLICATION_FACTOR,
        transactions.topic_replication_factor
    ),
    key!("transaction.state.log.min.isr", "2", int(1), transactions.topic_min_isr),
    key!(
        "transaction.state.log.segment.bytes",
        "104857600",
        int(SEGMENT_BYTES_MIN),
        transactions.topic_segment_bytes
    ),
    key!(
        "transaction.partition.verification.enable",
        "true",
        Kind::Bool,
        log.transaction_verification
    ),
    key!(
        "add.partitions.to.txn.retry.backoff.ms",
        "20",
        millis(1),
        transactions.add_partitions_retry_backoff
    ),
    key!(
        "add.partitions.to.txn.retry.backoff.max.ms",
        "100",
        millis(0),
        transactions.add_partitions_retry_backoff_max
    ),
    key!("log.segment.bytes" or "segment.bytes", "1073741824", int(SEGMENT_BYTES_MIN),
        log.segment_bytes),
    key!("log.flush.interval.messages" or "flush.messages", "9223372036854775807", long(1),
        log.flush_messages),
    key!("message.max.bytes" or "max.message.bytes", "1048588", int(0), log.max_message_bytes),
    key!("log.roll.ms" or "segment.ms", "604800000", long(1), log.segment_ms),
    key!("log.index.size.max.bytes" or "segment.index.bytes", "10485760", int(4),
        log.segment_index_bytes),
    key!("log.index.interval.bytes" or "index.interval.bytes", "4096", int(0),
        log.index_interval_bytes),
    key!("log.flush.interval.ms" or "flush.ms", "9223372036854775807", long(0), log.flush_ms),
    key!("log.retention.ms" or "retention.ms", "604800000", long(-1), log.retention_ms),
    key!("log.retention.bytes" or "retention.bytes", "-1", long(-1), log.retention_bytes),
    key!("log.segment.delete.delay.ms" or "file.delete.delay.ms", "60000", long(0),
        log.file_delete_delay_ms),
    key!(
        "log.message.timestamp.type" or "message.timestamp.type",
        "CreateTime",
        TIMESTAMP_TYPES,
        log.message_timestamp_type
    ),
    key!(
        "log.message.timestamp.before.max.ms" or "message.timestamp.before.max.ms",
        "9223372036854775807",
        long(0),
        log.message_timestamp_before_max_ms
    ),
    key!(
        "log.message.timestamp.after.max.ms" or "message.timestamp.after.max.ms",
        "3600000",
        long(0),
        log.message_timestamp_after_max_ms
    ),
    key!("compression.type", "producer", STORED_COMPRESSIONS, log.compression),
    key!("log.cleanup.policy" or "cleanup.policy", "delete", CLEANUP_POLICIES, log.cleanup_policy),
    key!("log.cleaner.enable", "true", Kind::Bool, log_cleaner_enable),
    key!("log.cleaner.backoff.ms", "15000", long_millis(1), log_cleaner_backoff),
    key!(
        "log.cleaner.min.cleanable.ratio" or "min.cleanable.dirty.ratio",
        "0.5",
        Kind::Ratio,
        log.compaction.min_cleanable_dirty_ratio
    ),
    key!(
        "log.cleaner.min.compaction.lag.ms" or "min.compaction.lag.ms",
        "0",
        long_millis(0),
        log.compaction.min_compaction_lag
    ),
    key!(
        "log.cleaner.max.compaction.lag.ms" or "max.compaction.lag.ms",
        "9223372036854775807",
        long(1),
        log.compaction.max_compaction_lag_ms
    ),
    key!(
        "log.cleaner.delete.retention.ms" or "delete.retention.ms",
        "86400000",
        long_millis(0),
        log.compaction.delete_retention
    ),
];

pub(super) const TOPIC: &[Key<TopicConfig>] = &[
    key!("min.insync.replicas", "1", int(1), min_insync_replicas),
    key!("unclean.leader.election.enable", "false", Kind::Bool, unclean_leader_election_enable),
    key!("segment.bytes", "1073741824", int(SEGMENT_BYTES_MIN), segment_bytes),
    key!("flush.messages", "9223372036854775807", long(1), flush_messages),
    key!("max.message.bytes", "1048588", int(0), max_message_bytes),
    key!("segment.ms", "604800000", long(1), segment_ms),
    key!("segment.index.bytes", "10485760", int(4), segment_index_bytes),
    key!("index.interval.bytes", "4096", int(0), index_interval_bytes),
    key!("flush.ms", "9223372036854775807", long(0), flush_ms),
    key!("retention.ms", "604800000", long(-1), retention_ms),
    key!("retention.bytes", "-1", long(-1), retention_bytes),
    key!("file.delete.delay.ms", "60000", long(0), file_delete_delay_ms),
    key!("message.timestamp.type", "CreateTime", TIMESTAMP_TYPES, message_timestamp_type),
    key!(
        "message.timestamp.before.max.ms",
        "9223372036854775807",
        long(0),
        message_timestamp_before_max_ms
    ),
    key!("message.timestamp.after.max.ms", "3600000", long(0), message_timestamp_after_max_ms),
    key!("compression.type", "producer", STORED_COMPRESSIONS, compression),
    key!("cleanup.policy", "delete", CLEANUP_POLICIES, cleanup_policy),
    key!("min.cleanable.dirty.ratio", "0.5", Kind::Ratio, min_cleanable_dirty_ratio),
    key!("min.compaction.lag.ms", "0", long_millis(0), min_compaction_lag),
    key!("max.compaction.lag.ms", "9223372036854775807", long(1), max_compaction_lag_ms),
    key!("delete.retention.ms", "86400000", long_millis(0), delete_retention),
    key!("leader.replication.throttled.replicas", "", Kind::Replicas, throttled_leaders),
    key!("follower.replication.throttled.replicas", "", Kind::Replicas, throttled_followers),
    key!("errors.deadletterqueue.group.enable", "false", Kind::Bool, takes_dead_letters),
];

pub(super) const PRODUCER: &[Key<ProducerConfig>] = &[
    key!("acks", "all", ACKS, acks),
    key!("enable.idempotence", "true", Kind::Bool, enable_idempotence),
    key!("compression.type", "none", COMPRESSIONS, compression),
    key!("linger.ms", "5", long_millis(0), linger),
    key!("batch.size", "16384", int(0), batch_size),
    key!(
        "max.in.flight.requests.per.connection",
        "5",
        int(1),
        max_in_flight_requests_per_connection
    ),
    key!("retries", "2147483647", int(0), retries),
    key!("retry.backoff.ms", "100", long_millis(0), retry_backoff),
    key!("retry.backoff.max.ms", "1000", long_millis(0), retry_backoff_max),
    key!("request.timeout.ms", "30000", millis(0), request_timeout),
    key!("produce.timeout.ms", "0", millis(0), produce_timeout),
    key!("delivery.timeout.ms", "120000", millis(0), delivery_timeout),
    key!("max.block.ms", "60000", long_millis(0), max_block),
    key!("metadata.max.age.ms", "300000", long_millis(0), metadata_max_age),
    key!(
        "metadata.recovery.strategy",
        "rebootstrap",
        RECOVERIES.in_any_case(),
        metadata_recovery_strategy
    ),
    key!(
        "metadata.recovery.rebootstrap.trigger.ms",
        "300000",
        long_millis(0),
        metadata_recovery_rebootstrap_trigger
    ),
    key!("max.request.size", "1048576", int(0), max_request_size),
    key!("buffer.memory", "33554432", long(0), buffer_memory),
    key!("queue.buffering.max.messages", "0", int(0), buffer_records),
    key!("reconnect.backoff.ms", "50", long_millis(0), reconnect_backoff),
    key!("reconnect.backoff.max.ms", "1000", long_millis(0), reconnect_backoff_max),
    key!(
        "socket.connection.setup.timeout.ms",
        "10000",
        long_millis(0),
        socket_connection_setup_timeout
    ),
    key!(
        "socket.connection.setup.timeout.max.ms",
        "30000",
        long_millis(0),
        socket_connection_setup_timeout_max
    ),
    key!("connections.max.idle.ms", "540000", long(-1), connections_max_idle_ms),
    key!("transactional.id", "", Kind::Text, transactional_id),
    key!("transaction.timeout.ms", "60000", millis(0), transaction_timeout),
    key!("partitioner.class", "null", PARTITIONERS, partitioner),
];

pub(super) const CONSUMER: &[Key<ConsumerConfig>] = &[
    key!("group.protocol", "classic", GROUP_PROTOCOLS.in_any_case(), group_protocol),
    key!("group.remote.assignor", "null", REMOTE_ASSIGNORS, group_remote_assignor),
    key!("session.timeout.ms", "45000", millis(0), session_timeout),
    key!("heartbeat.interval.ms", "3000", millis(1), heartbeat_interval),
    key!("max.poll.interval.ms", "300000", millis(1), max_poll_interval),
    key!("enable.auto.commit", "true", Kind::Bool, enable_auto_commit),
    key!("enable.auto.offset.store", "true", Kind::Bool, enable_auto_offset_store),
    key!("auto.commit.interval.ms", "5000", millis(0), auto_commit_interval),
    key!(
        "partition.assignment.strategy",
        RANGE_COOPERATIVE,
        ASSIGNMENT_STRATEGIES,
        partition_assignment_strategy
    ),
    key!("watch.partitions", "true", Kind::Bool, watches_partitions),
    key!("client.rack", "", Kind::Text, client_rack),
    key!("auto.offset.reset", "latest", OFFSET_RESETS, auto_offset_reset),
    key!("isolation.level", "read_uncommitted", ISOLATION_LEVELS, isolation_level),
    key!("fetch.min.bytes", "1", int(0), fetch_min_bytes),
    key!("fetch.max.bytes", "52428800", int(0), fetch_max_bytes),
    key!("fetch.max.wait.ms", "500", millis(0), fetch_max_wait),
    key!("max.partition.fetch.bytes", "1048576", int(0), max_partition_fetch_bytes),
    key!("max.poll.records", "500", int(1), max_poll_records),
    key!("check.crcs", "true", Kind::Bool, check_crcs),
    key!("request.timeout.ms", "30000", millis(0), request_timeout),
    key!("retry.backoff.ms", "100", long_millis(0), retry_backoff),
    key!("retry.backoff.max.ms", "1000", long_millis(0), retry_backoff_max),
    key!("metadata.max.age.ms", "300000", long_millis(0), metadata_max_age),
    key!(
        "metadata.recovery.strategy",
        "rebootstrap",
        RECOVERIES.in_any_case(),
        metadata_recovery_strategy
    ),
    key!(
        "metadata.recovery.rebootstrap.trigger.ms",
        "300000",
        long_millis(0),
        metadata_recovery_rebootstrap_trigger
    ),
    key!("reconnect.backoff.ms", "50", long_millis(0), reconnect_backoff),
    key!("reconnect.backoff.max.ms", "1000", long_millis(0), reconnect_backoff_max),
    key!(
        "socket.connection.setup.timeout.ms",
        "10000",
        long_millis(0),
        socket_connection_setup_timeout
    ),
    key!(
        "socket.connection.setup.timeout.max.ms",
        "30000",
        long_millis(0),
        socket_connection_setup_timeout_max
    ),
    key!("connections.max.idle.ms", "540000", long(-1), connections_max_idle_ms),
];
