//! The answer with which every report begins. It has one line for each failure mode, and for the
//! first one its mechanism, the faults that it needs, and a remedy.

use faultline_explain::Explanation;
use faultline_judge::{Rule, RunOutcome};
use faultline_protocol::defect::Defect;
use faultline_scenario::Side;
use faultline_sequence::{Capture, MissingFrames, Needs, Screen, Sequence};
use faultline_statement::words::Language;
use faultline_statement::{Confirmed, Fact, Need, Statement};
use faultline_timeline::Figure;
use serde::Serialize;
use serde_json::json;

use crate::clients;
use crate::headline::{
    attention, has_lag_of_markers, has_right_result, is_harmless, title, value_of, variant_name,
    worst,
};
use crate::mirror::{amounts_across, mirror_sentence};
use crate::seeds::further_seeds;
use crate::shown::Shown;
use crate::story::{Worded, left_out};
use crate::tried::{fix_of, short_fix_of, trade_of, untried};
use crate::{Causes, Expectations, Factor, Harm, JudgedRun, Occurrence, Text, Total, Verdict};

/// A list of facts loses its middle if it takes more columns than about three lines have.
const FACTS_COLUMNS_MAX: usize = 230;

/// The answer of one run, for programs. It describes the first mode. A part that is not known is
/// `None`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Answer {
    /// The figure or the check in question. Without a question, it is that of the first harm.
    pub figure: Option<&'static str>,
    pub harm: Option<String>,
    /// The name of the failure mode.
    pub mode: Option<String>,
    pub cause: Option<String>,
    pub remedy: Option<String>,
    /// The faults that the harm needs, counted from 1. Without experiments, these are the faults
    /// that the events of its story name.
    pub root: Vec<usize>,
}

/// The answer of a scenario, for people. It also says what is not known.
#[derive(Serialize)]
pub(crate) struct Opening {
    pub harm: String,
    /// The mechanism, its faults, the remedy and the other modes, each after its label.
    pub parts: Vec<(String, String)>,
    /// The first part is the mechanism.
    #[serde(skip)]
    has_why: bool,
}

/// The sequence diagram of the first failure mode of a run.
pub struct Diagram<'a> {
    pub sequence: Sequence,
    run: &'a JudgedRun,
}

impl Diagram<'_> {
    /// The diagram as an SVG image, with the harm as its title. An image cannot adapt to its
    /// screen, so it has the layout for a phone.
    pub fn svg(&self, language: Language) -> String {
        self.sequence.svg(&self.harm(language), language, Screen::Phone)
    }

    /// The diagram in both layouts, of which a page shows one.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn html(&self, language: Language) -> String {
        let wide = self.sequence.svg(&self.harm(language), language, Screen::Wide);
        let phone = self.svg(language);
        let both = format!("<div class=\"wide\">{wide}</div><div class=\"phone\">{phone}</div>");

        // A page must contain no URL, and HTML knows the namespace of SVG without it.
        both.replace(" xmlns=\"http://www.w3.org/2000/svg\"", "")
    }

    /// The diagram as the source of a Mermaid `sequenceDiagram`.
    pub fn mermaid(&self, language: Language) -> String {
        self.sequence.mermaid(&self.harm(language), language)
    }

    /// The harm without its mode, which the picture itself must show.
    fn harm(&self, language: Language) -> String {
        let run = self.run;
        let of_result = run.harm_to_result().map(|(harm, n)| harmed(run, harm, n, None, language));
        let worded = Worded::new(run.first_story().expect("the diagram has one"), language);
        let harm = of_result
            .or_else(|| harm_of_first_mode(run, language))
            .or_else(|| first_line(run, None, language));

        // An anomaly is worded in the operations of a history, which the picture does not show.
        let is_rule = |statement: &&Statement| {
            matches!(statement.fact, Fact::CheckFailed { demand: Some(_), .. })
        };
        let check = worded.story.statements.iter().find(is_rule);
        match (check, harm) {
            (Some(check), _) => language.fact(&check.fact),
            (None, Some(harm)) => language.paragraph([harm].into_iter().chain(worded.place())),
            (None, None) => worded.title(),
        }
    }
}

impl Opening {
    /// The part with the mechanism, if there is one.
    pub fn why(&self) -> &[(String, String)] {
        &self.parts[..usize::from(self.has_why)]
    }

    /// `run` is the one that answers for `all` runs of its scenario.
    pub fn of(run: &JudgedRun, all: &[JudgedRun], language: Language) -> Opening {
        let harm = first_line(run, name_among(run, all, language), language);
        let has_own_line = run.conclusion.verdict == Verdict::AsExpected && harm.is_some();
        let harm = opening_line(run, all, harm, language);

        // The harm that a run had until then does not explain its panic.
        if run.conclusion.verdict == Verdict::Panicked {
            let problems = Text::paragraph(run.conclusion.problems.clone());
            let why = (language.plain("why"), problems.get(language).to_owned());
            return Opening { harm, parts: vec![why], has_why: true };
        }

        let first = run.first_occurrence();
        let story = run.first_story();
        // The title of a failed run does not name the mode, so the mechanism begins with it. The
        // same holds for the line of a bare figure.
        let is_mode_named = has_own_line && first.is_some_and(|it| it.mode.is_some());
        let mut why = why_paragraph(run, is_mode_named, language);
        let has_why = !why.is_empty();
        if !has_why && fails_for_bare_figure(run) {
            why = language.say("why-not-known", json!({}));
        }

        let needs = run.needs_of(first, story);
        let fix = fix_of(run, first, story.and_then(|story| story.mode), language);
        let trade = first.and_then(|first| trade_of(run, first, language));
        let mut parts = vec![
            ("why", why),
            ("needs", language.paragraph(needs.iter().map(|fact| language.fact(fact)))),
            ("fix", language.paragraph(fix)),
            ("trade", language.paragraph(trade)),
        ];
        parts.retain(|(_, text)| !text.is_empty());

        for other in run.answered().skip(usize::from(first.is_some())) {
            let fix = short_fix_of(run, other, language);
            if let Some(line) = mode_line(run, other, None, language) {
                parts.push(("also", language.paragraph([line].into_iter().chain(fix))));
            }
        }
        if let Some(text) = clients::errors(run, language) {
            parts.push(("error", text));
        }
        for text in further_seeds(all, language) {
            parts.push(("further-seeds", text));
        }
        if let Some(text) = untried(run, language) {
            parts.push(("open", text));
        }

        let parts = parts.into_iter().map(|(label, text)| (language.say(label, json!({})), text));
        Opening { has_why, harm, parts: parts.collect() }
    }
}

/// The result of one run in one line.
pub(crate) fn headline_in(run: &JudgedRun, language: Language) -> String {
    if language == Language::English {
        return crate::headline(run);
    }
    opening_line(run, std::slice::from_ref(run), first_line(run, None, language), language)
}

/// The variant and the seed of a run, as far as they distinguish it among `all` runs.
fn name_among(run: &JudgedRun, all: &[JudgedRun], language: Language) -> Option<String> {
    let mut parts = Vec::new();
    if all.iter().any(|other| other.label != run.label) {
        parts.push(variant_name(run, all));
    }
    if all.iter().any(|other| other.seed != run.seed) {
        parts.push(language.say("seed-number", json!({ "seed": run.seed.to_string() })));
    }
    if parts.is_empty() { None } else { Some(parts.join(&language.plain("comma"))) }
}

/// The line with which a report opens. `harm` is the run's [`first_line`], if it has one.
fn opening_line(
    run: &JudgedRun,
    all: &[JudgedRun],
    harm: Option<String>,
    language: Language,
) -> String {
    match run.conclusion.verdict {
        Verdict::AsExpected if has_right_result(run) => {
            language.paragraph([language.say("right-result", json!({}))].into_iter().chain(harm))
        }
        Verdict::AsExpected if let Some(harm) = harm => {
            language.paragraph(met_expectations(run, language).into_iter().chain([harm]))
        }
        // The title also names the metric that refutes a claim, and records that were deleted
        // on purpose.
        _ if language == Language::English => title(all),
        Verdict::AsExpected if run.figures.counts.deleted > 0 => language.say(
            "harmed",
            json!({ "harm": "deleted", "amount": run.figures.counts.deleted, "variant": null }),
        ),
        Verdict::AsExpected => language.say("harmed", json!({ "harm": "none", "variant": null })),
        verdict => {
            let verdict = match run.conclusion.result_of_expectations() {
                Expectations::Failed => "failed",
                _ => verdict.text(),
            };
            language.say("run-failed", json!({ "verdict": verdict })) + &harm.unwrap_or_default()
        }
    }
}

/// Says that the expectations are met, if the harm that follows is about none of them. A reader
/// would otherwise treat that harm as the answer to the file's question.
fn met_expectations(run: &JudgedRun, language: Language) -> Option<String> {
    let is_asked = run.question.is_some_and(|question| question.harm.is_some());
    let are_met = run.conclusion.result_of_expectations() == Expectations::Met;
    if is_asked || !are_met || !run.applications.is_empty() {
        return None;
    }

    let expectations = &run.conclusion.expectations;
    let harm = run.harms.first()?.kind.counted_as();
    if expectations.iter().any(|expected| expected.harm == Some(harm) && expected.actual > 0) {
        return None;
    }

    let first = expectations.first()?;
    let text =
        format!("{} {}{}", first.metric, first.expected.replace("==", "="), first.place(language));
    Some(language.say("expectations-met", json!({ "amount": expectations.len(), "text": text })))
}

/// Whether the answer is about a figure above its limit that no listed harm explains.
fn fails_for_bare_figure(run: &JudgedRun) -> bool {
    let is_excess = |harm| matches!(harm, Harm::Beyond(bound) if bound.is_upper);
    run.question.is_some_and(|question| question.has_failed)
        && run.first_occurrence().is_some_and(|first| is_excess(first.harm))
}

/// The mechanism of the first story. In English it begins with the mode, unless the opening line
/// has already named that.
fn why_paragraph(run: &JudgedRun, is_mode_named: bool, language: Language) -> String {
    let mut sentences = Vec::new();
    let mode = run.first_story().and_then(|story| story.mode);
    if let Some(mode) = mode
        && language == Language::English
        && !is_mode_named
    {
        let name = language.mode_name(mode) + ".";
        sentences.push(name[..1].to_uppercase() + &name[1..]);
    }

    if let Some(why) = mechanism(run, language).or_else(|| why_lag_stays(run, language)) {
        sentences.push(why);
    }
    if let Some(note) = left_out(run.all_stories(), language) {
        sentences.push(note);
    }
    language.paragraph(sentences)
}

/// The harm of the first mode, without the mode's name.
fn harm_of_first_mode(run: &JudgedRun, language: Language) -> Option<String> {
    let first = run.answered().next()?;
    let total = run.figures.total(first.harm);
    let amount = if first.harm.is_time() { total.amount } else { first.amount };
    harm_sentence(run, Total { amount, ..total }, None, language)
}

/// The run that answers for a scenario. A failed run comes first. acks=0 promises nothing, so other
/// losses lead.
pub(crate) fn answering<'a>(
    runs: impl DoubleEndedIterator<Item = &'a JudgedRun> + Clone,
) -> &'a JudgedRun {
    answering_with(runs, |run| !run.experiments.is_empty())
}

/// The same for runs whose experiments may be yet to come.
pub(crate) fn answering_with<'a>(
    runs: impl DoubleEndedIterator<Item = &'a JudgedRun> + Clone,
    has_experiments: impl Fn(&JudgedRun) -> bool,
) -> &'a JudgedRun {
    let worst = worst(runs.clone());
    if worst.conclusion.verdict != Verdict::AsExpected {
        return worst;
    }

    let interest = |run: &&JudgedRun| {
        let severity = run.first_story().and_then(Explanation::severity);
        let harm = (
            run.figures.counts.acked_and_gone,
            attention(run),
            Harm::ALL.map(|harm| run.figures.total(harm).amount),
        );
        (
            severity,
            run.question.is_some_and(|question| question.harm.is_some()),
            amounts_across(run),
            run.figures.counts.acked_and_gone > 0,
            !is_harmless(run),
            has_experiments(run),
            harm,
        )
    };
    runs.rev().max_by_key(interest).unwrap_or(worst)
}

/// Describes the first failure mode of a run: its harm, its cause and a remedy.
pub fn answer(run: &JudgedRun, language: Language) -> Answer {
    let first = run.first_occurrence();
    let story = run.first_story();
    let experiment = first.and_then(|first| run.experiment_for(first));
    let remedy = experiment.and_then(|experiment| run.remedies_of(experiment).next());

    let of_harm =
        run.harms.first().map(|harm| harm.kind.figure().map_or(harm.kind.name(), Figure::name));
    let mode = match first {
        Some(first) if first.mode.is_some() => Some(first.name.clone()),
        _ => story.and_then(|story| story.mode).map(|mode| mode.name().to_owned()),
    };
    let needs = first.and_then(|first| first.needs.clone());

    Answer {
        figure: run.question.map(|question| question.metric).or(of_harm),
        harm: first_line(run, None, language),
        mode,
        cause: cause(run, language),
        remedy: remedy.map(|remedy| language.fact(&remedy.fact(language))),
        root: needs.or(story.map(|story| story.root.clone())).unwrap_or_default(),
    }
}

/// The whole mechanism of the first harm and the faults that it needs, if the mechanism is known.
fn cause(run: &JudgedRun, language: Language) -> Option<String> {
    let story = run.first_story();
    let why = story
        .filter(|story| has_known_cause(story))
        .and_then(|story| Worded::new(story, language).mechanism(usize::MAX))
        .or_else(|| why_lag_stays(run, language))?;

    let mut sentences = vec![why];
    let needs = run.needs_of(run.first_occurrence(), story);
    let needs = language.paragraph(needs.iter().map(|fact| language.fact(fact)));
    if !needs.is_empty() {
        sentences.push(language.say("needs", json!({})) + ": " + &needs);
    }
    Some(language.paragraph(sentences))
}

fn has_known_cause(story: &Explanation) -> bool {
    story.mode.is_some()
        || story.statements.iter().any(|statement| matches!(statement.fact, Fact::Needed { .. }))
}

/// Keeps what [`diagram`] needs of the run's outcome, if the run has a story.
pub fn capture(run: &JudgedRun, outcome: &RunOutcome) -> Option<Capture> {
    Shown::of(run, outcome).capture()
}

/// Draws the story that the answer explains, if it is about harm.
///
/// # Errors
/// The run has not kept the messages of that story.
pub fn diagram<'a>(
    run: &'a JudgedRun,
    capture: &Capture,
) -> Result<Option<Diagram<'a>>, MissingFrames> {
    let Some(story) = run.first_story().filter(|story| story.harm.is_some()) else {
        return Ok(None);
    };

    let sequence = Sequence::of(story, tested_needs(run).as_ref(), capture)?;
    Ok(sequence.map(|sequence| Diagram { sequence, run }))
}

/// What the line "Needs" names, if experiments have found it.
fn tested_needs(run: &JudgedRun) -> Option<Needs> {
    let first = run.first_occurrence()?;
    let experiment = run.experiment_for(first)?;
    let Causes::Sets(sets) = &experiment.causes else { return None };

    let mut needs = Needs::default();
    for factor in sets.iter().flatten().chain(&experiment.worsened_by) {
        match *factor {
            Factor::Fault(number) => needs.faults.push(number),
            Factor::End(client) => needs.ends.push(client),
            // A diagram has no note for these.
            Factor::Defect(_) | Factor::Start(_) => {}
        }
    }

    for fact in run.needs_of(Some(first), None) {
        if let Fact::Needed { need: Need::Obstacle, factors, .. } = fact {
            needs.obstacles.extend(factors.iter().filter_map(|factor| factor.fault));
        }
    }
    Some(needs)
}

/// Explains the first harm, without the faults that it needs.
pub fn mechanism(run: &JudgedRun, language: Language) -> Option<String> {
    let story = run.first_story()?;
    let why = Worded::new(story, language).mechanism(FACTS_COLUMNS_MAX);
    let Some(promise) = broken_promise(story, language) else { return why };
    Some(language.paragraph([promise].into_iter().chain(why)))
}

/// What a calm run has seen, its step and the promise. The name of the rule says none of these.
fn broken_promise(story: &Explanation, language: Language) -> Option<String> {
    story.statements.iter().find_map(|statement| {
        let Fact::CheckFailed { check, detail, .. } = &statement.fact else { return None };
        if check != Rule::BrokenPromise.name() {
            return None;
        }
        Some(match language {
            Language::English => format!("{detail}."),
            Language::Chinese => language.fact(&statement.fact),
        })
    })
}

/// A lag of markers harms nobody, so it has no mode that could answer a question about it.
fn why_lag_stays(run: &JudgedRun, language: Language) -> Option<String> {
    let Harm::Beyond(bound) = run.first_occurrence()?.harm else { return None };
    if bound.figure != Figure::FinalLag || !has_lag_of_markers(run) {
        return None;
    }
    Some(language.say("lag-of-markers", json!({})))
}

/// The first line of the answer, which names the variant if one is given.
fn first_line(run: &JudgedRun, variant: Option<String>, language: Language) -> Option<String> {
    if let Some((harm, amount)) = run.harm_to_result() {
        return Some(harmed(run, harm, amount, variant, language));
    }

    let (harm, amount) = match (run.answered().next(), run.harms.first()) {
        (Some(first), _) => return mode_line(run, first, variant, language),
        // A run on Apache Kafka with a faulty disk has no modes.
        (None, Some(first)) => return harm_sentence(run, *first, variant, language),
        _ if run.figures.failover.is_some() => {
            return mirror_sentence(
                run,
                Total { kind: Harm::MirrorMissing, amount: 0, cluster: Side::Target },
                variant,
                language,
            );
        }
        _ if run.figures.counts.sent == 0 => ("unsent", 0),
        _ if run.checks.has_rewound() => ("rewound", 0),
        _ => return None,
    };
    Some(harmed(run, harm, amount, variant, language))
}

/// The harm of one mode, with its amount and its name.
fn mode_line(
    run: &JudgedRun,
    occurrence: &Occurrence,
    variant: Option<String>,
    language: Language,
) -> Option<String> {
    // The first line of a wait has its whole length.
    let total = run.figures.total(occurrence.harm);
    let is_wait = occurrence.harm.is_time();
    let whole = if is_wait { total.amount } else { occurrence.amount };
    let mut sentence = harm_sentence(run, Total { amount: whole, ..total }, variant, language)?;

    // If the mode explains less than 80 % of a wait, or shares it, the line gives the mode's part.
    let mut lines = run.answered().filter(|other| is_wait && other.harm == occurrence.harm);
    let is_first = lines.next().is_none_or(|first| first.mode == occurrence.mode);
    let is_shared = !is_first || lines.next().is_some();
    if is_shared || occurrence.amount * 10 < whole * 8 {
        let (message, harm) = if is_first {
            ("most-of-wait", sentence.trim_end_matches(['.', '。']))
        } else {
            ("part-of-wait", occurrence.harm.name())
        };
        sentence = language.say(message, json!({ "harm": harm, "amount": occurrence.amount }));
    } else if occurrence.mode.is_none() {
        return Some(sentence);
    }

    let name = mode_text(occurrence, language);
    // It is no news that a scenario without faults needs none.
    let without_faults = occurrence.without_faults == Some(true)
        && run.modes.iter().any(|other| other.without_faults == Some(false));
    let harm = sentence.trim_end_matches(['.', '。']);
    let fields = json!({ "harm": harm, "mode": name, "without_faults": without_faults });
    Some(language.say("with-mode", fields))
}

/// The name of an occurrence's mode, which also says whether it is a defect.
fn mode_text(occurrence: &Occurrence, language: Language) -> String {
    let is_planted = Defect::named(&occurrence.name).is_some_and(|defect| !defect.releases().any());
    match occurrence.mode {
        None => language.say("no-mode", json!({})),
        Some(mode) if let Some(confirmed) = mode.defect() => {
            let message = match confirmed {
                Confirmed::On(_) => "known-defect",
                Confirmed::Nowhere => "suspected-defect",
            };
            language.say(message, json!({ "name": language.mode_name(mode) }))
        }
        Some(mode) if occurrence.name == mode.name() => language.mode_name(mode),
        Some(_) if is_planted => language.say("planted-defect", json!({ "name": occurrence.name })),
        Some(_) => language.say("known-defect", json!({ "name": occurrence.name })),
    }
}

/// Words an amount of harm, with the most specific message that fits the run.
fn harm_sentence(
    run: &JudgedRun,
    total @ Total { kind, amount, cluster }: Total,
    variant: Option<String>,
    language: Language,
) -> Option<String> {
    if cluster == Side::Target {
        return mirror_sentence(run, total, variant, language);
    }
    if let Harm::Beyond(bound) = kind {
        let value = value_of(run, bound.view, bound.figure)?;
        let fields = json!({ "figure": bound.figure.name(), "value": value, "variant": variant });
        return Some(language.say("figure-is", fields));
    }

    let acked = run.figures.counts.acked_and_gone;
    let (name, amount) = match kind {
        Harm::Rule(rule, _) if rule.is_loss() && acked > 0 => {
            let has_one_mode = amount == run.figures.total(kind).amount;
            ("lost-acked", if has_one_mode { acked } else { amount })
        }
        Harm::Lost if run.figures.counts.lost_or_unreadable == acked => ("lost-acked", amount),
        Harm::Unprocessed if run.figures.consumers.is_cut_short() => ("behind", amount),
        Harm::Late
            if run.figures.consumers.latest().is_some_and(|(_, wait)| wait.is_of_producer()) =>
        {
            ("written-late", amount)
        }
        Harm::WriteOutage
            if run.figures.pauses.count > 1 && amount == run.figures.shown(Figure::WriteOutage) =>
        {
            ("pauses", amount)
        }
        Harm::Failed if run.figures.counts.unconfirmed > 0 => ("unconfirmed", amount),
        Harm::Rule(rule, _) if !rule.is_loss() => (kind.stated(), amount),
        _ => (kind.name(), amount),
    };
    Some(harmed(run, name, amount, variant, language))
}

/// Fills in the message for the harm with this name.
fn harmed(
    run: &JudgedRun,
    harm: &str,
    amount: u64,
    variant: Option<String>,
    language: Language,
) -> String {
    let group = if harm == Harm::Stall.name() {
        run.figures.consumers.stalled().map(|stall| &stall.group)
    } else {
        run.figures.consumers.latest().map(|(reading, _)| &reading.group)
    };
    let stop = if harm == Harm::Hung.name() { Harm::Hung } else { Harm::FatalError };

    let fields = json!({
        "harm": harm, "amount": amount, "sent": run.figures.counts.sent,
        "client": clients::stopped(run, stop),
        "acked": run.figures.counts.acked,
        "group": group, "variant": variant, "pauses": run.figures.pauses.count,
        "longest": run.figures.pauses.longest_ms, "lag": run.figures.figure(Figure::CommittedLag),
    });
    language.say("harmed", fields)
}
