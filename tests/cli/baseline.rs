//! `--baseline` of `faultline run` and `faultline fuzz`.

use std::collections::BTreeSet;
use std::fs;

use faultline_testkit::sample;
use itertools::Itertools as _;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::answers::{directory_with, shell};
use crate::vary::{answer_of, service_of};

/// When a member of `slow` dies, its partition waits for its session.
const GROUPS: &str = "# Two groups keep up.
duration = '70s'
cluster.config = { 'offsets.topic.num.partitions' = 1 }
topic = [{ name = 't', partitions = 2, replication-factor = 3 }]
workload = [
  { kind = 'produce', topic = 't', acks = 'all', rate = 2, keys = 20 },
  { kind = 'consume', topic = 't', group = 'other', clients = 1, commit = 'after' },
  { kind = 'consume', topic = 't', group = 'slow', clients = 2, commit = 'after', static = true,
    config = { 'session.timeout.ms' = 45000 } },
]
fault = [{ at = '8s', do = 'power-loss', target = 'client(consumer-2)' }]
expect.'*' = { processing-delay = '< 30s' }
";

fn with_session(ms: &str) -> String {
    GROUPS.replace("45000", ms)
}

fn both(old: &str, new: &str) -> TempDir {
    let directory = directory_with(new);
    fs::write(directory.path().join("old.toml"), old).unwrap();
    directory
}

/// The exit code, and the answer on the only variant.
fn compared(old: &str, new: &str) -> (i32, Value) {
    let (code, answer) = answer_of("faultline run mine.toml --baseline old.toml", both(old, new));
    (code, answer["variants"][0].clone())
}

/// `better: processing-delay in slow when own-faults`
fn changes(variant: &Value) -> BTreeSet<String> {
    let line = |change: &Value| {
        let [kind, metric, topic, group, incident] =
            ["kind", "metric", "topic", "group", "incident"]
                .map(|field| change[field].as_str().unwrap_or_default());
        format!("{kind}: {metric} in {topic}{group} when {incident}")
    };
    variant["changes"].as_array().unwrap().iter().map(line).collect()
}

#[test]
fn a_limit_that_is_still_broken_is_not_called_better() {
    let (code, variant) = compared(GROUPS, &with_session("35000"));
    let changes = changes(&variant);
    assert_eq!(code, 0, "{changes:?}");
    assert!(
        changes.contains("broken-less: processing-delay in slow when own-faults"),
        "{changes:?}"
    );
    assert!(!changes.iter().any(|change| change.starts_with("better")), "{changes:?}");
}

#[test]
fn a_shorter_session_is_better_for_its_group_and_its_price_is_rebalances() {
    let (code, variant) = compared(GROUPS, &with_session("10000"));
    let changes = changes(&variant);
    assert_eq!(code, 0, "{changes:?}");
    assert!(changes.contains("better: processing-delay in slow when own-faults"), "{changes:?}");
    assert!(changes.contains("price: rebalances in slow when deployment"), "{changes:?}");
    assert!(!changes.iter().any(|change| change.contains("other")), "{changes:?}");

    let owner = json!({ "kind": "group", "name": "slow" });
    let setting =
        json!({ "owner": owner, "key": "session.timeout.ms", "before": "45000", "after": "10000" });
    assert_eq!(variant["settings"], json!([setting]));
}

#[test]
fn a_limit_that_only_the_new_file_breaks_gets_twenty_seeds_and_a_command() {
    let here = both(&with_session("10000"), GROUPS);
    let (code, answer) = answer_of("faultline run mine.toml --baseline old.toml", &here);
    let first = &answer["variants"][0]["changes"][0];
    assert_eq!((code, &first["kind"], &first["seeds"]), (1, &json!("breaks"), &json!(20)));

    let command = answer["command"].as_str().unwrap();
    let (code, alone) = answer_of(&format!("{command} --no-experiments"), &here);
    assert_eq!(
        (code, &alone["runs"][0]["metrics"]["processing-delay"]),
        (1, &first["after"]["value"])
    );
}

#[test]
fn a_limit_that_both_files_break_fails_only_if_it_is_clearly_worse() {
    for (session, code, kind) in [("46000", 0, "fails-alike"), ("55000", 1, "broken-worse")] {
        let (actual, variant) = compared(GROUPS, &with_session(session));
        let line = format!("{kind}: processing-delay in slow when own-faults");
        assert!(actual == code && changes(&variant).contains(&line), "{variant}");
    }
}

#[test]
fn a_group_that_has_always_broken_a_limit_hides_neither_a_second_nor_a_new_one() {
    let stuck = "group = 'other', start = '35s', config = { 'auto.offset.reset' = 'earliest' }";
    let late = GROUPS.replace("group = 'other'", stuck);
    for (new, group) in [(late.clone(), "other"), (late.replace("'other'", "'new'"), "new")] {
        let (code, variant) = compared(GROUPS, &new);
        let line = format!("breaks: processing-delay in {group} when own-faults");
        assert!(code == 1 && changes(&variant).contains(&line), "{variant}");
    }
}

#[test]
fn a_loss_that_needs_slow_links_fails_the_change() {
    let old = "# A thin load has no record in flight when its leader fails.
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', acks = 'all', records = 150, rate = 30 }]
        fault = [{ at = '3020ms', do = 'power-loss', target = 'leader(t-0)', for = '20s' }]
        expect.'*' = { lost = 0 }";
    let (code, variant) = compared(old, &old.replace("'all'", "1"));
    let first = &variant["changes"][0];
    assert_eq!((code, &first["metric"]), (1, &json!("lost")), "{variant}");
    assert!(first["when"].as_str().unwrap().contains("slow links"), "{variant}");
}

#[test]
fn a_fault_hits_the_same_member_although_clients_have_other_numbers() {
    let more = GROUPS.replace("clients = 1", "clients = 3").replace("consumer-2", "consumer-4");
    let (code, variant) = compared(GROUPS, &more);
    let line = "fails-alike: processing-delay in slow when own-faults";
    assert!(code == 0 && changes(&variant).contains(line), "{variant}");
}

#[test]
fn what_was_removed_or_loosened_is_listed_also_in_markdown() {
    let new = GROUPS.replace("'< 30s'", "'< 60s'").replace("'other'", "'renamed'");
    let line = "faultline run mine.toml --baseline old.toml --format markdown";
    let output = shell(line, both(GROUPS, &new));
    let text = String::from_utf8(output.stdout).unwrap();

    assert!(output.status.success() && text.starts_with("### PASS"), "{text}");
    assert!(text.contains("Removed: group other.") && text.contains(": group renamed."), "{text}");
    let row = text.lines().find(|line| line.starts_with("| processing-delay")).unwrap();
    assert!(row.contains("30 s |") && row.contains("60 s |"), "{text}");
}

#[test]
fn wrong_arguments_run_nothing() {
    let here = both("# It has no topic.\nduration = 5", GROUPS);
    for (line, words) in [
        ("run mine.toml --baseline old.toml", "old.toml"),
        ("run mine.toml --baseline missing.toml", "missing.toml"),
        ("run mine.toml old.toml --baseline mine.toml", "one scenario"),
        ("run mine.toml --baseline mine.toml --vary rate=1,2", "cannot be used with"),
        ("run mine.toml --format markdown", "--baseline"),
        ("fuzz --baseline mine.toml", "SCENARIO"),
        ("fuzz mine.toml --baseline mine.toml --seeds 5", "cannot be used with"),
    ] {
        let output = shell(&format!("faultline {line}"), &here);
        assert_eq!((output.status.code(), output.stdout.len()), (Some(2), 0), "{line}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn an_incident_shows_what_a_file_without_faults_has_lost() {
    let old = "# No record is written twice.
        duration = '20s'
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', acks = 'all', rate = 5, config = {} }]
        tolerate = { machines = 1, kinds = ['lost-response'] }
        expect.'*' = { duplicated = 0 }";
    let here = both(old, &old.replace("{}", "{ 'enable.idempotence' = false }"));
    assert_eq!(answer_of("faultline run mine.toml --baseline old.toml", &here).0, 0);
    assert_eq!(answer_of("faultline fuzz old.toml --baseline mine.toml", &here).0, 0);

    let (code, answer) = answer_of("faultline fuzz mine.toml --baseline old.toml", &here);
    let line = "breaks: duplicated in t when lost-response";
    assert!(code == 1 && changes(&answer["variants"][0]).contains(line), "{answer}");

    let command = answer["command"].as_str().unwrap();
    let (code, alone) = answer_of(&format!("{command} --no-experiments"), &here);
    assert!(code == 1 && alone["runs"][0]["metrics"]["duplicated"] != 0, "{command}");
}

/// The same file with its tables `[[topic]]` in the opposite order.
fn with_topics_reversed(text: &str) -> String {
    let [from, to] = ["[[topic]]", "[[workload]]"].map(|header| text.find(header).unwrap());
    let topics = text[from..to].split("[[topic]]").skip(1).collect_vec();
    let reversed = topics.iter().rev().map(|table| format!("[[topic]]{table}")).join("");
    format!("{}{reversed}{}", &text[..from], &text[to..])
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_file_has_no_change_against_itself_in_any_order_of_its_topics() {
    let services = (1..=80).map(|seed| (seed, service_of(seed).text()));
    for (seed, text) in sample(1, services.filter(|(_, it)| *it != with_topics_reversed(it))) {
        for old in [text.clone(), with_topics_reversed(&text)] {
            let (code, variant) = compared(&old, &text);
            let mut changes = changes(&variant);
            changes.retain(|change| !change.starts_with("fails-alike"));
            assert!(code == 0 && changes.is_empty(), "service {seed}: {changes:?}");
            for list in ["settings", "removed", "added", "loosened"] {
                assert_eq!(variant[list], json!([]), "service {seed}: {list}");
            }
        }
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn swapping_two_files_swaps_better_and_worse() {
    // The worse, and then the better.
    let directions = |old: &str, new: &str| {
        let mut sides = <[BTreeSet<String>; 2]>::default();
        for change in changes(&compared(old, new).1) {
            let (kind, subject) = change.split_once(": ").unwrap();
            if kind != "fails-alike" {
                sides[usize::from(["better", "broken-less"].contains(&kind))]
                    .insert(subject.to_owned());
            }
        }
        sides
    };

    let mut changed = 0;
    for seed in sample(1, (2..=40).chain([1])) {
        // A limit that only one file breaks costs twenty seeds, so half of the services have none.
        let mut service = service_of(seed);
        if seed.is_multiple_of(2) {
            service.expect.clear();
        }
        let one = service.text();
        let timeouts = "'broker.session.timeout.ms' = 20000, \"offsets.topic.num.partitions\"";
        let other = one
            .replace("\"offsets.topic.num.partitions\"", timeouts)
            .replace("\"min.insync.replicas\" = \"2\"", "\"min.insync.replicas\" = \"3\"");

        let [worse, better] = directions(&one, &other);
        changed += worse.len() + better.len();
        assert_eq!([better, worse], directions(&other, &one), "service {seed}");
    }
    assert!(changed > 0, "no service has changed");
}

/// The only replica of `t` pauses for longer than the limit allows.
const PAUSED: &str = "# Writes go on.
duration = '80s'
topic = [{ name = 't', replication-factor = 1 }, { name = 'u', replication-factor = 1 }]
workload = [
  { kind = 'produce', topic = 't', acks = 'all', rate = 2 },
  { kind = 'produce', topic = 'u', acks = 'all', rate = 2, records = 4 },
]
fault = [{ at = '40s', do = 'pause', target = 'leader(t-0)', for = '25s' }]
expect.'topic=t' = { write-outage = '< 20s' }
";

#[test]
fn a_limit_that_neither_file_can_check_is_not_called_broken_by_more_or_less() {
    let slow = "# Its fault comes after its load.
        duration = '100s'
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', rate = 20, records = 200, acks = 'all' },
            { kind = 'consume', topic = 't', group = 'g', processing = '180ms' }]
        fault = [{ at = '90s', do = 'crash', target = 'broker(1)', for = '2s' }]
        expect.'group=g' = { processing-delay = '< 60s' }";
    let quick = slow.replace("180ms", "100ms");

    for (old, new) in [(slow, quick.as_str()), (quick.as_str(), slow)] {
        let changes = changes(&compared(old, new).1);
        assert!(changes.contains("fails-alike: processing-delay in g when own-faults"));
        assert!(!changes.iter().any(|change| change.starts_with("broken")), "{changes:?}");
    }
}

#[test]
fn a_limit_that_can_no_longer_be_checked_is_not_better() {
    let blind = PAUSED.replace("'all'", "0");
    for (old, new, said) in [
        (PAUSED, blind.as_str(), "broken in the old file, and not checked in the new one"),
        (blind.as_str(), PAUSED, "not checked in the old file, and broken in the new one"),
    ] {
        let output = shell("faultline run mine.toml --baseline old.toml", both(old, new));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.code() == Some(1) && text.contains(said), "{text}");
    }
}

#[test]
fn the_load_of_the_old_file_lasts_as_long_as_that_of_the_new_one() {
    let counted = |records: &str| PAUSED.replace("rate = 2 }", &format!("rate = 2, {records} }}"));
    for (old, new) in [
        (PAUSED.replace("80s", "20s"), PAUSED.to_owned()),
        (counted("records = 10"), counted("records = 150")),
    ] {
        let old = old.replace("fault = ", "# ");
        let (code, variant) = compared(&old, &new);
        let expected = ["fails-alike: write-outage in t when own-faults".to_owned()];
        assert_eq!((code, changes(&variant)), (0, expected.into()), "{old}");
    }
}

#[test]
fn a_fault_that_happens_in_neither_file_is_named_and_nothing_is_called_unchanged() {
    let never = PAUSED.replace("at = '40s'", "when = 'leader(t-0) == none'");
    let output = shell("faultline run mine.toml --baseline old.toml", both(&never, &never));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("fault 1") && !text.contains("Unchanged"), "{text}");
}
