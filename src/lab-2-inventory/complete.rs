//! Fills in what no input said, and records each assumption. It also finds inputs that contradict each other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use faultline_config::{BrokerConfig, Scope};
use faultline_protocol::defect::Release;
use faultline_scenario::settings::{listed, matters};
use indexmap::IndexMap;
use itertools::Itertools as _;

use crate::draft::{Draft, Nodes, Sign};
use crate::strimzi::Declared;
use crate::{Config, Fact, Inputs, Inventory, Node, Partition, Team, Topic};

type Racks = BTreeMap<i32, String>;
/// Every setting of the brokers, with the defaults of their release.
pub(crate) type Settings = BTreeMap<&'static str, String>;

/// The usual advice is three brokers, three controllers and three zones.
const USUAL: usize = 3;
const CONTROLLERS_MAX: usize = 5;
const PARTITIONS_MAX: usize = u16::MAX as usize;
const LAST_WITH_ZOOKEEPER: Release = Release(3, 9);

/// Each row has an internal topic, the prefix of its settings, and what needs it.
const INTERNAL: [(&str, &str, &str); 2] = [
    ("__consumer_offsets", "offsets.topic", "consumer groups"),
    ("__transaction_state", "transaction.state.log", "transactions"),
];

/// The id of the first controller that is assumed on a machine of its own.
const FIRST_ASSUMED: i32 = 9001;

/// A producer may need this long to find the next leader after a power loss: a request timeout, and a broker's session.
const FAILOVER_MS: u128 = 40_000;

impl Draft {
    pub fn complete(mut self, inputs: &Inputs) -> Result<Inventory, String> {
        let has_listing = !self.inventory.topics.is_empty();
        // Another input may have the rack of a broker whose own settings lack it.
        let lacks =
            |id: &Option<i32>| self.brokers.iter().all(|(own, rack)| rack.is_none() || id.is_some_and(|id| id != *own));
        self.inventory.lacks_racks |=
            if self.strimzi.has_kafka { !self.strimzi.is_rack_aware } else { self.rackless.iter().any(lacks) };
        self.strimzi_nodes()?;
        let release = self.release(inputs.kafka.as_deref())?;
        self.inventory.kafka = release.to_string();
        self.merge_settings()?;
        let mut settings = BrokerConfig::of_release(release);
        for (key, value) in &self.inventory.config {
            settings.set(key, value).map_err(|error| error.to_string())?;
        }
        self.apply_plan()?;
        self.complete_brokers(&inputs.racks, has_listing, settings.default_replication_factor as usize)?;
        self.complete_controllers()?;
        self.complete_racks(&inputs.racks)?;
        let settings = settings.entries();
        if let Some(key) =
            settings.keys().find(|key| key.ends_with("num.partitions") && count_of(&settings, key) > PARTITIONS_MAX)
        {
            return Err(format!("`{key}` exceeds {PARTITIONS_MAX}, which is the most that Faultline assesses"));
        }
        self.complete_topics(&settings)?;
        self.add_internal_topics(&settings);
        self.complete_producer(release)?;
        if inputs.consumer.is_none() && self.inventory.consumer.is_empty() {
            self.assume(Fact::Consumer, format!("No consumer is given, so {}'s defaults are assumed.", self.library()));
        }
        for (pattern, path) in &inputs.teams {
            let added = self.add_team(pattern, path, inputs, release);
            added.map_err(|error| format!("--producer {pattern}={}: {error}", path.display()))?;
        }
        let nodes = |nodes: Nodes| nodes.into_iter().map(|(id, rack)| Node { id, rack }).collect();
        let mut inventory =
            Inventory { brokers: nodes(self.brokers), controllers: nodes(self.controllers), ..self.inventory };
        let mut seen = BTreeSet::new();
        inventory.notes.retain(|note| seen.insert(note.clone()));
        Ok(inventory)
    }

    fn release(&mut self, given: Option<&str>) -> Result<Release, String> {
        if let Some(given) = given {
            self.inventory.assumed.remove(&Fact::Release);
            return given.parse().map_err(|error| format!("--kafka: {error}"));
        }
        let newest = *Release::ALL.last().expect("there are releases");
        let (release, reason) = match self.versions.first() {
            Some((sign, version, name)) => {
                // A version may end in `-IV2`, and an image's tag may have only the major number.
                let of_major = Release::ALL.into_iter().rfind(|release| release.0.to_string() == *version);
                let release = version.split('-').next().and_then(|line| line.parse().ok()).or(of_major);
                let release = release
                    .ok_or_else(|| format!("{name} names no release that Faultline knows. Choose one with --kafka"))?;
                if *sign <= Sign::Resource {
                    return Ok(release);
                }
                (release, format!("because of {name}"))
            }
            None if self.zookeepers > 0 => {
                (LAST_WITH_ZOOKEEPER, "because it is the last release with ZooKeeper".to_owned())
            }
            None => (newest, "because no input names a release".to_owned()),
        };
        self.assume(Fact::Release, format!("Kafka {release} is assumed, {reason}. --kafka chooses another."));
        Ok(release)
    }

    /// All simulated nodes have the same settings, so those of the user's nodes are joined.
    fn merge_settings(&mut self) -> Result<(), String> {
        let has_file = self.inventory.sources.iter().any(|source| source.ends_with("(server.properties)"));
        if let Some(service) = self.mounting_service.as_ref().filter(|_| !has_file) {
            return Err(format!("{service} mounts its server.properties. Give that file too"));
        }
        let mut merged: BTreeMap<&String, (&String, &String)> = BTreeMap::new();
        for (name, key, value) in
            self.configs.iter().flat_map(|(name, config)| config.iter().map(move |(key, value)| (name, key, value)))
        {
            let (first, known) = *merged.entry(key).or_insert((name, value));
            if known != value && matters(key) {
                return Err(format!("`{key}` is {known} in {first}, and {value} in {name}. Give the nodes one value"));
            } else if known != value {
                self.inventory
                    .notes
                    .push(format!("The nodes differ in `{key}`. The value of {first} is used for all."));
            }
        }
        let partial = merged
            .keys()
            .filter(|key| matters(key) && self.configs.iter().any(|(_, config)| !config.contains_key(**key)));
        let partial = listed(partial);
        if !partial.is_empty() {
            self.inventory
                .notes
                .push(format!("Only some nodes have these settings, which are used for all: {partial}"));
        }
        self.inventory.config = merged.into_iter().map(|(key, (_, value))| (key.clone(), value.clone())).collect();
        if self.configs.is_empty() {
            self.assume(Fact::Settings, "No settings of brokers are given, so Kafka's defaults are assumed.");
        }
        Ok(())
    }

    fn apply_plan(&mut self) -> Result<(), String> {
        let mut topics: BTreeMap<_, _> =
            self.inventory.topics.iter_mut().map(|topic| (&topic.name, &mut topic.partitions)).collect();
        for step in std::mem::take(&mut self.plan) {
            let name = format!("{}-{}", step.topic, step.partition);
            let partition = topics.get_mut(&step.topic).and_then(|partitions| partitions.get_mut(step.partition));
            let hint = "Give the output of `kafka-topics --describe` too";
            let partition =
                partition.ok_or_else(|| format!("the reassignment moves {name}, which no input lists. {hint}"))?;
            if !are_replicas(&step.replicas) {
                return Err(format!("the reassignment must give {name} at least one replica, and no broker twice"));
            }
            for id in &step.replicas {
                self.brokers.entry(*id).or_default();
            }
            partition.planned = Some(step.replicas);
        }
        Ok(())
    }

    fn complete_brokers(&mut self, racks: &Racks, has_listing: bool, default_factor: usize) -> Result<(), String> {
        if let Some((source, ids)) = &self.roster {
            let named = self.brokers.keys().chain(racks.keys().filter(|id| !self.controllers.contains_key(id)));
            let strangers: BTreeSet<_> = named.filter(|id| !ids.contains(id)).collect();
            return match (strangers.is_empty(), ids.is_empty()) {
                (true, false) => Ok(()),
                (true, true) => Err(format!("{source} has no broker")),
                (false, _) => Err(format!(
                    "there is no broker {} in {source}, whose brokers are {}",
                    listed(strangers),
                    listed(ids)
                )),
            };
        }
        let known = self.brokers.len();
        if self.is_combined && !has_listing {
            for id in self.controllers.keys().filter(|id| !self.dedicated.contains(id)) {
                self.brokers.entry(*id).or_default();
            }
        }
        // The report gives assumed controllers these ids, and invites their racks.
        let named = Vec::from_iter(racks.keys().filter(|id| {
            (FIRST_ASSUMED..FIRST_ASSUMED + CONTROLLERS_MAX as i32).contains(id) && !self.brokers.contains_key(id)
        }));
        self.controllers.extend(named.into_iter().map(|id| (*id, None)));
        let further: Vec<i32> = racks
            .keys()
            .copied()
            .filter(|id| !self.brokers.contains_key(id) && !self.controllers.contains_key(id))
            .collect();
        self.brokers.extend(further.iter().map(|id| (*id, None)));
        if has_listing && !further.is_empty() {
            self.inventory.notes.push(format!(
                "Only --racks names these nodes, so they are brokers without replicas: {}",
                listed(further)
            ));
        }
        if has_listing || !racks.is_empty() {
            return Ok(());
        }
        let declared = self.strimzi.topics.iter().filter_map(|topic| topic.replicas).max().unwrap_or(0);
        let wanted = match (self.is_combined, known) {
            (true, _) => self.quorum_size.saturating_sub(self.dedicated.len()).max(1),
            (false, 0 | 1) => USUAL.max(default_factor).max(declared),
            (false, _) => known,
        };
        let fresh: Vec<i32> = self.free_ids(1).take(wanted.saturating_sub(self.brokers.len())).collect();
        self.brokers.extend(fresh.into_iter().map(|id| (id, None)));
        let count = self.brokers.len();
        if count > known && self.is_combined {
            self.assume(Fact::Brokers, format!("Each controller is assumed to be a broker too, which makes {count}."));
        } else if count > known {
            self.assume(Fact::Brokers, format!("No input lists the brokers, so {count} are assumed."));
        } else if count > 1 {
            self.assume(Fact::Brokers, format!("The {count} brokers whose files are given are assumed to be all."));
        }
        Ok(())
    }

    fn complete_controllers(&mut self) -> Result<(), String> {
        let (known, zookeepers) = (self.controllers.len(), self.zookeepers);
        self.inventory.has_zookeeper = known == 0 && zookeepers > 0;
        let (wanted, reason) = match (known, self.quorum_size) {
            (0, _) if zookeepers > 0 => (
                zookeepers,
                format!("ZooKeeper is not simulated. A quorum of as many controllers, {zookeepers}, stands for it."),
            ),
            (0, 0) if self.is_combined => {
                (1, "No input lists the controllers, so one is assumed on a broker.".to_owned())
            }
            (0, 0) => {
                (USUAL, format!("No input lists the controllers, so {USUAL} are assumed on machines of their own."))
            }
            (_, size) => (
                size,
                format!(
                    "controller.quorum.bootstrap.servers has {size} addresses, so as many controllers are assumed."
                ),
            ),
        };
        if wanted > known {
            let hosts =
                self.brokers.keys().copied().filter(|id| self.is_combined && !self.controllers.contains_key(id));
            let fresh: Vec<i32> = hosts.chain(self.free_ids(FIRST_ASSUMED)).take(wanted - known).collect();
            self.controllers.extend(fresh.into_iter().map(|id| (id, None)));
            self.assume(Fact::Controllers, reason);
        }
        match self.controllers.len() {
            count if count > CONTROLLERS_MAX => {
                Err(format!("the cluster has {count} controllers, and Faultline simulates at most {CONTROLLERS_MAX}"))
            }
            _ => Ok(()),
        }
    }

    fn free_ids(&self, first: i32) -> impl Iterator<Item = i32> {
        (first..).filter(|id| !self.brokers.contains_key(id) && !self.controllers.contains_key(id))
    }

    fn complete_racks(&mut self, given: &Racks) -> Result<(), String> {
        if !given.is_empty() {
            self.apply_racks(given)?;
        }
        let unknown = listed(self.brokers.iter().filter(|(_, rack)| rack.is_none()).map(|(id, _)| id));
        if !unknown.is_empty() && self.strimzi.is_rack_aware {
            for (rack, zone) in self.brokers.values_mut().zip(["a", "b", "c"].into_iter().cycle()) {
                *rack = Some(zone.to_owned());
            }
            self.assume(
                Fact::Racks,
                "Kubernetes chooses the zones. The brokers are assumed to be spread evenly over up to three.",
            );
        } else if !unknown.is_empty() {
            let what = match self.brokers.values().any(Option::is_some) {
                true => format!("No rack is known for the brokers {unknown}"),
                false => "No broker has a known rack".to_owned(),
            };
            self.assume(
                Fact::Racks,
                format!("{what}, so the cluster is assumed to have no zones. --racks gives them."),
            );
            for rack in self.brokers.values_mut().chain(self.controllers.values_mut()) {
                *rack = None;
            }
            return Ok(());
        }
        for (id, rack) in &mut self.controllers {
            *rack = self.brokers.get(id).cloned().unwrap_or(rack.take());
        }
        let zones: BTreeSet<Option<String>> = self.brokers.values().cloned().collect();
        let unplaced: Vec<i32> =
            self.controllers.iter().filter(|(_, rack)| rack.is_none()).map(|(id, _)| *id).collect();
        for id in &unplaced {
            let emptiest =
                zones.iter().min_by_key(|zone| self.controllers.values().filter(|rack| rack == zone).count());
            self.controllers.insert(*id, emptiest.cloned().flatten());
        }
        if !unplaced.is_empty() {
            let ids = listed(unplaced);
            self.assume(
                Fact::ControllerRacks,
                format!(
                    "The controllers {ids} are assumed to be spread evenly over the zones. --racks gives their racks."
                ),
            );
        }
        Ok(())
    }

    /// `--racks` must name every broker, because it may call a zone by another name than the files do.
    fn apply_racks(&mut self, given: &Racks) -> Result<(), String> {
        let missing = listed(self.brokers.keys().filter(|id| !given.contains_key(id)));
        if !missing.is_empty() {
            return Err(format!("--racks must name every broker, and lacks {missing}"));
        }
        self.inventory.assumed.remove(&Fact::Racks);
        let were_assumed = self.inventory.assumed.remove(&Fact::ControllerRacks).is_some();
        let mut renamed = BTreeSet::new();
        for (id, rack) in &mut self.brokers {
            renamed.extend(rack.replace(given[id].clone()).filter(|old| *old != given[id]));
        }
        for (id, rack) in &mut self.controllers {
            *rack = given.get(id).cloned().or(rack.take().filter(|old| !were_assumed && !renamed.contains(old)));
        }
        if !renamed.is_empty() {
            self.inventory.notes.push(format!("--racks replaces these racks of the other inputs: {}", listed(renamed)));
        }
        Ok(())
    }

    /// A team's file is read alone, so it takes neither settings nor the library from another file.
    fn add_team(&mut self, pattern: &str, path: &Path, inputs: &Inputs, release: Release) -> Result<(), String> {
        let glob =
            glob::Pattern::new(pattern).map_err(|error| format!("this is no pattern of topics: {}", error.msg))?;
        let names = self.inventory.topics.iter().map(|topic| &topic.name);
        let names = names.filter(|name| INTERNAL.iter().all(|row| row.0 != *name));
        let topics = BTreeSet::from_iter(names.clone().filter(|name| glob.matches(name)).cloned());
        if topics.is_empty() {
            return Err(format!("no topic matches `{pattern}`. The first topics are {}", listed(names.take(5))));
        } else if let Some((topic, nth)) = topics.iter().find_map(|it| Some((it, self.inventory.team_of(it)?))) {
            let other = &self.inventory.teams[nth].pattern;
            return Err(format!("the topic {topic} also matches `{other}`, and a topic can have only one file"));
        }
        let mut own = Draft::default();
        own.inventory.client = inputs.client.map(|client| client.name.to_owned());
        own.read_file(path, Some(Scope::Producer)).map_err(|error| error.0)?;
        self.inventory.notes.append(&mut own.inventory.notes);
        own.complete_producer(release)?;
        self.inventory.notes.extend(own.inventory.notes.drain(..).map(|note| format!("{}: {note}", own.place)));
        self.inventory.teams.push(Team {
            pattern: pattern.to_owned(),
            file: own.place,
            topics,
            producers: own.inventory,
        });
        Ok(())
    }

    fn library(&self) -> &'static str {
        Some(self.inventory.client()).filter(|client| !client.is_java()).map_or("Java", |client| client.name)
    }

    fn complete_producer(&mut self, release: Release) -> Result<(), String> {
        let (client, library) = (self.inventory.client(), self.library());
        let Inventory { producer, consumer, .. } = &self.inventory;
        if let Some((key, value)) = producer.iter().chain(consumer).find(|(key, value)| !client.allows(key, value)) {
            return Err(format!(
                "the clients' settings have `{key}={value}`, which {library} does not have; check --client"
            ));
        }
        let mut defaults = client.producer();
        for (key, value) in producer {
            drop(defaults.set(key, value));
        }
        let (has_acks, settled) = (producer.contains_key("acks"), defaults.settle(|key| producer.contains_key(key)));
        let limits = [
            ("retries", u128::from(defaults.retries), i32::MAX as u128),
            ("delivery.timeout.ms", defaults.delivery_timeout.as_millis(), FAILOVER_MS),
        ];
        for (key, value, _) in limits.into_iter().filter(|(_, value, enough)| value < enough) {
            self.inventory.notes.push(format!(
                "With {}, sends can fail with an error during a failover. This report does not count those; see \
                 `faultline clients`.",
                client.spell(key, &value.to_string())
            ));
        }
        if !has_acks {
            settled.map_err(|error| error.to_string())?;
            let acks = defaults.entries().remove("acks").unwrap_or_default();
            let is_old = client.is_java() && release < Release(3, 0);
            self.inventory.may_have_old_acks = is_old;
            let warning = if is_old { " Java's producers before 3.0 default to acks=1." } else { "" };
            let default = client.spell("acks", &acks);
            self.assume(
                Fact::Producer,
                format!("The producer's acks is not given, so {library}'s default {default} is assumed.{warning}"),
            );
            self.inventory.producer.insert("acks".to_owned(), acks);
        }
        Ok(())
    }

    fn complete_topics(&mut self, settings: &Settings) -> Result<(), String> {
        self.check_listed_topics()?;
        let brokers = self.brokers.len();
        let (partitions, factor) =
            (count_of(settings, "num.partitions"), count_of(settings, "default.replication.factor"));
        let mut topics: IndexMap<String, Topic> =
            std::mem::take(&mut self.inventory.topics).into_iter().map(|topic| (topic.name.clone(), topic)).collect();
        let has_listing = !topics.is_empty();
        for (first, declared) in std::mem::take(&mut self.strimzi.topics).into_iter().enumerate() {
            let (name, factor) = (declared.name.clone(), declared.replicas.unwrap_or(factor));
            if !(1..=brokers).contains(&factor) || declared.partitions == Some(0) {
                return Err(format!(
                    "the topic {name} cannot be created: it needs a partition, and 1 to {brokers} replicas"
                ));
            }
            match topics.get_mut(&name) {
                Some(_) if declared.resource.is_none() => {
                    self.inventory
                        .notes
                        .push(format!("The Topic Operator does not apply the KafkaTopic of {name}, so it is ignored."));
                }
                Some(topic) => {
                    let is_second = topic.resource.is_some();
                    let differences = self.reconcile(topic, declared, settings);
                    if is_second && !differences.is_empty() {
                        return Err(format!("two KafkaTopics declare {name}, and they differ"));
                    }
                    self.inventory.notes.extend(differences);
                }
                None => {
                    let partitions = self.place_replicas(first, declared.partitions.unwrap_or(partitions), factor);
                    let Declared { config, resource, .. } = declared;
                    let topic = Topic {
                        name: name.clone(),
                        config,
                        partitions,
                        resource,
                        is_unplaced: true,
                        ..Topic::default()
                    };
                    topics.insert(name.clone(), topic);
                    let missing = format!("{name} has a KafkaTopic, and is in no listing. It may not exist yet.");
                    self.inventory.notes.extend(has_listing.then_some(missing));
                }
            }
            if topics[&name].is_unplaced {
                let placement = self.placement();
                self.assume(
                    Fact::Placement,
                    format!("The replicas that only a KafkaTopic declares are assumed to be {placement}."),
                );
            }
        }
        self.inventory.topics = topics.into_values().collect();
        if self.inventory.topics.iter().all(|topic| INTERNAL.iter().any(|row| row.0 == topic.name)) {
            if factor > brokers {
                self.inventory.notes.push(format!(
                    "default.replication.factor={factor} exceeds the number of brokers, so a topic needs its \
                     own factor."
                ));
            }
            // Without any settings the question is about a usual cluster, and not about Kafka's default of one replica.
            let is_usual = self.inventory.assumed.contains_key(&Fact::Settings);
            let (factor, source) =
                if is_usual { (USUAL, "the usual advice") } else { (factor, "default.replication.factor") };
            let (factor, count) = (factor.min(brokers), partitions.max(brokers));
            self.assume(
                Fact::Topics,
                format!(
                    "No input lists a topic, so `new-topic` is assumed. Its replication factor of {factor} \
                 follows {source}. Its replicas are {}.",
                    self.placement()
                ),
            );
            let partitions = self.place_replicas(0, count, factor);
            self.inventory.topics.push(Topic {
                name: "new-topic".to_owned(),
                partitions,
                is_assumed: true,
                ..Topic::default()
            });
        }
        Ok(())
    }

    fn add_internal_topics(&mut self, settings: &Settings) {
        let missing: Vec<_> =
            INTERNAL.into_iter().filter(|row| self.inventory.topics.iter().all(|topic| topic.name != row.0)).collect();
        for (name, prefix, users) in &missing {
            let mut count = count_of(settings, &format!("{prefix}.num.partitions"));
            let mut factor = count_of(settings, &format!("{prefix}.replication.factor"));
            // A small cluster has usually lowered the factor, so only known settings can show that it has not.
            if self.inventory.assumed.contains_key(&Fact::Settings) {
                factor = factor.min(self.brokers.len());
            } else if factor > self.brokers.len() {
                count = 0;
                self.inventory.notes.push(format!(
                    "{name} cannot be created, so {users} do not work: {prefix}.replication.factor={factor} \
                     exceeds the number of brokers."
                ));
            }
            let mut config = Config::from([("cleanup.policy".to_owned(), "compact".to_owned())]);
            config.extend(
                settings.get(&*format!("{prefix}.min.isr")).map(|min| ("min.insync.replicas".to_owned(), min.clone())),
            );
            let partitions = self.place_replicas(0, count, factor);
            self.inventory.topics.push(Topic {
                name: (*name).to_owned(),
                config,
                partitions,
                is_assumed: true,
                ..Topic::default()
            });
        }
        if !missing.is_empty() {
            let names = missing.iter().map(|row| row.0).join(" or ");
            self.assume(
                Fact::InternalTopics,
                format!(
                    "No input lists {names}, so the brokers' settings are assumed. Their replicas are assumed to \
                    be {}.",
                    self.placement()
                ),
            );
        }
    }

    fn check_listed_topics(&self) -> Result<(), String> {
        for topic in &self.inventory.topics {
            let is_sound = |partition: &Partition| {
                are_replicas(&partition.replicas)
                    && partition.isr.iter().chain(&partition.leader).all(|id| partition.replicas.contains(id))
                    && partition.planned.iter().flatten().all(|id| self.brokers.contains_key(id))
            };
            if topic.partitions.is_empty() {
                return Err(format!("the topic {} is listed without partitions", topic.name));
            } else if let Some(number) = topic.partitions.iter().position(|partition| !is_sound(partition)) {
                return Err(format!(
                    "{}-{number} must have distinct replicas that include its leader and its ISR",
                    topic.name
                ));
            }
        }
        Ok(())
    }

    fn placement(&self) -> &'static str {
        if self.inventory.lacks_racks && self.brokers.values().any(Option::is_some) {
            "in as few zones as possible, because the brokers have no broker.rack"
        } else {
            "spread evenly over brokers and racks"
        }
    }

    /// The brokers lead in turn, beginning with the `first`.
    pub fn place_replicas(&self, first: usize, count: usize, factor: usize) -> Vec<Partition> {
        (first..first + count).map(|number| self.place_partition(number, &[], factor)).collect()
    }

    /// Each replica after those that are `kept` is on the next broker in the least used rack. If Kafka does not know
    /// the racks, it may choose any brokers, so each follower is in the most used and largest rack.
    pub fn place_partition(&self, number: usize, kept: &[i32], factor: usize) -> Partition {
        let mut ids = Vec::from_iter(self.brokers.keys().copied());
        if !self.inventory.lacks_racks {
            // Kafka alternates between the racks (`StripedReplicaPlacer`).
            let nth_in_rack = |id: &i32| self.brokers.range(..id).filter(|it| *it.1 == self.brokers[id]).count();
            ids.sort_by_key(nth_in_rack);
        }
        ids.rotate_left(number % self.brokers.len());
        let mut replicas = kept[..factor.min(kept.len())].to_vec();
        while replicas.len() < factor {
            let near =
                |id: &i32, all: &[i32]| all.iter().filter(|it| self.brokers[*it] == self.brokers[id]).count() as isize;
            let is_blind = self.inventory.lacks_racks && !replicas.is_empty();
            let rank =
                |id: &&i32| if is_blind { (-near(id, &replicas), -near(id, &ids)) } else { (near(id, &replicas), 0) };
            let next = ids.iter().filter(|id| !replicas.contains(id)).min_by_key(rank);
            replicas.push(*next.expect("the factor does not exceed the number of brokers"));
        }
        Partition { leader: replicas.first().copied(), isr: replicas.clone(), replicas, ..Partition::default() }
    }
}

fn count_of(settings: &Settings, key: &str) -> usize {
    settings[key].parse().expect("the catalogue has checked that it is a count")
}

fn are_replicas(ids: &[i32]) -> bool {
    !ids.is_empty() && ids.iter().enumerate().all(|(at, id)| *id >= 0 && !ids[..at].contains(id))
}
