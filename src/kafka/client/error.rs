//! The errors that clients report.

use faultline_protocol::{ErrorCode, ErrorName};

/// The reason why a client's operation failed. It prints as the name of Kafka's error code or
/// exception.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClientError {
    /// The broker returned this error. NETWORK_EXCEPTION and REQUEST_TIMED_OUT also stand for a
    /// lost connection and an overdue response (`Sender.handleProduceResponse`).
    #[error("{}", ErrorName(*.0))]
    Broker(ErrorCode),
    /// `delivery.timeout.ms`, `max.block.ms` or `default.api.timeout.ms` passed.
    #[error("TimeoutException")]
    Timeout,
    /// `max.block.ms` passed while `buffer.memory` was full.
    #[error("BufferExhaustedException")]
    BufferExhausted,
    /// The record is larger than `max.request.size` or `buffer.memory`.
    #[error("RecordTooLargeException")]
    RecordTooLarge,
    /// The record's transaction was aborted before the record was sent.
    #[error("TransactionAbortedException")]
    TransactionAborted,
    /// The client was closed.
    #[error("KafkaException: closed")]
    Closed,
}

/// Returns whether the error means that cached metadata is stale (the subclasses of
/// `InvalidMetadataException`).
pub(super) fn is_invalid_metadata(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::NetworkException
            | ErrorCode::KafkaStorageError
            | ErrorCode::ListenerNotFound
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::PreferredLeaderNotAvailable
            | ErrorCode::EligibleLeadersNotAvailable
            | ErrorCode::ElectionNotNeeded
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_print_under_kafkas_names() {
        for (code, name) in [
            (7, "REQUEST_TIMED_OUT"),
            (20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND"),
            (17, "INVALID_TOPIC_EXCEPTION"),
            (-1, "UNKNOWN_SERVER_ERROR"),
            (9999, "UNKNOWN(9999)"),
        ] {
            let code = ErrorCode::try_from_code(code).expect("not zero");
            assert_eq!(ClientError::Broker(code).to_string(), name);
        }
    }
}
