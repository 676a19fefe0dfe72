//! The records of one producer must be in the order of their sends (`nonmonotonic-send`,
//! `int-nonmonotonic-send`). The damage is done when a leader appends the earlier record behind the
//! later one.

use super::lost_write::{in_different_logs, never_appended};
use crate::check::Jump;
use crate::rules::prelude::*;

pub fn allowance(
    judge: &Judge,
    Jump { key, values, offsets, operations, .. }: &Jump,
) -> Option<Allowance> {
    let log = judge.log(key)?;
    // A send without an offset stands where its value was seen last.
    let place = |at: usize| {
        let value = values[at].as_u64()?;
        Some((value, offsets[at].map(Offset).or(log.records.get(&value)?.last_seen)?))
    };
    let (earlier, later) = (place(0)?, place(1)?);
    let appended = |(value, offset)| log.copies(value, offset).first().map(|append| append.event);
    // A send without an offset may stand at the copy that an earlier send of its record has
    // written.
    let sent = operations.last().filter(|_| offsets[1].is_none()).map(|last| judge.date_of(*last));
    let date = appended(earlier).max(appended(later)).max(sent);
    // A new epoch repeats batches in their order, and a delayed batch overtakes nothing.
    let epoch = |(value, offset)| {
        log.copies(value, offset).first().map(|of| (of.producer_id, of.producer_epoch))
    };
    let is_one_epoch = epoch(earlier) == epoch(later);
    let suspension = |(value, _)| {
        let why = judge.suspension(Order, log, value, date?).filter(|why| match why.cause() {
            Cause::NewProducerEpoch => !is_one_epoch,
            Cause::RetryOvertaken => value == earlier.0,
            _ => true,
        })?;
        Mark::SendStandsAtEarlierCopy.hit_if(why.event() > appended(earlier).max(appended(later)));
        Some(why)
    };
    // Nothing overtook a record that was appended first, so the loss of its log is the better
    // reason.
    let cut = in_different_logs(judge, log, earlier, later);
    cut.filter(|_| appended(earlier) < appended(later))
        .or_else(|| [earlier, later].into_iter().find_map(suspension))
        .or(cut)
        .or_else(|| {
            [earlier, later]
                .into_iter()
                .find_map(|(value, offset)| never_appended(judge, log, value, offset))
        })
}
