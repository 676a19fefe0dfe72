//! `--on kafka` plays scenarios on Kafka's own code, and compares them with the runs of the model.
//! `faultline run` takes given scenarios, and `faultline fuzz` generated ones.

use std::collections::BTreeSet;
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
use faultline_cli::tools::real::RealArgs;
use faultline_cli::{
    Exit, RunArgs, RunFormat, SHIPPED, inform, print, stdout_look, stop_on_signal, to_json,
};
use faultline_fuzz::shard::{Block, Shard};
use faultline_judge::is_seen_on_kafka;
use faultline_real::agreement::{Agreement, Figure};
use faultline_real::campaign::{Played, RealCampaign, RealReport, Summary};
use faultline_real::comparison::{Bench, Comparison};
use faultline_real::nodes::{Software, missing};
use faultline_report::{Detail, JudgedRun, Report, Verdict, human, result, wrap};
use faultline_runner::pool::{cores, for_each, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::Scenario;
use faultline_trace::seconds;
use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde::Serialize;
use serde_json::{Value, json};

fn software(args: &RealArgs) -> anyhow::Result<Software> {
    Ok(Software::find(args.release(), args.java_client, &inform)?)
}

/// The options as a command line has them.
fn options(args: &RealArgs) -> String {
    let release = args.release().map(|release| format!("-{release}"));
    let client = if args.java_client { " --java-client" } else { "" };
    format!("--on kafka{}{client}", String::from_iter(release))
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
    /// The runs of the seed that was asked for.
    #[serde(skip)]
    model: JudgedRun,
    #[serde(skip)]
    real: Option<JudgedRun>,
}

impl Compared<'_> {
    fn title(&self) -> String {
        if self.variant == "-" {
            self.scenario.to_owned()
        } else {
            format!("{} {}", self.scenario, self.variant)
        }
    }

    fn reports(&self) -> Vec<JudgedRun> {
        [&self.model].into_iter().chain(&self.real).cloned().collect()
    }

    /// The value of `runs[].real` in the JSON report.
    fn json(&self) -> anyhow::Result<Value> {
        let mut real = match &self.real {
            Some(real) => {
                serde_json::to_value(Report::of(std::slice::from_ref(real)))?["runs"][0].take()
            }
            None => json!({ "digest": null, "counts": null }),
        };
        real["agreement"] = serde_json::to_value(&self.comparison.agreement)?["result"].take();
        real["not_checked"] = self.not_checked().into();
        Ok(real)
    }

    /// What Kafka did, what the model did, and whether they agree.
    fn conclusion(&self, name: &str) -> String {
        let title = self.title();
        let agreement = &self.comparison.agreement;
        let Some(real) = &self.real else {
            return format!("{title} {agreement}. Without --on, the model plays it.");
        };

        let seed = if real.seed == self.model.seed {
            String::new()
        } else {
            format!(" with seed {}", real.seed)
        };
        let on_kafka = result(real);
        let on_model = result(&self.model);
        let mut both = format!("{title}. On {name}{seed}: {on_kafka}. On the model: {on_model}.");
        for (side, report) in [(name, real), ("the model", &self.model)] {
            if report.conclusion.verdict != Verdict::AsExpected
                && let Some(problem) = report.conclusion.problems.first()
            {
                both += &format!(" The run fails on {side}: {problem}.");
            }
        }

        let hidden = self.not_checked();
        let hidden = if hidden.is_empty() {
            String::new()
        } else {
            format!(" Not checked on Kafka: `{}`.", hidden.join("`, `"))
        };
        match (agreement, self.comparison.real_runs) {
            (Agreement::Agrees, _) if !hidden.is_empty() => {
                format!("{both}{hidden} The other figures agree.")
            }
            (Agreement::Agrees, 1) => format!("{both} They agree."),
            (Agreement::Agrees, seeds) => {
                format!("{both} They agree over {seeds} seeds, but not on each.")
            }
            (Agreement::Differs { differences }, _) => {
                format!("{both}{hidden} They differ in `{}`.", differences.join("`, `"))
            }
            (Agreement::Incomparable { .. }, _) => format!("{title} {agreement}."),
        }
    }

    /// The expectations, and the rules that the model breaks, which cannot be seen on Kafka.
    fn not_checked(&self) -> Vec<String> {
        let broken =
            self.model.checks.findings.iter().filter(|finding| finding.ruling.severity().is_some());
        let broken =
            broken.map(|finding| finding.rule.to_string()).filter(|rule| !is_seen_on_kafka(rule));
        let expected = self.real.iter().flat_map(|report| report.conclusion.not_observed.clone());
        Vec::from_iter(BTreeSet::from_iter(broken.chain(expected)))
    }
}

pub fn run(args: &RunArgs) -> anyhow::Result<Exit> {
    let Some(scenarios) = &faultline_cli::run::load(&args.paths, &args.choice, SHIPPED)? else {
        return Ok(Exit::Usage);
    };
    let tasks = faultline_cli::run::tasks(scenarios, &args.choice, 1)?;
    let software = software(&args.real)?;
    let stop = stop_on_signal();

    let done = faultline_runner::table::map(&pool::of(args.jobs), tasks.len(), |index| {
        ensure!(!stop.load(Ordering::Relaxed), "interrupted");
        compare(args, &software, scenarios, tasks[index])
    });
    let done = done.into_iter().collect::<anyhow::Result<Vec<Compared<'_>>>>()?;

    let summary = Summary::of(done.iter().map(|done| &done.comparison));
    print(&match args.format {
        RunFormat::Json => json(&done, summary)?,
        RunFormat::Junit => junit(&done, &software.name())?,
        RunFormat::Human if scenarios.len() == 1 => answer(args, &done, &software),
        RunFormat::Human => {
            let one = |compared: &Compared<'_>| {
                compared.comparison.details(&software.name(), Figure::differs)
                    + &paragraph(&compared.conclusion(&software.name()))
            };
            done.iter().map(one).collect::<String>()
                + &format!("\nThe model and {}: {}\n", software.name(), summary.text())
        }
    })?;

    let exits = done.iter().map(|compared| match compared.comparison.agreement {
        Agreement::Agrees => Exit::of_runs(&compared.reports()),
        Agreement::Differs { .. } => Exit::Unexpected,
        Agreement::Incomparable { .. } if compared.real.is_some() => Exit::Broken,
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
    let scenario = &scenarios[task.scenario];
    let variant = task.variant;
    let model = JudgedRun::of(
        scenario,
        variant,
        &run_one(scenario, variant, task.seed, RunOptions::default()),
    );

    let is_long = scenarios.len() > 1 && model.recording.sim_ms > LONGEST_MS;
    let mut needs = missing(software, scenario, variant);
    if needs.is_none() && is_long {
        needs = Some(format!(
            "{} of simulated time, so it must be run alone",
            seconds(model.recording.sim_ms)
        ));
    }

    let comparison =
        Comparison::impossible(format!("it needs {}", needs.as_deref().unwrap_or_default()));
    let mut done = Compared {
        scenario: &scenario.name,
        variant: model.label.clone(),
        comparison,
        model,
        real: None,
    };

    if needs.is_none() {
        let title = done.title();
        let bench =
            Bench { software, is_given: true, say: &|what| inform(&format!("{title}: {what}")) };
        let out = faultline_cli::folders::of_scenario(args.out.as_deref(), &scenario.name);
        let directory = out.join(format!("kafka-{}", variant + 1));
        let compared = bench.compare((scenario, variant), task.seed, &directory);
        let (comparison, reports) = compared.with_context(|| directory.display().to_string())?;
        done.comparison = comparison;
        done.real = reports.into_iter().next();
    }
    Ok(done)
}

fn paragraph(sentences: &str) -> String {
    let mut text = String::new();
    wrap(&mut text, sentences, "", stdout_look());
    text
}

/// The usual report of the real runs, then the figures of both sides, and last the conclusions.
fn answer(args: &RunArgs, done: &[Compared<'_>], software: &Software) -> String {
    let name = software.name();
    let real = Vec::from_iter(done.iter().filter_map(|compared| compared.real.clone()));
    let mut text = String::new();
    if let Some(first) = real.first() {
        text += &human(
            &real,
            stdout_look(),
            if args.verbose { Detail::Everything } else { Detail::Brief },
        );
        text += &paragraph(&format!(
            "This is {} with seed {} on {name} and {}. Experiments need the model: run it without \
             --on.",
            first.file, first.seed, software.kafka.jvm
        ));
    }

    for compared in done {
        let Some((real, files)) = compared.real.as_ref().zip(compared.comparison.files.as_ref())
        else {
            continue;
        };
        let files = files.join(format!("seed-{}", real.seed));
        let details = compared.comparison.details(&name, |_| true);
        text += &format!(
            "\n{}, digest {}\n{details}  report and Kafka's logs: {}\n",
            compared.title(),
            real.recording.digest,
            files.display()
        );
    }

    if !text.is_empty() {
        text.push('\n');
    }
    text + &done.iter().map(|compared| paragraph(&compared.conclusion(&name))).collect::<String>()
}

fn json(done: &[Compared<'_>], summary: Summary) -> anyhow::Result<String> {
    let mut json = serde_json::to_value(Report::of(&Vec::from_iter(
        done.iter().map(|compared| compared.model.clone()),
    )))?;
    for (index, compared) in done.iter().enumerate() {
        json["runs"][index]["real"] = compared.json()?;
    }
    json["comparisons"] = serde_json::to_value(done)?;
    let Summary { agree, differ, incomparable } = summary;
    for (key, count) in [("agree", agree), ("differ", differ), ("incomparable", incomparable)] {
        json["summary"][key] = count.into();
    }
    Ok(to_json(&json)?)
}

/// Writes a suite per scenario and a case per variant. A variant that cannot be played is
/// skipped.
fn junit(done: &[Compared<'_>], name: &str) -> anyhow::Result<String> {
    let mut report = quick_junit::Report::new("faultline");
    for variants in done.chunk_by(|a, b| a.scenario == b.scenario) {
        let mut suite = TestSuite::new(variants[0].scenario);
        suite.add_test_cases(variants.iter().map(|compared| test_case(compared, name)));
        report.add_test_suite(suite);
    }
    Ok(report.to_string()?)
}

fn test_case(compared: &Compared<'_>, name: &str) -> TestCase {
    let Compared { variant, comparison, .. } = compared;
    let reports = &compared.reports();
    let mut status = match comparison.agreement {
        Agreement::Agrees if Exit::of_runs(reports) == Exit::AsExpected => {
            TestCaseStatus::success()
        }
        Agreement::Agrees | Agreement::Differs { .. } => {
            TestCaseStatus::non_success(NonSuccessKind::Failure)
        }
        Agreement::Incomparable { .. } if compared.real.is_some() => {
            TestCaseStatus::non_success(NonSuccessKind::Error)
        }
        Agreement::Incomparable { .. } => TestCaseStatus::skipped(),
    };

    let mut messages = vec![comparison.agreement.to_string()];
    messages.extend(reports.iter().flat_map(|report| report.conclusion.problems.clone()));
    status.set_message(messages.join("; "));

    let mut case = TestCase::new(variant.as_str(), status);
    case.set_system_out(comparison.details(name, |_| true));
    case
}

/// Runs a campaign on Apache Kafka.
pub fn fuzz(args: &FuzzArgs) -> anyhow::Result<Exit> {
    if args.profile == ProfileArg::Calm {
        bail!("--profile calm cannot be used with --on, which plays only short scenarios");
    }
    if args.profile == ProfileArg::Mirror {
        bail!("--profile mirror cannot be used with --on, which starts only one cluster");
    }

    let software = software(&args.real)?;
    let campaign = RealCampaign {
        on: software.name(),
        options: options(&args.real),
        profile: args.profile.profile(),
        first_seed: args.first_seed(),
        seeds: args.seeds.unwrap_or(u64::from(u32::MAX)),
        shrinks: !args.no_shrink,
    };

    #[allow(clippy::disallowed_types, reason = "a budget in real time")]
    let clock = std::time::Instant::now();
    let has_no_budget = args.time.is_none() && args.seeds.is_none();
    let time = if has_no_budget { Some(Duration::from_secs(60)) } else { args.time };
    let jobs = args.jobs.map_or_else(cores, usize::from);
    let out = args.out.as_deref().unwrap_or(Path::new(FOUND));
    let is_over = || time.is_some_and(|time| clock.elapsed() >= time);
    play(&campaign, &software, (args.shard, jobs), (out, args.format), is_over)
}

/// Joins the shards of such a campaign.
pub fn merge(args: &MergeArgs) -> anyhow::Result<Exit> {
    let shards = merge::read::<RealCampaign>(args)?;
    let (campaign, blocks) = merge::join_all(args, &shards)?;
    let played = blocks.into_iter().map(|(_, block)| block.result.clone()).collect();
    conclude(campaign, played, args.out(), args.format.into())
}

/// Plays the seeds of a campaign, or those of one shard. Without a shard, `is_over` can end it
/// early.
fn play(
    campaign: &RealCampaign,
    software: &Software,
    (shard, jobs): (Option<Shard>, usize),
    (out, format): (&Path, RunFormat),
    is_over: impl Fn() -> bool + Sync,
) -> anyhow::Result<Exit> {
    let stop = stop_on_signal();
    let log = shard.map(|shard| Log::open(campaign.clone(), shard, out, stop)).transpose()?;
    let blocks = (log.as_ref().map_or(0, Log::done)..)
        .map(|index| shard.unwrap_or(Shard::WHOLE).block(index));
    let blocks = Mutex::new(blocks.take_while(|block| *block < campaign.seeds));
    let all = Mutex::new(Vec::new());
    let next = || {
        let block = lock(&blocks).next()?;
        if stop.load(Ordering::Relaxed) || is_over() { None } else { Some(block) }
    };

    for_each(jobs, next, |block| {
        let say = |what: &str| inform(&format!("seed {}: {what}", campaign.first_seed + block));
        let played = campaign.play(Bench { software, is_given: false, say: &say }, block, out);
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
    format: RunFormat,
) -> anyhow::Result<Exit> {
    all.sort_by_key(|played| played.seed);
    let report = RealReport::of(campaign, &all);
    let file = |seed| out.join(format!("seed-{seed}.toml"));
    let json = to_json(&report)?;

    let scenarios =
        all.iter().filter_map(|played| Some((file(played.seed), played.scenario.as_ref()?)));
    for (path, text) in scenarios.chain([(out.join("report.json"), &json)]) {
        fs::create_dir_all(out)
            .and_then(|()| fs::write(&path, text))
            .with_context(|| path.display().to_string())?;
    }

    let text = report.text(|seed| file(seed).display().to_string());
    format.print("fuzz", exit_of(report.summary), &text, &json)
}

/// The exit code of a campaign. A generated scenario can always be played, so one without a
/// comparison has failed.
fn exit_of(campaign: Summary) -> Exit {
    match campaign {
        Summary { differ: 1.., .. } => Exit::Unexpected,
        Summary { agree: 0, .. } | Summary { incomparable: 1.., .. } => Exit::Broken,
        Summary { .. } => Exit::AsExpected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_passes_only_if_every_scenario_agrees() {
        let exit = |agree, differ, incomparable| exit_of(Summary { agree, differ, incomparable });
        assert_eq!(
            [exit(9, 0, 0), exit(9, 1, 1), exit(9, 0, 1), exit(0, 0, 0)],
            [Exit::AsExpected, Exit::Unexpected, Exit::Broken, Exit::Broken]
        );
    }
}
