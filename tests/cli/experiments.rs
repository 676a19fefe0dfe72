//! Applies each printed fix through the command line, as its reader would. The goal must be met.

#[path = "../testbed/explain/twins/rewrites.rs"]
mod rewrites;

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use faultline_runner::pool::{cores, for_each, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Comparison, Scenario, find_files, load, read_text, render};
use faultline_testkit::spread_sample;
use faultline_trial::{reparsed, single};
use regex::Regex;
use serde_json::Value;

/// Runs the program in a folder, and returns what it has printed.
fn faultline(folder: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_faultline"));
    let output = command.current_dir(folder).env("LANG", "C").args(arguments).output().unwrap();
    assert!(output.status.code() < Some(2), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The value of the expectation that states a goal, if the file does not have one.
fn limit_of(goal: &str) -> Option<String> {
    if goal == "with none" {
        return Some("0".to_owned());
    }

    let limit = goal.strip_prefix("within ")?;
    let Some((number, unit)) = limit.split_once(' ') else {
        return Some(format!("'<= {}'", limit.replace(',', "")));
    };

    // Seconds are printed with one digit after the point, so the limit may be a little higher.
    let number: f64 = number.parse().unwrap();
    Some(format!("'<= {:.0}ms'", if unit == "s" { number * 1_000.0 + 50.0 } else { number }))
}

/// Applies the fix or the trade of an answer as its reader would, and checks the goal on ten seeds.
/// Returns false if the answer has neither.
fn check_printed_fix(text: &str) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::write(folder.join("case.toml"), text).unwrap();

    let answer = faultline(folder, &["run", "case.toml", "--out", "before", "--jobs", "1"]);
    let mut lines = answer.lines();
    let Some(change) = lines.find_map(|it| it.strip_prefix("Fix  ").or(it.strip_prefix("Trade  ")))
    else {
        return false;
    };

    // The table below that line names the metric and the goal.
    let header = r"worst (\S+) +seeds (that pass|where it is short|with none|within \S+( m?s)?)";
    let header = Regex::new(header).unwrap().captures(&answer).expect(&answer);
    let (metric, goal) = (&header[1], &header[2]);

    let has_options = change.starts_with("--set");
    let file = if has_options { "case.toml" } else { "before/fix.toml" };
    let mut changed = read_text(&folder.join(file)).unwrap();
    if let Some(limit) = limit_of(goal) {
        let expectations = Regex::new(r"(?ms)^\[expect\].*?(^\[|\z)").unwrap();
        changed = expectations.replace(&changed, "$1").into_owned();
        changed += &format!("\n[expect]\n'*' = {{ {metric} = {limit} }}");
    }
    std::fs::write(folder.join("changed.toml"), changed).unwrap();

    let mut arguments = vec!["run", "changed.toml"];
    if has_options {
        let words = Regex::new(r"'[^']*'|\S+").unwrap();
        arguments.extend(words.find_iter(change).map(|word| word.as_str().trim_matches('\'')));
    }
    arguments.extend("--seeds 10 --no-experiments --jobs 1 --format json --out after".split(' '));
    let report: Value = serde_json::from_str(&faultline(folder, &arguments)).unwrap();

    let runs = report["runs"].as_array().unwrap();
    assert_eq!(runs.len(), 10, "{answer}");
    for run in runs {
        let is_met = match goal {
            "that pass" => run["verdict"] == "as-expected",
            "where it is short" => {
                run["harms"].as_array().unwrap().iter().all(|it| it["kind"] != metric)
            }
            _ => run["expectations"][0]["passed"] == true,
        };
        assert!(is_met, "seed {}: {}\n{answer}\n{text}", run["seed"], run["problems"]);
    }
    true
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_fix_with_options_and_one_with_an_edit_hold_on_the_command_line() {
    assert!(check_printed_fix(include_str!("../../scenarios/acks/leader-power-loss.toml")));
    assert!(check_printed_fix(include_str!("../fixtures/answers/two-replicas-in-one-zone.toml")));
}

/// A twin of the first variant that demonstrates harm. The files take the rewrites in turn, and
/// every other twin forbids that harm instead.
fn twin_of(file: &Scenario, turn: usize) -> Option<String> {
    let demonstrates = |variant: &faultline_scenario::Variant| {
        variant.mirror.is_none() && variant.expect.iter().any(|it| it.compare == Comparison::Gt)
    };
    let original = single(file, file.variants.iter().position(demonstrates)?).unwrap();
    let outcome = run_one(&original, 0, original.seed, RunOptions::default());

    let in_turn = rewrites::REWRITES.iter().cycle().skip(turn).take(rewrites::REWRITES.len());
    let mut twins = in_turn.filter_map(|(_, rewrite)| rewrite(original.clone(), &outcome));
    let mut twin = twins.find_map(|twin| reparsed(&twin))?;
    twin.variants[0].is_calm = false;

    for expected in &mut twin.variants[0].expect {
        if expected.compare == Comparison::Gt && turn.is_multiple_of(2) {
            expected.compare = Comparison::Le;
        }
    }
    Some(render(&twin, &[]))
}

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn the_fixes_of_shipped_files_and_of_their_twins_hold() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
    let all = find_files(std::slice::from_ref(&root)).unwrap();
    let (production, others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|file| file.starts_with(root.join("production")));

    let mut texts = Vec::from_iter(production.iter().map(|file| read_text(file).unwrap()));
    for (turn, file) in spread_sample(20, others).iter().enumerate() {
        texts.push(read_text(file).unwrap());
        texts.extend(twin_of(&load(file).unwrap(), turn));
    }

    let count = texts.len();
    let waiting = Mutex::new(texts.into_iter());
    let fixes = Mutex::new(0);
    let check = |text: String| {
        let has_fix = check_printed_fix(&text);
        *lock(&fixes) += usize::from(has_fix);
    };
    for_each(cores(), || lock(&waiting).next(), check);

    println!("{} of {count} files had a fix or a trade, and each held.", lock(&fixes));
    assert!(*lock(&fixes) * 5 >= count, "too few files have a fix");
}

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn a_real_load_gets_a_fix_from_its_copy_and_a_diagram() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::write(folder.join("zone.toml"), include_str!("../fixtures/answers/zone.toml"))
        .unwrap();

    let answer = faultline(folder, &["run", "zone.toml", "--variant", "acks=all", "--out", "out"]);
    let prose = Vec::from_iter(answer.split_whitespace()).join(" ");
    assert!(prose.contains("Fix --set producer.request.timeout.ms=12000"), "{answer}");
    assert!(prose.contains("6,000 of the 120,000 records") && prose.contains("confirms it"));

    load(&folder.join("out/small-copy.toml")).unwrap();
    let diagram = read_text(&folder.join("out/sequence.svg")).unwrap();
    assert!(diagram.contains("On a small copy"));
}
