//! The cross-check on the write outage, and on latencies.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use faultline_config::{Acks, ProducerConfig};
use faultline_protocol::observe::{ControllerEvent, Observation};
use faultline_protocol::topic_of;
use faultline_scenario::{Role, Workload};
use faultline_trace::{
    MemberEvent, OperationError, SendEvent, TraceEvent, TraceKind, TransactionCall,
};
use faultline_world::Time;
use faultline_world::name::Name;
use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use super::{CompleteRun, RecordId, grouped};

/// A partition, or a whole topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Place {
    topic: &'static str,
    /// The number of the partition. `None` stands for all of them.
    partition: Option<i32>,
}

impl Place {
    fn whole_topic(self) -> Place {
        Place { partition: None, ..self }
    }
}

fn place(partition: Name) -> Place {
    Place {
        topic: topic_of(partition.as_str()),
        partition: partition.rsplit('-').next().and_then(|number| number.parse().ok()),
    }
}

/// A time in which a producer waits to write. Events are given by their index in the trace.
struct Wait {
    place: Place,
    events: Range<usize>,
    has_failed: bool,
}

#[derive(Default)]
pub struct Sends {
    /// By producer.
    waits: FxHashMap<Name, Vec<Wait>>,
    /// The acknowledgements in each partition and in each topic, by producer.
    acks: FxHashMap<(Name, Place), Vec<usize>>,
    /// The events at which each member has left its failed output to another one.
    withdrawals: FxHashMap<Name, Vec<usize>>,
    /// The first wish to send each record, and the event at which it got its partition.
    pub wanted: FxHashMap<RecordId, (Time, usize)>,
    /// The first acknowledgement of each record, with its offset.
    pub acked: FxHashMap<RecordId, (usize, Option<i64>)>,
}

impl Sends {
    pub fn of(run: &CompleteRun<'_>) -> Sends {
        let mut sends = Sends::default();
        // The events of each value of each producer. Those of a blocked application have no value.
        let mut lives: FxHashMap<(Name, Option<u64>), Vec<usize>> = FxHashMap::default();
        let mut calls: FxHashMap<Name, Vec<usize>> = FxHashMap::default();
        for (at, event) in run.trace.iter().enumerate() {
            use SendEvent::{AwaitsPartition, GotNoPartition, Overdue};
            let value = match event.what {
                TraceKind::Acked { partition, value, offset } => {
                    sends.acked.entry((partition, value)).or_insert((at, offset));
                    for place in [place(partition), place(partition).whole_topic()] {
                        sends.acks.entry((event.machine, place)).or_default().push(at);
                    }
                    Some(value)
                }
                TraceKind::Send(
                    AwaitsPartition { value, .. }
                    | GotNoPartition { value, .. }
                    | Overdue { value, .. },
                )
                | TraceKind::Sent { value, .. }
                | TraceKind::Failed { value, .. }
                | TraceKind::Unknown { value, .. } => Some(value),
                TraceKind::Send(SendEvent::Blocked { .. } | SendEvent::Unblocked) => None,
                TraceKind::Send(SendEvent::Withdrawn) => {
                    sends.withdrawals.entry(event.machine).or_default().push(at);
                    continue;
                }
                TraceKind::Transaction { call, .. } => {
                    // Any call creates the entry, which marks the producer as transactional.
                    let ends = calls.entry(event.machine).or_default();
                    if !matches!(call, TransactionCall::Begin | TransactionCall::CommitSent) {
                        ends.push(at);
                    }
                    continue;
                }
                _ => continue,
            };
            lives.entry((event.machine, value)).or_default().push(at);
        }

        for ((producer, _), life) in lives {
            let waits = sends.follow(run, &life, calls.get(&producer).map(Vec::as_slice));
            let never_waits =
                config_of(run, producer).is_some_and(|config| config.acks == Acks::Zero);
            if !never_waits {
                sends.waits.entry(producer).or_default().extend(waits);
            }
        }
        sends
    }

    /// Follows the events of one value. A transactional producer has `calls`, with which it ended
    /// its transactions.
    fn follow(
        &mut self,
        run: &CompleteRun<'_>,
        life: &[usize],
        calls: Option<&[usize]>,
    ) -> Vec<Wait> {
        let mut waits = Vec::new();
        let mut wish = None;
        let mut has_given_up = false;
        for (at, next) in life.iter().copied().chain([run.trace.len() - 1]).tuple_windows() {
            let wanted_at = *wish.get_or_insert(run.trace[at].at);
            let has_failed = is_failed_send(&run.trace[next].what);

            match run.trace[at].what {
                TraceKind::Send(
                    SendEvent::AwaitsPartition { topic, .. } | SendEvent::Blocked { topic },
                ) => {
                    waits.push(Wait {
                        place: Place { topic: topic.as_str(), partition: None },
                        events: at..next,
                        has_failed,
                    });
                }
                TraceKind::Send(SendEvent::GotNoPartition { is_resent, .. }) => {
                    has_given_up = !is_resent
                }
                TraceKind::Send(SendEvent::Overdue { due, .. }) => wish = Some(due),
                TraceKind::Sent { partition, value } => {
                    let first = self.wanted.entry((partition, value)).or_insert((wanted_at, at));
                    *first = (*first).min((wanted_at, at));

                    // In a transaction, the application waits only from the call that ends it.
                    let from =
                        calls.map_or(at, |calls| first_after(calls, at).unwrap_or(next).min(next));
                    if !has_given_up && (from < next || has_failed) {
                        waits.push(Wait {
                            place: place(partition),
                            events: from..next,
                            has_failed,
                        });
                    }
                }
                _ => wish = None,
            }
        }
        waits
    }

    /// The sum of the worst partition's outages, and the longest outage of any partition.
    pub fn outage_ms(&self, run: &CompleteRun<'_>) -> (u64, u64) {
        let outages = grouped(self.waits.keys().flat_map(|producer| self.outages(run, *producer)));

        let mut worst_sum = Duration::ZERO;
        let mut longest = Duration::ZERO;
        for mut of_partition in outages.into_values() {
            of_partition.sort_by_key(|(events, _)| events.start);

            let mut sum = Duration::ZERO;
            let (mut start, mut reached, mut was_acknowledged) = (0, 0, true);
            for (events, is_acknowledged) in of_partition {
                if events.end <= reached {
                    continue;
                }
                if was_acknowledged || events.start >= reached {
                    start = events.start;
                }

                sum += run.length(events.start.max(reached)..events.end);
                longest = longest.max(run.length(start..events.end));
                (reached, was_acknowledged) = (events.end, is_acknowledged);
            }
            worst_sum = worst_sum.max(sum);
        }
        (worst_sum.as_millis() as u64, longest.as_millis() as u64)
    }

    /// The outages of one producer in each partition, and whether acknowledgements ended them.
    fn outages(&self, run: &CompleteRun<'_>, producer: Name) -> Vec<(Place, (Range<usize>, bool))> {
        let acks = |place: Place| self.acks.get(&(producer, place)).map_or(&[][..], Vec::as_slice);
        let own = &self.waits[&producer];
        let failures = own.iter().filter(|wait| wait.has_failed && wait.place.partition.is_some());
        let failures = failures.sorted_by_key(|wait| wait.events.end);
        let failures = grouped(failures.map(|wait| (wait.place, wait.events.end)));

        // The first acknowledgements of partitions after their failures, by topic.
        let recoveries = failures.iter().flat_map(|(place, all)| {
            all.iter().filter_map(|at| Some((place.topic, first_after(acks(*place), *at)?)))
        });
        let recoveries = grouped(recoveries.sorted().dedup());

        // A failed wait lasts until the topic's next acknowledgement. It lasts longer in this case:
        // 1. A send to this partition fails.
        // 2. The topic acknowledges a record, but none of its failed partitions has recovered.
        // 3. This partition gets a send within ten seconds, which fails or has an outage too. The
        //    wait then lasts until the end of that send.
        let limit = limit(config_of(run, producer).map(|config| config.linger).unwrap_or_default());
        let by_end = BTreeMap::from_iter(own.iter().map(|wait| (wait.events.end, wait)));
        let end = |wait: &Wait| {
            if !wait.has_failed {
                return Some(wait.events.end);
            }

            let withdrawals = self.withdrawals.get(&producer);
            let withdrawal = withdrawals.and_then(|all| first_after(all, wait.events.end));
            let is_before_withdrawal = |event: &usize| withdrawal.is_none_or(|at| *event < at);
            let next_ack = first_after(acks(wait.place.whole_topic()), wait.events.end);
            let Some(next_ack) = next_ack.filter(is_before_withdrawal) else { return withdrawal };

            let Some(own_failures) = failures.get(&wait.place) else { return Some(next_ack) };
            let recovery =
                recoveries.get(wait.place.topic).and_then(|all| first_after(all, next_ack - 1));
            let outcomes = first_after(own_failures, next_ack).into_iter().chain(recovery);
            let outcome = outcomes.min().filter(|at| *at > next_ack && is_before_withdrawal(at));
            let Some(next) = outcome.and_then(|at| by_end.get(&at)) else { return Some(next_ack) };

            let is_soon =
                run.trace[next.events.start].at <= run.trace[next_ack].at + Duration::from_secs(10);
            let is_in_trouble = next.has_failed || run.length(next.events.clone()) > limit;
            let continues = next.place == wait.place && is_soon && is_in_trouble;
            Some(if continues { next.events.end } else { next_ack })
        };

        let absences = absences(run, producer);
        let mut all = Vec::new();
        for (partition, created) in created(run) {
            let waits = || {
                own.iter().filter(|wait| [partition, partition.whole_topic()].contains(&wait.place))
            };
            let Some(last) = waits().map(|wait| end(wait).unwrap_or(wait.events.end)).max() else {
                continue;
            };
            let ranges = || waits().map(|wait| wait.events.start..end(wait).unwrap_or(last));

            // A new partition inherits an unbroken wait for its topic that reaches its creation.
            let earlier = ranges()
                .filter(|range| range.start < created)
                .sorted_by_key(|range| range.start)
                .rev();
            let mut first = created;
            for range in earlier {
                if range.end >= first {
                    first = range.start;
                }
            }
            let ranges = ranges().map(|range| range.start.max(first)..range.end);

            let stretches = run.stretches(ranges, acks(partition)).into_iter();
            for stretch in stretches.flat_map(|whole| without(run, whole, &absences)) {
                if run.length(stretch.clone()) > limit {
                    let is_acknowledged = acks(partition).binary_search(&stretch.end).is_ok();
                    all.push((partition, (stretch, is_acknowledged)));
                }
            }
        }
        all
    }

    /// The median, the 99th percentile and the maximum.
    pub fn latency_ms(&self, run: &CompleteRun<'_>) -> Option<[u64; 3]> {
        let present = self.wanted.iter().filter(|(_, (_, placed))| *placed > run.began);
        let took = present.filter_map(|(record, (wish, _))| {
            let (acked, _) = *self.acked.get(record)?;
            Some(run.trace[acked].at.since(*wish))
        });
        let took: Vec<Duration> = took.sorted().collect();
        if took.is_empty() {
            return None;
        }

        let percentile =
            |percent: usize| took[(took.len() * percent).div_ceil(100) - 1].as_millis() as u64;
        Some([50, 99, 100].map(percentile))
    }

    pub fn throughput(&self, run: &CompleteRun<'_>) -> Option<u64> {
        let mut wishes = Vec::new();
        let mut acks = Vec::new();
        for (record, &(wish, placed)) in &self.wanted {
            if placed <= run.began {
                continue;
            }
            wishes.push(wish);
            if let Some(&(event, _)) = self.acked.get(record) {
                acks.push(run.trace[event].at);
            }
        }

        let last = acks.iter().max()?.max(wishes.iter().max()?);
        let seconds = last.since(*wishes.iter().min()?).as_secs_f64();
        if seconds > 0.0 { Some((acks.len() as f64 / seconds).round() as u64) } else { None }
    }
}

/// A lower bound that does not rely on events about wishes. A producer with a steady rate wants to
/// send once in each interval. So if its topic acknowledges nothing for some time, such as without
/// a leader, all but one interval of that time is an outage.
pub(crate) fn least_unavailable_ms(run: &CompleteRun<'_>) -> u64 {
    let mut least = Duration::ZERO;
    let has_errors = run
        .trace
        .iter()
        .any(|event| matches!(event.what, TraceKind::Failed { .. } | TraceKind::Unknown { .. }));
    let partitions = created(run);

    for workload in &run.variant.workloads {
        let Workload { name, role: Role::Producer { topic, load, config }, .. } = workload else {
            continue;
        };
        let Some(rate) = load.rate else { continue };
        if load.random_arrivals || load.is_past {
            continue;
        }
        let Some(start) = run.trace.iter().find(|event| *event.machine == **name) else { continue };

        // A fault of the producer's machine can stop its application.
        let is_hit = run.trace.iter().any(|event| {
            matches!(
                &event.what,
                TraceKind::FaultStarted { targets, .. } if targets.contains(name)
            )
        });
        // Sends that fail can spread one silence over the outages of several partitions.
        let may_spread =
            has_errors && partitions.keys().filter(|place| place.topic == topic).count() > 1;
        if is_hit || may_spread || config.acks == Acks::Zero || !config.transactional_id.is_empty()
        {
            continue;
        }

        let length =
            rate.due(load.records.saturating_sub(1)).min(load.exits_after.unwrap_or(Duration::MAX));
        let end = run.trace[run.healed].at.min(start.at + length);
        let acks = run.trace.iter().filter(|event| {
            matches!(
                &event.what,
                TraceKind::Acked { partition, .. } if topic_of(partition) == topic
            )
        });
        let times = [start].into_iter().chain(acks).map(|event| event.at.max(start.at).min(end));
        for (from, until) in times.tuple_windows() {
            let wait = until.since(from).saturating_sub(rate.due(1) + Duration::from_millis(1));
            if wait > limit(config.linger) {
                least = least.max(wait);
            }
        }
    }
    least.as_millis() as u64
}

/// Whether an event ends a send with an error that the application has not caused itself.
fn is_failed_send(event: &TraceKind) -> bool {
    use OperationError::{Abandoned, Aborted, Exited, NotAwaited};
    match event {
        TraceKind::Send(SendEvent::GotNoPartition { .. }) => true,
        TraceKind::Failed { error, .. } | TraceKind::Unknown { error, .. } => {
            ![Aborted, Abandoned, Exited, NotAwaited].contains(error)
        }
        _ => false,
    }
}

/// The times in which a member was frozen or isolated, and a peer was neither that nor down.
fn absences(run: &CompleteRun<'_>, member: Name) -> Vec<Range<usize>> {
    let Some(own) = run.variant.workloads.iter().find(|it| it.name == *member) else {
        return Vec::new();
    };
    let held = held(run, own);
    if !held.contains(&true) {
        return Vec::new();
    }

    let peers = run.variant.peers_of(own).map(|peer| at_work(run, peer)).collect_vec();
    let mut all = Vec::new();
    let mut since = None;
    for (at, is_held) in held.into_iter().enumerate() {
        if is_held && peers.iter().any(|works| works[at]) {
            since.get_or_insert(at);
        } else if let Some(from) = since.take() {
            all.push(from..at);
        }
    }
    assert!(since.is_none(), "a complete run has ended its faults");
    all
}

/// Whether a client is frozen or isolated after each event.
fn held(run: &CompleteRun<'_>, client: &Workload) -> Vec<bool> {
    let mut faults = BTreeMap::new();
    let after = |event: &TraceEvent| {
        let mut wakes = false;
        match &event.what {
            TraceKind::FaultStarted { index, targets } if targets.contains(&client.name) => {
                match run.variant.faults[*index].action.name() {
                    kind @ ("pause" | "isolate") => _ = faults.insert(*index, kind),
                    kind => wakes = kind == "resume",
                }
            }
            TraceKind::FaultEnded { index, .. } => _ = faults.remove(index),
            TraceKind::Process { .. } => wakes = *event.machine == *client.name,
            _ => {}
        }
        faults.retain(|_, kind| !wakes || *kind == "isolate");
        !faults.is_empty()
    };
    run.trace.iter().map(after).collect()
}

/// Whether a member runs after each event, and nothing holds it.
fn at_work(run: &CompleteRun<'_>, member: &Workload) -> Vec<bool> {
    let mut runs = false;
    let after = |(event, is_held): (&TraceEvent, bool)| {
        match event.what {
            _ if *event.machine != *member.name => {}
            TraceKind::Process { .. } => runs = true,
            TraceKind::Member(MemberEvent::Ended { .. }) => runs = false,
            _ => {}
        }
        runs && !is_held
    };
    run.trace.iter().zip(held(run, member)).map(after).collect()
}

/// The parts of a stretch around the gap that is more than half of it, or else all of it.
fn without(
    run: &CompleteRun<'_>,
    stretch: Range<usize>,
    gaps: &[Range<usize>],
) -> Vec<Range<usize>> {
    for gap in gaps {
        let [from, until] = [gap.start, gap.end].map(|at| at.clamp(stretch.start, stretch.end));
        if 2 * run.length(from..until) > run.length(stretch.clone()) {
            return vec![stretch.start..from, until..stretch.end];
        }
    }
    vec![stretch]
}

/// Shorter waits are no outages.
fn limit(linger: Duration) -> Duration {
    Duration::from_secs(1).max(2 * linger)
}

/// The event at which each partition first existed.
fn created(run: &CompleteRun<'_>) -> FxHashMap<Place, usize> {
    let mut created = FxHashMap::default();
    for (at, event) in run.trace.iter().enumerate() {
        if let TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged {
            partition,
            ..
        })) = &event.what
        {
            created.entry(place(partition.name)).or_insert(at);
        }
    }
    created
}

fn first_after(events: &[usize], event: usize) -> Option<usize> {
    events.get(events.partition_point(|other| *other <= event)).copied()
}

fn config_of<'a>(run: &CompleteRun<'a>, producer: Name) -> Option<&'a ProducerConfig> {
    run.variant.workloads.iter().find(|workload| workload.name == *producer)?.writer_config()
}
