//! The story of a harm must end at the cause that was planted.
//!
//! Two more runs establish the truth of each case. The harm must disappear without the planted
//! fault, and must stay without the harmless ones. `FAULTLINE_CASES` sets the number of cases, and
//! `FAULTLINE_FIRST_CASE` the first seed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use faultline_experiment::{Budget, investigate};
use faultline_explain::Explanation;
use faultline_report::{Causes, Factor, Harm, RunReport};
use faultline_runner::run::run_one;
use faultline_statement::words::Language;
use faultline_testkit::{is_long, sweep};
use itertools::Itertools as _;

use super::cases::{Case, Part};
use super::in_parallel;

/// No case is known in which one of these kinds of faults is the only cause of harm.
const NEVER_PLANTED: [&str; 10] = [
    "add-controller",
    "cancel-reassignment",
    "create-topic",
    "drop-cache",
    "heal",
    "move-replica",
    "read-short",
    "remove-controller",
    "resume",
    "upgrade",
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Grade {
    Right,
    NotKnown,
    Wrong,
}

/// The story of one harm in one case.
struct Answer {
    harm: Harm,
    cause: String,
    grade: Grade,
}

fn harms() -> impl Iterator<Item = Harm> {
    // An application aborts on purpose, so that has no story. No planted fault lasts forever.
    Harm::ALL
        .into_iter()
        .filter(|harm| !matches!(harm, Harm::Aborted | Harm::UnreadableRecords))
        .chain([Harm::Deleted, Harm::MirrorMissing, Harm::MirrorDuplicated])
}

fn grade(case: &Case, story: Option<&Explanation>) -> Grade {
    let Some(story) = story else { return Grade::NotKnown };
    let blames_another =
        case.numbers(Part::Harmless).iter().any(|fault| story.root.contains(fault));
    let has_planted = case.numbers(Part::Planted).iter().all(|fault| story.root.contains(fault));
    let names = |setting| {
        story.statements.iter().any(|it| Language::English.sentence(it).contains(setting))
    };
    match story.is_known {
        _ if blames_another || !story.rejected.is_empty() => Grade::Wrong,
        true if has_planted && case.setting().is_none_or(names) => Grade::Right,
        true => Grade::Wrong,
        false => Grade::NotKnown,
    }
}

/// Whether the experiments have found causes, and the story names a fault that is not among them.
fn contradicts_experiment(report: &RunReport, harm: Harm, story: &Explanation) -> bool {
    report.experiments.iter().filter(|experiment| experiment.damage == harm).any(|experiment| {
        let Causes::Sets(sets) = &experiment.causes else { return false };
        let fits = |set: &Vec<Factor>| {
            set.is_empty() == story.root.is_empty()
                && story.root.iter().all(|it| set.contains(&Factor::Fault(*it)))
        };
        story.is_known && !sets.iter().any(fits)
    })
}

/// Grades the story of each harm that the planted cause has done, and saves the case unless that
/// story is right.
fn answers(seed: u64, folder: &Path) -> Vec<Answer> {
    let case = Case::of(seed);
    let scenario = case.scenario(None);
    let mut report = RunReport::of(&scenario, 0, &run_one(&scenario, 0, seed));
    if harms().all(|harm| report.amount(harm) == 0) {
        return Vec::new();
    }
    let without = |part| {
        let scenario = case.scenario(Some(part));
        RunReport::figures(&scenario, 0, &run_one(&scenario, 0, seed))
    };
    let alone = without(Part::Harmless);
    let control = (!case.numbers(Part::Planted).is_empty()).then(|| without(Part::Planted));
    if is_long() && seed.is_multiple_of(53) {
        investigate(&scenario, 0, &case.text(None), &mut report, Budget::RUN);
    }
    // A fault that doubles the harm is not harmless.
    let is_planted = |&harm: &Harm| {
        (1..2 * alone.amount(harm)).contains(&report.amount(harm))
            && control.as_ref().is_none_or(|control| control.amount(harm) == 0)
    };
    let answer = |harm: Harm| {
        let story = report
            .accounts
            .iter()
            .map(|account| &account.told)
            .find(|story| report.is_told_by(harm, story));
        // A report need not tell what it does not list as harm, such as the deletions that
        // retention is there for.
        if story.is_none() && report.harms.iter().all(|listed| listed.kind != harm) {
            return None;
        }
        let is_contradicted =
            story.is_some_and(|story| contradicts_experiment(&report, harm, story));
        let grade = if is_contradicted { Grade::Wrong } else { grade(&case, story) };
        if grade != Grade::Right {
            let told = match story {
                None => "is missing".to_owned(),
                Some(story) if !story.rejected.is_empty() => {
                    format!("wrongly has {:?}", story.rejected)
                }
                Some(story) if is_contradicted => {
                    format!("ends at {:?}, unlike the experiment", story.root)
                }
                Some(story) => format!("ends at {:?}", story.root),
            };
            let text = case.text(None).replacen('\n', &format!(" The story {told}.\n"), 1);
            fs::write(folder.join(format!("{grade:?}-{harm}-{seed}.toml").to_lowercase()), text)
                .unwrap();
        }
        Some(Answer { harm, cause: case.cause.clone(), grade })
    };
    harms().filter(is_planted).filter_map(answer).collect()
}

/// Prints the numbers of the three grades for each name, and returns them.
fn table<'a>(
    title: &str,
    all: &'a [Answer],
    name: fn(&Answer) -> &str,
) -> BTreeMap<&'a str, [usize; 3]> {
    let mut rows: BTreeMap<&str, [usize; 3]> = BTreeMap::new();
    for answer in all {
        rows.entry(name(answer)).or_default()[answer.grade as usize] += 1;
    }
    println!("\n{title:20} right  not known  wrong");
    for (name, [right, not_known, wrong]) in &rows {
        println!("{name:20} {right:5} {not_known:10} {wrong:6}");
    }
    rows
}

fn kinds_to_plant() -> BTreeSet<String> {
    let schema = faultline_scenario::schema();
    let all =
        schema.pointer("/properties/fault/items/properties/do/enum").unwrap().as_array().unwrap();
    let kinds =
        all.iter().filter_map(|kind| kind.as_str()).filter(|kind| !NEVER_PLANTED.contains(kind));
    kinds.chain(["no fault"]).map(str::to_owned).collect()
}

#[test]
fn every_kind_of_fault_is_planted_in_a_valid_scenario() {
    let cases = (1..=sweep(100, 2_000)).map(Case::of).inspect(|case| _ = case.scenario(None));
    assert_eq!(BTreeSet::from_iter(cases.map(|case| case.cause)), kinds_to_plant());
}

#[test]
#[ignore = "a sweep, which `cargo xtask test sweeps` runs"]
fn a_story_ends_at_the_planted_cause() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<usize>().unwrap());
    let wanted = number("FAULTLINE_CASES").unwrap_or(if is_long() { 5_000 } else { 400 });
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("planted");
    _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).unwrap();
    let (mut seeds, mut all) = (number("FAULTLINE_FIRST_CASE").unwrap_or(1) as u64.., Vec::new());
    while all.len() < wanted {
        all.extend(
            in_parallel(seeds.by_ref().take(50), |seed| answers(seed, &folder))
                .into_iter()
                .flatten(),
        );
    }
    let (by_cause, by_harm) =
        (table("cause", &all, |it| &it.cause), table("harm", &all, |it| it.harm.name()));
    let [right, _, wrong] = table(&format!("seeds below {}", seeds.start), &all, |_| "all")["all"];
    assert!(
        wrong == 0 && right * 100 >= all.len() * 95,
        "the cases that are not right are in {}",
        folder.display()
    );
    if wanted >= 5_000 {
        assert_eq!(by_harm.len(), harms().count(), "a kind of harm was never done");
        let idle = kinds_to_plant()
            .into_iter()
            .filter(|kind| !by_cause.contains_key(kind.as_str()))
            .join(", ");
        assert_eq!(idle, "", "these faults never did harm");
    }
}
