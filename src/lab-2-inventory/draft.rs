//! Recognizes each file, and collects what the inputs say. `complete` fills in the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use faultline_config::Scope;
use faultline_scenario::settings::{self, Entry, Refusal, Sorter, is_among};
use itertools::Itertools as _;

use crate::{Config, Error, Fact, Inventory, Topic, listing, strimzi, yaml};

/// The rack of each node by its id.
pub(crate) type Nodes = BTreeMap<i32, Option<String>>;

/// What the inputs have said so far.
#[derive(Default)]
pub(crate) struct Draft {
    /// It lacks the release, the nodes and the brokers' settings, which come from the other fields.
    pub inventory: Inventory,
    /// The file that is being read, and its keys that set nothing.
    pub place: String,
    pub sorter: Sorter,
    pub brokers: Nodes,
    pub controllers: Nodes,
    /// An input that names every broker, with their ids.
    pub roster: Option<(String, BTreeSet<i32>)>,
    /// The controllers whose own settings say that they are no brokers.
    pub dedicated: BTreeSet<i32>,
    /// The brokers whose own settings have no `broker.rack`, by their ids if those are known.
    pub rackless: BTreeSet<Option<i32>>,
    /// Some node is both a broker and a controller.
    pub is_combined: bool,
    /// The numbers of addresses in `controller.quorum.bootstrap.servers` and of ZooKeeper's servers.
    pub quorum_size: usize,
    pub zookeepers: usize,
    /// The settings of each node, with its name for messages.
    pub configs: Vec<(String, Config)>,
    /// Each has the version that an input names, and the name of that sign.
    pub versions: BTreeSet<(Sign, String, String)>,
    /// A service that mounts its `server.properties`, which must then be given too.
    pub mounting_service: Option<String>,
    pub strimzi: strimzi::Resources,
    pub plan: Vec<listing::Move>,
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

const EXPECTED: &str = "Faultline reads server.properties, the output of `kafka-topics --describe` or `kcat -L -J`, a \
    Compose file, Strimzi's resources, a reassignment file and its own snapshot";
const HELM_HINT: &str = "With Helm values, give a running broker's server.properties and topics, or use \
    --bootstrap-server. For a chart of Strimzi's resources, give the output of `helm template`";
const CLIENT_HINT: &str = "these are the settings of a client. Give the file with --producer or --consumer";

/// `server` reads these keys itself.
const SHAPE: &str = "broker.rack controller.quorum.voters controller.quorum.bootstrap.servers metadata.log.dir log.dir";

impl Draft {
    /// Reads a file of the cluster, or that of a `client`.
    pub fn read_file(&mut self, path: &Path, client: Option<Scope>) -> Result<(), Error> {
        (self.place, self.sorter) = (path.display().to_string(), Sorter::default());
        let bytes = std::fs::read(path).map_err(|error| Error(format!("{} cannot be read: {error}", self.place)))?;
        // A comment becomes an empty line, so that the other lines keep their numbers.
        let text = String::from_utf8_lossy(&bytes);
        let lines = text.trim_start_matches('\u{feff}').lines();
        let text = lines.map(|line| if line.trim_start().starts_with('#') { "" } else { line }).join("\n");
        let kind = match client {
            Some(scope) => self.client(scope, &text),
            None => self.recognize(&text).map(str::to_owned),
        };
        let kind = kind.map_err(|refusal| Error(format!("{}, {refusal}", self.place)))?;
        self.inventory.sources.push(format!("{} ({kind})", self.place));
        self.inventory.notes.extend(self.sorter.notes(&self.place));
        Ok(())
    }

    pub fn note(&mut self, text: impl std::fmt::Display) {
        let (notes, end) = (&mut self.inventory.notes, format!(": {text}"));
        // The files of several brokers mostly get the same note.
        match notes.iter_mut().find(|note| note.ends_with(&end)) {
            Some(same) => same.insert_str(same.len() - end.len(), &format!(", {}", self.place)),
            None => notes.push(format!("{}{end}", self.place)),
        }
    }

    /// Records an assumption, unless a snapshot has already explained that fact.
    pub fn assume(&mut self, fact: Fact, text: impl Into<String>) {
        self.inventory.assumed.entry(fact).or_insert_with(|| text.into());
    }

    /// Takes over a snapshot or a running cluster. Assumed topics are made again, because other inputs may change them.
    pub fn adopt(&mut self, name: &str, other: Inventory) {
        let Inventory {
            client,
            sources,
            kafka,
            brokers,
            controllers,
            config,
            is_ephemeral,
            lacks_racks,
            topics,
            groups,
            producer,
            consumer,
            acks_place: _,
            has_zookeeper: _,
            may_have_old_acks: _,
            teams: _,
            assumed,
            notes,
        } = other;
        self.inventory.client = client;
        self.brokers.extend(brokers.into_iter().map(|node| (node.id, node.rack)));
        self.controllers.extend(controllers.into_iter().map(|node| (node.id, node.rack)));
        self.versions.extend((!kafka.is_empty()).then(|| (Sign::Cluster, kafka, name.to_owned())));
        self.configs.push((name.to_owned(), config));
        self.add_topics(topics.into_iter().filter(|topic| !topic.is_assumed));
        self.close_roster(name);
        let own = &mut self.inventory;
        (own.producer, own.consumer, own.groups) = (producer, consumer, groups);
        own.is_ephemeral |= is_ephemeral;
        own.lacks_racks |= lacks_racks;
        own.sources.extend(sources);
        own.assumed.extend(assumed);
        own.notes.extend(notes);
    }

    /// Adds topics and their brokers. For a topic that is known already, only missing settings are added.
    pub fn add_topics(&mut self, topics: impl IntoIterator<Item = Topic>) {
        let all = &mut self.inventory.topics;
        let mut index: BTreeMap<String, usize> =
            all.iter().zip(0..).map(|(topic, at)| (topic.name.clone(), at)).collect();
        for mut topic in topics {
            for id in topic.partitions.iter().flat_map(|partition| &partition.replicas) {
                self.brokers.entry(*id).or_default();
            }
            let at = *index.entry(topic.name.clone()).or_insert(all.len());
            if let Some(known) = all.get_mut(at) {
                topic.config.append(&mut known.config);
                known.config = topic.config;
            } else {
                all.push(topic);
            }
        }
    }

    /// States that the cluster has no brokers but those that are known by now.
    pub fn close_roster(&mut self, name: &str) {
        self.roster = Some((name.to_owned(), self.brokers.keys().copied().collect()));
    }

    /// Reads the settings of one node. Returns its id if it has one, and whether it is a broker.
    pub fn server(&mut self, name: String, mut entries: Vec<Entry>) -> Result<(Option<i32>, bool), Refusal> {
        let find = |key: &str| entries.iter().rev().find(|entry| entry.key == key && !entry.value.is_empty());
        let text = |key: &str| find(key).map(|entry| entry.value.as_str());
        let number = |entry: &Entry, text: &str| {
            let refusal = |_| Refusal::new(entry.line, format!("expected the number of a node in `{}`", entry.key));
            text.trim().parse::<i32>().map_err(refusal)
        };
        let id = find("node.id").or(find("broker.id")).map(|entry| number(entry, &entry.value)).transpose()?;
        let id = id.filter(|id| *id >= 0);
        let roles = text("process.roles").unwrap_or("broker");
        let (is_broker, is_controller) = (roles.contains("broker"), roles.contains("controller"));
        if let Some(entry) = find("process.roles").filter(|_| !is_broker && !is_controller) {
            return Err(Refusal::new(entry.line, "`process.roles` must be broker, controller or both"));
        }
        if let Some(entry) = find("controller.quorum.voters") {
            for voter in entry.value.split(',') {
                self.controllers.entry(number(entry, voter.split('@').next().unwrap_or(voter))?).or_default();
            }
        }
        let addresses = |key| text(key).map_or(0, |list| list.split(',').count());
        self.quorum_size = self.quorum_size.max(addresses("controller.quorum.bootstrap.servers"));
        if find("process.roles").is_none() {
            self.zookeepers = self.zookeepers.max(addresses("zookeeper.connect"));
        }
        self.is_combined |= is_broker && is_controller;
        let rack = text("broker.rack").filter(|rack| !rack.contains("${")).map(str::to_owned);
        for (has_role, nodes) in [(is_broker, &mut self.brokers), (is_controller, &mut self.controllers)] {
            if let Some(known) = id.filter(|_| has_role).map(|id| nodes.entry(id).or_default()) {
                *known = known.take().or(rack.clone());
            }
        }
        self.rackless.extend((is_broker && text("broker.rack").is_none()).then_some(id));
        self.dedicated.extend(id.filter(|_| !is_broker));
        if let Some(version) = text("inter.broker.protocol.version") {
            self.versions.insert((Sign::Protocol, version.to_owned(), "inter.broker.protocol.version".to_owned()));
        }
        entries.retain(|entry| !is_among(SHAPE, &entry.key) && (entry.key != "log.dirs" || entry.value.contains(',')));
        let config = self.sorter.sort(Scope::Broker, entries)?;
        self.configs.push((name, config));
        Ok((id, is_broker))
    }

    /// Reads a file of the cluster, and returns what it is.
    fn recognize(&mut self, text: &str) -> Result<&'static str, Refusal> {
        let first = 1 + text.lines().position(|line| !line.trim().is_empty()).unwrap_or(0);
        if text.trim_start().starts_with('{') {
            let json: serde_json::Value =
                serde_json::from_str(text).map_err(|error| Refusal::new(error.line(), "expected JSON"))?;
            if let Some(kind) = self.json(&json, text)? {
                return Ok(kind);
            }
        } else if text.lines().any(|line| line.trim_start().starts_with("Topic:") && line.contains("Partition")) {
            return self.describe(text).map(|()| "kafka-topics --describe");
        }
        if is_yaml(text) {
            let documents = yaml::parse(text)?;
            return match documents.as_slice() {
                [file] if file.at("services").exists() => self.compose(file.at("services")).map(|()| "Compose file"),
                _ if documents.iter().any(|file| file.at("spring").exists()) => Err(Refusal::new(first, CLIENT_HINT)),
                _ if self.strimzi_resources(&documents)? => Ok("Strimzi's resources"),
                _ => Err(Refusal::new(first, format!("this describes no Kafka cluster. {EXPECTED}. {HELM_HINT}"))),
            };
        }
        let entries = settings::parse(text)
            .map_err(|refusal| Refusal::new(refusal.line, format!("{}. {EXPECTED}", refusal.message)))?;
        match settings::check_scope(Scope::Broker, &entries) {
            Ok(()) if !entries.is_empty() => self.server(self.place.clone(), entries).map(|_| "server.properties"),
            Err(Some(_)) => Err(Refusal::new(first, CLIENT_HINT)),
            _ => Err(Refusal::new(first, format!("expected a setting of a broker. {EXPECTED}"))),
        }
    }

    fn client(&mut self, scope: Scope, text: &str) -> Result<String, Refusal> {
        let entries = if is_yaml(text) { self.client_yaml(scope, text)? } else { settings::parse(text)? };
        if settings::check_scope(scope, &entries).is_err() {
            let message = format!("expected the settings of a {scope}, as Java, librdkafka or Spring Boot name them");
            return Err(Refusal::new(entries[0].line, format!("{message}. {}", settings::FRAMEWORK_HINT)));
        }
        let config = self.sorter.sort(scope, entries)?;
        if let Some(client) = self.sorter.client.filter(|_| self.inventory.client.is_none()) {
            self.inventory.client = Some(client.name.to_owned());
            self.assume(
                Fact::Client,
                format!("The {scope}'s keys are those of {}, so Faultline simulates that library.", client.name),
            );
        }
        if let Some((line, key)) = self.sorter.acks.as_ref().filter(|_| scope == Scope::Producer) {
            let key = if key == "acks" { String::new() } else { format!(", {key}") };
            self.inventory.acks_place = Some(format!("{} (line {line}{key})", self.place));
        }
        let (fact, own) = match scope == Scope::Producer {
            true => (Fact::Producer, &mut self.inventory.producer),
            false => (Fact::Consumer, &mut self.inventory.consumer),
        };
        *own = config;
        self.inventory.assumed.remove(&fact);
        Ok(format!("{scope}'s settings"))
    }

    /// Returns the entries of the documents that apply. If the file names no active profile of Spring, then no profile
    /// may change a modelled key.
    fn client_yaml(&mut self, scope: Scope, text: &str) -> Result<Vec<Entry>, Refusal> {
        let documents = yaml::parse(text)?;
        let mut all: Vec<Entry> = Vec::new();
        for entries in documents.iter().map(yaml::Yaml::entries) {
            let profile = entries.iter().find(|entry| is_among("spring.profiles spring.config.activate.*", &entry.key));
            let active = all.iter().find(|entry| entry.key == "spring.profiles.active");
            match (profile, active.map(|entry| settings::with_defaults(&entry.value, ":"))) {
                (Some(profile), Some(active)) if !active.contains('$') && !profile.value.contains(['!', '&', '|']) => {
                    self.note(format!("the active profile is assumed to be {active}, as the file says."));
                    if !profile.value.split(',').any(|name| active.split(',').any(|other| other.trim() == name.trim()))
                    {
                        continue;
                    }
                }
                (Some(profile), _) if documents.len() > 1 => {
                    // The first entry makes both lists Spring's, so that they get the same defaults.
                    let mark = [Entry { line: 0, key: "spring.kafka.client-id".to_owned(), value: String::new() }];
                    let sorted = |more: &[Entry]| Sorter::default().sort(scope, [&mark, &all[..], more].concat());
                    if sorted(&entries)? != sorted(&[])? {
                        let message = format!("this profile changes the {scope}. Set spring.profiles.active above it");
                        return Err(Refusal::new(profile.line, message));
                    }
                }
                _ => {}
            }
            all.extend(entries);
        }
        Ok(all)
    }
}

/// YAML has a key with nothing after its colon, which a properties file has not, or is a resource of Kubernetes.
/// JSON is YAML too.
fn is_yaml(text: &str) -> bool {
    let opens = |line: &str| {
        let line = line.split(" #").next().unwrap_or(line).trim_end();
        line.starts_with("apiVersion: ") || line.ends_with(':') && !line.contains(['=', ' '])
    };
    text.trim_start().starts_with('{') || text.lines().any(opens)
}
