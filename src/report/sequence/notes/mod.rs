//! Decides which events of a run a diagram shows: those of the explanation, its faults, and the
//! changes of roles, ISRs, log ends and owners in between.

mod changes;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::time::Duration;

use faultline_explanation::{Explanation, Harm, faults};
use faultline_protocol::observe::{BrokerEvent, ControllerEvent, Observation};
use faultline_protocol::{BrokerId, machine_of};
use faultline_scenario::Action;
use faultline_statement::{CandidateKind, Fact, Loss, Role, SendOutcome, Statement};
use faultline_trace::{
    Because, MemberEvent, OperationError, SUPERVISOR, TraceEvent, TraceKind, broker_of,
};
use faultline_world::name::Name;
use itertools::Itertools as _;
use serde_json::json;

use crate::{
    Arrow, Capture, LATE, Lane, Needs, Note, Text, Tone, begin_of, partition_of, period_of, since,
};

/// The most statements of an explanation that are drawn. Its causes are the last to be dropped.
const STATEMENTS_MAX: usize = 14;
/// The most faults that are drawn if no experiment has chosen among them.
const FAULTS_MAX: usize = 6;
/// An explanation with fewer events, such as that of a broken rule, gets the changes of all
/// machines.
const EVENTS_MIN: usize = 4;

/// The part of a run that a diagram shows.
pub(crate) struct Scope<'a> {
    pub explanation: &'a Explanation,
    pub capture: &'a Capture,
    pub partition: Name,
    /// The statements of the explanation that have a time.
    pub statements: Vec<&'a Statement>,
    pub faults: Vec<DrawnFault>,
    /// The changes, each with the statement that it makes, if it has one.
    pub changes: Vec<(Note, Option<Statement>)>,
    /// These three times count from the start of the workloads.
    pub begin: Duration,
    pub harm: Duration,
    pub end: Duration,
}

#[derive(Clone, Copy)]
pub(crate) struct DrawnFault {
    /// Its index in the scenario's schedule.
    pub index: usize,
    /// The event at which it began.
    pub start: usize,
}

/// The explanation's partition, as the controller has decided it.
pub(crate) struct PartitionState<'a> {
    pub leader: BrokerId,
    pub isr: &'a [BrokerId],
    pub replicas: &'a [BrokerId],
}

/// The event at which a check that an explanation names has first failed.
fn violation<'a>(explanation: &Explanation, capture: &'a Capture) -> Option<&'a TraceEvent> {
    explanation.statements.iter().find_map(|statement| {
        let Fact::CheckFailed { check, .. } = &statement.fact else { return None };
        let mut events = capture.trace.iter();
        events.find(|it| matches!(&it.what, TraceKind::Violated { name, .. } if name == check))
    })
}

/// Whether a member sets its position beyond the explanation's record with this event.
fn passes_record(explanation: &Explanation, event: &TraceEvent) -> bool {
    let TraceKind::Member(MemberEvent::Placed { partition, offset, .. }) = event.what else {
        return false;
    };
    *partition == *explanation.partition && explanation.offset.is_some_and(|record| record < offset)
}

/// The most important statements of an explanation among those that have a time.
fn drawn_statements(explanation: &Explanation) -> Vec<&Statement> {
    let is_decisive =
        |it: &Statement| it.anchor.is_some_and(|it| Some(it.event) == explanation.decisive);
    explanation
        .statements
        .iter()
        .filter(|statement| {
            period_of(statement).is_some() && !is_irrelevant(explanation, statement)
        })
        .sorted_by_key(|statement| (!is_decisive(statement), statement.role))
        .take(STATEMENTS_MAX)
        .collect()
}

/// Whether a statement only shows the send of a record that a consumer has harmed.
fn is_irrelevant(explanation: &Explanation, statement: &Statement) -> bool {
    use Harm::{Exhausted, Reprocessed, Skipped, Unprocessed};
    let is_of_consumer =
        matches!(explanation.harm, Some(Skipped | Reprocessed | Unprocessed | Exhausted));
    let is_of_send = matches!(
        statement.fact,
        Fact::Sent { is_resend: false, .. } | Fact::SendEnded { outcome: SendOutcome::Acked, .. }
    );
    is_of_consumer && is_of_send && statement.role != Role::Cause
}

impl<'a> Scope<'a> {
    /// `needs` has the faults that the harm needs, counted from 1, if an experiment has found them.
    /// Returns `None` if no event of the run belongs to the explanation.
    pub fn of(
        explanation: &'a Explanation,
        needs: Option<&[usize]>,
        capture: &'a Capture,
    ) -> Option<Scope<'a>> {
        let statements = drawn_statements(explanation);
        let periods = || statements.iter().filter_map(|it| period_of(it));
        let time = |event: &TraceEvent| since(event.at, capture.started_at);

        let last_statement = periods().map(|(_, until)| until).max();
        let mut end = last_statement.max(violation(explanation, capture).map(time))?;

        // A record is skipped at the moment at which the group continues beyond it.
        if explanation.is(Harm::Skipped) {
            let passes = capture.trace.iter().filter(|event| passes_record(explanation, event));
            end = passes.map(time).find(|at| *at >= end).unwrap_or(end);
        }

        // The harm cannot come before a fault that it needs.
        let needs = needs.map(|needs| BTreeSet::from_iter(needs.iter().copied()));
        let needs = needs.as_ref();
        for event in capture.trace.iter() {
            if let TraceKind::FaultStarted { index, .. } = event.what
                && needs.is_some_and(|needs| needs.contains(&(index + 1)))
            {
                end = end.max(time(event));
            }
        }

        let last_copy = statements.iter().find_map(|it| match &it.fact {
            Fact::CopyLost { holders, .. } if holders.is_empty() && explanation.is_loss() => {
                period_of(it)
            }
            _ => None,
        });
        let mut scope = Scope {
            explanation,
            capture,
            partition: partition_of(explanation),
            begin: periods().map(|(from, _)| from).min().unwrap_or_default(),
            harm: last_copy.map_or(end, |(lost, _)| lost),
            end,
            statements,
            faults: Vec::new(),
            changes: Vec::new(),
        };

        scope.faults = scope.find_faults(needs);
        let starts = scope.faults.iter().map(|fault| time(&capture.trace[fault.start]));
        scope.begin = starts.fold(scope.begin, Ord::min);
        scope.changes = scope.find_changes();
        if let Some(note) = scope.last_work() {
            scope.changes.push((note, None));
        }
        Some(scope)
    }

    pub fn time(&self, event: &TraceEvent) -> Duration {
        since(event.at, self.capture.started_at)
    }

    pub fn events(
        &self,
    ) -> impl DoubleEndedIterator<Item = (usize, &'a TraceEvent)> + Clone + use<'a> {
        self.capture.trace.numbered()
    }

    /// Whether the diagram gets more context, because the explanation has few events or is about a
    /// defect.
    pub(crate) fn is_thin(&self) -> bool {
        let events = self.statements.iter().filter(|it| !matches!(it.fact, Fact::Fault { .. }));
        events.count() < EVENTS_MIN || self.explanation.severity().is_some()
    }

    /// The leader, the ISR and the replicas of the partition at a time.
    pub fn state(&self, at: Duration) -> Option<PartitionState<'a>> {
        self.events().rev().find_map(|(_, event)| match &event.what {
            TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged {
                partition,
                leader,
                isr,
                replicas,
                ..
            })) if partition.name == self.partition && self.time(event) <= at => {
                Some(PartitionState { leader: *leader, isr, replicas })
            }
            _ => None,
        })
    }

    /// The machines that the explanation's events belong to.
    fn machines(&self) -> BTreeSet<Name> {
        let machines = self.statements.iter().filter_map(|statement| match statement.fact {
            Fact::Polled { client, .. } | Fact::Waited { client, .. } => Some(client),
            Fact::NoAcks { producer, .. } => Some(producer),
            Fact::Elected { leader, .. } => Some(Name::of(&machine_of(leader))),
            _ => Some(statement.anchor?.machine),
        });
        machines.collect()
    }

    /// The brokers on which the explanation depends, although they may have no event in it: the
    /// first leader of its partition, and those for which its clients have waited.
    fn awaited_brokers(&self) -> Vec<Name> {
        let mut brokers = Vec::from_iter(self.state(self.begin).map(|state| state.leader));
        for statement in &self.statements {
            if let Fact::Waited { broker, .. } = statement.fact {
                brokers.extend(broker);
            }
        }
        brokers.into_iter().map(|broker| Name::of(&machine_of(broker))).collect()
    }

    /// The brokers that led the partition when a drawn fault hit them. They get a lane even if the
    /// fault has hit too many machines to give each one.
    pub fn leaders_hit(&self) -> Vec<Name> {
        let mut leaders = Vec::new();
        for fault in &self.faults {
            let Some(state) = self.state(self.time(&self.capture.trace[fault.start])) else {
                continue;
            };
            let leader = machine_of(state.leader);
            let [targets, _] = faults::sides(&self.capture.faults[&fault.index]);
            if targets.contains(&leader) {
                leaders.push(Name::of(&leader));
            }
        }
        leaders
    }

    /// The indexes of the faults that have hit a message by the end of the diagram.
    fn faults_with_hits(&self) -> BTreeSet<usize> {
        let hits = self.events().filter_map(|(_, event)| match event.what {
            TraceKind::FaultHit { index, .. } if self.time(event) <= self.end => Some(index),
            _ => None,
        });
        hits.collect()
    }

    /// The faults to draw. If there are too many, the latest are kept.
    fn find_faults(&self, needs: Option<&BTreeSet<usize>>) -> Vec<DrawnFault> {
        let most = if needs.is_some() { 2 * FAULTS_MAX } else { FAULTS_MAX };
        let is_relevant = self.relevance_of_faults(needs);

        let mut faults = Vec::new();
        for (start, event) in self.events().rev() {
            if let TraceKind::FaultStarted { index, .. } = event.what
                && self.time(event) <= self.end
                && is_relevant(index)
            {
                faults.push(DrawnFault { index, start });
            }
            if faults.len() == most {
                break;
            }
        }
        faults.reverse();
        faults
    }

    /// Returns a test of whether the explanation names the fault with an index, or the harm needs
    /// it. Without an experiment, any fault counts that may have touched the explanation.
    fn relevance_of_faults(&self, needs: Option<&BTreeSet<usize>>) -> impl Fn(usize) -> bool {
        let with_hits = LazyCell::new(|| self.faults_with_hits());
        let machines = LazyCell::new(|| {
            let mut machines = self.machines();
            machines.extend(self.awaited_brokers());
            machines
        });

        move |index| {
            let Some(fault) = self.capture.faults.get(&index) else { return false };
            if self.explanation.root.contains(&(index + 1)) {
                return true;
            }
            if let Some(needs) = needs {
                return needs.contains(&(index + 1));
            }

            match &fault.action {
                Action::Network(action) if action.on_messages().is_some() => {
                    with_hits.contains(&index)
                }
                Action::Admin(_) => true,
                _ if self.is_thin() => true,
                _ => {
                    faults::sides(fault).concat().iter().any(|it| machines.contains(&Name::of(it)))
                }
            }
        }
    }

    /// The last record that was processed before the skipped ones.
    fn last_work(&self) -> Option<Note> {
        if !self.explanation.is(Harm::Skipped) {
            return None;
        }

        let first = self.explanation.offset?;
        let (number, event) = self.events().rev().find(|(_, event)| {
            matches!(event.what, TraceKind::Processed { partition, offset, .. }
                if partition == self.partition && offset < first)
                && (self.begin..=self.end).contains(&self.time(event))
        })?;
        let is_told = |it: &&Statement| it.anchor.is_some_and(|it| it.event == number + 1);
        if self.statements.iter().any(is_told) {
            return None;
        }

        let TraceKind::Processed { offset, .. } = event.what else { return None };
        let text = Text::Message("note-processed-last", json!({ "offset": offset }));
        let at = self.time(event);
        let machines = vec![event.machine];
        Some(Note::step(at, machines, number, text))
    }

    /// All notes in the order of time. The harm comes last among those of its moment.
    pub fn notes(&self, arrows: &[Arrow], needs: &Needs) -> Vec<Note> {
        let mut notes =
            Vec::from_iter(self.statements.iter().filter_map(|it| self.note(it, arrows)));
        notes.extend(self.changes.iter().map(|(note, _)| note.clone()));
        for fault in &self.faults {
            let is_blamed = needs.faults.contains(&(fault.index + 1));
            let tone = if is_blamed { Tone::Cause } else { Tone::Fault };
            self.add_fault(&mut notes, fault.index, fault.start, tone);
        }
        for &client in &needs.ends {
            self.blame_exit(&mut notes, client);
            self.blame_end(&mut notes, client);
        }
        notes.push(Note {
            at: self.harm,
            machines: Vec::new(),
            tone: Tone::Harm,
            is_decisive: false,
            event: usize::MAX,
            text: Text::Harm,
        });

        let begin = begin_of(arrows, &notes).expect("the harm has a note");
        for role in self.roles_behind(arrows, begin) {
            if notes.iter().all(|note| note.event != role.event) {
                notes.push(role);
            }
        }

        notes.sort_by_key(|note| (note.at, note.event, note.tone == Tone::Step));
        notes
    }

    /// Marks the exit of a producer as a cause. Its only events are the sends that it cuts short.
    fn blame_exit(&self, notes: &mut [Note], producer: Name) {
        for note in notes {
            if let Some(event) = self.capture.trace.get(note.event)
                && event.machine == producer
                && matches!(event.what, TraceKind::Unknown { error: OperationError::Exited, .. })
            {
                note.tone = Tone::Cause;
            }
        }
    }

    /// Marks the planned end of a member as a cause. It adds the note if the explanation lacks it.
    fn blame_end(&self, notes: &mut Vec<Note>, member: Name) {
        // An end by an error or a fault names that cause. An end for a failover names none, so the
        // trace does not tell it from a planned one.
        let planned = self.events().find_map(|(number, event)| match event.what {
            TraceKind::Member(MemberEvent::Ended { closed, .. })
                if event.machine == member && event.because.is_none() =>
            {
                Some((number, closed))
            }
            _ => None,
        });
        let Some((event, closed)) = planned else { return };

        let at = self.time(&self.capture.trace[event]);
        let text = Text::Message("note-planned-end", json!({ "closed": closed }));
        if let Some(note) = notes.iter_mut().find(|note| note.event == event) {
            note.tone = Tone::Cause;
            note.text = text;
        } else if at <= self.end {
            notes.push(Note { tone: Tone::Cause, ..Note::step(at, vec![member], event, text) });
        }
    }

    /// Adds the start of the fault with this index, and its end unless something else shows that.
    fn add_fault(&self, notes: &mut Vec<Note>, index: usize, event: usize, tone: Tone) {
        let fault = &self.capture.faults[&index];
        let machines = faults::sides(fault).concat().iter().map(|it| Name::of(it)).collect_vec();
        let mut fields = faults::fields(fault);
        fields["fault"] = json!(index + 1);
        let at = self.time(&self.capture.trace[event]);

        // The note on the fault already says that its machine has stopped.
        let is_its_stop = |note: &Note| {
            let Some(event) = self.capture.trace.get(note.event) else { return false };
            matches!(event.what, TraceKind::Stopped { .. })
                && (event.because, note.at) == (Some(Because::Fault(index as u32)), at)
                && matches!(note.fact(), Some(Fact::Stopped { .. }))
        };
        notes.retain(|note| !is_its_stop(note));

        // A disk is emptied before the start of that fault is recorded, so move the fault in front
        // of the losses that it has caused.
        let is_its_loss =
            |it: &&Note| it.at == at && matches!(it.fact(), Some(Fact::CopyLost { .. }));
        let event = notes.iter().filter(is_its_loss).map(|it| it.event).fold(event, Ord::min);
        let text = Text::Message("note-of-fault", fields);
        notes.push(Note { tone, ..Note::step(at, machines.clone(), event, text) });

        let Some((event, at_end)) = self.end_of_fault(index) else { return };
        // A restart has its own note, and the arrows show which messages a fault has hit.
        let is_end_shown = match &fault.action {
            Action::Network(action) => action.on_messages().is_some(),
            _ => notes
                .iter()
                .any(|note| matches!(note.fact(), Some(Fact::Started { .. })) && note.at == at_end),
        };
        if !is_end_shown && (at + LATE..=self.end).contains(&at_end) {
            let text = Text::Message("note-of-end", json!({ "fault": index + 1 }));
            notes.push(Note::step(at_end, machines, event, text));
        }
    }

    /// The event and the time at which the fault with this index ended.
    fn end_of_fault(&self, fault: usize) -> Option<(usize, Duration)> {
        self.events().find_map(|(number, event)| match event.what {
            TraceKind::FaultEnded { index, .. } if index == fault => {
                Some((number, self.time(event)))
            }
            _ => None,
        })
    }

    /// The note of a statement. Returns `None` if an arrow or a fault says the same.
    fn note(&self, statement: &Statement, arrows: &[Arrow]) -> Option<Note> {
        let (from, until) = period_of(statement)?;
        let (machine, at) = match statement.fact {
            // The history has whole milliseconds, and the poll follows the response.
            Fact::Polled { client, .. } => {
                let arrivals = arrows.iter().filter(|it| it.to == client).flat_map(|it| it.arrived);
                (Some(client), arrivals.filter(|at| *at <= until).fold(from, Ord::max))
            }
            Fact::Waited { client, .. } => (Some(client), from),
            Fact::Pace { .. } => (None, from),
            Fact::NoAcks { .. } | Fact::Fault { .. } | Fact::MessageHit { .. } => return None,
            _ => (Some(statement.anchor?.machine).filter(|it| **it != *SUPERVISOR), from),
        };

        let is_drawn = match statement.fact {
            Fact::Attempted { .. } | Fact::Sent { is_resend: false, .. } => {
                arrows.iter().any(|it| Some(it.from) == machine && it.sent.abs_diff(at) < LATE)
            }
            Fact::SendEnded { outcome: SendOutcome::Acked, .. } | Fact::Replicated { .. } => {
                arrows.iter().any(|it| (Some(it.to), it.arrived) == (machine, Some(at)))
            }
            _ => false,
        };
        let event = statement.anchor.map(|it| it.event);
        let is_decisive = event.is_some() && event == self.explanation.decisive;
        if is_drawn && !is_decisive {
            return None;
        }

        // The note must not point at flushing if that does not help.
        let mut statement = statement.clone();
        if let Fact::CopyLost { how: how @ Loss::Unflushed, .. } = &mut statement.fact
            && let Some(mode) = self.explanation.mode
            && mode.false_fixes().contains(&CandidateKind::FlushEachRecord)
        {
            *how = Loss::Missing;
        }

        Some(Note {
            at,
            machines: machine.into_iter().collect(),
            tone: Tone::Step,
            is_decisive,
            event: event.unwrap_or(self.capture.trace.count()) - 1,
            text: Text::Statement(Box::new(statement)),
        })
    }

    /// The role of a machine in the partition at a time, if it is a replica.
    fn replica_role(&self, machine: Name, at: Duration) -> Option<&'static str> {
        let broker = broker_of(&machine)?;
        let PartitionState { leader, isr, replicas } = self.state(at)?;
        if !replicas.contains(&broker) {
            None
        } else if broker == leader {
            Some("leader")
        } else if isr.contains(&broker) {
            Some("in-sync")
        } else {
            Some("behind")
        }
    }

    /// The lane of a machine, with the roles that it has at the time `begin`.
    pub fn lane(&self, machine: Name, begin: Duration, coordinates: bool) -> Lane {
        let replica_role = self.replica_role(machine, begin);
        let mut role = None;
        if replica_role.is_some() || coordinates {
            let fields = json!({ "role": replica_role, "coordinates": coordinates });
            role = Some(Text::Message("lane-role", fields));
        }
        Lane { machine, role, downtimes: self.downtimes(machine) }
    }

    /// The times from each stop of a machine to its next start, or else to [`Duration::MAX`].
    fn downtimes(&self, machine: Name) -> Vec<(Duration, Duration)> {
        let mut downtimes = Vec::<(Duration, Duration)>::new();
        for (_, event) in self.events().filter(|(_, event)| event.machine == machine) {
            let open = downtimes.last_mut().filter(|(_, until)| *until == Duration::MAX);
            match (&event.what, open) {
                (
                    TraceKind::Stopped { .. }
                    | TraceKind::Observed(Observation::Broker(BrokerEvent::CleanShutdown)),
                    None,
                ) => downtimes.push((self.time(event), Duration::MAX)),
                (TraceKind::Started, Some((_, until))) => *until = self.time(event),
                _ => {}
            }
        }
        downtimes
    }
}
