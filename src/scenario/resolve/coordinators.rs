//! Refuses settings of brokers with which a coordinator cannot work even without a fault. Their
//! run would end with a stuck group or a fatal error, which the checker would call a bug of Kafka.

use faultline_config::{BrokerConfig, ConfigError};

use crate::Workload;

/// A controller creates a topic in at most 10,000 metadata records
/// (`QuorumController.MAX_RECORDS_PER_USER_OP`). The topic and its configuration need some of them.
const PARTITIONS_MAX: i64 = 9_000;
/// A batch of a coordinator must fit into one segment. Kafka demands 1 MiB since 4.0, and the model
/// allows less so that a short run has several segments.
const SEGMENT_BYTES_MIN: i64 = 1_000;
/// The state of a transaction or of a share partition fits into a batch of this size.
const BATCH_BYTES_MIN: i64 = 500;
/// A replicated write takes less, also on the slow links of a search.
const WRITE_TIMEOUT_MIN_MS: i64 = 500;
/// The runner waits 75 s for a share group that does not advance, and a member gets its
/// partitions only after an assignment and a heartbeat. Kafka's default bounds are 15 s.
const SHARE_INTERVAL_MAX_MS: i64 = 30_000;

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    let BrokerConfig { groups, transactions, shares, .. } = config;

    for (key, partitions) in [
        ("offsets.topic.num.partitions", groups.offsets_topic_num_partitions),
        ("transaction.state.log.num.partitions", transactions.topic_num_partitions),
        ("share.coordinator.state.topic.num.partitions", shares.topic_num_partitions),
    ] {
        at_most(key, partitions.into(), PARTITIONS_MAX)?;
    }

    for (key, bytes) in [
        ("offsets.topic.segment.bytes", groups.offsets_topic_segment_bytes.into()),
        ("transaction.state.log.segment.bytes", transactions.topic_segment_bytes.into()),
        ("share.coordinator.state.topic.segment.bytes", shares.topic_segment_bytes.into()),
    ] {
        at_least(key, bytes, SEGMENT_BYTES_MIN)?;
    }

    let timeout_ms = shares.write_timeout.as_millis() as i64;
    at_least("share.coordinator.write.timeout.ms", timeout_ms, WRITE_TIMEOUT_MIN_MS)?;

    for (key, interval) in [
        ("group.share.heartbeat.interval.ms", groups.share.heartbeat_interval),
        ("group.share.assignment.interval.ms", groups.share.assignment_interval),
    ] {
        at_most(key, interval.as_millis() as i64, SHARE_INTERVAL_MAX_MS)?;
    }
    Ok(())
}

/// Checks that the coordinators of transactions and share groups can store their state, if one of
/// the `workloads` needs them.
pub(super) fn check_batch_size(
    config: &BrokerConfig,
    workloads: &[Workload],
) -> Result<(), ConfigError> {
    let stores_state = |it: &Workload| it.transactional_id().is_some() || it.sharing().is_some();
    if !workloads.iter().any(stores_state) {
        return Ok(());
    }
    at_least("message.max.bytes", config.log.max_message_bytes as i64, BATCH_BYTES_MIN)
}

fn at_most(key: &'static str, value: i64, max: i64) -> Result<(), ConfigError> {
    if value <= max { Ok(()) } else { Err(beyond(key, value, &format!("at most {max}"))) }
}

fn at_least(key: &'static str, value: i64, min: i64) -> Result<(), ConfigError> {
    if value >= min { Ok(()) } else { Err(beyond(key, value, &format!("at least {min}"))) }
}

fn beyond(key: &'static str, value: i64, limit: &str) -> ConfigError {
    let message = format!("`{key}` is {value}, and a simulated coordinator needs {limit}");
    ConfigError::Conflict { keys: vec![key], message }
}
