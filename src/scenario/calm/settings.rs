//! The settings of a calm scenario. Some are required, because they make it safe or let it settle
//! within seconds. Some are free. All others must have their defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::GroupProtocol;
use faultline_world::sim::LinkModel;

use super::{NotCalm, has_shares};
use crate::{
    Action, AdminAction, CommitStyle, Leeway, Membership, OnSendError, ProduceLoad, Role, Sharing,
    Variant, Workload,
};

/// Keys with the values that they must have.
pub type Required = Vec<(&'static str, &'static str)>;

/// With so many replicas and a minimum ISR of 2, one broker may fail.
pub const REPLICAS: usize = 3;
/// A step consists of many round trips, and must still settle in time.
const LATENCY_MAX: Duration = Duration::from_millis(10);
/// A member must finish the records of a poll before its group can rebalance.
const POLL_WORK_MAX: Duration = Duration::from_millis(250);
/// The offsets of a crashed member's transaction block its group until it times out.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);

const FREE_FOR_BROKERS: &str = "auto.create.topics.enable eligible.leader.replicas.version \
    kraft.version transaction.version replica.selector.class producer.id.block.size \
    log.cleaner.backoff.ms log.cleaner.min.cleanable.ratio log.initial.task.delay.ms \
    log.retention.check.interval.ms log.segment.delete.delay.ms log.index.interval.bytes \
    log.flush.offset.checkpoint.interval.ms log.flush.start.offset.checkpoint.interval.ms \
    metadata.log.max.record.bytes.between.snapshots metadata.log.segment.ms \
    metadata.max.retention.ms offsets.topic.num.partitions offsets.topic.segment.bytes \
    offsets.load.buffer.size offsets.retention.check.interval.ms group.consumer.assignors \
    producer.id.expiration.check.interval.ms transaction.state.log.num.partitions \
    transaction.state.log.segment.bytes transaction.state.log.load.buffer.size \
    transaction.remove.expired.transaction.cleanup.interval.ms \
    share.coordinator.state.topic.num.partitions share.coordinator.state.topic.segment.bytes \
    share.coordinator.state.topic.prune.interval.ms share.coordinator.load.buffer.size \
    share.coordinator.cold.partition.snapshot.interval.ms \
    share.coordinator.snapshot.update.records.per.snapshot";
/// These keys of a topic change nothing that a caller sees.
const ALTERABLE: &str = "segment.bytes segment.ms index.interval.bytes compression.type \
    flush.messages";
/// The reference model reads these keys of a topic once.
const FREE_FOR_TOPICS: &str = "cleanup.policy retention.ms delete.retention.ms";
const FREE_FOR_CLIENTS: &str = "client.id group.id group.instance.id client.rack \
    compression.type batch.size linger.ms \
    transactional.id transaction.timeout.ms metadata.max.age.ms group.protocol \
    group.remote.assignor partition.assignment.strategy auto.commit.interval.ms isolation.level \
    max.poll.records max.partition.fetch.bytes auto.offset.reset share.acknowledgement.mode \
    share.acquire.mode share.isolation.level share.delivery.count.limit";

const OF_REPLICATION: [(&str, &str); 9] = [
    ("min.insync.replicas", "2"),
    // An automatic election would move leaders outside any step.
    ("auto.leader.rebalance.enable", "false"),
    ("broker.session.timeout.ms", "2000"),
    ("broker.heartbeat.interval.ms", "600"),
    ("controller.socket.timeout.ms", "2000"),
    ("replica.lag.time.max.ms", "3000"),
    ("replica.socket.timeout.ms", "2000"),
    ("replica.fetch.backoff.ms", "200"),
    ("socket.connection.setup.timeout.ms", "1000"),
];
const OF_CLASSIC_GROUPS: [(&str, &str); 2] =
    [("group.min.session.timeout.ms", "3500"), ("group.initial.rebalance.delay.ms", "200")];
const OF_CONSUMER_GROUPS: [(&str, &str); 6] = [
    ("group.consumer.session.timeout.ms", "3500"),
    ("group.consumer.min.session.timeout.ms", "3500"),
    ("group.consumer.heartbeat.interval.ms", "400"),
    ("group.consumer.min.heartbeat.interval.ms", "400"),
    ("group.consumer.assignment.interval.ms", "100"),
    // This is the default. The check deletes an empty group without offsets, and a member that was
    // expelled from that group then dies of GROUP_ID_NOT_FOUND.
    ("offsets.retention.check.interval.ms", "600000"),
];
const OF_SHARE_GROUPS: [(&str, &str); 7] = [
    ("group.share.session.timeout.ms", "3500"),
    ("group.share.min.session.timeout.ms", "3500"),
    ("group.share.heartbeat.interval.ms", "400"),
    ("group.share.min.heartbeat.interval.ms", "400"),
    ("group.share.assignment.interval.ms", "100"),
    ("group.share.record.lock.duration.ms", "4000"),
    ("group.share.min.record.lock.duration.ms", "4000"),
];
const OF_TRANSACTIONS: [(&str, &str); 1] =
    [("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500")];

/// The settings that the brokers need for the clients and faults of this variant.
pub fn required_of_brokers(variant: &Variant) -> Required {
    let has_protocol =
        |protocol| variant.workloads.iter().any(|workload| protocol_of(workload) == Some(protocol));

    let mut required = OF_REPLICATION.to_vec();
    if has_protocol(GroupProtocol::Classic) {
        required.extend(OF_CLASSIC_GROUPS);
    }
    if has_protocol(GroupProtocol::Consumer) {
        required.extend(OF_CONSUMER_GROUPS);
    }
    if has_shares(variant) {
        required.extend(OF_SHARE_GROUPS);
    }
    if variant.has_transactions() {
        required.extend(OF_TRANSACTIONS);
    }
    if variant.faults.iter().any(|fault| fault.action.changes_topics()) {
        required.push(("auto.create.topics.enable", "false"));
    }
    required
}

/// The settings that one client of this variant needs.
pub fn required_of_client(workload: &Workload, variant: &Variant) -> Required {
    let mut required = vec![("socket.connection.setup.timeout.ms", "1000")];
    if workload.sharing().is_some() {
        // The member must still be waiting when its leader stops retrying a write of the state.
        required.push(("request.timeout.ms", "60000"));
        required.push(("share.auto.offset.reset", "earliest"));
    } else {
        required.push(("request.timeout.ms", "2000"));
    }

    if workload.output().is_some() {
        required.push(("producer.socket.connection.setup.timeout.ms", "1000"));
        required.push(("producer.request.timeout.ms", "2000"));
    }
    if workload.sharing().is_some_and(Sharing::is_record_limit) {
        // It asks one broker after another, and waits at each that has no records.
        required.push(("fetch.max.wait.ms", "100"));
    }
    if workload.load().is_some() {
        // A leader accepts any first sequence number. If a later batch overtakes a new producer's
        // first one, the leader rejects that one until it expires (KAFKA-15591).
        required.push(("max.in.flight.requests.per.connection", "1"));
    }
    if matches!(workload.role, Role::Consumer { .. }) {
        required.push(("auto.offset.reset", "earliest"));
    }
    if let Role::GroupMember { membership, .. } = &workload.role {
        let is_automatic = membership.commit == CommitStyle::Automatic;
        required.push(("enable.auto.commit", if is_automatic { "true" } else { "false" }));
    }

    if protocol_of(workload) == Some(GroupProtocol::Classic) {
        required.extend([("session.timeout.ms", "3500"), ("heartbeat.interval.ms", "400")]);

        // Only its own metadata tells a classic group about new partitions.
        let changes_partitions = variant.faults.iter().any(|fault| {
            fault.action.changes_topics()
                || matches!(fault.action, Action::Admin(AdminAction::CreatePartitions { .. }))
        });
        if changes_partitions {
            required.push(("metadata.max.age.ms", "700"));
        }
    }
    required
}

pub(super) fn protocol_of(workload: &Workload) -> Option<GroupProtocol> {
    let Role::GroupMember { config, .. } = &workload.role else { return None };
    Some(config.group_protocol)
}

pub(super) fn may_be_altered(key: &str) -> bool {
    is_among(ALTERABLE, key)
}

fn is_among(keys: &str, key: &str) -> bool {
    keys.split(' ').any(|listed| listed == key)
}

pub(super) fn check(variant: &Variant) -> Result<(), NotCalm> {
    let mut reasons = Vec::new();
    if !has_plain_cluster(variant) {
        reasons.push("it needs one cluster with healthy links, disks and clocks".to_owned());
    }

    // A required value does no harm after the clients that needed it were removed.
    let harmless =
        [&OF_CLASSIC_GROUPS[..], &OF_CONSUMER_GROUPS, &OF_SHARE_GROUPS, &OF_TRANSACTIONS];
    let harmless = harmless.concat();
    let cluster = &variant.cluster;
    reasons.extend(wrong_keys(
        "the cluster",
        [cluster.config.entries(), cluster.defaults().entries()],
        &required_of_brokers(variant),
        |key, value| is_among(FREE_FOR_BROKERS, key) || harmless.contains(&(key, value)),
    ));

    for topic in &variant.topics {
        let name = &topic.name;
        if (topic.replication_factor as usize) < REPLICAS {
            reasons.push(format!("topic `{name}` needs {REPLICAS} replicas"));
        }
        let is_free = |key: &str| may_be_altered(key) || is_among(FREE_FOR_TOPICS, key);
        for key in topic.config.keys().filter(|key| !is_free(key)) {
            reasons.push(format!("topic `{name}` must not set `{key}`"));
        }
    }

    for workload in &variant.workloads {
        let name = &workload.name;
        if !is_plain_client(workload) {
            reasons.push(format!("the reference model does not know what {name} does"));
            continue;
        }
        let required = required_of_client(workload, variant);
        reasons.extend(wrong_keys(name, workload.entries(None), &required, |key, value| {
            is_among(FREE_FOR_CLIENTS, key) && (key, value) != ("auto.offset.reset", "none")
        }));
    }

    if reasons.is_empty() { Ok(()) } else { Err(NotCalm(reasons.join("; "))) }
}

/// Says which values an owner lacks, and which it must not have.
fn wrong_keys(
    owner: &str,
    [values, defaults]: [BTreeMap<&'static str, String>; 2],
    required: &Required,
    is_free: impl Fn(&str, &str) -> bool,
) -> Vec<String> {
    let mut missing = Vec::new();
    let mut forbidden = Vec::new();
    for (key, value) in &values {
        if let Some((_, needed)) = required.iter().find(|(name, _)| name == key) {
            if value != needed {
                missing.push(format!("{key}={needed}"));
            }
        } else if defaults.get(key) != Some(value) && !is_free(key, value) {
            forbidden.push(format!("{key}={value}"));
        }
    }

    let mut reasons = Vec::new();
    if !missing.is_empty() {
        reasons.push(format!("{owner} needs {}", missing.join(", ")));
    }
    if !forbidden.is_empty() {
        reasons.push(format!("{owner} must not have {}", forbidden.join(", ")));
    }
    reasons
}

fn has_plain_cluster(variant: &Variant) -> bool {
    let cluster = &variant.cluster;
    let latency = cluster.link.latency;
    let has_healthy_links = cluster.links.is_empty()
        && cluster.link == LinkModel { latency, ..LinkModel::default() }
        && latency.slow() + cluster.rack_latency <= LATENCY_MAX;
    let has_healthy_machines =
        cluster.clocks.is_empty() && cluster.event_cost.is_zero() && cluster.disk_bytes.is_none();

    has_healthy_links
        && has_healthy_machines
        && cluster.ephemeral.is_empty()
        && !cluster.is_combined
        && cluster.release.is_none()
        && variant.mirror.is_none()
        && variant.tolerance.is_none()
}

fn is_plain_client(workload: &Workload) -> bool {
    if workload.is_placeholder || !workload.client().is_some_and(|client| client.is_java()) {
        return false;
    }

    match &workload.role {
        Role::Producer { load, config, .. } => {
            is_plain_load(load) && config.linger <= POLL_WORK_MAX
        }
        Role::Consumer { .. } => true,
        Role::GroupMember { membership, config, .. } => {
            is_plain_member(membership, config.max_poll_records)
        }
        Role::ShareMember { membership, config, sharing, .. } => {
            is_plain_member(membership, config.max_poll_records) && !sharing.renews
        }
        Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => false,
    }
}

fn is_plain_load(load: &ProduceLoad) -> bool {
    load.on_error == OnSendError::Log
        && load.timestamp_offset_ms == 0
        && load.resumption.is_none()
        && load.polls.is_none()
        && !load.random_arrivals
        && !load.is_past
}

fn is_plain_member(member: &Membership, poll_records: usize) -> bool {
    let poll_work =
        (member.processing + member.processing_spread).saturating_mul(poll_records as u32);
    let has_fixed_times = member.ending.is_none_or(|ending| ending.leeway == Leeway::default())
        && member.seek.is_none_or(|seek| seek.leeway.is_zero());
    let has_plain_output = member.commit == CommitStyle::Transaction
        && member.output.as_ref().is_some_and(|it| it.config.transaction_timeout == OUTPUT_TIMEOUT)
        && member.seek.is_none();

    poll_work <= POLL_WORK_MAX
        && has_fixed_times
        && (member.output.is_none() || has_plain_output)
        && member.commit != CommitStyle::Checkpoint
        && member.workers == 1
        && member.queue.is_none()
        && member.pause.is_none()
}
