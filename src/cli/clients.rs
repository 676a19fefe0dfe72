//! `faultline clients`: what the defaults of each client library lose.

use std::path::PathBuf;

use clap::Args;
use faultline_clients::{Case, Cell, INCIDENTS, Table, profiles};
use faultline_config::ClientProfile;
use faultline_run_report::SCHEMA;
use faultline_run_report::folder::OutputFolder;
use faultline_scenario::escape::printable_path;
use itertools::Itertools as _;

use super::pool;
use super::{Exit, HumanOrJson, SHIPPED, folders, inform, print, stdout_look, to_json};

const SEEDS: u64 = 20;

/// Show what the defaults of each client library lose, and which setting fixes it.
///
/// Four incidents hit each library: a leader's crash, a rolling restart, a killed consumer and a
/// slow handler. Every fix was tried, and has the name that the library gives it. All libraries
/// take about a minute on two cores.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline clients sarama
  faultline clients --out design/clients
  faultline clients --profiles

Exit codes:
  0  the table is written
  2  wrong usage
  3  runs could not finish, or showed a bug")]
pub struct ClientsArgs {
    /// The libraries, such as librdkafka or "kafka-python 2.0" [default: all]
    #[arg(value_name = "NAME", value_parser = named)]
    clients: Vec<&'static ClientProfile>,
    /// Print the defaults and behaviours of all libraries as Markdown, and run nothing.
    #[arg(long, exclusive = true)]
    profiles: bool,
    /// Runs for each library and incident.
    #[arg(
        long,
        value_name = "N",
        default_value_t = SEEDS,
        value_parser = clap::value_parser!(u64).range(1..=100_000)
    )]
    seeds: u64,
    /// The number of parallel runs [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = HumanOrJson::Human)]
    format: HumanOrJson,
    /// Directory for the picture and the report.
    #[arg(long, value_name = "DIR", default_value_os_t = folders::default_for("clients"))]
    out: PathBuf,
}

/// Reads the name of a client library on the command line.
pub fn named(name: &str) -> Result<&'static ClientProfile, String> {
    let names = || ClientProfile::all().iter().map(|profile| profile.name).join(", ");
    ClientProfile::named(name).ok_or_else(|| format!("the clients are {}", names()))
}

pub fn clients(args: &ClientsArgs) -> anyhow::Result<Exit> {
    if args.profiles {
        print(&profiles())?;
        return Ok(Exit::AsExpected);
    }

    let out = OutputFolder::new(&args.out);
    out.check(["README.md", "report.json", "clients.svg"])?;

    let mut incidents = Vec::new();
    for (_, name) in INCIDENTS {
        let shipped =
            SHIPPED.scenarios.iter().find(|shipped| shipped.name == name).expect("it is shipped");
        incidents.push((faultline_scenario::parse(name, "", shipped.text)?, shipped.text));
    }

    let is_wanted =
        |client: &str| args.clients.is_empty() || args.clients.iter().any(|it| it.name == client);
    let cases = incidents.iter().flat_map(|(scenario, text)| {
        let wanted = scenario.variants.iter().positions(|variant| is_wanted(&variant.point[0].1));
        wanted.map(move |variant| Case { scenario, text, variant })
    });
    let cells = Cell::all(&cases.collect_vec(), args.seeds, &pool::of(args.jobs));

    let table = Table { schema: SCHEMA, command: command(args), cells };
    let json = to_json(&table)?;
    table.picture().save(&out, "clients")?;
    out.write("README.md", table.markdown())?;
    out.write("report.json", &json)?;

    print(&if args.format == HumanOrJson::Json { json } else { table.text(stdout_look()) })?;
    inform(&format!("picture: {}", printable_path(&out.path_of("clients.svg"))));
    let is_complete = table.cells.iter().all(|cell| cell.broken == 0);
    Ok(if is_complete { Exit::AsExpected } else { Exit::Broken })
}

/// The command line, with the options that decide the result.
fn command(args: &ClientsArgs) -> String {
    let mut command = "faultline clients".to_owned();
    for ClientProfile { name, .. } in &args.clients {
        command += &if name.contains(' ') { format!(" {name:?}") } else { format!(" {name}") };
    }
    if args.seeds != SEEDS {
        command += &format!(" --seeds {}", args.seeds);
    }
    command
}
