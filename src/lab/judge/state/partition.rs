//! One partition: the controller's view of it, each replica's log, and the committed log.
//!
//! The partition's high watermark is the highest that any leader has reached, and the records below
//! it are the *committed log*. When a new leader lacks some of them, that is reported once. The
//! committed log then continues with what the new leader holds, and its [`Takeover`] keeps what was
//! dropped.

use std::collections::BTreeMap;

use faultline_protocol::PartitionEpoch;
use faultline_protocol::observe::ControllerEvent;
use faultline_trace::{at_base, range};

use super::producers::Producers;
use crate::Mark;
use crate::rules::prelude::*;
use crate::rules::replication::laggard_in_isr::Lags;
use crate::rules::replication::quorum_superset::Proposals;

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
    pub(crate) elections: Vec<Election>,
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
    /// For each of those events, the true age that a record with a right timestamp must have to be
    /// deleted by it.
    pub(crate) expiries: BTreeMap<EventId, (BrokerId, Duration)>,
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
    /// The offsets that each compaction went through, and until when the tombstones stay that it
    /// saw first.
    pub(crate) compactions: Vec<(Range<Offset>, Time)>,
    /// The producer id of the transaction marker that a leader last wrote at each offset.
    pub(crate) markers: BTreeMap<Offset, i64>,
    pub(crate) producers: Producers,
    pub(crate) lags: Lags,
    pub(crate) proposals: Proposals,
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

/// The records of one leader epoch that one deletion took from a replica.
pub(crate) struct Deleted {
    pub offsets: Range<Offset>,
    pub leader_epoch: LeaderEpoch,
    pub event: EventId,
}

pub(crate) struct Replica {
    pub broker: BrokerId,
    pub log: faultline_trace::Replica,
    pub high_watermark: Offset,
    /// The log was compared with the committed one below this offset.
    pub compared: Offset,
    /// Of each producer's batches below this offset it knows only the last
    /// (`ProducerStateManager.writeSnapshot`).
    pub known_from: Offset,
    /// `flush.messages` counts the records from this offset on.
    pub unflushed_from: Offset,
    /// A recovery need not read below this offset. A damaged batch does not lower it.
    pub recovery_point: Offset,
    /// The records that it has deleted from the beginning of its log, in the order of that.
    pub deleted: Vec<Deleted>,
    /// When it last recovered its log, and from which offset on it checked every CRC.
    pub recovered: Option<(EventId, Offset)>,
    /// The disk fault that had damaged the marker or the recovery point by which its log was
    /// loaded.
    pub misled: Option<Allowance>,
    /// The highest leader epoch that it has known.
    pub leader_epoch: Option<LeaderEpoch>,
    /// How often it was truncated since it was loaded or learned of a leader epoch.
    pub truncations: u32,
    /// No process has loaded it since an orderly stop. Its directory may have been offline
    /// meanwhile.
    pub is_closed: bool,
    /// The broker's present process has loaded it from its files.
    pub is_loaded: bool,
    /// It lost power after the controller had last registered its broker.
    pub is_loss_unheard: bool,
    /// The first epoch in which it has led since its last power loss.
    pub led_after_power_loss: Option<LeaderEpoch>,
    /// It lost its log with a replaced disk, and has not lost power with a new log since.
    pub is_replaced: bool,
    /// Its whole directory has gone at some time, such as with its disk or in a reassignment.
    pub was_emptied: bool,
    /// The epoch in which it leads, by its own belief.
    pub leads: Option<LeaderEpoch>,
    pub leadership: Leadership,
}

/// The view that a replica has while it leads.
#[derive(Default)]
pub(crate) struct Leadership {
    pub isr_size: usize,
    /// [`Partition::replicas_min`] when it last heard of its ISR. A deposed leader does not hear of
    /// added replicas.
    pub replicas_min: usize,
    pub maximal_isr: Vec<BrokerId>,
    /// It waits for the controller to accept another ISR.
    pub asks_for_isr: bool,
    /// The highest high watermark that it has had in this epoch.
    pub high_watermark: Option<Offset>,
    /// When it last appended, and when it made the last append that all of its ISR has fetched.
    pub appended_at: Option<Time>,
    pub replicated_at: Option<Time>,
    /// Its log end when it was elected again, if it never saw the epoch in which another broker
    /// led. Its followers may have dropped what they had confirmed up to there.
    pub stale_to: Option<Offset>,
}

impl Replica {
    fn new(broker: BrokerId, log: faultline_trace::Replica) -> Replica {
        Replica {
            broker,
            log,
            high_watermark: Offset::ZERO,
            compared: Offset::ZERO,
            known_from: Offset::ZERO,
            unflushed_from: Offset::ZERO,
            recovery_point: Offset::ZERO,
            deleted: Vec::new(),
            recovered: None,
            misled: None,
            leader_epoch: None,
            truncations: 0,
            is_closed: false,
            is_loaded: false,
            is_loss_unheard: false,
            led_after_power_loss: None,
            is_replaced: false,
            was_emptied: false,
            leads: None,
            leadership: Leadership::default(),
        }
    }

    /// Forgets everything that was in the replica's directory.
    pub fn start_over(&mut self) {
        let Replica { is_loss_unheard, is_replaced, .. } = *self;
        *self = Replica {
            is_loss_unheard,
            is_replaced,
            was_emptied: true,
            ..Replica::new(self.broker, std::mem::take(&mut self.log))
        };
    }

    pub fn range(&self, from: Offset, to: Offset) -> &[BatchInfo] {
        range(&self.log.batches, from, to)
    }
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
            elections: Vec::new(),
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

    /// Says what a partition lacks that is not whole.
    pub fn why_not_whole(&self) -> Breach {
        let (leader, epoch, isr, replicas) =
            (self.leader, self.leader_epoch, self.isr.clone(), self.replicas.clone());
        match leader {
            BrokerId::NONE => Breach::Leaderless { isr },
            _ => {
                Breach::NotInSync { leader, epoch, isr, replicas, uncommitted: self.uncommitted() }
            }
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

    /// The last epoch that had a leader. An epoch without one deposes nobody who has not heard of
    /// it.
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

    /// Notes where the log of a replica begins, if that replica leads.
    pub(super) fn note_log_start(&mut self, event: EventId, broker: BrokerId) {
        let Some((epoch, offset)) =
            self.replica(broker).and_then(|of| Some((of.leads?, of.log.log_start())))
        else {
            return;
        };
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

    /// Takes over the controller's view. Stories and `serve` use only this part, because they check
    /// no rules.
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
        (self.leader, self.leader_epoch, self.partition_epoch) =
            (*leader, *leader_epoch, *partition_epoch);
        (self.isr, self.elr, self.last_known_leader) =
            (isr.clone(), elr.clone(), *last_known_leader);
        self.replicas.clone_from(replicas);
        self.replicas_min = self.replicas_min.min(replicas.len());
    }

    /// The offset from which the successor of a deposed leader lacks what that leader commits up to
    /// `end`. Those records can never be read again, so they do not enter the committed log.
    pub(super) fn lacked_by_successor(&self, leader: &Replica, end: Offset) -> Option<Offset> {
        let takeover = self
            .takeovers
            .last()
            .filter(|last| leader.leads.is_some_and(|epoch| epoch < last.epoch))?;
        let (successor, from) = (self.replica(takeover.leader)?, self.high_watermark);
        let differs = self.first_difference(successor.range(from, end), leader.range(from, end));
        // The deposed leader may have deleted what its successor never had.
        let ends_early = Some(successor.log.log_end()).filter(|log_end| *log_end < end);
        differs.into_iter().chain(ends_early).min().map(|lacks| lacks.max(from))
    }

    /// The first committed offset from `from` on that a replica lacks. Deleted records do not
    /// count.
    pub(crate) fn first_lacking(&self, replica: &Replica, from: Offset) -> Option<Offset> {
        let from = from.max(self.expired_to).max(self.led_from);
        let due = range(&self.committed, from, self.high_watermark);
        let is_due = |batch: &&BatchInfo| at_base(due, batch.base_offset).is_some();
        let held: Vec<BatchInfo> =
            replica.range(from, self.high_watermark).iter().filter(is_due).copied().collect();
        // Compaction leaves holes, but never moves the end of a log.
        let ends_early =
            Some(replica.log.log_end()).filter(|log_end| *log_end < self.high_watermark);
        self.first_difference(&held, due).into_iter().chain(ends_early).min()
    }

    /// Makes the committed log what a new leader holds. `lacks` is the first committed offset that
    /// it does not have.
    pub(super) fn take_over(
        &mut self,
        Moment { event, at }: Moment,
        leader: BrokerId,
        epoch: LeaderEpoch,
        lacks: Option<Offset>,
    ) {
        let replica = self
            .logs
            .iter()
            .find(|replica| replica.broker == leader)
            .expect("a leader has a replica");
        let (start, end) = (self.led_from, lacks.unwrap_or(self.high_watermark));
        let mut dropped = Vec::new();
        // It may have what an earlier leader had lost from the middle of its log, or lack what was
        // deleted.
        let held = replica.range(start, end);
        if self.first_difference(held, range(&self.committed, start, end)).is_some() {
            let first = self.committed.partition_point(|batch| batch.last_offset < start);
            let next = self.committed.partition_point(|batch| batch.base_offset < end);
            dropped.extend(
                self.committed
                    .splice(first..next, held.iter().copied())
                    .filter(|old| !holds(held, old)),
            );
        }
        // It may have other records at offsets that its predecessors have deleted.
        let is_other = |own: &&BatchInfo| {
            faultline_trace::covering(&self.committed, own.base_offset)
                .is_some_and(|committed| committed.leader_epoch != own.leader_epoch)
        };
        let diverged = replica.range(Offset::ZERO, start.min(end)).iter().filter(is_other);
        let uncommitted =
            diverged.chain(replica.range(end, replica.log.log_end())).copied().collect();
        if lacks.is_some() {
            let kept = self.committed.partition_point(|batch| batch.last_offset < end);
            dropped.extend(self.committed.drain(kept..));
            // A batch of the new leader may begin below that offset. All of it will be committed
            // again.
            self.producers.truncate(
                faultline_trace::covering(&replica.log.batches, end)
                    .map_or(end, |batch| batch.base_offset),
            );
            // The others have what lies below its log start, until they hear of that.
            self.led_from = self.led_from.min(end).max(replica.log.log_start());
            (self.high_watermark, self.expired_to) = (end, self.expired_to.min(end));
            for replica in &mut self.logs {
                replica.compared = replica.compared.min(end);
            }
        }
        self.takeovers.push(Takeover {
            event,
            at,
            epoch,
            leader,
            high_watermark: end,
            uncommitted,
            dropped,
        });
    }

    pub(crate) fn is_committed(&self, batch: &BatchInfo) -> bool {
        holds(&self.committed, batch)
    }

    /// The batch with this CRC in a replica's log, also if compaction or retention has removed it.
    pub(crate) fn batch_taken_by(&self, replica: &Replica, crc: u32) -> Option<BatchInfo> {
        self.committed.iter().chain(&replica.log.batches).rfind(|batch| batch.crc == crc).copied()
    }

    pub(crate) fn was_ever_committed(&self, batch: &BatchInfo) -> bool {
        self.is_committed(batch)
            || self.takeovers.iter().any(|takeover| holds(&takeover.dropped, batch))
    }

    /// The takeover since which the leaders have lacked a batch, among the takeovers that
    /// `is_meant`.
    pub(crate) fn left_behind(
        &self,
        batch: &BatchInfo,
        is_meant: impl Fn(&Takeover) -> bool,
    ) -> Option<&Takeover> {
        let was_committed = self.was_ever_committed(batch);
        let later = self
            .takeovers
            .iter()
            .filter(|takeover| takeover.epoch > batch.leader_epoch && is_meant(takeover));
        later.fold(None, |since, takeover| {
            let is_below = was_committed && batch.last_offset < takeover.high_watermark;
            match (holds(&takeover.uncommitted, batch), holds(&takeover.dropped, batch)) {
                (true, _) => None,
                (false, true) => Some(takeover),
                (false, false) => since.or((!is_below).then_some(takeover)),
            }
        })
    }

    /// The offset from which `held` differs from `expected`. `expected` may be shorter, but must be
    /// its beginning. A batch that was compacted on any replica may be missing on either side, or
    /// have another content.
    pub(crate) fn first_difference(
        &self,
        held: &[BatchInfo],
        expected: &[BatchInfo],
    ) -> Option<Offset> {
        let may_be_missing =
            |batch: &BatchInfo| self.compacted.get(&batch.base_offset) == Some(&Compacted::Removed);
        let mut held = held.iter().peekable();
        for batch in expected {
            while held
                .next_if(|other| other.base_offset < batch.base_offset && may_be_missing(other))
                .is_some()
            {}
            // The expected log has a hole where this batch lies.
            if let Some(extra) = held.next_if(|other| other.last_offset < batch.base_offset) {
                return Some(extra.base_offset);
            }
            match held.next_if(|other| other.base_offset == batch.base_offset) {
                Some(same) if same == batch => {}
                Some(other)
                    if is_same_place(other, batch)
                        && self.compacted.contains_key(&batch.base_offset) => {}
                None if may_be_missing(batch) => {}
                Some(_) | None => {
                    Mark::DivergedUnderCompaction.hit_if(may_be_missing(batch));
                    return Some(batch.base_offset);
                }
            }
        }
        None
    }

    /// The first offset in [from, end) at which a replica differs from `expected`. Offsets that it
    /// or a leader has deleted are not compared, because a follower that diverged there is never
    /// told so.
    #[inline]
    pub(crate) fn divergence(
        &self,
        replica: &Replica,
        expected: &[BatchInfo],
        from: Offset,
        end: Offset,
    ) -> Option<Offset> {
        let from = from.max(replica.log.log_start()).max(self.led_from);
        // Mostly one batch has just been committed, and both logs end with it.
        let ends_alike = replica
            .log
            .batches
            .last()
            .is_some_and(|last| last.base_offset <= from && expected.last() == Some(last));
        if ends_alike {
            None
        } else {
            self.first_difference(replica.range(from, end), range(expected, from, end))
        }
    }
}

/// Whether two batches are equal except for their content, which compaction may have changed.
pub(crate) fn is_same_place(one: &BatchInfo, other: &BatchInfo) -> bool {
    BatchInfo { crc: 0, ..*one } == BatchInfo { crc: 0, ..*other }
}

/// Whether `batches`, in the order of their offsets, have a batch or what compaction has left of
/// it.
pub(crate) fn holds(batches: &[BatchInfo], batch: &BatchInfo) -> bool {
    let at = batches.partition_point(|known| known.last_offset < batch.last_offset);
    batches.get(at).is_some_and(|known| {
        (known.last_offset, known.leader_epoch) == (batch.last_offset, batch.leader_epoch)
    })
}
