//! Reports the shards that another build of Faultline wrote.
//!
//! The same seed gives another run in this build, so nothing is played or shrunk. The types here
//! read only the counts and the failures of a shard. They keep names as text, because this build
//! may no longer have that profile, defect or kind of fault.

mod campaign;
mod search;

use faultline_run_report::page::{self, Origin};
use faultline_run_report::{Look, SCHEMA, Text, Verdict, wrap};
use faultline_scenario::escape::printable;
use minijinja::context;
use minijinja::value::{Serde, Value};
use serde::Serialize;

pub use self::campaign::StoredCampaign;
pub use self::search::StoredSearch;

/// The sum of all shards.
pub struct Summary {
    pub verdict: Verdict,
    /// The build that wrote them.
    build: String,
    /// The command that they shared.
    command: String,
    headline: String,
    /// One for each failure or variant.
    sections: Vec<Section>,
    /// What the build of the shards would have added.
    left_out: &'static str,
    /// The keys of the JSON. They have the names of a full merge.
    counts: serde_json::Value,
}

#[derive(Serialize)]
struct Section {
    title: String,
    lines: Vec<String>,
    /// It repeats the failure with the build of the shards.
    command: Option<String>,
}

#[derive(Serialize)]
struct SummaryJson<'a> {
    schema: u32,
    build_of_shards: &'a str,
    command: &'a str,
    note: String,
    #[serde(flatten)]
    counts: &'a serde_json::Value,
}

impl Summary {
    pub fn text(&self, look: Look) -> String {
        let mut text = String::new();
        wrap(&mut text, &self.headline, "", look);

        for Section { title, lines, command } in &self.sections {
            text.push('\n');
            wrap(&mut text, title, "", look);
            for line in lines {
                wrap(&mut text, line, "  ", look);
            }
            if let Some(command) = command {
                text +=
                    &format!("  With build {}: {}\n", printable(&self.build), printable(command));
            }
        }

        text.push('\n');
        wrap(&mut text, &self.note(), "", look);
        text
    }

    pub fn json(&self) -> String {
        let summary = SummaryJson {
            schema: SCHEMA,
            build_of_shards: &self.build,
            command: &self.command,
            note: self.note(),
            counts: &self.counts,
        };
        serde_json::to_string_pretty(&summary).expect("it is plain data") + "\n"
    }

    /// Renders a self-contained HTML page. `command` is the command that makes it again.
    pub fn page(&self, command: &str) -> Result<String, minijinja::Error> {
        let origin = Origin {
            input: Text::verbatim(format!("the shards of {}", self.command)),
            command: Some(command.to_owned()),
            ..Origin::default()
        };
        let values = context! {
            build => &self.build,
            headline => &self.headline,
            note => self.note(),
            sections => Value::from(Serde(&self.sections)),
        };
        page::render(include_str!("stored.html"), &origin, values)
    }

    fn note(&self) -> String {
        format!(
            "Another build of Faultline ({}) wrote these shards, so this is what they store. \
             Nothing was played or shrunk. {}",
            self.build, self.left_out
        )
    }
}
