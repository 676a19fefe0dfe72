//! Reads the Kafka and ZooKeeper services of a Compose file, for the images of Apache, Confluent
//! and Bitnami.

mod dotenv;
mod files;
mod harmless;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use faultline_scenario::settings::yaml::Yaml;
use faultline_scenario::settings::{Entry, Refusal, is_among, listed, matters, with_defaults};
use itertools::Itertools as _;

use self::files::Host;
use self::harmless::{INCIDENTAL_VARIABLES, harmless_keys, is_unrelated};
use crate::draft::{Draft, Sign};
use crate::unread::{INPUT, NEVER_COMPARED, checksum, leaves};
use crate::{Config, Origin, Platform, Storage};

const KAFKA_IMAGES: &str =
    "kafka kafka-native cp-kafka cp-server cp-enterprise-kafka confluent-local";

/// The tags of their images are only versions.
const MAKERS: &str = "apache confluentinc bitnami bitnamilegacy wurstmeister";

/// A service with one of these keys is a node of Kafka, whatever its image.
const IDENTITY: &str = "node.id broker.id process.roles advertised.listeners advertised.host.name";

/// Further keys whose values decide what fails together.
const DECISIVE: &str = "process.roles controller.quorum.voters broker.rack";

/// The keys of a node's service that are read.
const READ: &str = "image environment volumes tmpfs scale";

/// An assessment does not depend on these keys, but a change of one can make a node fail. A key
/// that is neither read, compared nor harmless makes the file only partly understood.
const COMPARED: &str = "build command entrypoint deploy container_name hostname domainname \
    networks network_mode links external_links extra_hosts dns* restart user group_add working_dir \
    ulimits sysctls cap_* security_opt privileged init platform stop_* mem* cpu* shm_size \
    healthcheck";

const UNDERSTOOD_AT_TOP: &str = "version name services volumes networks secrets configs << x-*";

/// Variables of the images' scripts and of the JVM, as keys. They do not reach `server.properties`.
const OF_IMAGE: &str = "opts *.opts jmx.* log4j.* tools.log4j.* version kraft.cluster.id \
    enable.kraft client.users client.passwords *.user *.password certificate.* tls.* \
    zookeeper.protocol zookeeper.tls.* rest.*";

/// Bitnami's image takes only these keys without `CFG_`
/// (`kafka_create_alias_environment_variables`).
const BITNAMI_ALIASES: &str = "advertised.listeners broker.id node.id controller.quorum.voters \
    process.roles default.replication.factor delete.topic.enable inter.broker.listener.name \
    listeners listener.security.protocol.map log.dirs log.flush.interval.* \
    log.message.format.version log.retention.bytes log.retention.hours log.segment.bytes \
    message.max.bytes num.io.threads num.network.threads num.partitions \
    num.recovery.threads.per.data.dir offsets.topic.replication.factor socket.* \
    ssl.endpoint.identification.algorithm transaction.state.log.min.isr \
    transaction.state.log.replication.factor zookeeper.connect zookeeper.connection.timeout.ms";

/// Kafka's sample `server.properties` sets these to 1, and some images start from that file.
const ONE_IN_SAMPLE: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

impl Draft {
    pub fn compose(&mut self, file: &Yaml) -> Result<(), Refusal> {
        let services = file.at("services");
        for (key, _) in file.items.iter().filter(|(key, _)| !is_among(UNDERSTOOD_AT_TOP, key)) {
            self.doubt(format!("`{key}` is not read. Give the output of `docker compose config`."));
        }
        self.leave_unread(INPUT, leaves(file, UNDERSTOOD_AT_TOP));
        let host = Host::of(Path::new(&self.place));
        self.leave_unread(INPUT, host.files_of_project(file));
        for other in host.overrides() {
            self.doubt(format!(
                "Compose may merge {other} into it. Give the output of `docker compose config`."
            ));
        }
        // The options of a driver can put a volume into memory, or on a shared disk.
        let is_plain = |it: &Entry| {
            is_among("name external* labels*", &it.key)
                || (&*it.key, &*it.value) == ("driver", "local")
        };
        for (name, volume) in &file.at("volumes").items {
            if let Some(Entry { key, .. }) = volume.entries().into_iter().find(|it| !is_plain(it)) {
                self.leave_unread_in(&format!("volumes.{name}"), leaves(volume, "labels"));
                self.doubt(format!(
                    "the volume {name} has `{key}`, so it is not known whether it keeps its data."
                ));
            }
        }
        let (mut ids, mut brokers, mut zookeepers) = (BTreeSet::new(), BTreeSet::new(), 0);
        let (mut in_container, mut holders) = (Vec::new(), BTreeMap::new());
        for (name, service) in &services.items {
            let image = Image::of(service);
            zookeepers += usize::from(image.name.ends_with("zookeeper"));
            if creates_topics(service) {
                self.note(format!(
                    "the service {name} creates topics, which are not read. Add the output of \
                     `kafka-topics --describe`."
                ));
            }
            // With a volume beside it, a tmpfs for scratch files does not hold the data.
            let has_volume = mounts(service).iter().any(|it| !it.1);
            let may_hold_data = |(target, is_in_memory): &(String, bool)| {
                *is_in_memory && !(has_volume && is_among("/tmp /run", target))
            };
            if image.name.ends_with("zookeeper") && mounts(service).iter().any(may_hold_data) {
                self.zookeeper_storage = Storage::Ephemeral;
            }
            let settings = self.node_settings(name, service, &image)?;
            let Some(mut entries) = settings else {
                if !is_unrelated(services, name, &image) {
                    self.leave_unread_in(name, unread_of_other(&host, file, service, &image));
                }
                continue;
            };
            let has_id = entries
                .iter()
                .any(|entry| is_among("node.id broker.id", &entry.key) && entry.value != "-1");
            if !has_id {
                // With ZooKeeper, generated ids begin after `reserved.broker.max.id`.
                entries.push(Entry {
                    line: service.line,
                    key: "node.id".to_owned(),
                    value: (1001 + ids.len()).to_string(),
                });
            }
            let directory =
                entries.iter().rev().find(|entry| is_among("log.dirs log.dir", &entry.key));
            let directory =
                directory.map_or(image.data_directory(), |entry| &entry.value).to_owned();
            let (id, is_broker) = self.server(format!("the service {name}"), entries)?;
            if !ids.insert(id) {
                return Err(Refusal::new(
                    service.line,
                    format!("the service {name} has the id of another node"),
                ));
            }
            brokers.extend(id.filter(|_| is_broker));
            let harmless = harmless_keys(service);
            let understood = format!("{READ} {harmless} {COMPARED}");
            let directories = Vec::from_iter(directory.split(','));
            let mut unread = host.files_of(file, service, &directories);
            unread.extend(host.files_of_image(service));
            unread.extend([image.unread()]);
            unread.extend(leaves(service, &format!("{READ} {harmless}")));
            unread.extend(checksums_of_variables(service, |key| {
                !is_among(NEVER_COMPARED, key)
                    && key.strip_prefix("kafka.").is_none_or(|key| is_among(OF_IMAGE, key))
            }));
            let owner = id.map_or(name.clone(), |id| format!("node {id}"));
            self.leave_unread(&owner, unread);
            for (key, _) in service.items.iter().filter(|(key, _)| !is_among(&understood, key)) {
                self.doubt(format!(
                    "the service {name} has `{key}`, which is not read. Give the file as it runs, \
                     without that key."
                ));
            }
            for (nth, place) in places(service, &directory).into_iter().enumerate() {
                // The node starts with an empty disk if this place changes.
                let part = (format!("directory {}", nth + 1), place_of(file, &place));
                self.leave_unread(&format!("the volume of {owner}"), [part]);
                if let Some(other) = holders.insert(place, name).filter(|other| *other != name) {
                    let message = format!("{name} and {other} keep their logs in the same volume");
                    return Err(Refusal::new(service.at("volumes").line, message));
                }
            }
            let holds_data = |(target, _): &(String, bool)| {
                directory.split(',').any(|dir| Path::new(dir).starts_with(target))
            };
            let storage = match mounts(service).into_iter().filter(holds_data).max() {
                Some((_, true)) => Storage::Ephemeral,
                // A volume without a name or a path does not outlast `docker compose down`.
                _ if places(service, &directory).len() < directory.split(',').count() => {
                    Storage::Container
                }
                _ => Storage::Persistent,
            };
            let mut in_memory = mounts(service).into_iter().filter(|it| it.1);
            if in_memory.any(|(target, _)| !target.starts_with('/') || !directory.starts_with('/'))
            {
                self.doubt(format!(
                    "it is not known whether the tmpfs of {name} holds its data. Fill in the paths."
                ));
            }
            in_container.extend((is_broker && storage == Storage::Container).then_some(name));
            for node in self
                .brokers
                .values_mut()
                .chain(self.controllers.values_mut())
                .filter(|it| Some(it.id) == id)
            {
                node.storage = storage;
                node.origin = if has_id { Origin::Read } else { Origin::Assumed };
            }
            if let Some(version) = image.version() {
                self.versions.insert((
                    Sign::Software,
                    version,
                    format!("the tag of the image {}", image.name),
                ));
            }
        }
        if brokers.is_empty() {
            return Err(Refusal::new(
                services.line,
                "expected a service that is a Kafka broker, with KAFKA_* variables",
            ));
        }
        if let Some(id) = self.controllers.keys().find(|id| !ids.contains(&Some(**id))) {
            self.doubt(format!("the voter {id} has no service. Give the whole file."));
        }
        if (1..zookeepers).contains(&self.zookeepers) {
            self.doubt(
                "`zookeeper.connect` does not name every server of ZooKeeper, so the others do not \
                 protect the brokers.",
            );
        }
        if (1..=zookeepers).contains(&self.zookeepers) {
            (self.zookeepers, self.zookeepers_origin) = (zookeepers, Origin::Read);
        }
        if !in_container.is_empty() {
            let names = listed(in_container);
            self.note(format!(
                "no volume holds the log.dirs of {names}. The data survives a restart, but not a \
                 new container."
            ));
        }
        self.close_roster(&self.place.clone(), brokers);
        Ok(())
    }

    /// Returns what the image writes into `server.properties`, or `None` if the service is no node
    /// of Kafka.
    fn node_settings(
        &mut self,
        name: &str,
        service: &Yaml,
        image: &Image,
    ) -> Result<Option<Vec<Entry>>, Refusal> {
        let mut entries = variables(service);
        let identity = |entry: &Entry| {
            is_among(IDENTITY, entry.key.trim_start_matches("cfg.")) && entry.value != "ignored"
        };
        let command = ["command", "entrypoint"]
            .map(|key| service.at(key))
            .into_iter()
            .find(|node| node.exists());
        let overrides = command.filter(|node| {
            node.values().chain([*node]).any(|word| word.text.contains("--override"))
        });
        // Kafka's image also runs one-off commands, such as the creation of topics.
        let runs_kafka =
            is_among(KAFKA_IMAGES, &image.name) && (command.is_none() || overrides.is_some());
        if !runs_kafka && !entries.iter().any(identity) {
            return Ok(None);
        }
        let hidden = ["extends", "env_file"]
            .map(|key| service.at(key))
            .into_iter()
            .find(|node| node.exists());
        let scaled = ["scale", "deploy/replicas"]
            .map(|key| service.at(key))
            .into_iter()
            .find(|node| node.exists() && node.text != "1");
        if let Some(node) = hidden.or(overrides).or(scaled) {
            let message = format!(
                "expected {name} to be one node with all settings in `environment`. `docker \
                 compose config` resolves other files"
            );
            return Err(Refusal::new(node.line, message));
        }
        if mounts(service)
            .iter()
            .any(|(target, _)| is_among("*server.properties /mnt/shared/config*", target))
        {
            self.mounting_service =
                Some(format!("{}, line {}: {name}", self.place, service.at("volumes").line));
        }
        let is_bitnami = image.path.contains("bitnami")
            || !image.is_official() && entries.iter().any(|entry| entry.key.starts_with("cfg."));
        self.inventory.platform =
            Platform::Compose { prefix: if is_bitnami { "KAFKA_CFG_" } else { "KAFKA_" } };
        let is_unconfigured = entries.iter().all(|entry| is_among(OF_IMAGE, &entry.key));
        entries.retain(|entry| !is_among(OF_IMAGE, &entry.key));
        // A variable with `CFG_` wins over its alias.
        entries.sort_by_key(|entry| entry.key.starts_with("cfg."));
        for entry in &mut entries {
            let value = with_defaults(&entry.value, ":-");
            if value != entry.value
                && faultline_config::check(
                    faultline_config::Scope::Broker,
                    entry.key.trim_start_matches("cfg."),
                    &value,
                )
                .is_ok()
            {
                self.note("variables such as ${NAME:-default} are assumed to have their defaults.");
            }
            let key = entry.key.trim_start_matches("cfg.");
            if entry.value.contains('$') && (matters(key) || is_among(DECISIVE, key)) {
                self.doubt(format!(
                    "`{key}` is a variable. Give the output of `docker compose config`."
                ));
            }
            entry.value = value;
            match entry.key.strip_prefix("cfg.") {
                Some(key) if is_bitnami => entry.key = key.to_owned(),
                None if is_bitnami && !is_among(BITNAMI_ALIASES, &entry.key) => {
                    entry.key = format!("KAFKA_{}", entry.key.to_uppercase().replace('.', "_"));
                }
                _ => {}
            }
        }
        let mut preset = Vec::new();
        // Only the scripts of wurstmeister's image have `KAFKA_CREATE_TOPICS`.
        let is_wurstmeister = image.path.contains("wurstmeister")
            || entries.iter().any(|entry| entry.key == "create.topics");
        if is_bitnami || is_wurstmeister || is_unconfigured || image.name == "confluent-local" {
            preset.extend(ONE_IN_SAMPLE.map(|key| (key, "1")));
        } else if !image.is_official() {
            self.doubt(
                "the image is unknown, so it may not treat variables as Apache's image does. Give \
                 the server.properties of a running node.",
            );
        }
        if is_unconfigured {
            preset.extend([("node.id", "1"), ("process.roles", "broker,controller")]);
        }
        preset.retain(|(key, _)| entries.iter().all(|entry| entry.key != *key));
        if !preset.is_empty() {
            self.note(format!(
                "the image is assumed to set {}.",
                listed(preset.iter().map(|(key, value)| format!("{key}={value}")))
            ));
        }
        entries.extend(preset.into_iter().map(|(key, value)| Entry {
            line: service.line,
            key: key.to_owned(),
            value: value.to_owned(),
        }));
        Ok(Some(entries))
    }
}

/// `confluentinc/cp-kafka:7.6.0` has the path `confluentinc/cp-kafka`, the name `cp-kafka` and the
/// tag `7.6.0`.
struct Image {
    /// All of it, with its digest.
    reference: String,
    path: String,
    name: String,
    tag: String,
}

impl Image {
    fn of(service: &Yaml) -> Image {
        let reference = with_defaults(&service.at("image").text, ":-");
        let whole = reference.split('@').next().unwrap_or_default();
        let (path, tag) =
            whole.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((whole, ""));
        Image {
            path: path.to_owned(),
            name: path.rsplit('/').next().unwrap_or(path).to_owned(),
            tag: tag.to_owned(),
            reference,
        }
    }

    fn is_confluent(&self) -> bool {
        is_among("cp-* confluent-local", &self.name)
    }

    fn is_official(&self) -> bool {
        self.is_confluent() || self.path.contains("apache/")
    }

    /// A new tag of somebody's own image may bring other scripts or settings.
    fn unread(&self) -> (String, String) {
        let maker = self.path.rsplit('/').nth(1).unwrap_or("library");
        let is_published =
            is_among(MAKERS, maker) || (maker, &*self.name) == ("library", "zookeeper");
        ("image".to_owned(), checksum(if is_published { &self.path } else { &self.reference }))
    }

    fn data_directory(&self) -> &'static str {
        let known = [
            ("bitnami", "/bitnami/kafka/data"),
            ("cp-", "/var/lib/kafka/data"),
            ("wurstmeister", "/kafka"),
        ];
        known
            .into_iter()
            .find(|(part, _)| self.path.contains(part))
            .map_or("/tmp/kafka-logs", |(_, directory)| directory)
    }

    /// Returns the version of Apache Kafka in the image. The tag of somebody's own image says
    /// nothing about it.
    fn version(&self) -> Option<String> {
        let tag = match self.tag.split_once('-') {
            // The version of Scala comes first.
            Some((_, kafka)) if self.path.contains("wurstmeister") => kafka,
            _ if self.is_official()
                || self.path.contains("bitnami")
                || self.path.contains("wurstmeister") =>
            {
                &self.tag
            }
            _ => return None,
        };
        let mut numbers = tag.split(['.', '-']).map(str::parse::<u8>);
        let (major, minor) = (numbers.next()?.ok()?, numbers.next().and_then(Result::ok));
        let (major, minor) = match (self.is_confluent(), major, minor) {
            (false, _, None) => return Some(major.to_string()),
            (false, _, Some(minor)) => (major, minor),
            // These rows are from Confluent's table of supported versions.
            (true, ..=3, Some(3)) => (0, 11),
            (true, ..=3, _) => (0, 10),
            (true, 4 | 5, _) => (major - 3, minor?),
            (true, 6, _) => (2, minor?.saturating_add(6)),
            (true, _, _) => (major - 4, minor?),
        };
        Some(format!("{major}.{minor}"))
    }
}

/// Returns the `KAFKA_*` variables of a service under the names of properties
/// (`KafkaDockerWrapper`).
fn variables(service: &Yaml) -> Vec<Entry> {
    let entry = |item @ (_, node): &(String, Yaml)| {
        let (name, value) = name_and_value(item);
        let key = name
            .strip_prefix("KAFKA_")?
            .to_lowercase()
            .replace('_', ".")
            .replace("...", "-")
            .replace("..", "_");
        // In a list, a variable without `=` has no value, and its name may be the rest of a broken
        // line.
        let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
        is_name.then(|| Entry { line: node.line, key, value: value.trim().to_owned() })
    };
    service.at("environment").items.iter().filter_map(entry).collect()
}

/// An item of `environment`, which is a map or a list.
fn name_and_value((name, node): &(String, Yaml)) -> (&str, &str) {
    match name.is_empty() {
        true => node.text.split_once('=').unwrap_or((&node.text, "")),
        false => (name, &node.text),
    }
}

/// The checksums of some variables. `is_wanted` gets a name as a key, such as `cluster.id`.
fn checksums_of_variables(service: &Yaml, is_wanted: impl Fn(&str) -> bool) -> Config {
    let all = service.at("environment").items.iter().map(name_and_value);
    let compared = all.filter(|(name, _)| is_wanted(&name.to_lowercase().replace('_', ".")));
    let part = |(name, value): (&str, &str)| {
        // An unusual item may be the rest of a password that has a comma.
        let is_usual = name.chars().all(|it| matches!(it, 'A'..='Z' | '0'..='9' | '_'))
            && !value.trim_start_matches('=').is_empty();
        (if is_usual { name.to_owned() } else { checksum(name) }, checksum(value))
    };
    compared.map(part).collect()
}

fn creates_topics(service: &Yaml) -> bool {
    let mut entries = service.entries().into_iter();
    entries.any(|it| it.value.contains("--create") || it.value.contains("KAFKA_CREATE_TOPICS="))
        || service.at("environment/KAFKA_CREATE_TOPICS").exists()
}

/// The checksums of a service that is no node. It may keep the metadata, create topics or change
/// settings.
fn unread_of_other(host: &Host, file: &Yaml, service: &Yaml, image: &Image) -> Config {
    let is_zookeeper = image.name.ends_with("zookeeper");
    let ignored = if is_zookeeper { NEVER_COMPARED } else { INCIDENTAL_VARIABLES };
    let mut unread = host.files_of(file, service, &[]);
    unread.extend(host.files_of_image(service));
    unread.extend([image.unread()]);
    unread.extend(leaves(service, &format!("{} image environment", harmless_keys(service))));
    unread.extend(checksums_of_variables(service, |key| !is_among(ignored, key)));
    unread
}

/// The source and the target of a mount, with the defaults of its variables.
fn ends_of(volume: &Yaml) -> (String, String) {
    let (source, target) = written_ends_of(volume);
    (with_defaults(&source, ":-"), with_defaults(&target, ":-"))
}

fn written_ends_of(volume: &Yaml) -> (String, String) {
    // A colon within a variable separates nothing.
    let mut depth = 0;
    let parts = volume.text.split(|it| {
        depth += i32::from(it == '{') - i32::from(it == '}');
        it == ':' && depth == 0
    });
    match parts.map(str::to_owned).next_tuple() {
        Some(ends) => ends,
        None => (volume.at("source").text.clone(), volume.at("target").text.clone()),
    }
}

/// A place as Docker knows it. A volume without a `name` has that of the project before its own.
fn place_of(file: &Yaml, place: &Path) -> String {
    let source = place.iter().next().unwrap_or_default().to_string_lossy();
    let volume = file.at("volumes").at(&source);
    let names = [file.at("name"), volume.at("name"), volume.at("external")];
    let names = names.iter().filter(|_| volume.exists()).map(|it| &it.text);
    names.chain([&place.display().to_string()]).filter(|it| !it.is_empty()).join(" ")
}

/// The places of the log directories outside their container: a volume or a path, and the rest.
fn places(service: &Yaml, directories: &str) -> Vec<PathBuf> {
    let volumes = Vec::from_iter(service.at("volumes").values().map(ends_of));
    let place = |directory: &str| {
        let below = volumes.iter().filter_map(|(source, target)| {
            Some((target.len(), source, Path::new(directory).strip_prefix(target).ok()?))
        });
        let (_, source, rest) = below.max()?;
        (!source.is_empty()).then(|| Path::new(source).join(rest))
    };
    directories.split(',').filter_map(place).collect()
}

/// Returns the target of each mount, and whether it is in memory.
fn mounts(service: &Yaml) -> Vec<(String, bool)> {
    let tmpfs = service.at("tmpfs");
    let in_memory = tmpfs
        .values()
        .chain([tmpfs])
        .map(|node| (node.text.split(':').next().unwrap_or_default().to_owned(), true));
    let volumes = service.at("volumes").values().map(|volume| {
        let (_, target) = ends_of(volume);
        // An anonymous volume is only its target.
        let target = if target.is_empty() { with_defaults(&volume.text, ":-") } else { target };
        (target, volume.at("type").text == "tmpfs")
    });
    in_memory.chain(volumes).filter(|(target, _)| !target.is_empty()).collect()
}
