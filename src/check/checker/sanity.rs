//! Lists before a run the limits that can keep a client from finishing. The client has the
//! guarantee of progress until it reaches one of them, which `state/limits.rs` notes.

use std::time::Duration;

use faultline_config::{
    BrokerConfig, ConsumerConfig, GroupProtocol, JOIN_TIMEOUT_LAPSE, MetadataRecovery,
    ReplicaSelector,
};
use faultline_protocol::ErrorCode;
use faultline_protocol::coordinators::OFFSETS_TOPIC;
use faultline_scenario::{
    Action, Output, ProcessAction, Role, Target, Variant, Workload, topology,
};
use faultline_world::name::Name;

use crate::Setting;
use crate::state::limits::{Limit, Sign};

/// A client that waits longer between its connections may not get through before the run ends.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// A transactional producer may be idle for this long, such as during a rebalance.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// The record of a small group fits into a batch of this size.
const GROUP_RECORD_BYTES: u64 = 1_000;

/// The trace has no event for a request that a consumer gives up, or for a backoff that still runs.
const CLIENT_TIMEOUTS: Limit = Limit { setting: Setting::ClientTimeouts, sign: Sign::Unseen };

/// The limits that can keep a client from finishing in a cluster without faults.
pub(crate) fn limits(variant: &Variant, workload: &Workload) -> Vec<Limit> {
    let cluster = &variant.cluster;
    let brokers = &variant.cluster.config;
    let latencies =
        cluster.links.iter().filter_map(|link| link.latency).map(|latency| latency.slow());
    let round_trip = latencies.fold(cluster.link.latency.slow(), Duration::max) * 2;

    let mut limits = match &workload.role {
        Role::Producer { config, .. } => {
            let gives_up = may_never_get_response(
                config.request_timeout,
                config.reconnect_backoff,
                round_trip,
            );
            if gives_up { vec![CLIENT_TIMEOUTS] } else { Vec::new() }
        }
        Role::Consumer { config, .. }
        | Role::GroupMember { config, .. }
        | Role::ShareMember { config, .. } => {
            limits_of_consumer(variant, workload, config, round_trip)
        }
        Role::Program { .. } => {
            limits_of_consumer(variant, workload, &ConsumerConfig::default(), round_trip)
        }
        Role::Command { .. } | Role::Companion { .. } => Vec::new(),
    };

    let may_expire =
        workload.transactional_id().is_some() && brokers.transactions.id_expiration < IDLE_MAX;
    if may_expire {
        let sign = Sign::Error(ErrorCode::InvalidProducerIdMapping);
        limits.push(Limit { setting: Setting::TransactionalIdExpired, sign });
    }
    limits
}

/// The time until a client's first response. Connecting, ApiVersions and the request each take one
/// round trip.
fn first_response_time(round_trip: Duration) -> Duration {
    round_trip * 3
}

/// Whether a client gives up before its first response, or waits too long before it tries again.
fn may_never_get_response(timeout: Duration, backoff: Duration, round_trip: Duration) -> bool {
    timeout <= first_response_time(round_trip) || backoff > BACKOFF_MAX
}

/// Whether a consumer closes each connection before it is of use. The timeout of the setup doubles
/// after each attempt, up to its maximum.
fn may_never_connect(config: &ConsumerConfig, round_trip: Duration) -> bool {
    let rebootstraps = config.metadata_recovery_strategy == MetadataRecovery::Rebootstrap;
    let trigger = config.metadata_recovery_rebootstrap_trigger;
    let (first, longest) = config.connection_timeouts();

    first.is_zero()
        || longest <= round_trip
        || (rebootstraps && trigger <= first_response_time(round_trip))
}

fn limits_of_consumer(
    variant: &Variant,
    workload: &Workload,
    config: &ConsumerConfig,
    round_trip: Duration,
) -> Vec<Limit> {
    let brokers = &variant.cluster.config;
    let mut limits = Vec::new();

    // The broker's wait and the transfer of a full response use up a part of the request timeout.
    let is_held = config.fetch_min_bytes > 1;
    let held = if is_held { config.fetch_wait_at_broker() } else { Duration::ZERO };
    let transfer = largest_fetch_time(variant, workload, config).unwrap_or(Duration::ZERO);
    let timeout = config.fetch_deadline().saturating_sub(held + transfer);
    let timeout = timeout.min(config.request_timeout);
    if may_never_get_response(timeout, config.reconnect_backoff, round_trip)
        || may_never_connect(config, round_trip)
    {
        limits.push(CLIENT_TIMEOUTS);
    }

    let reads_followers =
        brokers.replica_selector != ReplicaSelector::Leader && !config.client_rack.is_empty();
    if reads_followers && do_idle_followers_time_out(brokers, round_trip) {
        limits.push(Limit { setting: Setting::FetcherTimeouts, sign: Sign::ReferredToFollower });
    }

    if workload.membership().is_none() {
        return limits;
    }
    limits.extend(limits_of_member(variant, config, round_trip));

    if let Some(Output { topic, config }) = workload.output()
        && let Some(output) = variant.topics.iter().find(|known| known.name == *topic)
    {
        if may_never_get_response(config.request_timeout, config.reconnect_backoff, round_trip) {
            limits.push(CLIENT_TIMEOUTS);
        }

        let segment_bytes = output.effective_config(brokers).log.segment_bytes as usize;
        if segment_bytes < config.batch_size {
            let topic = Name::of(&output.name);
            let sign = Sign::WriteRejected { topic, error: ErrorCode::RecordListTooLarge };
            limits.push(Limit { setting: Setting::BatchTooLarge, sign });
        }
    }
    limits
}

/// The limits that can keep a member out of its group.
fn limits_of_member(
    variant: &Variant,
    member: &ConsumerConfig,
    round_trip: Duration,
) -> Vec<Limit> {
    let brokers = &variant.cluster.config;
    let mut limits = Vec::new();
    let mut add = |setting, sign| limits.push(Limit { setting, sign });

    if backs_off_beyond_session(brokers, member, round_trip) {
        add(Setting::ClientTimeouts, Sign::SessionExpired);
    }

    for broker in broker_configs(variant) {
        if let Some(error) = rejection(&broker, member) {
            add(Setting::MemberRejected, Sign::Error(error));
        }
        if limits_group_size(&broker) {
            add(Setting::MemberRejected, Sign::Error(ErrorCode::GroupMaxSizeReached));
        }
    }

    if do_group_writes_time_out(variant) {
        add(Setting::CoordinatorLimits, Sign::Unseen);
    }
    if brokers.log.max_message_bytes < GROUP_RECORD_BYTES {
        let topic = Name::of(OFFSETS_TOPIC);
        let sign = Sign::WriteRejected { topic, error: ErrorCode::MessageTooLarge };
        add(Setting::CoordinatorLimits, sign);
    }
    if does_first_join_time_out(brokers, member) {
        add(Setting::CoordinatorLimits, Sign::RebalanceBegun);
    }
    if may_expire_while_joining(variant, member, round_trip) {
        add(Setting::CoordinatorLimits, Sign::SessionExpired);
    }
    limits
}

/// Whether a follower's connection closes before the leader responds to a fetch without records.
fn do_idle_followers_time_out(brokers: &BrokerConfig, round_trip: Duration) -> bool {
    let fetch_wait = brokers.replica_fetch_wait_max;
    let follower_gives_up =
        brokers.replica_socket_timeout <= fetch_wait + first_response_time(round_trip);

    // A leader also closes a connection as idle while it holds a fetch.
    let idle_limit = u64::try_from(brokers.connections_max_idle_ms).map(Duration::from_millis);
    follower_gives_up || idle_limit.is_ok_and(|limit| limit <= fetch_wait)
}

/// Whether a member's session may end between two heartbeats. With the consumer protocol, Java's
/// client waits for `retry.backoff.ms` and its jitter of a fifth after each response.
fn backs_off_beyond_session(
    brokers: &BrokerConfig,
    member: &ConsumerConfig,
    round_trip: Duration,
) -> bool {
    member.group_protocol == GroupProtocol::Consumer
        && member.retry_backoff * 6 / 5 + round_trip >= brokers.groups.consumer_session_timeout
}

/// The time that the largest response to a consumer spends on its link. `None` if no bandwidth
/// limits that link.
fn largest_fetch_time(
    variant: &Variant,
    consumer: &Workload,
    config: &ConsumerConfig,
) -> Option<Duration> {
    let bandwidth = lowest_bandwidth(variant, consumer)?;

    let mut bytes = 0.0_f64;
    for topic in variant.topics.iter().filter(|topic| consumer.has_topic(&topic.name)) {
        let loads = variant.producers().filter(|(name, ..)| **name == topic.name);
        let written: f64 =
            loads.map(|(_, load, _)| load.records as f64 * load.value_bytes as f64).sum();
        let limit = f64::from(config.max_partition_fetch_bytes) * f64::from(topic.partitions);
        bytes += written.min(limit);
    }
    Some(Duration::from_secs_f64(bytes.min(config.fetch_max_bytes.into()) / bandwidth as f64))
}

/// The lowest bandwidth among the links from brokers to a client, if any of them has a limit.
fn lowest_bandwidth(variant: &Variant, client: &Workload) -> Option<u64> {
    let cluster = &variant.cluster;

    // The list of all links is quadratic in the machines, and most scenarios do not need it.
    if variant.mirror.is_none() && cluster.links.iter().all(|link| link.bandwidth.is_none()) {
        return cluster.link.bandwidth;
    }

    let links = topology::links(variant);
    let brokers = topology::names(&Target::Brokers, variant);
    let link_from = |broker| links.get(&(broker, client.name().clone())).unwrap_or(&cluster.link);
    brokers.into_iter().filter_map(|broker| link_from(broker).bandwidth).min()
}

/// Whether the settings of the brokers may keep a member from forming a group of its own.
pub fn may_never_form(variant: &Variant, member: &ConsumerConfig) -> bool {
    let brokers = &variant.cluster.config;
    do_group_writes_time_out(variant)
        || brokers.log.max_message_bytes < GROUP_RECORD_BYTES
        || does_first_join_time_out(brokers, member)
        || broker_configs(variant).iter().any(|broker| rejection(broker, member).is_some())
}

fn does_first_join_time_out(brokers: &BrokerConfig, member: &ConsumerConfig) -> bool {
    let longest = member.join_deadline().min(member.rebalance_timeout() + JOIN_TIMEOUT_LAPSE);
    brokers.groups.initial_rebalance_delay >= longest
}

/// Whether a coordinator's write takes longer than `offsets.commit.timeout.ms`.
fn do_group_writes_time_out(variant: &Variant) -> bool {
    let brokers = &variant.cluster.config;
    let groups = &variant.cluster.config.groups;
    let held = if brokers.replica_fetch_min_bytes > 1 {
        brokers.replica_fetch_wait_max
    } else {
        Duration::ZERO
    };

    // The leader and then its followers may flush.
    let write_time = held + variant.cluster.disk.fsync * 2;
    write_time >= groups.offsets_commit_timeout
}

/// Whether a session may end before the member's join is committed. With a tiny
/// `replica.fetch.max.bytes`, followers copy one batch in each round trip. Every member that
/// expires and rejoins then queues two more batches.
fn may_expire_while_joining(
    variant: &Variant,
    member: &ConsumerConfig,
    round_trip: Duration,
) -> bool {
    let brokers = &variant.cluster.config;
    let session = match member.group_protocol {
        GroupProtocol::Classic => member.session_timeout,
        GroupProtocol::Consumer => brokers.groups.consumer_session_timeout,
    };
    let members =
        variant.consumers().filter(|(.., membership)| membership.is_some()).count() as u32;
    (brokers.replica_fetch_max_bytes as u64) < GROUP_RECORD_BYTES
        && session <= round_trip * 2 * members
}

/// The first settings of the brokers, and those of each scheduled restart.
fn broker_configs(variant: &Variant) -> Vec<BrokerConfig> {
    let mut configs = vec![variant.cluster.config.clone()];
    for fault in &variant.faults {
        let Action::Process(ProcessAction::Restart { config: changes }) = &fault.action else {
            continue;
        };

        let mut restarted = variant.cluster.config.clone();
        for (key, value) in changes {
            restarted.set(key, value).expect("checked when the scenario was read");
        }
        configs.push(restarted);
    }
    configs
}

/// Members that have crashed or missed a response count too, so any limit of the size can be
/// reached.
fn limits_group_size(broker: &BrokerConfig) -> bool {
    let defaults = BrokerConfig::default().groups;
    broker.groups.max_size < defaults.max_size
        || broker.groups.consumer_max_size < defaults.consumer_max_size
}

/// The error with which a broker rejects the settings of a member.
fn rejection(broker: &BrokerConfig, member: &ConsumerConfig) -> Option<ErrorCode> {
    let groups = &broker.groups;
    match member.group_protocol {
        GroupProtocol::Classic => {
            let allowed = groups.min_session_timeout..=groups.max_session_timeout;
            let is_allowed = allowed.contains(&member.session_timeout);
            if is_allowed { None } else { Some(ErrorCode::InvalidSessionTimeout) }
        }
        GroupProtocol::Consumer => {
            let wanted = member.group_remote_assignor.assignor()?;
            let is_known = groups.consumer_assignors.assignors().contains(&wanted);
            if is_known { None } else { Some(ErrorCode::UnsupportedAssignor) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a consumer of 1 MB has the guarantee of progress in this network.
    fn is_sane(network: &str) -> bool {
        let text = format!(
            "# A claim.\n[cluster]\n{network}\n[[topic]]\nname = 't'\nreplication-factor = 3\n\
             [[workload]]\nkind = 'produce'\ntopic = 't'\nrecords = 1000\nvalue-bytes = 1000\n\
             acks = 'all'\n\
             [[workload]]\nkind = 'consume'\ntopic = 't'\n"
        );
        let variant = &faultline_scenario::parse("links", "", &text).unwrap().variants[0];
        limits(variant, &variant.workloads[1]).is_empty()
    }

    #[test]
    fn only_the_link_that_carries_a_fetch_can_withdraw_progress() {
        let link = |to, speed| {
            format!("[[link]]\nfrom = 'brokers'\nto = 'client({to})'\nbandwidth = '{speed}'")
        };
        assert!(!is_sane("bandwidth = '10kB/s'"));
        assert!(!is_sane(&link("consumer-1", "10kB/s")));
        assert!(is_sane(&link("consumer-1", "100kB/s")));
        assert!(is_sane(&link("producer-1", "10kB/s")));
        assert!(is_sane(&format!("bandwidth = '10kB/s'\n{}", link("consumer-1", "1MB/s"))));
    }
}
