//! The kinds of invariant violations. Each has its facts as fields, and its only wording is here.

use faultline_protocol::observe::Sequences;
use faultline_protocol::{BrokerEpoch, BrokerId, ErrorName, LeaderEpoch, Offset, PartitionEpoch};
use faultline_world::name::Name;
use itertools::Itertools as _;
use serde::Serialize;

use crate::Rule;
use crate::reference::Promise;
use crate::rules::controller::{broker_change, partition_change};
use crate::rules::groups::consumer_position;
use crate::rules::quorum::{quorum_election, quorum_log};

/// One way to break a rule ([`ViolationKind::rule`]). It prints as a sentence without a full stop,
/// and is serialized as its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(untagged)]
pub enum ViolationKind {
    // Logs and their replicas.
    #[error("broker-{broker} appended a record of epoch {epoch} behind one of epoch {before}")]
    AppendedOlderEpoch { broker: BrokerId, epoch: LeaderEpoch, before: LeaderEpoch },
    #[error("broker-{broker} went from leader epoch {before} to {epoch}")]
    LearntOlderEpoch { broker: BrokerId, epoch: LeaderEpoch, before: LeaderEpoch },
    #[error("both broker-{other} and broker-{broker} became leader in epoch {epoch}")]
    TwoLeaders { broker: BrokerId, other: BrokerId, epoch: LeaderEpoch },
    #[error("broker-{broker}, leader in epoch {epoch}, lacks committed records in [{from}, {end})")]
    LeaderLacks { broker: BrokerId, epoch: LeaderEpoch, from: Offset, end: Offset },
    #[error(
        "broker-{broker} leads and lowered its high watermark from {before} to {high_watermark}"
    )]
    LoweredHighWatermark { broker: BrokerId, before: Offset, high_watermark: Offset },
    #[error(
        "broker-{broker} holds another record than the committed one at offset {offset}, below its \
         high watermark {high_watermark}"
    )]
    Diverged { broker: BrokerId, offset: Offset, high_watermark: Offset },
    #[error("high watermark {high_watermark} at broker-{leader}, but in-sync replica {member}")]
    CommittedWithout { leader: BrokerId, high_watermark: Offset, member: Weakness },
    #[error("high watermark {high_watermark} at broker-{leader}, but eligible replica {member}")]
    EligibleWithout { leader: BrokerId, high_watermark: Offset, member: Weakness },
    #[error("committed up to {high_watermark}, but new in-sync replica {member}")]
    JoinedWithout { high_watermark: Offset, member: Weakness },
    #[error(
        "broker-{broker} advanced its high watermark with {in_sync} replicas in sync, {required} \
         are required"
    )]
    CommittedUnderMinIsr { broker: BrokerId, in_sync: usize, required: usize },
    #[error("broker {member} is in the controller's ISR {:?}, but leader broker {leader} does not \
         count it", ids(.isr))]
    NotCounted { member: BrokerId, isr: Vec<BrokerId>, leader: BrokerId },
    #[error(
        "broker-{broker} acknowledged {first} to {last} (acks=all), in-sync replica \
         broker-{member} lacks it"
    )]
    AcknowledgedWithout { broker: BrokerId, first: Offset, last: Offset, member: BrokerId },
    #[error("broker-{broker} served records below {to}, its high watermark is {high_watermark}")]
    ServedUncommitted { broker: BrokerId, to: Offset, high_watermark: Offset },
    #[error("broker-{broker}, the leader, says that {end} is the end; it was at {before} before")]
    EndWentBack { broker: BrokerId, end: Offset, before: Offset },
    #[error(
        "broker-{broker} sent a consumer to broker {replica}, which is not in its ISR {:?}",
        ids(.isr)
    )]
    ReferredOutsideIsr { broker: BrokerId, replica: BrokerId, isr: Vec<BrokerId> },
    #[error("broker-{broker} had records for a follower, and let its fetch wait until the timeout")]
    FetchNotWoken { broker: BrokerId },
    #[error("broker-{broker} wants to shrink its ISR, but all members were caught up {ms} ms ago")]
    ShrunkEarly { broker: BrokerId, ms: u64 },
    #[error(
        "broker {follower} has been behind for {seconds} s, at {log_end}, and is still in the ISR"
    )]
    Laggard { follower: BrokerId, seconds: u64, log_end: Offset },
    #[error("broker-{broker} has truncated its log {times} times under the same leader")]
    EndlessTruncation { broker: BrokerId, times: u32 },

    // Disks and compaction.
    #[error("broker-{broker} skipped recovery, but its process had not shut down")]
    SkippedRecovery { broker: BrokerId },
    #[error("broker-{broker} shut down with log start {before} and came back with {log_start}")]
    LogStartWentBack { broker: BrokerId, before: Offset, log_start: Offset },
    #[error(
        "broker-{broker} acknowledged with {records} records not flushed, and \
         flush.messages={flush_messages}"
    )]
    Unflushed { broker: BrokerId, records: u64, flush_messages: u64 },
    #[error("broker-{broker} holds a batch at offset {offset} whose CRC is wrong")]
    CorruptCopy { broker: BrokerId, offset: Offset },
    #[error("broker-{broker} compacted up to {to}, its high watermark is {high_watermark}")]
    CompactedUncommitted { broker: BrokerId, to: Offset, high_watermark: Offset },
    #[error("compaction on broker-{broker} left a batch at {offset} that was not there")]
    InventedBatch { broker: BrokerId, offset: Offset },
    #[error(
        "compaction on broker-{broker} took out the tombstone at offset {offset} less than \
         delete.retention.ms after the first that kept it"
    )]
    TombstoneTooEarly { broker: BrokerId, offset: Offset },

    // The controller and its quorum.
    #[error("the controller's leader epoch went from {before} to {epoch}")]
    LeaderEpochWentBack { before: LeaderEpoch, epoch: LeaderEpoch },
    #[error("the controller's partition epoch went from {before} to {epoch}")]
    PartitionEpochWentBack { before: PartitionEpoch, epoch: PartitionEpoch },
    #[error("the controller's epoch of broker {broker} went from {before} to {epoch}")]
    BrokerEpochWentBack { broker: BrokerId, before: BrokerEpoch, epoch: BrokerEpoch },
    #[error("broker {broker} has been dead for {seconds} s and is not fenced")]
    NotFenced { broker: BrokerId, seconds: u64 },
    #[error("broker {broker} is still eligible to lead after an unclean shutdown")]
    UncleanInElr { broker: BrokerId },
    #[error("broker {broker} leads although it is fenced")]
    FencedLeader { broker: BrokerId },
    #[error("broker {broker} is in the ISR {:?} although it is fenced", ids(.isr))]
    FencedInIsr { broker: BrokerId, isr: Vec<BrokerId> },
    #[error("{other} and {controller} were both elected in epoch {epoch}")]
    TwoControllers { controller: Name, other: Name, epoch: LeaderEpoch },
    #[error("{controller} stayed active beside its successor for {ms} ms")]
    NotResigned { controller: Name, ms: u64 },
    #[error("{controller} was elected with log end {log_end}, and {committed} was committed")]
    ElectedWithout { controller: Name, log_end: Offset, committed: Offset },
    #[error(
        "the snapshots of {other} and {controller} differ, and both say what the metadata was \
         before offset {end}"
    )]
    SnapshotsDiffer { controller: Name, other: Name, end: Offset },
    #[error("{controller} has a snapshot up to {end}, which was not committed in epoch {epoch}")]
    SnapshotUncommitted { controller: Name, end: Offset, epoch: LeaderEpoch },
    #[error(
        "{controller} committed a record of epoch {epoch} at offset {offset}, where one of epoch \
         {before} was"
    )]
    MetadataOverwritten {
        controller: Name,
        offset: Offset,
        epoch: LeaderEpoch,
        before: LeaderEpoch,
    },
    #[error("{controller} committed offset {offset}, which {holders} controllers have on disk")]
    CommittedByMinority { controller: Name, offset: Offset, holders: usize },

    // Single decisions. The rule's file has the kinds of each.
    #[error("{controller} {wrong}")]
    QuorumElection { controller: Name, wrong: quorum_election::Wrong },
    #[error("{controller} {wrong}")]
    QuorumLog { controller: Name, wrong: quorum_log::Wrong },
    #[error("broker {broker} {wrong}")]
    BrokerChange { broker: BrokerId, wrong: broker_change::Wrong },
    #[error("{wrong}")]
    PartitionChange { wrong: partition_change::Wrong },
    #[error("{consumer} {wrong}")]
    ConsumerPosition { consumer: Name, wrong: consumer_position::Wrong },
    #[error("{client} stopped with the fatal error {}", ErrorName::of(*.error))]
    FatalError { client: Name, error: i16 },

    // Producers and transactions.
    #[error(
        "{} at offset {offset} are of records that were sent before those of the sequences before \
         them",
        describe(.batch)
    )]
    SequencesReordered { batch: Sequences, offset: Offset },
    #[error(
        "{} at offset {offset} follow on {} in epoch {}",
        describe(.batch),
        .before.last,
        .before.producer_epoch
    )]
    SequenceGap { batch: Sequences, offset: Offset, before: Sequences },
    #[error("broker-{broker} refused a batch as out of sequence that it has at offset {offset}")]
    RefusedKnownBatch { broker: BrokerId, offset: Offset },
    #[error("a producer has sent a batch {times} times that is out of sequence")]
    SequenceStuck { producer: Option<Name>, crc: u32, times: u32 },
    #[error("{producer} gave {records} records up after {ms} ms with {error}")]
    SequenceRefused { producer: Name, records: usize, ms: u64, error: String },
    #[error("{producer} sent a record of {key} there, and earlier ones to partition {before}")]
    KeyMoved { producer: Name, key: String, before: i32 },
    #[error("broker-{broker} forgot producer {producer_id} {:.1} s after its last transaction had \
        ended", *.ms as f64 / 1e3)]
    ProducerForgotten { broker: BrokerId, producer_id: i64, ms: u64 },
    #[error(
        "a transaction of {transactional_id} was aborted before transaction.timeout.ms was over"
    )]
    TimedOutEarly { transactional_id: String },
    #[error("a request of {client} timed out after {ms} ms, long before its request.timeout.ms")]
    SendTimedOutEarly { client: Name, ms: u64 },
    #[error(
        "{transactional_id} continued in epoch {epoch}, after its coordinator had aborted a \
         transaction of that epoch"
    )]
    NotBumped { transactional_id: String, epoch: i16 },
    #[error(
        "the coordinator of {transactional_id} stopped waiting for a marker that is not committed"
    )]
    MarkerNotAwaited { transactional_id: String },
    #[error("a decided transaction of {transactional_id} waited {seconds} s for its marker")]
    MarkerLate { transactional_id: String, seconds: u64 },
    #[error("{producer} still waits for its transaction coordinator after everything was healed")]
    ProducerBlocked { producer: Name },

    // Consumers and their groups.
    #[error("the coordinator on broker-{broker} did not wait for a member's SyncGroup any more")]
    UnawaitedSync { broker: BrokerId },
    #[error("the coordinator on broker-{broker} told a member to join that was joining")]
    RefusedJoin { broker: BrokerId },
    #[error(
        "the coordinator on broker-{broker} ended the session of a member that sent heartbeats"
    )]
    SessionEndedEarly { broker: BrokerId },
    #[error(
        "the coordinator on broker-{broker} forgot the commit of {committed} by group {group} \
         while it rebalanced"
    )]
    ExpiredInRebalance { broker: BrokerId, group: String, committed: Offset },
    #[error(
        "the coordinator accepted offsets from generation {generation}, while the group was in \
         generation {current}"
    )]
    StaleCommit { generation: i32, current: i32 },
    #[error("{member} begins at {offset} where group {group} had committed {committed}")]
    Rewound { group: String, member: String, offset: Offset, committed: i64 },
    #[error(
        "{member} begins at {offset}, because {former} of {group} polled up to {polled} and handed \
         the partition over without a commit"
    )]
    HandoverRepeat { group: Name, member: Name, offset: Offset, former: Name, polled: Offset },
    #[error(
        "{} and {} own it, both in generation {generation} of {group}",
        .members[0],
        .members[1]
    )]
    OwnedTwice { group: String, members: [String; 2], generation: i32 },
    #[error("nobody in group {group} owned it for {seconds} s, longer than a rebalance takes")]
    UnownedTooLong { group: String, seconds: u64 },
    #[error(
        "group {group} has committed {committed}, but nobody processed {}",
        records_from(*.records, *.offset)
    )]
    Skipped { group: String, committed: i64, records: usize, offset: Offset },
    #[error(
        "group {group} has the members [{}], and the partition has {} owners",
        members.join(", "),
        owners.len()
    )]
    Unsettled { group: String, members: Vec<String>, owners: Vec<String> },
    #[error("group {group} stays at offset {position}, and the log ends at {end}")]
    GroupBehind { group: String, position: Offset, end: Offset },
    #[error("{consumer} stays at {position}")]
    ConsumerBehind { consumer: Name, position: Offset },

    // Share groups.
    #[error("share group {group} got offset {offset} while another lock on it held")]
    LockedTwice { group: Name, offset: Offset },
    #[error("share group {group} got offset {offset} again after it had accepted it")]
    Redelivered { group: Name, offset: Offset },
    #[error(
        "share group {group} got offset {offset} in delivery {count} of at most {limit}, after \
         delivery {before}"
    )]
    DeliveryCount { group: Name, offset: Offset, count: i16, before: i16, limit: i16 },
    #[error("a member of share group {group} changed offset {offset} without holding its lock")]
    NotHolder { group: Name, offset: Offset },
    #[error(
        "the leader of epoch {epoch} stored state of share group {group} after that of epoch \
         {successor} had read it"
    )]
    DeposedStored { group: Name, epoch: LeaderEpoch, successor: LeaderEpoch },
    #[error(
        "share group {group} had stored the start offset {before}, and a leader loaded {}",
        .start.map_or("none".to_owned(), |start| start.to_string())
    )]
    ShareStartWentBack { group: Name, start: Option<Offset>, before: Offset },
    #[error("a leader loaded share group {group} without the stored state of offset {offset}")]
    ShareStateLost { group: Name, offset: Offset },
    #[error("share group {group} passed offset {offset} without a reason ({records} in all)")]
    SharePassed { group: Name, offset: Offset, records: usize },
    #[error("share group {group} got offset {offset} of an aborted transaction ({records} in all)")]
    ShareAborted { group: Name, offset: Offset, records: usize },
    #[error("share group {group} never finished offset {offset}")]
    ShareBehind { group: Name, offset: Offset },
    #[error("{member} got no result for its acknowledgement of offset {offset}")]
    NoResult { member: Name, offset: Offset },

    // A mirror. `offset` is on the source, and `to` on the target.
    #[error("the mirror copied offset {offset} after offset {last}")]
    CopiedOutOfOrder { offset: i64, last: i64 },
    #[error("the mirror copied offset {offset}, and has left out offset {left_out}")]
    NotCopied { offset: i64, left_out: i64 },
    #[error(
        "the mirror translated offset {offset} of group {group} to {to}, which is past the copy of \
         {passed}"
    )]
    TranslatedAhead { group: Name, offset: i64, to: i64, passed: i64 },
    #[error(
        "the mirror translated offset {offset} of group {group} to {to}, and its copies end at \
         {end}"
    )]
    TranslatedBeyondEnd { group: Name, offset: i64, to: i64, end: i64 },
    #[error(
        "the mirror did not translate offset {offset} of group {group}, although it had read a \
         sync of {sync}"
    )]
    NotTranslated { group: Name, offset: i64, sync: i64 },
    #[error("the target has a second committed copy of offset {offset} at {to}")]
    CopiedTwice { offset: i64, to: i64 },
    #[error("the target broke {}: {violation}", .violation.rule())]
    OnTarget { violation: Box<ViolationKind> },
    #[error("the clients of the target saw {anomaly}: {case}")]
    SeenOnTarget { anomaly: &'static str, case: String },
    #[error(
        "the target acknowledged a copy of offset {offset} at {to}, and its final read lacks that \
         record"
    )]
    CopyNotHeld { offset: i64, to: i64 },
    #[error(
        "the mirror committed offset {to} for group {group} on the target, which is none of its \
         translations"
    )]
    SyncedUntranslated { group: Name, to: i64 },

    // A calm run. Its steps count from 1.
    #[error("{seen}. That was in step {step} ({change}), and Kafka promises that {promise}")]
    BrokenPromise { step: usize, change: String, promise: Promise, seen: String },

    // After all faults have ended.
    #[error("no leader; the in-sync replicas are {:?}", ids(.isr))]
    Leaderless { isr: Vec<BrokerId> },
    #[error(
        "leader {leader} in epoch {epoch}, in-sync replicas {:?} of {:?}, {uncommitted} records \
         above the high watermark",
        ids(.isr), ids(.replicas)
    )]
    NotInSync {
        leader: BrokerId,
        epoch: LeaderEpoch,
        isr: Vec<BrokerId>,
        replicas: Vec<BrokerId>,
        uncommitted: i64,
    },
    #[error("the metadata logs still end at different offsets: {}", ends(.log_ends))]
    ControllersBehind { log_ends: Vec<(Name, Offset)> },
    #[error("after everything was healed, a reader did not reach its end in {seconds} s")]
    Unreadable { seconds: u64 },
    #[error(
        "in a test that began when the run ended, a new client with default settings could not \
         {task} in {seconds} s"
    )]
    ProbeFailed { task: &'static str, seconds: u64 },
}

/// The reason a member of the ISR must not be elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(untagged)]
pub enum Weakness {
    #[error("broker-{broker} ends at {log_end}")]
    Short { broker: BrokerId, log_end: Offset },
    #[error("broker-{broker} holds another record at offset {offset}")]
    Diverged { broker: BrokerId, offset: Offset },
}

impl ViolationKind {
    /// The rule that is broken.
    pub fn rule(&self) -> Rule {
        use ViolationKind::*;
        match self {
            AppendedOlderEpoch { .. } | LearntOlderEpoch { .. } | LeaderEpochWentBack { .. } => {
                Rule::LeaderEpochWentBack
            }
            TwoLeaders { .. } | TwoControllers { .. } => Rule::OneLeaderPerEpoch,
            LeaderLacks { .. } => Rule::LeaderCompleteness,
            LoweredHighWatermark { .. } => Rule::HighWatermarkWentBack,
            Diverged { .. } | InventedBatch { .. } => Rule::LogMatching,
            CommittedWithout { member, .. }
            | EligibleWithout { member, .. }
            | JoinedWithout { member, .. } => match member {
                Weakness::Short { .. } => Rule::CandidateCompleteness,
                Weakness::Diverged { .. } => Rule::StrongIsr,
            },
            CommittedUnderMinIsr { .. } => Rule::CommittedUnderMinIsr,
            NotCounted { .. } => Rule::QuorumSuperset,
            AcknowledgedWithout { .. } => Rule::AcknowledgedIncomplete,
            ServedUncommitted { .. } => Rule::ServedUncommitted,
            EndWentBack { .. } => Rule::LatestOffsetWentBack,
            ReferredOutsideIsr { .. } => Rule::ReferredOutsideIsr,
            FetchNotWoken { .. } => Rule::FetchNotWoken,
            ShrunkEarly { .. } => Rule::IsrShrunkEarly,
            Laggard { .. } => Rule::LaggardInIsr,
            EndlessTruncation { .. } => Rule::EndlessTruncation,

            SkippedRecovery { .. } => Rule::FalseCleanStart,
            LogStartWentBack { .. } => Rule::LogStartWentBack,
            Unflushed { .. } => Rule::Unflushed,
            CorruptCopy { .. } => Rule::CorruptCopy,
            CompactedUncommitted { .. } => Rule::CompactedUncommitted,
            TombstoneTooEarly { .. } => Rule::TombstoneTooEarly,

            PartitionEpochWentBack { .. } => Rule::PartitionEpochWentBack,
            BrokerEpochWentBack { .. } => Rule::BrokerEpochWentBack,
            NotFenced { .. } => Rule::NotFenced,
            UncleanInElr { .. } => Rule::UncleanInElr,
            FencedLeader { .. } => Rule::FencedLeader,
            FencedInIsr { .. } => Rule::FencedInIsr,
            NotResigned { .. } => Rule::NotResigned,
            ElectedWithout { .. }
            | SnapshotsDiffer { .. }
            | SnapshotUncommitted { .. }
            | MetadataOverwritten { .. } => Rule::MetadataLost,
            CommittedByMinority { .. } => Rule::MetadataMinority,

            QuorumElection { .. } => Rule::QuorumElection,
            QuorumLog { .. } => Rule::QuorumLog,
            BrokerChange { .. } => Rule::BrokerChange,
            PartitionChange { .. } => Rule::PartitionChange,
            ConsumerPosition { .. } => Rule::ConsumerPosition,
            FatalError { .. } => Rule::UndueError,

            SequencesReordered { .. } => Rule::SequenceOrder,
            SequenceGap { .. } | RefusedKnownBatch { .. } => Rule::ProducerSequence,
            SequenceStuck { .. } => Rule::SequenceStuck,
            SequenceRefused { .. } => Rule::SequenceRefused,
            KeyMoved { .. } => Rule::KeyMoved,
            ProducerForgotten { .. } => Rule::ProducerForgotten,
            TimedOutEarly { .. } | SendTimedOutEarly { .. } => Rule::TimedOutEarly,
            NotBumped { .. } => Rule::NotBumped,
            MarkerNotAwaited { .. } => Rule::MarkerNotAwaited,
            MarkerLate { .. } | ProducerBlocked { .. } => Rule::StuckTransaction,

            UnawaitedSync { .. } => Rule::UnawaitedSync,
            RefusedJoin { .. } => Rule::RefusedJoin,
            SessionEndedEarly { .. } => Rule::SessionEndedEarly,
            ExpiredInRebalance { .. } => Rule::ExpiredInRebalance,
            StaleCommit { .. } => Rule::StaleCommit,
            HandoverRepeat { .. } => Rule::HandoverRepeat,
            Rewound { .. } => Rule::OffsetRewind,
            OwnedTwice { .. } => Rule::OwnedTwice,
            UnownedTooLong { .. } => Rule::UnownedTooLong,
            Skipped { .. } => Rule::SkippedRecord,
            Unsettled { .. } => Rule::StuckGroup,
            GroupBehind { .. } | ConsumerBehind { .. } => Rule::StuckConsumer,

            LockedTwice { .. } => Rule::ShareLockedTwice,
            Redelivered { .. } => Rule::ShareRedelivered,
            DeliveryCount { .. } => Rule::ShareDeliveryCount,
            NotHolder { .. } | DeposedStored { .. } => Rule::ShareStaleAcknowledgement,
            ShareStartWentBack { .. } => Rule::ShareStartWentBack,
            ShareStateLost { .. } => Rule::ShareStateLost,
            SharePassed { .. } => Rule::ShareSkipped,
            ShareAborted { .. } => Rule::ShareAbortedRead,
            ShareBehind { .. } | NoResult { .. } => Rule::StuckShareGroup,

            Leaderless { .. }
            | NotInSync { .. }
            | ControllersBehind { .. }
            | ProbeFailed { .. } => Rule::Liveness,
            Unreadable { .. } => Rule::Unreadable,
            BrokenPromise { .. } => Rule::BrokenPromise,

            CopiedOutOfOrder { .. } | NotCopied { .. } | CopyNotHeld { .. } => Rule::MirrorOrder,
            TranslatedAhead { .. } | SyncedUntranslated { .. } => Rule::MirrorOffsetAhead,
            TranslatedBeyondEnd { .. } => Rule::MirrorOffsetBeyondEnd,
            NotTranslated { .. } => Rule::MirrorUntranslated,
            CopiedTwice { .. } => Rule::MirrorExactlyOnce,
            OnTarget { .. } | SeenOnTarget { .. } => Rule::MirrorTarget,
        }
    }

    /// The offset of the affected record, or the offset at which a member began to read.
    pub fn offset(&self) -> Option<Offset> {
        match self {
            ViolationKind::CorruptCopy { offset, .. }
            | ViolationKind::HandoverRepeat { offset, .. }
            | ViolationKind::Rewound { offset, .. }
            | ViolationKind::Skipped { offset, .. } => Some(*offset),
            _ => None,
        }
    }

    /// The affected consumer group.
    pub fn group(&self) -> Option<&str> {
        use ViolationKind::*;
        match self {
            HandoverRepeat { group, .. } => Some(group),
            Rewound { group, .. } | OwnedTwice { group, .. } | UnownedTooLong { group, .. } => {
                Some(group)
            }
            Skipped { group, .. } | Unsettled { group, .. } | GroupBehind { group, .. } => {
                Some(group)
            }
            _ => None,
        }
    }
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

fn ends(log_ends: &[(Name, Offset)]) -> String {
    log_ends.iter().map(|(machine, end)| format!("{machine} {end}")).join(", ")
}

fn describe(Sequences { producer_id, producer_epoch, first, last }: &Sequences) -> String {
    format!("sequences {first} to {last} in epoch {producer_epoch} of producer {producer_id}")
}

fn records_from(records: usize, first: Offset) -> String {
    match records {
        1 => format!("the record at offset {first}"),
        _ => format!("{records} earlier records, the first at offset {first}"),
    }
}
