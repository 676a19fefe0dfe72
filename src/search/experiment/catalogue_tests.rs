//! Checks the choice of modes by experiment. If a run really has a mode, the mode's candidate
//! removes it, its false fixes leave it, and a candidate brings only the declared modes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use faultline_fuzz::shrink::without;
use faultline_fuzz::{Profile, campaign};
use faultline_protocol::defect::Defects;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Variant, find_files, parse, render};
use faultline_statement::Mode;
use faultline_trial::reparsed;
use faultline_verdict::FixKind;

use super::*;
use crate::candidates::{Candidate, Candidates};

/// A change is compared on this many seeds that have the mode.
const SEEDS: usize = 3;

/// A mode is too rare for a test if so many seeds do not show it often enough.
const SEEDS_MAX: u64 = 12;

/// The part of a harm that has one mode.
#[derive(Clone, Copy)]
struct Part {
    harm: Harm,
    mode: Option<Mode>,
}

impl Part {
    fn amount(self, run: &CheckedRun) -> u64 {
        run.amount_in(self.harm, self.mode)
    }
}

fn checked(scenario: &Scenario, seed: u64) -> CheckedRun {
    CheckedRun::with_modes(scenario, 0, &run_one(scenario, 0, seed, RunOptions::default()))
}

/// No setting closes these windows, or their candidates cover only some of their causes. So a
/// candidate has to halve them in their own scenario, and need not help in a generated run.
const EASED: [Mode; 5] = {
    use Mode::*;
    [
        ProcessedNotCommitted,
        RebalanceBeforeCommit,
        CommittedOffsetGone,
        ProducerBacklog,
        OffsetTranslation,
    ]
};

/// The result of one change on the seeds that have a mode.
#[derive(Debug)]
struct Outcome {
    change: String,
    is_halved: bool,
    is_gone: bool,
    /// The modes that it has brought on every seed, each with a harm of theirs.
    new: BTreeSet<(Mode, Harm)>,
}

struct Outcomes {
    candidate_kinds: Vec<Outcome>,
    false_fixes: Vec<Outcome>,
}

impl Outcomes {
    /// What contradicts the entry of `mode`. Only the new harm that `counts` needs to be declared.
    fn objections(&self, mode: Mode, harm: Harm, counts: fn(Harm) -> bool) -> Vec<String> {
        // No candidate takes the last moments of a wait away.
        let helps = |it: &&Outcome| {
            it.is_gone || (it.is_halved && (harm.is_time() || EASED.contains(&mode)))
        };
        let mut all = Vec::new();
        if !self.candidate_kinds.is_empty() && !self.candidate_kinds.iter().any(|it| helps(&it)) {
            all.push(format!("no candidate removes it: {:?}", self.candidate_kinds));
        }
        for Outcome { change, new, .. } in self.candidate_kinds.iter().filter(helps) {
            let undeclared =
                new.iter().filter(|(new, harm)| counts(*harm) && !mode.costs().contains(new));
            all.extend(undeclared.map(|(new, _)| format!("{change} brings {}", new.name())));
        }
        let helpful = self.false_fixes.iter().filter(|it| it.is_gone);
        all.extend(helpful.map(|it| format!("the false fix {} removes it", it.change)));
        all
    }
}

/// Tries the changes that the catalogue lists for `claimed` against a `part` of a run.
/// `None` if the harm is too rare to test.
fn outcomes(scenario: &Scenario, text: &str, part: Part, claimed: Mode) -> Option<Outcomes> {
    let mut unchanged = Vec::new();
    let has_part = |run: &&CheckedRun| part.amount(run) > 0;
    for seed in scenario.seed..scenario.seed + SEEDS_MAX {
        unchanged.push(checked(scenario, seed));
        if unchanged.iter().filter(has_part).count() == SEEDS {
            break;
        }
    }

    let damaged = Vec::from_iter(unchanged.iter().filter(has_part));
    if damaged.len() < SEEDS {
        return None;
    }

    let run = damaged[0];
    let lead = run.modes.iter().find(|it| (it.harm, it.mode) == (part.harm, part.mode))?;
    let file = File::new(scenario, 0, text);
    let candidates =
        Candidates { others: damaged.clone(), ..Candidates::of(file.variant(), text, run, lead) };
    let try_one = |Candidate { change, .. }: Candidate| {
        let edited = file.edited(&change, false)?;
        outcome(&unchanged, part, &edited.scenario, edited.name.to_string())
    };
    let try_all = |all: Vec<Candidate>| all.into_iter().filter_map(try_one).collect();
    let candidate_kinds = try_all(candidates.against([claimed]));
    let false_fixes = try_all(candidates.each(claimed.false_fixes()));
    Some(Outcomes { candidate_kinds, false_fixes })
}

fn outcome(
    unchanged: &[CheckedRun],
    part: Part,
    edited: &Scenario,
    change: String,
) -> Option<Outcome> {
    let known: BTreeSet<_> = unchanged.iter().flat_map(|it| &it.modes).map(|it| it.mode).collect();

    // The mode is not gone if its records only count as another harm.
    let is_own = |it: &Occurrence| it.mode == part.mode && it.harm.is_time() == part.harm.is_time();

    let mut before = 0;
    let mut after = 0;
    let mut is_gone = true;
    let mut new = Vec::new();
    for run in unchanged.iter().filter(|run| part.amount(run) > 0) {
        let changed = checked(edited, run.seed);
        let has_new_hang = run.conclusion.is_complete && !changed.conclusion.is_complete;
        if has_new_hang || (run.conclusion.is_as_written && !changed.conclusion.is_as_written) {
            return None;
        }

        before += part.amount(run);
        after += part.amount(&changed);
        is_gone &= !changed.modes.iter().any(is_own);
        let modes = changed.answered().filter(|it| !known.contains(&it.mode));
        new.extend(modes.filter_map(|it| Some((it.mode?, it.harm))));
    }

    let is_regular = |one: &(Mode, Harm)| new.iter().filter(|it| *it == one).count() == SEEDS;
    Some(Outcome {
        change,
        is_halved: after * 2 <= before,
        is_gone,
        new: new.iter().copied().filter(is_regular).collect(),
    })
}

/// The order across partitions is harm only in a run that has no other.
fn is_real(harm: Harm) -> bool {
    harm != Harm::Overtaken
}

const SHIPPED: &str = "scenarios";
/// A mode has a file here if no shipped scenario has a cause that its candidates reach.
const PREVENTABLE: &str = "tests/fixtures/modes";

/// The text of a scenario in a folder of the repository.
fn text_of(folder: &str, name: &str) -> Option<String> {
    let files =
        find_files(&[Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(folder)]).unwrap();
    let file = files.iter().find(|it| it.file_stem().unwrap() == name)?;
    Some(std::fs::read_to_string(file).unwrap())
}

/// The first variant of a scenario that has a mode.
fn variant_with(text: &str, mode: Mode) -> Option<(Scenario, Part)> {
    let all = parse(mode.name(), "", text).unwrap();
    all.variants.iter().find_map(|variant| {
        let variants = vec![Variant { expect: Vec::new(), ..variant.clone() }];
        let scenario = Scenario { variants, ..all.clone() };
        let report = CheckedRun::of(
            &scenario,
            0,
            &run_one(&scenario, 0, scenario.seed, RunOptions::default()),
        );
        let is_second =
            |it: &&Occurrence| it.explanation.as_ref().is_some_and(|it| it.with == Some(mode));
        let own = match mode {
            Mode::ProducerGaveUp => report.modes.iter().find(is_second)?,
            _ => report
                .modes
                .iter()
                .find(|it| it.mode == Some(mode) && (it.amount > 1_000 || !it.harm.is_time()))?,
        };
        Some((scenario, Part { harm: own.harm, mode: own.mode }))
    })
}

#[test]
fn the_example_of_the_readme_is_not_about_page_caches() {
    let right = Mode::AcknowledgedBeforeReplication;
    let text = text_of(SHIPPED, "leader-power-loss").unwrap();
    let (scenario, part) = variant_with(&text, right).expect("it has that mode");
    let objections =
        |mode| outcomes(&scenario, &text, part, mode).unwrap().objections(mode, part.harm, is_real);
    assert_eq!(objections(right), [""; 0]);
    let wrong = objections(Mode::OnlyInPageCaches);
    assert!(wrong[0].starts_with("no candidate removes it"), "{wrong:?}");
}

/// What contradicts the entry of a mode in a scenario. Unless it `is_preventable` there, only the
/// false fixes are tried.
fn objections_in(text: &str, mode: Mode, is_preventable: bool) -> Vec<String> {
    let Some((scenario, part)) = variant_with(text, mode) else {
        return vec!["the answer lacks it".to_owned()];
    };
    let has_candidate_kinds = is_preventable && !mode.candidate_kinds().is_empty();
    if !has_candidate_kinds && mode.false_fixes().is_empty() {
        return Vec::new();
    }
    let Some(mut outcomes) = outcomes(&scenario, text, part, mode) else {
        return vec!["it is too rare".to_owned()];
    };
    outcomes.candidate_kinds.retain(|_| is_preventable);
    let mut all = outcomes.objections(mode, part.harm, is_real);
    if has_candidate_kinds {
        if outcomes.candidate_kinds.is_empty() {
            all.push("no candidate applies".to_owned());
        }

        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        let report = CheckedRun::of(&scenario, 0, &outcome);
        if let Some(lead) =
            report.answered().find(|it| (it.harm, it.mode) == (part.harm, part.mode))
        {
            let file = File::new(&scenario, 0, text);
            let goal = goal::without(part.harm);
            let (_, fix) = examine(&file, &report, lead, goal, Changes::All, Budget::RUN.into());
            let may_remain = part.harm.is_time() || EASED.contains(&mode);
            if !fix.is_some_and(|(it, _)| it.kind != FixKind::Closest || may_remain) {
                all.push("no chain of candidates ends without the harm".to_owned());
            }
        }
    }
    all
}

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn the_scenario_of_each_mode_agrees_with_the_catalogue() {
    let mut all = Vec::new();
    // The suite `defects` is about bugs.
    for &mode in Mode::ALL.iter().filter(|it| **it != Mode::Bug) {
        let shipped = mode.scenario().map(|name| text_of(SHIPPED, name).expect(name));
        let preventable = text_of(PREVENTABLE, mode.name());
        let mut found = Vec::new();
        found.extend(shipped.iter().flat_map(|it| objections_in(it, mode, preventable.is_none())));
        found.extend(preventable.iter().flat_map(|it| objections_in(it, mode, true)));
        let has_claims = mode.candidate_kinds().len() + mode.false_fixes().len() > 0;
        if has_claims && shipped.or(preventable).is_none() {
            found.push("no scenario tests its claims".to_owned());
        }
        all.extend(found.iter().map(|it| format!("{}: {it}", mode.name())));
    }
    assert!(all.is_empty(), "{}", all.join("\n"));
}

/// Leaves out every fault without which a run still has some harm.
fn shrunk(mut scenario: Scenario, part: Part) -> Scenario {
    for index in (0..scenario.variants[0].faults.len()).rev() {
        let fired = run_one(&scenario, 0, scenario.seed, RunOptions::default()).faults;
        let mut smaller = scenario.clone();
        smaller.variants[0].faults = without(&scenario.variants[0].faults, &[index], &fired);
        let Some(smaller) = reparsed(&smaller) else { continue };
        if part.amount(&checked(&smaller, smaller.seed)) > 0 {
            scenario = smaller;
        }
    }
    scenario
}

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn generated_and_shrunk_runs_agree_with_the_catalogue() {
    /// Each mode is tried on at most this many runs.
    const RUNS: usize = 3;
    let mut tried = BTreeMap::new();
    let mut tested = BTreeSet::new();
    let mut all = Vec::new();
    for seed in 1..=400 {
        let scenario = campaign::scenario(Profile::All, Defects::NONE, seed);
        let report = CheckedRun::with_modes(
            &scenario,
            0,
            &run_one(&scenario, 0, seed, RunOptions::default()),
        );
        // The fuzzer's faults overlap, so a wait seldom has one mode alone. A failed send has that
        // of its wait, and the fuzzer's defects have their own tests.
        let is_tested = |it: &&Occurrence| {
            !it.harm.is_time()
                && !matches!(
                    it.harm,
                    Harm::Failed | Harm::Aborted | Harm::Unprocessed | Harm::Rule(..)
                )
        };
        for it in report.answered().filter(is_tested) {
            let Some(mode) = it.mode.filter(|mode| tried.get(mode) < Some(&RUNS)) else {
                continue;
            };
            *tried.entry(mode).or_default() += 1;
            let part = Part { harm: it.harm, mode: it.mode };
            let scenario = shrunk(scenario.clone(), part);
            let text = render(&scenario, &[]);
            let Some(mut outcomes) = outcomes(&scenario, &text, part, mode) else {
                continue;
            };

            if EASED.contains(&mode) {
                outcomes.candidate_kinds.clear();
            }

            if outcomes.candidate_kinds.len() + outcomes.false_fixes.len() > 0 {
                tested.insert(mode);
            }
            // The remaining faults meet a changed run at other moments, so only a new loss counts.
            let found = outcomes.objections(mode, part.harm, |harm| harm == Harm::Lost);
            let name = mode.name();
            all.extend(found.iter().map(|it| format!("{name} in seed {seed}: {it}\n{text}")));
        }
    }
    assert!(all.is_empty() && tested.len() >= 15, "{tested:?}\n{}", all.join("\n"));
}
