use std::collections::BTreeSet;

use faultline_explain::{Wanted, explain};
use faultline_report::{all_tried, answer};
use faultline_runner::run::{RunOptions, run_one};
use faultline_statement::Mode;
use faultline_verdict::Factor::{Defect, Fault};

use super::*;

/// One broker with the only replica, and a producer that writes for four seconds.
const SINGLE: &str = r#"# A test.
[cluster]
brokers = 3
[[topic]]
name = "orders"
replication-factor = 1
[[workload]]
kind = "produce"
topic = "orders"
records = 20
rate = 5
acks = "all"
"#;

fn fault(at: &str, action: &str, target: &str, lasts: &str) -> String {
    format!(
        "[[fault]]\nat = \"{at}\"\ndo = \"{action}\"\ntarget = \"{target}\"\nfor = \"{lasts}\"\n"
    )
}

fn investigated(text: &str, resources: impl Into<Resources>) -> JudgedRun {
    let scenario = faultline_scenario::parse("test", "test.toml", text)
        .unwrap_or_else(|it| panic!("{}", it.render(false, 100)));
    let mut report = JudgedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));
    investigate(&scenario, 0, text, &mut report, resources);
    report
}

fn of(report: &JudgedRun, harm: Harm) -> &Experiment {
    report
        .experiments
        .iter()
        .find(|it| it.damage == harm)
        .unwrap_or_else(|| panic!("{:?}", report.experiments))
}

fn changes(report: &JudgedRun, harm: Harm) -> Vec<&str> {
    report
        .remedies
        .iter()
        .filter(|it| it.effect.damage == harm)
        .map(|it| it.change.as_str())
        .collect()
}

#[test]
fn two_faults_that_each_suffice_are_both_named_and_a_harmless_one_is_not() {
    let faults = [
        fault("1s", "crash", "leader(orders-0)", "40s"),
        fault("2s", "pause", "controller", "100ms"),
        fault("1s", "isolate", "client(producer-1)", "40s"),
    ];
    let report = investigated(&(SINGLE.to_owned() + &faults.concat()), Budget::RUN);
    let paused = of(&report, Harm::WriteOutage);
    assert_eq!(paused.causes, Causes::Sets(vec![vec![Fault(1)], vec![Fault(3)]]));
    let cause = answer(&report, Default::default()).cause.unwrap().to_lowercase();
    assert_eq!(
        ["fault 1", "fault 2", "fault 3"].map(|fault| cause.contains(fault)),
        [true, false, true],
        "{cause}"
    );
    assert_eq!(
        changes(&report, Harm::WriteOutage),
        [""; 0],
        "no setting reaches an isolated producer"
    );
    assert!(
        all_tried(&report)[1].starts_with("- Tried in vain: replication.factor=3"),
        "{:?}",
        all_tried(&report)
    );
}

#[test]
fn more_replicas_come_before_an_fsync_and_need_more_brokers() {
    let text = SINGLE.replace("brokers = 3", "brokers = 1")
        + &fault("3s", "power-loss", "leader(orders-0)", "1s");
    let report = investigated(&text, Budget::RUN);
    assert_eq!(changes(&report, Harm::Lost), ["brokers=3 and replication.factor=3"]);
}

#[test]
fn a_file_may_begin_with_the_table_that_a_remedy_replaces() {
    let crash = fault("3s", "power-loss", "leader(orders-0)", "1s");
    for table in ["[matrix]\n'linger.ms' = [5]", "[expect]\n'*' = { lost = 0 }"] {
        let text = SINGLE.replace("[cluster]", &format!("{table}\n[cluster]")) + &crash;
        let report = investigated(&text, Budget::RUN);
        assert_eq!(changes(&report, Harm::Lost), ["replication.factor=3"], "{table}");
    }
}

#[test]
fn an_fsync_is_the_last_resort_and_has_its_price() {
    let text = SINGLE
        .replace("factor = 1", "factor = 3")
        .replace("[cluster]", "[cluster]\ndisk = \"hdd\"");
    let report = investigated(&(text + &fault("3s", "power-loss", "brokers", "1s")), Budget::RUN);
    assert_eq!(changes(&report, Harm::Lost), ["flush.messages=1"]);
    assert_eq!(of(&report, Harm::Lost).false_remedy.as_deref(), Some("min.insync.replicas=2"));
    assert!(report.remedies[0].p99_rise_ms > 0, "{:?}", report.remedies[0]);
}

#[test]
fn a_defect_is_named_first_and_its_removal_is_the_remedy() {
    let text = include_str!("../../../scenarios/replication/truncate-to-high-watermark.toml");
    let scenario = faultline_scenario::parse("test", "test.toml", text).expect("it is shipped");
    let variant = scenario
        .variants
        .iter()
        .position(|it| !it.cluster.defects.is_empty())
        .expect("one has the defect");
    let mut report = JudgedRun::of(
        &scenario,
        variant,
        &run_one(&scenario, variant, scenario.seed, RunOptions::default()),
    );
    investigate(&scenario, variant, text, &mut report, Budget::RUN);
    assert!(matches!(
        &report.experiments[0].causes,
        Causes::Sets(sets) if sets[0][0] == Defect("truncate-to-hw")
    ));
    assert!(
        answer(&report, Default::default())
            .cause
            .unwrap()
            .starts_with("The defect truncate-to-hw caused this")
    );
    assert_eq!(Vec::from_iter(report.remedies.iter().map(|it| &it.change)), ["defects=none"]);
}

#[test]
fn a_small_budget_gives_no_remedy_and_says_so() {
    let text = SINGLE.to_owned() + &fault("1s", "crash", "leader(orders-0)", "40s");
    for budget in [Budget { runs: 3, ..Budget::RUN }, Budget { events: 100, ..Budget::RUN }] {
        let report = investigated(&text, budget);
        assert_eq!(
            (report.remedies.len(), &of(&report, Harm::WriteOutage).causes),
            (0, &Causes::NotKnown)
        );
        assert!(
            all_tried(&report).concat().ends_with("run `faultline replay test.toml --seed 1`."),
            "{:?}",
            all_tried(&report)
        );
    }
}

#[test]
fn neither_the_jobs_nor_a_given_original_change_where_the_budget_ends() {
    let text = SINGLE.to_owned() + &fault("1s", "crash", "leader(orders-0)", "40s");
    let scenario = faultline_scenario::parse("test", "test.toml", &text).expect("it is valid");
    let outcome = run_one(&scenario, 0, 1, RunOptions::default());

    let mut has_untried_change = false;
    let mut has_remedy = false;
    for runs in [10, 14, 60] {
        let budget = Budget { events: runs * (outcome.events + outcome.messages), ..Budget::RUN };
        let alone = investigated(&text, budget);

        let original = Some(Original::of(&scenario, 0, &outcome));
        let together =
            investigated(&text, Resources { budget, workers: Workers::new(5), original });
        assert_eq!(alone.experiments, together.experiments);
        assert_eq!(alone.remedies, together.remedies);

        has_remedy |= !alone.remedies.is_empty();
        if let Some(change) =
            alone.experiments[0].untried.as_ref().and_then(|it| it.changes.first())
        {
            has_untried_change = true;
            assert!(all_tried(&alone).last().unwrap().contains(change.as_str()));
        }
    }
    assert!(has_untried_change);
    assert!(has_remedy);
}

#[test]
fn a_prepared_trial_runs_once_and_is_paid_for_only_when_it_is_asked_for() {
    let scenario = faultline_scenario::parse("test", "", SINGLE).expect("it is valid");
    let workers = Workers::new(3);
    let budget = Budget { runs: 3, ..Budget::RUN };
    let mut lab = Lab::open(
        &scenario,
        1,
        None,
        Resources { budget, workers: workers.clone(), original: None },
    );
    let plan = lab.plan(lab::Difference::None);

    lab.prepare_seeds(&plan, 2..);
    assert_eq!(workers.finished_trials(), 3);

    let is_granted = [2, 9, 3, 4].map(|seed| lab.trial(&plan, seed).is_ok());
    assert_eq!(is_granted, [true, true, true, false]);
    assert_eq!(workers.finished_trials(), 4);
}

#[test]
fn a_trial_is_paid_for_once() {
    let scenario = faultline_scenario::parse("test", "", SINGLE).expect("it is valid");
    let mut lab = Lab::open(&scenario, 1, None, Budget { runs: 1, ..Budget::RUN });
    let plan = lab.plan(lab::Difference::None);

    let is_granted = [1, 2, 2, 3].map(|seed| lab.trial(&plan, seed).is_ok());
    assert_eq!(is_granted, [true, true, true, false]);
}

#[test]
fn rare_damage_needs_more_seeds() {
    let trial = {
        let scenario = faultline_scenario::parse("test", "", SINGLE).expect("it is valid");
        Lab::open(&scenario, 1, None, Budget::NONE).original.clone()
    };
    let gauge = Gauge { harm: Harm::Lost, mode: None, with: None };
    let is_enough = |damaged: usize, chance| {
        Survey { gauge, damaged: vec![trial.clone(); damaged], spared: Vec::new(), chance }
            .is_enough()
    };
    assert_eq!([is_enough(4, 0.2), is_enough(5, 0.2)], [false, true]);
    assert_eq!([is_enough(5, 0.5), is_enough(7, 0.5), is_enough(8, 0.5)], [false, false, true]);
}

#[test]
fn a_change_settles_the_defaults_that_depend_on_it() {
    let acks = edit::Edit {
        place: edit::Place::Producer,
        key: "acks".into(),
        value: "all".into(),
        topics: vec!["orders".into()],
        groups: Vec::new(),
        caveat: None,
    };
    let is_idempotent = |text: &str| {
        let scenario = faultline_scenario::parse("test", "", text).expect("it is valid");
        let (_, changed) = edit::Change { edits: vec![acks.clone()], procedure: None, parts: 1 }
            .apply(text, &scenario)?;
        Some(changed.variants[0].workloads[0].producer_config().unwrap().enable_idempotence)
    };
    assert_eq!(
        is_idempotent(&SINGLE.replace("acks = \"all\"", "config = { acks = 1 }")),
        Some(true)
    );
    assert_eq!(
        is_idempotent(&SINGLE.replace("\"all\"", "1\nconfig = { \"enable.idempotence\" = false }")),
        Some(false)
    );
    assert_eq!(is_idempotent(SINGLE), None, "nothing changes");
}

#[test]
fn records_that_are_skipped_in_several_ways_get_a_mode_for_each() {
    let text = r#"# A late and slow group misses records twice.
        cluster = { brokers = 1, config = { "log.retention.check.interval.ms" = 1000, "offsets.topic.replication.factor" = 1 } }
        topic = [{ name = "orders", replication-factor = 1, config = { "retention.ms" = 5000, "segment.ms" = 2000 } }]
        [[workload]]
        kind = "produce"
        topic = "orders"
        records = 500
        rate = 10
        acks = "all"
        [[workload]]
        kind = "consume"
        topic = "orders"
        group = "billing"
        start = "0s"
        processing = "300ms"
        config = { "max.poll.records" = 10, "max.partition.fetch.bytes" = 1000 }
    "#;
    let scenario = faultline_scenario::parse("test", "test.toml", text)
        .unwrap_or_else(|it| panic!("{}", it.render(false, 100)));
    let stories = explain(
        &scenario.variants[0],
        &run_one(&scenario, 0, 1, RunOptions::default()),
        &Wanted::All,
    )
    .expect("it has stories");
    let skips = stories.iter().filter(|it| it.is(Harm::Skipped)).map(|it| it.mode);
    let modes = [Mode::DeletedByRetention, Mode::StartedAtLatest, Mode::ResetJumped];
    assert_eq!(BTreeSet::from_iter(skips), BTreeSet::from(modes.map(Some)));
}

#[test]
fn a_program_that_ends_without_flush_is_not_sent_to_a_shorter_linger() {
    let text = r#"# A program ends with records in its buffer.
        topic = [{ name = "orders", replication-factor = 3 }]
        workload = [{ kind = "produce", topic = "orders", records = 100, rate = 100, acks = "all", exit-after = "1s", config = { "linger.ms" = 700 } }]
    "#;
    let report = investigated(text, Budget::RUN);
    assert_eq!(changes(&report, Harm::Failed), ["exit-after=never"]);
    let end = faultline_verdict::Factor::End("producer-1".into());
    assert_eq!(of(&report, Harm::Failed).causes, Causes::Sets(vec![vec![end]]));
}
