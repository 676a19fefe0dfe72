//! Reads `[matrix]`. Each of its keys is an axis, and each combination of values is a variant.

use faultline_config::{ConfigError, Scope};

use super::config::{check, report_two_names};
use super::{AxisDraft, element_text, report_config, same_key};
use crate::diagnostics::{Diagnostics, did_you_mean};
use crate::overrides::{is_edited_axis, names_of_file_keys};
use crate::table::{Section, Spanned, Text, scalar, type_of};
use crate::vocabulary::{CLIENT, DEFECTS_AXIS, RELEASE_AXIS};
use crate::{ShareKey, clients, expression};

/// Returns the valid axes, in the order of the file.
pub(crate) fn axes(root: &Section<'_>, diagnostics: &mut Diagnostics) -> Vec<AxisDraft> {
    let Some(matrix) = root.table("matrix", "[matrix]", diagnostics) else { return Vec::new() };
    let mut axes: Vec<AxisDraft> = Vec::new();
    for entry in matrix.entries() {
        let sets_no_key = sets_no_key(&entry.key.value);
        let has_no_scope = sets_no_key || is_edited_axis(&entry.key.value);
        let (key, scopes) = if has_no_scope {
            (entry.key.value.clone(), Vec::new())
        } else {
            axis_key(&entry.key, diagnostics)
        };

        let Some(array) = entry.item.as_array() else {
            let message = format!("axis `{}` must be an array of values", entry.key.value);
            diagnostics
                .add(&entry.value_span(), message)
                .help(format!("for example `\"{}\" = [1, 2]`", entry.key.value));
            continue;
        };
        if array.is_empty() {
            diagnostics
                .add(&entry.value_span(), format!("axis `{}` has no values", entry.key.value));
            continue;
        }

        let read = |value| {
            if sets_no_key {
                kafka_value(&entry.key.value, value, root.file(), diagnostics)
            } else {
                axis_value(&entry.key, &key, value, &scopes, diagnostics)
            }
        };
        let values: Vec<_> = array.iter().filter_map(read).collect();
        let unique = unique_values(&entry.key.value, values, diagnostics);

        let duplicate = axes.iter().find(|axis| {
            axis.scopes == scopes && same_key(&axis.key, &key, scopes.first().copied())
        });
        if let Some(other) = duplicate {
            report_two_names(&other.name, &entry.key, diagnostics);
            continue;
        }
        if !unique.is_empty() && (has_no_scope || !scopes.is_empty()) {
            axes.push(AxisDraft { name: entry.key, key, values: unique, scopes });
        }
    }
    axes
}

/// Reports the values that an axis repeats, and returns each value once.
fn unique_values(
    axis: &str,
    values: Vec<Spanned<String>>,
    diagnostics: &mut Diagnostics,
) -> Vec<Spanned<String>> {
    let mut unique: Vec<Spanned<String>> = Vec::new();
    for value in values {
        if unique.iter().any(|known| known.value == value.value) {
            let message = format!("axis `{axis}` has the value {} twice", value.value);
            diagnostics.add(&value.span, message);
        } else {
            unique.push(value);
        }
    }
    unique
}

/// Returns whether this is the axis `defects`, `kafka`, `client` or one of the mirror, which set no
/// key of Kafka.
pub(crate) fn sets_no_key(axis: &str) -> bool {
    [DEFECTS_AXIS, RELEASE_AXIS, CLIENT].contains(&axis) || axis.starts_with(crate::mirror::AXIS)
}

/// Returns the configuration key of an axis, and the configurations that the axis sets.
fn axis_key(name: &Text, diagnostics: &mut Diagnostics) -> (String, Vec<Scope>) {
    if ShareKey::named(&name.value).is_some() {
        return (name.value.clone(), vec![Scope::Consumer]);
    }
    for scope in [Scope::Broker, Scope::Producer, Scope::Consumer] {
        let key = name.value.strip_prefix(&format!("{scope}."));
        if let Some(key) = key.filter(|key| faultline_config::scopes_of(key).contains(&scope)) {
            return (key.to_owned(), vec![scope]);
        }
    }
    (name.value.clone(), axis_scopes(name, diagnostics))
}

/// Returns the configurations that an axis sets. A topic's key is set on the brokers.
fn axis_scopes(key: &Text, diagnostics: &mut Diagnostics) -> Vec<Scope> {
    let scopes = faultline_config::scopes_of(&key.value);
    let is_for_servers = scopes.contains(&Scope::Broker) || scopes.contains(&Scope::Topic);
    let clients: Vec<Scope> =
        scopes.iter().copied().filter(|s| matches!(s, Scope::Producer | Scope::Consumer)).collect();

    if is_for_servers {
        return vec![Scope::Broker];
    }
    if clients.is_empty() {
        report_unknown_axis(key, diagnostics);
    }
    clients
}

fn report_unknown_axis(key: &Text, diagnostics: &mut Diagnostics) {
    let errors = Scope::ALL.map(|scope| faultline_config::unknown_key(scope, &key.value));
    if let Some(error) =
        errors.into_iter().find(|error| matches!(error, ConfigError::NotModelled { .. }))
    {
        report_config(&error, &key.span, &key.span, diagnostics);
        return;
    }

    let properties = Scope::ALL.into_iter().flat_map(faultline_config::modelled);
    let of_files = names_of_file_keys();
    let mut names = Vec::from_iter(of_files.iter().map(String::as_str));
    for property in properties {
        for name in property.names() {
            names.push(name);
        }
    }

    let near = did_you_mean(&key.value, names);
    let help = near.as_deref().unwrap_or("an axis is `acks`, or another key that `--set` takes");
    diagnostics.add(&key.span, format!("unknown axis `{}`", key.value)).help(help);
}

/// Reads one value of an axis that sets the property `key`, and checks it for each scope.
fn axis_value(
    name: &Text,
    key: &str,
    value: &toml_edit::Value,
    scopes: &[Scope],
    diagnostics: &mut Diagnostics,
) -> Option<Spanned<String>> {
    let span = value.span().unwrap_or_else(|| name.span.clone());
    let Some(text) = scalar(value) else {
        let message = format!("`{}` cannot be {}", name.value, type_of(value));
        diagnostics.add(&span, message).help("a value is a string, a number or a boolean");
        return None;
    };

    for scope in scopes {
        if let Err(error) = check(*scope, key, &text) {
            report_config(&error, &name.span, &span, diagnostics);
            return None;
        }
    }
    Some(Spanned { value: normalize(key, &text), span })
}

/// Reads a value of the axis `kafka`, `client` or `defects`, or of one of the mirror.
fn kafka_value(
    axis: &str,
    value: &toml_edit::Value,
    file: &str,
    diagnostics: &mut Diagnostics,
) -> Option<Spanned<String>> {
    if let Some(key) = axis.strip_prefix(crate::mirror::AXIS) {
        let span = value.span()?;
        return Some(Spanned {
            value: crate::mirror::value(key, Some(value), &span, diagnostics)?,
            span,
        });
    }

    if axis == CLIENT {
        let name = element_text(value, "a client", file, diagnostics)?;
        clients::named(&name, diagnostics)?;
        return Some(Spanned { value: name.value, span: name.span });
    }

    if axis == RELEASE_AXIS {
        let release = element_text(value, "a release", file, diagnostics)?
            .read(expression::release, diagnostics)?;
        return Some(Spanned { value: release.value.to_string(), span: release.span });
    }

    let defects = element_text(value, "a defect", file, diagnostics)?
        .read(expression::defects, diagnostics)?;
    Some(Spanned { value: defects.value.to_string(), span: defects.span })
}

/// Returns one spelling for all values that mean the same.
pub(crate) fn normalize(key: &str, value: &str) -> String {
    match (key, value.trim()) {
        ("acks", "-1") => "all".to_owned(),
        (DEFECTS_AXIS, names) if let Ok(defects) = expression::defects(names) => {
            defects.to_string()
        }
        (_, other) => other.to_owned(),
    }
}
