//! Divides a run into steps of equal length. Each step says how producers fared, and which brokers and leaders were missing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_judge::RunOutcome;
use faultline_protocol::BrokerId;
use faultline_protocol::observe::{BrokerEvent, Observation};
use faultline_scenario::Variant;
use faultline_trace::{TraceKind, broker_of};
use faultline_world::Time;
use serde::Serialize;

use super::service::{rates, spans};

/// One part of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Step {
    /// Seconds since the workloads began.
    pub from_s: u64,
    /// Brokers that were down for some of the time.
    pub down: Vec<BrokerId>,
    pub acked_per_s: u64,
    /// The 99th percentile of the latency of the records that were acknowledged in this step.
    pub p99_ms: u64,
    /// Batches that producers will send again.
    pub retries: u64,
    /// The time in which at least one partition had no leader.
    pub leaderless_ms: u64,
    /// The time in which at least one partition had fewer in-sync replicas than `min.insync.replicas`.
    pub below_min_isr_ms: u64,
}

/// Divides the run into steps of `seconds`, until its producers had sent everything.
pub fn steps(variant: &Variant, outcome: &RunOutcome, seconds: u64) -> Vec<Step> {
    let min_isr = |topic: &str| {
        let topic = variant.topics.iter().find(|of| of.name == topic)?;
        Some(topic.effective_config(&variant.cluster.config).min_insync_replicas)
    };
    let leaderless = spans(outcome, |of| min_isr(of.topic).is_some() && of.leader == BrokerId::NONE);
    let below = spans(outcome, |of| min_isr(of.topic).is_some_and(|min| (of.isr.len() as i32) < min));
    let mut down: Vec<(BrokerId, (Time, Time))> = Vec::new();
    let (mut stopped, mut retries) = (BTreeMap::new(), Vec::new());
    for event in &outcome.trace {
        match (&event.what, broker_of(&event.machine)) {
            (
                TraceKind::Stopped { .. } | TraceKind::Observed(Observation::Broker(BrokerEvent::CleanShutdown)),
                Some(broker),
            ) => drop(stopped.insert(broker, event.at)),
            (TraceKind::Started, Some(broker)) => {
                down.extend(stopped.remove(&broker).map(|since| (broker, (since, event.at))));
            }
            (TraceKind::BatchRetried { .. }, _) => retries.push(event.at),
            _ => {}
        }
    }
    down.extend(stopped.into_iter().map(|(broker, since)| (broker, (since, outcome.ended_at))));

    let part = Duration::from_secs(seconds);
    let rates = rates(outcome, &[], part);
    let parts = rates.sent.iter().rposition(|sent| *sent > 0).map_or(0, |last| last + 1);
    let step = |index: usize| {
        let from = outcome.started_at + part * index as u32;
        let within =
            |&(since, until): &(Time, Time)| until.clamp(from, from + part).since(since.clamp(from, from + part));
        let sum = |spans: &[(Time, Time)]| spans.iter().map(within).sum::<Duration>().as_millis() as u64;
        let away: BTreeSet<BrokerId> = down.iter().filter(|(_, span)| !within(span).is_zero()).map(|of| of.0).collect();
        Step {
            from_s: seconds * index as u64,
            down: away.into_iter().collect(),
            acked_per_s: rates.acked[index] / seconds,
            p99_ms: rates.p99_ms[index],
            retries: retries.iter().filter(|at| (from..from + part).contains(*at)).count() as u64,
            leaderless_ms: sum(&leaderless),
            below_min_isr_ms: sum(&below),
        }
    };
    (0..parts).map(step).collect()
}
