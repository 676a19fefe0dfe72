//! Runs unmodified Linux programs on simulated time, one thread at a time, in the order that a seed
//! decides.
//!
//! This crate must not know Kafka, or the simulated world. Begin reading at `Machine` in this file.
//!
//! A [`Machine`] is one life of a command with all its children. It has no time and no network of
//! its own. Its owner says what time it is and what has arrived ([`Turn`]), and learns what the
//! program did ([`Report`]).
//!
//! For example, a [`Launch`] starts `sleep 60`. The first reports say when the program wants to
//! continue, and one of them names a time about a minute later. The owner passes that time in its
//! next turn, without waiting for it. The program then ends, and a report has its exit code.
//!
//! The work happens in a child process, the tracer, because namespaces and `wait` do not go with
//! several runs on the threads of one process. The tracer is the program `faultline-tools` in
//! another role ([`enter`]).
//!
//! This crate knows nothing of Kafka. It is no security sandbox.

#![deny(unsafe_code)]

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod tracer;

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::OnceLock;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The only argument of a tracer.
const TRACER: &str = "--be-tracer";

/// The variables that a program inherits. They say where code is, and all others would only change
/// the run.
const INHERITED: [&str; 8] = [
    "PATH",
    "HOME",
    "VIRTUAL_ENV",
    "PYTHONPATH",
    "NODE_PATH",
    "CLASSPATH",
    "JAVA_HOME",
    "LD_LIBRARY_PATH",
];

/// The variables that every program gets. Python's caches and the JVM's counters are files that
/// would differ between two runs.
const FIXED: [(&str, &str); 6] = [
    ("LANG", "C.UTF-8"),
    ("TZ", "UTC"),
    ("TERM", "dumb"),
    ("NO_COLOR", "1"),
    ("PYTHONDONTWRITEBYTECODE", "1"),
    ("JAVA_TOOL_OPTIONS", "-XX:-UsePerfData"),
];

/// Each life of a command finds this directory empty.
pub const PRIVATE_DIRECTORY: &str = "/dev/shm";

static OWN_PROGRAM: OnceLock<PathBuf> = OnceLock::new();

/// What to run, and where.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Launch {
    pub command: Vec<String>,
    /// The working directory, as an absolute path.
    pub directory: PathBuf,
    /// The copy of the files that it works on. With `None` the program changes the real files.
    pub files: Option<Mount>,
    /// Files with other contents for this program. Each must exist already, or lie in
    /// [`PRIVATE_DIRECTORY`].
    pub replaced_files: Vec<(PathBuf, Vec<u8>)>,
    /// Its stdout is no terminal, and comes as [`Output::Captured`] when it ends.
    pub captures_stdout: bool,
    /// Variables in addition to the fixed ones.
    pub environment: BTreeMap<String, String>,
    pub host_name: String,
    /// The names that resolve, apart from `localhost`. Unless `host_name` is among them, it means
    /// `localhost`.
    pub hosts: Vec<(Ipv4Addr, String)>,
    /// A file whose lines are reported like output. Its path is relative to `directory`.
    pub watched_file: Option<PathBuf>,
    /// Directories of the host, each with the name under which it appears in [`PRIVATE_DIRECTORY`].
    /// The program then does not depend on where they are. It also gets an empty `/tmp`.
    pub bound: Vec<(PathBuf, String)>,
    /// Changes below this directory come as [`Output::Changed`], and flushes as
    /// [`Output::Flushing`].
    pub watched_directory: Option<PathBuf>,
    pub seed: u64,
}

/// A machine's view of some [`Files`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mount {
    /// The process whose namespaces have the copy of the working directory.
    holder: u32,
    /// The directory that receives this machine's changes to `/tmp`.
    changes: PathBuf,
}

/// The first message to a child.
#[derive(Serialize, Deserialize)]
enum Job {
    Trace(Box<Launch>),
    /// Covers `directory` with a copy whose changes go to `changes`, and waits until its input
    /// closes.
    Hold {
        directory: PathBuf,
        changes: PathBuf,
    },
}

/// Lets a program run for at most a simulated millisecond. Times are nanoseconds of the simulation.
#[derive(Debug, Serialize, Deserialize)]
pub struct Turn {
    pub now: u64,
    /// What the wall clock would have shown at time zero, in nanoseconds since 1970.
    pub wall_clock_zero: i64,
    pub inputs: Vec<Input>,
}

/// The tracer numbers the connections that leave the machine, from 1 up. Its owner numbers those
/// that come in, from the greatest number down.
pub type Connection = u32;

#[derive(Debug, Serialize, Deserialize)]
pub enum Input {
    /// A peer connects to this port. [`Output::Accepted`] or [`Output::Close`] follows.
    Incoming(Connection, u16),
    Connected(Connection),
    Received(Connection, #[serde(with = "serde_bytes")] Vec<u8>),
    /// The peer has closed the connection, or has refused it.
    Closed(Connection),
    /// The flush of [`Output::Flushing`] returns, with EIO if it has failed.
    Flushed {
        thread: i32,
        has_failed: bool,
    },
    /// SIGTERM for the first process.
    Terminate,
}

/// What a program did in one turn.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub outputs: Vec<Output>,
    /// The time of the next turn, unless an input comes earlier. With `None` only an input can wake
    /// the program.
    pub wake_at: Option<u64>,
    /// The first process has ended with this code. As in a shell, signal N gives 128 + N.
    pub exit_code: Option<i32>,
    /// The thread with this name has kept computing, so the tracer has ended the program.
    pub spinning_thread: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Output {
    /// The program connects to an address at which none of its own processes listens.
    Connect(Connection, SocketAddrV4),
    Sent(Connection, #[serde(with = "serde_bytes")] Vec<u8>),
    Close(Connection),
    /// A line on stdout or stderr.
    Printed(String),
    /// A line of [`Launch::watched_file`].
    Wrote(String),
    /// It has begun to listen on this TCP port.
    Listening(u16),
    Accepted(Connection),
    /// It has written to files. Several writes in a row are one output.
    Stored,
    /// It has called `fsync` or `fdatasync`.
    Flushed,
    /// It has written, truncated, renamed or removed this file or directory. The path is relative
    /// to [`Launch::watched_directory`].
    Changed(PathBuf),
    /// A thread flushes such a file, and waits for [`Input::Flushed`].
    Flushing {
        thread: i32,
        path: PathBuf,
    },
    /// All of its stdout, with [`Launch::captures_stdout`].
    Captured(String),
}

/// A running command. Dropping it kills all its processes, and waits until they are gone.
pub struct Machine(Worker);

impl Launch {
    /// Whether the first word of the command is an executable file.
    pub fn has_program(&self) -> bool {
        let Some(program) = self.command.first() else { return false };
        let path = self.environment.get("PATH").cloned().or_else(|| std::env::var("PATH").ok());
        let path = if program.contains('/') { String::new() } else { path.unwrap_or_default() };

        path.split(':')
            .filter_map(|folder| self.directory.join(folder).join(program).metadata().ok())
            .any(|file| {
                #[cfg(unix)]
                if std::os::unix::fs::MetadataExt::mode(&file) & 0o111 == 0 {
                    return false;
                }
                file.is_file()
            })
    }
}

impl Machine {
    /// Starts the command, and stops it before its first instruction. An error is a sentence for
    /// the user.
    pub fn start(mut launch: Launch) -> Result<Machine, String> {
        let inherited = INHERITED.iter().filter_map(|key| Some((*key, std::env::var(key).ok()?)));
        for (key, value) in inherited.chain(FIXED.map(|(key, value)| (key, value.to_owned()))) {
            launch.environment.entry(key.to_owned()).or_insert(value);
        }
        Worker::start(&Job::Trace(Box::new(launch))).map(Machine)
    }

    /// Lets the program run for one turn. An error means that the program hangs, or needs something
    /// that is not simulated.
    pub fn run(&mut self, turn: &Turn) -> Result<Report, String> {
        self.0.ask(turn)
    }
}

/// A copy of a directory, which vanishes when it is dropped. Machines that share it also share its
/// locks.
pub struct Files {
    holder: Worker,
    changes: tempfile::TempDir,
}

impl Files {
    /// Makes the copy. An error is a sentence for the user.
    pub fn copy_of(directory: &Path) -> Result<Files, String> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("faultline-");
        // The changes are in memory if possible, because they must not lie below `/tmp`.
        let changes = builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir());
        let changes =
            changes.map_err(|error| format!("cannot create a directory for its files: {error}"))?;
        let job =
            Job::Hold { directory: directory.to_owned(), changes: changes.path().join("shared") };
        Ok(Files { holder: Worker::start(&job)?, changes })
    }

    /// Returns a machine's view of the copy. Each name has a `/tmp` of its own, which only one
    /// [`Machine`] may use at a time.
    pub fn mount(&self, machine: &str) -> Mount {
        Mount {
            holder: self.holder.child.id(),
            changes: self.changes.path().join(format!("tmp-{machine}")),
        }
    }
}

/// A child process that does a [`Job`].
struct Worker {
    child: Child,
    reports: BufReader<ChildStdout>,
}

impl Worker {
    fn start(job: &Job) -> Result<Worker, String> {
        if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
            let system = std::env::consts::OS;
            let processor = std::env::consts::ARCH;
            return Err(format!(
                "simulated time needs Linux on x86_64, and this is {system} on {processor}"
            ));
        }

        // A test that uses the library has no tracer of its own.
        let program = OWN_PROGRAM.get().map_or(Path::new("faultline-tools"), PathBuf::as_path);
        let mut command = Command::new(program);
        command.arg(TRACER).stdin(Stdio::piped()).stdout(Stdio::piped());
        // The first Ctrl-C lets runs finish, so it must not reach the tracer.
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let mut child = command.spawn().map_err(|error| {
            let program = program.display();
            format!("cannot start {program}: {error}. Install it, and put its folder into PATH")
        })?;

        let reports = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut worker = Worker { child, reports };
        worker.ask(job)?;
        Ok(worker)
    }

    fn ask(&mut self, message: &impl Serialize) -> Result<Report, String> {
        let sent = send(self.child.stdin.as_mut().expect("it is piped"), message);
        sent.and_then(|()| receive(&mut self.reports))
            .map_err(|error| format!("its tracer has ended: {error}"))?
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // This closes the child's input, which ends it and everything that it has started.
        _ = self.child.wait();
    }
}

/// Becomes a tracer and never returns, if this process was started as one. A program calls this
/// before it has threads.
pub fn enter() {
    #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
    if std::env::args_os().nth(1).is_some_and(|argument| argument == TRACER) {
        tracer::main();
    }
    // This path still works when a new build has replaced the file.
    OWN_PROGRAM.get_or_init(|| PathBuf::from("/proc/self/exe"));
}

fn send(to: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut bytes = vec![0; 4];
    postcard::to_extend(message, &mut bytes)
        .map_err(|error| io::Error::other(error.to_string()))?;
    let length = bytes.len() as u32 - 4;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    to.write_all(&bytes)
}

fn receive<T: DeserializeOwned>(from: &mut impl Read) -> io::Result<T> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_le_bytes(length) as usize];
    from.read_exact(&mut bytes)?;
    postcard::from_bytes(&bytes).map_err(|error| io::Error::other(error.to_string()))
}
