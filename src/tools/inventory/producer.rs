//! Reads the settings of a producer from one file, in the spelling of a client or of Spring Boot.
//!
//! Profiles, imports and placeholders are not resolved. A file is refused if one of them could set
//! `acks` or idempotence.

use std::collections::BTreeMap;

use faultline_config::Scope;
use faultline_scenario::settings::yaml::{self, Yaml};
use faultline_scenario::settings::{self, Property, Refusal, is_among, matters};
use itertools::Itertools as _;

use crate::Known;
use crate::draft::{Draft, is_yaml};

/// The [`uniform`] keys of Spring Cloud Stream, Quarkus and Camel. The first two default to
/// `acks=1`.
const FRAMEWORKS: &str = "springcloudstream* mpmessaging* camelcomponentkafka*";

/// The [`uniform`] keys that make Spring load other files.
const OTHER_FILES: &str = "springconfigimport* springprofilesactive* springprofilesinclude* \
    springprofilesgroup* springprofilesdefault*";

/// The [`uniform`] keys that say when a document applies.
const CONDITIONS: &str = "springprofiles springprofiles0 springconfigactivate*";

impl Draft {
    pub fn producer(&mut self, text: &str) -> Result<(), Refusal> {
        let scope = Scope::Producer;
        let documents = documents(&self.place, text)?;
        if documents.iter().flatten().any(|entry| is_among(FRAMEWORKS, &uniform(&entry.key))) {
            self.doubt(format!(
                "it is for a framework that has its own settings and defaults for producers. {}.",
                settings::FRAMEWORK_HINT
            ));
        }

        let mut entries = Vec::new();
        for document in documents {
            check_resolved(&document)?;
            check_spellings(&document)?;
            if is_profile(&document) {
                self.note("the settings of its profiles are not read.");
            } else {
                entries.extend(document);
            }
        }

        if settings::check_scope(scope, &entries).is_err() {
            let message = format!(
                "expected the settings of a {scope}, as Java, librdkafka or Spring Boot name them"
            );
            return Err(Refusal::new(
                entries[0].line,
                format!("{message}. {}", settings::FRAMEWORK_HINT),
            ));
        }

        let config = self.sorter.sort(scope, entries)?;
        if self.inventory.client.is_none()
            && let Some(client) = self.sorter.client
        {
            self.inventory.client = Some(Known::assumed(client.name.to_owned()));
        }
        if let Some((line, key)) = &self.sorter.acks {
            let key = if key == "acks" { String::new() } else { format!(", {key}") };
            self.inventory.acks_place = Some(format!("{} (line {line}{key})", self.place));
        }
        self.inventory.producer = Known::read(config);
        Ok(())
    }
}

fn is_profile(document: &[Property]) -> bool {
    document.iter().any(|entry| is_among(CONDITIONS, &uniform(&entry.key)))
}

fn check_resolved(document: &[Property]) -> Result<(), Refusal> {
    for Property { line, key, value } in document {
        let dotted = key.replace(['[', ']'], ".");
        let is_checked = matters(&dotted) && is_among("*acks *idempotence", &uniform(key));
        let reason = if is_among(OTHER_FILES, &uniform(key)) {
            format!("`{key}` loads other files, which could set `acks`")
        } else if is_checked && is_profile(document) {
            format!("`{key}` depends on a profile")
        } else if is_checked && value.contains(['$', '@']) {
            format!("`{key}` is a placeholder")
        } else {
            continue;
        };

        let message = format!(
            "{reason}. Give a file with the values that apply, such as `acks=all`. Java's producer \
             logs them under `ProducerConfig values` when it starts"
        );
        return Err(Refusal::new(*line, message));
    }
    Ok(())
}

/// Refuses a file that gives one of Spring's keys in two spellings, if it is not known which value
/// counts.
fn check_spellings(document: &[Property]) -> Result<(), Refusal> {
    let mut values = BTreeMap::new();
    for Property { line, key, value } in document {
        if !uniform(key).starts_with("springkafka") {
            continue;
        }

        let words = key.split(['.', '[']).map(uniform).filter(|word| !word.is_empty());
        let earlier = values.insert(words.collect_vec(), value);
        if earlier.is_some_and(|earlier| earlier != value) {
            return Err(Refusal::new(*line, "this key occurs twice, with different values"));
        }
    }
    Ok(())
}

/// Normalizes a key for comparison. Spring ignores the case of a key, and all but its letters and
/// digits.
fn uniform(key: &str) -> String {
    key.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// The entries of each document in a file of YAML or of properties.
fn documents(name: &str, text: &str) -> Result<Vec<Vec<Property>>, Refusal> {
    let lines = text.lines().collect_vec();
    let without_comments =
        lines.iter().filter(|line| !line.trim_start().starts_with('#')).join("\n");
    let is_flat_yaml =
        is_among("*.yml *.yaml", name) && !lines.iter().any(|line| is_property(line));
    if is_yaml(&without_comments) || is_flat_yaml {
        let text = lines.iter().map(|line| with_quoted_token(line)).join("\n");
        return Ok(yaml::parse(&text)?.iter().map(|document| entries_of("", document)).collect());
    }

    let mut documents = Vec::new();
    let mut start = 0;
    for end in 0..=lines.len() {
        if end == lines.len() || ends_document(&lines, end) {
            // The empty lines keep the numbers of the others.
            let text = "\n".repeat(start) + &lines[start..end].join("\n");
            documents.push(settings::parse(&text)?);
            start = end;
        }
    }
    Ok(documents)
}

fn is_property(line: &str) -> bool {
    line.split_once('=').is_some_and(|(key, _)| !key.contains([':', '#', ' ']))
}

/// Quotes a value such as `@project.name@`, which is invalid YAML until Maven has replaced it.
fn with_quoted_token(line: &str) -> String {
    let is_key = |key: &str| !key.trim_start().contains([' ', '"', '\'']);
    match line.split_once(": @").filter(|(key, _)| is_key(key)) {
        Some((key, rest)) => format!("{key}: '@{}'", rest.replace('\'', "''")),
        None => line.to_owned(),
    }
}

/// The scalars below a node, under Spring's keys. A list of scalars is joined with commas.
fn entries_of(key: &str, node: &Yaml) -> Vec<Property> {
    if node.items.iter().all(|(name, item)| name.is_empty() && item.items.is_empty()) {
        let value = node.text.clone() + &node.values().map(|item| &item.text).join(",");
        // Most keys without a value only have their children commented out.
        if value.is_empty() {
            return Vec::new();
        }
        return vec![Property { line: node.line, key: key.into(), value }];
    }

    let below = node.items.iter().enumerate().flat_map(|(nth, (name, item))| match name.as_str() {
        "" => entries_of(&format!("{key}[{nth}]"), item),
        _ => entries_of(format!("{key}.{name}").trim_start_matches('.'), item),
    });
    below.collect()
}

/// Whether a line separates two documents of a properties file. `#---` is only a comment if it
/// directly follows one with the same sign, or if any comment comes next
/// (`OriginTrackedPropertiesLoader`).
fn ends_document(lines: &[&str], at: usize) -> bool {
    let Some(sign @ ("#" | "!")) = lines[at].trim_end().strip_suffix("---") else { return false };
    let before = lines[..at].last();
    let after = lines[at + 1..].iter().find(|line| !line.trim().is_empty());
    !before.is_some_and(|line| line.trim_start().starts_with(sign))
        && !after.is_some_and(|line| line.trim_start().starts_with(['#', '!']))
}
