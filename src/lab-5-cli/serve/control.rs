//! How `faultline broker` and `faultline controller` reach a running `faultline serve`: a Unix socket in the data directory. A
//! request is one line, `crash broker-2`; so is the response: `ok` or `error`, and a sentence.

use std::fmt;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream as BlockingStream;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use super::super::{Exit, complain, print};

const SOCKET: &str = "control.sock";

/// A request is a few words.
const REQUEST_BYTES_MAX: u64 = 100;

/// How long to wait for a file when none is left for a connection.
const ACCEPT_RETRY: Duration = Duration::from_secs(1);

/// The end of the help for `faultline broker` or `faultline controller`.
pub fn node_help(role: &str) -> String {
    format!(
        "\
Examples:
  faultline serve --{role}s 3 &
  faultline {role} crash 2
  faultline {role} start 2

Exit codes:
  0  done
  1  the {role} is not in a state for it
  2  wrong usage
  3  no server uses the directory"
    )
}

// Without a doc comment: the two commands have their own.
#[derive(Args, Clone, Debug)]
pub struct NodeArgs {
    /// What to do to it.
    #[arg(value_enum)]
    verb: Verb,
    /// Its number, from 1 on. Kafka's node id is right too: 3002 is the second of several controllers.
    #[arg(value_name = "N")]
    number: i32,
    /// The --data-dir of the server.
    #[arg(long, value_name = "DIR", default_value = "faultline-data")]
    data_dir: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Verb {
    /// End it at once, as `kill -9` does. What it has written stays.
    Crash,
    /// Cut its power. It falls silent, and loses what it has not flushed.
    PowerLoss,
    /// Stop it in an orderly way: others take over first what it leads.
    Stop,
    /// Start it again after a crash, a power loss or a stop.
    Start,
    /// Freeze it, as `kill -STOP` does: connections stay open, and nothing responds.
    Pause,
    /// Cut it off from clients and all other nodes, while it continues to run.
    Isolate,
    /// Delay everything that it sends or receives by 500 ms.
    Slow,
    /// End a pause, and all faults of its network.
    Resume,
    /// End only a pause, as a schedule does.
    #[value(skip)]
    Thaw,
}

/// A node of the server, by its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeName {
    Broker(i32),
    Controller(i32),
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeName::Broker(number) => write!(f, "broker-{number}"),
            NodeName::Controller(number) => write!(f, "controller-{number}"),
        }
    }
}

impl FromStr for NodeName {
    type Err = ();

    fn from_str(text: &str) -> Result<NodeName, ()> {
        let (role, number) = text.split_once('-').ok_or(())?;
        let number = number.parse().map_err(|_| ())?;
        match role {
            "broker" => Ok(NodeName::Broker(number)),
            "controller" => Ok(NodeName::Controller(number)),
            _ => Err(()),
        }
    }
}

pub fn broker(args: &NodeArgs) -> anyhow::Result<Exit> {
    order(args, NodeName::Broker(args.number))
}

pub fn controller(args: &NodeArgs) -> anyhow::Result<Exit> {
    order(args, NodeName::Controller(args.number))
}

/// Asks the server that uses the directory.
fn order(args: &NodeArgs, node: NodeName) -> anyhow::Result<Exit> {
    let verb = args.verb.to_possible_value().expect("no verb is hidden");
    let request = format!("{} {node}\n", verb.get_name());
    let response = match ask(&args.data_dir.join(SOCKET), &request) {
        Ok(response) => response,
        Err(error) => {
            complain(&format!("{}: no server responds there: {error}", args.data_dir.display()));
            return Ok(Exit::Broken);
        }
    };
    match response.split_once(' ') {
        Some(("ok", done)) => {
            print(done)?;
            Ok(Exit::AsExpected)
        }
        _ => {
            complain(response.trim_start_matches("error ").trim_end());
            Ok(Exit::Unexpected)
        }
    }
}

fn ask(socket: &Path, request: &str) -> io::Result<String> {
    let mut stream = BlockingStream::connect(socket)?;
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    match BufReader::new(stream).read_line(&mut response)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(response),
    }
}

/// What somebody wants of a node.
pub struct Order {
    pub verb: Verb,
    pub node: NodeName,
    pub reply: Reply,
}

/// Takes what became of an order, in words for a person.
pub type Reply = oneshot::Sender<anyhow::Result<String>>;

/// The server's end.
pub struct Control {
    orders: mpsc::UnboundedReceiver<Order>,
    /// For the page. It also keeps `orders` open.
    pub sender: mpsc::UnboundedSender<Order>,
    /// None: the path is too long for a socket.
    acceptor: Option<AbortHandle>,
    socket: PathBuf,
}

impl Control {
    /// To be called when the directory is locked: a socket that is there was left by a server that was killed.
    pub fn listen(data_dir: &Path) -> Control {
        let socket = data_dir.join(SOCKET);
        // Mostly there is none.
        let _ = std::fs::remove_file(&socket);
        let (sender, orders) = mpsc::unbounded_channel();
        let listener = UnixListener::bind(&socket).map_err(|error| {
            tracing::warn!("`faultline broker` cannot reach this server: {}: {error}", socket.display());
        });
        let acceptor = listener.ok().map(|listener| tokio::spawn(accept(listener, sender.clone())).abort_handle());
        Control { orders, sender, acceptor, socket }
    }

    pub async fn next(&mut self) -> Order {
        self.orders.recv().await.expect("there is always a sender")
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        if let Some(acceptor) = &self.acceptor {
            acceptor.abort();
        }
        // It may be gone with its directory.
        let _ = std::fs::remove_file(&self.socket);
    }
}

async fn accept(listener: UnixListener, orders: mpsc::UnboundedSender<Order>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(converse(stream, orders.clone()))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
        }
    }
}

/// Serves one operator. `None`: the request is not understood, or nobody is left to respond.
async fn converse(mut stream: UnixStream, orders: mpsc::UnboundedSender<Order>) -> Option<()> {
    let mut line = String::new();
    tokio::io::BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).read_line(&mut line).await.ok()?;
    let (verb, node) = line.trim_end().split_once(' ')?;
    let (reply, outcome) = oneshot::channel();
    orders.send(Order { verb: Verb::from_str(verb, false).ok()?, node: node.parse().ok()?, reply }).ok()?;
    let response = match outcome.await.ok()? {
        Ok(done) => format!("ok {done}\n"),
        Err(error) => format!("error {error:#}\n"),
    };
    stream.write_all(response.as_bytes()).await.ok()
}
