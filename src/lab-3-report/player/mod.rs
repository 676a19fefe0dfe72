//! The player: a true run that one can watch, moment by moment, in a page of its own or above a report's charts.
//!
//! Rust makes the data ([`Scene`]), `player.js` plays them. Both go into the page as text, so that it needs no network and
//! opens from a disk.

mod picture;
mod scene;
mod terms;

use std::collections::BTreeMap;

use faultline_trace::outcome::RunOutcome;
use faultline_world::Time;
pub use picture::picture;
pub use scene::{Change, Focus, Scene};
use serde::Serialize;

use crate::explain::Explanation;

/// The languages of lessons.
pub const LANGUAGES: [&str; 2] = ["en", "zh"];

/// A text in several languages, by their codes.
pub type Texts = BTreeMap<&'static str, String>;

/// A moment that the player stops at.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Stop {
    /// Microseconds since the workloads began.
    pub at: u64,
    pub say: Texts,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ask: Option<Question>,
}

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
    /// What it is called instead of its label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Texts>,
    pub scene: Scene,
    /// The record that the stops describe, and what happened to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub about: Option<(String, u64)>,
    /// What each fault of the schedule does.
    pub faults: Vec<Texts>,
    /// In the order of time. Without any, the page makes its own of the changes.
    pub stops: Vec<Stop>,
    /// The stop that it opens at.
    pub opens: usize,
    /// The whole run at a glance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rates: Option<Rates>,
}

/// What producers sent and got, in parts of equal length.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Rates {
    /// Length of a part in microseconds.
    pub part: u64,
    pub sent: Vec<u64>,
    pub acked: Vec<u64>,
    /// Records of which the last copy went then.
    pub lost: Vec<u64>,
    /// Of what was acknowledged then.
    #[serde(rename = "p99")]
    pub p99_ms: Vec<u64>,
}

/// An explanation as a story with a decisive moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Story {
    pub stops: Vec<Stop>,
    /// Index of the decisive one.
    pub decisive: usize,
}

impl Story {
    /// Events of the same instant are one stop.
    pub fn of(explanation: &Explanation) -> Story {
        let mut story = Story::default();
        for moment in &explanation.timeline {
            let at = moment.ns / 1000;
            let who = match moment.machine.as_str() {
                "lab" => "The test".to_owned(),
                "controller" => "The controller".to_owned(),
                machine => machine.replace("broker-", "Broker ").replace("controller-", "Controller "),
            };
            let mut text = format!("{who} {}.", moment.text);
            if moment.decisive {
                text = format!("{text} {}", explanation.why);
                story.decisive = story.stops.len();
            }
            match story.stops.last_mut().filter(|stop| stop.at == at) {
                Some(stop) => {
                    let said = stop.say.entry("en").or_default();
                    *said = format!("{said} {text}");
                    if moment.decisive {
                        story.decisive -= 1;
                    }
                }
                None => story.stops.push(Stop { at, say: Texts::from([("en", text)]), ask: None }),
            }
        }
        story
    }
}

impl Story {
    /// The decisive moment; without one the end of the run.
    pub fn decided_at(&self, outcome: &RunOutcome) -> Time {
        let stop = self.stops.get(self.decisive);
        stop.map_or(outcome.ended_at, |stop| Time::from_nanos(outcome.started_at.as_nanos() + stop.at * 1000))
    }
}

/// Everything that the page's script gets.
#[derive(Serialize)]
struct Data<'a> {
    tabs: &'a [Tab],
    /// The tab that is open at first.
    opens: usize,
    /// What to remember of a lesson. The steps of its tabs belong together.
    lesson: Option<&'a Texts>,
    /// What the page itself says, by language; the first one is the default.
    words: serde_json::Map<String, serde_json::Value>,
    terms: BTreeMap<&'static str, Vec<terms::Term>>,
}

/// The player as a piece of HTML with its data, styles and script. `opens`: the tab that is open at first.
pub fn html(tabs: &[Tab], opens: usize) -> String {
    page(tabs, opens, None, &["en"])
}

/// The same for a lesson, in every language. `summary`: what to remember of it.
pub fn lesson_html(tabs: &[Tab], summary: &Texts) -> String {
    page(tabs, 0, Some(summary), &LANGUAGES)
}

fn page(tabs: &[Tab], opens: usize, lesson: Option<&Texts>, languages: &[&'static str]) -> String {
    let words = languages.iter().map(|language| ((*language).to_owned(), words(language))).collect();
    let data = Data { tabs, opens, lesson, words, terms: terms::terms(languages) };
    let data = serde_json::to_string(&data).expect("the data have string keys and finite numbers");
    // Nothing in the data may end the script that holds them.
    let data = data.replace("</", "<\\/");
    let (style, script) = (short(include_str!("player.css")), short(include_str!("player.js")));
    format!(
        "<style>\n{style}</style>\n<div class=\"player\"><noscript>This picture of the run needs JavaScript.</noscript></div>\n<script type=\"application/json\" id=\"player-data\">{data}</script>\n\
         <script>\n{script}</script>\n"
    )
}

/// A source text without indentation and comments, which are a quarter of it.
fn short(source: &str) -> String {
    let lines = source.lines().map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with("//"));
    lines.flat_map(|line| [line, "\n"]).collect()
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

    /// What is missing in one language shows in the other, and so does a reason for a loss, which has no other words.
    #[test]
    fn the_page_speaks_both_languages() {
        let (english, chinese) = (words("en"), words("zh"));
        let (english, chinese) = (english.as_object().expect("a table"), chinese.as_object().expect("a table"));
        let missing: Vec<&String> = english.keys().filter(|key| !chinese.contains_key(*key)).collect();
        assert_eq!(missing, Vec::<&String>::new());
        let script = include_str!("player.js");
        let unused: Vec<&String> = english.keys().filter(|key| !script.contains(&format!("'{key}'"))).collect();
        assert_eq!(unused, Vec::<&String>::new());
    }
}
