//! The arguments of `faultline serve` and `faultline node`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use faultline_world::HostPort;

use crate::logging::LogArgs;

/// The actions of `faultline node`, each with its help.
pub const NODE_ACTIONS: [(&str, &str); 9] = [
    ("crash", "End it at once, as `kill -9` does. What it has written stays"),
    ("power-loss", "Cut its power. It stops responding, and loses what it has not flushed"),
    ("stop", "Shut it down. Other nodes first take over what it leads"),
    ("start", "Start it again after a crash, a power loss or a stop"),
    ("pause", "Freeze it, as `kill -STOP` does. Connections stay open, and nothing responds"),
    ("isolate", "Cut it off from clients and all other nodes, while it continues to run"),
    ("slow", "Delay everything that it sends or receives by 500 ms"),
    ("reject", "Make a broker respond to clients with --error, and not execute their requests"),
    ("resume", "End a pause, a rejection, and all faults of its network"),
];

/// Run the brokers on real sockets and files, for real Kafka clients.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Examples:\n  faultline serve\n  kcat -b 127.0.0.1:9092 -L\n  faultline serve \
        --brokers 3 --listen 127.0.0.1:19092 --data-dir /tmp/three --rack-names a,b,c\n\n\
        Ctrl-C ends the server. It then prints what the brokers saw: how many records they \
        acknowledged, wrote and sent,\nand how far groups have committed."
)]
pub struct ServeArgs {
    /// How many brokers to run, at most 64; they listen on consecutive ports [default: those of the
    /// directory, or 1]
    #[arg(long)]
    pub brokers: Option<u16>,
    /// How many controllers to run, at most 5. The cluster needs a majority of them. A directory
    /// keeps the number that it began with, unless it has kraft.version=1: then further ones start
    /// as observers [default: those of the directory, or 1]
    #[arg(long, value_name = "N")]
    pub controllers: Option<u16>,
    /// Run each controller in a broker (process.roles=broker,controller). They share a node id and
    /// a directory, and fail together.
    #[arg(long)]
    pub combined: bool,
    /// Where the first controller listens; the others have the next ports. With kraft.version=1 the
    /// metadata log gets these addresses [default: free ports]
    #[arg(long, value_name = "HOST:PORT")]
    pub controller_listen: Option<HostPort>,
    /// Where the first broker listens. Port 0 picks a free port for each broker.
    #[arg(
        long,
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:9092",
        default_value_if("temporary", "true", "127.0.0.1:0")
    )]
    pub listen: HostPort,
    /// Where clients reach the first broker, for example through a mapped port
    /// (advertised.listeners). The others have the next ports. With port 0, each has the port on
    /// which it listens [default: the address of --listen]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<HostPort>,
    /// Where logs are kept, in Kafka's file layout. It is created if needed, and existing data is
    /// reused. It may also be the log directory of a stopped Apache Kafka, or contain those of all
    /// its nodes.
    #[arg(long, value_name = "DIR", default_value = "faultline-data")]
    pub data_dir: PathBuf,
    /// How many log directories each broker has (log.dirs), at most 16. A broker keeps those that
    /// it already has [default: those of the directory, or 1]
    #[arg(long, value_name = "N")]
    pub log_dirs: Option<u16>,
    /// The racks of the brokers (broker.rack), in turn: `a,b` puts the first and the third into
    /// rack a. Replicas are spread over them; with --config
    /// replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector consumers
    /// read in the rack of their client.rack.
    #[arg(long = "rack-names", value_name = "RACK,…", value_delimiter = ',')]
    pub racks: Vec<String>,
    /// Sets one of Kafka's broker properties, such as auto.create.topics.enable=false; may be given
    /// several times. Unless set here, default.replication.factor, offsets.topic.replication.factor
    /// and transaction.state.log.replication.factor are the number of brokers, at most 3,
    /// transaction.state.log.min.isr is 1 with fewer than 3 brokers, and
    /// group.initial.rebalance.delay.ms is 0, as in the server.properties that Kafka comes with.
    #[arg(long, value_name = "KEY=VALUE", value_parser = property)]
    pub config: Vec<(String, String)>,
    /// Break brokers and controllers as the `[[fault]]` entries of this file say; `at` counts from
    /// the start of the server. Processes: crash, crash-loop, power-loss, controlled-shutdown,
    /// restart, pause, pause-loop, resume. Network: all faults, such as partition, delay,
    /// drop-message and reject-client. Disks: disk-full, disk-throttle, write-slow, write-fail,
    /// read-slow, read-fail, fsync-slow, fsync-fail, fsync-lie. If a fault never fires, the exit
    /// code is 1.
    #[arg(long, value_name = "FILE")]
    pub faults: Option<PathBuf>,
    /// Require TLS from clients. They trust ca.pem or truststore.jks (password "changeit") in the
    /// data directory.
    #[arg(long)]
    pub tls: bool,
    /// Require a SASL login with PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512; may be given several times.
    #[arg(long = "login", value_name = "USER:PASSWORD", value_parser = login)]
    pub logins: Vec<(String, String)>,
    /// Port on 127.0.0.1 of a page that shows leaders, ISR and groups, and has buttons to break the
    /// cluster [default: a free one; no page with --temporary]
    #[arg(long, value_name = "PORT")]
    pub page: Option<u16>,
    /// For tests: use free ports and a new directory, print the brokers' addresses on stdout, and
    /// end when standard input closes, as it does when the parent process exits. Then the directory
    /// is deleted. Each line of standard input is a request, such as `crash 2` or `leader
    /// orders-0`, and gets one line on stdout.
    #[arg(long, conflicts_with = "data_dir")]
    pub temporary: bool,
    #[command(flatten)]
    pub logging: LogArgs,
}

/// Crash, stop, pause, isolate or start one broker or controller of a running `faultline serve`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  faultline serve --brokers 3 --controllers 3 &
  faultline node crash broker-2
  faultline node start broker-2
  faultline node isolate controller-1
  faultline node reject broker-1 --request Produce --error NOT_ENOUGH_REPLICAS --count 3

Exit codes:
  0  done
  1  the node does not exist, or its state does not allow the action
  2  wrong usage
  3  no server uses the directory")]
pub struct NodeArgs {
    /// What to do to the node.
    #[arg(value_parser = PossibleValuesParser::new(
        NODE_ACTIONS.map(|(name, help)| PossibleValue::new(name).help(help))
    ))]
    pub action: String,
    /// The node, such as broker-2 or controller-1. A bare number means a broker. A controller also
    /// has Kafka's node id: controller-3002 is the second of several.
    pub node: String,
    /// For `reject`: the name of Kafka's error code, such as NOT_ENOUGH_REPLICAS.
    #[arg(long, required_if_eq("action", "reject"))]
    pub error: Option<String>,
    /// For `reject`: the kind of request, such as Produce [default: all with which clients produce
    /// and consume]
    #[arg(long, requires = "error")]
    pub request: Option<String>,
    /// For `reject`: the number of requests [default: all until `resume`]
    #[arg(long, requires = "error", value_name = "N")]
    pub count: Option<std::num::NonZeroU32>,
    /// The --data-dir of the server.
    #[arg(long, value_name = "DIR", default_value = "faultline-data")]
    pub data_dir: PathBuf,
}

fn property(text: &str) -> anyhow::Result<(String, String)> {
    let (key, value) =
        text.split_once('=').with_context(|| format!("expected KEY=VALUE, not `{text}`"))?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

pub(super) fn login(text: &str) -> anyhow::Result<(String, String)> {
    let (user, password) = text.split_once(':').context("expected USER:PASSWORD")?;
    Ok((user.to_owned(), password.to_owned()))
}
