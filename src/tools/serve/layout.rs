//! Finds the nodes of a data directory. Apache Kafka may have written it, so the names of
//! directories mean nothing. `meta.properties` has the node id, and the metadata log says which
//! nodes are brokers and which are voters.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use faultline_config::MetadataVersion;
use faultline_log::METADATA_LOG;
use faultline_protocol::BrokerId;
use faultline_server::metadata::{CLUSTER_ID, MetadataImage};
use faultline_world::World;
use faultline_world::real::RealWorld;
use uuid::Uuid;

use super::Settings;

/// The nodes of a server, with their directories. Directory names are relative to `root`. A
/// combined node is among both the controllers and the brokers.
#[derive(Default)]
pub struct Layout {
    pub root: PathBuf,
    pub cluster_id: String,
    pub controllers: BTreeMap<BrokerId, String>,
    pub brokers: BTreeMap<BrokerId, Vec<String>>,
    /// The image of the longest metadata log, or `None` for a new cluster.
    pub image: Option<MetadataImage>,
}

/// A formatted directory.
struct Found {
    name: String,
    id: Uuid,
    has_metadata: bool,
}

impl Layout {
    /// Finds the existing nodes, and adds those that the options ask for. It writes nothing.
    pub fn of(settings: &Settings) -> anyhow::Result<Layout> {
        let mut layout = Layout {
            root: settings.data_dir.clone(),
            cluster_id: CLUSTER_ID.to_owned(),
            ..Layout::default()
        };
        if settings.temporary.is_none() && settings.data_dir.is_dir() {
            layout.read(settings)?;
        }
        layout.add_controllers(settings)?;

        let wanted = settings.options.brokers.map_or(layout.brokers.len().max(1), usize::from);
        if settings.options.combined && wanted < layout.controllers.len() {
            bail!(
                "each combined controller needs a broker: add --brokers {}",
                layout.controllers.len()
            );
        }
        while layout.brokers.len() < wanted {
            let id = layout.free_id(1);
            layout.brokers.insert(id, vec![format!("broker-{id}")]);
        }
        layout.brokers = layout.brokers.into_iter().take(wanted).collect();
        layout.add_log_dirs(settings.options.log_dirs.map_or(1, usize::from));

        if layout.directories().any(|(_, name)| name == ".")
            && layout.directories().any(|(_, name)| name != ".")
        {
            bail!(
                "{} belongs to a single node: put it into a directory of its own, and serve that",
                settings.data_dir.display()
            );
        }
        Ok(layout)
    }

    pub fn directories(&self) -> impl Iterator<Item = (BrokerId, &String)> {
        let of_brokers =
            self.brokers.iter().flat_map(|(id, names)| names.iter().map(move |name| (id, name)));
        self.controllers.iter().chain(of_brokers).map(|(id, name)| (*id, name))
    }

    /// Whether the voters are stored in the metadata log (`kraft.version` 1).
    pub fn is_dynamic(&self) -> bool {
        self.image.as_ref().is_some_and(|image| image.voters.is_some())
    }

    fn read(&mut self, settings: &Settings) -> anyhow::Result<()> {
        let root = &settings.data_dir;
        let disk = World::Real(RealWorld::new(root.clone())?).disk();

        let mut nodes = BTreeMap::<BrokerId, Vec<Found>>::new();
        let mut voters = Vec::new();
        for name in candidates(root).with_context(|| root.display().to_string())? {
            let place = || path_of(root, &name).display().to_string();
            let Some((cluster_id, key)) = faultline_log::owner(&disk, &name).with_context(place)?
            else {
                continue;
            };
            if !nodes.is_empty() && cluster_id != self.cluster_id {
                bail!(
                    "{} belongs to cluster {cluster_id}, and the other directories to {}",
                    place(),
                    self.cluster_id
                );
            }
            self.cluster_id = cluster_id;

            let has_metadata = disk.exists(&format!("{name}/{METADATA_LOG}"));
            if has_metadata {
                let (image, known) =
                    faultline_controller::inspect(&disk, &name).with_context(place)?;
                let end = |image: &MetadataImage| {
                    (image.last_epoch, image.next_offset, image.voters.is_some())
                };
                if self.image.as_ref().is_none_or(|longest| end(longest) < end(&image)) {
                    self.image = Some(image);
                    voters = known;
                }
            }
            nodes.entry(key.id).or_default().push(Found { name, id: key.directory, has_metadata });
        }

        if let Some(MetadataVersion(level)) =
            self.image.as_ref().map(MetadataImage::metadata_version).filter(|v| v.name().is_none())
        {
            bail!(
                "{} has metadata.version {level}, and only those of Kafka 3.3 to 4.4 are supported",
                root.display()
            );
        }

        for (id, found) in nodes {
            self.add_found(id, found, &voters, settings.options.combined);
        }

        // Without their disks, the others could elect a leader that lacks committed metadata.
        let missing: Vec<BrokerId> =
            voters.iter().copied().filter(|id| !self.controllers.contains_key(id)).collect();
        if !missing.is_empty() && missing.len() * 2 >= voters.len() {
            bail!("{} lacks the directories of the controllers {missing:?}", root.display());
        }
        if self.image.is_none() && !self.brokers.is_empty() {
            bail!("{} has no metadata log: add the directories of the controllers", root.display());
        }

        for id in missing {
            if self.image.as_ref().is_some_and(|image| image.brokers.contains_key(&id)) {
                self.brokers.entry(id).or_insert_with(|| vec![format!("node-{id}")]);
            }
            let of_broker = self.brokers.get(&id).map(|names| names[0].clone());
            self.controllers.insert(id, of_broker.unwrap_or_else(|| format!("node-{id}")));
        }
        Ok(())
    }

    /// Adds an existing node as a controller, a broker or both. A metadata log alone does not make
    /// it a controller, because Kafka's brokers have a copy of that log too.
    fn add_found(
        &mut self,
        id: BrokerId,
        found: Vec<Found>,
        voters: &[BrokerId],
        is_combined: bool,
    ) {
        let registered = self.image.as_ref().and_then(|image| image.brokers.get(&id));
        let is_observer = registered.is_none() && (voters.is_empty() || self.is_dynamic());
        let metadata =
            found.iter().find(|dir| dir.has_metadata && (voters.contains(&id) || is_observer));
        if let Some(dir) = metadata {
            self.controllers.insert(id, dir.name.clone());
        }

        let is_broker = registered.is_some()
            || is_combined
            || metadata.map_or(!voters.contains(&id), |dir| dir.name == ".");
        if is_broker {
            // `metadata.log.dir` need not be one of `log.dirs`.
            let is_for_logs = |dir: &&Found| {
                found.len() == 1
                    || !dir.has_metadata
                    || registered.is_none_or(|broker| broker.log_dirs.contains(&dir.id))
            };
            self.brokers
                .insert(id, found.iter().filter(is_for_logs).map(|dir| dir.name.clone()).collect());
        }
    }

    fn add_controllers(&mut self, settings: &Settings) -> anyhow::Result<()> {
        let known = self.controllers.len();
        let wanted = settings.options.controllers.map_or(known.max(1), usize::from);
        // Other configured voters could elect a leader that lacks committed metadata.
        let grows_static_quorum = known > 0 && known < wanted && !self.is_dynamic();
        if known > wanted || grows_static_quorum {
            bail!(
                "{} began with another number of controllers: add --controllers {known}",
                settings.data_dir.display()
            );
        }

        for (id, name) in
            faultline_protocol::controller_nodes(wanted as u32).into_iter().skip(known)
        {
            let free = self.free_id(if settings.options.combined { 1 } else { id.0 });
            let name = if free == id { name } else { format!("node-{free}") };
            if settings.options.combined {
                self.brokers.insert(free, vec![name.clone()]);
            }
            self.controllers.insert(free, name);
        }
        Ok(())
    }

    /// Gives each broker at least `wanted` log directories. A new name begins with that of the
    /// broker's first directory, so the order is the same after a restart.
    fn add_log_dirs(&mut self, wanted: usize) {
        let taken: Vec<String> = self.directories().map(|(_, name)| name.clone()).collect();
        for names in self.brokers.values_mut() {
            let Some(first) = names.first().cloned() else { continue };
            let new = (2..)
                .map(|number| format!("{first}-disk-{number}"))
                .filter(|name| !taken.contains(name));
            names.extend(new.take(wanted.saturating_sub(names.len())));
        }
    }

    fn free_id(&self, from: i32) -> BrokerId {
        let is_free =
            |id: &BrokerId| !self.brokers.contains_key(id) && !self.controllers.contains_key(id);
        (from..).map(BrokerId).find(is_free).expect("there are few nodes")
    }
}

pub fn path_of(root: &Path, name: &str) -> PathBuf {
    if name == "." { root.to_owned() } else { root.join(name) }
}

/// The data directory itself if it is a node's, or else the directories in it.
fn candidates(root: &Path) -> io::Result<Vec<String>> {
    if root.join("meta.properties").exists() {
        return Ok(vec![".".to_owned()]);
    }
    let entries = std::fs::read_dir(root)?.collect::<io::Result<Vec<_>>>()?;
    let names = entries
        .iter()
        .filter(|entry| entry.path().is_dir())
        .filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names.collect();
    names.sort();
    Ok(names)
}
