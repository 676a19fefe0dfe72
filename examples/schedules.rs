//! A property test: whatever breaks, no acknowledged order is lost. With acks=1 this is not true, and proptest shrinks the
//! schedule that shows it to a single fault.
//!
//! `cargo test --release --example schedules`

use faultline_fuzz::check;
use faultline_scenario as scenario;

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

fn main() {
    let shop = scenario::parse("shop", "shop.toml", SHOP).expect("it is a scenario");
    println!("without faults: {:?}", check(&shop));
}

#[cfg(test)]
mod tests {
    use faultline_fuzz::Profile;
    use faultline_fuzz::generate::schedules;
    use proptest::test_runner::{Config, TestCaseError, TestError, TestRunner};

    use super::*;

    #[test]
    fn one_fault_loses_orders() {
        let shop = scenario::parse("shop", "shop.toml", SHOP).expect("it is a scenario");
        assert_eq!(check(&shop), Ok(()));
        let schedules = schedules(&shop, Profile::Storage);
        let mut runner = TestRunner::new(Config { failure_persistence: None, ..Config::default() });
        let result = runner.run(&schedules, |scenario| check(&scenario).map_err(TestCaseError::fail));
        let Err(TestError::Fail(_, smallest)) = result else { panic!("nothing was lost: {result:?}") };
        assert_eq!(smallest.variants[0].faults.len(), 1, "{}", scenario::render(&smallest, &[]));
    }
}
