//! A coordinator must wait until each partition has committed its marker.

use crate::rules::prelude::*;
use faultline_protocol::observe::TransactionEvent;

pub const RULE: Definition = Definition::new(
    "marker-not-awaited",
    "a transaction is completed only when its marker is committed in every partition (KIP-98)",
)
.allowed_by(allowance)
.rests_on_metadata();

pub fn check(
    state: &ClusterState,
    id: &str,
    event: &TransactionEvent,
) -> Option<(TopicPartition, Breach)> {
    let transaction = state.transactions.all.get(id)?;
    let is_uncommitted = |partition: &&TopicPartition| {
        let marker = transaction
            .producer_id
            .and_then(|producer| state.transactions.markers.get(&(**partition, producer)));
        marker
            .zip(state.partitions.get(*partition))
            .is_some_and(|(offset, known)| *offset >= known.high_watermark)
    };
    let partition = match event {
        TransactionEvent::Marked { partitions } => partitions.iter().find(is_uncommitted),
        TransactionEvent::Completed => transaction.decided.and(transaction.unmarked.first()),
        _ => None,
    }?;

    if transaction.is_uncertain {
        Mark::DeposedCoordinatorCompletes.hit();
        return None;
    }
    Some((*partition, Breach::MarkerNotAwaited { transactional_id: id.to_owned() }))
}

/// The partition may have lost a marker that it had committed, or the coordinator its record of the
/// partition.
fn allowance(case: &Case) -> Option<Allowance> {
    let Breach::MarkerNotAwaited { transactional_id: id } = case.breach else { return None };
    case.state.lost_transactions(id, case.partition())
}
