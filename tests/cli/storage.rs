//! Disks that are empty after every restart.

use serde_json::{Value, json};

use crate::answers::{directory_with, shell};
use crate::encoding::refusal;

const STOPS: [&str; 5] = [
    "do = 'crash', for = '10s'",
    "do = 'power-loss', for = '10s'",
    "do = 'controlled-shutdown', for = '10s'",
    "do = 'restart'",
    // The broker returns only when the run heals.
    "do = 'crash'",
];

/// Twenty records are flushed before the faults begin.
fn scenario(cluster: &str, replicas: &str, faults: &[String]) -> String {
    let faults = Vec::from_iter(faults.iter().map(|fault| format!("{{ {fault} }}"))).join(", ");
    format!(
        "# No record is lost.
cluster = {{ {cluster} }}
topic = [{{ name = 'notes', replicas = [{replicas}], config = {{ 'flush.messages' = 1 }} }}]
workload = [{{ kind = 'produce', topic = 'notes', acks = 'all', records = 20, rate = 10 }}]
fault = [{faults}]
expect.'*' = {{ lost = 0 }}
"
    )
}

fn at_5s(stop: &str, target: &str) -> String {
    format!("at = '5s', target = '{target}', {stop}")
}

/// The run must show no bug of Kafka, whatever it loses.
fn run(text: &str, options: &str) -> Value {
    let line = format!("faultline run mine.toml --jobs 1 --format json {options}");
    let output = shell(&line, directory_with(text));
    assert!(matches!(output.status.code(), Some(0 | 1)), "{text}: {output:?}");
    let run = serde_json::from_slice::<Value>(&output.stdout).unwrap()["runs"][0].take();
    assert!(!run["problems"].to_string().contains("bug"), "{text}: {}", run["problems"]);
    run
}

fn lost(text: &str) -> u64 {
    run(text, "--no-experiments")["metrics"]["lost"].as_u64().unwrap()
}

#[test]
fn every_kind_of_stop_empties_an_ephemeral_disk_and_no_volume() {
    for stop in STOPS {
        let faults = [at_5s(stop, "broker(1)")];
        for (storage, expected) in [
            ("'ephemeral'", 20),
            ("{ ephemeral = ['broker(1)'] }", 20),
            ("{ ephemeral = ['broker(2)', 'controllers'] }", 0),
            ("'volume'", 0),
        ] {
            let text = scenario(&format!("storage = {storage}, log-dirs = 2"), "[1]", &faults);
            assert_eq!(lost(&text), expected, "{text}");
        }
    }
}

#[test]
fn replicas_survive_restarts_of_one_server_at_a_time() {
    let cluster = "storage = 'ephemeral', controllers = 3, combined = true";
    let faults = [at_5s("do = 'rolling-restart'", "brokers")];
    assert_eq!(lost(&scenario(cluster, "[1, 2, 3]", &faults)), 0);
}

#[test]
fn a_disk_is_emptied_again_at_its_second_restart() {
    let crash = |at: &str| format!("at = '{at}', do = 'crash', target = 'broker(1)', for = '1s'");
    let text = scenario("storage = 'ephemeral'", "[1]", &[crash("1s"), crash("40s")]);
    assert_eq!(lost(&text.replace("acks = 'all',", "acks = 'all', start = '30s',")), 20);
}

#[test]
fn the_fix_is_a_volume() {
    for (cluster, replicas, mode) in [
        ("brokers = 1", "[1]", "disk-lost-its-data"),
        ("brokers = 3", "[1, 2, 3]", "disk-lost-its-data"),
        ("brokers = 1, combined = true", "[1]", "cluster-metadata-lost"),
        ("controllers = 3, combined = true", "[1, 2, 3]", "cluster-metadata-lost"),
    ] {
        // After a clean shutdown, a combined node would wait for the others, and hand its data on.
        let cluster = format!("{cluster}, storage = 'ephemeral'");
        let text = scenario(&cluster, replicas, &[at_5s(STOPS[0], "brokers")]);
        let run = run(&text, "");
        assert_eq!(run["metrics"]["lost"], 20, "{text}");
        assert_eq!(run["modes"][0]["mode"], mode, "{text}");
        assert_eq!(run["fixes"][0]["set"], json!(["storage=volume"]), "{text}");
    }
}

#[test]
fn a_restart_does_not_end_a_fault_of_the_disk() {
    let slow = "at = '1s', do = 'fsync-slow', by = '1ms', target = 'disk(1)', for = '30s'";
    let faults = [slow.to_owned(), at_5s(STOPS[0], "broker(1)")];
    let [ephemeral, volume] = ["ephemeral", "volume"].map(|storage| {
        let text = scenario(&format!("storage = '{storage}'"), "[1]", &faults);
        run(&text, "--no-experiments")["faults"][0].take()
    });
    assert_eq!(ephemeral, volume);
}

#[test]
fn storage_is_written_as_it_was_read_and_names_only_servers() {
    for storage in ["'ephemeral'", "{ ephemeral = ['broker(2)', 'controllers'] }"] {
        let text = scenario(&format!("storage = {storage}"), "[1]", &[]);
        let read = faultline_scenario::parse("a", "", &text).unwrap();
        let written = faultline_scenario::render(&read, &[]);
        let again = faultline_scenario::parse("a", "", &written).unwrap();
        assert_eq!(again.variants[0].cluster, read.variants[0].cluster);
    }

    for server in ["broker(4)", "controller(2)", "leader(notes-0)"] {
        let text = scenario(&format!("storage = {{ ephemeral = ['{server}'] }}"), "[1]", &[]);
        let message = refusal("faultline run mine.toml", directory_with(&text));
        assert!(message.contains("names no server of this cluster"), "{message}");
    }
}
