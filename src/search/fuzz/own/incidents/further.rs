//! Repeats the runs of an outage whose waits have passed, but not by much.
//!
//! A client that has lost a broker asks another one by chance, which may be silent too. That costs
//! a whole timeout each time, and no condition can wait for it. It depends on the seed, and on the
//! connections that the client has at that moment, so each repetition changes both.

use std::time::Duration;

use faultline_scenario::FaultKind;
use faultline_trial::{Status, Workers};
use faultline_verdict::{ExpectationReport, Metric};

use super::plan::Planned;
use super::stage::{IncidentRun, Stage};
use super::{Incident, Title};
use crate::own::conditions::Conditions;

/// With seven, one table of 25 misses a harm that one run in three shows in a single rack. Rarer
/// harm is often missed, so the answer [names the close waits](super::Row::close_waits).
const REPETITIONS: u32 = 7;

/// The next table takes the next seed, so the seeds of the repetitions are this far apart.
const SEED_STEP: u64 = 1_000;

/// Each repetition begins so much later than the last. It is no multiple of a usual interval.
const TIME_STEP: Duration = Duration::from_millis(2_900);

/// A schedule with the runs that it has had.
pub(super) struct Played<'a> {
    pub stage: &'a Stage,
    pub planned: &'a Planned,
    pub runs: Vec<IncidentRun>,
}

/// Whether a row is an outage that closes no connection, so that its brokers are silent.
pub(super) fn is_repeated(title: Title) -> bool {
    use FaultKind::{Isolate, Pause, PowerLoss};
    matches!(title.name, Incident::Outage | Incident::FrozenServers)
        && matches!(title.struck_by, Some(PowerLoss | Isolate | Pause))
}

/// The further runs of a row. A schedule gets them until each of its close limits is broken.
pub(super) fn runs(row: &[Played<'_>], clause: &str, workers: &Workers) -> Vec<IncidentRun> {
    let mut further = vec![Vec::new(); row.len()];
    for nth in 1..=REPETITIONS {
        let runs_of = |index: usize| Vec::from_iter(row[index].runs.iter().chain(&further[index]));
        let all = Vec::from_iter((0..row.len()).flat_map(runs_of));

        // The failure of a copy may not recur at full size. So it ends the repetitions of other
        // schedules only if the row is red anyway.
        let is_red = all.iter().any(|run| run.trial.status() == Status::Failed);
        let mut open = Vec::from_iter(0..row.len());
        open.retain(|&index| {
            let witnesses = if is_red { &all } else { &runs_of(index) };
            let mut limits = row[index].runs.iter().flat_map(close_limits);
            limits.any(|limit| !witnesses.iter().any(|run| breaks(run, limit)))
        });

        let repeated = workers.map(&open, |&index| repeat(&row[index], nth, clause));
        for (index, runs) in open.into_iter().zip(repeated) {
            further[index].extend(runs);
        }
    }
    further.concat()
}

fn repeat(
    Played { stage, planned, runs }: &Played<'_>,
    nth: u32,
    clause: &str,
) -> Vec<IncidentRun> {
    let mut stage = Stage::clone(stage);
    stage.setup.base.seed = stage.setup.base.seed.wrapping_add(u64::from(nth) * SEED_STEP);

    // The file's own load may end before a later moment.
    let is_extended = stage.setup.conditions != Conditions::OwnLoad;
    let time = if is_extended { TIME_STEP * nth } else { Duration::ZERO };

    // If the first seed has needed the long schedule too, the short one would only cost time.
    let has_needed_long = runs.len() > 1;
    let first = if has_needed_long { &planned.long } else { &planned.short };
    let [short, long] = [first, &planned.long].map(|schedule| schedule.later_by(time));

    // The faults were aimed by the first seed, so a miss here takes nothing from its row.
    let runs = stage.play(&Planned { short, long }, clause).into_iter().flatten();
    let telling = runs.filter(|run| run.is_complete || run.trial.status() != Status::Passed);
    telling.map(|run| IncidentRun { aim: None, ..run }).collect()
}

/// A run's limits on waits that are broken, or that two more timeouts of a request would break.
pub(super) fn close_limits(run: &IncidentRun) -> Vec<&ExpectationReport> {
    let clients = &run.trial.scenario().variants[0].workloads;
    let of_writers = clients.iter().filter_map(|it| Some(it.writer_config()?.produce_deadline()));
    let of_readers = clients.iter().filter_map(|it| Some(it.consumer_config()?.request_timeout));
    let Some(timeout) = of_writers.chain(of_readers).max() else { return Vec::new() };

    let is_close = |limit: &&ExpectationReport| {
        let unlucky = limit.measured.map(|ms| ms + 2 * timeout.as_millis() as u64);
        limit.metric.is_some_and(Metric::is_time)
            && unlucky.is_some_and(|ms| !limit.compare.holds(ms, limit.value))
    };
    run.trial.report().conclusion.expectations.iter().filter(is_close).collect()
}

fn breaks(run: &IncidentRun, limit: &ExpectationReport) -> bool {
    let key = |it: &ExpectationReport| (it.name, it.view, it.value);
    let mut own = run.trial.report().conclusion.expectations.iter();
    own.any(|own| key(own) == key(limit) && own.has_failed())
}
