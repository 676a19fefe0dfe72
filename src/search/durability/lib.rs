//! Finds out what each value of `acks` loses, which one to choose, and what it costs.
//!
//! This crate plans and makes the runs, and has no words. Begin reading at `choice.rs`.
//!
//! A [`Situation`] says what must be survived, and its [`Choice`] has the cheapest setting for
//! that.
//!
//! A user's file with `[tolerate]` is one situation, and gets the incidents of `faultline fuzz`
//! under each setting, and random moments of those that lose ([`IncidentLoss`]).
//!
//! All other plans have cells. A [`Cell`] is one of seven fixed incidents under one setting, which
//! [`Plan`] runs under the same load with several seeds. [`faultline_explore`] finds the fewest
//! failures that lose a record.

mod choice;
mod cluster;
mod columns;
mod defect;
mod demand;
mod load;
mod moments;
mod promise;
mod situation;

use std::time::Duration;

pub use choice::{Choice, FailedRun, Incidents, SettingTrial, Step};
pub use cluster::{ACKS_1, AS_WRITTEN, Cluster, FLUSH, MIN_ISR_2, SETTINGS, WITHOUT_ELR};
pub use columns::{INCIDENTS, LAG_MS, LOAD_S, ZONE_POWER_LOSS, is_milder, stretch};
use columns::{LEADER_ALONE, Targets};
pub use defect::Loss;
use faultline_checker::RunOutcome;
use faultline_explore::{Explored, Options, Outcome, Space};
use faultline_fuzz::load::rate;
use faultline_runner::run::{RunOptions, run_one};
use faultline_runner::table::{self, Pool, Runs};
use faultline_scenario::{
    ProduceLoad, Rate, Role, Scenario, ScenarioError, Topic, Variant, Workload,
};
use faultline_trial::Trials;

pub use demand::Demand;
use faultline_verdict::{CheckedRun, Harm, Mode, count_records};
use faultline_world::Time;
pub use load::{LoadPoint, MEASURED};
pub use moments::{IncidentLoss, Moment, Series};
pub use promise::{Need, need_of};
use serde::{Deserialize, Serialize};
pub use situation::Situation;

/// No setting survives the loss of all three replicas, so the search ends there.
const REPLICAS: i16 = 3;

/// The effort that a report takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Depth {
    /// The runs of each cell.
    pub seeds: u64,
    /// The random schedules of a situation.
    pub drawn: u64,
    /// The random moments of each incident that loses records of a user's file.
    pub moments: u64,
    /// See [`Options::schedules`].
    pub schedules: usize,
    pub samples: usize,
}

impl Depth {
    /// Less than a processor minute. The search only draws samples.
    pub const QUICK: Depth =
        Depth { seeds: 5, drawn: 10, moments: 20, schedules: 100, samples: 128 };
    /// Enough for all schedules with two failures.
    pub const DEEP: Depth =
        Depth { seeds: 20, drawn: 200, moments: 20, schedules: 400_000, samples: 5_000 };
}

/// The records that the logs hold on disk when a run begins.
const PAST_RECORDS: u64 = 100;

/// Longer sessions would make every run too long.
const STRETCH_MAX: u64 = 20;

const CHECKED: &str = "the plan has tried each setting";

/// The user's cluster, ready to be run.
pub struct Plan {
    /// The cluster and its clients, as the user has described them.
    pub written: Scenario,
    /// The same with a load of equal length for all settings.
    pub full: Scenario,
    /// The same for the cells. It is a small copy if the load is large. Its notes are remarks on
    /// the user's files.
    pub base: Scenario,
    /// Whether the topics and producers come from a user's scenario.
    pub has_own_load: bool,
    pub kafka: String,
    pub demand: Option<Demand>,
}

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error(
        "the first producer needs a rate, and a topic with three replicas; `faultline assess` \
         takes other clusters"
    )]
    Unfit,
    #[error("the incidents need a broker.session.timeout.ms of at most three minutes")]
    SessionTooLong,
    #[error("the files have mistakes")]
    Files(ScenarioError),
}

/// Everything that was measured. `report.json` contains it, and the other files follow from it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Results {
    pub schema: u32,
    /// The command line that gives these results.
    pub command: String,
    /// The seeds of each cell.
    pub seeds: u64,
    /// Latency against load, ordered by setting and then by rate.
    pub load: Vec<LoadPoint>,
    /// The search of each setting.
    pub searches: Vec<Explored>,
    pub choices: Vec<Choice>,
    /// Ordered by setting and then by incident.
    pub cells: Vec<Cell>,
}

/// The results of one incident under one setting.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Cell {
    pub setting: String,
    pub incident: String,
    /// The runs that finished, and in which the incident happened or records were lost.
    pub runs: Vec<RunMetrics>,
    pub unfinished: u64,
    /// A loss through a known defect, if none of `runs` has lost records.
    pub defect: Option<Loss>,
}

/// The metrics of one run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RunMetrics {
    pub seed: u64,
    /// Acknowledged records that are lost although nobody deleted them. With acks=0, the records
    /// that are missing.
    pub lost: u64,
    /// The time in which the load writes so many records.
    pub lost_ms: u64,
    /// Whether even the oldest record is lost.
    pub loses_all: bool,
    /// Whether Kafka should have kept the lost records with these settings.
    pub is_bug: bool,
    /// The longest time for which a producer waited for an acknowledgement, if above a second.
    pub outage_ms: u64,
}

impl RunMetrics {
    fn of(scenario: &Scenario, outcome: &RunOutcome) -> RunMetrics {
        let (counts, loss) = count_records(&scenario.variants[0], outcome);
        let lost = counts.lost_or_unreadable;
        let oldest = outcome
            .timeline
            .records()
            .min_by_key(|record| (record.written.is_none(), record.written));
        RunMetrics {
            seed: outcome.seed,
            lost,
            lost_ms: time_to_write_ms(lost, scenario),
            loses_all: lost > 0 && oldest.is_some_and(|record| !record.is_read_back),
            is_bug: loss.is_some_and(|ruling| ruling.is_bug()),
            outage_ms: outcome.timeline.longest_write_outage().as_millis() as u64,
        }
    }
}

impl Results {
    /// Whether every trial has a result. That of a user's own settings also needs some evidence.
    pub fn is_checked(&self) -> bool {
        let mut trials = self.choices.iter().flat_map(Choice::all_trials);
        trials.all(|trial| {
            let lacks_evidence = trial.setting == AS_WRITTEN && trial.survived == 0;
            trial.violation.is_some() || (trial.unchecked == 0 && !lacks_evidence)
        })
    }

    /// Whether a user's file loses more records than it allows, with its own settings.
    pub fn loses_as_written(&self) -> bool {
        let mut own = self.choices.iter().filter_map(|choice| choice.as_written.as_ref());
        own.any(|(trial, _)| trial.violation.as_ref().is_some_and(|violation| violation.is_loss))
    }
}

impl Cell {
    pub fn name(&self) -> String {
        format!("{}-{}", self.incident, self.setting)
    }

    pub fn losing(&self) -> impl Iterator<Item = &RunMetrics> {
        self.runs.iter().filter(|run| run.lost > 0)
    }

    pub fn loses(&self) -> bool {
        self.losing().next().is_some()
    }

    /// Whether any run shows what the incident does.
    pub fn is_known(&self) -> bool {
        !self.runs.is_empty()
    }

    /// Whether a cell that loses nothing otherwise does so through a known defect.
    pub fn has_defect(&self) -> bool {
        self.defect.is_some()
    }
}

impl Plan {
    /// # Errors
    /// The files have mistakes, or describe a cluster that these incidents do not fit.
    pub fn of(cluster: &Cluster<'_>) -> Result<Plan, PlanError> {
        let (mut base, kafka) = cluster.read().map_err(PlanError::Files)?;
        let stretch = stretch(&base.variants[0]);
        if stretch > STRETCH_MAX {
            return Err(PlanError::SessionTooLong);
        }

        let written = base.clone();
        write_for(&mut base.variants[0], LOAD_S * stretch);
        for workload in &mut base.variants[0].workloads {
            let Role::Producer { load, config, .. } = &mut workload.role else { continue };
            if !config.transactional_id.is_empty() {
                config.transactional_id.clear();
                let plain = ProduceLoad::plain(0, None);
                load.transaction = plain.transaction;
                load.aborts = plain.aborts;
                base.notes
                    .push("transactional.id is left out, because it needs acks=all".to_owned());
            }
        }

        let (producer, _) = measured(&base.variants[0]).ok_or(PlanError::Unfit)?;
        let producer = producer.clone();
        if cluster.scenario.is_none() {
            base.variants[0].workloads.push(in_the_past(producer));
        }

        let demand = cluster.demand().map_err(PlanError::Files)?;
        let full = base.clone();
        let trials = Trials::up_to(&full.variants[0]);
        if demand.is_none()
            && let Some(small) = trials.copy_of(&full)
        {
            let rate = rate(&small.variants[0]);
            base.variants = small.variants;
            base.notes.push(format!("the cells run on a copy with {rate:.0} records a second"));
        }
        let has_own_load = cluster.scenario.is_some();
        let plan = Plan { written, full, base, has_own_load, kafka, demand };

        // Each setting and each situation must give a valid scenario, which later steps rely on.
        for setting in 0..=FLUSH.max(plan.settings().saturating_sub(1)) {
            with_faults(&plan.base, setting, "A trial.", "").map_err(PlanError::Files)?;
        }
        for situation in plan.situations() {
            let scenario = plan.in_situation(situation, MIN_ISR_2);
            with_faults(&scenario, MIN_ISR_2, "A trial.", "").map_err(PlanError::Files)?;
        }
        Ok(plan)
    }

    /// The number of rows of cells. A cluster without eligible leader replicas needs no row for
    /// that, and a file with `[tolerate]` has its own table instead.
    pub fn settings(&self) -> usize {
        if self.demand.is_some() {
            return 0;
        }
        if self.has_elr() { SETTINGS.len() } else { WITHOUT_ELR }
    }

    pub fn has_elr(&self) -> bool {
        self.base.variants[0].cluster.config.eligible_leader_replicas_version > 0
    }

    /// Makes the runs of the cells of one setting.
    pub fn row(&self, setting: usize, depth: Depth, pool: Pool<'_>) -> Vec<Cell> {
        let places = Vec::from_iter((0..INCIDENTS.len()).map(|incident| (setting, incident)));
        let scenarios =
            Vec::from_iter(places.iter().map(|&(row, incident)| self.scenario(row, incident).0));

        // A run without a loss counts only if its incident really happened.
        let metrics = |index: usize, outcome: &RunOutcome| {
            let scenario = &scenarios[index];
            let (_, incident) = places[index];
            let run = RunMetrics::of(scenario, outcome);
            let counts = run.lost > 0 || has_happened(INCIDENTS[incident].name, scenario, outcome);
            if counts { Some(run) } else { None }
        };
        let all = table::measure(
            pool,
            scenarios.iter().map(|scenario| (scenario, 0)),
            depth.seeds,
            metrics,
        );

        let mut cells = Vec::new();
        for ((row, incident), Runs { finished, unfinished }) in places.into_iter().zip(all) {
            let finished: Vec<RunMetrics> = finished.into_iter().flatten().collect();
            let has_kept_all = finished.iter().all(|run| run.lost == 0);
            let defect = if has_kept_all { self.loss_by_defect(row, incident) } else { None };
            cells.push(Cell {
                setting: SETTINGS[row].name.to_owned(),
                incident: INCIDENTS[incident].name.to_owned(),
                runs: finished,
                unfinished,
                defect,
            });
        }
        cells
    }

    /// Searches for the smallest loss under one setting.
    pub fn search(&self, setting: usize, depth: Depth, pool: Pool<'_>) -> Explored {
        let schedules = Some(depth.schedules);
        let samples = Some(depth.samples);
        let options = Options { schedules, samples, ..Options::up_to(REPLICAS as usize) };
        let scenario = self.three_records(setting);

        let space = Space::of(&scenario, 0, options);
        space.conclude(
            &space.search_for(&Outcome::Lost, pool),
            &format!("losses/{}-", SETTINGS[setting].name),
        )
    }

    /// The cluster under one setting, with one partition to which one producer sends three records.
    pub fn three_records(&self, setting: usize) -> Scenario {
        let mut small = Scenario { matrix: Vec::new(), ..self.base.clone() };
        let variant = &mut small.variants[0];

        let (producer, _) = measured(variant).expect(CHECKED);
        let mut producer = producer.clone();
        if let Role::Producer { load, .. } = &mut producer.role {
            let plain = ProduceLoad::plain(3, Some(Rate::per_second(5)));
            *load = ProduceLoad { keys: load.keys.map(|_| 3), ..plain };
            producer.start = Duration::ZERO;
        }

        variant.topics.retain(|topic| producer.uses(&topic.name));
        variant.topics[0].partitions = 1;
        variant.topics[0].replicas.truncate(1);

        // Links and clocks may name the other clients.
        variant.cluster.links.clear();
        variant.cluster.clocks.clear();
        variant.workloads = vec![producer];

        SETTINGS[setting].apply(variant);
        faultline_trial::single(&small, 0).expect("a part of a valid scenario is valid")
    }

    /// The scenario of a cell, and the text of its file. The seed draws its moments.
    pub fn scenario(&self, setting: usize, incident: usize) -> (Scenario, String) {
        let incident = &INCIDENTS[incident];
        let targets = Targets::of(&self.base.variants[0]);
        let faults = (incident.faults)(&targets, &incident.times) + &targets.lag();
        let title = format!("The cell {} of the row {}.", incident.name, SETTINGS[setting].name);
        with_faults(&self.base, setting, &title, &faults).expect(CHECKED)
    }
}

/// The failure mode of a run's `harm`, or else its first one, if that is known.
pub fn mode_of(scenario: &Scenario, seed: u64, harm: Option<Harm>) -> Option<Mode> {
    let report = CheckedRun::of(scenario, 0, &run_one(scenario, 0, seed, RunOptions::default()));
    report.modes.iter().find(|occurrence| harm.is_none_or(|harm| occurrence.harm == harm))?.mode
}

fn time_to_write_ms(records: u64, scenario: &Scenario) -> u64 {
    (records as f64 * 1e3 / rate(&scenario.variants[0])).round() as u64
}

/// Whether all faults of an incident have fired, and have done what its name says.
fn has_happened(incident: &str, scenario: &Scenario, outcome: &RunOutcome) -> bool {
    let variant = &scenario.variants[0];
    let have_all_fired = outcome.faults.len() == variant.faults.len();
    have_all_fired && (incident != LEADER_ALONE || has_leader_failed_alone(variant, outcome))
}

/// Whether the first leader was the only member of the ISR when it lost power in [`LEADER_ALONE`].
fn has_leader_failed_alone(variant: &Variant, outcome: &RunOutcome) -> bool {
    // The second fault of that incident is the power loss.
    let Some(power_loss) = outcome.faults.iter().find(|fault| fault.index == 1) else {
        return false;
    };
    let failed_at = outcome.started_at + power_loss.at.since(Time::ZERO);

    let (_, topic) = measured(variant).expect(CHECKED);
    let partition = format!("{}-0", topic.name);
    let states = outcome.timeline.leaderships().iter();
    let mut states = states.filter(|state| state.partition.name.as_str() == partition);

    let first_leader = states.clone().find_map(|state| state.leader);
    let last = states.rfind(|state| state.from.at < failed_at);
    last.is_some_and(|state| state.leader == first_leader && state.isr.len() == 1)
}

/// Applies a setting and adds faults. The scenario is parsed from its text, so that a file with
/// that text gives the same runs.
fn with_faults(
    base: &Scenario,
    setting: usize,
    title: &str,
    faults: &str,
) -> Result<(Scenario, String), ScenarioError> {
    let mut scenario = Scenario { title: title.to_owned(), matrix: Vec::new(), ..base.clone() };
    SETTINGS[setting].apply(&mut scenario.variants[0]);
    let text = faultline_scenario::render(&scenario, &[]) + faults;
    Ok((faultline_scenario::parse("cell", "", &text)?, text))
}

/// Lets each producer that has a rate write for so long.
fn write_for(variant: &mut Variant, seconds: u64) {
    for workload in &mut variant.workloads {
        if let Role::Producer { load, .. } = &mut workload.role
            && let Some(rate) = load.rate
        {
            load.records = (rate.records_per_second() * seconds as f64).ceil() as u64;
        }
    }
}

/// A copy of a producer that writes old records. A real broker does not return from a power loss
/// with an empty log.
fn in_the_past(mut producer: Workload) -> Workload {
    if let Role::Producer { load, .. } = &mut producer.role {
        producer.name = "producer-past".to_owned();
        producer.start = Duration::ZERO;
        *load = ProduceLoad {
            is_past: true,
            keys: load.keys,
            ..ProduceLoad::plain(PAST_RECORDS, None)
        };
    }
    producer
}

/// The first producer with a rate, if its topic has three replicas.
pub fn measured(variant: &Variant) -> Option<(&Workload, &Topic)> {
    let has_rate = |workload: &&Workload| workload.load().is_some_and(|load| load.rate.is_some());
    let producer = variant.workloads.iter().find(has_rate)?;
    let topic = variant.topics.iter().find(|topic| producer.uses(&topic.name))?;
    if topic.replication_factor == REPLICAS { Some((producer, topic)) } else { None }
}
