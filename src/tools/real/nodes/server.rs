//! One broker or controller of Apache Kafka: its files, its settings, and the life of its process.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use faultline_config::BrokerConfig;
use faultline_lockstep::{Input, Output, PRIVATE_DIRECTORY};
use faultline_log::METADATA_LOG;
use faultline_protocol::observe::{BrokerEvent, Observation};
use faultline_protocol::{BrokerId, TopicPartition};
use faultline_runner::cluster::{BROKER_PORT, CONTROLLER_PORT, Configs, voters};
use faultline_scenario::Variant;
use faultline_server::metadata::CLUSTER_ID;
use faultline_trace::machine_of;
use faultline_world::name::Name;
use faultline_world::sim::SimEndpoint;
use faultline_world::writeback::Flusher;
use faultline_world::{Event, HostPort, Rng, Time, World};
use itertools::Itertools as _;
use rand::RngExt as _;

use super::jvm::{Jvm, JvmOutput};
use super::kafka::{BOOTSTRAP, Kafka, WORK};
use super::page_cache::{Flush, PageCache};
use super::replicas::{CLEAN_SHUTDOWN, Replicas};
use super::{Nodes, is_too_small};

/// The parts of a server that outlast its processes.
pub struct Server {
    pub name: Name,
    id: BrokerId,
    is_controller: bool,
    rack: Option<String>,
    /// Its process sees this directory as [`WORK`].
    directory: PathBuf,
    log_dirs: Vec<String>,
    pub disk: RefCell<PageCache>,
}

impl Server {
    /// The controllers and the brokers of a variant, each with a folder in `directory`.
    pub fn all(variant: &Variant, directory: &Path, rng: &mut Rng) -> Vec<Server> {
        let cluster = &variant.cluster;
        let controllers = voters(variant).into_iter().map(|(id, address)| (id, address.host, true));
        let brokers =
            (1..=cluster.brokers as i32).map(BrokerId).map(|id| (id, machine_of(id), false));
        let server = |(id, name, is_controller): (BrokerId, String, bool)| {
            let directory = directory.join(&name);
            let flusher = cluster.writeback.map(|writeback| Flusher::new(writeback, rng));
            let has_rack = cluster.rack_aware && !is_controller;
            Server {
                name: name.into(),
                id,
                is_controller,
                rack: if has_rack { cluster.racks.get(id.0 as usize - 1).cloned() } else { None },
                log_dirs: cluster.log_dirs
                    [..if is_controller { 1 } else { cluster.log_dirs.len() }]
                    .to_vec(),
                disk: RefCell::new(PageCache::new(directory.clone(), flusher, cluster.disk.fsync)),
                directory,
            }
        };
        controllers.chain(brokers).map(server).collect()
    }

    pub fn address(&self) -> HostPort {
        HostPort::new(
            self.name.as_str(),
            if self.is_controller { CONTROLLER_PORT } else { BROKER_PORT },
        )
    }

    /// The node id, the machine and the metadata log directory of a controller.
    pub fn metadata_log(&self) -> Option<(BrokerId, Name, PathBuf)> {
        if !self.is_controller {
            return None;
        }
        let log = self.directory.join(&self.log_dirs[0]).join(METADATA_LOG);
        Some((self.id, self.name, log))
    }

    /// Formats its directories as `kafka-storage format` does.
    pub fn format(&self, kafka: &Kafka, configs: &Configs) -> io::Result<()> {
        for log_dir in self.log_dirs.iter().map(|name| self.directory.join(name)) {
            fs::create_dir_all(&log_dir)?;
            let properties = format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={}\n", self.id);
            fs::write(log_dir.join("meta.properties"), properties)?;
        }

        if let Some((.., to)) = self.metadata_log() {
            let from = kafka.formatted(&configs.of(&self.name))?;
            fs::create_dir_all(&to)?;
            let names: Vec<_> =
                fs::read_dir(&from)?.map_ok(|entry| entry.file_name()).try_collect()?;
            for name in names.iter().sorted() {
                fs::copy(
                    from.join(name),
                    if name == BOOTSTRAP { to.with_file_name(name) } else { to.join(name) },
                )?;
            }
        }
        self.disk.borrow_mut().sync_all()
    }

    /// The partitions that have a directory on its disk.
    pub fn logs(&self) -> Vec<TopicPartition> {
        let log_dirs =
            self.log_dirs.iter().flat_map(|name| fs::read_dir(self.directory.join(name)));
        let names = log_dirs.flatten().flatten().map(|entry| entry.file_name()).sorted();
        names.filter_map(|name| TopicPartition::parse(name.to_str()?)).collect()
    }

    /// Removes all its files and the faults of its disk, and formats it again.
    pub fn replace_disk(&self, kafka: &Kafka, configs: &Configs) -> io::Result<()> {
        for log_dir in self.log_dirs.iter().map(|name| self.directory.join(name)) {
            fs::remove_dir_all(log_dir)?;
        }
        self.disk.borrow_mut().replace();
        self.format(kafka, configs)
    }

    /// The text of its `server.properties`.
    fn properties(&self, nodes: &Nodes) -> String {
        let (role, listener) =
            if self.is_controller { ("controller", "CONTROLLER") } else { ("broker", "PLAINTEXT") };
        let voters = voters(&nodes.variant)
            .into_iter()
            .map(|(id, address)| format!("{id}@{address}"))
            .join(",");
        let log_dirs =
            self.log_dirs.iter().map(|name| format!("{PRIVATE_DIRECTORY}/{WORK}/{name}")).join(",");

        let mut lines = vec![
            format!("process.roles={role}"),
            format!("node.id={}", self.id),
            format!("controller.quorum.voters={voters}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners={listener}://:{}", self.address().port),
            format!("advertised.listeners={listener}://{}", self.address()),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
            format!("log.dirs={log_dirs}"),
            // These three limit its resources, and do not change its behaviour.
            "num.network.threads=2".to_owned(),
            "num.io.threads=4".to_owned(),
            "log.cleaner.dedupe.buffer.size=8388608".to_owned(),
        ];
        if let Some(rack) = &self.rack {
            lines.push(format!("broker.rack={rack}"));
        }

        let defaults = BrokerConfig::default().entries();
        let mut config = nodes.configs.of(&self.name).entries();
        // Each topic gets its small segments when it is created.
        config.retain(|key, value| {
            !key.ends_with("segment.bytes") || !value.parse().is_ok_and(is_too_small)
        });
        let changed = config.iter().filter(|(key, value)| defaults.get(*key) != Some(*value));
        lines.extend(changed.map(|(key, value)| format!("{key}={value}")));
        lines.iter().map(|line| as_one_line(line) + "\n").collect()
    }

    /// Runs one process until it ends. An error continues a sentence about the machine.
    pub async fn run(
        &self,
        nodes: &Nodes,
        world: &World,
        mut net: SimEndpoint,
    ) -> Result<(), String> {
        let properties = format!("{PRIVATE_DIRECTORY}/server.properties");
        let mut launch =
            nodes.software.kafka.launch(&self.directory, &["kafka.Kafka", &properties]);
        launch.replaced_files.push((properties.into(), self.properties(nodes).into_bytes()));
        launch.watched_directory = Some(launch.directory.clone());
        launch.host_name = self.name.to_string();
        launch.seed = world.rng("jvm").random();

        let dirs_with_replicas = if self.is_controller { &[] } else { &self.log_dirs[..] };
        let log_dirs = dirs_with_replicas.iter().map(|name| self.directory.join(name));
        let retention_bytes = |partition| nodes.recorder.state().cluster.retention_bytes(partition);
        let mut life = Life {
            server: self,
            nodes,
            world,
            jvm: Jvm::start(launch, &nodes.addresses, Some(self.address().port))?,
            replicas: Replicas::load(
                self.id,
                log_dirs,
                &nodes.variant,
                &nodes.watch,
                &retention_bytes,
            )
            .map_err(unreadable)?,
            flushes: Vec::new(),
        };

        loop {
            while let Poll::Ready(Some(event)) = net.poll_next(Some(world.now())) {
                life.receive(event)?;
            }
            life.finish_flushes();
            if let Some(code) = life.turn(&mut net)? {
                return life.end(code);
            }

            let flushed_at = life.flushes.iter().map(|(_, flush)| flush.done_at).min();
            let deadline = Time::earliest([flushed_at, life.jvm.wake_at()]);
            if let Some(event) = net.next(deadline.map(|at| at.max(world.now()))).await {
                life.receive(event)?;
            }
        }
    }
}

/// Replaces the date that the host has given to a segment by the simulated one. Retention falls
/// back on it for a segment without timestamps.
fn date_back(path: &Path, wall_clock_ms: i64) -> io::Result<()> {
    let now = UNIX_EPOCH + Duration::from_millis(wall_clock_ms.max(0).unsigned_abs());
    if path.extension().is_some_and(|extension| extension == "log")
        && fs::metadata(path)?.modified()? > now
    {
        fs::File::open(path)?.set_modified(now)?;
    }
    Ok(())
}

fn unreadable(error: io::Error) -> String {
    format!("has files that cannot be read: {error}")
}

/// One process of a server.
struct Life<'a> {
    server: &'a Server,
    nodes: &'a Nodes,
    world: &'a World,
    jvm: Jvm,
    /// The replicas of a broker. A controller has none.
    replicas: Replicas<'a>,
    /// The flushes that are under way, each with the thread that waits for it.
    flushes: Vec<(i32, Flush)>,
}

impl Life<'_> {
    fn receive(&mut self, event: Event) -> Result<(), String> {
        if !self.server.is_controller {
            self.replicas.receive(&event)?;
        }
        self.jvm.receive(event);
        Ok(())
    }

    fn finish_flushes(&mut self) {
        let now = self.world.now();
        for (thread, flush) in
            Vec::from_iter(self.flushes.extract_if(.., |(_, flush)| flush.done_at <= now))
        {
            self.server.disk.borrow_mut().finish(&flush);
            self.jvm.push(Input::Flushed { thread, has_failed: flush.fails });
            if !flush.fails {
                self.replicas.flushed(&self.server.directory.join(&flush.path), flush.length);
            } else if !self.server.is_controller
                && let Some(log_dir) = flush.path.iter().next()
            {
                let log_dir = log_dir.to_string_lossy().into_owned();
                self.report(Observation::Broker(BrokerEvent::LogDirFailed {
                    log_dir,
                    is_full: false,
                    largest: None,
                }));
            }
        }
    }

    /// Runs the process for a moment, and reports what it has done. Returns its exit code if it has
    /// ended.
    fn turn(&mut self, net: &mut SimEndpoint) -> Result<Option<i32>, String> {
        let server = self.server;
        let now = self.world.now();
        let mut exit = None;
        let steps = self.jvm.run(self.world, net)?;

        // The files are read first, because a response may report a change that they already have.
        let changed = BTreeSet::from_iter(steps.iter().filter_map(|step| match step {
            JvmOutput::Other(Output::Changed(path)) => Some(path.clone()),
            _ => None,
        }));
        for path in &changed {
            server.disk.borrow_mut().changed(path, now);
            // The file may have been deleted by now, which does not matter.
            let _ = date_back(&server.directory.join(path), self.world.wall_clock_ms());
        }

        if !server.is_controller {
            self.replicas
                .changed(changed.iter().map(|path| server.directory.join(path)))
                .map_err(unreadable)?;
        } else if !changed.is_empty() {
            let decisions = self.nodes.watch.borrow_mut().changes()?;
            for (machine, observation) in decisions {
                self.nodes.recorder.observer()(now, machine, observation);
            }
        }

        for step in steps {
            match step {
                JvmOutput::Sent(id, frame) => {
                    if !server.is_controller {
                        self.replicas.sent(id, &frame)?;
                    }
                    net.send(id, frame.into());
                }
                JvmOutput::Closed(id) => {
                    self.replicas.closed(id);
                    net.close(id);
                }
                JvmOutput::Exited(code) => exit = Some(code),
                JvmOutput::Other(Output::Listening(port)) if port == server.address().port => {
                    net.set_port_open(true)
                }
                JvmOutput::Other(Output::Printed(line)) => self.nodes.print(server.name, now, line),
                JvmOutput::Other(Output::Flushing { thread, path }) => {
                    self.flushes.push((thread, server.disk.borrow_mut().flush(path, now)));
                }
                JvmOutput::Other(_) => {}
            }
        }

        for observation in self.replicas.take_events() {
            self.report(observation);
        }
        Ok(exit)
    }

    fn report(&self, observation: Observation) {
        self.nodes.recorder.observer()(self.world.now(), self.server.name, observation);
    }

    /// Handles the exit of the process. A server may halt by itself, as after the failure of its
    /// disk. It then stays down until something starts it.
    fn end(&self, code: i32) -> Result<(), String> {
        const TERMINATED: i32 = 128 + 15;
        let Life { server, nodes, .. } = self;
        if nodes.recorder.state().timeline.began_at().is_none() {
            return Err(format!(
                "has ended with code {code}: {}",
                nodes.last_complaint(server.name)
            ));
        }
        let is_clean = |log_dir| server.directory.join(log_dir).join(CLEAN_SHUTDOWN).exists();
        if server.log_dirs.iter().all(is_clean) && code == TERMINATED {
            self.report(Observation::Broker(BrokerEvent::CleanShutdown));
        } else if !server.is_controller || code != TERMINATED {
            nodes.recorder.halted(self.world.now(), server.name);
        }
        nodes.recorder.notify();
        Ok(())
    }
}

/// Escapes a line of a properties file, so that a value from a scenario cannot set another key.
fn as_one_line(line: &str) -> String {
    line.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_value_cannot_begin_another_line() {
        let line = super::as_one_line("broker.rack=a\r\nlog.dirs=/x\\");
        assert_eq!(line, r"broker.rack=a\r\nlog.dirs=/x\\");
    }
}
