//! Holds the bounds of the catalogue to those of Kafka's `ConfigDef`s, which
//! `tests/suites/kafka/compare/Bounds.java` prints into `bounds.tsv`.

use std::collections::BTreeMap;

use super::kind::DURATION_MAX_MS;
use super::{Kind, Scope, modelled};

/// The model allows segments below 1 MiB, as Kafka did before 4.0, so that a short run has several.
const LOWER_THAN_KAFKA: [&str; 2] = ["log.segment.bytes", "segment.bytes"];

/// A request is at most as long as a response, and the protocol has 16 bits for a factor.
const NARROWER_THAN_KAFKA: [&str; 2] = ["socket.request.max.bytes", "default.replication.factor"];

#[test]
fn every_number_has_the_bounds_of_kafka() {
    let mut of_kafka = BTreeMap::new();
    for line in include_str!("../bounds.tsv").lines() {
        let [scope, name, least, most] = Vec::from_iter(line.split('\t'))[..] else { panic!() };
        let bounds = [least, most].map(|bound| bound.parse::<i64>().unwrap());
        of_kafka.insert((scope.to_owned(), name), bounds);
    }

    let mut compared = 0;
    for scope in Scope::ALL {
        for key in modelled(scope) {
            let Some(&[least, most]) = of_kafka.get(&(scope.to_string(), key.name)) else {
                continue;
            };
            let (min, max, most) = match key.kind {
                Kind::Int { min, max } => (min, max, most),
                Kind::Millis { min, max } => (min, max, most.min(DURATION_MAX_MS)),
                Kind::Seconds { min } => (min, i64::MAX, most),
                other => panic!("{} is a number, and not {other:?}", key.name),
            };
            compared += 1;

            assert_eq!(min < least, LOWER_THAN_KAFKA.contains(&key.name), "{}", key.name);
            assert_eq!(max < most, NARROWER_THAN_KAFKA.contains(&key.name), "{}", key.name);
            assert!(max <= most, "{}", key.name);
        }
    }
    assert!(compared > 150, "{compared}");
}
