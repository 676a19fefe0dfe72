//! Gives a passing input each sign that it is not what runs, and checks that its gate then stops.

use std::path::Path;

use itertools::{Itertools as _, iproduct};

use super::*;

fn read(files: &[&str]) -> Option<Inventory> {
    let files = Vec::from_iter(files.iter().chain(&["acks=all\n"]).map(|it| (*it).to_owned()));
    let case = Case { files, changes: &[] };
    case.read(&case.files[0])
}

/// Whether the inputs are accepted, and lack nothing for a rule on every topic.
pub(super) fn is_evidence(cluster: Option<Inventory>) -> bool {
    cluster.is_some_and(|it| doubts::gaps(&it, &Question::whole(&[])).is_empty())
}

fn may_restart(files: &[&str], node: i32) -> bool {
    read(files).is_some_and(|it| Restarts::of(&it).only(node.into()).nodes[0].safe == Some(true))
}

fn passes_against(before: &str, after: &str) -> bool {
    let [before, after] = [before, after].map(|it| read(&[it]).expect("it is valid"));
    let Comparison { less_safe, missing, .. } = compared(&before, &after);
    less_safe.is_empty() && missing.is_empty()
}

/// The resources of [`STRIMZI`]: the `Kafka`, the brokers, the topic and the voters.
fn resources() -> [&'static str; 4] {
    STRIMZI.split("---\n").collect_array().expect("there are four")
}

fn with_producer(files: &[(String, String)]) -> Option<Inventory> {
    read_project(tempfile::tempdir().expect("a temporary directory").path(), files)
}

/// Writes files with their names, and reads them. The first one is given as the producer's.
pub(super) fn read_project(directory: &Path, files: &[(String, String)]) -> Option<Inventory> {
    let path = |name: &str| directory.join(name);
    let all = files.iter().map(|(name, text)| (&**name, &**text));
    for (name, text) in all.chain([("topics", LISTING), ("quorum", QUORUM)]) {
        std::fs::create_dir_all(path(name).with_file_name("")).expect("it is writable");
        std::fs::write(path(name), text).expect("it is writable");
    }
    let (files, producer) = (vec![path("topics"), path("quorum")], Some(path(&files[0].0)));
    faultline_inventory::read(&Inputs { files, producer, ..Inputs::default() }).ok()
}

/// Whether a comparison sees that `%` in the producer's files changes, apart from any verdict.
fn shows_change(files: &[(String, String)]) -> bool {
    let [before, after] = ["1", "0"].map(|value| baseline::unjudged(&filled(files, value)));
    before != after
}

fn filled(files: &[(String, String)], value: &str) -> Inventory {
    let files = files.iter().map(|(name, text)| (name.clone(), text.replace('%', value)));
    with_producer(&files.collect_vec()).expect("it is valid")
}

/// Each way to write Spring's common settings and those of the profile `prod`.
fn spring_files(common: &[&str], of_profile: &str) -> Vec<Vec<(String, String)>> {
    let mut all = Vec::new();
    for (kind, separator) in [("yml", "---"), ("properties", "#---"), ("properties", "!---")] {
        let text = |lines: &[&str]| match kind {
            "yml" => format!("spring:\n  {}\n", lines.join("\n  ").replace('=', ": ")),
            _ => format!("spring.{}\n", lines.join("\nspring.")),
        };
        let (name, profile) = (format!("application.{kind}"), "config.activate.on-profile=prod");
        let both = format!("{}{separator}\n{}", text(common), text(&[profile, of_profile]));
        all.push(vec![(name.clone(), both)]);
        let other = (format!("application-prod.{kind}"), text(&[of_profile]));
        all.push(vec![(name, text(common)), other]);
    }
    all
}

#[test]
fn acks_all_is_evidence_only_if_each_possible_profile_has_it() {
    // Each has a line, and whether Spring can then run without the profile and with it.
    let choices = [
        ("application.name=shop", [true, true]),
        ("profiles.active=dev", [true, false]),
        ("profiles.active=dev, prod", [false, true]),
        ("profiles.active=${PROFILE:dev}", [true, true]),
        ("profiles.active=${PROFILE:prod}", [true, true]),
    ];
    for ((choice, can_run), common, own) in iproduct!(choices, ["all", "1"], ["all", "1"]) {
        let is_safe = (!can_run[0] || common == "all") && (!can_run[1] || own == "all");
        let lines = [common, own].map(|it| format!("kafka.producer.acks={it}"));
        for files in spring_files(&[choice, &lines[0]], &lines[1]) {
            let passes = is_evidence(with_producer(&files).filter(|it| acks(it) == "all"));
            // A file that was not given can stop a gate, but cannot make it pass.
            assert_eq!(passes, is_safe && (common == "all" || files.len() == 1), "{files:?}");
        }
    }
    for files in spring_files(&["kafka.producer.acks=all", "config.import=more.yml"], "a=b") {
        assert!(!is_evidence(with_producer(&files)), "{files:?}");
    }
}

#[test]
fn each_key_that_may_reach_a_producer_is_compared() {
    let keys = [
        ("kafka.producer.retries=%", true),
        ("kafka.bootstrap-servers=k%:9092", true),
        ("kafka.streams.replication-factor=%", true),
        ("ours.kafka.retries=%", true),
        ("kafka.ssl.key-password=%", false),
        ("kafka.consumer.max-poll-records=%", false),
        ("kafka.producer.batch-size=1%", false),
        ("datasource.url=%", false),
    ];
    for (key, counts) in keys {
        let usual = ["profiles.active=dev", "kafka.producer.acks=all"];
        let common = spring_files(&[usual[0], usual[1], key], "a=b");
        for files in common.into_iter().chain(spring_files(&usual, key)) {
            assert_eq!(shows_change(&files), counts, "{files:?}");
        }
    }
    let lines = [
        "acks=all\nsocket.max.fails=%",
        "acks=all\nmetadata.broker.list=k%",
        "acks=all\nbootstrap.servers=k%",
        "spring.kafka.producer.acks=all\nspring.profiles.active=p%",
    ];
    for text in lines {
        assert!(shows_change(&[("producer".to_owned(), text.to_owned())]), "{text}");
    }
}

#[test]
fn each_document_that_spring_loads_with_the_given_file_counts() {
    let own = "spring:\n  kafka.producer.acks: all\n";
    // This key wins over the one above, in any order of the files.
    let other = "spring.kafka.producer.properties.acks=%\n";
    let later =
        "#---\nspring.config.activate.on-profile=eu\nspring.kafka.producer.properties.acks=all\n";
    // Each has the given file, a further line of it, and a file that Spring also loads.
    let projects = [
        ("application.yml", "", "application.properties"),
        ("application.yml", "", "config/application.properties"),
        ("config/application.yml", "", "application.properties"),
        ("config/application.yml", "", "config/eu/application.properties"),
        ("config/shop/application.yml", "", "config/shop/config/application.properties"),
        ("src/main/resources/application.yml", "", "config/application.properties"),
        ("application.yml", "", "application-prod.properties"),
        ("application-prod.yml", "", "application.properties"),
        ("application-prod.yml", "", "config/application-prod.properties"),
        ("shop.yml", "config.import: kafka.properties", "kafka.properties"),
        ("shop.yml", "config.import: 'file:./conf/*/k.properties'", "conf/a/k.properties"),
        ("shop.yml", "config.import: [a.yml, 'optional:classpath:/d/k[.properties]']", "d/k"),
    ];
    for ((given, line, loaded), rest) in iproduct!(projects, ["", later]) {
        let files =
            [(given.into(), format!("{own}  {line}\n")), (loaded.into(), format!("{other}{rest}"))];
        assert!(shows_change(&files), "{files:?}");
        assert!(!is_evidence(Some(filled(&files, "1"))), "{files:?}");
        assert_eq!(is_evidence(Some(filled(&files, "all"))), line.is_empty(), "{files:?}");
    }
    let of_platform = format!(
        "{own}  profiles.active: prod\n---\n{}  config.activate.on-cloud-platform: kubernetes\n",
        own.replace("all", "1")
    );
    assert!(!is_evidence(with_producer(&[("shop.yml".into(), of_platform)])));
}

#[test]
fn another_file_counts_if_it_chooses_profiles_or_fills_a_placeholder() {
    let project = |given: &str, acks: &str, other: &str| {
        // The file's name or this line rules out the other profiles.
        let profile = if given == "application.yml" { "profiles.active: dev" } else { "" };
        let own = format!("spring:\n  kafka.producer.acks: {acks}\n  {profile}\n");
        [(given.to_owned(), own), ("application.properties".to_owned(), other.to_owned())]
    };
    let changes = [
        ("all", "spring.profiles.active=prod,p%"),
        ("all", "spring.profiles.include=p%"),
        ("all", "spring.profiles.group.prod=p%"),
        ("${DURABILITY:all}", "DURABILITY=%"),
    ];
    for (given, (acks, other)) in iproduct!(["application.yml", "application-prod.yml"], changes) {
        let files = project(given, acks, other);
        assert!(shows_change(&files) && !is_evidence(Some(filled(&files, "1"))), "{files:?}");
    }
    for (acks, other) in changes {
        assert!(shows_change(&project("application.yaml", acks, other)), "{other}");
    }
    let usual = project("application-prod.yml", "all", "spring.profiles.active=dev");
    assert!(is_evidence(with_producer(&usual)));
    for (location, is_unknown) in [("file:./", true), ("configtree:.", true), ("vault://", false)] {
        let files = project("application.yml", "all", &format!("spring.config.import={location}"));
        let parts = filled(&files, "").unread_of_producer;
        assert_eq!(parts.values().contains(&faultline_inventory::UNKNOWN.to_owned()), is_unknown);
    }
}

#[test]
fn an_ordinary_neighbour_stops_no_rule_but_an_unreadable_one_does() {
    let own = "spring:\n  application.name: @project.name@\n  kafka:\n    producer.acks: all\n    \
        consumer: {group-id: a, group.id: b}\n";
    let given = ["application.yml", "config/application-prod.yml"];
    let neighbours = [
        ("src/main/resources/application-context.xml", "<beans><entry key='a'/></beans>", true),
        ("bootstrap.yml", "spring:\n  application:\n    name: @project.name@ # Maven's\n", true),
        ("src/main/resources/application.properties", "spring.kafka.producer.acks=1", true),
        ("bootstrap.properties", "spring.profiles.active=dev", true),
        ("application.xml", "<properties><entry key='a'>1</entry></properties>", false),
        // A folder cannot be read as a file, even by root.
        ("application.properties/a", "", false),
    ];
    for (given, (name, text, passes)) in iproduct!(given, neighbours) {
        let files = [(given.into(), own.into()), (name.into(), text.into())];
        assert_eq!(is_evidence(with_producer(&files)), passes, "{files:?}");
    }
    let conditions = ["on-profile: prod", "on-profile: prod | eu", "on-cloud-platform: kubernetes"];
    let usual = ["src/main/resources/application.yml", "bootstrap.yml", "application.yml"];
    for (condition, name) in iproduct!(conditions, usual) {
        let files = [
            ("application-prod.yml".into(), format!("{own}  config.activate.{condition}\n")),
            (name.into(), "spring.profiles.active: dev\n".into()),
        ];
        assert!(is_evidence(with_producer(&files)), "{files:?}");
    }
}

#[test]
fn a_chain_of_placeholders_is_followed_through_all_documents_and_files() {
    // Each has a placeholder, and a key that Spring finds for it.
    let links =
        [("${first}", "first"), ("${ack-level:all}", "ackLevel"), ("${app.${X:x}}", "app.x")];
    // These are the given file, its inactive profile, and two other files.
    let places = || 0..4;
    for (start, homes) in iproduct!(places(), (0..3).map(|_| places()).multi_cartesian_product()) {
        let mut texts = [
            "spring.profiles.active=dev\nspring.kafka.producer.acks=all\n",
            "#---\nspring.config.activate.on-profile=prod\n",
            "",
            "",
        ]
        .map(str::to_owned);
        texts[start] += "spring.kafka.producer.retries=${first:9}\n";
        let values = links.iter().skip(1).map(|it| it.0).chain(["%"]);
        for ((home, (_, key)), value) in homes.iter().zip(links).zip(values) {
            texts[*home] += &format!("{key}={value}\n");
        }
        let files = |texts: [String; 4]| {
            let [common, profile, beside, below] = texts;
            let names = ["application", "application-eu", "config/application"];
            let names = names.map(|it| format!("{it}.properties")).into_iter();
            names.zip([common + &profile, beside, below]).collect_vec()
        };
        assert!(shows_change(&files(texts.clone())), "{texts:?}");
        let unused = texts.map(|it| it.replace("${first:9}", "9"));
        assert!(!shows_change(&files(unused.clone())), "{unused:?}");
    }
}

#[test]
fn a_profile_hides_no_value_and_reveals_no_secret() {
    let [fixed, changing] = ["kafka.producer.acks=all", "kafka.producer.acks=%"];
    // The verdicts judge the value that applies.
    for (common, own, is_unjudged) in [(fixed, changing, false), (changing, fixed, true)] {
        let ways = spring_files(&["profiles.active=prod", common], own);
        for files in ways.iter().filter(|files| files.len() == 1) {
            assert_eq!(shows_change(files), is_unjudged, "{files:?}");
        }
    }
    for secret in ["spring.datasource.password=%", "spring.kafka.ssl.key-password=%", "AAAA%=="] {
        let files = [
            ("application.properties".into(), format!("spring.{fixed}")),
            ("application-x.properties".into(), format!("spring.kafka.producer.acks=$A\n{secret}")),
        ];
        assert!(!shows_change(&files), "{secret}");
    }
}

#[test]
fn a_topic_that_no_operator_applies_is_no_evidence_without_a_listing() {
    let topic = "  name: ledger\n";
    let signs = [
        (topic, "  name: ledger\n  annotations: {strimzi.io/managed: 'false'}\n"),
        (topic, "  name: ledger\n  annotations: {strimzi.io/pause-reconciliation: 'true'}\n"),
        (topic, "  name: ledger\n  namespace: shop\n"),
        ("  labels: {strimzi.io/cluster: main}\n", ""),
        ("topicOperator", "userOperator"),
        ("KafkaTopic\n", "KafkaTopic\nstatus: {conditions: [{type: Ready, status: 'False'}]}\n"),
    ];
    let listing = LISTING.replace("1,2,3", "1,2,0").replace("2,3,1", "2,0,1");
    for order in resources().into_iter().permutations(4) {
        let text = order.join("---\n").replace("  name: main\n", "  name: main\n  namespace: k\n");
        assert!(is_evidence(read(&[&text])), "{text}");
        for (old, new) in signs {
            let text = text.replace(old, new);
            assert!(!is_evidence(read(&[&text])), "{text}");
            assert!(is_evidence(read(&[&text, &listing])), "{text}");
        }
    }
}

#[test]
fn resources_that_are_repeated_joined_or_missing_are_no_evidence() {
    let [kafka, brokers, topic, voters] = resources();
    for resource in [kafka, brokers, voters] {
        let overlay = resource.replace(" 3\n", " 1\n");
        assert!(!is_evidence(read(&[STRIMZI, &overlay])), "{overlay}");
    }
    let fragile = topic.replace("ledger", "clicks").replace(" 3\n", " 1\n");
    for resource in resources() {
        let text = STRIMZI.replace(resource, &format!("{fragile}{resource}"));
        assert!(!is_evidence(read(&[&text])), "{text}");
    }
    assert!(!is_evidence(read(&[kafka, LISTING, QUORUM])));
}

#[test]
fn a_listing_is_partial_if_another_input_has_a_further_topic() {
    let groups = "GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET\ng ledger 0 5 5\n";
    for (other, name, node) in iproduct!([groups, resources()[2]], ["ledger", "clicks"], 1..=3) {
        let files = [LISTING, QUORUM, &other.replace("ledger", name)];
        assert_eq!(may_restart(&files, node), name == "ledger", "{files:?}");
        // A `KafkaTopic` may be new, and is assessed like a listed topic.
        if other == groups {
            assert_eq!(is_evidence(read(&files)), name == "ledger", "{files:?}");
        }
    }
}

#[test]
fn no_restart_is_safe_because_rows_of_the_quorum_are_missing() {
    let table = |silent: &[i32]| {
        let rows = [11, 12, 13, 14, 15, 1, 2, 3].map(|id| {
            let status = match id {
                11 => "Leader",
                12.. => "Follower",
                _ => "Observer",
            };
            let time = if silent.contains(&id) { 1_000 } else { 90_000 };
            format!("{id} {time} {time} {status}\n")
        });
        format!("NodeId LastFetchTimestamp LastCaughtUpTimestamp Status\n{}", rows.concat())
    };
    for (silent, node) in [(&[14, 15][..], 12), (&[13, 15], 11), (&[3], 1), (&[2], 3)] {
        assert!(may_restart(&[LISTING, &table(&[])], node));
        let whole = table(silent);
        for (end, _) in whole.match_indices('\n') {
            assert!(!may_restart(&[LISTING, &whole[..=end]], node), "{node}: {}", &whole[..end]);
        }
    }
}

#[test]
fn a_restart_destroys_the_metadata_only_with_a_single_ephemeral_voter() {
    for (voters, storage) in iproduct!([1, 3], ["ephemeral", "persistent-claim"]) {
        let text = (STRIMZI.replace("replicas:   3", &format!("replicas: {voters}")))
            .replace("{type: persistent-claim}", &format!("{{type: {storage}}}"));
        let (all, _) = incidents::all(&read(&[&text]).expect("it is valid"));
        let loses = all.iter().any(|it| it.kind == Kind::Restart && it.destroys_metadata);
        assert_eq!(loses, (voters, storage) == (1, "ephemeral"), "{text}");
    }
}

/// The brokers may have safer values than Kafka's defaults, and the topic then loses them.
#[test]
#[ignore = "a sweep, which `cargo xtask test tools` runs"]
fn no_comparison_passes_if_only_one_side_assumes_a_value() {
    let topic = |spec: &str| {
        let (head, _) = resources()[2].split_once("spec:").expect("it has one");
        format!("{head}spec: {{partitions: 1, {spec}}}\n")
    };
    let defaults = [
        "replicas: 1",
        "config: {min.insync.replicas: 1}",
        "config: {retention.ms: 604800000}",
        "config: {retention.bytes: -1}",
        "config: {cleanup.policy: delete}",
        "config: {unclean.leader.election.enable: false}",
    ];
    assert!(passes_against(&topic(""), &topic("")));
    for spec in defaults {
        assert!(!passes_against(&topic(""), &topic(spec)), "{spec}");
        assert!(!passes_against(&topic(spec), &topic("")), "{spec}");
    }
}

#[test]
#[ignore = "a sweep, which `cargo xtask test tools` runs"]
fn a_cluster_may_grow_but_not_shrink() {
    let wide = "Topic: ledger PartitionCount: 1 ReplicationFactor: 5 Configs: \
        min.insync.replicas=%\nTopic: ledger Partition: 0 Leader: 1 Replicas: 1,2,3,4,5 Isr: \
        1,2,3,4,5\n";
    let changes = [
        (STRIMZI.replace("replicas: 3", "replicas: %"), ["3", "4"]),
        (STRIMZI.replace("  kafka:\n", "  kafka:\n    version: %\n"), ["4.0.0", "4.1.0"]),
        (wide.to_owned(), ["2", "3"]),
    ];
    for (text, values) in changes {
        let [less, more] = values.map(|it| text.replace('%', it));
        assert!(passes_against(&less, &more), "{text}");
        assert!(!passes_against(&more, &less), "{text}");
    }
}
