//! `cargo xtask-release bench`: measures how fast Faultline is on this machine.

mod budget;
mod checkers;
mod goals;
mod load;
mod log;
mod simulation;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hint::black_box;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use clap::Args;
use faultline_assess::Assessment;
use faultline_fuzz::Profile;
use faultline_fuzz::campaign::{self, Campaign, Part};
use faultline_inventory::{Inventory, Known, Node, NodeId, Partition, Topic};
use faultline_runner::run::{RunOptions, run_one};
use faultline_trace::outcome::End;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

/// Measure how fast the simulation, the log, the checkers and the fuzzer are on this machine.
///
/// This takes a few minutes. The metrics are wall time on one core, so nothing else should run.
#[derive(Args, Debug)]
pub struct BenchArgs {
    /// Only rows whose names contain one of these: `load`, `records/s`, `Python`, `log:`,
    /// `checkers`, `fuzz`, `assess`, `budget`.
    #[arg(value_name = "NAME")]
    only: Vec<String>,
    /// What to print on stdout.
    #[arg(long, value_parser = ["human", "json"], default_value = "human")]
    format: String,
    /// Measure the goals of speed instead, as ratios against this `faultline` of commit 673b35dd.
    /// Their rows are named after the files in benches/, and `fuzz`. This needs Linux.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
}

/// One measured metric.
#[derive(Clone, Debug, Serialize)]
struct Row {
    name: &'static str,
    value: f64,
    unit: &'static str,
    /// The workload, so that a reader can check the metric.
    detail: String,
}

impl Row {
    fn rounded(&self) -> String {
        format!("{:.*}", if self.value < 100.0 { 2 } else { 0 }, self.value)
    }
}

/// A metric, and the speed that the machine had at that time.
#[derive(Serialize)]
struct Measurement {
    #[serde(flatten)]
    row: Row,
    /// The mean of [`bare_loop`] just before and just after the metric was measured.
    bare_loop: f64,
}

/// Measures an event loop without Kafka, in millions of events a second. Each event allocates a
/// message, hashes it and schedules the next one. It must never change, because it is the yardstick
/// for metrics from different days.
fn bare_loop() -> f64 {
    const EVENTS: u32 = 2_000_000;
    let mut queue: BinaryHeap<Reverse<u64>> = (0..1_000).map(Reverse).collect();
    let clock = crate::stopwatch();
    for _ in 0..EVENTS {
        let Reverse(now) = queue.pop().expect("each event schedules another one");
        let message = black_box(now.to_le_bytes().repeat(16));
        queue.push(Reverse(now + 1 + xxh3_64(&message) % 1_000_000));
    }
    f64::from(EVENTS) / 1e6 / clock.elapsed().as_secs_f64()
}

/// Collects the rows that the user asked for.
struct Ledger {
    rows: Vec<Measurement>,
    /// Parts of the names of the wanted rows. All rows are wanted if this is empty.
    only: Vec<String>,
}

impl Ledger {
    /// Calls `work`, which measures the rows with these names, if one of them is wanted.
    fn measure(&mut self, names: &[&'static str], work: impl FnOnce() -> Vec<Row>) {
        let Ok(()) = self.try_measure::<std::convert::Infallible>(names, || Ok(work()));
    }

    /// Like [`Ledger::measure`], for work that can fail.
    fn try_measure<E>(
        &mut self,
        names: &[&'static str],
        work: impl FnOnce() -> Result<Vec<Row>, E>,
    ) -> Result<(), E> {
        let is_wanted = |name: &str| {
            self.only.is_empty() || self.only.iter().any(|part| name.contains(part.as_str()))
        };
        if names.iter().any(|name| is_wanted(name)) {
            eprintln!("measuring {}", names[0]);
            let before = bare_loop();
            let rows = work()?;
            let after = bare_loop();
            for row in rows.into_iter().filter(|row| is_wanted(row.name)) {
                self.rows.push(Measurement { row, bare_loop: before.midpoint(after) });
            }
        }
        Ok(())
    }
}

pub fn bench(args: &BenchArgs) -> anyhow::Result<()> {
    anyhow::ensure!(
        crate::profile() == "release",
        "speeds are measured in a release build: run `cargo xtask-release bench`"
    );

    let mut ledger = Ledger { rows: Vec::new(), only: args.only.clone() };
    let mut exceeded = Vec::new();
    match &args.against {
        Some(old) => goals::measure(&mut ledger, old)?,
        None => {
            measure_speeds(&mut ledger);
            exceeded = budget::measure(&mut ledger)?;
        }
    }

    let rows = ledger.rows;
    anyhow::ensure!(!rows.is_empty(), "no row has a name that contains {}", args.only.join(" or "));
    if args.format == "json" {
        println!("{:#}", serde_json::json!({ "schema": 1, "rows": rows }));
    } else {
        print_rows(&rows);
    }

    anyhow::ensure!(
        exceeded.is_empty(),
        "these have risen by more than a fifth: {}. If that is intended, raise their budgets in {}",
        exceeded.join("; "),
        "src/xtask/bench/budget.rs"
    );
    Ok(())
}

fn print_rows(rows: &[Measurement]) {
    for Measurement { row, bare_loop } in rows {
        println!(
            "{:<42} {:>10} {:<16} bare loop {bare_loop:>4.1}  {}",
            row.name,
            row.rounded(),
            row.unit,
            row.detail
        );
    }
}

fn measure_speeds(ledger: &mut Ledger) {
    load::measure(ledger);
    simulation::measure(ledger);
    ledger.measure(&[PYTHON], python_row);
    ledger.measure(&log::NAMES, || log::rows(log::BATCHES));
    checkers::measure(ledger);
    measure_fuzz(ledger);
    measure_assess(ledger);
}

const PYTHON: &str = "a Python service";

/// Measures how fast a Python service is simulated. The cluster, the tracer and the service take
/// turns, so wall time on an idle machine is their processor time.
fn python_row() -> Vec<Row> {
    const SEEDS: u64 = 10;
    let text = include_str!("../../../examples/services/billing.toml");
    let command = concat!(
        r#""billing.py", "mended"]"#,
        "\ndirectory = '",
        env!("CARGO_MANIFEST_DIR"),
        "/../../examples/services'"
    );
    let scenario =
        faultline_scenario::parse("bench", "", &text.replace(r#""billing.py"]"#, command))
            .expect("it is valid");

    let clock = crate::stopwatch();
    let mut simulated_ms = 0;
    for outcome in (1..=SEEDS).map(|seed| run_one(&scenario, 0, seed, RunOptions::default())) {
        if let End::Unfinished(why) | End::Panicked(why) = outcome.end {
            eprintln!("not measured, because `python` with confluent-kafka must run here: {why}");
            return Vec::new();
        }
        simulated_ms += outcome.ended_at.as_millis();
    }

    let value = simulated_ms as f64 / 1e3 / clock.elapsed().as_secs_f64();
    let detail =
        format!("{SEEDS} seeds of the fixed billing.toml, with its cluster; the goal is 30");
    vec![Row { name: PYTHON, value, unit: "simulated s / s", detail }]
}

/// A topic with six partitions on nine brokers. Its replicas and its minimum vary with `nth`.
fn sample_topic(nth: i32) -> Topic {
    let replicas = |index: i32| {
        Vec::from_iter(
            (0..1 + nth % 3).map(|at| (nth / 6 + index + at * (1 + nth % 7 / 3)) % 9 + 1),
        )
    };
    let partition =
        |replicas: Vec<i32>| Partition::on(replicas.into_iter().map(NodeId::from).collect());
    let config = [("min.insync.replicas".to_owned(), (1 + nth % 2).to_string())].into();

    Topic {
        name: format!("topic-{nth}"),
        config: Known::read(config),
        partitions: Known::read((0..6).map(replicas).map(partition).collect()),
        ..Default::default()
    }
}

/// Measures an assessment of nine brokers in three zones. Its cost should follow the classes, and
/// not the topics.
fn measure_assess(ledger: &mut Ledger) {
    let node =
        |id: i32| Node { rack: Some(Known::read((id % 3).to_string())), ..Node::new(id.into()) };
    for (name, topics) in [("assess, 400 topics", 400), ("assess, 4,000 topics", 4_000)] {
        ledger.measure(&[name], || {
            let [brokers, controllers] =
                [1..=9, 10..=12].map(|ids| Known::read(ids.map(node).collect()));
            let cluster = Inventory {
                kafka: Known::read("4.4".to_owned()),
                brokers,
                controllers,
                topics: Known::read((0..topics).map(sample_topic).collect()),
                ..Inventory::default()
            };

            let clock = crate::stopwatch();
            let assessment = Assessment::of(&cluster, 3, faultline_runner::table::IN_TURN)
                .expect("it can be simulated");
            let detail =
                format!("9 brokers in 3 zones, {} classes, on one core", assessment.simulated);
            vec![Row { name, value: clock.elapsed().as_secs_f64(), unit: "s", detail }]
        });
    }
}

/// Measures the cost of a seed of each fuzz profile, from generating the scenario to checking the
/// run.
fn measure_fuzz(ledger: &mut Ledger) {
    const RUNS: u64 = 300;
    for profile in Profile::ALL {
        let name: &str = format!("fuzz, profile {}", profile.name()).leak();
        ledger.measure(&[name], || {
            let campaign = Campaign::plain(profile, RUNS);
            let stop = AtomicBool::new(false);
            let tally = campaign::run(&campaign, &Part::whole(1), &stop, |_| (), |_| ());
            let detail =
                format!("{RUNS} seeds on one core, from generating the scenario to the verdict");
            vec![Row { name, value: tally.runs_per_second(), unit: "runs / s", detail }]
        });
    }
}
