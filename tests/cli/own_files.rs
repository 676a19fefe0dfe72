//! A user's `.properties` file takes effect, and what overrides it does so too.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::answers::{directory_with, printed, shell};
use crate::encoding::refusal;

const SHOP: &str = r#"# No order is lost when the leader loses power.
topic = [{ name = "orders", replication-factor = 3, config = { "min.insync.replicas" = 2 } }]
workload = [
    { kind = "produce", topic = "orders", records = 100, rate = 20, properties = "own.properties" },
]
expect."*" = { lost = 0 }
[[fault]]
at = "1s"
do = "delay"
from = "follower(orders-0)"
to = "leader(orders-0)"
by = "1s"
for = "3s"
[[fault]]
at = "2s"
do = "power-loss"
target = "leader(orders-0)"
for = "20s"
"#;

const TWO_DOWN: &str = r#"# Writes resume within 20 s when two of three machines are down.
topic = [{ name = "orders", replicas = [[1, 2, 3]] }]
workload = [{ kind = "produce", topic = "orders", acks = "all", records = 400, rate = 10 }]
fault = [
    { at = "5s", do = "crash", target = "broker(1)", for = "60s" },
    { at = "5s", do = "crash", target = "broker(2)", for = "60s" },
]
expect."*" = { lost = 0, write-outage = "< 20s" }
[cluster]
properties = "own.properties"
"#;

const QUIET: &str = r#"# Two records arrive.
topic = [{ name = "orders", replication-factor = 1 }]
workload = [{ kind = "produce", topic = "orders", acks = "all", records = 2 }]
[cluster]
properties = "own.properties"
"#;

const COMBINED: &str = "node.id=1
process.roles=broker,controller
controller.quorum.voters=1@k1:9093,2@k2:9093,3@k3:9093
";

fn with_properties(scenario: &str, properties: &str) -> TempDir {
    let here = directory_with(scenario);
    fs::write(here.path().join("own.properties"), properties).unwrap();
    here
}

/// The runs of `mine.toml`, whether they pass or fail.
fn runs(options: &str, here: &TempDir) -> Vec<Value> {
    let output = shell(&format!("faultline run mine.toml --jobs 1 --format json {options}"), here);
    assert!(matches!(output.status.code(), Some(0 | 1)), "{options}: {output:?}");
    let mut report: Value = serde_json::from_slice(&output.stdout).unwrap();
    serde_json::from_value(report["runs"].take()).unwrap()
}

fn run(options: &str, here: &TempDir) -> Value {
    runs(&format!("--no-experiments {options}"), here).remove(0)
}

fn load(here: &TempDir) -> faultline_scenario::Scenario {
    faultline_scenario::load(&here.path().join("mine.toml")).unwrap()
}

#[test]
fn acks_of_a_file_can_be_overridden_and_fixed() {
    let here = with_properties(SHOP, "acks=1\n");
    let failed = runs("", &here).remove(0);
    assert!(failed["metrics"]["lost"].as_u64().unwrap() > 0);
    assert_eq!(failed["fixes"][0]["set"], serde_json::json!(["acks=all"]), "{}", failed["fixes"]);

    let fixed = run("--set acks=all", &here);
    assert_eq!((&fixed["verdict"], &fixed["metrics"]["lost"]), (&"as-expected".into(), &0.into()));
    assert_eq!(fixed["digest"], run("", &with_properties(SHOP, "acks=all\n"))["digest"]);

    let matrix = format!("{SHOP}[matrix]\nacks = ['all']");
    for properties in ["acks=1\n", "request.required.acks=1\n", "spring.kafka.producer.acks=1\n"] {
        assert_eq!(run("--set acks=all", &with_properties(SHOP, properties))["metrics"]["lost"], 0);
        assert_eq!(run("", &with_properties(&matrix, properties))["metrics"]["lost"], 0);
    }
}

#[test]
fn an_experiment_keeps_the_acks_of_a_file_beside_the_implicit_axis() {
    let second = "},\n    { kind = 'produce', topic = 'orders', records = 1 },\n]";
    let here = with_properties(&SHOP.replacen("},\n]", second, 1), "acks=1\n");
    let failed = runs("--variant acks=all", &here).remove(0);
    assert!(failed["metrics"]["lost"].as_u64().unwrap() > 0);
    assert_eq!(failed["fixes"][0]["set"], serde_json::json!(["acks=all"]), "{}", failed["fixes"]);
}

#[test]
fn the_matrix_overrides_the_library_of_a_file() {
    let matrix = format!("{SHOP}[matrix]\nclient = ['java', 'librdkafka']");
    let scenario = load(&with_properties(&matrix, "acks=1\nsocket.keepalive.enable=true\n"));
    let libraries = scenario.variants.iter().map(|it| it.workloads[0].client().unwrap().name);
    assert_eq!(Vec::from_iter(libraries), ["java", "librdkafka"]);
    assert!(scenario.notes.iter().all(|note| !note.contains("that client is simulated")));
}

#[test]
fn a_style_of_commits_overrides_the_automatic_commits_of_a_file() {
    let member = "[[workload]]\nkind = 'consume'\ntopic = 'orders'\ngroup = 'billing'\n";
    let text = format!(
        "# A member reads.\n[[topic]]\nname = 'orders'\nreplication-factor = 1\n\
         {member}properties = 'own.properties'\n"
    );
    for (in_file, style) in [(true, "after"), (false, "automatic")] {
        let here = with_properties(&text, &format!("enable.auto.commit={in_file}\n"));
        let set = [format!("commit={style}")];
        let (_, changed) = faultline_scenario::with_overrides(&load(&here), &text, &set).unwrap();
        let config = changed.variants[0].workloads[0].consumer_config().unwrap();
        assert_eq!(config.enable_auto_commit, !in_file);
    }
}

#[test]
fn combined_nodes_of_a_file_lose_their_quorum() {
    let here = with_properties(TWO_DOWN, COMBINED);
    let of_file = run("", &here);
    assert_eq!(of_file["verdict"], "unexpected");
    assert!(of_file["metrics"]["write-outage"].as_u64().unwrap() > 60_000);

    let stated = run("--set combined=true --set controllers=3", &here);
    assert_eq!(stated["digest"], of_file["digest"]);
    let notes = serde_json::json!(["own.properties: without influence here: node.id"]);
    assert_eq!((&of_file["notes"], &stated["notes"]), (&notes, &notes));

    assert_eq!(run("--set combined=false", &here)["verdict"], "as-expected");
}

#[test]
fn the_cluster_table_counts_before_the_roles_and_voters_of_its_file() {
    let five = COMBINED.replace("3@k3:9093", "3@k3:9093,4@k4:9093,5@k5:9093");
    let separate = COMBINED.replace("broker,controller", "broker");
    let dynamic =
        "process.roles=controller, broker\ncontroller.quorum.bootstrap.servers=a:1,b:1,c:1";
    let hidden = "process.roles=broker\ncontroller.quorum.voters=${VOTERS}";

    for (properties, table, shape, note) in [
        (COMBINED, "", (3, 3, true), None),
        (&five, "", (5, 5, true), None),
        (&separate, "", (3, 3, false), None),
        ("min.insync.replicas=1", "", (3, 1, false), None),
        (dynamic, "", (3, 3, true), Some("`controllers = 3` is assumed")),
        (hidden, "", (3, 1, false), Some("`controllers = 1` is assumed")),
        (COMBINED, "brokers = 6", (6, 3, true), None),
        (COMBINED, "controllers = 1", (3, 1, true), None),
        (&five, "combined = false", (3, 5, false), None),
        (&separate, "combined = true", (3, 3, true), None),
        (COMBINED, "brokers = 1", (1, 1, true), Some("`brokers` limits their number")),
        (COMBINED, "brokers = 1\ncontrollers = 3", (1, 3, false), Some("machines of their own")),
        (
            COMBINED,
            "racks = ['a']\ncontroller-racks = ['b']",
            (3, 3, false),
            Some("machines of their own"),
        ),
    ] {
        let scenario = load(&with_properties(&format!("{QUIET}{table}"), properties));
        let cluster = &scenario.variants[0].cluster;
        assert_eq!((cluster.brokers, cluster.controllers, cluster.is_combined), shape, "{table}");

        let mut notes = scenario.notes.iter().filter(|note| !note.contains("without influence"));
        match note {
            Some(part) => assert!(notes.next().unwrap().contains(part), "{:?}", scenario.notes),
            None => assert_eq!(notes.next(), None, "{table}"),
        }
    }

    let seven = with_properties(QUIET, &five.replace("5@k5:9093", "5@k5:1,6@k6:1,7@k7:1"));
    assert!(refusal("faultline run mine.toml", &seven).contains("at most 5 are simulated"));
}

#[test]
fn a_file_of_another_kind_is_refused_with_the_command_that_reads_it() {
    let compose = "services:\n  kafka:\n    image: apache/kafka:4.0.0\n";
    let strimzi = "apiVersion: kafka.strimzi.io/v1beta2\nkind: Kafka\nspec:\n  kafka: {}\n";
    let spring = "spring:\n  kafka:\n    producer:\n      acks: 1\n";
    for (name, text, command) in [
        ("compose.yml", compose, "`faultline assess compose.yml`"),
        ("kafka.yaml", strimzi, "`faultline assess kafka.yaml`"),
        ("application.yml", spring, "`faultline assess topics.txt --producer application.yml`"),
        ("server.properties", COMBINED, "`faultline assess server.properties`"),
        ("p.properties", "acks=1\n", "`faultline assess topics.txt --producer p.properties`"),
    ] {
        let here = directory_with("");
        fs::write(here.path().join(name), text).unwrap();
        let mut lines =
            vec![format!("faultline new --from {name}"), format!("faultline run {name}")];
        for (file, scenario) in [("cluster.toml", QUIET), ("workload.toml", SHOP)] {
            if !name.ends_with(".properties") {
                fs::write(here.path().join(file), scenario.replace("own.properties", name))
                    .unwrap();
                lines.push(format!("faultline run {file}"));
            }
        }

        for line in lines {
            let message = refusal(&line, &here);
            assert!(message.contains(command), "{line}: {message}");
        }
        assert!(!here.path().join("my-scenario.toml").exists());
    }
}

#[test]
fn only_a_scenario_is_copied() {
    let here = with_properties(QUIET, COMBINED);
    fs::write(here.path().join("Cargo.toml"), "[package]\nname = 'shop'\n").unwrap();
    refusal("faultline new copy --from Cargo.toml", &here);

    printed("faultline new copy --from mine.toml", &here);
    assert_eq!(fs::read_to_string(here.path().join("copy.toml")).unwrap(), QUIET);
}

#[test]
fn a_note_is_in_every_form_of_the_answer() {
    const NOTE: &str = "own.properties: not simulated: num.replica.fetchers";
    let here = with_properties(QUIET, "num.replica.fetchers=2\n");
    let read = |file: &str| fs::read_to_string(here.path().join(file)).unwrap();

    let junit = printed("faultline run mine.toml --no-experiments --format junit", &here);
    assert!(junit.contains(&format!("note: {NOTE}")), "{junit}");
    let report: Value = serde_json::from_str(&read("reports/mine/report.json")).unwrap();
    assert_eq!(report["runs"][0]["notes"][0], NOTE);
    assert!(read("reports/mine/report.html").contains(&format!("{NOTE}</")));
    let replayed = printed("faultline replay reports/mine --format json", &here);
    assert!(replayed.contains(NOTE), "{replayed}");

    for search in
        ["fuzz mine.toml --seeds 1 --no-shrink", "explore mine.toml --max-faults 1 --schedules 1"]
    {
        for format in ["json", "junit"] {
            let output = shell(&format!("faultline {search} --jobs 1 --format {format}"), &here);
            let text = String::from_utf8_lossy(&output.stdout);
            assert!(text.contains(NOTE), "{search}, {format}: {output:?}");
        }
    }
}

#[test]
fn a_search_keeps_the_note_on_an_ignored_key_of_the_scenario() {
    let ignored = "config = { 'num.replica.fetchers' = 2 }";
    let here = directory_with(&QUIET.replace("properties = \"own.properties\"", ignored));

    for search in
        ["fuzz mine.toml --seeds 1 --no-shrink", "explore mine.toml --max-faults 1 --schedules 1"]
    {
        let output = shell(&format!("faultline {search} --jobs 1 --format json"), &here);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("num.replica.fetchers"), "{search}: {output:?}");
    }
}

#[test]
fn scenarios_with_one_name_have_different_names_in_junit() {
    let here = directory_with("");
    let quiet = QUIET.replace("properties = \"own.properties\"", "");
    for (file, lost) in [("d/a/x.toml", 0), ("d/b/x.toml", 1), ("d/b/y.toml", 0)] {
        let path = here.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, format!("{quiet}[expect]\n'*' = {{ lost = {lost} }}")).unwrap();
    }

    let output = shell("faultline run d --no-experiments --jobs 1 --format junit", &here);
    let junit = String::from_utf8(output.stdout).unwrap();
    for name in ["d/a/x.toml", "d/b/x.toml", "y"] {
        assert!(junit.contains(&format!("<testsuite name=\"{name}\"")), "{junit}");
        assert_eq!(junit.matches(&format!("classname=\"{name}\"")).count(), 1, "{junit}");
    }
}
