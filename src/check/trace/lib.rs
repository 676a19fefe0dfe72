//! The record of a run, as plain data: the trace of all events ([`TraceEvent`]), the clients'
//! [`history`] and the [`outcome`]. [`Replica`] replays a trace to find what one replica held.
//!
//! This crate must not know scenarios, or what Kafka guarantees. Begin reading at `history/mod.rs`.
//!
//! For example, one record that a producer writes to `orders-0` leaves these entries:
//!
//! 1. The send adds a [`TraceKind::Sent`] to the [`Trace`], and an invocation to the
//!    [`history::History`].
//! 2. [`TraceKind::BatchSent`] names the CRC of the batch that carries the record.
//! 3. Each broker reports its append as a [`TraceKind::Observed`]. The history has no entry for
//!    that, because no client can see it.
//! 4. The acknowledgement adds a [`TraceKind::Acked`], and a completion with the record's offset.
//!    If the send fails instead, both have an [`OperationError`].
//!
//! [`Line`] prints an event for people, and [`saved_line`] as JSON.
//!
//! The runner writes these types. The checker, the reports and the fuzzer read them. This crate
//! states facts only, and `faultline-checker` decides whether they are allowed. Digests hash trace
//! events with `derive(Hash)`, so reordering their variants or fields changes every digest.

mod command;
mod error;
mod events;
pub mod history;
pub mod log;
mod mirror;
pub mod outcome;
mod replica;
mod text;

pub use command::{Checked, CommandEvent, ProgramResult, Unchecked};
pub use error::{ClientError, CommitError, OperationError};
pub use events::{DIGESTED_EVENTS, Trace};
pub use faultline_protocol::machine_of;
use faultline_protocol::observe::{
    DeliveryEnd, LogEvent, Observation, ReplicaEvent, ResponseEvent, ShareStep,
};
pub use faultline_protocol::reasons::{Awaited, DecisionReason, Handling};
use faultline_protocol::{BrokerId, Placement, ResetReason};
use faultline_world::Time;
use faultline_world::name::Name;
pub use mirror::MirrorEvent;
pub use replica::{Gone, Replica, at_base, covering, range};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
pub use text::{Line, What, saved_line, saved_name, seconds};

/// The machine name on the test's own events: faults and phases.
pub const SUPERVISOR: &str = "lab";

/// One entry of the trace.
#[derive(Clone, Debug, Hash, PartialEq, Serialize, Deserialize)]
pub struct TraceEvent {
    #[serde(rename = "ns")]
    pub at: Time,
    /// Machine: `broker-1`, `controller`, `producer-1`, or `lab` for the nemesis.
    pub machine: Name,
    pub what: TraceKind,
    /// The cause, where the code that reports the event knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub because: Option<Because>,
}

/// The recorded cause of an event.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Because {
    /// A fault of the schedule, by its index from 0. A stop, a start, a failure to process and a
    /// reset of offsets name their fault.
    Fault(u32),
    /// An earlier event, by its number from 0. A change of a partition names its decision, and a
    /// truncation the change that began its epoch. A processing names the move of the position from
    /// which its record was delivered, or its reception by a share consumer. The end of an
    /// application names the error that it threw.
    Event(u32),
}

/// The content of a [`TraceEvent`].
#[derive(Clone, Debug, Hash, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TraceKind {
    Observed(Observation),
    /// A client's view of one record: value number `value` of producer `machine`.
    Sent {
        partition: Name,
        value: u64,
    },
    Acked {
        partition: Name,
        value: u64,
        offset: Option<i64>,
    },
    Failed {
        partition: Name,
        value: u64,
        error: OperationError,
    },
    Unknown {
        partition: Name,
        value: u64,
        error: OperationError,
    },
    /// A producer sent a batch with `values` to `broker`. `attempt` counts from 1. The CRC
    /// identifies the batch, because every attempt sends the same bytes. A `restated` batch has the
    /// same records but a new CRC, because its idempotent producer has bumped its epoch since the
    /// last attempt.
    BatchSent {
        partition: Name,
        crc: u32,
        values: SmallVec<u64, 2>,
        attempt: u32,
        broker: BrokerId,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        restated: bool,
    },
    /// An attempt failed, and the producer will retry. It splits the batch first if the batch was
    /// too large.
    BatchRetried {
        partition: Name,
        crc: u32,
        attempt: u32,
        error: OperationError,
    },
    /// A consumer moved its position on its own.
    PositionReset {
        partition: Name,
        from: i64,
        to: i64,
        reason: ResetReason,
    },
    /// An application has finished processing a record: a group's member, or a user's program that
    /// has printed a line about it. On a mirror's target, the partition has its cluster's name in
    /// front.
    Processed {
        partition: Name,
        offset: i64,
        /// `null` for a record without a value, and for a program's record while equal ones await
        /// their acknowledgements.
        value: Option<u64>,
    },
    /// When the run ended, the application of a group's member still had to process these offsets.
    Unfinished {
        partition: Name,
        from: i64,
        to: i64,
    },
    /// A member's commit was acknowledged: the group continues from there.
    Committed {
        partition: Name,
        offset: i64,
    },
    /// The application of a producer with this transactional id began a transaction, or asked to
    /// end it.
    Transaction {
        id: Name,
        call: TransactionCall,
    },
    /// A consumer hit an error from which it cannot recover.
    ReadFailed {
        /// `None` for an error of its group.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<Name>,
        /// The message for people, which nothing decides on.
        error: String,
        /// It has no valid position, and `auto.offset.reset=none` forbids a reset.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        lacks_position: bool,
        /// The records themselves are damaged.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_corrupt: bool,
    },
    /// From here on the client's operations are those of this process of the history.
    Process {
        process: i64,
    },
    /// A member of a group has joined a generation (with KIP-848: an epoch).
    Joined {
        generation: i32,
    },
    /// The invariant checker found that the previous event broke an invariant.
    Violated {
        name: String,
        partition: String,
        detail: String,
    },
    /// The nemesis began or ended fault `index` (0-based) of the schedule.
    FaultStarted {
        index: usize,
        targets: Vec<String>,
    },
    FaultEnded {
        index: usize,
        targets: Vec<String>,
    },
    /// Fault `index` (0-based) of the schedule affected one message. A rejected request is an event
    /// of its client.
    FaultHit {
        index: usize,
        detail: String,
        from: Name,
        to: Name,
    },
    /// A machine's process started (recovery follows) or stopped.
    Started,
    Stopped {
        power_lost: bool,
    },
    /// The phases of a run.
    Phase(Phase),
    /// A member of a group did something that decides when its records are processed.
    Member(MemberEvent),
    /// The application calls `send()` again for a record whose send has ended with an error.
    Resent {
        partition: Name,
        value: u64,
    },
    Command(CommandEvent),
    /// An application wants to send, and its record has not reached a partition's queue.
    Send(SendEvent),
    /// An administrator has learned that the coordinator has stored this offset for a group.
    OffsetReset {
        group: Name,
        partition: Name,
        offset: i64,
    },
    /// The active controller has decided to change partitions, for a reason that concerns `broker`.
    /// The changes name this event when they are committed.
    Decided {
        reason: DecisionReason,
        broker: Option<BrokerId>,
    },
    /// A client has waited for one thing from `since` until now. Short waits of its routine are
    /// left out.
    Waited {
        /// `None` if the whole client has waited.
        partition: Option<Name>,
        since: Time,
        awaited: Awaited,
        broker: Option<BrokerId>,
        error: Option<OperationError>,
    },
    Mirror(MirrorEvent),
    /// At the end, an administrator has learned that a share group has finished the records below
    /// this offset.
    Described {
        group: Name,
        partition: Name,
        offset: i64,
    },
    /// The final read has found the dead letter that a share group has for this record.
    DeadLetter {
        group: Name,
        partition: Name,
        offset: i64,
    },
}

impl TraceKind {
    /// The partition that the event is about.
    pub fn partition(&self) -> Option<Name> {
        match self {
            TraceKind::Observed(observation) => {
                observation.partition().map(|partition| partition.name)
            }
            TraceKind::Sent { partition, .. }
            | TraceKind::Acked { partition, .. }
            | TraceKind::Failed { partition, .. }
            | TraceKind::Unknown { partition, .. }
            | TraceKind::BatchSent { partition, .. }
            | TraceKind::BatchRetried { partition, .. }
            | TraceKind::PositionReset { partition, .. }
            | TraceKind::Processed { partition, .. }
            | TraceKind::Unfinished { partition, .. }
            | TraceKind::OffsetReset { partition, .. }
            | TraceKind::Described { partition, .. }
            | TraceKind::DeadLetter { partition, .. }
            | TraceKind::Resent { partition, .. }
            | TraceKind::Member(
                MemberEvent::Placed { partition, .. }
                | MemberEvent::Received { partition, .. }
                | MemberEvent::ProcessingFailed { partition, .. },
            )
            | TraceKind::Committed { partition, .. } => Some(*partition),
            TraceKind::ReadFailed { partition, .. } => *partition,
            _ => None,
        }
    }

    /// Whether it is a usual step of a record or a batch. The number of such events grows with the
    /// load.
    pub fn is_routine(&self) -> bool {
        use TraceKind::{Acked, BatchSent, Committed, Observed, Processed, Sent, Unknown};
        match self {
            Observed(Observation::Log(_, event)) => {
                matches!(event, LogEvent::Appended { .. } | LogEvent::Flushed { .. })
            }
            Observed(Observation::Replica(_, event)) => {
                matches!(event, ReplicaEvent::HighWatermark { .. })
            }
            Observed(Observation::Response(_, event)) => {
                matches!(event, ResponseEvent::Acknowledged { .. } | ResponseEvent::Served { .. })
            }
            Observed(Observation::Share(_, event)) => matches!(
                event.step,
                ShareStep::Acquired { .. }
                    | ShareStep::Changed { by: DeliveryEnd::Acknowledged, .. }
                    | ShareStep::Stored { error_code: None, .. }
            ),
            TraceKind::Member(MemberEvent::Received { .. }) => true,
            Unknown { error, .. } => *error == OperationError::NotAwaited,
            _ => matches!(
                self,
                Sent { .. } | BatchSent { .. } | Acked { .. } | Processed { .. } | Committed { .. }
            ),
        }
    }
}

/// What happens to a send before its [`TraceKind::Sent`]. A send that gets its partition at once
/// has no such event.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SendEvent {
    /// The application has called `send()`, and the producer has not chosen a partition.
    AwaitsPartition { topic: Name, value: u64 },
    /// That send has ended without a partition. Unless the application sends the record again, a
    /// `Sent` and its outcome follow at once, because the history needs some partition for every
    /// record.
    GotNoPartition { value: u64, is_resent: bool },
    /// A record is due, and the application cannot call `send()`. It awaits a transaction or its
    /// own restart.
    Blocked { topic: Name },
    /// That wait is over, because the application sends again or has ended.
    Unblocked,
    /// A member no longer has the partitions whose output it has failed to write, so it does not
    /// wait to write that again.
    Withdrawn,
    /// The next record was due earlier, while the application was blocked.
    Overdue { value: u64, due: Time },
    /// The application has restarted at its stored position, which is the value `from`. It had
    /// already sent the values below `reached`, and sends those from `from` on again. The cause is
    /// the [`TraceKind::Process`] of the restart.
    Resumed { from: u64, reached: u64 },
}

/// A step of a group's member. The member starts with a [`TraceKind::Process`].
#[derive(Clone, Debug, Hash, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberEvent {
    /// The member's search for its coordinator has begun to fail. There is no error if no broker
    /// responded.
    NoCoordinator {
        error: Option<OperationError>,
    },
    /// The member has found its coordinator after a failure, or has found another one.
    Coordinator {
        broker: BrokerId,
    },
    /// The member owns these partitions from now on.
    Owns {
        partitions: Vec<Name>,
    },
    /// The member has set its position. A reset of an invalid position is a
    /// [`TraceKind::PositionReset`] instead.
    Placed {
        partition: Name,
        offset: i64,
        by: Placement,
    },
    /// The member leaves its group, because its application has not polled within
    /// `max.poll.interval.ms`.
    PollOverdue,
    /// A commit has taken over a second. It is about to end, with or without an error, or it is
    /// still pending when its member or the run ends.
    CommitDelayed {
        since: Time,
    },
    CommitFailed {
        error: OperationError,
    },
    /// The application paused these partitions. It resumes all with an empty list.
    Paused {
        partitions: Vec<Name>,
    },
    /// The application could not process this record. `attempt` counts from 1.
    ProcessingFailed {
        partition: Name,
        offset: i64,
        attempt: u32,
        then: Handling,
    },
    /// The application has ended, and owns no partition any more. It has not left its group unless
    /// it `closed` its consumer.
    Ended {
        closed: bool,
        restarts: bool,
    },
    /// A poll has given a record to a member of a share group. `delivery` counts from 1.
    Received {
        partition: Name,
        offset: i64,
        value: Option<u64>,
        delivery: u32,
    },
    /// The acknowledgements of some records have failed.
    NotAcknowledged {
        error: OperationError,
    },
}

/// An application's call of `KafkaProducer.beginTransaction`, `commitTransaction` or
/// `abortTransaction`.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TransactionCall {
    Begin,
    /// `sendOffsetsToTransaction`, which blocks until the group has the offsets.
    SendOffsets,
    Commit,
    /// All records are acknowledged, and the request to commit is on its way.
    CommitSent,
    Abort,
}

/// A phase of a run. The phases follow each other in this order.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Topics exist, workloads begin: time zero of the scenario's clock.
    Workload,
    /// Faults stopped, everything healed and restarted.
    Healed,
    /// The final full read began.
    FinalRead,
    Done,
}

/// The plain name of a machine or a partition of a mirror's target, such as `west/consumer-1`.
/// Returns `None` for those of the source.
pub fn on_target(name: &str) -> Option<&str> {
    Some(name.split_once('/')?.1)
}

/// Parses the broker id from a machine name such as `broker-1`.
pub fn broker_of(machine: &str) -> Option<BrokerId> {
    machine.strip_prefix("broker-")?.parse().ok().map(BrokerId)
}

/// Whether the machine is a controller: `controller`, or `controller-2` if there are several.
pub fn is_controller(machine: &str) -> bool {
    machine.starts_with("controller")
}
