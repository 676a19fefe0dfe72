//! Plays named incidents on a user's scenario, and returns a table of incidents against
//! expectations. `faultline fuzz`, `faultline durability` and the library share this list.
//!
//! Random faults rarely meet one particular timeout or placement, so each [`Incident`] is aimed:
//!
//! 1. A run without faults shows which partitions get records, and when (`focus`).
//! 2. `plan` turns each incident into faults, which wait for the state that makes them dangerous.
//! 3. Each schedule runs under a load that outlasts it, and again on slow links. If those runs
//!    cannot check some limit, it also runs under the file's own load (`stage`). A fault lasts for
//!    the further time that a limit needs only if records still wait at its usual end
//!    (`standstill`).
//! 4. A silent outage gets further seeds if a wait is close to its limit (`further`).
//! 5. The worst value that any of these trials has checked fills a cell of the [`Row`].

mod drawn;
mod focus;
mod further;
mod paired;
mod plan;
mod row;
mod stage;
mod standstill;
mod title;
mod unaimed;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::time::Duration;

use faultline_runner::pool::lock;
use faultline_runner::run::records_of;
use faultline_scenario::{Expectation, Scenario, Variant};
use faultline_statement::words::Language;
use faultline_trial::{Case, NotApplicable, Status, Trial, Trials, Workers, confirm, single};
use faultline_world::sim::Latency;
use itertools::Itertools as _;
use strum::IntoEnumIterator as _;

pub(crate) use self::drawn::Incidents;
pub use self::focus::alike_topics;
use self::further::is_repeated;
pub use self::paired::{Pair, Paired};
use self::plan::Planned;
pub use self::row::{IncidentResult, Row};
use self::stage::{IncidentRun, Stage};
pub use self::title::{Incident, Title};
use super::conditions::{Conditions, Setup, has_programs};
use super::tested::Tested;
use crate::lengths::{Lengths, Timer};
use crate::load;

/// The incidents of one variant.
#[derive(Clone, Debug)]
pub struct Table {
    /// The label of the variant.
    pub variant: String,
    /// The variant alone, as the file has it.
    pub own: Scenario,
    pub rows: Vec<Row>,
    /// The fewest brokers that held a record at its acknowledgement, in any run.
    pub fewest_copies: Option<usize>,
    pub tested: Tested,
    /// It draws the moments of the incidents.
    pub seed: u64,
    /// A fault ends early if no record waits any more. Only the law that compares both ways turns
    /// this off.
    pub shortens_faults: bool,
    /// The conditions under which each incident is played. The first has the long load.
    stages: Vec<Stage>,
    /// Whether the table includes one run of `own` itself, at full size.
    runs_as_written: bool,
    /// The incidents that get a row, if the file has their subject.
    pub incidents: Vec<Incident>,
    /// The runs of each row.
    runs: Vec<Vec<IncidentRun>>,
}

/// A run that has yet to be made.
enum Job<'a> {
    /// The file as it is written, at full size.
    AsWritten,
    OwnFaultsOnSlowLinks,
    /// The run without faults, which this stage has already made.
    Calm(&'a Stage),
    Aimed(&'a Stage, Box<Planned>),
}

impl Table {
    /// Returns a table without rows. It is `None` if it would have no column. A user's program and
    /// a mirror have none either, because their results depend on the load and the faults of their
    /// file.
    pub fn new(file: &Scenario, variant: usize, seed: u64) -> Option<Table> {
        Table::of_any(file, variant, seed).filter(|table| !table.columns().is_empty())
    }

    /// The same also without a column, for [`Table::pair`]. `own` has one variant.
    pub fn for_pairs(own: &Scenario) -> Option<Table> {
        Table::of_any(own, 0, own.seed)
    }

    fn of_any(file: &Scenario, variant: usize, seed: u64) -> Option<Table> {
        let own = single(file, variant)?;
        let only = &own.variants[0];
        if !has_incidents(only) || has_programs(only) {
            return None;
        }

        let stage = |conditions| {
            let setup = Setup::new(&Scenario { seed, ..own.clone() }, conditions)?;
            let trials = setup.trials();
            Some(Stage::new(setup, trials))
        };
        let mut stages = vec![stage(Conditions::LongLoad)?];
        if only.expect.iter().any(|expected| stages[0].needs_own_load(expected)) {
            stages.push(stage(Conditions::OwnLoad)?);
        }
        let slow = stage(Conditions::SlowLinks)?;
        if !slow.setup.base.variants[0].expect.is_empty() {
            stages.push(slow);
        }

        Some(Table {
            variant: file.variants[variant].label(),
            own,
            rows: Vec::new(),
            fewest_copies: None,
            tested: Tested::default(),
            seed,
            shortens_faults: true,
            stages,
            runs_as_written: true,
            incidents: Incident::iter().collect(),
            runs: Vec::new(),
        })
    }

    /// The same for a scenario without faults that no user has written, so that nobody would
    /// compare the table with its run.
    pub fn of_setting(scenario: &Scenario) -> Option<Table> {
        Some(Table { runs_as_written: false, ..Table::new(scenario, 0, scenario.seed)? })
    }

    pub fn columns(&self) -> &[Expectation] {
        &self.own.variants[0].expect
    }

    /// The records per second of the copy and of the file, if the incidents run on a copy.
    pub fn rates(&self) -> Option<[f64; 2]> {
        let Stage { setup, trials, .. } = &self.stages[0];
        let copy = trials.copy_of(&setup.base)?;
        Some([&copy, &setup.base].map(|scenario| load::rate(&scenario.variants[0])))
    }

    /// The way in which its incidents are played on the file's own links.
    pub fn trials(&self) -> &Trials {
        &self.stages[0].trials
    }

    pub fn is_played_under(&self, conditions: Conditions) -> bool {
        self.stages.iter().any(|stage| stage.setup.conditions == conditions)
    }

    /// The latency of the runs on slow links, if there are any.
    pub fn slow_latency(&self) -> Option<Latency> {
        let mut setups = self.stages.iter().map(|stage| &stage.setup);
        let slow = setups.find(|setup| setup.conditions == Conditions::SlowLinks)?;
        Some(slow.base.variants[0].cluster.link.latency)
    }

    /// Whether some producer got a rate, because it had none.
    pub fn is_paced(&self) -> bool {
        self.stages[0].setup.is_paced
    }

    /// The longest faults of the incidents that were played.
    pub fn longest_faults(&self) -> Lengths {
        let mut longest = Lengths::default();
        for variant in self.searched().map(|scenario| &scenario.variants[0]) {
            for fault in &variant.faults {
                longest.include(fault, variant);
            }
        }
        longest
    }

    /// The timers of the file that none of these faults has outlasted.
    pub fn timers_left(&self) -> Vec<Timer> {
        self.longest_faults().not_outlasted(&self.stages[0].setup.base.variants[0])
    }

    /// The longest load of any run, if the file's own is shorter.
    pub fn extended_to(&self) -> Option<Duration> {
        let longest = self.searched().map(load::end_of_load).max();
        longest.filter(|longest| *longest > load::end_of_load(&self.own))
    }

    /// The scenarios of all runs whose faults the search has chosen.
    pub fn searched(&self) -> impl Iterator<Item = &Scenario> {
        let rows = self.rows.iter().zip(&self.runs);
        let searched = rows.filter(|(row, _)| row.title.name != Incident::OwnFaults);
        searched.flat_map(|(_, runs)| runs).map(|run| run.trial.scenario())
    }

    /// Fills the table. `on_row` gets it with each further row as soon as that is known, and may
    /// end it there.
    pub fn play(
        &mut self,
        workers: &Workers,
        on_row: &(dyn Fn(&Table, &Row) -> ControlFlow<()> + Sync),
    ) {
        let rehearse = |stage: &Stage| stage.rehearsed().expect("a large load has a copy");
        self.stages = workers.map(&self.stages, rehearse);

        let planned = Vec::from_iter(self.incidents.iter().filter_map(|it| self.plan(*it)));
        let mut jobs = Vec::new();
        for (row, (title, own)) in planned.iter().enumerate() {
            jobs.extend(own.iter().enumerate().map(|(number, job)| (row, number, *title, job)));
        }

        let waiting = planned.iter().map(|(title, jobs)| (*title, vec![Vec::new(); jobs.len()]));
        let progress = Progress { table: self.clone(), waiting: waiting.collect(), is_over: false };
        let progress = Mutex::new(progress);

        // The row of an outage is known only after its further runs, which need all the others.
        let repeated_row = |&(row, _, title, _): &(usize, usize, Title, &Job<'_>)| {
            if is_repeated(title) { Some(row) } else { None }
        };
        for batch in jobs.chunk_by(|one, next| repeated_row(one) == repeated_row(next)) {
            workers.run(batch.len(), &|index| {
                if lock(&progress).is_over {
                    return;
                }
                let (row, number, title, job) = batch[index];
                let runs = self.run(job, title);

                let mut progress = lock(&progress);
                progress.waiting[row].1[number] = runs;
                if !is_repeated(title) {
                    progress.finish_rows(on_row);
                }
            });

            let (row, _, title, _) = batch[0];
            let mut progress = lock(&progress);
            if is_repeated(title) && !progress.is_over {
                add_further_runs(&planned[row].1, &mut progress.waiting[row].1, title, workers);
                progress.finish_rows(on_row);
            }
        }

        let table = lock(&progress).table.clone();
        *self = table;
    }

    /// Plays all rows.
    pub fn play_all(&mut self, workers: &Workers) {
        self.play(workers, &|_, _| ControlFlow::Continue(()));
    }

    fn add_row(&mut self, title: Title, runs: Vec<Option<IncidentRun>>) {
        self.rows.push(Row::of(title, self.columns(), &runs));
        for run in runs.iter().flatten() {
            self.tested.add(run.tested.clone());
            self.fewest_copies = self.fewest_copies.into_iter().chain(run.fewest_copies).min();
        }
        self.runs.push(runs.into_iter().flatten().collect());
    }

    /// Returns `None` if the file lacks the subject of the incident.
    fn plan(&self, incident: Incident) -> Option<(Title, Vec<Job<'_>>)> {
        let (title, _) = self.stages[0].planner().plan(incident)?;
        let has_faults = !self.own.variants[0].faults.is_empty();

        let mut jobs = Vec::new();
        match incident {
            Incident::OwnFaults if !has_faults => return None,
            Incident::OwnFaults => {
                jobs.push(Job::AsWritten);
                if self.is_played_under(Conditions::SlowLinks) {
                    jobs.push(Job::OwnFaultsOnSlowLinks);
                }
            }
            Incident::NoFault => {
                if !has_faults && self.runs_as_written {
                    jobs.push(Job::AsWritten);
                }
                jobs.extend(self.stages.iter().map(Job::Calm));
            }
            _ => {
                for stage in &self.stages {
                    let aims = stage.planner().plan(incident).into_iter().flat_map(|(_, it)| it);
                    for Planned { long, short } in aims {
                        let short = if self.shortens_faults { short } else { long.clone() };
                        jobs.push(Job::Aimed(stage, Planned { long, short }.into()));
                    }
                }
            }
        }
        Some((title, jobs))
    }

    /// Returns the runs of a job, or one `None` if the cluster cannot have the faults.
    fn run(&self, job: &Job<'_>, title: Title) -> Vec<Option<IncidentRun>> {
        let runs = match job {
            Job::AsWritten => Some(vec![IncidentRun::as_written(&self.own)]),
            Job::OwnFaultsOnSlowLinks => IncidentRun::on_slow_links(&self.own).map(|run| vec![run]),
            Job::Calm(stage) => Some(stage.calm.clone()),
            Job::Aimed(stage, aim) => stage.play(aim, &title.say(Language::English)),
        };
        runs.map_or(vec![None], |runs| runs.into_iter().map(Some).collect())
    }

    /// Repeats a failed wait of the copy at full size. If it passes there, it no longer
    /// fails its row, and the next one is repeated unless another failure decides the result.
    pub fn confirm(&mut self) {
        let runs = self.runs.iter_mut().flatten();
        confirm(&mut Vec::from_iter(runs.map(|run| &mut run.trial)));

        for (row, runs) in self.rows.iter_mut().zip(&self.runs) {
            if runs.iter().any(|run| run.trial.was_repeated()) {
                let runs = Vec::from_iter(runs.iter().cloned().map(Some));
                *row = Row::of(row.title, &self.own.variants[0].expect, &runs);
            }
        }
    }

    /// Whether [`Table::confirm`] has a run to repeat.
    pub fn has_unconfirmed(&self) -> bool {
        self.runs.iter().flatten().any(|run| run.trial.unconfirmed_excess().is_some())
    }

    /// Says why the table cannot pass, although it has no confirmed failure.
    pub fn gap(&self) -> Option<String> {
        if self.rows.iter().any(Row::has_failed) && self.failures().is_empty() {
            return Some("an incident has failed on the copy, and cannot run at full size".into());
        }

        let count = |result| {
            let aimed = self.rows.iter().filter(|row| row.title.name > Incident::NoFault);
            aimed.filter(|row| row.result == result).count()
        };
        let first = &self.rows[0];
        if first.title.name == Incident::OwnFaults && first.result == IncidentResult::NotReached {
            return Some(
                "one of your own faults has not taken effect while the clients worked".into(),
            );
        }

        let mut cells = self.runs.iter().flatten().cartesian_product(self.columns());
        if let Some(group) = cells.find_map(|(run, column)| row::missed_early_commit(run, column)) {
            return Some(format!(
                "`skipped` is unchecked, because group {group} can commit a record before its work \
                 is done, and no crash has met that moment. `faultline help searches.md` says \
                 what that takes"
            ));
        }
        if count(IncidentResult::NotReached) > count(IncidentResult::Passed) {
            return Some("most incidents did not come about".into());
        }
        None
    }

    /// The first confirmed case of each distinct failure, losses first. One on the file's own links
    /// is preferred.
    pub fn failures(&self) -> Vec<(&Row, &Case)> {
        let mut failures = Vec::new();
        for row in &self.rows {
            let confirmed = row.cases.iter().filter(|case| case.is_confirmed);
            failures.extend(confirmed.map(|case| (row, case)));
        }
        failures.sort_by_key(|(_, case)| (!case.loses_records(), case.is_on_slow_links));

        // A loss is a failure of its own, also if another expectation has given it its signature.
        let mut known = BTreeSet::new();
        failures.retain(|(_, it)| known.insert((it.failure.signature.clone(), it.loses_records())));
        failures
    }

    /// All trials that fail their rows: losses first, and then the cheapest to play again.
    pub fn failed_trials(&self) -> Vec<&Trial> {
        let all = self.runs.iter().flatten().map(|run| &run.trial);
        let failed = all.filter(|trial| trial.status() != Status::Passed);
        let order = |trial: &&Trial| {
            let keeps_records = !trial.cases().iter().any(Case::loses_records);
            (keeps_records, trial.changes.has_slow_links, records_of(&trial.scenario().variants[0]))
        };
        failed.sorted_by_cached_key(order).collect()
    }

    /// The metrics of the columns that no incident with a fault has checked.
    pub fn never_checked(&self) -> Vec<&str> {
        let with_faults = self.rows.iter().filter(|row| row.title.name != Incident::NoFault);
        let passed = Vec::from_iter(with_faults.filter(|it| it.result == IncidentResult::Passed));
        let is_checked =
            |index: usize| passed.iter().any(|it| it.expectations[index].passed.is_some());

        let columns = self.columns().iter().enumerate();
        columns.filter(|(index, _)| !is_checked(*index)).map(|(_, it)| it.metric.as_str()).collect()
    }

    /// The reasons for which a limit does not apply in some cells.
    pub fn reasons_not_checked(&self) -> BTreeSet<NotApplicable> {
        let shown = self.rows.iter().filter(|row| row.result != IncidentResult::NotReached);
        shown.flat_map(|row| &row.expectations).filter_map(|cell| cell.not_applicable).collect()
    }
}

fn has_incidents(variant: &Variant) -> bool {
    let is_used = |name: &str| variant.workloads.iter().any(|workload| workload.uses(name));
    variant.mirror.is_none()
        && !variant.has_commands()
        && variant.topics.iter().any(|topic| is_used(&topic.name))
}

/// Adds the [further runs](further) of a row to the `results` of its last job.
fn add_further_runs(
    jobs: &[Job<'_>],
    results: &mut [Vec<Option<IncidentRun>>],
    title: Title,
    workers: &Workers,
) {
    let mut row = Vec::new();
    for (job, runs) in jobs.iter().zip(&*results) {
        if let Job::Aimed(stage, planned) = job {
            let runs = runs.iter().flatten().cloned().collect();
            row.push(further::Played { stage, planned, runs });
        }
    }

    let runs = further::runs(&row, &title.say(Language::English), workers);
    results.last_mut().expect("the row has a job").extend(runs.into_iter().map(Some));
}

/// Collects the runs, which end in any order, into rows.
struct Progress {
    table: Table,
    /// The result of each job of each row. It is empty until the job is done.
    waiting: Vec<(Title, Vec<Vec<Option<IncidentRun>>>)>,
    is_over: bool,
}

impl Progress {
    fn finish_rows(&mut self, on_row: &dyn Fn(&Table, &Row) -> ControlFlow<()>) {
        while !self.is_over
            && let Some((title, jobs)) = self.waiting.get_mut(self.table.rows.len())
            && jobs.iter().all(|runs| !runs.is_empty())
        {
            self.table.add_row(*title, jobs.drain(..).flatten().collect());
            let row = self.table.rows.last().expect("it was just added");
            self.is_over = on_row(&self.table, row).is_break();
        }
    }
}
