//! One partition replayed from the trace, event by event: the controller's view, and what every
//! replica's log holds.
//!
//! With foresight: a replica that loses power holds from that moment what it will come back with.

use std::collections::BTreeMap;

use faultline_protocol::observe::{
    ControllerEvent, LogEvent, LogStartReason, Observation, ReplicaEvent,
};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use faultline_trace::{Gone, Replica, TraceEvent, TraceKind, broker_of};

/// What the controller committed last, and every replica.
pub struct Replay<'a> {
    trace: &'a [TraceEvent],
    pub partition: &'a TopicPartition,
    pub replicas: BTreeMap<BrokerId, Replica>,
    /// The controller's view.
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    /// The last that a leader stated.
    pub high_watermark: Offset,
    /// Its topic was deleted, and the rest is as it was then: brokers that do not know it yet mean
    /// nothing any more.
    pub is_deleted: bool,
    deleted_to: Offset,
}

impl<'a> Replay<'a> {
    pub fn new(trace: &'a [TraceEvent], partition: &'a TopicPartition) -> Replay<'a> {
        Replay {
            trace,
            partition,
            replicas: BTreeMap::new(),
            leader: BrokerId::NONE,
            leader_epoch: LeaderEpoch::NONE,
            high_watermark: Offset::ZERO,
            is_deleted: false,
            deleted_to: Offset::ZERO,
        }
    }

    /// Applies event number `at` of the trace.
    pub fn step(&mut self, at: usize) {
        if self.is_deleted {
            return;
        }
        let trace = self.trace;
        let broker = broker_of(&trace[at].machine);
        match &trace[at].what {
            TraceKind::Observed(Observation::Log(partition, event))
                if partition == self.partition =>
            {
                if let LogEvent::StartMoved { to, reason, .. } = event
                    && *reason != LogStartReason::Leader
                {
                    self.deleted_to = self.deleted_to.max(*to);
                }
                if let Some(broker) = broker {
                    self.replicas.entry(broker).or_default().apply(event, self.deleted_to);
                }
            }
            TraceKind::Observed(Observation::Replica(partition, event))
                if partition == self.partition =>
            {
                let replica = broker.map(|broker| self.replicas.entry(broker).or_default());
                match (event, replica) {
                    (ReplicaEvent::HighWatermark { offset, as_leader: true, .. }, _) => {
                        self.high_watermark = *offset
                    }
                    (ReplicaEvent::BecameLeader { leader_epoch, log_end, .. }, Some(replica)) => {
                        replica.begin(*leader_epoch, true, *log_end);
                    }
                    (ReplicaEvent::BecameFollower { leader_epoch, log_end, .. }, Some(replica)) => {
                        replica.begin(*leader_epoch, false, *log_end);
                    }
                    _ => {}
                }
            }
            TraceKind::Observed(of @ Observation::Controller(event))
                if of.partition() == Some(*self.partition) =>
            {
                if let ControllerEvent::PartitionChanged { leader, leader_epoch, .. } = *event {
                    (self.leader, self.leader_epoch) = (leader, leader_epoch);
                }
                self.is_deleted = matches!(event, ControllerEvent::PartitionDeleted { .. });
            }
            TraceKind::Stopped { power_lost: true } => self.lost_power(at, broker),
            _ => {}
        }
    }

    fn lost_power(&mut self, at: usize, broker: Option<BrokerId>) {
        let comes_back_with = self.comes_back_with(at);
        let deleted_to = self.deleted_to;
        let Some(replica) = broker.and_then(|id| self.replicas.get_mut(&id)) else { return };
        replica.power_lost = true;
        match comes_back_with {
            Some(loaded @ LogEvent::Loaded { log_end, .. }) => {
                replica.apply(loaded, deleted_to);
                // What comes back was on the disk.
                replica.apply(&LogEvent::Flushed { offset: *log_end }, deleted_to);
            }
            Some(_) => replica.remove_from(Offset::ZERO, Gone::PowerLoss),
            None => replica.remove_from(replica.flushed(), Gone::PowerLoss),
        }
    }

    /// The first that the machine of event `at` says of its log after it: that it loaded it, or
    /// that it begins another one.
    fn comes_back_with(&self, at: usize) -> Option<&'a LogEvent> {
        const ANOTHER_LOG: &LogEvent = &LogEvent::Flushed { offset: Offset::ZERO };
        let machine = &self.trace[at].machine;
        let later = self.trace[at + 1..].iter().filter(|event| event.machine == *machine);
        later.into_iter().find_map(|event| match &event.what {
            TraceKind::Observed(Observation::Log(partition, loaded @ LogEvent::Loaded { .. }))
                if partition == self.partition =>
            {
                Some(loaded)
            }
            TraceKind::Observed(Observation::Replica(
                partition,
                ReplicaEvent::BecameLeader { .. } | ReplicaEvent::BecameFollower { .. },
            )) if partition == self.partition => Some(ANOTHER_LOG),
            _ => None,
        })
    }
}
