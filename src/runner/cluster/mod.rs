//! The machines of one run: controllers, brokers and clients.

mod administrator;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use faultline_broker::{Broker, BrokerOptions, CLUSTER_ID};
use faultline_client::NewTopic;
use faultline_config::BrokerConfig;
use faultline_controller::{Controller, ControllerConfig};
use faultline_protocol::{BrokerId, TopicPartition};
use faultline_scenario::topology::{combined, controllers};
use faultline_scenario::{Topic, Variant};
use faultline_trace::machine_of;
use faultline_world::name::Name;
use faultline_world::sim::{ProcessFuture, Simulation};
use faultline_world::{Endpoint, HostPort, Process, Time, World, poll_process};

use self::administrator::AdminProcess;
pub use self::administrator::AdminRequest;
use crate::admin::AdminContext;
use crate::clients::Clients;
use crate::pool::lock;
use crate::recorder::{Recorder, RunState};
use crate::space::Space;
use crate::testbed::Testbed;

pub const CONTROLLER_PORT: u16 = 9093;
pub const BROKER_PORT: u16 = 9092;

/// The log directory of a controller that has a machine of its own.
pub(crate) const CONTROLLER_LOG_DIR: &str = "data";

/// The time that a JVM needs to load Kafka: 2.1 s were measured for an idle node of 4.4. On
/// simulated time computing is almost free, so Kafka's own servers wait for this too.
pub const START: Duration = Duration::from_secs(2);

/// Creates the process of a machine at each start.
type Boot = Box<dyn Fn(World, Endpoint) -> ProcessFuture>;

/// The names and addresses of one run's machines, and the means to start them.
#[derive(Clone)]
pub struct Cluster {
    pub testbed: Testbed,
    pub recorder: Recorder,
    pub brokers: u32,
    /// The machine names of the controllers.
    pub controllers: Vec<String>,
    /// The broker and the controller of each combined node. They are two machines that suffer the
    /// same faults.
    pub combined: Vec<(String, String)>,
    pub(crate) space: Option<Space>,
    configs: Configs,
    admins: Rc<Cell<u32>>,
    /// The machines that exist before their programs do.
    reserved: Rc<RefCell<BTreeMap<String, Option<Boot>>>>,
}

/// The configuration with which each server machine starts next, by its name.
#[derive(Clone)]
pub struct Configs {
    shared: BrokerConfig,
    own: Arc<Mutex<BTreeMap<String, BrokerConfig>>>,
}

impl Configs {
    pub fn new(variant: &Variant) -> Configs {
        let shared = variant.cluster.config.clone().with_defects(variant.cluster.defects);
        Configs { shared, own: Arc::default() }
    }

    pub fn of(&self, machine: &str) -> BrokerConfig {
        lock(&self.own).get(machine).unwrap_or(&self.shared).clone()
    }

    fn amend(&self, machine: &str, changes: &BTreeMap<String, String>) {
        let mut config = self.of(machine);
        for (key, value) in changes {
            config.set(key, value).expect("checked when the scenario was read");
        }
        lock(&self.own).insert(machine.to_owned(), config);
    }
}

impl Cluster {
    /// Describes the cluster of a variant. The caller has added its servers, which start with
    /// `configs`.
    pub fn new(
        testbed: Testbed,
        recorder: Recorder,
        variant: &Variant,
        configs: Configs,
    ) -> Cluster {
        for machine in variant.later_brokers().map(|id| format!("broker-{id}")) {
            // The process has not taken a step yet, so its disk stays empty.
            testbed.kill(&machine);
            recorder.state().absent.insert(machine);
        }

        Cluster {
            testbed,
            recorder,
            combined: combined(variant),
            brokers: variant.cluster.brokers,
            controllers: controllers(variant.cluster.controllers),
            space: Space::of(variant),
            configs,
            admins: Rc::default(),
            reserved: Rc::default(),
        }
    }

    /// Adds the controllers and the brokers to a simulated world. They boot at once.
    pub fn start(sim: &Simulation, recorder: Recorder, variant: &Variant) -> Cluster {
        let configs = Configs::new(variant);
        let mut voters = voters(variant);
        for (_, address) in &mut voters {
            address.host = recorder.host(&address.host);
        }
        recorder.state().cluster.quorum.voters = voters.len();

        add_controllers(sim, &recorder, variant, &configs, &voters);
        add_brokers(sim, &recorder, variant, &configs, &voters);

        let cluster = Cluster::new(Testbed::new(sim.clone()), recorder, variant, configs);
        for broker in cluster.broker_machines() {
            cluster.limit_disks(&cluster.recorder.host(&broker), None);
        }
        cluster
    }

    /// Changes the configuration with which a server machine starts from now on.
    pub fn reconfigure(&self, machine: &str, changes: &BTreeMap<String, String>) {
        if !changes.is_empty() {
            self.configs.amend(machine, changes);
        }
    }

    /// The value of `bootstrap.servers`. It has host names, which stay valid when a broker changes
    /// its address.
    pub fn bootstrap(&self) -> Vec<HostPort> {
        self.broker_machines()
            .into_iter()
            .map(|machine| HostPort::new(self.recorder.host(&machine), BROKER_PORT))
            .collect()
    }

    pub(crate) fn broker_machines(&self) -> Vec<String> {
        (1..=self.brokers).map(|id| format!("broker-{id}")).collect()
    }

    /// Every machine that stores something.
    pub(crate) fn server_machines(&self) -> Vec<String> {
        let mut machines = self.broker_machines();
        machines.extend(self.controllers.iter().cloned());
        machines
    }

    /// The machine of the active controller, if there is one.
    pub fn active_controller(&self, state: &RunState) -> Option<String> {
        match self.controllers.as_slice() {
            [only] => Some(only.clone()),
            _ => state.cluster.quorum.leader.map(|leader| leader.to_string()),
        }
    }

    pub(crate) fn admin_context(
        &self,
        partitions: Vec<TopicPartition>,
        topics: Vec<Topic>,
    ) -> AdminContext {
        let nodes = faultline_protocol::controller_nodes(self.controllers.len() as u32).into_iter();
        let controllers =
            nodes.map(|(id, machine)| (id, HostPort::new(machine, CONTROLLER_PORT))).collect();
        AdminContext { partitions, topics, brokers: self.bootstrap(), controllers }
    }

    /// Sends one administrative request from a new machine, and returns that machine's name. The
    /// result appears in `admin_done` under this name.
    pub fn administer(&self, request: AdminRequest) -> String {
        self.admins.set(self.admins.get() + 1);
        let name = format!("admin-{}", self.admins.get());
        let machine = name.clone();
        self.add_client(&name, Duration::ZERO, move |world, bootstrap, recorder| {
            AdminProcess::new(world, machine, request, bootstrap, recorder)
        });
        name
    }

    /// Adds the machine of a client, whose process begins after `delay`. `open` makes the process
    /// from the machine's world and `bootstrap.servers`, again at each boot.
    pub(crate) fn add_client<P: Process + 'static>(
        &self,
        name: &str,
        delay: Duration,
        open: impl FnOnce(World, Vec<HostPort>, Recorder) -> P + Clone + 'static,
    ) {
        let testbed = self.testbed.clone();
        let bootstrap = self.bootstrap();
        let recorder = self.recorder.clone();
        let start = testbed.now() + delay;

        let boot = move |world, net| -> ProcessFuture {
            let testbed = testbed.clone();
            let bootstrap = bootstrap.clone();
            let recorder = recorder.clone();
            let open = open.clone();
            let program = program(net, move || Some(open(world, bootstrap, recorder)));
            if testbed.now() >= start {
                return program;
            }
            Box::pin(async move {
                testbed.sleep_until(start).await;
                program.await;
            })
        };

        let host = self.recorder.host(name);
        if self.reserved.borrow().contains_key(name) {
            self.reserved.borrow_mut().insert(name.to_owned(), Some(Box::new(boot)));
            self.testbed.start(&host);
        } else {
            self.testbed.add_machine(&host, false, boot);
        }
    }

    /// Adds the machine of a later client. A link that is cut before that client starts is then cut
    /// for it too.
    pub fn reserve(&self, name: &str) {
        self.reserved.borrow_mut().insert(name.to_owned(), None);
        let reserved = self.reserved.clone();
        let own = name.to_owned();
        let boot = move |world, net| -> ProcessFuture {
            match &reserved.borrow()[&own] {
                Some(boot) => boot(world, net),
                None => Box::pin(async {}),
            }
        };
        self.testbed.add_machine(&self.recorder.host(name), false, boot);
    }

    /// Adds the machine of a workload, which gets Kafka's own clients if the testbed has them.
    pub(crate) fn add_workload<P: Process + 'static>(
        &self,
        name: Name,
        delay: Duration,
        open: impl FnOnce(World, Clients, Recorder) -> P + Clone + 'static,
    ) {
        let library = self.testbed.real.clone().and_then(|real| real.external_clients(name));
        let Some(library) = library else {
            let open =
                move |world, bootstrap, recorder| open(world, Clients::Own(bootstrap), recorder);
            return self.add_client(&name, delay, open);
        };

        let captured = (self.testbed.clone(), self.recorder.clone(), library, open);
        let start = self.testbed.now() + delay;
        let boot = move |world: World, net| -> ProcessFuture {
            let (testbed, recorder, library, open) = captured.clone();
            Box::pin(async move {
                testbed.sleep_until(start).await;
                let process = open(world.clone(), Clients::External(library.clone()), recorder);
                library.drive(Box::new(process), world, net).await;
            })
        };
        self.testbed.add_machine(&name, false, boot);
    }
}

fn add_controllers(
    sim: &Simulation,
    recorder: &Recorder,
    variant: &Variant,
    configs: &Configs,
    voters: &[(BrokerId, HostPort)],
) {
    let first_voters = &voters[..voters.len() - variant.cluster.observers as usize];
    let initial_voters = if configs.shared.kraft_version > 0 {
        Some(faultline_controller::initial_voters(first_voters, sim.rng("initial-voters")))
    } else {
        None
    };
    let log_dir =
        if variant.cluster.is_combined { &variant.cluster.log_dirs[0] } else { CONTROLLER_LOG_DIR };

    for voter in voters {
        let (node_id, listen) = voter;
        let config = ControllerConfig::new(*node_id, voters, configs.shared.clone(), log_dir);

        // Only the first start formats the disk with voters. A controller whose disk is replaced
        // later becomes an observer.
        let to_format =
            Cell::new(if first_voters.contains(voter) { initial_voters.clone() } else { None });

        let machine = listen.host.clone();
        let observer = recorder.observer();
        let configs = configs.clone();
        add_server(sim, &listen.host, move |world, net| {
            let observer = observer.clone();
            let config = ControllerConfig { broker: configs.of(&machine), ..config.clone() };
            let to_format = to_format.take();
            program(net, move || {
                if to_format.is_some() {
                    config.format(&world, to_format).ok()?;
                }
                Controller::open(world, config, observer).ok()
            })
        });
    }
}

fn add_brokers(
    sim: &Simulation,
    recorder: &Recorder,
    variant: &Variant,
    configs: &Configs,
    voters: &[(BrokerId, HostPort)],
) {
    let cluster = &variant.cluster;
    for (index, id) in (1..=cluster.brokers).enumerate() {
        let id = BrokerId(i32::try_from(id).expect("a scenario has few brokers"));
        let options = BrokerOptions {
            cluster_id: CLUSTER_ID.to_owned(),
            id,
            listen: HostPort::new(machine_of(id), BROKER_PORT),
            controllers: voters.to_vec(),
            config: configs.shared.clone(),
            log_dirs: cluster.log_dirs.clone(),
            rack: if cluster.rack_aware { cluster.racks.get(index).cloned() } else { None },
        };

        let machine = recorder.host(&machine_of(id));
        let observer = recorder.observer();
        let configs = configs.clone();
        let network = sim.clone();
        add_server(sim, &machine.clone(), move |world, net| {
            // A fault may have changed the address or the configuration since the last start.
            let listen = HostPort::new(network.address_of(&machine), BROKER_PORT);
            let options = BrokerOptions { config: configs.of(&machine), listen, ..options.clone() };
            let observer = observer.clone();
            program(net, move || Broker::open(world, options, observer).ok())
        });
    }
}

/// Adds the machine of a broker or a controller. When it starts during a run, its process begins
/// after [`START`], and its port is closed until the process opens it. The first start of a run has
/// no such delay, because no client could notice it.
pub fn add_server(
    sim: &Simulation,
    machine: &str,
    boot: impl Fn(World, Endpoint) -> ProcessFuture + 'static,
) {
    let clock = sim.clone();
    sim.add_machine(machine, true, move |world, mut net| {
        let clock = clock.clone();
        let now = clock.now();
        let port = match &mut net {
            Endpoint::Sim(port) if now > Time::ZERO => port,
            _ => return boot(world, net),
        };

        port.set_port_open(false);
        let process = boot(world, net);
        Box::pin(async move {
            clock.sleep_until(now + START).await;
            process.await;
        })
    });
}

/// Node ids and addresses of all controllers.
pub fn voters(variant: &Variant) -> Vec<(BrokerId, HostPort)> {
    let nodes = faultline_protocol::controller_nodes(variant.cluster.controllers).into_iter();
    nodes.map(|(id, machine)| (id, HostPort::new(machine, CONTROLLER_PORT))).collect()
}

/// Runs the process that `open` returns, if any, until it finishes. This is a single future without
/// nested ones, because it is polled for every event.
fn program<P: Process + 'static>(
    mut net: Endpoint,
    open: impl FnOnce() -> Option<P> + 'static,
) -> ProcessFuture {
    let mut open = Some(open);
    let mut running = None;
    Box::pin(poll_fn(move |_| {
        if running.is_none()
            && let Some(mut process) = open.take().and_then(|open| open())
        {
            process.start(&mut net);
            let deadline = process.deadline();
            running = Some((process, deadline));
        }
        match &mut running {
            Some((process, deadline)) => poll_process(process, &mut net, deadline),
            None => Poll::Ready(()),
        }
    }))
}

pub(super) fn new_topic(topic: &Topic, testbed: &Testbed) -> NewTopic {
    let brokers = |replicas: &Vec<u32>| replicas.iter().map(|id| BrokerId(*id as i32)).collect();
    NewTopic {
        assignments: if topic.replicas.is_empty() {
            testbed.real.as_ref().map(|real| real.assignments(topic)).unwrap_or_default()
        } else {
            topic.replicas.iter().map(brokers).collect()
        },
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.config.clone(),
    }
}
