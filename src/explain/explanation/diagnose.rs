//! Divides one entry of a run's account among failure modes.
//!
//! Each record, and each piece of a wait's path, gets its mode from the recorded events. Those that
//! share a mode and its deciding event form one [`Diagnosis`], and the first of them tells the
//! explanation.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use faultline_account::{
    Absence, Client, Extent, Harmed, HarmedRecord, Period, Servers, Symptom, Waiter,
};
use faultline_checker::check::{self, Anomaly};
use faultline_checker::{CheckName, Ruling};
use faultline_scenario::Side;
use faultline_statement::{Fact, Mode, Role};
use faultline_timeline::groups::{GroupRecord, Wait};
use faultline_world::name::Name;
use indexmap::IndexMap;
use indexmap::map::Entry;
use rustc_hash::FxHashMap;

use crate::clients::{diagnose_deaths, diagnose_hang};
use crate::explanation::ExplanationBuilder;
use crate::path::{Piece, Subject, Waiting, telling, with_whole_outages};
use crate::shares::DeadLetter;
use crate::{Explanation, Harm, IndexedRun, SameFate, SameHarm};

/// Finds the failure modes of one entry, the leading or else the largest part first. They add up to
/// the [amount](Harmed::amount) of the entry. What no mode fits is a part without one.
pub fn diagnose<'r, 'a>(run: &'r IndexedRun<'a>, entry: &Harmed) -> Vec<Diagnosis<'r, 'a>> {
    let mut parts = if let Harm::Rule(rule, _) = entry.kind {
        diagnose_check(run, entry, rule)
    } else if entry.scope.cluster == Side::Target {
        run.diagnose_on_target(entry)
    } else if let Some(Client::Program(_)) = entry.scope.client {
        vec![Diagnosis::unexplained(entry, run.mode_of_program(entry))]
    } else if run.account.servers == Servers::Kafka && needs_coordinator(entry.kind) {
        vec![Diagnosis::unexplained(entry, None)]
    } else {
        diagnose_extent(run, entry)
    };
    parts.sort_by_key(|part| Reverse((part.leads, part.amount)));

    let sum: u64 = parts.iter().map(|part| part.amount).sum();
    assert_eq!(sum, entry.amount(), "the modes of {} must add up to the whole", entry.kind);
    parts
}

/// Diagnoses several entries, and joins the parts that share an explanation. The largest comes
/// first.
pub fn diagnose_all<'r, 'a>(
    run: &'r IndexedRun<'a>,
    entries: &[&Harmed],
) -> Vec<Diagnosis<'r, 'a>> {
    let mut wholes = FxHashMap::default();
    let mut parts = Vec::new();
    for entry in entries {
        let same_harm = *wholes.entry(harm_of(entry)).or_insert_with(|| same_harm(entry, entries));
        parts.extend(diagnose(run, entry).into_iter().map(|part| Diagnosis { same_harm, ..part }));
    }
    parts.sort_by_key(|part| part.order);

    // The explanations of a mirror differ by more than their deciding events.
    let (on_source, mut all): (Vec<_>, Vec<_>) =
        parts.into_iter().partition(|part| part.cluster == Side::Source);
    all.extend(join(on_source));
    all.sort_by_key(|part| Reverse((part.leads, part.amount)));
    all
}

fn harm_of(entry: &Harmed) -> (Harm, Side, Option<Name>) {
    (entry.kind, entry.scope.cluster, entry.scope.partition())
}

/// Counts the records of all entries that have the harm and the partition of `own`.
fn same_harm(own: &Harmed, entries: &[&Harmed]) -> Option<SameHarm> {
    let alike = entries.iter().filter(|entry| harm_of(entry) == harm_of(own));
    let records = alike.flat_map(|entry| entry.records());
    let first = records.clone().min_by_key(|record| record.order)?;

    // Several groups can skip or reprocess the same record.
    let values = BTreeSet::from_iter(records.map(|record| record.value));
    Some(SameHarm { records: values.len() as u64, first: first.value })
}

/// The records, or the part of a wait, that share a mode and its deciding event.
pub struct Diagnosis<'r, 'a> {
    /// `None` if no mode fits.
    pub mode: Option<Mode>,
    /// Milliseconds of a wait, and otherwise records or cases.
    pub amount: u64,
    /// It has the step that has decided a wait. Another mode may still have more of that wait.
    pub leads: bool,
    pub partition: Option<Name>,
    cluster: Side,
    /// One for each record. It is `None` where the offset is not known.
    offsets: Vec<Option<i64>>,
    /// The [order](HarmedRecord::order) of its first record.
    order: Option<usize>,
    same_harm: Option<SameHarm>,
    evidence: Evidence<'r, 'a>,
}

enum Evidence<'r, 'a> {
    None,
    /// The explanation of the first record or moment. Most are never told, so it is not yet
    /// verified.
    Draft(ExplanationBuilder<'r, 'a>),
    Told(Explanation),
}

impl<'r, 'a> Diagnosis<'r, 'a> {
    /// Its verified explanation, if it has one.
    pub fn tell(self) -> Option<Explanation> {
        match self.evidence {
            Evidence::None => None,
            Evidence::Told(explanation) => Some(explanation),
            Evidence::Draft(explanation) => Some(Explanation {
                same_fate: SameFate::of(&self.offsets),
                same_harm: self.same_harm.filter(|whole| whole.records > self.amount),
                ..explanation.end(self.mode)
            }),
        }
    }

    /// Gives a whole entry one mode, without an explanation.
    pub(crate) fn unexplained(entry: &Harmed, mode: Option<Mode>) -> Self {
        Diagnosis {
            mode,
            amount: entry.amount(),
            leads: false,
            partition: entry.scope.partition(),
            cluster: entry.scope.cluster,
            offsets: Vec::new(),
            order: entry.records().first().map(|record| record.order),
            same_harm: None,
            evidence: Evidence::None,
        }
    }

    /// Gives a whole entry the mode of an explanation.
    pub(crate) fn explained(entry: &Harmed, explanation: Option<Explanation>) -> Self {
        let Some(explanation) = explanation else { return Diagnosis::unexplained(entry, None) };
        let mode = explanation.mode;
        Diagnosis { evidence: Evidence::Told(explanation), ..Diagnosis::unexplained(entry, mode) }
    }

    /// The diagnosis of the records at these offsets.
    pub(crate) fn from_draft(
        explanation: ExplanationBuilder<'r, 'a>,
        mode: Option<Mode>,
        offsets: Vec<Option<i64>>,
    ) -> Self {
        Diagnosis {
            mode,
            amount: offsets.len() as u64,
            leads: false,
            partition: Some(explanation.partition),
            cluster: explanation.draft.cluster,
            offsets,
            order: None,
            same_harm: None,
            evidence: Evidence::Draft(explanation),
        }
    }

    /// Two parts share an explanation if this is equal.
    fn explanation_key(&self) -> impl Eq + std::hash::Hash + use<> {
        let explanation = match &self.evidence {
            Evidence::None => None,
            Evidence::Draft(explanation) => Some(&explanation.draft),
            Evidence::Told(explanation) => Some(explanation),
        };
        let explanation =
            explanation.map(|it| (it.harm.map(Harm::stated), it.is_bug(), it.decisive));
        (self.mode, self.partition, explanation)
    }

    fn absorb(&mut self, later: Diagnosis<'_, '_>) {
        self.amount += later.amount;
        self.offsets.extend(later.offsets);

        // Different checks may have found the records of one loss.
        if let (Evidence::Draft(own), Evidence::Draft(later)) = (&mut self.evidence, later.evidence)
        {
            for harm in later.draft.harm.into_iter().chain(later.draft.also) {
                own.draft.add_name(harm);
            }
        }
    }
}

/// Adds each part to the first one that shares its explanation.
fn join<'r, 'a>(parts: impl IntoIterator<Item = Diagnosis<'r, 'a>>) -> Vec<Diagnosis<'r, 'a>> {
    let mut joined: IndexMap<_, Diagnosis<'r, 'a>> = IndexMap::new();
    for part in parts {
        match joined.entry(part.explanation_key()) {
            Entry::Occupied(first) => first.into_mut().absorb(part),
            Entry::Vacant(free) => {
                free.insert(part);
            }
        }
    }
    joined.into_values().collect()
}

/// Whether the modes of a harm depend on the decisions of a group's coordinator. Apache Kafka does
/// not show those.
fn needs_coordinator(harm: Harm) -> bool {
    use Harm::*;
    matches!(harm, Stall | ProcessingDelay | CommitOutage | Unprocessed | Reprocessed | ReadDelay)
}

/// Gives each case of a failed check its own mode. If all have that of the check's worst
/// explanation, they share that explanation.
fn diagnose_check<'r, 'a>(
    run: &'r IndexedRun<'a>,
    entry: &Harmed,
    rule: CheckName,
) -> Vec<Diagnosis<'r, 'a>> {
    let whole = Diagnosis::explained(entry, run.broken(rule));
    // On Apache Kafka, check results have rulings of their own, which do not lead back to their
    // cases.
    if run.account.servers == Servers::Kafka {
        return vec![whole];
    }

    let ruling = entry.ruling.as_ref().expect("a check result has its ruling");
    let parts = match rule {
        CheckName::Anomaly(anomaly) => diagnose_anomaly(run, anomaly, ruling),
        // The mode of a violation follows from its ruling, which all cases of an entry share.
        CheckName::Violation(rule) => {
            let mut violations = run.outcome.violations.iter();
            let first = violations.find(|it| it.rule == rule && it.ruling.is_like(ruling));
            vec![Diagnosis::explained(entry, first.map(|it| run.tell_violation(it)))]
        }
    };

    if parts.iter().all(|part| part.mode == whole.mode) { vec![whole] } else { parts }
}

/// Diagnoses the cases of an anomaly that have this ruling. A loss has the mode of its record.
fn diagnose_anomaly<'r, 'a>(
    run: &'r IndexedRun<'a>,
    anomaly: Anomaly,
    ruling: &Ruling,
) -> Vec<Diagnosis<'r, 'a>> {
    let mut missing = FxHashMap::default();
    for entry in run.account.entries.iter().filter(|it| it.scope.cluster == Side::Source) {
        for record in entry.records() {
            if let Symptom::Missing(Absence { found_by: Some(_), .. }) = record.symptom {
                missing.entry((entry.scope.partition(), record.value)).or_insert((entry, record));
            }
        }
    }

    let cases = run.account.anomalies.evidence(anomaly).iter().enumerate();
    let own = cases.filter(|(_, evidence)| run.check().anomaly(anomaly, evidence).is_like(ruling));
    join(own.map(|(case, evidence)| {
        let partition = Name::of(evidence.key().unwrap_or_default());
        let lost_value = match evidence {
            check::Evidence::LostWrite(lost) => lost.value.as_u64(),
            check::Evidence::Unseen(unseen) => unseen.value.as_u64(),
            _ => None,
        };
        if let Some((entry, record)) = missing.get(&(Some(partition), lost_value)) {
            return diagnose_record(run, entry, record);
        }

        let mut explanation = ExplanationBuilder::new(run, Harm::from(anomaly), partition);
        let mode = explanation.decide_anomaly(anomaly, case);
        Diagnosis::from_draft(explanation, mode, vec![evidence.offset()])
    }))
}

fn diagnose_extent<'r, 'a>(run: &'r IndexedRun<'a>, entry: &Harmed) -> Vec<Diagnosis<'r, 'a>> {
    match entry.extent {
        Extent::Records(ref records) => {
            join(records.iter().map(|record| diagnose_record(run, entry, record)))
        }
        Extent::Backlog { first, has_passed, records } => {
            let mut explanation =
                begin(run, entry, entry.kind).about(Some(first.value), first.offset);
            explanation.draft.period = Some(run.period(first.from, first.until));
            let mode = explanation.decide_backlog(entry, first, has_passed);

            let mut offsets = vec![first.offset];
            offsets.resize(records as usize, None);
            vec![Diagnosis::from_draft(explanation, mode, offsets)]
        }
        Extent::Waits(ref waits) => diagnose_waits(run, entry, waits),
        Extent::Cases(_) if entry.kind == Harm::FatalError => diagnose_deaths(run, entry),
        Extent::Cases(_) if entry.kind == Harm::Hung => vec![diagnose_hang(run, entry)],
        Extent::Cases(_) => vec![Diagnosis::unexplained(entry, None)],
    }
}

fn begin<'r, 'a>(
    run: &'r IndexedRun<'a>,
    entry: &Harmed,
    name: Harm,
) -> ExplanationBuilder<'r, 'a> {
    let mut explanation =
        ExplanationBuilder::new(run, name, entry.scope.partition().unwrap_or_else(|| Name::of("")));
    explanation.draft.client = entry.scope.client;
    explanation
}

pub(crate) fn diagnose_record<'r, 'a>(
    run: &'r IndexedRun<'a>,
    entry: &Harmed,
    record: &HarmedRecord,
) -> Diagnosis<'r, 'a> {
    let name = name_of_explanation(entry.kind, record.symptom);
    let mut explanation = begin(run, entry, name).about(record.value, record.offset);
    let mode = explanation.decide_harmed_record(entry, record);

    let offset = record.offset.or(explanation.draft.offset);
    Diagnosis {
        order: Some(record.order),
        ..Diagnosis::from_draft(explanation, mode, vec![offset])
    }
}

/// An explanation names the harm to its record more exactly than a metric does.
fn name_of_explanation(kind: Harm, symptom: Symptom) -> Harm {
    match (kind, symptom) {
        (Harm::Compacted, _)
        | (Harm::Deleted, Symptom::Missing(Absence { acked_at: None, .. })) => kind,
        (_, Symptom::Missing(Absence { acked_at: None, .. })) => Harm::SentAndMissing,
        (_, Symptom::Missing(Absence { found_by, .. })) => found_by.map_or(Harm::Lost, Harm::from),
        (_, Symptom::Unconfirmed) => Harm::Unconfirmed,
        (_, Symptom::Anomaly { anomaly, .. }) => anomaly.into(),
        _ => kind,
    }
}

/// Divides waits among the pieces of their paths. Waits that follow each other without a gap have
/// one path, and the longest path leads.
fn diagnose_waits<'r, 'a>(
    run: &'r IndexedRun<'a>,
    entry: &Harmed,
    waits: &[(Period, Waiter)],
) -> Vec<Diagnosis<'r, 'a>> {
    let waits = &with_whole_outages(waits);
    let mut paths = Vec::new();
    for unbroken in waits.chunk_by(|(one, _), (next, _)| one.until == next.from) {
        let mut pieces = Vec::new();
        for &(period, waiter) in unbroken {
            let Some(subject) = subject_of(entry, period, waiter) else {
                return vec![Diagnosis::unexplained(entry, None)];
            };
            pieces.extend(run.pieces_of(subject));
        }
        paths.push(pieces);
    }

    let length = |pieces: &[Piece]| pieces.iter().map(|it| it.period.length()).sum::<Duration>();
    paths.sort_by_key(|pieces| Reverse(length(pieces)));
    let mut longest = paths[0].clone();
    let leading = *run.leading(&longest);

    // The pieces have the whole milliseconds of each period. Its fractions may make a few more.
    let rest_ms = entry.amount() - paths.iter().flatten().map(|it| it.length_ms).sum::<u64>();
    if paths.len() == 1 {
        longest[0].length_ms += rest_ms;
    }

    let key = |piece: &Piece| (piece.mode, piece.subject.partition, piece.decisive);
    let mut alike: IndexMap<_, Vec<&Piece>> = IndexMap::from([(key(&leading), Vec::new())]);
    for piece in paths.iter().flatten() {
        alike.entry(key(piece)).or_default().push(piece);
    }

    let mut parts = Vec::new();
    for same in alike.into_values() {
        let leads = parts.is_empty();
        let piece = if leads { &leading } else { telling(&same) };
        let mut explanation = explain_piece(run, entry, waits, piece);
        if leads {
            let pieces = longest.clone();
            explanation.when_told(move |it| it.draft.path = Some(it.run.path_of(&pieces)));
        }

        let amount = same.iter().map(|piece| piece.length_ms).sum();
        let part = Diagnosis::from_draft(explanation, piece.mode, Vec::new());
        parts.push(Diagnosis { amount, leads, ..part });
    }

    parts[0].amount += rest_ms;
    parts
}

/// Returns `None` for a wait across the clusters of a mirror, which has no path.
fn subject_of(entry: &Harmed, period: Period, waiter: Waiter) -> Option<Subject> {
    let mut partition = entry.scope.partition();
    let waiting = match waiter {
        Waiter::Producer(own) => {
            partition = Some(own.partition);
            let outage = Period { from: own.from.at, until: own.until.at };
            Waiting::Producer { producer: own.producer, outage }
        }
        Waiter::Send { .. } => Waiting::Send { producer: entry.scope.machine()? },
        Waiter::Member => Waiting::Member(entry.scope.machine()?),
        Waiter::Group { partition: own } => {
            partition = Some(own);
            Waiting::Group(entry.scope.group()?)
        }
        Waiter::Record(wait) => Waiting::Record { group: entry.scope.group()?, wait },
        Waiter::Reader => Waiting::Reader(entry.scope.machine()?),
        Waiter::Commit(outage) => Waiting::Commit(outage.member),
        Waiter::Failover { .. } => return None,
    };
    Some(Subject { waiting, partition: partition.unwrap_or_else(|| Name::of("")), period })
}

/// The explanation of one piece of these `waits`.
fn explain_piece<'r, 'a>(
    run: &'r IndexedRun<'a>,
    entry: &Harmed,
    waits: &[(Period, Waiter)],
    piece: &Piece,
) -> ExplanationBuilder<'r, 'a> {
    let wait = waits.iter().find(|(period, _)| *period == piece.subject.period);
    let &(period, waiter) = wait.expect("a piece is of a wait");
    let waiting = subject_of(entry, period, waiter).expect("that wait has a path");

    let mut explanation = ExplanationBuilder::new(run, entry.kind, waiting.partition);
    explanation.draft.client = entry.scope.client;
    explanation.draft.period = Some(period);
    explanation.note_waiter(waiter);
    explanation.decide_party(piece.subject, piece.party, piece.now);
    explanation
}

impl ExplanationBuilder<'_, '_> {
    /// Decides the mode of one record.
    fn decide_harmed_record(&mut self, entry: &Harmed, record: &HarmedRecord) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let group = entry.scope.group();
        let HarmedRecord { value, offset, .. } = *record;

        match record.symptom {
            Symptom::Missing(_) => self.decide_record(value?, offset, entry.ruling.clone()),
            Symptom::NotWritten | Symptom::Unconfirmed => {
                self.note_life(value?, run.check().copies_of(&partition, value?).first());
                self.decide_failure(*run.errors.get(&(partition, value?))?)
            }
            Symptom::Anomaly { anomaly, case } => self.decide_anomaly(anomaly, case),
            Symptom::Passed => self.decide_skip(group?, offset?, value?),
            Symptom::GivenUp => self.decide_given_up(group?, offset?, DeadLetter::Absent),
            Symptom::DeadLettered { at } => {
                let record = GroupRecord { group: group?, partition, offset: offset?, value };
                self.decide_dead_letter(record, at)
            }
            Symptom::ProcessedTwice { at } => self.decide_repetition(group?, offset?, at),
            Symptom::Overtaken { at, newer_at } => {
                self.decide_reordering(group?, at, newer_at, entry.kind == Harm::Reordered)
            }
            // Only programs and mirrors have these, and `diagnose` does not bring them here.
            Symptom::NotReached | Symptom::DiffersOnTarget => None,
        }
    }

    /// Decides why a group never processed the first record of its backlog.
    fn decide_backlog(&mut self, entry: &Harmed, first: Wait, has_passed: bool) -> Option<Mode> {
        let group = entry.scope.group()?;
        if has_passed {
            return self.decide_skip(group, first.offset?, first.value);
        }

        self.note_never_processed(group, first.value);
        self.note_waiter(Waiter::Record(first));
        let period = self.run.period(first.from, first.until);
        self.decide_by_path(Waiting::Record { group, wait: first }, period)
    }

    /// Adds who has waited, and the events between which it has.
    fn note_waiter(&mut self, waiter: Waiter) {
        match waiter {
            Waiter::Producer(outage) => {
                self.draft.client = Some(Client::Machine(outage.producer));
                self.draft.period = Some(Period { from: outage.from.at, until: outage.until.at });
                let fact = Fact::NoAcks {
                    producer: outage.producer,
                    partition: outage.partition,
                    from_ms: self.run.ms(outage.from.at),
                    until_ms: self.run.ms(outage.until.at),
                };
                self.say(Role::Subject, fact);
                self.note_steps([outage.from.event, outage.until.event]);
            }
            Waiter::Send { value, sent, acked } => {
                self.draft.value = Some(value);
                self.note_steps([sent, acked]);
            }
            Waiter::Record(wait) => {
                self.draft.value = Some(wait.value);
                self.draft.offset = wait.offset;
                self.note_steps([wait.sent, wait.until].into_iter().chain(wait.acked));
            }
            Waiter::Commit(outage) => self.note_steps([outage.first.event, outage.last.event]),
            Waiter::Member | Waiter::Group { .. } | Waiter::Reader | Waiter::Failover { .. } => {}
        }
    }
}
