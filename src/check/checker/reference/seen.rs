//! What the callers of a cluster see. The reference model gets nothing else, except for
//! [`Sight::StoppedByDeposedCoordinator`] and [`Sight::CoordinatorElected`].

use std::collections::BTreeMap;

use faultline_protocol::TopicPartition;
use faultline_protocol::coordinators::OFFSETS_TOPIC;
use faultline_protocol::observe::{Observation, ReplicaEvent};
use faultline_trace::{SendEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;

use crate::cause::Cause;
use crate::outcome::Violation;
use crate::violation::ViolationKind;

/// One result that a client or an administrator has got.
#[derive(Clone, Debug)]
pub struct Seen {
    pub at: Time,
    pub client: Name,
    pub sight: Sight,
}

impl Seen {
    /// Returns `None` unless the violation is the one defect of Kafka that the model permits.
    pub fn of_violation(violation: &Violation) -> Option<Seen> {
        let ViolationKind::FatalError { client, .. } = violation.kind else { return None };
        if violation.ruling.cause() != Some(Cause::DeposedTransactionCoordinator) {
            return None;
        }
        Some(Seen { at: violation.at, client, sight: Sight::StoppedByDeposedCoordinator })
    }
}

#[derive(Clone, Debug)]
pub enum Sight {
    /// An event of an application, or the start of a phase.
    Event(TraceKind),
    /// A poll has returned a record.
    Polled {
        partition: Name,
        offset: i64,
        value: Option<u64>,
    },
    /// A member's position is valid again after a change of its leader, so `position` no longer
    /// blocks (KIP-320).
    Validated {
        partition: Name,
    },
    /// A send of the open transaction was acknowledged.
    Written,
    /// A producer has got a fatal error from a deposed coordinator, which is a defect of Kafka.
    /// Only the checker knows the origin of that error.
    StoppedByDeposedCoordinator,
    /// A broker has begun to lead this partition of `__consumer_offsets`. Its groups may have no
    /// running member that could see this.
    CoordinatorElected {
        index: i32,
    },
    /// A share consumer has got the result of an acknowledgement.
    Acknowledged {
        partition: Name,
        offset: i64,
        is_confirmed: bool,
    },
    /// The request of the current step has ended.
    Responded(Result<(), String>),
    /// That request has moved the start of a log.
    RecordsDeleted {
        partition: Name,
        start: i64,
    },
    /// The current step has had its time. An administrator now asks for the following three.
    Settled,
    Partitions(Vec<PartitionView>),
    Config {
        topic: String,
        values: BTreeMap<String, String>,
    },
    /// The committed offsets of a consumer group, or the start offsets of a share group.
    Offsets {
        group: Name,
        offsets: BTreeMap<Name, i64>,
    },
}

/// A partition in the response to Metadata.
#[derive(Clone, Debug)]
pub struct PartitionView {
    pub id: TopicPartition,
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

impl Sight {
    /// Returns `None` for an event that no caller sees, or that the model does not need.
    pub fn of(event: &TraceKind) -> Option<Sight> {
        match event {
            TraceKind::Member(_)
            | TraceKind::Send(SendEvent::AwaitsPartition { .. })
            | TraceKind::Process { .. }
            | TraceKind::Transaction { .. }
            | TraceKind::Failed { .. }
            | TraceKind::Processed { .. }
            | TraceKind::Committed { .. }
            | TraceKind::PositionReset { .. }
            | TraceKind::ReadFailed { .. }
            | TraceKind::OffsetReset { .. }
            | TraceKind::Phase(_) => Some(Sight::Event(event.clone())),
            TraceKind::Observed(Observation::Replica(log, ReplicaEvent::BecameLeader { .. }))
                if log.topic.as_str() == OFFSETS_TOPIC =>
            {
                Some(Sight::CoordinatorElected { index: log.partition })
            }
            _ => None,
        }
    }
}
