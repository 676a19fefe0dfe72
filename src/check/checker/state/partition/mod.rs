//! One partition: the controller's view of it, each replica's log, and the committed log.
//!
//! The partition's high watermark is the highest that any leader has reached, and the records below
//! it are the *committed log*. When a new leader lacks some of them, that is reported once. The
//! committed log then continues with what the new leader holds, and its [`Takeover`] keeps what was
//! dropped.

mod committed;
mod replica;

use std::collections::BTreeMap;

use faultline_protocol::PartitionEpoch;
use faultline_protocol::observe::ControllerEvent;

pub(crate) use self::committed::{holds, is_same_place};
pub(crate) use self::replica::{Deleted, Recovery, Replica, WrongEpochs};
use super::producers::Producers;
use crate::rules::prelude::*;
use crate::rules::replication::laggard_in_isr::Lags;
use crate::rules::replication::quorum_superset::Proposals;

/// The checker's model of one partition.
pub struct Partition {
    pub id: TopicPartition,
    /// [`BrokerId::NONE`] while there is no leader.
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub isr: Vec<BrokerId>,
    /// The replicas that may lead if none is in sync (KIP-966).
    pub elr: Vec<BrokerId>,
    /// The replica that may lead if none is eligible either.
    pub(crate) last_known_leader: Option<BrokerId>,
    pub replicas: Vec<BrokerId>,
    /// The lowest replication factor that the leader may believe in. It may not have heard that it
    /// has grown.
    pub(crate) replicas_min: usize,
    pub(crate) created: Option<Moment>,
    /// The brokers that have heard of the deletion of its topic.
    pub(crate) dropped_by: Vec<BrokerId>,

    pub(crate) elections: Vec<Election>,
    /// The leader epoch of the last unclean election, or of an ISR that a cancellation has forced.
    pub(crate) unclean_epoch: LeaderEpoch,
    pub(crate) takeovers: Vec<Takeover>,
    /// The broker that began to lead in each epoch, also if that epoch was over by then.
    pub(crate) leaders: BTreeMap<LeaderEpoch, BrokerId>,
    /// There are few replicas, so a search of this list is the fastest way to one.
    pub(crate) logs: Vec<Replica>,

    pub high_watermark: Offset,
    /// The highest high watermark that any replica has had, also before a loss. Consumers may have
    /// reached it.
    pub(crate) reached: Offset,
    pub(crate) committed: Vec<BatchInfo>,
    /// The highest log start that retention or DeleteRecords made on any replica.
    pub(crate) expired_to: Offset,
    /// Those deletions that the settings or a request have allowed, by their events.
    pub(crate) expiries: BTreeMap<EventId, Expiry>,
    /// Where the logs of leaders began. A follower's deletion takes nothing from consumers until
    /// that follower leads.
    pub(crate) leader_starts: Vec<LeaderStart>,
    /// The highest log start of a leader, below which nothing is compared. A leader that crashes
    /// may forget where its log began, but not that it has dropped the epochs below
    /// (`LeaderEpochFileCache.truncateFromStart`).
    pub(crate) led_from: Offset,
    /// What some replica's compaction did to a batch, by base offset. Any replica may have the
    /// batch in that form.
    pub(crate) compacted: BTreeMap<Offset, Compacted>,
    pub(crate) compactions: Vec<Compaction>,
    /// The producer id of the transaction marker that a leader last wrote at each offset.
    pub(crate) markers: BTreeMap<Offset, i64>,
    pub(crate) producers: Producers,
    pub(crate) lags: Lags,
    pub(crate) proposals: Proposals,
}

/// A replica has deleted records from the beginning of its log.
pub(crate) struct Expiry {
    pub broker: BrokerId,
    /// It was allowed to delete only records of at least this age.
    pub age_min: Duration,
}

/// One pass of a replica's log cleaner.
pub(crate) struct Compaction {
    pub offsets: Range<Offset>,
    /// The delete horizon of the tombstones that this pass was the first to see.
    pub tombstones_stay_until: Time,
}

/// The controller's choice of a leader.
pub(crate) struct Election {
    pub epoch: LeaderEpoch,
    pub leader: BrokerId,
    pub event: EventId,
}

/// The log of a broker that believed that it leads began at `offset`.
pub(crate) struct LeaderStart {
    pub event: EventId,
    pub offset: Offset,
    pub is_deposed: bool,
}

/// A broker began to lead while it was the controller's choice. Its log decides what is left of the
/// records.
pub(crate) struct Takeover {
    pub event: EventId,
    pub at: Time,
    pub epoch: LeaderEpoch,
    pub leader: BrokerId,
    /// The end of the committed log afterwards, and the batches that the leader held beyond it.
    pub high_watermark: Offset,
    pub uncommitted: Vec<BatchInfo>,
    /// The batches that it took out of the committed log.
    pub dropped: Vec<BatchInfo>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compacted {
    /// Some of its records are left, or all of them under another header.
    Rewritten,
    Removed,
}

impl Partition {
    /// A partition of which nothing is known yet.
    pub fn new(id: TopicPartition) -> Partition {
        Partition {
            id,
            leader: BrokerId::NONE,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch(-1),
            isr: Vec::new(),
            elr: Vec::new(),
            last_known_leader: None,
            replicas: Vec::new(),
            replicas_min: usize::MAX,
            created: None,
            dropped_by: Vec::new(),

            elections: Vec::new(),
            unclean_epoch: LeaderEpoch::NONE,
            takeovers: Vec::new(),
            leaders: BTreeMap::new(),
            logs: Vec::new(),

            high_watermark: Offset::ZERO,
            reached: Offset::ZERO,
            committed: Vec::new(),
            expired_to: Offset::ZERO,
            expiries: BTreeMap::new(),
            leader_starts: Vec::new(),
            led_from: Offset::ZERO,
            compacted: BTreeMap::new(),
            compactions: Vec::new(),
            markers: BTreeMap::new(),
            producers: Producers::default(),
            lags: Lags::default(),
            proposals: Proposals::default(),
        }
    }

    /// Whether the controller's leader believes that it leads.
    pub fn is_led(&self) -> bool {
        self.is_led_by(self.leader)
    }

    /// Whether a reader gets everything: every replica is in sync, and all that the leader holds is
    /// committed.
    pub fn is_whole(&self) -> bool {
        self.is_led() && self.isr.len() == self.replicas.len() && self.uncommitted() == 0
    }

    /// Whether its leader has records above its high watermark.
    pub fn has_uncommitted(&self) -> bool {
        self.is_led() && self.uncommitted() > 0
    }

    /// Whether the log of the leader, and of no other replica, reaches this offset.
    pub fn is_only_on_leader(&self, offset: Offset) -> bool {
        let holders = self.replicas.iter().filter(|broker| self.log_end(**broker) > offset);
        self.is_led() && holders.eq([&self.leader])
    }

    /// Whether a batch that a producer has appended after an event is below the high watermark.
    pub fn has_committed_since(&self, event: EventId, producer_id: i64) -> bool {
        let mut batches = self.producers.batches_since(event, producer_id);
        batches.any(|(offset, _)| offset < self.high_watermark)
    }

    /// Says what a partition lacks that is not whole.
    pub fn why_not_whole(&self) -> ViolationKind {
        let isr = self.isr.clone();
        if self.leader == BrokerId::NONE {
            return ViolationKind::Leaderless { isr };
        }
        ViolationKind::NotInSync {
            leader: self.leader,
            epoch: self.leader_epoch,
            isr,
            replicas: self.replicas.clone(),
            uncommitted: self.uncommitted(),
        }
    }

    /// How many offsets the followers are behind the leader, all together.
    pub fn lag(&self) -> i64 {
        self.replicas
            .iter()
            .map(|replica| (self.log_end(self.leader) - self.log_end(*replica)).max(0))
            .sum()
    }

    /// Whether the controller has made it. A broker may load a stray log whose topic id never
    /// reached the disk.
    pub(crate) fn is_made(&self) -> bool {
        !self.replicas.is_empty()
    }

    /// Whether `broker` leads in the controller's leader epoch.
    pub(crate) fn is_led_by(&self, broker: BrokerId) -> bool {
        self.leader == broker
            && self.replica(broker).is_some_and(|replica| replica.leads == Some(self.leader_epoch))
    }

    /// The replicas that still act as the leader of an epoch before this one.
    pub(crate) fn leaders_before(&self, epoch: LeaderEpoch) -> impl Iterator<Item = &Replica> {
        self.logs.iter().filter(move |replica| replica.leads.is_some_and(|own| own < epoch))
    }

    pub(crate) fn may_lead(&self, broker: BrokerId) -> bool {
        self.candidates().any(|candidate| candidate == broker)
    }

    /// The replicas that may be elected although unclean elections are off.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = BrokerId> {
        // The controller notes broker -1 if the ISR becomes empty while nobody leads.
        let last = self.last_known_leader.iter().filter(|last| **last != BrokerId::NONE);
        self.isr.iter().chain(&self.elr).chain(last).copied()
    }

    #[inline]
    pub(crate) fn replica(&self, broker: BrokerId) -> Option<&Replica> {
        self.logs.iter().find(|replica| replica.broker == broker)
    }

    #[inline]
    pub(crate) fn replica_mut(&mut self, broker: BrokerId) -> &mut Replica {
        match self.logs.iter().position(|replica| replica.broker == broker) {
            Some(known) => &mut self.logs[known],
            None => self.logs.push_mut(Replica::new(broker, faultline_trace::Replica::default())),
        }
    }

    /// The end of the leader's log, or zero while there is no leader.
    pub fn leader_log_end(&self) -> Offset {
        self.log_end(self.leader)
    }

    pub(crate) fn log_end(&self, broker: BrokerId) -> Offset {
        self.replica(broker).map_or(Offset::ZERO, |replica| replica.log.log_end())
    }

    /// The number of the leader's records above its high watermark.
    fn uncommitted(&self) -> i64 {
        self.replica(self.leader).map_or(0, |leader| leader.log.log_end() - leader.high_watermark)
    }

    /// The last epoch that had a leader. A later epoch without a leader does not count as the
    /// replacement of that leader.
    pub(crate) fn elected_epoch(&self) -> LeaderEpoch {
        self.elections.last().map_or(LeaderEpoch::NONE, |election| election.epoch)
    }

    /// The election that ended a leader epoch.
    pub(crate) fn superseded_at(&self, epoch: LeaderEpoch) -> Option<EventId> {
        self.elections.iter().find(|election| election.epoch > epoch).map(|election| election.event)
    }

    /// The brokers that have led at any time since an event.
    pub(crate) fn leaders_since(&self, event: EventId) -> impl Iterator<Item = BrokerId> {
        let first =
            self.takeovers.partition_point(|takeover| takeover.event <= event).saturating_sub(1);
        self.takeovers[first..].iter().map(|takeover| takeover.leader)
    }

    /// Notes whether a broker's process has loaded its replica. This adds no replica.
    pub(super) fn note_loaded(&mut self, broker: BrokerId, is_loaded: bool) {
        if let Some(replica) = self.logs.iter_mut().find(|replica| replica.broker == broker) {
            replica.is_loaded = is_loaded;
        }
    }

    /// Notes where the log of a replica begins, if that replica leads.
    pub(super) fn note_log_start(&mut self, event: EventId, broker: BrokerId) {
        let Some(replica) = self.replica(broker) else { return };
        let Some(epoch) = replica.leads else { return };
        let offset = replica.log.log_start();
        self.leader_starts.push(LeaderStart {
            event,
            offset,
            is_deposed: epoch < self.elected_epoch(),
        });
    }

    /// Notes when the partition was created, and follows the change.
    pub(super) fn change(&mut self, now: Moment, change: &ControllerEvent) {
        let epoch = self.leader_epoch;
        self.follow(change);
        self.lags.keep(if epoch == self.leader_epoch { &self.isr } else { &[] });
        self.created.get_or_insert(now);
    }

    /// Takes over the controller's view. Explanations and `serve` use only this part, because they
    /// check no rules.
    pub fn follow(&mut self, change: &ControllerEvent) {
        let ControllerEvent::PartitionChanged {
            leader,
            leader_epoch,
            partition_epoch,
            isr,
            replicas,
            elr,
            last_known_leader,
            ..
        } = change
        else {
            return;
        };

        self.leader = *leader;
        self.leader_epoch = *leader_epoch;
        self.partition_epoch = *partition_epoch;
        self.isr = isr.clone();
        self.elr = elr.clone();
        self.last_known_leader = *last_known_leader;
        self.replicas.clone_from(replicas);
        self.replicas_min = self.replicas_min.min(replicas.len());
    }
}
