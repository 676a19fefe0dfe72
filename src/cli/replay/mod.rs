//! `faultline replay` repeats runs, confirms their digests, and explains or exports them.
//!
//! A run follows from its scenario, variant, seed and build, so a report need not save its events.
//! A run whose digest differs is not the one that the user asked about, and is never explained.
//! The user gets what the report stores of it.

mod animation;
mod compare;
mod diagram;
mod explain;
mod saved;
mod stored;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::ensure;
use clap::{Args, ValueEnum};
use faultline_checker::RunOutcome;
use faultline_explanation::Wanted;
use faultline_run_report::{CheckedRun, SCHEMA, count, markdown};
use faultline_runner::export::records;
use faultline_runner::pool::{in_order, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, Shipped};
use faultline_trial::Workers;
use itertools::Itertools as _;

use self::compare::Problem;
use self::explain::{Explained, Told};
use self::saved::{SavedRun, SelectedRun, Selection, other_version};
use self::stored::Unrepeated;
use super::{Choice, Exit, inform, interrupt, pool, print, to_json};

/// Repeat a run exactly, and explain what happened to its records.
///
/// A report holds its scenario, so the file may have changed since. Every run is repeated, and must
/// give the saved digest. Otherwise the output has its stored answer, and says why it cannot be
/// repeated. A scenario needs no report, but then there is no digest to confirm.
///
/// One run of each variant is explained: the one that the report's page shows, or that of --seed.
/// The output has the events that mattered, for the first case of every kind and partition. Further
/// runs with one thing changed find the faults that the harm needs, and the settings that help.
/// `faultline help replay.md` has more.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline replay reports/leader-power-loss
  faultline replay leader-power-loss --variant acks=1 --seed 7
  faultline replay reports/a --variant acks=1 --record orders-0@151
  faultline replay reports/a --transaction job-1
  faultline replay reports/a --variant acks=1 --format csv > records.csv

Exit codes:
  0  no digest differs, whatever happened in the runs
  1  a run differs from the report, or this build refuses the scenario of another one
  2  wrong usage, a bad file, or a record or transaction that no run knows
  3  Ctrl-C has ended it, or a run panicked or could not finish, and no report says that it
     did before")]
pub struct ReplayArgs {
    /// A report of `faultline run` (its directory, page or JSON), a scenario file, or the name of a
    /// shipped one.
    #[arg(value_name = "REPORT|SCENARIO")]
    input: PathBuf,
    #[command(flatten)]
    choice: Choice,
    /// Explain this record, whatever happened to it.
    #[arg(long, value_name = "PARTITION@OFFSET", conflicts_with = "all")]
    record: Option<String>,
    /// Explain a transaction of this transactional.id: the one in this producer epoch, or the one
    /// that was open longest.
    #[arg(long, value_name = "ID[@EPOCH]", conflicts_with_all = ["all", "record"])]
    transaction: Option<String>,
    /// Explain every case, not only the first of each kind and partition.
    #[arg(long)]
    all: bool,
    /// Do not run the scenario again to find causes and fixes. Several scenarios never get these
    /// experiments.
    #[arg(long)]
    no_experiments: bool,
    /// The number of parallel runs [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Format {
    /// The explanations.
    Human,
    /// The explanations as values.
    Json,
    /// The answer, for a pull request.
    Markdown,
    /// A row for each record of one run.
    Csv,
    /// One run as an SVG that plays in a README. A lesson brings its own texts.
    Animation,
    /// The sequence diagram of one run as an SVG, even if the run is too large for its page to have
    /// one.
    Diagram,
}

/// A run that was repeated, and does not contradict its report.
struct Repeated<'a> {
    saved: &'a SavedRun,
    scenario: &'a Scenario,
    text: &'a str,
    variant: usize,
    outcome: RunOutcome,
    workers: Arc<Workers>,
}

/// The result of the runs that are done.
struct Replayed<T> {
    /// What was made of each run that is shown.
    shown: Vec<T>,
    /// The number of runs that were repeated, and the number that were asked for.
    done: usize,
    wanted: usize,
    /// The number of runs that gave their saved digest.
    confirmed: usize,
    problems: Vec<Problem>,
    /// The scenarios of the report that have a problem.
    unrepeated: Vec<Unrepeated>,
    /// Says that another build has written the report, or may have.
    versions: Option<String>,
}

pub fn replay(args: &ReplayArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    let wanted = explain::wanted(args)?;
    let is_export = !matches!(args.format, Format::Human | Format::Json);
    ensure!(
        !is_export || wanted == Wanted::First,
        "--record, --transaction and --all need --format human or json"
    );

    let mut selection = Selection::of(&args.input, &args.choice, shipped)?;
    if is_export || !explain::is_general(&wanted) {
        selection.runs.retain(|run| run.saved.is_shown);
        selection.refused.retain(|run| run.is_shown);
    }

    let selection = &selection;
    match args.format {
        Format::Human | Format::Json => explain_runs(args, selection, &wanted),
        Format::Markdown => export(selection, args, |run| Ok(run.report()), markdown),
        Format::Csv => export_one(selection, args, |run| Ok(records(&run.outcome))),
        Format::Diagram => export_one(selection, args, |run| diagram::draw(run, args)),
        Format::Animation => export_one(selection, args, |run| animation::animate(&run)),
    }
}

/// People get each run as soon as it is explained, and programs get one document at the end.
fn explain_runs(args: &ReplayArgs, selection: &Selection, wanted: &Wanted) -> anyhow::Result<Exit> {
    let has_one_scenario = selection.has_one_scenario();
    let has_experiments = !args.no_experiments && has_one_scenario;

    let finish = |told: anyhow::Result<Told<'_>>| match told {
        Ok(told) if args.format == Format::Human => told.print(wanted, has_one_scenario).map(Ok),
        Ok(told) => Ok(Ok(told.investigate(wanted))),
        Err(unknown) => Ok(Err(unknown)),
    };
    let conclude = |replayed: &Replayed<anyhow::Result<Explained>>| {
        // It is enough that one variant knows the record or the transaction.
        let explained = replayed.shown.iter().flatten().collect_vec();
        if explained.is_empty()
            && replayed.problems.is_empty()
            && !interrupt::is_interrupted()
            && let Some(Err(unknown)) = replayed.shown.first()
        {
            anyhow::bail!("{unknown:#}");
        }

        if args.format == Format::Json {
            print(&to_json(&serde_json::json!({
                "schema": SCHEMA,
                "runs": explained,
                "confirmed": replayed.confirmed,
                "problems": replayed.problems,
                "unrepeated": replayed.unrepeated,
            }))?)?;
        } else if replayed.done > 0 || !replayed.problems.is_empty() {
            print(&format!("{}\n", replayed.conclusion()))?;
        }
        Ok(replayed.exit())
    };
    repeat(selection, args, |run| Told::of(run, wanted, has_experiments), finish, conclude)
}

/// Prints all runs or none, so that a file never silently lacks one.
fn export<T: Send>(
    selection: &Selection,
    args: &ReplayArgs,
    show: impl Fn(Repeated<'_>) -> anyhow::Result<T> + Sync,
    format: impl Fn(&[T]) -> String,
) -> anyhow::Result<Exit> {
    let conclude = |replayed: &Replayed<T>| {
        if !interrupt::is_interrupted() {
            if replayed.problems.is_empty() {
                print(&format(&replayed.shown))?;
            }
            inform(&replayed.conclusion());
        }
        Ok(replayed.exit())
    };
    repeat(selection, args, show, |shown| shown, conclude)
}

fn export_one(
    selection: &Selection,
    args: &ReplayArgs,
    show: impl Fn(Repeated<'_>) -> anyhow::Result<String> + Sync,
) -> anyhow::Result<Exit> {
    ensure_one_run(selection)?;
    export(selection, args, show, <[String]>::concat)
}

fn ensure_one_run(selection: &Selection) -> anyhow::Result<()> {
    ensure!(
        selection.has_one_scenario(),
        "this report has several scenarios; choose the report of one, in a directory beside it"
    );
    ensure!(
        selection.runs.len() <= 1,
        "there are several runs; choose one: --variant {}",
        selection.runs.iter().map(|run| run.saved.variant_text()).join(", or --variant ")
    );
    Ok(())
}

/// Repeats all runs in parallel. `show` gets each one that is shown, and `finish` then gets those
/// results in their order. `conclude` gets all that is done at the end, or after Ctrl-C.
fn repeat<'a, S: Send, T: Send>(
    selection: &'a Selection,
    args: &ReplayArgs,
    show: impl Fn(Repeated<'a>) -> S + Sync,
    finish: impl Fn(S) -> anyhow::Result<T> + Sync,
    conclude: impl Fn(&Replayed<T>) -> anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    let variants = selection.runs.iter().map(|run| (&run.input.scenario, run.variant));
    let jobs = usize::from(crate::memory::fitting_jobs(variants, args.jobs));
    let workers = Workers::new(jobs);

    let simulate = |SelectedRun { saved, input, variant }: &'a SelectedRun| {
        let options = if args.format == Format::Diagram {
            RunOptions::for_diagram()
        } else {
            RunOptions::default()
        };
        let scenario = &input.scenario;
        let outcome = run_one(scenario, *variant, saved.seed, options);

        let problem = compare::problem(saved, &outcome);
        let differs = saved.digest.is_some() && problem.is_some();
        if differs || !saved.is_shown {
            return (saved, problem, None);
        }

        let workers = workers.clone();
        let run =
            Repeated { saved, scenario, text: &input.text, variant: *variant, outcome, workers };
        (saved, problem, Some(show(run)))
    };

    let wanted = selection.runs.len();
    let replayed = Mutex::new(Replayed {
        shown: Vec::new(),
        done: 0,
        wanted,
        confirmed: 0,
        problems: selection.refused.iter().map(Problem::refused).collect(),
        unrepeated: Vec::new(),
        versions: selection.version.as_ref().and_then(other_version),
    });
    let collect = |(saved, problem, shown): (&SavedRun, Option<Problem>, Option<S>)| {
        lock(&replayed).count(saved, problem);
        if let Some(shown) = shown {
            let finished = finish(shown)?;
            lock(&replayed).shown.push(finished);
        }
        anyhow::Ok(())
    };

    let spinner = pool::spinner("replaying");
    let repeat_all =
        || in_order(selection.runs.iter().collect(), jobs, simulate, |_| false, collect);
    interrupt::watch(repeat_all, || conclude(&lock(&replayed)))?;
    drop(spinner);

    let mut replayed = lock(&replayed);
    replayed.save_scenarios(selection);
    conclude(&replayed)
}

impl Repeated<'_> {
    fn report(&self) -> CheckedRun {
        let report = CheckedRun::of(self.scenario, self.variant, &self.outcome);
        CheckedRun { overrides: self.saved.set.clone(), ..report }
    }
}

impl<T> Replayed<T> {
    fn count(&mut self, saved: &SavedRun, problem: Option<Problem>) {
        self.done += 1;
        if let Some(problem) = problem {
            self.problems.push(problem);
        } else if saved.digest.is_some() {
            self.confirmed += 1;
        }
    }

    fn save_scenarios(&mut self, selection: &Selection) {
        for scenario in &selection.scenarios {
            if self.problems.iter().any(|problem| problem.file == scenario.file) {
                let refusal = selection.refusals.get(&scenario.file).cloned();
                self.unrepeated.push(Unrepeated::save(scenario, refusal));
            }
        }
    }

    fn conclusion(&self) -> String {
        if !self.problems.is_empty() {
            let mut lines = self.problems.iter().map(Problem::to_string).collect_vec();
            lines.extend(self.versions.clone());
            lines.extend(self.unrepeated.iter().flat_map(Unrepeated::lines));
            return lines.join("\n");
        }
        if self.confirmed == 0 {
            return "No digest was compared, because only a report has one.".to_owned();
        }
        format!("Confirmed: {} gave the saved digest.", count(self.confirmed as u64, "run"))
    }

    fn exit(&self) -> Exit {
        if interrupt::is_interrupted() {
            return interrupt::say(&format!("{} of {} runs were repeated", self.done, self.wanted));
        }
        self.problems.iter().map(|problem| problem.exit).max().unwrap_or(Exit::AsExpected)
    }
}
