//! Collects the history and the trace of a run, and the state that conditions read. The state lives
//! outside the runtime, so that a run that panics still has a report.

mod history;

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use faultline_checker::reference::{Seen, Sight};
use faultline_checker::state::members::MemberDetail;
use faultline_checker::{ClusterState, ConnectionAttempt, EventId};
use faultline_client::ConsumerRecord;
use faultline_protocol::detail::{Detail, Follower};
use faultline_protocol::observe::{
    BrokerEvent, LimitEvent, LogEvent, Observation, Observer, QuorumEvent, ReplicaEvent,
    ResponseEvent,
};
use faultline_protocol::{Offset, TopicPartition};
use faultline_timeline::Timeline;
use faultline_timeline::retention::{EVENTS_MAX, Retention};
use faultline_trace::history::History;
use faultline_trace::outcome::{Content, Contents, DiskUse, FiredFault, LogFiles};
use faultline_trace::{Because, MirrorEvent, Phase, SUPERVISOR, Trace, TraceEvent, TraceKind, log};
use faultline_world::name::Name;
use faultline_world::{Time, is_logging};
use tokio::sync::Notify;

pub use self::history::{Completion, GroupPoll, Sent, Write};
use crate::causes::Causes;
use crate::member::Work;
use crate::probe::Task;
use crate::topics::Topics;
use crate::waits::Waits;
use crate::written::Written;

/// Each record has two events in the history, its invocation and its completion. Polls rarely add
/// more than two.
const HISTORY_PER_RECORD: usize = 4;
/// The trace events of a record in its own batch, with three replicas and a reader.
const TRACE_PER_RECORD: usize = 11;
/// The events that belong to no record, such as assignments, polls and the start of brokers.
const OTHER_EVENTS: usize = 500;
/// Address space is reserved for at most this many records. It costs no memory until it is used,
/// but a browser has only 32 bits of it.
const RECORDS_RESERVED_MAX: usize = if usize::BITS < 64 { 50_000 } else { 10_000_000 };

/// Receives the time of each observation, on the run's own thread.
pub type TimeListener = Arc<dyn Fn(Time) + Send + Sync>;

/// Shared between the supervisor, the workloads and the product's observers.
#[derive(Clone)]
pub struct Recorder {
    state: Rc<RefCell<RunState>>,
    changed: Rc<Notify>,
    /// Also receives every observation.
    pub(crate) watcher: Option<Observer>,
    /// For the target of a mirror: the prefix of its machines' names, and the state of the whole
    /// run.
    home: Option<(Name, Rc<RefCell<RunState>>)>,
}

/// The numbers of records that were sent to one partition and acknowledged so far.
#[derive(Clone, Copy, Default, Debug)]
pub struct Tally {
    pub sent: u64,
    pub acked: u64,
}

/// What happens between the start of a cluster and that of its workloads.
#[derive(Clone, Default)]
pub struct Prelude {
    /// The topics of coordinators to create. Otherwise brokers create them on demand.
    pub internal_topics: Vec<faultline_client::NewTopic>,
    /// The time for which nothing happens afterwards. It decides in which phase the workloads meet
    /// periodic timers.
    pub idle: Duration,
}

/// Everything that is recorded during a run, and what its tasks tell each other.
#[derive(Default)]
pub struct RunState {
    pub history: History,
    /// What callers have seen. Only a calm run keeps it.
    pub(crate) seen: Option<Vec<Seen>>,
    /// The same, once the reference model has checked it.
    pub(crate) compared: Option<Vec<Seen>>,
    pub trace: Trace,
    pub retention: Retention,
    pub(crate) frames: Option<faultline_world::sim::Frames>,
    pub(crate) connection_attempts: Vec<ConnectionAttempt>,
    pub(crate) log_files: Vec<(Time, LogFiles)>,
    /// Receives the simulated seconds, for a progress bar.
    pub progress: Option<Arc<AtomicU64>>,
    pub(crate) on_observation: Option<TimeListener>,
    pub cluster: ClusterState,
    /// It lacks the last entry of the history, which a client may still be filling in.
    pub timeline: Timeline,
    applied_operations: usize,
    /// The index in the history at which each process has begun its last transaction.
    last_transactions: BTreeMap<i64, usize>,
    /// The number of violations that are already in the trace.
    traced_violations: usize,
    pub topics: Topics,
    pub faults: Vec<FiredFault>,
    /// The positions in `faults` of those that make the processing of records fail.
    pub(crate) processing_faults: Vec<usize>,
    /// The faults that have begun, by index, with their targets resolved to fixed machines.
    pub pinned: BTreeMap<usize, faultline_scenario::Fault>,
    pub admissions: BTreeMap<usize, faultline_trace::outcome::Admission>,
    /// The rolling restarts that have not reached their end, by the index of their
    /// fault.
    pub unfinished_rolls: BTreeMap<usize, faultline_trace::outcome::UnfinishedRoll>,
    pub(crate) holds: crate::nemesis::Holds,
    pub tallies: BTreeMap<TopicPartition, Tally>,
    /// Workloads that still have something to do, by client name.
    pub busy: Vec<Name>,
    /// The final records of each topic, or `None` if no test needs them.
    pub contents: Option<Contents>,
    /// The start of a run on Apache Kafka, or of a simulated run that is compared with one.
    pub prelude: Option<Prelude>,
    /// The records that users' programs have sent.
    pub written: Written,
    /// The reason why a command cannot continue, which ends the run.
    pub failure: Option<String>,
    /// No condition waits for acknowledged or committed records, so a record need not wake the
    /// supervisor.
    pub ignores_progress: bool,
    /// The workloads must stop sending, because the scenario's duration is over.
    pub stop_sending: bool,
    /// Partitions whose end the final reader has not reached, once there is one.
    pub unread: Option<BTreeSet<TopicPartition>>,
    /// The sum of the final reader's positions in those of them whose end it knows.
    pub(crate) final_positions: i64,
    /// No topic gains partitions, so all records of a key must go to one partition.
    pub keys_stay: bool,
    /// The partition of each topic and record key.
    key_places: BTreeMap<(String, String), i32>,
    /// The positions of consumers without a group.
    pub positions: BTreeMap<(Name, TopicPartition), Offset>,
    /// The task at which the probe works, while there is one. Nothing that it does belongs to the
    /// run.
    pub(crate) probe: Option<Task>,
    /// Administrative requests that have completed, by machine.
    pub admin_done: BTreeMap<String, Result<(), String>>,
    /// The records in the retry topic of each group, in the order in which they are due.
    pub(crate) retry_topics: BTreeMap<String, VecDeque<Work>>,
    pub(crate) crashes: crate::crashes::Crashes,
    /// `None` unless a fault waits for a danger.
    pub(crate) dangers: Option<crate::dangers::Dangers>,
    /// The end of the last pause of each machine that a fault has paused.
    pub(crate) resumed_at: BTreeMap<Name, Time>,
    /// The last time at which a fault or the healing started a server.
    pub(crate) last_start: Option<Time>,
    /// The latest time at which a broker's log recovery ends, if one has taken notably long.
    pub(crate) recovered_at: Option<Time>,
    /// The followers whose last fetch has failed. Only the boot asks, so a replica that is deleted
    /// or elected later stays in here.
    pub(crate) delayed_followers: BTreeSet<Follower>,
    /// The space that the brokers' logs have taken so far, if their disks have a size.
    pub disk_use: DiskUse,
    /// The brokers that must stay down, because `change-id` has retired their id or has not
    /// introduced it yet.
    pub(crate) absent: BTreeSet<String>,
    placements: BTreeMap<(Name, TopicPartition), Because>,
    pub mirroring: crate::run::Mirroring,
    pub(crate) causes: Causes,
    pub(crate) waits: Waits,
    pub(crate) roster: crate::lifecycle::Roster,
    pub(crate) shares: crate::share::ShareMembers,
    /// The response to the last request for the offsets of a share group.
    pub(crate) share_progress: Vec<faultline_client::ShareProgress>,
    processes: i64,
}

/// A client thread in the history. After an unknown outcome it continues as a new process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessId {
    number: i64,
    machine: Name,
}

impl Recorder {
    /// Notes that the process of a server has ended by itself.
    pub fn halted(&self, now: Time, machine: Name) {
        self.state().push(now, machine, TraceKind::Stopped { power_lost: false });
    }

    pub fn new(state: RunState) -> Recorder {
        Recorder {
            state: Rc::new(RefCell::new(state)),
            changed: Rc::new(Notify::new()),
            watcher: None,
            home: None,
        }
    }

    /// A recorder for the target of a mirror. It wakes the same supervisor.
    pub(crate) fn for_target(&self, prefix: Name, state: RunState) -> Recorder {
        Recorder {
            changed: self.changed.clone(),
            home: Some((prefix, self.state.clone())),
            ..Recorder::new(state)
        }
    }

    /// The name that a machine of this recorder's cluster has in the simulation.
    pub(crate) fn host(&self, machine: &str) -> String {
        format!("{}{machine}", self.home.as_ref().map_or("", |(prefix, _)| prefix.as_str()))
    }

    /// The reverse of [`Recorder::host`], for a machine of a mirror's target.
    pub(crate) fn local<'a>(&self, host: &'a str) -> Option<&'a str> {
        host.strip_prefix(self.home.as_ref()?.0.as_str())
    }

    /// Adds what a client of a mirror's target has seen to the trace of the run. It does nothing
    /// for other clients.
    #[inline]
    pub(crate) fn relay(&self, at: Time, client: Name, event: impl FnOnce() -> MirrorEvent) {
        if let Some((_, home)) = &self.home {
            home.borrow_mut().push(at, self.host(&client), TraceKind::Mirror(event()));
        }
    }

    /// As [`Recorder::relay`], for the partition, offset and value of a record that a member has
    /// processed.
    #[inline]
    pub(crate) fn relay_processed(&self, at: Time, member: Name, record: (Name, i64, Option<u64>)) {
        if let Some((_, home)) = &self.home {
            let (partition, offset, value) = record;
            let partition = Name::of(&self.host(&partition));
            let what = TraceKind::Processed { partition, offset, value };
            home.borrow_mut().push(at, self.host(&member), what);
        }
    }

    /// The state. A change to it wakes the supervisor only with [`Recorder::notify`].
    pub fn state(&self) -> RefMut<'_, RunState> {
        self.state.borrow_mut()
    }

    pub fn notify(&self) {
        self.changed.notify_one();
    }

    /// Resolves after the next [`Recorder::notify`], or at once if there was one since the last
    /// wait.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The observer that brokers and controllers report to.
    pub fn observer(&self) -> Observer {
        let recorder = self.clone();
        Rc::new(move |at, machine, mut observation| {
            if recorder.state().probe.is_some() {
                return;
            }

            // A controller reports under the name of its host.
            let machine = recorder.local(&machine).map_or(machine, Name::of);
            if let Some(watcher) = &recorder.watcher {
                watcher(at, machine, observation.clone());
            }

            // Servers keep reporting even while they are idle, so this ends any run promptly.
            crate::interrupt::unwind_if_requested();

            let mut state = recorder.state();
            if let Observation::Detail(Detail::SentToFollower(partition, end)) = observation {
                return state.note_sent_to_follower(partition, end);
            }
            if let Some(listener) = &state.on_observation {
                listener(at);
            }
            if let Some(progress) = &state.progress {
                progress.store(at.as_millis() / 1_000, Ordering::Relaxed);
            }
            if matches!(observation, Observation::Controller(_))
                && state.cluster.quorum.is_repeating(machine)
            {
                return;
            }
            state.topics.name(machine, &mut observation);
            if matches!(observation, Observation::Log(_, LogEvent::OfTopic { .. })) {
                return;
            }

            if let Observation::Broker(BrokerEvent::Recovering { needs_ms }) = observation {
                let end = at + Duration::from_millis(needs_ms);
                state.recovered_at = state.recovered_at.max(Some(end));
            }

            if let Observation::Response(partition, ref event) = observation
                && let ResponseEvent::Acknowledged { required_acks: 0, last_offset, .. } = *event
            {
                state.note_acknowledged(partition, last_offset);
            }

            let matters = state.may_be_awaited(&observation);
            let this = state.next_event();
            match observation {
                Observation::Detail(Detail::FollowerBacksOff(follower)) => {
                    state.delayed_followers.insert(follower);
                }
                Observation::Detail(Detail::FollowerResumes(follower)) => {
                    state.delayed_followers.remove(&follower);
                }
                Observation::Detail(Detail::Decided(ref decision)) => {
                    if let Some(decided) = state.causes.decide(decision, this) {
                        state.push(at, machine, decided);
                    }
                    state.apply_untraced(at, machine, observation);
                }
                Observation::Quorum(QuorumEvent::Stored { .. } | QuorumEvent::Committed { .. })
                | Observation::Detail(_) => state.apply_untraced(at, machine, observation),
                _ => {
                    let because = state.causes.observe(machine, &observation, this);
                    state.push_because(at, machine, TraceKind::Observed(observation), because);
                }
            }

            drop(state);
            if matters {
                recorder.notify();
            }
        })
    }

    /// Passes an event of a member to the rules, and leaves it out of the trace.
    pub(crate) fn note_member(&self, at: Time, member: Name, detail: MemberDetail<'_>) {
        // A violation by a commit follows that commit in the trace.
        let precedes_event = matches!(detail, MemberDetail::CommitsStart { .. });

        let mut state = self.state();
        let is_awaited = state.cluster.apply_member(at, member, detail);
        if !precedes_event {
            state.trace_violations();
        }
        if is_awaited {
            self.notify();
        }
    }

    pub fn phase(&self, at: Time, phase: Phase) {
        if phase == Phase::FinalRead {
            self.state().end_waits(at);
        }
        self.state().push(at, "lab", TraceKind::Phase(phase));
    }

    /// Assigns a new process number to the client `machine`.
    pub(crate) fn new_process(&self, at: Time, machine: Name) -> ProcessId {
        let mut state = self.state();
        let process = state.processes;
        state.processes += 1;
        state.push(at, machine, TraceKind::Process { process });
        ProcessId { number: process, machine }
    }
}

impl RunState {
    /// Adds the attempt of a command to the capture. It is no event, so it changes no digest.
    pub fn note_connection_attempt(&mut self, at: Time, from: Name, to: &str) {
        if self.frames.is_some() && self.connection_attempts.len() < ConnectionAttempt::KEPT_MAX {
            self.connection_attempts.push(ConnectionAttempt { from, to: Name::of(to), at });
        }
    }

    /// Memory is reserved for the events of `records` records, because a vector that doubles copies
    /// everything.
    pub fn new(cluster: ClusterState, timeline: Timeline, records: usize) -> RunState {
        let records = records.min(RECORDS_RESERVED_MAX);
        let mut state = RunState { cluster, timeline, ..RunState::default() };
        state.history.reserve(records * HISTORY_PER_RECORD + OTHER_EVENTS);
        state.timeline.reserve(records);
        state.cluster.reserve(records);
        state.trace =
            Vec::with_capacity((records * TRACE_PER_RECORD).min(EVENTS_MAX) + OTHER_EVENTS).into();
        state
    }

    /// Hands an event to the checker, the timeline and the trace.
    pub fn push(&mut self, at: Time, machine: impl Into<Name>, what: TraceKind) {
        self.push_because(at, machine.into(), what, None);
    }

    /// Records the settings that have taken effect in a client.
    #[inline]
    pub(crate) fn push_limits(&mut self, at: Time, client: Name, events: Vec<LimitEvent>) {
        for mut event in events {
            event.partition = event.partition.map(|partition| self.topics.latest(partition));
            self.push(at, client, TraceKind::Observed(event.into()));
        }
    }

    /// Notes a result where its caller gets it, if the run is calm.
    #[inline]
    pub(crate) fn see(&mut self, at: Time, client: Name, sight: impl FnOnce() -> Sight) {
        if let Some(seen) = &mut self.seen
            && self.probe.is_none()
        {
            seen.push(Seen { at, client, sight: sight() });
        }
    }

    /// The next event, as the cause of a later one.
    pub(crate) fn next_event(&self) -> Because {
        Because::Event(self.trace.count() as u32)
    }

    /// Records an event that moves a consumer's position. The records that it delivers from there
    /// name that event.
    pub(crate) fn push_placement(
        &mut self,
        at: Time,
        consumer: Name,
        partition: TopicPartition,
        what: TraceKind,
    ) {
        self.placements.insert((consumer, partition.plain()), self.next_event());
        self.push(at, consumer, what);
    }

    /// The last event that has moved a consumer's position.
    pub fn placement(&self, consumer: Name, partition: TopicPartition) -> Option<Because> {
        self.placements.get(&(consumer, partition.plain())).copied()
    }

    /// As [`RunState::push`], with the cause of the event.
    pub(crate) fn push_because(
        &mut self,
        at: Time,
        machine: Name,
        what: TraceKind,
        because: Option<Because>,
    ) {
        if self.seen.is_some()
            && let Some(sight) = Sight::of(&what)
        {
            self.see(at, machine, || sight);
        }

        let id = EventId(self.trace.count());
        let event = TraceEvent { at, machine, what, because };
        if is_logging() {
            log::event(at, event.machine, &event.what);
        }

        self.cluster.apply(id, &event);
        self.timeline.apply(id.0, &event);
        self.retention.add(event, &mut self.trace, &mut self.timeline);
        self.trace_violations();
    }

    /// Passes an observation to the rules, and leaves it out of the trace.
    fn apply_untraced(&mut self, at: Time, machine: Name, observation: Observation) {
        let last = EventId(self.trace.count().saturating_sub(1));
        if is_logging() {
            log::observation(at, machine, &observation);
        }
        self.cluster.apply(
            last,
            &TraceEvent { at, machine, what: TraceKind::Observed(observation), because: None },
        );
        self.trace_violations();
    }

    /// Passes a fact of a client to the rules.
    pub fn note(&mut self, at: Time, client: Name, detail: Detail) {
        self.apply_untraced(at, client, Observation::Detail(detail));
    }

    /// Whether the supervisor may be waiting for an observation.
    fn may_be_awaited(&self, observation: &Observation) -> bool {
        match observation {
            Observation::Controller(_) => true,
            Observation::Replica(_, ReplicaEvent::HighWatermark { as_leader, .. }) => {
                *as_leader && !self.ignores_progress
            }
            Observation::Replica(_, event) => matches!(event, ReplicaEvent::BecameLeader { .. }),
            Observation::Broker(event) => {
                !matches!(event, BrokerEvent::Registered { .. } | BrokerEvent::TopicRejected { .. })
            }
            Observation::Quorum(event) => !matches!(event, QuorumEvent::Committed { .. }),
            Observation::Log(..) | Observation::Response(..) => self.watches_dangers(),
            Observation::Share(..)
            | Observation::Group(..)
            | Observation::Detail(_)
            | Observation::Limit(_)
            | Observation::Transaction(..) => false,
        }
    }

    /// Puts the violations that are not in the trace yet into it.
    #[inline]
    pub(crate) fn trace_violations(&mut self) {
        if self.traced_violations < self.cluster.violations.len() {
            self.trace_new_violations();
        }
    }

    #[cold]
    fn trace_new_violations(&mut self) {
        while let Some(violation) = self.cluster.violations.get(self.traced_violations) {
            if let Some(seen) = &mut self.seen {
                seen.extend(Seen::of_violation(violation));
            }

            let name = violation.rule.to_string();
            let partition = violation.subject.to_string();
            let detail = violation.kind.to_string();
            let what = TraceKind::Violated { name, partition, detail };
            log::event(violation.at, SUPERVISOR.into(), &what);
            let event =
                TraceEvent { at: violation.at, machine: SUPERVISOR.into(), what, because: None };
            self.retention.add(event, &mut self.trace, &mut self.timeline);
            self.traced_violations += 1;
        }
    }

    /// Keeps the records of the final read, if a test needs them.
    pub(crate) fn note_contents(&mut self, records: &[ConsumerRecord]) {
        let Some(contents) = &mut self.contents else { return };
        for ConsumerRecord { partition, offset, key, value, .. } in records {
            let record = Content {
                partition: partition.partition,
                offset: offset.0,
                key: key.clone(),
                value: value.clone(),
            };
            contents.entry(partition.topic.0.to_string()).or_default().push(record);
        }
    }

    /// Sums the tallies of a topic (`orders`), or returns that of one partition (`orders-0`).
    pub fn tally(&self, of: &str) -> Tally {
        let mut sum = Tally::default();
        for (partition, tally) in &self.tallies {
            if partition.is_of(of) {
                sum.sent += tally.sent;
                sum.acked += tally.acked;
            }
        }
        sum
    }
}
