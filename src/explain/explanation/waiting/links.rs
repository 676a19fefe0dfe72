//! Why messages were late: a fault held up a machine or a link, a link was full, or the network had
//! forgotten a connection.

use faultline_account::Period;
use faultline_protocol::BrokerId;
use faultline_scenario::{Action, NetworkAction, Target, topology};
use faultline_statement::{Fact, Mode, Role};
use faultline_trace::{TraceKind, is_controller};
use faultline_world::Time;
use faultline_world::name::Name;
use faultline_world::sim::{Hold, Place};
use itertools::Itertools as _;

use super::{ROUND_TRIP, ROUTINE, Wait, idle_limit};
use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::run::host;

impl IndexedRun<'_> {
    /// Whether a fault holds up a machine at one moment, for longer than is routine.
    pub(crate) fn is_held_up(&self, machine: Name, now: Time) -> bool {
        self.is_place_held_up((machine, None), now)
    }

    /// As [`IndexedRun::is_held_up`], for a machine or for its link to another one.
    fn is_place_held_up(&self, place: Place, now: Time) -> bool {
        self.longest_hold(place, now).is_some()
    }

    /// The longest hold of a place at one moment, with its fault counted from 1.
    fn longest_hold(&self, place: Place, now: Time) -> Option<(usize, &Hold)> {
        self.any_hold(place, now).filter(|(_, hold)| hold.longest >= ROUTINE)
    }

    /// The same, even if it is no longer than is routine.
    fn any_hold(&self, place: Place, now: Time) -> Option<(usize, &Hold)> {
        let (_, hold) = self
            .holds_during(place, Period { from: now, until: now })
            .filter(|(_, hold)| hold.fault.is_some())
            .max_by_key(|(position, hold)| (hold.longest, *position))?;
        Some((hold.fault? + 1, hold))
    }

    /// Whether data has queued on a link in a period, although no fault slows it.
    pub(super) fn is_saturated(&self, link: [Name; 2], period: Period) -> bool {
        self.queues(link, period).next().is_some()
    }

    /// The holds of a link in a period that no fault has caused.
    fn queues(&self, [from, to]: [Name; 2], period: Period) -> impl Iterator<Item = &Hold> {
        let holds = self.holds_during((from, Some(to)), period).map(|(_, hold)| hold);
        holds.filter(|hold| hold.fault.is_none())
    }

    /// The start of the last fault that separates two machines at one moment. A hold shows such a
    /// fault only if one of them has sent something to the other.
    fn cut_between(&self, ends: [Name; 2], now: Time) -> Option<usize> {
        for start in self.separations(self.after(now)) {
            let TraceKind::FaultStarted { index, targets } = &self.trace[start].what else {
                unreachable!("a fault is named by its start")
            };

            // Only the links between these two machines matter, and a cluster can have many others.
            let resolve = |target: &Target| {
                let mut machines = topology::names(target, self.variant);
                machines.retain(|machine| ends.iter().any(|end| end.as_str() == machine));
                machines
            };
            let fault = self.outcome.pinned.get(index)?;
            let (links, _) = fault.links(&resolve(&Target::Fixed(targets.to_vec())), &resolve);
            if !links.is_empty() {
                return Some(start);
            }
        }
        None
    }

    /// The start of a fault that separates a waiting client from the `leader` that it has yet to
    /// find. A cut does not count if the client goes on waiting after it, for another reason.
    pub(super) fn cut_that_prolongs(
        &self,
        wait: Wait,
        leader: BrokerId,
        now: Time,
    ) -> Option<usize> {
        let cut_at = |broker, time| self.cut_between([wait.client, host(broker)], time);
        let cut = cut_at(leader, now)?;
        let Some(awaited) = wait.broker else { return Some(cut) };

        let near_end = Period::before(wait.period.until, ROUND_TRIP).from.max(now);
        if cut_at(leader, near_end).is_some() {
            return Some(cut);
        }

        // A wait also outlasts the cut that has caused it, until a retransmission or a timeout.
        let blocks_response = cut_at(awaited, now).is_some();
        let stays_silent = self.is_silent_to(wait.client, awaited, near_end);
        if blocks_response && !stays_silent { Some(cut) } else { None }
    }

    /// Whether a client gets neither a response nor an error from a broker. If only the process has
    /// ended, its machine resets the connection.
    pub(crate) fn is_silent_to(&self, client: Name, broker: BrokerId, now: Time) -> bool {
        let broker = host(broker);
        let lacks_power = self
            .down_since(broker, self.after(now))
            .is_some_and(|at| self.trace[at].what == TraceKind::Stopped { power_lost: true });
        lacks_power
            || self.is_held_up(broker, now)
            || self.cut_between([client, broker], now).is_some()
    }

    /// Whether the event `hit` has dropped a message between two machines, or still delays one.
    fn cuts_off(&self, hit: usize, ends: [Name; 2], now: Time) -> bool {
        let TraceKind::FaultHit { index, from, to, .. } = self.trace[hit].what else {
            return false;
        };
        if !ends.contains(&from) || !ends.contains(&to) {
            return false;
        }

        match self.variant.faults[index].action {
            Action::Network(NetworkAction::DelayMessage { by, .. }) => {
                by >= ROUTINE && now <= self.trace[hit].at + by + ROUTINE
            }
            ref other => other.rejection().is_none(),
        }
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Decides if the network has held up or dropped the messages between a machine and a broker,
    /// at one moment of a wait.
    pub fn decide_link(
        &mut self,
        machine: Name,
        broker: Option<BrokerId>,
        wait: Period,
        now: Time,
    ) -> Option<Mode> {
        let run = self.run;
        let broker = host(broker?);
        let moment = Period { from: now, until: now };
        for [from, to] in [[machine, broker], [broker, machine]] {
            if run.is_place_held_up((from, Some(to)), now) {
                self.note_hold_of_place((from, Some(to)), now);
                return Some(Mode::ClientCutOff);
            }
            if run.is_saturated([from, to], moment) {
                self.note_saturation([from, to], moment);
                return Some(Mode::SaturatedLink);
            }
        }

        let since = Period::before(wait.from, ROUTINE).from;
        let earlier = &run.hits[..run.hits.partition_point(|at| run.trace[*at].at <= now)];
        let mut recent = earlier.iter().copied().rev().take_while(|at| run.trace[*at].at >= since);
        let hit = recent.find(|hit| run.cuts_off(*hit, [machine, broker], now))?;
        self.follow(hit);
        Some(Mode::ClientCutOff)
    }

    /// Adds the bandwidth of a link, if the link was saturated in a period.
    pub(super) fn note_saturation(&mut self, [from, to]: [Name; 2], period: Period) {
        let run = self.run;
        let always = Period { from: Time::ZERO, until: Time::from_nanos(u64::MAX) };
        if run.is_saturated([from, to], period)
            && let Some(longest) = run.queues([from, to], always).map(|queue| queue.longest).max()
            && let Some(bandwidth) = topology::link(run.variant, &from, &to).bandwidth
        {
            let longest_ms = longest.as_millis() as u64;
            self.say(Role::Cause, Fact::Saturated { from, to, bandwidth, longest_ms });
            self.note_traffic((from, Some(to)), bandwidth, longest, period.until);
        }
    }

    /// Adds the fault that holds up a machine at one moment, if there is one.
    pub fn note_hold(&mut self, machine: Name, now: Time) {
        self.note_hold_of_place((machine, None), now);
    }

    /// As [`ExplanationBuilder::note_hold`], for a machine or for its link to another one.
    fn note_hold_of_place(&mut self, place: Place, now: Time) {
        let Some((fault, hold)) = self.run.longest_hold(place, now) else { return };
        self.say_held_up(place, fault, hold);
        if let Some(bandwidth) = self.run.variant.faults[fault - 1].action.bandwidth() {
            self.note_traffic(place, bandwidth, hold.longest, now);
        }
    }

    /// Adds each delay of the packets between the leader and a follower in the ISR, and returns
    /// whether there is one. Even a short delay adds up, because each request waits for it.
    pub(super) fn note_slow_replication(&mut self, now: Time) -> bool {
        let run = self.run;
        let Some(state) = run.state(self.partition, run.after(now)) else { return false };
        let Some(leader) = state.leader.map(host) else { return false };

        let mut is_slow = false;
        for follower in state.isr.iter().copied().map(host) {
            let places = [(leader, Some(follower)), (follower, Some(leader))];
            let held =
                places.into_iter().find_map(|place| Some((place, run.any_hold(place, now)?)));
            if let Some((place, (fault, hold))) = held {
                self.say_held_up(place, fault, hold);
                is_slow = true;
            }
        }
        is_slow
    }

    fn say_held_up(&mut self, (from, to): Place, fault: usize, hold: &Hold) {
        let run = self.run;
        let from_ms = run.ms(hold.from);
        let until_ms = run.ms(hold.until);
        let longest_ms = hold.longest.as_millis() as u64;
        self.say(Role::Cause, Fact::HeldUp { fault, from, to, from_ms, until_ms, longest_ms });
        self.draft.root.push(fault);
    }

    /// Names the faults that keep a deposed leader from telling its client about the new one. They
    /// are only steps of the explanation, so that its few causes include the client's wait.
    pub(crate) fn note_missing_response(&mut self, wait: Wait, now: Time) {
        let Some(broker) = wait.broker.map(host) else { return };
        self.when_told(move |explanation| {
            let run = explanation.run;
            let since = run.round_trip_before(wait.period.from);
            let stop = run.stop(wait.broker, run.after(now)).filter(|stop| *stop >= since);
            let cut = run.cut_between([wait.client, broker], now);
            for at in stop.into_iter().chain(cut) {
                explanation.show(Role::Step, at);
                explanation.draft.root.extend(run.fault_of(at).map(|index| index + 1));
            }

            if let Some((fault, _)) = run.longest_hold((broker, None), now) {
                explanation.draft.root.push(fault);
            }
        });
    }

    /// Adds what keeps the heartbeats of a broker from a controller.
    pub(super) fn note_silence(&mut self, broker: Name, now: Time) {
        self.when_told(move |explanation| {
            for &((from, to), _) in &explanation.run.outcome.holds {
                if from != broker || to.is_some_and(|to| !is_controller(&to)) {
                    continue;
                }
                if explanation.run.is_place_held_up((from, to), now) {
                    explanation.note_hold_of_place((from, to), now);
                    return;
                }
            }
        });
    }

    /// Decides if the request went into a connection that the network had forgotten.
    pub(super) fn decide_idle_connection(
        &mut self,
        client: Name,
        broker: BrokerId,
        period: Period,
    ) -> Option<Mode> {
        let run = self.run;
        let limit = idle_limit(run.variant)?;

        let partitions = run.siblings(self.partition);
        let sends = run.trace.numbered().filter(|(_, it)| {
            it.machine == client
                && matches!(
                    it.what,
                    TraceKind::BatchSent { broker: to, partition, .. }
                        if to == broker && partitions.contains(&partition)
                )
        });
        let ((_, last), (at, next)) =
            sends.tuple_windows().find(|(_, (_, next))| period.has(next.at))?;

        let idle_ms = run.ms(next.at) - run.ms(last.at);
        self.say_at(Role::Cause, at, Fact::Idle { broker, idle_ms });
        if next.at.since(last.at) > limit { Some(Mode::IdleConnectionDropped) } else { None }
    }
}
