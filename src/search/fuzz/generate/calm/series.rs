//! Draws the long calm runs of `faultline fuzz --on kafka`. Booting Kafka costs as much as several
//! steps, so one cluster takes many. Each step after the start of the clients is an *episode*.
//!
//! A run of the model is far cheaper. So the model plays several series for the same cluster, and
//! Kafka gets the one that reaches the rarest marks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use faultline_checker::{Class, examine_all};
use faultline_config::BrokerConfig;
use faultline_protocol::defect::Defects;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::Scenario;
use faultline_trial::reparsed;
use proptest::prelude::*;

use super::Purpose;
use crate::generate::draw;
use crate::{Profile, coverage};

/// The model's runs of so many series cost a few percent of one run on Kafka.
const CANDIDATES: usize = 8;
/// Nearly every series is playable, unless its cluster is not.
const ATTEMPTS_MAX: u64 = 100;

/// The size and the subject of the series that one cluster plays.
#[derive(Clone, Copy, Debug)]
pub struct Series {
    /// It chooses the kinds of clients.
    pub profile: Profile,
    /// The least number of episodes, from 2 to 30. The last two restart everything.
    pub episodes: usize,
    /// The defects of the release, which the model then has too.
    pub defects: Defects,
}

impl Series {
    /// The series of this seed, or `None` if `can_play` accepts none for its cluster.
    pub fn pick(self, seed: u64, can_play: impl Fn(&Scenario) -> bool) -> Option<Scenario> {
        let drawn = (0..ATTEMPTS_MAX).map(|number| self.candidate(seed, number));
        let mut candidates = Vec::from_iter(drawn.filter(can_play).take(CANDIDATES));
        let reached = Vec::from_iter(candidates.iter().map(Reached::by));
        Some(candidates.swap_remove(rarest(&reached)?))
    }

    /// All candidates of a seed have the same cluster and topics.
    pub fn candidate(self, seed: u64, number: u64) -> Scenario {
        let purpose = Purpose::Kafka { series: self, candidate: number };
        let strategy = Just(()).prop_perturb(move |(), rng| super::scenario(rng, purpose));
        let mut scenario = Scenario { seed, ..draw(&strategy.boxed(), self.profile, seed) };

        let variant = &mut scenario.variants[0];
        variant.cluster.defects = self.defects;

        // Only the model can play other values of these settings.
        let config = &mut variant.cluster.config;
        config.kraft_version = 0;
        config.producer_id_block_size = BrokerConfig::default().producer_id_block_size;

        // Kafka rejects small segments (KIP-1030), so they roll by their age.
        for topic in &mut variant.topics {
            let size = topic.config.remove("segment.bytes");
            if size.is_some() {
                topic.config.entry("segment.ms".to_owned()).or_insert("4000".to_owned());
            }
        }
        reparsed(&scenario).expect("these settings are valid")
    }
}

/// What the model's run of a candidate has reached.
struct Reached {
    has_known_defect: bool,
    /// Its coverage marks and points, and its failure. So a stuck model counts as rare.
    marks: BTreeSet<String>,
}

impl Reached {
    fn by(scenario: &Scenario) -> Reached {
        let outcome = run_one(scenario, 0, scenario.seed, RunOptions::default());
        let (failure, findings) = examine_all(&outcome);

        let mut marks = BTreeSet::from_iter(outcome.marks.iter().map(ToString::to_string));
        for (situation, name) in coverage::points(&scenario.variants[0], &outcome) {
            marks.insert(format!("{situation}: {name}"));
        }
        if let Some(failure) = failure {
            marks.insert(failure.signature.to_string());
        }

        let has_known_defect = findings.iter().any(|it| it.class == Some(Class::KnownDefect));
        Reached { has_known_defect, marks }
    }
}

/// The index of the run with the most marks that no other run has. A known defect of Kafka is
/// rarer than any mark.
fn rarest(runs: &[Reached]) -> Option<usize> {
    let is_rare = |mark: &&String| runs.iter().filter(|run| run.marks.contains(*mark)).count() == 1;
    let rank = |run: &Reached| (run.has_known_defect, run.marks.iter().filter(is_rare).count());
    (0..runs.len()).min_by_key(|index| Reverse(rank(&runs[*index])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_rare_mark_outweighs_many_common_ones() {
        let mut runs = ["a b c", "d", "a b c"].map(|marks| Reached {
            has_known_defect: false,
            marks: marks.split(' ').map(str::to_owned).collect(),
        });
        assert_eq!(rarest(&runs), Some(1));

        runs[2].has_known_defect = true;
        assert_eq!(rarest(&runs), Some(2));
    }
}
