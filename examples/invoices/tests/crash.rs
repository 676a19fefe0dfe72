//! The service in a simulated cluster, while it crashes.

#![cfg(madsim)]

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;

use faultline_sim::{Profile, Record, Scenario, Test, schedules};
use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner};
use serde_json::{Value, json};

fn test_of(file: &str) -> Test {
    Test::new(Scenario::load(file).unwrap())
}

fn texts(topics: &BTreeMap<String, Vec<Record>>, topic: &str) -> BTreeSet<String> {
    let text = |record: &Record| {
        String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).trim().to_owned()
    };
    topics.get(topic).into_iter().flatten().map(text).collect()
}

fn every_order_has_an_invoice(topics: &BTreeMap<String, Vec<Record>>) -> Result<(), String> {
    let invoices = texts(topics, "invoices");
    match texts(topics, "orders")
        .iter()
        .find(|order| !invoices.contains(&format!("invoice for {order}")))
    {
        Some(order) => Err(format!("order {order} has no invoice")),
        None => Ok(()),
    }
}

#[test]
fn with_the_offset_stored_last_no_order_is_skipped() {
    test_of("crash.toml")
        .program("invoices", invoices::run_fixed)
        .verify(every_order_has_an_invoice)
        .seeds(1..=5)
        .run();
}

/// `cargo test --release --test crash skips -- --nocapture` shows what a failing test prints.
#[test]
fn a_crash_skips_an_order() {
    let test = |file: &str| {
        test_of(file).program("invoices", invoices::run).verify(every_order_has_an_invoice)
    };
    let message: Box<String> = catch_unwind(|| test("crash.toml").run())
        .expect_err("the bug is found")
        .downcast()
        .unwrap();
    let (_, rest) = message.split_once(" of 2 faults, in ").expect("the schedule is shrunk");
    assert!(
        message.contains("With 1 of 2 faults") && rest.contains("crash client(invoices)"),
        "{message}"
    );
    let shrunk = test(rest.split_once(":\n").unwrap().0);
    assert!(
        shrunk
            .run_once()
            .check()
            .expect_err("the shrunk scenario fails too")
            .contains("has no invoice")
    );
    assert_eq!(shrunk.run_once().digest(), shrunk.run_once().digest());
}

#[test]
fn the_history_has_what_the_service_sends_reads_and_commits() {
    let history =
        test_of("crash.toml").program("invoices", invoices::run_fixed).run_once().history_json();
    let events: Vec<Value> =
        history.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let commit =
        events.iter().rfind(|event| event.get("committed").is_some()).expect("the service commits");
    assert_eq!(commit["group"], "invoices");
    assert_eq!(commit["committed"], json!({ "orders-0": 200 }));
    let own = events.iter().filter(|event| event["process"] == commit["process"]);
    let mut partitions = BTreeSet::new();
    for operation in own.filter_map(|event| event["value"].as_array()).flatten() {
        partitions.extend(operation["key"].as_str());
        partitions.extend(
            operation["records"].as_object().into_iter().flatten().map(|(key, _)| key.as_str()),
        );
    }
    assert_eq!(Vec::from_iter(partitions), ["invoices-0", "orders-0"]);
}

/// Returns proptest's message if the program fails under some drawn faults.
fn failure_of<F: Future<Output = ()> + 'static>(program: fn(Vec<String>) -> F) -> Option<String> {
    let own = Scenario::load("crash.toml").unwrap().set("tolerate.machines", 1).unwrap();
    let own = own.set("tolerate.kinds", "crash,client-crash").unwrap();

    let config = ProptestConfig { cases: 64, failure_persistence: None, ..Default::default() };
    let result = TestRunner::new(config).run(&schedules(&own, Profile::All), |scenario| {
        let test = Test::new(scenario).program("invoices", program);
        test.verify(every_order_has_an_invoice).run_once().check().map_err(TestCaseError::fail)
    });
    result.err().as_ref().map(TestError::to_string)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn drawn_faults_find_the_bug_and_print_a_way_to_repeat_it() {
    assert_eq!(failure_of(invoices::run_fixed), None);

    let message = failure_of(invoices::run).expect("the bug is found");
    let (_, rest) = message.split_once("Test::new(Scenario::load(\"").expect(&message);
    let again = test_of(rest.split_once('"').unwrap().0).program("invoices", invoices::run);
    assert!(again.verify(every_order_has_an_invoice).run_once().check().is_err());
}
