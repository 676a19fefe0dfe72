//! Registers the broker, sends its heartbeats and runs a controlled shutdown
//! (`BrokerLifecycleManager`).

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_protocol::observe::{BrokerEvent, Observation};
use faultline_protocol::rpc::{Reply, RpcError};
use faultline_protocol::{BrokerEpoch, ErrorCode};
use faultline_world::{Endpoint, Rng, Time};
use kafka_protocol::messages::broker_registration_request::Listener;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
};
use kafka_protocol::protocol::StrBytes;
use rand::RngExt;
use uuid::Uuid;

use super::ControllerChannel;
use crate::BrokerOptions;
use crate::channels::Wakeup;
use crate::context::Context;
use crate::replica::Environment;
use crate::replica_manager::ReplicaManager;

/// `BrokerState`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BrokerState {
    /// The broker is catching up with the cluster's metadata.
    Starting,
    /// The broker has caught up and waits to be unfenced.
    Recovery,
    Running,
    /// The controller is moving the leaders away.
    PendingControlledShutdown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LifecycleRequest {
    Registration,
    Heartbeat,
}

const HEARTBEAT_VERSION: i16 = 1;
const REGISTRATION_VERSION: i16 = 4;

/// While starting, the next heartbeat follows soon, so that a start without recovery is quick.
const STARTING_INTERVAL: Duration = Duration::from_millis(10);
/// The delay before the second heartbeat of a controlled shutdown. Most shutdowns are complete by
/// then.
const SHUTDOWN_INTERVAL: Duration = Duration::from_millis(50);
/// The backoff after NOT_CONTROLLER (`NodeToControllerRequestThread.doWork`).
const CONTROLLER_BACKOFF: Duration = Duration::from_millis(100);
/// The first backoff after a failure, before KAFKA-19294. It doubles up to the session timeout.
const RESEND_BACKOFF: Duration = Duration::from_millis(100);
/// The time limit of a controlled shutdown (`Server.shutdown`).
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct BrokerLifecycleManager {
    pub channel: ControllerChannel<LifecycleRequest>,
    /// The unique id of this run of the process.
    incarnation: Uuid,
    /// The log directories that were online when the broker was started.
    directories: Vec<Uuid>,
    /// The log directories that have failed since the start.
    offline_dirs: BTreeMap<Uuid, OfflineDir>,
    previous_broker_epoch: BrokerEpoch,
    /// The offset that heartbeats report while an image is partly published.
    applied_offset: Option<i64>,
    state: BrokerState,
    is_registered: bool,
    /// The controller has rejected a registration, because the previous process had a session.
    has_met_old_session: bool,
    is_ready_to_unfence: bool,
    is_in_flight: bool,
    send_at: Option<Time>,
    /// The time of the first attempt of the request in flight.
    called_at: Time,
    /// A heartbeat became urgent while a request was in flight, so it follows that request at once.
    is_next_immediate: bool,
    /// Since KAFKA-19294, a failed request is retried after one heartbeat interval.
    has_fixed_backoff: bool,
    failed_attempts: u32,
    has_shutdown_response: bool,
    shut_down_by: Option<Time>,
    session_timeout: Duration,
    heartbeat_interval: Duration,
    request_timeout: Duration,
    rng: Rng,
}

/// The progress of reporting a failed log directory. The broker stops if `deadline` passes first
/// (`log.dir.failure.timeout.ms`).
#[derive(Clone, Copy, Debug)]
struct OfflineDir {
    /// This is `None` once the controller knows of the failure.
    deadline: Option<Time>,
    /// A heartbeat has named the directory.
    is_sent: bool,
}

/// The result of polling the channel.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// No response has arrived.
    None,
    Responded,
    /// The controller has accepted the registration, so the broker knows its epoch.
    Registered,
}

impl BrokerLifecycleManager {
    pub fn new(cx: &Context, replicas: &ReplicaManager) -> BrokerLifecycleManager {
        let mut rng = cx.world.rng("broker-lifecycle");
        let config = &cx.options.config;
        // This is the channel's `retryTimeoutMs` (`BrokerServer.startup`).
        let retry_timeout = if config.has_short_heartbeat_timeout {
            config.broker_heartbeat_interval
        } else {
            config.broker_session_timeout / 2
        };

        BrokerLifecycleManager {
            channel: ControllerChannel::new(cx, "heartbeat"),
            incarnation: random_uuid(&mut rng),
            directories: replicas.log_dirs().online_ids(),
            offline_dirs: BTreeMap::new(),
            previous_broker_epoch: replicas.log_dirs().previous_broker_epoch(),
            applied_offset: None,
            state: BrokerState::Starting,
            is_registered: false,
            has_met_old_session: false,
            is_ready_to_unfence: false,
            is_in_flight: false,
            send_at: None,
            called_at: Time::ZERO,
            is_next_immediate: false,
            has_fixed_backoff: config.has_short_heartbeat_timeout,
            failed_attempts: 0,
            has_shutdown_response: false,
            shut_down_by: None,
            session_timeout: config.broker_session_timeout,
            heartbeat_interval: config.broker_heartbeat_interval,
            request_timeout: config.controller_socket_timeout.min(retry_timeout),
            rng,
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        let send_at = if self.is_in_flight { None } else { self.send_at };
        Time::earliest([
            self.channel.rpc.deadline(),
            send_at,
            self.shut_down_by,
            self.failure_deadline(),
        ])
    }

    pub fn is_in_controlled_shutdown(&self) -> bool {
        self.state == BrokerState::PendingControlledShutdown
    }

    /// Whether the broker cannot register until the session of its previous process has expired.
    pub fn awaits_old_session(&self) -> bool {
        self.has_met_old_session && !self.is_registered
    }

    /// The first image is published, so the broker can serve as soon as the controller unfences it.
    pub fn set_ready_to_unfence(&mut self, now: Time) {
        if self.state == BrokerState::Recovery && !self.is_ready_to_unfence {
            self.is_ready_to_unfence = true;
            self.schedule(now, Duration::ZERO);
        }
    }

    /// While an image is partly published, heartbeats report the offset of the image before it.
    pub fn set_applied_offset(&mut self, offset: Option<i64>) {
        self.applied_offset = offset;
    }

    /// Schedules a heartbeat at once for log directories that have failed
    /// (`propagateDirectoryFailure`).
    pub fn take_failed_dirs(&mut self, cx: &Context, replicas: &mut ReplicaManager) {
        for (directory, deadline) in replicas.take_failed_dirs() {
            self.offline_dirs
                .insert(directory, OfflineDir { deadline: Some(deadline), is_sent: false });
            if self.is_registered {
                self.schedule(cx.now, Duration::ZERO);
            }
        }
    }

    /// Stops the broker. A controlled shutdown first waits until the controller has moved the
    /// leaders away.
    pub fn begin_shutdown(
        &mut self,
        cx: &Context,
        replicas: &mut ReplicaManager,
        net: &mut Endpoint,
    ) {
        if self.is_in_controlled_shutdown() {
            return;
        }
        if !cx.options.config.controlled_shutdown_enable || self.state != BrokerState::Running {
            return replicas.shut_down(cx);
        }

        self.state = BrokerState::PendingControlledShutdown;
        self.shut_down_by = Some(cx.now + SHUTDOWN_TIMEOUT);
        self.schedule(cx.now, Duration::ZERO);
        self.on_timer(cx, replicas, net);
    }

    /// Sends the request that is due, or stops the broker when the controller has been silent for
    /// too long.
    pub fn on_timer(&mut self, cx: &Context, replicas: &mut ReplicaManager, net: &mut Endpoint) {
        if replicas.is_closed() {
            return;
        }
        self.take_failed_dirs(cx, replicas);

        let is_due = |at: Option<Time>| at.is_some_and(|at| at <= cx.now);
        if is_due(self.shut_down_by) {
            replicas.shut_down(cx);
        } else if is_due(self.failure_deadline()) {
            tracing::error!("the controller could not be told of an offline log directory");
            replicas.shut_down(cx);
        } else if !self.is_in_flight && is_due(self.send_at) {
            self.communicate(cx, net);
        }
    }

    /// Handles the end of the request in flight. Returns `None` if the event is for another
    /// channel.
    pub fn poll(
        &mut self,
        cx: &mut Context,
        replicas: &mut ReplicaManager,
        wakeup: &mut Wakeup<'_>,
        net: &mut Endpoint,
    ) -> Option<Progress> {
        let mut completions = Vec::new();
        let is_polled = wakeup.poll_into(cx.now, &mut self.channel.rpc, net, &mut completions);
        if !is_polled {
            return None;
        }

        self.take_failed_dirs(cx, replicas);
        let Some(completion) = completions.pop() else { return Some(Progress::None) };
        self.is_in_flight = false;
        if completion.result.is_err() {
            self.channel.forget_controller();
        }

        match completion.result {
            Ok(reply) => return Some(self.on_response(cx, replicas, completion.tag, &reply, net)),
            // The channel retries on a new connection, within the same timeout.
            Err(RpcError::Disconnected { .. })
                if cx.now < self.called_at + self.request_timeout =>
            {
                self.call(cx, net)
            }
            Err(_) => self.schedule_after_failure(cx.now),
        }
        Some(Progress::None)
    }

    fn schedule(&mut self, now: Time, after: Duration) {
        let is_immediate = self.is_next_immediate || after.is_zero();
        self.is_next_immediate = self.is_in_flight && is_immediate;
        self.send_at = Some(if is_immediate { now } else { now + after });
    }

    fn schedule_after_failure(&mut self, now: Time) {
        self.is_next_immediate = false;
        if self.has_fixed_backoff {
            self.schedule(now, self.heartbeat_interval);
            return;
        }

        let doubled = RESEND_BACKOFF.saturating_mul(1 << self.failed_attempts.min(16));
        let jitter_permille = self.rng.random_range(980..=1020);
        let backoff = doubled.min(self.session_timeout) * jitter_permille / 1000;
        self.failed_attempts += 1;
        self.schedule(now, backoff);
    }

    /// Sends the registration or the next heartbeat.
    pub fn communicate(&mut self, cx: &Context, net: &mut Endpoint) {
        self.send_at = None;
        self.called_at = cx.now;
        self.call(cx, net);
    }

    fn call(&mut self, cx: &Context, net: &mut Endpoint) {
        assert!(!self.is_in_flight, "a broker has one registration or heartbeat in flight");
        self.is_in_flight = true;
        let timeout = (self.called_at + self.request_timeout).since(cx.now);

        if self.is_registered {
            let request = self.heartbeat(&cx.env);
            for dir in self.offline_dirs.values_mut() {
                dir.is_sent = true;
            }
            let call = LifecycleRequest::Heartbeat;
            let to = self.channel.choose_controller();
            self.channel.rpc.send(cx.now, to, HEARTBEAT_VERSION, &request, timeout, call, net);
        } else {
            let request = self.registration(&cx.options);
            let call = LifecycleRequest::Registration;
            let to = self.channel.choose_controller();
            self.channel.rpc.send(cx.now, to, REGISTRATION_VERSION, &request, timeout, call, net);
        }
    }

    fn registration(&self, options: &BrokerOptions) -> BrokerRegistrationRequest {
        let listener = Listener::default()
            .with_name(StrBytes::from_static_str("PLAINTEXT"))
            .with_host(StrBytes::from_string(options.listen.host.clone()))
            .with_port(options.listen.port);
        BrokerRegistrationRequest::default()
            .with_broker_id(options.id.0.into())
            .with_cluster_id(StrBytes::from_string(options.cluster_id.clone()))
            .with_incarnation_id(self.incarnation)
            .with_listeners(vec![listener])
            .with_log_dirs(self.directories.clone())
            .with_rack(options.rack.clone().map(StrBytes::from_string))
            .with_previous_broker_epoch(self.previous_broker_epoch.0)
    }

    fn heartbeat(&self, env: &Environment) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest::default()
            .with_broker_id(env.id.0.into())
            .with_broker_epoch(env.broker_epoch.0)
            .with_current_metadata_offset(self.applied_offset.unwrap_or(env.image.next_offset - 1))
            .with_want_fence(!self.is_ready_to_unfence)
            .with_want_shut_down(self.state == BrokerState::PendingControlledShutdown)
            .with_offline_log_dirs(self.offline_dirs.keys().copied().collect())
    }

    fn failure_deadline(&self) -> Option<Time> {
        self.offline_dirs.values().filter_map(|dir| dir.deadline).min()
    }

    fn on_response(
        &mut self,
        cx: &mut Context,
        replicas: &mut ReplicaManager,
        call: LifecycleRequest,
        reply: &Reply,
        net: &mut Endpoint,
    ) -> Progress {
        let error_code = match call {
            LifecycleRequest::Registration => match reply.decode::<BrokerRegistrationRequest>() {
                Ok(response) if response.error_code == 0 => {
                    self.failed_attempts = 0;
                    self.is_registered = true;
                    self.schedule(cx.now, Duration::ZERO);
                    cx.env.broker_epoch = BrokerEpoch(response.broker_epoch);
                    cx.observe(Observation::Broker(BrokerEvent::Registered {
                        broker_epoch: cx.env.broker_epoch,
                    }));
                    return Progress::Registered;
                }
                failed => failed.ok().map(|response| response.error_code),
            },
            LifecycleRequest::Heartbeat => match reply.decode::<BrokerHeartbeatRequest>() {
                Ok(response) if response.error_code == 0 => {
                    self.on_heartbeat(cx, replicas, &response, net);
                    return Progress::Responded;
                }
                failed => failed.ok().map(|response| response.error_code),
            },
        };

        if error_code == Some(ErrorCode::DuplicateBrokerRegistration.code()) {
            self.has_met_old_session = true;
        }
        if error_code == Some(ErrorCode::NotController.code()) {
            self.channel.forget_controller();
            self.schedule(cx.now, CONTROLLER_BACKOFF);
        } else {
            self.schedule_after_failure(cx.now);
        }
        Progress::Responded
    }

    fn on_heartbeat(
        &mut self,
        cx: &mut Context,
        replicas: &mut ReplicaManager,
        response: &BrokerHeartbeatResponse,
        net: &mut Endpoint,
    ) {
        self.failed_attempts = 0;
        for dir in self.offline_dirs.values_mut().filter(|dir| dir.is_sent) {
            dir.deadline = None;
        }

        let mut interval = self.heartbeat_interval;
        match self.state {
            BrokerState::Starting => {
                if response.is_caught_up {
                    self.state = BrokerState::Recovery;
                }
                interval = STARTING_INTERVAL;
            }
            BrokerState::Recovery if !response.is_fenced => {
                self.state = BrokerState::Running;
                // Until now, a client was refused and tried another broker (KAFKA-14658).
                net.open_port();
                cx.connections.enable();
                interval = cx.world.first_wait("heartbeat", interval);
            }
            BrokerState::Recovery | BrokerState::Running => {}
            BrokerState::PendingControlledShutdown if response.should_shut_down => {
                return replicas.shut_down(cx);
            }
            BrokerState::PendingControlledShutdown => {
                if !self.has_shutdown_response {
                    self.has_shutdown_response = true;
                    interval = SHUTDOWN_INTERVAL;
                }
            }
        }

        self.schedule(cx.now, interval);
    }
}

/// A version 4 UUID.
pub(crate) fn random_uuid(rng: &mut Rng) -> Uuid {
    const VERSION_4: u128 = 0x4 << 76;
    const VARIANT_1: u128 = 0x2 << 62;
    const FREE: u128 = !(0xf << 76 | 0x3 << 62);
    Uuid::from_u128(rng.random::<u128>() & FREE | VERSION_4 | VARIANT_1)
}
