//! Turns the failing seeds of a campaign into scenarios that fail by themselves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use faultline_checker::{RunOutcome, Signature};
use faultline_runner::interrupt;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::Scenario;
use faultline_trial::{Case, Status, Trials, confirm};
use itertools::Itertools as _;

use super::attempt::attempt;
use super::{Campaign, Found, PATIENCE, Tally};
use crate::shrink::{self, Shrunk};

/// The worst seeds of one unconfirmed failure get a chance to confirm it.
pub const CONFIRMATIONS_MAX: usize = 3;

impl Campaign {
    /// Moves each [unconfirmed](Tally::unconfirmed) failure to those that are found, or to those
    /// that do not recur. One whose signature is found or `known` to be certain needs no run.
    pub fn confirm(&self, tally: &mut Tally, known: &BTreeSet<Signature>) {
        for doubtful in std::mem::take(&mut tally.unconfirmed) {
            let signature = &doubtful.failure.signature;
            if known.contains(signature) {
                tally.note(doubtful);
            } else if let Some(found) = tally.found_with(signature) {
                found.confirmed = Some(found.seed());
                found.seeds.extend(doubtful.seeds);
            } else {
                match self.confirmed(&doubtful, &tally.excesses) {
                    Some(found) => tally.note(found),
                    None => tally.only_on_copy.push(doubtful),
                }
            }
        }
        tally.sort();
    }

    /// The failure without the seeds that pass at full size. `None` if no repeated one fails there.
    fn confirmed(&self, doubtful: &Found, excesses: &BTreeSet<(u64, i64)>) -> Option<Found> {
        let excesses = BTreeMap::from_iter(excesses.iter().copied());
        let worst = doubtful.seeds.iter().sorted_by_key(|seed| Reverse(excesses.get(seed)));
        let mut trials = BTreeMap::new();
        for &seed in worst.take(CONFIRMATIONS_MAX) {
            let schedule = self.scenario(seed);
            let (trial, _) = self.trials(&schedule).play(&schedule, self.changes(seed))?;
            trials.insert(seed, trial);
        }
        confirm(&mut Vec::from_iter(trials.values_mut()));

        let mut seeds = doubtful.seeds.clone();
        seeds.retain(|seed| trials.get(seed).is_none_or(|trial| trial.status() != Status::Passed));
        let (&seed, trial) = trials.iter().find(|(_, trial)| trial.status() == Status::Failed)?;
        Some(Found { failure: trial.failure()?.clone(), seeds, confirmed: Some(seed) })
    }

    /// The scenario that decides whether a seed fails. After Ctrl-C, it is the drawn one.
    pub fn deciding(&self, seed: u64) -> Scenario {
        let drawn = self.scenario(seed);
        let deciding =
            interrupt::catch(|| self.trials(&drawn).deciding(&drawn, self.changes(seed)));
        deciding.flatten().unwrap_or(drawn)
    }

    /// A run of a failure, or `None` if it does not recur.
    pub fn case(&self, found: &Found) -> Option<Case> {
        found.seeds.range(found.seed()..).take(CONFIRMATIONS_MAX).find_map(|&seed| {
            Trials::AT_FULL_SIZE.failure_of(&self.saved_scenario(seed), self.changes(seed))
        })
    }

    /// The scenario of a seed for a file, in which no fault waits for a budget. That takes a run,
    /// so after Ctrl-C the faults stay as they were drawn.
    pub fn saved_scenario(&self, seed: u64) -> Scenario {
        let drawn = self.deciding(seed);
        if drawn.variants[0].tolerance.is_none() {
            return drawn;
        }

        let outcome = interrupt::catch(|| run_one(&drawn, 0, drawn.seed, RunOptions::default()));
        outcome.and_then(|outcome| shrink::as_admitted(&drawn, &outcome)).unwrap_or(drawn)
    }

    /// Whether the campaign's defects do the harm of a generated
    /// scenario.
    pub(super) fn shows_harm(&self, seed: u64) -> bool {
        if self.defects.is_empty() || self.own.is_some() {
            return false;
        }

        let scenario = self.scenario(seed);
        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        shrink::defects_do_the_harm(&scenario, &outcome)
    }

    /// The first run of a failure that does its harm only with the campaign's defects.
    pub fn harmful_case(&self, found: &Found) -> Option<Found> {
        let seed = found
            .seeds
            .iter()
            .copied()
            .take(PATIENCE as usize)
            .find(|seed| self.shows_harm(*seed))?;
        Some(Found::of(attempt(self, seed).failure?, seed))
    }

    /// Shrinks the run that [represents](Found::seed) a failure. `on_smaller` gets each scenario
    /// that is the smallest so far.
    pub fn shrink(&self, found: &Found, on_smaller: &dyn Fn(&Scenario)) -> Shrunk {
        let oracle = |scenario: &Scenario, outcome: &RunOutcome| {
            self.failure_in(found.seed(), scenario, outcome)
        };
        let keep = match self.own {
            Some(_) => shrink::Keep::Setup,
            None if self.shows_harm(found.seed()) => shrink::Keep::Harm,
            None => shrink::Keep::Nothing,
        };
        let scenario = self.deciding(found.seed());
        let failure = found.failure.clone();
        let trials = self.trials(&scenario);
        let Some(small) = trials.copy_of(&scenario) else {
            return shrink::shrink_keeping(keep, &scenario, failure, &oracle, on_smaller);
        };

        let shrunk = shrink::shrink_keeping(keep, &small, failure.clone(), &oracle, &|_| ());
        let whole = trials.with_faults_of(&scenario, &shrunk.scenario);
        let case = trials.failure_of(&whole, self.changes(found.seed()));
        let confirmed = case.map(|case| (case.failure, case.scenario));

        // Only the copy has shown that each fault is needed.
        let (failure, scenario) = confirmed.unwrap_or((failure, scenario));
        let faults_after = scenario.variants[0].faults.len();
        let needed = vec![false; faults_after];
        Shrunk { scenario, failure, faults_after, needed, failing: 1, counted: 1, ..shrunk }
    }
}
