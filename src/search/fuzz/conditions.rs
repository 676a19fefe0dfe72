//! A search changes more than the faults of a user's scenario. It also makes the load longer, slows
//! the links, and takes clients away. This module says which limits a run can then still check.
//!
//! `[expect]` never decides which faults or loads are tried. Instead, the scenario of each run has
//! only the expectations that this run can check. So a saved failure fails by itself, and for the
//! same reason as in the search.

use std::time::Duration;

use faultline_scenario::{
    Comparison, Expectation, Fault, Reduction, Scenario, Timeouts, Variant, Workload,
};
use faultline_verdict::{Check, CheckedRun, Metric, Obstacle};
use serde::{Deserialize, Serialize};

use crate::lengths::{LENGTH_MAX, Lengths};
use crate::load::{self, SmallCopy};
use crate::reparsed;

/// These metrics grow with the load, whatever the faults are.
const TOTALS: [Metric; 6] = [
    Metric::Sent,
    Metric::Acked,
    Metric::Aborted,
    Metric::Read,
    Metric::Processed,
    Metric::Compacted,
];

/// The load and the links of a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Conditions {
    /// The producers send the records of the file, and no more.
    OwnLoad,
    /// They keep sending until the cluster has recovered from the faults.
    LongLoad,
    /// The same on slow links, which give a thin load the races of a large one.
    SlowLinks,
}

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
    has_slow_links: bool,
    has_other_load: bool,
    /// The file gives a number of records, and the run has more.
    has_more_records: bool,
    /// The file's rates would continue, and the run ends them at its `duration`.
    ends_load_early: bool,
    is_random: bool,
    holds_producer: bool,
    /// It holds a producer, or a member with an output.
    holds_writer: bool,
    holds_member: bool,
    /// It holds all members of a group, or a consumer without one.
    holds_all_readers: bool,
}

/// One variant of a user's scenario under some conditions, ready for faults.
#[derive(Clone, Debug)]
pub struct Setup {
    pub conditions: Conditions,
    /// It has no faults. On slow links, a large load is already replaced by its thin copy.
    pub base: Scenario,
    /// Whether some producer got a rate, because it had none.
    pub is_paced: bool,
    /// The time at which the file's own load ends.
    own_end: Duration,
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
        } else if (self.has_other_load && is_total) || (self.has_more_records && is_wait) {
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
    pub(crate) fn stand_in(self, expected: &Expectation) -> Option<Expectation> {
        let stall = Expectation { metric: Metric::Stall.name().to_owned(), ..expected.clone() };
        let is_delay =
            expected.metric == Metric::ProcessingDelay.name() && is_upper_limit(expected);
        let can_stand_in = self.exempts(expected).is_some() && self.exempts(&stall).is_none();
        if is_delay && can_stand_in { Some(stall) } else { None }
    }

    /// Removes the expectations that are unchecked only because the search has given a group more
    /// than it could finish, or has ended the load before a backlog was gone.
    pub fn exempt_unfinished_groups(self, report: &mut CheckedRun) {
        report.conclusion.expectations.retain(|expectation| match expectation.check {
            Check::Unchecked(Obstacle::GroupNotDone(_)) => {
                !self.has_slow_links && !self.has_more_records
            }
            Check::Unchecked(Obstacle::BacklogOutlastsLoad) => !self.ends_load_early,
            Check::Met | Check::Failed | Check::Unchecked(_) => true,
        });
    }

    /// Notes the clients that the faults of a search take away.
    fn with_held_clients(mut self, variant: &Variant) -> Changes {
        let mut away: Vec<&Workload> = Vec::new();
        for fault in &variant.faults {
            for client in fault.held_clients(variant) {
                self.holds_producer |= client.load().is_some();
                self.holds_writer |= client.writer().is_some();

                // A consumer that restarts is back at once, so only Kafka keeps it waiting.
                if client.consumer_config().is_some() && !fault.is_restart() {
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

impl Setup {
    /// `own` has one variant. Returns `None` if the changed scenario is invalid.
    pub fn new(own: &Scenario, conditions: Conditions) -> Option<Setup> {
        let mut base = own.clone();
        base.variants[0].faults.clear();
        base.variants[0].is_calm = false;
        let own_end = load::end_of_load(own);

        let is_paced = conditions != Conditions::OwnLoad && load::pace(&mut base.variants[0]);
        if conditions == Conditions::SlowLinks {
            base = with_slow_links(&base, load::is_large(&longest(&base).variants[0]));
        }
        Some(Setup { conditions, base: reparsed(&base)?, is_paced, own_end })
    }

    /// The same setup on a weighted copy, if an incident would have too many records otherwise.
    pub(crate) fn small_copy(&self) -> Option<(SmallCopy, Setup)> {
        let largest =
            if self.conditions == Conditions::OwnLoad { &self.base } else { &longest(&self.base) };
        let copy = SmallCopy::of(&largest.variants[0])?;
        let base = copy.apply(&self.base)?;
        Some((copy, Setup { base, ..self.clone() }))
    }

    /// The scenario with the faults of an incident, which are expected to end at `ends_at`. Its
    /// load lasts until the cluster has recovered from them, as far as the conditions allow.
    pub(crate) fn under(&self, faults: &[Fault], ends_at: Duration) -> (Scenario, Changes) {
        let Timeouts { long, recovery, .. } = Timeouts::of(&self.base.variants[0]);

        // A backlog that is still there after this time has broken its limit.
        let limits = self.base.variants[0].expect.iter();
        let limits = limits.filter(|it| it.metric == Metric::Recovery.name() && is_upper_limit(it));
        let catching_up =
            limits.map(|it| Duration::from_millis(it.value)).max().unwrap_or_default();

        let last_change = ends_at.max(load::last_start(&self.base));
        let seconds =
            (last_change + recovery.max(catching_up.min(LENGTH_MAX))).as_secs_f64().ceil();
        let end = Duration::from_secs(seconds as u64);

        let mut scenario = self.base.clone();
        self.fit_load(&mut scenario, end);
        scenario.variants[0].faults = faults.to_vec();

        // The run ends when its clients are done. Only a producer without a rate may need the
        // file's duration for that.
        if !load::has_flood(&scenario.variants[0]) {
            scenario.duration = None;
        } else if self.conditions != Conditions::OwnLoad {
            scenario.duration = scenario.duration.map(|_| end + long);
        }

        let changes = self.changes(&scenario);
        (checked(scenario, changes), changes)
    }

    /// The scenario for which random faults are drawn. No limit changes it, so one more
    /// expectation leaves the faults of each seed as they are, or makes some longer.
    pub fn for_random_faults(&self) -> Scenario {
        let variant = &self.base.variants[0];
        self.lasting(&self.base, Lengths::without_limits(variant).servers)
    }

    /// Takes [`Setup::for_random_faults`] with its drawn faults. The long ones among them then
    /// outlast the limits too.
    pub fn with_random_faults(&self, mut drawn: Scenario) -> (Scenario, Changes) {
        let variant = &self.base.variants[0];
        let usual = Lengths::without_limits(variant).servers;
        let long = Lengths::of(variant).servers;

        if long > usual && can_fit(variant) {
            let faults = &mut drawn.variants[0].faults;
            let is_long = |fault: &&mut Fault| {
                fault.duration == Some(usual) && fault.held_clients(variant).is_empty()
            };
            let mut has_long_fault = false;
            for fault in faults.iter_mut().filter(is_long) {
                fault.duration = Some(long);
                has_long_fault = true;
            }
            if has_long_fault {
                drawn = self.lasting(&drawn, long);
            }
        }

        let changes = Changes { is_random: true, ..self.changes(&drawn) };
        (checked(drawn, changes), changes)
    }

    /// Lets a scenario last for a `long` fault, a second one, and the recovery.
    fn lasting(&self, scenario: &Scenario, long: Duration) -> Scenario {
        let variant = &scenario.variants[0];
        let needed = long + 3 * Timeouts::of(variant).recovery;
        let end = load::end_of_load(scenario);

        let keeps_duration = self.conditions == Conditions::OwnLoad && load::has_flood(variant);
        let mut longer = scenario.clone();
        if can_fit(variant) && end < needed && !keeps_duration {
            self.fit_load(&mut longer, needed);
            let idle = self.base.duration.map(|duration| duration.saturating_sub(self.own_end));
            longer.duration = idle.map(|idle| needed + idle);
        }
        longer
    }

    fn fit_load(&self, scenario: &mut Scenario, end: Duration) {
        match self.conditions {
            Conditions::OwnLoad => load::stop_at_duration(scenario),
            Conditions::LongLoad | Conditions::SlowLinks => load::send_until(scenario, end),
        }
    }

    fn changes(&self, scenario: &Scenario) -> Changes {
        let end = load::end_of_load(scenario);
        let is_longer = self.base.gives_records && end > self.own_end;
        let changes = match self.conditions {
            Conditions::OwnLoad => {
                Changes { ends_load_early: !self.base.gives_records, ..Changes::default() }
            }
            Conditions::LongLoad | Conditions::SlowLinks => Changes {
                has_slow_links: self.conditions == Conditions::SlowLinks,
                has_other_load: self.is_paced || end != self.own_end,
                has_more_records: self.is_paced || is_longer,
                ..Changes::default()
            },
        };
        changes.with_held_clients(&scenario.variants[0])
    }
}

/// The user's scenario with the faults of a `failed` run, and with a load as long as that had.
/// Without `conditions`, it keeps its own load, links and duration. `None` if it is invalid.
pub(crate) fn with_faults_of(
    own: &Scenario,
    conditions: Option<Conditions>,
    (failed, before): (&Scenario, Changes),
) -> Option<(Scenario, Changes)> {
    let setup = Setup::new(own, conditions.unwrap_or(Conditions::OwnLoad))?;
    let mut scenario = setup.base.clone();
    scenario.variants[0].faults.clone_from(&failed.variants[0].faults);
    if conditions.is_some() {
        setup.fit_load(&mut scenario, load::end_of_load(failed));
        scenario.duration = failed.duration;
        scenario.variants[0].cluster.writeback = failed.variants[0].cluster.writeback;
    }

    let changes = Changes { is_random: before.is_random, ..setup.changes(&scenario) };
    Some((reparsed(&checked(scenario, changes))?, changes))
}

/// A scenario with its own faults and its own load, on slow links. `own` has one variant.
pub(crate) fn on_slow_links(own: &Scenario) -> Option<(Scenario, Changes)> {
    let mut slow = with_slow_links(own, load::is_large(&own.variants[0]));
    slow.variants[0].is_calm = false;
    Some((reparsed(&slow)?, Changes { has_slow_links: true, ..Changes::default() }))
}

/// The only variant of a scenario on slow links, with only its limits on harm to records. Such
/// links cannot carry a load that `is_large`, and need none for its races.
pub fn with_slow_links(scenario: &Scenario, is_large: bool) -> Scenario {
    let mut slow = scenario.clone();
    if is_large && let Some(thin) = Reduction::all_of(&scenario.variants[0]).first() {
        slow = thin.apply(&slow);
    }

    // The limits are not scaled, because the links bring back the records in flight.
    let variant = &mut slow.variants[0];
    variant.expect.clone_from(&scenario.variants[0].expect);
    variant.expect.retain(limits_harm);
    variant.cluster.link.latency = variant.slow_latency();
    slow
}

/// The scenario with only the expectations that [forbid harm](forbids_harm) to records.
pub(crate) fn with_only_harm(scenario: &Scenario) -> Scenario {
    let mut only = scenario.clone();
    only.variants[0].expect.retain(forbids_harm);
    only
}

/// The conditions among which the random schedules of a variant take turns.
pub fn turns(own: &Scenario) -> &'static [Conditions] {
    use Conditions::*;

    // Only its own load checks the waits of a file with `records`, so that gets more turns.
    match (can_fit(&own.variants[0]), own.gives_records) {
        (false, _) => &[OwnLoad],
        (true, true) => &[SlowLinks, LongLoad, OwnLoad, OwnLoad],
        (true, false) => &[SlowLinks, LongLoad, OwnLoad, LongLoad],
    }
}

/// The scenario with the longest load that a random schedule of it can have.
pub fn largest_random_load(own: &Scenario) -> Option<Scenario> {
    let variant = &own.variants[0];
    let conditions = if can_fit(variant) { Conditions::LongLoad } else { Conditions::OwnLoad };
    let setup = Setup::new(own, conditions)?;
    Some(setup.lasting(&setup.base, Lengths::of(variant).servers))
}

/// Whether random schedules get another load and other links. Without `[tolerate]`, their faults
/// are short. The results of a user's program and of a mirror depend on the file's load.
fn can_fit(variant: &Variant) -> bool {
    variant.tolerance.is_some() && variant.mirror.is_none() && !has_programs(variant)
}

pub(crate) fn has_programs(variant: &Variant) -> bool {
    variant.has_commands() || variant.workloads.iter().any(|client| client.program().is_some())
}

/// The scenario with the load of its longest incident.
fn longest(scenario: &Scenario) -> Scenario {
    let needed =
        load::last_start(scenario) + Lengths::without_limits(&scenario.variants[0]).longest();
    let mut longest = scenario.clone();
    load::send_until(&mut longest, needed.max(load::end_of_load(scenario)));
    longest
}

fn checked(mut scenario: Scenario, changes: Changes) -> Scenario {
    let expect = &mut scenario.variants[0].expect;
    let stand_ins = Vec::from_iter(expect.iter().filter_map(|it| changes.stand_in(it)));
    expect.retain(|expected| changes.exempts(expected).is_none());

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

/// Whether an expectation is an upper limit on harm to records, or on a failed check.
pub fn limits_harm(expected: &Expectation) -> bool {
    let metric = expected.metric.parse::<Metric>().ok();
    metric.is_none_or(Metric::is_harm_to_records) && is_upper_limit(expected)
}

/// Whether an expectation allows no harm of some kind to records, as `lost = 0` does. Such a limit
/// means the same under every load.
pub fn forbids_harm(expected: &Expectation) -> bool {
    allows_no_harm(expected.metric.parse().ok(), expected.compare, expected.value)
}

/// Anomalies and violations have no `metric`, and count as harm to records.
pub(crate) fn allows_no_harm(metric: Option<Metric>, compare: Comparison, value: u64) -> bool {
    let allows_some = compare.holds(1, value) || compare.holds(u64::MAX, value);
    metric.is_none_or(Metric::is_harm_to_records) && compare.holds(0, value) && !allows_some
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

pub(crate) fn is_upper_limit(expected: &Expectation) -> bool {
    expected.compare.holds(0, expected.value) && !expected.compare.holds(u64::MAX, expected.value)
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;

    use super::*;

    const SHORT: &str = "# A short load.
        duration = '12s'
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [
          { kind = 'produce', topic = 't', rate = 10, acks = 'all' },
          { kind = 'consume', topic = 't', group = 'alone' },
          { kind = 'consume', topic = 't', group = 'pair', clients = 2 },
        ]
        tolerate = { machines = 1 }
        expect.'*' = { lost = 0, duplicated = '< 9', acked = '> 1', failed = 0, stall = '< 1m' }";

    /// The metrics that a run with the faults of `text` checks.
    fn checked_in(conditions: Conditions, text: &str) -> String {
        let own = faultline_scenario::parse("short", "", text).unwrap();
        let setup = Setup::new(&own, conditions).unwrap();
        let (run, _) = setup.under(&own.variants[0].faults, Duration::from_secs(60));
        run.variants[0].expect.iter().map(|expected| &expected.metric).sorted().join(" ")
    }

    #[test]
    fn a_run_checks_the_limits_that_its_load_and_its_links_leave_a_meaning() {
        use Conditions::*;
        let counted = SHORT.replace("rate = 10", "rate = 10, records = 100");

        assert_eq!(checked_in(OwnLoad, SHORT), "acked duplicated failed lost stall");
        assert_eq!(checked_in(LongLoad, SHORT), "duplicated failed lost stall");
        assert_eq!(checked_in(LongLoad, &counted), "duplicated lost");
        assert_eq!(checked_in(SlowLinks, SHORT), "duplicated lost");
    }

    #[test]
    fn the_waits_of_a_client_do_not_count_while_the_search_holds_it() {
        for (action, client, checked) in [
            ("'isolate', for = '9s'", "producer-1", "duplicated lost stall"),
            ("'crash', for = '9s'", "consumer-1", "duplicated failed lost"),
            ("'restart'", "consumer-1", "duplicated failed lost stall"),
            ("'crash', for = '9s'", "consumer-2", "duplicated failed lost stall"),
        ] {
            let fault = format!("{{ at = '1s', target = 'client({client})', do = {action} }}");
            let text = format!("{SHORT}\nfault = [{fault}]");
            assert_eq!(checked_in(Conditions::LongLoad, &text), checked, "{fault}");
        }
    }

    #[test]
    fn a_stall_stands_in_for_the_processing_delay_while_a_producer_is_held() {
        let fault = "{ at = '1s', target = 'client(producer-1)', do = 'pause', for = '9s' }";
        let text = format!("{SHORT}\nfault = [{fault}]").replace("stall", "processing-delay");
        assert_eq!(checked_in(Conditions::LongLoad, &text), "duplicated lost stall");
    }

    #[test]
    fn a_short_load_is_extended_but_a_burst_stays_a_burst() {
        let burst = "{ kind = 'produce', topic = 't', records = 500, rate = 500, acks = 'all' },";
        let text = SHORT.replace("workload = [", &format!("workload = [{burst}"));
        let own = faultline_scenario::parse("short", "", &text).unwrap();

        let longer = Setup::new(&own, Conditions::LongLoad).unwrap().for_random_faults();
        let records = Vec::from_iter(longer.variants[0].producers().map(|(_, it, _)| it.records));
        assert_eq!(records, [500, 1_290]);
        assert_eq!(longer.duration, Some(Duration::from_secs(129)));
    }
}
