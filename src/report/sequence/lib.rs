//! The sequence diagram of an explanation, as SVG and as Mermaid.
//!
//! Begin reading at `arrows/mod.rs`.
//!
//! Its notes are the explanation's statements, the faults that the harm needs, and the changes of
//! roles. Its arrows are frames that the network has carried: `messages` decodes them, and `arrows`
//! picks those behind each kind of statement. Nothing here knows a scenario or a failure mode.
//!
//! For example, an explanation says that a leader appended a record and then lost power:
//!
//! 1. A [`Capture`] holds the events and the frames of the run.
//! 2. [`Sequence::of`] makes a [`Note`] of the append and of the fault, an [`Arrow`] of the Produce
//!    request that brought the record, and a [`Lane`] for each machine that these name.
//! 3. [`Sequence::svg`] or [`Sequence::mermaid`] draws them in one language.

mod arrows;
mod capture;
mod layout;
mod mermaid;
mod messages;
mod notes;
mod svg;
#[cfg(test)]
mod tests;

use std::time::Duration;

use faultline_explanation::Explanation;
use faultline_protocol::{ErrorCode, ErrorName, TopicPartition};
use faultline_statement::words::{self, Language};
use faultline_statement::{Fact, Role, Statement};
use faultline_trace::{broker_of, is_controller, on_target};
use faultline_world::Time;
use faultline_world::name::Name;
use itertools::Itertools as _;
use kafka_protocol::messages::ApiKey;
use serde_json::{Value as Json, json};

pub use self::capture::{Capture, MissingFrames};
pub use self::layout::Screen;
use self::messages::{Detail, Message};
use self::notes::Scope;

/// A reader can follow so many messages.
pub const ARROWS_MAX: usize = 15;

/// A message that takes longer is drawn slanted. A healthy link needs a few milliseconds.
const LATE: Duration = Duration::from_millis(50);

/// A response that is sent after the last event of an explanation may still belong to it.
const MARGIN: Duration = Duration::from_secs(1);

/// A diagram. All its times count from the start of the workloads.
#[derive(Clone, Debug)]
pub struct Sequence {
    /// Producers come first, then brokers, controllers, a mirror and consumers.
    pub lanes: Vec<Lane>,
    /// In the order in which they were sent.
    pub arrows: Vec<Arrow>,
    /// In the order of their events. The last tone of [`Tone::Harm`] marks the moment of harm.
    pub notes: Vec<Note>,
    /// The settings among the explanation's causes, such as `acks=1`.
    settings: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Lane {
    pub machine: Name,
    /// Its role when the diagram begins.
    role: Option<Text>,
    /// The periods in which its process did not run.
    downtimes: Vec<(Duration, Duration)>,
}

/// A message, or the first of several like it.
#[derive(Clone, Debug)]
pub struct Arrow {
    pub from: Name,
    pub to: Name,
    /// The request, or the request that it is the response to.
    pub api: ApiKey,
    pub is_request: bool,
    pub sent: Duration,
    /// `None` if it never arrived.
    pub arrived: Option<Duration>,
    /// The number of messages that it stands for.
    pub count: usize,
    /// The time at which the last of them was sent.
    pub last: Duration,
    /// The stop of its receiver, if it was still on its way then.
    cut: Option<Duration>,
    pub error: Option<ErrorCode>,
    detail: Detail,
}

#[derive(Clone, Debug)]
pub struct Note {
    pub at: Duration,
    /// It spans these lanes, or else all.
    pub machines: Vec<Name>,
    pub tone: Tone,
    /// Its event decides the failure mode.
    is_decisive: bool,
    /// It orders the notes of one instant.
    event: usize,
    text: Text,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tone {
    Step,
    /// A fault that is not known to have done the harm.
    Fault,
    /// A fault, or the end of a member, that the answer blames.
    Cause,
    Harm,
}

/// What an answer blames for its harm. Faults count from 1.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    /// The faults that cause the harm, or enlarge it.
    pub faults: Vec<usize>,
    /// The clients whose planned end does so.
    pub ends: Vec<Name>,
}

impl Needs {
    /// Without experiments, only the explanation's own causes are known.
    fn named_by(explanation: &Explanation) -> Needs {
        let causes = explanation.with_role(Role::Cause);
        let ends = causes.filter(|cause| matches!(cause.fact, Fact::MemberEnded { .. }));
        Needs {
            faults: explanation.root.clone(),
            ends: ends.filter_map(|end| Some(end.anchor?.machine)).collect(),
        }
    }
}

/// A text that has no language yet.
#[derive(Clone, Debug)]
enum Text {
    Statement(Box<Statement>),
    Message(&'static str, Json),
    Worded(words::Text),
    /// The caller words the harm.
    Harm,
}

impl Sequence {
    /// Draws one of the explanations that `capture` was made for. `needs` is the result of
    /// experiments. Without it, it shows all faults that hit the explanation's machines.
    /// Returns `None` if no event of the run belongs to the explanation.
    ///
    /// # Errors
    /// The explanation ends after the frames that the run has kept.
    pub fn of(
        explanation: &Explanation,
        needs: Option<&Needs>,
        capture: &Capture,
    ) -> Result<Option<Sequence>, MissingFrames> {
        let partition = partition_of(explanation);
        let capture = capture.narrowed_to(partition);
        let faults = needs.map(|needs| &needs.faults[..]);
        let Some(scope) = Scope::of(explanation, faults, &capture) else { return Ok(None) };

        let frames = capture.frames_until(last_frame_of(&scope))?;

        let messages = messages::decode(&capture, frames, partition, explanation.offset);
        let needs = needs.cloned().unwrap_or_else(|| Needs::named_by(explanation));
        Ok(Sequence::arrange(&scope, &messages, &needs))
    }

    fn arrange(scope: &Scope<'_>, messages: &[Message], needs: &Needs) -> Option<Sequence> {
        let arrows = arrows::choose(scope, messages);
        let notes = scope.notes(&arrows, needs);
        let begin = begin_of(&arrows, &notes)?;

        let ends = arrows.iter().flat_map(|it| [it.from, it.to]);
        let named = notes.iter().filter(|it| it.machines.len() <= 3).flat_map(|it| &it.machines);
        let machines = ends.chain(named.copied()).chain(scope.leaders_hit());
        let machines = machines.sorted_by_key(|it| (column(it), it.as_str()));
        let coordinators = messages::coordinators(messages, &arrows, begin);
        let lane = |machine| scope.lane(machine, begin, coordinators.contains(&machine));
        let lanes = Vec::from_iter(machines.dedup().map(lane));
        if lanes.is_empty() {
            return None;
        }

        let settings = scope.explanation.with_role(Role::Cause).filter_map(|it| match &it.fact {
            Fact::Setting { text, is_unset: false, .. } => Some(text.clone()),
            _ => None,
        });
        Some(Sequence { lanes, arrows, notes, settings: settings.collect() })
    }

    /// The position of a machine among the lanes.
    fn column(&self, machine: Name) -> Option<usize> {
        self.lanes.iter().position(|lane| lane.machine == machine)
    }

    /// The first and the last lane of a note.
    fn span(&self, note: &Note) -> (usize, usize) {
        let columns = note.machines.iter().filter_map(|it| self.column(*it));
        columns.minmax().into_option().unwrap_or((0, self.lanes.len() - 1))
    }

    fn settings(&self, language: Language) -> Option<String> {
        if self.settings.is_empty() {
            return None;
        }
        Some(language.say("diagram-settings", json!({ "settings": self.settings })))
    }
}

/// The time of a diagram's first row.
fn begin_of(arrows: &[Arrow], notes: &[Note]) -> Option<Duration> {
    arrows.iter().map(|it| it.sent).chain(notes.iter().map(|it| it.at)).min()
}

/// The time up to which a diagram needs frames.
fn last_frame_of(scope: &Scope<'_>) -> Time {
    // A fault or a consumer's next position can follow the explanation's last event.
    let periods = scope.explanation.statements.iter().filter_map(period_of);
    let end = periods.map(|(_, until)| until).fold(scope.end, Ord::max);
    scope.capture.started_at + end + MARGIN
}

/// The explanation's partition. It is empty if the explanation is about a whole group or cluster.
fn partition_of(explanation: &Explanation) -> Name {
    Name::of(TopicPartition::parse(&explanation.partition).map_or("", |_| &explanation.partition))
}

/// The place of a machine from left to right, in the order in which records flow.
fn column(machine: &str) -> u8 {
    let remote = on_target(machine);
    let name = remote.unwrap_or(machine);
    let is_server = broker_of(name).is_some() || is_controller(name);
    match name {
        _ if is_server && remote.is_some() => 4,
        _ if is_controller(name) => 2,
        _ if is_server => 1,
        faultline_scenario::MIRROR => 3,
        _ if name.starts_with("producer") => 0,
        _ => 5,
    }
}

/// The first and the last moment that a statement is about.
fn period_of(statement: &Statement) -> Option<(Duration, Duration)> {
    let ms = Duration::from_millis;
    match statement.fact {
        Fact::Polled { at_ms, .. } => Some((ms(at_ms), ms(at_ms + 1))),
        Fact::NoAcks { from_ms, until_ms, .. }
        | Fact::Waited { from_ms, until_ms, .. }
        | Fact::Pace { from_ms, until_ms, .. } => Some((ms(from_ms), ms(until_ms))),
        _ => statement.anchor.map(|it| Duration::from_nanos(it.ns)).map(|at| (at, at)),
    }
}

/// The time since the workloads began, or zero for an earlier one.
fn since(at: Time, start: Time) -> Duration {
    at.max(start).since(start)
}

/// A moment with the milliseconds that the answer gives it.
fn time_text(at: Duration) -> String {
    format!("{}.{:03} s", at.as_secs(), at.subsec_millis())
}

/// Whether every client gets this error when it starts.
fn is_routine(error: ErrorCode) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, MemberIdRequired};
    matches!(error, CoordinatorLoadInProgress | CoordinatorNotAvailable | MemberIdRequired)
}

impl Lane {
    /// Writes a text below the name of its machine, in place of a role.
    pub fn describe(&mut self, text: words::Text) {
        self.role = Some(Text::Worded(text));
    }
}

impl Note {
    fn step(at: Duration, machines: Vec<Name>, event: usize, text: Text) -> Note {
        Note { at, machines, tone: Tone::Step, is_decisive: false, event, text }
    }

    /// The sign before its text.
    fn mark(&self) -> &'static str {
        if self.tone == Tone::Harm {
            "✕ "
        } else if self.is_decisive {
            "▶ "
        } else {
            ""
        }
    }

    fn fact(&self) -> Option<&Fact> {
        match &self.text {
            Text::Statement(statement) => Some(&statement.fact),
            Text::Message(..) | Text::Worded(_) | Text::Harm => None,
        }
    }
}

impl Text {
    fn worded(&self, harm: &str, language: Language) -> String {
        match self {
            Text::Statement(statement) => language.note(statement),
            Text::Message(message, fields) => language.say(message, fields.clone()),
            Text::Worded(text) => text.get(language).to_owned(),
            Text::Harm => harm.to_owned(),
        }
    }
}

impl Arrow {
    /// The first and the last offset of the records that it is about, if it names any.
    pub fn offsets(&self) -> Option<(i64, i64)> {
        self.detail.offsets()
    }

    fn is_late(&self) -> bool {
        self.arrived.is_some_and(|at| at > self.sent + LATE)
    }

    /// `Produce response ×40`
    fn title(&self, language: Language) -> String {
        let api = format!("{:?}", self.api);
        let fields = json!({ "api": api, "is_request": self.is_request, "n": self.count });
        language.say("arrow", fields)
    }

    /// What it carries, and what became of it.
    fn remark(&self, language: Language) -> String {
        let mut parts = Vec::new();
        if let Some(error) = self.error {
            parts.push(ErrorName(error).to_string());
        } else if let Some(detail) = self.detail.worded(language) {
            parts.push(detail);
        }

        match self.arrived {
            None => parts.push(language.say("arrow-lost", Json::Null)),
            Some(at) if self.is_late() => {
                let by_ms = (at - self.sent).as_millis() as u64;
                parts.push(language.say("arrow-late", json!({ "by_ms": by_ms })));
            }
            Some(_) => {}
        }

        if self.last > self.sent + LATE {
            let until_ms = self.last.as_millis() as u64;
            parts.push(language.say("arrow-until", json!({ "until_ms": until_ms })));
        }
        parts.join(", ")
    }
}
