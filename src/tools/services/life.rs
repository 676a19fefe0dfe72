//! One start of a command. It carries bytes between the program's sockets and the simulated
//! network.
//!
//! That network knows only frames. Those between two commands begin with a negative key, where
//! Kafka's have their API key. The first one names a port, and the peer echoes it if the program
//! listens there.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddrV4;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use faultline_lockstep::{Connection, Input, Machine, Output, Turn};
use faultline_scenario::Messages;
use faultline_scenario::Secrets;
use faultline_security::{Channel, Error, Listener};
use faultline_trace::{CommandEvent, TraceKind, broker_of};
use faultline_world::sim::SimEndpoint;
use faultline_world::{ConnId, Event, HostPort, Time, World};

use super::copies::Copies;
use super::errors::{self, Failure};
use super::lines::Lines;
use super::routes::Route;
use super::{Host, WAY_OUT};
use faultline_runner::nemesis::TCP_OPEN;
use faultline_runner::programs::{Fetched, ProgramRecorder};

/// The number of its last lines that are shown if a program fails at its start.
const LAST_LINES: usize = 12;
/// The shortest time between two events that only say that a program is at work.
const SIGN_INTERVAL: Duration = Duration::from_millis(100);

/// One process of a command, with its children. Dropping it kills them.
pub struct Life<'a> {
    host: &'a Host,
    world: &'a World,
    machine: Machine,
    listener: Listener,
    /// What the program prints is recorded without these.
    secrets: Secrets,
    frames: Frames<'a>,
    lines: Option<Lines>,
    /// Each connection with the tracer's number.
    links: BTreeMap<ConnId, (Connection, Peer)>,
    /// The bytes that are no whole query yet, for each connection to the name server.
    queries: BTreeMap<Connection, Vec<u8>>,
    next_incoming: Connection,
    inputs: Vec<Input>,
    /// The time of its last sign of work.
    worked_at: Option<Time>,
    /// The time at which it last called `fsync`.
    flushed_at: Option<Time>,
    pub last_lines: VecDeque<String>,
    pub captured: String,
    pub is_terminated: bool,
}

/// The reader of a program's Kafka frames. Those of a mirror are no part of the source's history.
enum Frames<'a> {
    Client(Box<ProgramRecorder>),
    Mirror(Copies<'a>),
}

/// The other end of a connection.
enum Peer {
    Broker(Box<Channel>),
    /// A command that this one has called.
    Server,
    /// A command that has called this one.
    Client {
        /// The time of its last response, or of the first request after that.
        waits_since: Time,
        is_answered: bool,
    },
}

impl<'a> Life<'a> {
    pub fn start(host: &'a Host, world: &'a World, seed: u64) -> Result<Life<'a>, String> {
        let secrets = host.command.values().map_err(|unset| format!("cannot start: {unset}"))?;
        let (launch, listener) = host.surroundings(&secrets, seed);
        let help = if launch.has_program() { format!(". {WAY_OUT}") } else { String::new() };
        Ok(Life {
            host,
            world,
            machine: Machine::start(launch).map_err(|why| format!("cannot start: {why}{help}"))?,
            listener,
            secrets,
            frames: match &host.mirror {
                Some((_, options)) => Frames::Mirror(Copies::new(options, &host.recorder)),
                None => Frames::Client(
                    ProgramRecorder::of_command(world.now(), host.name, host.recorder.clone())
                        .into(),
                ),
            },
            lines: host.command.processed.as_deref().map(Lines::new),
            links: BTreeMap::new(),
            queries: BTreeMap::new(),
            next_incoming: Connection::MAX,
            inputs: Vec::new(),
            worked_at: None,
            flushed_at: None,
            last_lines: VecDeque::new(),
            captured: String::new(),
            is_terminated: false,
        })
    }

    /// Runs the program until it ends, and returns its exit code. An error continues a sentence
    /// about the program.
    pub async fn run(&mut self, net: &mut SimEndpoint) -> Result<i32, String> {
        self.note(CommandEvent::Launched);
        loop {
            let now = self.world.now();
            while let Poll::Ready(Some(event)) = net.poll_next(Some(now)) {
                self.receive(event, net);
            }

            let wall_clock_zero_ms = self.world.wall_clock_ms() - now.as_millis() as i64;
            if let Frames::Client(frames) = &mut self.frames {
                frames.wall_clock_zero_ms = wall_clock_zero_ms;
            }
            let wall_clock_zero = wall_clock_zero_ms.saturating_mul(1_000_000);
            let turn = Turn {
                now: now.as_nanos(),
                wall_clock_zero,
                inputs: std::mem::take(&mut self.inputs),
            };
            let report = self
                .machine
                .run(&turn)
                .map_err(|why| format!("cannot be simulated: {why}. {WAY_OUT}"))?;

            if let Some(thread) = report.spinning_thread {
                self.note(CommandEvent::Spun);
                return Err(format!(
                    "spins: `{thread}` has computed for 10 s without waiting or reading the clock. \
                     If it waits for another thread in that way, it cannot be simulated, because \
                     threads change only at system calls. {WAY_OUT}"
                ));
            }

            for output in report.outputs {
                self.perform(output, net).map_err(with_help)?;
            }
            if let Frames::Client(frames) = &self.frames {
                self.host.is_joining.set(frames.joins().any(|id| self.links.contains_key(&id)));
            }
            // A fault may wait for one of its acts.
            self.host.recorder.notify();

            if let Some(code) = report.exit_code {
                self.note(CommandEvent::Exited { code });
                for id in self.links.keys() {
                    net.close(*id);
                }
                return Ok(code);
            }
            if self.inputs.is_empty()
                && let Some(event) = net.next(report.wake_at.map(Time::from_nanos)).await
            {
                self.receive(event, net);
            }
        }
    }

    fn note(&mut self, event: CommandEvent) {
        if let CommandEvent::Printed { .. } | CommandEvent::Refused { .. } = event {
            self.last_lines.push_back(if let CommandEvent::Printed { line } = &event {
                line.clone()
            } else {
                format!("({event})")
            });
            self.last_lines.drain(..self.last_lines.len().saturating_sub(LAST_LINES));
        }
        self.host.recorder.state().push(
            self.world.now(),
            self.host.name,
            TraceKind::Command(event),
        );
    }

    fn note_work(&mut self) {
        let now = self.world.now();
        if self.worked_at.is_none_or(|at| now >= at + SIGN_INTERVAL) {
            self.worked_at = Some(now);
            self.note(CommandEvent::Worked);
        }
    }

    fn receive(&mut self, event: Event, net: &mut SimEndpoint) {
        match event {
            Event::Accepted(id) => {
                self.next_incoming -= 1;
                let peer = Peer::Client { waits_since: self.world.now(), is_answered: true };
                self.links.insert(id, (self.next_incoming, peer));
            }
            Event::Connected(id)
                if let Some((connection, Peer::Broker(_))) = self.links.get(&id) =>
            {
                let host = net.peer_host(id);
                match &mut self.frames {
                    Frames::Client(frames) => {
                        if let Some(broker) = broker_of(&host) {
                            frames.brokers.insert(id, broker);
                        }
                    }
                    Frames::Mirror(copies) => copies.connected(id, &host),
                }
                self.inputs.push(Input::Connected(*connection));
            }
            Event::Frame(id, frame) => self.receive_frame(id, &frame.into_bytes(), net),
            Event::Closed(id) => {
                if let Some((connection, _)) = self.links.remove(&id) {
                    self.inputs.push(Input::Closed(connection));
                }
            }
            Event::Terminate => {
                self.is_terminated = true;
                self.note(CommandEvent::Terminated);
                self.inputs.push(Input::Terminate);
            }
            Event::Connected(_) | Event::IoReady => {}
        }
    }

    fn receive_frame(&mut self, id: ConnId, frame: &Bytes, net: &mut SimEndpoint) {
        let Some(&mut (connection, ref mut peer)) = self.links.get_mut(&id) else { return };
        if let Peer::Client { is_answered: true, .. } = peer {
            *peer = Peer::Client { waits_since: self.world.now(), is_answered: false };
        }

        let input = match (peer, frame.strip_prefix(&TCP_OPEN.to_be_bytes())) {
            (Peer::Broker(channel), _) => {
                channel.send_frame(frame);
                let bytes = channel.take_output();
                let fetched = match &mut self.frames {
                    Frames::Client(frames) => frames.response(self.world.now(), id, frame),
                    Frames::Mirror(copies) => {
                        copies.response(self.world.now(), id, frame);
                        None
                    }
                };

                for (record, payload) in fetched.into_iter().flatten() {
                    if let Some(lines) = &mut self.lines
                        && let crate::Duty::Service { topic } = &self.host.duty
                        && record.partition.topic.0.as_str() == topic
                    {
                        lines.keep(record, &payload);
                    }
                }
                Input::Received(connection, bytes)
            }
            (Peer::Client { .. }, Some(port)) => {
                Input::Incoming(connection, u16::from_be_bytes([port[0], port[1]]))
            }
            (Peer::Server, Some(_)) => Input::Connected(connection),
            (Peer::Client { .. }, None) => {
                self.call(id, connection, &frame[size_of::<i16>()..], net)
            }
            (Peer::Server, None) => {
                let mut response = frame[size_of::<i16>()..].to_vec();
                errors::make_transient(&mut response);
                Input::Received(connection, response)
            }
        };
        self.inputs.push(input);
    }

    /// What the program receives of a call from another command.
    fn call(
        &mut self,
        id: ConnId,
        connection: Connection,
        bytes: &[u8],
        net: &mut SimEndpoint,
    ) -> Input {
        let fails = self.host.recorder.state().processing_failure(self.host.name, None).is_some();
        let failure = if fails { errors::failure(bytes) } else { None };
        let Some(failure) = failure else {
            return Input::Received(connection, bytes.to_vec());
        };

        self.note(CommandEvent::FailedCall);
        match failure {
            Failure::Request(broken) => Input::Received(connection, broken),
            Failure::Response(error) => {
                send_to_command(net, id, Messages::TCP, error);
                net.close(id);
                self.links.remove(&id);
                Input::Closed(connection)
            }
        }
    }

    fn perform(&mut self, output: Output, net: &mut SimEndpoint) -> Result<(), Error> {
        match output {
            Output::Connect(connection, to) => self.connect(connection, to, net),
            Output::Accepted(connection) => {
                self.host.has_come_up.set(true);
                for (id, _) in self.links.iter().filter(|(_, link)| link.0 == connection) {
                    send_to_command(net, *id, TCP_OPEN, &[]);
                }
            }
            Output::Sent(connection, bytes) if self.queries.contains_key(&connection) => {
                self.resolve(connection, &bytes)
            }
            Output::Sent(connection, bytes) => self.send(connection, &bytes, net)?,
            Output::Close(connection) => {
                self.queries.remove(&connection);
                for (id, _) in self.links.extract_if(.., |_, link| link.0 == connection) {
                    net.close(id);
                }
            }
            Output::Listening(port) => {
                self.host.routes.note_listener(self.host.name, port);
                self.note(CommandEvent::Listens { port });
            }
            Output::Printed(line) => {
                self.note(CommandEvent::Printed { line: self.secrets.hide(&line) });
                if self.host.command.processed_file.is_none() {
                    self.read_line(&line);
                }
            }
            Output::Wrote(line) => _ = self.read_line(&line),
            Output::Stored => self.note_work(),
            Output::Flushed => {
                self.flushed_at = Some(self.world.now());
                self.note(CommandEvent::Flushed);
            }
            Output::Captured(text) => self.captured = self.secrets.hide(&text),
            Output::Changed(_) | Output::Flushing { .. } => unreachable!("no directory is watched"),
        }
        Ok(())
    }

    fn connect(&mut self, connection: Connection, to: SocketAddrV4, net: &mut SimEndpoint) {
        let (id, peer) = match self.host.routes.route(&self.host.command, to) {
            Route::Broker(broker) => (
                net.connect(&broker),
                Peer::Broker(Channel::new(&self.listener, connection.into()).into()),
            ),
            Route::Command(machine) => {
                let id = net.connect(&HostPort::new(machine.as_str(), to.port()));
                send_to_command(net, id, TCP_OPEN, &to.port().to_be_bytes());
                (id, Peer::Server)
            }
            Route::NameServer => {
                self.queries.insert(connection, Vec::new());
                return self.inputs.push(Input::Connected(connection));
            }
            Route::Nowhere(address) => {
                self.note(CommandEvent::Refused { address });
                return self.inputs.push(Input::Closed(connection));
            }
        };
        self.host.has_come_up.set(true);
        self.links.insert(id, (connection, peer));

        let mut state = self.host.recorder.state();
        state.note_connection_attempt(self.world.now(), self.host.name, &net.peer_host(id));
    }

    fn send(
        &mut self,
        connection: Connection,
        bytes: &[u8],
        net: &mut SimEndpoint,
    ) -> Result<(), Error> {
        let Some((&id, (_, peer))) = self.links.iter_mut().find(|(_, link)| link.0 == connection)
        else {
            return Ok(());
        };

        match peer {
            Peer::Broker(channel) => {
                for frame in channel.receive(bytes)? {
                    match &mut self.frames {
                        // The reads of a check are no part of the history.
                        Frames::Client(_) if self.host.checks.is_some() => {}
                        Frames::Client(frames) => frames.request(self.world.now(), id, &frame),
                        Frames::Mirror(copies) => _ = copies.request(id, &frame),
                    }
                    net.send(id, frame.into());
                }

                let handshake = channel.take_output();
                if !handshake.is_empty() {
                    self.inputs.push(Input::Received(connection, handshake));
                }
            }
            Peer::Server => {
                send_to_command(net, id, Messages::TCP, bytes);
                self.note_work();
            }
            Peer::Client { waits_since, is_answered } => {
                // An `fsync` takes time. So one in the background, as Redis has each second, does
                // not count.
                let now = self.world.now();
                let is_after_fsync =
                    self.flushed_at.is_some_and(|at| (*waits_since..now).contains(&at));
                *waits_since = now;
                *is_answered = true;

                let kind = if is_after_fsync { Messages::TCP_AFTER_FSYNC } else { Messages::TCP };
                send_to_command(net, id, kind, bytes);
                self.note(CommandEvent::Responded { is_after_fsync });
            }
        }
        Ok(())
    }

    /// Responds to DNS queries. Over TCP, each message has two bytes of length in front.
    fn resolve(&mut self, connection: Connection, bytes: &[u8]) {
        let written = self.queries.entry(connection).or_default();
        written.extend_from_slice(bytes);
        while let Some((length, rest)) = written.split_first_chunk()
            && let Some(query) = rest.get(..u16::from_be_bytes(*length).into())
        {
            self.inputs.push(match self.host.routes.resolve(query) {
                Some(response) => Input::Received(
                    connection,
                    [&(response.len() as u16).to_be_bytes(), &response[..]].concat(),
                ),
                None => Input::Closed(connection),
            });
            written.drain(..length.len() + query.len());
        }
    }

    /// Notes the record that a line reports.
    fn read_line(&mut self, line: &str) -> Option<()> {
        let Fetched { partition, offset, value, .. } = self.lines.as_mut()?.read(line)?;
        let what = TraceKind::Processed { partition: partition.name, offset: offset.0, value };
        self.host.recorder.state().push(self.world.now(), self.host.name, what);
        Some(())
    }
}

impl Drop for Life<'_> {
    fn drop(&mut self) {
        self.host.is_joining.set(false);
        if let Frames::Client(frames) = &mut self.frames {
            frames.end(self.world.now(), false);
        }
    }
}

fn send_to_command(net: &mut SimEndpoint, id: ConnId, key: i16, bytes: &[u8]) {
    net.send(id, Bytes::from([&key.to_be_bytes(), bytes].concat()).into());
}

fn with_help(error: Error) -> String {
    let help = match error {
        Error::Password(_) => {
            ". Name it with --login USER:PASSWORD, or with `logins` in a scenario"
        }
        Error::Tls(_) => {
            ". If it has its own file of authorities, name that with --ca-file, or `ca-file` in a \
             scenario"
        }
        Error::NotKafka | Error::Required(_) | Error::Mechanism(_) => "",
    };
    format!("{error}{help}")
}
