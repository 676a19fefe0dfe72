//! A limit that only the simulator has decides no result.

use std::time::Duration;

use faultline_checker::{RunOutcome, examine};
use faultline_protocol::observe::{LogEvent, Observation};
use faultline_run_report::{Check, CheckedRun};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse};
use faultline_trace::TraceKind;

fn text_of(name: &str) -> String {
    std::fs::read_to_string(format!("tests/fixtures/verdicts/{name}.toml")).unwrap()
}

fn read(text: &str) -> Scenario {
    parse("case", "", text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

/// Runs a fixture, which must meet its expectations without a bug.
fn passed(name: &str) -> RunOutcome {
    let scenario = read(&text_of(name));
    let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
    assert_eq!(examine(&outcome), None);

    let run = CheckedRun::of(&scenario, 0, &outcome);
    for expectation in &run.conclusion.expectations {
        assert_eq!(expectation.check, Check::Met, "{expectation:?}");
    }
    outcome
}

#[test]
fn thousands_of_requests_wait_on_one_connection() {
    passed("librdkafka-never-recovers");
}

#[test]
fn the_probe_reads_more_records_than_one_poll_returns() {
    passed("three-thousand-partitions");
}

#[test]
fn the_final_read_continues_while_it_makes_progress() {
    let outcome = passed("slow-final-read");
    let began = outcome.timeline.final_read_at().unwrap();
    assert!(outcome.ended_at.since(began) > Duration::from_mins(5));
}

#[test]
fn healing_waits_for_a_long_log_recovery() {
    let outcome = passed("long-log-recovery");
    assert!(outcome.ended_at.since(outcome.started_at) > Duration::from_secs(330));
}

#[test]
fn healing_waits_for_the_last_records_with_acks_0() {
    let outcome = passed("acks-0-on-narrow-link");
    let began = outcome.timeline.final_read_at().unwrap();
    assert!(began.since(outcome.started_at) > Duration::from_mins(10));
}

#[test]
fn the_events_of_a_log_do_not_count_for_its_deleted_namesake() {
    let outcome = passed("two-logs-of-one-name");

    let mut of_broker = Vec::new();
    for event in outcome.trace.iter().filter(|event| event.machine.as_str() == "broker-1") {
        match &event.what {
            TraceKind::Observed(Observation::Log(of, LogEvent::Loaded { .. })) => {
                of_broker.push(format!("loads {}", of.name));
            }
            TraceKind::Observed(Observation::Log(of, LogEvent::Appended { .. })) => {
                of_broker.push(format!("appends {}", of.name));
            }
            _ => {}
        }
    }
    let old_load = of_broker.iter().rposition(|it| it == "loads orders-1").unwrap();
    let (before, after) = of_broker.split_at(old_load);
    assert!(before.iter().any(|it| it == "loads orders#2-1"), "{before:?}");
    assert!(after.iter().any(|it| it == "appends orders#2-1"), "{after:?}");
}

#[test]
fn a_replication_throttle_spares_the_disk_of_the_leader() {
    passed("throttled-move");
}

#[test]
fn a_note_says_that_the_batch_expiry_of_old_releases_is_not_modelled() {
    let has_note =
        |text: &str| read(text).notes.iter().any(|note| note.contains("a batch expired"));
    let old = text_of("bulk-load-on-old-release");
    assert!(has_note(&old));
    assert!(!has_note(&old.replace("\"0.10\"", "\"2.1\"")));

    let timeout = "config = { 'delivery.timeout.ms' = 30000 }\n[expect]";
    assert!(!has_note(&old.replace("[expect]", timeout)));
}
