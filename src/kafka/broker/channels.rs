//! The connections that the broker opens itself. Each of the ten RPC channels belongs to one
//! part.

use std::time::Duration;

use faultline_protocol::rpc::{Completion, RpcClient, RpcConfig, idle_limit};
use faultline_world::{Endpoint, Event, Time};
use kafka_protocol::protocol::StrBytes;

use crate::controller::lifecycle::Progress;
use crate::{Broker, BrokerOptions};

/// The reason to poll the channels.
pub(crate) enum Wakeup<'a> {
    /// An event on a connection, which belongs to at most one channel.
    Event(&'a mut Event),
    /// A channel has taken the event.
    Handled,
    Timer,
}

impl Wakeup<'_> {
    /// Polls a channel and adds its completed requests to `out`. Returns false if the event is not
    /// for this channel.
    pub fn poll_into<T>(
        &mut self,
        now: Time,
        rpc: &mut RpcClient<T>,
        net: &mut Endpoint,
        out: &mut Vec<Completion<T>>,
    ) -> bool {
        match self {
            Wakeup::Event(event) => {
                let is_for_channel = rpc.on_event(now, event, net, out);
                if !is_for_channel {
                    return false;
                }
                *self = Wakeup::Handled;
            }
            Wakeup::Handled => return false,
            Wakeup::Timer => rpc.on_timer(now, net, out),
        }
        true
    }

    /// Polls a channel and returns its completed requests.
    pub fn poll<T>(
        &mut self,
        now: Time,
        rpc: &mut RpcClient<T>,
        net: &mut Endpoint,
    ) -> Vec<Completion<T>> {
        let mut completions = Vec::new();
        self.poll_into(now, rpc, net, &mut completions);
        completions
    }

    pub fn is_timer(&self) -> bool {
        matches!(self, Wakeup::Timer)
    }
}

impl Broker {
    /// Polls every channel, always in the same order.
    pub(crate) fn poll_channels(&mut self, mut wakeup: Wakeup<'_>, net: &mut Endpoint) {
        self.replicas.poll_fetchers(&mut self.cx, &mut wakeup, net);
        if !matches!(wakeup, Wakeup::Handled) {
            self.poll_other_channels(&mut wakeup, net);
        }
    }

    /// Only the fetchers carry records, so the other channels stay out of the hot path.
    #[cold]
    fn poll_other_channels(&mut self, wakeup: &mut Wakeup<'_>, net: &mut Endpoint) {
        self.poll_metadata(wakeup, net);
        self.poll_lifecycle(wakeup, net);
        self.replicas.poll_alter_partition(&self.cx, wakeup, net);
        self.replicas.poll_assignments(&self.cx, wakeup, net);
        self.controller.forwarding.poll(&mut self.cx, wakeup, net);
        let (groups, transactions, mut host) = self.coordinators(net);
        transactions.poll_markers(&mut host, wakeup);
        transactions.poll_verifications(&mut host, groups, wakeup);
        if self.shares.is_in_use() {
            self.with_shares(net, |shares, host, groups| shares.poll(host, groups, wakeup));
        }
    }

    fn poll_metadata(&mut self, wakeup: &mut Wakeup<'_>, net: &mut Endpoint) {
        let has_fetched = self.controller.metadata.poll(&mut self.cx, wakeup, net);
        if has_fetched {
            if let Some(active) = self.controller.metadata.take_new_controller() {
                let (_, address) = &self.cx.options.controllers[active];
                self.controller.lifecycle.channel.follow(address);
                self.replicas.follow_controller(address);
                self.controller.forwarding.channel.follow(address);
            }
            self.maybe_publish_metadata(net);
        }

        if has_fetched || wakeup.is_timer() {
            self.controller.metadata.fetch(&self.cx, net);
        }
    }

    fn poll_lifecycle(&mut self, wakeup: &mut Wakeup<'_>, net: &mut Endpoint) {
        let Some(progress) =
            self.controller.lifecycle.poll(&mut self.cx, &mut self.replicas, wakeup, net)
        else {
            return;
        };

        let is_rejected =
            progress == Progress::Responded && self.controller.lifecycle.awaits_old_session();
        if progress == Progress::Registered || is_rejected {
            self.maybe_publish_metadata(net);
        }
        if progress != Progress::None && self.controller.metadata.is_published() {
            self.controller.lifecycle.set_ready_to_unfence(self.cx.now);
        }
        self.controller.lifecycle.on_timer(&self.cx, &mut self.replicas, net);
    }
}

/// The settings of a channel. It does not discover API versions, because all nodes run the same
/// build.
pub(crate) fn rpc_config(
    options: &BrokerOptions,
    channel: &str,
    reconnect_backoff: Duration,
) -> RpcConfig {
    RpcConfig {
        client_id: StrBytes::from_string(format!("broker-{}-{channel}", options.id)),
        reconnect_backoff,
        reconnect_backoff_max: reconnect_backoff,
        connection_setup_timeout: options.config.socket_connection_setup_timeout,
        connection_setup_timeout_max: options.config.socket_connection_setup_timeout_max,
        max_idle: idle_limit(options.config.connections_max_idle_ms),
        versions_timeout: None,
        survives_timeouts: false,
    }
}
