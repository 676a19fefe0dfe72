//! Kafka programs in a simulated cluster, for `cargo test`.
//!
//! ```ignore
//! faultline::test("scenarios/leader-crash.toml")
//!     .program("orders-service", orders_service::run)
//!     .verify(|topics| every_order_has_one_invoice(topics))
//!     .seeds(1..=200)
//!     .run();
//! ```
//!
//! A program takes the place of the workload of its name: faults are aimed at it as at any client, and the judge knows what it
//! sends. It is async code, given the brokers' addresses, whose `tokio` is the crate `faultline-tokio`; the test is built with
//! `--cfg madsim`. A run is a function of its seed. The first seed that fails is shrunk, and told with the faults that are left.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use faultline_fuzz::shrink::{fewest_faults, unexpected_in};
use faultline_fuzz::{reparsed, single};
use faultline_judge::{Failure, Signature};
use faultline_report::{Detail, Look, RunReport, human};
use faultline_runner::programs::Programs;
use faultline_runner::run::run_with;
use faultline_scenario::{Scenario, Workload, load, parse, render};
pub use faultline_trace::outcome::Content as Record;
use faultline_trace::outcome::{Contents, RunOutcome};

/// Runs this seed and no other: what a failing test says.
const SEED: &str = "FAULTLINE_SEED";
/// The rule that [`Test::verify`] checks.
const VERIFY: &str = "verify";

type Verify = dyn Fn(&Contents) -> Result<(), String> + Send + Sync;

/// A test in preparation; [`Test::run`] runs it.
pub struct Test {
    scenario: Scenario,
    programs: Programs,
    verify: Option<Arc<Verify>>,
    seeds: RangeInclusive<u64>,
}

/// Begins a test with a scenario file, as `faultline run` takes it.
///
/// # Panics
/// With the mistakes of the file, if it has any.
pub fn test(file: impl AsRef<Path>) -> Test {
    Test::of(load(file.as_ref()).unwrap_or_else(|error| panic!("\n{}", error.render(false, 100))))
}

/// A scenario that is written in Rust. It has three brokers, and its words are those of scenario files.
pub struct Builder(String);

impl Builder {
    /// `duration`: how long clients run and faults happen, such as `"20s"`.
    pub fn new(duration: &str) -> Builder {
        Builder(format!("# The program survives these faults.\nduration = {duration:?}\n"))
    }

    /// A topic with three replicas.
    pub fn topic(self, name: &str, partitions: u32) -> Builder {
        self.toml(&format!("[[topic]]\nname = {name:?}\npartitions = {partitions}\nreplication-factor = 3"))
    }

    /// The machine of a program that works on this topic. [`Test::program`] supplies its code.
    pub fn application(self, program: &str, topic: &str) -> Builder {
        self.toml(&format!("[[workload]]\nkind = \"application\"\nprogram = {program:?}\ntopic = {topic:?}"))
    }

    /// For example `("1s..3s", "crash", "leader(orders-0)", "5s")`.
    pub fn fault(self, at: &str, action: &str, target: &str, lasts: &str) -> Builder {
        self.toml(&format!("[[fault]]\nat = {at:?}\ndo = {action:?}\ntarget = {target:?}\nfor = {lasts:?}"))
    }

    /// Any other lines of a scenario file.
    pub fn toml(self, lines: &str) -> Builder {
        Builder(self.0 + lines + "\n")
    }

    /// # Panics
    /// With the mistakes of the scenario, if it has any.
    pub fn test(self, name: &str) -> Test {
        Test::of(parse(name, name, &self.0).unwrap_or_else(|error| panic!("\n{}", error.render(false, 100))))
    }
}

impl Test {
    /// Begins a test with a scenario that a strategy has drawn (`faultline::strategy`).
    pub fn of(scenario: Scenario) -> Test {
        Test { scenario, programs: Programs::new(), verify: None, seeds: 1..=20 }
    }

    /// Runs the first variant once, with the scenario's own seed. For property tests, which shrink what fails themselves.
    ///
    /// # Errors
    /// Why the run fails.
    pub fn check(&self) -> Result<(), String> {
        let outcome = self.outcome();
        match self.failure(&self.scenario, 0, &outcome) {
            Some(failure) => Err(failure.to_string()),
            None => Ok(()),
        }
    }

    /// The history, trace and records of the run that [`Test::check`] judges.
    pub fn outcome(&self) -> RunOutcome {
        run_with(&self.programs, &self.scenario, 0, self.scenario.seed)
    }

    /// Puts a program in the place of the workload `name`. It starts again whenever its machine does.
    ///
    /// # Panics
    /// If the scenario has no such workload.
    pub fn program<F: Future<Output = ()> + 'static>(
        mut self,
        name: &str,
        start: impl Fn(Vec<String>) -> F + Send + Sync + 'static,
    ) -> Test {
        let known: Vec<&str> =
            self.scenario.variants.iter().flat_map(|v| &v.workloads).map(|w| Workload::name(w).as_str()).collect();
        assert!(known.contains(&name), "{} has no workload `{name}`; it has {known:?}", self.scenario.file);
        self.programs.insert(name.to_owned(), Arc::new(move |brokers| Box::pin(start(brokers))));
        self
    }

    /// What must hold of the records in the end, when all faults are healed and every program had a minute for what was left.
    pub fn verify(mut self, check: impl Fn(&Contents) -> Result<(), String> + Send + Sync + 'static) -> Test {
        self.verify = Some(Arc::new(check));
        self
    }

    /// Which seeds to run: 1 to 20 if nothing is said.
    pub fn seeds(mut self, seeds: RangeInclusive<u64>) -> Test {
        self.seeds = seeds;
        self
    }

    /// Runs every variant with every seed.
    ///
    /// # Panics
    /// If one does not go as the scenario expects, or does not hold what [`Test::verify`] wants.
    pub fn run(self) {
        let seeds = match std::env::var(SEED).map(|seed| seed.parse::<u64>()) {
            Ok(Ok(seed)) => seed..=seed,
            Ok(Err(_)) => panic!("{SEED} is no whole number"),
            Err(_) => self.seeds.clone(),
        };
        let (next, failed) = (AtomicU64::new(*seeds.start()), Mutex::new(None::<(u64, usize)>));
        let jobs = std::thread::available_parallelism().map_or(1, usize::from);
        std::thread::scope(|scope| {
            for _ in 0..jobs {
                scope.spawn(|| {
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if !seeds.contains(&seed) || failed.lock().expect("nobody panics").is_some() {
                            return;
                        }
                        for variant in 0..self.scenario.variants.len() {
                            let outcome = run_with(&self.programs, &self.scenario, variant, seed);
                            if self.failure(&self.scenario, variant, &outcome).is_some() {
                                let mut failed = failed.lock().expect("nobody panics");
                                *failed = Some(failed.map_or((seed, variant), |first| first.min((seed, variant))));
                                return;
                            }
                        }
                    }
                });
            }
        });
        if let Some((seed, variant)) = failed.into_inner().expect("nobody panics") {
            panic!("\n{}", self.account(seed, variant));
        }
    }

    /// How a run fails, if it does.
    fn failure(&self, scenario: &Scenario, variant: usize, outcome: &RunOutcome) -> Option<Failure> {
        let of_judge = unexpected_in(scenario, variant, outcome);
        of_judge.or_else(|| {
            let why = self.verify.as_ref()?(&outcome.contents).err()?;
            let signature = Signature { rule: VERIFY.to_owned(), site: String::new() };
            Some(Failure { signature, broken: [(VERIFY.to_owned(), why)].into() })
        })
    }

    /// What a failing test says: why, with as few faults as it takes, and how to see it again.
    fn account(&self, seed: u64, variant: usize) -> String {
        let scenario = Scenario { seed, ..self.scenario.clone() };
        let whole = run_with(&self.programs, &scenario, variant, seed);
        let Some(failure) = self.failure(&scenario, variant, &whole) else {
            return format!(
                "seed {seed} failed, and passes now: the program does something that is no function of its seed"
            );
        };
        let mut text = failure.to_string();
        text += &format!("\n\n{} fails with seed {seed}. To run it again: {SEED}={seed} cargo test\n", scenario.file);
        let Some(single) = single(&scenario, variant) else { return text };
        let run = |scenario: &Scenario, seed| run_with(&self.programs, scenario, 0, seed);
        let judge = |scenario: &Scenario, outcome: &RunOutcome| self.failure(scenario, 0, outcome);
        // With fewer replicas, for example, the user's check would fail for another reason.
        let (small, failure) = fewest_faults(&run, single, failure, &judge);
        let small = reparsed(&small).unwrap_or(small);
        let report = RunReport::of(&small, 0, &run(&small, small.seed));
        let file = target_dir().join(format!("{}-{seed}.toml", small.name));
        let comment = format!("Shrunk from {}, seed {seed}: {}", scenario.file, failure.signature);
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
        let report = human(&[report], Look { color: false, width: 100 }, Detail::Brief);
        let lines = report.split_inclusive('\n').take_while(|line| !line.starts_with("Reproduce:"));
        text + "\n" + &lines.filter(|line| !line.contains("faultline run ")).collect::<String>()
    }
}

/// Where tests may write.
fn target_dir() -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from);
    target.join("faultline")
}
