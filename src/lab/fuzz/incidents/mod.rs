//! Plays named incidents on a user's scenario, and returns a table of incidents against
//! expectations. `faultline fuzz`, `faultline durability` and the library share this list.
//!
//! Random faults rarely meet one particular timeout or placement, so each [`Incident`] is aimed:
//!
//! 1. A run without faults shows which partitions get records, and when (`focus`).
//! 2. `list` turns each incident into faults for the file's own racks, leaders, coordinators and
//!    clients, within `[tolerate]`.
//! 3. Each schedule runs under a load that outlasts it, and the worst run gives the [`Row`].
//!
//! A large scenario is played on a small copy, whose failures [`Table::confirm`] repeats at full
//! size.

mod focus;
mod list;
mod row;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use faultline_judge::Signature;
use faultline_runner::pool::lock;
use faultline_runner::run::{RunOptions, run_one};
use faultline_runner::table::{self, Pool};
use faultline_scenario::{Expectation, Fault, FaultKind, Scenario, Timeouts, Variant, Workload};
use faultline_statement::words::Language;
use faultline_verdict::Metric;
use strum::IntoEnumIterator as _;

use self::focus::Focus;
pub use self::list::{Incident, Title};
use self::list::{Planner, Schedule};
pub(crate) use self::row::Played;
pub use self::row::{Case, Cell, IncidentResult, Row};
use crate::load::{self, SmallCopy};
use crate::tested::Tested;
use crate::{reparsed, single};

/// The incidents of one variant.
#[derive(Clone, Debug)]
pub struct Table {
    /// The label of the variant.
    pub variant: String,
    /// The expectations that the incidents check.
    pub columns: Vec<Expectation>,
    /// The other expectations, which depend on the length of the load.
    pub unchecked: Vec<Expectation>,
    pub rows: Vec<Row>,
    /// Whether some producer got a rate, because it had none.
    pub is_paced: bool,
    /// The longest load of any run, if the file's own is shorter.
    pub extended_to: Option<Duration>,
    /// The fewest brokers that held a record at its acknowledgement, in any run.
    pub fewest_copies: Option<usize>,
    pub tested: Tested,
    /// The variant alone, without its faults and its unchecked expectations.
    full: Scenario,
    copy: Option<(SmallCopy, Scenario)>,
    foci: Vec<Focus>,
    /// The runs of each row.
    runs: Vec<Vec<Run>>,
}

/// One schedule of an incident.
#[derive(Clone, Debug)]
struct Run {
    /// `None` if the cluster cannot have its faults.
    searched: Option<Scenario>,
    /// `None` if the run is not on a copy, or has too many records at full size.
    full: Option<Scenario>,
    played: Option<Played>,
    /// Whether `played` is about the full size.
    is_confirmed: bool,
    has_failed_on_copy: bool,
}

impl Table {
    /// The clients that no search freezes or cuts off, although `[tolerate]` admits that.
    pub fn spared_clients(&self) -> Vec<&Workload> {
        let variant = &self.full.variants[0];
        let kinds = variant.tolerance.as_ref().map(|tolerance| &tolerance.kinds);
        let may_hold_up = [FaultKind::Pause, FaultKind::Isolate]
            .iter()
            .any(|kind| kinds.is_some_and(|kinds| kinds.contains(kind)));

        let clients = variant.workloads.iter().filter(|client| !client.is_past());
        clients.filter(|client| may_hold_up && !load::may_be_held_up(client, variant)).collect()
    }

    /// Plays the run without faults, and returns a table without rows. It is `None` if it would
    /// have no column. A user's program and a mirror have none either, because their results depend
    /// on the load and the faults of their file.
    pub fn new(own: &Scenario, variant: usize) -> Option<Table> {
        let mut full = single(own, variant)?;
        let only = &mut full.variants[0];
        if !has_incidents(only) {
            return None;
        }

        only.faults.clear();
        only.is_calm = false;
        let is_paced = load::pace(only);
        let is_checked = |expected: &Expectation| {
            load::holds_for_any_length(expected)
                && !(is_paced && expected.metric == Metric::Throughput.name())
        };
        let unchecked = only.expect.extract_if(.., |expected| !is_checked(expected)).collect();

        let label = own.variants[variant].label();
        let mut table = Table::calm(reparsed(&full)?, label.clone(), unchecked, is_paced)?;
        let broken = table.broken_by_extension();
        if broken.is_empty() {
            return Some(table);
        }

        full.variants[0].expect.retain(|expected| !broken.contains(expected));
        table.unchecked.extend(broken);
        Table::calm(reparsed(&full)?, label, table.unchecked, is_paced)
    }

    /// Chooses the copy, and plays a load as long as those of the incidents without a fault.
    fn calm(
        full: Scenario,
        variant: String,
        unchecked: Vec<Expectation>,
        is_paced: bool,
    ) -> Option<Table> {
        let columns = full.variants[0].expect.clone();
        if columns.is_empty() {
            return None;
        }

        let needed = last_start(&full) + focus::LATEST + load::long_fault(&full.variants[0]);
        let length = needed.max(load::end_of_load(&full));
        let mut longest = full.clone();
        load::send_until(&mut longest, length);
        let copy = SmallCopy::of(&longest.variants[0]);

        let mut table = Table {
            variant,
            columns,
            unchecked,
            rows: Vec::new(),
            is_paced,
            extended_to: None,
            fewest_copies: None,
            tested: Tested::default(),
            copy: copy.and_then(|copy| copy.apply(&full).map(|small| (copy, small))),
            full,
            foci: Vec::new(),
            runs: Vec::new(),
        };

        let mut run = table.prepare(&Schedule::without_faults(length), "no fault happens");
        let scenario = run.searched.as_ref()?;
        let outcome = run_one(scenario, 0, scenario.seed, RunOptions::default());
        table.foci = Focus::observed(&scenario.variants[0], &outcome);
        run.played = Some(Played::of(scenario, &outcome));
        table.runs.push(vec![run]);
        Some(table)
    }

    /// The expectations that hold under the file's own load, and that the longer one breaks without
    /// a fault. A consumer may keep up with a short burst, but not with minutes of it.
    fn broken_by_extension(&self) -> Vec<Expectation> {
        let longer = self.runs[0][0].played.as_ref().expect("it was played first");
        if longer.failure.is_none() {
            return Vec::new();
        }

        let own = Played::run(self.searched());
        let mut broken = Vec::new();
        for ((expected, own), longer) in self.columns.iter().zip(own.cells).zip(&longer.cells) {
            if own.passed == Some(true) && longer.passed != Some(true) {
                broken.push(expected.clone());
            }
        }
        broken
    }

    /// The records per second of the copy and of the file, if the incidents run on a copy.
    pub fn rates(&self) -> Option<[f64; 2]> {
        let (_, small) = self.copy.as_ref()?;
        Some([small, &self.full].map(|scenario| load::rate(&scenario.variants[0])))
    }

    /// The length of a fault that has to outlast the timeouts and the limits.
    pub fn long_fault(&self) -> Duration {
        load::long_fault(&self.searched().variants[0])
    }

    fn searched(&self) -> &Scenario {
        self.copy.as_ref().map_or(&self.full, |(_, small)| small)
    }

    /// Fills the table. `on_row` gets the rows in their order, each as soon as it is known.
    pub fn play(&mut self, pool: Pool<'_>, on_row: &(dyn Fn(&Row) + Sync)) {
        let planner = Planner::new(&self.searched().variants[0], &self.foci);
        let mut titles = Vec::new();
        let mut runs = Vec::new();
        for (title, schedules) in Incident::iter().filter_map(|incident| planner.plan(incident)) {
            let clause = title.say(Language::English);
            titles.push(title);
            runs.push(Vec::from_iter(schedules.iter().map(|it| self.prepare(it, &clause))));
        }
        runs[0] = self.runs.remove(0);

        let own_load = load::end_of_load(&self.full);
        let lengths = runs.iter().flatten().flat_map(|run| &run.searched).map(load::end_of_load);
        self.extended_to = lengths.max().filter(|longest| *longest > own_load);
        self.runs = play_all(runs, &titles, pool, on_row);
        self.rows = titles.iter().zip(&self.runs).map(|(it, runs)| row_of(*it, runs)).collect();

        for played in self.runs.iter().flatten().flat_map(|run| &run.played) {
            self.tested.add(played.tested.clone());
            self.fewest_copies = self.fewest_copies.into_iter().chain(played.fewest_copies).min();
        }
    }

    fn prepare(&self, schedule: &Schedule, clause: &str) -> Run {
        let full = self.copy.as_ref().and_then(|(copy, _)| {
            let faults = copy.restore(&schedule.faults);
            under(&self.full, &Schedule { faults, ..schedule.clone() }, clause)
        });
        Run {
            searched: under(self.searched(), schedule, clause),
            full,
            played: None,
            is_confirmed: self.copy.is_none(),
            has_failed_on_copy: false,
        }
    }

    /// Repeats failures of the copy at full size, until `wanted` distinct ones are confirmed or
    /// none is left. A run that passes there no longer fails its row.
    pub fn confirm(&mut self, wanted: usize, pool: Pool<'_>) {
        loop {
            let mut places = self.next_to_confirm();
            places.truncate(wanted.saturating_sub(self.failures().len()));
            if places.is_empty() {
                return;
            }

            let results = table::map(pool, places.len(), |index| {
                let (row, run) = places[index];
                self.runs[row][run].full.as_ref().map(Played::run)
            });
            for ((row, run), played) in places.into_iter().zip(results) {
                let run = &mut self.runs[row][run];
                run.played = played;
                run.is_confirmed = true;
                run.has_failed_on_copy = true;
                self.rows[row] = row_of(self.rows[row].title, &self.runs[row]);
            }
        }
    }

    /// The row and the run of one failure for each signature that is not confirmed, losses first.
    fn next_to_confirm(&self) -> Vec<(usize, usize)> {
        let confirmed = self.failures();
        let mut known = BTreeSet::from_iter(confirmed.iter().map(|(_, case)| case.key()));

        let mut places = Vec::new();
        for (row, runs) in self.runs.iter().enumerate() {
            for (number, run) in runs.iter().enumerate() {
                let Some(case) = run.case() else { continue };
                if run.full.is_some() && known.insert(case.key()) {
                    places.push((!case.loses_records(), (row, number)));
                }
            }
        }
        places.sort();
        places.into_iter().map(|(_, place)| place).collect()
    }

    /// Says why the table cannot pass, although it has no confirmed failure.
    pub fn gap(&self) -> Option<&'static str> {
        let has = |result| self.rows.iter().skip(1).any(|row| row.result == result);
        if self.rows.iter().any(Row::has_failed) && self.failures().is_empty() {
            return Some("an incident has failed on the copy, and cannot run at full size");
        }
        if has(IncidentResult::NotReached) && !has(IncidentResult::Passed) {
            return Some("no incident came about");
        }
        None
    }

    /// The first confirmed case of each distinct failure, losses first.
    pub fn failures(&self) -> Vec<(&Row, &Case)> {
        let mut known = BTreeSet::new();
        let mut failures = Vec::new();
        for row in &self.rows {
            for case in row.cases.iter().filter(|case| case.is_confirmed) {
                if known.insert(case.key()) {
                    failures.push((row, case));
                }
            }
        }
        failures.sort_by_key(|(_, case)| !case.loses_records());
        failures
    }
}

impl Case {
    /// A loss is a failure of its own, also if another expectation has given it its signature.
    fn key(&self) -> (Signature, bool) {
        (self.failure.signature.clone(), self.loses_records())
    }
}

impl Run {
    fn case(&self) -> Option<Case> {
        let scenario = self.full.as_ref().or(self.searched.as_ref())?;
        self.played.as_ref()?.case(scenario, self.is_confirmed)
    }
}

/// The faults of each incident that the variant tolerates, for a strategy that cannot run it first.
/// `turn` chooses the partitions.
pub(crate) fn schedules(own: &Scenario, turn: usize) -> Vec<Vec<Fault>> {
    let variant = &own.variants[0];
    if !has_incidents(variant) {
        return Vec::new();
    }

    let foci = Focus::assumed(own, turn);
    let planner = Planner::new(variant, &foci);
    let planned = Incident::iter().filter_map(|incident| planner.plan(incident));
    planned.flat_map(|(_, schedules)| schedules).map(|schedule| schedule.faults).collect()
}

fn has_incidents(variant: &Variant) -> bool {
    let is_used = |name: &str| variant.workloads.iter().any(|workload| workload.uses(name));
    variant.mirror.is_none()
        && !variant.has_commands()
        && variant.topics.iter().any(|topic| is_used(&topic.name))
}

/// The time of the last start, end, pause or seek of a client.
fn last_start(scenario: &Scenario) -> Duration {
    let time = |client: &Workload| client.start.max(client.last_scheduled_time());
    scenario.variants[0].workloads.iter().map(time).max().unwrap_or_default()
}

/// The scenario with the faults of a schedule, and a load that lasts until the cluster has
/// recovered from them. `None` if that is invalid.
fn under(base: &Scenario, schedule: &Schedule, clause: &str) -> Option<Scenario> {
    let Timeouts { long, recovery, .. } = Timeouts::of(&base.variants[0]);
    let seconds = (schedule.ends_at.max(last_start(base)) + recovery).as_secs_f64().ceil();
    let end = Duration::from_secs(seconds as u64);

    let mut scenario = base.clone();
    scenario.title = format!("The expectations hold when {clause}.");
    load::send_until(&mut scenario, end);
    let variant = &mut scenario.variants[0];
    variant.faults.clone_from(&schedule.faults);

    // The run ends when its clients are done. Only a producer without a rate may need the file's
    // duration for that.
    let has_flood = variant.producers().any(|(_, load, _)| load.rate.is_none() && !load.is_past);
    scenario.duration = if has_flood && base.duration.is_some() { Some(end + long) } else { None };

    // The ISR shrinks after 30 s at the earliest, and Linux writes back within 40 s. Few moments
    // fall into that window. Without writeback, every run shows what happens in it.
    let cluster = &mut variant.cluster;
    let has_window = cluster
        .writeback
        .is_some_and(|writeback| writeback.age_max() > cluster.config.replica_lag_time_max);
    if schedule.needs_old_page_cache && has_window {
        cluster.writeback = None;
        scenario.title += " Writeback is off, to show a power loss just before it.";
    }
    reparsed(&scenario)
}

/// Plays the runs of all rows that have not been played.
fn play_all(
    runs: Vec<Vec<Run>>,
    titles: &[Title],
    pool: Pool<'_>,
    on_row: &(dyn Fn(&Row) + Sync),
) -> Vec<Vec<Run>> {
    let mut jobs = BTreeMap::new();
    for (row, runs) in runs.iter().enumerate() {
        for (number, run) in runs.iter().enumerate().filter(|(_, run)| run.played.is_none()) {
            jobs.extend(run.searched.clone().map(|scenario| ((row, number), scenario)));
        }
    }
    let jobs = Vec::from_iter(jobs);

    let progress = Mutex::new(Progress { runs, rows_shown: 0 });
    lock(&progress).show_finished(titles, on_row);
    pool(jobs.len(), &|job| {
        let ((row, number), scenario) = &jobs[job];
        let played = Played::run(scenario);

        let mut progress = lock(&progress);
        progress.runs[*row][*number].played = Some(played);
        progress.show_finished(titles, on_row);
    });
    std::mem::take(&mut lock(&progress).runs)
}

struct Progress {
    runs: Vec<Vec<Run>>,
    rows_shown: usize,
}

impl Progress {
    fn show_finished(&mut self, titles: &[Title], on_row: &dyn Fn(&Row)) {
        let is_finished = |run: &Run| run.played.is_some() || run.searched.is_none();
        while let Some(runs) = self.runs.get(self.rows_shown)
            && runs.iter().all(is_finished)
        {
            on_row(&row_of(titles[self.rows_shown], runs));
            self.rows_shown += 1;
        }
    }
}

fn row_of(title: Title, runs: &[Run]) -> Row {
    if runs.is_empty() {
        return Row::empty(title, IncidentResult::Excluded);
    }

    let is_played = runs.iter().all(|run| run.played.is_some());
    let result = if is_played { IncidentResult::Passed } else { IncidentResult::NotReached };
    let mut row = Row::empty(title, result);
    for run in runs {
        if let Some(played) = &run.played {
            row.add(played, run.case());
        }
    }
    row.cases.sort_by_key(|case| Reverse(case.failed.first().map(Cell::gravity)));
    row.fails_only_on_copy = !row.has_failed() && runs.iter().any(|run| run.has_failed_on_copy);
    row
}
