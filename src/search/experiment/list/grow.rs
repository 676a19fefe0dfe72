//! Adds parts to a list until a failed run passes with it.

use faultline_explanation::Harm;
use faultline_scenario::Variant;
use faultline_trial::goal;
use faultline_trial::{Cell, Status, Trial};
use faultline_verdict::{CheckedRun, Effect, Goal};

use super::{Changed, List, Progress, Witness, broken, changed, play};
use crate::candidates::Candidates;
use crate::fixes::price;
use crate::guarantees::Guarantee;
use crate::parts::{Part, Parts};

/// One run gets at most so many steps, each of which ends or eases one of its harms.
const STEPS_MAX: usize = 6;

/// So many of the changes that a run suggests are tried in one step.
const CHANGES_MAX: usize = 10;

/// Harm without which a run could seem better, because such a record has no wait and no repetition.
const HIDING: [Harm; 6] = {
    use Harm::*;
    [Lost, UnreadableRecords, Skipped, Unprocessed, Failed, FatalError]
};

/// A failure with some parts, and its run.
struct Attempt {
    parts: Parts<usize>,
    file: Changed,
    trial: Trial,
    /// It has explanations if it has failed.
    report: CheckedRun,
}

impl Attempt {
    fn of(failure: &Trial, parts: Parts<usize>) -> Attempt {
        let file = changed(failure.subject(), &parts);
        let (trial, outcome) = play(failure, &file);
        let report = match trial.status() {
            Status::Passed => trial.report().clone(),
            Status::Failed | Status::Unconfirmed => CheckedRun::of(trial.scenario(), 0, &outcome),
        };
        Attempt { parts, file, trial, report }
    }

    fn has_passed(&self) -> bool {
        self.trial.status() == Status::Passed
    }

    fn variant(&self) -> &Variant {
        &self.file.scenario.variants[0]
    }
}

impl List<'_> {
    /// Returns whether the list has grown.
    pub(super) fn repair<'t>(&mut self, failures: impl IntoIterator<Item = &'t Trial>) -> bool {
        let before = self.parts.witnesses();

        // Most failures pass with the list so far, so idle cores play the next ones meanwhile.
        let failures = Vec::from_iter(failures);
        let mut next = 0;
        while next < failures.len() {
            let batch = &failures[next..failures.len().min(next + self.workers.jobs())];
            let (parts, steps) = (&self.parts, self.parts.witnesses());
            let attempts = self.workers.map(batch, |failure| Attempt::of(failure, parts.clone()));
            for (failure, attempt) in batch.iter().zip(attempts) {
                if self.parts.witnesses() == steps {
                    self.grow(failure, attempt);
                    next += 1;
                }
            }
        }
        self.parts.witnesses() > before
    }

    /// Keeps the steps up to the last one with which the run breaks fewer limits.
    fn grow(&mut self, failure: &Trial, mut attempt: Attempt) {
        let mut remaining = broken(&attempt.trial);
        let mut first_goal = None;
        let mut searched = Vec::new();

        for _ in 0..STEPS_MAX {
            let report = &attempt.report;
            let asked = goal::of(report).zip(report.first_occurrence());
            let Some((goal, lead)) = asked.filter(|_| !attempt.has_passed()) else { break };

            let actions = report.faults.iter().map(|fault| fault.action.clone()).collect();
            let kind = (actions, lead.harm.name(), lead.name.clone());
            if self.without_fix.contains(&kind) {
                break;
            }
            searched.push(kind);

            let Some(better) = self.step(failure, &attempt, goal) else { break };
            attempt = better;
            if broken(&attempt.trial).len() < remaining.len() {
                remaining = broken(&attempt.trial);
                first_goal.get_or_insert(goal);
                searched.clear();
                self.parts = attempt.parts.clone();
                if let Some(list) = self.so_far() {
                    (self.on_progress)(Progress::Grown(&list));
                }
            }
        }

        self.without_fix.extend(searched);
        if first_goal.is_some() || remaining.len() < broken(failure).len() {
            let trial = failure.clone();
            let witness = Witness { trial, remaining, goal: first_goal, judges_all_parts: false };
            self.witnesses.push(witness);
        }
    }

    /// The first suggested change that ends the harm of a failed attempt, or else the one that
    /// eases it most.
    fn step(&self, failure: &Trial, failed: &Attempt, goal: Goal) -> Option<Attempt> {
        let suggested = self.suggested_by(failure, failed, goal);

        let mut easing = Vec::new();
        for batch in suggested.chunks(self.workers.jobs()) {
            for attempt in self.workers.map(batch, |parts| Attempt::of(failure, parts.clone())) {
                if !is_fair(failed, &attempt, goal) {
                    continue;
                }
                match goal::progress(goal, &failed.report, &attempt.report) {
                    _ if attempt.has_passed() => return Some(attempt),
                    goal::Progress::Ended => return Some(attempt),
                    goal::Progress::Eased => easing.push(attempt),
                    goal::Progress::None => {}
                }
            }
        }
        easing.into_iter().min_by_key(|it| goal::amount(goal, &it.report).unwrap_or(u64::MAX))
    }

    /// The list of an attempt with each change that its run suggests. Such a change means the same
    /// under any faults, and weakens no guarantee.
    fn suggested_by(&self, failure: &Trial, failed: &Attempt, goal: Goal) -> Vec<Parts<usize>> {
        let Attempt { parts, file, report, .. } = failed;
        let lead = report.first_occurrence().expect("it has a goal");
        let mut candidates = Candidates::of(failed.variant(), &file.text, report, lead);
        candidates.limit = goal::time_limit(goal);

        let mut limits = goal::broken_limits(goal, report);
        limits.truncate(1);

        let mut texts = vec![file.text.clone()];
        let mut suggested = Vec::new();
        for change in candidates.suggested().into_iter().map(|candidate| candidate.change) {
            if change.alters_faults() || suggested.len() == CHANGES_MAX {
                continue;
            }
            let Some(more) = parts.with(Part::all_of(change, self.witnesses.len(), &limits)) else {
                continue;
            };

            let own = self.file.variant();
            let Some(edited) = self.file.edited(&more.change(own), true) else { continue };
            let text = changed(failure.subject(), &more).text;
            let is_safe = Guarantee::weakened(own, &edited.scenario.variants[0]).is_empty();
            if is_safe && !texts.contains(&text) {
                texts.push(text);
                suggested.push(more);
            }
        }
        suggested
    }
}

/// Whether an attempt hides its harm behind no new one, and trades no wait for another.
fn is_fair(before: &Attempt, after: &Attempt, goal: Goal) -> bool {
    let fixed = goal.harm.metric().and_then(Harm::of).unwrap_or(goal.harm);
    let is_new = |harm: Harm| {
        let [before, after] = [before, after].map(|it| it.report.metrics.total(harm).amount);
        let cost = Effect { harm, before, after };
        before == 0 && after > 0 && !price::is_fair(&cost, fixed)
    };

    let known = broken(&before.trial);
    let cells = after.trial.cells();
    let is_wait = |cell: &&Cell| cell.limited_metric().is_some_and(|it| it.is_time());
    let mut waits = cells.iter().filter(is_wait);
    let breaks_wait = waits.any(|cell| cell.has_failed() && !known.contains(&cell.metric));
    !HIDING.into_iter().any(is_new) && (!breaks_wait || !fixed.is_time())
}
