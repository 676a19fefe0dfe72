//! The broker's clients of the controller. Each has its own connection, so a slow request does not
//! delay the others.
//!
//! The replica manager owns the clients for ISR changes and directory assignments, as it does in
//! Kafka.

pub(crate) mod alter_partition;
pub(crate) mod assignments;
pub(crate) mod forwarding;
pub(crate) mod lifecycle;
pub(crate) mod metadata;
mod producer_ids;

use std::time::Duration;

use faultline_protocol::rpc::{PeerId, RpcClient};
use faultline_world::{HostPort, Time};

use self::forwarding::ForwardingManager;
use self::lifecycle::BrokerLifecycleManager;
use self::metadata::MetadataLoader;
use crate::channels::rpc_config;
use crate::context::Context;
use crate::deadline::HasDeadline;

/// The delay before a channel reconnects to a controller.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);

/// The clients that work for the broker as a whole.
pub(crate) struct ControllerChannels {
    pub lifecycle: BrokerLifecycleManager,
    pub metadata: MetadataLoader,
    pub forwarding: ForwardingManager,
}

impl HasDeadline for ControllerChannels {
    fn next_deadline(&self) -> Option<Time> {
        Time::earliest([
            self.lifecycle.deadline(),
            self.metadata.deadline(),
            self.forwarding.deadline(),
        ])
    }
}

/// A connection to the active controller (`NodeToControllerChannelManager`).
///
/// It stays with one controller until a request fails there (`NodeToControllerRequestThread`). So
/// the first request after a failover can wait for a timeout, although the successor is known.
pub(crate) struct ControllerChannel<T> {
    rpc: RpcClient<T>,
    /// The controller that last served the metadata log.
    active: PeerId,
    /// The controller that gets the requests. It is `None` at the start, and after a failure.
    chosen: Option<PeerId>,
}

impl<T> ControllerChannel<T> {
    /// `name` becomes part of the client id, and names the channel's random stream.
    fn new(cx: &Context, name: &str) -> ControllerChannel<T> {
        let mut rpc =
            RpcClient::new(rpc_config(&cx.options, name, RECONNECT_BACKOFF), cx.world.rng(name));
        let (_, first_address) = &cx.options.controllers[0];
        ControllerChannel { active: rpc.peer(first_address), chosen: None, rpc }
    }

    pub fn follow(&mut self, address: &HostPort) {
        self.active = self.rpc.peer(address);
        self.choose_controller();
    }

    /// Returns the controller for the next request, and stays with it.
    fn choose_controller(&mut self) -> PeerId {
        *self.chosen.get_or_insert(self.active)
    }

    /// A request has failed, so the next one goes to the controller that is active by then.
    fn forget_controller(&mut self) {
        self.chosen = None;
    }
}
