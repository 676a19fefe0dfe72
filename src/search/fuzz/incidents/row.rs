//! The result of one incident against the expectations of a scenario.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use faultline_checker::{Class, Failure, RunOutcome};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Expectation, FaultKind, Scenario};
use faultline_timeline::logs::holders;
use faultline_verdict::{Check, CheckedRun, ExpectationReport, Language, Metric, Obstacle};
use serde::{Deserialize, Serialize};

use super::Title;
use super::danger::{Danger, limits_skips};
use super::run::IncidentRun;
use crate::conditions::{Changes, Conditions, NotApplicable, allows_no_harm, with_only_harm};
use crate::known;
use crate::shrink::is_no_bug;
use crate::tested::Tested;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum IncidentResult {
    Passed,
    Failed,
    /// Some fault never began, or no run has met the state that makes it dangerous.
    NotReached,
    /// `[tolerate]` does not admit it.
    Excluded,
}

/// One incident, with the worst of its runs. It has a run for each rack, topic or group.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Row {
    #[serde(flatten)]
    pub title: Title,
    pub result: IncidentResult,
    /// It has failed on the small copy, and then passed at full size.
    pub fails_only_on_copy: bool,
    /// The most records that one of its runs has lost, and has duplicated.
    #[serde(default)]
    pub lost: u64,
    #[serde(default)]
    pub duplicated: u64,
    /// The scenarios of those two runs. There is none for a count of zero.
    #[serde(skip)]
    pub witness_of_lost: Option<Scenario>,
    #[serde(skip)]
    pub witness_of_duplicated: Option<Scenario>,
    /// They are in the order of the table's columns. An excluded incident has none.
    pub expectations: Vec<Cell>,
    /// The runs that have failed, the worst first.
    #[serde(skip)]
    pub cases: Vec<Case>,
}

/// One expectation in one incident.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Cell {
    /// `lost`, or `lost in topic payments`
    pub metric: String,
    /// `None` if no run has checked it, if one could not check it, or if an accepted defect of
    /// Kafka has broken it.
    pub passed: Option<bool>,
    /// The reason why no run has checked it, if the search itself has made it so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_applicable: Option<NotApplicable>,
    /// Only runs on slow links have failed it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_slow_links: bool,
    /// A count, or milliseconds.
    pub value: u64,
    /// The value with its unit.
    pub text: String,
    /// The scenario whose run has this value. Only a failed cell of a row has one.
    #[serde(skip)]
    pub witness: Option<Box<Scenario>>,
    /// The name of the metric, and the topic or the group.
    #[serde(skip)]
    subject: (String, Option<String>),
    #[serde(skip)]
    pub(super) forbids_harm: bool,
    #[serde(skip)]
    limit: u64,
    #[serde(skip)]
    excess: i64,
}

/// A run that has failed.
#[derive(Clone, PartialEq, Debug)]
pub struct Case {
    pub failure: Failure,
    /// It has only the expectations that its run has checked.
    pub scenario: Scenario,
    /// Whether this very scenario has failed. Otherwise only its small copy has.
    pub is_confirmed: bool,
    pub is_on_slow_links: bool,
    /// The expectations that have failed.
    pub failed: Vec<Cell>,
    pub known_defects: Vec<String>,
    /// It meets every expectation, and fails only by a rule that a known defect of its release
    /// breaks.
    pub is_harmless_defect: bool,
}

/// What is kept of one run.
#[derive(Clone, Debug)]
pub(crate) struct Played {
    pub failure: Option<Failure>,
    /// The failure that remains without the limits that depend on the size of the load.
    pub harm: Option<Failure>,
    pub known_defects: Vec<String>,
    pub cells: Vec<Cell>,
    /// Every fault has taken effect, and not all of them came after the work.
    pub is_as_written: bool,
    pub tested: Tested,
    pub fewest_copies: Option<usize>,
    /// It breaks a rule only because of known defects of its release.
    needs_known_defect: bool,
    lost: u64,
    duplicated: u64,
}

impl Played {
    pub fn run(scenario: &Scenario, changes: Changes) -> Played {
        let outcome = run_one(scenario, 0, scenario.seed, RunOptions::default());
        Played::of(scenario, &outcome, changes, Class::Bug)
    }

    /// A check result that no expectation names counts only from the class `least` on.
    pub fn of(scenario: &Scenario, outcome: &RunOutcome, changes: Changes, least: Class) -> Played {
        let mut report = CheckedRun::with_metrics(scenario, 0, outcome);
        changes.exempt_unfinished_groups(&mut report);
        let (failure, of_release) = known::check(scenario, &report, least);

        let expectations = &report.conclusion.expectations;
        let causes = expectations.iter().flat_map(|expectation| &expectation.known_defects);
        let names = causes.map(|cause| cause.name()).chain(of_release.iter().map(|it| it.name()));
        let is_late =
            |it: &ExpectationReport| it.check == Check::Unchecked(Obstacle::FaultsTooLate);
        let mut played = Played {
            known_defects: BTreeSet::from_iter(names).into_iter().map(str::to_owned).collect(),
            cells: expectations.iter().map(|it| Cell::of(it, failure.is_some())).collect(),
            is_as_written: report.conclusion.is_as_written && !expectations.iter().any(is_late),
            tested: Tested::of(&scenario.variants[0], outcome, &report),
            fewest_copies: fewest_copies(outcome),
            lost: report.metrics.shown(Metric::Lost),
            duplicated: report.metrics.shown(Metric::Duplicated),
            needs_known_defect: !of_release.is_empty(),
            harm: None,
            failure,
        };

        let has_harm = played.cells.iter().any(|cell| cell.forbids_harm && cell.has_failed());
        if has_harm || played.failure.as_ref().is_some_and(|failure| !is_no_bug(failure)) {
            let only = with_only_harm(scenario);
            let mut report = CheckedRun::with_metrics(&only, 0, outcome);
            changes.exempt_unfinished_groups(&mut report);
            played.harm = known::check(&only, &report, least).0;
        }
        played
    }

    /// Whether it has failed in a way that a small copy may have invented.
    pub fn needs_full_size(&self) -> bool {
        let has_failed_limit = self.cells.iter().any(|it| it.has_failed() && !it.forbids_harm);
        self.failure.is_some() && (self.harm.is_none() || has_failed_limit)
    }

    /// Returns `None` if the run has passed.
    pub fn case(&self, scenario: &Scenario) -> Option<Case> {
        Some(Case {
            failure: self.failure.clone()?,
            scenario: scenario.clone(),
            is_confirmed: true,
            is_on_slow_links: false,
            failed: self.cells.iter().filter(|cell| cell.has_failed()).cloned().collect(),
            known_defects: self.known_defects.clone(),
            is_harmless_defect: self.needs_known_defect
                && self.cells.iter().all(|cell| cell.passed == Some(true)),
        })
    }

    /// The same for [`Played::harm`].
    pub fn case_of_harm(&self, scenario: &Scenario) -> Option<Case> {
        let mut case = Case { failure: self.harm.clone()?, ..self.case(scenario)? };
        case.failed.retain(|cell| cell.forbids_harm);
        Some(case)
    }

    /// The cell of each column, if the run has one.
    fn cells_for(&self, columns: &[Expectation], changes: Changes) -> Vec<Option<&Cell>> {
        let mut left = Vec::from_iter(&self.cells);
        let mut cells = Vec::new();
        for column in columns {
            if changes.exempts(column).is_none() {
                let place = left.iter().position(|cell| cell.subject == subject_of(column));
                cells.push(place.map(|place| left.remove(place)));
                continue;
            }

            // A weaker limit can show that this one is broken, but not that it is met.
            let breaks_column = |cell: &&Cell| {
                changes.stand_in(column).is_some_and(|it| cell.subject == subject_of(&it))
                    && cell.has_failed()
                    && !column.compare.holds(cell.value, column.value)
            };
            cells.push(self.cells.iter().find(breaks_column));
        }
        cells
    }
}

fn subject_of(column: &Expectation) -> (String, Option<String>) {
    (column.metric.clone(), column.topic.clone().or(column.group.clone()))
}

impl Cell {
    fn of(expectation: &ExpectationReport, has_run_failed: bool) -> Cell {
        let ExpectationReport { name, metric, compare, value, .. } = *expectation;
        Cell {
            metric: expectation.subject(),
            passed: match expectation.check {
                Check::Met => Some(true),
                Check::Failed if has_run_failed => Some(false),
                Check::Failed | Check::Unchecked(_) => None,
            },
            not_applicable: match expectation.check {
                Check::Unchecked(Obstacle::NoFault) => Some(NotApplicable::NoSingleIncident),
                Check::Unchecked(Obstacle::FaultsTooLate) => Some(NotApplicable::Load),
                Check::Met | Check::Failed | Check::Unchecked(_) => None,
            },
            needs_slow_links: false,
            value: expectation.actual,
            text: match metric {
                Some(metric) if metric.is_time() => Language::English.duration(expectation.actual),
                Some(_) | None => expectation.found(),
            },
            witness: None,
            subject: (name.to_owned(), expectation.topic.clone().or(expectation.group.clone())),
            forbids_harm: allows_no_harm(metric, compare, value),
            limit: value,
            excess: expectation.excess(),
        }
    }

    /// A cell without a value. Without a `reason`, its run could not check it.
    fn empty(column: &Expectation, reason: Option<NotApplicable>) -> Cell {
        let place =
            serde_json::json!({ "topic": column.topic, "group": column.group, "cluster": null });
        Cell {
            metric: column.metric.clone() + &Language::English.say("expectation-place", place),
            passed: None,
            not_applicable: reason,
            needs_slow_links: false,
            value: 0,
            text: String::new(),
            witness: None,
            subject: subject_of(column),
            forbids_harm: false,
            limit: column.value,
            excess: 0,
        }
    }

    pub fn has_failed(&self) -> bool {
        self.passed == Some(false)
    }

    pub(super) fn limited_metric(&self) -> Option<Metric> {
        self.subject.0.parse().ok()
    }

    pub fn is_loss(&self) -> bool {
        self.has_failed() && self.subject.0 == Metric::Lost.name()
    }

    /// Its distance from its limit, in thousandths of that limit.
    pub(super) fn relative_excess(&self) -> i64 {
        self.excess.saturating_mul(1_000) / self.limit.max(1) as i64
    }

    /// The higher, the more a row has to show it.
    fn gravity(&self) -> impl Ord + use<> {
        let is_unchecked = self.passed.is_none() && self.not_applicable.is_none();
        let reason = Reverse(self.not_applicable);
        (self.has_failed(), !self.needs_slow_links, is_unchecked, reason, self.excess)
    }
}

impl Case {
    pub fn has_kind(&self, kind: FaultKind) -> bool {
        let variant = &self.scenario.variants[0];
        variant.faults.iter().any(|fault| FaultKind::of(fault, variant) == Some(kind))
    }

    pub fn loses_records(&self) -> bool {
        self.failed.iter().any(Cell::is_loss)
    }
}

impl Row {
    /// Joins the runs of an incident. One is `None` if the cluster cannot have its faults.
    pub(super) fn of(title: Title, columns: &[Expectation], all: &[Option<IncidentRun>]) -> Row {
        let runs = Vec::from_iter(all.iter().flatten());
        let mut cases = Vec::from_iter(runs.iter().flat_map(|run| run.cases()));
        cases
            .sort_by_key(|it| (it.is_on_slow_links, Reverse(it.failed.first().map(Cell::gravity))));

        let result = if all.is_empty() {
            IncidentResult::Excluded
        } else if !cases.is_empty() {
            IncidentResult::Failed
        } else if runs.len() == all.len() && is_reached(&runs) {
            IncidentResult::Passed
        } else {
            IncidentResult::NotReached
        };

        let (lost, witness_of_lost) = highest(&runs, |played| played.lost);
        let (duplicated, witness_of_duplicated) = highest(&runs, |played| played.duplicated);
        Row {
            title,
            result,
            fails_only_on_copy: cases.is_empty() && runs.iter().any(|it| it.repetition().is_some()),
            lost,
            duplicated,
            witness_of_lost,
            witness_of_duplicated,
            expectations: worst_cells(columns, &runs),
            cases,
        }
    }

    pub fn has_failed(&self) -> bool {
        self.result == IncidentResult::Failed
    }

    /// A row also fails by a bug, or by an expectation that cannot be checked.
    pub fn breaks_expectation(&self) -> bool {
        self.expectations.iter().any(Cell::has_failed)
    }

    pub fn loses_records(&self) -> bool {
        self.expectations.iter().any(Cell::is_loss)
    }
}

/// The highest count of harmed records, and the scenario of the first run that has it.
fn highest(runs: &[&IncidentRun], count: fn(&Played) -> u64) -> (u64, Option<Scenario>) {
    let mut highest = (0, None);
    for run in runs {
        if count(&run.played) > highest.0 {
            highest = (count(&run.played), Some(run.scenario_of_harm()));
        }
        if let Some(repetition) = run.repetition()
            && count(repetition) > highest.0
        {
            highest = (count(repetition), Some(run.last_scenario().clone()));
        }
    }
    highest
}

/// Whether the faults of all runs have begun, and each danger was met in at least one of them.
fn is_reached(runs: &[&IncidentRun]) -> bool {
    let mut dangers = BTreeMap::new();
    for (danger, is_met) in runs.iter().filter_map(|run| run.danger.as_ref()) {
        *dangers.entry(danger).or_insert(false) |= is_met;
    }
    dangers.values().all(|is_met| *is_met) && runs.iter().all(|it| it.is_complete || it.is_optional)
}

fn worst_cells(columns: &[Expectation], runs: &[&IncidentRun]) -> Vec<Cell> {
    let mut worst: Vec<Cell> = Vec::new();
    for run in runs {
        for (index, cell) in cells_of(run, columns).into_iter().enumerate() {
            match worst.get_mut(index) {
                Some(known) if known.gravity() < cell.gravity() => *known = cell,
                Some(_) => {}
                None => worst.push(cell),
            }
        }
    }
    worst
}

/// What one run says about each column.
fn cells_of(run: &IncidentRun, columns: &[Expectation]) -> Vec<Cell> {
    let of_copy = run.played.cells_for(columns, run.changes);
    let last = run.repetition().unwrap_or(&run.played);

    let mut cells = Vec::new();
    for ((column, of_copy), own) in
        columns.iter().zip(of_copy).zip(last.cells_for(columns, run.changes))
    {
        // Harm to records on a copy counts also if the full size has none.
        let harm = of_copy.filter(|cell| cell.forbids_harm && cell.has_failed());
        let cell = match own.filter(|cell| cell.has_failed()).or(harm).or(own) {
            Some(cell) if cell.has_failed() => {
                let is_of_repetition =
                    run.repetition().is_some() && own.is_some_and(Cell::has_failed);
                let witness = if cell.forbids_harm && !is_of_repetition {
                    run.scenario_of_harm()
                } else {
                    run.last_scenario().clone()
                };
                Cell {
                    needs_slow_links: run.conditions == Conditions::SlowLinks,
                    witness: Some(witness.into()),
                    ..cell.clone()
                }
            }
            Some(_) if has_missed_danger_of(run, column) => Cell::empty(column, None),
            Some(cell) if run.is_complete || last.failure.is_some() => cell.clone(),
            _ if let Some(reason) = run.changes.exempts(column) => {
                Cell::empty(column, Some(reason))
            }
            _ if last.failure.is_some() && last.cells.is_empty() => Cell::empty(column, None),
            // The load has ended before a fault came, or has been too much for a group.
            _ => Cell::empty(column, Some(NotApplicable::Load)),
        };
        cells.push(cell);
    }
    cells
}

/// Whether a run was to show that a group skips records, and has missed its moment. That column
/// then gets no ✓, also if another group fails the row.
fn has_missed_danger_of(run: &IncidentRun, column: &Expectation) -> bool {
    let Some((Danger::CommitAheadOfWork { group, topics }, false)) = &run.danger else {
        return false;
    };
    topics.iter().any(|topic| limits_skips(column, group, topic))
}

/// The first group whose limit on skipped records these runs have left unchecked in that way.
pub(super) fn group_with_missed_commit(runs: &[IncidentRun]) -> Option<&str> {
    runs.iter().find_map(|run| match &run.danger {
        Some((Danger::CommitAheadOfWork { group, .. }, false)) => Some(group.as_str()),
        _ => None,
    })
}

/// The fewest brokers that held a record at its acknowledgement. `None` if there was none.
fn fewest_copies(outcome: &RunOutcome) -> Option<usize> {
    let timeline = &outcome.timeline;
    let mut holdings = BTreeMap::new();

    let mut fewest = None;
    for record in timeline.records() {
        let (Some(acked), Some(offset)) = (record.acked(), record.offset) else { continue };
        let of_partition =
            holdings.entry(record.partition).or_insert_with(|| timeline.holdings(record.partition));

        let at_offset = of_partition.at(faultline_protocol::Offset(offset));
        let copies = at_offset.map(|(_, all)| holders(&all, acked.event).len()).max();
        fewest = fewest.into_iter().chain(copies).min();
    }
    fewest
}
