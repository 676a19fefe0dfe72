//! What `faultline fuzz` says about a scenario with `[tolerate]`.

use std::fs;

use crate::answers::{directory_with, json, printed, shell};

const ONE_ZONE: &str = include_str!("../fixtures/cases/one-zone.toml");

#[test]
fn a_pass_names_the_worst_seed_and_is_the_same_from_shards() {
    let limited = ONE_ZONE.replace("lost = 0", "write-outage = '< 59s'");
    let here = directory_with(&limited.replace("racks = 1", "racks = 1, kinds = ['power-loss']"));
    let fuzz = |seeds: &str| {
        json(&format!("faultline fuzz mine.toml --jobs 1 {seeds}"), &here)["tested"].take()
    };
    let all = fuzz("--seeds 8");
    let halves = ["--seeds 4", "--seed 5 --seeds 4"].map(fuzz);

    let name = "write-outage < 59s";
    let worst = &all["worst"][name];
    let [first, second] = halves.map(|half| half["worst"][name]["value"].as_u64());
    assert_ne!(first, second);
    assert_eq!(worst["value"].as_u64(), first.max(second));
    assert_eq!(fuzz(&format!("--seed {} --seeds 1", worst["seed"]))["worst"][name], *worst);

    printed("faultline fuzz mine.toml --jobs 1 --seeds 8 --shard 1/1 --out shards", &here);
    assert_eq!(json("faultline merge shards", &here)["tested"], all);
    let page = fs::read_to_string(here.path().join("shards/report.html")).unwrap();
    assert!(page.contains("on 1 rack at a time"));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn only_a_pass_that_bad_luck_could_turn_says_so() {
    for (limit, kind, is_close) in
        [("59s", "power-loss", true), ("5m", "power-loss", false), ("59s", "crash", false)]
    {
        let limited = ONE_ZONE.replace("lost = 0", &format!("write-outage = '< {limit}'"));
        let tolerance = format!("racks = 1, kinds = ['{kind}']");
        let here = directory_with(&limited.replace("racks = 1", &tolerance));

        let text = printed("faultline fuzz mine.toml --seeds 1", &here).replace('\n', " ");
        let note = "When a rack loses power, two more request timeouts would break the limit on \
                    write-outage.";
        assert_eq!(
            (text.contains(note), text.contains("by chance")),
            (is_close, is_close),
            "{text}"
        );
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn one_note_names_all_incidents_that_bad_luck_could_turn() {
    let limited = ONE_ZONE.replace("lost = 0", "write-outage = '< 89s'");
    let tolerance = "racks = 1, kinds = ['power-loss', 'pause'], clients = []";
    let here = directory_with(&limited.replace("racks = 1", tolerance));

    let text = printed("faultline fuzz mine.toml --seeds 1", &here).replace('\n', " ");
    assert!(text.contains("loses power or the servers of a rack freeze, two more"), "{text}");
    assert_eq!(text.matches("two more request timeouts").count(), 1, "{text}");
}

#[test]
fn a_campaign_without_an_effective_fault_does_not_pass() {
    for table in [
        "racks = 0",
        "racks = 0, kinds = ['crash']",
        "racks = 0, kinds = ['crash', 'client-crash']",
        "racks = 1, kinds = ['slow']",
    ] {
        let here = directory_with(&ONE_ZONE.replace("racks = 1", table));
        let output = shell("faultline fuzz mine.toml --seeds 3", &here);

        assert_eq!(output.status.code(), Some(1), "{table}: {output:?}");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("\nNot passed after 3 runs:"), "{table}: {output:?}");
    }
}

#[test]
fn only_a_failure_without_the_table_points_to_it() {
    let failing = ONE_ZONE.replace("lost = 0", "sent = 0");
    for (text, has_hint) in [(failing.replace("tolerate", "#"), true), (failing, false)] {
        let here = directory_with(&text);
        let output = shell("faultline fuzz mine.toml --seeds 1 --no-shrink", &here);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout).replace('\n', " ").contains("add [tolerate]"),
            has_hint
        );
    }
}

#[test]
fn a_mistyped_defect_is_an_error() {
    let here = directory_with(&ONE_ZONE.replace("racks = 1", "known-defects = ['lost-revocaton']"));
    let output = shell("faultline fuzz mine.toml --seeds 1", &here);

    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("did you mean `lost-revocation`"));
}
