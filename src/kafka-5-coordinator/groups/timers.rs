//! What the deadlines of groups are for.

use faultline_protocol::Offset;
use kafka_protocol::protocol::StrBytes;

pub(super) type Timers = crate::timers::Timers<TimerKey>;

/// What a deadline of a shard is for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum TimerKey {
    /// A member of a classic group, or one that has yet to join with its new id, must be heard of.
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
    /// A member of a consumer group must be heard of.
    Session {
        group: StrBytes,
        member: StrBytes,
    },
    /// A member of a consumer group must have given up what was taken from it.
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
    /// The regular expressions of a consumer group are to be resolved.
    Regexes {
        group: StrBytes,
    },
    /// The offsets of a transaction count from now on, or never ([`Defect::MarkersAckBeforeApply`](faultline_protocol::defect::Defect)).
    TransactionEnded {
        offset: Offset,
        producer_id: i64,
        is_commit: bool,
    },
    /// Offsets and groups are looked at for expiry (KIP-211).
    Expiration,
}
