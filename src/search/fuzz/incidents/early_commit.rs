//! Times the crash of a member that commits past a record on which it still works.
//!
//! A busy member is nearly always at work, so chance brings that crash about. Under a thin load, a
//! pause first has to collect records, and to release them just before a commit.

use std::time::Duration;

use faultline_config::{Commits, ConsumerConfig, Stores};
use faultline_scenario::{CommitStyle, Membership, Workload};

use super::focus::Focus;

/// Each round has a later commit. A pool needs many, because its workers overtake by chance.
pub(super) const ROUNDS: u32 = 24;

/// The rounds take turns among so many lengths of the pause, and moments of the work.
const PHASES: u32 = 6;

/// The least time between the commits of two rounds.
const ROUND: Duration = Duration::from_secs(7);

/// A pause adds to the wait after the crash, so none is longer than this.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A member whose commits can run ahead of its work.
pub(super) struct EarlyCommitter<'a> {
    pub workload: &'a Workload,
    config: &'a ConsumerConfig,
    membership: &'a Membership,
    way: Way,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// A thread commits the records that the application has got.
    InBackground,
    /// A poll commits the records that wait in the application's queue.
    InPoll,
    /// A fast worker stores its offset before a slow one, and the next automatic commit has that.
    StoredByWorker,
    /// A fast worker itself commits before a slow one.
    ByWorker,
}

/// One or two pauses, and the crash that follows.
pub(super) struct Plan {
    pub at: Duration,
    pub first: Duration,
    /// The time between the pauses, and the length of the second.
    pub second: Option<(Duration, Duration)>,
    /// The time from the end of the last pause.
    pub until_crash: Duration,
}

/// A time that the work on nearly every record outlasts. It is zero only if work takes no time.
pub(super) fn short_work(membership: &Membership) -> Duration {
    membership.processing.max(membership.processing_spread / 20)
}

impl<'a> EarlyCommitter<'a> {
    pub fn of(workload: &'a Workload) -> Option<EarlyCommitter<'a>> {
        let config = workload.consumer_config()?;
        let membership = workload.membership()?;
        if short_work(membership).is_zero() {
            return None;
        }

        let has_queue = membership.queue.is_some();
        let is_pool = workload.works_in_parallel();
        let is_in_background = config.commits() == Commits::Background;
        let has_timer = config.enable_auto_commit && !config.auto_commit_interval.is_zero();
        let commits_during_work = has_timer && (is_in_background || has_queue);

        let way = if membership.commit == CommitStyle::After && is_pool {
            Way::ByWorker
        } else if commits_during_work {
            match config.stores() {
                Stores::Processed if is_pool => Way::StoredByWorker,
                Stores::Processed => return None,
                Stores::EarlierPolls if !has_queue => return None,
                _ if is_in_background => Way::InBackground,
                _ => Way::InPoll,
            }
        } else {
            return None;
        };
        Some(EarlyCommitter { workload, config, membership, way })
    }

    /// The first pause covers the moment at which an automatic commit is due, so the next one comes
    /// exactly an interval after its end. The second holds records back until just before that.
    ///
    /// `trip` is the time in which a message crosses a link. Returns `None` if the member has no
    /// partitions.
    pub fn plan(
        &self,
        focus: &Focus,
        round: u32,
        trip: Duration,
        away_max: Duration,
    ) -> Option<Plan> {
        let config = self.config;
        let Membership { processing, processing_spread: spread, .. } = *self.membership;

        // A member that outlasts its session joins again, which restarts its interval.
        let session = config.session_timeout.saturating_sub(config.heartbeat_interval);
        let pause_max = PAUSE_MAX.min(session.min(config.max_poll_interval) / 2).min(away_max);

        // The fetch that was pending has only one record. The others come with the next one.
        let mean = processing + spread / 2;
        let phase = round % PHASES;
        let into_backlog = 2 * trip + mean * (6 + phase) / 4;
        if self.way == Way::ByWorker {
            let at = whole_millis(focus.at + ROUND * round);
            return Some(Plan { at, first: pause_max, second: None, until_crash: into_backlog });
        }

        let interval = config.auto_commit_interval;
        let first = pause_max.min(interval);
        let hold = first * (3 + phase) / 10;
        let work = short_work(self.membership).min(hold / 2);

        // The records are released some `lead` before the commit is due. A poll commits only when a
        // record is done, so it needs a further one in the queue.
        let (lead, past_due) = match self.way {
            Way::InPoll if phase == 0 => (work / 2, mean - work / 4),
            Way::InPoll => (2 * trip, mean + spread * (phase % 2) / 2 + work / 4),
            Way::StoredByWorker => (into_backlog, work / 4),
            _ => (work / 2, work / 4),
        };
        let lead = lead.min(hold * 3 / 4);

        let from = focus.at + interval.max(ROUND) * round + first / 2;
        let known = *focus.first_commits.get(&self.workload.name)?;
        let intervals = from.saturating_sub(known).div_duration_f64(interval).ceil();
        let due = known + interval.mul_f64(intervals);

        Some(Plan {
            at: whole_millis(due.saturating_sub(first / 2)),
            first,
            second: Some((interval - hold, hold - lead)),
            until_crash: lead + past_due,
        })
    }
}

impl Plan {
    pub fn crashes_at(&self) -> Duration {
        let second = self.second.map_or(Duration::ZERO, |(gap, length)| gap + length);
        self.at + self.first + second + self.until_crash
    }
}

fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}
