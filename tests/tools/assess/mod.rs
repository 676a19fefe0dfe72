//! `faultline assess` on inputs that once got a wrong answer. They are in `tests/fixtures/assess`.

mod boundary;
mod generated;
mod saved_files;

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::{Value, json};

struct Answer {
    code: i32,
    /// Stdout and stderr, with single blanks between their words.
    text: String,
    out: tempfile::TempDir,
}

impl Answer {
    /// Runs `assess` with these words. A plus stands for a blank within one.
    fn of(directory: &Path, line: &str) -> Answer {
        let out = tempfile::tempdir().unwrap();
        let mut command = Command::new(crate::FAULTLINE);
        command
            .current_dir(directory)
            .env("LC_ALL", "C")
            .args(["assess", "--seeds", "1", "--out"])
            .arg(out.path());
        let output = command
            .args(line.split_whitespace().map(|word| word.replace('+', " ")))
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            !text.contains("{$") && !text.contains("{assess"),
            "a message lacks its words: {text}"
        );
        Answer {
            code: output.status.code().unwrap(),
            text: Vec::from_iter(text.split_whitespace()).join(" "),
            out,
        }
    }

    fn file(&self, name: &str) -> Option<String> {
        std::fs::read_to_string(self.out.path().join(name)).ok()
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.file("report.json").expect(&self.text)).unwrap()
    }

    #[track_caller]
    fn says(self, code: i32, parts: &[&str]) -> Answer {
        let missing = Vec::from_iter(parts.iter().filter(|part| !self.text.contains(**part)));
        assert!(
            self.code == code && missing.is_empty(),
            "exit {}, without {missing:?}: {}",
            self.code,
            self.text
        );
        self
    }
}

fn assess(line: &str) -> Answer {
    Answer::of(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/assess"), line)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_dead_node_is_dead_in_every_incident_and_plan() {
    assess("dead-voter.txt combined.properties --require audit+survives+any+broker")
        .says(1, &["audit stops in broker-1", "no vote to spare (2 of 3)"]);
    assess("broker-3-down.txt combined.properties --require __*+survives+any+broker")
        .says(1, &["__consumer_offsets (assumed) stops in broker-1"]);
    assess("plan-dead-broker.txt plan-dead-broker.json")
        .says(1, &["The plan cannot finish for audit-0"]);
    assess("below-min-isr.txt --lang zh").says(0, &["正在故障", "写入 orders 也会失败"]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn nothing_invented_is_shown_as_a_fact() {
    let partial = assess("one-topic-of-many.txt").says(0, &["at least 1 broker"]);
    assert!(partial.json()["internal_topics"] == json!([]) && partial.file("fixes.sh").is_none());
    let old = assess("zookeeper-single.yml")
        .says(0, &["Add 2 brokers", "KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=3"]);
    assert!(!old.text.contains("9002"));
    let zones = "ephemeral.yaml --require *+survives+any+zone --racks 0=a,1=b,2=c";
    assess(zones).says(2, &["Add zookeeper-A=ZONE,zookeeper-B=ZONE,zookeeper-C=ZONE to --racks"]);
    let placed = format!("{zones},zookeeper-A=a,zookeeper-B=b,zookeeper-C=c");
    assess(&placed).says(2, &["CANNOT TELL", "No input gives the acks"]);
    assess(&format!("{} --producer acks-all.properties", placed.replace('*', "new-topic")))
        .says(0, &["Holds"]);
    let healthy = assess("healthy.txt").says(0, &["quorum was not checked"]).json();
    assert!(
        healthy["classes"][0]["topics"] == json!(["orders"]) && healthy["actions"] == json!([])
    );
    assert_eq!(healthy["internal_topics"], json!([]));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn an_all_clear_covers_only_what_was_simulated_as_given() {
    let tmpfs = assess("tmpfs.yml --require *+loses+nothing+in+last-replica")
        .says(1, &["Replace tmpfs"])
        .json();
    assert_eq!(tmpfs["classes"][0]["lost_ms"], json!({ "last-replica": null, "all-power": null }));
    let short = assess(
        "short-retention.properties \
         --racks 1=a,2=b,3=c,controller-A=a,controller-B=b,controller-C=c",
    );
    let short = short.says(0, &["as short as 7 s"]).json();
    assert_eq!(
        (&short["verdict"], &short["cluster"]["brokers"]),
        (&json!("partly-checked"), &json!(3))
    );
    assess("offsets-one-replica.txt").says(0, &["groups can neither rebalance nor commit"]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_fix_is_for_what_will_be_there() {
    let moving = assess("moving-two-replicas.txt")
        .says(0, &["2 replicas", "Wait until", "replication factor to 3"]);
    assert_eq!(moving.file("fixes.sh"), None);
    assess("old-offline.txt")
        .says(0, &["copy of a-0 is on node 5", "because its settings are assumed"]);
    assert!(assess("old-offline.txt combined.properties").file("fixes.sh").is_some());
    assess("strict-transactions.properties")
        .says(0, &["--entity-default", "first set min.insync.replicas=2 on it"]);
    assess("strimzi-one-replica.yaml")
        .says(0, &["with kafka-reassign-partitions", "only with Cruise Control"]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_baseline_fails_only_what_became_less_safe() {
    let [good, lenient] = ["healthy.txt", "min-isr-1.txt"].map(assess);
    let after = |old: &Answer, new| {
        assess(&format!("{new} --baseline {}/report.json", old.out.path().display()))
    };
    after(&good, "healthy.txt").says(0, &["Nothing became"]);
    after(&good, "min-isr-1.txt").says(
        1,
        &["### Less safe - orders: min.insync.replicas (2 → 1), Last replica (stops → loses)"],
    );
    after(&lenient, "healthy.txt").says(0, &["### Safer"]);
    after(&good, "broker-3-down.txt").says(1, &["no longer safe: 1 and 2"]);
    after(&good, "healthy.txt --producer cloud-stream.yml").says(2, &["### Cannot tell"]);
    assess("healthy.txt groups.txt")
        .says(0, &["billing has a lag of 899990", "within 7 days", "it is not known"]);
}

/// No simulation uses these parts of the inputs, so only the comparison can see them change.
#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_baseline_checks_each_node_and_no_other_service() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/assess");
    let node = |id: u32| {
        format!(
            "  k{id}:\n    image: apache/kafka:4.1.0\n    #k{id}\n    environment:\n      \
             KAFKA_NODE_ID: {id}\n      KAFKA_PROCESS_ROLES: broker,controller\n      \
             KAFKA_CONTROLLER_QUORUM_VOTERS: 1@k1:9093,2@k2:9093,3@k3:9093\n      \
             KAFKA_LOG_RETENTION_MS: 604800000 #r{id}\n"
        )
    };
    let init = "  init:\n    image: apache/kafka:4.1.0\n    \
                command: kafka-topics.sh --create --topic a --replication-factor 3\n";
    let compose = format!("services:\n{}{init}", [1, 2, 3].map(node).concat());
    let compose = compose.replace("#k1", "secrets: [a]") + "volumes:\n  a: {}\n";
    let strimzi = "kind: Kafka\napiVersion: kafka.strimzi.io/v1beta2\nmetadata: { name: a }\n\
                   spec:\n  kafka:\n    replicas: 3\n    storage: { type: persistent-claim }\n    \
                   rack: { topologyKey: zone }\n  zookeeper: { replicas: 3 }\n";
    let controller = "  c:\n    image: apache/kafka:4.1.0\n    environment:\n      \
                      KAFKA_NODE_ID: 9\n      KAFKA_PROCESS_ROLES: controller\n      \
                      KAFKA_MIN_INSYNC_REPLICAS: 2 #c\n";
    let dedicated = format!("services:\n{}{controller}", [1, 2, 3].map(node).concat())
        .replace("broker,controller", "broker")
        .replace("1@k1:9093,2@k2:9093,3@k3:9093", "9@c:9093")
        .replace("LOG_RETENTION_MS: 604800000", "MIN_INSYNC_REPLICAS: 2");
    let (server, listing) = ("default.replication.factor=3\n", fixtures.join("healthy.txt"));
    let (listing, team) = (listing.display().to_string(), "--producer ord*=team.properties");
    let cases = [
        ("a.yml", &*compose, ["#k3", "profiles: [debug]"], "", 2),
        ("a.yml", &compose, ["604800000 #r3", "1000"], "", 2),
        ("a.yml", &compose, ["factor 3", "factor 1"], "", 0),
        ("a.yml", &compose, ["a: {}", "a: { driver_opts: { type: tmpfs } }"], "", 0),
        ("a.yml", strimzi, ["Key: zone", "Key: hostname"], "", 1),
        ("a.yml", &dedicated, ["KAFKA_MIN_INSYNC_REPLICAS: 2 #c", ""], "", 2),
        ("server.properties", server, ["=3", "=1"], "", 1),
        ("server.properties", server, ["=3", "=3"], team, 0),
    ];
    for (name, text, [old, new], more, code) in cases {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
        write("all.properties", "acks=all\n");
        write("team.properties", "acks=all\nenable.idempotence=false\nretries=0\n");
        write(name, text);
        let listing = if name == "a.yml" { "" } else { &listing };
        let line = format!("{name} {listing} --producer all.properties");
        let before = Answer::of(directory.path(), &line);
        let line = format!("{line} --baseline {}/report.json", before.out.path().display());
        Answer::of(directory.path(), &line).says(0, &["Nothing became"]);
        write(name, &text.replace(old, new));
        Answer::of(directory.path(), &format!("{line} {more}")).says(code, &[]);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn a_gate_passes_only_on_evidence() {
    let rule = "--require orders+loses+nothing+in+any+broker";
    assess(&format!("healthy.txt {rule} --producer acks-all.properties")).says(0, &["Holds"]);
    assess(&format!("healthy.txt {rule}")).says(2, &["No input gives the acks"]);
    assess(&format!("healthy.txt {rule} --producer cloud-stream.yml")).says(2, &["framework"]);
    assess("healthy.txt --producer acks-all.properties --require orders+survives+any+broker")
        .says(2, &["No input lists the controllers"]);
    assess("compose-init.yml --producer acks-all.properties --require *+survives+any+broker")
        .says(2, &["No input shows a topic of yours", "the service init creates topics"]);
    assess("no-leaders.txt --restart 0").says(2, &["cannot tell"]);
    assess("filtered.txt --restart 1").says(2, &["its command has `--topic`"]);
    assess("offline-column.txt --restart 1").says(1, &["below min.insync.replicas"]);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn the_last_copy_is_lost_with_its_disk_and_its_node_has_to_return() {
    assess("compose-one-voter.yml --require *+loses+nothing+in+any+disk")
        .says(1, &["loses records in disk-1", "The metadata has one copy"]);
    assess("stopped-one-replica.txt --kafka 3.5 --require ledger+loses+nothing+in+any+disk")
        .says(1, &["ledger loses records in disk-1"]);
    assess("healthy-but-offline.txt")
        .says(0, &["Bring node 4 back", "which has to return", "only an unclean election"]);
    let observed = assess("observers.txt").json();
    assert_eq!(observed["topics"][1]["replication_factor"], 2);
}

#[test]
fn a_refusal_has_its_next_step() {
    assess("healthy.txt min-isr-1.txt").says(2, &["healthy.txt has 2, and min-isr-1.txt has 1"]);
    assess("min-isr-1.txt healthy.txt").says(2, &["min-isr-1.txt has 1, and healthy.txt has 2"]);
    assess("mm2.properties").says(2, &["MirrorMaker", "--bootstrap-server"]);
    assess("broker.log").says(2, &["a broker's log", "kafka-topics --describe"]);
    assess("msk.tf").says(2, &["Terraform", "server_properties"]);
    assess("healthy.txt --baseline healthy.txt").says(2, &["is no report.json"]);
}

#[test]
fn a_restart_is_answered_by_the_exit_code() {
    assess("one-broker-down.txt --restart 4").says(0, &["quorum was not checked"]);
    assess("one-broker-down.txt --restart 2")
        .says(1, &["clicks-0 would have no leader", "payments-0 would be below"]);
    assess("dead-voter.txt combined.properties --restart 1").says(1, &["no majority"]);
    assess("tmpfs.yml --restart 1").says(2, &["kafka-topics --describe"]);
    assess("healthy.txt --restart 9").says(2, &["No input shows node 9"]);
}

#[test]
fn an_assessment_answers_by_topic_and_its_scenario_shows_the_loss() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    let run = |line: &str| {
        let mut command = Command::new(crate::FAULTLINE);
        command
            .args(line.split(' '))
            .current_dir(dir)
            .env("LC_ALL", "C")
            .output()
            .expect("the program runs")
    };
    let write =
        |name: &str, content: &str| fs::write(dir.join(name), content).expect("it is writable");
    let code = |output: &Output| output.status.code().expect("not killed");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let node =
        "node.id=7\nprocess.roles=broker,controller\ncontroller.quorum.voters=7@localhost:9093\n";
    write("server.properties", &format!("{node}ssl.key.password=canary\n"));
    write("application.properties", "spring.kafka.producer.acks=1\n");
    write("policy.txt", "* survives any disk\n");
    let output = run(
        "assess server.properties --producer application.properties --policy policy.txt --seeds 1 \
         --format json",
    );
    assert_eq!(code(&output), 1, "{}", text(&output.stderr));
    let json: Value = serde_json::from_slice(&output.stdout).expect("JSON alone is on stdout");
    let topic = &json["topics"][0];
    assert_eq!((&json["cluster"]["brokers"], &json["producer"]["acks"]), (&1.into(), &"1".into()));
    assert_eq!(
        (&topic["replication_factor"], &topic["incidents"]["disk-7"]),
        (&1.into(), &"loses".into())
    );
    assert!(
        json["not_applicable"]
            .as_array()
            .is_some_and(|all| all.iter().any(|it| it["kind"] == "zone"))
    );
    for file in ["report.html", "report.md", "report.json", "cluster.toml"] {
        assert!(
            !fs::read_to_string(dir.join("reports/assess").join(file))
                .expect("it is written")
                .contains("canary")
        );
    }
    let watch = json["classes"][0]["watch"].as_str().expect("it has a scenario");
    let again = run(&format!("run reports/assess/{watch} --no-experiments --format json"));
    let again: Value = serde_json::from_slice(&again.stdout).expect("JSON");
    assert!(again["runs"][0]["metrics"]["lost"].as_u64() > Some(0));

    write("poem.txt", "Roses are red\n");
    assert_eq!(code(&run("assess poem.txt")), 2);
    let missing = run("assess missing.properties");
    assert!(code(&missing) == 2 && text(&missing.stderr).contains("missing.properties"));
    for (producer, said) in
        [("poem.txt", "are both for all topics"), ("pay.*=poem.txt", "no topic matches `pay.*`")]
    {
        let output = run(&format!(
            "assess server.properties --producer application.properties --producer {producer}"
        ));
        assert!(
            code(&output) == 2 && text(&output.stderr).contains(said),
            "{}",
            text(&output.stderr)
        );
    }
}

#[test]
fn a_strimzi_file_that_shows_its_end_needs_no_final_line_break() {
    let directory = tempfile::tempdir().unwrap();
    let whole = include_str!("../../fixtures/assess/no-final-newline.yaml");
    std::fs::write(directory.path().join("kafka.yaml"), whole).unwrap();
    std::fs::write(directory.path().join("producer.properties"), "acks=all\n").unwrap();

    let line = "kafka.yaml --producer producer.properties --require new-topic+survives+any+broker";
    let answer = Answer::of(directory.path(), line);
    assert_eq!(answer.code, 0, "{}", answer.text);
}
