//! Files as people and their systems save them: encodings, line ends, escapes and sizes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _};
use std::process::Command;

use faultline_scenario::{FileKind, settings};
use serde_json::Value;

use crate::answers::{directory_with, json, printed, shell};

const SCENARIO: &str = "# A producer writes two records.
[matrix]
acks = ['1']

[[topic]]
name = 'orders'
replication-factor = 3

[[workload]]
kind = 'produce'
topic = 'orders'
records = 2
";

const HISTORY: &str = r#"{"config":{"acks":"all"}}
{"process":1,"type":"ok","f":"send","value":[{"op":"send","key":"t-0","value":"é","offset":0}]}
{"process":2,"type":"ok","f":"poll","value":[{"op":"poll","records":{"t-0":[[0,"é"]]}}]}
"#;

/// A text in UTF-8, and in both kinds of UTF-16, each with its byte order mark.
fn marked(text: &str) -> [Vec<u8>; 3] {
    let text = format!("\u{feff}{text}");
    let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    [text.into_bytes(), little, big]
}

fn latin_1(text: &str) -> Vec<u8> {
    text.chars().map(|c| u8::try_from(c).unwrap()).collect()
}

/// The message of a command that refuses its input, with single blanks between its words.
pub fn refusal(line: &str, directory: impl AsRef<std::path::Path>) -> String {
    let output = shell(line, directory);
    assert_eq!(output.status.code(), Some(2), "{line}: {output:?}");
    let text = String::from_utf8(output.stderr).unwrap();
    Vec::from_iter(text.split_whitespace().filter(|word| *word != "|")).join(" ")
}

fn answer(scenario: &[u8], options: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("own.toml"), scenario).unwrap();

    let output = Command::new(env!("CARGO_BIN_EXE_faultline"))
        .args(["run", "own.toml", "--no-experiments"])
        .args(options)
        .current_dir(directory.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_byte_order_mark_changes_nothing() {
    for options in [&[][..], &["--set", "acks=all"]] {
        let plain = answer(SCENARIO.as_bytes(), options);
        for bytes in marked(&SCENARIO.replace('\n', "\r\n")) {
            assert_eq!(answer(&bytes, options), plain);
        }
    }
}

#[test]
fn a_history_and_a_report_may_have_a_byte_order_mark() {
    let here = directory_with(SCENARIO);
    let write = |name: &str, bytes: &[u8]| fs::write(here.path().join(name), bytes).unwrap();
    write("h.jsonl", HISTORY.as_bytes());
    let plain = json("faultline check h.jsonl", &here);
    assert_eq!(plain["measured"]["values"]["read"], 1);
    for bytes in marked(HISTORY) {
        write("h.jsonl", &bytes);
        assert_eq!(json("faultline check h.jsonl", &here), plain);
        assert_eq!(json("faultline check - < h.jsonl", &here), plain);
    }

    let report = printed("faultline run mine.toml --no-experiments --format json", &here);
    for bytes in marked(&report) {
        write("report.json", &bytes);
        assert!(refusal("faultline check report.json", &here).contains("is a report"));
    }
}

#[test]
fn malformed_bytes_are_an_error_with_their_line() {
    let here = directory_with("");
    // A replacement character that the file really has is no mistake.
    let scenario = ["# \u{fffd}\n\n".as_bytes(), &latin_1("# é\n"), SCENARIO.as_bytes()].concat();
    fs::write(here.path().join("mine.toml"), scenario).unwrap();
    let message = refusal("faultline run mine.toml", &here);
    assert!(message.contains("line 3 is not UTF-8. Save the file as UTF-8"), "{message}");

    fs::write(here.path().join("h.jsonl"), latin_1(HISTORY)).unwrap();
    assert!(refusal("faultline check h.jsonl", &here).contains("h.jsonl: line 2 is not UTF-8"));

    let half = FileKind::Scenario.read_from(&b"\xff\xfea\0\n\0\x00\xd8b\0"[..]).unwrap_err();
    assert!(half.to_string().starts_with("line 2 is not UTF-16LE"), "{half}");
}

#[test]
fn only_a_file_that_a_process_appends_to_may_end_within_a_character() {
    let cut = &"a\né".as_bytes()[..3];
    assert_eq!(FileKind::History.read_from(cut).unwrap(), "a\n");
    assert_eq!(FileKind::Shard.read_from(cut).unwrap(), "a\n");
    assert!(FileKind::Scenario.read_from(cut).is_err());
}

#[test]
fn a_long_text_is_read_whole() {
    let text = "aé中😀\n".repeat(50_000);
    for bytes in marked(&text) {
        assert!(FileKind::History.read_from(&bytes[..]).unwrap() == text);
    }
}

#[test]
fn a_file_beyond_its_limit_is_refused_unread() {
    let here = directory_with(&format!("{SCENARIO}properties = 'big'"));
    for (line, kind, limit) in [
        ("faultline run big", FileKind::Scenario, "2 MiB"),
        ("faultline new --from big", FileKind::Scenario, "2 MiB"),
        ("faultline run mine.toml", FileKind::Properties, "4 MiB"),
        ("faultline check big", FileKind::History, "4096 MiB"),
    ] {
        // The file is sparse. Its first byte would be another error.
        fs::write(here.path().join("big"), b"\xff").unwrap();
        let file = fs::File::options().write(true).open(here.path().join("big")).unwrap();
        file.set_len(kind.bytes_max() + 1).unwrap();
        let message = refusal(line, &here);
        assert!(message.contains(&format!("it is larger than {limit}")), "{message}");
    }

    let kind = FileKind::Properties;
    assert!(kind.read_from(io::repeat(b'\n').take(kind.bytes_max())).is_ok());
    assert_eq!(kind.read_from(io::repeat(b'\n')).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
}

#[test]
fn properties_are_read_as_java_reads_them() {
    for line in include_str!("../fixtures/properties/loaded.jsonl").lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let bytes = latin_1(case["text"].as_str().unwrap());
        let text = FileKind::Properties.read_from(&bytes[..]).unwrap();
        let ours = settings::parse(&text).ok().map(|entries| {
            BTreeMap::from_iter(entries.into_iter().map(|entry| (entry.key, entry.value)))
        });

        // Kafka trims each value that Java has read.
        let javas = case["entries"].as_object().map(|entries| {
            let trimmed = |value: &Value| value.as_str().unwrap().trim().to_owned();
            BTreeMap::from_iter(entries.iter().map(|(key, value)| (key.clone(), trimmed(value))))
        });
        assert_eq!(ours, javas, "{text:?}");
    }
}

#[test]
fn a_backslash_in_a_file_of_librdkafka_is_no_escape() {
    let entries = settings::parse("ssl.ca.location=C:\\users\\ca.pem\nsasl.password=a\\tb\n");
    let values = Vec::from_iter(entries.unwrap().into_iter().map(|entry| entry.value));
    assert_eq!(values, [r"C:\users\ca.pem", r"a\tb"]);
}

#[test]
fn a_scenario_gets_the_setting_however_its_properties_were_saved() {
    let here = directory_with(&format!("{SCENARIO}[cluster]\nproperties = 'server.properties'"));
    let file = here.path().join("server.properties");
    let digest = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        json("faultline run mine.toml --no-experiments", &here)["runs"][0]["digest"].take()
    };
    let with = digest(b"min.insync.replicas=2\n");
    assert_ne!(with, digest(b"node.id=1\n"));

    let mut files = Vec::from(marked("# Réglages\r\nmin.insync.replicas=2\r\n"));
    files.push(latin_1("# Réglages\nmin.insync.replicas=2\n"));
    files.push(b"# Broker\rmin.insync.replicas=2\r".to_vec());
    files.push(b"log.dirs=D:\\\\kafka\\\\data\\\\\nmin.insync.replicas=2\n".to_vec());
    for bytes in files {
        assert_eq!(digest(&bytes), with, "{}", bytes.escape_ascii());
    }

    fs::write(&file, "node.id=1\rlog.dirs=C:\\users\\kafka\r").unwrap();
    let message = refusal("faultline run mine.toml", &here);
    assert!(message.contains("line 2: `\\u` needs four hexadecimal digits"), "{message}");
}

#[test]
fn a_file_that_was_pasted_or_exported_gets_the_cause_of_its_error() {
    let with_properties = format!("{SCENARIO}[cluster]\nproperties = 'p.properties'");
    for (line, text, cause) in [
        ("faultline run file", SCENARIO.replace("name = ", "name =\u{a0}"), "a no-break space"),
        ("faultline run file", format!("```toml\n{SCENARIO}```\n"), "a fence of Markdown"),
        ("faultline run file", with_properties, "line 1: `log.retention.hours` must be"),
        ("faultline check file", HISTORY.replace('\n', "\r"), "a carriage return alone"),
        ("faultline check file", format!("[\n{HISTORY}]\n"), "line 1: expected one whole JSON"),
    ] {
        let here = directory_with("");
        fs::write(here.path().join("file"), text).unwrap();
        fs::write(here.path().join("p.properties"), "log.retention.hours=\"1\"\n").unwrap();
        let message = refusal(line, &here);
        assert!(message.contains(cause), "{message}");
    }
}
