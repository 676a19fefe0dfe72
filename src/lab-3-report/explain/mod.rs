//! The stories of a run: how a record was lost, repeated, skipped or delayed, and how a rule was broken.
//!
//! A story says only what the trace shows. Each of its sentences has an event, and where no event shows a cause, the
//! story says that the cause is not known. It gives no advice, because remedies come from experiments.
//!
//! `cases` chooses what is told. `loss`, `anomalies`, `groups`, `applications`, `waits`, `transactions` and
//! `violations` each tell one family with a `Story`. They query the judge's index of the records, and the `Course` of a
//! partition.

mod anomalies;
mod applications;
mod cases;
mod course;
mod groups;
mod kind;
mod lag;
mod loss;
mod programs;
mod prose;
mod settings;
mod story;
mod transactions;
mod violations;
mod waits;

use std::cell::{OnceCell, RefCell};
use std::ops::Range;
use std::rc::Rc;

pub(crate) use cases::subject_of_stories;
pub use cases::{Unknown, Wanted, explain, first_of_each};
use course::Course;
use faultline_judge::check::Anomalies;
use faultline_judge::{Cause, Class, Judge, Ruling, RunOutcome};
use faultline_protocol::observe::{BrokerEvent, ControllerEvent, Observation, QuorumEvent};
use faultline_scenario::{Variant, Workload};
use faultline_timeline::retention::Subject;
use faultline_trace::{MemberEvent, Phase, Trace, TraceKind};
use faultline_world::name::Name;
pub use kind::Kind;
pub(crate) use programs::ProgramStory;
pub use prose::{count, human, list};
use rustc_hash::FxHashMap;
use serde::Serialize;
use serde_json::Value as Json;
pub use settings::{Bug, ConsumerSettings, ProducerSettings, Settings, TopicSettings};

/// One event of a story.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Moment {
    /// Its line in the saved trace, from 1.
    pub event: usize,
    /// Nanoseconds since the workloads began, or 0 for an earlier event.
    pub ns: u64,
    pub machine: String,
    pub text: String,
    /// The event caused the damage, or revealed it if the cause is not known.
    pub decisive: bool,
    /// A short account leaves out the events with the highest rank first. The decisive event has rank 0.
    #[serde(skip)]
    pub rank: u8,
    /// The fault that did this, by its index in the schedule.
    #[serde(skip)]
    pub fault: Option<usize>,
}

/// A statement of a story, and the event that shows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Sentence {
    /// Its line in the saved trace, from 1.
    pub event: usize,
    pub text: String,
}

/// The records that share a story.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct SameFate {
    /// This includes the record that the story follows.
    pub records: u64,
    /// The first and the last offset of each range of them, where offsets are known.
    pub offsets: Vec<(i64, i64)>,
}

/// The story of one record, one wait, one transaction or one broken rule.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Explanation {
    pub kind: Kind,
    /// Other names under which the checks found the same damage.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<Kind>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub partition: String,
    /// Transactional id and producer epoch, `job-1@3`, if it is about a transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Json>,
    /// Says what happened.
    pub summary: String,
    /// The line of the saved trace that shows what `summary` says.
    pub event: usize,
    pub timeline: Vec<Moment>,
    /// Says why it happened, and whether Kafka allows it.
    pub reasons: Vec<Sentence>,
    /// The judge's ruling, if the judge rules on this kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ruling: Option<Ruling>,
    /// The brokers that had a lost record at the decisive event, and those that were in sync.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holders: Option<Vec<i32>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isr: Option<Vec<i32>>,
    pub same_fate: SameFate,
    /// The defects that experiments showed to be causes, one sentence each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub defects: Vec<String>,
    /// The faults that acted on a machine of the story while it lasted, by their indexes in the schedule.
    #[serde(skip)]
    pub linked: Vec<usize>,
}

impl Explanation {
    pub fn is_bug(&self) -> bool {
        self.ruling.as_ref().is_some_and(Ruling::is_bug)
    }

    /// See [`Ruling::severity`].
    pub fn severity(&self) -> Option<Class> {
        self.ruling.as_ref()?.severity()
    }

    /// The cause for which the judge allows it, if there is one.
    pub fn cause(&self) -> Option<Cause> {
        self.ruling.as_ref()?.cause()
    }

    /// The line of the decisive event in the saved trace.
    pub fn decisive_event(&self) -> Option<usize> {
        self.timeline.iter().find(|moment| moment.decisive).map(|moment| moment.event)
    }
}

/// The indexes that the stories of one run share. Events are named by their indexes in the trace.
pub(crate) struct Facts<'a> {
    variant: &'a Variant,
    outcome: &'a RunOutcome,
    /// It has at least the events of `subject`.
    trace: &'a Trace,
    subject: &'a Subject,
    settings: Settings,
    anomalies: &'a Anomalies,
    /// The judge indexes every record, and the story of a pause does not need that.
    judge: &'a dyn Fn() -> &'a Judge<'a>,
    /// The events of each partition.
    by_partition: FxHashMap<Name, Vec<usize>>,
    /// The events of whole machines, and those of faults.
    common: Vec<usize>,
    /// The events of members and of group coordinators, and the starts and stops of clients.
    of_groups: Vec<usize>,
    workload_start: usize,
    final_read: Option<usize>,
    courses: RefCell<FxHashMap<Name, Rc<Course>>>,
    transactions: OnceCell<Vec<transactions::Transaction>>,
}

impl<'a> Facts<'a> {
    /// Reads the trace once. `anomalies` are those of the run's history.
    pub fn of(
        variant: &'a Variant,
        outcome: &'a RunOutcome,
        (subject, trace): (&'a Subject, &'a Trace),
        anomalies: &'a Anomalies,
        judge: &'a dyn Fn() -> &'a Judge<'a>,
    ) -> Facts<'a> {
        let settings = Settings::of(variant);
        let (by_partition, common, of_groups, final_read, courses, transactions) = Default::default();
        let mut facts = Facts {
            variant,
            outcome,
            trace,
            subject,
            settings,
            anomalies,
            judge,
            by_partition,
            common,
            of_groups,
            workload_start: 0,
            final_read,
            courses,
            transactions,
        };
        for (at, event) in trace.numbered() {
            if is_of_groups(&event.what) {
                facts.of_groups.push(at);
            }
            match event.what {
                TraceKind::Phase(Phase::Workload) => facts.workload_start = at,
                TraceKind::Phase(Phase::FinalRead) => facts.final_read = Some(at),
                ref what if let Some(partition) = what.partition() => {
                    facts.by_partition.entry(partition).or_default().push(at);
                }
                ref what if is_common(what) => facts.common.push(at),
                _ => {}
            }
        }
        facts
    }

    fn judge(&self) -> &Judge<'a> {
        (self.judge)()
    }

    fn bug(&self) -> Bug {
        self.settings.bug(|defect| self.outcome.asked.contains(defect))
    }

    fn course(&self, partition: Name) -> Rc<Course> {
        let mut courses = self.courses.borrow_mut();
        courses.entry(partition).or_insert_with(|| Rc::new(Course::of(self, partition))).clone()
    }

    /// The events of a partition within a range.
    fn own(&self, partition: Name, range: Range<usize>) -> impl DoubleEndedIterator<Item = (usize, &'a TraceKind)> {
        self.among(self.by_partition.get(&partition).map_or(&[], Vec::as_slice), range)
    }

    /// The events of machines and faults within a range.
    fn common(&self, range: Range<usize>) -> impl DoubleEndedIterator<Item = (usize, &'a TraceKind)> {
        self.among(&self.common, range)
    }

    fn of_groups(&self, range: Range<usize>) -> impl DoubleEndedIterator<Item = (usize, &'a TraceKind)> {
        self.among(&self.of_groups, range)
    }

    /// The events of a partition, of machines and of faults, in order.
    fn events(&self, partition: Name, range: Range<usize>) -> Vec<(usize, &'a TraceKind)> {
        let mut events: Vec<_> = self.own(partition, range.clone()).chain(self.common(range)).collect();
        events.sort_by_key(|(at, _)| *at);
        events
    }

    fn among(&self, events: &[usize], range: Range<usize>) -> impl DoubleEndedIterator<Item = (usize, &'a TraceKind)> {
        let (rest, trace) = (&events[events.partition_point(|at| *at < range.start)..], self.trace);
        rest[..rest.partition_point(|at| *at < range.end)].iter().map(move |at| (*at, &trace[*at].what))
    }

    fn machine(&self, at: usize) -> Name {
        self.trace[at].machine
    }

    fn workload(&self, client: Name) -> Option<&'a Workload> {
        self.variant.workloads.iter().find(|workload| *workload.name() == *client)
    }

    /// The last event before an operation of the history completed.
    fn event_of(&self, operation: u64) -> usize {
        self.outcome.history.get(operation as usize).map_or(self.trace.count() - 1, |operation| operation.after_event)
    }

    fn client(&self, process: i64) -> Name {
        self.outcome.timeline.client(process).unwrap_or_else(|| Name::of(&format!("process {process}")))
    }
}

fn is_of_groups(what: &TraceKind) -> bool {
    use TraceKind::{Joined, Member, Observed, Process, Stopped};
    let is_of_record = matches!(what, Member(MemberEvent::Placed { .. } | MemberEvent::ProcessingFailed { .. }));
    !is_of_record
        && matches!(
            what,
            Member(_) | Joined { .. } | Process { .. } | Stopped { .. } | Observed(Observation::Group(..))
        )
}

fn is_common(what: &TraceKind) -> bool {
    matches!(
        what,
        TraceKind::Started
            | TraceKind::Stopped { .. }
            | TraceKind::FaultStarted { .. }
            | TraceKind::FaultEnded { .. }
            | TraceKind::Observed(
                Observation::Controller(ControllerEvent::Fenced { .. } | ControllerEvent::Unregistered { .. })
                    | Observation::Quorum(QuorumEvent::Elected { .. })
                    | Observation::Broker(
                        BrokerEvent::Recovering { .. } | BrokerEvent::LogDirFailed { .. } | BrokerEvent::CleanShutdown
                    )
            )
    )
}

#[cfg(test)]
mod tests;
