//! Reads and checks the Kafka properties of brokers, topics and clients.

use std::collections::BTreeMap;
use std::ops::Range;

use faultline_config::{ConfigError, Scope};
use toml_edit::{DocumentMut, Item, Table, TableLike};

use super::Setting;
use crate::catalogue;
use crate::diagnostics::{Diagnostic, Diagnostics};
use crate::edit::{entries_of, remove_all, tables};
use crate::settings::{Sorter, has_other_unit, may_ignore, to_milliseconds};
use crate::table::{Section, Spanned, TableItem, Text, scalar, type_of};
use crate::vocabulary::INSTANCE_ID;
use crate::{ShareKey, output, properties};

/// Reads the `config` and `properties` of a cluster, a topic or a client. A key that Faultline does
/// not model gets a note, unless it looks like a slip.
pub(crate) fn settings(
    section: &Section<'_>,
    what: &str,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Vec<Setting> {
    let from_file = properties::read(section, scope, diagnostics);
    let Some(table) = section.table("config", what, diagnostics) else { return from_file };

    let mut sorter = Sorter::default();
    let mut in_other_units = Vec::new();
    let mut plain = Vec::new();
    let mut prefixed = Vec::new();
    for mut entry in table.entries() {
        if table.report_top_key(&entry.key.value, diagnostics) {
            continue;
        }

        let mut list = &mut plain;
        if section.has("output") {
            let (key, scopes) = output::owners(&entry.key.value);
            if !scopes.contains(&scope) {
                continue;
            }
            if key != entry.key.value {
                entry.key = entry.key.part(key);
                list = &mut prefixed;
            }
        } else if let Some(key) = without_own_prefix(&entry.key.value, scope) {
            diagnostics
                .add(&entry.key.span, "only a member with an `output` has keys with a prefix")
                .help(format!("write `{key}`"));
            continue;
        }

        if scope == Scope::Broker && has_other_unit(&entry.key.value) {
            in_other_units.push(entry);
        } else if is_ignored(scope, &entry.key.value) {
            sorter.ignore(scope, &entry.key.value);
        } else {
            list.push(entry);
        }
    }
    for note in sorter.all_notes(what) {
        diagnostics.note_once(note);
    }

    // Each of these sources overrides the later ones.
    let mut settings = checked(prefixed, scope, diagnostics);
    let converted = in_milliseconds(in_other_units, diagnostics);
    for setting in checked(plain, scope, diagnostics).into_iter().chain(converted).chain(from_file)
    {
        if find_setting(&settings, &setting.key.value, scope).is_none() {
            settings.push(setting);
        }
    }
    settings
}

/// The plain form of a client's modelled key, if it is written as in `--set producer.acks=1`. To
/// ignore such a key would test other settings than the user meant.
fn without_own_prefix(written: &str, scope: Scope) -> Option<&str> {
    let (key, scopes) = output::owners(written);
    if key != written && scopes == [scope] && !is_ignored(scope, key) { Some(key) } else { None }
}

/// Reads the `config` of a fault. Every key must be modelled, or the fault would not happen as
/// written.
pub(crate) fn changes(
    section: &Section<'_>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Vec<Setting> {
    match section.table("config", "the fault's config", diagnostics) {
        Some(table) => checked(table.entries(), scope, diagnostics),
        None => Vec::new(),
    }
}

/// Every key must be modelled, valid, and set only once.
fn checked(
    entries: Vec<TableItem<'_>>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Vec<Setting> {
    let mut settings: Vec<Setting> = Vec::new();
    for entry in entries {
        let Some(new) = setting(entry.key, entry.item.as_value(), scope, diagnostics) else {
            continue;
        };
        match find_setting(&settings, &new.key.value, scope) {
            Some(old) => report_two_names(&old.key, &new.key, diagnostics),
            None => settings.push(new),
        }
    }
    settings
}

/// Reads keys such as `log.retention.hours` as those in milliseconds. The smaller units come first.
fn in_milliseconds(mut entries: Vec<TableItem<'_>>, diagnostics: &mut Diagnostics) -> Vec<Setting> {
    entries.sort_by_key(|entry| entry.key.value.ends_with("hours"));

    let mut settings = Vec::new();
    for entry in entries {
        let text = entry.item.as_value().and_then(scalar).unwrap_or_default();
        let (key, value) = to_milliseconds(&entry.key.value, text);
        let span = entry.value_span();
        match check(Scope::Broker, &key, &value) {
            Ok(()) => settings.push(Setting {
                key: Text::elsewhere(key, entry.key.span),
                value: Spanned { value, span },
            }),
            Err(error) => {
                report_config(&error, &entry.key.span, &span, diagnostics);
            }
        }
    }
    settings
}

/// Whether a `config` runs without this key.
fn is_ignored(scope: Scope, key: &str) -> bool {
    // Without its group, a member would silently become another kind of consumer.
    let is_of_scenario = key == "group.id" || (scope == Scope::Broker && has_other_unit(key));
    !is_of_scenario && check(scope, key, "").is_err_and(|error| may_ignore(key, &error))
}

/// Whether it is a property that no part of a run uses. Its value may be a secret under any name,
/// as that of `basic.auth.user.info` is.
pub(crate) fn is_ignored_property(key: &str) -> bool {
    let key = key.strip_prefix("config.").unwrap_or(key);
    let Some((first, _)) = key.split_once('.') else { return false };
    let is_path_in_scenario = catalogue::find(first).is_some();

    let mut scopes = [Scope::Broker, Scope::Topic, Scope::Producer, Scope::Consumer].into_iter();
    !is_path_in_scenario && scopes.all(|scope| is_ignored(scope, key))
}

/// Removes the ignored keys from the text of a valid scenario. Their values may be secrets, and the
/// text is saved in reports.
pub fn without_ignored_keys(text: &str) -> String {
    let Ok(mut document) = text.parse::<DocumentMut>() else { return text.to_owned() };

    let mut has_removed = remove_of_cluster(document.as_table_mut(), "cluster");
    has_removed |= remove_of_cluster(document.as_table_mut(), "remote");
    for topic in tables(&mut document, "topic") {
        has_removed |= remove_ignored(topic, |key| is_ignored(Scope::Topic, key));
    }
    for workload in tables(&mut document, "workload") {
        let is_producer = workload.get("kind").and_then(Item::as_str) == Some("produce");
        let has_output = workload.contains_key("output");
        has_removed |= remove_ignored(workload, |key| {
            if !has_output {
                return is_ignored(
                    if is_producer { Scope::Producer } else { Scope::Consumer },
                    key,
                );
            }
            let (key, scopes) = output::owners(key);
            scopes.into_iter().all(|scope| is_ignored(scope, key))
        });
    }

    if has_removed { document.to_string() } else { text.to_owned() }
}

/// Returns whether it has removed any key of a cluster, or of the topics within its table.
fn remove_of_cluster(root: &mut Table, name: &str) -> bool {
    let Some(cluster) = root.get_mut(name).and_then(Item::as_table_like_mut) else { return false };

    let mut has_removed = remove_ignored(cluster, |key| is_ignored(Scope::Broker, key));
    for topic in cluster.get_mut("topic").map(entries_of).unwrap_or_default() {
        has_removed |= remove_ignored(topic, |key| is_ignored(Scope::Topic, key));
    }
    has_removed
}

/// Returns whether it has removed any key from the `config` of a table.
fn remove_ignored(table: &mut dyn TableLike, is_ignored: impl Fn(&str) -> bool) -> bool {
    let Some(config) = table.get_mut("config").and_then(Item::as_table_like_mut) else {
        return false;
    };
    let before = config.get_values().len();
    remove_all(config, "", &is_ignored);
    config.get_values().len() < before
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
    diagnostics.add(span, error.to_string()).help_if_any(error.help())
}

/// Returns whether two names mean the same key of `scope`.
pub(crate) fn same_key(one: &str, other: &str, scope: Option<Scope>) -> bool {
    let name = |key| scope.map_or(key, |scope| faultline_config::canonical_name(scope, key));
    name(one) == name(other)
}
