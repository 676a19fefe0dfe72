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

    /// What a fault has done to a message.
    pub enum MessageEffect { Delayed, Dropped, Rejected }

    /// The way in which a machine has stopped.
    pub enum Stop { Killed, PowerLoss, DiskReplaced, EphemeralDisk, Clean }

    /// A call of `beginTransaction`, `commitTransaction` or `abortTransaction` of `KafkaProducer`.
    pub enum TransactionAct { Begin, Commit, Abort }

    /// An act of a user's program. Each has the name of its event.
    pub enum Act {
        Launched, Terminated, Exited, Began, Fetched, AskedToCommit, AskedToAccept, Aborted,
        Stamped, Worked, FailedCall
    }

    /// A step of a mirror. Each has the name of its event, and `Placed` is the return to a saved
    /// position.
    pub enum MirrorAct { Placed, Copied, Translated, Synced, Failed, TargetLost, Held }

    /// The class of a ruling. A defect is only suspected until real Kafka has shown it.
    pub enum Verdict { Settings, Operator, KnownDefect, SuspectedDefect, Bug, Unknown }

    /// The part that some faults or defects have in the harm, as experiments show.
    pub enum Need {
        /// The harm needs each of them.
        All,
        /// The settings and the load do the harm alone.
        Nothing,
        /// Each of them alone does the harm.
        Either,
        /// They are one of several sets that each do the harm.
        Enough,
        /// The harm does not need them, but they at least double it.
        Worsens,
        /// This defect belongs to a set that does the harm.
        Defect,
        /// No experiment has decided, and the events of the explanation name them.
        Named,
        /// No experiment has decided. These defects were on, and the run has reached their code.
        Reached,
        NotKnown,
    }
}
