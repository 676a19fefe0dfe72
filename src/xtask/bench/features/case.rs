//! Runs the command of one feature at one size, and checks that it has done its work.
//!
//! The command runs in a shell, in a new folder with its inputs. There, `faultline` and `xtask` are
//! scripts that measure the real programs. So the last of them to end is measured, and neither the
//! shell nor a client is.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::{env, fmt, fs, iter};

use anyhow::{Context as _, Result, ensure};
use faultline_scenario::escape::shell_word;
use serde::Serialize;

use super::catalogue::{Feature, Need};
use super::inputs::Draw;
use crate::bench::usage::{self, Usage};
use crate::root;

/// The slowest command needs about a minute. One that reaches this limit fails.
const PROCESSOR_SECONDS_MAX: u32 = 400;
const USAGE_FILE: &str = "usage.json";
/// A command can write a figure of its own into this file, such as a rate.
const NOTE_FILE: &str = "note";

pub struct Case<'a> {
    pub feature: &'a Feature,
    pub size: u64,
    pub seed: u64,
    pub program: &'a Path,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Measured {
        #[serde(flatten)]
        usage: Usage,
        note: Option<String>,
    },
    /// The machine lacks this outside tool.
    Missing(&'static str),
    /// The command has not done the work that its row is named for.
    Failed(String),
}

impl Case<'_> {
    pub fn measure(&self) -> Outcome {
        if let Some(need) = self.feature.needs.iter().find(|need| !self.has(**need)) {
            return Outcome::Missing(need.name());
        }
        self.try_measure().unwrap_or_else(|error| Outcome::Failed(format!("{error:#}")))
    }

    fn has(&self, need: Need) -> bool {
        match need {
            Need::Tools => self.program.with_file_name("faultline-tools").exists(),
            Need::Client => {
                let import = Command::new("python").args(["-c", "import confluent_kafka"]).output();
                import.is_ok_and(|output| output.status.success())
            }
        }
    }

    fn try_measure(&self) -> Result<Outcome> {
        let directory = tempfile::tempdir()?;
        let folder = directory.path();
        for input in self.feature.inputs {
            (input.write)(&folder.join(input.name), Draw { seed: self.seed, size: self.size })?;
        }

        fs::create_dir(folder.join("bin"))?;
        write_wrapper(folder, "faultline", self.program)?;
        write_wrapper(folder, "xtask", &env::current_exe()?)?;

        let output = self.shell(folder)?.output().context("cannot start sh")?;
        check(self.feature, &output)?;

        let usage = Usage::read(&folder.join(USAGE_FILE))?;
        let note = fs::read_to_string(folder.join(NOTE_FILE)).ok();
        Ok(Outcome::Measured { usage, note })
    }

    fn shell(&self, folder: &Path) -> Result<Command> {
        let inherited = env::var_os("PATH").unwrap_or_default();
        let path = iter::once(folder.join("bin")).chain(env::split_paths(&inherited));
        let script = format!("ulimit -t {PROCESSOR_SECONDS_MAX}; {}", self.feature.command);

        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).current_dir(folder).stdin(Stdio::null());
        shell.env("N", self.size.to_string()).env("SEED", self.seed.to_string());
        shell.env("ROOT", root()).env("PATH", env::join_paths(path)?);
        // The fixtures for Python come from the repository, and must start the measured program.
        shell.env("PYTHONPATH", root().join("packages/python")).env_remove("FAULTLINE");
        shell.env("PYTHONDONTWRITEBYTECODE", "1");
        // The checks read English, and log lines would cost time.
        shell.env("LC_ALL", "C.UTF-8").env_remove("RUST_LOG");
        Ok(shell)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Measured { usage, note: _ } => {
                let Usage { processor_seconds, wall_seconds, megabytes } = usage;
                write!(f, "{processor_seconds:.2} s ({wall_seconds:.2} s wall), {megabytes:.0} MB")
            }
            Outcome::Missing(tool) => write!(f, "not measured, because it needs {tool}"),
            Outcome::Failed(why) => write!(f, "FAILED: {why}"),
        }
    }
}

/// Writes the script `bin/NAME`, which runs and measures `program`.
fn write_wrapper(folder: &Path, name: &str, program: &Path) -> Result<()> {
    let command = usage::measured(program, &folder.join(USAGE_FILE))?;
    let words = iter::once(command.get_program()).chain(command.get_args());
    let words = Vec::from_iter(words.map(|word| shell_word(&word.to_string_lossy())));

    let script = folder.join("bin").join(name);
    fs::write(&script, format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" ")))?;
    Ok(fs::set_permissions(script, fs::Permissions::from_mode(0o755))?)
}

fn check(feature: &Feature, output: &Output) -> Result<()> {
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    let Feature { exit_codes, prints, .. } = feature;

    let is_expected = output.status.code().is_some_and(|code| exit_codes.contains(&code));
    ensure!(is_expected, "{}, and not one of {exit_codes:?}:\n{printed}", output.status);
    ensure!(printed.contains(prints), "its output lacks `{prints}`:\n{printed}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::features::wanted;

    #[test]
    fn a_failing_run_must_fail_and_play_its_experiments() {
        let feature = wanted(|name| name == "feature: run, failing")[0];
        let is_accepted = |script: &str| {
            check(feature, &Command::new("sh").args(["-c", script]).output().unwrap()).is_ok()
        };

        assert!(is_accepted("echo seeds that pass; exit 1"));
        assert!(!is_accepted("echo seeds that pass; exit 0"));
        assert!(!is_accepted("echo seeds that pass; exit 2"));
        assert!(!is_accepted("echo FAIL; exit 1"));
    }

    #[test]
    fn a_missing_tool_gives_no_number() {
        let feature = wanted(|name| name == "feature: assess")[0];
        let folder = tempfile::tempdir().unwrap();
        let case = Case { feature, size: 1, seed: 1, program: &folder.path().join("faultline") };
        assert!(matches!(case.measure(), Outcome::Missing("faultline-tools")));
    }
}
