//! Prints the table of incidents against expectations, row by row, and says what it has assumed.

use std::time::Duration;

use faultline_fuzz::load::{PACE, end_of_load};
use faultline_fuzz::own::conditions::Conditions;
use faultline_fuzz::own::incidents::{IncidentResult, Row, Table};
use faultline_run_report::{Language, Look, list, wrap};
use faultline_scenario::hardware::format_latency;
use faultline_scenario::{Expectation, FaultKind, MetricInfo, MetricKind, metric_info};
use faultline_trial::Cell;
use faultline_trial::NotApplicable;
use itertools::Itertools as _;
use serde::Serialize;

use super::tested::untried_kinds;

/// The table is laid out for so many columns of a terminal, whatever that has.
const WIDTH: usize = 80;

/// Most titles fit into so many columns. Beside many cells, a long one gets a line of its own.
const TITLE_WIDTH: usize = 40;
const TITLE_WIDTH_MIN: usize = 22;

/// These fit `✗ 1234*` and `✗ 59.9 s`.
const COUNT_WIDTH: usize = 7;
const TIME_WIDTH: usize = 8;

/// The texts of one table, for a page.
#[derive(Clone, Debug, Serialize)]
pub(super) struct TablePage {
    variant: String,
    heading: String,
    /// The metric and the limit of each column.
    columns: Vec<[String; 2]>,
    notes: Vec<String>,
}

/// Prints one table as its rows arrive.
pub struct Printer {
    heading: String,
    columns: Vec<Column>,
    title_width: usize,
    /// The names are too long to stand side by side, so each is on its own line above its column.
    has_steps: bool,
    /// The columns do not fit, so a row names only the limits that it has not met.
    is_brief: bool,
    look: Look,
}

struct Column {
    subject: String,
    limit: String,
    is_time: bool,
    width: usize,
}

impl Printer {
    pub fn new(table: &Table, file: &str, look: Look) -> Printer {
        let mut parts = vec![file.to_owned()];
        if table.variant != "-" {
            parts.push(table.variant.clone());
        }
        parts.extend(table.own.variants[0].tolerance.as_ref().map(ToString::to_string));

        let mut heading = look.bold(&parts.join(", ")) + "\n";
        if let Some([small, full]) = table.rates() {
            heading += &format!("On a copy with {small:.0} of your {full:.0} records a second\n");
        }

        let mut columns = Vec::from_iter(table.columns().iter().map(Column::of));
        let with_name = |it: &Column| it.width.max(it.subject.len()).max(it.limit.len());
        let side_by_side: usize = columns.iter().map(|column| 2 + with_name(column)).sum();
        let has_steps = 2 + TITLE_WIDTH + side_by_side > WIDTH;
        if !has_steps {
            for column in &mut columns {
                column.width = 1 + with_name(column);
            }
        }

        let of_cells: usize = columns.iter().map(|column| 1 + column.width).sum();
        let title_width = WIDTH.saturating_sub(2 + of_cells).clamp(TITLE_WIDTH_MIN, TITLE_WIDTH);
        let is_brief = 2 + title_width + of_cells > WIDTH;
        Printer { heading, columns, title_width, has_steps, is_brief, look }
    }

    /// The same with all columns, however wide they are.
    #[must_use]
    pub fn whole(self) -> Printer {
        Printer { is_brief: false, ..self }
    }

    pub(super) fn page(&self, table: &Table) -> TablePage {
        TablePage {
            variant: table.variant.clone(),
            heading: self.heading.trim_end().replace('\n', ". "),
            columns: self.columns.iter().map(|it| [it.subject.clone(), it.limit.clone()]).collect(),
            notes: notes(table, false),
        }
    }

    pub fn heading(&self) -> String {
        let mut text = format!("{}\n", self.heading);
        if self.is_brief {
            let limits = self.columns.len();
            return text
                + &format!("Each row has {limits} limits. --verbose shows all values.\n\n");
        }
        if !self.has_steps {
            text += &self.line("incident", self.columns.iter().map(|it| (it.subject.clone(), "")));
            return text
                + &self.line("expected", self.columns.iter().map(|it| (it.limit.clone(), "")));
        }

        // Each name ends above its column, and a line leads down from there.
        let mut end = 2 + self.title_width;
        let ends = self.columns.iter().map(|column| {
            end += 1 + column.width;
            end
        });
        let ends = ends.collect_vec();
        for (index, column) in self.columns.iter().enumerate().rev() {
            let name = format!("{} {} ┐", column.subject, column.limit);
            text += &format!("{name:>0$}", ends[index]);
            for later in &self.columns[index + 1..] {
                text += &format!(" {:>1$}", "│", later.width);
            }
            text.push('\n');
        }
        text
    }

    /// An excluded incident has no row, because the footer names it.
    pub fn row(&self, row: &Row) -> String {
        let title = row.title.say(Language::English);
        if row.result == IncidentResult::Excluded {
            return String::new();
        }
        if row.result == IncidentResult::NotReached {
            let remark = self.look.paint("2", "not reached");
            let width = if self.is_brief { TITLE_WIDTH } else { self.title_width };
            return format!("  {title:<width$}  {remark}\n");
        }

        let cells = row.expectations.iter().zip(&self.columns);
        let mut text = if self.is_brief {
            self.brief_lines(&title, row)
        } else {
            self.line(&title, cells.map(|(cell, column)| column.mark(cell)))
        };

        // A bug or a hang fails a run without a column.
        if let Some(case) = row.cases.first()
            && !row.breaks_expectation()
        {
            let failure = format!("✗ {}", case.failure.signature);
            text += &format!("    {}\n", self.look.paint("31", &failure));
        }
        text
    }

    /// The title with its result, and a line for each limit that is broken or unchecked.
    fn brief_lines(&self, title: &str, row: &Row) -> String {
        let mut lines = String::new();
        for (cell, column) in row.expectations.iter().zip(&self.columns) {
            if cell.passed != Some(true) && cell.not_applicable.is_none() {
                let (mark, style) = column.mark(cell);
                let mark = self.look.paint(style, &format!("{mark:<9}"));
                lines += &format!("    {mark} {}, expected {}\n", column.subject, column.limit);
            }
        }

        if lines.is_empty() && !row.has_failed() {
            return format!("  {title:<TITLE_WIDTH$}  {}\n", self.look.paint("32", "✓"));
        }
        format!("  {title}\n{lines}")
    }

    /// Each cell has its text and its style.
    fn line(&self, title: &str, cells: impl Iterator<Item = (String, &'static str)>) -> String {
        let mut line = format!("  {title:<0$}", self.title_width);
        if title.len() > self.title_width {
            line += &format!("\n  {:1$}", "", self.title_width);
        }
        for ((text, style), column) in cells.zip(&self.columns) {
            line += &format!(" {}", self.look.paint(style, &format!("{text:>0$}", column.width)));
        }
        line.trim_end().to_owned() + "\n"
    }

    pub fn footer(&self, table: &Table) -> String {
        let mut text = "\n".to_owned();
        for note in notes(table, self.is_brief) {
            wrap(&mut text, &note, "", self.look);
        }
        text + "\n"
    }
}

impl Column {
    fn of(expected: &Expectation) -> Column {
        let info: MetricInfo = metric_info(&expected.metric).expect("the reader knows it");
        let limit = format!("{} {}", expected.compare, info.format_value(expected.value));
        let is_time = info.kind == MetricKind::Millis;
        Column {
            subject: match expected.topic.as_ref().or(expected.group.as_ref()) {
                Some(part) => format!("{} in {part}", expected.metric),
                None => expected.metric.clone(),
            },
            limit: limit.trim_start_matches("== ").to_owned(),
            is_time,
            width: if is_time { TIME_WIDTH } else { COUNT_WIDTH },
        }
    }

    fn mark(&self, cell: &Cell) -> (String, &'static str) {
        let value = match cell.value {
            99_950.. if self.is_time => format!("{} s", (cell.value + 500) / 1_000),
            100_000.. if !self.is_time => format!("{}k", cell.value / 1_000),
            _ => cell.text.clone(),
        };
        match cell.passed {
            Some(true) if cell.value == 0 => ("✓".to_owned(), "32"),
            Some(true) => (format!("✓ {value}"), "32"),
            Some(false) if cell.needs_slow_links => (format!("✗ {value}*"), "31"),
            Some(false) => (format!("✗ {value}"), "31"),
            None if cell.not_applicable.is_some() => ("–".to_owned(), "2"),
            None => ("?".to_owned(), "33"),
        }
    }
}

/// The note on the [close waits](Row::close_waits) of some rows.
pub(super) fn close_pass<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Option<String> {
    let close = rows.into_iter().filter(|row| !row.close_waits.is_empty()).collect_vec();
    if close.is_empty() {
        return None;
    }

    let clause =
        close.iter().map(|row| row.title.say(Language::English)).sorted().dedup().join(" or ");
    let waits = close.iter().flat_map(|row| row.close_waits.clone()).sorted().dedup();
    let waits = list(&waits.collect_vec());
    Some(format!(
        "When {clause}, two more request timeouts would break the limit on {waits}. That may \
         happen in rare runs, if a client asks a silent broker by chance."
    ))
}

/// The paragraphs below a table: its marks, what it has assumed, and what it has left out.
fn notes(table: &Table, is_brief: bool) -> Vec<String> {
    let mut notes = vec![marks(table, is_brief), assumptions(table)];

    notes.extend(close_pass(&table.rows));

    let timers = table.timers_left();
    if !timers.is_empty() {
        let names = timers.iter().map(|timer| timer.setting.to_owned()).collect_vec();
        notes.push(format!("No incident has outlasted {}.", list(&names)));
    }

    let untried = untried_kinds(&table.tested, &table.own.variants[0]);
    let names = untried.iter().map(|kind| kind.name().to_owned()).collect_vec();
    if !names.is_empty() {
        notes.push(format!("No incident has tried {}. That needs random schedules.", list(&names)));
    }

    let excluded = table.rows.iter().filter(|row| row.result == IncidentResult::Excluded);
    let titles = excluded.map(|row| row.title.say(Language::English)).join("; ");
    if !titles.is_empty() {
        notes.push(format!("Excluded by [tolerate]: {titles}."));
    }
    notes.retain(|note| !note.is_empty());
    notes
}

fn marks(table: &Table, is_brief: bool) -> String {
    let mut sentences = Vec::new();
    if let Some(latency) = table.slow_latency().map(format_latency) {
        sentences.push(format!(
            "The incidents also ran on links of {latency}, where only harm to records counts."
        ));
    }
    if table.rows.iter().flat_map(|row| &row.expectations).any(|cell| cell.needs_slow_links) {
        sentences.push("A * marks harm that showed only there.".to_owned());
    }

    let reasons = table.reasons_not_checked().into_iter().map(|reason| match reason {
        NotApplicable::ClientAway => "the search took the waiting client away",
        NotApplicable::Load => "your load ends too early",
        NotApplicable::SlowLinks => "the links were slow",
        NotApplicable::NoSingleIncident => "`recovery` needs a fault",
    });
    let reasons = reasons.collect_vec().join(", or ");
    if !reasons.is_empty() {
        let place = if is_brief { "In some rows a" } else { "At a dash the" };
        sentences.push(format!("{place} limit does not apply, because {reasons}."));
    }
    sentences.join(" ")
}

fn assumptions(table: &Table) -> String {
    let longest = table.longest_faults();
    let mut sentences = Vec::new();
    if !longest.servers.is_zero() {
        sentences.push(format!("Faults of servers lasted up to {}.", seconds(longest.servers)));
    }

    let tolerance = table.own.variants[0].tolerance.as_ref();
    let crashes_all = tolerance.is_none_or(|it| it.has_kind(FaultKind::ClientCrash));
    let consumers = if crashes_all { "a group" } else { "one member of each group" };
    let away = [(consumers, longest.consumers), ("a producer", longest.producers)];
    let away = away.into_iter().filter(|(_, length)| !length.is_zero());
    let away = away.map(|(who, length)| format!("{who} may be away for {}", seconds(length)));
    let away = away.collect_vec();
    if !away.is_empty() {
        sentences.push(format!(
            "It is assumed that {}. `clients` and `clients-away` in [tolerate] change that.",
            list(&away)
        ));
    }

    if table.is_paced() {
        sentences.push(format!("Producers without a rate got {PACE} records a second."));
    }
    if let Some(length) = table.extended_to() {
        sentences.push(format!("The load was extended to at most {}.", seconds(length)));
    }
    if table.is_played_under(Conditions::OwnLoad) {
        let has_counted_load = table.own.gives_records || table.is_paced();
        let what = if has_counted_load { "Waits and totals" } else { "Totals" };
        let end = seconds(end_of_load(&table.own));
        sentences.push(format!("{what} were checked on your own records, which end after {end}."));
    }
    sentences.join(" ")
}

fn seconds(time: Duration) -> String {
    format!("{} s", time.as_secs_f64().round())
}
