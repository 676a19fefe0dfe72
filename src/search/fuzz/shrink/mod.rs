//! Shrinks a failing scenario to what the failure needs.
//!
//! Each pass offers simpler candidates: fewer faults (delta debugging), less of everything else,
//! rounder numbers, and states instead of times. A candidate is accepted if it fails with the same
//! signature under the current seed or one of the next, so the result does not depend on one lucky
//! draw. Passes repeat until none helps or the budget is spent.
//!
//! Then each fault is removed in turn. If a run still fails, shrinking continues without that
//! fault, unless its failure `hides` the first one. If all runs pass, the result is certified.
//!
//! A user's claim can be refuted in many ways, so there a candidate must also keep the `Mechanism`
//! of the harm.
//!
//! `thread` offers the candidates of the same search to a property test.

mod schedule;
mod shape;
mod step;
mod thread;
mod triggers;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use faultline_checker::{Cause, Class, Failure, RunOutcome, Signature, examine};
use faultline_config::BrokerConfig;
use faultline_protocol::defect::Defects;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Fault, Scenario, Variant};
use faultline_statement::Mode;
use faultline_trace::outcome::{End, FiredFault};
use faultline_trial::failure::{failure_of, is_no_bug};
use faultline_trial::reparsed;
use faultline_verdict::{CheckedRun, Expectations, Harm};
pub use schedule::{as_admitted, without};
pub use step::step_alone;
pub(crate) use thread::{SearchThread, Tested};

/// Seeds under which a candidate may show the failure.
const SEEDS_TRIED: u64 = 3;
/// The number of seeds over which robustness is counted, and the time limit for that, because stuck
/// runs are slow.
const SEEDS_COUNTED: u64 = 20;
const COUNTING_MAX: Duration = Duration::from_secs(10);

/// The limits of shrinking.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    pub runs: u64,
    /// Wall time.
    pub time: Duration,
}

impl Default for Budget {
    /// One minute is the target for the median failure. The limit on runs is for slow builds.
    fn default() -> Budget {
        Budget { runs: 5_000, time: Duration::from_secs(60) }
    }
}

/// Checks a run of a scenario's only variant.
pub type Oracle<'a> = &'a dyn Fn(&Scenario, &RunOutcome) -> Option<Failure>;

/// The fuzzer's oracle, which fails a run for any check result that has no allowed cause.
pub fn unexempted(_: &Scenario, outcome: &RunOutcome) -> Option<Failure> {
    examine(outcome)
}

/// The oracle that fails a run whose verdict is unexpected. The signature is the first wrong
/// metric.
pub fn unexpected(scenario: &Scenario, outcome: &RunOutcome) -> Option<Failure> {
    unexpected_in(scenario, 0, outcome)
}

/// Like [`unexpected`], for any variant.
pub fn unexpected_in(scenario: &Scenario, variant: usize, outcome: &RunOutcome) -> Option<Failure> {
    failure_of(&CheckedRun::of(scenario, variant, outcome))
}

/// Whether a run harms records, and its worst kind of harm does not occur without the scenario's
/// defects. A reader sees in such a run what the defects do.
pub(crate) fn defects_do_the_harm(scenario: &Scenario, outcome: &RunOutcome) -> bool {
    use Harm::*;
    const HARMS: [Harm; 7] =
        [Lost, UnreadableRecords, Skipped, Unprocessed, Duplicated, Reprocessed, Reordered];

    if scenario.variants[0].cluster.defects.is_empty() || outcome.end != End::Complete {
        return false;
    }

    let report = CheckedRun::with_metrics(scenario, 0, outcome);
    let worst = HARMS.into_iter().find(|harm| report.metrics.total(*harm).amount > 0);
    let Some(worst) = worst else { return false };

    let mut without = scenario.clone();
    without.variants[0].cluster.defects = Defects::NONE;
    let outcome = run_one(&without, 0, outcome.seed, RunOptions::default());
    outcome.end == End::Complete
        && CheckedRun::with_metrics(&without, 0, &outcome).metrics.total(worst).amount == 0
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The shrunk scenario. It has one variant, and its seed is one that fails.
    pub scenario: Scenario,
    pub failure: Failure,
    pub faults_before: usize,
    pub faults_after: usize,
    /// For each fault that is left: whether the run passes without it.
    pub needed: Vec<bool>,
    /// The number of the [`Shrunk::counted`] seeds that fail with the same signature.
    pub failing: u64,
    pub counted: u64,
    pub runs: u64,
    pub time: Duration,
}

impl Shrunk {
    /// Each fault was removed in turn, and the run then passed.
    pub fn is_certified(&self) -> bool {
        self.needed.iter().all(|needed| *needed)
    }

    /// `complete` or `partial`.
    pub fn certificate(&self) -> &'static str {
        if self.is_certified() { "complete" } else { "partial" }
    }
}

/// Runs a scenario's only variant with a seed.
pub type Runner<'a> = &'a dyn Fn(&Scenario, u64) -> RunOutcome;

/// Shrinks `scenario`, which has one variant and fails with `failure` under its own seed.
pub fn shrink(scenario: &Scenario, failure: Failure, oracle: Oracle<'_>, budget: Budget) -> Shrunk {
    Search::new(&run_only, scenario.clone(), failure, oracle, budget).shrink()
}

/// What a campaign keeps of a failing scenario, in addition to its failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    Nothing,
    /// The cluster, the topics and the clients, so that only the faults change.
    Setup,
    /// That its defects do the harm, as `defects_do_the_harm` decides.
    Harm,
}

/// Like [`shrink`], for a campaign. `on_smaller` gets each scenario that is the best so far.
pub fn shrink_keeping(
    keep: Keep,
    scenario: &Scenario,
    failure: Failure,
    oracle: Oracle<'_>,
    on_smaller: &dyn Fn(&Scenario),
) -> Shrunk {
    let search = Search {
        scope: if keep == Keep::Setup { Scope::Faults } else { Scope::Everything },
        keeps_harm: keep == Keep::Harm,
        on_smaller,
        ..Search::new(&run_only, scenario.clone(), failure, oracle, Budget::default())
    };
    search.shrink()
}

fn run_only(scenario: &Scenario, seed: u64) -> RunOutcome {
    run_one(scenario, 0, seed, RunOptions::default())
}

/// Removes the faults that a failure does not need, and keeps the cluster as it is. The result does
/// not depend on the clock.
pub fn fewest_faults(
    run: Runner<'_>,
    scenario: Scenario,
    failure: Failure,
    oracle: Oracle<'_>,
) -> (Scenario, Failure) {
    let mut search =
        Search::new(run, scenario, failure, oracle, Budget { runs: 400, time: Duration::MAX });
    search.begin();
    schedule::drop_faults(&mut search);
    (search.best, search.failure)
}

/// Lets states trigger the faults of a scenario whose run `shows` something, with room in their
/// delays. The result shows it too, and does not depend on the clock.
pub fn triggered_by_state(scenario: Scenario, shows: &dyn Fn(&RunOutcome) -> bool) -> Scenario {
    let oracle = |_: &Scenario, outcome: &RunOutcome| {
        if shows(outcome) { Some(unnamed_failure()) } else { None }
    };
    let budget = Budget { runs: 400, time: Duration::MAX };

    let mut search = Search::new(&run_only, scenario, unnamed_failure(), &oracle, budget);
    triggers::replace_times(&mut search);
    triggers::give_room(&mut search);
    search.best
}

/// The only failure of an oracle that does not tell failures apart.
fn unnamed_failure() -> Failure {
    Failure {
        signature: Signature { rule: "unnamed".to_owned().into(), site: String::new() },
        broken: Default::default(),
    }
}

/// The way in which the harm that refutes a claim came about, according to the run's first
/// account.
#[derive(PartialEq, Eq)]
struct Mechanism {
    harm: Option<Harm>,
    ruling: Option<(Option<Class>, Option<Cause>)>,
    mode: Option<Mode>,
    is_in_added_partition: bool,
}

impl Mechanism {
    fn of(scenario: &Scenario, outcome: &RunOutcome) -> Option<Mechanism> {
        let variant = Some(&scenario.variants[0]).filter(|variant| !variant.expect.is_empty())?;
        let report = Some(CheckedRun::of(scenario, 0, outcome))
            .filter(|report| report.conclusion.result_of_expectations() == Expectations::Failed)?;
        let explanation = report.first_explanation()?;
        Some(Mechanism {
            harm: explanation.counted_as(),
            ruling: explanation.ruling.as_ref().map(|ruling| (ruling.class(), ruling.cause())),
            mode: explanation.mode,
            is_in_added_partition: variant.fault_that_adds(&explanation.partition).is_some(),
        })
    }
}

/// The parts of a scenario that a search may change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Faults,
    Everything,
}

/// The best scenario so far, and the budget spent on finding it.
struct Search<'a> {
    best: Scenario,
    failure: Failure,
    /// Every candidate must keep it. It is `None` if the failure refutes no claim.
    mechanism: Option<Mechanism>,
    scope: Scope,
    /// The number of seeds under which a candidate may show the failure.
    seeds: u64,
    /// Every candidate must do its harm only with its defects.
    keeps_harm: bool,
    /// The faults that fired in the best scenario's run.
    fired: Vec<FiredFault>,
    run: Runner<'a>,
    oracle: Oracle<'a>,
    on_smaller: &'a dyn Fn(&Scenario),
    tried: BTreeSet<String>,
    runs: u64,
    /// The number of accepted candidates.
    taken: u64,
    budget: Budget,
    /// The oracle sets it to end the search.
    is_abandoned: Option<&'a Cell<bool>>,
    clock: Clock,
}

#[allow(clippy::disallowed_types, reason = "a budget in real time")]
type Clock = std::time::Instant;

/// Whether a broker's session is shorter than two heartbeats, which fences healthy brokers forever.
/// Such a cluster can fail with the same signature for a different reason.
fn sessions_end_by_themselves(scenario: &Scenario) -> bool {
    let ends = |config: &BrokerConfig| {
        config.broker_session_timeout < config.broker_heartbeat_interval * 2
    };
    scenario.variants.iter().any(|variant| ends(&variant.cluster.config))
}

/// Whether a client needs an internal topic that has more replicas than there are brokers. Kafka
/// never creates that topic, so the client is stuck without any fault.
fn lacks_coordinator(scenario: &Scenario) -> bool {
    let variant = &scenario.variants[0];
    let config = &variant.cluster.config;
    let is_too_many = |replicas: i16| i64::from(replicas) > i64::from(variant.cluster.brokers);
    let has_groups = variant.workloads.iter().any(|workload| workload.membership().is_some());
    let has_shares = variant.workloads.iter().any(|workload| workload.sharing().is_some());

    (has_groups && is_too_many(config.groups.offsets_topic_replication_factor))
        || (has_shares && is_too_many(config.shares.topic_replication_factor))
        || (variant.has_transactions() && is_too_many(config.transactions.topic_replication_factor))
}

/// Whether a scenario has `calm = true`, although the reference model cannot check it.
fn is_falsely_calm(scenario: &Scenario) -> bool {
    let variant = &scenario.variants[0];
    variant.is_calm && faultline_scenario::calm::steps(variant, scenario.duration).is_err()
}

/// Whether a failure would hide the one that was `found`, because it says less. A run that has not
/// finished shows nothing of a broken rule.
fn hides(failure: &Failure, found: &Failure) -> bool {
    let is_less_complete = found.signature.is_complete() && !failure.signature.is_complete();
    is_less_complete || (is_no_bug(failure) && failure.signature.site != found.signature.site)
}

/// The number of faults whose kinds `[tolerate]` excludes. A milder fault can be of another kind.
fn forbidden_faults(scenario: &Scenario) -> usize {
    let variant = &scenario.variants[0];
    let Some(tolerance) = &variant.tolerance else { return 0 };
    variant.faults.iter().filter(|fault| !tolerance.allows(fault, variant)).count()
}

impl<'a> Search<'a> {
    fn new(
        run: Runner<'a>,
        best: Scenario,
        failure: Failure,
        oracle: Oracle<'a>,
        budget: Budget,
    ) -> Search<'a> {
        Search {
            run,
            best,
            failure,
            mechanism: None,
            scope: Scope::Everything,
            seeds: SEEDS_TRIED,
            keeps_harm: false,
            fired: Vec::new(),
            oracle,
            on_smaller: &|_| (),
            tried: BTreeSet::new(),
            runs: 0,
            taken: 0,
            budget,
            is_abandoned: None,
            clock: Clock::now(),
        }
    }

    fn begin(&mut self) {
        let outcome = self.run_again();
        self.mechanism = Mechanism::of(&self.best, &outcome);
    }

    fn shrink(mut self) -> Shrunk {
        let faults_before = self.faults().len();
        self.begin();
        // If the scenario fails in another way without a fault, shrinking continues with that
        // smaller failure.
        let needed = loop {
            self.simplify();
            triggers::give_room(&mut self);
            schedule::fix_admitted_times(&mut self);
            if let Some(needed) = self.certificate() {
                break needed;
            }
        };
        self.finish(faults_before, needed)
    }

    /// Repeats the passes until none helps or the budget is spent.
    fn simplify(&mut self) {
        loop {
            let taken = self.taken;
            schedule::drop_faults(self);
            if self.scope == Scope::Everything {
                shape::simplify(self);
            }
            schedule::simplify(self);
            if self.scope == Scope::Faults {
                schedule::name_racks(self);
                schedule::shorten(self);
            }
            // A state is no simpler than a time. It only helps the failure to survive other seeds.
            if self.seeds > 1 {
                triggers::replace_times(self);
            } else if self.scope == Scope::Faults {
                triggers::replace_counts(self);
            }
            schedule::round_times(self);
            if self.taken == taken || self.is_spent() {
                return;
            }
        }
    }

    fn is_spent(&self) -> bool {
        self.runs >= self.budget.runs
            || self.clock.elapsed() >= self.budget.time
            || self.is_abandoned.is_some_and(Cell::get)
    }

    fn variant(&self) -> &Variant {
        &self.best.variants[0]
    }

    fn faults(&self) -> &[Fault] {
        &self.best.variants[0].faults
    }

    /// The best scenario with one change.
    fn with(&self, change: impl FnOnce(&mut Variant)) -> Scenario {
        let mut candidate = self.best.clone();
        change(&mut candidate.variants[0]);
        candidate
    }

    /// Reruns the best scenario, to get its fired faults and its trace.
    fn run_again(&mut self) -> RunOutcome {
        self.runs += 1;
        let outcome = (self.run)(&self.best, self.best.seed);
        self.fired.clone_from(&outcome.faults);
        outcome
    }

    /// Accepts a valid candidate that fails with the same signature under the current seed or one
    /// of the next.
    fn offer(&mut self, candidate: &Scenario) -> bool {
        let Some(candidate) = self.fresh(candidate) else { return false };
        for seed in (0..self.seeds).map(|n| candidate.seed.wrapping_add(n)) {
            if self.is_spent() {
                return false;
            }
            if let Some((failure, outcome)) = self.reproduce(&candidate, seed) {
                self.take(candidate, seed, failure, outcome);
                return true;
            }
        }
        false
    }

    /// Offers the best scenario with one change.
    fn offer_with(&mut self, change: impl FnOnce(&mut Variant)) -> bool {
        self.offer(&self.with(change))
    }

    /// Takes the candidate if it fails under at least as many seeds as the best scenario does.
    fn offer_if_as_robust(&mut self, candidate: &Scenario) -> bool {
        const SEEDS: u64 = 5;
        let Some(candidate) = self.fresh(candidate) else { return false };
        let Some((failure, outcome)) = self.reproduce(&candidate, candidate.seed) else {
            return false;
        };
        let best = self.best.clone();
        if self.count(&candidate, SEEDS) < self.count(&best, SEEDS) {
            return false;
        }
        self.take(candidate, best.seed, failure, outcome);
        true
    }

    /// Validates a candidate. Returns `None` if it is invalid or was already tried.
    fn fresh(&mut self, candidate: &Scenario) -> Option<Scenario> {
        if self.is_spent() || *candidate == self.best {
            return None;
        }
        let text = faultline_scenario::render(candidate, &[]);
        let is_new = self.tried.insert(text);
        if !is_new {
            return None;
        }

        let candidate = reparsed(candidate)?;
        let is_same =
            candidate.variants == self.best.variants && candidate.duration == self.best.duration;
        let is_misconfigured = [sessions_end_by_themselves, lacks_coordinator, is_falsely_calm]
            .iter()
            .any(|has_mistake| has_mistake(&candidate) && !has_mistake(&self.best));
        if is_same
            || is_misconfigured
            || forbidden_faults(&candidate) > forbidden_faults(&self.best)
        {
            return None;
        }
        Some(candidate)
    }

    fn take(&mut self, candidate: Scenario, seed: u64, failure: Failure, outcome: RunOutcome) {
        self.best = Scenario { seed, ..candidate };
        self.failure = failure;
        self.fired = outcome.faults;
        self.taken += 1;
        (self.on_smaller)(&self.best);
    }

    fn reproduce(&mut self, candidate: &Scenario, seed: u64) -> Option<(Failure, RunOutcome)> {
        self.runs += 1;
        let outcome = (self.run)(candidate, seed);
        let failure = (self.oracle)(candidate, &outcome)?;
        let is_same = failure.signature == self.failure.signature
            && self.keeps_mechanism(candidate, &outcome);
        if is_same { Some((failure, outcome)) } else { None }
    }

    fn keeps_mechanism(&self, candidate: &Scenario, outcome: &RunOutcome) -> bool {
        (self.mechanism.is_none() || self.mechanism == Mechanism::of(candidate, outcome))
            && (!self.keeps_harm || defects_do_the_harm(candidate, outcome))
    }

    /// Counts the seeds that fail with the same signature, among `seeds` starting at the scenario's
    /// own.
    fn count(&mut self, scenario: &Scenario, seeds: u64) -> u64 {
        (0..seeds)
            .filter(|n| self.reproduce(scenario, scenario.seed.wrapping_add(*n)).is_some())
            .count() as u64
    }

    /// Like `count`, for as many seeds as time allows. Returns (failing, counted).
    fn robustness(&mut self, scenario: &Scenario) -> (u64, u64) {
        let begun = self.clock.elapsed();
        let mut failing = 0;
        let mut counted = 0;
        while counted < SEEDS_COUNTED
            && (counted == 0 || self.clock.elapsed() - begun < COUNTING_MAX)
        {
            let failure = self.reproduce(scenario, scenario.seed.wrapping_add(counted));
            failing += u64::from(failure.is_some());
            counted += 1;
        }
        (failing, counted)
    }

    /// Checks for each fault whether the run passes without it, or switches to a smaller scenario
    /// that still fails. This ignores the budget, because an uncertified result is worth little and
    /// the number of faults only falls.
    fn certificate(&mut self) -> Option<Vec<bool>> {
        self.run_again();
        let mut needed = Vec::new();
        for index in 0..self.faults().len() {
            let faults = schedule::without(self.faults(), &[index], &self.fired);
            let Some(scenario) = reparsed(&self.with(|variant| variant.faults = faults)) else {
                needed.push(false);
                continue;
            };

            self.runs += 1;
            let outcome = (self.run)(&scenario, scenario.seed);
            let failure = (self.oracle)(&scenario, &outcome);
            needed.push(failure.is_none());

            let Some(failure) = failure else { continue };
            if !hides(&failure, &self.failure) && self.keeps_mechanism(&scenario, &outcome) {
                // Candidates that did not show the old failure may show this one.
                self.tried.clear();
                self.take(scenario.clone(), scenario.seed, failure, outcome);
                return None;
            }
        }
        Some(needed)
    }

    /// Measures robustness, which also ignores the budget, and builds the result.
    fn finish(mut self, faults_before: usize, needed: Vec<bool>) -> Shrunk {
        let best = self.best.clone();
        let (failing, counted) = self.robustness(&best);
        Shrunk {
            faults_before,
            faults_after: best.variants[0].faults.len(),
            scenario: best,
            failure: self.failure,
            needed,
            failing,
            counted,
            runs: self.runs,
            time: self.clock.elapsed(),
        }
    }
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;

    use faultline_scenario::{Action, ProcessAction};

    use super::*;

    const QUICK: &str = r#"# A quick broker is healthy.
        duration = "1s"
        [cluster]
        brokers = 1
        [cluster.config]
        "broker.heartbeat.interval.ms" = 100
        "broker.session.timeout.ms" = 300
        [[topic]]
        name = "orders"
        replication-factor = 1
        [[workload]]
        kind = "produce"
        topic = "orders"
        records = 1
    "#;

    #[test]
    fn what_fails_otherwise_without_a_fault_does_not_need_it() {
        let faults = "[[fault]]\nat = \"200ms\"\ndo = \"crash\"\ntarget = \"broker(1)\"\n\
                      for = \"100ms\"\n\
                      [[fault]]\nat = \"500ms\"\ndo = \"pause\"\ntarget = \"broker(1)\"\n\
                      for = \"100ms\"\n";
        let scenario = faultline_scenario::parse("quick", "", &(QUICK.to_owned() + faults))
            .expect("it is valid");
        let failure = |rule: &str| Failure {
            signature: Signature { rule: rule.to_owned().into(), site: String::new() },
            broken: std::collections::BTreeMap::new(),
        };
        let oracle = |scenario: &Scenario, outcome: &RunOutcome| {
            let faults = &scenario.variants[0].faults;
            let has = |action: Action| {
                outcome.faults.iter().any(|fired| faults[fired.index].action == action)
            };
            has(Action::Process(ProcessAction::Pause)).then(|| {
                failure(if has(Action::Process(ProcessAction::Crash)) {
                    "liveness"
                } else {
                    "unreadable"
                })
            })
        };
        let shrunk = shrink(&scenario, failure("liveness"), &oracle, Budget::default());
        assert_eq!(shrunk.failure, failure("unreadable"));
        assert_eq!((shrunk.faults_after, shrunk.needed.as_slice()), (1, &[true][..]));
    }

    #[test]
    fn a_run_that_does_not_finish_never_replaces_a_broken_rule() {
        let fault = "[[fault]]\nat = '200ms'\ndo = 'crash'\ntarget = 'broker(1)'\nfor = '1s'\n";
        let scenario = faultline_scenario::parse("quick", "", &(QUICK.to_owned() + fault));
        let failure = |rule: &str| Failure {
            signature: Signature { rule: rule.to_owned().into(), site: String::new() },
            broken: Default::default(),
        };
        let oracle = |scenario: &Scenario, _: &RunOutcome| {
            let has_fault = !scenario.variants[0].faults.is_empty();
            Some(failure(if has_fault { "log-matching" } else { "unfinished" }))
        };

        let shrunk =
            shrink(&scenario.unwrap(), failure("log-matching"), &oracle, Budget::default());
        assert_eq!((shrunk.failure, shrunk.faults_after), (failure("log-matching"), 1));
    }

    #[test]
    fn a_fault_at_the_edge_of_its_time_gets_room_after_the_state_that_it_follows() {
        let faults = "[[fault]]\nat = '100ms'\ndo = 'pause'\ntarget = 'broker(1)'\nfor = '5s'\n\
                      [[fault]]\nat = '303ms'\ndo = 'crash'\ntarget = 'broker(1)'\n";
        let scenario = faultline_scenario::parse("quick", "", &(QUICK.to_owned() + faults));
        let gap = |outcome: &RunOutcome| match &outcome.faults[..] {
            [first, second] if first.index == 0 => second.at.since(first.at).as_millis(),
            _ => 0,
        };
        let witness = triggered_by_state(scenario.expect("it is valid"), &|it| gap(it) >= 203);
        assert!(matches!(
            witness.variants[0].faults[1].when,
            faultline_scenario::When::Condition(_)
        ));
        assert!(gap(&run_one(&witness, 0, witness.seed, RunOptions::default())) >= 243);
    }

    #[test]
    fn a_client_is_removed_although_a_fault_hits_a_later_one() {
        let more = "[[workload]]\nkind = 'produce'\ntopic = 'orders'\nrecords = 2\n\
                    [[fault]]\nat = '0s'\ndo = 'crash'\ntarget = 'client(producer-2)'\n";
        let scenario = faultline_scenario::parse("quick", "", &(QUICK.to_owned() + more));
        let scenario =
            faultline_trial::single(&scenario.expect("it is valid"), 0).expect("it is valid");
        let oracle = |_: &Scenario, outcome: &RunOutcome| {
            if outcome.faults.is_empty() { None } else { Some(unnamed_failure()) }
        };
        let shrunk = shrink(&scenario, unnamed_failure(), &oracle, Budget::default());
        let records = shrunk.scenario.variants[0].producers().map(|(_, load, _)| load.records);
        assert_eq!(records.collect_vec(), [2]);
    }

    #[test]
    fn no_cluster_becomes_one_whose_sessions_end_by_themselves() {
        let scenario = faultline_scenario::parse("quick", "", QUICK).expect("it is valid");
        let failure = || Failure {
            signature: Signature { rule: "liveness".to_owned().into(), site: String::new() },
            broken: std::collections::BTreeMap::new(),
        };
        let always = |_: &Scenario, _: &RunOutcome| Some(failure());
        let mut search = Search::new(
            &|scenario, seed| run_one(scenario, 0, seed, RunOptions::default()),
            scenario,
            failure(),
            &always,
            Budget::default(),
        );
        let set = |search: &Search<'_>, keys: [&str; 2]| {
            let defaults = BrokerConfig::default().entries();
            let set = |variant: &mut Variant| {
                for key in &keys {
                    variant.cluster.config.set(key, &defaults[key]).expect("a default");
                }
            };
            search.with(set)
        };
        let heartbeat = "broker.heartbeat.interval.ms";
        let session = "broker.session.timeout.ms";
        let sick = set(&search, [heartbeat, heartbeat]);
        assert!(!search.offer(&sick), "the next heartbeat comes when the session is long over");
        let plain = set(&search, [heartbeat, session]);
        assert!(search.offer(&plain));
    }
}
