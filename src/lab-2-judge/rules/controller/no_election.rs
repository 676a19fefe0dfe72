//! A partition must not stay without a leader once a replica that may lead is unfenced.

use crate::rules::prelude::*;
use crate::rules::replication::liveness::why_not_led;

pub const RULE: Definition =
    Definition::new("no-election", "the controller elects a leader as soon as a member of the ISR is unfenced")
        .allowed_by(allowance);

pub fn check(state: &ClusterState, partition: &Partition) -> Option<Breach> {
    let Partition { isr, elr, last_known_leader, leaderless_since, .. } = partition;
    let since = (*leaderless_since)?;
    let is_back = |candidate: &&BrokerId| {
        let broker = state.brokers.get(**candidate);
        // The replica may be in a directory that has failed (KIP-858).
        broker.is_unfenced
            && Some(since) < broker.unfenced_at
            && !broker.has_failed_dir
            && broker.failed_dir_in != broker.epoch
            && partition.replicas.contains(candidate)
    };
    let mut candidates = isr.iter().chain(elr).chain(last_known_leader.iter().filter(|_| elr.is_empty()));
    candidates.find(is_back).map(|broker| Breach::NoElection { broker: *broker })
}

/// A broker cannot lead with a log directory that it has lost.
fn allowance(case: &Case) -> Option<Allowance> {
    let Breach::NoElection { broker } = *case.breach else { return None };
    let partition = case.partition()?;
    let power_loss =
        || case.state.precedent(Subject::Replica(partition.id, broker), &[Cause::InSyncReplicaLostPower]).find();
    let replaced = || partition.replica(broker).filter(|replica| replica.is_replaced).and_then(|_| power_loss());
    why_not_led(case, partition)
        .or_else(|| case.state.corruption(partition.id, broker, &[FileKind::Other], ALL_OFFSETS))
        .or_else(|| Some(replaced()?.causing(Cause::DiskReplaced)))
}
