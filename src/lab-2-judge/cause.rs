//! Why Kafka may do what a check found: with these settings, after these faults, to this record.

use serde::Serialize;

/// One of Kafka's known ways to lose, repeat, reorder or delay something.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// acks=0.
    NothingPromised,
    /// A timeout, or a crash of the producer: the outcome is unknown.
    NotAcknowledged,
    /// acks=1 promises the leader's copy, and another broker became the leader before a follower had the record.
    LeadershipMoved,
    /// `unclean.leader.election.enable`.
    UncleanElection,
    LastReplicaLostPower,
    /// An in-sync replica lost power, and the controller has not taken it out of the ISR yet.
    InSyncReplicaLostPower,
    /// The last replica came back with an empty disk.
    DiskReplaced,
    /// The disk lied and then lost power, or rotted.
    UntrustedDisk,
    /// A late registration of the broker's dead predecessor makes its heartbeats stale for good.
    LockedOut,
    /// An operator unregistered a running broker.
    Unregistered,
    /// The replica has not heard yet of the leader that lost the records.
    NotHeardOfLoss,
    /// A leader that was deposed and elected again heard of both at once. It relies on what its followers had before
    /// (`Partition.makeLeader`).
    MissedDeposition,
    /// `min.insync.replicas` changed while the ISR was empty, so the controller forgot who was eligible to lead, and who led
    /// last (`ReplicationControlManager.replayClearTopicElrs`). From then on only an unclean election finds a leader.
    ElrCleared,
    /// Eligible leader replicas were switched on while nobody led, so the controller knows no last leader when the ISR becomes
    /// empty (`PartitionChangeBuilder.maybeUpdateLastKnownLeader`).
    ElrEnabledLate,
    /// A replica that was moved to another broker is still eligible to lead, so the controller waits for it and does not elect
    /// the last leader (`PartitionChangeBuilder.maybePopulateTargetElr`).
    EligibleButMoved,
    /// There are fewer brokers than `offsets.topic.replication.factor`, or that is below `min.insync.replicas`.
    NoOffsetsTopic,
    /// There are fewer brokers than `transaction.state.log.replication.factor` (`DefaultAutoTopicCreationManager`).
    NoTransactionTopic,
    /// A client's requests time out before a response can arrive, or it waits minutes before it connects again.
    ClientTimeouts,
    /// A static group leader that restarts treats the partitions of its topics as assigned already
    /// (`ConsumerCoordinator.onLeaderElected`, KIP-814).
    ReturningLeader,
    /// The last member of the new protocol left, and the next coordinator did not know that the group had to rebalance (see
    /// `downgrades.rs`).
    RebalanceForgotten,
    /// The coordinator's clock is behind the group's last target assignment, so there is no new one until it has caught up
    /// (`GroupMetadataManager.canComputeNextTargetAssignment`, `group.consumer.assignment.interval.ms`).
    CoordinatorClockBehind,
    /// The clock of a transaction's coordinator was set back to before it began, and the timeout counts from there
    /// (`TransactionStateManager.timedOutTransactions`).
    BeganInFuture,
    /// A consumer group reassigned a partition before its old owner had confirmed giving it up. That happens when the
    /// member reports an earlier assignment in the epoch of a later one (`CurrentAssignmentBuilder.ownsRevokedPartitions`),
    /// when a removed classic member joins as a new one (`classicGroupJoinToConsumerGroup`), or when the group changes its
    /// protocol during a rebalance (`ConsumerGroup.fromClassicGroup`).
    NotLetGo,
    /// A cleaned segment of the leader is larger than `segment.bytes`, because a tombstone grows when it gets its delete
    /// horizon (`RecordBatch.deleteHorizonMs`). No follower accepts it (`UnifiedLog.append`).
    GrownByCleaning,
    /// The leader's log begins within a batch, and so do its epochs. A follower whose log diverged below is not told, and
    /// stops at a batch from before its log end (`UnexpectedAppendOffsetException`).
    BeginsWithinBatch,
    /// A follower's log began behind its leader's end, so the follower started again at that end and never got what is below
    /// (`AbstractFetcherThread.fetchOffsetAndTruncate`, `UnifiedLog.truncateFullyAndStartAt`).
    BegunAnew,
    /// The controller accepted a late copy of an ISR change that its leader had given up (see `proposals.rs`).
    GrantedLate,
    /// Compaction removed the first records of an epoch, so followers cannot see where their logs diverge
    /// (`LeaderEpochFileCache.assign`).
    EpochHidden,
    /// The old leader had deleted the records at the consumer's position, the new leader had not, so the consumer went back
    /// (log starts go from leader to follower with fetches).
    BeginsEarlier,
    /// A late OFFSET_OUT_OF_RANGE from a follower counted as the leader's (`FetchCollector.handleInitializeErrors`).
    LateResponse,
    /// A consumer forgets leader epochs when it returns to its bootstrap servers (`Metadata.updateLatestMetadata`).
    EpochForgotten,
    /// Retention or a client deleted it.
    Expired,
    /// Its topic was deleted, with all that was in it.
    TopicDeleted,
    /// The topic was deleted and created again. Clients know partitions by name, and went on with the positions and sequences
    /// that they had in the first one.
    TopicRecreated,
    /// A later record has the same key, or it is a tombstone.
    Compacted,
    /// A retry without idempotence.
    RetryAppendedTwice,
    RetryOvertaken,
    /// An idempotent producer that met a gap, or gave a batch up, sends what is in flight again under a new epoch (KIP-360,
    /// KAFKA-14034).
    NewProducerEpoch,
    /// The leader knew nothing of the producer any more: `producer.id.expiration.ms`, or a restart after its records were
    /// deleted.
    ProducerForgotten,
    /// The partition moved between members of the group.
    Rebalanced,
    /// The application moved its position.
    Sought,
    /// `auto.offset.reset=latest`, or a seek to the end.
    BeganAtEnd,
    /// Sends of several producers interleave.
    NotIsolated,
    /// The offsets of a group without members expired, so the next members began again by `auto.offset.reset`.
    OffsetsExpired,
    /// A member committed its offsets outside of the transaction that wrote its outputs, and did both again after a crash.
    OffsetsOutsideTransaction,
    /// The records belong to an aborted transaction, and the consumer skipped them; another one had read them.
    Aborted,
    /// A consumer reads records before their transaction has ended.
    ReadUncommitted,
    /// All transactions of a producer have one epoch, so the request to end one of them can end the next (KAFKA-17754).
    EndedByLateRequest,
    /// For the same reason, a late batch of an aborted transaction can become part of the next one (KIP-890).
    JoinedNextTransaction,
    /// A producer asks for no new epoch if a batch fails during `commitTransaction`, so a gap in its sequences stays
    /// (`TransactionManager.maybeTransitionToErrorState`).
    SequenceNotReset,
    /// A leader appended a late batch without asking whether its transaction is still open (KAFKA-14402).
    NotVerified,
    /// Each attempt of a transaction has a batch that no segment can hold.
    BatchTooLarge,
}

impl Cause {
    /// The setting, or what else, that makes it possible: fit to follow "expected with".
    pub fn setting(self) -> &'static str {
        match self {
            Cause::NothingPromised => "acks=0",
            Cause::NotAcknowledged => "a send without an acknowledgement",
            Cause::LeadershipMoved => "acks=1",
            Cause::UncleanElection => "unclean.leader.election.enable=true",
            Cause::LastReplicaLostPower | Cause::InSyncReplicaLostPower => "records in page caches (flush.messages)",
            Cause::DiskReplaced => "a replaced disk",
            Cause::UntrustedDisk => "a disk that does not keep its data",
            Cause::NotHeardOfLoss => "a leader that has not heard of its successor",
            Cause::ElrCleared => "a change of min.insync.replicas while nobody led",
            Cause::ElrEnabledLate => "eligible leader replicas switched on while nobody led",
            Cause::EligibleButMoved => "a reassignment below min.insync.replicas",
            Cause::NoOffsetsTopic => "offsets.topic.replication.factor",
            Cause::NoTransactionTopic => "transaction.state.log.replication.factor",
            Cause::ClientTimeouts => "the client's request.timeout.ms or reconnect.backoff.ms",
            Cause::Expired => "retention or DeleteRecords",
            Cause::TopicDeleted | Cause::TopicRecreated => "a deleted topic",
            Cause::Compacted => "cleanup.policy=compact",
            Cause::RetryAppendedTwice | Cause::RetryOvertaken => "enable.idempotence=false",
            Cause::NewProducerEpoch => "a new epoch of an idempotent producer",
            Cause::ProducerForgotten => "producer.id.expiration.ms",
            Cause::Rebalanced => "a rebalance",
            Cause::Sought => "a seek of the application",
            Cause::BeganAtEnd => "auto.offset.reset=latest",
            Cause::CoordinatorClockBehind => "group.consumer.assignment.interval.ms",
            Cause::NotIsolated => "several producers",
            Cause::Aborted => "isolation.level=read_committed",
            Cause::ReadUncommitted => "isolation.level=read_uncommitted",
            Cause::OffsetsExpired => "offsets.retention.minutes",
            Cause::OffsetsOutsideTransaction => "offsets committed outside of the transaction",
            Cause::EndedByLateRequest | Cause::JoinedNextTransaction | Cause::SequenceNotReset => {
                "transaction.version=0"
            }
            Cause::BatchTooLarge => "segment.bytes below batch.size",
            Cause::NotVerified => "transaction.partition.verification.enable=false",
            Cause::Unregistered => "an unregistered broker",
            Cause::LockedOut
            | Cause::MissedDeposition
            | Cause::ReturningLeader
            | Cause::RebalanceForgotten
            | Cause::BeganInFuture
            | Cause::NotLetGo
            | Cause::BeginsWithinBatch
            | Cause::BegunAnew
            | Cause::GrantedLate
            | Cause::BeginsEarlier
            | Cause::GrownByCleaning
            | Cause::EpochHidden
            | Cause::EpochForgotten
            | Cause::LateResponse => "a known weakness of Kafka",
        }
    }

    /// One sentence without a full stop.
    pub fn reason(self) -> &'static str {
        match self {
            Cause::NothingPromised => "acks=0 promises nothing, because the producer does not wait for any broker",
            Cause::NotAcknowledged => "a record is promised to nobody until it is acknowledged",
            Cause::LeadershipMoved => "only the leader had the record, and another broker became the leader",
            Cause::UncleanElection => "an unclean election made a replica the leader that lacked committed records",
            Cause::LastReplicaLostPower => {
                "the last replica that could lead lost power before it had flushed the records"
            }
            Cause::InSyncReplicaLostPower => "an in-sync replica lost power, and the controller has not fenced it yet",
            Cause::DiskReplaced => "the last replica that could lead restarted with an empty disk",
            Cause::UntrustedDisk => "the disk of a replica lied and lost power, or rotted",
            Cause::Unregistered => {
                "the broker was unregistered while it ran, and registers again only when it restarts"
            }
            Cause::LockedOut => "a late registration of the broker's dead predecessor replaced its own",
            Cause::NotHeardOfLoss => "the replica has not heard yet of the leader that lost the records",
            Cause::MissedDeposition => {
                "the leader did not hear that it had been deposed in between, nor what its followers truncated"
            }
            Cause::ElrCleared => "the controller forgot which replicas may lead",
            Cause::ElrEnabledLate => {
                "the controller removed the last replica from the ISR, and had not noted who led last"
            }
            Cause::EligibleButMoved => {
                "only a broker that no longer has a replica is eligible to lead, and nobody else is elected"
            }
            Cause::NoOffsetsTopic => "__consumer_offsets cannot have as many replicas as it needs",
            Cause::NoTransactionTopic => {
                "there are too few brokers for __transaction_state, so no transaction can begin"
            }
            Cause::ClientTimeouts => {
                "its requests time out before a response can arrive, or it waits minutes to reconnect"
            }
            Cause::ReturningLeader => {
                "a restarted static group leader treated new partitions as assigned, and nobody has rejoined since"
            }
            Cause::RebalanceForgotten => {
                "the last member of the new protocol left, and the next coordinator did not know that a rebalance was due"
            }
            Cause::CoordinatorClockBehind => {
                "the coordinator's clock is behind the last assignment, and it makes no new one until it has caught up"
            }
            Cause::BeganInFuture => {
                "the coordinator's clock is behind the beginning of the transaction, so its timeout comes later"
            }
            Cause::NotLetGo => "the group reassigned a partition before its old owner confirmed giving it up",
            Cause::GrownByCleaning => "cleaning made a segment of the leader larger than segment.bytes",
            Cause::BeginsWithinBatch => "the leader's log begins within a batch, and the follower diverged before that",
            Cause::BegunAnew => "a follower's log began behind its leader's end, so it never got what is below",
            Cause::GrantedLate => "the controller accepted a late copy of an ISR change that the leader had given up",
            Cause::EpochHidden => "compaction removed the records that show where an epoch began",
            Cause::BeginsEarlier => "the new leader's log begins earlier than the old leader's did",
            Cause::EpochForgotten => {
                "the consumer forgot the leader epoch when it lost its metadata, and then believed a deposed leader"
            }
            Cause::LateResponse => "a late OFFSET_OUT_OF_RANGE from a follower counted as the leader's",
            Cause::Expired => "the log begins behind these records now",
            Cause::TopicDeleted => "the topic was deleted with its records",
            Cause::TopicRecreated => {
                "the topic was deleted and created again, and a client went on with its position in the first one"
            }
            Cause::Compacted => "compaction removes a record once a later one has its key, and old tombstones",
            Cause::RetryAppendedTwice => {
                "without idempotence, a retry appends a batch again if only its acknowledgement was lost"
            }
            Cause::RetryOvertaken => "without idempotence, a retried batch lands behind batches that were sent later",
            Cause::NewProducerEpoch => {
                "after a failed batch, the producer started a new epoch and resent its unfinished batches, so the order changed"
            }
            Cause::ProducerForgotten => {
                "the leader had forgotten the producer, and accepts any sequence from a new one"
            }
            Cause::Rebalanced => "the partition moved between members of the group",
            Cause::Sought => "the application moved its position",
            Cause::BeganAtEnd => "a consumer without a committed offset began at the end of the log",
            Cause::OffsetsExpired => {
                "the group had no members until its offsets expired, so its next members read the records again"
            }
            Cause::OffsetsOutsideTransaction => {
                "the application wrote its outputs, and ended before it had committed the offsets of their inputs"
            }
            Cause::Aborted => "the transaction of the records was aborted",
            Cause::ReadUncommitted => {
                "the consumer does not wait for transactions to end, and reads those that are aborted"
            }
            Cause::EndedByLateRequest => {
                "a late request to end the producer's last transaction ended this one, which had the same epoch"
            }
            Cause::JoinedNextTransaction => {
                "a late batch of an aborted transaction became part of the next one, which had the same epoch"
            }
            Cause::SequenceNotReset => {
                "the producer keeps its epoch after a failed commit, so later batches are out of sequence, or count as duplicates"
            }
            Cause::BatchTooLarge => "the leader rejects the same batch in every attempt of the transaction",
            Cause::NotVerified => "a late batch opened a transaction that no coordinator knows, so nobody ends it",
            Cause::NotIsolated => "Kafka does not isolate writes, so sends of several producers interleave",
        }
    }
}
