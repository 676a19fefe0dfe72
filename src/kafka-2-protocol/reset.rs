//! The reasons for which a consumer moves its position by itself.

use serde::{Deserialize, Serialize};

/// The reason why a consumer moved its position.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResetReason {
    /// The consumer got OFFSET_OUT_OF_RANGE and applied `auto.offset.reset`.
    OutOfRange,
    /// The same error came from a follower that is no longer the preferred replica. The consumer then treats it as the
    /// leader's (`FetchCollector.handleInitializeErrors`).
    OutOfRangeAtFollower,
    /// The log was truncated below the position. The consumer moves to where the log diverges, or applies
    /// `auto.offset.reset` if that is unknown.
    Truncation,
    /// A truncation was reported by a leader whose epoch is older than the records that the consumer has read.
    StaleLeader,
}
