//! The report as JUnit XML: a suite per scenario, a case per run, and one for each topic of a run
//! that has several.

use std::time::Duration;

use quick_junit::{NonSuccessKind, Report, SerializeError, TestCase, TestCaseStatus, TestSuite};

use super::columns::Column;
use super::headline::run_name;
use crate::columns::{cells, topic_cells};
use crate::headline::headline;
use crate::seeds::further_seeds;
use crate::{Answer, CheckedRun, ExpectationReport, Expectations, Language, Look, Verdict};

/// The XML of all runs. Unexpected runs are failures, runs that panicked or did not finish are
/// errors. A topic without an expectation is skipped.
pub fn junit(runs: &[CheckedRun]) -> Result<String, SerializeError> {
    junit_report(runs).to_string()
}

/// The XML of the runs that were done before Ctrl-C. One more case is an error with this
/// `message`, because many readers of JUnit never see the exit code.
pub fn junit_of_interrupted(runs: &[CheckedRun], message: &str) -> Result<String, SerializeError> {
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
    status.set_message(message);
    let mut case = TestCase::new("interrupted", status);
    case.set_classname("faultline");
    let mut suite = TestSuite::new("faultline");
    suite.add_test_case(case);

    let mut report = junit_report(runs);
    report.add_test_suite(suite);
    report.to_string()
}

/// The XML of a search over many runs, which is one test. Its answer is the text of its failure, or
/// else its output.
pub fn junit_of_search(
    name: &str,
    answer: &str,
    has_passed: bool,
) -> Result<String, SerializeError> {
    let mut case = TestCase::new(name, TestCaseStatus::success());
    case.set_classname("faultline");
    if has_passed {
        case.set_system_out(answer);
    } else {
        case.status = TestCaseStatus::non_success(NonSuccessKind::Failure);
        case.status.set_message(answer.lines().next().unwrap_or_default()).set_description(answer);
    }

    let mut report = Report::new("faultline");
    let mut suite = TestSuite::new(name);
    suite.add_test_case(case);
    report.add_test_suite(suite);
    report.to_string()
}

/// The XML of [`junit`] as a value, to which a caller can add suites.
pub fn junit_report(runs: &[CheckedRun]) -> Report {
    let mut report = Report::new("faultline");
    for scenario in runs.chunk_by(|a, b| (&a.scenario, &a.file) == (&b.scenario, &b.file)) {
        let mut cases = Vec::new();
        for run in scenario {
            cases.push(run_case(run));
            if run.metrics.topics.len() > 1 {
                cases.extend(run.metrics.topics.keys().map(|name| topic_case(run, name)));
            }
        }

        let name = unique_name(&scenario[0], runs);
        let mut suite = TestSuite::new(name);
        for mut case in cases {
            case.set_classname(name);
            suite.add_test_case(case);
        }
        report.add_test_suite(suite);
    }
    report
}

/// The name of a run's scenario, or its file if another scenario has the same name. Of cases with
/// equal names, GitLab shows only the first.
fn unique_name<'a>(run: &'a CheckedRun, all: &[CheckedRun]) -> &'a str {
    let is_namesake = |other: &CheckedRun| other.scenario == run.scenario && other.file != run.file;
    if all.iter().any(is_namesake) { &run.file } else { &run.scenario }
}

fn run_case(run: &CheckedRun) -> TestCase {
    let status = match run.conclusion.verdict {
        Verdict::AsExpected => TestCaseStatus::success(),
        Verdict::Unexpected => failed(run, NonSuccessKind::Failure),
        Verdict::Unfinished | Verdict::Panicked => failed(run, NonSuccessKind::Error),
    };

    let mut case = TestCase::new(run_name(&run.label, run.seed), status);
    case.set_time(Duration::from_millis(run.recording.wall_ms));
    let notes: String = run.notes.iter().map(|note| format!("\nnote: {note}")).collect();
    let seeds = further_seeds(std::slice::from_ref(run), Language::English);
    let seeds = String::from_iter(seeds.map(|text| format!("\nseeds: {text}")));
    case.set_system_out(format!(
        "{}\n{}{seeds}{notes}",
        headline(run),
        metrics(cells(run, Language::English), run.conclusion.result_of_expectations())
    ));
    case
}

fn topic_case(run: &CheckedRun, name: &String) -> TestCase {
    let own =
        run.conclusion.expectations.iter().filter(|expected| expected.topic.as_ref() == Some(name));
    let problems: Vec<_> = own.filter_map(ExpectationReport::problem).collect();
    let mut status = match run.conclusion.result_in_topic(name) {
        Expectations::Met => TestCaseStatus::success(),
        _ if problems.is_empty() => TestCaseStatus::skipped(),
        _ => TestCaseStatus::non_success(NonSuccessKind::Failure),
    };
    status.set_message(if problems.is_empty() {
        "no expectation about this topic was checked".to_owned()
    } else {
        problems.join("; ")
    });

    let mut case =
        TestCase::new(format!("{}, topic {name}", run_name(&run.label, run.seed)), status);
    case.set_system_out(metrics(
        topic_cells(run, name, Language::English),
        run.conclusion.result_in_topic(name),
    ));
    case
}

/// `sent: 500, lost: 33, …, expect: met`
fn metrics(cells: Vec<String>, claim: Expectations) -> String {
    let cells: String = Column::of_table()
        .zip(cells)
        .map(|(column, cell)| format!("{}: {cell}, ", column.title))
        .collect();
    format!("{cells}expect: {}", claim.text())
}

fn failed(run: &CheckedRun, kind: NonSuccessKind) -> TestCaseStatus {
    let answer = Answer::of(std::slice::from_ref(run), Language::English);

    let mut status = TestCaseStatus::non_success(kind);
    status.set_message(answer.summary());
    status.set_type(run.conclusion.verdict.text());
    status.set_description(answer.text(Look::plain(100)));
    status
}
