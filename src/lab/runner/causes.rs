//! Carries causes across the network without changing a byte on the wire. A decision and its
//! consequences name the same epoch, so the epoch is the key under which the cause waits for them.

use std::collections::BTreeMap;

use faultline_protocol::detail::{Decision, PartitionRequest, Registration, Trigger};
use faultline_protocol::observe::{
    BrokerEvent, ControllerEvent, LogEvent, Observation, ReplicaEvent,
};
use faultline_protocol::{LeaderEpoch, PartitionEpoch, TopicPartition};
use faultline_trace::{Because, DecisionReason, TraceKind};
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

#[derive(Default)]
pub(crate) struct Causes {
    /// The decisions whose records are not committed yet.
    decisions: FxHashMap<(TopicPartition, PartitionEpoch), Option<Because>>,
    /// The change that began each leader epoch.
    epochs: FxHashMap<(TopicPartition, LeaderEpoch), Because>,
    /// The epoch in which each broker follows.
    followed: FxHashMap<(TopicPartition, Name), LeaderEpoch>,
    /// The fault that has asked each machine to shut down.
    pub shutdowns: BTreeMap<Name, Because>,
}

impl Causes {
    /// Returns the event for a decision that changes partitions. The caller must record it as
    /// `this`.
    pub fn decide(&mut self, decision: &Decision, this: Because) -> Option<TraceKind> {
        let changes = decision
            .partitions
            .iter()
            .filter(|it| it.before.as_ref().is_some_and(|old| *old != it.after));
        let reason = reason_of(decision, changes.clone().next()?.request.as_ref());
        for change in changes {
            self.decisions.insert(
                (change.partition.plain(), change.after.partition_epoch),
                reason.and(Some(this)),
            );
        }
        Some(TraceKind::Decided { reason: reason?, broker: decision.broker })
    }

    /// Returns the cause of an observation that is recorded as `this`.
    pub fn observe(
        &mut self,
        machine: Name,
        observation: &Observation,
        this: Because,
    ) -> Option<Because> {
        match *observation {
            Observation::Controller(ControllerEvent::PartitionChanged {
                partition,
                leader_epoch,
                partition_epoch,
                ..
            }) => {
                self.epochs.entry((partition, leader_epoch)).or_insert(this);
                self.decisions.remove(&(partition.plain(), partition_epoch)).flatten()
            }
            Observation::Replica(partition, ReplicaEvent::BecameFollower { leader_epoch, .. }) => {
                self.followed.insert((partition, machine), leader_epoch);
                None
            }
            Observation::Log(partition, LogEvent::Truncated { .. }) => {
                self.epochs.get(&(partition, *self.followed.get(&(partition, machine))?)).copied()
            }
            Observation::Broker(BrokerEvent::CleanShutdown) => self.shutdowns.remove(&machine),
            _ => None,
        }
    }
}

fn reason_of(decision: &Decision, request: Option<&PartitionRequest>) -> Option<DecisionReason> {
    let own = |all: &[Registration]| all.iter().copied().find(|it| Some(it.id) == decision.broker);
    Some(match (decision.trigger, request) {
        (Trigger::SessionCheck, _) => DecisionReason::SessionExpired,
        (Trigger::Registration { .. }, _) => DecisionReason::Registered,
        (Trigger::Unregistration, _) => DecisionReason::Unregistered,
        (Trigger::Heartbeat { wants_shutdown: true, .. }, _) => DecisionReason::ShuttingDown,
        (Trigger::Heartbeat { .. }, _) => {
            match (own(&decision.brokers_before)?, own(&decision.brokers_after)?) {
                (before, after) if after.log_dirs < before.log_dirs => DecisionReason::LogDirFailed,
                (before, after) if before.is_fenced && !after.is_fenced => DecisionReason::Unfenced,
                _ => return None,
            }
        }
        (Trigger::Other, request) => match request? {
            PartitionRequest::Isr { .. } => DecisionReason::IsrRequest,
            PartitionRequest::Reassign(_) | PartitionRequest::Cancel => {
                DecisionReason::Reassignment
            }
            PartitionRequest::PreferredElection => DecisionReason::PreferredElection,
            PartitionRequest::UncleanElection => DecisionReason::UncleanElection,
        },
    })
}
