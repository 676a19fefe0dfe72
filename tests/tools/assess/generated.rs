//! Generates clusters, checks the answers against a count of replicas and votes, and follows every
//! hint.
//!
//! The count knows the true cluster, and shares no code with `assess`. `FAULTLINE_CLUSTERS` sets
//! their number.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use serde_json::{Value, json};

use super::Answer;

/// A topic with one partition. The first replica in its ISR leads.
#[derive(Clone, Debug)]
struct Topic {
    replicas: Vec<u64>,
    isr: Vec<u64>,
    min_isr: usize,
    /// The last replica is being added, and the first one removed.
    is_moving: bool,
}

#[derive(Clone, Debug)]
struct Cluster {
    brokers: u64,
    zones: u64,
    voters: [u64; 3],
    dead: BTreeSet<u64>,
    /// The node whose controller no longer fetches, while its broker still serves.
    silent: Option<u64>,
    is_old: bool,
    acks: &'static str,
    topics: Vec<Topic>,
}

impl Cluster {
    /// Only a few topics are listed, so some brokers are in no listing.
    fn generate(seed: u64) -> Cluster {
        let mut draws = 0_u64..;
        let mut draw = |below: u64| {
            xxhash_rust::xxh3::xxh3_64_with_seed(&draws.next().unwrap().to_le_bytes(), seed) % below
        };
        let (brokers, voters) = (3 + draw(4), [[1, 2, 3], [11, 12, 13]][draw(2) as usize]);
        let nodes = Vec::from_iter((1..=brokers).chain(voters));
        let dead =
            BTreeSet::from_iter((0..draw(5) / 2).map(|_| nodes[draw(nodes.len() as u64) as usize]));
        let mut topics = Vec::new();
        for _ in 0..3 {
            let factor = [1, 2, 3, 3, 3, 4][draw(6) as usize];
            let replicas =
                Vec::from_iter((1..=brokers).sorted_by_cached_key(|_| draw(1_000)).take(factor));
            let is_moving = replicas.len() > 1 && draw(6) == 0;
            let present = &replicas[..replicas.len() - usize::from(is_moving)];
            let mut isr = Vec::from_iter(present.iter().copied().filter(|id| !dead.contains(id)));
            isr.truncate(if draw(6) == 0 { 2 } else { 4 });
            topics.push(Topic {
                replicas,
                isr,
                min_isr: [1, 1, 2, 2, 3][draw(5) as usize],
                is_moving,
            });
        }
        let (zones, acks) =
            ([3, 3, 3, 2][draw(4) as usize], if draw(5) == 0 { "1" } else { "all" });
        Cluster { brokers, zones, voters, dead, silent: None, is_old: draw(3) == 0, acks, topics }
    }

    fn nodes(&self) -> BTreeSet<u64> {
        (1..=self.brokers).chain(self.voters).collect()
    }

    fn assess(&self, options: &str) -> Answer {
        let mut listing = String::new();
        for (nth, Topic { replicas, isr, min_isr, is_moving }) in self.topics.iter().enumerate() {
            let leader = isr.first().map_or("none".to_owned(), u64::to_string);
            let moving = format!(
                "Adding Replicas: {} Removing Replicas: {}",
                replicas[replicas.len() - 1],
                replicas[0]
            );
            let (moving, [replicas, isr]) = (
                if *is_moving { &moving } else { "" },
                [replicas, isr].map(|ids| ids.iter().join(",")),
            );
            listing += &format!(
                "Topic: t{nth} PartitionCount: 1 Configs: min.insync.replicas={min_isr}\n"
            );
            listing += &format!(
                "Topic: t{nth} Partition: 0 Leader: {leader} Replicas: {replicas} Isr: {isr} \
                 {moving}\n"
            );
        }
        let mut quorum = "NodeId LastFetchTimestamp LastCaughtUpTimestamp Status\n".to_owned();
        for (nth, id) in self.voters.iter().sorted_by_key(|id| !self.votes(id)).enumerate() {
            let at = if self.votes(id) { 90_000 } else { 1_000 };
            quorum += &format!("{id} {at} {at} {}\n", if nth == 0 { "Leader" } else { "Follower" });
        }
        for id in self.nodes().difference(&self.dead).filter(|id| !self.voters.contains(id)) {
            quorum += &format!("{id} 90000 90000 Observer\n");
        }
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in
            [("topics", listing), ("quorum", quorum), ("producer", format!("acks={}", self.acks))]
        {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let racks = self.nodes().iter().map(|id| format!("{id}={}", id % self.zones)).join(",");
        let release = if self.is_old { "3.5" } else { "4.4" };
        Answer::of(
            directory.path(),
            &format!(
                "topics quorum --producer producer --racks {racks} --kafka {release} {options}"
            ),
        )
    }

    fn votes(&self, id: &u64) -> bool {
        !self.dead.contains(id) && self.silent != Some(*id)
    }

    fn has_quorum(&self, without: &[u64]) -> bool {
        self.voters.iter().filter(|id| self.votes(id) && !without.contains(id)).count() >= 2
    }

    fn is_short(&self, topic: &Topic, without: &[u64]) -> bool {
        let needed =
            if self.is_old { topic.min_isr } else { topic.min_isr.min(topic.replicas.len()) };
        topic.isr.iter().filter(|id| !without.contains(id)).count() < needed
    }

    fn blockers(&self, nodes: &[u64]) -> Vec<String> {
        let is_blocked = |topic: &Topic| {
            nodes.iter().any(|id| topic.isr.contains(id)) && self.is_short(topic, nodes)
        };
        let quorum = (!self.has_quorum(nodes)).then(|| "quorum".to_owned());
        quorum
            .into_iter()
            .chain(self.topics.iter().positions(is_blocked).map(|nth| format!("t{nth}-0")))
            .collect()
    }

    /// Checks the power loss of each broker and each zone.
    fn check_verdicts(&self, report: &Value) {
        let zones = (0..self.zones).map(|zone| {
            (
                format!("zone-{zone}"),
                self.nodes().into_iter().filter(|id| id % self.zones == zone).collect(),
            )
        });
        // No input shows that a voter without listed replicas is a broker too.
        let is_shown = |id: &u64| {
            !self.voters.contains(id) || self.topics.iter().any(|it| it.replicas.contains(id))
        };
        for (name, hit) in (1..=self.brokers)
            .filter(is_shown)
            .map(|id| (format!("broker-{id}"), vec![id]))
            .chain(zones)
        {
            for (nth, topic) in self.topics.iter().enumerate().filter(|_| self.acks == "all") {
                let (result, is_hit) = (&report["topics"][nth], |id: &u64| hit.contains(id));
                let stops = self.is_short(topic, &hit)
                    || topic.isr.iter().any(is_hit) && !self.has_quorum(&hit);
                assert_eq!(
                    items(&result["stops"]).contains(&json!(name)),
                    stops,
                    "t{nth} in {name}: {self:?}"
                );
                if topic.isr.is_empty() {
                    assert_eq!(
                        result["incidents"][&name], "stops",
                        "t{nth} has no writes to lose: {self:?}"
                    );
                } else if !self.is_short(topic, &[]) && self.has_quorum(&hit) {
                    assert_eq!(
                        result["incidents"][&name] == "loses",
                        topic.isr.iter().all(is_hit),
                        "t{nth} in {name}: {self:?}"
                    );
                }
            }
        }
    }

    fn topic(&mut self, name: &str) -> &mut Topic {
        &mut self.topics[name.trim_matches(['\'', 't']).parse::<usize>().unwrap()]
    }

    fn run_script(&mut self, answer: &Answer) {
        let plan: Value =
            answer.file("reassignment.json").map_or(Value::Null, |text| text.parse().unwrap());
        for step in items(&plan["partitions"]) {
            let replicas: Vec<u64> = serde_json::from_value(step["replicas"].clone()).unwrap();
            assert!(
                replicas.iter().all(|id| *id <= self.brokers && !self.dead.contains(id)),
                "{step}: {self:?}"
            );
            let topic = self.topic(step["topic"].as_str().unwrap());
            topic.isr = replicas.iter().copied().sorted_by_key(|id| *id != topic.isr[0]).collect();
            topic.replicas = replicas;
        }
        for line in answer.file("fixes.sh").iter().flat_map(|script| script.lines()) {
            if let Some((name, value)) = line
                .strip_prefix("alter ")
                .map(|it| it.split_once(" min.insync.replicas=").unwrap())
            {
                self.topic(name).min_isr = value.parse().unwrap();
            }
        }
    }

    /// Does what no script can do.
    fn follow(&mut self, hint: &str) {
        let named =
            Vec::from_iter(hint.split([' ', ',']).filter_map(|word| word.parse::<u64>().ok()));
        if hint.starts_with("Bring") {
            self.dead.retain(|id| !named.contains(id));
            for topic in &mut self.topics {
                topic.isr.extend(Vec::from_iter(
                    topic
                        .replicas
                        .iter()
                        .filter(|id| named.contains(id) && !topic.isr.contains(id)),
                ));
            }
        } else if hint.starts_with("Wait") {
            for topic in self.topics.iter_mut().filter(|topic| topic.is_moving) {
                topic.replicas.remove(0);
                (topic.isr, topic.is_moving) = (topic.replicas.clone(), false);
                self.dead.retain(|id| !topic.isr.contains(id));
            }
        } else if hint.starts_with("Set acks=all") {
            self.acks = "all";
        } else {
            assert!(
                hint.contains("with kafka-") || hint.starts_with("Name your other brokers"),
                "the test cannot follow `{hint}`"
            );
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn rank(verdict: &Value) -> usize {
    ["safe", "stops", "loses"].iter().position(|name| verdict == name).expect("a verdict")
}

fn is_single(incident: &str) -> bool {
    !["two-brokers", "last-replica", "all-power"].contains(&incident)
}

#[test]
fn restarts_agree_with_a_count_of_replicas_and_votes() {
    let mut answers = BTreeSet::new();
    for cluster in faultline_testkit::sample(8, 0..150).into_iter().map(Cluster::generate) {
        for node in cluster.nodes().difference(&cluster.dead) {
            let answer = cluster.assess(&format!("--restart {node} --format json"));
            let (report, blockers): (Value, _) =
                (answer.text.parse().expect(&answer.text), cluster.blockers(&[*node]));
            // A listing cannot show that a broker without an in-sync replica runs.
            if cluster.voters.contains(node)
                || cluster.topics.iter().any(|topic| topic.isr.contains(node))
            {
                assert_eq!(
                    report["restart"][0]["blocked_by"],
                    json!(blockers),
                    "{node}: {cluster:?}"
                );
                assert_eq!(answer.code, i32::from(!blockers.is_empty()), "{node}: {cluster:?}");
            }
            assert!(answer.code != 0 || blockers.is_empty(), "{node}: {cluster:?}");
            let order: Vec<Vec<u64>> =
                serde_json::from_value(report["restart_order"].clone()).unwrap();
            assert!(
                order.iter().all(|step| cluster.blockers(step).is_empty()),
                "{order:?}: {cluster:?}"
            );
            answers.insert(answer.code);
        }
    }
    assert!(answers.contains(&0) && answers.contains(&1));
}

#[test]
fn no_restart_passes_because_the_listing_and_the_quorum_disagree() {
    let combined = (0..)
        .map(Cluster::generate)
        .filter(|cluster| cluster.voters[0] == 1 && cluster.dead.is_empty());
    let mut forbidden = 0;
    for cluster in faultline_testkit::sample(4, combined.take(40)) {
        let cluster = Cluster { silent: Some(2), ..cluster };
        for node in
            cluster.nodes().into_iter().filter(|node| !cluster.blockers(&[*node]).is_empty())
        {
            assert_ne!(cluster.assess(&format!("--restart {node}")).code, 0, "{node}: {cluster:?}");
            forbidden += usize::from(cluster.silent == Some(node));
        }
    }
    assert!(forbidden > 0);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow without --release")]
fn verdicts_agree_with_the_count_and_every_hint_keeps_its_promise() {
    let (mut scripts, mut promises) = (0, 0);
    for seed in 0..std::env::var("FAULTLINE_CLUSTERS").map_or(10, |number| number.parse().unwrap())
    {
        let mut cluster = Cluster::generate(seed);
        let mut answer = cluster.assess("");
        let first = answer.json();
        // The script runs first, and alone. Then come the steps by hand, and the script that they
        // make possible.
        for round in 0..2 {
            let before = answer.json();
            cluster.check_verdicts(&before);
            if answer.file("fixes.sh").is_some() {
                cluster.run_script(&answer);
                (answer, scripts) = (cluster.assess(""), scripts + 1);
                for (old, new) in
                    items(&before["topics"]).iter().zip(items(&answer.json()["topics"]))
                {
                    for (name, verdict) in
                        old["incidents"].as_object().unwrap().iter().filter(|it| is_single(it.0))
                    {
                        assert!(
                            rank(&new["incidents"][name]) <= rank(verdict),
                            "seed {seed}, {name}: {new}"
                        );
                    }
                }
            }
            if round == 0 {
                for action in items(&first["actions"]) {
                    cluster.follow(action["change"].as_str().unwrap());
                }
                answer = cluster.assess("");
            }
        }
        let last = answer.json();
        for class in items(&first["classes"]).iter().filter(|class| class["fix"].is_object()) {
            let now = items(&last["classes"])
                .iter()
                .find(|it| items(&it["topics"]).contains(&class["topics"][0]))
                .unwrap();
            // A fix that no script may have must still promise the same.
            let reached = if now["fix"]["not_scripted"].is_string() { &now["fix"] } else { now };
            promises += usize::from(reached == now);
            for (kind, promised) in
                class["fix"]["verdicts"].as_object().unwrap().iter().filter(|it| is_single(it.0))
            {
                assert!(
                    rank(&reached["verdicts"][kind]) <= rank(promised),
                    "seed {seed}, {kind}: {class} became {now}"
                );
            }
        }
    }
    println!("{scripts} scripts were run, and {promises} promises kept");
    assert!(scripts > 0 && promises > 0);
}
