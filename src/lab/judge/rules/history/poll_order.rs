//! A consumer must get each record once, in the order of the log (`poll-skip`, `nonmonotonic-poll`
//! and their `int-` forms). It must not miss a delete (`tombstone-missed`), nor commit beyond what
//! it got (`committed-too-far`).
//!
//! The damage is done by the poll or commit that shows it. Each skipped record needs an allowance
//! of its own.

use faultline_trace::history::{EventType, Operation};

use super::lost_write::invisible;
use crate::check::{CommittedTooFar, Jump, TombstoneMissed};
use crate::records::Log;
use crate::rules::prelude::*;

/// Some consumers have passed records between the events `since` and `date`.
pub struct Skip<'a> {
    pub log: &'a Log<'a>,
    pub consumers: &'a [Name],
    /// Their position comes from a log as it was at this event or later, so offsets reused before
    /// do not matter.
    pub positioned: EventId,
    pub since: EventId,
    pub date: EventId,
}

impl<'a> Skip<'a> {
    /// The consumers have passed records at some time between their start and `date`.
    pub fn by(judge: &Judge, log: &'a Log<'a>, consumers: &'a [Name], date: EventId) -> Skip<'a> {
        Skip {
            log,
            consumers,
            positioned: judge.state.groups.started(consumers),
            since: EventId::FIRST,
            date,
        }
    }

    /// Why the consumers may have passed one record.
    pub fn allowance(&self, judge: &Judge, value: u64, offset: Offset) -> Option<Allowance> {
        // They may have passed the offset while it held another record, and this one may have come
        // only later.
        let appended = self.log.copies(value, offset).first().map_or(self.date, |copy| copy.event);
        invisible(judge, self.log, value, offset, self.date)
            .or_else(|| self.moved(judge, offset))
            .or_else(|| {
                let loss = self.reused(judge, offset, self.date.max(appended))?;
                Mark::OffsetFilledAfterSkip.hit_if(loss.event() > Some(self.date));
                Some(loss)
            })
    }

    /// Why they may have passed all records that clients have seen in [from, to). An abort is the
    /// least notable reason.
    fn of_all(&self, judge: &Judge, from: Offset, to: Offset) -> Option<Allowance> {
        let each = self
            .log
            .seen_in(from, to)
            .iter()
            .map(|(offset, value)| self.allowance(judge, *value, *offset));
        let rank = |allowance: &Allowance| {
            (allowance.cause().class(), allowance.cause() != Cause::Aborted)
        };
        each.rev().collect::<Option<Vec<_>>>()?.into_iter().max_by_key(rank)
    }

    fn moved(&self, judge: &Judge, offset: Offset) -> Option<Allowance> {
        let search = |consumer| {
            judge.state.ledger.search(self.date, Order, Subject::Position(self.log.id, consumer))
        };
        self.consumers
            .iter()
            .find_map(|consumer| search(*consumer).since(self.since).covering(offset).find())
    }

    fn reused(&self, judge: &Judge, offset: Offset, date: EventId) -> Option<Allowance> {
        let search = judge.state.ledger.search(date, Order, Subject::Offsets(self.log.id));
        search.since(self.positioned).covering(offset).find()
    }

    /// A rebalance of the partition after the earlier poll. Another member may have read the
    /// records meanwhile.
    fn rebalance(&self, judge: &Judge, operations: Range<u64>, process: i64) -> Option<Allowance> {
        let is_rebalance = |operation: &Operation<'_>| {
            operation.process == process && !operation.rebalances().is_empty()
        };
        let later = judge
            .history
            .range(operations.start as usize + 1..operations.end as usize + 1)
            .find(is_rebalance)?;
        let position = Subject::Position(self.log.id.plain(), *self.consumers.first()?);
        judge.ledger.search(self.date, Order, position).since(EventId(later.after_event)).find()
    }
}

pub fn allowance(judge: &Judge, jump: &Jump) -> Option<Allowance> {
    let Jump { key, process, operations, values, offsets, distance, .. } = jump;
    let (first, last, before, after) =
        (*operations.first()?, *operations.last()?, Offset(offsets[0]?), Offset(offsets[1]?));
    // A transaction may poll several times, so a move within one operation follows its invocation.
    let is_invocation = |operation: &Operation<'_>| {
        operation.process == *process && operation.kind == EventType::Invoke
    };
    let invoked = || {
        judge.history.range(0..first as usize).rfind(is_invocation).map(|operation| operation.index)
    };
    let since = judge.date_of(if first == last { invoked()? } else { first });
    let (log, consumers) = (judge.log(key)?, &[*judge.clients.get(process)?]);
    let appended =
        values[0].as_u64().and_then(|value| Some(log.copies(value, before).last()?.event));
    let positioned = judge.state.groups.started(consumers).max(appended.unwrap_or_default());
    let skip = Skip { log, consumers, positioned, since, date: judge.date_of(last) };
    let rebalance = || skip.rebalance(judge, first..last, *process);
    if *distance > 1 && before < after {
        let of_records = skip.of_all(judge, before + 1, after);
        return of_records
            .filter(|why| why.cause() == Cause::Aborted)
            .or_else(rebalance)
            .or(of_records);
    }
    // A broker that has not heard of the deletion of a topic still serves it.
    let deletion = || judge.state.deletion(skip.log.id, skip.date);
    skip.moved(judge, after)
        .or_else(|| skip.reused(judge, before, skip.date))
        .or_else(rebalance)
        .or_else(deletion)
}

pub fn missed_tombstone(judge: &Judge, case: &TombstoneMissed) -> Option<Allowance> {
    let TombstoneMissed { key, process, operation, tombstone, tombstone_offset, .. } = case;
    let is_beyond =
        |(of, offset, _): (Name, Option<i64>, _)| *of == **key && offset > Some(*tombstone_offset);
    let mut later = judge
        .history
        .range(*operation as usize..usize::MAX)
        .filter(|later| later.process == *process);
    let passed = later.find(|later| later.polled().any(is_beyond))?.index;
    let ((log, value), consumers) = (judge.find(key, tombstone)?, &[*judge.clients.get(process)?]);
    let skip = Skip {
        since: judge.date_of(*operation),
        ..Skip::by(judge, log, consumers, judge.date_of(passed))
    };
    skip.allowance(judge, value, Offset(*tombstone_offset))
        .or_else(|| skip.rebalance(judge, *operation..passed, *process))
}

pub fn committed_too_far(judge: &Judge, case: &CommittedTooFar) -> Option<Allowance> {
    let CommittedTooFar { key, group, operation, committed, handed, .. } = case;
    let (settings, group) = (&judge.state.settings, Name::of(group.as_deref()?));
    let consumers: Vec<Name> = settings.members(group).map(|(name, _)| name).collect();
    let skip = Skip::by(judge, judge.log(key)?, &consumers, judge.date_of(*operation));
    let may_begin_at_end = settings.members(group).any(|(_, member)| member.may_begin_at_end);
    let at_end = may_begin_at_end.then(|| Setting::BeganAtEnd.into());
    let of_records =
        || skip.of_all(judge, Offset(handed.map_or(0, |handed| handed + 1)), Offset(*committed));
    at_end.filter(|_| handed.is_none()).or_else(of_records).or(at_end)
}
