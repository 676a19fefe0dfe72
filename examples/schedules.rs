//! A property that fails on purpose: with acks=1, some faults lose an acknowledged order.
//!
//! `cargo run --release --example schedules` prints the shrunk failure as a scenario file. It is
//! the same each time, because `.cargo/config.toml` sets proptest's seed.

use faultline_sim::{Acks, Builder, Expect, Metric, Producer, Profile, Tolerate, Topic, schedules};
use proptest::prelude::*;

pub fn main() {
    let shop = Builder::new()
        .topic(Topic::new("orders").config("min.insync.replicas", 2).config("flush.messages", 1))
        .producer(Producer::new("orders").rate(20).acks(Acks::One))
        .tolerate(Tolerate::machines(1))
        .expect(Expect::none(Metric::Lost));
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    proptest!(config, |(scenario in schedules(&shop.build().unwrap(), Profile::Replication))| {
        scenario.run().check().map_err(TestCaseError::fail)?;
    });
}
