//! Shows a client with its group or topic: `consumer-13 (group billing)`.
//!
//! The name of a client is only a number in the order of its file, which says nothing to a reader.
//! So each block of text adds the group or the topic to the first mention. This happens when a text
//! is laid out for people, so files, targets and JSON keep the bare name.

use std::collections::{BTreeMap, BTreeSet};

use faultline_protocol::TopicPartition;
use faultline_verdict::Affiliation;
use serde_json::json;

use crate::player::{Texts, in_all_languages};
use crate::{CheckedRun, Language, Settings};

/// The clients that one block of text has introduced so far.
pub(crate) struct Introductions<'a> {
    settings: &'a Settings,
    language: Language,
    introduced: BTreeSet<&'a str>,
}

impl<'a> Introductions<'a> {
    /// Begins a block about a run.
    pub fn new(run: &'a CheckedRun, language: Language) -> Introductions<'a> {
        Introductions { settings: &run.settings, language, introduced: BTreeSet::new() }
    }

    /// The next text of the block, in which each new client has its group or topic. Code in
    /// backticks and targets such as `client(consumer-1)` stay as they are.
    pub fn apply(&mut self, text: &str) -> String {
        let mut shown = String::new();
        let mut is_code = false;
        for piece in text.split_inclusive(|letter| !is_in_word(letter)) {
            let word = piece.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric());
            let is_literal = is_code || shown.ends_with("client(");
            if is_literal {
                shown += word;
            } else {
                shown += &self.introduce(word);
            }

            shown += &piece[word.len()..];
            is_code ^= piece.ends_with('`');
        }

        // Chinese has a blank after a Latin word, but none after a parenthesis.
        shown.replace("） ", "）")
    }

    fn introduce(&mut self, word: &str) -> String {
        let Some((client, affiliation)) = self.settings.affiliations.get_key_value(word) else {
            return word.to_owned();
        };
        if self.introduced.contains(word) || is_ambiguous(word, self.settings) {
            return word.to_owned();
        }

        self.introduced.insert(client);
        let text = affiliation_text(affiliation, self.language);
        self.language.say("with-qualifiers", json!({ "title": client, "text": text }))
    }
}

/// What the player adds to the name of each client.
pub(crate) fn affiliations(settings: &Settings) -> BTreeMap<String, Texts> {
    let mut all = BTreeMap::new();
    for (client, affiliation) in &settings.affiliations {
        if !is_ambiguous(client, settings) {
            let texts = in_all_languages(|language| affiliation_text(affiliation, language));
            all.insert(client.clone(), texts);
        }
    }
    all
}

/// Whether a topic, a partition or a group has the same name as a client.
fn is_ambiguous(name: &str, settings: &Settings) -> bool {
    let Settings { topics, affiliations, .. } = settings;
    let group = Affiliation::Group(name.to_owned());
    topics.contains_key(name)
        || TopicPartition::parse(name).is_some_and(|it| topics.contains_key(it.topic.as_str()))
        || affiliations.values().any(|affiliation| *affiliation == group)
}

/// A text that is a block by itself.
pub(crate) fn introduced(text: &str, run: &CheckedRun, language: Language) -> String {
    Introductions::new(run, language).apply(text)
}

/// `group billing`
pub(crate) fn affiliation_text(affiliation: &Affiliation, language: Language) -> String {
    language.say("affiliation", json!(affiliation))
}

/// A name within a longer name, a path or a setting is no mention of its client.
fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_./=".contains(letter)
}
