//! The search for a known defect: it selects the runs that can show the defect, and the failures
//! that the defect causes.
//!
//! A run that never reaches a defect is the same without it, byte for byte ([`RunOutcome::asked`]).
//! Its failures do not count, and neither do failures that also occur without the defect. Few seeds
//! reach a defect that is hard to find, so each of them gets variations ([`generate::variation`]).
//! The fewer seeds there are, the more variations each gets.
//!
//! [`RunOutcome::asked`]: faultline_checker::RunOutcome::asked

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_checker::{Cause, CheckResult, Class, Failure, examine, examine_all};
use faultline_protocol::defect::{Asked, Defect, Defects};
use faultline_runner::run::{RunOptions, run_one, thread_cpu_time};
use faultline_scenario::Scenario;
use faultline_trial::reparsed;
use serde::{Deserialize, Serialize};

use super::decisions::{self, Decisions};
use crate::coverage::{self, Points};
use crate::{Profile, generate};

/// The number of seeds in a block. After a block, up to as many variations of the seeds that
/// reached the defect are tried.
pub const BLOCK: u64 = 250;
/// A defect that has not shown within this many seeds is hard to find. Only then are variations
/// tried.
pub const EASY: u64 = 2 * BLOCK;

/// One run with its verdict.
pub struct FuzzedRun {
    pub scenario: Scenario,
    /// The defects that the run reached.
    pub asked: Asked,
    pub decisions: Decisions,
    pub points: Points,
    pub failure: Option<Failure>,
    /// The known defects of Kafka that did harm.
    pub known: BTreeSet<Cause>,
    /// The processor time of the run's own thread and of the calling thread.
    pub cpu_us: u64,
}

impl FuzzedRun {
    pub fn of(profile: Profile, defects: Defects, seed: u64) -> FuzzedRun {
        let before = thread_cpu_time();
        let scenario = scenario(profile, defects, seed);
        let (outcome, decisions) = decisions::run(&scenario);
        let (failure, check_results) = examine_all(&outcome);

        let own = thread_cpu_time()
            .zip(before)
            .map_or(Duration::ZERO, |(after, before)| after.saturating_sub(before));
        let cpu = outcome.cpu.unwrap_or(Duration::from_millis(outcome.wall_ms)) + own;

        FuzzedRun {
            points: coverage::points(&scenario.variants[0], &outcome),
            scenario,
            decisions,
            asked: outcome.asked,
            failure,
            known: known_causes(&check_results),
            cpu_us: cpu.as_micros() as u64,
        }
    }

    pub fn fails_like(&self, other: &Failure) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.signature == other.signature)
    }
}

/// The known defects of Kafka among the causes of these results.
pub(crate) fn known_causes(check_results: &[CheckResult]) -> BTreeSet<Cause> {
    let causes = check_results.iter().filter_map(|check_result| check_result.ruling.cause());
    causes.filter(|cause| cause.class() == Class::KnownDefect).collect()
}

/// The scenario of one seed of a campaign.
pub fn scenario(profile: Profile, defects: Defects, seed: u64) -> Scenario {
    with_defects(generate::scenario(profile, seed), defects)
}

pub(crate) fn with_defects(mut scenario: Scenario, defects: Defects) -> Scenario {
    if defects.is_empty() {
        return scenario;
    }
    for variant in &mut scenario.variants {
        variant.cluster.defects = defects;
    }
    reparsed(&scenario).expect("a generated scenario is valid with any defect")
}

/// Runs one seed and checks it.
pub fn try_seed(profile: Profile, defects: Defects, seed: u64) -> Option<Failure> {
    let scenario = scenario(profile, defects, seed);
    examine(&run_one(&scenario, 0, scenario.seed, RunOptions::default()))
}

/// A run that has reached a decision, and a time soon after it did.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Reached {
    pub seed: u64,
    pub at: Duration,
}

impl Reached {
    fn variation(self, number: u16) -> Option<u64> {
        generate::variation(self.seed, self.at, number)
    }

    /// Alternates between the two, also among runs that get only one number each.
    fn variation_or_retiming(self, number: u16) -> Option<u64> {
        if (self.seed + u64::from(number)).is_multiple_of(2) {
            self.variation(number)
        } else {
            Some(generate::retiming(self.seed, number))
        }
    }
}

/// Returns variations for the decisions that the fewest runs of a block have reached. Each varies
/// the run that has most time left. They add at most a tenth to the block.
pub fn rare_variations(reached: &BTreeMap<Defect, Vec<Reached>>) -> BTreeSet<u64> {
    const DECISIONS: usize = 8;
    const OF_EACH: u16 = 3;

    let mut by_rarity = Vec::from_iter(reached.values());
    by_rarity.sort_by_key(|runs| runs.len());

    let mut variations = BTreeSet::new();
    for runs in by_rarity.into_iter().take(DECISIONS) {
        if let Some(earliest) = runs.iter().min_by_key(|run| (run.at, run.seed)) {
            variations.extend((0..OF_EACH).filter_map(|number| earliest.variation(number)));
        }
    }
    variations
}

/// Returns the variations to try after the block that ends before seed number `end` of a campaign.
/// `reached` holds the seeds that reached the defect. They share one block's worth of variations
/// evenly.
pub fn variations(reached: &[Reached], end: u64) -> impl Iterator<Item = u64> {
    let of_each = if end > EASY { BLOCK / (reached.len() as u64).max(1) } else { 0 };
    let numbers = 0..u16::try_from(of_each).expect("blocks are small");
    numbers
        .flat_map(|number| reached.iter().filter_map(move |run| run.variation_or_retiming(number)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(seeds: &[u64]) -> Vec<Reached> {
        seeds.iter().map(|&seed| Reached { seed, at: Duration::from_secs(seed % 30) }).collect()
    }

    #[test]
    fn a_block_varies_the_runs_of_its_rarest_decisions() {
        // Seed n reaches the first n decisions, and lower seeds do so earlier.
        let reached = (1..=20)
            .zip(Defect::ALL)
            .map(|(first, defect)| (*defect, runs(&Vec::from_iter(first..=20))));
        let varied = rare_variations(&reached.collect()).into_iter().map(|seed| seed as u32);
        assert_eq!(BTreeSet::from_iter(varied), BTreeSet::from_iter(13..=20));
    }

    #[test]
    fn rarer_seeds_get_more_variations() {
        let count = |reached: &[u64]| variations(&runs(reached), 3 * BLOCK).count() as u64;
        assert_eq!(count(&[]), 0);
        assert_eq!(count(&[7]), BLOCK);
        assert_eq!(count(&[7, 8, 9]), BLOCK / 3 * 3);
        assert_eq!(
            count(&(0..BLOCK).collect::<Vec<_>>()),
            BLOCK,
            "one of each if all seeds reach the defect"
        );
    }

    #[test]
    fn an_easy_defect_gets_no_variations() {
        assert_eq!(variations(&runs(&[7]), EASY).count(), 0);
    }
}
