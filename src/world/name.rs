//! Names that are used again and again: of machines, topics and partitions.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::{PoisonError, RwLock};

use rustc_hash::{FxBuildHasher, FxHashMap};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An interned name, as cheap to copy as a number. It is never freed, so a server must not intern
/// names from its clients without a limit.
#[derive(Clone, Copy)]
pub struct Name(&'static String);

static KNOWN: RwLock<FxHashMap<&'static str, Name>> =
    RwLock::new(FxHashMap::with_hasher(FxBuildHasher));

impl Name {
    pub fn of(text: &str) -> Name {
        let known = KNOWN.read().unwrap_or_else(PoisonError::into_inner).get(text).copied();
        if let Some(name) = known {
            return name;
        }

        let mut names = KNOWN.write().unwrap_or_else(PoisonError::into_inner);
        // Another thread may have added the name between the two locks.
        if let Some(name) = names.get(text) {
            return *name;
        }
        let name = Name(Box::leak(Box::new(text.into())));
        names.insert(name.as_str(), name);
        name
    }

    pub fn as_str(self) -> &'static str {
        self.0
    }
}

/// Each text is interned once, so comparing the addresses is enough.
impl PartialEq for Name {
    #[inline]
    fn eq(&self, other: &Name) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl Eq for Name {}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Name) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Name) -> Ordering {
        if self == other { Ordering::Equal } else { self.as_str().cmp(other.as_str()) }
    }
}

/// A name hashes like its text, so that a map of names can be searched with a `&str`.
impl Hash for Name {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        self.0
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        self.0
    }
}

impl From<&str> for Name {
    fn from(text: &str) -> Name {
        Name::of(text)
    }
}

impl From<String> for Name {
    fn from(text: String) -> Name {
        Name::of(&text)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Name, D::Error> {
        std::borrow::Cow::<str>::deserialize(deserializer).map(|text| Name::of(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_names_are_the_same_wherever_they_are_made() {
        let elsewhere = std::thread::spawn(|| Name::of(&format!("broker-{}", 1))).join().unwrap();
        assert_eq!(Name::of("broker-1"), elsewhere);
        assert_ne!(Name::of("broker-1"), Name::of("broker-2"));
        assert_ne!(Name::of("broker-1"), Name::of("broker-"));
        assert_eq!(serde_json::from_str::<Name>("\"broker-1\"").unwrap(), elsewhere);
    }
}
