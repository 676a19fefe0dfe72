//! What identifies a run for its replay, and the faults as they really happened.

use std::collections::BTreeMap;

use faultline_checker::Admission;
use faultline_checker::RunOutcome;
use faultline_scenario::{Fault, Variant};
use faultline_statement::words::{Language, Text};
use faultline_timeline::End;
use faultline_timeline::retention::EventFilter;
use faultline_trace::outcome::{RollWait, UnfinishedRoll};
use faultline_trace::{broker_of, is_controller};
use faultline_world::Time;
use faultline_world::name::Name;
use serde::Serialize;
use serde_json::json;

use crate::{Divergence, OnModel};

/// The number of trace lines that are kept before a violation, or before a run got stuck.
const LEADING_EVENTS_MAX: usize = 12;

/// The digests and the size of a run, and the files that were saved of it.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Recording {
    /// The real software that it ran on, for example `Kafka 4.4.0`. `None` for a simulated run.
    pub on: Option<String>,
    /// The JVM of such a run. With the file, the seed and the release, it decides the digest.
    pub jvm: Option<String>,
    /// The first decision of such a run that the model does not share.
    pub divergence: Option<Divergence>,
    /// What the model does in place of such a run.
    pub model: Option<OnModel>,
    /// The folder of its report, if an answer must name a scenario that is saved there.
    pub folder: Option<String>,
    /// A second run with the same seed went differently, so nothing promises a replay.
    pub is_unrepeatable: bool,
    /// Its command was interrupted before it had made all of its runs.
    pub is_of_interrupted_command: bool,
    pub digest: String,
    /// A digest for every thousand events of the trace, if the page shows this run. `replay`
    /// compares with them.
    pub event_digests: Vec<String>,
    pub sim_ms: u64,
    pub wall_ms: u64,
    pub messages: u64,
    pub events: u64,
    /// Trace lines that lead up to the first violation, or to where the run got stuck.
    pub leading_events: Vec<String>,
    /// The saved trace and history, relative to the report.
    pub trace: Option<String>,
    pub history: Option<String>,
}

impl Recording {
    pub(crate) fn of(outcome: &RunOutcome) -> Recording {
        Recording {
            on: None,
            jvm: None,
            divergence: None,
            model: None,
            folder: None,
            is_unrepeatable: false,
            is_of_interrupted_command: false,
            digest: format!("{:016x}", outcome.digest),
            event_digests: Vec::new(),
            sim_ms: outcome.ended_at.as_millis(),
            wall_ms: outcome.wall_ms,
            messages: outcome.messages,
            events: outcome.events,
            leading_events: Vec::new(),
            trace: None,
            history: None,
        }
    }
}

/// See [`Recording::leading_events`].
pub(crate) fn leading_events(outcome: &RunOutcome) -> Vec<String> {
    let (until, partition) = match outcome.violations.first() {
        Some(violation) => (violation.at, Some(violation.subject.to_string())),
        None if outcome.end == End::Complete => return Vec::new(),
        None => (outcome.timeline.now(), None),
    };

    let subject = EventFilter::Partitions(partition.iter().map(|name| Name::of(name)).collect());
    outcome.events_of(&subject).leading_up_to(until, partition.as_deref(), LEADING_EVENTS_MAX)
}

/// One entry of the fault schedule.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct FaultReport {
    /// Milliseconds since the workloads began, or `null` if the fault never fired.
    pub at_ms: Option<u64>,
    pub ended_ms: Option<u64>,
    #[serde(rename = "do")]
    pub action: String,
    pub target: String,
    /// The machines that the target resolved to.
    pub resolved: String,
    /// The error with which the cluster rejected an administrator's request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
    /// Set if the budget of `[tolerate]` did not cover it when it was due.
    #[serde(skip)]
    pub held_back: Option<Admission>,
    /// Set if it is a rolling restart that has not reached its end.
    #[serde(skip)]
    pub unfinished: Option<UnfinishedRoll>,
    /// Line in the scenario file, 0 for a generated one.
    pub line: usize,
    /// The fault with the machines that it has hit.
    #[serde(skip)]
    pub pinned: Fault,
}

impl FaultReport {
    pub(crate) fn all(variant: &Variant, outcome: &RunOutcome) -> Vec<FaultReport> {
        let by_index = BTreeMap::from_iter(outcome.faults.iter().map(|fired| (fired.index, fired)));

        let mut reports = Vec::new();
        for (index, fault) in variant.faults.iter().enumerate() {
            let fired = by_index.get(&index);
            reports.push(FaultReport {
                at_ms: fired.map(|fired| fired.at.as_millis()),
                ended_ms: fired.and_then(|fired| fired.ended_at).map(Time::as_millis),
                action: fault.text.0.clone(),
                target: fault.text.1.clone(),
                resolved: fired.map(|fired| fired.resolved.join(", ")).unwrap_or_default(),
                refused: fired.and_then(|fired| fired.refused.clone()),
                held_back: outcome.admissions.get(&index).copied().filter(|it| !it.is_on_time()),
                unfinished: outcome.unfinished_rolls.get(&index).cloned(),
                line: fault.line,
                pinned: outcome.pinned.get(&index).unwrap_or(fault).clone(),
            });
        }
        reports
    }

    /// A sentence without its full stop, such as "Power loss of broker 1".
    pub fn in_words(&self, language: Language) -> String {
        faultline_explanation::faults::in_words(&self.pinned, language)
    }

    /// The time until which `[tolerate]` made it wait, if it did.
    pub(crate) fn postponed_to(&self) -> Option<u64> {
        Some(self.held_back?.admitted_at?.as_millis() as u64)
    }

    /// Says why the fault with this number did not happen as written, if it did not.
    pub(crate) fn problem(&self, number: usize) -> Option<Text> {
        let went_wrong = if let Some(error) = &self.refused {
            Text::say("fault-refused", json!({ "error": error }))
        } else if let Some(roll) = &self.unfinished {
            unfinished_roll(roll)
        } else if self.held_back.is_some_and(|admission| admission.admitted_at.is_none()) {
            Text::plain("fault-not-tolerated")
        } else if self.at_ms.is_none() {
            Text::plain("fault-without-effect")
        } else {
            return None;
        };

        let what = format!("{} {}", self.action, self.target);
        Some(Text::new(|language| {
            let fields = json!({
                "number": number,
                "what": what.trim_end(),
                "line": self.line,
                "problem": went_wrong.get(language),
            });
            language.say("problem-of-fault", fields)
        }))
    }
}

fn unfinished_roll(roll: &UnfinishedRoll) -> Text {
    let is_server = |machine: &str| broker_of(machine).is_some() || is_controller(machine);
    let (step, machine) = match &roll.wait {
        RollWait::Interval(machine) => ("interval", machine),
        RollWait::Budget(machine) => ("budget", machine),
        RollWait::Stop(machine) => ("stop", machine),
        RollWait::Start(machine) => ("start", machine),
        RollWait::Recovery(machine) if is_server(machine) => ("sync", machine),
        RollWait::Recovery(machine) => ("partitions", machine),
    };

    let fields = json!({
        "end": if roll.has_given_up { "given-up" } else { "duration" },
        "time": faultline_timeline::seconds(roll.last_step.as_millis() as u64),
        "step": step,
        "name": machine,
    });
    Text::say("fault-roll-unfinished", fields)
}
