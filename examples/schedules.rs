//! A property test: whatever breaks, no acknowledged order is lost. With acks=1 this is not true, and proptest shrinks
//! the schedule that shows it to a single fault.
//!
//! `cargo run --release --example schedules` prints that schedule as a scenario file.

use faultline_sim::{Profile, Scenario, schedules};
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};

const SHOP: &str = r#"# No acknowledged order is lost.
duration = "12s"

[[topic]]
name = "orders"
replication-factor = 3

[[workload]]
kind = "produce"
topic = "orders"
records = 500
rate = 50
acks = "1"

[expect]
"*" = { lost-write = 0 }
"#;

/// Searches for faults that lose an order. The same `seed` gives the same search.
fn smallest_failure(seed: u64) -> Scenario {
    let shop = Scenario::parse(SHOP).expect("it is a scenario");
    let config = Config { rng_seed: RngSeed::Fixed(seed), failure_persistence: None, ..Config::default() };
    let holds = |scenario: Scenario| scenario.run().check().map_err(TestCaseError::fail);
    match TestRunner::new(config).run(&schedules(&shop, Profile::Storage), holds) {
        Err(TestError::Fail(_, smallest)) => smallest,
        result => panic!("nothing was lost: {result:?}"),
    }
}

fn main() {
    let seed = std::env::args().nth(1).map_or(1, |seed| seed.parse().expect("the argument is a seed"));
    print!("{}", smallest_failure(seed));
}

#[test]
fn one_fault_loses_orders() {
    assert_eq!(Scenario::parse(SHOP).unwrap().run().check(), Ok(()));
    let smallest = smallest_failure(1);
    assert_eq!(smallest.fault_count(), 1, "{smallest}");
    let saved = Scenario::parse(&smallest.to_string()).unwrap();
    assert!(saved.run().lost() > 0, "{saved}");
}
