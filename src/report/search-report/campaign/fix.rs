//! The one list of settings for a user's variant, and what the incidents do with it.

use std::fmt::Write as _;

use faultline_fuzz::own::incidents::{Incident, IncidentResult, Row, Table};
use faultline_run_report::{Language, ListAnswer, Look, SettingsList, wrap};
use serde::Serialize;

use super::FailureReport;
use super::incidents::label;
use super::table::close_pass;

/// The fix for the failures of one variant.
#[derive(Clone, Debug, Serialize)]
pub struct FixReport {
    #[serde(flatten)]
    list: SettingsList,
    /// The label of the unchanged variant.
    of_variant: String,
    /// The titles of the incidents that fail with and without the list.
    failed: Vec<String>,
    /// Those that break some limit only with it.
    newly_failed: Vec<String>,
    not_reached: Vec<String>,
    is_on_copy: bool,
    /// The note on a wait that passes with the list, but not by much.
    #[serde(skip_serializing_if = "Option::is_none")]
    close_pass: Option<String>,
    /// The search was stopped before it had played the incidents with this list.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_untested: bool,
    /// The seeds whose shrunk schedules still fail with it.
    failed_seeds: Vec<u64>,
    /// The labels of the incidents that pass with it, and the seeds that do.
    #[serde(skip)]
    passed: Vec<String>,
    #[serde(skip)]
    passed_seeds: Vec<u64>,
    /// The changed file, if `--set` cannot make the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scenario: Option<String>,
    /// The command that plays one failure on Apache Kafka, without and with the list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmation: Option<String>,
}

impl FixReport {
    /// Takes the incidents without and with the list, and those that it makes worse. Each of the
    /// `seeds` has failed without it, and says whether it passes with it.
    pub fn new(
        list: SettingsList,
        [before, after]: [&Table; 2],
        newly_failed: &[Incident],
        seeds: &[(u64, bool)],
    ) -> Self {
        let rows = |result| after.rows.iter().filter(move |row| row.result == result);
        let title = |row: &Row| row.title.say(Language::English);
        let had_failed = |row: &&Row| !newly_failed.contains(&row.title.name);
        let seeds_that = |passes| seeds.iter().filter(|it| it.1 == passes).map(|it| it.0).collect();

        FixReport {
            failed: rows(IncidentResult::Failed).filter(had_failed).map(title).collect(),
            newly_failed: rows(IncidentResult::Failed)
                .filter(|it| !had_failed(it))
                .map(title)
                .collect(),
            not_reached: rows(IncidentResult::NotReached).map(title).collect(),
            is_on_copy: after.rates().is_some(),
            close_pass: close_pass(&after.rows),
            failed_seeds: seeds_that(false),
            passed: rows(IncidentResult::Passed).map(|row| label(row, &before.variant)).collect(),
            passed_seeds: seeds_that(true),
            is_untested: false,
            ..FixReport::untested(list, before)
        }
    }

    /// A list for the failures of a `table` that has only been tried on those runs.
    pub fn untested(list: SettingsList, table: &Table) -> Self {
        FixReport {
            list,
            of_variant: table.variant.clone(),
            failed: Vec::new(),
            newly_failed: Vec::new(),
            not_reached: Vec::new(),
            is_on_copy: table.rates().is_some(),
            close_pass: None,
            is_untested: true,
            failed_seeds: Vec::new(),
            passed: Vec::new(),
            passed_seeds: Vec::new(),
            scenario: None,
            confirmation: None,
        }
    }

    /// Whether a failure passes with the list.
    pub fn repairs(&self, failure: &FailureReport) -> bool {
        match &failure.when {
            Some(incident) => self.passed.contains(incident),
            None => self.passed_seeds.contains(&failure.seed),
        }
    }

    /// Whether nothing that was tried fails with it. A confirmation plays only one failure, and
    /// could otherwise pass while the file is still unsafe.
    pub fn is_complete(&self) -> bool {
        self.failed.is_empty() && self.newly_failed.is_empty() && self.failed_seeds.is_empty()
    }

    pub(super) fn answer(&self) -> ListAnswer {
        ListAnswer::of(&self.list, !self.newly_failed.is_empty(), self.result(), Language::English)
    }

    /// Says what still fails.
    pub(super) fn result(&self) -> String {
        let place = if self.is_on_copy { " on the copy" } else { "" };
        let mut sentences = Vec::new();
        if self.is_untested {
            sentences.push(
                "This list is unfinished. It has repaired some failed runs, and was not tested on \
                 the other incidents or for its price."
                    .to_owned(),
            );
        } else if self.failed.is_empty() && self.newly_failed.is_empty() {
            sentences.push(format!("With this list, no incident fails{place}."));
            sentences.extend(self.close_pass.clone());
        }

        for (opening, titles) in [
            (
                format!("With this list, these incidents fail{place} that did not before"),
                &self.newly_failed,
            ),
            (
                format!("No setting was found for these incidents, which still fail{place}"),
                &self.failed,
            ),
            ("These were not reached".to_owned(), &self.not_reached),
        ] {
            if !titles.is_empty() {
                sentences.push(format!("{opening}: {}.", titles.join("; ")));
            }
        }

        for seed in &self.failed_seeds {
            sentences.push(format!("The failure of seed {seed} remains."));
        }
        if let Some(file) = &self.scenario {
            sentences
                .push(format!("No --set can say this, so the changed file is saved as {file}."));
        }
        sentences.join(" ")
    }

    pub fn text(&self, look: Look) -> String {
        let mut text = String::from("\n");
        if self.of_variant != "-" {
            let _ = writeln!(text, "For {}:", self.of_variant);
        }
        text += &self.answer().text(look);
        wrap(&mut text, &self.result(), "  ", look);

        if let Some(command) = &self.confirmation {
            let _ = writeln!(text, "{} {command}", look.bold("Confirm the change:"));
        }
        text
    }
}
