//! Finds the cause of a program's wrong result by experiment.
//!
//! The events of a run often fit several mechanisms. Further runs choose among them, and if they
//! cannot, the result gets no failure mode.

use faultline_explain::Explanation;
use faultline_statement::{Fact, Need, Role, Statement};
use itertools::Itertools as _;

use crate::{Factor, Mode, ResultReport, RunReport};

/// A further run of a service, with one thing changed.
#[derive(Clone, Copy, Debug)]
pub enum Trial<'a> {
    /// It lacks the faults with these indexes.
    Without(&'a [usize]),
    /// Each instance gets SIGKILL in place of SIGTERM.
    Killed,
    /// It has only its first instance, and lacks the faults with these indexes. That instance also
    /// gets the faults of the others.
    Alone(&'a [usize]),
    /// It has no faults, and its input waits until the instances have shared the partitions.
    Settled,
}

/// Whether a mechanism also occurs in most correct runs, so that only its own trial can blame it.
pub(crate) fn needs_trial(mode: Mode) -> bool {
    matches!(mode, Mode::HarmfulShutdown | Mode::JoinedDuringWork | Mode::ConcurrentInstances)
}

impl RunReport {
    /// Gives a cause to each wrong result that has none. `fired` has the indexes of the faults that
    /// took effect. `is_right` runs the service with this index, and returns `None` if that trial
    /// cannot be judged.
    pub fn blame_wrong_results(
        &mut self,
        fired: &[usize],
        is_right: impl Fn(usize, Trial<'_>) -> Option<bool>,
    ) {
        for index in 0..self.applications.len() {
            let application = &self.applications[index];
            if !application.results.iter().any(ResultReport::is_wrong) {
                continue;
            }
            let is_right = &|trial: Trial<'_>| is_right(index, trial);
            let needed = fired.iter().filter(|it| is_right(Trial::Without(&[**it])) == Some(true));
            let needed = Vec::from_iter(needed.map(|it| it + 1));
            let all = Vec::from_iter(0..self.faults.len());
            let is_wrong_without_faults = || is_right(Trial::Without(&all)) == Some(false);
            let chosen = if application.told.as_ref().is_some_and(|it| it.mode.is_some()) {
                None
            } else if let [only] = &application.possible[..]
                && only.mode == Some(Mode::ConcurrentInstances)
            {
                let left_out = if is_wrong_without_faults() { &all[..] } else { &[] };
                (is_right(Trial::Alone(left_out)) == Some(true)).then_some(only)
            } else if !needed.is_empty() {
                mechanism_of_faults(&application.possible, &needed, is_right)
            } else if is_wrong_without_faults() {
                mechanism_of_instances(&application.possible, &all, is_right)
            } else {
                None
            };
            if let Some(story) = chosen.or(application.told.as_ref()).cloned() {
                let story = self.with_root(story, needed);
                self.applications[index].tell(story);
            }
        }
    }

    /// Names the faults with these numbers as the first cause of a story.
    fn with_root(&self, mut story: Explanation, needed: Vec<usize>) -> Explanation {
        if !needed.is_empty() {
            let factors = Vec::from_iter(needed.iter().copied().map(Factor::Fault));
            let fact = self.needed(Need::All, &factors, None);
            story.statements.retain(|it| !matches!(it.fact, Fact::Unknown));
            let first = story.statements.partition_point(|it| it.role < Role::Cause);
            story.statements.insert(first, Statement { fact, role: Role::Cause, anchor: None });
        }
        Explanation { root: needed, ..story }
    }
}

/// The one possible mechanism that rests only on the faults that a wrong result needs.
fn mechanism_of_faults<'a>(
    possible: &'a [Explanation],
    needed: &[usize],
    is_right: &dyn Fn(Trial<'_>) -> Option<bool>,
) -> Option<&'a Explanation> {
    let fitting = possible.iter().filter(|it| {
        !matches!(it.mode, Some(Mode::ConcurrentInstances | Mode::JoinedDuringWork))
            && it.root.iter().all(|fault| needed.contains(fault))
    });
    let with = |mode| fitting.clone().find(|it| it.mode == Some(mode));
    // The other mechanisms would work without the failed call.
    if let Some(call) = with(Mode::CommittedAfterFailedCall) {
        Some(call)
    } else if let Some(shutdown) = with(Mode::HarmfulShutdown) {
        // A program that also fails when it is killed may have two mistakes.
        is_right(Trial::Killed)?.then_some(shutdown)
    } else {
        fitting.exactly_one().ok()
    }
}

/// The mechanism of a result that is wrong without any fault. `all` has the faults' indexes.
fn mechanism_of_instances<'a>(
    possible: &'a [Explanation],
    all: &[usize],
    is_right: &dyn Fn(Trial<'_>) -> Option<bool>,
) -> Option<&'a Explanation> {
    let with = |mode| possible.iter().find(|it| it.mode == Some(mode));
    let mechanism = match with(Mode::JoinedDuringWork) {
        Some(rebalance) if is_right(Trial::Settled)? => rebalance,
        _ => with(Mode::ConcurrentInstances)?,
    };
    // An incident may also delay the input, so one instance has to be right in the same scenario.
    is_right(Trial::Alone(all))?.then_some(mechanism)
}
