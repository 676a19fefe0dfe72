//! Finds the faults that a wrong result needs. The same seed runs again, each time without one of them.

use faultline_fuzz::shrink::without;
use faultline_judge::RunOutcome;
use faultline_report::{ResultReport, RunReport};
use faultline_runner::results::Reference;
use faultline_runner::run::{Options, run_without_results};
use faultline_scenario::Scenario;

/// Each fault costs a run of the program, so longer schedules are left to `faultline shrink`.
const FAULTS_MAX: usize = 4;

pub fn blame(scenario: &Scenario, variant: usize, outcome: &RunOutcome, reference: &Reference, report: &mut RunReport) {
    if outcome.pinned.len() > FAULTS_MAX {
        return;
    }
    let mut faults = scenario.variants[variant].faults.clone();
    for (index, fault) in &outcome.pinned {
        faults[*index] = fault.clone();
    }
    report.blame_wrong_results(|service| {
        let is_right_without = |index: &usize| {
            let mut trial = scenario.clone();
            trial.variants[variant].faults = without(&faults, &[*index], &outcome.faults);
            let (mut other, _) =
                crate::logging::captured(|| run_without_results(Options::default(), &trial, variant, outcome.seed));
            reference.judge(&trial.variants[variant], &mut other);
            let name = trial.variants[variant].services()[service].machines[0];
            let own = other.results.iter().filter(|it| it.service == name);
            own.filter_map(|it| ResultReport::of(it).is_right).min() == Some(true)
        };
        outcome.pinned.keys().copied().filter(is_right_without).map(|index| index + 1).collect()
    });
}
