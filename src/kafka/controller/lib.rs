//! The controller owns the cluster's metadata (`QuorumController` with its managers, on top of
//! `KafkaRaftClient`). It registers brokers, watches their sessions, elects leaders and manages
//! topics.
//!
//! This crate must not know the code of brokers, scenarios or faults. Begin reading at
//! `replication.rs`.
//!
//! Every change takes the same steps: *decide* (plain functions on `ControllerState` that return
//! records), *append* to the metadata log, *flush*, *commit* (the high watermark passes the
//! records), *replay* them into the state, *respond*.
//!
//! The leader of the `quorum` is the active controller, and `raft` carries the quorum's messages.
//! The others replay committed records, and take over when they are elected. A decision waits until
//! the previous one is committed. Kafka instead decides on uncommitted state, and reverts it when
//! it loses the leadership.
//!
//! [`Controller`] is the process, and [`ControllerConfig`] configures it. For example, this happens
//! when the leader of a partition crashes:
//!
//! 1. The broker's heartbeats stop, and its session expires (`heartbeats`).
//! 2. A periodic check finds the expired session (`checks`). It decides to fence the broker and to
//!    remove it from every ISR (`replication`).
//! 3. `PartitionChangeBuilder` elects another member of the ISR, and builds the record.
//! 4. The controller appends the records to its `MetadataLog`, and the other voters fetch them.
//! 5. Once a majority has them, the `Quorum` raises the high watermark. The brokers can now fetch
//!    the records, and the new leader takes over.
//!
//! The controller knows nothing of producers, consumers or replicas' logs. Brokers read its log
//! with Fetch.

mod api_error;
mod checks;
mod clients;
mod cluster;
mod configs;
mod decided;
mod describe_quorum;
mod elections;
mod features;
mod heartbeats;
mod metadata_log;
mod observed;
mod partition_change;
mod partitions;
mod placement;
mod producer_ids;
mod quorum;
mod quotas;
mod raft;
mod reassignments;
mod replication;
mod requests;
mod state;
mod topic_configs;
mod topics;
mod voters;
mod wall_clock;

#[cfg(test)]
mod script_tests;
#[cfg(test)]
mod simulation_tests;

use std::collections::{BTreeMap, VecDeque};
use std::io;

use bytes::Bytes;
use decided::Input;
use faultline_config::BrokerConfig;
use faultline_config::features::{GROUP_VERSION, TRANSACTION_VERSION};
use faultline_log::batch::crc32c;
use faultline_protocol::detail::{Detail, RaftStep, Standing};
use faultline_protocol::observe::{BrokerEvent, Observation, Observer, QuorumEvent};
use faultline_protocol::rpc::RpcClient;
use faultline_protocol::wire::{RequestFrame, WireError, encode_response};
use faultline_protocol::{BrokerId, Offset, ReplicaKey, Voter};
use faultline_server::metadata::{
    CLUSTER_ID, ImageChanges, MetadataImage, MetadataRecord, Snapshot,
};
use faultline_server::{Connections, ReplyTo};
use faultline_world::name::Name;
use faultline_world::{
    BytesList, ConnId, Disk, Endpoint, Event, HostPort, IoWait, Process, Rng, Time, World,
};
use kafka_protocol::messages::{ApiKey, EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::Request;
pub use metadata_log::inspect;
use metadata_log::{LoggedRecord, MetadataLog};
pub use observed::Before;
use raft::{MetadataFetch, PeerRequest};
use rand::RngExt;
use state::ControllerState;
use uuid::Uuid;
use wall_clock::WallClock;

use crate::quorum::{Identity, LogEnd, Outgoing, Quorum};

/// The topic whose only partition is the metadata log (`Topic.CLUSTER_METADATA_TOPIC_NAME`).
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The fixed id of that topic (`Uuid.METADATA_TOPIC_ID`).
const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);

/// The served APIs, each with its lowest and highest version.
const SERVED: [(ApiKey, i16, i16); 29] = [
    (ApiKey::Envelope, 0, 0),
    (ApiKey::Fetch, 12, 18),
    (ApiKey::FetchSnapshot, 0, 1),
    (ApiKey::Vote, 0, 2),
    (ApiKey::BeginQuorumEpoch, 0, 1),
    (ApiKey::EndQuorumEpoch, 0, 1),
    (ApiKey::AddRaftVoter, 0, 1),
    (ApiKey::RemoveRaftVoter, 0, 0),
    (ApiKey::UpdateRaftVoter, 0, 0),
    (ApiKey::ApiVersions, 0, 5),
    (ApiKey::CreateTopics, 2, 7),
    (ApiKey::DeleteTopics, 1, 6),
    (ApiKey::CreatePartitions, 0, 3),
    (ApiKey::IncrementalAlterConfigs, 0, 1),
    (ApiKey::AlterPartitionReassignments, 0, 1),
    (ApiKey::ListPartitionReassignments, 0, 0),
    (ApiKey::AlterConfigs, 0, 2),
    (ApiKey::ElectLeaders, 0, 2),
    (ApiKey::AlterPartition, 2, 3),
    (ApiKey::BrokerRegistration, 0, 4),
    (ApiKey::BrokerHeartbeat, 0, 1),
    (ApiKey::AllocateProducerIds, 0, 0),
    (ApiKey::AssignReplicasToDirs, 0, 0),
    (ApiKey::DescribeQuorum, 0, 2),
    (ApiKey::UpdateFeatures, 0, 2),
    (ApiKey::UnregisterBroker, 0, 0),
    (ApiKey::AlterClientQuotas, 0, 1),
    (ApiKey::DescribeCluster, 0, 2),
    (ApiKey::DescribeConfigs, 1, 4),
];

/// The configuration of one controller.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    pub cluster_id: String,
    pub node_id: BrokerId,
    /// The listener's address. The host is also the machine's name in observations.
    pub listen: HostPort,
    /// The next start uses another address, so the address in the metadata log is not updated.
    pub is_address_temporary: bool,
    /// All controllers, this one included. With `kraft.version` 0 they are the voters
    /// (`controller.quorum.voters`).
    pub controllers: Vec<(BrokerId, HostPort)>,
    /// The cluster-wide settings. The controller uses those for sessions, elections and topic
    /// defaults.
    pub broker: BrokerConfig,
    /// Directory of the metadata log (`metadata.log.dir`).
    pub log_dir: String,
    /// All brokers in the log are known to be dead, so their sessions expire at once.
    pub are_brokers_dead: bool,
}

impl ControllerConfig {
    /// Configures one of `controllers`, with Faultline's own cluster id.
    pub fn new(
        node_id: BrokerId,
        controllers: &[(BrokerId, HostPort)],
        broker: BrokerConfig,
        log_dir: &str,
    ) -> Self {
        let (_, listen) = controllers
            .iter()
            .find(|(id, _)| *id == node_id)
            .expect("it is one of the controllers");
        ControllerConfig {
            cluster_id: CLUSTER_ID.to_owned(),
            node_id,
            listen: listen.clone(),
            is_address_temporary: false,
            controllers: controllers.to_vec(),
            broker,
            log_dir: log_dir.to_owned(),
            are_brokers_dead: false,
        }
    }

    fn open_log(&self, world: &World, directory: Option<Uuid>) -> io::Result<MetadataLog> {
        let new_id = || directory.unwrap_or_else(|| random_uuid(&mut world.rng("directory-id")));
        let BrokerConfig { metadata_log, defects, .. } = &self.broker;
        MetadataLog::open(&world.disk(), &self.log_dir, world.now(), new_id, metadata_log, *defects)
    }

    /// Prepares a new cluster's directory, as `kafka-storage format` does. Only `kraft.version` 1
    /// has `voters`.
    pub fn format(&self, world: &World, voters: Option<Vec<Voter>>) -> io::Result<()> {
        let own_directory = voters
            .iter()
            .flatten()
            .find(|voter| voter.id == self.node_id)
            .map(|voter| voter.directory);

        let mut records = features::initial_levels(&self.broker);
        for feature in [GROUP_VERSION, TRANSACTION_VERSION] {
            records.push(features::feature_level(
                feature,
                MetadataImage::default().level_of(feature, &self.broker),
            ));
        }

        self.open_log(world, own_directory)?.write_bootstrap(&Snapshot {
            last_timestamp_ms: world.wall_clock_ms(),
            voters,
            records,
        })
    }
}

/// Gives each controller a new directory id (`kafka-storage format --initial-controllers`).
pub fn initial_voters(controllers: &[(BrokerId, HostPort)], mut rng: Rng) -> Vec<Voter> {
    let voter = |(id, endpoint)| Voter { id, directory: random_uuid(&mut rng), endpoint };
    controllers.iter().cloned().map(voter).collect()
}

/// A request that is being served.
struct ActiveRequest {
    key: ApiKey,
    to: ReplyTo,
    request: RequestFrame,
    /// The end of the log after the decision on this request.
    decided_to: Offset,
}

/// A response that is sent once everything up to `offset` is committed (`DeferredEventQueue`).
struct Deferred {
    offset: Offset,
    conn: ConnId,
    response: BytesList,
}

/// A Fetch at the end of the log that waits for records (`fetchPurgatory`).
struct ParkedFetch {
    conn: ConnId,
    wanted: MetadataFetch,
    deadline: Time,
}

/// The outcome of serving a request.
enum Served {
    Response(BytesList),
    /// The response comes later.
    Later,
    /// The request is served again once the last decision is committed.
    Waits,
    /// Only the active controller serves the request.
    NotController,
}

impl Served {
    fn with<R: Request>(
        frame: &RequestFrame,
        response: &R::Response,
    ) -> Result<Served, ServeError> {
        Ok(Served::Response(
            encode_response::<R>(response, frame.api_version, frame.correlation_id)?.into(),
        ))
    }
}

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
enum ServeError {
    /// The connection is closed.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The controller halts, because it must not make decisions that it cannot persist.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The controller process.
pub struct Controller {
    world: World,
    disk: Disk,
    config: ControllerConfig,
    /// The machine's name in observations.
    machine: Name,
    observer: Observer,
    log: MetadataLog,
    quorum: Quorum,
    /// The connections to the other controllers.
    peers: RpcClient<PeerRequest>,
    /// The voters, unless the log names others.
    initial_voters: Vec<Voter>,
    /// The request that waits for a change of the voters.
    voter_change: Option<ReplyTo>,
    state: ControllerState,
    /// This controller has begun an epoch of the quorum, and still leads it.
    is_elected: bool,
    /// This controller leads the quorum, and has replayed all earlier committed records.
    is_active: bool,
    topic_ids: Rng,
    /// The records in the log that are not known to be committed, and so are not replayed yet.
    uncommitted: VecDeque<LoggedRecord>,
    /// An earlier process has already reported the changes below this offset.
    observes_from: Offset,
    observed_standing: Option<Standing>,
    deferred: VecDeque<Deferred>,
    /// Requests to other controllers that wait for the disk, in send order.
    held: VecDeque<(Outgoing, IoWait)>,
    fetches: Vec<ParkedFetch>,
    connections: Connections,
    /// The request of each connection that is being served.
    active: BTreeMap<ConnId, ActiveRequest>,
    /// Requests that wait for a commit.
    waiting: Vec<(ConnId, Bytes)>,
    /// The times of the next leader balancing and unclean election. `None` means no work, or
    /// switched off.
    balance_at: Option<Time>,
    elect_unclean_at: Option<Time>,
    /// The time at which this controller last became active. The two checks count from there.
    activated_at: Time,
    /// Something changed that the two checks depend on.
    reschedule_checks: bool,
    wall_clock: WallClock,
    is_finished: bool,
}

impl Controller {
    /// Opens the metadata log and joins the quorum. A sole voter becomes active at once, in a new
    /// epoch. A new active controller gives every broker a fresh session, so a dead broker is
    /// fenced only after a full session timeout.
    pub fn open(
        world: World,
        config: ControllerConfig,
        observer: Observer,
    ) -> io::Result<Controller> {
        let now = world.now();
        let log = config.open_log(&world, None)?;

        let mut state = ControllerState::new(config.broker.clone());
        if config.are_brokers_dead {
            state.dead_before = log.end_offset();
        }
        let snapshot = match log.latest_snapshot() {
            Some(end) => Some((end, log.load_snapshot(end)?)),
            None => None,
        };
        if let Some((end, snapshot)) = &snapshot {
            state.load(MetadataImage::of_snapshot(snapshot, end.offset, end.epoch));
        }
        let uncommitted = log.read_from(Offset(state.image.next_offset))?.into();

        let initial_voters = log
            .bootstrap()?
            .and_then(|formatted| formatted.voters)
            .unwrap_or_else(|| voters::configured(&config));
        let identity = Identity {
            key: ReplicaKey { id: config.node_id, directory: log.directory_id },
            endpoint: if config.is_address_temporary { None } else { Some(config.listen.clone()) },
            bootstrap: config.controllers.iter().map(|(id, _)| *id).collect(),
        };
        let voters = voters::latest(&uncommitted, &state.image, &initial_voters);
        let settings = config.broker.quorum.clone();
        let rng = world.rng("quorum");
        let quorum = Quorum::open(now, identity, voters, log.election(), log.end(), settings, rng);

        // A single thread waits for the disk, and requests are read meanwhile.
        let mut connections = Connections::new(&world, usize::MAX, None);
        connections.enable();
        let mut controller = Controller {
            wall_clock: WallClock::new(world.now(), world.wall_clock_ms()),
            topic_ids: world.rng("topic-id"),
            disk: world.disk(),
            machine: config.listen.host.as_str().into(),
            observer,
            state,
            is_elected: false,
            is_active: false,
            // With several controllers, any of them may be the first to see a change. A sole one
            // has reported them all.
            observes_from: if config.controllers.len() == 1 {
                log.end_offset()
            } else {
                Offset::ZERO
            },
            observed_standing: None,
            peers: raft::peers(&world, &config),
            initial_voters,
            voter_change: None,
            world,
            config,
            log,
            quorum,
            uncommitted,
            deferred: VecDeque::new(),
            held: VecDeque::new(),
            fetches: Vec::new(),
            connections,
            active: BTreeMap::new(),
            waiting: Vec::new(),
            activated_at: Time::ZERO,
            balance_at: None,
            elect_unclean_at: None,
            reschedule_checks: true,
            is_finished: false,
        };

        let voters = controller.initial_voters.iter().map(Voter::key).collect();
        controller.observe_step(RaftStep::Opened { key: controller.quorum.key(), voters });
        if let Some((end, snapshot)) = snapshot {
            controller.observe_snapshot(now, end, snapshot);
        }
        controller.observe_log(now);
        controller.store_election()?;

        if controller.quorum.is_leader() {
            controller.begin_epoch(now)?;
            controller.commit(now)?;
        }
        controller.schedule_checks(now);
        // No response waits for the disk work of the start.
        controller.disk.take_wait();
        Ok(controller)
    }

    /// Returns whether this controller is active and all earlier decisions are committed.
    fn can_decide(&self) -> bool {
        self.is_active && self.uncommitted.is_empty()
    }

    /// Appends the records of one decision, if it has any.
    fn append(&mut self, records: Vec<MetadataRecord>) -> io::Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        assert!(self.can_decide(), "a decision sees the effects of all before it");
        assert!(self.quorum.is_leader() && self.state.image.next_offset == self.log.end_offset().0);
        self.append_in_epoch(records)
    }

    /// Reports a decision to the rules, and appends its records.
    fn append_for(&mut self, input: &Input, records: Vec<MetadataRecord>) -> io::Result<()> {
        let decision = input.describe(&self.state, self.log.end_offset(), &records);
        self.observe(self.world.now(), Observation::Detail(Detail::Decided(Box::new(decision))));
        self.append(records)
    }

    fn append_in_epoch(&mut self, records: Vec<MetadataRecord>) -> io::Result<()> {
        let epoch = self.quorum.epoch();
        let base_offset = self.log.append(&records, epoch, self.world.wall_clock_ms())?;
        let records = (base_offset.0..).map(Offset).zip(records);
        self.uncommitted.extend(records.map(|(offset, record)| (offset, epoch, record)));
        Ok(())
    }

    /// Flushes the log, and replays the records that are known to be committed.
    fn commit(&mut self, now: Time) -> io::Result<()> {
        if self.log.is_dirty() {
            self.log.flush()?;
            self.quorum.appended(self.log.end());
            self.observe_log(now);
        }

        let high_watermark = self.committed();
        self.log.commit(high_watermark);
        while let Some((offset, epoch, record)) =
            self.uncommitted.pop_front_if(|(offset, ..)| *offset < high_watermark)
        {
            self.observe_commit(now, offset, epoch);
            let before = Before::of(&self.state.image, &record);
            let mut changes = ImageChanges::default();
            self.state.replay(offset, epoch, &record, &mut changes);
            if offset >= self.observes_from {
                let observe = |event| self.observe(now, Observation::Controller(event));
                before.state_change(&self.state.image, &record, &changes, observe);
            }
        }

        // Kafka takes snapshots only of committed records (`SnapshotGenerator`). One at offset 0
        // would replace the bootstrap file.
        let is_image_committed =
            high_watermark > Offset::ZERO && self.state.image.next_offset == high_watermark.0;
        if is_image_committed && self.log.is_snapshot_due(now) {
            self.write_snapshot(now)?;
        }

        // A new leader knows the high watermark once a record of its own epoch is committed. It has
        // then replayed all records of earlier leaders.
        if !self.is_active && self.quorum.is_leader() && self.quorum.high_watermark().is_some() {
            self.is_active = true;
            self.activated_at = now;
            self.state.activate(now);
            self.observe(
                now,
                Observation::Detail(Detail::Activated {
                    are_brokers_dead: self.config.are_brokers_dead,
                }),
            );
        }
        self.reschedule_checks = true;
        Ok(())
    }

    /// Writes a snapshot. The image must contain all committed records.
    fn write_snapshot(&mut self, now: Time) -> io::Result<()> {
        let image = &self.state.image;
        let end = LogEnd::new(image.last_epoch, image.next_offset);
        let wall_clock_ms = self.world.wall_clock_ms();
        let voters = image.voters.clone();
        let snapshot =
            Snapshot { last_timestamp_ms: wall_clock_ms, voters, records: image.records() };
        self.log.write_snapshot(now, end, &snapshot, wall_clock_ms)?;
        self.observe_snapshot(now, end, snapshot);
        Ok(())
    }

    /// Replaces the state with that of a snapshot.
    fn load_snapshot(&mut self, now: Time, end: LogEnd) -> io::Result<()> {
        let snapshot = self.log.load_snapshot(end)?;
        self.state.load(MetadataImage::of_snapshot(&snapshot, end.offset, end.epoch));
        self.observe_snapshot(now, end, snapshot);
        Ok(())
    }

    fn observe_snapshot(&self, now: Time, end: LogEnd, snapshot: Snapshot) {
        if self.is_alone() {
            return;
        }
        // The timestamp is left out, because other controllers write the same snapshot at other
        // times.
        let content = Snapshot { last_timestamp_ms: 0, ..snapshot }.encode(end.epoch, 0);
        let LogEnd { offset, epoch: last_epoch } = end;
        self.observe_quorum(
            now,
            QuorumEvent::Snapshot { offset, last_epoch, crc: crc32c(&content) },
        );
    }

    /// Returns the offset below which records are known to be committed.
    fn committed(&self) -> Offset {
        self.quorum.high_watermark().unwrap_or(Offset::ZERO)
    }

    fn has_to_commit(&self) -> bool {
        let committed = self.committed();
        self.log.is_dirty()
            || self.uncommitted.front().is_some_and(|(offset, ..)| *offset < committed)
    }

    fn observe(&self, now: Time, observation: Observation) {
        (self.observer)(now, self.machine, observation);
    }

    /// Serves and commits until nothing is left to do now.
    fn advance(&mut self, net: &mut Endpoint) {
        while !self.is_finished {
            let now = self.world.now();
            if let Err(e) = self.poll_quorum(now, net) {
                return self.halt(&e);
            }
            if let Some(timeout) = self.quorum.take_timeout() {
                self.observe(now, timeout.into());
            }

            if self.has_to_commit() {
                match self.commit(now) {
                    Ok(()) => self.respond_to_committed(net),
                    Err(e) => self.halt(&e),
                }
            } else if let Some((conn, frame)) = self.connections.next_runnable() {
                self.serve_next(now, conn, frame, net);
            } else {
                self.schedule_checks(now);
                return;
            }
        }
    }

    /// Lets the quorum's timeout expire if the wall clock has jumped past it since the last event.
    fn follow_clock(&mut self, net: &mut Endpoint) {
        if let Some(step) = self.wall_clock.read(self.world.now(), self.world.wall_clock_ms()) {
            self.quorum.on_clock_step(step);
            self.advance(net);
        }
    }

    /// A controller that cannot write its log halts, as Kafka's does on a fatal fault.
    fn halt(&mut self, error: &dyn std::error::Error) {
        tracing::error!("halts: {error}");
        self.is_finished = true;
    }

    /// Sends the responses whose records are committed, and completes the fetches that now have
    /// data.
    fn respond_to_committed(&mut self, net: &mut Endpoint) {
        let high_watermark = self.committed();
        while let Some(deferred) = self.deferred.pop_front_if(|d| d.offset < high_watermark) {
            self.respond(deferred.conn, deferred.response, net);
        }
        if self.uncommitted.is_empty() {
            self.resume_waiting();
        }
        let end = self.log.end_offset();
        let high_watermark = self.high_watermark();
        self.complete_fetches(net, |fetch| fetch.wanted.has_data(end, high_watermark));
    }

    fn complete_fetches(&mut self, net: &mut Endpoint, is_due: impl Fn(&ParkedFetch) -> bool) {
        let (due, parked) = std::mem::take(&mut self.fetches).into_iter().partition(is_due);
        self.fetches = parked;
        for fetch in due {
            match self.read(self.world.now(), &fetch.wanted) {
                Ok(read) => self.respond(fetch.conn, self.fetch_response(&fetch.wanted, read), net),
                Err(e) => return self.halt(&e),
            }
        }
    }

    /// Sends a response once the disk has finished the writes for it and for all responses before
    /// it. A request in an envelope gets its response in an envelope.
    fn respond(&mut self, conn: ConnId, response: impl Into<BytesList>, net: &mut Endpoint) {
        let Some(ActiveRequest { key, to, decided_to, .. }) = self.active.remove(&conn) else {
            return;
        };
        assert!(
            decided_to.0 <= self.state.image.next_offset,
            "a response waits until its records are committed"
        );

        let mut response = response.into();
        if key == ApiKey::Envelope {
            let data = EnvelopeResponse::default().with_response_data(Some(response.into_bytes()));
            response = envelope(&data, to.correlation_id).into();
        }
        self.connections.delay(to.conn, self.take_backlog());
        self.connections.respond_with(to, response, net);
    }

    /// Responds that this controller is not active. The sender must find the active one and retry.
    fn reject(&mut self, conn: ConnId, net: &mut Endpoint) {
        let Some(active) = self.active.remove(&conn) else { return };
        let Some(response) = clients::not_controller(&active) else { return self.close(conn, net) };
        self.connections.delay(conn, self.take_backlog());
        self.connections.respond_with(active.to, response.into(), net);
    }

    /// Returns the disk work that the next message must wait for, including that of earlier
    /// messages. Kafka's raft client appends, flushes and responds in one thread.
    fn take_backlog(&self) -> Option<IoWait> {
        let earlier =
            IoWait::both(self.connections.last_wait(), self.held.back().map(|(_, wait)| *wait));
        IoWait::both(earlier, self.disk.take_wait())
    }

    fn send_after_disk(&mut self, request: Outgoing, net: &mut Endpoint) {
        match self.take_backlog() {
            None => self.send(request, net),
            Some(wait) => self.held.push_back((request, wait)),
        }
    }

    /// Sends the messages that no longer wait for the disk.
    fn release(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        self.connections.release(now, net);
        while let Some((request, _)) =
            self.held.pop_front_if(|(_, wait)| self.disk.is_over(now, *wait))
        {
            self.send(request, net);
        }
    }

    fn resume_waiting(&mut self) {
        for (conn, frame) in self.waiting.drain(..) {
            self.connections.put_back(conn, frame);
        }
    }

    fn close(&mut self, conn: ConnId, net: &mut Endpoint) {
        net.close(conn);
        self.forget(conn);
    }

    fn forget(&mut self, conn: ConnId) {
        self.connections.forget(conn);
        self.active.remove(&conn);
        self.fetches.retain(|f| f.conn != conn);
        self.deferred.retain(|d| d.conn != conn);
    }

    fn shut_down(&mut self, now: Time) {
        match self.log.close() {
            Ok(()) => {
                self.observe(now, Observation::Broker(BrokerEvent::CleanShutdown));
                self.is_finished = true;
            }
            Err(e) => self.halt(&e),
        }
    }
}

/// Encodes an envelope that carries a response or an error.
fn envelope(response: &EnvelopeResponse, correlation_id: i32) -> Bytes {
    encode_response::<EnvelopeRequest>(response, 0, correlation_id)
        .expect("it has room for any response")
}

/// Converts the protocol's id for "no broker" to `None`.
fn known_broker(id: BrokerId) -> Option<BrokerId> {
    if id == BrokerId::NONE { None } else { Some(id) }
}

fn random_uuid(rng: &mut Rng) -> Uuid {
    uuid::Builder::from_random_bytes(rng.random()).into_uuid()
}

impl Process for Controller {
    fn start(&mut self, net: &mut Endpoint) {
        net.open_port();
        self.advance(net);
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.follow_clock(net);

        let now = self.world.now();
        let is_handled = self.on_voter_event(now, &mut event, net);
        if !is_handled {
            match event {
                Event::Accepted(conn) => self.connections.open(conn, net),
                Event::Frame(conn, frame) => self.connections.put_off(conn, frame.into_bytes()),
                Event::Closed(conn) => self.forget(conn),
                Event::Connected(_) => {}
                Event::IoReady => self.release(net),
                Event::Terminate => self.quorum.shut_down(now),
            }
        }

        if self.quorum.is_shut_down(now) {
            return self.shut_down(now);
        }
        self.advance(net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.follow_clock(net);
        let now = self.world.now();
        self.release(net);
        self.on_voters_timer(now, net);
        if self.quorum.is_shut_down(now) {
            return self.shut_down(now);
        }

        match self.run_due(now) {
            Ok(()) => {
                self.respond_to_committed(net);
                self.complete_fetches(net, |fetch| fetch.deadline <= now);
                self.advance(net);
            }
            Err(e) => self.halt(&e),
        }
    }

    fn deadline(&self) -> Option<Time> {
        let fetch = self.fetches.iter().map(|fetch| fetch.deadline).min();
        // The checks cannot run while a decision waits for its commit.
        let check = if self.can_decide() {
            Time::earliest([
                self.state.heartbeats.next_check(),
                self.balance_at,
                self.elect_unclean_at,
            ])
        } else {
            None
        };
        // Later requests wait at least as long as the first.
        let held = self.held.front().and_then(|(_, wait)| self.disk.over_at(*wait));

        Time::earliest([
            fetch,
            check,
            held,
            self.quorum.deadline(),
            self.peers.deadline(),
            self.connections.deadline(),
        ])
    }

    fn is_finished(&self) -> bool {
        self.is_finished
    }
}
