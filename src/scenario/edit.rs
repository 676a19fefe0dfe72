//! Applies a change to the text of a scenario, as its author would. The reader of scenarios then
//! checks the result, and settles the defaults that depend on the changed key.

use faultline_config::{ClientProfile, Scope, canonical_name};
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, TableLike, Value, value};

use crate::draft::is_edited_axis;
use crate::overrides::{Subject, targets_of};
use crate::{Role, Sharing, Variant, Workload, output};

/// The number of brokers in a file that names none.
pub(crate) const DEFAULT_BROKERS: u32 = 3;

const AUTO_COMMIT: &str = "enable.auto.commit";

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
    pub fn is_of_source(self) -> bool {
        !matches!(self, Place::Mirror | Place::Remote)
    }

    /// The configuration in which the names of its properties are looked up.
    pub(crate) fn scope(self) -> Scope {
        match self {
            Place::Cluster | Place::Topic | Place::Mirror | Place::Remote => Scope::Broker,
            Place::Producer => Scope::Producer,
            Place::Consumer => Scope::Consumer,
        }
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
    /// The indexes of the `[[workload]]`s that it is not meant for.
    pub spared: Vec<usize>,
    /// Those that it is meant for, but whose group protocol lacks its key.
    pub unsupported: Vec<usize>,
    pub caveat: Option<&'static str>,
}

/// The entries of an array of tables, which a scenario may also write inline.
pub fn tables<'a>(document: &'a mut DocumentMut, name: &str) -> Vec<&'a mut dyn TableLike> {
    document.get_mut(name).map(entries_of).unwrap_or_default()
}

pub(crate) fn entries_of(array: &mut Item) -> Vec<&mut dyn TableLike> {
    match array {
        Item::ArrayOfTables(tables) => tables.iter_mut().map(|table| table as _).collect(),
        Item::Value(Value::Array(all)) => {
            all.iter_mut().filter_map(|it| Some(it.as_inline_table_mut()? as _)).collect()
        }
        _ => Vec::new(),
    }
}

impl Edit {
    pub fn new(place: Place, key: &str, value: &str) -> Edit {
        Edit {
            place,
            key: key.into(),
            value: value.into(),
            topics: Vec::new(),
            groups: Vec::new(),
            spared: Vec::new(),
            unsupported: Vec::new(),
            caveat: None,
        }
    }

    pub(crate) fn concerns(&self, group: &str) -> bool {
        self.groups.is_empty() || self.groups.iter().any(|it| it == group)
    }

    /// Whether it changes this topic or one of its clients. A member has the same settings for all
    /// of its topics.
    pub fn reaches(&self, topic: &str, variant: &Variant) -> bool {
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

    /// The libraries of the clients whose setting this changes.
    pub fn clients<'a>(
        &'a self,
        variant: &'a Variant,
    ) -> impl Iterator<Item = &'static ClientProfile> + 'a {
        variant.workloads.iter().filter(|it| self.is_meant_for(it)).filter_map(Workload::client)
    }

    /// Whether it asks for a new value in this workload.
    pub fn is_meant_for(&self, workload: &Workload) -> bool {
        if self.is_for_output(workload.output().map(|output| output.topic.as_str())) {
            let [own, _] = workload.entries(None);
            let key = output::key_for(Scope::Producer, &self.key);
            return own.get(key.as_str()) != Some(&self.value);
        }

        let place = match workload.role {
            Role::Producer { .. } => Place::Producer,
            Role::Consumer { .. } | Role::GroupMember { .. } | Role::ShareMember { .. } => {
                Place::Consumer
            }
            Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => return false,
        };

        place == self.place
            && workload.membership().is_none_or(|member| self.concerns(&member.group))
            && self.topics.iter().any(|topic| workload.uses(topic))
            && workload.entries(None)[0].get(self.key.as_str()) != Some(&self.value)
    }

    /// Whether it changes the producer of a member that writes to `output`.
    fn is_for_output(&self, output: Option<&str>) -> bool {
        self.place == Place::Producer
            && self.is_property()
            && !output::is_fixed(&self.key)
            && self.topics.iter().any(|topic| Some(topic.as_str()) == output)
    }

    fn has_key(&self, key: &str) -> bool {
        let scope = self.place.scope();
        canonical_name(scope, key) == canonical_name(scope, &self.key)
    }

    /// Whether an axis of `[matrix]` has its key. It then sets that axis, and so changes all topics
    /// or clients.
    pub fn is_axis(&self, axis: &str) -> bool {
        match self.place {
            Place::Mirror => axis.strip_prefix("mirror.") == Some(&self.key),
            place if is_edited_axis(axis) => {
                targets_of(axis).iter().any(|(of_axis, key)| *of_axis == place && self.has_key(key))
            }
            place => place.is_of_source() && self.has_key(axis),
        }
    }

    /// Whether an axis has its key for one of its topics or groups, and would override it there.
    fn includes_axis(&self, axis: &str) -> bool {
        let Some((subject, key)) = Subject::split(axis) else { return false };
        let (key, places) = subject.meaning_of(key);
        let is_general = self.spared.is_empty() && key != "rate";
        is_general
            && subject.is_reached_by(self)
            && places.contains(&self.place)
            && self.has_key(key)
    }

    pub fn apply(&self, document: &mut DocumentMut) -> Option<()> {
        let is_same = |key: &str| self.has_key(key);

        let mut has_set_axis = false;
        for (axis, values) in document["matrix"].as_table_mut()?.iter_mut() {
            has_set_axis |= self.is_axis(&axis);
            if self.is_axis(&axis) || self.includes_axis(&axis) {
                *values = value(Array::from_iter([self.value.as_str()]));
            }
        }
        if has_set_axis {
            return Some(());
        }

        let name = match self.place {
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
            Place::Topic => "topic",
            Place::Producer | Place::Consumer => "workload",
        };

        let pinned = pinned_client(document);
        let brokers = Brokers::of_document(document);
        for (index, table) in tables(document, name).into_iter().enumerate() {
            if !self.is_for(index, table) || !self.is_taken_by(index, table, pinned) {
                continue;
            }

            let is_resized = self.key == "replication-factor" && brokers.resize(table, &self.value);
            if table.contains_key("output") && self.is_property() {
                self.set_in_stage(table)?;
            } else if !is_resized {
                self.set(table, is_same)?;
            }
        }
        Some(())
    }

    /// The indexes of the `[[workload]]`s that a property is for, but that lack it.
    pub(crate) fn left_out(&self, document: &mut DocumentMut) -> Vec<usize> {
        if !self.is_property() || !matches!(self.place, Place::Producer | Place::Consumer) {
            return Vec::new();
        }

        let pinned = pinned_client(document);
        let mut left_out = Vec::new();
        for (index, table) in tables(document, "workload").into_iter().enumerate() {
            if self.is_for(index, table) && !self.is_taken_by(index, table, pinned) {
                left_out.push(index);
            }
        }
        left_out
    }

    /// Whether a `[[topic]]` or a `[[workload]]` is of its kind, its topics and its groups.
    fn is_for(&self, index: usize, table: &dyn TableLike) -> bool {
        let text = |key: &str| table.get(key).and_then(Item::as_str);
        let (is_own_kind, subject) = match (self.place, text("kind")) {
            (Place::Topic, _) => (true, "name"),
            (Place::Producer, kind) => (kind == Some("produce"), "topic"),
            (_, kind) => (matches!(kind, Some("consume" | "share")), "topic"),
        };
        let has_topic =
            |topic: &String| has_text(table.get(subject), topic) || text("output") == Some(topic);

        (is_own_kind || self.is_for_output(text("output")))
            && !self.spared.contains(&index)
            && text("group").is_none_or(|group| self.concerns(group))
            && self.topics.iter().any(has_topic)
    }

    /// Whether a table that it is for has its key.
    fn is_taken_by(
        &self,
        index: usize,
        table: &dyn TableLike,
        pinned: Option<&'static ClientProfile>,
    ) -> bool {
        let text = |key: &str| table.get(key).and_then(Item::as_str);
        let kind_has_it = match text("kind") {
            Some("share") => Sharing::has_key(&self.key),
            Some("consume") => !Sharing::is_own_key(&self.key),
            _ => true,
        };

        let client = text("client").map_or(pinned, ClientProfile::named);
        let library_has_it =
            client.is_none_or(|client| client.has(&self.key) || !self.is_property());

        // A consumer without a group has no keys of members.
        let is_member_key = self.place == Place::Consumer && !self.key.contains('.');
        let lacks_group = is_member_key && !table.contains_key("group");
        let never_ends = self.key == "end" && !table.contains_key("end-at");
        let can_have_it = kind_has_it && library_has_it && !lacks_group && !never_ends;
        can_have_it && !self.unsupported.contains(&index)
    }

    /// Sets a property of one client of a member with `output`, and leaves the other's as it is.
    fn set_in_stage(&self, table: &mut dyn TableLike) -> Option<()> {
        let (_, owners) = output::owners(&self.key);
        let scope = if let [only] = owners[..] { only } else { self.place.scope() };
        let is_only_of_this_client = |key: &str| {
            let (plain, scopes) = output::owners(key);
            scopes == [scope] && self.has_key(plain)
        };
        let own = Edit { key: output::key_for(scope, &self.key), ..self.clone() };
        own.set(table, is_only_of_this_client)
    }

    fn set(&self, table: &mut dyn TableLike, is_same: impl Fn(&str) -> bool) -> Option<()> {
        if self.value == "never" {
            table.remove(&self.key);
            return Some(());
        }

        let overrides_commits = self.key == "commit" && may_commit_by_file(table);
        let config =
            table.entry("config").or_insert(value(InlineTable::new())).as_table_like_mut()?;
        // An application that commits by hand switches automatic commits off.
        let is_same = |key: &str| {
            is_same(key)
                || (self.key == "commit" && canonical_name(Scope::Consumer, key) == AUTO_COMMIT)
        };
        remove_all(config, "", &is_same);
        if overrides_commits {
            config.insert(AUTO_COMMIT, value(self.value == "automatic"));
        }

        let typed = match self.value.parse::<Value>() {
            _ if self.key == "defects" => Value::Array(Array::new()),
            Ok(number @ (Value::Integer(_) | Value::Boolean(_))) => number,
            Ok(list @ Value::Array(_)) if !self.is_property() => list,
            Ok(number @ Value::Float(_)) if self.key == "rate" => number,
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

/// The first library of the axis `client`.
fn pinned_client(document: &DocumentMut) -> Option<&'static ClientProfile> {
    let values = document.get("matrix")?.get("client")?.as_array()?;
    ClientProfile::named(values.get(0)?.as_str()?)
}

/// Whether a workload may get `enable.auto.commit` from its `properties`, where no edit can remove
/// it.
fn may_commit_by_file(workload: &dyn TableLike) -> bool {
    let text = |key: &str| workload.get(key).and_then(Item::as_str);
    let client = text("client").and_then(ClientProfile::named);
    workload.contains_key("properties")
        && text("kind") == Some("consume")
        && client.is_none_or(|client| client.has(AUTO_COMMIT))
}

/// The brokers on which replicas can be placed.
pub struct Brokers {
    pub count: u32,
    /// They are used in turn. It is empty if there are no racks.
    pub racks: Vec<String>,
}

impl Brokers {
    fn of_document(document: &DocumentMut) -> Brokers {
        let key = |name| document.get("cluster")?.get(name);
        let count = key("brokers").and_then(Item::as_integer).and_then(|it| it.try_into().ok());
        let racks = key("racks").and_then(Item::as_array).into_iter().flatten();
        Brokers {
            count: count.unwrap_or(DEFAULT_BROKERS),
            racks: racks.filter_map(Value::as_str).map(str::to_owned).collect(),
        }
    }

    fn rack_of(&self, broker: u32) -> Option<&String> {
        self.racks.get((broker as usize).checked_sub(1)?.checked_rem(self.racks.len())?)
    }

    /// Whether a broker is in the rack of one of the `replicas`.
    pub fn shares_rack(&self, broker: u32, replicas: &[u32]) -> bool {
        let rack = self.rack_of(broker);
        rack.is_some() && replicas.iter().any(|other| self.rack_of(*other) == rack)
    }

    /// The broker for one more replica: the next after the last, in another rack if there is one.
    pub fn next_after(&self, replicas: &[u32]) -> Option<u32> {
        let last = *replicas.last()?;
        let in_turn = (0..self.count).map(|step| last.wrapping_add(step) % self.count + 1);
        let free = in_turn.filter(|broker| !replicas.contains(broker));
        free.min_by_key(|broker| self.shares_rack(*broker, replicas))
    }

    /// Gives each list in the `replicas` of a topic the length `factor`. The listed replicas stay
    /// where they are, so that the same faults hit them. Returns false if that is not possible.
    fn resize(&self, topic: &mut dyn TableLike, factor: &str) -> bool {
        let Some(lists) = topic.get("replicas").and_then(Item::as_array) else { return false };
        let Ok(factor) = factor.parse::<usize>() else { return false };

        let mut resized = Vec::new();
        for list in lists {
            let ids = list.as_array().into_iter().flatten().filter_map(Value::as_integer);
            let mut replicas = Vec::from_iter(ids.map(|id| id as u32).take(factor));
            while replicas.len() < factor {
                let Some(next) = self.next_after(&replicas) else { return false };
                replicas.push(next);
            }
            resized.push(replicas);
        }

        topic.insert("replicas", replicas_item(&resized));
        topic.remove("replication-factor");
        true
    }
}

/// The value of a topic's `replicas`.
pub fn replicas_item(lists: &[Vec<u32>]) -> Item {
    let list = |replicas: &Vec<u32>| Array::from_iter(replicas.iter().map(|id| i64::from(*id)));
    value(Array::from_iter(lists.iter().map(list)))
}

/// Whether an item is this text, or a list that has it.
pub fn has_text(item: Option<&Item>, text: &str) -> bool {
    let Some(item) = item else { return false };
    match item.as_array() {
        Some(list) => list.iter().any(|value| value.as_str() == Some(text)),
        None => item.as_str() == Some(text),
    }
}

/// Removes the properties that match. TOML reads a name with dots and without quotes as nested
/// tables.
pub(crate) fn remove_all(config: &mut dyn TableLike, prefix: &str, matches: &dyn Fn(&str) -> bool) {
    for key in Vec::from_iter(config.iter().map(|(key, _)| key.to_owned())) {
        match config.get_mut(&key).and_then(Item::as_table_like_mut) {
            Some(nested) => remove_all(nested, &format!("{prefix}{key}."), matches),
            None if matches(&format!("{prefix}{key}")) => _ = config.remove(&key),
            None => {}
        }
    }
}
