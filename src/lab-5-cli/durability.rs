//! `faultline durability`: what each value of acks risks and costs, as one picture.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context as _;
use clap::Args;
use faultline_apps::durability::{Cluster, Durability, Plan, PlanError, Results};
use faultline_report::SCHEMA;

use super::pool::{self, Task};
use super::{Exit, HumanOrJson, announce_report, inform, print, stdout_look};

const SEEDS: u64 = 20;
const SCHEDULES: u32 = 200;

/// Draw what acks=0, 1 and all risk, and what they cost.
///
/// Eight incidents hit five settings, from acks=0 to acks=all with min.insync.replicas=2 and flush.messages=1. A search
/// says whether a setting can lose records, and runs at random moments say how often it does. The result is one picture
/// for a design document, and a report with a scenario for each loss. That takes about a minute on two cores.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline durability
  faultline durability --properties server.properties --scenario our-load.toml --out design/kafka

Exit codes:
  0  the report is written
  2  wrong usage, or a bad file
  3  runs could not finish")]
pub struct DurabilityArgs {
    #[command(flatten)]
    cluster: ClusterFiles,
    /// Runs at random moments, for each incident and setting.
    #[arg(long, value_name = "N", default_value_t = SEEDS, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    seeds: u64,
    /// The most schedules that the search tries, for each incident and setting.
    #[arg(long, value_name = "N", default_value_t = SCHEDULES, value_parser = clap::value_parser!(u32).range(1..))]
    schedules: u32,
    /// Runs at the same time [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = HumanOrJson::Human)]
    format: HumanOrJson,
    /// Directory for the picture, as SVG and PNG, and for the report.
    #[arg(long, value_name = "DIR", default_value = "reports/durability")]
    out: PathBuf,
    /// Open the report in the browser.
    #[arg(long)]
    open: bool,
}

// These options describe the user's cluster.
#[derive(Args, Debug)]
struct ClusterFiles {
    /// The release of Apache Kafka, with its defaults and known defects [default: 4.4, or what the scenario says]
    #[arg(long, value_name = "RELEASE")]
    kafka: Option<String>,
    /// The server.properties of your brokers.
    #[arg(long, value_name = "FILE")]
    properties: Option<PathBuf>,
    /// The properties file of your producers.
    #[arg(long, value_name = "FILE")]
    producer: Option<PathBuf>,
    /// A scenario with your brokers, topics and load. Its faults are not used.
    #[arg(long, value_name = "FILE")]
    scenario: Option<PathBuf>,
}

impl ClusterFiles {
    fn cluster(&self) -> Cluster<'_> {
        Cluster {
            kafka: self.kafka.as_deref(),
            properties: self.properties.as_deref(),
            producer: self.producer.as_deref(),
            scenario: self.scenario.as_deref(),
        }
    }

    /// The options as they are typed, each after a space.
    fn options(&self) -> String {
        let files = [("properties", &self.properties), ("producer", &self.producer), ("scenario", &self.scenario)];
        let files =
            files.into_iter().filter_map(|(name, path)| Some(format!(" --{name} {}", path.as_ref()?.display())));
        self.kafka.iter().map(|kafka| format!(" --kafka {kafka}")).chain(files).collect()
    }
}

pub fn durability(args: &DurabilityArgs) -> anyhow::Result<Exit> {
    let plan = match Plan::of(&args.cluster.cluster()) {
        Err(PlanError::Files(mistakes)) => return Err(mistakes.into()),
        plan => plan?,
    };
    for note in plan.notes() {
        inform(&format!("note: {note}"));
    }
    let cannot_write = || format!("cannot write the report to {}", args.out.display());
    fs::create_dir_all(args.out.join("losses")).with_context(cannot_write)?;
    let tasks: Vec<Task> = (0..Plan::CELLS).map(|cell| Task { scenario: cell, variant: 0, seed: 0 }).collect();
    let cells = pool::run_all(&tasks, args.jobs, |cell, _| plan.measure(cell, args.seeds, args.schedules));
    let mut command = format!("faultline durability{}", args.cluster.options());
    command.extend((args.seeds != SEEDS).then(|| format!(" --seeds {}", args.seeds)));
    command.extend((args.schedules != SCHEDULES).then(|| format!(" --schedules {}", args.schedules)));
    let results = Results { schema: SCHEMA, command, cells };
    let report = Durability { plan: &plan, results: &results };
    write(&args.out, &report).with_context(cannot_write)?;
    print(&match args.format {
        HumanOrJson::Human => report.text(stdout_look()),
        HumanOrJson::Json => report.json(),
    })?;
    inform(&format!("picture: {}", args.out.join("durability.png").display()));
    announce_report(&args.out.join("report.html"), args.open);
    Ok(if results.cells.iter().all(|cell| cell.unfinished == 0) { Exit::AsExpected } else { Exit::Broken })
}

fn write(directory: &Path, report: &Durability<'_>) -> io::Result<()> {
    // An earlier report may have left the files of losses that this one does not have.
    for cell in &report.results.cells {
        for ending in ["toml", "svg"] {
            let _ = fs::remove_file(directory.join(format!("losses/{}.{ending}", cell.name())));
        }
    }
    for (name, text) in report.files().map_err(io::Error::other)? {
        fs::write(directory.join(name), text)?;
    }
    fs::write(directory.join("durability.png"), report.picture().png()?)
}
