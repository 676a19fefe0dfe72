//! The arguments of `faultline assess`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use faultline_config::ClientProfile;

/// Find which of your topics can lose data or stall, and the fixes.
///
/// Your cluster is read from its files or from its brokers, and simulated with its real placement
/// of replicas. Each broker, disk and zone fails in turn. The fixes are simulated too, and written
/// for Kafka's tools. Faultline sends only requests that read, and never applies a fix.
///
/// Only the files on the command line are opened. Scripts, images, application code, the
/// environment and other services are not looked at.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline assess server.properties topics.txt --racks 1=a,2=b,3=c \\
      --producer producer.properties
  faultline assess topics.txt --producer 'clicks.*=analytics.properties' \\
      --producer others.properties
  faultline assess compose.yaml
  faultline assess --bootstrap-server kafka-1:9094 --command-config admin.properties
  faultline assess --bootstrap-server kafka-1:9092 --restart 3
  faultline assess topics.txt --baseline main/report.json
  faultline assess reports/assess/snapshot.json --require 'payments.* survives any zone'

Exit codes:
  0  the report is written, and the policy holds. With --restart: the restart is safe
  1  the policy is broken, a plan cannot end, or the restart is not safe. With --baseline:
     something became less safe, or a topic or node has vanished
  2  wrong usage, or a file that is not understood. Or a rule, --baseline or --restart needs a
     fact that is missing or unresolved. The message says what to give
  3  a run could not finish")]
pub struct AssessArgs {
    /// server.properties, the output of `kafka-topics --describe` or `kcat -L -J`, a Compose file,
    /// Strimzi's resources, a reassignment plan, a snapshot, or the output of
    /// `kafka-consumer-groups --describe` or `kafka-metadata-quorum describe --replication`. Each
    /// is recognized by its content.
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The settings of your producers: Java's or librdkafka's properties, or Spring Boot's. Repeat
    /// it with patterns of topics, as in 'payments.*=payments.properties'. A plain FILE is for all
    /// other topics [default: Java's defaults]
    #[arg(long, value_name = "[PATTERN=]FILE")]
    pub producer: Vec<String>,
    /// The library of your producers, such as librdkafka, sarama or "kafka-python 2.0" [default:
    /// what the files show, or java]
    #[arg(long, value_name = "NAME", value_parser = crate::clients::named)]
    pub client: Option<&'static ClientProfile>,
    /// The zone of each broker and controller, where the files do not say.
    #[arg(long, value_name = "ID=ZONE,…")]
    pub racks: Option<String>,
    /// The release of Apache Kafka, with its defaults and known defects [default: what the inputs
    /// show, or 4.4]
    #[arg(long, value_name = "RELEASE")]
    pub kafka: Option<String>,
    /// Read a running cluster, and save it as snapshot.json without secrets.
    #[arg(long, value_name = "HOST:PORT,…")]
    pub bootstrap_server: Option<String>,
    /// The properties with which to connect: TLS and SASL, as for Kafka's own tools.
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    pub command_config: Option<PathBuf>,
    /// Only say whether this node may restart now, by the exit code. It simulates nothing, and
    /// writes no file.
    #[arg(long, value_name = "ID", conflicts_with_all = ["require", "policy", "baseline", "open"])]
    pub restart: Option<String>,
    /// Print only what has changed since this report.json, as Markdown.
    #[arg(long, value_name = "FILE")]
    pub baseline: Option<PathBuf>,
    /// A rule that must hold: 'payments.* survives any zone', or 'logs loses nothing in any
    /// broker'.
    #[arg(long, value_name = "RULE")]
    pub require: Vec<String>,
    /// A file with one such rule on each line.
    #[arg(long, value_name = "FILE")]
    pub policy: Option<PathBuf>,
    /// The seeds for each class of partitions. Its worst run counts.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u64).range(1..=1_000)
    )]
    pub seeds: u64,
    /// The number of parallel runs [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    pub format: Format,
    /// Describe every class of topics, and name every topic.
    #[arg(long, short)]
    pub verbose: bool,
    /// Directory for the page, the fixes and the scenarios.
    #[arg(long, value_name = "DIR", default_value = "reports/assess")]
    pub out: PathBuf,
    /// Open the page in the browser.
    #[arg(long)]
    pub open: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Format {
    Human,
    Markdown,
    Json,
    Junit,
}
