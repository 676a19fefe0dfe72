//! The metrics of a run: their values in cases whose truth is known, and the cross-check on a
//! timeline with mistakes.

use std::path::Path;
use std::sync::Arc;

use faultline_checker::RunOutcome;
use faultline_config::ClientProfile;
use faultline_fuzz::rules::cross_check;
use faultline_protocol::observe::Observation;
use faultline_run_report::{CheckedRun, Harm, Metric, Verdict, View};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, load, parse};
use faultline_testkit::{sample, sweep};
use faultline_timeline::Timeline;
use faultline_trace::history::EventType;
use faultline_trace::{SendEvent, TraceEvent, TraceKind, TransactionCall};

fn fixture(name: &str) -> Scenario {
    load(Path::new(&format!("tests/fixtures/cases/{name}.toml"))).unwrap()
}

fn shipped(path: &str) -> Scenario {
    load(Path::new(&format!("scenarios/{path}.toml"))).unwrap()
}

/// One topic on three brokers, and a producer with these keys.
fn own(producer: &str, rest: &str) -> Scenario {
    let text = format!(
        "# A claim.\n[[topic]]\nname = 't'\npartitions = 2\nreplication-factor = 3\n\
         [[workload]]\nkind = 'produce'\ntopic = 't'\n{producer}\n{rest}"
    );
    parse("own", "", &text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

fn checked(scenario: &Scenario, seed: u64) -> CheckedRun {
    let outcome = run_one(scenario, 0, seed, RunOptions::default());
    let report = CheckedRun::of(scenario, 0, &outcome);
    assert_eq!(cross_check::check(&scenario.variants[0], &outcome, &report), None);
    report
}

const OUTAGE: &str = "[[fault]]\nat = '5s'\ndo = 'crash'\ntarget = 'brokers'\nfor = '20s'\n";
const STEADY: &str = "records = 80\nrate = 2\nacks = 'all'";
const TRANSACTIONS: &str = "transaction = 2\nconfig = { 'transactional.id' = 'job' }\n";

#[test]
fn public_reports_get_their_time_and_their_first_harm_on_every_seed() {
    let cases: [(_, _, _, &[Harm]); 4] = [
        ("producers/only-broker-stopped", Metric::WriteOutage, 49..53, &[Harm::WriteOutage]),
        (
            "applications/outbox-resends",
            Metric::WriteOutage,
            29..43,
            &[Harm::WriteOutage, Harm::Reordered, Harm::CommitOutage],
        ),
        ("disks/disk-filled-by-others", Metric::WriteOutage, 578..882, &[Harm::Failed]),
        ("groups/offsets-on-dead-broker", Metric::Stall, 110..190, &[Harm::Stall]),
    ];
    for (path, metric, seconds, first) in cases {
        let scenario = shipped(path);
        for seed in sample(1, 1..=20) {
            let report = checked(&scenario, seed);
            let place =
                format!("{path}, seed {seed}: {:?} {:?}", report.harms, report.conclusion.problems);
            assert!(seconds.contains(&(report.metrics.get(metric).unwrap() / 1_000)), "{place}");
            assert_eq!(report.conclusion.verdict, Verdict::AsExpected, "{place}");
            let mut answered = Vec::from_iter(report.answered().map(|it| it.harm));
            answered.dedup();
            assert!(answered.starts_with(first), "{place}");
            assert!(report.explanations[0].is(first[0]), "{place}");
        }
    }
}

#[test]
fn a_partition_that_is_added_after_the_last_send_prolongs_no_pause() {
    let rest = "client = 'aiokafka'\n[[fault]]\nat = '0s'\ndo = 'isolate'\n\
        target = 'client(producer-1)'\n\
        [[fault]]\nat = '90s'\ndo = 'create-partitions'\ntarget = 't'\ncount = 3";
    assert_eq!(
        checked(&own("records = 1\nacks = '1'", rest), 1).metrics.shown(Metric::WriteOutage),
        40_000
    );
}

/// The run may end before or after the group's next commit.
#[test]
fn a_group_has_processed_or_skipped_each_record_that_retention_has_passed() {
    for (pause, reset) in itertools::iproduct!(9..9 + sweep(2, 6), ["earliest", "latest"]) {
        let rest = format!(
            "[[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'g'\npause-at = '6s'\n\
             start = '0s'\n\
             pause-for = '{pause}s'\n\
             config = {{ 'auto.offset.reset' = '{reset}' }}\n\
             [cluster.config]\n'log.retention.check.interval.ms' = 1000\n\
             'log.initial.task.delay.ms' = 1000"
        );
        let producer =
            "records = 100\nrate = 20\nstart = '4s'\nacks = 'all'\ntimestamp-offset = '-720h'";
        let report = checked(&own(producer, &rest), 1);
        assert_eq!(
            report.metrics.shown(Metric::Processed) + report.metrics.shown(Metric::Skipped),
            100,
            "{rest}"
        );
    }
}

#[test]
fn an_outage_counts_however_a_send_meets_it() {
    let fails_at_once =
        "config = { 'max.block.ms' = 0, 'retries' = 0, 'enable.idempotence' = false }\n";
    for keys in ["", fails_at_once, TRANSACTIONS, "client = 'librdkafka'\n", "client = 'sarama'\n"]
    {
        let report = checked(&own(STEADY, &format!("{keys}{OUTAGE}")), 1);
        assert!(
            (19_000..35_000).contains(&report.metrics.shown(Metric::WriteOutage)),
            "{keys}: {:?}",
            report.metrics.get(Metric::WriteOutage)
        );
        assert_eq!(checked(&own(STEADY, keys), 1).metrics.shown(Metric::WriteOutage), 0, "{keys}");
    }
}

#[test]
fn the_longest_outage_does_not_add_up_over_faults() {
    let second = OUTAGE.replace("'5s'", "'45s'").replace("'20s'", "'40s'");
    let producer = "records = 100\nrate = 1\nacks = 'all'";
    let metrics = checked(&own(producer, &format!("{OUTAGE}{second}")), 1).metrics;

    assert!(metrics.shown(Metric::TotalWriteOutage) > 58_000);
    assert!((39_000..50_000).contains(&metrics.shown(Metric::WriteOutage)));
}

#[test]
fn members_that_are_slow_in_turn_have_a_long_total_and_no_long_outage() {
    let metrics = checked(&fixture("slow-in-turn"), 1).metrics;
    assert!(metrics.shown(Metric::TotalWriteOutage) > 30_000);
    assert!((2_000..5_000).contains(&metrics.shown(Metric::WriteOutage)));
}

#[test]
fn no_other_producer_hides_an_outage() {
    for topic in ["t", "other"] {
        for keys in [
            "acks = '1'\nconfig = { 'linger.ms' = 30000 }",
            "acks = '0'",
            "acks = 'all'\nstart = '35s'",
        ] {
            let other = format!(
                "[[topic]]\nname = 'other'\nreplication-factor = 3\n\
                 [[workload]]\nkind = 'produce'\ntopic = '{topic}'\nrecords = 2\n{keys}\n{OUTAGE}"
            );
            assert!(
                checked(&own(STEADY, &other), 1).metrics.shown(Metric::WriteOutage) > 19_000,
                "{topic}: {keys}"
            );
        }
    }
}

#[test]
fn a_group_with_two_topics_has_the_time_without_reads_of_each() {
    let member = "[[workload]]\nkind = 'consume'\ngroup = 'app'\n\
         config = { 'auto.offset.reset' = 'earliest' }";
    let rest = format!(
        "[[topic]]\nname = 'other'\nreplication-factor = 3\n\
         [[workload]]\nkind = 'produce'\ntopic = 'other'\n{STEADY}\n\
         {member}\ntopic = 'other'\n{member}\ntopic = 't'\nstart = '30s'"
    );
    let report = checked(&own(STEADY, &rest), 1);
    let seconds = ["t", "other"]
        .map(|topic| report.metrics.get_in(View::topic(topic), Metric::Stall).map(|ms| ms / 1_000));
    assert!(matches!(seconds, [Some(29..35), Some(0..5)]), "{seconds:?}");
}

#[test]
fn a_queued_record_fails_in_the_words_of_its_library() {
    let keys = "start = '6s'\nclient = 'librdkafka'\nconfig = { 'message.timeout.ms' = 5000 }\n";
    let report = checked(&own(STEADY, &format!("{keys}{OUTAGE}")), 1);
    let explanation = faultline_run_report::explanation_lines(&report.explanations[0]).join("\n");
    assert!(
        explanation.contains("_MSG_TIMED_OUT") && explanation.contains("message.timeout.ms=5000"),
        "{explanation}"
    );
    assert!(!explanation.contains("max.block.ms"), "{explanation}");
}

#[test]
fn a_metric_without_a_sample_is_not_measured() {
    let report = checked(&own("records = 3\nacks = '0'", ""), 1);
    let metrics = [Metric::WriteOutage, Metric::Stall, Metric::Latency, Metric::Lost];
    assert_eq!(metrics.map(|metric| report.metrics.get(metric)), [None, None, None, Some(0)]);
}

#[test]
fn a_fault_after_all_work_gets_a_warning() {
    let warning = checked(&own("records = 3\nacks = 'all'", OUTAGE), 1).conclusion.warning.unwrap();
    assert!(warning.starts_with("fault 1 began after all work had ended"), "{warning}");
    assert_eq!(checked(&own(STEADY, OUTAGE), 1).conclusion.warning, None);
}

/// Replaces events by one that says nothing about records, so that all others keep their numbers.
fn overlook(outcome: &mut RunOutcome, is_overlooked: impl Fn(&TraceEvent) -> bool) {
    let mut events = outcome.trace.kept().to_vec();
    for event in events.iter_mut().filter(|event| is_overlooked(event)) {
        event.what = TraceKind::Started;
    }
    outcome.trace = Arc::new(events.into());
}

fn confuse(outcome: &mut RunOutcome, kind: EventType, with: EventType) {
    let mut operations = outcome.history.to_events();
    for operation in operations.iter_mut().filter(|operation| operation.kind == kind) {
        operation.kind = with;
    }
    outcome.history = operations.into_iter().collect();
}

fn overlook_wishes(outcome: &mut RunOutcome) {
    overlook(outcome, |event| matches!(event.what, TraceKind::Send(_)));
}

/// The metric to which the cross-check objects, if it sees `truth` and the timeline has seen
/// `mistaken`.
fn objection(scenario: &Scenario, truth: &RunOutcome, mistaken: &RunOutcome) -> Option<String> {
    let timeline =
        Timeline::replay(&scenario.variants[0], mistaken.trace.kept(), &mistaken.history).into();
    let report = CheckedRun::with_metrics(scenario, 0, &RunOutcome { timeline, ..truth.clone() });
    cross_check::check(&scenario.variants[0], truth, &report).map(|failure| failure.signature.site)
}

/// Each mistake is planted as a timeline that overlooks or misreads one kind of event.
#[test]
fn the_cross_check_notices_planted_mistakes() {
    use TraceKind::{Failed, Observed, Processed, Send, Transaction};
    type Mistake = fn(&mut RunOutcome);
    let assert_noticed = |scenario: Scenario, mistakes: &[(&str, Mistake)]| {
        let truth = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        assert_eq!(objection(&scenario, &truth, &truth), None);
        for (metric, plant) in mistakes {
            let mut mistaken = truth.clone();
            plant(&mut mistaken);
            assert_eq!(objection(&scenario, &truth, &mistaken).as_deref(), Some(*metric));
        }
    };
    assert_noticed(
        shipped("producers/only-broker-stopped"),
        &[
            ("write-outage", overlook_wishes),
            ("lost", |run| {
                run.history = run
                    .history
                    .to_events()
                    .into_iter()
                    .filter(|it| it.polled().next().is_none())
                    .collect()
            }),
            ("under-replicated", |run| {
                overlook(run, |event| matches!(event.what, Observed(Observation::Controller(_))))
            }),
        ],
    );
    assert_noticed(
        own(STEADY, &format!("start = '6s'\nconfig = {{ 'max.block.ms' = 0 }}\n{OUTAGE}")),
        &[
            ("failed", |run| confuse(run, EventType::Fail, EventType::Info)),
            ("acked", |run| confuse(run, EventType::Fail, EventType::Ok)),
            ("write-outage", |run| {
                overlook(run, |event| {
                    matches!(event.what, Failed { .. } | Send(SendEvent::GotNoPartition { .. }))
                })
            }),
        ],
    );
    assert_noticed(
        own(STEADY, &format!("{TRANSACTIONS}{OUTAGE}")),
        &[
            ("latency", |run| {
                overlook(run, |event| matches!(event.what, Send(SendEvent::Overdue { .. })))
            }),
            ("write-outage", |run| {
                overlook(run, |event| {
                    matches!(event.what, Transaction { call: TransactionCall::Commit, .. })
                })
            }),
        ],
    );
    assert_noticed(
        shipped("groups/offsets-on-dead-broker"),
        &[
            ("stall", |run| overlook(run, |event| matches!(event.what, Processed { .. }))),
            ("stall", |run| {
                overlook(run, |event| {
                    matches!(event.what, TraceKind::Member(_) | TraceKind::Waited { .. })
                })
            }),
        ],
    );
    assert_noticed(
        fixture("lag-after-reset"),
        &[("stall", |run| {
            overlook(run, |event| matches!(event.what, TraceKind::OffsetReset { .. }))
        })],
    );
}

#[test]
fn a_bound_notices_a_blocked_send_that_no_event_shows() {
    let scenario = shipped("producers/only-broker-stopped");
    let mut outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    overlook_wishes(&mut outcome);
    assert_eq!(
        objection(&scenario, &outcome, &outcome).as_deref(),
        Some("silence under load is an outage")
    );
}

#[test]
fn the_cross_check_notices_each_count_that_is_one_too_high() {
    let scenario = shipped("groups/offsets-on-dead-broker");
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    fn metric(run: &mut CheckedRun, metric: Metric) -> &mut u64 {
        run.metrics.values.get_mut(&(View::SOURCE, metric)).unwrap()
    }
    type Count = fn(&mut CheckedRun) -> &mut u64;
    let counts: [(&str, Count); 14] = [
        ("lost or unreadable", |report| &mut report.metrics.counts.lost_or_unreadable),
        ("committed-lag", |report| metric(report, Metric::CommittedLag)),
        ("final-lag", |report| report.metrics.final_lag.get_or_insert(0)),
        ("failed-commits", |report| metric(report, Metric::FailedCommits)),
        ("lost or unreadable", |report| &mut report.metrics.counts.unreadable),
        ("unconfirmed", |report| &mut report.metrics.counts.unconfirmed),
        ("lag", |report| &mut report.metrics.consumers.partitions[0].lag),
        ("processed", |report| &mut report.metrics.group_counts.processed),
        ("reprocessed", |report| &mut report.metrics.group_counts.reprocessed),
        ("stall", |report| metric(report, Metric::Stall)),
        ("lost", |report| metric(report, Metric::Lost)),
        ("unprocessed", |report| metric(report, Metric::Unprocessed)),
        ("skipped", |report| &mut report.metrics.group_counts.skipped),
        ("dead-lettered", |report| &mut report.metrics.group_counts.dead_lettered),
    ];
    let truth = CheckedRun::with_metrics(&scenario, 0, &outcome);
    for (name, count) in counts {
        let mut report = truth.clone();
        *count(&mut report) += 1;
        assert_eq!(
            cross_check::check(&scenario.variants[0], &outcome, &report).unwrap().signature.site,
            name
        );
    }
}

#[test]
fn an_expectation_can_name_every_harm() {
    let [ordinary, shared] = ["groups/offsets-on-dead-broker", "share/share-database-down"]
        .map(|it| checked(&shipped(it), 1));
    for harm in Harm::ALL.into_iter().chain([Harm::Deleted]) {
        let report = if harm == Harm::Exhausted { &shared } else { &ordinary };
        assert_eq!(
            report.measured(harm.metric().unwrap().name()),
            Some(report.metrics.total(harm).amount),
            "{harm}"
        );
    }
}

/// Every client meets incidents that its timeouts and its retries decide.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn no_explanation_names_a_setting_that_the_client_lacks() {
    const KEYS: [&str; 12] = [
        "max.block.ms",
        "buffer.memory",
        "delivery.timeout.ms",
        "request.timeout.ms",
        "retries=",
        "retry.backoff.ms",
        "max.request.size",
        "linger.ms",
        "max.poll.interval.ms",
        "metadata.max.age.ms",
        "enable.idempotence",
        "max.in.flight.requests.per.connection",
    ];
    let fault = |what: &str| format!("[[fault]]\nat = '5s'\n{what}\n");
    let incidents = [
        ("start = '6s'", "", fault("do = 'crash'\ntarget = 'brokers'\nfor = '400s'")),
        ("", "", fault("do = 'power-loss'\ntarget = 'brokers'\nfor = '400s'")),
        ("", "", fault("do = 'isolate'\ntarget = 'leader(t-0)'\nfor = '100s'")),
        (
            "",
            "",
            fault("do = 'drop-message'\nrequest = 'Produce'\ndirection = 'response'\ncount = 2"),
        ),
        ("value-bytes = 1100000", "", String::new()),
        ("", "processing = '40s'\nstart = '20s'", String::new()),
    ];
    let mut named = Vec::new();
    for client in ClientProfile::all() {
        for (producer, member, fault) in &incidents {
            let name = client.name;
            let member = format!(
                "[[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'app'\nclient = '{name}'\n\
                 {member}\n\
                 config = {{ 'auto.offset.reset' = 'earliest' }}\n{fault}"
            );
            let report = checked(
                &own(
                    &format!("records = 12\nrate = 1\nacks = 'all'\nclient = '{name}'\n{producer}"),
                    &member,
                ),
                1,
            );
            for line in report.explanations.iter().flat_map(faultline_run_report::explanation_lines)
            {
                let lacked = KEYS
                    .iter()
                    .filter(|key| line.contains(*key) && !client.has(key.trim_end_matches('=')));
                named.extend(lacked.map(|key| format!("{name} lacks {key}: {line}")));
            }
        }
    }
    assert!(named.is_empty(), "{named:#?}");
}

/// A campaign found that `skipped` counted offsets here, and not records.
#[test]
fn two_skipped_records_that_were_acknowledged_at_one_offset_count_twice() {
    let scenario = fixture("skipped-at-one-offset");
    assert!(checked(&scenario, scenario.seed).metrics.shown(Metric::Skipped) > 0);
}

#[test]
fn a_send_keeps_its_wait_when_it_goes_to_a_partition_that_was_created_meanwhile() {
    let scenario = fixture("wait-for-a-new-partition");
    assert!(checked(&scenario, scenario.seed).metrics.shown(Metric::WriteOutage) > 10_400);
}

#[test]
fn waits_and_repeats_count_records_and_not_offsets_or_acknowledgements() {
    for name in [
        "group-beyond-log-end",
        "lag-without-acks",
        "left-without-acks",
        "lag-after-reset",
        "delay-behind-poison",
        "processed-many-times",
        "copies-processed-again",
    ] {
        let report = checked(&fixture(name), 1);
        assert_eq!(
            report.conclusion.verdict,
            Verdict::AsExpected,
            "{name}: {:?}",
            report.conclusion.problems
        );
        assert!(report.conclusion.expectations.iter().all(|of| of.is_checked()), "{name}");
    }
}

/// The group reads nothing from 5 s to 35 s, and each partition gets a record a second. A deletion
/// empties the backlog.
#[test]
fn lag_counts_a_record_until_it_is_deleted() {
    for absence in ["pause-at = '5s'\npause-for = '30s'", "end = 'stop'\nend-at = '5s'"] {
        for deleted_at in [10u64, 20, 30] {
            let rest = format!(
                "config = {{ 'partitioner.class' = \
                 'org.apache.kafka.clients.producer.RoundRobinPartitioner' }}\n\
                 [[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'app'\n{absence}\n\
                 start = '0s'\n\
                 [[fault]]\nat = '{deleted_at}s'\ndo = 'delete-records'\ntarget = 't'"
            );
            let lag = checked(&own("records = 70\nrate = 2\nacks = 'all'", &rest), 1)
                .metrics
                .shown(Metric::Lag);
            assert!(
                lag.abs_diff((deleted_at - 5).max(35 - deleted_at)) <= 1,
                "{absence}, {deleted_at}: {lag}"
            );
        }
    }
}

#[test]
fn the_pause_of_its_own_process_is_no_latency_of_a_producer() {
    for keys in ["", TRANSACTIONS] {
        let pause = format!(
            "{keys}[[fault]]\nat = '5800ms'\ndo = 'pause'\ntarget = 'client(producer-1)'\n\
             for = '20s'"
        );
        assert!(checked(&own(STEADY, &pause), 1).metrics.shown(Metric::Latency) < 3_000, "{keys}");
    }
}

/// A metric describes the incident, and not the moment at which the run stopped looking.
#[test]
fn a_longer_run_changes_no_count() {
    let faults = ["power-loss", "crash", "pause", "isolate"];
    let cases =
        itertools::iproduct!(faults, ["0", "1"], ["java", "sarama", "kafkajs"], [1, 3], [5, 9]);
    for (seed, (fault, acks, client, replicas, second)) in sample(3, 1..=96).into_iter().zip(cases)
    {
        let rest = format!(
            "[[topic]]\nname = 't'\nreplication-factor = {replicas}\n\
             [[workload]]\nkind = 'produce'\ntopic = 't'\nrecords = 100\nrate = 10\n\
             acks = '{acks}'\n\
             [[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'app'\nclient = '{client}'\n\
             start = '0s'\n\
             config = {{ 'auto.offset.reset' = 'earliest' }}\n\
             [[fault]]\nat = '{second}s'\ndo = '{fault}'\ntarget = 'leader(t-0)'\nfor = '2s'"
        );
        let [short, long] = ["", "duration = '150s'"].map(|duration| {
            let report = checked(
                &parse("own", "", &format!("# A claim.\n{duration}\n{rest}")).unwrap(),
                seed,
            );
            [
                Metric::Lost,
                Metric::Skipped,
                Metric::Unprocessed,
                Metric::Duplicated,
                Metric::Reprocessed,
            ]
            .map(|metric| report.metrics.get(metric))
        });
        assert_eq!(short, long, "seed {seed}:\n{rest}");
    }
}

#[test]
fn a_source_that_is_down_has_records_to_write() {
    for seconds in [3, 15] {
        let keys = format!(
            "exit-after = '10200ms'\nback-after = '{seconds}s'\ncheckpoint-interval = '4s'"
        );
        let report = checked(&own(STEADY, &keys), 1);
        for metric in [Metric::WriteOutage, Metric::Latency] {
            assert!(
                report.metrics.get(metric).unwrap().abs_diff(seconds * 1_000) < 700,
                "{metric:?}: {:?}",
                report.metrics.get(Metric::WriteOutage)
            );
        }
    }
}

#[test]
fn an_expectation_of_failed_sends_counts_what_the_harm_counts() {
    let keys = "config = { 'delivery.timeout.ms' = 3000, 'request.timeout.ms' = 2000 }\n";
    let report =
        checked(&own(STEADY, &format!("{keys}{}", OUTAGE.replace("crash", "power-loss"))), 1);
    assert!(report.metrics.counts.unconfirmed > 0);
    assert_eq!(report.metrics.get(Metric::Failed), Some(report.metrics.total(Harm::Failed).amount));
}

#[test]
fn a_transaction_counts_only_the_records_that_it_has_sent() {
    let report = checked(&own(STEADY, &format!("exit-after = '2200ms'\n{TRANSACTIONS}")), 1);
    assert_eq!((report.metrics.counts.sent, report.metrics.counts.acked), (5, 4));
}

fn assert_expectations_are_met(name: &str) {
    let scenario = fixture(name);
    for seed in sample(3, 1..=20) {
        let problems = checked(&scenario, seed).conclusion.problems;
        assert!(problems.is_empty(), "seed {seed}: {problems:?}");
    }
}

#[test]
fn an_idle_partition_does_not_delay_a_backlog() {
    assert_expectations_are_met("idle-partition-delays-backlog");
}

#[test]
fn the_commit_before_a_revocation_does_not_wait_for_a_new_topic() {
    assert_expectations_are_met("commit-into-recreated-topic");
}

#[test]
fn an_expelled_member_dies_if_its_group_was_deleted() {
    assert_expectations_are_met("expelled-member-finds-no-group");
}

#[test]
fn a_duplicate_ends_the_wait_for_a_follower_outside_the_isr() {
    let scenario = fixture("follower-loses-directory");
    for seed in sample(2, 1..=20) {
        let outage_ms = checked(&scenario, seed).metrics.shown(Metric::WriteOutage);
        assert!((25_000..35_000).contains(&outage_ms), "seed {seed}: {outage_ms} ms");
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_wait_that_never_ends_counts_until_the_run_does() {
    assert!(
        checked(&fixture("never-gets-its-id"), 1).metrics.shown(Metric::WriteOutage) > 3_000_000
    );

    // The group meets the batch within twenty seconds, and has time until the final read.
    let scenario = fixture("group-at-corrupt-batch");
    let outcome = run_one(&scenario, 0, 1, RunOptions::default());
    let waited = outcome.timeline.final_read_at().unwrap().since(outcome.started_at);
    let stall_ms = checked(&scenario, 1).metrics.shown(Metric::Stall);
    assert!(stall_ms > 75_000 && stall_ms + 20_000 > waited.as_millis() as u64, "{waited:?}");
}

/// Each send of kafkajs has its own retries, which last about 9 s.
#[test]
fn all_sends_of_kafkajs_that_were_in_flight_fail_in_a_long_outage() {
    for in_flight in [1, 5, 20] {
        let producer = format!("client = 'kafkajs'\nrecords = {}\nrate = 10", 11 + in_flight);
        let pause = "[[fault]]\nat = '1050ms'\ndo = 'pause'\ntarget = 'brokers'\n";
        let scenario = own(&format!("{producer}\nacks = 'all'"), &format!("{pause}{OUTAGE}"));
        assert_eq!(checked(&scenario, 1).metrics.counts.acked, 11, "{in_flight} in flight");
    }
}
