//! Plays named incidents on a user's scenario, and returns a table of incidents against
//! expectations. `faultline fuzz`, `faultline durability` and the library share this list.
//!
//! Random faults rarely meet one particular timeout or placement, so each [`Incident`] is aimed:
//!
//! 1. A run without faults shows which partitions get records, and when (`focus`).
//! 2. `list` turns each incident into faults for the file's own racks, leaders, coordinators and
//!    clients, within `[tolerate]`. Some of them have to meet a certain state (`danger`).
//! 3. Each schedule runs under a load that outlasts it, and again on slow links. If those runs
//!    cannot check some limit, it also runs under the file's own load. A fault lasts for the
//!    further time that a limit needs only if records still wait at its usual end (`standstill`).
//! 4. The worst value that any of these runs has checked fills a cell of the [`Row`].
//!
//! A large scenario is played on a small copy. Harm to records counts there as it is, and
//! [`Table::confirm`] repeats one failed wait at full size.

mod danger;
mod drawn;
mod early_commit;
mod focus;
mod list;
mod row;
mod run;
mod standstill;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use faultline_runner::pool::lock;
use faultline_runner::run::records_of;
use faultline_runner::table::{self, Pool};
use faultline_scenario::{Expectation, Scenario, Variant};
use faultline_statement::words::Language;
use faultline_world::sim::Latency;
use strum::IntoEnumIterator as _;

pub(crate) use self::drawn::Incidents;
use self::list::Aims;
pub use self::list::{Incident, Title};
pub(crate) use self::row::Played;
pub use self::row::{Case, Cell, IncidentResult, Row};
use self::run::{IncidentRun, Stage};
use crate::conditions::{Conditions, NotApplicable, Setup, has_programs};
use crate::lengths::{Lengths, Timer};
use crate::load;
use crate::single;
use crate::tested::Tested;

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
    /// The conditions under which each incident is played. The first has the long load.
    stages: Vec<Stage>,
    /// Whether the table includes one run of `own` itself, at full size.
    runs_as_written: bool,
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
    Aimed(&'a Stage, Aims),
}

impl Table {
    /// Returns a table without rows. It is `None` if it would have no column. A user's program and
    /// a mirror have none either, because their results depend on the load and the faults of their
    /// file.
    pub fn new(file: &Scenario, variant: usize) -> Option<Table> {
        let own = single(file, variant)?;
        let only = &own.variants[0];
        if !has_incidents(only) || has_programs(only) || only.expect.is_empty() {
            return None;
        }

        let long = Stage::new(Setup::new(&own, Conditions::LongLoad)?);
        let slow = Stage::new(Setup::new(&own, Conditions::SlowLinks)?);
        let needs_own_load = own.variants[0].expect.iter().any(|it| long.needs_own_load(it));

        let mut stages = vec![long];
        if needs_own_load {
            stages.push(Stage::new(Setup::new(&own, Conditions::OwnLoad)?));
        }
        if !slow.searched().base.variants[0].expect.is_empty() {
            stages.push(slow);
        }

        Some(Table {
            variant: file.variants[variant].label(),
            own,
            rows: Vec::new(),
            fewest_copies: None,
            tested: Tested::default(),
            stages,
            runs_as_written: true,
            runs: Vec::new(),
        })
    }

    /// The same for a scenario without faults that no user has written, so that nobody would
    /// compare the table with its run.
    pub fn of_setting(scenario: &Scenario) -> Option<Table> {
        Some(Table { runs_as_written: false, ..Table::new(scenario, 0)? })
    }

    pub fn columns(&self) -> &[Expectation] {
        &self.own.variants[0].expect
    }

    /// The records per second of the copy and of the file, if the incidents run on a copy.
    pub fn rates(&self) -> Option<[f64; 2]> {
        let long = &self.stages[0];
        let both = [long.searched(), &long.setup];
        if long.is_on_copy() { Some(both.map(|it| load::rate(&it.base.variants[0]))) } else { None }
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
        self.longest_faults().not_outlasted(&self.stages[0].searched().base.variants[0])
    }

    /// The longest load of any run, if the file's own is shorter.
    pub fn extended_to(&self) -> Option<Duration> {
        let longest = self.searched().map(load::end_of_load).max();
        longest.filter(|longest| *longest > load::end_of_load(&self.own))
    }

    /// The scenarios of all runs whose faults the search has chosen.
    fn searched(&self) -> impl Iterator<Item = &Scenario> {
        let rows = self.rows.iter().zip(&self.runs);
        let searched = rows.filter(|(row, _)| row.title.name != Incident::OwnFaults);
        searched.flat_map(|(_, runs)| runs).map(|run| &run.scenario)
    }

    /// Fills the table. `on_row` gets the rows in their order, each as soon as it is known.
    pub fn play(&mut self, pool: Pool<'_>, on_row: &(dyn Fn(&Row) + Sync)) {
        let rehearse =
            |index: usize| self.stages[index].rehearsed().expect("a large load has a copy");
        self.stages = table::map(pool, self.stages.len(), rehearse);

        let planned = Vec::from_iter(Incident::iter().filter_map(|incident| self.plan(incident)));
        let mut jobs = Vec::new();
        for (row, (title, own)) in planned.iter().enumerate() {
            jobs.extend(own.iter().enumerate().map(|(number, job)| (row, number, *title, job)));
        }

        let waiting = planned.iter().map(|(title, jobs)| (*title, vec![Vec::new(); jobs.len()]));
        let progress = Mutex::new(Progress { waiting: waiting.collect(), ..Progress::default() });
        pool(jobs.len(), &|index| {
            let (row, number, title, job) = jobs[index];
            let runs = self.run(job, title);

            let mut progress = lock(&progress);
            progress.waiting[row].1[number] = runs;
            progress.finish_rows(self.columns(), on_row);
        });

        let Progress { rows, runs, .. } = std::mem::take(&mut *lock(&progress));
        for played in runs.iter().flatten().map(|run| &run.played) {
            self.tested.add(played.tested.clone());
            self.fewest_copies = self.fewest_copies.into_iter().chain(played.fewest_copies).min();
        }
        self.rows = rows;
        self.runs = runs;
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
                    jobs.extend(aims.map(|aim| Job::Aimed(stage, aim)));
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
        while let Some((row, number)) = self.next_unconfirmed() {
            self.runs[row][number].repeat_at_full_size();
            let runs = Vec::from_iter(self.runs[row].iter().cloned().map(Some));
            let title = self.rows[row].title;
            self.rows[row] = Row::of(title, &self.own.variants[0].expect, &runs);

            if !self.failures().is_empty() {
                return;
            }
        }
    }

    /// Whether [`Table::confirm`] has a run to repeat.
    pub fn has_unconfirmed(&self) -> bool {
        self.next_unconfirmed().is_some()
    }

    /// The run that is most worth a repetition. One that has missed a limit by far will fail at
    /// full size too, so the shortest of those is the cheapest proof. Otherwise it is the worst
    /// one.
    fn next_unconfirmed(&self) -> Option<(usize, usize)> {
        /// In thousandths of the limit.
        const BY_FAR: i64 = 1_000;

        let mut places = Vec::new();
        for (row, runs) in self.runs.iter().enumerate() {
            for (number, run) in runs.iter().enumerate() {
                let Some(excess) = run.unconfirmed_excess() else { continue };
                let length = load::end_of_load(&run.scenario);
                places.push(((Reverse(excess.min(BY_FAR)), length), (row, number)));
            }
        }
        places.into_iter().min().map(|(_, place)| place)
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

        if let Some(group) = self.runs.iter().find_map(|runs| row::group_with_missed_commit(runs)) {
            return Some(format!(
                "`skipped` is unchecked, because group {group} can commit a record before its work \
                 is done, and no crash has met that moment. `faultline help searches.md` says \
                 what that takes, such as a range for `processing`"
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

    /// The scenarios of all runs that fail their rows: losses first, and then the cheapest to
    /// search. Each is the small copy if the table has one.
    pub fn failed_scenarios(&self) -> Vec<&Scenario> {
        let mut failed = Vec::new();
        for run in self.runs.iter().flatten() {
            if let Some(case) = run.cases().first() {
                failed.push((!case.loses_records(), case.is_on_slow_links, &run.scenario));
            }
        }
        failed.sort_by_key(|(keeps_records, is_slow, scenario)| {
            (*keeps_records, *is_slow, records_of(&scenario.variants[0]))
        });
        failed.into_iter().map(|(.., scenario)| scenario).collect()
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

/// Collects the runs, which end in any order, into rows.
#[derive(Default)]
struct Progress {
    /// The result of each job of each row. It is empty until the job is done.
    waiting: Vec<(Title, Vec<Vec<Option<IncidentRun>>>)>,
    rows: Vec<Row>,
    runs: Vec<Vec<IncidentRun>>,
}

impl Progress {
    fn finish_rows(&mut self, columns: &[Expectation], on_row: &dyn Fn(&Row)) {
        while let Some((title, jobs)) = self.waiting.get_mut(self.rows.len())
            && jobs.iter().all(|runs| !runs.is_empty())
        {
            let runs = Vec::from_iter(jobs.drain(..).flatten());
            let row = Row::of(*title, columns, &runs);
            on_row(&row);
            self.rows.push(row);
            self.runs.push(runs.into_iter().flatten().collect());
        }
    }
}
