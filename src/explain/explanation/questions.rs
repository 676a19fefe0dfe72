//! Answers the questions of `faultline replay`: all explanations of a run, or those of one record
//! or transaction.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use faultline_account::{Account, Harmed, HarmedRecord, Servers, Symptom, View};
use faultline_checker::{Ruling, RunOutcome, Setting};
use faultline_scenario::{Side, Variant};
use faultline_statement::Mode;
use faultline_timeline::records::Fate;
use faultline_timeline::writes::OUTAGE_BEYOND;
use faultline_trace::TraceKind;
use faultline_world::name::Name;
use itertools::Itertools as _;

use crate::diagnose::diagnose_record;
use crate::explanation::ExplanationBuilder;
use crate::run::ALL;
use crate::{
    Diagnosis, Explanation, Harm, IndexedRun, SameFate, WaitShare, diagnose_all,
    events_of_explanations,
};

/// The most write outages of one partition that get their explanations.
const OUTAGES_MAX: usize = 5;

/// The explanations that are wanted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// The first of each kind in each partition.
    First,
    /// One of each fate.
    All,
    Record {
        partition: String,
        offset: i64,
    },
    /// One transaction of a transactional id, in this epoch of its producer or in any.
    Transaction {
        id: String,
        epoch: Option<i16>,
    },
}

/// There is no such record or transaction.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unknown(pub(super) String);

/// Tells the explanations of a simulated run of `variant`. Bugs come first, and otherwise losses.
///
/// # Errors
/// The run has no such record or transaction. The error names the nearest.
pub fn explain(
    variant: &Variant,
    outcome: &RunOutcome,
    wanted: &Wanted,
) -> Result<Vec<Explanation>, Unknown> {
    let asked_partition = match wanted {
        Wanted::Record { partition, .. } => Some(Name::of(partition)),
        Wanted::First | Wanted::All | Wanted::Transaction { .. } => None,
    };
    let account = Account::of(variant, outcome, Servers::Model);
    let trace = events_of_explanations(&account, |_| true, &[], asked_partition);
    let run = IndexedRun::of(&account, &trace);

    match wanted {
        Wanted::First => Ok(first_of_each(run.all_explanations())),
        Wanted::All => Ok(run.all_explanations()),
        Wanted::Transaction { id, epoch } => Ok(vec![run.tell_transaction(id, *epoch)?]),
        Wanted::Record { partition, offset } => run.at_offset(Name::of(partition), *offset),
    }
}

/// Keeps the first explanation of each kind and mode in each partition. It leaves out the small
/// rest of a wait that is otherwise explained.
pub fn first_of_each(explanations: Vec<Explanation>) -> Vec<Explanation> {
    let mut known = BTreeSet::new();
    let mut firsts = Vec::new();
    for explanation in explanations {
        let is_new = known.insert((
            explanation.kind,
            explanation.mode,
            explanation.cluster,
            explanation.partition.clone(),
        ));
        if is_new && !is_small_rest(&explanation) {
            firsts.push(explanation);
        }
    }
    firsts
}

/// Whether an explanation has no mode, and stands for less than a tenth of a wait. Many waits have
/// such a rest, because their first moments look like the routine of a cluster.
fn is_small_rest(explanation: &Explanation) -> bool {
    explanation.mode.is_none()
        && explanation.share.is_some_and(|share| share.part_ms * 10 < share.whole_ms)
}

/// The kinds of the records that the final read did not return, although they were written.
const MISSING: [Harm; 4] = [Harm::Lost, Harm::UnreadableRecords, Harm::Deleted, Harm::Compacted];

/// The order of the explanations that follow those of missing records and failed checks. It goes
/// from the send of a record to the commit of its offset. A kind that is not here comes last.
const EXPLANATION_ORDER: &[Harm] = {
    use Harm::*;
    &[
        Failed,
        WrittenUnacknowledged,
        Reordered,
        Skipped,
        Exhausted,
        DeadLettered,
        Reprocessed,
        Unprocessed,
        Stall,
        ProcessingDelay,
        WriteOutage,
        Overtaken,
        CommitOutage,
    ]
};

/// Orders explanations. Bugs come first, and records that were removed on purpose come last.
fn rank(explanation: &Explanation) -> impl Ord + use<> {
    let fate = explanation.ruling.as_ref().and_then(Ruling::exempt_fate);
    (Reverse(explanation.severity()), fate == Some(Fate::Compacted), fate == Some(Fate::Deleted))
}

/// Whether an anomaly is only a loss as another check sees it.
fn is_same_loss(loss: &Explanation, anomaly: &Explanation) -> bool {
    loss.is_loss()
        && loss.decisive.is_some()
        && loss.decisive == anomaly.decisive
        && loss.partition == anomaly.partition
        && loss.severity() == anomaly.severity()
}

fn amounts_by_mode(parts: &[Diagnosis<'_, '_>]) -> BTreeMap<Option<Mode>, u64> {
    let mut amounts = BTreeMap::new();
    for part in parts {
        *amounts.entry(part.mode).or_default() += part.amount;
    }
    amounts
}

impl IndexedRun<'_> {
    /// Tells the entries that are wanted. The explanation with most records comes first.
    pub fn tell_entries(&self, is_wanted: impl Fn(&Harmed) -> bool) -> Vec<Explanation> {
        let entries = self.account.entries.iter().filter(|entry| is_wanted(entry));
        self.tell_all(&entries.collect_vec())
    }

    fn tell_all(&self, entries: &[&Harmed]) -> Vec<Explanation> {
        diagnose_all(self, entries).into_iter().filter_map(Diagnosis::tell).collect()
    }

    /// Tells one wait. Each explanation names a whole period, so it also gets the share of its
    /// mode.
    fn tell_shares(&self, entries: &[&Harmed]) -> Vec<Explanation> {
        let parts = diagnose_all(self, entries);
        let by_mode = amounts_by_mode(&parts);
        let whole_ms: u64 = by_mode.values().sum();

        let mut explanations = Vec::new();
        for part in parts {
            let part_ms = by_mode[&part.mode];
            let Some(mut explanation) = part.tell() else { continue };
            if part_ms < whole_ms {
                explanation.share = Some(WaitShare { part_ms, whole_ms });
            }
            explanations.push(explanation);
        }
        explanations
    }

    /// Tells a wait that the account does not count, under the `name` of its metric. The
    /// explanation is that of its deciding step, or of the mode with most records.
    pub fn tell_witness(&self, wait: &Harmed, name: Harm) -> Option<Explanation> {
        let parts = diagnose_all(self, &[wait]);
        let by_mode = amounts_by_mode(&parts);
        let whole_ms = by_mode.values().sum();

        let largest =
            parts.into_iter().min_by_key(|part| Reverse((part.leads, by_mode[&part.mode])))?;
        let part_ms = by_mode[&largest.mode];
        let mut explanation = largest.tell()?;
        explanation.kind = name.name();
        explanation.harm = Some(name);
        if wait.kind.is_time() && part_ms < whole_ms {
            explanation.share = Some(WaitShare { part_ms, whole_ms });
        }
        Some(explanation)
    }

    fn all_explanations(&self) -> Vec<Explanation> {
        let mut all = self.explanations_of_target();
        all.extend(self.explanations_of_missing());

        for anomaly in self.anomalies(|_, _| true) {
            let loss = all.iter_mut().find(|loss| is_same_loss(loss, &anomaly));
            match loss.zip(anomaly.harm) {
                Some((loss, name)) => loss.add_name(name),
                None => all.push(anomaly),
            }
        }
        all.extend(self.violations(|_| true));

        let mut kinds = self.account.entries.iter().map(|entry| entry.kind).collect_vec();
        kinds.sort_by_key(|kind| {
            (EXPLANATION_ORDER.iter().take_while(|it| *it != kind).count(), *kind)
        });
        for kind in kinds.into_iter().dedup() {
            match kind {
                // These have their explanations above. A duplicate is one of the anomalies.
                Harm::Rule(..) | Harm::Duplicated => {}
                _ if MISSING.contains(&kind) => {}
                // Failed commits get an explanation even if they ended too soon to be harmful.
                Harm::CommitOutage => {
                    let entries = self.account.entries.iter().filter(|entry| entry.kind == kind);
                    all.extend(self.tell_shares(&entries.collect_vec()));
                }
                // The partition with the longest outage may have had others, with other causes.
                Harm::WriteOutage => {
                    let longest = self.account.counted_in(View::SOURCE, kind);
                    let entries = self.account.entries.iter().filter(|entry| {
                        entry.kind == kind && longest.iter().any(|it| it.scope == entry.scope)
                    });

                    // A shorter entry is only the rest of an outage that a longer one has covered.
                    let shortest_ms = OUTAGE_BEYOND.as_millis() as u64;
                    let entries = entries.filter(|entry| entry.amount() >= shortest_ms);
                    let entries = entries.sorted_by_key(|entry| Reverse(entry.amount()));
                    for entry in entries.take(OUTAGES_MAX) {
                        all.extend(self.tell_shares(&[entry]));
                    }
                }
                _ if kind.is_time() => {
                    all.extend(self.tell_shares(&self.account.counted_in(View::SOURCE, kind)));
                }
                _ => all.extend(self.tell_all(&self.account.counted_in(View::SOURCE, kind))),
            }
        }

        // An abort that the application wanted has no mode, and needs no explanation.
        all.retain(|explanation| !explanation.is(Harm::Aborted) || explanation.mode.is_some());
        // Every reader has a longest wait. Without a mode, its explanation has nothing to say.
        all.retain(|explanation| !explanation.is(Harm::ReadDelay) || explanation.mode.is_some());
        all.sort_by_key(rank);
        all
    }

    fn explanations_of_target(&self) -> Vec<Explanation> {
        let mut explanations = self.tell_entries(|entry| {
            entry.scope.cluster == Side::Target && entry.kind != Harm::Duplicated
        });
        explanations.sort_by_key(|explanation| explanation.harm);
        explanations
    }

    pub(crate) fn explanations_of_missing(&self) -> Vec<Explanation> {
        self.tell_entries(|entry| {
            entry.scope.cluster == Side::Source && entry.is_harmful && MISSING.contains(&entry.kind)
        })
    }

    /// Tells every record that was at one offset.
    fn at_offset(&self, partition: Name, offset: i64) -> Result<Vec<Explanation>, Unknown> {
        let appended = self.appended(partition);
        let mut told = Vec::new();
        for &(_, value) in appended.range((offset, 0)..=(offset, u64::MAX)) {
            told.extend(self.tell_record(partition, offset, value));
        }

        for (anomaly, cases) in self.account.anomalies.iter().filter(|(it, _)| !it.is_loss()) {
            for (case, evidence) in cases.iter().enumerate() {
                if evidence.key() == Some(&partition) && evidence.offset() == Some(offset) {
                    told.push(self.tell_anomaly(anomaly, case));
                }
            }
        }
        if told.len() > 1 {
            told.retain(|explanation| explanation.harm.is_some());
        }

        for (entry, record) in self.harmed_records(partition) {
            if entry.scope.group().is_some() && record.offset == Some(offset) {
                told.extend(self.tell_alone(entry, record));
            }
        }
        for explanation in self.explanations_of_target() {
            let mut ranges = explanation.same_fate.offsets.iter();
            if explanation.partition == *partition
                && ranges.any(|it| (it.0..=it.1).contains(&offset))
            {
                told.push(explanation);
            }
        }

        if told.is_empty() {
            let offsets = appended.iter().map(|(at, _)| *at);
            let nearest = offsets.min_by_key(|at| at.abs_diff(offset));
            return Err(self.no_record(partition, offset, nearest));
        }
        Ok(told)
    }

    /// The offset and the value of each record that a leader of a partition has appended.
    fn appended(&self, partition: Name) -> BTreeSet<(i64, u64)> {
        let mut appended = BTreeSet::new();
        for (_, what) in self.partition_events(partition, ALL) {
            if let TraceKind::Sent { value, .. } = *what {
                let copies = self.check().copies_of(&partition, value);
                appended.extend(copies.iter().map(|copy| (copy.offset.0, value)));
            }
        }
        appended
    }

    fn harmed_records(&self, partition: Name) -> impl Iterator<Item = (&Harmed, &HarmedRecord)> {
        let entries = self.account.entries.iter();
        let own = entries.filter(move |entry| entry.scope.partition() == Some(partition));
        own.flat_map(|entry| entry.records().iter().map(move |record| (entry, record)))
    }

    /// Tells the life of a record, and why it is missing if it is.
    fn tell_record(&self, partition: Name, offset: i64, value: u64) -> Option<Explanation> {
        let mut harm = None;
        let mut ruling = None;
        for (entry, record) in self.harmed_records(partition) {
            match (entry.kind, record.symptom) {
                _ if record.value != Some(value) => {}
                (_, Symptom::Missing(_)) => {
                    return self
                        .tell_alone(entry, &HarmedRecord { offset: Some(offset), ..*record });
                }
                // Its diagnosis is about the send, but this question is about the copy in the log.
                (Harm::Failed, Symptom::Unconfirmed) => {
                    harm = Some(Harm::SentAndMissing);
                    ruling = Some(Setting::NotAcknowledged.into());
                }
                _ => {}
            }
        }

        let mut explanation = ExplanationBuilder::new(self, harm, partition);
        let mode = explanation.decide_record(value, Some(offset), ruling);
        Some(explanation.end(mode))
    }

    /// Tells one record, without looking for others that share its fate.
    fn tell_alone(&self, entry: &Harmed, record: &HarmedRecord) -> Option<Explanation> {
        let explanation = diagnose_record(self, entry, record).tell()?;
        Some(Explanation { same_fate: SameFate::default(), ..explanation })
    }

    fn no_record(&self, partition: Name, offset: i64, nearest: Option<i64>) -> Unknown {
        if let Some(nearest) = nearest {
            return Unknown(format!(
                "no record is known at {partition}@{offset}; the nearest is {partition}@{nearest}"
            ));
        }

        let sent = self.outcome.timeline.records().filter(|record| record.sent.is_some());
        let written: BTreeSet<Name> = sent.map(|record| record.partition).collect();
        if written.contains(&partition) {
            return Unknown(format!("no leader appended a record to {partition}"));
        }
        let written = written.iter().join(", ");
        Unknown(format!("no partition with records is called {partition}; there are {written}"))
    }
}
