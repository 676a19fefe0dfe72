//! Runs and checks one seed of a campaign.

use std::collections::{BTreeMap, BTreeSet};

use faultline_checker::{
    Cause, CheckResult, Checker, Failure, Guarantee, Guaranteed, RunOutcome, examine_all,
};
use faultline_protocol::defect::{Asked, Defects};
use faultline_scenario::Scenario;
use faultline_trace::outcome::End;
use faultline_trial::{Status, Trial};
use faultline_verdict::CheckedRun;

use super::modes::Modes;
use super::{Campaign, EXPLAINS_EVERY};
use crate::coverage::{self, Points};
use crate::features::Features;
use crate::generate;
use crate::own::tested::Tested;
use crate::rules::cross_check::{self, Explained};
use crate::rules::decisions::{self, Decisions};
use crate::rules::hunt::known_causes;

/// Counting the records under each guarantee needs an index of all records, so a campaign takes a
/// sample.
const COUNTS_GUARANTEES_EVERY: u64 = 4;

/// The result of one seed.
#[derive(Default)]
pub(super) struct Attempt {
    /// It is empty if the run cannot be varied.
    pub decisions: Decisions,
    pub features: Option<Features>,
    /// With defects, only a failure that they cause.
    pub failure: Option<Failure>,
    /// The failure is that of an [unconfirmed](Status::Unconfirmed) trial.
    pub is_unconfirmed: bool,
    /// Its [excess](Trial::unconfirmed_excess) then.
    pub excess: Option<i64>,
    pub known: BTreeSet<&'static str>,
    pub guarantees: BTreeMap<Guarantee, Guaranteed>,
    pub explained: Explained,
    pub modes: Modes,
    pub tested: Option<Tested>,
    pub points: Points,
}

pub(super) fn attempt(campaign: &Campaign, seed: u64) -> Attempt {
    let (mut attempt, asked) = campaign.play(campaign.defects, seed);
    if campaign.defects.is_empty() {
        return attempt;
    }

    // In a search for defects, a failure counts only if it goes away without them.
    let is_reached = campaign.defects.iter().any(|defect| asked.contains(defect));
    let needs_defects = |failure: &Failure| {
        let (without, _) = campaign.play(Defects::NONE, seed);
        without.failure.is_none_or(|other| other.signature != failure.signature)
    };
    attempt.failure = attempt.failure.filter(|failure| is_reached && needs_defects(failure));
    attempt
}

impl Campaign {
    /// Also returns the defects that the run has reached.
    fn play(&self, defects: Defects, seed: u64) -> (Attempt, Asked) {
        let scenario = self.scenario_with(defects, seed);
        match self.own {
            Some(_) => self.play_own(seed, &scenario),
            None => self.play_generated(seed, &scenario),
        }
    }

    fn play_own(&self, seed: u64, schedule: &Scenario) -> (Attempt, Asked) {
        let played = self.trials(schedule).play(schedule, self.changes(seed));
        let (trial, outcome) = played.expect("a drawn schedule is valid");
        let scenario = trial.scenario();

        let mut attempt = self.examine_own(seed, &trial, &outcome);
        attempt.add_counts(scenario, &outcome);
        attempt.tested = Some(Tested::of(&scenario.variants[0], &outcome, trial.report()));
        if self.lacks_expectations() {
            attempt.modes = Modes::of(&CheckedRun::with_modes(scenario, 0, &outcome));
        }
        (attempt, outcome.asked)
    }

    fn play_generated(&self, seed: u64, scenario: &Scenario) -> (Attempt, Asked) {
        let (outcome, decisions) = decisions::run(scenario);
        let mut attempt = self.examine_generated(seed, scenario, &outcome);
        attempt.add_counts(scenario, &outcome);

        if generate::can_vary(self.profile, seed) {
            attempt.decisions = decisions;

            // A single seed lacks nearly all pairs, so a list of them would not help.
            if self.seeds > 1 {
                attempt.features = Some(Features::of(&scenario.variants[0]));
            }
        }
        (attempt, outcome.asked)
    }

    /// Checks a run of a scenario that is being shrunk. `seed` is that of the campaign, which stays
    /// the same meanwhile.
    pub(super) fn failure_in(
        &self,
        seed: u64,
        scenario: &Scenario,
        outcome: &RunOutcome,
    ) -> Option<Failure> {
        if self.own.is_none() {
            return self.examine_generated(seed, scenario, outcome).failure;
        }

        let trial = Trial::of_run(scenario, outcome, self.changes(seed));
        self.examine_own(seed, &trial, outcome).failure
    }

    /// A known defect of Kafka fails a user's scenario only by breaking one of its expectations.
    fn examine_own(&self, seed: u64, trial: &Trial, outcome: &RunOutcome) -> Attempt {
        let report = trial.report();
        let mut attempt = Attempt::of(trial.failure().cloned(), &report.checks.check_results);
        attempt.is_unconfirmed = trial.status() == Status::Unconfirmed;
        attempt.excess = trial.unconfirmed_excess().filter(|_| attempt.is_unconfirmed);
        attempt.known.extend(trial.known_defects());

        self.cross_check(&mut attempt, seed, trial.scenario(), outcome, report);
        attempt
    }

    fn examine_generated(&self, seed: u64, scenario: &Scenario, outcome: &RunOutcome) -> Attempt {
        if outcome.end != End::Complete {
            let (failure, check_results) = examine_all(outcome);
            return Attempt::of(failure, &check_results);
        }

        let report = CheckedRun::with_metrics(scenario, 0, outcome);
        let check_results = &report.checks.check_results;
        let mut attempt = Attempt::of(Failure::among(check_results), check_results);

        self.cross_check(&mut attempt, seed, scenario, outcome, &report);
        attempt
    }

    /// Checks the metrics of a run that has not failed, and for some seeds also its explanations.
    fn cross_check(
        &self,
        attempt: &mut Attempt,
        seed: u64,
        scenario: &Scenario,
        outcome: &RunOutcome,
        report: &CheckedRun,
    ) {
        if attempt.failure.is_none() {
            attempt.failure = cross_check::check(&scenario.variants[0], outcome, report);
        }

        let is_explained = self.explains_all || seed.is_multiple_of(EXPLAINS_EVERY);
        if is_explained && attempt.failure.is_none() {
            match cross_check::check_statements(scenario, outcome) {
                Ok(counts) => attempt.explained = counts,
                Err(wrong_statement) => attempt.failure = Some(wrong_statement),
            }
        }
    }
}

impl Attempt {
    fn of(failure: Option<Failure>, check_results: &[CheckResult]) -> Attempt {
        let known = known_causes(check_results).into_iter().map(Cause::name).collect();
        Attempt { failure, known, ..Attempt::default() }
    }

    /// Counts what the run has covered.
    fn add_counts(&mut self, scenario: &Scenario, outcome: &RunOutcome) {
        self.points = coverage::points(&scenario.variants[0], outcome);
        if scenario.seed.is_multiple_of(COUNTS_GUARANTEES_EVERY) {
            let checker = Checker::of(outcome);
            self.guarantees = Guarantee::ALL.map(|it| (it, checker.guaranteed(it))).into();
        }
    }
}
