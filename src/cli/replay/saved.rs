//! Chooses the runs to repeat, from a report or from a scenario.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use faultline_run_report::{Verdict, Version, stored};
use faultline_scenario::{FileKind, SavedScenario, Scenario, Shipped, Source, render};
use indexmap::IndexMap;
use itertools::Itertools as _;
use serde::Deserialize;

use super::stored::StoredAnswer;
use crate::admission::{admit, are_commands_allowed};
use crate::choice::{self, Choice};
use crate::{inform, memory, schema};

/// The runs that the command line asks for. There is at least one.
#[derive(Default)]
pub struct Selection {
    pub runs: Vec<SelectedRun>,
    /// The further runs, whose scenario another build accepted and this one refuses.
    pub refused: Vec<SavedRun>,
    /// The reason for each such scenario, by its file.
    pub refusals: IndexMap<String, String>,
    /// The scenarios as their report stores them, and so without secrets.
    pub scenarios: Vec<SavedScenario>,
    /// The Faultline that has written their report, if they have one.
    pub version: Option<Version>,
}

/// A run, with all that is needed to repeat it.
pub struct SelectedRun {
    pub saved: SavedRun,
    pub input: Arc<Input>,
    /// The index of its variant in the scenario.
    pub variant: usize,
}

/// A scenario and its text, with the values of `--set`.
pub struct Input {
    pub scenario: Scenario,
    pub text: String,
}

#[derive(Deserialize)]
struct SavedReport {
    #[serde(flatten)]
    version: Option<Version>,
    runs: Vec<SavedRun>,
    #[serde(default)]
    scenarios: Vec<SavedScenario>,
}

#[derive(Default, Deserialize)]
pub(crate) struct SavedRun {
    pub file: String,
    /// The values of `--set`, which all runs of a report share.
    #[serde(default)]
    pub set: Vec<String>,
    /// The scenario that has only this run, if it is a copy of the variant on slow links.
    pub saved_as: Option<String>,
    pub variant: IndexMap<String, String>,
    pub seed: u64,
    /// `None` for a run that no report has.
    pub digest: Option<String>,
    pub verdict: Option<Verdict>,
    pub headline: Option<String>,
    pub answer: Option<StoredAnswer>,
    /// The release of Apache Kafka on which it ran, unless it was simulated.
    pub on: Option<String>,
    /// The file with its events, after `--keep trace`.
    pub trace: Option<PathBuf>,
    /// The digest of each thousand events. A run that the page does not show has none.
    #[serde(default)]
    pub event_digests: Vec<String>,
    /// It is explained or exported. The other seeds of its variant are only confirmed.
    #[serde(skip)]
    pub is_shown: bool,
}

impl SavedReport {
    /// Reads a report.json, a page, or the report.json in a directory.
    fn read(path: &Path) -> anyhow::Result<SavedReport> {
        let file = if path.is_dir() { path.join("report.json") } else { path.to_owned() };
        let place = || file.display().to_string();
        let text = FileKind::Report.read(&file).with_context(place)?;

        let json = if is_page(&file) { stored::json_in(&text) } else { Some(text.as_str()) };
        let Some(json) = json else {
            // An index or an older page stores no runs.
            let data = file.with_file_name("report.json");
            if !data.exists() {
                bail!("{} needs the report.json of its folder beside it", place());
            }
            return SavedReport::read(&data);
        };

        schema::ensure_known(json).with_context(place)?;
        let mut saved: SavedReport = serde_json::from_str(json)
            .with_context(|| format!("{} is not a report of `faultline run`", place()))?;
        if let Some(kafka) = saved.runs.iter().find_map(|run| run.on.as_ref()) {
            bail!("{}: this run was played on {kafka}; `faultline run --on` repeats it", place());
        }
        if let Some(run) = saved.runs.iter().find(|run| run.digest.is_none()) {
            bail!("{}: the run with seed {} has no digest", place(), run.seed);
        }

        for run in &mut saved.runs {
            run.trace = run.trace.take().and_then(|name| trace_beside(&file, &name));
        }
        Ok(saved)
    }
}

fn is_page(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    extension.eq_ignore_ascii_case("html") || extension.eq_ignore_ascii_case("htm")
}

/// The trace that a report names, if it is a file as `--keep trace` leaves it in or below the
/// report's folder. A stranger's report could name any file, and a difference would then print a
/// line of it.
fn trace_beside(report: &Path, relative: &Path) -> Option<PathBuf> {
    let name = relative.file_name()?.to_str()?;
    if !name.starts_with("trace") || !name.ends_with(".jsonl") {
        return None;
    }

    let mut path = report.parent()?.to_owned();
    for component in relative.components() {
        let Component::Normal(step) = component else { return None };
        path.push(step);
        if path.symlink_metadata().is_ok_and(|found| !found.is_file() && !found.is_dir()) {
            return None;
        }
    }
    // A report may have been sent on without its trace.
    path.exists().then_some(path)
}

impl Selection {
    pub fn of(path: &Path, choice: &Choice, shipped: Shipped) -> anyhow::Result<Selection> {
        let is_json = path.extension().is_some_and(|it| it.eq_ignore_ascii_case("json"));
        if is_json || is_page(path) || path.join("report.json").exists() {
            return Selection::of_report(path, choice);
        }

        let source = shipped.find(path)?;
        if path.is_dir() && matches!(source, Source::File(_)) {
            bail!("{} has no report.json; `faultline run` writes one", path.display());
        }

        let (text, scenario) = choice::read(&source, &choice.set)?;
        admit(choice.of(&scenario))?;
        let variants = choice.variants(&scenario)?;
        let input = Arc::new(Input { scenario, text });

        let mut runs = Vec::new();
        for variant in variants {
            let saved = SavedRun {
                file: input.scenario.file.clone(),
                set: choice.set.clone(),
                variant: input.scenario.variants[variant].point.iter().cloned().collect(),
                seed: choice.seed.unwrap_or(input.scenario.seed),
                is_shown: true,
                ..SavedRun::default()
            };
            runs.push(SelectedRun { saved, input: input.clone(), variant });
        }
        Ok(Selection { runs, ..Selection::default() })
    }

    fn of_report(path: &Path, choice: &Choice) -> anyhow::Result<Selection> {
        if !choice.set.is_empty() {
            bail!("a report is repeated with its own settings; give --set a scenario instead");
        }

        let SavedReport { mut runs, scenarios, version } = SavedReport::read(path)?;
        if runs.is_empty() {
            bail!("{}: the report has no run", path.display());
        }
        choice.among(runs.iter().map(SavedRun::variant_text))?;
        runs.retain(|run| choice.has(&run.variant_text()));

        if let Some(seed) = choice.seed {
            let seeds = runs.iter().map(|run| run.seed);
            let nearest = seeds.min_by_key(|other| other.abs_diff(seed)).expect("a run was chosen");
            if nearest != seed {
                bail!("the report has no run with seed {seed}; the nearest is {nearest}");
            }
            runs.retain(|run| run.seed == seed);
        }

        for of_variant in runs.chunk_by_mut(|a, b| a.file == b.file && a.variant == b.variant) {
            let on_page = of_variant.iter().position(|run| !run.event_digests.is_empty());
            of_variant[on_page.unwrap_or(0)].is_shown = true;
        }

        let place = || path.display().to_string();
        let mut selection = Selection { scenarios, version, ..Selection::default() };
        selection.add(runs).with_context(place)?;

        // The build that wrote a report accepted its scenarios, unless somebody has edited them.
        let is_own = selection.version == Some(Version::current());
        if is_own && let Some(refusal) = selection.refusals.values().next() {
            bail!("{}: its saved scenario is rejected\n{refusal}", place());
        }

        admit(selection.runs.iter().map(|run| {
            let scenario = &run.input.scenario;
            (scenario, &scenario.variants[run.variant])
        }))?;

        for saved in &selection.scenarios {
            restore_secrets(saved, &mut selection.runs)?;
        }
        Ok(selection)
    }

    /// Reads the scenario of these runs once, and finds the variant of each.
    fn add(&mut self, runs: Vec<SavedRun>) -> anyhow::Result<()> {
        let mut inputs = IndexMap::new();
        for run in runs {
            let Some(saved) = self.scenarios.iter().find(|saved| saved.file == run.source()) else {
                bail!("the report lacks the scenario `{}`; run that file again", run.file);
            };

            let input = inputs.entry(saved.file.clone()).or_insert_with(|| input_of(saved)).clone();
            match input.and_then(|input| Ok((variant_of(&run, &input.scenario)?, input))) {
                Ok((variant, input)) => self.runs.push(SelectedRun { saved: run, input, variant }),
                Err(refusal) => {
                    self.refusals.entry(saved.file.clone()).or_insert(refusal);
                    self.refused.push(run);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn has_one_scenario(&self) -> bool {
        self.runs.iter().map(|run| &run.saved.file).all_equal()
    }
}

/// Says that another build has written a report, or may have.
pub fn other_version(of_report: &Version) -> Option<String> {
    let current = Version::current();
    if *of_report == current {
        return None;
    }
    if of_report.build.is_none() && of_report.version == current.version {
        return Some("This report does not name its build, which may be another one.".to_owned());
    }
    Some(format!(
        "Faultline {of_report} wrote this report, and this is {current}. Only that one can repeat \
         these runs."
    ))
}

impl SavedRun {
    /// The `file` of the saved scenario that gives this run.
    pub fn source(&self) -> &str {
        self.saved_as.as_ref().unwrap_or(&self.file)
    }

    pub fn name(&self) -> String {
        format!("{} {} seed {}", self.file, self.variant_text(), self.seed)
    }

    /// Returns the variant as `acks=1,min.insync.replicas=2`, or `-`.
    pub(crate) fn variant_text(&self) -> String {
        if self.variant.is_empty() {
            return "-".to_owned();
        }
        self.variant.iter().map(|(axis, value)| format!("{axis}={value}")).join(",")
    }
}

/// The error says why this build refuses the scenario.
fn input_of(saved: &SavedScenario) -> Result<Arc<Input>, String> {
    // The positions of an error are those of the saved text, and not of the user's file.
    let scenario = saved.parse().map_err(|error| error.render(false, 100))?;
    Ok(Arc::new(Input { scenario, text: saved.text.clone() }))
}

/// The error says why this build refuses the variant on this machine.
fn variant_of(run: &SavedRun, scenario: &Scenario) -> Result<usize, String> {
    let is_same = |point: &[(String, String)]| point.iter().map(|(k, v)| (k, v)).eq(&run.variant);
    let index = scenario.variants.iter().position(|variant| is_same(&variant.point));
    let index = if run.saved_as.is_some() { Some(0) } else { index };
    let index = index.ok_or_else(|| format!("it has no variant {}", run.variant_text()))?;

    let variant = &scenario.variants[index];
    memory::ensure_possible(scenario, variant).map_err(|error| error.to_string())?;
    Ok(index)
}

/// Gives the admitted runs of a scenario the values that its report does not store. That may read
/// the file which the report names.
fn restore_secrets(saved: &SavedScenario, runs: &mut [SelectedRun]) -> anyhow::Result<()> {
    let mut runs = runs.iter_mut().filter(|run| run.saved.file == saved.file).peekable();
    let Some(first) = runs.peek() else { return Ok(()) };
    let Input { scenario, text } = &*first.input;
    if !scenario.has_commands() || !are_commands_allowed() {
        return Ok(());
    }

    let mut scenario = scenario.clone().with_secrets(&scenario.secrets_of_file()?);
    let mut text = text.clone();
    if !saved.withheld.is_empty() {
        let missing = saved.restore_withheld(&mut scenario);
        text = render(&scenario, &[]);

        let source = if missing.is_empty() {
            let names = saved.withheld.iter().join(", ");
            format!("{names} have the values that {} has now", saved.file)
        } else {
            let names = missing.iter().join(", ");
            format!("the program runs without {names}, which {} no longer has", saved.file)
        };
        inform(&format!("note: {source}. This report stores no variables or logins."));
    }

    let input = Arc::new(Input { scenario, text });
    for run in runs {
        run.input = input.clone();
    }
    Ok(())
}
