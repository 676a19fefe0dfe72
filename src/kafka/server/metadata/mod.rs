//! The cluster's metadata: the records of `__cluster_metadata` in Kafka's layout, and the image
//! that replaying them yields. The controller writes the records, and brokers fetch them. Both
//! replay them with this code.

mod control;
mod image;
mod records;
mod snapshot;

pub use control::ControlRecord;
pub use image::{
    BROKER_RESOURCE, CLUSTER_ID, GROUP_RESOURCE, ImageChanges, MetadataImage, PartitionState,
    QuotaEntity, TOPIC_RESOURCE, TopicImage, directory,
};
pub use records::{
    BrokerRegistration, ForeignRecord, MetadataRecord, PartitionChange, decode_foreign_records,
    decode_records, encode_records, split_batch,
};
pub use snapshot::Snapshot;
