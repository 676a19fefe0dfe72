//! Ids, error codes and wire frames over the `kafka-protocol` crate. Knows nothing of brokers or logs.

pub mod fetch;
mod fields;
mod ids;
pub mod markers;
mod millis;
pub mod newer;
pub mod primitives;
pub mod produce;
pub mod rpc;
mod voter;
pub mod wire;

pub use fields::Few;
pub use ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicAndIndex, TopicPartition, topic_of};
pub use kafka_protocol::error::ResponseError as ErrorCode;
pub use millis::{duration_of, millis_of};
pub use voter::{ReplicaKey, Voter};
