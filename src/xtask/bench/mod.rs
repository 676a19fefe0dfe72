//! `cargo xtask bench`: measures the figures of docs/performance.md.

mod checkers;
mod load;
mod log;
mod simulation;

use std::sync::atomic::AtomicBool;

use clap::Args;
use faultline_fuzz::Profile;
use faultline_fuzz::campaign::{self, Campaign, Part};
use serde::Serialize;

/// Measure how fast the simulation, the log, the checkers and the fuzzer are on this machine.
///
/// This takes about a minute. The figures are wall time on one core, so nothing else should run.
#[derive(Args, Debug)]
pub struct BenchArgs {
    /// Only rows whose names contain one of these: `load`, `records/s`, `log:`, `checkers`, `fuzz`.
    #[arg(value_name = "NAME")]
    only: Vec<String>,
    /// What to print on stdout.
    #[arg(long, value_parser = ["human", "json"], default_value = "human")]
    format: String,
}

/// One measured figure.
#[derive(Clone, Debug, Serialize)]
struct Row {
    name: &'static str,
    value: f64,
    unit: &'static str,
    /// The workload, so that a reader can judge the figure.
    detail: String,
}

/// Collects the rows that the user asked for.
struct Ledger {
    rows: Vec<Row>,
    /// Parts of the names of the wanted rows. All rows are wanted if this is empty.
    only: Vec<String>,
}

impl Ledger {
    /// Calls `work`, which measures the rows with these names, if one of them is wanted.
    fn measure(&mut self, names: &[&'static str], work: impl FnOnce() -> Vec<Row>) {
        let is_wanted = |name: &str| self.only.is_empty() || self.only.iter().any(|part| name.contains(part.as_str()));
        if names.iter().any(|name| is_wanted(name)) {
            eprintln!("measuring {}", names[0]);
            self.rows.extend(work().into_iter().filter(|row| is_wanted(row.name)));
        }
    }
}

pub fn bench(args: &BenchArgs) -> anyhow::Result<()> {
    let mut ledger = Ledger { rows: Vec::new(), only: args.only.clone() };
    load::measure(&mut ledger);
    simulation::measure(&mut ledger);
    ledger.measure(&log::NAMES, || log::rows(log::BATCHES));
    checkers::measure(&mut ledger);
    measure_fuzz(&mut ledger);
    let rows = ledger.rows;
    anyhow::ensure!(!rows.is_empty(), "no row has a name that contains {}", args.only.join(" or "));
    if args.format == "json" {
        println!("{:#}", serde_json::json!({ "schema": 1, "rows": rows }));
        return Ok(());
    }
    for Row { name, value, unit, detail } in rows {
        let digits = if value < 100.0 { 2 } else { 0 };
        println!("{name:<40} {value:>10.digits$} {unit:<16} {detail}");
    }
    Ok(())
}

/// Measures the cost of a seed of each fuzz profile, from generating the scenario to judging the run.
fn measure_fuzz(ledger: &mut Ledger) {
    const RUNS: u64 = 300;
    for profile in Profile::ALL {
        let name: &str = format!("fuzz, profile {}", profile.name()).leak();
        ledger.measure(&[name], || {
            let (campaign, stop) = (Campaign::plain(profile, RUNS), AtomicBool::new(false));
            let tally = campaign::run(&campaign, &Part::whole(1), &stop, |_| (), |_| ());
            let detail = format!("{RUNS} seeds on one core, 30 simulated s and about 500 records each");
            vec![Row { name, value: tally.runs_per_second(), unit: "runs / s", detail }]
        });
    }
}
