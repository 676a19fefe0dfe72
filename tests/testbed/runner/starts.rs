//! A scenario begins as a running system, and does not end before its members have arrived.

use faultline_checker::RunOutcome;
use faultline_run_report::{CheckedRun, Metric};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse};
use faultline_trace::{MemberEvent, TraceKind};

const CLASSIC: &str = "kind = 'consume'";
const KINDS: [&str; 4] = [
    CLASSIC,
    "kind = 'consume'\nclient = 'librdkafka'",
    "kind = 'consume'\nconfig = { 'group.protocol' = 'consumer' }",
    "kind = 'share'",
];
const STEADY: &str = "records = 60\nrate = 4";

fn scenario(cluster: &str, producer: &str, member: &str) -> Scenario {
    let text = format!(
        "# A group.\n[cluster]\n{cluster}\n\
         [[topic]]\nname = 't'\npartitions = 3\nreplication-factor = 1\n\
         [[workload]]\nkind = 'produce'\ntopic = 't'\nacks = 'all'\n{producer}\n\
         [[workload]]\ntopic = 't'\ngroup = 'g'\n{member}\n"
    );
    parse("case", "", &text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

fn run(cluster: &str, producer: &str, member: &str) -> (CheckedRun, RunOutcome) {
    let scenario = scenario(cluster, producer, member);
    let outcome = run_one(&scenario, 0, 1, RunOptions::default());
    (CheckedRun::of(&scenario, 0, &outcome), outcome)
}

fn processed(outcome: &RunOutcome) -> u64 {
    outcome.timeline.processed().values().sum()
}

/// The times of some events, in milliseconds. They are negative before time zero.
fn times(outcome: &RunOutcome, is_meant: fn(&TraceKind) -> bool) -> Vec<i64> {
    let zero = outcome.started_at.as_millis() as i64;
    let events = outcome.trace.iter().filter(|event| is_meant(&event.what));
    events.map(|event| event.at.as_millis() as i64 - zero).collect()
}

fn is_assignment(what: &TraceKind) -> bool {
    matches!(what, TraceKind::Member(MemberEvent::Owns { .. }))
}

#[test]
fn only_a_cold_group_misses_the_first_records() {
    for kind in KINDS {
        let (checked, warm) = run("", STEADY, &format!("{kind}\nclients = 3"));
        assert_eq!(processed(&warm), 60, "{kind}");
        assert!(times(&warm, is_assignment).iter().all(|at| *at < 0), "{kind}");
        assert!(warm.started_at.as_millis() < 60_000, "{kind}");
        assert_eq!(checked.metrics.shown(Metric::TotalUnowned), 0, "{kind}");
        assert!(checked.metrics.consumers.unjoined_members.is_empty(), "{kind}");

        let (_, cold) = run("", STEADY, &format!("{kind}\nclients = 3\nstart = '0s'"));
        assert!(processed(&cold) < 60, "{kind}");
    }
}

#[test]
fn the_plans_of_a_warm_member_count_from_time_zero() {
    let is_end = |what: &TraceKind| matches!(what, TraceKind::Member(MemberEvent::Ended { .. }));
    for kind in KINDS {
        let (_, outcome) = run("", STEADY, &format!("{kind}\nend = 'crash'\nend-at = '1ms'"));
        assert_eq!(times(&outcome, is_end), [1], "{kind}");
    }

    let is_pause = |what: &TraceKind| matches!(what, TraceKind::Member(MemberEvent::Paused { .. }));
    let (_, outcome) = run("", STEADY, &format!("{CLASSIC}\npause-at = '1s'\npause-for = '2s'"));
    assert_eq!(times(&outcome, is_pause), [1_000, 3_000]);
}

#[test]
fn a_member_with_a_backlog_starts_cold() {
    let (_, outcome) = run("", "records = 10\nstart = 'past'", CLASSIC);
    assert!(times(&outcome, is_assignment)[0] > 0);
}

#[test]
fn a_written_scenario_keeps_its_starts() {
    for start in ["", "start = '0s'", "start = '1s'"] {
        let read = scenario("", STEADY, &format!("{CLASSIC}\n{start}"));
        let again = parse("case", "", &faultline_scenario::render(&read, &[])).unwrap();
        assert_eq!(read.variants[0].workloads, again.variants[0].workloads);
    }
}

#[test]
fn a_run_begins_without_a_group_that_never_forms_and_names_its_member() {
    let cluster = "brokers = 1\nconfig = { 'offsets.topic.replication.factor' = 3 }";
    let (checked, _) = run(cluster, STEADY, CLASSIC);
    assert_eq!(checked.metrics.shown(Metric::Acked), 60);
    assert_eq!(checked.metrics.consumers.unjoined_members, ["consumer-1"]);
}

#[test]
fn a_member_that_returns_last_has_time_to_repeat_everything() {
    let cluster = "brokers = 1\n\
        config = { 'offsets.topic.replication.factor' = 1, 'offsets.retention.minutes' = 5 }";

    // With the longer interval, the group promises no progress.
    for interval in [300_000, 3_000_000] {
        let member = format!(
            "{CLASSIC}\ncommit = 'after'\nprocessing = '100ms'\n\
             end = 'stop'\nend-at = '30s'\nback-after = '15m'\n\
             [workload.config]\n'auto.offset.reset' = 'earliest'\n'max.poll.records' = 5\n\
             'max.poll.interval.ms' = {interval}"
        );
        let (checked, _) = run(cluster, STEADY, &member);
        assert_eq!(checked.metrics.shown(Metric::Reprocessed), 60, "{interval}");
    }
}

#[test]
fn time_zero_waits_for_a_follower_that_has_fetched_before_its_leader_knew_the_partition() {
    let text = "# On these links, that happens on about every second seed.
        cluster.latency = 'bimodal(200us..500us, 20ms..60ms, 10%)'
        topic = [{ name = 't', partitions = 3, replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', acks = 'all', records = 6, keys = 6 }]";
    let scenario = parse("case", "", text).unwrap();

    let mut waits_ms = Vec::new();
    for seed in 1..=60 {
        let outcome = run_one(&scenario, 0, seed, RunOptions::default());
        let run = CheckedRun::of(&scenario, 0, &outcome);
        assert_eq!(run.metrics.get(Metric::WriteOutage), Some(0), "seed {seed}");

        let created = outcome.timeline.leaderships()[0].from.at;
        waits_ms.push(outcome.started_at.since(created).as_millis());
    }

    // The other seeds do not wait.
    assert!(waits_ms.iter().any(|ms| *ms > 900), "{waits_ms:?}");
    assert!(waits_ms.iter().any(|ms| *ms < 50), "{waits_ms:?}");
}
