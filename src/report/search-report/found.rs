//! Writes a failure as a scenario file with a title, an explanation and expectations. Running the
//! file reproduces the failure. A generated scenario expects its failure. A user's scenario keeps
//! its expectations, so it still fails.

use std::collections::BTreeSet;
use std::path::Path;

use faultline_protocol::defect::Defects;
use faultline_run_report::{
    CheckedRun, Look, Verdict, count, explanation_lines, explanation_title, wrap,
};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Axis, Comparison, DEFECTS_AXIS, Expectation, Scenario};
use faultline_trial::reparsed;
use itertools::Itertools as _;

use faultline_fuzz::Profile;
use faultline_fuzz::shrink::Shrunk;

/// The look of a comment in the file.
const LOOK: Look = Look::plain(112);

/// A file to write.
#[derive(Clone, Debug)]
pub struct File {
    /// The file name, without a directory and ending in `.toml`.
    pub name: String,
    pub text: String,
    /// The verdict of the file as written.
    pub verdict: Verdict,
}

/// The origin of a shrunk scenario, for its explanation.
#[derive(Clone, Copy, Debug)]
pub enum Origin<'a> {
    /// The fuzzer's profile and seed.
    Fuzzer { profile: Profile, seed: u64 },
    /// A user's scenario file.
    File(&'a str),
}

/// The scenario file of a shrunk failure.
///
/// With defects, the file has one variant without them and one with them, provided that the first
/// passes.
pub fn file(shrunk: &Shrunk, origin: Origin<'_>) -> File {
    let defects = shrunk.scenario.variants[0].cluster.defects;
    let stem = stem(shrunk, defects, origin);

    if let Origin::File(file) = origin {
        // The user's title may name settings and faults that are no longer there.
        let title = format!("The expectations of {file} should hold, and no rule should break.");
        let own = &Scenario { title, ..shrunk.scenario.clone() };
        let report = CheckedRun::of(own, 0, &run_one(own, 0, own.seed, RunOptions::default()));
        let text = faultline_scenario::render(own, &explanation(shrunk, origin, &report));
        return File { name: format!("{stem}.toml"), text, verdict: report.conclusion.verdict };
    }

    let mut scenario =
        Scenario { name: stem.clone(), title: title(shrunk, defects), ..shrunk.scenario.clone() };
    let mut rules: BTreeSet<String> = shrunk.failure.broken.keys().cloned().collect();
    rules.retain(|rule| faultline_scenario::metric_info(rule).is_some());
    let mut report = expect(&mut scenario, &rules);

    // The failure may break further rules, which the file must expect too.
    if report.conclusion.verdict == Verdict::Unexpected {
        rules.extend(
            report
                .conclusion
                .unnamed_defects
                .iter()
                .map(|check_result| check_result.rule.to_string()),
        );
        report = expect(&mut scenario, &rules);
    }

    let compared = with_and_without(&scenario, defects, &rules);
    let text = faultline_scenario::render(
        compared.as_ref().unwrap_or(&scenario),
        &explanation(shrunk, origin, &report),
    );
    File { name: format!("{stem}.toml"), text, verdict: report.conclusion.verdict }
}

/// Gives the only variant its expectations, and checks it with them: the failure must occur again.
fn expect(scenario: &mut Scenario, rules: &BTreeSet<String>) -> CheckedRun {
    let some = |metric: &String| Expectation {
        metric: faultline_scenario::metric_info(metric)
            .map_or(&**metric, |known| known.name)
            .to_owned(),
        topic: None,
        group: None,
        cluster: None,
        compare: Comparison::Gt,
        value: 0,
    };
    scenario.variants[0].expect = rules.iter().map(some).collect();
    let outcome = run_one(scenario, 0, scenario.seed, RunOptions::default());
    let report = CheckedRun::of(scenario, 0, &outcome);

    let absent = |metric: &str| {
        report
            .conclusion
            .expectations
            .iter()
            .any(|checked| checked.name == metric && checked.actual == 0)
    };
    for expectation in &mut scenario.variants[0].expect {
        if absent(&expectation.metric) {
            expectation.compare = Comparison::Eq;
        }
    }
    CheckedRun::of(scenario, 0, &outcome)
}

/// The scenario with a variant without the defects, if both variants then meet their expectations.
fn with_and_without(
    scenario: &Scenario,
    defects: Defects,
    rules: &BTreeSet<String>,
) -> Option<Scenario> {
    if defects.is_empty() || rules.is_empty() {
        return None;
    }

    let mut both = scenario.clone();
    let mut without = scenario.variants[0].clone();
    without.cluster.defects = Defects::NONE;
    for expectation in &mut without.expect {
        expectation.compare = Comparison::Eq;
        expectation.value = 0;
    }

    both.variants.insert(0, without);
    for variant in &mut both.variants {
        variant.point = vec![(DEFECTS_AXIS.to_owned(), variant.cluster.defects.to_string())];
    }
    let values = both.variants.iter().map(|variant| variant.cluster.defects.to_string()).collect();
    both.matrix = vec![Axis { name: DEFECTS_AXIS.to_owned(), values }];
    let both = reparsed(&both)?;

    let is_as_expected = |variant| {
        let report = CheckedRun::of(
            &both,
            variant,
            &run_one(&both, variant, both.seed, RunOptions::default()),
        );
        report.conclusion.verdict == Verdict::AsExpected
    };
    if is_as_expected(0) && is_as_expected(1) { Some(both) } else { None }
}

fn names(defects: Defects) -> String {
    defects.iter().map(|defect| defect.name()).join(" and ")
}

fn title(shrunk: &Shrunk, defects: Defects) -> String {
    let signature = &shrunk.failure.signature;
    if defects.is_empty() {
        format!("Found by the fuzzer: {signature}.")
    } else {
        format!("Found by the fuzzer with {}: {signature}.", names(defects))
    }
}

fn stem(shrunk: &Shrunk, defects: Defects, origin: Origin<'_>) -> String {
    let signature = &shrunk.failure.signature;
    let what = match origin {
        Origin::File(file) => {
            format!(
                "{} {}",
                Path::new(file).file_stem().unwrap_or_default().display(),
                signature.rule
            )
        }
        Origin::Fuzzer { .. } if defects.is_empty() => {
            format!("{} {}", signature.rule, signature.site)
        }
        Origin::Fuzzer { .. } => format!("{} {}", names(defects), signature.rule),
    };
    short_name(&what)
}

/// Joins as many words of `what` as fit into the name of a scenario.
pub(crate) fn short_name(what: &str) -> String {
    let words: Vec<&str> =
        what.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    // A name has at most 32 characters, and a number may follow.
    let mut stems =
        (1..=words.len()).rev().map(|count| words[..count].join("-").to_ascii_lowercase());
    stems.find(|stem| stem.len() <= 30).unwrap_or_else(|| "failure".to_owned())
}

fn explanation(shrunk: &Shrunk, origin: Origin<'_>, report: &CheckedRun) -> Vec<String> {
    let Shrunk { faults_before, faults_after, failing, counted, .. } = *shrunk;
    let from = match origin {
        Origin::Fuzzer { profile, seed } => format!("seed {seed} of profile {}", profile.name()),
        Origin::File(file) => file.to_owned(),
    };
    let before = count(faults_before as u64, "fault");
    let after = count(faults_after as u64, "fault");
    let needed = shrunk.needed.iter().filter(|needed| **needed).count();

    let mut text = String::new();
    let mut say = |prose: String| wrap(&mut text, &prose, "", LOOK);
    if let Origin::File(_) = origin {
        say("This run shows otherwise.".to_owned());
    }
    say(format!(
        "Shrunk from {from}, from {before} to {after}. {failing} of {counted} seeds fail like this."
    ));
    say(match faults_after {
        0 => "It needs no fault.".to_owned(),
        _ if shrunk.is_certified() => {
            "Certificate: without any one of its faults the run passes.".to_owned()
        }
        all => format!(
            "Certificate: partial. The run passes without {needed} of its {all} faults, one at a \
             time."
        ),
    });

    let broken = Vec::from_iter(&shrunk.failure.broken);
    for same in broken.chunk_by(|(_, one), (_, next)| one == next) {
        let (_, detail) = same[0];
        say(format!("{}: {detail}", same.iter().map(|(rule, _)| rule).join(", ")));
    }

    if let Some((heading, lines)) = first_explanation(report) {
        text += &format!("\n{heading}:\n");
        for line in &lines {
            wrap(&mut text, line, "", LOOK);
        }
    }
    text.lines().map(str::to_owned).collect()
}

/// The heading and the lines of the cluster's first explanation, or else of a program's.
fn first_explanation(run: &CheckedRun) -> Option<(String, Vec<String>)> {
    let Some(explanation) = run.explanations.first() else {
        let mut programs = run.applications.iter();
        return programs.find_map(|program| {
            Some((program.name.clone(), explanation_lines(program.told.as_ref()?)))
        });
    };

    let mut heading = explanation_title(explanation);
    if !explanation.partition.is_empty() {
        heading = format!("{}, {heading}", explanation.partition);
    }
    Some((heading, explanation_lines(explanation)))
}
