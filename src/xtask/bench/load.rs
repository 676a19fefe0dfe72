//! Measures the time and the memory that `faultline run benches/load.toml` needs for each record.

use faultline_run_report::CheckedRun;
use faultline_run_report::files::{Keep, Kept};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::parse;

use super::{Ledger, Row, usage};
use crate::stopwatch;

const TENTH: &str = "load, 200,000 records";
const FULL: &str = "load, 2,000,000 records";
const MEMORY: &str = "load, memory";

/// Measures the load at two rates. The two times are equal if the cost is linear. The peak of
/// memory is that of the process, so these rows come first.
pub fn measure(ledger: &mut Ledger) {
    ledger.measure(&[TENTH], || vec![timed(TENTH, 5_000)]);
    ledger.measure(&[FULL, MEMORY], || vec![timed(FULL, 50_000), memory(50_000)]);
}

const SECONDS: u64 = 40;

fn timed(name: &'static str, rate: u64) -> Row {
    let records = rate * SECONDS;
    let text = include_str!("../../../benches/load.toml")
        .replace("records = 2000000\nrate = 50000", &format!("records = {records}\nrate = {rate}"));
    let scenario = parse("bench", "", &text).expect("the benchmark's scenario is valid");

    let clock = stopwatch();
    let outcome = run_one(&scenario, 0, 1, RunOptions::for_diagram());
    faultline_allocator::release_memory(outcome.events);
    let simulated = clock.elapsed().as_secs_f64();
    let report = CheckedRun::of(&scenario, 0, &outcome);
    Kept::of(&report, &outcome, Keep::default()).expect("nothing is written");
    let all = clock.elapsed().as_secs_f64();

    assert_eq!(
        report.metrics.counts.acked, records,
        "the benchmark's records must be acknowledged"
    );
    let detail = format!(
        "{records} records: {simulated:.1} s to simulate, {:.1} s to report",
        all - simulated
    );
    Row { name, value: all * 1e6 / records as f64, unit: "us / record", detail }
}

fn memory(rate: u64) -> Row {
    let bytes = usage::own_peak_bytes();
    let detail =
        format!("{:.2} GB at the peak, with three simulated copies of each record", bytes / 1e9);
    Row { name: MEMORY, value: bytes / (rate * SECONDS) as f64, unit: "bytes / record", detail }
}
