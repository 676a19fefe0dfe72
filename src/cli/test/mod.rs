//! `faultline test` takes a user's program through common incidents. Each incident is a scenario file that it writes.

mod baseline;
mod blame;
pub mod feed;
mod file;
mod incidents;
mod summary;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use faultline_judge::RunOutcome;
use faultline_report::{Figure, RunReport, Verdict};
use faultline_runner::run::{Options, run_without_results};
use faultline_scenario::{Scenario, is_private_topic, name_of_command};
use faultline_trace::CommandEvent;
use itertools::Itertools as _;

use self::baseline::Baseline;
pub use self::blame::blame;
use self::incidents::{Incident, Seeds};
use self::summary::Summary;
use super::pool::{self, Task};
use super::serve::login;
use super::{Exit, RunFormat, inform};

/// Test your program: crash it, its brokers and its database.
///
/// The program runs unmodified on simulated time, against three simulated brokers. It finds them in BOOTSTRAP_SERVERS
/// and under any name at port 9092, also with SASL or TLS. It fails an incident if its result differs from that without
/// faults. The result is what --check prints, and what its output topics hold. This needs Linux on x86-64. It is no
/// security sandbox.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline test -- python orders.py
  faultline test --check 'sqlite3 shop.db \"select count(*) from orders\"' -- python shop.py
  faultline test --with 'db=postgres -D data' --check 'psql -h db -f totals.sql' -- ./shop
  faultline test --processed 'billed {value}' -- python billing.py
  faultline test --processed 'at offset {offset}' --input 'python orders.py' -- ./billing

Exit codes:
  0  the program passed every incident
  1  it failed one
  2  wrong usage, the check is inconclusive, or the program cannot be simulated here
  3  a run could not finish")]
pub struct TestArgs {
    /// A shell command that prints the program's result. It runs at the end of each run, with the program's files and
    /// companions, and must print the same as without faults.
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// Start a companion, such as a database, on a machine with this name. Its ports also answer on the program's
    /// localhost. May be given several times.
    #[arg(long, value_name = "NAME=COMMAND", value_parser = companion)]
    with: Vec<(String, String)>,
    /// What the program prints for each record that it has processed, with {value} or {offset}. It may also have
    /// {partition}, and {} for any text.
    #[arg(long, value_name = "TEXT")]
    processed: Option<String>,
    /// A file with one JSON value on each line, or a shell command that writes the input [default: 1000 numbers]
    #[arg(long, value_name = "FILE|COMMAND")]
    input: Option<String>,
    /// The field of those JSON values that is the record's key [default: no key]
    #[arg(long, value_name = "FIELD", requires = "input")]
    key: Option<String>,
    /// The number of partitions of each topic.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=100))]
    partitions: u16,
    /// A variable for all commands. Without a value it is inherited. It is saved in the scenario files.
    #[arg(long, value_name = "KEY=VALUE", value_parser = variable)]
    env: Vec<(String, String)>,
    /// A SASL login that the brokers know. It is saved in the scenario files [default: any with PLAIN. For SCRAM, a
    /// password in --env or among the arguments]
    #[arg(long, value_name = "USER:PASSWORD", value_parser = login)]
    login: Vec<(String, String)>,
    /// The program's own PEM file of certificate authorities. Runs put the brokers' CA there.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    /// The topic that the program reads [default: the first that it asks for and does not write]
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Create this topic too, for a client that does not ask for its topics by name. May be given several times.
    #[arg(long, value_name = "NAME")]
    create_topic: Vec<String>,
    /// The number of distinct records that it must leave in the topic that it writes most. 0 checks none [default: as
    /// many as without faults]
    #[arg(long, value_name = "N")]
    outputs: Option<u64>,
    /// Also fail if an output topic repeats a record. Without --check, also if a record is processed twice.
    #[arg(long)]
    exactly_once: bool,
    /// Run only this incident, or all with this prefix. May be given several times.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    incident: Vec<String>,
    /// Runs of each incident. The seed moves the start of the program and of the fault [default: 2 where the moment
    /// matters, and otherwise 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    seeds: Option<u64>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = RunFormat::Human)]
    format: RunFormat,
    /// The number of parallel runs [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Directory for the scenario files.
    #[arg(long, value_name = "DIR", default_value = "reports/test")]
    out: PathBuf,
    /// The program and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl TestArgs {
    /// The name of the program's machine.
    fn name(&self) -> String {
        let name = name_of_command(&self.command);
        let is_taken = name == file::INPUT || self.with.iter().any(|(other, _)| *other == name);
        if is_taken { format!("{name}-service") } else { name }
    }
}

fn companion(text: &str) -> anyhow::Result<(String, String)> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let parts = text.split_once('=').filter(|(name, command)| is_name(name) && !command.trim().is_empty());
    let (name, command) = parts.context("expected a host name and a command, such as 'db=postgres -D data'")?;
    Ok((name.to_owned(), command.to_owned()))
}

fn variable(text: &str) -> anyhow::Result<(String, String)> {
    Ok(match text.split_once('=') {
        Some((key, value)) => (key.to_owned(), value.to_owned()),
        None => {
            (text.to_owned(), std::env::var(text).context("expected KEY=VALUE, or the name of a variable that is set")?)
        }
    })
}

/// One run of an incident.
struct Run {
    incident: Incident,
    scenario: Scenario,
    report: RunReport,
    /// The time of a commit that was ahead of the work.
    ahead: Option<Duration>,
    /// The program has exited with an error.
    has_failed: bool,
    /// The topics that it has written, and does not write without faults.
    new_outputs: Vec<String>,
}

pub fn test(args: &TestArgs) -> anyhow::Result<Exit> {
    // A mistake in the file of records must not wait for the first runs.
    feed::command(args, "")?;
    inform(&format!("Running {} without faults.", args.name()));
    let (baseline, calm) = Baseline::of(args)?;
    inform(&summary::of_baseline(args, &baseline));
    let mut runs = run_all(args, &baseline, &selected(args, baseline.incidents())?)?;
    // A program that exits in an outage has shown what follows its retries. Minutes of restarts would only cost time.
    let waited = runs.iter().filter(|run| run.report.verdict == Verdict::AsExpected && !run.has_failed);
    let longer = waited
        .filter_map(|run| run.incident.longer.as_deref())
        .dedup_by(|a, b| a.name == b.name)
        .cloned()
        .collect_vec();
    if !longer.is_empty() {
        runs.extend(run_all(args, &baseline, &longer)?);
    }
    // The code that handles an error can fail too.
    let passed = runs.iter().filter(|run| run.report.verdict == Verdict::AsExpected && !run.new_outputs.is_empty());
    let of_handlers = passed
        .dedup_by(|a, b| a.incident.name == b.incident.name)
        .flat_map(|run| {
            run.new_outputs.iter().map(|topic| run.incident.clone().with_failed_send(topic, run.report.seed))
        })
        .collect_vec();
    if !of_handlers.is_empty() {
        runs.extend(run_all(args, &baseline, &of_handlers)?);
    }
    // The order of events shows a commit ahead of the work. A crash at that moment shows what it costs.
    if runs.iter().all(|run| run.report.shown(Figure::Skipped) == 0)
        && let Some((run, at)) = runs.iter().find_map(|run| Some((run, run.ahead?)))
    {
        let incident = run.incident.clone().with_crash_at("commit-ahead-of-work", at, run.report.seed, &baseline);
        runs.extend(run_all(args, &baseline, &[incident])?);
    }
    // The report explains one failed run. It prefers missing records to repeated ones, and then the earliest run.
    let harm = |Run { report, .. }: &Run| {
        let missed = report.counts.gone + report.missing() + report.shown(Figure::Skipped) + report.counts.unprocessed;
        [report.shown(Figure::WrongResults), missed, report.duplicated() + report.repeated_outputs()].map(|it| it > 0)
    };
    let failed = (0..runs.len()).rev().filter(|at| runs[*at].report.verdict != Verdict::AsExpected);
    let explained = failed.max_by_key(|at| harm(&runs[*at]));
    if let Some(Run { scenario, report, .. }) = explained.map(|at| &mut runs[at])
        && let Some(outcome) = confirm(scenario, 0, report)
    {
        blame(scenario, 0, &outcome, &baseline.reference, report);
    }
    let runs = Vec::from_iter(runs.into_iter().map(|run| run.report));
    Summary { args, baseline: &baseline, calm: &calm, runs: &runs, explained }.print()?;
    let exit = Exit::of_runs(&runs);
    let is_judged = |run: &RunReport| run.results().all(|it| it.topic.is_some() || it.is_right.is_some());
    ensure!(
        exit != Exit::AsExpected || runs.iter().all(is_judged),
        "faults changed the input, so the check could not rule. Let --input send with acks=all and idempotence"
    );
    Ok(exit)
}

fn selected(args: &TestArgs, all: Vec<Incident>) -> anyhow::Result<Vec<Incident>> {
    let matches = |wanted: &str, name: &String| {
        // A long outage follows from its short one.
        let wanted = wanted.trim_end_matches("-for-long");
        name == wanted || (name.starts_with(wanted) && all.iter().all(|it| it.name != *wanted))
    };
    if let Some(unknown) = args.incident.iter().find(|wanted| !all.iter().any(|it| matches(wanted, &it.name))) {
        bail!("this program has no incident `{unknown}`. Choose from {}", all.iter().map(|it| &it.name).join(", "));
    }
    let is_wanted =
        |it: &&Incident| args.incident.is_empty() || args.incident.iter().any(|wanted| matches(wanted, &it.name));
    Ok(all.iter().filter(is_wanted).cloned().collect())
}

fn run_all(args: &TestArgs, baseline: &Baseline, incidents: &[Incident]) -> anyhow::Result<Vec<Run>> {
    let scenarios: Vec<Scenario> =
        incidents.iter().map(|it| it.scenario(args, baseline, baseline.duration)).try_collect()?;
    let mut tasks = Vec::new();
    for (scenario, incident) in incidents.iter().enumerate() {
        let seeds = match incident.seeds {
            Seeds::Any(usual) => 1..=args.seeds.unwrap_or(usual),
            Seeds::Only(seed) => seed..=seed,
        };
        tasks.extend(seeds.map(|seed| Task { scenario, variant: 0, seed }));
    }
    let done = AtomicUsize::new(0);
    Ok(pool::run_all(&tasks, args.jobs, |_, Task { scenario: at, seed, .. }| {
        let (incident, scenario) = (incidents[at].clone(), scenarios[at].clone());
        let mut outcome = run_without_results(Options::default(), &scenario, 0, seed);
        baseline.reference.judge(&scenario.variants[0], &mut outcome);
        let report = RunReport::of(&scenario, 0, &outcome);
        // A terminal has a progress bar instead.
        if !std::io::stderr().is_terminal() {
            let result = if report.verdict == Verdict::AsExpected { "passed".to_owned() } else { report.headline() };
            let nth = done.fetch_add(1, Ordering::Relaxed) + 1;
            inform(&format!("[{nth}/{}] {}, seed {seed}: {result}", tasks.len(), incident.name));
        }
        let ahead = outcome.timeline.program(&[&args.name()]).commit_ahead_of_work();
        let events = outcome.timeline.program(&[&args.name()]).events().map(|(_, what)| what);
        let has_failed = events
            .take_while(|what| **what != CommandEvent::Terminated)
            .any(|what| matches!(what, CommandEvent::Exited { code } if *code != 0));
        let written = outcome.timeline.topics_written_by(&[&args.name()]).into_iter();
        let is_new = |topic: &&str| !is_private_topic(topic) && baseline.outputs.iter().all(|it| it.topic != *topic);
        let new_outputs = written.filter(is_new).map(str::to_owned).collect();
        Run { incident, scenario, report, has_failed, new_outputs, ahead: ahead.map(|at| at.since(outcome.started_at)) }
    }))
}

/// Runs a failing seed of a command again, because a program can see things that no seed decides.
/// Returns that run if it went the same way.
pub fn confirm(scenario: &Scenario, variant: usize, report: &mut RunReport) -> Option<RunOutcome> {
    if report.verdict != Verdict::Unexpected || report.applications.is_empty() {
        return None;
    }
    let (again, _) =
        super::logging::captured(|| run_without_results(Options::default(), scenario, variant, report.seed));
    report.is_unrepeatable = format!("{:016x}", again.digest) != report.digest;
    if report.is_unrepeatable {
        let why = "this seed went differently in a second run, so it may not replay. A command depends on something \
                   that is not simulated, such as the times of files";
        report.problems.push(why.to_owned());
    }
    (!report.is_unrepeatable).then_some(again)
}
