//! Reports the log directories of replicas to the controller (`AssignmentsManager`, KIP-858). One
//! AssignReplicasToDirs request is in flight at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_world::{Endpoint, Time};
use kafka_protocol::messages::AssignReplicasToDirsRequest;
use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use uuid::Uuid;

use super::ControllerChannel;
use crate::Key;
use crate::channels::Wakeup;
use crate::context::Context;

const API_VERSION: i16 = 0;
/// The backoff after a failure. Kafka starts with the same, but doubles it up to 10 s.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct AssignmentsManager {
    pub channel: ControllerChannel<()>,
    request_timeout: Duration,
    /// The assignments that have not been sent yet.
    pending: BTreeMap<Key, Uuid>,
    in_flight: BTreeMap<Key, Uuid>,
    retry_at: Option<Time>,
}

impl AssignmentsManager {
    pub fn new(cx: &Context) -> AssignmentsManager {
        AssignmentsManager {
            channel: ControllerChannel::new(cx, "directory-assignments"),
            request_timeout: cx.options.config.controller_socket_timeout,
            pending: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            retry_at: None,
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        Time::earliest([self.channel.rpc.deadline(), self.retry_at])
    }

    /// Queues the report that a replica is in this directory.
    pub fn assign(&mut self, key: Key, directory: Uuid) {
        self.pending.insert(key, directory);
    }

    /// Whether an assignment is pending and a request may be sent now.
    pub fn may_send(&self, now: Time) -> bool {
        !self.pending.is_empty()
            && self.in_flight.is_empty()
            && self.retry_at.is_none_or(|at| at <= now)
    }

    /// Sends all pending assignments.
    pub fn send_pending(&mut self, cx: &Context, net: &mut Endpoint) {
        self.retry_at = None;
        assert!(
            self.in_flight.is_empty(),
            "one AssignReplicasToDirs request is in flight at a time"
        );
        self.in_flight = std::mem::take(&mut self.pending);

        let mut directories: BTreeMap<Uuid, BTreeMap<Uuid, Vec<i32>>> = BTreeMap::new();
        for (Key { topic_id, index }, directory) in &self.in_flight {
            directories.entry(*directory).or_default().entry(*topic_id).or_default().push(*index);
        }
        let directories = directories.into_iter().map(|(id, topics)| directory_data(id, topics));
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(cx.env.id.0.into())
            .with_broker_epoch(cx.env.broker_epoch.0)
            .with_directories(directories.collect());

        let to = self.channel.choose_controller();
        self.channel.rpc.send(cx.now, to, API_VERSION, &request, self.request_timeout, (), net);
    }

    /// Retries a failed request. The error of a single partition needs no retry, because new
    /// metadata will explain it.
    pub fn poll(&mut self, now: Time, wakeup: &mut Wakeup<'_>, net: &mut Endpoint) {
        for completion in wakeup.poll(now, &mut self.channel.rpc, net) {
            let sent = std::mem::take(&mut self.in_flight);
            let response =
                completion.result.ok().and_then(|r| r.decode::<AssignReplicasToDirsRequest>().ok());
            if response.is_none_or(|response| response.error_code != 0) {
                // A newer assignment of the same replica wins.
                for (key, directory) in sent {
                    self.pending.entry(key).or_insert(directory);
                }
                self.channel.forget_controller();
                self.retry_at = Some(now + RETRY_BACKOFF);
            }
        }
    }
}

/// Lists the partitions in one directory. `topics` has their indexes by the id of their topic.
fn directory_data(id: Uuid, topics: BTreeMap<Uuid, Vec<i32>>) -> DirectoryData {
    let topics = topics.into_iter().map(|(topic_id, indexes)| {
        let partitions =
            indexes.into_iter().map(|index| PartitionData::default().with_partition_index(index));
        TopicData::default().with_topic_id(topic_id).with_partitions(partitions.collect())
    });
    DirectoryData::default().with_id(id).with_topics(topics.collect())
}
