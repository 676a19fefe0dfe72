//! Finds the step between two clusters at which a record was harmed.

use std::collections::BTreeMap;

use faultline_config::mirror::MirrorConfig;
use faultline_judge::Stored;
use faultline_protocol::{Placement, TopicPartition};
use faultline_scenario::{FailoverOffsets, Mirror};
use faultline_timeline::Figure;
use faultline_timeline::mirror::{Case, Records};
use faultline_trace::MirrorEvent::{self, *};
use faultline_trace::TraceKind;
use faultline_trace::on_target;
use faultline_world::name::Name;

use crate::Run;

/// The records of one way share a story. Its numbers are events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    /// No leader of the source appended the record.
    Unwritten,
    /// The source lost or deleted it at this event.
    Removed(usize),
    /// The mirror had copied another record from its offset.
    OffsetReused,
    /// The mirror had not reached it when it stopped.
    Behind,
    LostByTarget(usize),
    Aborted,
    /// The mirror returned to its saved position at this event, and copied the record again.
    Recopied(usize),
    /// The target has more copies than it acknowledged.
    Unacknowledged,
    /// The group began on the target at this event, on the wrong side of the record.
    Began(usize, Distance),
    /// The group never had a position in its partition on the target.
    Unplaced,
    /// The group began its work on the target at this event.
    Continued(usize),
    NotKnown,
}

/// The part of the distance between a group's last record on the source and its first on the
/// target.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Distance {
    /// The group had processed the record, and had not committed it.
    Uncommitted,
    /// It had committed the record, after the offset that this event translated.
    Stale(usize),
    /// The offset that this event translated was beyond the record.
    Translated(usize),
    /// The position was no translated offset.
    Untranslated,
}

/// The events of a mirror and its target.
pub(super) struct Crossings<'r, 'a> {
    pub run: &'r Run<'a>,
    pub mirror: &'a Mirror,
    pub config: MirrorConfig,
    pub records: Records,
    /// The start of the fault `failover`.
    pub failover: Option<usize>,
    /// The last acknowledged copy from each partition.
    pub last_copies: BTreeMap<Name, usize>,
    /// The events that name each value. They include its processings on both clusters.
    by_value: BTreeMap<u64, Vec<usize>>,
    /// The first record that was copied from each offset of the source, by the name of the copy.
    by_offset: BTreeMap<(Name, i64), (Name, u64)>,
    /// The commits of each group in each partition of the source, with their offsets.
    commits: BTreeMap<(Name, Name), Vec<(usize, i64)>>,
    /// The events that name no record.
    decisions: Vec<(usize, MirrorEvent)>,
}

impl<'r, 'a> Crossings<'r, 'a> {
    pub fn of(run: &'r Run<'a>, mirror: &'a Mirror) -> Self {
        let failover = run
            .faults(usize::MAX)
            .find(|(_, action, _)| action.failover().is_some())
            .map(|(at, ..)| at);
        let (config, records) = (mirror.config(), run.outcome.timeline.mirrored_records());
        let (last_copies, by_value, by_offset, commits, decisions) = Default::default();
        let mut all = Self {
            run,
            mirror,
            config,
            records,
            failover,
            last_copies,
            by_value,
            by_offset,
            commits,
            decisions,
        };
        for (at, event) in run.trace.numbered() {
            match event.what {
                TraceKind::Mirror(Copied { partition, offset, value, copy, .. }) => {
                    all.by_value.entry(value).or_default().push(at);
                    all.by_offset.entry((copy, offset)).or_insert((partition, value));
                    all.last_copies.insert(partition, at);
                }
                TraceKind::Mirror(Sent { value, .. } | Held { value, .. })
                | TraceKind::Processed { value: Some(value), .. } => {
                    all.by_value.entry(value).or_default().push(at)
                }
                TraceKind::Committed { partition, offset }
                    if let Some(group) = all.group_at(at) =>
                {
                    all.commits.entry((group, partition)).or_default().push((at, offset))
                }
                TraceKind::Mirror(SyncRead { .. }) => {}
                TraceKind::Mirror(decision) => all.decisions.push((at, decision)),
                _ => {}
            }
        }
        all
    }

    /// The name in the scenario of the client of an event, on either cluster.
    pub fn client_at(&self, at: usize) -> Name {
        let machine = self.run.machine(at);
        on_target(&machine).map_or(machine, Name::of)
    }

    fn is_on_target(&self, at: usize) -> bool {
        on_target(&self.run.machine(at)).is_some()
    }

    pub fn group_at(&self, at: usize) -> Option<Name> {
        self.run.group_of(self.client_at(at))
    }

    pub fn step(&self, at: usize) -> Option<MirrorEvent> {
        if let TraceKind::Mirror(step) = self.run.trace[at].what { Some(step) } else { None }
    }

    pub fn events(&self, value: u64) -> impl DoubleEndedIterator<Item = usize> {
        self.by_value.get(&value).into_iter().flatten().copied()
    }

    pub fn copies(&self, value: u64) -> impl DoubleEndedIterator<Item = usize> {
        self.events(value).filter(|at| matches!(self.step(*at), Some(Copied { .. })))
    }

    /// The last event that names no record and `matches`.
    pub fn last(&self, matches: impl Fn(usize, MirrorEvent) -> bool) -> Option<usize> {
        self.decisions.iter().rfind(|(at, step)| matches(*at, *step)).map(|(at, _)| *at)
    }

    /// The first commit of a group on the source that is beyond an offset.
    pub fn commit_beyond(&self, group: Name, partition: Name, offset: i64) -> Option<usize> {
        self.commits
            .get(&(group, partition))?
            .iter()
            .find(|(_, next)| *next > offset)
            .map(|(at, _)| *at)
    }

    /// The partition of the target in which a record is or should be.
    pub fn destination(&self, value: u64) -> Option<Name> {
        let Some(record) = self.records.get(&value) else {
            return self.events(value).find_map(|at| {
                if let Sent { copy, .. } = self.step(at)? { Some(copy) } else { None }
            });
        };
        let source = TopicPartition::parse(&record.partition)?;
        Some(TopicPartition::new(&self.config.copy_of(&source.topic), source.partition).name)
    }

    /// The partition of a record on the source, and its append there.
    pub fn stored(&self, value: u64) -> Option<(Name, Stored)> {
        let record = self.records.get(&value)?;
        Some((record.partition, self.run.copy(record.partition, value, record.offset)?))
    }

    /// The partition, value and append of the other record that the mirror has copied from the
    /// offset of this one.
    pub fn predecessor(&self, value: u64) -> Option<(Name, u64, Stored)> {
        let (_, own) = self.stored(value)?;
        let &(partition, other) = self.by_offset.get(&(self.destination(value)?, own.offset.0))?;
        Some((
            partition,
            other,
            self.run
                .copy(partition, other, Some(own.offset.0))
                .filter(|it| it.event.0 < own.event.0)?,
        ))
    }

    pub fn way(&self, Case { harm, value, group }: Case) -> Option<Way> {
        match harm {
            Figure::Lost | Figure::MirrorMissing | Figure::Failed => self.absence(value),
            Figure::MirrorAborted => Some(Way::Aborted),
            Figure::MirrorExtra => self.removal(value).map(Way::Removed),
            Figure::MirrorDuplicated => self.duplication(value),
            Figure::Skipped => self.skip(group?, value),
            Figure::Reprocessed => self.repetition(group?, value),
            Figure::Unprocessed => self
                .positions(group?, self.destination(value)?)
                .next()
                .is_none()
                .then_some(Way::Unplaced),
            Figure::Rto => self
                .events(value)
                .find(|at| self.is_on_target(*at) && self.group_at(*at) == group)
                .map(Way::Continued),
            _ => None,
        }
    }

    fn removal(&self, value: u64) -> Option<usize> {
        let (partition, stored) = self.stored(value)?;
        self.run.fate(partition, &stored).event()
    }

    fn absence(&self, value: u64) -> Option<Way> {
        let copy = self.destination(value)?;
        let is_acknowledged =
            |at| matches!(self.step(at), Some(Copied { .. } | Sent { to: Some(_), .. }));
        if self.events(value).any(is_acknowledged) {
            let loss = self.last(|_, step| step == TargetLost { copy }).map(Way::LostByTarget);
            // A copy in a transaction counts only when the mirror has committed that.
            return loss.or(self.config.is_exactly_once.then_some(Way::Behind));
        }
        self.records.get(&value)?;
        let Some((partition, stored)) = self.stored(value) else { return Some(Way::Unwritten) };
        let has_stopped = self.last(|_, step| matches!(step, FailedOver | Failed { .. })).is_some();

        if self.predecessor(value).is_some() {
            Some(Way::OffsetReused)
        } else if !self.is_found(partition) || has_stopped && !self.has_passed(partition, &stored) {
            Some(Way::Behind)
        } else {
            self.removal(value).map(Way::Removed)
        }
    }

    /// Whether the mirror's position has moved beyond a record. It moves with a copy, and when it
    /// is set.
    fn has_passed(&self, partition: Name, stored: &Stored) -> bool {
        let newest = self.last_copies.get(&partition).and_then(|at| self.appended(*at));
        let is_beyond = |step| {
            matches!(
                step,
                Placed { partition: of, offset, .. } if of == partition && offset > stored.offset.0
            )
        };
        newest >= Some(stored.event.0)
            || self.last(|at, step| at > stored.event.0 && is_beyond(step)).is_some()
    }

    /// Whether the mirror may have begun to read a partition of this name. A command does not say
    /// so.
    pub fn is_found(&self, partition: Name) -> bool {
        let plain = |name: Name| TopicPartition::parse(&name).map(TopicPartition::plain);
        self.mirror.command.is_some()
            || self
                .last(|_, step| {
                    matches!(
                        step,
                        Placed { partition: of, .. } if plain(of) == plain(partition)
                    )
                })
                .is_some()
    }

    /// The append on the source of the record that an event has copied.
    fn appended(&self, copied: usize) -> Option<usize> {
        let Copied { partition, offset, value, .. } = self.step(copied)? else { return None };
        Some(self.run.copy(partition, value, Some(offset))?.event.0)
    }

    fn duplication(&self, value: u64) -> Option<Way> {
        let (first, last) = (self.copies(value).next()?, self.copies(value).next_back()?);
        let Copied { partition, offset, .. } = self.step(last)? else { return None };
        let goes_back = |step| {
            matches!(
                step,
                Placed { partition: of, offset: from, .. } if of == partition && from <= offset
            )
        };
        match first == last {
            true => Some(Way::Unacknowledged),
            false => self
                .last(|at, step| at < last && goes_back(step))
                .filter(|at| first < *at)
                .map(Way::Recopied),
        }
    }

    /// The offsets at which the target has a record.
    fn places(&self, value: u64) -> impl Iterator<Item = i64> {
        self.events(value)
            .filter_map(|at| if let Held { to, .. } = self.step(at)? { Some(to) } else { None })
    }

    /// The positions that a group has set in a partition of the target.
    fn positions(&self, group: Name, copy: Name) -> impl DoubleEndedIterator<Item = (usize, i64)> {
        self.decisions.iter().filter_map(move |&(at, step)| match step {
            Resumed { copy: of, to, .. } if of == copy && self.group_at(at) == Some(group) => {
                Some((at, to))
            }
            _ => None,
        })
    }

    fn skip(&self, group: Name, value: u64) -> Option<Way> {
        let place = self.places(value).max()?;
        let (began, _) =
            self.positions(group, self.destination(value)?).next().filter(|(_, to)| *to > place)?;
        Some(Way::Began(
            began,
            self.translation(began, value)
                .map_or(Distance::Untranslated, |it| Distance::Translated(it.0)),
        ))
    }

    fn repetition(&self, group: Name, value: u64) -> Option<Way> {
        let (began, position) = self.positions(group, self.destination(value)?).next()?;
        let first = self.events(value).find(|at| self.group_at(*at) == Some(group))?;
        let is_ahead = self.places(value).all(|place| place >= position);
        let (true, &TraceKind::Processed { partition, offset, .. }) =
            (is_ahead && !self.is_on_target(first), &self.run.trace[first].what)
        else {
            return self.duplication(value).filter(|_| self.places(value).count() > 1);
        };
        // The story tells of the acknowledged copy. A resent record may have been processed in a
        // deleted topic instead.
        let (_, told) = self.stored(value).filter(|(of, _)| *of == partition)?;
        let distance = match self.translation(began, value) {
            Some((at, translated)) if offset < translated => Distance::Translated(at),
            _ if self.commit_beyond(group, partition, offset.min(told.offset.0)).is_none() => {
                Distance::Uncommitted
            }
            Some((at, _)) => Distance::Stale(at),
            None => Distance::Untranslated,
        };
        Some(Way::Began(began, distance))
    }

    /// The last translation that gave a group the position at which it began, with its offset on
    /// the source.
    fn translation(&self, began: usize, value: u64) -> Option<(usize, i64)> {
        let Resumed { to: position, by: Placement::Committed, .. } = self.step(began)? else {
            return None;
        };
        let wanted = (self.group_at(began)?, self.records.get(&value)?.partition, Some(position));
        let found = self.decisions.iter().rev().find_map(|&(at, step)| match step {
            Translated { group, partition, offset, to } if (group, partition, to) == wanted => {
                Some((at, offset))
            }
            _ => None,
        });
        found
            .filter(|_| !matches!(self.run.variant.failover(), Some(FailoverOffsets::Timestamp(_))))
    }
}
