//! A campaign runs one scenario per seed on all cores, until it runs out of seeds or time.
//!
//! Seeds come in blocks, and a block's runs and results depend on nothing outside it. So several
//! machines can share a campaign, each taking every nth block ([`Shard`]).
//!
//! With defects enabled, a campaign hunts for them ([`hunt`]). It tries variations of the seeds
//! that reach a defect, and ignores failures that also occur without the defects.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use faultline_checker::{
    Cause, CheckResult, Class, Failure, Guarantee, Guaranteed, RunOutcome, Signature, examine,
    examine_all,
};
use faultline_protocol::defect::{Defect, Defects};
use faultline_runner::interrupt;
use faultline_runner::pool::{self, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::escape::shell_word;
use faultline_scenario::{Scenario, ScenarioError, consent_option};
use faultline_trace::outcome::End;
use faultline_verdict::CheckedRun;
use serde::{Deserialize, Serialize};

use super::conditions::{self, Changes, Setup, with_only_harm};
use super::coverage::{Coverage, Points};
use super::cross_check::Explained;
use super::decisions::Decisions;
use super::features::{Features, Pairs};
use super::hunt::{self, FuzzedRun, Reached};
use super::incidents::{Case, Played, Table};
use super::load::SmallCopy;
use super::modes::Modes;
use super::shrink::{self, Shrunk};
use super::tested::Tested;
use super::{Profile, generate, known, reparsed, single};
use crate::cross_check;
use crate::shard::{self, Plan, Shard};

/// A campaign tells and verifies the explanations of the seeds that are multiples of this.
pub const EXPLAINS_EVERY: u64 = 8;

/// The runs in which a campaign looks for harm that only its defects do. They take a few seconds,
/// and some defects never harm a record.
const PATIENCE: u64 = 200;

/// The seeds of one failure of a small copy that are repeated at full size.
pub const CONFIRMATIONS_MAX: usize = 3;

/// The definition of a campaign's runs, independent of how many machines share them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Campaign {
    pub profile: Profile,
    /// Defects that are on in every scenario.
    pub defects: Defects,
    pub first_seed: u64,
    /// The number of seeds, not counting variations.
    pub seeds: u64,
    /// The user's scenario. Without one, the cluster, topics and clients are generated too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own: Option<UserScenario>,
    /// Whether the explanations of every run are verified, and not only those of one seed in
    /// [`EXPLAINS_EVERY`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub explains_all: bool,
}

/// A user's scenario, for which a campaign generates only the faults. Its expectations must hold.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UserScenario {
    pub file: String,
    pub text: String,
    /// The options `--set` that have made `text` from the file, each after a space.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub set_options: String,
    /// Only the variants with these values run, such as `acks=1`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub variant: Vec<String>,
    /// The notes on the user's files, whose ignored keys the text lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl UserScenario {
    /// All variants of a file, without `--set`.
    pub fn new(file: &str, text: &str) -> UserScenario {
        UserScenario {
            file: file.to_owned(),
            text: text.to_owned(),
            set_options: String::new(),
            variant: Vec::new(),
            notes: Vec::new(),
        }
    }

    pub fn scenario(&self) -> Result<Scenario, ScenarioError> {
        let mut scenario = faultline_scenario::parse("own", &self.file, &self.text)?;
        if !self.notes.is_empty() {
            scenario.notes.clone_from(&self.notes);
        }
        scenario.variants.retain(|variant| {
            faultline_scenario::label_has(&variant.label(), &self.variant.join(","))
        });
        Ok(scenario)
    }

    /// The variant that a seed runs, alone.
    pub fn variant_of(&self, seed: u64) -> Scenario {
        let mut variants = self.variants();
        variants.swap_remove((seed % variants.len() as u64) as usize)
    }

    /// The scenario of a seed. The variants take turns, and so do their conditions.
    fn schedule(&self, profile: Profile, seed: u64) -> (Scenario, Changes) {
        let variants = self.variants();
        let count = variants.len() as u64;
        let own = &variants[(seed % count) as usize];

        let turns = conditions::turns(own);
        let conditions = turns[(seed / count % turns.len() as u64) as usize];
        let setup = Setup::new(own, conditions).expect("a valid scenario stays so on other links");
        let drawn = generate::schedule(&setup.for_random_faults(), profile, seed);
        let (scenario, changes) = setup.with_random_faults(drawn);
        (reparsed(&scenario).expect("its faults are only longer"), changes)
    }

    /// Each variant alone.
    pub fn variants(&self) -> Vec<Scenario> {
        let own = self.scenario().expect("checked before the campaign began");
        (0..own.variants.len()).filter_map(|variant| single(&own, variant)).collect()
    }

    /// The options that choose it, each after a space.
    fn options(&self) -> String {
        let variant: String =
            self.variant.iter().map(|value| format!(" --variant {}", shell_word(value))).collect();
        let consent = consent_option(self.scenario().is_ok_and(|own| own.has_commands()));
        format!(" {}{consent}{}{variant}", shell_word(&self.file), self.set_options)
    }
}

impl Plan for Campaign {
    const NAME: &'static str = "fuzz";
    type Result = Tally;

    fn blocks(&self) -> u64 {
        self.seeds.div_ceil(hunt::BLOCK)
    }

    fn command(&self) -> String {
        let defects: String =
            self.defects.iter().map(|defect| format!(" --defect {defect}")).collect();
        let Campaign { profile, first_seed, seeds, .. } = self;
        let own = self.own.as_ref().map_or_else(String::new, UserScenario::options);
        let explain = if self.explains_all { " --explain-all" } else { "" };
        format!(
            "faultline fuzz{own}{explain} --profile {}{defects} --seed {first_seed} \
             --seeds {seeds}",
            profile.name()
        )
    }

    fn changed_input(&self, other: &Campaign) -> String {
        match &self.own {
            Some(own) if self.own != other.own => format!("the scenario {}", own.file),
            _ => "the campaign".to_owned(),
        }
    }
}

impl Campaign {
    /// A campaign over the seeds 1 to `seeds`, without defects.
    pub const fn plain(profile: Profile, seeds: u64) -> Campaign {
        Campaign {
            profile,
            defects: Defects::NONE,
            first_seed: 1,
            seeds,
            own: None,
            explains_all: false,
        }
    }

    /// The scenario of one seed.
    pub fn scenario(&self, seed: u64) -> Scenario {
        self.scenario_with(self.defects, seed)
    }

    /// Whether it runs a user's scenario that expects nothing. It then counts the failure modes.
    pub fn lacks_expectations(&self) -> bool {
        let Some(own) = &self.own else { return false };
        let own = own.scenario().expect("checked before the campaign began");
        own.variants.iter().all(|variant| variant.expect.is_empty())
    }

    /// The empty table of incidents of each variant. A search for a defect has none.
    pub fn tables(&self) -> impl Iterator<Item = Table> {
        let own = self.own.iter().filter(|_| self.defects.is_empty());
        own.flat_map(|own| {
            let own = own.scenario().expect("checked before the campaign began");
            (0..own.variants.len()).filter_map(move |variant| Table::new(&own, variant))
        })
    }

    /// Whether the schedules of some variant run on a small copy.
    pub fn has_copy(&self) -> bool {
        let variants = self.own.iter().flat_map(UserScenario::variants);
        let mut largest = variants.filter_map(|own| conditions::largest_random_load(&own));
        largest.any(|scenario| SmallCopy::of(&scenario.variants[0]).is_some())
    }

    /// Says why the runs of a user's scenario cannot pass, even if none has failed.
    pub fn gap(&self, tally: &Tally, tables: &[Table]) -> Option<String> {
        let own = self.own.as_ref()?.scenario().expect("checked before the campaign began");
        if let Some(gap) = tables.iter().find_map(Table::gap) {
            return Some(gap);
        }
        Tested::sum(tally.tested.as_ref(), tables).gap(own.variants[0].tolerance.as_ref())
    }

    /// Repeats each failure of a small copy at full size, unless its signature is `known` to occur
    /// there. Those that do not recur leave [`Tally::found`]. Harm to records counts on the copy.
    pub fn confirm(&self, tally: &mut Tally, known: &BTreeSet<Signature>) {
        for found in std::mem::take(&mut tally.found) {
            if known.contains(&found.failure.signature) {
                tally.found.push(found);
                continue;
            }
            match self.at_full_size(&found) {
                Some(confirmed) => tally.note(confirmed),
                None => tally.only_on_copy.push(found),
            }
        }
    }

    fn at_full_size(&self, found: &Found) -> Option<Found> {
        let mut seeds = found.seeds.clone();
        for &seed in found.seeds.iter().take(CONFIRMATIONS_MAX) {
            if self.copy_of(&self.scenario(seed)).is_none() {
                return Some(Found { failure: found.failure.clone(), seeds });
            }
            if let Some(failure) = Played::run(&self.deciding(seed), self.changes(seed)).failure {
                return Some(Found { failure, seeds });
            }
            seeds.remove(&seed);
        }
        None
    }

    /// The scenario that decides whether a seed fails: its small copy if that harms records, and
    /// otherwise the one at full size.
    pub fn deciding(&self, seed: u64) -> Scenario {
        let full = self.scenario(seed);
        let Some((_, small)) = self.copy_of(&full) else { return full };

        let played = interrupt::catch(|| Played::run(&small, self.changes(seed)));
        if played.is_some_and(|it| it.harm.is_some()) { with_only_harm(&small) } else { full }
    }

    /// What the search has changed in the user's scenario for a seed.
    fn changes(&self, seed: u64) -> Changes {
        self.own.as_ref().map_or_else(Changes::default, |own| own.schedule(self.profile, seed).1)
    }

    /// A run of a failure, or `None` if it was only on a copy, and does not recur at full size.
    pub fn case(&self, found: &Found) -> Option<Case> {
        found.seeds.iter().take(CONFIRMATIONS_MAX).find_map(|seed| {
            let scenario = self.saved_scenario(*seed);
            Played::run(&scenario, self.changes(*seed)).case(&scenario)
        })
    }

    /// Runs one seed, and returns its results.
    pub fn try_seed(&self, seed: u64) -> Tally {
        let mut tally = Tally::default();
        tally.add_run(seed, &attempt(self, seed));
        tally
    }

    /// The small copy of a user's scenario, if that is large.
    fn copy_of(&self, full: &Scenario) -> Option<(SmallCopy, Scenario)> {
        self.own.as_ref()?;
        let copy = SmallCopy::of(&full.variants[0])?;
        let small = copy.apply(full)?;
        Some((copy, small))
    }

    /// The scenario that runs for a seed.
    fn searched(&self, defects: Defects, seed: u64) -> Scenario {
        let full = self.scenario_with(defects, seed);
        self.copy_of(&full).map_or(full, |(_, small)| small)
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

    fn scenario_with(&self, defects: Defects, seed: u64) -> Scenario {
        let Some(own) = &self.own else { return scenario(self.profile, defects, seed) };
        with_defects(own.schedule(self.profile, seed).0, defects)
    }

    /// Checks a run. A known defect of Kafka fails it only by breaking an expectation of the user's
    /// scenario. `seed` is that of the campaign, which stays the same while its scenario is shrunk.
    fn examine(
        &self,
        seed: u64,
        scenario: &Scenario,
        outcome: &RunOutcome,
    ) -> ((Option<Failure>, Vec<CheckResult>), Observed) {
        if self.own.is_none() && outcome.end != End::Complete {
            return (examine_all(outcome), Observed::default());
        }

        let variant = &scenario.variants[0];
        let mut report = CheckedRun::with_metrics(scenario, 0, outcome);
        if report.conclusion.expectations.iter().any(|expectation| !expectation.is_checked()) {
            self.changes(seed).exempt_unfinished_groups(&mut report);
        }
        let (failure, of_release) = match self.own {
            Some(_) => known::check(scenario, &report, Class::Bug),
            None => (Failure::among(&report.checks.check_results), Defects::NONE),
        };
        let mut failure = failure.or_else(|| cross_check::check(variant, outcome, &report));

        let mut explained = Explained::default();
        let is_explained = self.explains_all || seed.is_multiple_of(EXPLAINS_EVERY);
        if is_explained && failure.is_none() {
            match cross_check::check_statements(scenario, outcome) {
                Ok(counts) => explained = counts,
                Err(wrong_statement) => failure = Some(wrong_statement),
            }
        }

        let causes = report.conclusion.expectations.iter().flat_map(|claim| &claim.known_defects);
        let observed = Observed {
            explained,
            tested: self.own.as_ref().map(|_| Tested::of(variant, outcome, &report)),
            known: causes
                .map(|cause| cause.name())
                .chain(of_release.iter().map(|defect| defect.name()))
                .collect(),
        };
        ((failure, report.checks.check_results), observed)
    }

    /// Whether the campaign's defects [do the harm](hunt::defects_do_the_harm) of a generated
    /// scenario.
    fn shows_harm(&self, seed: u64) -> bool {
        if self.defects.is_empty() || self.own.is_some() {
            return false;
        }

        let scenario = self.scenario(seed);
        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        hunt::defects_do_the_harm(&scenario, &outcome)
    }

    /// The first run of a failure that does its harm only with the campaign's defects.
    pub fn harmful_case(&self, found: &Found) -> Option<Found> {
        let seed = found
            .seeds
            .iter()
            .copied()
            .take(PATIENCE as usize)
            .find(|seed| self.shows_harm(*seed))?;
        Some(Found { failure: attempt(self, seed).failure?, seeds: BTreeSet::from([seed]) })
    }

    /// Shrinks the failing run with the lowest seed. `on_smaller` gets each scenario that is the
    /// smallest so far.
    pub fn shrink(&self, found: &Found, on_smaller: &dyn Fn(&Scenario)) -> Shrunk {
        let oracle = |scenario: &Scenario, outcome: &RunOutcome| {
            let ((failure, _), _) = self.examine(found.seed(), scenario, outcome);
            failure
        };
        let keep = match self.own {
            Some(_) => shrink::Keep::Setup,
            None if self.shows_harm(found.seed()) => shrink::Keep::Harm,
            None => shrink::Keep::Nothing,
        };
        let scenario = self.deciding(found.seed());
        let failure = found.failure.clone();
        let Some((copy, small)) = self.copy_of(&scenario) else {
            return shrink::shrink_keeping(keep, &scenario, failure, &oracle, on_smaller);
        };

        let shrunk = shrink::shrink_keeping(keep, &small, failure.clone(), &oracle, &|_| ());
        let mut full = Scenario { seed: shrunk.scenario.seed, ..scenario.clone() };
        full.variants[0].faults = copy.restore(&shrunk.scenario.variants[0].faults);
        let changes = self.changes(found.seed());
        let confirmed =
            reparsed(&full).and_then(|it| Some((Played::run(&it, changes).failure?, it)));

        // Only the copy has shown that each fault is needed.
        let (failure, scenario) = confirmed.unwrap_or((failure, scenario));
        let faults_after = scenario.variants[0].faults.len();
        let needed = vec![false; faults_after];
        Shrunk { scenario, failure, faults_after, needed, failing: 1, counted: 1, ..shrunk }
    }
}

/// What a run adds to its campaign, apart from its failure and its check results.
#[derive(Default)]
struct Observed {
    explained: Explained,
    tested: Option<Tested>,
    /// The known defects that broke an expectation, and those of the release.
    known: BTreeSet<&'static str>,
}

/// The part of a campaign to run now, and its limits.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub shard: Shard,
    /// Blocks of the shard that are done already.
    pub blocks_done: u64,
    /// No new run starts after this much wall time.
    pub time: Option<Duration>,
    pub jobs: usize,
    /// Stop once this many failures with distinct signatures are found.
    pub failures_max: usize,
    /// Before that stop, look a little longer for a [harmful case](Campaign::harmful_case).
    pub seeks_harm: bool,
}

impl Part {
    /// The whole campaign, without limits.
    pub fn whole(jobs: usize) -> Part {
        Part {
            shard: Shard::WHOLE,
            blocks_done: 0,
            time: None,
            jobs,
            failures_max: usize::MAX,
            seeks_harm: false,
        }
    }
}

/// Failures with the same signature.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Found {
    /// The failure of the lowest seed.
    pub failure: Failure,
    /// Every seed that fails like this.
    pub seeds: BTreeSet<u64>,
}

impl Found {
    /// The lowest seed, which represents all of them.
    pub fn seed(&self) -> u64 {
        *self.seeds.first().expect("it was found with a seed")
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
    /// The failures of a small copy that did not [recur](Campaign::confirm) at full size.
    #[serde(skip)]
    pub only_on_copy: Vec<Found>,
    /// By their [names](known::names).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub known: BTreeMap<String, Known>,
    /// The records under each guarantee, in a sample of the runs.
    #[serde(default)]
    pub guarantees: BTreeMap<Guarantee, Guaranteed>,
    /// The harm of the runs whose explanations were verified.
    #[serde(default)]
    pub explained: Explained,
    /// It is empty unless the campaign [lacks expectations](Campaign::lacks_expectations).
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
        for (name, Known { runs, seed }) in other.known {
            let known = self.known.entry(name).or_insert(Known { runs: 0, seed });
            *known = Known { runs: known.runs + runs, seed: known.seed.min(seed) };
        }
    }

    fn add_run(
        &mut self,
        seed: u64,
        Attempt { failure, known, guarantees, explained, modes, tested, features, .. }: &Attempt,
    ) {
        let known = known.iter().map(|name| (name.to_string(), Known { runs: 1, seed })).collect();
        let found = failure.clone().map(|failure| Found { failure, seeds: BTreeSet::from([seed]) });
        self.add(Tally {
            runs: 1,
            found: found.into_iter().collect(),
            known,
            guarantees: guarantees.clone(),
            explained: *explained,
            modes: modes.clone(),
            tested: tested.clone(),
            pairs: features.map(Pairs::among),
            ..Tally::default()
        });
    }

    fn note(&mut self, new: Found) {
        match self.found.iter_mut().find(|found| found.failure.signature == new.failure.signature) {
            Some(found) => {
                if new.seed() < found.seed() {
                    found.failure = new.failure;
                }
                found.seeds.extend(new.seeds);
            }
            None => self.found.push(new),
        }
    }

    /// Sorts the failures by seed, so that their order does not depend on which run finished first.
    pub fn sort(&mut self) {
        self.found.sort_by_key(Found::seed);
    }
}

/// A finished block of seeds, with the variations that followed from them.
pub type Block = shard::Block<Tally>;

/// The scenario of one seed of a campaign.
pub fn scenario(profile: Profile, defects: Defects, seed: u64) -> Scenario {
    with_defects(generate::scenario(profile, seed), defects)
}

fn with_defects(mut scenario: Scenario, defects: Defects) -> Scenario {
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

/// One run to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Task {
    seed: u64,
    block: u64,
    is_variation: bool,
}

/// A block of which some runs are not done.
#[derive(Default)]
struct Started {
    seeds_left: u64,
    variations_left: usize,
    /// The seeds that have reached each decision.
    reached: BTreeMap<Defect, Vec<Reached>>,
    tally: Tally,
}

impl Started {
    /// The variations that follow the seeds of block number `block`.
    fn variations(&self, campaign: &Campaign, block: u64) -> Vec<u64> {
        let end = (block + 1) * hunt::BLOCK;
        let is_whole = end <= campaign.seeds;
        if campaign.defects.is_empty() && is_whole {
            return Vec::from_iter(hunt::rare_variations(&self.reached));
        }

        let hunted = campaign.defects.iter().filter_map(|defect| self.reached.get(&defect));
        let mut runs = Vec::from_iter(hunted.flatten().copied());
        runs.sort_unstable();
        runs.dedup_by_key(|run| run.seed);
        hunt::variations(&runs, end).collect()
    }
}

/// The remaining work and the results so far.
#[derive(Default)]
struct Work {
    /// Seeds of the shard that were taken so far, those of an earlier process included.
    taken: u64,
    started: BTreeMap<u64, Started>,
    variations: VecDeque<Task>,
    tally: Tally,
    /// The number of runs when enough failures had been found.
    enough_at: Option<u64>,
    has_harmful_case: bool,
}

impl Work {
    /// Whether enough failures are known, and the further search for a harmful case is over.
    fn has_enough(&self, part: &Part) -> bool {
        let Some(enough_at) = self.enough_at else { return false };
        !part.seeks_harm || self.has_harmful_case || self.tally.runs - enough_at >= PATIENCE
    }

    /// Takes the next run: a waiting variation, or else the shard's next seed.
    fn take(&mut self, campaign: &Campaign, shard: Shard) -> Option<Task> {
        if let Some(variation) = self.variations.pop_front() {
            return Some(variation);
        }

        let block = shard.block(self.taken / hunt::BLOCK);
        let start = block.saturating_mul(hunt::BLOCK);
        let number = start.saturating_add(self.taken % hunt::BLOCK);
        if number >= campaign.seeds {
            return None;
        }

        self.taken += 1;
        self.started.entry(block).or_insert_with(|| {
            let seeds_left = hunt::BLOCK.min(campaign.seeds - start);
            Started { seeds_left, ..Started::default() }
        });

        let seed = campaign.first_seed.wrapping_add(number);
        Some(Task { seed, block, is_variation: false })
    }

    /// Records a finished run, and returns its block if that is now complete. A block's variations
    /// are queued once all its seeds are done, so they do not depend on the order of completion.
    fn done(&mut self, campaign: &Campaign, task: Task, attempt: Attempt) -> Option<Block> {
        let Task { seed, block, is_variation } = task;
        self.tally.add_run(seed, &attempt);
        let started = self.started.get_mut(&block).expect("a block stays until all of it is done");
        started.tally.add_run(seed, &attempt);
        started.tally.coverage.add_run(&attempt.points);

        if is_variation {
            started.variations_left -= 1;
        } else {
            for (defect, at) in attempt.decisions {
                started.reached.entry(defect).or_default().push(Reached { seed, at });
            }

            started.seeds_left -= 1;
            if started.seeds_left == 0 {
                let variations = started.variations(campaign, block);
                started.variations_left = variations.len();
                let tasks =
                    variations.into_iter().map(|seed| Task { seed, block, is_variation: true });
                self.variations.extend(tasks);
            }
        }

        if started.seeds_left > 0 || started.variations_left > 0 {
            return None;
        }

        let mut result = self.started.remove(&block)?.tally;
        result.sort();
        Some(Block { block, result })
    }
}

/// The result of one seed.
struct Attempt {
    /// It is empty if the run cannot be varied.
    decisions: Decisions,
    features: Option<Features>,
    /// With defects, only a failure that they cause.
    failure: Option<Failure>,
    known: BTreeSet<&'static str>,
    guarantees: BTreeMap<Guarantee, Guaranteed>,
    explained: Explained,
    modes: Modes,
    tested: Option<Tested>,
    points: Points,
}

fn attempt(campaign: &Campaign, seed: u64) -> Attempt {
    let last = Cell::new(Observed::default());
    let last_modes = Cell::new(Modes::default());
    let trial = |defects| {
        FuzzedRun::run(
            || campaign.searched(defects, seed),
            |scenario, outcome| {
                let (examined, observed) = campaign.examine(seed, scenario, outcome);
                last.set(observed);
                if campaign.lacks_expectations() {
                    last_modes.set(Modes::of(&CheckedRun::with_modes(scenario, 0, outcome)));
                }
                examined
            },
        )
    };

    let FuzzedRun { scenario, asked, decisions, failure, known, guarantees, points, .. } =
        trial(campaign.defects);
    let observed = last.take();
    let modes = last_modes.take();

    let is_reached = campaign.defects.iter().any(|defect| asked.contains(defect));
    let is_original = campaign.own.is_none() && generate::can_vary(campaign.profile, seed);
    // A single seed lacks nearly all pairs, so a list of them would not help.
    let has_pairs = is_original && campaign.seeds > 1;

    // In a search for defects, a failure counts only if it goes away without them.
    let counts = |failure: &Failure| {
        campaign.defects.is_empty() || (is_reached && !trial(Defects::NONE).fails_like(failure))
    };
    Attempt {
        decisions: if is_original { decisions } else { Decisions::new() },
        features: if has_pairs { Some(Features::of(&scenario.variants[0])) } else { None },
        failure: failure.filter(counts),
        known: known.into_iter().map(Cause::name).chain(observed.known).collect(),
        guarantees,
        explained: observed.explained,
        tested: observed.tested,
        modes,
        points,
    }
}

/// Runs a part of a campaign until it is done or `stop` is set. `progress` receives the tally after
/// every run, and `complete` receives each finished block.
///
/// Failures are sorted by their lowest seed. Unless the campaign ends early, they do not depend on
/// the number of jobs.
pub fn run(
    campaign: &Campaign,
    part: &Part,
    stop: &AtomicBool,
    progress: impl Fn(&Tally) + Sync,
    complete: impl Fn(Block) + Sync,
) -> Tally {
    run_with(campaign, part, stop, |seed| attempt(campaign, seed), progress, complete)
}

#[allow(clippy::disallowed_types, reason = "a campaign is bounded in real time")]
fn run_with(
    campaign: &Campaign,
    part: &Part,
    stop: &AtomicBool,
    attempt: impl Fn(u64) -> Attempt + Sync,
    progress: impl Fn(&Tally) + Sync,
    complete: impl Fn(Block) + Sync,
) -> Tally {
    let clock = std::time::Instant::now();
    let work = Mutex::new(Work { taken: part.blocks_done * hunt::BLOCK, ..Work::default() });
    let next = || {
        let mut work = lock(&work);
        if work.enough_at.is_none() && work.tally.found.len() >= part.failures_max {
            work.enough_at = Some(work.tally.runs);
        }

        let is_over = part.time.is_some_and(|time| clock.elapsed() >= time)
            || stop.load(Ordering::Relaxed)
            || work.has_enough(part);
        if is_over { None } else { work.take(campaign, part.shard) }
    };

    pool::for_each(part.jobs, next, |task| {
        let attempt = attempt(task.seed);
        let is_harmful =
            part.seeks_harm && attempt.failure.is_some() && campaign.shows_harm(task.seed);

        let mut work = lock(&work);
        work.has_harmful_case |= is_harmful;
        let block = work.done(campaign, task, attempt);
        work.tally.wall = clock.elapsed();
        progress(&work.tally);
        if let Some(block) = block {
            complete(block);
        }
    });

    let mut tally = std::mem::take(&mut lock(&work).tally);
    tally.wall = clock.elapsed();
    tally.sort();
    tally
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seven blocks, the last one short.
    const CAMPAIGN: Campaign = Campaign::plain(Profile::All, 7 * hunt::BLOCK - 40);

    /// The variations from three blocks in which every seventh seed reaches the defect, finished in
    /// the given order.
    fn variations(order: impl Fn(&mut Vec<Task>)) -> Vec<u64> {
        let defects = Defects::NONE.with(Defect::IgnoreMinIsr);
        let campaign = Campaign { defects, seeds: 3 * hunt::BLOCK, ..CAMPAIGN };
        let mut work = Work::default();
        let mut next = || work.take(&campaign, Shard::WHOLE);
        let mut taken: Vec<Task> = std::iter::from_fn(&mut next).collect();
        assert!(taken.iter().map(|task| task.seed).eq(1..=campaign.seeds));
        order(&mut taken);
        for task in taken {
            work.done(&campaign, task, pretend(task.seed));
        }
        std::iter::from_fn(|| work.take(&campaign, Shard::WHOLE).map(|task| task.seed)).collect()
    }

    #[test]
    fn what_is_hunted_for_is_looked_for_in_the_same_variations_in_whatever_order_seeds_are_done() {
        let in_order = variations(|_| ());
        assert!(in_order.len() > hunt::BLOCK as usize / 2, "{} variations", in_order.len());
        assert_eq!(variations(|seeds| seeds.reverse()), in_order);
        assert_eq!(variations(|seeds| seeds.rotate_left(100)), in_order);
    }

    /// Some seeds reach a defect, and some of those fail in one of three ways.
    fn pretend(seed: u64) -> Attempt {
        let rule = ["lost-write", "duplicate", "unseen"][(seed % 3) as usize].to_owned();
        let signature = Signature { rule: rule.clone().into(), site: String::new() };
        let broken = BTreeMap::from([(rule, format!("seed {seed}"))]);
        let failure = seed.is_multiple_of(49).then_some(Failure { signature, broken });
        let points = [("leader: just elected", ["crash", "pause"][(seed % 2) as usize])].into();
        let known = seed.is_multiple_of(300).then_some("lost-revocation").into_iter().collect();

        let mut decisions = Decisions::new();
        if seed.is_multiple_of(7) {
            decisions.insert(Defect::IgnoreMinIsr, Duration::ZERO);
        }
        Attempt {
            decisions,
            features: None,
            failure,
            known,
            guarantees: BTreeMap::new(),
            explained: Explained::default(),
            modes: Modes::default(),
            tested: None,
            points,
        }
    }

    /// The blocks of a part, and all of its runs.
    fn pretend_to_run(part: &Part, stop_after: u64) -> (Vec<Block>, Tally) {
        let stop = AtomicBool::new(false);
        let blocks = Mutex::new(Vec::new());
        let progress = |tally: &Tally| stop.store(tally.runs >= stop_after, Ordering::Relaxed);
        let tally =
            run_with(&CAMPAIGN, part, &stop, pretend, progress, |block| lock(&blocks).push(block));
        let mut blocks = blocks.into_inner().expect("nobody panicked");
        blocks.sort_by_key(|block| block.block);
        (blocks, Tally { wall: Duration::ZERO, ..tally })
    }

    #[test]
    fn shards_find_together_what_one_machine_finds() {
        let (blocks, whole) = pretend_to_run(&Part::whole(1), u64::MAX);
        assert!(whole.runs > CAMPAIGN.seeds && whole.found.len() == 3, "{whole:?}");
        assert!(
            matches!(whole.known["lost-revocation"], Known { runs: 5.., seed: 300 }),
            "{whole:?}"
        );
        for of in [1, 2, 3, 7, 9] {
            let mut joined = Tally::default();
            let mut all = Vec::new();
            for number in 1..=of {
                let shard = Shard::new(number, of).expect("it is one of them");
                let (blocks, tally) = pretend_to_run(&Part { shard, ..Part::whole(4) }, u64::MAX);
                joined.add(tally);
                all.extend(blocks);
            }
            joined.sort();
            all.sort_by_key(|block| block.block);
            assert_eq!((joined, all), (whole.clone(), blocks.clone()), "{of} shards");
        }
    }

    #[test]
    fn a_shard_that_was_stopped_continues_with_the_blocks_that_are_missing() {
        let part = Part { shard: Shard::new(1, 2).expect("it is one of them"), ..Part::whole(3) };
        let (whole, _) = pretend_to_run(&part, u64::MAX);
        for stop_after in [1, 300, 700] {
            let (mut blocks, _) = pretend_to_run(&part, stop_after);
            assert!(blocks.len() < whole.len(), "stopped too late");
            // Blocks after a gap are not kept.
            blocks = (0..)
                .zip(blocks)
                .take_while(|(at, block)| block.block == part.shard.block(*at))
                .map(|(_, block)| block)
                .collect();
            let rest = Part { blocks_done: blocks.len() as u64, ..part };
            blocks.extend(pretend_to_run(&rest, u64::MAX).0);
            assert_eq!(blocks, whole, "stopped after {stop_after} runs");
        }
    }
}
