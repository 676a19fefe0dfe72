//! A search changes more than the faults of a user's scenario. It also makes the load longer, slows
//! the links, and takes clients away. This module says which limits a run can then still check.
//!
//! The scenario of each run has only the expectations that this run can check. So a saved failure
//! fails by itself, and for the same reason as in the search.

use faultline_scenario::{Expectation, Scenario, Variant, Workload};
use faultline_verdict::{Check, CheckedRun, Metric, Obstacle};
use serde::{Deserialize, Serialize};

use crate::limits::{TOTALS, holds_for_any_length, is_upper_limit, limits_harm};

/// The reason why a run of a search says nothing about a metric.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NotApplicable {
    /// The search has taken away the client that waited.
    ClientAway,
    /// The load is not that of the file, or it has ended before a backlog could.
    Load,
    SlowLinks,
    /// `recovery` counts from the first fault, so it needs exactly one incident.
    NoSingleIncident,
}

/// The ways in which one run differs from the user's scenario.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    pub has_slow_links: bool,
    pub has_other_load: bool,
    /// The file gives a number of records, and the run has more.
    pub has_more_records: bool,
    /// The file's rates would continue, and the run ends them at its `duration`.
    pub ends_load_early: bool,
    pub is_random: bool,
    /// The members of a group take longer for each record, so that they are always at work.
    pub has_slow_work: bool,
    holds_producer: bool,
    /// It holds a producer, or a member with an output.
    holds_writer: bool,
    holds_member: bool,
    /// It holds all members of a group, or a consumer without one.
    holds_all_readers: bool,
}

impl Changes {
    /// Returns the reason why the run says nothing about a metric, if there is one.
    pub fn hides(self, metric: Metric) -> Option<NotApplicable> {
        use Metric::*;

        let is_of_writing = matches!(
            metric,
            WriteOutage | TotalWriteOutage | Latency | Throughput | Failed | Unknown
        );
        let is_of_backlog = matches!(metric, ProcessingDelay | Lag | CommittedLag | Recovery);
        let is_of_member = matches!(metric, CommitOutage | FailedCommits | Rebalancing);
        let is_of_reading =
            matches!(metric, Stall | ReadDelay | TotalUnowned | Rebalances | Unprocessed);
        let is_wait = is_of_writing || is_of_backlog || is_of_member || is_of_reading;
        let is_total = TOTALS.contains(&metric);

        if self.has_slow_links && !metric.is_harm_to_records() {
            Some(NotApplicable::SlowLinks)
        } else if (self.has_other_load && is_total)
            || (self.has_more_records && is_wait)
            || (self.has_slow_work && metric != Skipped)
        {
            Some(NotApplicable::Load)
        } else if (self.holds_writer && (is_of_writing || is_total))
            || (self.holds_producer && is_of_backlog)
            || (self.holds_member && is_of_member)
            || (self.holds_all_readers && (is_of_backlog || is_of_reading || is_total))
        {
            Some(NotApplicable::ClientAway)
        } else if self.is_random && metric == Recovery {
            Some(NotApplicable::NoSingleIncident)
        } else {
            None
        }
    }

    /// The same for an expectation.
    pub fn exempts(self, expected: &Expectation) -> Option<NotApplicable> {
        if self.has_slow_links && !limits_harm(expected) {
            return Some(NotApplicable::SlowLinks);
        }
        if self.has_other_load && !holds_for_any_length(expected) {
            return Some(NotApplicable::Load);
        }
        self.hides(expected.metric.parse().ok()?)
    }

    /// A weaker limit that the run can check in place of one that it cannot.
    ///
    /// `processing-delay` includes the wait of a producer that was held. A `stall` does not, and
    /// one beyond the limit has delayed some record for longer, as behind an open transaction.
    pub fn stand_in(self, expected: &Expectation) -> Option<Expectation> {
        let stall = Expectation { metric: Metric::Stall.name().to_owned(), ..expected.clone() };
        let is_delay =
            expected.metric == Metric::ProcessingDelay.name() && is_upper_limit(expected);
        let can_stand_in = self.exempts(expected).is_some() && self.exempts(&stall).is_none();
        if is_delay && can_stand_in { Some(stall) } else { None }
    }

    /// The scenario with only the expectations that its run can check.
    pub fn checked(self, mut scenario: Scenario) -> Scenario {
        let expect = &mut scenario.variants[0].expect;
        let stand_ins = Vec::from_iter(expect.iter().filter_map(|it| self.stand_in(it)));
        expect.retain(|expected| self.exempts(expected).is_none());

        // A file has one limit for each metric, so the stricter one stays.
        for new in stand_ins {
            let is_alike = |it: &&mut Expectation| {
                (&it.metric, &it.topic, &it.group) == (&new.metric, &new.topic, &new.group)
            };
            match expect.iter_mut().find(is_alike) {
                Some(known) if new.value < known.value => *known = new,
                Some(_) => {}
                None => expect.push(new),
            }
        }
        scenario
    }

    /// Removes the expectations that are unchecked only because the search has given a group more
    /// than it could finish, has ended the load before a backlog was gone, or has drawn a fault
    /// that outlasts `duration`.
    pub fn exempt_unchecked(self, report: &mut CheckedRun) {
        report.conclusion.expectations.retain(|expectation| match expectation.check {
            Check::Unchecked(Obstacle::GroupNotDone(_)) => {
                !self.has_slow_links && !self.has_more_records
            }
            Check::Unchecked(Obstacle::BacklogOutlastsLoad) => !self.ends_load_early,
            Check::Unchecked(Obstacle::CutShort(_)) => !self.is_random,
            Check::Met | Check::Failed | Check::Unchecked(_) => true,
        });
    }

    /// Notes the clients that the faults of a search take away.
    #[must_use]
    pub fn with_held_clients(mut self, variant: &Variant) -> Changes {
        let mut away: Vec<&Workload> = Vec::new();
        for fault in &variant.faults {
            // A consumer that restarts is back at once, and the members of a roll take turns. So
            // only Kafka keeps their partitions waiting.
            let held = fault.held_clients(variant);
            let takes_turns = fault.action.roll().is_some() && held.len() > 1;
            for client in held {
                self.holds_producer |= client.load().is_some();
                self.holds_writer |= client.writer().is_some();

                if client.consumer_config().is_some() && !fault.is_restart() && !takes_turns {
                    away.push(client);
                }
            }
        }

        for reader in &away {
            let group = group_of(reader);
            let mut peers = variant.workloads.iter().filter(|other| group_of(other) == group);
            self.holds_member |= group.is_some();
            self.holds_all_readers |= group.is_none() || peers.all(|peer| away.contains(&peer));
        }
        self
    }
}

fn group_of(client: &Workload) -> Option<&String> {
    client.membership().map(|membership| &membership.group)
}
