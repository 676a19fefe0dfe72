//! `faultline run --on kafka`: scenarios on real processes, beside their simulated runs.
//!
//! Many scenarios take hours. So each one that is done becomes a line of a file, and the same command continues behind it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, ensure};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::pool::{self, Task};
use super::{Exit, RunArgs, RunFormat, complain, print, stdout_look, stop_on_signal};
use crate::lab::outcome::RunOutcome;
use crate::lab::real::{Software, missing, play};
use crate::lab::run::run_one;
use crate::report::{Detail, Report, RunReport, Verdict, human, junit};
use crate::scenario::{Scenario, render};
use crate::trace::{Phase, seconds};

/// What a scenario is played on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum On {
    /// Apache Kafka, as `tests/kafka/kafka install` leaves it in $KAFKA_HOME or ~/.cache/kafka-reference.
    Kafka,
    /// The brokers of `faultline serve`.
    Serve,
}

const NEWEST: &str = "4.4";

/// Of several scenarios, those that take longer are left out.
const LONGEST_MS: u64 = 600_000;

impl On {
    fn software(self, release: Option<&str>) -> anyhow::Result<Software> {
        if self == On::Serve {
            ensure!(release.is_none(), "--kafka needs --on kafka");
            return Ok(Software::Faultline(std::env::current_exe()?));
        }
        let home = std::env::var_os("KAFKA_HOME").map(PathBuf::from);
        let home = home.or_else(|| Some(std::env::home_dir()?.join(".cache/kafka-reference")));
        let mut home = home.context("set KAFKA_HOME")?;
        // Older releases are in folders below the newest.
        let release = release.unwrap_or(NEWEST);
        home.extend((release != NEWEST).then_some(release));
        Software::kafka(&home).with_context(|| {
            format!("no Apache Kafka in {}: run `tests/kafka/kafka install {release}`", home.display())
        })
    }

    fn word(self) -> &'static str {
        match self {
            On::Kafka => "kafka",
            On::Serve => "serve",
        }
    }
}

/// A scenario that is done: a line of the file.
#[derive(Clone, Serialize, Deserialize)]
struct Done {
    scenario: String,
    /// Of what the file says. A scenario that was changed is played again.
    hash: String,
    on: String,
    variants: Vec<DoneVariant>,
}

impl Done {
    /// Every variant that was played has the simulated verdict.
    fn is_same(&self) -> bool {
        self.variants.iter().all(|variant| variant.is_same || variant.real.is_none())
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct DoneVariant {
    label: String,
    simulated: String,
    /// `None`: it was not played.
    real: Option<String>,
    is_same: bool,
    /// Why it was not played, or what differs.
    remarks: Vec<String>,
    not_observed: Vec<String>,
}

/// A variant of one scenario, on both.
struct Pair {
    simulated: RunReport,
    real: Result<RunReport, String>,
}

impl Pair {
    fn done(&self) -> DoneVariant {
        let Pair { simulated, real } = self;
        let (mut remarks, not_observed) = match real {
            Ok(real) => (real.problems.clone(), real.not_observed.clone()),
            Err(missing) => (vec![format!("needs {missing}")], Vec::new()),
        };
        let loses_alike = |real: &RunReport| (real.destroyed() > 0) == (simulated.destroyed() > 0);
        if remarks.is_empty() && !real.as_ref().is_ok_and(loses_alike) {
            remarks.push("only one of the two runs lost acknowledged records".to_owned());
        }
        DoneVariant {
            label: simulated.label.clone(),
            simulated: simulated.headline(),
            real: real.as_ref().ok().map(RunReport::headline),
            is_same: real.as_ref().is_ok_and(|real| real.verdict == simulated.verdict && loses_alike(real)),
            remarks,
            not_observed,
        }
    }
}

pub fn run(args: &RunArgs, on: On, scenarios: &[Scenario]) -> anyhow::Result<Exit> {
    let (software, stop) = (on.software(args.kafka.as_deref())?, stop_on_signal());
    let directory = args.out.clone().unwrap_or_else(|| PathBuf::from("reports"));
    if let [scenario] = scenarios {
        return one(args, &software, scenario, &directory, stop);
    }
    let playable = |scenario: &&Scenario| {
        (0..scenario.variants.len()).any(|variant| missing(&software, scenario, variant).is_none())
    };
    let (all, name) = (scenarios.len(), software.name());
    let playable = scenarios.iter().filter(playable).count();
    let _ = writeln!(io::stderr(), "{playable} of {all} scenarios are playable on {name}");
    fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
    let file = directory.join(format!("on-{}.jsonl", on.word()));
    let known = read(&file);
    let log = File::options().create(true).append(true).open(&file).with_context(|| file.display().to_string())?;
    let task = |scenario: usize| Task { scenario, variant: 0, seed: args.seed.unwrap_or(scenarios[scenario].seed) };
    let tasks: Vec<Task> = (0..all).map(task).collect();
    let done = pool::run_all(&tasks, args.jobs.or(Some(1)), |_, Task { scenario, seed, .. }| {
        let scenario = &scenarios[scenario];
        let hash = format!("{:016x}", xxh3_64(render(scenario, &[]).as_bytes()));
        if let Some(done) = known.get(&scenario.name).filter(|done| done.hash == hash && done.on == name) {
            return Ok(Some(done.clone()));
        }
        let pairs = play_all(&software, scenario, seed, &directory, Some(LONGEST_MS), stop);
        if pairs.len() < scenario.variants.len() {
            return Ok(None);
        }
        let variants = pairs.iter().map(Pair::done).collect();
        let line = Done { scenario: scenario.name.clone(), hash, on: name.clone(), variants };
        (&log).write_all((serde_json::to_string(&line)? + "\n").as_bytes())?;
        Ok(Some(line))
    });
    let done = done.into_iter().collect::<io::Result<Vec<_>>>().with_context(|| file.display().to_string())?;
    let done: Vec<&Done> = done.iter().flatten().collect();
    let table = directory.join(format!("on-{}.md", on.word()));
    fs::write(&table, markdown(&done, &name)).with_context(|| table.display().to_string())?;
    match args.format {
        RunFormat::Json => print(&(serde_json::to_string_pretty(&done)? + "\n"))?,
        RunFormat::Human | RunFormat::Junit => print(&summary(&done, &name, &table))?,
    }
    Ok(match (done.len() == all, done.iter().all(|done| done.is_same())) {
        (false, _) => Exit::Broken,
        (true, false) => Exit::Unexpected,
        (true, true) => Exit::AsExpected,
    })
}

/// Prints both reports on one scenario.
fn one(
    args: &RunArgs,
    software: &Software,
    scenario: &Scenario,
    directory: &Path,
    stop: &AtomicBool,
) -> anyhow::Result<Exit> {
    let name = software.name();
    let pairs = play_all(software, scenario, args.seed.unwrap_or(scenario.seed), directory, None, stop);
    let mut reports = Vec::new();
    for Pair { simulated, real } in &pairs {
        reports.push(simulated.clone());
        match real {
            Ok(real) => reports.push(real.clone()),
            Err(missing) => {
                let what = match simulated.label.as_str() {
                    "-" => scenario.name.clone(),
                    label => format!("{}, {label},", scenario.name),
                };
                let _ = writeln!(io::stderr(), "{what} is not playable on {name}: it needs {missing}");
            }
        }
    }
    let played = pairs.iter().filter(|pair| pair.real.is_ok()).count();
    if played == 0 {
        complain(&format!("no variant of {} can be played on {name}", scenario.name));
        return Ok(Exit::Usage);
    }
    match args.format {
        RunFormat::Json => print(&Report::of(&reports).to_json())?,
        RunFormat::Junit => print(&junit(&reports)?)?,
        RunFormat::Human => {
            for report in &mut reports {
                let place = report.on.as_ref().map_or("simulated", |_| args.on.map_or("", On::word));
                report.label = if report.label == "-" { place.to_owned() } else { format!("{} {place}", report.label) };
            }
            let detail = if args.verbose { Detail::Everything } else { Detail::Brief };
            let same = pairs.iter().filter(|pair| pair.done().is_same).count();
            let mut text = human(&reports, stdout_look(), detail);
            let _ = writeln!(text, "The same verdict on {name}: {same} of {played} variants");
            let mut hidden: Vec<&String> = reports.iter().flat_map(|report| &report.not_observed).collect();
            hidden.sort_unstable();
            hidden.dedup();
            if !hidden.is_empty() {
                let hidden: Vec<&str> = hidden.into_iter().map(String::as_str).collect();
                let _ = writeln!(text, "Not checked there, because only a simulation sees it: {}", hidden.join(", "));
            }
            print(&text)?;
        }
    }
    Ok(Exit::of_runs(&reports))
}

/// Every variant, until somebody wants to stop. `longest_ms`: those that take longer are not played.
fn play_all(
    software: &Software,
    scenario: &Scenario,
    seed: u64,
    directory: &Path,
    longest_ms: Option<u64>,
    stop: &AtomicBool,
) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for variant in 0..scenario.variants.len() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let outcome = run_one(scenario, variant, seed);
        let simulated = RunReport::of(scenario, variant, &outcome);
        let needs_time = longest_ms.filter(|longest| simulated.sim_ms > *longest);
        let missing = missing(software, scenario, variant)
            .or_else(|| needs_time.map(|_| format!("{} of real time", seconds(simulated.sim_ms))));
        let real = match missing {
            Some(missing) => Err(missing),
            None => Ok(play_one(software, (scenario, variant), directory, (&outcome, &simulated))),
        };
        pairs.push(Pair { simulated, real });
    }
    pairs
}

fn play_one(
    software: &Software,
    (scenario, variant): (&Scenario, usize),
    directory: &Path,
    (simulation, simulated): (&RunOutcome, &RunReport),
) -> RunReport {
    let name = software.name();
    let title = match simulated.label.as_str() {
        "-" => scenario.name.clone(),
        label => format!("{} {label}", scenario.name),
    };
    let say = move |what: &str| drop(writeln!(io::stderr(), "{title}: {what}"));
    say(&format!("starting {name}"));
    let files = directory.join(&scenario.name).join(format!("processes-{variant}"));
    // What an earlier run left there.
    let _ = fs::remove_dir_all(&files);
    let phase = move |phase| match phase {
        Phase::Workload => say("the cluster is ready"),
        Phase::Healed => say("the clients are done"),
        Phase::FinalRead => say("everything is read again"),
        Phase::Done => {}
    };
    // Processes get absolute paths.
    let files = std::path::absolute(&files).unwrap_or(files);
    let outcome = play(software, (scenario, variant), simulation, &files, phase);
    let report = RunReport::on_real_processes((scenario, variant), &outcome, simulated, name);
    // What the processes said may explain what is unexpected. Their data takes too much room.
    let removed = match report.verdict {
        Verdict::AsExpected => fs::remove_dir_all(&files),
        Verdict::Unexpected | Verdict::Unfinished | Verdict::Panicked => remove_folders(&files),
    };
    if let Err(error) = removed {
        complain(&format!("{}: {error}", files.display()));
    }
    report
}

fn remove_folders(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// The scenarios that are done; of one that was played again the last line counts.
fn read(file: &Path) -> BTreeMap<String, Done> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Done>(line).ok());
    lines.map(|done| (done.scenario.clone(), done)).collect()
}

/// Scenarios with the same verdict, with another one, and those that were not played.
fn sorted<'a>(done: &[&'a Done]) -> [Vec<&'a Done>; 3] {
    let (played, left_out): (Vec<&Done>, Vec<&Done>) =
        done.iter().copied().partition(|done| done.variants.iter().any(|variant| variant.real.is_some()));
    let (same, different) = played.into_iter().partition(|done| done.is_same());
    [same, different, left_out]
}

fn summary(done: &[&Done], name: &str, table: &Path) -> String {
    let [same, different, left_out] = sorted(done);
    let played = same.len() + different.len();
    let mut text = format!("{} of {played} scenarios have the same verdict on {name}\n", same.len());
    for done in different {
        for variant in done.variants.iter().filter(|variant| variant.real.is_some() && !variant.is_same) {
            let remark = variant.remarks.first().map(String::as_str).unwrap_or_default();
            let _ = writeln!(text, "  {} {}: {remark}", done.scenario, variant.label);
        }
    }
    let _ = writeln!(text, "{} need what only a simulation has\ntable: {}", left_out.len(), table.display());
    text
}

/// The table of `docs/fidelity.md`.
fn markdown(done: &[&Done], name: &str) -> String {
    let [same, different, left_out] = sorted(done);
    let mut text = format!("| Scenario | Variant | Simulated | {name} | Same verdict |\n|---|---|---|---|---|\n");
    for done in same.iter().chain(&different) {
        for variant in &done.variants {
            let Some(real) = &variant.real else { continue };
            let verdict = match variant.is_same {
                true => "yes".to_owned(),
                false => format!("no: {}", variant.remarks.join("; ").replace('|', "\\|")),
            };
            let DoneVariant { label, simulated, .. } = variant;
            let _ = writeln!(text, "| `{}` | {label} | {simulated} | {real} | {verdict} |", done.scenario);
        }
    }
    let _ = writeln!(text, "\nNot played, because they need what only a simulation has:\n");
    let mut needs: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for done in left_out {
        let need = done.variants.iter().flat_map(|variant| &variant.remarks).next();
        needs.entry(need.map_or("", String::as_str)).or_default().push(format!("`{}`", done.scenario));
    }
    for (need, scenarios) in needs {
        let _ = writeln!(text, "- {need}: {}", scenarios.join(", "));
    }
    text
}
