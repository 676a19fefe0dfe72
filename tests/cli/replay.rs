//! A report replays by itself.

use std::fs;
use std::path::Path;
use std::process::Command;

use faultline_run_report::stored;
use faultline_scenario::{SavedScenario, find_files, load};
use serde_json::Value;

const LOSING: &str = "# A power loss takes records.
cluster.brokers = 1
topic = [{ name = 't', replication-factor = 1 }]
workload = [{ kind = 'produce', topic = 't', records = 5, rate = 10 }]
fault = [{ at = '1s', do = 'power-loss', target = 'broker(1)', for = '1s' }]
";

/// Returns the exit code, and stdout followed by stderr with single blanks between the words.
fn faultline(directory: &Path, line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_faultline"));
    let output = command.args(line.split(' ')).current_dir(directory).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), Vec::from_iter(text.split_whitespace()).join(" "))
}

/// Moves the folder `out` to another directory, and returns the number of runs that replay there.
fn confirmed_elsewhere(directory: &Path) -> u64 {
    let elsewhere = tempfile::tempdir().unwrap();
    fs::rename(directory.join("out"), elsewhere.path().join("moved")).unwrap();
    confirmed(elsewhere.path(), "moved")
}

fn confirmed(directory: &Path, report: &str) -> u64 {
    let (code, text) = faultline(directory, &format!("replay {report} --format json"));
    assert_eq!(code, 0, "{text}");
    serde_json::from_str::<Value>(&text).unwrap()["confirmed"].as_u64().unwrap()
}

#[test]
fn a_report_replays_after_its_file_was_edited_or_deleted_and_after_it_was_moved() {
    let directory = tempfile::tempdir().unwrap();
    let (here, file) = (directory.path(), directory.path().join("a.toml"));
    fs::write(&file, LOSING).unwrap();
    faultline(here, "run a.toml --set linger.ms=50 --seed 7 --seeds 2 --no-experiments --out out");

    fs::write(&file, LOSING.replace("records = 5", "records = 9")).unwrap();
    assert_eq!(confirmed(here, "out"), 6);
    fs::remove_file(&file).unwrap();
    assert_eq!(confirmed(here, "out"), 6);
    assert_eq!(confirmed_elsewhere(here), 6);
}

#[test]
fn a_page_replays_alone_and_ignores_the_report_of_another_run_beside_it() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    fs::write(here.join("a.toml"), format!("{LOSING}# <!-- <script> </script>\n")).unwrap();
    let options = "--set linger.ms=50 --seed 7 --seeds 2 --keep trace --no-experiments";
    faultline(here, &format!("run a.toml {options} --out out"));

    let ticket = tempfile::tempdir().unwrap();
    fs::copy(here.join("out/report.html"), ticket.path().join("attached.html")).unwrap();
    assert_eq!(confirmed(ticket.path(), "attached.html"), 6);

    faultline(here, "run a.toml --variant acks=1 --no-experiments --out other");
    fs::copy(here.join("other/report.json"), ticket.path().join("report.json")).unwrap();
    assert_eq!(confirmed(ticket.path(), "attached.html"), 6);
}

#[test]
fn a_page_stores_a_part_of_its_json_without_the_build_or_the_wall_time() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    fs::write(here.join("a.toml"), LOSING).unwrap();
    faultline(here, "run a.toml --variant acks=1 --no-experiments --out out");
    let page = fs::read_to_string(here.join("out/report.html")).unwrap();
    let stored: Value = serde_json::from_str(stored::json_in(&page).unwrap()).unwrap();
    let report: Value =
        serde_json::from_slice(&fs::read(here.join("out/report.json")).unwrap()).unwrap();

    for key in ["schema", "version", "scenarios"] {
        assert_eq!(stored.get(key), Some(&report[key]), "{key}");
    }
    for key in ["variant", "seed", "digest", "event_digests", "verdict", "answer"] {
        assert_eq!(stored["runs"][0].get(key), Some(&report["runs"][0][key]), "{key}");
    }
    assert!(!page.contains(report["build"].as_str().unwrap()) && !page.contains("wall_ms"));
}

#[test]
fn a_page_that_stores_no_runs_needs_its_json() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    fs::write(here.join("a.toml"), LOSING).unwrap();
    faultline(here, "run a.toml --variant acks=1 --no-experiments --out out");
    fs::write(here.join("out/report.html"), "<!doctype html><h1>An older page</h1>").unwrap();
    assert_eq!(confirmed(here, "out/report.html"), 1);

    fs::remove_file(here.join("out/report.json")).unwrap();
    let (code, text) = faultline(here, "replay out/report.html");
    assert_eq!(code, 2);
    assert!(text.contains("needs the report.json of its folder beside it"), "{text}");
}

#[test]
fn the_reports_of_several_scenarios_and_of_the_searches_replay_by_themselves() {
    let cases = [
        ("run a.toml b.toml", "", 2),
        ("fuzz a.toml --seeds 9 --failures 1", "/a-lost", 1),
        ("explore a.toml --max-faults 0", "/a-lost", 1),
    ];
    for (line, report, runs) in cases {
        let directory = tempfile::tempdir().unwrap();
        let here = directory.path();
        let text = LOSING.replace("rate = 10", "rate = 10, acks = 1") + "expect.'*' = { lost = 0 }";
        fs::write(here.join("a.toml"), &text).unwrap();
        fs::write(here.join("b.toml"), text.replace("records = 5", "records = 6")).unwrap();
        let (_, said) = faultline(here, &format!("{line} --out all"));

        fs::rename(here.join(format!("all{report}")), here.join("out")).expect(&said);
        assert_eq!(confirmed_elsewhere(here), runs, "{line}");
    }
}

#[test]
fn a_report_has_the_settings_of_a_properties_file_and_none_of_its_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let text = LOSING.replace("rate = 10", "rate = 10, properties = 'producer.properties'");
    fs::write(here.join("a.toml"), text).unwrap();
    let properties = "acks=1\nlinger.ms=300\nssl.key.password=hunter2\n";
    fs::write(here.join("producer.properties"), properties).unwrap();
    faultline(here, "run a.toml --no-experiments --out out");

    for file in crate::documents::files_below(&here.join("out")) {
        assert!(!fs::read_to_string(&file).unwrap().contains("hunter2"), "{file:?}");
    }
    assert_eq!(confirmed_elsewhere(here), 1);
}

#[test]
fn a_key_that_is_not_simulated_gets_a_note_and_is_not_stored() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let config = "rate = 10, config = { 'ssl.key.password' = 'hunter2', 'linger.ms' = 300 }";
    let text = LOSING.replace("rate = 10", config);
    fs::write(here.join("a.toml"), text).unwrap();
    let (_, text) = faultline(here, "run a.toml --variant acks=1 --out out");
    assert!(text.contains("here: ssl.key.password") && !text.contains("hunter2"), "{text}");

    for folder in ["out", "out/confirm"] {
        let paths = fs::read_dir(here.join(folder)).unwrap().map(|entry| entry.unwrap().path());
        for path in paths.filter(|path| path.is_file()) {
            assert!(!fs::read_to_string(&path).unwrap().contains("hunter2"), "{path:?}");
        }
    }
    assert_eq!(confirmed_elsewhere(here), 1);
}

#[test]
fn a_run_that_differs_names_both_versions_if_there_are_two() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    fs::write(here.join("a.toml"), LOSING).unwrap();
    faultline(here, "run a.toml --variant acks=1 --no-experiments --out out");
    let file = here.join("out/report.json");
    let mut report: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();

    report["version"] = "0.0.7".into();
    fs::write(&file, report.to_string()).unwrap();
    assert_eq!(confirmed(here, "out"), 1);

    report["runs"][0]["digest"] = "0000000000000000".into();
    fs::write(&file, report.to_string()).unwrap();
    let (code, text) = faultline(here, "replay out");
    assert_eq!(code, 1);
    assert!(text.contains("0.0.7") && text.contains(env!("CARGO_PKG_VERSION")), "{text}");
}

/// A scenario with a properties file or a command is saved in this way.
#[test]
fn every_shipped_scenario_is_the_same_after_it_was_rendered_for_a_report() {
    for file in find_files(&[Path::new(env!("FAULTLINE_ROOT")).join("scenarios")]).unwrap() {
        let scenario = load(&file).unwrap();
        let saved = SavedScenario::rendered(&scenario);
        let again = saved.parse().unwrap_or_else(|error| panic!("{}", error.render(false, 100)));

        assert_eq!(SavedScenario::rendered(&again), saved);
        let points = |of: &faultline_scenario::Scenario| {
            Vec::from_iter(of.variants.iter().map(|variant| variant.label()))
        };
        assert_eq!(points(&again), points(&scenario), "{file:?}");
    }
}
