//! `faultline check` lets retention explain only the records that it can have removed.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

const SECOND: u64 = 1_000_000_000;

/// Returns the exit code, and the output in one line.
fn check(history: &str) -> (i32, String) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("h"), history).expect("it can be written");

    let mut command = Command::new(env!("CARGO_BIN_EXE_faultline"));
    let output = command.current_dir(dir.path()).args(["check", "h"]).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    let words: Vec<&str> = text.split_whitespace().collect();
    (output.status.code().expect("not killed"), words.join(" "))
}

/// A, B and C are sent at time zero. A consumer reads A at once, and C after `seconds`.
fn without_b(config: &Value, group: Option<&str>, seconds: u64) -> String {
    let send = |value: &str, offset: u32| {
        let op = json!({ "op": "send", "key": "orders-0", "value": value, "offset": offset });
        json!({ "process": 1, "type": "ok", "f": "send", "time": 0, "value": [op] })
    };
    let poll = |records: Value, time: u64| {
        let op = json!({ "op": "poll", "records": { "orders-0": records } });
        json!({ "process": 2, "type": "ok", "f": "poll", "group": group, "time": time,
            "value": [op] })
    };

    let lines = [
        json!({ "config": config }),
        send("A", 0),
        send("B", 1),
        send("C", 2),
        poll(json!([[0, "A"]]), 0),
        poll(json!([[2, "C"]]), seconds * SECOND),
        // The history lasts longer than any retention, which must not matter.
        poll(json!([]), 1_000 * SECOND),
    ];
    lines.map(|line| line.to_string()).join("\n")
}

#[test]
fn without_times_a_lost_record_is_not_checked() {
    let history = include_str!("../fixtures/verdicts/lost-with-retention.jsonl");
    let (code, text) = check(history);
    assert_eq!(code, 1, "{text}");
    assert!(text.starts_with("h: not checked without `time`: "), "{text}");
    assert!(text.contains("Give every send and poll a `time`"), "{text}");
}

#[test]
fn only_an_old_record_can_have_expired() {
    let config = json!({ "retention.ms": 60_000 });
    for group in [None, Some("billing")] {
        let (code, text) = check(&without_b(&config, group, 59));
        assert_eq!(code, 1, "{text}");
        assert!(text.starts_with("h: failed: "), "{text}");
        assert!(text.contains("Retention does not explain this."), "{text}");

        let (code, text) = check(&without_b(&config, group, 60));
        assert_eq!(code, 0, "{text}");
    }
}

#[test]
fn only_a_large_log_can_have_lost_a_record_to_its_size() {
    for (config, expected) in [
        (json!({ "retention.bytes": 1_000_000 }), 0),
        (json!({ "retention.bytes": 2_000_000 }), 1),
        (json!({ "retention.bytes": 1_000_000, "max.message.bytes": 1_000 }), 1),
        (json!({ "topics": { "orders": { "retention.bytes": 1_000_000 } } }), 0),
        (json!({ "topics": { "orders": { "retention.bytes": 2_000_000 } } }), 1),
    ] {
        let (code, text) = check(&without_b(&config, None, 1));
        assert_eq!(code, expected, "{config}: {text}");
    }
}

#[test]
fn another_setting_still_allows_a_young_record_to_be_lost() {
    let config = json!({ "retention.ms": 60_000, "unclean_election": true });
    let (code, text) = check(&without_b(&config, None, 1));
    assert_eq!(code, 0, "{text}");
    assert!(!text.contains("Retention does not explain"), "{text}");
}
