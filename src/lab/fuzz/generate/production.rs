//! Draws the cluster that people really run: three zones, three controllers and Kafka's default
//! timeouts. Its faults are an operator's everyday events, which may overlap.

use faultline_scenario::{Scenario, parse};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::dice::{Dice, Table};
use crate::reparsed;

const ZONES: [&str; 3] = ["a", "b", "c"];

/// The load lasts this long. That is more than a session of a member and a request's timeout.
const DURATION_S: u64 = 90;

/// A strategy for such scenarios.
pub fn scenarios() -> BoxedStrategy<Scenario> {
    let draw = |(), rng| scenario(&mut Dice(TestRunner::new_with_rng(Config::default(), rng)));
    Just(()).prop_perturb(draw).boxed()
}

fn scenario(dice: &mut Dice) -> Scenario {
    let mut text = format!("# A production cluster.\nduration = \"{DURATION_S}s\"\n");
    text += &cluster(dice).text("[cluster]");

    let mut topic = Table::default();
    topic.set("name", "orders").set("partitions", dice.pick(&[6, 12])).set("replication-factor", 3);
    text += &topic.text("[[topic]]");

    let has_transactions = dice.chance(20);
    text += &producers(dice, has_transactions).text("[[workload]]");
    text += &members(dice, has_transactions).text("[[workload]]");
    for _ in 0..dice.draw(1..=3) {
        text += &fault(dice).text("[[fault]]");
    }

    let written = parse("production", "", &text).expect("every drawn table is valid");
    reparsed(&written).expect("a scenario can be written again")
}

fn cluster(dice: &mut Dice) -> Table {
    let mut cluster = Table::default();
    cluster.set("brokers", dice.pick(&[6, 6, 3])).set("controllers", 3).set("racks", ZONES);
    if dice.chance(15) {
        cluster.set("combined", true);
    } else {
        cluster.set("controller-racks", ZONES);
    }

    // Fifty partitions in each internal topic would cost more than all the rest of a run.
    cluster.config("offsets.topic.num.partitions", 3);
    cluster.config("transaction.state.log.num.partitions", 3);
    cluster.config("min.insync.replicas", dice.pick(&[2, 2, 2, 1]));
    cluster
}

fn producers(dice: &mut Dice, has_transactions: bool) -> Table {
    let mut producers = Table::default();
    producers.set("kind", "produce").set("topic", "orders").set("rate", dice.draw(2..=6));
    if dice.chance(60) {
        producers.set("keys", 50);
    }

    if has_transactions {
        producers.set("acks", "all").config("transactional.id", "checkout");
    } else {
        producers.set("acks", dice.pick(&["all", "all", "all", "1", "0"]));
        producers.set("clients", dice.draw(2..=3));
    }
    producers
}

fn members(dice: &mut Dice, has_transactions: bool) -> Table {
    let mut members = Table::default();
    members.set("kind", "consume").set("topic", "orders").set("group", "billing");
    members.set("clients", dice.draw(2..=3)).time("processing", dice.pick(&[1, 20, 200]));
    members.config("auto.offset.reset", "earliest");
    if has_transactions {
        members.config("isolation.level", "read_committed");
    }
    if dice.chance(50) {
        members.set("commit", "after");
    }
    if dice.chance(25) {
        members.set("static", true);
    }

    match dice.draw(0..3) {
        0 => members.config("group.protocol", "consumer"),
        1 => members.config(
            "partition.assignment.strategy",
            "org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
        ),
        _ => &mut members,
    };
    members
}

fn fault(dice: &mut Dice) -> Table {
    let zone = format!("rack({})", dice.pick(&ZONES));
    let disk = format!("disk({})", dice.draw(1..=3));
    let server = dice.pick(&["leader(orders-0)", "coordinator(billing)", "controller"]).to_owned();
    let member = format!("client(consumer-{})", dice.draw(1..=2));
    let rolled = dice.pick(&["brokers", "brokers", "controllers", "group(billing)"]).to_owned();

    let (action, target) = match dice.draw(0..10) {
        0..=2 => (dice.pick(&["crash", "power-loss", "isolate"]), zone),
        3..=5 => ("rolling-restart", rolled),
        6 | 7 => (dice.pick(&["crash", "power-loss", "pause", "controlled-shutdown"]), server),
        8 => (dice.pick(&["disk-replace", "write-slow"]), disk),
        _ => (dice.pick(&["crash", "restart", "controlled-shutdown"]), member),
    };

    let mut fault = Table::default();
    fault.time("at", dice.draw(2_000_u64..30_000)).set("do", action).set("target", target);
    match action {
        "restart" => {}
        "rolling-restart" => {
            fault.time("down", dice.draw(500_u64..4_000));
            if dice.chance(30) {
                fault.time("interval", dice.draw(1_000_u64..8_000));
            }
        }
        _ => {
            fault.time("for", dice.draw(1_000_u64..55_000));
        }
    }
    if action == "write-slow" {
        fault.time("by", dice.draw(20_u64..2_000));
    }
    fault
}
