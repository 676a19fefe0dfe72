//! `faultline serve`: the same brokers on real sockets and a real directory.

mod alone;
mod cluster;
mod control;
mod intake;
mod layout;
mod network;
mod node;
mod page;
mod process;
mod readiness;
mod schedule;
mod server;
mod verdict;

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use faultline_config::features::{GROUP_VERSION, TRANSACTION_VERSION};
use faultline_config::reference::SEGMENT_BYTES_MIN;
use faultline_config::{BrokerConfig, MetadataVersion};
use faultline_world::HostPort;
use futures_util::future::{Either, select};
use tokio::runtime::Runtime;
use tokio::time::Instant;

pub use self::alone::{AloneArgs, node};
use self::cluster::Cluster;
use self::control::{Control, NodeName, Order};
pub use self::control::{NodeArgs, broker, controller, node_help};
use self::layout::Layout;
use self::network::Network;
use self::page::Page;
use self::schedule::Schedule;
pub use self::server::Server;
use super::{Exit, complain, print, tell_mistakes};

/// Serve real Kafka clients on this machine: the brokers that are simulated elsewhere, on real sockets and files.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Examples:\n  faultline serve\n  kcat -b 127.0.0.1:9092 -L\n  faultline serve --brokers 3 --listen 127.0.0.1:19092 --data-dir /tmp/three --racks a,b,c\n\nCtrl-C ends the server. It then prints what the brokers saw: how many records they acknowledged, wrote and sent,\nand how far groups have committed."
)]
pub struct ServeArgs {
    /// How many brokers to run; they listen on consecutive ports [default: those of the directory, or 1]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub brokers: Option<u16>,
    /// How many controllers to run. The cluster works as long as more than half of them do. A directory keeps the number that
    /// it began with, unless it has kraft.version=1: then further ones start as observers [default: those of the directory, or 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=5))]
    pub controllers: Option<u16>,
    /// Run each controller in a broker (process.roles=broker,controller). They share a node id and a directory, and fail together.
    #[arg(long)]
    pub combined: bool,
    /// Where the first controller listens; the others have the next ports. With kraft.version=1 the metadata log gets these
    /// addresses [default: free ports]
    #[arg(long, value_name = "HOST:PORT", value_parser = host_port)]
    pub controller_listen: Option<HostPort>,
    /// Where the first broker listens. Clients must be able to reach this very address: it is what brokers advertise.
    /// Port 0 is any free one, for each broker.
    #[arg(
        long, value_name = "HOST:PORT", value_parser = host_port,
        default_value = "127.0.0.1:9092", default_value_if("temporary", "true", "127.0.0.1:0"),
    )]
    pub listen: HostPort,
    /// Where logs are kept, in Kafka's file layout. Made if it does not exist; what is there is served again.
    /// It may also be the log directory of a stopped Apache Kafka, or contain those of all its nodes.
    #[arg(long, value_name = "DIR", default_value = "faultline-data")]
    pub data_dir: PathBuf,
    /// How many log directories each broker has (log.dirs), for `faultline cluster move-replica`. A broker keeps those that it
    /// has already [default: those of the directory, or 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=16))]
    pub log_dirs: Option<u16>,
    /// The racks of the brokers (broker.rack), in turn: `a,b` puts the first and the third into rack a. Replicas are spread
    /// over them; with --config replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector consumers
    /// read in the rack of their client.rack.
    #[arg(long, value_name = "RACK,…", value_delimiter = ',', value_parser = rack)]
    pub racks: Vec<String>,
    /// Sets one of Kafka's broker properties, such as auto.create.topics.enable=false; may be given several times.
    /// Unless set here, offsets.topic.replication.factor and transaction.state.log.replication.factor are the number of
    /// brokers, at most 3, transaction.state.log.min.isr is 1 with fewer than 3 brokers, and
    /// group.initial.rebalance.delay.ms is 0, as in the server.properties that Kafka comes with.
    #[arg(long, value_name = "KEY=VALUE", value_parser = property)]
    pub config: Vec<(String, String)>,
    /// Break brokers and controllers as the [[fault]] entries of this file say; `at` counts from the start of the server.
    /// Processes: crash, crash-loop, power-loss, controlled-shutdown, restart, pause, pause-loop, resume. Network: all
    /// faults, such as partition, delay, delay-message and drop-message. Disks: disk-full, disk-throttle,
    /// write-slow, write-fail, read-slow, read-fail, fsync-slow, fsync-fail, fsync-lie.
    #[arg(long, value_name = "FILE")]
    pub faults: Option<PathBuf>,
    /// Port on 127.0.0.1 of a page that shows leaders, ISR and groups, and has buttons to break the cluster [default: a free
    /// one; no page with --temporary]
    #[arg(long, value_name = "PORT")]
    pub page: Option<u16>,
    /// For tests: use free ports and a new directory, print the brokers' addresses on stdout, and end when standard input
    /// closes, as it does when the program ends that started this one. Then the directory is deleted.
    #[arg(long, conflicts_with = "data_dir")]
    pub temporary: bool,
}

fn rack(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("a rack needs a name".to_owned()),
        name => Ok(name.to_owned()),
    }
}

fn property(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("expected KEY=VALUE, not `{text}`"))?;
    let (key, value) = (key.trim().to_owned(), value.trim().to_owned());
    BrokerConfig::default().set(&key, &value).map_err(|error| error.to_string())?;
    // They become the `segment.bytes` of an internal topic, which the controller would refuse to create.
    let is_of_topic = ["offsets.topic.segment.bytes", "transaction.state.log.segment.bytes"].contains(&key.as_str());
    if is_of_topic && value.parse().is_ok_and(|bytes: i64| bytes < SEGMENT_BYTES_MIN) {
        return Err(format!("`{key}` must be at least {SEGMENT_BYTES_MIN}"));
    }
    Ok((key, value))
}

/// The brokers' configuration: Kafka's defaults but for what one machine cannot have or does not want.
fn broker_config(args: &ServeArgs, layout: &Layout) -> BrokerConfig {
    let mut config = BrokerConfig {
        metadata_version: MetadataVersion::NEWEST,
        allows_small_segments: false,
        ..BrokerConfig::default()
    };
    if let Some(image) = &layout.image {
        // With other numbers, coordinators would look for groups and transactions in the wrong partitions.
        let (offsets, transactions) =
            (&mut config.groups.offsets_topic_num_partitions, &mut config.transactions.topic_num_partitions);
        for (topic, partitions) in [
            (faultline_protocol::coordinators::OFFSETS_TOPIC, offsets),
            (faultline_protocol::coordinators::TRANSACTION_TOPIC, transactions),
        ] {
            *partitions = image.topic(topic).map_or(*partitions, |topic| topic.partitions.len() as i32);
        }
    }
    config.groups.offsets_topic_replication_factor = i16::try_from(layout.brokers.len()).unwrap_or(i16::MAX).min(3);
    config.transactions.topic_replication_factor = config.groups.offsets_topic_replication_factor;
    config.transactions.topic_min_isr = if layout.brokers.len() >= 3 { 2 } else { 1 };
    config.groups.initial_rebalance_delay = Duration::ZERO;
    for (key, value) in &args.config {
        config.set(key, value).expect("checked when it was parsed");
    }
    if let Some(image) = &layout.image {
        // A formatted cluster has its features in the metadata. Those that are not there have level 0.
        let level = |feature| image.features.get(feature).copied().unwrap_or(0);
        config.group_version = level(GROUP_VERSION);
        config.transactions.transaction_version = level(TRANSACTION_VERSION);
        config.kraft_version = layout.is_dynamic().into();
    }
    config
}

pub(super) fn host_port(text: &str) -> Result<HostPort, String> {
    let wrong = || format!("expected HOST:PORT, for example 127.0.0.1:9092, not `{text}`");
    let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
    let port = port.parse::<u16>().map_err(|_| wrong())?;
    if host.is_empty() {
        return Err(wrong());
    }
    Ok(HostPort::new(host, port))
}

/// Runs until Ctrl-C or SIGTERM; brokers then shut down in an orderly way. The error is for the person who
/// started it: an address in use, a directory that cannot be written.
pub fn serve(args: &ServeArgs) -> anyhow::Result<Exit> {
    let schedule = match Schedule::load(args)? {
        Ok(schedule) => schedule,
        Err(error) => {
            tell_mistakes(&error);
            return Ok(Exit::Usage);
        }
    };
    process::log_to_stderr();
    process::end_on_panic();
    if args.temporary {
        return server::serve_temporarily(args, schedule);
    }
    let started = |_: &Cluster| eprintln!("data in {}; stop with Ctrl-C", args.data_dir.display());
    runtime()?.block_on(async {
        let Some(cluster) = run(args, schedule, started, stop_signal()).await? else { return Ok(Exit::Broken) };
        eprintln!("stopping");
        let end = async {
            cluster.heal();
            let verdict = cluster.verdict().await;
            cluster.stop().await;
            verdict
        };
        match select(pin!(end), pin!(stop_signal())).await {
            Either::Left((verdict, _)) => {
                print(&verdict)?;
                Ok(Exit::AsExpected)
            }
            Either::Right(_) => {
                complain("stopped at once; the logs are recovered at the next start");
                Ok(Exit::Broken)
            }
        }
    })
}

fn runtime() -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("the runtime does not start")
}

/// Runs a cluster until `stop`, and returns it. None if a node has ended by itself.
async fn run(
    args: &ServeArgs,
    schedule: Schedule,
    started: impl FnOnce(&Cluster),
    stop: impl Future<Output = std::io::Result<()>>,
) -> anyhow::Result<Option<Cluster>> {
    let cluster = Cluster::start(args, Network::new(schedule.clients.clone()), process::raise_file_limit()).await;
    let mut cluster = cluster.map_err(|error| match is_locked(&error) {
        true => anyhow!(
            "a server is already running in {}; stop it, or choose another directory with --data-dir",
            args.data_dir.display()
        ),
        false => error,
    })?;
    let mut control = Control::listen(&args.data_dir);
    let page = Page::new(&cluster, control.sender.clone());
    let has_page = args.page.is_some() || !args.temporary;
    let address = has_page.then(|| page.clone().serve(args.page.unwrap_or(0))).transpose()?;
    let serve = async {
        cluster.admit_clients().await;
        if let Some(address) = address {
            eprintln!("note: watch and break the cluster at {address}");
        }
        started(&cluster);
        supervise(&mut cluster, &mut control, &page, schedule).await
    };
    match select(pin!(stop), pin!(serve)).await {
        Either::Left((stopped, _)) => stopped.context("the signal to stop cannot be awaited")?,
        Either::Right((name, _)) => {
            complain(&format!("{name} cannot continue, so the server stops"));
            return Ok(None);
        }
    }
    Ok(Some(cluster))
}

/// What the supervisor waits for.
enum News {
    /// The node at this place has ended.
    Ended(usize),
    Order(Order),
    /// The schedule may have something to do.
    Due,
}

/// Whether another process has locked the directory.
fn is_locked(error: &anyhow::Error) -> bool {
    let io_errors = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    io_errors.map(std::io::Error::kind).any(|kind| kind == std::io::ErrorKind::ResourceBusy)
}

/// Does what the schedule says and what operators ask for, until a node ends by itself: its name.
async fn supervise(cluster: &mut Cluster, control: &mut Control, page: &Page, mut schedule: Schedule) -> NodeName {
    let started = Instant::now();
    loop {
        page.show(cluster.nodes());
        let is_over = schedule.is_over();
        let due =
            async { if is_over { std::future::pending().await } else { tokio::time::sleep(schedule::TICK).await } };
        let (next, due) = (pin!(control.next()), pin!(due));
        let asked = select(next, due);
        let news = match select(pin!(cluster.next_end()), asked).await {
            Either::Left((place, _)) => News::Ended(place),
            Either::Right((Either::Left((order, _)), _)) => News::Order(order),
            Either::Right((Either::Right(_), _)) => News::Due,
        };
        match news {
            News::Ended(place) => {
                if let Some(name) = cluster.see_off(place).await {
                    return name;
                }
            }
            News::Order(order) => cluster.obey(order).await,
            News::Due => {
                for order in schedule.advance(started.elapsed(), cluster) {
                    cluster.obey(order).await;
                }
            }
        }
    }
}

/// Resolves on Ctrl-C or SIGTERM.
pub(super) async fn stop_signal() -> std::io::Result<()> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    let interrupt = pin!(tokio::signal::ctrl_c());
    let terminate = pin!(terminate.recv());
    select(interrupt, terminate).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;
    use faultline_server::metadata::MetadataImage;

    use super::*;

    /// `kafka-storage format --release-version 3.9` writes no record for them.
    #[test]
    fn features_that_a_directory_lacks_have_level_0() {
        let matches = ServeArgs::augment_args(clap::Command::new("serve")).get_matches_from(["serve", "--temporary"]);
        let args = ServeArgs::from_arg_matches(&matches).unwrap();
        let image = MetadataImage::default();
        let levels = |layout: &Layout| {
            [GROUP_VERSION, TRANSACTION_VERSION].map(|feature| image.level_of(feature, &broker_config(&args, layout)))
        };
        let new = Layout::of(&args).unwrap();
        assert_eq!(levels(&new), [1, 2]);
        assert_eq!(levels(&Layout { image: Some(MetadataImage::default()), ..new }), [0, 0]);
    }
}
