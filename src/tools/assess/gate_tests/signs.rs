//! Gives a passing input each sign that it is not what runs, and checks that its gate then stops.

use itertools::{Itertools as _, iproduct};

use super::*;

pub(super) fn read(files: &[&str]) -> Option<Inventory> {
    let files = Vec::from_iter(files.iter().chain(&["acks=all\n"]).map(|it| (*it).to_owned()));
    let case = Case { files, changes: &[] };
    case.read(&case.files[0])
}

/// Whether the inputs are accepted, and lack nothing for a rule on every topic.
fn is_evidence(cluster: Option<Inventory>) -> bool {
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
        (wide.to_owned(), ["2", "3"]),
    ];
    for (text, values) in changes {
        let [less, more] = values.map(|it| text.replace('%', it));
        assert!(passes_against(&less, &more), "{text}");
        assert!(!passes_against(&more, &less), "{text}");
    }
}
