//! Plays a fix once more as `faultline run` would, so that the printed options pass.

use faultline_scenario::{Scenario, parse, with_overrides};
use faultline_verdict::{Check, CheckedRun, FixKind, Verdict};

use crate::lab::{Resources, Workers};
use crate::seeds::{FailingSeed, try_seeds};
use crate::{investigate, with_only};

/// A scenario, with the text from which it was read.
pub type Source<'a> = (&'a Scenario, &'a str);

/// As [`investigate`], for a file whose verdict covers further seeds. The `report` is a run of the
/// `failing` scenario, which is the user's `own` or its copy on slow links.
///
/// If the fix fails on a further seed, the search is repeated once with that seed. A change that
/// still fails is only the closest one.
pub fn investigate_all_seeds(
    own: Source<'_>,
    (failing, text): Source<'_>,
    variant: usize,
    report: &mut CheckedRun,
    resources: Resources,
) {
    let unexamined = report.clone();
    let (budget, workers) = (resources.budget, resources.workers.clone());
    let mut sweep = resources.sweep.clone();

    investigate(failing, variant, text, report, resources);
    let Some(mut failure) = recheck(own, report, &workers) else { return };

    let has_same_links = failure.on_slow_links.is_some() == report.saved_as.is_some();
    if has_same_links && let Some(known) = &mut sweep {
        known.failed_seeds.insert(0, failure.run.seed);
        let resources = Resources { budget, workers: workers.clone(), original: None, sweep };
        let mut second = unexamined;
        investigate(failing, variant, text, &mut second, resources);

        if second.fix.as_ref().is_some_and(|fix| fix.kind != FixKind::Closest) {
            *report = second;
            let Some(again) = recheck(own, report, &workers) else { return };
            failure = again;
        }
    }

    let fix = report.fix.as_mut().expect("it has failed");
    fix.kind = FixKind::Closest;
    fix.confirmation = None;
    fix.unmet = failure.run.conclusion.expectations.into_iter().find(|it| it.check != Check::Met);
    fix.caveats.push(match failure.on_slow_links {
        Some(_) => "fails-on-slow-links",
        None => "fails-on-further-seed",
    });
}

/// Returns a run on which the fix of a report fails, if that claims to make its file pass. It also
/// notes the variant that the fix has in the user's `own` file.
fn recheck(own: Source<'_>, report: &mut CheckedRun, workers: &Workers) -> Option<FailingSeed> {
    let must_pass = report.experiment.as_ref()?.goal.must_pass;
    let fix = report.fix.as_mut().filter(|fix| must_pass && fix.kind != FixKind::Closest)?;

    // The options were found for the copy on slow links, and the user's file may refuse them.
    let (own, own_text) = own;
    let with_options = fix.set.as_ref().and_then(|set| with_overrides(own, own_text, set).ok());
    let (text, changed) = with_options.unwrap_or_else(|| {
        fix.set = None;
        if report.saved_as.is_some() {
            fix.caveats.push("only-on-slow-links");
        }
        let edited = parse(&own.name, &own.file, &fix.scenario).expect("its trials have run");
        (fix.scenario.clone(), edited)
    });

    // The copy on slow links has no axes. A change may have replaced the value of one.
    let shared = |index: &usize| {
        let point = &changed.variants[*index].point;
        point.iter().filter(|(axis, value)| report.variant.get(axis) == Some(value)).count()
    };
    let mut labels = changed.variants.iter().map(|variant| Some(variant.label()));
    let named = labels.position(|label| label == fix.variant);
    let nearest = (0..changed.variants.len()).rev().max_by_key(shared);
    let variant = named.or(nearest).expect("a scenario has a variant");
    if changed.variants.len() > 1 {
        fix.variant = Some(changed.variants[variant].label());
    }

    // There is no run after Ctrl-C.
    let run = workers.run_seeds(&with_only(&changed, variant), [changed.seed]).pop()?;
    if run.conclusion.verdict != Verdict::AsExpected {
        return Some(FailingSeed { run, on_slow_links: None });
    }
    try_seeds(&changed, &text, &[(variant, &run)], workers).pop()?.failure
}
