//! Sends ISR changes to the controller in batches, with one request in flight at a time
//! (`AlterPartitionManager`).

use std::time::Duration;

use faultline_protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch};
use faultline_world::{Endpoint, Time};
use indexmap::IndexMap;
use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::alter_partition_response::AlterPartitionResponse;

use super::ControllerChannel;
use crate::Key;
use crate::channels::Wakeup;
use crate::context::Context;
use crate::replica::{AlterPartitionResult, CommittedIsr, IsrProposal};

const API_VERSION: i16 = 3;
/// The backoff after an error of the whole request (`AlterPartitionManager`).
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

pub(crate) struct AlterPartitionManager {
    pub channel: ControllerChannel<()>,
    request_timeout: Duration,
    /// Each partition has at most one proposal, which stays here until the controller decides it.
    outstanding: IndexMap<Key, IsrProposal>,
    /// The partitions and proposal ids of the request in flight.
    in_flight: Option<Vec<(Key, u64)>>,
    retry_at: Option<Time>,
}

impl AlterPartitionManager {
    pub fn new(cx: &Context) -> AlterPartitionManager {
        AlterPartitionManager {
            channel: ControllerChannel::new(cx, "alter-partition"),
            request_timeout: cx.options.config.controller_socket_timeout,
            outstanding: IndexMap::new(),
            in_flight: None,
            retry_at: None,
        }
    }

    pub fn deadline(&self) -> Option<Time> {
        let retry_at = if self.in_flight.is_some() { None } else { self.retry_at };
        Time::earliest([self.channel.rpc.deadline(), retry_at])
    }

    /// Whether a proposal is pending and a request may be sent now.
    pub fn may_send(&self, now: Time) -> bool {
        let must_wait = self.in_flight.is_some() || self.retry_at.is_some_and(|at| at > now);
        !must_wait && !self.outstanding.is_empty()
    }

    /// Sends all outstanding proposals.
    pub fn send_pending(&mut self, cx: &Context, net: &mut Endpoint) {
        self.retry_at = None;
        let mut request = AlterPartitionRequest::default()
            .with_broker_id(cx.env.id.0.into())
            .with_broker_epoch(cx.env.broker_epoch.0);
        for (Key { topic_id, index }, proposal) in &self.outstanding {
            let data = partition_data(*index, proposal);
            if let Some(topic) = request.topics.iter_mut().find(|t| t.topic_id == *topic_id) {
                topic.partitions.push(data);
            } else {
                let topic = TopicData::default().with_topic_id(*topic_id);
                request.topics.push(topic.with_partitions(vec![data]));
            }
        }

        assert!(self.in_flight.is_none(), "one AlterPartition request is in flight at a time");
        self.in_flight =
            Some(self.outstanding.iter().map(|(key, proposal)| (*key, proposal.id)).collect());
        let to = self.channel.choose_controller();
        self.channel.rpc.send(cx.now, to, API_VERSION, &request, self.request_timeout, (), net);
    }

    /// Queues a proposal. Returns it if an older proposal for the partition is still outstanding.
    pub fn submit(&mut self, key: Key, proposal: IsrProposal) -> Result<(), IsrProposal> {
        if self.outstanding.contains_key(&key) {
            return Err(proposal);
        }
        self.outstanding.insert(key, proposal);
        Ok(())
    }

    /// Returns the proposals that the controller has decided, with its decisions.
    pub fn poll(
        &mut self,
        now: Time,
        wakeup: &mut Wakeup<'_>,
        net: &mut Endpoint,
    ) -> Vec<(Key, IsrProposal, AlterPartitionResult)> {
        let mut decided = Vec::new();
        for completion in wakeup.poll(now, &mut self.channel.rpc, net) {
            let Some(sent) = self.in_flight.take() else { continue };
            // Without a response, the request is retried on the next connection, with no time
            // limit.
            let Ok(reply) = completion.result else {
                self.channel.forget_controller();
                continue;
            };
            let Ok(response) = reply.decode::<AlterPartitionRequest>() else { continue };
            if response.error_code != 0 {
                self.channel.forget_controller();
                self.retry_at = Some(now + RETRY_BACKOFF);
                continue;
            }

            for (key, id) in sent {
                let Some(result) = result_for(&response, key) else { continue };
                if self.outstanding.get(&key).is_some_and(|proposal| proposal.id == id) {
                    let proposal = self.outstanding.shift_remove(&key).expect("looked up above");
                    decided.push((key, proposal, result));
                }
            }
        }
        decided
    }
}

fn partition_data(index: i32, proposal: &IsrProposal) -> PartitionData {
    // The leader treats itself as recovered from the start (`Partition.makeLeader`).
    const RECOVERED: i8 = 0;
    let member = |(id, epoch): &(BrokerId, BrokerEpoch)| {
        BrokerState::default().with_broker_id(id.0.into()).with_broker_epoch(epoch.0)
    };
    PartitionData::default()
        .with_partition_index(index)
        .with_leader_epoch(proposal.leader_epoch.0)
        .with_new_isr_with_epochs(proposal.isr.iter().map(member).collect())
        .with_leader_recovery_state(RECOVERED)
        .with_partition_epoch(proposal.partition_epoch.0)
}

fn result_for(
    response: &AlterPartitionResponse,
    Key { topic_id, index }: Key,
) -> Option<AlterPartitionResult> {
    let topic = response.topics.iter().find(|t| t.topic_id == topic_id)?;
    let partition = topic.partitions.iter().find(|p| p.partition_index == index)?;
    Some(match ErrorCode::try_from_code(partition.error_code) {
        Some(error) => Err(error),
        None => Ok(CommittedIsr {
            leader_epoch: LeaderEpoch(partition.leader_epoch),
            partition_epoch: PartitionEpoch(partition.partition_epoch),
            isr: partition.isr.iter().map(|id| BrokerId(id.0)).collect(),
        }),
    })
}
