//! The course of one partition: what the controller decided, and who held each batch.

use faultline_judge::state::Partition;
use faultline_protocol::observe::{ControllerEvent, Observation};
use faultline_protocol::{BrokerId, LeaderEpoch};
use faultline_timeline::logs::Holdings;
use faultline_trace::TraceKind;
use faultline_world::name::Name;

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

#[derive(Default)]
pub struct Course {
    pub decisions: Vec<Decision>,
    /// The event that deleted the topic. Brokers that do not know it yet change nothing any more.
    pub deleted: Option<usize>,
    pub holdings: Holdings,
}

impl Course {
    pub fn of(facts: &Facts<'_>, partition: Name) -> Course {
        let mut course = Course { holdings: facts.outcome.timeline.holdings(partition), ..Course::default() };
        let mut decided = None;
        for (at, what) in facts.own(partition, 0..usize::MAX) {
            let TraceKind::Observed(of @ Observation::Controller(change)) = what else { continue };
            if matches!(change, ControllerEvent::PartitionDeleted { .. }) {
                course.deleted = Some(at);
                break;
            }
            let decided =
                decided.get_or_insert_with(|| Partition::new(of.partition().expect("it is about this partition")));
            decided.follow(change);
            course.decide(at, decided);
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
