use std::collections::BTreeSet;

use faultline_explanation::{Wanted, explain};
use faultline_run_report::{Answer, Look, answer, tried};
use faultline_runner::run::{RunOptions, run_one};
use faultline_statement::Mode;
use faultline_trial::Workers;
use faultline_verdict::Factor::{Defect, Fault};
use faultline_verdict::{FixKind, Language, Limit};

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

fn investigated(text: &str, resources: impl Into<Resources>) -> CheckedRun {
    let scenario = faultline_scenario::parse("test", "test.toml", text)
        .unwrap_or_else(|it| panic!("{}", it.render(false, 100)));
    let mut report = CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));
    investigate(&scenario, 0, text, &mut report, resources);
    report
}

fn of(report: &CheckedRun, harm: Harm) -> &Experiment {
    let experiment = report.experiment.as_ref().expect("the run has harm");
    assert_eq!(experiment.harm, harm);
    experiment
}

/// The change of the fix, if there is one.
fn fix(report: &CheckedRun) -> Option<&str> {
    let fix = report.fix.as_ref().filter(|it| it.kind == FixKind::Fix)?;
    Some(fix.tried.change.as_str())
}

/// The answer on one line.
fn printed(report: &CheckedRun) -> String {
    let answer = Answer::of(std::slice::from_ref(report), Language::English);
    answer.text(Look::plain(200)).split_whitespace().collect::<Vec<_>>().join(" ")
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
    assert_eq!(report.fix, None, "no setting reaches an isolated producer");

    let lines = tried(&report, Language::English);
    assert!(lines.iter().any(|line| line.starts_with("- replication-factor=3: ")), "{lines:?}");
    assert!(printed(&report).contains("Advice See `faultline help "), "{}", printed(&report));
}

#[test]
fn more_replicas_come_before_an_fsync_and_need_more_brokers() {
    let text = SINGLE.replace("brokers = 3", "brokers = 1")
        + &fault("3s", "power-loss", "leader(orders-0)", "1s");
    let report = investigated(&text, Budget::RUN);
    assert_eq!(fix(&report), Some("brokers=3 and replication-factor=3"));
}

/// Their spellings have millions of combinations.
#[test]
fn each_of_many_settings_gets_its_own_shortest_argument() {
    use crate::edit::{Change, Edit, Place};

    let text = "# Two topics.
        topic = [{ name = 'a', replication-factor = 3 }, { name = 'b', replication-factor = 3 }]
        workload = [
            { kind = 'produce', topic = 'a', records = 1, acks = 'all' },
            { kind = 'produce', topic = 'b', records = 1, acks = 'all' },
        ]";
    let keys = "batch.size buffer.memory delivery.timeout.ms max.block.ms max.request.size retries \
                metadata.max.age.ms connections.max.idle.ms reconnect.backoff.max.ms \
                retry.backoff.max.ms reconnect.backoff.ms";
    let edit = |key: &str, topics: &[&str]| Edit {
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        ..Edit::new(Place::Producer, key, "200000")
    };

    let mut edits = Vec::from_iter(keys.split(' ').map(|key| edit(key, &["a"])));
    edits.push(edit("socket.connection.setup.timeout.max.ms", &["a", "b"]));
    let scenario = faultline_scenario::parse("case", "", text).unwrap();
    let edited = File::new(&scenario, 0, text).edited(&Change::of(edits), false).unwrap();

    let set = edited.set.unwrap();
    let (last, of_one_topic) = set.split_last().unwrap();
    assert_eq!(of_one_topic.iter().filter(|it| it.starts_with("topic(a).")).count(), 11, "{set:?}");
    assert!(!last.starts_with("topic("), "{set:?}");
}

#[test]
fn more_retries_get_the_warning_that_holds_for_each_library() {
    use crate::edit::{Change, Edit, Place, RETRY_REPEATS};

    for (library, is_idempotent, warning) in [
        ("java", false, Some("retry-repeats")),
        ("java", true, None),
        ("librdkafka", false, Some("retry-repeats")),
        ("librdkafka", true, None),
        ("kafkajs", false, Some("retry-repeats")),
        ("kafkajs", true, Some("retry-reuses-sequence")),
    ] {
        let text = format!(
            "# One producer.
            topic = [{{ name = 't', replication-factor = 3 }}]
            workload = [{{ kind = 'produce', topic = 't', records = 1, acks = 'all', \
                client = '{library}', config = {{ 'enable.idempotence' = {is_idempotent} }} }}]"
        );
        let variant = &faultline_scenario::parse("case", "", &text).unwrap().variants[0];
        let change = Change::of(vec![Edit {
            topics: vec!["t".to_owned()],
            caveat: Some(RETRY_REPEATS),
            ..Edit::new(Place::Producer, "retries", "100")
        }]);

        let mut caveats = change.caveats([variant, variant]);
        caveats.retain(|name| name.starts_with("retry-"));
        assert_eq!(caveats, Vec::from_iter(warning), "{text}");
    }
}

#[test]
fn a_file_may_begin_with_the_table_that_a_fix_replaces() {
    let crash = fault("3s", "power-loss", "leader(orders-0)", "1s");
    for table in ["[matrix]\n'linger.ms' = [5]", "[expect]\n'*' = { lost = 0 }"] {
        let text = SINGLE.replace("[cluster]", &format!("{table}\n[cluster]")) + &crash;
        let report = investigated(&text, Budget::RUN);
        assert_eq!(fix(&report), Some("replication-factor=3"), "{table}");
    }
}

#[test]
fn an_fsync_is_the_last_resort_and_has_its_price() {
    let text = SINGLE
        .replace("factor = 1", "factor = 3")
        .replace("[cluster]", "[cluster]\ndisk = \"hdd\"");
    let report = investigated(&(text + &fault("3s", "power-loss", "brokers", "1s")), Budget::RUN);
    assert_eq!(fix(&report), Some("flush.messages=1"));
    assert!(printed(&report).contains("min.insync.replicas=2 "), "people expect that to help");
    assert!(report.fix.unwrap().calm.latency_rise_ms > 0);
}

#[test]
fn a_defect_is_named_first_and_its_removal_is_the_fix() {
    let text = include_str!("../../../scenarios/replication/truncate-to-high-watermark.toml");
    let scenario = faultline_scenario::parse("test", "test.toml", text).expect("it is shipped");
    let variant = scenario
        .variants
        .iter()
        .position(|it| !it.cluster.defects.is_empty())
        .expect("one has the defect");
    let mut report = CheckedRun::of(
        &scenario,
        variant,
        &run_one(&scenario, variant, scenario.seed, RunOptions::default()),
    );
    investigate(&scenario, variant, text, &mut report, Budget::RUN);
    assert!(matches!(
        &report.experiment.as_ref().unwrap().causes,
        Causes::Sets(sets) if sets[0][0] == Defect("truncate-to-hw")
    ));
    assert!(
        answer(&report, Default::default())
            .cause
            .unwrap()
            .starts_with("The defect truncate-to-hw caused this")
    );
    assert_eq!(fix(&report), Some("defects=none"));
}

#[test]
fn a_small_budget_gives_no_fix_and_says_so() {
    let text = SINGLE.to_owned() + &fault("1s", "crash", "leader(orders-0)", "40s");
    for budget in [Budget { runs: 3, ..Budget::RUN }, Budget { events: 100, ..Budget::RUN }] {
        let report = investigated(&text, budget);
        assert_eq!(report.fix, None);
        assert_eq!(of(&report, Harm::WriteOutage).causes, Causes::NotKnown);

        let open = "Open The experiments ran out of budget. `faultline replay test.toml --seed 1`";
        assert!(printed(&report).contains(open), "{}", printed(&report));
    }
}

/// The run of a fix knows how long it took on this machine.
fn timeless(fix: &Option<faultline_verdict::Fix>) -> Option<faultline_verdict::Fix> {
    let mut fix = fix.clone()?;
    if let Some(run) = &mut fix.run {
        run.recording.wall_ms = 0;
    }
    Some(fix)
}

#[test]
fn neither_the_jobs_nor_a_given_original_change_where_the_budget_ends() {
    let text = SINGLE.to_owned() + &fault("1s", "crash", "leader(orders-0)", "40s");
    let scenario = faultline_scenario::parse("test", "test.toml", &text).expect("it is valid");
    let outcome = run_one(&scenario, 0, 1, RunOptions::default());

    let mut ends = Vec::new();
    for runs in [10, 16, 120] {
        let budget = Budget { events: runs * (outcome.events + outcome.messages), ..Budget::RUN };
        let alone = investigated(&text, budget);

        let original = Some(Original::of(&scenario, 0, &outcome));
        let resources = Resources { budget, workers: Workers::new(5), original, sweep: None };
        let together = investigated(&text, resources);
        assert_eq!(alone.experiment, together.experiment);
        assert_eq!(timeless(&alone.fix), timeless(&together.fix));
        ends.push((alone.experiment.unwrap().stopped_by, alone.fix.is_some()));
    }
    assert_eq!(ends, [(Some(Limit::Budget), false), (Some(Limit::Budget), false), (None, true)]);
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
        Resources { budget, workers: workers.clone(), original: None, sweep: None },
    );
    let plan = lab.plan();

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
    let plan = lab.plan();

    let is_granted = [1, 2, 2, 3].map(|seed| lab.trial(&plan, seed).is_ok());
    assert_eq!(is_granted, [true, true, true, false]);
}

#[test]
fn rare_harm_needs_more_seeds() {
    let trial = {
        let scenario = faultline_scenario::parse("test", "", SINGLE).expect("it is valid");
        Lab::open(&scenario, 1, None, Budget::NONE).original.clone()
    };
    let is_enough = |damaged: usize, chance| {
        Survey {
            harm: Harm::Lost,
            damaged: vec![trial.clone(); damaged],
            spared: Vec::new(),
            chance,
        }
        .is_enough()
    };
    assert_eq!([is_enough(4, 0.2), is_enough(5, 0.2)], [false, true]);
    assert_eq!([is_enough(5, 0.5), is_enough(7, 0.5), is_enough(8, 0.5)], [false, false, true]);
}

#[test]
fn a_change_settles_the_defaults_that_depend_on_it() {
    let acks = edit::Edit {
        topics: vec!["orders".into()],
        ..edit::Edit::new(edit::Place::Producer, "acks", "all")
    };
    let is_idempotent = |text: &str| {
        let scenario = faultline_scenario::parse("test", "", text).expect("it is valid");
        let change = edit::Change::of(vec![acks.clone()]);
        let changed = File::new(&scenario, 0, text).edited(&change, false)?.scenario;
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
    let explanations = explain(
        &scenario.variants[0],
        &run_one(&scenario, 0, 1, RunOptions::default()),
        &Wanted::All,
    )
    .expect("it has explanations");
    let skips = explanations.iter().filter(|it| it.is(Harm::Skipped)).map(|it| it.mode);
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
    assert_eq!(fix(&report), Some("exit-after=never"));
    let end = faultline_verdict::Factor::End("producer-1".into());
    assert_eq!(of(&report, Harm::Failed).causes, Causes::Sets(vec![vec![end]]));
}

/// A crash with a limit on its outage, and so many records a second for four partitions.
fn failover(rate: u64) -> String {
    format!(
        "# A leader crashes.
        topic = [{{ name = 't', partitions = 4, replication-factor = 3 }}]
        workload = [{{ kind = 'produce', topic = 't', records = {}, rate = {rate}, acks = 'all' }}]
        fault = [{{ at = '2s', do = 'crash', target = 'leader(t-0)', for = '20s' }}]
        expect.'*' = {{ lost = 0, write-outage = '< 6s' }}",
        rate * 15
    )
}

/// The budget that pays for so many runs of a scenario.
fn budget_of(runs: f64, text: &str) -> Budget {
    let scenario = faultline_scenario::parse("test", "", text).expect("it is valid");
    let outcome = run_one(&scenario, 0, 1, RunOptions::default());
    Budget { events: (runs * (outcome.events + outcome.messages) as f64) as u64, ..Budget::RUN }
}

#[test]
fn a_large_scenario_is_searched_on_a_copy_and_confirmed_at_full_size() {
    let text = failover(200);

    // The idle cluster is much of this small run, so its copy is only a few times cheaper.
    let report = investigated(&text, budget_of(30.0, &text));
    let answer = printed(&report);

    let copy = of(&report, Harm::WriteOutage).small_copy.as_ref().expect(&answer);
    assert_eq!((copy.records, copy.is_weighted), (120, false));
    assert!(answer.contains("on a copy with 120 of the 3,000 records"), "{answer}");
    assert!(answer.contains("which confirms it"), "{answer}");

    // An answer that leaves its fix to a list of settings must not confirm it either.
    let without_fix = Answer::without_fix(std::slice::from_ref(&report), Language::English);
    let rest = without_fix.second_part(Look::plain(200));
    assert!(rest.contains("on a copy") && !rest.contains("At full size"), "{rest}");

    // The saved copy is the one that has run, and the fix is about the file itself.
    let saved = faultline_scenario::parse("copy", "", &copy.scenario).unwrap();
    assert_eq!(saved.variants[0].producers().next().unwrap().1.records, 120);
    let fix = report.fix.as_ref().unwrap();
    let fixed = faultline_scenario::parse("fixed", "", &fix.scenario).unwrap();
    let run = CheckedRun::with_metrics(&fixed, 0, &run_one(&fixed, 0, 1, RunOptions::default()));
    assert_eq!(run.metric("sent"), 3_000);
    assert_eq!(run.measured("write-outage"), fix.tried.full_size.unwrap().value);
}

#[test]
fn without_a_copy_that_fails_only_a_run_at_full_size_shows_a_fix() {
    // A copy has the bytes of the full load at best, and never its number of requests.
    let text = "# Each record waits for its own round trip.
        cluster.latency = '10ms'
        topic = [{ name = 't', replication-factor = 1 }]
        [[workload]]
        kind = 'produce'
        topic = 't'
        records = 600
        rate = 200
        acks = 'all'
        config = { 'batch.size' = 1, 'max.in.flight.requests.per.connection' = 1 }
        [expect]
        '*' = { latency = '< 2s' }";

    let report = investigated(text, budget_of(5.0, text));
    let experiment = report.experiment.as_ref().expect("the run has failed");
    assert_eq!(experiment.causes, Causes::NotKnown);
    assert_eq!(experiment.small_copy.as_ref().map(|copy| copy.shows_harm), Some(false));

    let answer = printed(&report);
    assert!(answer.contains("It does not fail in the same way"), "{answer}");
    let fix = report.fix.unwrap();
    assert!(fix.tried.full_size.unwrap().has_passed && fix.confirmation.is_none());
}

#[test]
fn a_fix_runs_on_ten_seeds_and_on_those_that_have_failed() {
    let sweep = Some(Sweep { first_seed: 1, failed_seeds: vec![1, 7, 40, 41] });
    let resources = Resources { sweep, ..Budget::RUN.into() };
    let tried = investigated(&failover(4), resources).fix.unwrap().tried;
    assert_eq!((tried.passed, tried.seeds), (12, 12));
}
