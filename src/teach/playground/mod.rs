//! The playground: a cluster to break with the mouse.
//!
//! The text of a scenario is its only state. Each click changes the text ([`Edit`]), and the
//! scenario runs again from its beginning. [`respond`] does both, and knows nothing of HTTP. The
//! server of `faultline play` calls it, and on a site the page calls it in a WebAssembly module
//! (`web`). `js/data.js` has the JavaScript types.

mod challenges;
mod edit;
mod hint;
mod homework;

use std::io::Write as _;

pub use challenges::{Attempt, Standing};
pub use edit::Edit;
use faultline_explanation::Harm;
use faultline_run_report::page::{self, Origin};
use faultline_run_report::player::{self, Tab, Texts, Told};
use faultline_run_report::{CheckedRun, Settings, is_harmless, modules, script, tab};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Affected, Scenario, Target, Workload};
use faultline_world::Time;
use flate2::Compression;
use flate2::write::DeflateEncoder;
pub use hint::Hint;
pub use homework::respond_in_json;
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};

/// The scenario that `faultline play` begins with.
pub const PLAYGROUND: &str = include_str!("playground.toml");

/// More records, over all variants, would keep the page waiting for seconds.
const RECORDS_MAX: u64 = 50_000;

/// A request of the page.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlayRequest {
    /// The scenario.
    pub text: String,
    /// A change to make first.
    #[serde(default)]
    pub edit: Option<Edit>,
    /// Shows the records of this moment, in microseconds since the workloads began.
    #[serde(default)]
    pub at: Option<u64>,
}

/// The response to the page.
#[derive(Clone, Debug, Serialize)]
pub struct PlayResponse {
    /// The scenario after the edit.
    pub text: String,
    #[serde(flatten)]
    pub result: Outcome,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Played(Played),
    /// The errors as the command line prints them, and the line of the first one.
    Mistakes {
        text: String,
        line: usize,
    },
}

/// The runs of a scenario, one for each variant.
#[derive(Clone, Debug, Serialize)]
pub struct Played {
    pub tabs: Vec<Tab>,
    pub runs: Vec<RunResult>,
    pub seed: u64,
    /// Records and rate of the first producer, as the text has them.
    pub load: edit::Load,
    pub faults: Vec<Fault>,
}

/// The result of a run, which the page shows beside the player.
#[derive(Clone, Debug, Serialize)]
pub struct RunResult {
    pub headline: Texts,
    /// No data was harmed, and there was no write outage.
    pub is_harmless: bool,
    /// The headline names a bug that the scenario does not claim.
    pub is_bug: bool,
    /// It is `None` unless the scenario is a challenge.
    pub attempt: Option<Attempt>,
    /// It is `None` unless the scenario is the first one, with the faults that hints suggest.
    pub hint: Option<Hint>,
    /// The worst thing that happened, and the settings that would have prevented it.
    pub account: Option<Told>,
    pub settings: Settings,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Fault {
    /// For example `power-loss`.
    pub action: String,
    /// For example `broker(1)`.
    pub target: String,
    pub line: usize,
    /// The machines at both ends of the links that it hits, unless the scenario names roles there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends: Option<[String; 2]>,
}

/// Changes the scenario, and runs it. `name` and `file` are passed to
/// [`faultline_scenario::parse`].
pub fn respond(name: &str, file: &str, request: &PlayRequest) -> PlayResponse {
    let edited = request
        .edit
        .as_ref()
        .map_or_else(|| Ok(request.text.clone()), |edit| edit.apply(&request.text));
    let text = match edited {
        Ok(text) => text,
        Err(text) => {
            return PlayResponse {
                text: request.text.clone(),
                result: Outcome::Mistakes { text, line: 0 },
            };
        }
    };

    let result = match faultline_scenario::parse(name, file, &text) {
        Err(error) => {
            let line = error.diagnostics.first().map_or(0, |diagnostic| diagnostic.line);
            Outcome::Mistakes { text: error.render(false, 80), line }
        }
        // A scenario can come from a link, and a link must never start a program on this machine.
        Ok(scenario) if scenario.has_commands() => {
            let text = "This scenario starts a command, which the playground never does. \
                        Read the command, save the scenario, and run it with \
                        `faultline run --allow-commands`.";
            Outcome::Mistakes { text: text.to_owned(), line: 0 }
        }
        Ok(scenario) if records(&scenario) > RECORDS_MAX => {
            let text = format!(
                "{} records are too many for this page, which shows at most {RECORDS_MAX}. \
                 Save the scenario, and run it with `faultline run`.",
                records(&scenario)
            );
            Outcome::Mistakes { text, line: 0 }
        }
        Ok(mut scenario) => {
            // The page shows only the outcome of the records. `faultline run` checks the claims.
            let claims: Vec<_> = scenario
                .variants
                .iter_mut()
                .flat_map(|variant| std::mem::take(&mut variant.expect))
                .collect();
            let is_about_order =
                claims.is_empty() || claims.iter().any(|claim| claim.metric == "reordered");
            Outcome::Played(play(&scenario, &text, request.at, is_about_order))
        }
    };
    PlayResponse { text, result }
}

/// Counts the records of all variants together.
fn records(scenario: &Scenario) -> u64 {
    let workloads = scenario.variants.iter().flat_map(|variant| &variant.workloads);
    workloads.filter_map(Workload::load).map(|load| load.records).fold(0, u64::saturating_add)
}

fn play(scenario: &Scenario, text: &str, at: Option<u64>, is_about_order: bool) -> Played {
    let faults = Vec::from_iter(scenario.variants[0].faults.iter().map(|fault| Fault {
        action: fault.text.0.clone(),
        target: fault.text.1.clone(),
        line: fault.line,
        ends: ends(fault.action.subject()),
    }));

    let mut tabs = Vec::new();
    let mut runs = Vec::new();
    for variant in 0..scenario.variants.len() {
        let outcome = run_one(scenario, variant, scenario.seed, RunOptions::default());
        let mut report = CheckedRun::of(scenario, variant, &outcome);
        // Without its claims, every scenario with several partitions would seem to be about their
        // order.
        report.explanations.retain(|account| is_about_order || !account.is(Harm::Overtaken));

        let at = at.map(|at| Time::from_nanos(outcome.started_at.as_nanos() + at * 1000));
        // The sentences of an explanation are hard to follow one by one, so the page uses its own.
        if let Some(tab) = tab(&report, &outcome, at) {
            tabs.push(Tab { stops: Vec::new(), opens: 0, ..tab });
        }
        runs.push(RunResult {
            headline: player::headline(&report),
            is_harmless: is_harmless(&report)
                && report.metrics.total(Harm::WriteOutage).amount == 0,
            is_bug: report.conclusion.unexpected_defect().is_some(),
            attempt: Attempt::of(scenario, &report),
            hint: Hint::of(scenario, &faults, &report, &outcome),
            account: report.explanations.first().map(player::told),
            settings: report.settings,
        });
    }

    Played { tabs, runs, seed: scenario.seed, load: edit::Load::of(text), faults }
}

/// The text of a target that names its machines directly, and not by a role or a place.
fn machine(target: &Target) -> Option<String> {
    match target {
        Target::Broker(_)
        | Target::Brokers
        | Target::Controller
        | Target::ControllerNode(_)
        | Target::Controllers
        | Target::Client(_)
        | Target::Machines => Some(target.to_string()),
        Target::Leader(_)
        | Target::Follower(..)
        | Target::Isr(_)
        | Target::Coordinator(_)
        | Target::ShareCoordinator(..)
        | Target::Group(_)
        | Target::Rack(_)
        | Target::Cluster(_)
        | Target::Remote(_)
        | Target::Mirror
        | Target::Fixed(_)
        | Target::SameAs(_) => None,
    }
}

/// See [`Fault::ends`].
fn ends(subject: Affected<'_>) -> Option<[String; 2]> {
    match subject {
        Affected::Links(links) => Some([machine(&links.from)?, machine(&links.to)?]),
        Affected::Groups { groups: [one, other], .. } => match (one.as_slice(), other.as_slice()) {
            ([one], [other]) => Some([machine(one)?, machine(other)?]),
            _ => None,
        },
        Affected::Groups { .. }
        | Affected::Messages(_)
        | Affected::Surroundings
        | Affected::Target => None,
    }
}

/// The extra data of a page on a site, where no server responds to its requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Site {
    /// Address of the simulator: the WebAssembly module, compressed with gzip.
    pub module: &'static str,
    /// Links to the other pages, as HTML.
    pub navigation: String,
}

/// The part of the page's address that opens it with this scenario. `js/packing.js` reads and
/// writes it.
pub fn address(text: &str) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::best());
    let packed = encoder
        .write_all(text.as_bytes())
        .and_then(|()| encoder.finish())
        .expect("memory can be written");

    // This is Base64 for URLs, without padding.
    let letters = packed.chunks(3).flat_map(|bytes| {
        let bits = (0..3).fold(0, |bits, at| bits << 8 | usize::from(*bytes.get(at).unwrap_or(&0)));
        (0..=bytes.len()).map(move |at| char::from(LETTERS[bits >> (18 - 6 * at) & 63]))
    });
    format!("#//{}", letters.collect::<String>())
}

/// Renders the page with its first run. `name` is the name of the file that it saves, and
/// `source` is that file before any option changed it. Without a `site`, the page asks its server
/// for runs.
///
/// # Errors
/// Only if the built-in template is broken.
pub fn page(
    name: &str,
    source: &str,
    mut first: PlayResponse,
    site: Option<&Site>,
) -> Result<String, minijinja::Error> {
    // The player embeds the tabs, so they are not sent twice.
    let tabs = match &mut first.result {
        Outcome::Played(played) => std::mem::take(&mut played.tabs),
        Outcome::Mistakes { .. } => Vec::new(),
    };

    let is_default = first.text == PLAYGROUND;
    let data = [
        page::embedded("first", &first),
        page::embedded("sheet", &homework::Sheet::of(source, &first.text)),
        page::embedded("challenges", &challenges::CHALLENGES),
    ];
    let progress: &[(&str, &str)] = modules!("../lesson/js": progress);
    let modules: &[(&str, &str)] = modules!(
        "js": data words server module packing consequence undo scenario homework link faults
            challenges hint selection settings result main
    );
    let origin = Origin {
        input: faultline_run_report::Text::plain("origin-playground"),
        command: match site {
            Some(_) => None,
            None => Some("faultline play 'URL'".to_owned()),
        },
        ..Origin::default()
    };

    let values = context! {
        style => concat!(include_str!("cluster.css"), include_str!("play.css")),
        is_default,
        is_bilingual => true,
        phrases => include_str!("words.json"),
        data => data.concat(),
        site => site.map(Serde),
        worker => script::link(modules!("js": wasm worker)),
        script => script::link(&[progress, modules].concat()),
        player => player::html(&tabs, 0),
        name,
    };
    page::render(include_str!("play.html"), &origin, values)
}

#[cfg(test)]
mod tests;
