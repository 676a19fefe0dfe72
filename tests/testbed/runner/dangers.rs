//! A fault that waits for a danger does the harm of that danger, on every seed. It never fires in
//! the twin that is safe from it.

use std::time::Duration;

use faultline_fuzz::own::incidents::{Incident, Row, Table};
use faultline_protocol::Offset;
use faultline_run_report::{CheckedRun, Language, Metric, answer};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::playable::is_playable_on_kafka;
use faultline_scenario::{Fault, Scenario, ScenarioError, When, parse, parse_condition, render};
use faultline_testkit::sample;
use faultline_timeline::logs::Change;
use faultline_trial::Workers;

const LAG: &str = "[[fault]]\nat = '1s'\ndo = 'delay'\nfrom = 'follower(t-0)'\n\
                   to = 'leader(t-0)'\nby = '500ms'\nfor = '8s'\n";

/// Its first fault crashes `target` for 10 s when it is in this `state`, from 3 to 6 s on.
fn read(acks: &str, rest: &str, target: &str, state: &str) -> Result<Scenario, ScenarioError> {
    let text = format!(
        "# A case.
         topic = [{{ name = 't', replication-factor = 3 }},
                  {{ name = 'o', replication-factor = 3 }}]
         [[fault]]
         at = '3s..6s'
         when = '{target}.{state}'
         do = 'crash'
         target = '{target}'
         for = '10s'
         [[workload]]
         kind = 'produce'
         topic = 't'
         records = 300
         rate = 20
         acks = '{acks}'
         {rest}"
    );
    parse("case", "", &text)
}

fn member(keys: &str) -> String {
    let reset = "config = { 'auto.offset.reset' = 'earliest' }";
    format!("[[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'g'\n{reset}\n{keys}\n")
}

fn runs(scenario: &Scenario) -> impl Iterator<Item = CheckedRun> {
    let run =
        |seed| CheckedRun::of(scenario, 0, &run_one(scenario, 0, seed, RunOptions::default()));
    sample(3, 1..=30).into_iter().map(run)
}

#[track_caller]
fn assert_harms(scenario: &Scenario, metric: Metric, least: u64) {
    for run in runs(scenario) {
        assert!(run.faults[0].at_ms >= Some(3_000), "seed {}: {:?}", run.seed, run.faults[0].at_ms);
        assert!(run.metrics.get(metric) >= Some(least), "seed {} has no {metric:?}", run.seed);
    }
}

#[track_caller]
fn assert_never_fires(scenario: &Scenario) {
    for run in runs(scenario) {
        assert_eq!(run.faults[0].at_ms, None, "seed {}", run.seed);
    }
}

#[test]
fn the_only_copy_of_a_record_is_lost_with_its_leader() {
    let with = |acks, rest| read(acks, rest, "leader(t-0)", "has-only-copy").unwrap();
    assert_harms(&with("1", LAG), Metric::Lost, 1);
    assert_harms(&with("0", LAG), Metric::Lost, 1);
    assert_never_fires(&with("all", LAG));

    // Without a lag, each record leaves at once in the response to a pending fetch.
    assert_never_fires(&with("1", ""));
}

#[test]
fn a_fault_whose_state_never_comes_fires_at_its_latest_time() {
    for (acks, is_late) in [("1", false), ("all", true)] {
        let mut scenario = read(acks, LAG, "leader(t-0)", "has-only-copy").unwrap();
        scenario.variants[0].faults[0].latest = Some(Duration::from_secs(8));
        for run in runs(&parse("case", "", &render(&scenario, &[])).unwrap()) {
            assert_eq!(run.faults[0].at_ms == Some(8_000), is_late, "seed {}", run.seed);
            assert_eq!(run.metrics.get(Metric::Lost) == Some(0), is_late, "seed {}", run.seed);
        }
    }
}

#[test]
fn a_leader_with_a_waiting_write_stops_between_its_append_and_its_response() {
    let scenario = read("all", "", "leader(t-0)", "has-waiting-write").unwrap();
    for seed in sample(3, 1..=30) {
        let outcome = run_one(&scenario, 0, seed, RunOptions::default());
        let (mut appended, mut committed) = (None, Offset::ZERO);
        for step in outcome.timeline.steps("t-0".into()).iter().filter(|it| it.broker.0 == 1) {
            match &step.change {
                Change::Appended(batch) => appended = Some(batch.last_offset),
                Change::HighWatermark(offset) => committed = *offset,
                Change::Stopped { .. } => break,
                _ => {}
            }
        }
        assert!(appended >= Some(committed), "seed {seed}");
    }
}

#[test]
fn uncommitted_work_is_repeated() {
    let with = |keys| read("all", &member(keys), "group(g)", "has-uncommitted-work").unwrap();
    assert_harms(&with("processing = '1ms'"), Metric::Reprocessed, 1);
    assert_harms(&with("processing = '70ms'\ncommit = 'after'"), Metric::Reprocessed, 1);
    assert_harms(&with("output = 'o'\ncommit = 'after'"), Metric::Duplicated, 1);
    assert_never_fires(&with("processing = '70ms'\ncommit = 'before'"));
}

#[test]
fn the_record_behind_an_early_commit_is_skipped() {
    let with = |keys| read("all", &member(keys), "client(consumer-1)", "has-early-commit").unwrap();
    assert_harms(&with("processing = '1ms'\ncommit = 'before'"), Metric::Skipped, 1);
    assert_harms(&with("processing = '70ms'\nclient = 'librdkafka'"), Metric::Skipped, 1);
    assert_never_fires(&with("processing = '70ms'"));
    assert_never_fires(&with("processing = '70ms'\ncommit = 'after'"));
}

#[test]
fn an_open_transaction_holds_up_its_readers_until_its_client_returns() {
    let reader = |topic: &str| {
        format!(
            "[[workload]]\nkind = 'consume'\ntopic = '{topic}'\ngroup = 'r'\n\
             config = {{ 'isolation.level' = 'read_committed' }}\n\
             [[workload]]\nkind = 'produce'\ntopic = '{topic}'\nacks = 'all'\n\
             records = 50\nrate = 4\n"
        )
    };
    let of_producer = format!("config = {{ 'transactional.id' = 'a' }}\n{}", reader("t"));
    let of_stage = member("commit = 'transaction'\noutput = 'o'") + &reader("o");

    for (rest, target) in [(of_producer, "client(producer-1)"), (of_stage, "group(g)")] {
        let scenario = read("all", &rest, target, "has-open-transaction").unwrap();
        for run in runs(&scenario) {
            let fired_ms = run.faults[0].at_ms.expect("it has fired");
            assert!((3_000..7_000).contains(&fired_ms), "{target}: {fired_ms}");
            assert!(run.metrics.get(Metric::Stall) > Some(9_000), "{target}, seed {}", run.seed);
        }
    }
}

/// Two producers with transactions in rack a. Only that of the second holds a reader up for long.
const TWO_WRITERS: &str = "# A reader continues soon after the loss of a rack.
    cluster = { brokers = 3, racks = ['a', 'b', 'c'], config = { 'min.insync.replicas' = 2 } }
    topic = [{ name = 't', replicas = [[2, 3, 1]] }]
    tolerate = { racks = 1, kinds = ['power-loss'] }
    expect.'*' = { stall = '< 45s' }
    [[workload]]
    kind = 'produce'
    topic = 't'
    acks = 'all'
    rate = 1
    records = 100
    transaction = 1
    rack = 'a'
    config = { 'transactional.id' = 'short', 'transaction.timeout.ms' = 5000 }
    [[workload]]
    kind = 'produce'
    topic = 't'
    acks = 'all'
    rate = 1
    records = 100
    start = '500ms'
    transaction = 1
    rack = 'a'
    config = { 'transactional.id' = 'long' }
    [[workload]]
    kind = 'produce'
    topic = 't'
    acks = 'all'
    rate = 1
    records = 100
    [[workload]]
    kind = 'consume'
    topic = 't'
    group = 'g'
    config = { 'isolation.level' = 'read_committed' }
";

#[test]
fn a_rack_is_in_a_state_if_any_of_its_clients_is() {
    let fault = "[[fault]]\nat = '5250ms'\nwhen = 'rack(a).has-open-transaction'\n\
                 do = 'power-loss'\ntarget = 'rack(a)'\nfor = '80s'";
    for run in runs(&parse("case", "", &format!("{TWO_WRITERS}{fault}")).unwrap()) {
        assert!((5_500..5_600).contains(&run.faults[0].at_ms.unwrap()), "seed {}", run.seed);
        assert!(run.metrics.get(Metric::Stall) > Some(45_000), "seed {}", run.seed);
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_outage_of_a_rack_meets_the_transaction_of_each_sort_of_its_clients() {
    let mut table = Table::new(&parse("case", "", TWO_WRITERS).unwrap(), 0, 1).unwrap();
    table.play_all(&Workers::new(1));

    let outage = table.rows.iter().find(|row| row.title.name == Incident::Outage).unwrap();
    let mut faults = outage.cases.iter().map(|case| &case.scenario.variants[0].faults[0]);
    let aim = parse_condition("client(producer-2).has-open-transaction").unwrap();
    let is_aimed = |fault: &Fault| fault.when == When::Condition(aim.clone());
    assert!(faults.any(is_aimed), "{:?}", outage.expectations);
}

/// A thin load leaves no output in the buffer of a stage, and its reader waits for no transaction.
const THIN_STAGE: &str = "# Customers hear soon.
    duration = '60s'
    topic = [{ name = 'scans', partitions = 2, replication-factor = 3 },
        { name = 'tracking', replication-factor = 3 }]
    workload = [
        { kind = 'produce', topic = 'scans', rate = 2, keys = 8, acks = 'all',
            config = { 'request.timeout.ms' = 5000 } },
        { kind = 'consume', topic = 'scans', group = 'router', clients = 2, rack = ['a', 'b'],
            output = 'tracking', commit = 'transaction', config = { 'request.timeout.ms' = 5000,
            'session.timeout.ms' = 45000, 'transaction.timeout.ms' = 60000 } },
        { kind = 'consume', topic = 'tracking', group = 'notifier',
            config = { 'request.timeout.ms' = 5000, 'session.timeout.ms' = 10000 } }]
    tolerate = { racks = 1, kinds = ['power-loss', 'client-crash', 'pause'] }
    expect.'group=notifier' = { processing-delay = '< 35s' }
    [cluster]
    brokers = 3
    racks = ['a', 'b', 'c']
    config = { 'min.insync.replicas' = 2, 'offsets.topic.num.partitions' = 3,
        'transaction.state.log.num.partitions' = 3 }
";

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_stage_also_fails_with_an_output_that_has_not_left_it() {
    let red_rows = |text: &str| {
        let mut table = Table::new(&parse("case", "", text).unwrap(), 0, 1).unwrap();
        table.play_all(&Workers::new(1));
        assert_eq!(table.gap(), None);
        Vec::from_iter(table.rows.into_iter().filter(|row| row.breaks_expectation()))
    };

    let red = red_rows(THIN_STAGE);
    let names = Vec::from_iter(red.iter().map(|row| row.title.name));
    assert_eq!(names, [Incident::Outage, Incident::ClientCrash, Incident::ClientFreeze]);

    // The answer names the failure of the rack, and not only the request that was lost for it.
    let case = &red[0].cases[0].scenario;
    let run = CheckedRun::of(case, 0, &run_one(case, 0, case.seed, RunOptions::default()));
    let answer = serde_json::to_value(answer(&run, Language::English)).unwrap();
    assert_eq!(answer["root"], serde_json::json!([1]), "{answer}");
    assert!(answer["timeline"].to_string().contains("Power loss of broker 1"), "{answer}");

    assert!(red_rows(&THIN_STAGE.replace("45000", "10000").replace("60000", "10000")).is_empty());

    // After a short pause, only the retry of the lost request would break the limit.
    let backs_off = THIN_STAGE
        .replace("'session.timeout.ms' = 45000", "'retry.backoff.ms' = 5000")
        .replace("['power-loss', 'client-crash', 'pause']", "['pause'], clients-away = '1s'")
        .replace("< 35s", "< 3s");
    assert!(!red_rows(&backs_off).iter().any(|row| row.title.name == Incident::ClientFreeze));
}

/// Its limit breaks only if a member of the stage asks the dead broker twice.
const UNLUCKY_STAGE: &str = include_str!("../../fixtures/cases/unlucky-stage.toml");

fn outage_of(text: &str, seed: u64) -> Row {
    let mut table = Table::new(&parse("case", "", text).unwrap(), 0, seed).unwrap();
    table.incidents = vec![Incident::Outage];
    table.play_all(&Workers::new(1));
    table.rows.remove(0)
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn other_broken_limits_do_not_end_the_search_for_bad_luck() {
    let text = UNLUCKY_STAGE
        .replace("{ lost = 0 }", "{ write-outage = '< 2s' }")
        .replace("{ skipped = 0 }", "{ rebalances = 0 }");
    let cells = outage_of(&text, 1).expectations;
    assert_eq!(Vec::from_iter(cells.iter().map(|cell| cell.passed)), [Some(false); 3]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_outage_of_a_rack_finds_a_wait_that_needs_bad_luck() {
    let is_red = |&seed: &u64| {
        let row = outage_of(UNLUCKY_STAGE, seed);
        assert_eq!(row.breaks_expectation(), row.close_waits.is_empty(), "seed {seed}");
        row.breaks_expectation()
    };

    // FIXME: Every table should be red. Two meet no such luck, and only say that a wait was close.
    let seeds = sample(1, 1..=10);
    let results = Workers::new(faultline_runner::pool::cores()).map(&seeds, is_red);
    assert_eq!(results, Vec::from_iter(seeds.iter().map(|seed| ![2, 4].contains(seed))));
}

#[test]
fn a_state_that_nobody_shows_is_refused() {
    for (rest, target, state) in [
        (String::new(), "client(producer-1)", "has-early-commit"),
        (String::new(), "client(producer-1)", "has-open-transaction"),
        (member(""), "group(g)", "has-open-transaction"),
        (
            "[[workload]]\nkind = 'share'\ntopic = 't'\ngroup = 'g'".to_owned(),
            "group(g)",
            "has-uncommitted-work",
        ),
    ] {
        let error = read("all", &rest, target, state).unwrap_err();
        assert_eq!(error.diagnostics[0].message, format!("this can never hold for `{target}`"));
    }
}

#[test]
fn a_saved_file_keeps_its_time_and_its_condition_and_kafka_refuses_it() {
    let scenario = read("1", "", "leader(t-0)", "has-only-copy").unwrap();
    let saved = parse("case", "", &render(&scenario, &[])).unwrap();
    let [own, again] = [&scenario, &saved].map(|it| &it.variants[0].faults[0]);
    assert_eq!((&own.when, own.not_before), (&again.when, again.not_before));
    assert!(!is_playable_on_kafka(&saved.variants[0]));
}
