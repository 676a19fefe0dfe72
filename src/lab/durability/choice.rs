//! Finds the cheapest setting for each situation.
//!
//! A few drawn schedules would let a weak setting pass by luck. So a setting first meets every
//! incident, as far as `[tolerate]` admits it, and then the schedules of `faultline fuzz`.

use std::time::Duration;

use faultline_explore::Explored;
use faultline_fuzz::{Profile, generate, known, shrink};
use faultline_judge::Class;
use faultline_report::{Figure, JudgedRun};
use faultline_runner::run::{RunOptions, run_one};
use faultline_runner::table::{self, Pool};
use faultline_scenario::{FaultKind, Scenario};
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::cluster::{FLUSH, SETTINGS};
use super::incidents::{
    self, CUT_AND_POWER_LOSS, FOR_OWN_FILES, Incident, LOAD_S, PAIR_POWER_LOSS, Targets, Times,
    is_milder, stretch,
};
use super::situation::{Situation, forbid_unclean_elections, no_loss};
use super::{CHECKED, Depth, Plan, Run, rate, with_faults, write_for};

/// A user's file is the only row of its table, so it gets this many times the drawn schedules.
const OWN_EFFORT: u64 = 5;
/// Each round aims the incidents at another partition and another rack.
const OWN_ROUNDS_MIN: u64 = 3;
/// The usual situations have one partition, and zones that are all alike.
const USUAL_ROUNDS: u64 = 2;
/// A long incident outlasts the default `delivery.timeout.ms` and `metadata.max.age.ms`.
const LONG_S: u64 = 360;
/// Under a high load it is shorter, so that its run takes only seconds.
const LONG_RECORDS_MAX: f64 = 100_000.0;

/// The settings that were tried in one situation.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Choice {
    pub situation: Situation,
    /// From the cheapest. All except the last have failed.
    pub trials: Vec<Trial>,
    /// The mildest incidents that lose records without `[tolerate]`, if the last trial has passed.
    pub loses_in: Vec<String>,
}

/// The runs of one setting in one situation.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Trial {
    pub setting: String,
    /// The runs in which a failure happened and all expectations were met.
    pub survived: u64,
    /// The runs that did not finish, showed a bug, or could not check an expectation.
    pub unjudged: u64,
    pub breach: Option<Breach>,
}

/// A run that has failed an expectation.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Breach {
    pub metric: String,
    pub found: String,
    /// `None` for a schedule that a search has found.
    pub incident: Option<String>,
    pub known_defects: Vec<String>,
    /// Whether records were lost after a power loss, and no defect explains that.
    pub may_need_flush: bool,
    /// The text of its scenario, with its seed.
    pub scenario: String,
}

impl Choice {
    /// The setting that has met the situation, whatever it costs.
    pub fn met_by(&self) -> Option<usize> {
        let last = self.trials.last()?;
        let is_tested = last.survived > 0 || self.situation == Situation::SomeLoss;
        if last.breach.is_some() || last.unjudged > 0 || !is_tested {
            return None;
        }
        SETTINGS.iter().position(|setting| setting.name == last.setting)
    }
}

enum Outcome {
    Survived,
    /// No failure came in time, or an accepted defect did the damage.
    Untested,
    Unjudged,
    Breached(Breach),
}

impl Trial {
    fn add(&mut self, outcomes: Vec<Outcome>) {
        for outcome in outcomes {
            match outcome {
                Outcome::Survived => self.survived += 1,
                Outcome::Untested => {}
                Outcome::Unjudged => self.unjudged += 1,
                Outcome::Breached(breach) => {
                    self.breach.get_or_insert(breach);
                }
            }
        }
    }
}

impl Plan {
    /// Measures [`Results::choices`](super::Results::choices). `searches` has the search of each
    /// setting, or is empty.
    pub fn choices(&self, searches: &[Explored], depth: Depth, pool: Pool<'_>) -> Vec<Choice> {
        self.choices_with(searches, depth, pool, &|_, _| ())
    }

    /// The same, and `on_trial` gets each trial as soon as it is done.
    pub fn choices_with(
        &self,
        searches: &[Explored],
        depth: Depth,
        pool: Pool<'_>,
        on_trial: &dyn Fn(&Choice, &Trial),
    ) -> Vec<Choice> {
        let situations = self.situations().into_iter();
        situations
            .map(|situation| self.choose(situation, searches, depth, pool, on_trial))
            .collect()
    }

    fn choose(
        &self,
        situation: Situation,
        searches: &[Explored],
        depth: Depth,
        pool: Pool<'_>,
        on_trial: &dyn Fn(&Choice, &Trial),
    ) -> Choice {
        let mut choice = Choice { situation, trials: Vec::new(), loses_in: Vec::new() };
        for &setting in self.candidates(situation) {
            if let Some(cheaper) = choice.trials.last() {
                let Some(breach) = &cheaper.breach else { break };
                // Flushing also shifts all timing, so it could dodge any other breach by luck.
                if setting == FLUSH && !breach.may_need_flush {
                    break;
                }
            }

            let trial = self.trial(situation, setting, searches.get(setting), depth, pool);
            // Where some loss is fine, nothing has to be tried.
            if situation != Situation::SomeLoss {
                on_trial(&choice, &trial);
            }
            choice.trials.push(trial);
        }

        if let Some(setting) = choice.met_by() {
            choice.loses_in = self.losing_incidents(situation, setting, pool);
        }
        choice
    }

    fn trial(
        &self,
        situation: Situation,
        setting: usize,
        search: Option<&Explored>,
        depth: Depth,
        pool: Pool<'_>,
    ) -> Trial {
        let name = SETTINGS[setting].name.to_owned();
        let mut trial = Trial { setting: name, survived: 0, unjudged: 0, breach: None };
        let scenario = self.in_situation(situation, setting);
        if scenario.variants[0].expect.is_empty() {
            return trial;
        }

        let is_own = situation == Situation::Yours;
        let rounds = if is_own { depth.seeds.max(OWN_ROUNDS_MIN) } else { USUAL_ROUNDS };
        let mut incidents = incidents::all().collect_vec();
        if is_own {
            incidents.extend(FOR_OWN_FILES);
        }
        for round in 0..rounds {
            trial.add(table::map(pool, incidents.len(), |index| {
                let incident = incidents[index];
                match aimed(&scenario, setting, incident, round) {
                    Some(schedule) => judge(&schedule, Some(incident)),
                    None => Outcome::Untested,
                }
            }));
            if trial.breach.is_some() {
                return trial;
            }
        }

        if let Some(seconds) = self.long_incident_s() {
            trial.add(table::map(pool, incidents.len(), |index| {
                judge_prolonged(&scenario, setting, incidents[index], seconds)
            }));
            if trial.breach.is_some() {
                return trial;
            }
        }

        // The search for the fewest failures has stayed within the user's `[tolerate]`.
        let forbids_loss = self.demand.as_ref().is_some_and(|demand| !demand.allows_loss());
        if forbids_loss && let Some(loss) = search.and_then(|search| search.losses.first()) {
            let mut witness =
                faultline_scenario::parse("loss", "", &loss.scenario).expect("it has run before");
            witness.variants[0].expect = vec![no_loss()];
            forbid_unclean_elections(&mut witness.variants[0]);
            trial.add(vec![judge(&witness, None)]);
        }

        let drawn = if is_own { depth.attacks * OWN_EFFORT } else { depth.attacks };
        trial.add(table::map(pool, drawn as usize, |index| {
            judge(&generate::schedule(&scenario, Profile::All, index as u64 + 1), None)
        }));
        trial
    }

    /// `[tolerate]` does not limit the length of a fault, so the user's limits also meet incidents
    /// of this length. `None` if no limit depends on it.
    pub(crate) fn long_incident_s(&self) -> Option<u64> {
        if !self.demand.as_ref()?.depends_on_length() {
            return None;
        }

        let variant = &self.base.variants[0];
        let affordable = (LONG_RECORDS_MAX / rate(variant)) as u64;
        Some(affordable.min(LONG_S).max(LOAD_S * stretch(variant)))
    }

    /// Measures [`Choice::loses_in`].
    fn losing_incidents(
        &self,
        situation: Situation,
        setting: usize,
        pool: Pool<'_>,
    ) -> Vec<String> {
        let mut scenario = self.in_situation(situation, setting);
        scenario.variants[0].tolerance = None;

        let mut losing: Vec<String> = Vec::new();
        for incident in incidents::all() {
            if losing.iter().any(|other| is_milder(other, incident.name)) {
                continue;
            }

            let losses = table::map(pool, USUAL_ROUNDS as usize, |round| {
                let schedule = aimed(&scenario, setting, incident, round as u64)
                    .expect("every kind is allowed");
                let outcome = run_one(&schedule, 0, schedule.seed, RunOptions::default());
                Run::of(&schedule, &outcome).lost
            });
            if losses.iter().any(|lost| *lost > 0) {
                losing.push(incident.name.to_owned());
            }
        }
        losing
    }
}

/// The scenario under one incident. `None` if that has a kind of fault that is not tolerated. The
/// runner delays or drops the faults that exceed the budget.
fn aimed(base: &Scenario, setting: usize, incident: &Incident, round: u64) -> Option<Scenario> {
    let tolerance = base.variants[0].tolerance.as_ref();
    let targets = Targets::nth(&base.variants[0], round as usize);
    let mut faults = (incident.faults)(&targets, &incident.times);
    if tolerance.is_none_or(|tolerance| tolerance.kinds.contains(&FaultKind::Slow)) {
        faults += &targets.lag();
    }

    let (mut scenario, _) = with_faults(base, setting, &base.title, &faults).expect(CHECKED);
    scenario.seed = round + 1;
    let variant = &mut scenario.variants[0];
    let is_allowed = |fault| tolerance.is_none_or(|tolerance| tolerance.allows(fault, variant));
    if !variant.faults.iter().all(is_allowed) {
        return None;
    }

    // The ISR shrinks after 30 s at the earliest, and Linux writes back within 40 s. Few
    // moments fall into that window. Without writeback, every run shows what happens in it.
    let cluster = &mut variant.cluster;
    let has_window = cluster
        .writeback
        .is_some_and(|writeback| writeback.age_max() > cluster.config.replica_lag_time_max);
    if [CUT_AND_POWER_LOSS, PAIR_POWER_LOSS].contains(&incident.name) && has_window {
        cluster.writeback = None;
        scenario.title += " Writeback is off, to show a power loss just before it.";
    }
    Some(scenario)
}

/// Lets an incident and the load last for so many seconds.
fn judge_prolonged(base: &Scenario, setting: usize, incident: &Incident, seconds: u64) -> Outcome {
    let mut scenario = base.clone();
    scenario.duration = base.duration.map(|usual| usual + Duration::from_secs(seconds));
    write_for(&mut scenario.variants[0], seconds);

    let lasts = seconds / stretch(&base.variants[0]);
    let times = Times { lasts: [lasts, lasts + 1], ..incident.times };
    match aimed(&scenario, setting, &Incident { times, ..*incident }, 0) {
        Some(schedule) => judge(&schedule, Some(incident)),
        None => Outcome::Untested,
    }
}

/// Runs a schedule, and judges it as `faultline fuzz` does.
fn judge(schedule: &Scenario, incident: Option<&Incident>) -> Outcome {
    let variant = &schedule.variants[0];
    let outcome = run_one(schedule, 0, schedule.seed, RunOptions::default());
    let report = JudgedRun::figures(schedule, 0, &outcome);
    let fired = outcome.faults.iter().map(|fault| &variant.faults[fault.index]);
    let kinds = fired.filter_map(|fault| FaultKind::of(fault, variant)).collect_vec();

    let expectations = &report.conclusion.expectations;
    let (failure, defects) = known::judge(schedule, &report, Class::Bug);
    let Some(failure) = failure else {
        let has_failure = kinds.iter().any(|kind| kind.is_counted());
        let is_met = expectations.iter().all(|claim| claim.is_checked() && !claim.has_failed());
        return if has_failure && is_met { Outcome::Survived } else { Outcome::Untested };
    };
    let Some(failed) = expectations.iter().find(|claim| claim.has_failed()) else {
        return Outcome::Unjudged;
    };

    let admitted = shrink::as_admitted(schedule, &outcome);
    let causes = failed.known_defects.iter().map(|cause| cause.name().to_owned());
    Outcome::Breached(Breach {
        metric: failed.subject(),
        found: failed.found(),
        incident: incident.map(|incident| incident.name.to_owned()),
        known_defects: causes.chain(defects.iter().map(|defect| defect.to_string())).collect(),
        may_need_flush: failed.figure == Some(Figure::Lost)
            && failed.known_defects.is_empty()
            && shrink::is_no_bug(&failure)
            && kinds.contains(&FaultKind::PowerLoss),
        scenario: faultline_scenario::render(admitted.as_ref().unwrap_or(schedule), &[]),
    })
}
