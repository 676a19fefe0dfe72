//! A small admin client (`KafkaAdminClient`). It creates, deletes and configures topics, elects
//! leaders and describes the cluster. Most requests can go to any broker, because KRaft brokers
//! forward them to the controller.

use std::collections::BTreeMap;
use std::time::Duration;
use std::vec;

use faultline_protocol::rpc::{Completion, PeerId, Reply, RpcClient, RpcConfig, RpcError};
use faultline_protocol::wire::EncodeRequest;
use faultline_protocol::{BrokerId, ErrorCode, ErrorName, Offset, TopicAndIndex, TopicPartition};
use faultline_world::{Endpoint, Event, HostPort, Rng, Time, World};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreatePartitionsRequest,
    CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest, DescribeConfigsResponse,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, ListGroupsRequest, MetadataRequest,
    MetadataResponse, TopicName, UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use rand::RngExt;

use super::backoff::ExponentialBackoff;
use super::by_topic::topic_entry;
use super::delete_records::RecordsToDelete;
use super::error::ClientError;
use super::group_offsets::OffsetsToList;
use super::lookup::choose_node;
use super::metadata::METADATA_VERSION;
use super::reset_offsets::OffsetsToReset;
use super::share_offsets::ShareProgress;
use super::voters::VoterToChange;

const CREATE_TOPICS_VERSION: i16 = 7;
const DELETE_TOPICS_VERSION: i16 = 6;
const CREATE_PARTITIONS_VERSION: i16 = 3;
const DESCRIBE_CONFIGS_VERSION: i16 = 4;
const ALTER_CONFIGS_VERSION: i16 = 1;
const ELECT_LEADERS_VERSION: i16 = 2;
const REASSIGN_VERSION: i16 = 1;
/// `ConfigResource.Type`
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;
/// The timeouts and backoffs are the defaults of Kafka's `AdminClientConfig`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const REQUEST_TIMEOUT_MS: i32 = REQUEST_TIMEOUT.as_millis() as i32;
const API_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(1);
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_secs(1);
const CONNECTION_SETUP_TIMEOUT: Duration = Duration::from_secs(10);

/// A topic to create. `configs` uses Kafka's property names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewTopic {
    pub name: String,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The replicas of each partition, in place of the two numbers. If it is empty, the controller
    /// places them.
    pub assignments: Vec<Vec<BrokerId>>,
    pub configs: BTreeMap<String, String>,
}

impl NewTopic {
    fn to_creatable(&self) -> CreatableTopic {
        // A request has either the two numbers or the assignments.
        let has_assignments = !self.assignments.is_empty();
        let mut topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_string(self.name.clone())))
            .with_num_partitions(if has_assignments { -1 } else { self.partitions })
            .with_replication_factor(if has_assignments { -1 } else { self.replication_factor });

        for (index, replicas) in (0..).zip(&self.assignments) {
            let assignment = CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(replicas.iter().map(|broker| broker.0.into()).collect());
            topic.assignments.push(assignment);
        }

        for (name, value) in &self.configs {
            let config = CreatableTopicConfig::default()
                .with_name(StrBytes::from_string(name.clone()))
                .with_value(Some(StrBytes::from_string(value.clone())));
            topic.configs.push(config);
        }
        topic
    }
}

/// Identifies one call of an [`Admin`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AdminRequestId(pub u64);

/// The outcome of one call. Every call has exactly one.
#[derive(Clone, Debug)]
pub struct AdminResult {
    pub id: AdminRequestId,
    pub outcome: Result<AdminOutcome, ClientError>,
}

#[derive(Clone, Debug)]
pub enum AdminOutcome {
    /// A call that succeeds or fails as a whole has succeeded.
    Done,
    /// Such a call has failed. The message may be empty.
    Rejected(ErrorCode, String),
    /// Each topic with its error, or `None` if it was created.
    TopicsCreated(Vec<(TopicName, Option<ErrorCode>)>),
    /// Each topic with its error, or `None` if it was deleted.
    TopicsDeleted(Vec<(TopicName, Option<ErrorCode>)>),
    /// Each topic with its error, or `None` if it has grown.
    PartitionsCreated(Vec<(TopicName, Option<ErrorCode>)>),
    /// Each topic or broker with its error, or `None` if it was altered. An empty name means all
    /// brokers.
    ConfigsAltered(Vec<(TopicName, Option<ErrorCode>)>),
    /// Each partition with its error, or `None` if its move was started or cancelled.
    Reassigned(Vec<(TopicPartition, Option<ErrorCode>)>),
    /// The broker's unchanged response, with each topic's properties and their sources.
    ConfigsDescribed(DescribeConfigsResponse),
    /// Each partition with its error or its low watermark, below which no live replica has records.
    RecordsDeleted(Vec<(TopicPartition, Result<Offset, ErrorCode>)>),
    /// Each partition with its error, or `None` if a leader was elected. The error may be
    /// ELECTION_NOT_NEEDED.
    LeadersElected(Vec<(TopicPartition, Option<ErrorCode>)>),
    /// The broker's unchanged response, with brokers, topics, leaders and replicas.
    Described(MetadataResponse),
    /// The offsets that the group's coordinator has stored.
    OffsetsReset(Vec<(TopicPartition, Offset)>),
    /// The committed offsets of a group.
    OffsetsListed(Vec<(TopicPartition, Offset)>),
    /// The start offsets of a share group.
    ShareOffsetsListed(Vec<ShareProgress>),
    /// The groups that one broker coordinates.
    GroupsListed(Vec<String>),
}

impl AdminOutcome {
    /// Returns the first error in the outcome as text.
    pub fn check(&self) -> Result<(), String> {
        let failure = match self {
            AdminOutcome::Rejected(error, message) if message.is_empty() => {
                Some(ErrorName(*error).to_string())
            }
            AdminOutcome::Rejected(error, message) => {
                Some(format!("{}: {message}", ErrorName(*error)))
            }
            AdminOutcome::TopicsCreated(topics) => {
                // A retry finds the topic that its first attempt created.
                first_error(topics, Some(ErrorCode::TopicAlreadyExists))
            }
            // Likewise, a retry finds that the topic has grown already.
            AdminOutcome::PartitionsCreated(topics) => {
                first_error(topics, Some(ErrorCode::InvalidPartitions))
            }
            AdminOutcome::ConfigsAltered(resources) => first_error(resources, None),
            AdminOutcome::LeadersElected(partitions) => election_error(partitions),
            AdminOutcome::Reassigned(partitions) => {
                partitions.iter().find_map(|(partition, error)| {
                    error.map(|error| format!("{partition}: {}", ErrorName(error)))
                })
            }
            AdminOutcome::RecordsDeleted(partitions) => {
                partitions.iter().find_map(|(partition, result)| {
                    result.err().map(|error| format!("{partition}: {}", ErrorName(error)))
                })
            }
            AdminOutcome::TopicsDeleted(topics) => {
                first_error(topics, Some(ErrorCode::UnknownTopicOrPartition))
            }
            AdminOutcome::Done
            | AdminOutcome::OffsetsReset(_)
            | AdminOutcome::OffsetsListed(_)
            | AdminOutcome::ShareOffsetsListed(_)
            | AdminOutcome::GroupsListed(_)
            | AdminOutcome::Described(_)
            | AdminOutcome::ConfigsDescribed(_) => None,
        };
        failure.map_or(Ok(()), Err)
    }
}

/// Describes the first error of an election. ELECTION_NOT_NEEDED counts only if all partitions
/// report it.
fn election_error(partitions: &[(TopicPartition, Option<ErrorCode>)]) -> Option<String> {
    let is_none_needed =
        partitions.iter().all(|(_, error)| *error == Some(ErrorCode::ElectionNotNeeded));
    for &(partition, error) in partitions {
        if let Some(error) = error
            && (is_none_needed || error != ErrorCode::ElectionNotNeeded)
        {
            return Some(format!("{partition}: {}", ErrorName(error)));
        }
    }
    None
}

/// Describes the first error other than `done`, which means that nothing was left to do.
fn first_error(
    topics: &[(TopicName, Option<ErrorCode>)],
    done: Option<ErrorCode>,
) -> Option<String> {
    for (topic, error) in topics {
        if *error != done
            && let Some(error) = *error
        {
            return Some(format!("{}: {}", topic.0.as_str(), ErrorName(error)));
        }
    }
    None
}

/// The requests of one call, and its handling of their responses.
pub(super) trait AdminCall: Send {
    /// This is called when the call's broker accepts no connection. A call that has looked that
    /// broker up may forget it, to look it up again.
    fn forget_broker(&mut self) {}

    /// Returns the broker that must receive the next request, or `None` if any will do.
    fn broker(&self) -> Option<&HostPort> {
        None
    }

    fn send(&self, to: Recipient<'_>);

    /// Handles the response to the last request, which is `None` if it was lost. Returns `None` for
    /// a retry.
    fn take_response(&mut self, reply: Option<Reply>) -> Option<CallProgress>;
}

/// The next step of a call after a response.
pub(super) enum CallProgress {
    /// The next request is sent at once.
    Next,
    End(AdminOutcome),
    Failed(ErrorCode),
}

/// The connection that takes the next request of a call.
pub(super) struct Recipient<'a> {
    now: Time,
    rpc: &'a mut RpcClient<AdminRequestId>,
    peer: PeerId,
    id: AdminRequestId,
    net: &'a mut Endpoint,
}

impl Recipient<'_> {
    pub fn send(self, version: i16, request: &impl EncodeRequest) {
        self.rpc.send(self.now, self.peer, version, request, REQUEST_TIMEOUT, self.id, self.net);
    }
}

/// Reads the response to a request of type `R`. It returns `None` for a retry.
type Read<R> = fn(<R as Request>::Response) -> Option<CallProgress>;

/// A call that needs only one request.
struct SingleRequest<R: Request> {
    broker: Option<HostPort>,
    version: i16,
    request: R,
    read: Read<R>,
}

impl<R: Request + Send> AdminCall for SingleRequest<R> {
    fn broker(&self) -> Option<&HostPort> {
        self.broker.as_ref()
    }

    fn send(&self, to: Recipient<'_>) {
        to.send(self.version, &self.request);
    }

    fn take_response(&mut self, reply: Option<Reply>) -> Option<CallProgress> {
        (self.read)(reply?.decode::<R>().ok()?)
    }
}

struct Pending {
    id: AdminRequestId,
    call: Box<dyn AdminCall>,
    deadline: Time,
    retry_at: Time,
    attempts: u32,
    is_in_flight: bool,
}

/// An admin client (`KafkaAdminClient`). Each call returns an id at once. Its result appears in
/// [`Admin::take_results`], at the latest as a timeout after 60 s.
pub struct Admin {
    world: World,
    rpc: RpcClient<AdminRequestId>,
    rng: Rng,
    retry_backoff: ExponentialBackoff,
    bootstrap: Vec<PeerId>,
    pending: Vec<Pending>,
    next_id: u64,
    results: Vec<AdminResult>,
    wake_at: Option<Time>,
}

impl Admin {
    /// `bootstrap` must not be empty; only these brokers are asked.
    pub fn new(world: &World, client_id: &str, bootstrap: Vec<HostPort>) -> Admin {
        assert!(!bootstrap.is_empty(), "a client needs bootstrap servers");
        let rpc_config = RpcConfig {
            client_id: StrBytes::from_string(client_id.to_owned()),
            reconnect_backoff: RECONNECT_BACKOFF,
            reconnect_backoff_max: RECONNECT_BACKOFF_MAX,
            connection_setup_timeout: CONNECTION_SETUP_TIMEOUT,
            connection_setup_timeout_max: CONNECTION_SETUP_TIMEOUT,
            max_idle: None,
            versions_timeout: Some(CONNECTION_SETUP_TIMEOUT),
            survives_timeouts: false,
        };
        let mut rpc = RpcClient::new(rpc_config, world.rng("admin-rpc"));
        Admin {
            bootstrap: bootstrap.iter().map(|address| rpc.peer(address)).collect(),
            world: world.clone(),
            rpc,
            rng: world.rng("admin"),
            retry_backoff: ExponentialBackoff::new(RETRY_BACKOFF, RETRY_BACKOFF_MAX),
            pending: Vec::new(),
            next_id: 0,
            results: Vec::new(),
            wake_at: None,
        }
    }

    pub fn create_topics(
        &mut self,
        now: Time,
        topics: &[NewTopic],
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(NewTopic::to_creatable).collect())
            .with_timeout_ms(REQUEST_TIMEOUT_MS);

        self.request(now, CREATE_TOPICS_VERSION, request, net, |response| {
            of_topics(
                AdminOutcome::TopicsCreated,
                response.topics.into_iter().map(|topic| (topic.name, topic.error_code)),
            )
        })
    }

    pub fn delete_topics(
        &mut self,
        now: Time,
        topics: &[TopicName],
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let topic = |name: &TopicName| DeleteTopicState::default().with_name(Some(name.clone()));
        let request = DeleteTopicsRequest::default()
            .with_topics(topics.iter().map(topic).collect())
            .with_timeout_ms(REQUEST_TIMEOUT_MS);

        self.request(now, DELETE_TOPICS_VERSION, request, net, |response| {
            let topics = response
                .responses
                .into_iter()
                .filter_map(|topic| Some((topic.name?, topic.error_code)));
            of_topics(AdminOutcome::TopicsDeleted, topics)
        })
    }

    /// Grows topics to the given partition counts (KIP-195).
    pub fn create_partitions(
        &mut self,
        now: Time,
        counts: &BTreeMap<TopicName, i32>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let topic = |(name, count): (&TopicName, &i32)| {
            CreatePartitionsTopic::default()
                .with_name(name.clone())
                .with_count(*count)
                .with_assignments(None)
        };
        let request = CreatePartitionsRequest::default()
            .with_topics(counts.iter().map(topic).collect())
            .with_timeout_ms(REQUEST_TIMEOUT_MS);

        self.request(now, CREATE_PARTITIONS_VERSION, request, net, |response| {
            of_topics(
                AdminOutcome::PartitionsCreated,
                response.results.into_iter().map(|topic| (topic.name, topic.error_code)),
            )
        })
    }

    /// Sets properties of a topic, or else of all brokers (KIP-339). A property without a value
    /// returns to its default.
    pub fn alter_configs(
        &mut self,
        now: Time,
        topic: Option<&TopicName>,
        configs: &BTreeMap<String, Option<String>>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let kind = if topic.is_some() { TOPIC_RESOURCE } else { BROKER_RESOURCE };
        let name = topic.map(|name| name.0.clone()).unwrap_or_default();
        self.alter_resource(now, (kind, name), configs, net)
    }

    /// Sets properties of a group.
    pub fn alter_group_configs(
        &mut self,
        now: Time,
        group: &str,
        configs: &BTreeMap<String, Option<String>>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let name = StrBytes::from_string(group.to_owned());
        self.alter_resource(now, (GROUP_RESOURCE, name), configs, net)
    }

    /// Asks for the start offset and the lag of a share group in each of its partitions.
    pub fn list_share_offsets(
        &mut self,
        now: Time,
        group: &str,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        self.call(now, OffsetsToList::new(group, true), net)
    }

    fn alter_resource(
        &mut self,
        now: Time,
        (kind, name): (i8, StrBytes),
        configs: &BTreeMap<String, Option<String>>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        /// `AlterConfigOp.OpType`
        const SET: i8 = 0;
        const DELETE: i8 = 1;

        let config = |(name, value): (&String, &Option<String>)| {
            AlterableConfig::default()
                .with_name(StrBytes::from_string(name.clone()))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.clone().map(StrBytes::from_string))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configs(configs.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

        self.request(now, ALTER_CONFIGS_VERSION, request, net, |response| {
            let resources = response
                .responses
                .into_iter()
                .map(|result| (TopicName(result.resource_name), result.error_code));
            of_topics(AdminOutcome::ConfigsAltered, resources)
        })
    }

    /// Asks for the properties of topics.
    pub fn describe_configs(
        &mut self,
        now: Time,
        topics: &[TopicName],
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let resource = |name: &TopicName| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(name.0.clone())
                .with_configuration_keys(None)
        };
        let request =
            DescribeConfigsRequest::default().with_resources(topics.iter().map(resource).collect());

        self.request(now, DESCRIBE_CONFIGS_VERSION, request, net, |response| {
            Some(CallProgress::End(AdminOutcome::ConfigsDescribed(response)))
        })
    }

    /// Moves partitions to `replicas`, or cancels their move if that is `None` (KIP-455).
    pub fn reassign(
        &mut self,
        now: Time,
        partitions: &[TopicPartition],
        replicas: Option<&[BrokerId]>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let replicas: Option<Vec<_>> =
            replicas.map(|replicas| replicas.iter().map(|id| id.0.into()).collect());
        let partition = |index| {
            ReassignablePartition::default()
                .with_partition_index(index)
                .with_replicas(replicas.clone())
        };
        let topic = |topic: TopicPartitions| {
            let partitions = topic.partitions.into_iter().map(partition).collect();
            ReassignableTopic::default().with_name(topic.topic).with_partitions(partitions)
        };
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(by_topic(partitions).into_iter().map(topic).collect())
            .with_timeout_ms(REQUEST_TIMEOUT_MS);

        self.request(now, REASSIGN_VERSION, request, net, |response| {
            let partitions = response.responses.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    of_partition(&topic.name, result.partition_index, result.error_code)
                })
            });
            unless_failed(response.error_code, AdminOutcome::Reassigned(partitions.collect()))
        })
    }

    /// Elects the preferred replicas. `None` means all partitions.
    pub fn elect_leaders(
        &mut self,
        now: Time,
        partitions: Option<&[TopicPartition]>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let request = ElectLeadersRequest::default()
            .with_topic_partitions(partitions.map(by_topic))
            .with_timeout_ms(REQUEST_TIMEOUT_MS);

        self.request(now, ELECT_LEADERS_VERSION, request, net, |response| {
            let partitions = response.replica_election_results.iter().flat_map(|topic| {
                topic.partition_result.iter().map(|result| {
                    of_partition(&topic.topic, result.partition_id, result.error_code)
                })
            });
            unless_failed(response.error_code, AdminOutcome::LeadersElected(partitions.collect()))
        })
    }

    /// Deletes the records before an offset, which may be [`crate::HIGH_WATERMARK`]
    /// (`DeleteRecordsHandler`). The call looks up the leaders and asks them in turn. A leader
    /// responds when all live replicas have followed.
    pub fn delete_records(
        &mut self,
        now: Time,
        offsets: BTreeMap<TopicPartition, Offset>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        self.call(now, RecordsToDelete::new(offsets), net)
    }

    /// Sets the offsets of a group without members. An offset outside a log becomes the nearer end
    /// of that log.
    pub fn reset_offsets(
        &mut self,
        now: Time,
        group: &str,
        partitions: &[TopicPartition],
        to: Offset,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        self.call(now, OffsetsToReset::new(group, partitions, to), net)
    }

    /// Sets the offsets of a group without members, whatever the logs hold
    /// (`alterConsumerGroupOffsets`).
    pub fn alter_offsets(
        &mut self,
        now: Time,
        group: &str,
        offsets: Vec<(TopicPartition, Offset)>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        self.call(now, OffsetsToReset::exactly(group, offsets), net)
    }

    /// Asks for all committed offsets of a group.
    pub fn list_offsets_of(
        &mut self,
        now: Time,
        group: &str,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        self.call(now, OffsetsToList::new(group, false), net)
    }

    /// Asks one broker for the groups that it coordinates.
    pub fn list_groups(
        &mut self,
        now: Time,
        broker: HostPort,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let read: Read<ListGroupsRequest> = |response| {
            let groups = response.groups.iter().map(|group| group.group_id.0.to_string());
            unless_failed(response.error_code, AdminOutcome::GroupsListed(groups.collect()))
        };
        self.call(
            now,
            SingleRequest {
                broker: Some(broker),
                version: 5,
                request: ListGroupsRequest::default(),
                read,
            },
            net,
        )
    }

    /// Describes the cluster and `topics` (all if none is given), without creating any.
    pub fn describe(
        &mut self,
        now: Time,
        topics: Option<&[TopicName]>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let topic =
            |name: &TopicName| MetadataRequestTopic::default().with_name(Some(name.clone()));
        let request = MetadataRequest::default()
            .with_topics(topics.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false);
        self.request(now, METADATA_VERSION, request, net, |response| {
            Some(CallProgress::End(AdminOutcome::Described(response)))
        })
    }

    /// Makes the controller at `endpoint` a voter once it is an observer. Without an endpoint it
    /// removes the voter.
    pub fn change_voter(
        &mut self,
        now: Time,
        id: BrokerId,
        endpoint: Option<HostPort>,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        self.call(now, VoterToChange { id, endpoint, directory: None }, net)
    }

    /// Changes the levels of features (KIP-584). A downgrade is rejected if it could lose metadata.
    pub fn update_features(
        &mut self,
        now: Time,
        levels: &[(String, i16)],
        is_downgrade: bool,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        /// `FeatureUpdate.UpgradeType`
        const UPGRADE: i8 = 1;
        const SAFE_DOWNGRADE: i8 = 2;

        let update = |(name, level): &(String, i16)| {
            FeatureUpdateKey::default()
                .with_feature(StrBytes::from_string(name.clone()))
                .with_max_version_level(*level)
                .with_upgrade_type(if is_downgrade { SAFE_DOWNGRADE } else { UPGRADE })
        };
        let request = UpdateFeaturesRequest::default()
            .with_feature_updates(levels.iter().map(update).collect());

        self.request(now, 2, request, net, |response| {
            done(response.error_code, response.error_message)
        })
    }

    pub fn unregister_broker(
        &mut self,
        now: Time,
        id: BrokerId,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let request = UnregisterBrokerRequest::default().with_broker_id(id.0.into());
        self.request(now, 0, request, net, |response| {
            done(response.error_code, response.error_message)
        })
    }

    /// Moves a broker's replicas to another of its log directories (KIP-113).
    pub fn move_replicas(
        &mut self,
        now: Time,
        broker: HostPort,
        log_dir: String,
        partitions: &[TopicPartition],
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let topic = |moved: TopicPartitions| {
            AlterReplicaLogDirTopic::default()
                .with_name(moved.topic)
                .with_partitions(moved.partitions)
        };
        let dir = AlterReplicaLogDir::default()
            .with_path(StrBytes::from_string(log_dir))
            .with_topics(by_topic(partitions).into_iter().map(topic).collect());
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);

        let read: Read<AlterReplicaLogDirsRequest> = |response| {
            let partitions = response.results.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    of_partition(&topic.topic_name, result.partition_index, result.error_code)
                })
            });
            Some(CallProgress::End(AdminOutcome::Reassigned(partitions.collect())))
        };
        self.call(now, SingleRequest { broker: Some(broker), version: 2, request, read }, net)
    }

    /// Returns the results that have arrived since the last call of this method.
    pub fn take_results(&mut self) -> vec::Drain<'_, AdminResult> {
        self.results.drain(..)
    }

    /// Returns the number of calls without a result.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns false if the event belongs to another client.
    pub fn on_event(&mut self, event: &mut Event, net: &mut Endpoint) -> bool {
        let now = self.world.now();
        let mut completions = Vec::new();
        let is_ours = self.rpc.on_event(now, event, net, &mut completions);
        if is_ours {
            self.complete(now, completions);
            self.run_once(now, net);
        }
        is_ours
    }

    pub fn on_timer(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        let mut completions = Vec::new();
        self.rpc.on_timer(now, net, &mut completions);
        self.complete(now, completions);
        self.run_once(now, net);
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([self.wake_at, self.rpc.deadline()])
    }

    /// Starts a call with one request, which any broker can take.
    fn request<R: Request + Send + 'static>(
        &mut self,
        now: Time,
        version: i16,
        request: R,
        net: &mut Endpoint,
        read: Read<R>,
    ) -> AdminRequestId {
        self.call(now, SingleRequest { broker: None, version, request, read }, net)
    }

    fn call(
        &mut self,
        now: Time,
        call: impl AdminCall + 'static,
        net: &mut Endpoint,
    ) -> AdminRequestId {
        let id = AdminRequestId(self.next_id);
        self.next_id += 1;
        self.pending.push(Pending {
            id,
            call: Box::new(call),
            deadline: now + API_TIMEOUT,
            retry_at: now,
            attempts: 0,
            is_in_flight: false,
        });
        self.run_once(now, net);
        id
    }

    fn run_once(&mut self, now: Time, net: &mut Endpoint) {
        for expired in self.pending.extract_if(.., |pending| pending.deadline <= now) {
            self.results.push(AdminResult { id: expired.id, outcome: Err(ClientError::Timeout) });
        }

        self.wake_at = self.pending.iter().map(|pending| pending.deadline).min();
        for index in 0..self.pending.len() {
            let Pending { retry_at, is_in_flight, .. } = self.pending[index];
            if is_in_flight {
                continue;
            }
            let wake_at = if retry_at > now { Some(retry_at) } else { self.send(now, index, net) };
            self.wake_at = Time::earliest([self.wake_at, wake_at]);
        }
    }

    /// Sends a call, or returns when to try again if no broker can be reached now.
    fn send(&mut self, now: Time, index: usize, net: &mut Endpoint) -> Option<Time> {
        let start = self.rng.random_range(0..=u32::MAX) as usize;
        let pending = &mut self.pending[index];
        let broker = pending.call.broker().map(|address| self.rpc.peer(address));
        let nodes = broker.as_ref().map_or(&self.bootstrap[..], std::slice::from_ref);

        let peer =
            match choose_node(now, nodes, start, &self.rpc).or_connect(now, &mut self.rpc, net) {
                Ok(peer) => peer,
                Err(None) => return None,
                Err(retry_at) => {
                    pending.call.forget_broker();
                    return retry_at;
                }
            };

        pending.is_in_flight = true;
        pending.call.send(Recipient { now, rpc: &mut self.rpc, peer, id: pending.id, net });
        None
    }

    fn complete(&mut self, now: Time, completions: Vec<Completion<AdminRequestId>>) {
        for Completion { tag: id, result, .. } in completions {
            let Some(index) = self.pending.iter().position(|pending| pending.id == id) else {
                continue;
            };
            let pending = &mut self.pending[index];
            pending.is_in_flight = false;
            let progress = match result {
                Err(RpcError::UnsupportedVersion) => {
                    Some(CallProgress::Failed(ErrorCode::UnsupportedVersion))
                }
                result => pending.call.take_response(result.ok()),
            };

            let outcome = match progress {
                Some(CallProgress::Next) => continue,
                Some(CallProgress::End(outcome)) => Ok(outcome),
                Some(CallProgress::Failed(error)) => Err(ClientError::Broker(error)),
                None => {
                    pending.retry_at =
                        now + self.retry_backoff.after(pending.attempts, &mut self.rng);
                    pending.attempts += 1;
                    continue;
                }
            };
            self.pending.remove(index);
            self.results.push(AdminResult { id, outcome });
        }
    }
}

/// Ends a call that has a single error code, or returns `None` for a retry.
pub(super) fn done(error: i16, message: Option<StrBytes>) -> Option<CallProgress> {
    Some(CallProgress::End(match ErrorCode::try_from_code(error) {
        None => AdminOutcome::Done,
        Some(error) if error.is_retriable() => return None,
        Some(error) => AdminOutcome::Rejected(error, message.unwrap_or_default().to_string()),
    }))
}

/// Ends a call with `outcome`, unless the whole request has failed. Returns `None` for a retry.
pub(super) fn unless_failed(error: i16, outcome: AdminOutcome) -> Option<CallProgress> {
    let Some(error) = ErrorCode::try_from_code(error) else {
        return Some(CallProgress::End(outcome));
    };
    if error.is_retriable() { None } else { Some(CallProgress::Failed(error)) }
}

/// Ends a call with each topic's error, or returns `None` for a retry if the controller has moved.
fn of_topics(
    outcome: impl Fn(Vec<(TopicName, Option<ErrorCode>)>) -> AdminOutcome,
    codes: impl Iterator<Item = (TopicName, i16)>,
) -> Option<CallProgress> {
    let topics: Vec<_> = codes.map(|(name, code)| (name, ErrorCode::try_from_code(code))).collect();
    let has_moved = topics.iter().any(|(_, error)| *error == Some(ErrorCode::NotController));
    if has_moved { None } else { Some(CallProgress::End(outcome(topics))) }
}

fn of_partition(topic: &str, index: i32, code: i16) -> (TopicPartition, Option<ErrorCode>) {
    (TopicPartition::new(topic, index), ErrorCode::try_from_code(code))
}

fn by_topic(partitions: &[TopicPartition]) -> Vec<TopicPartitions> {
    let mut topics: Vec<TopicPartitions> = Vec::new();
    for TopicAndIndex { topic, partition, .. } in partitions.iter().map(|partition| &**partition) {
        let new = || TopicPartitions::default().with_topic(topic.clone());
        topic_entry(&mut topics, |listed| listed.topic == *topic, new).partitions.push(*partition);
    }
    topics
}
