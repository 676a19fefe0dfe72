//! Starts, stops and breaks the nodes of one server. The controller of a combined node follows the
//! state of its broker.

use std::future::poll_fn;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use faultline_broker::{Broker, BrokerOptions};
use faultline_config::MetadataVersion;
use faultline_controller::{Controller, ControllerConfig};
use faultline_protocol::BrokerId;
use faultline_protocol::observe::{Observation, Observer, QuorumEvent};
use faultline_server::metadata::MetadataImage;
use faultline_world::real::{self, FaultyDisk, RealEndpoint, RealWorld, RequestLimits};
use faultline_world::{HostPort, Time, World};
use itertools::Itertools as _;

use super::complain;
use super::control::{Command, NodeAction, NodeName, Reply};
use super::layout::{Layout, path_of};
use super::limits;
use super::network::{CLIENTS, Network, NetworkFaults, manual_rule};
use super::node::Node;
use super::options::{Settings, broker_config};
use super::readiness::Readiness;
use super::security::{self, Relay};
use super::verdict::{self, Ledger};

/// The longest time that clients wait for a broker that does not start.
const START_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Cluster {
    /// The controllers come first, because brokers need them.
    members: Vec<Member>,
    pub ledger: Ledger,
    pub network: Arc<Network>,
    readiness: Readiness,
    /// Each holds the lock of a directory.
    _locks: Vec<RealWorld>,
}

/// A node at one moment.
#[derive(Clone, serde::Serialize)]
pub struct NodeStatus {
    pub name: String,
    /// `running`, `paused`, `stopping`, `no power` or `down`.
    pub process: &'static str,
    /// The address of a broker that responds to clients.
    #[serde(skip)]
    pub address: Option<HostPort>,
}

/// A broker or a controller, running or not.
struct Member {
    name: NodeName,
    id: BrokerId,
    /// Its name in the network. The controller of a combined node has that of its broker.
    machine: NodeName,
    disk: Arc<FaultyDisk>,
    network: Arc<Network>,
    ledger: Ledger,
    role: Role,
    node: Option<Node>,
    /// The node while its machine has no power. It is frozen, because such a machine does not close
    /// its connections. The time is that of the power loss.
    unpowered: Option<(Node, Time)>,
    stop: Option<Shutdown>,
}

#[derive(Clone)]
enum Role {
    Controller {
        config: ControllerConfig,
        limits: RequestLimits,
    },
    Broker {
        options: BrokerOptions,
        listen: HostPort,
        relay: Option<Relay>,
        limits: RequestLimits,
        readiness: Readiness,
        is_quiet: bool,
    },
}

/// A controlled shutdown in progress. Other commands are served meanwhile.
struct Shutdown {
    reply: Reply,
    /// The reply to a `start` that waits for the shutdown.
    start: Option<Reply>,
}

impl Cluster {
    /// Starts all nodes. Clients wait for [`Cluster::admit_clients`]. The error names the port or
    /// directory that is unavailable.
    pub async fn start(settings: &Settings, network: Arc<Network>) -> anyhow::Result<Cluster> {
        let layout = Layout::of(settings)?;
        let config = broker_config(&settings.options, &layout);
        let root = &settings.data_dir;
        let version =
            layout.image.as_ref().map_or(config.metadata_version, MetadataImage::metadata_version);
        if settings.options.log_dirs > Some(1) && version < MetadataVersion::DIRECTORIES {
            bail!("several --log-dirs need metadata.version 3.7-IV2 or later");
        }

        let lock = |(_, name): (_, &String)| {
            let path = path_of(root, name);
            RealWorld::new(path.clone())
                .and_then(RealWorld::lock)
                .with_context(|| path.display().to_string())
        };
        let locks = layout.directories().map(lock).collect::<anyhow::Result<_>>()?;

        let broker_limits = limits::of_brokers(&config)?;
        let controller_limits = limits::of_controllers();
        network.faults(|faults| faults.holds_clients = true);
        let mut cluster = Cluster {
            members: Vec::new(),
            ledger: Ledger::default(),
            network,
            readiness: Readiness::of(layout.brokers.keys().copied()),
            _locks: locks,
        };

        let first = settings.controller_listen.clone().unwrap_or(HostPort::new("127.0.0.1", 0));
        let controllers: Vec<_> = layout
            .controllers
            .keys()
            .copied()
            .zip(addresses(&first, layout.controllers.len())?)
            .collect();
        let configure = |(id, log_dir): (&BrokerId, &String)| ControllerConfig {
            cluster_id: layout.cluster_id.clone(),
            is_address_temporary: first.port == 0,
            // The brokers ran in the process that had locked these directories before.
            are_brokers_dead: true,
            ..ControllerConfig::new(*id, &controllers, config.clone(), log_dir)
        };
        let configs: Vec<ControllerConfig> = layout.controllers.iter().map(configure).collect();

        if layout.image.is_none() {
            format_cluster(root, &configs)?;
        }
        for (number, config) in (1..).zip(configs) {
            let id = config.node_id;
            let role = Role::Controller { config, limits: controller_limits.clone() };
            cluster.add(NodeName::Controller(number), id, &layout, role).await?;
        }

        let secured = security::listener(settings)?;
        let listens = addresses(&settings.listen, layout.brokers.len())?;
        for (index, ((id, log_dirs), listen)) in
            layout.brokers.clone().into_iter().zip(listens).enumerate()
        {
            let advertised = advertised(settings, index, &listen)?;
            let relay = secured.clone().map(|listener| Relay { address: listen.clone(), listener });
            let listen =
                if relay.is_some() { free_addresses("127.0.0.1", 1)?.remove(0) } else { listen };
            super::lock(&cluster.network.listeners).insert(advertised.clone(), listen.clone());

            let known_rack = || layout.image.as_ref()?.brokers.get(&id)?.rack.clone();
            let options = BrokerOptions {
                cluster_id: layout.cluster_id.clone(),
                id,
                listen: advertised,
                controllers: controllers.clone(),
                config: config.clone(),
                log_dirs,
                rack: settings.options.racks.iter().cycle().nth(index).cloned().or_else(known_rack),
            };
            let limits = broker_limits.clone();
            let readiness = cluster.readiness.clone();
            let role = Role::Broker {
                options,
                listen,
                relay,
                limits,
                readiness,
                is_quiet: settings.temporary.is_some(),
            };
            cluster.add(NodeName::Broker(id.0), id, &layout, role).await?;
        }
        Ok(cluster)
    }

    /// Lets clients in when the cluster is complete. Earlier they would see too few brokers, and
    /// partitions without a leader.
    pub async fn admit_clients(&self) {
        if tokio::time::timeout(START_TIMEOUT, self.readiness.complete()).await.is_err() {
            let seconds = START_TIMEOUT.as_secs();
            eprintln!(
                "note: not all brokers are ready after {seconds} s; the others serve clients now"
            );
        }
        self.network.faults(|faults| faults.holds_clients = false);
    }

    /// The member with this node id. For a combined node this returns the broker and its
    /// controller.
    fn node(&mut self, id: BrokerId) -> (&mut Member, Option<&mut Member>) {
        let mut members = self.members.iter_mut().rev().filter(|member| member.id == id);
        (members.next().expect("the id of a member"), members.next())
    }

    async fn add(
        &mut self,
        name: NodeName,
        id: BrokerId,
        layout: &Layout,
        role: Role,
    ) -> anyhow::Result<()> {
        let machine = if layout.brokers.contains_key(&id) { NodeName::Broker(id.0) } else { name };
        let names =
            layout.brokers.get(&id).into_iter().flatten().chain(layout.controllers.get(&id));
        let disk = match self.members.iter().find(|member| member.id == id) {
            Some(controller) => controller.disk.clone(),
            None => FaultyDisk::new(
                layout.root.clone(),
                names.map(|name| path_of(&layout.root, name)).collect(),
            ),
        };

        let network = self.network.clone();
        let ledger = self.ledger.clone();
        let mut member = Member {
            name,
            id,
            machine,
            disk,
            network,
            ledger,
            role,
            node: None,
            unpowered: None,
            stop: None,
        };
        member.start().await?;
        self.members.push(member);
        Ok(())
    }

    /// Waits until a node ends, and returns its index for [`Cluster::on_node_ended`].
    pub async fn next_end(&mut self) -> usize {
        poll_fn(|context| {
            for (index, member) in self.members.iter_mut().enumerate() {
                if member.node.as_mut().is_some_and(|node| node.poll_ended(context).is_ready()) {
                    return Poll::Ready(index);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Cleans up after a node has ended. Returns its name if the end was unexpected.
    pub async fn on_node_ended(&mut self, index: usize) -> Option<NodeName> {
        let member = &mut self.members[index];
        member.node = None;
        let name = member.name;
        let id = member.id;

        if member.stop.is_none() && member.disk.has_failed() {
            eprintln!("{name} stopped because its disk failed");
            let same_node = self.members.iter_mut().filter(|other| other.id == id);
            for node in same_node.filter_map(|other| other.node.take()) {
                node.kill().await;
            }
            return None;
        }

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

    /// Executes a command, and sends its reply.
    pub async fn execute(&mut self, Command { action, node, reply }: Command) {
        let Some(called) = self.members.iter().find(|member| member.is_called(node)) else {
            let is_alike = |member: &&Member| match node {
                NodeName::Broker(_) => matches!(member.name, NodeName::Broker(_)),
                NodeName::Controller(_) => matches!(member.name, NodeName::Controller(_)),
            };
            let count = self.members.iter().filter(is_alike).count();
            respond(reply, Err(anyhow!("there is no {node}: this server has {count}, from 1 on")));
            return;
        };

        let (member, controller) = self.node(called.id);
        member.execute(action, reply).await;
        if let Some(controller) = controller {
            controller.follow(member).await;
        }
    }

    /// The controller that was elected last, if it is running.
    pub fn active_controller(&self) -> Option<NodeName> {
        let controllers = self.controllers();
        let elected = self.ledger.elected.load(Ordering::Relaxed);
        let is_elected = |member: &&Member| member.name == NodeName::Controller(elected);
        // A single controller needs no election.
        let active = if controllers.len() == 1 {
            controllers.first()
        } else {
            controllers.iter().find(is_elected)
        };
        active.filter(|member| member.node.is_some()).map(|member| member.name)
    }

    /// The leader of a partition, if clients can reach it. A dead broker leads until its session
    /// expires.
    pub fn leader(&self, partition: &str) -> Option<BrokerId> {
        let known = self.ledger.partitions(|other| other.is_of(partition));
        let leader = known.iter().find(|other| other.name == partition)?.leader?;
        let is_reachable = self
            .members
            .iter()
            .any(|member| member.id == leader && member.status().address.is_some());
        if is_reachable { Some(leader) } else { None }
    }

    pub fn disk(&self, node: &str) -> Option<Arc<FaultyDisk>> {
        self.members
            .iter()
            .find(|member| member.name.to_string() == node)
            .map(|member| member.disk.clone())
    }

    /// The machines of these nodes and clients, each once.
    pub fn machines(&self, names: Vec<String>) -> Vec<String> {
        let machine = |name: String| {
            self.members
                .iter()
                .find(|member| member.name.to_string() == name)
                .map_or(name, |member| member.machine.to_string())
        };
        names.into_iter().map(machine).collect::<indexmap::IndexSet<_>>().into_iter().collect()
    }

    pub fn nodes(&self) -> Vec<NodeStatus> {
        self.members.iter().map(Member::status).collect()
    }

    /// Ends all faults of the network and the disks.
    pub fn heal(&self) {
        self.network.faults(|faults| *faults = NetworkFaults::default());
        for member in &self.members {
            member.disk.end_all();
        }
    }

    fn controllers(&self) -> &[Member] {
        let count =
            self.members.partition_point(|member| matches!(member.name, NodeName::Controller(_)));
        &self.members[..count]
    }

    /// The value of `bootstrap.servers`.
    pub fn addresses(&self) -> String {
        let advertised = |member: &Member| match &member.role {
            Role::Broker { options, .. } => Some(options.listen.to_string()),
            Role::Controller { .. } => None,
        };
        self.members.iter().filter_map(advertised).join(",")
    }

    /// Summarises what the brokers saw of their clients.
    pub async fn verdict(&self) -> String {
        let brokers: Vec<HostPort> =
            self.nodes().into_iter().filter_map(|node| node.address).collect();
        let positions = tokio::task::spawn_blocking(move || verdict::positions(&brokers)).await;
        self.ledger.verdict(&positions.unwrap_or_default())
    }

    /// Ends everything at once.
    pub async fn kill(self) {
        for member in self.members.into_iter().rev() {
            if let Some(node) = member.into_node() {
                node.kill().await;
            }
        }
    }

    /// Shuts down the brokers, and then the controllers. Brokers hand over their partitions through
    /// the active controller, so stopped controllers are started for that.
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
                None => controller.start_or_complain().await,
            }
        }

        let mut brokers: Vec<&mut Node> =
            brokers.iter_mut().filter_map(|broker| broker.node.as_mut()).collect();
        for node in &mut brokers {
            node.terminate();
        }
        for node in brokers {
            node.ended().await;
        }

        let mut controllers: Vec<Node> =
            controllers.iter_mut().filter_map(|member| member.node.take()).collect();
        // The last of several controllers would wait for a successor. It can be killed, because its
        // state is on its disk.
        let last = if voters > 1 { controllers.pop() } else { None };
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
    /// Its node, even if that has no power.
    fn into_node(self) -> Option<Node> {
        self.node.or(self.unpowered.map(|(node, _)| node))
    }

    /// Whether a command with this name is for this member. A controller can be named by its number
    /// or by its node id.
    fn is_called(&self, name: NodeName) -> bool {
        match (&self.role, name) {
            (Role::Controller { config, .. }, NodeName::Controller(id))
                if config.node_id == BrokerId(id) =>
            {
                true
            }
            _ => self.name == name,
        }
    }

    /// The address at which a broker listens.
    fn address(&self) -> Option<&HostPort> {
        match &self.role {
            Role::Broker { listen, .. } => Some(listen),
            Role::Controller { .. } => None,
        }
    }

    fn status(&self) -> NodeStatus {
        let process = match &self.node {
            Some(_) if self.stop.is_some() => "stopping",
            Some(node) if node.is_paused() => "paused",
            Some(_) => "running",
            None if self.unpowered.is_some() => "no power",
            None => "down",
        };
        let name = self.name.to_string();
        let is_cut =
            self.network.faults(|faults| faults.is_cut(&(CLIENTS.to_owned(), name.clone())));
        NodeStatus {
            name,
            process,
            address: if process == "running" && !is_cut { self.address().cloned() } else { None },
        }
    }

    async fn restore_power(&mut self) -> std::io::Result<()> {
        let Some((node, at)) = self.unpowered.take() else { return Ok(()) };
        node.kill().await;
        self.disk.lose_power(at)
    }

    async fn start(&mut self) -> anyhow::Result<()> {
        self.restore_power().await?;

        let name = self.name;
        let disk = self.disk.clone();
        let ledger = self.ledger.clone();
        let network = self.network.clone();
        let machine = self.machine.to_string();
        self.node = Some(match self.role.clone() {
            Role::Controller { config, limits } => {
                let open = async move || {
                    let (process, net) = open_controller(
                        &disk,
                        config,
                        limits,
                        election_observer(name, ledger.clone()),
                    )
                    .await?;
                    Ok((process, network.attach(machine, net, ledger)))
                };
                Node::start(&name.to_string(), open).await?
            }
            Role::Broker { options, listen, relay, limits, readiness, .. } => {
                let open = async move || {
                    let (process, net) =
                        open_broker(&disk, options, &listen, limits, readiness, ledger.clone())
                            .await?;
                    if let Some(relay) = relay {
                        relay.start(listen).await?;
                    }
                    Ok((process, network.attach(machine, net, ledger)))
                };
                Node::start(&name.to_string(), open).await?
            }
        });

        match &mut self.role {
            // At its next start, the brokers are alive.
            Role::Controller { config, .. } => config.are_brokers_dead = false,
            Role::Broker { is_quiet: true, .. } => {}
            Role::Broker { relay: Some(Relay { address: listen, .. }), .. }
            | Role::Broker { listen, .. } => {
                eprintln!("{name} listens on {listen}")
            }
        }
        Ok(())
    }

    async fn start_or_complain(&mut self) {
        if let Err(error) = self.start().await {
            complain(&format!("{}: {error:#}", self.name));
        }
    }

    /// Executes an action, and replies. An orderly stop takes a while, so its outcome is reported
    /// later.
    async fn execute(&mut self, action: NodeAction, reply: Reply) {
        match (action, &mut self.node, &mut self.stop) {
            (NodeAction::Stop, Some(node), None) => {
                node.terminate();
                self.stop = Some(Shutdown { reply, start: None });
            }
            (NodeAction::Start, _, Some(Shutdown { start: start @ None, .. })) => {
                *start = Some(reply)
            }
            _ => {
                let outcome = self.apply(action).await;
                respond(reply, outcome.map(|done| format!("{} {done}", self.name)));
                if self.node.is_none()
                    && let Some(stop) = self.stop.take()
                {
                    self.finish(stop, "crashed before it had stopped").await;
                }
            }
        }
    }

    /// Ends the network faults of this node. Returns whether it had any.
    fn heal_network(&self, name: &String) -> bool {
        self.network.faults(|faults: &mut NetworkFaults| {
            let was_isolated = faults.isolated.remove(name);
            let was_slow = faults.slow.remove(name);
            let rule = faults.rules.remove(&manual_rule(self.id));
            let was_rejecting = rule.is_some_and(|rule| !rule.is_spent());
            let had_faulty_links = faults.heal(|(from, to)| from == name || to == name);
            was_isolated || was_slow || was_rejecting || had_faulty_links
        })
    }

    /// Applies an action, and returns words for what happened to the node.
    async fn apply(&mut self, action: NodeAction) -> anyhow::Result<&'static str> {
        let name = self.name.to_string();
        let is_healed = if action == NodeAction::Resume { self.heal_network(&name) } else { false };

        match (action, &mut self.node) {
            (NodeAction::Resume | NodeAction::Unpause, Some(node)) if node.is_paused() => {
                node.resume()
            }
            (NodeAction::Resume, _) if is_healed => {}
            (NodeAction::Start, None) => self.start().await?,
            (NodeAction::PowerLoss, None) if self.unpowered.is_none() => {
                self.disk.lose_power(real::now())?
            }
            (_, None) => bail!("{name} is not running"),
            (NodeAction::Crash, node) => node.take().expect("it runs").kill().await,
            (NodeAction::PowerLoss, Some(node)) => {
                node.pause();
                self.unpowered = self.node.take().map(|node| (node, real::now()));
            }
            _ if self.stop.is_some() => bail!("{name} is stopping"),
            (NodeAction::Start | NodeAction::Stop, _) => bail!("{name} is running"),
            (NodeAction::Pause, Some(node)) if node.is_paused() => {
                bail!("{name} is paused already")
            }
            (NodeAction::Pause, Some(node)) => node.pause(),
            (NodeAction::Isolate, _) => {
                self.network.faults(|faults| faults.isolated.extend([name]))
            }
            (NodeAction::Slow, _) => self.network.faults(|faults| faults.slow.extend([name])),
            (NodeAction::Reject(Some(rejection)), _)
                if matches!(self.role, Role::Broker { .. }) =>
            {
                let rule =
                    rejection.rule(Vec::from_iter(self.network.clients.clone()), Some(vec![name]));
                self.network.faults(|faults| faults.rules.insert(manual_rule(self.id), rule));
            }
            (NodeAction::Reject(_), _) => bail!("a rejection needs a broker and an error"),
            (NodeAction::Resume | NodeAction::Unpause, _) => {
                bail!("{name} is neither paused nor isolated")
            }
        }

        Ok(match action {
            NodeAction::Crash => "crashed",
            NodeAction::PowerLoss => "lost power",
            NodeAction::Stop => "stopped",
            NodeAction::Start => "started",
            NodeAction::Pause => "paused",
            NodeAction::Isolate => "isolated",
            NodeAction::Slow => "slowed down",
            NodeAction::Reject(_) => "rejects clients",
            NodeAction::Resume | NodeAction::Unpause => "resumed",
        })
    }

    /// Brings the controller of a combined node into the state of its broker.
    async fn follow(&mut self, broker: &Member) {
        match (&broker.node, self.node.take()) {
            (None, None) => {}
            (None, Some(own)) => own.kill().await,
            (Some(_), None) => self.start_or_complain().await,
            (Some(broker), Some(mut own)) => {
                if broker.is_paused() && !own.is_paused() {
                    own.pause();
                }
                if !broker.is_paused() {
                    own.resume();
                }
                self.node = Some(own);
            }
        }
    }

    /// Replies to a shutdown that has ended, and starts the node again if that was requested.
    async fn finish(&mut self, stop: Shutdown, done: &str) {
        let name = self.name;
        respond(stop.reply, Ok(format!("{name} {done}")));
        if let Some(reply) = stop.start {
            let outcome = self.start().await;
            respond(reply, outcome.map(|()| format!("{name} started")));
        }
    }
}

/// Sends the outcome of a command. The sender of the command may be gone, which is no error.
pub fn respond(reply: Reply, outcome: anyhow::Result<String>) {
    let _ = reply.send(outcome);
}

async fn open_controller(
    disk: &Arc<FaultyDisk>,
    config: ControllerConfig,
    limits: RequestLimits,
    observer: Observer,
) -> anyhow::Result<(Controller, RealEndpoint)> {
    let world = open_world(
        disk,
        &config.cluster_id,
        config.node_id,
        std::slice::from_ref(&config.log_dir),
    )?;
    let dir = path_of(disk.root(), &config.log_dir);
    let net = RealEndpoint::bind(&config.listen, limits).await;
    let net = net.with_context(|| format!("a controller cannot listen on {}", config.listen))?;
    let controller = Controller::open(world, config, observer)
        .with_context(|| format!("{}: the controller does not start", dir.display()))?;
    Ok((controller, net))
}

async fn open_broker(
    disk: &Arc<FaultyDisk>,
    options: BrokerOptions,
    listen: &HostPort,
    limits: RequestLimits,
    readiness: Readiness,
    ledger: Ledger,
) -> anyhow::Result<(Broker, RealEndpoint)> {
    let dir = path_of(disk.root(), &options.log_dirs[0]);
    let mut entries = std::fs::read_dir(&dir).into_iter().flatten().flatten();
    let has_run = entries
        .any(|entry| entry.path().is_dir() && entry.file_name() != faultline_log::METADATA_LOG);
    drop(entries);

    let world = open_world(disk, &options.cluster_id, options.id, &options.log_dirs)?;
    let net = RealEndpoint::bind(listen, limits).await;
    let net = net.with_context(|| format!("cannot listen on {listen}"))?;
    if has_run && !dir.join(".kafka_cleanshutdown").exists() {
        eprintln!("broker-{} was not stopped in an orderly way, and recovers its logs", options.id);
    }

    let id = options.id;
    let clients = ledger.clone();
    let mut broker = Broker::open(
        world,
        options,
        observer(move |observation| ledger.note(Some(id), observation)),
    )
    .with_context(|| format!("{}: the broker does not start", dir.display()))?;
    broker.observe_clients(Box::new(move |client_id, activity| {
        clients.note_client(client_id, activity)
    }));
    broker.image_observer = Some(Box::new(move |image| readiness.note(id, image)));
    Ok((broker, net))
}

/// Gives the controllers of a new cluster its features and voters.
fn format_cluster(root: &Path, configs: &[ControllerConfig]) -> anyhow::Result<()> {
    let first = &configs[0];
    let rng = RealWorld::new(root.to_owned())?.rng("initial-voters");
    let voters = if first.broker.kraft_version > 0 {
        Some(faultline_controller::initial_voters(&first.controllers, rng))
    } else {
        None
    };

    let disk = FaultyDisk::new(root.to_owned(), Vec::new());
    for config in configs {
        let world = open_world(
            &disk,
            &config.cluster_id,
            config.node_id,
            std::slice::from_ref(&config.log_dir),
        )?;
        config.format(&world, voters.clone()).with_context(|| root.display().to_string())?;
    }
    Ok(())
}

/// Returns consecutive ports, or free ones if the first port is 0.
fn addresses(first: &HostPort, count: usize) -> anyhow::Result<Vec<HostPort>> {
    if first.port == 0 {
        return free_addresses(&first.host, count);
    }
    let port = |index| {
        u16::try_from(usize::from(first.port) + index).ok().context("the ports would exceed 65535")
    };
    (0..count).map(|index| Ok(HostPort::new(first.host.clone(), port(index)?))).collect()
}

/// Returns the address that the broker with this index gives to clients.
fn advertised(settings: &Settings, index: usize, listen: &HostPort) -> anyhow::Result<HostPort> {
    Ok(match &settings.advertise {
        None => listen.clone(),
        Some(first) if first.port == 0 => HostPort::new(first.host.clone(), listen.port),
        Some(first) => addresses(first, index + 1)?.swap_remove(index),
    })
}

/// Finds unused addresses. A node must know its address before it listens, because it advertises
/// it.
fn free_addresses(host: &str, count: usize) -> anyhow::Result<Vec<HostPort>> {
    let bind = || TcpListener::bind((host, 0)).with_context(|| format!("no free port of {host}"));
    // All are held until each is known, so that none is given out twice.
    let held = (0..count).map(|_| bind()).collect::<anyhow::Result<Vec<TcpListener>>>()?;
    held.iter().map(|listener| Ok(HostPort::new(host, listener.local_addr()?.port()))).collect()
}

/// Opens the data directory for a node, and formats those of its directories that are new.
fn open_world(
    disk: &Arc<FaultyDisk>,
    cluster_id: &str,
    id: BrokerId,
    log_dirs: &[String],
) -> anyhow::Result<World> {
    let root = disk.root();
    let world = World::Real(RealWorld::on(disk.clone())?);
    for name in log_dirs {
        let path = path_of(root, name);
        let formatted = std::fs::create_dir_all(&path)
            .and_then(|()| faultline_log::format(&world.disk(), name, cluster_id, id));
        formatted.with_context(|| path.display().to_string())?;
    }
    Ok(world)
}

/// Notes what this controller decides, and when it is elected.
fn election_observer(name: NodeName, ledger: Ledger) -> Observer {
    observer(move |observation| {
        ledger.note(None, observation);
        if let (Observation::Quorum(QuorumEvent::Elected { .. }), NodeName::Controller(number)) =
            (observation, name)
        {
            ledger.elected.store(number, Ordering::Relaxed);
        }
    })
}

/// Logs each observation of a process, and passes it to `note`.
pub fn observer(note: impl Fn(&Observation) + 'static) -> Observer {
    std::rc::Rc::new(move |at, machine, observation| {
        faultline_trace::log::observation(at, machine, &observation);
        note(&observation);
    })
}
