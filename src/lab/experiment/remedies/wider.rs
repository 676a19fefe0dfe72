//! Searches further if a mode's own changes have no fix. Changes near the run are tried alone, and
//! the remaining rows in groups.
//!
//! Nothing says why such a change should help, so it must prove more than a mode's own. It may not
//! be a trade, the clients must do as much work, and it must also help if the faults come later.

use faultline_explain::Explanation;
use faultline_scenario::When;
use faultline_statement::Fact;
use faultline_verdict::{Experiment, Remedy, RemedyKind};

use super::measure::{Tested, measure, shortfall};
use super::{note_untried, plan_of, prepare, weakened_by};
use crate::candidates::Candidates;
use crate::edit::Change;
use crate::lab::{Difference, Lab, Plan, Spent, Trial};
use crate::survey::{SEEDS_MIN, Survey};

/// A scenario has about twenty remaining rows, so three runs show that none of them helps.
const GROUP_SIZE: usize = 8;

/// Returns the first fix for the damage of `survey`, whose explanation is `story`.
pub fn find(
    lab: &mut Lab<'_>,
    text: &str,
    survey: &Survey,
    story: Option<&Explanation>,
    experiment: &mut Experiment,
) -> Option<Remedy> {
    // A defect needs a rare order of events, which many changes would dodge.
    let gauge = survey.gauge;
    if gauge.is_defect() {
        return None;
    }

    let candidates = Candidates::new(lab.variant(), survey);
    let (mut near, mut far) = candidates.near_and_far(&cited_keys(story));

    let mut own = candidates.against(gauge.mode.into_iter().chain(gauge.with));
    if let Some(mode) = gauge.mode {
        own.extend(candidates.each(mode.false_remedies()));
    }
    let is_worth_a_trial = |change: &Change| {
        own.iter().all(|it| it.change != *change)
            && weakened_by(lab.scenario, text, change).is_some_and(|it| it.is_empty())
    };
    near.retain(is_worth_a_trial);
    far.retain(is_worth_a_trial);

    let mut search = Search { lab, text, survey, experiment };
    for (nth, change) in near.iter().enumerate() {
        prepare(search.lab, text, &near[nth..]);
        if let Some(fix) = search.try_group(std::slice::from_ref(change)) {
            return Some(fix);
        }
    }
    far.chunks(GROUP_SIZE).find_map(|group| search.try_group(group))
}

fn cited_keys(story: Option<&Explanation>) -> Vec<&str> {
    let mut keys = Vec::new();
    for statement in story.iter().flat_map(|it| &it.statements) {
        if let Fact::Setting { key, .. } = &statement.fact {
            keys.push(key.as_str());
        }
    }
    keys
}

struct Search<'s, 'a> {
    lab: &'s mut Lab<'a>,
    text: &'s str,
    survey: &'s Survey,
    experiment: &'s mut Experiment,
}

impl Search<'_, '_> {
    fn try_group(&mut self, group: &[Change]) -> Option<Remedy> {
        let result = match group {
            [change] => self.try_alone(change),
            _ => self.try_together(group),
        };

        if result.is_err() {
            for change in group {
                note_untried(self.lab, self.experiment, change);
            }
        }
        result.ok().flatten()
    }

    fn try_together(&mut self, group: &[Change]) -> Result<Option<Remedy>, Spent> {
        if self.is_inert(group)? {
            self.experiment.others_in_vain += group.len();
            return Ok(None);
        }

        let (first, second) = group.split_at(group.len() / 2);
        Ok(self.try_group(first).or_else(|| self.try_group(second)))
    }

    /// Whether some changes together neither help nor harm. One that harms may hide one that helps.
    fn is_inert(&mut self, group: &[Change]) -> Result<bool, Spent> {
        let all = group[1..].iter().try_fold(group[0].clone(), |all, next| all.and(next));
        let Some((_, plan)) = all.and_then(|it| plan_of(self.lab.scenario, self.text, &it)) else {
            return Ok(false);
        };

        let before = &self.survey.damaged[0];
        let after = self.lab.trial(&plan, before.seed())?;
        let helps = shortfall(self.survey, before, &after).is_none();
        let left = self.survey.gauge.amount_after(before, &after);
        let harms = left * 4 > self.survey.baseline(before) * 5 || !works_as_well(before, &after);
        Ok(!helps && !harms)
    }

    fn try_alone(&mut self, change: &Change) -> Result<Option<Remedy>, Spent> {
        match measure(self.lab, self.text, self.survey, change, &mut Default::default())? {
            Tested::Helps(remedy) => {
                if remedy.kind == RemedyKind::Fix && self.is_confirmed(change)? {
                    return Ok(Some(*remedy));
                }
            }
            Tested::InVain => self.experiment.others_in_vain += 1,
            Tested::TooWeak
            | Tested::MissesWaitingClient
            | Tested::Postpones
            | Tested::Dodges
            | Tested::NotPossible => {}
        }
        Ok(None)
    }

    fn is_confirmed(&mut self, change: &Change) -> Result<bool, Spent> {
        let (_, plan) = plan_of(self.lab.scenario, self.text, change).expect("it has run");
        for before in self.survey.samples() {
            let after = self.lab.trial(&plan, before.seed())?;
            if !works_as_well(before, &after) {
                return Ok(false);
            }
        }

        if self.lab.variant().faults.is_empty() {
            return Ok(true);
        }

        let unchanged = stretched(self.lab.plan(Difference::None));
        let changed = stretched(plan);
        for seed in self.survey.damaged.iter().take(SEEDS_MIN).map(|it| it.seed()) {
            let before = self.lab.trial(&unchanged, seed)?;
            if self.survey.gauge.amount(&before) > 0 {
                let after = self.lab.trial(&changed, seed)?;
                let helps = shortfall(self.survey, &before, &after).is_none();
                return Ok(helps && after.is_like(&before));
            }
        }

        // The damage needs the exact times of the file, so the change may only have dodged it.
        Ok(false)
    }
}

/// Whether a changed run has all faults, and acknowledges and processes nearly as many records.
fn works_as_well(before: &Trial, after: &Trial) -> bool {
    let keeps = |count: fn(&Trial) -> u64| count(after) * 20 >= count(before) * 19;
    after.is_like(before)
        && keeps(|it| it.report.figures.counts.acked)
        && keeps(|it| it.processed.len() as u64)
}

/// Makes all faults later and longer by a third. A timer that only happened to fit them then fails,
/// while the timeouts of the candidates have room for half more.
fn stretched(mut plan: Plan) -> Plan {
    for fault in &mut plan.variant_mut().faults {
        if let When::At(at) = &mut fault.when {
            *at = *at * 4 / 3;
        }
        fault.after = fault.after * 4 / 3;
        fault.duration = fault.duration.map(|it| it * 4 / 3);
    }
    plan.difference = Difference::Stretched(Box::new(plan.difference));
    plan
}
