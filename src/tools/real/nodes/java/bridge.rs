//! The connection to the JVM: the calls to its clients, their replies, and the facts in their log.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::LazyLock;

use faultline_client::{ClientError, CommitError};
use faultline_protocol::{ErrorCode, ErrorName, Offset, ResetReason, TopicPartition};
use faultline_runner::clients::Offsets;
use faultline_world::name::Name;
use kafka_protocol::messages::ApiKey;
use regex::Regex;
use serde::Deserialize;
use serde_json::{Value as Json, json};

/// Carries calls to the JVM and replies back. A client is known by its `client.id`, such as
/// `producer-1.7`.
pub struct Bridge {
    send: Box<dyn Fn(Json)>,
    pub(super) replies: RefCell<VecDeque<(String, Reply)>>,
    /// The clients that have not been killed.
    alive: RefCell<BTreeSet<String>>,
    pub(super) silenced: RefCell<BTreeSet<String>>,
    clients: Cell<u64>,
}

#[derive(Deserialize, Debug, PartialEq)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Reply {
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
pub(super) enum Logged {
    Retry(TopicPartition, ErrorCode),
    /// The consumer abandons this position.
    Invalid(TopicPartition, Offset, ResetReason),
    /// The consumer has set a position by itself.
    Reset(TopicPartition, Offset),
    PollOverdue,
}

#[derive(Deserialize, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
pub(super) struct Partition(pub TopicPartition);

impl TryFrom<String> for Partition {
    type Error = String;

    fn try_from(name: String) -> Result<Partition, String> {
        TopicPartition::parse(&name).map(Partition).ok_or(name)
    }
}

pub(super) type Positions = BTreeMap<Partition, i64>;

/// A record's partition, offset and leader epoch, and the text that identifies it.
pub(super) type Record = (Partition, i64, i32, Option<String>);

/// An exception: its class if the client has raised it by itself, and its error code.
#[derive(Deserialize, Debug, PartialEq)]
pub(super) struct Thrown(pub String, i16);

impl Thrown {
    pub fn code(&self) -> ErrorCode {
        ErrorCode::try_from_code(self.1).unwrap_or(ErrorCode::UnknownServerError)
    }

    pub fn producer_error(&self) -> ClientError {
        match self.0.as_str() {
            "TimeoutException" => ClientError::Timeout,
            "BufferExhaustedException" => ClientError::BufferExhausted,
            "RecordTooLargeException" => ClientError::RecordTooLarge,
            "TransactionAbortedException" => ClientError::TransactionAborted,
            _ => ClientError::Broker(self.code()),
        }
    }

    pub fn commit_error(&self) -> CommitError {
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
pub(super) struct Remote {
    pub bridge: Rc<Bridge>,
    pub id: String,
}

impl Remote {
    /// Creates a client in the JVM. Only the settings that differ from our defaults are passed, so
    /// a wrong default of ours shows as a difference.
    pub fn open(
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

    pub fn call(&self, name: &str, arguments: Json) {
        (self.bridge.send)(json!([self.id, name, arguments]));
    }

    /// Takes one reply at most, so that the application records each before it sees the next.
    pub fn next(&self) -> Option<Reply> {
        let (_, reply) =
            self.bridge.replies.borrow_mut().pop_front_if(|(client, _)| *client == self.id)?;
        Some(reply)
    }

    pub fn kill(&self) {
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

pub(super) fn names<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Json {
    partitions.into_iter().map(|partition| partition.plain().to_string()).collect()
}

pub(super) fn offsets_json(offsets: &Offsets) -> Json {
    offsets
        .iter()
        .map(|(partition, offset, epoch)| json!([partition.plain().to_string(), offset.0, epoch.0]))
        .collect()
}

#[cfg(test)]
pub(super) mod tests {
    use faultline_world::Endpoint;
    use faultline_world::real::RealEndpoint;

    use super::*;

    const POSITION: &str = "offsetEpoch=Optional[0], \
         currentLeader=LeaderAndEpoch{leader=Optional[broker-1:9092], epoch=1}}";

    /// A bridge without a JVM, and the names of the calls that it has sent.
    pub fn bridge() -> (Rc<Bridge>, Rc<RefCell<Vec<String>>>, Endpoint) {
        let calls = Rc::<RefCell<Vec<String>>>::default();
        let noted = calls.clone();
        let bridge =
            Bridge::new(move |call| noted.borrow_mut().push(call[1].as_str().unwrap().to_owned()));
        (bridge, calls, Endpoint::Real(RealEndpoint::new()))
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
}
