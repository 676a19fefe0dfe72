//! Checks a statement against the events, the history and the scenario, as plainly as possible.
//!
//! The documentation of [`Fact`] is the specification. This module uses neither the queries nor the
//! timeline, and its only index is a list of the events that are not routine. It shares only the
//! description of a fault, the list of suspected defects and the checks of the history. Each check
//! is a few scans of the run. It checks that a fact is true, and not that it is a cause.

mod anchored;
mod copies;
mod mirror;
mod records;
mod settings;
mod unanchored;

use std::borrow::Cow;
use std::cell::OnceCell;

use faultline_checker::RunOutcome;
use faultline_checker::check::Anomalies;
use faultline_protocol::observe::{Observation, TransactionEvent};
use faultline_scenario::{Action, DiskAction, Variant, Workload};
use faultline_statement::{Anchor, Fact, Statement};
use faultline_trace::{Because, Trace, TraceEvent, TraceKind, TransactionCall};
use faultline_world::Time;
use faultline_world::name::Name;

/// Checks statements about one run.
pub struct Verifier<'a> {
    variant: &'a Variant,
    outcome: &'a RunOutcome,
    trace: &'a Trace,
    rare: OnceCell<Vec<(usize, &'a TraceEvent)>>,
    anomalies: OnceCell<Cow<'a, Anomalies>>,
}

impl<'a> Verifier<'a> {
    /// `trace` must have all events of the partitions that the statements name, and all that are
    /// not routine.
    pub fn new(variant: &'a Variant, outcome: &'a RunOutcome, trace: &'a Trace) -> Verifier<'a> {
        Verifier { variant, outcome, trace, rare: OnceCell::new(), anomalies: OnceCell::new() }
    }

    /// Saves a second check of the history, which would give the same `anomalies`.
    pub(crate) fn with_anomalies(self, anomalies: &'a Anomalies) -> Verifier<'a> {
        Verifier { anomalies: Cow::Borrowed(anomalies).into(), ..self }
    }

    /// Whether the run confirms the fact and its anchor.
    pub fn holds(&self, statement: &Statement) -> bool {
        match statement.anchor {
            Some(anchor) => self.holds_at(&statement.fact, anchor),
            None => self.holds_in_run(&statement.fact),
        }
    }

    fn holds_at(&self, fact: &Fact, Anchor { event: line, ns, machine }: Anchor) -> bool {
        let Some(at) = line.checked_sub(1) else { return false };
        let Some(event) = self.trace.get(at) else { return false };
        let is_shown = match *fact {
            Fact::IdTaken { id, client } => self.has_taken_id(at, id, client),
            _ => self.shows(at, event, fact),
        };
        event.machine == machine && self.ns(event.at) == ns && is_shown
    }

    /// Whether an event gives out the transactional id of a client that has not used it since its
    /// start.
    fn has_taken_id(&self, at: usize, id: Name, client: Name) -> bool {
        let is_given = matches!(&self.trace[at].what, TraceKind::Observed(Observation::Transaction(
            own, TransactionEvent::Initialized { .. })) if **own == *id);
        let own_id = self.workload(&client).and_then(Workload::transactional_id);

        let own_events = self.before(at).rev().filter(|event| event.machine == client);
        let mut since_start =
            own_events.take_while(|it| !matches!(it.what, TraceKind::Process { .. }));
        let has_used_it = since_start.any(|event| {
            matches!(event.what, TraceKind::Transaction { call: TransactionCall::Begin, .. })
        });
        is_given && own_id.is_some_and(|own| *own == *id) && !has_used_it
    }

    /// Nanoseconds since the workloads began.
    fn ns(&self, time: Time) -> u64 {
        time.as_nanos().saturating_sub(self.outcome.started_at.as_nanos())
    }

    fn ms(&self, time: Time) -> u64 {
        self.ns(time) / 1_000_000
    }

    fn before(&self, at: usize) -> impl DoubleEndedIterator<Item = &'a TraceEvent> {
        self.trace.range(0..at).map(|(_, event)| event)
    }

    fn after(&self, at: usize) -> impl Iterator<Item = &'a TraceEvent> {
        self.trace.range(at + 1..usize::MAX).map(|(_, event)| event)
    }

    /// The events that are not [routine](TraceKind::is_routine), each with its number. They are few
    /// even in a run with many records.
    fn rare_events(&self) -> impl Iterator<Item = (usize, &'a TraceEvent)> {
        let rare = self.rare.get_or_init(|| {
            self.trace.numbered().filter(|(_, event)| !event.what.is_routine()).collect()
        });
        rare.iter().copied()
    }

    fn has_partition(&self, partition: Name) -> bool {
        self.trace.iter().any(|event| event.what.partition() == Some(partition))
    }

    fn workload(&self, client: &str) -> Option<&'a Workload> {
        self.variant.workloads.iter().find(|workload| workload.name() == client)
    }

    /// The machines of a group, or `None` if the scenario has no such group.
    fn members(&self, group: Name) -> Option<Vec<Name>> {
        let mut members = Vec::new();
        for workload in &self.variant.workloads {
            if workload.membership().is_some_and(|member| member.group == *group) {
                members.push(Name::of(workload.name()));
            }
        }

        // The scenario does not know the group of a user's program, so a machine's name stands for
        // all its copies.
        for service in self.outcome.services(self.variant) {
            if service.machines.contains(&&*group) {
                members.extend(service.machines.into_iter().map(Name::of));
            }
        }

        if members.is_empty() { None } else { Some(members) }
    }

    fn is_ephemeral(&self, machine: Name) -> bool {
        faultline_scenario::topology::ephemeral(self.variant).contains(machine.as_str())
    }

    fn replaces_disk(&self, stop: &TraceEvent) -> bool {
        let fault = named_fault(stop).and_then(|fault| self.variant.faults.get(fault - 1));
        fault.is_some_and(|fault| {
            matches!(fault.action, Action::Disk { what: DiskAction::Replace, .. })
        })
    }
}

/// The fault that an event names, counted from 1.
fn named_fault(event: &TraceEvent) -> Option<usize> {
    if let Some(Because::Fault(index)) = event.because { Some(index as usize + 1) } else { None }
}

/// Whether two lists are equal except for their order.
fn same_items<T: Ord>(
    one: impl IntoIterator<Item = T>,
    other: impl IntoIterator<Item = T>,
) -> bool {
    itertools::sorted(one).eq(itertools::sorted(other))
}
