//! The state of a cluster of real processes. They report nothing about themselves, so only their
//! disks are known: the decisions of the controller, and where logs end. No invariant of the
//! brokers is checked.

use faultline_protocol::observe::{ControllerEvent, Observation};
use faultline_protocol::{BrokerId, Offset, TopicPartition};

use super::ClusterState;

impl ClusterState {
    pub(super) fn observe_from_outside(&mut self, observation: &Observation) {
        let Observation::Controller(event) = observation else { return };
        match *event {
            ControllerEvent::PartitionChanged { partition: id, leader, leader_epoch, .. } => {
                if !self.partitions.contains_key(&id) {
                    self.groups.created(self.now, &id.plain());
                }
                let at = self.index_of(id);
                self.partitions[at].change(self.now, event);
                // The leader hears of it soon.
                if leader != BrokerId::NONE {
                    self.partitions[at].replica_mut(leader).leads = Some(leader_epoch);
                }
            }
            ControllerEvent::PartitionDeleted { partition, .. } => {
                self.partition_deleted(partition)
            }
            ControllerEvent::Fenced { broker, fenced, .. } => {
                self.brokers.entry(broker).is_unfenced = !fenced
            }
            ControllerEvent::ElrCleared { .. } | ControllerEvent::Unregistered { .. } => {}
        }
    }

    /// Notes that the leader's log ends at `log_end`, and that every in-sync replica has what is
    /// below `committed`.
    pub fn note_ends(&mut self, partition: &TopicPartition, log_end: Offset, committed: Offset) {
        let Some(partition) = self.partitions.get_mut(partition) else { return };
        partition.high_watermark = committed;
        let leader = partition.replica_mut(partition.leader);
        leader.high_watermark = committed;
        leader.log.end_at(log_end);
    }
}
