//! Takes the secrets that a scenario spells out from its text, and gives each a variable.

use std::collections::BTreeSet;
use std::ops::Range;

use toml_edit::visit::{Visit, visit_table_like_kv};
use toml_edit::{DocumentMut, Item, TableLike, Value};

use super::scan::{in_line, is_secret_name, is_secret_value};
use super::word::is_variable;
use super::{Secrets, Word};
use crate::command::is_shell_line;
use crate::edit::tables;

/// Returns the text of a scenario with `{ env = "NAME" }` for each secret, and their values.
/// `inherited` are the keys of `environment` that are secret whatever their names.
pub fn separate(text: &str, inherited: &[&str]) -> (String, Secrets) {
    let Ok(mut document) = text.parse::<DocumentMut>() else {
        return (text.to_owned(), Secrets::default());
    };

    let mut found = Found::default();
    found.visit_document(&document);
    edit_words(&mut document, |place, word| found.take_named(place, word, inherited));
    if found.secrets.is_empty() {
        return (text.to_owned(), found.secrets);
    }

    // A program may also get its login's password without a name.
    edit_words(&mut document, |place, word| {
        if !matches!(place, Place::Argument { before: [] }) {
            for (name, value) in found.secrets.recognized() {
                word.replace(name, |text| whole_occurrences(text, value));
            }
        }
    });
    (document.to_string(), found.secrets)
}

/// Where a word stands in its command.
#[derive(Clone, Copy)]
enum Place<'a> {
    Variable(&'a str),
    Login(&'a str),
    Argument { before: &'a [String] },
    Check,
}

#[derive(Default)]
struct Found {
    secrets: Secrets,
    /// The variables that the text itself reads from the environment.
    reserved: BTreeSet<String>,
}

impl Found {
    fn take_named(&mut self, place: Place<'_>, word: &mut Word, inherited: &[&str]) {
        let is_whole = word.as_text().is_some();
        word.replace_each(|text| {
            // The texts beside a variable have lost their secrets, or are no secrets themselves.
            let secrets = if is_whole { secrets_at(place, text, inherited) } else { within(text) };
            let named = secrets.into_iter().map(|(at, name)| {
                let variable = self.add(&name, &text[at.clone()]);
                (at, variable)
            });
            named.collect()
        });
    }

    /// Returns the variable of a value. Another value with the same name gets a number.
    fn add(&mut self, name: &str, value: &str) -> String {
        let numbered = (2..).map(|number| format!("{name}_{number}"));
        let is_usable = |name: &String| {
            !self.reserved.contains(name) && self.secrets.0.get(name).is_none_or(|it| it == value)
        };

        let mut names = [name.to_owned()].into_iter().chain(numbered);
        let name = names.find(is_usable).expect("some number is free");
        self.secrets.0.insert(name.clone(), value.to_owned());
        name
    }
}

impl<'a> Visit<'a> for Found {
    fn visit_table_like_kv(&mut self, key: &'a str, item: &'a Item) {
        if key == "env" {
            self.reserved.extend(item.as_str().map(str::to_owned));
        }
        visit_table_like_kv(self, key, item);
    }
}

/// The secrets in the text of a word, each with the variable that it should get.
fn secrets_at(place: Place<'_>, text: &str, inherited: &[&str]) -> Vec<(Range<usize>, String)> {
    let from = |start: usize, name: String| vec![(start..text.len(), name)];
    let is_secret = |name: &str, value: &str| is_secret_name(name) && is_secret_value(value);

    match place {
        _ if text.is_empty() => Vec::new(),
        Place::Login(user) => from(0, format!("FAULTLINE_LOGIN_{}", capitals(user))),
        Place::Variable(name) => {
            if !inherited.contains(&name) && !is_secret(name, text) && in_line(text).is_empty() {
                return Vec::new();
            }
            let own = format!("FAULTLINE_ENV_{}", capitals(name));
            from(0, if is_variable(name) { name.to_owned() } else { own })
        }
        Place::Argument { before } if is_shell_line(before) => within(text),
        Place::Argument { before } => {
            if let Some(option) = before.last()
                && option.starts_with('-')
                && !option.contains('=')
                && !text.starts_with("--")
                && is_secret(option, text)
            {
                return from(0, of_option(option));
            }

            // `--set ssl.key.password=…` and `--set=ssl.key.password=…` name it too.
            let mut start = 0;
            for name in text.split_inclusive('=').take_while(|name| !name.contains(' ')) {
                start += name.len();
                if !name.contains('/') && is_secret(name, &text[start..]) {
                    return from(start, of_option(name));
                }
            }
            within(text)
        }
        Place::Check => within(text),
    }
}

fn within(line: &str) -> Vec<(Range<usize>, String)> {
    in_line(line).into_iter().map(|(place, name)| (place, of_option(name))).collect()
}

fn of_option(option: &str) -> String {
    format!("FAULTLINE_ARG_{}", capitals(option.trim_matches(['-', '='])))
}

fn capitals(name: &str) -> String {
    name.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

/// The places of `value` that are no part of a longer name or of a path.
fn whole_occurrences(text: &str, value: &str) -> Vec<Range<usize>> {
    let continues = |letter: char| letter.is_alphanumeric() || "._-/".contains(letter);
    let places = text.match_indices(value).map(|(at, _)| at..at + value.len());
    places
        .filter(|place| {
            // `mysql -pPASSWORD` has no blank after its option.
            let before = text[..place.start].trim_end_matches("-p");
            !before.ends_with(continues) && !text[place.end..].starts_with(continues)
        })
        .collect()
}

/// Lets `edit` change each word of each command. The rest of the text keeps its form.
fn edit_words(document: &mut DocumentMut, mut edit: impl FnMut(Place<'_>, &mut Word)) {
    let mut edit_value = |place: Place<'_>, value: &mut Value| {
        let Some(old) = Word::read(value) else { return };
        let mut new = old.clone();
        edit(place, &mut new);
        if new != old {
            let decor = value.decor().clone();
            *value = new.toml();
            *value.decor_mut() = decor;
        }
    };

    for workload in tables(document, "workload") {
        edit_command(workload, &mut edit_value);
    }
    if let Some(mirror) = document.get_mut("mirror").and_then(Item::as_table_like_mut) {
        edit_command(mirror, &mut edit_value);
    }
}

fn edit_command(table: &mut dyn TableLike, edit: &mut impl FnMut(Place<'_>, &mut Value)) {
    for key in ["environment", "logins"] {
        let Some(pairs) = table.get_mut(key).and_then(Item::as_table_like_mut) else { continue };
        edit_pairs(pairs, "", &mut |name, value| {
            edit(if key == "logins" { Place::Login(name) } else { Place::Variable(name) }, value);
        });
    }

    let mut before = Vec::new();
    for word in table
        .get_mut("command")
        .and_then(Item::as_array_mut)
        .into_iter()
        .flat_map(|it| it.iter_mut())
    {
        let text = word.as_str().unwrap_or_default().to_owned();
        edit(Place::Argument { before: &before }, word);
        before.push(text);
    }

    if let Some(check) = table.get_mut("check").and_then(Item::as_value_mut) {
        edit(Place::Check, check);
    }
}

/// Visits the values of a table, and joins dotted keys as its reader does.
fn edit_pairs(table: &mut dyn TableLike, prefix: &str, edit: &mut dyn FnMut(&str, &mut Value)) {
    for (key, item) in table.iter_mut() {
        let name = format!("{prefix}{}", key.get());
        if let Some(inner) = item.as_table_like_mut().filter(|inner| inner.is_dotted()) {
            edit_pairs(inner, &format!("{name}."), edit);
        } else if let Some(value) = item.as_value_mut()
            && (prefix.is_empty() || key.get() != "env")
        {
            edit(&name, value);
        }
    }
}
