//! The library's strategies, as a user of proptest meets them when a property fails.

use std::fmt::Debug;
use std::time::Duration;

use faultline_sim::{
    Acks, Builder, Cluster, Consumer, Fault, FaultKind, Metric, Producer, Profile, Scenario,
    Target, Tolerate, Topic, clusters, faults, loads, saved, scenarios, schedules, schedules_for,
};
use faultline_testkit::{sample, sample_size};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestError, TestRunner};

const TIME: Duration = Duration::from_secs(2);

fn config(seed: u64) -> ProptestConfig {
    ProptestConfig {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(seed),
        ..ProptestConfig::default()
    }
}

/// The input that proptest reports for a property that `fails` for some values.
fn smallest<T: Debug>(
    config: ProptestConfig,
    values: BoxedStrategy<T>,
    fails: fn(&T) -> bool,
) -> T {
    let result = TestRunner::new(config).run(&values, |value| {
        prop_assert!(!fails(&value));
        Ok(())
    });
    let Err(TestError::Fail(_, smallest)) = result else { panic!("{result:?}") };
    assert!(fails(&smallest), "{smallest:?}");
    smallest
}

/// Reads the file that proptest's message names.
fn from_its_file(failure: &Scenario) -> Scenario {
    let message = TestError::Fail("it fails".into(), failure).to_string();
    let (_, file) = message.split_once("# Reproduce: faultline run ").expect(&message);
    Scenario::load(file.trim()).unwrap()
}

fn orders(cluster: Cluster) -> Builder {
    let replicas = cluster.broker_count().min(3);
    Builder::new(TIME).cluster(cluster).topic(Topic::new("orders").replicas(replicas))
}

fn shop(cluster: Cluster) -> Builder {
    orders(cluster).producer(Producer::new("orders").records(17).acks(Acks::Leader))
}

#[test]
fn a_property_that_always_fails_ends_with_15_lines_even_with_few_cases() {
    let profiles = [
        Profile::All,
        Profile::Calm,
        Profile::Transactions,
        Profile::Share,
        Profile::Groups,
        Profile::Storage,
        Profile::Replication,
    ];
    for (seed, profile) in sample(2, 0..36).into_iter().zip(profiles.into_iter().cycle()) {
        // By default, proptest allows 16 steps of shrinking for four cases.
        let config = ProptestConfig { cases: 4, ..config(seed) };
        let text = smallest(config, scenarios(profile), |_| true).to_string();
        assert!(text.lines().count() <= 15, "seed {seed}:\n{text}");
    }
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_group_that_the_failure_needs_keeps_its_coordinator() {
    let has_group = |scenario: &Scenario| scenario.to_string().contains("\ngroup = ");
    let failure = smallest(config(1), scenarios(Profile::Groups), has_group);
    assert!(failure.to_string().lines().count() <= 25, "{failure}");

    let text = failure.to_string();
    let topic = text.lines().find(|line| line.starts_with("topic = ")).unwrap();
    let producer = format!(
        "[[workload]]\nkind = 'produce'\n{topic}\nrecords = 5\nacks = 'all'\nstart = '10s'"
    );
    let run = Scenario::parse(&(text.clone() + &producer)).unwrap().run();
    assert_eq!(run.metric(Metric::Unprocessed), Some(0), "{text}{run}");
}

#[test]
fn a_users_cluster_load_and_seed_stay_while_a_schedule_shrinks() {
    let cluster = Cluster::new(4).racks(&["a", "b"]).config("replica.lag.time.max.ms", 5_000);
    let own = shop(cluster).tolerate(Tolerate::racks(1)).build().unwrap().with_seed(7);
    let failure = smallest(config(1), schedules(&own, Profile::All), |_| true);
    assert_eq!(failure.to_string(), own.to_string());
}

#[test]
fn a_drawn_setup_shrinks_within_its_strategy_and_its_faults_within_the_tolerated_kinds() {
    let tolerant = |builder: Builder| {
        builder.tolerate(Tolerate::machines(1).kinds(&[FaultKind::PowerLoss])).build().unwrap()
    };
    let setups = (clusters(3..=3), loads("orders", Acks::All))
        .prop_map(move |(cluster, load)| tolerant(orders(cluster).load(load)));
    let drawn = schedules_for(setups, Profile::Storage);
    let failure = smallest(config(1), drawn, |scenario| scenario.fault_count() > 0);

    let text = failure.to_string();
    assert_eq!(failure.fault_count(), 1, "{text}");
    for line in ["brokers = 3", "records = 1", r#"do = "power-loss""#] {
        assert_eq!(text.lines().filter(|other| *other == line).count(), 1, "{line} in\n{text}");
    }
    assert!(!text.contains("config") && !text.contains("consume"), "{text}");
}

#[test]
fn each_part_shrinks_to_the_simplest_value_that_fails() {
    let targets = [Target::Broker(2), Target::Brokers];
    for seed in 0..20 {
        let drawn = (clusters(3..=9), faults(&targets, TIME)).boxed();
        let (cluster, fault) = smallest(config(seed), drawn, |(it, _)| it.broker_count() > 4);
        assert_eq!(format!("{cluster:?}"), "Cluster(brokers = 5, controllers = 1)");
        assert_eq!(
            format!("{fault:?}"),
            r#"Fault(do = "pause", target = "broker(2)", at = "0s", for = "1ms")"#
        );
    }
}

#[test]
fn schedules_draw_the_incidents_and_find_a_leader_that_acknowledges_alone() {
    let tolerate = Tolerate::machines(1).kinds(&[FaultKind::PartialCut, FaultKind::LostDisk]);
    let own = Builder::new(40 * TIME)
        .topic(Topic::new("orders").config("min.insync.replicas", 1))
        .producer(Producer::new("orders").records(160).per_second(2).acks(Acks::All))
        .tolerate(tolerate);

    // Only an incident waits until a record is sent.
    let is_incident =
        |scenario: &Scenario| scenario.to_string().contains("when = \"sent(orders-0)");
    let drawn = schedules(&own.build().unwrap(), Profile::All).prop_filter("random", is_incident);
    let config = ProptestConfig { max_shrink_iters: 0, ..config(1) };
    let failure = smallest(config, drawn.boxed(), |scenario| scenario.run().lost() > 0);
    assert_eq!(failure.fault_kinds(), [FaultKind::PartialCut, FaultKind::LostDisk]);
}

#[test]
fn a_fault_of_a_rack_a_controller_or_a_coordinator_can_be_inspected_and_takes_effect() {
    let zones = ["a", "b", "c"];
    for target in [Target::Rack("b"), Target::Controller, Target::Coordinator("billing")] {
        let fault = Fault::crash(target).at(TIME / 4).lasting(TIME / 2);
        assert!(fault.aims_at(target) && !fault.aims_at(Target::Brokers));
        assert_eq!((fault.action(), fault.length()), ("crash", Some(TIME / 2)));
        assert_eq!(fault.start(), TIME / 4..=TIME / 4);

        let builder = shop(Cluster::new(3).racks(&zones).controller_racks(&zones));
        let builder = builder.consumer(Consumer::new("orders").group("billing")).fault(fault);
        builder.build().unwrap().run().check().unwrap();
    }
}

#[test]
fn the_typed_history_agrees_with_the_metrics() {
    let run = orders(Cluster::new(3))
        .producer(Producer::new("orders").records(30).per_second(20).keys(3).acks(Acks::Leader))
        .consumer(Consumer::new("orders"))
        .fault(Fault::isolate(Target::Followers("orders", 0)).at(TIME / 4).lasting(TIME / 2))
        .fault(Fault::power_loss(Target::Leader("orders", 0)).at(TIME / 2))
        .build()
        .unwrap()
        .run();
    let history = run.history();

    let is_kept = |value| history.log.iter().any(|record| record.value == value);
    let lost = history.sent.iter().filter(|sent| sent.is_acked && !is_kept(sent.value));
    assert!(run.lost() > 0);
    assert_eq!(lost.count() as u64, run.lost());
    assert_eq!(Some(history.sent.len() as u64), run.metric(Metric::Sent));
    assert!(history.received.iter().all(|it| it.client == "consumer-1" && it.key.is_some()));
}

#[test]
fn any_parts_make_a_scenario_that_passes() {
    let targets = [
        Target::Leader("orders", 0),
        Target::Followers("orders", 0),
        Target::Brokers,
        Target::Client("producer-1"),
    ];
    let parts = (clusters(2..=5), loads("orders", Acks::All), vec(faults(&targets, TIME), 0..4));
    proptest!(ProptestConfig { cases: sample_size(8, 100), ..config(1) }, |(parts in parts)| {
        let (cluster, load, faults) = parts;
        let builder = orders(cluster).load(load).faults(faults).tolerate(Tolerate::machines(1));
        builder.build()?.run().check().map_err(TestCaseError::fail)?;
    });
}

#[test]
fn the_message_names_a_file_that_replays_the_failure() {
    let drawn = vec(faults(&[Target::Brokers], TIME), 0..4)
        .prop_map(|faults| shop(Cluster::new(1)).faults(faults).build().unwrap());
    let failure = smallest(config(1), saved(drawn), |scenario| scenario.run().lost() > 0);
    assert_eq!(failure.fault_count(), 1);
    assert_eq!(from_its_file(&failure).run().digest(), failure.run().digest());
    assert!(!format!("{:?}", failure.with_seed(2)).contains("Reproduce"));
}

#[test]
fn the_last_failure_is_saved_when_proptest_runs_out_of_steps() {
    let own = shop(Cluster::new(3)).build().unwrap();
    for max_shrink_iters in 1..=3 {
        let config = ProptestConfig { max_shrink_iters, ..config(1) };
        let drawn = schedules(&own, Profile::Replication);
        let failure = smallest(config, drawn, |scenario| scenario.fault_count() > 2);
        assert_eq!(from_its_file(&failure).to_string(), failure.to_string());
    }
}

/// Only the user's property knows what has failed, so a title can claim nothing about the run.
#[test]
fn the_title_of_a_saved_failure_names_only_its_origin() {
    let built = clusters(1..=5).prop_map(|cluster| shop(cluster).build().unwrap()).boxed();
    let origins = [
        (saved(built.clone()), "# A Rust program built this scenario."),
        (schedules_for(built, Profile::Storage), "# A Rust program built this scenario."),
        (scenarios(Profile::Storage), "# Generated by the fuzzer, profile storage."),
    ];

    for (seed, (drawn, title)) in sample(3, 0..30).into_iter().zip(origins.into_iter().cycle()) {
        let text = from_its_file(&smallest(config(seed), drawn, |_| true)).to_string();
        assert_eq!(text.lines().next(), Some(title), "seed {seed}");
    }
}
