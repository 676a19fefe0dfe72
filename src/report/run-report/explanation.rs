//! Lays out the statements of an explanation as lines. All their words come from
//! `faultline-statement`.

use std::fmt::Write;

use faultline_checker::check::Anomaly;
use faultline_checker::{CheckName, Rule, Ruling};
use faultline_explanation::{Decider, Explanation, Line, SameFate, SameHarm, Setting};
use faultline_statement::words::Language;
use faultline_statement::{Confirmed, Fact, Mode, Role, Statement};
use faultline_timeline::records::Fate;
use faultline_timeline::seconds;
use itertools::Itertools as _;
use serde_json::json;
use unicode_width::UnicodeWidthStr as _;

use crate::{CheckedRun, Harm, Look, wrap};

/// The most events in the lines of an account.
pub(crate) const EVENTS_MAX: usize = 10;

/// An explanation in one language.
#[derive(Clone, Copy)]
pub(crate) struct Worded<'a> {
    pub explanation: &'a Explanation,
    pub language: Language,
}

/// Why loses the middle of its facts if they take more columns than about three lines have.
const FACTS_COLUMNS_MAX: usize = 230;

/// A wait that fits more often into the deciding step is only its last attempt, and no evidence.
const ATTEMPTS_MAX: u64 = 20;

/// The time of a statement in nanoseconds, if it is about one moment.
fn moment(statement: &Statement) -> Option<u64> {
    match statement.fact {
        Fact::Polled { at_ms, .. } => Some(at_ms * 1_000_000),
        _ => statement.anchor.map(|anchor| anchor.ns),
    }
}

pub(crate) fn is_decisive(explanation: &Explanation, statement: &Statement) -> bool {
    statement.anchor.is_some_and(|anchor| Some(anchor.event) == explanation.decisive)
}

/// At most so many events of an explanation in their order, each with its time. Mere steps are left
/// out first.
pub(crate) fn life(explanation: &Explanation, most: usize) -> Vec<(u64, &Statement)> {
    let mut life = Vec::from_iter(
        explanation.statements.iter().filter_map(|event| Some((moment(event)?, event))),
    );

    // Keep the most important events, and then restore their order in time.
    life.sort_by_key(|(_, event)| {
        (!is_decisive(explanation, event), event.role, is_routine(event))
    });
    life.truncate(most);
    life.sort_by_key(|(ns, event)| {
        (*ns, event.anchor.map(|anchor| anchor.event), is_result(event))
    });
    life.dedup_by(|(_, one), (_, other)| (&one.fact, one.anchor) == (&other.fact, other.anchor));
    life
}

fn is_routine(event: &Statement) -> bool {
    matches!(
        event.fact,
        Fact::Sent { is_resend: false, .. } | Fact::Attempted { .. } | Fact::Replicated { .. }
    )
}

/// Whether an event states what became of a copy. It comes after the stop that causes it.
fn is_result(event: &Statement) -> bool {
    matches!(event.fact, Fact::CopyLost { .. } | Fact::Held { .. })
}

/// Whether a line of a timeline says what a cause says.
fn is_stated(cause: &Statement, line: &Line) -> bool {
    match (&cause.fact, &line.statement.fact) {
        (Fact::Waited { awaited, broker, .. }, Fact::Waited { awaited: told, broker: at, .. }) => {
            (awaited, broker) == (told, at)
        }
        (Fact::Stopped { fault: Some(fault), .. }, Fact::Fault { fault: told, .. }) => {
            fault == told
        }
        (Fact::Setting { text, .. }, _) => {
            line.setting.as_ref().is_some_and(|it| *text == it.text())
        }
        _ => cause.anchor.is_some() && cause.anchor == line.statement.anchor,
    }
}

impl<'a> Worded<'a> {
    pub fn new(explanation: &'a Explanation, language: Language) -> Worded<'a> {
        Worded { explanation, language }
    }

    /// The way in which a record is missing.
    fn fate(self) -> &'static str {
        match self.explanation.ruling.as_ref().and_then(Ruling::exempt_fate) {
            Some(Fate::Deleted | Fate::Compacted) => "deleted",
            Some(Fate::Unreadable) => "unreadable",
            _ => "lost",
        }
    }

    /// `a lost record`
    pub fn title(self) -> String {
        let name = if self.explanation.is_loss() { self.fate() } else { self.explanation.kind };
        let title = self.language.listed("title", name);
        title.unwrap_or_else(|| self.language.say("untitled-explanation", json!({ "name": name })))
    }

    /// The statements of these roles that are no events, as a paragraph.
    pub fn timeless(self, roles: &[Role]) -> Option<String> {
        let chosen = self
            .explanation
            .statements
            .iter()
            .filter(|statement| roles.contains(&statement.role) && moment(statement).is_none());
        let text =
            self.language.paragraph(chosen.map(|statement| self.language.sentence(statement)));
        if text.is_empty() { None } else { Some(text) }
    }

    /// The mechanism: what happened in this run, what should have protected the record, and why it
    /// did not. If the mode has no text for this run, its facts stand there.
    pub fn mechanism(self) -> Option<String> {
        self.mechanism_within(usize::MAX, &[])
    }

    /// The mechanism for an answer. It leaves out the facts that these lines of a timeline state.
    pub fn mechanism_beside(self, lines: &[Line]) -> Option<String> {
        let why = self.mechanism_within(FACTS_COLUMNS_MAX, lines);
        let Some(promise) = self.broken_promise() else { return why };
        Some(self.language.paragraph([promise].into_iter().chain(why)))
    }

    /// What a calm run has seen, its step and the promise. The name of the rule says none of these.
    fn broken_promise(self) -> Option<String> {
        self.explanation.statements.iter().find_map(|statement| {
            let Fact::CheckFailed { check, detail, .. } = &statement.fact else { return None };
            if check != Rule::BrokenPromise.name() {
                return None;
            }
            Some(match self.language {
                Language::English => format!("{detail}."),
                Language::Chinese => self.language.fact(&statement.fact),
            })
        })
    }

    fn mechanism_within(self, columns_max: usize, lines: &[Line]) -> Option<String> {
        let Worded { explanation, language } = self;
        let ranges = self.ranges();
        let mut place = json!({ "partition": explanation.partition });
        if !ranges.is_empty() {
            let fields = json!({ "offsets": ranges, "amount": explanation.same_fate.records });
            place["offsets"] = json!(language.say("offset-ranges", fields));
            place["amount"] = json!(explanation.same_fate.records);
        }
        let seen = explanation
            .mode
            .and_then(|mode| language.mode_seen(mode, &explanation.statements, place));

        let facts = self.facts(seen.is_some(), columns_max, lines);
        let sentences = self.opening(seen).into_iter().chain(facts).chain(self.rules());
        let text = language.paragraph(sentences);
        if text.is_empty() { None } else { Some(text) }
    }

    /// What has decided a wait, and what was `seen` of its mode. A setting is named only once.
    fn opening(self, seen: Option<String>) -> Vec<String> {
        let path = self.explanation.path.as_ref();
        let setting = path.and_then(|path| path.decider.as_ref()?.setting.as_ref());
        let is_cut_short = path.is_some_and(|path| path.is_cut_short);
        match (seen, setting) {
            (Some(seen), Some(setting)) if seen.contains(&setting.text()) && !is_cut_short => {
                let share = self.decided_part().map(|it| self.language.say("decided-by-that", it));
                [seen].into_iter().chain(share).collect()
            }
            // A disk or a link is slow for as long as its fault lasts, but traffic is the cause.
            (seen, None) if self.has_traffic() => Vec::from_iter(seen),
            (seen, _) => self.decider().into_iter().chain(seen).collect(),
        }
    }

    fn has_traffic(self) -> bool {
        self.explanation.with_role(Role::Cause).any(|it| matches!(it.fact, Fact::Traffic { .. }))
    }

    /// Names the setting or the fault that has decided a wait, or that has used up its time.
    pub fn decider(self) -> Option<String> {
        let path = self.explanation.path.as_ref()?;
        let Decider { setting, fault, .. } = path.decider.as_ref()?;
        let mut fields = self.decided_part()?;
        let subject = if let Some(setting) = setting {
            fields["setting"] = json!(setting.text());
            "setting"
        } else {
            fields["fault"] = json!((*fault)?);
            "fault"
        };
        if !path.is_cut_short {
            return Some(self.language.say(&format!("decided-by-{subject}"), fields));
        }

        let end = self.explanation.timeline.lines.iter().find(|line| line.is_outcome);
        let limit = end.and_then(|line| line.setting.as_ref()).filter(|it| it.is_time_limit());
        fields["limit"] =
            json!(limit.filter(|it| Some(*it) != setting.as_ref()).map(Setting::text));
        Some(self.language.say(&format!("spent-on-{subject}"), fields))
    }

    /// The fields of the message `part-of-wait`.
    fn decided_part(self) -> Option<serde_json::Value> {
        let path = self.explanation.path.as_ref()?;
        let (part_ms, whole_ms) = (path.decider.as_ref()?.length_ms, path.length_ms());
        let is_all = self.language.duration(part_ms) == self.language.duration(whole_ms);
        let share = if is_all { "all" } else { "part" };
        Some(json!({ "amount": part_ms, "whole": whole_ms, "share": share }))
    }

    /// The causes that the text of the mode lacks. The middle ones are left out if they need more
    /// than `columns_max`.
    fn facts(self, has_mode_text: bool, columns_max: usize, lines: &[Line]) -> Vec<String> {
        let Worded { explanation, language } = self;
        let decider = explanation.path.as_ref().and_then(|path| path.decider.as_ref());
        let deciding = decider.and_then(|it| it.setting.as_ref()).map(Setting::text);
        let causes = explanation.with_role(Role::Cause).filter(|cause| match cause.fact {
            Fact::Ruled { .. } => false,
            Fact::Setting { ref text, .. } if Some(text) == deciding.as_ref() => false,
            Fact::Waited { total_ms, .. }
                if decider.is_some_and(|it| total_ms * ATTEMPTS_MAX < it.length_ms) =>
            {
                false
            }
            Fact::HotKey { .. }
            | Fact::UnevenAssignment { .. }
            | Fact::Needed { .. }
            | Fact::Recovering { .. }
            | Fact::Traffic { .. } => true,
            Fact::ReadFailed { .. } if explanation.mode == Some(Mode::ConsumerBacklog) => true,
            Fact::Saturated { .. } => explanation.mode != Some(Mode::SaturatedLink),
            Fact::HeldUp { .. } => {
                explanation.mode == Some(Mode::WaitingForFollower) || !has_mode_text
            }
            _ => !has_mode_text,
        });
        let causes = causes.filter(|cause| !lines.iter().any(|line| is_stated(cause, line)));

        let mut facts: Vec<String> = causes.map(|cause| language.sentence(cause)).collect();
        while facts.len() > 2
            && facts.iter().map(|fact| fact.width() + 1).sum::<usize>() > columns_max
        {
            facts.remove(facts.len() / 2);
        }
        facts
    }

    /// The rules of the explanation's modes, the releases that have its defect, and the checker's
    /// ruling.
    fn rules(self) -> Vec<String> {
        let Worded { explanation, language } = self;
        let mut sentences = Vec::new();

        // A bug has no rule, because the checker's ruling says why it counts.
        if let Some(mode) = explanation.mode
            && mode != Mode::Bug
        {
            let path = explanation.path.as_ref().filter(|path| !path.is_cut_short);
            let fault = path.and_then(|path| path.decider.as_ref()?.fault);
            let rule = fault.and_then(|_| language.rule_of_fault(mode));
            sentences.push(
                rule.unwrap_or_else(|| language.recorded_rule(mode, &explanation.statements)),
            );
        }
        match explanation.with {
            None | Some(Mode::Bug) => {}
            Some(Mode::ProducerGaveUp) if explanation.mode == Some(Mode::ProducerBacklog) => {}
            Some(Mode::ProducerGaveUp) => sentences
                .push(language.recorded_rule(Mode::ProducerGaveUp, &explanation.statements)),
            Some(second) => {
                let fields = json!({ "mode": language.mode_name(second) });
                sentences.push(language.say("second-mode", fields));
            }
        }

        if let Some(Confirmed::On(releases)) = explanation.mode.and_then(Mode::defect) {
            sentences.push(language.say("confirmed-on", json!({ "releases": releases })));
        }
        for cause in explanation.with_role(Role::Cause) {
            if matches!(cause.fact, Fact::Ruled { .. }) {
                sentences.push(language.sentence(cause));
            }
        }
        sentences
    }

    /// The mechanism after its label.
    pub fn why(self) -> Option<String> {
        Some(self.language.say("because", json!({ "text": self.mechanism()? })))
    }

    /// The first ranges of the offsets that share the explanation.
    fn ranges(self) -> Vec<serde_json::Value> {
        const RANGES_MAX: usize = 4;
        let offsets = &self.explanation.same_fate.offsets;
        let ranges = offsets.iter().take(RANGES_MAX).map(|(first, last)| {
            if first == last {
                json!(first)
            } else {
                json!({ "first": first, "last": last, "more": 0 })
            }
        });

        let mut ranges: Vec<_> = ranges.collect();
        if offsets.len() > RANGES_MAX {
            ranges.push(json!({ "more": offsets.len() - RANGES_MAX }));
        }
        ranges
    }

    fn is_duplicate(self) -> bool {
        self.explanation.is(Harm::from(Anomaly::Duplicate))
    }

    /// `Shown: offsets 151 to 197 of orders-0.`
    pub fn place(self) -> Option<String> {
        let Explanation { partition, same_fate, value, .. } = self.explanation;

        // The offsets are those of the last copies, but the diagram draws one record's first two.
        if self.is_duplicate() {
            let fields = json!({ "record": (*value)?, "partition": partition });
            return Some(self.language.say("diagram-record", fields));
        }

        let ranges = self.ranges();
        if ranges.is_empty() || partition.is_empty() {
            return None;
        }

        let amount: i64 = same_fate.offsets.iter().map(|(first, last)| last - first + 1).sum();
        let offsets =
            self.language.say("offset-ranges", json!({ "offsets": ranges, "amount": amount }));
        Some(
            self.language.say("diagram-place", json!({ "range": offsets, "partition": partition })),
        )
    }

    /// `Lost in orders-0: offsets 151 to 197, 47 records.`
    fn same_fate(self) -> Option<String> {
        let Explanation { harm, partition, same_fate: SameFate { records, offsets }, .. } =
            self.explanation;
        let fate = match harm {
            _ if *records < 2 => return None,
            _ if matches!(self.explanation.counted_as(), Some(Harm::Lost | Harm::Deleted)) => {
                self.fate()
            }
            // One record that two clients saw is no further record.
            _ if matches!(offsets[..], [(first, last)] if first == last) => return None,
            _ if self.is_duplicate() && !offsets.is_empty() => "duplicated",
            // A broken invariant is counted by its events, and so is a wrong commit.
            Some(Harm::Rule(
                CheckName::Violation(_) | CheckName::Anomaly(Anomaly::CommittedTooFar),
                _,
            )) => "seen",
            Some(Harm::Rule(..)) if partition.is_empty() => "seen",
            _ => "other",
        };

        let offsets = self.ranges();
        let partition = if partition.is_empty() { None } else { Some(partition) };
        let fields = json!({
            "fate": fate,
            "partition": partition,
            "extent": if self.explanation.same_harm.is_some() { "part" } else { "whole" },
            "offsets": offsets,
            "amount": records,
        });
        Some(self.language.say("same-fate", fields))
    }

    /// `In all, 350 records of orders-0 have this harm. The first is record 150.`
    pub fn same_harm(self) -> Option<String> {
        let Explanation { partition, same_harm, .. } = self.explanation;
        let SameHarm { records, first } = (*same_harm)?;
        let is_lost = self.explanation.counted_as() == Some(Harm::Lost);
        let fields = json!({
            "fate": if is_lost { self.fate() } else { "other" },
            "partition": partition,
            "amount": records,
            "record": first,
        });
        Some(self.language.say("same-harm", fields))
    }

    /// `In all, this diagnosis covers 8.503 s of the 8.698 s of waiting.`
    fn share(self) -> Option<String> {
        let share = self.explanation.share?;
        let fields = json!({ "amount": share.part_ms, "whole": share.whole_ms });
        Some(self.language.say("share-of-wait", fields))
    }

    /// The lines that follow the events.
    fn ending(self, has_why: bool) -> impl Iterator<Item = String> {
        [
            if has_why { self.why() } else { None },
            self.share(),
            self.timeless(&[Role::Step, Role::Note]),
            self.same_fate(),
            self.same_harm(),
            left_out([self.explanation], self.language),
        ]
        .into_iter()
        .flatten()
    }

    /// At most so many events, each with its time in seconds.
    fn timed(&self, most: usize) -> Vec<(String, &Statement)> {
        life(self.explanation, most)
            .into_iter()
            .map(|(ns, event)| (seconds(ns / 1_000_000), event))
            .collect()
    }

    /// The harm, the events, the causes and the rules.
    pub fn lines(self) -> Vec<String> {
        let events = self
            .timed(EVENTS_MAX)
            .into_iter()
            .map(|(time, event)| format!("{time} {}", self.language.entry(event)));
        self.timeless(&[Role::Subject]).into_iter().chain(events).chain(self.ending(true)).collect()
    }

    /// Writes all events, with their times as a column.
    fn write_life(self, text: &mut String, look: Look) {
        let life = self.timed(usize::MAX);
        let width = life.last().map_or(0, |(time, _)| time.len());
        for (time, statement) in life {
            let (mark, code) =
                if is_decisive(self.explanation, statement) { ("▶", "1;33") } else { (" ", "") };
            let mut wrapped = String::new();
            wrap(
                &mut wrapped,
                &self.language.entry(statement),
                &format!("{mark} {time:>width$} "),
                look,
            );
            let _ = writeln!(text, "{}", look.paint(code, wrapped.trim_end()));
        }
    }

    /// Writes the whole explanation, or all but its mechanism.
    pub fn write(self, text: &mut String, has_why: bool, look: Look) {
        if let Some(subject) = self.timeless(&[Role::Subject]) {
            wrap(text, &subject, "  ", look);
        }
        self.write_life(text, look);
        for line in self.ending(has_why) {
            wrap(text, &line, "  ", look);
        }
    }
}

/// Says how many statements of these explanations the verifier has rejected, if any.
pub(crate) fn left_out<'a>(
    explanations: impl IntoIterator<Item = &'a Explanation>,
    language: Language,
) -> Option<String> {
    let amount: usize =
        explanations.into_iter().map(|explanation| explanation.rejected.len()).sum();
    if amount == 0 {
        return None;
    }
    Some(language.say("left-out", json!({ "amount": amount })))
}

/// `lost orders-0@151 (value 151): acknowledged-before-replication`
fn address(explanation: &Explanation) -> String {
    let first = match explanation.harm {
        None | Some(Harm::Beyond(_)) => explanation.kind,
        Some(harm) => harm.stated(),
    };
    let kinds = std::iter::once(first)
        .chain(explanation.also.iter().map(|harm| harm.stated()))
        .dedup()
        .join(", ");
    let mut text =
        format!("{kinds} {}", explanation.transaction.as_ref().unwrap_or(&explanation.partition));

    if let Some(offset) = explanation.offset {
        text += &format!("@{offset}");
    }
    if let Some(value) = explanation.value {
        text += &format!(" (value {value})");
    }
    if let Some(mode) = explanation.mode {
        text += &format!(": {}", mode.name());
    }
    text
}

/// The mechanism of a run's first harm, for a reader who has no timeline.
pub fn mechanism(run: &CheckedRun, language: Language) -> Option<String> {
    Worded::new(run.first_explanation()?, language).mechanism_beside(&[])
}

/// The title of an explanation in English, such as `a lost record`.
pub fn explanation_title(explanation: &Explanation) -> String {
    Worded::new(explanation, Language::English).title()
}

/// The harm, the events, the causes and the rules of an explanation, in English.
pub fn explanation_lines(explanation: &Explanation) -> Vec<String> {
    Worded::new(explanation, Language::English).lines()
}

/// Whole explanations for a terminal.
pub fn explanations(explanations: &[Explanation], look: Look) -> String {
    let one = |explanation| {
        let mut text = look.bold(address(explanation).trim_end()) + "\n";
        Worded::new(explanation, look.language).write(&mut text, true, look);
        text
    };
    explanations.iter().map(one).join("\n")
}
