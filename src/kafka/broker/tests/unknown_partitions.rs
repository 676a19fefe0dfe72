//! A client cannot fill a broker's memory by naming partitions that do not exist.

use std::collections::BTreeSet;

use faultline_protocol::TopicPartition;

use super::*;
use crate::context::UNKNOWN_PARTITIONS_MAX;

const UNKNOWN: i16 = ErrorCode::UnknownTopicOrPartition.code();

fn produce_to(topic: String, index: usize) -> TopicProduceData {
    let data = PartitionProduceData::default()
        .with_index(index as i32)
        .with_records(Some(batch_of(1, 20, 0)));
    TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_string(topic)))
        .with_partition_data(vec![data])
}

/// Every partition in an observation is interned, and stays in memory until the process ends.
fn rejected_partitions(outcome: &Outcome) -> BTreeSet<TopicPartition> {
    let rejected = outcome.observed.iter().filter_map(|(_, _, what)| match what {
        Observation::Response(partition, ResponseEvent::Refused { .. }) => Some(*partition),
        _ => None,
    });
    rejected.collect()
}

#[test]
fn a_broker_interns_a_limited_number_of_unknown_partitions() {
    let run = || {
        with_cluster(41, quick(), |mut client| async move {
            let leader = client.create_topic(&[]).await;
            client.produce_surely(-1, 0).await;
            let follower = leader % BROKERS + 1;
            let long = [produce_to("x".repeat(250), 0)];
            let names = (0..UNKNOWN_PARTITIONS_MAX).map(|n| produce_to(format!("unknown-{n}"), 0));
            let indexes = (1..UNKNOWN_PARTITIONS_MAX).map(|n| produce_to(TOPIC.to_owned(), n));
            let request = produce_request(1, 0)
                .with_topic_data(long.into_iter().chain(names).chain(indexes).collect());
            let response = client.call(follower, 11, &request).await.unwrap();
            assert_eq!(response.responses.len(), 2 * UNKNOWN_PARTITIONS_MAX);
            assert!(
                response
                    .responses
                    .iter()
                    .all(|topic| topic.partition_responses[0].error_code == UNKNOWN)
            );
            assert_eq!(
                client.produce(follower, 1, 0).await,
                Some((ErrorCode::NotLeaderOrFollower.code(), -1))
            );
        })
    };
    let mut partitions = rejected_partitions(&run());
    assert_eq!(
        partitions,
        rejected_partitions(&run()),
        "a run does not depend on what earlier runs have interned"
    );
    assert!(
        partitions.remove(&TopicPartition::new(TOPIC, 0)),
        "the limit does not apply to a known partition"
    );
    assert_eq!(partitions.len(), UNKNOWN_PARTITIONS_MAX);
    assert!(partitions.iter().all(|partition| partition.topic.starts_with("unknown-")));
}

#[test]
fn a_fetch_session_ends_when_it_collects_too_many_unknown_partitions() {
    with_cluster(42, quick(), |mut client| async move {
        let leader = client.create_topic(&[]).await;
        let unknown = |session_id: i32, epoch: i32, count: usize| {
            let partitions =
                (0..count as i32).map(|index| FetchPartition::default().with_partition(index));
            let topic = FetchTopic::default().with_topic_id(Uuid::from_u128(100 + epoch as u128));
            let topics = vec![topic.with_partitions(partitions.collect())];
            FetchRequest::default()
                .with_session_id(session_id)
                .with_session_epoch(epoch)
                .with_topics(topics)
        };
        let id = client
            .call(leader, 16, &unknown(0, 0, UNKNOWN_PARTITIONS_MAX))
            .await
            .unwrap()
            .session_id;
        assert_ne!(id, 0);
        assert_eq!(client.call(leader, 16, &unknown(id, 1, 1)).await.unwrap().session_id, 0);
        let late = client.call(leader, 16, &unknown(id, 2, 0)).await.unwrap();
        assert_eq!(late.error_code, ErrorCode::FetchSessionIdNotFound.code());
    });
}
