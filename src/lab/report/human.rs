//! The report for a terminal: the answer, the table, and the life of one record.

use std::fmt::Write;

use faultline_explain::Explanation;
use faultline_judge::{Cause, Class};
use faultline_statement::Role;
use indexmap::{IndexMap, IndexSet};
use serde_json::json;
use unicode_width::UnicodeWidthStr as _;

use super::answer::{Opening, answering, answering_with};
use super::headline::run_name;
use super::index::{self, Folder, Row, tally};
use super::share::Outcome;
use super::story::{EVENTS_MAX, EVENTS_MIN, Worded};
use super::table::{self, Line, color};
use crate::columns::other_figures;
use crate::headline::{headline, is_harmless};
use crate::mirror::legend;
use crate::phrases::{command_of, spaced};
use crate::seeds::hint;
use crate::tried::tried;
use crate::{Expectations, Figure, JudgedRun, Language, Look, Verdict, View, count, rule_of, wrap};

/// The amount of text about one scenario.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// At most [`LINES_MAX`] lines, which fit on a screen.
    Brief,
    /// Every figure, and every account of what happened.
    Everything,
}

/// The most lines of a brief report, apart from further rows of its table.
pub const LINES_MAX: usize = 48;

/// Events are left out of a brief report while it has more lines than this, down to [`EVENTS_MIN`].
const LINES_WANTED: usize = 24;
/// A story that would not fit otherwise has only its events, and at least this many.
const BARE_EVENTS_MIN: usize = 2;

/// Reports on all runs. For one scenario it says what happened and why. For several it says how
/// many behaved as they claim, and where to start.
pub fn human(runs: &[JudgedRun], look: Look, detail: Detail) -> String {
    let mut text = String::new();
    let scenarios: Vec<&[JudgedRun]> =
        runs.chunk_by(|a, b| (&a.scenario, &a.file) == (&b.scenario, &b.file)).collect();
    match scenarios.as_slice() {
        [one] => write_scenario(&mut text, one, look, detail),
        several => write_several(&mut text, several, look),
    }
    text
}

/// The report on one scenario, as far as it is known before its experiments.
pub struct FirstAnswer {
    /// The harm, its mechanism and the table.
    pub text: String,
    opening: Opening,
    /// The text leaves the mechanism to the experiments.
    is_why_open: bool,
    look: Look,
    detail: Detail,
}

impl FirstAnswer {
    pub fn of(
        runs: &[JudgedRun],
        gets_experiments: impl Fn(&JudgedRun) -> bool,
        look: Look,
        detail: Detail,
    ) -> FirstAnswer {
        let run = answering_with(runs.iter(), gets_experiments);
        let mut first = FirstAnswer::of_run(run, runs, look, detail);
        first.text.push('\n');
        write_table(&mut first.text, runs, look, detail);
        first
    }

    /// Only the harm of one run and its mechanism. [`FirstAnswer::rest_of_answer`] continues it.
    pub fn without_table(run: &JudgedRun, look: Look) -> FirstAnswer {
        FirstAnswer::of_run(run, std::slice::from_ref(run), look, Detail::Brief)
    }

    fn of_run(run: &JudgedRun, runs: &[JudgedRun], look: Look, detail: Detail) -> FirstAnswer {
        let opening = Opening::of(run, runs, look.language);

        let mut text = String::new();
        write_harm(&mut text, run, &opening, look);

        // Only experiments find the faults behind a program's wrong result, and a sweep has none.
        let is_wrong = run.results().any(|result| result.is_right == Some(false));
        let is_why_open = opening.why().is_empty()
            || (is_wrong && runs.len() == 1 && run.program_story().is_some());
        if !is_why_open {
            write_parts(&mut text, opening.why(), &opening, look);
        }

        FirstAnswer { text, opening, is_why_open, look, detail }
    }

    /// The rest of the report, from the same runs with their experiments.
    pub fn rest(self, runs: &[JudgedRun]) -> String {
        let printed = self.text.len();
        let mut text = self.text.clone() + &self.rest_of_answer(runs);

        // A brief report has no line to spare on a screen.
        if self.detail == Detail::Everything && text.len() > printed {
            text.push('\n');
        }

        // The story gets the room that both halves leave on the screen.
        write_details(&mut text, runs, self.look, self.detail);
        text.split_off(printed)
    }

    /// The parts of the answer that need experiments. It repeats the harm and its mechanism only if
    /// those have changed.
    pub fn rest_of_answer(&self, runs: &[JudgedRun]) -> String {
        let &FirstAnswer { opening: ref first, is_why_open, look, .. } = self;
        let mut text = String::new();
        let run = answering(runs.iter());
        let opening = Opening::of(run, runs, look.language);

        let is_why_told = !is_why_open && opening.why() == first.why();
        if opening.harm != first.harm || !(is_why_open || is_why_told) {
            look.write(&mut text, "1", &look.language.say("revised", json!({})));
            write_harm(&mut text, run, &opening, look);
        }
        let known = if is_why_told { first.why().len() } else { 0 };
        write_parts(&mut text, &opening.parts[known..], &opening, look);
        write_hint(&mut text, run, runs, look);
        text
    }
}

/// The most failed runs that are printed. The saved reports have all of them.
const FAILED_MAX: usize = 5;

/// The most topics that a brief table has for each run.
const TOPICS_MAX: usize = 8;

/// The scenario to start with, one line per folder, the runs that failed, and the tally.
fn write_several(text: &mut String, scenarios: &[&[JudgedRun]], look: Look) {
    let rows: Vec<Row> = scenarios.iter().map(|runs| Row::of(runs, String::new())).collect();
    if let Some(start) = index::start(&rows) {
        wrap(text, &format!("Start with {}. {}", start.scenario, start.says), "", look);
        text.push('\n');
        table::write(
            text,
            &[&[Line::header(Language::English)], &start.by_acks[..]].concat(),
            look,
        );
        let runs = scenarios.iter().find(|runs| runs[0].scenario == start.scenario);
        if let Some(command) = runs.and_then(|runs| command_of(&runs[0])) {
            let _ = writeln!(text, "\n{} {command}\n", look.bold("To see why:"));
        }
    }

    let mut lines =
        vec![Line::new("folder", ["scenarios", "as expected", "failed", "no expectation"])];
    for Folder { name, rows, as_claimed, failed } in index::folders(&rows) {
        lines.push(Line::new(
            name,
            [rows.len(), as_claimed, failed, rows.len() - as_claimed - failed],
        ));
    }
    table::write(text, &lines, look);
    text.push('\n');

    let failed = write_failed(text, scenarios.iter().copied().flatten(), true, look);
    let code = if failed > 0 { color(Verdict::Unexpected, false) } else { "1" };
    look.write(text, code, &format!("{}.", tally(&rows)));
}

/// Writes the problems of the first runs that failed. Returns how many failed.
fn write_failed<'a>(
    text: &mut String,
    runs: impl Iterator<Item = &'a JudgedRun>,
    names_scenario: bool,
    look: Look,
) -> usize {
    let failed: Vec<&JudgedRun> =
        runs.filter(|run| run.conclusion.verdict != Verdict::AsExpected).collect();
    for run in failed.iter().take(FAILED_MAX) {
        if names_scenario {
            let _ = writeln!(text, "{}", look.bold(&run.scenario));
        }
        write_problems(text, run, look, Detail::Brief);
    }

    if failed.len() > FAILED_MAX {
        let _ = writeln!(
            text,
            "{} failed. The report says why.\n",
            count((failed.len() - FAILED_MAX) as u64, "more run")
        );
    }
    failed.len()
}

fn write_scenario(text: &mut String, runs: &[JudgedRun], look: Look, detail: Detail) {
    write_answer(text, runs, look);
    write_table(text, runs, look, detail);
    write_details(text, runs, look, detail);
}

fn has_one_seed(runs: &[JudgedRun]) -> bool {
    runs.chunk_by(|a, b| a.label == b.label).all(|runs| runs.len() == 1)
}

fn write_table(text: &mut String, runs: &[JudgedRun], look: Look, detail: Detail) {
    let first = &runs[0];
    let claim = Expectations::of(runs);
    let one_seed = has_one_seed(runs);

    let topics_max = if detail == Detail::Brief { TOPICS_MAX } else { usize::MAX };
    let lines = if one_seed {
        std::iter::once(Line::header_of(first, Language::English))
            .chain(runs.iter().flat_map(|run| Line::of(run, topics_max, Language::English)))
            .collect()
    } else {
        Outcome::table(runs, detail == Detail::Everything, Language::English)
    };
    table::write(text, &lines, look);

    if let Some(note) = runs.iter().find_map(|run| run.conclusion.note.as_ref()) {
        wrap(text, note, "note: ", look);
    }
    if detail == Detail::Everything {
        look.write(text, "2", &legend(first, Language::English));
    }

    // Most clusters before Kafka 4.0 have ZooKeeper, so their users must hear that the run has
    // KRaft.
    let has_old_release =
        runs.iter().any(|run| run.settings.release.is_some_and(|release| release.0 < 4));
    if detail == Detail::Everything || has_old_release {
        look.write(text, "2", &format!("Assumed: {}", first.assumed));
    }
    if !first.title.is_empty() && (detail == Detail::Everything || claim == Expectations::Failed) {
        wrap(text, &format!("{} claims: {}", first.scenario, first.title), "", look);
    }
    text.push('\n');
}

/// Writes all that follows the answer and the table.
fn write_details(text: &mut String, runs: &[JudgedRun], look: Look, detail: Detail) {
    let first = &runs[0];
    let answering = answering(runs.iter());
    let one_seed = has_one_seed(runs);

    let detailed = runs.iter().filter(|run| {
        one_seed || run.conclusion.verdict != Verdict::AsExpected || !run.experiments.is_empty()
    });
    if detail == Detail::Everything {
        for run in detailed {
            write_problems(text, run, look, detail);
            write_everything(text, run, look);
        }
        write_findings(text, runs, look);
        text.push('\n');
    } else {
        write_failed(text, runs.iter(), false, look);
        write_account(text, answering, look);
    }
    write_applications(text, answering, answering.first_story(), look);

    if one_seed && let Some(command) = command_of(first) {
        let more = if detail == Detail::Brief && command.len() + 35 <= look.width {
            "  # --verbose says more"
        } else {
            ""
        };
        let _ = writeln!(text, "{} {command}{more}", look.bold("Reproduce:"));
    }
    write_total(text, runs, look);
}

/// Writes the figures of a run that the table lacks, all its stories, and its experiments.
fn write_everything(text: &mut String, run: &JudgedRun, look: Look) {
    let figures: Vec<String> =
        other_figures(run).map(|(column, figure)| format!("{} {figure}", column.title)).collect();
    look.write(text, "1", &format!("{}: other figures", heading(run)));
    wrap(text, &figures.join(", "), "  ", look);
    text.push('\n');

    for account in &run.stories {
        let story = Worded::new(account, look.language);
        look.write(text, "1", &format!("{}: {}", heading(run), story.title()));
        story.write(text, true, look);
        text.push('\n');
    }
    write_tried(text, run, look);
}

/// Writes the last line, which counts the runs and says whether the expectations were met.
fn write_total(text: &mut String, runs: &[JudgedRun], look: Look) {
    let claim = Expectations::of(runs);
    let failed =
        match runs.iter().filter(|run| run.conclusion.verdict != Verdict::AsExpected).count() {
            0 => String::new(),
            failed => format!(", {failed} failed"),
        };
    let code = if failed.is_empty() { "" } else { color(Verdict::Unexpected, false) };
    let fails_despite_claim = !failed.is_empty() && claim == Expectations::Met;
    let joint = if fails_despite_claim { ", although" } else { ":" };
    look.write(
        text,
        code,
        &format!("{}{failed}{joint} {}", count(runs.len() as u64, "run"), claim.sentence()),
    );
}

fn write_account(text: &mut String, run: &JudgedRun, look: Look) {
    // An account of a pause would only distract from what an application did wrong.
    if run.program_story().is_none()
        && let Some(account) = run.stories.first()
    {
        write_briefly(text, run, account, look);
    }
}

/// Writes the harm, its cause and a remedy, for the runs of one scenario.
pub fn write_answer(text: &mut String, runs: &[JudgedRun], look: Look) {
    let run = answering(runs.iter());
    let opening = Opening::of(run, runs, look.language);

    write_harm(text, run, &opening, look);
    write_parts(text, &opening.parts, &opening, look);
    write_hint(text, run, runs, look);
    text.push('\n');
}

fn write_harm(text: &mut String, run: &JudgedRun, opening: &Opening, look: Look) {
    let code = color(run.conclusion.verdict, is_harmless(run) && run.harms.is_empty());
    look.write(text, code, &opening.harm);
}

/// Writes some parts of an opening, in a column that fits all of its labels.
fn write_parts(text: &mut String, parts: &[(String, String)], opening: &Opening, look: Look) {
    let width = opening.parts.iter().map(|(label, _)| label.width()).max().unwrap_or(0) + 2;
    for (label, prose) in parts {
        let mut wrapped = String::new();
        wrap(&mut wrapped, prose, &format!("{label}{}", " ".repeat(width - label.width())), look);
        text.extend([look.bold(label).as_str(), &wrapped[label.len()..]]);
    }
}

fn write_hint(text: &mut String, run: &JudgedRun, all: &[JudgedRun], look: Look) {
    if let Some(hint) = hint(run, all, look.language) {
        wrap(text, &hint, "", look);
    }
}

/// Writes as many events of a story as there is room for. The answer already has its causes.
fn write_briefly(text: &mut String, run: &JudgedRun, story: &Explanation, look: Look) {
    // The command to reproduce the run and the summary follow.
    const TAIL_LINES: usize = 2;
    let story = Worded::new(story, look.language);
    let room = LINES_WANTED.saturating_sub(text.lines().count() + TAIL_LINES);

    let bare = |events: usize| {
        let mut written = String::new();
        look.write(&mut written, "1", &format!("{}: {}", heading(run), story.title()));
        story.write_life(&mut written, events, look);
        written
    };
    let whole = |events: usize| {
        let mut written = bare(events);
        if let Some(rest) = story.timeless(&[Role::Subject, Role::Note]) {
            wrap(&mut written, &rest, "  ", look);
        }
        written + "\n"
    };

    // The forms go from the longest to the shortest, and the first that fits is printed.
    let shorter = (BARE_EVENTS_MIN..=EVENTS_MIN).rev().map(bare);
    let mut forms = (EVENTS_MIN..=EVENTS_MAX).rev().map(whole).chain(shorter);
    let fitting = forms.find(|written| written.lines().count() <= room);
    text.push_str(&fitting.unwrap_or_else(|| whole(EVENTS_MIN)));
}

/// Writes what each command did. Its output is shown if the run failed for a reason that no story
/// tells.
pub fn write_applications(
    text: &mut String,
    run: &JudgedRun,
    answered: Option<&Explanation>,
    look: Look,
) {
    let has_story = run.applications.iter().any(|application| application.told.is_some());
    let has_failed = run.conclusion.verdict != Verdict::AsExpected;
    let harmed = run.figures.counts.lost_or_unreadable
        + run.figures.shown_in(View::SOURCE, Figure::Duplicated);

    for application in &run.applications {
        if has_story && !application.is_measured && application.told.is_none() {
            continue;
        }
        look.write(text, "1", &format!("{}: {}", heading(run), application.name));
        wrap(text, &application.summary(), "  ", look);

        // A wrong result is among the problems of a failed run.
        for result in &application.results {
            if has_failed && result.is_wrong() {
                continue;
            }
            wrap(text, &result.sentence(), "  ", look);
            text.extend(result.lines().iter().map(|line| format!("    {line}\n")));
        }

        if let Some(story) = &application.told {
            // An answer above this text already has the mechanism of its story.
            Worded::new(story, look.language).write(text, answered != Some(story), look);
        }
        if let Some(number) = run.first_story().and_then(|story| story.value)
            && let Some(record) = application.records.get(&number)
        {
            let _ = writeln!(text, "  Record {number} is: {record}");
        }

        let is_unexplained = has_failed && application.told.is_none() && harmed == 0;
        if is_unexplained {
            for line in &application.output {
                wrap(text, line, "    ", look);
            }
        }
        text.push('\n');
    }
}

/// Writes the lines of experiments under their heading.
pub fn write_tried(text: &mut String, run: &JudgedRun, look: Look) {
    let lines = tried(run, look.language);
    if lines.is_empty() {
        return;
    }

    let title = look.language.listed("title", "tried").unwrap_or_default();
    look.write(text, "1", &format!("{}: {title}", heading(run)));
    for line in &lines {
        let (lead, prose) =
            line.strip_prefix("- ").map_or(("  ", line.as_str()), |rest| ("  - ", rest));
        wrap(text, prose, lead, look);
    }
    text.push('\n');
}

fn heading(run: &JudgedRun) -> String {
    run_name(&spaced(&run.label), run.seed)
}

fn write_problems(text: &mut String, run: &JudgedRun, look: Look, detail: Detail) {
    if run.conclusion.verdict == Verdict::AsExpected {
        return;
    }

    look.write(
        text,
        color(run.conclusion.verdict, false),
        &format!("{}: {}", heading(run), headline(run)),
    );
    for problem in &run.conclusion.problems {
        // The lines after the first are those of a program, and stay as they are.
        let mut lines = problem.lines();
        wrap(text, lines.next().unwrap_or_default(), "  - ", look);
        text.extend(lines.map(|line| format!("      {line}\n")));
    }

    if detail == Detail::Everything {
        for event in &run.recording.leading_events {
            let _ = writeln!(text, "    {event}");
        }
    }
    if let Some(command) = command_of(run) {
        let _ = writeln!(text, "  {command}");
    }
    text.push('\n');
}

/// Writes one line for each cause, with the variants and rules that share it, under the heading of
/// its class.
fn write_findings(text: &mut String, runs: &[JudgedRun], look: Look) {
    let mut causes: IndexMap<Cause, (IndexSet<&str>, IndexSet<&str>)> = IndexMap::new();
    for run in runs {
        for finding in &run.checks.findings {
            let Some(cause) = finding.ruling.cause() else { continue };
            let (labels, rules) = causes.entry(cause).or_default();
            labels.insert(&run.label);
            rules.insert(finding.rule.name());
        }
    }

    let headings = [
        (Class::KnownDefect, "Found, and caused by a known or suspected defect of Kafka"),
        (Class::Settings, "Found, and expected with these settings"),
        (Class::Operator, "Found, and caused by the operator"),
    ];
    for (class, heading) in headings {
        if !causes.keys().any(|cause| cause.class() == class) {
            continue;
        }

        let _ = writeln!(text, "{}", look.bold(heading));
        for (cause, (labels, rules)) in causes.iter().filter(|(cause, _)| cause.class() == class) {
            let labels = Vec::from_iter(labels.iter().copied());
            let rules = Vec::from_iter(rules.iter().copied());
            let who =
                if labels == ["-"] { String::new() } else { format!("{}: ", labels.join(" and ")) };
            let help = cause.help().map(|help| format!(" See `{help}`.")).unwrap_or_default();
            wrap(
                text,
                &format!("{who}{}. {}{help}", rules.join(", "), rule_of(*cause)),
                "  - ",
                look,
            );
        }
    }
}
