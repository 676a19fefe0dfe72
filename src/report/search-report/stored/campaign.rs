//! The shards of `faultline fuzz`.

use std::collections::{BTreeMap, BTreeSet};

use faultline_fuzz::campaign::{Campaign, Found, Known, Tally};
use faultline_fuzz::own::tested::Tested;
use faultline_fuzz::shard::Plan;
use faultline_run_report::{Verdict, count};
use faultline_scenario::escape::shell_word;
use faultline_scenario::masked;
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Section, Summary};

/// The seeds of a block. This is a part of the format, so another number needs another schema.
const BLOCK_SEEDS: u64 = 250;

/// The number of seeds that a summary lists for each failure.
const SEEDS_NAMED: usize = 10;

/// The head of a shard, as any build wrote its [`Campaign`].
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredCampaign {
    profile: String,
    defects: Vec<String>,
    first_seed: u64,
    seeds: u64,
    own: Option<StoredScenario>,
    #[serde(default)]
    explains_all: bool,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct StoredScenario {
    file: String,
    text: String,
    #[serde(default)]
    set_options: String,
    #[serde(default)]
    variant: Vec<String>,
}

/// The part of a [`Tally`] that decides the result.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoredTally {
    runs: u64,
    found: Vec<Found>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unconfirmed: Vec<Found>,
    #[serde(default)]
    known: BTreeMap<String, Known>,
    tested: Option<Tested>,
}

#[derive(Serialize)]
struct StoredFailure<'a> {
    signature: String,
    /// `None` if the campaign was not compared with earlier ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_new: Option<bool>,
    seed: u64,
    seeds: Vec<u64>,
    runs: usize,
    command: String,
    broken: &'a BTreeMap<String, String>,
    #[serde(skip)]
    is_complete: bool,
}

impl Plan for StoredCampaign {
    const NAME: &'static str = Campaign::NAME;
    type Result = StoredTally;

    fn blocks(&self) -> u64 {
        self.seeds.div_ceil(BLOCK_SEEDS)
    }

    fn command(&self) -> String {
        let mut command = "faultline fuzz".to_owned();
        if let Some(own) = &self.own {
            command += &format!(" {}{}", shell_word(&own.file), masked(&own.set_options));
            command.extend(own.variant.iter().map(|it| format!(" --variant {}", shell_word(it))));
        }
        if self.explains_all {
            command += " --explain-all";
        }
        command += &format!(" --profile {}", shell_word(&self.profile));
        command.extend(self.defects.iter().map(|it| format!(" --defect {}", shell_word(it))));
        format!("{command} --seed {} --seeds {}", self.first_seed, self.seeds)
    }

    fn changed_input(&self, _: &StoredCampaign) -> String {
        "the scenario".to_owned()
    }
}

impl StoredCampaign {
    /// Sums up all blocks. `known` has the signatures of earlier campaigns, if some were given.
    pub fn summary<'a>(
        &self,
        build: &str,
        blocks: impl Iterator<Item = &'a StoredTally>,
        known: Option<&BTreeSet<String>>,
    ) -> Summary {
        let mut tally = Tally::default();
        for StoredTally { runs, mut found, unconfirmed, known, tested } in blocks.cloned() {
            // Only their own build could confirm these, so they must not pass.
            found.extend(unconfirmed);
            tally.add(Tally { runs, found, known, tested, ..Tally::default() });
        }
        tally.sort();

        let mut failures = tally.found.iter().map(|it| self.failure(it, known)).collect_vec();
        failures.sort_by_key(|failure| failure.is_new == Some(false));
        let gap = tally.tested.as_ref().and_then(|tested| tested.gap(None));

        let mut sections = failures.iter().map(StoredFailure::section).collect_vec();
        sections.extend(known_defects(&tally));
        let of_kafka = tally.known.iter().map(
            |(cause, Known { runs, seed })| json!({ "cause": cause, "runs": runs, "seed": seed }),
        );

        Summary {
            verdict: verdict(&failures, gap.is_some()),
            build: build.to_owned(),
            command: self.command(),
            headline: headline(&tally, gap.as_deref()),
            sections,
            left_out: self.left_out(),
            counts: json!({
                "profile": self.profile,
                "defects": self.defects,
                "first_seed": self.first_seed,
                "seeds_run": tally.runs,
                "failing_runs": tally.failing_runs(),
                "gap": gap,
                "failures": failures,
                "known_defects": of_kafka.collect_vec(),
            }),
        }
    }

    fn failure<'a>(&self, found: &'a Found, known: Option<&BTreeSet<String>>) -> StoredFailure<'a> {
        let signature = found.failure.signature.to_string();
        let alone = StoredCampaign { first_seed: found.seed(), seeds: 1, ..self.clone() };
        StoredFailure {
            is_new: known.map(|known| !known.contains(&signature)),
            signature,
            seed: found.seed(),
            seeds: found.seeds.iter().copied().take(SEEDS_NAMED).collect(),
            runs: found.seeds.len(),
            command: alone.command(),
            broken: &found.failure.broken,
            is_complete: found.failure.signature.is_complete(),
        }
    }

    fn left_out(&self) -> &'static str {
        if self.own.is_none() {
            return "Merge with that build to get a scenario for each failure.";
        }
        "Merge with that build to also play the named incidents, to confirm the failures of a \
         small copy at full size, and to get a scenario for each failure."
    }
}

impl StoredFailure<'_> {
    fn section(&self) -> Section {
        let mark = if self.is_new == Some(true) { "new: " } else { "" };
        let runs = count(self.runs as u64, "run");
        let more = if self.runs > self.seeds.len() { ", …" } else { "" };

        let mut lines = vec![format!("Seeds: {}{more}", self.seeds.iter().join(", "))];
        lines.extend(self.broken.values().map(|case| format!("Seed {}: {case}", self.seed)));
        Section {
            title: format!("{mark}{}, in {runs}", self.signature),
            lines,
            command: Some(self.command.clone()),
        }
    }
}

fn known_defects(tally: &Tally) -> Option<Section> {
    if tally.known.is_empty() {
        return None;
    }

    let lines = tally.known.iter().map(|(cause, known)| {
        format!("{cause}, in {}, first seed {}", count(known.runs, "run"), known.seed)
    });
    let title = "Known or suspected defects of Kafka that did harm".to_owned();
    Some(Section { title, lines: lines.collect(), command: None })
}

fn headline(tally: &Tally, gap: Option<&str>) -> String {
    let runs = count(tally.runs, "run");
    match (tally.failing_runs(), gap) {
        (0, None) => format!("None of {runs} failed."),
        (0, Some(gap)) => format!("Not passed after {runs}: {gap}."),
        (failing, _) => format!("{failing} of {runs} failed."),
    }
}

fn verdict(failures: &[StoredFailure<'_>], has_gap: bool) -> Verdict {
    let counted = failures.iter().filter(|failure| failure.is_new != Some(false)).collect_vec();
    if counted.iter().any(|failure| !failure.is_complete) {
        Verdict::Unfinished
    } else if counted.is_empty() && !has_gap {
        Verdict::AsExpected
    } else {
        Verdict::Unexpected
    }
}
