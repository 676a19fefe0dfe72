//! The brokers and controllers of one server. The broker of a combined node leads its controller through every start and stop.

use std::future::poll_fn;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::task::Poll;

use anyhow::{Context as _, anyhow};

use super::super::complain;
use super::ServeArgs;
use super::control::{NodeName, Order, Reply, Verb};
use super::layout::{Layout, path_of};
use super::node::Node;
use super::verdict::{self, Ledger};
use crate::broker::{Broker, BrokerOptions};
use crate::controller::{self, Controller, ControllerConfig};
use crate::log;
use crate::observe::{Observation, Observer, QuorumEvent};
use crate::protocol::BrokerId;
use crate::world::real::{Intake, RealEndpoint, RealWorld};
use crate::world::{HostPort, World};

/// Requests without records are no longer than this. In memory they take up to thirty times as much, and somebody has to
/// work through them while others wait.
const REQUEST_BYTES_MAX: usize = 4 << 20;

pub struct Cluster {
    /// The controllers come first, because brokers need them.
    members: Vec<Member>,
    ledger: Ledger,
    elected: Elected,
    /// Each holds the lock of a directory.
    _locks: Vec<RealWorld>,
}

/// The number of the controller that was elected last.
type Elected = Arc<AtomicI32>;

/// A broker or a controller, running or not.
struct Member {
    name: NodeName,
    id: BrokerId,
    /// The data directory.
    dir: PathBuf,
    role: Role,
    node: Option<Node>,
    stop: Option<OrderlyStop>,
}

#[derive(Clone)]
enum Role {
    Controller { config: ControllerConfig, elected: Elected },
    Broker { options: BrokerOptions, files_max: i32, ledger: Ledger, is_quiet: bool },
}

/// A stop that is under way. It takes a while, and other orders are served meanwhile.
struct OrderlyStop {
    reply: Reply,
    /// It is to start again afterwards.
    start: Option<Reply>,
}

impl Cluster {
    /// Starts everything. The error names what cannot be had: a port, a directory.
    pub async fn start(args: &ServeArgs, files_max: i32) -> anyhow::Result<Cluster> {
        let layout = Layout::of(args)?;
        let (config, root) = (super::broker_config(args, &layout), &args.data_dir);
        let lock = |(_, name): (_, &String)| {
            let path = path_of(root, name);
            RealWorld::new(path.clone()).and_then(RealWorld::lock).with_context(|| path.display().to_string())
        };
        let locks = layout.directories().map(lock).collect::<anyhow::Result<_>>()?;
        let mut cluster =
            Cluster { members: Vec::new(), ledger: Ledger::default(), elected: Elected::default(), _locks: locks };
        let first = args.controller_listen.clone().unwrap_or(HostPort::new("127.0.0.1", 0));
        let controllers: Vec<_> =
            layout.controllers.keys().copied().zip(addresses(&first, layout.controllers.len())?).collect();
        let configure = |(id, log_dir): (&BrokerId, &String)| ControllerConfig {
            cluster_id: layout.cluster_id.clone(),
            is_address_temporary: first.port == 0,
            // They ran in the process that had locked these directories.
            are_brokers_dead: true,
            ..ControllerConfig::new(*id, &controllers, config.clone(), log_dir)
        };
        let configs: Vec<ControllerConfig> = layout.controllers.iter().map(configure).collect();
        if layout.image.is_none() {
            format_cluster(root, &configs)?;
        }
        for (number, config) in (1..).zip(configs) {
            let (id, role) = (config.node_id, Role::Controller { config, elected: cluster.elected.clone() });
            cluster.add(NodeName::Controller(number), id, root, role).await?;
        }
        let listens = addresses(&args.listen, layout.brokers.len())?;
        for (index, ((id, log_dirs), listen)) in layout.brokers.into_iter().zip(listens).enumerate() {
            let known_rack = || layout.image.as_ref()?.brokers.get(&id)?.rack.clone();
            let options = BrokerOptions {
                cluster_id: layout.cluster_id.clone(),
                id,
                listen,
                controllers: controllers.clone(),
                config: config.clone(),
                log_dirs,
                rack: args.racks.iter().cycle().nth(index).cloned().or_else(known_rack),
            };
            let (ledger, is_quiet) = (cluster.ledger.clone(), args.temporary);
            cluster
                .add(NodeName::Broker(id.0), id, root, Role::Broker { options, files_max, ledger, is_quiet })
                .await?;
        }
        Ok(cluster)
    }

    /// The member with this node id. Of a combined node it is the broker, and its controller comes with it.
    fn node(&mut self, id: BrokerId) -> (&mut Member, Option<&mut Member>) {
        let mut members = self.members.iter_mut().rev().filter(|member| member.id == id);
        (members.next().expect("the id of a member"), members.next())
    }

    async fn add(&mut self, name: NodeName, id: BrokerId, dir: &Path, role: Role) -> anyhow::Result<()> {
        let mut member = Member { name, id, dir: dir.to_owned(), role, node: None, stop: None };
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
        let (name, id) = (member.name, member.id);
        let Some(stop) = member.stop.take() else { return Some(name) };
        let (member, mut controller) = self.node(id);
        if let Some(mut node) = controller.as_mut().and_then(|controller| controller.node.take()) {
            node.terminate();
            node.ended().await;
        }
        member.finish(stop, "stopped").await;
        if let Some(controller) = controller {
            controller.follow(member).await;
        }
        None
    }

    /// Does to a node what somebody wants.
    pub async fn obey(&mut self, Order { verb, node, reply }: Order) {
        match self.members.iter().find(|member| member.is_called(node)).map(|member| member.id) {
            Some(id) => {
                let (member, controller) = self.node(id);
                member.obey(verb, reply).await;
                if let Some(controller) = controller {
                    controller.follow(member).await;
                }
            }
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

    fn controllers(&self) -> &[Member] {
        let count = self.members.partition_point(|member| matches!(member.name, NodeName::Controller(_)));
        &self.members[..count]
    }

    /// Where the brokers listen that `is_wanted`.
    fn listen(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<HostPort> {
        let address = |member: &Member| match &member.role {
            Role::Broker { options, .. } if is_wanted(member) => Some(options.listen.clone()),
            Role::Broker { .. } | Role::Controller { .. } => None,
        };
        self.members.iter().filter_map(address).collect()
    }

    /// Where clients find the brokers (`bootstrap.servers`).
    pub fn addresses(&self) -> String {
        let addresses: Vec<String> = self.listen(|_| true).iter().map(HostPort::to_string).collect();
        addresses.join(",")
    }

    /// What the brokers saw of their clients.
    pub async fn verdict(&self) -> String {
        let responds =
            |broker: &Member| broker.node.as_ref().is_some_and(|node| !node.is_paused() && !node.is_isolated());
        let brokers = self.listen(responds);
        let positions = tokio::task::spawn_blocking(move || verdict::positions(&brokers)).await;
        self.ledger.verdict(&positions.unwrap_or_default())
    }

    /// Ends everything at once.
    pub async fn kill(self) {
        for node in self.members.into_iter().rev().filter_map(|member| member.node) {
            node.kill().await;
        }
    }

    /// Stops the brokers in an orderly way, then the controllers. Brokers hand their partitions over through the active
    /// controller, so controllers that are away come back for that.
    pub async fn stop(mut self) {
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

    async fn start(&mut self) -> anyhow::Result<()> {
        let (name, dir, role) = (self.name, self.dir.clone(), self.role.clone());
        self.node = Some(match role {
            Role::Controller { config, elected } => {
                let observer = move || election_observer(name, elected);
                Node::start(&name.to_string(), async move || open_controller(&dir, config, observer()).await).await?
            }
            Role::Broker { options, files_max, ledger, .. } => {
                let open = async move || open_broker(&dir, options, files_max, ledger).await;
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

    async fn obey(&mut self, verb: Verb, reply: Reply) {
        let name = self.name;
        let Some(node) = &mut self.node else {
            let outcome = match verb {
                Verb::Start => self.start().await.map(|()| format!("{name} started")),
                Verb::Crash | Verb::Stop | Verb::Pause | Verb::Isolate | Verb::Resume => {
                    Err(anyhow!("{name} is not running"))
                }
            };
            return tell(reply, outcome);
        };
        if let Some(stop) = &mut self.stop {
            match verb {
                Verb::Start if stop.start.is_none() => stop.start = Some(reply),
                Verb::Crash => {
                    let stop = self.stop.take().expect("seen above");
                    self.node.take().expect("seen above").kill().await;
                    tell(reply, Ok(format!("{name} crashed")));
                    self.finish(stop, "crashed before it had stopped").await;
                }
                Verb::Start | Verb::Stop | Verb::Pause | Verb::Isolate | Verb::Resume => {
                    tell(reply, Err(anyhow!("{name} is stopping")));
                }
            }
            return;
        }
        let done = match verb {
            Verb::Start => Err("is running"),
            Verb::Crash => {
                self.node.take().expect("seen above").kill().await;
                Ok("crashed")
            }
            Verb::Stop => {
                node.terminate();
                self.stop = Some(OrderlyStop { reply, start: None });
                return;
            }
            Verb::Pause if node.is_paused() => Err("is paused already"),
            Verb::Pause => {
                node.pause();
                Ok("paused")
            }
            Verb::Isolate => {
                node.isolate();
                Ok("isolated")
            }
            Verb::Resume if !node.is_paused() && !node.is_isolated() => Err("is neither paused nor isolated"),
            Verb::Resume => {
                node.resume();
                Ok("resumed")
            }
        };
        tell(reply, done.map(|done| format!("{name} {done}")).map_err(|why| anyhow!("{name} {why}")));
    }

    /// Brings the controller of a combined node into the state of its broker.
    async fn follow(&mut self, broker: &Member) {
        match (&broker.node, self.node.take()) {
            (None, None) => {}
            (None, Some(own)) => own.kill().await,
            (Some(_), None) => {
                if let Err(error) = self.start().await {
                    complain(&format!("{}: {error:#}", self.name));
                }
            }
            (Some(broker), Some(mut own)) => {
                if broker.is_paused() && !own.is_paused() {
                    own.pause();
                }
                if broker.is_isolated() {
                    own.isolate();
                } else if !broker.is_paused() {
                    own.resume();
                }
                self.node = Some(own);
            }
        }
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

/// Who asked may be gone.
fn tell(reply: Reply, outcome: anyhow::Result<String>) {
    let _ = reply.send(outcome);
}

async fn open_controller(
    dir: &Path,
    config: ControllerConfig,
    observer: Observer,
) -> anyhow::Result<(Controller, RealEndpoint)> {
    let world = open_world(dir, &config.cluster_id, config.node_id, std::slice::from_ref(&config.log_dir))?;
    let dir = path_of(dir, &config.log_dir);
    let net = RealEndpoint::bind(&config.listen, Intake::new(|_| REQUEST_BYTES_MAX, i32::MAX)).await;
    let net = net.with_context(|| format!("a controller cannot listen on {}", config.listen))?;
    let controller = Controller::open(world, config, observer)
        .with_context(|| format!("{}: the controller does not start", dir.display()))?;
    Ok((controller, net))
}

async fn open_broker(
    root: &Path,
    options: BrokerOptions,
    files_max: i32,
    ledger: Ledger,
) -> anyhow::Result<(Broker, RealEndpoint)> {
    let dir = path_of(root, &options.log_dirs[0]);
    let has_run = std::fs::read_dir(&dir)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| entry.path().is_dir() && entry.file_name() != log::METADATA_LOG);
    let world = open_world(root, &options.cluster_id, options.id, &options.log_dirs)?;
    let listen = &options.listen;
    let net = RealEndpoint::bind(listen, Intake::new(request_bytes_max, files_max)).await;
    let net = net.with_context(|| format!("cannot listen on {listen}"))?;
    if has_run && !dir.join(".kafka_cleanshutdown").exists() {
        eprintln!("broker-{} was not stopped in an orderly way, and recovers its logs", options.id);
    }
    let broker = Broker::open(world, options, observer(move |observation| ledger.note(observation)))
        .with_context(|| format!("{}: the broker does not start", dir.display()))?;
    Ok((broker, net))
}

/// Gives the controllers of a new cluster its features and voters.
fn format_cluster(root: &Path, configs: &[ControllerConfig]) -> anyhow::Result<()> {
    let (first, rng) = (&configs[0], RealWorld::new(root.to_owned())?.rng("initial-voters"));
    let voters = (first.broker.kraft_version > 0).then(|| controller::initial_voters(&first.controllers, rng));
    for config in configs {
        let world = open_world(root, &config.cluster_id, config.node_id, std::slice::from_ref(&config.log_dir))?;
        config.format(&world, voters.clone()).with_context(|| root.display().to_string())?;
    }
    Ok(())
}

/// Consecutive ports, or free ones for port 0.
fn addresses(first: &HostPort, count: usize) -> anyhow::Result<Vec<HostPort>> {
    if first.port == 0 {
        return free_addresses(&first.host, count);
    }
    let port = |index| u16::try_from(usize::from(first.port) + index).ok().context("the ports would exceed 65535");
    (0..count).map(|index| Ok(HostPort::new(first.host.clone(), port(index)?))).collect()
}

/// Addresses that nobody uses now. A node must know its own before it listens there, because it tells others.
fn free_addresses(host: &str, count: usize) -> anyhow::Result<Vec<HostPort>> {
    let bind = || TcpListener::bind((host, 0)).with_context(|| format!("no free port of {host}"));
    // All are held until each is known, so that none is given out twice.
    let held = (0..count).map(|_| bind()).collect::<anyhow::Result<Vec<TcpListener>>>()?;
    held.iter().map(|listener| Ok(HostPort::new(host, listener.local_addr()?.port()))).collect()
}

/// Opens the data directory for a node, and formats those of its directories that are new.
fn open_world(root: &Path, cluster_id: &str, id: BrokerId, log_dirs: &[String]) -> anyhow::Result<World> {
    let world = World::Real(RealWorld::new(root.to_owned())?);
    for name in log_dirs {
        let path = path_of(root, name);
        let formatted = std::fs::create_dir_all(&path).and_then(|()| log::format(&world.disk(), name, cluster_id, id));
        formatted.with_context(|| path.display().to_string())?;
    }
    Ok(world)
}

/// Kafka has one limit for all requests (`socket.request.max.bytes`).
fn request_bytes_max(first: [u8; 2]) -> usize {
    const PRODUCE: [u8; 2] = [0, 0];
    if first == PRODUCE { Intake::REQUEST_BYTES_MAX } else { REQUEST_BYTES_MAX }
}

/// Notes when this controller is elected.
fn election_observer(name: NodeName, elected: Elected) -> Observer {
    observer(move |observation| {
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
