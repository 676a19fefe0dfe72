//! Client profiles: how scenarios name them, and that their table and their picture are not stale.

use std::fs;
use std::path::Path;

use faultline_clients::{Case, Cell, INCIDENTS, Table, profiles};
use faultline_config::{Acks, ClientProfile};
use faultline_experiment::{Budget, investigate};
use faultline_run_report::CheckedRun;
use faultline_runner::run::{RunOptions, run_one};
use faultline_runner::table::IN_TURN;
use faultline_scenario::{Scenario, Workload, parse, render};

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("FAULTLINE_ROOT")).join(path))
        .unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn shipped(name: &str) -> (Scenario, String) {
    let text = read(&format!("scenarios/clients/{name}.toml"));
    (parse(name, "", &text).expect("it is valid"), text)
}

fn producer(top: &str, keys: &str) -> Result<Scenario, String> {
    let text = format!(
        "# A claim.\n{top}\n[[topic]]\nname = \"a\"\nreplication-factor = 3\n\
         [[workload]]\nkind = \"produce\"\ntopic = \"a\"\nrecords = 1\n{keys}"
    );
    parse("a", "", &text).map_err(|error| error.render(false, 200))
}

fn acks(scenario: &Scenario) -> Vec<Acks> {
    let of = |workload: &Workload| workload.producer_config().map(|config| config.acks);
    scenario.variants.iter().filter_map(|variant| of(&variant.workloads[0])).collect()
}

#[test]
fn a_library_has_its_default_and_takes_its_own_names_and_javas() {
    assert_eq!(acks(&producer("", "client = \"kafka-go\"").unwrap()), [Acks::Zero]);
    for config in [
        "acks = \"all\"",
        "\"Producer.RequiredAcks\" = \"WaitForAll\"",
        "\"enable.idempotence\" = true",
        "\"Producer.Idempotent\" = true, acks = \"all\", \"Net.MaxOpenRequests\" = 1",
    ] {
        assert_eq!(
            acks(&producer("", &format!("client = \"sarama\"\nconfig = {{ {config} }}")).unwrap()),
            [Acks::All]
        );
    }
    let axis = producer("[matrix]\nclient = [\"java\", \"sarama\", \"kafka-go\"]", "").unwrap();
    assert_eq!(acks(&axis), [Acks::All, Acks::One, Acks::Zero]);
    assert_eq!(parse("a", "", &render(&axis, &[])).expect("it was written"), axis);
}

#[test]
fn a_setting_that_the_library_lacks_is_never_used_silently() {
    let idempotent = "config = { \"enable.idempotence\" = true }";
    for (keys, error) in [
        (
            format!("client = \"kafka-go\"\n{idempotent}"),
            "the client kafka-go has no `enable.idempotence = true`",
        ),
        ("config = { \"Producer.Retry.Max\" = 1 }".to_owned(), "java calls it `retries=1`"),
        ("client = \"samara\"".to_owned(), "did you mean `sarama`?"),
    ] {
        let found = producer("", &keys).expect_err("it is wrong");
        assert!(found.contains(error), "{found}");
    }
    let axis = producer("[matrix]\nclient = [\"sarama\", \"kafka-go\"]", idempotent).unwrap();
    assert_eq!(
        axis.notes,
        ["kafka-go has no `enable.idempotence = true`, so its variants run without it."]
    );
}

#[test]
fn a_skipped_record_is_expected_with_librdkafka_and_has_a_fix_in_its_words() {
    let (scenario, text) = shipped("background-commit");
    let mut report = CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));
    assert!(
        report.metric("skipped") == 1
            && report.checks.check_results.iter().all(|finding| !finding.ruling.is_bug())
    );
    investigate(&scenario, 0, &text, &mut report, Budget::RUN.part(1, 4));
    assert_eq!(report.fix.unwrap().tried.change, "enable.auto.offset.store=false");
}

#[test]
fn no_change_in_the_committed_table_trades_order_for_lost_records() {
    assert!(!read("reports/clients/README.md").contains("lost rises"));
}

#[test]
fn the_page_has_the_profiles_and_each_incident_has_every_library() {
    assert!(
        read("docs/reference/clients.md").contains(&profiles()),
        "put `faultline clients --profiles` into docs/reference/clients.md"
    );
    for (_, name) in INCIDENTS {
        let all = Vec::from_iter(ClientProfile::all().iter().map(|client| client.name));
        assert_eq!(shipped(name).0.matrix[0].values, all, "{name}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_saved_table_is_not_stale() {
    let saved: serde_json::Value =
        serde_json::from_str(&read("reports/clients/report.json")).expect("it is JSON");
    let page = read("reports/clients/README.md");
    let libraries = ClientProfile::all().len();
    for (incident, variant) in [(0, 6), (1, 8), (2, 1), (3, 9)] {
        let (scenario, text) = shipped(INCIDENTS[incident].1);
        let cells = Cell::all(&[Case { scenario: &scenario, text: &text, variant }], 20, IN_TURN);
        let cell = serde_json::to_value(&cells[0]).expect("it is plain data");
        assert_eq!(
            saved["cells"][incident * libraries + variant],
            cell,
            "run `faultline clients --out reports/clients` again"
        );

        let markdown = Table { schema: 0, command: String::new(), cells }.markdown();
        for row in markdown.lines().filter(|line| line.starts_with('|')) {
            assert!(page.contains(row), "reports/clients/README.md lacks {row}");
        }
    }
}

#[test]
fn the_fuzzer_draws_every_library() {
    let drawn = (1..=150).map(|seed| {
        faultline_fuzz::campaign::scenario(faultline_fuzz::Profile::All, Default::default(), seed)
    });
    let names = Vec::from_iter(
        drawn
            .flat_map(|mut scenario| scenario.variants.remove(0).workloads)
            .map(|of| of.client().unwrap().name),
    );
    for client in ClientProfile::all() {
        assert!(names.contains(&client.name), "{}", client.name);
    }
}

/// Runs the first variant of a scenario with one topic, `a`, and returns its report.
fn report(text: &str) -> CheckedRun {
    let text = format!("# A claim.\n[[topic]]\nname = \"a\"\nreplicas = [[1]]\n{text}");
    let scenario =
        parse("a", "", &text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)));
    CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()))
}

#[test]
fn librdkafka_fails_only_the_records_that_are_older_than_their_timeout() {
    let failed = |client: &str| {
        let run = report(&format!(
            "[[workload]]\nkind = \"produce\"\nclient = \"{client}\"\ntopic = \"a\"\nrecords = 50\n\
             rate = 1\n\
             config = {{ \"delivery.timeout.ms\" = 31000 }}\n\
             [[fault]]\nat = \"1500ms\"\ndo = \"crash\"\ntarget = \"broker(1)\"\nfor = \"35s\""
        ));
        run.metrics.counts.failed + run.metrics.counts.unconfirmed
    };
    assert!(
        (1..20).contains(&failed("librdkafka")) && failed("java") > 25,
        "{}",
        failed("librdkafka")
    );
}

#[test]
fn a_long_backoff_is_no_bug() {
    let run = report(
        "[[workload]]\nkind = \"produce\"\ntopic = \"a\"\nrecords = 20\nrate = 2\nacks = \"all\"\n\
         [[workload]]\nkind = \"consume\"\ntopic = \"a\"\ngroup = \"g\"\non-error = \"retry\"\n\
         backoff = \"310s\"\n\
         config = { \"auto.offset.reset\" = \"earliest\" }\n\
         [[fault]]\nat = \"5s\"\ndo = \"processing-fails\"\ntarget = \"group(g)\"\nfor = \"2s\"",
    );
    assert!(
        run.checks.check_results.iter().all(|finding| !finding.ruling.is_bug()),
        "{:?}",
        run.checks.check_results
    );
}
