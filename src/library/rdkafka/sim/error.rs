//! The errors that the simulated clients report.

use std::fmt;

use faultline_client::{ClientError, CommitError, ConsumerError};
use faultline_protocol::ErrorCode;

pub type KafkaResult<T> = Result<T, KafkaError>;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KafkaError {
    #[error("Client creation error: {0}")]
    ClientCreation(String),
    #[error("Consumer commit error: {0}")]
    ConsumerCommit(RDKafkaErrorCode),
    #[error("Flush error: {0}")]
    Flush(RDKafkaErrorCode),
    #[error("Message consumption error: {0}")]
    MessageConsumption(RDKafkaErrorCode),
    #[error("(Fatal) Message consumption error: {0}")]
    MessageConsumptionFatal(RDKafkaErrorCode),
    #[error("Message production error: {0}")]
    MessageProduction(RDKafkaErrorCode),
    /// This is never reported, because `enable.partition.eof` is not simulated.
    #[error("Partition EOF: {0}")]
    PartitionEOF(i32),
    #[error("Store offset error: {0}")]
    StoreOffset(RDKafkaErrorCode),
    #[error("Subscription error: {0}")]
    Subscription(String),
}

/// Declares the codes of the client, and those of brokers with their names in `kafka-protocol`.
macro_rules! codes {
    ($($own:ident)*; $($code:ident = $kafka:ident)*) => {
        /// `Unknown` stands for the codes that are not listed.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum RDKafkaErrorCode { $($own,)* $($code,)* }

        impl From<ErrorCode> for RDKafkaErrorCode {
            fn from(code: ErrorCode) -> Self {
                match code { $(ErrorCode::$kafka => Self::$code,)* _ => Self::Unknown }
            }
        }
    };
}

codes! {
    Unknown AutoOffsetReset BadMessage Fatal MessageTimedOut NoOffset OperationTimedOut
    PurgeQueue QueueFull State UnknownGroup;
    BrokerTransportFailure = NetworkException
    CoordinatorNotAvailable = CoordinatorNotAvailable
    IllegalGeneration = IllegalGeneration
    InvalidRecord = InvalidRecord
    KafkaStorageError = KafkaStorageError
    MessageSizeTooLarge = MessageTooLarge
    NotCoordinator = NotCoordinator
    NotEnoughReplicas = NotEnoughReplicas
    NotEnoughReplicasAfterAppend = NotEnoughReplicasAfterAppend
    NotLeaderForPartition = NotLeaderOrFollower
    OutOfOrderSequenceNumber = OutOfOrderSequenceNumber
    RebalanceInProgress = RebalanceInProgress
    RequestTimedOut = RequestTimedOut
    UnknownMemberId = UnknownMemberId
    UnknownTopicOrPartition = UnknownTopicOrPartition
}

impl fmt::Display for RDKafkaErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl KafkaError {
    pub(super) fn of_send(error: ClientError) -> KafkaError {
        KafkaError::MessageProduction(match error {
            ClientError::Broker(code) => code.into(),
            ClientError::Timeout => RDKafkaErrorCode::MessageTimedOut,
            ClientError::BufferExhausted => RDKafkaErrorCode::QueueFull,
            ClientError::RecordTooLarge => RDKafkaErrorCode::MessageSizeTooLarge,
            ClientError::TransactionAborted | ClientError::Closed => RDKafkaErrorCode::PurgeQueue,
        })
    }

    pub(super) fn of_commit(error: CommitError) -> KafkaError {
        KafkaError::ConsumerCommit(match error {
            CommitError::CommitFailed => RDKafkaErrorCode::UnknownMemberId,
            CommitError::RebalanceInProgress => RDKafkaErrorCode::RebalanceInProgress,
            CommitError::Broker(code) => code.into(),
        })
    }

    pub(super) fn of_fetch(error: ConsumerError) -> KafkaError {
        KafkaError::MessageConsumption(match error {
            ConsumerError::OffsetOutOfRange { .. }
            | ConsumerError::NoOffsetForPartition { .. }
            | ConsumerError::LogTruncation { .. } => RDKafkaErrorCode::AutoOffsetReset,
            ConsumerError::CorruptRecords { .. } => RDKafkaErrorCode::BadMessage,
            ConsumerError::Broker { error, .. } => error.into(),
        })
    }
}
