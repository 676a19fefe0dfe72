//! The command line as programs use it: exit codes, what is on stdout, replay, check.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use serde_json::Value;

/// Runs the program. `run` makes no experiments here, because they are slow without optimisation.
fn faultline(args: &[&str], dir: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_faultline"))
        .current_dir(dir)
        .env_remove("RUST_LOG")
        .env("LC_ALL", "C")
        .args(args)
        .args((args.first() == Some(&"run")).then_some("--no-experiments"))
        .output()
        .expect("the binary runs")
}

fn code(output: &Output) -> i32 {
    output.status.code().expect("not killed")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Loses under acks=1: the leader's power goes while nothing is flushed and nobody else has the
/// records.
fn scenario(expectation: &str) -> String {
    format!(
        r#"# A single broker that loses power forgets what it acknowledged.
[cluster]
brokers = 1
[[topic]]
name = "orders"
replication-factor = 1
[[workload]]
kind = "produce"
topic = "orders"
records = 100
rate = 100
acks = "1"
config = {{ "request.timeout.ms" = 2000 }}
[[fault]]
when = "acked(orders) >= 50"
do = "power-loss"
target = "broker(1)"
for = "1s"
[expect]
"*" = {{ {expectation} }}
"#
    )
}

fn write(dir: &Path, name: &str, content: &str) {
    fs::write(dir.join(name), content).expect("a temporary directory can be written");
}

#[test]
fn the_exit_code_is_the_verdict() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    write(dir, "good.toml", &scenario(r#"lost-write = "> 0""#));
    write(dir, "bad.toml", &scenario("lost-write = 0"));
    write(dir, "wrong.toml", &scenario("lost-writes = 0"));
    let good = faultline(&["run", "good.toml"], dir);
    assert_eq!(code(&good), 0, "{}{}", text(&good.stdout), text(&good.stderr));
    let bad = faultline(&["run", "bad.toml"], dir);
    assert_eq!(code(&bad), 1);
    assert!(text(&bad.stdout).contains("✗ lost-write   50   expected 0"), "{}", text(&bad.stdout));
    assert!(
        text(&bad.stdout).contains("faultline replay bad.toml --seed 1"),
        "the command that reproduces it"
    );
    let wrong = faultline(&["run", "good.toml", "wrong.toml"], dir);
    assert_eq!(code(&wrong), 2);
    assert!(wrong.stdout.is_empty(), "nothing runs when a file is wrong");
    assert!(text(&wrong.stderr).contains("wrong.toml:20"), "{}", text(&wrong.stderr));
    assert_eq!(code(&faultline(&["run", "missing.toml"], dir)), 2);
    assert_eq!(code(&faultline(&["run"], dir)), 2);
    assert_eq!(code(&faultline(&["walk"], dir)), 2);
}

#[test]
fn json_is_alone_on_stdout_and_names_what_happened() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    write(dir.path(), "good.toml", &scenario(r#"lost-write = "> 0""#));
    let output = faultline(&["run", "good.toml", "--format", "json", "--seeds", "3"], dir.path());
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON and nothing else");
    assert_eq!(report["schema"], 1);
    assert_eq!(report["summary"]["runs"], 3);
    assert_eq!(report["summary"]["unexpected"], 0);
    for (run, seed) in report["runs"].as_array().expect("runs").iter().zip(1..) {
        assert_eq!(run["seed"], seed);
        assert_eq!(run["verdict"], "as-expected");
        assert_eq!(run["metrics"]["sent"], 100);
        assert_eq!(run["faults"][0]["do"], "power-loss");
        assert_eq!(run["faults"][0]["resolved"], "broker-1");
        assert!(run["anomalies"]["lost-write"].as_u64().expect("a count") > 0);
    }
}

/// Moves the fault of the first scenario in a report, so that its runs no longer repeat.
fn change_saved_scenario(folder: &Path) {
    let file = folder.join("report.json");
    let mut report: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let saved = &mut report["scenarios"][0]["text"];
    *saved = saved.as_str().unwrap().replace(">= 50", ">= 60").into();
    fs::write(file, report.to_string()).unwrap();
}

#[test]
fn replay_repeats_a_run_or_names_the_first_event_that_differs() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    write(dir, "good.toml", &scenario(r#"lost-write = "> 0""#));
    assert_eq!(code(&faultline(&["run", "good.toml", "--out", "out"], dir)), 0);
    for report in ["out/report.json", "out/report.html", "out"] {
        let same = faultline(&["replay", report, "--no-experiments"], dir);
        assert_eq!(code(&same), 0, "{}{}", text(&same.stdout), text(&same.stderr));
    }

    change_saved_scenario(&dir.join("out"));
    let other = faultline(&["replay", "out/report.json"], dir);
    assert_eq!(code(&other), 1, "{}{}", text(&other.stdout), text(&other.stderr));
    let said = text(&other.stdout) + &text(&other.stderr);
    assert!(said.contains("the first difference is among events 1 to "), "{said}");
    write(dir, "broken.json", "{");
    assert_eq!(code(&faultline(&["replay", "broken.json"], dir)), 2);
}

#[test]
fn replay_confirms_every_seed_and_explains_one_run_of_each_scenario() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    let run = |line: &str| faultline(&line.split(' ').collect::<Vec<_>>(), dir);
    let replay = |input: &str, expected_code: i32| -> Value {
        let output = run(&format!("replay {input} --format json"));
        assert_eq!(code(&output), expected_code, "{output:?}");
        serde_json::from_slice(&output.stdout).expect("JSON and nothing else")
    };
    write(dir, "a.toml", &scenario(r#"lost-write = "> 0""#));
    write(dir, "b.toml", &scenario("lost-write = 0"));
    assert_eq!(code(&run("run a.toml b.toml --seeds 2 --keep trace")), 1);

    let all = replay("reports", 0);
    let explained = all["runs"].as_array().expect("a list");
    assert_eq!(all["confirmed"], 4);
    assert_eq!(Vec::from_iter(explained.iter().map(|run| &run["file"])), ["a.toml", "b.toml"]);
    assert_eq!(code(&run("replay reports --format csv")), 2);
    assert_eq!(code(&run("replay reports/a --format csv --record orders-0@1")), 2);

    // A scenario with a seed is the same run, but nothing confirms it.
    let saved = replay("reports/a --seed 2 --no-experiments", 0);
    let unsaved = replay("a.toml --seed 2 --no-experiments", 0);
    assert_eq!(saved["runs"], unsaved["runs"]);
    assert_eq!(saved["confirmed"], 1);
    assert_eq!(unsaved["confirmed"], 0);

    // A run that differs is neither explained nor exported.
    change_saved_scenario(&dir.join("reports"));
    let changed = replay("reports", 1);
    assert_eq!(changed["confirmed"], 2);
    assert_eq!(changed["runs"][0]["file"], "b.toml");
    assert!(changed["problems"].to_string().contains("first difference at event"));
    assert_eq!(changed["problems"][1]["run"], "a.toml - seed 2");

    let exported = run("replay reports --format markdown");
    assert_eq!(code(&exported), 1);
    assert!(exported.stdout.is_empty());
}

#[test]
fn check_checks_a_saved_history() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    let event = |index: u32, kind: &str, f: &str, value: &str| {
        format!(
            r#"{{"index":{index},"process":{index},"type":"{kind}","f":"{f}","time":{index},"value":[{value}]}}"#
        ) + "\n"
    };
    let send = |value: u32, offset: u32| {
        format!(r#"{{"op":"send","key":"orders-0","value":{value},"offset":{offset}}}"#)
    };
    let sends = event(0, "ok", "send", &send(7, 0)) + &event(1, "ok", "send", &send(8, 1));
    let read = |records: &str| {
        event(2, "ok", "poll", &format!(r#"{{"op":"poll","records":{{"orders-0":[{records}]}}}}"#))
    };
    write(dir, "lost.jsonl", &(sends.clone() + &read("[1,8]")));
    write(dir, "fine.jsonl", &(sends + &read("[0,7],[1,8]")));
    write(dir, "broken.jsonl", "{\"index\":0\n");
    let lost = faultline(&["check", "lost.jsonl", "--format", "json"], dir);
    assert_eq!(code(&lost), 1);
    let report: Value = serde_json::from_slice(&lost.stdout).expect("JSON and nothing else");
    assert_eq!(report["valid"], false);
    assert_eq!(report["anomalies"]["lost-write"][0]["value"], 7, "{report}");
    assert!(
        report["allowed"].as_array().expect("names").contains(&"int-send-skip".into()),
        "{report}"
    );
    let fine = faultline(&["check", "fine.jsonl"], dir);
    assert_eq!(code(&fine), 0, "{}", text(&fine.stdout));
    let broken = faultline(&["check", "broken.jsonl"], dir);
    assert_eq!(code(&broken), 2);
    assert!(
        text(&broken.stderr).contains("broken.jsonl: line 1: "),
        "the line: {}",
        text(&broken.stderr)
    );
    assert!(broken.stdout.is_empty(), "nothing is said of half a history");
    assert_eq!(report["measured"]["values"]["acknowledged"], 2, "{report}");
    let lost = faultline(&["check", "lost.jsonl"], dir);
    assert!(
        text(&lost.stdout).starts_with("lost.jsonl: failed: lost-write\n"),
        "{}",
        text(&lost.stdout)
    );
    assert!(
        text(&lost.stdout).contains(
            "orders-0: operation 0 sent 7@0, and nobody read it; operation 2 read offset 1"
        )
    );
    write(dir, "empty.jsonl", "");
    assert_eq!(code(&faultline(&["check", "empty.jsonl"], dir)), 2);
}

#[test]
fn check_counts_what_was_lost_or_repeated_whatever_kafka_allows() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    // Each word is a value with its offset.
    let check = |sent: &str, processed: &str, expect: &str| {
        let line = |process: u32, more: &str, op: String| {
            format!(r#"{{"process":{process},"type":"ok",{more},"value":[{op}]}}"#) + "\n"
        };
        let mut history = line(2, r#""f":"subscribe","group":"g""#, String::new());
        for (value, offset) in sent.split_whitespace().map(|word| word.split_at(1)) {
            let send =
                format!(r#"{{"op":"send","key":"x-0","value":"{value}","offset":{offset}}}"#);
            history += &line(1, r#""f":"send""#, send);
        }
        for (value, offset) in processed.split_whitespace().map(|word| word.split_at(1)) {
            let poll = format!(r#"{{"op":"poll","records":{{"x-0":[[{offset},"{value}"]]}}}}"#);
            history += &line(2, r#""f":"poll","group":"g""#, poll);
        }
        write(dir.path(), "h", &history);
        let mut arguments = vec!["check", "h", "--config", "acks=1"];
        arguments.extend(["--expect", expect].into_iter().filter(|_| !expect.is_empty()));
        let output = faultline(&arguments, dir.path());
        (code(&output), text(&output.stdout))
    };
    for (sent, processed, expect, exit, start) in [
        (
            "a0 b1",
            "a0 b1",
            "lost=0,duplicated=0,reprocessed=0,processed>=2",
            0,
            "h: every expectation holds\n",
        ),
        ("a0 b1", "", "", 1, "h: failed: group g processed nothing\n"),
        ("a0 b1", "", "duplicated=0", 1, "h: group g processed nothing\n"),
        ("a0 b1", "a0", "lost=0", 1, "h: 1 record lost (expected lost=0)\n"),
        ("a0 b1", "a0", "lost<=1", 0, "h: every"),
        ("", "a0", "lost=0", 1, "h: no send was acknowledged"),
        ("a0 b1", "a0 b1 b1", "duplicated=0,reprocessed=0", 1, "h: 1 record reprocessed"),
        ("a0 b1", "a0 b1 b1", "repeated=0", 2, ""),
        ("a0 b1", "a0 b1 b1", "reprocessed=0", 1, "h: 1 record reprocessed"),
        ("a0 b1", "a0 b1 b1", "duplicated=0,skipped=0", 0, "h: every"),
        ("a0 b1", "a0 b1 b2", "duplicated=0", 1, "h: 1 record duplicated"),
        ("a0 b1", "a0 b1 b2", "reprocessed=0", 0, "h: every"),
        ("a0 b1", "a0 b1 b2 b1 b2", "reprocessed=0", 1, "h: 1 record reprocessed"),
        ("a0 b1", "a0 b1 b2", "lost=0", 0, "h: every"),
        (
            "a0 b1 c1",
            "a0 c1",
            "lost=0",
            1,
            "h: 1 record lost (expected lost=0)\nKafka lost 1 acknowledged record:",
        ),
        (
            "a0 b1 c1",
            "a0 c1",
            "",
            0,
            "h: not known whether allowed: Kafka lost 1 acknowledged record,",
        ),
        ("a0", "a0", "gone=0", 2, ""),
    ] {
        let (code, said) = check(sent, processed, expect);
        assert!(
            code == exit && said.starts_with(start),
            "{sent}, {processed}, {expect}: {code}\n{said}"
        );
        assert!(code == 2 || said.contains("skipped 0 acknowledged"), "{said}");
    }
    let (code, said) = check("a0 b1 c2", "a0 c2", "skipped=0");
    assert!(code == 1 && said.starts_with("h: 1 record skipped"), "{said}");
}

#[test]
fn check_fails_a_history_that_nobody_has_read() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let send = r#"{"process":1,"type":"ok","f":"send","value":[{"op":"send","key":"x-0","value":"a","offset":0}]}"#;
    write(dir.path(), "h", send);
    let output = faultline(&["check", "h", "--config", "acks=1"], dir.path());
    assert_eq!(code(&output), 1);
    assert!(text(&output.stdout).starts_with("h: failed: no consumer processed anything\n"));
}

#[test]
fn check_reads_what_other_tools_write_from_standard_input() {
    let history = r#"{"config":{"sub-via":"assign","ww_deps":true},"tool":"x"}
{"process":7,"type":"ok","f":"txn","node":"n1","value":[{"op":"send","key":"x","value":"a"},{"op":"poll","records":{"y":[[0,null]]}}]}
{"process":8,"type":"ok","f":"txn","index":40,"value":[{"op":"send","key":"y","value":null},{"op":"poll","records":{"x":[[0,"a"]]}}]}
"#;
    let check = |history: &str| {
        let mut child = Command::new(env!("CARGO_BIN_EXE_faultline"))
            .args(["check", "-", "--format", "json"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        let mut stdin = child.stdin.take().expect("it is piped");
        stdin.write_all(history.as_bytes()).expect("the binary reads all of it");
        drop(stdin);
        child.wait_with_output().expect("the binary ends")
    };
    let with_ww = check(history);
    assert_eq!(code(&with_ww), 0, "{}{}", text(&with_ww.stdout), text(&with_ww.stderr));
    let without = check(&history.replace("true", "false"));
    assert_eq!(code(&without), 1, "{}", text(&without.stdout));
    let report: Value = serde_json::from_slice(&without.stdout).expect("JSON and nothing else");
    assert_eq!(report["anomalies"]["G1c"][0]["operations"], serde_json::json!([0, 40]));
    assert_eq!(report["anomalies"]["G1c"][0]["steps"][1]["value"], Value::Null);
    let bad = check(&history.replace("\"assign\"", "\"guess\""));
    assert_eq!(code(&bad), 2);
    assert!(
        text(&bad.stderr).contains("standard input: line 1: config: `sub_via`"),
        "{}",
        text(&bad.stderr)
    );
}

#[test]
fn several_scenarios_share_a_report_that_can_be_replayed() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for name in ["one.toml", "two.toml"] {
        write(dir.path(), name, &scenario(r#"lost-write = "> 0""#));
    }
    assert_eq!(
        code(&faultline(
            &["run", "one.toml", "two.toml", "--out", "all", "--keep", "trace"],
            dir.path()
        )),
        0
    );
    let combined = fs::read(dir.path().join("all/report.json")).expect("the combined report");
    let combined: Value = serde_json::from_slice(&combined).expect("JSON");
    assert_eq!(combined["summary"]["runs"], 2);
    for (run, name) in combined["runs"].as_array().expect("runs").iter().zip(["one", "two"]) {
        assert_eq!(run["scenario"], name);
        let trace = run["trace"].as_str().expect("kept whole");
        assert!(dir.path().join("all").join(trace).is_file(), "{trace}");
    }
    assert_eq!(code(&faultline(&["replay", "all/report.json"], dir.path())), 0);
}

#[test]
fn defects_are_listed_with_the_scenarios_that_show_them() {
    let here = Path::new(env!("FAULTLINE_ROOT"));
    let listed = text(&faultline(&["help", "defects"], here).stdout);
    for defect in faultline_protocol::defect::Defect::ALL {
        assert!(listed.lines().any(|line| line == defect.name()), "{defect:?}");
    }

    let shown: Vec<&str> = listed
        .lines()
        .filter_map(|line| line.strip_prefix("  To see it: faultline run "))
        .collect();
    assert!(shown.len() >= 24, "{shown:?}");
    for name in shown {
        assert!(faultline_cli::SHIPPED.find(Path::new(name)).is_ok(), "{name}");
    }
}

#[test]
fn replay_runs_a_reported_seed_again_and_tells_the_fate_of_its_records() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    write(dir, "good.toml", &scenario(r#"lost-write = "> 0""#));
    assert_eq!(code(&faultline(&["run", "good.toml", "--seeds", "2", "--out", "out"], dir)), 0);
    let json = |args: &[&str]| {
        let output =
            faultline(&[&["replay", "out/report.json", "--format", "json"], args].concat(), dir);
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
        let said: Value = serde_json::from_slice(&output.stdout).expect("JSON and nothing else");
        said["runs"][0].clone()
    };
    let first = json(&[]);
    assert_eq!(first["seed"], 2, "the answer is about the seed with the most harm");
    let lost = first["explanations"][0].clone();
    assert_eq!(lost["kind"], "lost-write");
    assert!(lost["ruling"]["expected"].is_string(), "{lost}");
    assert_eq!(
        (&first["fixes"][0]["kind"], &first["fixes"][0]["worst"]),
        (&"fix".into(), &0.into())
    );
    let decides = |it: &Value| it["kind"] == "copy-lost" && it["event"] == lost["decisive"];
    assert!(lost["statements"].as_array().expect("statements").iter().any(decides), "{lost}");
    assert_eq!(json(&["--seed", "1", "--no-experiments"])["seed"], 1);
    // The whole slice by name, as text.
    let record = format!("orders-0@{}", lost["offset"]);
    let human = faultline(&["replay", "out", "--record", &record], dir);
    assert_eq!(code(&human), 0, "{}", text(&human.stderr));
    assert!(text(&human.stdout).contains("Why: Broker 1 lost power"), "{}", text(&human.stdout));
    let unknown = faultline(&["replay", "out/report.json", "--record", "orders-0@5120"], dir);
    assert_eq!(code(&unknown), 2);
    assert!(
        text(&unknown.stderr).contains("the nearest is orders-0@"),
        "{}",
        text(&unknown.stderr)
    );
    assert!(unknown.stdout.is_empty());
    for wrong in [&["--record", "orders"][..], &["--variant", "acks=7"], &["--seed", "9"]] {
        assert_eq!(
            code(&faultline(&[&["replay", "out/report.json"], wrong].concat(), dir)),
            2,
            "{wrong:?}"
        );
    }

    change_saved_scenario(&dir.join("out"));
    let stale = faultline(&["replay", "out/report.json", "--seed", "2"], dir);
    assert_eq!(code(&stale), 1);
    assert!(text(&stale.stdout).starts_with("good.toml - seed 2: the run differs"), "{stale:?}");
}

#[test]
fn a_new_scenario_runs_and_replaces_no_file() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    assert!(text(&faultline(&["new"], dir).stdout).ends_with("faultline run my-scenario.toml\n"));
    let run = faultline(&["run", "my-scenario.toml"], dir);
    assert!(code(&run) == 0 && text(&run.stdout).starts_with("PASS"), "{}", text(&run.stdout));

    // The old leader returns to the ISR after 25 s, which is no election.
    let told = text(
        &faultline(
            &["replay", "reports/my-scenario", "--variant", "acks=all", "--no-experiments"],
            dir,
        )
        .stdout,
    )
    .replace("\n  ", " ");
    assert!(
        told.contains("13.809s Broker 2 was elected") && !told.contains("Broker 1 was elected"),
        "{told}"
    );

    write(dir, "mine.toml", "my work");
    assert_eq!(code(&faultline(&["new", "mine"], dir)), 2);
    assert_eq!(std::fs::read_to_string(dir.join("mine.toml")).expect("it is there"), "my work");
    assert_eq!(code(&faultline(&["new", "copy", "--from", "no-such-name"], dir)), 2);
    assert_eq!(code(&faultline(&["new", "copy", "--from", "healthy-cluster"], dir)), 0);
    assert_eq!(code(&faultline(&["run", "copy.toml"], dir)), 0);
}

#[test]
fn shipped_scenarios_are_listed_searched_and_run_by_name_without_the_repository() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    let subjects = text(&faultline(&["scenarios"], dir).stdout);
    assert!(subjects.starts_with("acks/") && subjects.lines().count() < 30, "{subjects}");
    for line in subjects.lines().filter(|line| line.ends_with('…')) {
        let count: usize =
            line.split_whitespace().nth(1).and_then(|count| count.parse().ok()).expect("a count");
        assert!(line.matches(',').count() < count, "nothing is left out: {line}");
    }
    let zones = text(&faultline(&["scenarios", "AZ"], dir).stdout);
    assert!(zones.contains("rack-aware-power-loss") && !zones.contains("Azure"), "{zones}");
    let all = text(&faultline(&["scenarios", "--all"], dir).stdout);
    assert!(all.contains("acks/\n") && all.contains("  leader-power-loss\n"), "{all}");
    assert!(all.lines().all(|line| line.chars().count() <= 80), "at most 80 columns");
    let found = text(&faultline(&["scenarios", "NOBARRIER"], dir).stdout);
    assert!(
        found.contains("  lying-fsync\n") && found.contains("> The mount option `nobarrier`"),
        "{found}"
    );
    assert!(found.ends_with("1 scenario. To run one: faultline run lying-fsync\n"), "{found}");
    let none = faultline(&["scenarios", "no-such-word", "--format", "json"], dir);
    let none: Value = serde_json::from_slice(&none.stdout).expect("JSON and nothing else");
    assert_eq!(none["scenarios"], serde_json::json!([]));

    let run = faultline(&["run", "healthy-cluster", "--format", "json"], dir);
    assert_eq!(code(&run), 0, "{}", text(&run.stderr));
    let report: Value = serde_json::from_slice(&run.stdout).expect("JSON and nothing else");
    assert_eq!(report["runs"][0]["scenario"], "healthy-cluster");
    assert_eq!(code(&faultline(&["replay", "reports/healthy-cluster"], dir)), 0);
    // A path that exists wins.
    write(dir, "healthy-cluster", &scenario("lost-write = 0"));
    assert_eq!(code(&faultline(&["run", "healthy-cluster"], dir)), 1);

    let unknown = faultline(&["run", "leader-power-los"], dir);
    assert_eq!(code(&unknown), 2);
    assert!(
        text(&unknown.stderr).contains("did you mean `leader-power-loss`"),
        "{}",
        text(&unknown.stderr)
    );
}

#[test]
fn the_moving_pictures_of_a_lost_record_are_not_stale() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    write(dir, "a.toml", include_str!("../../reports/lost-record.toml"));
    assert_eq!(code(&faultline(&["run", "a.toml"], dir)), 0);
    for (language, name) in [("en", "lost-record.svg"), ("zh", "lost-record.zh.svg")] {
        let output =
            faultline(&["replay", "reports/a", "--format", "animation", "--lang", language], dir);
        let (svg, path) =
            (text(&output.stdout), Path::new(env!("FAULTLINE_ROOT")).join("reports").join(name));
        assert!(
            svg.contains("class=\"record lost\"") && !svg.contains("<script"),
            "{}",
            text(&output.stderr)
        );
        if std::env::var_os("FAULTLINE_BLESS").is_some() {
            std::fs::write(&path, &svg).expect("it can be written");
        }
        let committed = std::fs::read_to_string(&path).expect("it is committed");
        assert!(committed == svg, "reports/{name} is stale: run this test with FAULTLINE_BLESS=1");
    }
}

#[test]
fn a_saved_run_is_exported_for_other_programs() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    write(dir, "a.toml", &scenario(r#"lost-write = "> 0""#));
    assert_eq!(code(&faultline(&["run", "a.toml"], dir)), 0);
    let formats = [("csv", "partition,record,"), ("markdown", "### a\n"), ("animation", "<svg ")];
    for (format, begins) in formats {
        let output = faultline(&["replay", "reports/a", "--format", format], dir);
        assert_eq!(code(&output), 0, "{format}: {}", text(&output.stderr));
        assert!(text(&output.stdout).starts_with(begins), "{format}: {:.80}", text(&output.stdout));
    }
}

#[test]
fn a_lesson_is_a_page_and_a_scenario_to_change() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    assert!(text(&faultline(&["learn"], dir).stdout).contains("   1  One server, one log"));
    assert!(!dir.join("reports").exists(), "the list writes no page");

    for (number, title) in [("1", "One server, one log"), ("11", "Leader epochs")] {
        let printed = faultline(&["learn", number, "--print"], dir);
        write(dir, "mine.toml", &text(&printed.stdout));
        assert_eq!(code(&faultline(&["learn", "mine.toml", "--out", "mine.html"], dir)), 0);
        let page = fs::read_to_string(dir.join("mine.html")).expect("the page was written");
        assert!(page.contains(&format!("<title>{title}")), "{number}");
    }
    assert_eq!(code(&faultline(&["learn", "0"], dir)), 2);
    assert_eq!(code(&faultline(&["learn", "99"], dir)), 2);
}

#[test]
#[cfg(target_os = "linux")]
fn sigterm_ends_a_long_run_at_once() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let text = "# A year.\ntopic = [{ name = 't', replication-factor = 3 }]\n\
        workload = [{ kind = 'produce', topic = 't', records = 300000, rate = 0.01, \
        acks = 'all' }]";
    write(dir.path(), "a.toml", text);
    let mut command = Command::new("timeout");
    command.args([
        "--kill-after=20",
        "2",
        env!("CARGO_BIN_EXE_faultline"),
        "run",
        "a.toml",
        "--log",
        "info",
    ]);
    // `timeout` has this exit code if it sent SIGTERM, and did not need SIGKILL.
    assert_eq!(
        command.current_dir(dir.path()).output().expect("it starts").status.code(),
        Some(124)
    );
}

#[test]
fn a_shrunk_scenario_keeps_its_expectations_and_still_fails() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    write(dir.path(), "a.toml", &scenario("lost-write = 0"));
    let output = faultline(&["shrink", "a.toml", "--time", "1s"], dir.path());
    assert_eq!(code(&output), 1, "{}", text(&output.stderr));
    assert!(
        text(&output.stdout).ends_with("faultline run reports/shrunk/a.toml\n"),
        "{}",
        text(&output.stdout)
    );
    assert_eq!(code(&faultline(&["run", "reports/shrunk/a.toml"], dir.path())), 1);
    let [own, shrunk] = ["a.toml", "reports/shrunk/a.toml"]
        .map(|file| faultline_scenario::load(&dir.path().join(file)));
    let claim = |of: faultline_scenario::Scenario| of.variants[0].expect.clone();
    assert_eq!(claim(shrunk.expect("it is valid")), claim(own.expect("it is valid")));
}

#[test]
fn a_shard_of_a_campaign_continues_and_is_merged() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    let shard = |seeds: &str| {
        faultline(&["fuzz", "--seeds", seeds, "--shard", "1/2", "--out", "campaign"], dir)
    };
    let said = |output: &Output| text(&output.stdout) + &text(&output.stderr);
    let first = shard("2");
    assert_eq!(code(&first), 0, "{}", said(&first));
    let path = dir.join("campaign/fuzz-1-of-2.jsonl");
    let whole = fs::read(&path).expect("the shard's file");
    fs::write(&path, &whole[..whole.len() - 9]).expect("a temporary directory can be written");
    assert_eq!(code(&shard("2")), 0);
    assert_eq!(
        fs::read(&path).expect("the shard's file"),
        whole,
        "it was killed while it wrote its last line"
    );
    let other = shard("3");
    assert_eq!(code(&other), 2);
    assert!(
        said(&other).contains("it belongs to another command, `faultline fuzz --profile all"),
        "{}",
        said(&other)
    );

    let merged = faultline(&["merge", "campaign", "--format", "json"], dir);
    assert_eq!(code(&merged), 0, "{}", said(&merged));
    let report: Value = serde_json::from_slice(&merged.stdout).expect("JSON and nothing else");
    assert_eq!((&report["seeds_run"], &report["failures"]), (&2.into(), &Value::Array(Vec::new())));
    assert!(dir.join("campaign/report.html").exists());
    let build = text(&whole).replace("\"build\":\"", "\"build\":\"0");
    fs::write(&path, build).expect("a temporary directory can be written");
    assert!(said(&faultline(&["merge", "campaign"], dir)).contains("Another build of Faultline"));
    assert_eq!(code(&faultline(&["merge", "."], dir)), 2, "there is no shard");
    assert_eq!(
        code(&faultline(&["fuzz", "--shard", "1/2", "--out", "campaign"], dir)),
        2,
        "how many seeds?"
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_campaign_and_its_merged_shards_list_the_same_missing_pairs() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let said = |command: &str| {
        text(&faultline(&command.split(' ').collect::<Vec<_>>(), dir.path()).stdout)
    };
    let missing = |command: &str| {
        let json = said(&format!("{command} --format json"));
        let report: serde_json::Value = serde_json::from_str(&json).expect("it is JSON");
        report["pairs"]["missing"].as_array().expect("it is a list").clone()
    };

    let fuzz = "fuzz --profile storage --seeds";
    let of_six = missing(&format!("{fuzz} 6"));
    assert!(of_six.len() < missing(&format!("{fuzz} 2")).len());
    assert!(said(&format!("{fuzz} 2")).contains("pairs of features did not occur: "));

    said(&format!("{fuzz} 6 --shard 1/1 --out shards"));
    assert_eq!(missing("merge shards"), of_six);
    let merged = said("merge shards");
    assert!(merged.contains("did not occur: ") && merged.contains("points were reached"));
}

#[test]
fn a_scenario_that_was_edited_between_two_shards_is_named() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let said = |command: &str| {
        text(&faultline(&command.split(' ').collect::<Vec<_>>(), dir.path()).stderr)
    };
    write(dir.path(), "mine.toml", &scenario("lost-write = 0"));
    said("fuzz mine.toml --seeds 1 --shard 1/2 --out shared");
    write(dir.path(), "mine.toml", &scenario("lost-write = \"> 0\""));
    said("fuzz mine.toml --seeds 1 --shard 2/2 --out shared");
    let merged = said("merge shared");
    assert!(
        merged.contains("ran the same command, but the scenario mine.toml changed between them"),
        "{merged}"
    );
    let again = said("fuzz mine.toml --seeds 1 --shard 1/2 --out shared");
    assert!(again.contains("the scenario mine.toml has changed since this shard began"), "{again}");
}

/// One broker loses power. `payments` flushes every record, and `clicks` does not.
fn two_topics(expect: &str) -> String {
    let topic = |name: &str, config: &str| {
        format!(
            "[[topic]]\nname = '{name}'\nreplication-factor = 1\nconfig = {{ {config} }}\n\
             [[workload]]\nkind = 'produce'\ntopic = '{name}'\nrecords = 100\nrate = 100\n\
             acks = '1'\n"
        )
    };
    let fault = "[[fault]]\nat = '500ms'\ndo = 'power-loss'\ntarget = 'broker(1)'\nfor = '1s'\n";
    let topics = topic("payments", "'flush.messages' = 1") + &topic("clicks", "");
    format!("# Nothing is lost.\n[cluster]\nbrokers = 1\n{topics}{fault}[expect]\n{expect}\n")
}

#[test]
fn each_topic_has_its_own_result_and_its_own_claim() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    write(dir, "gate.toml", &two_topics("'topic=payments' = { lost = 0 }"));
    let gate = faultline(&["run", "gate.toml", "--format", "json"], dir);
    assert_eq!(code(&gate), 0, "{}", text(&gate.stdout));
    let json: Value = serde_json::from_slice(&gate.stdout).expect("JSON and nothing else");
    let (run, topics) = (&json["runs"][0], &json["runs"][0]["topics"]);
    let gone = topics["clicks"]["metrics"]["lost"].as_u64().expect("a count");
    assert!(
        gone > 0 && topics["payments"]["metrics"]["lost"] == 0 && run["metrics"]["lost"] == gone,
        "{topics}"
    );
    assert_eq!(
        (&topics["payments"]["metrics"]["sent"], &run["claim"]),
        (&100.into(), &"holds".into())
    );

    write(
        dir,
        "both.toml",
        &two_topics("'topic=payments' = { lost = 0 }\n'topic=clicks' = { lost = 0 }"),
    );
    let both = faultline(&["run", "both.toml"], dir);
    let (said, title) =
        (text(&both.stdout), format!("Expectation failed: {gone} records lost in topic clicks"));
    assert!(code(&both) == 1 && said.starts_with("FAIL"), "{said}");
    assert!(said.contains("✗ lost in topic clicks"), "{said}");
    assert!(said.contains("✓ lost in topic payments"), "{said}");
    let page = fs::read_to_string(dir.join("reports/both/report.html")).expect("it was written");
    assert!(page.contains(&format!("<title>{title}")));
    let xml = text(&faultline(&["run", "both.toml", "--format", "junit"], dir).stdout);
    let case = |topic: &str| {
        xml.split("<testcase ")
            .find(|case| case.starts_with(&format!("name=\"seed 1, topic {topic}\"")))
    };
    assert_eq!(
        ["clicks", "payments"].map(|topic| case(topic).map(|case| case.contains("<failure"))),
        [Some(true), Some(false)]
    );
}

#[test]
fn several_scenarios_begin_with_the_table_for_acks_and_end_with_a_tally() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    write(dir, "refuted.toml", &scenario("lost = 0"));
    write(dir, "silent.toml", &two_topics(""));
    let said =
        text(&faultline(&["run", "refuted.toml", "silent.toml", "leader-power-loss"], dir).stdout);
    let tally = "1 of 3 scenarios behaved as expected; 1 failed; 1 without a checked expectation";
    let (start, _) = said
        .split_once("\nfolder ")
        .filter(|it| it.1.contains(tally))
        .unwrap_or_else(|| panic!("{said}"));
    assert!(
        ["Start with leader-power-loss", "\nacks=0 ", "\nacks=1 ", "\nacks=all "]
            .iter()
            .all(|of| start.contains(of)),
        "{said}"
    );
    assert!(
        fs::read_to_string(dir.join("reports/index.html")).expect("it was written").contains(tally)
    );
}

#[test]
fn acks_0_does_not_count_as_gone_what_retention_deleted() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let scenario = "# Retention deletes records.\n[cluster]\nbrokers = 1\n\
        config = { 'log.retention.check.interval.ms' = 1000, 'log.initial.task.delay.ms' = 0 }\n\
        [[topic]]\nname = 'orders'\nreplication-factor = 1\n\
        config = { 'retention.ms' = 1000, 'segment.ms' = 1000 }\n\
        [[workload]]\nkind = 'produce'\ntopic = 'orders'\nrecords = 100\nrate = 10\nacks = '0'\n\
        [expect]\n'*' = { deleted = '> 0', lost = 0 }\n";
    write(dir.path(), "a.toml", scenario);
    let run = faultline(&["run", "a.toml"], dir.path());
    assert_eq!(code(&run), 0, "{}{}", text(&run.stdout), text(&run.stderr));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn logging_changes_no_digest_and_keeps_the_lines_of_a_run_together() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let run = |more: &[&str]| {
        let names = ["leader-power-loss", "active-controller-crash", "commit-before-processing"];
        let output =
            faultline(&[&["run", "--format", "json"], &names[..], more].concat(), dir.path());
        let json: Value = serde_json::from_slice(&output.stdout).expect("JSON and nothing else");
        let digests = json["runs"]
            .as_array()
            .expect("runs")
            .iter()
            .map(|run| [run["digest"].clone(), run["event_digests"].clone()]);
        let mut logs: Vec<String> =
            text(&output.stderr).split("==> ").skip(1).map(str::to_owned).collect();
        for log in &mut logs {
            log.truncate(log.find("report: ").unwrap_or(log.len()));
        }
        logs.sort();
        (digests.collect::<Vec<_>>(), logs)
    };
    let (silent, alone, together) = (
        run(&[]),
        run(&["--log", "trace", "--jobs", "1"]),
        run(&["--log", "trace", "--jobs", "4"]),
    );
    assert_eq!((silent.1.len(), alone.1.len()), (0, silent.0.len()));
    assert_eq!((&alone.0, &together.0), (&silent.0, &silent.0));
    assert!(alone.1 == together.1, "each run has the same lines on any number of threads");
}

#[test]
fn the_log_has_the_run_and_not_the_trials_of_its_experiments() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    write(dir.path(), "own.toml", &scenario(r#"lost-write = "> 0""#));
    let args = ["run", "own.toml", "--log", "controller=info"];
    let program =
        Command::new(env!("CARGO_BIN_EXE_faultline")).current_dir(dir.path()).args(args).output();
    let (with, without) = (program.expect("the binary runs"), faultline(&args, dir.path()));
    assert!(text(&with.stdout).contains("\nFix  "), "{}", text(&with.stdout));
    assert_eq!(text(&with.stderr), text(&without.stderr));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_log_gives_the_reasons_of_decisions() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let reasons: [(&str, &str, &[&str]); 6] = [
        (
            "unclean-election",
            "info",
            &[
                "broker-1: asks to remove broker-2 from the ISR of orders-0, because its log ends \
                 at",
                "elects broker-2 for orders-0 in epoch 1, because broker-1 sent no heartbeat",
                "This unclean election may lose records",
                "broker-1: must truncate orders-0, because epoch 0 ends at",
                "broker-2 {api=Fetch client=broker-3-fetcher-0 id=",
            ],
        ),
        (
            "deposed-leader",
            "controller=info,client=warn",
            &[
                "because broker-1 is shutting down. Of the replicas [1, 2, 3] it is the first that \
                 is in sync",
                "of orders-0 after attempt 1: NOT_LEADER_OR_FOLLOWER",
            ],
        ),
        (
            "bit-rot-truncates-log",
            "log=warn",
            &["broker-1: recovery dropped", "because no valid batch begins there"],
        ),
        (
            "crash-versus-close",
            "coordinator=info",
            &["because consumer-2 sent no heartbeat within its session"],
        ),
        (
            "rolling-restart-kip-848",
            "coordinator=info",
            &["because consumer-1 left", "because consumer-1 joined"],
        ),
        ("no-controller-majority", "quorum=info", &["resigns, because no majority has fetched"]),
    ];
    for (scenario, filter, lines) in reasons {
        let log = text(&faultline(&["run", scenario, "--log", filter], dir.path()).stderr);
        for line in lines {
            assert!(log.contains(line), "{scenario} does not log `{line}`:\n{log}");
        }
    }
}

#[test]
fn a_filter_selects_targets_and_a_bad_one_is_wrong_usage() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let run = |variable: &str, flag: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_faultline"));
        command
            .current_dir(dir.path())
            .env("RUST_LOG", variable)
            .args(["run", "healthy-cluster"])
            .args(flag);
        let output = command.output().expect("the binary runs");
        (code(&output), text(&output.stderr))
    };
    let has = |log: &str| [" DEBUG broker ", " INFO  controller "].map(|line| log.contains(line));
    assert_eq!(has(&run("hyper=info,broker=debug", &[]).1), [true, false]);
    assert_eq!(has(&run("broker=debug", &["--log", "controller=info"]).1), [false, true]);
    for (variable, flag, error) in [
        ("", &["--log", "brokers=debug"][..], "The targets are broker, "),
        ("broker=loud", &[], "RUST_LOG: `loud` is no level"),
    ] {
        let (code, said) = run(variable, flag);
        assert!(code == 2 && said.contains(error), "{said}");
    }
}

#[test]
fn charts_are_the_same_bytes_for_the_same_runs() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("a.toml"), scenario("lost-write = \"> 0\"")).expect("writable");
    let run = |line: &str| {
        assert_eq!(code(&faultline(&line.split(' ').collect::<Vec<_>>(), dir.path())), 0, "{line}")
    };
    let read = |path: &str| fs::read(dir.path().join(path)).ok();
    run("run a.toml --seeds 3 --jobs 1 --out one");
    run("run a.toml --seeds 3 --jobs 3 --out three");
    for chart in ["incident", "variants"] {
        assert_eq!(
            read(&format!("one/{chart}.svg")).expect(chart),
            read(&format!("three/{chart}.svg")).expect(chart)
        );
    }
    assert!(
        text(&read("one/report.html").expect("a page"))
            .contains("<title>Records are lost in 3 of 3 runs.")
    );
    run("fuzz --seeds 1 --out fuzzed");
    assert!(read("fuzzed/campaign.svg").is_some());
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_search_in_shards_gives_the_result_of_one_machine() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let run = |line: &str| faultline(&Vec::from_iter(line.split(' ')), dir.path());
    let search = "explore three-records --variant acks=1 --set tolerate.kinds=crash \
         --schedules 0 --samples 40 --out a";
    let whole = run(&format!("{search} --format json"));
    assert_eq!(code(&run(&format!("{search} --shard 1/2"))), 0);
    assert!(text(&run("merge a").stderr).contains("--shard 2/2"));
    assert_eq!(code(&run(&format!("{search} --shard 2/2"))), 0);
    let merged = run("merge a --format json");
    assert_eq!((code(&whole), code(&merged), text(&merged.stdout)), (1, 1, text(&whole.stdout)));
    let result =
        &serde_json::from_slice::<serde_json::Value>(&whole.stdout).expect("JSON")["variants"][0];
    assert_eq!([&result["complete_up_to"], &result["fewest_faults"]], [0, 1]);
    assert_eq!(code(&run(&format!("run {}", result["witness"].as_str().expect("a path")))), 0);
    assert_eq!(
        code(&run("explore three-records --set tolerate.kinds=slow")),
        2,
        "a search without failures would pass for nothing"
    );
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_page_of_a_fuzzed_defect_shows_a_loss_that_only_the_defect_causes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let arguments =
        ["fuzz", "--defect", "truncate-to-hw", "--seeds", "400", "--out", ".", "--format", "json"];
    let campaign: Value =
        serde_json::from_slice(&faultline(&arguments, dir.path()).stdout).expect("JSON on stdout");
    let page =
        dir.path().join(campaign["failures"][0]["page"].as_str().expect("the failure has a page"));
    assert!(page.is_file());
    let report = fs::read(page.with_extension("json")).expect("the page has its data");
    let report: Value = serde_json::from_slice(&report).expect("it is JSON");
    let [without, with] = [0, 1].map(|variant| report["runs"][variant]["metrics"]["lost"].as_u64());
    assert!(without == Some(0) && with > Some(0), "{without:?} and {with:?} records are gone");
}

#[test]
fn the_fuzzer_rejects_a_variant_that_the_scenario_lacks() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let output = faultline(&["fuzz", "shop", "--variant", "acks=2"], dir.path());
    assert!(code(&output) == 2 && text(&output.stderr).contains("acks=all"), "{output:?}");
}

#[test]
fn check_points_to_run_for_a_scenario() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    write(dir.path(), "my.toml", &scenario("lost-write = 0"));

    for input in ["my.toml", "leader-power-loss"] {
        let output = faultline(&["check", input], dir.path());
        assert_eq!(code(&output), 2);
        assert!(text(&output.stderr).ends_with(&format!("faultline run {input}\n")), "{output:?}");
    }
}

#[test]
fn a_misspelt_command_gets_a_public_one_as_suggestion() {
    let said = |line: &str| {
        let output = faultline(&line.split(' ').collect::<Vec<_>>(), Path::new("."));
        assert_eq!(code(&output), 2, "{line}");
        text(&output.stderr)
    };

    assert!(said("rn scenarios").contains("'run'"));
    assert!(said("--lang en nwe").contains("'new'"));
    assert!(said("durable").contains("'durability'"));
    assert!(said("explain report").contains("'replay'"));
    assert!(said("export report").contains("'replay'"));
    assert!(said("explor").contains("'explore'"));
    assert!(!said("topics export").contains("'replay'"));
    assert!(said("topics lst").contains("'list'"));
    assert!(!said("topics rn").contains("'run'"));
    assert!(!said("simulat").contains("'simulate'"));
}

#[test]
fn the_first_help_fits_one_screen() {
    let help = text(&faultline(&["--help"], Path::new(".")).stdout);
    assert!(help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80), "{help}");
    let places = ["run", "fuzz", "replay", "learn", "test", "assess"]
        .map(|name| help.find(&format!("\n  {name} ")));
    assert!(places[0].is_some() && places.is_sorted(), "{help}");
}

#[test]
fn the_durability_report_needs_three_replicas() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("a.toml"), scenario("lost-write = \"> 0\"")).expect("writable");
    let output = faultline(&["durability", "a.toml"], dir.path());
    assert_eq!(code(&output), 2);
    assert!(text(&output.stderr).contains("three replicas"), "{}", text(&output.stderr));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_answer_comes_first_and_fits_a_screen_in_both_languages() {
    let dir = tempfile::tempdir().unwrap();
    let run = |locale: &str, more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_faultline"));
        command
            .current_dir(dir.path())
            .env("LC_ALL", locale)
            .args(["run", "leader-power-loss"])
            .args(more);
        text(&command.output().unwrap().stdout)
    };
    let (english, chinese) = (run("zh_CN.UTF-8", &["--lang", "en"]), run("zh_CN.UTF-8", &[]));
    assert!(english.starts_with("AS EXPECTED  leader-power-loss, seed 1\n"), "{english}");
    assert!(english.contains("\nFix  --set acks=all\n"), "{english}");
    assert!(chinese.contains("\n对策  --set acks=all\n"), "{chinese}");

    for text in [&english, &chinese] {
        assert!(text.lines().count() <= 32, "{text}");
        assert!(text.contains("confirm --on kafka\n"), "{text}");
    }

    let report: Value = serde_json::from_str(&run("C", &["--format", "json"])).unwrap();
    let (answer, statements) =
        (&report["runs"][1]["answer"], report["runs"][1]["statements"].as_array().unwrap());
    let needs = "Needs: Fault 1 (a delay of 1.0 s from broker 2 and broker 3 to broker 1) at 1.5 s \
                 and fault 2 (power loss of broker 1)";
    assert!(answer["cause"].as_str().unwrap().contains(needs), "{answer}");
    assert!(
        answer["root"].as_array().unwrap().contains(&2.into()) && answer["fix"].is_string(),
        "{answer}"
    );
    assert_eq!(report["runs"][1]["fixes"][0]["set"], serde_json::json!(["acks=all"]));
    for kind in ["copy-lost", "needed"] {
        assert!(statements.iter().any(|statement| statement["kind"] == kind), "{kind}");
    }
}

#[test]
fn the_json_of_a_run_has_every_metric_for_each_part_and_one_spelling_of_its_own_keys() {
    /// The keys below these are names of metrics, checks, settings, or parts of the scenario.
    const NAMED: [&str; 7] =
        ["metrics", "anomalies", "evidence", "settings", "variant", "used_bytes", "groups"];
    fn check_keys(value: &serde_json::Value, parent: &str) {
        for item in value.as_array().into_iter().flatten() {
            check_keys(item, parent);
        }
        for (key, item) in value.as_object().into_iter().flatten() {
            let is_snake = key.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'));
            assert!(is_snake || NAMED.contains(&parent), "{key} in {parent}");
            if key != "settings" {
                check_keys(item, key);
            }
        }
    }

    let directory = crate::answers::directory_with("");
    let names = "pipeline-in-three-zones static-crash-in-handover acknowledged-too-early";
    let report = crate::answers::json(&format!("faultline run {names}"), &directory);
    check_keys(&report, "");

    let runs = report["runs"].as_array().unwrap();
    let run = runs.iter().find(|run| run["scenario"] == "pipeline-in-three-zones").unwrap();
    let names = |part: &serde_json::Value| {
        Vec::from_iter(part["metrics"].as_object().unwrap().keys().cloned())
    };
    let (ledger, booking) = (&run["topics"]["ledger"], &run["groups"]["booking"]);
    assert_eq!([names(ledger), names(booking)], [names(run), names(run)]);
    assert_eq!([&ledger["metrics"]["sent"], &booking["metrics"]["processed"]], [900, 900]);
    assert!(booking["metrics"]["sent"].is_null() && run["metrics"]["rto"].is_null());
}
