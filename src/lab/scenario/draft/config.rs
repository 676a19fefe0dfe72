//! Reads and checks the Kafka properties of brokers, topics and clients.

use std::collections::BTreeMap;
use std::ops::Range;

use faultline_config::{ConfigError, Scope};

use super::Setting;
use crate::diagnostics::{Diagnostic, Diagnostics};
use crate::model::Membership;
use crate::table::{Section, Spanned, Text, scalar, type_of};
use crate::vocabulary::INSTANCE_ID;
use crate::{ShareKey, properties};

/// Reads the `config` and `properties` of a section. Every key must be modelled, valid, and set
/// only once.
pub(crate) fn settings(
    section: &Section<'_>,
    what: &str,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Vec<Setting> {
    let mut from_file = properties::read(section, scope, diagnostics);
    let Some(table) = section.table("config", what, diagnostics) else { return from_file };

    let mut settings: Vec<Setting> = Vec::new();
    for entry in table.entries() {
        if table.report_top_key(&entry.key.value, diagnostics) {
            continue;
        }

        let is_of_writer = section.has("output") && entry.key.value == Membership::TIMEOUT_KEY;
        let owner = if is_of_writer { Scope::Producer } else { scope };
        let Some(new) = setting(entry.key, entry.item.as_value(), owner, diagnostics) else {
            continue;
        };
        match find_setting(&settings, &new.key.value, scope) {
            Some(old) => report_two_names(&old.key, &new.key, diagnostics),
            None => settings.push(new),
        }
    }

    // The scenario's `config` overrides the properties file.
    from_file.retain(|setting| find_setting(&settings, &setting.key.value, scope).is_none());
    settings.extend(from_file);
    settings
}

/// Finds the setting of `key`, under any of its names.
pub(crate) fn find_setting<'a>(
    settings: &'a [Setting],
    key: &str,
    scope: Scope,
) -> Option<&'a Setting> {
    settings.iter().find(|setting| same_key(&setting.key.value, key, Some(scope)))
}

pub(super) fn report_two_names(old: &Text, new: &Text, diagnostics: &mut Diagnostics) {
    diagnostics.add(
        &new.span,
        format!("`{}` and `{}` are two names of one configuration", old.value, new.value),
    );
}

/// Returns the values of the settings by key.
pub(crate) fn to_map(settings: &[Setting]) -> BTreeMap<String, String> {
    settings
        .iter()
        .map(|setting| (setting.key.value.clone(), setting.value.value.clone()))
        .collect()
}

/// Reads one property, and checks its key and its value.
pub(super) fn setting(
    key: Text,
    value: Option<&toml_edit::Value>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Option<Setting> {
    let Some(value) = value else {
        diagnostics.add(&key.span, format!("`{}` must be a value, not a table", key.value));
        return None;
    };
    let span = value.span().unwrap_or_else(|| key.span.clone());
    let Some(text) = scalar(value) else {
        let message = format!(
            "`{}` must be a string, a number or a boolean, not {}",
            key.value,
            type_of(value)
        );
        diagnostics.add(&span, message);
        return None;
    };

    if let Err(error) = check(scope, &key.value, &text) {
        report_config(&error, &key.span, &span, diagnostics);
        return None;
    }
    Some(Setting { key, value: Spanned { value: text, span } })
}

/// Checks one property. The value of a key of share groups is checked later, because it depends on
/// the brokers.
pub(super) fn check(scope: Scope, key: &str, value: &str) -> Result<(), ConfigError> {
    if scope == Scope::Consumer && key == INSTANCE_ID {
        return Ok(());
    }
    match ShareKey::named(key) {
        Some(_) if scope == Scope::Consumer => Ok(()),
        Some(_) | None => faultline_config::check(scope, key, value),
    }
}

/// Reports a rejected setting. The diagnostic points at the value if that is wrong, and otherwise
/// at the key.
pub(crate) fn report_config<'d>(
    error: &ConfigError,
    key: &Range<usize>,
    value: &Range<usize>,
    diagnostics: &'d mut Diagnostics,
) -> &'d mut Diagnostic {
    let span = if matches!(error, ConfigError::Invalid { .. }) { value } else { key };
    let is_skipped_in_file =
        matches!(error, ConfigError::NotModelled { scope, .. } if *scope != Scope::Topic);
    let hint = "remove it, or name your whole file with `properties = \"FILE\"`, which skips such \
         keys with a note";

    let mut help = error.help();
    if help.is_none() && is_skipped_in_file {
        help = Some(hint.to_owned());
    }
    diagnostics.add(span, error.to_string()).help_if_any(help)
}

/// Returns whether two names mean the same key of `scope`.
pub(crate) fn same_key(one: &str, other: &str, scope: Option<Scope>) -> bool {
    let name = |key| scope.map_or(key, |scope| faultline_config::canonical_name(scope, key));
    name(one) == name(other)
}
