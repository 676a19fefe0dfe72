//! Why single commits failed. The account lists only the longest time without a successful commit,
//! but a scenario can also limit the number of failures.

use faultline_account::{Period, Servers};
use faultline_statement::{Mode, Role};
use faultline_trace::{CommitError, MemberEvent, OperationError, TraceKind};
use faultline_world::name::Name;
use indexmap::IndexMap;

use super::is_end;
use crate::story::Story;
use crate::waiting::ROUND_TRIP;
use crate::{Explanation, Harm, Run};

/// An event at which a commit ended with an error.
#[derive(Clone, Copy)]
struct FailedCommit {
    at: usize,
    error: OperationError,
}

impl Run<'_> {
    /// If more than half of the failed commits share a mode, tells the first of those.
    pub fn tell_failed_commits(&self) -> Option<Explanation> {
        // Apache Kafka does not show the decisions of its coordinators.
        if self.account.servers == Servers::Kafka {
            return None;
        }

        let no_partition = Name::of("");
        let mut total = 0;
        let mut by_mode: IndexMap<Mode, Vec<FailedCommit>> = IndexMap::new();
        for (at, event) in self.trace.numbered() {
            let TraceKind::Member(MemberEvent::CommitFailed { error }) = event.what else {
                continue;
            };
            total += 1;

            let commit = FailedCommit { at, error };
            if let Some(mode) = Story::scratch(self, no_partition).decide_failed_commit(commit) {
                by_mode.entry(mode).or_default().push(commit);
            }
        }

        let majority = by_mode.values().find(|commits| commits.len() * 2 > total)?;
        let mut story = Story::new(self, Harm::CommitOutage, no_partition);
        let mode = story.decide_failed_commit(majority[0]);
        Some(story.end(mode))
    }
}

impl Story<'_, '_> {
    /// Decides why one commit failed. Only a mode that leads to its error can fit.
    fn decide_failed_commit(&mut self, FailedCommit { at, error }: FailedCommit) -> Option<Mode> {
        let run = self.run;
        let member = run.machine(at);
        let lately = Period::before(run.trace[at].at, ROUND_TRIP);
        self.show(Role::Step, at);

        let since = run.during(lately).start;
        if let Some(hit) = run.rejection(member, since..at, Some(error)) {
            return self.decide(hit, Mode::RequestRejected);
        }
        // A consumer reports some errors under another name, so a fault may still be the reason.
        if run.rejection(member, since..at, None).is_some() {
            return None;
        }

        if error == OperationError::Commit(CommitError::CommitFailed) {
            return self.decide_lost_membership(member, at);
        }

        // No mode describes a commit during a rebalance. An error of the coordinator can end a long
        // series of retries, whose last moment proves no cause.
        None
    }

    /// Decides why a member was outside its group at an event. An eviction no longer counts once
    /// the member has committed, has got partitions again or has ended.
    fn decide_lost_membership(&mut self, member: Name, before: usize) -> Option<Mode> {
        let run = self.run;
        let committed = run.last_commit(member, before).unwrap_or(0);
        let renewed = run.last_event(member, committed..before, |what| match what {
            TraceKind::Member(MemberEvent::Owns { partitions }) => !partitions.is_empty(),
            _ => is_end(what),
        });

        let mut events = run.machine_events(member, renewed.unwrap_or(committed)..before);
        events.find_map(|(at, _)| self.decide_eviction(at, member))
    }
}
