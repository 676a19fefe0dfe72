//! `faultline fuzz FILE` finds textbook weaknesses, and passes their safe twins.
//!
//! Each folder of `tests/fixtures/weak` has a `weak.toml`, a `safe.toml`, and the `faults.toml`
//! that breaks the first. Their author had not seen the list of incidents.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::answers::{directory_with, shell};
use crate::incidents::{fixture, fuzz_json, row};

/// The last line of the heading of the report's first table.
const RULE: &str = "|---|---|---|---|\n";

fn root() -> &'static Path {
    Path::new(env!("FAULTLINE_ROOT"))
}

fn setups() -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join("tests/fixtures/weak")).unwrap();
    let mut setups = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    setups.sort();
    assert_eq!(setups.len(), 20);
    setups
}

fn text_of(setup: &Path, name: &str) -> String {
    fs::read_to_string(setup.join(name).with_extension("toml")).unwrap()
}

/// Returns the exit code and the JSON of a command on a scenario.
fn result(command: &str, scenario: &str) -> (Option<i32>, Value) {
    let here = directory_with(scenario);
    let output = shell(&format!("faultline {command} --format json"), &here);
    (output.status.code(), serde_json::from_slice(&output.stdout).expect(scenario))
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_schedule_by_hand_breaks_each_weak_file_and_not_its_twin() {
    for setup in setups() {
        for (name, claim) in [("weak", "refuted"), ("safe", "holds")] {
            let scenario = text_of(&setup, name) + "\n" + &text_of(&setup, "faults");
            let (_, report) = result("run mine.toml --no-experiments", &scenario);
            assert_eq!(report["runs"][0]["claim"], claim, "{}", setup.display());
        }
    }
}

#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn campaigns_find_each_weakness_and_pass_each_twin() {
    let fuzz = "fuzz mine.toml --seeds 100 --failures 1 --no-shrink";

    let mut table = String::new();
    let mut wrong = Vec::new();
    for setup in setups() {
        let name = setup.file_name().unwrap().to_string_lossy();
        let weak = text_of(&setup, "weak");
        let (code, report) = result(fuzz, &weak);
        let incidents = report["incidents"].as_array().unwrap();
        let failed = incidents.iter().find(|incident| incident["result"] == "failed");
        let found = match (failed, report["failures"].get(0)) {
            (Some(incident), _) => format!("when {}", incident["title"].as_str().unwrap()),
            (None, Some(failure)) => format!("with seed {}", failure["seed"]),
            (None, None) => "no".to_owned(),
        };
        if code != Some(1) || found == "no" {
            wrong.push(format!("{name} is not found"));
        }

        let (code, report) = result(fuzz, &text_of(&setup, "safe"));
        let twin = if code == Some(0) { "passes" } else { "does not pass" };
        if code != Some(0) {
            wrong.push(format!("the twin of {name}: {} {}", report["failures"], report["gap"]));
        }

        let weakness = weak.lines().next().unwrap().trim_start_matches("# Weakness: ");
        writeln!(table, "| `{name}` | {weakness} | {found} | {twin} |").unwrap();
    }

    println!("{table}");
    if std::env::var_os("FAULTLINE_BLESS").is_some() {
        let path = root().join("reports/weak-setups.md");
        let text = fs::read_to_string(&path).unwrap();
        let (before, rows) = text.split_once(RULE).unwrap();
        let (_, after) = rows.split_once("\n\n").unwrap();
        fs::write(path, format!("{before}{RULE}{table}\n{after}")).unwrap();
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn campaigns_that_once_passed_fail_for_their_weakness_and_their_twins_pass() {
    for (name, incident) in [
        ("resend-and-failed", Some("client-cut")),
        ("resend-and-acked", Some("client-cut")),
        ("slow-member", Some("no-fault")),
        ("small-retention", Some("client-crash")),
        ("static-long-session", Some("client-crash")),
        ("consumers-one-zone", Some("outage")),
        ("acks-1-named-kinds", Some("leader-crash")),
        ("roll-copy", Some("own-faults")),
        ("resend-safe", None),
        ("small-retention-safe", None),
        ("static-long-session-safe", None),
        ("consumers-one-zone-safe", None),
    ] {
        let (code, report) = fuzz_json(&fixture(name));
        assert_eq!(code, i32::from(incident.is_some()), "{name}: {report}");
        if let Some(incident) = incident {
            assert_eq!(row(&report, incident)["result"], "failed", "{name}: {report}");
        }
    }
}
