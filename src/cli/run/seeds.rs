//! Lets the verdict of a scenario cover its further seeds. A seed that fails takes the place of the
//! run that has passed, so every report is about it.

use std::sync::Arc;

use faultline_experiment::{FailingSeed, SlowFile, try_seeds};
use faultline_run_report::CheckedRun;
use faultline_run_report::files::SLOW_LINKS;
use faultline_runner::pool::lock;
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::SavedScenario;
use faultline_trial::Workers;

use super::{Details, Shown, Writer};
use crate::{interrupt, pool};

impl Writer<'_> {
    /// Whether the user has left the choice of runs to us.
    pub(super) fn plays_further_seeds(&self) -> bool {
        let args = self.args;
        !args.no_experiments && args.choice.seed.is_none() && args.seeds.is_none()
    }

    /// Plays the further seeds of a scenario whose own runs are done.
    pub(super) fn try_seeds(&self, scenario: usize) {
        if !self.plays_further_seeds() {
            return;
        }

        // In a folder, the other cores have scenarios of their own.
        let is_alone = self.scenarios.len() == 1;
        let workers = Workers::new(if is_alone { self.jobs } else { 1 });
        let _spinner =
            if is_alone { Some(pool::spinner_of_experiments(workers.clone())) } else { None };

        let mut own = lock(&self.collected[scenario]).reports.clone();
        let runs = Vec::from_iter(own.iter().map(|(index, run)| (self.tasks[*index].variant, run)));
        let all = try_seeds(&self.scenarios[scenario], &self.texts[scenario], &runs, &workers);

        for seeds in all {
            let mut indexes = self.ranges[scenario].clone();
            let index = indexes.find(|index| self.tasks[*index].variant == seeds.variant);
            let index = index.expect("only the variants that ran get further seeds");

            let mut report = own.remove(&index).expect("each variant has one run");
            let mut replaced = None;
            if let Some(failure) = seeds.failure {
                let (failed, details) = self.repeat(index, &report, &failure);
                report = failed;
                replaced = Some((details, failure.on_slow_links));
            }
            report.add_seeds(seeds.own_links, seeds.slow_links);

            // After Ctrl-C, the report may already have begun without these seeds.
            let mut collected = lock(&self.collected[scenario]);
            if interrupt::is_interrupted() {
                return;
            }
            collected.reports.insert(index, report);
            if let Some((details, slow)) = replaced {
                collected.shown.insert(seeds.variant, Shown { index, details });
                collected.slow.extend(slow.map(|slow| (seeds.variant, Arc::new(slow))));
                lock(&self.unread).remove(&index);
            }
        }
    }

    /// Plays a seed that has failed again, with all that a page needs. It stands for the run that
    /// has `passed`, whose task has this index.
    fn repeat(
        &self,
        index: usize,
        passed: &CheckedRun,
        failure: &FailingSeed,
    ) -> (CheckedRun, Option<Details>) {
        let task = self.tasks[index];
        let (scenario, variant) = match &failure.on_slow_links {
            Some(slow) => (&slow.scenario, 0),
            None => (&self.scenarios[task.scenario], task.variant),
        };

        let outcome = run_one(scenario, variant, failure.run.seed, RunOptions::for_diagram());
        let mut report = CheckedRun {
            overrides: passed.overrides.clone(),
            saved: passed.saved.clone(),
            shipped_in: passed.shipped_in,
            notes: passed.notes.clone(),
            variant: passed.variant.clone(),
            label: passed.label.clone(),
            ..CheckedRun::of(scenario, variant, &outcome)
        };

        if let Some(SlowFile { scenario, text }) = &failure.on_slow_links {
            let file = self.path_of_slow_file(task.scenario);
            let saved = SavedScenario { file: file.clone(), ..SavedScenario::of(scenario, text) };
            report.saved = Some(Arc::new(saved));
            report.saved_as = Some(file);

            // That file already has their effect.
            report.overrides.clear();
        }

        let details = self.details(task, (scenario, variant), &report, &outcome);
        (report, details)
    }

    /// The path for the next variant of a scenario that fails on slow links.
    fn path_of_slow_file(&self, scenario: usize) -> String {
        let name = match lock(&self.collected[scenario]).slow.len() {
            0 => SLOW_LINKS.to_owned(),
            earlier => SLOW_LINKS.replace(".toml", &format!("-{}.toml", earlier + 1)),
        };
        self.folder(scenario).path_of(name).display().to_string()
    }
}
