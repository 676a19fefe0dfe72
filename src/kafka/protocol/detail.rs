//! Facts that only the rules and the runner read: the inputs and outputs of single decisions. They
//! never enter a trace, so they change no digest. None of them occurs for each record.

use std::ops::Range;

use faultline_world::name::Name;
use uuid::Uuid;

use crate::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, Placement, ReplicaKey,
    TopicPartition,
};

#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum Detail {
    /// One of several controllers took a step in the quorum.
    Raft(RaftStep),
    /// The controller began to decide, with new sessions for the brokers unless it knows that they
    /// are dead.
    Activated { are_brokers_dead: bool },
    /// The active controller decided. The records are not committed yet.
    Decided(Box<Decision>),
    /// A broker began to act on the metadata below this offset.
    Published(Offset),
    /// A consumer did something with its position in this partition.
    Position(TopicPartition, PositionStep),
    /// A coordinator began to end this epoch, for an InitProducerId without an epoch or for a
    /// timeout.
    Fencing { transactional_id: Name, producer_id: i64, producer_epoch: i16 },
    /// A coordinator began to store a new epoch for a producer that had named its old one
    /// (KIP-360).
    EpochBump { transactional_id: Name },
    /// A coordinator responded with PRODUCER_FENCED or INVALID_TXN_STATE.
    TransactionRejected { transactional_id: Name },
    /// A producer stopped with a fatal error. The id is empty unless it is transactional.
    ProducerFailed { transactional_id: Name, producer_id: i64, producer_epoch: i16, error: i16 },
    /// A member of a group started, with this `group.instance.id` if it is static.
    MemberStarted { group: Name, instance: Option<Name> },
    /// A coordinator gave a static member's place to a JoinGroup without a member id.
    MemberReplaced { group: Name, instance: Name },
    /// A coordinator gave a static member its old id back, while the group's leader assigned the
    /// partitions of this generation to the new one.
    AssignedIdTakenBack { group: Name, generation: i32 },
    /// A leader proposed to add a follower to the ISR that had fetched before its registration, and
    /// so without a broker epoch.
    ProposedUnregistered(TopicPartition, BrokerId),
    /// A broker has just loaded a log whose leader epoch cache contradicts the batches. The offsets
    /// reach from the first such batch to the last.
    WrongEpochs(TopicPartition, Range<Offset>),
    /// A fetch failed, so its follower leaves the partition out for `replica.fetch.backoff.ms`. A
    /// leader reports its rejection at once, although the follower gets it only later.
    FollowerBacksOff(Follower),
    /// That follower asks for the partition again.
    FollowerResumes(Follower),
    /// A leader has put records into its response to a follower. Its log ended at this offset.
    SentToFollower(TopicPartition, Offset),
    /// A coordinator accepted offsets from `generation`, while the classic group was in the
    /// generation `current`.
    StaleCommit { group: Name, generation: i32, current: i32 },
    /// A coordinator appended an offset that counts only if this producer's transaction commits.
    OffsetPending { group: Name, producer_id: i64 },
    /// A broker heard of the deletion of a topic, so the groups that it coordinates lose their
    /// commits under that name.
    OffsetsDeleted { topic: Name },
    /// A member's request to join a consumer group (KIP-848) failed, but may have been stored.
    JoinInDoubt,
    /// A member of a group stopped with a fatal error.
    MemberFailed { error: i16 },
}

/// A follower of one partition. Its leader may not know the name of the topic yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Follower {
    pub broker: BrokerId,
    pub topic_id: Uuid,
    pub index: i32,
}

/// The epoch of a metadata log's last record, and the offset after that record.
pub type LogEnd = (LeaderEpoch, Offset);

#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum RaftStep {
    /// The process opened its disk. `voters` count until its log names others.
    Opened { key: ReplicaKey, voters: Vec<ReplicaKey> },
    /// The controller's standing changed.
    Stands(Standing),
    /// The controller granted a vote or a pre-vote to a candidate that claimed this log.
    Granted { candidate: ReplicaKey, epoch: LeaderEpoch, log: LogEnd, is_pre_vote: bool },
    /// The leader accepted a Fetch or a FetchSnapshot.
    FetchedBy(ReplicaKey),
    /// The follower accepted its leader's response to one.
    Fetched,
    /// The leader appended a VotersRecord.
    AppendedVoters { offset: Offset, voters: Vec<ReplicaKey> },
}

/// A controller's place in the quorum, as it acts on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Standing {
    pub role: Role,
    pub epoch: LeaderEpoch,
    pub leader: Option<BrokerId>,
    pub voted: Option<BrokerId>,
    pub high_watermark: Option<Offset>,
    pub is_shutting_down: bool,
}

/// The states of Kafka's `QuorumState`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Role {
    Unattached,
    Prospective,
    Candidate,
    Leader,
    Follower,
    Resigned,
}

/// The reason for a decision, and the metadata before and after it.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Decision {
    pub trigger: Trigger,
    /// The broker that sent the request, or that the decision is about.
    pub broker: Option<BrokerId>,
    /// The broker epoch in the request, if it has one.
    pub broker_epoch: Option<BrokerEpoch>,
    /// The end of the metadata log with the records of this decision.
    pub log_end: Offset,
    pub brokers_before: Vec<Registration>,
    pub brokers_after: Vec<Registration>,
    /// The partitions that change. If the broker's registration changes, its other partitions
    /// follow unchanged.
    pub partitions: Vec<Transition>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Trigger {
    /// `applied` is the last offset of the metadata log that the broker has applied.
    Heartbeat {
        wants_fence: bool,
        wants_shutdown: bool,
        applied: Offset,
    },
    /// The broker names the epoch in which it last shut down cleanly.
    Registration {
        clean_epoch: BrokerEpoch,
    },
    Unregistration,
    SessionCheck,
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Registration {
    pub id: BrokerId,
    pub incarnation: Uuid,
    pub epoch: BrokerEpoch,
    pub is_fenced: bool,
    pub is_shutting_down: bool,
    /// The number of its online log directories.
    pub log_dirs: usize,
}

/// One partition in a decision.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Transition {
    pub partition: TopicPartition,
    pub request: Option<PartitionRequest>,
    /// This is `None` for a new partition.
    pub before: Option<Assignment>,
    pub after: Assignment,
    /// The replicas whose log directory is offline.
    pub offline: Vec<BrokerId>,
    /// `min.insync.replicas`, or `None` if the cluster has no eligible leader replicas.
    pub min_isr: Option<usize>,
    /// The number of replicas of the topic's first partition, which Kafka takes as the replication
    /// factor.
    pub replication_factor: usize,
    /// `unclean.leader.election.enable`
    pub allows_unclean: bool,
}

/// The change that a request asked for in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum PartitionRequest {
    /// AlterPartition. A member's epoch is [`BrokerEpoch::NONE`] if the leader does not name it.
    Isr {
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        members: Vec<(BrokerId, BrokerEpoch)>,
    },
    Reassign(Vec<BrokerId>),
    Cancel,
    PreferredElection,
    UncleanElection,
}

/// The controller's state of a partition.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Assignment {
    pub replicas: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub elr: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    pub last_known_leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
}

/// `epoch` is the leader epoch of the record before the position. `leader_epoch` is that of the
/// leader that the consumer knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum PositionStep {
    /// A seek, a reset or a committed offset set the position.
    Placed { epoch: LeaderEpoch, offset: Offset, by: Placement },
    /// The position passed records, and one of the two epochs is new.
    Read { epoch: LeaderEpoch, leader_epoch: LeaderEpoch },
    /// The consumer sent its first Fetch in this leader epoch, or its first since the position was
    /// set.
    Fetches { leader_epoch: LeaderEpoch },
    /// The leader responded that `epoch` ends at `end`, and the consumer went from `position` to
    /// `next`.
    Validated {
        epoch: LeaderEpoch,
        leader_epoch: LeaderEpoch,
        end: LogEnd,
        position: Offset,
        next: Option<Offset>,
    },
    /// A broker responded with OFFSET_OUT_OF_RANGE. `is_kept` is true if the consumer kept its
    /// position.
    OutOfRange { is_from_preferred_replica: bool, is_kept: bool },
}

impl Detail {
    /// The failure of a producer that has this id and epoch.
    pub fn producer_failed(
        id: Name,
        (producer_id, producer_epoch): (i64, i16),
        error: ErrorCode,
    ) -> Detail {
        Detail::ProducerFailed {
            transactional_id: id,
            producer_id,
            producer_epoch,
            error: error.code(),
        }
    }
}
