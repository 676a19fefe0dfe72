//! The report for a terminal: one table per scenario, then the explanations.

use std::fmt::Write;
use std::path::Path;

use comfy_table::{CellAlignment, LineStyle, Table, presets};
use faultline_judge::{Cause, Class};
use indexmap::{IndexMap, IndexSet};

use super::columns::columns;
use super::model::{Account, RunReport, Verdict};
use super::share::{Outcome, Share};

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
        if self.color { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }

    pub fn bold(self, text: &str) -> String {
        self.paint("1", text)
    }

    /// The headline is green only if no data was harmed.
    fn headline(self, run: &RunReport) -> String {
        let code = match run.verdict {
            Verdict::AsExpected if run.is_harmless() => "32",
            Verdict::AsExpected => "33",
            Verdict::Unexpected => "1;31",
            Verdict::Unfinished | Verdict::Panicked => "1;35",
        };
        self.paint(code, &run.headline())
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

/// The limit for one scenario, without the rows of its table. It holds only if nothing is unexpected.
pub const LINES_MAX: usize = 40;

/// Reports on all runs. For one scenario it says what happened and why. For several it has a line per folder, and then
/// the runs that need attention.
pub fn human(runs: &[RunReport], look: Look, detail: Detail) -> String {
    let mut text = String::new();
    let scenarios: Vec<&[RunReport]> = runs.chunk_by(|a, b| (&a.scenario, &a.file) == (&b.scenario, &b.file)).collect();
    if let [one] = scenarios.as_slice() {
        write_scenario(&mut text, one, look, detail);
        text.push('\n');
    } else {
        write_folders(&mut text, &scenarios, look);
    }
    let plural = if runs.len() == 1 { "" } else { "s" };
    let _ = writeln!(text, "{} run{plural}: {}", runs.len(), summary(runs, look));
    text
}

/// The most unexpected runs that are printed. The saved reports have all of them.
const UNEXPECTED_MAX: usize = 5;

/// One line per folder, then the runs that are not as expected.
fn write_folders(text: &mut String, scenarios: &[&[RunReport]], look: Look) {
    let folder = |runs: &[RunReport]| match Path::new(&runs[0].file).parent().and_then(Path::file_name) {
        Some(folder) => folder.to_string_lossy().into_owned(),
        None => "shipped".to_owned(),
    };
    let mut table = new_table(&["folder", "scenarios", "runs", "lost", "failed", "skipped", "outcome"]);
    for of_folder in scenarios.chunk_by(|a, b| folder(a) == folder(b)) {
        let runs = || of_folder.iter().flat_map(|runs| runs.iter());
        let sum = |figure: fn(&RunReport) -> u64| runs().map(figure).sum::<u64>().to_string();
        let unexpected = runs().filter(|run| run.verdict != Verdict::AsExpected).count();
        table.add_row([
            folder(of_folder[0]),
            of_folder.len().to_string(),
            runs().count().to_string(),
            sum(RunReport::destroyed),
            sum(|run| run.counts.failed),
            sum(|run| run.groups.map_or(0, |groups| groups.skipped)),
            if unexpected == 0 { "every claim holds".to_owned() } else { format!("{unexpected} not as expected") },
        ]);
    }
    align(&mut table);
    table.lines().for_each(|line| _ = writeln!(text, "{}", line.trim_end()));
    text.push('\n');
    let unexpected = scenarios.iter().flat_map(|runs| runs.iter()).filter(|run| run.verdict != Verdict::AsExpected);
    let unexpected: Vec<&RunReport> = unexpected.collect();
    for run in unexpected.iter().take(UNEXPECTED_MAX) {
        let _ = writeln!(text, "{}", look.bold(&run.scenario));
        write_problems(text, run, look, Detail::Brief);
    }
    write_more(text, unexpected.len().saturating_sub(UNEXPECTED_MAX));
}

/// Says first what happened to the data, and then whether anything needs attention.
fn summary(runs: &[RunReport], look: Look) -> String {
    let missing = |is_unread| runs.iter().filter(|run| run.is_unread() == is_unread).map(RunReport::destroyed).sum();
    let (lost, unread): (u64, u64) = (missing(false), missing(true));
    let unexpected = runs.iter().filter(|run| run.verdict != Verdict::AsExpected).count();
    let records = |count| crate::explain::count(count, "acknowledged record");
    let data = match (lost, unread) {
        (0, 0) => look.paint("32", "no acknowledged record lost"),
        (_, 0) => look.paint("33", &format!("{} lost", records(lost))),
        (0, _) => look.paint("33", &format!("{} unreadable", records(unread))),
        (_, _) => look.paint("33", &format!("{} lost, {unread} unreadable", records(lost))),
    };
    let claims = match unexpected {
        0 if runs.iter().any(|run| !run.not_observed.is_empty()) => "some claims were not checked".to_owned(),
        0 => "every claim holds".to_owned(),
        count => look.paint("1;31", &format!("{count} not as expected")),
    };
    format!("{data}, {claims}")
}

fn write_scenario(text: &mut String, runs: &[RunReport], look: Look, detail: Detail) {
    let first = &runs[0];
    let _ = writeln!(text, "{}", look.bold(&first.scenario));
    if !first.title.is_empty() {
        wrap(text, &first.title, "  ", look);
    }
    text.push('\n');
    let by_variant = variants(runs);
    let one_seed = by_variant.iter().all(|(_, runs)| runs.len() == 1);
    let is_whole = match (one_seed, detail) {
        (false, _) => {
            write_outcomes(text, &by_variant, look, detail);
            true
        }
        (true, Detail::Brief) => {
            let (table, is_whole) = narrow(runs, look);
            text.push_str(&color_headlines(&table, runs, look));
            is_whole
        }
        (true, Detail::Everything) => {
            text.push_str(&color_headlines(&table(runs, &[], str::to_owned), runs, look));
            true
        }
    };
    text.push('\n');
    let has_details = |run: &&RunReport| one_seed || run.verdict != Verdict::AsExpected;
    match detail {
        Detail::Everything => {
            for run in runs.iter().filter(has_details) {
                write_problems(text, run, look, detail);
                run.accounts.iter().for_each(|account| write_account(text, run, account, look));
            }
            write_findings(text, &by_variant, look);
            text.push('\n');
        }
        Detail::Brief => {
            let unexpected: Vec<&RunReport> = runs.iter().filter(|run| run.verdict != Verdict::AsExpected).collect();
            unexpected.iter().take(UNEXPECTED_MAX).for_each(|run| write_problems(text, run, look, detail));
            write_more(text, unexpected.len().saturating_sub(UNEXPECTED_MAX));
            let has_more = write_worst_account(text, runs.iter().filter(has_details), look);
            if has_more || !is_whole {
                let _ = writeln!(text, "There is more in the report, and with --verbose.\n");
            }
        }
    }
    if let Some(command) = first.command().filter(|_| one_seed) {
        let _ = writeln!(text, "{} {command}", look.bold("Reproduce:"));
    }
}

/// Writes as much of the worst run's account as there is room for. Returns whether anything was left out.
fn write_worst_account<'a>(text: &mut String, runs: impl Iterator<Item = &'a RunReport>, look: Look) -> bool {
    let with_account: Vec<&RunReport> = runs.filter(|run| !run.accounts.is_empty()).collect();
    let harm = |run: &RunReport| {
        let skipped = run.groups.map(|groups| groups.skipped);
        (
            run.verdict,
            run.accounts[0].severity,
            run.destroyed(),
            skipped,
            run.broken_rule().is_some(),
            run.counts.failed,
        )
    };
    let Some(worst) = with_account.iter().rev().max_by_key(|run| harm(run)) else { return false };
    // These lines follow the account: the note on omissions, the command to reproduce it, and the summary.
    const TAIL_LINES: usize = 5;
    let room = LINES_MAX.saturating_sub(text.lines().count() + TAIL_LINES);
    let mut account = worst.accounts[0].clone();
    let is_cut = loop {
        let mut written = String::new();
        write_account(&mut written, worst, &account, look);
        // The first events say how it began and the last ones how it ended, so those in the middle are dropped.
        let middle = account.events.start + account.events.len() / 2;
        let dispensable = account.events.clone().filter(|at| !account.key_events.contains(&account.lines[*at]));
        let is_long = written.lines().count() > room && account.events.len() > 1;
        let Some(dropped) = dispensable.min_by_key(|at| at.abs_diff(middle)).filter(|_| is_long) else {
            text.push_str(&written);
            break account.events.len() < worst.accounts[0].events.len();
        };
        account.lines.remove(dropped);
        account.events.end -= 1;
    };
    is_cut || with_account.len() > 1 || worst.accounts.len() > 1
}

fn write_more(text: &mut String, more: usize) {
    if more > 0 {
        let _ = writeln!(text, "{more} more runs are not as expected; the page of their scenario tells why.\n");
    }
}

/// Columns that a narrow table drops, in this order.
const DISPENSABLE: &[&str] = &[
    "under-replicated",
    "unknown",
    "p99",
    "sent",
    "no owner",
    "acked",
    "unavailable",
    "processed",
    "read delay",
    "reprocessed",
];

/// Breaks a label into lines of at most 22 characters, at punctuation if possible.
fn folded(label: &str) -> String {
    const WIDTH: usize = 22;
    let (mut lines, mut rest) = (Vec::new(), label);
    while rest.len() > WIDTH {
        let fits = &rest[..rest.floor_char_boundary(WIDTH)];
        let marks = [',', '=', '.', '-'];
        let end = marks.into_iter().find_map(|mark| fits.rfind(mark)).map_or(fits.len(), |at| at + 1);
        lines.push(&rest[..end]);
        rest = &rest[end..];
    }
    lines.push(rest);
    lines.join("\n")
}

/// Fits the table to the terminal by folding labels and dropping columns. Also returns whether it fitted as it was.
fn narrow(runs: &[RunReport], look: Look) -> (Table, bool) {
    let width = |table: &Table| table.lines().map(|line| line.trim_end().chars().count()).max().unwrap_or(0);
    let whole = table(runs, &[], str::to_owned);
    if width(&whole) <= look.width {
        return (whole, true);
    }
    let without = |count: usize| table(runs, &DISPENSABLE[..count], folded);
    let fitting = (0..DISPENSABLE.len()).map(without).find(|table| width(table) <= look.width);
    (fitting.unwrap_or_else(|| without(DISPENSABLE.len())), false)
}

/// Runs by variant, in order of first appearance.
fn variants(runs: &[RunReport]) -> Vec<(&str, Vec<&RunReport>)> {
    let mut variants: IndexMap<&str, Vec<&RunReport>> = IndexMap::new();
    runs.iter().for_each(|run| variants.entry(&run.label).or_default().push(run));
    variants.into_iter().collect()
}

fn table(runs: &[RunReport], left_out: &[&str], label: fn(&str) -> String) -> Table {
    let mut columns = columns(runs.iter());
    columns.retain(|column| !left_out.contains(&column.name));
    let header: Vec<&str> =
        std::iter::once("variant").chain(columns.iter().map(|column| column.name)).chain(["outcome"]).collect();
    let mut table = new_table(&header);
    for run in runs {
        let figures = columns.iter().map(|column| column.cell(run));
        table.add_row(std::iter::once(label(&run.label)).chain(figures).chain([run.headline()]));
    }
    align(&mut table);
    table
}

/// Writes in how many runs of each variant something happened, with the least, median and greatest amount.
fn write_outcomes(text: &mut String, variants: &[(&str, Vec<&RunReport>)], look: Look, detail: Detail) {
    let row = |[name, runs, interval, amount]: &[String; 4]| {
        let line = format!("   {name:<17}{runs:>11}{interval:>16}{amount:>30}");
        line.trim_end().to_owned()
    };
    let header = ["", "runs", "95 % interval", "least / median / most"].map(str::to_owned);
    let _ = writeln!(text, "{}\n{}", row(&header), "─".repeat(77));
    for (label, runs) in variants {
        if *label != "-" {
            wrap(text, &label.replace(',', ", "), " ", look);
        }
        let figures = match detail {
            Detail::Brief => Outcome::all(runs),
            Detail::Everything => Outcome::figures(runs),
        };
        figures.iter().for_each(|figure| _ = writeln!(text, "{}", row(&figure.cells())));
        let unexpected = runs.iter().filter(|run| run.verdict != Verdict::AsExpected).count() as u64;
        if unexpected > 0 {
            let share = Share::of(unexpected, runs.len() as u64);
            let cells = ["not as expected".to_owned(), share.text(), share.interval_text(), String::new()];
            let _ = writeln!(text, "{}", row(&cells));
        }
    }
}

fn new_table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING.header_separator(LineStyle::none().fill('─').junction('─')));
    table.set_header(header.iter().copied());
    table
}

/// Aligns the figures, which are in all columns but the first and the last.
fn align(table: &mut Table) {
    let figures = table.column_count() - 2;
    table.column_iter_mut().skip(1).take(figures).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
}

/// The headline is a row's last cell. Colouring it in the finished text leaves the widths alone.
fn color_headlines(table: &Table, runs: &[RunReport], look: Look) -> String {
    let mut text = String::new();
    let mut runs = runs.iter().peekable();
    for line in table.lines() {
        let line = line.trim_end();
        let before = runs.peek().and_then(|run| line.strip_suffix(&run.headline()));
        let _ = match before {
            Some(before) => writeln!(text, "{before}{}", look.headline(runs.next().expect("peeked"))),
            None => writeln!(text, "{line}"),
        };
    }
    text
}

fn heading(run: &RunReport) -> String {
    let label = if run.label == "-" { String::new() } else { format!("{}, ", run.label) };
    format!("{label}seed {}", run.seed)
}

fn write_problems(text: &mut String, run: &RunReport, look: Look, detail: Detail) {
    if run.verdict == Verdict::AsExpected {
        return;
    }
    let _ = writeln!(text, "{}: {}", look.bold(&heading(run)), look.headline(run));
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

fn write_account(text: &mut String, run: &RunReport, account: &Account, look: Look) {
    let mut title = String::new();
    wrap(&mut title, &format!("{}: {}", heading(run), account.title).replace(',', ", "), "", look);
    let _ = writeln!(text, "{}", look.bold(title.trim_end()));
    for line in &account.lines {
        wrap(text, line, "  ", look);
    }
    text.push('\n');
}

/// Writes one line for each cause, with the variants and rules that share it, under the heading of its class.
fn write_findings(text: &mut String, variants: &[(&str, Vec<&RunReport>)], look: Look) {
    let mut causes: IndexMap<Cause, (IndexSet<&str>, IndexSet<&str>)> = IndexMap::new();
    for (label, runs) in variants {
        for finding in runs.iter().flat_map(|run| &run.findings) {
            let Some(cause) = finding.ruling.cause() else { continue };
            let (labels, rules) = causes.entry(cause).or_default();
            labels.insert(label);
            rules.insert(finding.rule.name());
        }
    }
    let headings = [
        (Class::KnownDefect, "Found, and caused by a known defect of Kafka"),
        (Class::Settings, "Found, and expected"),
        (Class::Operator, "Found, and caused by the operator"),
    ];
    for (class, heading) in headings.into_iter().filter(|(class, _)| causes.keys().any(|cause| cause.class() == *class))
    {
        let _ = writeln!(text, "{}", look.bold(heading));
        for (cause, (labels, rules)) in causes.iter().filter(|(cause, _)| cause.class() == class) {
            let (labels, rules) = (Vec::from_iter(labels.iter().copied()), Vec::from_iter(rules.iter().copied()));
            let who = if labels == ["-"] { String::new() } else { format!("{}: ", labels.join(" and ")) };
            let why = cause.page().map_or_else(|| format!("with {}", cause.setting()), |page| format!("see {page}"));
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
