//! Brokers for tests: on free ports, with a directory of their own that nobody sees again.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc;
use std::thread::JoinHandle;

use clap::Parser;
use futures_util::future::{Either, select};
use tokio::sync::oneshot;

use super::super::{Exit, print};
use super::schedule::Schedule;
use super::{Cluster, ServeArgs, run, runtime, stop_signal};

/// Brokers that run in this process, for a test in Rust. Dropping it ends them and deletes their records.
///
/// ```no_run
/// let kafka = faultline_cli::Server::start(&[]);
/// println!("bootstrap.servers={}", kafka.addresses());
/// ```
pub struct Server {
    addresses: String,
    data_dir: PathBuf,
    /// Until it is dropped.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<anyhow::Result<Exit>>>,
}

#[derive(Parser)]
#[command(no_binary_name = true)]
struct Options {
    #[command(flatten)]
    serve: ServeArgs,
}

impl Server {
    /// Starts one broker, unless the options of `faultline serve` say otherwise: `&["--brokers", "3"]`.
    ///
    /// # Panics
    /// If an option is wrong, or the brokers do not start.
    pub fn start(options: &[&str]) -> Server {
        let options = Options::try_parse_from(["--temporary"].iter().chain(options));
        let args = in_new_directory(&options.unwrap_or_else(|error| panic!("{error}")).serve);
        let schedule = Schedule::load(&args).unwrap_or_else(|error| panic!("{error:#}"));
        let schedule = schedule.unwrap_or_else(|error| panic!("\n{}", error.render(false, 100)));
        let data_dir = args.data_dir.clone();
        let (told, addresses) = mpsc::channel();
        let (stop, stopped) = oneshot::channel();
        let started = move |cluster: &Cluster| told.send(cluster.addresses()).expect("the test waits for them");
        let thread = std::thread::spawn(move || {
            live(&args, schedule, started, async {
                // It is enough that the other end is gone.
                let _ = stopped.await;
                Ok(())
            })
        });
        match addresses.recv() {
            Ok(addresses) => Server { addresses, data_dir, stop: Some(stop), thread: Some(thread) },
            Err(_) => panic!("the brokers do not start: {:?}", thread.join().map(Result::err)),
        }
    }

    /// What clients call `bootstrap.servers`: `127.0.0.1:40513`, with commas between several.
    pub fn addresses(&self) -> &str {
        &self.addresses
    }

    /// For `faultline broker crash 2 --data-dir DIR`.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.stop.take());
        // A broker that had failed has said so on stderr.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// `faultline serve --temporary`
pub fn serve_temporarily(args: &ServeArgs, schedule: Schedule) -> anyhow::Result<Exit> {
    let (closed, input) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        // An error is an end too.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(closed);
    });
    let started = |cluster: &Cluster| {
        // Nobody reads it: then standard input closes soon.
        let _ = print(&format!("{}\n", cluster.addresses()));
    };
    live(&in_new_directory(args), schedule, started, async {
        match select(pin!(stop_signal()), input).await {
            Either::Left((signal, _)) => signal,
            Either::Right(_) => Ok(()),
        }
    })
}

/// Serves until `stop`, ends at once, and deletes the directory.
fn live(
    args: &ServeArgs,
    schedule: Schedule,
    started: impl FnOnce(&Cluster),
    stop: impl Future<Output = std::io::Result<()>>,
) -> anyhow::Result<Exit> {
    let outcome = runtime()?.block_on(async {
        match run(args, schedule, started, stop).await? {
            Some(cluster) => {
                cluster.kill().await;
                Ok(Exit::AsExpected)
            }
            None => Ok(Exit::Broken),
        }
    });
    // It may not have been made.
    let _ = std::fs::remove_dir_all(&args.data_dir);
    outcome
}

fn in_new_directory(args: &ServeArgs) -> ServeArgs {
    static SERVERS: AtomicU32 = AtomicU32::new(0);
    let (process, number) = (std::process::id(), SERVERS.fetch_add(1, Ordering::Relaxed));
    ServeArgs { data_dir: std::env::temp_dir().join(format!("faultline-{process}-{number}")), ..args.clone() }
}
