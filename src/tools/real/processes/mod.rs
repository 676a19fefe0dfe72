//! Runs a scenario on real processes: brokers and controllers of Apache Kafka, or our own. The
//! clients, the faults and the history are those of a simulated run. [`play`] is the entry point.
//!
//! | part | what it does |
//! |---|---|
//! | `kafka` | finds or installs Apache Kafka |
//! | `jvm` | runs Kafka's own clients for the workloads, on request |
//! | `java` | translates between those clients and the workloads |
//! | `servers` | starts and ends the processes |
//! | `network` | carries every connection, and breaks links |
//! | `durable` | takes away what was not synced when the power is lost |
//! | `watch` | reads from the disks who leads, and where logs end |
//! | `conditions` | measures whether the machine was too busy |
//! | `missing` | tells what a scenario needs that real processes do not have |
//!
//! Real time passes, and no two runs are the same, unless the whole program runs on simulated time
//! ([`is_repeatable`]).

mod conditions;
mod durable;
mod java;
mod jvm;
mod kafka;
mod missing;
mod network;
mod servers;
mod watch;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use faultline_broker::creatable_topic;
use faultline_client::NewTopic;
use faultline_judge::RunOutcome;
use faultline_protocol::observe::Observation;
use faultline_protocol::{BrokerId, TopicPartition, coordinators};
use faultline_runner::clients::ExternalClients;
use faultline_runner::cluster::{Cluster, Configs};
use faultline_runner::environment::sim_config;
use faultline_runner::recorder::{Prelude, Recorder};
use faultline_runner::run::{
    Executor, Programs, RunFigures, blank_state, run_in_thread, simulate, supervise,
};
use faultline_runner::testbed::{Boot, Testbed};
use faultline_scenario::{Scenario, Topic, Variant};
use faultline_trace::Phase;
use faultline_trace::outcome::End;
use faultline_world::name::Name;
use faultline_world::real::{RealEndpoint, RealWorld};
use faultline_world::sim::{
    DiskFault, DiskScope, FaultId, Hit, LinkConditions, MessageRule, MessageTap, ProcessFuture,
    RuleId, Survivors,
};
use faultline_world::{Endpoint, Rng, Time, World};
use futures_util::FutureExt as _;
use futures_util::future::{Either, select};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

pub use self::conditions::Conditions;
pub use self::kafka::Kafka;
pub use self::missing::{missing, missing_in_java_client};
pub use self::servers::Software;

/// The line that `faultline serve-node` prints when it has started.
pub const NODE_STARTED: &str = "the node has started";

/// The variable that this program has when it runs itself on simulated time, with all its children.
pub const ON_SIMULATED_TIME: &str = "FAULTLINE_SIMULATED";

/// The interval at which disks and processes are polled. A condition is noticed at most this much
/// later.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The time that a new Kafka broker gets to start its fetchers and coordinators, after it has
/// created their logs.
const LOADING: Duration = Duration::from_secs(3);

/// A run is ended this long after twice its simulated length, because the supervisor would wait for
/// many minutes.
const OVERTIME: Duration = Duration::from_secs(45);

const INTERNAL_TOPICS: [&str; 2] = [coordinators::OFFSETS_TOPIC, coordinators::TRANSACTION_TOPIC];

/// Runs a variant on real processes, with their files in `directory`.
pub fn play(
    software: &Software,
    (scenario, variant): (&Scenario, usize),
    simulated: &RunOutcome,
    directory: &Path,
) -> (RunOutcome, Conditions) {
    let mut state = blank_state(&scenario.variants[variant]);
    state.cluster.is_outside = true;
    let (seed, placement) = (simulated.seed, placement(simulated));
    state.prelude = Some(prelude(&scenario.variants[variant], &placement, Duration::ZERO));
    let (software, directory) = (software.clone(), directory.to_owned());
    let length_max = simulated.ended_at.since(simulated.started_at) * 2 + OVERTIME;
    let (measured, conditions) = std::sync::mpsc::channel();
    let outcome =
        run_in_thread(state, scenario, variant, seed, move |variant, duration, recorder| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let run = async {
                let processes = Processes::start(
                    &software,
                    variant,
                    seed,
                    placement,
                    directory,
                    recorder.clone(),
                    length_max,
                )
                .await?;
                let configs = processes.configs.clone();
                let cluster = Cluster::new(processes.clone(), recorder, variant, configs);
                let run = pin!(supervise(cluster, variant.clone(), duration, Programs::default()));
                let (end, mut figures) = match select(run, pin!(processes.keep_polling())).await {
                    Either::Left((done, _)) => done,
                    Either::Right((never, _)) => match never {},
                };
                if let Some(jvm) = &processes.jvm {
                    jvm.borrow_mut().kill();
                }
                processes.servers.borrow_mut().kill_all();
                figures.digest = processes.network.digest();
                let _ = measured.send(processes.gauge.borrow().conditions);
                // After a failure the supervisor waits for nothing, so its last checks mean
                // nothing.
                Ok::<_, io::Error>((processes.failure().map_or(end, End::Unfinished), figures))
            };
            let done = runtime.and_then(|runtime| LocalSet::new().block_on(&runtime, run));
            done.unwrap_or_else(|error| {
                (End::Unfinished(format!("the cluster to start: {error}")), RunFigures::default())
            })
        });
    (outcome, conditions.try_recv().unwrap_or_default())
}

/// Simulates a variant with the start that [`play`] gives it. A real cluster has run for some
/// seconds when its workloads begin, so here that is `uptime`.
pub fn imitate(
    (scenario, variant): (&Scenario, usize),
    simulated: &RunOutcome,
    seed: u64,
    uptime: Duration,
) -> RunOutcome {
    let mut state = blank_state(&scenario.variants[variant]);
    state.prelude = Some(prelude(&scenario.variants[variant], &placement(simulated), uptime));
    run_in_thread(state, scenario, variant, seed, move |variant, duration, recorder| {
        simulate(Executor::default(), variant, duration, Programs::default(), seed, recorder)
    })
}

/// Kafka needs seconds to create its internal topics, and a short scenario would be over by then.
fn prelude(variant: &Variant, placement: &Placement, idle: Duration) -> Prelude {
    let new_topic = |name: &str| {
        let replicas = |index| placement.get(&TopicPartition::new(name, index)).cloned();
        let topic = creatable_topic(&TopicPartition::new(name, 0).topic, &variant.cluster.config);
        let configs = topic
            .configs
            .iter()
            .filter_map(|c| Some((c.name.to_string(), c.value.as_ref()?.to_string())));
        Some(NewTopic {
            name: name.to_owned(),
            partitions: topic.num_partitions,
            replication_factor: topic.replication_factor,
            assignments: (0..topic.num_partitions).map(replicas).collect::<Option<_>>()?,
            configs: configs.collect(),
        })
    };
    Prelude { internal_topics: INTERNAL_TOPICS.into_iter().filter_map(new_topic).collect(), idle }
}

/// Whether real processes run on simulated time, so that a seed decides everything that they do.
pub fn is_repeatable() -> bool {
    std::env::var_os(ON_SIMULATED_TIME).is_some()
}

type Placement = BTreeMap<TopicPartition, Vec<BrokerId>>;

/// The first replicas of each partition in a simulated run. Kafka would place them at random, and
/// then a fault of `broker(1)` would not hit the role that the scenario means. A topic that was
/// created after the first fault is left to Kafka.
fn placement(simulated: &RunOutcome) -> Placement {
    let mut placement = Placement::new();
    let first_fault = simulated
        .faults
        .iter()
        .map(|fault| simulated.started_at + fault.at.since(Time::ZERO))
        .min();
    for state in simulated
        .timeline
        .leaderships()
        .iter()
        .take_while(|state| first_fault.is_none_or(|at| state.from.at <= at))
    {
        placement.entry(state.partition).or_insert_with(|| state.replicas.clone());
    }
    placement
}

/// Real processes on this machine. Clients run in this one.
struct Processes {
    world: RealWorld,
    /// The directory of the clients, which write nothing.
    directory: PathBuf,
    configs: Configs,
    servers: RefCell<servers::Servers>,
    clients: RefCell<BTreeMap<String, Client>>,
    jvm: Option<RefCell<jvm::Jvm>>,
    network: Rc<network::Network>,
    placement: Placement,
    watch: RefCell<watch::Watch>,
    recorder: Recorder,
    /// The topics whose logs are watched.
    topics: Vec<String>,
    failure: RefCell<Option<String>>,
    /// The number of disk faults that have begun.
    disk_faults: Cell<u64>,
    /// The time of the last poll.
    polled_at: Cell<Time>,
    time_to_start: Cell<Duration>,
    /// The time at which every replica of the first topics had a log.
    logs_created_at: Cell<Option<Time>>,
    loading: Duration,
    gauge: RefCell<conditions::Gauge>,
    /// The longest time that the run may take from the start of its workloads, and the time at
    /// which they started.
    length_max: Duration,
    started_at: Cell<Option<Time>>,
}

struct Client {
    /// `None` after the client has ended.
    task: Option<JoinHandle<()>>,
    pause: Rc<Pause>,
}

#[derive(Default)]
struct Pause {
    is_on: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

/// A process that does nothing while it is paused.
async fn pausable(mut process: ProcessFuture, pause: Rc<Pause>) {
    poll_fn(|context| {
        if pause.is_on.get() {
            *pause.waker.borrow_mut() = Some(context.waker().clone());
            return Poll::Pending;
        }
        process.as_mut().poll(context)
    })
    .await;
}

impl Processes {
    async fn start(
        software: &Software,
        variant: &Variant,
        seed: u64,
        placement: Placement,
        directory: PathBuf,
        recorder: Recorder,
        length_max: Duration,
    ) -> io::Result<Rc<Processes>> {
        let clients = directory.join("clients");
        let (world, configs) = (RealWorld::new(clients.clone())?, Configs::new(variant));
        let names = servers::Servers::names(variant);
        let network =
            network::Network::open(world.clone(), seed, sim_config(variant), &names).await?;
        let rng = &mut world.rng("writeback");
        let jvm = match software.java_client() {
            Some(kafka) => {
                Some(jvm::Jvm::start(kafka, &directory, variant.cluster.brokers, &network).await?)
            }
            None => None,
        };
        let mut servers = servers::Servers::new(
            software,
            directory,
            variant,
            configs.clone(),
            network.port(),
            rng,
        )?;
        for name in &names {
            servers.start(name, &network)?;
        }
        let watch = watch::Watch::new(servers.metadata_logs());
        Ok(Rc::new(Processes {
            polled_at: Cell::new(world.now()),
            world,
            directory: clients,
            configs,
            servers: RefCell::new(servers),
            clients: RefCell::default(),
            jvm: jvm.map(RefCell::new),
            network,
            placement,
            watch: RefCell::new(watch),
            recorder,
            topics: variant.topics.iter().map(|topic| topic.name.clone()).collect(),
            failure: RefCell::default(),
            disk_faults: Cell::default(),
            time_to_start: Cell::default(),
            logs_created_at: Cell::default(),
            loading: software.release().map_or(Duration::ZERO, |_| LOADING),
            gauge: RefCell::default(),
            length_max,
            started_at: Cell::default(),
        }))
    }

    /// Polls the disks and the processes for as long as the run lasts.
    async fn keep_polling(&self) -> Infallible {
        loop {
            self.refresh();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Tells the recorder what has happened since the last poll.
    fn refresh(&self) {
        for client in self.clients.borrow_mut().values_mut() {
            let ended = client.task.as_mut().and_then(|task| task.now_or_never());
            if let Some(ended) = ended {
                client.task = None;
                // A panic of a client is a panic of the run.
                ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            }
        }
        let now = self.now();
        let since = now.since(self.polled_at.replace(now));
        {
            let mut servers = self.servers.borrow_mut();
            if servers.is_any_starting() {
                self.time_to_start.set(self.time_to_start.get() + since);
            }
            if let Some(started_at) = self.started_at.get() {
                self.gauge.borrow_mut().look(
                    now,
                    since,
                    servers.is_any_starting(),
                    servers.started(),
                );
                if now.since(started_at) > self.length_max + self.time_to_start.get() {
                    self.failure
                        .borrow_mut()
                        .get_or_insert("it took far longer than its simulation".to_owned());
                }
            }
            if let Err(failure) = servers.poll(now) {
                self.failure.borrow_mut().get_or_insert(failure);
            }
        }
        let mut watch = self.watch.borrow_mut();
        let active = watch.active_controller().map(Name::of);
        let (observer, machine) =
            (self.recorder.observer(), active.unwrap_or_else(|| Name::of("controller")));
        for event in watch.changes() {
            observer(now, machine, Observation::Controller(event));
        }
        let mut state = self.recorder.state();
        state.cluster.quorum.leader = active;
        let is_watched = |partition: &&TopicPartition| {
            self.topics.iter().any(|topic| *topic == partition.topic.0.as_str())
        };
        let partitions: Vec<TopicPartition> =
            state.cluster.partitions.keys().filter(is_watched).copied().collect();
        let servers = self.servers.borrow();
        for partition in &partitions {
            watch.note_ends(partition, &mut state.cluster, |broker| servers.data_of(broker));
        }
        drop(state);
        self.recorder.notify();
    }

    /// Fails the run if an operation on a process has failed.
    fn note(&self, machine: &str, done: io::Result<()>) {
        if let Err(error) = done {
            self.failure.borrow_mut().get_or_insert(format!("{machine}: {error}"));
        }
    }

    fn is_server(&self, name: &str) -> bool {
        self.servers.borrow().has(name)
    }

    fn set_paused(&self, name: &str, is_paused: bool) {
        if self.is_server(name) {
            let servers = self.servers.borrow();
            return if is_paused { servers.pause(name) } else { servers.resume(name) };
        }
        if let Some(Client { pause, .. }) = self.clients.borrow().get(name) {
            pause.is_on.set(is_paused);
            if let Some(waker) = pause.waker.take() {
                waker.wake();
            }
        }
    }
}

impl Testbed for Processes {
    fn now(&self) -> Time {
        self.world.now()
    }

    fn rng(&self, stream: &str) -> Rng {
        self.world.rng(stream)
    }

    fn sleep_until(&self, at: Time) -> ProcessFuture {
        let left = at.since(self.now());
        Box::pin(async move { tokio::time::sleep(left).await })
    }

    /// Does nothing, because every poll wakes the supervisor.
    fn wake_by(&self, _deadline: Time) {}

    /// Adds a client. The servers exist from the start.
    fn add_machine(&self, name: &str, _listens: bool, boot: Boot) {
        // Each client has its own random streams.
        let world = RealWorld::new(self.directory.clone())
            .expect("the first one of this directory could be made");
        let endpoint = RealEndpoint::new().dialing(self.network.dial(name));
        let process = boot(World::Real(world), Endpoint::Real(endpoint));
        let pause = Rc::<Pause>::default();
        let client = Client { task: Some(spawn_local(pausable(process, pause.clone()))), pause };
        self.clients.borrow_mut().insert(name.to_owned(), client);
    }

    fn is_running(&self, name: &str) -> bool {
        match self.clients.borrow().get(name) {
            Some(client) => client.task.is_some(),
            None => self.servers.borrow().is_running(name),
        }
    }

    fn start(&self, name: &str) {
        self.network.set_power(name, true);
        let started = self.servers.borrow_mut().start(name, &self.network);
        self.note(name, started);
    }

    fn kill(&self, name: &str) {
        self.servers.borrow_mut().kill(name);
    }

    fn power_off_leaving(&self, name: &str, survivors: Survivors) {
        // The network goes first, so that no peer sees the operating system close the connections.
        self.network.set_power(name, false);
        let done = self.servers.borrow_mut().lose_power(name, self.now(), survivors);
        self.note(name, done);
    }

    fn terminate(&self, name: &str) {
        self.servers.borrow_mut().terminate(name);
    }

    fn pause(&self, name: &str) {
        self.set_paused(name, true);
    }

    fn resume(&self, name: &str) {
        self.set_paused(name, false);
    }

    fn block(&self, from: &str, to: &str) {
        self.network.set_cut(from, to, true);
    }

    fn unblock(&self, from: &str, to: &str) {
        self.network.set_cut(from, to, false);
    }

    fn set_conditions(&self, from: &str, to: &str, conditions: LinkConditions) {
        self.network.set_conditions(from, to, conditions);
    }

    fn begin_disk_fault(&self, machine: &str, fault: DiskFault, scope: DiskScope) -> FaultId {
        let id = FaultId(self.disk_faults.replace(self.disk_faults.get() + 1));
        let begun = self.servers.borrow_mut().begin_disk_fault(machine, id, &fault, &scope);
        self.note(machine, begun);
        id
    }

    fn end_disk_fault(&self, machine: &str, fault: FaultId) {
        self.servers.borrow().sync_faults(machine).end(fault);
    }

    fn disk_fault_has_struck(&self, machine: &str, fault: FaultId) -> bool {
        self.servers.borrow().sync_faults(machine).has_struck(fault)
    }

    fn heal_disks(&self) {
        self.servers.borrow_mut().heal_disks();
    }

    fn age_disk(&self, name: &str) {
        let done = self.servers.borrow_mut().age_disk(
            name,
            self.now(),
            &mut self.rng(&format!("age-{name}")),
        );
        self.note(name, done);
    }

    fn heal(&self) {
        self.network.heal();
    }

    fn add_rule(&self, rule: MessageRule) -> RuleId {
        self.network.tap(|tap| tap.add(rule))
    }

    fn remove_rule(&self, id: RuleId) {
        self.network.tap(|tap| tap.remove(id));
    }

    fn take_hits(&self) -> Vec<Hit> {
        self.network.tap(MessageTap::take_hits)
    }

    fn on_hit(&self, notify: Rc<dyn Fn()>) {
        self.network.tap(|tap| tap.on_hit(notify));
    }

    fn external_clients(&self) -> Option<Rc<dyn ExternalClients>> {
        self.jvm.as_ref().map(|jvm| jvm.borrow().bridge.clone() as Rc<dyn ExternalClients>)
    }

    fn assignments(&self, topic: &Topic) -> Vec<Vec<BrokerId>> {
        let replicas =
            |index| self.placement.get(&TopicPartition::new(&topic.name, index)).cloned();
        (0..topic.partitions).filter_map(replicas).collect()
    }

    /// Kafka accepts small segments only under the key that its own tests use.
    fn accepted(&self, mut topic: NewTopic) -> NewTopic {
        let own = topic.configs.get("segment.bytes").and_then(|bytes| bytes.parse().ok());
        let bytes = own.unwrap_or(self.configs.of("broker-1").log.segment_bytes);
        if self.servers.borrow().is_too_small(bytes) {
            topic.configs.remove("segment.bytes");
            topic.configs.insert("internal.segment.bytes".to_owned(), bytes.to_string());
        }
        topic
    }

    fn poll(&self) {
        self.refresh();
    }

    fn has_loaded_topics(&self) -> bool {
        let servers = self.servers.borrow();
        let has_logs = |(partition, replicas): (&TopicPartition, &Vec<BrokerId>)| {
            replicas.iter().all(|broker| {
                servers.data_of(*broker).any(|data| data.join(partition.to_string()).exists())
            })
        };
        let is_created = |topic: &str| {
            INTERNAL_TOPICS.contains(&topic) || self.topics.iter().any(|own| own == topic)
        };
        let mut created =
            self.placement.iter().filter(|(partition, _)| is_created(partition.topic.as_str()));
        if self.logs_created_at.get().is_none() && created.all(has_logs) {
            self.logs_created_at.set(Some(self.now()));
        }
        self.logs_created_at.get().is_some_and(|at| self.now() >= at + self.loading)
            && self.jvm.iter().all(|jvm| jvm.borrow().is_ready())
    }

    fn time_to_start(&self) -> Duration {
        self.time_to_start.get()
    }

    fn is_starting(&self, name: &str) -> bool {
        self.servers.borrow().is_starting(name)
    }

    fn failure(&self) -> Option<String> {
        self.failure.borrow().clone().or_else(|| self.jvm.as_ref()?.borrow().failure())
    }

    fn enter(&self, phase: Phase) {
        if phase == Phase::Workload {
            self.time_to_start.set(Duration::ZERO);
            self.started_at.set(Some(self.now()));
        }
    }
}
