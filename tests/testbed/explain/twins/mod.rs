//! Other ways to write the same incident get the same answer.
//!
//! Each shipped scenario is rewritten mechanically. No such twin may show a bug that its original
//! does not. If the first harm of the original stays, its failure mode must stay. And two
//! metrics that measure the same wait must get the same mode.

mod rewrites;

use std::collections::BTreeMap;
use std::convert::Infallible;

use faultline_checker::{RunOutcome, examine};
use faultline_run_report::{CheckedRun, Harm, Metric, Mode};
use faultline_runner::pool::in_order;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, find_files, load};
use faultline_testkit::spread_sample;
use faultline_trial::{reparsed, single};

use self::rewrites::REWRITES;
use crate::explain::timelines::asked;

/// The twins that differ for a known reason: the scenario, the rewrite, and that reason.
const DIFFERENT: &[(&str, &str, &str)] = &[
    ("flush-without-fsync", "unrelated", RETURN_RACES_FENCING),
    ("power-loss-everywhere", "unrelated", RETURN_RACES_FENCING),
    ("exactly-once-with-crashes", "three-controllers", ANOTHER_OUTAGE_IS_LONGEST),
    ("exactly-once-with-crashes", "standby", ANOTHER_OUTAGE_IS_LONGEST),
    (
        "old-records-survive",
        "unrelated",
        "the brokers are fenced in another order, so another one leads",
    ),
    (
        "restless-quorum",
        "unrelated",
        "the outage is shorter, and its unexplained part is the larger one",
    ),
    (
        "late-copy-at-same-offset",
        "unrelated",
        "the run ends before the session of the dead member does",
    ),
    (
        "power-loss-resets-group",
        "stall",
        "the producer waits for the record's partition, while the consumer waits for its commit",
    ),
];

const RETURN_RACES_FENCING: &str = "the brokers return around the end of their sessions, so the \
 partition is offline in one run only";

const ANOTHER_OUTAGE_IS_LONGEST: &str = "twelve crashes race with the sessions of their brokers, \
 and only here does one leave a partition without a leader for longer than the first outage";

/// One variant of a scenario, and its run.
struct Played {
    scenario: Scenario,
    outcome: RunOutcome,
    run: CheckedRun,
}

impl Played {
    fn of(scenario: Scenario) -> Played {
        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        let run = CheckedRun::of(&scenario, 0, &outcome);
        Played { scenario, outcome, run }
    }

    /// The first variant that has some harm, or else the last one.
    fn original(file: &Scenario) -> Played {
        let mut played = None;
        for index in 0..file.variants.len() {
            let mut scenario = single(file, index).unwrap();
            scenario.variants[0].is_calm = false;

            let has_harm = !played.insert(Played::of(scenario)).run.modes.is_empty();
            if has_harm {
                break;
            }
        }
        played.expect("a scenario has a variant")
    }

    /// The mode that the answer gives for a harm. The outer `None` means that there is no such
    /// harm.
    fn mode_of(&self, harm: Harm) -> Option<Option<Mode>> {
        self.run.modes.iter().find(|found| found.harm == harm).map(|found| found.mode)
    }

    /// Says how a twin differs from this original, if it does.
    fn difference_of(&self, twin: &Played) -> Option<String> {
        if let (None, Some(bug)) = (examine(&self.outcome), examine(&twin.outcome)) {
            return Some(format!("shows {}", bug.signature));
        }

        let first = self.run.modes.first()?;
        let mode = twin.mode_of(first.harm)?;
        if mode == first.mode {
            return None;
        }
        Some(format!("has {mode:?} for {:?}, and not {:?}", first.harm, first.mode))
    }
}

/// Asks each metric of a wait about one run, and compares those whose witnesses are the same wait.
/// A stall is a group's wait, and not a record's, so its comparisons have their own name.
fn twins_by_metric(original: &Played) -> BTreeMap<&'static str, Option<String>> {
    use Metric::*;

    let mut told = Vec::new();
    for metric in [Stall, ProcessingDelay, Lag, ReadDelay, WriteOutage, Latency] {
        let run = asked(&original.scenario, &original.outcome, metric);
        let asked_harm = run.question.and_then(|question| question.harm);
        if let Some(first) = run.first_occurrence().filter(|first| Some(first.harm) == asked_harm)
            && let Some(explanation) = &first.explanation
            && let Some(period) = explanation.period
        {
            told.push((metric, explanation.partition.clone(), period, explanation.mode));
        }
    }

    let mut twins = BTreeMap::new();
    for (nth, (metric, partition, period, mode)) in told.iter().enumerate() {
        for (other, other_partition, other_period, other_mode) in &told[..nth] {
            let shared = period.within(*other_period).map(|it| it.length()).unwrap_or_default();
            let longer = period.length().max(other_period.length());
            if partition != other_partition || longer.as_secs() < 1 || shared * 20 < longer * 19 {
                continue;
            }

            let has_stall = [metric, other].iter().any(|it| **it == Stall);
            let difference = twins.entry(if has_stall { "stall" } else { "metric" }).or_default();
            if mode != other_mode {
                *difference =
                    Some(format!("{metric:?} has {mode:?}, and {other:?} {other_mode:?}"));
            }
        }
    }
    twins
}

/// Returns each rewrite that applies, with the difference of its twin.
fn twins_of(file: &Scenario) -> Vec<(&'static str, Option<String>)> {
    // A mirror has two clusters, and a rewrite would have to choose one.
    if file.variants[0].mirror.is_some() {
        return Vec::new();
    }

    let original = Played::original(file);
    let mut twins = Vec::from_iter(twins_by_metric(&original));
    for (name, rewrite) in REWRITES {
        let rewritten = rewrite(original.scenario.clone(), &original.outcome);
        if let Some(twin) = rewritten.as_ref().and_then(reparsed) {
            twins.push((name, original.difference_of(&Played::of(twin))));
        }
    }
    twins
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_twin_has_the_mode_of_its_original_and_no_further_bug() {
    let files = spread_sample(20, find_files(&["scenarios".into()]).unwrap());
    let scenarios = Vec::from_iter(files.iter().map(|file| load(file).unwrap()));

    let mut applied = Vec::new();
    let mut surprises = Vec::new();
    let compare = |file: Scenario| (twins_of(&file), file.name);
    let take = |(twins, name): (Vec<(&'static str, Option<String>)>, String)| {
        for (rewrite, difference) in twins {
            applied.push(rewrite);
            let is_listed = DIFFERENT.iter().any(|row| (row.0, row.1) == (&name, rewrite));
            match difference {
                Some(how) if !is_listed => surprises.push(format!("{name} {rewrite}: {how}")),
                None if is_listed => surprises.push(format!("{name} {rewrite}: no longer differs")),
                Some(_) | None => {}
            }
        }
        Ok::<(), Infallible>(())
    };
    in_order(scenarios, 2, compare, |_| false, take).unwrap();

    println!("{} twins of {} scenarios", applied.len(), files.len());
    assert!(applied.len() >= 3 * files.len(), "most rewrites should apply");
    for rewrite in REWRITES.map(|(name, _)| name).into_iter().chain(["metric", "stall"]) {
        assert!(applied.contains(&rewrite), "{rewrite} applies to no scenario");
    }
    assert!(surprises.is_empty(), "{}", surprises.join("\n"));
}
