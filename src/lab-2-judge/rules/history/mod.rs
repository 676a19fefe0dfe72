//! The rules on the anomalies of a history. Each file dates one kind of damage, and says what may allow it.

mod aborted_read;
mod duplicate;
pub(crate) mod lost_write;
pub(crate) mod poll_order;
mod send_order;

use serde_json::Value as Json;

use crate::check::{Anomaly, Evidence, InconsistentOffsets, LostLatest, LostWrite, Unseen};
use crate::records::Log;
use crate::rules::prelude::*;

impl Judge<'_> {
    /// Rules on one case of an anomaly.
    pub fn anomaly(&self, anomaly: Anomaly, case: &Evidence) -> Ruling {
        let allowance = match case {
            Evidence::LostWrite(LostWrite { key, offset, value, .. })
            | Evidence::Unseen(Unseen { key, offset, value, .. }) => return self.lost(key, *offset, value),
            Evidence::LostLatest(LostLatest { key, offset, value, .. }) => return self.lost(key, Some(*offset), value),
            Evidence::InconsistentOffsets(case) => return self.overwritten(case),
            Evidence::Duplicate(case) => duplicate::allowance(self, case),
            Evidence::Jump(jump) => match anomaly {
                Anomaly::IntSendSkip => Some(Setting::NotIsolated.into()),
                Anomaly::NonmonotonicSend | Anomaly::IntNonmonotonicSend => send_order::allowance(self, jump),
                _ => poll_order::allowance(self, jump),
            },
            Evidence::TombstoneMissed(case) => poll_order::missed_tombstone(self, case),
            Evidence::CommittedTooFar(case) => poll_order::committed_too_far(self, case),
            // Sends alone are never isolated. A cycle that needs a read shows a record that was read too early.
            Evidence::Cycle(_) if anomaly.is_interleaving() => Some(Setting::NotIsolated.into()),
            Evidence::Cycle(cycle) => aborted_read::in_cycle(self, cycle),
            Evidence::AbortedRead(read) => aborted_read::allowance(self, read),
            Evidence::PrecommittedRead(read) => {
                aborted_read::before_commit(self, &read.key, &read.value, read.operation)
            }
            Evidence::Phantom(_) => None,
        };
        Ruling::of(allowance, String::new)
    }

    /// Rules on several values at one offset. Kafka must have been allowed to leave all of them behind but one.
    fn overwritten(&self, InconsistentOffsets { key, offset, values, .. }: &InconsistentOffsets) -> Ruling {
        let rule_on = |(one, other): (&Json, &Json)| {
            let (log, place) = (self.log(key), |value: &Json| Some((value.as_u64()?, Offset(*offset))));
            let allowance = log.zip(place(one).zip(place(other))).and_then(|(log, (one, other))| {
                let was_never_there = |(value, offset)| lost_write::never_appended(self, log, value, offset);
                lost_write::in_different_logs(self, log, one, other)
                    .or_else(|| was_never_there(one).or(was_never_there(other)))
            });
            Ruling::of(allowance, String::new)
        };
        let pairs =
            values.iter().enumerate().flat_map(|(at, one)| values[at + 1..].iter().map(move |other| (one, other)));
        pairs.map(rule_on).max_by_key(Ruling::class).unwrap_or(Ruling::Unknown)
    }

    /// The partition of a key of the history, and the number of a value.
    fn find(&self, key: &str, value: &Json) -> Option<(&Log<'_>, u64)> {
        self.log(key).zip(value.as_u64())
    }
}
