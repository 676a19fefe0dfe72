//! The facts that a process reports about its own decisions. The process does not know its
//! listeners: the trace and the checkers in a test, and none in `serve`.
//!
//! Observations come in families. Code that matches on them lists the kinds of the families it
//! cares about and skips the other families, so a new kind affects only its own family. `text` has
//! the sentence for each kind.

mod limit;
mod share;
mod text;

use std::rc::Rc;

use faultline_world::name::Name;
use faultline_world::{ConnId, Time};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use uuid::Uuid;

pub use self::limit::{ClientPart, Limit, LimitEvent};
pub use self::share::{DeliveryEnd, ShareEvent, ShareStep, StateRange};
use crate::detail::Detail;
use crate::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};

/// Receives each observation with its time and its machine.
pub type Observer = Rc<dyn Fn(Time, Name, Observation)>;

/// Receives a broker's reports on its clients, by client id. Only `faultline serve` needs them, so
/// traces omit them.
pub type ClientObserver = Box<dyn Fn(&str, ClientActivity<'_>)>;

/// An action of one client, as a broker sees it.
pub enum ClientActivity<'a> {
    /// The client sent a join, a heartbeat or a commit for this group.
    InGroup(&'a str),
    /// The broker sent the records in [from, to) to the client.
    Fetched { partition: TopicPartition, from: Offset, to: Offset },
    /// The next response on this connection acknowledges these records.
    Acknowledged {
        broker: BrokerId,
        conn: ConnId,
        batches: Vec<(TopicPartition, std::ops::Range<Offset>)>,
    },
}

/// The fields that identify one stored batch. Saved as `[base, last, epoch, crc]`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(into = "(Offset, Offset, LeaderEpoch, u32)", from = "(Offset, Offset, LeaderEpoch, u32)")]
pub struct BatchInfo {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The CRC-32C from the batch header, which stands for the content.
    pub crc: u32,
}

impl From<BatchInfo> for (Offset, Offset, LeaderEpoch, u32) {
    fn from(BatchInfo { base_offset, last_offset, leader_epoch, crc }: BatchInfo) -> Self {
        (base_offset, last_offset, leader_epoch, crc)
    }
}

impl From<(Offset, Offset, LeaderEpoch, u32)> for BatchInfo {
    fn from(
        (base_offset, last_offset, leader_epoch, crc): (Offset, Offset, LeaderEpoch, u32),
    ) -> Self {
        BatchInfo { base_offset, last_offset, leader_epoch, crc }
    }
}

/// The batches of one append. There is usually one.
pub type Batches = SmallVec<BatchInfo, 1>;

/// The idempotent producer of a batch, and its sequences. Saved as `[producer id, epoch, first,
/// last]`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(into = "(i64, i16, i32, i32)", from = "(i64, i16, i32, i32)")]
pub struct Sequences {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The sequence of the first record.
    pub first: i32,
    /// The sequence of the last record.
    pub last: i32,
}

impl From<Sequences> for (i64, i16, i32, i32) {
    fn from(Sequences { producer_id, producer_epoch, first, last }: Sequences) -> Self {
        (producer_id, producer_epoch, first, last)
    }
}

impl From<(i64, i16, i32, i32)> for Sequences {
    fn from((producer_id, producer_epoch, first, last): (i64, i16, i32, i32)) -> Self {
        Sequences { producer_id, producer_epoch, first, last }
    }
}

/// The reason for truncating a replica's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TruncationReason {
    /// The leader's log diverges from ours at the end of an epoch (KIP-101, KIP-279, KIP-595
    /// truncation on fetch).
    DivergingEpoch,
    /// Our log end is beyond or before the leader's whole log (OFFSET_OUT_OF_RANGE).
    OutOfRange,
    /// The replica truncated to its own high watermark, as Kafka did before KIP-101.
    HighWatermark,
}

/// The reason for a higher log start offset (`LogStartOffsetIncrementReason`, with retention split
/// in two).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum LogStartReason {
    /// A segment older than `retention.ms` was deleted.
    RetentionTime,
    /// The log was larger than `retention.bytes`.
    RetentionSize,
    /// A client asked for it (DeleteRecords).
    DeleteRecords,
    /// The leader's log begins there.
    Leader,
}

/// A fact about one process, reported at the moment it became true.
#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Observation {
    /// A broker changed the log of one of its replicas.
    Log(TopicPartition, LogEvent),
    /// A broker's replica changed its role or its view of the partition.
    Replica(TopicPartition, ReplicaEvent),
    /// A broker decided how to respond to a client.
    Response(TopicPartition, ResponseEvent),
    /// The controller committed metadata.
    Controller(ControllerEvent),
    /// One of several controllers was elected, or changed its copy of the metadata log.
    Quorum(QuorumEvent),
    /// A group coordinator decided something about the group of this name.
    Group(String, GroupEvent),
    /// A transaction coordinator decided something about the transactional id of this name.
    Transaction(String, TransactionEvent),
    /// A broker changed its own state.
    Broker(BrokerEvent),
    /// The leader of a partition changed the state of a share group.
    Share(TopicPartition, Box<ShareEvent>),
    /// A process stated a fact that only the rules read.
    #[serde(skip)]
    Detail(Detail),
    /// A setting took effect in a server or in a client.
    Limit(Box<LimitEvent>),
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogEvent {
    /// The log was loaded at start. `batches` is all of it; recovery dropped `dropped_bytes` from
    /// its end.
    Loaded {
        log_start: Offset,
        log_end: Offset,
        high_watermark: Offset,
        batches: Vec<BatchInfo>,
        dropped_bytes: u64,
        clean: bool,
    },
    /// The log that was just loaded or created belongs to the topic with this id.
    OfTopic {
        #[serde(skip)]
        topic_id: Uuid,
    },
    /// Batches were appended, by a leader from a producer, or by a follower from its leader.
    Appended {
        as_leader: bool,
        leader_epoch: LeaderEpoch,
        batches: Batches,
        /// The sequences of the batch that a leader appends, if its producer is idempotent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sequences: Option<Sequences>,
    },
    /// The log was truncated, so that its log end is `to`.
    Truncated { from: Offset, to: Offset, reason: TruncationReason },
    /// Compaction removed records from the segments between `from` and `to` (exclusive). They now
    /// hold `batches`: some of the batches before, unchanged or with fewer records.
    Compacted {
        from: Offset,
        to: Offset,
        batches: Vec<BatchInfo>,
        /// `delete.retention.ms`: how long a tombstone is kept after the cleaner first sees it.
        delete_retention_ms: i64,
        /// Removed tombstones that were the latest records of their keys.
        tombstones: Vec<Offset>,
    },
    /// The log now begins at `to`. Records below it are not served any more, and `log_bytes` are
    /// left.
    StartMoved { from: Offset, to: Offset, reason: LogStartReason, log_bytes: u64 },
    /// Everything below `offset` is durable.
    Flushed { offset: Offset },
    /// The leader appended a marker at `offset`, which commits or aborts the producer's transaction
    /// in this partition.
    TransactionEnded { offset: Offset, producer_id: i64, is_commit: bool },
    /// These producers have been silent for `producer.id.expiration.ms`, so the log forgets them.
    ProducersExpired { producer_ids: Vec<i64> },
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaEvent {
    /// This replica's view of the high watermark.
    HighWatermark {
        offset: Offset,
        as_leader: bool,
        /// On a leader, the follower whose fetch moved the high watermark. The records waited for
        /// this follower last.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        follower: Option<BrokerId>,
    },
    BecameLeader {
        leader_epoch: LeaderEpoch,
        log_end: Offset,
        isr: Vec<BrokerId>,
    },
    BecameFollower {
        leader_epoch: LeaderEpoch,
        leader: BrokerId,
        log_end: Offset,
    },
    /// The leader learned of another ISR, or proposed one. `pending` was sent to the controller and
    /// is not confirmed. `refused` is true if the controller has just rejected a proposal.
    IsrView {
        isr: Vec<BrokerId>,
        maximal_isr: Vec<BrokerId>,
        pending: bool,
        refused: bool,
    },
    /// A follower stops fetching, because its leader sent more than a segment may hold.
    BeyondSegment,
    /// A follower stops fetching, because its leader sent records that begin before the follower's
    /// log end.
    BeforeLogEnd,
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResponseEvent {
    /// Enough replicas for `required_acks` have the appended records. The producer gets its
    /// response once this is settled for all partitions of its request. With `required_acks` 0 it
    /// gets none.
    Acknowledged { required_acks: i16, base_offset: Offset, last_offset: Offset },
    /// A produce request, or an append by the group coordinator, was rejected with a Kafka error
    /// code.
    Refused { error_code: i16 },
    /// The leader rejected a producer's batch with OUT_OF_ORDER_SEQUENCE_NUMBER.
    OutOfSequence {
        /// The CRC-32C from the batch header.
        crc: u32,
    },
    /// The records in [from, to) were sent to a consumer.
    Served { from: Offset, to: Offset },
    /// The leader told a consumer at `offset` to fetch from `replica` (KIP-392).
    ReferredTo { offset: Offset, replica: BrokerId },
    /// A follower's fetch waited until its timeout, although the partition had enough records for
    /// it.
    NotWoken,
    /// The broker sent old records: it had to wait for its disk, or the reader is a `replica`
    /// outside the ISR.
    OldRecords { replica: Option<BrokerId>, bytes: u64, is_from_disk: bool },
    /// A client learned that the partition ends there (ListOffsets -1).
    LatestOffset { offset: Offset },
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ControllerEvent {
    /// The state of a partition changed. `leader` is [`BrokerId::NONE`] if there is none.
    PartitionChanged {
        partition: TopicPartition,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        isr: Vec<BrokerId>,
        replicas: Vec<BrokerId>,
        /// Eligible leader replicas (KIP-966).
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        elr: Vec<BrokerId>,
        /// The last leader, while the partition has none and eligible leader replicas are enabled.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        last_known_leader: Option<BrokerId>,
        /// The new leader was not in the ISR, not eligible, and not the last leader.
        unclean: bool,
    },
    /// `min.insync.replicas` changed, so the controller forgot which replicas outside the ISR may
    /// lead: the eligible ones, and the last leader
    /// (`ReplicationControlManager.replayClearTopicElrs`).
    ElrCleared { partition: TopicPartition },
    /// The topic with this id was deleted, and this partition with it.
    PartitionDeleted {
        partition: TopicPartition,
        #[serde(skip)]
        topic_id: Uuid,
    },
    /// A broker was fenced or unfenced. A new incarnation of a broker also begins fenced.
    Fenced { broker: BrokerId, broker_epoch: BrokerEpoch, fenced: bool },
    /// An operator removed the broker's registration.
    Unregistered { broker: BrokerId },
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QuorumEvent {
    /// The controller leads. At the election its log ended at `log_end`, with a record of
    /// `last_epoch`.
    Elected { leader_epoch: LeaderEpoch, log_end: Offset, last_epoch: LeaderEpoch },
    /// The controller no longer leads.
    Deposed { leader_epoch: LeaderEpoch },
    /// The controller's log is on disk and ends at `log_end`, with a record of `last_epoch`.
    Stored { log_end: Offset, last_epoch: LeaderEpoch },
    /// The controller knows that the record at `offset` is committed. It reports that record's
    /// changes next.
    Committed { offset: Offset, leader_epoch: LeaderEpoch, as_leader: bool },
    /// The controller has a snapshot of the log before `offset`, whose last record is of
    /// `last_epoch`. `crc` covers the content.
    Snapshot { offset: Offset, last_epoch: LeaderEpoch, crc: u32 },
    /// The controller leads, and its log names these voters (`kraft.version` 1).
    Voters { machines: Vec<String> },
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupEvent {
    /// The coordinator deleted the group. The next member creates a new one, whose generations
    /// begin again.
    Deleted,
    /// A classic member still owes its SyncGroup, but the rebalance timeout no longer runs for it.
    UnawaitedSync,
    /// A joining member of a consumer group was rejected with FENCED_MEMBER_EPOCH, which only tells
    /// it to join.
    RefusedJoin,
    /// A member's session ended less than a session timeout after the coordinator had accepted its
    /// heartbeat.
    ExpiredEarly,
    /// The last member of the consumer protocol (KIP-848) has left, so the group becomes a classic
    /// group of this generation. Its members must rejoin, but the stored record does not say so.
    Downgraded { generation: i32 },
    /// The coordinator's wall clock is behind the time of the last target assignment (KIP-848). No
    /// new assignment is made until the clock has caught up
    /// (`GroupMetadataManager.canComputeNextTargetAssignment`).
    AssignmentAwaitsClock,
    /// The coordinator removed a commit that is older than `offsets.retention.minutes` (KIP-211).
    /// `is_rebalancing` is true if the members of the classic group are joining, or wait for their
    /// assignments.
    OffsetExpired { partition: TopicPartition, offset: Offset, is_rebalancing: bool },
    /// The coordinator accepted an OffsetCommit of `offset` in place of the higher offset `before`.
    OffsetLowered { partition: TopicPartition, offset: Offset, before: Offset },
    /// The coordinator of a consumer group (KIP-848) reassigned a partition before its old owner
    /// confirmed giving it up.
    Unclaimed { partition: TopicPartition },
    /// A rebalance begins because of the member with this `client.id`. The id is empty if no member
    /// caused it.
    Rebalance { client: String, reason: RebalanceReason },
    /// The coordinator removed a member of a classic group while a rebalance was waiting for the
    /// members to rejoin.
    Removed { client: String, reason: RebalanceReason },
    /// The members of a classic group have waited for each other, and get their generation now. The
    /// JoinGroup or the removal of the member `last` has ended that wait. Without one, it was
    /// `group.initial.rebalance.delay.ms`.
    JoinEnded { last: Option<String> },
}

/// The reason for a rebalance, or for the removal of a member during one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RebalanceReason {
    Joined,
    /// A known member sent JoinGroup again with the same subscription, as a leader does when its
    /// topics change.
    Rejoined,
    /// A member's subscription changed. Under the classic protocol it includes the partitions that
    /// the member owns.
    Resubscribed,
    /// A static member restarted, and could not simply keep its assignment.
    Returned,
    Left,
    SessionExpired,
    /// A member sent no JoinGroup or no SyncGroup within the rebalance timeout.
    JoinOverdue,
    /// A member kept revoked partitions for longer than the rebalance timeout (KIP-848).
    RevocationOverdue,
    TopicsChanged,
    /// The record of the assignment could not be written.
    NotStored,
    /// The group returned to the classic protocol, or was loaded with more than `group.max.size`
    /// members.
    Reloaded,
}

impl RebalanceReason {
    /// The reason as a clause about the member `client`.
    pub fn text(self, client: &str) -> String {
        match self {
            Self::Joined => format!("{client} joined"),
            Self::Rejoined => format!("{client} asked to join again"),
            Self::Resubscribed => {
                format!("{client} joined with another subscription or other partitions")
            }
            Self::Returned => format!("the static member {client} came back"),
            Self::Left => format!("{client} left"),
            Self::SessionExpired => {
                format!("{client} sent no heartbeat within its session timeout")
            }
            Self::JoinOverdue => format!("{client} did not rejoin within the rebalance timeout"),
            Self::RevocationOverdue => {
                format!("{client} did not release its partitions within the rebalance timeout")
            }
            Self::TopicsChanged => "the subscribed topics changed".to_owned(),
            Self::NotStored => "the assignment could not be stored".to_owned(),
            Self::Reloaded => {
                "the group changed its protocol, or exceeded group.max.size".to_owned()
            }
        }
    }
}

/// A step of a transaction. Each is reported once its record is committed.
#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TransactionEvent {
    /// A producer with this transactional id got its producer id and epoch.
    Initialized { producer_id: i64, producer_epoch: i16 },
    /// The transaction added these partitions. `begins` is true if they are its first.
    Added { producer_id: i64, producer_epoch: i16, partitions: Vec<TopicPartition>, begins: bool },
    /// The coordinator's clock was set back to before the transaction began, so the timeout comes
    /// later.
    AwaitsClock { partitions: Vec<TopicPartition> },
    /// The outcome is certain, and markers are being written.
    Decided { is_commit: bool, by: EndedBy },
    /// The leaders of these partitions have written the marker.
    Marked { partitions: Vec<TopicPartition> },
    /// The producer can begin its next transaction.
    Completed,
}

/// The party that ended a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EndedBy {
    Producer,
    /// Another producer that started with the same transactional id.
    Successor,
    /// `transaction.timeout.ms`
    Timeout,
}

/// The logs of one topic in one log directory.
#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub struct TopicSize {
    pub topic: String,
    pub partitions: u32,
    /// The size of their segments, without indexes and without files that await their deletion.
    pub bytes: u64,
    /// Why the largest of these logs still has its oldest segment.
    pub kept: Kept,
}

/// The reason why retention has not deleted the oldest segment of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kept {
    /// `cleanup.policy` lacks `delete`.
    Compacted,
    /// `retention.ms` and `retention.bytes` are -1.
    Unlimited,
    /// The segment has a timestamp in the future, so its age has not begun.
    Future,
    /// The log exceeds `retention.bytes`, but by less than this segment.
    LargeSegment,
    WithinLimits,
    /// The segment is due, and no check has run since.
    Unchecked,
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BrokerEvent {
    /// The broker registered with the controller under a new epoch.
    Registered { broker_epoch: BrokerEpoch },
    /// The broker began to recover its logs, which takes this long at the disk's present speed. It
    /// stays fenced meanwhile. A recovery of less than 100 ms is not reported.
    Recovering { needs_ms: u64 },
    /// A log directory failed, and all partitions in it.
    LogDirFailed {
        log_dir: String,
        /// The error was ENOSPC.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_full: bool,
        /// The topic that has the most bytes in a full directory.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        largest: Option<Box<TopicSize>>,
    },
    /// The controller rejected the broker's request to create an internal topic with `replicas`
    /// replicas. The broker knows of `brokers` registered brokers. It reports only the first of its
    /// attempts.
    TopicRejected { topic: String, error_code: i16, replicas: i16, brokers: usize },
    /// The process shut down in an orderly way.
    CleanShutdown,
}

impl Observation {
    /// Returns the partition that the observation is about, if there is one.
    pub fn partition(&self) -> Option<TopicPartition> {
        match self {
            Observation::Log(partition, _)
            | Observation::Replica(partition, _)
            | Observation::Response(partition, _)
            | Observation::Share(partition, _)
            | Observation::Detail(Detail::ProposedUnregistered(partition, _))
            | Observation::Detail(Detail::WrongEpochs(partition, _))
            | Observation::Controller(
                ControllerEvent::PartitionChanged { partition, .. }
                | ControllerEvent::PartitionDeleted { partition, .. }
                | ControllerEvent::ElrCleared { partition },
            )
            | Observation::Group(
                _,
                GroupEvent::OffsetExpired { partition, .. }
                | GroupEvent::OffsetLowered { partition, .. }
                | GroupEvent::Unclaimed { partition },
            ) => Some(*partition),
            Observation::Limit(event) => event.partition,
            Observation::Controller(
                ControllerEvent::Fenced { .. } | ControllerEvent::Unregistered { .. },
            )
            | Observation::Group(..)
            | Observation::Transaction(..)
            | Observation::Broker(_)
            | Observation::Detail(_)
            | Observation::Quorum(_) => None,
        }
    }
}
