//! A change that an experiment tries, and the ways to write it: as arguments of `--set`, or as an
//! edited file.

pub mod roll;
pub mod schedule;

use std::hash::Hash;

pub use faultline_scenario::edit::{Edit, Place, tables};
use faultline_scenario::{Expectation, Scenario, Variant, Workload, expect_table, with_overrides};
use faultline_verdict::Text;
use indexmap::IndexSet;
use itertools::Itertools as _;
use serde_json::json;
use toml_edit::{Array, DocumentMut, Item, Table, TableLike, Value, value};

use self::schedule::Procedure;

/// The caveat of more retries, which holds only for a producer without idempotence.
pub(crate) const RETRY_REPEATS: &str = "retry-repeats";

/// The user's file, and the variant under test.
pub(crate) struct File<'a> {
    whole: &'a Scenario,
    pub text: &'a str,
    /// The scenario with only that variant.
    pub own: Scenario,
}

/// Edits that are tried together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub edits: Vec<Edit>,
    /// The new values for settings that faults alter during the run.
    pub alterations: Vec<Alteration>,
    pub procedure: Option<Procedure>,
}

/// A new value for one key in the `config` of an `alter-config`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Alteration {
    /// The index of the fault.
    pub fault: usize,
    pub edit: Edit,
}

/// A file after a change.
pub(crate) struct Edited {
    /// It names every edit.
    pub name: Text,
    /// The arguments of `--set` that make the same change, if there are any.
    pub set: Option<Vec<String>>,
    /// The label of the changed variant, if `set` leaves others beside it.
    pub variant: Option<String>,
    /// The text and the scenario have only that variant.
    pub text: String,
    pub scenario: Scenario,
}

impl<'a> File<'a> {
    pub fn new(whole: &'a Scenario, variant: usize, text: &'a str) -> File<'a> {
        File { whole, text, own: faultline_trial::with_only(whole, variant) }
    }

    pub fn variant(&self) -> &Variant {
        &self.own.variants[0]
    }

    /// Returns `None` if the changed scenario is invalid or the same. If it `must_pass`, its text
    /// keeps the expectations.
    pub fn edited(&self, change: &Change, must_pass: bool) -> Option<Edited> {
        let own_expectations = &self.variant().expect;
        let text = self.text_with(change, if must_pass { own_expectations } else { &[] })?;
        let scenario = faultline_scenario::parse(&self.own.name, &self.own.file, &text).ok()?;
        if scenario.refusal_beyond(&self.own).is_some() {
            return None;
        }
        let mut scenario = scenario.with_secrets(&self.own.secrets());

        let changes_faults = change.procedure.is_some() || !change.alterations.is_empty();
        if !changes_faults && is_same(&scenario.variants[0], self.variant()) {
            return None;
        }

        let mut name = Text::joined(&change.name(self.variant()), "and");
        let mut arguments = None;
        let mut label = None;
        if !changes_faults
            && let Some((set, whole, index)) = self.as_arguments(change, &scenario.variants[0])
        {
            // A trial has to be the very run that the user would get.
            scenario = faultline_trial::with_only(&whole, index);
            name = Text::joined(&Vec::from_iter(set.iter().map(Text::verbatim)), "and");
            arguments = Some(set);
            if whole.variants.len() > 1 {
                label = Some(whole.variants[index].label());
            }
        }

        // A new value of an axis has expectations of its own. Those of the old value stay, because
        // they are the question, and because they decide what counts as harm.
        let expect = &mut scenario.variants[0].expect;
        expect.retain(|it| must_pass && !own_expectations.contains(it));
        expect.splice(..0, own_expectations.iter().cloned());
        Some(Edited { name, set: arguments, variant: label, text, scenario })
    }

    fn text_with(&self, change: &Change, expectations: &[Expectation]) -> Option<String> {
        // The opening comment belongs to the first table, which may be replaced below.
        let lines = self.text.split_inclusive('\n').take_while(|line| line.starts_with('#'));
        let (claim, body) = self.text.split_at(lines.map(str::len).sum());
        let mut document: DocumentMut = body.parse().ok()?;
        document.remove("expect");
        pin_variant(&mut document, self.variant())?;

        for edit in &change.edits {
            edit.apply(&mut document)?;
        }
        for Alteration { fault, edit } in &change.alterations {
            let new = edit.value.parse().unwrap_or_else(|_| Value::from(&edit.value));
            *property(*tables(&mut document, "fault").get_mut(*fault)?, &edit.key)? = value(new);
        }
        if let Some(procedure) = &change.procedure {
            procedure.apply(&mut document)?;
        }

        if document["matrix"].as_table()?.is_empty() {
            document.remove("matrix");
        }
        if expectations.is_empty() {
            return Some(format!("{claim}{document}"));
        }
        Some(format!("{claim}{document}\n[expect]\n{}", expect_table(expectations)))
    }

    /// The shortest arguments of `--set` that give the `wanted` variant. It also returns their
    /// scenario, and the index of that variant.
    fn as_arguments(
        &self,
        change: &Change,
        wanted: &Variant,
    ) -> Option<(Vec<String>, Scenario, usize)> {
        let of_keys = change.edits.chunk_by(|one, next| one.key == next.key).collect_vec();
        let mut arguments = Vec::new();
        for (nth, edits) in of_keys.iter().enumerate() {
            // One setting may be valid only with another, so each is tried on a text with the rest.
            let others = [&of_keys[..nth], &of_keys[nth + 1..]].concat().concat();
            let text = self.text_with(&Change::of(others), &[]);
            let is_right = |set: &&Vec<String>| {
                text.as_ref().is_some_and(|text| self.overridden(text, set, wanted).is_some())
            };

            // The rest may need this key, as replicas need brokers. The whole is checked below.
            let ways = arguments_for(edits, self.variant());
            arguments.extend_from_slice(ways.iter().find(is_right).unwrap_or(&ways[0]));
        }

        let set = without_repeats(arguments);
        let (whole, index) = self.overridden(self.text, &set, wanted)?;
        Some((set, whole, index))
    }

    /// The scenario of a text with some arguments of `--set`, if it has the `wanted` variant. It
    /// also returns the index of that.
    fn overridden(
        &self,
        text: &str,
        set: &[String],
        wanted: &Variant,
    ) -> Option<(Scenario, usize)> {
        let (_, whole) = with_overrides(self.whole, text, set).ok()?;
        let whole = whole.with_secrets(&self.own.secrets());
        let index = whole.variants.iter().position(|variant| is_same(variant, wanted))?;
        Some((whole, index))
    }
}

impl Change {
    pub fn of(edits: Vec<Edit>) -> Change {
        Change { edits, alterations: Vec::new(), procedure: None }
    }

    pub fn by(procedure: Procedure) -> Change {
        Change { procedure: Some(procedure), ..Change::of(Vec::new()) }
    }

    /// Whether it makes sense only under the faults of one file.
    pub fn alters_faults(&self) -> bool {
        let is_for_faults = self.procedure.as_ref().is_some_and(|it| !it.is_for_any_fault());
        is_for_faults || !self.alterations.is_empty()
    }

    /// Combines two changes, unless they set the same key.
    pub fn and(&self, other: &Change) -> Option<Change> {
        let is_apart = self.all_edits().all(|edit| {
            other.all_edits().all(|other| {
                other.key != edit.key || other.place.is_of_source() != edit.place.is_of_source()
            })
        });
        if !is_apart {
            return None;
        }

        let procedure = self.procedure.iter().chain(&other.procedure).at_most_one().ok()?.cloned();
        Some(Change {
            edits: [&self.edits[..], &other.edits[..]].concat(),
            alterations: [&self.alterations[..], &other.alterations[..]].concat(),
            procedure,
        })
    }

    fn all_edits(&self) -> impl Iterator<Item = &Edit> {
        self.edits.iter().chain(self.alterations.iter().map(|alteration| &alteration.edit))
    }

    /// Its edits, such as `acks=all for orders` and `retention.ms=600000 in fault 1`.
    fn name(&self, variant: &Variant) -> Vec<Text> {
        let mut parts = Vec::from_iter(self.procedure.iter().map(Procedure::name));
        for edit in &self.edits {
            parts.extend(spellings(edit, variant).iter().map(|it| with_reach(it, edit, variant)));
        }
        for Alteration { fault, edit } in &self.alterations {
            let fields = json!({ "key": edit.key, "value": edit.value, "fault": fault + 1 });
            parts.push(Text::say("change-in-fault", fields));
        }
        without_repeats(parts)
    }

    /// The names of its warnings. It takes the variant without and with this change.
    pub fn caveats(&self, [variant, changed]: [&Variant; 2]) -> Vec<&'static str> {
        let note = |edit: &Edit| edit.clients(variant).find_map(|client| client.note(&edit.key));
        let own = |edit: &Edit| own_caveats(edit, [variant, changed]);
        let of_edits = self.all_edits().flat_map(|edit| own(edit).into_iter().chain(note(edit)));
        without_repeats(of_edits.chain(self.procedure.iter().flat_map(Procedure::caveats).copied()))
    }
}

/// The warnings of an edit that hold in the scenario that has the whole change.
fn own_caveats(edit: &Edit, [variant, changed]: [&Variant; 2]) -> Vec<&'static str> {
    if edit.caveat != Some(RETRY_REPEATS) {
        return Vec::from_iter(edit.caveat);
    }

    let reached = variant.workloads.iter().filter(|it| edit.is_meant_for(it));
    let names = reached.map(|client| &client.name).collect_vec();
    let clients = changed.workloads.iter().filter(|client| names.contains(&&client.name));

    let mut caveats = Vec::new();
    for config in clients.filter_map(Workload::writer_config) {
        if !config.enable_idempotence {
            caveats.push(RETRY_REPEATS);
        } else if config.reuses_sequences() {
            caveats.push("retry-reuses-sequence");
        }
    }
    caveats
}

/// Adds the groups or the topics that an edit changes, unless those are all.
fn with_reach(change: &str, edit: &Edit, variant: &Variant) -> Text {
    if edit.place == Place::Remote {
        return Text::say("change-on-target", json!({ "key": edit.key, "value": edit.value }));
    }

    if variant.point.iter().any(|(axis, _)| edit.is_axis(axis)) {
        return Text::verbatim(change);
    }

    let members = variant.workloads.iter().filter_map(|workload| workload.membership());
    let mut groups = members.map(|member| &member.group);
    if !edit.groups.is_empty() && groups.any(|group| !edit.groups.contains(group)) {
        let fields = json!({ "change": change, "groups": without_repeats(&edit.groups) });
        return Text::say("change-for-groups", fields);
    }

    let topics = variant.topics.iter().map(|topic| &topic.name);
    let reached = topics.filter(|topic| edit.reaches(topic, variant)).collect_vec();
    if (1..variant.topics.len()).contains(&reached.len()) {
        return Text::say("change-for-topics", json!({ "change": change, "topics": reached }));
    }
    Text::verbatim(change)
}

/// Keeps the first of equal items, and their order.
pub(crate) fn without_repeats<T: Hash + Eq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    IndexSet::<T>::from_iter(items).into_iter().collect()
}

/// Whether two variants have the same machines and clients, however their files spell that.
fn is_same(one: &Variant, other: &Variant) -> bool {
    let topics = |variant: &Variant| {
        let effective = variant.topics.iter().map(|topic| {
            let config = topic.effective_config(&variant.cluster.config);
            (topic.partitions, topic.replication_factor, topic.replicas.clone(), config)
        });
        effective.collect_vec()
    };
    (&one.cluster, &one.workloads, &one.mirror, &one.tolerance)
        == (&other.cluster, &other.workloads, &other.mirror, &other.tolerance)
        && topics(one) == topics(other)
}

/// Reduces the document's matrix to one variant.
fn pin_variant(document: &mut DocumentMut, variant: &Variant) -> Option<()> {
    let mut matrix = Table::new();
    for (axis, point) in &variant.point {
        matrix.insert(axis, value(Array::from_iter([point.as_str()])));
    }

    // The implicit axis `acks` concerns only the producers without their own value. A written axis
    // cannot do that, so the value moves into those producers.
    let may_have_acks = |workload: &&mut dyn TableLike| {
        workload.contains_key("acks") || workload.contains_key("properties")
    };
    let has_own_acks = tables(document, "workload").iter().any(may_have_acks);
    if has_own_acks && matrix.contains_key("acks") {
        matrix.remove("acks");
        write_acks(document, variant)?;
    }

    document.insert("matrix", Item::Table(matrix));
    Some(())
}

/// Gives each producer in the document the `acks` that it has in the variant.
fn write_acks(document: &mut DocumentMut, variant: &Variant) -> Option<()> {
    let mut number = 1;
    for workload in tables(document, "workload") {
        if workload.get("kind").and_then(Item::as_str) != Some("produce") {
            continue;
        }

        let program = workload.get("program").and_then(Item::as_str);
        let name = program.map_or_else(|| format!("producer-{number}"), str::to_owned);
        number += workload.get("clients").and_then(Item::as_integer).unwrap_or(1);

        let Some(producer) = variant.workloads.iter().find(|it| it.name == name) else { continue };
        let [mut own, _] = producer.entries(None);
        let acks = value(own.remove("acks")?);
        match property(workload, "acks") {
            Some(in_config) => *in_config = acks,
            None => _ = workload.insert("acks", acks),
        }
    }
    Some(())
}

/// A property in the `config` of a table. TOML reads a name without quotes as nested tables.
pub(crate) fn property<'a>(table: &'a mut dyn TableLike, key: &str) -> Option<&'a mut Item> {
    let mut item = table.get_mut("config")?;
    let path = if item.get(key).is_some() { vec![key] } else { key.split('.').collect() };
    for name in path {
        item = item.as_table_like_mut()?.get_mut(name)?;
    }
    Some(item)
}

/// Adds a fault after the others, so that those keep their numbers.
pub(crate) fn add_fault(document: &mut DocumentMut, fault: Table) -> Option<()> {
    match document.get_mut("fault")? {
        Item::ArrayOfTables(faults) => faults.push(fault),
        inline => inline.as_array_mut()?.push(fault.into_inline_table()),
    }
    Some(())
}

/// The ways to give some edits of one key to `--set`, the most natural first. A key without a
/// prefix changes all places that have it.
fn arguments_for(edits: &[Edit], variant: &Variant) -> Vec<Vec<String>> {
    let natural = edits.iter().flat_map(|edit| spellings(edit, variant)).collect();

    let mut prefixed = Vec::new();
    for edit in edits {
        let prefix = prefix_of(edit.place);
        prefixed.extend(spellings(edit, variant).iter().map(|it| format!("{prefix}{it}")));
    }
    let mut ways = vec![natural, prefixed];
    for has_prefix in [false, true] {
        let of_edits = edits.iter().map(|edit| for_each_subject(edit, has_prefix, variant));
        ways.push(of_edits.concat());
    }
    ways
}

/// An argument for each group that an edit changes, or else for each topic.
fn for_each_subject(edit: &Edit, has_prefix: bool, variant: &Variant) -> Vec<String> {
    let of_group = |group: &String| {
        let own = Edit { groups: vec![group.clone()], ..edit.clone() };
        (format!("group({group})"), own)
    };
    let of_topic = |topic: &String| {
        let own = Edit { topics: vec![topic.clone()], ..edit.clone() };
        (format!("topic({topic})"), own)
    };
    let subjects = match edit.place {
        Place::Cluster | Place::Mirror | Place::Remote => return spellings(edit, variant),
        Place::Consumer if !edit.groups.is_empty() => {
            edit.groups.iter().map(of_group).collect_vec()
        }
        Place::Topic | Place::Producer | Place::Consumer => {
            edit.topics.iter().map(of_topic).collect_vec()
        }
    };

    let prefix = if has_prefix { prefix_of(edit.place) } else { "" };
    let mut arguments = Vec::new();
    for (subject, own) in subjects {
        arguments
            .extend(spellings(&own, variant).iter().map(|it| format!("{subject}.{prefix}{it}")));
    }
    arguments
}

fn prefix_of(place: Place) -> &'static str {
    match place {
        Place::Cluster => "broker.",
        Place::Topic => "topic.",
        Place::Producer => "producer.",
        Place::Consumer => "consumer.",
        Place::Mirror | Place::Remote => "",
    }
}

/// `key=value`, as the user would write it for each library whose clients it changes.
fn spellings(edit: &Edit, variant: &Variant) -> Vec<String> {
    let Edit { key, value, .. } = edit;
    if edit.place == Place::Mirror {
        return vec![format!("mirror.{key}={value}")];
    }
    if edit.place == Place::Remote {
        return vec![format!("{key}={value} on the target")];
    }

    let spellings = edit.clients(variant).map(|client| client.spell(key, value));
    let spellings = spellings.sorted().dedup().collect_vec();
    if spellings.is_empty() || !edit.is_property() {
        return vec![format!("{key}={value}")];
    }
    spellings
}
