//! The modes of records that were harmed between two clusters. The target's own events are not in
//! the trace, so its losses have one mode.

mod ways;

use std::collections::BTreeMap;

use faultline_account::{Extent, Harmed, Waiter};
use faultline_config::{Isolation, OffsetReset};
use faultline_protocol::Placement;
use faultline_scenario::{FailoverOffsets, MIRROR, Workload};
use faultline_statement::{Fact, Mode, Role};
use faultline_timeline::Metric;
use faultline_timeline::mirror::Case;
use faultline_trace::{MirrorEvent, TraceKind, on_target};
use faultline_world::name::Name;

use self::ways::{Crossings, Distance, Way};
use crate::explanation::ExplanationBuilder;
use crate::settings::Owner;
use crate::{Diagnosis, IndexedRun};

impl<'a> IndexedRun<'a> {
    /// Divides an entry on the target among the ways in which its records were harmed.
    pub(crate) fn diagnose_on_target<'r>(&'r self, entry: &Harmed) -> Vec<Diagnosis<'r, 'a>> {
        let Extent::Waits(waits) = &entry.extent else {
            return self.diagnose_values(entry, entry.records().iter().map(|record| record.value));
        };

        // The explanation of a failover follows the first record that the group processed after it.
        let [(_, Waiter::Failover { first })] = waits[..] else {
            unreachable!("a target has no other wait than the failover")
        };
        let mut parts = self.diagnose_values(entry, [first].into_iter());
        parts[0].amount = entry.amount();
        parts
    }

    fn diagnose_values<'r>(
        &'r self,
        entry: &Harmed,
        values: impl Iterator<Item = Option<u64>>,
    ) -> Vec<Diagnosis<'r, 'a>> {
        let mirror = self.variant.mirror.as_ref().expect("only a mirror has a target");
        let harm = entry.kind.metric().expect("all harm on a target has a metric");
        let crossings = Crossings::of(self, mirror);

        let mut ways: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut untraced = 0;
        for value in values {
            let Some((value, partition)) =
                value.and_then(|it| Some((it, crossings.partition_of(it)?)))
            else {
                untraced += 1;
                continue;
            };
            let case = Case { harm, value, group: entry.scope.group() };
            let way = crossings.way(case).unwrap_or(Way::NotKnown);
            let offset = crossings.stored(value).map(|(_, stored)| stored.offset.0);
            ways.entry((partition, way)).or_default().push((offset, case));
        }

        let mut parts = Vec::new();
        for ((partition, way), cases) in ways {
            let &(offset, first) =
                cases.iter().min_by_key(|(offset, _)| *offset).expect("a way has a case");
            let mut explanation = ExplanationBuilder::new(self, entry.kind, partition)
                .about(Some(first.value), offset);
            explanation.draft.cluster = entry.scope.cluster;
            explanation.note_crossing(&crossings, first);
            let mode = explanation.decide_way(&crossings, first, way);
            explanation.note_steps(crossings.failover);

            let offsets = cases.iter().map(|(offset, _)| *offset).collect();
            parts.push(Diagnosis::from_draft(explanation, mode, offsets));
        }

        if untraced > 0 {
            let mut part = Diagnosis::unexplained(entry, None);
            part.amount = untraced;
            parts.push(part);
        }
        parts
    }

    /// The values that a group has processed after a failover. No explanation of the source may
    /// call them never processed.
    pub(crate) fn processed_on_target(&self, group: Name) -> Vec<u64> {
        let group_of = |machine| self.group_of(Name::of(on_target(machine)?));
        let deliveries = self.outcome.timeline.deliveries().iter();
        let own = deliveries.filter(|delivery| group_of(&delivery.machine) == Some(group));
        own.filter_map(|delivery| delivery.value).collect()
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Adds the harm, and the life of the record on both clusters.
    fn note_crossing(
        &mut self,
        crossings: &Crossings<'_, '_>,
        Case { harm, value: record, group }: Case,
    ) {
        let partition = self.partition;
        let send = self.run.send(self.partition, record, usize::MAX);

        match (harm, group, crossings.destination(record)) {
            (Metric::Lost | Metric::MirrorMissing | Metric::Failed, _, Some(copy)) => {
                let partition = crossings.mirror.host(&copy).into();
                self.say(Role::Subject, Fact::ReadBack { partition, record, is_read: false });
            }
            (Metric::MirrorAborted | Metric::MirrorExtra, ..) => {
                self.say(Role::Subject, Fact::ReadBack { partition, record, is_read: false })
            }
            (Metric::Skipped | Metric::Unprocessed, Some(group), _) if send.is_some() => {
                self.say(Role::Subject, Fact::NeverProcessed { group, partition, record })
            }
            _ => {}
        }

        self.note_steps(send.and_then(|send| send.outcome));
        self.note_steps(crossings.events(record).filter(|at| crossings.group_at(*at) == group));
        self.note_steps(crossings.copies(record));
    }

    /// Decides the mode of a record by the step at which it was harmed.
    fn decide_way(&mut self, crossings: &Crossings<'_, '_>, case: Case, way: Way) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let value = case.value;

        match way {
            Way::Unwritten => {
                let send = run.send(partition, value, usize::MAX)?;
                let is_cut_off = crossings
                    .failover
                    .is_some_and(|at| send.outcome.is_none_or(|ended| ended > at));
                self.show(Role::Step, send.sent);
                match run.errors.get(&(partition, value)) {
                    _ if is_cut_off => self.decide(crossings.failover?, Mode::Cutover),
                    Some(ended) => self.decide_failure(*ended),
                    None => self.decide_never_appended(value, run.machine(send.sent)),
                }
            }
            Way::Removed(removal) => {
                let (_, stored) = crossings.stored(value)?;
                let record = crossings.records.get(&value)?;
                self.note_copies(&stored);
                self.follow_all(
                    crossings.copies(value).chain(crossings.stop_in(stored.event.0..removal)),
                );

                let deletion = run.outcome.timeline.deletion(partition, stored.offset.0);
                if deletion.is_some_and(|deleted| deleted.event <= removal) {
                    self.decide_deletion(stored.offset.0)
                } else {
                    self.decide_loss(&stored, record.sent?.producer, record.acked())
                }
            }
            Way::OffsetReused => {
                let (former, other, stored) = crossings.predecessor(value)?;
                self.follow_all([
                    crossings.copies(other).next()?,
                    run.fate(former, &stored).event()?,
                ]);
                Some(Mode::LogReplaced)
            }
            Way::Behind => {
                let (_, stored) = crossings.stored(value)?;
                self.decide_behind(crossings, stored.event.0)
            }
            Way::LostByTarget(noticed) => {
                self.follow_all(crossings.copies(value));
                self.decide(noticed, Mode::LostByTarget)
            }
            Way::Aborted => {
                self.note_transaction_of(run.send(partition, value, usize::MAX)?.sent);
                self.follow_all(crossings.copies(value));
                self.note_initial_setting(Owner::Mirror, "consumer.isolation.level");
                let reads_aborted = crossings.config.isolation == Isolation::ReadUncommitted;
                if reads_aborted { Some(Mode::AbortedRecordsRead) } else { None }
            }
            Way::Recopied(placed) => {
                self.follow_all(crossings.stop_in(crossings.copies(value).next()?..placed));
                self.note_initial_setting(Owner::Mirror, "offset.flush.interval.ms");
                self.decide(placed, Mode::ApplicationSentAgain)
            }
            Way::Unacknowledged => self.decide_unacknowledged_copy(crossings, value),
            Way::Began(began, distance) => {
                self.decide_start_on_target(crossings, case, began, distance)
            }
            Way::Unplaced => self.decide_unplaced(crossings, case),
            Way::Continued(first) => {
                self.follow(first);
                self.decide(crossings.failover?, Mode::Cutover)
            }
            Way::NotKnown => None,
        }
    }

    /// Decides why the target has more copies of a record than it acknowledged.
    fn decide_unacknowledged_copy(
        &mut self,
        crossings: &Crossings<'_, '_>,
        value: u64,
    ) -> Option<Mode> {
        let copied = crossings.copies(value).next()?;
        let is_held = |at: &usize| matches!(crossings.step(*at), Some(MirrorEvent::Held { .. }));
        self.follow_all(crossings.events(value).filter(is_held));

        // A mirror that stopped has sent the record again. One that kept running has retried it.
        let (_, stored) = crossings.stored(value)?;
        if let Some(stop) = crossings.stop_in(stored.event.0..copied) {
            return self.decide(stop, Mode::ApplicationSentAgain);
        }
        let mode = self.decide(copied, Mode::RetryWithoutIdempotence);
        if crossings.config.is_exactly_once { None } else { mode }
    }

    /// Decides why a group never had a position on the target. A missing offset explains that only
    /// if all members have `auto.offset.reset=none`.
    fn decide_unplaced(&mut self, crossings: &Crossings<'_, '_>, case: Case) -> Option<Mode> {
        let members = self.run.members(case.group?);
        self.follow(crossings.failover?);

        let can_reset = members.iter().any(|member| {
            let config = self.run.workload(*member).and_then(Workload::consumer_config);
            config.is_none_or(|config| config.auto_offset_reset != OffsetReset::None)
        });
        if can_reset {
            return None;
        }
        self.decide_without_offset(crossings, case, *members.first()?)
    }

    /// Decides why the mirror never reached the record of this append.
    fn decide_behind(&mut self, crossings: &Crossings<'_, '_>, appended: usize) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;

        self.follow_all(crossings.last_copies.get(&partition).copied());
        self.follow_all(crossings.failover);
        self.follow_all(crossings.last(|_, step| matches!(step, MirrorEvent::Failed { .. })));
        let end = crossings.failover.unwrap_or(run.trace.count() - 1);
        let resumed =
            crossings.last(|at, step| at < end && matches!(step, MirrorEvent::Placed { .. }));
        self.follow_all(crossings.stop_in(resumed.unwrap_or(0)..end));

        // The mirror may be cut off, or the source may have committed nothing more.
        let mirror = Name::of(MIRROR);
        let now = run.trace[appended].at;
        if run.is_held_up(mirror, now) {
            self.note_hold(mirror, now);
        } else {
            self.decide_link(
                mirror,
                run.leader(partition, appended),
                run.period(appended, appended),
                now,
            );
        }

        if !crossings.is_found(partition) {
            let key = match crossings.config.topic_refresh_interval {
                Some(_) => "refresh.topics.interval.seconds",
                None => "refresh.topics.enabled",
            };
            self.note_initial_setting(Owner::Mirror, key);
        }
        Some(Mode::NotYetMirrored)
    }

    /// Decides why a group began on the wrong side of a record.
    fn decide_start_on_target(
        &mut self,
        crossings: &Crossings<'_, '_>,
        case: Case,
        began: usize,
        distance: Distance,
    ) -> Option<Mode> {
        let group = case.group?;
        let partition = self.partition;
        let offset = self.draft.offset;
        let MirrorEvent::Resumed { copy, to, by } = crossings.step(began)? else { return None };

        self.follow_all([crossings.failover?, began]);
        self.note_steps(crossings.last(|_, step| step == MirrorEvent::Synced { group, copy, to }));

        match distance {
            Distance::Uncommitted => {
                self.say_at(
                    Role::Cause,
                    crossings.failover?,
                    Fact::NotCommitted { group, partition, offset: offset? },
                );
                return Some(Mode::ProcessedNotCommitted);
            }
            Distance::Stale(translated) => {
                self.follow(translated);
                self.note_intervals(crossings.commit_beyond(group, partition, offset?)?);
            }
            Distance::Translated(translated) if case.harm == Metric::Reprocessed => {
                self.follow(translated);
                self.note_initial_setting(Owner::Mirror, "offset.lag.max");
            }
            Distance::Translated(translated) => {
                self.follow(translated);
                let commit = crossings
                    .commit_beyond(group, partition, offset?)
                    .filter(|at| *at < translated)?;
                return self.decide(commit, Mode::CommitBeforeProcessing);
            }
            Distance::Untranslated if by == Placement::Committed => {
                let seeks = matches!(self.run.variant.failover()?, FailoverOffsets::Timestamp(_));
                return if seeks { Some(Mode::OffsetsMoved) } else { None };
            }
            Distance::Untranslated => {
                return self.decide_without_offset(crossings, case, crossings.client_at(began));
            }
        }
        Some(Mode::OffsetTranslation)
    }

    /// Tells the first step that a group's offset did not take on its way to the target.
    fn decide_without_offset(
        &mut self,
        crossings: &Crossings<'_, '_>,
        case: Case,
        member: Name,
    ) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let config = &crossings.config;
        let group = case.group?;
        self.note_client_setting(member, "auto.offset.reset");

        // No mirror gives a group an offset in a topic that only the target has.
        if !crossings.records.contains_key(&case.value) {
            return Some(Mode::StartedAtLatest);
        }

        let starts_at_once = |member| run.workload(member).is_some_and(|it| it.start().is_zero());
        let found = crossings.last(|_, step| step == MirrorEvent::Found { group });
        let keys: &[&str] = match run.variant.failover()? {
            FailoverOffsets::Timestamp(_) => return Some(Mode::OffsetsMoved),
            FailoverOffsets::Synced if config.group_sync_interval.is_none() => {
                &["sync.group.offsets.enabled"]
            }
            _ if config.checkpoint_interval.is_none() => &["emit.checkpoints.enabled"],
            _ if !config.copies_group(&group) => &["groups", "groups.exclude"],
            // The frames of a command do not show which groups it knows, or what it has translated.
            _ if crossings.mirror.command.is_some() => return Some(Mode::OffsetTranslation),
            _ if found.is_some() || run.members(group).into_iter().any(starts_at_once) => &[],
            _ if config.group_refresh_interval.is_none() => &["refresh.groups.enabled"],
            _ => &["refresh.groups.interval.seconds"],
        };
        for key in keys {
            self.note_initial_setting(Owner::Mirror, key);
        }
        if !keys.is_empty() {
            return Some(Mode::OffsetTranslation);
        }

        // No setting stood in the way, so show how far the offset has come.
        let translation = crossings.last(|_, step| match step {
            MirrorEvent::Translated { group: by, partition: of, .. } => {
                by == group && of == partition
            }
            _ => false,
        });
        if let Some(translated) = translation {
            self.follow(translated);
        } else if let Some(commit) = crossings.commit_beyond(group, partition, 0) {
            self.note_intervals(commit);
        } else {
            let fact = Fact::NotCommitted { group, partition, offset: 0 };
            self.say_at(Role::Cause, crossings.failover?, fact);
        }
        Some(Mode::OffsetTranslation)
    }

    /// Names the timers that carry the offset of a commit to the target.
    fn note_intervals(&mut self, commit: usize) {
        self.show(Role::Step, commit);
        self.note_initial_setting(Owner::Mirror, "emit.checkpoints.interval.seconds");
        if self.run.variant.failover() == Some(FailoverOffsets::Synced) {
            self.note_initial_setting(Owner::Mirror, "sync.group.offsets.interval.seconds");
        }
    }
}

impl Crossings<'_, '_> {
    /// The partition of a record on the source, or else on the target.
    fn partition_of(&self, value: u64) -> Option<Name> {
        match self.records.get(&value) {
            Some(record) => Some(record.partition),
            None => Some(self.mirror.host(&self.destination(value)?).into()),
        }
    }

    /// The last stop of the mirror among some events.
    fn stop_in(&self, events: std::ops::Range<usize>) -> Option<usize> {
        self.run.last_event(MIRROR.into(), events, |what| matches!(what, TraceKind::Stopped { .. }))
    }
}
