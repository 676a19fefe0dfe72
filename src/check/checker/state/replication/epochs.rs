//! The records that a follower keeps because a bad disk has damaged a `leader-epoch-checkpoint`.
//!
//! 1. A disk loses or changes the checkpoint of a replica.
//! 2. The broker loads it. It reads epochs from batches only in the segments that it recovers, and
//!    after an orderly stop it recovers none (`LogLoader.recoverLog`).
//! 3. A leader and its follower compare only their caches (`LeaderEpochFileCache.endOffsetFor`). So
//!    the follower is not told that it holds records of another epoch, and appends behind them.
//!
//! The exemption needs all three steps, and covers those records until the follower drops them.

use faultline_trace::covering;

use crate::rules::prelude::*;
use crate::state::partition::WrongEpochs;

impl ClusterState {
    /// A broker has loaded an epoch cache that contradicts its batches at `offsets`. That exempts
    /// nothing unless its disk has damaged the checkpoint.
    pub(crate) fn wrong_epochs_loaded(
        &mut self,
        machine: Name,
        id: TopicPartition,
        offsets: Range<Offset>,
    ) {
        let broker = self.broker_id(machine);
        let Some(index) = self.partitions.get_index_of(&id) else { return };
        let damage = self.corruption(id, broker, &[FileKind::LeaderEpochs], ALL_OFFSETS);
        let Some(damage) = damage else { return };

        let replica = self.partitions[index].replica_mut(broker);
        replica.wrong_epochs = Some(WrongEpochs { offsets, damage });
    }

    /// Files the records that followers may keep, now that `broker` leads or follows in `epoch`.
    /// Either the leader or its follower may hear of that epoch last.
    #[cold]
    pub(super) fn note_hidden_divergence(
        &mut self,
        index: usize,
        broker: BrokerId,
        epoch: LeaderEpoch,
    ) {
        let partition = &self.partitions[index];
        let leader = partition.logs.iter().find(|replica| replica.leads == Some(epoch));
        let Some(leader) = leader else { return };

        for follower in &partition.logs {
            let follows = follower.broker != leader.broker && follower.log.epoch == Some(epoch);
            let is_new_pair = broker == leader.broker || broker == follower.broker;
            if !follows || !is_new_pair {
                continue;
            }

            for wrong in leader.wrong_epochs.iter().chain(&follower.wrong_epochs) {
                let Some(kept) = hidden_records(leader, follower, wrong) else { continue };
                Mark::WrongEpochsHideDivergence.hit();
                let subject = Subject::Replica(partition.id, follower.broker);
                self.exemptions.follow(self.now, Order, subject, wrong.damage).over(kept).lasting();
            }
        }
    }
}

/// The offsets at which a follower has batches of other epochs than its leader, if they begin where
/// a cache is wrong.
fn hidden_records(
    leader: &Replica,
    follower: &Replica,
    wrong: &WrongEpochs,
) -> Option<Range<Offset>> {
    let is_of_other_epoch = |own: &&BatchInfo| {
        covering(&leader.log.batches, own.base_offset)
            .is_some_and(|batch| batch.leader_epoch != own.leader_epoch)
    };

    let where_wrong = follower.range(wrong.offsets.start, wrong.offsets.end);
    let first = where_wrong.iter().find(is_of_other_epoch)?;
    let from_first = follower.range(first.base_offset, follower.log.log_end());
    let last = from_first.iter().rfind(is_of_other_epoch)?;
    Some(first.base_offset..last.last_offset + 1)
}
