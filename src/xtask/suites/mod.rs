//! `cargo xtask test`: the tests that need other programs or the release build.
//!
//! `.ci/run` runs the short suites for every change. The long ones take turns: [`passes`] records
//! when each of them last passed, and `--stale` selects those whose code has changed since.

mod catalogue;
mod passes;

use std::process::Command;

use anyhow::{Context as _, ensure};
use clap::Args;

use self::catalogue::SUITES;
pub use self::catalogue::{COST, COVERAGE, DIST};
use self::passes::Stale;
use crate::git::Repository;
use crate::site::MODULE;
use crate::{root, stopwatch};

/// Run tests that need other programs or the release build. Without SUITE, list them.
///
/// Missing programs are installed with apt-get, which needs Debian and root. On other systems,
/// install them first. A suite that fails does not stop the others. A long suite that passes on
/// committed code gets its line in tests/suites/passes.tsv.
#[derive(Args, Debug)]
pub struct TestArgs {
    /// The suites to run, in this order.
    #[arg(value_name = "SUITE", conflicts_with = "stale")]
    suites: Vec<String>,
    /// List the long suites whose code has changed since they last passed, the oldest first.
    #[arg(long)]
    stale: bool,
    /// Run the oldest stale suites that fit into this time, according to their last pass. One
    /// without a pass counts as ten minutes, and the build does not count.
    #[arg(long, value_name = "N", requires = "stale")]
    minutes: Option<u32>,
}

/// A test that can run alone.
pub struct Suite {
    name: &'static str,
    about: &'static str,
    schedule: Schedule,
    /// The programs that it needs. Scripts install what Debian does not have.
    needs: &'static [&'static str],
    /// Commands for bash, at the top of the repository. [`shell`] sets their variables.
    steps: &'static [&'static str],
}

/// When a suite runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Schedule {
    /// `.ci/run` calls it.
    EveryChange,
    /// It is due when one of these files has changed. Each text has pathspecs of git, separated by
    /// spaces.
    Rotation(&'static [&'static str]),
    /// It has a command of its own.
    OnRequest,
}

/// The programs whose Debian package has another name.
const PACKAGES: [(&str, &str); 3] = [("go", "golang-go"), ("mvn", "maven"), ("node", "nodejs")];

/// Returns whether all suites that ran have passed.
pub fn test(args: &TestArgs) -> anyhow::Result<bool> {
    let repository = Repository(root());
    if args.stale {
        let stale = passes::stale(repository, SUITES)?;
        return match args.minutes {
            Some(minutes) if !stale.is_empty() => rotate(repository, &stale, minutes),
            Some(_) | None => {
                list_stale(&stale);
                Ok(true)
            }
        };
    }
    if args.suites.is_empty() {
        for Suite { name, about, schedule, .. } in SUITES {
            println!(
                "{name:<19}{:<7}{about}",
                if *schedule == Schedule::EveryChange { "short" } else { "long" }
            );
        }
        return Ok(true);
    }
    let find = |name: &String| {
        let suite = SUITES.iter().find(|suite| suite.name == name);
        suite.with_context(|| format!("there is no suite `{name}`; `cargo xtask test` lists them"))
    };
    run_all(repository, &args.suites.iter().map(find).collect::<anyhow::Result<Vec<_>>>()?)
}

/// Prints nothing on stdout if no suite is stale, so that a script can test for that.
fn list_stale(stale: &[Stale<'_>]) {
    for Stale { suite, seconds, reason, .. } in stale {
        let time = seconds.map_or_else(|| "?".to_owned(), |seconds| seconds.to_string());
        println!("{:<19}{time:>5} s  {reason}", suite.name);
    }
    match stale {
        [] => eprintln!("Every long suite has passed on this code."),
        _ => eprintln!("`cargo xtask test --stale --minutes 30` runs the oldest that fit."),
    }
}

fn rotate(repository: Repository<'_>, stale: &[Stale<'_>], minutes: u32) -> anyhow::Result<bool> {
    let chosen = passes::fitting(stale, u64::from(minutes) * 60);
    eprintln!("{} of {} stale suites fit into {minutes} min.", chosen.len(), stale.len());
    if chosen.is_empty() { Ok(true) } else { run_all(repository, &chosen) }
}

fn run_all(repository: Repository<'_>, suites: &[&Suite]) -> anyhow::Result<bool> {
    // A pass counts for the code that the build has read, so that is noted first.
    let commits: Vec<Option<String>> =
        suites.iter().map(|suite| passes::tested_commit(repository, suite)).collect();
    ensure!(shell("cargo build --release --quiet")?, "the release build failed");
    let (mut summary, mut have_all_passed) = (String::new(), true);
    for (suite, commit) in suites.iter().zip(commits) {
        let clock = stopwatch();
        let has_passed = suite.run()?;
        let seconds = clock.elapsed().as_secs();
        let is_due = has_passed && suite.paths().is_some();
        let note = match is_due && !passes::record(repository, suite, commit, seconds)? {
            true => {
                "  not recorded, because its code is not committed or has changed during the run"
            }
            false => "",
        };
        summary += &format!(
            "\n{:<19}{:<7}{seconds:>5} s{note}",
            suite.name,
            if has_passed { "ok" } else { "FAILED" }
        );
        have_all_passed &= has_passed;
    }
    println!("{summary}");
    Ok(have_all_passed)
}

impl Suite {
    /// The pathspecs of the files that a long suite tests. `None` for other suites.
    fn paths(&self) -> Option<Vec<&'static str>> {
        let Schedule::Rotation(paths) = self.schedule else { return None };
        Some(paths.iter().flat_map(|paths| paths.split_whitespace()).collect())
    }

    /// Installs missing programs, and runs the steps until one fails. Returns whether all of them
    /// have passed.
    pub fn run(&self) -> anyhow::Result<bool> {
        println!("\n== {}: {}", self.name, self.about);
        let installations = self.needs.iter().map(|program| {
            let package = PACKAGES
                .iter()
                .find(|(name, _)| name == program)
                .map_or(program, |(_, package)| package);
            format!(
                "command -v {program} >/dev/null || \
                 {{ apt-get update -qq; apt-get install -y -qq --no-install-recommends {package} \
                 >/dev/null; }}"
            )
        });
        for step in installations.chain(self.steps.iter().map(|step| (*step).to_owned())) {
            if !shell(&step)? {
                eprintln!("failed: {step}");
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Runs a command with bash, and returns whether it succeeded.
pub fn shell(script: &str) -> anyhow::Result<bool> {
    let mut bash = Command::new("bash");
    // The empty IFS keeps a path with spaces in one word.
    bash.args(["-euo", "pipefail", "-c", &format!("IFS=; {script}")]).current_dir(root());
    bash.env("FAULTLINE", root().join("target/release/faultline"));
    bash.env("XTASK", root().join("target/release/xtask"));
    bash.env("PYTHON", "target/clients-venv/bin/python").env("MODULE", MODULE);
    // `cargo run` describes this crate in variables. A build script that watches them would run
    // again in a nested build.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|prefix| name.to_string_lossy().starts_with(prefix))
        {
            bash.env_remove(name);
        }
    }
    Ok(bash.status().context("cannot start bash")?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuous_integration_runs_every_suite_that_is_not_in_the_rotation() {
        let script = std::fs::read_to_string(root().join(".ci/run")).unwrap();
        let steps = script.lines().filter(|line| !line.starts_with('#'));
        let mut called: Vec<&str> =
            steps.filter_map(|line| Some(line.split_once("cargo xtask test ")?.1)).collect();
        let mut short: Vec<&str> =
            SUITES.iter().filter(|suite| suite.paths().is_none()).map(|suite| suite.name).collect();
        called.sort_unstable();
        short.sort_unstable();
        assert_eq!(called, short);
    }

    /// A suite would stay fresh forever if its files had moved.
    #[test]
    fn the_paths_of_long_suites_exist() {
        for path in SUITES.iter().filter_map(Suite::paths).flatten() {
            assert!(path.contains('*') || root().join(path).exists(), "{path}");
        }
    }

    #[test]
    fn a_suite_stops_at_its_first_failing_step() {
        let run = |steps| {
            Suite {
                name: "test",
                about: "",
                schedule: Schedule::OnRequest,
                needs: &["bash"],
                steps,
            }
            .run()
            .unwrap()
        };
        assert!(run(&["test -f Cargo.lock", "[[ $FAULTLINE = /* ]]"]));
        assert!(!run(&["false | true", "true"]));
    }
}
