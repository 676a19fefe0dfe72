//! The broker: one process that owns its partitions' replicas, serves clients and other brokers,
//! fetches from leaders, and follows the controller's metadata.
//!
//! This crate must not know scenarios, faults, or who listens to its reports. Begin reading at
//! `apis/mod.rs`.
//!
//! [`Broker`] handles one event at a time, synchronously. It holds the event loop, the dispatch of
//! requests (`apis`) and the polling of its own connections (`channels`). All other state belongs
//! to parts with private fields:
//!
//! - `replica_manager` owns the partitions, log directories, waiting requests and fetchers. It
//!   leaves every decision about a single partition to `replica`.
//! - `controller` holds the clients of the controller: heartbeats, the metadata log, forwarding,
//!   ISR changes.
//! - `groups` and `transactions` connect the two coordinators to requests and to their logs.
//! - `shares` serves share groups, and connects their coordinator.
//!
//! A part receives the `Context` that all share, and any other part that it needs, as parameters.
//!
//! # The path of one record
//!
//! A producer sends a record with acks=all to the leader of its partition:
//!
//! 1. [`Broker::on_event`] receives the frame, and `apis` decodes it.
//! 2. `ReplicaManager::produce` passes the batch to `Partition::append_as_leader`, which writes it
//!    to the log. The request then waits in the purgatory.
//! 3. The append marks the partition as *touched*. After each event, `Broker::settle` checks the
//!    requests that wait for touched partitions, so the followers' fetches now return the record.
//! 4. Each follower appends it in `Partition::on_fetch_response`, and fetches from the next offset.
//! 5. That offset tells the leader how much the follower has. Once the whole ISR has the record,
//!    `Partition::maybe_advance_high_watermark` commits it.
//! 6. This touches the partition again, and the producer receives its response.

mod apis;
mod channels;
mod context;
mod controller;
mod deadline;
mod groups;
mod key;
mod replica;
mod replica_manager;
mod shares;
#[cfg(test)]
mod tests;
mod transactions;

use std::io;
use std::time::Duration;

use faultline_config::BrokerConfig;
use faultline_protocol::BrokerId;
use faultline_protocol::observe::{BrokerEvent, ClientObserver, Observation, Observer};
use faultline_server::Received;
use faultline_server::metadata::MetadataImage;
use faultline_world::{Endpoint, Event, HostPort, Process, Time, World};

use self::apis::admin::Admin;
use self::channels::Wakeup;
use self::context::{Context, Host};
use self::controller::ControllerChannels;
use self::controller::forwarding::ForwardingManager;
use self::controller::lifecycle::BrokerLifecycleManager;
use self::controller::metadata::MetadataLoader;
use self::deadline::{CachedDeadline, HasDeadline};
use self::groups::Groups;
use self::key::Key;
use self::replica_manager::{ReplicaManager, Touched};
use self::shares::Shares;
use self::transactions::Transactions;

pub use self::apis::admin::creatable_topic;
pub use faultline_server::metadata::CLUSTER_ID;

/// Every start has a few fsyncs. Only a longer wait is reported as a recovery.
const NOTABLE_RECOVERY: Duration = Duration::from_millis(100);

/// The settings with which a broker starts.
#[derive(Clone, Debug)]
pub struct BrokerOptions {
    /// The id of the cluster that the broker belongs to, such as [`CLUSTER_ID`].
    pub cluster_id: String,
    /// `node.id`
    pub id: BrokerId,
    /// The address on which the broker listens. It also advertises this address to clients and
    /// brokers.
    pub listen: HostPort,
    /// The node ids and addresses of all controllers (`controller.quorum.voters`).
    pub controllers: Vec<(BrokerId, HostPort)>,
    /// The static settings. Dynamic settings from the metadata override them.
    pub config: BrokerConfig,
    /// The log directories (`log.dirs`), relative to the machine's disk. There must be at least
    /// one.
    pub log_dirs: Vec<String>,
    /// `broker.rack`
    pub rack: Option<String>,
}

/// Receives each metadata image after the broker has acted on it. Only `faultline serve` needs it.
pub type ImageObserver = Box<dyn Fn(&MetadataImage)>;

/// A broker process (`BrokerServer`).
pub struct Broker {
    cx: Context,
    replicas: ReplicaManager,
    controller: CachedDeadline<ControllerChannels>,
    groups: Groups,
    transactions: CachedDeadline<Transactions>,
    shares: CachedDeadline<Shares>,
    admin: Admin,
    pub image_observer: Option<ImageObserver>,
}

impl Broker {
    /// Opens the log directories and recovers every log that needs it. Nothing is sent before
    /// [`Process::start`]. Fails if the disk does.
    pub fn open(world: World, options: BrokerOptions, observer: Observer) -> io::Result<Broker> {
        let cx = Context::new(world, options, observer);
        let replicas = ReplicaManager::open(&cx)
            .inspect_err(|error| tracing::error!("cannot start, because of its logs: {error}"))?;

        let recovery = cx.world.disk().take_wait();
        let recovery_time = recovery.map_or(Duration::ZERO, |wait| wait.until.since(cx.now));
        if recovery_time >= NOTABLE_RECOVERY {
            let needs_ms = recovery_time.as_millis() as u64;
            cx.observe(Observation::Broker(BrokerEvent::Recovering { needs_ms }));
        }

        Ok(Broker {
            controller: CachedDeadline::new(ControllerChannels {
                lifecycle: BrokerLifecycleManager::new(&cx, &replicas),
                metadata: MetadataLoader::new(&cx, recovery),
                forwarding: ForwardingManager::new(&cx),
            }),
            transactions: CachedDeadline::new(Transactions::new(&cx.world, &cx.options)),
            groups: Groups::new(&cx.world, &cx.options),
            shares: CachedDeadline::new(Shares::new(&cx)),
            admin: Admin::new(&cx.world),
            image_observer: None,
            replicas,
            cx,
        })
    }

    /// Reports the activity of clients to `observer` from now on.
    pub fn observe_clients(&mut self, observer: ClientObserver) {
        self.cx.client_observer = Some(observer);
    }

    /// Borrows the coordinators, and the rest of the broker as their host.
    fn coordinators<'a>(
        &'a mut self,
        net: &'a mut Endpoint,
    ) -> (&'a mut Groups, &'a mut CachedDeadline<Transactions>, Host<'a>) {
        let Broker { cx, replicas, controller, groups, transactions, .. } = self;
        (groups, transactions, Host { cx, replicas, controller, net })
    }

    /// Calls the part for share groups, with the group coordinator and the rest of the broker.
    #[cold]
    fn with_shares(
        &mut self,
        net: &mut Endpoint,
        act: impl FnOnce(&mut Shares, &mut Host<'_>, &mut Groups),
    ) {
        let Broker { cx, replicas, controller, groups, shares, .. } = self;
        act(shares, &mut Host { cx, replicas, controller, net }, groups);
    }

    /// Handles connection, disk and shutdown events.
    #[cold]
    fn on_control_event(&mut self, event: &mut Event, net: &mut Endpoint) {
        let connections = &mut self.cx.connections;
        match event {
            Event::Accepted(conn) => connections.open(*conn, net),
            Event::Closed(conn) if connections.owns(*conn) => {
                connections.on_closed(*conn);
                self.shares.on_connection_closed();
            }
            Event::Terminate => {
                self.controller.lifecycle.begin_shutdown(&self.cx, &mut self.replicas, net)
            }
            Event::IoReady => {
                connections.release(self.cx.now, net);
                self.finish_recovery(net);
                self.groups.on_timer(&self.cx, &mut self.replicas);
                let (groups, transactions, mut host) = self.coordinators(net);
                transactions.on_timer(&mut host, groups);
                self.with_shares(net, |shares, host, _| shares.on_io_ready(host));
                self.replicas.wake_fetchers();
            }
            Event::Connected(_) | Event::Frame(..) | Event::Closed(_) => {
                self.poll_channels(Wakeup::Event(event), net)
            }
        }
    }

    /// Does all the work that the last event made possible.
    fn settle(&mut self, net: &mut Endpoint) {
        while !self.replicas.is_closed() {
            if let Some((key, touched)) = self.replicas.pop_touched() {
                self.on_partition_touched(key, touched, net);
            } else if let Some(id) = self.replicas.pop_orphan() {
                self.replicas.complete_orphan(&mut self.cx, id, net);
            } else if let Some((conn, frame)) = self.cx.connections.next_runnable() {
                self.handle_request(conn, frame, net);
            } else if self.groups.has_output() {
                let (groups, _, mut host) = self.coordinators(net);
                groups.send_responses(&mut host);
            } else if self.transactions.has_output() {
                let (_, transactions, mut host) = self.coordinators(net);
                transactions.send_output(&mut host);
            } else if self.shares.has_work() || self.groups.has_state_jobs() {
                self.with_shares(net, Shares::settle);
            } else {
                if self.replicas.has_failed_dirs() {
                    self.controller.lifecycle.take_failed_dirs(&self.cx, &mut self.replicas);
                }
                return self.replicas.send_pending(&self.cx, net);
            }
        }
    }

    /// Completes the requests that wait for a partition, and then the writes of its coordinator.
    fn on_partition_touched(&mut self, key: Key, touched: Touched, net: &mut Endpoint) {
        self.replicas.complete_waiting(&mut self.cx, key, touched, net);

        match touched {
            // A follower's new high watermark also counts as `LogEnd`. It matters to a coordinator
            // that is still unloading the partition.
            Touched::LogEnd
                if self.groups.is_unloading() && self.groups.topic() == Some(key.topic_id) =>
            {
                self.groups.on_partition_touched(&self.cx, &mut self.replicas, key)
            }
            Touched::LogEnd | Touched::LowWatermark => {}
            Touched::HighWatermark | Touched::All => {
                if self.groups.topic() == Some(key.topic_id) {
                    self.groups.on_partition_touched(&self.cx, &mut self.replicas, key);
                } else if self.transactions.topic() == Some(key.topic_id) {
                    let (_, transactions, mut host) = self.coordinators(net);
                    transactions.on_partition_touched(&mut host, key);
                } else if self.shares.is_in_use() {
                    self.with_shares(net, |shares, host, _| shares.on_partition_touched(host, key));
                }
            }
        }
    }

    fn finish_recovery(&mut self, net: &mut Endpoint) {
        let has_finished = self.controller.metadata.finish_recovery(&self.cx);
        if has_finished {
            self.maybe_publish_metadata(net);
        }
    }

    /// Starts to publish the changes of the metadata image, if it is ready for that.
    fn maybe_publish_metadata(&mut self, net: &mut Endpoint) {
        let has_begun = self.controller.metadata.begin_publishing(&mut self.cx, &mut self.replicas);
        if has_begun {
            self.continue_publishing(net);
        } else if self.controller.lifecycle.awaits_old_session() {
            self.controller.metadata.publish_to_followers(&mut self.cx, &mut self.replicas, net);
        }
    }

    /// Publishes an image to the replicas, then to the coordinators
    /// (`BrokerMetadataPublisher.onMetadataUpdate`).
    fn continue_publishing(&mut self, net: &mut Endpoint) {
        let ControllerChannels { metadata, lifecycle, .. } = &mut *self.controller;
        let changes = metadata.publish_partitions(
            &self.cx,
            &mut self.replicas,
            lifecycle.is_in_controlled_shutdown(),
        );
        lifecycle.set_applied_offset(metadata.applied_offset());
        let Some(changes) = changes else { return };

        self.groups.on_metadata(&self.cx, &mut self.replicas, &changes);
        let (_, transactions, mut host) = self.coordinators(net);
        transactions.on_metadata(&mut host, &changes);
        self.with_shares(net, |shares, host, _| shares.on_metadata(host, &changes));

        let topics = [self.groups.topic(), self.transactions.topic(), self.shares.topic()];
        self.replicas.finish_delta(&self.cx, topics, net);
        if self.replicas.is_closed() {
            return;
        }

        self.controller.metadata.set_published(&self.cx.env.image);
        if let Some(observe) = &self.image_observer {
            observe(&self.cx.env.image);
        }

        self.controller.lifecycle.set_ready_to_unfence(self.cx.now);
        self.controller.lifecycle.on_timer(&self.cx, &mut self.replicas, net);
    }
}

impl Process for Broker {
    fn start(&mut self, net: &mut Endpoint) {
        self.cx.now = self.cx.world.now();
        self.controller.lifecycle.communicate(&self.cx, net);
        self.controller.metadata.fetch(&self.cx, net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.cx.now = self.cx.world.now();
        match &mut event {
            Event::Frame(conn, frame) => match self.cx.connections.receive(*conn, frame) {
                Received::Request(frame) => self.handle_request(*conn, frame, net),
                Received::Waits => {}
                Received::NotOurs => self.poll_channels(Wakeup::Event(&mut event), net),
            },
            other => self.on_control_event(other, net),
        }
        self.settle(net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        let now = self.cx.world.now();
        self.cx.now = now;

        self.replicas.run_log_tasks(&self.cx);
        self.replicas.continue_moves(&self.cx);

        if self.controller.metadata.is_recovering() {
            self.finish_recovery(net);
        }
        self.continue_publishing(net);

        self.cx.connections.release(now, net);
        self.replicas.maybe_shrink_isrs(&self.cx);
        self.replicas.expire_waiting(&mut self.cx, net);

        self.groups.on_timer(&self.cx, &mut self.replicas);
        let (groups, transactions, mut host) = self.coordinators(net);
        if transactions.next_deadline().is_some_and(|at| at <= now) {
            transactions.on_timer(&mut host, groups);
        }
        if self.shares.deadline().is_some_and(|at| at <= now) {
            self.with_shares(net, |shares, host, groups| shares.on_timer(host, groups));
        }

        self.poll_channels(Wakeup::Timer, net);
        self.settle(net);
    }

    fn deadline(&self) -> Option<Time> {
        Time::earliest([
            self.replicas.deadline(),
            self.controller.deadline(),
            self.transactions.deadline(),
            self.shares.deadline(),
            self.cx.connections.deadline(),
            self.groups.deadline(self.cx.connections.disk()),
        ])
    }

    fn is_finished(&self) -> bool {
        self.replicas.is_closed()
    }
}
