//! The answer of one run, for programs.

use faultline_explanation::Explanation;
use faultline_statement::Fact;
use serde::Serialize;
use serde_json::json;

use super::fix_text;
use super::story::text_of;
use crate::explanation::Worded;
use crate::harm_line::first_line;
use crate::{CheckedRun, Language, Metric};

/// The answer of one run, for programs. It describes the first mode. A part that is not known is
/// `None`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct AnswerJson {
    /// The metric or the check in question. Without a question, it is that of the first harm.
    pub metric: Option<&'static str>,
    pub harm: Option<String>,
    /// The name of the failure mode.
    pub mode: Option<String>,
    pub cause: Option<String>,
    pub fix: Option<String>,
    /// The faults that the harm needs, counted from 1. Without experiments, these are the faults
    /// that the events of its explanation name.
    pub root: Vec<usize>,
    pub timeline: Vec<LineJson>,
}

/// One line of "What happened".
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct LineJson {
    /// Milliseconds since the workloads began. A wait has the time of its start.
    pub at_ms: u64,
    pub text: String,
    /// The setting that took effect, and its value, both as its owner spells them.
    pub setting: Option<String>,
    pub value: Option<String>,
}

/// Describes the first failure mode of a run: its harm, its cause and a fix.
pub fn answer(run: &CheckedRun, language: Language) -> AnswerJson {
    let first = run.first_occurrence();
    let explanation = run.first_explanation();
    let fix = run.experiment.as_ref().zip(run.fix.as_ref());

    let of_harm =
        run.harms.first().map(|harm| harm.kind.metric().map_or(harm.kind.name(), Metric::name));
    let mode = match first {
        Some(first) if first.mode.is_some() => Some(first.name.clone()),
        _ => {
            explanation.and_then(|explanation| explanation.mode).map(|mode| mode.name().to_owned())
        }
    };
    let needs = first.and_then(|first| first.needs.clone());

    let timeline = run.what_happened().lines.iter().map(|line| LineJson {
        at_ms: line.at_ms,
        text: text_of(line, language),
        setting: line.setting.as_ref().map(|setting| setting.name.clone()),
        value: line.setting.as_ref().map(|setting| setting.value.clone()),
    });

    AnswerJson {
        metric: run.question.map(|question| question.metric).or(of_harm),
        harm: first_line(run, None, language),
        mode,
        cause: cause(run, language),
        fix: fix.map(|(experiment, fix)| fix_text(experiment.goal, fix, language)),
        root: needs.or(explanation.map(|explanation| explanation.root.clone())).unwrap_or_default(),
        timeline: timeline.collect(),
    }
}

/// The whole mechanism of the first harm and the faults that it needs, if the mechanism is known.
fn cause(run: &CheckedRun, language: Language) -> Option<String> {
    let explanation = run.first_explanation();
    let why = explanation
        .filter(|explanation| has_known_cause(explanation))
        .and_then(|explanation| Worded::new(explanation, language).mechanism())?;

    let mut sentences = vec![why];
    let needs = run.needs_of(run.first_occurrence(), explanation);
    let needs = language.paragraph(needs.iter().map(|fact| language.fact(fact)));
    if !needs.is_empty() {
        sentences.push(language.say("needs", json!({})) + ": " + &needs);
    }
    Some(language.paragraph(sentences))
}

fn has_known_cause(explanation: &Explanation) -> bool {
    explanation.mode.is_some()
        || explanation
            .statements
            .iter()
            .any(|statement| matches!(statement.fact, Fact::Needed { .. }))
}
