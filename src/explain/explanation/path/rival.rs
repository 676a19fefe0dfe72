//! Finds the wait that ran beside the deciding step, and that ended last. It is the next limit that
//! a user meets who shortens that step.

use faultline_account::Period;
use faultline_protocol::observe::{ClientPart, Limit, LimitEvent};
use faultline_world::name::Name;

use super::party::{Subject, Waiting};
use super::walk::{Piece, REACTION, Release};
use super::{NextLimit, Step, StepKind};
use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::run::host;
use crate::waiting::{CoordinatorOf, Needs, ROUTINE};

/// The clients and the partitions on which a subject depends.
struct Dependencies {
    /// Its producers or members, except those that its group has done without.
    clients: Vec<Name>,
    members: Vec<Name>,
    /// Its own partition, and the logs of its coordinators.
    partitions: Vec<Name>,
}

impl IndexedRun<'_> {
    /// `leading` is the longest of the deciding `pieces`, and a timer has ended it.
    pub(super) fn next_limit(&self, leading: &Piece, pieces: &[Piece]) -> Option<NextLimit> {
        let Release::Timer(deciding) = leading.release else { return None };
        let dependencies = self.dependencies(leading.subject, pieces);
        let period = leading.period;

        let is_rival = |&(at, event): &(usize, &LimitEvent)| {
            event.setting != self.timer(deciding).setting
                && self.trace[at].at > period.from + REACTION
                && at < deciding
                && self.holds_up(at, leading.subject, &dependencies)
        };
        let timer = self.timers(self.during(period)).rfind(is_rival).map(|(at, _)| {
            let (kind, setting) = self.timer_step(at, 1);
            (self.period_of_timer(at), kind, setting)
        });
        let fault = self.last_blocking_fault(period, &dependencies);
        let fault = fault.map(|(own, index)| (own, StepKind::Fault(index + 1), None));

        let (own, kind, setting) = timer.into_iter().chain(fault).max_by_key(|it| it.0.until)?;
        let length_ms = own.length().as_millis() as u64;
        let step = Step { kind, length_ms, mode: None, setting, client: None };
        Some(NextLimit { step, earlier_ms: period.until.since(own.until).as_millis() as u64 })
    }

    fn dependencies(&self, subject: Subject, pieces: &[Piece]) -> Dependencies {
        let group = self.waiting_group(subject.waiting);
        let members = group.map(|group| self.members(group)).unwrap_or_default();

        let timers = || self.timers(self.during(subject.period));
        let is_removed = |member: &Name| timers().any(|(_, event)| event.about == Some(*member));
        let mut clients = Vec::from_iter(members.iter().copied().filter(|it| !is_removed(it)));
        clients.extend(pieces.iter().filter_map(|piece| piece.client));
        if let Waiting::Record { wait, .. } = subject.waiting {
            clients.push(self.machine(self.last_send(subject.partition, wait)));
        }

        let mut partitions = vec![subject.partition];
        for &client in &clients {
            let coordinators = [CoordinatorOf::Group, CoordinatorOf::Transactions];
            partitions.extend(
                coordinators.into_iter().filter_map(|of| self.coordinator_partition(client, of)),
            );
        }
        Dependencies { clients, members, partitions }
    }

    /// Whether a subject could not have continued before the timer of this event.
    fn holds_up(&self, at: usize, subject: Subject, dependencies: &Dependencies) -> bool {
        let Dependencies { clients, members, partitions } = dependencies;
        let event = self.timer(at);
        let machine = self.machine(at);
        let just_before = self.trace[at].at.before(ROUTINE);

        match event.limit {
            Limit::MemberSession | Limit::ConsumerSession | Limit::RebalanceTimeout => {
                event.about.is_some_and(|member| members.contains(&member))
            }
            Limit::BrokerSession | Limit::ReplicaLag => partitions
                .iter()
                .any(|partition| self.timer_of_repair(*partition, just_before) == Some(at)),
            Limit::TransactionTimeout => self.has_held_readers(at, subject.partition, members),
            _ if !clients.contains(&machine) => false,
            _ if event.part == Some(ClientPart::Membership) => members.contains(&machine),
            _ => [Some(subject.partition), None].into_iter().any(|place| {
                let wait = self.wait(machine, place, just_before);
                wait.and_then(|wait| self.connections_of(wait)).is_some_and(|connections| {
                    event.part == Some(connections.part)
                        && connections.broker.is_none_or(|it| event.about == Some(host(it)))
                })
            }),
        }
    }

    /// The last fault within a period before whose end one of the partitions did not work.
    fn last_blocking_fault(
        &self,
        period: Period,
        dependencies: &Dependencies,
    ) -> Option<(Period, usize)> {
        let mut blocking = Vec::new();
        for (start, ..) in self.faults(self.after(period.until)) {
            let Some((end, index)) = self.fault_end(start).zip(self.fault_of(start)) else {
                continue;
            };
            let own = self.period(start, end);
            let is_blocked = |partition: &Name| {
                let mut scratch = ExplanationBuilder::scratch(self, *partition);
                let mode =
                    scratch.decide_unavailable(*partition, own.until.before(ROUTINE), Needs::Isr);
                mode.is_some() && scratch.into_faults().contains(&(index + 1))
            };
            if period.has(own.until) && dependencies.partitions.iter().any(is_blocked) {
                blocking.push((own, index));
            }
        }
        blocking.into_iter().max_by_key(|(own, _)| own.until)
    }
}
