//! Adds up the runs of a campaign, in any order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_checker::{Failure, Guarantee, Guaranteed, Signature};
use serde::{Deserialize, Serialize};

use super::attempt::Attempt;
use super::modes::Modes;
use crate::coverage::Coverage;
use crate::features::Pairs;
use crate::own::tested::Tested;
use crate::rules::cross_check::Explained;
use crate::shard;

/// Failures with the same signature.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Found {
    /// The failure of the [seed](Found::seed) that represents all.
    pub failure: Failure,
    /// Every seed that fails like this.
    pub seeds: BTreeSet<u64>,
    /// A seed that fails for certain, if others have failed only on a small copy.
    #[serde(skip)]
    pub confirmed: Option<u64>,
}

impl Found {
    pub fn of(failure: Failure, seed: u64) -> Found {
        Found { failure, seeds: BTreeSet::from([seed]), confirmed: None }
    }

    /// The seed that represents all of them: the confirmed one, or else the lowest.
    pub fn seed(&self) -> u64 {
        self.confirmed.unwrap_or(*self.seeds.first().expect("it was found with a seed"))
    }
}

/// The runs in which one known defect of Kafka did harm.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Known {
    pub runs: u64,
    /// The lowest of their seeds.
    pub seed: u64,
}

/// The accumulated results of some runs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    pub runs: u64,
    pub found: Vec<Found>,
    /// The failures that only a small copy has shown so far.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<Found>,
    /// Each of their seeds, with the thousandths by which it has missed a limit.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excesses: BTreeSet<(u64, i64)>,
    /// The failures of a small copy that did not [recur](super::Campaign::confirm) at full size.
    #[serde(skip)]
    pub only_on_copy: Vec<Found>,
    /// By their [names](faultline_trial::known::names).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub known: BTreeMap<String, Known>,
    /// The records under each guarantee, in a sample of the runs.
    #[serde(default)]
    pub guarantees: BTreeMap<Guarantee, Guaranteed>,
    /// The harm of the runs whose explanations were verified.
    #[serde(default)]
    pub explained: Explained,
    /// It is empty unless the campaign [lacks expectations](super::Campaign::lacks_expectations).
    #[serde(default, skip_serializing_if = "Modes::is_empty")]
    pub modes: Modes,
    /// Only the runs of a user's scenario have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tested: Option<Tested>,
    /// The features that have met. Only generated scenarios have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pairs: Option<Pairs>,
    /// This is filled only for blocks and their sums.
    #[serde(default)]
    pub coverage: Coverage,
    #[serde(skip)]
    pub wall: Duration,
}

impl Tally {
    pub fn runs_per_second(&self) -> f64 {
        let seconds = self.wall.as_secs_f64();
        if seconds > 0.0 { self.runs as f64 / seconds } else { 0.0 }
    }

    pub fn failing_runs(&self) -> usize {
        self.found.iter().map(|found| found.seeds.len()).sum()
    }

    /// Adds up blocks, which may come in any order.
    pub fn sum<'a>(blocks: impl IntoIterator<Item = &'a Block>) -> Tally {
        let mut tally = Tally::default();
        for block in blocks {
            tally.add(block.result.clone());
        }
        tally.sort();
        tally
    }

    /// Adds the runs of another tally.
    pub fn add(&mut self, other: Tally) {
        self.runs += other.runs;
        self.coverage.add(&other.coverage);
        self.explained.add(other.explained);
        self.modes.add(other.modes);
        if let Some(tested) = other.tested {
            self.tested.get_or_insert_default().add(tested);
        }
        if let Some(pairs) = other.pairs {
            self.pairs.get_or_insert_default().add(pairs);
        }

        for (guarantee, records) in other.guarantees {
            self.guarantees.entry(guarantee).or_default().add(records);
        }
        for found in other.found {
            self.note(found);
        }
        self.excesses.extend(other.excesses);
        for found in other.unconfirmed {
            add_to(&mut self.unconfirmed, found);
        }
        for (name, Known { runs, seed }) in other.known {
            let known = self.known.entry(name).or_insert(Known { runs: 0, seed });
            *known = Known { runs: known.runs + runs, seed: known.seed.min(seed) };
        }
    }

    pub(super) fn add_run(&mut self, seed: u64, attempt: &Attempt) {
        let Attempt { failure, known, guarantees, explained, modes, tested, features, .. } =
            attempt;
        let known = known.iter().map(|name| (name.to_string(), Known { runs: 1, seed })).collect();
        let mut run = Tally {
            runs: 1,
            excesses: attempt.excess.map(|excess| (seed, excess)).into_iter().collect(),
            known,
            guarantees: guarantees.clone(),
            explained: *explained,
            modes: modes.clone(),
            tested: tested.clone(),
            pairs: features.map(Pairs::among),
            ..Tally::default()
        };

        if let Some(failure) = failure.clone() {
            let list = if attempt.is_unconfirmed { &mut run.unconfirmed } else { &mut run.found };
            list.push(Found::of(failure, seed));
        }
        self.add(run);
    }

    pub(super) fn found_with(&mut self, signature: &Signature) -> Option<&mut Found> {
        self.found.iter_mut().find(|found| found.failure.signature == *signature)
    }

    pub(super) fn note(&mut self, new: Found) {
        add_to(&mut self.found, new);
    }

    /// Sorts the failures by seed, so that their order does not depend on which run finished first.
    pub fn sort(&mut self) {
        self.found.sort_by_key(Found::seed);
        self.unconfirmed.sort_by_key(Found::seed);
    }
}

fn add_to(failures: &mut Vec<Found>, new: Found) {
    let same = failures.iter_mut().find(|found| found.failure.signature == new.failure.signature);
    let Some(found) = same else { return failures.push(new) };

    let seed = new.seed().min(found.seed());
    if seed != found.seed() {
        found.failure = new.failure;
    }
    if found.confirmed.is_some() || new.confirmed.is_some() {
        found.confirmed = Some(seed);
    }
    found.seeds.extend(new.seeds);
}

/// A finished block of seeds, with the variations that followed from them.
pub type Block = shard::Block<Tally>;
