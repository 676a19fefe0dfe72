//! The things that a witness has passed through. Only their events enter its timeline.

use faultline_account::{Client, Period};
use faultline_protocol::observe::{
    BrokerEvent, ControllerEvent, EndedBy, GroupEvent, Limit, LimitEvent, Observation, QuorumEvent,
    TransactionEvent,
};
use faultline_protocol::{BrokerId, topic_of};
use faultline_scenario::Workload;
use faultline_statement::Fact;
use faultline_trace::{Because, MemberEvent, TraceEvent, TraceKind, broker_of};
use faultline_world::name::Name;
use indexmap::IndexSet;

use crate::run::{ALL, host};
use crate::waiting::CoordinatorOf;
use crate::{Explanation, IndexedRun};

/// The scope of one witness.
pub(super) struct Scope {
    pub period: Period,
    pub partition: Option<Name>,
    pub clients: IndexSet<Name>,
    /// The groups of these clients, the members of those, and their transactional ids. A reader
    /// also has the ids that write to its partition.
    parties: IndexSet<Name>,
    /// The partitions that hold the state of these groups and transactions.
    coordinators: IndexSet<Name>,
    /// The replicas of the partition, and the coordinators of that period.
    brokers: IndexSet<Name>,
}

impl Scope {
    /// Returns `None` for an explanation without any event.
    pub fn of(run: &IndexedRun<'_>, explanation: &Explanation) -> Option<Scope> {
        let period = explanation.period.or_else(|| period_of_events(run, explanation))?;
        let partition = if explanation.partition.is_empty() {
            None
        } else {
            Some(Name::of(&explanation.partition))
        };

        let mut scope = Scope {
            period,
            partition,
            clients: clients_of(run, explanation, partition, period),
            parties: IndexSet::new(),
            coordinators: IndexSet::new(),
            brokers: IndexSet::new(),
        };
        scope.add_parties(run);
        scope.add_brokers(run);
        Some(scope)
    }

    fn add_parties(&mut self, run: &IndexedRun<'_>) {
        for &client in &self.clients {
            self.parties.insert(client);
            if let Some(group) = run.group_of(client) {
                self.parties.insert(group);
                self.parties.extend(run.members(group));
            }
            self.parties.extend(run.workload(client).and_then(transactional_id));

            for coordinator in [CoordinatorOf::Group, CoordinatorOf::Transactions] {
                self.coordinators.extend(run.coordinator_partition(client, coordinator));
            }
        }

        let reads_committed =
            self.clients.iter().filter_map(|it| run.workload(*it)).any(Workload::reads_committed);
        if let Some(partition) = self.partition
            && reads_committed
        {
            let topic = topic_of(&partition);
            let writers = run.variant.workloads.iter().filter(|workload| workload.uses(topic));
            self.parties.extend(writers.filter_map(transactional_id));
        }
    }

    fn add_brokers(&mut self, run: &IndexedRun<'_>) {
        let events = run.during(self.period);
        let states_of = |partition| {
            let states = run.states(partition, events.end);
            let earlier = states.partition_point(|state| state.from.event < events.start);
            &states[earlier.saturating_sub(1)..]
        };

        for state in self.partition.into_iter().flat_map(states_of) {
            self.brokers.extend(state.replicas.iter().copied().map(host));
        }
        for state in self.coordinators.iter().copied().flat_map(states_of) {
            self.brokers.extend(state.leader.map(host));
        }
    }

    /// Whether an event that is a [change](is_change) concerns the witness.
    pub fn has(&self, run: &IndexedRun<'_>, at: usize) -> bool {
        let machine = run.machine(at);
        match &run.trace[at].what {
            TraceKind::Observed(Observation::Limit(event)) => self.has_limit(run, at, event),
            TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged {
                partition,
                leader,
                isr,
                ..
            })) => {
                let Some(before) = run.state(partition.name, at) else { return false };
                let has_moved = before.leader.unwrap_or(BrokerId::NONE) != *leader;

                // Only the leader of a coordinator's partition matters to its clients.
                (self.partition == Some(partition.name) && (has_moved || before.isr != *isr))
                    || (self.coordinators.contains(&partition.name) && has_moved)
            }
            TraceKind::Observed(
                Observation::Group(name, _) | Observation::Transaction(name, _),
            ) => self.parties.contains(&Name::of(name)) && self.has_partition_of(run, at),
            TraceKind::OffsetReset { group, .. } => {
                self.parties.contains(group) && self.has_partition_of(run, at)
            }
            TraceKind::Member(MemberEvent::Ended { .. }) => self.parties.contains(&machine),
            TraceKind::Observed(Observation::Quorum(_)) => true,
            TraceKind::Observed(Observation::Controller(_)) => self.has_partition_of(run, at),
            // The changes of the partition itself say more.
            TraceKind::Decided { .. } => false,
            _ => self.has_machine(machine) && self.has_partition_of(run, at),
        }
    }

    fn has_machine(&self, machine: Name) -> bool {
        self.clients.contains(&machine) || self.brokers.contains(&machine)
    }

    fn has_partition_of(&self, run: &IndexedRun<'_>, at: usize) -> bool {
        run.trace[at].what.partition().is_none_or(|partition| self.partition == Some(partition))
    }

    fn has_limit(&self, run: &IndexedRun<'_>, at: usize, event: &LimitEvent) -> bool {
        let machine = run.machine(at);
        if run.workload(machine).is_some() {
            // A host that is no broker's own name is an address, which may stand for any.
            let is_peer_in_scope =
                event.about.is_none_or(|it| self.brokers.contains(&it) || broker_of(&it).is_none());
            return self.clients.contains(&machine)
                && is_peer_in_scope
                && self.has_partition_of(run, at);
        }

        let is_party_in_scope =
            event.about.is_none_or(|it| self.parties.contains(&it) || self.brokers.contains(&it));
        let Some(partition) = event.partition else { return is_party_in_scope };

        // Each replica deletes and forgets for itself, and that of the leader stands for all.
        let is_leader = run.leader(partition.name, at) == broker_of(&machine);
        let is_own = self.partition == Some(partition.name);
        let blocks_coordinator =
            event.limit == Limit::MinIsr && self.coordinators.contains(&partition.name);
        (is_own || blocks_coordinator) && is_party_in_scope && (is_leader || event.about.is_some())
    }
}

/// Whether an event changes a state, applies a setting or reports an error. Only such events are
/// looked at, beside the steps of the witness and the waits of its clients.
pub(super) fn is_change(event: &TraceEvent) -> bool {
    match &event.what {
        // The line of the fault already says that a machine stops.
        TraceKind::Stopped { .. }
        | TraceKind::Observed(Observation::Broker(BrokerEvent::CleanShutdown)) => {
            !matches!(event.because, Some(Because::Fault(_)))
        }
        TraceKind::Observed(observation) => matches!(
            observation,
            Observation::Limit(_)
                | Observation::Broker(_)
                | Observation::Quorum(QuorumEvent::Elected { .. })
                | Observation::Controller(
                    ControllerEvent::PartitionChanged { .. }
                        | ControllerEvent::PartitionDeleted { .. }
                )
                | Observation::Group(
                    _,
                    GroupEvent::Rebalance { .. }
                        | GroupEvent::Removed { .. }
                        | GroupEvent::OffsetExpired { .. }
                        | GroupEvent::OffsetLowered { .. }
                )
                | Observation::Transaction(
                    _,
                    TransactionEvent::Decided { by: EndedBy::Successor | EndedBy::Timeout, .. }
                )
        ),
        what => matches!(
            what,
            TraceKind::Started
                | TraceKind::Decided { .. }
                | TraceKind::PositionReset { .. }
                | TraceKind::OffsetReset { .. }
                | TraceKind::ReadFailed { .. }
                | TraceKind::Member(
                    MemberEvent::Ended { .. }
                        | MemberEvent::CommitFailed { .. }
                        | MemberEvent::ProcessingFailed { .. }
                )
        ),
    }
}

fn transactional_id(workload: &Workload) -> Option<Name> {
    workload.transactional_id().map(Name::from)
}

/// The time from the first step of an explanation until its last event. An earlier cause does not
/// begin the life of a record.
fn period_of_events(run: &IndexedRun<'_>, explanation: &Explanation) -> Option<Period> {
    let events = || explanation.statements.iter().filter_map(|it| Some((it, it.anchor?.event - 1)));
    let sends = events().filter(|(it, _)| matches!(it.fact, Fact::Sent { .. }));

    let first = sends.map(|(_, at)| at).min().or(events().map(|(_, at)| at).min())?;
    let last = events().map(|(_, at)| at).max()?;
    Some(run.period(first, last))
}

/// The clients that an explanation names. A group is represented by the members that have owned the
/// partition in that period, or else by all.
fn clients_of(
    run: &IndexedRun<'_>,
    explanation: &Explanation,
    partition: Option<Name>,
    period: Period,
) -> IndexSet<Name> {
    let mut clients = IndexSet::new();
    for statement in &explanation.statements {
        clients.extend(statement.anchor.map(|anchor| anchor.machine));
        if let Fact::Waited { client, .. } = statement.fact {
            clients.insert(client);
        }
    }
    clients.retain(|machine| run.workload(*machine).is_some());

    match explanation.client {
        Some(Client::Machine(machine) | Client::Program(machine)) => _ = clients.insert(machine),
        Some(Client::Group(group)) => {
            let members = run.members(group);
            let mut owners = members.clone();
            owners.retain(|it| partition.is_some_and(|own| has_owned(run, *it, own, period)));
            clients.extend(if owners.is_empty() { members } else { owners });
        }
        None => {}
    }
    clients
}

fn has_owned(run: &IndexedRun<'_>, member: Name, partition: Name, period: Period) -> bool {
    let mut has_owned = false;
    for (at, what) in run.machine_events(member, ALL) {
        let TraceKind::Member(MemberEvent::Owns { partitions }) = what else { continue };
        let time = run.trace[at].at;
        if time <= period.from {
            has_owned = partitions.contains(&partition);
        } else if time <= period.until {
            has_owned |= partitions.contains(&partition);
        }
    }
    has_owned
}
