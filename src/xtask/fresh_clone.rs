//! `cargo xtask fresh-clone`: runs `.ci/run` in a fresh clone, and writes its costs into the
//! documents.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use anyhow::{Context as _, bail};
use faultline_report::page::quote;
use faultline_runner::pool::cores;

use crate::suites::shell;
use crate::{measured, root};

const README_COMMANDS: [&str; 2] =
    ["cargo run --release -- run scenarios/", "cargo test --release"];

/// One line of the file in which `.ci/run` notes its costs.
struct Step<'a> {
    command: &'a str,
    wall_seconds: f64,
    processor_seconds: f64,
}

impl Step<'_> {
    fn parse(line: &str) -> anyhow::Result<Step<'_>> {
        let [wall, user, system, command] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            bail!("`{line}` is not the cost of a step");
        };
        Ok(Step {
            command,
            wall_seconds: wall.parse()?,
            processor_seconds: user.parse::<f64>()? + system.parse::<f64>()?,
        })
    }
}

/// Returns whether `.ci/run` has passed. Otherwise nothing is written.
pub fn measure() -> anyhow::Result<bool> {
    let commit = measured::commit()?;
    // Cargo reads the configuration of every directory above a project, so the clone must be
    // outside this one.
    let directory = tempfile::tempdir()?;
    let clone = directory.path();
    let [from, to] = [root(), clone].map(|path| quote(&path.to_string_lossy()));
    anyhow::ensure!(
        shell(&format!("git clone --quiet {from} {to}"))?,
        "cannot clone the repository"
    );
    let committed_bytes = bytes_below(&clone.join("reports"))?;
    if !shell(&format!("{to}/.ci/run"))? {
        return Ok(false);
    }
    let costs = fs::read_to_string(clone.join("target/ci-costs"))?;
    let steps = costs.lines().map(Step::parse).collect::<anyhow::Result<Vec<_>>>()?;
    let [first, second] = README_COMMANDS.map(|command| {
        let step = steps.iter().find(|step| step.command == command);
        step.map(|step| step.processor_seconds / 60.0)
            .with_context(|| format!(".ci/run does not call `{command}`"))
    });
    let (first, second) = (first?, second?);
    let english =
        format!("They cost {first:.0} and {second:.0} processor minutes at commit {commit}.");
    measured::write("README.md", "costs", &english)?;
    measured::write(
        "README.zh.md",
        "costs",
        &format!("在提交 {commit} 上分别耗费 {first:.0} 和 {second:.0} 分钟 CPU 时间。"),
    )?;

    let report: serde_json::Value =
        serde_json::from_slice(&fs::read(clone.join("reports/report.json"))?)?;
    let runs = report["runs"].as_array().context("the report has no runs")?;
    let scenarios: BTreeSet<_> = runs.iter().map(|run| run["file"].as_str()).collect();
    let megabytes = (bytes_below(&clone.join("reports"))? - committed_bytes) as f64 / 1e6;
    let text = format!(
        "\n\nMeasured at commit {commit}, on {} cores. The first command made {} runs of {} \
         scenarios, and wrote {megabytes:.1} MB of reports.\n\n{}\n",
        cores(),
        runs.len(),
        scenarios.len(),
        table(&steps)
    );
    measured::write("docs/internals.md", "costs", &text)?;
    Ok(true)
}

fn table(steps: &[Step<'_>]) -> String {
    let all = Step {
        command: ".ci/run",
        wall_seconds: steps.iter().map(|step| step.wall_seconds).sum(),
        processor_seconds: steps.iter().map(|step| step.processor_seconds).sum(),
    };
    let mut table = "| Command | Processor seconds | Wall seconds |\n|---|---|---|\n".to_owned();
    for Step { command, wall_seconds, processor_seconds } in steps.iter().chain([&all]) {
        table += &format!("| `{command}` | {processor_seconds:.0} | {wall_seconds:.0} |\n");
    }
    table
}

fn bytes_below(path: &Path) -> io::Result<u64> {
    match path.is_dir() {
        true => fs::read_dir(path)?.map(|entry| bytes_below(&entry?.path())).sum(),
        false => Ok(path.metadata()?.len()),
    }
}
