//! What happened in a run, event by event: what the processes observed ([`faultline_protocol::observe`]), what clients did, what the
//! faults did; and what each replica held when ([`Replica`]).
//!
//! Facts only: whether something may happen is for [`faultline_judge`].

pub mod breach;
pub mod history;
pub mod outcome;
mod text;
mod timeline;

pub use faultline_protocol::machine_of;
use faultline_protocol::observe::Observation;
use faultline_protocol::{BrokerId, ResetReason};
use faultline_world::Time;
use faultline_world::name::Name;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
pub use text::{DIGESTED_EVENTS, Line, digests, leading_up_to, reset_text, saved_line, seconds, write};

/// The machine of what the test itself does: faults and phases.
pub const SUPERVISOR: &str = "lab";
pub use timeline::{Gone, Replica, at_base, covering, range};

/// One entry of the trace.
#[derive(Clone, Debug, Hash, PartialEq, Serialize, Deserialize)]
pub struct TraceEvent {
    #[serde(rename = "ns")]
    pub at: Time,
    /// Machine: `broker-1`, `controller`, `producer-1`, or `lab` for the nemesis.
    pub machine: Name,
    pub what: TraceKind,
}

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
        error: String,
    },
    Unknown {
        partition: Name,
        value: u64,
        error: String,
    },
    /// A producer sent a batch that holds `values` to `broker`: its attempt number `attempt` (1-based). The CRC names
    /// the batch: every attempt sends the same bytes, and logs keep them. A `restated` batch is another one with the same
    /// records: its idempotent producer has begun a new epoch since the attempt before.
    BatchSent {
        partition: Name,
        crc: u32,
        values: SmallVec<[u64; 2]>,
        attempt: u32,
        broker: BrokerId,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        restated: bool,
    },
    /// An attempt ended with an error, and the producer will try again; with smaller batches, if it was too large.
    BatchRetried {
        partition: Name,
        crc: u32,
        attempt: u32,
        error: String,
    },
    /// A consumer moved its position on its own.
    PositionReset {
        partition: Name,
        from: i64,
        to: i64,
        reason: ResetReason,
    },
    /// The application of a group's member has done its work on a record.
    Processed {
        partition: Name,
        offset: i64,
        /// `null` for a record without one.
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
    /// The application of a producer with this transactional id began a transaction, or asked to end it.
    Transaction {
        id: Name,
        call: TransactionCall,
    },
    /// A consumer met an error that it cannot get past.
    ReadFailed {
        /// `None` for an error of its group.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<Name>,
        error: String,
    },
    /// From here on the client's operations are those of this process of the history.
    Process {
        process: i64,
    },
    /// A member of a group has joined a generation (with KIP-848: an epoch).
    Joined {
        generation: i32,
    },
    /// The omniscient observer saw an invariant broken by the event before.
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
    /// Fault `index` (0-based) of the schedule did something to one thing of many: a message.
    FaultHit {
        index: usize,
        detail: String,
    },
    /// A machine's process started (recovery follows) or stopped.
    Started,
    Stopped {
        power_lost: bool,
    },
    /// The phases of a run.
    Phase(Phase),
}

/// `KafkaProducer.beginTransaction`, `commitTransaction` and `abortTransaction`.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TransactionCall {
    Begin,
    Commit,
    /// All records are acknowledged, and the request to commit is on its way.
    CommitSent,
    Abort,
}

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

/// The id in `broker-1`.
pub fn broker_of(machine: &str) -> Option<BrokerId> {
    machine.strip_prefix("broker-")?.parse().ok().map(BrokerId)
}

/// `controller`, or `controller-2` if there are several.
pub fn is_controller(machine: &str) -> bool {
    machine.starts_with("controller")
}
