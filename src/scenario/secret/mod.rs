//! Keeps the values of secrets out of all that is saved or printed.
//!
//! The model of a command has only the names of its secrets, as variables in its [`Word`]s. So
//! whatever writes a scenario writes `{ env = "NAME" }`. The values are apart, in [`Secrets`], and
//! only the launcher of a program puts them in.
//!
//! `scan` recognizes a secret in a text, and `separate` takes those of a scenario out of its text.

mod scan;
mod separate;
mod word;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Mutex, PoisonError};

use itertools::Itertools as _;
pub use scan::masked;
pub use separate::separate;
pub use word::Word;

use crate::escape::shell_word;
use crate::{Command, Role, Scenario, Variant, consent_option};

/// A value of this length is recognized wherever it occurs. A shorter one could be any number or
/// word.
const RECOGNIZED_LEN_MIN: usize = 6;

/// The values for the scenario that this process works on. See [`Secrets::share`].
static SHARED: Mutex<Secrets> = Mutex::new(Secrets(BTreeMap::new()));

/// The values of secrets, by the names of their variables.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets(BTreeMap<String, String>);

/// A command needs these variables, and they have no value.
#[derive(Debug, thiserror::Error)]
#[error("the environment has no value for {}", .0.iter().join(", "))]
pub struct Unset(pub BTreeSet<String>);

/// What the command line that runs a saved scenario needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    pub has_commands: bool,
    pub variables: BTreeSet<String>,
}

impl Secrets {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives these values to every later run of this process. A search saves its scenario and reads
    /// it again, and that text has only the names.
    pub fn share(self) {
        *SHARED.lock().unwrap_or_else(PoisonError::into_inner) = self;
    }

    /// Replaces each value in a line of a program with the name of its variable.
    pub fn hide(&self, line: &str) -> String {
        let mut word = Word::from(line);
        for (name, value) in self.recognized() {
            word.replace(name, |text| {
                text.match_indices(value).map(|(at, _)| at..at + value.len()).collect()
            });
        }
        word.to_string()
    }

    /// The secrets that are long enough to be recognized. The longest comes first, because it may
    /// contain another.
    fn recognized(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        all.filter(|(_, value)| value.len() >= RECOGNIZED_LEN_MIN)
            .sorted_by_key(|(_, value)| std::cmp::Reverse(value.len()))
    }

    /// Adds the values of `other`, but changes none.
    fn complete(&mut self, other: &Secrets) {
        for (name, value) in &other.0 {
            self.0.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.names()).finish()
    }
}

impl Needs {
    /// The command that runs the saved scenario in this file. It passes on each variable by name,
    /// so that its reader knows what to set.
    pub fn run_command(&self, file: &str) -> String {
        let variables = self.variables.iter().map(|name| format!("{name}=\"${name}\" ")).join("");
        let consent = consent_option(self.has_commands);
        format!("{variables}faultline run {}{consent}", shell_word(file))
    }
}

impl Command {
    /// The variables that its words stand for.
    pub fn variables(&self) -> impl Iterator<Item = &str> {
        let values = self.environment.values().chain(self.logins.values());
        self.words.iter().chain(values).chain(&self.check).flat_map(Word::variables)
    }

    /// Finds a value for each of its variables. One that the scenario spells out comes before the
    /// environment.
    pub fn values(&self) -> Result<Secrets, Unset> {
        let mut values = self.secrets.clone();
        values.complete(&SHARED.lock().unwrap_or_else(PoisonError::into_inner));

        let mut unset = BTreeSet::new();
        for name in self.variables() {
            if values.0.contains_key(name) {
                continue;
            }
            // A CI service gives a secret that it lacks as an empty variable.
            match std::env::var(name) {
                Ok(value) if !value.is_empty() => _ = values.0.insert(name.to_owned(), value),
                Ok(_) | Err(_) => _ = unset.insert(name.to_owned()),
            }
        }
        if unset.is_empty() { Ok(values) } else { Err(Unset(unset)) }
    }
}

impl Scenario {
    pub fn needs(&self) -> Needs {
        let variables = self.all_commands().flat_map(Command::variables);
        Needs {
            has_commands: self.has_commands(),
            variables: variables.map(str::to_owned).collect(),
        }
    }

    /// The values that it has itself, because its file spells them out.
    pub fn secrets(&self) -> Secrets {
        self.all_commands().next().map(|command| command.secrets.clone()).unwrap_or_default()
    }

    /// Adds values for its variables, but changes none that it has.
    #[must_use]
    pub fn with_secrets(mut self, secrets: &Secrets) -> Scenario {
        for (_, command) in self.variants.iter_mut().flat_map(commands_of) {
            command.secrets.complete(secrets);
        }
        self
    }

    /// Takes the values that neither the scenario nor the environment has from the file that it was
    /// saved from. A report may name any file, so this needs the same consent as the commands.
    pub fn secrets_of_file(&self) -> Result<Secrets, Unset> {
        let failures = self.all_commands().filter_map(|command| command.values().err());
        let mut unset: BTreeSet<String> = failures.flat_map(|Unset(names)| names).collect();
        if unset.is_empty() {
            return Ok(Secrets::default());
        }

        let Ok(current) = crate::load(self.file.as_ref()) else { return Err(Unset(unset)) };
        let mut found = current.secrets();
        found.0.retain(|name, _| unset.remove(name));
        if unset.is_empty() { Ok(found) } else { Err(Unset(unset)) }
    }

    fn all_commands(&self) -> impl Iterator<Item = &Command> {
        self.variants.iter().flat_map(Variant::commands)
    }
}

/// Each command with the name of its workload. That of a mirror has none.
pub(crate) fn commands_of(variant: &mut Variant) -> Vec<(Option<String>, &mut Command)> {
    let mut commands = Vec::new();
    for workload in &mut variant.workloads {
        if let Role::Command { command, .. } | Role::Companion { command } = &mut workload.role {
            commands.push((Some(workload.name.clone()), command));
        }
    }

    if let Some(command) = variant.mirror.as_mut().and_then(|mirror| mirror.command.as_mut()) {
        commands.push((None, command));
    }
    commands
}

#[cfg(test)]
mod tests;
