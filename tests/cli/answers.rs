//! From a symptom to its failure mode, and from a printed fix to a run with it.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;

const SCENARIO: &str = r#"# A single broker loses power.
[cluster]
brokers = 1
[[topic]]
name = "orders"
replication-factor = 1
[[workload]]
kind = "produce"
topic = "orders"
records = 40
rate = 10
acks = "1"
[[fault]]
at = "2s"
do = "power-loss"
target = "broker(1)"
for = "1s"
"#;

const TWO_GROUPS: &str = r#"# One group fails to commit, and another waits for longer.
topic = [{ name = "t", replication-factor = 3 }]
workload = [
    { kind = "produce", topic = "t", records = 10, rate = 1, acks = "all" },
    { kind = "consume", topic = "t", group = "a", commit = "after", processing = "900ms" },
    { kind = "consume", topic = "t", group = "b", commit = "after", processing = "900ms" },
]
[[fault]]
at = "5.5s"
do = "reject-client"
target = "client(consumer-1)"
request = "OffsetCommit"
error = "GROUP_AUTHORIZATION_FAILED"
for = "4s"
[[fault]]
at = "5.5s"
do = "isolate"
target = "client(consumer-2)"
for = "25s"
[expect]
"*" = { failed-commits = 0 }
"#;

pub fn directory_with(scenario: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("mine.toml"), scenario).unwrap();
    directory
}

/// Runs a command line through a shell, as somebody who has copied it would.
pub fn shell(line: &str, directory: impl AsRef<Path>) -> Output {
    let line = line.replacen("faultline", "\"$0\"", 1);
    Command::new("sh")
        .args(["-c", &line, env!("CARGO_BIN_EXE_faultline")])
        .env("LC_ALL", "C")
        .current_dir(&directory)
        .output()
        .unwrap()
}

pub fn printed(line: &str, directory: impl AsRef<Path>) -> String {
    let output = shell(line, directory);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub fn json(line: &str, directory: impl AsRef<Path>) -> Value {
    serde_json::from_str(&printed(&format!("{line} --format json"), directory)).unwrap()
}

fn first_run(line: &str, directory: impl AsRef<Path>) -> Value {
    json(&format!("{line} --no-experiments"), directory)["runs"][0].take()
}

#[test]
fn a_setting_gives_the_run_of_the_edited_file_and_can_be_repeated() {
    let here = directory_with(SCENARIO);
    let edited = directory_with(&SCENARIO.replace("= 1\n", "= 3\n").replace("\"1\"", "\"all\""));
    let line = "faultline run mine.toml --set 'replication.factor=3 and brokers=3' \
                --set Producer.RequiredAcks=WaitForAll --out saved";

    let run = first_run(line, &here);
    assert_eq!(run["digest"], first_run("faultline run mine.toml", &edited)["digest"]);
    assert_ne!(run["digest"], first_run("faultline run mine.toml", &here)["digest"]);

    let markdown = printed("faultline replay saved --format markdown", &here);
    let command = markdown.split(['`', '\n']).find_map(|it| it.strip_prefix("Next    "));
    assert_eq!(run["digest"], first_run(command.expect(&markdown), &here)["digest"]);

    assert_eq!(json("faultline replay saved --no-experiments", &here)["confirmed"], 1);
    assert_eq!(shell("faultline replay saved --set acks=1", &here).status.code(), Some(2));
}

#[test]
fn a_setting_of_an_axis_keeps_only_the_expectations_of_its_value() {
    let expect = "[expect]\n'acks=1' = { sent = 7 }\n'acks=all' = { sent = 40 }\n";
    let here = directory_with(&(SCENARIO.replace("acks = \"1\"\n", "") + expect));

    for (acks, code) in [("all", 0), ("1", 1)] {
        let line = format!("faultline run mine.toml --no-experiments --set acks={acks}");
        assert_eq!(shell(&line, &here).status.code(), Some(code), "{line}");
    }
}

#[test]
fn a_replay_tells_the_failed_commits_before_the_longest_commit_outage() {
    let here = directory_with(TWO_GROUPS);
    let replayed = json("faultline replay mine.toml --no-experiments", &here);

    let explanations = replayed["runs"][0]["explanations"].as_array().unwrap();
    let first =
        explanations.iter().find(|explanation| explanation["kind"] == "commit-outage").unwrap();
    assert_eq!(first["mode"], "request-rejected", "{replayed}");
}

#[test]
fn a_bad_setting_is_an_error_of_usage() {
    let here = directory_with(SCENARIO);
    for (setting, reason) in [
        ("acks", "not KEY=VALUE"),
        ("min.insync.replica=2", "did you mean `min.insync.replicas`"),
        ("max.poll.records=1", "nothing in this scenario takes"),
        ("replication.factor=3", "broker"),
        ("linger.ms=never", "cannot be `never`"),
        ("defects=truncate-to-hw", "only be set to `none`"),
    ] {
        for command in ["run", "fuzz", "explore", "shrink", "replay"] {
            let output = shell(&format!("faultline {command} mine.toml --set {setting}"), &here);
            assert_eq!(output.status.code(), Some(2), "{command}: {output:?}");
            assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
        }
    }
}

#[test]
fn fuzzing_without_expectations_lists_modes_whose_commands_show_them() {
    let here = directory_with(SCENARIO);
    let fuzz = "faultline fuzz mine.toml --seeds 6 --jobs 1";
    assert!(printed(fuzz, &here).starts_with("6 runs met these failure modes:"));

    for met in json(fuzz, &here)["modes"].as_array().unwrap() {
        let line = format!("{} --no-experiments --format json", met["command"].as_str().unwrap());
        let report: Value = serde_json::from_slice(&shell(&line, &here).stdout).unwrap();
        let modes = report["runs"][0]["modes"].as_array().unwrap();
        assert!(modes.iter().any(|it| it["mode"] == met["mode"]), "{met}: {modes:?}");
    }

    let expecting = directory_with(&format!("{SCENARIO}[expect]\n'*' = {{ sent = '<= 40' }}\n"));
    assert!(printed(fuzz, &expecting).contains("incidents failed. None of 6 runs failed."));
}

const CLEAN_STOP: &str = include_str!("../fixtures/answers/clean-stop-acks-1.toml");

/// The output on one line.
fn prose(line: &str, directory: impl AsRef<Path>) -> String {
    printed(line, directory).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_lucky_run_without_a_limit_names_a_seed_that_loses_a_record() {
    let here = directory_with(CLEAN_STOP);
    let text = prose("faultline run mine.toml", &here);
    assert!(text.starts_with("DONE") && !text.contains("Nothing happened"), "{text}");

    let (_, rest) = text.split_once(" seeds lose").expect(&text);
    assert!(rest.contains("acknowledged before replication"), "{text}");

    let command = rest.split('`').nth(1).expect(&text);
    assert_ne!(first_run(command, &here)["metrics"]["lost"], 0);
}

#[test]
fn chosen_seeds_get_no_further_ones() {
    let here = directory_with(&CLEAN_STOP.replace("\"1\"", "\"all\""));
    for option in ["--seed 1", "--no-experiments", "--seeds 1", "--seeds 2"] {
        let text = prose(&format!("faultline run mine.toml {option}"), &here);
        assert!(text.starts_with("DONE") && !text.contains("Seeds"), "{text}");
    }
}

#[test]
fn a_record_that_two_groups_skip_is_one_affected_record() {
    let here = directory_with(
        "# Both groups begin at the end.
        topic = [{ name = 't', replication-factor = 1 }]
        workload = [
            { kind = 'produce', topic = 't', acks = 'all', records = 40, rate = 2 },
            { kind = 'consume', topic = 't', group = 'early', start = '5s' },
            { kind = 'consume', topic = 't', group = 'late', start = '10s' },
        ]",
    );
    let report = json("faultline run mine.toml --no-experiments", &here);
    let of_late = &report["runs"][0]["groups"]["late"]["metrics"]["skipped"];

    let text = prose("faultline replay mine.toml --all --no-experiments", &here);
    assert!(text.contains(&format!("In all, {of_late} records of t-0 are affected")), "{text}");
}

#[test]
fn plain_words_and_lines_of_logs_lead_to_their_mode() {
    for (query, mode) in [
        ("messages lost graceful shutdown", "acknowledged-before-replication"),
        ("producing fails when one broker is down", "below-min-isr"),
        ("topics are gone", "cluster-metadata-lost"),
        ("LastStableOffsetLag", "open-transaction"),
    ] {
        let text = printed(&format!("faultline help {query}"), ".");
        assert!(text.contains(&format!("\n  {mode}\n")), "{query}: {text}");
    }
    assert_eq!(shell("faultline help purple giraffe", ".").status.code(), Some(2));

    let found = json("faultline scenarios messages lost graceful shutdown", ".");
    let best = &found["scenarios"].as_array().unwrap()[..3];
    assert!(best.iter().any(|it| it["name"] == "leader-power-loss"), "{best:?}");
}

#[test]
fn each_listed_symptom_can_be_asked_for() {
    let list = printed("faultline help symptoms", ".");
    let (list, _) = list.split_once("\n\n").unwrap();
    let symptoms: Vec<&str> = list.lines().filter(|line| !line.starts_with(' ')).collect();
    assert!(symptoms.len() >= 12, "{list}");

    for symptom in symptoms {
        let text = printed(&format!("faultline help {}", symptom.to_lowercase()), ".");
        assert!(text.starts_with(&format!("Closest symptom: {symptom}\n")), "{text}");
    }
}

#[test]
fn a_weak_match_lists_the_symptoms_and_picks_none() {
    for query in ["why does my consumer stall during deploy", "the broker is purple and smells"] {
        let text = printed(&format!("faultline help {query}"), ".");
        assert!(text.starts_with("No symptom clearly matches"), "{query}: {text}");
        assert!(text.contains("A group lags or keeps rebalancing"), "{text}");
    }
}

/// Each kind of goal has once given a command whose exit code said nothing, or the opposite.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_confirmation_has_the_harm_without_the_fix_and_passes_with_it() {
    let small = SCENARIO.replace("brokers = 1", "brokers = 3").replace("factor = 1", "factor = 3");
    let small = small.replace("broker(1)", "brokers");
    let with_axis = small.replace("acks = \"1\"\n", "") + "[matrix]\nacks = ['1']\n";
    for scenario in [
        small.clone(),
        format!("{small}[expect]\n'*' = {{ lost = 0 }}"),
        format!("{small}[expect]\n'*' = {{ lost = '> 0' }}"),
        format!("{with_axis}[expect]\n'acks=1' = {{ lost = 0 }}"),
        include_str!("../fixtures/answers/large-poll-eviction.toml").to_owned(),
    ] {
        let here = directory_with(&scenario);
        let output = shell("faultline run mine.toml", &here);
        let text = String::from_utf8_lossy(&output.stdout);
        let next = text.lines().find_map(|line| line.strip_prefix("Next "));
        let command = next.and_then(|line| line.strip_suffix(" --on kafka"));

        let confirmed = printed(&format!("{} --no-experiments", command.expect(&text)), &here);
        assert!(confirmed.contains("2 of 2 scenarios behaved as expected"), "{confirmed}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn only_the_variant_whose_confirmation_is_saved_names_it() {
    let scenario = SCENARIO.replace("acks = \"1\"\n", "") + "[expect]\n'*' = { lost = 0 }";
    let here = directory_with(&scenario);
    let output = shell("faultline run mine.toml --format junit", &here);
    let text = String::from_utf8_lossy(&output.stdout);

    let cases = |part| text.split("<testcase").filter(|case| case.contains(part)).count();
    assert!(cases("Fix  ") > 1 && cases("confirm --on kafka") == 1, "{text}");
}
