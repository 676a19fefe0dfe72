//! Finds one list of settings for all failures that a search of a user's scenario has found.
//!
//! 1. Each failed run is played with the list so far. If it still fails, the changes that its path
//!    or its failure mode suggests are tried on that run alone, until it passes (`grow`).
//! 2. Each part, topic and group without which the `worst` runs pass too is dropped (`shrink`).
//! 3. The whole table is played with the list, at other moments. That replaces the many seeds of a
//!    single fix. What it finds gets another round.

mod grow;
mod shrink;
mod worst;

use std::sync::Arc;

use faultline_checker::RunOutcome;
use faultline_fuzz::own::incidents::{Incident, Table};
use faultline_scenario::{Scenario, parse, render};
use faultline_trial::lab::{Budget, Lab, Plan, Resources};
use faultline_trial::{Changes, Status, Trial, Trials, Workers};
use faultline_verdict::{CalmPrice, Goal, SettingsList};
use itertools::Itertools as _;

use crate::edit::{Edited, File, without_repeats};
use crate::fixes::{confirmation, guards, price};
use crate::parts::Parts;

/// Other settings give the incidents other lengths and moments, so their table can have new
/// failures. It is played at most this often.
const ROUNDS_MAX: u64 = 3;

/// The list with all that was tested.
pub struct Repaired {
    pub list: SettingsList,
    /// The incidents with the list.
    pub table: Table,
    /// The incidents that break some limit only with the list.
    pub newly_failed: Vec<Incident>,
    /// Whether each of the further failures passes with it.
    pub further: Vec<bool>,
}

/// The list so far, which no table has tested yet.
pub enum Progress<'a> {
    /// It has got a further part.
    Grown(&'a SettingsList),
    /// The table is about to be played with it.
    Round(&'a SettingsList),
}

/// Repairs the failures of a `table` and some `further` ones of its variant, which is `variant` of
/// the `scenario` in the user's `text`. Returns `None` if no setting was found.
pub fn repair_table(
    (scenario, text): (&Scenario, &str),
    variant: usize,
    (table, further): (&Table, &[&Scenario]),
    workers: &Arc<Workers>,
    on_progress: &dyn Fn(Progress<'_>),
) -> Option<Repaired> {
    let mut list = List {
        file: File::new(scenario, variant, text),
        workers,
        on_progress,
        trials: table.trials(),
        parts: Parts::NONE,
        witnesses: Vec::new(),
        earlier_witnesses: 0,
        without_fix: Vec::new(),
    };

    let play = |failure: &&Scenario| {
        let played = Trials::up_to(&failure.variants[0]).play(failure, Changes::default());
        played.expect("it was read from a file").0
    };
    let further = workers.map(further, play);

    let saved = Vec::from_iter(table.failures().into_iter().map(|(_, case)| case));
    let mut has_grown = list.repair(table.failed_trials().into_iter().chain(&further));
    let mut changed = None;
    for round in 1..=ROUNDS_MAX {
        if !has_grown {
            break;
        }
        list.shrink(&saved);
        on_progress(Progress::Round(&list.so_far()?));

        let mut table = Table::new(&list.edited()?.scenario, 0, table.seed.wrapping_add(round))?;
        table.play_all(workers);
        table.confirm();
        has_grown = round < ROUNDS_MAX && list.repair(table.failed_trials());
        changed = Some(table);
    }

    let changed = changed?;
    Some(Repaired {
        newly_failed: newly_failed([table, &changed], workers),
        table: changed,
        further: workers.map(&further, |trial| passes(trial, &list.parts)),
        list: list.with_price()?,
    })
}

/// A cell that is red only in the later table may have met a worse moment. So its row is played at
/// that moment without the list, before the list gets the blame.
fn newly_failed([before, after]: [&Table; 2], workers: &Workers) -> Vec<Incident> {
    let rows_of = |cells: &[(Incident, _)]| cells.iter().map(|cell| cell.0).dedup().collect();
    let mut new = red_cells(after);
    let known = red_cells(before);
    new.retain(|cell| !known.contains(cell));
    if new.is_empty() {
        return Vec::new();
    }

    let mut again = Table::new(&before.own, 0, after.seed).expect("it has had a table");
    again.incidents = rows_of(&new);
    again.play_all(workers);

    let known = red_cells(&again);
    new.retain(|cell| !known.contains(cell));
    rows_of(&new)
}

/// Each has its row and its column. A row that fails by a bug has no column.
fn red_cells(table: &Table) -> Vec<(Incident, Option<usize>)> {
    let mut cells = Vec::new();
    for row in table.rows.iter().filter(|row| row.has_failed()) {
        let red = row.expectations.iter().enumerate().filter(|(_, cell)| cell.has_failed());
        cells.extend(red.map(|(column, _)| (row.title.name, Some(column))));
        if !row.breaks_expectation() {
            cells.push((row.title.name, None));
        }
    }
    cells
}

/// The list for one variant, while it grows.
struct List<'a> {
    file: File<'a>,
    workers: &'a Arc<Workers>,
    on_progress: &'a dyn Fn(Progress<'_>),
    /// The way in which the table is played.
    trials: &'a Trials,
    /// Each has the index of a witness that fails without it.
    parts: Parts<usize>,
    /// The failures for which the list has helped.
    witnesses: Vec<Witness>,
    /// The number of those from earlier rounds. The scenarios of the others have that round's list.
    earlier_witnesses: usize,
    /// The actions of the faults, the harm and the mode of each search that has found nothing. The
    /// same incident in another rack or topic gets no second search.
    without_fix: Vec<(Vec<String>, &'static str, String)>,
}

struct Witness {
    /// Its run before the list.
    trial: Trial,
    /// The limits that it breaks also with the list.
    remaining: Vec<String>,
    /// The goal of its first search. It is `None` if an earlier part was enough.
    goal: Option<Goal>,
    /// It has needed a part that was added for another limit.
    judges_all_parts: bool,
}

impl List<'_> {
    fn edited(&self) -> Option<Edited> {
        self.file.edited(&self.parts.change(self.file.variant()), true)
    }

    /// The list without its price, which takes further runs.
    fn so_far(&self) -> Option<SettingsList> {
        let Edited { name, set, variant, text, scenario, .. } = self.edited()?;
        let own = self.file.variant();
        Some(SettingsList {
            change: name,
            set,
            variant,
            steps: self.parts.steps(&self.file.own),
            calm: CalmPrice::default(),
            needs_short_faults: false,
            caveats: self.parts.change(own).caveats([own, &scenario.variants[0]]),
            confirmation: None,
            scenario: text,
        })
    }

    fn with_price(&self) -> Option<SettingsList> {
        let list = self.so_far()?;
        let mut searched = self.witnesses.iter().filter_map(|it| Some((&it.trial, it.goal?)));
        let confirmation = searched.next().and_then(|(trial, goal)| {
            let (before, after) = (trial.scenario(), changed(trial.scenario(), &self.parts));
            confirmation::of([before, &after.scenario], goal, list.change.as_str(), before.seed)
        });

        let needs_short_faults = (0..self.parts.len()).any(|nth| self.only_outlasts(nth));
        Some(SettingsList { calm: self.calm_price()?, needs_short_faults, confirmation, ..list })
    }

    fn calm_price(&self) -> Option<CalmPrice> {
        let calm = |scenario: &Scenario| Some(Plan::of(self.trials.played(scenario)?).calm());
        let plans = [calm(&self.file.own)?, calm(&self.edited()?.scenario)?];

        let resources = Resources { workers: self.workers.clone(), ..Budget::RUN.into() };
        let mut lab = Lab::open(&plans[0].scenario, self.file.own.seed, None, resources);
        price::of_calm_runs(&mut lab, &plans, true).ok()
    }

    /// Whether a part raises a time, and its witness fails again if the faults are longer.
    fn only_outlasts(&self, nth: usize) -> bool {
        let number = self.parts[nth].number(self.file.variant());
        if !number.is_some_and(|number| number.is_time && number.new > number.old) {
            return false;
        }

        let Witness { trial, .. } = &self.witnesses[self.parts[nth].case];
        let fixed = Plan::of(changed(trial.subject(), &self.parts).scenario);
        let longer = guards::with_longer_faults(&fixed).and_then(|it| trial.again(&it.scenario));
        let Some((longer, _)) = longer else { return false };
        let is_asked = |name: &String| self.parts[nth].limits.iter().any(|it| it.name == *name);
        broken(&longer).iter().any(is_asked)
    }
}

/// A scenario, and the text from which it was read.
struct Changed {
    text: String,
    scenario: Scenario,
}

/// A failure with some parts. It may have these settings already.
fn changed(failure: &Scenario, parts: &Parts<usize>) -> Changed {
    let text = render(failure, &[]);
    let scenario = parse(&failure.name, "", &text).expect("a search has only valid scenarios");

    let file = File::new(&scenario, 0, &text);
    match file.edited(&parts.change(file.variant()), true) {
        Some(Edited { text, scenario, .. }) => Changed { text, scenario },
        None => Changed { text, scenario },
    }
}

fn play(failure: &Trial, changed: &Changed) -> (Trial, RunOutcome) {
    failure.again(&changed.scenario).expect("the copy of a valid scenario is valid")
}

fn passes(failure: &Trial, parts: &Parts<usize>) -> bool {
    play(failure, &changed(failure.subject(), parts)).0.status() == Status::Passed
}

/// The names of the limits that a trial has broken, or else of the rule.
fn broken(trial: &Trial) -> Vec<String> {
    let mut names = Vec::new();
    for case in trial.cases() {
        names.extend(case.failed.iter().map(|cell| cell.metric.clone()));
        if case.failed.is_empty() {
            names.push(case.failure.signature.rule.to_string());
        }
    }
    without_repeats(names)
}
