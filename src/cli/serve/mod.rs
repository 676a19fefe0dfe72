//! The arguments, signals and output of `faultline serve` and `faultline node`. The server is in `faultline-serve`.

mod process;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::mpsc;

use anyhow::Context as _;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use faultline_real::processes::NODE_STARTED;
use faultline_serve::control::{self, NodeName};
pub(super) use faultline_serve::host_port;
use faultline_serve::{Ending, Options, Settings};
use faultline_world::HostPort;
use futures_util::future::{Either, select};
use tokio::sync::oneshot;
use tracing::level_filters::LevelFilter;

use super::logging::LogArgs;
use super::{Exit, complain, print};

/// Run the brokers on real sockets and files, for real Kafka clients.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Examples:\n  faultline serve\n  kcat -b 127.0.0.1:9092 -L\n  faultline serve --brokers 3 --listen \
        127.0.0.1:19092 --data-dir /tmp/three --racks a,b,c\n\nCtrl-C ends the server. It then prints what the brokers \
        saw: how many records they acknowledged, wrote and sent,\nand how far groups have committed."
)]
pub struct ServeArgs {
    /// How many brokers to run, at most 64; they listen on consecutive ports [default: those of the directory, or 1]
    #[arg(long)]
    brokers: Option<u16>,
    /// How many controllers to run, at most 5. The cluster needs a majority of them. A directory keeps the number that
    /// it began with, unless it has kraft.version=1: then further ones start as observers [default: those of the
    /// directory, or 1]
    #[arg(long, value_name = "N")]
    controllers: Option<u16>,
    /// Run each controller in a broker (process.roles=broker,controller). They share a node id and a directory, and
    /// fail together.
    #[arg(long)]
    combined: bool,
    /// Where the first controller listens; the others have the next ports. With kraft.version=1 the metadata log gets
    /// these addresses [default: free ports]
    #[arg(long, value_name = "HOST:PORT", value_parser = host_port)]
    controller_listen: Option<HostPort>,
    /// Where the first broker listens. Port 0 picks a free port for each broker.
    #[arg(
        long, value_name = "HOST:PORT", value_parser = host_port,
        default_value = "127.0.0.1:9092", default_value_if("temporary", "true", "127.0.0.1:0"),
    )]
    listen: HostPort,
    /// Where clients reach the first broker, for example through a mapped port (advertised.listeners). The others have
    /// the next ports. With port 0, each has the port on which it listens [default: the address of --listen]
    #[arg(long, value_name = "HOST:PORT", value_parser = host_port)]
    advertise: Option<HostPort>,
    /// Where logs are kept, in Kafka's file layout. It is created if needed, and existing data is reused.
    /// It may also be the log directory of a stopped Apache Kafka, or contain those of all its nodes.
    #[arg(long, value_name = "DIR", default_value = "faultline-data")]
    data_dir: PathBuf,
    /// How many log directories each broker has (log.dirs), at most 16. A broker keeps those that it already has
    /// [default: those of the directory, or 1]
    #[arg(long, value_name = "N")]
    log_dirs: Option<u16>,
    /// The racks of the brokers (broker.rack), in turn: `a,b` puts the first and the third into rack a. Replicas are
    /// spread over them; with --config replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
    /// consumers read in the rack of their client.rack.
    #[arg(long, value_name = "RACK,…", value_delimiter = ',')]
    racks: Vec<String>,
    /// Sets one of Kafka's broker properties, such as auto.create.topics.enable=false; may be given several times.
    /// Unless set here, default.replication.factor, offsets.topic.replication.factor and
    /// transaction.state.log.replication.factor are the number of brokers, at most 3, transaction.state.log.min.isr is
    /// 1 with fewer than 3 brokers, and group.initial.rebalance.delay.ms is 0, as in the server.properties that Kafka
    /// comes with.
    #[arg(long, value_name = "KEY=VALUE", value_parser = property)]
    config: Vec<(String, String)>,
    /// Break brokers and controllers as the `[[fault]]` entries of this file say; `at` counts from the start of the
    /// server. Processes: crash, crash-loop, power-loss, controlled-shutdown, restart, pause, pause-loop, resume.
    /// Network: all faults, such as partition, delay, drop-message and reject-client. Disks: disk-full, disk-throttle,
    /// write-slow, write-fail, read-slow, read-fail, fsync-slow, fsync-fail, fsync-lie. If a fault never fires, the
    /// exit code is 1.
    #[arg(long, value_name = "FILE")]
    faults: Option<PathBuf>,
    /// Require TLS from clients. They trust ca.pem or truststore.jks (password "changeit") in the data directory.
    #[arg(long)]
    tls: bool,
    /// Require a SASL login with PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512; may be given several times.
    #[arg(long = "login", value_name = "USER:PASSWORD", value_parser = login)]
    logins: Vec<(String, String)>,
    /// Port on 127.0.0.1 of a page that shows leaders, ISR and groups, and has buttons to break the cluster [default: a
    /// free one; no page with --temporary]
    #[arg(long, value_name = "PORT")]
    page: Option<u16>,
    /// For tests: use free ports and a new directory, print the brokers' addresses on stdout, and end when standard
    /// input closes, as it does when the parent process exits. Then the directory is deleted. Each line
    /// of standard input is a request, such as `crash 2` or `leader orders-0`, and gets one line on stdout.
    #[arg(long, conflicts_with = "data_dir")]
    temporary: bool,
    #[command(flatten)]
    logging: LogArgs,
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
        control::ACTIONS.map(|(_, name, help)| PossibleValue::new(name).help(help))
    ))]
    action: String,
    /// The node, such as broker-2 or controller-1. A bare number means a broker. A controller also has Kafka's node id:
    /// controller-3002 is the second of several.
    node: NodeName,
    /// For `reject`: the name of Kafka's error code, such as NOT_ENOUGH_REPLICAS.
    #[arg(long, required_if_eq("action", "reject"))]
    error: Option<String>,
    /// For `reject`: the kind of request, such as Produce [default: all with which clients produce and consume]
    #[arg(long, requires = "error")]
    request: Option<String>,
    /// For `reject`: the number of requests [default: all until `resume`]
    #[arg(long, requires = "error", value_name = "N")]
    count: Option<std::num::NonZeroU32>,
    /// The --data-dir of the server.
    #[arg(long, value_name = "DIR", default_value = "faultline-data")]
    data_dir: PathBuf,
}

/// Run one broker or controller in this process, for `faultline run --on serve`.
#[derive(Args, Clone, Debug)]
pub struct ServeNodeArgs {
    /// A file like Kafka's server.properties.
    properties: PathBuf,
    /// Addresses and names of all nodes, as in /etc/hosts.
    hosts: PathBuf,
}

fn property(text: &str) -> anyhow::Result<(String, String)> {
    let (key, value) = text.split_once('=').with_context(|| format!("expected KEY=VALUE, not `{text}`"))?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

pub(super) fn login(text: &str) -> anyhow::Result<(String, String)> {
    let (user, password) = text.split_once(':').context("expected USER:PASSWORD")?;
    Ok((user.to_owned(), password.to_owned()))
}

impl ServeArgs {
    fn settings(self) -> Settings {
        let ServeArgs { brokers, controllers, combined, log_dirs, racks, config, faults, tls, logins, .. } = self;
        let ServeArgs { listen, advertise, controller_listen, data_dir, page, temporary, .. } = self;
        let racks = racks.iter().map(|rack| rack.trim().to_owned()).collect();
        let options = Options { brokers, controllers, combined, log_dirs, racks, config, faults, tls, logins };
        match temporary {
            true => Settings { listen, advertise, controller_listen, page, ..Settings::temporary(options) },
            false => {
                let page = page.or(Some(0));
                Settings { options, listen, advertise, controller_listen, data_dir, page, is_temporary: false }
            }
        }
    }
}

/// Runs a server until Ctrl-C or SIGTERM.
pub fn serve(args: &ServeArgs) -> anyhow::Result<Exit> {
    args.logging.start(LevelFilter::WARN)?;
    process::end_on_panic();
    let settings = args.clone().settings();
    let ending = if settings.is_temporary {
        // If nobody reads the addresses, standard input closes soon.
        let (ready, is_ready) = mpsc::channel();
        let mut input = serve_input(settings.data_dir.clone(), is_ready);
        let started = |addresses: &str| drop((print(&format!("{addresses}\n")), ready.send(())));
        faultline_serve::serve(&settings, started, async || match select(pin!(stop_signal()), &mut input).await {
            Either::Left((signal, _)) => signal,
            Either::Right(_) => Ok(()),
        })
    } else {
        let started = |_: &str| eprintln!("data in {}; stop with Ctrl-C", settings.data_dir.display());
        faultline_serve::serve(&settings, started, stop_signal)
    };
    report(ending?)
}

pub fn serve_node(args: &ServeNodeArgs) -> anyhow::Result<Exit> {
    LogArgs { log: None }.start(LevelFilter::WARN)?;
    process::end_on_panic();
    let started = || print(&format!("{NODE_STARTED}\n"));
    report(faultline_serve::serve_node(&args.properties, &args.hosts, started, stop_signal())?)
}

pub fn node(args: &NodeArgs) -> anyhow::Result<Exit> {
    let (request, count) =
        (args.request.as_deref().unwrap_or("all"), args.count.map_or("all".into(), |it| it.to_string()));
    let action = match &args.error {
        Some(error) => format!("{} {error} {request} {count}", args.action),
        None => args.action.clone(),
    };
    if let Err(error) = action.parse::<control::NodeAction>() {
        complain(&format!("{error:#}"));
        return Ok(Exit::Usage);
    }
    match control::request(&args.data_dir, &format!("{action} {}", args.node)) {
        Ok(Ok(done)) => {
            print(&format!("{done}\n"))?;
            Ok(Exit::AsExpected)
        }
        Ok(Err(reason)) => {
            complain(&reason);
            Ok(Exit::Unexpected)
        }
        Err(error) => {
            complain(&format!("{}: no server responds there: {error}", args.data_dir.display()));
            Ok(Exit::Broken)
        }
    }
}

fn report(ending: Ending) -> anyhow::Result<Exit> {
    match ending {
        Ending::Stopped { summary, unfired } => {
            print(&summary)?;
            for fault in &unfired {
                complain(fault);
            }
            Ok(if unfired.is_empty() { Exit::AsExpected } else { Exit::Unexpected })
        }
        Ending::Aborted { reason } => {
            complain(&reason);
            Ok(Exit::Broken)
        }
    }
}

/// Passes each line of standard input to the server once it is ready, and prints the response. The result resolves at
/// the end of the input, even while a request waits.
fn serve_input(data_dir: PathBuf, is_ready: mpsc::Receiver<()>) -> oneshot::Receiver<()> {
    let ((closed, input), (sender, lines)) = (oneshot::channel(), mpsc::channel::<String>());
    std::thread::spawn(move || {
        // An error also ends the input.
        let _ = std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line));
        drop(closed);
    });
    std::thread::spawn(move || {
        for line in is_ready.recv().iter().flat_map(|()| &lines) {
            let outcome = control::request(&data_dir, &line).unwrap_or_else(|error| Err(error.to_string()));
            let _ = print(&outcome.map_or_else(|reason| format!("error {reason}\n"), |done| format!("ok {done}\n")));
        }
    });
    input
}

/// Resolves on Ctrl-C or SIGTERM.
pub(super) async fn stop_signal() -> std::io::Result<()> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    let interrupt = pin!(tokio::signal::ctrl_c());
    let terminate = pin!(terminate.recv());
    select(interrupt, terminate).await;
    Ok(())
}
