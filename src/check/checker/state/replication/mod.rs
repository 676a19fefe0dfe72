//! Applies what brokers report about their replicas: changes of logs, of roles and of high
//! watermarks, and responses.
//!
//! [`logs`], [`leaders`] and [`responses`] each handle one kind of event. Their parameter `index`
//! is the position of the event's partition in [`ClusterState::partitions`]. [`epochs`] follows
//! a damaged epoch cache through them. This file has the questions that the runner asks about the
//! result.

mod epochs;
mod leaders;
mod logs;
mod responses;

use crate::rules::prelude::*;

impl ClusterState {
    /// A partition and one of its replicas, which the current event has named.
    #[inline]
    fn view(&self, index: usize, broker: BrokerId) -> (&Partition, &Replica) {
        let partition = &self.partitions[index];
        let replica = partition.replica(broker).expect("each handler adds its replica first");
        (partition, replica)
    }

    /// The `retention.bytes` that a partition has now, unless there is no limit.
    pub fn retention_bytes(&self, partition: TopicPartition) -> Option<u64> {
        self.settings.topic(partition)?.retention_bytes.try_into().ok()
    }

    /// The offset that a consumer reaches from the beginning of a partition, or zero if nothing is
    /// left to read.
    pub fn readable_end(&self, id: &TopicPartition) -> Offset {
        let Some(partition @ &Partition { expired_to, .. }) = self.partitions.get(id) else {
            return Offset::ZERO;
        };

        // A leader that cannot read a part of its log keeps its high watermark, while the committed
        // log ends there.
        let mut high_watermark = partition.high_watermark;
        if partition.is_led()
            && let Some(leader) = partition.replica(partition.leader)
        {
            high_watermark = high_watermark.max(leader.high_watermark);
        }

        // The leader may hold offsets that another replica has deleted, or that it has filled again
        // after a loss.
        let has_records = expired_to < high_watermark || !self.has_nothing_from(id, Offset::ZERO);
        if has_records { high_watermark } else { Offset::ZERO }
    }

    /// Whether the leader holds nothing at `from` or later. A consumer there gets no further,
    /// whatever the high watermark is.
    pub fn has_nothing_from(&self, id: &TopicPartition, from: Offset) -> bool {
        let partition = self.partitions.get(id).filter(|partition| partition.is_led());
        let leader = partition.and_then(|partition| partition.replica(partition.leader));
        leader.is_some_and(|leader| {
            leader.log.batches.last().is_none_or(|last| last.last_offset < from)
        })
    }

    /// The log start of a partition's leader, if its log is empty.
    pub fn emptied_to(&self, id: &TopicPartition) -> Option<Offset> {
        if !self.has_nothing_from(id, Offset::ZERO) {
            return None;
        }
        let partition = self.partitions.get(id)?;
        Some(partition.replica(partition.leader)?.log.log_start())
    }

    /// Whether consumers may have passed offsets that hold other records now, after a loss or in a
    /// recreated topic.
    pub fn has_reused_offsets(&self) -> bool {
        let mut own = self
            .partitions
            .values()
            .filter(|partition| self.settings.topic(partition.id).is_some());
        own.any(|partition| {
            partition.id.nth > 1
                || partition.takeovers.iter().any(|takeover| !takeover.dropped.is_empty())
        })
    }

    /// Whether the leader of a deleted partition with this name has no replica of this one. Nothing
    /// then shows that it has heard of the deletion.
    pub fn has_unheard_namesake(&self, id: TopicPartition) -> bool {
        let deleted = (1..id.nth).filter_map(|nth| self.deleted.get(&id.of_nth(nth)));
        let mut leaders =
            deleted.flat_map(|partition| &partition.logs).filter(|replica| replica.leads.is_some());
        leaders.any(|leader| {
            self.partitions
                .get(&id)
                .is_some_and(|current| !current.replicas.contains(&leader.broker))
        })
    }

    /// Whether a broker still acts as the leader of an earlier epoch. It would report its own,
    /// older log end.
    pub fn has_deposed_leader(&self, id: &TopicPartition) -> bool {
        self.partitions.get(id).is_some_and(|partition| {
            partition.leaders_before(partition.leader_epoch).next().is_some()
        })
    }
}
