//! Keeps a report useful when its runs cannot be repeated: tells what it stores of each run, and
//! saves its scenario as a file.

use std::collections::BTreeSet;
use std::fmt;

use faultline_run_report::Verdict;
use faultline_run_report::folder::OutputFolder;
use faultline_scenario::escape::{file_name, printable};
use faultline_scenario::{Needs, SavedScenario, separate};
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::saved::SavedRun;
use crate::inform;

/// The report itself may lie in a folder that is not ours to change.
const FOLDER: &str = "reports/replay";

/// The result of a run, as its report has it.
#[derive(Serialize)]
pub struct StoredResult {
    verdict: Option<Verdict>,
    headline: Option<String>,
    /// Only the run that is shown of each variant has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<StoredAnswer>,
}

/// The sentences of an answer. A part that was not known is `None`.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoredAnswer {
    harm: Option<String>,
    cause: Option<String>,
    fix: Option<String>,
    #[serde(default)]
    timeline: Vec<StoredStep>,
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredStep {
    at_ms: u64,
    text: String,
}

/// The scenario of runs that could not be repeated.
#[derive(Serialize)]
pub struct Unrepeated {
    /// Its path when the report was made.
    file: String,
    /// Why this build refuses it, if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    refusal: Option<String>,
    /// `None` if the file could not be written.
    saved_as: Option<String>,
    /// The variables and logins that a report of an earlier release has left out of it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    withheld: BTreeSet<String>,
    #[serde(skip)]
    needs: Needs,
}

impl StoredResult {
    pub fn of(run: &SavedRun) -> StoredResult {
        let answer = if run.is_shown { run.answer.clone() } else { None };
        StoredResult { verdict: run.verdict, headline: run.headline.clone(), answer }
    }
}

/// Each line begins with a newline and an indent.
impl fmt::Display for StoredResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(verdict) = self.verdict {
            write!(f, "\n  Stored verdict: {}", verdict.text())?;
        }
        if let Some(headline) = &self.headline {
            write!(f, " ({})", printable(headline))?;
        }

        let Some(StoredAnswer { harm, cause, fix, timeline }) = &self.answer else { return Ok(()) };
        for (label, part) in [("harm", harm), ("cause", cause), ("fix", fix)] {
            if let Some(part) = part {
                write!(f, "\n  Stored {label}: {}", printable(part))?;
            }
        }
        if !timeline.is_empty() {
            f.write_str("\n  Stored events:")?;
        }
        for StoredStep { at_ms, text } in timeline {
            write!(f, "\n  {:>5}.{:03}s  {}", at_ms / 1000, at_ms % 1000, printable(text))?;
        }
        Ok(())
    }
}

impl Unrepeated {
    /// Saves the scenario. A folder that cannot be written must not cost the stored answer.
    pub fn save(scenario: &SavedScenario, refusal: Option<String>) -> Unrepeated {
        // An old report may have a secret in the words of a command.
        let (text, _) = separate(&scenario.text, &[]);
        let name = format!("{}.toml", file_name(&scenario.name));

        let folder = OutputFolder::new(FOLDER);
        let saved_as = match folder.add_scenario(&name, &text) {
            Ok(name) => Some(folder.path_of(name).display().to_string()),
            Err(error) => {
                inform(&format!("warning: the scenario was not saved: {error}"));
                None
            }
        };
        let needs = scenario.parse().map(|scenario| scenario.needs()).unwrap_or_default();
        let has_commands = needs.has_commands || refusal.is_some();
        let withheld = if has_commands { scenario.withheld.clone() } else { BTreeSet::new() };
        Unrepeated { file: scenario.file.clone(), refusal, saved_as, withheld, needs }
    }

    /// Says why it is refused, and how to get a new report.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(refusal) = &self.refusal {
            let file = printable(&self.file);
            lines.push(format!("This build refuses the scenario {file}:\n{refusal}"));
        }
        if let Some(path) = &self.saved_as {
            if !self.withheld.is_empty() {
                let names = self.withheld.iter().map(|name| printable(name)).join(", ");
                lines.push(format!("The report lacks these variables and logins: {names}."));
            }

            let is_whole = self.refusal.is_none() && self.withheld.is_empty();
            let step = if is_whole { "Make" } else { "Correct it, and then make" };
            lines.push(format!("The scenario is saved as {path}. {step} a new report:"));
            lines.push(format!("  {}", self.needs.run_command(path)));
        }
        lines
    }
}
