//! Finds out what became of the acknowledged records in each consumer group: which ones it never
//! processed, how many waited at once, how long they waited, and how long the group stood still.
//!
//! An acknowledged record that is in the log at the end is *processed*, *dead-lettered*, *skipped*
//! or *unprocessed*, for each group that reads its topic. It is skipped if the group's last commit
//! is beyond it, or if `auto.offset.reset` has last placed the group beyond it. So `unprocessed`
//! leaves out records that were aborted, lost, deleted or compacted. It includes those that were
//! left when the last member stopped.
//!
//! A deleted record is also skipped if a member still owns its partition, or still runs after the
//! deletion of its topic. Otherwise the metric would depend on whether the run lasts until the next
//! commit.
//!
//! A share group has no position and no commit. The start offset that it has at the end takes the
//! place of the last commit. A record that it passed after its last delivery is *exhausted*, and
//! not skipped.
//!
//! A record that was sent with acks=0 counts as acknowledged here, if it is in the log at the end.

mod lag;
mod state;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use faultline_protocol::topic_of;
use faultline_scenario::Variant;
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::{FxHashMap, FxHashSet};
use serde::Serialize;

pub(crate) use self::state::Groups;
use self::state::{Group, Progress};
use crate::deliveries::Delivery;
use crate::order::Overtaken;
use crate::records::{Identity, Record};
use crate::writes::OUTAGE_BEYOND;
use crate::{Metric, Moment, Timeline};

/// A record is late if it waited longer than this for a group that had started. A rebalance or a
/// failover takes less.
pub const LATE: Duration = Duration::from_secs(20);

/// The longest stall or commit outage that is no harm: [`LATE`], unless the scenario's expectations
/// name a shorter one for that `metric`. A pause of up to [`OUTAGE_BEYOND`] never is.
pub fn tolerated_wait(variant: &Variant, metric: Metric) -> Duration {
    let named = variant.expect.iter().filter(|it| it.metric == metric.name());
    let least = named.map(|it| Duration::from_millis(it.value)).min();
    least.map_or(LATE, |least| least.clamp(OUTAGE_BEYOND, LATE))
}

/// The number of intervals in a series of lag.
const STEPS: u64 = 200;

/// What the groups of a run did with the records.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Consumers {
    /// The lag of each group, in the order of the scenario.
    #[serde(skip)]
    pub groups: Vec<GroupLag>,
    /// The largest lag comes first.
    pub partitions: Vec<Reading>,
    /// The members that never owned a partition, although others of their group did.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub idle_members: Vec<String>,
    /// The members that never joined their consumer group after their start or planned return.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unjoined_members: Vec<String>,
}

/// The number of records that wait for one group, in all its partitions together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupLag {
    pub group: Name,
    /// The length of an interval of `series`. The first one begins with the workloads.
    pub step: Duration,
    /// The largest lag in each interval, and then the one that stays.
    pub series: Vec<u64>,
    /// See [`Metric::Recovery`]. `None` without a fault, or if the producers stopped first.
    pub recovery: Option<Duration>,
}

/// The longest time in which a group had records waiting in a partition, and finished none there.
///
/// A record waits from its acknowledgement, or from its send with acks=0, but not before the group
/// has started. It stops waiting when the group processes it or moves past it, or when it is
/// deleted. A record that was lost or compacted before the group read it has never waited. A group
/// finishes a record when it first processes it, or moves it to a dead letter topic. A reset of its
/// offsets moves a group, and an older position passes no record. A record that a share group has
/// passed has waited until a member last got it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stall {
    pub period: Range<Moment>,
    /// It lasted [`LATE`] longer than a member needs for one record, or longer than the
    /// [`tolerated_wait`] that the scenario names.
    pub is_harmful: bool,
    /// All stalls of this group and partition that lasted beyond [`OUTAGE_BEYOND`].
    pub all_long: Vec<Range<Time>>,
}

impl Stall {
    pub fn length(&self) -> Duration {
        self.period.end.since(self.period.start)
    }
}

/// One group in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Reading {
    pub group: String,
    pub partition: String,
    /// It includes the records that were sent with acks=0 and are in the log at the end.
    pub acked: u64,
    pub unprocessed: u64,
    /// The acknowledged records that were no longer in the log at the end, and that the group had
    /// not processed.
    #[serde(skip)]
    pub missed: u64,
    /// The skipped records that a reset has jumped over, and that no commit has passed.
    #[serde(skip)]
    pub jumped: u64,
    /// The position of the group is beyond its first unprocessed record, so it will not come back
    /// to it.
    #[serde(skip)]
    pub has_passed: bool,
    /// The run ended while the group was still advancing, so it might have processed the rest.
    pub is_cut_short: bool,
    /// The most records that waited at once. [`Stall`] says when a record waits.
    pub lag: u64,
    /// The wait of the oldest record at the highest lag, if it was processed in the end.
    #[serde(skip)]
    pub oldest_at_highest_lag: Option<Wait>,
    /// The longest time from the wish to send a record until it was first processed, or was left
    /// unprocessed.
    pub processing_delay_ms: u64,
    /// That time, if its record was processed. Unlike `longest`, it includes a blocked `send()`
    /// and the time before the group's start.
    #[serde(skip)]
    pub most_delayed: Option<Wait>,
    /// The periods that the delays beyond [`OUTAGE_BEYOND`] cover. They may overlap.
    #[serde(skip)]
    pub long_delays: Vec<Range<Time>>,
    pub overtaken: u64,
    #[serde(skip)]
    pub stall: Stall,
    /// The first known position of the group was beyond a record that was written after its start.
    #[serde(skip)]
    pub has_begun_late: bool,
    #[serde(skip)]
    pub first_unprocessed: Option<Wait>,
    /// The processed record with the longest wait.
    #[serde(skip)]
    pub longest: Option<Wait>,
}

/// The time in which a member believed that it owned a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ownership {
    pub member: Name,
    pub partition: Name,
    pub from: Moment,
    /// The member's next assignment or start, or its final end.
    pub until: Option<Moment>,
}

/// A record that a group has skipped, processed again, or moved to its dead letter topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupRecord {
    pub group: Name,
    pub partition: Name,
    pub offset: i64,
    /// `None` for foreign bytes, and for a dead letter.
    pub value: Option<u64>,
}

impl Reading {
    /// The wait that is its processing delay, if that record was processed.
    pub fn delay(&self) -> Option<Wait> {
        // Within a millisecond, no metric can tell two records apart.
        let own = self.most_delayed?;
        let is_same = |longest: &Wait| longest.lasted.as_millis() == own.lasted.as_millis();
        Some(self.longest.filter(is_same).unwrap_or(own))
    }

    fn note_delay(&mut self, delay: Wait, is_processed: bool) {
        let delay_ms = delay.lasted.as_millis() as u64;
        if delay_ms > self.processing_delay_ms {
            self.processing_delay_ms = delay_ms;
            self.most_delayed = if is_processed { Some(delay) } else { None };
        }

        if delay.lasted > OUTAGE_BEYOND {
            let until = delay.since + delay.lasted;
            match self.long_delays.last_mut() {
                Some(last) if last.contains(&delay.since) => last.end = last.end.max(until),
                _ => self.long_delays.push(delay.since..until),
            }
        }
    }
}

/// The wait of one record for one group. Events are indexes into the trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    pub value: u64,
    pub offset: Option<i64>,
    pub sent: usize,
    pub acked: Option<usize>,
    /// The send, or the start of the group's first member if that came later.
    pub from: usize,
    /// The time of that event.
    pub since: Time,
    /// The first processing, or the end of the time that groups have.
    pub until: usize,
    pub lasted: Duration,
    /// The part of it before the acknowledgement.
    pub unacked: Option<Duration>,
}

impl Wait {
    /// Whether the record spent most of the time on its way into the log, where no group could read
    /// it.
    pub fn is_of_producer(&self) -> bool {
        self.unacked.is_some_and(|unacked| unacked * 2 > self.lasted)
    }
}

impl Timeline {
    /// What the groups did with the records. `overtaken` is only counted.
    pub fn consumers(&self, overtaken: &[Overtaken], first_fault: Option<Time>) -> Consumers {
        let mut by_partition: FxHashMap<Name, Vec<Record>> = FxHashMap::default();
        for record in self.records().filter(|record| record.sent.is_some()) {
            by_partition.entry(record.partition).or_default().push(record);
        }

        let mut first_processings = self.first_processings();
        let mut partitions = Vec::new();
        let mut groups = Vec::new();
        for group in self.groups.groups.iter().filter(|group| group.has_members) {
            let mut finished: FxHashMap<Name, Vec<Moment>> = FxHashMap::default();
            let of_group = first_processings.extract_if(|(name, _), _| *name == group.name);
            finished.extend(of_group.map(|((_, partition), times)| (partition, times)));
            let advanced = finished.values().filter_map(|times| times.last().copied()).max();

            let mut steps = Vec::new();
            let mut last_wish = None;
            for (&partition, records) in &by_partition {
                if group.topics.contains(&Name::of(topic_of(&partition))) {
                    let finished = finished.remove(&partition).unwrap_or_default();
                    let (reading, own) = group.read(self, partition, records, finished, advanced);
                    partitions.push(reading);
                    steps.extend(own);

                    let wishes = records.iter().filter_map(|it| Some(it.sent?.wanted_at));
                    last_wish = last_wish.max(wishes.max());
                }
            }
            groups.push(self.lag_of(group.name, steps, first_fault.zip(last_wish)));
        }

        partitions.sort_by_cached_key(|reading| {
            (Reverse(reading.lag), reading.group.clone(), reading.partition.clone())
        });

        let mut counts: FxHashMap<(&str, &str), u64> = FxHashMap::default();
        for Overtaken { group, partition, .. } in overtaken {
            *counts.entry((group, partition)).or_default() += 1;
        }
        for reading in &mut partitions {
            let key = (reading.group.as_str(), reading.partition.as_str());
            reading.overtaken = counts.get(&key).copied().unwrap_or(0);
        }

        Consumers {
            groups,
            partitions,
            idle_members: self.groups.idle_members(),
            unjoined_members: self.unjoined.iter().map(Name::to_string).collect(),
        }
    }

    /// The members that wait for a partition at the end: its owners, or all that run if the group
    /// has no partitions at all.
    pub fn members_waiting_for(&self, group: Name, partition: Name) -> Vec<Name> {
        let Some(group) = self.groups.groups.iter().find(|it| it.name == group) else {
            return Vec::new();
        };
        let owns_nothing = group.running.values().all(Range::is_empty);

        let mut waiting = Vec::new();
        for (member, owned) in &group.running {
            let owned = &group.ownerships[owned.clone()];
            if owns_nothing || owned.iter().any(|it| it.partition == partition) {
                waiting.push(*member);
            }
        }
        waiting.sort_by(|one, other| one.as_str().cmp(other.as_str()));
        waiting
    }

    /// The time of a member's last assignment, if it had partitions `at` some time.
    pub fn assigned_at(&self, member: &str, at: Time) -> Option<Time> {
        let mut all = self.groups.groups.iter().flat_map(|group| &group.ownerships);
        let is_in_force =
            |it: &Ownership| it.from.at <= at && it.until.is_none_or(|until| at < until.at);
        all.find(|it| *it.member == *member && is_in_force(it)).map(|it| it.from.at)
    }

    /// The topics that groups have touched, and those of share groups.
    pub fn topics_of_groups(&self) -> BTreeSet<Name> {
        let mut topics = self.topics_of_share_groups();
        for group in &self.groups.groups {
            topics.extend(group.partitions.keys().map(|it| Name::of(topic_of(it))));
        }
        topics
    }

    pub fn topics_of_share_groups(&self) -> BTreeSet<Name> {
        let shared = self.groups.groups.iter().filter(|group| group.delivery_limit.is_some());
        shared.flat_map(|group| group.topics.iter().copied()).collect()
    }

    /// The number of records that each group has processed in each partition.
    pub fn processed(&self) -> FxHashMap<(Name, Name), u64> {
        let mut counts = FxHashMap::default();
        for (group, delivery) in self.finished_deliveries() {
            if self.repeated_by(delivery).is_none() {
                *counts.entry((group, delivery.partition)).or_default() += 1;
            }
        }
        counts
    }

    /// The records that groups have passed without processing them, in no order. `is_replaced` says
    /// whether compaction has replaced the record at an offset, so that no group misses it.
    pub fn skipped(&self, is_replaced: impl Fn(Name, i64) -> bool) -> Vec<GroupRecord> {
        let mut all = self.passed(is_replaced);
        all.retain(|it| !self.is_exhausted(it));
        all
    }

    /// Whether the first position of a group was already beyond a record.
    pub fn has_begun_after(&self, group: Name, record: &Record) -> bool {
        let group = self.groups.groups.iter().find(|it| it.name == group);
        let progress = group.and_then(|group| group.partitions.get(&record.partition));
        progress.is_some_and(|progress| progress.position.has_begun_after(record))
    }

    /// The moment at which a group first moved its position past a record, or else that at which
    /// the record was deleted. No position moves in a deleted topic.
    pub fn skipped_at(&self, group: Name, record: &Record) -> Option<Moment> {
        let group = self.groups.groups.iter().find(|it| it.name == group)?;
        let progress = group.partitions.get(&record.partition);
        let passed = progress.and_then(|progress| progress.position.passed(record));
        passed.or_else(|| self.records.deleted(record.partition, record.offset?))
    }

    /// The records that share groups have given up after their last deliveries, in no order.
    pub fn exhausted(&self) -> Vec<GroupRecord> {
        if !self.groups.has_share_group() {
            return Vec::new();
        }

        let mut all = self.passed(|_, _| false);
        all.retain(|it| self.is_exhausted(it));
        all
    }

    fn is_exhausted(&self, record: &GroupRecord) -> bool {
        let group = self.groups.groups.iter().find(|group| group.name == record.group);
        let progress = group.and_then(|group| group.partitions.get(&record.partition));
        let Some(last) = progress.and_then(|it| it.last_deliveries.get(&record.offset)) else {
            return false;
        };

        // An earlier record may have had the same offset.
        let sent = record.value.and_then(|value| self.record(record.partition, value)?.sent);
        sent.is_some_and(|sent| sent.placed < *last)
    }

    fn is_finished_by_all_groups(&self, record: &Record) -> bool {
        let mut readers = self.groups.groups.iter().filter(|group| group.reads(record.partition));
        readers.all(|group| self.finished(group.name, record).is_some())
    }

    /// Whether a group still reads a partition at the end. Nobody owns the partitions of a deleted
    /// topic, so there it is enough that a member runs.
    fn is_still_reading(&self, group: &Group, partition: Name) -> bool {
        // Only the deletion of its topic deletes the highest possible offset of a partition.
        let is_topic_deleted = self.records.deleted(partition, i64::MAX - 1).is_some();
        if is_topic_deleted { !group.running.is_empty() } else { group.owns(partition) }
    }

    /// The skipped and the exhausted records together.
    fn passed(&self, is_replaced: impl Fn(Name, i64) -> bool) -> Vec<GroupRecord> {
        if self.groups.is_empty() {
            return Vec::new();
        }

        // Most records were processed by every group. Keep only the places at which one was not.
        let with_value = self.records().filter(|record| record.value.is_some());
        let all = with_value.filter_map(|it| Some(((it.partition, it.due_offset()?), it)));
        let open: FxHashSet<_> = all
            .clone()
            .filter(|(_, record)| !self.is_finished_by_all_groups(record))
            .map(|(place, _)| place)
            .collect();
        if open.is_empty() {
            return Vec::new();
        }

        let mut due = Vec::from_iter(all.filter(|(place, _)| open.contains(place)));
        due.sort_by_key(|(place, _)| *place);

        let touched: FxHashSet<_> = self
            .finished_deliveries()
            .map(|(group, delivery)| (group, (delivery.partition, delivery.offset)))
            .filter(|(_, place)| open.contains(place))
            .collect();
        let untouched = Progress::default();

        let mut all = Vec::new();
        for records in due.chunk_by(|one, other| one.0 == other.0) {
            // An unclean election can give an offset to a second record. Those that stayed in the
            // log count, and the first if none did.
            let (place @ (partition, offset), first) = records[0];
            let stayed = records.iter().map(|(_, it)| it).filter(|it| it.is_read_back);
            let has_none_stayed = stayed.clone().next().is_none();
            // A record that was read back is still due, even if its own copy has replaced it.
            if has_none_stayed && is_replaced(partition, offset) {
                continue;
            }

            // A deleted record needs no commit, as long as the group still reads its partition.
            let is_deleted = has_none_stayed && self.records.deleted(partition, offset).is_some();
            for group in self.groups.groups.iter().filter(|it| it.reads(partition)) {
                let progress = group.partitions.get(&partition).unwrap_or(&untouched);
                let is_passed = offset < progress.committed
                    || stayed.clone().any(|it| progress.has_jumped_over(it, offset))
                    || (is_deleted && self.is_still_reading(group, partition));
                if !is_passed || progress.is_at_work(offset) {
                    continue;
                }

                let mut missed = Vec::from_iter(
                    stayed.clone().filter(|it| self.finished(group.name, it).is_none()),
                );
                if has_none_stayed && !touched.contains(&(group.name, place)) {
                    missed.push(&first);
                }
                for record in missed.into_iter().filter(|it| !progress.has_letter(it, offset)) {
                    all.push(GroupRecord {
                        group: group.name,
                        partition,
                        offset,
                        value: record.value,
                    });
                }
            }
        }
        all
    }

    /// The records that groups have processed more than once, in the order of their repetitions.
    /// Each comes once per group, with the events of its first two processings.
    pub fn reprocessed(&self) -> Vec<(GroupRecord, [usize; 2])> {
        let mut known = FxHashSet::default();
        let mut repeats = Vec::new();
        for (group, delivery) in self.finished_deliveries() {
            let Some(earlier) = self.repeated_by(delivery) else { continue };
            let Delivery { partition, offset, value, at, .. } = *delivery;

            let is_new = known.insert((group, partition, Identity::of(offset, value)));
            if is_new {
                let record = GroupRecord { group, partition, offset, value };
                repeats.push((record, [earlier.at.event, at.event]));
            }
        }
        repeats
    }

    /// The records that groups have moved to dead letter topics, each with the event of that.
    pub fn dead_lettered(&self) -> Vec<(GroupRecord, usize)> {
        let mut all = Vec::new();
        for Group { name, partitions, .. } in &self.groups.groups {
            for (&partition, progress) in partitions {
                all.extend(progress.dead_letters.iter().map(|(&offset, at)| {
                    (GroupRecord { group: *name, partition, offset, value: None }, at.event)
                }));
            }
        }
        all.sort_by_key(|(_, event)| *event);
        all
    }

    /// The delivery that this one repeats.
    fn repeated_by(&self, delivery: &Delivery) -> Option<&Delivery> {
        self.earlier(delivery).find(|it| delivery.repeats(it))
    }

    /// The first time that each group finished each record, in order, by group and partition.
    pub fn first_processings(&self) -> FxHashMap<(Name, Name), Vec<Moment>> {
        let mut all: FxHashMap<_, Vec<_>> = FxHashMap::default();
        for (group, delivery) in self.finished_deliveries() {
            if let Some(processing) = delivery.value.zip(delivery.finished) {
                all.entry((group, delivery.partition)).or_default().push(processing);
            }
        }

        // A later delivery finishes first if the transaction of an earlier one takes long.
        let first_times = |mut processings: Vec<(u64, Moment)>| {
            processings.sort();
            processings.dedup_by_key(|(value, _)| *value);
            let mut times = Vec::from_iter(processings.into_iter().map(|(_, at)| at));
            times.sort();
            times
        };
        all.into_iter().map(|(place, processings)| (place, first_times(processings))).collect()
    }

    /// The end of the time that groups have.
    fn end_of_reading(&self) -> Moment {
        self.final_read.unwrap_or(self.now)
    }

    /// Whether the final read has returned a record. Without a final read, any record may be there.
    fn may_be_in_log(&self, record: &Record) -> bool {
        self.final_read.is_none() || record.is_read_back
    }
}

impl Consumers {
    /// The group and the partition with the longest stall that is harmful.
    pub fn stalled(&self) -> Option<&Reading> {
        let harmful = self.partitions.iter().filter(|reading| reading.stall.is_harmful);
        harmful.max_by_key(|reading| reading.stall.length().as_millis())
    }

    /// The record that was sent first among those that a group never processed.
    pub fn first_unprocessed(&self) -> Option<(&Reading, Wait)> {
        let waits = self
            .partitions
            .iter()
            .filter_map(|reading| Some((reading, reading.first_unprocessed?)));
        waits.min_by_key(|(_, wait)| wait.sent)
    }

    /// The record with the longest processing delay, if its group has fallen behind by more than
    /// [`LATE`].
    pub fn latest(&self) -> Option<(&Reading, Wait)> {
        let reading = self.partitions.iter().rev().max_by_key(|it| it.processing_delay_ms)?;
        if reading.longest?.lasted > LATE { Some((reading, reading.delay()?)) } else { None }
    }

    /// Whether every unprocessed record belongs to a group for which the run did not wait.
    pub fn is_cut_short(&self) -> bool {
        let mut behind =
            self.partitions.iter().filter(|reading| reading.unprocessed > 0).peekable();
        behind.peek().is_some() && behind.all(|reading| reading.is_cut_short)
    }
}
