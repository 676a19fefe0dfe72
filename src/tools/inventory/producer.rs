//! Reads the settings of a producer. In Spring Boot's files, profiles decide which of them apply.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf, absolute};

use faultline_config::Scope;
use faultline_scenario::settings::{self, Entry, Refusal, is_among, is_spring, matters, yaml};
use itertools::Itertools as _;

use crate::draft::{Draft, is_yaml};
use crate::unread::{NEVER_COMPARED, UNKNOWN, checksum};
use crate::{Config, Known};

/// The keys of Spring Cloud Stream, Quarkus and Camel. The first two default to `acks=1`.
const FRAMEWORKS: &str = "spring.cloud.stream.* mp.messaging.* camel.component.kafka.*";

/// These keys choose further settings.
const SOURCES: &str = "spring.profiles.* spring.config.import*";
const IMPORTS: &str = "spring.config.import*";

const ONE_FILE: &str = "Copy the settings that apply into one file with a different name.";

/// The entries of one document of a file.
type Document = Vec<Entry>;

impl Draft {
    pub fn producer(&mut self, text: &str) -> Result<(), Refusal> {
        let scope = Scope::Producer;
        self.inventory.unread_of_producer.clear();
        let documents = documents(text)?;
        let entries = self.active_entries(&documents)?;
        if settings::check_scope(scope, &entries).is_err() {
            let message = format!(
                "expected the settings of a {scope}, as Java, librdkafka or Spring Boot name them"
            );
            return Err(Refusal::new(
                entries[0].line,
                format!("{message}. {}", settings::FRAMEWORK_HINT),
            ));
        }
        if is_spring(&entries) {
            self.leave_unused("placeholder", values_of_placeholders(&entries, &entries));
            self.other_files(&entries, &documents);
        }
        let unread =
            entries.iter().filter(|it| is_among(&format!("{FRAMEWORKS} {SOURCES}"), &it.key));
        self.inventory
            .unread_of_producer
            .extend(unread.map(|it| (it.key.clone(), checksum(&it.value))));
        if entries.iter().any(|it| is_among(IMPORTS, &it.key)) {
            self.doubt(format!("`spring.config.import` may change the producer. {ONE_FILE}"));
        }
        if let Some(Entry { line, .. }) = entries.iter().find(|it| is_among(FRAMEWORKS, &it.key)) {
            self.doubt(format!(
                "line {line} is for a framework that has its own settings and defaults for \
                 producers. {}.",
                settings::FRAMEWORK_HINT
            ));
        }
        let (config, unread) = self.sort(scope, entries)?;
        self.inventory.unread_of_producer.extend(unread);
        if let Some(key) = self.sorter.defaulted.iter().find(|key| matters(key)) {
            self.doubt(format!("`{key}` is a placeholder, whose default is assumed. Fill it in."));
        }
        if let Some(client) = self.sorter.client.filter(|_| self.inventory.client.is_none()) {
            self.inventory.client = Some(Known::assumed(client.name.to_owned()));
        }
        if let Some((line, key)) = &self.sorter.acks {
            let key = if key == "acks" { String::new() } else { format!(", {key}") };
            self.inventory.acks_place = Some(format!("{} (line {line}{key})", self.place));
        }
        self.inventory.producer = Known::read(config);
        Ok(())
    }

    /// Returns the entries of the documents that apply. If the file names no active profile, then
    /// no profile may change a modelled key.
    fn active_entries(&mut self, documents: &[Document]) -> Result<Document, Refusal> {
        let mut all = Document::new();
        for entries in documents {
            let Some(profile) = condition_of(entries).filter(|_| documents.len() > 1) else {
                all.extend_from_slice(entries);
                continue;
            };
            let place = format!("profile {}", profile.value);
            let Some(active) = active_profiles(&all).filter(|_| names_profiles(profile)) else {
                self.leave_unused(&place, parts_of(entries));
                if sorted(&all, entries)?.modelled != sorted(&all, &[])?.modelled {
                    let message = "this profile changes the producer. Name all active profiles in \
                         spring.profiles.active above it, without groups or includes";
                    return Err(Refusal::new(profile.line, message));
                }
                all.extend_from_slice(entries);
                continue;
            };
            self.note(format!(
                "the active profile is assumed to be {}, as the file says.",
                *active
            ));
            if active.is_assumed() && changes_durability(&all, entries) {
                self.doubt(
                    "a profile changes the producer, and `spring.profiles.active` is a \
                     placeholder. Fill it in.",
                );
            }
            if have_common_name(&active, &profile.value) {
                let (own, mut hidden) = (parts_of(entries), parts_of(&all));
                hidden.retain(|key, _| own.contains_key(key));
                self.leave_unused(&format!("without {place}"), hidden);
                all.extend_from_slice(entries);
            } else {
                self.leave_unused(&place, parts_of(entries));
            }
        }
        Ok(all)
    }

    /// Looks at the files that Spring loads with the given one. They can only stop a gate.
    fn other_files(&mut self, applied: &[Entry], own_documents: &[Document]) {
        let Ok(own) = absolute(&self.place) else { return };
        let of_name = profile_of(&own).map(|it| Known::read(it.to_owned()));
        let active = of_name.or(active_profiles(applied)).filter(Known::is_read);
        let may_be_active =
            |names: &str| active.as_ref().is_none_or(|it| have_common_name(it, names));
        let mut open = [usual_files(&own), imports(&own, own_documents)].concat();
        let mut seen = BTreeSet::from([own.canonicalize().ok()]);
        while let Some(path) = open.pop() {
            if !path.exists() || !seen.insert(path.canonicalize().ok()) {
                continue;
            }
            let name = path.strip_prefix(own.with_file_name("")).unwrap_or(&path).display();
            let may_apply = profile_of(&path).is_none_or(may_be_active);
            let text = std::fs::read(&path).map(|it| String::from_utf8_lossy(&it).into_owned());
            let Ok(Ok(documents)) = text.as_deref().map(documents) else {
                let sum = text.map_or(UNKNOWN.to_owned(), checksum);
                self.inventory.unread_of_producer.insert(name.to_string(), sum);
                if may_apply {
                    self.doubt(format!("Spring may also load {name}, which cannot be parsed."));
                }
                continue;
            };
            open.extend(imports(&path, &documents));
            // A profile's file wins over the common one beside it.
            let comes_first = profile_of(&own).is_some()
                && profile_of(&path).is_none()
                && path.parent() == own.parent();
            for entries in &documents {
                let condition = condition_of(entries);
                let place = condition
                    .map_or(name.to_string(), |it| format!("{name}, profile {}", it.value));
                self.leave_unused(&place, parts_of(entries));
                self.leave_unused(&place, values_of_placeholders(applied, entries));
                let mut merged = entries.clone();
                if comes_first {
                    // By giving a profile's file, the user has replaced the usual profile.
                    merged
                        .retain(|it| it.key != "spring.profiles.active" || it.value.contains(','));
                    merged.extend_from_slice(applied);
                }
                if may_apply
                    && condition.is_none_or(|it| !names_profiles(it) || may_be_active(&it.value))
                    && changes_durability(applied, &merged)
                {
                    self.doubt(format!(
                        "Spring may also load {name}, which may change the producer. {ONE_FILE}"
                    ));
                }
            }
        }
    }

    /// The environment can activate any profile, so a comparison also looks at unused values.
    fn leave_unused(&mut self, place: &str, parts: Config) {
        let parts = parts.iter().map(|(key, it)| (format!("{place}: {key}"), checksum(it)));
        self.inventory.unread_of_producer.extend(parts);
    }
}

/// The values of a document that may reach a producer.
fn parts_of(entries: &[Entry]) -> Config {
    if let Ok(Sorted { modelled, unread, decisive }) = sorted(&[], entries) {
        return modelled.into_iter().chain(unread).chain(decisive).collect();
    }
    // The rest of a broken line may be a secret, so no key is quoted.
    let compared = entries.iter().filter(|it| may_reach_producer(it));
    let text = compared.map(|it| format!("{}={}", it.key, it.value)).join("\n");
    Config::from([("settings".to_owned(), text)])
}

/// The entries of `document` that a placeholder in a producer's setting names.
fn values_of_placeholders(applied: &[Entry], document: &[Entry]) -> Config {
    let compared = applied.iter().filter(|it| may_reach_producer(it));
    let placeholders = compared.flat_map(|it| it.value.split("${").skip(1));
    let names = BTreeSet::from_iter(placeholders.filter_map(|it| it.split([':', '}']).next()));
    let named = document.iter().filter(|it| names.contains(&*it.key));
    named.map(|it| (it.key.clone(), it.value.clone())).collect()
}

fn may_reach_producer(entry: &Entry) -> bool {
    let key = entry.key.to_lowercase();
    (key.contains("kafka") || matters(&key)) && !is_among(NEVER_COMPARED, &key)
}

/// The files that Spring finds by their names, if `own` is one of them.
fn usual_files(own: &Path) -> Vec<PathBuf> {
    let is_usual =
        |path: &Path| stem_of(path).is_some_and(|it| is_among("application application-*", it));
    let folders = ["", "config"].map(|it| own.with_file_name(it));
    let files = folders.iter().flat_map(|it| it.read_dir()).flatten().flatten();
    files.map(|it| it.path()).filter(|it| is_usual(own) && is_usual(it)).sorted().collect()
}

/// The paths that `spring.config.import` may mean, as in `optional:file:.env[.properties]`.
fn imports(file: &Path, documents: &[Document]) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in documents.iter().flatten().filter(|it| is_among(IMPORTS, &it.key)) {
        for location in settings::with_defaults(&entry.value, ":").split(',') {
            let location = location.replace("file://", "file:");
            let path = location.rsplit(':').next().unwrap_or_default();
            let path = path.split('[').next().unwrap_or(path).trim();
            // The others are servers, such as `configserver:` or `vault://`.
            if !path.is_empty() && !path.starts_with("//") {
                paths.extend([path.into(), file.with_file_name(path.trim_start_matches('/'))]);
            }
        }
    }
    paths
}

/// The entry that says when a document applies.
fn condition_of(document: &[Entry]) -> Option<&Entry> {
    let all =
        document.iter().filter(|it| is_among("spring.profiles spring.config.activate.*", &it.key));
    all.min_by_key(|it| names_profiles(it))
}

/// Whether a condition is a plain list of profiles.
fn names_profiles(condition: &Entry) -> bool {
    is_among("spring.profiles *.on-profile", &condition.key)
        && !condition.value.contains(['!', '&', '|'])
}

/// Splits a file. In a properties file, Spring ends a document at `#---` or `!---`.
fn documents(text: &str) -> Result<Vec<Document>, Refusal> {
    let text = text.trim_start_matches('\u{feff}');
    let lines = text.lines().collect_vec();
    if is_yaml(&lines.iter().filter(|it| !it.trim_start().starts_with('#')).join("\n")) {
        return Ok(yaml::parse(text)?.iter().map(yaml::Yaml::entries).collect());
    }
    let (mut all, mut lines_before) = (Vec::new(), 0);
    for own in lines.split(|line| matches!(line.trim_end(), "#---" | "!---")) {
        all.push(settings::parse(&("\n".repeat(lines_before) + &own.join("\n")))?);
        lines_before += own.len() + 1;
    }
    Ok(all)
}

fn stem_of(path: &Path) -> Option<&str> {
    let (stem, extension) = path.file_name()?.to_str()?.rsplit_once('.')?;
    is_among("yml yaml properties", extension).then_some(stem)
}

/// The profile in a name such as `application-prod.yml`.
fn profile_of(path: &Path) -> Option<&str> {
    stem_of(path)?.strip_prefix("application-")
}

/// The value of `spring.profiles.active`, if it names all profiles. The default of a placeholder is
/// assumed.
fn active_profiles(entries: &[Entry]) -> Option<Known<String>> {
    // Groups and includes switch on further profiles.
    let choices = entries.iter().filter(|it| it.key.starts_with("spring.profiles."));
    let entry = choices.exactly_one().ok().filter(|it| it.key == "spring.profiles.active")?;
    let names = settings::with_defaults(&entry.value, ":");
    // Maven replaces `@name@` when it copies the file.
    if names.contains(['$', '@']) {
        return None;
    }
    Some(if names == entry.value { Known::read(names) } else { Known::assumed(names) })
}

fn have_common_name(list: &str, other: &str) -> bool {
    list.split(',').any(|name| other.split(',').any(|it| it.trim() == name.trim()))
}

/// What some of Spring's entries give a producer.
struct Sorted {
    modelled: Config,
    unread: Config,
    /// The values that decide what is lost, and the entries that make those uncertain.
    decisive: Config,
}

fn sorted(common: &[Entry], of_profile: &[Entry]) -> Result<Sorted, Refusal> {
    // This entry makes the list Spring's, even if it has no other key of Kafka.
    let mark = Entry { line: 0, key: "spring.kafka.client-id".to_owned(), value: String::new() };
    let (mut draft, entries) = (Draft::default(), [&[mark], common, of_profile].concat());
    let (modelled, unread) = draft.sort(Scope::Producer, entries.clone())?;
    let mut decisive = modelled.clone();
    decisive.extend(
        draft.sorter.defaulted.iter().map(|key| (format!("{key}.placeholder"), String::new())),
    );
    decisive.retain(|key, _| matters(key));
    let foreign = entries
        .into_iter()
        .filter(|it| is_among(FRAMEWORKS, &it.key) || is_among(SOURCES, &it.key));
    decisive.extend(foreign.map(|it| (it.key, it.value)));
    Ok(Sorted { modelled, unread, decisive })
}

/// Whether a profile changes `acks` or idempotence, or is not understood.
fn changes_durability(common: &[Entry], of_profile: &[Entry]) -> bool {
    match (sorted(common, &[]), sorted(common, of_profile)) {
        (Ok(before), Ok(after)) => before.decisive != after.decisive,
        _ => true,
    }
}
