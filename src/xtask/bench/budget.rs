//! Counts the instructions and the peak memory of a few small commands, and fails if they rise.
//!
//! Unlike time, both hardly depend on the machine. They include reading the file and writing the
//! report. Valgrind counts the instructions, because virtual machines have no such counter.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::usage::{self, Usage};
use super::{Ledger, Row};
use crate::root;

/// A metric may exceed its budget by this factor.
const RISE_MAX: f64 = 1.2;

/// A command line of `faultline`, and what it cost when the budget was last set.
struct Budget {
    /// The names of its two rows.
    names: [&'static str; 2],
    arguments: &'static str,
    million_instructions: f64,
    megabytes: f64,
}

const BUDGETS: &[Budget] = &[
    Budget {
        names: ["budget: a lesson, instructions", "budget: a lesson, memory"],
        arguments: "run scenarios/acks/leader-power-loss.toml --no-experiments",
        million_instructions: 512.0,
        megabytes: 82.0,
    },
    Budget {
        names: ["budget: production, instructions", "budget: production, memory"],
        arguments: "run benches/production-small.toml --no-experiments",
        million_instructions: 6_922.0,
        megabytes: 311.0,
    },
    Budget {
        names: ["budget: a pipeline, instructions", "budget: a pipeline, memory"],
        arguments: "run benches/pipeline.toml --no-experiments",
        million_instructions: 12_999.0,
        megabytes: 293.0,
    },
    Budget {
        names: ["budget: fuzzing, instructions", "budget: fuzzing, memory"],
        arguments: "fuzz --seed 1 --seeds 50 --no-shrink",
        million_instructions: 10_117.0,
        megabytes: 81.0,
    },
];

/// Returns the names of the rows that exceed their budget by more than a fifth.
pub fn measure(
    ledger: &mut Ledger,
    program: impl Fn() -> Result<PathBuf>,
) -> Result<Vec<&'static str>> {
    let mut exceeded = Vec::new();
    for budget in BUDGETS {
        ledger.try_measure(&budget.names, || {
            let program = program()?;
            let instructions = instructions(&program, budget.arguments)?;
            let metrics = [
                (instructions / 1e6, budget.million_instructions, "million"),
                (megabytes(&program, budget.arguments)?, budget.megabytes, "MB"),
            ];

            let mut rows = Vec::new();
            for (name, (value, expected, unit)) in budget.names.into_iter().zip(metrics) {
                if value > expected * RISE_MAX {
                    exceeded.push(name);
                }
                let detail = format!("`{}`; the budget is {expected}", budget.arguments);
                rows.push(Row { name, value, unit, detail });
            }
            anyhow::Ok(rows)
        })?;
    }
    Ok(exceeded)
}

fn megabytes(program: &Path, arguments: &str) -> Result<f64> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("usage");
    run(&mut usage::measured(program, &file)?, arguments, folder.path())?;
    Ok(Usage::read(&file)?.megabytes)
}

fn instructions(program: &Path, arguments: &str) -> Result<f64> {
    let folder = tempfile::tempdir()?;
    let counts = folder.path().join("counts");
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=cachegrind", "--cache-sim=no"]);
    valgrind.arg(format!("--cachegrind-out-file={}", counts.display())).arg(program);
    run(&mut valgrind, arguments, folder.path())?;

    let counts = std::fs::read_to_string(counts)?;
    let total = counts.lines().find_map(|line| line.strip_prefix("summary: "));
    Ok(total.context("valgrind has written no summary")?.trim().parse()?)
}

/// Completes a command that starts `faultline`, and runs it. Its reports go into `folder`.
fn run(command: &mut Command, arguments: &str, folder: &Path) -> Result<()> {
    let output = command
        .args(arguments.split(' '))
        .args(["--jobs", "1", "--out"])
        .arg(folder.join("reports"))
        .current_dir(root())
        .output()
        .with_context(|| format!("cannot start {}", command.get_program().display()))?;
    ensure!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
