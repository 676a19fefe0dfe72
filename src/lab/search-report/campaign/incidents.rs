//! The table of incidents against expectations, which is printed row by row, and what follows it.

use std::collections::BTreeSet;
use std::path::Path;

use faultline_fuzz::incidents::{Case, Cell, IncidentResult, Row, Table};
use faultline_fuzz::load::PACE;
use faultline_report::{Language, Look, Metric, Verdict, count, list, wrap};
use faultline_scenario::{Expectation, FaultKind, Tolerance, metric_info, render};
use itertools::Itertools as _;
use serde::Serialize;

use super::{FailureReport, Report};
use crate::found;

/// Most titles fit into so many columns.
const TITLE_WIDTH: usize = 40;

/// A mark and a time such as `✗ 156.3 s` fit into so many columns.
const CELL_WIDTH: usize = 9;

/// These kinds can keep clients waiting for as long as they last, whatever the settings are.
const ENDLESS_WAITS: [(FaultKind, &str); 2] =
    [(FaultKind::PartialCut, "a partial cut"), (FaultKind::Overload, "an overload")];

/// One row in the JSON.
#[derive(Clone, Debug, Serialize)]
pub(super) struct IncidentReport {
    #[serde(flatten)]
    pub row: Row,
    title: String,
    variant: String,
    /// The report of its worst run, relative to that of the campaign.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<String>,
}

/// The texts of one table, for a page.
#[derive(Clone, Debug, Serialize)]
pub(super) struct TablePage {
    variant: String,
    heading: String,
    /// The metric and the limit of each column.
    columns: Vec<[String; 2]>,
    footer: String,
}

/// The advice to exclude some kinds of fault.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Exclusion {
    pub reason: String,
    /// The argument for `--set`.
    pub set: String,
}

/// The results of the incidents after a change, by their titles.
#[derive(Clone, Debug, Serialize)]
pub struct WithRemedy {
    failed: Vec<String>,
    not_reached: Vec<String>,
    is_on_copy: bool,
}

impl WithRemedy {
    pub fn of(table: &Table) -> WithRemedy {
        let titles = |result| {
            let rows = table.rows.iter().filter(|row| row.result == result);
            rows.map(|row| row.title.say(Language::English)).collect()
        };
        WithRemedy {
            failed: titles(IncidentResult::Failed),
            not_reached: titles(IncidentResult::NotReached),
            is_on_copy: table.rates().is_some(),
        }
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.failed.is_empty()
    }

    pub(super) fn text(&self) -> String {
        let place = if self.is_on_copy { " on the copy" } else { "" };
        let mut text = match &self.failed[..] {
            [] => format!("With that change, no incident fails{place}."),
            failed => {
                format!("With that change, these incidents fail{place}: {}.", failed.join("; "))
            }
        };
        if !self.not_reached.is_empty() {
            text += &format!(" These were not reached: {}.", self.not_reached.join("; "));
        }
        text
    }
}

/// Prints one table as its rows arrive.
pub struct Printer {
    heading: String,
    /// The metric and the limit of each column.
    columns: Vec<[String; 2]>,
    look: Look,
}

impl Printer {
    pub fn new(table: &Table, file: &str, tolerance: Option<&Tolerance>, look: Look) -> Printer {
        let mut parts = vec![file.to_owned()];
        if table.variant != "-" {
            parts.push(table.variant.clone());
        }
        parts.extend(tolerance.map(ToString::to_string));

        let mut heading = look.bold(&parts.join(", ")) + "\n";
        if let Some([small, full]) = table.rates() {
            heading += &format!("On a copy with {small:.0} of your {full:.0} records a second\n");
        }

        let column = |expected: &Expectation| [subject(expected), limit(expected)];
        Printer { heading, columns: table.columns.iter().map(column).collect(), look }
    }

    pub(super) fn page(&self, table: &Table) -> TablePage {
        TablePage {
            variant: table.variant.clone(),
            heading: self.heading.trim_end().replace('\n', ". "),
            columns: self.columns.clone(),
            footer: self.footer(table),
        }
    }

    pub fn heading(&self) -> String {
        let line = |title: &str, part: usize| {
            self.line(title, self.columns.iter().map(|column| (column[part].clone(), "")))
        };
        format!("{}\n{}{}", self.heading, line("incident", 0), line("expected", 1))
    }

    pub fn row(&self, row: &Row) -> String {
        let title = row.title.say(Language::English);
        let remark = match row.result {
            IncidentResult::Excluded => "excluded by [tolerate]",
            IncidentResult::NotReached => "not reached",
            IncidentResult::Passed | IncidentResult::Failed => {
                return self.played_row(&title, row);
            }
        };
        format!("  {title:<TITLE_WIDTH$}  {}\n", self.look.paint("2", remark))
    }

    fn played_row(&self, title: &str, row: &Row) -> String {
        let cells = &row.expectations[..row.expectations.len().min(self.columns.len())];
        let mut text = self.line(title, cells.iter().map(marked));

        // A bug or a hang fails a run without a column.
        if let Some(case) = row.cases.first()
            && !cells.iter().any(Cell::has_failed)
        {
            let failure = format!("✗ {}", case.failure.signature);
            text += &format!("    {}\n", self.look.paint("31", &failure));
        }
        text
    }

    /// Each cell has its text and its style.
    fn line(&self, title: &str, cells: impl Iterator<Item = (String, &'static str)>) -> String {
        let mut line = format!("  {title:<TITLE_WIDTH$}");
        for ((text, style), [metric, limit]) in cells.zip(&self.columns) {
            let width = CELL_WIDTH.max(metric.len()).max(limit.len());
            line += &format!("  {}", self.look.paint(style, &format!("{text:>width$}")));
        }
        line.trim_end().to_owned() + "\n"
    }

    /// Says how the load was changed, and what that leaves unchecked.
    pub fn footer(&self, table: &Table) -> String {
        let long = table.long_fault().as_secs();
        let mut sentences = vec![format!("Long faults last {long} s.")];
        if table.is_paced {
            sentences.push(format!("Producers without a rate send {PACE} records a second."));
        }
        if let Some(length) = table.extended_to {
            let seconds = length.as_secs_f64().round();
            sentences.push(format!("The load was extended to at most {seconds} s."));
        }
        if !table.unchecked.is_empty() {
            let all = table.unchecked.iter().map(|it| format!("`{} {}`", subject(it), limit(it)));
            let all = list(&all.collect_vec());
            sentences.push(format!("Only random schedules keep your load, and check {all}."));
        }
        if let Some(first) = table.spared_clients().first() {
            sentences.push(format!(
                "Not tried: cutting off a client such as {}, because a long cut breaks your limits \
                 under any setting. To try a short one, write a [[fault]].",
                first.name
            ));
        }

        let mut text = "\n".to_owned();
        wrap(&mut text, &sentences.join(" "), "", self.look);
        text + "\n"
    }
}

fn subject(expected: &Expectation) -> String {
    match expected.topic.as_ref().or(expected.group.as_ref()) {
        Some(part) => format!("{} in {part}", expected.metric),
        None => expected.metric.clone(),
    }
}

fn limit(expected: &Expectation) -> String {
    let known = metric_info(&expected.metric).expect("the reader knows every metric");
    let limit = format!("{} {}", expected.compare, known.format_value(expected.value));
    limit.trim_start_matches("== ").to_owned()
}

fn marked(cell: &Cell) -> (String, &'static str) {
    match cell.passed {
        Some(true) if cell.value == 0 => ("✓".to_owned(), "32"),
        Some(true) => (format!("✓ {}", cell.text), "32"),
        Some(false) => (format!("✗ {}", cell.text), "31"),
        None => ("?".to_owned(), "33"),
    }
}

impl IncidentReport {
    pub fn all(tables: &[Table]) -> Vec<IncidentReport> {
        let mut all = Vec::new();
        for table in tables {
            for row in &table.rows {
                let title = row.title.say(Language::English);
                all.push(IncidentReport {
                    row: row.clone(),
                    title,
                    variant: table.variant.clone(),
                    page: None,
                });
            }
        }
        all
    }

    /// `3 of 9 incidents failed.` Returns `None` if none was played.
    pub fn summary(all: &[IncidentReport]) -> Option<String> {
        let with = |result| all.iter().filter(|it| it.row.result == result).count();
        let failed = with(IncidentResult::Failed);
        let not_reached = with(IncidentResult::NotReached);
        let played = all.len() - with(IncidentResult::Excluded);
        if played == 0 {
            return None;
        }

        let incidents = count(played as u64, "incident");
        Some(match (failed, not_reached) {
            (0, 0) => format!("None of {incidents} failed."),
            (0, _) => format!("None of {incidents} failed, but {not_reached} did not come about."),
            _ => format!("{failed} of {incidents} failed."),
        })
    }

    /// The incident, and its variant if there are several.
    pub fn label(&self) -> String {
        label(&self.row, &self.variant)
    }
}

fn label(row: &Row, variant: &str) -> String {
    let title = row.title.say(Language::English);
    if variant == "-" { title } else { format!("{title} ({variant})") }
}

impl FailureReport {
    /// The report and the file of an incident that has failed. `command` repeats the search.
    pub fn of_incident(
        table: &Table,
        (row, case): (&Row, &Case),
        own_file: &str,
        command: String,
    ) -> (FailureReport, found::File) {
        let faults = case.scenario.variants[0].faults.len();
        let values = case.failed.iter().map(|cell| format!("{} {}", cell.metric, cell.text));
        let report = FailureReport {
            signature: case.failure.signature.to_string(),
            is_new: None,
            incident: Some(row.title.name.name()),
            when: Some(label(row, &table.variant)),
            values: values.collect(),
            seed: case.scenario.seed,
            seeds: Vec::new(),
            runs: 0,
            has_commands: case.scenario.has_commands(),
            command,
            scenario: None,
            page: None,
            faults_before: faults,
            faults_after: faults,
            shrink_ms: 0,
            certificate: None,
            broken: case.failure.broken.clone(),
            broken_after: None,
            kinds: Some(kinds_of(case)),
            explanation: Vec::new(),
            with_remedy: None,
            run: None,
        };

        let what = if case.loses_records() {
            Metric::Lost.name().to_owned()
        } else {
            case.failure.signature.rule.to_string()
        };
        (report, file_of(case, own_file, &what))
    }
}

/// The scenario of a failed incident. Its name ends with `what`.
fn file_of(case: &Case, own_file: &str, what: &str) -> found::File {
    let stem = Path::new(own_file).file_stem().unwrap_or_default().to_string_lossy();
    let origin = [format!("This run shows otherwise. It is an incident for {own_file}.")];
    found::File {
        name: format!("{}.toml", found::short_name(&format!("{stem} {what}"))),
        text: render(&case.scenario, &origin),
        verdict: Verdict::Unexpected,
    }
}

impl Report {
    /// Gives each failed incident the report of a run that has failed at full size. `write` saves
    /// a scenario and its report, and returns the path of that page.
    pub fn add_pages<E>(
        &mut self,
        own_file: &str,
        write: impl Fn(&found::File) -> Result<String, E>,
    ) -> Result<(), E> {
        for incident in self.incidents.iter_mut().flatten() {
            let Some(case) = incident.row.cases.iter().find(|case| case.is_confirmed) else {
                continue;
            };

            let label = Some(incident.label());
            let mut explained = self.failures.iter().filter(|failure| failure.when == label);
            incident.page = match explained.find_map(|failure| failure.page.clone()) {
                Some(page) => Some(page),
                None => Some(write(&file_of(case, own_file, incident.row.title.name.name()))?),
            };
        }
        Ok(())
    }
}

fn kinds_of(case: &Case) -> BTreeSet<FaultKind> {
    FaultKind::all().filter(|kind| case.has_kind(*kind)).collect()
}

/// Names the limits on waiting that only failures with a partial cut or an overload have broken,
/// and the option that excludes these kinds.
pub(super) fn exclusion(
    tables: &[Table],
    failures: &[FailureReport],
    tolerance: &Tolerance,
) -> Option<Exclusion> {
    let cases = tables.iter().flat_map(|table| &table.rows).flat_map(|row| &row.cases);
    let mut all = Vec::from_iter(cases.map(|case| (kinds_of(case), &case.failure.broken)));
    for failure in failures {
        let broken = failure.broken_after.as_ref().unwrap_or(&failure.broken);
        all.push((failure.kinds.clone()?, broken));
    }

    let is_endless =
        |kinds: &BTreeSet<FaultKind>| ENDLESS_WAITS.iter().any(|(kind, _)| kinds.contains(kind));
    let is_only_by_endless = |name: &&String| {
        let is_wait = name.parse().is_ok_and(|it: Metric| it.is_time() || it == Metric::Failed);
        let mut breaking = all.iter().filter(|(_, broken)| broken.contains_key(*name));
        is_wait && breaking.all(|(kinds, _)| is_endless(kinds))
    };
    let metrics = all.iter().flat_map(|(_, broken)| broken.keys()).filter(is_only_by_endless);
    let metrics = metrics.sorted().dedup().collect_vec();

    let is_involved = |(kind, _): &&(FaultKind, &str)| {
        let mut with_kind = all.iter().filter(|(kinds, _)| kinds.contains(kind));
        with_kind.any(|(_, broken)| metrics.iter().any(|name| broken.contains_key(*name)))
    };
    let involved = ENDLESS_WAITS.iter().filter(is_involved).collect_vec();
    let is_kept = |kind: &&FaultKind| involved.iter().all(|(other, _)| other != *kind);
    let kept = tolerance.kinds.iter().filter(is_kept).map(|kind| kind.name()).join(",");
    if involved.is_empty() || kept.is_empty() {
        return None;
    }

    let reason = format!(
        "Only failures with {} broke {}. Such a fault can keep clients waiting for as long as it \
         lasts. If you accept that, exclude {}:",
        involved.iter().map(|(_, noun)| noun).join(" or "),
        list(&metrics.iter().map(|name| format!("`{name}`")).collect_vec()),
        list(&involved.iter().map(|(kind, _)| format!("`{}`", kind.name())).collect_vec()),
    );
    Some(Exclusion { reason, set: format!("tolerate.kinds={kept}") })
}
