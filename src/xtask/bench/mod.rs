//! `cargo xtask-release bench`: measures how fast Faultline is on this machine.

mod budget;
mod checkers;
mod features;
mod load;
mod log;
mod simulation;
mod usage;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hash::{BuildHasher as _, RandomState};
use std::hint::black_box;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use faultline_runner::run::{RunOptions, run_one};
use faultline_trace::outcome::End;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use self::features::{FeatureRow, Setup};
use crate::{measured, root, suites};

/// Measure how fast each feature, the simulation, the log and the checkers are on this machine.
///
/// The features take up to ten minutes of processor time for each program. The other rows take a
/// few minutes. Most of those are wall time on one core, so nothing else should run.
#[derive(Args, Debug)]
pub struct BenchArgs {
    /// Only rows whose names contain one of these: `feature`, `feature: run`, `library`, `serve`,
    /// `load`, `records/s`, `Python`, `log:`, `checkers`, `budget`.
    #[arg(value_name = "NAME")]
    only: Vec<String>,
    /// What to print on stdout.
    #[arg(long, value_parser = ["human", "json"], default_value = "human")]
    format: String,
    /// The `faultline` of the features and the budgets, with `faultline-tools` beside it [default:
    /// build both in the release profile]
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
    /// Measure only the features, and compare each with this second `faultline`.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// The seed of the features' inputs [default: a fresh one]
    #[arg(long, value_name = "N")]
    seed: Option<u32>,
    /// Measure only the features, and write their table into docs/internals.md.
    #[arg(long)]
    write: bool,
}

/// The commands that the benchmark starts as processes of their own.
#[derive(Subcommand, Debug)]
pub enum Helper {
    #[command(hide = true)]
    BenchUsage(usage::UsageArgs),
    #[command(hide = true)]
    BenchLibrary(features::library::LibraryArgs),
}

impl Helper {
    pub fn run(&self) -> anyhow::Result<bool> {
        match self {
            Helper::BenchUsage(args) => usage::record(args),
            Helper::BenchLibrary(args) => features::library::play(args).map(|()| true),
        }
    }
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
        let is_wanted = |name: &str| is_wanted(&self.only, name);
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

fn is_wanted(only: &[String], name: &str) -> bool {
    only.is_empty() || only.iter().any(|part| name.contains(part.as_str()))
}

pub fn bench(args: &BenchArgs) -> anyhow::Result<()> {
    ensure!(
        crate::profile() == "release" || args.program.is_some(),
        "speeds are measured in a release build: run `cargo xtask-release bench`"
    );

    let mut ledger = Ledger { rows: Vec::new(), only: args.only.clone() };
    let mut exceeded = Vec::new();
    if args.against.is_none() && !args.write {
        measure_speeds(&mut ledger);
        exceeded = budget::measure(&mut ledger, || program(args))?;
    }
    let rows = ledger.rows;

    let seed = args.seed.unwrap_or_else(fresh_seed);
    let commit = if args.write { Some(measured::commit()?) } else { None };
    let features = measure_features(args, seed)?;
    ensure!(
        !rows.is_empty() || !features.is_empty(),
        "no row has a name that contains {}",
        args.only.join(" or ")
    );

    if args.format == "json" {
        let all =
            serde_json::json!({ "schema": 1, "rows": rows, "seed": seed, "features": features });
        println!("{all:#}");
    } else {
        print_rows(&rows);
        if !features.is_empty() {
            print!("\nThe features, with --seed {seed}\n\n{}", features::table(&features));
        }
    }

    let failed = features::failed(&features);
    ensure!(failed.is_empty(), "with --seed {seed}, these have failed: {}", failed.join("; "));
    if let Some(commit) = commit {
        let text = features::document(&features, &commit, seed)?;
        measured::write("docs/internals.md", "features", &text)?;
    }

    ensure!(
        exceeded.is_empty(),
        "these have risen by more than a fifth: {}. If that is intended, raise their budgets in {}",
        exceeded.join("; "),
        "src/xtask/bench/budget.rs"
    );
    Ok(())
}

/// The standard library seeds its hashers from the system.
fn fresh_seed() -> u32 {
    RandomState::new().hash_one(()) as u32
}

/// The program to measure. Unless the user has named one, this builds it as its users do.
fn program(args: &BenchArgs) -> anyhow::Result<PathBuf> {
    if let Some(program) = &args.program {
        return absolute(program);
    }

    let is_built = suites::shell("cargo build --release --quiet")?;
    ensure!(is_built, "the release build failed");
    Ok(root().join("target/release/faultline"))
}

fn absolute(program: &Path) -> anyhow::Result<PathBuf> {
    program.canonicalize().with_context(|| program.display().to_string())
}

fn measure_features(args: &BenchArgs, seed: u32) -> anyhow::Result<Vec<FeatureRow>> {
    let wanted = features::wanted(|name| is_wanted(&args.only, name));
    if wanted.is_empty() {
        return Ok(Vec::new());
    }

    let against = args.against.as_deref().map(absolute).transpose()?;
    let setup = Setup { program: program(args)?, against, seed: seed.into() };
    eprintln!("measuring the features with --seed {seed}");
    Ok(wanted.into_iter().map(|feature| features::measure(feature, &setup)).collect())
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
