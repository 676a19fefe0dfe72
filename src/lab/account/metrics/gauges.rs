//! The metrics that are no sum over one kind of entry: the work that was done, latency, lag,
//! rebalances and the results of programs. Some others only give a field of [`Counts`] its name.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_judge::RunOutcome;
use faultline_judge::check::Percentiles;
use faultline_protocol::topic_of;
use faultline_timeline::groups::Reading;
use faultline_timeline::mirror::Failover;
use faultline_timeline::writes::Outage;
use faultline_timeline::{GroupMetrics, Metric, Timeline};
use indexmap::IndexMap;
use serde::Serialize;

use super::counts::CountsOfTopics;
use crate::{Account, Counts, Harm, Metrics, Scope, Topic, View};

/// The write outages of the worst partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Outages {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub partition: String,
    pub count: u64,
    pub sum_ms: u64,
    pub longest_ms: u64,
}

impl Outages {
    pub fn of(timeline: &Timeline) -> Outages {
        let partitions = timeline.write_outages();
        let sums = partitions.iter().filter_map(|outages| Outages::of_partition(outages));
        sums.max_by_key(|outages| outages.sum_ms).unwrap_or_default()
    }

    fn of_partition(outages: &[Outage]) -> Option<Outages> {
        let longest = outages.iter().max_by_key(|outage| outage.length())?;
        Some(Outages {
            partition: longest.partition.to_string(),
            count: outages.len() as u64,
            sum_ms: outages.iter().map(Outage::length).sum::<Duration>().as_millis() as u64,
            longest_ms: longest.length().as_millis() as u64,
        })
    }
}

/// The time from the application's wish to send to the acknowledgement, in milliseconds. `None` if
/// nothing was acknowledged.
pub fn produce_latency(outcome: &RunOutcome) -> Option<Percentiles> {
    let latencies = outcome.timeline.latencies();
    Percentiles::of(latencies.map(|latency| latency.took.as_nanos() as u64).collect())
}

/// Gives each topic of the scenario its counts and its latency.
pub(super) fn topics(
    account: &Account<'_>,
    mut counts: CountsOfTopics,
    latency_of_run: Option<Percentiles>,
) -> IndexMap<String, Topic> {
    // An only topic has the latency of the run, which saves a pass over the records.
    let has_several = account.variant.topics.len() > 1;
    let mut latencies: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    if has_several {
        for latency in account.outcome.timeline.latencies() {
            let topic = topic_of(latency.partition.as_str());
            latencies.entry(topic).or_default().push(latency.took.as_nanos() as u64);
        }
    }

    let mut topics = IndexMap::new();
    for name in account.variant.topics.iter().map(|topic| topic.name.as_str()) {
        let produce_latency_ms = if has_several {
            latencies.remove(name).and_then(Percentiles::of)
        } else {
            latency_of_run
        };
        let counts = counts.remove(name).unwrap_or_default();
        topics.insert(name.to_owned(), Topic { counts, produce_latency_ms });
    }
    topics
}

/// Measures every gauge that the run can show.
pub(super) fn measure(account: &Account<'_>, metrics: &Metrics) -> BTreeMap<(View, Metric), u64> {
    let mut gauges = Gauges(BTreeMap::new());

    gauges.add_sends(View::SOURCE, &metrics.counts, metrics.produce_latency_ms);
    for (name, topic) in &metrics.topics {
        gauges.add_sends(View::topic(name), &topic.counts, topic.produce_latency_ms);
    }
    gauges.add_longest_outages(account);
    gauges.add_cluster(account);

    gauges.add_processed(account);
    for reading in &metrics.consumers.partitions {
        gauges.add_reading(reading);
    }
    if let Some(groups) = &metrics.groups {
        gauges.add_groups(groups, account.outcome);
    }

    if !account.variant.services().is_empty() {
        gauges.add_outputs(account);
    }
    if let Some(failover) = &metrics.failover {
        gauges.add_mirror(failover);
    }
    gauges.0
}

struct Gauges(BTreeMap<(View, Metric), u64>);

impl Gauges {
    /// Sets a metric, unless `value` is `None`.
    fn set(&mut self, view: View, metric: Metric, value: impl Into<Option<u64>>) {
        if let Some(value) = value.into() {
            self.0.insert((view, metric), value);
        }
    }

    /// Adds to a metric of a topic, and to that of the cluster.
    fn add(&mut self, topic: &str, metric: Metric, value: u64) {
        for view in [View::SOURCE, View::topic(topic)] {
            *self.0.entry((view, metric)).or_default() += value;
        }
    }

    /// Raises a metric of a topic, and that of the cluster, to at least `value`.
    fn raise(&mut self, topic: &str, metric: Metric, value: u64) {
        for view in [View::SOURCE, View::topic(topic)] {
            let highest = self.0.entry((view, metric)).or_default();
            *highest = value.max(*highest);
        }
    }

    fn add_sends(&mut self, view: View, counts: &Counts, latency: Option<Percentiles>) {
        self.set(view, Metric::Sent, counts.sent);
        self.set(view, Metric::Acked, counts.acked);
        self.set(view, Metric::Unknown, counts.unknown);
        self.set(view, Metric::Unconfirmed, counts.unconfirmed);
        self.set(view, Metric::SentAndMissing, counts.sent_and_missing);
        self.set(view, Metric::Compacted, counts.compacted);
        self.set(view, Metric::Read, counts.read);
        self.set(view, Metric::Latency, latency.map(|latency| latency.p99.ceil() as u64));
    }

    fn add_longest_outages(&mut self, account: &Account<'_>) {
        let outages = account.outcome.timeline.write_outages().concat();
        for &(view, kind) in &account.measured {
            if kind != Harm::WriteOutage {
                continue;
            }

            let own = outages
                .iter()
                .filter(|outage| Scope::of_partition(outage.partition).views().contains(&view));
            let longest = own.map(Outage::length).max().unwrap_or_default();
            self.set(view, Metric::LongestWriteOutage, longest.as_millis() as u64);
        }
    }

    fn add_cluster(&mut self, Account { variant, outcome, .. }: &Account<'_>) {
        let under_replicated = outcome.timeline.time_with(outcome.ended_at, |state| {
            state.isr.len() < state.replicas.len()
                && variant.topics.iter().any(|topic| topic.name == state.partition.topic.as_str())
        });
        self.set(View::SOURCE, Metric::UnderReplicated, under_replicated.as_millis() as u64);
        self.set(View::SOURCE, Metric::Throughput, outcome.timeline.throughput());
        self.set(View::SOURCE, Metric::ReadFromFollowers, outcome.timeline.read_from_followers());
    }

    fn add_processed(&mut self, account: &Account<'_>) {
        // A reader that has processed nothing has this metric too.
        for &(view, kind) in &account.measured {
            if kind == Harm::Reprocessed && view != View::TARGET {
                self.set(view, Metric::Processed, 0);
            }
        }

        for (partition, records) in account.outcome.timeline.processed() {
            self.add(topic_of(&partition), Metric::Processed, records);
        }
        for program in &account.programs {
            self.add(&program.topic, Metric::Processed, program.processed);
        }
    }

    fn add_reading(&mut self, reading: &Reading) {
        let topic = topic_of(&reading.partition);
        self.raise(topic, Metric::Lag, reading.lag);
        if reading.longest.is_some() || reading.first_unprocessed.is_some() {
            self.raise(topic, Metric::ProcessingDelay, reading.processing_delay_ms);
        }
    }

    fn add_groups(&mut self, groups: &GroupMetrics, outcome: &RunOutcome) {
        let view = View::SOURCE;
        self.set(view, Metric::Rebalancing, groups.rebalancing_ms);
        self.set(view, Metric::CommittedLag, groups.committed_lag);
        self.set(view, Metric::FinalLag, groups.final_lag);

        if outcome.timeline.has_tried_to_commit() && !outcome.state.has_unseen_commits {
            self.set(view, Metric::FailedCommits, groups.failed_commits);
        }
        if !groups.are_all_shared {
            self.set(view, Metric::Rebalances, groups.rebalances);
            self.set(view, Metric::Windows, groups.windows);
            self.set(view, Metric::BrokenWindows, groups.broken_windows);
            self.set(view, Metric::Unowned, groups.unowned_ms);
        }
    }

    /// Measures what users' programs have left behind.
    fn add_outputs(&mut self, Account { variant, outcome, .. }: &Account<'_>) {
        for topic in &variant.topics {
            let records = outcome.timeline.final_records(&outcome.history, &topic.name);
            let distinct = outcome.timeline.distinct(&records);
            self.add(&topic.name, Metric::Distinct, distinct as u64);
            self.add(&topic.name, Metric::Redundant, (records.len() - distinct) as u64);
        }

        for result in &outcome.results {
            if let Ok(expected) = &result.expected {
                let wrong = self.0.entry((View::SOURCE, Metric::WrongResults)).or_default();
                *wrong += u64::from(expected[..] != result.found[..]);
            }
        }
    }

    fn add_mirror(&mut self, failover: &Failover) {
        // Records that were written to the target itself have no age on the source.
        let is_age_known = failover.rpo_ms > 0 || failover.missing == 0;
        if failover.written > 0 && is_age_known {
            self.set(View::TARGET, Metric::Rpo, failover.rpo_ms);
        }
    }
}
