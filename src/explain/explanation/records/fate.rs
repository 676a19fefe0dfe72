//! Follows the copies of a record through elections and losses, to the event that ended it.

use faultline_checker::{Mark, Stored};
use faultline_protocol::observe::{ControllerEvent, LogEvent, Observation};
use faultline_protocol::{BrokerId, Offset};
use faultline_statement::Loss;
use faultline_timeline::leaders::Leadership;
use faultline_timeline::logs::{Change, Holding, Removal, holders};
use faultline_timeline::records::{Record, Sent};
use faultline_trace::{TraceKind, broker_of};
use faultline_world::name::Name;
use itertools::Itertools as _;

use crate::IndexedRun;
use crate::run::host;

/// An event number beyond the end of any run. One can still be added to it.
pub(super) const END: usize = usize::MAX - 1;

/// The way in which a record ended. Each has the event after which no leader held the record again.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Fate {
    /// The last leader holds it.
    Kept,
    /// The new leader lacked the record. A deposed leader may have appended it even later.
    Election(usize),
    /// A broker lost the last copy, or lost its copy and led without it.
    CopyLost(usize),
    TopicDeleted(usize),
}

impl Fate {
    pub fn event(self) -> Option<usize> {
        let (Fate::Election(at) | Fate::CopyLost(at) | Fate::TopicDeleted(at)) = self else {
            return None;
        };
        Some(at)
    }
}

impl IndexedRun<'_> {
    /// The append that put a value at `offset`, or else its last append.
    pub(crate) fn copy(&self, partition: Name, value: u64, offset: Option<i64>) -> Option<Stored> {
        match offset {
            Some(offset) => self.check().copy_at(&partition, value, Offset(offset)),
            None => self.check().copies_of(&partition, value).last().copied(),
        }
    }

    /// The send and the value of the record at an offset.
    fn sent_at(&self, partition: Name, offset: i64) -> Option<(Sent, u64)> {
        let all = self.senders.get_or_init(|| {
            let entry = |it: Record| Some(((it.partition, it.offset?), (it.sent?, it.value?)));
            self.outcome.timeline.records().filter_map(entry).collect()
        });
        all.get(&(partition, offset)).copied()
    }

    /// Finds the event after which no leader held a record again.
    pub(crate) fn fate(&self, partition: Name, copy: &Stored) -> Fate {
        let appended = copy.event.0;
        let all = self.holdings(partition);
        let holdings = all.of(&copy.batch, copy.offset, appended);
        let elections = self
            .states(partition, usize::MAX)
            .windows(2)
            .filter(|pair| pair[0].leader != pair[1].leader)
            .map(|pair| pair[1])
            .filter(|state| state.leader.is_some() && state.leader_epoch > copy.batch.leader_epoch);

        // The last leader holds the record, so it has lasted as long as its topic.
        let last_leader = match elections.clone().next_back() {
            Some(election) => election.leader,
            None => broker_of(&self.machine(appended)),
        };
        let fate_of_topic =
            all.deleted.map_or(Fate::Kept, |deleted| Fate::TopicDeleted(deleted.event));
        if last_leader.is_some_and(|leader| holders(&holdings, END).contains(&leader)) {
            return fate_of_topic;
        }

        // A leader has deleted or compacted it.
        let losses = holdings.iter().filter_map(|holding| Some((holding.lost_event()?, holding)));
        let cleanups = losses
            .clone()
            .filter(|(_, holding)| matches!(loss(holding), Loss::Deleted | Loss::Compacted));
        let leads =
            |(at, holding): &(usize, &Holding)| self.leader(partition, *at) == Some(holding.broker);
        if let Some(at) = cleanups.clone().filter(leads).map(|(at, _)| at).min() {
            return Fate::CopyLost(at);
        }

        // Find the election since which every leader has lacked the record. A copy that a leader
        // gains later counts, because a broker that has not heard of its election may still
        // replicate.
        let has_record = |election: &Leadership| {
            let mut own = holdings.iter().filter(|holding| Some(holding.broker) == election.leader);
            own.any(|holding| holding.lost_event().is_none_or(|lost| lost > election.from.event))
        };
        let Some(election) = elections.rev().take_while(|it| !has_record(it)).last() else {
            return losses
                .filter(|(_, it)| Some(it.broker) == last_leader)
                .map(|(at, _)| at)
                .max()
                .map_or(fate_of_topic, Fate::CopyLost);
        };

        let elected = election.from.event;
        let loss = if holders(&holdings, elected).is_empty() {
            losses.map(|(at, _)| at).filter(|at| *at < elected).max()
        } else {
            // A cleanup does not move the end of a log, so the election of its broker truncates
            // nothing.
            cleanups
                .filter(|(at, it)| *at < elected && Some(it.broker) == election.leader)
                .map(|(at, _)| at)
                .max()
        };
        loss.map_or(Fate::Election(elected), Fate::CopyLost)
    }

    /// Whether a copy was gone by an event, although its log still listed the batch. A broker
    /// deletes a replica that was moved away without an event, and compaction can take a tombstone
    /// out of a batch.
    pub(super) fn is_dropped(
        &self,
        partition: Name,
        offset: Offset,
        holding: &Holding,
        at: usize,
    ) -> bool {
        // A broker that was down all the time keeps its log if it is a replica again when it
        // returns.
        let mut events = self.partition_events(partition, holding.gained.event..at + 1);
        let returned = events
            .clone()
            .map(|(at, _)| at)
            .rfind(|at| self.is_return_of_replica(partition, holding.broker, *at));

        // A leader may still append after the controller has moved its replica away.
        let was_moved = self
            .state(partition, holding.gained.event)
            .is_some_and(|it| !it.replicas.contains(&holding.broker));
        if was_moved && returned.is_none() {
            Mark::AppendAfterMove.hit();
            return true;
        }

        events.any(|(at, what)| match what {
            TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged {
                replicas,
                ..
            })) => Some(at) > returned && !replicas.contains(&holding.broker),
            TraceKind::Observed(Observation::Log(_, LogEvent::Compacted { tombstones, .. })) => {
                tombstones.contains(&offset) && self.machine(at) == host(holding.broker)
            }
            _ => false,
        })
    }

    /// Whether a broker loads its log with this event, while it is a replica of the partition.
    fn is_return_of_replica(&self, partition: Name, broker: BrokerId, at: usize) -> bool {
        let what = &self.trace[at].what;
        matches!(what, TraceKind::Observed(Observation::Log(_, LogEvent::Loaded { .. })))
            && self.machine(at) == host(broker)
            && self.state(partition, at).is_some_and(|state| state.replicas.contains(&broker))
    }

    /// The brokers that hold a record at an event, without those that have silently dropped it.
    /// Returns `None` if the run never shows whether one of them still has it.
    pub(super) fn true_holders(
        &self,
        partition: Name,
        offset: Offset,
        holdings: &[Holding],
        at: usize,
    ) -> Option<Vec<BrokerId>> {
        let kept =
            holdings.iter().filter(|holding| !self.is_dropped(partition, offset, holding, at));
        let holders = holders(&kept.cloned().collect_vec(), at);

        let is_in_doubt = |broker: &BrokerId| {
            self.unsettled_power_loss(partition, offset, *broker).is_some_and(|loss| loss <= at)
        };
        if holders.iter().any(is_in_doubt) {
            Mark::CopyStaysInDoubt.hit();
            return None;
        }
        Some(holders)
    }

    /// The event at which a broker lost power before it had flushed an offset, if it never says
    /// what is left of that log.
    fn unsettled_power_loss(
        &self,
        partition: Name,
        offset: Offset,
        broker: BrokerId,
    ) -> Option<usize> {
        let mut is_flushed = false;
        let mut power_loss = None;
        let steps = self.outcome.timeline.steps(partition);
        for step in steps.iter().filter(|step| step.broker == broker) {
            match step.change {
                Change::Flushed(end) => is_flushed = offset < end,
                Change::Truncated(end, _) if end <= offset => is_flushed = false,
                Change::Stopped { power_lost: true, disk_replaced: false } if !is_flushed => {
                    power_loss.get_or_insert(step.at.event);
                }
                Change::Loaded(_) | Change::TookRole { .. } => power_loss = None,
                _ => {}
            }
        }
        power_loss
    }

    /// The producer of a record that retention has `deleted` only because it was dated back.
    pub(super) fn backdating_producer(
        &self,
        partition: Name,
        offset: i64,
        deleted: usize,
    ) -> Option<Name> {
        let topic = self.topic(partition)?;
        let (sent, record) = self.sent_at(partition, offset)?;
        let age = self.check().age_when_sent(sent.producer, record)?;
        let retention_ms = topic.effective_config(&self.variant.cluster.config).log.retention_ms;

        let was_sent_expired =
            !age.is_zero() && (0..=age.as_millis() as i64).contains(&retention_ms);
        if !was_sent_expired {
            return None;
        }

        let true_age_ms = self.trace[deleted].at.since(sent.placed.at).as_millis() as i64;
        if true_age_ms < retention_ms { Some(sent.producer) } else { None }
    }

    /// Whether a leader that held a copy moved its high watermark beyond it between two events.
    pub(super) fn was_committed(
        &self,
        partition: Name,
        copy: &Stored,
        holdings: &[Holding],
        until: usize,
    ) -> bool {
        let steps = self.outcome.timeline.steps(partition);
        let later = steps[steps.partition_point(|step| step.at.event < copy.event.0)..].iter();
        later.take_while(|step| step.at.event < until).any(|step| {
            matches!(step.change, Change::HighWatermark(offset) if offset > copy.offset)
                && holders(holdings, step.at.event).contains(&step.broker)
        })
    }
}

/// The way in which a copy was lost, in the terms of statements.
pub(super) fn loss(holding: &Holding) -> Loss {
    use Removal::*;
    match holding.how {
        Some(DiskReplaced) => Loss::DiskReplaced,
        Some(FlushedAndLost) => Loss::Flushed,
        Some(PowerLoss) => Loss::Unflushed,
        Some(DivergingEpoch | OutOfRange | HighWatermark) => Loss::Truncated,
        Some(Expired) => Loss::Deleted,
        Some(Compacted) => Loss::Compacted,
        Some(Restart | TopicDeleted) | None => Loss::Missing,
    }
}
