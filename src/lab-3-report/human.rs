//! The report for a terminal: one table per scenario, then the explanations.

use std::fmt::Write;

use faultline_judge::{Cause, Class};
use indexmap::{IndexMap, IndexSet};

use super::accounts::EVENTS_MAX;
use super::columns::LEGEND;
use super::headline::{Claim, run_name, title, worst};
use super::index::{self, Folder, Row, tally};
use super::model::{Account, RunReport, Verdict};
use super::share::Outcome;
use super::table::{self, Line, color};
use crate::Harm;
use crate::explain::count;

/// The style of printed text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Look {
    /// Uses ANSI colours, which only a terminal understands.
    pub color: bool,
    /// The column at which prose is wrapped.
    pub width: usize,
}

impl Look {
    pub fn paint(self, code: &str, text: &str) -> String {
        if self.color && !code.is_empty() { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }

    pub fn bold(self, text: &str) -> String {
        self.paint("1", text)
    }

    /// Appends wrapped prose in one style.
    fn write(self, text: &mut String, code: &str, prose: &str) {
        let mut wrapped = String::new();
        wrap(&mut wrapped, prose, "", self);
        let _ = writeln!(text, "{}", self.paint(code, wrapped.trim_end()));
    }
}

/// The amount of text about one scenario.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// At most [`LINES_MAX`] lines, which fit on a screen.
    Brief,
    /// Every figure, and every account of what happened.
    Everything,
}

/// Events are left out of an account while the text on one scenario has more lines than this.
pub const LINES_MAX: usize = 48;

/// Reports on all runs. For one scenario it says what happened and why. For several it says how many behaved as they
/// claim, and where to start.
pub fn human(runs: &[RunReport], look: Look, detail: Detail) -> String {
    let mut text = String::new();
    let scenarios: Vec<&[RunReport]> = runs.chunk_by(|a, b| (&a.scenario, &a.file) == (&b.scenario, &b.file)).collect();
    match scenarios.as_slice() {
        [one] => write_scenario(&mut text, one, look, detail),
        several => write_several(&mut text, several, look),
    }
    text
}

/// The most failed runs that are printed. The saved reports have all of them.
const FAILED_MAX: usize = 5;

/// The most topics that a brief table has for each run.
const TOPICS_MAX: usize = 8;

/// One line per folder, the runs that failed, the tally, and the scenario to start with.
fn write_several(text: &mut String, scenarios: &[&[RunReport]], look: Look) {
    let rows: Vec<Row> = scenarios.iter().map(|runs| Row::of(runs, String::new())).collect();
    let mut lines = vec![Line::new("folder", ["scenarios", "as claimed", "failed", "not fully checked"])];
    for Folder { name, rows, as_claimed, failed } in index::folders(&rows) {
        lines.push(Line::new(name, [rows.len(), as_claimed, failed, rows.len() - as_claimed - failed]));
    }
    table::write(text, &lines, look);
    text.push('\n');
    let failed = write_failed(text, scenarios.iter().copied().flatten(), true, look);
    look.write(text, if failed > 0 { color(Verdict::Unexpected, false) } else { "1" }, &format!("{}.", tally(&rows)));
    if let Some(start) = index::start(&rows) {
        text.push('\n');
        wrap(text, &format!("Start with {}. {}", start.scenario, start.says), "", look);
        text.push('\n');
        table::write(text, &[&[Line::header()], &start.by_acks[..]].concat(), look);
        look.write(text, "2", LEGEND);
        let runs = scenarios.iter().find(|runs| runs[0].scenario == start.scenario);
        if let Some(command) = runs.and_then(|runs| runs[0].command()) {
            let _ = writeln!(text, "\n{} {command}", look.bold("To see why:"));
        }
    }
}

/// Writes the problems of the first runs that failed. Returns how many failed.
fn write_failed<'a>(
    text: &mut String,
    runs: impl Iterator<Item = &'a RunReport>,
    names_scenario: bool,
    look: Look,
) -> usize {
    let failed: Vec<&RunReport> = runs.filter(|run| run.verdict != Verdict::AsExpected).collect();
    for run in failed.iter().take(FAILED_MAX) {
        if names_scenario {
            let _ = writeln!(text, "{}", look.bold(&run.scenario));
        }
        write_problems(text, run, look, Detail::Brief);
    }
    if failed.len() > FAILED_MAX {
        let _ =
            writeln!(text, "{} failed. The report says why.\n", count((failed.len() - FAILED_MAX) as u64, "more run"));
    }
    failed.len()
}

fn write_scenario(text: &mut String, runs: &[RunReport], look: Look, detail: Detail) {
    let (first, worst, claim) = (&runs[0], worst(runs.iter()), Claim::of(runs));
    look.write(text, color(worst.verdict, worst.is_harmless()), &title(runs));
    let says = if first.title.is_empty() { String::new() } else { format!(" claims: {}", first.title) };
    wrap(text, &format!("{}{says}", first.scenario), "  ", look);
    text.push('\n');
    let one_seed = runs.chunk_by(|a, b| a.label == b.label).all(|runs| runs.len() == 1);
    let topics_max = if detail == Detail::Brief { TOPICS_MAX } else { usize::MAX };
    let lines = match one_seed {
        true => std::iter::once(Line::header()).chain(runs.iter().flat_map(|run| Line::of(run, topics_max))).collect(),
        false => Outcome::table(runs, detail == Detail::Everything),
    };
    table::write(text, &lines, look);
    look.write(text, "2", LEGEND);
    look.write(text, "2", &format!("Assumed: {}", first.assumed));
    text.push('\n');
    let detailed =
        runs.iter().filter(|run| one_seed || run.verdict != Verdict::AsExpected || !run.experiments.is_empty());
    if detail == Detail::Everything {
        for run in detailed {
            write_problems(text, run, look, detail);
            let figures: Vec<String> =
                run.other_figures().map(|(of, figure)| format!("{} {figure}", of.title)).collect();
            look.write(text, "1", &format!("{}: other figures", heading(run)));
            wrap(text, &figures.join(", "), "  ", look);
            text.push('\n');
            for account in &run.accounts {
                write_account(text, run, account, EVENTS_MAX, look);
            }
            write_tried(text, run, run.all_tried(), look);
        }
        write_findings(text, runs, look);
        text.push('\n');
    } else {
        write_failed(text, runs.iter(), false, look);
        // An account of a pause would only distract from what an application did wrong.
        let is_told =
            worst.applications.iter().any(|of| !of.story.is_empty()) && worst.counts.gone + worst.duplicated() == 0;
        if !is_told && write_worst_account(text, detailed, look) {
            let _ = writeln!(text, "There is more in the report, and with --verbose.");
        }
    }
    write_applications(text, worst, look);
    if let Some(command) = first.command().filter(|_| one_seed) {
        let _ = writeln!(text, "{} {command}", look.bold("Reproduce:"));
    }
    let failed = match runs.iter().filter(|run| run.verdict != Verdict::AsExpected).count() {
        0 => String::new(),
        failed => format!(", {failed} failed"),
    };
    let code = if failed.is_empty() { "" } else { color(Verdict::Unexpected, false) };
    let is_apart = !failed.is_empty() && claim == Claim::Holds;
    let joint = if is_apart { ", although" } else { ":" };
    look.write(text, code, &format!("{}{failed}{joint} {}", count(runs.len() as u64, "run"), claim.sentence()));
}

/// Writes as much of the worst run's account as there is room for. Returns whether anything was left out.
fn write_worst_account<'a>(text: &mut String, runs: impl Iterator<Item = &'a RunReport>, look: Look) -> bool {
    let with_account: Vec<&RunReport> = runs.filter(|run| !run.accounts.is_empty()).collect();
    let harm = |run: &RunReport| {
        let skipped = run.groups.map(|groups| groups.skipped);
        (
            run.verdict,
            run.refuted_by().is_some(),
            run.accounts[0].told.severity(),
            run.destroyed(),
            skipped,
            run.broken_rule().is_some(),
            run.counts.failed,
            Harm::ALL.map(|harm| harm.amount(run)),
        )
    };
    let Some(worst) = with_account.iter().rev().max_by_key(|run| harm(run)) else { return false };
    // These lines follow the account: the note on omissions, the command to reproduce it, and the summary.
    const TAIL_LINES: usize = 3;
    let room = LINES_MAX.saturating_sub(text.lines().count() + TAIL_LINES);
    // Each try has fewer events of the account, or fewer lines of the experiments.
    const TRIES: [(usize, [usize; 2]); 6] =
        [(EVENTS_MAX, [3, 1]), (6, [2, 1]), (6, [2, 0]), (5, [1, 0]), (3, [1, 0]), (1, [1, 0])];
    let with = |(events, remedies): (usize, [usize; 2])| {
        let mut written = String::new();
        write_account(&mut written, worst, &worst.accounts[0], events, look);
        let shown = worst.experiments.iter().zip(remedies).filter(|(_, most)| *most > 0);
        write_tried(&mut written, worst, shown.flat_map(|(one, most)| worst.tried(one, most)).collect(), look);
        written
    };
    let tries = TRIES.map(with);
    let fitting = tries.iter().find(|written| written.lines().count() <= room).unwrap_or(&tries[TRIES.len() - 1]);
    text.push_str(fitting);
    *fitting != tries[0] || with_account.len() > 1 || worst.accounts.len() > 1
}

/// Writes what each command did. Its output is shown if the run failed for a reason that no story tells.
pub fn write_applications(text: &mut String, run: &RunReport, look: Look) {
    let has_story = run.applications.iter().any(|of| !of.story.is_empty());
    for application in run.applications.iter().filter(|of| !has_story || of.is_measured || !of.story.is_empty()) {
        look.write(text, "1", &format!("{}: {}", heading(run), application.name));
        wrap(text, &application.summary(), "  ", look);
        let is_open = run.verdict != Verdict::AsExpected
            && application.story.is_empty()
            && run.counts.gone + run.duplicated() == 0;
        let mut lines = application.story.iter();
        if let Some(head) = lines.next() {
            wrap(text, head, "  ", look);
        }
        for line in lines.chain(application.output.iter().filter(|_| is_open)) {
            wrap(text, line, "    ", look);
        }
        text.push('\n');
    }
}

/// Writes the lines of experiments under their heading.
pub fn write_tried(text: &mut String, run: &RunReport, lines: Vec<String>, look: Look) {
    if lines.is_empty() {
        return;
    }
    look.write(text, "1", &format!("{}: what was tried", heading(run)));
    for line in &lines {
        let (lead, prose) = line.strip_prefix("- ").map_or(("  ", line.as_str()), |rest| ("  - ", rest));
        wrap(text, prose, lead, look);
    }
    text.push('\n');
}

fn heading(run: &RunReport) -> String {
    run_name(&run.label.replace(',', ", "), run.seed)
}

fn write_problems(text: &mut String, run: &RunReport, look: Look, detail: Detail) {
    if run.verdict == Verdict::AsExpected {
        return;
    }
    look.write(text, color(run.verdict, false), &format!("{}: {}", heading(run), run.headline()));
    for problem in &run.problems {
        wrap(text, problem, "  - ", look);
    }
    for event in run.leading_events.iter().filter(|_| detail == Detail::Everything) {
        let _ = writeln!(text, "    {event}");
    }
    if let Some(command) = run.command() {
        let _ = writeln!(text, "  {command}");
    }
    text.push('\n');
}

fn write_account(text: &mut String, run: &RunReport, account: &Account, events: usize, look: Look) {
    look.write(text, "1", &format!("{}: {}", heading(run), account.title));
    for line in &account.lines_with(events) {
        wrap(text, line, "  ", look);
    }
    text.push('\n');
}

/// Writes one line for each cause, with the variants and rules that share it, under the heading of its class.
fn write_findings(text: &mut String, runs: &[RunReport], look: Look) {
    let mut causes: IndexMap<Cause, (IndexSet<&str>, IndexSet<&str>)> = IndexMap::new();
    for run in runs {
        for finding in &run.findings {
            let Some(cause) = finding.ruling.cause() else { continue };
            let (labels, rules) = causes.entry(cause).or_default();
            labels.insert(&run.label);
            rules.insert(finding.rule.name());
        }
    }
    let headings = [
        (Class::KnownDefect, "Found, and caused by a known defect of Kafka"),
        (Class::Settings, "Found, and expected with these settings"),
        (Class::Operator, "Found, and caused by the operator"),
    ];
    for (class, heading) in headings.into_iter().filter(|(class, _)| causes.keys().any(|cause| cause.class() == *class))
    {
        let _ = writeln!(text, "{}", look.bold(heading));
        for (cause, (labels, rules)) in causes.iter().filter(|(cause, _)| cause.class() == class) {
            let (labels, rules) = (Vec::from_iter(labels.iter().copied()), Vec::from_iter(rules.iter().copied()));
            let who = if labels == ["-"] { String::new() } else { format!("{}: ", labels.join(" and ")) };
            let why = cause.help().map_or_else(|| format!("with {}", cause.setting()), |help| format!("see `{help}`"));
            wrap(text, &format!("{who}{}, {why}: {}", rules.join(", "), cause.reason()), "  - ", look);
        }
    }
}

/// Appends `prose` after `lead`, wrapped to the width of `look`. Continuation lines are indented as far as `lead`.
pub fn wrap(text: &mut String, prose: &str, lead: &str, look: Look) {
    let indent = " ".repeat(lead.chars().count());
    let mut line = lead.to_owned();
    let mut is_empty = true;
    let width = look.width.max(40);
    // A setting that is longer than a line breaks before its value. A path stays whole, so that it can be copied.
    let is_long = |word: &str| indent.len() + word.chars().count() > width && !word.contains('/');
    let words = prose.split_whitespace().flat_map(|word| match word.find('=').filter(|_| is_long(word)) {
        Some(at) => [&word[..=at], &word[at + 1..]],
        None => [word, ""],
    });
    for word in words.filter(|word| !word.is_empty()) {
        if !is_empty && line.chars().count() + 1 + word.chars().count() > width {
            let _ = writeln!(text, "{line}");
            line.clone_from(&indent);
            is_empty = true;
        }
        if !is_empty {
            line.push(' ');
        }
        line.push_str(word);
        is_empty = false;
    }
    let _ = writeln!(text, "{}", line.trim_end());
}
