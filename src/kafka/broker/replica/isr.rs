//! The ISR as its leader sees it while changes are under way (KIP-497; Kafka's `PartitionState`
//! classes).

use faultline_protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch};

/// An ISR that the leader asks the controller for (AlterPartition).
#[derive(Clone, Debug, PartialEq)]
pub struct IsrProposal {
    /// A number that is unique among this partition's proposals on this broker.
    pub id: u64,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// The members, each with the broker epoch of its last fetch or [`BrokerEpoch::NONE`]
    /// (KIP-903).
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
}

/// The partition's state after a successful AlterPartition, as the controller reports it.
#[derive(Clone, Debug, PartialEq)]
pub struct CommittedIsr {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub isr: Vec<BrokerId>,
}

/// The controller's response to one proposal.
pub type AlterPartitionResult = Result<CommittedIsr, ErrorCode>;

/// The leader's view of the ISR.
#[derive(Clone, Debug, PartialEq)]
pub enum IsrState {
    /// The ISR matches the controller's (`CommittedPartitionState`).
    Committed(Vec<BrokerId>),
    /// The leader has proposed to add a replica, and does not know the result (`PendingExpandIsr`).
    PendingExpand { committed: Vec<BrokerId>, maximal: Vec<BrokerId>, proposal: u64 },
    /// The leader has proposed to remove replicas, and does not know the result
    /// (`PendingShrinkIsr`).
    PendingShrink { committed: Vec<BrokerId>, proposal: u64 },
}

impl IsrState {
    /// The last ISR known to be committed.
    pub fn isr(&self) -> &[BrokerId] {
        match self {
            IsrState::Committed(isr) => isr,
            IsrState::PendingExpand { committed, .. }
            | IsrState::PendingShrink { committed, .. } => committed,
        }
    }

    /// Every replica that may be in the ISR. That includes proposed additions and unconfirmed
    /// removals.
    pub fn maximal_isr(&self) -> &[BrokerId] {
        match self {
            IsrState::Committed(isr) => isr,
            IsrState::PendingExpand { maximal, .. } => maximal,
            IsrState::PendingShrink { committed, .. } => committed,
        }
    }

    /// The proposal that is on its way to the controller.
    pub fn in_flight(&self) -> Option<u64> {
        match self {
            IsrState::Committed(_) => None,
            IsrState::PendingExpand { proposal, .. } | IsrState::PendingShrink { proposal, .. } => {
                Some(*proposal)
            }
        }
    }
}
