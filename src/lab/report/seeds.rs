//! Says how far a scenario can be trusted whose faults have harmed no record.

use std::cmp::Reverse;

use faultline_verdict::{ClosestSeed, HarmOnSeeds};
use serde_json::json;

use crate::answer::{found, limit_of};
use crate::phrases::run_arguments;
use crate::{JudgedRun, Language};

/// The most kinds of harm on further seeds that an answer names. The JSON has all.
const HARMS_MAX: usize = 2;

/// The paragraph about further seeds. `all` are the runs of one scenario.
pub(crate) fn further_seeds(all: &[JudgedRun], language: Language) -> Option<String> {
    let mut sentences = Vec::from_iter(passes(all, language));
    sentences.extend(harms(all, language));
    sentences.extend(all.iter().filter_map(|run| unfinished(run, language)));
    if sentences.is_empty() { None } else { Some(language.paragraph(sentences)) }
}

/// Says how many seeds pass, and which limit is the closest. It takes the variant with most
/// failures.
fn passes(all: &[JudgedRun], language: Language) -> Option<String> {
    let tried = all.iter().filter_map(|run| Some((run, run.further_seeds.as_ref()?)));
    let asked = tried.filter(|(run, _)| !run.conclusion.expectations.is_empty());
    let (run, further) = asked.min_by_key(|(_, it)| (Reverse(it.failed.len()), it.seeds))?;

    let passed = further.seeds - further.failed.len() as u64;
    let mut sentences =
        vec![language.say("passing-seeds", json!({ "passed": passed, "tried": further.seeds }))];
    if let Some(ClosestSeed { seed, expectation }) = &further.closest
        && (expectation.has_failed() || all.len() == 1)
        && further.harms.iter().all(|harm| harm.seed != *seed)
    {
        let fields = json!({
            "has_failed": expectation.has_failed(),
            "name": format!("{}{}", expectation.name, expectation.place(language)),
            "value": found(expectation, language),
            "limit": limit_of(expectation, language),
            "command": command_with_seed(run, *seed),
        });
        sentences.push(language.say("closest-seed", fields));
    }
    Some(language.paragraph(sentences))
}

fn unfinished(run: &JudgedRun, language: Language) -> Option<String> {
    let seeds = &run.further_seeds.as_ref()?.unfinished;
    let first = *seeds.first()?;

    let fields = json!({ "seeds": seeds.len(), "command": command_with_seed(run, first) });
    Some(language.say("unfinished-seeds", fields))
}

/// One sentence for each of the worst harms that further seeds have, or one that says that they
/// have none.
fn harms(all: &[JudgedRun], language: Language) -> Vec<String> {
    let mut found = Vec::new();
    for run in all {
        if let Some(further) = &run.further_seeds {
            found.extend(further.harms.iter().map(|harm| (run, further.seeds, harm)));
        }
    }

    if found.is_empty() {
        let tried = all.iter().map(|run| run.further_seeds.as_ref().map(|further| further.seeds));
        let Some(fewest) = tried.min().flatten() else { return Vec::new() };
        if all.iter().any(|run| !run.conclusion.expectations.is_empty()) {
            return Vec::new();
        }
        return vec![language.say("harmless-seeds", json!({ "tried": fewest }))];
    }

    found.sort_by_key(|(.., harm)| harm.rank());
    found.truncate(HARMS_MAX);
    found.into_iter().map(|(run, tried, harm)| describe(run, tried, harm, language)).collect()
}

fn describe(run: &JudgedRun, tried: u64, found: &HarmOnSeeds, language: Language) -> String {
    let mode = match found.mode {
        Some(mode) => language.mode_name(mode),
        None => language.say("no-mode", json!({})),
    };
    let fields = json!({
        "seeds": found.seeds,
        "tried": tried,
        "harm": found.harm.stated(),
        "amount": found.amount,
        "mode": mode,
        "command": command_with_seed(run, found.seed),
    });
    language.say("harmful-seeds", fields)
}

/// Names the modes that the settings of `run` allow, if no record was harmed in `all` runs of its
/// scenario, or on their further seeds.
pub(crate) fn allowed_modes(
    run: &JudgedRun,
    all: &[JudgedRun],
    language: Language,
) -> Option<String> {
    let is_unharmed = |run: &JudgedRun| {
        run.has_survived_faults
            && !run.has_harm_in_question()
            && run.further_seeds.as_ref().is_none_or(|further| further.harms.is_empty())
    };
    if run.allowed_modes.is_empty() || run.file.is_empty() || !all.iter().all(is_unharmed) {
        return None;
    }

    let modes = Vec::from_iter(run.allowed_modes.iter().map(|mode| language.mode_name(*mode)));
    Some(language.say("allowed-modes", json!({ "modes": modes })))
}

fn command_with_seed(run: &JudgedRun, seed: u64) -> String {
    format!("faultline run {} --seed {seed}", run_arguments(run))
}
