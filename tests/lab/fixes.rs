//! Cases whose right fix is known, and the rule that a weaker guarantee is never a fix.

use std::path::Path;
use std::sync::Mutex;

use faultline_experiment::{Budget, investigate};
use faultline_report::{Detail, Figure, JudgedRun, Look, Mode, RemedyKind, human};
use faultline_runner::pool::{cores, for_each, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{CommitStyle, Scenario, Variant, find_files, parse};
use faultline_testkit::sample;

fn read(text: &str) -> Scenario {
    parse("case", "", text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

fn investigated(text: &str, variant: usize) -> JudgedRun {
    let scenario = read(text);
    let outcome = run_one(&scenario, variant, scenario.seed, RunOptions::default());
    let mut report = JudgedRun::of(&scenario, variant, &outcome);
    investigate(&scenario, variant, text, &mut report, Budget::RUN);
    report
}

/// The answer on one line.
fn printed(report: &JudgedRun) -> String {
    let text = human(std::slice::from_ref(report), Look::plain(200), Detail::Brief);
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn case(name: &str) -> String {
    std::fs::read_to_string(format!("tests/lab/explanations/answers/{name}.toml")).unwrap()
}

#[test]
fn a_weaker_guarantee_is_a_trade_unless_the_file_expects_that_guarantee() {
    let text = "# Two of three replicas are down.
        topic = [{ name = 't', replicas = [[1, 2, 3]], config = { 'min.insync.replicas' = 2 } }]
        workload = [{ kind = 'produce', topic = 't', records = 40, rate = 1, acks = 'all' }]
        fault = [
          { at = '2s', do = 'crash', target = 'broker(2)', for = '40s' },
          { at = '2s', do = 'crash', target = 'broker(3)', for = '40s' },
        ]\n";
    let report = investigated(text, 0);
    let answer = printed(&report);
    assert!(answer.contains("Trade min.insync.replicas=1"), "{answer}");
    assert!(!answer.contains("Fix min.insync.replicas=1"), "{answer}");
    assert_eq!(serde_json::json!(report.remedies[0])["kind"], "trade");

    let report = investigated(&format!("{text}expect = {{ '*' = {{ lost = 0 }} }}"), 0);
    assert!(report.remedies.iter().all(|it| !it.change.contains("min.insync.replicas")));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_obstacle_behind_the_first_is_named() {
    let report = investigated(&case("pay"), 0);
    let answer = printed(&report);
    let next = report.experiments[0].next_obstacle.as_ref().map(|it| it.mode);
    assert_eq!(next, Some(Mode::BelowMinIsr), "{answer}");
    assert!(answer.contains("a second obstacle"), "{answer}");
    assert!(answer.contains("behind this one needs fault 1"), "{answer}");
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
        assert!(answer.contains("Fix one machine at a time"), "{answer}");
        assert!(!answer.contains("unclean"), "{answer}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_third_voter_brings_its_node_and_removes_the_consequences() {
    let report = investigated(&case("two-voters"), 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].mode, Some(Mode::NoController), "{answer}");
    assert!(answer.contains("Fix brokers=3 and controllers=3"), "{answer}");
    assert!(answer.contains("It follows from “no controller”"), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_copy_to_an_empty_disk_is_needed_and_gets_a_throttle() {
    let report = investigated(&case("replacement-without-throttle"), 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].needs, Some(vec![2]), "{answer}");
    assert!(answer.contains("Fix leader.replication.throttled.rate="), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn patience_is_no_fix_for_a_queue_that_keeps_growing() {
    let report = investigated(&case("producer-backlog"), 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].mode, Some(Mode::ProducerBacklog), "{answer}");
    assert_eq!(report.modes[0].needs, Some(Vec::new()), "{answer}");
    assert!(answer.contains("Trade rate="), "{answer}");
    assert!(report.remedies.iter().all(|it| it.kind == RemedyKind::Trade), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_new_assignor_needs_the_old_members_to_stop() {
    let text = include_str!("../fixtures/answers/assignor-changed-in-a-roll.toml");
    let answer = printed(&investigated(text, 0));
    assert!(answer.contains("Fix stop the old members of app"), "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_fix_holds_whichever_record_fails() {
    let report = investigated(include_str!("../fixtures/answers/batch-again.toml"), 0);
    let fix = &report.remedies[0];
    assert_eq!((fix.kind, fix.effect.after), (RemedyKind::Fix, 0));
    assert!(fix.scenario.contains("record = 50"));

    for record in (41..60).step_by(3) {
        let moved = read(&fix.scenario.replace("record = 50", &format!("record = {record}")));
        let outcome = run_one(&moved, 0, moved.seed, RunOptions::default());
        let repeats = JudgedRun::figures(&moved, 0, &outcome).metric("reprocessed");
        assert_eq!(repeats, 0, "{} with record {record}", fix.change);
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_fix_of_one_mode_is_not_called_useless_under_another() {
    let text = include_str!("../fixtures/answers/resetting-offset.toml");
    for away in ["50s", "60s", "70s"] {
        let report = investigated(&text.replace("60s", away), 0);
        let answer = printed(&report);
        assert!(answer.contains("auto.offset.reset=earliest"), "{answer}");
        for remedy in &report.remedies {
            assert!(!answer.contains(&format!("{} does not help", remedy.change)), "{answer}");
        }
    }
}

#[test]
fn a_budget_for_one_harm_goes_to_the_one_that_was_asked_about() {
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
    let mut report = JudgedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));
    investigate(&scenario, 0, text, &mut report, Budget { runs: 24, ..Budget::RUN });

    let answer = printed(&report);
    assert_eq!(report.modes[0].needs, Some(vec![2]), "{answer}");
    assert!(answer.contains("Fix replication.factor=3"), "{answer}");
    assert!(report.experiments[1..].iter().any(|it| it.untried.is_some()), "{answer}");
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
            let remedies = investigated(&text, index).remedies;
            for fix in remedies.iter().filter(|it| it.kind == RemedyKind::Fix) {
                let after = strengths(&read(&fix.scenario).variants[0]);
                for (name, before) in strengths(variant) {
                    let is_weaker = after.iter().any(|it| it.0 == name && it.1 < before);
                    assert!(!is_weaker, "{file:?}: {} weakens {name}", fix.change);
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
    let no_record_waits = include_str!("../fixtures/answers/second-consumer-hangs.toml");
    let records_wait = include_str!("../fixtures/answers/workers-idle-after-restart.toml");

    for (text, why) in [(no_record_waits, None), (records_wait, Some(Mode::Rebalance))] {
        let report = investigated(text, 0);
        let answer = printed(&report);
        assert_eq!(report.first_story().and_then(|it| it.mode), why, "{answer}");
        assert_eq!(report.experiments[0].damage.figure(), Some(Figure::Rebalancing), "{answer}");
        assert!(!answer.contains("a second obstacle"), "{answer}");
        assert!(why.is_none() || report.stories[0].mode == why, "{answer}");
    }
}

#[test]
fn an_eviction_after_the_commit_claims_no_missed_commit() {
    let text = include_str!("../fixtures/answers/second-consumer-hangs.toml");
    let (unasked, _) = text.split_once("[expect]").unwrap();
    let answer = printed(&investigated(unasked, 0));
    assert!(answer.contains("so it lost its partitions. "), "{answer}");
    assert!(answer.contains("not yet committed, if any,"), "{answer}");
}

#[test]
fn a_mode_does_not_follow_from_a_later_one_that_makes_it_worse() {
    let text = include_str!("../fixtures/answers/first-send-after-quiet-days.toml");
    let report = investigated(text, 0);
    let answer = printed(&report);
    assert_eq!(report.modes[0].mode, Some(Mode::TransactionalIdUnknown), "{answer}");
    assert!(report.answered().any(|it| it.mode == Some(Mode::DeadMember)), "{answer}");
    assert!(!answer.contains("It follows from “waiting for a dead member”"), "{answer}");
}

#[test]
fn a_fix_has_the_amounts_of_its_own_run_although_other_seeds_differ() {
    let mut differing_means = 0;
    for seed in sample(3, 1..=20) {
        let text = format!(
            "# The seed decides how much the only replica has not flushed.
            seed = {seed}
            cluster.brokers = 1
            topic = [{{ name = 't', replication-factor = 1 }}]
            workload = [{{ kind = 'produce', topic = 't', records = 40, rate = 20, acks = 'all' }}]
            fault = [{{ at = '1s..1.8s', do = 'power-loss', target = 'broker(1)', for = '1s' }}]"
        );
        let report = investigated(&text, 0);
        let fix = &report.remedies[0];
        let fixed = read(&fix.scenario);
        let outcome = run_one(&fixed, 0, seed, RunOptions::default());

        let before = report.figures.shown(Figure::Lost);
        let after = JudgedRun::figures(&fixed, 0, &outcome).figures.shown(Figure::Lost);
        let answer = printed(&report);
        assert!(answer.starts_with(&format!("{before} of ")), "{answer}");
        assert!(answer.contains(&format!("records fall from {before} to {after} (")), "{answer}");
        if fix.effect.before != before {
            differing_means += 1;
        }
    }
    assert!(differing_means > 0);
}
