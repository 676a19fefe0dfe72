//! The result of one incident against the expectations of a scenario.

use std::cmp::Reverse;

use faultline_scenario::{Condition, Danger, Expectation, Scenario, Target};
use faultline_trial::{Case, Cell, NotApplicable, Status};
use faultline_verdict::{ExpectationReport, Metric};
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::Title;
use super::further::{close_limits, is_repeated};
use super::plan::{Aim, limits_skips};
use super::stage::IncidentRun;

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
    /// The waits of a silent outage that has passed, if rare bad luck could make them too long.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub close_waits: Vec<String>,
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

impl Row {
    /// Joins the runs of an incident. One is `None` if the cluster cannot have its faults.
    pub(super) fn of(title: Title, columns: &[Expectation], all: &[Option<IncidentRun>]) -> Row {
        let runs = Vec::from_iter(all.iter().flatten());
        let mut cases = Vec::from_iter(runs.iter().flat_map(|run| run.trial.cases()));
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

        let mut close_waits = Vec::new();
        if result == IncidentResult::Passed && is_repeated(title) {
            let limits = runs.iter().flat_map(|run| close_limits(run));
            close_waits.extend(limits.map(ExpectationReport::subject).sorted().dedup());
        }

        let (lost, witness_of_lost) = highest(&runs, Metric::Lost);
        let (duplicated, witness_of_duplicated) = highest(&runs, Metric::Duplicated);
        Row {
            title,
            result,
            fails_only_on_copy: cases.is_empty()
                && runs.iter().any(|it| it.trial.has_failed_only_on_copy()),
            close_waits,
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
fn highest(runs: &[&IncidentRun], metric: Metric) -> (u64, Option<Scenario>) {
    let all = runs.iter().map(|run| run.trial.highest(metric)).filter(|(count, _)| *count > 0);
    all.min_by_key(|(count, _)| Reverse(*count)).map_or((0, None), |(count, it)| (count, Some(it)))
}

/// Whether the faults of all runs have begun, and each aim was met in at least one of them.
fn is_reached(runs: &[&IncidentRun]) -> bool {
    let aims = || runs.iter().filter_map(|run| run.aim.as_ref());
    let is_met = |aim: &Aim| aims().any(|(other, is_met)| other == aim && *is_met);
    aims().all(|(aim, _)| is_met(aim)) && runs.iter().all(|it| it.is_complete || it.is_optional)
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
    let changes = run.trial.changes;
    let has_failed = run.trial.status() != Status::Passed;
    let own = run.trial.cells();
    let mut left = Vec::from_iter(&own);

    let mut cells = Vec::new();
    for column in columns {
        if let Some(reason) = changes.exempts(column) {
            // A weaker limit can show that this one is broken, but not that it is met.
            let breaks_column = |cell: &&Cell| {
                changes.stand_in(column).is_some_and(|weaker| cell.is_about(&weaker))
                    && cell.has_failed()
                    && !column.compare.holds(cell.value, column.value)
            };
            let broken = own.iter().find(breaks_column).cloned();
            cells.push(broken.unwrap_or_else(|| Cell::empty(column, Some(reason))));
            continue;
        }

        let place = left.iter().position(|cell| cell.is_about(column));
        cells.push(match place.map(|place| left.remove(place)) {
            Some(cell) if cell.has_failed() => cell.clone(),
            Some(_) if missed_early_commit(run, column).is_some() => Cell::empty(column, None),
            Some(cell) if run.is_complete || has_failed => cell.clone(),
            None if has_failed && own.is_empty() => Cell::empty(column, None),
            // The load has ended before a fault came, or has been too much for a group.
            Some(_) | None => Cell::empty(column, Some(NotApplicable::Load)),
        });
    }
    cells
}

/// The group of which a run was to show that it skips records, if it has missed that moment. That
/// column then gets no ✓, also if another group fails the row.
pub(super) fn missed_early_commit<'a>(
    run: &'a IncidentRun,
    column: &Expectation,
) -> Option<&'a str> {
    let Some((Aim::Danger(Condition::Danger { of, danger: Danger::EarlyCommit }), false)) =
        &run.aim
    else {
        return None;
    };

    let mut workloads = run.trial.scenario().variants[0].workloads.iter();
    let member = workloads.find(|workload| *of == Target::Client(workload.name.clone()))?;
    let group = &member.membership()?.group;
    let is_limited = member.topics().iter().any(|topic| limits_skips(column, group, topic));
    if is_limited && run.trial.changes.has_slow_work { Some(group) } else { None }
}
