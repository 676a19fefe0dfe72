//! Chooses the broker for a request that any broker can serve.
//!
//! The choice decides how long a client needs to find a new leader, because the broker that it
//! asks may be the one that has failed.

use faultline_config::Lookups;
use faultline_protocol::rpc::{LinkState, PeerId, RpcClient};
use faultline_world::{Endpoint, Time};

pub(super) enum NodeChoice {
    Ready(PeerId),
    /// A connection is being opened, and the caller waits for it.
    Connecting,
    Connect(PeerId),
    Blocked {
        until: Time,
    },
}

impl NodeChoice {
    /// Returns the peer if it is ready, and starts to connect if that is needed. The error is the
    /// time to try again, or `None` if an event will report the outcome of a connection attempt.
    pub fn or_connect<T>(
        self,
        now: Time,
        rpc: &mut RpcClient<T>,
        net: &mut Endpoint,
    ) -> Result<PeerId, Option<Time>> {
        match self {
            NodeChoice::Ready(peer) => Ok(peer),
            NodeChoice::Connecting => Err(None),
            NodeChoice::Connect(peer) => {
                rpc.connect(now, peer, net);
                Err(None)
            }
            NodeChoice::Blocked { until } => Err(Some(until)),
        }
    }
}

/// Prefers the ready connection with the fewest requests in flight, then one that is being opened,
/// then a new one (`NetworkClient.leastLoadedNode`). The search begins at `start`.
pub(super) fn choose_node<T>(
    now: Time,
    nodes: &[PeerId],
    start: usize,
    rpc: &RpcClient<T>,
) -> NodeChoice {
    let mut ready: Option<PeerId> = None;
    let mut is_connecting = false;
    let mut connectable: Option<(Time, PeerId)> = None;
    let mut blocked_until: Option<Time> = None;

    for i in 0..nodes.len() {
        let node = nodes[(start + i) % nodes.len()];
        match rpc.link_state(node) {
            LinkState::Ready => {
                if ready.is_none_or(|best| rpc.in_flight(node) < rpc.in_flight(best)) {
                    ready = Some(node);
                }
            }
            LinkState::Connecting => is_connecting = true,
            LinkState::Down { retry_at } if retry_at <= now => {
                if connectable.is_none_or(|(best, _)| retry_at < best) {
                    connectable = Some((retry_at, node));
                }
            }
            LinkState::Down { retry_at } => {
                blocked_until = Some(blocked_until.map_or(retry_at, |until| until.min(retry_at)));
            }
        }
    }

    match (ready, connectable) {
        (Some(peer), _) => NodeChoice::Ready(peer),
        (None, _) if is_connecting => NodeChoice::Connecting,
        (None, Some((_, peer))) => NodeChoice::Connect(peer),
        (None, None) => NodeChoice::Blocked { until: blocked_until.unwrap_or(now) },
    }
}

/// The choice of a library other than Java's. It stays with a broker until that one has responded
/// or failed.
pub(super) struct Lookup {
    rule: Lookups,
    asked: Option<PeerId>,
    /// The connection to that broker has begun, so its end is a failure.
    has_connected: bool,
    /// The next choice avoids this broker.
    failed: Option<PeerId>,
}

impl Lookup {
    pub fn new(rule: Lookups) -> Lookup {
        Lookup { rule, asked: None, has_connected: false, failed: None }
    }

    /// Returns `None` if [`choose_node`] decides. `draw` is a random number.
    pub fn choose<T>(
        &mut self,
        now: Time,
        nodes: &[PeerId],
        draw: usize,
        rpc: &RpcClient<T>,
    ) -> Option<NodeChoice> {
        if self.rule == Lookups::LeastLoaded {
            return None;
        }

        self.note_disconnects(rpc);
        if self.asked.is_none() {
            let best = self.best(now, nodes, rpc);
            self.asked = best.get(draw.checked_rem(best.len())?).copied();
        }

        let peer = self.asked?;
        let choice = match rpc.link_state(peer) {
            LinkState::Ready => NodeChoice::Ready(peer),
            LinkState::Connecting => NodeChoice::Connecting,
            LinkState::Down { retry_at } if retry_at > now => {
                NodeChoice::Blocked { until: retry_at }
            }
            LinkState::Down { .. } => NodeChoice::Connect(peer),
        };
        self.has_connected = !matches!(choice, NodeChoice::Blocked { .. });
        Some(choice)
    }

    /// Gives the broker up if the connection to it has failed. A request for that broker's own
    /// partitions may open another one at once.
    pub fn note_disconnects<T>(&mut self, rpc: &RpcClient<T>) {
        let is_down = |peer| matches!(rpc.link_state(peer), LinkState::Down { .. });
        if self.has_connected && self.asked.is_some_and(is_down) {
            self.end(false);
        }
    }

    pub fn end(&mut self, has_response: bool) {
        let asked = self.asked.take();
        self.has_connected = false;
        self.failed = if has_response { None } else { asked };
    }

    /// The brokers that the library likes best, and equally.
    fn best<T>(&self, now: Time, nodes: &[PeerId], rpc: &RpcClient<T>) -> Vec<PeerId> {
        let backs_off =
            |peer| matches!(rpc.link_state(peer), LinkState::Down { retry_at } if retry_at > now);
        // These two rules do not remember that a connection has just failed.
        let avoids_backoff = !matches!(self.rule, Lookups::Idlest | Lookups::Any);
        let mut best = nodes.to_vec();
        best.retain(|peer| Some(*peer) != self.failed && !(avoids_backoff && backs_off(*peer)));

        let rank = |peer: &PeerId| match (self.rule, rpc.link_state(*peer), rpc.in_flight(*peer)) {
            // `KafkaClient.least_loaded_node` in kafka-python
            (Lookups::IdleFirst, LinkState::Ready, 0) => 0,
            (Lookups::IdleFirst, _, requests) => requests + 1,
            // `rd_kafka_broker_any_usable`, and `BrokerPool.findConnectedBroker` in kafkajs
            (Lookups::Connected, LinkState::Ready, _) => 0,
            (Lookups::Connected, LinkState::Down { .. }, _) => 1,
            (Lookups::Connected, LinkState::Connecting, _) => 2,
            // `client.LeastLoadedBroker` in sarama
            (Lookups::Idlest, _, requests) => requests,
            (Lookups::Any | Lookups::LeastLoaded, ..) => 0,
        };
        let least = best.iter().map(rank).min();
        best.retain(|peer| Some(rank(peer)) == least);
        best
    }
}
