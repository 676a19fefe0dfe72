//! The shards of `faultline explore`.

use std::collections::{BTreeMap, BTreeSet};

use faultline_explore::Outcome;
use faultline_fuzz::shard::Plan;
use faultline_run_report::{Verdict, count};
use faultline_scenario::masked;
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Section, Summary};

/// The blocks of a search. This is a part of the format, so another number needs another schema.
const BLOCKS: u64 = 256;

/// The head of a shard, as any build wrote it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredSearch {
    command: String,
    name: String,
    text: String,
    /// Their indices in the matrix.
    variants: Vec<usize>,
    options: StoredOptions,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct StoredOptions {
    /// The most failures in a schedule.
    failures: usize,
}

/// The result of one block, for each variant.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoredShare {
    variants: Vec<StoredTally>,
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredTally {
    rounds: Vec<Round>,
    found: BTreeMap<Outcome, serde_json::Value>,
}

/// The schedules with one number of failures.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Round {
    tried: u64,
    losing: u64,
    unfinished: u64,
}

/// The sum of all blocks for one variant.
#[derive(Clone, Default, Serialize)]
struct Sum {
    schedules: u64,
    /// The index is the number of failures.
    rounds: Vec<Round>,
    found: BTreeSet<Outcome>,
}

impl Plan for StoredSearch {
    const NAME: &'static str = "explore";
    type Result = StoredShare;

    fn blocks(&self) -> u64 {
        BLOCKS
    }

    fn command(&self) -> String {
        masked(&self.command)
    }

    fn changed_input(&self, _: &StoredSearch) -> String {
        format!("the scenario {}", self.name)
    }
}

impl StoredSearch {
    /// Sums up all blocks.
    pub fn summary<'a>(
        &self,
        build: &str,
        blocks: impl Iterator<Item = &'a StoredShare>,
    ) -> Summary {
        let mut sums = vec![Sum::default(); self.variants.len()];
        for block in blocks {
            for (sum, tally) in sums.iter_mut().zip(&block.variants) {
                sum.add(tally);
            }
        }

        let schedules = count(sums.iter().map(|sum| sum.schedules).sum(), "schedule");
        let rounds = sums.iter().flat_map(|sum| &sum.rounds);
        let losing: u64 = rounds.map(|round| round.losing).sum();
        let sections = self.variants.iter().zip(&sums).map(|(index, sum)| Section {
            title: format!("{}, variant {}", self.name, index + 1),
            lines: sum.lines(),
            command: None,
        });

        Summary {
            verdict: self.verdict(&sums),
            build: build.to_owned(),
            command: self.command(),
            headline: format!("{losing} of {schedules} lost a record."),
            sections: sections.collect(),
            left_out: "Merge with that build to get a scenario for each failure.",
            counts: json!({ "variants": sums }),
        }
    }

    /// As in a full merge, a failure counts before a run that could not be checked.
    fn verdict(&self, sums: &[Sum]) -> Verdict {
        let found = sums.iter().flat_map(|sum| &sum.found);
        let found = found.filter(|outcome| **outcome != Outcome::AcceptedDefect).collect_vec();
        if found.iter().any(|outcome| !outcome.is_unknown()) {
            return Verdict::Unexpected;
        }

        let first_round = self.options.failures.min(1);
        let has_begun = |sum: &Sum| sum.rounds.get(first_round).is_some_and(|it| it.tried > 0);
        if found.is_empty() && sums.iter().all(has_begun) {
            Verdict::AsExpected
        } else {
            Verdict::Unfinished
        }
    }
}

impl Sum {
    fn add(&mut self, tally: &StoredTally) {
        self.found.extend(tally.found.keys().cloned());

        self.rounds.resize(self.rounds.len().max(tally.rounds.len()), Round::default());
        for (sum, round) in self.rounds.iter_mut().zip(&tally.rounds) {
            self.schedules += round.tried;
            sum.tried += round.tried;
            sum.losing += round.losing;
            sum.unfinished += round.unfinished;
        }
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (failures, Round { tried, losing, unfinished }) in (0..).zip(&self.rounds) {
            lines.push(format!(
                "With {}: {losing} of {} lost a record, and {unfinished} did not finish.",
                count(failures, "failure"),
                count(*tried, "schedule")
            ));
        }
        if !self.found.is_empty() {
            lines.push(format!("Found: {}.", self.found.iter().map(Outcome::name).join(", ")));
        }
        lines
    }
}
