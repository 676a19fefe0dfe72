//! Harm to records in the log: they are missing, are there twice, or are out of order.

use faultline_checker::check::{Anomalies, Anomaly, Evidence};
use faultline_checker::{Cause, Ruling, Setting};
use faultline_timeline::End;
use faultline_timeline::order::{Overtaken, Reordered};
use faultline_timeline::records::{Fate, Outcome, Record};
use faultline_trace::history::RecordMap;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

use super::List;
use crate::{Absence, Harm, Harmed, Rulings, Scope, Symptom, View};

impl List<'_> {
    /// Lists the missing, duplicated and reordered records. Returns the records that only those of
    /// other keys have overtaken.
    pub fn add_records(&mut self, anomalies: &Anomalies, rulings: &Rulings<'_>) -> Vec<Overtaken> {
        self.add_missing(anomalies, rulings);
        self.add_duplicates(anomalies, rulings);
        self.add_reorderings(anomalies, rulings)
    }

    /// Lists the records that their applications treat as written, and that the final read did not
    /// return. The acknowledged ones come first, in the order of their acknowledgements.
    pub fn add_missing(&mut self, anomalies: &Anomalies, rulings: &Rulings<'_>) {
        self.measure_everywhere(&[Harm::UnreadableRecords, Harm::Deleted]);
        if self.outcome.end != End::Complete {
            return;
        }

        let is_believed_written =
            |record: &Record| matches!(record.outcome, Some(Outcome::Assumed | Outcome::Acked));
        let records = self.outcome.timeline.records();
        let mut missing: Vec<Record> =
            records.filter(|record| !record.is_read_back && is_believed_written(record)).collect();
        missing.sort_by_key(|record| {
            (record.acked().is_none(), record.written.is_none(), record.written)
        });

        let checks = losses_in_history(anomalies);
        for record in missing {
            let ruling = ruling_on(&record, rulings);
            let kind = match record.fate(|| ruling.exempt_fate()) {
                Fate::Lost => Harm::Lost,
                Fate::Unreadable => Harm::UnreadableRecords,
                Fate::Deleted => Harm::Deleted,
                Fate::Compacted => Harm::Compacted,
                Fate::Kept | Fate::NotWritten | Fate::Unconfirmed => {
                    unreachable!("the record was written, and is missing")
                }
            };

            let acked = record.acked();
            let absence = Absence {
                acked_at: acked.map(|acked| acked.at),
                is_polled: record.is_polled,
                found_by: record
                    .value
                    .and_then(|value| checks.find(record.partition, value).copied()),
            };
            let entry = Harmed {
                ruling: Some(rulings.as_far_as_seen(ruling)),
                is_harmful: kind != Harm::Compacted || acked.is_some(),
                ..Harmed::new(kind, Scope::of_partition(record.partition))
            };
            let offset = acked.and(record.offset);
            self.add_record(entry, record.value, offset, Symptom::Missing(absence));
        }
    }

    /// Lists the records that are at more than one offset.
    fn add_duplicates(&mut self, anomalies: &Anomalies, rulings: &Rulings<'_>) {
        self.measure_everywhere(&[Harm::Duplicated]);

        let anomaly = Anomaly::Duplicate;
        for (case, evidence) in anomalies.evidence(anomaly).iter().enumerate() {
            let Evidence::Duplicate(duplicate) = evidence else { continue };
            let entry = Harmed {
                ruling: Some(rulings.on_anomaly(anomaly, evidence)),
                ..Harmed::new(Harm::Duplicated, Scope::of_partition(Name::of(&duplicate.key)))
            };
            let symptom = Symptom::Anomaly { anomaly, case };
            self.add_record(entry, duplicate.value.as_u64(), evidence.offset(), symptom);
        }
    }

    /// Lists the records that were written or processed after a newer one. Returns those that only
    /// records of other keys have overtaken.
    ///
    /// A group usually processes out of order what a retry has written out of order. So the two
    /// lists are not added up, and only the longer one of each partition is harmful.
    fn add_reorderings(&mut self, anomalies: &Anomalies, rulings: &Rulings<'_>) -> Vec<Overtaken> {
        let mut processed = Reordered::default();
        if !self.outcome.groups.is_empty() {
            processed = Reordered::of(&self.outcome.timeline, &self.outcome.history);
            self.measure(View::SOURCE, &[Harm::Reordered]);
        }

        // A leader that loses records gives their offsets to later ones. That is no reordering.
        let anomaly = Anomaly::NonmonotonicSend;
        let mut retried = Vec::new();
        for (case, evidence) in anomalies.evidence(anomaly).iter().enumerate() {
            let ruling = rulings.on_anomaly(anomaly, evidence);
            if matches!(
                ruling.cause(),
                Some(Cause::RetryOvertaken | Cause::SequenceReused | Cause::NewProducerEpoch)
            ) {
                retried.push((case, evidence, ruling));
            }
        }

        let partition_of = |it: &Evidence| Name::of(it.key().expect("a send has a partition"));
        let mut excess: FxHashMap<Name, i64> = FxHashMap::default();
        for (_, evidence, _) in &retried {
            *excess.entry(partition_of(evidence)).or_default() += 1;
        }
        for record in &processed.out_of_order {
            *excess.entry(record.partition).or_default() -= 1;
        }

        for (case, evidence, ruling) in retried {
            let partition = partition_of(evidence);
            let entry = Harmed {
                ruling: Some(ruling),
                is_harmful: excess[&partition] > 0,
                ..Harmed::new(Harm::Reordered, Scope::of_partition(partition))
            };
            self.add_record(entry, None, evidence.offset(), Symptom::Anomaly { anomaly, case });
        }
        for record in &processed.out_of_order {
            self.add_overtaken(Harm::Reordered, record, excess[&record.partition] <= 0);
        }
        for record in &processed.overtaken {
            self.add_overtaken(Harm::Overtaken, record, true);
        }

        processed.overtaken
    }

    fn add_overtaken(&mut self, kind: Harm, record: &Overtaken, is_harmful: bool) {
        let scope = Scope::of_group_in(record.group, record.partition);
        let symptom = Symptom::Overtaken { at: record.at, newer_at: record.newer_at };
        self.add_record(Harmed { is_harmful, ..Harmed::new(kind, scope) }, None, None, symptom);
    }
}

/// Rules on a missing record.
///
/// Kafka promises nothing for a record without an acknowledgement. The checker's ruling on one
/// matters only if the record was deleted, or may still exist.
fn ruling_on(record: &Record, rulings: &Rulings<'_>) -> Ruling {
    match rulings.on_missing(record) {
        Some(ruling) if record.acked().is_some() || ruling.exempt_fate().is_some() => ruling,
        _ if record.written.is_some() => Setting::NothingPromised.into(),
        _ => Setting::NotAcknowledged.into(),
    }
}

/// The check of the history that misses each record. `lost-write` says more than `unseen`.
fn losses_in_history(anomalies: &Anomalies) -> RecordMap<Anomaly> {
    let mut checks = RecordMap::default();
    for anomaly in [Anomaly::LostWrite, Anomaly::Unseen] {
        for evidence in anomalies.evidence(anomaly) {
            let (partition, value) = match evidence {
                Evidence::LostWrite(lost) => (&lost.key, &lost.value),
                Evidence::Unseen(unseen) => (&unseen.key, &unseen.value),
                _ => continue,
            };
            checks.entry(Name::of(partition), value, || anomaly);
        }
    }
    checks
}
