//! A property test that fails on purpose: with acks=1, some faults lose an acknowledged order.
//!
//! `cargo run --release --example schedules` prints the shrunk failure as a scenario file. In your
//! own tests, put `#[test]` before the function.

use faultline_sim::{Profile, Scenario, schedules};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn shop() -> Scenario {
    Scenario::load("scenarios/acks/shop.toml").unwrap().variant("acks=1").unwrap()
}

proptest! {
    #![proptest_config(fixed_seed())]
    fn no_order_is_lost(scenario in schedules(&shop(), Profile::Replication)) {
        prop_assert_eq!(scenario.run().lost(), 0);
    }
}

/// The README shows the result, so every search must be the same. Cargo sets this seed too, in
/// `.cargo/config.toml`.
fn fixed_seed() -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(20261122),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

pub fn main() {
    no_order_is_lost();
}
