//! Replicates from leaders. Each leader broker has one fetcher, with its own connection and one
//! request in flight (`ReplicaFetcherManager`, `ReplicaFetcherThread`, `RemoteLeaderEndPoint`).

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::MetadataVersion;
use faultline_protocol::detail::Detail;
use faultline_protocol::fetch::session::FetchSessionHandler;
use faultline_protocol::fetch::{FollowerRequest, PartitionRequest, PartitionResponse};
use faultline_protocol::observe::Observation;
use faultline_protocol::rpc::{Completion, PeerId, Reply, RpcClient};
use faultline_protocol::{BrokerEpoch, BrokerId, ErrorCode, Few, Offset, millis_of};
use faultline_world::{Endpoint, HostPort, IoWait, Time, World};
use indexmap::IndexMap;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use rustc_hash::FxBuildHasher;
use uuid::Uuid;

use super::log_dirs::DirFailure;
use super::partitions::FetcherWatch;
use super::{Partitions, ReplicaManager, Touched};
use crate::channels::{Wakeup, rpc_config};
use crate::context::Context;
use crate::replica::{
    AskedFetch, Environment, FetchOutcome, FetchPhase, LeaderData, LeaderOffsets, Partition,
};
use crate::{BrokerOptions, Key};

/// The timestamps with which ListOffsets asks for the log end and for the log start.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

const FETCH_VERSION: i16 = 16;
const LIST_OFFSETS_VERSION: i16 = 9;

pub(super) struct Fetchers {
    rpc: RpcClient<Call>,
    by_leader: ByLeader,
    next_call: u64,
    /// The fetchers that may have something to send.
    ready: Vec<BrokerId>,
    /// A buffer that is empty between events, and kept to avoid an allocation.
    replies: Vec<Completion<Call>>,
}

/// The tag of a request. Numbers are never reused, so a restarted fetcher ignores old responses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Call {
    leader: BrokerId,
    number: u64,
}

/// The fetchers, sorted by leader. There are few, so a linear search is faster than a tree.
#[derive(Default)]
struct ByLeader(Vec<Fetcher>);

impl ByLeader {
    fn get(&self, leader: BrokerId) -> Option<&Fetcher> {
        self.0.iter().find(|fetcher| fetcher.leader == leader)
    }

    fn get_mut(&mut self, leader: BrokerId) -> Option<&mut Fetcher> {
        self.0.iter_mut().find(|fetcher| fetcher.leader == leader)
    }

    fn get_or_insert(&mut self, leader: BrokerId, peer: PeerId) -> &mut Fetcher {
        let at = self.0.partition_point(|fetcher| fetcher.leader < leader);
        if self.0.get(at).is_none_or(|fetcher| fetcher.leader != leader) {
            let fetcher = Fetcher {
                leader,
                peer,
                partitions: IndexMap::default(),
                last_turn: 0,
                awake: FetcherWatch::default(),
                session: FetchSessionHandler::default(),
                in_flight: None,
                wake_at: None,
                io_wait: None,
            };
            self.0.insert(at, fetcher);
        }
        &mut self.0[at]
    }
}

struct Fetcher {
    leader: BrokerId,
    peer: PeerId,
    /// Each partition with its rank in the order of a request. One that received records moves to
    /// the end, so that none starves.
    partitions: IndexMap<Key, u64, FxBuildHasher>,
    last_turn: u64,
    awake: FetcherWatch,
    session: FetchSessionHandler<(Uuid, i32), PartitionRequest>,
    in_flight: Option<InFlight>,
    /// The end of the earliest delay, when no partition can be fetched before it.
    wake_at: Option<Time>,
    /// The disk is still writing the records of the last response.
    io_wait: Option<IoWait>,
}

struct InFlight {
    number: u64,
    request: Request,
}

enum Request {
    /// Asks for the partitions of the session.
    Fetch,
    /// Asks for the leader's log end, for partitions whose offset is out of range.
    LogEnd(Few<(Key, AskedFetch)>),
    /// Asks for the leader's log start. The map has the log ends from the previous response.
    LogStart(Vec<(Key, AskedFetch)>, BTreeMap<Key, Offset>),
}

impl Fetchers {
    pub fn new(world: &World, options: &BrokerOptions) -> Fetchers {
        // ReplicaFetcherBlockingSend reconnects at once. Only replica.fetch.backoff.ms delays a
        // fetcher.
        let config = rpc_config(options, "fetcher-0", Duration::ZERO);
        Fetchers {
            rpc: RpcClient::new(config, world.rng("replica-fetchers")),
            by_leader: ByLeader::default(),
            next_call: 0,
            ready: Vec::new(),
            replies: Vec::new(),
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        let mut deadline = self.rpc.deadline();
        for fetcher in &self.by_leader.0 {
            deadline = Time::earliest([deadline, fetcher.wake_at]);
        }
        deadline
    }

    /// Fetches `key` from `leader` from now on.
    pub fn add(&mut self, key: Key, leader: BrokerId, address: &HostPort) {
        let peer = self.rpc.peer(address);
        let fetcher = self.by_leader.get_or_insert(leader, peer);
        fetcher.peer = peer;
        fetcher.last_turn += 1;
        fetcher.partitions.insert(key, fetcher.last_turn);
        fetcher.awake.borrow_mut().push(key);
        self.ready.push(leader);
    }

    /// Stops fetching `key`.
    pub fn remove(&mut self, key: Key) {
        for fetcher in &mut self.by_leader.0 {
            fetcher.partitions.swap_remove(&key);
            fetcher.session.want(key.to_pair(), None);
        }
    }

    /// The brokers from which `key` is fetched.
    pub fn sources(&self, key: Key) -> impl Iterator<Item = BrokerId> {
        let fetchers = self.by_leader.0.iter();
        fetchers.filter(move |it| it.partitions.contains_key(&key)).map(|it| it.leader)
    }

    /// Stops the fetchers that have nothing left to fetch (`shutdownIdleFetcherThreads`).
    pub fn stop_idle(&mut self, net: &mut Endpoint) {
        for idle in self.by_leader.0.extract_if(.., |fetcher| fetcher.partitions.is_empty()) {
            // The request in flight is dropped.
            self.rpc.disconnect(idle.peer, net, &mut Vec::new());
        }
    }
}

impl Fetcher {
    /// Tells the session what to ask of the partitions that are awake. Returns those whose offset
    /// is out of range, and the end of the earliest delay.
    fn visit_awake(
        &mut self,
        cx: &Context,
        partitions: &mut Partitions,
        fetches_too_much: bool,
    ) -> (Few<(Key, AskedFetch)>, Option<Time>) {
        let mut awake = self.awake.take();
        awake.retain(|key| self.partitions.contains_key(key));
        awake.sort_unstable();
        awake.dedup();

        let mut out_of_range = Few::new();
        let mut wake_at = None;
        for key in awake {
            let hosted = &mut partitions[&key];
            let has_resumed = hosted.partition.end_delay(cx.now);
            if has_resumed {
                cx.observe(Observation::Detail(Detail::FollowerResumes(key.follower(cx.env.id))));
            }

            let mut request = partition_request(cx, &hosted.partition);
            let mut may_rest = false;

            match hosted.partition.fetch_state().map(|fetch| (fetch.phase, fetch)) {
                Some((FetchPhase::OutOfRange, fetch)) => {
                    let leader_epoch = hosted.partition.leader_epoch();
                    out_of_range.push((key, AskedFetch { leader_epoch, offset: fetch.offset }));
                }
                // `RemoteLeaderEndPoint.shouldFollowerThrottle`
                Some((FetchPhase::Ready, fetch))
                    if hosted.throttled.as_follower && fetch.lag != Some(0) =>
                {
                    if fetches_too_much {
                        // Kafka's thread also backs off when it has nothing to send (`maybeFetch`).
                        let until = cx.now + cx.options.config.replica_fetch_backoff;
                        wake_at = Time::earliest([wake_at, Some(until)]);
                        request = None;
                    }
                }
                Some((FetchPhase::DelayedUntil(at), _)) => {
                    wake_at = Time::earliest([wake_at, Some(at)])
                }
                Some((FetchPhase::Ready | FetchPhase::Failed, _)) | None => may_rest = true,
            }

            self.session.want(key.to_pair(), request);
            if may_rest {
                partitions.rest_in_fetcher(key, &self.awake);
            } else {
                self.awake.borrow_mut().push(key);
            }
        }
        (out_of_range, wake_at)
    }

    fn next_request(&mut self, cx: &Context) -> FollowerRequest {
        let mut session = self.session.next_request();
        // Only the first partition with records may exceed the size limit (KIP-74).
        session.partitions.sort_unstable_by_key(|&((topic_id, index), _)| {
            self.partitions[&Key { topic_id, index }]
        });

        let Context { env, options, .. } = cx;
        let has_epochs = env.image.metadata_version() >= MetadataVersion::REPLICA_EPOCHS;
        FollowerRequest {
            replica: env.id,
            replica_epoch: if has_epochs { env.broker_epoch } else { BrokerEpoch::NONE },
            max_wait_ms: millis_of(options.config.replica_fetch_wait_max),
            bytes_min: options.config.replica_fetch_min_bytes,
            bytes_max: options.config.replica_fetch_response_max_bytes,
            session,
        }
    }

    /// Asserts that the session has the current position of a partition, even if the partition
    /// rests. Each session epoch checks another one.
    fn audit(&self, cx: &Context, partitions: &Partitions, epoch: i32) {
        let index = epoch as usize % self.partitions.len();
        let (key, _) = self.partitions.get_index(index).expect("below the length");
        let hosted = &partitions[key];

        let position = |request: PartitionRequest| {
            (
                request.current_leader_epoch,
                request.offset,
                request.last_fetched_epoch,
                request.log_start,
            )
        };
        let asked = self.session.asked().get(&key.to_pair()).copied().map(position);
        let wanted = partition_request(cx, &hosted.partition).map(position);
        let is_throttled = asked.is_none() && hosted.throttled.as_follower;
        assert!(asked == wanted || is_throttled, "a session has the position of each partition");
    }

    /// Checks a fetcher that has just decided to send no request.
    fn assert_may_rest(&self, partitions: &Partitions) {
        let is_given_up = |key: &Key| {
            let fetch = partitions[key].partition.fetch_state();
            fetch.is_none_or(|fetch| fetch.phase == FetchPhase::Failed)
        };
        assert!(
            self.wake_at.is_some() || self.partitions.keys().all(is_given_up),
            "a follower has a request in flight or a timer, until it gives its partition up"
        );
    }

    fn move_to_end(&mut self, key: Key) {
        if let Some(turn) = self.partitions.get_mut(&key) {
            self.last_turn += 1;
            *turn = self.last_turn;
        }
    }
}

impl ReplicaManager {
    /// Lets every idle fetcher send its next request.
    pub(super) fn drive_fetchers(&mut self, cx: &Context, net: &mut Endpoint) {
        let fetches_too_much = self.fetches_too_much(cx);
        while let Some(leader) = self.fetchers.ready.pop() {
            let Some(fetcher) = self.fetchers.by_leader.get_mut(leader) else { continue };
            if self.is_closed || fetcher.in_flight.is_some() {
                continue;
            }
            fetcher.wake_at = None;
            if let Some(wait) = fetcher.io_wait {
                if !cx.connections.disk().is_over(cx.now, wait) {
                    fetcher.wake_at = cx.connections.disk().over_at(wait);
                    continue;
                }
                fetcher.io_wait = None;
            }

            let (out_of_range, wake_at) =
                fetcher.visit_awake(cx, &mut self.partitions, fetches_too_much);
            if !out_of_range.is_empty() {
                self.ask(cx, leader, Request::LogEnd(out_of_range), net);
            } else if fetcher.session.wants_any() {
                self.ask(cx, leader, Request::Fetch, net);
            } else {
                fetcher.wake_at = wake_at;
                fetcher.assert_may_rest(&self.partitions);
            }
        }
    }

    fn ask(&mut self, cx: &Context, leader: BrokerId, request: Request, net: &mut Endpoint) {
        let Fetchers { rpc, by_leader, next_call, .. } = &mut self.fetchers;
        let fetcher = by_leader.get_mut(leader).expect("asked of a fetcher that exists");
        assert!(fetcher.in_flight.is_none(), "a fetcher has one request in flight");

        *next_call += 1;
        let call = Call { leader, number: *next_call };
        let timeout = cx.options.config.replica_socket_timeout;
        let peer = fetcher.peer;

        match &request {
            Request::Fetch => {
                let fetch = fetcher.next_request(cx);
                fetcher.audit(cx, &self.partitions, fetch.session.epoch);
                rpc.send(cx.now, peer, FETCH_VERSION, &fetch, timeout, call, net)
            }
            Request::LogEnd(asked) => {
                let list = list_offsets_request(&cx.env, &self.partitions, asked, LATEST);
                rpc.send(cx.now, peer, LIST_OFFSETS_VERSION, &list, timeout, call, net)
            }
            Request::LogStart(asked, _) => {
                let list = list_offsets_request(&cx.env, &self.partitions, asked, EARLIEST);
                rpc.send(cx.now, peer, LIST_OFFSETS_VERSION, &list, timeout, call, net)
            }
        }
        fetcher.in_flight = Some(InFlight { number: call.number, request });
    }

    /// Lets every fetcher continue after a disk stall.
    pub fn wake_fetchers(&mut self) {
        self.fetchers.ready.extend(self.fetchers.by_leader.0.iter().map(|fetcher| fetcher.leader));
    }

    /// Handles the leaders' responses, and wakes the fetchers whose delay is over.
    pub fn poll_fetchers(&mut self, cx: &mut Context, wakeup: &mut Wakeup<'_>, net: &mut Endpoint) {
        let mut replies = std::mem::take(&mut self.fetchers.replies);
        wakeup.poll_into(cx.now, &mut self.fetchers.rpc, net, &mut replies);

        // Each leader has one request in flight, so the order of the completions does not matter.
        while let Some(reply) = replies.pop() {
            let leader = reply.tag.leader;
            let Some(fetcher) = self.fetchers.by_leader.get_mut(leader) else { continue };
            let Some(in_flight) = fetcher.in_flight.take_if(|f| f.number == reply.tag.number)
            else {
                continue;
            };

            self.fetchers.ready.push(leader);
            cx.connections.work_for(None);
            match reply.result {
                Ok(reply) => self.on_fetcher_response(cx, leader, in_flight.request, &reply, net),
                Err(_) => {
                    if matches!(in_flight.request, Request::Fetch) {
                        fetcher.session.on_failure();
                    }
                    self.delay_all(cx, leader);
                }
            }

            // In Kafka the fetcher's thread also writes the records, so the fetcher waits for the
            // disk.
            let wait = cx.connections.disk().take_wait();
            if let Some(fetcher) = self.fetchers.by_leader.get_mut(leader) {
                fetcher.io_wait = wait;
            }
        }
        self.fetchers.replies = replies;

        if wakeup.is_timer() {
            for fetcher in &self.fetchers.by_leader.0 {
                if fetcher.wake_at.is_some_and(|at| at <= cx.now) {
                    self.fetchers.ready.push(fetcher.leader);
                }
            }
        }
    }

    fn on_fetcher_response(
        &mut self,
        cx: &Context,
        leader: BrokerId,
        request: Request,
        reply: &Reply,
        net: &mut Endpoint,
    ) {
        match request {
            Request::Fetch => self.on_fetched(cx, leader, reply),
            Request::LogEnd(asked) => self.on_log_ends(cx, leader, &asked, reply, net),
            Request::LogStart(asked, ends) => self.on_log_starts(cx, &asked, &ends, reply),
        }
    }

    /// Notes the leader's log ends, and asks for its log starts next.
    fn on_log_ends(
        &mut self,
        cx: &Context,
        leader: BrokerId,
        asked: &[(Key, AskedFetch)],
        reply: &Reply,
        net: &mut Endpoint,
    ) {
        let mut known = Vec::new();
        let mut ends = BTreeMap::new();
        for (key, asked, response) in self.list_offsets_responses(asked, reply) {
            match response {
                Ok(end) => {
                    known.push((key, asked));
                    ends.insert(key, end);
                }
                Err(error) => self.on_leader_offsets_refused(cx, key, asked, error),
            }
        }

        if !known.is_empty() {
            self.ask(cx, leader, Request::LogStart(known, ends), net);
        }
    }

    /// Both bounds of the leader's logs are known now, so the followers can move into that range.
    fn on_log_starts(
        &mut self,
        cx: &Context,
        asked: &[(Key, AskedFetch)],
        ends: &BTreeMap<Key, Offset>,
        reply: &Reply,
    ) {
        for (key, asked, response) in self.list_offsets_responses(asked, reply) {
            let Some(hosted) = self.partitions.get_mut(&key) else { continue };
            match response {
                Ok(log_start) => {
                    let offsets = LeaderOffsets { log_start, log_end: ends[&key] };
                    let dir = hosted.dir;
                    match hosted.partition.on_leader_offsets(cx.now, &cx.env, asked, offsets) {
                        Ok(_) => self.checkpoint_truncation(cx),
                        Err(error) => self.fail_log_dir(cx, DirFailure { dir, error }),
                    }
                }
                Err(error) => self.on_leader_offsets_refused(cx, key, asked, error),
            }
        }
    }

    /// The leader's result for each requested partition. A missing result counts as an error.
    fn list_offsets_responses(
        &self,
        asked: &[(Key, AskedFetch)],
        reply: &Reply,
    ) -> Vec<(Key, AskedFetch, Result<Offset, ErrorCode>)> {
        let response = reply.decode::<ListOffsetsRequest>().unwrap_or_default();
        let offset_of = |key: Key| {
            let name = &self.partitions.get(&key)?.partition.topic_partition().topic;
            let topic = response.topics.iter().find(|t| t.name == *name)?;
            let partition = topic.partitions.iter().find(|p| p.partition_index == key.index)?;
            Some(match ErrorCode::try_from_code(partition.error_code) {
                Some(error) => Err(error),
                None if partition.offset < 0 => Err(ErrorCode::UnknownServerError),
                None => Ok(Offset(partition.offset)),
            })
        };

        let missing = Err(ErrorCode::UnknownServerError);
        asked.iter().map(|&(key, asked)| (key, asked, offset_of(key).unwrap_or(missing))).collect()
    }

    fn on_leader_offsets_refused(
        &mut self,
        cx: &Context,
        key: Key,
        asked: AskedFetch,
        error: ErrorCode,
    ) {
        let Some(hosted) = self.partitions.get_mut(&key) else { return };
        let outcome = hosted.partition.on_leader_offsets_refused(asked, error);
        if outcome == FetchOutcome::Retry {
            hosted.partition.delay_fetching(cx.now + cx.options.config.replica_fetch_backoff);
        }
    }

    fn on_fetched(&mut self, cx: &Context, leader: BrokerId, reply: &Reply) {
        let fetcher = self.fetchers.by_leader.get_mut(leader).expect("it has sent the request");
        let Ok(mut response) = reply.decode_fetch() else {
            fetcher.session.on_failure();
            return self.delay_all(cx, leader);
        };

        fetcher.session.on_response(response.error, response.session_id);
        match response.error {
            None => {}
            // A full request follows at once (`RemoteLeaderEndPoint.fetch`).
            Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) => return,
            Some(_) => return self.delay_all(cx, leader),
        }

        let mut partitions = response.partitions.iter_mut();
        for topic in &response.topics {
            for data in partitions.by_ref().take(topic.partitions) {
                let key = Key::new(topic.id, data.index);
                let fetcher = self.fetchers.by_leader.get(leader);
                let Some(request) =
                    fetcher.and_then(|fetcher| fetcher.session.asked().get(&key.to_pair()))
                else {
                    continue;
                };
                let asked = AskedFetch {
                    leader_epoch: request.current_leader_epoch,
                    offset: request.offset,
                };
                self.on_fetched_partition(cx, leader, key, asked, data);
            }
        }
    }

    fn on_fetched_partition(
        &mut self,
        cx: &Context,
        leader: BrokerId,
        key: Key,
        asked: AskedFetch,
        data: &mut PartitionResponse,
    ) {
        let Some(hosted) = self.partitions.get_mut(&key) else { return };
        let dir = hosted.dir;
        let wall_clock_ms = cx.world.wall_clock_ms();
        let data = leader_data(data);

        let result =
            hosted.partition.on_fetch_response(cx.now, &cx.env, asked, &data, wall_clock_ms);
        let outcome = match result {
            Ok(outcome) => outcome,
            Err(error) => return self.fail_log_dir(cx, DirFailure { dir, error }),
        };

        match outcome {
            FetchOutcome::Applied { appended, high_watermark_changed } => {
                if hosted.throttled.as_follower && appended {
                    self.replication_rates.fetched.record(cx.now, data.records.len() as f64);
                }
                if high_watermark_changed {
                    self.touched.push((key, Touched::LogEnd));
                }
                if appended && let Some(fetcher) = self.fetchers.by_leader.get_mut(leader) {
                    fetcher.move_to_end(key);
                }
            }
            FetchOutcome::Retry => {
                hosted.partition.delay_fetching(cx.now + cx.options.config.replica_fetch_backoff);
            }
            FetchOutcome::Truncated => self.checkpoint_truncation(cx),
            FetchOutcome::Ignored | FetchOutcome::OutOfRange | FetchOutcome::Failed => {}
        }
    }

    /// The whole request failed, so all partitions of this leader wait for the backoff.
    #[cold]
    fn delay_all(&mut self, cx: &Context, leader: BrokerId) {
        let Some(fetcher) = self.fetchers.by_leader.get(leader) else { return };
        for key in fetcher.partitions.keys() {
            if let Some(hosted) = self.partitions.get_mut(key) {
                hosted.partition.delay_fetching(cx.now + cx.options.config.replica_fetch_backoff);
                cx.observe(Observation::Detail(Detail::FollowerBacksOff(key.follower(cx.env.id))));
            }
        }
    }
}

/// What a follower asks of its leader, if it is ready to fetch.
fn partition_request(cx: &Context, partition: &Partition) -> Option<PartitionRequest> {
    let asked = partition.next_fetch()?;
    Some(PartitionRequest {
        index: partition.topic_partition().partition,
        current_leader_epoch: asked.leader_epoch,
        offset: asked.offset,
        last_fetched_epoch: partition.fetch_state()?.last_fetched_epoch,
        log_start: partition.log().log_start(),
        bytes_max: cx.options.config.replica_fetch_max_bytes,
    })
}

fn list_offsets_request(
    env: &Environment,
    partitions: &Partitions,
    asked: &[(Key, AskedFetch)],
    timestamp: i64,
) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for &(key, AskedFetch { leader_epoch, .. }) in asked {
        let Some(hosted) = partitions.get(&key) else { continue };
        let name = &hosted.partition.topic_partition().topic;
        let data = ListOffsetsPartition::default()
            .with_partition_index(key.index)
            .with_current_leader_epoch(leader_epoch.0)
            .with_timestamp(timestamp);
        match topics.iter_mut().find(|t| t.name == *name) {
            Some(topic) => topic.partitions.push(data),
            None => topics.push(
                ListOffsetsTopic::default().with_name(name.clone()).with_partitions(vec![data]),
            ),
        }
    }
    ListOffsetsRequest::default().with_replica_id(env.id.0.into()).with_topics(topics)
}

/// Takes the records out of a response.
fn leader_data(data: &mut PartitionResponse) -> LeaderData {
    LeaderData {
        error: data.error,
        high_watermark: data.high_watermark,
        log_start: data.log_start,
        diverging_epoch: data.diverging_epoch.filter(|(epoch, _)| epoch.0 >= 0),
        records: std::mem::take(&mut data.records).into_bytes(),
    }
}
