//! Plays a fix once more as `faultline run` would, so that the printed options pass.
//!
//! A search knows only the links of its own failure. With acks=1, flushing ends a loss on fast
//! links, and slow ones then show another. So a fix that fails gets a search of its own, whose
//! change is added to it.

use std::sync::Arc;

use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse, with_overrides};
use faultline_verdict::{Check, CheckedRun, Fix, FixKind, FurtherSeeds, Text, Verdict};

use crate::edit::without_repeats;
use crate::lab::{Budget, Resources, Sweep, Workers};
use crate::seeds::{FailingSeed, Seeds, try_seeds};
use crate::{investigate, with_only};

/// One further search is for the other kind of links, and one for a rare seed.
const FURTHER_SEARCHES_MAX: usize = 2;

/// A scenario, with the text from which it was read.
pub type Source<'a> = (&'a Scenario, &'a str);

/// The user's file with a fix.
struct Changed {
    scenario: Scenario,
    text: String,
    variant: usize,
}

/// As [`investigate`], for a file whose verdict covers further seeds. The `report` is a run of the
/// `failing` scenario, which is the user's `own` or its copy on slow links. A change that still
/// fails in the end is only the closest one.
pub fn investigate_all_seeds(
    own: Source<'_>,
    (failing, text): Source<'_>,
    variant: usize,
    report: &mut CheckedRun,
    resources: Resources,
) {
    let (budget, workers) = (resources.budget, resources.workers.clone());
    investigate(failing, variant, text, report, resources);

    let must_pass = report.experiment.as_ref().is_some_and(|it| it.goal.must_pass);
    let Some(mut fix) = report.fix.take_if(|it| must_pass && it.kind != FixKind::Closest) else {
        return;
    };

    for searches in 0.. {
        let changed = Changed::of(own, report, &mut fix);
        let Some(seeds) = changed.play(&workers) else { break };
        let Some(failure) = &seeds.failure else { break };

        let mut later = None;
        if searches < FURTHER_SEARCHES_MAX && fix.set.is_some() {
            later = changed.search(&seeds, failure, budget, &workers);
        }
        match later {
            Some(later) => extend(&mut fix, later, report),
            None => {
                lower_to_closest(&mut fix, failure);
                break;
            }
        }
    }
    report.fix = Some(fix);
}

impl Changed {
    /// Also corrects how the user's `own` file gets the `fix` of a report.
    fn of((own, own_text): Source<'_>, report: &CheckedRun, fix: &mut Fix) -> Changed {
        // The options may be those for a copy on slow links, which the user's file refuses.
        let with_options = fix.set.as_ref().and_then(|set| with_overrides(own, own_text, set).ok());
        let (text, scenario) = with_options.unwrap_or_else(|| {
            fix.set = None;
            if report.saved_as.is_some() {
                fix.caveats.push("only-on-slow-links");
            }
            let edited = parse(&own.name, &own.file, &fix.scenario).expect("its trials have run");
            (fix.scenario.clone(), edited)
        });

        // That copy has no axes, and a change may have replaced the value of one.
        let shared = |index: &usize| {
            let point = &scenario.variants[*index].point;
            point.iter().filter(|(axis, value)| report.variant.get(axis) == Some(value)).count()
        };
        let mut labels = scenario.variants.iter().map(|variant| Some(variant.label()));
        let named = labels.position(|label| label == fix.variant);
        let nearest = (0..scenario.variants.len()).rev().max_by_key(shared);
        let variant = named.or(nearest).expect("a scenario has a variant");

        let has_others = scenario.variants.len() > 1;
        fix.variant = has_others.then(|| scenario.variants[variant].label());
        Changed { scenario, text, variant }
    }

    /// Returns `None` if it passes and gets no further seeds, or after Ctrl-C.
    fn play(&self, workers: &Workers) -> Option<Seeds> {
        let Changed { ref scenario, ref text, variant } = *self;
        let run = workers.run_seeds(&with_only(scenario, variant), [scenario.seed]).pop()?;
        if run.conclusion.verdict == Verdict::AsExpected {
            return try_seeds(scenario, text, &[(variant, &run)], workers).pop();
        }

        let own_links = FurtherSeeds { failed: vec![run.seed], ..FurtherSeeds::default() };
        let failure = Some(FailingSeed { run, on_slow_links: None });
        Some(Seeds { variant, own_links, slow_links: None, failure })
    }

    /// Returns the examined run of its `failure`, if options of `--set` end that.
    fn search(
        &self,
        seeds: &Seeds,
        failure: &FailingSeed,
        budget: Budget,
        workers: &Arc<Workers>,
    ) -> Option<CheckedRun> {
        let (scenario, text, variant) = match &failure.on_slow_links {
            Some(slow) => (&slow.scenario, &slow.text, 0),
            None => (&self.scenario, &self.text, self.variant),
        };

        let outcome = run_one(scenario, variant, failure.run.seed, RunOptions::default());
        let mut run = CheckedRun::of(scenario, variant, &outcome);
        drop(outcome);
        run.saved_as = failure.on_slow_links.as_ref().map(|slow| slow.scenario.file.clone());
        run.add_seeds(seeds.own_links.clone(), seeds.slow_links.clone());

        let sweep = Sweep { first_seed: self.scenario.seed, failed_seeds: run.failed_seeds() };
        let resources = Resources { workers: workers.clone(), sweep: Some(sweep), ..budget.into() };
        investigate(scenario, variant, text, &mut run, resources);

        let fix = run.fix.as_ref()?;
        if fix.kind != FixKind::Closest && fix.set.is_some() { Some(run) } else { None }
    }
}

/// Adds the fix of a `later` run to that of a `report`, and corrects its row there.
fn extend(fix: &mut Fix, later: CheckedRun, report: &mut CheckedRun) {
    let harm = later.experiment.expect("it has a fix").goal.harm;
    let later = later.fix.expect("the search has returned it");
    let key = |setting: &str| setting.split('=').next().map(str::to_owned);

    let added = later.set.expect("it is made of options");
    let set = fix.set.as_mut().expect("only options are extended");
    set.retain(|own| added.iter().all(|new| key(new) != key(own)));
    set.extend(added);
    let change = Text::joined(&Vec::from_iter(set.iter().map(Text::verbatim)), "and");

    for mut step in later.steps {
        let same = fix.steps.iter().position(|own| {
            own.owner == step.owner && key(own.change.as_str()) == key(step.change.as_str())
        });
        if let Some(index) = same {
            step.before = fix.steps.remove(index).before;
        }
        fix.steps.push(step);
    }
    fix.steps.sort_by(|one, other| one.owner.cmp(&other.owner));

    for cost in later.costs {
        match fix.costs.iter_mut().find(|own| own.harm == cost.harm) {
            Some(own) => own.after = cost.after,
            None => fix.costs.push(cost),
        }
    }
    fix.calm.add(later.calm);
    fix.kind = fix.kind.max(later.kind);
    fix.needs_short_faults |= later.needs_short_faults;
    fix.caveats = without_repeats(fix.caveats.iter().copied().chain(later.caveats));
    fix.scenario = later.scenario;

    // That run had only the first part of the change.
    fix.run = None;

    let experiment = report.experiment.as_mut().expect("it has a fix");
    let row = experiment.trials.iter_mut().find(|row| **row == fix.tried);
    fix.tried = later.tried;
    fix.tried.change = change;
    if harm.name() != experiment.goal.harm.name() {
        fix.tried.worst = None;
        fix.tried.full_size = None;
    }
    if let Some(row) = row {
        row.clone_from(&fix.tried);
    }
}

fn lower_to_closest(fix: &mut Fix, failure: &FailingSeed) {
    let mut expectations = failure.run.conclusion.expectations.iter();
    fix.kind = FixKind::Closest;
    fix.confirmation = None;
    fix.unmet = expectations.find(|it| it.check != Check::Met).cloned();
    fix.caveats.push(match failure.on_slow_links {
        Some(_) => "fails-on-slow-links",
        None => "fails-on-further-seed",
    });
}
