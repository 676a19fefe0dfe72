//! Stands in for a producer or a consumer of Apache Kafka that runs in a JVM (`Clients.java`). A
//! call becomes a line of JSON, and its result arrives later as a [`Reply`]. Java's clients only
//! log their retries and their resets of a position, so those are read from their log.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::rc::Rc;
use std::sync::LazyLock;
use std::vec::Drain;

use bytes::Bytes;
use faultline_client::{
    Attempt, ClientError, CommitError, CommitId, CommitResult, ConsumerError,
    ConsumerGroupMetadata, ConsumerRecord, DeliveryReport, GroupError, GroupNotice, Outcome,
    PositionReset, ProducerRecord, RebalanceEvent, RecordId, TransactionState, may_have_appended,
};
use faultline_config::{Acks, ConsumerConfig, ProducerConfig};
use faultline_protocol::detail::PositionStep;
use faultline_protocol::{ErrorCode, ErrorName, LeaderEpoch, Offset, ResetReason, TopicPartition};
use faultline_runner::clients::{ExternalConsumer, ExternalProducer, Offsets};
use faultline_world::name::Name;
use faultline_world::{Endpoint, Time};
use kafka_protocol::messages::{ApiKey, TopicName};
use regex::Regex;
use serde::Deserialize;
use serde_json::{Value as Json, json};

/// Carries calls to the JVM and replies back. A client is known by its `client.id`, such as
/// `producer-1.7`.
pub struct Bridge {
    send: Box<dyn Fn(Json)>,
    replies: RefCell<VecDeque<(String, Reply)>>,
    /// The clients that have not been killed.
    alive: RefCell<BTreeSet<String>>,
    silenced: RefCell<BTreeSet<String>>,
    clients: Cell<u64>,
}

#[derive(Deserialize, Debug, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum Reply {
    /// The producer has chosen a partition for this record.
    Placed(u64, Partition),
    /// Records have ended, each with its partition, its offset and its error. A batch is never
    /// split over two replies.
    Ended(Vec<(u64, Option<Partition>, i64, Option<Thrown>)>),
    /// A blocking call of a transactional producer has returned.
    Returned(Option<Thrown>),
    /// The producer with this id and epoch can only be closed.
    Fatal(Thrown, i64, i16),
    /// A poll has returned these records, and left these positions.
    Polled(Vec<Record>, Positions),
    /// A poll has thrown, perhaps about some positions.
    Threw(Thrown, Positions),
    /// The member has this generation and id.
    Member(i32, String),
    Assigned(Vec<Partition>),
    Revoked(Vec<Partition>),
    Lost(Vec<Partition>),
    /// The coordinator has accepted a commit, which may be an automatic one.
    Committed(Positions),
    /// The application's commit with this id has ended.
    CommitEnded(u64, Positions, Option<Thrown>),
    Closed(()),
    #[serde(skip)]
    Logged(Logged),
    /// The network has seen an EndTxn request of the producer.
    #[serde(skip)]
    SentEndTxn,
}

#[derive(Debug, PartialEq)]
enum Logged {
    Retry(TopicPartition, ErrorCode),
    /// The consumer abandons this position.
    Invalid(TopicPartition, Offset, ResetReason),
    /// The consumer has set a position by itself.
    Reset(TopicPartition, Offset),
    PollOverdue,
}

#[derive(Deserialize, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
struct Partition(TopicPartition);

impl TryFrom<String> for Partition {
    type Error = String;

    fn try_from(name: String) -> Result<Partition, String> {
        TopicPartition::parse(&name).map(Partition).ok_or(name)
    }
}

type Positions = BTreeMap<Partition, i64>;

/// A record's partition, offset and leader epoch, and the text that identifies it.
type Record = (Partition, i64, i32, Option<String>);

/// An exception: its class if the client has raised it by itself, and its error code.
#[derive(Deserialize, Debug, PartialEq)]
struct Thrown(String, i16);

impl Thrown {
    fn code(&self) -> ErrorCode {
        ErrorCode::try_from_code(self.1).unwrap_or(ErrorCode::UnknownServerError)
    }

    fn producer_error(&self) -> ClientError {
        match self.0.as_str() {
            "TimeoutException" => ClientError::Timeout,
            "BufferExhaustedException" => ClientError::BufferExhausted,
            "RecordTooLargeException" => ClientError::RecordTooLarge,
            "TransactionAbortedException" => ClientError::TransactionAborted,
            _ => ClientError::Broker(self.code()),
        }
    }

    fn commit_error(&self) -> CommitError {
        match self.0.as_str() {
            "CommitFailedException" => CommitError::CommitFailed,
            "RebalanceInProgressException" => CommitError::RebalanceInProgress,
            _ => CommitError::Broker(self.code()),
        }
    }
}

impl Bridge {
    pub fn new(send: impl Fn(Json) + 'static) -> Rc<Bridge> {
        let (replies, alive, silenced, clients) = Default::default();
        Rc::new(Bridge { send: Box::new(send), replies, alive, silenced, clients })
    }

    /// Whether a client has crashed. It must then neither commit nor leave its group, but the JVM
    /// can only close it.
    pub fn is_silenced(&self, client: &str) -> bool {
        self.silenced.borrow().contains(client)
    }

    /// The number of replies that wait for their clients.
    pub fn replies(&self) -> usize {
        self.replies.borrow().len()
    }

    /// Takes in a reply of the JVM.
    pub fn receive(&self, json: &str) -> serde_json::Result<()> {
        self.replies.borrow_mut().push_back(serde_json::from_str(json)?);
        self.drop_replies_to_killed();
        Ok(())
    }

    /// Takes in a line of the clients' log.
    pub fn overhear(&self, line: &str) {
        let Some((client, facts)) = parse_log_line(line) else { return };
        self.replies
            .borrow_mut()
            .extend(facts.into_iter().map(|fact| (client.to_owned(), Reply::Logged(fact))));
        self.drop_replies_to_killed();
    }

    /// Takes in a request of a client. Java's producer does not say whether `commitTransaction` has
    /// sent anything yet.
    pub fn note_request(&self, client: &str, frame: &[u8]) {
        if frame.starts_with(&(ApiKey::EndTxn as i16).to_be_bytes()) {
            self.replies.borrow_mut().push_back((client.to_owned(), Reply::SentEndTxn));
            self.drop_replies_to_killed();
        }
    }

    fn drop_replies_to_killed(&self) {
        self.replies.borrow_mut().retain(|(client, _)| self.alive.borrow().contains(client));
    }
}

/// Reads the client and its facts from a line of `Sender`, `FetchCollector`, `SubscriptionState` or
/// a heartbeat.
fn parse_log_line(line: &str) -> Option<(&str, Vec<Logged>)> {
    static PATTERNS: LazyLock<[Regex; 5]> = LazyLock::new(|| {
        [
            r"clientId=([^,\]]+)",
            r"on topic-partition (\S+), (?:splitting and )?retrying .* Error: ([A-Z_]+)",
            r"Fetch position FetchPosition\{offset=([0-9]+).* is out of range for partition (\S+), resetting offset",
            r"Truncation detected for partition (\S+) at offset FetchPosition\{offset=([0-9]+).*, resetting offset",
            r"(?:Resetting offset for partition \S+ to position|known to diverge) FetchPosition\{offset=([0-9]+)",
        ]
        .map(|pattern| Regex::new(pattern).expect("it is valid"))
    });

    let [client, retry, out_of_range, truncated, reset] = &*PATTERNS;
    let client = client.captures(line)?.get(1)?.as_str();
    let partition = TopicPartition::parse;
    let offset = |text: &str| text.parse().ok().map(Offset);

    let mut facts = Vec::new();
    if let Some(found) = retry.captures(line) {
        let mut codes = (-1..i16::from(u8::MAX)).filter_map(ErrorCode::try_from_code);
        facts.push(Logged::Retry(
            partition(&found[1])?,
            codes.find(|code| ErrorName(*code).to_string() == found[2])?,
        ));
    } else if let Some(found) = out_of_range.captures(line) {
        facts.push(Logged::Invalid(
            partition(&found[2])?,
            offset(&found[1])?,
            ResetReason::OutOfRange,
        ));
    } else if let Some(found) = truncated.captures(line) {
        facts.push(Logged::Invalid(
            partition(&found[1])?,
            offset(&found[2])?,
            ResetReason::Truncation,
        ));
    } else if line.to_lowercase().contains("consumer poll timeout has expired") {
        facts.push(Logged::PollOverdue);
    }

    if let Some(found) = reset.captures(line) {
        let named = line.split_once("for partition ")?.1.split(' ').next()?;
        facts.push(Logged::Reset(partition(named)?, offset(&found[1])?));
    }
    Some((client, facts))
}

/// One client in the JVM. Dropping it kills the client.
struct Remote {
    bridge: Rc<Bridge>,
    id: String,
}

impl Remote {
    /// Creates a client in the JVM. Only the settings that differ from our defaults are passed, so
    /// a wrong default of ours shows as a difference.
    fn open(
        bridge: &Rc<Bridge>,
        machine: Name,
        kind: &str,
        [mut set, defaults]: [BTreeMap<&str, String>; 2],
    ) -> Remote {
        let id = format!("{machine}.{}", bridge.clients.replace(bridge.clients.get() + 1));
        bridge.alive.borrow_mut().insert(id.clone());
        set.retain(|key, value| defaults.get(key) != Some(value));
        let remote = Remote { bridge: bridge.clone(), id };
        remote.call(kind, json!(set));
        remote
    }

    fn call(&self, name: &str, arguments: Json) {
        (self.bridge.send)(json!([self.id, name, arguments]));
    }

    /// Takes one reply at most, so that the application records each before it sees the next.
    fn next(&self) -> Option<Reply> {
        let (_, reply) =
            self.bridge.replies.borrow_mut().pop_front_if(|(client, _)| *client == self.id)?;
        Some(reply)
    }

    fn kill(&self) {
        let was_alive = self.bridge.alive.borrow_mut().remove(&self.id);
        if was_alive {
            self.call("kill", Json::Null);
            self.bridge.drop_replies_to_killed();
        }
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.kill();
    }
}

fn names<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Json {
    partitions.into_iter().map(|partition| partition.plain().to_string()).collect()
}

fn offsets_json(offsets: &Offsets) -> Json {
    offsets
        .iter()
        .map(|(partition, offset, epoch)| json!([partition.plain().to_string(), offset.0, epoch.0]))
        .collect()
}

pub struct Producer {
    remote: Remote,
    acks: Acks,
    next_id: u64,
    assigned: Vec<(RecordId, TopicPartition)>,
    reports: Vec<DeliveryReport>,
    attempts: Vec<Attempt>,
    /// A retried attempt may have appended the partition's records before this one.
    in_doubt: BTreeMap<TopicPartition, u64>,
    transaction: Option<TransactionState>,
    may_have_committed: bool,
    is_aborting: bool,
    fatal: Option<(ClientError, (i64, i16))>,
}

impl Producer {
    pub fn new(bridge: &Rc<Bridge>, machine: Name, config: &ProducerConfig) -> Producer {
        Producer {
            remote: Remote::open(
                bridge,
                machine,
                "producer",
                [config.entries(), ProducerConfig::default().entries()],
            ),
            acks: config.acks,
            next_id: 0,
            assigned: Vec::new(),
            reports: Vec::new(),
            attempts: Vec::new(),
            in_doubt: BTreeMap::new(),
            transaction: if config.transactional_id.is_empty() {
                None
            } else {
                Some(TransactionState::Initializing)
            },
            may_have_committed: false,
            is_aborting: false,
            fatal: None,
        }
    }

    /// Reports the outcome of a record. Java's producer does not say whether an expired batch was
    /// ever sent, so the outcome of that is unknown.
    fn end(
        &mut self,
        id: u64,
        partition: Option<TopicPartition>,
        offset: i64,
        error: Option<ClientError>,
    ) {
        let is_rejected = |error, partition| {
            matches!(error, ClientError::Broker(code) if !may_have_appended(code, self.acks))
                && self.in_doubt.get(&partition).is_none_or(|next| id >= *next)
        };
        let outcome = match error {
            None if offset < 0 => Outcome::Ok { offset: None },
            None => Outcome::Ok { offset: Some(Offset(offset)) },
            Some(error) if partition.is_none_or(|partition| is_rejected(error, partition)) => {
                Outcome::Failed { error }
            }
            Some(error) => Outcome::Unknown { error },
        };

        if let (Some(error), Some(state @ TransactionState::Open)) = (error, &mut self.transaction)
        {
            *state = TransactionState::AbortableError(error);
        }
        self.reports.push(DeliveryReport { id: RecordId(id), partition, outcome });
    }
}

impl ExternalProducer for Producer {
    fn on_timer(&mut self, _: &mut Endpoint) {
        match self.remote.next() {
            Some(Reply::Placed(id, Partition(partition))) => {
                self.assigned.push((RecordId(id), partition))
            }
            Some(Reply::Ended(records)) => {
                for (id, partition, offset, thrown) in records {
                    self.end(
                        id,
                        partition.map(|Partition(partition)| partition),
                        offset,
                        thrown.as_ref().map(Thrown::producer_error),
                    );
                }
            }
            Some(Reply::Returned(Some(thrown))) => {
                self.transaction = Some(TransactionState::AbortableError(thrown.producer_error()));
            }
            Some(Reply::Returned(None)) => {
                let stays_open = self.transaction == Some(TransactionState::SendingOffsets);
                self.transaction =
                    Some(if stays_open { TransactionState::Open } else { TransactionState::Ready });
                if self.is_aborting {
                    self.is_aborting = false;
                    self.may_have_committed = false;
                }
            }
            Some(Reply::SentEndTxn) => self.may_have_committed |= !self.is_aborting,
            Some(Reply::Fatal(thrown, id, epoch)) => {
                self.fatal.get_or_insert((thrown.producer_error(), (id, epoch)));
            }
            Some(Reply::Logged(Logged::Retry(partition, code))) => {
                if may_have_appended(code, self.acks) {
                    self.in_doubt.insert(partition, self.next_id);
                }
                // The log says neither which batch it is, nor which attempt.
                self.attempts.push(Attempt::Failed {
                    partition,
                    crc: 0,
                    number: 0,
                    error: ClientError::Broker(code),
                });
            }
            _ => {}
        }
    }

    fn send(&mut self, _: Time, record: ProducerRecord, _: &mut Endpoint) -> RecordId {
        let ProducerRecord { topic, partition, key, value, headers, timestamp_ms } = record;
        let text = |bytes: &Option<Bytes>| {
            bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        };
        let headers = Json::from_iter(
            headers.iter().map(|header| json!([header.key.as_str(), text(&header.value)])),
        );
        let id = self.next_id;
        self.next_id += 1;
        self.remote.call(
            "send",
            json!([id, topic.as_str(), partition, timestamp_ms, text(&key), text(&value), headers]),
        );
        RecordId(id)
    }

    fn init_transactions(&mut self, _: Time, _: &mut Endpoint) {
        self.remote.call("init", Json::Null);
    }

    fn begin_transaction(&mut self) {
        self.transaction = Some(TransactionState::Open);
        self.may_have_committed = false;
        self.remote.call("begin", Json::Null);
    }

    fn send_offsets_to_transaction(
        &mut self,
        _: Time,
        of: ConsumerGroupMetadata,
        next: Offsets,
        _: &mut Endpoint,
    ) {
        self.transaction = Some(TransactionState::SendingOffsets);
        let arguments = json!([
            offsets_json(&next),
            of.group_id,
            of.generation_id,
            of.member_id,
            of.group_instance_id
        ]);
        self.remote.call("offsets", arguments);
    }

    fn end_transaction(&mut self, _: Time, is_commit: bool, _: &mut Endpoint) {
        self.transaction = Some(TransactionState::Ending);
        self.is_aborting = !is_commit;
        self.remote.call(if is_commit { "commit" } else { "abort" }, Json::Null);
    }

    fn transaction(&self) -> Option<TransactionState> {
        self.transaction.map(|state| self.fatal_error().map_or(state, TransactionState::FatalError))
    }

    fn may_have_committed(&self) -> bool {
        self.may_have_committed
    }

    fn fatal_error(&self) -> Option<ClientError> {
        self.fatal.map(|(error, _)| error)
    }

    /// The JVM reports them only with a fatal error.
    fn id_and_epoch(&self) -> (i64, i16) {
        self.fatal.map_or((-1, -1), |(_, id_and_epoch)| id_and_epoch)
    }

    fn take_assigned(&mut self) -> Drain<'_, (RecordId, TopicPartition)> {
        self.assigned.drain(..)
    }

    fn take_reports(&mut self) -> Drain<'_, DeliveryReport> {
        self.reports.drain(..)
    }

    fn take_attempts(&mut self) -> Drain<'_, Attempt> {
        self.attempts.drain(..)
    }

    fn take_attempts_before_new_epoch(&mut self) -> Drain<'_, Attempt> {
        self.take_attempts()
    }

    fn kill(&mut self) {
        let Remote { bridge, id } = &self.remote;
        if self.transaction.is_some() {
            bridge.silenced.borrow_mut().insert(id.clone());
        }

        let has_sent_end = bridge.replies.borrow().contains(&(id.clone(), Reply::SentEndTxn));
        self.may_have_committed |= has_sent_end && !self.is_aborting;
        self.remote.kill();
    }
}

/// The state of the poll in the JVM, which lasts until it has news or another call waits.
#[derive(Default)]
enum Polling {
    #[default]
    No,
    Waiting,
    /// The application will not see the result, and the JVM takes the records back.
    Abandoned,
    Returned(Vec<Record>, Positions),
}

pub struct Consumer {
    remote: Remote,
    group: Option<ConsumerGroupMetadata>,
    assignment: BTreeSet<TopicPartition>,
    paused: BTreeSet<TopicPartition>,
    positions: BTreeMap<TopicPartition, Offset>,
    /// The positions that the consumer has abandoned and not yet replaced.
    invalid: BTreeMap<TopicPartition, (Offset, ResetReason)>,
    polling: Polling,
    last_commit: u64,
    /// The start of each pending commit of the application, by its id.
    committing: BTreeMap<u64, Time>,
    is_closed: bool,
    news: News,
}

/// The events that the application has not taken yet.
#[derive(Default)]
struct News {
    rebalances: Vec<RebalanceEvent>,
    commits: Vec<CommitResult>,
    notices: Vec<GroupNotice>,
    group_errors: Vec<GroupError>,
    errors: Vec<ConsumerError>,
    resets: Vec<PositionReset>,
    /// It stays empty, because Java's consumer does not show how it validates a position.
    steps: Vec<(TopicPartition, PositionStep)>,
}

fn offsets_of(positions: Positions) -> impl Iterator<Item = (TopicPartition, Offset)> {
    positions.into_iter().map(|(Partition(partition), offset)| (partition, Offset(offset)))
}

impl Consumer {
    pub fn new(bridge: &Rc<Bridge>, machine: Name, config: &ConsumerConfig) -> Consumer {
        let mut entries = config.entries();
        if let Some(id) = &config.group_id {
            entries.insert("group.id", id.clone());
        }
        if let Some(id) = &config.group_instance_id {
            entries.insert("group.instance.id", id.clone());
        }

        let group = config.group_id.clone().map(|group_id| ConsumerGroupMetadata {
            group_id,
            generation_id: -1,
            member_id: String::new(),
            group_instance_id: config.group_instance_id.clone(),
        });
        let remote = Remote::open(
            bridge,
            machine,
            "consumer",
            [entries, ConsumerConfig::default().entries()],
        );

        Consumer {
            remote,
            group,
            assignment: BTreeSet::new(),
            paused: BTreeSet::new(),
            positions: BTreeMap::new(),
            invalid: BTreeMap::new(),
            polling: Polling::No,
            last_commit: 0,
            committing: BTreeMap::new(),
            is_closed: false,
            news: News::default(),
        }
    }

    /// Forgets all about partitions whose owner changes, and returns them.
    fn forget(&mut self, partitions: Vec<Partition>) -> Vec<TopicPartition> {
        let partitions: Vec<_> =
            partitions.into_iter().map(|Partition(partition)| partition).collect();
        for partition in &partitions {
            self.assignment.remove(partition);
            self.paused.remove(partition);
            self.positions.remove(partition);
            self.invalid.remove(partition);
        }
        partitions
    }

    fn note_commit(&mut self, offsets: Positions, result: Result<(), CommitError>) {
        let id = CommitId(self.last_commit);
        let offsets = offsets_of(offsets).collect();
        self.news.commits.push(CommitResult {
            began_at: self.committing_since(),
            id,
            offsets,
            is_automatic: false,
            is_retried: false,
            result,
        });
    }

    fn note_thrown(&mut self, thrown: &Thrown, positions: Positions) {
        if positions.is_empty() {
            return self.news.group_errors.push(GroupError(thrown.code()));
        }

        self.news.errors.extend(offsets_of(positions).map(|(partition, position)| {
            match thrown.0.as_str() {
                "OffsetOutOfRangeException" => {
                    ConsumerError::OffsetOutOfRange { partition, position }
                }
                "LogTruncationException" => {
                    ConsumerError::LogTruncation { partition, position, divergent: None }
                }
                "NoOffsetForPartitionException" => {
                    ConsumerError::NoOffsetForPartition { partition }
                }
                _ => ConsumerError::Broker { partition, error: thrown.code() },
            }
        }));
    }

    /// Makes a call that uses or changes the positions. They must not be past records that the
    /// application has not seen.
    fn call_between_polls(&mut self, name: &str, arguments: Json) {
        if matches!(self.polling, Polling::Waiting | Polling::Returned(..)) {
            self.remote.call("take-back", Json::Null);
            self.polling = if self.has_fetched() { Polling::No } else { Polling::Abandoned };
        }
        self.remote.call(name, arguments);
    }
}

impl ExternalConsumer for Consumer {
    fn on_timer(&mut self, _: &mut Endpoint) {
        let Some(reply) = self.remote.next() else { return };
        match reply {
            Reply::Polled(records, positions) => {
                let is_awaited = matches!(self.polling, Polling::Waiting);
                self.polling =
                    if is_awaited { Polling::Returned(records, positions) } else { Polling::No };
            }
            Reply::Threw(thrown, positions) => self.note_thrown(&thrown, positions),
            Reply::Member(generation, id) => {
                if let Some(group) = &mut self.group {
                    group.generation_id = generation;
                    group.member_id = id.clone();
                }
            }
            Reply::Assigned(partitions) => {
                let partitions = self.forget(partitions);
                let generation = self.generation();
                self.assignment.extend(&partitions);
                self.news.rebalances.push(RebalanceEvent::Assigned { partitions, generation });
            }
            Reply::Revoked(partitions) => {
                let partitions = self.forget(partitions);
                self.news.rebalances.push(RebalanceEvent::Revoked(partitions));
            }
            Reply::Lost(partitions) => {
                let partitions = self.forget(partitions);
                if let Some(group) = &mut self.group {
                    group.generation_id = -1;
                }
                self.news.rebalances.push(RebalanceEvent::Lost(partitions));
            }
            Reply::Committed(offsets) => self.note_commit(offsets, Ok(())),
            Reply::CommitEnded(id, offsets, thrown) => {
                if let Some(thrown) = thrown {
                    self.note_commit(offsets, Err(thrown.commit_error()));
                }
                self.committing.remove(&id);
            }
            Reply::Closed(()) => self.is_closed = true,
            Reply::Logged(Logged::Invalid(partition, from, reason)) => {
                self.invalid.insert(partition, (from, reason));
            }
            Reply::Logged(Logged::Reset(partition, to)) => {
                if let Some((from, reason)) = self.invalid.remove(&partition) {
                    self.news.resets.push(PositionReset { partition, from, to, reason });
                }
            }
            Reply::Logged(Logged::PollOverdue) => self.news.notices.push(GroupNotice::PollOverdue),
            Reply::Logged(Logged::Retry(..))
            | Reply::Placed(..)
            | Reply::Ended(_)
            | Reply::Returned(_)
            | Reply::SentEndTxn
            | Reply::Fatal(..) => unreachable!("a consumer gets no reply of a producer"),
        }
    }

    fn poll(&mut self, _: Time, _: &mut Endpoint) -> Vec<ConsumerRecord> {
        let record = |(Partition(partition), offset, epoch, text): Record| ConsumerRecord {
            partition,
            topic_id: uuid::Uuid::nil(),
            offset: Offset(offset),
            leader_epoch: LeaderEpoch(epoch),
            timestamp_ms: -1,
            key: None,
            value: text.map(Bytes::from),
            headers: Vec::new(),
        };

        match take(&mut self.polling) {
            Polling::No => {
                self.remote.call("poll", Json::Null);
                self.polling = Polling::Waiting;
            }
            Polling::Returned(records, positions) => {
                self.positions = offsets_of(positions).collect();
                return records.into_iter().map(record).collect();
            }
            busy @ (Polling::Waiting | Polling::Abandoned) => self.polling = busy,
        }
        Vec::new()
    }

    /// Whether the next poll has something to do.
    fn has_fetched(&self) -> bool {
        matches!(self.polling, Polling::No | Polling::Returned(..))
    }

    fn assign(&mut self, partitions: Vec<TopicPartition>, _: &mut Endpoint) {
        self.assignment = partitions.into_iter().map(TopicPartition::plain).collect();
        self.remote.call("assign", names(&self.assignment));
    }

    fn subscribe(&mut self, topics: Vec<TopicName>) {
        self.remote.call("subscribe", topics.iter().map(|topic| topic.as_str()).collect());
    }

    fn seek(&mut self, partition: &TopicPartition, offset: Offset) -> bool {
        self.call_between_polls(
            "seek",
            offsets_json(&vec![(*partition, offset, LeaderEpoch::NONE)]),
        );
        self.positions.get_mut(partition).map(|position| *position = offset).is_some()
    }

    fn seek_to_beginning(&mut self, partitions: &[TopicPartition]) {
        self.positions.retain(|partition, _| !partitions.contains(partition));
        self.call_between_polls("seek-to-beginning", names(partitions));
    }

    fn seek_to_end(&mut self, partitions: &[TopicPartition]) {
        self.positions.retain(|partition, _| !partitions.contains(partition));
        self.call_between_polls("seek-to-end", names(partitions));
    }

    fn pause(&mut self, partitions: &[TopicPartition]) {
        if partitions.iter().filter(|partition| self.paused.insert(**partition)).count() > 0 {
            self.remote.call("pause", names(partitions));
        }
    }

    fn resume(&mut self, partitions: &[TopicPartition]) {
        if partitions.iter().filter(|partition| self.paused.remove(partition)).count() > 0 {
            self.remote.call("resume", names(partitions));
        }
    }

    fn commit(
        &mut self,
        now: Time,
        offsets: Option<Offsets>,
        is_sync: bool,
        _: &mut Endpoint,
    ) -> Option<CommitId> {
        self.last_commit += 1;
        self.committing.insert(self.last_commit, now);
        let arguments = json!([self.last_commit, is_sync, offsets.as_ref().map(offsets_json)]);
        match offsets {
            Some(_) => self.remote.call("commit", arguments),
            None => self.call_between_polls("commit", arguments),
        }
        Some(CommitId(self.last_commit))
    }

    fn close(&mut self, _: Time, _: &mut Endpoint) {
        self.call_between_polls("close", Json::Null);
    }

    fn kill(&mut self) {
        if !self.is_closed {
            self.remote.bridge.silenced.borrow_mut().insert(self.remote.id.clone());
        }
        self.remote.kill();
    }

    fn is_committing(&self, id: CommitId) -> bool {
        self.committing.contains_key(&id.0)
    }

    fn committing_since(&self) -> Option<Time> {
        self.committing.values().min().copied()
    }

    fn is_closed(&self) -> bool {
        self.is_closed
    }

    fn assignment(&self) -> Vec<TopicPartition> {
        self.assignment.iter().copied().collect()
    }

    fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.positions.get(&partition.plain()).copied()
    }

    fn group_metadata(&self) -> Option<&ConsumerGroupMetadata> {
        self.group.as_ref()
    }

    fn member_id(&self) -> &str {
        self.group.as_ref().map_or("", |group| &group.member_id)
    }

    fn generation(&self) -> i32 {
        self.group.as_ref().map_or(-1, |group| group.generation_id)
    }

    /// Java's consumer shows a generation only when it has its assignment.
    fn joined_generation(&self) -> i32 {
        self.generation()
    }

    fn take_rebalances(&mut self) -> Vec<RebalanceEvent> {
        take(&mut self.news.rebalances)
    }

    fn take_commits(&mut self) -> Vec<CommitResult> {
        take(&mut self.news.commits)
    }

    fn take_notices(&mut self) -> Vec<GroupNotice> {
        take(&mut self.news.notices)
    }

    fn take_group_errors(&mut self) -> Vec<GroupError> {
        take(&mut self.news.group_errors)
    }

    fn take_errors(&mut self) -> Drain<'_, ConsumerError> {
        self.news.errors.drain(..)
    }

    fn take_resets(&mut self) -> Drain<'_, PositionReset> {
        self.news.resets.drain(..)
    }

    fn take_steps(&mut self) -> Drain<'_, (TopicPartition, PositionStep)> {
        self.news.steps.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use faultline_world::real::RealEndpoint;

    use super::*;

    const POSITION: &str = "offsetEpoch=Optional[0], \
         currentLeader=LeaderAndEpoch{leader=Optional[broker-1:9092], epoch=1}}";

    /// A bridge without a JVM, and the names of the calls that it has sent.
    fn bridge() -> (Rc<Bridge>, Rc<RefCell<Vec<String>>>, Endpoint) {
        let calls = Rc::<RefCell<Vec<String>>>::default();
        let noted = calls.clone();
        let bridge =
            Bridge::new(move |call| noted.borrow_mut().push(call[1].as_str().unwrap().to_owned()));
        (bridge, calls, Endpoint::Real(RealEndpoint::new()))
    }

    #[test]
    fn a_commit_does_not_pass_records_that_the_application_has_not_seen() {
        let (bridge, calls, mut net) = bridge();
        let mut consumer = Consumer::new(&bridge, Name::of("c"), &ConsumerConfig::default());
        let polled = r#"["c.0", {"polled": [[["orders-0", 4, 0, "4"]], {"orders-0": 5}]}]"#;
        consumer.poll(Time::ZERO, &mut net);
        consumer.commit(Time::ZERO, None, false, &mut net);
        bridge.receive(polled).unwrap();
        consumer.on_timer(&mut net);
        assert!(consumer.poll(Time::ZERO, &mut net).is_empty());
        assert_eq!(*calls.borrow(), ["consumer", "poll", "take-back", "commit", "poll"]);
        bridge.receive(polled).unwrap();
        consumer.on_timer(&mut net);
        assert_eq!(consumer.poll(Time::ZERO, &mut net).len(), 1);
    }

    #[test]
    fn a_rejected_record_has_failed_unless_an_earlier_attempt_may_be_in_the_log() {
        let outcome = |retried: &str| {
            let (bridge, _, mut net) = bridge();
            let mut producer = Producer::new(&bridge, Name::of("p"), &ProducerConfig::default());
            producer.next_id = 1;
            bridge.overhear(&format!(
                "[Producer clientId=p.0] Got error produce response with correlation id 5 on \
                 topic-partition orders-0, retrying (0 attempts left). Error: {retried}"
            ));
            bridge.receive(r#"["p.0", {"ended": [[0, "orders-0", -1, ["", 19]]]}]"#).unwrap();
            for _ in 0..2 {
                producer.on_timer(&mut net);
            }
            producer.reports[0].outcome
        };
        let error = ClientError::Broker(ErrorCode::NotEnoughReplicas);
        assert_eq!(outcome("NOT_ENOUGH_REPLICAS"), Outcome::Failed { error });
        assert_eq!(
            outcome("NETWORK_EXCEPTION. Error Message: Disconnected from node 1"),
            Outcome::Unknown { error }
        );
    }

    #[test]
    fn a_producer_that_crashes_may_have_committed_only_if_it_has_sent_the_request() {
        let may_have_committed = |is_commit, request: ApiKey, steps| {
            let (bridge, _, mut net) = bridge();
            let config =
                ProducerConfig { transactional_id: "job".to_owned(), ..ProducerConfig::default() };
            let mut producer = Producer::new(&bridge, Name::of("p"), &config);
            producer.begin_transaction();
            producer.end_transaction(Time::ZERO, is_commit, &mut net);
            bridge.note_request("p.0", &(request as i16).to_be_bytes());
            for _ in 0..steps {
                producer.on_timer(&mut net);
            }
            producer.kill();
            assert!(bridge.is_silenced("p.0"), "it cannot commit later");
            producer.may_have_committed()
        };
        for steps in [0, 1] {
            assert!(may_have_committed(true, ApiKey::EndTxn, steps));
            assert!(!may_have_committed(true, ApiKey::Produce, steps));
            assert!(!may_have_committed(false, ApiKey::EndTxn, steps));
        }
    }

    #[test]
    fn a_truncation_is_read_from_the_log() {
        let line = format!(
            "[Consumer clientId=c.3, groupId=g] Truncation detected for partition orders-0 at \
             offset FetchPosition{{offset=9, {POSITION}, resetting offset to the first offset \
             known to diverge FetchPosition{{offset=4, {POSITION}"
        );
        let orders = TopicPartition::new("orders", 0);
        let facts = vec![
            Logged::Invalid(orders, Offset(9), ResetReason::Truncation),
            Logged::Reset(orders, Offset(4)),
        ];
        assert_eq!(parse_log_line(&line), Some(("c.3", facts)));
    }

    #[test]
    fn a_consumer_that_crashes_is_silenced_and_holds_up_no_other_client() {
        let (bridge, _, mut net) = bridge();
        let [mut first, mut second] =
            ["a", "b"].map(|name| Consumer::new(&bridge, Name::of(name), &Default::default()));
        bridge.receive(r#"["a.0", {"revoked": ["orders-0"]}]"#).unwrap();
        bridge.receive(r#"["b.1", {"assigned": ["orders-0"]}]"#).unwrap();
        second.on_timer(&mut net);
        assert!(second.assignment().is_empty(), "the revocation comes first");
        first.kill();
        second.on_timer(&mut net);
        assert_eq!(second.assignment(), [TopicPartition::new("orders", 0)]);
        assert!(bridge.is_silenced("a.0") && !bridge.is_silenced("b.1"));
    }
}
