//! The reasons that processes give for their decisions and their waits. Traces and explanations
//! both name them.

use serde::{Deserialize, Serialize};

/// The reason for a decision of the controller.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DecisionReason {
    /// The broker's heartbeats had stopped, so it is fenced.
    SessionExpired,
    /// A new process of the broker has registered.
    Registered,
    Unfenced,
    ShuttingDown,
    LogDirFailed,
    Unregistered,
    /// The broker leads, and has asked for another ISR.
    IsrRequest,
    Reassignment,
    PreferredElection,
    UncleanElection,
}

/// The thing that a client waits for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Awaited {
    /// The partitions of its topic.
    Metadata,
    /// Space in the producer's buffer.
    Memory,
    ProducerId,
    /// A step of its transaction coordinator.
    Transaction,
    /// Its group coordinator, which must take the offsets of its transaction.
    Offsets,
    /// The brokers' acknowledgements for the output of a member.
    Output,
    /// Metadata that names a leader of the partition.
    Leader,
    Connection,
    /// A response to a produce request.
    Response,
    /// The end of the backoff after an error.
    Backoff,
    /// The end of `linger.ms`.
    Linger,
    /// The address of its group coordinator.
    Coordinator,
    Rebalance,
    /// The group's committed offset.
    CommittedOffset,
    /// Records from a broker, or a position in its log.
    Fetch,
    /// The consumer has fetched records, and its application has not polled them.
    Poll,
    /// The application has paused the partition.
    Resume,
    /// The consumer has stopped reading the partition after an error.
    Seek,
    /// The application is processing records.
    Processing,
    /// The end of a synchronous commit.
    Commit,
    /// The application does not run.
    Restart,
}

/// The next step of an application that could not process a record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Handling {
    Crash,
    Retry,
    Skip,
    RetryTopic,
    DeadLetter,
    /// A member of a share group gives the record back.
    Release,
    /// A member of a share group says that nobody should get the record again.
    Reject,
}
