//! Finds causes and fixes by running a scenario again with one thing changed.
//!
//! This crate must not know terminals, charts or pages. Begin reading at `fixes/mod.rs`.
//!
//! Only the metric in question gets experiments, and its goal says what a fix has to reach. Any
//! change shifts all later timing, so one run with one change proves nothing. `survey` first runs
//! the unchanged scenario on further seeds. That shows how often the harm falls by chance.
//! `causes` then leaves out faults and defects, and `fixes` tries the changes of `candidates`.
//! `guarantees` tells a fix from a trade, and `parts` and `owners` say who has to apply what.
//! `list` finds one list of settings for all failures of a table of incidents.
//! `seeds` looks for a failure where a run has passed, and `recheck` does so for a fix.
//! Users' programs are too slow for a survey, so `programs` has a few trials of its own.
//!
//! For example, a run with acks=1 fails `lost = 0`, and [`investigate`] gets its report:
//!
//! 1. The survey finds a loss on other seeds too.
//! 2. Without the leader's crash nothing is lost, so that fault is a cause.
//! 3. The failure mode lists acks=all as a candidate, which becomes an edit of the scenario.
//! 4. The edited scenario passes on ten seeds, so the report gains acks=all as its fix.
//!
//! Every trial runs in a `Lab`. Its [`Budget`] counts runs and events, so the result is the same on
//! every machine.

mod candidates;
mod causes;
mod edit;
mod fixes;
mod guarantees;
mod libraries;
mod list;
mod owners;
mod parts;
mod programs;
mod recheck;
mod seeds;
mod servers;
mod survey;

use edit::File;
use faultline_explanation::Harm;
use faultline_scenario::Scenario;
use faultline_trial::goal;
pub use faultline_trial::lab::{Budget, Original, Resources, Sweep};
use faultline_trial::lab::{Case, Lab, Spent, Subject};
use faultline_verdict::{Causes, CheckedRun, Experiment, Fix, Goal, Occurrence, Verdict};
use fixes::{Changes, FailingRun};
pub use list::{Progress, Repaired, repair_table};
use parts::Parts;
pub use programs::{confirm, has_failed_program, investigate_programs};
pub use recheck::investigate_all_seeds;
pub use seeds::{FailingSeed, Seeds, SlowFile, try_seeds};
use survey::Survey;

/// A fix, and the parts that it consists of.
type Found = (Fix, Parts<Case>);

/// Whether a run has harm that [`investigate`] would look into.
pub fn has_harm(report: &CheckedRun) -> bool {
    report.conclusion.verdict < Verdict::Unfinished && goal::of(report).is_some()
}

/// Experiments on the metric in question, and adds its causes and its fix to the `report`.
/// `text` is the file from which `scenario` was read.
pub fn investigate(
    scenario: &Scenario,
    variant: usize,
    text: &str,
    report: &mut CheckedRun,
    resources: impl Into<Resources>,
) {
    let file = File::new(scenario, variant, text);
    if let Some((experiment, found)) = examine_question(&file, report, Changes::All, resources) {
        report.add_experiment(experiment, found.map(|(fix, _)| fix));
    }
}

/// Experiments on the metric in question. Returns `None` if the run has no such harm.
fn examine_question(
    file: &File<'_>,
    report: &CheckedRun,
    changes: Changes<'_>,
    resources: impl Into<Resources>,
) -> Option<(Experiment, Option<Found>)> {
    if !has_harm(report) {
        return None;
    }

    let goal = goal::of(report).expect("it has harm");
    let lead = report.first_occurrence().expect("it has a goal");
    Some(examine(file, report, lead, goal, changes, resources.into()))
}

/// Finds the faults that one `harm` of a run needs, whether or not the answer is about it. The
/// result replaces any earlier experiment of the `report`.
pub fn find_causes(
    scenario: &Scenario,
    variant: usize,
    report: &mut CheckedRun,
    harm: Harm,
    budget: Budget,
) {
    let Some(lead) = report.modes.iter().find(|it| it.harm == harm) else { return };
    let file = File::new(scenario, variant, "");
    let (experiment, _) =
        examine(&file, report, lead, goal::without(harm), Changes::None, budget.into());
    report.add_experiment(experiment, None);
}

/// The best change of the clients alone against one `harm` of a run.
pub fn fix_for_clients(
    scenario: &Scenario,
    variant: usize,
    text: &str,
    report: &CheckedRun,
    harm: Harm,
    budget: Budget,
) -> Option<Fix> {
    let lead = report.modes.iter().find(|it| it.harm == harm)?;
    let file = File::new(scenario, variant, text);
    let goal = goal::without(harm);
    let (_, found) = examine(&file, report, lead, goal, Changes::OfClients, budget.into());
    found.map(|(fix, _)| fix)
}

/// `lead` is the part of the `report` whose failure mode suggests the first changes.
fn examine(
    file: &File<'_>,
    report: &CheckedRun,
    lead: &Occurrence,
    goal: Goal,
    changes: Changes<'_>,
    mut resources: Resources,
) -> (Experiment, Option<Found>) {
    let budget = resources.budget;
    let mut experiment = not_begun(report, lead, goal);

    let subject = Subject::of(&file.own, report, goal, &mut resources);
    let own_seed = Case::Seed(report.seed);
    experiment.small_copy = subject.small_copy();
    if !budget.is_enough_for(subject.run_in(own_seed)) {
        experiment.stopped_by = Some(budget.limit());
        return (experiment, None);
    }

    let mut lab = Lab::open(subject.scenario(), report.seed, None, resources);
    let mut survey = Survey::new(&lab, subject.goal_in(own_seed).harm);
    let mut progress = Ok(());

    // On a copy without the harm, no seed could show a cause.
    let shows_harm = subject.shows_harm();
    if shows_harm {
        lab.reserve(budget.part(1, 2));
        progress = survey.extend(&mut lab);

        // A file that fails needs its fix, however seldom it fails.
        let is_owed = goal.must_pass && matches!(changes, Changes::All | Changes::Given(_));
        if is_owed && progress.is_ok() && !survey.is_enough() {
            progress = survey.extend_for_rare_harm(&mut lab);
        }
        experiment.seeds = survey.seeds();
        experiment.recurs = survey.damaged.len();
        experiment.is_testable = survey.is_enough();
    }

    if experiment.is_testable && matches!(changes, Changes::None | Changes::All) {
        progress = causes::find(&mut lab, &survey, &mut experiment);
    }

    let mut fix = None;
    if (experiment.is_testable || !shows_harm) && !matches!(changes, Changes::None) {
        let failing = FailingRun { file, report, lead, goal, subject: &subject, changes };
        let found = fixes::find(&mut lab, &failing, &survey, &experiment.causes);
        experiment.trials = found.trials;
        fix = found.fix;
        progress = progress.and(found.progress);
    }

    // Without a fix, such a copy has shown nothing at all.
    if !shows_harm && fix.is_none() {
        experiment.small_copy = None;
        experiment.trials.clear();
        progress = Err(Spent);
    }

    experiment.stopped_by = progress.err().map(|Spent| lab.limit());
    (experiment, fix)
}

fn not_begun(report: &CheckedRun, lead: &Occurrence, goal: Goal) -> Experiment {
    Experiment {
        harm: lead.harm,
        mode: lead.mode,
        amount: report.metrics.total(lead.harm).amount,
        goal,
        small_copy: None,
        seeds: 1,
        recurs: 1,
        is_testable: false,
        causes: Causes::NotKnown,
        worsened_by: Vec::new(),
        enlarged: None,
        trials: Vec::new(),
        stopped_by: None,
    }
}

#[cfg(test)]
mod catalogue_tests;
#[cfg(test)]
mod tests;
