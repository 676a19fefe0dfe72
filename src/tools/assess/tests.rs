use std::collections::BTreeSet;

use faultline_inventory::{
    Group, Known, Node, Origin, Partition, Platform, Position, State, Team, Topic,
};
use faultline_runner::run::{RunOptions, run_one};
use faultline_world::name::Name;

use super::fixes::{Change, Place, Proposal};
use super::*;
use faultline_runner::table::IN_TURN;

fn config(settings: &[(&str, &str)]) -> Known<Config> {
    Known::read(
        settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
    )
}

fn ids(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId::from).collect()
}

fn assessed(cluster: &Inventory) -> Assessment {
    Assessment::of(cluster, 1, IN_TURN).expect("it can be simulated")
}

fn topic(name: &str, min_isr: &str, partitions: &[&[i32]]) -> Topic {
    let partitions =
        Known::read(partitions.iter().map(|replicas| Partition::on(ids(replicas))).collect());
    Topic {
        name: name.to_owned(),
        config: config(&[("min.insync.replicas", min_isr)]),
        partitions,
        ..Topic::default()
    }
}

/// Brokers 1 and 4 are in zone a, 2 and 5 in b, and 3 and 6 in c. Each zone has a controller.
fn three_zones(topics: Vec<Topic>) -> Inventory {
    let rack = |id: i32| Some(Known::read(["a", "b", "c"][(id as usize - 1) % 3].to_owned()));
    let node =
        |id: i32| Node { rack: rack(id), state: Known::read(State::Up), ..Node::new(id.into()) };
    let [brokers, controllers] = [1..=6, 7..=9].map(|ids| Known::read(ids.map(node).collect()));
    Inventory {
        kafka: Known::read("4.4".to_owned()),
        brokers,
        controllers,
        topics: Known::read(topics),
        ..Inventory::default()
    }
}

/// The verdict of each topic in one incident.
fn verdicts(cluster: &Inventory, incident: &str) -> Vec<Verdict> {
    let incidents =
        Vec::from_iter(incidents::all(cluster).0.into_iter().filter(|it| it.name == incident));
    let cells = Bench::new(IN_TURN, 1).cells(cluster, &incidents).expect("it can be simulated");
    cells.iter().map(|cells| cells[0].outcome.verdict()).collect()
}

fn mixed() -> Inventory {
    three_zones(vec![
        topic("good", "2", &[&[1, 2, 3], &[2, 3, 4], &[4, 5, 6], &[6, 1, 5]]),
        topic("crowded", "2", &[&[2, 3, 4], &[1, 4, 2], &[3, 4, 1]]),
        topic("two", "2", &[&[2, 3], &[3, 1], &[5, 4]]),
        topic("one", "1", &[&[2], &[4], &[1]]),
    ])
}

#[test]
fn a_partition_of_each_class_gives_the_same_answers_as_the_whole_cluster() {
    let cluster = mixed();
    assert_eq!(
        verdicts(&cluster, "zone-a"),
        [Verdict::Safe, Verdict::Stops, Verdict::Stops, Verdict::Loses]
    );
    // The bench simulates zone c with the classes that it has from the other zones.
    let mut incidents = incidents::all(&cluster).0;
    incidents.retain(|incident| incident.kind == Kind::Zone);
    let mut bench = Bench::new(IN_TURN, 1);
    let cells = bench.cells(&cluster, &incidents).expect("it can be simulated");
    let partitions = || {
        cluster.topics.iter().map(|topic| {
            (0..topic.partitions.len()).map(|nth| classes::probe(&cluster, topic, nth))
        })
    };
    let probes = Vec::from_iter(partitions().flatten());
    assert!(bench.classes() < probes.len() * incidents.len() / 2, "{} classes", bench.classes());
    for (nth, incident) in incidents.iter().enumerate().skip(2) {
        let play = Play::new(&cluster, incident, &probes);
        let whole = faultline_scenario::parse("whole", "", &play.with_probes(&probes))
            .expect("it is valid");
        let outcomes = Outcome::all(&run_one(&whole, 0, 7, RunOptions::default()), &play);
        for (probes, cells) in partitions().zip(&cells) {
            let verdicts = Vec::from_iter(
                probes.map(|probe| outcomes[&Name::of(&format!("{}-0", probe.name))].verdict()),
            );
            let harmed = verdicts.iter().filter(|verdict| **verdict != Verdict::Safe).count();
            assert_eq!(
                (verdicts.into_iter().max(), harmed),
                (Some(cells[nth].outcome.verdict()), cells[nth].harmed)
            );
        }
    }
}

#[test]
fn two_replicas_lose_where_three_only_stop() {
    let cluster =
        three_zones(vec![topic("two", "1", &[&[1, 2]]), topic("three", "2", &[&[1, 2, 3]])]);
    assert_eq!(verdicts(&cluster, "two-brokers"), [Verdict::Loses, Verdict::Stops]);
    assert_eq!(verdicts(&cluster, "last-replica"), [Verdict::Loses, Verdict::Stops]);
}

#[test]
fn an_unclean_election_loses_where_a_clean_one_waits() {
    let mut cluster =
        three_zones(vec![topic("clean", "2", &[&[1, 2, 3]]), topic("unclean", "2", &[&[1, 2, 3]])]);
    cluster.topics[1].config.extend(config(&[("unclean.leader.election.enable", "true")]).value);
    assert_eq!(verdicts(&cluster, "last-replica"), [Verdict::Stops, Verdict::Loses]);
}

#[test]
fn a_producer_that_is_stuck_on_two_dead_machines_is_no_stop_of_the_topic() {
    let cluster = three_zones(vec![topic("lenient", "1", &[&[1, 2, 3]])]);
    let incidents = Vec::from_iter(
        incidents::all(&cluster).0.into_iter().filter(|it| it.kind == Kind::TwoBrokers),
    );
    let cells = Bench::new(IN_TURN, 6).cells(&cluster, &incidents).expect("it can be simulated");
    assert_eq!(cells[0][0].outcome.verdict(), Verdict::Safe);
}

#[test]
fn a_zone_with_most_controllers_stops_a_good_topic() {
    let mut cluster = three_zones(vec![topic("good", "2", &[&[2, 3, 1]])]);
    cluster.controllers[1].rack = Some(Known::read("a".to_owned()));
    assert_eq!(
        [verdicts(&cluster, "zone-a"), verdicts(&cluster, "zone-b")],
        [[Verdict::Stops], [Verdict::Safe]]
    );
}

#[test]
fn a_short_isr_and_the_producers_acks_count() {
    let mut cluster = three_zones(vec![topic("good", "2", &[&[1, 2, 3]])]);
    cluster.topics[0].partitions[0].isr.pop();
    assert_eq!(verdicts(&cluster, "broker-2"), [Verdict::Stops]);
    assert!(sections::degraded(&cluster).is_some_and(|note| note.contains("with a short ISR: 1.")));
    cluster.producer = config(&[("acks", "1")]);
    assert_eq!(verdicts(&cluster, "broker-1"), [Verdict::Loses]);
}

#[test]
fn a_restart_on_ephemeral_storage_empties_the_disk() {
    let mut cluster =
        three_zones(vec![topic("one", "1", &[&[1]]), topic("good", "2", &[&[1, 2, 3]])]);
    assert_eq!(verdicts(&cluster, "restart"), [Verdict::Stops, Verdict::Safe]);
    cluster.brokers[1].storage = Storage::Ephemeral;
    assert_eq!(verdicts(&cluster, "restart"), [Verdict::Stops, Verdict::Safe]);
    cluster.brokers[0].storage = Storage::Ephemeral;
    assert_eq!(verdicts(&cluster, "restart"), [Verdict::Loses, Verdict::Safe]);
}

#[test]
#[ignore = "a sweep, which `cargo xtask test tools` runs"]
fn the_fixes_were_tried_and_come_in_a_safe_order() {
    let mut cluster = mixed();
    cluster.topics.push(topic("strict", "3", &[&[1, 2, 3]]));
    let assessment = assessed(&cluster);
    assert!(
        assessment
            .sentence
            .contains("Losing zone a can lose records in 1 topic and stop 4 topics. "),
        "{}",
        assessment.sentence
    );
    for class in &assessment.classes {
        assert_eq!(class.fix.is_none(), class.topics == ["good"], "{class:?}");
        assert!(class.fix.iter().all(|fix| !fix.verdicts.iter().any(is_avoidable)), "{class:?}");
    }
    let file = |name: &str| {
        &assessment.files.iter().find(|(file, _)| file == name).expect("it is written").1
    };
    let steps = [
        "alter strict min.insync.replicas=2\n",
        "\nreassign\n",
        "alter one min.insync.replicas=2\n",
    ];
    assert!(steps.map(|step| file("fixes.sh").find(step).expect("it is a step")).is_sorted());
    assert!(
        file("reassignment.json").contains(r#""replicas":[1,2,"#)
            && !file("reassignment.json").contains("good")
    );
    for (name, text) in assessment.files.iter().filter(|(name, _)| name.ends_with(".toml")) {
        faultline_scenario::parse(name, name, text)
            .unwrap_or_else(|error| panic!("{}", error.render(false, 120)));
    }
    let check = |rule: &str| {
        Rule::parse(rule)
            .and_then(|rule| rule.check(&assessment))
            .map(|check| english(&check.broken_by))
    };
    assert_eq!(check("good survives any zone"), Ok(Vec::new()));
    assert_eq!(check("two loses nothing in any zone"), Ok(Vec::new()));
    assert_eq!(check("tw* survives zone-b"), Ok(vec!["two stops in zone-b.".to_owned()]));
    assert!(self::check("good survives a split", &assessment).missing[0].contains("not tried"));
    assert!(
        ["god survives any zone", "good survives any zoo", "good is fine"]
            .iter()
            .all(|rule| check(rule).is_err())
    );
}

#[test]
fn no_script_changes_a_topic_that_is_degraded_or_assumed() {
    let obstacle = |it: &Inventory| {
        script::obstacle(it, &it.topics[0], &Proposal::of(it, |_| true).cluster.topics[0])
    };
    let mut cluster = three_zones(vec![topic("two", "1", &[&[1, 2]])]);
    assert_eq!(obstacle(&cluster), None);
    cluster.topics[0].partitions[0].isr.pop();
    assert_eq!(obstacle(&cluster), Some(script::Obstacle::NotReady));
    cluster.topics[0].partitions.origin = Origin::Assumed;
    assert_eq!(obstacle(&cluster), Some(script::Obstacle::Assumed));
}

#[test]
fn two_sites_get_two_replicas_each() {
    let mut cluster = three_zones(vec![topic("strict", "3", &[&[1, 2, 4]])]);
    cluster.brokers.retain(|broker| broker.zone() != Some("c"));
    assert_eq!(
        Proposal::of(&cluster, |_| true).changes[0],
        [Change::LowerMinIsr(2, Place::Topic), Change::Replicas(4, Place::Topic)]
    );
}

#[test]
#[ignore = "a sweep, which `cargo xtask test tools` runs"]
fn a_plan_that_crowds_a_zone_is_not_safe() {
    let mut cluster = three_zones(vec![topic("good", "2", &[&[1, 2, 3]])]);
    let mut assess = |replicas: [i32; 3]| {
        cluster.topics[0].partitions[0].planned = Some(ids(&replicas));
        assessed(&cluster)
    };
    let safe = assess([4, 5, 6]);
    let crowded = assess([1, 4, 2]);
    assert!(!safe.fails() && safe.standing == Standing::Safe, "{}", safe.sentence);
    assert!(
        crowded.fails() && crowded.sentence.starts_with("The plan makes 1 topic less safe: good."),
        "{}",
        crowded.sentence
    );
    cluster.topics[0].partitions[0].planned = Some(ids(&[4, 5, 6]));
    for broker in cluster.brokers.iter_mut() {
        broker.rack.as_mut().expect("it has a zone").origin = faultline_inventory::Origin::Assumed;
    }
    assert!(!safe.cannot_tell() && assessed(&cluster).cannot_tell(), "the zones are not known");
}

/// One broker and one controller in each of three zones.
fn small(topics: Vec<Topic>) -> Inventory {
    let mut cluster = three_zones(topics);
    cluster.brokers.truncate(3);
    cluster
}

fn english(texts: &[Text]) -> Vec<String> {
    texts.iter().map(Text::to_string).collect()
}

fn check(rule: &str, assessment: &Assessment) -> Check {
    Rule::parse(rule).and_then(|rule| rule.check(assessment)).expect("it is a rule of this cluster")
}

fn holds(rule: &str, assessment: &Assessment) -> bool {
    let Check { broken_by, missing, .. } = check(rule, assessment);
    broken_by.is_empty() && missing.is_empty()
}

#[test]
fn the_disk_with_the_only_copy_of_the_metadata_loses_every_topic() {
    for (voters, lost_in) in [(&[1][..], &["disk-1"][..]), (&[7], &["disk-7"]), (&[1, 2, 7], &[])] {
        let mut cluster = small(vec![topic("good", "2", &[&[2, 3]])]);
        cluster.controllers.value = ids(voters).into_iter().map(Node::new).collect();
        for node in cluster.brokers.iter_mut() {
            node.rack = None;
        }
        let disks = incidents::all(&cluster).0.into_iter().filter(|it| it.kind == Kind::Disk);
        let losing =
            disks.map(|it| it.name).filter(|it| verdicts(&cluster, it) == [Verdict::Loses]);
        assert_eq!(Vec::from_iter(losing), lost_in);
    }
}

#[test]
fn nothing_is_called_safe_on_zones_that_are_unknown_or_assumed() {
    let mut cluster = small(vec![topic("good", "2", &[&[1, 2, 3]])]);
    let mut assessment = assessed(&cluster);
    let plain = check("good survives any zone", &assessment);
    assert_eq!(
        (assessment.standing, [plain.broken_by, plain.missing, plain.limits].concat()),
        (Standing::Safe, Vec::new())
    );
    for (is_broker, hint) in [(false, "Add 7=ZONE to"), (true, "--racks 1=ZONE,2=ZONE")] {
        let Inventory { brokers, controllers, .. } = &mut assessment.inventory;
        (if is_broker { brokers } else { controllers })[0].rack =
            Some(Known::assumed("a".to_owned()));
        assert_eq!(assessment.check(), Standing::PartlyChecked);
        assert!(check("good survives any zone", &assessment).missing[0].contains(hint));
        assert!(holds("good survives any broker", &assessment));
    }
    assert!(assessment.junit().is_ok_and(|junit| junit.contains("<skipped")));
    cluster.topics[0].partitions.origin = Origin::Assumed;
    cluster.topics.push(topic("__consumer_offsets", "2", &[&[2, 3]]));
    let mut assessment = assessed(&cluster);
    assessment.policy = vec![check("good survives any zone", &assessment)];
    let junit = assessment.junit().expect("it can be written");
    assert!(
        !assessment.fails() && junit.contains("stops in zone-b. While it stops, groups"),
        "{junit}"
    );
    assert!(!assessment.cannot_tell(), "three replicas on three brokers have one placement");
}

#[test]
fn a_partition_without_a_leader_stops_everywhere_and_still_has_records_to_lose() {
    let mut cluster = small(vec![topic("offline", "1", &[&[3]]), topic("no-isr", "1", &[&[3, 2]])]);
    for topic in cluster.topics.iter_mut() {
        topic.partitions[0].leader = None;
    }
    cluster.topics[1].partitions[0].isr.clear();
    assert_eq!(verdicts(&cluster, "disk-3"), [Verdict::Loses; 2]);
    assert_eq!(verdicts(&cluster, "disk-1"), [Verdict::Stops; 2]);
}

#[test]
fn a_topic_that_takes_no_writes_is_in_the_headline_and_passes_no_rule() {
    let mut cluster = small(vec![topic("short", "2", &[&[1]]), topic("offline", "1", &[&[1]])]);
    cluster.topics[1].partitions[0].leader = None;
    assert_eq!(verdicts(&cluster, "zone-b"), [Verdict::Safe, Verdict::Stops]);
    cluster.kafka.value = "3.6".to_owned();
    let assessment = assessed(&cluster);
    assert!(
        assessment
            .sentence
            .starts_with("Writes to short and offline fail even without an incident.")
    );
    let broken_by = |rule: &str| english(&check(rule, &assessment).broken_by);
    assert_eq!(
        broken_by("short survives zone-b"),
        ["short rejects writes even without an incident."]
    );
    assert_eq!(
        broken_by("offline loses nothing in any disk"),
        ["offline loses records in disk-1."]
    );
    assert!(check("offline loses nothing in disk-2", &assessment).missing[0].contains("fail even"));
    assert_eq!(broken_by("short loses nothing in disk-1"), ["short loses records in disk-1."]);
    let short =
        assessment.classes.iter().find(|class| class.topics == ["short"]).expect("it is a class");
    assert_eq!(short.lost_ms, [(Kind::Disk, None)].into(), "it has only its older records to lose");
    assert!(short.watch.is_some());
}

#[test]
fn a_group_is_named_by_where_it_stands_in_the_log() {
    let position = |(partition, committed)| Position {
        topic: "t".to_owned(),
        partition,
        committed,
        log_start: Some(100),
        log_end: Some(200),
    };
    let positions = (0..).zip([93, 100, 109, 110, 200, 201]).map(position).collect();
    let mut cluster = small(vec![topic("t", "2", &[&[1, 2, 3]])]);
    cluster.groups = Some(vec![Group { name: "g".to_owned(), has_members: Some(true), positions }]);
    let risk = |cluster: &Inventory| GroupRisk::all(cluster).expect("it has groups").remove(0);
    let found = risk(&cluster);
    assert!(found.text(&cluster).contains("so 7 offsets") && found.expires_within_ms.is_none());
    assert_eq!(
        [found.below_start, found.near_start, found.beyond_end].map(|it| it.join(" ")),
        ["t-0", "t-1 t-2", "t-5"]
    );
    cluster.topics[0].config = config(&[("cleanup.policy", "compact")]);
    assert!(risk(&cluster).near_start.is_empty());
}

#[test]
fn a_team_decides_only_for_its_topics_and_the_report_names_its_file_and_the_zone() {
    let mut cluster =
        small(["clicks", "orders"].map(|name| topic(name, "2", &[&[1, 2, 3]])).to_vec());
    let producers = Inventory { producer: config(&[("acks", "1")]), ..Inventory::default() };
    let pattern = "cl*".to_owned();
    let file = "web.properties".to_owned();
    cluster.teams.push(Team { pattern, file, topics: ["clicks".to_owned()].into(), producers });
    cluster.producer.origin = Origin::Assumed;
    let assessment = assessed(&cluster);
    let results =
        Vec::from_iter(assessment.topics.iter().map(|it| (it.acks, it.incidents["zone-a"])));
    assert_eq!(results, [("1", Verdict::Loses), ("all", Verdict::Safe)]);
    let text = assessment.markdown(&View::default());
    for said in [
        "web.properties is for cl\\*: 1 topic, acks=1 (given).",
        "### clicks: 3 replicas, min.insync.replicas=2, acks=1 (web.properties)",
        "Fix, tried: Set acks=all in web.properties. It then survives any single zone.",
    ] {
        assert!(text.contains(said), "{text}");
    }
    assert_eq!(&*assessment.classes[0].clause(Kind::Zone, Verdict::Loses), "zone a loses power");
    let missing = ["clicks survives zone-b", "orders survives zone-b"]
        .map(|rule| check(rule, &assessment).missing.len());
    assert_eq!(missing, [0, 1], "only the acks of orders is assumed");
}

#[test]
fn the_headline_leads_with_the_most_losses_and_counts_a_topic_that_also_stops() {
    let placed = [
        ("fast", &[1, 2, 3][..]),
        ("one", &[1]),
        ("other", &[2]),
        ("good", &[1, 2, 3]),
        ("fine", &[1, 2, 3]),
    ];
    let mut cluster = small(placed.map(|(name, replicas)| topic(name, "2", &[replicas])).to_vec());
    let producer = config(&[("acks", "1")]);
    let acks_place = Some("app.yml (line 9)".to_owned());
    let producers = Inventory { producer, acks_place, ..Inventory::default() };
    cluster.teams.push(Team { topics: ["fast".to_owned()].into(), producers, ..Team::default() });
    let assessment = assessed(&cluster);
    assert_eq!(
        &*assessment.sentence,
        "One broker's failure can lose records in 3 topics and stop 2 topics. Losing zone a can \
         lose records in 2 topics and stop 1 topic. A rolling restart can lose records in 1 topic \
         and stop 2 topics. Of the 5 topics, 2 survive any single zone."
    );
    let page = assessment.page(&View::default(), &Default::default()).expect("it renders");
    for said in
        ["2 topics (good and fine)", "no change is proposed", "Set acks=all in app.yml (line 9)"]
    {
        assert!(page.contains(said), "{said}");
    }
}

#[test]
fn a_label_of_the_chart_wraps_and_the_headline_names_a_zone_with_most_controllers() {
    let mut cluster = small(vec![topic("good", "2", &[&[1, 2, 3]])]);
    cluster.controllers[1].rack = Some(Known::read("a".to_owned()));
    let mut assessment = assessed(&cluster);
    assert!(
        assessment.sentence.contains("Zone a has 2 of the 3 controllers"),
        "{}",
        assessment.sentence
    );
    let changes = assessment.classes[0].fix.as_ref().map(|fix| super::words::joined(&fix.changes));
    assert_eq!(changes.as_deref(), Some("Move 1 of the controllers out of zone a."));
    assessment.classes[0].settings =
        Text::verbatim("3 replicas, min ISR 2, unclean, badly spread, degraded, acks=0");
    assert!(assessment.picture().svg().contains("acks=0"));
}

#[test]
fn brokers_without_racks_get_advice_and_no_pass_on_an_assumed_placement() {
    let cluster =
        Inventory { lacks_racks: true, ..three_zones(vec![topic("good", "2", &[&[1, 2, 3]])]) };
    let mut assessment = assessed(&cluster);
    assert!(
        assessment.sentence.starts_with("The topic good survives any single zone. Set broker.rack")
    );
    let given = check("good survives any zone", &assessment);
    assert!(given.broken_by.is_empty() && given.limits[0].contains("broker.rack"));
    assessment.inventory.topics[0].partitions.origin = Origin::Assumed;
    assert!(check("good survives any zone", &assessment).missing[0].contains("broker.rack"));
}

#[test]
fn the_script_leaves_a_managed_topic_to_its_resource() {
    let mut cluster = small(["managed", "plain"].map(|name| topic(name, "1", &[&[1]])).to_vec());
    cluster.topics[0].resource = Some("its-name".to_owned());
    for has_cruise_control in [true, false] {
        cluster.platform = Platform::Strimzi { has_cruise_control };
        let plan = script::files(&cluster, &Proposal::of(&cluster, |_| true), &[0, 1]).remove(1).1;
        assert_eq!(plan.contains("managed"), !has_cruise_control);
    }
    let script = script::files(&cluster, &Proposal::of(&cluster, |_| true), &[0, 1]).remove(0).1;
    let steps = Vec::from_iter(
        script.lines().filter(|line| line.starts_with("edit ") || line.starts_with("alter ")),
    );
    let edits =
        ["edit its-name spec.replicas=3", "edit its-name spec.config.min.insync.replicas=2"];
    assert_eq!(steps, [edits[0], edits[1], "alter plain min.insync.replicas=2"]);
}

#[test]
fn a_scenario_to_watch_has_the_real_replicas_and_hits_them() {
    let cluster = three_zones(vec![topic("odd", "1", &[&[5, 3]])]);
    for kind in [Kind::Restart, Kind::TwoBrokers, Kind::LastReplica] {
        let mut cluster = cluster.clone();
        cluster.producer = config(&[("acks", if kind == Kind::Restart { "1" } else { "all" })]);
        let incidents =
            Vec::from_iter(incidents::all(&cluster).0.into_iter().filter(|it| it.kind == kind));
        let cells =
            Bench::new(IN_TURN, 1).cells(&cluster, &incidents).expect("it can be simulated");
        let (_, text) = watch(&Survey { cluster, incidents, cells }, 0).expect("it shows the loss");
        let hit =
            BTreeSet::from_iter(text.lines().filter_map(|line| line.strip_prefix("target = ")));
        assert!(
            text.contains("replicas = [[5, 3]]")
                && hit == ["\"broker(3)\"", "\"broker(5)\""].into(),
            "{text}"
        );
    }
}

#[test]
fn a_rule_cannot_be_checked_on_a_drifted_topic_or_with_the_acks_of_an_old_producer() {
    let cluster =
        three_zones(["good", "other"].map(|name| topic(name, "2", &[&[1, 2, 3]])).to_vec());
    let mut assessment = assessed(&cluster);
    assessment.inventory.topics[1].has_drifted = true;
    assert!(holds("good survives any zone", &assessment));
    assert!(
        check("other survives any zone", &assessment).missing[0]
            .contains("differs from the KafkaTopic of other")
    );
    assessment.inventory.may_have_old_acks = true;
    assessment.inventory.producer.origin = Origin::Assumed;
    assert!(check("good survives any zone", &assessment).missing[0].contains("before 3.0"));
    assessment.gaps = doubts::gaps(&assessment.inventory, &Question::whole(&assessment.incidents));
    assert_eq!(assessment.check(), Standing::PartlyChecked);
}
