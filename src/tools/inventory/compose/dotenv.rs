//! The variables in the file `.env`, which Compose puts into the Compose file beside it.

use std::collections::BTreeSet;
use std::path::Path;

use faultline_scenario::settings::with_defaults;

use crate::Config;

#[derive(Default)]
pub(super) struct Dotenv(Config);

impl Dotenv {
    /// It is empty if `folder` has no such file.
    pub fn of(folder: &Path) -> Dotenv {
        let bytes = std::fs::read(folder.join(".env")).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes).replace('\u{feff}', "");
        let (mut values, mut lines) = (Config::new(), text.lines().map(str::trim));
        while let Some(line) = lines.next() {
            let pair = line.trim_start_matches("export ").split_once(['=', ':']);
            if let Some((name, start)) = pair.filter(|_| !line.starts_with('#')) {
                values.insert(name.trim().to_owned(), read_value(start.trim(), &mut lines));
            }
        }
        Dotenv(values)
    }

    /// Adds the variables of `other`, which win.
    pub fn merge(&mut self, other: Dotenv) {
        self.0.extend(other.0);
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The variables that `text` names, and those that their values name.
    pub fn used_in(&self, text: &str) -> Config {
        let (mut used, mut open) = (Config::new(), vec![text]);
        while let Some(text) = open.pop() {
            let words = text.split(|it| !is_of_name(it));
            let known = BTreeSet::from_iter(words.filter_map(|it| self.0.get_key_value(it)));
            for (name, value) in known {
                if used.insert(name.clone(), value.clone()).is_none() {
                    open.push(value);
                }
            }
        }
        used
    }

    /// A path with the values of its variables, or else their defaults. `None` if one has neither.
    pub fn resolve(&self, path: &str) -> Option<String> {
        let mut parts = path.split('$');
        let first = parts.next().unwrap_or_default().to_owned();
        let path = parts.fold(first, |all, part| {
            let name_of = |it: &str| it.find(|it| !is_of_name(it)).unwrap_or(it.len());
            let (name, rest) = match part.strip_prefix('{').and_then(|it| it.split_once('}')) {
                // With `+`, the value only chooses between two other texts.
                Some((inner, _)) if inner.contains('+') => ("", part),
                Some((inner, rest)) => (&inner[..name_of(inner)], rest),
                None => part.split_at(name_of(part)),
            };
            match self.get(name) {
                _ if name == "HOME" && all.is_empty() => all + "~" + rest,
                _ if name == "PWD" => all + "." + rest,
                Some(value) => all + value + rest,
                None => all + "$" + part,
            }
        });
        let path = with_defaults(&path, ":-");
        match path.strip_prefix('~') {
            _ if path.contains(['$', '}']) => None,
            Some(rest) => Some(format!("{}{rest}", std::env::home_dir()?.display())),
            None => Some(path),
        }
    }
}

fn is_of_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Reads a value without its quotes and its comment. A quoted one can continue in further lines.
fn read_value<'a>(start: &str, lines: &mut impl Iterator<Item = &'a str>) -> String {
    let Some(quote) = start.chars().next().filter(|it| "\"'".contains(*it)) else {
        return start.split(" #").next().unwrap_or(start).trim_end().to_owned();
    };
    let mut value = start[1..].to_owned();
    loop {
        let mut quotes = value.match_indices(quote);
        if let Some((end, _)) = quotes.find(|(at, _)| !value[..*at].ends_with('\\')) {
            return value[..end].to_owned();
        }
        match lines.next() {
            Some(line) => value.extend(["\n", line]),
            None => return value,
        }
    }
}
