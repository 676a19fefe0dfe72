//! Runs one broker or controller as its own process. `faultline run --on serve` starts it as it
//! starts Kafka: with a `server.properties`, and a file with the addresses of the run's machines.

use std::collections::BTreeMap;
use std::fs;
use std::future::poll_fn;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use anyhow::Context as _;
use faultline_broker::{Broker, BrokerOptions, CLUSTER_ID};
use faultline_config::BrokerConfig;
use faultline_controller::{Controller, ControllerConfig};
use faultline_protocol::BrokerId;
use faultline_world::real::{Dial, RealEndpoint, RealWorld};
use faultline_world::{HostPort, World};
use futures_util::future::{Either, select};
use tokio::net::TcpStream;

use super::node::Node;
use super::{Ending, limits, runtime};

/// The contents of the two files.
struct Setup {
    is_controller: bool,
    id: BrokerId,
    /// The address at which the node listens. Other nodes know it as `advertised`.
    listen: HostPort,
    advertised: HostPort,
    voters: Vec<(BrokerId, HostPort)>,
    /// The parent of the log directories.
    directory: PathBuf,
    log_dirs: Vec<String>,
    rack: Option<String>,
    config: BrokerConfig,
    dial: Dial,
}

/// Runs one node until `stop` resolves, and calls `started` when the node has opened its logs.
///
/// `properties` is a file like Kafka's `server.properties`, and `hosts` lists all nodes in the
/// format of `/etc/hosts`.
pub fn serve_node(
    properties: &Path,
    hosts: &Path,
    started: impl FnOnce() -> std::io::Result<()>,
    stop: impl Future<Output = std::io::Result<()>>,
) -> anyhow::Result<Ending> {
    let read = |path: &Path| fs::read_to_string(path).with_context(|| path.display().to_string());
    let setup = Setup::read(&read(properties)?, &read(hosts)?)
        .with_context(|| properties.display().to_string())?;
    runtime()?.block_on(async {
        let name = setup.advertised.host.clone();
        let mut node = match setup.is_controller {
            true => Node::start(&name, async move || setup.open_controller().await).await?,
            false => Node::start(&name, async move || setup.open_broker().await).await?,
        };
        started()?;
        {
            let ended = pin!(poll_fn(|context| node.poll_ended(context)));
            if let Either::Left(_) = select(ended, pin!(stop)).await {
                return Ok(Ending::Aborted { reason: format!("{name} cannot continue") });
            }
        }
        node.terminate();
        node.ended().await;
        Ok(Ending::Stopped { summary: String::new(), unfired: Vec::new() })
    })
}

impl Setup {
    fn read(properties: &str, hosts: &str) -> anyhow::Result<Setup> {
        let pairs = properties.lines().filter_map(|line| line.split_once('='));
        let mut properties: BTreeMap<&str, &str> = pairs.collect();
        let mut take =
            |key: &str| properties.remove(key).with_context(|| format!("`{key}` is missing"));
        let voter = |voter: &str| {
            let (id, address) = voter.split_once('@').context("a voter is written ID@HOST:PORT")?;
            anyhow::Ok((BrokerId(id.parse()?), address_of(address)?))
        };
        let log_dirs: Vec<&Path> = take("log.dirs")?.split(',').map(Path::new).collect();
        let name = |path: &&Path| path.file_name().map(|name| name.to_string_lossy().into_owned());
        let mut setup = Setup {
            is_controller: take("process.roles")? == "controller",
            id: BrokerId(take("node.id")?.parse()?),
            listen: address_of(take("listeners")?)?,
            advertised: address_of(take("advertised.listeners")?)?,
            voters: take("controller.quorum.voters")?
                .split(',')
                .map(voter)
                .collect::<anyhow::Result<_>>()?,
            directory: log_dirs[0]
                .parent()
                .context("a log directory is in another one")?
                .to_owned(),
            log_dirs: log_dirs.iter().filter_map(name).collect(),
            rack: take("broker.rack").ok().map(str::to_owned),
            config: BrokerConfig::default(),
            dial: dial(hosts),
        };
        // One listener serves all clients and nodes.
        let _ = (take("controller.listener.names"), take("listener.security.protocol.map"));
        properties.into_iter().try_for_each(|(key, value)| setup.config.set(key, value))?;
        Ok(setup)
    }

    async fn endpoint(&self) -> anyhow::Result<RealEndpoint> {
        let endpoint = RealEndpoint::bind(&self.listen, limits::configured(&self.config)?).await;
        Ok(endpoint
            .with_context(|| format!("cannot listen on {}", self.listen))?
            .dialing(self.dial.clone()))
    }

    fn world(&self) -> anyhow::Result<World> {
        let world = || {
            Ok::<_, std::io::Error>(World::Real(RealWorld::new(self.directory.clone())?.lock()?))
        };
        world().with_context(|| self.directory.display().to_string())
    }

    async fn open_controller(self) -> anyhow::Result<(Controller, RealEndpoint)> {
        let (world, net) = (self.world()?, self.endpoint().await?);
        let config = ControllerConfig::new(self.id, &self.voters, self.config, &self.log_dirs[0]);
        Ok((
            Controller::open(world, config, super::cluster::observer(|_| {}))
                .context("the controller does not start")?,
            net,
        ))
    }

    async fn open_broker(self) -> anyhow::Result<(Broker, RealEndpoint)> {
        let (world, net) = (self.world()?, self.endpoint().await?);
        let options = BrokerOptions {
            cluster_id: CLUSTER_ID.to_owned(),
            id: self.id,
            listen: self.advertised,
            controllers: self.voters,
            config: self.config,
            log_dirs: self.log_dirs,
            rack: self.rack,
        };
        Ok((
            Broker::open(world, options, super::cluster::observer(|_| {}))
                .context("the broker does not start")?,
            net,
        ))
    }
}

/// Parses `PLAINTEXT://broker-1:9092`. The name of the listener is optional.
fn address_of(text: &str) -> anyhow::Result<HostPort> {
    let address = text.split_once("://").map_or(text, |(_, address)| address);
    address.parse().map_err(anyhow::Error::msg)
}

/// Resolves host names through the hosts file.
fn dial(hosts: &str) -> Dial {
    let lines = hosts.lines().filter_map(|line| line.split_once(' '));
    let hosts: BTreeMap<String, IpAddr> = lines
        .filter_map(|(address, name)| Some((name.to_owned(), address.parse().ok()?)))
        .collect();
    Arc::new(move |to| {
        let address = hosts.get(&to.host).copied();
        Box::pin(async move {
            let address =
                address.ok_or_else(|| std::io::Error::other(format!("no address for {to}")))?;
            TcpStream::connect((address, to.port)).await
        })
    })
}
