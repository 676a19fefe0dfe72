//! A TOML file as a flat list of keys, so that two files compare whatever their layout and comments
//! are.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use faultline_scenario::parse_duration;
use itertools::Itertools as _;
use toml_edit::{Document, DocumentMut, Item, Value};

/// The way to a value, such as `workload.2.commit`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Path(Vec<Step>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Step {
    Key(String),
    Index(usize),
}

/// Every value of a file, as [`plain`] writes it.
pub type Keys = BTreeMap<Path, String>;

pub fn of(document: &DocumentMut) -> Keys {
    let mut keys = Keys::new();
    collect(
        &Value::from(document.as_table().clone().into_inline_table()),
        Path::default(),
        &mut keys,
    );
    keys
}

fn collect(value: &Value, path: Path, keys: &mut Keys) {
    let below = |step| Path([path.0.as_slice(), &[step]].concat());
    match value {
        Value::InlineTable(table) => {
            for (key, value) in table {
                collect(value, path.with_key(key), keys);
            }
        }
        Value::Array(list) if list.iter().any(Value::is_inline_table) => {
            for (at, value) in list.iter().enumerate() {
                collect(value, below(Step::Index(at)), keys);
            }
        }
        // A property that is written twice has no single value.
        _ => {
            keys.entry(path)
                .and_modify(|first| *first += &format!(" and {}", plain(value)))
                .or_insert(plain(value));
        }
    }
}

/// A value without quotes, so that `acks = 1` and `acks = "1"` are the same answer.
pub fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.value().clone(),
        Value::Integer(number) => number.value().to_string(),
        Value::Float(number) => number.value().to_string(),
        Value::Boolean(flag) => flag.value().to_string(),
        Value::Array(list) => format!("[{}]", list.iter().map(plain).join(", ")),
        Value::Datetime(_) | Value::InlineTable(_) => value.to_string(),
    }
}

impl Path {
    /// Whether two values mean the same here, as `0.5s` and `500ms` do.
    pub fn is_same(&self, one: &str, other: &str) -> bool {
        let times = |text: &str| {
            text.split("..").map(|time| parse_duration(time).ok()).collect::<Option<Vec<_>>>()
        };
        let is_all = |text| self.is_named("acks") && matches!(text, "all" | "-1");
        one == other
            || is_all(one) && is_all(other)
            || times(one).is_some_and(|one| Some(one) == times(other))
    }

    /// A property has one name, whether its dots are within quotes or not.
    fn with_key(&self, key: &str) -> Path {
        let (parent, key) = match &self.0[..] {
            [.., Step::Key(table), Step::Key(start)] if table == "config" => {
                (&self.0[..self.0.len() - 1], format!("{start}.{key}"))
            }
            all => (all, key.to_owned()),
        };
        Path([parent, &[Step::Key(key)]].concat())
    }

    pub fn is_in(&self, table: &str) -> bool {
        matches!(self.0.first(), Some(Step::Key(key)) if key == table)
    }

    /// Whether `name` is the whole path or its last key.
    pub fn is_named(&self, name: &str) -> bool {
        matches!(self.0.last(), Some(Step::Key(key)) if key == name) || self.to_string() == name
    }

    /// The bytes of the value. Returns `None` if the document has no such value.
    pub fn span(&self, document: &Document<&str>) -> Option<Range<usize>> {
        let item = self.0.iter().try_fold(document.as_item(), |item, step| match step {
            Step::Key(key) => item.get(key).or_else(|| key.split('.').try_fold(item, Item::get)),
            Step::Index(at) => item.get(*at),
        });
        item?.as_value()?.span()
    }

    /// Replaces the value, and keeps the comment beside it. Returns `None` if the document has no
    /// such value.
    pub fn set(&self, document: &mut DocumentMut, mut to: Value) -> Option<()> {
        let item =
            self.0.iter().try_fold(document.as_item_mut(), |item: &mut Item, step| match step {
                Step::Key(key) if item.get(key).is_some() => item.get_mut(key),
                Step::Key(key) => key
                    .split('.')
                    .try_fold(item, |item, part| item.as_table_like_mut()?.get_mut(part)),
                Step::Index(at) => item.get_mut(*at),
            });

        let value = item?.as_value_mut()?;
        *to.decor_mut() = value.decor().clone();
        *value = to;
        Some(())
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let step = |step: &Step| match step {
            Step::Key(key) => key.clone(),
            Step::Index(at) => (at + 1).to_string(),
        };
        f.write_str(&self.0.iter().map(step).join("."))
    }
}
