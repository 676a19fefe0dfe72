//! Finds the modes that only follow from another. If the fix of one mode also removes a second, and
//! the reverse is not so, the first is the cause. A mode that came earlier is no consequence, even
//! if the other makes it worse.

use faultline_explain::Harm;
use faultline_judge::Class;
use faultline_statement::{Mode, Role};
use faultline_verdict::JudgedRun;

use crate::Inquiry;
use crate::lab::{Lab, Plan, Spent, Trial};

/// Notes the cause of each mode that has one among the others.
pub fn find(lab: &mut Lab<'_>, report: &JudgedRun, inquiries: &mut [Inquiry]) {
    for nth in 0..inquiries.len() {
        let effect = &inquiries[nth];

        // A bug stays a bug, whatever has triggered it.
        let is_bug = matches!(effect.survey.gauge.harm, Harm::Rule(_, Some(Class::Bug)));
        // Without its own fix, nothing shows that the two do not remove each other.
        let is_unfinished = effect.fix().is_none() && effect.experiment.untried.is_some();
        if is_bug || is_unfinished || !effect.experiment.is_testable {
            continue;
        }

        // What the budget leaves open is not claimed.
        let cause =
            inquiries.iter().find(|it| matches!(is_cause(lab, report, it, effect), Ok(true)));
        inquiries[nth].experiment.follows_from = cause.and_then(|it| it.survey.gauge.mode);
    }
}

fn is_cause(
    lab: &mut Lab<'_>,
    report: &JudgedRun,
    cause: &Inquiry,
    effect: &Inquiry,
) -> Result<bool, Spent> {
    let Some(mode) = cause.survey.gauge.mode else { return Ok(false) };
    if effect.survey.gauge.mode.is_some_and(|own| own == mode || precedes(report, own, mode)) {
        return Ok(false);
    }
    Ok(fix_removes(lab, cause, effect, Extent::WholeMode)?
        && !fix_removes(lab, effect, cause, Extent::OneHarm)?)
}

/// Whether a story of `mode` is over before the first cause in the stories of an `other`.
fn precedes(report: &JudgedRun, mode: Mode, other: Mode) -> bool {
    let stories = |mode| report.stories.iter().filter(move |it| it.mode == Some(mode));
    let causes = stories(other).flat_map(|it| &it.statements).filter(|it| it.role == Role::Cause);
    let Some(start) = causes.filter_map(|it| it.anchor).map(|it| it.event).min() else {
        return false;
    };

    stories(mode).any(|story| {
        let end = story.statements.iter().filter_map(|it| it.anchor).map(|it| it.event).max();
        end.is_some_and(|end| end < start)
    })
}

/// What a fix has to remove.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// Nearly all of the harm of an inquiry.
    OneHarm,
    /// That, and all that its mode does to records and clients.
    WholeMode,
}

/// Whether the best fix of one mode removes an `other`, on all samples of that one.
fn fix_removes(
    lab: &mut Lab<'_>,
    fixed: &Inquiry,
    other: &Inquiry,
    extent: Extent,
) -> Result<bool, Spent> {
    let Some(fix) = fixed.fix() else { return Ok(false) };
    let scenario = faultline_scenario::parse(&lab.scenario.name, &lab.scenario.file, &fix.scenario)
        .expect("the fix has run");
    let plan = Plan::edited(lab.scenario, &fix.scenario, scenario);

    let survey = &other.survey;
    let gauge = survey.gauge;
    for (nth, before) in survey.samples().enumerate() {
        // A mode with a fix of its own is not worth further runs.
        if other.fix().is_some() && !lab.has_paid_for(&plan, before.seed()) {
            return Err(Spent);
        }

        lab.prepare_seeds(&plan, survey.samples().skip(nth).map(|it| it.seed()));
        let after = lab.trial(&plan, before.seed())?;

        // The whole harm must fall too, or else it has only moved to another mode.
        let saved =
            gauge.whole_after(before, before).saturating_sub(gauge.whole_after(before, &after));
        let has_fallen = saved * 2 >= gauge.amount(before);
        if !after.is_like(before) || !survey.is_nearly_gone(before, &after) || !has_fallen {
            return Ok(false);
        }

        let has_rest = gauge.mode.is_some_and(|mode| still_harms(mode, &after))
            || still_waits(fixed, other, before, &after);
        if extent == Extent::WholeMode && has_rest {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the `other` mode may still have most of its part of a wait. A wait that has become too
/// short to be harm has no modes, so the fix must have saved that part in addition to its own.
fn still_waits(fixed: &Inquiry, other: &Inquiry, before: &Trial, after: &Trial) -> bool {
    let gauge = other.survey.gauge;
    if !gauge.harm.is_time() {
        return false;
    }

    let length_ms = |trial: &Trial| trial.report.figures.figure(gauge.harm.figure()?);
    let (Some(before_ms), Some(after_ms)) = (length_ms(before), length_ms(after)) else {
        return false;
    };

    let own_ms = before.report.amount_in(gauge.harm, fixed.survey.gauge.mode);
    let saved_ms = before_ms.saturating_sub(after_ms + own_ms);
    saved_ms * 2 < gauge.amount(before)
}

/// Waits do not count, because a short one remains after most fixes.
fn still_harms(mode: Mode, trial: &Trial) -> bool {
    trial.report.modes.iter().any(|it| it.mode == Some(mode) && !it.harm.is_time())
}
