//! What the reports say about consumers and metrics, on small simulated runs.

use faultline_checker::RunOutcome;
use faultline_explanation::Harm;
use faultline_protocol::observe::{GroupEvent, Observation};
use faultline_runner::run::{RunOptions, run_one};
use faultline_trace::TraceKind;

use crate::CheckedRun;
use crate::headline::{all_clear, headline};

const ORDERS: &str = r#"{ name = "orders", replication-factor = 3 }"#;
const EARLIEST: &str = r#"config = { "auto.offset.reset" = "earliest" }"#;
const POISON: &str =
    "fault = [{ at = '0s', do = 'processing-fails', target = 'client(consumer-1)', record = 20 }]";

/// Runs a producer of 40 records in 20 s, and the members of group `app`. `rest` has further keys
/// of the scenario.
fn run(topic: &str, members: &[&str], rest: &str) -> (CheckedRun, RunOutcome) {
    let mut workloads =
        r#"{ kind = "produce", topic = "orders", records = 40, rate = 2, acks = "all" }"#
            .to_owned();
    for member in members {
        let earliest =
            if member.contains("config") { String::new() } else { format!(", {EARLIEST}") };
        let cold = if member.contains("start =") { "" } else { r#"start = "0s", "# };
        workloads += &format!(
            r#", {{ kind = "consume", topic = "orders", group = "app", {cold}{member}{earliest} }}"#
        );
    }
    let text = format!("# A test.\ntopic = [{topic}]\nworkload = [{workloads}]\n{rest}");
    let scenario =
        faultline_scenario::parse("test", "", &text).unwrap_or_else(|error| panic!("{error:?}"));
    let outcome = run_one(&scenario, 0, 1, RunOptions::default());
    (CheckedRun::of(&scenario, 0, &outcome), outcome)
}

fn metrics<const N: usize>(report: &CheckedRun, metrics: [&str; N]) -> [u64; N] {
    metrics.map(|metric| report.metric(metric))
}

#[test]
fn a_group_that_keeps_up_is_clear() {
    let (report, _) = run(ORDERS, &[r#"commit = "after""#], "");
    assert_eq!(metrics(&report, ["processed", "unprocessed", "reordered"]), [40, 0, 0]);
    // Two records arrive each second of the first rebalance.
    assert!((6..=8).contains(&report.metric("lag")), "{:?}", report.metrics.consumers);
    assert_eq!(headline(&report), "nothing lost");
    assert!(all_clear(&report).contains("Every group processed"));
    assert!(!all_clear(&run(ORDERS, &[], "").0).contains("group"));
}

#[test]
fn records_after_the_last_member_are_unprocessed() {
    let (report, _) = run(ORDERS, &[r#"commit = "after", end = "stop", end-at = "9800ms""#], "");
    assert_eq!(metrics(&report, ["processed", "skipped", "unprocessed", "lag"]), [20, 0, 20, 20]);
    assert_eq!(headline(&report), "20 records never processed");
    assert_eq!(
        report.metrics.get_in(crate::View::topic("orders"), crate::Metric::Unprocessed),
        Some(20)
    );
}

#[test]
fn records_that_latest_passes_over_are_skipped_even_without_a_commit() {
    let (early, _) = run(ORDERS, &[r#"commit = "after", start = "6800ms", config = {}"#], "");
    assert_eq!(metrics(&early, ["processed", "skipped", "unprocessed"]), [20, 20, 0]);
    let (late, _) = run(ORDERS, &[r#"commit = "after", start = "30s", config = {}"#], "");
    assert_eq!(metrics(&late, ["processed", "skipped", "unprocessed", "lag"]), [0, 40, 0, 0]);
}

#[test]
fn deleted_records_are_not_unprocessed() {
    let deletion = r#"fault = [{ at = "25s", do = "delete-records", target = "orders-0", before-offset = 30 }]"#;
    let (report, _) =
        run(ORDERS, &[r#"commit = "after", end = "stop", end-at = "9800ms""#], deletion);
    assert_eq!(metrics(&report, ["processed", "deleted", "unprocessed"]), [20, 30, 10]);
}

#[test]
fn the_wait_before_a_group_starts_is_a_delay_and_is_not_late() {
    let (report, _) = run(ORDERS, &[r#"start = "60s""#], "");
    assert!(
        report.metric("processing-delay") > 60_000 && report.metrics.consumers.latest().is_none(),
        "{:?}",
        report.metrics.consumers
    );
}

#[test]
fn a_run_waits_for_a_slow_group_or_says_that_it_did_not() {
    let slow = r#"processing = "8s", config = { "auto.offset.reset" = "earliest", "max.poll.records" = 38 }"#;
    let (waited, _) = run(ORDERS, &[slow], "");
    assert_eq!(headline(&waited), "group app up to 304 s behind, nothing lost");
    let (late, _) = run(ORDERS, &[r#"processing = "5s""#], r#"duration = "25s""#);
    assert_eq!(metrics(&late, ["processed", "unprocessed"]), [40, 0]);
    let (cut, _) = run(ORDERS, &[r#"processing = "200s", start = "22s""#], r#"duration = "25s""#);
    assert!(
        headline(&cut).ends_with("records not yet processed when the run ended"),
        "{}",
        headline(&cut)
    );
    let (stuck, _) = run(
        ORDERS,
        &[r#"commit = "after", on-error = "crash""#],
        &format!("duration = '25s'\n{POISON}"),
    );
    assert_eq!(headline(&stuck), "20 records never processed");
}

#[test]
fn the_coordinator_says_who_caused_each_rebalance_in_both_protocols() {
    for protocol in ["classic", "consumer"] {
        let member =
            |keys: &str| format!(r#"{keys}, config = {{ "group.protocol" = "{protocol}" }}"#);
        let leaves = member(r#"start = "10s", end = "stop", end-at = "20s""#);
        let dies = member(r#"start = "30s", end = "crash", end-at = "40s""#);
        let (_, outcome) =
            run(ORDERS, &[&member(r#"start = "0s""#), &leaves, &dies], r#"duration = "100s""#);
        let reasons = outcome.trace.iter().filter_map(|event| match &event.what {
            TraceKind::Observed(Observation::Group(
                _,
                GroupEvent::Rebalance { client, reason },
            )) => Some(reason.text(client)),
            _ => None,
        });
        let expired = "consumer-3 sent no heartbeat within its session timeout";
        let expected = [
            "consumer-1 joined",
            "consumer-2 joined",
            "consumer-2 left",
            "consumer-3 joined",
            expired,
        ];
        assert_eq!(reasons.collect::<Vec<_>>(), expected, "{protocol}");
    }
}

/// Checks that the account of this kind has these statements. Each is given by some values of its
/// fields.
#[track_caller]
fn tells((report, _): (CheckedRun, RunOutcome), kind: Harm, statements: &[&str]) {
    let explanations = Vec::from_iter(
        report
            .modes
            .iter()
            .filter_map(|it| it.explanation.as_ref())
            .chain(report.all_explanations())
            .filter(|it| it.is(kind)),
    );
    for wanted in statements {
        let is_it = |statement| {
            let fields = serde_json::json!(statement);
            let values = Vec::from_iter(
                fields.as_object().unwrap().values().map(|it| it.to_string().replace('"', "")),
            );
            wanted.split(' ').all(|value| values.iter().any(|it| it == value))
        };
        assert!(
            explanations.iter().flat_map(|it| &it.statements).any(is_it),
            "{wanted}: {explanations:#?}"
        );
    }
}

#[test]
fn the_account_of_unprocessed_records_names_what_stopped_the_group() {
    let of = |member: &str| run(ORDERS, &[member], r#"duration = "40s""#);
    tells(
        of(r#"end = "stop", end-at = "9s""#),
        Harm::Unprocessed,
        &["cause member-ended consumer-1"],
    );
    tells(
        of(r#"commit = "after", start = "30s", config = {}"#),
        Harm::Skipped,
        &["cause placed latest"],
    );
    let member = r#"commit = "after", on-error = "crash""#;
    let poison = run(ORDERS, &[member], &format!("duration = '40s'\n{POISON}"));
    tells(poison, Harm::Unprocessed, &["cause processing-failed 20"]);
    let alone = run(
        r#"{ name = "orders", replication-factor = 1 }"#,
        &[r#"start = "0s""#],
        "cluster = { brokers = 1 }",
    );
    tells(
        alone,
        Harm::Unprocessed,
        &["waited coordinator", "topic-rejected 3 1", "offsets.topic.replication.factor=3"],
    );
}

/// Lets the processing of group `app` fail from 5 s to 9 s, in which 8 records arrive.
const OUTAGE: &str =
    r#"fault = [{ at = "4900ms", do = "processing-fails", target = "group(app)", for = "4s" }]"#;

#[test]
fn each_reaction_to_an_outage_has_its_own_count() {
    for (keys, expected) in [
        (r#"on-error = "crash""#, [40, 0, 0]),
        (r#"on-error = "retry""#, [40, 0, 0]),
        (r#"on-error = "retry", attempts = 2, backoff = "3s""#, [39, 1, 0]),
        (r#"on-error = "retry", attempts = 2, backoff = "3s", dead-letters = "dead""#, [39, 0, 1]),
        (r#"on-error = "skip""#, [32, 8, 0]),
        (r#"on-error = "retry-topic", backoff = "30s""#, [40, 0, 0]),
        (r#"on-error = "retry-topic", attempts = 2, backoff = "2s""#, [36, 4, 0]),
        (r#"on-error = "dead-letter", dead-letters = "dead""#, [32, 0, 8]),
    ] {
        let (report, _) = run(ORDERS, &[&format!(r#"commit = "after", {keys}"#)], OUTAGE);
        assert_eq!(metrics(&report, ["processed", "skipped", "dead-lettered"]), expected, "{keys}");
        assert_eq!(
            (report.metrics.counts.unprocessed, report.checks.check_results.len()),
            (0, 0),
            "{keys}"
        );
    }
}

#[test]
fn a_retry_topic_survives_a_crash_and_needs_a_member() {
    let member = r#"commit = "after", on-error = "retry-topic", backoff = "30s", end = "crash", end-at = "25s""#;
    let (report, _) = run(ORDERS, &[member], OUTAGE);
    assert_eq!(metrics(&report, ["processed", "skipped", "unprocessed"]), [32, 0, 8]);
    let restarted = run(ORDERS, &[&format!(r#"{member}, back-after = "1s""#)], OUTAGE);
    assert_eq!(metrics(&restarted.0, ["processed", "skipped", "unprocessed"]), [40, 0, 0]);
    tells(restarted, Harm::ProcessingDelay, &["cause processing-failed retry-topic"]);
}

#[test]
fn a_crash_skips_queued_records_only_if_they_were_committed() {
    let skipped = |commit: &str| {
        let member =
            r#"queue = 100, processing = "1s", end = "crash", end-at = "15s", back-after = "1s""#;
        let (report, _) = run(ORDERS, &[&format!(r#"{member}, commit = "{commit}""#)], "");
        assert_eq!(report.metric("processed") + report.metric("skipped"), 40, "{commit}");
        report.metric("skipped") > 0
    };
    assert_eq!(["automatic", "before", "after"].map(skipped), [true, true, false]);
}

#[test]
fn a_full_queue_keeps_a_slow_member_in_its_group() {
    let config = r#"config = { "auto.offset.reset" = "earliest", "max.poll.interval.ms" = 5000 }"#;
    let rebalances = |queue: &str| {
        let (report, _) = run(
            ORDERS,
            &[&format!(r#"{queue}processing = "6s", {config}"#)],
            r#"duration = "60s""#,
        );
        report.metric("rebalances")
    };
    assert!(rebalances("queue = 2, ") == 1 && rebalances("") > 1);
}

#[test]
fn a_job_makes_a_last_checkpoint_when_it_stops_but_not_when_it_crashes() {
    let job = r#"commit = "checkpoint", checkpoint-interval = "6s", end-at = "9900ms", back-after = "1s""#;
    let repeated =
        |end: &str| run(ORDERS, &[&format!(r#"{job}, end = "{end}""#)], "").0.metric("reprocessed");
    assert_eq!(["stop", "crash"].map(repeated), [0, 8]);
}

#[test]
fn a_resend_of_records_that_were_never_written_repeats_none() {
    let text = include_str!("../../../scenarios/applications/send-result-ignored.toml")
        .replace("\"ignore\"", "\"resend\"");
    let scenario = faultline_scenario::parse("test", "", &text).expect("it is valid");
    let report = CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));
    assert_eq!(metrics(&report, ["acked", "lost", "failed", "duplicated"]), [600, 0, 0, 0]);
    assert!(
        report.explanations.iter().all(|it| !it.is(Harm::Duplicated) && !it.is(Harm::Reprocessed))
    );
}

#[test]
fn the_account_of_a_late_record_names_what_it_waited_for() {
    let of = |members: &[&str]| run(ORDERS, members, "");
    tells(of(&[r#"processing = "2s""#]), Harm::ProcessingDelay, &["waited consumer-1 processing"]);
    tells(
        of(&[r#"pause-at = "5s", pause-for = "30s""#]),
        Harm::ProcessingDelay,
        &["waited consumer-1 resume orders-0"],
    );
    let dead = of(&[r#"end = "crash", end-at = "8s", back-after = "1s""#]);
    tells(dead, Harm::ProcessingDelay, &["rebalanced session-expired", "session.timeout.ms=45000"]);
    // A member that closes its consumer leaves at once, so the group waits for a rebalance and not
    // for a session.
    let slow = r#"cluster = { config = { "group.initial.rebalance.delay.ms" = 9000 } }"#;
    let closed = run(ORDERS, &[r#"end = "stop", end-at = "12s", back-after = "14s""#], slow);
    tells(
        closed,
        Harm::ProcessingDelay,
        &["waited restart", "waited rebalance", "member-ended consumer-1 true"],
    );
    let crash =
        r#"fault = [{ at = "5s", do = "crash", target = "leader(orders-0)", for = "30s" }]"#;
    let outage = run(r#"{ name = "orders", replication-factor = 1 }"#, &[r#"start = "0s""#], crash);
    tells(outage, Harm::ProcessingDelay, &["waited producer-1", "leaderless orders-0"]);
}
