//! A file that somebody has sent starts no program, and makes Faultline reveal no other file.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::FAULTLINE;

const TOOLS: &str = env!("CARGO_BIN_EXE_faultline-tools");

const CLUSTER: &str = "# It looks harmless.
duration = '2s'
[[topic]]
name = 'orders'
replication-factor = 3
[[workload]]
kind = 'produce'
topic = 'orders'
records = 5
acks = 'all'
";
const LESSON: &str = "[lesson]
title = { en = 'A title', zh = '标题' }
summary = { en = 'A summary.', zh = '摘要' }
exercise = { en = 'An exercise.', zh = '练习' }
";
const HOMEWORK: &str = "[expect]
'*' = { lost = 1 }
[homework]
task = 'A task.'
may-change = { acks = ['1', 'all'] }
";

/// Returns the exit code, and stdout followed by stderr.
fn said(program: &str, directory: &Path, line: &str) -> (Option<i32>, String) {
    let output = Command::new(program).args(line.split(' ')).current_dir(directory).output();
    let output = output.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

/// A directory in which a program's file outlasts its run. A program gets copies of its own
/// directory and of `/tmp`, where the checkout itself may be.
fn lasting_directory() -> tempfile::TempDir {
    tempfile::tempdir_in("/var/tmp").unwrap()
}

/// Each way in which a scenario can start `script`.
fn scenarios_with(script: &str) -> [String; 4] {
    let application = "[[workload]]\nkind = 'application'\ntopic = 'orders'\n";
    let command = format!("command = ['sh', '-c', '{script}']\n");
    let mirror = include_str!("../../scenarios/mirror/mirror-crash.toml");
    [
        format!("{CLUSTER}{application}{command}"),
        format!("{CLUSTER}{application}command = ['true']\ncheck = '{script}'\n"),
        format!("{CLUSTER}[[workload]]\nkind = 'companion'\n{command}"),
        mirror.replace("[mirror]\n", &format!("[mirror]\n{command}")),
    ]
}

/// Makes a report or a shard of the harmless scenario, and then replaces the scenario in it.
fn forge(here: &Path, line: &str, file: &str, text: &str) {
    fs::write(here.join("plain.toml"), CLUSTER).unwrap();
    let (_, output) = said(FAULTLINE, here, line);

    let honest = fs::read_to_string(here.join(file)).expect(&output);
    let forged = honest.replace(&json!(CLUSTER).to_string(), &json!(text).to_string());
    assert_ne!(honest, forged);
    fs::write(here.join(file), forged).unwrap();
}

#[test]
fn no_command_starts_a_program_of_a_file_without_consent() {
    let elsewhere = lasting_directory();
    let mark = elsewhere.path().join("mark");
    let script = format!("touch {}", mark.display());

    for text in scenarios_with(&script) {
        let directory = tempfile::tempdir().unwrap();
        let here = directory.path();
        fs::write(here.join("sent.toml"), &text).unwrap();
        fs::write(here.join("lesson.toml"), format!("{text}{LESSON}")).unwrap();

        let mut lines = vec![
            "run sent.toml",
            "run healthy-cluster sent.toml --format json",
            "run sent.toml --on kafka",
            "replay sent.toml",
            "fuzz sent.toml --seeds 1",
            "fuzz sent.toml --seeds 1 --shard 1/1 --out reports",
            "explore sent.toml",
            "shrink sent.toml",
            "durability sent.toml",
        ];
        // Reports and shards must name a variant of their scenario, which one with a mirror lacks.
        if text.starts_with(CLUSTER) {
            forge(here, "run plain.toml --out report", "report/report.json", &text);
            let fuzz = "fuzz plain.toml --seeds 1 --shard 1/1 --out fuzzed";
            forge(here, fuzz, "fuzzed/fuzz-1-of-1.jsonl", &text);
            let explore = "explore plain.toml --max-faults 0 --shard 1/1 --out explored";
            forge(here, explore, "explored/explore-1-of-1.jsonl", &text);
            lines.extend(["replay report", "replay report/report.json --format csv"]);
            lines.extend(["merge fuzzed", "merge explored", "learn lesson.toml"]);
        }

        for line in lines {
            for program in [FAULTLINE, TOOLS] {
                let (code, output) = said(program, here, line);
                assert!(!mark.exists(), "{line} has run the command");
                assert_eq!(code, Some(2), "{line}: {output}");
                assert!(output.contains(&script), "{line}: {output}");
                assert!(output.contains("--allow-commands"), "{line}: {output}");
                assert!(!here.join("reports").exists(), "{line} has written a report");
            }
        }
    }
}

#[test]
fn with_consent_the_program_runs_but_never_in_the_playground_or_for_a_mark() {
    let elsewhere = lasting_directory();
    let mark = elsewhere.path().join("mark");
    let [text, ..] = scenarios_with(&format!("touch {}", mark.display()));
    let Some(directory) = crate::commands::place() else { return };
    let here = directory.path();
    fs::write(here.join("sent.toml"), &text).unwrap();
    fs::write(here.join("homework.toml"), format!("{text}{HOMEWORK}")).unwrap();

    for (line, refusal) in [
        ("play sent.toml", "which the playground never does"),
        ("mark homework.toml homework.toml", "homework cannot start a `command`"),
    ] {
        let (code, output) = said(TOOLS, here, &format!("{line} --allow-commands"));
        assert!(code == Some(2) && output.contains(refusal), "{line}: {output}");
        assert!(!mark.exists(), "{line} has run the command");
    }

    let (_, output) = said(FAULTLINE, here, "run sent.toml --allow-commands");
    assert!(mark.exists(), "{output}");
    assert!(output.contains("faultline run sent.toml --allow-commands --seed 1"), "{output}");
}

/// A new command must be added to the first test of this file, or to this list.
#[test]
fn the_other_commands_load_no_scenario() {
    let tested = "run replay fuzz explore shrink durability merge learn play mark";
    let others = "new clients scenarios check test simulate assess serve node topics feed schema \
                  completions help";
    for command in faultline_cli::command_line().get_subcommands() {
        let mut known = tested.split(' ').chain(others.split(' '));
        assert!(known.any(|name| name == command.get_name()), "{}", command.get_name());
    }
}

#[test]
fn a_report_makes_replay_open_no_other_file() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let secret = here.join("secret.properties");
    fs::write(&secret, "acks=hunter2\n").unwrap();

    let with_properties = format!("{CLUSTER}properties = '{}'\n", secret.display());
    forge(here, "run plain.toml --out named", "named/report.json", &with_properties);
    let (code, output) = said(FAULTLINE, here, "replay named");
    assert!(code == Some(2) && output.contains("must not name another file"), "{output}");

    // After a wrong digest, `replay` prints the first line of the saved trace that differs.
    said(FAULTLINE, here, "run plain.toml --out traced");
    std::os::unix::fs::symlink(&secret, here.join("traced/trace.jsonl")).unwrap();
    let file = here.join("traced/report.json");
    let mut report: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    report["runs"][0]["digest"] = json!("0");
    report["scenarios"][0]["withheld"] = json!(["PASSWORD"]);
    for trace in [json!(secret), json!("../secret.properties"), json!("trace.jsonl")] {
        report["runs"][0]["trace"] = trace;
        fs::write(&file, report.to_string()).unwrap();

        let (code, output) = said(FAULTLINE, here, "replay traced");
        assert_eq!(code, Some(1), "{output}");
        assert!(!output.contains("hunter2") && !output.contains("PASSWORD"), "{output}");
    }
}

#[test]
fn a_run_that_cannot_fit_into_any_machine_is_refused_with_its_key() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let endless = CLUSTER.replace("duration = '2s'\n", "");
    for (line, key) in [
        ("records = 10000000000000", "Lower `records`"),
        ("records = 5\nvalue-bytes = 2000000000", "`value-bytes` must be"),
    ] {
        fs::write(here.join("huge.toml"), endless.replace("records = 5", line)).unwrap();
        for command in ["run", "replay", "fuzz", "explore", "shrink", "durability"] {
            let (code, output) = said(FAULTLINE, here, &format!("{command} huge.toml"));
            assert!(code == Some(2) && output.contains(key), "{command}: {output}");
        }
    }
}
