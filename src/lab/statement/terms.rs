//! The closed sets of values that statements have in their fields.

use serde::{Deserialize, Serialize};

macro_rules! terms {
    ($($term:item)*) => {$(
        #[derive(
            Clone,
            Copy,
            PartialEq,
            Eq,
            Hash,
            Debug,
            Serialize,
            Deserialize,
            strum::VariantArray
        )]
        #[serde(rename_all = "kebab-case")]
        $term
    )*};
}

terms! {
    /// What an application learns about its send. `NotAwaited` stands for acks=0.
    pub enum SendOutcome { Acked, NotAwaited, Failed, Unknown }

    /// The way in which a broker loses its copy of a record.
    pub enum Loss {
        /// It lost power, and had not flushed the record.
        Unflushed,
        /// It lost power, although it had flushed the record.
        Flushed,
        DiskReplaced,
        Truncated,
        /// Its log start moved past the record.
        Deleted,
        Compacted,
        /// It loaded its log or took a role, and the record was missing.
        Missing,
    }

    pub enum MessageEffect { Delayed, Dropped, Rejected }

    pub enum Stop { Killed, PowerLoss, DiskReplaced, Clean }

    pub enum Call { Begin, Commit, Abort }

    /// An act of a user's program. Each has the name of its event.
    pub enum Act { Launched, Terminated, Exited, Began, Fetched, AskedToCommit, Aborted, Stamped }

    /// A step of a mirror. Each has the name of its event, and `Placed` is the return to a saved
    /// position.
    pub enum MirrorAct { Placed, Copied, Translated, Synced, Failed, TargetLost, Held }

    /// The class of a ruling.
    pub enum Verdict { Settings, Operator, KnownDefect, Bug, Unknown }

    /// The part that some faults or defects have in the damage, as experiments show.
    pub enum Need {
        /// The damage needs each of them.
        All,
        /// The settings and the load do the damage alone.
        Nothing,
        /// They are one of several sets that each do the damage.
        Enough,
        /// The damage does not need them, but they at least double it.
        Worsens,
        /// This defect belongs to a set that does the damage.
        Defect,
        NotKnown,
    }

    /// A general rule.
    pub enum Law {
        /// acks=all waits for every replica in the ISR, and for no other. Consumers read only what
        /// these have.
        WaitsForIsr,
        /// Below `min.insync.replicas`, acks=all is rejected and consumers get no new records,
        /// whatever acks is.
        MinIsr,
        /// Only the active controller changes leaders and ISRs.
        NeedsController,
        /// A broker that has halted stays down until somebody starts it.
        StaysDown,
        /// Leadership returns to the preferred replica with `auto.leader.rebalance.enable`.
        PreferredLeader,
        /// Retention goes by the timestamps of records.
        RetentionByTimestamp,
        /// A consumer that misses a tombstone keeps an older value of its key.
        MissedTombstone,
        /// A coordinator is the leader of one partition of an internal topic.
        CoordinatorLeads,
        /// Kafka does not deliver a record below the committed offset again.
        BelowCommit,
        /// Some clients commit what they have handed over, in the background or when closed,
        /// without waiting for work.
        CommitsInBackground,
        /// A consumer without a committed offset begins at the end, unless it has
        /// `auto.offset.reset=earliest`.
        BeginsAtEnd,
        /// A member can rejoin only in `poll()`, and a rebalance waits for all members.
        RejoinsInPoll,
        /// Some clients send no heartbeat while a record is processed.
        HeartbeatsBetweenRecords,
        /// A client without KIP-320 keeps its position when the log is truncated.
        MissesTruncation,
        /// Kafka keeps the order only within a partition.
        OrderInPartition,
        /// Records without a key are spread over the partitions.
        NoKey,
        /// A static member does not leave its group when it closes (KIP-345).
        StaticStays,
        /// A key stays in one partition only if all producers hash it alike.
        Partitioners,
        /// A network with `forgets-idle` silently drops a connection that has been idle for so
        /// long.
        ForgetsIdle,
        /// Several workers can finish records in any order.
        Workers,
        /// `read_committed` stops at the first record of an open transaction.
        LastStableOffset,
        /// `read_committed` skips the records of an aborted transaction.
        SkipsAborted,
        /// `send()` only buffers a record, so a program that ends without `flush()` or `close()`
        /// can lose it.
        SendBuffers,
        /// A transaction that its program leaves open can only be aborted.
        Abandoned,
        /// A group coordinator rejects the offsets of a transaction whose member is outdated
        /// (KIP-447).
        OutdatedMember,
        /// A producer rejects a record above its own size limit.
        RecordTooLarge,
        /// A leader rejects a batch above `max.message.bytes`.
        MessageTooLarge,
        /// A leader rejects a batch above `segment.bytes`.
        AboveSegment,
        /// A leader rejects a timestamp that is too far from its clock
        /// (`message.timestamp.after.max.ms`).
        InvalidTimestamp,
        /// A leader rejects an invalid record, such as one without a key in a compacted topic.
        InvalidRecord,
        /// MirrorMaker copies a record only after the source has committed it, and acks=all does
        /// not wait for that.
        CopiesLater,
        /// MirrorMaker keeps only its offset in the source, and never compares the two clusters.
        CopiesByOffset,
        /// MirrorMaker rounds an offset down to an offset sync, and keeps fewer syncs of older
        /// records.
        RoundsDown,
        /// MirrorMaker cannot translate an offset below the oldest offset sync that it keeps.
        NeedsSync,
        /// A reset to a timestamp ignores how far the group had come.
        ByTimestamp,
        /// Without exactly-once, MirrorMaker's producer is not idempotent, and a retry can write a
        /// second copy.
        MirrorRetries,
    }
}
