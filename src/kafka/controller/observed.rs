//! Turns the changes of metadata records into events for an observer of the cluster.

use faultline_protocol::observe::ControllerEvent;
use faultline_protocol::{BrokerEpoch, TopicPartition};
use faultline_server::metadata::{
    BrokerRegistration, ImageChanges, MetadataImage, MetadataRecord, PartitionState,
};

/// The part of the metadata before a record that is needed to describe the record's change.
pub struct Before {
    /// The partition's state, or `None` if it is new.
    partition: Option<PartitionState>,
    /// The broker was fenced, or not registered.
    fenced: bool,
    /// The broker's epoch, or `None` if it was not registered.
    broker_epoch: Option<BrokerEpoch>,
    /// The partitions of a topic that is being deleted.
    partitions: Vec<TopicPartition>,
}

impl Before {
    pub fn of(image: &MetadataImage, record: &MetadataRecord) -> Before {
        let mut before =
            Before { partition: None, fenced: true, broker_epoch: None, partitions: Vec::new() };
        if let MetadataRecord::RemoveTopic { id } = record
            && let Some(topic) = image.topics.get(id)
        {
            before.partitions = topic
                .partitions
                .keys()
                .map(|index| TopicPartition::new(&topic.name, *index))
                .collect();
        }
        if let MetadataRecord::PartitionChange { topic_id, partition, .. } = record {
            let topic = image.topics.get(topic_id);
            before.partition = topic.and_then(|t| t.partitions.get(partition)).cloned();
        }
        if let MetadataRecord::RegisterBroker {
            registration: BrokerRegistration { id: broker, .. },
        }
        | MetadataRecord::BrokerRegistrationChange { broker, .. } = record
        {
            let known = image.brokers.get(broker);
            before.fenced = known.is_none_or(|b| b.fenced);
            before.broker_epoch = known.map(|b| b.epoch);
        }
        before
    }

    /// Reports the record's changes. `image` and `changes` are those after the record.
    pub fn state_change(
        &self,
        image: &MetadataImage,
        record: &MetadataRecord,
        changes: &ImageChanges,
        mut state: impl FnMut(ControllerEvent),
    ) {
        match record {
            MetadataRecord::Partition { topic_id, partition, .. }
            | MetadataRecord::PartitionChange { topic_id, partition, .. } => {
                let topic = &image.topics[topic_id];
                let after = &topic.partitions[partition];
                let is_unclean = |before: &PartitionState| {
                    let mut known =
                        before.isr.iter().chain(&before.elr).chain(&before.last_known_elr);
                    // The leader joined the ISR with this record, which completed its reassignment.
                    let has_moved =
                        before.adding.contains(&after.leader) && !after.is_reassigning();
                    after.has_leader()
                        && !has_moved
                        && !known.any(|replica| *replica == after.leader)
                };
                state(ControllerEvent::PartitionChanged {
                    partition: TopicPartition::new(&topic.name, *partition),
                    leader: after.leader,
                    leader_epoch: after.leader_epoch,
                    partition_epoch: after.partition_epoch,
                    isr: after.isr.clone(),
                    replicas: after.replicas.clone(),
                    elr: after.elr.clone(),
                    last_known_leader: after.last_known_elr.first().copied(),
                    unclean: self.partition.as_ref().is_some_and(is_unclean),
                });
            }
            MetadataRecord::RegisterBroker {
                registration: BrokerRegistration { id: broker, .. },
            }
            | MetadataRecord::BrokerRegistrationChange { broker, .. } => {
                let after = &image.brokers[broker];
                let is_replaced = self.broker_epoch.is_some_and(|epoch| epoch != after.epoch);
                if self.fenced != after.fenced || is_replaced {
                    let (broker, broker_epoch, fenced) = (*broker, after.epoch, after.fenced);
                    state(ControllerEvent::Fenced { broker, broker_epoch, fenced });
                }
            }
            MetadataRecord::ClearElr { .. } => {
                for (topic_id, partition) in &changes.partitions {
                    let partition = TopicPartition::new(&image.topics[topic_id].name, *partition);
                    state(ControllerEvent::ElrCleared { partition });
                }
            }
            MetadataRecord::RemoveTopic { id } => {
                for partition in self.partitions.iter().copied() {
                    state(ControllerEvent::PartitionDeleted { partition, topic_id: *id });
                }
            }
            &MetadataRecord::UnregisterBroker { broker, broker_epoch } => {
                state(ControllerEvent::Fenced { broker, broker_epoch, fenced: true });
                state(ControllerEvent::Unregistered { broker });
            }
            MetadataRecord::Topic { .. }
            | MetadataRecord::Config { .. }
            | MetadataRecord::ProducerIds { .. }
            | MetadataRecord::NoOp
            | MetadataRecord::FeatureLevel { .. }
            | MetadataRecord::ClientQuota { .. }
            | MetadataRecord::Control(_) => {}
        }
    }
}
