//! Recognizes a file that was given in the wrong place, and names the command that reads it.

use std::path::Path;

use faultline_config::Scope;

use super::spellings::is_spring;
use super::{check_scope, parse};
use crate::FileKind;
use crate::escape::shell_word;

/// A kind of file that a scenario cannot be, or cannot have as its `properties`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Foreign {
    Compose,
    Strimzi,
    Spring,
    Listing,
    OfBroker,
    OfClient,
    OfMirror,
}

impl Foreign {
    /// Returns the kind of a file that has failed as a scenario, if it is no scenario at all.
    pub fn of_file(path: &Path) -> Option<Foreign> {
        // A pipe cannot be read again.
        let file = path.metadata().ok().filter(|file| file.is_file())?;
        let is_toml = path.extension().is_some_and(|extension| extension == "toml");
        if is_toml || file.len() > FileKind::Scenario.bytes_max() {
            return None;
        }
        Foreign::of(&FileKind::of_settings(path).read(path).ok()?)
    }

    pub fn of(text: &str) -> Option<Foreign> {
        let lines = || text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let has = |sign: &str| lines().any(|line| line.contains(sign));
        let has_key = |key: &str| lines().any(|line| line.starts_with(key));

        if has("kafka.strimzi.io/") {
            return Some(if has("KafkaMirrorMaker") {
                Foreign::OfMirror
            } else {
                Foreign::Strimzi
            });
        }
        if has_key("services:") {
            return Some(Foreign::Compose);
        }
        if has_key("spring:") || has_key("spring.kafka:") {
            return Some(Foreign::Spring);
        }
        if has("PartitionCount:") {
            return Some(Foreign::Listing);
        }

        let entries = parse(text).ok().filter(|entries| !entries.is_empty())?;
        if is_spring(&entries) {
            return Some(Foreign::Spring);
        }
        if entries.iter().any(|entry| entry.key == "clusters") {
            return Some(Foreign::OfMirror);
        }
        match check_scope(Scope::Broker, &entries) {
            Ok(()) => Some(Foreign::OfBroker),
            Err(Some(_)) => Some(Foreign::OfClient),
            Err(None) => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Foreign::Compose => "a Compose file",
            Foreign::Strimzi => "a resource of Strimzi",
            Foreign::Spring => "a configuration of Spring Boot",
            Foreign::Listing => "a listing of topics",
            Foreign::OfBroker => "a broker's properties file",
            Foreign::OfClient => "a client's properties file",
            Foreign::OfMirror => "a configuration of MirrorMaker",
        }
    }

    /// Says how to use such a file.
    pub fn advice(self, path: &Path) -> String {
        const WRITES: &str = "and writes your cluster as the scenario reports/assess/cluster.toml";
        let file = shell_word(&path.to_string_lossy());
        let as_producer =
            format!("`faultline assess topics.txt --producer {file}` reads its producer, {WRITES}");
        let as_cluster = format!("`faultline assess {file}` reads it, {WRITES}");

        match self {
            Foreign::Compose | Foreign::Strimzi | Foreign::Listing => as_cluster,
            Foreign::Spring => as_producer,
            Foreign::OfBroker => format!("{as_cluster}. Or name it as `properties` in [cluster]"),
            Foreign::OfClient => {
                format!("{as_producer}. Or name it as `properties` in a [[workload]]")
            }
            Foreign::OfMirror => {
                "Name it as `properties` in [mirror]: see `faultline help mirror.md`".to_owned()
            }
        }
    }
}
