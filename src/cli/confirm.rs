//! Runs a failing seed of a command again: once as it is, and once without each fault.

use faultline_fuzz::shrink::without;
use faultline_judge::RunOutcome;
use faultline_report::{ResultReport, RunReport, Verdict};
use faultline_runner::results::Reference;
use faultline_runner::run::{Options, run_without_results};
use faultline_scenario::Scenario;

/// Each fault costs a run of the program, so longer schedules are left to `faultline shrink`.
const FAULTS_MAX: usize = 4;

/// Runs a failing seed of a command again, because a program can see things that no seed decides.
/// Returns that run if it went the same way.
pub fn confirm(scenario: &Scenario, variant: usize, report: &mut RunReport) -> Option<RunOutcome> {
    if report.verdict != Verdict::Unexpected || report.applications.is_empty() {
        return None;
    }
    let (again, _) = crate::logging::captured(|| {
        run_without_results(Options::default(), scenario, variant, report.seed)
    });
    report.is_unrepeatable = format!("{:016x}", again.digest) != report.digest;
    if report.is_unrepeatable {
        let why = "this seed went differently in a second run, so it may not replay. A command \
                   depends on something that is not simulated, such as the times of files";
        report.problems.push(why.to_owned());
    }
    (!report.is_unrepeatable).then_some(again)
}

/// Finds the faults that a wrong result needs.
pub fn blame(
    scenario: &Scenario,
    variant: usize,
    outcome: &RunOutcome,
    reference: &Reference,
    report: &mut RunReport,
) {
    if outcome.pinned.len() > FAULTS_MAX {
        return;
    }
    let mut faults = scenario.variants[variant].faults.clone();
    for (index, fault) in &outcome.pinned {
        faults[*index] = fault.clone();
    }
    let fired = Vec::from_iter(outcome.pinned.keys().copied());
    report.blame_wrong_results(&fired, |service, left_out| {
        let mut trial = scenario.clone();
        trial.variants[variant].faults = without(&faults, left_out, &outcome.faults);
        let (mut other, _) = crate::logging::captured(|| {
            run_without_results(Options::default(), &trial, variant, outcome.seed)
        });
        reference.judge(&trial.variants[variant], &mut other);
        let name = trial.variants[variant].services()[service].machines[0];
        let own = other.results.iter().filter(|it| it.service == name);
        own.filter_map(|it| ResultReport::of(it).is_right).min()
    });
}
