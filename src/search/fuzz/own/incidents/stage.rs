//! Makes the single runs of a table of incidents.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_scenario::{
    Expectation, Fault, FaultKind, Role, Scenario, Timeouts, Variant, When, format_duration,
};
use faultline_timeline::Timeline;
use faultline_timeline::logs::{Change, holders};
use faultline_trial::{Changes, Effort, NotApplicable, Trial, Trials, with_slow_links};
use faultline_verdict::{Check, Obstacle};
use faultline_world::Time;
use faultline_world::name::Name;

use super::focus::{self, Focus};
use super::plan::{Aim, Planned, Planner, Preparation, Schedule};
use super::standstill::Standstill;
use crate::lengths::Lengths;
use crate::load;
use crate::own::conditions::{Conditions, Setup};
use crate::own::tested::Tested;

/// In the incidents, a controller looks this often for preferred leaders that are back. Kafka's
/// default of five minutes can end at any moment after a return, and this takes an early one.
const REBALANCE_INTERVAL: Duration = Duration::from_secs(5);

/// A variant under one of the [`Conditions`], on which all incidents are played.
#[derive(Clone, Debug)]
pub(super) struct Stage {
    pub setup: Setup,
    pub trials: Trials,
    /// These two are empty until [`Stage::rehearsed`] has made the run without faults.
    pub calm: Vec<IncidentRun>,
    foci: Vec<Focus>,
}

/// One run of an incident.
#[derive(Clone, Debug)]
pub(super) struct IncidentRun {
    pub trial: Trial,
    pub tested: Tested,
    /// The fewest brokers that held a record at its acknowledgement. `None` if there was none.
    pub fewest_copies: Option<usize>,
    /// Whether each fault has begun when it was due.
    pub is_complete: bool,
    /// Its row counts as reached also if this run is not complete.
    pub is_optional: bool,
    /// The state that it was aimed at, and whether it has met that.
    pub aim: Option<(Aim, bool)>,
}

impl Stage {
    pub fn new(setup: Setup, trials: Trials) -> Stage {
        Stage { setup, trials, calm: Vec::new(), foci: Vec::new() }
    }

    /// The same stage aimed without a run, which only its test can make if it has a user's program.
    /// `turn` chooses the partitions.
    pub fn assumed(&self, turn: usize) -> Stage {
        Stage { foci: Focus::assumed(&self.setup.base, turn), ..self.clone() }
    }

    pub fn planner(&self) -> Planner<'_> {
        Planner::new(&self.setup, &self.foci)
    }

    /// Whether the load of a long incident leaves an expectation without a meaning.
    pub fn needs_own_load(&self, expected: &Expectation) -> bool {
        let (_, changes) = self.setup.under(&[], self.without_faults(Lengths::of).ends_at);
        changes.exempts(expected) == Some(NotApplicable::Load)
    }

    /// The run without faults lasts as long as a long incident, and as the file's load. On slow
    /// links no wait can grow into a failure, so it only has to show where to aim.
    fn without_faults(&self, lengths: fn(&Variant) -> Lengths) -> Schedule {
        let base = &self.setup.base;
        let mut end = load::last_start(base) + focus::LATEST;
        if self.setup.conditions != Conditions::SlowLinks {
            end += lengths(&base.variants[0]).servers;
        }
        Schedule::new(Vec::new(), end.max(load::end_of_load(base)))
    }

    /// The same stage after its run without faults, which shows where to aim. `None` if its load
    /// has too many records for a scenario.
    pub fn rehearsed(&self) -> Option<Stage> {
        const CLAUSE: &str = "no fault happens";
        let [short, long] =
            [Lengths::without_standstill, Lengths::of].map(|it| self.without_faults(it));

        let (calm, outcome) = self.run(&short, CLAUSE)?;
        let foci = Focus::observed(&self.setup.base.variants[0], &outcome);
        let calm = self.prolonged((calm, outcome), &Planned { short, long }, CLAUSE)?;
        Some(Stage { calm, foci, ..self.clone() })
    }

    /// Returns `None` if the cluster cannot have the faults.
    pub fn play(&self, planned: &Planned, clause: &str) -> Option<Vec<IncidentRun>> {
        self.prolonged(self.run(&planned.short, clause)?, planned, clause)
    }

    /// The one of the two schedules with which [`Stage::play`] ends. On slow links, no wait counts.
    pub fn needed_schedule<'p>(&self, planned: &'p Planned, clause: &str) -> Option<&'p Schedule> {
        let is_short = planned.short == planned.long
            || self.setup.conditions == Conditions::SlowLinks
            || self.play(planned, clause)?.len() == 1;
        Some(if is_short { &planned.short } else { &planned.long })
    }

    /// Returns the run of a short schedule. That of the long one follows if a standstill at its end
    /// could break a further limit.
    fn prolonged(
        &self,
        (run, outcome): (IncidentRun, RunOutcome),
        Planned { short, long }: &Planned,
        clause: &str,
    ) -> Option<Vec<IncidentRun>> {
        if short == long {
            return Some(vec![run]);
        }

        // All faults that the long schedule would not have ended yet are in force during this time.
        let mut time = Duration::ZERO..short.ends_at;
        for fired in &outcome.faults {
            if short.faults[fired.index] != long.faults[fired.index]
                && let Some(ended_at) = fired.ended_at
            {
                time.start = time.start.max(fired.at.since(Time::ZERO));
                time.end = time.end.min(ended_at.since(Time::ZERO));
            }
        }

        let patience = 2 * Timeouts::of(&self.setup.base.variants[0]).short;
        let standstill = Standstill::of(&outcome, time, patience);
        drop(outcome);

        let unbroken = run.trial.cells().into_iter().filter(|cell| !cell.is_confirmed);
        if !unbroken.filter_map(|it| it.limited_metric()).any(|metric| standstill.raises(metric)) {
            return Some(vec![run]);
        }
        Some(vec![run, self.run(long, clause)?.0])
    }

    fn run(&self, schedule: &Schedule, clause: &str) -> Option<(IncidentRun, RunOutcome)> {
        let (draft, changes) = self.scenario_of(schedule, clause);
        let (trial, outcome) = self.trials.play(&draft, changes)?;

        // The file's own load may be too short for any danger.
        let is_optional = self.setup.conditions == Conditions::OwnLoad;
        let aim = schedule.aim.as_ref().filter(|_| !is_optional);
        let run = IncidentRun {
            is_complete: have_faults_begun(&schedule.faults, &outcome),
            is_optional,
            aim: aim.map(|aim| (aim.clone(), is_met(aim, &schedule.faults, &outcome))),
            ..IncidentRun::of(trial, &outcome)
        };
        Some((run, outcome))
    }

    /// The scenario with the faults of a schedule, which may be invalid.
    pub fn scenario_of(&self, schedule: &Schedule, clause: &str) -> (Scenario, Changes) {
        let (mut scenario, mut changes) = self.setup.under(&schedule.faults, schedule.ends_at);

        // A schedule counts the records of the run that has aimed it.
        self.trials.scale_up_faults(&mut scenario);
        let mut title = format!("The expectations hold when {clause}.");
        let variant = &mut scenario.variants[0];

        // The ISR shrinks after 30 s at the earliest, and Linux writes back within 40 s. Few
        // moments fall into that window. Without writeback, every run shows what happens in it.
        let lag_max = variant.cluster.config.replica_lag_time_max;
        let has_window = variant.cluster.writeback.is_some_and(|it| it.age_max() > lag_max);
        if schedule.needs_old_page_cache && has_window {
            variant.cluster.writeback = None;
            title += " Writeback is off, to show a power loss just before it.";
        }

        let moves_leaders = schedule.faults.iter().any(|fault| takes_server_away(fault, variant));
        let config = &mut variant.cluster.config;
        let is_late = config.leader_imbalance_check_interval > REBALANCE_INTERVAL;
        if moves_leaders && config.auto_leader_rebalance_enable && is_late {
            config.leader_imbalance_check_interval = REBALANCE_INTERVAL;
            title += " Preferred leaders return at once, as they do by chance.";
        }

        title += match schedule.preparation {
            Some(Preparation::WholeBatch) => {
                " The pause gives the member a whole batch, as a busy hour does."
            }
            Some(Preparation::UnsentOutput) => {
                " The lost request keeps an output in the member's buffer, as a busy hour does."
            }
            None => "",
        };
        if let Some((member, work)) = &schedule.slow_work {
            let work = slow_down(variant, member, *work);
            let work = format_duration(work);
            title += &format!(" A record takes {member} {work}, so it is always at work.");
            changes.has_slow_work = true;
        }
        (changes.checked(Scenario { title, ..scenario }), changes)
    }
}

impl IncidentRun {
    /// Runs and checks a scenario as `faultline run` does.
    pub fn as_written(own: &Scenario) -> IncidentRun {
        let (trial, outcome) = Trial::as_written(own);
        IncidentRun::of(trial, &outcome)
    }

    /// A scenario with its own faults and its own load, on slow links.
    pub fn on_slow_links(own: &Scenario) -> Option<IncidentRun> {
        let slow = with_slow_links(own, Effort::expected(&own.variants[0]));
        let mut changes = Changes::default();
        changes.has_slow_links = true;

        let (trial, outcome) = Trials::AT_FULL_SIZE.play(&slow, changes)?;
        Some(IncidentRun { is_optional: true, ..IncidentRun::of(trial, &outcome) })
    }

    /// It is complete if every fault has taken effect, and not all of them came after the work.
    fn of(trial: Trial, outcome: &RunOutcome) -> IncidentRun {
        let conclusion = &trial.report().conclusion;
        let mut checks = conclusion.expectations.iter().map(|expectation| &expectation.check);
        let is_late = checks.any(|check| *check == Check::Unchecked(Obstacle::FaultsTooLate));
        IncidentRun {
            tested: Tested::of(&trial.scenario().variants[0], outcome, trial.report()),
            fewest_copies: fewest_copies(outcome),
            is_complete: conclusion.is_as_written && !is_late,
            is_optional: false,
            aim: None,
            trial,
        }
    }
}

fn takes_server_away(fault: &Fault, variant: &Variant) -> bool {
    let is_counted = FaultKind::of(fault, variant)
        .is_some_and(|kind| kind.is_counted() && kind != FaultKind::LostResponse);
    is_counted && fault.held_clients(variant).is_empty()
}

/// Lets a member take at least so long on average for a record, and returns that mean. The times
/// differ, so that the workers of a pool overtake each other as real threads do.
fn slow_down(variant: &mut Variant, member: &str, work: Duration) -> Duration {
    let workload = variant.workloads.iter_mut().find(|workload| workload.name == member);
    let Some(Role::GroupMember { membership, .. }) = workload.map(|it| &mut it.role) else {
        unreachable!("the plan has chosen a member")
    };

    let own = membership.processing + membership.processing_spread / 2;
    let half = Duration::from_millis(work.max(own).as_millis().div_ceil(2) as u64);
    membership.processing = half;
    membership.processing_spread = 2 * half;
    2 * half
}

fn have_faults_begun(faults: &[Fault], outcome: &RunOutcome) -> bool {
    let has_begun = |(index, fault): (usize, &Fault)| {
        let has_fired = outcome.faults.iter().any(|fired| fired.index == index);
        let is_late = outcome.admissions.get(&index).is_some_and(|it| !it.is_on_time());

        // A rolling restart waits for the recovery of each machine anyway.
        has_fired && (fault.action.roll().is_some() || !is_late)
    };
    outcome.unfinished_rolls.is_empty() && faults.iter().enumerate().all(has_begun)
}

fn is_met(aim: &Aim, faults: &[Fault], outcome: &RunOutcome) -> bool {
    let mut in_time = outcome.faults.iter().filter(|fired| {
        let Fault { latest, after, .. } = &faults[fired.index];
        latest.is_some_and(|it| fired.at.since(Time::ZERO) < it + *after)
    });

    match aim {
        Aim::Danger(condition) => in_time.any(
            |fired| matches!(&faults[fired.index].when, When::Condition(own) if own == condition),
        ),
        Aim::UnsentOutput(_) => in_time.any(|fired| fired.index == 0),
        Aim::WriteInFlight => {
            let timeline = &outcome.timeline;
            let mut states = timeline.leaderships().iter();
            states.any(|state| steps_down_during_write(timeline, state.partition.name))
        }
    }
}

fn steps_down_during_write(timeline: &Timeline, partition: Name) -> bool {
    let mut leader = None;
    let mut high_watermarks = BTreeMap::new();
    for step in timeline.steps(partition) {
        match &step.change {
            Change::Decided(state) => leader = state.leader,
            Change::HighWatermark(offset) => {
                high_watermarks.insert(step.broker, *offset);
            }
            Change::TookRole { log_end } if leader != Some(step.broker) => {
                let committed = high_watermarks.remove(&step.broker);
                if committed.is_some_and(|committed| committed < *log_end) {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}

fn fewest_copies(outcome: &RunOutcome) -> Option<usize> {
    let timeline = &outcome.timeline;
    let mut holdings = BTreeMap::new();

    let mut fewest = None;
    for record in timeline.records() {
        let (Some(acked), Some(offset)) = (record.acked(), record.offset) else { continue };
        let of_partition =
            holdings.entry(record.partition).or_insert_with(|| timeline.holdings(record.partition));

        let at_offset = of_partition.at(faultline_protocol::Offset(offset));
        let copies = at_offset.map(|(_, all)| holders(&all, acked.event).len()).max();
        fewest = fewest.into_iter().chain(copies).min();
    }
    fewest
}
