//! Counts what a developer asks of a history: were records lost or repeated? Whether Kafka allows
//! that plays no part.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use faultline_judge::check::{Anomalies, Anomaly, Evidence, records};
use faultline_protocol::topic_of;
use faultline_trace::history::{EventType, HistoryEvent, MicroOp};
use serde_json::Value;

/// A record, by its partition and its value as JSON.
pub type Record = (String, String);

pub fn record(key: &str, value: &Value) -> Record {
    (key.to_owned(), value.to_string())
}

/// One item of `--expect`.
#[derive(Clone, Debug)]
pub struct Expectation {
    text: String,
    figure: Figure,
    allowed: std::ops::RangeInclusive<usize>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Figure {
    Lost,
    Duplicate,
    Processed,
}

impl FromStr for Expectation {
    type Err = String;

    fn from_str(text: &str) -> Result<Expectation, String> {
        let mistake = || {
            format!(
                "expected lost, duplicate or processed, then =, <= or >= and a number, not `{text}`"
            )
        };
        let (name, number) = text.split_once('=').ok_or_else(mistake)?;
        let number = number.trim().parse().map_err(|_| mistake())?;
        let (name, allowed) = match (name.strip_suffix('<'), name.strip_suffix('>')) {
            (Some(name), _) => (name, 0..=number),
            (_, Some(name)) => (name, number..=usize::MAX),
            _ => (name, number..=number),
        };
        let figure = match name.trim() {
            "lost" => Figure::Lost,
            "duplicate" => Figure::Duplicate,
            "processed" => Figure::Processed,
            _ => return Err(mistake()),
        };
        Ok(Expectation { text: text.trim().to_owned(), figure, allowed })
    }
}

#[derive(Default)]
pub struct Tally {
    acknowledged: BTreeSet<Record>,
    processed: BTreeSet<Record>,
    /// Acknowledged records whose offsets Kafka later gave to other records.
    pub overwritten: BTreeSet<Record>,
    /// These, and the acknowledged records that nobody processed, or that a group which reads their
    /// topic did not.
    lost: BTreeSet<Record>,
    duplicate: BTreeSet<Record>,
    /// The groups that processed nothing.
    idle: Vec<String>,
}

impl Tally {
    pub fn of(events: &[HistoryEvent], anomalies: &Anomalies) -> Tally {
        let mut tally = Tally::default();
        let group_of: BTreeMap<i64, &str> = events
            .iter()
            .filter_map(|event| Some((event.process, event.group.as_deref()?)))
            .collect();
        let mut groups: BTreeMap<&str, BTreeSet<Record>> =
            group_of.values().map(|it| (*it, BTreeSet::new())).collect();
        for event in events.iter().filter(|event| event.kind == EventType::Ok) {
            for op in event.ops() {
                match op {
                    MicroOp::Send { key, value, .. } => {
                        tally.acknowledged.extend([record(key, value)])
                    }
                    MicroOp::Poll { records } => {
                        let all = records
                            .iter()
                            .flat_map(|(key, all)| all.iter().map(|(_, value)| record(key, value)));
                        tally.add_processed(
                            all,
                            group_of.get(&event.process).and_then(|name| groups.get_mut(name)),
                        );
                    }
                }
            }
        }
        tally.add_anomalies(anomalies);
        tally.lost = &(&tally.acknowledged - &tally.processed) | &tally.overwritten;
        for (group, processed) in groups {
            let topics: BTreeSet<&str> = processed.iter().map(|(key, _)| topic_of(key)).collect();
            let missed = tally
                .acknowledged
                .difference(&processed)
                .filter(|(key, _)| topics.contains(topic_of(key)));
            tally.lost.extend(missed.cloned());
            tally.idle.extend(processed.is_empty().then(|| group.to_owned()));
        }
        tally
    }

    /// A consumer without a group may read a record again on purpose, so that is no duplicate.
    fn add_processed(
        &mut self,
        records: impl Iterator<Item = Record>,
        mut of_group: Option<&mut BTreeSet<Record>>,
    ) {
        for record in records {
            if of_group.as_mut().is_some_and(|processed| !processed.insert(record.clone())) {
                self.duplicate.insert(record.clone());
            }
            self.processed.insert(record);
        }
    }

    fn add_anomalies(&mut self, anomalies: &Anomalies) {
        let mut copied = BTreeSet::new();
        for case in anomalies.evidence(Anomaly::Duplicate) {
            let Evidence::Duplicate(case) = case else { continue };
            copied.insert(record(&case.key, &case.value));
        }
        for case in anomalies.evidence(Anomaly::InconsistentOffsets) {
            let Evidence::InconsistentOffsets(case) = case else { continue };
            // The value that was seen last has the offset now. A record with a second copy may
            // survive there.
            let last =
                (0..case.values.len()).max_by_key(|&at| case.writers[at].max(case.readers[at]));
            let earlier = case.values.iter().enumerate().filter(|(at, _)| Some(*at) != last);
            let earlier = earlier.map(|(_, value)| record(&case.key, value));
            self.overwritten.extend(
                earlier.filter(|it| self.acknowledged.contains(it) && !copied.contains(it)),
            );
        }
        self.duplicate.append(&mut copied);
    }

    /// Says who processed nothing. Such a history cannot show that no record was lost.
    pub fn idleness(&self) -> Vec<String> {
        if self.idle.is_empty() && self.processed.is_empty() {
            return vec!["no consumer processed anything".to_owned()];
        }
        self.idle.iter().map(|group| format!("group {group} processed nothing")).collect()
    }

    /// Describes each expectation that does not hold, and each reason why the history cannot show
    /// that they do.
    pub fn unmet(&self, expectations: &[Expectation]) -> Vec<String> {
        let mut unmet = self.idleness();
        for Expectation { text, figure, allowed } in expectations {
            let (found, verb) = match figure {
                Figure::Lost => (&self.lost, "lost"),
                Figure::Duplicate => (&self.duplicate, "duplicated"),
                Figure::Processed => (&self.processed, "processed"),
            };
            if !allowed.contains(&found.len()) {
                unmet.push(format!("{} {verb} (expected {text})", records(found.len() as u64)));
            } else if *figure == Figure::Lost && self.acknowledged.is_empty() {
                unmet.push("no send was acknowledged, so losses cannot be counted".to_owned());
            }
        }
        unmet
    }
}
