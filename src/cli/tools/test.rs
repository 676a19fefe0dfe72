//! The arguments of `faultline test`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;

use super::serve::login;
use crate::RunFormat;

/// Crash your program, its brokers and its database (experimental).
///
/// The program runs unmodified on simulated time, against three simulated brokers. It finds them in
/// BOOTSTRAP_SERVERS and under any name at port 9092, also with SASL or TLS. It fails an incident
/// if its result differs from that without faults. The result is what --check prints, and what its
/// output topics hold. A service also fails if it ends, stops reading or spins while input waits.
/// This needs Linux on x86-64. It is no security sandbox.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline test -- python orders.py
  faultline test --check 'sqlite3 shop.db \"select count(*) from orders\"' -- python shop.py
  faultline test --with 'db=postgres -D data' --check 'psql -h db -f totals.sql' -- ./shop
  faultline test --processed 'billed {value}' -- python billing.py
  faultline test --processed 'at offset {offset}' --input 'python orders.py' -- ./billing

Exit codes:
  0  the program passed every incident that happened, and the search
  1  it failed one
  2  wrong usage, the check is inconclusive, no incident happened, no run could have shown
     skipped input, or the program cannot be simulated here
  3  a run could not finish")]
pub struct TestArgs {
    /// A shell command that prints the program's result. It runs at the end of each run, with the
    /// program's files and companions, and must print the same as without faults.
    #[arg(long, value_name = "COMMAND")]
    pub check: Option<String>,
    /// Start a companion, such as a database, on a machine with this name. Its ports also answer on
    /// the program's localhost. May be given several times.
    #[arg(long, value_name = "NAME=COMMAND", value_parser = companion)]
    pub with: Vec<(String, String)>,
    /// What the program prints for each record that it has processed, with {value} or {offset}. It
    /// may also have {partition}, and {} for any text.
    #[arg(long, value_name = "TEXT")]
    pub processed: Option<String>,
    /// A file with one JSON value on each line, or a shell command that writes the input [default:
    /// 1000 numbers]
    #[arg(long, value_name = "FILE|COMMAND")]
    pub input: Option<String>,
    /// The field of those JSON values that is the record's key [default: no key]
    #[arg(long, value_name = "FIELD", requires = "input")]
    pub key: Option<String>,
    /// The number of partitions of each topic.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u16).range(1..=100)
    )]
    pub partitions: u16,
    /// A variable for all commands. Without a value it is inherited. Of an inherited or a secret
    /// one, the scenario files have only the name.
    #[arg(long, value_name = "KEY=VALUE", value_parser = variable)]
    pub env: Vec<Variable>,
    /// A SASL login that the brokers know. Its password is not saved [default: any with PLAIN. For
    /// SCRAM, a password in --env or among the arguments]
    #[arg(long, value_name = "USER:PASSWORD", value_parser = login)]
    pub login: Vec<(String, String)>,
    /// The program's own PEM file of certificate authorities. Runs put the brokers' CA there.
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<String>,
    /// The topic that the program reads [default: the first that it asks for and does not write]
    #[arg(long, value_name = "NAME")]
    pub topic: Option<String>,
    /// Create this topic too, for a client that does not ask for its topics by name. May be given
    /// several times.
    #[arg(long, value_name = "NAME")]
    pub create_topic: Vec<String>,
    /// The number of distinct records that it must leave in the topic that it writes most. Other
    /// topics are still counted, and 0 counts none [default: as many as without faults]
    #[arg(long, value_name = "N")]
    pub outputs: Option<u64>,
    /// Also fail if an output topic repeats a record. Without --check, also if a record is
    /// processed twice.
    #[arg(long)]
    pub exactly_once: bool,
    /// Run only the incidents whose names begin like this. `search` is the search for further ones.
    /// May be given several times.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub incident: Vec<String>,
    /// Leave out the incidents whose names begin like this, such as aborted-input if no producer of
    /// the input has transactions.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub skip: Vec<String>,
    /// Run the other incidents after one has failed [default: stop at the first failure]
    #[arg(long)]
    pub keep_going: bool,
    /// Search for this long, such as 10m [default: as many runs as the incidents had, if they pass]
    #[arg(long, value_name = "DURATION", value_parser = faultline_scenario::parse_duration)]
    pub time: Option<std::time::Duration>,
    /// Runs of each incident. The seed moves the start of the program and of the fault [default: 2
    /// where the moment matters, and otherwise 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub seeds: Option<u64>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = RunFormat::Human)]
    pub format: RunFormat,
    /// The number of parallel runs [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Directory for the scenario files.
    #[arg(long, value_name = "DIR", default_value = "reports/test")]
    pub out: PathBuf,
    /// The program and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// A value of `--env`.
#[derive(Clone, Debug)]
pub struct Variable {
    pub name: String,
    pub value: String,
    pub is_inherited: bool,
}

/// Send the lines of a file to the brokers in BOOTSTRAP_SERVERS, for `faultline test --input`.
#[derive(Args, Debug)]
pub struct FeedArgs {
    pub file: PathBuf,
    pub topic: String,
    pub partitions: u16,
    /// The field that is a record's key.
    pub key: Option<String>,
    /// The file has copies of records, which are sent in a transaction that is aborted.
    #[arg(long)]
    pub abort: bool,
}

fn companion(text: &str) -> anyhow::Result<(String, String)> {
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let parts =
        text.split_once('=').filter(|(name, command)| is_name(name) && !command.trim().is_empty());
    let (name, command) =
        parts.context("expected a host name and a command, such as 'db=postgres -D data'")?;
    Ok((name.to_owned(), command.to_owned()))
}

fn variable(text: &str) -> anyhow::Result<Variable> {
    if let Some((name, value)) = text.split_once('=') {
        return Ok(Variable { name: name.into(), value: value.into(), is_inherited: false });
    }

    let value = std::env::var(text).ok();
    let value = value.context("expected KEY=VALUE, or the name of a variable that is set")?;
    Ok(Variable { name: text.into(), value, is_inherited: true })
}
