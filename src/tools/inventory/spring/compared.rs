//! Lists the parts of a project that a comparison with a baseline looks at.
//!
//! The environment can activate any profile. So every entry that may reach a producer counts, in
//! whichever document it stands, and so does every entry that their placeholders lead to.

use std::collections::{BTreeMap, BTreeSet};

use faultline_scenario::settings::{Entry, is_among, matters};
use itertools::Itertools as _;

use super::{Document, File, IMPORTS, Project, Sorted, is_foreign, sorted, uniform};
use crate::Config;
use crate::unread::{NEVER_COMPARED, UNKNOWN, checksum};

/// The name of the entries that are not understood. The rest of a broken line may be a secret, so
/// their own keys are not quoted.
const UNREADABLE: &str = "settings";

/// An entry with its place.
#[derive(Clone, Copy)]
struct Placed<'a> {
    file: &'a File,
    /// The index of the document in its file.
    nth: usize,
    document: &'a Document,
    entry: &'a Entry,
}

/// The name in `${NAME}` or `${NAME:DEFAULT}`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Placeholder<'a> {
    name: &'a str,
    /// Another placeholder completes the name.
    is_prefix: bool,
}

impl Project {
    /// Returns a checksum for each key in each file. `acks` has the line and the key of the entry
    /// whose value the verdicts judge.
    pub fn compared(&self, acks: Option<&(usize, String)>) -> Config {
        let mut parts: BTreeMap<String, Vec<Placed<'_>>> = BTreeMap::new();
        for placed in self.entries() {
            if let Some(name) = name_for_producer(placed.entry) {
                parts.entry(name).or_default().push(placed);
            }
        }
        parts.retain(|_, all| !self.is_plain(all));
        let named = self.named_by(parts.values().flatten().copied().collect());
        let is_judged = |it: &Placed<'_>| {
            let Entry { line, key, value } = it.entry;
            self.is_given(it) && acks == Some(&(*line, key.clone())) && !value.contains('$')
        };
        // An imported file wins over its own document and earlier ones, and loses to later ones.
        let has_imports = self.entries().any(|it| is_among(IMPORTS, &it.entry.key));
        let mut texts: BTreeMap<String, String> = BTreeMap::new();
        for (name, all) in parts.into_iter().chain(named) {
            for placed @ Placed { file, nth, document, entry } in all {
                let conditions = document.conditions().map(|it| (&it.key, &it.value)).collect_vec();
                let value = (!is_judged(&placed)).then_some(&entry.value);
                let text = texts.entry(format!("{}: {name}", file.name)).or_default();
                *text +=
                    &format!("{:?}\n", (has_imports.then_some(nth), conditions, &entry.key, value));
            }
        }
        let unknown = self.unknown.iter().map(|name| (name.clone(), UNKNOWN.to_owned()));
        texts.into_iter().map(|(name, text)| (name, checksum(text))).chain(unknown).collect()
    }

    fn entries(&self) -> impl Iterator<Item = Placed<'_>> {
        self.files().flat_map(|file| {
            file.documents.iter().enumerate().flat_map(move |(nth, document)| {
                document.0.iter().map(move |entry| Placed { file, nth, document, entry })
            })
        })
    }

    fn is_given(&self, placed: &Placed<'_>) -> bool {
        std::ptr::eq(placed.file, &self.given)
    }

    /// Whether these entries of one key give it the same modelled value in any environment. The
    /// inventory has that value already.
    fn is_plain(&self, all: &[Placed<'_>]) -> bool {
        let [only] = all else { return false };
        let is_modelled = |it: Sorted| !it.modelled.is_empty();
        self.is_given(only)
            && !only.document.is_conditional()
            && !only.entry.value.contains('$')
            && sorted(&[], std::slice::from_ref(only.entry)).is_ok_and(is_modelled)
    }

    /// Follows the placeholders of these entries and of their conditions, and then those of the
    /// entries that it finds.
    fn named_by<'a>(&'a self, mut open: Vec<Placed<'a>>) -> Vec<(String, Vec<Placed<'a>>)> {
        let (mut seen, mut named) = (BTreeSet::new(), Vec::new());
        while let Some(Placed { document, entry, .. }) = open.pop() {
            let values = document.conditions().chain([entry]).map(|it| &*it.value);
            for placeholder in values.flat_map(placeholders) {
                let found =
                    self.entries().filter(|it| placeholder.finds(&it.entry.key)).collect_vec();
                let name = format!("${{{}}}: value", placeholder.name);
                if seen.insert(placeholder) {
                    open.extend(&found);
                    named.push((name, found));
                }
            }
        }
        named
    }
}

/// The name under which an entry is compared. `None` if it cannot reach a producer, or is harmless.
fn name_for_producer(entry: &Entry) -> Option<String> {
    let key = entry.key.to_lowercase();
    if is_foreign(entry) || key.contains("kafka") && uniform(&key).contains("bootstrapservers") {
        return Some(entry.key.clone());
    }
    match sorted(&[], std::slice::from_ref(entry)) {
        Ok(_) if key.is_empty() => Some(UNREADABLE.to_owned()),
        Ok(Sorted { modelled, unread, .. }) => {
            modelled.into_keys().chain(unread.into_keys()).next()
        }
        Err(_) if is_among(NEVER_COMPARED, &key) && !matters(&key) => None,
        Err(_) => Some(UNREADABLE.to_owned()),
    }
}

pub(super) fn placeholders(value: &str) -> impl Iterator<Item = Placeholder<'_>> {
    value.split("${").skip(1).map(|rest| match rest.split_once([':', '}']) {
        Some((name, _)) => Placeholder { name, is_prefix: false },
        None => Placeholder { name: rest, is_prefix: true },
    })
}

impl Placeholder<'_> {
    pub(super) fn finds(&self, key: &str) -> bool {
        // An entry can have a whole list, of which a placeholder names one item.
        let names = [self.name, self.name.split('[').next().unwrap_or(self.name)].map(uniform);
        let key = uniform(key);
        names.iter().any(|name| if self.is_prefix { key.starts_with(name) } else { key == *name })
    }
}
