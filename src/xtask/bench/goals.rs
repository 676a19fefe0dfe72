//! Measures the goals of speed, which are ratios against the program of commit 673b35dd.
//!
//! Both programs run as users start them, with one job. Times are processor time, as Linux reports
//! it, so a busy machine changes them little.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{Ledger, Row};
use crate::{root, suites};

/// The unit of the times in `/proc` (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// A command line of `faultline`, and the goals for it.
struct Work {
    arguments: &'static str,
    goals: &'static [Goal],
}

struct Goal {
    /// The name of its row.
    name: &'static str,
    metric: Metric,
    /// The highest value that meets the goal.
    limit: f64,
}

#[derive(Clone, Copy)]
enum Metric {
    Time,
    Memory,
    /// The peak of the new program alone.
    Gigabytes,
}

const WORKS: &[Work] = &[
    Work {
        arguments: "run benches/production-10s.toml --no-experiments",
        goals: &[
            Goal { name: "production-10s, time", metric: Metric::Time, limit: 0.5 },
            Goal { name: "production-10s, memory", metric: Metric::Memory, limit: 0.3 },
        ],
    },
    Work {
        arguments: "run benches/production-60s.toml --no-experiments",
        goals: &[Goal { name: "production-60s", metric: Metric::Gigabytes, limit: 4.0 }],
    },
    Work {
        arguments: "run benches/zone.toml --no-experiments",
        goals: &[Goal { name: "zone", metric: Metric::Time, limit: 0.6 }],
    },
    Work {
        arguments: "run benches/load.toml --no-experiments",
        goals: &[
            Goal { name: "load, time", metric: Metric::Time, limit: 0.8 },
            Goal { name: "load, memory", metric: Metric::Memory, limit: 0.6 },
        ],
    },
    Work {
        arguments: "fuzz --seed 1 --seeds 200 --no-shrink",
        goals: &[Goal { name: "fuzz", metric: Metric::Time, limit: 0.85 }],
    },
];

/// What one command has used.
pub struct Usage {
    seconds: f64,
    pub gigabytes: f64,
}

/// Builds `faultline` as its users do.
pub fn release_program() -> Result<PathBuf> {
    let is_built = suites::shell("cargo build --release --quiet")?;
    ensure!(is_built, "the release build failed");
    Ok(root().join("target/release/faultline"))
}

pub fn measure(ledger: &mut Ledger, old: &Path) -> Result<()> {
    let old = old.canonicalize().with_context(|| old.display().to_string())?;
    let new = release_program()?;

    for work in WORKS {
        let names: Vec<&str> = work.goals.iter().map(|goal| goal.name).collect();
        ledger.try_measure(&names, || rows(work, &old, &new))?;
    }
    Ok(())
}

fn rows(work: &Work, old: &Path, new: &Path) -> Result<Vec<Row>> {
    let new = usage(new, work.arguments)?;

    // The old program may not fit into this machine.
    let is_compared = work.goals.iter().any(|goal| !matches!(goal.metric, Metric::Gigabytes));
    let old = if is_compared { Some(usage(old, work.arguments)?) } else { None };
    let ratio = |new: f64, old: f64, unit: &str| {
        (new / old, "of the old", format!("{new:.2} {unit} against {old:.2} {unit}"))
    };

    let mut rows = Vec::new();
    for &Goal { name, metric, limit } in work.goals {
        let (value, unit, measured) = match (metric, &old) {
            (Metric::Time, Some(old)) => ratio(new.seconds, old.seconds, "s"),
            (Metric::Memory, Some(old)) => ratio(new.gigabytes, old.gigabytes, "GB"),
            _ => (new.gigabytes, "GB", format!("at the peak of {:.0} s", new.seconds)),
        };

        let verdict = if value <= limit { "met" } else { "missed" };
        let detail = format!("{measured}; the goal of {limit} is {verdict}");
        rows.push(Row { name, value, unit, detail });
    }
    Ok(rows)
}

/// Runs a command, and samples it until it ends.
#[allow(clippy::disallowed_methods, reason = "benchmarks take real time")]
pub fn usage(program: &Path, arguments: &str) -> Result<Usage> {
    let reports = tempfile::tempdir()?;
    let mut child = Command::new(program)
        .args(arguments.split(' '))
        .args(["--jobs", "1", "--out"])
        .arg(reports.path())
        .current_dir(root())
        .stdout(Stdio::null())
        .spawn()
        .with_context(|| format!("cannot start {}", program.display()))?;

    let mut peak = None;
    let (status, seconds) = loop {
        // A process that has ended keeps its times until it is waited for.
        let seconds = processor_seconds(child.id());
        peak = peak_gigabytes(child.id()).or(peak);

        if let Some(status) = child.try_wait()? {
            break (status, seconds);
        }
        std::thread::sleep(SAMPLE_INTERVAL);
    };
    // With 1, a scenario has missed its expectations.
    ensure!(matches!(status.code(), Some(0 | 1)), "{} {arguments}: {status}", program.display());

    let (seconds, gigabytes) = seconds.zip(peak).context("this needs the /proc of Linux")?;
    Ok(Usage { seconds, gigabytes })
}

fn processor_seconds(process: u32) -> Option<f64> {
    /// The position of `utime` among the fields after the name. `stime` follows
    /// (`proc_pid_stat(5)`).
    const UTIME: usize = 11;

    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;

    let mut times = after_name.split_whitespace().skip(UTIME);
    let user: f64 = times.next()?.parse().ok()?;
    let system: f64 = times.next()?.parse().ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

/// The peak memory of a process. It is `None` if the process has ended, or the system does not
/// report it as Linux does.
pub fn peak_gigabytes(process: u32) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kibibytes: f64 = peak.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024.0 / 1e9)
}
