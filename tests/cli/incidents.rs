//! The table of incidents that `faultline fuzz FILE` plays before its seeds.

use serde_json::Value;

use crate::answers::{directory_with, shell};

/// Its load lasts two seconds, and one machine's failure loses records only after a minute.
const MIN_ISR_1: &str = "# No order is lost while one machine fails.
topic = [{ name = 'orders', replication-factor = 3, config = { 'min.insync.replicas' = 1 } }]
workload = [{ kind = 'produce', topic = 'orders', acks = 'all', records = 10, rate = 5 }]
tolerate = { machines = 1, kinds = ['crash', 'partial-cut', 'lost-disk'] }
expect.'*' = { lost = 0 }
";

fn safe() -> String {
    MIN_ISR_1.replace("replicas' = 1", "replicas' = 2")
}

/// Returns the exit code and stdout, on one line.
fn fuzz(scenario: &str, options: &str) -> (i32, String) {
    let here = directory_with(scenario);
    let output = shell(&format!("faultline fuzz mine.toml {options}"), &here);
    (output.status.code().unwrap(), on_one_line(&output))
}

fn on_one_line(output: &std::process::Output) -> String {
    Vec::from_iter(String::from_utf8_lossy(&output.stdout).split_whitespace()).join(" ")
}

pub fn fuzz_json(scenario: &str) -> (i32, Value) {
    let (code, text) = fuzz(scenario, "--seeds 1 --no-shrink --format json");
    (code, serde_json::from_str(&text).expect(&text))
}

pub fn row<'a>(report: &'a Value, name: &str) -> &'a Value {
    let mut rows = report["incidents"].as_array().unwrap().iter();
    rows.find(|row| row["name"] == name).unwrap_or(&Value::Null)
}

#[test]
fn a_weakness_that_needs_a_long_load_is_found_before_the_seeds() {
    let (code, report) = fuzz_json(MIN_ISR_1);
    assert_eq!((code, &report["seeds_run"]), (1, &1.into()));
    assert_eq!(report["failures"][0]["incident"], "cut-then-failure");

    for (name, result) in [
        ("leader-crash", "passed"),
        ("cut-then-failure", "failed"),
        ("rolling-restart", "excluded"),
        ("all-replicas", "excluded"),
    ] {
        assert_eq!(row(&report, name)["result"], result, "{name}");
    }
    assert!(row(&report, "coordinator").is_null(), "the file has no group");
}

#[test]
fn a_table_names_the_tolerated_kinds_that_it_has_not_tried() {
    let scenario = MIN_ISR_1.replace("'lost-disk'", "'lost-disk', 'overload', 'member-crash'");
    let (_, text) = fuzz(&scenario, "--no-shrink");
    assert!(
        text.contains("No incident has tried overload. That needs random schedules."),
        "{text}"
    );
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_send_of_a_member_in_a_living_rack_fails_table_and_run_only_if_nobody_can_take_over() {
    for (kind, racks, code) in [
        ("pause", "['a', 'b']", 0),
        ("isolate", "['a', 'b']", 0),
        ("pause", "'a'", 1),
        ("isolate", "'a'", 1),
    ] {
        let service = format!(
            "# Writes continue within two minutes.
            duration = '20s'
            cluster = {{ controllers = 3, racks = ['a', 'b', 'c'], \
                controller-racks = ['a', 'b', 'c'] }}
            topic = [{{ name = 'in', replication-factor = 3 }},
                {{ name = 'out', replication-factor = 3 }}]
            workload = [{{ kind = 'produce', topic = 'in', rate = 2, acks = 'all' }},
                {{ kind = 'consume', topic = 'in', group = 'stage', clients = 2, \
                    rack = {racks}, output = 'out', commit = 'transaction' }}]
            tolerate = {{ racks = 1, kinds = ['power-loss', '{kind}'], clients = [] }}
            expect.'*' = {{ write-outage = '< 2m' }}"
        );
        let (_, report) = fuzz_json(&service);
        let rows = report["incidents"].as_array().unwrap().iter();
        let red = rows.filter(|row| row["result"] == "failed").map(|row| &row["name"]);
        assert_eq!(Vec::from_iter(red), ["stranded-client"].repeat(code), "{kind} {racks}");

        let fault = format!(
            "\nfault = [{{ at = '8s', when = 'rack(a).has-open-transaction', do = '{kind}', \
             target = 'rack(a)', for = '130s' }}]"
        );
        let here = directory_with(&(service.replace("20s", "150s") + &fault));
        let output = shell("faultline run mine.toml --seeds 1 --no-experiments", &here);
        assert_eq!(output.status.code(), Some(code as i32), "{}", on_one_line(&output));
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_patient_producer_in_one_rack_does_not_hide_the_failed_sends_of_another() {
    for [patient, other] in [["a", "b"], ["b", "a"]] {
        let producer = "kind = 'produce', topic = 't', rate = 1, acks = 'all'";
        let (_, report) = fuzz_json(&format!(
            "# No send fails.
            duration = '20s'
            cluster = {{ controllers = 3, combined = true, racks = ['a', 'b', 'c'] }}
            topic = [{{ name = 't', replication-factor = 3 }}]
            workload = [{{ {producer}, rack = '{other}' }}, {{ {producer}, rack = '{patient}', \
                config = {{ 'delivery.timeout.ms' = 2147483647 }} }}]
            tolerate = {{ racks = 1, kinds = ['isolate'], clients = [] }}
            expect.'*' = {{ failed = 0 }}"
        ));
        assert_eq!(row(&report, "stranded-client")["result"], "failed", "{patient}");
    }
}

/// A short timeout for connections is enough for a dead broker, and not for a frozen one.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_wait_that_only_a_frozen_broker_causes_fails_and_gets_its_setting() {
    let text = "# Writes continue within 25 s.
        duration = '20s'
        cluster = { controllers = 3, combined = true, racks = ['a', 'b', 'c'] }
        topic = [{ name = 't', partitions = 3, replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', client = 'franz-go', rate = 6, keys = 40, \
            acks = 'all', config = { DialTimeout = '2s' } }]
        tolerate = { racks = 1, kinds = ['power-loss', 'pause'], clients = [] }
        expect.'*' = { write-outage = '< 25s' }";

    let (_, json) = fuzz(text, "--format json");
    let report: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(row(&report, "outage")["result"], "passed");
    assert_eq!(row(&report, "frozen-servers")["result"], "failed");
    assert_eq!(report["fixes"][0]["failed"], serde_json::json!([]), "{json}");

    let (_, report) = fuzz_json(&text.replace("write-outage = '< 25s'", "lost = 0"));
    assert!(row(&report, "frozen-servers").is_null(), "the file limits no wait");
}

/// One session serves both groups, and it is added for the limit of only one of them.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn each_line_of_a_list_names_the_limit_of_its_own_group() {
    for (first, second) in [("processing-delay", "stall"), ("stall", "processing-delay")] {
        let member = "kind = 'consume', topic = 't', clients = 2, \
                      config = { 'auto.offset.reset' = 'earliest' }";
        let text = format!(
            "# Both groups continue soon.
            duration = '20s'
            topic = [{{ name = 't', partitions = 2, replication-factor = 3 }}]
            workload = [{{ kind = 'produce', topic = 't', rate = 2, keys = 9, acks = 'all' }},
                {{ {member}, group = 'one' }}, {{ {member}, group = 'two' }},
                {{ {member}, group = 'unlimited' }}]
            tolerate = {{ machines = 1, kinds = ['member-crash'], clients-away = '60s' }}
            expect.'group=one' = {{ {first} = '< 30s' }}
            expect.'group=two' = {{ {second} = '< 30s' }}"
        );

        let (_, output) = fuzz(&text, "");
        let list = output.split_once(" Fix --set").expect(&output).1;
        for (group, metric) in [("one", first), ("two", second)] {
            let line = list.split_once(&format!("group {group} (java)")).expect(list).1;
            let reason = line.split_once(", for ").expect(list).1;
            assert!(reason.starts_with(&format!("{metric} in group {group}")), "{list}");
        }
        assert!(!list.contains("unlimited"), "{list}");
    }
}

/// The window for this loss is as short as the work on one record.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_crash_skips_a_record_if_the_library_commits_it_before_its_work_is_done() {
    for (library, more, interval_ms, expected) in [
        ("librdkafka", "processing = '200us'", 5_000, "failed"),
        ("librdkafka", "processing = '50ms'", 5_000, "failed"),
        ("librdkafka", "processing = '1ms'", 30_000, "failed"),
        ("librdkafka", "processing = '1ms'", 60_000, "failed"),
        ("librdkafka", "processing = '1ms'", 3_600_000, "not-reached"),
        ("librdkafka", "processing = '0ms..200ms'", 5_000, "failed"),
        ("aiokafka", "processing = '1ms'", 5_000, "failed"),
        ("kafka-go", "processing = '1ms'", 0, "failed"),
        ("kafka-go", "processing = '1ms'", 1_000, "failed"),
        ("java", "processing = '5ms', queue = 100", 5_000, "failed"),
        ("java", "processing = '1ms..100ms', queue = 100", 5_000, "failed"),
        ("java", "processing = '20ms..40ms', workers = 4, commit = 'after'", 5_000, "failed"),
        ("sarama", "processing = '20ms..400ms', workers = 4, queue = 100", 1_000, "failed"),
        ("sarama", "processing = '20ms..400ms', queue = 100", 1_000, "passed"),
        ("sarama", "processing = '20ms..40ms', workers = 4", 1_000, "passed"),
        ("java", "processing = '20ms', workers = 4, commit = 'after'", 5_000, "failed"),
        ("java", "processing = '20ms..40ms', workers = 4", 5_000, "passed"),
        ("librdkafka", "processing = '1ms', commit = 'after'", 5_000, "passed"),
        ("java", "processing = '1ms'", 5_000, "passed"),
        ("sarama", "processing = '1ms'", 1_000, "passed"),
        ("sarama", "processing = '1ms'", 120_000, "passed"),
        ("franz-go", "processing = '1ms'", 5_000, "passed"),
    ] {
        let member = format!(
            "kind = 'consume', topic = 't', group = 'g', clients = 2, client = '{library}', \
             {more}, config = {{ 'auto.offset.reset' = 'earliest', \
             'auto.commit.interval.ms' = {interval_ms} }}"
        );
        let (code, report) = fuzz_json(&format!(
            "# No record is skipped.
            duration = '30s'
            topic = [{{ name = 't', partitions = 3, replication-factor = 3 }}]
            workload = [{{ kind = 'produce', topic = 't', rate = 10 }}, {{ {member} }}]
            tolerate = {{ machines = 1, kinds = ['member-crash', 'pause'] }}
            expect.'*' = {{ skipped = 0 }}"
        ));
        let result = &row(&report, "client-crash")["result"];
        assert_eq!(result, expected, "{library}, {more}, {interval_ms} ms");
        assert_eq!(code == 0, expected == "passed", "{library}, {more}, {interval_ms} ms");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_group_whose_early_commit_was_missed_gets_no_pass_beside_one_that_fails() {
    let (_, report) = fuzz_json(
        "# No record is skipped.
        duration = '30s'
        topic = [{ name = 't', partitions = 3, replication-factor = 3 }]
        tolerate = { machines = 1, kinds = ['member-crash', 'pause'] }
        expect = { 'group=found' = { skipped = 0 }, 'group=missed' = { skipped = 0 } }

        [[workload]]
        kind = 'produce'
        topic = 't'
        rate = 10

        [[workload]]
        kind = 'consume'
        topic = 't'
        group = 'found'
        commit = 'before'
        processing = '20ms'

        [[workload]]
        kind = 'consume'
        topic = 't'
        group = 'missed'
        client = 'librdkafka'
        processing = '20ms'
        config = { 'auto.offset.reset' = 'earliest', 'auto.commit.interval.ms' = 3600000 }",
    );
    let cells = &row(&report, "client-crash")["expectations"];
    assert_eq!([&cells[0]["passed"], &cells[1]["passed"]], [&false.into(), &Value::Null]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_long_limit_and_a_long_commit_interval_still_find_the_skip() {
    let (_, report) = fuzz_json(
        "# No record is skipped.
        duration = '30s'
        topic = [{ name = 't', partitions = 3, replication-factor = 3 }]
        tolerate = { machines = 1, kinds = ['member-crash', 'pause'] }
        expect.'*' = { skipped = 0, processing-delay = '< 10m' }

        [[workload]]
        kind = 'produce'
        topic = 't'
        rate = 2

        [[workload]]
        kind = 'consume'
        topic = 't'
        group = 'g'
        client = 'librdkafka'
        processing = '20ms'
        config = { 'auto.offset.reset' = 'earliest', 'auto.commit.interval.ms' = 300000 }",
    );
    assert_eq!(row(&report, "client-crash")["result"], "failed");
}

/// Each of these clients has once made incidents miss their moment, or fail a safe file.
const FURTHER_CLIENTS: [&str; 4] = [
    "kind = 'produce', acks = 'all', records = 1000, start = 'past'",
    "kind = 'produce', acks = 'all', records = 10, rate = 5, rack = 'a'",
    "kind = 'consume', group = 'late', start = '30s'",
    "kind = 'produce', acks = 'all', records = 100",
];

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_further_client_neither_hides_a_weakness_nor_invents_one() {
    for client in FURTHER_CLIENTS {
        for (scenario, expected) in [(MIN_ISR_1.to_owned(), 1), (safe(), 0)] {
            let scenario = scenario
                .replace("workload = [", &format!("workload = [{{ topic = 'orders', {client} }}, "))
                .replace("machines = 1", "racks = 1")
                + "cluster = { racks = ['a', 'b', 'c'] }";

            let (code, report) = fuzz_json(&scenario);
            assert_eq!(code, expected, "{scenario}\n{report}");
            let rows = report["incidents"].as_array().unwrap();
            assert!(rows.iter().all(|row| row["result"] != "not-reached"), "{scenario}\n{report}");
        }
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn members_crash_during_their_work_whenever_they_start() {
    for start in [0, 30, 70] {
        let member = format!(
            "{{ kind = 'consume', topic = 'orders', group = 'g', commit = 'before', \
             processing = '20ms', start = '{start}s' }}, "
        );
        let scenario = safe()
            .replace("workload = [", &format!("workload = [{member}"))
            .replace("'partial-cut', 'lost-disk'", "'client-crash', 'pause'")
            .replace("lost = 0", "skipped = 0");
        assert_eq!(row(&fuzz_json(&scenario).1, "client-crash")["result"], "failed", "{start}");
    }
}

#[test]
fn a_rate_that_breaks_a_limit_fails_but_a_number_of_records_is_checked_as_it_is() {
    let slow = "{ kind = 'consume', topic = 'orders', group = 'g', processing = '250ms' }, ";
    let scenario = safe()
        .replace("workload = [", &format!("workload = [{slow}"))
        .replace("'crash', 'partial-cut', 'lost-disk'", "'crash'")
        .replace("lost = 0", "lost = 0, lag = '<= 10'");

    let (code, text) = fuzz(&scenario, "--seeds 2");
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("Waits and totals were checked on your own records"), "{text}");

    let endless = scenario.replace("records = 10, ", "") + "duration = '2s'";
    let (code, report) = fuzz_json(&endless);
    assert_eq!((code, &report["failures"][0]["incident"]), (1, &"no-fault".into()));
}

/// A frozen member that is alone stalls for as long as it is frozen. And librdkafka reads on
/// without a coordinator until its session has ended, so the stall begins late. With three
/// replicas, it lasts up to 105 s, if the coordinator moves back while the group waits for a
/// session to end.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_limit_on_a_stall_tells_a_weak_offsets_topic_from_a_safe_one() {
    for (client, replicas, expected) in [("librdkafka", 1, 1), ("librdkafka", 3, 0), ("java", 3, 0)]
    {
        let member =
            format!("{{ kind = 'consume', topic = 'orders', group = 'g', client = '{client}' }}, ");
        let scenario = safe()
            .replace("workload = [", &format!("workload = [{member}"))
            .replace("'partial-cut', 'lost-disk'", "'pause', 'power-loss'")
            .replace("lost = 0", "stall = '< 110s'")
            + &format!("cluster.config.'offsets.topic.replication.factor' = {replicas}");

        let (code, text) = fuzz(&scenario, "--seeds 3 --no-shrink");
        assert_eq!(code, expected, "{scenario}\n{text}");
    }
}

#[test]
fn a_pass_says_what_was_extended_and_how_close_it_came() {
    let (code, text) = fuzz(&safe(), "--seeds 1");
    assert_eq!(code, 0, "{text}");
    for part in ["The load was extended", "had reached at least 2 brokers", "incidents failed."] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn an_incident_whose_state_never_comes_gets_no_tick() {
    // A pending fetch takes the only record at once, so the leader never has the only copy.
    let scenario =
        safe().replace("'all'", "1").replace("rate = 5", "rate = 5, exit-after = '100ms'");
    let (_, text) = fuzz(&scenario, "--seeds 1 --no-shrink");
    assert!(text.contains("a leader crashes not reached"), "{text}");
}

#[test]
fn a_saved_failure_keeps_its_condition_and_the_seed_draws_its_start() {
    let weak = safe()
        .replace("'all'", "1")
        .replace("'partial-cut', 'lost-disk'", "'slow'")
        .replace("records = 10, ", "")
        + "duration = '5s'";

    let starts = [1, 2].map(|seed| {
        let here = directory_with(&weak);
        let fuzz = format!("faultline fuzz mine.toml --seed {seed} --seeds 1 --no-shrink --out o");
        let report = shell(&(fuzz + " --format json"), &here).stdout;
        let report: Value = serde_json::from_slice(&report).unwrap();

        let file = here.path().join(report["failures"][0]["scenario"].as_str().unwrap());
        let saved = std::fs::read_to_string(file).unwrap();
        assert!(saved.contains("when = \"leader(orders-0).has-only-copy\""), "{saved}");
        saved.lines().find(|line| line.starts_with("at = ")).expect(&saved).to_owned()
    });
    assert_ne!(starts[0], starts[1]);
}

#[test]
fn a_deployment_of_a_group_is_played_where_stops_are_tolerated() {
    let members =
        "{ kind = 'consume', topic = 'orders', group = 'g', clients = 2, static = true }, ";
    let scenario = safe()
        .replace("workload = [", &format!("workload = [{members}"))
        .replace("records = 10, rate = 5", "rate = 2")
        .replace("lost = 0", "stall = '< 15s'")
        + "duration = '10s'";

    // The partitions of a static member wait for its return.
    for (kinds, expected) in [("'stop'", "failed"), ("'slow'", "excluded")] {
        let (_, report) =
            fuzz_json(&scenario.replace("'crash', 'partial-cut', 'lost-disk'", kinds));
        assert_eq!(row(&report, "deployment")["result"], expected, "{kinds}");
    }
}

#[test]
fn a_limit_that_only_a_cut_breaks_names_an_option_with_which_the_file_passes() {
    let scenario = safe().replace("lost = 0", "write-outage = '< 40s'");
    let (code, report) = fuzz_json(&scenario);
    let set = report["exclusion"]["set"].as_str().unwrap();
    assert_eq!((code, set), (1, "tolerate.kinds=-partial-cut"));
    assert_eq!(fuzz(&scenario, &format!("--seeds 1 --set {set}")).0, 0);

    let (_, report) = fuzz_json(&scenario.replace("40s", "2s"));
    assert!(report["exclusion"].is_null(), "a crash breaks that limit too");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_fix_is_played_against_the_table() {
    let (_, text) = fuzz(MIN_ISR_1, "");
    assert!(text.contains("Fix --set min.insync.replicas=2"), "{text}");
    assert!(text.contains("With this list, no incident fails."), "{text}");
    assert!(text.contains("faultline run reports/found/mine-fix/confirm --on kafka"), "{text}");

    let weak = MIN_ISR_1.replace("'all'", "1").replace("'crash'", "'crash', 'slow'");
    let (_, text) = fuzz(&weak.replace("machines = 1", "machines = 3"), "");
    assert!(text.contains("which still fail: 3 replicas lose all data"), "{text}");
    assert!(!text.contains("Confirm the change"), "{text}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_markdown_for_a_change_request_has_the_price_and_what_still_fails() {
    let weak = MIN_ISR_1.replace("'all'", "1").replace("'crash'", "'crash', 'slow'");
    let here = directory_with(&weak.replace("machines = 1", "machines = 3"));
    shell("faultline fuzz mine.toml --out out", &here);

    let page = std::fs::read_to_string(here.path().join("out/campaign.html")).unwrap();
    let (_, rest) = page.split_once("| Who | Change |").expect(&page);
    let (markdown, _) = rest.split_once("</pre>").unwrap();
    for part in ["which still fail: 3 replicas lose all data", "Price: "] {
        assert!(markdown.contains(part), "{part}: {markdown}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn one_list_repairs_all_rows_but_the_one_that_no_setting_can_pass() {
    let (code, text) = fuzz(include_str!("../fixtures/fixes/small.toml"), "");
    assert_eq!(code, 1);
    assert_eq!(text.matches("Fix --set").count(), 1, "{text}");
    for part in [
        "producers of payments (librdkafka) enable.idempotence=true was false, for duplicated",
        "socket.timeout.ms=5000 was 60000, for write-outage",
        "group fraud (librdkafka) auto.offset.reset=earliest was latest, for skipped",
        "which still fail: a rack is cut off, then loses all data.",
    ] {
        assert!(text.contains(part), "{part}\n{text}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_list_that_lets_a_green_row_fail_is_a_trade() {
    let scenario = "# With acks=all, this topic needs each of its replicas.
        topic = [{ name = 't', replication-factor = 3, config = { 'min.insync.replicas' = 3 } }]
        cluster = { brokers = 3, controllers = 3 }
        workload = [{ kind = 'produce', topic = 't', acks = 1, records = 10, rate = 5 }]
        tolerate = { machines = 1, kinds = ['crash', 'slow'] }
        expect.'*' = { lost = 0, write-outage = '< 45s' }";
    let (_, text) = fuzz(scenario, "--seeds 1");
    assert!(text.contains("Trade --set acks=all"), "{text}");
    assert!(text.contains("incidents fail that did not before: a leader stays down"), "{text}");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_close_wait_is_named_in_the_json_and_below_a_list() {
    const NOTE: &str = "two more request timeouts would break the limit on write-outage";
    let within = |limit: &str| {
        format!(
            "# Writes go on when a machine is cut off.
            cluster = {{ brokers = 3, controllers = 3 }}
            topic = [{{ name = 't', replication-factor = 3 }}]
            workload = [{{ kind = 'produce', topic = 't', acks = 'all', records = 10, rate = 2 }}]
            tolerate = {{ machines = 1, kinds = ['power-loss'] }}
            expect.'*' = {{ write-outage = '< {limit}' }}"
        )
    };

    let (code, report) = fuzz_json(&within("80s"));
    assert_eq!(code, 0);
    assert_eq!(row(&report, "outage")["close_waits"], serde_json::json!(["write-outage"]));

    let (_, text) = fuzz(&within("25s"), "--seeds 1 --format json");
    let report: Value = serde_json::from_str(&text).unwrap();
    assert!(report["fixes"][0]["close_pass"].as_str().unwrap().contains(NOTE), "{text}");
    let (_, text) = fuzz(&within("25s"), "--seeds 1");
    assert!(text.split_once("With this list, no incident fails").unwrap().1.contains(NOTE));
}

/// One record of the copy has the bytes of a hundred, and so needs far longer on this network.
const LARGE: &str = "# Orders are acknowledged quickly.
duration = '7s'
cluster = { bandwidth = '2MB/s' }
topic = [{ name = 'orders', replication-factor = 3 }]
tolerate = { kinds = ['stop'], machines = 1 }
expect.'*' = { latency = '< 120ms' }
[[workload]]
kind = 'produce'
topic = 'orders'
acks = 'all'
rate = 300
value-bytes = 1000
";

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_wait_on_a_copy_fails_only_if_it_does_at_full_size() {
    let (code, report) = fuzz_json(LARGE);
    assert_eq!(code, 0, "{report}");
    let calm = row(&report, "no-fault");
    assert_eq!((&calm["result"], &calm["fails_only_on_copy"]), (&"passed".into(), &true.into()));
    assert_eq!(report["only_on_copy"][0], "no fault happens");
    assert!(report["failures"].as_array().unwrap().iter().all(|it| it["incident"].is_null()));

    let (code, report) = fuzz_json(&LARGE.replace("120ms", "1ms"));
    assert_eq!((code, &report["failures"][0]["incident"]), (1, &"no-fault".into()));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_merge_confirms_the_waits_that_a_shard_has_seen_on_a_copy() {
    let here = directory_with(LARGE);
    let shard = shell("faultline fuzz mine.toml --seeds 1 --shard 1/1 --out shards 2>&1", &here);
    assert!(on_one_line(&shard).contains("unconfirmed ones: 1"), "{shard:?}");

    let merged = shell("faultline merge shards", &here);
    assert_eq!(merged.status.code(), Some(0), "{merged:?}");
    assert!(on_one_line(&merged).contains("with 1 seed, of which 1 ran again"), "{merged:?}");
}

#[test]
fn the_failed_sends_of_a_producer_that_the_search_cuts_off_do_not_count_but_its_own_fault_does() {
    let scenario = safe()
        .replace("records = 10, ", "")
        .replace("'partial-cut', 'lost-disk'", "'isolate'")
        .replace("lost = 0", "failed = 0")
        + "duration = '140s'\n";
    let (code, report) = fuzz_json(&scenario);
    assert_eq!(code, 0, "{report}");
    assert_eq!(row(&report, "client-cut")["expectations"][0]["not_applicable"], "client-away");

    let own =
        "fault = [{ at = '1s', do = 'isolate', target = 'client(producer-1)', for = '130s' }]";
    let (code, report) = fuzz_json(&(scenario + own));
    assert_eq!((code, &report["failures"][0]["incident"]), (1, &"own-faults".into()));
}

#[test]
fn an_own_fault_that_never_begins_prevents_a_pass() {
    let own = "fault = [{ when = 'isr(orders-0).size == 1', do = 'crash', target = 'broker(1)' }]";
    let (code, report) = fuzz_json(&(safe().replace("'partial-cut', 'lost-disk'", "") + own));
    assert_eq!((code, &report["incidents"][0]["result"]), (1, &"not-reached".into()), "{report}");
}

#[test]
fn tolerate_says_which_clients_may_be_away_and_for_how_long() {
    let members = "{ kind = 'consume', topic = 'orders', group = 'g', clients = 2, static = true, \
                   config = { 'session.timeout.ms' = 100000 } }, ";
    let scenario = safe()
        .replace("workload = [", &format!("workload = [{members}"))
        .replace("records = 10, rate = 5", "rate = 1")
        .replace("'crash', 'partial-cut', 'lost-disk'", "'stop', 'member-crash'")
        .replace("lost = 0", "stall = '< 60s'")
        + "duration = '10s'";

    for (set, expected, said) in [
        ("kinds=+stop", 1, "one member of each group may be away for 166 s"),
        ("clients-away=30s", 0, "one member of each group may be away for 30 s"),
        ("kinds=-member-crash", 0, "a member crashes;"),
    ] {
        let (code, text) = fuzz(&scenario, &format!("--seeds 1 --no-shrink --set tolerate.{set}"));
        assert!(code == expected && text.contains(said), "{set}: {text}");
    }
}

#[test]
fn a_table_with_six_expectations_fits_80_columns() {
    let limits = "lost = 0, duplicated = 0, write-outage = '< 15s', latency = '< 20s', \
                  total-write-outage = '< 30s', under-replicated = '< 10m'";
    let here = directory_with(&safe().replace("lost = 0", limits));
    let output = shell("faultline fuzz mine.toml --seeds 1 --no-shrink", &here);

    let text = String::from_utf8_lossy(&output.stdout);
    let mut table = text.lines().take_while(|line| !line.contains("incidents failed"));
    assert!(table.all(|line| line.chars().count() <= 80), "{text}");
}

#[test]
fn with_thirteen_limits_a_row_names_only_those_that_it_breaks() {
    let limits = "lost = 0, duplicated = 0, reordered = 0, failed = 0, unknown = 0, \
                  unreadable-records = 0, write-outage = '< 3s', latency = '< 60s', \
                  total-write-outage = '< 5m', under-replicated = '< 10m', read = '>= 1', \
                  sent = '>= 1', acked = '>= 1'";
    let scenario = safe().replace("lost = 0", limits).replace("'partial-cut', 'lost-disk'", "");
    let here = directory_with(&scenario.replace("rate = 5", "rate = 1"));
    let table = |options: &str| {
        let output = shell(&format!("faultline fuzz mine.toml --no-shrink {options}"), &here);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.split_once("The incidents also").expect(&text).0.to_owned()
    };

    let brief = table("");
    assert!(brief.lines().all(|line| line.chars().count() <= 80), "{brief}");
    assert!(
        brief.contains("write-outage, expected < 3s") && !brief.contains("reordered"),
        "{brief}"
    );
    assert!(table("--verbose").contains("reordered"));
}

/// librdkafka sends each record in a request of its own, however many are still in flight.
#[test]
fn slow_links_do_not_overload_a_producer() {
    let scenario = safe()
        .replace("records = 10, rate = 5", "records = 10, rate = 20, client = 'librdkafka'")
        .replace("'crash', 'partial-cut', 'lost-disk'", "'slow'")
        .replace("lost = 0", "duplicated = 0");
    assert_eq!(row(&fuzz_json(&scenario).1, "no-fault")["result"], "passed");
}

pub fn fixture(name: &str) -> String {
    let path = format!("{}/tests/fixtures/searches/{name}.toml", env!("FAULTLINE_ROOT"));
    std::fs::read_to_string(path).unwrap()
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn harm_on_a_thin_copy_is_a_failure_whose_file_fails_by_itself() {
    let large = fixture("roll-copy").replace("\nfault = ", "\n# ").replace("45s", "2s");
    let here = directory_with(&large);
    let output = shell("faultline fuzz mine.toml --seeds 1 --no-shrink --out found", &here);

    let text = on_one_line(&output);
    assert!(text.contains("with 24 of your 2000 records a second: duplicated"), "{text}");
    let again = shell("faultline run found/mine-duplicate.toml --no-experiments", &here);
    assert_eq!([output.status.code(), again.status.code()], [Some(1); 2]);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn durability_keeps_a_reader_whose_crash_is_tolerated_by_name() {
    let here = directory_with(
        "# Nothing is lost.
        duration = '10s'
        topic = [{ name = 't', replication-factor = 3, config = { 'min.insync.replicas' = 2 } }]
        workload = [{ kind = 'produce', topic = 't', rate = 2, acks = 'all' },
            { kind = 'consume', topic = 't', group = 'g' }]
        tolerate = { machines = 1, kinds = ['crash', 'member-crash'] }
        expect.'*' = { lost = 0 }",
    );
    let output = shell("faultline durability mine.toml", &here);
    assert_eq!(output.status.code(), Some(0), "{}", on_one_line(&output));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn durability_asks_only_about_records_and_fails_if_the_file_itself_loses_some() {
    let here = directory_with(&fixture("durability-skipped"));
    let output = shell("faultline durability mine.toml", &here);
    let text = on_one_line(&output);
    assert_eq!(output.status.code(), Some(0), "{text}");
    for part in
        ["no fault happens ✓ no promise ✓ ✓ ✓ ✓", "`faultline fuzz mine.toml` checks skipped"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }

    let weak = shell("faultline durability mine.toml --set acks=1", &here);
    assert_eq!(weak.status.code(), Some(1));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn each_failed_cell_leads_to_the_report_of_the_run_that_has_its_value() {
    let file = MIN_ISR_1
        .replace("acks = 'all'", "acks = 1")
        .replace("'partial-cut', 'lost-disk'", "'power-loss', 'stop'")
        .replace("lost = 0", "lost = 0, write-outage = '< 5s'");
    let here = directory_with(&file);
    shell("faultline fuzz mine.toml --seeds 1 --shard 1/1 --out out", &here);
    shell("faultline merge out", &here);
    let read = |name: &str| -> Value {
        serde_json::from_slice(&std::fs::read(here.path().join("out").join(name)).unwrap()).unwrap()
    };

    let mut rows_with_two_runs = 0;
    for row in read("report.json")["incidents"].as_array().unwrap() {
        let mut pages = std::collections::BTreeSet::new();
        for (nth, cell) in row["expectations"].as_array().unwrap().iter().enumerate() {
            if cell["passed"] != false {
                continue;
            }
            let page = row["pages"][nth].as_str().unwrap();
            let metrics = &read(&page.replace(".html", ".json"))["runs"][0]["metrics"];
            assert_eq!(metrics[cell["metric"].as_str().unwrap()], cell["value"], "{row}");
            pages.insert(page);
        }
        rows_with_two_runs += usize::from(pages.len() > 1);
    }
    assert!(rows_with_two_runs > 0);
}

/// Six topics that are alike, in three racks. None of their producers waits for the followers.
fn many_topics(limit: &str) -> String {
    let mut text = format!(
        "# Nothing is lost.
        duration = '5s'
        cluster = {{ brokers = 3, controllers = 3, racks = ['x', 'y', 'z'] }}
        tolerate = {{ racks = 1, kinds = ['power-loss'] }}
        expect.'{limit}' = {{ lost = 0 }}\n"
    );
    for name in 'a'..='f' {
        text += &format!(
            "[[topic]]\nname = '{name}'\nreplication-factor = 3
            config = {{ 'min.insync.replicas' = 2 }}
            [[workload]]\nkind = 'produce'\ntopic = '{name}'\nrate = 1\nacks = 1\n"
        );
    }
    text.replace("racks = ['x'", "controller-racks = ['x', 'y', 'z'], racks = ['x'")
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_rack_fails_at_the_only_copy_of_whichever_topic_has_the_limit() {
    for topic in 'b'..='f' {
        let (_, report) = fuzz_json(&many_topics(&format!("topic={topic}")));
        assert_eq!(row(&report, "outage")["result"], "failed", "{topic}");
    }
}

#[test]
fn a_rack_fails_while_a_write_waits_that_its_producer_will_repeat() {
    let text = many_topics("topic=c")
        .replace("\nacks = 1", "\nacks = 'all'\nconfig = { 'enable.idempotence' = false }")
        .replace("lost = 0", "duplicated = 0");
    assert_eq!(row(&fuzz_json(&text).1, "outage")["result"], "failed");
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn topics_that_are_alike_get_a_setting_together() {
    let (_, text) = fuzz(&many_topics("*"), "");
    for part in ["Fix --set acks=all", "With this list, no incident fails."] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

/// Some moments of a crash break the second limit, and no setting of the group changes that.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_list_is_not_blamed_for_a_worse_moment() {
    let scenario = "# Near a limit.
        duration = '5s'
        cluster = { brokers = 3, config = { 'min.insync.replicas' = 2 } }
        topic = [{ name = 't', replication-factor = 3 }]
        workload = [{ kind = 'produce', topic = 't', rate = 2, acks = 'all' },
            { kind = 'consume', topic = 't', group = 'g' }]
        tolerate = { machines = 1, kinds = ['crash', 'client-crash'] }
        expect.'*' = { skipped = 0, under-replicated = '< 11s' }";
    for seed in 1..=4 {
        let (_, text) = fuzz(scenario, &format!("--seed {seed}"));
        assert!(text.contains("auto.offset.reset=earliest") && !text.contains("Trade"), "{text}");
    }
}

#[test]
fn a_duration_that_ends_before_a_fault_has_waited_costs_no_row() {
    let flood = safe().replace(", rate = 5", "").replace("lost = 0", "acked = 10");
    let (_, report) = fuzz_json(&(flood + "duration = '3s'"));
    assert_eq!(row(&report, "leader-crash")["result"], "passed");
}

/// The stage copies a duplicate of `alarms`. Idempotence would not be valid for `positions`.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_topic_without_a_limit_neither_gets_a_setting_nor_prevents_one() {
    for (kind, client, config) in [
        ("lost-response", "sarama", "'enable.idempotence' = false"),
        ("lost-response", "sarama", "retries = 0"),
        ("crash", "librdkafka", "'enable.idempotence' = false"),
    ] {
        let scenario = format!(
            "# No alarm is repeated.
            duration = '10s'
            topic = [{{ name = 'positions', replication-factor = 3 }},
                {{ name = 'tickets', replication-factor = 3 }},
                {{ name = 'alarms', replication-factor = 3 }}]
            workload = [
                {{ kind = 'produce', topic = 'positions', rate = 4, acks = 1,
                    config = {{ {config} }} }},
                {{ kind = 'produce', topic = 'alarms', client = '{client}', rate = 2,
                    acks = 'all' }},
                {{ kind = 'consume', topic = 'alarms', group = 'g', output = 'tickets',
                    commit = 'after' }}]
            tolerate = {{ machines = 1, kinds = ['{kind}'] }}
            expect.'topic=alarms' = {{ duplicated = 0 }}"
        );
        let (_, text) = fuzz(&scenario, "");
        assert!(text.contains("With this list, no incident fails."), "{kind}, {config}: {text}");
        assert!(!text.contains("producers of positions"), "{kind}, {config}: {text}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn each_line_of_a_list_names_the_limit_that_fails_without_it() {
    let scenario = "# Writes resume soon.
        duration = '5s'
        topic = [{ name = 'a', replication-factor = 3, replicas = [[1, 2, 3]] },
          { name = 'b', replication-factor = 3, replicas = [[1, 3, 2]] }]
        workload = [{ kind = 'produce', topic = 'a', rate = 1, acks = 'all' },
          { kind = 'produce', topic = 'b', rate = 2, acks = 'all' }]
        tolerate = { machines = 1, kinds = ['power-loss'] }
        expect.'topic=a' = { write-outage = '< 28s' }
        expect.'topic=b' = { write-outage = '< 28s' }";
    let (_, text) = fuzz(scenario, "");
    for (topic, next) in [("a", "producers"), ("b", "A broker")] {
        let line = format!(
            "producers of {topic} (java) request.timeout.ms=10000 was 30000, \
             for write-outage in topic {topic} {next}"
        );
        assert!(text.contains(&line), "{text}");
    }
}

/// This seed draws a fault that begins 20 ms before the end of the file's `duration`.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_drawn_fault_that_the_duration_cuts_short_fails_no_file() {
    let safe = include_str!("../fixtures/weak/controllers-one-rack/safe.toml");
    let (code, text) = fuzz(safe, "--seed 13 --seeds 1 --no-shrink");
    assert_eq!(code, 0, "{text}");
}
