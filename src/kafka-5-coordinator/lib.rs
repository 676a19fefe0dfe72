//! Coordinators: what a broker decides for clients that work together, and keeps in a topic of its own. Every group and
//! every transactional id belongs to one partition of such a topic; the broker that leads it is the coordinator.
//!
//! Plain synchronous code: requests, deadlines and the progress of the high watermark go in; appends and responses come out.
//! `runtime` loads, appends and waits for all of them; `groups` decide about consumer groups, `transactions` about
//! transactional ids. The broker finds coordinators,
//! makes the topics, and carries the responses.

mod groups;
mod records;
mod runtime;
#[cfg(test)]
mod testing;
mod timers;
mod transactions;

use bytes::Bytes;
use faultline_log::Appender;
use faultline_protocol::{ErrorCode, Offset};
use faultline_world::IoWait;

pub use self::groups::{
    GroupCoordinator, GroupMetadataValue, GroupNews, GroupRecord, GroupRequest, MemberMetadata, OffsetAndMetadata,
    RequestContext, Response, TopicMetadata, by_partition, transactional_commit_failed,
};
use self::records::{Stored, decode_records, encode_records};
pub use self::runtime::Producer;
pub use self::transactions::{
    EndedBy, Markers, Moment as TransactionMoment, TopicAndPartition, TransactionCoordinator, TransactionNews,
    TransactionRequest, TransactionResponse, TransactionStep,
};

/// Names a request until it is answered. The first response counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ticket(pub u64);

/// The partitions of a coordinator's topic that this broker leads (`PartitionWriter`, and what the loader reads).
pub trait CoordinatorLog {
    /// Appends a batch as its leader; the offset of its first record.
    fn append(&mut self, partition: i32, batch: &Bytes, appender: Appender) -> Result<Offset, ErrorCode>;
    fn bounds(&self, partition: i32) -> Result<LogBounds, ErrorCode>;
    /// Whole batches from the one that holds `from`, at least one.
    fn read(&mut self, partition: i32, from: Offset, bytes_max: usize) -> Result<Bytes, ErrorCode>;
    /// What the disk wants waited for since the last call.
    fn take_wait(&mut self) -> Option<IoWait>;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBounds {
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
}

/// What a client receives for an error of the log (`CoordinatorOperationExceptionHelper`,
/// `TransactionStateManager.appendTransactionToLog`).
fn response_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => ErrorCode::UnknownServerError,
        other => other,
    }
}
