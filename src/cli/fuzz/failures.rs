//! Prints and saves each failure of a campaign as soon as it is found, and again whenever it gets
//! smaller. So Ctrl-C loses nothing.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use faultline_checker::Signature;
use faultline_experiment::{Budget, Original, Resources, has_harm, investigate};
use faultline_fuzz::campaign::{Campaign, Found, Tally};
use faultline_fuzz::own::incidents::Table;
use faultline_run_report::CheckedRun;
use faultline_run_report::files::{self, Keep, Kept};
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::page::Neighbours;
use faultline_runner::pool::{cores, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::escape::printable_path;
use faultline_scenario::{SavedScenario, Scenario, render};
use faultline_search_report::campaign::{FailureReport, FixReport, as_drawn};
use faultline_search_report::found;
use faultline_trial::Workers;

use super::{FuzzArgs, fix, incidents, keep_page};
use crate::run::below;
use crate::{inform, interrupt, pool};

/// What is known of each failure so far.
pub(super) struct Failures<'a> {
    campaign: &'a Campaign,
    args: &'a FuzzArgs,
    pub out: &'a OutputFolder,
    pub tables: &'a [Table],
    of_incidents: Mutex<Vec<FailureReport>>,
    stages: Mutex<BTreeMap<Signature, Stage>>,
    pub fixes: Mutex<Vec<FixReport>>,
}

enum Stage {
    /// An incident shows the same failure, and needs no shrinking.
    OfIncident,
    /// It has no file, because it will not be shrunk.
    Found,
    /// The file with this name has its smallest scenario so far.
    Shrinking(String),
    Shrunk(Box<FailureReport>),
}

impl<'a> Failures<'a> {
    /// Saves the failures of the incidents.
    pub fn new(
        campaign: &'a Campaign,
        tables: &'a [Table],
        args: &'a FuzzArgs,
        out: &'a OutputFolder,
    ) -> io::Result<Failures<'a>> {
        let mut reports = Vec::new();
        for (mut report, file) in incidents::failures(campaign, tables) {
            if !args.no_shrink || args.out.is_some() {
                let path = save_example(out, &file.name, &file.text)?;
                report.scenario = Some(path.display().to_string());
            }
            reports.push(report);
        }

        let signatures = incidents::signatures(tables).into_iter();
        let stages = BTreeMap::from_iter(signatures.map(|it| (it, Stage::OfIncident))).into();
        Ok(Failures {
            campaign,
            args,
            out,
            tables,
            of_incidents: reports.into(),
            stages,
            fixes: Mutex::default(),
        })
    }

    /// The page of a failure leads back to the table of incidents, if the campaign has one.
    pub fn neighbours(&self) -> Neighbours {
        if self.tables.is_empty() {
            return files::UNLISTED;
        }
        Neighbours { home: Some("../campaign.html"), picture: "../campaign.svg" }
    }

    /// Announces and saves the failures that are new.
    pub fn add(&self, tally: &Tally) {
        let mut stages = lock(&self.stages);
        for found in &tally.found {
            let signature = &found.failure.signature;
            if stages.contains_key(signature) {
                continue;
            }

            let seed = found.seed();
            let mut line = format!("Seed {seed} fails: {signature}.");
            let mut stage = Stage::Found;
            if !self.args.no_shrink {
                let name = format!("{}-{seed}-so-far.toml", self.campaign.profile.name());
                let text = text_so_far(found, self.campaign.scenario(seed));
                match self.out.add_scenario(&name, &text) {
                    Ok(name) => {
                        line += &format!(
                            " It is saved in {}.",
                            printable_path(&self.out.path_of(&name))
                        );
                        stage = Stage::Shrinking(name);
                    }
                    Err(error) => warn(&error),
                }
            }

            stages.insert(signature.clone(), stage);
            inform(&line);
        }
    }

    /// Explains the first failed incident, and shrinks the failures of the seeds. A search for a
    /// defect's harm shrinks only the failure that shows it best.
    pub fn explain_all(&self, tally: &Tally, seeks_harm: bool) -> anyhow::Result<()> {
        let then = if self.tables.is_empty() { "the report" } else { "a list of settings" };
        let step = pool::step("shrinking and explaining", then);
        self.explain_first_incident()?;

        let known = incidents::signatures(self.tables);
        let mut chosen = Vec::from_iter(&tally.found);
        chosen.retain(|found| !known.contains(&found.failure.signature));
        if seeks_harm && chosen.len() > 1 {
            chosen.sort_by_cached_key(|found| self.campaign.harmful_case(found).is_none());
            chosen.truncate(1);
        }

        for found in chosen {
            if interrupt::is_interrupted() {
                break;
            }
            self.shrink(found)?;
        }
        drop(step);

        let _step = pool::step("a list of settings, and the incidents with it", "the pages");
        self.find_fixes()?;
        self.fix_the_rest()
    }

    /// With a table, a failure gets a fix of its own only if no list has repaired it.
    fn fix_the_rest(&self) -> anyhow::Result<()> {
        if self.tables.is_empty() {
            return Ok(());
        }

        let fixed = |mut report: FailureReport| {
            let is_repaired = lock(&self.fixes).iter().any(|fix| fix.repairs(&report));
            if !is_repaired && let Some(path) = report.scenario.clone() {
                write_page(
                    &mut report,
                    self.out,
                    path.as_ref(),
                    self.neighbours(),
                    Some(self.jobs()),
                )?;
            }
            anyhow::Ok(report)
        };

        let first = lock(&self.of_incidents).first().cloned();
        if let Some(first) = first {
            let report = fixed(first)?;
            lock(&self.of_incidents)[0] = report;
        }
        for (signature, report) in self.shrunk() {
            let report = fixed(report)?;
            lock(&self.stages).insert(signature, Stage::Shrunk(report.into()));
        }
        Ok(())
    }

    fn shrunk(&self) -> Vec<(Signature, FailureReport)> {
        let mut shrunk = Vec::new();
        for (signature, stage) in lock(&self.stages).iter() {
            if let Stage::Shrunk(report) = stage {
                shrunk.push((signature.clone(), FailureReport::clone(report)));
            }
        }
        shrunk
    }

    fn jobs(&self) -> usize {
        self.args.jobs.map_or_else(cores, usize::from)
    }

    /// Searches for one list of settings for each variant that has a table.
    fn find_fixes(&self) -> anyhow::Result<()> {
        let Some(own) = &self.campaign.own else { return Ok(()) };
        let mut shrunk = Vec::new();
        for (_, report) in self.shrunk() {
            if let Some(file) = &report.scenario {
                shrunk.push((report.seed, faultline_scenario::load(Path::new(file))?));
            }
        }

        for table in self.tables {
            let mut of_variant = shrunk.clone();
            of_variant.retain(|(seed, _)| own.variant_of(*seed) == table.own);

            let earlier = lock(&self.fixes).clone();
            let keep = |list| {
                let fixes = [&earlier[..], &[list]].concat();
                lock(&self.fixes).clone_from(&fixes);
                keep_page(self.campaign, self.tables, fixes, self.args, self.out);
            };
            match fix::find(own, table, &of_variant, self.jobs(), self.out, &keep)? {
                Some(list) => keep(list),
                None => lock(&self.fixes).clone_from(&earlier),
            }
        }
        Ok(())
    }

    fn explain_first_incident(&self) -> anyhow::Result<()> {
        let Some(mut report) = lock(&self.of_incidents).first().cloned() else { return Ok(()) };
        let path = PathBuf::from(report.scenario.as_ref().expect("it was saved"));

        inform(&format!("Explaining {}.", printable_path(&path)));
        write_page(&mut report, self.out, &path, self.neighbours(), None)?;
        lock(&self.of_incidents)[0] = report;
        Ok(())
    }

    /// Shrinks a failure, and writes its file and its page.
    fn shrink(&self, found: &Found) -> anyhow::Result<()> {
        inform(&format!("Shrinking the failure of seed {}.", found.seed()));
        let signature = &found.failure.signature;
        let so_far = match lock(&self.stages).get(signature) {
            Some(Stage::Shrinking(name)) => Some(name.clone()),
            Some(Stage::OfIncident | Stage::Found | Stage::Shrunk(_)) | None => None,
        };

        let keep = |smaller: &Scenario| {
            if let Some(name) = &so_far
                && let Err(error) = self.out.write(name, text_so_far(found, smaller.clone()))
            {
                warn(&error);
            }
        };
        let (mut report, file) = FailureReport::shrunk(found, self.campaign, &keep);

        let note = |report: &FailureReport| {
            lock(&self.stages).insert(signature.clone(), Stage::Shrunk(report.clone().into()));
        };
        let path = save_example(self.out, &file.name, &file.text)?;
        report.scenario = Some(path.display().to_string());
        note(&report);
        if let Some(name) = &so_far {
            self.out.remove(name)?;
        }

        let jobs = if self.tables.is_empty() { Some(self.jobs()) } else { None };
        write_page(&mut report, self.out, &path, self.neighbours(), jobs)?;
        note(&report);
        Ok(())
    }

    /// The report of each failure. The incidents come first, and then those that are shrunk.
    pub fn reports(&self, tally: &Tally) -> io::Result<Vec<FailureReport>> {
        let mut shrunk = lock(&self.of_incidents).clone();
        let mut others = Vec::new();
        for found in &tally.found {
            let file = match lock(&self.stages).get(&found.failure.signature) {
                Some(Stage::OfIncident) => continue,
                Some(Stage::Shrunk(report)) => {
                    shrunk.push(FailureReport::clone(report));
                    continue;
                }
                Some(Stage::Shrinking(name)) => Some(self.out.path_of(name)),
                Some(Stage::Found) | None => self.save_as_drawn(found)?,
            };

            let mut report = FailureReport::of(found, self.campaign);
            report.scenario = file.map(|file| file.display().to_string());
            others.push(report);
        }

        shrunk.extend(others);
        Ok(shrunk)
    }

    /// Without `--out`, only a campaign that was interrupted saves what it has not shrunk.
    fn save_as_drawn(&self, found: &Found) -> io::Result<Option<PathBuf>> {
        if self.args.out.is_none() && !interrupt::is_interrupted() {
            return Ok(None);
        }
        let file = as_drawn(found, self.campaign);
        save_example(self.out, &file.name, &file.text).map(Some)
    }
}

/// The campaign continues after this error, because it saves each failure again at its end.
fn warn(error: &io::Error) {
    inform(&format!("warning: {error}"));
}

fn text_so_far(found: &Found, scenario: Scenario) -> String {
    let rule = &found.failure.signature.rule;
    let title = format!("From seed {}, and not yet fully shrunk: {rule}.", found.seed());
    render(&Scenario { title, ..scenario }, &[])
}

/// Writes a found scenario, and returns its path. An earlier one with that name stays.
pub(crate) fn save_example(out: &OutputFolder, name: &str, text: &str) -> io::Result<PathBuf> {
    Ok(out.path_of(out.add_scenario(name, text)?))
}

/// Saves a scenario and a page without experiments. Returns the path of that page below `out`.
pub(crate) fn write_plain_page(
    out: &OutputFolder,
    file: &found::File,
    neighbours: Neighbours,
) -> anyhow::Result<String> {
    let path = save_example(out, &file.name, &file.text)?;
    write_report(&path, neighbours, None)?;
    Ok(below(out, &path.with_extension("").join("report.html")))
}

/// Runs a failure's scenario file, which is below `out`, and writes its page into a directory
/// beside it. With `jobs`, it also makes experiments.
pub(crate) fn write_page(
    failure: &mut FailureReport,
    out: &OutputFolder,
    file: &Path,
    neighbours: Neighbours,
    jobs: Option<usize>,
) -> anyhow::Result<()> {
    let mut reports = write_report(file, neighbours, jobs)?;

    // The last variant has the defects.
    let explanation = reports.last().and_then(|report| report.explanations.first());
    failure.explanation =
        explanation.map_or_else(Vec::new, faultline_run_report::explanation_lines);
    failure.run = reports.pop().map(Box::new);
    failure.scenario = Some(file.display().to_string());
    failure.page = Some(below(out, &file.with_extension("").join("report.html")));
    Ok(())
}

/// Runs a scenario file, and writes its report beside it. With `jobs`, it also makes experiments.
fn write_report(
    file: &Path,
    neighbours: Neighbours,
    jobs: Option<usize>,
) -> anyhow::Result<Vec<CheckedRun>> {
    let scenario = faultline_scenario::load(file)?;
    let text = faultline_scenario::read_text(file)?;
    let saved = Arc::new(SavedScenario::of(&scenario, &text));
    let folder = OutputFolder::new(file.with_extension(""));
    files::check(&folder, Keep::default())?;

    let mut reports = Vec::new();
    let mut kept = Vec::new();
    for variant in 0..scenario.variants.len() {
        let outcome = run_one(&scenario, variant, scenario.seed, RunOptions::for_diagram());
        let mut report = CheckedRun::of(&scenario, variant, &outcome);
        report.saved = Some(saved.clone());

        // A defect that was switched on is the known cause, and a run of a command is too slow.
        let own = &scenario.variants[variant];
        if let Some(jobs) = jobs
            && has_harm(&report)
            && scenario.variants.len() == 1
            && !own.has_commands()
        {
            let resources = Resources {
                budget: Budget::RUN,
                workers: Workers::new(jobs),
                original: Some(Original::of(&scenario, variant, &outcome)),
                sweep: None,
            };
            investigate(&scenario, variant, &text, &mut report, resources);
            report.recording.folder = Some(folder.path().display().to_string());
        }
        kept.push((variant, Kept::of(&report, &outcome, Keep::default())?));
        reports.push(report);
    }

    files::write(&folder, &mut reports, kept, neighbours)?;
    Ok(reports)
}
