//! Checks one scenario by its expectations, on a small copy if it is large.
//!
//! Harm to records on a copy counts as it is, because a service has quiet hours too. A copy can
//! invent a wait, so that stays [unconfirmed](Status::Unconfirmed) until it recurs at full size.

use std::collections::BTreeSet;

use faultline_checker::{Class, Failure, RunOutcome};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{FaultKind, Reduction, Scenario, Variant};
use faultline_verdict::{CheckedRun, Metric};

use crate::failure::is_no_bug;
use crate::limits::with_only_harm;
use crate::{Cell, Changes, Effort, known, reparsed};

/// The size at which the scenarios of one search are played.
#[derive(Clone, Debug)]
pub struct Trials {
    copy: Option<Reduction>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    Passed,
    Failed,
    /// Only a small copy has failed, and not by harm to records.
    Unconfirmed,
}

/// The result of one scenario with one variant.
#[derive(Clone, Debug)]
pub struct Trial {
    trials: Trials,
    pub changes: Changes,
    /// A check result that no expectation names counts only from this class on.
    least: Class,
    /// The scenario at full size, unless that has too many records for a run.
    whole: Option<Scenario>,
    on_copy: Option<Run>,
    /// The failure that the copy has also without the limits that depend on its size.
    harm_on_copy: Option<Failure>,
    at_full_size: Option<Run>,
}

#[derive(Clone, Debug)]
struct Run {
    scenario: Scenario,
    report: CheckedRun,
    failure: Option<Failure>,
    known_defects: BTreeSet<&'static str>,
    /// It breaks a rule only because of known defects of its release.
    needs_known_defect: bool,
}

/// A run that has failed.
#[derive(Clone, PartialEq, Debug)]
pub struct Case {
    pub failure: Failure,
    /// It has only the expectations that its run has checked.
    pub scenario: Scenario,
    /// Whether this very scenario has failed. Otherwise only its small copy has.
    pub is_confirmed: bool,
    pub is_on_slow_links: bool,
    /// The expectations that have failed.
    pub failed: Vec<Cell>,
    pub known_defects: Vec<String>,
    /// It meets every expectation, and fails only by a rule that a known defect of its release
    /// breaks.
    pub is_harmless_defect: bool,
}

impl Trials {
    /// For a caller that cannot have a wait confirmed.
    pub const AT_FULL_SIZE: Trials = Trials { copy: None };

    /// For the scenarios that are like the `largest` one. Their copy is the weighted one, because
    /// it keeps the harm that depends on the load.
    pub fn up_to(largest: &Variant) -> Trials {
        Trials { copy: Effort::expected(largest).copies(largest).pop() }
    }

    pub fn is_on_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// The scenario that runs in place of a draft. `None` if it is invalid.
    pub fn played(&self, draft: &Scenario) -> Option<Scenario> {
        match &self.copy {
            Some(copy) => reparsed(&copy.apply(draft)),
            None => reparsed(draft),
        }
    }

    /// The small copy of a draft. `None` if it is played as it is.
    pub fn copy_of(&self, draft: &Scenario) -> Option<Scenario> {
        reparsed(&self.copy.as_ref()?.apply(draft))
    }

    /// The scenario at full size with the seed and the faults of a `played` one.
    pub fn with_faults_of(&self, whole: &Scenario, played: &Scenario) -> Scenario {
        let mut changed = Scenario { seed: played.seed, ..whole.clone() };
        changed.variants[0].faults.clone_from(&played.variants[0].faults);
        self.scale_up_faults(&mut changed);
        changed
    }

    /// Turns faults that count the records of a played scenario into those for the full size.
    pub fn scale_up_faults(&self, whole: &mut Scenario) {
        if let Some(copy) = &self.copy {
            for fault in &mut whole.variants[0].faults {
                copy.restore_fault(fault);
            }
        }
    }

    /// Plays a scenario whose faults a search has chosen. `None` if it is invalid.
    pub fn play(&self, draft: &Scenario, changes: Changes) -> Option<(Trial, RunOutcome)> {
        self.play_from(Class::Bug, draft, changes)
    }

    /// Plays a scenario, if need be also at full size, and returns its certain failure.
    pub fn failure_of(&self, draft: &Scenario, changes: Changes) -> Option<Case> {
        let (mut trial, _) = self.play(draft, changes)?;
        if trial.status() == Status::Unconfirmed {
            trial.confirm();
        }
        trial.confirmed_case()
    }

    /// The scenario whose run decides whether a draft fails. Only a copy takes a run to find it.
    pub fn deciding(&self, draft: &Scenario, changes: Changes) -> Option<Scenario> {
        if !self.is_on_copy() {
            return Some(draft.clone());
        }

        let (trial, _) = self.play(draft, changes)?;
        let case = trial.cases().into_iter().next();
        Some(case.map_or_else(|| trial.scenario().clone(), |case| case.scenario))
    }

    fn play_from(
        &self,
        least: Class,
        draft: &Scenario,
        changes: Changes,
    ) -> Option<(Trial, RunOutcome)> {
        let played = self.played(draft)?;
        let outcome = run_one(&played, 0, played.seed, RunOptions::default());
        let run = Run::of(&played, &outcome, changes, least);
        if !self.is_on_copy() {
            return Some((Trial::at_full_size(run, changes, least), outcome));
        }

        let has_harm = run.failed().iter().any(|cell| cell.forbids_harm);
        let has_bug = run.failure.as_ref().is_some_and(|failure| !is_no_bug(failure));
        let mut harm_on_copy = None;
        if has_harm || has_bug {
            harm_on_copy = Run::of(&with_only_harm(&played), &outcome, changes, least).failure;
        }

        let trial = Trial {
            trials: self.clone(),
            changes,
            least,
            whole: reparsed(draft),
            on_copy: Some(run),
            harm_on_copy,
            at_full_size: None,
        };
        Some((trial, outcome))
    }
}

impl Trial {
    /// Runs and checks a valid scenario as `faultline run` does.
    pub fn as_written(own: &Scenario) -> (Trial, RunOutcome) {
        let played = Trials::AT_FULL_SIZE.play_from(Class::KnownDefect, own, Changes::default());
        let (trial, outcome) = played.expect("it was read from a file");
        (Trial { trials: Trials::up_to(&own.variants[0]), ..trial }, outcome)
    }

    /// Checks a run that its caller has made of this very scenario.
    pub fn of_run(scenario: &Scenario, outcome: &RunOutcome, changes: Changes) -> Trial {
        Trial::at_full_size(Run::of(scenario, outcome, changes, Class::Bug), changes, Class::Bug)
    }

    fn at_full_size(run: Run, changes: Changes, least: Class) -> Trial {
        Trial {
            trials: Trials::AT_FULL_SIZE,
            changes,
            least,
            whole: Some(run.scenario.clone()),
            on_copy: None,
            harm_on_copy: None,
            at_full_size: Some(run),
        }
    }

    /// The scenario that a search edits for [`Trial::again`].
    pub fn subject(&self) -> &Scenario {
        self.whole.as_ref().unwrap_or(self.scenario())
    }

    /// Plays an edited form of its subject in the same way. `None` if that is invalid.
    pub fn again(&self, edited: &Scenario) -> Option<(Trial, RunOutcome)> {
        let trials = if self.whole.is_some() { &self.trials } else { &Trials::AT_FULL_SIZE };
        trials.play_from(self.least, edited, self.changes)
    }

    pub fn status(&self) -> Status {
        match &self.at_full_size {
            _ if self.harm_on_copy.is_some() => Status::Failed,
            Some(run) if run.failure.is_some() => Status::Failed,
            None if self.first().failure.is_some() => Status::Unconfirmed,
            Some(_) | None => Status::Passed,
        }
    }

    /// The scenario of its first run.
    pub fn scenario(&self) -> &Scenario {
        &self.first().scenario
    }

    /// The metrics of its first run, without explanations.
    pub fn report(&self) -> &CheckedRun {
        &self.first().report
    }

    /// The known defects that have broken an expectation or a rule in its first run.
    pub fn known_defects(&self) -> &BTreeSet<&'static str> {
        &self.first().known_defects
    }

    /// Its certain failure, or else the unconfirmed one.
    pub fn failure(&self) -> Option<&Failure> {
        let at_full_size = self.at_full_size.as_ref().and_then(|run| run.failure.as_ref());
        let unconfirmed = self.doubtful_copy().and_then(|copy| copy.failure.as_ref());
        at_full_size.or(self.harm_on_copy.as_ref()).or(unconfirmed)
    }

    pub fn confirmed_case(&self) -> Option<Case> {
        self.cases().into_iter().find(|case| case.is_confirmed)
    }

    fn first(&self) -> &Run {
        self.on_copy.as_ref().or(self.at_full_size.as_ref()).expect("it has run")
    }

    /// The copy, if it has failed in a way that it may have invented.
    fn doubtful_copy(&self) -> Option<&Run> {
        let copy = self.on_copy.as_ref().filter(|copy| copy.failure.is_some())?;
        let has_failed_wait = copy.failed().iter().any(|cell| !cell.forbids_harm);
        let is_doubtful = self.harm_on_copy.is_none() || has_failed_wait;
        if is_doubtful && self.at_full_size.is_none() { Some(copy) } else { None }
    }

    /// By how many thousandths the copy has missed a limit, if a run at full size could confirm
    /// that.
    pub fn unconfirmed_excess(&self) -> Option<i64> {
        let failed = self.doubtful_copy().filter(|_| self.whole.is_some())?.failed();
        let waits = failed.iter().filter(|cell| !cell.forbids_harm);
        Some(waits.map(Cell::relative_excess).max().unwrap_or(0))
    }

    /// Repeats it at full size, if only its copy has broken some limit.
    pub(crate) fn confirm(&mut self) {
        if self.doubtful_copy().is_some()
            && let Some(whole) = &self.whole
        {
            let outcome = run_one(whole, 0, whole.seed, RunOptions::default());
            self.at_full_size = Some(Run::of(whole, &outcome, self.changes, self.least));
        }
    }

    /// Whether it has run on a copy, and again at full size.
    pub fn was_repeated(&self) -> bool {
        self.on_copy.is_some() && self.at_full_size.is_some()
    }

    pub fn has_failed_only_on_copy(&self) -> bool {
        self.was_repeated() && self.status() == Status::Passed
    }

    /// Its failures, with the certain ones first. A copy can have two, because its harm to records
    /// is certain, and its waits are not.
    pub fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        cases.extend(self.at_full_size.as_ref().and_then(|run| run.case(self.changes)));

        if let Some((copy, harm)) = self.on_copy.as_ref().zip(self.harm_on_copy.clone())
            && let Some(mut case) = copy.case(self.changes)
        {
            case.failed.retain(|cell| cell.forbids_harm);
            cases.push(Case { failure: harm, scenario: with_only_harm(&copy.scenario), ..case });
        }

        if let Some(case) = self.doubtful_copy().and_then(|copy| copy.case(self.changes)) {
            cases.push(Case { is_confirmed: false, scenario: self.subject().clone(), ..case });
        }
        cases
    }

    /// The result of each expectation. Harm to records on the copy counts also if the full size has
    /// none.
    pub fn cells(&self) -> Vec<Cell> {
        let last = self.at_full_size.as_ref().unwrap_or(self.first());
        let mut cells = last.cells();
        for cell in cells.iter_mut().filter(|cell| cell.has_failed()) {
            cell.witness = Some(last.scenario.clone().into());
            cell.is_confirmed = self.at_full_size.is_some();
        }

        if let Some(copy) = &self.on_copy {
            for harm in copy.failed().into_iter().filter(|cell| cell.forbids_harm) {
                let witness = Some(with_only_harm(&copy.scenario).into());
                let harm = Cell { witness, is_confirmed: true, ..harm };
                match cells.iter_mut().find(|cell| cell.subject == harm.subject) {
                    Some(known) if known.is_confirmed => {}
                    Some(known) => *known = harm,
                    None => cells.push(harm),
                }
            }
        }

        for cell in &mut cells {
            cell.needs_slow_links = cell.has_failed() && self.changes.has_slow_links;
        }
        cells
    }

    /// The highest count of harmed records in its runs, and a scenario that shows it.
    pub fn highest(&self, metric: Metric) -> (u64, Scenario) {
        let count = |run: &Run| run.report.metrics.shown(metric);
        match (&self.on_copy, &self.at_full_size) {
            (Some(copy), whole) if whole.as_ref().is_none_or(|it| count(it) <= count(copy)) => {
                (count(copy), with_only_harm(&copy.scenario))
            }
            (_, whole) => {
                let run = whole.as_ref().expect("it has run");
                (count(run), run.scenario.clone())
            }
        }
    }
}

impl Run {
    fn of(scenario: &Scenario, outcome: &RunOutcome, changes: Changes, least: Class) -> Run {
        let mut report = CheckedRun::with_metrics(scenario, 0, outcome);
        changes.exempt_unchecked(&mut report);
        let (failure, of_release) = known::check(scenario, &report, least);

        let causes = report.conclusion.expectations.iter().flat_map(|it| &it.known_defects);
        let names = causes.map(|cause| cause.name()).chain(of_release.iter().map(|it| it.name()));
        let known_defects = names.collect();
        let needs_known_defect = !of_release.is_empty();
        Run { scenario: scenario.clone(), report, failure, known_defects, needs_known_defect }
    }

    fn cells(&self) -> Vec<Cell> {
        let expectations = self.report.conclusion.expectations.iter();
        expectations.map(|it| Cell::of(it, self.failure.is_some())).collect()
    }

    fn failed(&self) -> Vec<Cell> {
        self.cells().into_iter().filter(Cell::has_failed).collect()
    }

    /// Returns `None` if it has passed.
    fn case(&self, changes: Changes) -> Option<Case> {
        Some(Case {
            failure: self.failure.clone()?,
            scenario: self.scenario.clone(),
            is_confirmed: true,
            is_on_slow_links: changes.has_slow_links,
            failed: self.failed(),
            known_defects: self.known_defects.iter().map(ToString::to_string).collect(),
            is_harmless_defect: self.needs_known_defect
                && self.cells().iter().all(|cell| cell.passed == Some(true)),
        })
    }
}

impl Case {
    pub fn has_kind(&self, kind: FaultKind) -> bool {
        let variant = &self.scenario.variants[0];
        variant.faults.iter().any(|fault| FaultKind::of(fault, variant) == Some(kind))
    }

    pub fn loses_records(&self) -> bool {
        self.failed.iter().any(Cell::is_loss)
    }
}
