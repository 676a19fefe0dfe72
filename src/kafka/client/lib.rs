//! Kafka's producer, consumer, share consumer and admin client as synchronous state machines. A
//! [`Process`](faultline_world::Process) embeds them. It offers them every event (`on_event`
//! returns false for a foreign one), calls `on_timer` at their `deadline`, and drains their
//! results. No client blocks, keeps a history or knows its driver.
//!
//! This crate must not know scenarios, faults, or the code of brokers. Begin reading at
//! `producer/mod.rs`.
//!
//! The four clients are [`Producer`], [`Consumer`], [`ShareConsumer`] and [`Admin`]. One record
//! passes through the first two as follows:
//!
//! 1. [`Producer::send`] takes a [`ProducerRecord`] and returns its [`RecordId`]. Once the topic's
//!    metadata is known, the record gets a partition and joins that partition's open batch.
//! 2. When `linger.ms` has passed, [`Producer::on_timer`] sends the batch to its leader.
//! 3. The response arrives in [`Producer::on_event`]. A retriable error puts the batch back into
//!    its queue. Otherwise [`Producer::take_reports`] has a [`DeliveryReport`] for the record.
//! 4. A consumer that has called [`Consumer::subscribe`] joins its group, receives the partition,
//!    and fetches from the committed offset. [`Consumer::poll`] returns the [`ConsumerRecord`].
//! 5. [`Consumer::commit`] stores the next offset, and ends with a [`CommitResult`].
//!
//! Adaptive partitioning is not modelled.

mod accumulator;
mod admin;
mod assignment;
mod backoff;
mod by_topic;
mod compression_ratio;
mod consumer;
mod delete_records;
mod delivery;
mod error;
mod group;
mod group_offsets;
mod lookup;
mod metadata;
mod partitioner;
mod producer;
mod records;
mod reset_offsets;
mod share;
mod share_offsets;
mod subscription;
mod timeouts;
mod transaction_manager;
mod transactions;
mod voters;
mod wait;

pub use admin::{Admin, AdminOutcome, AdminRequestId, AdminResult, NewTopic};
pub use consumer::{Consumer, ConsumerRecord, LookupId, OffsetLookup};
pub use delete_records::HIGH_WATERMARK;
pub use delivery::{
    Attempt, DeliveryReport, Outcome, ProducerRecord, RecordHeader, RecordId, may_have_appended,
};
pub use error::ClientError;
pub use group::{CommitError, CommitId, CommitResult, GroupError, GroupNotice, RebalanceEvent};
pub use producer::Producer;
pub use records::{Aborted, FetchedRecords};
pub use share::{AcknowledgeResult, ShareConsumer, ShareModes, ShareRecord};
pub use share_offsets::ShareProgress;
pub use subscription::{ConsumerError, PositionReset};
pub use transactions::{ConsumerGroupMetadata, TransactionState};
pub use voters::describe_quorum_request;
pub use wait::{Wait, WaitingPartition};

#[cfg(test)]
mod tests;
