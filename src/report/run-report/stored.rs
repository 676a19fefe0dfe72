//! The data in a run's page from which `replay` repeats its runs, because people attach the page to
//! a ticket, and nothing else.
//!
//! It is a part of `report.json`, with the same names and the same schema number, so one reader
//! serves both. It has no build hash and no wall time, because the same input must give the same
//! page.

use faultline_scenario::SavedScenario;
use indexmap::IndexMap;
use serde::Serialize;

use crate::page::{data_tag, embedded};
use crate::{AnswerJson, CheckedRun, Language, SCHEMA, Verdict, answer, headline};

const ELEMENT_ID: &str = "faultline-report";

#[derive(Serialize)]
struct StoredReport<'a> {
    schema: u32,
    version: &'static str,
    runs: Vec<StoredRun<'a>>,
    scenarios: Vec<&'a SavedScenario>,
}

#[derive(Serialize)]
struct StoredRun<'a> {
    file: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    saved_as: Option<&'a str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    set: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    on: Option<&'a str>,
    variant: &'a IndexMap<String, String>,
    seed: u64,
    verdict: Verdict,
    headline: String,
    /// Only the runs that the page shows have it, so that a thousand seeds keep the page small.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<AnswerJson>,
    digest: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    event_digests: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<&'a str>,
}

/// Returns the JSON that a page stores. An older page, or one that is not about a run, has none.
pub fn json_in(page: &str) -> Option<&str> {
    let (_, rest) = page.split_once(&data_tag(ELEMENT_ID))?;
    let (json, _) = rest.split_once("</script>")?;
    Some(json)
}

/// Renders `all` runs of one scenario as an element of their page, which has details of `shown`.
pub(crate) fn element(all: &[CheckedRun], shown: &[&CheckedRun]) -> String {
    let mut runs = Vec::new();
    for run in all {
        let is_shown = shown.iter().any(|other| std::ptr::eq(*other, run));
        runs.push(StoredRun {
            file: &run.file,
            saved_as: run.saved_as.as_deref(),
            set: &run.overrides,
            on: run.recording.on.as_deref(),
            variant: &run.variant,
            seed: run.seed,
            verdict: run.conclusion.verdict,
            headline: headline(run),
            answer: is_shown.then(|| answer(run, Language::English)),
            digest: &run.recording.digest,
            event_digests: &run.recording.event_digests,
            trace: run.recording.trace.as_deref(),
        });
    }

    let saved = all.iter().filter_map(|run| run.saved.as_deref());
    let by_file = IndexMap::<_, _>::from_iter(saved.map(|saved| (&saved.file, saved)));
    let scenarios = by_file.into_values().collect();
    let version = env!("CARGO_PKG_VERSION");
    embedded(ELEMENT_ID, &StoredReport { schema: SCHEMA, version, runs, scenarios })
}
