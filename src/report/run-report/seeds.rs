//! Says how far a scenario can be trusted that has passed.

use faultline_verdict::{ClosestSeed, HarmOnSeeds};
use serde_json::{Value, json};

use crate::answer::found;
use crate::headline::variant_name;
use crate::phrases::{run_arguments, set_options};
use crate::{CheckedRun, Language, Verdict};

/// The most kinds of harm on further seeds that an answer names. The JSON has all.
const HARMS_MAX: usize = 2;

/// The paragraph about further seeds. `all` are the runs of one scenario.
pub(crate) fn further_seeds(all: &[CheckedRun], language: Language) -> Option<String> {
    // A seed that fails says so among its problems.
    if all.iter().any(|run| run.conclusion.verdict != Verdict::AsExpected) {
        return None;
    }

    // The answer on a file that has to show harm is about that harm.
    let mut expectations = all.iter().flat_map(|run| &run.conclusion.expectations);
    let is_example = expectations.any(|it| it.demands_harm());

    let mut sentences = Vec::from_iter(passes(all, language).filter(|_| !is_example));
    sentences.extend(harms(all, language));
    sentences.extend(slow_links(all, is_example, language));
    if sentences.is_empty() { None } else { Some(language.paragraph(sentences)) }
}

/// Says how many seeds pass, and which limit is the closest. It takes the variant with the fewest.
fn passes(all: &[CheckedRun], language: Language) -> Option<String> {
    let tried = all.iter().filter_map(|run| Some((run, run.further_seeds.as_ref()?)));
    let asked = tried.filter(|(run, _)| !run.conclusion.expectations.is_empty());
    let (run, further) = asked.clone().min_by_key(|(_, it)| it.seeds)?;

    let variant = (asked.count() < all.len()).then(|| variant_name(run, all));
    let fields = json!({ "variant": variant, "tried": further.seeds });
    let mut sentences = vec![language.say("passing-seeds", fields)];
    if let Some(ClosestSeed { seed, expectation }) = &further.closest
        && all.len() == 1
        && further.seeds > 1
        && further.harms.iter().all(|harm| harm.seed != *seed)
    {
        let fields = json!({
            "name": format!("{}{}", expectation.name, expectation.place(language)),
            "value": found(expectation, language),
        });
        sentences.push(language.say("closest-seed", fields));
    }
    Some(language.paragraph(sentences))
}

/// One sentence for each of the worst harms that further seeds have, or one that says that they
/// have none.
fn harms(all: &[CheckedRun], language: Language) -> Vec<String> {
    let mut found = Vec::new();
    for run in all {
        if let Some(further) = &run.further_seeds {
            found.extend(further.harms.iter().map(|harm| (run, further.seeds, harm)));
        }
    }

    if found.is_empty() {
        let tried = all.iter().map(|run| run.further_seeds.as_ref().map(|further| further.seeds));
        let Some(fewest) = tried.min().flatten() else { return Vec::new() };
        let has_slow_harm =
            |run: &CheckedRun| run.slow_links.as_ref().is_some_and(|slow| !slow.harms.is_empty());
        if all.iter().any(|run| !run.conclusion.expectations.is_empty() || has_slow_harm(run)) {
            return Vec::new();
        }
        return vec![language.say("harmless-seeds", json!({ "tried": fewest }))];
    }

    found.sort_by_key(|(.., harm)| harm.rank());
    found.truncate(HARMS_MAX);
    found.into_iter().map(|(run, tried, harm)| describe(run, tried, harm, language)).collect()
}

fn describe(run: &CheckedRun, tried: u64, found: &HarmOnSeeds, language: Language) -> String {
    language
        .say("harmful-seeds", fields_of(found, tried, command_with_seed(run, found.seed), language))
}

fn fields_of(found: &HarmOnSeeds, tried: u64, command: String, language: Language) -> Value {
    let mode = match found.mode {
        Some(mode) => language.mode_name(mode),
        None => language.say("no-mode", json!({})),
    };
    json!({
        "seeds": found.seeds,
        "tried": tried,
        "harm": found.harm.stated(),
        "amount": found.amount,
        "mode": mode,
        "command": command,
    })
}

/// Names the worst harm to records on slow links, or says that `all` runs had none there, unless
/// their file `is_example`.
fn slow_links(all: &[CheckedRun], is_example: bool, language: Language) -> Option<String> {
    let tried = Vec::from_iter(all.iter().filter_map(|run| Some((run, run.slow_links.as_ref()?))));
    let harmed = tried.iter().filter_map(|&(run, slow)| Some((run, slow, slow.harms.first()?)));

    let Some((run, slow, harm)) = harmed.min_by_key(|(.., harm)| harm.rank()) else {
        if is_example || tried.len() < all.iter().filter(|run| run.further_seeds.is_some()).count()
        {
            return None;
        }
        let (_, slow) = tried.iter().min_by_key(|(_, slow)| slow.seeds)?;
        let fields =
            json!({ "latency": slow.latency, "is_on_copy": slow.is_on_copy, "tried": slow.seeds });
        return Some(language.say("harmless-slow-links", fields));
    };

    // No option of `run` makes a copy, but `fuzz` plays the same faults on one, and saves it.
    let command = if slow.is_on_copy {
        format!("faultline fuzz {}", run_arguments(run))
    } else {
        command_with_seed(run, harm.seed) + &set_options(&slow.set)
    };
    let mut fields = fields_of(harm, slow.seeds, command, language);
    fields["latency"] = json!(slow.latency);
    fields["is_on_copy"] = json!(slow.is_on_copy);
    Some(language.say("harmful-slow-links", fields))
}

fn command_with_seed(run: &CheckedRun, seed: u64) -> String {
    format!("faultline run {} --seed {seed}", run_arguments(run))
}
