//! Strategies that draw the parts of a [`Builder`](crate::Builder).
//!
//! They consist of proptest's own strategies, so they work with all its combinators, and a value
//! never shrinks out of the range that the user gave. Each list of choices begins with the
//! simplest.

use std::ops::RangeInclusive;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::{Acks, Cluster, Commit, Consumer, Fault, Load, Producer, Target};

/// A Kafka property, and the values that are drawn in place of its default.
struct Choice {
    key: &'static str,
    values: &'static [u32],
}

// These settings change the timing of a run, and none of Kafka's guarantees.
const BROKER_CHOICES: &[Choice] = &[
    Choice { key: "broker.heartbeat.interval.ms", values: &[1_000, 250] },
    Choice { key: "broker.session.timeout.ms", values: &[6_000, 4_500] },
    Choice { key: "replica.lag.time.max.ms", values: &[10_000, 2_000] },
    Choice { key: "replica.fetch.wait.max.ms", values: &[100, 1_000] },
];
const PRODUCER_CHOICES: &[Choice] = &[
    Choice { key: "linger.ms", values: &[0, 100] },
    Choice { key: "batch.size", values: &[1_000, 200] },
    Choice { key: "request.timeout.ms", values: &[5_000, 1_000] },
];
const CONSUMER_CHOICES: &[Choice] = &[
    Choice { key: "max.poll.records", values: &[10, 1] },
    Choice { key: "session.timeout.ms", values: &[10_000, 6_000] },
];

/// Draws one fault of one of the `targets`: a pause, a clean stop, a crash, an isolation or a power
/// loss. It begins within `time`, and lasts at most that long. A client only pauses, crashes or is
/// isolated.
///
/// It shrinks towards an early, short pause of the first target.
///
/// # Panics
/// If there is no target.
pub fn faults(targets: &[Target<'_>], time: Duration) -> BoxedStrategy<Fault> {
    assert!(!targets.is_empty(), "a fault needs a target");
    let by_target: Vec<_> = targets.iter().copied().map(faults_of).collect();

    let time_ms = (time.as_millis() as u64).max(1);
    let drawn = (0..by_target[0].len(), select(by_target), 0..time_ms, 1..=time_ms);
    let faults = drawn.prop_map(|(action, of_target, start_ms, length_ms)| {
        let mut fault = of_target[action].clone();
        fault.is_drawn = true;
        fault.at(Duration::from_millis(start_ms)).lasting(Duration::from_millis(length_ms))
    });
    faults.boxed()
}

/// Draws a cluster with so many `brokers`, one or three controllers, and various timeouts.
///
/// It shrinks towards the fewest brokers, one controller and Kafka's defaults.
pub fn clusters(brokers: RangeInclusive<u32>) -> BoxedStrategy<Cluster> {
    let plain = (brokers, select(&[1, 3][..])).prop_map(|(brokers, controllers)| {
        let cluster = Cluster::new(brokers).controllers(controllers);
        if brokers >= 3 {
            return cluster;
        }
        // With the default of three replicas, no group would get a coordinator.
        cluster.config("offsets.topic.replication.factor", brokers)
    });
    configured(plain.boxed(), BROKER_CHOICES, Cluster::config)
}

/// Draws the clients of a topic: one to three producers with these `acks`, and up to two members
/// of the group `app`. Each producer sends up to 200 records. No member commits a record before it
/// has processed it.
///
/// It shrinks towards one producer with one record and Kafka's defaults.
pub fn loads(topic: &str, acks: Acks) -> BoxedStrategy<Load> {
    let drawn = (vec(consumers(topic), 0..=2), vec(producers(topic, acks), 1..=3));
    drawn.prop_map(|(consumers, producers)| Load { producers, consumers }).boxed()
}

fn faults_of(target: Target<'_>) -> [Fault; 5] {
    let actions = if matches!(target, Target::Client(_) | Target::Group(_)) {
        // A crash is the only way to stop a client.
        [Fault::pause, Fault::crash, Fault::crash, Fault::isolate, Fault::crash]
    } else {
        [Fault::pause, Fault::controlled_shutdown, Fault::crash, Fault::isolate, Fault::power_loss]
    };
    actions.map(|action| action(target))
}

fn producers(topic: &str, acks: Acks) -> BoxedStrategy<Producer> {
    let producer = Producer::new(topic).acks(acks);
    let with_or_without_keys = select(vec![producer.clone(), producer.keys(10)]);
    let plain = (with_or_without_keys, 1..=200_u64, select(&[10, 20, 50][..]))
        .prop_map(|(producer, records, rate)| producer.records(records).rate(rate));
    configured(plain.boxed(), PRODUCER_CHOICES, Producer::config)
}

fn consumers(topic: &str) -> BoxedStrategy<Consumer> {
    let consumer = Consumer::new(topic);
    let drawn = (select(&[Commit::Automatic, Commit::After][..]), select(&[0, 5, 20][..]));
    let plain = drawn.prop_map(move |(commit, processing_ms)| {
        consumer.clone().commit(commit).processing(Duration::from_millis(processing_ms))
    });
    configured(plain.boxed(), CONSUMER_CHOICES, Consumer::config)
}

/// Gives each drawn part some of the `choices`.
fn configured<Part: std::fmt::Debug + 'static>(
    mut parts: BoxedStrategy<Part>,
    choices: &[Choice],
    set: fn(Part, &str, u32) -> Part,
) -> BoxedStrategy<Part> {
    for &Choice { key, values } in choices {
        let apply = move |(part, value)| match value {
            Some(value) => set(part, key, value),
            None => part,
        };
        parts = (parts, prop::option::of(select(values))).prop_map(apply).boxed();
    }
    parts
}
