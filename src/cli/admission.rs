//! Decides whether the scenarios of a command line may run on this machine.
//!
//! A scenario is data, and may be a stranger's. So it starts a program only after
//! `--allow-commands`. Every command calls `admit` once it has loaded its scenarios, and before it
//! prints, writes or runs anything. Without that option, `faultline-tools` also installs no
//! launcher, so a command that forgot the call would still start nothing.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, ensure};
use faultline_scenario::escape::printable;
use faultline_scenario::{Command, Scenario, Variant, Word};
use indexmap::{IndexMap, IndexSet};
use itertools::Itertools as _;

use crate::{inform, memory, tools};

static ARE_COMMANDS_ALLOWED: AtomicBool = AtomicBool::new(false);

pub(crate) fn allow_commands() {
    ARE_COMMANDS_ALLOWED.store(true, Ordering::Relaxed);
}

/// Whether the command line has `--allow-commands`.
pub fn are_commands_allowed() -> bool {
    ARE_COMMANDS_ALLOWED.load(Ordering::Relaxed)
}

/// That option after a space, if the command line has it.
pub(crate) fn consent_option() -> &'static str {
    faultline_scenario::consent_option(are_commands_allowed())
}

/// Admits these variants, each with its scenario. If one has a command, this process may become
/// `faultline-tools`.
///
/// # Errors
/// A variant starts a program without the user's consent, lacks a secret, or is far too large for
/// this machine.
pub(crate) fn admit<'a>(
    variants: impl IntoIterator<Item = (&'a Scenario, &'a Variant)>,
) -> anyhow::Result<()> {
    let mut lines = IndexSet::new();
    let mut with_commands = IndexMap::new();
    for (scenario, variant) in variants {
        memory::ensure_possible(scenario, variant)?;
        for command in variant.commands() {
            lines.insert(format!("{} would run\n{}", printable(&scenario.file), describe(command)));
            with_commands.insert(&scenario.file, scenario);
        }
    }
    if lines.is_empty() {
        return Ok(());
    }

    ensure!(
        are_commands_allowed(),
        "{}Nothing was started. A command can do all that you can. If you trust these, add \
         --allow-commands.",
        lines.iter().join("")
    );
    if !faultline_runner::commands::is_installed() {
        return Err(tools::hand_over());
    }

    for scenario in with_commands.values() {
        let complete = with_all_secrets(scenario)?;
        // Two scenarios may give one name different values, and no search has two.
        if with_commands.len() == 1 {
            complete.secrets().share();
        }
    }
    Ok(())
}

/// Completes a saved scenario with the secrets that its file spells out, unless the environment has
/// them. It needs the user's consent.
fn with_all_secrets(scenario: &Scenario) -> anyhow::Result<Scenario> {
    let file = printable(&scenario.file);
    let of_file = scenario.secrets_of_file().with_context(|| format!("{file} cannot run"))?;
    if !of_file.is_empty() {
        let names = of_file.names().join(", ");
        inform(&format!("note: {names} have the values that {file} has now."));
    }
    Ok(scenario.clone().with_secrets(&of_file))
}

/// Admits every variant of a scenario.
pub(crate) fn admit_whole(scenario: &Scenario) -> anyhow::Result<()> {
    admit(scenario.variants.iter().map(|variant| (scenario, variant)))
}

/// A line for each fact about a command. It names every variable that the file would read.
fn describe(command: &Command) -> String {
    let mut facts = vec![
        ("command", command.words.iter().map(Word::for_shell).join(" ")),
        ("directory", command.directory.clone()),
    ];
    if !command.environment.is_empty() {
        facts.push(("environment", command.environment.keys().join(", ")));
    }

    let is_read = |name: &&str| command.secrets.names().all(|own| own != *name);
    let read = command.variables().filter(is_read).sorted().dedup().join(", ");
    let optional = [
        ("check", command.check.as_ref().map(Word::to_string)),
        ("processed-file", command.processed_file.clone()),
        ("ca-file", command.ca_file.clone()),
        ("from your environment", if read.is_empty() { None } else { Some(read) }),
    ];
    for (key, value) in optional {
        if let Some(value) = value {
            facts.push((key, value));
        }
    }
    facts.iter().map(|(key, value)| format!("  {key}: {}\n", printable(value))).collect()
}
