//! Changes the files beside a Compose file, and checks which changes a comparison sees.

use std::path::PathBuf;

use faultline_inventory::{Inputs, Inventory, UNKNOWN};
use itertools::iproduct;

/// A Compose file with a further service, and the files beside it. In all of them, `%` stands for a
/// value that changes.
struct Project {
    files: Vec<(String, String)>,
}

impl Project {
    fn of(service: &str, files: &[(&str, &str)]) -> Project {
        let lists = "configs: {list: {file: list.txt}}\nsecrets: {list: {file: hidden.txt}}";
        let text = format!("{}  init: {{{service}}}\n{lists}\n", super::compose());
        let all = [("compose.yaml", &*text)].into_iter().chain(files.iter().copied());
        Project { files: all.map(|(name, text)| (name.to_owned(), text.to_owned())).collect() }
    }

    fn with_top_level(mut self, line: &str) -> Project {
        self.files[0].1 += &format!("{line}\n");
        self
    }

    fn read(&self, value: &str) -> Inventory {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for (name, text) in &self.files {
            let path = directory.path().join(name.replace('%', value));
            std::fs::create_dir_all(path.parent().expect("it has one")).expect("it is writable");
            std::fs::write(&path, text.replace('%', value)).expect("it is writable");
        }
        inventory_of(directory.path().join("compose.yaml"))
    }

    fn shows_change(&self) -> bool {
        let [before, same, after] = ["3", "3", "1"].map(|value| self.read(value).unread);
        assert_eq!(before, same, "the place of a checkout must not count");
        before != after
    }

    fn has_unknown_files(&self) -> bool {
        has_unknown_parts(&self.read("3"))
    }
}

fn inventory_of(file: PathBuf) -> Inventory {
    let inputs = Inputs { files: vec![file], ..Inputs::default() };
    faultline_inventory::read(&inputs).expect("it is valid")
}

fn has_unknown_parts(cluster: &Inventory) -> bool {
    cluster.unread.values().flatten().any(|(_, it)| it == UNKNOWN)
}

/// A script can compute the name of a file. So neither that name nor the mount may matter.
#[test]
fn each_file_that_a_mounted_script_can_read_is_compared() {
    let files = [
        "prod",
        "b.sh",
        "lib/b",
        "env=live/a+b.sh",
        "admin/__init__.py",
        "a/b/c/d/e/f/g/h/i/j/k",
        "logs/topics.txt",
        "reports/report.json",
        "data/list",
        "topics/audit.log",
        "topics/by.key",
        "topics/reset.password",
    ];
    let targets = ["/s", "/logs", "/etc/secrets", "/opt/prometheus", "/jmx-exporter"];
    for (file, source, target) in iproduct!(files, ["./init", "."], targets) {
        let service = format!("command: sh {target}/a.sh, volumes: ['{source}:{target}']");
        let [script, file, data] =
            ["a.sh", file, "data/meta.properties"].map(|it| format!("{source}/{it}"));
        let files = [(&*script, "kafka-create $STAGE"), (&file, "RF=%"), (&data, "")];
        assert!(Project::of(&service, &files).shows_change(), "{file} in {service}");
    }
}

#[test]
fn a_large_folder_is_compared_or_unknown() {
    for (count, is_unknown) in [(300, false), (5_001, true)] {
        let mut project =
            Project::of("command: kafka-init, volumes: ['./s:/s']", &[("s/prod", "%")]);
        project.files.extend((0..count).map(|nth| (format!("s/{nth}"), "x".to_owned())));
        assert_eq!(project.has_unknown_files(), is_unknown, "{count}");
        assert!(is_unknown || project.shows_change());
    }
}

/// Each has a part of an entry, and whether that service may change the cluster.
const SERVICES: [(&str, bool); 14] = [
    ("image: apache/kafka, command: make", true),
    ("image: zookeeper", true),
    ("image: ours", true),
    ("image: our-exporter", true),
    ("image: ours/console", true),
    ("image: postgres, command: sh /s/a.sh", true),
    ("image: postgres, entrypoint: [/s/a.sh]", true),
    ("image: postgres, post_start: [{command: /s/a.sh}]", true),
    ("image: postgres, healthcheck: {test: /s/a.sh}", true),
    ("image: redis, build: .", true),
    ("image: postgres, command: postgres -c fsync=on, healthcheck: {test: pg_isready}", false),
    ("image: redis, command: [redis-server, --save]", false),
    ("image: prom/prometheus, command: [--config.file=/s/list]", false),
    ("image: redpandadata/console, restart: always", false),
];

/// No word in these files points to Kafka, because a script needs none to create a topic.
#[test]
fn each_file_of_a_service_that_may_use_kafka_is_compared() {
    let ways = [
        ("volumes: ['./s:/s']", "s/audit.log.1.json"),
        ("volumes: [{type: bind, source: s, target: /s}]", "s/list"),
        ("volumes: ['${PWD}/s:/s']", "s/list"),
        ("volumes: ['./prod.sh:/s/a.sh', './s:/s']", "prod.sh"),
        ("volumes: ['./state.yaml:/state.yaml']", "state.yaml"),
        ("configs: [list]", "list.txt"),
        ("configs: [{source: list, target: /list}]", "list.txt"),
        ("secrets: [list]", "hidden.txt"),
        ("env_file: a.env", "a.env"),
        ("env_file: [{path: a.env}]", "a.env"),
        ("env_file: '${PWD}/a.env'", "a.env"),
        ("volumes: ['${SCRIPTS}:/s']", "s/start-with-jmx.sh"),
        ("volumes: ['${SCRIPTS:-./other}:/s']", "s/jmx-metrics.json"),
        ("volumes: ['${COMMENTED}:/s']", "s/list"),
        ("volumes: ['${UNSET:-./s}:/s:ro']", "s/list"),
        ("volumes: ['${EMPTY:-./s}:/s:ro']", "s/list"),
        ("volumes: ['${SCRIPTS:?set it}:/s']", "s/list"),
        ("volumes: ['bound:/s']", "s/list"),
    ];
    let values = "SCRIPTS=./s\nEMPTY=\nCOMMENTED=./s # for now";
    for ((way, file), (service, counts)) in iproduct!(ways, SERVICES) {
        let files = [("s/a.sh", ""), (".env", values), (file, "%")];
        let project = Project::of(&format!("{service}, {way}"), &files)
            .with_top_level("volumes: {bound: {driver_opts: {o: bind, device: ./s}}}");
        assert_eq!(project.shows_change(), counts, "{file} of {service}, {way}");
    }
}

#[test]
fn each_source_of_an_image_is_compared() {
    let builds = [
        ("build: .", "Dockerfile", "prod"),
        ("build: ./s", "s/Dockerfile", "s/prod"),
        ("build: {context: s, dockerfile: ../init.docker}", "init.docker", "s/prod"),
        ("build: ./s", "s/dockerfile", "s/prod"),
        ("build: ./s", "s/Containerfile", "s/prod"),
        ("build: {context: s, additional_contexts: {more: t}}", "s/Dockerfile", "t/prod"),
        ("build: {context: s, additional_contexts: [more=t]}", "s/Dockerfile", "t/prod"),
        ("build: {dockerfile: s/Dockerfile}", "s/Dockerfile", "prod"),
    ];
    let changes = [["%", "x", "x"], ["x", "%", "x"], ["x", "x", "%"]];
    for ((build, dockerfile, file), [steps, text, value]) in iproduct!(builds, changes) {
        let service = format!("{build}, environment: {{RF: {value}}}");
        let project = Project::of(&service, &[(dockerfile, steps), (file, text)]);
        assert!(project.shows_change(), "{steps} and {text} in {service}");
    }
}

#[test]
fn an_image_is_compared_unless_its_program_is_known() {
    let roles = ["command: --help", "environment: {KAFKA_NODE_ID: 4}"];
    let images = [
        ("ours/init:%", true),
        ("ours/kafka:4.1.0-%", true),
        ("ours/init:1@sha256:%", true),
        ("ours/bitnami-kafka:4.1.%", true),
        ("apache/tool-%:4.1.0", true),
        ("apache/kafka:4.1.%", false),
        ("confluentinc/cp-kafka:8.1.%", false),
    ];
    for (role, (image, counts)) in iproduct!(roles, images) {
        let project = Project::of(&format!("image: '{image}', {role}"), &[]);
        assert_eq!(project.shows_change(), counts, "{image} with {role}");
    }
    for image in ["zookeeper:3.9.%", "postgres:1%", "provectuslabs/kafka-ui:v0.%"] {
        assert!(!Project::of(&format!("image: '{image}'"), &[]).shows_change(), "{image}");
    }
}

/// Some files create their topics in a health check, so that clients can wait for them.
#[test]
fn a_health_check_is_compared_unless_it_only_reads() {
    let commands = [
        ("kafka-topics --create --if-not-exists --replication-factor VALUE", true),
        ("kafka-topics --list && kafka-topics --create --replication-factor VALUE", true),
        ("nc -z k1 9092; /init.sh VALUE", true),
        ("echo $$(/init.sh VALUE)", true),
        ("curl -sd replication_factor=VALUE rest/topics", true),
        ("curl -fsS localhost:808VALUE/health", false),
        ("/opt/kafka/bin/kafka-topics.sh --bootstrap-server kVALUE --list >/dev/null 2>&1", false),
        ("echo ruok | nc -w VALUE localhost 2181 || exit 1", false),
    ];
    let forms = ["'TEST'", "[CMD-SHELL, 'TEST']", "[CMD, /bin/bash, -c, 'TEST']"];
    let services = ["image: ours", "image: apache/kafka, environment: {KAFKA_NODE_ID: 4}"];
    for ((command, counts), form, service, value) in
        iproduct!(commands, forms, services, ["%", "${A}"])
    {
        let test = form.replace("TEST", &command.replace("VALUE", value));
        let service = format!("{service}, healthcheck: {{test: {test}}}");
        assert_eq!(Project::of(&service, &[(".env", "A=%")]).shows_change(), counts, "{service}");
    }
}

#[test]
fn a_database_is_compared_if_another_service_takes_its_mounts() {
    for way in ["extends: db", "extends: {service: db}", "volumes_from: ['db:ro']"] {
        let both = format!("command: /s/a.sh, {way}}}\n  db: {{image: redis, volumes: ['./s:/s']");
        assert!(Project::of(&both, &[("s/a.sh", "%")]).shows_change(), "{way}");
    }
}

#[test]
fn keys_logs_data_documents_and_our_own_reports_are_not_compared() {
    let report = r#"{"cluster": {"unjudged": {"input": %}}}"#;
    let files = [
        ("broker.jks", "%"),
        ("broker.key", "-----BEGIN PRIVATE KEY-----\n%"),
        ("keystore_creds", "secret%\n"),
        ("data/orders-0/0.index", "%"),
        ("data/recovery-point-offset-checkpoint", "%"),
        ("database/base/1", "%"),
        ("server.log", "[2026-01-01 10:00:0%,000] INFO"),
        ("server.log.2026-01-0%", "[2026-01-01 10:00:00,000] INFO"),
        ("log4j2.yaml", "%"),
        ("README.md", "%"),
        ("site.css", "%"),
        (".git/index", "%"),
        ("baseline-%.json", report),
        ("redirected-%.json", ""),
        ("redirected-%.xml", ""),
        ("kafka.keytab", "%"),
        ("db_secret.txt", "secret%"),
    ];
    for (file, source) in iproduct!(files, ["./s", "."]) {
        let usual = [
            ("a.sh", "kafka-topics broker.jks"),
            ("data/meta.properties", ""),
            ("database/PG_VERSION", "17"),
        ];
        let mut project = Project::of(&format!("volumes: ['{source}:/s']"), &[]);
        let all = usual.into_iter().chain([file]);
        project.files.extend(all.map(|(name, text)| (format!("{source}/{name}"), text.into())));
        assert!(!project.shows_change(), "{file:?} in {source}");
    }
}

#[test]
fn the_entry_of_a_service_that_may_use_kafka_is_compared() {
    // Each has an entry, a file `.env`, and whether their change counts.
    let cases = [
        ("command: rpk topic create orders -r %", "", true),
        ("environment: {CONNECT_OFFSET_STORAGE_REPLICATION_FACTOR: %}", "", true),
        ("environment: {SPRING_KAFKA_PRODUCER_ACKS: %}", "", true),
        ("environment: {KAFKA_SERVERS: k1, RF: %}", "", true),
        ("environment: {KAFKA_SERVERS: k1, CONFIG_KEY: %}", "", true),
        ("environment: {KAFKA_SERVERS: k1, LOG_LEVEL: %}", "", false),
        ("environment: {DATABASE: db, WORKERS: %}", "", true),
        ("environment: {SERVERS: $A, RF: %}", "A=k1:9092", true),
        ("command: kafka-init $FACTOR", "FACTOR=%", true),
        ("command: kafka-init $FACTOR", "FACTOR: %", true),
        ("command: kafka-init $FACTOR", "\u{feff}FACTOR=%", true),
        ("command: kafka-init, ports: ['$PORT:80']", "PORT=%", false),
        ("command: kafka-init $DB_PASS", "DB_PASS=%", false),
        ("command: kafka-init $FACTOR", "USUAL=%\nFACTOR=${USUAL}", true),
        ("command: kafka-init $LIST", "LIST=\"orders 3\npayments %\"", true),
        ("command: kafka-init, environment: [FACTOR]", "FACTOR=%", true),
        ("command: kafka-init, environment: {FACTOR: }", "FACTOR=%", true),
        ("command: kafka-init $FACTOR", "FACTOR=3\nOTHER=%", false),
        ("command: kafka-init $DB_PASSWORD", "DB_PASSWORD=%", false),
        ("image: zookeeper, volumes: ['/home/$DISK_USER:/data']", "DISK_USER=%", true),
        ("image: zookeeper, volumes: ['/$DISK_SECRET:/data']", "DISK_SECRET=%", true),
        ("image: redis", "COMPOSE_PROJECT_NAME=%", true),
        ("image: redis", "DISK=%", true),
    ];
    for (service, values, counts) in cases {
        let project = Project::of(service, &[(".env", values)]);
        let project = project.with_top_level("volumes: {d1: {name: $DISK}}");
        assert_eq!(project.shows_change(), counts, "{service} with {values}");
    }
}

#[test]
fn files_behind_an_unknown_variable_or_another_compose_file_are_unknown() {
    let cases = [
        ("command: kafka-init, volumes: ['$A:/s']", "", true),
        ("command: kafka-init, volumes: ['$A:/secrets']", "", true),
        ("command: kafka-init, volumes: ['$A:/tmp']", "", true),
        ("command: sh /s/a.sh, volumes: ['$A:/s'], depends_on: [k1]", "", true),
        ("command: kafka-init, volumes: ['${PWD}/s:/s']", "", false),
        ("command: kafka-init, volumes: ['${HOME}/no-such-folder:/s']", "", false),
        ("image: netdata, volumes: ['${PROC:-/proc}:/host/proc']", "", false),
        ("image: redis, volumes: ['$A:/data']", "", false),
        ("extends: {file: other.yaml, service: init}", "", true),
        ("extends: {file: ./compose.yaml, service: k1}", "", false),
        ("image: redis", "include: [other.yaml]", true),
        ("image: redis", "include: [{path: [other.yaml]}]", true),
    ];
    for (service, line, is_unknown) in cases {
        let project = Project::of(service, &[("other.yaml", "services:")]).with_top_level(line);
        assert_eq!(project.has_unknown_files(), is_unknown, "{service} with {line}");
    }
}

/// `docker compose config` of Compose 5.5.1 merges a second file in the same cases.
#[test]
fn no_gate_passes_if_compose_merges_a_second_file() {
    // Each has a file `.env`, and whether it lists a second file. Without a list, that is `None`.
    let lists = [
        ("", None),
        ("COMPOSE_FILE=compose.yaml", Some(false)),
        ("COMPOSE_FILE=compose.yaml:prod.yaml", Some(true)),
        ("COMPOSE_FILE=${PWD}/compose.yaml:${PWD}/prod.yaml", Some(true)),
        ("COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=./compose.yaml,prod.yaml", Some(true)),
    ];
    let others = [
        ("compose.override.yml", true),
        ("docker-compose.override.yaml", true),
        ("compose.test.yaml", false),
    ];
    for ((values, is_listed), (other, is_default)) in iproduct!(lists, others) {
        let files = [(".env", values), (other, "x"), ("prod.yaml", "x")];
        let project = Project::of("image: redis", &files);
        let is_merged = is_listed.unwrap_or(is_default);
        assert_eq!(project.has_unknown_files(), is_merged, "{files:?}");
        assert_eq!(project.read("3").unclear.len(), usize::from(is_merged), "{files:?}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_piped_file_has_unknown_parts_only_if_it_needs_its_folder() {
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;

    let parts = [
        ("environment: {A: ''}", false),
        ("environment: [A=]", false),
        ("command: echo $$A", false),
        ("volumes: ['/no/such/folder:/s']", false),
        ("environment: {A: }", true),
        ("environment: {A: null}", true),
        ("environment: [A]", true),
        ("command: echo $A", true),
        ("volumes: ['./s:/s']", true),
        ("build: .", true),
    ];
    for (image, (part, is_unknown)) in iproduct!(["ours", "zookeeper"], parts) {
        let project = Project::of(&format!("image: {image}, {part}"), &[])
            .with_top_level("volumes: {d1: {}, d2: {}, d3: {}}");
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        writer.write_all(project.files[0].1.as_bytes()).expect("it fits into the pipe");
        drop(writer);
        let cluster = inventory_of(format!("/dev/fd/{}", reader.as_raw_fd()).into());
        assert_eq!(has_unknown_parts(&cluster), is_unknown, "{part} of {image}");
    }
}

#[test]
#[ignore = "a sweep, which `cargo xtask test tools` runs"]
fn no_comparison_passes_with_unknown_files_on_both_sides() {
    for (source, reasons) in [("$A", 1), ("./s", 0)] {
        let service = format!("command: kafka-init, volumes: ['{source}:/s']");
        let cluster = Project::of(&service, &[]).read("3");
        assert_eq!(super::compared(&cluster, &cluster).missing.len(), reasons, "{source}");
    }
}
