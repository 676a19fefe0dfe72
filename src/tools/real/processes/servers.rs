//! Brokers and controllers as processes of the operating system.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use faultline_config::BrokerConfig;
use faultline_config::reference::SEGMENT_BYTES_MIN;
use faultline_protocol::BrokerId;
use faultline_protocol::defect::Release;
use faultline_runner::cluster::{Configs, voters};
use faultline_scenario::{Action, ProcessAction, Variant};
use faultline_server::metadata::CLUSTER_ID;
use faultline_trace::machine_of;
use faultline_world::real::RealWorld;
use faultline_world::sim::{DiskFault, DiskScope, FaultId, Survivors};
use faultline_world::writeback::Flusher;
use faultline_world::{Rng, Time, World};
use rustix::process::{Pid, Signal, kill_process};

use super::durable::{self, PageCache};
use super::jvm;
use super::kafka::{Kafka, require};
use super::network::Network;

/// The program that the servers run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Software {
    /// Apache Kafka. With `has_java_client`, the workloads use its own clients in place of ours.
    Kafka { kafka: Kafka, has_java_client: bool },
    /// The path of this program, which runs each server with `faultline serve-node`.
    Faultline(PathBuf),
}

impl Software {
    /// Finds or installs Apache Kafka, as [`Kafka::find`] does. An error is one line for the user.
    pub fn kafka(
        release: Option<&str>,
        has_java_client: bool,
        say: &dyn Fn(&str),
    ) -> io::Result<Software> {
        if has_java_client {
            require("javac", "the Java client needs a JDK")?;
        }
        Ok(Software::Kafka { kafka: Kafka::find(release, say)?, has_java_client })
    }

    /// The Kafka whose own clients the workloads use, if they do.
    pub fn java_client(&self) -> Option<&Kafka> {
        if let Software::Kafka { kafka, has_java_client: true } = self { Some(kafka) } else { None }
    }

    /// Makes now what a run of the variant would otherwise make for the cache.
    pub fn prepare(&self, variant: &Variant) -> io::Result<()> {
        let Software::Kafka { kafka, .. } = self else { return Ok(()) };
        self.java_client().map(jvm::classes).transpose()?;
        kafka.formatted(&Configs::new(variant).of("controller")).map(drop)
    }

    /// The name in reports.
    pub fn name(&self) -> String {
        match self {
            Software::Kafka { kafka, has_java_client: false } => format!("Kafka {}", kafka.version),
            Software::Kafka { kafka, has_java_client: true } => {
                format!("Kafka {} with its Java client", kafka.version)
            }
            Software::Faultline(_) => "faultline serve".to_owned(),
        }
    }

    /// The Kafka release whose defects it has.
    pub fn release(&self) -> Option<Release> {
        match self {
            Software::Kafka { kafka, .. } => kafka.version.parse().ok(),
            Software::Faultline(_) => None,
        }
    }

    /// The log lines that show that a server has started. The time before them does not exist in a
    /// simulation.
    fn start_lines(&self) -> [&'static str; 2] {
        match self {
            Software::Kafka { .. } => ["is now STARTING", "Kafka Server started"],
            Software::Faultline(_) => [super::NODE_STARTED; 2],
        }
    }
}

struct Server {
    id: BrokerId,
    is_controller: bool,
    rack: Option<String>,
    process: Option<Child>,
    /// It was asked to stop, or is meant to be down.
    may_end: bool,
    /// The length of its log file at its last start. `None` means that it has finished starting.
    starting_from: Option<u64>,
    cache: PageCache,
    /// The faults that make its `fsync` fail, unless they struck an earlier process.
    sync_failures: Vec<FaultId>,
}

/// The servers of one cluster. Dropping them ends them.
pub struct Servers {
    software: Software,
    /// Each server has its own folder in this directory.
    directory: PathBuf,
    configs: Configs,
    voters: String,
    log_dirs: Vec<String>,
    /// The library to preload.
    library: Option<PathBuf>,
    all: BTreeMap<String, Server>,
}

impl Servers {
    /// Formats the directories of a variant's servers. It starts no process.
    pub fn new(
        software: &Software,
        directory: PathBuf,
        variant: &Variant,
        configs: Configs,
        port: u16,
        rng: &mut Rng,
    ) -> io::Result<Servers> {
        let mut actions = variant.faults.iter().map(|fault| &fault.action);
        let needs_library = actions.any(|action| {
            matches!(action, Action::Process(ProcessAction::PowerLoss(_)) | Action::Disk { .. })
        });
        fs::create_dir_all(&directory)?;
        let library = needs_library.then(|| durable::library(&directory)).transpose()?;
        let voters = voters(variant, port);
        let server = |id, is_controller, rack| Server {
            id,
            is_controller,
            rack,
            process: None,
            may_end: true,
            starting_from: None,
            cache: PageCache::default(),
            sync_failures: Vec::new(),
        };
        let controllers =
            voters.iter().map(|(id, address)| (address.host.clone(), server(*id, true, None)));
        let brokers = (0..variant.cluster.brokers as usize).map(|index| {
            let id = BrokerId(i32::try_from(index + 1).expect("a scenario has few brokers"));
            let rack =
                variant.cluster.racks.get(index).filter(|_| variant.cluster.rack_aware).cloned();
            (machine_of(id), server(id, false, rack))
        });
        let mut all: BTreeMap<String, Server> = controllers.chain(brokers).collect();
        let writeback = variant.cluster.writeback.filter(|_| needs_library);
        for server in all.values_mut() {
            server.cache = PageCache::new(writeback.map(|settings| Flusher::new(settings, rng)));
        }
        let voters: Vec<String> =
            voters.iter().map(|(id, address)| format!("{id}@{address}")).collect();
        let log_dirs = variant.cluster.log_dirs.clone();
        let servers = Servers {
            software: software.clone(),
            directory,
            configs,
            voters: voters.join(","),
            log_dirs,
            library,
            all,
        };
        for (name, server) in &servers.all {
            servers.format(name, server)?;
        }
        Ok(servers)
    }

    pub fn names(variant: &Variant) -> Vec<String> {
        let brokers = (1..=variant.cluster.brokers).map(|id| format!("broker-{id}"));
        voters(variant, 0).into_iter().map(|(_, address)| address.host).chain(brokers).collect()
    }

    /// Formats a server's directories as `kafka-storage format` does.
    fn format(&self, name: &str, server: &Server) -> io::Result<()> {
        let directory = self.directory(name);
        let disk = World::Real(RealWorld::new(directory.clone())?).disk();
        for log_dir in self.log_dirs_of(server) {
            fs::create_dir_all(directory.join(log_dir))?;
            faultline_log::format(&disk, log_dir, CLUSTER_ID, server.id)?;
        }
        if let Software::Kafka { kafka, .. } = &self.software
            && server.is_controller
        {
            let metadata = kafka.formatted(&self.configs.of(name))?;
            let to = directory.join(&self.log_dirs_of(server)[0]).join(METADATA);
            fs::create_dir_all(&to)?;
            for entry in fs::read_dir(metadata)? {
                let entry = entry?;
                let name = entry.file_name();
                fs::copy(
                    entry.path(),
                    if name == BOOTSTRAP { to.with_file_name(name) } else { to.join(name) },
                )?;
            }
        }
        if self.library.is_some() { durable::note_all(&directory) } else { Ok(()) }
    }

    pub fn directory(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn sync_faults(&self, name: &str) -> durable::SyncFaults {
        durable::SyncFaults { directory: self.directory.join(format!("{name}.faults")) }
    }

    pub fn begin_disk_fault(
        &mut self,
        name: &str,
        id: FaultId,
        fault: &DiskFault,
        scope: &DiskScope,
    ) -> io::Result<()> {
        let server = self.all.get_mut(name).expect("it is a server");
        server.sync_failures.extend(matches!(fault, DiskFault::SyncFail).then_some(id));
        self.sync_faults(name).begin(id, fault, scope)
    }

    /// Ends all faults of disks. A failed log directory returns only with a new process, so its
    /// server is ended too.
    pub fn heal_disks(&mut self) {
        for name in self.all.keys().cloned().collect::<Vec<_>>() {
            let faults = self.sync_faults(&name);
            if self.all[&name].sync_failures.iter().any(|id| faults.has_struck(*id)) {
                self.kill(&name);
            }
            faults.end_all();
        }
    }

    /// The file with the server's output.
    fn log(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.log"))
    }

    /// A controller has only one log directory.
    fn log_dirs_of(&self, server: &Server) -> &[String] {
        if server.is_controller { &self.log_dirs[..1] } else { &self.log_dirs }
    }

    /// The node id, the machine and the metadata log directory of each controller.
    pub fn metadata_logs(&self) -> Vec<(BrokerId, String, PathBuf)> {
        let controllers = self.all.iter().filter(|(_, server)| server.is_controller);
        let log = |(name, server): (&String, &Server)| {
            (
                server.id,
                name.clone(),
                self.directory(name).join(&self.log_dirs_of(server)[0]).join(METADATA),
            )
        };
        controllers.map(log).collect()
    }

    /// The log directories of a broker.
    pub fn data_of(&self, broker: BrokerId) -> impl Iterator<Item = PathBuf> {
        let directory = self.directory(&machine_of(broker));
        self.log_dirs.iter().map(move |log_dir| directory.join(log_dir))
    }

    pub fn has(&self, name: &str) -> bool {
        self.all.contains_key(name)
    }

    pub fn is_running(&self, name: &str) -> bool {
        self.all[name].process.is_some()
    }

    pub fn is_starting(&self, name: &str) -> bool {
        self.all
            .get(name)
            .is_some_and(|server| server.process.is_some() && server.starting_from.is_some())
    }

    pub fn is_any_starting(&self) -> bool {
        self.all.keys().any(|name| self.is_starting(name))
    }

    /// The process ids of the servers that have finished starting.
    pub fn started(&self) -> impl Iterator<Item = u32> {
        let started = self.all.values().filter(|server| server.starting_from.is_none());
        started.filter_map(|server| server.process.as_ref().map(Child::id))
    }

    /// Whether the software rejects this `segment.bytes`.
    pub fn is_too_small(&self, segment_bytes: u64) -> bool {
        self.software.release().is_some() && segment_bytes < SEGMENT_BYTES_MIN.unsigned_abs()
    }

    /// Starts the process with its current configuration, unless it is running.
    pub fn start(&mut self, name: &str, network: &Network) -> io::Result<()> {
        if self.is_running(name) {
            return Ok(());
        }
        let (properties, hosts) = (
            self.directory.join(format!("{name}.properties")),
            self.directory.join(name.to_owned() + ".hosts"),
        );
        fs::write(&properties, self.properties(name, network))?;
        write_hosts(&hosts, &network.hosts(name))?;
        let mut command = match &self.software {
            Software::Kafka { kafka, .. } => {
                let mut command = kafka.java(None);
                command
                    .arg(format!("-Djdk.net.hosts.file={}", hosts.display()))
                    .arg("kafka.Kafka")
                    .arg(&properties);
                command
            }
            Software::Faultline(program) => {
                let mut command = Command::new(program);
                command.arg("serve-node").args([&properties, &hosts]);
                command
            }
        };
        command.envs(self.library.iter().map(|library| ("LD_PRELOAD", library)));
        command.env("DURABLE_FAULTS", self.sync_faults(name).directory);
        let log = fs::File::options().create(true).append(true).open(self.log(name))?;
        let starting_from = Some(log.metadata()?.len());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process = Some(spawn(&mut command)?);
        let faults = self.sync_faults(name);
        let server = self.all.get_mut(name).expect("asked about above");
        server.sync_failures.retain(|id| !faults.has_struck(*id));
        (server.process, server.starting_from, server.may_end) = (process, starting_from, false);
        Ok(())
    }

    /// The text of a server's `server.properties`.
    fn properties(&self, name: &str, network: &Network) -> String {
        let (server, listen) = (&self.all[name], network.listen_address(name));
        let (role, listener) = if server.is_controller {
            ("controller", "CONTROLLER")
        } else {
            ("broker", "PLAINTEXT")
        };
        let directory = self.directory(name);
        let log_dirs: Vec<String> = self
            .log_dirs_of(server)
            .iter()
            .map(|log_dir| directory.join(log_dir).display().to_string())
            .collect();
        let mut lines = vec![
            format!("process.roles={role}"),
            format!("node.id={}", server.id),
            format!("controller.quorum.voters={}", self.voters),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners={listener}://{listen}"),
            format!("advertised.listeners={listener}://{name}:{}", listen.port()),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
            format!("log.dirs={}", log_dirs.join(",")),
        ];
        lines.extend(server.rack.as_ref().map(|rack| format!("broker.rack={rack}")));
        if let Software::Kafka { .. } = self.software {
            // Many brokers share one machine. These settings limit their resources, and do not
            // change their behaviour.
            lines.extend(
                [
                    "num.network.threads=2",
                    "num.io.threads=4",
                    "log.cleaner.dedupe.buffer.size=8388608",
                ]
                .map(str::to_owned),
            );
        }
        let defaults = BrokerConfig::default().entries();
        let mut config = self.configs.of(name).entries();
        // Each topic gets its small segments when it is created.
        config.retain(|key, value| {
            !key.ends_with("segment.bytes") || !value.parse().is_ok_and(|n| self.is_too_small(n))
        });
        let changed = config.iter().filter(|(key, value)| defaults.get(*key) != Some(*value));
        lines.extend(changed.map(|(key, value)| format!("{key}={value}")));
        lines.join("\n") + "\n"
    }

    fn signal(&self, name: &str, signal: Signal) {
        if let Some(process) = &self.all[name].process {
            // An error means that the process has ended, which the next poll notices.
            let _ = kill_process(Pid::from_child(process), signal);
        }
    }

    pub fn pause(&self, name: &str) {
        self.signal(name, Signal::STOP);
    }

    pub fn resume(&self, name: &str) {
        self.signal(name, Signal::CONT);
    }

    pub fn terminate(&mut self, name: &str) {
        self.all.get_mut(name).expect("it is a server").may_end = true;
        self.signal(name, Signal::TERM);
    }

    pub fn kill(&mut self, name: &str) {
        let server = self.all.get_mut(name).expect("it is a server");
        server.may_end = true;
        if let Some(mut process) = server.process.take() {
            // It may have ended by itself.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    pub fn kill_all(&mut self) {
        for name in self.all.keys().cloned().collect::<Vec<_>>() {
            self.kill(&name);
        }
    }

    pub fn lose_power(&mut self, name: &str, now: Time, survivors: Survivors) -> io::Result<()> {
        self.kill(name);
        let directory = self.directory(name);
        self.cache(name).lose_power(&directory, now, survivors)
    }

    /// Makes all files of a server durable, if a fault could take any.
    pub fn age_disk(&mut self, name: &str, now: Time, rng: &mut Rng) -> io::Result<()> {
        let directory = self.directory(name);
        if self.library.is_some() { self.cache(name).age(&directory, now, rng) } else { Ok(()) }
    }

    fn cache(&mut self, name: &str) -> &mut PageCache {
        &mut self.all.get_mut(name).expect("it is a server").cache
    }

    /// Notes which servers have finished starting, and which have ended. The error names one that
    /// ended unexpectedly.
    pub fn poll(&mut self, now: Time) -> Result<(), String> {
        let start_lines = self.software.start_lines();
        for name in self.all.keys().cloned().collect::<Vec<_>>() {
            let (path, directory) = (self.log(&name), self.directory(&name));
            self.cache(&name).look(&directory, now);
            // A broker halts when its only log directory fails.
            let has_bad_disk = self.sync_faults(&name).directory.exists();
            let server = self.all.get_mut(&name).expect("it is one of them");
            if let Some(process) = &mut server.process
                && let Ok(Some(status)) = process.try_wait()
            {
                server.process = None;
                if !server.may_end && !has_bad_disk {
                    return Err(format!(
                        "{name} has ended by itself ({status}); {}",
                        failure_line(&path)
                    ));
                }
            }
            server.starting_from.take_if(|from| {
                let printed = output_since(&path, *from);
                start_lines.iter().any(|words| printed.contains(words))
            });
        }
        Ok(())
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.kill_all();
    }
}

pub const METADATA: &str = "__cluster_metadata-0";
/// Older releases keep the first metadata in this file, beside the metadata log.
pub const BOOTSTRAP: &str = "bootstrap.checkpoint";

/// Starts a process that ends with this one. Ctrl-C is for this process alone, which then ends the
/// others.
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    command.process_group(0);
    // SAFETY: between fork and exec it only makes a system call.
    #[cfg(target_os = "linux")]
    unsafe {
        command
            .pre_exec(|| Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?));
    }
    command.spawn()
}

/// Writes the file from which a process resolves all names: those of `servers`, and its own.
pub fn write_hosts(path: &Path, servers: &str) -> io::Result<()> {
    let own_name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    fs::write(path, format!("{servers}127.0.0.1 localhost\n127.0.0.1 {own_name}\n"))
}

fn output_since(log: &Path, from: u64) -> String {
    let read = || {
        let mut file = fs::File::open(log)?;
        file.seek(SeekFrom::Start(from))?;
        let mut printed = Vec::new();
        file.read_to_end(&mut printed)?;
        Ok::<_, io::Error>(String::from_utf8_lossy(&printed).into_owned())
    };
    read().unwrap_or_default()
}

/// The line of a server's log that most likely says why it has ended.
pub fn failure_line(log: &Path) -> String {
    let printed = output_since(log, 0);
    let is_reason =
        |line: &&str| ["ERROR", "Exception", "error:"].iter().any(|word| line.contains(word));
    let reason = printed
        .lines()
        .rev()
        .find(is_reason)
        .or(printed.lines().next_back())
        .unwrap_or("it said nothing");
    format!("{}: {reason}", log.display())
}
