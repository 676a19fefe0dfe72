//! Which records there are to explain: what the checkers found, one by one or by fate.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use faultline_judge::check::{
    self, AbortedRead, Anomaly, Duplicate, Evidence, InconsistentOffsets, Jump, LostWrite, Phantom, Unseen,
};
use faultline_judge::{Cause, Damage, Judge, Ruling};
use faultline_trace::history::{EventType, MicroOp, RecordMap};
use faultline_world::name::Name;
use serde_json::Value as Json;

use super::loss::NamedRecord;
use super::{Case, Explanation, Facts, Kind, Moment, Remedy, SameFate, Setting, remedies};

/// Which explanations are wanted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// Of every kind and partition the first.
    First,
    /// Of every fate one.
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

/// Something a checker found of one record.
struct Found {
    kind: Kind,
    record: NamedRecord,
    /// Where it is said to be: in the acknowledgement, or where it was read.
    offset: Option<i64>,
}

/// The explanations that are wanted of `case`, bugs first, and otherwise losses first.
///
/// # Errors
/// For a record or transaction that the run does not know; names the nearest.
pub fn explain(case: &Case<'_>, wanted: &Wanted) -> Result<Vec<Explanation>, Unknown> {
    let anomalies = check::analyze(case.history);
    let judge = std::cell::LazyCell::new(|| Judge::of(case.outcome));
    let judge = || &*judge;
    let facts = Facts::of(case, &anomalies, &judge);
    match wanted {
        Wanted::First => Ok(first_of_each(facts.all())),
        Wanted::All => Ok(facts.all()),
        Wanted::Transaction { id, epoch } => Ok(vec![facts.explain_transaction(id, *epoch)?]),
        Wanted::Record { partition, offset } => Ok(facts.name_defects(facts.at_offset(partition, *offset)?)),
    }
}

/// Why the first lost record was lost, in order of acknowledgement, and how many of its partition are; without one the
/// first record that was sent without a certain outcome and is missing. A loss by a bug comes first, and what was
/// deleted on purpose comes last.
pub fn first_lost(facts: &Facts<'_>) -> Option<(Explanation, SameFate)> {
    let found = facts.losses();
    let rank = |found: &Found| {
        let ruling = found
            .kind
            .is_loss()
            .then(|| facts.judge().lost(&found.record.partition, found.offset, &found.record.value));
        let is_deleted = matches!(
            ruling.as_ref().and_then(Ruling::cause),
            Some(Cause::Expired | Cause::Compacted | Cause::TopicDeleted)
        );
        (Reverse(ruling.as_ref().and_then(Ruling::severity)), is_deleted, !found.kind.is_loss())
    };
    let first = found.iter().min_by_key(|found| rank(found))?;
    let explanation = facts.name_defects(vec![facts.explain_record(first.kind, &first.record, None)?]).remove(0);
    let first_rank = rank(first);
    let alike = |other: &&Found| other.record.partition == first.record.partition && rank(other) == first_rank;
    let all = group(found.iter().filter(alike).map(|other| other.offset));
    Some((explanation, all))
}

/// What clients noticed apart from lost records, the worst first: one explanation of each kind. Pauses come last.
pub fn noticed(facts: &Facts<'_>) -> Vec<Explanation> {
    let mut all = facts.explain_clients();
    let duplicates = facts.explain_anomalies(Anomaly::Duplicate, facts.anomalies.evidence(Anomaly::Duplicate));
    all.splice(0..0, by_fate(duplicates));
    let rewind = Anomaly::NonmonotonicPoll;
    let unwanted =
        facts.anomalies.evidence(rewind).iter().find(|case| !facts.judge().anomaly(rewind, case).is_wanted_move());
    all.extend(facts.explain_anomalies(rewind, unwanted.map_or(&[], std::slice::from_ref)));
    all.extend(facts.explain_unavailability().next());
    all.sort_by_key(|explanation| Reverse(explanation.severity()));
    let mut known = BTreeSet::new();
    all.into_iter().filter(|explanation| known.insert(explanation.kind)).collect()
}

/// Why the invariant or the anomaly `rule` was found. A case that is a bug comes before one that is expected.
pub fn broken(facts: &Facts<'_>, rule: Damage) -> Option<Explanation> {
    let anomalies = facts.anomalies.iter().filter(|(kind, _)| rule == Damage::Anomaly(*kind));
    let mut all = by_fate(anomalies.flat_map(|(kind, cases)| facts.explain_anomalies(kind, cases)).collect());
    all.extend(facts.explain_violations().into_iter().filter(|explanation| explanation.kind == Kind::Found(rule)));
    all.into_iter().min_by_key(|explanation| Reverse(explanation.severity()))
}

fn first_of_each(explanations: Vec<Explanation>) -> Vec<Explanation> {
    let mut known: BTreeSet<(Kind, String)> = BTreeSet::new();
    explanations.into_iter().filter(|e| known.insert((e.kind, e.partition.clone()))).collect()
}

/// Offsets as runs.
pub(super) fn group(offsets: impl Iterator<Item = Option<i64>>) -> SameFate {
    let mut same = SameFate::default();
    let mut known = Vec::new();
    for offset in offsets {
        same.records += 1;
        known.extend(offset);
    }
    known.sort_unstable();
    known.dedup();
    for run in known.chunk_by(|a, b| a + 1 == *b) {
        same.offsets.push((run[0], run[run.len() - 1]));
    }
    same
}

impl Facts<'_> {
    /// One explanation of every fate.
    fn all(&self) -> Vec<Explanation> {
        let lost: Vec<Explanation> = self
            .losses()
            .iter()
            .filter_map(|found| {
                let mut explanation = self.explain_record(found.kind, &found.record, None)?;
                explanation.same_fate = group(std::iter::once(found.offset.or(explanation.offset)));
                Some(explanation)
            })
            .collect();
        let mut all = by_fate(lost);
        let others = self.anomalies.iter().flat_map(|(kind, cases)| self.explain_anomalies(kind, cases)).collect();
        for other in by_fate(others) {
            // The same story under another name: what a loss looks like from elsewhere.
            match all.iter_mut().find(|loss| other.holders.is_some() && has_same_cause(loss, &other)) {
                Some(loss) if loss.also.contains(&other.kind) => {}
                Some(loss) => loss.also.push(other.kind),
                None => all.push(other),
            }
        }
        all.extend(self.explain_violations());
        all.extend(self.explain_clients());
        all.extend(self.explain_unavailability());
        // Bugs come first. A record whose key has a later value is not lost, so it comes after those that were deleted.
        let is_compacted = |explanation: &Explanation| explanation.cause() == Some(Cause::Compacted);
        all.sort_by_key(|one| (Reverse(one.severity()), is_compacted(one), one.cause() == Some(Cause::Expired)));
        for explanation in all.iter_mut().filter(|one| is_compacted(one) && one.kind.is_loss()) {
            explanation.kind = Kind::Compacted;
        }
        self.name_defects(all)
    }

    /// Adds the defects that may have caused a bug. Only a run without them could prove that they did.
    fn name_defects(&self, mut explanations: Vec<Explanation>) -> Vec<Explanation> {
        let defects = &self.case.defects_reached;
        if defects.is_empty() {
            return explanations;
        }
        let names: Vec<String> = defects.iter().map(|defect| format!("{defect} ({})", defect.sentence())).collect();
        let names = super::prose::list(&names).replace(".)", ")");
        for explanation in explanations.iter_mut().filter(|e| e.is_bug()) {
            explanation.why = format!("{} Switched on and reached: {names}.", explanation.why);
            let mut settings = vec![Setting { key: "defects", value: "none".to_owned() }];
            let needs_acks = explanation.remedies.iter().any(remedies::waits_for_all);
            settings.extend(needs_acks.then(|| Setting { key: "acks", value: "all".to_owned() }));
            explanation.remedies = vec![Remedy { settings, why: "that helps if a defect is the cause".to_owned() }];
        }
        explanations
    }

    /// The cases of an anomaly that are more than the loss of a record. Cycles and transactions have no story of a record:
    /// their evidence is all there is.
    fn explain_anomalies(&self, kind: Anomaly, cases: &[Evidence]) -> Vec<Explanation> {
        let record = |key: &str, value: &Json| NamedRecord { partition: key.to_owned(), value: value.clone() };
        let explain = |case: &Evidence| {
            let ruling = self.judge().anomaly(kind, case);
            match case {
                Evidence::Duplicate(Duplicate { key, value, offsets, .. }) => {
                    self.explain_duplicate(&record(key, value), offsets, ruling)
                }
                Evidence::InconsistentOffsets(InconsistentOffsets { key, offset, values, .. }) => {
                    self.explain_contested(key, *offset, values, ruling)
                }
                Evidence::AbortedRead(AbortedRead { key, value, .. }) => {
                    self.explain_aborted_read(&record(key, value), ruling)
                }
                Evidence::Phantom(Phantom { key, value, .. }) => self.explain_phantom(&record(key, value), ruling),
                Evidence::Jump(jump) => self.explain_jump(kind, jump, ruling),
                Evidence::LostWrite(_)
                | Evidence::Unseen(_)
                | Evidence::PrecommittedRead(_)
                | Evidence::Cycle(_)
                | Evidence::CommittedTooFar(_)
                | Evidence::LostLatest(_)
                | Evidence::TombstoneMissed(_) => None,
            }
        };
        cases.iter().filter_map(explain).collect()
    }

    /// A skip needs no story where sends interleave: Kafka does not isolate writes.
    fn explain_jump(&self, kind: Anomaly, jump: &Jump, ruling: Ruling) -> Option<Explanation> {
        let Jump { key, values: [a, b], .. } = jump;
        match kind {
            Anomaly::NonmonotonicSend | Anomaly::IntNonmonotonicSend => {
                self.explain_reordering(kind.into(), key, a, b, ruling)
            }
            Anomaly::PollSkip | Anomaly::NonmonotonicPoll | Anomaly::IntPollSkip | Anomaly::IntNonmonotonicPoll => {
                self.explain_step(kind.into(), jump, ruling)
            }
            _ => None,
        }
    }

    /// Acknowledged records that are gone, in the order of acknowledgement; then those that were sent without a
    /// certain outcome and are missing.
    fn losses(&self) -> Vec<Found> {
        let read_back = self.read_back();
        let mut kinds: RecordMap<Kind> = RecordMap::default();
        for case in self.anomalies.iter().flat_map(|(_, cases)| cases) {
            if let Evidence::LostWrite(LostWrite { key, value, .. }) = case {
                *kinds.entry(Name::of(key), value, Kind::default) = Anomaly::LostWrite.into();
            } else if let Evidence::Unseen(Unseen { key, value, .. }) = case {
                kinds.entry(Name::of(key), value, || Anomaly::Unseen.into());
            }
        }
        let (mut lost, mut missing) = (Vec::new(), Vec::new());
        for event in self.case.history {
            for op in event.ops() {
                let MicroOp::Send { key, value, offset, record_key: _, tombstone: _ } = op else { continue };
                let is_back = || read_back.as_ref().is_none_or(|back| back.find(*key, value).is_some());
                let found = |kind| {
                    let record = NamedRecord { partition: key.to_string(), value: value.clone() };
                    Found { kind, record, offset: *offset }
                };
                match event.kind {
                    EventType::Ok if let Some(kind) = kinds.find(*key, value) => lost.push(found(*kind)),
                    EventType::Ok if !is_back() => lost.push(found(Kind::Lost)),
                    EventType::Info if !is_back() => missing.push(found(Kind::SentAndMissing)),
                    EventType::Ok | EventType::Info | EventType::Invoke | EventType::Fail => {}
                }
            }
        }
        lost.extend(missing);
        lost
    }

    /// (partition, value) of everything that the final read returned; `None` without a final read.
    fn read_back(&self) -> Option<RecordMap<()>> {
        let from = self.final_read_at?.as_nanos();
        let mut back = RecordMap::default();
        for event in self.case.history.iter().filter(|e| e.kind == EventType::Ok && e.time >= from) {
            for op in event.ops() {
                let MicroOp::Poll { records } = op else { continue };
                for (key, values) in records {
                    values.iter().for_each(|(_, value)| *back.entry(*key, value, || ()));
                }
            }
        }
        Some(back)
    }

    /// What there is to say of the records at one offset: what was found of them, otherwise their lives.
    fn at_offset(&self, partition: &str, offset: i64) -> Result<Vec<Explanation>, Unknown> {
        let mut known: BTreeMap<i64, Vec<Json>> = BTreeMap::new();
        let mut partitions: BTreeSet<&str> = BTreeSet::new();
        for op in self.case.history.iter().filter(|e| e.kind != EventType::Invoke).flat_map(|e| e.ops()) {
            match op {
                MicroOp::Send { key, value, offset, record_key: _, tombstone: _ } => {
                    partitions.insert(key);
                    if let Some(at) = offset.filter(|_| **key == *partition) {
                        known.entry(at).or_default().push(value.clone());
                    }
                }
                MicroOp::Poll { records } => {
                    let values = records.get(partition).map_or(&[] as &[_], Vec::as_slice);
                    for (at, value) in values.iter().filter_map(|(at, value)| Some(((*at)?, value))) {
                        known.entry(at).or_default().push(value.clone());
                    }
                }
            }
        }
        let found: Vec<Found> = self.losses().into_iter().filter(|f| f.record.partition == partition).collect();
        for loss in &found {
            let appended = self.records.sending(partition, &loss.record.value);
            if let Some((_, at)) = appended.and_then(|sending| self.append_of(partition, sending)) {
                known.entry(at.0).or_default().push(loss.record.value.clone());
            }
        }
        let Some(values) = known.get(&offset) else { return Err(unknown(partition, offset, &known, &partitions)) };
        let mut explanations: Vec<Explanation> = Vec::new();
        for value in values {
            if explanations.iter().any(|e| e.value.as_ref() == Some(value)) {
                continue;
            }
            let kind = found.iter().find(|f| f.record.value == *value).map_or(Kind::Kept, |f| f.kind);
            let record = NamedRecord { partition: partition.to_owned(), value: value.clone() };
            explanations.extend(self.explain_record(kind, &record, None));
        }
        let of_these =
            |e: &Explanation| e.partition == partition && e.value.as_ref().is_some_and(|v| values.contains(v));
        let others =
            self.anomalies.iter().flat_map(|(kind, cases)| self.explain_anomalies(kind, cases)).filter(of_these);
        explanations.extend(others);
        if explanations.len() > 1 {
            explanations.retain(|explanation| explanation.kind != Kind::Kept);
        }
        if explanations.is_empty() {
            return Err(Unknown(format!("the trace does not know who sent the record at {partition}@{offset}")));
        }
        Ok(explanations)
    }
}

fn unknown(partition: &str, offset: i64, known: &BTreeMap<i64, Vec<Json>>, partitions: &BTreeSet<&str>) -> Unknown {
    if !partitions.contains(partition) {
        let all: Vec<String> = partitions.iter().map(|name| (*name).to_owned()).collect();
        return Unknown(format!("no record was sent to {partition}; there are {}", super::prose::list(&all)));
    }
    let below = known.range(..offset).next_back();
    let above = known.range(offset..).next();
    let nearest = below.into_iter().chain(above).min_by_key(|(at, _)| at.abs_diff(offset));
    match nearest {
        Some((at, _)) => {
            Unknown(format!("no record is known at {partition}@{offset}; the nearest is {partition}@{at}"))
        }
        None => Unknown(format!("no offset of any record of {partition} is known")),
    }
}

/// Explanations with the same decision, ruling and remedies become one: the first, with all of their offsets.
fn by_fate(explanations: Vec<Explanation>) -> Vec<Explanation> {
    let mut groups: Vec<(Explanation, Vec<Option<i64>>)> = Vec::new();
    let mut known: BTreeSet<(Kind, String)> = BTreeSet::new();
    for explanation in explanations {
        let offset = explanation.offset;
        let name = format!("{}@{offset:?} {:?}", explanation.partition, explanation.value);
        if !known.insert((explanation.kind, name)) {
            continue;
        }
        match groups.iter_mut().find(|(first, _)| is_same_fate(first, &explanation)) {
            Some((first, offsets)) => {
                if explanation.kind != first.kind && !first.also.contains(&explanation.kind) {
                    first.also.push(explanation.kind);
                }
                offsets.push(offset);
            }
            None => groups.push((explanation, vec![offset])),
        }
    }
    let grouped = groups.into_iter().map(|(mut first, offsets)| {
        first.same_fate = group(offsets.into_iter());
        first
    });
    grouped.collect()
}

fn has_same_cause(a: &Explanation, b: &Explanation) -> bool {
    a.partition == b.partition
        && a.is_bug() == b.is_bug()
        && a.decision == b.decision
        && a.decisive_event() == b.decisive_event()
}

fn is_same_fate(a: &Explanation, b: &Explanation) -> bool {
    let settings = |e: &Explanation| e.remedies.iter().map(|r| r.settings.clone()).collect::<Vec<_>>();
    let event =
        |e: &Explanation| e.holders.as_ref().and(e.timeline.iter().find(|m: &&Moment| m.decisive)).map(|m| m.event);
    let is_same_kind = a.kind == b.kind || [a, b].iter().all(|e| e.kind.is_loss());
    is_same_kind
        && (&a.partition, &a.decision) == (&b.partition, &b.decision)
        && a.ruling.as_ref().zip(b.ruling.as_ref()).map_or(a.ruling == b.ruling, |(a, b)| a.is_like(b))
        && event(a) == event(b)
        && settings(a) == settings(b)
}
