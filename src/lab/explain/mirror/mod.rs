//! Begins the stories of records that were harmed between two clusters. The causes within the
//! source are those of any other story. The target's own events are not in the trace, so a chain
//! that leads to one of its brokers ends as not known.

mod ways;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::{Isolation, OffsetReset};
use faultline_protocol::Placement;
use faultline_scenario::{
    Action, AdminAction, FailoverOffsets, MIRROR, NetworkAction, ProcessAction, Workload,
};
use faultline_statement::{Fact, Law, Role};
use faultline_timeline::Figure;
use faultline_timeline::mirror::Case;
use faultline_trace::on_target;
use faultline_trace::{MirrorEvent, TraceKind};
use faultline_world::name::Name;

use self::ways::{Crossings, Distance, Way};
use crate::cases::same_fate;
use crate::obstacles::Effect;
use crate::run::Period;
use crate::settings::Owner;
use crate::story::Story;
use crate::waiting::ROUND_TRIP;
use crate::{Explanation, Harm, Run};

/// Replication on both clusters takes less than this, unless something holds it up.
const REPLICATION: Duration = Duration::from_millis(200);

impl Run<'_> {
    /// Tells one record for each way in which records were harmed between the clusters. The worst
    /// harm comes first, and then the way with most records.
    pub fn across(&self) -> Vec<Explanation> {
        let Some((mirror, result)) =
            self.variant.mirror.as_ref().zip(self.outcome.timeline.failover())
        else {
            return Vec::new();
        };
        let (all, mut ways) = (Crossings::of(self, mirror), BTreeMap::<_, Vec<_>>::new());
        for case in result.cases {
            let on_source = all.records.get(&case.value).map(|record| record.partition);
            let Some(partition) =
                on_source.or_else(|| Some(mirror.host(&all.destination(case.value)?).into()))
            else {
                continue;
            };
            let way = all.way(case).unwrap_or(Way::NotKnown);
            let offset = all.stored(case.value).map(|(_, stored)| stored.offset.0);
            ways.entry((case.harm, case.group, partition, way)).or_default().push((offset, case));
        }
        let mut told =
            Vec::from_iter(ways.into_iter().filter_map(|((harm, _, partition, way), cases)| {
                let &(offset, case) = cases.iter().min_by_key(|(offset, _)| *offset)?;
                let mut story =
                    Story::new(self, Harm::of(harm), partition).about(Some(case.value), offset);
                story.told.is_across = true;
                story.crossing(&all, case);
                story.told.is_known = story.way(&all, case, way).is_some() && story.told.is_known;
                story.steps(all.failover);
                Some(Explanation {
                    same_fate: same_fate(cases.iter().map(|(offset, _)| *offset)),
                    ..story.end()
                })
            }));
        told.sort_by_key(|story| (story.harm, Reverse(story.same_fate.records)));
        told
    }

    /// The values that a group has processed after a failover. No story of the source may call them
    /// never processed.
    pub(crate) fn processed_on_target(&self, group: Name) -> Vec<u64> {
        let is_member = |machine| on_target(machine).and_then(|it| self.group_of(Name::of(it)));
        let all = self.outcome.timeline.deliveries().iter();
        all.filter(|it| is_member(&it.machine) == Some(group)).filter_map(|it| it.value).collect()
    }
}

/// The methods that return an `Option` return `None` where the chain of causes breaks.
impl Story<'_, '_> {
    /// Adds the harm, and the life of the record on both clusters.
    fn crossing(&mut self, all: &Crossings<'_, '_>, Case { harm, value: record, group }: Case) {
        let (partition, send) = (self.partition, self.run.send(self.partition, record, usize::MAX));
        match (harm, group.filter(|_| send.is_some()), all.destination(record)) {
            (Figure::Lost | Figure::MirrorMissing | Figure::Failed, _, Some(copy)) => {
                let partition = all.mirror.host(&copy).into();
                self.say(Role::Subject, Fact::ReadBack { partition, record, is_read: false });
            }
            (Figure::MirrorAborted | Figure::MirrorExtra, ..) => {
                self.say(Role::Subject, Fact::ReadBack { partition, record, is_read: false })
            }
            (Figure::Skipped | Figure::Unprocessed, Some(group), _) => {
                self.say(Role::Subject, Fact::NeverProcessed { group, partition, record })
            }
            _ => {}
        }
        self.steps(send.and_then(|send| send.outcome));
        self.steps(
            all.events(record).filter(|at| all.group_at(*at) == group).chain(all.copies(record)),
        );
    }

    fn way(&mut self, all: &Crossings<'_, '_>, case: Case, way: Way) -> Option<()> {
        let (run, partition, value) = (self.run, self.partition, case.value);
        match way {
            Way::Unwritten => self.unwritten(all, value)?,
            Way::Removed(removal) => {
                let (_, stored) = all.stored(value)?;
                self.fate(&stored);
                if !self.follow_all(all.copies(value))
                    && run.period(stored.event.0, removal).length() > all.flight()
                {
                    self.unavailable(partition, MIRROR.into(), run.period(stored.event.0, removal))
                        .then_some(())?;
                }
                self.note(Law::CopiesByOffset);
            }
            Way::OffsetReused => self.reused_offset(all, value)?,
            Way::Behind => self.behind(all, all.stored(value)?.1.event.0)?,
            Way::LostByTarget(noticed) => {
                self.follow_all(all.copies(value).chain([noticed]));
                self.note(Law::CopiesByOffset);
            }
            Way::Aborted => {
                self.transaction_of(run.send(partition, value, usize::MAX)?.sent);
                self.follow_all(all.copies(value));
                (all.config.isolation == Isolation::ReadUncommitted).then_some(())?;
                self.set_by(Owner::Mirror, "consumer.isolation.level", 0);
            }
            Way::Recopied(placed) => {
                self.follow(placed);
                self.follow(all.stop_in(all.copies(value).next()?..placed)?);
                self.setting(Role::Cause, Owner::Mirror, "offset.flush.interval.ms");
            }
            Way::Unacknowledged => {
                self.note(Law::MirrorRetries);
                self.follow(all.stop_in(all.stored(value)?.1.event.0..all.copies(value).next()?)?);
            }
            Way::Began(began, distance) => self.began(all, case, began, distance)?,
            Way::Unplaced => {
                let resets = |member: &Name| match run.workload(*member) {
                    Some(Workload::Consume { config, .. }) => {
                        config.auto_offset_reset != OffsetReset::None
                    }
                    Some(Workload::Produce { .. }) | None => true,
                };
                let members = run.members(case.group?);
                self.follow(all.failover?);
                self.without_offset(
                    all,
                    case,
                    *members.first().filter(|_| !members.iter().any(resets))?,
                )?;
            }
            Way::Continued(first) => self.outage(all, first)?,
            Way::NotKnown => {}
        }
        Some(())
    }

    /// Tells how a record got an offset that the mirror had already passed.
    fn reused_offset(&mut self, all: &Crossings<'_, '_>, value: u64) -> Option<()> {
        let ((former, other, stored), partition) = (all.predecessor(value)?, self.partition);
        let (copied, removal) =
            (all.copies(other).next()?, self.run.fate(former, &stored).event()?);
        self.follow_all([copied, removal]);
        let passes = |step| match step {
            MirrorEvent::Placed { partition: of, offset, .. } => {
                of == partition && offset > stored.offset.0
            }
            _ => false,
        };
        match all.last(|at, step| at > removal && passes(step)) {
            Some(placed) => {
                _ = self.follow_all(all.stop_in(copied..placed).into_iter().chain([placed]))
            }
            None => {
                _ = self.uncopied_in(all, self.run.period(removal, all.stored(value)?.1.event.0))
            }
        }
        self.note(Law::CopiesByOffset);
        Some(())
    }

    /// Tells why a group stood still until its `first` processing on the target.
    fn outage(&mut self, all: &Crossings<'_, '_>, first: usize) -> Option<()> {
        let (run, failover) = (self.run, all.failover?);
        self.follow_all([failover, first]);
        let (last, partition) =
            run.trace.range(0..first).rev().find_map(|(at, event)| match event.what {
                TraceKind::Processed { partition, .. }
                    if all.group_at(at) == all.group_at(first) =>
                {
                    Some((at, partition))
                }
                _ => None,
            })?;
        let (before, after) = (run.period(last, failover), run.period(failover, first));
        let joining = all.mirror.target.config.groups.initial_rebalance_delay * 2 + ROUND_TRIP;
        self.show(Role::Step, last);
        let is_source_told =
            before.length() <= ROUND_TRIP || self.unavailable(partition, run.machine(last), before);
        let is_target_told = after.length() <= joining || self.target_down(all, after);
        (is_source_told && is_target_told).then_some(())
    }

    /// Follows whatever kept the mirror from copying in a period. Returns whether there is
    /// anything.
    fn uncopied_in(&mut self, all: &Crossings<'_, '_>, period: Period) -> bool {
        let waits_for_commit = all.config.isolation == Isolation::ReadCommitted;
        self.target_down(all, period) | self.unavailable(self.partition, MIRROR.into(), period)
            || waits_for_commit && self.open_transaction(period)
    }

    /// Follows the faults that had taken all brokers of the target away for a third of a period, if
    /// there are any.
    fn target_down(&mut self, all: &Crossings<'_, '_>, period: Period) -> bool {
        use ProcessAction::{Crash, Pause, PowerLoss};
        let run = self.run;
        let brokers = Vec::from_iter(
            (1..=all.mirror.target.brokers).map(|id| all.mirror.host(&format!("broker-{id}"))),
        );
        let takes_all = |action: &Action, hit: &[String]| {
            matches!(
                action,
                Action::Process(Crash | Pause | PowerLoss { .. })
                    | Action::Network(NetworkAction::Isolate)
            ) && brokers.iter().all(|broker| hit.contains(broker))
        };
        let lasts = |start: &usize| {
            let until = run.fault_end(*start).map_or(run.outcome.ended_at, |end| run.trace[end].at);
            period
                .within(Period { from: run.trace[*start].at, until })
                .is_some_and(|it| it.length() * 3 >= period.length())
        };
        self.follow_all(
            run.faults(usize::MAX)
                .filter(|(_, action, hit)| takes_all(action, hit))
                .map(|it| it.0)
                .filter(lasts),
        )
    }

    /// A failover ends the sends that still wait for the source.
    fn unwritten(&mut self, all: &Crossings<'_, '_>, value: u64) -> Option<()> {
        let send = self.run.send(self.partition, value, usize::MAX)?;
        let Some(failover) = all.failover.filter(|at| send.outcome > Some(*at)) else {
            self.unappended(&send);
            return Some(());
        };
        self.show(Role::Step, send.sent);
        self.follow(failover);
        let wait = self.run.period(send.sent, failover);
        (wait.length() <= REPLICATION
            || self.unavailable(self.partition, self.run.machine(send.sent), wait))
        .then_some(())
    }

    /// Tells why the mirror never reached the record of this append.
    fn behind(&mut self, all: &Crossings<'_, '_>, appended: usize) -> Option<()> {
        let (run, partition) = (self.run, self.partition);
        self.steps(all.last_copies.get(&partition).copied());
        if self.follow_all(all.last(|_, step| matches!(step, MirrorEvent::Failed { .. }))) {
            return None;
        }
        self.follow_all(all.failover);
        if !all.is_found(partition) {
            self.requested(appended, partition, |it| {
                matches!(it, AdminAction::CreatePartitions { .. })
            })
            .then_some(())?;
            let Some(interval) = all.config.topic_refresh_interval else {
                self.set_by(Owner::Mirror, "refresh.topics.enabled", 0);
                return Some(());
            };
            return self.timers(all, appended, &[("refresh.topics.interval.seconds", interval)]);
        }
        self.by_rule(Law::CopiesLater);
        let wait = run.period(appended, all.failover?);
        if wait.length() <= all.flight() { Some(()) } else { self.uncopied_throughout(all, wait) }
    }

    /// An outage that began long after a wait did does not explain why the mirror was still waiting
    /// then.
    fn uncopied_throughout(&mut self, all: &Crossings<'_, '_>, wait: Period) -> Option<()> {
        let at_first =
            Period { until: wait.until.min(wait.from + all.flight() + ROUND_TRIP), ..wait };
        let [first, rest] = [at_first, wait].map(|period| self.uncopied_in(all, period));
        (first && rest).then_some(())
    }

    /// Tells why a group began on the wrong side of a record.
    fn began(
        &mut self,
        all: &Crossings<'_, '_>,
        case: Case,
        began: usize,
        distance: Distance,
    ) -> Option<()> {
        let (group, partition, offset) = (case.group?, self.partition, self.told.offset);
        let MirrorEvent::Resumed { copy, to, by } = all.step(began)? else { return None };
        self.follow_all([all.failover?, began]);
        self.steps(all.last(|_, step| step == MirrorEvent::Synced { group, copy, to }));
        match distance {
            Distance::Uncommitted => self.say_at(
                Role::Cause,
                all.failover?,
                Fact::NotCommitted { group, partition, offset: offset? },
            ),
            Distance::Stale(translated) => {
                self.follow(translated);
                self.intervals(all, all.commit_beyond(group, partition, offset?)?)?;
            }
            Distance::Translated(translated) if case.harm == Figure::Reprocessed => {
                self.follow(translated);
                self.by_rule(Law::RoundsDown);
                self.mention(Owner::Mirror, "offset.lag.max");
            }
            Distance::Translated(translated) => {
                self.follow(translated);
                self.follow(
                    all.commit_beyond(group, partition, offset?).filter(|at| *at < translated)?,
                );
                self.by_rule(Law::BelowCommit);
            }
            Distance::Untranslated if by == Placement::Committed => {
                matches!(self.run.variant.failover()?, FailoverOffsets::Timestamp(_))
                    .then(|| self.by_rule(Law::ByTimestamp))?
            }
            Distance::Untranslated => self.without_offset(all, case, all.client_at(began))?,
        }
        Some(())
    }

    /// Tells the first step that a group's offset did not take on its way to the target.
    fn without_offset(&mut self, all: &Crossings<'_, '_>, case: Case, member: Name) -> Option<()> {
        let (run, partition, config, group) = (self.run, self.partition, &all.config, case.group?);
        self.set_by(Owner::Client(member), "auto.offset.reset", 0);
        // No mirror gives a group an offset in a topic that only the target has.
        if !all.records.contains_key(&case.value) {
            return Some(());
        }
        let starts_at_once = |member| run.workload(member).is_some_and(|it| it.start().is_zero());
        let found = all.last(|_, step| step == MirrorEvent::Found { group });
        let keys: &[&str] = match run.variant.failover()? {
            FailoverOffsets::Timestamp(_) => return None,
            FailoverOffsets::Synced if config.group_sync_interval.is_none() => {
                &["sync.group.offsets.enabled"]
            }
            _ if config.checkpoint_interval.is_none() => &["emit.checkpoints.enabled"],
            _ if !config.copies_group(&group) => &["groups", "groups.exclude"],
            // The frames of a command do not show which groups it knows, or what it has translated.
            _ if all.mirror.command.is_some() => return None,
            _ if found.is_some() || run.members(group).into_iter().any(starts_at_once) => &[],
            _ if config.group_refresh_interval.is_none() => &["refresh.groups.enabled"],
            _ if let Some(commit) = all.commit_beyond(group, partition, 0) => {
                return self.timers(
                    all,
                    commit,
                    &[("refresh.groups.interval.seconds", config.group_refresh_interval?)],
                );
            }
            _ => &[],
        };
        for key in keys {
            self.set_by(Owner::Mirror, key, 0);
        }
        let is_own = |step| match step {
            MirrorEvent::Translated { group: by, partition: of, .. } => {
                (by, of) == (group, partition)
            }
            _ => false,
        };
        let translated = all.last(|_, step| is_own(step));
        match (all.commit_beyond(group, partition, 0), translated.and_then(|at| all.step(at))) {
            _ if !keys.is_empty() => {}
            (_, Some(MirrorEvent::Translated { to: None, .. })) => {
                self.follow_all(translated);
                self.note(Law::NeedsSync);
                return None;
            }
            (None, _) => self.say_at(
                Role::Cause,
                all.failover?,
                Fact::NotCommitted { group, partition, offset: 0 },
            ),
            (Some(commit), _) => {
                self.intervals(all, found.map_or(commit, |found| found.max(commit)))?
            }
        }
        Some(())
    }

    /// Tells why the offset of this commit had not reached the target.
    fn intervals(&mut self, all: &Crossings<'_, '_>, commit: usize) -> Option<()> {
        let mut timers =
            vec![("emit.checkpoints.interval.seconds", all.config.checkpoint_interval?)];
        if self.run.variant.failover()? == FailoverOffsets::Synced {
            timers.push(("sync.group.offsets.interval.seconds", all.config.group_sync_interval?));
        }
        self.show(Role::Step, commit);
        self.timers(all, commit, &timers)
    }

    /// Tells why periodic work had not followed an event by the failover. Its timers explain a wait
    /// only up to the sum of their intervals, and only if the mirror ran. Something else must have
    /// held up the rest.
    fn timers(
        &mut self,
        all: &Crossings<'_, '_>,
        since: usize,
        timers: &[(&str, Duration)],
    ) -> Option<()> {
        let (run, wait) = (self.run, self.run.period(since, all.failover?));
        let outage = run.between([MIRROR.into(); 2], wait).find(|it| {
            !matches!(it.effect, Effect::Slows(_)) && it.period.within(wait) == Some(wait)
        });
        if self.follow_all(outage.map(|it| it.event)) {
            return Some(());
        }
        let due = wait.from
            + timers.iter().map(|(_, interval)| *interval).sum::<Duration>()
            + all.flight();
        if wait.until > due + ROUND_TRIP {
            self.uncopied_throughout(all, Period { from: due, ..wait })?;
        }
        for (key, _) in timers {
            self.set_by(Owner::Mirror, key, 0);
        }
        Some(())
    }
}

impl Crossings<'_, '_> {
    /// The longest time from an append to its copy, if nothing is in the way. A fetch may just have
    /// left.
    fn flight(&self) -> Duration {
        self.mirror.latency * 3 + REPLICATION
    }

    /// The last stop of the mirror among some events.
    fn stop_in(&self, events: std::ops::Range<usize>) -> Option<usize> {
        self.run
            .life(MIRROR.into(), events)
            .rfind(|(_, what)| matches!(what, TraceKind::Stopped { .. }))
            .map(|(at, _)| at)
    }
}
