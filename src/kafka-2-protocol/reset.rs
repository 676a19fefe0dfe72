//! The reasons for which a consumer moves its position by itself.

use serde::{Deserialize, Serialize};

/// Why a position was moved.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ResetReason {
    /// OFFSET_OUT_OF_RANGE: by `auto.offset.reset`.
    OutOfRange,
    /// The same, from a follower: it was the preferred replica when it was asked, and is not any more. Then every
    /// OFFSET_OUT_OF_RANGE counts as the leader's (`FetchCollector.handleInitializeErrors`).
    OutOfRangeAtFollower,
    /// The log was cut below the position: to where it diverges, or by `auto.offset.reset` if that is unknown.
    Truncation,
    /// The same, according to a leader whose epoch is older than the records that the consumer has read.
    StaleLeader,
}
