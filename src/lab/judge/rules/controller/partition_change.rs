//! Each change of a partition is the one that Kafka's rules give for its request (KIP-455, KIP-497,
//! KIP-903, KIP-966).
//!
//! The rule works out replicas, ISR, ELR and leader by itself, and compares them with the
//! controller's decision.

use faultline_protocol::BrokerEpoch;
use faultline_protocol::detail::{Assignment, Decision, PartitionRequest, Transition, Trigger};
use serde::Serialize;

use crate::rules::prelude::*;
use crate::state::decisions::registrations;

pub const RULE: Definition = Definition::new(
    "partition-change",
    "the controller chooses the replicas, the leader, the ISR and the ELR that Kafka's rules give \
     (KIP-455, KIP-966)",
);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Wrong {
    #[error("the controller chose {chosen:?} as {part}, where Kafka's rules give {due:?}")]
    Differs { part: &'static str, chosen: Vec<i32>, due: Vec<i32> },
    #[error(
        "the controller accepted an ISR that the leader had not proposed for the current state"
    )]
    StaleProposal,
    #[error(
        "the controller accepted broker {0} in the ISR, which is not active or has restarted since \
         it caught up"
    )]
    IneligibleMember(BrokerId),
    #[error(
        "the controller cancelled a reassignment although none of the original replicas is in sync"
    )]
    UnsafeCancellation,
    #[error("the controller changed the leader or removed a replica without a new leader epoch")]
    SameEpoch,
    #[error("the ELR has survived a change of min.insync.replicas")]
    StaleElr,
    #[error("broker {0} acts on leader epoch {1}, which the controller has not committed")]
    Uncommitted(BrokerId, LeaderEpoch),
}

pub(crate) fn check_role(
    partition: &Partition,
    broker: BrokerId,
    epoch: LeaderEpoch,
) -> Option<Breach> {
    (partition.leader_epoch < epoch)
        .then_some(Breach::PartitionChange { wrong: Wrong::Uncommitted(broker, epoch) })
}

/// `min_isr_before` is `min.insync.replicas` at the partition's previous change.
pub(crate) fn check(
    decision: &Decision,
    transition: &Transition,
    min_isr_before: Option<usize>,
) -> Option<Wrong> {
    let (change, after) = (Change { decision, transition }, &transition.after);
    let Some(before) = &transition.before else {
        let mut replicas = after.replicas.clone();
        replicas
            .retain(|replica| after.replicas.iter().filter(|other| *other == replica).count() == 1);
        let isr: Vec<BrokerId> =
            replicas.iter().copied().filter(|replica| change.is_active(*replica)).collect();
        return compare(
            after,
            &Assignment { replicas, leader: isr.first().copied(), isr, ..after.clone() },
        );
    };
    if !before.elr.is_empty()
        && min_isr_before.zip(transition.min_isr).is_some_and(|(then, now)| then != now)
    {
        return Some(Wrong::StaleElr);
    }
    if before == after && !change.concerns(before) {
        return None;
    }
    let needs_epoch =
        before.leader != after.leader || !without(&before.replicas, &after.replicas).is_empty();
    match change.requested(before) {
        Ok(_) if needs_epoch && after.leader_epoch <= before.leader_epoch => Some(Wrong::SameEpoch),
        Ok(requested) => {
            compare(after, &change.elect(before, change.with_elr(before, completed(requested))))
        }
        Err(wrong) => Some(wrong),
    }
}

fn compare(chosen: &Assignment, due: &Assignment) -> Option<Wrong> {
    let parts = |of: &Assignment| {
        let set = |brokers: &[BrokerId]| without(brokers, &[]);
        [
            ("the replicas", of.replicas.clone()),
            ("the new replicas", set(&of.adding)),
            ("the old replicas", set(&of.removing)),
            ("the leader", Vec::from_iter(of.leader)),
            ("the ISR", set(&of.isr)),
            ("the ELR", set(&of.elr)),
            ("the last known leader", Vec::from_iter(of.last_known_leader)),
        ]
    };
    let ((part, chosen), (_, due)) =
        parts(chosen).into_iter().zip(parts(due)).find(|(chosen, due)| chosen != due)?;
    let [chosen, due] =
        [chosen, due].map(|brokers| brokers.iter().map(|broker| broker.0).collect());
    Some(Wrong::Differs { part, chosen, due })
}

/// The brokers of `all` that are not in `others`, in ascending order.
fn without(all: &[BrokerId], others: &[BrokerId]) -> Vec<BrokerId> {
    let mut left: Vec<BrokerId> =
        all.iter().copied().filter(|broker| !others.contains(broker)).collect();
    left.sort();
    left
}

/// A reassignment ends when its new replicas are in sync. If it leaves fewer replicas, all of them
/// must be.
fn completed(mut next: Assignment) -> Assignment {
    let isr = without(&next.isr, &next.removing);
    let shrinks = next.adding.len() < next.removing.len();
    let awaited = if shrinks { without(&next.replicas, &next.removing) } else { Vec::new() };
    if !isr.is_empty() && awaited.iter().chain(&next.adding).all(|replica| isr.contains(replica)) {
        next.replicas.retain(|replica| !next.removing.contains(replica));
        (next.isr, next.adding, next.removing) = (isr, Vec::new(), Vec::new());
    }
    next
}

struct Change<'a> {
    decision: &'a Decision,
    transition: &'a Transition,
}

impl Change<'_> {
    fn is_active(&self, broker: BrokerId) -> bool {
        let known = self.decision.brokers_after.iter().find(|known| known.id == broker);
        known.is_some_and(|known| !known.is_fenced && !known.is_shutting_down)
            || self.unfenced() == Some(broker)
    }

    fn may_lead(&self, broker: BrokerId) -> bool {
        self.is_active(broker) && !self.transition.offline.contains(&broker)
    }

    fn unfenced(&self) -> Option<BrokerId> {
        let [before, after] = registrations(self.decision);
        (before?.is_fenced && !after?.is_fenced).then_some(after?.id)
    }

    fn leaving(&self) -> Option<BrokerId> {
        // A fenced broker that only reports where its replicas are leaves no ISR
        // (`handleAssignReplicasToDirs`).
        // Nor does one that repeats its registration (`ClusterControlManager.registerBroker`).
        let [before, after] = registrations(self.decision).map(|it| it.map(|it| it.epoch));
        let is_report = match self.decision.trigger {
            Trigger::Other => true,
            Trigger::Registration { .. } => before == after,
            Trigger::Unregistration | Trigger::Heartbeat { .. } | Trigger::SessionCheck => false,
        };
        let leaves = |broker: &BrokerId| {
            self.transition.offline.contains(broker) || !(is_report || self.is_active(*broker))
        };
        self.decision.broker.filter(leaves)
    }

    /// The broker that may have lost records, because it is gone or has not shut down cleanly.
    fn unclean(&self) -> Option<BrokerId> {
        let [before, after] = registrations(self.decision);
        let is_unclean = match self.decision.trigger {
            Trigger::Registration { clean_epoch } => {
                let epoch = after?.epoch;
                before.is_none_or(|before| ![epoch, clean_epoch].contains(&before.epoch))
            }
            Trigger::Unregistration => true,
            Trigger::Heartbeat { .. } | Trigger::SessionCheck | Trigger::Other => false,
        };
        self.decision.broker.filter(|_| is_unclean)
    }

    /// Whether the change of a broker's registration obliges the controller to look at the
    /// partition.
    fn concerns(&self, before: &Assignment) -> bool {
        self.leaving().is_some_and(|broker| before.isr.contains(&broker))
            || self.unclean().is_some_and(|broker| {
                self.transition.min_isr.is_some() && before.elr.contains(&broker)
            })
            || self
                .unfenced()
                .is_some_and(|broker| before.leader.is_none() && self.may_lead(broker))
    }

    /// The replicas and the ISR that the request leads to. Only the leader's proposal can make the
    /// ISR grow.
    fn requested(&self, before: &Assignment) -> Result<Assignment, Wrong> {
        let mut next = before.clone();
        match &self.transition.request {
            Some(PartitionRequest::Isr { leader_epoch, partition_epoch, members }) => {
                next.isr = members.iter().map(|(member, _)| *member).collect();
                let is_current = (*leader_epoch, *partition_epoch)
                    == (before.leader_epoch, before.partition_epoch);
                let is_by_leader = self.decision.broker
                    == before.leader.filter(|leader| next.isr.contains(leader));
                if !is_current || !is_by_leader || !without(&next.isr, &before.replicas).is_empty()
                {
                    return Err(Wrong::StaleProposal);
                }
                let is_registered = |id, epoch| {
                    self.decision.brokers_after.iter().any(|of| (of.id, of.epoch) == (id, epoch))
                };
                let is_eligible = |id, epoch| {
                    self.is_active(id) && (epoch == BrokerEpoch::NONE || is_registered(id, epoch))
                };
                if let Some((member, _)) =
                    members.iter().find(|(id, epoch)| !is_eligible(*id, *epoch))
                {
                    return Err(Wrong::IneligibleMember(*member));
                }
            }
            Some(PartitionRequest::Reassign(target)) => {
                let (adding, removing) =
                    (without(target, &before.replicas), without(&before.replicas, target));
                next.replicas = [target.as_slice(), &removing].concat();
                // Kafka keeps a list of an earlier reassignment if the new one is empty.
                next.adding = if adding.is_empty() { next.adding } else { adding };
                next.removing = if removing.is_empty() { next.removing } else { removing };
            }
            Some(PartitionRequest::Cancel) => {
                next.replicas.retain(|replica| !before.adding.contains(replica));
                (next.isr, next.adding, next.removing) =
                    (without(&before.isr, &before.adding), Vec::new(), Vec::new());
                if next.isr.is_empty() {
                    next.isr.extend(next.replicas.first());
                    return if self.transition.allows_unclean {
                        Ok(next)
                    } else {
                        Err(Wrong::UnsafeCancellation)
                    };
                }
            }
            Some(PartitionRequest::PreferredElection | PartitionRequest::UncleanElection)
            | None => {
                next.isr.retain(|member| Some(*member) != self.leaving());
            }
        }
        Ok(next)
    }

    /// Nothing is committed while the ISR is too small, so a replica that leaves it then has every
    /// committed record.
    fn with_elr(&self, before: &Assignment, mut next: Assignment) -> Assignment {
        let Transition { min_isr, replication_factor, .. } = *self.transition;
        let excluded: Vec<BrokerId> = next.isr.iter().copied().chain(self.unclean()).collect();
        let is_small =
            min_isr.is_some_and(|min_isr| next.isr.len() < min_isr.min(replication_factor));
        next.elr = if is_small {
            without(&[before.elr.as_slice(), &before.isr].concat(), &excluded)
        } else {
            Vec::new()
        };
        next
    }

    /// The leader comes from the ISR, or else from the ELR. After them come the last leader and an
    /// unclean election.
    fn elect(&self, before: &Assignment, mut next: Assignment) -> Assignment {
        let Transition { request, min_isr, allows_unclean, after, .. } = self.transition;
        let preferred =
            next.replicas.first().filter(|_| *request == Some(PartitionRequest::PreferredElection));
        let complete = if next.isr.is_empty() { &next.elr } else { &next.isr };
        let mut order = preferred.into_iter().chain(&before.leader).chain(&next.replicas).copied();
        let clean = order.find(|replica| complete.contains(replica) && self.may_lead(*replica));
        if let Some(last) = before.last_known_leader
            && complete.is_empty()
        {
            Mark::LastLeaderWithoutReplica
                .hit_if(self.may_lead(last) && !next.replicas.contains(&last));
        }
        let last = before.last_known_leader.filter(|last| next.replicas.contains(last));
        let last =
            last.filter(|last| min_isr.is_some() && complete.is_empty() && self.may_lead(*last));
        // The setting obliges the controller only when a broker comes or goes. Otherwise a timer
        // elects later.
        let is_due = after.leader.is_some()
            || self.unfenced().is_some()
            || (before.leader.is_some() && request.is_none());
        let may_be_unclean =
            *request == Some(PartitionRequest::UncleanElection) || (*allows_unclean && is_due);
        let any =
            next.replicas.iter().copied().find(|replica| may_be_unclean && self.may_lead(*replica));
        next.leader = clean.or(last).or(any);
        match next.leader {
            Some(leader) if !next.isr.contains(&leader) => {
                next.elr.retain(|replica| clean.is_some() && *replica != leader);
                next.isr = vec![leader];
            }
            // Without an ELR, the last member stays in the ISR so that it can be elected again.
            None if min_isr.is_none() && next.isr.is_empty() => next.isr.clone_from(&before.isr),
            Some(_) | None => {}
        }
        if min_isr.is_some() && next.leader != before.leader {
            next.last_known_leader =
                before.last_known_leader.or(before.leader).filter(|_| next.leader.is_none());
        }
        next
    }
}
