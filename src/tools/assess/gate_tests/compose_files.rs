//! Changes the files beside a Compose file, and checks which changes a comparison sees.

use faultline_inventory::{Inputs, UNKNOWN};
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

    fn read(&self, value: &str) -> faultline_inventory::Inventory {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for (name, text) in &self.files {
            let path = directory.path().join(name.replace('%', value));
            std::fs::create_dir_all(path.parent().expect("it has one")).expect("it is writable");
            std::fs::write(&path, text.replace('%', value)).expect("it is writable");
        }
        let files = vec![directory.path().join("compose.yaml")];
        faultline_inventory::read(&Inputs { files, ..Inputs::default() }).expect("it is valid")
    }

    fn shows_change(&self) -> bool {
        let [before, same, after] = ["3", "3", "1"].map(|value| self.read(value).unread);
        assert_eq!(before, same, "the place of a checkout must not count");
        before != after
    }

    fn has_unknown_files(&self) -> bool {
        self.read("3").unread.values().flatten().any(|(_, it)| it == UNKNOWN)
    }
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

/// Each way in which a file reaches a service is combined with each place that points to Kafka.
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
    // Each has a part of the entry, the text of the file, and whether that file counts.
    let signs = [
        ("image: apache/kafka, command: make", "", true),
        ("image: zookeeper", "", true),
        ("image: ours, command: kafka-gitops apply", "", true),
        ("image: ours, environment: {SERVERS: 'k1:9092'}", "", true),
        ("image: ours", "resource \"kafka_topic\"", true),
        ("image: our-exporter", "NewTopic", true),
        ("image: ours, networks: [kafka]", "", false),
        ("image: ours", "", false),
        ("image: prom/prometheus", "kafka", false),
    ];
    let values = "SCRIPTS=./s\nEMPTY=\nCOMMENTED=./s # for now";
    for ((way, file), (sign, text, counts)) in iproduct!(ways, signs) {
        let files = [("s/a.sh", ""), (".env", values), (file, &format!("{text} %"))];
        let project = Project::of(&format!("{sign}, {way}"), &files)
            .with_top_level("volumes: {bound: {driver_opts: {o: bind, device: ./s}}}");
        assert_eq!(project.shows_change(), counts, "{file} of {sign}, {way}");
    }
}

#[test]
fn the_sources_of_an_image_are_compared_if_they_may_configure_kafka() {
    let builds = [
        ("build: .", "Dockerfile", "prod"),
        ("build: ./s", "s/Dockerfile", "s/prod"),
        ("build: {context: s, dockerfile: ../init.docker}", "init.docker", "s/prod"),
        ("build: ./s", "s/dockerfile", "s/prod"),
        ("build: {context: s, additional_contexts: {more: t}}", "s/Dockerfile", "t/prod"),
        ("build: {context: s, additional_contexts: [more=t]}", "s/Dockerfile", "t/prod"),
        ("build: {dockerfile: s/Dockerfile}", "s/Dockerfile", "prod"),
    ];
    let texts = [
        ("RUN kafka-topics $(cat prod)", "%", true),
        ("ENV KAFKA_MIN_INSYNC_REPLICAS=%", "x", true),
        ("CMD tool -b kafka:9092 -r %", "x", true),
        ("ENV RF=%", "tool -b kafka:9092 -r $RF", true),
        ("COPY . .", "NewTopic('orders', 1, %)", true),
        ("COPY . .", "Producer(acks=%)", true),
        ("COPY . .", "consume('kafka:9092', callbacks=%)", false),
    ];
    for ((build, dockerfile, file), (steps, text, counts)) in iproduct!(builds, texts) {
        let project = Project::of(build, &[(dockerfile, steps), (file, text)]);
        assert_eq!(project.shows_change(), counts, "{steps} and {text} in {build}");
        let service = format!("{build}, command: kafka-topics");
        assert!(Project::of(&service, &[(dockerfile, steps), (file, text)]).shows_change());
        let service = format!("{build}, environment: {{RF: %}}");
        let [steps, text] = [steps, text].map(|it| it.replace('%', "$RF"));
        let project = Project::of(&service, &[(dockerfile, &steps), (file, &text)]);
        assert!(project.shows_change(), "{steps} and {text} in {service}");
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
        ("environment: {DATABASE: db, WORKERS: %}", "", false),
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
        ("image: redis", "include: [other.yaml]", true),
        ("image: redis", "include: [{path: [other.yaml]}]", true),
    ];
    for (service, line, is_unknown) in cases {
        let project = Project::of(service, &[("other.yaml", "services:")]).with_top_level(line);
        assert_eq!(project.has_unknown_files(), is_unknown, "{service} with {line}");
    }
    for file in [
        ("compose.override.yml", "x"),
        (".env", "COMPOSE_FILE=compose.yaml:prod.yaml"),
        (".env", "COMPOSE_FILE=${PWD}/compose.yaml:${PWD}/prod.yaml"),
        (".env", "COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=./compose.yaml,prod.yaml"),
    ] {
        let project = Project::of("image: redis", &[file, ("prod.yaml", "x")]);
        assert!(project.has_unknown_files(), "{file:?}");
        assert_eq!(project.read("3").unclear.len(), 1, "no rule may pass with {file:?}");
    }
    assert_eq!(Project::of("image: redis", &[]).read("3").unclear, []);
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
