//! The JVM in which Kafka's own clients run for all workloads (`Clients.java`).

use std::cell::{Cell, RefCell};
use std::io::{self, Write as _};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::rc::Rc;
use std::{fs, os};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

use super::java::Bridge;
use super::kafka::Kafka;
use super::network::Network;
use super::servers::{failure_line, spawn, write_hosts};

/// The line that the JVM prints when it has loaded the classes of its clients.
const READY: &str = "the clients are ready";

/// Dropping it ends the process.
pub struct Jvm {
    pub bridge: Rc<Bridge>,
    process: Child,
    progress: Rc<Progress>,
}

#[derive(Default)]
struct Progress {
    is_ready: Cell<bool>,
    failure: RefCell<Option<String>>,
}

impl Jvm {
    /// Starts the JVM, with its log in `directory`. It must be called on a `LocalSet`.
    pub async fn start(
        kafka: &Kafka,
        directory: &Path,
        brokers: u32,
        network: &Rc<Network>,
    ) -> io::Result<Jvm> {
        let (calls, mut queued) = mpsc::unbounded_channel();
        // The calls of the last clients come after the end of the run.
        let bridge = Bridge::new(move |call| _ = calls.send(format!("{call}\n")));
        let hosts = directory.join("clients.hosts");
        write_hosts(&hosts, &network.admit(&bridge).await?)?;
        let bootstrap =
            Vec::from_iter((1..=brokers).map(|id| format!("broker-{id}:{}", network.port())));
        let (ours, theirs) = os::unix::net::UnixStream::pair()?;
        let log = directory.join("clients.log");
        let file = fs::File::options().create(true).append(true).open(&log)?;
        let mut command = kafka.java(Some(&classes(kafka)?));
        command
            .arg(format!("-Djdk.net.hosts.file={}", hosts.display()))
            .args(["Clients", &bootstrap.join(",")]);
        command
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .stderr(file.try_clone()?);
        let process = spawn(&mut command)?;
        ours.set_nonblocking(true)?;
        let (output, mut input) = UnixStream::from_std(ours)?.into_split();
        spawn_local(async move {
            while let Some(call) = queued.recv().await
                && input.write_all(call.as_bytes()).await.is_ok()
            {}
        });
        let progress = Rc::<Progress>::default();
        spawn_local(listen(output, bridge.clone(), progress.clone(), (file, log)));
        Ok(Jvm { bridge, process, progress })
    }

    pub fn is_ready(&self) -> bool {
        self.progress.is_ready.get()
    }

    pub fn failure(&self) -> Option<String> {
        self.progress.failure.borrow().clone()
    }

    pub fn kill(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Jvm {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The directory with the compiled source.
pub fn classes(kafka: &Kafka) -> io::Result<PathBuf> {
    kafka.compiled("Clients", include_str!("Clients.java"))
}

/// Passes the JVM's output to the bridge, and writes all of it except the replies to the log.
async fn listen(
    output: OwnedReadHalf,
    bridge: Rc<Bridge>,
    progress: Rc<Progress>,
    (mut file, log): (fs::File, PathBuf),
) {
    let mut lines = BufReader::new(output).lines();
    let failure = loop {
        let Ok(Some(line)) = lines.next_line().await else {
            break format!("the JVM of the clients has ended; {}", failure_line(&log));
        };
        if line == READY {
            progress.is_ready.set(true);
        } else if let Some(reply) = line.strip_prefix('!') {
            if let Err(error) = bridge.receive(reply) {
                break format!("the JVM of the clients has replied {reply}: {error}");
            }
        } else {
            bridge.overhear(&line);
            // The run does not depend on its log.
            let _ = file.write_all((line + "\n").as_bytes());
        }
    };
    progress.failure.replace(Some(failure));
}
