//! Counts reads from followers (KIP-392).

use std::collections::BTreeSet;

use faultline_protocol::TopicPartition;
use faultline_protocol::observe::{Observation, ReplicaEvent, ResponseEvent};
use faultline_trace::{TraceEvent, TraceKind};

/// The number of offsets that followers served to consumers. An offset that was served twice counts twice.
pub fn read_from_followers(trace: &[TraceEvent]) -> u64 {
    let mut leaders: BTreeSet<(&TopicPartition, &str)> = BTreeSet::new();
    let mut read = 0;
    for event in trace {
        let TraceKind::Observed(observation) = &event.what else { continue };
        if let Observation::Replica(partition, ReplicaEvent::BecameLeader { .. }) = observation {
            leaders.insert((partition, &event.machine));
        } else if let Observation::Replica(partition, ReplicaEvent::BecameFollower { .. }) = observation {
            leaders.remove(&(partition, &event.machine));
        } else if let Observation::Response(partition, ResponseEvent::Served { from, to }) = observation
            && !leaders.contains(&(partition, &event.machine))
        {
            read += u64::try_from(to.0 - from.0).unwrap_or(0);
        }
    }
    read
}

#[cfg(test)]
mod tests {
    use faultline_protocol::{BrokerId, LeaderEpoch, Offset};
    use faultline_world::Time;

    use super::*;

    #[test]
    fn what_a_leader_serves_does_not_count_and_a_deposed_one_is_a_follower() {
        let partition = || TopicPartition::new("orders", 0);
        let served =
            |from, to| Observation::Response(partition(), ResponseEvent::Served { from: Offset(from), to: Offset(to) });
        let (leader_epoch, log_end) = (LeaderEpoch(1), Offset::ZERO);
        let leads =
            Observation::Replica(partition(), ReplicaEvent::BecameLeader { leader_epoch, log_end, isr: Vec::new() });
        let leader = BrokerId(2);
        let follows = Observation::Replica(partition(), ReplicaEvent::BecameFollower { leader_epoch, leader, log_end });
        let story = [("broker-1", leads), ("broker-1", served(0, 5)), ("broker-2", served(0, 3))];
        let then = [("broker-1", follows), ("broker-1", served(5, 7))];
        let trace: Vec<TraceEvent> = story
            .into_iter()
            .chain(then)
            .map(|(machine, what)| TraceEvent {
                at: Time::ZERO,
                machine: machine.into(),
                what: TraceKind::Observed(what),
            })
            .collect();
        assert_eq!(read_from_followers(&trace), 3 + 2);
    }
}
