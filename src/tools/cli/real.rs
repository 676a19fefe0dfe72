//! `faultline run --on kafka` plays scenarios on Kafka's own code, and compares them with the runs
//! of the model.

use std::collections::BTreeSet;

use faultline_cli::pool::{self, Task};
use faultline_cli::run::Loaded;
use faultline_cli::tools::real::RealArgs;
use faultline_cli::{
    Exit, RunArgs, RunFormat, SHIPPED, inform, print, stdout_look, stop_on_signal, to_json,
};
use faultline_judge::is_seen_on_kafka;
use faultline_real::agreement::{Agreement, Figure};
use faultline_real::comparison::{Bench, Comparison, Summary};
use faultline_real::nodes::{Software, missing};
use faultline_report::folder::OutputFolder;
use faultline_report::{
    Detail, Divergence, JudgedRun, Language, Report, Verdict, human, result, wrap,
};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{SavedScenario, Scenario};
use faultline_trace::seconds;
use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde::Serialize;
use serde_json::{Value, json};

pub fn software(args: &RealArgs) -> anyhow::Result<Software> {
    Ok(Software::find(args.release(), args.java_client, &inform)?)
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

        real["divergence"] = serde_json::to_value(self.divergence())?;
        if let Some(divergence) = self.divergence() {
            real["divergence"]["text"] = divergence.text(Language::English).into();
        }
        Ok(real)
    }

    /// The divergence of the real run that is reported, or else that of another one.
    fn divergence(&self) -> Option<&Divergence> {
        let own = self.real.as_ref()?.recording.divergence.as_ref();
        own.or(self.comparison.divergences.first())
    }

    /// The first divergence and the conclusion, as paragraphs for the terminal.
    fn ending(&self, name: &str) -> String {
        let mut text = String::new();
        if let Some(divergence) = self.divergence() {
            text += &paragraph(&divergence.text(stdout_look().language));
        }
        text + &paragraph(&self.conclusion(name))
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
        if let Some(ranges) = self.comparison.ranges() {
            both += &format!(" {ranges}");
        }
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
            (Agreement::Agrees, 1) => {
                format!("{both} They agree: same decisions, and figures within the tolerances.")
            }
            (Agreement::Agrees, seeds) => {
                format!("{both} They agree over {seeds} seeds, but not on each.")
            }
            (Agreement::SameOutcome, 1) => {
                format!("{both}{hidden} Result: same outcome, other decisions.")
            }
            (Agreement::SameOutcome, seeds) => {
                format!("{both}{hidden} Result of {seeds} seeds: same outcome, other decisions.")
            }
            (Agreement::Differs { differences }, _) => {
                format!("{both}{hidden} They differ in `{}`.", differences.join("`, `"))
            }
            (Agreement::Incomparable { .. }, _) => format!("{title} {agreement}."),
        }
    }

    /// The expectations, and the rules that the model breaks, which cannot be seen on Kafka. Also
    /// the decisions that cannot be compared.
    fn not_checked(&self) -> Vec<String> {
        let broken =
            self.model.checks.findings.iter().filter(|finding| finding.ruling.severity().is_some());
        let broken =
            broken.map(|finding| finding.rule.to_string()).filter(|rule| !is_seen_on_kafka(rule));
        let expected = self.real.iter().flat_map(|report| report.conclusion.not_observed.clone());
        let unplaced =
            self.comparison.unplaced.iter().map(|topic| format!("new partitions of {topic}"));
        Vec::from_iter(BTreeSet::from_iter(broken.chain(expected).chain(unplaced)))
    }
}

pub fn run(args: &RunArgs) -> anyhow::Result<Exit> {
    let Some(Loaded { scenarios, .. }) =
        &faultline_cli::run::load(&args.paths, &args.choice, SHIPPED)?
    else {
        return Ok(Exit::Usage);
    };
    let tasks = faultline_cli::run::tasks(scenarios, &args.choice, 1)?;
    let software = software(&args.real)?;
    stop_on_signal();

    let done = faultline_runner::table::map(&pool::of(args.jobs), tasks.len(), |index| {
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
                    + &compared.ending(&software.name())
            };
            done.iter().map(one).collect::<String>()
                + &format!("\nThe model and {}: {}\n", software.name(), summary.text())
        }
    })?;

    let exits = done.iter().map(|compared| match compared.comparison.agreement {
        Agreement::Agrees | Agreement::SameOutcome => Exit::of_runs(&compared.reports()),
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
    let mut model = JudgedRun::of(
        scenario,
        variant,
        &run_one(scenario, variant, task.seed, RunOptions::default()),
    );
    model.saved = Some(SavedScenario::rendered(scenario).into());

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
        let bench = Bench { software, say: &|what| inform(&format!("{title}: {what}")) };
        let out = faultline_cli::folders::of_scenario(args.out.as_deref(), &scenario.name);
        let folder = OutputFolder::new(out).subfolder(format!("kafka-{}", variant + 1));
        let (comparison, reports) = bench.compare((scenario, variant), task.seed, &folder)?;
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
    text + &done.iter().map(|compared| compared.ending(&name)).collect::<String>()
}

fn json(done: &[Compared<'_>], summary: Summary) -> anyhow::Result<String> {
    let mut json = serde_json::to_value(Report::of(&Vec::from_iter(
        done.iter().map(|compared| compared.model.clone()),
    )))?;
    for (index, compared) in done.iter().enumerate() {
        json["runs"][index]["real"] = compared.json()?;
    }
    json["comparisons"] = serde_json::to_value(done)?;
    let Summary { agree, same_outcome, differ, incomparable } = summary;
    for (key, count) in [
        ("agree", agree),
        ("same_outcome", same_outcome),
        ("differ", differ),
        ("incomparable", incomparable),
    ] {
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
        Agreement::Agrees | Agreement::SameOutcome
            if Exit::of_runs(reports) == Exit::AsExpected =>
        {
            TestCaseStatus::success()
        }
        Agreement::Agrees | Agreement::SameOutcome | Agreement::Differs { .. } => {
            TestCaseStatus::non_success(NonSuccessKind::Failure)
        }
        Agreement::Incomparable { .. } if compared.real.is_some() => {
            TestCaseStatus::non_success(NonSuccessKind::Error)
        }
        Agreement::Incomparable { .. } => TestCaseStatus::skipped(),
    };

    let mut messages = vec![comparison.agreement.to_string()];
    messages.extend(
        reports.iter().flat_map(|report| &report.conclusion.problems).map(ToString::to_string),
    );
    status.set_message(messages.join("; "));

    let mut case = TestCase::new(variant.as_str(), status);
    let divergence = compared.divergence().map(|first| first.text(Language::English));
    case.set_system_out(comparison.details(name, |_| true) + &divergence.unwrap_or_default());
    case
}
