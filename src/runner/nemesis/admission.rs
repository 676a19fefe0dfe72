//! Holds a fault back until the budget of `[tolerate]` covers both it and the earlier faults from
//! which the cluster has not recovered.
//!
//! Only an admission changes what is remembered here, and a fault that is due precedes all else at
//! its instant. So a schedule with the times of the admissions gives the same run, in which no
//! fault waits.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_protocol::BrokerId;
use faultline_scenario::{Fault, FaultKind, Target, Timeouts, Variant};
use faultline_trace::broker_of;
use faultline_trace::outcome::Admission;
use faultline_world::Time;

use super::budget::{Budget, Impairment, delay_of};
use super::schedule::{FaultState, ScheduledFault, Turn};
use super::{ClusterView as _, Nemesis};

/// A waiting fault is checked again at each multiple of this, so that its start is a round number
/// when it is written to a scenario file.
const RETRY_MS: u64 = 10;

pub(super) struct Admissions {
    budget: Budget,
    /// The kind of each fault of the schedule.
    kinds: Vec<Option<FaultKind>>,
    /// What still counted at the last admission, each with the index of its fault.
    charged: Vec<(usize, Impairment)>,
    /// The end of each fault that has ended, and the start of each other one that was admitted.
    changed_at: BTreeMap<usize, Time>,
    heartbeat_interval: Duration,
    session_timeout: Duration,
    /// Waiting faults give up if no other one has begun or ended for this long, and none will.
    patience: Duration,
}

impl Admissions {
    /// `None` if the variant has no budget.
    pub fn of(variant: &Variant) -> Option<Admissions> {
        let budget = Budget::of(variant)?;
        let timeouts = Timeouts::of(variant);

        Some(Admissions {
            budget,
            kinds: variant.faults.iter().map(|fault| FaultKind::of(fault, variant)).collect(),
            charged: Vec::new(),
            changed_at: BTreeMap::new(),
            heartbeat_interval: variant.cluster.config.broker_heartbeat_interval,
            session_timeout: variant.cluster.config.broker_session_timeout,
            patience: timeouts.long + timeouts.recovery,
        })
    }

    pub fn note_end(&mut self, index: usize, now: Time) {
        self.changed_at.insert(index, now);
    }
}

impl Nemesis {
    /// Decides whether a fault that is due may begin, and records how long it has waited.
    pub(super) fn admit(&mut self, index: usize, now: Time) -> Turn {
        // A rolling restart asks for each of its machines instead.
        let fault = &self.schedule.entries[index].fault;
        if fault.action.roll().is_some() {
            return Turn::Now;
        }

        let Some(mut admissions) = self.admissions.take() else { return Turn::Now };
        let turn = self.decide(&mut admissions, index, fault, now);
        self.admissions = Some(admissions);

        let elapsed = now.since(self.started_at);
        let mut state = self.cluster.recorder.state();
        let waiting = Admission { due_at: elapsed, admitted_at: None };
        let admission = state.admissions.entry(index).or_insert(waiting);
        if turn == Turn::Now {
            admission.admitted_at = Some(elapsed);
        }
        turn
    }

    /// Decides whether the rolling restart `index` may stop its next machine.
    pub(super) fn admit_turn(&mut self, index: usize, machine: &str, now: Time) -> Turn {
        let Some(mut admissions) = self.admissions.take() else { return Turn::Now };

        let target = Some(Target::Fixed(vec![machine.to_owned()]));
        let stop = Fault { target, ..self.schedule.entries[index].fault.clone() };
        let turn = self.decide(&mut admissions, index, &stop, now);
        self.admissions = Some(admissions);

        // The report names the first turn that has had to wait.
        let elapsed = now.since(self.started_at);
        let recorded = &mut self.cluster.recorder.state().admissions;
        if turn != Turn::Now {
            recorded.entry(index).or_insert(Admission { due_at: elapsed, admitted_at: None });
        } else if let Some(first) = recorded.get_mut(&index) {
            first.admitted_at.get_or_insert(elapsed);
        }
        turn
    }

    fn decide(&self, admissions: &mut Admissions, index: usize, fault: &Fault, now: Time) -> Turn {
        let budget = &admissions.budget;
        let own =
            budget.impairments(fault, admissions.kinds[index], &|target| self.resolve(target));
        if own.is_empty() {
            return Turn::Now;
        }
        if !budget.covers(&own) {
            return Turn::Never;
        }

        let mut charged = admissions.charged.clone();
        charged.retain(|(fault, impairment)| !self.is_mended(admissions, *fault, impairment, now));
        charged.extend(own.into_iter().map(|impairment| (index, impairment)));

        // A server can also halt by itself, as when its disk is full.
        let halted = budget.servers().filter(|server| self.is_down(server));
        let halted: Vec<_> = halted.cloned().map(Impairment::Server).collect();

        if budget.covers(charged.iter().map(|(_, impairment)| impairment).chain(&halted)) {
            admissions.charged = charged;
            admissions.changed_at.insert(index, now);
            return Turn::Now;
        }
        if self.is_hopeless(admissions, now) {
            return Turn::Never;
        }

        let retries = now.since(self.started_at).as_millis() as u64 / RETRY_MS;
        Turn::AskAgain(self.started_at + Duration::from_millis((retries + 1) * RETRY_MS))
    }

    fn is_hopeless(&self, admissions: &Admissions, now: Time) -> bool {
        // A rolling restart that waits for the budget itself gives no hope.
        let will_end = |(other, entry): (usize, &ScheduledFault)| {
            let is_roll = entry.fault.action.roll().is_some();
            !entry.is_waiting() && entry.is_timed() && (!is_roll || self.is_in_turn(other))
        };
        if self.schedule.watched().any(will_end) {
            return false;
        }

        let last_change = admissions.changed_at.values().max().unwrap_or(&self.started_at);
        now >= *last_change + admissions.patience
    }

    /// Whether an impairment by fault `index` no longer counts.
    fn is_mended(
        &self,
        admissions: &Admissions,
        index: usize,
        impairment: &Impairment,
        now: Time,
    ) -> bool {
        let entry = &self.schedule.entries[index];
        let is_over = match admissions.kinds[index] {
            // Their damage stays, and Kafka does not notice it.
            Some(FaultKind::LyingDisk | FaultKind::WrongClock) => false,
            // A `restart` starts the server again, and does not end such a fault.
            Some(
                FaultKind::Crash | FaultKind::PowerLoss | FaultKind::Stop | FaultKind::LostDisk,
            ) if entry.state == FaultState::Started(None) => entry.fault.action.cycle().is_none(),
            _ => entry.has_ended(),
        };

        // The cluster may react only when the last late message and the next heartbeat have come.
        let ended_at = admissions.changed_at[&index] + delay_of(&entry.fault);
        if !is_over || now < ended_at + admissions.heartbeat_interval {
            return false;
        }

        let has_recovered = |server: &String| self.has_recovered(admissions, server, ended_at, now);
        match impairment {
            Impairment::Server(server) => has_recovered(server),
            Impairment::Cut((from, to)) | Impairment::Slow((from, to), _) => {
                has_recovered(from) && has_recovered(to)
            }
        }
    }

    fn has_recovered(&self, admissions: &Admissions, server: &str, since: Time, now: Time) -> bool {
        let is_stopping =
            self.shutting_down.iter().any(|other| other == server) || self.awaits_restart(server);
        if is_stopping || !self.cluster.testbed.is_running(server) {
            return false;
        }

        let state = self.cluster.recorder.state();
        if let Some(broker) = broker_of(server) {
            let counts_itself = |peer: BrokerId| {
                let peer = Impairment::Server(faultline_trace::machine_of(peer));
                admissions.charged.iter().any(|(_, impairment)| *impairment == peer)
            };
            return state.cluster.is_broker_in_sync(broker, counts_itself);
        }

        if self.schedule.controllers.len() == 1 {
            // A single controller has no peer to catch up with, but the sessions of all brokers may
            // have expired.
            let brokers = self.schedule.brokers.iter();
            let running = brokers.filter(|broker| self.cluster.testbed.is_running(broker));
            return now >= since + admissions.session_timeout
                && running
                    .filter_map(|broker| broker_of(broker))
                    .all(|broker| state.cluster.is_broker_in_sync(broker, |_| true));
        }
        state.cluster.has_voter_caught_up(server.into(), since)
    }

    fn is_down(&self, server: &str) -> bool {
        !self.cluster.testbed.is_running(server)
            && !self.cluster.recorder.state().absent.contains(server)
    }
}
