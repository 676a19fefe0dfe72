//! Draws schedules of faults at the program's own acts, and shrinks the first one that fails.

use std::sync::Mutex;
use std::time::Duration;

use faultline_cli::pool;
use faultline_fuzz::generate::command_faults;
use faultline_fuzz::shrink;
use faultline_run_report::{CheckedRun, Verdict};
use faultline_runner::pool::{cores, for_each, lock};
use faultline_scenario::{Act, Scenario, render};
use faultline_trial::failure::failure_of;
use faultline_trial::reparsed;

use super::TestArgs;
use super::baseline::Baseline;
use super::file::save;
use super::incidents::{File, NO_FAULT, ProgramIncident, SEARCH};
use super::run::{ProgramRun, Status, has_failed};

/// A member that replaces a crashed one waits for its session, so the next fault needs this time.
const RECOVERY: Duration = Duration::from_secs(50);

/// The file that has the first schedule which could not be simulated to its end.
pub(super) const UNFINISHED: &str = "search-unfinished";

#[derive(Default, serde::Serialize)]
pub(super) struct Search {
    /// The schedules in which at least one fault took effect.
    pub schedules: u64,
    /// Those among them whose result was right only later.
    pub late: u64,
    /// The schedules that could not be simulated to their end.
    pub unfinished: u64,
    #[serde(skip)]
    pub found: Option<ProgramRun>,
    #[serde(skip)]
    first_unfinished: Option<Scenario>,
}

impl Search {
    /// Counts a run. Of several failed or unfinished runs it keeps the one with the lowest seed, so
    /// that the result does not depend on the number of threads.
    fn add(&mut self, seed: u64, run: ProgramRun) {
        if run.report.conclusion.verdict == Verdict::Unfinished {
            self.unfinished += 1;
            if self.first_unfinished.as_ref().is_none_or(|first| run.scenario.seed < first.seed) {
                self.first_unfinished = Some(run.scenario);
            }
            return;
        }

        self.schedules += u64::from(run.is_disturbed);
        self.late += u64::from(run.status == Status::Late);
        if run.status == Status::Failed
            && self.found.as_ref().is_none_or(|found| seed < found.report.seed)
        {
            self.found = Some(run);
        }
    }
}

/// The state that the threads of a search share.
#[derive(Default)]
struct Shared {
    last_seed: u64,
    search: Search,
}

#[allow(clippy::disallowed_types, reason = "a budget in real time")]
type Clock = std::time::Instant;

/// Runs `least` schedules, and more while the time of `--time` lasts.
pub(super) fn search(args: &TestArgs, baseline: &Baseline, least: u64) -> anyhow::Result<Search> {
    let aim = baseline.aims(args).swap_remove(0);
    // The seeds take their instances and starts from these incidents in turn, without the faults.
    let settings = ["two-instances", NO_FAULT, "two-instances", "second-instance"];
    let mut bases = Vec::new();
    for incident in settings.iter().filter_map(|name| File::named(name).incident(&aim)) {
        let summary = "The search has drawn these faults.".to_owned();
        let incident = ProgramIncident {
            name: SEARCH.to_owned(),
            summary,
            faults: Vec::new(),
            occurs: Vec::new(),
            ..incident
        };
        bases.push((incident.scenario(args, baseline, baseline.duration)?, incident));
    }

    let began = Clock::now();
    let state = Mutex::new(Shared::default());
    let next = || {
        let Shared { last_seed: seed, search } = &mut *lock(&state);
        *seed += 1;
        let has_time = *seed <= least || args.time.is_some_and(|time| began.elapsed() < time);
        if has_time && search.found.is_none() { Some(*seed) } else { None }
    };

    let progress = pool::progress_bar(if args.time.is_some() { 0 } else { least as usize });
    for_each(args.jobs.map_or_else(cores, usize::from), next, |seed| {
        let (base, incident) = &bases[(seed - 1) as usize % bases.len()];
        let run = baseline.run(incident, &draw_scenario(base, baseline, seed), seed);

        lock(&state).search.add(seed, run);
        progress.inc(1);
    });
    progress.finish_and_clear();

    let mut search = std::mem::take(&mut lock(&state).search);
    if let Some(scenario) = &search.first_unfinished {
        save(args, UNFINISHED, &render(scenario, &[]))?;
    }
    search.found = search.found.map(|run| shrink_and_save(args, baseline, run)).transpose()?;
    Ok(search)
}

/// Adds the random faults of a seed to `base`, and lengthens the run by their time.
fn draw_scenario(base: &Scenario, baseline: &Baseline, seed: u64) -> Scenario {
    let mut scenario = Scenario { seed, ..base.clone() };
    let instances = Vec::from_iter(base.variants[0].services()[0].machines.iter().copied());
    // Two instances share the acts that one had alone.
    let counts = |machine: &str, act: Act| {
        if instances.contains(&machine) {
            baseline.acts(instances[0], act).div_ceil(instances.len() as u64)
        } else {
            baseline.acts(machine, act)
        }
    };

    let faults = command_faults(&base.variants[0], &counts, seed);
    let lasts: Duration = faults.iter().filter_map(|fault| fault.duration).sum();
    scenario.duration =
        base.duration.map(|duration| duration + lasts + RECOVERY * (faults.len() as u32 - 1));
    scenario.variants[0].faults = faults;
    reparsed(&scenario).expect("the faults name only its machines")
}

/// Leaves out the faults that the failure does not need, and saves the scenario.
fn shrink_and_save(
    args: &TestArgs,
    baseline: &Baseline,
    found: ProgramRun,
) -> anyhow::Result<ProgramRun> {
    let run = |scenario: &Scenario, seed| baseline.outcome(scenario, seed);
    let failure = |report: &CheckedRun| if has_failed(report) { failure_of(report) } else { None };
    let oracle = |scenario: &Scenario, outcome: &_| failure(&CheckedRun::of(scenario, 0, outcome));
    // No expectation of the scenario states a stop, so the shrinker could not tell it from a pass.
    let shrinkable = if found.stop.is_some() { None } else { failure(&found.report) };
    let smaller = shrinkable.map(|failure| {
        let (scenario, _) = shrink::fewest_faults(&run, found.scenario.clone(), failure, &oracle);
        baseline.run(&found.incident, &scenario, scenario.seed)
    });

    // The smaller schedule may only be late.
    let run = smaller.filter(|run| run.status == Status::Failed).unwrap_or(found);
    save(args, SEARCH, &render(&run.scenario, &[]))?;
    Ok(run)
}
