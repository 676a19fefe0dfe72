//! Builds one story. A sentence can only be added together with its event.

use std::ops::Range;
use std::time::Duration;

use faultline_config::{Scope, scopes_of};
use faultline_judge::{Cause, Ruling};
use faultline_protocol::observe::{BrokerEvent, ControllerEvent, LogEvent, Observation, ReplicaEvent};
use faultline_protocol::{BrokerId, Offset};
use faultline_scenario::{Action, AdminAction, DiskAction, ProcessAction};
use faultline_trace::{
    Because, OperationError, SUPERVISOR, TraceKind, What, broker_of, is_controller, machine_of, reset_text,
};
use faultline_world::name::Name;
use indexmap::IndexSet;

use super::prose::{brokers, count, list, seconds};
use super::{Explanation, Facts, Kind, Moment, Sentence};

/// The most events of a time line.
pub const MOMENTS_MAX: usize = 20;

/// The rank of an event that a story cannot do without. Events of a higher rank are left out first.
pub const ESSENTIAL: u8 = 0;

pub struct Story<'f, 'a> {
    facts: &'f Facts<'a>,
    partition: Name,
    moments: Vec<Moment>,
    decisive: Option<usize>,
    /// Besides the machines of its events, the story depends on all machines whose names begin with one of these.
    pub depends_on: &'static [&'static str],
    pub told: Explanation,
}

impl<'f, 'a> Story<'f, 'a> {
    /// Begins with a summary of what event `at` shows.
    pub fn new(facts: &'f Facts<'a>, kind: Kind, partition: Name, at: usize, summary: String) -> Story<'f, 'a> {
        let told = Explanation { kind, partition: partition.to_string(), summary, event: at + 1, ..Default::default() };
        Story { facts, partition, moments: Vec::new(), decisive: None, depends_on: &[], told }
    }

    /// Adds event `at` to the time line, unless it is there already.
    pub fn add(&mut self, at: usize, rank: u8, text: impl Into<String>) {
        let machine = self.facts.machine(at);
        self.add_by(machine, at, rank, text.into());
    }

    /// Adds an operation of a client. The trace does not have it, so `at` is the last event before it.
    pub fn add_by(&mut self, machine: Name, at: usize, rank: u8, text: String) {
        let machine = if *machine == *SUPERVISOR { String::new() } else { machine.to_string() };
        if let Some(known) = self.moments.iter_mut().find(|it| it.event == at + 1 && it.machine == machine) {
            return known.rank = known.rank.min(rank);
        }
        let (ns, fault) = (self.facts.ns(at), self.facts.fault_behind(at));
        self.moments.push(Moment { event: at + 1, ns, machine, text, decisive: false, rank, fault });
    }

    /// Adds event `at` in its usual words.
    pub fn show(&mut self, at: usize) {
        self.show_with(at, ESSENTIAL);
    }

    pub fn show_with(&mut self, at: usize, rank: u8) {
        let text = self.facts.notable(self.partition, at).map(|(_, text)| text);
        self.add(at, rank, text.unwrap_or_else(|| What(&self.facts.trace[at].what).to_string()));
    }

    /// Adds the last notable events of the partition, its replicas and the controllers within a range.
    pub fn show_changes(&mut self, range: Range<usize>, most: usize) {
        let (facts, course) = (self.facts, self.facts.course(self.partition));
        let is_replica = |id: BrokerId| course.decisions.iter().any(|decision| decision.replicas.contains(&id));
        let concerns = |(at, what): &(usize, &TraceKind)| match what {
            TraceKind::Observed(Observation::Controller(ControllerEvent::Fenced { broker, .. })) => is_replica(*broker),
            TraceKind::FaultStarted { .. } | TraceKind::FaultEnded { .. } => false,
            _ => broker_of(&facts.machine(*at)).map_or(is_controller(&facts.machine(*at)), is_replica),
        };
        let events = facts
            .events(self.partition, range.start.max(facts.workload_start)..range.end)
            .into_iter()
            .rev()
            .filter(concerns);
        let partition = self.partition;
        for (at, (rank, text)) in events.filter_map(|(at, _)| Some((at, facts.notable(partition, at)?))).take(most) {
            self.add(at, rank, text);
        }
    }

    /// Adds a sentence that event `at` shows.
    pub fn says(&mut self, at: usize, text: impl Into<String>) {
        self.show(at);
        self.told.reasons.push(Sentence { event: at + 1, text: text.into() });
    }

    /// Marks event `at` as the decisive one.
    pub fn mark(&mut self, at: usize) {
        self.show(at);
        self.decisive = Some(at);
    }

    pub fn marked(&self) -> Option<usize> {
        self.decisive
    }

    /// Names event `at` as the cause. `text` has no full stop.
    pub fn cause(&mut self, at: usize, text: impl AsRef<str>) {
        self.mark(at);
        self.says(at, format!("Cause: {}.", text.as_ref()));
    }

    /// Says that no event shows the cause of what the summary says.
    pub fn cause_unknown(&mut self) {
        let text = "The cause is not known, because the trace does not show it.".to_owned();
        self.told.reasons.push(Sentence { event: self.told.event, text });
    }

    /// Adds the judge's ruling. `rule` is the demand that is broken if nothing allows the damage.
    pub fn ruled(&mut self, ruling: Ruling, rule: &str) {
        let mut text = match &ruling {
            Ruling::Bug(_) => format!("Rule broken: {rule}. That is {}.", self.facts.bug()),
            Ruling::Expected(why) if let Some(client) = self.facts.client_without(why.cause()) => {
                format!("Expected with the client {client}: {}.", why.cause().reason())
            }
            Ruling::Expected(_) | Ruling::KnownDefect(_) => format!("{ruling}."),
            Ruling::Unknown => "Whether it is lost is not known, because its partition could not be read.".to_owned(),
        };
        text[..1].make_ascii_uppercase();
        let allowed_by = ruling.allowance().and_then(|allowance| allowance.event());
        self.told.reasons.push(Sentence { event: allowed_by.map_or(self.told.event, |event| event.0 + 1), text });
        self.told.ruling = Some(ruling);
    }

    /// Names the record that the story follows.
    pub fn about(&mut self, value: Option<u64>, offset: Option<Offset>) {
        (self.told.value, self.told.offset) = (value.map(Into::into), offset.map(|offset| offset.0));
    }

    /// Adds the faults that are linked to the story, and keeps the events that matter most.
    pub fn end(mut self) -> Explanation {
        self.link_faults();
        let decisive = self.decisive.map(|at| (at + 1, self.facts.machine(at)));
        for moment in &mut self.moments {
            let is_it = |(event, by): (usize, Name)| {
                event == moment.event && (moment.machine.is_empty() || *by == *moment.machine)
            };
            moment.decisive = decisive.is_some_and(is_it);
            moment.rank = if moment.decisive { 0 } else { moment.rank + 1 };
        }
        self.told.timeline = self.moments;
        self.told.timeline = self.told.most_important(MOMENTS_MAX).into_iter().cloned().collect();
        self.told
    }

    /// A fault is linked if it hit a machine of the story, and was in force during the story or had left its mark by
    /// then.
    fn link_faults(&mut self) {
        let (facts, course) = (self.facts, self.facts.course(self.partition));
        let events = || self.moments.iter().map(|moment| moment.event - 1).chain([self.told.event - 1]);
        let (first, last) = (events().min().unwrap_or(0), events().max().unwrap_or(0));
        let decided = course.before(first).or(course.decisions.first());
        let mut machines: Vec<String> = self.moments.iter().map(|moment| moment.machine.clone()).collect();
        machines.extend(decided.iter().flat_map(|decided| &decided.replicas).map(|id| machine_of(*id)));
        let has_controller = machines.iter().any(|machine| is_controller(machine));
        let (depends_on, is_short) = (self.depends_on, decided.is_some_and(|it| it.isr.len() < it.replicas.len()));
        let takes_part = |place: &String| {
            let machine = place.split([':', ' ', '/']).next().unwrap_or(place);
            machines.iter().any(|known| known == machine)
                || depends_on.iter().any(|prefix| machine.starts_with(prefix))
                || (has_controller && is_controller(machine))
        };
        for (began, what) in facts.common(0..usize::MAX) {
            let TraceKind::FaultStarted { index, targets } = what else { continue };
            let ends = |(_, what): &(usize, &TraceKind)| matches!(what, TraceKind::FaultEnded { index: of, .. } if of == index);
            let ended = facts.common(began..usize::MAX).find(ends).map_or(usize::MAX, |(at, _)| at);
            let is_named = self.moments.iter().any(|moment| moment.fault == Some(*index));
            let leaves_mark = is_short || facts.variant.faults.get(*index).is_some_and(|it| leaves_mark(&it.action));
            if is_named
                || (began <= last
                    && (targets.is_empty() || targets.iter().any(takes_part))
                    && (first <= ended || leaves_mark))
            {
                self.told.linked.push(*index);
                self.add(began, if first <= ended { 1 } else { 3 }, facts.fault_text("started", *index, targets));
                if (first..=last).contains(&ended) && facts.ns(ended) > facts.ns(began) {
                    self.add(ended, 3, facts.fault_text("ended", *index, targets));
                }
            }
        }
    }
}

/// Whether the effect of an action can outlast it. A cluster recovers fully from a pause or a slow link.
fn leaves_mark(action: &Action) -> bool {
    use ProcessAction::{Pause, PauseLoop, Resume, SlowCpu, SlowDrain};
    !matches!(
        action,
        Action::Network(_) | Action::Process(Pause | Resume | PauseLoop { .. } | SlowCpu { .. } | SlowDrain { .. })
    )
}

impl Facts<'_> {
    fn ns(&self, at: usize) -> u64 {
        self.trace[at].at.since(self.outcome.started_at).as_nanos() as u64
    }

    /// The library of the run's clients, if a cause names a setting of clients that none of them has.
    fn client_without(&self, cause: Cause) -> Option<&'static str> {
        let key = cause
            .setting()
            .split('=')
            .next()
            .filter(|key| scopes_of(key).iter().any(|scope| matches!(scope, Scope::Producer | Scope::Consumer)))?;
        let mut clients = self.variant.workloads.iter().map(|workload| workload.client());
        clients.clone().next().filter(|_| clients.all(|client| !client.has(key))).map(|client| client.name)
    }

    /// The time of an event since the workloads began: `1.564s`.
    pub(super) fn time(&self, at: usize) -> String {
        seconds(Duration::from_nanos(self.ns(at)))
    }

    pub(super) fn between(&self, from: usize, to: usize) -> Duration {
        self.trace[to].at.since(self.trace[from].at)
    }

    /// Names a record in prose. The values of producer 3 begin at 2000000, and its record 314 is called `3:314`.
    pub(super) fn record_name(&self, value: u64) -> String {
        const VALUES_PER_PRODUCER: u64 = 1_000_000;
        match value / VALUES_PER_PRODUCER + 1 {
            producer if (2..=self.settings.producers.len() as u64).contains(&producer) => {
                format!("{producer}:{}", value % VALUES_PER_PRODUCER)
            }
            _ => value.to_string(),
        }
    }

    /// `key=value`, or only the key if a fault changes its value during the run.
    pub(super) fn setting(&self, key: &str, value: impl std::fmt::Display) -> String {
        let changes = |action: &Action| match action {
            Action::Admin(AdminAction::AlterConfig { config, .. })
            | Action::Process(ProcessAction::Restart { config }) => config.keys().any(|changed| changed.ends_with(key)),
            _ => false,
        };
        if self.variant.faults.iter().any(|fault| changes(&fault.action)) {
            key.to_owned()
        } else {
            format!("{key}={value}")
        }
    }

    /// The index of the fault that an event belongs to.
    pub(super) fn fault_behind(&self, at: usize) -> Option<usize> {
        match self.trace[at].what {
            TraceKind::FaultStarted { index, .. }
            | TraceKind::FaultEnded { index, .. }
            | TraceKind::FaultHit { index, .. } => Some(index),
            _ if let Some(Because::Fault(index)) = self.trace[at].because => Some(index as usize),
            _ => None,
        }
    }

    /// Whether an event belongs to the replacement of a disk.
    pub(super) fn is_disk_replaced(&self, at: usize) -> bool {
        let action = self.fault_behind(at).map(|index| &self.variant.faults[index].action);
        matches!(action, Some(Action::Disk { what: DiskAction::Replace, .. }))
    }

    /// Tells of the requests that faults rejected within a range, and returns the event of the first. `is_meant`
    /// chooses them by their client and the name of their error.
    pub(super) fn tell_rejections(
        &self,
        story: &mut Story<'_, '_>,
        events: Range<usize>,
        is_meant: impl Fn(Name, OperationError) -> bool,
    ) -> Option<usize> {
        let mut hits = self.trace.range(events).filter_map(|(at, event)| {
            let TraceKind::FaultHit { index, .. } = event.what else { return None };
            let error = OperationError::from(self.variant.faults.get(index)?.action.rejection()?.error);
            is_meant(self.machine(at), error).then_some((at, (index, self.machine(at)), error))
        });
        let (at, first @ (index, client), error) = hits.next()?;
        let requests = count(1 + hits.filter(|hit| hit.1 == first).count() as u64, "request");
        story.says(at, format!("Fault {} rejected {requests} of {client} with {error}.", index + 1));
        Some(at)
    }

    /// `fault 1 started on broker-1: crash leader(orders-0)`
    fn fault_text(&self, verb: &str, index: usize, targets: &[String]) -> String {
        let what = self.variant.faults.get(index).map_or_else(String::new, |it| format!("{} {}", it.text.0, it.text.1));
        // A machine can be at both ends of a link.
        let targets = Vec::from_iter(IndexSet::<_, rustc_hash::FxBuildHasher>::from_iter(targets.iter().cloned()));
        let on = if targets.is_empty() { String::new() } else { format!(" on {}", list(&targets)) };
        format!("fault {} {verb}{on}: {}", index + 1, what.trim_end())
    }

    /// The rank and the words of an event that changes a partition or a machine. Routine events have none.
    pub(super) fn notable(&self, partition: Name, at: usize) -> Option<(u8, String)> {
        let observation = match &self.trace[at].what {
            TraceKind::Observed(observation) => observation,
            TraceKind::Stopped { .. } if self.is_disk_replaced(at) => return Some((1, "lost its disk".into())),
            TraceKind::Stopped { power_lost } => {
                return Some((1, if *power_lost { "lost power" } else { "stopped" }.into()));
            }
            TraceKind::Started | TraceKind::Process { .. } => return Some((2, "started".to_owned())),
            TraceKind::FaultStarted { index, targets } => {
                return Some((1, self.fault_text("started", *index, targets)));
            }
            TraceKind::FaultEnded { index, targets } => return Some((3, self.fault_text("ended", *index, targets))),
            TraceKind::FaultHit { index, detail } if *self.machine(at) != *SUPERVISOR => {
                return Some((1, format!("got {detail} (fault {})", index + 1)));
            }
            TraceKind::FaultHit { index, detail } => return Some((1, format!("fault {} {detail}", index + 1))),
            TraceKind::BatchSent { broker, .. } => return Some((2, format!("sent a batch to broker-{broker}"))),
            TraceKind::BatchRetried { attempt, error, .. } => {
                return Some((2, format!("got {error} for attempt {attempt} of a batch")));
            }
            TraceKind::PositionReset { from, to, reason, .. } => {
                return Some((0, format!("moved its position from {from} to {to} ({})", reset_text(*reason))));
            }
            _ => return None,
        };
        Some(match observation {
            Observation::Controller(ControllerEvent::PartitionChanged { partition: of, unclean, .. })
                if of.name == partition =>
            {
                (1, self.decision_text(partition, at, *unclean)?)
            }
            Observation::Controller(ControllerEvent::Fenced { broker, broker_epoch, fenced: true }) => {
                let is_known = |(_, what): (usize, &TraceKind)| matches!(what, TraceKind::Observed(Observation::Controller(ControllerEvent::Fenced { broker_epoch: of, .. })) if of == broker_epoch);
                let verb = if self.common(0..at).any(is_known) { "fenced" } else { "registered a new process of" };
                (2, format!("{verb} broker-{broker}"))
            }
            Observation::Replica(_, ReplicaEvent::BecameLeader { leader_epoch, log_end, .. }) => {
                (3, format!("began to lead in epoch {leader_epoch}, with log end {log_end}"))
            }
            Observation::Log(_, LogEvent::Truncated { from, to, reason }) => {
                (2, format!("truncated its log from {from} to {to} ({reason})"))
            }
            Observation::Log(_, LogEvent::Loaded { log_end, .. }) => (2, format!("came back with log end {log_end}")),
            Observation::Broker(BrokerEvent::Recovering { needs_ms }) => {
                (1, format!("began to recover its logs, which needs {}", seconds(Duration::from_millis(*needs_ms))))
            }
            Observation::Broker(BrokerEvent::LogDirFailed { log_dir }) => {
                (1, format!("stopped using its log directory {log_dir} after an I/O error"))
            }
            Observation::Controller(ControllerEvent::Fenced { .. }) => return None,
            Observation::Replica(_, ReplicaEvent::BeyondSegment | ReplicaEvent::BeforeLogEnd)
            | Observation::Controller(_)
            | Observation::Broker(_)
            | Observation::Group(..) => (1, observation.to_string()),
            Observation::Quorum(_) if self.variant.cluster.controllers > 1 => (1, observation.to_string()),
            _ => return None,
        })
    }

    fn decision_text(&self, partition: Name, at: usize, unclean: bool) -> Option<String> {
        let course = self.course(partition);
        let (before, now) = (course.before(at), course.since(at).first()?);
        let (isr, epoch) = (brokers(&now.isr), now.leader_epoch);
        Some(match before {
            _ if now.is_election => {
                let how = if unclean { " in an unclean election" } else { "" };
                format!("elected broker-{}{how} in epoch {epoch}, ISR {isr}", now.leader)
            }
            Some(before) if before.leader != now.leader => format!("left the partition without a leader, ISR {isr}"),
            Some(before) if before.isr != now.isr => format!("changed the ISR from {} to {isr}", brokers(&before.isr)),
            Some(before) if before.replicas != now.replicas => {
                format!("changed the replicas to {}", brokers(&now.replicas))
            }
            Some(before) if before.elr != now.elr => format!("changed the eligible leaders to {}", brokers(&now.elr)),
            Some(_) | None => return None,
        })
    }
}
