//! Cases whose right fix is known, and the rule that a weaker guarantee is never a fix.

use std::path::Path;
use std::sync::Mutex;

use faultline_experiment::{Budget, investigate};
use faultline_run_report::{CheckedRun, Detail, FixKind, Look, Metric, Mode, Verdict, human};
use faultline_runner::pool::{cores, for_each, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{CommitStyle, Scenario, Variant, find_files, parse, with_overrides};
use faultline_testkit::sample;

fn read(text: &str) -> Scenario {
    parse("case", "", text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

pub fn investigated(text: &str, variant: usize) -> CheckedRun {
    let scenario = read(text);
    let outcome = run_one(&scenario, variant, scenario.seed, RunOptions::default());
    let mut report = CheckedRun::of(&scenario, variant, &outcome);
    investigate(&scenario, variant, text, &mut report, Budget::RUN);
    report
}

/// The answer on one line.
fn printed(report: &CheckedRun) -> String {
    let text = human(std::slice::from_ref(report), Look::plain(200), Detail::Brief);
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn case(name: &str) -> String {
    std::fs::read_to_string(format!("tests/testbed/explain/explanations/answers/{name}.toml"))
        .unwrap()
}

#[test]
fn a_weaker_guarantee_is_a_trade_unless_the_file_expects_that_guarantee() {
    let text = "# Two of three replicas are down.
        topic = [{ name = 't', replicas = [[1, 2, 3]], config = { 'min.insync.replicas' = 2 } }]
        workload = [{ kind = 'produce', topic = 't', records = 40, rate = 1, acks = 'all' }]
        fault = [
          { at = '2s', do = 'crash', target = 'broker(2)', for = '40s' },
          { at = '2s', do = 'crash', target = 'broker(3)', for = '40s' },
        ]
        expect.'*' = { write-outage = '< 20s' }";
    let report = investigated(text, 0);
    let answer = printed(&report);
    assert!(answer.contains("Trade --set min.insync.replicas=1"), "{answer}");
    assert_eq!(serde_json::json!(report.fix)["kind"], "trade");

    let report = investigated(&text.replace("'< 20s'", "'< 20s', lost = 0"), 0);
    let trials = report.experiment.unwrap().trials;
    assert!(trials.iter().all(|it| !it.change.contains("min.insync.replicas=1")), "{trials:?}");
}

#[test]
fn more_retries_warn_of_duplicates_only_without_idempotence() {
    for is_idempotent in [false, true] {
        let text = format!(
            "# The retries end before the new leader is known.
            topic = [{{ name = 't', replication-factor = 3 }}]
            fault = [{{ at = '1s', do = 'crash', target = 'leader(t-0)', for = '15s' }}]
            expect.'*' = {{ failed = 0 }}
            [[workload]]
            kind = 'produce'
            topic = 't'
            client = 'sarama'
            records = 10
            rate = 2
            acks = 'all'
            config = {{ 'enable.idempotence' = {is_idempotent}, 'Net.MaxOpenRequests' = 1 }}"
        );
        let answer = printed(&investigated(&text, 0));
        assert!(answer.contains("Fix --set Producer.Retry.Max="), "{answer}");
        assert_eq!(answer.contains("Without idempotence"), !is_idempotent, "{answer}");
    }
}

#[test]
fn the_retries_of_kafkajs_reorder_by_a_rule_of_their_own() {
    let text = "# A leader moves while sends overlap.
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', client = 'kafkajs', records = 40, rate = 10 }]
        fault = [{ at = '2s', do = 'controlled-shutdown', target = 'leader(t-0)', for = '5s' }]
        expect.'*' = { reordered = 0 }";
    let answer = printed(&investigated(text, 0));
    assert!(answer.contains("kafkajs retries each send by itself"), "{answer}");
    assert!(answer.contains("Fix --set client=java") && !answer.contains("only the sequence"));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn two_timers_that_shorten_a_wait_only_together_are_the_closest_change() {
    let text = "# A leader pauses for less than its session.
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', acks = 'all', records = 150, rate = 10 }]
        fault = [{ at = '3s', do = 'pause', target = 'leader(t-0)', for = '8s' }]";
    let answer = printed(&investigated(text, 0));
    let closest = "Closest --set broker.session.timeout.ms=4000 \
                   --set broker.heartbeat.interval.ms=1000 --set request.timeout.ms=5000";
    assert!(answer.contains(closest), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_change_that_meets_a_second_obstacle_is_no_fix() {
    let answer = printed(&investigated(&case("pay"), 0));
    assert!(answer.contains("Tried ") || answer.contains("Closest "), "{answer}");
    assert!(!answer.contains("min.insync.replicas=1"), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_hasty_roll_is_spaced_out_however_its_times_are_written() {
    let with_conditions = case("roll-too-fast");
    let with_times = with_conditions
        .replace("when = \"fault(1).ended\"\nafter = \"5s\"", "at = \"45s\"")
        .replace("when = \"fault(2).ended\"\nafter = \"5s\"", "at = \"80s\"");
    assert!(!with_times.contains("when ="));

    for text in [with_conditions, with_times] {
        let answer = printed(&investigated(&text, 0));

        // The file expects nothing, and each failover still pauses the producer for a moment.
        assert!(answer.contains("Closest one machine at a time"), "{answer}");
        assert!(answer.contains("fault 3") && !answer.contains(" records in all"), "{answer}");
        assert!(!answer.contains("unclean"), "{answer}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_third_voter_brings_its_node() {
    let report = investigated(&case("two-voters"), 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].mode, Some(Mode::NoController), "{answer}");
    assert!(answer.contains("Fix --set brokers=3 --set controllers=3"), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_copy_to_an_empty_disk_is_needed_and_gets_a_throttle() {
    let report = investigated(&case("replacement-without-throttle"), 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].needs, Some(vec![2]), "{answer}");
    assert!(answer.contains("Closest --set leader.replication.throttled.rate="), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn patience_is_no_fix_for_a_queue_that_keeps_growing() {
    let report = investigated(&case("producer-backlog"), 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].mode, Some(Mode::ProducerBacklog), "{answer}");
    assert_eq!(report.modes[0].needs, Some(Vec::new()), "{answer}");
    assert!(answer.contains("Trade --set rate="), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_new_assignor_needs_the_old_members_to_stop() {
    let text = include_str!("../../fixtures/answers/assignor-changed-in-a-roll.toml");
    let answer = printed(&investigated(text, 0));
    assert!(answer.contains("Fix stop the old members of app"), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_fix_holds_whichever_record_fails() {
    let report = investigated(include_str!("../../fixtures/answers/batch-again.toml"), 0);
    let fix = report.fix.unwrap();
    assert_eq!((fix.kind, fix.tried.worst), (FixKind::Fix, Some(0)));
    assert!(fix.scenario.contains("record = 50"));

    for record in (41..60).step_by(3) {
        let moved = read(&fix.scenario.replace("record = 50", &format!("record = {record}")));
        let outcome = run_one(&moved, 0, moved.seed, RunOptions::default());
        let repeats = CheckedRun::with_metrics(&moved, 0, &outcome).metric("reprocessed");
        assert_eq!(repeats, 0, "{} with record {record}", fix.tried.change);
    }
}

#[test]
fn only_the_harm_that_was_asked_about_gets_experiments() {
    let text = "# One topic loses records, and the other has an outage.
        topic = [{ name = 'a', replicas = [[1]] }, { name = 'b', replicas = [[2]] }]
        workload = [
          { kind = 'produce', topic = 'a', records = 10, rate = 5, acks = 'all' },
          { kind = 'produce', topic = 'b', records = 20, rate = 1, acks = 'all' },
        ]
        fault = [
          { at = '3s', do = 'power-loss', target = 'broker(1)', for = '1s' },
          { at = '15s', do = 'crash', target = 'broker(2)', for = '40s' },
        ]
        expect = { '*' = { write-outage = '< 20s' } }";
    let scenario = read(text);
    let mut report = CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));
    investigate(&scenario, 0, text, &mut report, Budget::RUN);

    let answer = printed(&report);
    assert_eq!(report.modes[0].needs, Some(vec![2]), "{answer}");
    assert!(report.modes[1..].iter().all(|it| it.needs.is_none()), "{answer}");
    assert!(answer.contains("Fix --set 'topic(b).replication-factor=3'"), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn no_fix_of_a_shipped_scenario_weakens_a_guarantee() {
    const SAMPLE: [&str; 3] = ["min-isr-equals-replicas", "one-replica-crash", "unclean-election"];

    let mut files = find_files(&[Path::new("scenarios").to_owned()]).unwrap();
    files.sort_by_key(|file| !SAMPLE.iter().any(|name| file.file_stem().unwrap() == *name));

    let waiting = Mutex::new(sample(SAMPLE.len(), files).into_iter());
    let fixes = Mutex::new(0);
    let check = |file: std::path::PathBuf| {
        let text = std::fs::read_to_string(&file).unwrap();
        for (index, variant) in read(&text).variants.iter().enumerate() {
            let fix = investigated(&text, index).fix;
            if let Some(fix) = fix.filter(|it| it.kind == FixKind::Fix) {
                let after = strengths(&read(&fix.scenario).variants[0]);
                for (name, before) in strengths(variant) {
                    let is_weaker = after.iter().any(|it| it.0 == name && it.1 < before);
                    assert!(!is_weaker, "{file:?}: {} weakens {name}", fix.tried.change);
                }
                *lock(&fixes) += 1;
            }
        }
    };
    for_each(cores(), || lock(&waiting).next(), check);
    assert!(*lock(&fixes) > 0);
}

/// Each setting that gives a guarantee, with a number that is higher for a stronger one. It has
/// more settings than the search compares, so that it notices a new candidate.
fn strengths(variant: &Variant) -> Vec<(String, u64)> {
    let mut all = Vec::new();
    for topic in &variant.topics {
        let config = topic.effective_config(&variant.cluster.config);
        let mut add =
            |key: &str, strength| all.push((format!("{key} of {}", topic.name), strength));
        add("the replicas", topic.replication_factor as u64);
        add("min.insync.replicas", config.min_insync_replicas as u64);
        add("clean elections", u64::from(!config.unclean_leader_election_enable));
        add("flush.messages", u64::MAX - config.log.flush_messages);
        add("retention.ms", config.log.retention_ms.cast_unsigned());
        add("retention.bytes", config.log.retention_bytes.cast_unsigned());
    }

    for (nth, (.., config)) in variant.producers().enumerate() {
        for (key, is_on) in [
            ("acks=all", config.acks == faultline_config::Acks::All),
            ("idempotence", config.enable_idempotence),
            ("transactions", !config.transactional_id.is_empty()),
        ] {
            all.push((format!("{key} of producer {nth}"), u64::from(is_on)));
        }
    }

    // A fix may add members, so a guarantee of consumers counts if all of them have it.
    for (key, value) in [("isolation.level", "read_committed"), ("auto.offset.reset", "earliest")] {
        let is_on = variant.consumers().all(|(_, config, _)| config.entries()[key] == value);
        all.push((key.to_owned(), u64::from(is_on)));
    }
    let mut members = variant.consumers().filter_map(|(.., member)| member);
    let is_careful = members.all(|it| it.workers == 1 && it.commit != CommitStyle::Before);
    all.push(("the order of processing and commits".to_owned(), u64::from(is_careful)));
    all
}

#[test]
fn a_question_about_rebalancing_is_not_answered_with_another_wait() {
    let no_record_waits = include_str!("../../fixtures/answers/second-consumer-hangs.toml");
    let records_wait = include_str!("../../fixtures/answers/workers-idle-after-restart.toml");

    for text in [no_record_waits, records_wait] {
        let report = investigated(text, 0);
        let answer = printed(&report);
        assert_eq!(
            report.first_explanation().and_then(|it| it.mode),
            Some(Mode::Rebalance),
            "{answer}"
        );

        let goal = report.experiment.as_ref().unwrap().goal;
        assert_eq!(goal.harm.metric(), Some(Metric::Rebalancing), "{answer}");
    }
}

#[test]
fn an_eviction_after_the_commit_claims_no_missed_commit() {
    let text = include_str!("../../fixtures/answers/second-consumer-hangs.toml");
    let (unasked, _) = text.split_once("[expect]").unwrap();
    let answer = printed(&investigated(unasked, 0));
    assert!(answer.contains("so it lost its partitions. "), "{answer}");
    assert!(answer.contains("not yet committed, if any,"), "{answer}");
}

#[test]
fn a_row_has_the_worst_value_of_its_seeds() {
    let text = "# The seed decides how long a failover takes.
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', records = 30, rate = 2, acks = 'all' }]
        fault = [{ at = '1s..3s', do = 'crash', target = 'leader(t-0)', for = '20s' }]
        expect.'*' = { write-outage = '< 6s' }";
    let fix = investigated(text, 0).fix.unwrap();

    let (_, fixed) = with_overrides(&read(text), text, &fix.set.unwrap()).unwrap();
    let outages = Vec::from_iter((1..=10).map(|seed| {
        let outcome = run_one(&fixed, 0, seed, RunOptions::default());
        CheckedRun::with_metrics(&fixed, 0, &outcome).metric("write-outage")
    }));
    assert_eq!(fix.tried.worst, outages.iter().copied().max());
    assert_ne!(fix.tried.worst, Some(outages[0]), "the first seed should not be the worst");
}

#[test]
fn a_change_that_breaks_another_limit_is_only_the_closest() {
    let text = "# No record is lost, and writes stay fast.
        topic = [{ name = 't', replicas = [[1, 2, 3]], config = { 'min.insync.replicas' = 2 } }]
        workload = [{ kind = 'produce', topic = 't', records = 60, rate = 2, acks = '1' }]
        [[fault]]
        at = '5s'
        do = 'partition'
        groups = [['broker(1)'], ['broker(2)', 'broker(3)', 'controllers']]
        for = '20s'
        [expect]
        '*' = { lost = 0, latency = '< 1s' }";
    let answer = printed(&investigated(text, 0));
    assert!(answer.contains("Closest --set acks=all"), "{answer}");
    assert!(answer.contains("That is not enough: latency is"), "{answer}");
    assert!(answer.contains("Price: write-outage rises from 0 s to 2"), "{answer}");
    assert!(
        answer.contains("Advice See `faultline help acknowledged-before-replication"),
        "{answer}"
    );
}

#[test]
fn a_timeout_that_only_outlasts_the_fault_says_so() {
    let text = "# The producer is cut off for longer than it retries.
        topic = [{ name = 't', replication-factor = 3 }]
        fault = [{ at = '1s', do = 'isolate', target = 'client(producer-1)', for = '12s' }]
        expect.'*' = { failed = 0, unknown = 0 }
        [[workload]]
        kind = 'produce'
        topic = 't'
        records = 8
        rate = 2
        acks = 'all'
        config = { 'delivery.timeout.ms' = 4000, 'request.timeout.ms' = 2000 }";
    let answer = printed(&investigated(text, 0));
    assert!(answer.contains("Fix --set delivery.timeout.ms="), "{answer}");
    assert!(
        answer.contains("It fails if each fault and absence lasts three times as long."),
        "{answer}"
    );
}

#[test]
fn more_replicas_keep_those_that_a_file_lists() {
    let text = "# One copy.
        cluster = { brokers = 4, racks = ['a', 'a', 'b', 'c'] }
        topic = [{ name = 't', replicas = [[1], [4]] }]
        workload = [{ kind = 'produce', topic = 't', records = 1, acks = 'all' }]";
    let set = ["replication-factor=3".to_owned()];
    let (_, changed) = with_overrides(&read(text), text, &set).unwrap();
    assert_eq!(changed.variants[0].topics[0].replicas, [[1, 3, 4], [4, 1, 3]]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_known_cases_get_their_fix() {
    for (name, fix) in [
        ("failover-delay", "Fix --set request.timeout.ms=12000"),
        ("two-replicas-in-one-zone", "Fix move replicas of canary"),
        ("scale-down-stops-everyone", "Fix --set max.poll.records=20"),
        ("purge-setting-left-on", " in fault 1"),
        ("fetch-waits-for-bytes", "Fix --set fetch.max.wait.ms=500"),
        ("reader-seconds-behind", "Fix --set MinBytes=1"),
    ] {
        let text = std::fs::read_to_string(format!("tests/fixtures/answers/{name}.toml")).unwrap();
        let answer = printed(&investigated(&text, 0));
        assert!(answer.contains(fix), "{answer}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_reset_to_earliest_is_no_fix_for_records_that_are_deleted() {
    let text = include_str!("../../fixtures/answers/resetting-offset.toml");
    let answer = printed(&investigated(text, 0));
    assert!(answer.contains("Fix --set retention.ms="), "{answer}");

    let row = regex::Regex::new(r"auto.offset.reset=earliest [1-9]\d* 0 of 1").unwrap();
    assert!(row.is_match(&answer), "{answer}");
}

#[test]
fn a_later_mode_that_makes_the_harm_worse_does_not_lead() {
    let report =
        investigated(include_str!("../../fixtures/answers/first-send-after-quiet-days.toml"), 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].mode, Some(Mode::TransactionalIdUnknown), "{answer}");
    assert!(report.answered().any(|it| it.mode == Some(Mode::DeadMember)), "{answer}");
}

#[test]
fn more_replicas_and_more_brokers_can_be_set_in_either_order() {
    let text = "# Two brokers.
        cluster.brokers = 2
        topic = [{ name = 't', replicas = [[2]] }]
        workload = [{ kind = 'produce', topic = 't', records = 1, acks = 'all' }]";
    for set in ["replication-factor=3 and brokers=3", "brokers=3 and replication-factor=3"] {
        let (_, changed) = with_overrides(&read(text), text, &[set.to_owned()]).unwrap();
        assert_eq!(changed.variants[0].topics[0].replicas, [[2, 3, 1]]);
    }
}

fn answer_on(name: &str) -> String {
    let text = std::fs::read_to_string(format!("tests/fixtures/fixes/{name}.toml")).unwrap();
    printed(&investigated(&text, 0))
}

#[track_caller]
fn assert_has(answer: &str, parts: &[&str]) {
    for part in parts {
        assert!(answer.contains(part), "{part}\n{answer}");
    }
}

#[test]
fn a_number_moves_back_to_a_round_one_and_a_failed_record_has_no_longer_wait_than_its_life() {
    let answer = answer_on("retries-end-before-the-election");
    assert_has(&answer, &["Fix --set Producer.Retry.Max=200 ", "its retries were used up"]);
    assert!(!answer.contains("waited 7.8 s"), "{answer}");
}

#[test]
fn a_pool_never_gets_commits_of_single_workers_as_its_fix() {
    let answer = answer_on("pool-with-automatic-commits");
    assert_has(&answer, &["--set commit=after", "--set workers=1"]);

    let text = include_str!("../../fixtures/fixes/pool-with-automatic-commits.toml");
    let (without_limit, _) = text.split_once("[expect]").unwrap();
    assert_has(&printed(&investigated(without_limit, 0)), &["--set workers=1"]);

    // One worker is too slow for this limit, and more of them would skip records again.
    let limited = "# A pool commits first.
        topic = [{ name = 't', replication-factor = 3 }]
        expect.'*' = { skipped = 0, lag = '< 60' }
        [[workload]]
        kind = 'produce'
        topic = 't'
        acks = 'all'
        records = 150
        rate = 12
        [[workload]]
        kind = 'consume'
        topic = 't'
        group = 'pool'
        workers = 4
        commit = 'before'
        processing = '200ms'
        config = { 'auto.offset.reset' = 'earliest', 'group.instance.id' = 'a' }
        end = 'crash'
        end-at = '10s'
        back-after = '1s'";
    assert_has(
        &printed(&investigated(limited, 0)),
        &["Closest --set commit=after --set workers=1"],
    );
}

#[test]
fn a_change_that_harms_an_ordinary_day_is_a_trade() {
    let answer = answer_on("fast-request-commits-past-slow");
    assert_has(&answer, &["workers=20", "Each of several workers", "Trade --set workers=1"]);
    assert_has(&answer, &["without faults, processing-delay rises from 19.1 s to 391 s"]);
}

#[test]
fn work_that_has_not_run_yet_names_its_setting() {
    let answer = answer_on("disk-fills-before-first-retention");
    assert_has(&answer, &["Retention had not run yet", "Fix --set log.initial.task.delay.ms="]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn why_has_the_alternative_that_was_recorded_and_its_setting_is_tried_first() {
    let expired = answer_on("quiet-topic-loses-its-offset");
    assert_has(&expired, &["removed the commit after offsets.retention.minutes", "Fix --set"]);
    assert!(!expired.contains("no members"), "{expired}");

    let lost = answer_on("small-skipped");
    assert_has(&lost, &["has the brokers' min.insync.replicas", "broker.min.insync.replicas=2 0"]);
    assert_has(&lost, &["Fix stop broker 2 while it is unhealthy"]);

    let evicted = answer_on("batch-sometimes-over-five-minutes");
    assert_has(&evicted, &["Why: evicted while", "Fix --set max.poll.interval.ms=600000 "]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_sick_broker_is_stopped() {
    assert_has(&answer_on("degraded-disk-on-one-broker"), &["Fix stop broker 3 while"]);
    assert_has(&answer_on("gray"), &["the packets from broker 2", "Fix stop broker 2 while"]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_service_gets_one_list_that_passes_on_other_seeds() {
    let text = include_str!("../../fixtures/fixes/two-services.toml");
    let report = investigated(text, 0);
    let answer = printed(&report);
    assert_has(&answer, &["Fix --set", "enable.idempotence=true was false, for duplicated"]);
    assert_has(&answer, &["payments (librdkafka) socket.timeout.ms=", "group billing (java)"]);

    let fixed = read(&report.fix.unwrap().scenario);
    let passing = (101..=110).filter(|seed| passes(&fixed, *seed)).count();
    assert!(passing >= 9, "{passing} of 10\n{answer}");
}

pub fn passes(scenario: &Scenario, seed: u64) -> bool {
    let outcome = run_one(scenario, 0, seed, RunOptions::default());
    CheckedRun::with_metrics(scenario, 0, &outcome).conclusion.verdict == Verdict::AsExpected
}

/// The failure of rack a, with so many members and controllers in these racks.
fn in_racks(members: &str, controllers: &str) -> String {
    format!(
        "# Records are processed while a rack is gone.
        duration = '130s'
        topic = [{{ name = 't', partitions = 2, replication-factor = 3 }}]
        workload = [
          {{ kind = 'produce', topic = 't', rate = 1, acks = 'all' }},
          {{ kind = 'consume', topic = 't', group = 'g', clients = 2, rack = {members} }},
        ]
        fault = [{{ at = '8s', do = 'crash', target = 'rack(a)', for = '110s' }}]
        expect.'*' = {{ processing-delay = '< 90s' }}
        [cluster]
        controllers = 3
        racks = ['a', 'b', 'c']
        controller-racks = {controllers}"
    )
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn what_one_rack_has_too_much_of_is_spread_over_all() {
    let members = printed(&investigated(&in_racks("'a'", "['a', 'b', 'c']"), 0));
    assert_has(&members, &["Fix spread the members of g over the racks", "hits another rack"]);

    let voters = printed(&investigated(&in_racks("['b', 'c']", "['a', 'a', 'b']"), 0));
    assert_has(&voters, &["Fix --set 'controller-racks=", "hits another rack"]);
}

/// With two racks, one always has a majority of the controllers.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_placement_that_only_dodges_this_rack_is_no_fix() {
    let text =
        in_racks("['a', 'b']", "['a', 'a', 'b']").replace("['a', 'b', 'c']", "['b', 'a', 'b']");
    let report = investigated(&text, 0);
    assert!(report.experiment.as_ref().unwrap().is_testable);
    assert!(!printed(&report).contains("controller-racks"), "{}", printed(&report));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn replicas_leave_brokers_before_planned_work_and_not_before_a_crash() {
    let text = "# Two brokers are retired.
        duration = '40s'
        cluster = { brokers = 5, config = { 'min.insync.replicas' = 2 } }
        topic = [{ name = 't', replicas = [[1, 2, 3]] }]
        workload = [{ kind = 'produce', topic = 't', rate = 2, acks = 'all' }]
        fault = [
          { at = '10s', do = 'controlled-shutdown', target = 'broker(1)' },
          { at = '15s', do = 'controlled-shutdown', target = 'broker(2)' },
        ]
        expect.'*' = { lost = 0, write-outage = '< 15s' }";
    let planned = printed(&investigated(text, 0));
    assert_has(&planned, &["Fix first move the replicas of t away from brokers 1 and 2"]);

    let sudden = printed(&investigated(&text.replace("controlled-shutdown", "crash"), 0));
    assert!(!sudden.contains("move the replicas"), "{sudden}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn members_of_another_topic_get_their_own_group_unless_they_would_escape_its_limit() {
    let text = "# A member of another topic crashes, and its library has no static members.
        duration = '30s'
        topic = [{ name = 'a', replication-factor = 3 }, { name = 'b', replication-factor = 3 }]
        workload = [
          { kind = 'produce', topic = 'a', rate = 5, acks = 'all' },
          { kind = 'produce', topic = 'b', rate = 2, acks = 'all' },
          { kind = 'consume', topic = 'a', group = 'g' },
          { kind = 'consume', topic = 'b', group = 'g', client = 'kafka-go' },
        ]
        fault = [{ at = '8s', do = 'crash', target = 'client(consumer-2)', for = '1s' }]
        expect.'topic=a' = { processing-delay = '< 1s' }";
    let of_topic = printed(&investigated(text, 0));
    assert_has(&of_topic, &["Fix give the members of g that read b a group of their own"]);

    let of_group = printed(&investigated(&text.replace("topic=a", "group=g"), 0));
    assert!(!of_group.contains("group of their own"), "{of_group}");
}

#[test]
fn a_confirmation_passes_only_if_the_harm_occurs_and_the_change_ends_it() {
    let text = include_str!("../../fixtures/fixes/retries-end-before-the-election.toml");
    let both = investigated(text, 0).fix.unwrap().confirmation.unwrap();
    let [before, after] = [&both.before, &both.after].map(|text| read(text));
    assert!(passes(&before, 1) && passes(&after, 1));

    for (mut scenario, other) in [(before.clone(), &after), (after.clone(), &before)] {
        scenario.variants[0].workloads.clone_from(&other.variants[0].workloads);
        assert!(!passes(&scenario, 1));
    }
}

#[test]
fn the_value_of_an_axis_is_a_step_for_every_client() {
    let text = "# Only one topic loses records.
        matrix.acks = ['1']
        topic = [{ name = 'a', replicas = [[1, 2, 3]] }, { name = 'b', replicas = [[2, 3]] }]
        workload = [
          { kind = 'produce', topic = 'a', records = 40, rate = 10 },
          { kind = 'produce', topic = 'b', records = 40, rate = 10 },
        ]
        fault = [
          { at = '1s', do = 'partition', groups = [['broker(1)'], ['broker(2)', 'broker(3)']] },
          { at = '2s', do = 'crash', target = 'broker(1)', for = '20s' },
        ]
        expect.'*' = { lost = 0 }";
    let answer = printed(&investigated(text, 0));
    assert_has(&answer, &["producers of a (java) acks=all", "producers of b (java) acks=all"]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_fix_for_a_full_disk_holds_in_a_longer_run() {
    let text = include_str!("../../fixtures/fixes/unbounded-topic.toml");
    let fix = investigated(text, 0).fix.unwrap();
    let longer = fix.scenario.replace("600s", "1500s");
    assert!(longer != fix.scenario && passes(&read(&longer), 2), "{}", fix.tried.change);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn patience_is_no_fix_for_an_outage_that_only_the_test_ends() {
    let full_disk = answer_on("patience-until-the-test-ends");
    assert_has(&full_disk, &["Trade --set retention.bytes="]);

    let text = "# All brokers crash for good.
        duration = '200s'
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', rate = 1, acks = 'all' }]
        fault = [{ at = '5s', do = 'crash', target = 'brokers' }]
        expect.'*' = { failed = 0 }";
    let patient = |text: &str| {
        let fix = investigated(text, 0).fix;
        fix.is_some_and(|it| it.tried.change.as_str().contains("delivery.timeout.ms"))
    };
    assert!(!patient(text));
    assert!(patient(&text.replace("'brokers'", "'brokers', for = '150s'")));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_loss_leads_before_a_rule_that_an_old_release_breaks() {
    let answer = answer_on("unclean-in-an-old-release");
    assert_has(&answer, &["Why (lost): unclean election", "enable=false was true, for lost"]);
    assert_has(&answer, &["kafka=4.4 was 2.4, for committed-under-min-isr"]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn replicas_do_not_leave_a_broker_to_which_the_file_moves_them() {
    let answer = answer_on("stopped-during-a-reassignment");
    assert!(answer.contains("Needs") && !answer.contains("move the replicas"), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn members_that_would_stay_idle_are_no_fix() {
    let text = "# A rebalance repeats nothing.
        topic = [{ name = 't', partitions = 4, replication-factor = 3 }]
        workload = [
          { kind = 'produce', topic = 't', rate = 50, records = 1500, keys = 20, acks = 'all' },
          { kind = 'consume', topic = 't', group = 'g', client = 'franz-go', processing = '25ms' },
          {
            kind = 'consume', topic = 't', group = 'g', client = 'franz-go', processing = '25ms',
            start = '15s',
          },
        ]
        expect.'*' = { reprocessed = 0 }";
    let answer = printed(&investigated(text, 0));

    // With four members from the start, the late ones would get no partition.
    assert!(!answer.contains("clients=4"), "{answer}");
    assert_has(&answer, &["clients=2 for group g"]);
}

#[test]
fn the_workloads_of_a_slow_group_share_one_member_for_each_partition() {
    let text = "# The group keeps up.
        topic = [{ name = 't', partitions = 4, replication-factor = 1 }]
        workload = [
          { kind = 'produce', topic = 't', rate = 6, records = 60, acks = 1, keys = 60 },
          { kind = 'consume', topic = 't', group = 'g', processing = '500ms' },
          { kind = 'consume', topic = 't', group = 'g', processing = '500ms' },
        ]
        expect.'*' = { processing-delay = '< 3s' }";
    assert_has(&printed(&investigated(text, 0)), &["Fix --set clients=2 "]);
}
