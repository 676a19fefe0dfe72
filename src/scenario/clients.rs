//! Finds the client library of a workload, and checks that the library has the workload's settings.

use std::ops::Range;

use faultline_config::{ClientProfile, Scope, to_java};
use itertools::Itertools as _;

use super::diagnostics::Diagnostics;
use super::table::Text;

/// Returns the values that `client` may have.
pub(crate) fn names() -> Vec<&'static str> {
    ClientProfile::all()
        .iter()
        .flat_map(|profile| [&[profile.name][..], &profile.aliases].concat())
        .collect()
}

/// Finds a library by its name or an alias, and reports an unknown name.
pub(super) fn named(name: &Text, diagnostics: &mut Diagnostics) -> Option<&'static ClientProfile> {
    let profile = ClientProfile::named(&name.value);
    if profile.is_none() {
        diagnostics
            .add(&name.span, format!("unknown client `{}`", name.value))
            .suggest(&name.value, names());
    }
    profile
}

/// One setting of a workload as its file has it.
pub(super) struct Written<'a> {
    pub scope: Scope,
    pub key: &'a str,
    pub value: &'a str,
    pub span: Range<usize>,
}

/// Checks that `client` has the setting, and returns whether to apply it.
///
/// `axis` lists the libraries that the matrix compares, and may be empty. If only other libraries
/// of that list have the setting, this client runs without it, and the user gets a note. Any other
/// setting that the client lacks is an error.
pub(super) fn check_setting(
    client: &'static ClientProfile,
    axis: &[&ClientProfile],
    Written { scope, key, value, span }: Written<'_>,
    diagnostics: &mut Diagnostics,
) -> bool {
    // The catalogue of properties does not have `group.instance.id`.
    let (java, plain) =
        to_java(scope, key, value).unwrap_or_else(|_| (key.to_owned(), value.to_owned()));
    let has_it =
        |client: &ClientProfile| client.allows(&java, &plain) && (java == key || client.knows(key));

    if scope == Scope::Consumer && has_it(client) && client.is_only_for_producers(&java) {
        let name = client.name;
        diagnostics.note_once(format!(
            "in {name}, `{key}` reaches only producers, so its consumers run without it."
        ));
        return false;
    }

    // Every library accepts a setting that only repeats its default.
    if has_it(client) || (java == key && is_default(client, scope, key, &plain)) {
        return true;
    }

    if axis.iter().any(|other| has_it(other)) {
        let note =
            format!("{} has no `{key} = {value}`, so its variants run without it.", client.name);
        diagnostics.note_once(note);
        return false;
    }

    let owners =
        ClientProfile::all().iter().filter(|other| has_it(other) && !other.name.contains(' '));
    let owners = owners.map(|owner| owner.name).join(", ");
    let help = if client.has(&java) && java != key {
        format!(
            "{} calls it `{}`. Or choose another `client`: {owners}",
            client.name,
            client.spell(&java, &plain)
        )
    } else {
        format!("remove it, or choose a `client` that has it: {owners}")
    };
    diagnostics
        .add(&span, format!("the client {} has no `{key} = {value}`", client.name))
        .help(help);
    false
}

fn is_default(client: &'static ClientProfile, scope: Scope, key: &str, value: &str) -> bool {
    let defaults = if scope == Scope::Producer {
        client.producer().entries()
    } else {
        client.consumer().entries()
    };
    defaults.get(key).is_some_and(|default| default == value)
}
