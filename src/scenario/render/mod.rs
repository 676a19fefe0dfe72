//! Writes a [`Scenario`] as the text of a scenario file. The catalogue says which keys there are,
//! and the writer omits those that have their default.
//!
//! `parse(render(s))` equals `s`, except for lines and file name. The fuzzer renders and parses
//! every scenario before it runs it, so a generated scenario is always a valid file.

pub(super) mod quantity;
mod value;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use faultline_config::{Scope, canonical_name};
use faultline_protocol::defect::Defect;
use faultline_world::name::Name;
pub use quantity::format_duration;
use value::quoted;
pub(super) use value::{ToToml, Verbatim, non_empty, scalar};

use super::catalogue::{
    Absent, CLOCK, CLUSTER, Client, FAULT, LINK, MetricKind, TOLERATE, TOP, TOPIC, Table, WORKLOAD,
    metric_info,
};
use super::edit::Place;
use super::model::{Axis, Cluster, Comparison, Expectation, Scenario, Variant};
use super::overrides::targets_of;
use super::vocabulary::{CLIENT, DEFECTS_AXIS, RELEASE_AXIS};
use super::workload::Workload;
use crate::escape::comment;
use crate::output;

/// The values of a configuration by key.
type Entries = BTreeMap<&'static str, String>;

/// Returns the text of the file. `explanation` has the comment lines below the title, without `#`.
pub fn render(scenario: &Scenario, explanation: &[String]) -> String {
    let scenario = &without_numbers_of_clients(scenario);
    let mut out = comment(&scenario.title);
    if !explanation.is_empty() {
        out += "#\n";
        out.extend(explanation.iter().map(|text| comment(text)));
    }

    let first = scenario.variants.first().expect("a scenario has a variant");
    section(&mut out, "", pairs(&TOP, scenario));
    section(&mut out, "[cluster]\n", pairs(&CLUSTER, &as_written(&first.cluster, scenario)));
    section(&mut out, "[cluster.config]\n", properties(&broker_settings(scenario)));
    if let Some(mirror) = &first.mirror {
        mirror_sections(&mut out, mirror, scenario);
    }

    sections(&mut out, "link", &LINK, &first.cluster.links);
    sections(&mut out, "clock", &CLOCK, &first.cluster.clocks);
    sections(&mut out, "topic", &TOPIC, &first.topics);
    let axes = scenario
        .matrix
        .iter()
        .filter_map(|axis| Some(pair(&quoted(&axis.name), &axis.values.to_toml()?)));
    section(&mut out, "[matrix]\n", axes.collect());

    let clients: Vec<Client> =
        (0..first.workloads.len()).map(|index| client(scenario, index)).collect();
    sections(&mut out, "workload", &WORKLOAD, &clients);
    sections(&mut out, "fault", &FAULT, &first.faults);

    if let Some(tolerance) = &first.tolerance {
        // Even an empty table limits the kinds.
        out += "\n[tolerate]\n";
        out += &pairs(&TOLERATE, tolerance);
    }
    section(&mut out, "[expect]\n", expect(&scenario.variants));
    out
}

/// Keeps only the first value of an axis `clients`. Each client is written as a workload of its
/// own, so that axis would multiply them again.
fn without_numbers_of_clients(scenario: &Scenario) -> Cow<'_, Scenario> {
    let counts_clients = |axis: &str| axis.rsplit('.').next() == Some("clients");
    let mut kept = Cow::Borrowed(scenario);
    for axis in scenario.matrix.iter().filter(|axis| counts_clients(&axis.name)) {
        let first = (axis.name.clone(), axis.values[0].clone());
        let Scenario { matrix, variants, .. } = kept.to_mut();
        matrix.retain(|other| other != axis);
        variants.retain(|variant| variant.point.contains(&first));
        for variant in variants {
            variant.point.retain(|pin| *pin != first);
        }
    }
    kept
}

/// Appends the tables of the second cluster and of the mirror.
fn mirror_sections(out: &mut String, mirror: &crate::Mirror, scenario: &Scenario) {
    let own = settings(
        Scope::Broker,
        &[mirror.target.defaults().entries()],
        &[mirror.target.config.entries()],
        &[],
    );
    section(out, "[remote]\n", pairs(&CLUSTER, &mirror.target));
    section(out, "[remote.config]\n", properties(&own));
    sections(out, "remote.topic", &TOPIC, &mirror.topics);
    section(out, "[mirror]\n", pairs(&crate::catalogue::MIRROR, &mirror.without(&scenario.matrix)));
}

/// Returns a line for each Kafka property.
fn properties(entries: &Entries) -> String {
    entries.iter().map(|(key, value)| pair(&quoted(key), &scalar(value))).collect()
}

/// Writes a `[[fault]]` of a scenario. `trigger` has its lines `at`, or `when` and `after`.
pub fn fault_table(trigger: &str, action: &str, target: &str, lasts: &str) -> String {
    format!("\n[[fault]]\n{trigger}\ndo = \"{action}\"\ntarget = \"{target}\"\nfor = \"{lasts}\"\n")
}

/// Appends an empty line, the header and the body, unless the body is empty.
fn section(out: &mut String, header: &str, body: String) {
    if !body.is_empty() {
        out.extend(["\n", header, &body]);
    }
}

/// Appends one `[[name]]` for each model.
fn sections<T>(out: &mut String, name: &str, table: &Table<T>, models: &[T]) {
    for model in models {
        section(out, &format!("[[{name}]]\n"), pairs(table, model));
    }
}

/// Returns a line for each key whose value in `model` is not the default.
fn pairs<T>(table: &Table<T>, model: &T) -> String {
    let mut lines = String::new();
    for (key, value_in) in table.keys.iter().zip(table.values) {
        let Some(value) = value_in(model) else { continue };
        let is_default = matches!(key.default, Absent::Is(default) if scalar(default) == value);
        if !is_default {
            lines += &pair(key.name, &value);
        }
    }
    lines
}

fn pair(key: &str, value: &str) -> String {
    format!("{key} = {value}\n")
}

/// Returns the cluster without what an axis sets, and without the defects that follow from the
/// release.
fn as_written(cluster: &Cluster, scenario: &Scenario) -> Cluster {
    let is_axis = |name| scenario.matrix.iter().any(|axis| axis.name == name);
    let clusters = || scenario.variants.iter().map(|variant| &variant.cluster);
    let is_named = |defect: &Defect| {
        !is_axis(DEFECTS_AXIS)
            && clusters().all(|other| other.defects.contains(*defect))
            && !clusters().all(|other| other.release_defects().contains(*defect))
    };
    let release = if is_axis(RELEASE_AXIS) { None } else { cluster.release };
    Cluster {
        defects: cluster.defects.iter().filter(is_named).collect(),
        release,
        ..cluster.clone()
    }
}

/// Returns the settings of `[cluster.config]`.
fn broker_settings(scenario: &Scenario) -> Entries {
    let with_defaults = |variant: &Variant| {
        (variant.cluster.config.entries(), variant.cluster.defaults().entries())
    };
    let (entries, defaults): (Vec<Entries>, Vec<Entries>) =
        scenario.variants.iter().map(with_defaults).unzip();

    // An axis with a key of topics leaves the brokers' default as it is.
    let mut axes = scenario.matrix.clone();
    axes.retain(|axis| targets_of(&axis.name).iter().any(|(place, _)| *place == Place::Cluster));
    settings(Scope::Broker, &defaults, &entries, &axes)
}

/// Returns workload number `index` with the properties that it sets.
fn client(scenario: &Scenario, index: usize) -> Client {
    let all = || scenario.variants.iter().map(|variant| &variant.workloads[index]);
    let with_defaults =
        |variant: &Variant| variant.workloads[index].entries(variant.cluster.release).into();
    let (entries, mut defaults): (Vec<Entries>, Vec<Entries>) =
        scenario.variants.iter().map(with_defaults).unzip();
    let workload = scenario.variants[0].workloads[index].clone();
    let scope = if workload.load().is_some() { Scope::Producer } else { Scope::Consumer };

    // `acks` is written even at its default, because it would become an axis otherwise.
    for defaults in &mut defaults {
        defaults.remove("acks");
    }
    let mut config = settings(scope, &defaults, &entries, &scenario.matrix);
    config.retain(|key, _| {
        let (plain, scopes) = output::owners(key);
        let library = |other: &Workload| match other.output() {
            Some(output) if scopes == [Scope::Producer] => Some(output.config.client),
            _ => other.client(),
        };
        all().filter_map(library).any(|library| library.has(plain))
    });
    if all().all(is_idempotence_implied) {
        config.remove("enable.idempotence");
    }
    if all().all(is_delivery_timeout_implied) {
        config.remove("delivery.timeout.ms");
    }

    let is_axis = scenario.matrix.iter().any(|axis| axis.name == CLIENT);
    let is_same = all().all(|other| other.client() == workload.client());
    let library = match workload.client() {
        Some(client) if is_same && (is_axis || !client.is_java()) => Some(client.name),
        _ => None,
    };

    // A file that sets only the first backoff also makes it the longest.
    for (first, longest) in [
        ("reconnect.backoff.ms", "reconnect.backoff.max.ms"),
        ("producer.reconnect.backoff.ms", "producer.reconnect.backoff.max.ms"),
    ] {
        if config.contains_key(first) {
            config.insert(longest, entries[0][longest].clone());
        }
    }
    if workload.output().is_some() {
        config = with_prefixes(config);
    }

    let rack = scenario.variants[0].cluster.client_racks.get(workload.name()).cloned();
    Client { workload, library, rack, acks: config.remove("acks"), config }
}

/// In the `config` of a member with `output`, a key without a prefix reaches both of its clients.
fn with_prefixes(entries: Entries) -> Entries {
    let mut config = entries.clone();
    for (key, value) in entries {
        let (_, scopes) = output::owners(key);
        if scopes.len() < 2 {
            continue;
        }

        let of_producer = output::key_for(Scope::Producer, key);
        if config.get(of_producer.as_str()) == Some(&value) {
            config.remove(of_producer.as_str());
        } else {
            config.remove(key);
            config.insert(Name::of(&output::key_for(Scope::Consumer, key)).as_str(), value);
        }
    }
    config
}

/// Whether a producer's other settings switch its idempotence off, and its file left that to them.
fn is_idempotence_implied(workload: &Workload) -> bool {
    let Some(config) = workload.producer_config() else { return false };
    if !workload.has_yielded_idempotence {
        return false;
    }

    // A search may have changed those settings since the file was read.
    let mut implied = config.clone();
    implied.enable_idempotence = true;
    let settled = implied.settle(|key| key != "enable.idempotence");
    settled.is_ok() && implied == *config
}

/// Whether a producer's other settings decide its delivery timeout, and its file left that to them.
fn is_delivery_timeout_implied(workload: &Workload) -> bool {
    let Some(config) = workload.producer_config() else { return false };

    // A search may have changed those settings since the file was read.
    workload.has_raised_delivery_timeout
        && config.delivery_timeout == config.linger + config.request_timeout
}

/// Returns the keys that have the same value in every variant, other than the default. Axes set the
/// other keys. A key of `axes` is left out, even if its axis has only one value.
fn settings(scope: Scope, defaults: &[Entries], of_variants: &[Entries], axes: &[Axis]) -> Entries {
    let on_axes: BTreeSet<&str> =
        axes.iter().map(|axis| canonical_name(scope, &axis.name)).collect();
    let first = &of_variants[0];
    let is_set = |(key, value): &(&&'static str, &String)| {
        defaults.iter().any(|defaults| defaults.get(*key) != Some(*value))
            && !on_axes.contains(**key)
            && of_variants.iter().all(|other| other.get(*key) == Some(*value))
    };
    first.iter().filter(is_set).map(|(key, value)| (*key, value.clone())).collect()
}

/// Returns the body of `[expect]`: one selector if all variants expect the same, and otherwise one
/// for each variant.
/// The lines of an `[expect]` that gives these expectations to all variants.
pub fn expect_table(all: &[Expectation]) -> String {
    expectations("*", all)
}

fn expect(variants: &[Variant]) -> String {
    if variants.iter().all(|variant| variant.expect == variants[0].expect) {
        return expectations("*", &variants[0].expect);
    }
    variants.iter().map(|variant| expectations(&variant.label(), &variant.expect)).collect()
}

/// A table can name a metric only once, so a second expectation of a metric begins a second table.
/// That table's selector gets a trailing blank, which makes it another TOML key with the same
/// meaning.
fn expectations(selector: &str, all: &[Expectation]) -> String {
    let mut tables: Vec<Vec<&Expectation>> = Vec::new();
    for expectation in all {
        let fits = |other: &&Expectation| {
            pins(other) == pins(expectation) && other.metric != expectation.metric
        };
        match tables.last_mut().filter(|table| table.iter().all(fits)) {
            Some(table) => table.push(expectation),
            None => tables.push(vec![expectation]),
        }
    }

    let mut out = String::new();
    for (nth, table) in tables.iter().enumerate() {
        let metrics: Vec<String> = table.iter().map(|expectation| expected(expectation)).collect();
        let own = pins(table[0]);
        let blanks =
            " ".repeat(tables[..nth].iter().filter(|earlier| pins(earlier[0]) == own).count());
        let key = match (own.join(","), selector) {
            (own, _) if own.is_empty() => format!("{selector}{blanks}"),
            (own, "*") => format!("{own}{blanks}"),
            (own, _) => format!("{selector},{own}{blanks}"),
        };
        out += &pair(&quoted(&key), &format!("{{ {} }}", metrics.join(", ")));
    }
    out
}

/// Returns the parts of a selector that name the expectation's topic, group and cluster.
fn pins(expectation: &Expectation) -> Vec<String> {
    let topic = expectation.topic.iter().map(|topic| format!("topic={topic}"));
    let group = expectation.group.iter().map(|group| format!("group={group}"));
    let cluster = expectation.cluster.map(|side| format!("cluster={}", side.name()));
    topic.chain(group).chain(cluster).collect()
}

/// Formats one metric of a table. An exact count is a number, and everything else is a string with
/// its comparison.
fn expected(Expectation { metric: name, compare, value, .. }: &Expectation) -> String {
    let is_time =
        *value > 0 && metric_info(name).is_some_and(|metric| metric.kind == MetricKind::Millis);
    if *compare == Comparison::Eq && !is_time {
        return format!("{name} = {value}");
    }
    let value =
        metric_info(name).map_or_else(|| value.to_string(), |metric| metric.format_value(*value));
    format!("{name} = {}", quoted(&format!("{compare} {value}")))
}
