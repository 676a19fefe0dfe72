//! `cargo xtask fresh-clone`: runs `.ci/run` in a fresh clone, and writes its costs into
//! `docs/internals.md`.

use std::fs;

use anyhow::bail;
use faultline_runner::pool::cores;
use faultline_scenario::escape::shell_word;

use crate::suites::shell;
use crate::{measured, root};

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
    let [from, to] = [root(), clone].map(|path| shell_word(&path.to_string_lossy()));
    anyhow::ensure!(
        shell(&format!("git clone --quiet {from} {to}"))?,
        "cannot clone the repository"
    );
    if !shell(&format!("{to}/.ci/run"))? {
        return Ok(false);
    }

    let is_clean = shell(&format!("! git -C {to} status --short | grep ."))?;
    anyhow::ensure!(is_clean, "`.ci/run` has changed or left these files in the clone");

    let costs = fs::read_to_string(clone.join("target/ci-costs"))?;
    let steps = costs.lines().map(Step::parse).collect::<anyhow::Result<Vec<_>>>()?;
    let text =
        format!("\n\nMeasured at commit {commit}, on {} cores.\n\n{}\n", cores(), table(&steps));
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
