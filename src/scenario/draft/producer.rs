//! Reads the keys of a `[[workload]]` with `kind = "produce"`.

use std::time::Duration;

use faultline_config::Scope;

use super::config::setting;
use super::{Kind, Setting, find_setting};
use crate::application;
use crate::diagnostics::Diagnostics;
use crate::model::{ProduceLoad, Rate};
use crate::table::{Section, Spanned, Text};
use crate::vocabulary::{ARRIVALS, PAST, VALUE_FORMATS};

/// Reads the load of a producer whose Kafka properties are `config`. `lasts` is the time from its
/// start to the scenario's `duration`, if there is one.
pub(super) fn produce(
    section: &Section<'_>,
    config: &[Setting],
    lasts: Option<Duration>,
    diagnostics: &mut Diagnostics,
) -> Option<Kind> {
    let rate = rate(section, diagnostics);
    let value_bytes = section.whole("value-bytes", diagnostics).map(|bytes| bytes.value as usize);
    let keys = section.whole("keys", diagnostics).map(|keys| keys.value as u64);
    let key_prefix = section.text("key-prefix", diagnostics).map(|text| text.value);
    let tombstones = section.whole("tombstones", diagnostics).map(|every| every.value as u64);
    check_record_keys(section, diagnostics);

    let timestamp_offset_ms =
        section.shift_ms("timestamp-offset", diagnostics).map_or(0, |offset| offset.value);
    let format = section.word("format", VALUE_FORMATS, diagnostics)?.unwrap_or_default();
    let random_arrivals = section.word("arrivals", ARRIVALS, diagnostics)?.unwrap_or_default();

    let is_transactional = find_setting(config, "transactional.id", Scope::Producer).is_some();
    check_transactions(section, is_transactional, diagnostics);
    let transaction = section.whole("transaction", diagnostics).map(|records| records.value as u64);
    let aborts = section.whole("aborts", diagnostics).map(|every| every.value as u64);
    let polls = section.whole("polls", diagnostics).map(|every| every.value as usize);

    let exits_after = section.positive_duration("exit-after", diagnostics).map(|after| after.value);
    check_past(section, diagnostics);

    let acks = acks(section, config, diagnostics);
    let records = match lasts {
        Some(lasts) if section.has("rate") && !section.has("records") => {
            records_within(lasts, rate?, random_arrivals)
        }
        _ => written_records(section, diagnostics)?,
    };
    let plain = ProduceLoad::plain(records, rate);
    let load = ProduceLoad {
        random_arrivals,
        value_bytes: value_bytes.unwrap_or(plain.value_bytes),
        keys,
        key_prefix: key_prefix.unwrap_or(plain.key_prefix),
        tombstones,
        timestamp_offset_ms,
        format,
        exits_after,
        resumption: application::resumption(section, is_transactional, diagnostics),
        on_error: application::on_send_error(section, is_transactional, diagnostics)?,
        attempts: section
            .whole("attempts", diagnostics)
            .map_or(plain.attempts, |attempts| attempts.value as u32),
        transaction: transaction.unwrap_or(plain.transaction),
        aborts,
        polls,
        is_past: section.is("start", PAST),
        ..plain
    };
    Some(Kind::Produce { load, acks })
}

/// The records that keep a producer sending until the run stops it.
fn records_within(lasts: Duration, rate: Rate, has_random_arrivals: bool) -> u64 {
    let expected = rate.records_per_second() * lasts.as_secs_f64();

    // The number of random arrivals hardly ever exceeds its mean by five standard deviations.
    let reserve = if has_random_arrivals { 5.0 * expected.sqrt() } else { 0.0 };
    ((expected + reserve).ceil() as u64).max(1)
}

fn written_records(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<u64> {
    if !section.has("records") {
        let help = "write `records = 500`, or give it a `rate` and the scenario a `duration`";
        diagnostics.add(&section.span, "`records` is missing in [[workload]]").help(help);
    }
    Some(section.whole("records", diagnostics)?.value as u64)
}

/// Reports options about keys for a producer whose records have none.
fn check_record_keys(section: &Section<'_>, diagnostics: &mut Diagnostics) {
    if !section.has("keys") {
        let of_keys = |key: &Text| ["key-prefix", "tombstones"].contains(&key.value.as_str());
        if let Some(key) = section.entries().into_iter().map(|entry| entry.key).find(of_keys) {
            diagnostics
                .add(&key.span, format!("`{}` needs `keys`: the records have none", key.value))
                .help("for example `keys = 10`");
        }
    }
}

/// Reports keys that need a `transactional.id`, or that conflict with one.
fn check_transactions(
    section: &Section<'_>,
    is_transactional: bool,
    diagnostics: &mut Diagnostics,
) {
    let transaction_key =
        ["transaction", "aborts", "polls"].into_iter().find(|key| section.has(key));
    if !is_transactional && let Some(key) = transaction_key {
        diagnostics
            .add(&section.span_of(key), format!("`{key}` needs a producer with transactions"))
            .help("for example `config = { \"transactional.id\" = \"job-1\" }`");
    }

    if is_transactional && section.has("clients") {
        let message =
            "`clients` would share one `transactional.id`, so that each stops the one before it";
        diagnostics
            .add(&section.span_of("clients"), message)
            .help("write one [[workload]] for each producer");
    }
}

/// Reports keys about timing for a producer that is done before time zero.
fn check_past(section: &Section<'_>, diagnostics: &mut Diagnostics) {
    if !section.is("start", PAST) {
        return;
    }

    for key in ["rate", "exit-after"].into_iter().filter(|key| section.has(key)) {
        let help = "its records are written at once; `timestamp-offset = \"-1h\"` makes them older";
        diagnostics
            .add(&section.span_of(key), format!("a producer in the past has no `{key}`"))
            .help(help);
    }
}

/// Reads records per second: `rate = 0.5` means one record every two seconds.
fn rate(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<Rate> {
    const PARTS: f64 = 1_000_000.0;
    let as_number = |value: &toml_edit::Value| {
        value.as_float().or(value.as_integer().map(|number| number as f64))
    };
    let Spanned { value: number, span } =
        section.typed("rate", "a number", as_number, diagnostics)?;

    if !(0.001..=1_000_000.0).contains(&number) {
        diagnostics.add(&span, "`rate` must be from 0.001 to 1000000 records per second");
        return None;
    }
    Some(Rate::new((number * PARTS).round() as u64, PARTS as u64))
}

/// Reads `acks`, which is either a key of the workload or one of its Kafka properties.
fn acks(
    section: &Section<'_>,
    config: &[Setting],
    diagnostics: &mut Diagnostics,
) -> Option<Setting> {
    let in_config = find_setting(config, "acks", Scope::Producer).cloned();
    let direct = section.entries().into_iter().find(|entry| entry.key.value == "acks");
    let Some(entry) = direct else { return in_config };
    let setting = setting(entry.key, entry.item.as_value(), Scope::Producer, diagnostics)?;
    if in_config.is_some() {
        diagnostics.add(&setting.key.span, "`acks` is set twice: here, and in `config`");
    }
    Some(setting)
}
