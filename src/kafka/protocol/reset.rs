//! The reasons for which a consumer sets or moves its position.

use serde::{Deserialize, Serialize};

/// The source of a position that a consumer has set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Placement {
    /// The consumer began at its group's committed offset.
    Committed,
    /// There was no committed offset, and `auto.offset.reset` is `earliest`.
    Earliest,
    /// There was no committed offset, and `auto.offset.reset` is `latest`.
    Latest,
    /// The application called one of the `seek` methods.
    Sought,
    /// The consumer replaced an invalid position, for a [`ResetReason`].
    Reset,
}

/// The reason why a consumer moved its position.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResetReason {
    /// The consumer got OFFSET_OUT_OF_RANGE and applied `auto.offset.reset`.
    OutOfRange,
    /// The same error came from a follower that is no longer the preferred replica. The consumer
    /// then treats it as the leader's (`FetchCollector.handleInitializeErrors`).
    OutOfRangeAtFollower,
    /// The log was truncated below the position. The consumer moves to where the log diverges, or
    /// applies `auto.offset.reset` if that is unknown.
    Truncation,
    /// A truncation was reported by a leader whose epoch is older than the records that the
    /// consumer has read.
    StaleLeader,
}
