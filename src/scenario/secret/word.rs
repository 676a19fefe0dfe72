//! A text of a command, in which variables may stand for secrets.

use std::fmt;
use std::ops::Range;

use toml_edit::{InlineTable, Value};

use super::Secrets;
use crate::escape::shell_word;
use crate::table::scalar;

/// A word of `command`, a value of `environment` or `logins`, or a `check`. It has no secret.
///
/// A file writes it as a string, as `{ env = "NAME" }`, or as a list of these, which are joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Word(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Variable(String),
}

impl Word {
    /// Returns `None` if the value has none of the three forms.
    pub(crate) fn read(value: &Value) -> Option<Word> {
        match value.as_array() {
            Some(parts) if parts.is_empty() => None,
            Some(parts) => parts.iter().map(Part::read).collect::<Option<_>>().map(Word),
            None => Some(Word(vec![Part::read(value)?])),
        }
    }

    /// The word of `NAME.env = "OTHER"`, which TOML also allows.
    pub(crate) fn variable(name: &str) -> Option<Word> {
        if is_variable(name) { Some(Word(vec![Part::Variable(name.to_owned())])) } else { None }
    }

    pub(crate) fn toml(&self) -> Value {
        match &self.0[..] {
            [only] => only.toml(),
            parts => Value::from_iter(parts.iter().map(Part::toml)),
        }
    }

    /// The whole word, if it has no variable.
    pub(crate) fn as_text(&self) -> Option<&str> {
        match &self.0[..] {
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|part| match part {
            Part::Text(_) => None,
            Part::Variable(name) => Some(name.as_str()),
        })
    }

    /// The text that the program gets. `values` are the [`values`](crate::Command::values) of its
    /// command.
    pub fn reveal(&self, values: &Secrets) -> String {
        let texts = self.0.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Variable(name) => &values.0[name],
        });
        texts.collect()
    }

    /// The word as a shell would get it.
    pub fn for_shell(&self) -> String {
        let texts = self.0.iter().map(|part| match part {
            Part::Text(text) => shell_word(text),
            Part::Variable(name) => format!("\"${name}\""),
        });
        texts.collect()
    }

    /// Puts a variable in the places that `find` returns for each piece of text.
    pub(super) fn replace(&mut self, name: &str, find: impl Fn(&str) -> Vec<Range<usize>>) {
        self.replace_each(|text| find(text).into_iter().map(|at| (at, name.to_owned())).collect());
    }

    /// Like [`Word::replace`], with a variable for each place. The places are in order and apart.
    pub(super) fn replace_each(
        &mut self,
        mut find: impl FnMut(&str) -> Vec<(Range<usize>, String)>,
    ) {
        for part in std::mem::take(&mut self.0) {
            let Part::Text(text) = part else {
                self.0.push(part);
                continue;
            };

            let mut start = 0;
            for (place, name) in find(&text) {
                if start < place.start {
                    self.0.push(Part::Text(text[start..place.start].to_owned()));
                }
                self.0.push(Part::Variable(name));
                start = place.end;
            }
            if start < text.len() || text.is_empty() {
                self.0.push(Part::Text(text[start..].to_owned()));
            }
        }
    }
}

impl From<&str> for Word {
    fn from(text: &str) -> Word {
        Word(vec![Part::Text(text.to_owned())])
    }
}

/// Writes a variable as `${NAME}`.
impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in &self.0 {
            match part {
                Part::Text(text) => f.write_str(text)?,
                Part::Variable(name) => write!(f, "${{{name}}}")?,
            }
        }
        Ok(())
    }
}

impl Part {
    fn read(value: &Value) -> Option<Part> {
        let Some(table) = value.as_inline_table() else { return scalar(value).map(Part::Text) };
        let name = table.get("env")?.as_str()?;
        if table.len() > 1 || !is_variable(name) {
            return None;
        }
        Some(Part::Variable(name.to_owned()))
    }

    fn toml(&self) -> Value {
        match self {
            Part::Text(text) => Value::from(text),
            Part::Variable(name) => Value::from(InlineTable::from_iter([("env", name)])),
        }
    }
}

/// Whether a shell can set a variable with this name.
pub(super) fn is_variable(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}
