//! The fates of the records of a run, with the judge's rulings on the missing ones.

use std::cell::LazyCell;

use faultline_judge::{Judge, Ruling, RunOutcome};
use faultline_protocol::Offset;
use faultline_timeline::End;
use faultline_timeline::records::{Fate, Outcome, Record};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

use crate::Counts;

/// An acknowledged record that is lost, deleted or unreadable.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LostRecord {
    pub key: Name,
    pub value: Option<u64>,
    pub offset: Option<i64>,
    pub acked_at: Time,
}

/// The outcome of all records of a run. See [`RunReport`](crate::RunReport) for the fields.
#[derive(Default)]
pub(crate) struct Fates {
    pub partitions: FxHashMap<Name, Counts>,
    pub lost: Vec<LostRecord>,
    pub loss: Option<Ruling>,
}

impl Fates {
    /// Counts the records of a simulated run. `judge` is called only if a record is missing.
    pub fn judged<'a>(outcome: &RunOutcome, judge: impl Fn() -> &'a Judge<'a>) -> Fates {
        Fates::of(outcome, |record| judge().missing(&outcome.timeline, record))
    }

    /// `rule_on` rules on a missing record that its application treats as written. A run that did
    /// not complete has none.
    pub fn of(outcome: &RunOutcome, rule_on: impl Fn(&Record) -> Option<Ruling>) -> Fates {
        let mut fates = Fates::default();
        for record in outcome.timeline.records() {
            let counts = fates.partitions.entry(record.partition).or_default();
            counts.read += u64::from(record.is_read_back);
            let Some(of_send) = record.outcome else { continue };
            counts.sent += 1;
            counts.written_unacknowledged += u64::from(
                record.is_read_back && matches!(of_send, Outcome::Open | Outcome::InDoubt),
            );
            match of_send {
                Outcome::Acked => counts.acked += 1,
                Outcome::Failed => counts.failed += 1,
                Outcome::Aborted => counts.aborted += 1,
                Outcome::Open | Outcome::InDoubt | Outcome::Assumed => counts.unknown += 1,
            }
            if !record.is_read_back && outcome.end == End::Complete {
                fates.add_missing(&record, || rule_on(&record));
            }
        }
        fates.lost.sort_by_key(|record| (record.acked_at, record.key.as_str(), record.offset));
        fates
    }

    fn add_missing(&mut self, record: &Record, rule: impl FnOnce() -> Option<Ruling>) {
        let ruling = LazyCell::new(rule);
        let fate = record.fate(|| ruling.as_ref()?.excuse());
        let counts = self.partitions.entry(record.partition).or_default();
        let is_gone = matches!(fate, Fate::Lost | Fate::Unreadable);
        counts.lost_or_unreadable += u64::from(is_gone);
        counts.lost += u64::from(fate == Fate::Lost);
        counts.unreadable += u64::from(fate == Fate::Unreadable);
        counts.deleted += u64::from(fate == Fate::Deleted);
        counts.deleted_unread += u64::from(fate == Fate::Deleted && !record.is_polled);
        counts.unconfirmed += u64::from(fate == Fate::Unconfirmed);
        match (fate, record.acked()) {
            (Fate::Kept | Fate::NotWritten, _) => {}
            (_, None) => counts.sent_and_missing += 1,
            (Fate::Compacted, Some(_)) => counts.compacted += 1,
            (_, Some(acked)) => {
                *(if is_gone {
                    &mut counts.acked_and_gone
                } else {
                    &mut counts.acked_and_deleted
                }) += 1;
                let Record { partition: key, value, offset, .. } = *record;
                self.lost.push(LostRecord { key, value, offset, acked_at: acked.at });
                if is_gone
                    && self.loss.as_ref().map(Ruling::class) < ruling.as_ref().map(Ruling::class)
                {
                    self.loss.clone_from(&ruling);
                }
            }
        }
    }

    pub fn counts(&self) -> Counts {
        let mut all = Counts::default();
        for counts in self.partitions.values() {
            all.add(counts);
        }
        all
    }
}

/// The times at which the last copies of lost records disappeared, in ascending order.
pub fn lost_times(outcome: &RunOutcome, lost: &[LostRecord]) -> Vec<Time> {
    let (mut partitions, mut times) = (FxHashMap::default(), Vec::new());
    for &LostRecord { key, offset, acked_at, .. } in lost {
        let holdings = partitions.entry(key).or_insert_with(|| outcome.timeline.holdings(key));
        let gone_at =
            offset.map_or(Some(acked_at), |offset| holdings.gone_at(Offset(offset), acked_at));
        times.push(gone_at.unwrap_or(outcome.ended_at));
    }
    times.sort_unstable();
    times
}
