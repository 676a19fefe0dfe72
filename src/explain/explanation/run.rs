//! The indexes that the explanations of one run share. Events are named by their numbers in the
//! trace.

use std::cell::{OnceCell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use faultline_account::{Account, Period};
use faultline_checker::{CheckName, Checker, RunOutcome};
use faultline_protocol::observe::{BrokerEvent, Observation, ReplicaEvent, ResponseEvent};
use faultline_protocol::{BrokerId, machine_of};
use faultline_scenario::{Action, Variant, Workload};
use faultline_statement::Anchor;
use faultline_timeline::leaders::Leadership;
use faultline_timeline::logs::Holdings;
use faultline_timeline::records::Sent;
use faultline_trace::{
    Because, MemberEvent, OperationError, SUPERVISOR, Trace, TraceEvent, TraceKind,
};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

use crate::Explanation;
use crate::disturbances::Disturbances;
use crate::groups::{Polls, Work};
use crate::path::{Cuts, Handover};
use crate::sends::SendSteps;
use crate::sequences::{Overtaking, is_sequence_error};
use crate::transactions::Transactions;
use crate::verify::Verifier;
use crate::waiting::Wait;

/// The numbers of all events.
pub(crate) const ALL: Range<usize> = 0..usize::MAX;

/// The name of a broker's machine.
pub(crate) fn host(broker: BrokerId) -> Name {
    machine_of(broker).into()
}

/// The event at which a leader's maximal ISR changed, and that ISR.
type IsrView<'a> = (usize, &'a [BrokerId]);

/// A producer and its partition, with the rough start and end of a send's wait.
type SendsAlike = (Name, Name, [u64; 2]);

/// The handovers of a partition in a group.
type Handovers = FxHashMap<(Name, Name), Rc<[Handover]>>;

/// A run whose explanations can be told.
pub struct IndexedRun<'a> {
    pub(crate) variant: &'a Variant,
    pub(crate) outcome: &'a RunOutcome,
    pub(crate) trace: &'a Trace,
    pub account: &'a Account<'a>,
    pub(crate) verifier: Verifier<'a>,
    /// The checker indexes every record, and the explanation of a pause does not need that.
    checker: OnceCell<Checker<'a>>,
    by_partition: FxHashMap<Name, Vec<usize>>,
    /// The events of each machine that belong to no partition. A member also has those of its
    /// group's coordinator.
    by_machine: FxHashMap<Name, Vec<usize>>,
    /// The successful commits of each member, in all of its partitions.
    commits: FxHashMap<Name, Vec<usize>>,
    leaderships: FxHashMap<Name, Vec<&'a Leadership>>,
    holdings: RefCell<FxHashMap<Name, Rc<Holdings>>>,
    /// The starts and the stops of each machine, and the failures of its log directories.
    pub(crate) lives: FxHashMap<Name, Vec<usize>>,
    /// The waits of each client in each partition, or as a whole. They do not overlap.
    pub(crate) waits: FxHashMap<(Name, Option<Name>), Vec<Wait>>,
    /// The maximal ISRs that each machine has had as the leader of each partition.
    pub(crate) isr_views: FxHashMap<(Name, Name), Vec<IsrView<'a>>>,
    /// The errors that consumers have got in each partition.
    pub(crate) read_failures: FxHashMap<Name, Vec<usize>>,
    /// The ends of all timers.
    pub(crate) timers: Vec<usize>,
    /// The events at which a member gets or loses partitions.
    pub(crate) assignments: Vec<usize>,
    pub(crate) handovers: RefCell<Handovers>,
    pub(crate) cuts: Cuts,
    /// The moment that tells the wait of a failed send, once one like it has had its path.
    pub(crate) moments_of_sends: RefCell<FxHashMap<SendsAlike, Time>>,
    /// The events at which brokers have sent old records.
    pub(crate) old_reads: Vec<usize>,
    /// The starts and the ends of each fault, by its index.
    by_fault: FxHashMap<usize, Vec<usize>>,
    pub(crate) disturbances: OnceCell<Disturbances<'a>>,
    /// The [siblings](crate::waiting::siblings) of each partition, once they were asked for.
    pub(crate) siblings: RefCell<FxHashMap<Name, Vec<Name>>>,
    /// The messages that faults have hit.
    pub(crate) hits: Vec<usize>,
    /// The steps of the sends to each partition, once an explanation has asked for one.
    pub(crate) send_steps: RefCell<FxHashMap<Name, SendSteps>>,
    /// The last send of each record that ended with an error.
    pub(crate) errors: FxHashMap<(Name, u64), usize>,
    /// The events at which each producer got OUT_OF_ORDER_SEQUENCE_NUMBER in each partition.
    pub(crate) sequence_errors: FxHashMap<(Name, Name), Vec<usize>>,
    /// The overtaking behind each of those events, once an explanation has asked for it.
    pub(crate) overtakings: RefCell<FxHashMap<usize, Option<Overtaking>>>,
    /// The events at which each member has lost its partitions while it was alive.
    pub(crate) evictions: RefCell<FxHashMap<Name, Rc<[usize]>>>,
    /// The work of consumer groups, by group and partition.
    pub(crate) works: RefCell<FxHashMap<(Name, Name), Rc<Work>>>,
    /// The work of share groups, by group and partition.
    pub(crate) shared: RefCell<FxHashMap<(Name, Name), Rc<crate::shares::ShareWork<'a>>>>,
    /// The explanation of each failed check, which all of its entries share.
    pub(crate) broken: RefCell<FxHashMap<CheckName, Option<Explanation>>>,
    pub(crate) polls: OnceCell<Polls>,
    /// The events from which timelines are chosen.
    pub(crate) changes: OnceCell<Vec<usize>>,
    /// The send and the value of each record, by partition and offset.
    pub(crate) senders: OnceCell<FxHashMap<(Name, i64), (Sent, u64)>>,
    pub(crate) transactions: OnceCell<Transactions>,
}

impl<'a> IndexedRun<'a> {
    /// `trace` comes from [`events_of_explanations`](crate::events_of_explanations).
    pub fn of(account: &'a Account<'a>, trace: &'a Trace) -> IndexedRun<'a> {
        let Account { variant, outcome, .. } = *account;
        let mut run = IndexedRun {
            variant,
            outcome,
            trace,
            account,
            verifier: Verifier::new(variant, outcome, trace).with_anomalies(&account.anomalies),
            checker: OnceCell::new(),
            by_partition: FxHashMap::default(),
            by_machine: FxHashMap::default(),
            commits: FxHashMap::default(),
            leaderships: FxHashMap::default(),
            lives: FxHashMap::default(),
            waits: FxHashMap::default(),
            isr_views: FxHashMap::default(),
            send_steps: RefCell::default(),
            errors: FxHashMap::default(),
            sequence_errors: FxHashMap::default(),
            overtakings: RefCell::default(),
            read_failures: FxHashMap::default(),
            timers: Vec::new(),
            assignments: Vec::new(),
            handovers: RefCell::default(),
            cuts: Cuts::default(),
            moments_of_sends: RefCell::default(),
            old_reads: Vec::new(),
            by_fault: FxHashMap::default(),
            disturbances: OnceCell::new(),
            siblings: RefCell::default(),
            hits: Vec::new(),
            holdings: RefCell::default(),
            works: RefCell::default(),
            evictions: RefCell::default(),
            shared: RefCell::default(),
            broken: RefCell::default(),
            polls: OnceCell::new(),
            changes: OnceCell::new(),
            senders: OnceCell::new(),
            transactions: OnceCell::new(),
        };

        for (at, event) in trace.numbered() {
            // Only timelines and paths read these, so no other query has to skip them.
            if let TraceKind::Observed(Observation::Limit(limit)) = &event.what {
                if limit.since.is_some() {
                    run.timers.push(at);
                }
                continue;
            }

            run.index(at, event);
            match (event.what.partition(), &event.what) {
                (Some(partition), _) => run.by_partition.entry(partition).or_default().push(at),
                (None, TraceKind::Observed(Observation::Group(group, _))) => {
                    for member in run.members(Name::of(group)) {
                        run.by_machine.entry(member).or_default().push(at);
                    }
                }
                (None, _) => run.by_machine.entry(event.machine).or_default().push(at),
            }
        }

        for state in outcome.timeline.leaderships() {
            run.leaderships.entry(state.partition.name).or_default().push(state);
        }
        run
    }

    fn index(&mut self, at: usize, event: &'a TraceEvent) {
        use BrokerEvent::{CleanShutdown, LogDirFailed};

        if is_sequence_error(&event.what)
            && let Some(partition) = event.what.partition()
        {
            self.sequence_errors.entry((event.machine, partition)).or_default().push(at);
        }

        match event.what {
            TraceKind::Started
            | TraceKind::Stopped { .. }
            | TraceKind::Observed(Observation::Broker(CleanShutdown | LogDirFailed { .. })) => {
                self.lives.entry(event.machine).or_default().push(at)
            }
            TraceKind::Waited { partition, since, awaited, broker, error } => {
                let client = event.machine;
                let period = Period { from: since, until: event.at };
                let wait = Wait { client, partition, awaited, broker, error, period };
                self.waits.entry((client, partition)).or_default().push(wait);
            }
            TraceKind::Observed(Observation::Replica(
                partition,
                ReplicaEvent::IsrView { ref maximal_isr, .. },
            )) => {
                let views = self.isr_views.entry((partition.name, event.machine)).or_default();
                views.push((at, maximal_isr));
            }
            TraceKind::Committed { .. } => self.commits.entry(event.machine).or_default().push(at),
            TraceKind::ReadFailed { partition: Some(partition), .. } => {
                self.read_failures.entry(partition).or_default().push(at)
            }
            TraceKind::FaultStarted { index, .. } | TraceKind::FaultEnded { index, .. } => {
                self.by_fault.entry(index).or_default().push(at)
            }
            TraceKind::FaultHit { .. } => self.hits.push(at),
            TraceKind::Member(MemberEvent::Owns { .. } | MemberEvent::Ended { .. }) => {
                self.assignments.push(at)
            }
            TraceKind::Observed(Observation::Response(_, ResponseEvent::OldRecords { .. })) => {
                self.old_reads.push(at)
            }
            TraceKind::Failed { partition, value, error }
            | TraceKind::Unknown { partition, value, error }
                if error != OperationError::NotAwaited =>
            {
                self.errors.insert((partition, value), at);
            }
            _ => {}
        }
    }

    /// The number of the first event after a time.
    pub(crate) fn after(&self, time: Time) -> usize {
        self.trace.partition_point(|it| it.at <= time)
    }

    pub(crate) fn check(&self) -> &Checker<'a> {
        match &self.account.checker {
            Some(checker) => checker,
            None => self.checker.get_or_init(|| Checker::of(self.outcome)),
        }
    }

    /// The events of a partition within a range.
    pub(crate) fn partition_events(
        &self,
        partition: Name,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (usize, &'a TraceKind)> + Clone {
        self.among(self.by_partition.get(&partition), range)
    }

    /// The events of a machine within a range, except those of partitions.
    pub(crate) fn machine_events(
        &self,
        machine: Name,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (usize, &'a TraceKind)> + Clone {
        self.among(self.by_machine.get(&machine), range)
    }

    /// The first of [`Self::machine_events`] that is wanted.
    pub(crate) fn first_event(
        &self,
        machine: Name,
        range: Range<usize>,
        is_wanted: impl Fn(&TraceKind) -> bool,
    ) -> Option<usize> {
        let (at, _) = self.machine_events(machine, range).find(|(_, what)| is_wanted(what))?;
        Some(at)
    }

    /// The last of [`Self::machine_events`] that is wanted.
    pub(crate) fn last_event(
        &self,
        machine: Name,
        range: Range<usize>,
        is_wanted: impl Fn(&TraceKind) -> bool,
    ) -> Option<usize> {
        let (at, _) = self.machine_events(machine, range).rfind(|(_, what)| is_wanted(what))?;
        Some(at)
    }

    /// The last successful commit of a member before an event.
    pub(crate) fn last_commit(&self, member: Name, before: usize) -> Option<usize> {
        let (at, _) = self.among(self.commits.get(&member), 0..before).next_back()?;
        Some(at)
    }

    pub(crate) fn among(
        &self,
        events: Option<&Vec<usize>>,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (usize, &'a TraceKind)> + Clone {
        let trace = self.trace;
        let events = events.map_or(&[][..], Vec::as_slice);
        let rest = &events[events.partition_point(|at| *at < range.start)..];
        rest[..rest.partition_point(|at| *at < range.end)]
            .iter()
            .map(move |at| (*at, &trace[*at].what))
    }

    /// The states of a partition that began before an event.
    pub(crate) fn states(&self, partition: Name, before: usize) -> &[&'a Leadership] {
        let all = self.leaderships.get(&partition).map_or(&[][..], Vec::as_slice);
        &all[..all.partition_point(|state| state.from.event < before)]
    }

    /// The state of a partition just before an event.
    pub(crate) fn state(&self, partition: Name, before: usize) -> Option<&'a Leadership> {
        self.states(partition, before).last().copied()
    }

    /// The leader of a partition just before an event.
    pub(crate) fn leader(&self, partition: Name, before: usize) -> Option<BrokerId> {
        self.state(partition, before)?.leader
    }

    /// Whether a broker leads any partition before an event.
    pub(crate) fn leads_any(&self, broker: BrokerId, before: usize) -> bool {
        self.leaderships.keys().any(|partition| self.leader(*partition, before) == Some(broker))
    }

    /// The change since which every state of a partition `matches`, up to the event `before`.
    /// Returns `None` if the last of these states does not match.
    pub(crate) fn since(
        &self,
        partition: Name,
        before: usize,
        matches: impl Fn(&Leadership) -> bool,
    ) -> Option<usize> {
        let latest_first = self.states(partition, before).iter().rev();
        let earliest = latest_first.take_while(|state| matches(state)).last()?;
        Some(earliest.from.event)
    }

    pub(crate) fn holdings(&self, partition: Name) -> Rc<Holdings> {
        self.holdings
            .borrow_mut()
            .entry(partition)
            .or_insert_with(|| self.outcome.timeline.holdings(partition).into())
            .clone()
    }

    pub(crate) fn machine(&self, at: usize) -> Name {
        self.trace[at].machine
    }

    pub(crate) fn anchor(&self, at: usize) -> Anchor {
        let event = &self.trace[at];
        let ns = event.at.since(self.outcome.started_at).as_nanos() as u64;
        Anchor { event: at + 1, ns, machine: event.machine }
    }

    pub(crate) fn period(&self, from: usize, until: usize) -> Period {
        Period { from: self.trace[from].at, until: self.trace[until].at }
    }

    /// The events of a period.
    pub(crate) fn during(&self, period: Period) -> Range<usize> {
        self.trace.partition_point(|it| it.at < period.from)
            ..self.trace.partition_point(|it| it.at <= period.until)
    }

    /// Milliseconds since the workloads began.
    pub(crate) fn ms(&self, at: Time) -> u64 {
        at.since(self.outcome.started_at).as_millis() as u64
    }

    /// The event that another one names as its cause.
    pub(crate) fn cause_of(&self, at: usize) -> Option<usize> {
        if let Because::Event(cause) = self.trace[at].because? {
            Some(cause as usize)
        } else {
            None
        }
    }

    /// The index of the fault that an event names.
    pub(crate) fn fault_of(&self, at: usize) -> Option<usize> {
        match (&self.trace[at].what, self.trace[at].because) {
            (TraceKind::FaultStarted { index, .. } | TraceKind::FaultHit { index, .. }, _) => {
                Some(*index)
            }
            (_, Some(Because::Fault(index))) => Some(index as usize),
            _ => None,
        }
    }

    /// The starts of the faults before an event, each with its action and its targets.
    pub(crate) fn faults(
        &self,
        before: usize,
    ) -> impl DoubleEndedIterator<Item = (usize, &'a Action, &'a [String])> {
        self.faults_among(self.by_machine.get(SUPERVISOR), before)
    }

    /// The starts of the fault with this index before an event. A rolling restart has several.
    pub(crate) fn starts_of(&self, fault: usize, before: usize) -> impl Iterator<Item = usize> {
        self.faults_among(self.by_fault.get(&fault), before).map(|(start, ..)| start)
    }

    /// Those of [`Self::faults`] that start at one of these events.
    pub(crate) fn faults_among(
        &self,
        events: Option<&Vec<usize>>,
        before: usize,
    ) -> impl DoubleEndedIterator<Item = (usize, &'a Action, &'a [String])> {
        self.among(events, 0..before).filter_map(|(at, what)| match what {
            TraceKind::FaultStarted { index, targets } if *self.machine(at) == *SUPERVISOR => {
                Some((at, &self.variant.faults.get(*index)?.action, &targets[..]))
            }
            _ => None,
        })
    }

    /// The start of the crash or power loss that keeps a simulated client down at an event.
    pub(crate) fn crash_of(&self, client: Name, at: usize) -> Option<usize> {
        if self.workload(client)?.program().is_some() {
            return None;
        }
        self.lasting_crash(&client, at)
    }

    /// The end of the fault that started at an event.
    pub(crate) fn fault_end(&self, start: usize) -> Option<usize> {
        let fault = self.fault_of(start)?;
        let is_roll = self.variant.faults.get(fault)?.action.roll().is_some();

        // The turns of a rolling restart can overlap.
        let is_same_turn = |ended: &Vec<String>| match &self.trace[start].what {
            TraceKind::FaultStarted { targets, .. } => targets == ended,
            _ => false,
        };
        let mut later = self.among(self.by_fault.get(&fault), start..usize::MAX);
        let (end, _) = later.find(|(at, what)| match what {
            TraceKind::FaultEnded { targets, .. } => {
                self.machine(*at) == self.machine(start) && (!is_roll || is_same_turn(targets))
            }
            _ => false,
        })?;
        Some(end)
    }

    pub(crate) fn workload(&self, client: Name) -> Option<&'a Workload> {
        self.variant.workloads.iter().find(|workload| *workload.name() == *client)
    }

    pub(crate) fn group_of(&self, client: Name) -> Option<Name> {
        Some(Name::of(&self.workload(client)?.membership()?.group))
    }

    pub(crate) fn members(&self, group: Name) -> Vec<Name> {
        self.variant
            .workloads
            .iter()
            .filter(|workload| workload.membership().is_some_and(|member| member.group == *group))
            .map(|workload| Name::of(workload.name()))
            .collect()
    }
}
