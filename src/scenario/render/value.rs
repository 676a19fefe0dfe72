//! Values of the model as TOML.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_world::sim::{Latency, Ppm, Survival};
use itertools::Itertools as _;

use super::quantity;
use crate::disk::survival_text;
use crate::{Target, Word};

/// A value that a key of the catalogue can have.
pub(crate) trait ToToml {
    /// Returns the text after the `=`, or `None` if the key is to be omitted.
    fn to_toml(&self) -> Option<String>;
}

/// Text that is already TOML.
pub(crate) struct Verbatim(pub String);

macro_rules! to_toml {
    ($($($kind:ty),+ => |$value:ident| $text:expr;)+) => {$($(
        impl ToToml for $kind {
            fn to_toml(&self) -> Option<String> {
                let $value = self;
                Some($text)
            }
        }
    )+)+};
}

to_toml! {
    bool, u8, i16, i32, u32, i64, u64, usize, f64 => |value| value.to_string();
    str, String => |text| quoted(text);
    Target => |value| quoted(&value.to_string());
    Word => |word| word.toml().to_string();
    Verbatim => |toml| toml.0.clone();
    Duration => |duration| quoted(&quantity::format_duration(*duration));
    Latency => |latency| quoted(&quantity::latency(*latency));
    Ppm => |share| quoted(&quantity::share(*share));
    Survival => |survival| match survival {
        Survival::Chosen(_) => survival_text(*survival),
        _ => quoted(&survival_text(*survival)),
    };
}

impl<T: ToToml + ?Sized> ToToml for &T {
    fn to_toml(&self) -> Option<String> {
        T::to_toml(self)
    }
}

impl<T: ToToml> ToToml for Option<T> {
    fn to_toml(&self) -> Option<String> {
        self.as_ref()?.to_toml()
    }
}

impl<T: ToToml> ToToml for Vec<T> {
    fn to_toml(&self) -> Option<String> {
        Some(format!("[{}]", self.iter().filter_map(T::to_toml).join(", ")))
    }
}

/// Kafka's properties are an inline table.
impl<K: AsRef<str>> ToToml for BTreeMap<K, String> {
    fn to_toml(&self) -> Option<String> {
        inline_table(self.iter().map(|(key, value)| (key.as_ref(), scalar(value))))
    }
}

impl ToToml for BTreeMap<String, Word> {
    fn to_toml(&self) -> Option<String> {
        inline_table(self.iter().map(|(key, word)| (key.as_str(), word.toml().to_string())))
    }
}

/// An empty table is omitted.
fn inline_table<'a>(pairs: impl Iterator<Item = (&'a str, String)>) -> Option<String> {
    let pairs = pairs.map(|(key, value)| format!("{} = {value}", quoted(key))).collect_vec();
    Some(format!("{{ {} }}", non_empty(&pairs)?.join(", ")))
}

pub(crate) fn non_empty<T: Clone>(items: &[T]) -> Option<Vec<T>> {
    if items.is_empty() { None } else { Some(items.to_vec()) }
}

pub(super) fn quoted(text: &str) -> String {
    toml_edit::Value::from(text).to_string()
}

/// Quotes `value` unless it is an integer or a boolean.
pub(crate) fn scalar(value: &str) -> String {
    if value.parse::<i64>().is_ok() || value.parse::<bool>().is_ok() {
        value.to_owned()
    } else {
        quoted(value)
    }
}
