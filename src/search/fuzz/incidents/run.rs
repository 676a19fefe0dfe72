//! Makes the single runs of a table of incidents.

use std::time::Duration;

use faultline_checker::{Class, RunOutcome};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Expectation, Fault, Scenario, Timeouts, Variant};
use faultline_world::Time;

use super::danger::Danger;
use super::focus::{self, Focus};
use super::list::{Aim, Aims, Planner, Schedule};
use super::row::{Case, Cell, Played};
use super::standstill::Standstill;
use crate::conditions::{Changes, Conditions, NotApplicable, Setup, on_slow_links, with_only_harm};
use crate::lengths::Lengths;
use crate::load::{self, SmallCopy};
use crate::reparsed;

/// A variant under one of the [`Conditions`], on which all incidents are played.
#[derive(Clone, Debug)]
pub(super) struct Stage {
    pub setup: Setup,
    copy: Option<(SmallCopy, Setup)>,
    /// These two are empty until [`Stage::rehearsed`] has made the run without faults.
    pub calm: Vec<IncidentRun>,
    foci: Vec<Focus>,
}

/// One run of an incident.
#[derive(Clone, Debug)]
pub(super) struct IncidentRun {
    pub conditions: Conditions,
    pub changes: Changes,
    /// It is the copy, if the stage has one.
    pub scenario: Scenario,
    pub played: Played,
    /// Whether each fault has begun when it was due.
    pub is_complete: bool,
    /// Its row counts as reached also if this run is not complete.
    pub is_optional: bool,
    /// The danger that it was aimed at, and whether it has met that.
    pub danger: Option<(Danger, bool)>,
    size: Size,
}

#[derive(Clone, Debug)]
enum Size {
    /// The run counts as it is.
    Full,
    /// It is on a copy. This is its scenario at full size, unless that has too many records.
    Copy(Option<Box<Scenario>>),
    /// It has also run at full size.
    Repeated(Box<(Scenario, Played)>),
}

impl Stage {
    pub fn new(setup: Setup) -> Stage {
        Stage { copy: setup.small_copy(), setup, calm: Vec::new(), foci: Vec::new() }
    }

    /// The same without a copy, for a caller that cannot confirm its waits at full size.
    pub fn at_full_size(setup: Setup) -> Stage {
        Stage { copy: None, setup, calm: Vec::new(), foci: Vec::new() }
    }

    /// The same stage aimed without a run, which only its test can make if it has a user's program.
    /// `turn` chooses the partitions.
    pub fn assumed(&self, turn: usize) -> Stage {
        Stage { foci: Focus::assumed(&self.setup.base, turn), ..self.clone() }
    }

    /// The scenario of the moment at which an aim meets its danger, with its full lengths. Only an
    /// aim that has a danger and a rehearsed stage takes a run for that.
    pub fn scenario_of(&self, aims: &Aims, clause: &str) -> Option<(Scenario, Changes)> {
        let mut moment = 0;
        if aims.short.danger.is_some() && !self.calm.is_empty() {
            (moment, ..) = self.find_moment(&aims.short, clause)?;
        }
        under(self.searched(), &aims.long.moments[moment], clause)
    }

    pub fn searched(&self) -> &Setup {
        self.copy.as_ref().map_or(&self.setup, |(_, small)| small)
    }

    pub fn is_on_copy(&self) -> bool {
        self.copy.is_some()
    }

    pub fn planner(&self) -> Planner<'_> {
        Planner::new(self.searched(), &self.foci)
    }

    /// Whether the load of a long incident leaves an expectation without a meaning.
    pub fn needs_own_load(&self, expected: &Expectation) -> bool {
        let (_, changes) = self.setup.under(&[], self.without_faults(Lengths::of).ends_at);
        changes.exempts(expected) == Some(NotApplicable::Load)
    }

    /// The run without faults lasts as long as a long incident, and as the file's load.
    fn without_faults(&self, lengths: fn(&Variant) -> Lengths) -> Schedule {
        let base = &self.searched().base;
        let end = load::last_start(base) + focus::LATEST + lengths(&base.variants[0]).servers;
        Schedule::without_faults(end.max(load::end_of_load(base)))
    }

    /// The same stage after its run without faults, which shows where to aim. `None` if its load
    /// has too many records for a scenario.
    pub fn rehearsed(&self) -> Option<Stage> {
        const CLAUSE: &str = "no fault happens";
        let [short, long] =
            [Lengths::without_standstill, Lengths::of].map(|it| self.without_faults(it));

        let (calm, outcome) = self.run(&short, CLAUSE)?;
        let foci = Focus::observed(&calm.scenario.variants[0], &outcome);
        let calm = self.prolonged((calm, outcome), [&short, &long], CLAUSE)?;
        Some(Stage { calm, foci, ..self.clone() })
    }

    /// Returns `None` if the cluster cannot have the faults.
    pub fn play(&self, Aims { long, short }: &Aims, clause: &str) -> Option<Vec<IncidentRun>> {
        let (moment, run, outcome) = self.find_moment(short, clause)?;
        self.prolonged((run, outcome), [&short.moments[moment], &long.moments[moment]], clause)
    }

    /// Plays the moments of an aim in turn, until one fails or meets its danger. Returns the index
    /// and the run of the last one.
    fn find_moment(&self, aim: &Aim, clause: &str) -> Option<(usize, IncidentRun, RunOutcome)> {
        for (moment, schedule) in aim.moments.iter().enumerate() {
            let (mut run, outcome) = self.run(schedule, clause)?;

            // The file's own load may be too short for any danger.
            let Some(danger) = aim.danger.as_ref().filter(|_| !run.is_optional) else {
                return Some((moment, run, outcome));
            };

            let is_met = danger.is_met(&outcome, schedule.faults.len() - 1);
            run.danger = Some((danger.clone(), is_met));
            if is_met || run.played.failure.is_some() || moment + 1 == aim.moments.len() {
                return Some((moment, run, outcome));
            }
        }
        unreachable!("an aim has a moment")
    }

    /// Returns the run of a `short` schedule. That of the `long` one follows if a standstill at its
    /// end could break a further limit.
    fn prolonged(
        &self,
        (run, outcome): (IncidentRun, RunOutcome),
        [short, long]: [&Schedule; 2],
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

        let patience = 2 * Timeouts::of(&run.scenario.variants[0]).short;
        let standstill = Standstill::of(&outcome, time, patience);
        drop(outcome);

        // A wait that fails on a copy may pass at full size.
        let is_broken =
            |cell: &Cell| cell.has_failed() && (cell.forbids_harm || !self.is_on_copy());
        let unbroken = run.played.cells.iter().filter(|cell| !is_broken(cell));
        if !unbroken.filter_map(Cell::limited_metric).any(|metric| standstill.raises(metric)) {
            return Some(vec![run]);
        }

        let (longer, _) = self.run(long, clause)?;
        let longer = IncidentRun { danger: run.danger.clone(), ..longer };
        Some(vec![run, longer])
    }

    fn run(&self, schedule: &Schedule, clause: &str) -> Option<(IncidentRun, RunOutcome)> {
        let (scenario, changes) = under(self.searched(), schedule, clause)?;
        let size = match &self.copy {
            Some((copy, _)) => {
                let restored = Schedule { faults: copy.restore(&schedule.faults), ..*schedule };
                Size::Copy(under(&self.setup, &restored, clause).map(|(full, _)| full.into()))
            }
            None => Size::Full,
        };

        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        let conditions = self.setup.conditions;
        let run = IncidentRun {
            conditions,
            changes,
            played: Played::of(&scenario, &outcome, changes, Class::Bug),
            is_complete: have_faults_begun(&scenario, &outcome),
            is_optional: conditions == Conditions::OwnLoad,
            danger: None,
            scenario,
            size,
        };
        Some((run, outcome))
    }
}

impl IncidentRun {
    /// Runs and checks a scenario as `faultline run` does.
    pub fn as_written(own: &Scenario) -> IncidentRun {
        let outcome = run_one(own, 0, own.seed, RunOptions::default());
        let changes = Changes::default();
        let played = Played::of(own, &outcome, changes, Class::KnownDefect);
        IncidentRun {
            conditions: Conditions::OwnLoad,
            changes,
            scenario: own.clone(),
            is_complete: played.is_as_written,
            is_optional: false,
            played,
            danger: None,
            size: Size::Full,
        }
    }

    pub fn on_slow_links(own: &Scenario) -> Option<IncidentRun> {
        let (scenario, changes) = on_slow_links(own)?;
        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        let played = Played::of(&scenario, &outcome, changes, Class::Bug);
        Some(IncidentRun {
            conditions: Conditions::SlowLinks,
            changes,
            scenario,
            is_complete: played.is_as_written,
            is_optional: true,
            played,
            danger: None,
            size: Size::Full,
        })
    }

    /// The result at full size, if the run was repeated there.
    pub fn repetition(&self) -> Option<&Played> {
        if let Size::Repeated(both) = &self.size { Some(&both.1) } else { None }
    }

    /// The scenario of the repetition, or else of the only run.
    pub fn last_scenario(&self) -> &Scenario {
        if let Size::Repeated(both) = &self.size { &both.0 } else { &self.scenario }
    }

    /// The scenario that shows the harm to records of the first run. A copy loses its limits on
    /// waiting, because only a run at full size can confirm those.
    pub fn scenario_of_harm(&self) -> Scenario {
        match self.size {
            Size::Full => self.scenario.clone(),
            Size::Copy(_) | Size::Repeated(_) => with_only_harm(&self.scenario),
        }
    }

    /// By how many thousandths it has missed a limit on the copy, if only a run at full size can
    /// confirm its failure.
    pub fn unconfirmed_excess(&self) -> Option<i64> {
        if !matches!(self.size, Size::Copy(Some(_))) || !self.played.needs_full_size() {
            return None;
        }
        let failed = self.played.cells.iter().filter(|it| it.has_failed() && !it.forbids_harm);
        Some(failed.map(|cell| cell.relative_excess()).max().unwrap_or(0))
    }

    pub fn repeat_at_full_size(&mut self) {
        let Size::Copy(Some(full)) = &self.size else { panic!("it is not on a copy") };
        let outcome = run_one(full, 0, full.seed, RunOptions::default());
        let played = Played::of(full, &outcome, self.changes, Class::Bug);
        self.size = Size::Repeated(Box::new((Scenario::clone(full), played)));
    }

    /// Its failures. A run on a copy can have two, because its harm to records is certain, and its
    /// waits are not.
    pub fn cases(&self) -> Vec<Case> {
        let of_copy = || self.played.case_of_harm(&self.scenario_of_harm());
        let mut cases = Vec::new();
        match &self.size {
            Size::Full => cases.extend(self.played.case(&self.scenario)),
            Size::Repeated(both) => cases.extend(both.1.case(&both.0).into_iter().chain(of_copy())),
            Size::Copy(full) => {
                cases.extend(of_copy());
                if self.played.needs_full_size() {
                    let case = self.played.case(full.as_deref().unwrap_or(&self.scenario));
                    cases.extend(case.map(|case| Case { is_confirmed: false, ..case }));
                }
            }
        }

        for case in &mut cases {
            case.is_on_slow_links = self.conditions == Conditions::SlowLinks;
        }
        cases
    }
}

/// The scenario with the faults of a schedule. `None` if that is invalid.
fn under(setup: &Setup, schedule: &Schedule, clause: &str) -> Option<(Scenario, Changes)> {
    let (mut scenario, changes) = setup.under(&schedule.faults, schedule.ends_at);
    scenario.title = format!("The expectations hold when {clause}.");

    // The ISR shrinks after 30 s at the earliest, and Linux writes back within 40 s. Few moments
    // fall into that window. Without writeback, every run shows what happens in it.
    let cluster = &mut scenario.variants[0].cluster;
    let has_window = cluster
        .writeback
        .is_some_and(|writeback| writeback.age_max() > cluster.config.replica_lag_time_max);
    if schedule.needs_old_page_cache && has_window {
        cluster.writeback = None;
        scenario.title += " Writeback is off, to show a power loss just before it.";
    }
    if schedule.pauses_for_timing {
        scenario.title += " Its pauses let a commit fall into its work, as chance does under load.";
    }
    Some((reparsed(&scenario)?, changes))
}

fn have_faults_begun(scenario: &Scenario, outcome: &RunOutcome) -> bool {
    let variant = &scenario.variants[0];
    let has_begun = |(index, fault): (usize, &Fault)| {
        let has_fired = outcome.faults.iter().any(|fired| fired.index == index);
        let is_late = outcome.admissions.get(&index).is_some_and(|it| !it.is_on_time());

        // A rolling restart waits for the recovery of each broker anyway.
        has_fired && (fault.action.roll().is_some() || !is_late)
    };
    outcome.unfinished_rolls.is_empty() && variant.faults.iter().enumerate().all(has_begun)
}
