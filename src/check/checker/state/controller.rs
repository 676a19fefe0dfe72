//! Applies the controller's committed changes of partitions: creations, elections, changes of the
//! ISR, and deletions.

use faultline_protocol::observe::{
    ControllerEvent, LogEvent, Observation, ReplicaEvent, ResponseEvent,
};

use super::partition::Election;
use crate::rules::controller::partition_epoch_went_back;
use crate::rules::prelude::*;
use crate::rules::replication::{candidate_completeness, leader_epoch_went_back, quorum_superset};

impl ClusterState {
    pub(super) fn partition_changed(&mut self, id: TopicPartition, change: &ControllerEvent) {
        let ControllerEvent::PartitionChanged {
            leader,
            leader_epoch,
            partition_epoch,
            isr,
            replicas,
            unclean,
            ..
        } = change
        else {
            return;
        };
        if self.partitions.get(&id).is_none_or(|known| !known.is_made()) {
            self.groups.partition_created(self.now, &id.plain());
            self.exemptions.end(
                self.now,
                NoDuplicates,
                Subject::Partition(id.plain()),
                Cause::TopicDeleted,
            );
        }

        let index = self.index_of(id);
        let partition = &self.partitions[index];
        if let Some(violation) = leader_epoch_went_back::check_controller(partition, *leader_epoch)
        {
            return self.report(id, Some(violation));
        }
        let went_back = partition_epoch_went_back::check(partition, *partition_epoch);

        let is_forced = *leader == BrokerId::NONE && self.is_forced_isr(partition, isr, replicas);
        Mark::CancellationReplacesIsr.hit_if(is_forced && !partition.isr.is_empty());
        Mark::CancellationFillsEmptyIsr.hit_if(is_forced && partition.isr.is_empty());
        // The controller's flag is not trusted alone, because it would exempt a loss.
        let is_unclean = (*unclean && is_outsider(partition, *leader)) || is_forced;
        // The last leader is elected again whatever it has lost, if nobody else may be.
        let is_last_resort = partition.isr.is_empty()
            && partition.elr.is_empty()
            && partition.last_known_leader.is_some();
        let added: Vec<BrokerId> =
            isr.iter().copied().filter(|member| !partition.isr.contains(member)).collect();

        self.follow_leader_and_isr(index, *leader, *leader_epoch, isr);
        self.partitions[index].change(self.now, change);

        if is_unclean && self.settings.may_elect_uncleanly(id) {
            let was_enabled = self.settings.brokers.unclean_leader_election_enable;
            Mark::UncleanByChangedDefault.hit_if(!was_enabled && self.settings.topic(id).is_none());
            self.exemptions.begin(
                self.now,
                Durability,
                Subject::Partition(id),
                Cause::UncleanElection,
            );
            self.partitions[index].unclean_epoch = *leader_epoch;
        }

        self.note_candidates(index);
        self.report(id, went_back);
        // The records that an unclean or last leader lacks are reported when it takes over.
        if !is_unclean && !is_last_resort {
            for member in added {
                self.member_added(index, member);
            }
        }
        self.report(id, quorum_superset::check(&self.partitions[index]));
    }

    fn member_added(&mut self, index: usize, member: BrokerId) {
        let partition = &self.partitions[index];
        let id = partition.id;
        let violation = candidate_completeness::check_new_member(partition, member);

        // The controller knows of the restart, and would have refused a member with an old epoch.
        let is_restart_known = partition.replica(member).is_some_and(|it| !it.is_loss_unheard);
        if violation.is_some()
            && is_restart_known
            && partition.proposals.unregistered == Some(member)
        {
            let subject = Subject::Replica(id, member);
            self.exemptions.begin(self.now, Durability, subject, Cause::UnregisteredFollowerJoins);
        }
        self.report(id, violation);
    }

    /// Whether the cancellation of a reassignment has put an outsider into the ISR. It does so if
    /// it removes every member, or finds the ISR empty (`PartitionReassignmentRevert`).
    fn is_forced_isr(&self, before: &Partition, isr: &[BrokerId], replicas: &[BrokerId]) -> bool {
        let [member] = *isr else { return false };
        self.settings.may_elect_uncleanly(before.id)
            && self.settings.has_cancelled_reassignment(before.id)
            && is_outsider(before, member)
            && before.isr.iter().all(|old| !replicas.contains(old))
    }

    /// Notes an election, and the known defects that show in a comparison with the previous ISR.
    fn follow_leader_and_isr(
        &mut self,
        index: usize,
        leader: BrokerId,
        epoch: LeaderEpoch,
        isr: &[BrokerId],
    ) {
        let partition = &mut self.partitions[index];
        let subject = Subject::Partition(partition.id);

        // A partition without a leader keeps its ISR only while eligible leader replicas are off.
        // If it loses its ISR now, they have been switched on.
        if partition.leader == BrokerId::NONE && !partition.isr.is_empty() && isr.is_empty() {
            self.exemptions.begin(self.now, Progress, subject, Cause::ElrEnabledWhileDown);
        }

        if epoch != partition.leader_epoch {
            partition.proposals = quorum_superset::Proposals::default();
        }
        if partition.proposals.is_granted_late(isr) {
            self.exemptions.begin(self.now, Durability, subject, Cause::LateIsrChange);
        }

        if leader != BrokerId::NONE && epoch > partition.elected_epoch() {
            partition.elections.push(Election { epoch, leader, event: self.now.event });
        }
    }

    /// Updates the exemptions that depend on who may lead.
    fn note_candidates(&mut self, index: usize) {
        let now = self.now;
        let exemptions = &mut self.exemptions;
        let partition = &self.partitions[index];
        let Partition { id, leader, ref isr, ref elr, ref replicas, .. } = *partition;
        if leader != BrokerId::NONE {
            exemptions.restore(now, Progress, Subject::Partition(id));
        }

        let has_moved = isr.is_empty()
            && !elr.is_empty()
            && elr.iter().all(|member| !replicas.contains(member));
        exemptions.set(now, Progress, Subject::Partition(id), Cause::EligibleButMoved, has_moved);

        for &Replica { broker, is_loss_unheard, .. } in &partition.logs {
            let subject = Subject::Replica(id, broker);
            if !partition.may_lead(broker) {
                exemptions.end(now, Durability, subject, Cause::EligibleButMoved);
                exemptions.end(now, Durability, subject, Cause::InSyncReplicaLostPower);
                exemptions.end(now, Durability, subject, Cause::UnregisteredFollowerJoins);
                continue;
            }

            // A removed replica deletes its log. If it is added again while it is eligible, it may
            // be elected without any record.
            if !replicas.contains(&broker) {
                exemptions.begin(now, Durability, subject, Cause::EligibleButMoved);
            }
            if isr.contains(&broker) && isr.len() > 1 {
                exemptions.end(now, Durability, subject, Cause::EligibleButMoved);
            }

            // A leader may add a replica for fetches from before its power loss. The controller
            // objects only after that broker has registered again (KIP-903).
            if is_loss_unheard {
                exemptions.begin(now, Durability, subject, Cause::InSyncReplicaLostPower);
            }
        }
    }

    pub(super) fn partition_deleted(&mut self, id: TopicPartition) {
        let partition = self.partitions.shift_remove(&id).unwrap_or_else(|| Partition::new(id));
        self.groups.partition_deleted(self.now.at, &id.plain());
        self.share_partition_deleted(id);

        self.exemptions.begin(self.now, Durability, Subject::Removed(id), Cause::TopicDeleted);
        self.exemptions.begin(
            self.now,
            NoDuplicates,
            Subject::Partition(id.plain()),
            Cause::TopicDeleted,
        );

        self.deleted.insert(id, partition);
        let namesakes = self.deleted.values().filter(|known| known.id.plain() == id.plain());
        let end = namesakes
            .map(|known| known.high_watermark.max(known.reached))
            .max()
            .unwrap_or(Offset::ZERO);
        self.note_inherited_positions(id, end);
    }

    /// A broker has heard that a topic is deleted.
    pub(super) fn topic_dropped(&mut self, machine: Name, topic: Name) {
        let broker = self.broker_id(machine);
        for partition in self.deleted.values_mut() {
            if partition.id.topic.0.as_str() == topic.as_str() {
                partition.dropped_by.push(broker);
            }
        }
    }

    /// A broker that has not heard of the deletion still loads its log, and lets consumers advance.
    pub(super) fn observe_deleted(&mut self, broker: BrokerId, observation: &Observation) {
        use Observation::{Log, Replica, Response};
        if let Log(id, LogEvent::Loaded { .. }) = observation
            && let Some(known) = self.deleted.get_mut(id)
        {
            known.note_loaded(broker, true);
        }

        let (Replica(id, ReplicaEvent::HighWatermark { offset, as_leader: true, .. })
        | Response(id, ResponseEvent::Served { to: offset, .. })
        | Response(id, ResponseEvent::LatestOffset { offset })) = observation
        else {
            return;
        };

        if let Some(known) = self.deleted.get_mut(id) {
            known.reached = known.reached.max(*offset);
        }
        self.note_inherited_positions(*id, *offset);
    }

    /// Consumers know partitions by name, so they take positions up to `end` into the next topic of
    /// that name.
    fn note_inherited_positions(&mut self, deleted: TopicPartition, end: Offset) {
        let latest = self
            .deleted
            .keys()
            .filter(|known| known.topic == deleted.topic)
            .map(|known| known.nth)
            .max();
        let successor = Subject::Offsets(deleted.of_nth(latest.unwrap_or(deleted.nth) + 1));
        self.exemptions
            .note(self.now, Order, successor, Cause::TopicRecreated)
            .over(Offset::ZERO..end);
    }
}

/// Whether a broker is neither in the ISR nor in the ELR.
fn is_outsider(partition: &Partition, broker: BrokerId) -> bool {
    !partition.isr.contains(&broker) && !partition.elr.contains(&broker)
}
