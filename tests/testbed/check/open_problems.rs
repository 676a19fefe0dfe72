//! Each file in `open-alarms` and `open-answers` still shows its problem.
//!
//! These tests assert behaviour that is known to be wrong. When one fails, the problem is solved or
//! a change of timing has taken the case away, and the file must move.

use std::path::Path;

use faultline_checker::{RunOutcome, examine};
use faultline_run_report::{CheckedRun, Expectations, Language, answer};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, find_files, load};

/// What keeps a file open.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Problem {
    /// The checker reports this rule as broken.
    #[allow(dead_code, reason = "no alarm may be open")]
    Alarm(&'static str),
    /// The reporter's complaint does not occur, so its expectation is met.
    NoHarm,
    /// The expectation fails, and the answer has no failure mode for it.
    NoMechanism,
}

// FIXME: Each of these is a false alarm, a defect that the checker cannot name, or a missing
// answer.
const OPEN: &[(&str, Problem)] = &[
    ("open-answers/first-after-bounce", Problem::NoHarm),
    ("open-answers/last-batch-first", Problem::NoHarm),
    ("open-answers/leader-failure-order", Problem::NoHarm),
    ("open-answers/new-records-never-arrive", Problem::NoHarm),
    ("open-answers/not-ready-after-scale-down", Problem::NoMechanism),
];

impl Problem {
    fn is_shown(self, scenario: &Scenario, outcome: &RunOutcome) -> bool {
        let run = || CheckedRun::of(scenario, 0, outcome);
        match self {
            Problem::Alarm(rule) => {
                examine(outcome).is_some_and(|failure| failure.signature.rule.to_string() == rule)
            }
            Problem::NoHarm => run().conclusion.result_of_expectations() == Expectations::Met,
            Problem::NoMechanism => {
                let run = run();
                run.conclusion.result_of_expectations() == Expectations::Failed
                    && answer(&run, Language::English).mode.is_none()
            }
        }
    }
}

#[test]
fn each_open_file_still_shows_its_problem() {
    let fixtures = Path::new("tests/fixtures");
    let mut folders = Vec::from(["open-alarms", "open-answers"].map(|it| fixtures.join(it)));
    folders.retain(|folder| folder.exists());
    let listed = Vec::from_iter(OPEN.iter().map(|(name, _)| fixtures.join(format!("{name}.toml"))));
    assert_eq!(find_files(&folders).unwrap(), listed, "each file needs a row in OPEN");

    let mut gone = Vec::new();
    for (file, (_, problem)) in listed.iter().zip(OPEN) {
        let scenario = load(file).unwrap();
        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        if !problem.is_shown(&scenario, &outcome) {
            gone.push(format!("{} no longer shows {problem:?}", file.display()));
        }
    }

    assert!(
        gone.is_empty(),
        "{}\nIf that is solved, move the file to no-bugs or answers. Otherwise find a seed that \
         shows it again.",
        gone.join("\n")
    );
}
