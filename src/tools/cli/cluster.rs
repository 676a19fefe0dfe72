//! A blocking client for a running cluster. It sends one request after another.

use std::time::Duration;

use anyhow::{Context as _, anyhow};
use faultline_cli::tools::topics::Connection;
use faultline_cli::{Exit, HumanOrJson, complain, print};
use faultline_client::{Admin, AdminOutcome, ClientError};
use faultline_protocol::rpc::{Completion, Reply, RpcClient, RpcConfig, RpcError};
use faultline_protocol::{ErrorCode, ErrorName};
use faultline_world::real::{RealEndpoint, RealWorld};
use faultline_world::{Endpoint, Event, HostPort, Process, Time, World};
use futures_util::future::select_all;
use itertools::Itertools as _;
use kafka_protocol::messages::{MetadataResponse, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use serde_json::Value;

/// The time between attempts to connect (`reconnect.backoff.ms`).
const RECONNECT_BACKOFF: Duration = Duration::from_millis(100);

/// The reason why a request has no result.
pub(super) enum RequestError {
    Rejected(String),
    /// No broker has responded, or none is ready to.
    NotReady(String),
    Other(anyhow::Error),
}

impl From<anyhow::Error> for RequestError {
    fn from(error: anyhow::Error) -> RequestError {
        RequestError::Other(error)
    }
}

/// Turns a result into an exit code. A rejection or a timeout is printed on stderr.
pub(super) fn exit(result: Result<(), RequestError>) -> anyhow::Result<Exit> {
    match result {
        Ok(()) => Ok(Exit::AsExpected),
        Err(RequestError::Rejected(message)) => {
            complain(&message);
            Ok(Exit::Unexpected)
        }
        Err(RequestError::NotReady(message)) => {
            complain(&message);
            Ok(Exit::Broken)
        }
        Err(RequestError::Other(error)) => Err(error),
    }
}

pub(super) fn rejected(what: &str, error: ErrorCode) -> RequestError {
    RequestError::Rejected(format!("{what}: {}", ErrorName(error)))
}

pub(super) fn unexpected(outcome: &AdminOutcome) -> RequestError {
    RequestError::Other(anyhow!("a response to another request: {outcome:?}"))
}

pub(super) fn name_of(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

pub(super) struct Cluster {
    runtime: tokio::runtime::Runtime,
    world: World,
    /// The brokers that the user named. The first one accepts connections.
    bootstrap: Vec<HostPort>,
    timeout: Duration,
    deadline: Time,
    format: HumanOrJson,
}

impl Cluster {
    /// Connects to the cluster, and waits a few seconds for a broker to listen.
    pub fn connect(to: &Connection) -> Result<Cluster, RequestError> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("the runtime does not start")?;

        let mut bootstrap = to.bootstrap_server.clone();
        let Some(first) = runtime.block_on(listening(&bootstrap)) else {
            return Err(RequestError::NotReady(format!(
                "nothing listens on {}: is a broker running there?",
                list(&bootstrap)
            )));
        };
        bootstrap.swap(0, first);

        // A world needs a directory for its disk, although nothing is written there.
        let world =
            World::Real(RealWorld::new(std::env::temp_dir()).context("the temporary directory")?);
        let timeout = Duration::from_secs(to.timeout);
        let deadline = world.now() + timeout;
        Ok(Cluster { runtime, world, bootstrap, timeout, deadline, format: to.format })
    }

    /// Prints a result as text or as JSON.
    pub fn print(&self, human: impl FnOnce() -> String, json: &Value) -> Result<(), RequestError> {
        let text = match self.format {
            HumanOrJson::Human => human(),
            HumanOrJson::Json => format!("{json}\n"),
        };
        print(&text).context("stdout").map_err(RequestError::Other)
    }

    fn timed_out(&self) -> RequestError {
        let brokers = list(&self.bootstrap);
        let timeout = self.timeout.as_secs();
        RequestError::NotReady(format!(
            "no response from {brokers} within {timeout} s: is a broker running there?"
        ))
    }

    /// Makes one call of the admin client.
    pub fn call(
        &self,
        call: impl FnOnce(&mut Admin, Time, &mut Endpoint),
    ) -> Result<AdminOutcome, RequestError> {
        let admin = Admin::new(&self.world, "faultline", self.bootstrap.clone());
        let world = self.world.clone();
        let deadline = self.deadline;
        let process = OneCall { admin, call: Some(call), world, deadline, outcome: None };
        let outcome = self.run(process).outcome.context("the process ended without an outcome")?;
        outcome.map_err(|error| match error {
            ClientError::Timeout => self.timed_out(),
            error => RequestError::Rejected(format!("the cluster rejected the request: {error}")),
        })
    }

    fn run<P: Process>(&self, mut process: P) -> P {
        self.runtime.block_on(async {
            faultline_world::run(&mut process, &mut Endpoint::Real(RealEndpoint::new())).await;
        });
        process
    }

    /// Returns the metadata of all brokers, and of one topic or of all topics.
    pub fn metadata(&self, topic: Option<TopicName>) -> Result<MetadataResponse, RequestError> {
        let outcome = self.call(move |admin, now, net| {
            admin.describe(now, topic.as_ref().map(std::slice::from_ref), net);
        })?;
        match outcome {
            AdminOutcome::Described(metadata) => Ok(metadata),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends a request to the first broker that the user named.
    pub fn ask<R: Request>(&self, request: &R, version: i16) -> Result<R::Response, RequestError> {
        let config = RpcConfig {
            client_id: StrBytes::from_static_str("faultline"),
            reconnect_backoff: RECONNECT_BACKOFF,
            reconnect_backoff_max: RECONNECT_BACKOFF,
            connection_setup_timeout: self.timeout,
            connection_setup_timeout_max: self.timeout,
            max_idle: None,
            versions_timeout: Some(self.timeout),
            survives_timeouts: false,
        };
        let rpc = RpcClient::new(config, self.world.rng("cluster"));
        let world = self.world.clone();
        let deadline = self.deadline;
        let broker = &self.bootstrap[0];
        let process = OneRequest { rpc, world, broker, request, version, deadline, result: None };

        match self.run(process).result.context("the process ended without an outcome")? {
            Ok(reply) => Ok(reply.decode::<R>().context("a response that is not understood")?),
            Err(RpcError::UnsupportedVersion) => {
                Err(rejected("the cluster is too old", ErrorCode::UnsupportedVersion))
            }
            Err(RpcError::Disconnected { .. } | RpcError::TimedOut { .. }) => {
                let HostPort { host, port } = broker;
                Err(RequestError::NotReady(format!("no response from {host}:{port}")))
            }
        }
    }
}

/// Formats brokers as `localhost:9092,localhost:9093`.
fn list(brokers: &[HostPort]) -> String {
    brokers.iter().map(HostPort::to_string).join(",")
}

/// Returns the index of the first broker that accepts a connection. It waits, because a server may
/// still be starting.
async fn listening(brokers: &[HostPort]) -> Option<usize> {
    const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
    let connect = |HostPort { host, port }: &HostPort| {
        let host = host.clone();
        let port = *port;
        Box::pin(async move {
            while tokio::net::TcpStream::connect((&*host, port)).await.is_err() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        })
    };
    let first =
        tokio::time::timeout(CONNECT_TIMEOUT, select_all(brokers.iter().map(connect))).await;
    first.ok().map(|((), position, _)| position)
}

/// A process that makes one call of the admin client and ends.
struct OneCall<F> {
    admin: Admin,
    call: Option<F>,
    world: World,
    deadline: Time,
    outcome: Option<Result<AdminOutcome, ClientError>>,
}

impl<F: FnOnce(&mut Admin, Time, &mut Endpoint)> OneCall<F> {
    fn check_outcome(&mut self) {
        if let Some(result) = self.admin.take_results().next() {
            self.outcome = Some(result.outcome);
        } else if self.world.now() >= self.deadline {
            self.outcome = Some(Err(ClientError::Timeout));
        }
    }
}

impl<F: FnOnce(&mut Admin, Time, &mut Endpoint)> Process for OneCall<F> {
    fn start(&mut self, net: &mut Endpoint) {
        let call = self.call.take().expect("a process starts once");
        call(&mut self.admin, self.world.now(), net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.admin.on_event(&mut event, net);
        self.check_outcome();
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.admin.on_timer(net);
        self.check_outcome();
    }

    fn deadline(&self) -> Option<Time> {
        self.admin.deadline().into_iter().chain([self.deadline]).min()
    }

    fn is_finished(&self) -> bool {
        self.outcome.is_some()
    }
}

/// A process that sends one request to one broker and ends.
struct OneRequest<'a, R> {
    rpc: RpcClient<()>,
    world: World,
    broker: &'a HostPort,
    request: &'a R,
    version: i16,
    deadline: Time,
    result: Option<Result<Reply, RpcError>>,
}

impl<R> OneRequest<'_, R> {
    fn take(&mut self, completions: Vec<Completion<()>>) {
        self.result = self
            .result
            .take()
            .or(completions.into_iter().next().map(|completion| completion.result));
    }
}

impl<R: Request> Process for OneRequest<'_, R> {
    fn start(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        let peer = self.rpc.peer(self.broker);
        let timeout = self.deadline.since(now);
        self.rpc.send(now, peer, self.version, self.request, timeout, (), net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        let mut completions = Vec::new();
        self.rpc.on_event(self.world.now(), &mut event, net, &mut completions);
        self.take(completions);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        let mut completions = Vec::new();
        self.rpc.on_timer(self.world.now(), net, &mut completions);
        self.take(completions);
    }

    fn deadline(&self) -> Option<Time> {
        self.rpc.deadline()
    }

    fn is_finished(&self) -> bool {
        self.result.is_some()
    }
}
