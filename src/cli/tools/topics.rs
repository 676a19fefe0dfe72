//! The arguments of `faultline topics`.

use clap::{Args, Subcommand};
use faultline_world::HostPort;

use crate::HumanOrJson;

/// Create, list, describe, alter or delete topics, as kafka-topics does.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  faultline topics create --bootstrap-server localhost:9092 --replication-factor 1 \\
      --partitions 1 --topic test-topic
  faultline topics create --bootstrap-server localhost:9092 --topic log \\
      --config cleanup.policy=compact
  faultline topics list --bootstrap-server localhost:9092
  faultline topics describe --bootstrap-server localhost:9092 --topic test-topic --format json
  faultline topics alter --bootstrap-server localhost:9092 --topic test-topic --partitions 4
  faultline topics delete --bootstrap-server localhost:9092 --topic test-topic

Exit codes:
  0  done
  1  the cluster rejected the request
  2  wrong usage
  3  no broker responded")]
pub struct TopicsArgs {
    #[command(subcommand)]
    pub verb: Verb,
}

#[derive(Subcommand, Clone, Debug)]
pub enum Verb {
    /// Create a topic.
    Create {
        #[command(flatten)]
        to: Connection,
        /// The name of the topic.
        #[arg(long, value_name = "NAME")]
        topic: String,
        /// Number of partitions [default: the cluster's num.partitions]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Replicas of each partition [default: the cluster's default.replication.factor]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// A property of the topic, such as retention.ms=60000; may be given several times.
        #[arg(long, value_name = "KEY=VALUE", value_parser = property)]
        config: Vec<(String, String)>,
        /// Succeed if the topic already exists.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Print the names of all topics.
    List {
        #[command(flatten)]
        to: Connection,
        /// Leave out internal topics, such as `__consumer_offsets`.
        #[arg(long)]
        exclude_internal: bool,
    },
    /// Print partitions, leaders, replicas and properties.
    Describe {
        #[command(flatten)]
        to: Connection,
        /// One topic [default: all]
        #[arg(long, value_name = "NAME")]
        topic: Option<String>,
        /// Leave out internal topics, such as `__consumer_offsets`.
        #[arg(long)]
        exclude_internal: bool,
        /// Only partitions with fewer in-sync replicas than replicas.
        #[arg(long)]
        under_replicated_partitions: bool,
        /// Only partitions without a leader.
        #[arg(long)]
        unavailable_partitions: bool,
    },
    /// Give a topic more partitions.
    Alter {
        #[command(flatten)]
        to: Connection,
        /// The name of the topic.
        #[arg(long, value_name = "NAME")]
        topic: String,
        /// The new total number of partitions.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: i32,
        /// Succeed if the topic does not exist.
        #[arg(long)]
        if_exists: bool,
    },
    /// Delete a topic and its records.
    Delete {
        #[command(flatten)]
        to: Connection,
        /// The name of the topic.
        #[arg(long, value_name = "NAME")]
        topic: String,
        /// Succeed if the topic does not exist.
        #[arg(long)]
        if_exists: bool,
    },
}

#[derive(Args, Clone, Debug)]
pub struct Connection {
    /// Brokers of the cluster. One that responds is enough.
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', required = true)]
    pub bootstrap_server: Vec<HostPort>,
    /// How long to wait for the cluster's response.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 60,
        value_parser = clap::value_parser!(u64).range(1..=3600)
    )]
    pub timeout: u64,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = HumanOrJson::Human)]
    pub format: HumanOrJson,
}

fn property(text: &str) -> Result<(String, String), String> {
    let wrong = || format!("expected KEY=VALUE, for example retention.ms=60000, not `{text}`");
    let (key, value) = text.split_once('=').ok_or_else(wrong)?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}
