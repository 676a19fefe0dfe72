//! Incidents that once got a wrong answer. The first line of each file says what really happens.

use std::path::Path;

use faultline_report::RunReport;
use faultline_runner::run::run_one;
use faultline_statement::words::Language;

#[test]
#[ignore = "a sweep, which `cargo xtask test sweeps` runs"]
fn the_answer_names_the_true_cause() {
    let cases: [(&str, &[usize], &str); 10] = [
        ("brokers-destroyed", &[1, 2, 3], "with its replaced disk"),
        ("long-jobs", &[], "max_poll_interval_ms=300000"),
        ("member-never-joins", &[], "INCONSISTENT_GROUP_PROTOCOL"),
        ("old-timestamps", &[], "timestamp-offset=-"),
        ("never-truncated", &[2], "Only broker 1 had the record"),
        ("not-idle", &[1], "for broker 1 to respond"),
        ("not-only-the-leader", &[2], "Brokers 1 and 3 had the record"),
        ("refund-crashes-consumer", &[1], "timed out"),
        ("stray-log", &[3], "No copy was left"),
        ("written-late", &[1], "was written late"),
    ];
    super::in_parallel(cases.into_iter(), |(name, root, words)| {
        let scenario = faultline_scenario::load(Path::new(&format!(
            "tests/lab/explanations/answers/{name}.toml"
        )))
        .unwrap();
        let answer = RunReport::of(&scenario, 0, &run_one(&scenario, 0, scenario.seed))
            .answer(Language::English);
        assert_eq!(answer.root, root, "{name}");
        assert!(
            answer.harm.iter().chain(&answer.cause).any(|text| text.contains(words)),
            "{name}: {answer:?}"
        );
    });
}
