//! The simulated network: TCP connections that carry whole frames between machines.
//!
//! A sender computes the arrival time of its frame and puts it straight into the receiver's inbox.
//! There is no task or channel per frame or connection. One task plays the kernel of all machines:
//! it accepts, refuses and resets connections in response to *probes*, which are packets that reach
//! an end that is not open.
//!
//! The rules follow TCP:
//! - The frames of one direction of a connection stay in order. Each frame draws its latency from
//!   the link's stream.
//! - A packet that would arrive while its link is blocked is resent [`RETRANSMISSION_TIMEOUT`]
//!   after the link heals.
//! - When a process exits or is killed, its machine closes its connections, after the frames
//!   already sent.
//! - A server's responses need [`RESPONSE_TIME`] to leave its process. If it is killed or loses
//!   power before that, they are never sent.
//! - A machine that loses power goes silent. Frames to it vanish, but frames that it already sent
//!   arrive. Its connections are half-open: once it is up again, it resets them when a packet
//!   arrives.
//! - A connection to a machine whose process is down or does not listen is refused after a round
//!   trip. A connection to a machine without power stays outstanding, and is retried when the power
//!   is back.
//! - If the opener closes a connection before it is established, the frames sent on it are
//!   discarded.
//! - A name always resolves to its machine. An address that the machine has lost does not respond.
//! - A link may drop idle connections. Later packets on them vanish, and neither end notices.
//! - A message that a rule drops ends its connection. The receiver sees it close when the message
//!   would have arrived, and the sender one latency later.

mod faults;
mod machines;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::sim::capture::Capture;
use crate::sim::digest::{Digest, Kind, fingerprint_of};
use crate::sim::disk::MachineDisk;
use crate::sim::holds::Holds;
use crate::sim::inbox::Inbox;
use crate::sim::link::{Held, Link};
use crate::sim::model::{MachineModel, MessageEffect, SimConfig};
use crate::sim::pace::{Pace, Pull};
use crate::sim::scheduler::{Clock, Scheduler, Task};
use crate::sim::tap::Tap;
use crate::sim::wall_clock::WallClock;
use crate::{BytesList, ConnId, Event, HostPort, Time};

/// The time between a server's decision and the write of its response, for which Kafka hands the
/// response to a network thread. It is our estimate, and counts as a part of the link's latency.
const RESPONSE_TIME: Duration = Duration::from_micros(100);

/// A machine's index, in the order they were added.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct MachineId(pub(super) u32);

impl MachineId {
    pub(super) fn index(self) -> usize {
        self.0 as usize
    }
}

/// Counts a machine's processes, from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Incarnation(pub(super) u64);

/// The reason a process stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stop {
    /// Exited or killed: the kernel closes its connections.
    Process,
    /// The machine lost power, so its connections stay half-open.
    PowerLoss,
}

pub(super) struct Machine {
    pub(super) name: Arc<str>,
    pub(super) disk: Rc<MachineDisk>,
    pub(super) incarnation: Incarnation,
    pub(super) has_power: bool,
    pub(super) is_running: bool,
    /// The process is not polled, even if events arrive.
    is_paused: bool,
    listens: bool,
    /// Its process has closed its port, or has not opened it yet.
    is_port_closed: bool,
    /// The number of times its address has changed.
    moves: u32,
    inbox: Inbox<Event>,
    pub(super) model: MachineModel,
    pub(super) wall_clock: Rc<WallClock>,
    /// Set only while the process is slowed down.
    pace: Option<Box<Pace>>,
    pub(super) holds: Holds,
    /// The ends that its process holds.
    open: BTreeSet<ConnId>,
    /// Ends of this machine that were sent something while it had no power: the peer keeps
    /// retransmitting.
    outstanding: BTreeSet<ConnId>,
}

/// One end of a connection. The opener's id is even, the acceptor's the odd one above it.
struct End {
    machine: MachineId,
    state: EndState,
    /// The arrival time of the last packet sent to this end. Later packets must not overtake it.
    last_arrival: Time,
    /// The time at which the last frames from this end leave its process.
    leaves_at: Time,
    /// The number of frames that leave at that time.
    leaving_frames: usize,
}

impl End {
    fn new(machine: MachineId, state: EndState, now: Time) -> End {
        End { machine, state, last_arrival: now, leaves_at: now, leaving_frames: 0 }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EndState {
    /// The acceptor's end, before the opener's SYN arrives.
    Absent,
    /// The opener's end, until it learns the response.
    Opening,
    Open,
    /// This end is closed. Unless `peer_notified`, the peer finds out when it next sends something.
    Gone {
        peer_notified: bool,
    },
}

/// The destination of a connection attempt.
#[derive(Clone, Copy)]
enum Route {
    To(MachineId),
    /// To an address that its machine has lost: packets vanish.
    Nowhere,
    /// The name does not resolve.
    Unknown,
}

/// A packet on a link.
pub(super) enum Packet {
    /// For the process.
    Event(Event),
    /// For the kernel: a SYN, or a packet to an end that is gone.
    Probe,
}

pub(super) struct Network {
    seed: u64,
    config: SimConfig,
    clock: Clock,
    pub(super) scheduler: Scheduler,
    digest: Rc<Digest>,
    machines: Vec<Machine>,
    by_name: BTreeMap<Arc<str>, MachineId>,
    /// Every address that a machine has or had, and whether it leads there.
    addresses: BTreeMap<String, (MachineId, bool)>,
    /// By sender, then receiver.
    links: Vec<Vec<Option<Box<Link>>>>,
    /// By connection id. Never freed: ids are not reused, and an end is small.
    ends: Vec<End>,
    /// Frames sent by an opener before it was connected.
    early: BTreeMap<ConnId, Vec<BytesList>>,
    probes: Inbox<ConnId>,
    /// Applies message rules. It exists only if the supervisor installed a frame reader.
    pub(super) tap: Option<Box<Tap>>,
    pub(super) capture: Option<Box<Capture>>,
    frames: u64,
}

/// The end that opened a connection, which stands for both ends.
pub(super) fn connecting_end(conn: ConnId) -> ConnId {
    ConnId(conn.0 & !1)
}

fn peer(conn: ConnId) -> ConnId {
    ConnId(conn.0 ^ 1)
}

fn is_accepted(conn: ConnId) -> bool {
    conn.0 % 2 == 1
}

/// The connection whose link carries an event, or `None` for an event that is local to the machine.
fn travels_on(event: &Event) -> Option<ConnId> {
    match event {
        Event::Connected(conn) | Event::Frame(conn, _) | Event::Closed(conn) => Some(*conn),
        Event::Accepted(_) | Event::IoReady | Event::Terminate => None,
    }
}

impl Network {
    pub(super) fn new(seed: u64, config: &SimConfig, clock: Clock, digest: Rc<Digest>) -> Network {
        let mut network = Network {
            seed,
            config: config.clone(),
            probes: Inbox::new(Task::Kernels),
            scheduler: Scheduler::new(clock.clone()),
            tap: config.frame_reader.map(|reader| Box::new(Tap::new(reader))),
            capture: None,
            clock,
            digest,
            machines: Vec::new(),
            by_name: BTreeMap::new(),
            addresses: BTreeMap::new(),
            links: Vec::new(),
            ends: Vec::new(),
            early: BTreeMap::new(),
            frames: 0,
        };
        // This makes the kernel task wait for the first probe.
        network.run_kernels();
        network
    }

    pub(super) fn frames(&self) -> u64 {
        self.frames
    }

    pub(super) fn machine(&self, id: MachineId) -> &Machine {
        &self.machines[id.index()]
    }

    pub(super) fn machine_mut(&mut self, id: MachineId) -> &mut Machine {
        &mut self.machines[id.index()]
    }

    pub(super) fn link_mut(&mut self, from: MachineId, to: MachineId) -> &mut Link {
        if self.link(from, to).is_none() {
            self.add_link(from, to);
        }
        self.links[from.index()][to.index()].as_mut().expect("it was just added")
    }

    /// Most pairs of machines never talk, so a link is `None` until it is first used.
    pub(super) fn link(&self, from: MachineId, to: MachineId) -> Option<&Link> {
        self.links[from.index()].get(to.index())?.as_deref()
    }

    /// Panics if no machine has this name: the supervisor names only what it added.
    pub(super) fn find(&self, name: &str) -> MachineId {
        *self.by_name.get(name).unwrap_or_else(|| panic!("no machine is named '{name}'"))
    }

    pub(super) fn machine_ids(&self) -> impl Iterator<Item = MachineId> + use<> {
        (0..self.machines.len() as u32).map(MachineId)
    }
}

// Calls from processes. A dead process has no open ends, so its calls have no effect.
impl Network {
    fn is_alive(&self, id: MachineId, incarnation: Incarnation) -> bool {
        let machine = self.machine(id);
        machine.is_running && machine.incarnation == incarnation
    }

    pub(super) fn connect(
        &mut self,
        id: MachineId,
        incarnation: Incarnation,
        to: &HostPort,
    ) -> ConnId {
        let now = self.clock.now();
        let conn = ConnId(self.ends.len() as u64);
        let route = self.route(&to.host);
        let is_alive = self.is_alive(id, incarnation);

        let (target, acceptor) = match route {
            Route::To(target) if is_alive => (target, EndState::Absent),
            Route::To(_) | Route::Nowhere | Route::Unknown => {
                (id, EndState::Gone { peer_notified: true })
            }
        };
        let opener =
            if is_alive { EndState::Opening } else { EndState::Gone { peer_notified: true } };
        self.ends.push(End::new(id, opener, now));
        self.ends.push(End::new(target, acceptor, now));

        if is_alive {
            self.machine_mut(id).open.insert(conn);
            match route {
                Route::To(_) => self.transmit(peer(conn), Packet::Probe, now),
                Route::Nowhere => {}
                Route::Unknown => self.machines[id.index()].inbox.push(
                    now,
                    Event::Closed(conn),
                    &mut self.scheduler,
                ),
            }
        }
        conn
    }

    pub(super) fn send(&mut self, id: MachineId, conn: ConnId, mut frame: BytesList) {
        let end = self.end(conn);
        assert_eq!(end.machine, id, "{conn:?} belongs to another machine");
        match end.state {
            EndState::Open => {
                let to = peer(conn);
                let now = self.clock.now();
                let is_watched = self.tap.is_some() || self.capture.is_some();
                let effect = if is_watched { self.effect_on(conn, &mut frame, now) } else { None };
                let lateness = match effect {
                    None | Some(MessageEffect::Reject(_)) => Duration::ZERO,
                    Some(MessageEffect::Delay(by)) => by,
                    Some(MessageEffect::Drop) => return self.reset(conn, now),
                };

                let work = self.machine(id).pace.as_ref().map(|pace| pace.done_at.max(now) - now);
                let work = work.unwrap_or_default();
                // A request has left when it is written, even if its machine listens too.
                let leaves_at =
                    now + if is_accepted(conn) { work.max(RESPONSE_TIME) } else { work };
                let end = self.end_mut(conn);
                end.leaving_frames =
                    if end.leaves_at == leaves_at { end.leaving_frames + 1 } else { 1 };
                end.leaves_at = leaves_at;

                let packet = Packet::Event(Event::Frame(to, frame));
                self.transmit_late(to, packet, work + lateness, now);
            }
            EndState::Opening => self.send_early(conn, frame),
            EndState::Absent | EndState::Gone { .. } => {}
        }
    }

    #[cold]
    fn send_early(&mut self, conn: ConnId, frame: BytesList) {
        self.early.entry(conn).or_default().push(frame);
    }

    pub(super) fn close(&mut self, id: MachineId, conn: ConnId) {
        let end = self.end(conn);
        assert_eq!(end.machine, id, "{conn:?} belongs to another machine");
        match end.state {
            EndState::Open | EndState::Opening => {
                self.machine_mut(id).open.remove(&conn);
                self.close_end(conn, self.clock.now());
            }
            EndState::Absent | EndState::Gone { .. } => {}
        }
    }

    /// The process's next event, `None` at its deadline.
    pub(super) fn poll_next(
        &mut self,
        id: MachineId,
        incarnation: Incarnation,
        deadline: Option<Time>,
    ) -> Poll<Option<Event>> {
        if !self.is_alive(id, incarnation) {
            return Poll::Pending;
        }
        let now = self.clock.now();
        let machine = &mut self.machines[id.index()];
        machine.inbox.wake();
        if machine.pace.is_some() {
            return self.poll_next_paced(id, deadline, now);
        }

        loop {
            let inbox = &mut self.machines[id.index()].inbox;
            let Some(event) = inbox.pop_due(now) else {
                if deadline.is_some_and(|deadline| deadline <= now) {
                    return Poll::Ready(None);
                }
                inbox.wait(deadline, &mut self.scheduler);
                return Poll::Pending;
            };
            if self.deliver(id, &event, now) {
                return Poll::Ready(Some(event));
            }
        }
    }

    /// Like [`Network::poll_next`], for a process that is slowed down.
    #[cold]
    fn poll_next_paced(
        &mut self,
        id: MachineId,
        deadline: Option<Time>,
        now: Time,
    ) -> Poll<Option<Event>> {
        loop {
            let Machine { inbox, pace: Some(pace), holds, model, .. } =
                &mut self.machines[id.index()]
            else {
                unreachable!("only a process with a pace comes here")
            };
            match pace.pull(inbox.peek(), deadline, now, model.load, holds) {
                Pull::Wait(until) => {
                    inbox.wait_until(until, &mut self.scheduler);
                    return Poll::Pending;
                }
                Pull::Deadline => return Poll::Ready(None),
                Pull::Event => {
                    let event = inbox.pop_due(now).expect("it has arrived");
                    if self.deliver(id, &event, now) {
                        return Poll::Ready(Some(event));
                    }
                }
            }
        }
    }

    /// Records an event that reaches its process. Returns false if the event is stale and must be
    /// dropped.
    fn deliver(&mut self, id: MachineId, event: &Event, now: Time) -> bool {
        let Event::Frame(conn, frame) = event else {
            return self.deliver_control_event(id, event, now);
        };
        if self.end(*conn).state != EndState::Open {
            return false;
        }

        self.frames += 1;
        if let Some(capture) = &mut self.capture {
            capture.arrived(peer(*conn), frame, now);
        }
        let from = self.peer_number(*conn);
        self.digest.record(Kind::Frame, id, [from, now.as_nanos(), conn.0, fingerprint_of(frame)]);
        true
    }

    /// Like [`Network::deliver`], for connection, disk and shutdown events.
    #[cold]
    fn deliver_control_event(&mut self, id: MachineId, event: &Event, now: Time) -> bool {
        let at = now.as_nanos();

        match event {
            Event::Frame(..) => unreachable!("the caller delivers frames"),
            Event::Accepted(conn) => {
                self.digest.record(Kind::Accepted, id, [self.peer_number(*conn), at, conn.0])
            }
            Event::Connected(conn) => {
                if self.end(*conn).state != EndState::Opening {
                    return false;
                }
                self.end_mut(*conn).state = EndState::Open;
                self.digest.record(Kind::Connected, id, [self.peer_number(*conn), at, conn.0]);
                for frame in self.early.remove(conn).unwrap_or_default() {
                    self.send(id, *conn, frame);
                }
            }
            Event::Closed(conn) => {
                if matches!(self.end(*conn).state, EndState::Gone { .. }) {
                    return false;
                }
                self.end_mut(*conn).state = EndState::Gone { peer_notified: true };
                self.forget(*conn);
                self.machine_mut(id).open.remove(conn);
                self.digest.record(Kind::Closed, id, [self.peer_number(*conn), at, conn.0]);
            }
            Event::IoReady => self.digest.record(Kind::IoReady, id, [at]),
            Event::Terminate => self.digest.record(Kind::Terminate, id, [at]),
        }
        true
    }

    /// The machine at the other end, as a word of the digest.
    #[inline]
    fn peer_number(&self, conn: ConnId) -> u64 {
        u64::from(self.end(peer(conn)).machine.0)
    }
}

// Kernels and links.
impl Network {
    fn end(&self, conn: ConnId) -> &End {
        &self.ends[conn.0 as usize]
    }

    fn end_mut(&mut self, conn: ConnId) -> &mut End {
        &mut self.ends[conn.0 as usize]
    }

    /// Captures a frame that is sent on an open connection, and applies the message rules to it.
    #[inline(never)]
    fn effect_on(
        &mut self,
        conn: ConnId,
        frame: &mut BytesList,
        now: Time,
    ) -> Option<MessageEffect> {
        let is_request = conn.0.is_multiple_of(2);
        let machines = &self.machines;
        let name = |conn: ConnId| &machines[self.ends[conn.0 as usize].machine.index()].name;
        let names = [name(conn), name(peer(conn))];

        let written = if self.capture.is_some() { Some(frame.clone()) } else { None };
        let tap = self.tap.as_mut();
        let effect = tap.and_then(|tap| tap.effect_on(conn, is_request, frame, names, now));
        if let Some((capture, written)) = self.capture.as_mut().zip(written) {
            capture.sent(conn, names.map(Arc::clone), [&written, frame], now);
        }
        effect
    }

    pub(super) fn peer_host(&self, conn: ConnId) -> String {
        self.machines[self.end(peer(conn)).machine.index()].name.to_string()
    }

    /// Resets a connection instead of delivering the frame that `conn` sends.
    fn reset(&mut self, conn: ConnId, now: Time) {
        let to = peer(conn);
        self.transmit(to, Packet::Event(Event::Closed(to)), now);
        let there = self.end(to).last_arrival;
        self.transmit_late(conn, Packet::Event(Event::Closed(conn)), there - now, now);
    }

    /// Drops a connection's early frames and outstanding requests.
    fn forget(&mut self, conn: ConnId) {
        self.early.remove(&conn);
        let here = self.end(conn).machine;
        let there = self.end(peer(conn)).machine;
        let now = self.clock.now();
        self.link_mut(here, there).holds.release(conn, now);
        self.link_mut(there, here).holds.release(conn, now);
        if let Some(tap) = &mut self.tap {
            tap.forget(conn);
        }
    }

    /// Puts a packet for the end `to` on the wire.
    fn transmit(&mut self, to: ConnId, packet: Packet, now: Time) {
        self.transmit_late(to, packet, Duration::ZERO, now);
    }

    /// Like [`Network::transmit`], with an extra delay of `lateness`.
    fn transmit_late(&mut self, to: ConnId, packet: Packet, lateness: Duration, now: Time) {
        let End { machine: from, last_arrival: last_heard, .. } = *self.end(peer(to));
        let End { machine: receiver, last_arrival, .. } = *self.end(to);
        let link = self.link_mut(from, receiver);
        if link.has_forgotten(last_heard.max(last_arrival), now) {
            return;
        }

        let at = link.arrival(now, to, &packet, lateness).max(last_arrival);
        assert!(at >= now, "nothing arrives before it is sent");
        if link.is_blocked {
            link.hold(Held { at, to, packet });
        } else {
            self.enqueue(to, packet, at);
        }
        self.end_mut(to).last_arrival = at;
    }

    /// Hands a packet to its receiver: to the process if the end is open, to the kernel otherwise.
    fn enqueue(&mut self, to: ConnId, packet: Packet, at: Time) {
        let End { machine, state, .. } = *self.end(to);
        match (packet, state) {
            (Packet::Event(event), EndState::Open | EndState::Opening) => {
                self.machines[machine.index()].inbox.push(at, event, &mut self.scheduler);
            }
            (Packet::Probe, _)
            | (Packet::Event(Event::Frame(..)), EndState::Gone { peer_notified: false }) => {
                self.probes.push(at, to, &mut self.scheduler);
            }
            (Packet::Event(_), EndState::Absent | EndState::Gone { .. }) => {}
        }
    }

    /// Closes an end and lets its peer know, after the frames already sent.
    fn close_end(&mut self, conn: ConnId, now: Time) {
        assert!(matches!(self.end(conn).state, EndState::Open | EndState::Opening));
        self.end_mut(conn).state = EndState::Gone { peer_notified: true };
        self.forget(conn);
        let to = peer(conn);
        match self.end(to).state {
            EndState::Open | EndState::Opening => {
                self.transmit(to, Packet::Event(Event::Closed(to)), now)
            }
            // The peer is gone, or the SYN is still in flight and will find the opener gone.
            EndState::Absent | EndState::Gone { .. } => {}
        }
    }

    /// Drops an end without notifying the peer.
    fn vanish(&mut self, conn: ConnId) {
        self.end_mut(conn).state = EndState::Gone { peer_notified: false };
        self.forget(conn);
    }

    /// The kernel of `to`'s machine gets a packet for an end that is not open.
    fn respond(&mut self, to: ConnId, now: Time) {
        let prober = peer(to);
        if matches!(self.end(prober).state, EndState::Gone { .. }) {
            return;
        }

        let End { machine: id, state, .. } = *self.end(to);
        let machine = &mut self.machines[id.index()];
        if !machine.has_power {
            machine.outstanding.insert(to);
            return;
        }

        let accepts = machine.is_running && machine.listens && !machine.is_port_closed;
        match state {
            EndState::Absent if accepts => {
                machine.open.insert(to);
                machine.inbox.push(now, Event::Accepted(to), &mut self.scheduler);
                self.end_mut(to).state = EndState::Open;
                self.transmit(prober, Packet::Event(Event::Connected(prober)), now);
            }
            EndState::Absent | EndState::Gone { peer_notified: false } => {
                self.end_mut(to).state = EndState::Gone { peer_notified: true };
                self.transmit(prober, Packet::Event(Event::Closed(prober)), now);
            }
            EndState::Open | EndState::Opening | EndState::Gone { peer_notified: true } => {}
        }
    }

    /// Answers the probes that have arrived.
    pub(super) fn run_kernels(&mut self) {
        let now = self.clock.now();
        self.probes.wake();
        while let Some(to) = self.probes.pop_due(now) {
            self.respond(to, now);
        }
        self.probes.wait(None, &mut self.scheduler);
    }
}
