//! A transaction begins after its predecessor was decided, so its timeout cannot end earlier than
//! that allows.

use crate::rules::prelude::*;
use faultline_protocol::observe::{EndedBy, TransactionEvent};

pub const RULE: Definition = Definition::new(
    "timed-out-early",
    "a coordinator lets a transaction stay open for transaction.timeout.ms (KIP-98)",
)
.allowed_by(allowance);

pub fn check(state: &ClusterState, id: &str, event: &TransactionEvent) -> Option<Breach> {
    let TransactionEvent::Decided { by: EndedBy::Timeout, .. } = event else { return None };
    let transaction =
        state.transactions.all.get(id).filter(|known| known.is_open && !known.is_uncertain)?;
    let timeout =
        state.settings.writers_with(id).filter_map(|writer| writer.transaction_timeout).min()?;
    // Timestamps are whole milliseconds.
    let age = state.now.at.since(transaction.not_before?)
        + state.clocks.spread(transaction.not_before?, state.now.at)
        + Duration::from_millis(1);
    (age < timeout).then(|| Breach::TimedOutEarly { transactional_id: id.to_owned() })
}

/// A coordinator that has lost records may know only an older transaction.
fn allowance(case: &Case) -> Option<Allowance> {
    let Breach::TimedOutEarly { transactional_id } = case.breach else { return None };
    case.state.lost_transactions(transactional_id, None)
}
