//! The incidents of brokers, controllers and racks.

use std::time::Duration;

use faultline_config::Acks;
use faultline_protocol::{BrokerId, machine_of};
use faultline_scenario::{
    Comparison, Condition, Danger, Fault, FaultKind, Links, ProcessAction, Roll, Target, Timeouts,
    When, Workload, topology,
};
use faultline_trial::limits::limits_harm;
use itertools::Itertools as _;

use super::placement::Side;
use super::schedule::{Aim, Schedule, after, cut, delay, failure, failures, late_fetches};
use super::{MOMENT, Planner};
use crate::own::incidents::focus::{Focus, Start};
use crate::own::incidents::title::Unit;

impl<'a> Planner<'a> {
    /// On slow links, the followers also lag, so that even a thin load has writes in flight.
    pub(super) fn rolling_restart(&self) -> Schedule {
        let focus = self.last_focus();
        let Timeouts { short, recovery, .. } = self.timeouts;
        let length = (MOMENT + recovery / 2) * self.variant.cluster.brokers;

        let roll = ProcessAction::RollingRestart(Roll { down: MOMENT, interval: None });
        let roll = Fault::generated(focus.start(), roll, Some(Target::Brokers), None);
        let schedule = Schedule::new(vec![roll], focus.at + length);
        if !self.has_slow_links || self.foci.iter().all(|focus| focus.replication_factor == 1) {
            return schedule;
        }

        let links = Links { from: Target::Brokers, to: Target::Brokers, both_ways: false };
        let lag = self.lag(links, short * 2 / 5, focus.start(), length);
        Schedule { aim: Some(Aim::WriteInFlight), ..schedule.with(lag) }
    }

    /// A round trip to it takes a third of what any timeout allows, which is 300 ms by default.
    pub(super) fn slow_broker(&self) -> Option<Schedule> {
        if self.variant.cluster.brokers == 1 {
            return None;
        }

        let focus = self.last_focus();
        let Timeouts { short, recovery, .. } = self.timeouts;
        let links = Links { from: Target::Brokers, to: focus.leader(), both_ways: true };
        let slow = self.lag(links, short * 3 / 20, focus.start(), 2 * recovery);
        Some(Schedule::new(vec![slow], focus.at + 2 * recovery))
    }

    pub(super) fn leader_crash(&self, focus: &Focus) -> Schedule {
        let Timeouts { short, recovery, .. } = self.timeouts;
        let on_leader = focus.start_after(self.variant.linger() + self.trip + short / 10);
        let crash = failure(FaultKind::Crash, focus.leader(), on_leader, recovery);
        self.at_danger_of_leader(Schedule::new(vec![crash], focus.at + recovery), focus)
    }

    /// Lets a schedule wait until the failure of a leader loses a record, or else repeats one.
    fn at_danger_of_leader(&self, mut schedule: Schedule, focus: &Focus) -> Schedule {
        if self.can_have_only_copy(focus) {
            let aimed = schedule.awaiting(focus.leader(), Danger::OnlyCopy, focus);
            return aimed.with(self.lag_of_followers(focus));
        }
        if focus.replication_factor == 1 {
            return schedule;
        }

        // The followers may lack a write that still waits, and then its retry is no duplicate.
        schedule = schedule.awaiting(focus.leader(), Danger::WaitingWrite, focus);
        if self.is_unprotected(focus)
            && let Some(commit) = focus.commit()
        {
            schedule.faults[0].when = When::Condition(commit.clone());
            schedule.faults[0].not_before = None;
            schedule.aim = Some(Aim::Danger(commit));
        }
        schedule
    }

    /// Whether a producer does not wait for the followers, and those may lag.
    fn can_have_only_copy(&self, focus: &Focus) -> bool {
        let mut writers = self.variant.workloads.iter().filter_map(Workload::writer);
        writers.any(|(topic, config)| topic == focus.topic && config.acks != Acks::All)
            && focus.replication_factor > 1
            && (self.has_slow_links || self.tolerates(FaultKind::Slow))
    }

    /// Whether the failure of its leader can lose or repeat records, which idempotence prevents.
    fn is_unprotected(&self, focus: &Focus) -> bool {
        let mut writers = self.variant.workloads.iter().filter_map(Workload::writer);
        writers.any(|(topic, config)| topic == focus.topic && !config.enable_idempotence)
            && focus.replication_factor > 1
    }

    /// A pending fetch gets each record at once, so it is the fetches that are late.
    fn lag_of_followers(&self, focus: &Focus) -> Fault {
        let links = Links { from: focus.followers(), to: focus.leader(), both_ways: false };
        let length = focus.until - focus.at + self.timeouts.short;
        self.lag(links, self.timeouts.short * 9 / 10, focus.start(), length)
    }

    /// Slows the links from followers to leaders. Those of combined nodes also carry the quorum,
    /// for which such a delay is a cut. So there the fetches alone get the delay of a round trip.
    fn lag(&self, links: Links, by: Duration, start: Start, length: Duration) -> Fault {
        if !self.variant.cluster.is_combined {
            return delay(links, by, start, length);
        }

        let ways = if links.both_ways || links.from == links.to { 2 } else { 1 };
        late_fetches(links, by * ways, start, length)
    }

    /// Each danger of the machines that fail gets a run.
    pub(super) fn outages(&self, kind: FaultKind, length: Duration) -> Vec<Schedule> {
        let mut schedules = Vec::new();
        for side in self.sides(self.unit(0)) {
            let faults = failures(kind, &side.targets, side.focus.start(), length, 1);
            let plain = Schedule::new(faults, side.focus.at + length);

            let clients = self.endangered_in(&side.targets);
            for (workload, focus) in &clients {
                schedules.extend(self.at_each_danger_of(workload, plain.clone(), focus));
            }
            // An earlier moment can miss the load of a topic that starts later.
            if clients.iter().all(|(_, focus)| focus.at + MOMENT < side.focus.at) {
                schedules.push(plain.clone());
            }

            // The lag makes the links matter little, so only the slow ones get these runs.
            for focus in self.foci.iter().filter(|focus| has_leader(&side, focus)) {
                if self.has_slow_links && self.is_unprotected(focus) {
                    schedules.push(self.at_danger_of_leader(plain.clone(), focus));
                }
            }
        }
        schedules
    }

    /// No timeout of a connection ends the wait for a frozen broker, as it does for a dead one.
    /// Only waits differ from an outage, so a file that limits none gets no run.
    pub(super) fn freezes(&self) -> Vec<Schedule> {
        if self.variant.expect.iter().all(limits_harm) {
            return Vec::new();
        }

        let length = self.lengths.servers;
        let freeze = |Side { focus, brokers, controllers, .. }: Side<'_>| {
            let servers = [brokers, controllers].concat();
            let faults = failures(FaultKind::Pause, &servers, focus.start(), length, 1);
            Schedule::new(faults, focus.at + length)
        };
        self.sides(self.unit(0)).into_iter().map(freeze).collect()
    }

    /// The machines of the racks among these targets.
    pub(super) fn machines_in(&self, targets: &[Target]) -> Vec<String> {
        let racks = targets.iter().filter(|target| matches!(target, Target::Rack(_)));
        racks.flat_map(|rack| topology::names(rack, self.variant)).collect()
    }

    /// The clients in these racks that a run has shown at work.
    pub(super) fn busy_in(&self, targets: &[Target]) -> Vec<&'a Workload> {
        let machines = self.machines_in(targets);
        let clients = self.variant.workloads.iter().filter(|it| machines.contains(&it.name));
        clients.filter(|client| self.own_focus(client).is_some()).collect()
    }

    /// One client in these racks for each sort of danger. Nearly every moment has work that is not
    /// committed, so that counts only if there is no other.
    fn endangered_in(&self, targets: &[Target]) -> Vec<(&'a Workload, Focus)> {
        let busy = self.busy_in(targets).into_iter();
        let mut endangered = self.one_of_each_sort(busy, |client| {
            let writes = client.writer().map(|(topic, config)| (topic, config.transaction_timeout));
            Some((self.danger_of(client)?, writes))
        });

        let is_rare = |client| self.danger_of(client) != Some(Danger::UncommittedWork);
        if endangered.iter().any(|(client, _)| is_rare(client)) {
            endangered.retain(|(client, _)| is_rare(client));
        } else {
            endangered.truncate(1);
        }
        endangered
    }

    /// A silent coordinator makes its clients wait, and a destroyed one loses their state.
    pub(super) fn coordinator_failures(
        &self,
        silent: FaultKind,
        worst: FaultKind,
    ) -> Vec<Schedule> {
        let kinds = [(silent, self.lengths.servers), (worst, self.timeouts.recovery)];

        let mut schedules = Vec::new();
        let mut keys = Vec::new();
        for client in &self.variant.workloads {
            let group = client.membership().map(|membership| membership.group.clone());
            // One transactional id stands for those of all members of a group.
            let is_first = group.as_ref().is_none_or(|it| keys.iter().all(|(key, _)| key != it));
            if is_first {
                keys.extend(
                    group.into_iter().chain(client.transactional_id()).map(|it| (it, client)),
                );
            }
        }

        for (key, user) in keys {
            let focus = self.focus_of(user);
            for (kind, length) in kinds.into_iter().dedup_by(|one, other| one.0 == other.0) {
                let fault = failure(kind, Target::Coordinator(key.clone()), focus.start(), length);
                let schedule = Schedule::new(vec![fault], focus.at + length);
                schedules.push(self.at_danger_of(user, schedule, &focus));
            }
        }
        schedules
    }

    /// Clients need a controller only if a leader fails too, so one does if the budget allows it.
    pub(super) fn controller_failure(&self, kind: FaultKind) -> Schedule {
        let focus = self.last_focus();
        let mut targets = vec![Target::Controller];
        if self.lets_two_fail() {
            targets.push(focus.leader());
        }
        let faults = failures(kind, &targets, focus.start(), self.lengths.servers, 1);
        Schedule::new(faults, focus.at + self.lengths.servers)
    }

    pub(super) fn lets_two_fail(&self) -> bool {
        self.variant.tolerance.as_ref().is_some_and(|it| it.racks.unwrap_or(0) + it.machines >= 2)
    }

    pub(super) fn splits(&self, unit: Unit) -> Vec<Schedule> {
        let length = 2 * self.timeouts.recovery;

        let mut schedules = Vec::new();
        for side in self.sides(unit) {
            let own = [side.brokers, side.controllers].concat();
            let others = [side.other_brokers, side.other_controllers].concat();
            if !others.is_empty() {
                let cut = cut(own, others, side.focus.start(), length);
                schedules.push(Schedule::new(vec![cut], side.focus.at + length));
            }
        }
        schedules
    }

    /// The brokers still reach the controllers, so they stay leaders and shrink their ISRs.
    pub(super) fn cuts_and_failures(&self, unit: Unit, kind: FaultKind) -> Vec<Schedule> {
        let recovery = self.timeouts.recovery;

        let mut schedules = Vec::new();
        for Side { focus, brokers, other_brokers, .. } in self.sides(unit) {
            if brokers.is_empty() || other_brokers.is_empty() {
                continue;
            }

            let mut faults =
                vec![cut(brokers.clone(), other_brokers, focus.start(), self.lengths.servers)];
            faults.extend(failures(kind, &brokers, after(1, true, Duration::ZERO), recovery, 2));
            schedules.push(Schedule {
                needs_old_page_cache: kind == FaultKind::PowerLoss,
                ..Schedule::new(faults, focus.at + self.lengths.servers + recovery)
            });
        }
        schedules
    }

    /// The ISR shrinks to its leader, or to the smallest one that still takes writes. The crashed
    /// followers return while the others are still away, so one of them may be elected.
    pub(super) fn failures_of_shrunken_isrs(&self, kind: FaultKind) -> Vec<Schedule> {
        let recovery = self.timeouts.recovery;
        let away = recovery + MOMENT;
        let of_followers = self.first_tolerated(&[FaultKind::Crash, FaultKind::PowerLoss]);

        let mut schedules = Vec::new();
        for focus in self.foci {
            let roles = focus.roles();
            for size in [1, focus.min_isr].into_iter().dedup().filter(|size| *size < roles.len()) {
                let (left, gone) = roles.split_at(size);
                let mut faults = failures(of_followers, gone, focus.start(), away, 1);

                let has_shrunk = When::Condition(Condition::IsrSize {
                    partition: focus.partition.clone(),
                    compare: Comparison::Eq,
                    value: size as u64,
                });
                let number = faults.len() + 1;
                faults.extend(failures(kind, left, (has_shrunk, MOMENT), 2 * recovery, number));
                schedules.push(Schedule::new(faults, focus.at + away + 2 * recovery));
            }
        }
        schedules
    }

    pub(super) fn power_losses_of_all_replicas(&self) -> Vec<Schedule> {
        let power_loss = |focus: &Focus| {
            let faults = failures(FaultKind::PowerLoss, &focus.roles(), focus.start(), MOMENT, 1);
            Schedule::new(faults, focus.at + self.timeouts.recovery)
        };
        self.foci.iter().filter(|focus| focus.replication_factor > 1).map(power_loss).collect()
    }
}

fn has_leader(side: &Side<'_>, focus: &Focus) -> bool {
    let leader = focus.replicas.as_ref().and_then(|replicas| replicas.first());
    side.brokers.iter().any(|target| match target {
        Target::Broker(id) => leader == Some(&machine_of(BrokerId(*id as i32))),
        _ => *target == focus.leader(),
    })
}
