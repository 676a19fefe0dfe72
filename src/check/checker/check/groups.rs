//! Counts the records that each consumer group processed, processed again, and skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use faultline_protocol::topic_of;
use faultline_trace::history::{EventType, HistoryEvent, MicroOp};
use faultline_world::name::Name;
use itertools::Itertools as _;
use serde::Serialize;
use serde_json::Value;

use super::facts::{Facts, KeyId, ValueFacts, ValueId};
use super::order::VersionOrders;
use super::{Anomalies, Anomaly, Evidence};

/// The number of skipped records that are listed.
const FIRST_SKIPPED_MAX: usize = 8;

/// One group that the history names. A record counts as processed when a successful poll returned
/// it.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct GroupMetrics {
    pub group: String,
    /// The number of distinct records processed, however many offsets each has.
    pub processed: u64,
    /// Those that were processed more than once.
    pub reprocessed: u64,
    /// Of these, those that the group found at several offsets, because a producer had sent them
    /// again.
    pub written_twice: u64,
    /// Those that the group processed more than once at the same offset.
    #[serde(skip)]
    pub read_again: u64,
    /// Acknowledged records between the group's first record and its position that no member
    /// processed. A record that other consumers also missed is lost, and does not count here. Nor
    /// does one at whose offset the group found another record.
    pub skipped: u64,
    /// Of these, those that another consumer read, so Kafka has them.
    pub read_by_others: u64,
    /// The acknowledged records of its topics that another consumer read and the group did not,
    /// whether it has passed them or not.
    #[serde(skip)]
    pub missed: u64,
    pub first_skipped: Vec<SkippedRecord>,
    /// Partition and offset of every skipped record.
    #[serde(skip)]
    pub all_skipped: BTreeSet<(Name, i64)>,
}

impl GroupMetrics {
    /// The anomaly whose rules decide about its skipped records. Records that no client read are
    /// treated as lost.
    pub fn skip_anomaly(&self) -> Anomaly {
        if self.read_by_others > 0 { Anomaly::CommittedTooFar } else { Anomaly::LostWrite }
    }
}

/// An acknowledged record that a group skipped.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct SkippedRecord {
    pub key: String,
    pub offset: i64,
    pub value: Value,
}

/// A unit of consumption: a whole group, or a process without a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Consumer<'a> {
    Group(&'a str),
    Process(i64),
}

/// The acknowledged records whose offsets Kafka later gave to other records, each by its partition
/// and its value as JSON. A record with a second copy may survive there.
pub fn overwritten(events: &[HistoryEvent], anomalies: &Anomalies) -> BTreeSet<(String, String)> {
    let mut all = BTreeSet::new();
    for case in anomalies.evidence(Anomaly::InconsistentOffsets) {
        let Evidence::InconsistentOffsets(case) = case else { continue };
        // The value that was seen last has the offset now.
        let last = (0..case.values.len())
            .max_by_key(|&index| case.writers[index].max(case.readers[index]));
        let earlier = case.values.iter().enumerate().filter(|(index, _)| Some(*index) != last);
        all.extend(earlier.map(|(_, value)| (case.key.clone(), value.to_string())));
    }

    for case in anomalies.evidence(Anomaly::Duplicate) {
        let Evidence::Duplicate(case) = case else { continue };
        all.remove(&(case.key.clone(), case.value.to_string()));
    }

    let acknowledged =
        events.iter().filter(|event| event.kind == EventType::Ok).flat_map(HistoryEvent::ops);
    let record = |op: &MicroOp| match op {
        MicroOp::Send { key, value, .. } => Some((key.to_string(), value.to_string())),
        MicroOp::Poll { .. } => None,
    };
    acknowledged.filter_map(record).filter(|record| all.contains(record)).collect()
}

/// The groups in the order of their names.
pub fn metrics(facts: &Facts<'_>) -> Vec<GroupMetrics> {
    let groups = facts.groups();
    if groups.is_empty() {
        return Vec::new();
    }

    let orders = VersionOrders::of(facts);
    let reads = Reads::of(facts, &orders, &groups);
    let empty = |group: &str| GroupMetrics { group: group.to_owned(), ..GroupMetrics::default() };
    let mut all: BTreeMap<&str, GroupMetrics> =
        groups.values().map(|group| (*group, empty(group))).collect();

    for (&key, spans) in &reads.spans {
        for (consumer, span) in spans {
            let Consumer::Group(group) = *consumer else { continue };
            let metrics = all.get_mut(group).expect("every group has metrics");
            metrics.add_processed(&reads.records[&(key, *consumer)]);
            reads.add_skipped(facts, &orders, key, group, span, metrics);
        }
    }
    for (group, metrics) in &mut all {
        metrics.missed = reads.missed_by(facts, group);
    }
    all.into_values().collect()
}

/// What successful operations have read and committed, by key.
struct Reads<'a> {
    /// The values and offsets that each consumer has read, sorted.
    records: BTreeMap<(KeyId, Consumer<'a>), Vec<(ValueId, i64)>>,
    /// The lowest and the highest offset that each consumer has read.
    spans: BTreeMap<KeyId, Vec<(Consumer<'a>, RangeInclusive<i64>)>>,
    /// The highest commit of each group.
    committed: BTreeMap<(KeyId, &'a str), i64>,
}

impl<'a> Reads<'a> {
    fn of(facts: &Facts<'_>, orders: &VersionOrders, groups: &BTreeMap<i64, &'a str>) -> Reads<'a> {
        let mut read: BTreeMap<(KeyId, Consumer<'_>), Vec<(ValueId, i64)>> = BTreeMap::new();
        let mut committed: BTreeMap<(KeyId, &str), i64> = BTreeMap::new();
        for op in facts.ops.iter().filter(|op| op.event.kind == EventType::Ok) {
            let group = groups.get(&op.event.process).copied();
            let consumer = group.map_or(Consumer::Process(op.event.process), Consumer::Group);
            for record in facts.polls(op) {
                if let Some(offset) = record.offset.or_else(|| orders.last_offset(record)) {
                    read.entry((record.key, consumer)).or_default().push((record.value, offset));
                }
            }
            for (key, offset) in op.event.committed().into_iter().flatten() {
                if let (Some(group), Some(key)) = (group, facts.key_id(key)) {
                    let highest = committed.entry((key, group)).or_insert(*offset);
                    *highest = (*highest).max(*offset);
                }
            }
        }

        let mut spans: BTreeMap<KeyId, Vec<(Consumer<'_>, RangeInclusive<i64>)>> = BTreeMap::new();
        for ((key, consumer), records) in &mut read {
            records.sort_unstable();
            let offsets = records.iter().map(|(_, offset)| *offset);
            let (first, last) = offsets.minmax().into_option().expect("each entry has a record");
            spans.entry(*key).or_default().push((*consumer, first..=last));
        }
        Reads { records: read, spans, committed }
    }

    /// Adds the records of one key that a group has skipped. It has read the offsets in `span`.
    fn add_skipped(
        &self,
        facts: &Facts<'_>,
        orders: &VersionOrders,
        key: KeyId,
        group: &'a str,
        span: &RangeInclusive<i64>,
        metrics: &mut GroupMetrics,
    ) {
        let consumer = Consumer::Group(group);
        let records = &self.records[&(key, consumer)];
        let visited: BTreeSet<i64> = records.iter().map(|(_, offset)| *offset).collect();
        let read_to = span.end() + 1;
        let position =
            self.committed.get(&(key, group)).map_or(read_to, |committed| read_to.max(*committed));

        let mut skipped: BTreeSet<ValueId> = BTreeSet::new();
        for &(offset, id) in orders.key(key).between(*span.start(), position) {
            let value = facts.value(id);
            let is_processed = records.binary_search_by_key(&id, |(value, _)| *value).is_ok();
            if is_processed || !is_acknowledged(facts, value) {
                continue;
            }

            let is_read = value.reader.is_some();
            let mut others = self.spans[&key].iter().filter(|(other, _)| *other != consumer);
            let is_missed_by_others = !is_read && others.any(|(_, span)| span.contains(&offset));
            let is_lost = visited.contains(&offset) || is_missed_by_others;
            if is_lost || skipped.contains(&id) {
                continue;
            }

            skipped.insert(id);
            let record = SkippedRecord {
                key: facts.key(key).to_owned(),
                offset,
                value: value.value.to_json(),
            };
            metrics.add_skipped(record, is_read);
        }
    }

    /// Counts [`GroupMetrics::missed`].
    fn missed_by(&self, facts: &Facts<'_>, group: &str) -> u64 {
        let mut topics = BTreeSet::new();
        let mut processed = BTreeSet::new();
        for (&(key, consumer), records) in &self.records {
            if consumer == Consumer::Group(group) {
                topics.insert(topic_of(facts.key(key)));
                processed.extend(records.iter().map(|(value, _)| *value));
            }
        }

        let missed = (0..).zip(facts.values.iter()).filter(|(id, value)| {
            value.reader.is_some()
                && is_acknowledged(facts, value)
                && topics.contains(topic_of(facts.key(value.key)))
                && !processed.contains(&ValueId(*id))
        });
        missed.count() as u64
    }
}

fn is_acknowledged(facts: &Facts<'_>, value: &ValueFacts<'_>) -> bool {
    value.writer.is_some_and(|writer| facts.op(writer).event.kind == EventType::Ok)
}

impl GroupMetrics {
    /// Records of one partition with their offsets, sorted.
    fn add_processed(&mut self, records: &[(ValueId, i64)]) {
        for times in records.chunk_by(|a, b| a.0 == b.0) {
            self.processed += 1;
            self.reprocessed += u64::from(times.len() > 1);
            self.read_again += u64::from(times.windows(2).any(|pair| pair[0] == pair[1]));
            self.written_twice += u64::from(times[0] != times[times.len() - 1]);
        }
    }

    fn add_skipped(&mut self, record: SkippedRecord, is_read: bool) {
        self.skipped += 1;
        self.read_by_others += u64::from(is_read);
        self.all_skipped.insert((Name::of(&record.key), record.offset));
        if self.first_skipped.len() < FIRST_SKIPPED_MAX {
            self.first_skipped.push(record);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::facts::Facts;
    use super::super::testing::history;
    use super::*;

    fn of(text: &str) -> Vec<(String, [u64; 3])> {
        let history = history(&format!("0 ok send x:a@0 x:b@1 x:c@2 x:d@5\n{text}"));
        let metrics = metrics(&Facts::of(&history));
        metrics.into_iter().map(|g| (g.group, [g.processed, g.reprocessed, g.skipped])).collect()
    }

    #[test]
    fn members_process_reprocess_and_skip_together() {
        let metrics = of("1 ok poll group=g x:a@0 x:b@1\n2 ok poll group=g x:b@1 x:d@5\n\
             3 ok poll group=h x:a@0 x:b@1 x:c@2");
        assert_eq!(metrics, [("g".to_owned(), [3, 1, 1]), ("h".to_owned(), [3, 0, 0])]);
        assert!(of("1 ok poll x:a@0").is_empty(), "no group is named");
    }

    #[test]
    fn the_group_is_where_it_has_committed() {
        assert_eq!(of("1 ok poll group=g x:b@1 committed=x:6"), [("g".to_owned(), [1, 0, 2])]);
    }

    /// A producer without idempotence sent `b` again.
    #[test]
    fn a_record_at_two_offsets_is_one_that_is_processed_twice() {
        let history =
            history("0 ok send x:a@0 x:b@1 x:c@2\n1 ok poll group=g x:a@0 x:b@1 x:c@2 x:b@3");
        let metrics = &metrics(&Facts::of(&history))[0];
        assert_eq!((metrics.processed, metrics.reprocessed, metrics.written_twice), (3, 1, 1));
    }

    #[test]
    fn what_other_consumers_pass_over_too_is_lost_and_not_skipped() {
        let skips = "1 ok poll group=g x:a@0 x:d@5";
        let skipped = |others: &str| of(&format!("{skips}\n{others}"))[0].1[2];
        assert_eq!(skipped("2 ok poll x:a@0"), 2, "it has not come so far");
        assert_eq!(skipped("2 ok poll x:a@0 x:b@1 x:d@5"), 1);
        assert_eq!(skipped("2 ok poll x:a@0 x:b@1 x:c@2 x:d@5"), 2);
    }

    /// Kafka lost `b`, and gave its offset to `e`.
    #[test]
    fn a_record_whose_offset_was_used_again_is_not_skipped() {
        let skipped = |read: &str| {
            of(&format!("0 ok send x:e@1\n1 ok poll group=g x:a@0 {read} x:c@2"))[0].1[2]
        };
        assert_eq!((skipped("x:e@1"), skipped("")), (0, 2));
    }

    /// The outcome of the send is unknown.
    #[test]
    fn only_acknowledged_records_are_skipped() {
        assert_eq!(
            of("0 info send x:e@3\n1 ok poll group=g x:a@0 x:b@1 x:c@2 x:d@5"),
            [("g".to_owned(), [4, 0, 0])]
        );
    }
}
