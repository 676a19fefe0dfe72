//! `faultline compare`: two scenarios under the same seeds, and what differs.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use faultline_apps::assess;
use faultline_report::{Column, Look, RunReport, Verdict, median};
use faultline_runner::run::run_one;
use faultline_scenario::{Scenario, Shipped};

use super::pool::{self, Task};
use super::{Exit, print, stdout_look, tell_mistakes, tell_new_name};

/// Run two scenarios with the same seeds, and say what differs.
///
/// The scenarios are usually one file with two settings. Both get the same seeds, so faults happen at the same moments, and a
/// scenario differs from itself by nothing. Variants are compared in their order.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline compare now.toml with-min-isr-2.toml
  faultline compare commit-before-processing commit-after-processing --seeds 5

Exit codes:
  0  no difference
  1  something differs
  2  wrong usage, or a bad file
  3  a run could not finish")]
pub struct CompareArgs {
    /// A scenario: a file, or the name of a shipped one.
    #[arg(value_name = "A")]
    one: PathBuf,
    /// Another one with as many variants.
    #[arg(value_name = "B")]
    other: PathBuf,
    /// Runs of each variant.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    seeds: u64,
    /// Runs at the same time [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
}

pub fn compare(args: &CompareArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    let mut scenarios: Vec<Scenario> = Vec::new();
    for path in [&args.one, &args.other] {
        tell_new_name(path, shipped);
        match shipped.find(path)?.load() {
            Ok(scenario) => scenarios.push(scenario),
            Err(error) => {
                tell_mistakes(&error);
                return Ok(Exit::Usage);
            }
        }
    }
    let variants = scenarios[0].variants.len();
    if variants != scenarios[1].variants.len() {
        bail!(
            "{} has {variants} variants, and {} has {}",
            scenarios[0].name,
            scenarios[1].name,
            scenarios[1].variants.len()
        );
    }
    let places = (0..variants).flat_map(|variant| [(0, variant), (1, variant)]);
    let tasks: Vec<Task> = places
        .flat_map(|(scenario, variant)| (1..=args.seeds).map(move |seed| Task { scenario, variant, seed }))
        .collect();
    let figures = figures();
    let runs = pool::run_all(&tasks, args.jobs, |_, task| {
        let scenario = &scenarios[task.scenario];
        let report = RunReport::of(scenario, task.variant, &run_one(scenario, task.variant, task.seed));
        let is_complete = matches!(report.verdict, Verdict::AsExpected | Verdict::Unexpected);
        is_complete.then(|| figures.iter().map(|figure| (figure.of)(&report)).collect::<Run>())
    });
    let Some(runs) = runs.into_iter().collect::<Option<Vec<Run>>>() else { return Ok(Exit::Broken) };
    let (mut text, mut differs) = (String::new(), false);
    for (variant, runs) in runs.chunks(2 * args.seeds as usize).enumerate() {
        let (own, other) = runs.split_at(args.seeds as usize);
        let label = |scenario: &Scenario| match scenario.variants[variant].label() {
            label if label == "-" => scenario.name.clone(),
            label => format!("{} {label}", scenario.name),
        };
        let _ = writeln!(text, "A: {}\nB: {}", label(&scenarios[0]), label(&scenarios[1]));
        differs |= own != other;
        write_differences(&mut text, &figures, (own, other), stdout_look()).context("cannot write to a text")?;
    }
    print(&text)?;
    Ok(if differs { Exit::Unexpected } else { Exit::AsExpected })
}

/// What is compared of two runs.
struct Figure {
    name: &'static str,
    of: fn(&RunReport) -> u64,
    text: fn(u64) -> String,
    /// Whether the runs are counted in which there is any.
    is_outcome: bool,
}

/// A run's figures, in the order of [`figures`].
type Run = Vec<u64>;

/// What happened to records and clients comes first, latencies last.
fn figures() -> Vec<Figure> {
    let of_column =
        |&Column { name, figure, text, is_outcome, .. }: &Column| Figure { name, of: figure, text, is_outcome };
    // More precise than its column.
    let mut figures: Vec<Figure> = Column::all().iter().filter(|of| of.name != "p99").map(of_column).collect();
    figures.sort_by_key(|figure| !figure.is_outcome);
    let latency = |name, of: fn(&RunReport) -> u64| Figure { name, of, text: assess::time, is_outcome: false };
    figures.push(latency("median latency", |run| micros(run.produce_latency_ms.map(|latency| latency.p50))));
    figures.push(latency("p99 latency", |run| micros(run.produce_latency_ms.map(|latency| latency.p99))));
    figures
}

fn micros(ms: Option<f64>) -> u64 {
    ms.map_or(0, |ms| (ms * 1_000.0).round() as u64)
}

/// Only what differs: in how many runs it happened, the medians, and the median difference between runs with one seed.
fn write_differences(
    text: &mut String,
    figures: &[Figure],
    (own, other): (&[Run], &[Run]),
    look: Look,
) -> std::fmt::Result {
    let count = own.len();
    if own == other {
        return writeln!(text, "No difference in {count} runs.\n");
    }
    // One run says nothing about how often.
    let row = |name: &str, happened: [String; 2], [a, b, change]: [String; 3]| {
        let happened = if count > 1 { format!("{:>9}{:>9}", happened[0], happened[1]) } else { String::new() };
        format!("{name:<18}{happened}{a:>13}{b:>13}{change:>13}")
    };
    if count > 1 {
        let over = format!("{:<18}{:>18}{:>39}", "", "runs with any", format!("median of {count} runs"));
        writeln!(text, "{}", look.bold(&over))?;
    }
    let names = ["A", "B"].map(str::to_owned);
    writeln!(text, "{}", look.bold(&row("", names, ["A", "B", "difference"].map(str::to_owned))))?;
    for (index, figure) in figures.iter().enumerate() {
        let of = |runs: &[Run]| runs.iter().map(|run| run[index]).collect::<Vec<u64>>();
        let (own, other) = (of(own), of(other));
        if own == other {
            continue;
        }
        let happened = [&own, &other].map(|all| match figure.is_outcome {
            true => all.iter().filter(|figure| **figure > 0).count().to_string(),
            false => String::new(),
        });
        let change =
            median(own.iter().zip(&other).map(|(own, other)| other.cast_signed() - own.cast_signed())).unwrap_or(0);
        let change = match change {
            0 => "=".to_owned(),
            1.. => format!("+{}", (figure.text)(change.unsigned_abs())),
            _ => format!("-{}", (figure.text)(change.unsigned_abs())),
        };
        let [a, b] = [own, other].map(|all| (figure.text)(median(all.into_iter()).unwrap_or(0)));
        writeln!(text, "{}", row(figure.name, happened, [a, b, change]))?;
    }
    writeln!(text)
}
