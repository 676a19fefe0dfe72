//! Turns the settings that a timeline names into changes, whichever failure mode it has.

use std::cmp::Reverse;
use std::time::Duration;

use faultline_config::{GroupProtocol, is_of_one_protocol};
use faultline_explanation::WhatHappened;
use faultline_protocol::observe::Limit;
use faultline_scenario::{Output, Role, Variant, Workload};
use faultline_statement::CandidateKind;
use itertools::Itertools as _;

use super::seen::{ROUND_MS, rounded_down};
use crate::edit::{Change, Edit, Place};
use crate::{libraries, owners};

/// A timer that ends a wait, and that may be shortened.
struct Timer {
    /// The tables that have its key.
    places: &'static [Place],
    /// The shortest value that a healthy cluster can bear, in milliseconds.
    least_ms: u64,
    caveat: Option<&'static str>,
}

fn timer_of(limit: Limit) -> Option<Timer> {
    use Place::{Cluster, Consumer, Producer};

    let timer = |places, least_ms, caveat| Timer { places, least_ms, caveat };
    match limit {
        Limit::RequestTimeout => Some(timer(&[Producer, Consumer], 2_000, Some("slow-broker"))),
        Limit::ConnectionTimeout => Some(timer(&[Producer, Consumer], 1_000, None)),
        Limit::BrokerSession => Some(timer(&[Cluster], 1_000, Some("broker-pause"))),
        Limit::QuorumFetch => Some(timer(&[Cluster], 1_000, Some("quorum-pause"))),
        Limit::ReplicaLag => Some(timer(&[Cluster], 2_000, Some("isr-shrinks"))),
        Limit::MemberSession | Limit::SilentCoordinator => {
            Some(timer(&[Consumer], 2_000, Some("member-pause")))
        }
        Limit::ConsumerSession => Some(timer(&[Cluster], 15_000, Some("member-pause"))),
        Limit::TransactionTimeout => Some(timer(&[Producer], 2_000, Some("long-transaction"))),
        Limit::FetchWait => Some(timer(&[Consumer], 100, Some("more-fetches"))),
        _ => None,
    }
}

/// The timeouts and limits of a timeline, each once. The one with the largest value is first.
pub(super) fn limits(timeline: &WhatHappened) -> Vec<(Limit, i64)> {
    let all = timeline.lines.iter().filter_map(|line| line.setting.as_ref()?.limit);
    all.sorted_by_key(|(limit, value)| (Reverse(*value), *limit)).dedup().collect()
}

/// Shorter values for each of these `timers`, in the order of their trials. The metric in
/// question must stay below `limit`.
pub(super) fn shorter(
    variant: &Variant,
    timers: impl Iterator<Item = (Limit, i64)>,
    limit: Option<Duration>,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for (kind, now_ms) in timers {
        let Some(timer) = timer_of(kind) else { continue };

        let least_ms = timer.least_ms.max(least_ms_here(variant, kind, limit));
        for value_ms in values(now_ms.unsigned_abs(), least_ms, limit) {
            changes.push(Change::of(edits(variant, kind, &timer, value_ms)));
        }
    }
    changes
}

/// The shortest value of a timer that the other settings of a scenario allow.
fn least_ms_here(variant: &Variant, kind: Limit, limit: Option<Duration>) -> u64 {
    // The brokers' bound on sessions is lowered only if the limit leaves no other way.
    let bound = variant.cluster.config.groups.min_session_timeout;
    let is_session = matches!(kind, Limit::MemberSession | Limit::SilentCoordinator);
    let is_bound = is_session && limit.is_none_or(|limit| bound <= limit * 4 / 5);
    if is_bound { bound.as_millis() as u64 } else { 0 }
}

/// A broker may hold a fetch for `fetch.max.wait.ms`, which must not time out.
fn least_request_timeout_of_consumers_ms(variant: &Variant) -> u64 {
    let consumers = variant.workloads.iter().filter_map(Workload::consumer_config);
    let longest = consumers.map(|config| config.fetch_max_wait).max().unwrap_or_default();
    longest.as_millis() as u64 + 1_000
}

/// A round value that leaves half of the `limit` to other waits. If it passes, it is made milder
/// afterwards. A value just below the limit follows, because a shorter timer is not always better:
/// a client may then retry before the new leader is known.
fn values(now_ms: u64, least_ms: u64, limit: Option<Duration>) -> Vec<u64> {
    let limit_ms = limit.map(|limit| limit.as_millis() as u64);
    let most_ms = limit_ms.map_or(now_ms, |limit_ms| limit_ms.min(now_ms)) / 2;
    let mut values =
        Vec::from_iter(ROUND_MS.into_iter().rfind(|ms| (least_ms..=most_ms).contains(ms)));

    if let Some(limit_ms) = limit_ms {
        let below_ms = limit_ms * 4 / 5;
        let unit_ms = if below_ms < 5_000 { 100 } else { 1_000 };
        let below_ms = below_ms / unit_ms * unit_ms;
        if (least_ms..now_ms).contains(&below_ms) {
            values.push(below_ms);
        }
    }
    values
}

fn edits(variant: &Variant, kind: Limit, timer: &Timer, value_ms: u64) -> Vec<Edit> {
    let mut edits = Vec::new();
    for &place in timer.places {
        let value_ms = match (kind, place) {
            (Limit::RequestTimeout, Place::Consumer) => {
                value_ms.max(least_request_timeout_of_consumers_ms(variant))
            }
            _ => value_ms,
        };
        if let Some(edit) = lowered(variant, place, kind.setting(), value_ms) {
            edits.push(Edit { caveat: timer.caveat, ..edit });
        }
    }

    if !edits.is_empty()
        && let Some(key) = companion(kind)
    {
        edits.extend(lowered(variant, Place::Cluster, key, value_ms));
    }
    edits
}

/// The setting of brokers without which a shorter timer is rejected, or ends no sooner.
fn companion(kind: Limit) -> Option<&'static str> {
    match kind {
        Limit::MemberSession | Limit::SilentCoordinator => Some("group.min.session.timeout.ms"),
        Limit::ConsumerSession => Some("group.consumer.min.session.timeout.ms"),
        Limit::TransactionTimeout => {
            Some("transaction.abort.timed.out.transaction.cleanup.interval.ms")
        }
        _ => None,
    }
}

/// An edit, and the shorter interval of heartbeats that it needs if it shortens a session. Three
/// heartbeats should fit into one.
pub(crate) fn with_heartbeat(edit: &Edit, variant: &Variant) -> Vec<Edit> {
    let key = match edit.key.as_str() {
        "broker.session.timeout.ms" => "broker.heartbeat.interval.ms",
        "session.timeout.ms" => "heartbeat.interval.ms",
        _ => return vec![edit.clone()],
    };
    let Ok(session_ms) = edit.value.parse::<u64>() else { return vec![edit.clone()] };

    let value = rounded_down(session_ms / 3).to_string();
    let heartbeat = Edit { key: key.to_owned(), value, caveat: None, ..edit.clone() };
    let intervals = owners::of(&heartbeat, variant).into_iter().filter_map(|it| it.value);
    let longest_ms = intervals.filter_map(|it| it.parse::<u64>().ok()).max();

    if longest_ms > Some(session_ms / 3) {
        vec![edit.clone(), heartbeat]
    } else {
        vec![edit.clone()]
    }
}

/// Lets a broker begin some work sooner, if an explanation says that this key has kept it waiting.
pub(super) fn sooner(variant: &Variant, key: &str) -> Option<Change> {
    const SOON_MS: u64 = 1_000;
    if !key.ends_with(".delay.ms") {
        return None;
    }
    Some(Change::of(vec![lowered(variant, Place::Cluster, key, SOON_MS)?]))
}

/// An edit of all brokers, or of all clients, that have a higher value for a key.
fn lowered(variant: &Variant, place: Place, key: &str, value: u64) -> Option<Edit> {
    let is_higher = |own: Option<&String>| own.and_then(|it| it.parse().ok()) > Some(value);
    let mut edit = Edit::new(place, key, &value.to_string());
    if place == Place::Cluster {
        return is_higher(variant.cluster.config.entries().get(key)).then_some(edit);
    }

    for workload in &variant.workloads {
        let is_producer = matches!(workload.role, Role::Producer { .. });
        let library = workload.library_with(key);
        let has_key = library.is_some_and(|it| is_producer || !it.is_only_for_producers(key))
            && !is_timer_of_brokers(key, workload);
        let [own, _] = workload.entries(None);

        if is_producer == (place == Place::Producer) && has_key && is_higher(own.get(key)) {
            edit.topics.extend_from_slice(workload.topics());
            edit.groups.extend(workload.membership().map(|member| member.group.clone()));
        }
        if let Some(Output { topic, config }) = workload.output()
            && place == Place::Producer
            && config.client.has(key)
            && is_higher(config.entries().get(key))
        {
            edit.topics.push(topic.clone());
        }
    }
    libraries::only_shorter(libraries::accepted(edit, variant), variant)
}

/// Under the consumer protocol (KIP-848), a member refuses a session of its own.
fn is_timer_of_brokers(key: &str, member: &Workload) -> bool {
    let protocol = member.consumer_config().map(|config| config.group_protocol);
    protocol == Some(GroupProtocol::Consumer) && is_of_one_protocol(key)
}

/// The candidates that loosen the limits of a timeline. Against a wait, more patience is no help.
pub(super) fn candidate_kinds(timeline: &WhatHappened, is_wait: bool) -> Vec<CandidateKind> {
    use CandidateKind::*;

    let of_limit = |limit: Limit| -> &[CandidateKind] {
        match limit {
            Limit::MinIsr => &[SpareReplica],
            Limit::FetchBytes | Limit::FetchWait => &[DefaultFetchMinBytes],
            Limit::PollInterval | Limit::RebalanceTimeout if is_wait => &[SmallerPolls],
            Limit::RecordLock if is_wait => &[ShorterShareRecordLockDuration],
            _ if is_wait => &[],
            Limit::RequestTimeout | Limit::ProduceTimeout => &[LongerRequestTimeout],
            Limit::DeliveryTimeout => &[LongerDeliveryTimeout],
            Limit::Retries => &[MoreRetries],
            Limit::MaxBlock => &[LongerMaxBlock],
            Limit::RequestSize | Limit::MessageSize | Limit::SegmentSize => &[HigherLimitsOnSizes],
            Limit::PollInterval | Limit::RebalanceTimeout => &[SmallerPolls, LongerMaxPollInterval],
            Limit::SilentCoordinator | Limit::MemberSession => &[LongerSessionTimeout],
            Limit::RetentionTime => &[LongerRetention],
            Limit::RetentionSize => &[NoRetentionBySize],
            Limit::TombstoneRetention => &[LongerDeleteRetention],
            Limit::RecordLock => &[RenewLocks, LongerLocks],
            Limit::OffsetsRetention => &[LongerOffsetsRetention],
            Limit::TransactionTimeout => &[LongerTransactionTimeout],
            // A longer time for these would only postpone the harm, or is no help to a record.
            Limit::ProducerExpiration
            | Limit::TransactionalIdExpiration
            | Limit::ConnectionTimeout
            | Limit::BrokerSession
            | Limit::QuorumFetch
            | Limit::ReplicaLag
            | Limit::ConsumerSession => &[],
        }
    };
    limits(timeline).into_iter().flat_map(|(limit, _)| of_limit(limit)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_long_fetches_of_a_consumer_bound_only_its_own_request_timeout() {
        for library in ["franz-go", "kafkajs", "java"] {
            let text = format!(
                "# Two clients.
                topic = [{{ name = 't', replication-factor = 3 }}]
                workload = [{{ kind = 'produce', topic = 't', records = 1, acks = 'all' }},
                    {{ kind = 'consume', topic = 't', group = 'g', client = '{library}', \
                        config = {{ 'fetch.max.wait.ms' = 5000 }} }}]"
            );
            let scenario = faultline_scenario::parse("two", "", &text).unwrap();
            let timers = [(Limit::RequestTimeout, 10_000)].into_iter();
            let changes = shorter(&scenario.variants[0], timers, None);

            let values = Vec::from_iter(changes[0].edits.iter().map(|it| (it.place, &*it.value)));
            assert_eq!(values, [(Place::Producer, "5000"), (Place::Consumer, "6000")], "{library}");
        }
    }

    #[test]
    fn a_timer_gets_a_round_value_with_room_and_then_one_just_below_the_limit() {
        let limit = |seconds| Some(Duration::from_secs(seconds));
        assert_eq!(values(30_000, 2_000, limit(15)), [5_000, 12_000]);
        assert_eq!(values(9_000, 1_000, limit(2)), [1_000, 1_600]);
        assert_eq!(values(9_000, 1_000, limit(15)), [3_000]);
        assert_eq!(values(30_000, 2_000, None), [10_000]);
    }
}
