//! The brokers and controllers of one server. Each has a directory of its own.

use std::future::poll_fn;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::task::Poll;

use anyhow::{Context as _, anyhow, bail};

use super::super::complain;
use super::ServeArgs;
use super::control::{NodeName, Order, Reply, Verb};
use super::network::{CLIENTS, Network, NetworkFaults};
use super::node::Node;
use super::verdict::{self, Ledger};
use crate::broker::{Broker, BrokerOptions, CLUSTER_ID};
use crate::controller::{self, Controller, ControllerConfig};
use crate::log;
use crate::observe::{Observation, Observer, QuorumEvent};
use crate::protocol::BrokerId;
use crate::world::real::{Intake, Medium, RealEndpoint, RealWorld};
use crate::world::{HostPort, World};

/// The log directory of a node: its whole directory.
const LOG_DIR: &str = ".";

/// Requests without records are no longer than this. In memory they take up to thirty times as much, and somebody has to
/// work through them while others wait.
const REQUEST_BYTES_MAX: usize = 4 << 20;

pub struct Cluster {
    /// The controllers come first, because brokers need them.
    members: Vec<Member>,
    pub ledger: Ledger,
    pub network: Arc<Network>,
    elected: Elected,
}

/// A node at one moment.
#[derive(Clone, serde::Serialize)]
pub struct NodeStatus {
    pub name: String,
    /// `running`, `paused`, `stopping`, `no power` or `down`.
    pub process: &'static str,
    /// Of a broker that responds to clients.
    #[serde(skip)]
    pub address: Option<HostPort>,
}

/// The number of the controller that was elected last.
type Elected = Arc<AtomicI32>;

/// A broker or a controller, running or not.
struct Member {
    name: NodeName,
    medium: Arc<Medium>,
    network: Arc<Network>,
    ledger: Ledger,
    role: Role,
    node: Option<Node>,
    /// The node while its machine has no power. It is frozen, because such a machine does not close its connections.
    dark: Option<Node>,
    stop: Option<OrderlyStop>,
}

#[derive(Clone)]
enum Role {
    Controller { config: ControllerConfig, elected: Elected },
    Broker { options: BrokerOptions, files_max: i32, is_quiet: bool },
}

/// A stop that is under way. It takes a while, and other orders are served meanwhile.
struct OrderlyStop {
    reply: Reply,
    /// It is to start again afterwards.
    start: Option<Reply>,
}

impl Cluster {
    /// Starts everything. The error names what cannot be had: a port, a directory.
    pub async fn start(args: &ServeArgs, network: Arc<Network>, files_max: i32) -> anyhow::Result<Cluster> {
        let config = super::broker_config(args);
        let nodes = controller::nodes(args.controllers.into());
        make_directories(&args.data_dir, nodes.iter().map(|(_, directory)| directory.as_str()).collect())?;
        let addresses = free_addresses("127.0.0.1", nodes.len())?;
        let voters: Vec<(BrokerId, HostPort)> = nodes.iter().map(|(id, _)| *id).zip(addresses).collect();
        let mut cluster =
            Cluster { members: Vec::new(), ledger: Ledger::default(), network, elected: Elected::default() };
        for (number, (node_id, directory)) in (1..).zip(nodes) {
            let (listen, log_dir) = (voters[cluster.members.len()].1.clone(), LOG_DIR.to_owned());
            let (voters, broker) = (voters.clone(), config.clone());
            // They ran in the process that had locked these directories.
            let config = ControllerConfig { node_id, listen, voters, broker, log_dir, are_brokers_dead: true };
            let role = Role::Controller { config, elected: cluster.elected.clone() };
            cluster.add(NodeName::Controller(number), args.data_dir.join(directory), role).await?;
        }
        for index in 0..args.brokers {
            let id = BrokerId(i32::from(index) + 1);
            let listen = match &args.listen {
                HostPort { host, port: 0 } => free_addresses(host, 1)?.remove(0),
                HostPort { host, port } => {
                    let port = port.checked_add(index).context("the brokers' ports would exceed 65535")?;
                    HostPort::new(host.clone(), port)
                }
            };
            let options = BrokerOptions {
                id,
                listen,
                controllers: voters.clone(),
                config: config.clone(),
                log_dirs: vec![LOG_DIR.to_owned()],
                rack: args.racks.iter().cycle().nth(usize::from(index)).cloned(),
            };
            let role = Role::Broker { options, files_max, is_quiet: args.temporary };
            cluster.add(NodeName::Broker(id.0), args.data_dir.join(format!("broker-{id}")), role).await?;
        }
        Ok(cluster)
    }

    async fn add(&mut self, name: NodeName, dir: PathBuf, role: Role) -> anyhow::Result<()> {
        let (medium, network, ledger) = (Medium::new(dir), self.network.clone(), self.ledger.clone());
        let mut member = Member { name, medium, network, ledger, role, node: None, dark: None, stop: None };
        member.start().await?;
        self.members.push(member);
        Ok(())
    }

    /// Returns when a node has ended: its place, for [`Cluster::see_off`].
    pub async fn next_end(&mut self) -> usize {
        poll_fn(|context| {
            for (place, member) in self.members.iter_mut().enumerate() {
                if member.node.as_mut().is_some_and(|node| node.poll_ended(context).is_ready()) {
                    return Poll::Ready(place);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Takes leave of a node that has ended. Returns its name if nobody wanted that.
    pub async fn see_off(&mut self, place: usize) -> Option<NodeName> {
        let member = &mut self.members[place];
        member.node = None;
        match member.stop.take() {
            Some(stop) => {
                member.finish(stop, "stopped").await;
                None
            }
            None if member.medium.has_failed() => {
                eprintln!("{} stopped because its disk failed", member.name);
                None
            }
            None => Some(member.name),
        }
    }

    /// Does to a node what somebody wants.
    pub async fn obey(&mut self, Order { verb, node, reply }: Order) {
        match self.members.iter_mut().find(|member| member.is_called(node)) {
            Some(member) => member.obey(verb, reply).await,
            None => {
                let is_alike = |member: &&Member| match node {
                    NodeName::Broker(_) => matches!(member.name, NodeName::Broker(_)),
                    NodeName::Controller(_) => matches!(member.name, NodeName::Controller(_)),
                };
                let count = self.members.iter().filter(is_alike).count();
                tell(reply, Err(anyhow!("there is no {node}: this server has {count}, from 1 on")));
            }
        }
    }

    /// The active controller: it was elected last, and runs.
    pub fn active_controller(&self) -> Option<NodeName> {
        let controllers = self.controllers();
        let elected = self.elected.load(Ordering::Relaxed);
        let is_elected = |member: &&Member| member.name == NodeName::Controller(elected);
        // A single one is not elected.
        let active = if controllers.len() == 1 { controllers.first() } else { controllers.iter().find(is_elected) };
        active.filter(|member| member.node.is_some()).map(|member| member.name)
    }

    pub fn medium(&self, node: &str) -> Option<Arc<Medium>> {
        self.members.iter().find(|member| member.name.to_string() == node).map(|member| member.medium.clone())
    }

    pub fn nodes(&self) -> Vec<NodeStatus> {
        self.members.iter().map(Member::status).collect()
    }

    /// Ends all faults of the network and the disks.
    pub fn heal(&self) {
        self.network.faults(|faults| *faults = NetworkFaults::default());
        self.members.iter().for_each(|member| member.medium.end_all());
    }

    fn controllers(&self) -> &[Member] {
        let count = self.members.partition_point(|member| matches!(member.name, NodeName::Controller(_)));
        &self.members[..count]
    }

    /// Where clients find the brokers (`bootstrap.servers`).
    pub fn addresses(&self) -> String {
        let addresses: Vec<String> = self.members.iter().filter_map(Member::address).map(HostPort::to_string).collect();
        addresses.join(",")
    }

    /// What the brokers saw of their clients.
    pub async fn verdict(&self) -> String {
        let brokers: Vec<HostPort> = self.nodes().into_iter().filter_map(|node| node.address).collect();
        let positions = tokio::task::spawn_blocking(move || verdict::positions(&brokers)).await;
        self.ledger.verdict(&positions.unwrap_or_default())
    }

    /// Ends everything at once.
    pub async fn kill(self) {
        for node in self.members.into_iter().rev().filter_map(|member| member.node.or(member.dark)) {
            node.kill().await;
        }
    }

    /// Stops the brokers in an orderly way, then the controllers. Brokers hand their partitions over through the active
    /// controller, so controllers that are away come back for that.
    pub async fn stop(mut self) {
        for member in &mut self.members {
            if let Err(error) = member.restore_power().await {
                complain(&format!("{}: {error}", member.name));
            }
        }
        let voters = self.controllers().len();
        let (controllers, brokers) = self.members.split_at_mut(voters);
        for controller in controllers.iter_mut() {
            match &mut controller.node {
                Some(node) => node.resume(),
                None => {
                    if let Err(error) = controller.start().await {
                        complain(&format!("{}: {error:#}", controller.name));
                    }
                }
            }
        }
        let mut brokers: Vec<&mut Node> = brokers.iter_mut().filter_map(|broker| broker.node.as_mut()).collect();
        brokers.iter_mut().for_each(|node| node.terminate());
        for node in brokers {
            node.ended().await;
        }
        let mut controllers: Vec<Node> = controllers.iter_mut().filter_map(|member| member.node.take()).collect();
        // The last one of several would wait for a successor. All it knows is on its disk.
        let last = controllers.pop_if(|_| voters > 1);
        for mut node in controllers {
            node.terminate();
            node.ended().await;
        }
        if let Some(node) = last {
            node.kill().await;
        }
    }
}

impl Member {
    /// By its number or its node id.
    fn is_called(&self, name: NodeName) -> bool {
        match (&self.role, name) {
            (Role::Controller { config, .. }, NodeName::Controller(id)) if config.node_id == BrokerId(id) => true,
            _ => self.name == name,
        }
    }

    /// Where a broker listens.
    fn address(&self) -> Option<&HostPort> {
        match &self.role {
            Role::Broker { options, .. } => Some(&options.listen),
            Role::Controller { .. } => None,
        }
    }

    fn status(&self) -> NodeStatus {
        let process = match &self.node {
            Some(_) if self.stop.is_some() => "stopping",
            Some(node) if node.is_paused() => "paused",
            Some(_) => "running",
            None if self.dark.is_some() => "no power",
            None => "down",
        };
        let name = self.name.to_string();
        let is_cut = self.network.faults(|faults| faults.is_cut(&(CLIENTS.to_owned(), name.clone())));
        NodeStatus { name, process, address: self.address().filter(|_| process == "running" && !is_cut).cloned() }
    }

    async fn restore_power(&mut self) -> std::io::Result<()> {
        let Some(node) = self.dark.take() else { return Ok(()) };
        node.kill().await;
        self.medium.lose_power()
    }

    async fn start(&mut self) -> anyhow::Result<()> {
        self.restore_power().await?;
        let (name, medium, ledger, network) =
            (self.name, self.medium.clone(), self.ledger.clone(), self.network.clone());
        self.node = Some(match self.role.clone() {
            Role::Controller { config, elected } => {
                let open = async move || {
                    let (process, net) =
                        open_controller(&medium, config, election_observer(name, elected, ledger)).await?;
                    Ok((process, network.attach(name.to_string(), net)))
                };
                Node::start(&name.to_string(), open).await?
            }
            Role::Broker { options, files_max, .. } => {
                let open = async move || {
                    let (process, net) = open_broker(&medium, options, files_max, ledger).await?;
                    Ok((process, network.attach(name.to_string(), net)))
                };
                Node::start(&name.to_string(), open).await?
            }
        });
        match &mut self.role {
            // When it starts again, the brokers are alive.
            Role::Controller { config, .. } => config.are_brokers_dead = false,
            Role::Broker { is_quiet: true, .. } => {}
            Role::Broker { options, .. } => eprintln!("{name} listens on {}", options.listen),
        }
        Ok(())
    }

    /// An orderly stop takes a while, so its outcome is reported later.
    async fn obey(&mut self, verb: Verb, reply: Reply) {
        match (verb, &mut self.node, &mut self.stop) {
            (Verb::Stop, Some(node), None) => {
                node.terminate();
                self.stop = Some(OrderlyStop { reply, start: None });
            }
            (Verb::Start, _, Some(OrderlyStop { start: start @ None, .. })) => *start = Some(reply),
            _ => {
                let outcome = self.apply(verb).await;
                tell(reply, outcome.map(|done| format!("{} {done}", self.name)));
                if let Some(stop) = self.stop.take_if(|_| self.node.is_none()) {
                    self.finish(stop, "crashed before it had stopped").await;
                }
            }
        }
    }

    /// Returns what happened to the node.
    async fn apply(&mut self, verb: Verb) -> anyhow::Result<&'static str> {
        let name = self.name.to_string();
        let mend = |faults: &mut NetworkFaults| {
            faults.isolated.remove(&name)
                | faults.slow.remove(&name)
                | faults.mend(|link| link.0 == name || link.1 == name)
        };
        let is_mended = verb == Verb::Resume && self.network.faults(mend);
        match (verb, &mut self.node) {
            (Verb::Resume | Verb::Thaw, Some(node)) if node.is_paused() => node.resume(),
            (Verb::Resume, _) if is_mended => {}
            (Verb::Start, None) => self.start().await?,
            (Verb::PowerLoss, None) if self.dark.is_none() => self.medium.lose_power()?,
            (_, None) => bail!("{name} is not running"),
            (Verb::Crash, node) => node.take().expect("it runs").kill().await,
            (Verb::PowerLoss, Some(node)) => {
                node.pause();
                self.dark = self.node.take();
            }
            _ if self.stop.is_some() => bail!("{name} is stopping"),
            (Verb::Start | Verb::Stop, _) => bail!("{name} is running"),
            (Verb::Pause, Some(node)) if node.is_paused() => bail!("{name} is paused already"),
            (Verb::Pause, Some(node)) => node.pause(),
            (Verb::Isolate, _) => self.network.faults(|faults| faults.isolated.extend([name])),
            (Verb::Slow, _) => self.network.faults(|faults| faults.slow.extend([name])),
            (Verb::Resume | Verb::Thaw, _) => bail!("{name} is neither paused nor isolated"),
        }
        Ok(match verb {
            Verb::Crash => "crashed",
            Verb::PowerLoss => "lost power",
            Verb::Stop => "stopped",
            Verb::Start => "started",
            Verb::Pause => "paused",
            Verb::Isolate => "isolated",
            Verb::Slow => "slowed down",
            Verb::Resume | Verb::Thaw => "resumed",
        })
    }

    /// An orderly stop is over.
    async fn finish(&mut self, stop: OrderlyStop, done: &str) {
        let name = self.name;
        tell(stop.reply, Ok(format!("{name} {done}")));
        if let Some(reply) = stop.start {
            let outcome = self.start().await;
            tell(reply, outcome.map(|()| format!("{name} started")));
        }
    }
}

/// The sender of the order may be gone.
fn tell(reply: Reply, outcome: anyhow::Result<String>) {
    let _ = reply.send(outcome);
}

async fn open_controller(
    medium: &Arc<Medium>,
    config: ControllerConfig,
    observer: Observer,
) -> anyhow::Result<(Controller, RealEndpoint)> {
    let world = open_world(medium, config.node_id)?;
    let net = RealEndpoint::bind(&config.listen, Intake::new(|_| REQUEST_BYTES_MAX, i32::MAX)).await;
    let net = net.with_context(|| format!("a controller cannot listen on {}", config.listen))?;
    let controller = Controller::open(world, config, observer)
        .with_context(|| format!("{}: the controller does not start", medium.root().display()))?;
    Ok((controller, net))
}

async fn open_broker(
    medium: &Arc<Medium>,
    options: BrokerOptions,
    files_max: i32,
    ledger: Ledger,
) -> anyhow::Result<(Broker, RealEndpoint)> {
    let dir = medium.root();
    let has_run = dir.join("meta.properties").exists();
    let world = open_world(medium, options.id)?;
    let listen = &options.listen;
    let net = RealEndpoint::bind(listen, Intake::new(request_bytes_max, files_max)).await;
    let net = net.with_context(|| format!("cannot listen on {listen}"))?;
    if has_run && !dir.join(".kafka_cleanshutdown").exists() {
        eprintln!("broker-{} was not stopped in an orderly way, and recovers its logs", options.id);
    }
    let id = options.id;
    let broker = Broker::open(world, options, observer(move |observation| ledger.note(Some(id), observation)))
        .with_context(|| format!("{}: the broker does not start", dir.display()))?;
    Ok((broker, net))
}

/// Makes the controllers' directories. Their number does not change: the voters of a quorum are configured, and others could
/// elect a leader that lacks committed metadata.
fn make_directories(data_dir: &Path, controllers: Vec<&str>) -> anyhow::Result<()> {
    let make = || {
        std::fs::create_dir_all(data_dir)?;
        let entries = std::fs::read_dir(data_dir)?.collect::<Result<Vec<_>, _>>()?;
        let is_controller = |entry: &std::fs::DirEntry| entry.file_name().to_string_lossy().starts_with("controller");
        let known = entries.iter().filter(|entry| is_controller(entry)).count();
        if known == 0 {
            controllers.iter().try_for_each(|directory| std::fs::create_dir(data_dir.join(directory)))?;
        }
        Ok::<_, std::io::Error>(known)
    };
    let known = make().with_context(|| data_dir.display().to_string())?;
    if known != 0 && known != controllers.len() {
        bail!("{} began with another number of controllers: add --controllers {known}", data_dir.display());
    }
    Ok(())
}

/// Addresses that nobody uses now. A node must know its own before it listens there, because it tells others.
fn free_addresses(host: &str, count: usize) -> anyhow::Result<Vec<HostPort>> {
    let bind = || TcpListener::bind((host, 0)).with_context(|| format!("no free port of {host}"));
    // All are held until each is known, so that none is given out twice.
    let held = (0..count).map(|_| bind()).collect::<anyhow::Result<Vec<TcpListener>>>()?;
    held.iter().map(|listener| Ok(HostPort::new(host, listener.local_addr()?.port()))).collect()
}

/// Opens a node's directory, for this process alone.
fn open_world(medium: &Arc<Medium>, id: BrokerId) -> anyhow::Result<World> {
    let open = || {
        let world = World::Real(RealWorld::on(medium.clone())?.lock()?);
        log::format(&world.disk(), LOG_DIR, CLUSTER_ID, id)?;
        Ok::<_, std::io::Error>(world)
    };
    open().with_context(|| medium.root().display().to_string())
}

/// Kafka has one limit for all requests (`socket.request.max.bytes`).
fn request_bytes_max(first: [u8; 2]) -> usize {
    const PRODUCE: [u8; 2] = [0, 0];
    if first == PRODUCE { Intake::REQUEST_BYTES_MAX } else { REQUEST_BYTES_MAX }
}

/// Notes what this controller decides, and when it is elected.
fn election_observer(name: NodeName, elected: Elected, ledger: Ledger) -> Observer {
    observer(move |observation| {
        ledger.note(None, observation);
        if let (Observation::Quorum(QuorumEvent::Elected { .. }), NodeName::Controller(number)) = (observation, name) {
            elected.store(number, Ordering::Relaxed);
        }
    })
}

/// What a process states about itself becomes a debug log line, and is noted.
fn observer(note: impl Fn(&Observation) + 'static) -> Observer {
    std::rc::Rc::new(move |_, machine, observation| {
        tracing::debug!(%machine, ?observation);
        note(&observation);
    })
}
