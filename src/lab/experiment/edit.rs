//! Applies a change to the text of a scenario, as its author would. The reader of scenarios then
//! checks the result, and settles the defaults that depend on the changed key.

use faultline_config::{ClientProfile, Scope, canonical_name, scopes_of};
use faultline_scenario::{Role, Scenario, Sharing, Variant, Workload};
use faultline_verdict::Text;
use itertools::Itertools as _;
use serde_json::json;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, TableLike, Value, value};

use super::schedule::Procedure;

/// The table that a key belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    Cluster,
    Topic,
    Producer,
    Consumer,
    Mirror,
    /// The brokers of the mirror's target.
    Remote,
}

impl Place {
    fn is_of_source(self) -> bool {
        !matches!(self, Place::Mirror | Place::Remote)
    }
}

/// Sets one key. A key with a dot is a property of Kafka, and any other key is one of scenario
/// files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Edit {
    pub place: Place,
    pub key: String,
    pub value: String,
    /// The topics that are changed, or whose clients are.
    pub topics: Vec<String>,
    /// The groups whose members are changed. If there is none, all consumers of the topics are.
    pub groups: Vec<String>,
    pub caveat: Option<&'static str>,
}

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
        let edits = self.edits.iter().flat_map(|edit| edit.spellings(variant));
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

/// The entries of an array of tables, which a scenario may also write inline.
pub fn tables<'a>(document: &'a mut DocumentMut, name: &str) -> Vec<&'a mut dyn TableLike> {
    match document.get_mut(name) {
        Some(Item::ArrayOfTables(tables)) => tables.iter_mut().map(|table| table as _).collect(),
        Some(Item::Value(Value::Array(all))) => {
            all.iter_mut().filter_map(|it| Some(it.as_inline_table_mut()? as _)).collect()
        }
        _ => Vec::new(),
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

impl Edit {
    pub fn new(place: Place, key: &str, value: &str) -> Edit {
        Edit {
            place,
            key: key.into(),
            value: value.into(),
            topics: Vec::new(),
            groups: Vec::new(),
            caveat: None,
        }
    }

    fn concerns(&self, group: &str) -> bool {
        self.groups.is_empty() || self.groups.iter().any(|it| it == group)
    }

    /// Whether it changes this topic or one of its clients. A member has the same settings for all
    /// of its topics.
    fn reaches(&self, topic: &str, variant: &Variant) -> bool {
        let is_named = self.topics.iter().any(|it| it == topic);
        let is_changed_reader = |workload: &Workload| {
            workload.has_topic(topic)
                && workload.membership().is_some_and(|member| self.concerns(&member.group))
                && self.topics.iter().any(|named| workload.has_topic(named))
        };

        match self.place {
            Place::Cluster | Place::Mirror | Place::Remote => false,
            Place::Topic | Place::Producer => is_named,
            Place::Consumer => is_named || variant.workloads.iter().any(is_changed_reader),
        }
    }

    /// Whether the key is a property of Kafka, and not a key of scenario files.
    pub fn is_property(&self) -> bool {
        self.key.contains('.') || ["retries", "acks"].contains(&self.key.as_str())
    }

    /// Whether it gives clients a key that both producers and consumers have.
    fn has_shared_key(&self) -> bool {
        let scopes = scopes_of(&self.key);
        matches!(self.place, Place::Producer | Place::Consumer)
            && scopes.contains(&Scope::Producer)
            && scopes.contains(&Scope::Consumer)
    }

    /// `key=value`, as the user would write it for each library whose clients it changes.
    fn spellings(&self, variant: &Variant) -> Vec<Text> {
        let Edit { key, value, .. } = self;
        if self.place == Place::Mirror {
            return vec![Text::verbatim(format!("mirror.{key}={value}"))];
        }
        if self.place == Place::Remote {
            return vec![Text::say("change-on-target", json!({ "key": key, "value": value }))];
        }

        let spellings = self.clients(variant).map(|client| client.spell(key, value));
        let spellings = spellings.sorted().dedup().map(Text::verbatim).collect_vec();
        if spellings.is_empty() || !self.is_property() {
            let key = key.replace("replication-factor", "replication.factor");
            return vec![Text::verbatim(format!("{key}={value}"))];
        }
        spellings
    }

    /// The libraries of the clients whose setting this changes.
    fn clients<'a>(
        &'a self,
        variant: &'a Variant,
    ) -> impl Iterator<Item = &'static ClientProfile> + 'a {
        variant.workloads.iter().filter(|it| self.is_meant_for(it)).filter_map(Workload::client)
    }

    /// Whether it asks for a new value in this workload.
    fn is_meant_for(&self, workload: &Workload) -> bool {
        let place = match workload.role {
            Role::Producer { .. } => Place::Producer,
            Role::Consumer { .. } | Role::GroupMember { .. } | Role::ShareMember { .. } => {
                Place::Consumer
            }
            Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => return false,
        };

        let [own, _] = workload.entries(None);
        place == self.place
            && workload.membership().is_none_or(|member| self.concerns(&member.group))
            && self.topics.iter().any(|topic| workload.uses(topic))
            && own.get(self.key.as_str()) != Some(&self.value)
    }

    pub fn apply(&self, document: &mut DocumentMut) -> Option<()> {
        let scope = match self.place {
            Place::Cluster | Place::Topic | Place::Mirror | Place::Remote => Scope::Broker,
            Place::Producer => Scope::Producer,
            Place::Consumer => Scope::Consumer,
        };
        let is_same = |key: &str| canonical_name(scope, key) == canonical_name(scope, &self.key);

        let matrix = document["matrix"].as_table_mut()?;
        let is_axis = |axis: &str| match self.place {
            Place::Mirror => axis.strip_prefix("mirror.") == Some(&self.key),
            place => place.is_of_source() && is_same(axis),
        };
        if let Some((_, values)) = matrix.iter_mut().find(|(axis, _)| is_axis(axis)) {
            *values = value(Array::from_iter([self.value.as_str()]));
            return Some(());
        }

        let pinned = matrix
            .get("client")
            .and_then(|values| Some(values.as_array()?.get(0)?.as_str()?.to_owned()));
        let (name, kind, subject) = match self.place {
            Place::Cluster => {
                let cluster = document.entry("cluster").or_insert(Item::Table(Table::new()));
                return self.set(cluster.as_table_like_mut()?, is_same);
            }
            Place::Mirror => {
                let mirror = document.get_mut("mirror")?.as_table_like_mut()?;
                return self.set(mirror, |key| key == self.key);
            }
            Place::Remote => {
                return self.set(document.get_mut("remote")?.as_table_like_mut()?, is_same);
            }
            Place::Topic => ("topic", None, "name"),
            Place::Producer => ("workload", Some("produce"), "topic"),
            Place::Consumer => ("workload", Some("consume"), "topic"),
        };

        for table in tables(document, name) {
            let text = |key: &str| table.get(key).and_then(Item::as_str);
            let own_kind = match text("kind") {
                Some("share") if Sharing::has_key(&self.key) => Some("consume"),
                Some("share") => None,
                Some("consume") if Sharing::is_own_key(&self.key) => continue,
                other => other,
            };
            if own_kind != kind {
                continue;
            }

            let matches_group = text("group").is_none_or(|group| self.concerns(group));
            let matches_topic = self
                .topics
                .iter()
                .any(|topic| has_text(table.get(subject), topic) || text("output") == Some(topic));
            let client = text("client").or(pinned.as_deref()).and_then(ClientProfile::named);
            let is_supported =
                client.is_none_or(|client| client.has(&self.key) || !self.is_property());
            // A consumer without a group has no keys of members.
            let is_member_key = self.place == Place::Consumer && !self.key.contains('.');
            let lacks_group = is_member_key && !table.contains_key("group");
            if matches_group && matches_topic && is_supported && !lacks_group {
                self.set(table, is_same)?;
            }
        }
        Some(())
    }

    fn set(&self, table: &mut dyn TableLike, is_same: impl Fn(&str) -> bool) -> Option<()> {
        if self.key == "replication-factor" {
            let partitions = table
                .remove("replicas")
                .and_then(|replicas| Some(replicas.as_array()?.len() as i64));
            if let Some(partitions) = partitions {
                table.insert("partitions", value(partitions));
            }
        }

        // Each added broker needs a rack if the others have one.
        if self.key == "brokers"
            && let Some(racks) = table.get_mut("racks").and_then(Item::as_array_mut)
        {
            for broker in racks.len() + 1..=self.value.parse().ok()? {
                racks.push(format!("rack-of-{broker}"));
            }
        }

        if self.value == "never" {
            table.remove(&self.key);
            return Some(());
        }

        let config =
            table.entry("config").or_insert(value(InlineTable::new())).as_table_like_mut()?;
        // An application that commits by hand switches automatic commits off.
        let is_same = |key: &str| {
            is_same(key)
                || (self.key == "commit"
                    && canonical_name(Scope::Consumer, key) == "enable.auto.commit")
        };
        remove_all(config, "", &is_same);

        let typed = match self.value.parse::<Value>() {
            _ if self.key == "defects" => Value::Array(Array::new()),
            Ok(number @ (Value::Integer(_) | Value::Boolean(_))) => number,
            Ok(_) | Err(_) => Value::from(self.value.as_str()),
        };
        if self.key.contains('.') || self.key == "retries" {
            config.insert(&self.key, value(typed));
        } else {
            table.insert(&self.key, value(typed));
        }
        Some(())
    }
}

/// Whether an item is this text, or a list that has it.
fn has_text(item: Option<&Item>, text: &str) -> bool {
    let Some(item) = item else { return false };
    match item.as_array() {
        Some(list) => list.iter().any(|value| value.as_str() == Some(text)),
        None => item.as_str() == Some(text),
    }
}

/// Removes the properties that match. TOML reads a name with dots and without quotes as nested
/// tables.
fn remove_all(config: &mut dyn TableLike, prefix: &str, matches: &dyn Fn(&str) -> bool) {
    for key in Vec::from_iter(config.iter().map(|(key, _)| key.to_owned())) {
        match config.get_mut(&key).and_then(Item::as_table_like_mut) {
            Some(nested) => remove_all(nested, &format!("{prefix}{key}."), matches),
            None if matches(&format!("{prefix}{key}")) => _ = config.remove(&key),
            None => {}
        }
    }
}
