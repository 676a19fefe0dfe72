//! Golden scripts for the replicas of one partition: how they lead, follow and part.
//!
//! Brokers 1, 2, … have a log each. A record is a letter: `0:ab|c 2:d` is a log with records of
//! leader epochs 0 and 2, and its high watermark after `b`; deleted records are dots. Time stands
//! still except for `advance`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use faultline_config::Isolation;
use faultline_log::{Appender, Log, LogConfig, LogDirectory, batch};
use faultline_protocol::defect::Defects;
use faultline_protocol::observe::{LogEvent, ReplicaEvent};
use faultline_protocol::{LeaderEpoch, PartitionEpoch};
use faultline_server::metadata::{BrokerRegistration, PartitionState};
use faultline_testkit::log::{Machine, TOPIC_ID, batch_of, orders};
use faultline_testkit::script::{self, Args};
use faultline_world::{Disk, HostPort};

use super::follower::truncation_offset;
use super::isr::IsrState;
use super::*;

#[test]
fn scripts_have_their_golden_output() {
    script::check("replica/testdata", |text| {
        Machine::run(|machine| async move {
            let mut bench = Bench::new(machine.disk());
            script::run(text, |args| bench.execute(args))
        })
    });
}

struct Bench {
    disk: Disk,
    now: Time,
    clusters: i32,
    nodes: BTreeMap<i32, Node>,
    /// The leader that the controller elected last.
    leader: i32,
    leader_epoch: i32,
    partition_epoch: i32,
    next_letter: u8,
    out: String,
}

struct Node {
    env: Environment,
    partition: Partition,
    /// Its last fetch, and the response.
    fetched: Option<(AskedFetch, LeaderData)>,
    proposal: Option<IsrProposal>,
    told: Rc<RefCell<Told>>,
    shown: String,
    _directory: LogDirectory,
}

/// The observations of a replica.
struct Told {
    high_watermark: Offset,
    truncations: Vec<String>,
}

fn letters(records: &Bytes) -> String {
    let batches = batch::split(records, true).unwrap();
    // A batch ends with the value of its record and the number of its headers.
    batches.iter().map(|batch| batch.bytes[batch.bytes.len() - 2] as char).collect()
}

fn log_line(log: &Log) -> String {
    let records = log.read(log.log_start(), log.log_end(), 1 << 20, true).unwrap().into_bytes();
    let records = ".".repeat(log.log_start().0 as usize) + &letters(&records);
    let mut line = String::new();
    for offset in 0..=records.len() {
        for (epoch, _) in
            log.epochs().entries().iter().filter(|(_, start)| start.0 == offset as i64)
        {
            write!(line, " {epoch}:").unwrap();
        }
        line += if log.high_watermark().0 == offset as i64 { "|" } else { "" };
        line += records.get(offset..=offset).unwrap_or("");
    }
    line.trim_start().to_owned()
}

impl Node {
    fn new(disk: &Disk, path: &str, id: i32, image: MetadataImage) -> Node {
        let told =
            Rc::new(RefCell::new(Told { high_watermark: Offset::ZERO, truncations: Vec::new() }));
        let listener = told.clone();
        let env = Environment {
            id: BrokerId(id),
            machine: format!("broker-{id}").into(),
            observer: Rc::new(move |_, _, observation| match observation {
                Observation::Replica(_, ReplicaEvent::HighWatermark { offset, .. }) => {
                    listener.borrow_mut().high_watermark = offset;
                }
                Observation::Log(_, LogEvent::Truncated { from, to, reason }) => {
                    listener
                        .borrow_mut()
                        .truncations
                        .push(format!("{id} truncates from {from} to {to}: {reason:?}"));
                }
                _ => {}
            }),
            broker_epoch: BrokerEpoch(id.into()),
            replica_lag_time_max: Duration::from_secs(30),
            image,
        };
        let config = LogConfig::default();
        let opened = LogDirectory::open(
            disk.clone(),
            path,
            |_| LogConfig::default(),
            uuid::Uuid::nil,
            Defects::NONE,
        )
        .unwrap();
        let mut directory = opened.0;
        let log = directory.create_log(&orders(), TOPIC_ID, config).unwrap();
        let partition = Partition::new(orders(), log, 1, true);
        Node {
            env,
            partition,
            fetched: None,
            proposal: None,
            told,
            shown: String::new(),
            _directory: directory,
        }
    }

    fn line(&self) -> String {
        let (leader, epoch) = (self.partition.leader, self.partition.leader_epoch());
        let role = match (self.partition.isr_state(), self.partition.fetch_state()) {
            (Some(IsrState::Committed(isr)), _) => format!("leads in {epoch}, isr {isr:?}"),
            (Some(IsrState::PendingExpand { committed, maximal, .. }), _) => {
                format!("leads in {epoch}, isr {committed:?} or {maximal:?}")
            }
            (Some(IsrState::PendingShrink { committed, .. }), _) => {
                format!("leads in {epoch}, isr {committed:?} or less")
            }
            (None, None) => "rests".to_owned(),
            (None, Some(fetch)) => match fetch.phase {
                FetchPhase::Ready => format!("follows {leader} in {epoch}"),
                FetchPhase::DelayedUntil(_) => format!("follows {leader} in {epoch} later"),
                phase => format!("follows {leader} in {epoch}: {phase:?}"),
            },
        };
        let low_watermark = self
            .partition
            .low_watermark(&self.env)
            .filter(|_| self.partition.log().log_start().0 > 0);
        let low_watermark =
            low_watermark.map_or(String::new(), |offset| format!(", low watermark {offset}"));
        format!("{} has {}, {role}{low_watermark}", self.env.id, log_line(self.partition.log()))
    }
}

/// A consumer that reads uncommitted records too.
fn consumer(only_leader: bool) -> Reader {
    Reader::Consumer { only_leader, isolation: Isolation::ReadUncommitted }
}

impl Bench {
    fn new(disk: Disk) -> Bench {
        Bench {
            disk,
            now: Time::ZERO,
            clusters: 0,
            nodes: BTreeMap::new(),
            leader: -1,
            leader_epoch: -1,
            partition_epoch: -1,
            next_letter: b'a',
            out: String::new(),
        }
    }

    fn execute(&mut self, args: &Args<'_>) -> String {
        match args.words[0] {
            "cluster" => self.cluster(args),
            "register" => self.register(args),
            "advance" => self.advance(args.at(1)),
            "elect" => self.elect(args),
            "append" => self.append(args),
            "ask" => _ = self.ask(args.at(1)),
            "receive" => _ = self.receive(args),
            "fetch" => _ = self.ask(args.at(1)) && self.receive(args).is_some(),
            "replicate" => self.replicate(args),
            "claim" => self.claim(args),
            "leader-offsets" => self.leader_offsets(args),
            "delay" => {
                let until = self.now + Duration::from_millis(args.at(2));
                self.node(args.at(1)).partition.delay_fetching(until);
            }
            "shrink" => {
                self.act(args.at(1), |partition, now, env| partition.maybe_shrink_isr(now, env))
            }
            "controller" => self.controller(args),
            "acked" => {
                let acknowledgement =
                    self.node(args.at(1)).partition.acknowledgement(Offset(args.at(2)));
                self.say(format_args!("{acknowledgement:?}"));
            }
            "consume" => self.consume(args),
            "offsets" => self.offsets(args),
            "wait" => self.wait(args),
            "preferred" => self.preferred(args),
            "refer" => self.refer(args),
            "delete-records" => self.delete_records(args),
            command => panic!("unknown command {command:?}"),
        }
        for (id, node) in &mut self.nodes {
            let mut told = node.told.borrow_mut();
            for line in told.truncations.drain(..) {
                writeln!(self.out, "{line}").unwrap();
            }
            assert_eq!(
                told.high_watermark,
                node.partition.log().high_watermark(),
                "as broker {id} told"
            );
            let line = node.line();
            if args.is_last && line != node.shown {
                writeln!(self.out, "{line}").unwrap();
                node.shown = line;
            }
        }
        std::mem::take(&mut self.out)
    }

    fn say(&mut self, line: impl std::fmt::Display) {
        writeln!(self.out, "{line}").unwrap();
    }

    fn node(&mut self, id: i32) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    /// Does something at broker `id`, which says what is to be done next.
    fn act(&mut self, id: i32, act: impl FnOnce(&mut Partition, Time, &Environment) -> Effects) {
        let now = self.now;
        let Node { env, partition, proposal, .. } = self.node(id);
        let before = partition.log().high_watermark();
        let effects = act(partition, now, env);
        assert_eq!(effects.high_watermark_advanced, partition.log().high_watermark() > before);
        if let Some(proposed) = effects.isr_proposal {
            let isr: Vec<String> =
                proposed.isr.iter().map(|(id, epoch)| format!("{id}@{epoch}")).collect();
            *proposal = Some(proposed);
            self.say(format_args!("{id} proposes isr {}", isr.join(" ")));
        }
    }

    /// `cluster COUNT [min-isr=1] [racks=a,b]`: all is new.
    fn cluster(&mut self, args: &Args<'_>) {
        let mut racks = args.list::<String>("racks").unwrap_or_default().into_iter();
        let mut image = MetadataImage::default();
        for id in 1..=args.at(1) {
            let registration = BrokerRegistration {
                id: BrokerId(id),
                epoch: BrokerEpoch(id.into()),
                incarnation: uuid::Uuid::nil(),
                endpoint: HostPort::new(format!("broker-{id}"), 9092),
                rack: racks.next(),
                fenced: false,
                in_controlled_shutdown: false,
                log_dirs: Vec::new(),
            };
            image.brokers.insert(registration.id, registration);
        }
        *self = Bench { clusters: self.clusters + 1, ..Bench::new(self.disk.clone()) };
        for id in 1..=args.at(1) {
            let mut node = Node::new(
                &self.disk,
                &format!("cluster-{}-{id}", self.clusters),
                id,
                image.clone(),
            );
            node.partition.set_min_insync_replicas(args.get("min-isr").unwrap_or(1));
            node.shown = node.line();
            self.nodes.insert(id, node);
        }
    }

    /// `register ID [epoch=N] [fenced|leaving|gone] [to=1,2]`: brokers hear of another
    /// registration.
    fn register(&mut self, args: &Args<'_>) {
        let id = BrokerId(args.at(1));
        for to in args.list("to").unwrap_or_else(|| self.nodes.keys().copied().collect()) {
            let brokers = &mut self.node(to).env.image.brokers;
            let broker = brokers.get_mut(&id).unwrap();
            (broker.fenced, broker.in_controlled_shutdown) =
                (args.has("fenced"), args.has("leaving"));
            broker.epoch = args.get("epoch").map_or(broker.epoch, BrokerEpoch);
            let epoch = broker.epoch;
            if args.has("gone") {
                brokers.remove(&id);
            }
            if to == id.0 {
                self.node(to).env.broker_epoch = epoch;
            }
        }
    }

    fn advance(&mut self, ms: u64) {
        self.now += Duration::from_millis(ms);
        for node in self.nodes.values_mut() {
            node.partition.end_delay(self.now);
        }
    }

    /// `elect LEADER [isr=1,2] [to=1,3]`: the brokers `to` hear of it. `epoch=` and
    /// `partition-epoch=`, if not the next.
    fn elect(&mut self, args: &Args<'_>) {
        let all: Vec<i32> = self.nodes.keys().copied().collect();
        self.leader = args.at(1);
        self.leader_epoch = args.get("epoch").unwrap_or(self.leader_epoch + 1);
        self.partition_epoch += 1;
        let state = PartitionState {
            replicas: all.iter().copied().map(BrokerId).collect(),
            isr: args
                .list("isr")
                .unwrap_or_else(|| all.clone())
                .into_iter()
                .map(BrokerId)
                .collect(),
            adding: Vec::new(),
            removing: Vec::new(),
            leader: BrokerId(self.leader),
            leader_epoch: LeaderEpoch(self.leader_epoch),
            partition_epoch: PartitionEpoch(
                args.get("partition-epoch").unwrap_or(self.partition_epoch),
            ),
            leader_recovering: false,
            directories: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
        };
        for id in args.list("to").unwrap_or(all) {
            let mut is_stale = false;
            self.act(id, |partition, now, env| match partition.apply(now, env, &state).unwrap() {
                Transition::BecameLeader(effects) => effects,
                transition => {
                    is_stale = transition == Transition::Stale;
                    Effects::default()
                }
            });
            if is_stale {
                self.say(format_args!("{id} knows better"));
            }
        }
    }

    /// `append LEADER [COUNT] [acks=-1]`
    fn append(&mut self, args: &Args<'_>) {
        for _ in 0..args.words.get(2).map_or(1, |_| args.at(2)) {
            let records = batch_of(1, 1, self.next_letter.into());
            self.next_letter += 1;
            let mut refused = None;
            self.act(args.at(1), |partition, now, env| {
                let appended = partition.append_as_leader(
                    now,
                    env,
                    &records,
                    Appender::CLIENT,
                    args.get("acks").unwrap_or(1),
                    0,
                );
                let high_watermark_advanced =
                    appended.as_ref().is_ok_and(|appended| appended.high_watermark_advanced);
                refused = appended.err();
                Effects { high_watermark_advanced, ..Effects::default() }
            });
            if let Some(error) = refused {
                self.say(error);
            }
        }
    }

    fn read(
        &mut self,
        id: i32,
        reader: Reader,
        request: &ReadRequest,
    ) -> Result<FetchedData, ErrorCode> {
        let mut response = None;
        self.act(id, |partition, now, env| {
            match partition.fetch(now, env, reader, request, true) {
                Ok((data, effects)) => {
                    response = Some(Ok(data));
                    effects
                }
                Err(ReplicaError::Refused(error)) => {
                    response = Some(Err(error));
                    Effects::default()
                }
                Err(ReplicaError::Io(error)) => panic!("{error}"),
            }
        });
        response.unwrap()
    }

    /// The follower fetches, if it does; the response is on its way.
    fn ask(&mut self, id: i32) -> bool {
        let Node { env, partition, .. } = self.node(id);
        let Some(asked) = partition.next_fetch() else {
            self.say(format_args!("{id} does not fetch"));
            return false;
        };
        assert_eq!(asked.offset, partition.log().log_end());
        let request = ReadRequest {
            current_leader_epoch: Some(asked.leader_epoch),
            last_fetched_epoch: partition
                .fetch_state()
                .map(|f| f.last_fetched_epoch)
                .filter(|e| *e != LeaderEpoch::NONE),
            log_start: partition.log().log_start(),
            ..request(asked.offset.0)
        };
        let (leader, reader) =
            (partition.leader.0, Reader::Follower { id: env.id, epoch: env.broker_epoch });
        let response = self.read(leader, reader, &request);
        let error = response.as_ref().err().copied();
        let data = response.unwrap_or(FetchedData {
            records: faultline_world::BytesList::new(),
            high_watermark: UNKNOWN_OFFSET,
            last_stable_offset: UNKNOWN_OFFSET,
            log_start: UNKNOWN_OFFSET,
            aborted_transactions: None,
            diverging_epoch: None,
            preferred_read_replica: None,
        });
        let FetchedData { records, high_watermark, log_start, diverging_epoch, .. } = data;
        let records = records.into_bytes();
        let data = LeaderData { error, high_watermark, log_start, diverging_epoch, records };
        self.node(id).fetched = Some((asked, data));
        true
    }

    /// The response comes; `error=` and `high-watermark=`: not as it was sent.
    fn receive(&mut self, args: &Args<'_>) -> Option<FetchOutcome> {
        let (id, now) = (args.at(1), self.now);
        let Node { env, partition, fetched, .. } = self.node(id);
        let (asked, mut data) = fetched.clone()?;
        data.error = args.named.get("error").map(|name| script::error_named(name)).or(data.error);
        data.high_watermark = args.get("high-watermark").map_or(data.high_watermark, Offset);
        let before = partition.log().high_watermark();
        let outcome = partition.on_fetch_response(now, env, asked, &data, 0).unwrap();
        match (outcome, data.error) {
            (FetchOutcome::Applied { high_watermark_changed, .. }, _) => {
                assert_eq!(high_watermark_changed, partition.log().high_watermark() != before);
            }
            (FetchOutcome::Truncated, _) => {}
            (_, None) => self.say(format_args!("{id}: {outcome:?}")),
            (_, Some(error)) => self.say(format_args!("{id}: {error:?}, {outcome:?}")),
        }
        Some(outcome)
    }

    /// Each of these followers fetches until there is nothing new.
    fn replicate(&mut self, args: &Args<'_>) {
        for id in &args.words[1..] {
            let args = Args { words: vec!["fetch", id], ..Args::default() };
            let has_all = FetchOutcome::Applied { appended: false, high_watermark_changed: false };
            let comes_to_rest =
                (0..20).any(|_| self.ask(args.at(1)) && self.receive(&args) == Some(has_all));
            assert!(comes_to_rest);
        }
    }

    /// `claim FOLLOWER OFFSET [start=0] [epoch=N]`: the leader hears that the follower's log ends
    /// there, whatever it holds.
    fn claim(&mut self, args: &Args<'_>) {
        let epoch =
            self.nodes.get(&args.at(1)).map_or(BrokerEpoch::NONE, |node| node.env.broker_epoch);
        let request = ReadRequest {
            log_start: Offset(args.get("start").unwrap_or(0)),
            current_leader_epoch: args.get("epoch").map(LeaderEpoch),
            ..request(args.at(2))
        };
        let reader = Reader::Follower { id: BrokerId(args.at(1)), epoch };
        if let Err(error) = self.read(self.leader, reader, &request) {
            self.say(format_args!("{error:?}"));
        }
    }

    /// `leader-offsets FOLLOWER START END`: where its leader's log begins and ends.
    fn leader_offsets(&mut self, args: &Args<'_>) {
        let now = self.now;
        let Node { env, partition, fetched, .. } = self.node(args.at(1));
        let leader = LeaderOffsets { log_start: Offset(args.at(2)), log_end: Offset(args.at(3)) };
        let outcome =
            partition.on_leader_offsets(now, env, fetched.as_ref().unwrap().0, leader).unwrap();
        if outcome != FetchOutcome::Truncated {
            self.say(format_args!("{outcome:?}"));
        }
    }

    /// `controller LEADER ok`, or an error: the response to its last proposal.
    fn controller(&mut self, args: &Args<'_>) {
        let proposal = self.node(args.at(1)).proposal.clone().unwrap();
        let result = if args.has("ok") {
            self.partition_epoch += 1;
            let partition_epoch = PartitionEpoch(self.partition_epoch);
            let isr = proposal.isr.iter().map(|(id, _)| *id).collect();
            Ok(CommittedIsr { leader_epoch: proposal.leader_epoch, partition_epoch, isr })
        } else {
            Err(script::error_named(args.words[2]))
        };
        self.act(args.at(1), |partition, now, env| {
            partition.on_alter_partition(now, env, proposal, result)
        });
    }

    /// `consume BROKER OFFSET [epoch=N] [old]`: `old` consumers know no followers (KIP-392).
    fn consume(&mut self, args: &Args<'_>) {
        let request = ReadRequest {
            current_leader_epoch: args.get("epoch").map(LeaderEpoch),
            ..request(args.at(2))
        };
        match self.read(args.at(1), consumer(args.has("old")), &request) {
            Ok(data) => self.say(format_args!("{:?}", letters(&data.records.into_bytes()))),
            Err(error) => self.say(format_args!("{error:?}")),
        }
    }

    /// `offsets BROKER [as-replica]`: what ListOffsets finds.
    fn offsets(&mut self, args: &Args<'_>) {
        let partition = &self.node(args.at(1)).partition;
        let isolation = (!args.has("as-replica")).then_some(Isolation::ReadUncommitted);
        let show = |found: Result<Option<OffsetAndTimestamp>, ReplicaError>| match found {
            Ok(found) => found.map_or("none".to_owned(), |found| found.offset.to_string()),
            Err(error) => error.to_string(),
        };
        let earliest = show(partition.earliest_offset(None, true).map(Some));
        let latest = show(partition.latest_offset(None, isolation, true).map(Some));
        let future = show(partition.offset_for_timestamp(i64::MAX, None, isolation, true));
        self.say(format_args!("earliest {earliest}, latest {latest}, of the future {future}"));
    }

    /// `wait FOLLOWER|consumer OFFSET [last-epoch=N] [bytes=1]`: what a fetch at broker 1 has
    /// waited for by now.
    fn wait(&mut self, args: &Args<'_>) {
        let reader = match args.words[1].parse() {
            Ok(id) => Reader::Follower { id: BrokerId(id), epoch: BrokerEpoch(id.into()) },
            Err(_) => consumer(true),
        };
        let last_fetched_epoch = args.get("last-epoch").map(LeaderEpoch);
        let request = ReadRequest {
            current_leader_epoch: Some(LeaderEpoch(0)),
            last_fetched_epoch,
            ..request(args.at(2))
        };
        let partition = &self.node(1).partition;
        let progress = partition.fetch_progress(reader, &request, args.get("bytes").unwrap_or(1));
        let is_idle = if partition.is_idle(reader, &request) { ", idle" } else { "" };
        self.say(format_args!("{progress:?}{is_idle}"));
    }

    /// `preferred BROKER RACK OFFSET...`: whom it sends a consumer of that rack to.
    fn preferred(&mut self, args: &Args<'_>) {
        let now = self.now;
        let Node { env, partition, .. } = self.node(args.at(1));
        let prefer =
            |at| partition.preferred_read_replica(now, env, args.words[2], Offset(args.at(at)));
        let preferred: Vec<String> = (3..args.words.len())
            .map(|at| prefer(at).map_or("nobody".to_owned(), |id| id.to_string()))
            .collect();
        self.say(preferred.join(" "));
    }

    /// `refer BROKER REPLICA epoch=N`: a consumer is sent there.
    fn refer(&mut self, args: &Args<'_>) {
        let request =
            ReadRequest { current_leader_epoch: args.get("epoch").map(LeaderEpoch), ..request(0) };
        match self.node(args.at(1)).partition.refer_to(BrokerId(args.at(2)), &request) {
            Ok(FetchedData { records, high_watermark, preferred_read_replica, .. }) => {
                let (records, preferred) =
                    (letters(&records.into_bytes()), preferred_read_replica.unwrap());
                self.say(format_args!("{records:?} of {high_watermark}, go to {preferred}"));
            }
            Err(error) => self.say(error),
        }
    }

    /// `delete-records LEADER OFFSET`
    fn delete_records(&mut self, args: &Args<'_>) {
        let now = self.now;
        let Node { env, partition, .. } = self.node(args.at(1));
        match partition.delete_records(now, env, Offset(args.at(2))) {
            Ok(offset) => self.say(format_args!("deleted once all begin at {offset}")),
            Err(error) => self.say(error),
        }
    }
}

fn request(offset: i64) -> ReadRequest {
    ReadRequest {
        offset: Offset(offset),
        current_leader_epoch: None,
        last_fetched_epoch: None,
        log_start: UNKNOWN_OFFSET,
        bytes_max: 1 << 20,
        at_least_one: true,
    }
}

#[test]
fn truncation_goes_to_where_the_logs_part() {
    // Epochs (epoch, start) of the follower, its log end, the leader's (epoch, end), where to cut.
    type Case = (&'static [(i32, i64)], i64, (i32, i64), i64, &'static str);
    let cases: [Case; 6] = [
        (&[(0, 0), (1, 5)], 9, (0, 7), 5, "ours of epoch 0 ends first"),
        (&[(0, 0), (2, 7)], 9, (0, 5), 5, "the leader's of epoch 0 ends first"),
        (&[(0, 0), (1, 5), (3, 8)], 9, (2, 7), 8, "epoch 2 unknown to us: the end of our epoch 1"),
        (&[(0, 0)], 4, (0, 9), 4, "never beyond our end"),
        (&[(5, 3)], 9, (-1, 7), 7, "a leader that does not know epochs"),
        (&[(5, 3)], 9, (3, -1), 2, "a leader without an epoch as old: the high watermark"),
    ];
    Machine::run(|machine| async move {
        for (at, (epochs, log_end, (leader_epoch, leader_end), expected, why)) in
            cases.into_iter().enumerate()
        {
            let mut node =
                Node::new(&machine.disk(), &format!("case-{at}"), 1, MetadataImage::default());
            let log = node.partition.log_mut();
            log.truncate_fully_and_start_at(Offset(epochs[0].1)).unwrap();
            for offset in epochs[0].1..log_end {
                let (epoch, _) = epochs.iter().rfind(|(_, start)| *start <= offset).unwrap();
                log.append_as_leader(&batch_of(1, 1, 0), LeaderEpoch(*epoch), 0).unwrap();
            }
            let (leader_epoch, leader_end) = (LeaderEpoch(leader_epoch), Offset(leader_end));
            let to =
                truncation_offset(log.epochs(), log.log_end(), Offset(2), leader_epoch, leader_end);
            assert_eq!(to, Offset(expected), "{why}");
        }
    });
}
