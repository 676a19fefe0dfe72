//! Finds the cheapest setting for each situation.
//!
//! A setting meets a situation if it passes the search of `faultline fuzz`: first the named
//! incidents, as far as `[tolerate]` admits them, and then random schedules.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use faultline_fuzz::Profile;
use faultline_fuzz::campaign::{Campaign, Tally};
use faultline_fuzz::own::UserScenario;
use faultline_fuzz::own::incidents::{Incident, IncidentResult, Row, Table, Title};
use faultline_fuzz::own::tested::Tested;
use faultline_scenario::{FaultKind, Scenario, render};
use faultline_trial::failure::is_no_bug;
use faultline_trial::{Case, Workers};
use serde::{Deserialize, Serialize};

use super::cluster::{AS_WRITTEN, FLUSH, SETTINGS, UNCLEAN};
use super::moments::IncidentLoss;
use super::promise::is_promised;
use super::situation::Situation;
use super::{Depth, Plan};

/// A user's file is the only row of its table, so it gets this many times the drawn schedules.
const OWN_EFFORT: u64 = 5;
/// Further schedules are drawn in steps, until each tolerated kind of fault has taken effect.
const FURTHER_STEP: u64 = 10;
const FURTHER_MAX: u64 = 100;

/// The settings that were tried in one situation.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Choice {
    pub situation: Situation,
    /// From the cheapest. All except the last have failed.
    pub trials: Vec<SettingTrial>,
    /// The incidents that lose records without `[tolerate]`, if the last trial has passed. Only the
    /// usual situations have them.
    pub loses_in: Vec<Title>,
    /// The incidents under each setting. Only a user's situation has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<Incidents>,
    /// The search of a user's file with its own settings, if it has one variant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_written: Option<(SettingTrial, Incidents)>,
    /// The incidents under the setting that has passed, if the user's file allows unclean
    /// elections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with_unclean_elections: Option<Incidents>,
}

/// The table of `faultline fuzz` under one setting.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Incidents {
    pub setting: String,
    pub incidents: Vec<Row>,
    /// The records per second of the small copy, if the incidents ran on one.
    pub rate_of_copy: Option<f64>,
    /// The length of the faults that outlast the timeouts and the limits.
    pub long_fault_s: u64,
    /// One for each of `incidents` that has lost records.
    #[serde(default)]
    pub losses: Vec<IncidentLoss>,
    /// The incidents in which this setting does not promise to keep the records.
    #[serde(default)]
    pub unpromised: Vec<Incident>,
}

/// The runs of one setting in one situation.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SettingTrial {
    pub setting: String,
    /// The runs in which a failure happened, if the setting has passed. Otherwise zero.
    pub survived: u64,
    /// The distinct failures that broke no expectation, such as bugs and unfinished runs.
    pub unchecked: u64,
    pub violation: Option<FailedRun>,
}

/// A run that has failed an expectation.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct FailedRun {
    pub metric: String,
    pub found: String,
    #[serde(default)]
    pub is_loss: bool,
    /// `None` for a random schedule.
    pub incident: Option<Title>,
    pub known_defects: Vec<String>,
    /// Whether records were lost after a power loss, and no defect explains that.
    pub may_need_flush: bool,
    /// The text of its scenario, with its seed.
    pub scenario: String,
}

/// A part of a choice that is done.
pub enum Step<'a> {
    /// The aimed runs of an incident of a user's file, under the setting with this name.
    Aimed(&'a str, &'a Row),
    /// The last of the `losses` of a table, which belongs to this row.
    Moments(&'a Incidents, &'a Row),
    Trial(&'a Choice, &'a SettingTrial),
}

type OnStep<'a> = &'a (dyn Fn(Step<'_>) + Sync);

impl Choice {
    /// The setting that has met the situation, whatever it costs.
    pub fn met_by(&self) -> Option<usize> {
        let last = self.trials.last()?;
        let is_tested = last.survived > 0 || self.situation == Situation::SomeLoss;
        if last.violation.is_some() || last.unchecked > 0 || !is_tested {
            return None;
        }
        SETTINGS.iter().position(|setting| setting.name == last.setting)
    }

    /// The trial of the file's own settings, and then the others.
    pub fn all_trials(&self) -> impl Iterator<Item = &SettingTrial> {
        self.as_written.iter().map(|(trial, _)| trial).chain(&self.trials)
    }

    /// Whether the trials so far leave a reason to try a more expensive setting.
    fn needs(&self, setting: usize) -> bool {
        let Some(cheaper) = self.trials.last() else { return true };
        // Flushing also shifts all timing, so it could dodge any other violation by luck.
        cheaper
            .violation
            .as_ref()
            .is_some_and(|violation| setting != FLUSH || violation.may_need_flush)
    }
}

impl Incidents {
    /// The row of the same incident as a row of another setting.
    pub fn row(&self, other: &Row) -> Option<&Row> {
        self.incidents.iter().find(|row| row.title.name == other.title.name)
    }

    /// Plays the random moments of each row that has lost records.
    fn of(
        setting: &str,
        table: &Table,
        depth: Depth,
        workers: &Workers,
        on_step: OnStep<'_>,
    ) -> Self {
        let names = table.rows.iter().map(|row| row.title.name);
        let mut incidents = Incidents {
            setting: setting.to_owned(),
            incidents: table.rows.clone(),
            rate_of_copy: table.rates().map(|[small, _]| small),
            long_fault_s: table.longest_faults().servers.as_secs(),
            losses: Vec::new(),
            unpromised: names.filter(|name| !is_promised(&table.own.variants[0], *name)).collect(),
        };

        for row in &table.rows {
            if let Some(loss) = IncidentLoss::of(table, row, depth.moments, workers) {
                incidents.losses.push(loss);
                on_step(Step::Moments(&incidents, row));
            }
        }
        incidents
    }
}

impl SettingTrial {
    fn new(setting: &str) -> SettingTrial {
        SettingTrial { setting: setting.to_owned(), survived: 0, unchecked: 0, violation: None }
    }

    fn add(&mut self, case: &Case, incident: Option<Title>) {
        let loss = case.failed.iter().find(|cell| cell.is_loss());
        let Some(failed) = loss.or(case.failed.first()) else {
            // Only records are asked about, and such a run has kept them.
            if !case.is_harmless_defect {
                self.unchecked += 1;
            }
            return;
        };

        if self.violation.as_ref().is_some_and(|known| known.is_loss || loss.is_none()) {
            return;
        }
        self.violation = Some(FailedRun {
            metric: failed.metric.clone(),
            found: failed.text.clone(),
            is_loss: loss.is_some(),
            incident,
            known_defects: case.known_defects.clone(),
            may_need_flush: loss.is_some()
                && case.known_defects.is_empty()
                && is_no_bug(&case.failure)
                && case.has_kind(FaultKind::PowerLoss),
            scenario: render(&case.scenario, &[]),
        });
    }

    fn has_failed(&self) -> bool {
        self.violation.is_some() || self.unchecked > 0
    }
}

impl Plan {
    /// Measures [`Results::choices`](super::Results::choices). `on_step` gets each part as soon as
    /// it is done.
    pub fn choices(&self, depth: Depth, workers: &Workers, on_step: OnStep<'_>) -> Vec<Choice> {
        let situations = self.situations().into_iter();
        situations.map(|situation| self.choose(situation, depth, workers, on_step)).collect()
    }

    fn choose(
        &self,
        situation: Situation,
        depth: Depth,
        workers: &Workers,
        on_step: OnStep<'_>,
    ) -> Choice {
        let mut choice = Choice {
            situation,
            trials: vec![],
            loses_in: vec![],
            tables: vec![],
            as_written: None,
            with_unclean_elections: None,
        };
        let is_own = situation == Situation::Yours;
        let drawn = if is_own { depth.drawn * OWN_EFFORT } else { depth.drawn };

        let play = |setting: &str, scenario: &Scenario| {
            played(scenario, workers, &|row| {
                if is_own && row.result != IncidentResult::Excluded {
                    on_step(Step::Aimed(setting, row));
                }
            })
        };
        let with_moments = |setting, table| Incidents::of(setting, &table, depth, workers, on_step);

        if let Some(scenario) = self.as_written()
            && let Some(mut table) = play(AS_WRITTEN, &scenario)
        {
            let trial = trial(AS_WRITTEN, &scenario, &mut table, drawn, workers);
            on_step(Step::Trial(&choice, &trial));
            choice.as_written = Some((trial, with_moments(AS_WRITTEN, table)));
        }

        for (setting, row) in SETTINGS[..=FLUSH].iter().enumerate() {
            let is_tried = self.candidates(situation).contains(&setting) && choice.needs(setting);
            if !is_tried && !is_own {
                continue;
            }

            // Where some loss is fine, nothing is expected, so nothing has to be tried.
            let scenario = self.in_situation(situation, setting);
            let Some(mut table) = play(row.name, &scenario) else {
                choice.trials.push(SettingTrial::new(row.name));
                continue;
            };

            if is_tried {
                let trial = trial(row.name, &scenario, &mut table, drawn, workers);
                on_step(Step::Trial(&choice, &trial));
                choice.trials.push(trial);
            }
            if is_own {
                choice.tables.push(with_moments(row.name, table));
            }
        }

        let Some(setting) = choice.met_by() else { return choice };
        if is_own {
            let table = self.with_unclean_elections(setting).and_then(|it| play(UNCLEAN, &it));
            choice.with_unclean_elections = table.map(|table| with_moments(UNCLEAN, table));
        } else {
            let mut scenario = self.in_situation(situation, setting);
            scenario.variants[0].tolerance = None;

            let rows = played(&scenario, workers, &|_| ()).into_iter().flat_map(|table| table.rows);
            choice.loses_in = rows.filter(Row::loses_records).map(|row| row.title).collect();
        }
        choice
    }
}

fn played(scenario: &Scenario, workers: &Workers, on_row: &(dyn Fn(&Row) + Sync)) -> Option<Table> {
    let mut table = Table::of_setting(scenario)?;
    table.play(workers, &|_, row| {
        on_row(row);
        ControlFlow::Continue(())
    });
    Some(table)
}

/// Checks a setting by its `table`, and then by so many `drawn` schedules.
fn trial(
    setting: &str,
    scenario: &Scenario,
    table: &mut Table,
    drawn: u64,
    workers: &Workers,
) -> SettingTrial {
    let mut trial = SettingTrial::new(setting);
    table.confirm();
    for (row, case) in table.failures() {
        trial.add(case, Some(row.title));
    }
    if trial.has_failed() {
        return trial;
    }

    let own = UserScenario::new("", &render(scenario, &[]));
    let campaign = Campaign { own: Some(own), ..Campaign::plain(Profile::All, u64::MAX) };
    let tables = std::slice::from_ref(&*table);

    let mut tally = Tally::default();
    let mut step = drawn;
    loop {
        let seeds = Vec::from_iter(tally.runs + 1..=tally.runs + step);
        for run in workers.map(&seeds, |seed| campaign.try_seed(*seed)) {
            tally.add(run);
        }
        campaign.confirm(&mut tally, &BTreeSet::new());

        let is_complete = campaign.gap(&tally, tables).is_none() || tally.runs >= FURTHER_MAX;

        // A known defect that keeps the records does not decide the trial, so the search goes on.
        let is_decisive = |found| campaign.case(found).is_none_or(|case| !case.is_harmless_defect);
        if is_complete || tally.found.iter().any(is_decisive) {
            break;
        }
        step = FURTHER_STEP;
    }

    for case in tally.found.iter().filter_map(|found| campaign.case(found)) {
        trial.add(&case, None);
    }
    if !trial.has_failed() && campaign.gap(&tally, tables).is_none() {
        trial.survived = Tested::sum(tally.tested.as_ref(), [&table.tested].into_iter()).schedules;
    }
    trial
}
