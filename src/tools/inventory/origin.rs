//! How well a value is known.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};

/// Where a value comes from. The most reliable origin comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    #[default]
    Read,
    /// An input shows these items, and there may be more.
    AtLeast,
    Assumed,
}

/// A value with its origin. In JSON, one that was read stands alone, and others are like
/// `{"assumed": …}`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Marked<T>", into = "Marked<T>", bound(serialize = "T: Clone + Serialize"))]
pub struct Known<T> {
    pub value: T,
    pub origin: Origin,
}

impl<T> Known<T> {
    pub fn read(value: T) -> Known<T> {
        Known { value, origin: Origin::Read }
    }

    pub fn at_least(value: T) -> Known<T> {
        Known { value, origin: Origin::AtLeast }
    }

    pub fn assumed(value: T) -> Known<T> {
        Known { value, origin: Origin::Assumed }
    }

    pub fn is_read(&self) -> bool {
        self.origin == Origin::Read
    }

    pub fn is_assumed(&self) -> bool {
        self.origin == Origin::Assumed
    }
}

impl<T> Deref for Known<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Known<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Marked<T> {
    AtLeast(T),
    Assumed(T),
    #[serde(untagged)]
    Read(T),
}

impl<T> From<Marked<T>> for Known<T> {
    fn from(marked: Marked<T>) -> Known<T> {
        match marked {
            Marked::Read(value) => Known::read(value),
            Marked::AtLeast(value) => Known::at_least(value),
            Marked::Assumed(value) => Known::assumed(value),
        }
    }
}

impl<T> From<Known<T>> for Marked<T> {
    fn from(Known { value, origin }: Known<T>) -> Marked<T> {
        match origin {
            Origin::Read => Marked::Read(value),
            Origin::AtLeast => Marked::AtLeast(value),
            Origin::Assumed => Marked::Assumed(value),
        }
    }
}
