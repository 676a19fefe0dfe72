//! Why goes back to what decided: the timeout on a wait's path, the topic that fills a disk, the
//! traffic that uses one up, or the producer that takes an id.

use faultline_run_report::{CheckedRun, Language, answer};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{parse, with_overrides};
use serde_json::Value;

use crate::search::fixes::investigated;

fn text_of(name: &str) -> String {
    std::fs::read_to_string(format!("tests/fixtures/{name}.toml")).unwrap()
}

fn run_with(name: &str, settings: &[String]) -> CheckedRun {
    let text = text_of(name);
    let (_, scenario) = with_overrides(&parse(name, "", &text).unwrap(), &text, settings).unwrap();
    CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, scenario.seed, RunOptions::default()))
}

fn answer_of(run: &CheckedRun) -> Value {
    serde_json::to_value(answer(run, Language::English)).unwrap()
}

#[test]
fn why_names_the_timeout_that_ended_last() {
    const CONNECTING: &str = "socket.connection.setup.timeout.ms";
    let cases = [
        ("paused-member", "session.timeout.ms", 43_000, None),
        ("three-timeouts", "request.timeout.ms", 29_000, None),
        ("two-clients", "request.timeout.ms", 59_000, Some("session.timeout.ms")),
        ("overlapping-timeouts", "request.timeout.ms", 59_000, Some(CONNECTING)),
        ("open-transaction", "transaction.timeout.ms", 65_000, Some("session.timeout.ms")),
    ];
    for (name, key, least_ms, next_limit) in cases {
        let answer = answer_of(&run_with(&format!("waits/{name}"), &[]));
        assert_eq!(answer["why"]["key"], key, "{name}");
        assert!(answer["why"]["ms"].as_u64().unwrap() >= least_ms, "{name}: {answer}");
        assert_eq!(answer["next_limit"]["key"].as_str(), next_limit, "{name}");
        assert!(answer["mode"].is_string(), "{name}");
    }
}

#[test]
fn a_fault_that_ends_before_any_timeout_has_decided_by_its_length() {
    let answer = answer_of(&run_with("waits/paused-member", &["fault(1).for=20s".to_owned()]));
    assert_eq!(answer["why"]["fault"], 1, "{answer}");
    assert!(answer["why"]["key"].is_null(), "{answer}");
    assert!(!answer["cause"].as_str().unwrap().contains("timeout.ms"), "{answer}");
}

#[test]
fn a_producer_that_has_lost_power_waits_for_the_end_of_that_fault() {
    let fault =
        "fault(1).do=power-loss and fault(1).target=client(producer-1) and fault(1).for=20s";
    let answer = answer_of(&run_with("waits/three-timeouts", &[fault.to_owned()]));
    assert_eq!(answer["mode"], "producer-crashed", "{answer}");
    assert_eq!(answer["why"]["fault"], 1, "{answer}");
}

#[test]
fn a_timeout_after_which_a_client_stays_with_its_broker_decides_nothing() {
    let answer = answer_of(&run_with("waits/stays-with-paused-broker", &[]));
    assert_eq!(answer["why"]["fault"], 1, "{answer}");
    assert!(answer["why"]["key"].is_null(), "{answer}");
}

#[test]
fn the_timeout_of_one_producer_decides_no_outage_that_another_has_for_longer() {
    let answer = answer_of(&run_with("waits/two-producers", &[]));
    assert_eq!(answer["mode"], "producer-crashed", "{answer}");
    assert_eq!(answer["why"]["fault"], 1, "{answer}");
}

#[test]
fn a_session_that_begins_late_leads_back_to_its_own_member_and_not_to_another_group() {
    for settings in [vec![], vec!["group(rating).session.timeout.ms=10000".to_owned()]] {
        let answer = answer_of(&run_with("waits/late-rejoin", &settings));
        let steps = answer["path"].as_array().unwrap().iter();
        let long = steps.filter(|step| step["ms"].as_u64().unwrap() > 10_000);
        let modes = Vec::from_iter(long.map(|step| step["mode"].as_str().unwrap()));
        assert_eq!(modes, ["coordinator-found-late", "session-expired"], "{answer}");
    }
}

#[test]
fn an_old_eviction_is_not_the_cause_of_a_backlog() {
    let answer = answer_of(&run_with("waits/backlog-after-eviction", &[]));
    let length_ms = |mode: &str| -> u64 {
        let steps = answer["path"].as_array().unwrap().iter().filter(|it| it["mode"] == mode);
        steps.map(|step| step["ms"].as_u64().unwrap()).sum()
    };
    assert_eq!(length_ms("session-expired"), 45_000, "{answer}");
    assert!(length_ms("consumer-backlog") > 10_000, "{answer}");
}

#[test]
fn a_fetch_from_a_former_leader_that_is_cut_off_waits_for_its_timeout() {
    let shorter = ["session.timeout.ms=22500".to_owned()];
    let answer = answer_of(&run_with("waits/backlog-after-eviction", &shorter));
    assert_eq!(answer["mode"], "client-misses-leader", "{answer}");
    assert_eq!(answer["why"]["key"], "request.timeout.ms", "{answer}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn too_many_rebalances_get_their_cause_and_a_fix() {
    let run = investigated(&text_of("waits/evicted-again-and-again"), 0);
    let answer = answer_of(&run);
    assert_eq!(answer["metric"], "rebalances", "{answer}");
    assert!(answer["cause"].as_str().unwrap().contains("max.poll.interval.ms"), "{answer}");

    let fix = serde_json::to_value(&run.fix).unwrap();
    assert_eq!(fix["kind"], "fix", "{fix}");
    assert!(fix["set"].to_string().contains("max.poll."), "{fix}");
}

#[test]
fn why_claims_no_length_that_something_else_has_decided() {
    let cause = |name: &str| {
        let answer = answer_of(&run_with(&format!("waits/{name}"), &[]));
        answer["cause"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()
    };
    for (name, words) in [
        ("send-expires", "that message.timeout.ms=300000 allowed"),
        ("own-work", "did not poll again"),
        ("idle-after-failure", "dropped that connection"),
    ] {
        let cause = cause(name);
        assert!(cause.contains(words) && !cause.contains("decided"), "{name}: {cause}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn why_names_the_first_cause_and_the_search_finds_its_cure() {
    let cases = [
        ("answers/new-consumer-waits-for-old", "ended without leaving", "end=stop"),
        (
            "answers/unbounded-topic-fills-disk",
            "Topic activity held",
            "topic(activity).retention.bytes=",
        ),
        ("answers/future-timestamps-fill-disk", "timestamp", "LogAppendTime"),
        ("answers/two-environments-one-id", "producer-2", "a transactional.id for each"),
        ("answers/reassignment-exhausts-disk", "reassignment", "throttled.rate"),
        ("waits/paused-member", "session.timeout.ms", "group.min.session.timeout.ms"),
        ("waits/open-transaction", "transaction.timeout.ms", "transaction.timeout.ms"),
    ];
    for (name, cause, cure) in cases {
        let run = investigated(&text_of(name), 0);
        let answer = answer_of(&run);
        assert!(answer["cause"].as_str().unwrap().contains(cause), "{name}: {answer}");

        let fix = serde_json::to_value(&run.fix).unwrap();
        assert!(fix["kind"] == "fix" || fix["kind"] == "trade", "{name}: {fix}");
        assert!(fix.to_string().contains(cure), "{name}: {fix}");
    }
}
