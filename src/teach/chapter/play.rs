//! Runs each position of a chapter's handle, and checks the sentences against these runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_protocol::BrokerId;
use faultline_run_report::player::{Change, Scene, Stop, Tab, Texts};
use faultline_run_report::{CheckedRun, value_text};
use faultline_runner::run::{RunOptions, run_one};
use faultline_runner::table::{self, Pool};
use faultline_scenario::{
    Action, NetworkAction, ProcessAction, Scenario, Target, When, with_overrides,
};
use faultline_timeline::progress::Progress;
use serde::Serialize;

use super::numbers::{Claim, Fates, Passage, lost_acks};
use super::{Chapter, Positions, Strip};
use crate::lesson::{LessonError, fill_in, placeholders, scene_of};

/// The harms that a bar counts. Each is a metric, and a set of records of [`Fates`].
const MISSING: [&str; 2] = ["lost", "skipped"];
const REPEATED: [&str; 2] = ["duplicated", "reprocessed"];
/// The number of positions of a strip that harm a record.
const HARMFUL: &str = "harmful";
/// The picture and its numbers are those from so long before the fault.
const INSTANT: Duration = Duration::from_micros(1);

/// A chapter with all its runs. `js/data.js` has its JavaScript type.
#[derive(Clone, Debug, Serialize)]
pub struct Played {
    pub name: String,
    pub title: Texts,
    /// The label of a position, with `{}` in place of its entry in `labels`.
    pub handle: Texts,
    pub labels: Vec<String>,
    pub is_time: bool,
    /// The position at which the handle begins.
    pub opens: usize,
    pub bars: Texts,
    pub series: Option<String>,
    /// The name of the fault, and the machines that it hits.
    pub fault: Texts,
    pub hit: Vec<String>,
    pub is_power_loss: bool,
    pub has_group: bool,
    /// The other faults, each with the seconds at which it begins and ends.
    pub bands: Vec<(Texts, f64, f64)>,
    pub strips: Vec<PlayedStrip>,
}

#[derive(Clone, Debug, Serialize)]
pub struct PlayedStrip {
    pub name: Texts,
    pub say: Texts,
    pub task: Texts,
    pub then: Texts,
    pub price: Option<Texts>,
    pub next: Option<Texts>,
    /// The sentences of its runs, each once.
    pub sentences: Vec<Texts>,
    pub positions: Vec<Position>,
    /// The pictures. All moments share one, because their runs are equal until the fault. Each
    /// value of a setting has its own.
    #[serde(skip)]
    pub tabs: Vec<Tab>,
}

/// The run of one position.
#[derive(Clone, Debug, Serialize)]
pub struct Position {
    /// Its index in [`PlayedStrip::sentences`].
    pub sentence: usize,
    /// The numbers of records that were lost or skipped, and of those that were repeated.
    pub missing: usize,
    pub repeated: usize,
    /// See [`Fates::later`].
    later: Vec<(u64, Option<u64>)>,
    /// The records that the fault took from the memory of each broker.
    pub wiped: BTreeMap<BrokerId, BTreeSet<u64>>,
    /// See `lost_acks` in this module. It is empty unless the handle's fault drops messages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_acks: Vec<(u64, Vec<Passage>)>,
}

impl Position {
    pub fn is_harmful(&self) -> bool {
        self.missing + self.repeated > 0
    }
}

/// A run, and the numbers of it that the chapter mentions.
struct Measured {
    position: Position,
    numbers: BTreeMap<String, String>,
    scene: Scene,
    /// The start of the fault, in microseconds.
    moment: u64,
}

impl Chapter {
    /// Runs every position of every strip.
    ///
    /// # Errors
    /// If a run contradicts a sentence that it would show, or has none.
    pub fn play(&self, pool: Pool<'_>) -> Result<Played, LessonError> {
        let error = |what: String| LessonError(format!("{}: {what}", self.scenario.name));
        let scenarios = self.scenarios().map_err(error)?;

        let mut strips = Vec::new();
        let mut shown = BTreeSet::new();
        for (number, strip) in (1..).zip(&self.strips) {
            let played = self.play_strip(strip, &scenarios, pool, &mut shown);
            strips.push(played.map_err(|what| error(format!("strip {number}: {what}")))?);
        }
        if let Some(unused) = (0..self.outcomes.len()).find(|index| !shown.contains(index)) {
            return Err(error(format!("no run shows [[lesson.outcome]] {}", unused + 1)));
        }

        let scene = &strips[0].tabs[0].scene;
        let fault = scene.cast.faults.get(&self.handle.fault);
        let fault = fault.ok_or_else(|| error("the handle's fault never begins".to_owned()))?;
        let (is_time, opens) = match &self.handle.positions {
            Positions::Moments(all) => {
                let own = self.start_in(&self.scenario);
                (true, all.partition_point(|at| *at < own).min(all.len() - 1))
            }
            Positions::Values { .. } => (false, 0),
        };

        Ok(Played {
            name: self.scenario.name.clone(),
            title: self.title.clone(),
            handle: self.handle.name.clone(),
            labels: self.handle.positions.labels(),
            is_time,
            opens,
            bars: self.handle.bars.clone(),
            series: self.handle.series.clone(),
            fault: self.faults[self.handle.fault].clone(),
            hit: if let Some(Target::Fixed(hit)) = &fault.target {
                hit.clone()
            } else {
                Vec::new()
            },
            is_power_loss: matches!(fault.action, Action::Process(ProcessAction::PowerLoss(_))),
            has_group: scene.readers.iter().any(|reader| reader.group.is_some()),
            bands: if is_time { self.bands(scene) } else { Vec::new() },
            strips,
        })
    }

    /// The scenario of each position.
    fn scenarios(&self) -> Result<Vec<Scenario>, String> {
        match &self.handle.positions {
            Positions::Moments(all) => Ok(all.iter().map(|at| self.with_start(*at)).collect()),
            Positions::Values { setting, values } => {
                let with = |value| {
                    let set = format!("{setting}={value}");
                    let (_, changed) = with_overrides(&self.scenario, &self.text, &[set])?;
                    if changed.variants.len() != self.scenario.variants.len() {
                        return Err(format!(
                            "`{setting}` is the handle, so [matrix] cannot have it"
                        ));
                    }
                    Ok(changed)
                };
                values.iter().map(with).collect()
            }
        }
    }

    fn with_start(&self, at: Duration) -> Scenario {
        let mut scenario = self.scenario.clone();
        for variant in &mut scenario.variants {
            variant.faults[self.handle.fault].when = When::At(at);
        }
        scenario
    }

    fn start_in(&self, scenario: &Scenario) -> Duration {
        match scenario.variants[0].faults[self.handle.fault].when {
            When::At(at) => at,
            When::Condition(_) => unreachable!("the handle's fault has a time"),
        }
    }

    /// `shown` collects the indexes of the outcomes that runs show.
    fn play_strip(
        &self,
        strip: &Strip,
        scenarios: &[Scenario],
        pool: Pool<'_>,
        shown: &mut BTreeSet<usize>,
    ) -> Result<PlayedStrip, String> {
        let labels = self.handle.positions.labels();
        let place = |index: usize, what: String| format!("at {}: {what}", labels[index]);
        let names = self.names(strip);
        let results = table::map(pool, scenarios.len(), |index| {
            self.measure(&scenarios[index], strip.variant, &names).map_err(|it| place(index, it))
        });
        let mut runs = results.into_iter().collect::<Result<Vec<_>, _>>()?;
        let harmful = runs.iter().filter(|run| run.position.is_harmful()).count();

        let mut sentences: Vec<Texts> = Vec::new();
        for (index, run) in runs.iter_mut().enumerate() {
            run.numbers.insert(HARMFUL.to_owned(), harmful.to_string());
            let (outcome, sentence) = self.tell(strip, run).map_err(|what| place(index, what))?;
            shown.insert(outcome);

            if !sentences.contains(&sentence) {
                sentences.push(sentence.clone());
            }
            let known = sentences.iter().position(|other| *other == sentence);
            run.position.sentence = known.expect("it has been added");
        }

        let mut numbers = BTreeMap::new();
        for name in strip.texts().flat_map(placeholders) {
            numbers.insert(name.clone(), highest(&runs, &name)?);
        }
        let fill = |texts: &Texts| fill_in(texts, &mut |name| numbers[name].clone());
        Ok(PlayedStrip {
            name: strip.name.clone(),
            say: fill(&strip.say),
            task: fill(&strip.task),
            then: fill(&strip.then),
            price: strip.price.as_ref().map(fill),
            next: strip.next.clone(),
            sentences,
            tabs: self.tabs(&runs)?,
            positions: runs.into_iter().map(|run| run.position).collect(),
        })
    }

    /// The names of the numbers that the runs of a strip must have.
    fn names(&self, strip: &Strip) -> BTreeSet<String> {
        let mut texts = Vec::from_iter(strip.texts());
        let mut claims = Vec::from_iter(&strip.expect);
        for outcome in &self.outcomes {
            texts.push(&outcome.say);
            claims.extend(outcome.conditions.iter().chain(&outcome.expect));
        }

        let mut names = BTreeSet::from_iter(texts.into_iter().flat_map(placeholders));
        names.extend(claims.into_iter().map(|claim| claim.name.clone()));
        names.remove(HARMFUL);
        names
    }

    fn measure(
        &self,
        scenario: &Scenario,
        variant: usize,
        names: &BTreeSet<String>,
    ) -> Result<Measured, String> {
        let outcome = run_one(scenario, variant, scenario.seed, RunOptions::default());
        let report = CheckedRun::with_metrics(scenario, variant, &outcome);
        let scene = scene_of(&self.partition, &scenario.variants[variant], &report, &outcome)?;
        let start = self.start_in(scenario);
        let moment = start.as_micros() as u64;
        let fates = Fates::of(&scene, moment);

        // The picture has a few records of one partition or topic, and the metrics count them all.
        let harmed = |name: &str| {
            let drawn = fates.records(name).expect("it is a harm").len();
            let counted = report.metric(name);
            if (drawn == 0) != (counted == 0) || drawn as u64 > counted {
                return Err(format!("`{name}` is {counted}, but the picture shows {drawn}"));
            }
            Ok(drawn)
        };
        let action = &scenario.variants[variant].faults[self.handle.fault].action;
        let drops_messages = matches!(action, Action::Network(NetworkAction::DropMessage { .. }));
        let position = Position {
            sentence: 0,
            missing: MISSING.into_iter().map(harmed).sum::<Result<_, _>>()?,
            repeated: REPEATED.into_iter().map(harmed).sum::<Result<_, _>>()?,
            later: fates.later(),
            wiped: fates.wiped.clone(),
            lost_acks: if drops_messages { lost_acks(&scene) } else { Vec::new() },
        };

        let trace = outcome.all_events();
        let mut before = Progress::of(trace.kept(), outcome.started_at..outcome.ended_at);
        let last_instant = (When::At(start.saturating_sub(INSTANT)), Duration::ZERO);
        before.reach(Some(&last_instant)).ok_or("the run ends before its fault")?;

        let mut numbers = BTreeMap::new();
        for name in names {
            let of_picture = fates.number(name).or_else(|| before.number(&self.partition, name));
            let number = of_picture.or_else(|| value_text(&report, name));
            numbers.insert(name.clone(), number.ok_or(format!("the run has no number `{name}`"))?);
        }
        Ok(Measured { position, numbers, scene, moment })
    }

    /// Checks a run against the claims of its strip and of its outcome. Returns the index of that
    /// outcome, and its sentence.
    fn tell(&self, strip: &Strip, run: &Measured) -> Result<(usize, Texts), String> {
        let holds = |claim: &Claim| claim.holds(&run.numbers[&claim.name]);
        let index = self.outcomes.iter().position(|it| it.conditions.iter().all(holds));
        let index = index.ok_or("no [[lesson.outcome]] fits this run")?;
        let outcome = &self.outcomes[index];

        let refutation = |claims: &[Claim]| {
            let claim = claims.iter().find(|claim| !holds(claim))?;
            Some(format!("`{}` is {}, not {claim}", claim.name, run.numbers[&claim.name]))
        };
        if let Some(what) = refutation(&strip.expect) {
            return Err(what);
        }
        if let Some(what) = refutation(&outcome.expect) {
            return Err(format!("outcome {}: {what}", index + 1));
        }
        Ok((index, fill_in(&outcome.say, &mut |name| run.numbers[name].clone())))
    }

    /// The pictures of a strip. Each has a stop for each position that it shows.
    fn tabs(&self, runs: &[Measured]) -> Result<Vec<Tab>, String> {
        let tab = |runs: &[Measured]| {
            let last = runs.last().expect("a handle has positions");
            let mut scene = last.scene.clone();
            scene.changes.retain(|(at, _)| *at < last.moment);
            scene.end = last.moment;

            let stop = |run: &Measured| Stop {
                at: run.moment.saturating_sub(INSTANT.as_micros() as u64),
                say: Texts::new(),
                ask: None,
                rows: self.rows.clone(),
            };
            Tab {
                label: String::new(),
                name: None,
                scene,
                about: None,
                affiliations: BTreeMap::new(),
                faults: Vec::new(),
                stops: runs.iter().map(stop).collect(),
                opens: 0,
                rates: None,
            }
        };

        if let Positions::Values { .. } = self.handle.positions {
            return Ok(runs.chunks(1).map(tab).collect());
        }

        let last = runs.last().expect("a handle has positions");
        let differs = |run: &Measured| {
            !cluster_changes(&run.scene, run.moment).eq(cluster_changes(&last.scene, run.moment))
        };
        if runs.iter().any(differs) {
            return Err("the runs differ before their fault, so no picture fits all".to_owned());
        }
        Ok(vec![tab(runs)])
    }

    /// The periods of the faults that the handle does not move.
    fn bands(&self, scene: &Scene) -> Vec<(Texts, f64, f64)> {
        let seconds = |micros: u64| micros as f64 / 1e6;
        let mut bands = Vec::new();
        for (since, change) in &scene.changes {
            let Change::Fault(index, _) = change else { continue };
            let healed = scene.changes.iter().find(|(_, it)| *it == Change::Healed(*index));
            let until = healed.map_or(scene.end, |(at, _)| *at);
            bands.push((self.faults[*index].clone(), seconds(*since), seconds(until)));
        }
        bands
    }
}

/// The changes before a time, except those of consumers, whose numbers depend on the later run.
fn cluster_changes(scene: &Scene, until: u64) -> impl Iterator<Item = &(u64, Change)> {
    let before = scene.changes.iter().take_while(move |(at, _)| *at < until);
    before.filter(|(_, change)| {
        !matches!(change, Change::Read(..) | Change::Skipped(..) | Change::Commit(..))
    })
}

/// The highest value that a number has in these runs. Only a run's own sentence can name records.
fn highest(runs: &[Measured], name: &str) -> Result<String, String> {
    let mut values = Vec::new();
    for run in runs {
        let text = &run.numbers[name];
        let value: f64 = text.parse().map_err(|_| format!("`{name}` is no number"))?;
        values.push((value, text));
    }
    let highest = values.into_iter().max_by(|(one, _), (other, _)| one.total_cmp(other));
    Ok(highest.expect("a handle has positions").1.clone())
}
