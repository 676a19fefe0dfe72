//! Follows a partition back through the rebalance that gave it to its owner.
//!
//! For example, a member crashes, and another one gets its partition. From the end:
//!
//! 1. The new owner has waited for the join of its group.
//! 2. The coordinator has recorded for which member that join has waited last.
//! 3. That member has learned of the rebalance with its heartbeat.
//! 4. The rebalance began when the session of the crashed member had ended.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use faultline_account::Period;
use faultline_config::GroupProtocol;
use faultline_protocol::observe::{GroupEvent, Limit, Observation, RebalanceReason};
use faultline_statement::Mode;
use faultline_timeline::groups::Wait as RecordWait;
use faultline_trace::{Awaited, MemberEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;

use super::party::{Party, Waiting};
use super::walk::{Piece, REACTION, Release, Walk};
use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::settings::Owner;
use crate::waiting::{CoordinatorOf, ROUND_TRIP, ROUTINE};

/// A member has got a partition, or has given it up.
#[derive(Clone, Copy)]
pub(crate) struct Handover {
    at: Time,
    member: Name,
    is_gain: bool,
}

fn group_event(what: &TraceKind) -> Option<&GroupEvent> {
    let TraceKind::Observed(Observation::Group(_, event)) = what else { return None };
    Some(event)
}

impl IndexedRun<'_> {
    /// The member that has last got a partition, unless it has given it up. An evicted member may
    /// still believe that it has the partition too.
    pub(crate) fn owner(&self, group: Name, partition: Name, now: Time) -> Option<Name> {
        let all = self.handovers(group, partition);
        let earlier = &all[..all.partition_point(|it| it.at <= now)];
        let member = earlier.iter().rfind(|it| it.is_gain)?.member;
        let last = earlier.iter().rfind(|it| it.member == member)?;
        if last.is_gain { Some(member) } else { None }
    }

    /// The member that has ended the wait of a record although it had lost the partition, if it had
    /// got that partition by `now`. From then on, the record has waited for nobody else. A share
    /// group has no owners.
    pub(crate) fn former_owner(
        &self,
        group: Name,
        partition: Name,
        wait: RecordWait,
        now: Time,
    ) -> Option<Name> {
        let end = &self.trace[wait.until];
        let is_processing = matches!(end.what, TraceKind::Processed { .. });
        if !is_processing
            || self.is_share_group(group)
            || self.owner(group, partition, end.at) == Some(end.machine)
        {
            return None;
        }

        let gain = self.last_gain(group, partition, end.machine, end.at)?;
        if gain < now { Some(end.machine) } else { None }
    }

    /// The last time up to `now` at which a member has got a partition.
    pub(crate) fn last_gain(
        &self,
        group: Name,
        partition: Name,
        member: Name,
        now: Time,
    ) -> Option<Time> {
        let all = self.handovers(group, partition);
        Some(all.iter().rfind(|it| it.is_gain && it.member == member && it.at <= now)?.at)
    }

    fn handovers(&self, group: Name, partition: Name) -> Rc<[Handover]> {
        let mut known = self.handovers.borrow_mut();
        let all = known.entry((group, partition));
        all.or_insert_with(|| self.collect_handovers(group, partition).into()).clone()
    }

    fn collect_handovers(&self, group: Name, partition: Name) -> Vec<Handover> {
        let members = BTreeSet::from_iter(self.members(group));
        let mut owners = BTreeSet::new();
        let mut all = Vec::new();
        for &event in self.assignments.iter().filter(|at| members.contains(&self.machine(**at))) {
            let member = self.machine(event);
            let is_gain = match &self.trace[event].what {
                TraceKind::Member(MemberEvent::Owns { partitions }) => {
                    partitions.contains(&partition)
                }
                _ => false,
            };

            let has_changed = if is_gain { owners.insert(member) } else { owners.remove(&member) };
            if has_changed {
                all.push(Handover { at: self.trace[event].at, member, is_gain });
            }
        }
        all
    }

    /// The event with which the last rebalance of a member's group began, before another event.
    fn last_rebalance(&self, member: Name, before: usize) -> Option<usize> {
        let is_start = |what: &_| matches!(group_event(what), Some(GroupEvent::Rebalance { .. }));
        self.last_event(member, 0..before, is_start)
    }

    /// The setting for the time between the heartbeats of a member, and its value.
    fn heartbeat(&self, member: Name) -> Option<(Owner, &'static str, Duration)> {
        let config = self.workload(member)?.consumer_config()?;
        let of_cluster = self.variant.cluster.config.groups.consumer_heartbeat_interval;
        Some(match config.group_protocol {
            GroupProtocol::Consumer => {
                (Owner::Cluster, "group.consumer.heartbeat.interval.ms", of_cluster)
            }
            GroupProtocol::Classic => {
                (Owner::Client(member), "heartbeat.interval.ms", config.heartbeat_interval)
            }
        })
    }

    fn has_consumer_protocol(&self, member: Name) -> bool {
        let config = self.workload(member).and_then(|workload| workload.consumer_config());
        config.is_some_and(|config| config.group_protocol == GroupProtocol::Consumer)
    }

    /// The event at which a timer has ended the membership of a `member`. It can be the `event` of
    /// the coordinator, or the one just before with which the member has left.
    fn eviction(&self, member: Name, event: usize) -> Option<usize> {
        if self.timer_behind(event, &member).is_some() {
            return Some(event);
        }
        let lately = self.round_trip_before(self.trace[event].at)..event;
        self.last_event(member, lately, |what| *what == TraceKind::Member(MemberEvent::PollOverdue))
    }

    /// Whether a member has had a wait in a period that is `wanted`, as a whole or in a partition.
    fn has_waited(
        &self,
        member: Name,
        place: Option<Name>,
        period: Period,
        is_wanted: impl Fn(Awaited) -> bool,
    ) -> bool {
        let Some(all) = self.waits.get(&(member, place)) else { return false };
        let later = &all[all.partition_point(|wait| wait.period.until < period.from)..];
        let mut during = later.iter().take_while(|wait| wait.period.from < period.until);
        during.any(|wait| is_wanted(wait.awaited))
    }
}

/// Whether a healthy member has this wait too.
fn is_routine(awaited: Awaited) -> bool {
    matches!(awaited, Awaited::Fetch | Awaited::Poll | Awaited::Processing)
}

impl Walk<'_, '_> {
    /// Turns to the party that was waited for just before the cursor.
    pub(super) fn turn(&mut self) {
        let Some(group) = self.run.waiting_group(self.subject.waiting) else { return };
        if self.run.is_share_group(group) {
            return;
        }

        self.party = self.late_seeker().unwrap_or(self.party);
        if matches!(self.party, Party::Seeker(_)) && self.is_still_awaited() {
            return;
        }
        if self.is_about_record_itself(group) {
            self.party = Party::Waiter;
            return;
        }

        let next = self.last_of_join().or_else(|| self.party_of_handover(group));
        self.party = next.unwrap_or(self.party);
        self.party = self.cause_of_rebalance().unwrap_or(self.party);
        if !self.is_still_awaited() {
            self.party = Party::Waiter;
        }
    }

    /// If a member's session has begun at the cursor because it has only then found a coordinator
    /// that was working already.
    fn late_seeker(&self) -> Option<Party> {
        let Party::Coordinator(member) = self.party else { return None };
        let lately = Period::before(self.cursor, ROUTINE);
        let has_sought = self.run.has_waited(member, None, lately, |it| it == Awaited::Coordinator);
        if has_sought && !self.is_still_awaited() { Some(Party::Seeker(member)) } else { None }
    }

    /// Whether no handover matters just before the cursor: the record fails on every member, is
    /// with a former owner, or has only just been written.
    fn is_about_record_itself(&self, group: Name) -> bool {
        let (run, partition) = (self.run, self.subject.partition);
        if run.blocking_failure(group, partition, run.after(self.cursor)).is_some() {
            return !matches!(self.subject.waiting, Waiting::Member(_));
        }

        let Waiting::Record { wait, .. } = self.subject.waiting else { return false };
        let written_at = run.trace[run.end_of_send(wait)].at;
        let was_late = written_at > wait.since + REACTION;
        run.former_owner(group, partition, wait, self.cursor).is_some()
            || (was_late && Period::before(self.cursor, ROUTINE).has(written_at))
    }

    pub(super) fn followed_member(&self) -> Option<Name> {
        match self.party {
            Party::Member(member) | Party::Joiner { member, .. } | Party::Seeker(member) => {
                Some(member)
            }
            Party::Waiter | Party::Delay { .. } | Party::Removed { .. } | Party::Coordinator(_) => {
                None
            }
        }
    }

    /// The party that the walk follows before a `piece`.
    pub(super) fn party_before(&self, piece: Piece) -> Party {
        let run = self.run;
        let group = run.waiting_group(self.subject.waiting);
        let in_group = |client: Option<Name>| {
            client.filter(|client| group.is_some() && run.group_of(*client) == group)
        };
        let Release::Timer(timer) = piece.release else { return self.party };

        // A new coordinator gives each member a whole session.
        let event = run.timer(timer);
        if matches!(event.limit, Limit::MemberSession | Limit::ConsumerSession) {
            return in_group(event.about).map_or(Party::Waiter, Party::Coordinator);
        }
        match (self.party, in_group(Some(run.machine(timer)))) {
            (Party::Waiter, Some(member)) => Party::Member(member),
            (party, _) => party,
        }
    }

    /// If a join has ended at the cursor, and the piece after it has waited for that join.
    fn last_of_join(&self) -> Option<Party> {
        let run = self.run;
        let wait = self.pieces.last()?.blocker.wait?;
        if wait.awaited != Awaited::Rebalance {
            return None;
        }

        let moment = run.during(Period { from: self.cursor, until: self.cursor });
        let mut events = run.machine_events(wait.client, moment).rev();
        let (event, last) = events.find_map(|(at, what)| match group_event(what)? {
            GroupEvent::JoinEnded { last } => Some((at, last)),
            _ => None,
        })?;

        let rebalance = run.last_rebalance(wait.client, event)?;
        let Some(member) = last.as_deref().map(Name::of) else {
            return Some(Party::Delay { member: wait.client, rebalance });
        };
        run.workload(member)?;
        Some(match run.eviction(member, event) {
            Some(event) => Party::Removed { member, event },
            None => Party::Joiner { member, rebalance },
        })
    }

    /// If the partition has changed hands at the cursor. Under the consumer protocol (KIP-848), its
    /// next owner has waited for the previous one to give it up.
    fn party_of_handover(&self, group: Name) -> Option<Party> {
        let run = self.run;
        let all = run.handovers(group, self.subject.partition);
        let handover = all.iter().rfind(|handover| handover.at == self.cursor)?;
        let member = handover.member;

        match self.party {
            Party::Joiner { member: next, rebalance } if run.has_consumer_protocol(next) => {
                if handover.is_gain {
                    None
                } else {
                    Some(Party::Joiner { member, rebalance })
                }
            }
            Party::Waiter if self.is_unwritten() => None,
            Party::Waiter | Party::Member(_) if handover.is_gain => {
                let rebalance = run.last_rebalance(member, run.after(self.cursor))?;
                Some(Party::Joiner { member, rebalance })
            }
            _ => None,
        }
    }

    /// Whether the subject is a record that still waits for its producer.
    fn is_unwritten(&self) -> bool {
        let Waiting::Record { wait, .. } = self.subject.waiting else { return false };
        self.cursor <= self.run.trace[self.run.end_of_send(wait)].at
    }

    /// If the cursor has reached the start of the rebalance that the walk follows.
    fn cause_of_rebalance(&self) -> Option<Party> {
        let run = self.run;
        let (Party::Joiner { rebalance, .. } | Party::Delay { rebalance, .. }) = self.party else {
            return None;
        };
        if run.trace[rebalance].at < self.cursor {
            return None;
        }

        // A member that was stuck already would not have joined an earlier rebalance either.
        let is_stuck = |awaited| !is_routine(awaited) && awaited != Awaited::Rebalance;
        if let Some(member) = self.followed_member()
            && (run.trace[rebalance].at > self.cursor
                || run.has_waited(member, None, Period::before(self.cursor, ROUTINE), is_stuck))
        {
            return Some(Party::Member(member));
        }

        let Some(GroupEvent::Rebalance { client, reason }) =
            group_event(&run.trace[rebalance].what)
        else {
            return None;
        };
        let member = Name::of(client);
        if run.workload(member).is_none() {
            return Some(Party::Waiter);
        }

        use RebalanceReason::{Joined, Rejoined, Resubscribed, Returned};
        Some(match run.eviction(member, rebalance) {
            Some(event) => Party::Removed { member, event },
            None if matches!(reason, Joined | Rejoined | Resubscribed | Returned) => {
                Party::Member(member)
            }
            None => Party::Waiter,
        })
    }

    fn is_still_awaited(&self) -> bool {
        let run = self.run;
        match self.party {
            Party::Waiter | Party::Delay { .. } => true,
            Party::Member(member) => self.was_held_up(member, ROUTINE),
            Party::Joiner { member, rebalance } => {
                let Some((.., interval)) = run.heartbeat(member) else { return false };
                let lately = Period::before(self.cursor, interval + REACTION);
                lately.has(run.trace[rebalance].at)
                    || run.has_waited(member, None, lately, |_| true)
                    || self.was_held_up(member, lately.length())
            }
            Party::Removed { event, .. } => run.trace[event].at <= self.cursor,
            Party::Coordinator(_) => self.look(self.cursor.before(ROUND_TRIP)).mode.is_some(),
            Party::Seeker(_) => self.look(self.cursor.before(ROUTINE)).mode.is_some(),
        }
    }

    /// Whether a fault, a timer or a wait has held a member up within this `time` of the cursor.
    fn was_held_up(&self, member: Name, time: Duration) -> bool {
        let run = self.run;
        let lately = Period::before(self.cursor, time);
        let places = [None, Some(self.subject.partition)];
        places.into_iter().any(|place| run.has_waited(member, place, lately, |it| !is_routine(it)))
            || run.timers(run.during(lately)).any(|(at, _)| run.machine(at) == member)
            || run.was_paused(member, lately)
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Decides why a member has not yet done its part of a rebalance.
    pub(super) fn decide_joiner(
        &mut self,
        member: Name,
        period: Period,
        now: Time,
    ) -> Option<Mode> {
        let run = self.run;
        let wait = run.wait(member, None, now);
        if let Some(busy) = wait.filter(|wait| wait.awaited == Awaited::Processing) {
            self.note_wait(busy);
            return Some(Mode::Rebalance);
        }
        if let Some(wait) = wait {
            return self.decide_wait_of_member(wait, false, period, now);
        }
        if run.is_held_up(member, now) {
            return self.decide_member(member, period, now);
        }

        // Its heartbeat may be on the way to a coordinator that has failed.
        let lately = Period::before(now, ROUND_TRIP);
        if let Some(mode) = self.decide_coordinator(member, CoordinatorOf::Group, lately, now) {
            return Some(mode);
        }

        let (owner, key, _) = run.heartbeat(member)?;
        self.note_duration(owner, key);
        Some(Mode::Rebalance)
    }

    /// Adds a wait for a rebalance in a member's group, and returns whether there is one.
    pub(super) fn note_rebalancing(&mut self, member: Name, now: Time) -> bool {
        let run = self.run;
        let members = run.group_of(member).map(|group| run.members(group)).unwrap_or_default();
        let mut waits = members.into_iter().filter_map(|other| run.wait(other, None, now));
        let Some(wait) = waits.find(|wait| wait.awaited == Awaited::Rebalance) else {
            return false;
        };
        self.note_wait(wait);
        true
    }

    /// Decides why a group has waited for a member that it has lost with this `event`.
    pub(super) fn decide_removal(&mut self, member: Name, event: usize, now: Time) -> Option<Mode> {
        let run = self.run;
        let Some(timer) = run.timer_behind(event, &member) else {
            let mut timers = run.timers(run.during(run.period(event, event)));
            let overdue = timers
                .find(|(at, it)| it.limit == Limit::PollInterval && run.machine(*at) == member);
            self.blocker.timer = overdue.map(|(at, _)| at);

            // A rebalance that has begun for another reason only waits for its slowest member.
            if self.note_rebalancing(member, now) {
                self.follow_all(self.blocker.timer);
                return self.decide_joiner(member, Period::before(now, ROUND_TRIP), now);
            }
            return self.decide_eviction(event, member);
        };

        if run.timer(timer).limit != Limit::RebalanceTimeout {
            return self.decide_silent_member(member, now);
        }
        self.blocker.timer = Some(timer);
        self.note_hold(member, now);
        self.decide(timer, Mode::Rebalance)
    }
}
