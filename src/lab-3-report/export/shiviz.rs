//! A run as a log for ShiViz (<https://bestchai.bitbucket.io/shiviz/>), which draws who told whom: each event with a vector
//! clock. The messages are those that records need: to the leader, to the followers, and back.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;

use faultline_protocol::observe::{ControllerEvent, LogEvent, Observation, ReplicaEvent, ResponseEvent};
use faultline_protocol::{LeaderEpoch, TopicPartition};
use faultline_trace::outcome::RunOutcome;
use faultline_trace::{TraceEvent, TraceKind, machine_of};
use faultline_world::Time;
use rustc_hash::FxHashMap;

use super::what;

/// Machine -> how many of its events are known.
type Clock = BTreeMap<String, u64>;

/// The log of the events within `times`, for ShiViz's default format: a line for the event, and one for host and clock.
pub fn shiviz(outcome: &RunOutcome, times: &Range<Time>) -> String {
    let mut clocks = Clocks::default();
    let mut text = String::new();
    for event in outcome.trace.iter().filter(|event| times.contains(&event.at)) {
        let Some(clock) = clocks.note(event) else { continue };
        let host = host(&event.machine);
        let clock: BTreeMap<String, u64> = clock.iter().map(|(machine, count)| (self::host(machine), *count)).collect();
        let clock = serde_json::to_string(&clock).expect("names and numbers");
        let _ =
            writeln!(text, "{:.6} {}\n{host} {clock}", event.at.since(outcome.started_at).as_secs_f64(), what(event));
    }
    text
}

/// ShiViz expects hosts to be words.
fn host(machine: &str) -> String {
    machine.replace('-', "_")
}

/// The clock of each machine, and that of each message when it was sent.
#[derive(Default)]
struct Clocks {
    machines: BTreeMap<String, Clock>,
    /// Of a producer's batch, by partition and CRC.
    sent: FxHashMap<(String, u32), Clock>,
    /// Of a leader's append, by offset and epoch: what followers fetch.
    appended: FxHashMap<(TopicPartition, i64, LeaderEpoch), Clock>,
    /// Of a response to the producer, by the offset that it names.
    acknowledged: FxHashMap<(String, i64), Clock>,
    elected: FxHashMap<(TopicPartition, LeaderEpoch), Clock>,
}

impl Clocks {
    /// Counts the event if it belongs into the picture, after everything that it follows from.
    fn note(&mut self, event: &TraceEvent) -> Option<Clock> {
        let causes: Vec<Clock> = match &event.what {
            TraceKind::Observed(Observation::Log(partition, LogEvent::Appended { as_leader, batches, .. })) => {
                let cause = |batch: &faultline_protocol::observe::BatchInfo| match *as_leader {
                    true => self.sent.get(&(partition.to_string(), batch.crc)),
                    false => self.appended.get(&(*partition, batch.base_offset.0, batch.leader_epoch)),
                };
                batches.iter().filter_map(cause).cloned().collect()
            }
            TraceKind::Observed(Observation::Replica(
                _,
                ReplicaEvent::HighWatermark { as_leader: true, follower, .. },
            )) => {
                let fetcher = follower.map(machine_of);
                fetcher.and_then(|machine| self.machines.get(&machine)).cloned().into_iter().collect()
            }
            TraceKind::Observed(Observation::Replica(
                partition,
                ReplicaEvent::BecameLeader { leader_epoch, .. } | ReplicaEvent::BecameFollower { leader_epoch, .. },
            )) => self.elected.get(&(*partition, *leader_epoch)).cloned().into_iter().collect(),
            TraceKind::Acked { partition, offset: Some(offset), .. } => {
                self.acknowledged.get(&(partition.to_string(), *offset)).cloned().into_iter().collect()
            }
            TraceKind::Observed(
                Observation::Response(_, ResponseEvent::Acknowledged { .. })
                | Observation::Log(_, LogEvent::Truncated { .. } | LogEvent::Loaded { .. })
                | Observation::Controller(_),
            )
            | TraceKind::BatchSent { .. }
            | TraceKind::Started
            | TraceKind::Stopped { .. }
            | TraceKind::Failed { .. }
            | TraceKind::Unknown { .. } => Vec::new(),
            _ => return None,
        };
        let machine = event.machine.to_string();
        let clock = self.machines.entry(machine.clone()).or_default();
        for (other, count) in causes.iter().flatten() {
            let known = clock.entry(other.clone()).or_default();
            *known = (*known).max(*count);
        }
        *clock.entry(machine).or_default() += 1;
        let clock = clock.clone();
        self.remember(event, &clock);
        Some(clock)
    }

    /// What later events can follow from.
    fn remember(&mut self, event: &TraceEvent, clock: &Clock) {
        match &event.what {
            TraceKind::BatchSent { partition, crc, .. } => {
                self.sent.insert((partition.to_string(), *crc), clock.clone());
            }
            TraceKind::Observed(Observation::Log(partition, LogEvent::Appended { as_leader: true, batches, .. })) => {
                for batch in batches {
                    self.appended.insert((*partition, batch.base_offset.0, batch.leader_epoch), clock.clone());
                }
            }
            TraceKind::Observed(Observation::Response(
                partition,
                ResponseEvent::Acknowledged { base_offset, last_offset, .. },
            )) => {
                for offset in base_offset.0..=last_offset.0 {
                    self.acknowledged.insert((partition.to_string(), offset), clock.clone());
                }
            }
            TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged {
                partition,
                leader_epoch,
                ..
            })) => {
                self.elected.insert((*partition, *leader_epoch), clock.clone());
            }
            _ => {}
        }
    }
}
