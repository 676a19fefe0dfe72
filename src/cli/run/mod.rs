//! `faultline run` runs scenarios, and writes their verdicts and reports.

mod seeds;
mod vary;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use faultline_checker::RunOutcome;
use faultline_compare::baseline::Scope;
use faultline_experiment::{
    Budget, Original, Resources, SlowFile, Sweep, confirm, has_failed_program, has_harm,
    investigate, investigate_all_seeds, investigate_programs,
};
use faultline_run_report::files::{self, Kept};
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::page::{self, Origin};
use faultline_run_report::{
    Answer, CheckedRun, Detail, Report, Row, Text, Verdict, count, human, human_after, interest,
    junit, junit_of_interrupted, run_name,
};
use faultline_runner::interrupt::catch;
use faultline_runner::pool::{for_each, lock};
use faultline_runner::results::Reference;
use faultline_runner::run::{RunOptions, records_of, run_one, scheduled_length};
use faultline_scenario::escape::shell_word;
use faultline_scenario::{SavedScenario, Scenario, ScenarioError, Shipped};
use faultline_trial::Workers;
use itertools::Itertools as _;
use tracing::level_filters::LevelFilter;

pub use self::vary::Vary;
use super::admission::{admit, consent_option};
use super::baseline::{Request, baseline};
use super::pool::{self, Task};
use super::{
    Choice, Exit, RunArgs, RunFormat, announce_report, choice, folders, inform, interrupt, length,
    logging, memory, print, print_errors, stdout_look, stop_on_signal,
};

pub fn run(args: RunArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    if let Some(old) = &args.baseline {
        let [new] = &args.paths[..] else { anyhow::bail!("--baseline takes one scenario") };
        let RunArgs { ref choice, jobs, format, .. } = args;
        let (scope, out) = (Scope::OwnFaults, args.out.as_deref());
        return baseline(&Request { old, new, choice, scope, jobs, format, out }, shipped);
    }
    if let Some(vary) = &args.vary {
        return vary::vary(&args, vary, shipped);
    }

    let Some(Loaded { scenarios, texts }) = load(&args.paths, &args.choice, shipped)? else {
        return Ok(Exit::Usage);
    };
    args.logging.start(LevelFilter::OFF)?;
    let records = scenarios.iter().flat_map(|scenario| &scenario.variants).map(records_of).max();
    faultline_allocator::expect_records(records.unwrap_or(0));
    let tasks = tasks(&scenarios, &args.choice, args.seeds.unwrap_or(1))?;

    for scenario in &scenarios {
        length::warn(scenario);
    }

    let variants = tasks.iter().map(|task| (task.scenario, task.variant)).dedup();
    let variants = variants.map(|(scenario, variant)| (&scenarios[scenario], variant));
    let jobs = memory::fitting_jobs(variants, args.jobs);

    super::exit_on_sigterm();
    let stop = stop_on_signal();
    let text = match &scenarios[..] {
        // Experiments take hundreds of runs, which is too slow for a command.
        [only] if !args.no_experiments && !only.variants[0].has_commands() => {
            Some(texts[0].clone())
        }
        _ => None,
    };
    let writer = Writer::new(&args, (&scenarios, &texts), &tasks, text, jobs.into());
    writer.check_folders()?;

    let saved = scenarios.iter().zip(&texts);
    let saved =
        saved.map(|(scenario, text)| Arc::new(SavedScenario::of(scenario, text))).collect_vec();
    let simulate_all = || {
        pool::run_until(&tasks, Some(jobs), stop, |index, task| {
            let (mut report, outcome) = simulate(&scenarios[task.scenario], task, shipped);
            report.overrides.clone_from(&args.choice.set);
            report.saved = Some(saved[task.scenario].clone());
            writer.take(index, report, outcome);
        });
        logging::stop();

        // The summary of several scenarios is printed only once, so it needs these results first.
        if scenarios.len() > 1 {
            writer.examine_programs();
        }
    };
    interrupt::watch(simulate_all, || conclude(&writer));
    conclude(&writer)
}

/// Simulates and checks one run.
fn simulate(scenario: &Scenario, task: Task, shipped: Shipped) -> (CheckedRun, RunOutcome) {
    let variant = &scenario.variants[task.variant];
    let heading = || format!("{} {}", scenario.name, run_name(&variant.label(), task.seed));
    let length = scenario.duration.unwrap_or_else(|| scheduled_length(variant));

    pool::with_clock(&heading(), length, |progress| {
        let options = RunOptions { progress, ..RunOptions::for_diagram() };
        let outcome =
            logging::of_run(heading, || run_one(scenario, task.variant, task.seed, options));
        faultline_allocator::release_memory(outcome.events);

        let mut report = CheckedRun::of(scenario, task.variant, &outcome);
        report.shipped_in = shipped
            .scenarios
            .iter()
            .find(|known| known.name == scenario.file)
            .map(|known| known.folder);
        (report, outcome)
    })
}

/// Reports on the runs that are done. People get each part as soon as it is known.
fn conclude(writer: &Writer<'_>) -> anyhow::Result<Exit> {
    logging::stop();
    writer.note_missing_runs();

    // The further runs of a user's program are slow, and choose the explanation that the answer
    // tells. So they come between the verdict and the rest.
    let verdict = print_verdict(writer)?;
    if writer.scenarios.len() == 1 && !interrupt::is_interrupted() {
        interrupt::watch(|| writer.examine_programs(), || complete(writer, verdict.as_ref()));
    }
    complete(writer, verdict.as_ref())
}

/// Prints the answer after its `verdict`, and saves the reports.
fn complete(writer: &Writer<'_>, verdict: Option<&Answer>) -> anyhow::Result<Exit> {
    let args = writer.args;
    let has_rest = verdict.is_some();
    if let Some(verdict) = verdict {
        let look = stdout_look();
        print(&Answer::of(&writer.reports(), look.language).after_verdict(verdict, look))?;
    }

    let without_files = || {
        let known = "no experiment was made, and no report was saved";
        print_rest(has_rest, writer)?;
        print_for_programs(args.format, &writer.reports(), Some(known))?;
        Ok(interrupt::say(known))
    };
    interrupt::watch(|| writer.read_outcomes(), without_files);

    // After Ctrl-C, the report has the results that these had until then.
    catch(|| writer.experiment());
    print_rest(has_rest, writer)?;

    let (reports, page) = writer.finish()?;
    let interruption = writer.interruption(reports.len());
    print_for_programs(args.format, &reports, interruption.as_deref())?;
    if let Some(page) = page {
        announce_report(&page, args.open);
    }

    if let Some(known) = interruption {
        return Ok(interrupt::say(&known));
    }
    Ok(Exit::of_runs(&reports))
}

/// Prints the summary of several scenarios, or the verdict on one. Returns the answer of that
/// verdict, of which more will follow.
fn print_verdict(writer: &Writer<'_>) -> anyhow::Result<Option<Answer>> {
    let reports = writer.reports();
    if writer.args.format != RunFormat::Human || reports.is_empty() {
        return Ok(None);
    }

    let look = stdout_look();
    if writer.scenarios.len() > 1 {
        print(&human(&reports, look, writer.detail()))?;
        return Ok(None);
    }

    let answer = Answer::of(&reports, look.language);
    print(&answer.verdict_part(look))?;
    Ok(Some(answer))
}

fn print_rest(has_rest: bool, writer: &Writer<'_>) -> anyhow::Result<()> {
    if has_rest {
        print(&human_after(&writer.reports(), stdout_look(), writer.detail()))?;
    }
    Ok(())
}

fn print_for_programs(
    format: RunFormat,
    reports: &[CheckedRun],
    interruption: Option<&str>,
) -> anyhow::Result<()> {
    match format {
        RunFormat::Human | RunFormat::Markdown => {}
        RunFormat::Json => print(&Report::in_language(reports, stdout_look().language).to_json())?,
        RunFormat::Junit => match interruption {
            Some(known) => print(&junit_of_interrupted(reports, known)?)?,
            None => print(&junit(reports)?)?,
        },
    }
    Ok(())
}

/// The scenarios of a command line, with the changes of `--set`.
pub struct Loaded {
    pub scenarios: Vec<Scenario>,
    /// The text of each, as it was when the command began.
    pub texts: Vec<String>,
}

/// Loads every scenario. If any of them has errors, it prints all errors and returns `None`.
pub fn load(
    paths: &[PathBuf],
    choice: &Choice,
    shipped: Shipped,
) -> anyhow::Result<Option<Loaded>> {
    let mut loaded = Vec::new();
    let mut texts = Vec::new();
    for source in shipped.find_all(paths)? {
        match choice::read(&source, &choice.set) {
            Ok((text, scenario)) => {
                texts.push(text);
                loaded.push(Ok(scenario));
            }
            Err(error) => loaded.push(Err(error.downcast::<ScenarioError>()?)),
        }
    }

    if loaded.iter().all(Result::is_ok) {
        admit(loaded.iter().flatten().flat_map(|scenario| choice.of(scenario)))?;
    }

    let mut noted = BTreeSet::new();
    for result in &loaded {
        let scenario = match result {
            Ok(scenario) => scenario,
            Err(error) => {
                print_errors(error);
                continue;
            }
        };

        // The notes of a shipped scenario are printed only if it runs alone.
        if loaded.len() > 1 && shipped.scenarios.iter().any(|known| known.name == scenario.name) {
            continue;
        }
        for note in &scenario.notes {
            let is_new = noted.insert(note);
            if is_new {
                inform(&format!("note: {note}"));
            }
        }
    }

    let scenarios: Option<Vec<Scenario>> = loaded.into_iter().map(Result::ok).collect();
    Ok(scenarios.map(|scenarios| Loaded { scenarios, texts }))
}

/// The runs of all scenarios. It is an error if all of them lack the chosen variant.
pub fn tasks(scenarios: &[Scenario], choice: &Choice, seeds: u64) -> anyhow::Result<Vec<Task>> {
    let mut tasks = Vec::new();
    let has_any = scenarios.iter().any(|scenario| choice.variants(scenario).is_ok());
    for (index, scenario) in scenarios.iter().enumerate() {
        if has_any && choice.variants(scenario).is_err() {
            inform(&format!("note: {} has no such variant, and is left out", scenario.name));
            continue;
        }
        let first = choice.seed.unwrap_or(scenario.seed);
        for variant in choice.variants(scenario).with_context(|| scenario.name.clone())? {
            let seeds = (0..seeds).map(|n| first.wrapping_add(n));
            tasks.extend(seeds.map(|seed| Task { scenario: index, variant, seed }));
        }
    }
    Ok(tasks)
}

/// A run that is shown in detail.
struct Shown {
    /// The index of its task.
    index: usize,
    /// It is `None` until the run's outcome has been read.
    details: Option<Details>,
}

/// What pages and experiments need of a run's outcome.
struct Details {
    kept: Kept,
    original: Option<Original>,
}

/// The finished runs of one scenario.
#[derive(Default)]
struct Collected {
    /// The reports, by the index of their task.
    reports: BTreeMap<usize, CheckedRun>,
    /// The run of each variant that is shown in detail.
    shown: BTreeMap<usize, Shown>,
    /// The variants that have failed on slow links, each with the file of that run.
    slow: BTreeMap<usize, Arc<SlowFile>>,
    /// All its runs are done, and so are their further seeds.
    has_verdict: bool,
    /// Its report is on the disk.
    is_written: bool,
}

impl Collected {
    /// The index of the task that the answer is about.
    fn answering(&self) -> Option<usize> {
        let (index, _) = self.reports.iter().rev().max_by_key(|(_, report)| interest(report))?;
        Some(*index)
    }

    fn take_original(&mut self, variant: usize) -> Option<Original> {
        self.shown.get_mut(&variant)?.details.as_mut()?.original.take()
    }
}

/// Writes each scenario's report as soon as its last run is done, so that memory does not grow with
/// their number. A single scenario is written after its answer and its experiments.
struct Writer<'a> {
    args: &'a RunArgs,
    scenarios: &'a [Scenario],
    texts: &'a [String],
    tasks: &'a [Task],
    /// The tasks of each scenario.
    ranges: Vec<Range<usize>>,
    collected: Vec<Mutex<Collected>>,
    /// The file of the only scenario, if it gets experiments.
    text: Option<String>,
    jobs: usize,
    /// The outcomes of the last runs, by the index of their task. They are read after the answer.
    unread: Mutex<BTreeMap<usize, RunOutcome>>,
    /// The runs in which a user's program has failed, by the index of their task. They stay here
    /// until their further runs are done.
    unexamined: Mutex<BTreeSet<usize>>,
    failed: Mutex<Option<anyhow::Error>>,
}

impl<'a> Writer<'a> {
    fn new(
        args: &'a RunArgs,
        (scenarios, texts): (&'a [Scenario], &'a [String]),
        tasks: &'a [Task],
        text: Option<String>,
        jobs: usize,
    ) -> Writer<'a> {
        let from = |scenario: usize| tasks.partition_point(|task| task.scenario < scenario);
        let ranges =
            (0..scenarios.len()).map(|scenario| from(scenario)..from(scenario + 1)).collect();
        let collected = scenarios.iter().map(|_| Mutex::default()).collect();
        Writer {
            args,
            scenarios,
            texts,
            tasks,
            ranges,
            collected,
            text,
            jobs,
            unread: Mutex::default(),
            unexamined: Mutex::default(),
            failed: Mutex::default(),
        }
    }

    fn detail(&self) -> Detail {
        if self.args.verbose { Detail::Everything } else { Detail::Brief }
    }

    /// Fails if a report could not be written.
    fn check_folders(&self) -> anyhow::Result<()> {
        for scenario in 0..self.scenarios.len() {
            files::check(&self.folder(scenario), self.args.keep())?;
        }
        if self.scenarios.len() > 1 {
            files::check_combined(&base(self.args.out.as_deref()))?;
        }
        Ok(())
    }

    /// Collects a finished run. It keeps the details of only the most interesting run of each
    /// variant, and among equals of the first.
    fn take(&self, index: usize, report: CheckedRun, outcome: RunOutcome) {
        let task = self.tasks[index];
        let rank = (interest(&report), Reverse(index));
        let is_first = |collected: &Collected| {
            let Some(shown) = collected.shown.get(&task.variant) else { return true };
            rank > (interest(&collected.reports[&shown.index]), Reverse(shown.index))
        };

        // The last outcomes can wait for the answer, because no further run needs their memory.
        // Others are read now, while other threads may have the lock.
        let can_wait = self.scenarios.len() == 1 && index + self.jobs >= self.tasks.len();
        let is_wanted = is_first(&lock(&self.collected[task.scenario]));
        let details =
            if is_wanted && !can_wait { self.own_details(task, &report, &outcome) } else { None };

        // After Ctrl-C, the report may already have begun without this run.
        let mut collected = lock(&self.collected[task.scenario]);
        if interrupt::is_interrupted() {
            return;
        }

        if is_first(&collected) {
            let replaced = collected.shown.insert(task.variant, Shown { index, details });
            if let Some(replaced) = replaced {
                lock(&self.unread).remove(&replaced.index);
            }
            if can_wait {
                lock(&self.unread).insert(index, outcome);
            }
        }

        if has_failed_program(&report) {
            lock(&self.unexamined).insert(index);
        }
        collected.reports.insert(index, report);
        if collected.reports.len() < self.ranges[task.scenario].len() {
            return;
        }

        drop(collected);
        catch(|| self.try_seeds(task.scenario));

        let mut collected = lock(&self.collected[task.scenario]);
        if interrupt::is_interrupted() {
            return;
        }
        collected.has_verdict = true;
        faultline_run_report::ask_for_difference(collected.reports.values_mut());
        let is_final = !collected.reports.values().any(has_failed_program);
        if self.scenarios.len() > 1 && is_final {
            self.write(task.scenario, &mut collected);
        }
    }

    fn own_details(&self, task: Task, run: &CheckedRun, outcome: &RunOutcome) -> Option<Details> {
        self.details(task, (&self.scenarios[task.scenario], task.variant), run, outcome)
    }

    /// Reads the whole outcome of a variant that was played for a task. If that fails, it notes the
    /// error.
    fn details(
        &self,
        task: Task,
        (scenario, variant): (&Scenario, usize),
        report: &CheckedRun,
        outcome: &RunOutcome,
    ) -> Option<Details> {
        let own_tasks = &self.tasks[self.ranges[task.scenario].clone()];
        let variants = own_tasks.chunk_by(|a, b| a.variant == b.variant).count();
        let kept = match Kept::of(report, outcome, self.args.keep()) {
            Ok(kept) => kept.among(variants),
            Err(error) => {
                lock(&self.failed).get_or_insert(error.into());
                return None;
            }
        };

        let mut original = None;
        if self.text.is_some() && has_harm(report) && Budget::RUN.is_enough_for(report) {
            original = Some(Original::of(scenario, variant, outcome));
        }
        Some(Details { kept, original })
    }

    /// Reads the outcomes that have waited for the answer.
    fn read_outcomes(&self) {
        let _spinner = pool::spinner("preparing the report");
        let count = lock(&self.unread).len();
        let next = || lock(&self.unread).pop_first();

        for_each(count, next, |(index, outcome)| {
            let task = self.tasks[index];
            let collected = &self.collected[task.scenario];
            let report = lock(collected).reports[&index].clone();
            let details = self.own_details(task, &report, &outcome);
            lock(collected).shown.get_mut(&task.variant).expect("it is shown").details = details;
        });
    }

    /// Keeps the runs that are done from passing for all that were asked for.
    fn note_missing_runs(&self) {
        let is_cut = !self.have_all_verdicts();
        for collected in &self.collected {
            for report in lock(collected).reports.values_mut() {
                report.recording.is_of_interrupted_command = is_cut;
            }
        }
    }

    fn have_all_verdicts(&self) -> bool {
        let mut scenarios = self.collected.iter().zip(&self.ranges);
        scenarios.all(|(collected, tasks)| tasks.is_empty() || lock(collected).has_verdict)
    }

    fn reports(&self) -> Vec<CheckedRun> {
        let mut reports = Vec::new();
        for collected in &self.collected {
            reports.extend(lock(collected).reports.values().cloned());
        }
        reports
    }

    /// Checks that the failures of users' programs repeat. A single run also gets experiments,
    /// which would take too long for each seed of a sweep.
    fn examine_programs(&self) {
        let failed = Vec::from_iter(lock(&self.unexamined).clone());
        if failed.is_empty() {
            return;
        }

        let _spinner = pool::spinner("running the failed program again");
        let tasks = failed.iter().map(|index| self.tasks[*index]).collect_vec();
        pool::run_until(&tasks, self.args.jobs, stop_on_signal(), |nth, task| {
            let index = failed[nth];
            let checked = lock(&self.collected[task.scenario]).reports.get(&index).cloned();
            let Some(mut report) = checked else { return };

            let scenario = &self.scenarios[task.scenario];
            if self.tasks.len() == 1
                && report.results().next().is_some()
                && let Ok(reference) =
                    Reference::shared(scenario, task.variant, &report.joined_groups)
            {
                investigate_programs(scenario, task.variant, &reference, &mut report);
            } else {
                confirm(scenario, task.variant, &mut report);
            }

            // After Ctrl-C, the report may already have begun with the run as it was checked.
            let mut collected = lock(&self.collected[task.scenario]);
            if !interrupt::is_interrupted() {
                collected.reports.insert(index, report);
                lock(&self.unexamined).remove(&index);
            }
        });
    }

    /// Says how far the work has got, if Ctrl-C has ended it.
    fn interruption(&self, runs_done: usize) -> Option<String> {
        if !interrupt::is_interrupted() {
            return None;
        }

        let mut known = format!("{runs_done} of {} runs were done", self.tasks.len());
        if !lock(&self.unexamined).is_empty() {
            known.push_str(", but not the further runs that examine a program's failure");
        } else if runs_done == self.tasks.len() && !self.have_all_verdicts() {
            known.push_str(", but not their further seeds");
        }
        Some(known)
    }

    /// The runs with harm in question that the report on the only scenario shows, by the index of
    /// their task.
    fn awaiting_experiments(&self) -> BTreeMap<usize, CheckedRun> {
        if self.text.is_none() {
            return BTreeMap::new();
        }

        let collected = lock(&self.collected[0]);
        let answering = collected.answering();

        let mut awaiting = BTreeMap::new();
        for &Shown { index, .. } in collected.shown.values() {
            let report = &collected.reports[&index];

            // Nobody should wait for a large variant that the answer is not about.
            let is_wanted = Some(index) == answering || Budget::RUN.is_ample_for(report);
            if is_wanted && report.has_harm_in_question() && has_harm(report) {
                awaiting.insert(index, report.clone());
            }
        }
        awaiting
    }

    /// Experiments on the damaged runs that the report shows. They share one budget, and all cores.
    fn experiment(&self) {
        let Some(text) = &self.text else { return };
        let scenario = &self.scenarios[0];
        let collected = &self.collected[0];
        let damaged = self.awaiting_experiments();
        let count = damaged.len();
        if count == 0 {
            return;
        }

        let budget = Budget::RUN.part(2, count.max(2) as u64);
        let workers = Workers::new(self.jobs);
        let _spinner = pool::spinner_of_experiments(workers.clone());

        let answering = lock(collected).answering();
        let waiting = Mutex::new(damaged);
        let next = || lock(&waiting).pop_first();
        for_each(self.jobs.min(count), next, |(index, mut report)| {
            let variant = self.tasks[index].variant;
            let original = lock(collected).take_original(variant);
            let sweep = Some(self.sweep(variant));
            let resources = Resources { budget, workers: workers.clone(), original, sweep };
            let own = (scenario, text.as_str());
            let slow = lock(collected).slow.get(&variant).cloned();
            if let Some(slow) = slow {
                investigate_all_seeds(own, (&slow.scenario, &slow.text), 0, &mut report, resources);
            } else if self.plays_further_seeds() {
                investigate_all_seeds(own, own, variant, &mut report, resources);
            } else {
                investigate(scenario, variant, text, &mut report, resources);
            }

            // The report saves the confirmation of only the run that answers.
            if Some(index) == answering {
                report.recording.folder = Some(self.folder(0).path().display().to_string());
            }
            self.keep_small_copy(variant, &report);
            lock(collected).reports.insert(index, report);
        });
    }

    /// The seeds on which a variant of the only scenario has run.
    fn sweep(&self, variant: usize) -> Sweep {
        let collected = lock(&self.collected[0]);
        let runs =
            collected.reports.iter().filter(|(index, _)| self.tasks[**index].variant == variant);
        let failed = runs.filter(|(_, run)| run.conclusion.verdict == Verdict::Unexpected);
        Sweep {
            first_seed: self.tasks[0].seed,
            failed_seeds: failed.flat_map(|(_, run)| run.failed_seeds()).collect(),
        }
    }

    /// Runs the small copy of a large run for the diagram of its page, if it has one.
    fn keep_small_copy(&self, variant: usize, large: &CheckedRun) {
        let Some(copy) = large.experiment.as_ref().and_then(|it| it.small_copy.as_ref()) else {
            return;
        };
        let scenario = faultline_scenario::parse(&large.scenario, "", &copy.scenario);
        let scenario = scenario.expect("the experiments have read it");

        let outcome = run_one(&scenario, 0, large.seed, RunOptions::for_diagram());
        let report = CheckedRun::of(&scenario, 0, &outcome);
        let mut collected = lock(&self.collected[0]);
        let shown = collected.shown.get_mut(&variant).expect("only shown runs get experiments");
        if let Some(details) = &mut shown.details {
            details.kept.add_copy(report, &outcome);
        }
    }

    fn write(&self, scenario: usize, collected: &mut Collected) {
        let places: Vec<usize> = collected.reports.keys().copied().collect();
        let place = |index: usize| {
            places.iter().position(|place| *place == index).expect("what is kept was reported")
        };
        let shown = std::mem::take(&mut collected.shown).into_values();
        let kept = shown.filter_map(|run| Some((place(run.index), run.details?.kept))).collect();
        let mut reports: Vec<CheckedRun> =
            std::mem::take(&mut collected.reports).into_values().collect();

        let folder = self.folder(scenario);
        let neighbours = if self.scenarios.len() == 1 { files::UNLISTED } else { files::LISTED };
        if let Err(error) = files::write(&folder, &mut reports, kept, neighbours) {
            lock(&self.failed).get_or_insert(error.into());
        }

        collected.reports = places.into_iter().zip(reports).collect();
        collected.is_written = true;
    }

    /// Writes the reports that are still missing, and the index. Returns all reports, and the
    /// page to open.
    fn finish(&self) -> anyhow::Result<(Vec<CheckedRun>, Option<PathBuf>)> {
        let _spinner = pool::spinner("writing the report");
        let mut reports = Vec::new();
        let mut done = Vec::new();
        for scenario in 0..self.scenarios.len() {
            let mut collected = lock(&self.collected[scenario]);
            if collected.reports.is_empty() {
                continue;
            }
            if !collected.is_written {
                self.write(scenario, &mut collected);
            }
            let from = reports.len();
            reports.extend(std::mem::take(&mut collected.reports).into_values());
            done.push((from..reports.len(), self.folder(scenario)));
        }

        if let Some(error) = lock(&self.failed).take() {
            return Err(error);
        }
        if self.scenarios.len() == 1 {
            return Ok((reports, done.first().map(|(_, folder)| folder.path_of("report.html"))));
        }

        // In the combined report, the paths of recordings are relative to its own directory.
        let base = base(self.args.out.as_deref());
        let mut located = reports.clone();
        let mut rows = Vec::new();
        for (range, folder) in done {
            let locate = |name: &str| below(&base, &folder.path_of(name));
            for CheckedRun { recording, .. } in &mut located[range.clone()] {
                recording.trace = recording.trace.as_deref().map(locate);
                recording.history = recording.history.as_deref().map(locate);
            }
            rows.push(Row::of(&reports[range], locate("report.html")));
        }

        let origin = origin(self.args, self.scenarios);
        let json = Report::of(&located).to_json();
        files::write_combined(&base, &json, &rows, origin)?;
        Ok((reports, Some(base.path_of("index.html"))))
    }

    /// Returns `--out` for a single scenario, and a directory below it for each of several. The
    /// default is `reports/<scenario>`. Files with the same name in different directories get a
    /// number.
    fn folder(&self, scenario: usize) -> OutputFolder {
        let out = self.args.out.as_deref();
        if let (Some(out), [_]) = (out, self.scenarios) {
            return OutputFolder::new(out);
        }

        let folder_of = |scenario: &Scenario| folders::of_scenario(out, &scenario.name);
        let mut folder = folder_of(&self.scenarios[scenario]);
        let earlier =
            self.scenarios[..scenario].iter().filter(|other| folder_of(other) == folder).count();
        if earlier > 0 {
            folder.as_mut_os_string().push(format!("-{}", earlier + 1));
        }
        OutputFolder::new(folder)
    }
}

/// Says what the index of several scenarios was made from.
fn origin(args: &RunArgs, scenarios: &[Scenario]) -> Origin {
    let seeds = match (args.choice.seed, args.seeds.unwrap_or(1)) {
        (Some(first), seeds) => page::seeds(first, seeds),
        (None, 1) => Text::verbatim("that of each scenario"),
        (None, seeds) => Text::verbatim(format!("{seeds} seeds, from that of each scenario on")),
    };
    let paths = args.paths.iter().map(|path| shell_word(&path.to_string_lossy())).join(" ");
    let options = format!("{}{}", consent_option(), args.choice.options());
    let mut command = format!("faultline run {paths}{options}");
    if let Some(seeds) = args.seeds.or(args.no_experiments.then_some(1)) {
        command += &format!(" --seeds {seeds}");
    }

    let input = Text::verbatim(count(scenarios.len() as u64, "scenario"));
    Origin { input, seeds: Some(seeds), command: Some(command), neighbours: None }
}

/// Returns the path of a file relative to `base`.
pub fn below(base: &OutputFolder, file: &Path) -> String {
    file.strip_prefix(base.path()).unwrap_or(file).display().to_string()
}

fn base(out: Option<&Path>) -> OutputFolder {
    OutputFolder::new(out.unwrap_or(Path::new(folders::REPORTS)))
}
