//! A user's text stays text. These tests put one awkward name into every field that accepts it, and
//! read each output as its own reader would.

use std::fs;
use std::path::Path;
use std::process::Command;

use pulldown_cmark::{Event, Options, Parser, Tag};
use serde_json::{Value, json};

use crate::FAULTLINE;
use crate::secrets::files_below;

const AWKWARD: &str = "a b;'c' \"d\" <script>[e](f)]]>&\u{1b}[31m\nFORGED $(g)|```";

/// What a file system and a comment allow of it.
const AWKWARD_LINE: &str = "a b;'c' \"d\" <script>[e](f)]]>& $(g)|```";

struct Project(tempfile::TempDir);

impl Project {
    fn new() -> Project {
        Project(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    /// Checks the exit code, the terminal's text, and each file below `reports`. Returns stdout.
    fn run(&self, arguments: &[&str], code: i32) -> String {
        let mut command = Command::new(FAULTLINE);
        let output = command.args(arguments).env("LC_ALL", "C").current_dir(&self.0).output();
        let output = output.unwrap();
        let [out, error] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {out}{error}");

        check("txt", &error);
        let format = arguments.iter().skip_while(|word| **word != "--format").nth(1);
        check(format.unwrap_or(&"txt"), &out);
        for file in files_below(&self.0.path().join("reports")) {
            let Some(extension) = file.extension() else { continue };
            println!("{}", file.display());
            check(extension.to_str().unwrap(), &fs::read_to_string(&file).unwrap());
        }
        out
    }

    /// Runs the printed command that begins like this through a shell. Returns its exit code.
    fn paste(&self, output: &str, start: &str) -> Option<i32> {
        let line = output.lines().find_map(|line| Some(&line[line.find(start)?..])).expect(output);
        let line = line.replacen("faultline", "\"$0\"", 1) + " >/dev/null";
        let mut shell = Command::new("bash");
        shell.args(["-c", &line, FAULTLINE]).current_dir(&self.0).status().unwrap().code()
    }
}

/// Reads a text of this format or extension.
fn check(format: &str, text: &str) {
    match format {
        "json" => _ = serde_json::from_str::<Value>(text).expect(text),
        "jsonl" => {
            for line in text.lines() {
                check("json", line);
            }
        }
        "toml" => _ = text.parse::<toml_edit::DocumentMut>().expect(text),
        "svg" | "junit" | "diagram" | "animation" => {
            let document = roxmltree::Document::parse(text).expect(text);
            assert!(!document.descendants().any(|node| node.has_tag_name("script")), "{text}");
        }
        "md" | "markdown" => {
            check_lines(text);
            for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
                let is_markup = match &event {
                    Event::Html(html) | Event::InlineHtml(html) => html.contains("<script"),
                    Event::Start(Tag::Link { dest_url, .. }) => **dest_url == *"f",
                    _ => false,
                };
                assert!(!is_markup, "{event:?} in {text}");
            }
        }
        "html" => {
            // A page's own scripts have the name as a string of JSON, and end only at `</script`.
            let parts = text.split("</script>");
            let markup = parts.map(|part| part.split_once("<script").unwrap_or((part, "")));
            for (_, script) in markup {
                assert!(!script.starts_with(">[e]"), "{script}");
            }
        }
        _ => check_lines(text),
    }
}

/// No line is forged, and none commands a terminal. Wrapped prose may break before any word.
fn check_lines(text: &str) {
    assert!(!text.contains('\u{1b}'), "{text}");
    assert!(!text.contains("[31m\nFORGED"), "{text}");
}

/// A member skips records, so that the answer, the charts and the fix all name its group.
fn scenario() -> String {
    let name = json!(AWKWARD);
    format!(
        r#"# {AWKWARD_LINE}
topic = [{{ name = "orders", replication-factor = 3 }}]
[[workload]]
kind = "produce"
topic = "orders"
acks = "all"
records = 60
rate = 20
config = {{ "client.id" = {name} }}
[[workload]]
kind = "consume"
topic = "orders"
group = {name}
commit = "before"
processing = "80ms"
end = "crash"
end-at = "2s"
back-after = "1s"
config = {{ "auto.offset.reset" = "earliest", "group.instance.id" = "one" }}
[expect]
"*" = {{ skipped = 0, stall = "< 1s" }}
"#
    )
}

#[test]
fn a_run_and_its_replay_keep_every_name_as_text() {
    let project = Project::new();
    let file = &format!("{AWKWARD}.toml");
    project.write(file, &scenario());

    let out = &format!("reports/{AWKWARD}");
    let answer = project.run(&["run", file, "--out", out, "--keep", "trace,history"], 1);
    assert_eq!(project.paste(&answer, "faultline replay "), Some(0));
    let json = project.run(&["run", file, "--no-experiments", "--format", "json"], 1);
    assert!(json.contains(&json!(AWKWARD).to_string()), "JSON has the name as it is");

    project.run(&["run", file, "--no-experiments", "--format", "junit"], 1);
    project.run(&["run", file, "--no-experiments", "--verbose", "--log", "info"], 1);
    project.run(&["run", file, "--no-experiments", "--lang", "zh"], 1);
    project.run(&["run", file, "healthy-cluster", "--no-experiments", "--seeds", "2"], 1);
    for format in ["human", "json", "markdown", "csv", "animation", "diagram"] {
        project.run(&["replay", out, "--format", format], 0);
    }

    let shrunk = project.run(&["shrink", file, "--time", "1s"], 1);
    assert_eq!(project.paste(&shrunk, "faultline run "), Some(1));
    let written = project.run(&["new", &format!("{AWKWARD} 2.toml")], 0);
    assert!(matches!(project.paste(&written, "faultline run "), Some(0 | 1)));
}

#[test]
#[ignore = "plays every incident"]
fn the_searches_keep_every_name_as_text() {
    let project = Project::new();
    let file = &format!("{AWKWARD}.toml");
    project.write(file, &scenario());

    let out = &format!("reports/{AWKWARD}");
    let found = project.run(&["fuzz", file, "--seeds", "1", "--out", out], 1);
    assert_eq!(project.paste(&found, "faultline run "), Some(1));
    project.run(&["durability", file, "--seeds", "1", "--schedules", "0"], 0);
}

#[test]
fn an_error_keeps_the_text_of_its_file() {
    let project = Project::new();
    project.write("raw.toml", &format!("seed = \"{AWKWARD}\""));
    project.write("key.toml", &format!("{} = 1", json!(AWKWARD)));
    for file in ["raw.toml", "key.toml", AWKWARD] {
        project.run(&["run", file], 2);
    }
}

#[test]
fn check_keeps_the_names_of_a_history_as_text() {
    let key = format!("{AWKWARD}-0");
    let send = |value, offset| json!({"op": "send", "key": key, "value": value, "offset": offset});
    let sends = [send(AWKWARD, 0), send("B", 1)];
    let poll = [json!({"op": "poll", "records": {&key: [[1, "B"]]}})];
    let lines = [
        json!({"process": 1, "type": "ok", "f": "send", "value": sends}),
        json!({"process": 2, "type": "ok", "f": "poll", "group": AWKWARD, "value": poll}),
    ];

    let project = Project::new();
    project.write(AWKWARD, &format!("{}\n{}\n", lines[0], lines[1]));
    let text = project.run(&["check", AWKWARD], 1);
    assert!(text.contains("\nGroup a b;") && !text.contains("\nFORGED"), "{text}");
    project.run(&["check", AWKWARD, "--format", "json"], 1);
}

#[test]
fn assess_keeps_a_zone_as_text_and_its_command_runs() {
    let project = Project::new();
    project.write(
        AWKWARD,
        "Topic: pay\tPartitionCount: 1\tReplicationFactor: 3\tConfigs: min.insync.replicas=2\n\
         \tTopic: pay\tPartition: 0\tLeader: 4\tReplicas: 4,1,2\tIsr: 4,1,2\n",
    );

    for zone in ["eu(1);x", AWKWARD] {
        let racks = format!("1={zone},2=b,3=c,4={zone}");
        let out = format!("reports/{zone} 1");
        let text = project.run(&["assess", AWKWARD, "--racks", &racks, "--out", &out], 0);
        assert!(matches!(project.paste(&text, "faultline run "), Some(0 | 1)), "{text}");
    }
}

#[test]
fn a_name_cannot_choose_a_path() {
    let project = Project::new();
    project.write("...toml", &scenario());
    project.run(&["run", "...toml", "--no-experiments"], 1);
    project.run(&["run", "...toml", "healthy-cluster", "--out", "reports/both"], 1);

    let is_there = |name: &str| project.0.path().join(Path::new(name)).exists();
    assert!(is_there("reports/__/report.html") && is_there("reports/both/__/report.html"));
    assert!(!is_there("report.html") && !is_there("reports/report.html"));
}
