//! `faultline test` takes a user's program through common incidents, and then searches for more.
//!
//! `baseline` watches the program without faults, and `aims` turns that into the values for the
//! files of `incidents`. `file` completes each to a scenario, `run` judges it, and `search` draws
//! further ones. `summary` prints the result.

mod aims;
mod baseline;
pub mod feed;
mod file;
mod incidents;
mod run;
mod search;
mod summary;

use std::io::IsTerminal as _;

use anyhow::{bail, ensure};
use faultline_cli::confirm::{blame, confirm};
use faultline_cli::pool::{self, Task};
use faultline_cli::tools::test::TestArgs;
use faultline_cli::{Exit, inform};
use faultline_report::{Figure, RunReport, Verdict, count};
use faultline_scenario::{Scenario, name_of_command};
use itertools::Itertools as _;

use self::baseline::Baseline;
use self::incidents::{COMMIT_AHEAD, FAILED_HANDLER, File, Incident, NO_FAULT, SEARCH, Seeds};
use self::run::{Run, Status, by_incident};
use self::summary::{Omitted, Summary};

/// The search tries at least this many schedules, however few incidents there were.
const SCHEDULES_MIN: u64 = 20;

/// The name of the program's machine.
fn machine_name(args: &TestArgs) -> String {
    let name = name_of_command(&args.command);
    let is_taken = name == file::INPUT || args.with.iter().any(|(other, _)| *other == name);
    if is_taken { format!("{name}-service") } else { name }
}

pub fn test(args: &TestArgs) -> anyhow::Result<Exit> {
    // A mistake in the options must not wait for the first runs.
    check_names(args)?;
    feed::command(args, "")?;
    inform(&format!("Running {} without faults.", machine_name(args)));
    let (baseline, calm) = Baseline::of(args)?;
    inform(&summary::of_baseline(args, &baseline));
    let (mut runs, omitted) = run_incidents(args, &baseline)?;
    // The search can only confirm a failure, so it then runs only on request.
    let is_asked = args.time.is_some() || args.incident.iter().any(|it| it == SEARCH);
    let is_due = args.incident.is_empty() && runs.iter().all(|run| run.status != Status::Failed);
    let mut search = None;
    if (is_asked || is_due) && !args.skip.iter().any(|it| SEARCH.starts_with(it)) {
        let least = SCHEDULES_MIN.max(runs.len() as u64);
        inform(&format!("Drawing {} of up to three faults.", count(least, "schedule")));
        runs.extend(search.insert(search::search(args, &baseline, least)?).found.take());
    }
    let explained = explain(&baseline, &mut runs);
    let summary =
        Summary { args, baseline: &baseline, calm: &calm, runs: &runs, omitted, explained, search };
    summary.print()?;
    let failed = runs.iter().filter(|run| run.status == Status::Failed);
    if let Some(exit) = failed.map(|run| Exit::of_verdict(run.report.verdict)).max() {
        return Ok(exit);
    }
    summary.check_evidence()?;
    Ok(Exit::AsExpected)
}

fn check_names(args: &TestArgs) -> anyhow::Result<()> {
    let is_known = |name: &&String| *name == SEARCH || File::public().any(|it| it.may_match(name));
    if let Some(unknown) = args.incident.iter().chain(&args.skip).find(|it| !is_known(it)) {
        let names = File::public().map(|file| file.name);
        bail!("there is no incident `{unknown}`. Choose from {}", names.chain([SEARCH]).join(", "));
    }
    ensure!(
        args.processed.is_some() || args.incident.iter().all(|it| it != COMMIT_AHEAD),
        "the incident `{COMMIT_AHEAD}` needs --processed, which shows when the work is done"
    );
    Ok(())
}

fn is_selected(args: &TestArgs, incident: &Incident) -> bool {
    (args.incident.is_empty() || incident.matches_any(&args.incident))
        && !incident.matches_any(&args.skip)
}

/// Runs the selected incidents, and then those that follow from their runs. Also returns those
/// that were left out.
fn run_incidents(args: &TestArgs, baseline: &Baseline) -> anyhow::Result<(Vec<Run>, Vec<Omitted>)> {
    let aims = baseline.aims(args);
    let all = Incident::all(&aims);
    let mut selected = Vec::from_iter(all.iter().filter(|it| is_selected(args, it)));
    for wanted in args.incident.iter().filter(|it| ![SEARCH, COMMIT_AHEAD].contains(&it.as_str())) {
        if !all
            .iter()
            .any(|it| it.matches(wanted) || wanted.starts_with(&format!("{}-and-", it.name)))
        {
            let needs = File::public().find(|it| it.may_match(wanted)).and_then(|it| it.needs());
            bail!(
                "this program has no incident `{wanted}`{}. Choose from {}",
                needs.map(|what| format!(", which needs {what}")).unwrap_or_default(),
                all.iter().map(|it| &it.name).join(", ")
            );
        }
    }
    // Some incidents are found in the runs of others.
    let is_source = |it: &&Incident| {
        selected.iter().any(|other| other.follows.as_ref() == Some(&it.name))
            || it.name == NO_FAULT && args.incident.iter().any(|it| COMMIT_AHEAD.starts_with(it))
            || args.incident.iter().any(|wanted| wanted.starts_with(&format!("{}-and-", it.name)))
    };
    selected = all.iter().filter(|it| is_selected(args, it) || is_source(it)).collect();
    let (longer, first): (Vec<_>, Vec<_>) =
        selected.into_iter().cloned().partition(|it| it.follows.is_some());
    let mut runs = run_all(args, baseline, &first)?;
    let has_passed = |run: &&Run| matches!(run.status, Status::Passed | Status::Late);
    // A program that exits in an outage has shown what follows its retries. Minutes of restarts
    // would only cost time.
    let has_waited = |it: &Incident| {
        let mut waited = runs.iter().filter(has_passed).filter(|run| !run.has_exited);
        waited.any(|run| it.follows.as_ref() == Some(&run.incident.name))
    };
    let (longer, omitted): (Vec<_>, Vec<_>) = longer.into_iter().partition(has_waited);
    let omitted = Vec::from_iter(omitted.into_iter().map(|incident| {
        let mut passed = runs.iter().filter(has_passed);
        let why = match passed.any(|run| incident.follows.as_ref() == Some(&run.incident.name)) {
            true => "the program exits early in such an outage",
            false => "a shorter outage has not passed",
        };
        Omitted { incident, why }
    }));
    runs.extend(run_all(args, baseline, &longer)?);
    // The code that handles an error can fail too.
    let mut added = Vec::new();
    let handled = runs.iter().filter(has_passed).filter(|run| !run.new_outputs.is_empty());
    for run in handled.dedup_by(|a, b| a.incident.name == b.incident.name) {
        for topic in &run.new_outputs {
            let mut aim = aims[0].clone();
            aim.extend([("parent", run.incident.name.clone()), ("new-output", topic.clone())]);
            added.push(run.incident.and(FAILED_HANDLER, &aim, run.report.seed));
        }
    }
    // The order of events shows a commit ahead of the work. A crash at that moment shows what it
    // costs.
    if runs.iter().all(|run| run.report.shown(Figure::Skipped) == 0)
        && let Some((run, at)) = runs.iter().find_map(|run| Some((run, run.ahead?)))
    {
        let mut aim = aims[0].clone();
        aim.extend([("early-commit", aims::just_after(at))]);
        added.push(run.incident.and(COMMIT_AHEAD, &aim, run.report.seed));
    }
    added.retain(|it| !it.matches_any(&args.skip));
    runs.extend(run_all(args, baseline, &added)?);
    Ok((runs, omitted))
}

/// Runs each incident. One that did not happen with any seed runs again for longer, if it can.
fn run_all(
    args: &TestArgs,
    baseline: &Baseline,
    incidents: &[Incident],
) -> anyhow::Result<Vec<Run>> {
    let mut runs = run_once(args, baseline, incidents)?;
    let missed = by_incident(&runs).filter(|own| !own.iter().any(Run::is_tried));
    let longer = Vec::from_iter(missed.filter_map(|own| own[0].incident.lengthened()));
    if !longer.is_empty() {
        runs.retain(|run| longer.iter().all(|it| it.name != run.incident.name));
        runs.extend(run_all(args, baseline, &longer)?);
        runs.sort_by_key(|run| incidents.iter().position(|it| it.name == run.incident.name));
    }
    Ok(runs)
}

fn run_once(
    args: &TestArgs,
    baseline: &Baseline,
    incidents: &[Incident],
) -> anyhow::Result<Vec<Run>> {
    let scenarios: Vec<Scenario> =
        incidents.iter().map(|it| it.scenario(args, baseline, baseline.duration)).try_collect()?;
    let mut tasks = Vec::new();
    for (scenario, incident) in incidents.iter().enumerate() {
        let seeds = match incident.seeds {
            Seeds::Any(usual) => 1..=args.seeds.unwrap_or(usual),
            Seeds::Only(seed) => seed..=seed,
        };
        tasks.extend(seeds.map(|seed| Task { scenario, variant: 0, seed }));
    }
    Ok(pool::run_all(&tasks, args.jobs, |nth, Task { scenario: at, seed, .. }| {
        // A terminal has a progress bar instead.
        if !std::io::stderr().is_terminal() && nth % 10 == 0 {
            inform(&format!("Run {} of {}: {}.", nth + 1, tasks.len(), incidents[at].name));
        }
        baseline.run(&incidents[at], &scenarios[at], seed)
    }))
}

/// Chooses the failed run that the report explains, and finds its causes. It prefers missing
/// records to repeated ones, then a run whose mode is known, and then the earliest.
fn explain(baseline: &Baseline, runs: &mut [Run]) -> Option<usize> {
    let rank = |report: &RunReport| {
        let missed = report.counts.lost_or_unreadable
            + report.missing()
            + report.shown(Figure::Skipped)
            + report.counts.unprocessed;
        let repeated = report.duplicated() + report.repeated_outputs();
        let has_mode = report.first_story().is_some_and(|story| story.mode.is_some());
        let is_wrong = report.shown(Figure::WrongResults) > 0;
        [report.verdict == Verdict::Unexpected, is_wrong, missed > 0, has_mode, repeated > 0]
    };
    let failed = (0..runs.len()).rev().filter(|at| runs[*at].status == Status::Failed);
    let explained = failed.max_by_key(|at| rank(&runs[*at].report))?;
    let Run { scenario, report, .. } = &mut runs[explained];
    // No wait fails an incident, and some incidents pause the input on purpose.
    report.modes.retain(|it| !it.harm.is_time());
    if let Some(outcome) = confirm(scenario, 0, report) {
        blame(scenario, 0, &outcome, &baseline.reference, report);
    }
    Some(explained)
}
