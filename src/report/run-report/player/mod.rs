//! The player shows a run moment by moment, in a report, a lesson or the playground.
//!
//! Rust makes the data ([`Scene`]), and the modules in `js/` play it. The page needs no network,
//! and opens from a disk. `js/data.js` has the JavaScript types of this data.

mod animation;
pub mod map;
#[cfg(test)]
mod scene_tests;
mod terms;

use std::cell::LazyCell;
use std::collections::BTreeMap;

pub use animation::{Naming, animation};
use faultline_checker::{RunOutcome, Superseded};
use faultline_explanation::Explanation;
use faultline_protocol::TopicPartition;
use faultline_statement::Role;
pub use faultline_timeline::logs::Removal;
use faultline_timeline::retention::Trace;
use faultline_timeline::scene::Source;
pub use faultline_timeline::scene::{Change, Focus, Reader, Scene, Span, Spans};
use faultline_world::Time;
use serde::Serialize;
pub use terms::chinese_term;

use crate::explanation::{Worded, is_decisive, life};
use crate::harm_line::headline_in;
use crate::page::embedded;
use crate::{CheckedRun, Language, Settings, modules, script};

/// The modules that draw the picture of one moment.
pub const PICTURE_MODULES: &[(&str, &str)] =
    modules!("js": data words run state view terms lane wires map rows details groups board);

/// The modules that play a run, and tell about it.
const PLAYING_MODULES: &[(&str, &str)] = modules!(
    "js": sentences events flights legend overview questions tables diagrams address render
    navigation input main
);

/// The languages of lessons and reports.
pub const LANGUAGES: [&str; 2] = ["en", "zh"];

/// With more clients, the map has only those that touch its records.
const CLIENTS_MAX: usize = 6;

/// A text in several languages, by their codes.
pub type Texts = BTreeMap<&'static str, String>;

/// A text in the form that templates and scripts read.
pub fn texts_of(text: &crate::Text) -> Texts {
    in_all_languages(|language| text.get(language).to_owned())
}

pub(crate) fn in_all_languages<T>(text: impl Fn(Language) -> T) -> BTreeMap<&'static str, T> {
    Language::ALL.map(|language| (language.code(), text(language))).into()
}

/// The scene of one partition. `trace` has at least its events.
pub fn scene(settings: &Settings, outcome: &RunOutcome, trace: &Trace, focus: &Focus) -> Scene {
    let run = Source {
        trace,
        timeline: &outcome.timeline,
        history: &outcome.history,
        period: outcome.started_at..outcome.ended_at,
    };
    let readers = settings.consumers.iter().map(|(name, consumer)| Reader {
        name: name.clone(),
        group: consumer.as_ref().and_then(|it| it.group_id.clone()),
        broker: None,
    });

    let superseded = LazyCell::new(|| Superseded::of(&outcome.state, &outcome.history));
    let skipped =
        outcome.timeline.skipped(|partition, offset| superseded.is_replaced(partition, offset));

    let mut scene = Scene::of(&run, readers.clone().collect(), skipped, focus);
    scene.cast.faults = outcome.pinned.clone();
    scene.cast.racks = settings.racks.clone();
    scene.cast.replica_lag_max_ms = settings.replica_lag_time_max_ms;
    if settings.producers.len() + settings.consumers.len() <= CLIENTS_MAX {
        scene.cast.producers = settings.producers.keys().cloned().collect();
        scene.cast.consumers = readers.collect();
    }
    scene
}

/// Adds the views of the groups that read the scene's topic. A page shows them at each change of
/// the scene, and at these `stops`. `trace` has at least the events of the viewed partitions.
pub fn add_groups(scene: &mut Scene, outcome: &RunOutcome, trace: &Trace, stops: &[Stop]) {
    let own = TopicPartition::parse(&scene.partition).expect("a scene has a partition");
    let timeline = &outcome.timeline;
    let partitions = outcome.timeline.viewed_partitions(own);
    if partitions.is_empty() {
        return;
    }

    let period = outcome.started_at..outcome.ended_at;
    let run = Source { trace, timeline, history: &outcome.history, period };
    scene.add_groups(&run, own);
    scene.thin_groups(stops.iter().map(|stop| stop.at));
}

/// The result of a run in one line.
pub fn headline(run: &CheckedRun) -> Texts {
    in_all_languages(|language| headline_in(run, language))
}

/// The title and the lines of an explanation, by language.
pub type Told = BTreeMap<&'static str, (String, Vec<String>)>;

pub fn told(explanation: &faultline_explanation::Explanation) -> Told {
    in_all_languages(|language| {
        (Worded::new(explanation, language).title(), Worded::new(explanation, language).lines())
    })
}

/// A moment that the player stops at.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Stop {
    /// Microseconds since the workloads began.
    pub at: u64,
    pub say: Texts,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ask: Option<Question>,
    /// The rows that the picture of a lesson has here. With `None`, it has all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows: Option<Vec<Row>>,
}

/// A kind of machine in the picture of a lesson.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, strum::EnumString, strum::VariantNames)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Row {
    Producers,
    /// Also the only broker, and those of a whole topic.
    Leader,
    Followers,
    Consumers,
}

/// A multiple-choice question that a lesson asks at a stop.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Question {
    pub ask: Texts,
    pub answers: Vec<Texts>,
    /// Index of the right one.
    pub right: usize,
}

/// One run in the player.
#[derive(Clone, Debug, Serialize)]
pub struct Tab {
    /// `acks=1`
    pub label: String,
    /// A name that replaces the label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Texts>,
    #[serde(serialize_with = "with_map")]
    pub scene: Scene,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub about: Option<About>,
    /// The group or the topic of each client. A lesson has none, because it introduces its clients
    /// in its own words.
    pub affiliations: BTreeMap<String, Texts>,
    /// A description of each fault of the schedule.
    pub faults: Vec<Texts>,
    /// The written stops, in the order of time. Except in a lesson, the page adds its own after
    /// them.
    pub stops: Vec<Stop>,
    /// The stop that it opens at.
    pub opens: usize,
    /// The data for the charts of the whole run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rates: Option<Rates>,
}

fn with_map<S: serde::Serializer>(scene: &Scene, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Mapped<'a> {
        #[serde(flatten)]
        scene: &'a Scene,
        map: map::Map,
    }
    Mapped { scene, map: map::Map::of(scene) }.serialize(serializer)
}

/// The record that the stops of a tab describe.
#[derive(Clone, Debug, Serialize)]
pub struct About {
    /// The title of its account, for example `a lost record`.
    pub title: Texts,
    pub value: u64,
    /// The first and the last offset of each range of records with the same fate.
    pub offsets: Vec<(i64, i64)>,
}

/// Counts of records, in intervals of equal length.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Rates {
    /// The length of an interval in microseconds.
    pub part: u64,
    pub sent: Vec<u64>,
    pub acked: Vec<u64>,
    /// Records whose last copy disappeared in the interval.
    pub lost: Vec<u64>,
    /// The 99th percentile of the latency of the records that were acknowledged in the interval.
    #[serde(rename = "p99")]
    pub p99_ms: Vec<u64>,
}

/// An explanation as the player shows it, with its decisive moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PlayerExplanation {
    pub stops: Vec<Stop>,
    /// Index of the decisive one.
    pub decisive: usize,
}

impl PlayerExplanation {
    /// Events of the same instant are one stop.
    pub fn of(explanation: &Explanation) -> PlayerExplanation {
        let mut shown = PlayerExplanation::default();
        let life = life(explanation, usize::MAX);
        for events in life.chunk_by(|(one_ns, _), (next_ns, _)| one_ns / 1000 == next_ns / 1000) {
            let decides = events.iter().any(|(_, event)| is_decisive(explanation, event));
            if decides {
                shown.decisive = shown.stops.len();
            }

            let say = in_all_languages(|language| {
                let rest = if decides {
                    Worded::new(explanation, language).timeless(&[Role::Cause, Role::Note])
                } else {
                    None
                };
                language
                    .paragraph(events.iter().map(|(_, event)| language.entry(event)).chain(rest))
            });
            shown.stops.push(Stop { at: events[0].0 / 1000, say, ask: None, rows: None });
        }

        if let Some(stop) = shown.stops.get_mut(shown.decisive) {
            stop.say = in_all_languages(|language| {
                let whole = Worded::new(explanation, language).same_harm();
                language.paragraph([stop.say[language.code()].clone()].into_iter().chain(whole))
            });
        }
        shown
    }

    /// The time of the decisive stop, or else the end of the run.
    pub fn decided_at(&self, outcome: &RunOutcome) -> Time {
        let stop = self.stops.get(self.decisive);
        stop.map_or(outcome.ended_at, |stop| {
            Time::from_nanos(outcome.started_at.as_nanos() + stop.at * 1000)
        })
    }
}

/// The runs that the page's script shows.
#[derive(Serialize)]
struct Data<'a> {
    tabs: &'a [Tab],
    /// The tab that is open at first.
    opens: usize,
    /// The summary, if this is a lesson. The tabs of a lesson have corresponding steps.
    lesson: Option<&'a Texts>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    errors: BTreeMap<String, Texts>,
}

/// The texts that are the same for all runs.
#[derive(Serialize)]
struct Vocabulary {
    /// The page's own texts, by language. The first language is the default.
    words: serde_json::Map<String, serde_json::Value>,
    terms: BTreeMap<&'static str, Vec<terms::Term>>,
}

/// Renders the player as HTML, with its data, styles and script. Tab number `opens` is open at
/// first.
pub fn html(tabs: &[Tab], opens: usize) -> String {
    page(tabs, opens, None, &LANGUAGES)
}

/// Renders the player of a lesson, in every language. It shows `summary` at the last step.
pub fn lesson_html(tabs: &[Tab], summary: &Texts) -> String {
    page(tabs, 0, Some(summary), &LANGUAGES)
}

/// The file that has the [`shared_script`]. It lies beside the lessons that use it.
pub const SHARED_FILE: &str = "player.js";

/// Renders only the data of a lesson, and loads the rest from a [`SHARED_FILE`] in the same
/// directory.
pub fn shared_lesson_html(tabs: &[Tab], summary: &Texts) -> String {
    let on_error = format!(
        "document.querySelector('.player').textContent = 'This page needs {SHARED_FILE} beside it.'"
    );
    format!(
        "{}<script src=\"{SHARED_FILE}\" onerror=\"{on_error}\"></script>\n",
        runs(tabs, 0, Some(summary))
    )
}

/// The player's styles, texts and script, as one script that many pages can load.
pub fn shared_script() -> String {
    let html = serde_json::Value::from(style_and_texts(&LANGUAGES));
    let script = script::link(&modules());
    format!(
        "'use strict';\ndocument.currentScript.insertAdjacentHTML('beforebegin', {html});\n\
         {script}\n"
    )
}

/// Renders the styles, the texts and the data for a page that links [`PICTURE_MODULES`] with a
/// script of its own.
pub fn picture_html(tabs: &[Tab]) -> String {
    format!("{}{}", style_and_texts(&LANGUAGES), runs(tabs, 0, Some(&Texts::new())))
}

fn modules() -> Vec<(&'static str, &'static str)> {
    [PICTURE_MODULES, PLAYING_MODULES].concat()
}

fn page(tabs: &[Tab], opens: usize, lesson: Option<&Texts>, languages: &[&'static str]) -> String {
    let script = script::link(&modules());
    format!(
        "{}{}<script>\n{script}\n</script>\n",
        style_and_texts(languages),
        runs(tabs, opens, lesson)
    )
}

fn runs(tabs: &[Tab], opens: usize, lesson: Option<&Texts>) -> String {
    let data = embedded("player-data", &Data { tabs, opens, lesson, errors: errors(tabs) });
    format!(
        "<div class=\"player\"><noscript>This picture of the run needs \
         JavaScript.</noscript></div>\n{data}"
    )
}

/// The words for the errors with which sends end in these runs.
fn errors(tabs: &[Tab]) -> BTreeMap<String, Texts> {
    let mut errors = BTreeMap::new();
    for (_, change) in tabs.iter().flat_map(|tab| &tab.scene.changes) {
        if let Change::Failed(.., error) | Change::Unknown(.., error) = change {
            errors
                .entry(error.to_string())
                .or_insert_with_key(|saved| in_all_languages(|language| language.error(saved)));
        }
    }
    errors
}

fn style_and_texts(languages: &[&'static str]) -> String {
    let sheets = concat!(
        include_str!("player.css"),
        include_str!("map.css"),
        include_str!("groups.css"),
        include_str!("lesson.css")
    );
    let style: String = script::code_lines(sheets).flat_map(|line| [line.trim(), "\n"]).collect();
    let words =
        languages.iter().map(|language| ((*language).to_owned(), words(language))).collect();
    let texts = embedded("player-words", &Vocabulary { words, terms: terms::terms(languages) });
    format!("<style>\n{style}</style>\n{texts}")
}

fn words(language: &str) -> serde_json::Value {
    let text = match language {
        "en" => include_str!("words.en.json"),
        _ => include_str!("words.zh.json"),
    };
    serde_json::from_str(text).expect("it is part of the program")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_speaks_both_languages() {
        let (english, chinese) = (words("en"), words("zh"));
        let (english, chinese) =
            (english.as_object().expect("a table"), chinese.as_object().expect("a table"));
        let missing: Vec<&String> =
            english.keys().filter(|key| !chinese.contains_key(*key)).collect();
        assert_eq!(missing, Vec::<&String>::new());
        assert_eq!(english.len(), chinese.len());
        let script: String = modules().iter().map(|(_, source)| *source).collect();
        let unused: Vec<&String> =
            english.keys().filter(|key| !script.contains(&format!("'{key}'"))).collect();
        assert_eq!(unused, Vec::<&String>::new());
    }
}
