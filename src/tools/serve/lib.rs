//! Runs the brokers and controllers of the simulation on real sockets and a real directory.
//!
//! This crate must not know the command line. Begin reading at `server.rs`.
//!
//! [`Server`] is for tests in Rust, and [`serve`] is for `faultline serve`. A supervisor starts
//! each node in a thread of its own, and executes the commands of operators, of the live page and
//! of the fault schedule. It reports its progress on stderr. This crate parses no arguments and
//! handles no signals, because users link it into their own programs.
//!
//! For example, an operator crashes broker 2. `control` receives the command, and the supervisor
//! has `cluster` kill that node. The nodes report to `verdict`. When the server
//! stops, that ledger gives the summary in [`Ending::Stopped`], with any acknowledged records that
//! were lost.

mod cluster;
pub mod control;
mod faults;
mod layout;
mod limits;
mod network;
mod node;
mod options;
mod page;
mod readiness;
mod security;
mod server;
mod verdict;

use std::io::{self, Write as _};
use std::pin::pin;

use anyhow::{Context as _, anyhow};
use faultline_runner::pool::lock;
use futures_util::future::{Either, select};
use tokio::runtime::Runtime;

use self::cluster::Cluster;
use self::control::{Control, NodeName, NotYet, Request};
use self::faults::Faults;
use self::network::Network;
pub use self::options::{Options, Settings};
use self::page::Page;
pub use self::server::Server;

/// The way in which a server has ended after it had started.
pub enum Ending {
    /// It stopped as requested. The summary says what its brokers saw, and is empty for a temporary
    /// server. `unfired` describes each fault that has had no effect.
    Stopped { summary: String, unfired: Vec<String> },
    /// A node failed, or the shutdown was interrupted.
    Aborted { reason: String },
}

/// Runs a server until `stop` resolves, and calls `started` with its `bootstrap.servers` as soon as
/// it is ready.
///
/// `stop` is called a second time during the controlled shutdown, and interrupts the shutdown if it
/// resolves again.
///
/// # Errors
/// An option is invalid, an address is in use, or the directory cannot be used. Mistakes in the
/// file of faults are a [`ScenarioError`](faultline_scenario::ScenarioError).
pub fn serve(
    settings: &Settings,
    started: impl FnOnce(&str),
    stop: impl AsyncFnMut() -> io::Result<()>,
) -> anyhow::Result<Ending> {
    settings.options.validate()?;
    let faults = Faults::load(settings)?;
    runtime()?.block_on(run(settings, faults, started, stop))
}

async fn run(
    settings: &Settings,
    mut faults: Faults,
    started: impl FnOnce(&str),
    mut stop: impl AsyncFnMut() -> io::Result<()>,
) -> anyhow::Result<Ending> {
    let cluster = Cluster::start(settings, Network::new(&faults.schedule.clients)).await;
    let mut cluster = cluster.map_err(|error| {
        if !is_locked(&error) {
            return error;
        }
        anyhow!(
            "a server is already running in {}; stop it, or choose another directory with \
             --data-dir",
            settings.data_dir.display()
        )
    })?;
    let mut control = Control::listen(&settings.data_dir);
    let page = Page::new(&cluster, control.sender.clone());
    let address = settings.page.map(|port| page.clone().serve(port)).transpose()?;

    let serve = async {
        cluster.admit_clients().await;
        if let Some(address) = address {
            eprintln!("note: watch and break the cluster at {address}");
        }
        started(&cluster.addresses());
        supervise(&mut cluster, &mut control, &page, &mut faults).await
    };
    match select(pin!(stop()), pin!(serve)).await {
        Either::Left((stopped, _)) => stopped.context("the signal to stop cannot be awaited")?,
        Either::Right((name, _)) => {
            return Ok(Ending::Aborted {
                reason: format!("{name} cannot continue, so the server stops"),
            });
        }
    }

    // Commands that arrive from now on fail, instead of waiting for a supervisor.
    drop(control);
    let unfired = faults.unfired(&cluster);
    if settings.temporary.is_some() {
        cluster.kill().await;
        return Ok(Ending::Stopped { summary: String::new(), unfired });
    }

    eprintln!("stopping");
    let shut_down = async {
        cluster.heal();
        let summary = cluster.verdict().await;
        cluster.stop().await;
        summary
    };
    Ok(match select(pin!(shut_down), pin!(stop())).await {
        Either::Left((summary, _)) => Ending::Stopped { summary, unfired },
        Either::Right(_) => Ending::Aborted {
            reason: "stopped at once; the logs are recovered at the next start".to_owned(),
        },
    })
}

/// Executes commands and scheduled faults until a node ends unexpectedly. Returns the name of that
/// node.
async fn supervise(
    cluster: &mut Cluster,
    control: &mut Control,
    page: &Page,
    faults: &mut Faults,
) -> NodeName {
    enum Event {
        NodeEnded(usize),
        Request(Request),
        Tick,
    }

    faults.origin = faultline_world::real::now();
    loop {
        page.show(cluster.nodes());
        let event = match select(
            pin!(cluster.next_end()),
            select(pin!(control.next()), pin!(faults.tick())),
        )
        .await
        {
            Either::Left((index, _)) => Event::NodeEnded(index),
            Either::Right((Either::Left((request, _)), _)) => Event::Request(request),
            Either::Right((Either::Right(_), _)) => Event::Tick,
        };

        match event {
            Event::NodeEnded(index) => {
                if let Some(name) = cluster.on_node_ended(index).await {
                    return name;
                }
            }
            Event::Request(request) => execute(request, cluster, faults).await,
            Event::Tick => {}
        }

        // This also follows requests, because frequent ones would keep the tick from coming.
        advance(cluster, faults).await;
    }
}

async fn advance(cluster: &mut Cluster, faults: &mut Faults) {
    for command in faults.advance(cluster) {
        cluster.execute(command).await;
    }
}

async fn execute(request: Request, cluster: &mut Cluster, faults: &mut Faults) {
    let (reply, outcome) = match request {
        Request::Node(command) => return cluster.execute(command).await,
        Request::Leader(partition, reply) => {
            let leader = cluster.leader(&partition).map(|id| id.to_string());
            (
                reply,
                leader.ok_or_else(|| {
                    NotYet(format!("{partition} does not exist, or has no leader")).into()
                }),
            )
        }
        Request::Wait(condition, reply) => match faults.holds(&condition, cluster) {
            Ok(false) => (reply, Err(NotYet(format!("`{condition}` does not hold")).into())),
            outcome => (reply, outcome.map(|_| "it holds".to_owned())),
        },
        Request::Fault(keys, reply) => {
            let outcome = faults.add(&keys);
            // A fault that is due has begun when the test continues.
            advance(cluster, faults).await;
            (reply, outcome.map(|()| "added".to_owned()))
        }
    };
    cluster::respond(reply, outcome);
}

/// Whether another process has locked the directory.
fn is_locked(error: &anyhow::Error) -> bool {
    let io_errors = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    io_errors.map(io::Error::kind).any(|kind| kind == io::ErrorKind::ResourceBusy)
}

fn runtime() -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("the runtime does not start")
}

/// Prints an error that does not end the server. A closed stderr is ignored.
fn complain(message: &str) {
    let _ = writeln!(io::stderr(), "error: {message}");
}
