//! Counts the simulations of a command. A needless one changes no output, so nothing else notices.

use std::path::Path;
use std::{env, fs, process};

use clap::Parser;
use faultline_cli::{Command, Exit, execute};
use faultline_runner::run::runs_started;

const ARGUMENTS: &str = "FAULTLINE_COUNTED_ARGUMENTS";
const COUNT: &str = "simulations: ";

/// It has more events than a run keeps, and its harm comes after the frames that a run keeps.
const LARGE: &str = "# A late power loss stops the writes.
[[topic]]
name = 'orders'
replicas = [[1, 2, 3]]

[[workload]]
kind = 'produce'
topic = 'orders'
records = 42000
rate = 100
acks = 'all'

[[fault]]
at = '400s'
do = 'power-loss'
target = 'broker-1'
for = '15s'
";

#[derive(Parser)]
#[command(disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// Returns the output of a command, which must take `expected` simulations. Other tests simulate
/// too, so the first test of this file executes it in a process of its own.
fn check(directory: &Path, arguments: &str, expected: u64) -> String {
    let output = process::Command::new(env::current_exe().unwrap())
        .args(["simulations::each_run_is_simulated_once", "--exact", "--nocapture"])
        .env(ARGUMENTS, format!("faultline {arguments} --no-experiments --jobs 1"))
        .current_dir(directory)
        .output()
        .unwrap();

    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.ends_with(&format!("{COUNT}{expected}\n")), "{arguments}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn each_run_is_simulated_once() {
    if let Ok(arguments) = env::var(ARGUMENTS) {
        let command = Arguments::parse_from(arguments.split(' ')).command;
        assert_eq!(execute(command).unwrap(), Exit::AsExpected);
        eprintln!("{COUNT}{}", runs_started());
        return;
    }

    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    check(directory, "run leader-power-loss --variant acks=1 --seeds 2 --out out", 2);
    check(directory, "replay out", 2);

    let of_page = fs::read_to_string(directory.join("out/sequence.svg")).unwrap();
    assert!(check(directory, "replay out --format diagram", 1).contains(&of_page));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_large_run_is_simulated_twice_only_for_the_diagram_of_replay() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let read = |file| fs::read_to_string(directory.join("out").join(file));
    fs::write(directory.join("large.toml"), LARGE).unwrap();

    check(directory, "run large.toml --out out", 1);
    let report: serde_json::Value = serde_json::from_str(&read("report.json").unwrap()).unwrap();
    assert!(report["runs"][0]["events"].as_u64().unwrap() > 400_000);
    check(directory, "replay out", 1);

    let command = "replay large.toml --seed 1 --format diagram";
    assert!(read("sequence.svg").is_err());
    assert!(read("report.html").unwrap().contains(command));
    assert!(check(directory, command, 2).contains("BrokerHeartbeat"));
}
