//! Recognizes each file, and collects what the inputs say. `complete` fills in the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use faultline_config::Scope;
use faultline_scenario::FileKind;
use faultline_scenario::settings::{self, Property, Refusal, Sorter, is_among, listed, yaml};
use itertools::Itertools as _;

use crate::{
    CHECKED, Config, Doubt, DoubtKind, Error, Inventory, Known, Node, NodeId, Origin, Platform,
    Role, Storage, Topic, compose, foreign, listing, strimzi, variables,
};

pub(crate) type Nodes = BTreeMap<NodeId, Node>;

/// Returns the node with this id, which is added if it is new.
pub(crate) fn node(nodes: &mut Nodes, id: NodeId) -> &mut Node {
    nodes.entry(id).or_insert_with(|| Node::new(id))
}

/// What the inputs have said so far.
#[derive(Default)]
pub(crate) struct Draft {
    /// The result so far. It lacks the release, the nodes and the brokers' settings, which come
    /// from the other fields.
    pub inventory: Inventory,
    /// The file that is being read, and its keys that set nothing.
    pub place: String,
    pub sorter: Sorter,
    pub brokers: Nodes,
    pub controllers: Nodes,
    /// An input that names every broker, with their ids.
    pub roster: Option<(String, BTreeSet<NodeId>)>,
    /// The controllers whose own settings say that they are no brokers.
    pub dedicated: BTreeSet<NodeId>,
    /// The brokers whose own settings have no `broker.rack`, by their ids if those are known.
    pub rackless: BTreeSet<Option<NodeId>>,
    /// Some node is both a broker and a controller.
    pub is_combined: bool,
    /// The numbers of addresses in `controller.quorum.bootstrap.servers` and of ZooKeeper's
    /// servers.
    pub quorum_size: usize,
    pub zookeepers: usize,
    pub zookeepers_origin: Origin,
    pub zookeeper_storage: Storage,
    /// The running nodes that fetch the metadata log without a vote. They are brokers, or else
    /// future voters.
    pub observers: BTreeSet<NodeId>,
    /// The observers that have stopped fetching. It is `None` without the quorum's table.
    pub silent_observers: Option<BTreeSet<NodeId>>,
    pub has_all_voters: bool,
    pub has_all_topics: bool,
    pub has_settings: bool,
    /// The first input that names each broker.
    pub named_by: BTreeMap<NodeId, String>,
    /// The last node that has each address in its `advertised.listeners`.
    advertisers: BTreeMap<String, NodeId>,
    /// The value that was first stated for each subject, with the input that stated it.
    claims: BTreeMap<String, (String, String)>,
    pub contradiction: Option<String>,
    /// The date of the file that is being read, and those of the inputs that show the cluster's
    /// state.
    pub date: Option<u64>,
    pub state_dates: BTreeSet<u64>,
    /// The settings of each node, with its name for messages.
    pub configs: Vec<(String, Config)>,
    /// The names of those among them that are only controllers.
    pub non_brokers: BTreeSet<String>,
    /// Each version that an input names, with its kind of sign, and words for that sign.
    pub versions: BTreeSet<(Sign, String, String)>,
    /// A service that mounts its `server.properties`, which must then be given too.
    pub mounting_service: Option<String>,
    /// The topics of `KAFKA_CREATE_TOPICS`, by their names.
    pub created_topics: BTreeMap<String, compose::Created>,
    pub strimzi: strimzi::Resources,
    pub plan: Vec<listing::PlannedMove>,
}

/// What a version is known from. The most reliable sign comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sign {
    Cluster,
    /// An operator of Kubernetes runs exactly the version that its resource names.
    Resource,
    Software,
    Protocol,
}

const EXPECTED: &str = "Give the output of `kafka-topics --describe`, or use --bootstrap-server. \
    Faultline also reads server.properties, a Compose file, Strimzi's resources and more: see \
    `faultline help assess.md`";
const CLIENT_HINT: &str = "these are the settings of a client. Give the file with --producer";

/// `server` reads these keys itself.
const SHAPE: &str = "broker.rack controller.quorum.voters controller.quorum.bootstrap.servers \
     metadata.log.dir log.dir";

const COMPOSE: &str = "Compose file";
const STRIMZI: &str = "Strimzi's resources";
const PROPERTIES: &str = "server.properties";

/// Whether no verdict can be given without the value of a setting.
pub(crate) fn is_needed(key: &str) -> bool {
    is_among(CHECKED, key) || is_among("flush.* log.flush.interval.* eligible.leader.*", key)
}

/// Whether a line of YAML that could be parsed is certainly whole. A number or a word may have lost
/// its last letters.
fn ends_its_value(line: &str) -> bool {
    !line.contains('#')
        && ["}", "]", "\"", "'", ": true", ": false"].iter().any(|end| line.ends_with(end))
}

impl Draft {
    pub fn read_cluster(&mut self, path: &Path) -> Result<(), Error> {
        self.read_file(path, |draft, text, whole| {
            draft.note_filters(whole);
            let kind = draft.recognize(text, whole)?;
            let last = whole.rsplit('\n').next().unwrap_or(whole).trim();
            // JSON shows its own end, and so does the last column of a listing.
            let shows_end = text.trim_start().starts_with('{')
                || listing::is_whole(text)
                || (kind == STRIMZI && ends_its_value(last));
            if !last.is_empty() && !shows_end {
                // A tool ends its last line, but a person often does not.
                let is_edited = [COMPOSE, STRIMZI, PROPERTIES].contains(&kind);
                draft.doubt_of_kind(
                    if is_edited { DoubtKind::MayContinue } else { DoubtKind::Unclear },
                    "the last line has no line break, so the file may be cut off. If it is whole, \
                     add one.",
                );
            }
            Ok(kind)
        })
    }

    pub fn read_producer(&mut self, path: &Path) -> Result<(), Error> {
        self.read_file(path, |draft, _, whole| {
            draft.producer(whole).map(|()| "producer's settings")
        })
    }

    /// Opens a file, and adds it to the sources. `read` gets the text without its comments and with
    /// them, and returns what the file is.
    fn read_file(
        &mut self,
        path: &Path,
        read: impl FnOnce(&mut Draft, &str, &str) -> Result<&'static str, Refusal>,
    ) -> Result<(), Error> {
        self.place = path.display().to_string();
        self.sorter = Sorter::default();
        let whole = FileKind::of_settings(path)
            .read(path)
            .map_err(|error| Error(format!("{} cannot be read: {error}", self.place)))?;
        self.date =
            path.metadata().and_then(|file| file.modified()).ok().and_then(crate::unix_seconds);
        self.inventory.dated = self.inventory.dated.max(self.date);

        // A comment becomes an empty line, so that the other lines keep their numbers.
        let whole = settings::with_line_feeds(&whole);
        let lines = whole.lines();
        let text =
            lines.map(|line| if line.trim_start().starts_with('#') { "" } else { line }).join("\n");

        let kind = read(self, &text, &whole);
        let kind = kind.map_err(|refusal| Error(format!("{}, {refusal}", self.place)))?;
        self.inventory.sources.push(format!("{} ({kind})", self.place));
        self.inventory.notes.extend(self.sorter.notes(&self.place));
        Ok(())
    }

    /// Notes that the file is not understood well enough for a gate to pass.
    pub fn doubt(&mut self, text: impl std::fmt::Display) {
        self.doubt_of_kind(DoubtKind::Unclear, text);
    }

    /// Like [`Draft::doubt`], with a line number. The line is no part of the reason, so a
    /// comparison recognizes a doubt that has moved.
    pub fn doubt_in_line(&mut self, line: usize, text: impl std::fmt::Display) {
        let place = format!("{}, line {line}", self.place);
        self.inventory.unclear.push(Doubt::unclear(Some(place), text.to_string()));
    }

    /// Notes that a value which the verdict needs is a variable.
    pub fn unresolved(&mut self, key: &str) {
        let step = match self.inventory.platform {
            Platform::Compose { .. } => compose::RESOLVE,
            Platform::Strimzi { .. } => "Give the output of `kubectl get -o yaml`",
            Platform::Tools => "Fill it in, or read the cluster with --bootstrap-server",
        };
        self.doubt_of_kind(DoubtKind::Unresolved, format!("`{key}` is a variable. {step}."));
    }

    pub fn doubt_of_kind(&mut self, kind: DoubtKind, text: impl std::fmt::Display) {
        let doubt = Doubt { file: Some(self.place.clone()), reason: text.to_string(), kind };
        if !self.inventory.unclear.contains(&doubt) {
            self.inventory.unclear.push(doubt);
        }
    }

    pub fn note(&mut self, text: impl std::fmt::Display) {
        let notes = &mut self.inventory.notes;
        let end = format!(": {text}");
        // The files of several brokers mostly get the same note.
        match notes.iter_mut().find(|note| note.ends_with(&end)) {
            Some(same) if same.ends_with(&format!("{}{end}", self.place)) => {}
            Some(same) => same.insert_str(same.len() - end.len(), &format!(", {}", self.place)),
            None => notes.push(format!("{}{end}", self.place)),
        }
    }

    /// Returns the modelled settings. The values of all others are dropped here.
    pub fn sort(&mut self, scope: Scope, entries: Vec<Property>) -> Result<Config, Refusal> {
        for entry in &entries {
            if is_needed(&entry.key) && entry.value.contains('$') {
                self.unresolved(&entry.key);
            }
        }
        self.sorter.sort(scope, entries)
    }

    /// Notes what an input says about a subject. Two inputs must not say different things.
    pub fn claim(&mut self, source: &str, subject: String, value: String) {
        match self.claims.get(&subject) {
            None => drop(self.claims.insert(subject, (value, source.to_owned()))),
            Some((known, _)) if *known == value => {}
            Some((known, first)) => {
                self.contradiction.get_or_insert(format!(
                    "the inputs differ on {subject}: {first} has {known}, and {source} has \
                     {value}. Give only the input that is true now"
                ));
            }
        }
    }

    pub fn add_broker(&mut self, source: &str, id: NodeId) -> &mut Node {
        self.named_by.entry(id).or_insert_with(|| source.to_owned());
        node(&mut self.brokers, id)
    }

    /// States that these nodes are all voters.
    pub fn name_voters(&mut self, source: &str, ids: Vec<NodeId>) {
        self.claim(source, "the voters".to_owned(), listed(ids.iter().sorted()));
        self.has_all_voters = true;
        for id in ids {
            node(&mut self.controllers, id);
        }
    }

    /// Takes over what a snapshot or a running cluster has read. Assumptions are made again, with
    /// all inputs.
    pub fn adopt(&mut self, name: &str, other: Inventory) {
        self.date = other.dated.or(self.date);
        if other.brokers.is_read() {
            self.close_roster(name, other.brokers.iter().map(|broker| broker.id).collect());
        }
        if other.controllers.is_read() && !other.controllers.is_empty() {
            self.name_voters(name, other.controllers.iter().map(|voter| voter.id).collect());
        }

        let roles = other
            .brokers
            .iter()
            .map(|broker| (broker, Role::Broker))
            .chain(other.controllers.iter().map(|voter| (voter, Role::Controller)));
        for (new, role) in roles.filter(|(new, _)| new.origin == Origin::Read) {
            let known = self.add_node(name, new.id, role, new.rack.clone().filter(Known::is_read));
            known.state = new.state.clone();
            known.is_unreachable = new.is_unreachable;
            known.storage = known.storage.max(new.storage);
        }

        let sign = if other.kafka.is_read() { Sign::Cluster } else { Sign::Protocol };
        if !other.kafka.is_empty() {
            self.versions.insert((sign, other.kafka.value, name.to_owned()));
        }
        self.has_settings |= other.config.is_read();
        self.has_all_topics |= other.topics.is_read();
        self.configs.push((name.to_owned(), other.config.value));
        self.add_topics(name, other.topics.value.into_iter().filter(|topic| !topic.is_assumed()));

        let own = &mut self.inventory;
        own.client = other.client;
        own.producer = other.producer;
        own.active_controller = other.active_controller;
        own.is_quorum_silent = other.is_quorum_silent;
        own.groups = other.groups.or(own.groups.take());
        own.lacks_racks |= other.lacks_racks;
        own.sources.extend(other.sources);
        own.notes.extend(other.notes);
        own.filters.extend(other.filters);
        own.unclear.extend(other.unclear);
    }

    /// Adds a broker or a controller. A rack that was read replaces an assumed one.
    pub fn add_node(
        &mut self,
        source: &str,
        id: NodeId,
        role: Role,
        rack: Option<Known<String>>,
    ) -> &mut Node {
        if let Some(rack) = rack.as_ref().filter(|rack| rack.is_read()) {
            self.claim(source, format!("the rack of node {id}"), rack.value.clone());
        }
        let known = if role == Role::Broker {
            self.add_broker(source, id)
        } else {
            node(&mut self.controllers, id)
        };
        known.rack = known.rack.take().into_iter().chain(rack).min_by_key(|rack| rack.origin);
        known
    }

    /// Adds listed topics and their brokers. Of two listings that agree, the one that shows more
    /// settings is kept.
    pub fn add_topics(&mut self, source: &str, topics: impl IntoIterator<Item = Topic>) {
        if let Some(date) = self.date {
            self.state_dates.insert(date);
        }

        let mut index = BTreeMap::from_iter(
            self.inventory.topics.iter().map(|topic| topic.name.clone()).zip(0..),
        );
        for topic in topics {
            self.claim_topic(source, &topic);
            let all = &mut self.inventory.topics;
            let at = *index.entry(topic.name.clone()).or_insert(all.len());
            match all.get_mut(at) {
                Some(known) if topic.config.origin < known.config.origin => *known = topic,
                Some(_) => {}
                None => all.push(topic),
            }
        }
    }

    fn claim_topic(&mut self, source: &str, Topic { name, config, partitions, .. }: &Topic) {
        for (key, value) in config.iter() {
            self.claim(source, format!("`{key}` of {name}"), value.clone());
        }
        if config.is_read() {
            self.claim(
                source,
                format!("the keys that {name} sets"),
                format!("[{}]", listed(config.keys())),
            );
        }

        self.claim(source, format!("the partitions of {name}"), partitions.len().to_string());
        for (number, partition) in partitions.iter().enumerate() {
            let replicas = listed(&partition.replicas);
            let isr = listed(partition.serving().iter().sorted());
            let leader = partition.leader.map_or("none".to_owned(), |id| id.to_string());
            self.claim(
                source,
                format!("{name}-{number}"),
                format!("leader {leader} and ISR [{isr}] of [{replicas}]"),
            );
            for id in &partition.replicas {
                self.add_broker(source, *id);
            }
        }
    }

    /// States that the cluster has only these brokers.
    pub fn close_roster(&mut self, source: &str, ids: BTreeSet<NodeId>) {
        // A running cluster may not show a broker that is down and has no replica, so the longer
        // list counts.
        if self.roster.as_ref().is_none_or(|(_, known)| known.len() < ids.len()) {
            self.roster = Some((source.to_owned(), ids));
        }
    }

    /// Reads the settings of one node. Returns its id if it has one, and whether it is a broker.
    pub fn server(
        &mut self,
        name: String,
        mut entries: Vec<Property>,
    ) -> Result<(Option<NodeId>, bool), Refusal> {
        let find = |key: &str| last_entry(&entries, key);
        let text = |key: &str| find(key).map(|entry| entry.value.as_str());

        let id_entry = find("node.id").or(find("broker.id"));
        let id = id_entry.map(|entry| node_number(entry, &entry.value)).transpose()?;
        let id = id.filter(|id| *id >= 0).map(NodeId::from);

        let roles = text("process.roles").unwrap_or("broker");
        let is_broker = roles.contains("broker");
        let is_controller = roles.contains("controller");
        let is_role =
            |role: &str| ["broker", "controller"].contains(&role.trim_matches([' ', '"', '\'']));
        if let Some(entry) = find("process.roles")
            && !roles.split(',').all(is_role)
        {
            return Err(Refusal::new(
                entry.line,
                "`process.roles` must be broker, controller or both",
            ));
        }

        let mut is_voter = is_controller;
        if let Some(entry) = find("controller.quorum.voters") {
            let voters = voter_ids(entry)?;
            if variables::hides_voters(&entry.value) {
                self.unresolved(&entry.key);
            }
            // The role alone gives no vote.
            if is_voter && id.is_some_and(|id| !voters.contains(&id)) {
                self.doubt(format!("{name} is a controller, but not among the voters."));
                is_voter = false;
            }
            self.name_voters(&name, voters);
            if has_shared_address(&entry.value) {
                self.doubt("two voters have one address, so they cannot both vote.");
            }
        }
        if let Some(id) = id
            && let Some(listeners) = text("advertised.listeners")
        {
            self.add_advertised(id, listeners);
        }

        let addresses = |key| {
            text(key).map_or(0, |list| list.split(',').map(str::trim).sorted().dedup().count())
        };
        self.quorum_size = self.quorum_size.max(addresses("controller.quorum.bootstrap.servers"));
        if find("process.roles").is_none() && self.zookeepers < addresses("zookeeper.connect") {
            self.zookeepers = addresses("zookeeper.connect");
            self.zookeepers_origin = Origin::AtLeast;
        }
        self.is_combined |= is_broker && is_controller;

        let rack = text("broker.rack").filter(|rack| !rack.contains("${")).map(str::to_owned);
        if let Some(id) = id {
            if is_broker {
                self.add_node(&name, id, Role::Broker, rack.clone().map(Known::read));
            } else {
                self.dedicated.insert(id);
            }
            if is_voter {
                self.add_node(&name, id, Role::Controller, rack.map(Known::read));
            }
        }
        if is_broker && text("broker.rack").is_none() {
            self.rackless.insert(id);
        }

        self.has_settings = true;
        if let Some(version) = text("inter.broker.protocol.version")
            && !version.contains('$')
        {
            self.versions.insert((
                Sign::Protocol,
                version.to_owned(),
                "inter.broker.protocol.version".to_owned(),
            ));
        }

        entries.retain(|entry| {
            !is_among(SHAPE, &entry.key) && (entry.key != "log.dirs" || entry.value.contains(','))
        });
        let config = self.sort(Scope::Broker, entries)?;
        if !is_broker {
            self.non_brokers.insert(name.clone());
        }
        self.configs.push((name, config));
        Ok((id, is_broker))
    }

    /// Notes the addresses in a node's `advertised.listeners`, and doubts those that another node
    /// has too.
    fn add_advertised(&mut self, id: NodeId, listeners: &str) {
        let advertised =
            listeners.split(',').filter_map(|listener| Some(listener.split_once("://")?.1.trim()));
        let is_local = |address: &str| is_among("localhost:* 127.* [::1]:*", address);
        let is_remote = advertised.clone().any(|address| !is_local(address));

        for address in advertised {
            // Each machine fills in a placeholder or an empty host for itself.
            if address.starts_with(':') || address.contains(['$', '{']) {
                continue;
            }
            // A node may have a further listener for tools on its own machine.
            if is_remote && is_local(address) {
                continue;
            }

            let other = self.advertisers.insert(address.to_owned(), id);
            if let Some(other) = other.filter(|other| *other != id) {
                self.doubt(format!(
                    "the nodes {other} and {id} advertise one address, so clients there reach \
                     only one of them."
                ));
            }
        }
    }

    /// Reads a file of the cluster, and returns what it is. `text` is `whole` without comments.
    fn recognize(&mut self, text: &str, whole: &str) -> Result<&'static str, Refusal> {
        let first = 1 + text.lines().position(|line| !line.trim().is_empty()).unwrap_or(0);
        if text.trim_start().starts_with('{') && !text.trim_start().starts_with("{{") {
            let json: serde_json::Value = serde_json::from_str(text)
                .map_err(|error| Refusal::new(error.line(), "expected JSON"))?;
            if let Some(kind) = self.json(&json, text)? {
                return Ok(kind);
            }
        } else if text
            .lines()
            .any(|line| line.trim_start().starts_with("Topic:") && line.contains("Partition"))
        {
            return self.describe(text).map(|()| "kafka-topics --describe");
        } else if text.contains("CURRENT-OFFSET") {
            return self.consumer_groups(text).map(|()| "kafka-consumer-groups --describe");
        } else if text.contains("LastCaughtUpTimestamp") {
            if let Some(date) = self.date {
                self.state_dates.insert(date);
            }
            return self.quorum(text).map(|()| "kafka-metadata-quorum describe --replication");
        }

        let foreign = foreign::refusal(text).map(|message| Refusal::new(first, message));
        if is_yaml(text) {
            let documents = match yaml::parse(text) {
                Ok(documents) => documents,
                Err(refusal) if text.lines().any(|line| line.starts_with("services:")) => {
                    return Err(compose::with_next_step(refusal));
                }
                Err(refusal) => return Err(foreign.unwrap_or(refusal)),
            };
            return match documents.as_slice() {
                [file] if file.at("services").exists() || file.at("include").exists() => {
                    self.compose(file).map(|()| COMPOSE).map_err(compose::with_next_step)
                }
                _ if documents.iter().any(|file| file.at("spring").exists()) => {
                    Err(Refusal::new(first, CLIENT_HINT))
                }
                _ if self.strimzi_resources(&documents)? => Ok(STRIMZI),
                _ => Err(foreign.unwrap_or(Refusal::new(
                    first,
                    format!("this is no kind of file that Faultline knows. {EXPECTED}"),
                ))),
            };
        }
        if let Some(refusal) = foreign {
            return Err(refusal);
        }

        let entries = settings::parse(whole).map_err(|refusal| {
            Refusal::new(refusal.line, format!("{}. {EXPECTED}", refusal.message))
        })?;
        match settings::check_scope(Scope::Broker, &entries) {
            Ok(()) if !entries.is_empty() => {
                self.server(self.place.clone(), entries).map(|_| PROPERTIES)
            }
            Err(Some(_)) => Err(Refusal::new(first, CLIENT_HINT)),
            _ if whole.trim().is_empty() => {
                Err(Refusal::new(first, format!("the file is empty. {EXPECTED}")))
            }
            _ => Err(Refusal::new(first, format!("expected a setting of a broker. {EXPECTED}"))),
        }
    }
}

/// The last entry that gives `key` a value.
fn last_entry<'a>(entries: &'a [Property], key: &str) -> Option<&'a Property> {
    entries.iter().rev().find(|entry| entry.key == key && !entry.value.is_empty())
}

/// Parses `text`, which is a part of the value of `entry`.
fn node_number(entry: &Property, text: &str) -> Result<i32, Refusal> {
    variables::with_defaults(text).trim().parse().map_err(|_| {
        let message =
            format!("expected the number of a node in `{}`. Fill in any placeholders", entry.key);
        Refusal::new(entry.line, message)
    })
}

/// The ids in `controller.quorum.voters`, which is a list of `id@host:port`.
fn voter_ids(entry: &Property) -> Result<Vec<NodeId>, Refusal> {
    let ids = entry.value.split(',').map(|voter| voter.split('@').next().unwrap_or(voter));
    ids.map(|id| node_number(entry, id).map(NodeId::from)).collect()
}

/// Whether two items of `controller.quorum.voters` have the same address.
fn has_shared_address(voters: &str) -> bool {
    let voters = voters.split(',').filter_map(|voter| voter.split_once('@'));
    voters.map(|(_, address)| address.trim()).sorted().tuple_windows().any(|(a, b)| a == b)
}

/// Whether a text is YAML or JSON, and no properties file. The signs are a key with nothing after
/// its colon, or a resource of Kubernetes.
pub(crate) fn is_yaml(text: &str) -> bool {
    let opens = |line: &str| {
        let line = line.split(" #").next().unwrap_or(line).trim_end();
        line.starts_with("apiVersion: ") || line.ends_with(':') && !line.contains(['=', ' '])
    };
    text.trim_start().starts_with('{') || text.lines().any(opens)
}
