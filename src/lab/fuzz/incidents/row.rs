//! The result of one incident against the expectations of a scenario.

use std::collections::{BTreeMap, BTreeSet};

use faultline_judge::{Class, Failure, RunOutcome};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{FaultKind, Scenario};
use faultline_timeline::logs::holders;
use faultline_verdict::{Check, ExpectationReport, JudgedRun, Language, Metric};
use serde::{Deserialize, Serialize};

use super::Title;
use crate::known;
use crate::tested::Tested;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum IncidentResult {
    Passed,
    Failed,
    /// Some fault never began, because the state for which it waited did not come.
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
    /// `None` if a run could not check it, or if an accepted defect of Kafka has broken it.
    pub passed: Option<bool>,
    /// A count, or milliseconds.
    pub value: u64,
    /// The value with its unit.
    pub text: String,
    #[serde(skip)]
    excess: i64,
}

/// A run that has failed.
#[derive(Clone, PartialEq, Debug)]
pub struct Case {
    pub failure: Failure,
    /// It has the load of the user's file, also if the run was on a copy.
    pub scenario: Scenario,
    /// Whether this very scenario has failed.
    pub is_confirmed: bool,
    /// The expectations that have failed.
    pub failed: Vec<Cell>,
    pub known_defects: Vec<String>,
}

/// What is kept of one run.
#[derive(Clone, Debug)]
pub(crate) struct Played {
    pub failure: Option<Failure>,
    pub known_defects: Vec<String>,
    pub cells: Vec<Cell>,
    /// Whether each fault has begun when it was due.
    pub is_reached: bool,
    pub tested: Tested,
    pub fewest_copies: Option<usize>,
}

impl Played {
    pub fn run(scenario: &Scenario) -> Played {
        Played::of(scenario, &run_one(scenario, 0, scenario.seed, RunOptions::default()))
    }

    pub fn of(scenario: &Scenario, outcome: &RunOutcome) -> Played {
        let report = JudgedRun::with_metrics(scenario, 0, outcome);
        let (failure, of_release) = known::judge(scenario, &report, Class::Bug);

        let expectations = &report.conclusion.expectations;
        let causes = expectations.iter().flat_map(|expectation| &expectation.known_defects);
        let names = causes.map(|cause| cause.name()).chain(of_release.iter().map(|it| it.name()));
        Played {
            known_defects: BTreeSet::from_iter(names).into_iter().map(str::to_owned).collect(),
            cells: expectations.iter().map(|it| Cell::of(it, failure.is_some())).collect(),
            is_reached: is_reached(scenario, outcome),
            tested: Tested::of(&scenario.variants[0], outcome, &report),
            fewest_copies: fewest_copies(outcome),
            failure,
        }
    }

    /// Returns `None` if the run has passed. `scenario` has its faults at full size.
    pub fn case(&self, scenario: &Scenario, is_confirmed: bool) -> Option<Case> {
        Some(Case {
            failure: self.failure.clone()?,
            scenario: scenario.clone(),
            is_confirmed,
            failed: self.cells.iter().filter(|cell| cell.has_failed()).cloned().collect(),
            known_defects: self.known_defects.clone(),
        })
    }
}

impl Cell {
    fn of(expectation: &ExpectationReport, has_run_failed: bool) -> Cell {
        Cell {
            metric: expectation.subject(),
            passed: match expectation.check {
                Check::Met => Some(true),
                Check::Failed if has_run_failed => Some(false),
                Check::Failed | Check::Unchecked(_) => None,
            },
            value: expectation.actual,
            text: match expectation.metric {
                Some(metric) if metric.is_time() => Language::English.duration(expectation.actual),
                Some(_) | None => expectation.found(),
            },
            excess: expectation.excess(),
        }
    }

    pub fn has_failed(&self) -> bool {
        self.passed == Some(false)
    }

    pub fn is_loss(&self) -> bool {
        self.has_failed() && self.metric == Metric::Lost.name()
    }

    /// The higher, the worse.
    pub(super) fn gravity(&self) -> (bool, bool, i64) {
        (self.has_failed(), self.passed.is_none(), self.excess)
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
    /// A row without a run.
    pub(super) fn empty(title: Title, result: IncidentResult) -> Row {
        Row { title, result, fails_only_on_copy: false, expectations: vec![], cases: vec![] }
    }

    /// Adds a run, which has failed if it comes with a `case`.
    pub(super) fn add(&mut self, played: &Played, case: Option<Case>) {
        for (index, cell) in played.cells.iter().enumerate() {
            match self.expectations.get_mut(index) {
                Some(worst) if worst.gravity() < cell.gravity() => *worst = cell.clone(),
                Some(_) => {}
                None => self.expectations.push(cell.clone()),
            }
        }

        if let Some(case) = case {
            self.result = IncidentResult::Failed;
            self.cases.push(case);
        } else if !played.is_reached && self.result == IncidentResult::Passed {
            self.result = IncidentResult::NotReached;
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

fn is_reached(scenario: &Scenario, outcome: &RunOutcome) -> bool {
    let has_happened = |(index, fault): (usize, &faultline_scenario::Fault)| {
        let has_fired = outcome.faults.iter().any(|fired| fired.index == index);
        let is_late = outcome.admissions.get(&index).is_some_and(|it| !it.is_on_time());
        match FaultKind::of(fault, &scenario.variants[0]) {
            // The file's poison record is no part of the incident.
            None => true,
            // A rolling restart waits for the recovery of each broker anyway.
            Some(_) if fault.action.roll().is_some() => has_fired,
            Some(_) => has_fired && !is_late,
        }
    };
    outcome.unfinished_rolls.is_empty()
        && scenario.variants[0].faults.iter().enumerate().all(has_happened)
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
