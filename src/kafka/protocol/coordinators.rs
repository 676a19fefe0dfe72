//! The topics in which Kafka keeps the state of groups, transactions and share partitions.

/// The topic that stores groups and their offsets (`Topic.GROUP_METADATA_TOPIC_NAME`).
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic that stores the state of transactions (`Topic.TRANSACTION_STATE_TOPIC_NAME`).
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// The topic that stores the state of share partitions (`Topic.SHARE_GROUP_STATE_TOPIC_NAME`).
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// From this version of the `transaction.version` feature on a producer's epoch goes up with every
/// transaction (KIP-890).
pub const BUMPS_EPOCH: i16 = 2;

/// The partition of a coordinator's topic that a group or a transactional id belongs to
/// (`GroupCoordinatorService.partitionFor`, `TransactionStateManager.partitionFor`).
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    // `String.hashCode`, then `Utils.abs`.
    let hash = key
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let hash = if hash == i32::MIN { 0 } else { hash.abs() };
    hash % partitions.max(1)
}
