//! Finds the time at which the last copy of each lost record disappeared.

use std::collections::BTreeMap;

use faultline_judge::RunOutcome;
use faultline_protocol::observe::{BatchInfo, ControllerEvent, LogEvent, Observation, ReplicaEvent};
use faultline_protocol::{BrokerId, Offset, TopicPartition};
use faultline_trace::{Replica, TraceKind, broker_of, covering};
use faultline_world::Time;
use rustc_hash::FxHashMap;

use super::run::LostRecord;

/// A lost record whose batch is known.
struct Lost {
    offset: Offset,
    batch: BatchInfo,
    gone_at: Option<Time>,
}

/// The replicas of one partition, and its records that will be lost.
#[derive(Default)]
struct Partition {
    replicas: BTreeMap<BrokerId, Replica>,
    lost: Vec<Lost>,
}

impl Partition {
    fn record_losses(&mut self, at: Time) {
        let Partition { replicas, lost } = self;
        for record in lost.iter_mut().filter(|record| record.gone_at.is_none()) {
            let holds = |replica: &Replica| replica.has(&record.batch) && record.offset < replica.sure_end();
            if !replicas.values().any(holds) {
                record.gone_at = Some(at);
            }
        }
    }
}

/// Returns the times of the losses in ascending order. A record that no log ever had is lost when it is acknowledged.
pub fn lost_times(outcome: &RunOutcome, lost: &[LostRecord]) -> Vec<Time> {
    let mut wanted: FxHashMap<(&str, i64), &LostRecord> = FxHashMap::default();
    let mut times = Vec::new();
    for record in lost {
        match record.offset {
            Some(offset) => drop(wanted.insert((record.key.as_str(), offset), record)),
            None => times.push(record.acked_at),
        }
    }
    let mut partitions: BTreeMap<TopicPartition, Partition> = BTreeMap::new();
    for event in &outcome.trace {
        let broker = broker_of(&event.machine);
        match (&event.what, broker) {
            (TraceKind::Acked { partition, value, offset: Some(offset) }, _) => {
                let is_lost = wanted
                    .get(&(&**partition, *offset))
                    .is_some_and(|record| record.acked_at == event.at && record.value == Some(*value));
                let Some(name) = is_lost.then(|| TopicPartition::parse(partition)).flatten() else { continue };
                let of = partitions.entry(name).or_default();
                let offset = Offset(*offset);
                match of.replicas.values().find_map(|replica| covering(&replica.batches, offset)) {
                    Some(batch) => of.lost.push(Lost { offset, batch, gone_at: None }),
                    None => times.push(event.at),
                }
                // An acknowledgement may arrive after its leader has lost power.
                if of.replicas.values().any(|replica| replica.power_lost) {
                    of.record_losses(event.at);
                }
            }
            (TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionDeleted { partition, .. })), _) => {
                let lost = partitions.entry(*partition).or_default().lost.iter_mut();
                for record in lost {
                    _ = record.gone_at.get_or_insert(event.at);
                }
            }
            (TraceKind::Stopped { power_lost: true }, Some(broker)) => {
                for of in partitions.values_mut() {
                    if let Some(replica) = of.replicas.get_mut(&broker) {
                        replica.power_lost = true;
                        of.record_losses(event.at);
                    }
                }
            }
            (TraceKind::Observed(Observation::Log(partition, what)), Some(broker)) => {
                let of = partitions.entry(*partition).or_default();
                of.replicas.entry(broker).or_default().apply(what, Offset::ZERO);
                if !matches!(what, LogEvent::Appended { .. } | LogEvent::Flushed { .. }) {
                    of.record_losses(event.at);
                }
            }
            (
                TraceKind::Observed(Observation::Replica(
                    partition,
                    what @ (ReplicaEvent::BecameLeader { leader_epoch, log_end, .. }
                    | ReplicaEvent::BecameFollower { leader_epoch, log_end, .. }),
                )),
                Some(broker),
            ) => {
                let of = partitions.entry(*partition).or_default();
                let leads = matches!(what, ReplicaEvent::BecameLeader { .. });
                of.replicas.entry(broker).or_default().begin(*leader_epoch, leads, *log_end);
                of.record_losses(event.at);
            }
            _ => {}
        }
    }
    let lost = partitions.values().flat_map(|partition| &partition.lost);
    times.extend(lost.map(|record| record.gone_at.unwrap_or(outcome.ended_at)));
    times.sort_unstable();
    times
}
