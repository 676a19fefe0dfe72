//! Runs a command as a machine. `faultline-lockstep` runs its processes, and this module gives them the simulation's
//! time and network. [`ProgramRecorder`] reads their frames.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use faultline_lockstep::{Connection, Input, Launch, Machine, Output, Turn, scratch};
use faultline_protocol::TopicPartition;
use faultline_scenario::{Command, Service, Variant};
use faultline_trace::{CommandEvent, TraceKind, broker_of};
use faultline_world::name::Name;
use faultline_world::sim::SimEndpoint;
use faultline_world::{ConnId, Endpoint, Event, HostPort, Time, World};
use rand::RngExt as _;
use regex::Regex;

use super::cluster::Cluster;
use super::programs::{Fetched, ProgramRecorder};
use super::recorder::{Recorder, RunState};
use super::workload::value_of;

/// Each start is delayed by up to this time. Otherwise a fault would meet the same phase of the program in every seed.
const START_SPREAD_US: u64 = 100_000;
/// A program that fails starts again after this time, as under systemd or Kubernetes.
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// The brokers' names resolve to this network.
const NETWORK: [u8; 3] = [10, 99, 0];
/// The default of `socket.request.max.bytes`. The first bytes of TLS read as a greater length.
const FRAME_BYTES_MAX: usize = 100 << 20;
/// The number of its last lines that are shown if a program fails at its start.
const LAST_LINES: usize = 6;
/// At the end of a run, a service that has nothing left to read gets this time to send its last records.
const LAST_SENDS: Duration = Duration::from_secs(3);
const WAY_OUT: &str = "A program that cannot be simulated can be tested on the wall clock, against `faultline serve`";

/// The parts of a command's machine that outlast its processes.
struct Host {
    name: Name,
    topic: String,
    command: Command,
    pattern: Option<Regex>,
    brokers: Vec<HostPort>,
    recorder: Recorder,
    /// Its files stay when it crashes.
    changes: Box<dyn AsRef<Path>>,
}

/// Adds the machine of a command, which starts after `delay`.
pub(super) fn add(cluster: &Cluster, name: &str, topic: &str, command: &Command, delay: Duration) {
    let (recorder, start) = (cluster.recorder.clone(), cluster.testbed.now() + delay);
    let changes = match scratch() {
        Ok(changes) => Box::new(changes),
        Err(why) => return give_up(&recorder, format!("{name} cannot start: {why}")),
    };
    let (topic, command, pattern) = (topic.to_owned(), command.clone(), command.processed.as_deref().map(pattern));
    let brokers = cluster.bootstrap();
    let host = Rc::new(Host { name: Name::of(name), topic, command, pattern, brokers, recorder, changes });
    cluster.simulation().add_machine(name, false, move |world, endpoint| {
        let (Endpoint::Sim(net), host) = (endpoint, host.clone()) else { unreachable!("a simulated machine") };
        Box::pin(async move {
            if let Err(why) = host.keep_running(start, &world, net).await {
                give_up(&host.recorder, format!("{} {why}", host.name));
            }
        })
    });
}

fn give_up(recorder: &Recorder, why: String) {
    recorder.state().failure.get_or_insert(why);
    recorder.notify();
}

/// Converts the text of `processed`. It may stand anywhere in a line.
fn pattern(text: &str) -> Regex {
    let value = if text.ends_with("{value}") { "(?<value>.+)" } else { "(?<value>.+?)" };
    let placeholders = [("value", value), ("offset", r"(?<offset>\d+)"), ("partition", r"(?<partition>\d+)")];
    let named = placeholders
        .iter()
        .fold(regex::escape(text), |all, (name, group)| all.replacen(&format!(r"\{{{name}\}}"), group, 1));
    Regex::new(&named.replace(r"\{\}", ".*?")).expect("all other text is escaped")
}

impl Host {
    /// Runs the command again whenever it fails. It stays down after it has succeeded, or has received SIGTERM.
    async fn keep_running(&self, mut start: Time, world: &World, mut net: SimEndpoint) -> Result<(), String> {
        let mut rng = world.rng("command");
        loop {
            start = start.max(world.now()) + Duration::from_micros(rng.random_range(0..START_SPREAD_US));
            while let Some(event) = net.next(Some(start)).await {
                if let Event::Terminate = event {
                    return Ok(());
                }
            }
            let machine =
                Machine::start(self.launch(rng.random())).map_err(|why| format!("cannot start: {why}. {WAY_OUT}"))?;
            let mut life = Life::new(self, world, machine);
            let code = life.run(&mut net).await.map_err(|why| format!("cannot be simulated: {why}"))?;
            life.note(CommandEvent::Exited { code });
            for id in life.links.keys() {
                net.close(*id);
            }
            if code == 0 || life.is_terminated {
                return Ok(());
            }
            if !life.has_tried_a_broker {
                let last = Vec::from(std::mem::take(&mut life.last_lines)).join(" | ");
                return Err(format!("exited with code {code} before it connected to a broker. It {last}"));
            }
            start = world.now() + RESTART_DELAY;
        }
    }

    fn launch(&self, seed: u64) -> Launch {
        let servers: Vec<String> = self.brokers.iter().map(HostPort::to_string).collect();
        let mut environment = self.command.environment.clone();
        environment.entry("BOOTSTRAP_SERVERS".to_owned()).or_insert(servers.join(","));
        let [a, b, c] = NETWORK;
        Launch {
            command: self.command.words.clone(),
            directory: PathBuf::from(&self.command.directory),
            changes: Some((*self.changes).as_ref().to_owned()),
            environment,
            host_name: self.name.to_string(),
            hosts: (1..).zip(&self.brokers).map(|(n, of)| (Ipv4Addr::new(a, b, c, n), of.host.clone())).collect(),
            watched_file: self.command.processed_file.as_ref().map(PathBuf::from),
            seed,
        }
    }

    /// The broker at an address. The ports of `localhost` are those of `faultline serve`.
    fn broker_at(&self, to: SocketAddrV4) -> Option<HostPort> {
        let ([network @ .., last], port) = (to.ip().octets(), self.brokers[0].port);
        match to.ip().is_loopback() {
            true => self.brokers.get(usize::from(to.port().checked_sub(port)?)).cloned(),
            false if to.port() != port => None,
            false if network == NETWORK => self.brokers.get(usize::from(last.checked_sub(1)?)).cloned(),
            // Brokers advertise addresses if a fault changes them.
            false => Some(HostPort::new(to.ip().to_string(), port)),
        }
    }
}

/// One process of a command, with its children. Dropping it kills them.
struct Life<'a> {
    host: &'a Host,
    world: &'a World,
    machine: Machine,
    frames: ProgramRecorder,
    /// Each connection has the tracer's number, and the written bytes that are no whole frame yet.
    links: BTreeMap<ConnId, (Connection, BytesMut)>,
    inputs: Vec<Input>,
    /// The fetched records by what a line would say of them: the offset or the value.
    fetched: BTreeMap<u64, Vec<(Fetched, bool)>>,
    last_lines: VecDeque<String>,
    has_tried_a_broker: bool,
    is_terminated: bool,
}

impl<'a> Life<'a> {
    fn new(host: &'a Host, world: &'a World, machine: Machine) -> Life<'a> {
        let frames = ProgramRecorder::of_command(world.now(), host.name, host.recorder.clone());
        let (links, inputs, fetched, last_lines, has_tried_a_broker, is_terminated) = Default::default();
        Life { host, world, machine, frames, links, inputs, fetched, last_lines, has_tried_a_broker, is_terminated }
    }

    /// Returns the exit code.
    async fn run(&mut self, net: &mut SimEndpoint) -> Result<i32, String> {
        self.note(CommandEvent::Launched);
        loop {
            let now = self.world.now();
            while let Poll::Ready(Some(event)) = net.poll_next(Some(now)) {
                self.receive(event, net);
            }
            self.frames.wall_clock_zero_ms = self.world.wall_clock_ms() - now.as_millis() as i64;
            let wall_clock_zero = self.frames.wall_clock_zero_ms.saturating_mul(1_000_000);
            let turn = Turn { now: now.as_nanos(), wall_clock_zero, inputs: std::mem::take(&mut self.inputs) };
            let report = self.machine.run(&turn)?;
            report.outputs.into_iter().try_for_each(|output| self.perform(output, net))?;
            if let Some(code) = report.exit_code {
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
            self.last_lines.push_back(event.to_string());
            self.last_lines.drain(..self.last_lines.len().saturating_sub(LAST_LINES));
        }
        self.host.recorder.state().push(self.world.now(), self.host.name, TraceKind::Command(event));
    }

    fn receive(&mut self, event: Event, net: &SimEndpoint) {
        let input = match event {
            Event::Connected(id) if let Some((connection, _)) = self.links.get(&id) => {
                self.frames.brokers.extend(broker_of(&net.peer_host(id)).map(|broker| (id, broker)));
                Input::Connected(*connection)
            }
            Event::Frame(id, frame) if let Some(&(connection, _)) = self.links.get(&id) => {
                let frame = frame.into_bytes();
                for record in self.frames.response(self.world.now(), id, &frame).into_iter().flatten() {
                    self.keep(record);
                }
                Input::Received(connection, [&(frame.len() as u32).to_be_bytes(), &frame[..]].concat())
            }
            Event::Closed(id) if let Some((connection, _)) = self.links.remove(&id) => Input::Closed(connection),
            Event::Terminate => {
                self.is_terminated = true;
                self.note(CommandEvent::Terminated);
                Input::Terminate
            }
            Event::Connected(_) | Event::Frame(..) | Event::Closed(_) | Event::Accepted(_) | Event::IoReady => return,
        };
        self.inputs.push(input);
    }

    fn perform(&mut self, output: Output, net: &mut SimEndpoint) -> Result<(), String> {
        match output {
            Output::Connect(connection, to) if let Some(broker) = self.host.broker_at(to) => {
                self.has_tried_a_broker = true;
                self.links.insert(net.connect(&broker), (connection, BytesMut::new()));
            }
            Output::Connect(connection, to) => {
                self.note(CommandEvent::Refused { address: to.to_string() });
                self.inputs.push(Input::Closed(connection));
            }
            Output::Sent(connection, bytes) => {
                let Some((id, (_, written))) = self.links.iter_mut().find(|(_, link)| link.0 == connection) else {
                    return Ok(());
                };
                written.extend_from_slice(&bytes);
                while let Some(frame) = next_frame(written)? {
                    self.frames.request(self.world.now(), *id, &frame);
                    net.send(*id, frame.into());
                }
            }
            Output::Close(connection) => {
                for (id, _) in self.links.extract_if(.., |_, link| link.0 == connection) {
                    net.close(id);
                }
            }
            Output::Printed(line) => {
                self.note(CommandEvent::Printed { line: line.clone() });
                if self.host.command.processed_file.is_none() {
                    self.read_line(&line);
                }
            }
            Output::Wrote(line) => _ = self.read_line(&line),
        }
        Ok(())
    }

    /// Remembers a fetched record, so that a line can name it.
    fn keep(&mut self, record: Fetched) {
        let Some(text) = self.host.command.processed.as_ref() else { return };
        if record.partition.topic.0.as_str() == self.host.topic {
            let key = if text.contains("{offset}") { record.offset.0 as u64 } else { record.content };
            let alike = self.fetched.entry(key).or_default();
            alike.retain(|(known, _)| (known.partition, known.offset) != (record.partition, record.offset));
            alike.push((record, false));
        }
    }

    /// Notes the record that a line reports. Of several that fit, it is the first that no line has reported yet.
    fn read_line(&mut self, line: &str) -> Option<()> {
        let found = self.host.pattern.as_ref()?.captures(line)?;
        let key = match found.name("value") {
            Some(value) => value_of(Some(&Bytes::copy_from_slice(value.as_str().trim().as_bytes()))),
            None => found["offset"].parse().ok()?,
        };
        let index: Option<i32> = found.name("partition").and_then(|index| index.as_str().parse().ok());
        let fits = |partition: TopicPartition| index.is_none_or(|index| index == partition.partition);
        let alike = self.fetched.get_mut(&key)?.iter_mut().filter(|(record, _)| fits(record.partition));
        let (record, is_reported) = alike.min_by_key(|(_, is_reported)| *is_reported)?;
        *is_reported = true;
        let Fetched { partition, offset, value, .. } = *record;
        self.note(CommandEvent::Processed { partition: partition.name, offset: offset.0, value });
        Some(())
    }
}

impl Drop for Life<'_> {
    fn drop(&mut self) {
        self.frames.end(self.world.now(), false);
    }
}

fn next_frame(written: &mut BytesMut) -> Result<Option<Bytes>, String> {
    let Some(length) = written.first_chunk().map(|length| u32::from_be_bytes(*length) as usize) else {
        return Ok(None);
    };
    if length > FRAME_BYTES_MAX {
        return Err("it sends something that is not Kafka's protocol in plain text, such as TLS".to_owned());
    }
    Ok((written.len() >= 4 + length).then(|| {
        written.advance(4);
        written.split_to(length).freeze()
    }))
}

/// How far a service has come in each partition of its topic.
#[derive(Default)]
struct Progress {
    committed: BTreeMap<Name, i64>,
    /// The offset after the last one that was processed.
    processed: BTreeMap<Name, i64>,
    has_fetched: bool,
    /// The time of its last step forward.
    moved_at: Time,
    /// The time at which it was last run again.
    launched_at: Time,
    exited_at: Time,
    /// The number of times that it was run again since its last step forward.
    runs_in_vain: u32,
    /// The number of its sends that have no result, and the time since which they have waited for any.
    open_sends: (u64, Time),
}

impl Progress {
    fn apply(&mut self, at: Time, event: &TraceKind) {
        let (open, since) = self.open_sends;
        match event {
            TraceKind::Sent { .. } => self.open_sends = (open + 1, if open == 0 { at } else { since }),
            TraceKind::Acked { .. } | TraceKind::Failed { .. } | TraceKind::Unknown { .. } => {
                // After a stall, the client still has to send what has gathered in its buffer.
                if at > since + LAST_SENDS {
                    self.moved_at = at;
                }
                self.open_sends = (open.saturating_sub(1), at);
            }
            TraceKind::Command(what) => self.apply_command(at, what),
            _ => {}
        }
    }

    fn apply_command(&mut self, at: Time, event: &CommandEvent) {
        let (known, offset) = match event {
            CommandEvent::Committed { partition, offset } => (self.committed.entry(*partition), *offset),
            CommandEvent::Processed { partition, offset, .. } => (self.processed.entry(*partition), offset + 1),
            CommandEvent::RunAgain => return (self.launched_at, self.runs_in_vain) = (at, self.runs_in_vain + 1),
            CommandEvent::Exited { .. } => return self.exited_at = at,
            other => return self.has_fetched |= matches!(other, CommandEvent::Fetched { .. }),
        };
        let known = known.or_default();
        if offset > *known {
            (*known, self.moved_at, self.runs_in_vain) = (offset, at, 0);
        }
    }

    /// Whether `offsets` have reached the end of each partition of the service's topic.
    fn is_at_end(offsets: &BTreeMap<Name, i64>, service: &Service<'_>, state: &RunState) -> bool {
        let is_read = |of: &TopicPartition| *offsets.get(&of.name).unwrap_or(&0) >= state.cluster.readable_end(of).0;
        state.cluster.partitions_of(service.topic).iter().all(is_read)
    }

    /// The time at which a service that has ended runs again. There is none if it has processed or committed all
    /// records, or if two more runs did not get any further.
    fn next_run(&self, service: &Service<'_>, state: &RunState) -> Option<Time> {
        // By this time the group has forgotten the members of all earlier runs.
        const QUIET: Duration = Duration::from_secs(120);
        let is_at_end = |offsets| Progress::is_at_end(offsets, service, state);
        let has_work =
            service.command.processed.is_some() && !is_at_end(&self.processed) && !is_at_end(&self.committed);
        let wait = if self.runs_in_vain == 0 { Duration::ZERO } else { QUIET };
        (has_work && self.runs_in_vain < 2).then(|| self.exited_at + wait)
    }

    /// Whether it has nothing left to read, and has had the time to send what follows from its last record.
    fn is_done(&self, service: &Service<'_>, state: &RunState, now: Time) -> bool {
        // A member that replaces a crashed one waits 45 s for its session to expire. A send may wait for 60 s.
        const PATIENCE: Duration = Duration::from_secs(90);
        let reports = service.command.processed.is_some();
        let is_at_end = |offsets| Progress::is_at_end(offsets, service, state);
        let has_read =
            !(reports || self.has_fetched) || (is_at_end(&self.committed) && (!reports || is_at_end(&self.processed)));
        let is_stalled = self.open_sends.0 > 0 && now >= self.open_sends.1 + Duration::from_secs(1);
        now >= self.moved_at.max(self.launched_at) + if has_read && !is_stalled { LAST_SENDS } else { PATIENCE }
    }
}

/// Lets the commands finish their work after everything was healed, and kills them. Those that read nothing end first,
/// so that the others can reach the end of their topics. A service that has ended with work left runs again, as a
/// periodic job would.
pub(super) async fn settle(cluster: &Cluster, variant: &Variant) {
    const SETTLING_MAX: Duration = Duration::from_secs(600);
    let (testbed, began, mut seen) = (&cluster.testbed, cluster.testbed.now(), 0);
    let begin = |service| (service, Progress { moved_at: began, ..Progress::default() });
    let mut services: Vec<(Service<'_>, Progress)> = variant.services().into_iter().map(begin).collect();
    while !services.is_empty() {
        testbed.sleep_until(testbed.now() + Duration::from_secs(1)).await;
        let (mut state, now) = (cluster.recorder.state(), testbed.now());
        for (service, progress) in &mut services {
            for event in
                state.trace.kept()[seen..].iter().filter(|event| service.machines.contains(&event.machine.as_str()))
            {
                progress.apply(event.at.max(began), &event.what);
            }
        }
        seen = state.trace.kept().len();
        let has_ended = |service: &Service<'_>| !service.machines.iter().any(|name| testbed.is_running(name));
        let is_done = |(service, progress): &(Service<'_>, Progress)| match has_ended(service) {
            true => progress.next_run(service, &state).is_none(),
            false => progress.is_done(service, &state, now),
        };
        let is_over = services.iter().all(is_done) || state.failure.is_some() || now >= began + SETTLING_MAX;
        let only_writes = |of: &(Service<'_>, Progress)| of.0.command.processed.is_none() && !of.1.has_fetched;
        let ended: Vec<_> = services.extract_if(.., |of| is_over || (only_writes(of) && is_done(of))).collect();
        let is_due = |(service, progress): &&(Service<'_>, Progress)| {
            has_ended(service) && progress.next_run(service, &state).is_some_and(|at| at <= now)
        };
        let again: Vec<&str> = services.iter().filter(is_due).map(|(service, _)| service.machines[0]).collect();
        for name in &again {
            state.push(now, *name, TraceKind::Command(CommandEvent::RunAgain));
        }
        drop(state);
        for name in &again {
            testbed.start(name);
        }
        for name in ended.iter().flat_map(|(service, _)| &service.machines) {
            testbed.kill(name);
        }
    }
}
