//! Rulings on what the checks of a history found, case by case.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::Offset;
use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp};
use faultline_world::Time;
use serde_json::Value as Json;

use super::{Acknowledged, Cause, END, Judge, Ruling};
use crate::check::{
    AbortedRead, Because, CommittedTooFar, Duplicate, Evidence, InconsistentOffsets, Jump, LostLatest, LostWrite,
    TombstoneMissed, Unseen,
};

/// Where and when each value was acknowledged, by key and value as text.
#[derive(Default)]
pub(super) struct Acks {
    acked: BTreeMap<(String, String), Acknowledged>,
    /// Sent in transactions that were not committed, and never in another one.
    aborted: BTreeSet<(String, String)>,
    /// Where partitions took what was sent in transactions of unknown outcome.
    in_doubt: BTreeMap<(String, String), Offset>,
}

impl Acks {
    pub fn of(history: &[HistoryEvent]) -> Acks {
        let mut sent = BTreeMap::new();
        let mut acked = BTreeMap::new();
        let mut aborted = BTreeSet::new();
        let mut in_doubt = BTreeMap::new();
        for event in history {
            let at = Time::from_nanos(event.time);
            for op in event.ops() {
                let MicroOp::Send { key, value, offset, .. } = op else { continue };
                let name = (key.to_string(), value.to_string());
                match event.kind {
                    EventType::Invoke => drop(sent.insert(name, at)),
                    EventType::Ok | EventType::Info => {
                        let sent_at = sent.get(&name).copied().unwrap_or(at);
                        let Some(offset) = offset.map(Offset) else { continue };
                        if event.kind == EventType::Info {
                            in_doubt.insert(name.clone(), offset);
                        }
                        acked.insert(name, Acknowledged { value: value.as_u64(), offset, sent_at, acked_at: at });
                    }
                    EventType::Fail if event.f == Function::Txn => drop(aborted.insert(name)),
                    EventType::Fail => {}
                }
            }
        }
        aborted.retain(|name| !acked.contains_key(name));
        Acks { acked, aborted, in_doubt }
    }

    pub fn at(&self, key: &str, offset: Offset) -> Option<&Acknowledged> {
        self.acked
            .iter()
            .find(|((of, _), acknowledged)| of == key && acknowledged.offset == offset)
            .map(|(_, found)| found)
    }

    /// The last acknowledgement of a value.
    fn of_value(&self, key: &str, value: &Json) -> Option<&Acknowledged> {
        self.acked.get(&(key.to_owned(), value.to_string()))
    }
}

impl Judge<'_> {
    /// Rules on one case of the anomaly `name`.
    pub fn anomaly(&self, name: &str, case: &Evidence) -> Ruling {
        match case {
            Evidence::LostWrite(LostWrite { key, offset, value, .. })
            | Evidence::Unseen(Unseen { key, offset, value, .. }) => self.lost(key, *offset, value),
            Evidence::LostLatest(LostLatest { key, offset, value, .. }) => self.lost(key, Some(*offset), value),
            Evidence::InconsistentOffsets(InconsistentOffsets { key, offset, values, .. }) => {
                // One of the values stands at the offset, and Kafka must have been allowed to lose the others.
                let rulings = values.iter().map(|value| self.lost(key, Some(*offset), value));
                let (mut bugs, others): (Vec<Ruling>, Vec<Ruling>) = rulings.partition(Ruling::is_bug);
                match others.first() {
                    Some(other) if bugs.len() <= 1 => other.clone(),
                    _ => bugs.swap_remove(0),
                }
            }
            Evidence::Duplicate(Duplicate { key, value, offsets, .. }) => {
                let offsets: Vec<Offset> = offsets.iter().copied().map(Offset).collect();
                let value = value.as_u64();
                let two_owners = || self.excuse_two_owners(key, value?);
                let sent_again = || self.clients.excuse_duplicate(key, value?, self.may_miss_sequences(key));
                let forgotten =
                    || self.partition(key)?.may_have_forgotten_producer(value?).then_some(Cause::ProducerForgotten);
                let misjudged = || self.transactions.excuse_outcome(key, value?);
                let torn = || {
                    let is_exactly_once = self.clients.is_exactly_once(key, value?);
                    self.excuse_torn_transaction(key, value, END).filter(|_| is_exactly_once)
                };
                let excuse = self.excuse_duplicate(key, value, &offsets).or_else(sent_again).or_else(forgotten);
                ruling(excuse.or_else(misjudged).or_else(torn).or_else(two_owners))
            }
            Evidence::TombstoneMissed(TombstoneMissed {
                key, process, operation, tombstone, tombstone_offset, ..
            }) => {
                let offset = Offset(*tombstone_offset);
                if self.partition(key).is_some_and(|partition| partition.is_compacted(offset)) {
                    return Ruling::Expected(Cause::Compacted);
                }
                match self.is_held(key, offset, tombstone.as_u64()) {
                    // A consumer may have passed over it where the log was cut below what it had read.
                    true => {
                        // Another member of the group may have read it.
                        let moved = || self.clients.excuse_move(*process, key, (*operation, u64::MAX));
                        ruling(self.partition(key).and_then(|of| of.gap_before(END, Some(offset))).or_else(moved))
                    }
                    false => self.lost(key, Some(offset.0), tombstone),
                }
            }
            Evidence::Jump(jump) => match name {
                "int-send-skip" => Ruling::Expected(Cause::NotIsolated),
                "nonmonotonic-send" | "int-nonmonotonic-send" => match self.excuse_order(jump) {
                    // Nobody knows what became of the earlier one.
                    None if self.unread.contains(&jump.key) => Ruling::Unknown,
                    excuse => ruling(excuse),
                },
                _ => ruling(self.excuse_jump(jump)),
            },
            Evidence::CommittedTooFar(case) => ruling(self.excuse_commit(case)),
            // Cycles that need a read are found by what was read too early; sends alone are never isolated.
            Evidence::Cycle(_) if name.starts_with("G0") => Ruling::Expected(Cause::NotIsolated),
            Evidence::AbortedRead(AbortedRead { key, value, writer, reader, .. }) => {
                // Of other sends that failed nothing is in any log.
                let is_aborted = self.history.get(*writer as usize).is_some_and(|event| event.f == Function::Txn);
                ruling(self.excuse_uncommitted_read(key, value, (*reader, is_aborted)))
            }
            Evidence::Cycle(cycle) => ruling(cycle.steps.iter().find_map(|step| match &step.because {
                Because::Wr { key, value } => self.excuse_uncommitted_read(key, value, (step.to, true)),
                Because::Ww { .. } | Because::Process | Because::Realtime => None,
            })),
            Evidence::PrecommittedRead(read) => {
                ruling(self.excuse_uncommitted_read(&read.key, &read.value, (read.operation, false)))
            }
            Evidence::Phantom(_) => Ruling::Bug(String::new()),
        }
    }

    /// Why two transactions may have committed an output of the same input: its partition had two owners. Both are members, so
    /// the coordinator fences neither (KIP-447).
    fn excuse_two_owners(&self, output: &str, value: u64) -> Option<Cause> {
        let mut inputs = self.owned_twice.iter().filter_map(|input| self.partition(input));
        let had_two_owners = inputs.any(|input| input.processed_unclaimed.contains(&value));
        (had_two_owners && self.clients.is_exactly_once(output, value)).then_some(Cause::NotLetGo)
    }

    /// Why the operation `reader` may have got a record that its producer had not committed. `isolation_counts` says
    /// whether `read_uncommitted` can excuse this kind of read.
    fn excuse_uncommitted_read(
        &self,
        key: &str,
        value: &Json,
        (reader, isolation_counts): (u64, bool),
    ) -> Option<Cause> {
        let reader = self.history.get(reader as usize)?;
        let excuse =
            self.clients.excuse_aborted_read(reader.process).filter(|_| isolation_counts && self.has_transactions);
        let excuse = excuse.or_else(|| self.transactions.excuse_outcome(key, value.as_u64()?));
        // Without the record of its coordinator, a transaction ends with the next one of the same producer.
        excuse.or_else(|| self.excuse_torn_transaction(key, value.as_u64(), Time::from_nanos(reader.time)))
    }

    /// Rules on an acknowledged record that nobody finds any more, or that somebody read at `offset` before.
    pub fn lost(&self, key: &str, offset: Option<i64>, value: &Json) -> Ruling {
        let Some(offset) = offset.map(Offset) else { return Ruling::Bug("no offset".to_owned()) };
        if self.unread.contains(key) {
            return Ruling::Unknown;
        }
        let acknowledged = self.acks.of_value(key, value);
        // Without an acknowledgement there (of another copy, perhaps) only a reader was told that it is there.
        let Some(acknowledged) = acknowledged.filter(|acknowledged| acknowledged.offset == offset) else {
            return Ruling::of(self.excuse_overwritten(key, offset), || "read".to_owned());
        };
        // What its leader waits for to commit it is a finding of its own.
        if self.stuck.contains(key) && self.is_uncommitted(key, acknowledged) {
            return Ruling::Unknown;
        }
        let is_superseded = self.keys.may_be_compacted(key, value);
        let excuse = self.excuse_lost(key, acknowledged, is_superseded);
        let excuse = excuse.or_else(|| self.transactions.excuse_outcome(key, value.as_u64()?));
        let excuse = excuse.or_else(|| self.excuse_aborted(key, offset, value));
        Ruling::of(excuse, || self.site_of_lost(key, acknowledged))
    }

    /// Why the transaction of an acknowledged record may have been aborted: its producer never heard that it was committed,
    /// or the marker that said so is legitimately lost.
    fn excuse_aborted(&self, key: &str, offset: Offset, value: &Json) -> Option<Cause> {
        self.partition(key).filter(|partition| partition.is_aborted(offset))?;
        match self.acks.in_doubt.get(&(key.to_owned(), value.to_string())) {
            Some(at) if *at == offset => Some(Cause::Aborted),
            _ => self.excuse_torn_transaction(key, value.as_u64(), END),
        }
    }

    /// Whether a leader may have missed sequences of a producer without a bug.
    pub(super) fn may_miss_sequences(&self, key: &str) -> bool {
        self.partition(key).is_some_and(|partition| {
            let may =
                partition.gap().is_some() || partition.has_restarted() || partition.may_have_forgotten_producers();
            // If a bug has lost records, the missing sequences are part of that bug.
            may && partition.losses.iter().all(|loss| loss.cause.is_some() || loss.end <= partition.deleted_to())
        })
    }

    /// Why a record may stand behind one that the same producer sent later.
    fn excuse_order(&self, Jump { key, values: [earlier, later], offsets, .. }: &Jump) -> Option<Cause> {
        let by_producer =
            || self.clients.excuse_order(key, earlier.as_u64()?, later.as_u64()?, self.may_miss_sequences(key));
        // The later one took a place before the earlier one, at a leader that had lost that one, or never had it. Only one of the
        // two logs is left.
        let was_lost = |value: &Json, offset: Option<i64>| match self.lost(key, offset, value) {
            // It was never committed. A batch that compaction has rewritten there only looks as if it might hold it.
            Ruling::Expected(cause @ Cause::LeadershipMoved) => Some(cause),
            Ruling::Expected(cause) if !self.is_held(key, Offset(offset?), value.as_u64()) => Some(cause),
            _ => None,
        };
        let one_was_lost = || was_lost(earlier, offsets[0]).or_else(|| was_lost(later, offsets[1]));
        let cut = || self.partition(key)?.gap_before(END, offsets[0].max(offsets[1]).map(Offset));
        by_producer().or_else(|| one_was_lost().or_else(cut).filter(|_| !self.were_in_one_log(key, [earlier, later])))
    }

    /// Whether both records were committed before any leader lacked one of them. A later loss does not explain their order.
    fn were_in_one_log(&self, key: &str, values: [&Json; 2]) -> bool {
        let Some(partition) = self.partition(key) else { return false };
        let committed =
            |value| partition.ack(self.acks.of_value(key, value)?).filter(|ack| partition.was_committed(ack));
        let [Some(one), Some(other)] = values.map(committed) else { return false };
        let (epoch, last) = (one.leader_epoch.max(other.leader_epoch), one.last_offset.max(other.last_offset));
        partition.losses_before_commit(one) == partition.losses_before_commit(other)
            && partition.losses.iter().all(|loss| epoch < loss.epoch || last < loss.from)
    }

    /// Why a consumer may have gone from one record to another that does not follow it.
    fn excuse_jump(&self, jump: &Jump) -> Option<Cause> {
        let Jump { key, process, operations, offsets, distance, skipped, .. } = jump;
        let moved = || self.excuse_move(key, Offset(offsets[0]?), Offset(offsets[1]?));
        let by_client = || self.clients.excuse_move(*process, key, (*operations.first()?, *operations.last()?));
        let is_aborted = |value: &Json| {
            let name = (key.clone(), value.to_string());
            let in_doubt = self.acks.in_doubt.get(&name).zip(self.partition(key));
            self.acks.aborted.contains(&name) || in_doubt.is_some_and(|(at, partition)| partition.is_aborted(*at))
        };
        let committed: Vec<Json> = skipped.iter().filter(|value| !is_aborted(value)).cloned().collect();
        if *distance > 1 && !skipped.is_empty() && committed.is_empty() {
            return Some(Cause::Aborted);
        }
        // The producer believes that they are committed, but they were aborted or never reached the log.
        let excuse = |value: &Json| {
            let not_appended = || self.excuse_not_appended(key, self.acks.of_value(key, value)?);
            let aborted = || self.excuse_aborted(key, self.acks.of_value(key, value)?.offset, value);
            self.transactions.excuse_outcome(key, value.as_u64()?).or_else(not_appended).or_else(aborted)
        };
        let misjudged: Option<Vec<Cause>> = committed.iter().map(excuse).collect();
        if let Some(cause) = misjudged.and_then(|mut causes| causes.pop()).filter(|_| *distance > 1) {
            return Some(cause);
        }
        let removed = || self.excuse_removed(key, offsets[1], &committed).filter(|_| *distance > 1);
        if *distance < 1 && self.clients.may_go_back(*process) {
            return Some(Cause::Sought);
        }
        let partition = self.partition(key)?;
        let polled_at = Time::from_nanos(self.history.get(*operations.last()? as usize)?.time);
        // A broker that has not heard of the deletion still serves the topic, and the replay ignores it.
        let deleted = || (partition.deleted_at? <= polled_at).then_some(Cause::TopicDeleted);
        let cut = match offsets[0] < offsets[1] {
            // The skipped records may have come to these offsets only after a later cut.
            true => partition.gap_before(END, offsets[1].map(Offset)),
            // It may have stood behind markers, beyond its last record.
            false => partition.gap_before(polled_at, None),
        };
        cut.or_else(moved).or_else(by_client).or_else(removed).or_else(deleted)
    }

    /// Why nobody may have been handed the `skipped` records before offset `next`.
    pub(super) fn excuse_removed(&self, key: &str, next: Option<i64>, skipped: &[Json]) -> Option<Cause> {
        let partition = self.partition(key)?;
        // A log can begin with the marker of a transaction, before its first record.
        let was_below_start = |value: &Json| {
            self.acks.of_value(key, value).is_some_and(|acknowledged| acknowledged.offset < partition.led_from)
        };
        if next.is_some_and(|next| next <= partition.led_from.0)
            || !skipped.is_empty() && skipped.iter().all(was_below_start)
        {
            return Some(Cause::Expired);
        }
        let is_removed = |value: &Json| {
            let continues = next.is_some_and(|next| self.keys.continues_from(key, value, next));
            continues || self.keys.may_be_compacted(key, value) || self.is_gone(key, value)
        };
        (!partition.compacted.is_empty() && skipped.iter().all(is_removed)).then_some(Cause::Compacted)
    }

    /// An acknowledged record was legitimately lost, and the leader does not hold it in the end.
    fn is_gone(&self, key: &str, value: &Json) -> bool {
        self.acks.of_value(key, value).is_some_and(|Acknowledged { offset, .. }| {
            matches!(self.lost(key, Some(offset.0), value), Ruling::Expected(_))
                && !self.is_held(key, *offset, value.as_u64())
        })
    }

    /// Why a group may have committed a position beyond records that no member was handed.
    fn excuse_commit(&self, case: &CommittedTooFar) -> Option<Cause> {
        let CommittedTooFar { key, group, committed, skipped, .. } = case;
        let begins_at_end = || {
            let may = group.as_ref().is_some_and(|group| self.clients.may_begin_at_end(group));
            may.then_some(Cause::BeganAtEnd)
        };
        let removed = || self.excuse_removed(key, Some(*committed), skipped);
        let recreated = || self.partition(key)?.is_recreated.then_some(Cause::TopicRecreated);
        let cut = self.partition(key).and_then(|of| of.gap_before(END, Some(Offset(*committed))));
        cut.or_else(removed).or_else(begins_at_end).or_else(recreated)
    }
}

fn ruling(cause: Option<Cause>) -> Ruling {
    Ruling::of(cause, String::new)
}
