//! `faultline fuzz` generates scenarios, and shrinks those that fail.

mod failures;
mod fix;
pub(crate) mod incidents;

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};
use faultline_checker::Signature;
use faultline_compare::baseline::Scope;
use faultline_config::nearest;
use faultline_fuzz::Profile;
use faultline_fuzz::campaign::{self, Campaign, Part, Tally};
use faultline_fuzz::own::UserScenario;
use faultline_fuzz::own::incidents::Table;
use faultline_fuzz::shard::Plan as _;
use faultline_fuzz::shard::Shard;
use faultline_protocol::defect::Defect;
use faultline_run_report::folder::OutputFolder;
use faultline_runner::interrupt::catch;
use faultline_runner::pool::{cores, lock};
use faultline_scenario::escape::printable_path;
use faultline_scenario::{Shipped, parse_duration};
use faultline_search_report::campaign::{FixReport, Report};
use faultline_trial::Trials;
use indicatif::ProgressBar;

use self::failures::Failures;
pub(super) use self::failures::{save_example, write_page, write_plain_page};
use super::baseline::{Request, baseline};
use super::shard::{self, Log};
use super::{
    Choice, Exit, RunFormat, announce_report, inform, interrupt, length, memory, pool, stdout_look,
    stop_on_signal, tools,
};

/// The default of `--out`.
pub const FOUND: &str = "reports/found";

/// Generate scenarios, run them, and shrink those that fail.
///
/// Each seed is one scenario: a cluster, configurations, clients and a schedule of faults, with
/// about 30 simulated seconds and 500 records. Every check applies to each run. A loss is a failure
/// unless Kafka allows it with that configuration and those faults. Failures are grouped by the
/// broken rule and the decision that broke it. Each group is shrunk to a scenario file, and gets a
/// page that replays it. Harm by a defect that Kafka is known to have today is counted
/// separately, and is not a failure.
///
/// With --on kafka, the subject is Kafka's own code. Each seed boots one cluster, which plays about
/// 25 calm episodes in a few minutes. A broken guarantee or an uncaught exception is a failure,
/// even if it is a known one. Its episode is replayed alone, unless --no-shrink is given.
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("real").arg("on")
    .conflicts_with_all(["scenario", "set", "defects", "failures", "explain_all"]))]
#[command(after_help = format!("\
Examples:
  faultline fuzz --time 10m                          every core, for ten minutes
  faultline fuzz --profile storage --seeds 10000
  faultline fuzz --defect hw-from-leader-log-end     see it find a known defect
  faultline fuzz --seed 4711 --seeds 1               one seed again
  faultline fuzz my.toml                             my cluster and clients, under named
                                                     incidents and random faults
  faultline fuzz my.toml --set tolerate.racks=1      the same, in one rack at a time
  faultline fuzz my.toml --baseline old/my.toml      what my change does to each incident
  faultline fuzz --seeds 1000000 --shard 3/8 --out campaign
                                                   one of eight machines; see `faultline merge`
  faultline fuzz --on kafka --seeds 4                search Apache Kafka itself for bugs

Ctrl-C ends a campaign within a second. It reports each failure, as small as it has become, and
does not pass. With --on, --time waits for the clusters that have begun.

{}
With --shard, 0 means that the shard is complete, whatever it found, and 3 that it was
interrupted.", super::EXIT_CODES))]
pub struct FuzzArgs {
    /// A scenario file, or the name of a shipped one. Its cluster, topics and clients are kept. It
    /// meets its own faults, about fifteen named incidents, and then random faults. A run fails if
    /// it breaks what the scenario expects, or shows a bug. If it expects nothing, the failure
    /// modes of the random runs are listed. Its table `[tolerate]` limits the faults.
    #[arg(value_name = "SCENARIO")]
    scenario: Option<PathBuf>,
    #[command(flatten)]
    choice: Choice,
    /// How many seeds to try. Variations of those that reach a rare decision, or a --defect, are
    /// also tried.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// The time limit, for example 60s or 10m [default: 60s, unless --seeds is given or an incident
    /// has failed]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub time: Option<Duration>,
    /// The subject of the generated scenarios.
    #[arg(long, value_enum, default_value_t = ProfileArg::All)]
    pub profile: ProfileArg,
    /// Switch on a known defect; may be given several times. See `faultline help defects`.
    #[arg(long = "defect", value_name = "NAME", value_parser = parse_defect)]
    defects: Vec<Defect>,
    /// The number of parallel runs [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Stop after this many distinct failures [default: 10. With --defect, one failure is shrunk,
    /// if possible one that harms records only with the defect]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    failures: Option<u64>,
    /// Explain every run, and check each statement against the events [default: one seed in eight]
    #[arg(long)]
    explain_all: bool,
    /// Do not shrink failures. Their scenarios are written as they were generated, and only if
    /// --out is given.
    #[arg(long)]
    pub no_shrink: bool,
    /// Directory for the scenario and the page of each failure, or for the results of a shard
    /// [default: reports/found]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Run one part of a campaign that is shared by several machines: 3/8 is the third of eight.
    /// Its results go to a file in --out as they come, and a shard that was killed continues there.
    /// `faultline merge` joins all shards.
    #[arg(long, value_name = "I/N", requires_all = ["seeds", "out"])]
    #[arg(conflicts_with_all = ["time", "failures", "format"])]
    pub shard: Option<Shard>,
    /// Compare the scenario with its old version under its own faults and the named incidents, and
    /// print what has changed. No random schedule is played. The exit code is 1 only if the new one
    /// breaks a limit that the old one keeps, or breaks one by clearly more. --set applies to both.
    #[arg(long, value_name = "FILE", requires = "scenario")]
    #[arg(conflicts_with_all = [
        "on", "seeds", "time", "profile", "defects", "failures", "explain_all", "no_shrink",
        "shard", "verbose",
    ])]
    pub baseline: Option<PathBuf>,
    /// What to print on stdout. Markdown needs --baseline.
    #[arg(long, default_value = "human", value_parser = RunFormat::with_markdown())]
    #[arg(requires_if("markdown", "baseline"))]
    pub format: RunFormat,
    /// Also print the broken rules, the speed, how much the checks have covered, and every
    /// column of a wide table.
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    pub real: tools::real::RealArgs,
}

impl FuzzArgs {
    /// Seeds of 2^48 and above are variations of another seed's scenario.
    pub fn first_seed(&self) -> u64 {
        self.choice.seed.unwrap_or(1)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum ProfileArg {
    /// Leadership, ISR, high watermark and truncation
    Replication,
    /// Power losses, crashes and the data that survives them
    Storage,
    /// Consumer groups and their coordinators
    Groups,
    /// Transactional producers, and groups that write in transactions
    Transactions,
    /// Share groups, their leaders and their coordinators
    Share,
    /// One step at a time, compared with a reference model
    Calm,
    /// Three zones and Kafka's default timeouts, with failures and rolling restarts
    Production,
    /// Everything that one cluster does
    All,
    /// Two clusters, MirrorMaker and failovers
    Mirror,
}

impl ProfileArg {
    pub fn profile(self) -> Profile {
        match self {
            ProfileArg::Replication => Profile::Replication,
            ProfileArg::Storage => Profile::Storage,
            ProfileArg::Groups => Profile::Groups,
            ProfileArg::Transactions => Profile::Transactions,
            ProfileArg::Calm => Profile::Calm,
            ProfileArg::Production => Profile::Production,
            ProfileArg::All => Profile::All,
            ProfileArg::Mirror => Profile::Mirror,
            ProfileArg::Share => Profile::Share,
        }
    }
}

fn parse_defect(name: &str) -> Result<Defect, String> {
    Defect::named(name).ok_or_else(|| {
        match nearest(name, Defect::ALL.iter().map(|defect| defect.name())) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "`faultline help defects` lists them".to_owned(),
        }
    })
}

pub fn fuzz(args: &FuzzArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    if let Some((old, new)) = args.baseline.as_deref().zip(args.scenario.as_deref()) {
        own_cluster(new, &args.choice, shipped)?;
        let FuzzArgs { ref choice, jobs, format, .. } = *args;
        let (scope, out) = (Scope::Incidents, args.out.as_deref());
        return baseline(&Request { old, new, choice, scope, jobs, format, out }, shipped);
    }
    if args.no_shrink && args.shard.is_some() {
        bail!(
            "--no-shrink cannot be used with --shard, because `faultline merge` shrinks the \
             failures"
        );
    }
    if args.scenario.is_none() && !args.choice.variant.is_empty() {
        bail!("--variant needs a scenario: faultline fuzz SCENARIO --variant …");
    }
    if args.scenario.is_some() && matches!(args.profile, ProfileArg::Calm | ProfileArg::Production)
    {
        let name = args.profile.profile().name();
        bail!("--profile {name} draws its own cluster and clients, so it takes no scenario");
    }
    if args.scenario.is_none() && !args.choice.set.is_empty() {
        bail!("--set needs a scenario: faultline fuzz SCENARIO --set …");
    }

    let own = args
        .scenario
        .as_deref()
        .map(|path| own_cluster(path, &args.choice, shipped))
        .transpose()?;
    let profile = args.profile.profile();
    let campaign = Campaign {
        profile,
        defects: args.defects.iter().copied().collect(),
        first_seed: args.first_seed(),
        seeds: args.seeds.unwrap_or(u64::MAX),
        own,
        explains_all: args.explain_all,
    };
    if let Some(defect) = args.defects.iter().find(|defect| defect.name().starts_with("mirror-"))
        && campaign.scenario(args.first_seed()).variants[0].mirror.is_none()
    {
        bail!("`{defect}` needs a mirror: use --profile mirror, or a scenario that has one");
    }

    let args = &FuzzArgs { jobs: jobs_for(&campaign, args), ..args.clone() };
    let jobs = args.jobs.map_or_else(cores, usize::from);

    let out = OutputFolder::new(args.out.as_deref().unwrap_or(Path::new(FOUND)));
    if let Some(shard) = args.shard {
        return run_shard(&campaign, shard, jobs, &out);
    }
    out.check(["campaign.svg", TABLE_PAGE])?;

    // The page of an earlier campaign would mislead.
    out.remove(TABLE_PAGE)?;

    let shown = incidents::Shown {
        is_for_people: args.format == RunFormat::Human,
        has_all_columns: args.verbose,
        keep: &|tables| keep_page(&campaign, tables, Vec::new(), args, &out),
    };
    let mut tables = interrupt::watch(
        || incidents::play(&campaign, args.jobs, &shown),
        || Ok(interrupt::say("the incidents are not done")),
    );

    if !tables.is_empty() && !args.no_shrink {
        announce_table(&out);
    }
    interrupt::watch(
        || incidents::confirm(&mut tables),
        || Ok(interrupt::say("the table is done, but no failed wait is confirmed at full size")),
    );

    let failures = Failures::new(&campaign, &tables, args, &out)?;
    search(&campaign, &failures, args, jobs)
}

/// Warns about a user's scenario that is very long or large, and returns the number of parallel
/// runs. Those are on its small copy, if it has one.
fn jobs_for(campaign: &Campaign, args: &FuzzArgs) -> Option<u16> {
    if campaign.own.is_none() {
        return args.jobs;
    }

    let scenario = campaign.scenario(args.first_seed());
    length::warn(&scenario);
    let trials = Trials::up_to(&scenario.variants[0]);
    let Some(copy) = trials.copy_of(&scenario) else {
        return Some(memory::fitting_jobs([(&scenario, 0)], args.jobs));
    };

    // One run at a time has the full size.
    memory::fitting_jobs([(&scenario, 0)], Some(1));
    Some(memory::fitting_jobs([(&copy, 0)], args.jobs))
}

/// Writes the page with the rows and the `fixes` so far, so that it stays if the command is
/// stopped.
fn keep_page(
    campaign: &Campaign,
    tables: &[Table],
    fixes: Vec<FixReport>,
    args: &FuzzArgs,
    out: &OutputFolder,
) {
    if args.no_shrink {
        return;
    }

    let failures = incidents::failures(campaign, tables).into_iter().map(|(report, _)| report);
    let mut report = Report::of(campaign, &Tally::default(), tables, failures.collect());
    report.fixes = fixes;
    report.note_unfinished();

    // The whole report writes this page again, and fails then.
    if let Err(error) = save_page(campaign, &report, 1, out) {
        inform(&format!("warning: {error}"));
    }
}

fn save_page(
    campaign: &Campaign,
    report: &Report,
    seeds: u64,
    out: &OutputFolder,
) -> anyhow::Result<()> {
    let command = Campaign { seeds, ..campaign.clone() }.command();
    out.write(TABLE_PAGE, report.page(&command)?)?;
    Ok(())
}

fn announce_table(out: &OutputFolder) {
    inform(&format!("table: {}", printable_path(&out.path_of(TABLE_PAGE))));
}

/// Runs the seeds, and then explains and reports all failures.
fn search(
    campaign: &Campaign,
    failures: &Failures<'_>,
    args: &FuzzArgs,
    jobs: usize,
) -> anyhow::Result<Exit> {
    let known = incidents::signatures(failures.tables);
    let part = part(args, known.len(), jobs);
    let stop = stop_on_signal();
    let progress = Progress::new(false);

    let show = |tally: &Tally| {
        progress.show(tally);
        failures.add(tally);
    };
    let interrupted = || conclude(campaign, &progress.tally(), failures, args);
    let mut tally =
        interrupt::watch(|| campaign::run(campaign, &part, stop, show, |_| ()), interrupted);
    progress.end();

    interrupt::watch(|| campaign.confirm(&mut tally, &known), interrupted);
    failures.add(&tally);

    let report = || conclude(campaign, &tally, failures, args);
    if !args.no_shrink {
        interrupt::watch(|| failures.explain_all(&tally, part.seeks_harm), report)?;
    }
    report()
}

/// The limits of the seeds, after the incidents have shown so many distinct `failures`.
fn part(args: &FuzzArgs, failures: usize, jobs: usize) -> Part {
    let failures_max = args.failures.unwrap_or(if args.defects.is_empty() { 10 } else { 1 });
    let failures_max = usize::try_from(failures_max).unwrap_or(usize::MAX);

    // One failure answers the question, so the default minute is spent only without one.
    let is_unbounded = args.seeds.is_none() && args.time.is_none();
    let default_time = if failures == 0 { Duration::from_secs(60) } else { Duration::ZERO };
    Part {
        time: if is_unbounded { Some(default_time) } else { args.time },
        failures_max: if failures < failures_max { failures_max } else { 0 },
        seeks_harm: args.failures.is_none()
            && !args.no_shrink
            && !args.defects.is_empty()
            && args.scenario.is_none(),
        ..Part::whole(jobs)
    }
}

/// Reports a campaign, as far as it has got.
fn conclude(
    campaign: &Campaign,
    tally: &Tally,
    failures: &Failures<'_>,
    args: &FuzzArgs,
) -> anyhow::Result<Exit> {
    let reports = failures.reports(tally)?;
    if interrupt::is_interrupted() && tally.runs == 0 && reports.is_empty() {
        return Ok(interrupt::say("no random schedule was done"));
    }

    // One failure decides the question, but a pass needs all of the time or the seeds.
    let mut code = exit(campaign, tally, failures.tables, |_| false);
    if interrupt::is_interrupted() && reports.is_empty() {
        code = interrupt::say(&format!("only {} runs were done", tally.runs));
    }

    let out = failures.out;
    let pages = Vec::from_iter(reports.iter().filter_map(|failure| failure.page.clone()));
    let mut report = Report::of(campaign, tally, failures.tables, reports);
    if interrupt::is_interrupted() {
        report.note_unfinished();
    }
    report.fixes.clone_from(&lock(&failures.fixes));
    report.add_examples(campaign, tally, |name, text| save_example(out, name, text))?;

    let text = if args.verbose { report.text() } else { report.brief(stdout_look()) };
    args.format.print("fuzz", code, &text, &report.json())?;
    for (name, picture) in report.charts() {
        picture.save(out, name)?;
    }
    if args.verbose {
        inform(&format!("chart: {}", printable_path(&out.path_of("campaign.svg"))));
    }
    if let Some(own) = &campaign.own
        && !failures.tables.is_empty()
        && !args.no_shrink
    {
        // The page of each failed incident takes a run.
        if !interrupt::is_interrupted() {
            let _step = pool::spinner("writing a page for each failed incident");
            report
                .add_pages(&own.file, |file| write_plain_page(out, file, failures.neighbours()))?;
        }
        save_page(campaign, &report, tally.runs.max(1), out)?;
        announce_table(out);
    }
    for page in pages {
        announce_report(&out.path_of(page), false);
    }
    Ok(code)
}

/// The page with the table of incidents.
const TABLE_PAGE: &str = "campaign.html";

/// Reads the user's scenario.
fn own_cluster(path: &Path, choice: &Choice, shipped: Shipped) -> anyhow::Result<UserScenario> {
    let file = path.display().to_string();
    let (text, whole) = super::choice::read(&shipped.find(path)?, &choice.set)?;
    let set_options = faultline_run_report::set_options(&choice.set);
    let own = UserScenario {
        set_options,
        variant: choice.variant.clone(),
        notes: whole.notes.clone(),
        ..UserScenario::new(&file, &text)
    };
    choice.variants(&whole)?;
    let scenario = own.scenario()?;
    super::admission::admit(choice.of(&whole))?;
    if scenario.variants.iter().any(|variant| variant.topics.is_empty()) {
        bail!("{}: it has no [[topic]], and faults are aimed at topics", own.file);
    }
    if let Some(tolerance) = &scenario.variants[0].tolerance {
        check_known_defects(&tolerance.known_defects).with_context(|| own.file.clone())?;
    }
    Ok(own)
}

pub(crate) fn check_known_defects(names: &[String]) -> anyhow::Result<()> {
    let known = faultline_trial::known::names();
    let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) else {
        return Ok(());
    };

    let hint = match nearest(unknown, known.iter().copied()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "use the name that a report of `faultline fuzz` gives".to_owned(),
    };
    bail!("`{unknown}` in [tolerate] is no known defect of Kafka; {hint}")
}

fn run_shard(
    campaign: &Campaign,
    shard: Shard,
    jobs: usize,
    out: &OutputFolder,
) -> anyhow::Result<Exit> {
    let stop = stop_on_signal();
    let log = Log::open(campaign.clone(), shard, out, stop)?;
    let part = Part { shard, blocks_done: log.done(), ..Part::whole(jobs) };

    let progress = Progress::new(true);
    let search = || {
        campaign::run(campaign, &part, stop, |tally| progress.show(tally), |block| log.add(block))
    };
    interrupt::watch(|| catch(search), || Ok(shard::interrupted()));
    progress.end();

    log.finish(|blocks| {
        let tally = Tally::sum(blocks);
        let failing = tally.failing_runs();
        let found = tally.found.len();
        let mut line =
            format!("{} runs, {failing} failing, distinct failures: {found}", tally.runs);
        if !tally.unconfirmed.is_empty() {
            line += &format!(", unconfirmed ones: {}", tally.unconfirmed.len());
        }
        if !tally.known.is_empty() {
            line += &format!(", known defects: {}", tally.known.len());
        }
        line
    })
}

/// Failures whose signatures are known from earlier campaigns do not count.
pub(super) fn exit(
    campaign: &Campaign,
    tally: &Tally,
    tables: &[Table],
    is_known: impl Fn(&Signature) -> bool,
) -> Exit {
    let mut signatures = incidents::signatures(tables);
    signatures.extend(tally.found.iter().map(|found| found.failure.signature.clone()));
    signatures.retain(|signature| !is_known(signature));

    if signatures.iter().any(|signature| !signature.is_complete()) {
        return Exit::Broken;
    }
    if signatures.is_empty() && campaign.gap(tally, tables).is_none() {
        Exit::AsExpected
    } else {
        Exit::Unexpected
    }
}

/// Shows the progress of a campaign and every new failure. A terminal gets a spinner, and a pipe
/// gets a line every minute.
struct Progress {
    bar: ProgressBar,
    shown: Mutex<Shown>,
    names_failures: bool,
}

#[derive(Default)]
struct Shown {
    tally: Tally,
    /// The time of the last line, since the campaign began.
    written_at: Duration,
}

/// The time between lines of progress when stderr is not a terminal.
const WRITTEN_EVERY: Duration = Duration::from_secs(60);

impl Progress {
    fn new(names_failures: bool) -> Progress {
        Progress { bar: pool::spinner("0 runs"), shown: Mutex::default(), names_failures }
    }

    /// The results of the runs that are done.
    fn tally(&self) -> Tally {
        let mut tally = lock(&self.shown).tally.clone();
        tally.sort();
        tally
    }

    fn show(&self, tally: &Tally) {
        let mut shown = lock(&self.shown);
        if tally.runs <= shown.tally.runs {
            return;
        }

        if self.names_failures {
            for found in &tally.found[shown.tally.found.len()..] {
                let signature = &found.failure.signature;
                inform(&format!(
                    "{signature} (seed {}), found with run {}",
                    found.seed(),
                    tally.runs
                ));
            }
        }
        shown.tally = tally.clone();

        let failing = tally.failing_runs();
        let found = tally.found.len();
        let speed = tally.runs_per_second();
        let state = format!("{speed:.1}/s, {failing} failing, {found} distinct failures");
        if self.bar.is_hidden() && shown.written_at + WRITTEN_EVERY <= tally.wall {
            shown.written_at = tally.wall;
            inform(&format!("{} runs, {state}", tally.runs));
        }
        self.bar.set_message(format!("{} runs, {state}", tally.runs));
    }

    fn end(&self) {
        self.bar.finish_and_clear();
    }
}
