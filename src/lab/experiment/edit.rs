//! A change that an experiment tries: edits of a scenario's text, and a procedure.

pub use faultline_scenario::edit::{Edit, Place, tables};
use faultline_scenario::{Scenario, Variant, Workload};
use faultline_verdict::Text;
use itertools::Itertools as _;
use serde_json::json;
use toml_edit::{Array, DocumentMut, Item, Table, value};

use super::schedule::Procedure;

/// Edits that are tried together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub edits: Vec<Edit>,
    pub procedure: Option<Procedure>,
    /// The number of candidates that it combines.
    pub parts: usize,
}

impl Change {
    pub fn of(edits: Vec<Edit>) -> Change {
        Change { edits, procedure: None, parts: 1 }
    }

    /// Combines two changes, unless they set the same key.
    pub fn and(&self, other: &Change) -> Option<Change> {
        let is_apart = self.edits.iter().all(|edit| {
            other.edits.iter().all(|other| {
                other.key != edit.key || other.place.is_of_source() != edit.place.is_of_source()
            })
        });
        if !is_apart {
            return None;
        }

        let procedure = self.procedure.iter().chain(&other.procedure).at_most_one().ok()?.cloned();
        Some(Change {
            procedure,
            edits: [&self.edits[..], &other.edits[..]].concat(),
            parts: self.parts + other.parts,
        })
    }

    pub fn is_combined(&self) -> bool {
        self.parts > 1
    }

    /// `acks=all and replication.factor=3`. A client's key has the name that its library gives it.
    pub fn name(&self, variant: &Variant) -> Text {
        let edits = self.edits.iter().flat_map(|edit| spellings(edit, variant));
        let mut parts = Vec::new();
        for part in self.procedure.iter().map(Procedure::name).chain(edits) {
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        Text::joined(&parts, "and")
    }

    pub fn caveats(&self, variant: &Variant) -> Vec<&'static str> {
        let note = |edit: &Edit| edit.clients(variant).find_map(|client| client.note(&edit.key));
        self.edits
            .iter()
            .flat_map(|edit| edit.caveat.into_iter().chain(note(edit)))
            .chain(self.procedure.iter().map(Procedure::caveat))
            .dedup()
            .collect()
    }

    /// Whether it sets a key that all clients have, but not in every client of this workload. The
    /// name of the change does not show that.
    pub fn misses(&self, workload: &Workload) -> bool {
        // A scenario cannot give such a key to the producer of a member's `output`.
        let has_output = workload.membership().is_some_and(|member| member.output.is_some());
        let gets = |key: &str| {
            workload.client().is_some_and(|library| library.has(key))
                && self.edits.iter().any(|edit| edit.key == key && edit.is_meant_for(workload))
        };

        let mut shared = self.edits.iter().filter(|edit| edit.has_shared_key());
        shared.any(|edit| has_output || !gets(&edit.key))
    }

    /// The changed topics, or nothing if the change concerns all.
    pub fn topics(&self, variant: &Variant) -> Vec<String> {
        let is_changed = |name: &&String| self.edits.iter().any(|it| it.reaches(name, variant));
        let changed: Vec<String> =
            variant.topics.iter().map(|topic| &topic.name).filter(is_changed).cloned().collect();
        if changed.len() < variant.topics.len() { changed } else { Vec::new() }
    }

    /// Returns the changed text and its scenario. `original` has one variant of `text`, and so has
    /// the result. Returns `None` if the result is invalid or the same.
    pub fn apply(&self, text: &str, original: &Scenario) -> Option<(String, Scenario)> {
        // The opening comment belongs to the first table, which may be replaced below.
        let lines = text.split_inclusive('\n').take_while(|line| line.starts_with('#'));
        let (claim, body) = text.split_at(lines.map(str::len).sum());
        let mut document: DocumentMut = body.parse().ok()?;
        document.remove("expect");
        Self::pin_variant(&mut document, original)?;

        for edit in &self.edits {
            edit.apply(&mut document)?;
        }
        if let Some(procedure) = &self.procedure {
            procedure.apply(&mut document)?;
        }

        let text = format!("{claim}{document}");
        let scenario = faultline_scenario::parse(&original.name, &original.file, &text).ok()?;
        let new = &scenario.variants[0];
        let old = &original.variants[0];
        let is_same = (&new.cluster, &new.topics, &new.workloads)
            == (&old.cluster, &old.topics, &old.workloads)
            && new.mirror == old.mirror;
        let is_only_procedure = self.procedure.is_some() && self.edits.is_empty();
        if is_same && !is_only_procedure {
            return None;
        }
        Some((text, scenario))
    }

    /// Reduces the document's matrix to the one variant of `original`.
    fn pin_variant(document: &mut DocumentMut, original: &Scenario) -> Option<()> {
        let mut matrix = Table::new();
        for (axis, point) in &original.variants[0].point {
            matrix.insert(axis, value(Array::from_iter([point.as_str()])));
        }

        // The implicit axis `acks` concerns only the producers without their own value. A written
        // axis cannot do that, so the value moves into those producers.
        let has_own_acks =
            tables(document, "workload").iter().any(|workload| workload.contains_key("acks"));
        if has_own_acks && matrix.contains_key("acks") {
            let axis = matrix.remove("acks")?;
            let acks = axis.as_array()?.get(0)?.as_str()?;
            for workload in tables(document, "workload") {
                let is_transactional =
                    workload.get("config").is_some_and(|it| it.get("transactional.id").is_some());
                let has_default = is_transactional || workload.contains_key("client");
                if workload.get("kind").and_then(Item::as_str) == Some("produce") && !has_default {
                    workload.entry("acks").or_insert(value(acks));
                }
            }
        }

        document.insert("matrix", Item::Table(matrix));
        Some(())
    }
}

/// Adds a fault after the others, so that those keep their numbers.
pub(crate) fn add_fault(document: &mut DocumentMut, fault: Table) -> Option<()> {
    match document.get_mut("fault")? {
        Item::ArrayOfTables(faults) => faults.push(fault),
        inline => inline.as_array_mut()?.push(fault.into_inline_table()),
    }
    Some(())
}

/// `key=value`, as the user would write it for each library whose clients it changes.
fn spellings(edit: &Edit, variant: &Variant) -> Vec<Text> {
    let Edit { key, value, .. } = edit;
    if edit.place == Place::Mirror {
        return vec![Text::verbatim(format!("mirror.{key}={value}"))];
    }
    if edit.place == Place::Remote {
        return vec![Text::say("change-on-target", json!({ "key": key, "value": value }))];
    }

    let spellings = edit.clients(variant).map(|client| client.spell(key, value));
    let spellings = spellings.sorted().dedup().map(Text::verbatim).collect_vec();
    if spellings.is_empty() || !edit.is_property() {
        let key = key.replace("replication-factor", "replication.factor");
        return vec![Text::verbatim(format!("{key}={value}"))];
    }
    spellings
}
