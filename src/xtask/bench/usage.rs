//! Measures what a command uses, as the kernel counts it.
//!
//! A child inherits its parent's peak of memory, and `getrusage` reports the highest peak of all
//! children. So each command gets a new, small parent: `xtask bench-usage`.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{self, Command};

use anyhow::{Context as _, Result};
use clap::Args;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use serde::{Deserialize, Serialize};

/// The unit of `ru_maxrss` (`getrusage(2)`).
const PEAK_UNIT_BYTES: f64 = if cfg!(target_os = "macos") { 1.0 } else { 1024.0 };

/// Run a command with its own streams and exit code, and write what it has used into a file.
#[derive(Args, Debug)]
pub struct UsageArgs {
    file: PathBuf,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// What a command has used, with the children that it has waited for.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Usage {
    pub processor_seconds: f64,
    pub wall_seconds: f64,
    /// The peak of the largest process.
    pub megabytes: f64,
}

impl Usage {
    /// Reads the file that a [`measured`] command has written.
    pub fn read(file: &Path) -> Result<Usage> {
        let text = fs::read_to_string(file).context("the measured program has not run")?;
        Ok(serde_json::from_str(&text)?)
    }
}

/// A command for `program`, whose [`Usage`] is in `file` once it has ended.
pub fn measured(program: impl AsRef<OsStr>, file: &Path) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("bench-usage").arg(file).arg("--").arg(program);
    Ok(command)
}

/// Does the work of `xtask bench-usage`. It returns only after an error.
pub fn record(UsageArgs { file, command }: &UsageArgs) -> Result<bool> {
    let program = &command[0];
    let clock = crate::stopwatch();
    let status = Command::new(program)
        .args(&command[1..])
        .status()
        .with_context(|| format!("cannot start {}", program.display()))?;
    let wall_seconds = clock.elapsed().as_secs_f64();

    let used = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let usage = Usage {
        processor_seconds: (used.user_time() + used.system_time()).num_microseconds() as f64 / 1e6,
        wall_seconds,
        megabytes: used.max_rss() as f64 * PEAK_UNIT_BYTES / 1e6,
    };
    fs::write(file, serde_json::to_string(&usage)?)?;

    let code = status.code().with_context(|| format!("{}: {status}", program.display()))?;
    process::exit(code)
}

/// The peak of memory of this process.
pub fn own_peak_bytes() -> f64 {
    let used = getrusage(UsageWho::RUSAGE_SELF).expect("a process can ask for its own usage");
    used.max_rss() as f64 * PEAK_UNIT_BYTES
}
