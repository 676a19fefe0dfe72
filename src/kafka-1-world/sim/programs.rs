//! Runs third-party async programs in the simulated world. They use madsim's tasks and timers, and their connections
//! end in our network (`faultline-tokio` implements their side).
//!
//! The simulation loop is then one madsim task. It sleeps until our next event is due, which keeps both clocks in step.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Buf, Bytes, BytesMut};
use faultline_tokio::io::ReadBuf;
use faultline_tokio::{Network, add_name, attach, detach};
use madsim::runtime::{Handle, Runtime};
use madsim::task::NodeId;
use madsim::time::TimeHandle;

use super::scheduler::Task;
use super::wall_clock::WALL_CLOCK_EPOCH_MS;
use super::{Core, SimConfig, SimEndpoint, Simulation, WakeFlag};
use crate::{ConnId, Endpoint, Event, HostPort, Time, World};

/// One run of a program, from the start of its machine to its exit.
pub type Life = Pin<Box<dyn Future<Output = ()>>>;

/// Observes a program's frames, without their length prefixes, and its exit.
pub trait Tap {
    fn sent(&mut self, at: Time, connection: ConnId, frame: &Bytes);
    fn received(&mut self, at: Time, connection: ConnId, frame: &Bytes);
    /// `is_orderly` is true if the program exited by itself, and false if it was killed.
    fn ended(&mut self, at: Time, is_orderly: bool);
}

/// Converts madsim's time to ours.
#[derive(Clone)]
struct Clocks {
    madsim: TimeHandle,
    /// The time on madsim's clock when ours began.
    offset: Duration,
}

impl Clocks {
    /// Advances madsim's clock to our epoch, so that all processes read the same date.
    fn new() -> Clocks {
        let madsim = TimeHandle::current();
        let date = madsim.now_time().duration_since(UNIX_EPOCH).expect("it is later");
        madsim.advance(Duration::from_millis(WALL_CLOCK_EPOCH_MS.unsigned_abs()).saturating_sub(date));
        Clocks { offset: madsim.elapsed(), madsim }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.madsim.elapsed().saturating_sub(self.offset)
    }
}

/// The clocks, and the waker of the madsim task that runs the simulation loop.
#[derive(Clone)]
pub(super) struct MadsimBridge {
    clocks: Clocks,
    waker: Rc<RefCell<Option<Waker>>>,
}

impl Simulation {
    /// Like [`Simulation::block_on`], for worlds with programs ([`Simulation::add_program`]).
    pub fn block_on_with_programs<T, F: Future<Output = T>>(
        seed: u64,
        config: SimConfig,
        main: impl FnOnce(Simulation) -> F,
    ) -> T {
        Runtime::with_seed_and_config(seed, madsim::Config::default()).block_on(async move {
            let bridge = MadsimBridge { clocks: Clocks::new(), waker: Rc::default() };
            let (simulation, _end) = Simulation::new(seed, &config);
            simulation.tasks.bridge.replace(Some(bridge.clone()));
            simulation.run_on_madsim(&bridge, main(simulation.clone())).await
        })
    }

    async fn run_on_madsim<T>(
        &self,
        MadsimBridge { clocks, waker: own }: &MadsimBridge,
        main: impl Future<Output = T>,
    ) -> T {
        let mut main = pin!(main);
        let woken = Arc::new(WakeFlag(AtomicBool::new(true)));
        let waker = Waker::from(woken.clone());
        let zero = clocks.madsim.now_instant() - clocks.madsim.elapsed() + clocks.offset;
        let mut alarm = pin!(clocks.madsim.sleep(Duration::ZERO));
        poll_fn(|context| {
            own.replace(Some(context.waker().clone()));
            loop {
                let task = if woken.0.load(Ordering::Relaxed) {
                    Task::Supervisor
                } else {
                    let mut network = self.core.network();
                    match network.scheduler.next_at() {
                        Some(at) if at <= clocks.now() => network.scheduler.advance().expect("there is a next"),
                        next => {
                            if let Some(at) = next {
                                // The timer is reset, because madsim rounds a new sleep up to 1 ms.
                                alarm.as_mut().reset(zero + Duration::from_nanos(at.as_nanos()));
                                let _ = alarm.as_mut().poll(context);
                            }
                            return Poll::Pending;
                        }
                    }
                };
                if let Poll::Ready(result) = self.step(task, main.as_mut(), &woken, &waker) {
                    return Poll::Ready(result);
                }
            }
        })
        .await
    }

    /// Adds a machine on which a program runs, and starts it. `life` is called again at each start, with the addresses of
    /// `servers`.
    pub fn add_program(
        &self,
        name: &str,
        servers: &[HostPort],
        life: Arc<dyn Fn(Vec<String>) -> Life + Send + Sync>,
        tap: impl Fn(&World) -> Box<dyn Tap> + 'static,
    ) {
        let bridge = self.tasks.bridge.borrow().clone().expect("the simulation is one for programs");
        let number = self.tasks.programs.borrow().len() as u8;
        let addresses: Vec<(SocketAddr, HostPort)> = (1..)
            .zip(servers)
            .map(|(last, server)| {
                let address = IpAddr::V4(Ipv4Addr::new(10, 0, 0, last));
                add_name(&server.host, address);
                ((address, server.port).into(), server.clone())
            })
            .collect();
        let names: Vec<String> = servers.iter().map(HostPort::to_string).collect();
        let create = {
            let name = name.to_owned();
            move || {
                let (life, names) = (life.clone(), names.clone());
                let init = move || {
                    let life = life(names.clone());
                    async move {
                        life.await;
                        faultline_tokio::exited();
                    }
                };
                let address = IpAddr::V4(Ipv4Addr::new(10, 0, 1, number));
                Handle::current().create_node().name(&name).ip(address).init(init).build().id()
            }
        };
        let (core, known) = (self.core.clone(), Cell::new(None));
        self.add_machine(name, false, move |world, endpoint| {
            let Endpoint::Sim(mut endpoint) = endpoint else { unreachable!("a simulated machine") };
            // A new node starts by itself.
            let node = known.get().inspect(|node| Handle::current().restart(*node)).unwrap_or_else(&create);
            known.set(Some(node));
            let (machine, incarnation) = (endpoint.machine, endpoint.incarnation);
            let own = SimEndpoint { core: core.clone(), machine, incarnation };
            let socket = Rc::new(Sockets {
                core: core.clone(),
                bridge: bridge.clone(),
                addresses: addresses.clone(),
                endpoint: RefCell::new(own),
                connections: RefCell::default(),
                tap: RefCell::new(tap(&world)),
                has_exited: Cell::new(false),
            });
            attach(node, socket.clone());
            let running = Running { node, socket };
            Box::pin(poll_fn(move |_| {
                while let Poll::Ready(event) = endpoint.poll_next(None) {
                    match event {
                        Some(Event::Terminate) => Handle::current().send_ctrl_c(running.node),
                        Some(event) => running.socket.deliver(event),
                        None => {}
                    }
                }
                if running.socket.has_exited.get() { Poll::Ready(()) } else { Poll::Pending }
            }))
        });
    }
}

/// A running program. It is dropped with its process, however that ends.
struct Running {
    node: NodeId,
    socket: Rc<Sockets>,
}

impl Drop for Running {
    fn drop(&mut self) {
        detach(self.node);
        let is_orderly = self.socket.has_exited.get();
        self.socket.tap.borrow_mut().ended(self.socket.core.clock.now(), is_orderly);
        if let (false, Ok(madsim)) = (is_orderly, Handle::try_current()) {
            madsim.kill(self.node);
        }
    }
}

/// The connections of one incarnation of a program.
struct Sockets {
    core: Rc<Core>,
    bridge: MadsimBridge,
    addresses: Vec<(SocketAddr, HostPort)>,
    endpoint: RefCell<SimEndpoint>,
    connections: RefCell<BTreeMap<ConnId, Connection>>,
    tap: RefCell<Box<dyn Tap>>,
    has_exited: Cell<bool>,
}

#[derive(Default)]
struct Connection {
    /// Unread bytes, including length prefixes.
    received: BytesMut,
    /// Written bytes that do not form a whole frame yet.
    written: BytesMut,
    is_connected: bool,
    is_closed: bool,
    reader: Option<Waker>,
}

impl Sockets {
    /// Calls into our world from a madsim task, after advancing our clock to madsim's.
    fn act<T>(&self, act: impl FnOnce(&mut SimEndpoint, Time) -> T) -> T {
        self.core.clock.catch_up(self.bridge.clocks.now());
        let result = act(&mut self.endpoint.borrow_mut(), self.core.clock.now());
        self.bridge.waker.borrow().as_ref().inspect(|waker| waker.wake_by_ref());
        result
    }

    fn deliver(&self, event: Event) {
        let (Event::Connected(id) | Event::Frame(id, _) | Event::Closed(id)) = event else { return };
        let mut connections = self.connections.borrow_mut();
        let Some(connection) = connections.get_mut(&id) else { return };
        match event {
            Event::Connected(_) => connection.is_connected = true,
            Event::Frame(_, frame) => {
                let frame = frame.into_bytes();
                self.tap.borrow_mut().received(self.core.clock.now(), id, &frame);
                connection.received.extend_from_slice(&(frame.len() as u32).to_be_bytes());
                connection.received.extend_from_slice(&frame);
            }
            _ => connection.is_closed = true,
        }
        connection.reader.take().inspect(Waker::wake_by_ref);
    }
}

impl Network for Sockets {
    fn connect(&self, to: SocketAddr) -> u64 {
        let server = self.addresses.iter().find(|(address, _)| *address == to);
        // An unknown address does not resolve.
        let server = server.map_or_else(|| HostPort::new(to.ip().to_string(), to.port()), |(_, server)| server.clone());
        let id = self.act(|endpoint, _| endpoint.connect(&server));
        self.connections.borrow_mut().insert(id, Connection::default());
        id.0
    }

    fn poll_connected(&self, id: u64, context: &mut Context<'_>) -> Poll<bool> {
        let mut connections = self.connections.borrow_mut();
        let Some(connection) = connections.get_mut(&ConnId(id)) else { return Poll::Ready(false) };
        if connection.is_connected || connection.is_closed {
            return Poll::Ready(!connection.is_closed);
        }
        connection.reader = Some(context.waker().clone());
        Poll::Pending
    }

    fn poll_read(&self, id: u64, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut connections = self.connections.borrow_mut();
        let Some(connection) = connections.get_mut(&ConnId(id)) else { return Poll::Ready(Ok(())) };
        if connection.received.is_empty() && !connection.is_closed {
            connection.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let length = into.remaining().min(connection.received.len());
        into.put_slice(&connection.received[..length]);
        connection.received.advance(length);
        Poll::Ready(Ok(()))
    }

    fn write(&self, id: u64, bytes: &[u8]) -> io::Result<()> {
        let id = ConnId(id);
        let mut frames = Vec::new();
        {
            let mut connections = self.connections.borrow_mut();
            let connection = connections.get_mut(&id).filter(|connection| !connection.is_closed);
            let written = &mut connection.ok_or(io::ErrorKind::BrokenPipe)?.written;
            written.extend_from_slice(bytes);
            while let Some(frame) = next_frame(written) {
                frames.push(frame);
            }
        }
        for frame in frames {
            self.act(|endpoint, now| {
                self.tap.borrow_mut().sent(now, id, &frame);
                endpoint.send(id, frame.into());
            });
        }
        Ok(())
    }

    fn close(&self, id: u64) {
        if self.connections.borrow_mut().remove(&ConnId(id)).is_some() {
            self.act(|endpoint, _| endpoint.close(ConnId(id)));
        }
    }

    fn exited(&self) {
        self.has_exited.set(true);
        // Waking the machine's process lets it see the exit.
        self.act(|endpoint, now| endpoint.core.network().scheduler.arm(Task::Process(endpoint.machine), now));
    }
}

/// Takes a whole frame out of what was written.
fn next_frame(written: &mut BytesMut) -> Option<Bytes> {
    let length = u32::from_be_bytes(*written.first_chunk()?) as usize;
    (written.len() >= 4 + length).then(|| {
        written.advance(4);
        written.split_to(length).freeze()
    })
}
