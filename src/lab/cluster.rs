//! The machines of one run: controllers, brokers, and short-lived administrative clients.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use kafka_protocol::messages::TopicName;

use crate::broker::{Broker, BrokerOptions};
use crate::client::{Admin, AdminOutcome, AdminResult, ErrorName, NewTopic};
use crate::config::BrokerConfig;
use crate::controller::{self, Controller, ControllerConfig};
use crate::protocol::{BrokerId, ErrorCode, TopicPartition};
use crate::scenario::{AdminAction, Topic, Variant};
use crate::world::sim::{ProcessFuture, Simulation};
use crate::world::{self, Endpoint, Event, HostPort, Process, Time, World, go_on};

use super::recorder::{Recorder, State};
use super::testbed::Testbed;
use crate::trace::machine_of;

const CONTROLLER_PORT: u16 = 9093;
const BROKER_PORT: u16 = 9092;

/// Names and addresses of one run's machines, and how to start them.
#[derive(Clone)]
pub struct Cluster {
    pub testbed: Rc<dyn Testbed>,
    pub recorder: Recorder,
    pub brokers: u32,
    /// Their machines.
    pub controllers: Vec<String>,
    /// The rack of each broker, in the order of their ids; empty: none.
    racks: Vec<String>,
    configs: Configs,
    admins: Rc<Cell<u32>>,
}

/// The configuration with which each server machine starts next, by its name.
#[derive(Clone)]
pub(super) struct Configs {
    shared: BrokerConfig,
    own: Arc<Mutex<BTreeMap<String, BrokerConfig>>>,
}

impl Configs {
    pub(super) fn new(variant: &Variant) -> Configs {
        let shared = variant.cluster.config.clone().with_defects(variant.cluster.defects);
        Configs { shared, own: Arc::default() }
    }

    pub(super) fn of(&self, machine: &str) -> BrokerConfig {
        let own = self.own.lock().unwrap_or_else(PoisonError::into_inner);
        own.get(machine).unwrap_or(&self.shared).clone()
    }

    fn amend(&self, machine: &str, changes: &BTreeMap<String, String>) {
        let mut config = self.of(machine);
        for (key, value) in changes {
            config.set(key, value).expect("checked when the scenario was read");
        }
        self.own.lock().unwrap_or_else(PoisonError::into_inner).insert(machine.to_owned(), config);
    }
}

impl Cluster {
    /// The cluster of a variant, whose servers somebody else starts with `configs`.
    pub(super) fn new(testbed: Rc<dyn Testbed>, recorder: Recorder, variant: &Variant, configs: Configs) -> Cluster {
        let (brokers, racks) = (variant.cluster.brokers, variant.cluster.racks.clone());
        let controllers = controllers(variant.cluster.controllers);
        Cluster { testbed, recorder, brokers, controllers, racks, configs, admins: Rc::default() }
    }

    /// Adds the controllers and the brokers to a simulated world. They boot at once.
    pub fn start(sim: &Simulation, recorder: Recorder, variant: &Variant) -> Cluster {
        let configs = Configs::new(variant);
        let config = configs.shared.clone();
        let observer = recorder.observer();
        let voters = voters(variant, CONTROLLER_PORT);
        recorder.state().ghost.quorum.voters = voters.len();
        for (node_id, listen) in voters.clone() {
            let machine = listen.host.clone();
            let (voters, broker, log_dir) = (voters.clone(), config.clone(), "data".to_owned());
            let controller = ControllerConfig { node_id, listen, voters, broker, log_dir, are_brokers_dead: false };
            let (sink, latest) = (observer.clone(), configs.clone());
            sim.add_machine(&machine.clone(), true, move |world, net| {
                let (controller, sink) = (controller.clone(), sink.clone());
                let controller = ControllerConfig { broker: latest.of(&machine), ..controller };
                program(net, move || Controller::open(world, controller, sink).ok())
            });
        }
        for (i, id) in (1..=variant.cluster.brokers).enumerate() {
            let id = BrokerId(i32::try_from(id).expect("a scenario has few brokers"));
            let options = BrokerOptions {
                id,
                listen: HostPort::new(machine_of(id), BROKER_PORT),
                controllers: voters.clone(),
                config: config.clone(),
                log_dirs: variant.cluster.log_dirs.clone(),
                rack: variant.cluster.rack_aware.then(|| variant.cluster.racks.get(i).cloned()).flatten(),
            };
            let (sink, latest, place) = (observer.clone(), configs.clone(), sim.clone());
            sim.add_machine(&machine_of(id), true, move |world, net| {
                let (options, sink, machine) = (options.clone(), sink.clone(), machine_of(id));
                let listen = HostPort::new(place.address_of(&machine), BROKER_PORT);
                let options = BrokerOptions { config: latest.of(&machine), listen, ..options };
                program(net, move || Broker::open(world, options, sink).ok())
            });
        }
        Cluster::new(Rc::new(sim.clone()), recorder, variant, configs)
    }

    /// For faults that only simulated machines suffer.
    pub fn simulation(&self) -> &Simulation {
        self.testbed.simulation().expect("`real::missing` refuses scenarios that need one")
    }

    /// Changes the configuration with which a server machine starts from now on.
    pub fn reconfigure(&self, machine: &str, changes: &BTreeMap<String, String>) {
        if !changes.is_empty() {
            self.configs.amend(machine, changes);
        }
    }

    /// The brokers of a rack.
    pub fn rack(&self, name: &str) -> Vec<String> {
        let brokers = self.broker_machines().into_iter().zip(&self.racks);
        brokers.filter(|(_, rack)| *rack == name).map(|(broker, _)| broker).collect()
    }

    /// What clients call `bootstrap.servers`: names, which lead to the brokers whatever address these have.
    pub fn bootstrap(&self) -> Vec<HostPort> {
        self.broker_machines().into_iter().map(|m| HostPort::new(m, BROKER_PORT)).collect()
    }

    pub fn broker_machines(&self) -> Vec<String> {
        (1..=self.brokers).map(|id| format!("broker-{id}")).collect()
    }

    /// Every machine that stores something.
    pub fn server_machines(&self) -> Vec<String> {
        let mut machines = self.broker_machines();
        machines.extend(self.controllers.iter().cloned());
        machines
    }

    /// The machine of the active controller, if there is one.
    pub fn active_controller(&self, state: &State) -> Option<String> {
        match self.controllers.as_slice() {
            [only] => Some(only.clone()),
            _ => state.ghost.quorum.leader.map(|leader| leader.to_string()),
        }
    }

    /// Sends one administrative request from a machine of its own; the result appears in `admin_done` under
    /// the machine's name, which is returned.
    pub fn administer(&self, request: AdminRequest) -> String {
        self.admins.set(self.admins.get() + 1);
        let name = format!("admin-{}", self.admins.get());
        let (bootstrap, recorder, machine) = (self.bootstrap(), self.recorder.clone(), name.clone());
        let boot = move |world, net| {
            let (bootstrap, recorder, machine) = (bootstrap.clone(), recorder.clone(), machine.clone());
            let request = request.clone();
            program(net, move || Some(AdminProcess::new(world, bootstrap, request, recorder, machine)))
        };
        self.testbed.add_machine(&name, false, Box::new(boot));
        name
    }
}

/// The machines of so many controllers.
pub fn controllers(count: u32) -> Vec<String> {
    controller::nodes(count).into_iter().map(|(_, machine)| machine).collect()
}

/// Node ids and addresses of all controllers.
pub(super) fn voters(variant: &Variant, port: u16) -> Vec<(BrokerId, HostPort)> {
    let nodes = controller::nodes(variant.cluster.controllers).into_iter();
    nodes.map(|(id, machine)| (id, HostPort::new(machine, port))).collect()
}

/// What a machine runs: the process that `open` yields, if any, until it finishes. A single future, because it is polled for
/// every event.
pub fn program<P: Process + 'static>(mut net: Endpoint, open: impl FnOnce() -> Option<P> + 'static) -> ProcessFuture {
    if let Endpoint::Real(_) = net {
        return Box::pin(async move {
            if let Some(mut process) = open() {
                world::run(&mut process, &mut net).await;
            }
        });
    }
    let (mut open, mut running) = (Some(open), None);
    Box::pin(poll_fn(move |_| {
        if running.is_none()
            && let Some(mut process) = open.take().and_then(|open| open())
        {
            process.start(&mut net);
            let deadline = process.deadline();
            running = Some((process, deadline));
        }
        match &mut running {
            Some((process, deadline)) => go_on(process, &mut net, deadline),
            None => Poll::Ready(()),
        }
    }))
}

/// As [`program`], but not before `start`.
pub fn program_from<P: Process + 'static>(
    (testbed, start): (Rc<dyn Testbed>, Time),
    net: Endpoint,
    open: impl FnOnce() -> P + 'static,
) -> ProcessFuture {
    let program = program(net, move || Some(open()));
    if testbed.now() >= start {
        return program;
    }
    Box::pin(async move {
        testbed.sleep_until(start).await;
        program.await;
    })
}

/// What an administrative client is asked to do.
#[derive(Clone, Debug)]
pub enum AdminRequest {
    CreateTopics(Vec<Topic>),
    /// An action of a scenario, with the partitions that it names, and the scenario's topics.
    Act(AdminAction, Vec<TopicPartition>, Vec<Topic>),
}

const ADMIN_TIMEOUT: Duration = Duration::from_secs(60);

struct AdminProcess {
    admin: Admin,
    world: World,
    request: AdminRequest,
    recorder: Recorder,
    machine: String,
    give_up_at: Time,
    finished: bool,
}

impl AdminProcess {
    fn new(
        world: World,
        bootstrap: Vec<HostPort>,
        request: AdminRequest,
        recorder: Recorder,
        machine: String,
    ) -> AdminProcess {
        let give_up_at = world.now() + ADMIN_TIMEOUT;
        let admin = Admin::new(&world, &machine, bootstrap);
        AdminProcess { admin, world, request, recorder, machine, give_up_at, finished: false }
    }

    fn step(&mut self) {
        let overdue = self.world.now() >= self.give_up_at;
        let result = match self.admin.take_results().next() {
            Some(AdminResult { outcome: Ok(outcome), .. }) => judge(&outcome),
            Some(AdminResult { outcome: Err(error), .. }) => Err(error.to_string()),
            None if overdue => Err("no response".to_owned()),
            None => return,
        };
        self.recorder.state().admin_done.insert(self.machine.clone(), result);
        self.recorder.notify();
        self.finished = true;
    }
}

/// The first refusal among the responses, if there is one.
fn judge(outcome: &AdminOutcome) -> Result<(), String> {
    let refused = match outcome {
        AdminOutcome::TopicsCreated(topics) => {
            // A request that is sent again finds what its first attempt has created.
            first_refused(topics, Some(ErrorCode::TopicAlreadyExists))
        }
        // The same: it has as many partitions already.
        AdminOutcome::PartitionsCreated(topics) => first_refused(topics, Some(ErrorCode::InvalidPartitions)),
        AdminOutcome::ConfigsAltered(resources) => first_refused(resources, None),
        AdminOutcome::LeadersElected(partitions) => {
            // Where the preferred replica leads there is nothing to do: for some it is no refusal, for all of them it is.
            let errors = || partitions.iter().filter_map(|(partition, error)| error.map(|e| (partition, e)));
            let mut refused = errors().filter(|(_, e)| *e != ErrorCode::ElectionNotNeeded);
            let none_needed = || errors().next().filter(|_| errors().count() == partitions.len());
            let refused = refused.next().or_else(none_needed);
            refused.map(|(partition, e)| format!("{partition}: {}", ErrorName(e)))
        }
        AdminOutcome::Reassigned(partitions) => {
            partitions.iter().find_map(|(partition, error)| error.map(|e| format!("{partition}: {}", ErrorName(e))))
        }
        AdminOutcome::RecordsDeleted(partitions) => partitions
            .iter()
            .find_map(|(partition, result)| result.err().map(|e| format!("{partition}: {}", ErrorName(e)))),
        AdminOutcome::TopicsDeleted(topics) => first_refused(topics, Some(ErrorCode::UnknownTopicOrPartition)),
        AdminOutcome::Described(_) | AdminOutcome::ConfigsDescribed(_) => None,
    };
    refused.map_or(Ok(()), Err)
}

/// The first topic with another error than `done`, which says that there is nothing left to do.
fn first_refused(topics: &[(TopicName, Option<ErrorCode>)], done: Option<ErrorCode>) -> Option<String> {
    topics.iter().find_map(|(topic, error)| {
        error.filter(|e| Some(*e) != done).map(|e| format!("{}: {}", topic.0.as_str(), ErrorName(e)))
    })
}

impl Process for AdminProcess {
    fn start(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        match &self.request {
            AdminRequest::CreateTopics(topics) => {
                let topics: Vec<NewTopic> = topics.iter().map(new_topic).collect();
                self.admin.create_topics(now, &topics, net);
            }
            AdminRequest::Act(action, partitions, topics) => {
                action.send(&mut self.admin, now, (partitions, topics), net);
            }
        }
        self.step();
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.admin.on_event(&mut event, net);
        self.step();
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.admin.on_timer(net);
        self.step();
    }

    fn deadline(&self) -> Option<Time> {
        Time::earliest([self.admin.deadline(), Some(self.give_up_at)])
    }

    fn is_finished(&self) -> bool {
        self.finished
    }
}

fn new_topic(topic: &Topic) -> NewTopic {
    NewTopic {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.config.clone(),
    }
}
