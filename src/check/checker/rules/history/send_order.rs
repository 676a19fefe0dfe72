//! The records of one producer must be in the order of their sends (`nonmonotonic-send`,
//! `int-nonmonotonic-send`). The harm is done when a leader appends the earlier record behind the
//! later one.

use super::lost_write::{in_different_logs, never_appended};
use crate::check::Jump;
use crate::records::{Append, Log};
use crate::rules::prelude::*;

/// Where one of the two sends stands in the log.
struct Placed<'a> {
    value: u64,
    offset: Offset,
    append: Option<&'a Append>,
}

impl<'a> Placed<'a> {
    /// `side` is 0 for the earlier send, and 1 for the later one.
    fn of(log: &'a Log, jump: &Jump, side: usize) -> Option<Placed<'a>> {
        let value = jump.values[side].as_u64()?;
        // A send without an offset stands where its value was seen last.
        let last_seen = log.records.get(&value)?.last_seen;
        let offset = jump.offsets[side].map(Offset).or(last_seen)?;
        Some(Placed { value, offset, append: log.copies(value, offset).first().copied() })
    }

    fn appended(&self) -> Option<EventId> {
        self.append.map(|append| append.event)
    }

    fn producer_and_epoch(&self) -> Option<(Option<i64>, Option<i16>)> {
        self.append.map(|append| (append.producer_id, append.producer_epoch))
    }
}

pub fn exemption(checker: &Checker, jump: &Jump) -> Option<Exemption> {
    let log = checker.log(&jump.key)?;
    let earlier = Placed::of(log, jump, 0)?;
    let later = Placed::of(log, jump, 1)?;

    // Nothing overtook a record that was appended first, so the loss of its log is the better
    // reason.
    let loss = in_different_logs(
        checker,
        log,
        (earlier.value, earlier.offset),
        (later.value, later.offset),
    );
    if loss.is_some() && earlier.appended() < later.appended() {
        return loss;
    }

    why_overtaken(checker, log, jump, &earlier, &later)
        .or(loss)
        .or_else(|| never_appended(checker, log, earlier.value, earlier.offset))
        .or_else(|| never_appended(checker, log, later.value, later.offset))
}

/// An exemption of the order of either record that can explain this pair.
fn why_overtaken(
    checker: &Checker,
    log: &Log,
    jump: &Jump,
    earlier: &Placed,
    later: &Placed,
) -> Option<Exemption> {
    let appended = earlier.appended().max(later.appended());
    let mut date = appended;
    // A send without an offset may stand at the copy that an earlier send of its record has
    // written. The harm then dates from the send.
    if jump.offsets[1].is_none() {
        date = date.max(jump.operations.last().map(|last| checker.date_of(*last)));
    }
    let date = date?;

    let in_flight = why_passed_in_flight(checker, log, earlier, later, date);
    for value in [earlier.value, later.value] {
        let span = checker.search_exemptions(Order, log, value, date);
        let Some(why) = span.or(in_flight) else { continue };
        let explains_pair = match why.cause() {
            // A new epoch repeats its batches in their order.
            Cause::NewProducerEpoch => earlier.producer_and_epoch() != later.producer_and_epoch(),
            // A delayed batch can be overtaken, but overtakes nothing.
            Cause::RetryOvertaken | Cause::SequenceReused => value == earlier.value,
            _ => true,
        };
        if explains_pair {
            Mark::SendStandsAtEarlierCopy.hit_if(why.event() > appended);
            return Some(why);
        }
    }
    None
}

/// One connection keeps the order of its requests. So without idempotence, a batch passes another
/// only if one of them is retried, or if they go to different brokers.
fn why_passed_in_flight(
    checker: &Checker,
    log: &Log,
    earlier: &Placed,
    later: &Placed,
    date: EventId,
) -> Option<Exemption> {
    let passed = log.records.get(&earlier.value)?;
    let producer = checker.state.settings.clients.get(&passed.sends.first()?.client)?;
    if !producer.may_overtake() {
        return None;
    }
    let cause = producer.cause_of_retry(Cause::RetryOvertaken);

    for value in [earlier.value, later.value] {
        if let Some(retry) = checker.named(NoDuplicates, log.id, value, date) {
            return Some(retry.causing(cause));
        }
    }

    let &Append { event, at, broker, .. } = later.append?;
    if passed.attempts.iter().any(|attempt| attempt.broker != broker) {
        return Some(Exemption::of_event(Moment { event, at }, cause));
    }
    None
}
