//! The configuration of a Spring Boot application, which can have several documents and files.
//!
//! Only the given file is assessed. The others can stop a gate, but never make it pass. `files`
//! finds them, this module decides which documents apply, and `compared` lists what a comparison
//! looks at. The suite `spring` checks all three against Spring itself.

mod compared;
mod files;

use faultline_config::Scope;
use faultline_scenario::settings::{self, Entry, Refusal, is_among, is_spring, matters};
use itertools::Itertools as _;

use crate::draft::Draft;
use crate::{Config, Known};

/// The keys of Spring Cloud Stream, Quarkus and Camel. The first two default to `acks=1`.
pub(crate) const FRAMEWORKS: &str = "spring.cloud.stream.* mp.messaging.* camel.component.kafka.*";
pub(crate) const IMPORTS: &str = "spring.config.import*";
pub(crate) const ONE_FILE: &str =
    "Copy the settings that apply into one file with a different name.";

const ACTIVE: &str = "spring.profiles.active";
/// These keys choose further settings.
const SOURCES: &str = "spring.profiles.* spring.config.import*";

/// The given file, and all that Spring may load with it.
pub(crate) struct Project {
    given: File,
    others: Vec<File>,
    /// The imports whose files cannot be compared.
    unknown: Vec<String>,
}

struct File {
    /// Its path within the project.
    name: String,
    /// The profile in a name such as `application-prod.yml`.
    profile: Option<String>,
    /// Spring finds it by its name.
    is_usual: bool,
    /// The given file is known to win over this one.
    is_overridden: bool,
    /// A file that cannot be parsed has its whole text as one entry without a key.
    documents: Vec<Document>,
}

struct Document(Vec<Entry>);

/// Whether Spring uses a document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    Always,
    Possibly,
    Never,
}

impl Project {
    pub fn is_spring(&self) -> bool {
        self.given.documents.iter().any(|it| is_spring(&it.0))
    }

    /// Returns the entries that are assessed.
    ///
    /// # Errors
    /// A document changes a modelled key, and the file does not say whether it applies.
    pub fn applied(&self) -> Result<Vec<Entry>, Refusal> {
        let mut all = Vec::from_iter(self.is_spring().then(mark));
        all.extend(self.own(Use::Always).flat_map(|it| it.0.clone()));
        for document in self.own(Use::Possibly) {
            if sorted(&all, &document.0)?.modelled != sorted(&all, &[])?.modelled {
                let message = "this profile changes the producer. Name all active profiles in \
                    spring.profiles.active, without groups or includes";
                return Err(Refusal::new(document.0[0].line, message));
            }
        }
        Ok(all)
    }

    /// The profiles that the file names, if they choose among its documents.
    pub fn assumed_profiles(&self) -> Option<String> {
        let has_choice = self.given.documents.iter().any(|it| it.conditions().next().is_some());
        self.named_profiles().filter(|_| has_choice).map(|it| it.value)
    }

    /// One sentence for each document that is not assessed, and may change what is lost.
    pub fn doubts(&self, applied: &[Entry]) -> Vec<String> {
        let mut doubts = Vec::new();
        if self.named_profiles().is_some_and(|it| it.is_assumed()) {
            let documents = self.given.documents.iter();
            let (chosen, common): (Vec<_>, Vec<_>) = documents.partition(|it| it.is_conditional());
            let common = Vec::from_iter(common.into_iter().flat_map(|it| it.0.clone()));
            if chosen.iter().any(|it| changes_durability(&common, &it.0)) {
                doubts.push(format!(
                    "a profile changes the producer, and `{ACTIVE}` is a placeholder. Fill it in."
                ));
            }
        }
        for document in self.own(Use::Possibly).filter(|it| changes_durability(applied, &it.0)) {
            let line = document.0[0].line;
            doubts.push(format!("the profile in line {line} may change the producer. {ONE_FILE}"));
        }
        for file in &self.others {
            let name = &file.name;
            for document in file.documents.iter().filter(|it| self.may_load(file, it)) {
                if document.is_unparsed() {
                    doubts.push(format!("Spring may also load {name}, which cannot be parsed."));
                } else if changes_durability(applied, &self.merged(applied, file, document)) {
                    doubts.push(format!(
                        "Spring may also load {name}, which may change the producer. {ONE_FILE}"
                    ));
                }
            }
        }
        doubts
    }

    /// The documents of the given file that have this use.
    fn own(&self, wanted: Use) -> impl Iterator<Item = &Document> {
        self.given.documents.iter().filter(move |it| self.use_of_own(it) == wanted)
    }

    fn use_of_own(&self, document: &Document) -> Use {
        let File { profile, is_usual, documents, .. } = &self.given;
        // By giving a file with one document, the user has said that it applies. Only Spring's own
        // choice among profiles can contradict that.
        let has_profile = document.conditions().any(|it| it.key.contains("profile"));
        if !document.is_conditional() || documents.len() == 1 && !(*is_usual && has_profile) {
            return Use::Always;
        }
        let Some(needed) = document.profiles() else { return Use::Possibly };
        match (self.named_profiles(), profile) {
            (Some(active), _) if have_common_name(&active, needed) => Use::Always,
            (_, Some(own)) if have_common_name(own, needed) => Use::Always,
            (Some(_), _) => Use::Never,
            (None, _) => Use::Possibly,
        }
    }

    fn may_load(&self, file: &File, document: &Document) -> bool {
        let named = || self.named_profiles().filter(Known::is_read).map(|it| it.value);
        let Some(active) = self.given.profile.clone().or_else(named) else { return true };
        let mut needed = file.profile.as_deref().into_iter().chain(document.profiles());
        needed.all(|names| have_common_name(&active, names))
    }

    /// The entries that count if Spring loads another file's document with the applied ones. Unless
    /// that file is known to lose, it is taken to win.
    fn merged(&self, applied: &[Entry], file: &File, document: &Document) -> Vec<Entry> {
        let mut entries = document.0.clone();
        if self.given.profile.is_some() {
            // By giving a profile's file, the user has replaced the usual profile.
            entries.retain(|it| it.key != ACTIVE || it.value.contains(','));
        } else if self.named_profiles().is_none() {
            // Every profile already counts as possible.
            entries.retain(|it| !it.key.starts_with("spring.profiles."));
        }
        if file.is_overridden {
            entries.extend_from_slice(applied);
        }
        entries
    }

    /// The value of `spring.profiles.active` in the given file, if it names all profiles. The
    /// default of a placeholder is assumed.
    fn named_profiles(&self) -> Option<Known<String>> {
        let entries = self.given.documents.iter().flat_map(|it| &it.0);
        // Groups and includes switch on further profiles.
        let choices = entries.filter(|it| it.key.starts_with("spring.profiles."));
        let entry = choices.exactly_one().ok().filter(|it| it.key == ACTIVE)?;
        let names = settings::with_defaults(&entry.value, ":");
        // Maven replaces `@name@` when it copies the file.
        if names.is_empty() || names.contains(['$', '@']) {
            return None;
        }
        Some(if names == entry.value { Known::read(names) } else { Known::assumed(names) })
    }
}

impl Document {
    fn is_unparsed(&self) -> bool {
        self.0.iter().any(|it| it.key.is_empty())
    }

    /// The entries that say when it applies.
    fn conditions(&self) -> impl Iterator<Item = &Entry> {
        let keys = "spring.profiles spring.profiles[* spring.config.activate.*";
        self.0.iter().filter(move |it| is_among(keys, &it.key))
    }

    fn is_conditional(&self) -> bool {
        self.conditions().next().is_some()
    }

    /// The profiles of which it needs one, if its only condition is such a plain list.
    fn profiles(&self) -> Option<&str> {
        let Entry { key, value, .. } = self.conditions().exactly_one().ok()?;
        let is_plain = !value.is_empty() && !value.contains(['!', '&', '(', '$', '@']);
        (is_among("spring.profiles *.on-profile", key) && is_plain).then_some(value)
    }
}

fn have_common_name(list: &str, other: &str) -> bool {
    list.split(',').any(|name| other.split([',', '|']).any(|it| it.trim() == name.trim()))
}

/// This entry makes a list Spring's, even if it has no other key of Kafka.
fn mark() -> Entry {
    Entry { line: 0, key: "spring.kafka.client-id".to_owned(), value: String::new() }
}

/// What some of Spring's entries give a producer.
struct Sorted {
    modelled: Config,
    unread: Config,
    /// The values that decide what is lost, and the entries that make those uncertain.
    decisive: Config,
}

fn sorted(common: &[Entry], on_top: &[Entry]) -> Result<Sorted, Refusal> {
    let (mut draft, entries) = (Draft::default(), [&[mark()], common, on_top].concat());
    let (modelled, unread) = draft.sort(Scope::Producer, entries.clone())?;
    let mut decisive = modelled.clone();
    decisive.extend(
        draft.sorter.defaulted.iter().map(|key| (format!("{key}.placeholder"), String::new())),
    );
    decisive.retain(|key, _| matters(key));
    let foreign = entries.into_iter().filter(is_foreign);
    decisive.extend(foreign.map(|it| (it.key, it.value)));
    Ok(Sorted { modelled, unread, decisive })
}

/// Whether an entry can change a producer in a way that Faultline does not follow.
fn is_foreign(entry: &Entry) -> bool {
    is_among(FRAMEWORKS, &entry.key) || is_among(SOURCES, &entry.key)
}

/// Whether further entries change `acks` or idempotence, or are not understood.
fn changes_durability(common: &[Entry], on_top: &[Entry]) -> bool {
    match (sorted(common, &[]), sorted(common, on_top)) {
        (Ok(before), Ok(after)) => before.decisive != after.decisive,
        _ => true,
    }
}

/// Spring ignores the case of a key, and all but its letters and digits.
fn uniform(key: &str) -> String {
    key.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}
