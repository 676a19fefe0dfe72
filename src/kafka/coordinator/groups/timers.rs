//! The timers of groups.

use faultline_protocol::Offset;
use kafka_protocol::protocol::StrBytes;

pub(super) type Timers = crate::timers::Timers<TimerKey>;

/// The purpose of one of a shard's timers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum TimerKey {
    /// The session of a classic member ends, or of one that has yet to join with its new id.
    Heartbeat {
        group: StrBytes,
        member: StrBytes,
    },
    /// The time to rejoin is over.
    Join {
        group: StrBytes,
    },
    /// The time to send SyncGroup is over.
    Sync {
        group: StrBytes,
    },
    /// The session of a member of a consumer group ends.
    Session {
        group: StrBytes,
        member: StrBytes,
    },
    /// The session of a member of a share group ends.
    ShareSession {
        group: StrBytes,
        member: StrBytes,
    },
    /// A member of a consumer group must have released its revoked partitions.
    Rebalance {
        group: StrBytes,
        member: StrBytes,
    },
    /// A classic member of a consumer group must have rejoined, or sent SyncGroup.
    ClassicJoin {
        group: StrBytes,
        member: StrBytes,
    },
    ClassicSync {
        group: StrBytes,
        member: StrBytes,
    },
    /// Resolves the regular expressions of a consumer group.
    Regexes {
        group: StrBytes,
    },
    /// Applies or drops the offsets of a transaction late
    /// ([`Defect::MarkersAckBeforeApply`](faultline_protocol::defect::Defect)).
    TransactionEnded {
        offset: Offset,
        producer_id: i64,
        is_commit: bool,
    },
    /// Checks offsets and groups for expiry (KIP-211).
    Expiration,
}
