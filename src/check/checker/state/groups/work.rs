//! The records that each group has polled and processed. They show whether a group has reached the
//! end, and whether it has committed past a record that nobody processed.

use std::collections::{BTreeMap, BTreeSet};

use faultline_trace::Handling;
use faultline_trace::history::{EventType, History, Operation, SentRecord};
use rustc_hash::FxHashSet;

use super::{Batch, Group, Groups};
use crate::rules::prelude::*;

/// The acknowledged records below a group's commit that no member has processed.
pub(crate) struct Skipped {
    pub group: String,
    pub partition: TopicPartition,
    pub committed: i64,
    pub offsets: Vec<Offset>,
}

impl Groups {
    /// Notes that every record below `next` was polled or need not be. Returns whether the position
    /// has advanced.
    pub(crate) fn note_polled(
        &mut self,
        group: &str,
        partition: &TopicPartition,
        next: Offset,
    ) -> bool {
        let Some(group) = self.groups.get_mut(group) else { return false };
        let polled = group.polled.entry(*partition).or_default();
        let is_further = *polled < next.0;
        *polled = next.0.max(*polled);
        is_further
    }

    /// Notes that the records from this offset on are to be polled again, unless they were
    /// committed. A member has ended before it finished them, or its position was reset.
    pub(crate) fn rewind_polls(&mut self, group: &str, partition: &TopicPartition, from: Offset) {
        let polled = self.groups.get_mut(group).and_then(|group| group.polled.get_mut(partition));
        if let Some(polled) = polled {
            *polled = from.0.min(*polled);
        }
    }

    /// Notes that a member also works on these polled records.
    pub(crate) fn began_work(&mut self, (group, member): (&str, &str), batch: Batch) {
        if let Some(group) = self.groups.get_mut(group) {
            group.at_work.entry(member.to_owned()).or_default().push(batch);
        }
    }

    /// Notes that a member has dropped its polled records, and will restart.
    pub(crate) fn expect_restart(&mut self, (group, member): (&str, &str)) {
        if let Some(group) = self.groups.get_mut(group) {
            group.at_work.insert(member.to_owned(), Vec::new());
        }
    }

    /// Notes that a member has finished or dropped its polled records.
    pub(crate) fn finished_work(&mut self, (group, member): (&str, &str)) {
        if let Some(group) = self.groups.get_mut(group) {
            group.at_work.remove(member);
        }
    }

    pub(crate) fn note_processed(
        &mut self,
        group: &str,
        partition: &TopicPartition,
        offset: Offset,
        value: Option<u64>,
    ) {
        let Some(group) = self.groups.get_mut(group) else { return };
        group.retried.remove(&(*partition, offset.0));
        group.stalls.remove(&(*partition, offset.0));
        group.processed.entry(*partition).or_default().insert((offset.0, value));
    }

    /// Notes that a member could not process a record.
    pub(crate) fn note_failure(
        &mut self,
        (group, member): (&str, &str),
        partition: TopicPartition,
        offset: Offset,
        then: Handling,
    ) {
        let Some(group) = self.groups.get_mut(group) else { return };
        match then {
            Handling::RetryTopic => {
                group.retried.insert((partition, offset.0), member.to_owned());
            }
            Handling::Skip | Handling::DeadLetter => {
                group.retried.remove(&(partition, offset.0));
                group.given_up.insert((partition, offset.0), then);
            }
            Handling::Crash | Handling::Retry | Handling::Release | Handling::Reject => {}
        }
    }

    /// Whether no member is working, none is about to restart, and none has records to retry.
    pub fn are_idle(&self) -> bool {
        self.groups.values().all(|group| {
            group.at_work.is_empty() && (group.retried.is_empty() || group.present.is_empty())
        })
    }

    /// The records that members still work on, or that wait in a retry topic.
    pub fn unfinished(&self) -> Vec<(String, Batch)> {
        let mut unfinished = Vec::new();
        for (member, batches) in self.groups.values().flat_map(|group| &group.at_work) {
            unfinished.extend(batches.iter().map(|batch| (member.clone(), batch.clone())));
        }
        for (&(partition, offset), member) in self.groups.values().flat_map(|group| &group.retried)
        {
            unfinished.push((member.clone(), (partition, offset..=offset)));
        }
        unfinished
    }

    /// Finds the partitions that groups have not read to the end, each with the number of offsets
    /// that are left.
    pub fn behind(&self, state: &ClusterState) -> Vec<(TopicPartition, u64, ViolationKind)> {
        let mut behind = Vec::new();
        for (id, group) in self.stable_groups() {
            for partition in group.subscribed() {
                let Some(existing) = state.existing(partition).map(|existing| existing.id) else {
                    continue;
                };

                let polled = group.polled.get(&existing).copied().unwrap_or(0);
                let end = state.readable_end(&existing).0;
                let is_read = polled >= end || state.has_nothing_from(&existing, Offset(polled));
                if !is_read && !group.is_forgotten(partition) {
                    let violation = ViolationKind::GroupBehind {
                        group: id.clone(),
                        position: Offset(polled),
                        end: Offset(end),
                    };
                    behind.push((existing, polled.abs_diff(end), violation));
                }
            }
        }
        behind
    }

    /// The number of records that groups have processed, each counted once.
    pub fn processed_sum(&self) -> usize {
        self.groups.values().flat_map(|group| group.processed.values()).map(BTreeSet::len).sum()
    }

    /// Finds the acknowledged records that an at-least-once group has committed past without
    /// processing them. An application may skip a record on purpose.
    ///
    /// If the run `has_programs`, only offsets are compared. A member knows a record by its
    /// payload, and the history by another number.
    pub(crate) fn skipped(&self, history: &History, has_programs: bool) -> Vec<Skipped> {
        let acknowledged = std::cell::LazyCell::new(|| acknowledged(history, has_programs));
        let mut skipped = Vec::new();
        for (id, group) in &self.groups {
            if !group.guarantee.is_some_and(|guarantee| guarantee.is_at_least_once) {
                continue;
            }

            for (&partition, &committed) in &group.committed {
                let Some(records) = acknowledged.get(partition.to_string().as_str()) else {
                    continue;
                };
                let offsets = group.skipped_below(partition, committed, records);
                if !offsets.is_empty() {
                    skipped.push(Skipped { group: id.clone(), partition, committed, offsets });
                }
            }
        }
        skipped
    }
}

impl Group {
    /// The acknowledged records below `committed` that no member has processed or dealt with
    /// otherwise.
    fn skipped_below(
        &self,
        partition: TopicPartition,
        committed: i64,
        acknowledged: &BTreeMap<i64, Option<u64>>,
    ) -> Vec<Offset> {
        let processed = self.processed.get(&partition);
        let mut skipped = Vec::new();
        for (&offset, &value) in acknowledged.range(..committed) {
            // If the value is not known, any processed record at this offset counts.
            let values = (offset, value)..=(offset, value.or(Some(u64::MAX)));
            let is_processed = processed.is_some_and(|all| all.range(values).next().is_some());
            if !is_processed && !self.is_pending_or_given_up(partition, offset) {
                skipped.push(Offset(offset));
            }
        }
        skipped
    }

    fn is_pending_or_given_up(&self, partition: TopicPartition, offset: i64) -> bool {
        let mut at_work = self.at_work.values().flatten();
        self.retried.contains_key(&(partition, offset))
            || self.given_up.contains_key(&(partition, offset))
            || at_work.any(|(polled, offsets)| *polled == partition && offsets.contains(&offset))
    }
}

/// The offsets of acknowledged records, by partition. An offset has the value of its record if that
/// is the one which was read there last. An unclean election can give an offset to a second record.
type Acknowledged<'a> = BTreeMap<&'a str, BTreeMap<i64, Option<u64>>>;

fn acknowledged(history: &History, has_programs: bool) -> Acknowledged<'_> {
    let mut acknowledged = Acknowledged::new();
    let mut sent = FxHashSet::default();
    let succeeded = || history.iter().filter(|event| event.kind == EventType::Ok);
    for SentRecord { key, offset, value, .. } in succeeded().flat_map(Operation::sends) {
        if let Some(offset) = offset {
            acknowledged.entry(key.as_str()).or_default().insert(offset, None);
            sent.insert((key, offset, value.as_u64()));
        }
    }
    if has_programs {
        return acknowledged;
    }

    for (key, offset, value) in succeeded().flat_map(Operation::polled) {
        let Some(offset) = offset else { continue };
        let Some(offsets) = acknowledged.get_mut(key.as_str()) else { continue };
        let value = value.as_u64();
        if let Some(last) = offsets.get_mut(&offset) {
            *last = if sent.contains(&(key, offset, value)) { value } else { None };
        }
    }
    acknowledged
}
