//! `faultline cluster`: what Kafka has a tool each for, apart from topics and transactions.

use clap::{Args, Subcommand};
use faultline_client::{Admin, AdminRequestId, describe_quorum_request};
use faultline_config::features::{level_name, parse_level};
use faultline_log::uuid_text;
use faultline_protocol::{BrokerId, ErrorCode, TopicPartition};
use faultline_world::{Endpoint, HostPort, Time};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{ApiVersionsRequest, DescribeLogDirsRequest, ListPartitionReassignmentsRequest};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

use super::Exit;
use super::cluster::{self, Cluster, Connection, Trouble, addresses, name_of, refused};
use super::serve::host_port;
use super::topics::property;

/// Administer a running cluster: controllers, features, settings, and where replicas are.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  faultline cluster --bootstrap-server localhost:9092 quorum
  faultline cluster --bootstrap-server localhost:9092 upgrade kraft.version=1
  faultline cluster --bootstrap-server localhost:9092 remove-controller 3003
  faultline cluster --bootstrap-server localhost:9092 reassign orders-0 --replicas 2,3

Exit codes:
  0  done
  1  the cluster rejected it
  2  wrong usage
  3  no result in time")]
pub struct ClusterArgs {
    #[command(flatten)]
    to: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand, Clone, Debug)]
enum Verb {
    /// Print voters and observers (kafka-metadata-quorum describe).
    Quorum,
    /// Make a controller a voter, as soon as it runs as an observer (kafka-metadata-quorum add-controller).
    AddController {
        /// Its node id.
        id: i32,
        /// Where it listens.
        #[arg(value_name = "HOST:PORT", value_parser = host_port)]
        address: HostPort,
    },
    /// Remove a controller from the voters (kafka-metadata-quorum remove-controller).
    RemoveController {
        /// Its node id.
        id: i32,
    },
    /// Print the levels of features (kafka-features describe).
    Features,
    /// Raise levels of features (kafka-features upgrade).
    Upgrade(Levels),
    /// Lower levels of features, if no metadata is lost (kafka-features downgrade).
    Downgrade(Levels),
    /// Change settings of all brokers, or of a topic (kafka-configs --alter).
    AlterConfig {
        /// The topic [default: all brokers]
        #[arg(long)]
        topic: Option<String>,
        /// An empty value restores the default.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = property)]
        config: Vec<(String, String)>,
    },
    /// Move partitions to other brokers (kafka-reassign-partitions --execute).
    Reassign {
        #[command(flatten)]
        of: Partitions,
        /// The brokers; the first is the preferred leader.
        #[arg(long, required = true, value_name = "ID,…", value_delimiter = ',')]
        replicas: Vec<i32>,
    },
    /// Take moves back (kafka-reassign-partitions --cancel).
    CancelReassignment(Partitions),
    /// Print the moves that are under way (kafka-reassign-partitions --list).
    Reassignments,
    /// Elect the preferred leaders (kafka-leader-election).
    Elect {
        #[command(flatten)]
        of: Partitions,
        /// Elect any live replica where there is no leader. This can lose records.
        #[arg(long)]
        unclean: bool,
    },
    /// Print the log directory and the size of each replica (kafka-log-dirs).
    LogDirs,
    /// Move replicas to another log directory of their broker.
    MoveReplica {
        #[command(flatten)]
        of: Partitions,
        /// Its node id.
        #[arg(long, value_name = "ID")]
        broker: i32,
        /// As `log-dirs` prints it.
        #[arg(long, value_name = "PATH")]
        log_dir: String,
    },
    /// Forget a broker that does not return (kafka-cluster unregister).
    UnregisterBroker {
        /// Its node id.
        id: i32,
    },
}

#[derive(Args, Clone, Debug)]
struct Levels {
    /// For example metadata.version=4.4 or kraft.version=1.
    #[arg(required = true, value_name = "FEATURE=LEVEL", value_parser = level)]
    levels: Vec<(String, i16)>,
}

#[derive(Args, Clone, Debug)]
struct Partitions {
    /// For example orders-0.
    #[arg(required = true, value_name = "PARTITION", value_parser = partition)]
    partitions: Vec<TopicPartition>,
}

fn level(text: &str) -> Result<(String, i16), String> {
    let (feature, text) = property(text)?;
    let level = parse_level(&feature, &text).ok_or_else(|| format!("`{text}` is no level of {feature}"))?;
    Ok((feature, level))
}

fn partition(text: &str) -> Result<TopicPartition, &'static str> {
    TopicPartition::parse(text).ok_or("expected a topic and a number, such as orders-0")
}

pub fn cluster(args: &ClusterArgs) -> anyhow::Result<Exit> {
    cluster::exit(Cluster::connect(&args.to).and_then(|cluster| run(&cluster, args.verb.clone())))
}

fn run(cluster: &Cluster, verb: Verb) -> Result<(), Trouble> {
    let change = |call: &dyn Fn(&mut Admin, Time, &mut Endpoint) -> AdminRequestId| {
        cluster
            .call(|admin, now, net| {
                call(admin, now, net);
            })?
            .check()
            .map_err(Trouble::Refused)?;
        cluster.print(|| "done\n".to_owned(), &json!({ "done": true }))
    };
    match verb {
        Verb::Quorum => quorum(cluster),
        Verb::Features => features(cluster),
        Verb::Reassignments => reassignments(cluster),
        Verb::LogDirs => log_dirs(cluster),
        Verb::AddController { id, address } => {
            change(&|admin, now, net| admin.change_voter(now, BrokerId(id), Some(address.clone()), net))
        }
        Verb::RemoveController { id } => change(&|admin, now, net| admin.change_voter(now, BrokerId(id), None, net)),
        Verb::Upgrade(to) => change(&|admin, now, net| admin.update_features(now, &to.levels, false, net)),
        Verb::Downgrade(to) => change(&|admin, now, net| admin.update_features(now, &to.levels, true, net)),
        Verb::AlterConfig { topic, config } => {
            let config = config.into_iter().map(|(key, value)| (key, Some(value).filter(|v| !v.is_empty()))).collect();
            change(&|admin, now, net| admin.alter_configs(now, topic.as_deref().map(name_of).as_ref(), &config, net))
        }
        Verb::Reassign { of, replicas } => {
            let replicas: Vec<BrokerId> = replicas.into_iter().map(BrokerId).collect();
            change(&|admin, now, net| admin.reassign(now, &of.partitions, Some(&replicas), net))
        }
        Verb::CancelReassignment(of) => change(&|admin, now, net| admin.reassign(now, &of.partitions, None, net)),
        Verb::Elect { of, unclean } => {
            change(&|admin, now, net| admin.elect_leaders(now, unclean, Some(&of.partitions), net))
        }
        Verb::MoveReplica { of, broker, log_dir } => {
            let address = addresses(&cluster.metadata(None)?).remove(&broker);
            let address = address.ok_or_else(|| refused(&format!("broker {broker}"), ErrorCode::BrokerNotAvailable))?;
            change(&|admin, now, net| admin.move_replicas(now, address.clone(), log_dir.clone(), &of.partitions, net))
        }
        Verb::UnregisterBroker { id } => change(&|admin, now, net| admin.unregister_broker(now, BrokerId(id), net)),
    }
}

fn quorum(cluster: &Cluster) -> Result<(), Trouble> {
    let response = cluster.ask(None, &describe_quorum_request(), 2)?;
    check(response.error_code)?;
    let mut rows = Vec::new();
    for quorum in response.topics.iter().flat_map(|topic| &topic.partitions) {
        check(quorum.error_code)?;
        let row = |replica: &ReplicaState, status: &str| {
            let directory = uuid_text::encode(replica.replica_directory_id);
            [json!(replica.replica_id.0), json!(directory), json!(replica.log_end_offset), json!(status)]
        };
        let status = |voter: &ReplicaState| if voter.replica_id == quorum.leader_id { "leader" } else { "follower" };
        rows.extend(quorum.current_voters.iter().map(|voter| row(voter, status(voter))));
        rows.extend(quorum.observers.iter().map(|observer| row(observer, "observer")));
    }
    table(cluster, ["node", "directory", "log_end", "status"], &rows)
}

fn features(cluster: &Cluster) -> Result<(), Trouble> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("faultline"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let response = cluster.ask(None, &request, 4)?;
    check(response.error_code)?;
    let rows = response.supported_features.iter().map(|feature| {
        let finalized = response.finalized_features.iter().find(|finalized| finalized.name == feature.name);
        let levels = [finalized.map_or(0, |f| f.max_version_level), feature.min_version, feature.max_version];
        let [level, min, max] = levels.map(|level| json!(level_name(&feature.name, level)));
        [json!(feature.name.as_str()), level, min, max]
    });
    table(cluster, ["feature", "level", "min", "max"], &rows.collect::<Vec<_>>())
}

fn reassignments(cluster: &Cluster) -> Result<(), Trouble> {
    let response = cluster.ask(None, &ListPartitionReassignmentsRequest::default().with_topics(None), 0)?;
    check(response.error_code)?;
    let mut rows = Vec::new();
    for topic in &response.topics {
        for moving in &topic.partitions {
            let lists = [&moving.replicas, &moving.adding_replicas, &moving.removing_replicas];
            let [replicas, adding, removing] = lists.map(|ids| ids.iter().map(|id| id.0).collect());
            rows.push([json!(format!("{}-{}", topic.name.0, moving.partition_index)), replicas, adding, removing]);
        }
    }
    table(cluster, ["partition", "replicas", "adding", "removing"], &rows)
}

fn log_dirs(cluster: &Cluster) -> Result<(), Trouble> {
    let mut rows = Vec::new();
    for (broker, address) in addresses(&cluster.metadata(None)?) {
        let response = cluster.ask(Some(&address), &DescribeLogDirsRequest::default().with_topics(None), 4)?;
        check(response.error_code)?;
        for dir in &response.results {
            let row = |partition, bytes: i64| [json!(broker), json!(dir.log_dir.as_str()), partition, json!(bytes)];
            rows.extend(dir.topics.is_empty().then(|| row(Value::Null, 0)));
            for topic in &dir.topics {
                let name = |index| json!(format!("{}-{index}", topic.name.0));
                rows.extend(topic.partitions.iter().map(|log| row(name(log.partition_index), log.partition_size)));
            }
        }
    }
    table(cluster, ["broker", "log_dir", "partition", "bytes"], &rows)
}

fn check(error: i16) -> Result<(), Trouble> {
    ErrorCode::try_from_code(error).map_or(Ok(()), |error| Err(refused("the cluster rejected the request", error)))
}

/// Prints columns, or a JSON object for each row.
fn table(cluster: &Cluster, heads: [&str; 4], rows: &[[Value; 4]]) -> Result<(), Trouble> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let lines: Vec<_> =
        [heads.map(str::to_owned)].into_iter().chain(rows.iter().map(|row| row.each_ref().map(text))).collect();
    let [first, second, third] = [0, 1, 2].map(|column| lines.iter().map(|line| line[column].len()).max().unwrap_or(0));
    let human = || lines.iter().map(|[a, b, c, d]| format!("{a:first$}  {b:second$}  {c:third$}  {d}\n")).collect();
    cluster.print(human, &rows.iter().map(|row| heads.into_iter().zip(row.clone()).collect::<Value>()).collect())
}
