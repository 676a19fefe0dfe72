//! Checks what `run`, `replay`, `shrink` and `fuzz` say about scenarios whose claim is refuted, as
//! a user writes them.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_experiment::{self as experiment, investigate};
use faultline_explanation::{Wanted, explain};
use faultline_fuzz::Profile;
use faultline_fuzz::campaign::{Campaign, Found};
use faultline_fuzz::own::UserScenario;
use faultline_fuzz::shrink::{Budget, Shrunk, shrink, unexpected};
use faultline_protocol::observe::LogStartReason;
use faultline_run_report::{CheckedRun, Harm, Language, headline, tried};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse};
use faultline_search_report::found::{self, Origin};
use faultline_statement::{Fact, Mode};
use faultline_trial::single;

const LAST_REPLICA: &str = r#"# With min.insync.replicas=2 no payment is lost (KIP-966).
cluster = { brokers = 3, config = { "min.insync.replicas" = 2 } }
topic = [{ name = "payments", replicas = [[1, 2, 3]] }]
matrix = { kafka = ["3.6"] }
workload = [{ kind = "produce", topic = "payments", records = 80, rate = 2, acks = "all" }]
fault = [
    { at = "3s", do = "isolate", target = "broker(3)", for = "35s" },
    { at = "15s", do = "isolate", target = "broker(2)", for = "23s" },
    { when = "isr(payments-0).size == 1", after = "1s", do = "power-loss", target = "leader(payments-0)", for = "5s" },
]
expect = { "*" = { lost = 0 } }
"#;

const MORE_PARTITIONS: &str = r#"# The group misses no event when partitions are added (KAFKA-12478).
duration = "40s"
topic = [{ name = "events", replication-factor = 3 }]
fault = [{ at = "6s", do = "create-partitions", target = "events", count = 2 }]
expect = { "*" = { skipped = 0 } }
[[workload]]
kind = "produce"
topic = "events"
records = 60
rate = 2
keys = 40
start = "5s"
acks = "all"
config = { "metadata.max.age.ms" = 1000 }
[[workload]]
kind = "consume"
topic = "events"
group = "indexer"
start = "0s"
commit = "after"
config = { "metadata.max.age.ms" = 30000, "auto.offset.reset" = "latest" }
"#;

fn read(text: &str) -> Scenario {
    parse("own", "own.toml", text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

fn run(text: &str) -> (Scenario, RunOutcome, CheckedRun) {
    let scenario = read(text);
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    let report = CheckedRun::of(&scenario, 0, &outcome);
    (scenario, outcome, report)
}

fn told(text: &str, wanted: &Wanted) -> Vec<Fact> {
    let (scenario, outcome, _) = run(text);
    let explanations = explain(&scenario.variants[0], &outcome, wanted).expect("the record exists");
    explanations
        .into_iter()
        .flat_map(|explanation| explanation.statements)
        .map(|statement| statement.fact)
        .collect()
}

fn first_facts(report: &CheckedRun) -> impl Iterator<Item = &Fact> {
    report.explanations[0].statements.iter().map(|statement| &statement.fact)
}

fn investigated(text: &str) -> CheckedRun {
    let (scenario, _, mut report) = run(text);
    investigate(&scenario, 0, text, &mut report, experiment::Budget::RUN);
    report
}

fn all_tried(report: &CheckedRun) -> Vec<String> {
    tried(report, Language::English)
}

fn change_of_fix(report: &CheckedRun) -> &str {
    let fix = report.fix.as_ref();
    &fix.unwrap_or_else(|| panic!("no fix: {:#?}", all_tried(report))).tried.change
}

fn shrunk(text: &str) -> Shrunk {
    let own = single(&read(text), 0).expect("it is valid");
    let failure = unexpected(&own, &run_one(&own, 0, own.seed, RunOptions::default()))
        .expect("the claim is refuted");
    shrink(&own, failure, &unexpected, Budget { runs: 50, time: Duration::MAX })
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_shrunk_file_keeps_its_release_and_the_refuting_damage_but_not_its_title() {
    let shrunk = shrunk(LAST_REPLICA);
    assert_eq!(shrunk.failure.signature.rule.to_string(), "lost");
    let text = found::file(&shrunk, Origin::File("own.toml")).text;
    assert!(
        text.contains("\nkafka = \"3.6\"")
            && !text.contains("\ndefects =")
            && !text.contains("no payment is lost"),
        "{text}"
    );
    assert_eq!(read(&text).variants[0].cluster.config.eligible_leader_replicas_version, 0);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn shrinking_does_not_slide_to_another_cause() {
    let shrunk = shrunk(MORE_PARTITIONS);
    assert_eq!((shrunk.faults_after, shrunk.is_certified()), (1, true));
}

#[test]
fn a_campaign_shrinks_only_the_faults_of_a_users_scenario() {
    let text = r#"# Every record is sent twice.
        duration = "1s"
        topic = [{ name = "orders", partitions = 2, replication-factor = 3 }]
        workload = [{ kind = "produce", topic = "orders", records = 2, acks = "1" }]
        expect = { "*" = { sent = 4 } }"#;
    let own = Some(UserScenario::new("own.toml", text));
    let campaign = Campaign { own, ..Campaign::plain(Profile::Replication, 1) };
    let drawn = campaign.scenario(1);
    let failure = unexpected(&drawn, &run_one(&drawn, 0, 1, RunOptions::default()))
        .expect("the claim is refuted");
    let shrunk = campaign.shrink(&Found::of(failure, 1), &|_| ()).scenario;
    let [before, after] = [&drawn, &shrunk]
        .map(|of| &of.variants[0])
        .map(|of| (&of.cluster, &of.topics, &of.workloads));
    assert_eq!(before, after);
}

#[test]
fn a_leader_waits_only_for_followers_that_are_in_the_isr_at_that_time() {
    let (scenario, outcome, report) = run(LAST_REPLICA);
    let explanations =
        explain(&scenario.variants[0], &outcome, &Wanted::All).expect("it has explanations");
    let waits = explanations.iter().filter(|it| it.mode == Some(Mode::WaitingForFollower));
    let broker = |fault: &usize| report.faults[fault - 1].resolved.as_str();

    // Broker 3 has left the ISR before broker 2 is cut off, at 15 s.
    let blamed = BTreeSet::from_iter(waits.map(|it| {
        let is_early = it.period.unwrap().from.since(outcome.started_at).as_secs() < 15;
        (is_early, Vec::from_iter(it.root.iter().map(broker)))
    }));
    assert_eq!(blamed, BTreeSet::from([(true, vec!["broker-3"]), (false, vec!["broker-2"])]));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_refuting_harm_leads_and_a_defect_of_the_release_is_called_known() {
    let report = investigated(LAST_REPLICA);
    assert_eq!(
        (
            faultline_run_report::explanation_title(&report.explanations[0]).as_str(),
            report.experiment.as_ref().unwrap().harm
        ),
        ("a lost record", Harm::Lost)
    );
    assert_eq!(change_of_fix(&report), "kafka=4.4");
    assert!(
        headline(&report).ends_with("(a bug, or known behaviour of Kafka 3.6)"),
        "{}",
        headline(&report)
    );
    assert!(
        faultline_run_report::explanation_lines(&report.explanations[1])
            .concat()
            .contains("known behaviour of Kafka 3.6"),
        "{:?}",
        faultline_run_report::explanation_lines(&report.explanations[1])
    );
}

#[test]
fn a_kept_record_that_a_group_skipped_is_told_as_skipped() {
    let of = |partition: &str| {
        told(MORE_PARTITIONS, &Wanted::Record { partition: partition.to_owned(), offset: 0 })
    };
    let (skipped, processed) = (of("events-1"), of("events-0"));
    let is_skip = |fact: &Fact| {
        matches!(
            fact,
            Fact::NeverProcessed { group, .. } if group.as_str() == "indexer"
        )
    };
    assert!(
        skipped.iter().any(is_skip) && skipped.iter().any(|it| matches!(it, Fact::Placed { .. })),
        "{skipped:?}"
    );
    assert!(!processed.iter().any(is_skip), "{processed:?}");
}

#[test]
fn the_series_show_a_partition_that_went_offline() {
    let partitions = run(LAST_REPLICA).2.series.unwrap().partitions.unwrap();
    assert!(partitions.offline.iter().any(|(_, count)| *count == 1), "{partitions:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_late_record_of_an_added_partition_has_its_cause_and_its_fix() {
    let report = investigated(&MORE_PARTITIONS.replace("latest", "earliest"));
    let explanation = &report.explanations[0];
    assert_eq!(
        explanation.root,
        [1],
        "{:#?}",
        faultline_run_report::explanation_lines(&report.explanations[0])
    );
    assert!(
        faultline_run_report::explanation_lines(&report.explanations[0])
            .concat()
            .contains("metadata.max.age.ms=30000")
    );
    assert_eq!(change_of_fix(&report), "consumer.metadata.max.age.ms=5000");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_fix_for_repeats_counts_its_seeds_and_promises_only_at_least_once() {
    let report = investigated(
        r#"# A member crashes between two automatic commits.
        topic = [{ name = "orders", partitions = 2, replication-factor = 3 }]
        workload = [
            { kind = "produce", topic = "orders", records = 70, rate = 5, keys = 20, acks = "all" },
            { kind = "consume", topic = "orders", group = "billing", end = "crash", end-at = "12s", config = { "auto.offset.reset" = "earliest", "enable.auto.commit" = true, "session.timeout.ms" = 6000 } },
            { kind = "consume", topic = "orders", group = "billing", config = { "auto.offset.reset" = "earliest", "enable.auto.commit" = true } },
        ]"#,
    );
    let fix = report.fix.expect("commits after the processing help");
    assert!(fix.tried.change == "commit=after" && fix.tried.seeds >= 10, "{fix:?}");
    assert!(fix.caveats.contains(&"at-least-once"), "{fix:?}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn an_expected_guarantee_rules_out_a_trade() {
    let tried = |expected: &str| {
        let report = investigated(&format!(
            r#"# A broker restarts while a write needs every replica.
            cluster = {{ brokers = 3, config = {{ "min.insync.replicas" = 3 }} }}
            topic = [{{ name = "a", replication-factor = 3 }}]
            workload = [{{ kind = "produce", topic = "a", records = 40, rate = 4, acks = "all" }}]
            fault = [{{ at = "2s", do = "controlled-shutdown", target = "broker(1)", for = "6s" }}]
            expect."*" = {{ {expected} }}"#
        ));
        all_tried(&report).join("\n")
    };

    let trade = "min.insync.replicas=2";
    assert!(!tried("write-outage = '< 2s', lost = 0").contains(trade));
    assert!(tried("write-outage = '< 2s'").contains(trade));
}

/// A scenario with three replicas, 40 records and one group. The arguments are further keys, and
/// the faults.
fn with_group(topic: &str, producer: &str, member: &str, faults: &str) -> CheckedRun {
    investigated(&format!(
        r#"# A question from a course.
        topic = [{{ name = "orders", replication-factor = 3, {topic} }}]
        workload = [
            {{ kind = "produce", topic = "orders", records = 40, rate = 4, {producer} }},
            {{ kind = "consume", topic = "orders", group = "billing", config = {{ "auto.offset.reset" = "earliest" }}, {member} }},
        ]
        fault = [{faults}]"#
    ))
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_fix_for_a_slow_group_does_not_claim_the_time_before_its_start() {
    let report =
        with_group("partitions = 1", "acks = 'all'", "start = '100s', processing = '1s'", "");
    let experiment = report.experiment.as_ref().unwrap();
    assert!(
        experiment.harm == Harm::ProcessingDelay && report.fix.is_none(),
        "{:?}",
        all_tried(&report)
    );
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_later_refresh_of_metadata_is_no_fix_for_keys_that_move() {
    let producer = "acks = 'all', keys = 10, config = { 'metadata.max.age.ms' = 1000 }";
    let fault = "{ at = '5s', do = 'create-partitions', target = 'orders', count = 3 }";
    let report = with_group(
        "partitions = 2",
        producer,
        "start = '12s', clients = 3, processing = '50ms'",
        fault,
    );
    assert!(report.metric("reordered") > 0);
    let fix = report.fix.as_ref().filter(|it| it.tried.change.contains("metadata.max.age"));
    assert_eq!(fix, None);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn the_result_names_a_group_that_missed_deleted_records_and_members_without_a_partition() {
    let late =
        with_group("config = { 'retention.ms' = 60000 }", "acks = 'all'", "start = '10m'", "");
    assert_eq!(headline(&late), "40 records skipped");
    assert!(
        faultline_run_report::explanation_lines(&late.explanations[0])
            .concat()
            .contains("retention.ms"),
        "{:#?}",
        faultline_run_report::explanation_lines(&late.explanations[0])
    );
    let idle = |clients: &str| {
        with_group("partitions = 2", "acks = 'all'", clients, "")
            .metrics
            .consumers
            .idle_members
            .len()
    };
    assert_eq!(["clients = 2", "clients = 4"].map(idle), [0, 2]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn min_insync_replicas_is_named_where_it_keeps_records_with_acks_1_from_a_group() {
    let fault = "{ at = '5s', do = 'crash', target = 'follower(orders-0)', for = '120s' }";
    let report =
        with_group("config = { 'min.insync.replicas' = 2 }", "acks = '1'", "clients = 1", fault);
    let lines = &faultline_run_report::explanation_lines(&report.explanations[0]);
    assert!(report.modes[0].mode == Some(Mode::BelowMinIsr), "{lines:#?}");
    assert!(lines.concat().contains("min.insync.replicas=2"), "{lines:#?}");
    assert_eq!(change_of_fix(&report), "min.insync.replicas=1");
}

#[test]
fn min_insync_replicas_above_the_replicas_rejects_writes_only_before_kafka_3_7() {
    let file = |kafka: &str, acks: &str| {
        format!(
            r#"# The topic takes writes.
cluster = {{ brokers = 3, kafka = "{kafka}", config = {{ "min.insync.replicas" = 4 }} }}
topic = [{{ name = "orders", replication-factor = 3 }}]
workload = [{{ kind = "produce", topic = "orders", records = 5, acks = "{acks}" }}]
"#
        )
    };
    for (kafka, acks, expected) in
        [("2.8", "all", 0), ("3.6", "all", 0), ("3.6", "1", 5), ("3.7", "all", 5)]
    {
        let (scenario, outcome, _) = run(&file(kafka, acks));
        let acked = outcome
            .trace
            .iter()
            .filter(|it| matches!(it.what, faultline_trace::TraceKind::Acked { .. }));
        assert_eq!(acked.count(), expected, "{kafka}, acks={acks}");
        assert!(unexpected(&scenario, &outcome).is_none(), "{kafka}, acks={acks}");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_group_that_returns_to_a_compacted_topic_has_skipped_only_tombstones() {
    let file = |load: &str| {
        format!(
            r#"# A cache stays away while the log is compacted.
duration = "20s"
cluster = {{ brokers = 3, config = {{ "log.cleaner.backoff.ms" = 500, "group.initial.rebalance.delay.ms" = 0 }} }}
workload = [
    {{ kind = "produce", topic = "kv", records = 60, rate = 10, keys = 5, {load} }},
    {{ kind = "produce", topic = "kv", records = 30, rate = 2, keys = 2, key-prefix = "other-" }},
    {{ kind = "consume", topic = "kv", group = "cache", start = "0s", commit = "after", end = "stop", end-at = "2s", back-after = "15s" }},
]
expect = {{ "*" = {{ skipped = 0 }} }}
[[topic]]
name = "kv"
replication-factor = 3
config = {{ "cleanup.policy" = "compact", "segment.ms" = 1000, "delete.retention.ms" = 2000, "min.cleanable.dirty.ratio" = 0.01 }}
"#
        )
    };
    let (scenario, outcome, report) = run(&file("acks = 'all'"));
    assert!(
        report.metrics.counts.compacted > 0 && report.metric("skipped") == 0,
        "{:?}",
        report.metrics.counts
    );
    assert_eq!(
        CheckedRun::on_kafka(&scenario, 0, &outcome, "Kafka".to_owned()).metric("skipped"),
        0
    );
    let report = investigated(&file("acks = 'all', tombstones = 3"));
    assert!(report.metric("skipped") > 0);
    assert!(change_of_fix(&report).starts_with("delete.retention.ms="), "{:?}", all_tried(&report));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn records_that_expired_before_a_group_began_are_blamed_on_retention() {
    let topic = "config = { 'retention.ms' = 600000 }";
    let fault =
        "{ at = '20s', do = 'clock-step', target = 'leader(orders-0)', by = '1h', for = '400s' }";
    let report = with_group(topic, "acks = 'all'", "start = '400s'", fault);
    let explanation = faultline_run_report::explanation_lines(&report.explanations[0]).concat();
    let is_expiry = |fact: &Fact| {
        matches!(fact, Fact::LogStartMoved { reason: LogStartReason::RetentionTime, .. })
    };
    assert!(first_facts(&report).any(is_expiry), "{explanation}");
    assert_eq!(change_of_fix(&report), "retention.ms=-1");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_paused_owner_is_not_told_as_busy() {
    let fault = "{ at = '8s', do = 'pause', target = 'client(consumer-1)', for = '60s' }";
    let report =
        with_group("partitions = 1", "acks = 'all'", "clients = 2, processing = '300ms'", fault);
    let of_delay = report.modes.iter().filter(|it| it.harm == Harm::ProcessingDelay);
    let late = of_delay.max_by_key(|it| it.amount).expect("a record is late");
    assert_eq!((late.mode, late.leads), (Some(Mode::SessionExpired), true));
    assert_eq!(report.first_explanation().unwrap().root, [1]);
}

/// The isolated leader appends sends that time out, and truncates them when it returns.
#[test]
fn the_explanation_of_each_offset_says_whether_its_records_were_read_back() {
    let text = "# An isolated leader.\n\
        topic = [{ name = 'orders', replication-factor = 3 }]\n\
        fault = [{ at = '1s', do = 'isolate', target = 'leader(orders-0)', for = '18s' }]\n\
        [[workload]]\nkind = 'produce'\ntopic = 'orders'\nrecords = 40\nrate = 20\nacks = 'all'\n\
        config = { 'delivery.timeout.ms' = 2000, 'request.timeout.ms' = 1000 }\n";
    let (scenario, outcome, _) = run(text);

    let mut missing = 0;
    for offset in 0..40 {
        let wanted = Wanted::Record { partition: "orders-0".to_owned(), offset };
        let Ok(explanations) = explain(&scenario.variants[0], &outcome, &wanted) else { continue };
        for explanation in explanations {
            let is_read =
                explanation.statements.iter().find_map(|statement| match statement.fact {
                    Fact::ReadBack { is_read, .. } => Some(is_read),
                    _ => None,
                });
            assert!(is_read.is_some(), "offset {offset}: {explanation:?}");
            missing += usize::from(is_read == Some(false));
        }
    }
    assert!(missing > 0, "no send that timed out was truncated");
}
