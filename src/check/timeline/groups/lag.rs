//! Measures how long records waited for a group, how many waited at once, and its longest stall.

use std::ops::Range;
use std::time::Duration;

use faultline_trace::outcome::GROUP_PATIENCE;
use faultline_world::Time;
use faultline_world::name::Name;

use super::state::{Group, Progress};
use super::{GroupLag, LATE, Reading, STEPS, Stall, Wait};
use crate::records::Record;
use crate::writes::OUTAGE_BEYOND;
use crate::{Moment, Timeline};

/// The moments at which a record began (1) or ceased (-1) to wait.
pub(super) type Steps = Vec<(Moment, i64)>;

impl Group {
    /// The time in which a record waited for this group, as [`Stall`] defines it.
    pub(super) fn wait_of(&self, timeline: &Timeline, record: &Record) -> Option<Range<Moment>> {
        let from = record.written?.max(self.started?);
        let progress = self.partitions.get(&record.partition);
        if let Some(processed) = timeline.finished(self.name, record) {
            return Some(from..processed);
        }

        let offset = record.offset?;
        let is_share_group = self.delivery_limit.is_some();
        if is_share_group
            && let Some(progress) = progress
            && offset < progress.committed
        {
            return Some(from..*progress.received.get(&record.value?)?);
        }

        let position = progress.map(|progress| &progress.position);
        let passed = position.and_then(|position| position.passed(record));
        // A group that began after a record has never had it waiting.
        if position.is_some_and(|position| position.has_begun_after(record)) {
            return None;
        }

        let exists_until = if timeline.may_be_in_log(record) {
            timeline.end_of_reading()
        } else if let Some(deleted) = timeline.records.deleted(record.partition, offset) {
            deleted
        } else if timeline.is_unreadable(record.partition) {
            timeline.final_read?
        } else {
            return None;
        };
        Some(from..passed.map_or(exists_until, |passed| passed.min(exists_until)))
    }

    /// `waits` are those of the records of one partition. At `finished`, the group finished one
    /// there.
    fn stall(&self, mut waits: Vec<Range<Moment>>, mut finished: Vec<Moment>) -> Stall {
        waits.sort_unstable_by_key(|wait| wait.start);
        finished.sort_unstable();

        // Waits that overlap become one.
        waits.dedup_by(|next, joined| {
            let overlaps = next.start <= joined.end;
            if overlaps {
                joined.end = joined.end.max(next.end);
            }
            overlaps
        });

        let mut longest = Range::<Moment>::default();
        let mut all_long = Vec::new();
        for Range { mut start, end } in waits {
            let later = &finished[finished.partition_point(|moment| *moment <= start)..];
            for until in later.iter().copied().take_while(|moment| *moment < end).chain([end]) {
                if until.since(start) > longest.end.since(longest.start) {
                    longest = start..until;
                }
                if until.since(start) > OUTAGE_BEYOND {
                    all_long.push(start.at..until.at);
                }
                start = until;
            }
        }

        let length = longest.end.since(longest.start);
        let is_harmful =
            length > LATE + self.processing || (self.tolerated < LATE && length > self.tolerated);
        Stall { period: longest, is_harmful, all_long }
    }

    /// Follows each record of a partition. At `finished`, the group first processed one of them. At
    /// `advanced`, it last processed a new record of any partition.
    pub(super) fn read(
        &self,
        timeline: &Timeline,
        partition: Name,
        records: &[Record],
        mut finished: Vec<Moment>,
        advanced: Option<Moment>,
    ) -> (Reading, Steps) {
        let started = self.started.expect("a group with members has started");
        let end = timeline.end_of_reading();
        let untouched = Progress::default();
        let progress = self.partitions.get(&partition).unwrap_or(&untouched);
        let mut reading = Reading {
            group: self.name.to_string(),
            partition: partition.to_string(),
            ..Reading::default()
        };

        for record in records {
            let (Some(_), Some(sent)) = (record.value, record.sent) else { continue };
            let acked = record.acked();
            let offset = record.due_offset();
            let wait = |until| wait_until(record, started, until).expect("it was sent");

            let delay = |until: Moment| Wait {
                from: sent.placed.event,
                since: sent.wanted_at,
                lasted: until.at.since(sent.wanted_at),
                unacked: acked.map(|acked| acked.min(until).at.since(sent.wanted_at)),
                ..wait(until)
            };

            let processed = timeline.finished(self.name, record);
            if let Some(until) = processed {
                reading.note_delay(delay(until), true);
                let waits = reading.longest.into_iter().chain([wait(until)]);
                reading.longest = waits.max_by_key(|wait| (wait.lasted, wait.sent, wait.value));
            }

            let Some(offset) = offset else { continue };
            reading.acked += 1;
            if processed.is_some() || progress.has_letter(record, offset) {
                continue;
            }

            reading.has_begun_late |=
                record.written > Some(started) && progress.position.has_begun_after(record);
            let is_at_work = progress.is_at_work(offset);
            let is_uncommitted = offset >= progress.committed;
            if !timeline.may_be_in_log(record) {
                reading.missed += 1;
            } else if is_uncommitted && !is_at_work && progress.has_jumped_over(record, offset) {
                reading.jumped += 1;
            } else if is_uncommitted || is_at_work {
                reading.unprocessed += 1;
                reading.note_delay(delay(end), false);
                let waits = reading.first_unprocessed.into_iter().chain([wait(end)]);
                reading.first_unprocessed = waits.min_by_key(|wait| (wait.offset, wait.value));
            }
        }

        if let Some(first) = reading.first_unprocessed {
            let record = timeline.record(partition, first.value);
            reading.has_passed = record.is_some_and(|it| progress.position.passed(&it).is_some());
            let is_next = !reading.has_passed && first.offset != progress.poison;
            reading.is_cut_short =
                is_next && self.is_advancing(timeline, partition, advanced.unwrap_or(started));
        }

        let waits = records.iter().filter(|it| it.value.is_some());
        let waits = waits.filter_map(|it| self.wait_of(timeline, it));
        let waits = Vec::from_iter(waits.filter(|wait| !wait.is_empty()));
        let mut steps = Steps::with_capacity(2 * waits.len());
        for wait in &waits {
            steps.push((wait.start, 1));
            if wait.end != end {
                steps.push((wait.end, -1));
            }
        }
        finished.extend(progress.dead_letters.values());
        reading.stall = self.stall(waits, finished);

        let changes = lags(&mut steps);
        reading.lag = changes.iter().map(|(_, lag)| *lag).max().unwrap_or(0);
        let highest = changes.iter().find(|(_, lag)| *lag == reading.lag);
        if let Some(&(peak, _)) = highest {
            let waits_at_peak = |record: &&Record| {
                self.wait_of(timeline, record).is_some_and(|it| it.contains(&peak))
            };
            reading.oldest_at_highest_lag = records.iter().find(waits_at_peak).and_then(|record| {
                wait_until(record, started, timeline.finished(self.name, record)?)
            });
        }
        (reading, steps)
    }

    /// Whether the group might have got further in a partition if the run had lasted longer.
    fn is_advancing(&self, timeline: &Timeline, partition: Name, advanced: Moment) -> bool {
        let end = timeline.end_of_reading();
        let is_rebalancing = !self.running.is_empty() && end.since(self.changed) < LATE;
        let is_owned = is_rebalancing || self.owns(partition);
        let stands_still = timeline.standstills.contains(&(self.name, partition));
        is_owned && !stands_still && end.since(advanced) < GROUP_PATIENCE
    }
}

/// The wait of a record for a group that has `started`, or `None` if no producer has sent it.
fn wait_until(record: &Record, started: Moment, until: Moment) -> Option<Wait> {
    let sent = record.sent?;
    let acked = record.acked();
    let from = sent.placed.max(started);
    Some(Wait {
        value: record.value?,
        offset: record.due_offset(),
        sent: sent.placed.event,
        acked: acked.map(|acked| acked.event),
        from: from.event,
        since: from.at,
        until: until.event,
        lasted: until.since(from),
        unacked: acked.map(|acked| acked.min(until).since(from)),
    })
}

/// Sorts the steps, and returns the lag after each.
fn lags(steps: &mut Steps) -> Vec<(Moment, u64)> {
    steps.sort();

    let mut lag = 0u64;
    let mut lags = Vec::with_capacity(steps.len());
    for &(at, by) in &*steps {
        lag = lag.strict_add_signed(by);
        lags.push((at, lag));
    }
    lags
}

impl Timeline {
    /// Adds up the `steps` of all partitions of a group. `load` has the time of the first fault,
    /// and that of the last wish to send to its topics.
    pub(super) fn lag_of(
        &self,
        group: Name,
        mut steps: Steps,
        load: Option<(Time, Time)>,
    ) -> GroupLag {
        let lags = lags(&mut steps);
        let ms = |at: Moment| self.began.map_or(0, |began| at.since(began).as_millis() as u64);
        let step_ms = lags.last().map_or(0, |(at, _)| ms(*at)) / STEPS + 1;

        let mut series = Vec::new();
        let mut lag = 0;
        for &(at, next) in &lags {
            let step = (ms(at) / step_ms) as usize;
            series.resize(step + 1, lag);
            lag = next;
            series[step] = lag.max(series[step]);
        }
        series.push(lag);

        let recovery = load.and_then(|(fault, last_wish)| {
            let recovered = recovered_at(&lags, fault)?;
            if recovered < last_wish { Some(recovered.since(fault)) } else { None }
        });
        GroupLag { group, step: Duration::from_millis(step_ms), series, recovery }
    }
}

/// The time at which a lag last returned to its peak before a fault, or `None` if it never did. It
/// is that of the fault if the lag only rose for moments, as any lag does by chance.
fn recovered_at(lags: &[(Moment, u64)], fault: Time) -> Option<Time> {
    let (before, after) = lags.split_at(lags.partition_point(|(at, _)| at.at < fault));
    // The backlog with which a group has started is not its usual lag.
    let caught_up = before.iter().position(|(_, lag)| *lag == 0).unwrap_or(0);
    let peak = before[caught_up..].iter().map(|(_, lag)| *lag).fold(0, u64::max);

    let mut recovered = fault;
    let mut above_since = None;
    for &(Moment { at, .. }, lag) in after {
        if lag > peak {
            above_since.get_or_insert(at);
        } else if let Some(since) = above_since.take()
            && at.since(since) > OUTAGE_BEYOND
        {
            recovered = at;
        }
    }
    if above_since.is_none() { Some(recovered) } else { None }
}
