//! The metrics of a run over time, as an operator's dashboard would have them.
//!
//! All times count from the start of the workloads. Partitions are those of the scenario's topics,
//! in the only cluster or in a mirror's source.

mod servers;
mod waits;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use faultline_checker::check::Percentiles;
use faultline_protocol::Offset;
use faultline_scenario::Side;
use faultline_timeline::leaders::Leadership;
use faultline_trace::{MemberEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::{FxHashMap, FxHashSet};

pub use self::servers::{Lane, Machines, Replicas, State};
pub use self::waits::Wait;
use crate::{Account, Harm};

/// The most intervals in which records are counted.
const INTERVALS_MAX: u32 = 200;

/// The fewest intervals, however few records a run has.
const INTERVALS_MIN: u32 = 20;

/// With fewer records in an interval, a steady load would look uneven.
const RECORDS_MIN: u32 = 8;

/// No chart has more columns of pixels, so finer times are not kept.
const COLUMNS: u32 = 1_000;

/// A value from each time on, in the order of time.
pub type Steps<T> = Vec<(Duration, T)>;

/// All that changes during one run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Series {
    /// Nothing that the series show happens later.
    pub end: Duration,
    /// The length of each interval of `sent`, `acked` and `p99_latency`.
    pub interval: Duration,
    pub sent: Vec<u64>,
    pub acked: Vec<u64>,
    /// Of the records that were acknowledged in the interval.
    pub p99_latency: Vec<Option<Duration>>,
    /// `None` if the run does not show the controller's decisions.
    pub partitions: Option<Partitions>,
    /// The peaks of the lag that `kafka-consumer-groups.sh` shows, summed over the partitions. It
    /// is empty if no group has committed.
    pub committed_lag: Steps<u64>,
    pub servers: Vec<Lane>,
    pub waits: Vec<Wait>,
    /// In the order of time.
    pub member_ends: Vec<MemberEnd>,
    /// The lost, skipped, duplicated and reprocessed records, as far as the run has any.
    pub harmed: Vec<HarmedRecords>,
}

/// Counts of partitions, in the controller's view.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Partitions {
    pub existing: Steps<u64>,
    /// Their ISR lacks a replica.
    pub under_replicated: Steps<u64>,
    /// Their ISR is smaller than the `min.insync.replicas` with which the run began.
    pub under_min_isr: Steps<u64>,
    /// They have no leader.
    pub offline: Steps<u64>,
}

/// The records that met one kind of harm.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HarmedRecords {
    pub harm: Harm,
    /// Their number at each time. A record is left out if its time is not known.
    pub counts: Steps<u64>,
    /// From the first of those times to the last. `None` if no time is known.
    pub period: Option<Range<Duration>>,
}

/// The end of a member's application.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberEnd {
    pub group: Name,
    pub member: Name,
    pub at: Duration,
    /// `None` if it never started again.
    pub back_at: Option<Duration>,
    pub has_closed: bool,
}

impl Partitions {
    /// The most that have existed at once.
    pub fn most(&self) -> u64 {
        self.existing.iter().map(|(_, count)| *count).fold(0, u64::max)
    }
}

impl Series {
    pub fn of(account: &Account<'_>) -> Series {
        let timeline = &account.outcome.timeline;
        let harms = [Harm::Lost, Harm::Skipped, Harm::Duplicated, Harm::Reprocessed];
        let harmed = harms.map(|harm| (harm, account.times_of(harm)));
        let partitions = account.partitions();
        let waits = account.waits();
        let member_ends = account.member_ends();
        let servers = servers::lanes(account);

        let sends = timeline.records().filter_map(|record| record.sent);
        let sends = sends.map(|sent| sent.placed.at).filter(|at| *at >= account.outcome.started_at);
        let sends = Vec::from_iter(sends.map(|at| account.since_start(at)));
        let mut acks = Vec::new();
        for latency in timeline.latencies() {
            acks.push((account.since_start(latency.acked_at), latency.took));
        }

        let mut times = Vec::from_iter(sends.iter().max().copied());
        times.extend(acks.iter().map(|(at, _)| *at).max());
        times.extend(timeline.work_ended_at().map(|at| account.since_start(at)));
        times.extend(account.outcome.faults.iter().map(|fault| fault.at.since(Time::ZERO)));
        times.extend(harmed.iter().filter_map(|(_, times)| times.last()));
        times.extend(waits.iter().flat_map(|wait| &wait.all).map(|period| period.end));
        times.extend(member_ends.iter().map(|end| end.back_at.unwrap_or(end.at)));
        times.extend(servers.iter().filter_map(|lane| Some(lane.states.last()?.0)));
        let end = times.into_iter().fold(Duration::from_millis(100), Duration::max);

        let interval = interval(end, &sends);
        let place = |at: Duration| (at.as_nanos() / interval.as_nanos()) as usize;
        let mut sent = vec![0; place(end) + 1];
        for at in sends {
            sent[place(at)] += 1;
        }
        let mut latencies = vec![Vec::new(); sent.len()];
        for (at, took) in acks {
            latencies[place(at)].push(took.as_nanos() as u64);
        }
        let p99 = |nanos| Some(Duration::from_secs_f64(Percentiles::of(nanos)?.p99 / 1e3));

        let column = end / COLUMNS;
        let lags = timeline.total_committed_lag().iter();
        let lags = Vec::from_iter(lags.map(|(at, lag)| (account.since_start(*at), *lag)));
        let harmed =
            harmed.iter().filter_map(|(harm, times)| account.harmed_records(*harm, times, column));
        Series {
            end,
            interval,
            sent,
            acked: latencies.iter().map(|all| all.len() as u64).collect(),
            p99_latency: latencies.into_iter().map(p99).collect(),
            partitions,
            committed_lag: peaks(&lags, column),
            servers,
            waits,
            member_ends,
            harmed: harmed.collect(),
        }
    }
}

impl Account<'_> {
    /// An earlier time counts as zero.
    fn since_start(&self, at: Time) -> Duration {
        at.since(self.outcome.started_at.min(at))
    }

    /// The states of the partitions of the scenario's topics.
    fn own_leaderships(&self) -> impl Iterator<Item = &Leadership> {
        let topics = FxHashSet::from_iter(self.variant.topics.iter().map(|it| it.name.as_str()));
        let all = self.outcome.timeline.leaderships().iter();
        all.filter(move |state| topics.contains(state.partition.topic.as_str()))
    }

    fn partitions(&self) -> Option<Partitions> {
        self.own_leaderships().next()?;

        let min_isr = FxHashMap::from_iter(self.variant.topics.iter().map(|topic| {
            let config = topic.effective_config(&self.variant.cluster.config);
            (topic.name.as_str(), config.min_insync_replicas as usize)
        }));
        let count = |matches: &dyn Fn(&Leadership) -> bool| {
            let mut matching = FxHashSet::default();
            let mut steps = vec![(Duration::ZERO, 0)];
            for state in self.own_leaderships() {
                if matches(state) {
                    matching.insert(state.partition.name);
                } else {
                    matching.remove(&state.partition.name);
                }
                set(&mut steps, self.since_start(state.from.at), matching.len() as u64);
            }
            steps
        };
        Some(Partitions {
            existing: count(&|state| !state.is_deleted()),
            under_replicated: count(&|state| state.isr.len() < state.replicas.len()),
            under_min_isr: count(&|state| {
                let least = min_isr[state.partition.topic.as_str()].min(state.replicas.len());
                state.isr.len() < least
            }),
            offline: count(&|state| state.leader.is_none() && !state.is_deleted()),
        })
    }

    fn member_ends(&self) -> Vec<MemberEnd> {
        let mut groups = FxHashMap::default();
        for workload in &self.variant.workloads {
            if let Some(membership) = workload.membership() {
                groups.insert(Name::of(&workload.name), Name::of(&membership.group));
            }
        }

        let mut ends = Vec::<MemberEnd>::new();
        for event in self.outcome.trace.iter() {
            let member = event.machine;
            let at = self.since_start(event.at);
            match event.what {
                TraceKind::Member(MemberEvent::Ended { closed, .. })
                    if let Some(&group) = groups.get(&member) =>
                {
                    ends.push(MemberEnd { group, member, at, back_at: None, has_closed: closed });
                }
                TraceKind::Process { .. }
                    if let Some(end) = ends.iter_mut().rfind(|end| end.member == member) =>
                {
                    end.back_at.get_or_insert(at);
                }
                _ => {}
            }
        }

        // At a failover, the members exit only to move to the target.
        if let Some(failover_ms) = self.failover.as_ref().and_then(|failover| failover.at_ms) {
            ends.retain(|end| end.at < Duration::from_millis(failover_ms));
        }
        ends
    }

    /// Returns `None` if no record of the source has met this harm.
    fn harmed_records(
        &self,
        harm: Harm,
        times: &[Duration],
        column: Duration,
    ) -> Option<HarmedRecords> {
        self.counted(harm).iter().find(|entry| entry.scope.cluster == Side::Source)?;

        let period = times.first().zip(times.last()).map(|(first, last)| *first..*last);
        Some(HarmedRecords { harm, counts: counts(times, column), period })
    }

    /// When each record of a harm met it, in ascending order. A record is lost when its last copy
    /// disappears, or when it is sent with acks=0. It is skipped when its group's position moves
    /// past it, or else when it is deleted. A duplicate counts when its send ends. A record is left
    /// out if that time is not known.
    fn times_of(&self, harm: Harm) -> Vec<Duration> {
        let timeline = &self.outcome.timeline;
        let mut holdings = FxHashMap::default();

        let mut times = Vec::new();
        for entry in self.counted(harm).into_iter().filter(|it| it.scope.cluster == Side::Source) {
            let Some(partition) = entry.scope.partition() else { continue };
            for value in entry.records().iter().filter_map(|harmed| harmed.value) {
                let Some(record) = timeline.record(partition, value) else { continue };
                let at = match (harm, record.acked().zip(record.offset)) {
                    (Harm::Reprocessed, _) => {
                        let mut deliveries = timeline.deliveries_of(&record);
                        deliveries.find(|it| it.group == entry.scope.group()).map(|it| it.at.at)
                    }
                    (Harm::Skipped, _) => {
                        let group = entry.scope.group();
                        group.and_then(|it| timeline.skipped_at(it, &record)).map(|it| it.at)
                    }
                    (Harm::Lost, Some((acked, offset))) => holdings
                        .entry(partition)
                        .or_insert_with(|| timeline.holdings(partition))
                        .gone_at(Offset(offset), acked.at),
                    _ => record.written.map(|written| written.at),
                };
                times.extend(at.map(|at| self.since_start(at)));
            }
        }
        times.sort_unstable();
        times
    }
}

/// A round length of time, in which a steady load sends enough records to look steady.
fn interval(end: Duration, sends: &[Duration]) -> Duration {
    let first_and_last = sends.iter().min().zip(sends.iter().max());
    let per_record = first_and_last.map(|(first, last)| (*last - *first) / sends.len() as u32);
    let wanted = per_record.map_or(end, |time| time * RECORDS_MIN);
    let least = wanted.clamp(end / INTERVALS_MAX, end / INTERVALS_MIN);

    let round = (0..).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_u64.pow(power)));
    round.map(Duration::from_millis).find(|time| *time >= least).expect("they grow without end")
}

/// Adds a step. It replaces an earlier one of the same time, and is left out if it changes nothing.
fn set<T: PartialEq>(steps: &mut Steps<T>, at: Duration, value: T) {
    if steps.last().is_some_and(|(last, _)| *last == at) {
        steps.pop();
    }
    if steps.last().is_none_or(|(_, last)| *last != value) {
        steps.push((at, value));
    }
}

/// Keeps at most two steps in each stretch of this `length`: its highest value, and its last.
pub fn peaks(steps: &[(Duration, u64)], length: Duration) -> Steps<u64> {
    let stretch = |at: Duration| at.as_nanos() / length.as_nanos();

    let mut kept = Vec::new();
    for near in steps.chunk_by(|(one, _), (next, _)| stretch(*one) == stretch(*next)) {
        let peak = near.iter().rev().max_by_key(|(_, value)| value).expect("no chunk is empty");
        let last = &near[near.len() - 1];
        kept.push(*peak);
        if last != peak {
            kept.push(*last);
        }
    }
    kept
}

/// The number of `times` in each stretch of this `length`, at the first of them.
fn counts(times: &[Duration], length: Duration) -> Steps<u64> {
    let mut stretches = BTreeMap::new();
    for at in times {
        stretches.entry(at.as_nanos() / length.as_nanos()).or_insert((*at, 0)).1 += 1;
    }
    stretches.into_values().collect()
}
