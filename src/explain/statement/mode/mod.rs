//! The catalogue of failure modes. A mode is one mechanism by which records or clients are harmed.
//!
//! `faultline-explanation` has the facts that decide each mode, `words/*-modes.ftl` its texts, and
//! `faultline-experiment` the values of its candidates. `docs/reference/failures.md` is written
//! from here.

mod declare;
mod recorded;

use serde::Serialize;

use self::declare::modes;
use crate::CandidateKind;

/// The releases of real Kafka that have shown a known defect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Confirmed {
    On(&'static str),
    /// It is known only from the simulation and from Kafka's source.
    Nowhere,
}

impl Mode {
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Whether it is a mistake in an application's code or in the settings of its clients.
    pub fn is_of_application(self) -> bool {
        use Mode::*;
        let of_producers = [
            ExitWithoutFlush,
            SendErrorIgnored,
            FireAndForget,
            AcknowledgedBeforeReplication,
            RetryWithoutIdempotence,
            ApplicationSentAgain,
            RetryOvertaken,
            ProducerGaveUp,
            ExitWithinTransaction,
            WorkOutlastsTransaction,
        ];
        let of_consumers = [
            CommitBeforeProcessing,
            StartedAtLatest,
            CommitOverwritten,
            HandlerGaveUp,
            ResetJumped,
            AbortedRecordsRead,
            EvictedWhileProcessing,
            ProcessedNotCommitted,
            RebalanceBeforeCommit,
            ShareStartedAtLatest,
            AcceptedBeforeProcessing,
            RecordRejected,
            ProcessedNotAcknowledged,
        ];
        let of_results = [
            DeliveredAgain,
            CommittedWithoutWork,
            HarmfulShutdown,
            JoinedDuringWork,
            CommittedAfterFailedCall,
            OldOwnerNotFenced,
            ConcurrentInstances,
        ];
        of_producers.contains(&self) || of_consumers.contains(&self) || of_results.contains(&self)
    }

    /// Whether its events also occur in most correct runs of a program, so that only a trial can
    /// blame it.
    pub fn needs_trial(self) -> bool {
        matches!(self, Mode::HarmfulShutdown | Mode::JoinedDuringWork | Mode::ConcurrentInstances)
    }
}

modes! {
    // Lost records.
    ExitWithoutFlush {
        scenario: "exit-without-flush",
        prevents: [FlushBeforeExit],
        does_not: [AcksAll],
        words: ["last messages missing", "producer closed", "shutdown", "flush", "close", "lambda"],
    }
    SendErrorIgnored {
        scenario: "send-result-ignored",
        prevents: [ResendAfterError, LongerDeliveryTimeout],
        does_not: [AcksAll],
        costs: [ApplicationSentAgain, RetryOvertaken],
        words: ["callback", "silent loss", "future not checked", "no error"],
    }
    FireAndForget {
        scenario: "isolated-leader",
        prevents: [AcksAll],
        does_not: [MoreRetries, FlushEachRecord],
        costs: [
            ProducerGaveUp, RetryWithoutIdempotence, RetryOvertaken, LeaderFailover,
            ClientMissesLeader,
        ],
        words: ["acks=0", "no error", "messages missing", "data loss"],
    }
    AcknowledgedBeforeReplication {
        scenario: "leader-power-loss",
        prevents: [AcksAll],
        does_not: [FlushEachRecord, MinIsrTwo],
        costs: [RetryWithoutIdempotence, RetryOvertaken, OnlyOneCopy, OnlyInPageCaches],
        words: [
            "acks=1", "truncating", "failover", "data loss", "leader change", "messages missing",
        ],
    }
    UncleanElection {
        scenario: "unclean-election",
        prevents: [NoUncleanElections, MinIsrTwo],
        costs: [
            OfflinePartition, OnlyOneCopy, BelowMinIsr, AcknowledgedBeforeReplication,
            EligibleButMoved,
        ],
        words: ["unclean.leader.election.enable", "data loss", "truncating", "out of sync"],
    }
    LastReplicaStanding {
        scenario: "last-replica-power-loss",
        prevents: [NewestRelease, MinIsrTwo, FlushEachRecord],
        costs: [OfflinePartition, BelowMinIsr],
        words: ["KIP-966", "ELR", "eligible leader replicas", "power outage", "data loss"],
    }
    DiskLostItsData {
        scenario: "container-without-volume",
        prevents: [
            Volumes, ThreeReplicas, OneMachineAtATime, MinIsrTwo, ThreeReplicas + OneMachineAtATime,
        ],
        does_not: [FlushEachRecord],
        words: [
            "volume", "emptyDir", "ephemeral disk", "disk replaced", "fsync lies",
            "data gone after restart",
        ],
    }
    EmptyBrokerElected {
        scenario: "empty-broker-elected",
        words: ["last known leader", "KIP-966", "ELR", "dead disk", "disk replaced", "data loss"],
    }
    ClusterMetadataLost {
        scenario: "only-controller-disk",
        prevents: [Volumes, ThreeControllers],
        words: ["single controller", "topics gone", "__cluster_metadata", "KRaft", "data loss"],
    }
    OnlyOneCopy {
        scenario: "min-isr-1",
        prevents: [
            ThreeReplicas, MinIsrTwo, AcksAll + MinIsrTwo, AcksAll + ThreeReplicas + MinIsrTwo,
            ThreeReplicasByDefault, FlushEachRecord,
        ],
        costs: [BelowMinIsr, AcknowledgedBeforeReplication, LeaderFailover],
        words: ["min.insync.replicas=1", "ISR shrink", "replication factor 1", "data loss"],
    }
    OnlyInPageCaches {
        scenario: "power-loss-everywhere",
        prevents: [RackAwareness, FlushEachRecord],
        does_not: [MinIsrTwo],
        words: [
            "power outage", "fsync", "page cache", "data center", "flush.messages", "data loss",
        ],
    }
    CorruptRecord {
        scenario: "follower-copies-corruption",
        does_not: [ThreeReplicas],
        words: [
            "CorruptRecordException", "CORRUPT_MESSAGE", "bit rot", "checksum", "consumer stuck",
        ],
    }

    // Deleted and skipped records.
    DeletedByRetention {
        scenario: "lag-beyond-retention",
        prevents: [
            LongerRetention, NoRetentionBySize, NoRetentionByTime,
            LongerRetention + NoRetentionBySize,
        ],
        does_not: [ResetToEarliest],
        costs: [ConsumerBacklog, ConsumerNotRunning],
        words: [
            "OFFSET_OUT_OF_RANGE", "OffsetOutOfRangeException", "retention",
            "compacted key is gone", "messages disappear", "messages missing",
        ],
    }
    OldTimestamps {
        scenario: "timestamps-in-the-past",
        prevents: [LogAppendTime],
        words: ["CreateTime", "backfill", "messages disappear", "retention too early"],
    }
    DeletedByOperator {
        words: ["DeleteRecords", "topic deleted", "topic recreated", "purge"],
    }
    CompactedBeforeRead {
        scenario: "consumer-misses-deletes",
        prevents: [LongerDeleteRetention],
        words: ["tombstone", "compaction", "missed delete", "delete.retention.ms"],
    }
    CommitBeforeProcessing {
        scenario: "commit-before-processing",
        prevents: [
            NoAutoOffsetStore, CommitAfterProcessing, OneWorker, NoAutoOffsetStore + OneWorker,
            CommitAfterProcessing + OneWorker,
        ],
        does_not: [ResetToEarliest],
        costs: [ProcessedNotCommitted, RebalanceBeforeCommit, ConsumerBacklog],
        words: [
            "at-most-once", "auto commit", "enable.auto.commit", "consumer loses messages",
            "messages skipped",
        ],
    }
    StartedAtLatest {
        scenario: "latest-skips-early-records",
        prevents: [ResetToEarliest, ShorterMetadataMaxAgeOfConsumers, WatchPartitions],
        does_not: [LongerRetention],
        costs: [ConsumerBacklog, ConsumerNotRunning, NewPartitionUnseen],
        words: [
            "auto.offset.reset=latest", "first messages missing", "consumer gets nothing",
            "new partition",
        ],
    }
    CommittedOffsetGone {
        scenario: "expired-offsets",
        prevents: [
            LongerOffsetsRetention, OffsetsTopicReplicas, MinIsrTwoByDefault, ResetToEarliest,
        ],
        does_not: [LongerRetention],
        words: [
            "no committed offset", "offsets expired", "offsets.retention.minutes",
            "consumer starts over", "reads from the beginning",
        ],
    }
    CommitOverwritten {
        scenario: "late-commit-in-mixed-group",
        prevents: [LongerRequestTimeout],
        does_not: [LongerOffsetsRetention],
        words: ["offset goes backwards", "commit out of order", "late commit", "KIP-1251"],
    }
    HandlerGaveUp {
        scenario: "poison-record-skipped",
        prevents: [MoreAttempts, RetryInPlace, DeadLetterTopic],
        costs: [RecordBlocksPartition, ConsumerBacklog, EvictedWhileProcessing, SessionExpired],
        words: ["DLQ", "dead letter", "error handler", "exception swallowed", "poison pill"],
    }
    LogReplaced {
        scenario: "missed-truncation",
        prevents: [NoUncleanElections, MinIsrTwo, AcksAll, FlushEachRecord],
        does_not: [ResetToEarliest],
        costs: [OfflinePartition, BelowMinIsr],
        words: [
            "LogTruncationException", "KIP-320", "offset reused", "truncation", "topic recreated",
        ],
    }
    OffsetsMoved {
        scenario: "offsets-moved-to-the-end",
        does_not: [ResetToEarliest],
        words: ["reset-offsets", "seek", "kafka-consumer-groups", "rewind", "replay"],
    }
    ResetJumped {
        scenario: "lag-beyond-retention",
        prevents: [ResetToEarliest, LongerRetention, NoRetentionBySize],
        does_not: [CommitAfterProcessing],
        costs: [DeletedByRetention, ConsumerBacklog, ConsumerNotRunning],
        words: [
            "Resetting offset", "OFFSET_OUT_OF_RANGE", "Fetch position is out of range",
            "auto.offset.reset",
        ],
    }

    // Duplicated, reprocessed and reordered records.
    RetryWithoutIdempotence {
        scenario: "lost-acknowledgement",
        prevents: [Idempotence, AcksAll, AcksAll + Idempotence, ExactlyOnceMirror],
        words: [
            "REQUEST_TIMED_OUT", "NETWORK_EXCEPTION", "duplicate messages", "retries",
            "enable.idempotence",
        ],
    }
    ApplicationSentAgain {
        scenario: "resend-after-timeout",
        prevents: [
            LongerDeliveryTimeout, MoreFrequentCheckpointsOfProducers, ExactlyOnceMirror,
            ShorterOffsetFlushInterval,
        ],
        does_not: [Idempotence],
        words: [
            "duplicates despite idempotence", "resend", "outbox", "Kafka Connect", "at-least-once",
        ],
    }
    ProducerStateLost {
        scenario: "expired-producer-id",
        prevents: [DefaultProducerIdExpiration],
        does_not: [AcksAll],
        words: ["producer.id.expiration.ms", "duplicates despite idempotence"],
    }
    AbortedRecordsRead {
        scenario: "mirror-copies-aborted",
        prevents: [ReadCommitted],
        costs: [OpenTransaction],
        words: [
            "rollback", "read_uncommitted", "isolation.level", "aborted transaction", "dirty read",
        ],
    }
    EvictedWhileProcessing {
        scenario: "slow-processing",
        prevents: [SmallerPolls, LongerMaxPollInterval],
        does_not: [MoreMembers],
        costs: [ConsumerBacklog, ProcessedNotCommitted],
        words: [
            "CommitFailedException", "max.poll.interval.ms", "rebalance loop", "MAXPOLL",
            "same message again", "poll timeout has expired",
        ],
    }
    SessionExpired {
        scenario: "defaults-slow-handler",
        prevents: [CommitInTransaction, LongerSessionTimeout],
        costs: [ConsumerBacklog, ClientPaused, ClientCutOff],
        words: [
            "UNKNOWN_MEMBER_ID", "session.timeout.ms", "heartbeat failed", "GC pause",
            "zombie consumer",
        ],
    }
    ProcessedNotCommitted {
        scenario: "commit-after-processing",
        prevents: [CommitInTransaction, MoreFrequentCommits, CommitAfterProcessing],
        does_not: [Idempotence],
        words: [
            "at-least-once", "duplicate processing", "consumer crash", "reprocess",
            "same message twice",
        ],
    }
    RebalanceBeforeCommit {
        scenario: "15-rebalance",
        prevents: [
            CommitInTransaction, CommitAfterProcessing, ConsumerGroupProtocol, MoreFrequentCommits,
        ],
        does_not: [Idempotence],
        words: [
            "RebalanceInProgressException", "REBALANCE_IN_PROGRESS", "duplicates after rebalance",
            "onPartitionsRevoked",
        ],
    }
    RetryOvertaken {
        scenario: "reordered-retries",
        prevents: [Idempotence, AcksAll, OneRequestInFlight, JavaProducer],
        costs: [BelowMinIsr],
        words: ["max.in.flight.requests.per.connection", "out of order", "ordering", "retries"],
    }
    SequenceReused {
        scenario: "kafkajs-reuses-sequence",
        prevents: [JavaProducer],
        words: ["kafkajs", "idempotent", "concurrent sends", "DUPLICATE_SEQUENCE_NUMBER"],
    }
    KeyInSeveralPartitions {
        scenario: "two-partitioners",
        prevents: [DefaultPartitioner],
        does_not: [Idempotence],
        words: ["ordering", "murmur2", "crc32", "partitioner", "same key different partition"],
    }
    PartitionCountChanged {
        scenario: "more-partitions-reorder",
        does_not: [Idempotence],
        words: ["ordering", "add partitions", "same key different partition"],
    }
    NoOrderAcrossPartitions {
        scenario: "no-key-no-order",
        prevents: [OneKey],
        does_not: [Idempotence],
        words: ["ordering", "out of order", "no key", "null key", "sticky partitioner"],
    }
    ProcessedOutOfOrder {
        scenario: "pool-reorders-keys",
        prevents: [OneWorker, RetryInPlace],
        does_not: [Idempotence],
        costs: [ConsumerBacklog, RecordBlocksPartition],
        words: ["thread pool", "retry topic", "parallel consumer", "out of order", "ordering"],
    }

    // Failed sends.
    RecordTooLarge {
        scenario: "oversized-batch",
        prevents: [HigherLimitsOnSizes],
        does_not: [MoreRetries],
        costs: [RetryOvertaken, LeaderFailover],
        words: [
            "RecordTooLargeException", "MESSAGE_TOO_LARGE", "max.request.size", "message.max.bytes",
            "RecordBatchTooLargeException",
        ],
    }
    InvalidRecord {
        scenario: "timestamps-in-the-future",
        prevents: [LogAppendTime],
        does_not: [MoreRetries],
        words: [
            "InvalidTimestampException", "INVALID_TIMESTAMP", "INVALID_RECORD", "clock skew",
            "compacted topic without key",
        ],
    }
    RequestRejected {
        scenario: "credentials-expire",
        words: [
            "TopicAuthorizationException", "GroupAuthorizationException",
            "SaslAuthenticationException", "TOPIC_AUTHORIZATION_FAILED", "ACL", "credentials",
        ],
    }
    ProducerGaveUp {
        scenario: "short-delivery-timeout",
        prevents: [MoreRetries, LongerDeliveryTimeout, LongerMaxBlock, LargerBufferMemory],
        costs: [RetryWithoutIdempotence, RetryOvertaken],
        words: [
            "TimeoutException", "Expiring records", "delivery.timeout.ms", "max.block.ms",
            "not present in metadata", "Local: Message timed out",
        ],
    }
    FirstBatchOvertaken {
        scenario: "first-batches-rejected",
        prevents: [OneRequestInFlight],
        costs: [LeaderFailover],
        words: ["OUT_OF_ORDER_SEQUENCE_NUMBER", "KAFKA-15591"],
    }
    TransactionEndedByOthers {
        scenario: "fenced-predecessor",
        prevents: [
            LongerTransactionTimeout, SmallerPolls, LongerMaxPollInterval, LongerSessionTimeout,
            OwnTransactionalIds, OwnTransactionalIds + LongerTransactionTimeout,
        ],
        does_not: [MoreRetries],
        words: [
            "ProducerFencedException", "InvalidProducerEpochException", "INVALID_PRODUCER_EPOCH",
            "transaction.timeout.ms", "zombie", "transactional.id",
        ],
    }
    WorkOutlastsTransaction {
        scenario: "work-outlasts-transaction",
        prevents: [LongerTransactionTimeout, SmallerPolls],
        does_not: [LongerMaxPollInterval],
        words: [
            "ProducerFencedException", "InvalidProducerEpochException", "transaction.timeout.ms",
            "transaction timed out", "same message again", "consumer stuck", "long processing",
        ],
    }
    ExitWithinTransaction {
        scenario: "abandoned-transaction",
        prevents: [FlushBeforeExit],
        words: ["transaction not committed", "producer died", "commitTransaction"],
    }

    // Outages of partitions and clients.
    TransactionStillCompleting {
        words: [
            "CONCURRENT_TRANSACTIONS", "ConcurrentTransactionsException", "transaction markers",
        ],
    }
    DiskFull {
        scenario: "retention-is-per-partition",
        prevents: [LogAppendTime, FittingRetention, RestartAfterRepair],
        does_not: [MoreRetries],
        costs: [DeletedByRetention, ResetJumped],
        words: [
            "No space left on device", "KafkaStorageException", "disk full", "log dir failed",
            "broker halts", "log.retention.bytes",
        ],
    }
    DiskFailed {
        scenario: "rename-refused",
        prevents: [ThreeReplicas, RestartAfterRepair],
        costs: [LeaderFailover, WaitingForFollower],
        words: [
            "KafkaStorageException", "KAFKA_STORAGE_ERROR", "I/O error", "offline log directory",
            "JBOD",
        ],
    }
    NoController {
        scenario: "combined-nodes",
        prevents: [ThreeControllers],
        costs: [LeaderFailover, WaitingForFollower],
        words: ["quorum", "KRaft", "controller down", "no active controller", "leader not elected"],
    }
    OfflinePartition {
        scenario: "one-replica-crash",
        prevents: [ThreeReplicas, RackAwareness, OneMachineAtATime, UncleanElections],
        does_not: [MoreRetries],
        costs: [
            LeaderFailover, UncleanElection, AcknowledgedBeforeReplication, FireAndForget,
            RetryWithoutIdempotence, RetryOvertaken,
        ],
        words: [
            "LEADER_NOT_AVAILABLE", "no leader", "leader -1", "offline partitions", "broker down",
            "Broker may not be available",
        ],
    }
    LeaderFailover {
        scenario: "leader-crash",
        prevents: [ShorterBrokerSessionTimeout],
        does_not: [ThreeReplicas],
        costs: [ClientMissesLeader],
        words: [
            "NOT_LEADER_OR_FOLLOWER", "NotLeaderForPartitionException", "broker crash",
            "failover time", "broker.session.timeout.ms",
        ],
    }
    BelowMinIsr {
        scenario: "min-isr-equals-replicas",
        prevents: [
            SpareReplica, ThreeReplicas, RackAwareness, OneMachineAtATime,
            OffsetsTopicReplicas, MinIsrOne,
        ],
        does_not: [MoreRetries],
        costs: [WaitingForFollower, LeaderFailover, OnlyOneCopy],
        words: [
            "NOT_ENOUGH_REPLICAS", "NotEnoughReplicasException", "min.insync.replicas",
            "under-replicated", "rolling restart",
        ],
    }
    WaitingForFollower {
        scenario: "resend-after-timeout",
        prevents: [ShorterReplicaLagTimeMax, ShorterBrokerSessionTimeout],
        does_not: [MinIsrOne],
        words: [
            "RemoteTimeMs", "slow follower", "p99 latency", "replica.lag.time.max.ms",
            "produce purgatory", "REQUEST_TIMED_OUT",
        ],
    }
    SlowLeader {
        scenario: "garbage-collection",
        prevents: [ShorterBrokerSessionTimeout],
        does_not: [MinIsrOne],
        costs: [LeaderFailover, ClientMissesLeader, AcknowledgedBeforeReplication],
        words: ["GC pause", "LocalTimeMs", "slow disk", "fsync", "p99 latency", "broker hangs"],
    }
    ClientMissesLeader {
        scenario: "half-open-connection",
        prevents: [
            ShorterRequestTimeout, ShorterSocketConnectionSetupTimeout, NewBootstrap,
            LongerReconnectBackoff, DefaultMetadataMaxAge, DefaultReconnectBackoff,
            DefaultReconnectBackoffMax, ShorterMetadataMaxAgeOfConsumers,
        ],
        does_not: [ThreeReplicas],
        costs: [RetryWithoutIdempotence],
        words: [
            "advertised.listeners", "disconnected", "Connection could not be established",
            "stale metadata", "half-open", "producer hangs",
        ],
    }
    IdleConnectionDropped {
        scenario: "idle-connection-forgotten",
        prevents: [
            ShorterConnectionsMaxIdle, ShorterConnectionsMaxIdleOfBrokers,
            ShorterMetadataMaxAgeOfProducers, ShorterRequestTimeout,
        ],
        words: [
            "load balancer", "NAT", "firewall", "idle timeout", "connections.max.idle.ms",
            "first message slow", "Azure",
        ],
    }
    ClientCutOff {
        scenario: "one-reachable-broker",
        prevents: [ShorterRequestTimeout],
        does_not: [ThreeReplicas],
        costs: [RetryWithoutIdempotence],
        words: [
            "network partition", "packet loss", "NetworkException", "NETWORK_EXCEPTION",
            "request timed out", "firewall",
        ],
    }
    ProducerBacklog {
        scenario: "slow-follower",
        prevents: [LowerRate],
        does_not: [LargerBufferMemory],
        words: [
            "BufferExhaustedException", "Expiring records", "record-queue-time", "buffer full",
            "QUEUE_FULL", "throughput",
        ],
    }
    SaturatedLink {
        scenario: "slow-link-duplicates",
        prevents: [LowerRate],
        words: ["bandwidth", "network saturated", "throughput", "slow link"],
    }
    TopicMissing {
        scenario: "old-record-in-new-topic",
        does_not: [MoreRetries],
        words: [
            "UNKNOWN_TOPIC_OR_PARTITION", "UnknownTopicOrPartitionException",
            "not present in metadata", "auto.create.topics.enable",
        ],
    }
    ClientPaused {
        scenario: "fenced-member",
        words: ["GC pause", "stop the world", "CPU throttling", "frozen process"],
    }
    ProducerCrashed {
        words: ["producer down", "producer restarts", "OOMKilled"],
    }
    ClientTimer {
        scenario: "retry-after-retention",
        prevents: [
            DefaultLinger, DefaultRetryBackoff, DefaultRetryBackoffMax, DefaultFetchMinBytes,
            DefaultFetchMaxWait,
        ],
        words: ["linger.ms", "retry.backoff.ms", "fetch.min.bytes", "fetch.max.wait.ms", "latency"],
    }

    // Stalls and lag of groups.
    InternalTopicMissing {
        scenario: "one-broker-no-group",
        prevents: [
            OffsetsTopicReplicas, TransactionLogReplicas,
            TransactionLogReplicas + TransactionLogMinIsrOne,
        ],
        costs: [StartedAtLatest],
        words: [
            "COORDINATOR_NOT_AVAILABLE", "INVALID_REPLICATION_FACTOR", "single broker", "docker",
            "consumer hangs", "consumer gets nothing", "initTransactions hangs",
        ],
    }
    NoCoordinator {
        scenario: "offsets-on-dead-broker",
        prevents: [OffsetsTopicReplicas, TransactionLogReplicas, ShorterBrokerSessionTimeout],
        does_not: [ThreeReplicas],
        words: [
            "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR", "Group coordinator is unavailable",
            "__consumer_offsets", "consumer hangs",
        ],
    }
    CoordinatorFoundLate {
        scenario: "coordinator-loses-power",
        prevents: [
            ShorterRequestTimeout, ShorterSocketConnectionSetupTimeout, ShorterSessionTimeout,
        ],
        does_not: [ThreeReplicas],
        costs: [SessionExpired],
        words: ["commitSync hangs", "offset commit timed out", "coordinator failover"],
    }
    RecordBlocksPartition {
        scenario: "poison-record-crashes",
        prevents: [DeadLetterTopic],
        does_not: [MoreMembers],
        costs: [HandlerGaveUp],
        words: [
            "poison pill", "poison message", "crash loop", "SerializationException",
            "consumer stuck", "same message again",
        ],
    }
    WaitingInRetryTopic {
        prevents: [DeadLetterTopic],
        does_not: [MoreMembers],
        costs: [HandlerGaveUp],
        words: ["RetryableTopic", "non-blocking retries", "retry loop", "poison pill"],
    }
    DeadMember {
        scenario: "crash-versus-close",
        prevents: [ShorterSessionTimeout, CloseBeforeExit, StaticMembers],
        does_not: [MoreMembers],
        words: [
            "session.timeout.ms", "consumer hangs", "rebalance takes long", "slow restart",
            "kill -9", "static membership",
        ],
    }
    Rebalance {
        scenario: "rolling-restart-eager",
        prevents: [SmallerPolls, ConsumerGroupProtocol, StaticMembers],
        does_not: [MoreMembers],
        words: [
            "REBALANCE_IN_PROGRESS", "rebalance storm", "stop the world", "JoinGroup", "KIP-848",
            "consumer hangs",
        ],
    }
    OpenTransaction {
        prevents: [SameTransactionalId, ShorterTransactionTimeout],
        does_not: [MoreMembers],
        costs: [TransactionEndedByOthers],
        words: [
            "LSO", "last stable offset", "hanging transaction", "read_committed", "consumer stuck",
            "lag grows",
        ],
    }
    ConsumerBacklog {
        scenario: "hot-partition",
        prevents: [MoreMembers, MoreKeys, AssignorAcrossTopics, MorePartitions, MoreWorkers],
        costs: [ProcessedOutOfOrder, CommitBeforeProcessing],
        words: ["consumer lag", "hot partition", "hot key", "skew", "slow consumer", "lag grows"],
    }
    ConsumerNotRunning {
        scenario: "paused-partitions",
        words: ["consumer stopped", "pause", "resume", "no active members", "consumer down"],
    }
    NoResetPolicy {
        prevents: [ResetToEarliest],
        costs: [DeletedByRetention],
        words: [
            "NoOffsetForPartitionException", "OffsetOutOfRangeException", "auto.offset.reset=none",
            "consumer stuck",
        ],
    }
    NewPartitionUnseen {
        prevents: [ShorterMetadataMaxAgeOfConsumers, WatchPartitions],
        words: [
            "add partitions", "metadata.max.age.ms", "new partition not consumed", "five minutes",
        ],
    }

    // Share groups.
    ShareStartedAtLatest {
        scenario: "share-started-at-latest",
        prevents: [ShareResetToEarliest],
        words: ["share.auto.offset.reset", "first messages missing", "queue"],
    }
    ShareStartNotStored {
        scenario: "share-start-not-stored",
        prevents: [ShareResetToEarliest],
        words: ["messages missing after restart", "queue"],
    }
    AcceptedBeforeProcessing {
        words: ["acknowledge first", "at most once"],
    }
    RecordRejected {
        prevents: [ReleaseFailingRecord],
        words: ["AcknowledgeType.REJECT"],
    }
    DeadLetterLost {
        scenario: "share-dead-letter-lost",
        words: ["DLQ empty", "errors.deadletterqueue.topic.name"],
    }
    DeliveriesUsedUp {
        scenario: "share-database-down",
        words: ["archived", "delivery count", "release", "no backoff"],
    }
    PoisonTakesNeighbours {
        scenario: "share-poison-neighbours",
        prevents: [RejectFailingRecord],
        costs: [RecordRejected],
        words: ["poison pill", "good messages archived"],
    }
    LockExpired {
        scenario: "share-work-outlasts-lock",
        prevents: [RenewLocks, OneRecordPerPoll],
        costs: [NoOrderInShareGroup],
        words: ["INVALID_RECORD_STATE", "acquisition lock", "slow processing"],
    }
    LocksForgotten {
        scenario: "share-leader-crash",
        words: ["NOT_LEADER_OR_FOLLOWER", "duplicates after failover"],
    }
    ProcessedNotAcknowledged {
        scenario: "share-member-cut-off",
        prevents: [OneRecordPerPoll, LongerLocks, OneRecordPerPoll + LongerLocks],
        words: ["at least once", "redelivery"],
    }
    NoOrderInShareGroup {
        scenario: "17-queue",
        words: ["queue order"],
    }
    ShareStateUnavailable {
        scenario: "share-state-below-min-isr",
        prevents: [SpareShareStateReplica],
        words: ["__share_group_state", "share coordinator"],
    }
    ShareBacklog {
        scenario: "share-work-outlasts-lock",
        prevents: [OneRecordPerPoll],
        costs: [NoOrderInShareGroup],
        words: ["one member gets everything", "idle members"],
    }
    WaitingForLock {
        scenario: "share-member-cut-off",
        prevents: [ShorterShareRecordLockDuration],
        costs: [LockExpired],
        words: ["records stuck", "30 seconds"],
    }
    // Mirrors.
    NotYetMirrored {
        scenario: "mirror-failover",
        prevents: [QuickerRefreshOfTopics, HigherLimitsOfMirror],
        does_not: [AcksAll],
        words: ["RPO", "MirrorMaker lag", "disaster recovery", "failover", "replication lag"],
    }
    LostByTarget {
        scenario: "mirror-target-loses",
        prevents: [DurableTarget, FlushingTarget],
        words: ["MirrorMaker", "target cluster", "gap", "missing on target"],
    }
    OffsetTranslation {
        scenario: "mirror-no-group-offsets",
        prevents: [
            SyncedGroupOffsets, QuickerCheckpoints, SyncEachOffset,
            SyncedGroupOffsets + QuickerCheckpoints, ResetToEarliest,
        ],
        does_not: [ExactlyOnceMirror],
        costs: [ProcessedNotCommitted],
        words: [
            "checkpoints", "sync.group.offsets.enabled", "offset.lag.max", "MirrorMaker",
            "consumer starts over", "failover",
        ],
    }
    Cutover {
        scenario: "mirror-failover",
        words: ["RTO", "disaster recovery", "failover time"],
    }

    // Wrong results of users' programs.
    DeliveredAgain {
        words: ["not idempotent", "booked twice", "double counting", "wrong balance"],
    }
    CommittedWithoutWork {
        words: ["SIGTERM", "commit on shutdown", "commit on revoke", "buffer not flushed"],
    }
    HarmfulShutdown {
        words: ["graceful shutdown", "rolling deployment", "half-done batch"],
    }
    JoinedDuringWork {
        words: ["onPartitionsRevoked", "scale out loses data", "stale cache"],
    }
    CommittedAfterFailedCall {
        words: ["HTTP 500", "swallowed exception", "database timeout", "retry not idempotent"],
    }
    OldOwnerNotFenced {
        words: ["zombie", "fencing", "GC pause", "split brain"],
    }
    ConcurrentInstances {
        words: ["lost update", "race condition", "two replicas", "scale out"],
    }

    // Failed checks.
    ReplicaLostPower {
        words: ["power outage", "flush.messages"],
    }
    NewProducerEpoch {
        words: ["KIP-360", "epoch bump", "duplicates despite idempotence"],
    }
    OutOfOrderSequence {
        words: [
            "OutOfOrderSequenceException", "OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID",
        ],
    }
    TransactionalIdUnknown {
        words: [
            "InvalidPidMappingException", "INVALID_PRODUCER_ID_MAPPING",
            "transactional.id.expiration.ms",
        ],
    }
    MemberRejected {
        words: ["INVALID_SESSION_TIMEOUT", "INCONSISTENT_GROUP_PROTOCOL", "UNSUPPORTED_ASSIGNOR"],
    }
    TopicRecreated {
        words: ["topic recreated"],
    }
    ResumedAfterRebalance {
    }
    LateRequestInNextTransaction {
        scenario: "late-commit-request",
        prevents: [TransactionVersionTwo],
        words: ["KAFKA-17754", "KIP-890", "torn transaction", "transaction.version"],
    }
    HangingTransaction {
        scenario: "unverified-offsets",
        prevents: [VerificationOfTransactions],
        words: ["KAFKA-14402", "hanging transaction", "LSO stuck", "UNSTABLE_OFFSET_COMMIT"],
    }
    TransactionsNotIsolated {
        words: ["G0", "G1c", "write cycle", "serializable"],
    }
    ClientReturnsAborted {
        prevents: [JavaConsumer],
        words: ["kafka-go", "read_committed"],
    }
    DeposedLeaderBelieved {
        words: ["KIP-320", "OFFSET_OUT_OF_RANGE"],
    }
    TimeoutsTooShort {
        prevents: [LongerRequestTimeout],
        words: ["request.timeout.ms", "replica.socket.timeout.ms"],
    }
    SessionTooShort {
        prevents: [DefaultBrokerSessionTimeout],
        words: ["broker.session.timeout.ms", "broker.heartbeat.interval.ms", "fenced"],
    }
    CoordinatorLimits {
        words: ["offsets.commit.timeout.ms", "group never stable"],
    }
    CoordinatorClockBehind {
        words: ["NTP", "clock skew", "group.consumer.assignment.interval.ms"],
    }
    BrokerRetired {
        words: ["decommission", "unregister", "broker.id"],
    }
    Bug {
        prevents: [NewestRelease],
    }

    // Known defects of Kafka. Those that a scenario can switch on are in `Defect`.
    MissedReplacement {
        scenario: "missed-replacement",
        defect: Confirmed::On("4.0–4.4"),
    }
    EligibleButMoved {
        scenario: "eligible-but-moved",
        defect: Confirmed::On("4.3, 4.4"),
    }
    RaisedMinIsrUnheard {
        defect: Confirmed::On("4.0, 4.1, 4.4"),
    }
    HiddenEpochStart {
        scenario: "hidden-epoch-start",
        defect: Confirmed::On("4.0, 4.4"),
    }
    MinIsrChangeWhileDown {
        scenario: "min-isr-change-while-down",
        defect: Confirmed::On("4.0, 4.4"),
    }
    ElrEnabledWhileDown {
        scenario: "elr-enabled-while-down",
        defect: Confirmed::On("4.0, 4.4"),
    }
    StaticCrashInHandover {
        scenario: "static-crash-in-handover",
        defect: Confirmed::On("4.0, 4.4"),
    }
    DowngradeForgetsRebalance {
        scenario: "downgrade-forgets-rebalance",
        defect: Confirmed::On("4.0, 4.4"),
    }
    RebootstrapRewinds {
        scenario: "rebootstrap-rewinds",
        defect: Confirmed::On("4.0, 4.4"),
    }
    LateOutOfRange {
        scenario: "late-out-of-range",
        defect: Confirmed::On("4.0, 4.4"),
    }
    ShareLogTruncated {
        scenario: "share-log-truncated",
        defect: Confirmed::On("4.4"),
        prevents: [NoUncleanElections, ThreeReplicasByDefault, FlushEachRecord],
    }
    ShareInitializedTwice {
        scenario: "share-initialized-twice",
        defect: Confirmed::On("4.4"),
    }
    LateRegistrationFenced {
        scenario: "late-registration-fenced",
        defect: Confirmed::On("4.0, 4.4"),
    }
    LostRevocation {
        scenario: "lost-revocation",
        defect: Confirmed::On("4.0, 4.4"),
    }
    DeletedRecordsReturn {
        defect: Confirmed::On("4.0, 4.4"),
    }
    StaticLeaderMissesGrowth {
        scenario: "static-leader-misses-growth",
        defect: Confirmed::On("4.0, 4.4"),
    }
    CleanedSegmentGrows {
        scenario: "cleaned-segment-grows",
        defect: Confirmed::On("4.0, 4.4"),
    }
    FollowerLogStartsTooLate {
        scenario: "follower-log-starts-too-late",
        defect: Confirmed::On("4.0, 4.4"),
    }
    LogStartsWithinBatch {
        defect: Confirmed::Nowhere,
    }
    DeletedRecordsWithoutEpochs {
        defect: Confirmed::Nowhere,
    }
    LateIsrChange {
        defect: Confirmed::Nowhere,
    }
    ShareWindowCompacted {
        defect: Confirmed::Nowhere,
    }
    UnregisteredFollowerJoins {
        defect: Confirmed::Nowhere,
    }
    DeposedTransactionCoordinator {
        defect: Confirmed::Nowhere,
    }
    EpochBumpForgotten {
        scenario: "epoch-bump-forgotten",
        defect: Confirmed::Nowhere,
    }
    MemberIdForgotten {
        scenario: "member-id-forgotten",
        defect: Confirmed::Nowhere,
    }
    MemberIdTakenBack {
        defect: Confirmed::Nowhere,
    }
    JoinRetryRejected {
        scenario: "static-member-meets-itself",
        defect: Confirmed::Nowhere,
    }
    RetriedTooLate {
        scenario: "retried-too-late",
        defect: Confirmed::Nowhere,
    }
    ExpiredInFlight {
        defect: Confirmed::Nowhere,
    }
    MarkerMissed {
        defect: Confirmed::Nowhere,
    }
    VerifiedUncommitted {
        defect: Confirmed::Nowhere,
    }
    RemovedLeaderNeeded {
        defect: Confirmed::Nowhere,
    }
}
