//! Fits the load of a user's scenario to a search.
//!
//! A fault shows its harm only while records arrive, so a short load is extended. A large one makes
//! every run expensive, so the search plays a small copy of it.

use std::time::Duration;

use faultline_scenario::{
    Comparison, Expectation, Fault, OnSendError, Rate, Reduction, Role, Scenario, Timeouts,
    Variant, Workload,
};
use faultline_verdict::Metric;

use crate::incidents::Played;
use crate::reparsed;

/// A run with more records takes several seconds, so it is searched on a copy.
const RECORDS_MAX: u64 = 20_000;

/// No fault is prolonged beyond this in order to outlast a limit.
const OUTLASTED_MAX: Duration = Duration::from_secs(600);

/// The records per second of a producer that has no rate of its own.
pub const PACE: u64 = 10;

/// These metrics grow with the load, whatever the faults are.
const TOTALS: [Metric; 6] = [
    Metric::Sent,
    Metric::Acked,
    Metric::Aborted,
    Metric::Read,
    Metric::Processed,
    Metric::Compacted,
];

/// The way from a large scenario to the copy on which it is searched, and back.
#[derive(Clone, Debug)]
pub(crate) struct SmallCopy(Reduction);

impl SmallCopy {
    /// `None` if the variant is small, or cannot be reduced. A weighted copy is preferred, because
    /// it keeps the harm that depends on the load.
    pub fn of(variant: &Variant) -> Option<SmallCopy> {
        let records = variant.producers().map(|(_, load, _)| load.records);
        if records.fold(0, u64::saturating_add) <= RECORDS_MAX {
            return None;
        }
        Reduction::all_of(variant).pop().map(SmallCopy)
    }

    /// `None` if the copy is no valid scenario.
    pub fn apply(&self, scenario: &Scenario) -> Option<Scenario> {
        reparsed(&self.0.apply(scenario))
    }

    /// Returns the faults of a copy as they are at full size.
    pub fn restore(&self, faults: &[Fault]) -> Vec<Fault> {
        let mut faults = faults.to_vec();
        for fault in &mut faults {
            self.0.restore_fault(fault);
        }
        faults
    }
}

/// The small copy of a scenario with one variant, if that is large.
pub fn reduced(scenario: &Scenario) -> Option<Scenario> {
    SmallCopy::of(&scenario.variants[0])?.apply(scenario)
}

/// Whether an expectation still means the same if the producers send for another time.
pub fn holds_for_any_length(expected: &Expectation) -> bool {
    let metric = expected.metric.parse::<Metric>().ok();
    if metric == Some(Metric::Throughput) {
        return matches!(expected.compare, Comparison::Gt | Comparison::Ge);
    }

    let is_total = metric.is_some_and(|metric| TOTALS.contains(&metric));
    is_upper_limit(expected) && !is_total
}

fn is_upper_limit(expected: &Expectation) -> bool {
    expected.compare.holds(0, expected.value) && !expected.compare.holds(u64::MAX, expected.value)
}

/// The length of a fault that outlasts every timeout, and then every limit of `[expect]`. Only such
/// a fault shows that a harm lasts as long as its cause.
pub fn long_fault(variant: &Variant) -> Duration {
    let limits = variant.expect.iter().filter(|expected| holds_for_any_length(expected));
    let times = limits.map(|limit| time_to_break(limit, variant));

    // An application that sends a record again does so after the delivery timeout.
    let resending = variant.producers().filter(|(_, load, _)| load.on_error == OnSendError::Resend);
    let timeouts = resending.map(|(.., config)| config.delivery_timeout);
    let longest = times.chain(timeouts).max().unwrap_or_default();

    // A harm may begin only when a timeout has passed.
    let length = Timeouts::of(variant).long + longest.min(OUTLASTED_MAX);
    Duration::from_secs(length.as_secs_f64().ceil() as u64)
}

/// Whether any setting could keep the expectations while this client is frozen or cut off. None
/// can if they limit its waiting, and no other client can do its work.
pub(crate) fn may_be_held_up(client: &Workload, variant: &Variant) -> bool {
    use Metric::*;

    let waits: &[Metric] = if client.load().is_some() {
        &[WriteOutage, TotalWriteOutage, Latency, ProcessingDelay, Failed, Throughput]
    } else {
        &[
            Stall,
            Recovery,
            ReadDelay,
            ProcessingDelay,
            Lag,
            CommittedLag,
            CommitOutage,
            TotalUnowned,
        ]
    };
    let is_limited =
        variant.expect.iter().any(|it| waits.iter().any(|wait| wait.name() == it.metric));

    let group_of = |workload: &Workload| workload.membership().map(|it| it.group.clone());
    let is_peer =
        |other: &Workload| other.name != client.name && group_of(other) == group_of(client);
    !is_limited || (client.membership().is_some() && variant.workloads.iter().any(is_peer))
}

/// The time that a standstill needs to exceed a limit.
fn time_to_break(limit: &Expectation, variant: &Variant) -> Duration {
    let metric = limit.metric.parse::<Metric>().ok();
    if metric.is_some_and(Metric::is_time) {
        return Duration::from_millis(limit.value);
    }

    let mut time = Duration::ZERO;
    if metric == Some(Metric::Failed) {
        let timeouts = variant.producers().map(|(.., config)| config.delivery_timeout);
        time = timeouts.max().unwrap_or_default();
    }

    let rate = rate(variant);
    if is_upper_limit(limit) && Reduction::scales(&limit.metric) && rate > 0.0 {
        // A fault may hit only the partitions of one leader.
        let partitions = variant.topics.iter().map(|topic| topic.partitions as u32).sum::<u32>();
        let leaders = f64::from(partitions.min(variant.cluster.brokers));
        let seconds = limit.value as f64 * leaders / rate;
        time += Duration::from_secs_f64(seconds.min(OUTLASTED_MAX.as_secs_f64()));
    }
    time
}

/// The time for which a load must last to meet a long fault, a second one, and the recovery.
pub fn needed_load(variant: &Variant) -> Duration {
    long_fault(variant) + 3 * Timeouts::of(variant).recovery
}

/// The records per second of all producers.
pub fn rate(variant: &Variant) -> f64 {
    let rates = variant.workloads.iter().filter_map(rate_of);
    rates.map(Rate::records_per_second).sum()
}

/// The rate of a producer that sends after time zero.
fn rate_of(workload: &Workload) -> Option<Rate> {
    if workload.is_past() { None } else { workload.load()?.rate }
}

/// The time at which a producer with a rate sends its last record.
fn end_of(workload: &Workload, duration: Option<Duration>) -> Option<Duration> {
    let end = workload.start.saturating_add(rate_of(workload)?.due(workload.load()?.records));
    Some(duration.map_or(end, |duration| duration.min(end)))
}

/// The time at which the last record is due. A fault before then meets writes.
pub fn end_of_load(own: &Scenario) -> Duration {
    let ends = own.variants[0].workloads.iter().filter_map(|it| end_of(it, own.duration));
    ends.max().or(own.duration).unwrap_or(Duration::from_secs(1))
}

/// Gives a rate to the producers of each topic that would otherwise get all its records at once.
/// Returns whether there are any.
pub(crate) fn pace(variant: &mut Variant) -> bool {
    let with_rate = variant.workloads.iter().filter(|workload| rate_of(workload).is_some());
    let steady_topics: Vec<String> = with_rate.flat_map(Workload::topics).cloned().collect();

    let mut has_paced = false;
    for workload in &mut variant.workloads {
        if let Role::Producer { topic, load, .. } = &mut workload.role
            && !load.is_past
            && !steady_topics.contains(topic)
        {
            load.rate = Some(Rate::per_second(PACE));
            load.records = load.records.min(PACE * 60);
            has_paced = true;
        }
    }
    has_paced
}

/// Lets the load of the only variant end at this time, and leaves `duration` to the caller. A
/// producer that ends well before the others of its topic is a phase, which is not prolonged.
pub(crate) fn send_until(scenario: &mut Scenario, end: Duration) {
    let duration = scenario.duration;
    let before = scenario.variants[0].workloads.clone();

    for workload in &mut scenario.variants[0].workloads {
        let Some(own_end) = end_of(workload, duration) else { continue };
        let Role::Producer { topic, load, .. } = &mut workload.role else { continue };
        let Some(rate) = load.rate else { continue };

        let of_topic = before.iter().filter(|other| other.has_topic(topic));
        let last_end = of_topic.filter_map(|other| end_of(other, duration)).max();
        let is_phase = load.exits_after.is_some() || Some(own_end.mul_f64(1.25)) < last_end;

        let time = if is_phase { end.min(own_end) } else { end };
        let seconds = time.saturating_sub(workload.start).as_secs_f64();
        load.records = ((rate.records_per_second() * seconds).round() as u64).max(1);
    }
}

/// Returns a scenario of one variant whose load lasts long enough for the faults that `[tolerate]`
/// admits. `None` if it does already, or if an expectation depends on its length.
pub fn extended(own: &Scenario) -> Option<Scenario> {
    let variant = &own.variants[0];
    let needed = needed_load(variant);
    let end = end_of_load(own);

    let can_extend = variant.tolerance.is_some()
        && variant.expect.iter().all(holds_for_any_length)
        && rate(variant) > 0.0
        && variant.mirror.is_none()
        && !variant.has_commands();
    if !can_extend || end >= needed {
        return None;
    }

    let mut longer = own.clone();
    send_until(&mut longer, needed);
    longer.duration = own.duration.map(|duration| duration + (needed - end));
    reparsed(&longer)
}

/// Whether the extension of a scenario passes without faults, or there is none. A consumer may
/// keep up with a short burst and a disk may hold it, although neither would last for minutes.
pub(crate) fn bears_extension(own: &Scenario) -> bool {
    let Some(mut longer) = extended(own) else { return true };
    longer.variants[0].faults.clear();
    Played::run(&reduced(&longer).unwrap_or(longer)).failure.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: &str = "# A short load.
        duration = '12s'
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [
          { kind = 'produce', topic = 't', records = 100, rate = 10, acks = 'all' },
          { kind = 'produce', topic = 't', records = 500, rate = 500, acks = 'all' },
        ]
        tolerate = { machines = 1 }
        expect.'*' = { lost = 0 }";

    fn read(text: &str) -> Scenario {
        faultline_scenario::parse("short", "", text).unwrap()
    }

    #[test]
    fn a_short_load_is_extended_but_a_burst_stays_a_burst() {
        let longer = extended(&read(SHORT)).unwrap();
        let records = Vec::from_iter(longer.variants[0].producers().map(|(_, it, _)| it.records));
        assert_eq!(records, [1_040, 500]);
        assert_eq!(longer.duration, Some(Duration::from_secs(106)));
    }

    #[test]
    fn a_load_whose_records_are_counted_stays() {
        assert_eq!(extended(&read(&SHORT.replace("lost = 0", "acked = 600"))), None);
    }

    #[test]
    fn a_long_fault_outlasts_each_kind_of_limit() {
        for (limit, seconds) in
            [("lost = 0", 50), ("failed = 0", 170), ("write-outage = '< 90s'", 140)]
        {
            let scenario = read(&SHORT.replace("lost = 0", limit));
            assert_eq!(long_fault(&scenario.variants[0]).as_secs(), seconds, "{limit}");
        }
    }
}
