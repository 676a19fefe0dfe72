//! The requests of administrators, and their effects on the cluster.

use faultline_config::features::{ELR_VERSION, GROUP_VERSION, TRANSACTION_VERSION};
use faultline_server::metadata::{GROUP_RESOURCE, TOPIC_RESOURCE};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, DescribeConfigsRequest, DescribeQuorumRequest,
    DescribeTopicPartitionsRequest, UnregisterBrokerRequest, UpdateFeaturesRequest,
    describe_quorum_request,
};

use super::*;

#[test]
fn topics_are_described_a_page_at_a_time() {
    with_cluster(31, quick(), |mut client| async move {
        client.create_topic_of(3, &[]).await;
        let topic = TopicRequest::default().with_name(topic_name());
        let first = DescribeTopicPartitionsRequest::default()
            .with_topics(vec![topic])
            .with_response_partition_limit(2);
        let page = client.call(1, 0, &first).await.unwrap();
        let next = page.next_cursor.expect("a partition is left");
        assert_eq!((page.topics[0].partitions.len(), next.partition_index), (2, 2));
        let cursor = Cursor::default()
            .with_topic_name(next.topic_name)
            .with_partition_index(next.partition_index);
        let page = client.call(1, 0, &first.with_cursor(Some(cursor))).await.unwrap();
        assert_eq!((page.topics[0].partitions[0].partition_index, page.next_cursor), (2, None));
    });
}

#[test]
fn a_topic_has_all_of_kafkas_configurations() {
    with_cluster(32, quick(), |mut client| async move {
        client.create_topic(&[("retention.ms", "7200000")]).await;
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(StrBytes::from_static_str(TOPIC))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource])
            .with_include_documentation(true);
        let described = client.call(1, 4, &request).await.unwrap();
        let configs = &described.results[0].configs;
        assert_eq!(configs.len(), 37);
        let retention =
            configs.iter().find(|config| config.name.as_str() == "retention.ms").unwrap();
        assert_eq!((retention.value.as_deref(), retention.config_source), (Some("7200000"), 1));
        let documentation = "Apache Kafka's documentation explains retention.ms: \
             https://kafka.apache.org/documentation/";
        assert_eq!(retention.documentation.as_deref(), Some(documentation));
    });
}

#[test]
fn the_quorum_knows_who_follows_it() {
    with_cluster(33, quick(), |mut client| async move {
        client.create_topic(&[]).await;
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
            .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let described = client.call(1, 2, &request).await.unwrap();
        let partition = &described.topics[0].partitions[0];
        assert_eq!((partition.leader_id.0, described.nodes.len()), (3000, 1));
        assert!(partition.high_watermark > 0);
        assert_eq!(partition.observers.len(), BROKERS as usize);
        assert!(
            partition
                .observers
                .iter()
                .all(|observer| observer.log_end_offset == partition.high_watermark)
        );
    });
}

#[test]
fn a_feature_changes_only_the_way_that_is_asked_for() {
    with_cluster(34, quick(), |mut client| async move {
        let request = |name: &'static str, level, upgrade_type| {
            let update = FeatureUpdateKey::default()
                .with_feature(StrBytes::from_static_str(name))
                .with_max_version_level(level)
                .with_upgrade_type(upgrade_type);
            UpdateFeaturesRequest::default().with_feature_updates(vec![update])
        };
        const INVALID: i16 = ErrorCode::InvalidUpdateVersion.code();
        for (name, level, upgrade_type, error) in [
            ("no.such", 1, 1, INVALID),
            (ELR_VERSION, 0, 1, INVALID),
            (ELR_VERSION, 2, 1, INVALID),
            (ELR_VERSION, 0, 2, 0),
        ] {
            let response = client.call(1, 2, &request(name, level, upgrade_type)).await.unwrap();
            assert_eq!(response.error_code, error, "{name} {level}");
        }
    });
}

#[test]
fn brokers_follow_the_features_of_their_coordinators() {
    use kafka_protocol::messages::{ApiVersionsRequest, ConsumerGroupHeartbeatRequest};

    with_cluster(40, quick(), |mut client| async move {
        const UNSUPPORTED: i16 = ErrorCode::UnsupportedVersion.code();
        // A safe downgrade, then an upgrade.
        for (upgrade_type, group, transaction) in [(2, 0, 0), (1, 1, 2)] {
            let update = |(name, level)| {
                FeatureUpdateKey::default()
                    .with_feature(StrBytes::from_static_str(name))
                    .with_max_version_level(level)
                    .with_upgrade_type(upgrade_type)
            };
            let updates = [(GROUP_VERSION, group), (TRANSACTION_VERSION, transaction)].map(update);
            let request = UpdateFeaturesRequest::default().with_feature_updates(updates.to_vec());
            assert_eq!(client.call(1, 2, &request).await.unwrap().error_code, 0);
            client.sleep(Duration::from_secs(1)).await;
            let software = StrBytes::from_static_str("test");
            let request = ApiVersionsRequest::default()
                .with_client_software_name(software.clone())
                .with_client_software_version(software);
            let features = client.call(2, 4, &request).await.unwrap().finalized_features;
            let level =
                features.iter().find(|feature| feature.name.as_str() == TRANSACTION_VERSION);
            assert_eq!(level.map_or(0, |feature| feature.max_version_level), transaction);
            let heartbeat =
                client.call(2, 0, &ConsumerGroupHeartbeatRequest::default()).await.unwrap();
            assert_eq!(heartbeat.error_code == UNSUPPORTED, group == 0);
        }
    });
}

#[test]
fn a_broker_that_is_gone_can_be_forgotten() {
    with_cluster(35, quick(), |mut client| async move {
        client.create_topic(&[]).await;
        client.order(Order::Kill(3));
        client.partition_when(|p| p.isr_nodes.len() == 2).await;
        let request = UnregisterBrokerRequest::default().with_broker_id(3.into());
        assert_eq!(client.call(1, 0, &request).await.unwrap().error_code, 0);
        let again = client.call(1, 0, &request).await.unwrap();
        assert_eq!(again.error_code, ErrorCode::BrokerIdNotRegistered.code());
    });
}

#[test]
fn a_producer_over_its_quota_has_to_wait() {
    with_cluster(36, quick(), |mut client| async move {
        let leader = client.create_topic(&[]).await;
        let bytes = wire::encode_request(
            &produce_request(1, 0),
            9,
            1,
            &StrBytes::from_static_str("client"),
        )
        .len();
        // Measured over ten seconds it is a fifth too much, or a little more.
        let quota = (bytes / 12) as f64;
        let entity = EntityData::default()
            .with_entity_type(StrBytes::from_static_str("user"))
            .with_entity_name(None);
        let op = OpData::default()
            .with_key(StrBytes::from_static_str("producer_byte_rate"))
            .with_value(quota);
        let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![op]);
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        assert_eq!(client.call(1, 1, &request).await.unwrap().entries[0].error_code, 0);
        client.sleep(Duration::from_secs(1)).await;
        let response = client.call(leader, 9, &produce_request(1, 0)).await.unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        let pause = Duration::from_millis(response.throttle_time_ms as u64);
        assert!(pause > Duration::ZERO);
        // The broker does not hear the client until then. The two responses may have been under way
        // for different times.
        let before = client.world.now();
        client.call(leader, 9, &MetadataRequest::default()).await.unwrap();
        assert!(
            client.world.now().since(before) >= pause - Duration::from_millis(100),
            "{pause:?}"
        );
    });
}

#[test]
fn members_get_the_heartbeat_interval_of_their_own_group() {
    use kafka_protocol::messages::incremental_alter_configs_request::{
        AlterConfigsResource, AlterableConfig,
    };
    use kafka_protocol::messages::{
        ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, GroupId,
        IncrementalAlterConfigsRequest,
    };

    let text = StrBytes::from_static_str;
    with_cluster(39, quick(), move |mut client| async move {
        client.create_topic(&[]).await;
        for (value, code) in [("100", ErrorCode::InvalidConfig.code()), ("7000", 0)] {
            let config = AlterableConfig::default()
                .with_name(text("consumer.heartbeat.interval.ms"))
                .with_value(Some(text(value)));
            let group = AlterConfigsResource::default()
                .with_resource_type(GROUP_RESOURCE)
                .with_resource_name(text("slow"));
            let request = IncrementalAlterConfigsRequest::default()
                .with_resources(vec![group.with_configs(vec![config])]);
            assert_eq!(client.call(1, 1, &request).await.unwrap().responses[0].error_code, code);
        }
        for (group, interval_ms) in [("slow", 7_000), ("other", 5_000)] {
            let find = FindCoordinatorRequest::default().with_key(text(group));
            client.call(1, 3, &find).await.unwrap();
            client.sleep(Duration::from_secs(2)).await;
            let coordinator = client.call(1, 3, &find).await.unwrap().node_id.0;
            let join = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(GroupId(text(group)))
                .with_rebalance_timeout_ms(1_000)
                .with_subscribed_topic_names(Some(vec![topic_name()]))
                .with_topic_partitions(Some(Vec::new()));
            assert_eq!(
                client.call(coordinator, 0, &join).await.unwrap().heartbeat_interval_ms,
                interval_ms
            );
        }
    });
}
