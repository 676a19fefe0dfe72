//! `faultline transactions`: finds and ends transactions of a running cluster, as `kafka-transactions` does
//! (`TransactionsCommand`, KIP-664).

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use faultline_protocol::ErrorCode;
use faultline_world::HostPort;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, FindCoordinatorRequest, InitProducerIdRequest,
    ListTransactionsRequest, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Map, Value, json};

use super::Exit;
use super::cluster::{self, Cluster, Connection, Trouble, addresses, name_of, refused};

/// Partitions in one request (`FindHangingTransactionsCommand.MAX_BATCH_SIZE`).
const PARTITIONS_MAX: usize = 500;

/// Find and end transactions of a running cluster, as kafka-transactions does.
///
/// A transaction that its coordinator does not know hangs: nobody will end it. Consumers with
/// isolation.level=read_committed wait for it forever, and the partition is not compacted. `find-hanging` finds such
/// transactions, and `abort` ends them.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  faultline transactions list --bootstrap-server localhost:9092
  faultline transactions describe --bootstrap-server localhost:9092 --transactional-id job-1
  faultline transactions describe-producers --bootstrap-server localhost:9092 --topic orders --partition 0
  faultline transactions find-hanging --bootstrap-server localhost:9092 --topic orders
  faultline transactions abort --bootstrap-server localhost:9092 --topic orders --partition 0 --start-offset 42
  faultline transactions forceTerminateTransaction --bootstrap-server localhost:9092 --transactionalId job-1

Exit codes:
  0  done
  1  the cluster refused
  2  wrong usage
  3  no broker answered")]
pub struct TransactionsArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand, Clone, Debug)]
enum Verb {
    /// Print every transactional id and its state.
    List {
        #[command(flatten)]
        to: Connection,
        /// Only transactions that have been open for longer.
        #[arg(long, value_name = "MS", allow_negative_numbers = true)]
        duration_filter: Option<i64>,
        /// Only transactional ids that match as a whole.
        #[arg(long, value_name = "REGEX")]
        transactional_id_pattern: Option<String>,
    },
    /// Print the state of one transactional id, and the partitions of its transaction.
    Describe {
        #[command(flatten)]
        to: Connection,
        /// The `transactional.id` of a producer.
        #[arg(long, value_name = "ID")]
        transactional_id: String,
    },
    /// Print the producers that the leader of a partition knows, and where their transactions begin.
    DescribeProducers {
        #[command(flatten)]
        to: Connection,
        #[command(flatten)]
        partition: Partition,
        /// Ask this replica instead of the leader.
        #[arg(long, value_name = "ID")]
        broker_id: Option<i32>,
    },
    /// Abort a hanging transaction in one partition.
    Abort {
        #[command(flatten)]
        to: Connection,
        #[command(flatten)]
        partition: Partition,
        /// The first offset of the transaction; `find-hanging` prints it.
        #[arg(long, value_name = "OFFSET", required_unless_present = "producer_id", conflicts_with = "producer_id")]
        start_offset: Option<i64>,
        /// The producer, if the start offset is not known.
        #[arg(long, value_name = "ID", requires_all = ["producer_epoch", "coordinator_epoch"])]
        producer_id: Option<i64>,
        /// The epoch of --producer-id.
        #[arg(long, value_name = "EPOCH", requires = "producer_id")]
        producer_epoch: Option<i16>,
        /// The epoch of the coordinator that last ended a transaction of --producer-id.
        #[arg(long, value_name = "EPOCH", requires = "producer_id", allow_negative_numbers = true)]
        coordinator_epoch: Option<i32>,
    },
    /// Print the transactions that nobody will end.
    FindHanging {
        #[command(flatten)]
        to: Connection,
        /// Search the partitions with a replica on this broker.
        #[arg(long, value_name = "ID", required_unless_present = "topic")]
        broker_id: Option<i32>,
        /// Search the partitions of this topic.
        #[arg(long, value_name = "NAME")]
        topic: Option<String>,
        /// Search only this partition.
        #[arg(long, value_name = "N", requires = "topic")]
        partition: Option<i32>,
        /// Skip transactions that were written to in the last minutes: the cluster's `transaction.max.timeout.ms`.
        #[arg(long, value_name = "MINUTES", default_value_t = 15, value_parser = clap::value_parser!(i32).range(0..))]
        max_transaction_timeout: i32,
    },
    /// Abort the open transaction of a transactional id, and fence its producer.
    #[command(name = "forceTerminateTransaction")]
    ForceTerminate {
        #[command(flatten)]
        to: Connection,
        /// The `transactional.id` of a producer.
        #[arg(long = "transactionalId", alias = "transactional-id", value_name = "ID")]
        transactional_id: String,
    },
}

#[derive(Args, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Partition {
    /// Its topic.
    #[arg(long, value_name = "NAME")]
    topic: String,
    /// Its number.
    #[arg(long, value_name = "N")]
    partition: i32,
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Does one thing to the transactions of a cluster. What the cluster refuses is said on stderr.
pub fn transactions(args: &TransactionsArgs) -> anyhow::Result<Exit> {
    cluster::exit(carry_out(args.verb.clone()))
}

fn carry_out(verb: Verb) -> Result<(), Trouble> {
    match verb {
        Verb::List { to, duration_filter, transactional_id_pattern } => {
            let request = ListTransactionsRequest::default()
                .with_duration_filter(duration_filter.unwrap_or(-1))
                .with_transactional_id_pattern(transactional_id_pattern.map(StrBytes::from_string));
            print_transactions(&Cluster::connect(&to)?, &request)
        }
        Verb::Describe { to, transactional_id } => print_transaction(&Cluster::connect(&to)?, &transactional_id),
        Verb::DescribeProducers { to, partition, broker_id } => {
            let cluster = Cluster::connect(&to)?;
            let producers = producers(&cluster, std::slice::from_ref(&partition), broker_id)?;
            print_producers(&cluster, &producers)
        }
        Verb::Abort { to, partition, start_offset, producer_id, producer_epoch, coordinator_epoch } => {
            let cluster = Cluster::connect(&to)?;
            let producer = match start_offset {
                Some(offset) => producer_at(&cluster, &partition, offset)?,
                None => ProducerState::default()
                    .with_producer_id(producer_id.unwrap_or_default().into())
                    .with_producer_epoch(producer_epoch.unwrap_or_default().into())
                    .with_coordinator_epoch(coordinator_epoch.unwrap_or_default()),
            };
            abort(&cluster, &partition, &producer)
        }
        Verb::FindHanging { to, broker_id, topic, partition, max_transaction_timeout } => {
            let cluster = Cluster::connect(&to)?;
            let partitions = partitions(&cluster, topic.as_deref(), partition, broker_id)?;
            let hanging = find_hanging(&cluster, &partitions, broker_id, i64::from(max_transaction_timeout) * 60_000)?;
            print_hanging(&cluster, &hanging)
        }
        Verb::ForceTerminate { to, transactional_id } => terminate(&Cluster::connect(&to)?, &transactional_id),
    }
}

/// A column's header as kafka-transactions has it, and its key in JSON.
type Column = (&'static str, &'static str);

/// Prints rows as Kafka's tools do (`ToolsUtils.prettyPrintTable`), or as JSON below `what`.
fn print_table(cluster: &Cluster, what: &str, columns: &[Column], rows: &[Vec<Value>]) -> Result<(), Trouble> {
    let object = |row: &Vec<Value>| {
        let cells = columns.iter().zip(row).map(|((_, key), cell)| ((*key).to_owned(), cell.clone()));
        Value::Object(cells.collect::<Map<_, _>>())
    };
    let json = json!({ what: rows.iter().map(object).collect::<Vec<_>>() });
    let human = || {
        let headers = columns.iter().map(|(header, _)| (*header).to_owned()).collect();
        let lines: Vec<Vec<String>> =
            std::iter::once(headers).chain(rows.iter().map(|row| row.iter().map(text).collect())).collect();
        let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..columns.len()).map(width).collect();
        let line = |cells: &Vec<String>| {
            let cells = cells.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}\t"));
            cells.collect::<String>() + "\n"
        };
        lines.iter().map(line).collect()
    };
    cluster.print(human, &json)
}

fn text(cell: &Value) -> String {
    match cell {
        Value::Null => "None".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => cell.to_string(),
    }
}

/// Kafka writes -1 for what is not known.
fn known(number: i64) -> Option<i64> {
    Some(number).filter(|number| *number >= 0)
}

/// What an error code of a response means: nothing, that the cluster is not ready yet, or that it refuses.
fn check(code: i16, what: &str) -> Result<(), Trouble> {
    match ErrorCode::try_from_code(code) {
        None => Ok(()),
        Some(
            error @ (ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::ConcurrentTransactions),
        ) => {
            let Trouble::Refused(message) = refused(what, error) else { unreachable!("it is one") };
            Err(Trouble::NotReady(message))
        }
        Some(error) => Err(refused(what, error)),
    }
}

/// Each transaction and its coordinator, as every broker knows them.
fn list(
    cluster: &Cluster,
    request: &ListTransactionsRequest,
) -> Result<Vec<(i32, kafka_protocol::messages::list_transactions_response::TransactionState)>, Trouble> {
    let version = match request {
        request if request.transactional_id_pattern.is_some() => 2,
        request if request.duration_filter >= 0 => 1,
        _ => 0,
    };
    let mut listed = Vec::new();
    for (id, address) in addresses(&cluster.metadata(None)?) {
        let response = cluster.until(|| {
            let response = cluster.ask(Some(&address), request, version)?;
            check(response.error_code, &format!("broker {id} did not list its transactions"))?;
            Ok(response)
        })?;
        listed.extend(response.transaction_states.into_iter().map(|state| (id, state)));
    }
    listed.sort_by(|(_, a), (_, b)| a.transactional_id.cmp(&b.transactional_id));
    Ok(listed)
}

fn print_transactions(cluster: &Cluster, request: &ListTransactionsRequest) -> Result<(), Trouble> {
    const COLUMNS: [Column; 4] = [
        ("TransactionalId", "transactional-id"),
        ("Coordinator", "coordinator"),
        ("ProducerId", "producer-id"),
        ("TransactionState", "state"),
    ];
    let rows = list(cluster, request)?.into_iter().map(|(coordinator, one)| {
        let id = one.transactional_id.as_str();
        vec![json!(id), json!(coordinator), json!(one.producer_id.0), json!(one.transaction_state.as_str())]
    });
    print_table(cluster, "transactions", &COLUMNS, &rows.collect::<Vec<_>>())
}

/// The coordinator of a transactional id (`CoordinatorStrategy`).
fn coordinator(cluster: &Cluster, transactional_id: &str) -> Result<(i32, HostPort), Trouble> {
    const VERSION: i16 = 3;
    const TRANSACTION: i8 = 1;
    let request = FindCoordinatorRequest::default()
        .with_key(StrBytes::from_string(transactional_id.to_owned()))
        .with_key_type(TRANSACTION);
    let found = cluster.ask(None, &request, VERSION)?;
    check(found.error_code, &format!("transactional id `{transactional_id}` has no coordinator"))?;
    Ok((found.node_id.0, HostPort::new(found.host.to_string(), found.port as u16)))
}

/// What the coordinator knows of a transactional id; none if it does not know it.
fn describe(cluster: &Cluster, transactional_id: &str) -> Result<Option<(i32, TransactionState)>, Trouble> {
    let ids = vec![StrBytes::from_string(transactional_id.to_owned()).into()];
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
    cluster.until(|| {
        let (id, address) = coordinator(cluster, transactional_id)?;
        let mut response = cluster.ask(Some(&address), &request, 0)?;
        let Some(state) = response.transaction_states.pop() else { return Ok(None) };
        if state.error_code == ErrorCode::TransactionalIdNotFound.code() {
            return Ok(None);
        }
        check(state.error_code, &format!("transactional id `{transactional_id}` was not described"))?;
        Ok(Some((id, state)))
    })
}

fn describe_known(cluster: &Cluster, transactional_id: &str) -> Result<(i32, TransactionState), Trouble> {
    let unknown = || Trouble::Refused(format!("there is no transactional id `{transactional_id}`"));
    describe(cluster, transactional_id)?.ok_or_else(unknown)
}

fn partitions_of(transaction: &TransactionState) -> impl Iterator<Item = Partition> {
    transaction.topics.iter().flat_map(|topic| {
        let partition = |partition: &i32| Partition { topic: topic.topic.to_string(), partition: *partition };
        topic.partitions.iter().map(partition)
    })
}

fn print_transaction(cluster: &Cluster, transactional_id: &str) -> Result<(), Trouble> {
    const COLUMNS: [Column; 9] = [
        ("CoordinatorId", "coordinator"),
        ("TransactionalId", "transactional-id"),
        ("ProducerId", "producer-id"),
        ("ProducerEpoch", "producer-epoch"),
        ("TransactionState", "state"),
        ("TransactionTimeoutMs", "timeout-ms"),
        ("CurrentTransactionStartTimeMs", "start-time-ms"),
        ("TransactionDurationMs", "duration-ms"),
        ("TopicPartitions", "partitions"),
    ];
    let (coordinator, one) = describe_known(cluster, transactional_id)?;
    let start = known(one.transaction_start_time_ms);
    let partitions: Vec<String> = partitions_of(&one).map(|partition| partition.to_string()).collect();
    let row = vec![
        json!(coordinator),
        json!(transactional_id),
        json!(one.producer_id.0),
        json!(one.producer_epoch),
        json!(one.transaction_state.as_str()),
        json!(one.transaction_timeout_ms),
        json!(start),
        json!(start.map(|start| cluster.wall_clock_ms() - start)),
        json!(partitions),
    ];
    print_table(cluster, "transactions", &COLUMNS, &[row])
}

/// The producers of each partition, as its leader or one broker knows them (`DescribeProducersHandler`).
fn producers(
    cluster: &Cluster,
    partitions: &[Partition],
    broker_id: Option<i32>,
) -> Result<Vec<(Partition, ProducerState)>, Trouble> {
    let mut found = Vec::new();
    for some in partitions.chunks(PARTITIONS_MAX) {
        found.extend(cluster.until(|| {
            let mut producers = Vec::new();
            for (address, of_broker) in by_broker(cluster, some, broker_id)? {
                let mut topics: Vec<TopicRequest> = Vec::new();
                for Partition { topic, partition } in of_broker {
                    let name = name_of(topic);
                    match topics.iter_mut().find(|topic| topic.name == name) {
                        Some(topic) => topic.partition_indexes.push(*partition),
                        None => {
                            let topic = TopicRequest::default().with_name(name);
                            topics.push(topic.with_partition_indexes(vec![*partition]));
                        }
                    }
                }
                let request = DescribeProducersRequest::default().with_topics(topics);
                for topic in cluster.ask(Some(&address), &request, 0)?.topics {
                    for response in topic.partitions {
                        let name = topic.name.to_string();
                        let partition = Partition { topic: name, partition: response.partition_index };
                        let what = format!("the producers of {partition} were not described");
                        match ErrorCode::try_from_code(response.error_code) {
                            // A follower says so for as long as it is one.
                            Some(error) if broker_id.is_some() => return Err(refused(&what, error)),
                            _ => check(response.error_code, &what)?,
                        }
                        let active = response.active_producers.into_iter();
                        producers.extend(active.map(|producer| (partition.clone(), producer)));
                    }
                }
            }
            Ok(producers)
        })?);
    }
    Ok(found)
}

/// Which broker to ask about which partitions: their leaders, or the one with that id.
fn by_broker<'a>(
    cluster: &Cluster,
    partitions: &'a [Partition],
    broker_id: Option<i32>,
) -> Result<BTreeMap<HostPort, Vec<&'a Partition>>, Trouble> {
    let metadata = cluster.metadata(None)?;
    let addresses = addresses(&metadata);
    let mut by_broker: BTreeMap<HostPort, Vec<&Partition>> = BTreeMap::new();
    for partition in partitions {
        let topic = metadata.topics.iter().find(|topic| topic.name.as_ref() == Some(&name_of(&partition.topic)));
        let mut of_topic = topic.iter().flat_map(|topic| &topic.partitions);
        let state = of_topic.find(|state| state.partition_index == partition.partition);
        let state = state.ok_or_else(|| Trouble::Refused(format!("there is no partition {partition}")))?;
        let address = match broker_id {
            Some(id) => {
                addresses.get(&id).ok_or_else(|| Trouble::Refused(format!("there is no broker {id}, or it is down")))?
            }
            None => addresses
                .get(&state.leader_id.0)
                .ok_or_else(|| Trouble::NotReady(format!("{partition} has no leader")))?,
        };
        by_broker.entry(address.clone()).or_default().push(partition);
    }
    Ok(by_broker)
}

fn print_producers(cluster: &Cluster, producers: &[(Partition, ProducerState)]) -> Result<(), Trouble> {
    const COLUMNS: [Column; 6] = [
        ("ProducerId", "producer-id"),
        ("ProducerEpoch", "producer-epoch"),
        ("LatestCoordinatorEpoch", "coordinator-epoch"),
        ("LastSequence", "last-sequence"),
        ("LastTimestamp", "last-timestamp"),
        ("CurrentTransactionStartOffset", "transaction-start-offset"),
    ];
    let rows = producers.iter().map(|(_, producer)| {
        vec![
            json!(producer.producer_id.0),
            json!(producer.producer_epoch),
            json!(producer.coordinator_epoch),
            json!(producer.last_sequence),
            json!(producer.last_timestamp),
            json!(known(producer.current_txn_start_offset)),
        ]
    });
    print_table(cluster, "producers", &COLUMNS, &rows.collect::<Vec<_>>())
}

/// The producer whose transaction begins at this offset.
fn producer_at(cluster: &Cluster, partition: &Partition, offset: i64) -> Result<ProducerState, Trouble> {
    let producers = producers(cluster, std::slice::from_ref(partition), None)?;
    let found = producers.into_iter().map(|(_, producer)| producer).find(|p| p.current_txn_start_offset == offset);
    found.ok_or_else(|| Trouble::Refused(format!("no open transaction of {partition} begins at offset {offset}")))
}

/// Writes the marker that ends a producer's transaction in one partition (`AbortTransactionHandler`).
fn abort(cluster: &Cluster, partition: &Partition, producer: &ProducerState) -> Result<(), Trouble> {
    const VERSION: i16 = 1;
    let topic = WritableTxnMarkerTopic::default()
        .with_name(name_of(&partition.topic))
        .with_partition_indexes(vec![partition.partition]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch as i16)
        .with_transaction_result(false)
        .with_topics(vec![topic])
        // -1 if no transaction of the producer has ended yet: 0 is as old as any coordinator.
        .with_coordinator_epoch(producer.coordinator_epoch.max(0));
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    cluster.until(|| {
        for address in by_broker(cluster, std::slice::from_ref(partition), None)?.keys() {
            let response = cluster.ask(Some(address), &request, VERSION)?;
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            for result in topics.flat_map(|topic| &topic.partitions) {
                check(result.error_code, &format!("the transaction in {partition} was not aborted"))?;
            }
        }
        Ok(())
    })?;
    let id = producer.producer_id.0;
    let human = format!("Aborted the transaction of producer {id} in {partition}.\n");
    cluster.print(|| human, &json!({ "aborted": { "partition": partition.to_string(), "producer-id": id } }))
}

/// The partitions to search.
fn partitions(
    cluster: &Cluster,
    topic: Option<&str>,
    partition: Option<i32>,
    broker_id: Option<i32>,
) -> Result<Vec<Partition>, Trouble> {
    if let (Some(topic), Some(partition)) = (topic, partition) {
        return Ok(vec![Partition { topic: topic.to_owned(), partition }]);
    }
    let metadata = cluster.metadata(topic.map(name_of))?;
    let mut partitions = Vec::new();
    for of_topic in &metadata.topics {
        let name = of_topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
        if let Some(error) = ErrorCode::try_from_code(of_topic.error_code) {
            return Err(refused(&format!("topic `{name}` cannot be searched"), error));
        }
        for state in &of_topic.partitions {
            if broker_id.is_none_or(|id| state.replica_nodes.iter().any(|replica| replica.0 == id)) {
                partitions.push(Partition { topic: name.clone(), partition: state.partition_index });
            }
        }
    }
    partitions.sort();
    Ok(partitions)
}

/// Transactions that are open in a partition although their coordinator will not end them there
/// (`FindHangingTransactionsCommand`).
fn find_hanging(
    cluster: &Cluster,
    partitions: &[Partition],
    broker_id: Option<i32>,
    timeout_ms: i64,
) -> Result<Vec<(Partition, ProducerState)>, Trouble> {
    let now_ms = cluster.wall_clock_ms();
    let mut open = producers(cluster, partitions, broker_id)?;
    open.retain(|(_, p)| p.current_txn_start_offset >= 0 && now_ms - p.last_timestamp > timeout_ms);
    if open.is_empty() {
        return Ok(open);
    }
    let ids = open.iter().map(|(_, producer)| producer.producer_id).collect();
    let listed = list(cluster, &ListTransactionsRequest::default().with_producer_id_filters(ids))?;
    let mut known: BTreeMap<i64, Vec<Partition>> = BTreeMap::new();
    for (_, one) in listed {
        if let Some((_, transaction)) = describe(cluster, &one.transactional_id)? {
            known.entry(one.producer_id.0).or_default().extend(partitions_of(&transaction));
        }
    }
    open.retain(|(partition, producer)| {
        !known.get(&producer.producer_id.0).is_some_and(|partitions| partitions.contains(partition))
    });
    Ok(open)
}

fn print_hanging(cluster: &Cluster, hanging: &[(Partition, ProducerState)]) -> Result<(), Trouble> {
    const COLUMNS: [Column; 8] = [
        ("Topic", "topic"),
        ("Partition", "partition"),
        ("ProducerId", "producer-id"),
        ("ProducerEpoch", "producer-epoch"),
        ("CoordinatorEpoch", "coordinator-epoch"),
        ("StartOffset", "start-offset"),
        ("LastTimestamp", "last-timestamp"),
        ("Duration(min)", "duration-minutes"),
    ];
    let now_ms = cluster.wall_clock_ms();
    let rows = hanging.iter().map(|(partition, producer)| {
        vec![
            json!(partition.topic),
            json!(partition.partition),
            json!(producer.producer_id.0),
            json!(producer.producer_epoch),
            json!(producer.coordinator_epoch),
            json!(producer.current_txn_start_offset),
            json!(producer.last_timestamp),
            json!((now_ms - producer.last_timestamp) / 60_000),
        ]
    });
    print_table(cluster, "hanging", &COLUMNS, &rows.collect::<Vec<_>>())
}

/// Begins as another producer with the same id would, which ends the open transaction and the producer's epoch
/// (`FenceProducersHandler`, KIP-939).
fn terminate(cluster: &Cluster, transactional_id: &str) -> Result<(), Trouble> {
    const VERSION: i16 = 4;
    /// `request.timeout.ms`, which Kafka's client uses here; the next producer says its own.
    const TRANSACTION_TIMEOUT_MS: i32 = 30_000;
    // Otherwise a mistyped id would be created.
    describe_known(cluster, transactional_id)?;
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(StrBytes::from_string(transactional_id.to_owned()).into()))
        .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
    cluster.until(|| {
        let (_, address) = coordinator(cluster, transactional_id)?;
        let response = cluster.ask(Some(&address), &request, VERSION)?;
        check(response.error_code, &format!("the transaction of `{transactional_id}` was not ended"))
    })?;
    let human = format!("Fenced the producer of {transactional_id}. It has no open transaction now.\n");
    cluster.print(|| human, &json!({ "terminated": transactional_id }))
}
