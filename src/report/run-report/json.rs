//! The JSON of `faultline run`. Its names are a contract, so some are older than those in the code.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use faultline_checker::check::{Anomaly, Evidence, Percentiles};
use faultline_checker::{CheckName, CheckResult};
use faultline_explanation::Explanation;
use faultline_scenario::SavedScenario;
use faultline_statement::Statement;
use faultline_timeline::DiskUse;
use faultline_timeline::errors::ErrorCount;
use faultline_timeline::groups::Consumers;
use faultline_timeline::mirror::Failover;
use faultline_verdict::*;
use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::share::Outcome;
use crate::{AnswerJson, answer, explanation_lines, explanation_title, headline};

static BUILD: OnceLock<&str> = OnceLock::new();

/// The Faultline that writes a report. Only the same build must give the same digests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Version {
    pub version: String,
    /// A hash of the sources, which only the programs know.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<String>,
}

impl Version {
    pub fn current() -> Version {
        let build = BUILD.get().map(|build| (*build).to_owned());
        Version { version: env!("CARGO_PKG_VERSION").to_owned(), build }
    }

    /// A program calls this once, before it writes a report.
    pub fn set_build(build: &'static str) {
        BUILD.get_or_init(|| build);
    }
}

impl std::fmt::Display for Version {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.build {
            Some(build) => write!(f, "{} (build {build})", self.version),
            None => f.write_str(&self.version),
        }
    }
}

/// Several runs, as saved in `report.json`.
#[derive(Serialize)]
pub struct Report<'a> {
    pub schema: u32,
    #[serde(flatten)]
    version: Version,
    runs: Vec<WithResult<'a>>,
    pub summary: Summary,
    /// The frequency of each outcome, for the variants that ran under several seeds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outcomes: Vec<Outcome<'a>>,
    /// The scenarios from which `replay` repeats the runs. Each run names its own by `saved_as`,
    /// or else by `file`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    scenarios: Vec<&'a SavedScenario>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Summary {
    pub runs: usize,
    pub unexpected: usize,
}

impl<'a> Report<'a> {
    pub fn of(runs: &'a [CheckedRun]) -> Report<'a> {
        Report::in_language(runs, Language::English)
    }

    /// Only the answers depend on the language.
    pub fn in_language(runs: &'a [CheckedRun], language: Language) -> Report<'a> {
        let unexpected = runs.iter().filter(|run| run.conclusion.verdict != Verdict::AsExpected);
        let summary = Summary { runs: runs.len(), unexpected: unexpected.count() };

        let mut variants: IndexMap<(&str, &str, &str), Vec<&CheckedRun>> = IndexMap::new();
        for run in runs {
            variants.entry((&run.scenario, &run.file, &run.label)).or_default().push(run);
        }
        let of_many = variants.values().filter(|runs| runs.len() > 1);
        let outcomes = of_many.flat_map(|runs| Outcome::all(runs)).collect();

        let saved = runs.iter().filter_map(|run| run.saved.as_deref());
        let by_file: IndexMap<&str, _> = saved.map(|saved| (saved.file.as_str(), saved)).collect();
        let scenarios = by_file.into_values().collect();

        let runs = runs.iter().map(|run| WithResult {
            headline: headline(run),
            claim: run.conclusion.result_of_expectations(),
            answer: answer(run, language),
            run: RunJson::of(run),
            statements: run.statements(),
        });
        let version = Version::current();
        Report { schema: SCHEMA, version, runs: runs.collect(), summary, outcomes, scenarios }
    }

    /// The JSON, with a final newline.
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self)
            .expect("a report has string keys and finite numbers");
        text.push('\n');
        text
    }
}

/// A run with the sentences that follow from its other fields.
#[derive(Serialize)]
struct WithResult<'a> {
    headline: String,
    claim: Expectations,
    answer: AnswerJson,
    #[serde(flatten)]
    run: RunJson<'a>,
    statements: Vec<Statement>,
}

/// The keys of one run. [`CheckedRun`] and its parts say what they mean.
#[derive(Serialize)]
pub struct RunJson<'a> {
    scenario: &'a str,
    file: &'a str,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    set: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    on: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    jvm: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    model: Option<&'a crate::OnModel>,
    variant: &'a IndexMap<String, String>,
    assumed: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    notes: &'a [String],
    seed: u64,
    verdict: Verdict,
    problems: &'a [Text],
    metrics: Values,
    #[serde(skip_serializing_if = "Option::is_none")]
    failover: Option<&'a Failover>,
    topics: IndexMap<&'a str, Topic>,
    groups: IndexMap<&'a str, Group>,
    anomalies: BTreeMap<Anomaly, u64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    evidence: &'a BTreeMap<Anomaly, Vec<Evidence>>,
    violations: &'a [ViolationReport],
    check_results: &'a [CheckResult],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    defects_reached: &'a [&'static str],
    #[serde(skip_serializing_if = "Option::is_none")]
    read_from_followers: Option<u64>,
    #[serde(skip_serializing_if = "is_without_groups")]
    consumers: &'a Consumers,
    #[serde(skip_serializing_if = "DiskUse::is_empty")]
    disk_use: &'a DiskUse,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_unrepeatable: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    applications: Vec<Program<'a>>,
    client_errors: &'a [ErrorCount],
    harms: &'a [Total],
    modes: &'a [Occurrence],
    #[serde(skip_serializing_if = "Option::is_none")]
    further_seeds: Option<&'a faultline_verdict::FurtherSeeds>,
    #[serde(skip_serializing_if = "Option::is_none")]
    slow_links: Option<&'a faultline_verdict::SlowLinks>,
    #[serde(skip_serializing_if = "Option::is_none")]
    saved_as: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<&'a str>,
    produce_latency_ms: Option<Percentiles>,
    expectations: &'a [ExpectationReport],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    not_observed: &'a [String],
    faults: &'a [FaultReport],
    settings: &'a Settings,
    accounts: Vec<ExplanationJson<'a>>,
    experiments: &'a [Experiment],
    fixes: &'a [Fix],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    leading_events: &'a [String],
    digest: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    event_digests: &'a [String],
    sim_ms: u64,
    wall_ms: u64,
    messages: u64,
    events: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<&'a str>,
}

impl<'a> RunJson<'a> {
    pub fn of(run: &'a CheckedRun) -> RunJson<'a> {
        let CheckedRun { metrics, checks, conclusion, recording, .. } = run;
        let topics = metrics.topics.iter().map(|(name, topic)| {
            let values = values(|metric| metrics.get_in(View::topic(name), metric));
            (name.as_str(), Topic { metrics: values, produce_latency_ms: topic.produce_latency_ms })
        });
        let groups = metrics.groups.iter().map(|&name| {
            let values = values(|metric| metrics.get_in(View::Group(name), metric));
            (name.as_str(), Group { metrics: values })
        });
        let mut read_from_followers = None;
        if run.settings.has_replica_selector {
            read_from_followers = metrics.read_from_followers;
        }

        RunJson {
            scenario: &run.scenario,
            file: &run.file,
            set: &run.overrides,
            on: recording.on.as_deref(),
            jvm: recording.jvm.as_deref(),
            model: recording.model.as_ref(),
            variant: &run.variant,
            assumed: &run.assumed,
            notes: &run.notes,
            seed: run.seed,
            verdict: conclusion.verdict,
            problems: &conclusion.problems,
            metrics: values(|metric| metrics.get(metric)),
            failover: metrics.failover.as_ref(),
            topics: topics.collect(),
            anomalies: anomalies(run),
            evidence: &checks.evidence,
            violations: &checks.violations,
            check_results: &checks.check_results,
            defects_reached: &checks.defects_reached,
            read_from_followers,
            groups: groups.collect(),
            consumers: &metrics.consumers,
            disk_use: &metrics.disk_use,
            is_unrepeatable: recording.is_unrepeatable,
            applications: run.applications.iter().map(Program::of).collect(),
            client_errors: &metrics.client_errors,
            harms: &run.harms,
            modes: &run.modes,
            further_seeds: run.further_seeds.as_ref(),
            slow_links: run.slow_links.as_ref(),
            saved_as: run.saved_as.as_deref(),
            warning: conclusion.warning.as_deref(),
            note: conclusion.note.as_deref(),
            produce_latency_ms: metrics.produce_latency_ms,
            expectations: &conclusion.expectations,
            not_observed: &conclusion.not_observed,
            faults: &run.faults,
            settings: &run.settings,
            accounts: run.explanations.iter().map(ExplanationJson::of).collect(),
            experiments: run.experiment.as_slice(),
            fixes: run.fix.as_slice(),
            leading_events: &recording.leading_events,
            digest: &recording.digest,
            event_digests: &recording.event_digests,
            sim_ms: recording.sim_ms,
            wall_ms: recording.wall_ms,
            messages: recording.messages,
            events: recording.events,
            trace: recording.trace.as_deref(),
            history: recording.history.as_deref(),
        }
    }
}

fn is_without_groups(consumers: &&Consumers) -> bool {
    consumers.partitions.is_empty()
}

/// The anomalies that were found, and those that an expectation names.
fn anomalies(run: &CheckedRun) -> BTreeMap<Anomaly, u64> {
    let mut anomalies = run.checks.anomalies.clone();
    for expectation in &run.conclusion.expectations {
        if let Some(CheckName::Anomaly(anomaly)) = expectation.check_name {
            anomalies.entry(anomaly).or_insert(0);
        }
        // Schema 1 has this key whenever `lost` is expected.
        if expectation.metric == Some(Metric::Lost) {
            anomalies.entry(Anomaly::LostWrite).or_insert(0);
        }
    }
    anomalies
}

/// Every metric by its name. Times are milliseconds, and one that was not measured is `null`.
type Values = IndexMap<&'static str, Option<u64>>;

fn values(value_of: impl Fn(Metric) -> Option<u64>) -> Values {
    Metric::all().map(|metric| (metric.name(), value_of(metric))).collect()
}

#[derive(Serialize)]
struct Topic {
    metrics: Values,
    produce_latency_ms: Option<Percentiles>,
}

#[derive(Serialize)]
struct Group {
    metrics: Values,
}

/// A user's program, with its explanation in English.
#[derive(Serialize)]
struct Program<'a> {
    #[serde(flatten)]
    application: &'a Application,
    explanation: Vec<String>,
}

impl Program<'_> {
    fn of(application: &Application) -> Program<'_> {
        Program {
            application,
            explanation: application.told.iter().flat_map(explanation_lines).collect(),
        }
    }
}

/// An explanation in English. Its times are seconds since the workloads began.
#[derive(Serialize)]
struct ExplanationJson<'a> {
    title: String,
    partition: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<i64>,
    value: Option<u64>,
    lines: Vec<String>,
}

impl ExplanationJson<'_> {
    fn of(explanation: &Explanation) -> ExplanationJson<'_> {
        ExplanationJson {
            title: explanation_title(explanation),
            partition: &explanation.partition,
            offset: explanation.offset,
            value: explanation.value,
            lines: explanation_lines(explanation),
        }
    }
}
