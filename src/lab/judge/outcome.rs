//! The result of one run. It lives outside the runtime, so a run that panics still has a report.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use faultline_protocol::defect::Asked;
use faultline_protocol::mark::Marks;
use faultline_scenario::Fault;
use faultline_timeline::Timeline;
use faultline_timeline::retention::{Retention, Subject as Events};
use faultline_trace::Trace;
use faultline_trace::history::History;
use faultline_trace::outcome::{Contents, End, FiredFault, GroupFigures};
use faultline_world::Time;
use faultline_world::sim::{Captured, Hold, Place};

use crate::breach::Breach;
use crate::{ClusterState, EventId, Rule, Ruling, Subject};

/// A broken invariant, with the ruling that it got at its event.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    pub rule: Rule,
    /// The event that made the breach a fact. For a check by the runner, it is the last event
    /// before that.
    pub event: EventId,
    pub at: Time,
    pub subject: Subject,
    pub breach: Breach,
    pub ruling: Ruling,
}

/// Everything that one run produced.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    pub seed: u64,
    pub end: End,
    pub history: History,
    /// The events that the run has kept, which are all only if it is small. See
    /// [`RunOutcome::events_of`].
    pub trace: Arc<Trace>,
    /// `None` if the run has kept all events.
    pub dropped: Option<Arc<Dropped>>,
    pub witness: Witness,
    pub timeline: Arc<Timeline>,
    pub faults: Vec<FiredFault>,
    /// The faults that began, by their indexes. They have their drawn times, and the machines that
    /// their targets meant.
    pub pinned: BTreeMap<usize, Fault>,
    /// The periods in which faults held something up.
    pub holds: Vec<(Place, Hold)>,
    pub disk_use: faultline_trace::outcome::DiskUse,
    pub violations: Vec<Violation>,
    /// The state of the cluster after the last event, with all suspensions.
    pub state: Arc<ClusterState>,
    /// The totals of all consumer groups, or `None` if there are no groups.
    pub groups: Option<GroupFigures>,
    pub digest: u64,
    /// The start of the workloads, from which a scenario's times count.
    pub started_at: Time,
    pub ended_at: Time,
    pub wall_ms: u64,
    /// The processor time of the run's thread, if the system reports it.
    pub cpu: Option<Duration>,
    /// The defect switches that the run consulted. Enabling any other defect gives the same run
    /// ([`asked`](faultline_protocol::defect::asked)).
    pub asked: Asked,
    /// The coverage marks that the run has hit. Rulings on its history may hit more, which
    /// [`collect`](faultline_protocol::mark::collect) returns.
    pub marks: Marks,
    /// The final contents of each topic, if the caller requested them.
    pub contents: Contents,
    /// The results of the scenario's commands.
    pub results: Vec<faultline_trace::ProgramResult>,
    /// Frames delivered by the network.
    pub messages: u64,
    /// The number of events, kept or not.
    pub events: u64,
}

/// The messages of a run, with the events and the faults that belong to them.
#[derive(Clone, Default)]
pub struct Capture {
    pub frames: Arc<[Captured]>,
    pub trace: Arc<Trace>,
    /// As [`RunOutcome::pinned`].
    pub faults: BTreeMap<usize, Fault>,
    pub started_at: Time,
}

/// The way to the messages of a run. It outlives the run's outcome.
#[derive(Clone)]
pub enum Witness {
    /// The run cannot be repeated cheaply, so it has kept them.
    Kept(Capture),
    /// This repeats the run. Its arguments are those of [`Witness::capture`].
    Again(Arc<dyn Fn(Events, Option<Duration>) -> Capture + Send + Sync>),
}

impl Witness {
    /// At least the events of a subject, and the messages up to a time since the workloads began.
    pub fn capture(&self, subject: Events, until: Option<Duration>) -> Capture {
        match self {
            Witness::Kept(capture) => capture.clone(),
            Witness::Again(run) => run(subject, until),
        }
    }
}

impl fmt::Debug for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Witness")
    }
}

/// The way to the events that a large run has dropped.
pub struct Dropped {
    retention: Retention,
    run_again: Box<dyn Fn(Events) -> Arc<Trace> + Send + Sync>,
    /// The last result, because the player usually shows the subject of a story.
    last: Mutex<Option<(Events, Arc<Trace>)>>,
}

impl Dropped {
    /// `retention` is that at the end of the run. `run_again` repeats the run, and keeps a subject.
    pub fn new(
        retention: Retention,
        run_again: impl Fn(Events) -> Arc<Trace> + Send + Sync + 'static,
    ) -> Dropped {
        Dropped { retention, run_again: Box::new(run_again), last: Mutex::default() }
    }
}

impl fmt::Debug for Dropped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.retention.fmt(f)
    }
}

impl RunOutcome {
    /// At least the events of a subject. For a large run, this may run the seed again.
    ///
    /// # Panics
    /// If that run has other events, which would be a bug in Faultline.
    pub fn events_of(&self, subject: &Events) -> Arc<Trace> {
        let Some(Dropped { retention, run_again, last }) = self.dropped.as_deref() else {
            return self.trace.clone();
        };
        let mut last = last.lock().expect("no earlier call has panicked");
        last.take_if(|(known, _)| !known.includes(subject));
        let (_, trace) = last.get_or_insert_with(|| {
            let restored = retention.restore(subject, &self.trace, &self.timeline);
            let trace = restored.map_or_else(|| run_again(subject.clone()), Arc::new);
            assert!(
                trace.digests() == self.trace.digests(),
                "seed {} must repeat its events",
                self.seed
            );
            (subject.clone(), trace)
        });
        trace.clone()
    }

    /// All events. For a large run, this runs the seed again.
    pub fn all_events(&self) -> Arc<Trace> {
        self.events_of(&Events::Everything)
    }
}
