//! The observer of a cluster of real processes. They state nothing about themselves, so it knows only what their disks say: the
//! decisions of the controller, and where logs end. It checks no invariant.

use faultline_protocol::observe::{ControllerEvent, Observation};
use faultline_protocol::{BrokerId, Offset, TopicPartition};

use super::{Ghost, Machine};

impl Ghost {
    pub(super) fn observe_from_outside(&mut self, observation: &Observation) {
        let Observation::Controller(event) = observation else { return };
        match event {
            ControllerEvent::PartitionChanged { partition, leader, leader_epoch, isr, replicas, .. } => {
                let ghost = self.partition_mut(partition);
                (ghost.leader, ghost.leader_epoch) = (*leader, *leader_epoch);
                ghost.isr.clone_from(isr);
                ghost.replicas.clone_from(replicas);
                // The leader hears of it soon.
                if *leader != BrokerId::NONE {
                    ghost.logs.entry(Machine(*leader)).leads = Some(*leader_epoch);
                }
            }
            ControllerEvent::PartitionDeleted { partition, .. } => {
                self.partitions.shift_remove(partition);
                self.deleted.insert(*partition);
            }
            ControllerEvent::Fenced { broker, fenced, .. } => drop(self.active.insert(*broker, !fenced)),
            ControllerEvent::ElrCleared { .. } | ControllerEvent::Unregistered { .. } => {}
        }
    }

    /// The leader's log ends at `log_end`, and every in-sync replica has what is below `committed`.
    pub fn note_ends(&mut self, partition: &TopicPartition, log_end: Offset, committed: Offset) {
        let Some(ghost) = self.partitions.get_mut(partition) else { return };
        ghost.true_high_watermark = committed;
        let leader = ghost.logs.entry(Machine(ghost.leader));
        (leader.log_end, leader.high_watermark) = (log_end.0, committed.0);
    }
}
