//! The course of one partition: what the controller decided, and when each replica gained and lost each batch. It is
//! built in one pass, so a query about a record costs nearly nothing.

use std::collections::BTreeMap;

use faultline_judge::state::Partition;
use faultline_protocol::observe::{BatchInfo, ControllerEvent, LogEvent, Observation, ReplicaEvent};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset};
use faultline_trace::{TraceKind, broker_of};
use faultline_world::name::Name;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::Facts;

/// The controller's view of the partition from event `at` on.
#[derive(Clone)]
pub struct Decision {
    pub at: usize,
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub elr: Vec<BrokerId>,
    /// The leader is new, or has a new epoch.
    pub is_election: bool,
}

/// The time in which one broker held one batch.
#[derive(Clone)]
pub struct Holding {
    pub broker: BrokerId,
    pub gained: usize,
    /// For a batch that a power loss took, this is the power loss and not the restart that revealed it.
    pub lost: Option<usize>,
    pub was_flushed: bool,
    /// The events that moved the log start into the batch, each with the new start.
    trimmed: Vec<(usize, Offset)>,
}

/// Compaction changes the CRC of a batch, but keeps its last offset and its epoch.
type BatchKey = (Offset, LeaderEpoch);

#[derive(Default)]
pub struct Course {
    pub decisions: Vec<Decision>,
    /// The event that deleted the topic. Brokers that do not know it yet change nothing any more.
    pub deleted: Option<usize>,
    holdings: FxHashMap<BatchKey, SmallVec<[Holding; 3]>>,
}

/// One replica during the pass.
#[derive(Default)]
struct Replica {
    batches: BTreeMap<Offset, BatchInfo>,
    flushed: i64,
    /// The power loss since which the broker has said nothing about its log.
    dark_since: Option<usize>,
}

impl Course {
    pub fn of(facts: &Facts<'_>, partition: Name) -> Course {
        let (mut course, mut replicas) = (Course::default(), BTreeMap::<BrokerId, Replica>::new());
        let mut decided = None;
        for (at, what) in facts.events(partition, 0..usize::MAX) {
            let broker = broker_of(&facts.machine(at));
            match (what, broker) {
                (TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionDeleted { .. })), _) => {
                    course.deleted = Some(at);
                    break;
                }
                (TraceKind::Observed(of @ Observation::Controller(change)), _) if let Some(id) = of.partition() => {
                    let decided = decided.get_or_insert_with(|| Partition::new(id));
                    decided.follow(change);
                    course.decide(at, decided);
                }
                (TraceKind::Stopped { power_lost: true }, Some(broker)) => {
                    replicas.entry(broker).or_default().dark_since.get_or_insert(at);
                }
                (TraceKind::Observed(observation), Some(broker)) => {
                    course.apply(at, broker, replicas.entry(broker).or_default(), observation);
                }
                _ => {}
            }
        }
        course
    }

    fn decide(&mut self, at: usize, decided: &Partition) {
        let (leader, leader_epoch) = (decided.leader, decided.leader_epoch);
        let is_new =
            self.decisions.last().is_none_or(|last| (last.leader, last.leader_epoch) != (leader, leader_epoch));
        let (replicas, isr, elr) = (decided.replicas.clone(), decided.isr.clone(), decided.elr.clone());
        let is_election = is_new && leader != BrokerId::NONE;
        self.decisions.push(Decision { at, leader, leader_epoch, replicas, isr, elr, is_election });
    }

    fn apply(&mut self, at: usize, broker: BrokerId, replica: &mut Replica, observation: &Observation) {
        let key = |batch: &BatchInfo| (batch.last_offset, batch.leader_epoch);
        let without = |old: &mut dyn Iterator<Item = &BatchInfo>, kept: &[BatchInfo]| -> Vec<BatchInfo> {
            old.filter(|old| kept.binary_search_by_key(&key(old), key).is_err()).copied().collect()
        };
        let from = |offset: Offset| replica.batches.range(offset..).map(|(_, batch)| *batch).collect();
        let (mut gained, mut lost_at, mut start): (&[BatchInfo], _, _) = (&[], at, None);
        let lost = match observation {
            Observation::Log(_, LogEvent::Appended { batches, .. }) => {
                gained = batches;
                Vec::new()
            }
            Observation::Log(_, LogEvent::Truncated { to, .. }) => from(*to),
            Observation::Log(_, LogEvent::StartMoved { to, .. }) => {
                start = Some(*to);
                without(&mut replica.batches.range(..*to).map(|(_, batch)| batch), &[])
            }
            Observation::Log(_, LogEvent::Compacted { from, to, batches, .. }) => {
                without(&mut replica.batches.range(*from..*to.max(from)).map(|(_, batch)| batch), batches)
            }
            Observation::Log(_, LogEvent::Loaded { batches, log_start, .. }) => {
                (gained, lost_at, start) = (batches, replica.dark_since.take().unwrap_or(at), Some(*log_start));
                without(&mut replica.batches.values(), batches)
            }
            // A broker with an empty disk reports nothing else about its log.
            Observation::Replica(
                _,
                ReplicaEvent::BecameLeader { log_end, .. } | ReplicaEvent::BecameFollower { log_end, .. },
            ) => {
                let lost = from(*log_end);
                lost_at = replica.dark_since.take().unwrap_or(at);
                lost
            }
            Observation::Log(_, LogEvent::Flushed { offset }) => return replica.flushed = offset.0,
            _ => return,
        };
        for batch in &lost {
            replica.batches.remove(&batch.last_offset);
            if let Some(holding) = self.current(batch, broker) {
                (holding.lost, holding.was_flushed) = (Some(lost_at), batch.last_offset.0 < replica.flushed);
            }
        }
        if let Some(first) = lost.first().filter(|first| replica.batches.range(first.last_offset..).next().is_none()) {
            replica.flushed = replica.flushed.min(first.base_offset.0);
        }
        for batch in gained {
            if replica.batches.insert(batch.last_offset, *batch).is_none() {
                let holding = Holding { broker, gained: at, lost: None, was_flushed: false, trimmed: Vec::new() };
                self.holdings.entry(key(batch)).or_default().push(holding);
            }
        }
        let first = start.zip(replica.batches.values().next()).filter(|(start, first)| first.base_offset < *start);
        if let Some((start, holding)) = first.and_then(|(start, first)| Some((start, self.current(first, broker)?))) {
            holding.trimmed.push((at, start));
        }
    }

    fn current(&mut self, batch: &BatchInfo, broker: BrokerId) -> Option<&mut Holding> {
        let all = self.holdings.get_mut(&(batch.last_offset, batch.leader_epoch))?;
        all.iter_mut().rfind(|holding| holding.broker == broker)
    }

    /// Who held the record at `offset` of the batch that a leader appended at event `appended`, and when.
    pub fn holdings(&self, batch: &BatchInfo, offset: Offset, appended: usize) -> SmallVec<[Holding; 3]> {
        let all = self.holdings.get(&(batch.last_offset, batch.leader_epoch)).into_iter().flatten();
        let of_record = |holding: &Holding| {
            let trimmed = holding.trimmed.iter().find(|(_, start)| offset < *start).map(|(at, _)| *at);
            Holding { lost: trimmed.or(holding.lost), trimmed: Vec::new(), ..*holding }
        };
        all.filter(|holding| holding.gained >= appended).map(of_record).collect()
    }

    /// The decision that was in force just before event `at`.
    pub fn before(&self, at: usize) -> Option<&Decision> {
        self.decisions[..self.decisions.partition_point(|decision| decision.at < at)].last()
    }

    /// The decision that elected the leader who was in office just before event `at`.
    pub fn election_before(&self, at: usize) -> Option<&Decision> {
        let earlier = &self.decisions[..self.decisions.partition_point(|decision| decision.at < at)];
        earlier.iter().rev().take_while(|decision| decision.leader == earlier[earlier.len() - 1].leader).last()
    }

    /// The decisions from event `at` on.
    pub fn since(&self, at: usize) -> &[Decision] {
        &self.decisions[self.decisions.partition_point(|decision| decision.at < at)..]
    }
}

/// The brokers that held a record just after event `at`, in order.
pub fn holders(holdings: &[Holding], at: usize) -> Vec<BrokerId> {
    let holds = |holding: &&Holding| holding.gained <= at && holding.lost.is_none_or(|lost| at < lost);
    let mut holders: Vec<BrokerId> = holdings.iter().filter(holds).map(|holding| holding.broker).collect();
    holders.sort_unstable();
    holders
}
