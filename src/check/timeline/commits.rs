//! The committed offsets of groups, as an operator sees them: how far they are behind, and for how
//! long they could not be stored.
//!
//! This lag is the one of `kafka-consumer-groups.sh`. It is the high watermark minus the committed
//! offset, so it counts markers and records that were processed but not yet committed. A partition
//! without a committed offset has none.

use std::time::Duration;

use faultline_protocol::observe::{GroupEvent, Observation, ReplicaEvent};
use faultline_trace::{MemberEvent, TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::{Moment, Timeline};

/// Rises of the total lag within this time are kept as one.
const GRAIN: Duration = Duration::from_millis(10);

/// A time in which a member tried to commit, and no commit succeeded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommitOutage {
    pub member: Name,
    /// The first and the last failure. A commit that is delayed fails from its start,
    /// so `first` then has an earlier time than its event.
    pub first: Moment,
    pub last: Moment,
    /// From the first failure until the next success. A member may have nothing to commit for long,
    /// so the time after the last failure counts at most as much as the time before it. A member
    /// that has lost its coordinator cannot try, and fails until it has found one.
    pub length: Duration,
    /// The commits that ended with an error. There are none if a commit was only delayed.
    pub failed_commits: u64,
    /// The time between the last two failures. It is cut short if the member ends sooner than that
    /// after the last one.
    interval: Duration,
}

/// The highest lag of one group in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HighestLag {
    pub lag: u64,
    pub group: Name,
    pub partition: Name,
    /// The last time before it at which that lag had fallen.
    pub since: Time,
    /// The first time at which it was reached.
    pub at: Time,
}

impl Timeline {
    /// The highest lag of each group in each partition, in the order in which they were reached.
    pub fn highest_committed_lags(&self) -> Vec<HighestLag> {
        let all = self.commits.partitions.values().flat_map(|offsets| offsets.peaks.values());
        let mut all = Vec::from_iter(all.map(|peak| peak.highest));
        all.sort_by_key(|it| (it.at, it.partition.as_str(), it.group.as_str()));
        all
    }

    /// The highest lag that stays. `None` while a group has yet to commit what it has processed.
    pub fn final_committed_lag(&self) -> Option<u64> {
        let partitions = &self.commits.partitions;
        if !partitions.values().all(Offsets::is_settled) {
            return None;
        }
        partitions.values().filter_map(Offsets::lag).max()
    }

    /// The lag of all partitions together, from each time on. A partition counts with its slowest
    /// group. It is empty if no group has committed.
    pub fn total_committed_lag(&self) -> &[(Time, u64)] {
        &self.commits.totals
    }

    /// The members that have tried to commit.
    pub fn committing_members(&self) -> impl Iterator<Item = Name> {
        let Commits { succeeded, failing, .. } = &self.commits;
        let without_success = failing.keys().filter(|member| !succeeded.contains_key(*member));
        succeeded.keys().chain(without_success).copied()
    }

    /// The commits of a member that have ended with an error.
    pub fn failed_commits(&self, member: Name) -> u64 {
        self.commits.failed.get(&member).copied().unwrap_or(0)
    }

    pub fn all_commit_outages(&self) -> impl Iterator<Item = CommitOutage> {
        self.commits.outages.iter().chain(self.commits.failing.values()).copied()
    }

    /// The longest outage of each member that has had one, the longest last.
    pub fn commit_outages(&self) -> Vec<CommitOutage> {
        let mut all = Vec::from_iter(self.all_commit_outages());
        all.sort_by_key(|it| std::cmp::Reverse((it.length, it.first)));

        let mut known = FxHashSet::default();
        all.retain(|it| known.insert(it.member));
        all.reverse();
        all
    }
}

#[derive(Default)]
pub(crate) struct Commits {
    partitions: FxHashMap<Name, Offsets>,
    totals: Vec<(Time, u64)>,
    /// The commits that ended with an error, by member.
    failed: FxHashMap<Name, u64>,
    /// The outages that no success has ended yet, by member.
    failing: FxHashMap<Name, CommitOutage>,
    outages: Vec<CommitOutage>,
    /// The last success of each member.
    succeeded: FxHashMap<Name, Time>,
}

#[derive(Default)]
struct Offsets {
    /// `None` in a run on Apache Kafka, whose brokers report no events.
    high_watermark: Option<i64>,
    /// By group.
    committed: FxHashMap<Name, i64>,
    /// The offset that each group has processed last.
    processed: FxHashMap<Name, i64>,
    peaks: FxHashMap<Name, Peak>,
}

/// Follows the lag of one group in one partition.
struct Peak {
    highest: HighestLag,
    lag: u64,
    /// The last time at which the lag fell.
    fell_at: Time,
}

impl Offsets {
    fn lag(&self) -> Option<u64> {
        let lowest = self.committed.values().min()?;
        Some((self.high_watermark? - lowest).max(0).unsigned_abs())
    }

    /// Whether each group has committed what it has processed.
    fn is_settled(&self) -> bool {
        self.processed.iter().all(|(group, offset)| self.committed.get(group) > Some(offset))
    }
}

impl Commits {
    /// `group` is the group of the event's machine, if that is a member.
    pub fn apply(&mut self, now: Moment, event: &TraceEvent, group: impl Fn() -> Option<Name>) {
        let member = event.machine;
        match &event.what {
            TraceKind::Observed(Observation::Replica(
                partition,
                ReplicaEvent::HighWatermark { offset, as_leader: true, .. },
            )) => {
                self.change(now, partition.name, |offsets| offsets.high_watermark = Some(offset.0))
            }
            TraceKind::Observed(Observation::Group(
                group,
                GroupEvent::OffsetExpired { partition, .. },
            )) => self.change(now, partition.name, |offsets| {
                _ = offsets.committed.remove(&Name::of(group))
            }),
            &TraceKind::OffsetReset { group, partition, offset } => {
                self.change(now, partition, |offsets| _ = offsets.committed.insert(group, offset));
            }
            &TraceKind::Processed { partition, offset, .. } if let Some(group) = group() => {
                self.partitions.entry(partition).or_default().processed.insert(group, offset);
            }
            &TraceKind::Committed { partition, offset } if let Some(group) = group() => {
                self.change(now, partition, |offsets| _ = offsets.committed.insert(group, offset));
                self.succeed(member, now);
            }
            TraceKind::Member(MemberEvent::CommitFailed { .. }) => {
                *self.failed.entry(member).or_default() += 1;
                self.fail(member, now.at, now).failed_commits += 1;
            }
            &TraceKind::Member(MemberEvent::CommitDelayed { since }) => {
                self.fail(member, since, now);
            }
            TraceKind::Member(MemberEvent::Ended { .. }) => {
                if let Some(outage) = self.failing.get_mut(&member) {
                    outage.interval = outage.interval.min(now.since(outage.last));
                }
            }
            _ => {}
        }
    }

    /// Ends the outage of a member, if it has one.
    fn succeed(&mut self, member: Name, now: Moment) {
        self.succeeded.insert(member, now.at);

        let Some(mut outage) = self.failing.remove(&member) else { return };
        outage.length += now.since(outage.last).min(outage.interval);
        self.outages.push(outage);
    }

    /// Begins or extends the outage of a member, whose commit has been failing `since` a time.
    fn fail(&mut self, member: Name, since: Time, now: Moment) -> &mut CommitOutage {
        // Several asynchronous commits can be on their way at once, so another may have succeeded
        // meanwhile. The outage begins no earlier than that.
        let since = self.succeeded.get(&member).map_or(since, |last| since.max(*last));
        let outage = self.failing.entry(member).or_insert(CommitOutage {
            member,
            first: now,
            last: now,
            length: Duration::ZERO,
            failed_commits: 0,
            interval: Duration::ZERO,
        });

        outage.first.at = outage.first.at.min(since);
        outage.length = now.since(outage.first);
        outage.interval = now.since(outage.last);
        outage.last = now;
        outage
    }

    /// Changes the offsets of a partition, and updates the total and the highest lag.
    fn change(&mut self, now: Moment, partition: Name, change: impl FnOnce(&mut Offsets)) {
        let offsets = self.partitions.entry(partition).or_default();
        let before = offsets.lag();
        change(offsets);

        let after = offsets.lag();
        if after != before {
            let total = self.totals.last().map_or(0, |(_, total)| *total);
            let total = total + after.unwrap_or(0) - before.unwrap_or(0);
            match self.totals.last_mut() {
                Some((at, last)) if *last <= total && now.at.since(*at) < GRAIN => *last = total,
                _ => self.totals.push((now.at, total)),
            }
        }

        let Some(end) = offsets.high_watermark else { return };
        for (&group, committed) in &offsets.committed {
            let lag = (end - committed).max(0).unsigned_abs();
            let first = HighestLag { lag, group, partition, since: now.at, at: now.at };
            let peak =
                offsets.peaks.entry(group).or_insert(Peak { highest: first, lag, fell_at: now.at });

            if lag < peak.lag {
                peak.fell_at = now.at;
            }
            peak.lag = lag;
            if lag > peak.highest.lag {
                peak.highest = HighestLag { since: peak.fell_at, ..first };
            }
        }
    }
}
