//! `faultline serve` as an operating system process: what it must survive, and how its brokers are
//! broken on purpose.
#![expect(clippy::disallowed_types, reason = "a real server takes real time")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use faultline_client::{Admin, AdminRequestId, describe_quorum_request};
use faultline_config::features::parse_level;
use faultline_protocol::{BrokerId, ErrorCode, TopicPartition, wire};
use faultline_world::real::{RealEndpoint, RealWorld};
use faultline_world::{Endpoint, Event, HostPort, Process, Time, World};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ApiVersionsRequest, CreateTopicsRequest, DescribeConfigsRequest,
    DescribeLogDirsRequest, DescribeProducersRequest, DescribeTransactionsRequest, FetchRequest,
    FindCoordinatorRequest, InitProducerIdRequest, ListPartitionReassignmentsRequest,
    ListTransactionsRequest, MetadataRequest, MetadataResponse, OffsetCommitRequest,
    OffsetFetchRequest, ProduceRequest, ProduceResponse, TopicName, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use serde_json::{Value, json};

use crate::FAULTLINE;

/// A server on free ports. Dropping it kills it.
struct Server {
    process: Child,
    /// Where its brokers listen.
    brokers: Vec<String>,
    /// Host and port of its page.
    page: String,
    /// What it says on stderr after its start.
    said: Option<JoinHandle<String>>,
}

impl Server {
    fn start(data_dir: &Path, brokers: usize) -> Server {
        Server::run(serve(data_dir, brokers), brokers)
    }

    fn run(mut command: Command, brokers: usize) -> Server {
        let mut process = command.spawn().unwrap();
        let mut stderr = BufReader::new(process.stderr.take().unwrap());
        let mut server = Server { process, brokers: Vec::new(), page: String::new(), said: None };
        while server.brokers.len() < brokers || server.page.is_empty() {
            let mut line = String::new();
            assert_ne!(stderr.read_line(&mut line).unwrap(), 0, "it has ended");
            server.page.extend(
                line.split_once("http://")
                    .map(|(_, address)| address.trim_end_matches(['/', '\n'])),
            );
            server.brokers.extend(
                line.trim_end().split_once(" listens on ").map(|(_, address)| address.to_owned()),
            );
        }
        server.said = Some(std::thread::spawn(move || {
            let mut said = String::new();
            stderr.read_to_string(&mut said).unwrap();
            said
        }));
        server
    }

    /// Asks a broker, by its index, until it responds.
    fn ask<R: Request>(&self, broker: usize, request: &R, version: i16) -> R::Response {
        let begin = Instant::now();
        loop {
            match ask(&self.brokers[broker], request, version) {
                Ok(response) => return response,
                Err(error) => {
                    assert!(begin.elapsed() < Duration::from_secs(30), "no response: {error}")
                }
            }
        }
    }

    fn create_topic(&self, name: &str, partitions: i32) -> i16 {
        let topic =
            CreatableTopic::default().with_name(TopicName(StrBytes::from_string(name.to_owned())));
        let topic = topic.with_num_partitions(partitions).with_replication_factor(1);
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        self.ask(0, &request, 4).topics[0].error_code
    }

    fn metadata(&self, broker: usize) -> MetadataResponse {
        self.ask(broker, &MetadataRequest::default().with_topics(None), 9)
    }

    /// Waits until the page's data has this value at this JSON pointer.
    fn shows(&self, pointer: &str, value: Value) {
        let shown = || {
            let mut stream = TcpStream::connect(&self.page).unwrap();
            write!(stream, "GET /cluster HTTP/1.1\r\nHost: {}\r\n\r\n", self.page).unwrap();
            let response = std::io::read_to_string(stream).unwrap();
            serde_json::from_str::<Value>(response.split_once("\r\n\r\n").unwrap().1).unwrap()
        };
        let begin = Instant::now();
        while shown().pointer(pointer) != Some(&value) {
            assert!(
                begin.elapsed() < Duration::from_secs(60),
                "{pointer} is not {value}: {}",
                shown()
            );
        }
    }

    /// Ends it as Ctrl-C does, and returns its verdict.
    fn interrupt(mut self) -> String {
        Command::new("kill").args(["-INT", &self.process.id().to_string()]).status().unwrap();
        let verdict = std::io::read_to_string(self.process.stdout.take().unwrap()).unwrap();
        assert!(self.process.wait().unwrap().success());
        verdict
    }

    /// Ends it as `kill -9` does; what it said.
    fn kill(mut self) -> String {
        self.process.kill().unwrap();
        self.said.take().unwrap().join().unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn serve(data_dir: &Path, brokers: usize) -> Command {
    let mut command = Command::new(FAULTLINE);
    command
        .args(["serve", "--listen", "127.0.0.1:0", "--brokers", &brokers.to_string(), "--data-dir"])
        .arg(data_dir);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn ask<R: Request>(address: &str, request: &R, version: i16) -> std::io::Result<R::Response> {
    let frame = wire::encode_request(request, version, 1, &StrBytes::from_static_str("test"));
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat())?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response)?;
    Ok(wire::decode_response::<R>(&Bytes::from(response), version).unwrap())
}

/// Runs `faultline node ACTION N`. Returns its exit code and its output.
fn broker(data_dir: &Path, verb: &str, broker: i32) -> (i32, String) {
    node(data_dir, verb, &broker.to_string())
}

/// The same, for any node.
fn node(data_dir: &Path, action: &str, name: &str) -> (i32, String) {
    let mut command = Command::new(FAULTLINE);
    let Output { status, stdout, stderr } =
        command.args(["node", action, name, "--data-dir"]).arg(data_dir).output().unwrap();
    (status.code().unwrap(), String::from_utf8([stdout, stderr].concat()).unwrap())
}

#[test]
fn a_directory_belongs_to_one_server_and_says_whose_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    let second = serve(dir.path(), 1).output().unwrap();
    let said = String::from_utf8(second.stderr).unwrap();
    assert_eq!(second.status.code(), Some(2), "{said}");
    assert!(said.starts_with("error: a server is already running in "), "{said}");
    for (node, id) in [("controller", 3000), ("broker-1", 1)] {
        let properties =
            std::fs::read_to_string(dir.path().join(node).join("meta.properties")).unwrap();
        let has = |line: &str| properties.lines().any(|other| other == line);
        assert!(has("version=1") && has(&format!("node.id={id}")), "{properties}");
        assert!(
            properties.contains("\ncluster.id=") && properties.contains("\ndirectory.id="),
            "{properties}"
        );
    }
    drop(server);
    Server::start(dir.path(), 1).metadata(0);
}

/// The session of a broker that was killed lasts for 9 s.
#[test]
fn a_killed_server_serves_again_before_the_sessions_of_its_brokers_have_ended() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    assert_eq!(server.create_topic("orders", 3), 0);
    server.kill();
    let begin = Instant::now();
    let server = Server::start(dir.path(), 1);
    let leaders: Vec<i32> = loop {
        let response = server.metadata(0);
        let leaders = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.leader_id.0);
        let leaders: Vec<i32> = leaders.collect();
        if !leaders.contains(&-1) {
            break leaders;
        }
    };
    assert_eq!(leaders, [1, 1, 1]);
    assert!(begin.elapsed() < Duration::from_secs(6));
}

#[test]
fn the_first_client_sees_a_complete_cluster_also_after_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    for is_new in [true, false, false] {
        let mut process = serve(dir.path(), 3).spawn().unwrap();
        let mut said = BufReader::new(process.stderr.take().unwrap()).lines().map(Result::unwrap);
        // The other brokers do not even listen yet.
        let first =
            said.find_map(|line| Some(line.split_once(" listens on ")?.1.to_owned())).unwrap();
        let server = Server { process, brokers: vec![first], page: String::new(), said: None };
        let metadata = server.metadata(0);
        assert_eq!(metadata.brokers.len(), 3);
        if is_new {
            let topic = CreatableTopic::default().with_name(StrBytes::from("orders").into());
            let topic = topic.with_num_partitions(3).with_replication_factor(3);
            let request =
                CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
            assert_eq!(server.ask(0, &request, 4).topics[0].error_code, 0);
        } else {
            assert!(
                metadata.topics[0].partitions.iter().all(|partition| partition.leader_id.0 > 0),
                "{metadata:?}"
            );
        }
    }
}

#[test]
fn all_brokers_share_the_configured_memory_for_requests() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = serve(dir.path(), 2);
    command.arg("--config=queued.max.request.bytes=100000");
    let said = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(said.contains("must be at least socket.request.max.bytes"), "{said}");
    command.arg("--config=socket.request.max.bytes=100000");
    let server = Server::run(command, 2);
    let send =
        |broker: usize, bytes| ask(&server.brokers[broker], &produce(0, vec![0; bytes].into()), 7);
    assert!(send(0, 100_000).is_err());
    // Half a request to one broker takes all the memory. It loses its connection when the other
    // broker needs some.
    let mut half = TcpStream::connect(&server.brokers[0]).unwrap();
    half.write_all(&[&100_000u32.to_be_bytes()[..], &[0; 100]].concat()).unwrap();
    half.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let is_open = || {
        send(1, 90_000).unwrap();
        (&half).read(&mut [0]).is_err()
    };
    settled(is_open, |is_open| i16::from(*is_open));
}

/// Old versions of CreateTopics have room for 32,767 bytes in an error message, which names the
/// topic.
#[test]
fn a_refusal_that_names_a_long_topic_is_cut_and_ends_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    assert_eq!(server.create_topic(&"n".repeat(32_700), 1), 17);
    assert_eq!(server.create_topic("orders", 1), 0);
    assert_eq!(server.kill(), format!("data in {}; stop with Ctrl-C\n", dir.path().display()));
}

#[test]
fn brokers_are_crashed_stopped_paused_isolated_and_started_one_by_one() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 3);
    let metadata = || ask(&server.brokers[1], &MetadataRequest::default(), 9);
    let said = |text: &str| format!("{text}\n");
    server.metadata(1);
    assert_eq!(
        broker(dir.path(), "resume", 2),
        (1, said("error: broker-2 is neither paused nor isolated"))
    );
    for (verb, done) in [("pause", "paused"), ("isolate", "isolated")] {
        assert_eq!(broker(dir.path(), verb, 2), (0, said(&format!("broker-2 {done}"))));
        let error = metadata().unwrap_err();
        assert!(
            matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut),
            "{error}"
        );
        assert_eq!(broker(dir.path(), "resume", 2), (0, said("broker-2 resumed")));
        server.metadata(1);
    }
    for (verb, done) in [("crash", "crashed"), ("stop", "stopped")] {
        assert_eq!(broker(dir.path(), verb, 2), (0, said(&format!("broker-2 {done}"))));
        assert_eq!(metadata().unwrap_err().kind(), std::io::ErrorKind::ConnectionRefused);
        assert_eq!(broker(dir.path(), verb, 2), (1, said("error: broker-2 is not running")));
        assert_eq!(broker(dir.path(), "start", 2), (0, said("broker-2 started")));
        server.metadata(1);
    }
    assert_eq!(node(dir.path(), "crash", "broker-4").0, 1);
    assert_eq!(node(dir.path(), "crash", "zookeeper-1").0, 2);
    drop(server);
    assert_eq!(broker(dir.path(), "crash", 2).0, 3);
}

/// The leader of the controllers, as its node id, and their epoch.
fn quorum(server: &Server) -> (i32, i32) {
    use kafka_protocol::messages::DescribeQuorumRequest;
    use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")));
    let request = DescribeQuorumRequest::default()
        .with_topics(vec![topic.with_partitions(vec![PartitionData::default()])]);
    let partition = server.ask(0, &request, 2).topics[0].partitions[0].clone();
    assert_eq!((partition.error_code, partition.current_voters.len()), (0, 3));
    (partition.leader_id.0, partition.leader_epoch)
}

/// Each request meets an election: the broker holds it until there is an active controller.
#[test]
fn three_controllers_survive_the_loss_of_the_active_one_and_of_the_whole_server() {
    let dir = tempfile::tempdir().unwrap();
    let serve = |controllers: &str| {
        let mut command = serve(dir.path(), 3);
        command.args(["--controllers", controllers]);
        command
    };
    let server = Server::run(serve("3"), 3);
    let (first, epoch) = quorum(&server);
    assert!((3001..=3003).contains(&first));
    let (name, by_node_id) =
        (format!("controller-{}", first - 3000), format!("controller-{first}"));
    assert_eq!(node(dir.path(), "crash", &by_node_id), (0, format!("{name} crashed\n")));
    // If the test was too impatient for the first response, the second one is that the topic
    // exists.
    assert!([0, 36].contains(&server.create_topic("orders", 3)));
    let (second, next_epoch) = quorum(&server);
    assert!(second != first && next_epoch > epoch);
    assert_eq!(node(dir.path(), "start", &by_node_id), (0, format!("{name} started\n")));
    assert_eq!(node(dir.path(), "stop", &format!("controller-{second}")).0, 0);
    assert!([0, 36].contains(&server.create_topic("payments", 3)));
    assert_eq!(node(dir.path(), "start", &format!("controller-{second}")).0, 0);
    let topics = |server: &Server| {
        let topics = server.metadata(0).topics.into_iter();
        topics.map(|topic| (topic.name.unwrap().to_string(), topic.topic_id)).collect::<Vec<_>>()
    };
    // A broker hears of a topic a little later than the client that has created it.
    let known = settled(|| topics(&server), |known| i16::from(known.len() != 2));
    server.kill();

    let wrong = serve("1").output().unwrap();
    let said = String::from_utf8(wrong.stderr).unwrap();
    assert_eq!(
        (wrong.status.code(), said.contains("add --controllers 3")),
        (Some(2), true),
        "{said}"
    );
    let server = Server::run(serve("3"), 3);
    assert_eq!(settled(|| topics(&server), |known| i16::from(known.len() != 2)), known);
    assert!(quorum(&server).1 > next_epoch);
}

/// Makes one call of the admin client. The error says why the cluster rejected it.
fn admin(
    server: &Server,
    call: impl Fn(&mut Admin, Time, &mut Endpoint) -> AdminRequestId,
) -> Result<(), String> {
    struct OneCall<F>(Admin, Time, F);
    impl<F: Fn(&mut Admin, Time, &mut Endpoint) -> AdminRequestId> Process for OneCall<F> {
        fn start(&mut self, net: &mut Endpoint) {
            self.2(&mut self.0, self.1, net);
        }
        fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
            self.0.on_event(&mut event, net);
        }
        fn on_timer(&mut self, net: &mut Endpoint) {
            self.0.on_timer(net);
        }
        fn deadline(&self) -> Option<Time> {
            self.0.deadline()
        }
        fn is_finished(&self) -> bool {
            self.0.pending() == 0
        }
    }
    let world = World::Real(RealWorld::new(std::env::temp_dir()).unwrap());
    let brokers = server.brokers.iter().map(|address| host_port(address)).collect();
    let mut process = OneCall(Admin::new(&world, "test", brokers), world.now(), call);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        faultline_world::run(&mut process, &mut Endpoint::Real(RealEndpoint::new())).await
    });
    let result = process.0.take_results().next().unwrap();
    result.outcome.unwrap().check()
}

fn host_port(address: &str) -> HostPort {
    let (host, port) = address.rsplit_once(':').unwrap();
    HostPort::new(host.to_owned(), port.parse().unwrap())
}

/// Sets `KEY=VALUE KEY=VALUE…` for a topic, or for all brokers.
fn alter_configs(
    server: &Server,
    topic: Option<&'static str>,
    settings: &str,
) -> Result<(), String> {
    let settings = settings.split(' ').filter_map(|setting| setting.split_once('='));
    let settings = settings.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).collect();
    let topic = topic.map(|name| TopicName(name.into()));
    admin(server, |admin, now, net| admin.alter_configs(now, topic.as_ref(), &settings, net))
}

/// Returns the log directories of a broker, by its index, and whether each of them holds a log of
/// `orders`.
fn log_dirs(server: &Server, broker: usize) -> Vec<(String, bool)> {
    let response = server.ask(broker, &DescribeLogDirsRequest::default().with_topics(None), 4);
    assert_eq!(response.error_code, 0);
    let dirs = response.results.iter();
    dirs.map(|dir| {
        (dir.log_dir.to_string(), dir.topics.iter().any(|topic| topic.name.as_str() == "orders"))
    })
    .collect()
}

/// Returns the node id and the log end of each voter, and the node id of their leader.
fn voters(server: &Server) -> (Vec<(i32, i64)>, i32) {
    let response = server.ask(0, &describe_quorum_request(), 2);
    let quorum = &response.topics[0].partitions[0];
    assert_eq!(quorum.error_code, 0);
    (
        quorum
            .current_voters
            .iter()
            .map(|voter| (voter.replica_id.0, voter.log_end_offset))
            .collect(),
        quorum.leader_id.0,
    )
}

#[test]
fn a_single_controller_is_upgraded_and_then_replaced_by_another() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    let remove_first = |server: &Server| {
        admin(server, |admin, now, net| admin.change_voter(now, BrokerId(3000), None, net))
    };
    assert!(remove_first(&server).unwrap_err().contains("kraft.version is 0"));
    let update = |feature: &str, level: &str, is_downgrade: bool| {
        let levels = [(feature.to_owned(), parse_level(feature, level).unwrap())];
        admin(&server, |admin, now, net| admin.update_features(now, &levels, is_downgrade, net))
    };
    update("kraft.version", "1", false).unwrap();
    assert!(update("metadata.version", "3.9", true).unwrap_err().contains("might delete metadata"));
    server.kill();

    let port = std::net::TcpListener::bind("127.0.0.2:0").unwrap().local_addr().unwrap().port();
    let mut command = serve(dir.path(), 1);
    command.args(["--controllers", "2", "--controller-listen", &format!("127.0.0.2:{}", port - 1)]);
    let server = Server::run(command, 1);
    let second = HostPort::new("127.0.0.2".to_owned(), port);
    admin(&server, |admin, now, net| {
        admin.change_voter(now, BrokerId(3002), Some(second.clone()), net)
    })
    .unwrap();
    remove_first(&server).unwrap();
    assert_eq!(node(dir.path(), "crash", "controller-3000").0, 0);
    let (voters, leader) = voters(&server);
    assert_eq!((voters[0].0, leader), (3002, 3002));
    let request = ApiVersionsRequest::default().with_client_software_name("test".into());
    let versions = server.ask(0, &request.with_client_software_version("1".into()), 4);
    let supported = versions
        .supported_features
        .iter()
        .find(|feature| &*feature.name == "kraft.version")
        .unwrap();
    let finalized = versions
        .finalized_features
        .iter()
        .find(|feature| &*feature.name == "kraft.version")
        .unwrap();
    assert_eq!(
        (supported.min_version, supported.max_version, finalized.max_version_level),
        (0, 1, 1)
    );
}

#[test]
fn a_combined_node_crashes_as_a_whole_and_a_move_waits_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = serve(dir.path(), 3);
    command.args(["--controllers", "3", "--combined"]);
    let server = Server::run(command, 3);
    for broker in 0..3 {
        drop(server.metadata(broker));
    }
    assert!([0, 36].contains(&server.create_topic("orders", 1)));
    let orders = [TopicPartition::new("orders", 0)];
    let move_to = |id| {
        admin(&server, |admin, now, net| admin.reassign(now, &orders, Some(&[BrokerId(id)]), net))
    };
    move_to(1).unwrap();
    assert_eq!(broker(dir.path(), "crash", 3).0, 0);
    move_to(3).unwrap();
    let moves = server.ask(0, &ListPartitionReassignmentsRequest::default().with_topics(None), 0);
    assert_eq!(moves.topics[0].partitions[0].adding_replicas, [3]);
    let (voters, _) = voters(&server);
    assert!(voters[2].1 < voters[0].1, "{voters:?}");
    server.kill();

    // The directories say that the nodes are combined.
    let server = Server::start(dir.path(), 3);
    assert!((1..=3).contains(&quorum(&server).0));
    let holders = || {
        [0, 1, 2].map(|broker| log_dirs(&server, broker).iter().any(|(_, has_orders)| *has_orders))
    };
    settled(holders, |holders| i16::from(*holders != [false, false, true]));
}

/// Nobody can take over the partitions of a broker while there is no controller. Its stop waits for
/// one, and others are served meanwhile.
#[test]
fn a_replica_moves_to_another_log_directory_and_stays_there() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = serve(dir.path(), 1);
    command.args(["--log-dirs", "2"]);
    let server = Server::run(command, 1);
    assert_eq!(server.create_topic("orders", 1), 0);
    settled(|| server.ask(0, &produce(0, batch(None)), 7), produce_error);
    let (empty, _) = &log_dirs(&server, 0).into_iter().find(|(_, has_orders)| !has_orders).unwrap();
    let (broker, orders) = (host_port(&server.brokers[0]), [TopicPartition::new("orders", 0)]);
    admin(&server, |admin, now, net| {
        admin.move_replicas(now, broker.clone(), empty.clone(), &orders, net)
    })
    .unwrap();
    // The old log goes last. As in Kafka, a broker that dies before that finds two logs and does
    // not start.
    let holders = || {
        ["broker-1", "broker-1-disk-2"]
            .into_iter()
            .filter(|name| dir.path().join(name).join("orders-0").exists())
    };
    settled(
        || holders().map(|name| empty.ends_with(name)).eq([true]),
        |has_moved| i16::from(!has_moved),
    );
    server.kill();

    let server = Server::start(dir.path(), 1);
    let response = settled(|| server.ask(0, &produce(0, batch(None)), 7), produce_error);
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 1);
    assert!(Path::new(empty).join("orders-0").exists());
}

/// Kafka does not start if its metadata log has such a size.
#[test]
fn small_segments_stay_out_of_the_metadata_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = serve(dir.path(), 1);
    command.args(["--config", "log.segment.bytes=1000"]);
    let server = Server::run(command, 1);
    assert_eq!(server.create_topic("orders", 1), 0);
    for (topic, key) in [(Some("orders"), "segment.bytes"), (None, "log.segment.bytes")] {
        let rejected = alter_configs(&server, topic, &format!("{key}=1048575")).unwrap_err();
        assert!(rejected.contains("INVALID_"), "{rejected}");
        alter_configs(&server, topic, &format!("{key}=1048576")).unwrap();
    }
    let internal = serve(dir.path(), 1)
        .args(["--config", "offsets.topic.segment.bytes=1000"])
        .output()
        .unwrap();
    assert!(String::from_utf8(internal.stderr).unwrap().contains("at least 1048576"));
}

#[test]
fn a_running_broker_stops_verifying_transactions_and_reports_unknown_keys() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    assert_eq!(server.create_topic("orders", 1), 0);
    settled(|| server.ask(0, &produce(0, batch(None)), 7), produce_error);
    // No coordinator knows this producer.
    let late = produce(0, batch(Some(4242)))
        .with_transactional_id(Some(StrBytes::from_static_str("job-1").into()));
    assert_ne!(produce_error(&server.ask(0, &late, 11)), 0);
    let keys = "transaction.partition.verification.enable=false \
         listener.name.plaintext.max.connections=5 my.plugin=1";
    alter_configs(&server, None, keys).unwrap();
    settled(|| server.ask(0, &late, 11), produce_error);

    let all_brokers =
        DescribeConfigsResource::default().with_resource_type(4).with_configuration_keys(None);
    let described =
        server.ask(0, &DescribeConfigsRequest::default().with_resources(vec![all_brokers]), 4);
    let value = |name: &str| {
        described.results[0]
            .configs
            .iter()
            .find(|key| key.name.as_str() == name)
            .unwrap()
            .value
            .as_deref()
    };
    assert_eq!(
        (value("listener.name.plaintext.max.connections"), value("my.plugin")),
        (Some("5"), None)
    );
}

#[test]
fn a_broker_that_stops_waits_for_a_controller() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 2);
    assert_eq!(server.create_topic("orders", 2), 0);
    assert_eq!(node(dir.path(), "crash", "controller-1").0, 0);
    std::thread::scope(|scope| {
        let stops = scope.spawn(|| broker(dir.path(), "stop", 2));
        while broker(dir.path(), "pause", 2).1 != "error: broker-2 is stopping\n" {
            broker(dir.path(), "resume", 2);
        }
        assert_eq!(
            node(dir.path(), "start", "controller-1"),
            (0, "controller-1 started\n".to_owned())
        );
        assert_eq!(stops.join().unwrap(), (0, "broker-2 stopped\n".to_owned()));
    });
}

#[test]
fn a_schedule_hits_the_active_controller_and_starts_the_same_one_again() {
    let dir = tempfile::tempdir().unwrap();
    let faults = dir.path().join("faults.toml");
    std::fs::write(
        &faults,
        "[[fault]]\nat = \"6s\"\ndo = \"crash\"\ntarget = \"controller\"\nfor = \"2s\"\n",
    )
    .unwrap();
    let mut command = serve(&dir.path().join("data"), 1);
    command.args(["--controllers", "3", "--faults"]).arg(&faults);
    let server = Server::run(command, 1);
    let (first, _) = quorum(&server);
    settled(|| quorum(&server), |(leader, _)| i16::from(*leader == first));
    let name = format!("controller-{}", first - 3000);
    // It is back when it can only be told that nothing is wrong with it.
    while node(&dir.path().join("data"), "resume", &name).1.contains("not running") {}
    let said = server.kill();
    assert!(said.contains(&format!("{name} crashed, 6.0 s after the start")), "{said}");
    assert!(said.contains(&format!("{name} started, 8.0 s after the start")), "{said}");
}

/// A server whose topic `orders` has one record on every broker. Then the faults begin. Semicolons
/// separate their keys.
fn with_faults(dir: &Path, brokers: usize, config: &[&str], faults: &[&str]) -> Server {
    let faults: String = faults
        .iter()
        .map(|keys| {
            format!("[[fault]]\nwhen = 'acked(orders) >= 1'\n{}\n", keys.replace("; ", "\n"))
        })
        .collect();
    std::fs::write(dir.join("faults.toml"), faults).unwrap();
    let mut command = serve(dir, brokers);
    command
        .arg("--faults")
        .arg(dir.join("faults.toml"))
        .args(config.iter().map(|line| format!("--config={line}")));
    let server = Server::run(command, brokers);
    let replicas = CreatableReplicaAssignment::default()
        .with_broker_ids((1..=brokers as i32).map(Into::into).collect());
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from("orders").into())
        .with_assignments(vec![replicas]);
    let topic = topic.with_num_partitions(-1).with_replication_factor(-1);
    server.ask(
        0,
        &CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000),
        4,
    );
    settled(|| server.ask(0, &produce(0, batch(None)), 7), produce_error);
    server
}

/// Shows on the page that the faults before it have begun, and harms nobody.
const MARK: &str = "do = 'delay'; from = 'client(other)'; to = 'brokers'; by = '1h'";

fn wait_for_mark(server: &Server) {
    server.shows("/network/impaired/0/0", json!("client(other)"));
}

#[test]
fn a_power_loss_destroys_only_what_was_not_flushed() {
    for (flush, lost) in
        [("log.flush.interval.messages=1000", 1), ("log.flush.interval.messages=1", 0)]
    {
        let dir = tempfile::tempdir().unwrap();
        let config = [flush, "broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=300"];
        let server = with_faults(
            dir.path(),
            1,
            &config,
            &["after = '1s'; do = 'power-loss'; target = 'leader(orders-0)'"],
        );
        server.shows("/nodes/1/process", json!("no power"));
        assert_eq!(broker(dir.path(), "start", 1).0, 0);
        let next = settled(|| server.ask(0, &produce(0, batch(None)), 7), produce_error);
        assert_eq!(next.responses[0].partition_responses[0].base_offset, 1 - lost);
        server.shows("/partitions/0/lost", json!(lost));
    }
}

#[test]
fn a_partition_shrinks_the_isr_until_it_heals() {
    let dir = tempfile::tempdir().unwrap();
    let faults = ["do = 'partition'; groups = [['leader(orders-0)'], ['follower(orders-0)']]"];
    let server = with_faults(dir.path(), 2, &["replica.lag.time.max.ms=1000"], &faults);
    server.shows("/network/cuts/0", json!(["broker-1", "broker-2"]));
    server.ask(0, &produce(0, batch(None)), 7);
    server.shows("/partitions/0/isr", json!([1]));
    server.metadata(1);
    assert_eq!(broker(dir.path(), "resume", 2).0, 0);
    server.shows("/partitions/0/isr", json!([1, 2]));
}

/// The first condition holds for no partition, so it must wait for its topic. The others form a
/// chain.
#[test]
fn faults_wait_for_their_topic_and_for_the_end_of_other_faults() {
    let dir = tempfile::tempdir().unwrap();
    let faults = [
        "when = 'leader(missing-0) != 1'; do = 'crash'; target = 'controller'",
        "at = '0s'; do = 'pause-loop'; target = 'broker(1)'; period = '200ms'; duty = '50%'; count \
         = 2",
        "when = 'fault(2).ended'; do = 'drop-message'; request = 'BrokerHeartbeat'; direction = \
         'request'; count = 1",
        "when = 'fault(3).ended'; do = 'isolate'; target = 'broker(1)'",
        "when = 'fault(4).started'; do = 'heal'",
        &format!("when = 'fault(4).ended'; {MARK}"),
    ];
    let faults = faults.map(|keys| format!("[[fault]]\n{}\n", keys.replace("; ", "\n"))).concat();
    std::fs::write(dir.path().join("faults.toml"), faults).unwrap();
    let mut command = serve(dir.path(), 1);
    command.arg("--faults").arg(dir.path().join("faults.toml"));
    let server = Server::run(command, 1);
    wait_for_mark(&server);
    server.metadata(0);
    let said = server.kill();
    let counts =
        ["broker-1 paused", "broker-1 resumed", "crashed"].map(|line| said.matches(line).count());
    assert_eq!(counts, [2, 2, 0], "{said}");
}

#[test]
fn a_dropped_response_closes_the_connection_after_the_record_was_written() {
    let dir = tempfile::tempdir().unwrap();
    let fault =
        "after = '1s'; do = 'drop-message'; request = 'Produce'; direction = 'response'; count = 1";
    let server = with_faults(dir.path(), 1, &[], &[fault, &format!("after = '1s'; {MARK}")]);
    wait_for_mark(&server);
    let send = || ask(&server.brokers[0], &produce(0, batch(None)), 7);
    ask(&server.brokers[0], &MetadataRequest::default(), 9).unwrap();
    assert_eq!(send().unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
    assert_eq!(send().unwrap().responses[0].partition_responses[0].base_offset, 2);
    let verdict = server.interrupt();
    assert!(verdict.starts_with("orders: 2 records acknowledged, 1 more written"), "{verdict}");
}

#[test]
fn a_rejected_request_gets_the_chosen_error_and_is_not_executed() {
    let dir = tempfile::tempdir().unwrap();
    let fault = "do = 'reject-client'; target = 'client(test)'; request = 'Produce'; error = \
         'INVALID_RECORD'; count = 2";
    let server = with_faults(dir.path(), 1, &[], &[fault, MARK]);
    wait_for_mark(&server);
    let send = || {
        let response = server.ask(0, &produce(0, batch(None)), 7);
        (produce_error(&response), response.responses[0].partition_responses[0].base_offset)
    };
    assert_eq!([send(), send(), send()], [(87, -1), (87, -1), (0, 1)]);
}

#[test]
fn slow_links_requests_and_disks_delay_an_acknowledgement() {
    for fault in [
        "do = 'delay'; from = 'client(test)'; to = 'brokers'; by = '1s'",
        "do = 'delay-message'; request = 'Produce'; direction = 'request'; by = '1s'",
        "do = 'write-slow'; target = 'file(1, \"orders-0/*.log\")'; by = '1s'",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = with_faults(dir.path(), 1, &[], &[fault, MARK]);
        wait_for_mark(&server);
        let begin = Instant::now();
        assert_eq!(produce_error(&server.ask(0, &produce(0, batch(None)), 7)), 0);
        assert!(begin.elapsed() >= Duration::from_secs(1), "{fault}");
    }
}

#[test]
fn a_full_or_failing_disk_stops_its_broker_and_not_the_server() {
    for fault in [
        "do = 'disk-full'; target = 'disk(1)'; free-bytes = 0",
        "do = 'write-fail'; target = 'disk(1)'",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = with_faults(dir.path(), 2, &[], &[fault, MARK]);
        wait_for_mark(&server);
        assert!(
            !ask(&server.brokers[0], &produce(0, batch(None)), 7)
                .is_ok_and(|response| produce_error(&response) == 0)
        );
        server.shows("/nodes/1/process", json!("down"));
        server.metadata(1);
    }
}

/// Asks until there is no error: a broker hears of a new topic, and gets its producer ids, a little
/// later.
fn settled<T>(ask: impl Fn() -> T, error_code: impl Fn(&T) -> i16) -> T {
    let begin = Instant::now();
    loop {
        let response = ask();
        match error_code(&response) {
            0 => return response,
            error => assert!(begin.elapsed() < Duration::from_secs(30), "error {error}"),
        }
    }
}

/// A batch of one record from 1970, if there is a producer id in a transaction of this producer.
fn batch(producer_id: Option<i64>) -> Bytes {
    let record = Record {
        transactional: producer_id.is_some(),
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: producer_id.unwrap_or(-1),
        producer_epoch: if producer_id.is_some() { 0 } else { -1 },
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence: if producer_id.is_some() { 0 } else { -1 },
        timestamp: 1,
        key: None,
        value: Some(Bytes::from_static(b"late")),
        headers: Default::default(),
    };
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    let mut batch = Vec::new();
    RecordBatchEncoder::encode(&mut batch, [&record], &options).unwrap();
    batch.into()
}

/// Appends a batch to a partition of `orders`, as a producer with acks=all does.
fn produce(partition: i32, batch: Bytes) -> ProduceRequest {
    produce_to(TopicName(StrBytes::from_static_str("orders")), partition, batch)
}

fn produce_to(topic: TopicName, partition: i32, batch: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(topic).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(10_000).with_topic_data(vec![topic])
}

fn produce_error(response: &ProduceResponse) -> i16 {
    response.responses[0].partition_responses[0].error_code
}

/// Some clients do not retry what fails then, for example kafka-go's `DialLeader`.
#[test]
fn a_new_topic_takes_records_as_soon_as_the_metadata_names_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    // Their logs are created one after the other.
    let names: Vec<TopicName> =
        (0..10).map(|number| TopicName(StrBytes::from_string(format!("new-{number}")))).collect();
    let new = CreatableTopic::default().with_num_partitions(5).with_replication_factor(1);
    let topics = names.iter().map(|name| new.clone().with_name(name.clone())).collect();
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000);
    assert!(server.ask(0, &request, 4).topics.iter().all(|topic| topic.error_code == 0));
    for name in names {
        let topic = MetadataRequestTopic::default().with_name(Some(name.clone()));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false);
        settled(|| server.ask(0, &request, 9), |response| response.topics[0].error_code);
        assert_eq!(produce_error(&server.ask(0, &produce_to(name, 4, batch(None)), 7)), 0);
    }
}

#[test]
fn the_released_data_has_its_records_and_its_committed_offset() {
    let dir = tempfile::tempdir().unwrap();
    let archive = crate::released::released("serve-data.tar.gz");
    let mut tar = Command::new("tar");
    assert!(tar.arg("-xzf").arg(archive).current_dir(dir.path()).status().unwrap().success());

    // The records grow older with every day.
    let mut command = serve(&dir.path().join("data"), 1);
    command.args(["--config", "log.retention.ms=-1"]);
    let server = Server::run(command, 1);

    let orders = TopicName("orders".into());
    let all = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(orders.clone()).with_partitions(vec![all]);
    let fetch = FetchRequest::default().with_topics(vec![topic]);
    let fetched = settled(
        || server.ask(0, &fetch, 11).responses.remove(0).partitions.remove(0),
        |partition| partition.error_code,
    );
    let batches = RecordBatchDecoder::decode_all(&mut fetched.records.unwrap()).unwrap();
    let offsets = batches.iter().flat_map(|batch| &batch.records).map(|record| record.offset);
    assert_eq!(Vec::from_iter(offsets), Vec::from_iter(0..100));

    let topic =
        OffsetFetchRequestTopic::default().with_name(orders).with_partition_indexes(vec![0]);
    let group = StrBytes::from_static_str("billing").into();
    let request = OffsetFetchRequest::default().with_group_id(group).with_topics(Some(vec![topic]));
    let committed = settled(|| server.ask(0, &request, 7), |response| response.error_code);
    assert_eq!(committed.topics[0].partitions[0].committed_offset, 40);
}

#[test]
fn the_server_says_in_the_end_what_its_brokers_saw() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    assert_eq!(server.create_topic("orders", 1), 0);
    // A producer without idempotence sends a batch again.
    for _ in 0..2 {
        settled(|| server.ask(0, &produce(0, batch(None)), 7), produce_error);
    }
    // A consumer fetches only the second record, three times, and commits both.
    let (orders, group) = (TopicName("orders".into()), StrBytes::from_static_str("billing"));
    let second = FetchPartition::default().with_fetch_offset(1).with_partition_max_bytes(1000);
    let topic = FetchTopic::default().with_topic(orders.clone()).with_partitions(vec![second]);
    let fetch = FetchRequest::default().with_topics(vec![topic]);
    for _ in 0..3 {
        server.ask(0, &fetch, 11);
    }
    let find = FindCoordinatorRequest::default().with_key(group.clone());
    settled(|| server.ask(0, &find, 2), |response| response.error_code);
    let both = OffsetCommitRequestPartition::default().with_committed_offset(2);
    let topic = OffsetCommitRequestTopic::default().with_name(orders).with_partitions(vec![both]);
    let commit =
        OffsetCommitRequest::default().with_group_id(group.into()).with_topics(vec![topic]);
    settled(|| server.ask(0, &commit, 7), |response| response.topics[0].partitions[0].error_code);
    let said = server.interrupt();
    let counts = "orders: 2 records acknowledged, 0 more written, 2 sent to consumers again\n\
                  group billing, orders: 1 skipped, 2 fetched again, 0 not yet committed\n";
    assert!(said.starts_with(counts), "{said}");
}

#[test]
fn a_temporary_server_disappears_with_its_records_when_its_input_closes() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(FAULTLINE);
    command.args(["serve", "--temporary", "--brokers", "2"]).env("TMPDIR", dir.path());
    let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut addresses = String::new();
    BufReader::new(server.stdout.take().unwrap()).read_line(&mut addresses).unwrap();
    let (_, second) = addresses.trim_end().split_once(',').unwrap();
    ask(second, &MetadataRequest::default(), 9).unwrap();
    let left = || std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(left(), 1);
    drop(server.stdin.take());
    assert!(server.wait().unwrap().success());
    assert_eq!(left(), 0);
}

/// Starts a temporary server. Returns it with its addresses, and a function that sends it a
/// request.
fn temporary(options: &[&str]) -> (Child, String, impl FnMut(&str) -> String + use<>) {
    let mut command = Command::new(FAULTLINE);
    command.args(["serve", "--temporary"]).args(options);
    let mut server = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut input, mut lines) =
        (server.stdin.take().unwrap(), BufReader::new(server.stdout.take().unwrap()).lines());
    let addresses = lines.next().unwrap().unwrap();
    let request = move |line: &str| {
        writeln!(input, "{line}").unwrap();
        lines.next().unwrap().unwrap()
    };
    (server, addresses, request)
}

fn create_orders(address: &str) {
    let arguments = ["topics", "create", "--topic", "orders", "--bootstrap-server", address];
    assert!(Command::new(FAULTLINE).args(arguments).output().unwrap().status.success());
}

#[test]
fn only_faults_without_an_effect_fail_a_server() {
    let (server, address, mut request) = temporary(&[]);
    create_orders(&address);
    assert_eq!(request("leader orders-0"), "ok 1");
    for keys in [
        r#""when": "acked(order) >= 1", "do": "crash", "target": "broker(1)""#,
        r#""when": "acked(orders) >= 1", "do": "slow-link-typo""#,
        r#""do": "delay-message", "request": "Produce", "direction": "request", "by": "1ms""#,
        r#""do": "delay-message", "request": "JoinGroup", "direction": "request", "by": "1ms""#,
        r#""do": "write-slow", "target": "file(1, \"orders-0/*.log\")", "by": "1ms""#,
        r#""do": "write-slow", "target": "file(1, \"order-0/*.log\")", "by": "1ms""#,
        r#""when": "acked(orders) >= 1", "do": "pause", "target": "broker(1)", "for": "1ms""#,
        r#""do": "crash", "target": "leader(order-0)""#,
        r#""do": "reject-client", "target": "brokers", "request": "JoinGroup", "error": "NOT_COORDINATOR""#,
    ] {
        assert_eq!(
            request(&format!("fault {{{keys}}}")) == "ok added",
            !keys.contains("typo"),
            "{keys}"
        );
    }
    settled(|| ask(&address, &produce(0, batch(None)), 7).unwrap(), produce_error);
    assert_eq!(request("wait fault(6).ended"), "ok it holds");
    for wrong in [
        "crash",
        "crash 2",
        "wait fault(9).ended",
        "wait sent(orders) > 1",
        "wait leader(controllers) == 2",
    ] {
        assert!(request(wrong).starts_with("error "), "{wrong}");
    }
    drop(request);
    let Output { status, stderr, .. } = server.wait_with_output().unwrap();
    let said = String::from_utf8(stderr).unwrap();
    let unfired = said
        .lines()
        .filter(|line| line.contains("never fired"))
        .map(|line| line.split(' ').nth(2).unwrap());
    assert_eq!(
        (status.code(), unfired.collect()),
        (Some(1), vec!["1", "3", "5", "7", "8"]),
        "{said}"
    );
}

#[test]
#[should_panic(expected = "never fired")]
fn a_fault_that_never_fires_fails_a_test_in_rust() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[[fault]]\nat = '1h'\ndo = 'crash'\ntarget = 'broker(1)'").unwrap();
    let faults = Some(file.path().to_owned());
    drop(faultline_serve::Server::start(faultline_serve::Options { faults, ..Default::default() }));
}

/// Nobody listens at the advertised addresses, so replication shows that brokers do not use them.
#[test]
fn brokers_advertise_other_addresses_and_replicate_new_topics() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = serve(dir.path(), 3);
    command.args(["--advertise", "kafka.invalid:29092"]);
    let server = Server::run(command, 3);
    let brokers = server
        .metadata(0)
        .brokers
        .into_iter()
        .map(|it| format!("{} {}:{}", *it.node_id, it.host, it.port));
    let mut brokers: Vec<String> = brokers.collect();
    brokers.sort();
    assert_eq!(
        brokers,
        ["1 kafka.invalid:29092", "2 kafka.invalid:29093", "3 kafka.invalid:29094"]
    );
    let topic = CreatableTopic::default().with_name(StrBytes::from("orders").into());
    let topic = topic.with_num_partitions(-1).with_replication_factor(-1);
    server.ask(
        0,
        &CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000),
        4,
    );
    let leader = faultline_serve::control::request(dir.path(), "leader orders-0").unwrap().unwrap();
    settled(
        || server.ask(leader.parse::<usize>().unwrap() - 1, &produce(0, batch(None)), 7),
        produce_error,
    );
    assert_eq!(server.metadata(0).topics[0].partitions[0].isr_nodes.len(), 3);
}

#[test]
fn a_test_in_rust_has_a_broker_of_its_own() {
    let config = vec![("auto.create.topics.enable".to_owned(), "false".to_owned())];
    let kafka =
        faultline_serve::Server::start(faultline_serve::Options { config, ..Default::default() })
            .unwrap();
    ask(kafka.addresses(), &MetadataRequest::default(), 9).unwrap();
    let (address, data_dir) = (kafka.addresses().to_owned(), kafka.data_dir().to_owned());
    assert_eq!(broker(&data_dir, "pause", 1), (0, "broker-1 paused\n".to_owned()));
    drop(kafka);
    assert_eq!(
        TcpStream::connect(address).unwrap_err().kind(),
        std::io::ErrorKind::ConnectionRefused
    );
    assert!(!data_dir.exists());
}

#[test]
fn a_hanging_transaction_is_found_and_aborted() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = serve(dir.path(), 1);
    command.args(["--config", "transaction.partition.verification.enable=false"]);
    let server = Server::run(command, 1);
    assert_eq!(server.create_topic("orders", 2), 0);
    // A late batch of a producer that no coordinator knows opens a transaction, as verification is
    // off.
    let request = produce(1, batch(Some(4242)));
    let request = request.with_transactional_id(Some(StrBytes::from_static_str("job-1").into()));
    settled(|| server.ask(0, &request, 11), produce_error);

    // These are the requests of `kafka-transactions find-hanging` and `abort` (KIP-664).
    let producers = |partition| {
        let topic = TopicRequest::default()
            .with_name(TopicName("orders".into()))
            .with_partition_indexes(vec![partition]);
        let response =
            server.ask(0, &DescribeProducersRequest::default().with_topics(vec![topic]), 0);
        let producers = response.topics[0].partitions[0].active_producers.iter();
        producers
            .map(|of| (of.producer_id.0, of.last_timestamp, of.current_txn_start_offset))
            .collect::<Vec<_>>()
    };
    assert_eq!((producers(0), producers(1)), (vec![], vec![(4242, 1, 0)]));
    let list = ListTransactionsRequest::default().with_producer_id_filters(vec![4242.into()]);
    assert!(
        settled(|| server.ask(0, &list, 0), |response| response.error_code)
            .transaction_states
            .is_empty()
    );
    let topic = WritableTxnMarkerTopic::default()
        .with_name(TopicName("orders".into()))
        .with_partition_indexes(vec![1]);
    let abort =
        WritableTxnMarker::default().with_producer_id(4242.into()).with_transaction_result(false);
    let request =
        WriteTxnMarkersRequest::default().with_markers(vec![abort.with_topics(vec![topic])]);
    assert_eq!(server.ask(0, &request, 1).markers[0].topics[0].partitions[0].error_code, 0);
    assert!(matches!(producers(1)[..], [(4242, _, -1)]), "no transaction is open");
}

#[test]
fn a_transactional_id_is_listed_described_and_terminated() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path(), 1);
    assert_eq!(server.create_topic("orders", 2), 0);
    let id = || StrBytes::from_static_str("job-1");
    let find = FindCoordinatorRequest::default().with_key(id()).with_key_type(1);
    assert_eq!(settled(|| server.ask(0, &find, 3), |response| response.error_code).node_id, 1);
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![id().into()]);
    let describe = || server.ask(0, &request, 0).transaction_states.remove(0);
    settled(describe, |state| state.error_code - ErrorCode::TransactionalIdNotFound.code());
    let request = InitProducerIdRequest::default().with_transactional_id(Some(id().into()));
    let init = request.with_transaction_timeout_ms(60_000);
    let begun = settled(|| server.ask(0, &init, 4), |response| response.error_code);
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(TopicName(StrBytes::from_static_str("orders")));
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(id().into())
        .with_v3_and_below_producer_id(begun.producer_id)
        .with_v3_and_below_producer_epoch(begun.producer_epoch)
        .with_v3_and_below_topics(vec![topic.with_partitions(vec![0, 1])]);
    server.ask(0, &request, 3);

    let open = describe();
    assert_eq!((&*open.transaction_state, open.topics.len()), ("Ongoing", 1));
    assert_eq!(
        (open.topics[0].topic.as_str(), &open.topics[0].partitions[..]),
        ("orders", &[0, 1][..])
    );
    let listed = settled(
        || server.ask(0, &ListTransactionsRequest::default(), 0),
        |response| response.error_code,
    );
    let [one] = &listed.transaction_states[..] else { panic!("{listed:?}") };
    assert_eq!(
        (&one.transactional_id.0, one.producer_id, &*one.transaction_state),
        (&id(), begun.producer_id, "Ongoing")
    );
    // `kafka-transactions forceTerminateTransaction` starts another producer with the same id.
    settled(|| server.ask(0, &init, 4), |response| response.error_code);
    let ended = describe();
    assert_eq!((&*ended.transaction_state, ended.topics.len()), ("Empty", 0));
    assert!(ended.producer_epoch > open.producer_epoch, "the producer is fenced");
}

#[test]
fn a_server_logs_what_its_filter_asks_for() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = serve(directory.path(), 1);
    command.args(["--log", "broker=info"]);
    let server = Server::run(command, 1);
    assert_eq!(server.create_topic("orders", 1), 0);
    while server.metadata(0).topics.is_empty() {}
    let said = server.kill();
    assert!(said.contains(" INFO  broker      broker-1: leads orders-0 in epoch 0"), "{said}");
    assert!(!said.contains(" INFO  controller"), "{said}");
}
