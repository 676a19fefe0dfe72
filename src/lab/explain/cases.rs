//! Chooses the stories of a run. Records are grouped by their fate first, and the first of each
//! gets a story.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use faultline_judge::check::{self, Anomalies, Anomaly, Evidence};
use faultline_judge::{Cause, Damage, Judge, Ruling, RunOutcome, Setting};
use faultline_protocol::topic_of;
use faultline_scenario::Variant;
use faultline_timeline::errors::ClientFailure;
use faultline_timeline::logs::is_internal;
use faultline_timeline::records::{Fate, Outcome};
use faultline_timeline::retention::Subject;
use faultline_trace::TraceKind;
use faultline_trace::history::RecordMap;
use faultline_world::name::Name;
use indexmap::IndexMap;
use itertools::Itertools as _;

use super::waiting::longest_first;
use super::{Explanation, Harm, Run, SameFate};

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

/// A record that the final read did not return.
struct Missing {
    harm: Harm,
    /// The partition, the value and the offset in the acknowledgement.
    record: (Name, u64, Option<i64>),
    ruling: Ruling,
}

/// Tells the stories of a run of `variant`. Bugs come first, and otherwise losses.
///
/// # Errors
/// The run has no such record or transaction. The error names the nearest.
pub fn explain(
    variant: &Variant,
    outcome: &RunOutcome,
    wanted: &Wanted,
) -> Result<Vec<Explanation>, Unknown> {
    let (anomalies, judge) =
        (check::analyze(&outcome.history), LazyCell::new(|| Judge::of(outcome)));
    let judge = || &*judge;
    let mut subject = subject_of_stories(variant, outcome, &anomalies);
    if let (Subject::Partitions(partitions), Wanted::Record { partition, .. }) =
        (&mut subject, wanted)
    {
        partitions.insert(Name::of(partition));
    }
    let trace = outcome.events_of(&subject);
    let run = Run::of(variant, outcome, (&subject, &trace), &anomalies, &judge);
    match wanted {
        Wanted::First => Ok(first_of_each(run.all())),
        Wanted::All => Ok(run.all()),
        Wanted::Transaction { id, epoch } => Ok(vec![run.tell_transaction(id, *epoch)?]),
        Wanted::Record { partition, offset } => run.at_offset(Name::of(partition), *offset),
    }
}

/// The events that the stories of a run need. Of the partitions that only paused, a large run tells
/// the worst of each topic.
pub fn subject_of_stories(
    variant: &Variant,
    outcome: &RunOutcome,
    anomalies: &Anomalies,
) -> Subject {
    if outcome.dropped.is_none() {
        return Subject::Everything;
    }
    let timeline = &outcome.timeline;
    let mut partitions: BTreeSet<Name> =
        outcome.violations.iter().filter_map(|it| Some(it.subject.partition()?.name)).collect();
    // The wait of a group, a transaction or a mirror can depend on any partition.
    if outcome.groups.is_some() || variant.has_transactions() || variant.mirror.is_some() {
        partitions.extend(
            timeline
                .leaderships()
                .iter()
                .map(|it| it.partition.name)
                .filter(|name| !is_internal(name)),
        );
    }
    partitions.extend(
        timeline.records().filter(|record| !record.is_read_back).map(|record| record.partition),
    );
    partitions.extend(
        anomalies
            .iter()
            .flat_map(|(_, cases)| cases)
            .filter_map(Evidence::key)
            .dedup()
            .map(Name::of),
    );
    for failure in timeline.failures() {
        if let ClientFailure::Send(partition, _) = failure {
            partitions.insert(*partition);
        }
    }
    let mut topics = BTreeSet::new();
    let worst = longest_first(timeline)
        .into_iter()
        .filter(|pauses| topics.insert(topic_of(pauses[0].partition.as_str())));
    partitions.extend(worst.flatten().map(|pause| pause.partition));
    Subject::Partitions(partitions)
}

/// Keeps the first explanation of each kind in each partition.
pub fn first_of_each(explanations: Vec<Explanation>) -> Vec<Explanation> {
    let mut known = BTreeSet::new();
    explanations
        .into_iter()
        .filter(|it| known.insert((it.kind, it.is_across, it.partition.clone())))
        .collect()
}

/// Counts records, and joins their offsets to ranges.
pub(super) fn same_fate(offsets: impl Iterator<Item = Option<i64>>) -> SameFate {
    let all: Vec<Option<i64>> = offsets.collect();
    let known = Vec::from_iter(BTreeSet::from_iter(all.iter().flatten().copied()));
    let offsets = known
        .chunk_by(|a, b| a + 1 == *b)
        .map(|range| (range[0], range[range.len() - 1]))
        .collect();
    SameFate { records: all.len() as u64, offsets }
}

/// Each known offset once, and all unknown ones.
fn distinct(offsets: Vec<Option<i64>>) -> impl Iterator<Item = Option<i64>> {
    let mut seen = BTreeSet::new();
    offsets.into_iter().filter(move |offset| offset.is_none() || seen.insert(*offset))
}

/// Orders losses. Bugs come first, and records that were removed on purpose come last.
fn rank(ruling: Option<&Ruling>) -> impl Ord + use<> {
    let fate = ruling.and_then(Ruling::excuse);
    let is = |other| fate == Some(other);
    (Reverse(ruling.and_then(Ruling::severity)), is(Fate::Compacted), is(Fate::Deleted))
}

impl Run<'_> {
    fn all(&self) -> Vec<Explanation> {
        let mut all = self.across();
        all.extend(self.losses());
        for other in self.anomalies(|_, _| true) {
            // A loss looks like other anomalies from elsewhere.
            let is_same = |loss: &&mut Explanation| {
                let story = |it: &Explanation| (it.partition.clone(), it.severity(), it.decisive);
                loss.is_loss() && loss.decisive.is_some() && story(loss) == story(&other)
            };
            match all.iter_mut().find(is_same) {
                Some(loss) => {
                    let is_new = |harm: &Harm| !loss.is(*harm) && !loss.also.contains(harm);
                    let new = other.harm.filter(is_new);
                    loss.also.extend(new);
                }
                None => all.push(other),
            }
        }
        all.extend(self.violations(|_| true));
        all.extend(
            self.errors().chain(self.groups()).chain(self.consumer_waits()).chain(self.pauses()),
        );
        all.extend(self.tell_order(false).into_iter().chain(self.tell_commit_outage()));
        all.sort_by_key(|one| rank(one.ruling.as_ref()));
        all
    }

    /// Tells the worst lost record that was acknowledged first. It counts all records of its
    /// partition with a like ruling. A record in a partition that `is_preferred` comes before
    /// others of the same severity.
    pub fn first_lost(&self, is_preferred: impl Fn(&str) -> bool) -> Option<Explanation> {
        let missing = self.missing();
        let order = |it: &Missing| {
            (rank(Some(&it.ruling)), !it.harm.is_loss(), !is_preferred(&it.record.0))
        };
        let first = missing.iter().min_by_key(|it| order(it))?;
        let alike = missing
            .iter()
            .filter(|other| other.record.0 == first.record.0 && order(other) == order(first));
        let story = self.tell_record(Some(first.harm), first.record, Some(first.ruling.clone()))?;
        Some(Explanation { same_fate: same_fate(alike.map(|other| other.record.2)), ..story.end() })
    }

    /// Tells one case of each harm that clients noticed apart from lost records, the worst first.
    pub fn noticed(&self, is_preferred: impl Fn(&str) -> bool) -> Vec<Explanation> {
        let mut all = self.anomalies(|anomaly, ruling| match anomaly {
            Anomaly::NonmonotonicPoll => !ruling.is_wanted_move(),
            Anomaly::NonmonotonicSend => {
                matches!(ruling.cause(), Some(Cause::RetryOvertaken | Cause::NewProducerEpoch))
            }
            _ => matches!(anomaly, Anomaly::Duplicate | Anomaly::AbortedRead),
        });
        let (late, unprocessed): (Vec<_>, Vec<_>) =
            self.consumer_waits().into_iter().partition(|it| it.is(Harm::Late));
        all.extend(self.groups().into_iter().chain(unprocessed).chain(self.errors()));
        let mut pauses = self.pauses();
        all.extend(
            pauses.next().into_iter().chain(pauses.find(|pause| is_preferred(&pause.partition))),
        );
        all.extend(late.into_iter().chain(self.tell_order(false)).chain(self.tell_commit_outage()));
        all.sort_by_key(|one| (Reverse(one.severity()), !is_preferred(&one.partition)));
        let mut known = BTreeSet::new();
        all.into_iter().filter(|explanation| known.insert(explanation.kind)).collect()
    }

    /// Tells the worst case of a broken invariant or an anomaly.
    pub fn broken(&self, rule: Damage) -> Option<Explanation> {
        let mut all = self.anomalies(|anomaly, _| rule == anomaly.into());
        all.extend(self.violations(|broken| rule == broken.into()));
        all.extend(rule.is_loss().then(|| self.first_lost(|_| false)).flatten());
        all.into_iter().min_by_key(|explanation| Reverse(explanation.severity()))
    }

    /// Tells one record of each group that went missing by the same event.
    fn losses(&self) -> Vec<Explanation> {
        let mut groups: IndexMap<_, (Missing, Vec<Option<i64>>)> = IndexMap::new();
        for missing in self.missing() {
            let (partition, value, offset) = missing.record;
            let copy = self.copy(partition, value, offset);
            let fate = copy.map(|copy| self.fate(partition, &copy));
            let key = (
                partition,
                fate,
                missing.harm.is_loss(),
                missing.ruling.class(),
                missing.ruling.cause(),
            );
            groups
                .entry(key)
                .or_insert((missing, Vec::new()))
                .1
                .push(offset.or(copy.map(|copy| copy.offset.0)));
        }
        let tell = |(first, offsets): (Missing, Vec<Option<i64>>)| {
            let is_compacted =
                first.harm.is_loss() && first.ruling.cause() == Some(Cause::Compacted);
            let story = self.tell_record(
                Some(if is_compacted { Harm::Compacted } else { first.harm }),
                first.record,
                Some(first.ruling),
            )?;
            Some(Explanation { same_fate: same_fate(offsets.into_iter()), ..story.end() })
        };
        groups.into_values().filter_map(tell).collect()
    }

    /// Tells the first case of each wanted anomaly, partition and ruling. Losses have their own
    /// stories.
    fn anomalies(&self, is_wanted: impl Fn(Anomaly, &Ruling) -> bool) -> Vec<Explanation> {
        let mut groups: IndexMap<_, (&Evidence, Ruling, Vec<Option<i64>>)> = IndexMap::new();
        for (anomaly, cases) in self.anomalies.iter().filter(|(anomaly, _)| !anomaly.is_loss()) {
            for case in cases {
                let ruling = self.judge().anomaly(anomaly, case);
                // Kafka does not isolate writes, so sends that interleave need no story.
                if is_wanted(anomaly, &ruling) && ruling.cause() != Some(Cause::NotIsolated) {
                    let key = (anomaly, case.key(), ruling.class(), ruling.cause());
                    groups.entry(key).or_insert((case, ruling, Vec::new())).2.push(offset_of(case));
                }
            }
        }
        let told = groups.into_iter().map(|((anomaly, ..), (case, ruling, offsets))| Explanation {
            // Several clients may have seen the same record.
            same_fate: same_fate(distinct(offsets)),
            ..self.tell_anomaly(anomaly, case, ruling)
        });
        told.collect()
    }

    /// The acknowledged records that are gone, in the order of acknowledgement. Then come the
    /// missing records without a certain outcome.
    fn missing(&self) -> Vec<Missing> {
        let mut kinds = RecordMap::<Harm>::default();
        for case in self.anomalies.iter().flat_map(|(_, cases)| cases) {
            match case {
                Evidence::LostWrite(it) => {
                    *kinds.entry(Name::of(&it.key), &it.value, || Harm::Lost) =
                        Anomaly::LostWrite.into()
                }
                Evidence::Unseen(it) => {
                    _ = kinds.entry(Name::of(&it.key), &it.value, || Anomaly::Unseen.into())
                }
                _ => {}
            }
        }
        let records = self.outcome.timeline.records().filter(|record| !record.is_read_back);
        let mut missing = Vec::new();
        for record in records.sorted_by_key(|record| {
            (record.acked().is_none(), record.written.is_none(), record.written)
        }) {
            let (partition, Some(value)) = (record.partition, record.value) else { continue };
            let (found, offset) =
                (kinds.find(partition, value).copied(), record.acked().and(record.offset));
            let ruling = || self.judge().missing(&self.outcome.timeline, &record);
            let (harm, ruling) = match record.outcome {
                _ if self.outcome.timeline.final_read_at().is_none() && found.is_none() => continue,
                Some(Outcome::Acked) if let Some(ruling) = ruling() => {
                    (found.unwrap_or(Harm::Lost), ruling)
                }
                Some(Outcome::Assumed)
                    if let Some(ruling) = ruling()
                        && let Some(fate @ (Fate::Deleted | Fate::Compacted)) = ruling.excuse() =>
                {
                    if fate == Fate::Compacted {
                        continue;
                    }
                    (Harm::Deleted, ruling)
                }
                Some(Outcome::Assumed) if record.written.is_some() => {
                    (Harm::SentAndMissing, Setting::NothingPromised.into())
                }
                Some(Outcome::Assumed | Outcome::InDoubt) => {
                    (Harm::SentAndMissing, Setting::NotAcknowledged.into())
                }
                _ => continue,
            };
            missing.push(Missing { harm, record: (partition, value, offset), ruling });
        }
        missing
    }

    /// Tells every record that was at one offset.
    fn at_offset(&self, partition: Name, offset: i64) -> Result<Vec<Explanation>, Unknown> {
        let sent = |partition: Name| {
            self.own(partition, 0..usize::MAX).filter_map(|(_, what)| match what {
                TraceKind::Sent { value, .. } => Some(*value),
                _ => None,
            })
        };
        let offsets = |value: u64| {
            self.judge().copies_of(&partition, value).iter().map(move |copy| (copy.offset.0, value))
        };
        let known: BTreeSet<(i64, u64)> = sent(partition).flat_map(offsets).collect();
        let missing = self.missing();
        let tell = |(_, value): &(i64, u64)| {
            let found = missing.iter().find(|it| (it.record.0, it.record.1) == (partition, *value));
            let (harm, ruling) = found.map(|it| (it.harm, it.ruling.clone())).unzip();
            Some(self.tell_record(harm, (partition, *value, Some(offset)), ruling)?.end())
        };
        let mut told: Vec<Explanation> =
            known.range((offset, 0)..=(offset, u64::MAX)).filter_map(tell).collect();
        for (anomaly, cases) in self.anomalies.iter().filter(|(anomaly, _)| !anomaly.is_loss()) {
            let here = cases
                .iter()
                .filter(|case| case.key() == Some(&partition) && offset_of(case) == Some(offset));
            told.extend(
                here.map(|case| {
                    self.tell_anomaly(anomaly, case, self.judge().anomaly(anomaly, case))
                }),
            );
        }
        if told.len() > 1 {
            told.retain(|explanation| explanation.harm.is_some());
        }
        let is_here = |it: &Explanation| {
            it.partition == *partition
                && it.same_fate.offsets.iter().any(|(from, to)| (*from..=*to).contains(&offset))
        };
        told.extend(self.groups().into_iter().chain(self.across()).filter(is_here));
        let written = self
            .outcome
            .timeline
            .records()
            .filter(|record| record.sent.is_some())
            .map(|record| record.partition);
        let written: Vec<String> = written
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(|partition| partition.to_string())
            .collect();
        match known.iter().map(|(at, _)| *at).min_by_key(|at| at.abs_diff(offset)) {
            _ if !told.is_empty() => Ok(told),
            Some(at) => Err(Unknown(format!(
                "no record is known at {partition}@{offset}; the nearest is {partition}@{at}"
            ))),
            None if written.contains(&partition.to_string()) => {
                Err(Unknown(format!("no leader appended a record to {partition}")))
            }
            None => Err(Unknown(format!(
                "no record was sent to {partition}; there are {}",
                written.join(", ")
            ))),
        }
    }
}

pub(crate) fn offset_of(case: &Evidence) -> Option<i64> {
    match case {
        Evidence::Duplicate(case) => case.offsets.last().copied(),
        Evidence::InconsistentOffsets(case) => Some(case.offset),
        Evidence::AbortedRead(case) => case.offset,
        Evidence::Phantom(case) => case.offset,
        Evidence::Jump(case) => case.offsets[1],
        _ => None,
    }
}
