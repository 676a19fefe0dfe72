//! Async Rust programs as clients of a simulated cluster, on madsim.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use faultline_checker::{Failure, FailureKind, RunOutcome, Signature};
use faultline_fuzz::shrink::{fewest_faults, unexpected_in};
use faultline_run_report::{CheckedRun, Detail, Look, human};
use faultline_runner::pool::{cores, lock};
use faultline_runner::programs::Programs;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, Workload, render};
pub use faultline_trace::outcome::Content as Record;
use faultline_trace::outcome::Contents;
use faultline_trial::{Workers, reparsed, single};

use crate::Run;
use crate::saved::target_dir;

/// The variable that chooses one seed. A failing test prints it.
const SEED: &str = "FAULTLINE_SEED";
/// The rule that [`Test::verify`] checks.
const VERIFY: &str = "verify";

type Verify = dyn Fn(&Contents) -> Result<(), String> + Send + Sync;

/// A test of your own async code against a simulated cluster. `examples/invoices` is a whole
/// project with such tests.
///
/// A program takes the place of the workload of its name. Faults are aimed at it as at any client,
/// and the checker sees what it sends. The program gets the brokers' addresses. Its `rdkafka` must
/// be the crate `faultline-rdkafka`, its `tokio` the crate `faultline-tokio`, and the test must be
/// built with `--cfg madsim`.
pub struct Test {
    own: crate::Scenario,
    programs: Programs,
    verify: Option<Arc<Verify>>,
    seeds: RangeInclusive<u64>,
}

impl Test {
    /// Begins a test with a scenario that has a workload of the kind `application`.
    pub fn new(scenario: crate::Scenario) -> Test {
        #[cfg(feature = "commands")]
        faultline_services::install();
        Test { own: scenario, programs: Programs::new(), verify: None, seeds: 1..=20 }
    }

    /// Runs the scenario once, with its own seed. Property tests use this, because they shrink a
    /// failure themselves. [`Run::check`] includes the check of [`Test::verify`].
    ///
    /// # Panics
    /// If the scenario has several variants.
    pub fn run_once(&self) -> Run {
        let outcome = self.outcome(self.own.only_variant(), 0, self.own.inner.seed);
        let mut run = Run::new(&self.own, outcome);
        run.failure = run.failure.or_else(|| self.verify.as_ref()?(&run.outcome.contents).err());
        run
    }

    /// Puts a program in the place of the workload `name`. It starts again whenever its machine
    /// does.
    ///
    /// # Panics
    /// If the scenario has no such workload.
    pub fn program<F: Future<Output = ()> + 'static>(
        mut self,
        name: &str,
        start: impl Fn(Vec<String>) -> F + Send + Sync + 'static,
    ) -> Test {
        let known: Vec<&str> = self
            .own
            .inner
            .variants
            .iter()
            .flat_map(|v| &v.workloads)
            .map(|w| Workload::name(w).as_str())
            .collect();
        assert!(known.contains(&name), "the scenario has no workload `{name}`; it has {known:?}");
        self.programs.insert(name.to_owned(), Arc::new(move |brokers| Box::pin(start(brokers))));
        self
    }

    /// Adds a check of the records of each topic, by its name. It runs when all faults are healed,
    /// and every program has had a simulated minute to finish its work.
    pub fn verify(
        mut self,
        check: impl Fn(&Contents) -> Result<(), String> + Send + Sync + 'static,
    ) -> Test {
        self.verify = Some(Arc::new(check));
        self
    }

    /// Chooses the seeds of [`Test::run`]. The default is 1 to 20, and the variable
    /// `FAULTLINE_SEED` overrides both.
    pub fn seeds(mut self, seeds: RangeInclusive<u64>) -> Test {
        self.seeds = seeds;
        self
    }

    /// Runs every variant with every seed.
    ///
    /// # Panics
    /// If a run does not go as the scenario expects, or fails the check of [`Test::verify`]. The
    /// message has the first failing seed, and the faults that the failure needs.
    pub fn run(self) {
        let seeds = match std::env::var(SEED).map(|seed| seed.parse::<u64>()) {
            Ok(Ok(seed)) => seed..=seed,
            Ok(Err(_)) => panic!("{SEED} is no whole number"),
            Err(_) => self.seeds.clone(),
        };

        let seeds = Mutex::new(seeds);
        let failed = Mutex::new(BTreeSet::new());
        let next = || {
            let mut seeds = lock(&seeds);
            if lock(&failed).is_empty() { seeds.next() } else { None }
        };
        Workers::new(cores()).run_all(next, |seed| {
            let fails = |variant: &usize| {
                let outcome = self.outcome(&self.own.inner, *variant, seed);
                self.failure(&self.own.inner, *variant, &outcome).is_some()
            };
            if let Some(variant) = (0..self.own.inner.variants.len()).find(fails) {
                lock(&failed).insert((seed, variant));
            }
        });

        let first = lock(&failed).pop_first();
        if let Some((seed, variant)) = first {
            panic!("\n{}", self.account(seed, variant));
        }
    }

    /// Returns why a run fails, if it does.
    fn failure(
        &self,
        scenario: &Scenario,
        variant: usize,
        outcome: &RunOutcome,
    ) -> Option<Failure> {
        let of_checker = unexpected_in(scenario, variant, outcome);
        of_checker.or_else(|| {
            let why = self.verify.as_ref()?(&outcome.contents).err()?;
            let signature =
                Signature { rule: FailureKind::Claim(VERIFY.to_owned()), site: String::new() };
            Some(Failure { signature, broken: [(VERIFY.to_owned(), why)].into() })
        })
    }

    fn outcome(&self, scenario: &Scenario, variant: usize, seed: u64) -> RunOutcome {
        let programs = self.programs.clone();
        let options = RunOptions { programs, ..RunOptions::without_results() };
        run_one(scenario, variant, seed, options)
    }

    /// Writes the message of a failing test: the reason, the faults that it needs, and how to run
    /// it again.
    fn account(&self, seed: u64, variant: usize) -> String {
        let scenario = Scenario { seed, ..self.own.inner.clone() };
        let whole = self.outcome(&scenario, variant, seed);
        let Some(failure) = self.failure(&scenario, variant, &whole) else {
            return format!(
                "seed {seed} failed, and passes now: the program does something that is no \
                 function of its seed"
            );
        };
        let mut text = failure.to_string();
        text += &format!(
            "\n\n{} fails with seed {seed}. To run only that one, set {SEED}={seed}.\n",
            scenario.name
        );

        let Some(single) = single(&scenario, variant) else { return text };
        let run = |scenario: &Scenario, seed| self.outcome(scenario, 0, seed);
        let checker =
            |scenario: &Scenario, outcome: &RunOutcome| self.failure(scenario, 0, outcome);
        // Only faults are removed. With fewer replicas, for example, the user's check could fail
        // for another reason.
        let (small, failure) = fewest_faults(&run, single, failure, &checker);
        let small = reparsed(&small).unwrap_or(small);
        let report = CheckedRun::of(&small, 0, &run(&small, small.seed));

        let file = target_dir().join(format!("{}-{seed}.toml", small.name));
        let comment = format!("Shrunk from {}, seed {seed}: {}", scenario.name, failure.signature);
        let is_written = std::fs::create_dir_all(target_dir())
            .and_then(|()| std::fs::write(&file, render(&small, &[comment])))
            .is_ok();
        let place = if is_written { format!(", in {}", file.display()) } else { String::new() };
        text += &format!(
            "\nWith {} of {} faults{place}:\n",
            small.variants[0].faults.len(),
            scenario.variants[variant].faults.len()
        );
        for fault in &small.variants[0].faults {
            text += &format!("  {} {}\n", fault.text.0, fault.text.1);
        }

        // `faultline run` cannot repeat this run, because it does not have the program.
        let report = human(&[report], Look::plain(100), Detail::Brief);
        let lines = report.split_inclusive('\n').take_while(|line| !line.starts_with("Reproduce:"));
        text += "\nKafka's side of that run:\n\n";
        text.extend(lines.filter(|line| !line.contains("faultline run ")));
        text
    }
}
