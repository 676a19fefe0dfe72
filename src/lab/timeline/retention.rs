//! Decides which events a run keeps beside its timeline.
//!
//! A small run keeps all. When it outgrows its limit, it drops the events that the rows of its
//! records repeat, and the routine of coordinators' logs. When it outgrows the limit again, it
//! keeps none. A story or the player then runs the seed again, and keeps only its [`Subject`].

use std::collections::BTreeSet;

use faultline_trace::{OperationError, Trace, TraceEvent, TraceKind};
use faultline_world::name::Name;
use itertools::Itertools as _;
use rustc_hash::FxHashSet;

use crate::logs::is_internal;
use crate::records::Record;
use crate::{Moment, Timeline};

/// The most events that a run keeps by default. They take about 40 MB, and no shipped scenario has
/// half as many.
pub const EVENTS_MAX: usize = 300_000;

/// The events that a reader needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    Everything,
    /// All events of these partitions, and all others that are not
    /// [routine](TraceKind::is_routine).
    Partitions(BTreeSet<Name>),
}

impl Subject {
    pub fn has(&self, partition: Name) -> bool {
        // A record on a mirror's target may have come from any partition.
        !matches!(self, Subject::Partitions(partitions) if !partitions.contains(&partition))
            || faultline_trace::on_target(&partition).is_some()
    }

    /// Whether it has all events of `other`.
    pub fn includes(&self, other: &Subject) -> bool {
        match other {
            Subject::Everything => *self == Subject::Everything,
            Subject::Partitions(partitions) => {
                partitions.iter().all(|partition| self.has(*partition))
            }
        }
    }

    fn needs(&self, what: &TraceKind) -> bool {
        !what.is_routine() || what.partition().is_none_or(|partition| self.has(partition))
    }
}

/// The events that a run keeps at present.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Retention {
    /// Those of a subject, however many they are.
    Subject(Subject),
    /// All, up to this number.
    UpTo(usize),
    /// Those that the timeline cannot give back, up to this number.
    Thinned(usize),
    Nothing,
}

impl Retention {
    /// For a run that cannot be repeated cheaply.
    pub const ALL: Retention = Retention::Subject(Subject::Everything);

    /// Adds the next event to `trace`, or only to its digests. `timeline` has applied the event.
    #[inline]
    pub fn add(&mut self, event: TraceEvent, trace: &mut Trace, timeline: &Timeline) {
        let is_kept = match self {
            Retention::UpTo(_) => true,
            Retention::Subject(subject) => subject.needs(&event.what),
            Retention::Thinned(_) => !timeline.can_spare(trace.count(), &event),
            Retention::Nothing => false,
        };
        if is_kept {
            trace.push(event)
        } else {
            trace.skip(&event)
        }
        match *self {
            Retention::UpTo(limit) if trace.kept().len() > limit => {
                trace.retain(|number, event| !timeline.can_spare(number, event));
                *self = Retention::Thinned(limit);
            }
            Retention::Thinned(limit) if trace.kept().len() > limit => {
                *trace = trace.with_events(std::iter::empty());
                *self = Retention::Nothing;
            }
            _ => {}
        }
    }

    /// The events of a subject, from a thinned `trace` and its timeline. Returns `None` if that
    /// takes another run.
    pub fn restore(&self, subject: &Subject, trace: &Trace, timeline: &Timeline) -> Option<Trace> {
        let (Retention::Thinned(_), Subject::Partitions(partitions)) = (self, subject) else {
            return None;
        };
        if partitions.iter().any(|partition| is_internal(partition)) {
            return None;
        }
        let partitions: FxHashSet<Name> = partitions.iter().copied().collect();
        let records = timeline.records().filter(|record| partitions.contains(&record.partition));
        // Events are large, so only their numbers and their records' names are sorted.
        let mut steps = Vec::new();
        for record in records {
            let Some((sent, value)) = record.sent.zip(record.value) else { continue };
            steps.extend(
                [sent.placed]
                    .into_iter()
                    .chain(record.written)
                    .map(|at| (at.event, record.partition, value)),
            );
        }
        steps.sort_unstable_by_key(|(number, ..)| *number);
        let restored = steps.into_iter().filter_map(|(number, partition, value)| {
            Some((number, timeline.record(partition, value)?.event(number)?))
        });
        let kept = trace.numbered().filter(|(_, event)| subject.needs(&event.what));
        let all = kept
            .map(|(number, event)| (number, event.clone()))
            .merge_by(restored, |a, b| a.0 <= b.0);
        Some(trace.with_events(all.dedup_by(|a, b| a.0 == b.0)))
    }
}

impl Default for Retention {
    fn default() -> Retention {
        Retention::UpTo(EVENTS_MAX)
    }
}

impl Timeline {
    fn can_spare(&self, number: usize, event: &TraceEvent) -> bool {
        match event.what {
            // A poll may fill in a missing offset later, so such an acknowledgement could not be
            // restored.
            TraceKind::Sent { partition, value }
            | TraceKind::Acked { partition, value, offset: Some(_) }
            | TraceKind::Unknown { partition, value, .. } => {
                self.record(partition, value).and_then(|record| record.event(number)).as_ref()
                    == Some(event)
            }
            ref what => {
                what.is_routine()
                    && what.partition().is_some_and(|partition| is_internal(&partition))
            }
        }
    }
}

impl Record {
    /// The event with this number, if it is the first send of the record or its first
    /// acknowledgement.
    fn event(&self, number: usize) -> Option<TraceEvent> {
        let (partition, value, sent) = (self.partition, self.value?, self.sent?);
        let (Moment { event, at }, what) = match self.acked() {
            _ if sent.placed.event == number => (sent.placed, TraceKind::Sent { partition, value }),
            Some(acked) => (acked, TraceKind::Acked { partition, value, offset: self.offset }),
            None => (
                self.written?,
                TraceKind::Unknown { partition, value, error: OperationError::NotAwaited },
            ),
        };
        (event == number).then_some(TraceEvent { at, machine: sent.producer, what, because: None })
    }
}
