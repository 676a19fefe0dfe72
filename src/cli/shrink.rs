//! `faultline shrink` reduces a failing scenario to the parts that the failure needs.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use faultline_fuzz::shrink::{self, Budget, Shrunk};
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::{CheckedRun, Expectations, SCHEMA, Verdict};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, Shipped, parse_duration};
use faultline_search_report::found::{self, Origin};
use faultline_trial::failure::failure_of;
use faultline_trial::single;
use serde::Serialize;

use super::{Choice, Exit, RunFormat, inform, to_json};

/// Reduce a failing scenario to a minimal one.
///
/// The first variant that fails an expectation is shrunk, or else the first that fails. Faults,
/// clients, settings and times are removed as long as the run fails for the same cause. The result
/// keeps your release of Kafka and your expectations, so it fails until the problem is fixed.
#[derive(Args, Debug)]
#[command(after_help = format!("\
Examples:
  faultline shrink failing.toml                      writes reports/shrunk/failing.toml
  faultline shrink failing.toml --seed 42 --out small.toml

{}", super::EXIT_CODES))]
pub struct ShrinkArgs {
    /// A scenario that fails: a file, or the name of a shipped one.
    #[arg(value_name = "SCENARIO")]
    scenario: PathBuf,
    #[command(flatten)]
    choice: Choice,
    /// The file to write [default: reports/shrunk/NAME.toml]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The time limit.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "60s")]
    time: Duration,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = RunFormat::Human)]
    format: RunFormat,
}

#[derive(Serialize)]
struct Report {
    schema: u32,
    signature: String,
    seed: u64,
    scenario: String,
    faults_before: usize,
    faults_after: usize,
    runs: u64,
    shrink_ms: u64,
    certificate: &'static str,
}

pub fn shrink(args: &ShrinkArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    let (_, mut scenario) = super::choice::read(&shipped.find(&args.scenario)?, &args.choice.set)?;
    super::admission::admit(args.choice.of(&scenario))?;
    scenario.seed = args.choice.seed.unwrap_or(scenario.seed);
    let out =
        args.out.clone().unwrap_or_else(|| format!("reports/shrunk/{}.toml", scenario.name).into());
    OutputFolder::current().check([&out])?;

    let singles =
        args.choice.variants(&scenario)?.into_iter().filter_map(|index| single(&scenario, index));
    let failing = singles.filter_map(|single: Scenario| {
        let outcome = run_one(&single, 0, single.seed, RunOptions::default());
        let report = CheckedRun::with_metrics(&single, 0, &outcome);
        Some((report.conclusion.result_of_expectations(), failure_of(&report)?, single))
    });
    // A variant that fails an expectation is preferred to one that fails in another way.
    let chosen = failing.min_by_key(|(claim, ..)| *claim != Expectations::Failed);
    let Some((_, failure, single)) = chosen else {
        inform(&format!("nothing fails under seed {}: there is nothing to shrink", scenario.seed));
        let json = to_json(&serde_json::json!({ "schema": SCHEMA, "signature": null }))?;
        return args.format.print(&scenario.name, Exit::AsExpected, "", &json);
    };

    inform(&format!("shrinking: {}", failure.signature));
    let budget = Budget { time: args.time, ..Budget::default() };
    let shrunk = shrink::shrink(&single, failure, &shrink::unexpected, budget);

    let file = found::file(&shrunk, Origin::File(&args.scenario.display().to_string()));
    OutputFolder::current().write(&out, &file.text)?;

    let exit = match file.verdict {
        Verdict::AsExpected | Verdict::Unexpected => Exit::Unexpected,
        Verdict::Unfinished | Verdict::Panicked => Exit::Broken,
    };
    let (text, json) = summary(&shrunk, &out.display().to_string())?;
    args.format.print(&scenario.name, exit, &text, &json)
}

/// The result for people, and as JSON.
fn summary(shrunk: &Shrunk, out: &str) -> anyhow::Result<(String, String)> {
    let report = Report {
        schema: SCHEMA,
        signature: shrunk.failure.signature.to_string(),
        seed: shrunk.scenario.seed,
        scenario: out.to_owned(),
        faults_before: shrunk.faults_before,
        faults_after: shrunk.faults_after,
        runs: shrunk.runs,
        shrink_ms: shrunk.time.as_millis() as u64,
        certificate: shrunk.certificate(),
    };

    let mut text = String::new();
    let json = to_json(&report)?;
    let Report { signature, faults_before, faults_after, runs, certificate, .. } = report;
    let seconds = shrunk.time.as_secs_f64();
    writeln!(text, "{signature}")?;
    writeln!(
        text,
        "  shrunk from {faults_before} to {faults_after} faults in {runs} runs, {seconds:.1} s"
    )?;
    let command = shrunk.scenario.needs().run_command(out);
    writeln!(text, "  certificate {certificate}\n  {command}")?;
    Ok((text, json))
}
