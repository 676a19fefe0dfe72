//! `--on kafka` plays scenarios on real processes, and compares them with their simulated runs.
//! `faultline run` takes given scenarios, and `faultline fuzz` generated ones.

use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use faultline_cli::fuzz::{FOUND, FuzzArgs, ProfileArg};
use faultline_cli::merge::{self, MergeArgs};
use faultline_cli::pool::{self, Task};
use faultline_cli::shard::Log;
use faultline_cli::tools::real::{On, RealArgs};
use faultline_cli::{
    Exit, HumanOrJson, RunArgs, RunFormat, SHIPPED, inform, print, stdout_look, stop_on_signal,
    to_json,
};
use faultline_fuzz::shard::{Block, Shard};
use faultline_real::agreement::Agreement;
use faultline_real::campaign::{Played, RealCampaign, RealReport, Summary};
use faultline_real::comparison::{Bench, Comparison};
use faultline_real::processes::{Software, is_repeatable, missing};
use faultline_report::{Detail, Report, RunReport, human};
use faultline_runner::pool::{for_each, lock};
use faultline_runner::run::run_one;
use faultline_scenario::Scenario;
use faultline_trace::seconds;
use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde::Serialize;

use super::simulate;

fn software(args: &RealArgs, on: On) -> anyhow::Result<Software> {
    if on == On::Kafka {
        return Ok(Software::kafka(args.kafka.as_deref(), args.java_client, &inform)?);
    }
    ensure!(args.kafka.is_none() && !args.java_client, "--kafka and --java-client need --on kafka");
    Ok(Software::Faultline(std::env::current_exe()?))
}

/// The options as a command line has them.
fn options(args: &RealArgs, on: On) -> String {
    let release = args.kafka.iter().map(|release| format!(" --kafka {release}"));
    let client = if args.java_client { " --java-client" } else { "" };
    format!("--on {}{}{client}", on.word(), String::from_iter(release))
}

/// With several scenarios, variants that take longer than this are skipped.
const LONGEST_MS: u64 = 600_000;

/// One variant of a given scenario.
#[derive(Serialize)]
struct Compared<'a> {
    scenario: &'a str,
    variant: String,
    #[serde(flatten)]
    comparison: Comparison,
    /// The simulated run, and then the real ones.
    #[serde(skip)]
    reports: Vec<RunReport>,
}

impl Compared<'_> {
    fn title(&self) -> String {
        if self.variant == "-" {
            self.scenario.to_owned()
        } else {
            format!("{} {}", self.scenario, self.variant)
        }
    }
}

pub fn run(args: &RunArgs, on: On) -> anyhow::Result<Exit> {
    let Some(scenarios) = &faultline_cli::run::load(&args.paths, SHIPPED)? else {
        return Ok(Exit::Usage);
    };
    let software = software(&args.real, on)?;
    if args.repeatable && !is_repeatable() {
        // A run that has to fill the cache would differ from the next one.
        scenarios
            .iter()
            .flat_map(|scenario| &scenario.variants)
            .try_for_each(|variant| software.prepare(variant))?;
        return simulate::run_self(args.seed.unwrap_or(scenarios[0].seed), &["KAFKA_HOME"]);
    }
    let stop = stop_on_signal();
    let tasks = scenarios.iter().enumerate().flat_map(|(scenario, of)| {
        (0..of.variants.len()).map(move |variant| Task {
            scenario,
            variant,
            seed: args.seed.unwrap_or(of.seed),
        })
    });
    let done = pool::run_all(&Vec::from_iter(tasks), args.jobs.or(Some(1)), |_, task| {
        ensure!(!stop.load(Ordering::Relaxed), "interrupted");
        compare(args, &software, scenarios, task)
    });
    let done = done.into_iter().collect::<anyhow::Result<Vec<Compared<'_>>>>()?;
    let reports: Vec<RunReport> = done.iter().flat_map(|done| done.reports.clone()).collect();
    let (summary, name) = (Summary::of(done.iter().map(|done| &done.comparison)), software.name());
    print(&match args.format {
        RunFormat::Json => {
            let mut json = serde_json::to_value(Report::of(&reports))?;
            json["comparisons"] = serde_json::to_value(&done)?;
            let Summary { agree, differ, incomparable } = summary;
            for (key, count) in
                [("agree", agree), ("differ", differ), ("incomparable", incomparable)]
            {
                json["summary"][key] = count.into();
            }
            to_json(&json)?
        }
        RunFormat::Junit => junit(&done, &name)?,
        RunFormat::Human => {
            let mut text = if scenarios.len() == 1 {
                both_reports(args, on, reports.clone())
            } else {
                String::new()
            };
            for done in &done {
                let details = done
                    .comparison
                    .details(&name, |figure| scenarios.len() == 1 || figure.differs());
                text += &format!("\n{} {}\n{details}", done.title(), done.comparison.agreement);
            }
            text + &format!("\nThe simulation and {name}: {}\n", summary.text())
        }
    })?;
    let exits =
        done.iter().map(|Compared { comparison, reports, .. }| match comparison.agreement {
            Agreement::Agrees => Exit::of_runs(reports),
            Agreement::Differs { .. } => Exit::Unexpected,
            Agreement::Incomparable { .. } if comparison.real_runs > 0 => Exit::Broken,
            Agreement::Incomparable { .. } if summary.incomparable == done.len() => Exit::Usage,
            Agreement::Incomparable { .. } => Exit::AsExpected,
        });
    Ok(exits.max().unwrap_or(Exit::AsExpected))
}

fn compare<'a>(
    args: &RunArgs,
    software: &Software,
    scenarios: &'a [Scenario],
    task: Task,
) -> anyhow::Result<Compared<'a>> {
    let (scenario, variant) = (&scenarios[task.scenario], task.variant);
    let simulated = RunReport::of(scenario, variant, &run_one(scenario, variant, task.seed));
    let is_long = scenarios.len() > 1 && simulated.sim_ms > LONGEST_MS;
    let needs = missing(software, scenario, variant)
        .or_else(|| is_long.then(|| format!("{} of real time", seconds(simulated.sim_ms))));
    let comparison =
        Comparison::impossible(format!("it needs {}", needs.as_deref().unwrap_or_default()));
    let mut done = Compared {
        scenario: &scenario.name,
        variant: simulated.label.clone(),
        comparison,
        reports: vec![simulated],
    };
    if needs.is_none() {
        let title = done.title();
        let say = |what: &str| inform(&format!("{title}: {what}"));
        let bench =
            Bench { software, keeps_all: !args.keep.is_empty(), wants_all_seeds: true, say: &say };
        let out = args.out.as_deref().unwrap_or(Path::new("reports"));
        let directory = out.join(&scenario.name).join(format!("real-{}", variant + 1));
        let compared = bench.compare((scenario, variant), task.seed, &directory);
        let (comparison, reports) = compared.with_context(|| directory.display().to_string())?;
        done.comparison = comparison;
        done.reports.extend(reports);
    }
    Ok(done)
}

/// The usual report, with a row for each side.
fn both_reports(args: &RunArgs, on: On, mut reports: Vec<RunReport>) -> String {
    // The comparison shows the figures of all real runs, so the first one of each variant is enough
    // here.
    reports.dedup_by(|later, first| later.on.is_some() && first.on.is_some());
    for report in &mut reports {
        let place = if report.on.is_some() { on.word() } else { "simulated" };
        report.label = if report.label == "-" {
            place.to_owned()
        } else {
            format!("{} {place}", report.label)
        };
    }
    human(&reports, stdout_look(), if args.verbose { Detail::Everything } else { Detail::Brief })
}

/// Writes a suite per scenario and a case per variant. A variant that cannot be compared is
/// skipped.
fn junit(done: &[Compared<'_>], name: &str) -> anyhow::Result<String> {
    let case = |Compared { variant, comparison, reports, .. }: &Compared<'_>| {
        let problems = reports.iter().flat_map(|report| report.problems.clone());
        let mut status = match comparison.agreement {
            Agreement::Agrees if Exit::of_runs(reports) == Exit::AsExpected => {
                TestCaseStatus::success()
            }
            Agreement::Agrees | Agreement::Differs { .. } => {
                TestCaseStatus::non_success(NonSuccessKind::Failure)
            }
            Agreement::Incomparable { .. } => TestCaseStatus::skipped(),
        };
        status.set_message(
            Vec::from_iter([comparison.agreement.to_string()].into_iter().chain(problems))
                .join("; "),
        );
        let mut case = TestCase::new(variant.as_str(), status);
        case.set_system_out(comparison.details(name, |_| true));
        case
    };
    let mut report = quick_junit::Report::new("faultline");
    for variants in done.chunk_by(|a, b| a.scenario == b.scenario) {
        let mut suite = TestSuite::new(variants[0].scenario);
        suite.add_test_cases(variants.iter().map(case));
        report.add_test_suite(suite);
    }
    Ok(report.to_string()?)
}

/// Runs a campaign on real processes.
pub fn fuzz(args: &FuzzArgs, on: On) -> anyhow::Result<Exit> {
    if args.profile == ProfileArg::Mirror {
        bail!("--profile mirror cannot be used with --on, which starts only one cluster");
    }
    let software = software(&args.real, on)?;
    let campaign = RealCampaign {
        on: software.name(),
        options: options(&args.real, on),
        profile: args.profile.profile(),
        first_seed: args.seed,
        seeds: args.seeds.unwrap_or(u64::from(u32::MAX)),
        shrinks: !args.no_shrink,
    };
    #[allow(clippy::disallowed_types, reason = "a budget in real time")]
    let clock = std::time::Instant::now();
    let time = args.time.or(args.seeds.is_none().then_some(Duration::from_secs(60)));
    let (jobs, out) =
        (args.jobs.map_or(1, usize::from), args.out.as_deref().unwrap_or(Path::new(FOUND)));
    let is_over = || time.is_some_and(|time| clock.elapsed() >= time);
    play(&campaign, &software, (args.shard, jobs), (out, args.format), is_over)
}

/// Joins the shards of such a campaign.
pub fn merge(args: &MergeArgs) -> anyhow::Result<Exit> {
    let shards = merge::read::<RealCampaign>(args)?;
    let (campaign, blocks) = merge::join_all(args, &shards)?;
    let played = blocks.into_iter().map(|(_, block)| block.result.clone()).collect();
    conclude(campaign, played, args.out(), args.format)
}

/// Plays the seeds of a campaign, or those of one shard. Without a shard, `is_over` can end it
/// early.
fn play(
    campaign: &RealCampaign,
    software: &Software,
    (shard, jobs): (Option<Shard>, usize),
    (out, format): (&Path, HumanOrJson),
    is_over: impl Fn() -> bool + Sync,
) -> anyhow::Result<Exit> {
    let stop = stop_on_signal();
    let log = shard.map(|shard| Log::open(campaign.clone(), shard, out, stop)).transpose()?;
    let blocks = (log.as_ref().map_or(0, Log::done)..)
        .map(|index| shard.unwrap_or(Shard::WHOLE).block(index));
    let (blocks, all) =
        (Mutex::new(blocks.take_while(|block| *block < campaign.seeds)), Mutex::new(Vec::new()));
    let next = || lock(&blocks).next().filter(|_| !stop.load(Ordering::Relaxed) && !is_over());
    for_each(jobs, next, |block| {
        let say = |what: &str| inform(&format!("seed {}: {what}", campaign.first_seed + block));
        let played = campaign.play(
            Bench { software, keeps_all: false, wants_all_seeds: false, say: &say },
            block,
            out,
        );
        match &played {
            Ok(played) => {
                say(&played.comparison.agreement.to_string());
                if let Some(log) = &log {
                    log.add(Block { block, result: played.clone() });
                }
            }
            Err(_) => stop.store(true, Ordering::Relaxed),
        }
        lock(&all).push(played);
    });
    let all = lock(&all)
        .drain(..)
        .collect::<Result<Vec<Played>, _>>()
        .with_context(|| out.display().to_string())?;
    match log {
        Some(log) => log.finish(|blocks| {
            Summary::of(blocks.iter().map(|block| &block.result.comparison)).text()
        }),
        None => conclude(campaign, all, out, format),
    }
}

/// Writes `report.json` and the scenarios that do not agree, and prints the result of a campaign.
fn conclude(
    campaign: &RealCampaign,
    mut all: Vec<Played>,
    out: &Path,
    format: HumanOrJson,
) -> anyhow::Result<Exit> {
    all.sort_by_key(|played| played.seed);
    let (report, file) =
        (RealReport::of(campaign, &all), |seed| out.join(format!("seed-{seed}.toml")));
    let json = to_json(&report)?;
    let scenarios =
        all.iter().filter_map(|played| Some((file(played.seed), played.scenario.as_ref()?)));
    for (path, text) in scenarios.chain([(out.join("report.json"), &json)]) {
        fs::create_dir_all(out)
            .and_then(|()| fs::write(&path, text))
            .with_context(|| path.display().to_string())?;
    }
    print(&match format {
        HumanOrJson::Human => report.text(|seed| file(seed).display().to_string()),
        HumanOrJson::Json => json,
    })?;
    Ok(match report.summary {
        Summary { differ: 1.., .. } => Exit::Unexpected,
        Summary { agree: 0, .. } => Exit::Broken,
        Summary { .. } => Exit::AsExpected,
    })
}
