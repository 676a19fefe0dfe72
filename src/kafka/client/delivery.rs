//! The records that a producer accepts, and the three outcomes of a send.

use bytes::Bytes;
use faultline_config::Acks;
use faultline_protocol::{BrokerId, ErrorCode, Offset, TopicPartition};
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use smallvec::SmallVec;
use uuid::Uuid;

use super::error::ClientError;

/// A record to send. Without `timestamp_ms` it gets the wall clock's time.
#[derive(Clone, Debug)]
pub struct ProducerRecord {
    pub topic: TopicName,
    pub partition: Option<i32>,
    pub key: Option<Bytes>,
    /// `None` is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    pub headers: Vec<RecordHeader>,
    pub timestamp_ms: Option<i64>,
}

/// One header of a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordHeader {
    pub key: StrBytes,
    pub value: Option<Bytes>,
}

/// Identifies one record of one producer. Ids ascend in the order of `send`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RecordId(pub u64);

/// The records of a batch, in order. Up to two need no allocation.
pub type RecordIds = SmallVec<RecordId, 2>;

/// The outcome of a send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The record was acknowledged. Under acks=0 that means handed to the network, and there is no
    /// offset.
    Ok { offset: Option<Offset> },
    /// The record is not in the log, because it was never sent or every attempt was rejected before
    /// the append.
    Failed { error: ClientError },
    /// The send failed, but some attempt may be in the log.
    Unknown { error: ClientError },
}

/// The result of one send. Every record has exactly one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeliveryReport {
    pub id: RecordId,
    /// None if the record failed before a partition was chosen.
    pub partition: Option<TopicPartition>,
    pub outcome: Outcome,
}

/// An attempt to send a batch has started, or has failed and will be retried. The outcome of the
/// last attempt is in the reports of the batch's records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Attempt {
    Sent {
        partition: TopicPartition,
        /// The topic id, or nil if it was unknown.
        topic_id: Uuid,
        /// CRC-32C of the batch, the same at every attempt unless it is `restated`.
        crc: u32,
        ids: RecordIds,
        /// The number of the attempt, starting at 1.
        number: u32,
        broker: BrokerId,
        /// An earlier attempt may be in the log.
        maybe_appended: bool,
        /// The batch's epoch or sequence has changed since the last attempt, so the same records
        /// have other bytes.
        restated: bool,
    },
    Failed {
        partition: TopicPartition,
        crc: u32,
        number: u32,
        error: ClientError,
    },
}

impl Outcome {
    /// Returns the outcome of a failed send. `maybe_appended` says whether any attempt may be in
    /// the log.
    pub(super) fn failed(error: ClientError, maybe_appended: bool) -> Outcome {
        if maybe_appended { Outcome::Unknown { error } } else { Outcome::Failed { error } }
    }
}

/// Returns whether a broker that responds to a produce request with `error` may have appended the
/// batch.
///
/// Only errors that Kafka never raises after the append are a guarantee. With acks=all the request
/// waits for replicas after the append. A leader change during that wait produces the same codes as
/// a rejection before the append (`DelayedProduce.tryComplete`, cases A and B).
pub fn may_have_appended(error: ErrorCode, acks: Acks) -> bool {
    match error {
        ErrorCode::NotEnoughReplicas
        | ErrorCode::CorruptMessage
        | ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidTimestamp
        | ErrorCode::InvalidRecord
        | ErrorCode::InvalidRequiredAcks
        | ErrorCode::InvalidRequest
        | ErrorCode::InvalidTopicException
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed
        | ErrorCode::SaslAuthenticationFailed
        | ErrorCode::UnsupportedVersion
        | ErrorCode::UnsupportedForMessageFormat
        | ErrorCode::UnsupportedCompressionType
        | ErrorCode::UnknownTopicId
        | ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::UnknownProducerId => false,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::InconsistentTopicId
        | ErrorCode::LeaderNotAvailable
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch => acks == Acks::All,
        // The error arises after the append, comes from a disk that may have kept the batch, or is
        // unexpected.
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refusals_before_the_append_are_definite() {
        let cases = [
            (ErrorCode::NotEnoughReplicas, false, false),
            (ErrorCode::MessageTooLarge, false, false),
            (ErrorCode::InvalidRecord, false, false),
            (ErrorCode::CorruptMessage, false, false),
            (ErrorCode::UnsupportedVersion, false, false),
            (ErrorCode::OutOfOrderSequenceNumber, false, false),
            (ErrorCode::InvalidProducerEpoch, false, false),
            (ErrorCode::NotLeaderOrFollower, false, true),
            (ErrorCode::UnknownTopicOrPartition, false, true),
            (ErrorCode::FencedLeaderEpoch, false, true),
            (ErrorCode::NotEnoughReplicasAfterAppend, true, true),
            (ErrorCode::RequestTimedOut, true, true),
            (ErrorCode::NetworkException, true, true),
            (ErrorCode::KafkaStorageError, true, true),
            (ErrorCode::UnknownServerError, true, true),
            (ErrorCode::Unknown(1234), true, true),
        ];
        for (error, with_acks_one, with_acks_all) in cases {
            assert_eq!(may_have_appended(error, Acks::One), with_acks_one, "{error:?}, acks=1");
            assert_eq!(may_have_appended(error, Acks::All), with_acks_all, "{error:?}, acks=all");
        }
    }
}
