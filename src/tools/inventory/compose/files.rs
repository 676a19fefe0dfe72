//! Takes checksums of the files of the host on which a Compose service may depend.
//!
//! A program can reach a file by a name that it computes, so a folder counts as a whole. Only a
//! file that is known to be incidental is left out. A folder that cannot be read is [`UNKNOWN`].

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf, absolute};

use faultline_scenario::settings::is_among;
use itertools::Itertools as _;

use super::dotenv::Dotenv;
use crate::Config;
use crate::unread::{UNKNOWN, checksum};

/// These limits for one folder keep the report below a megabyte, and the reading within seconds.
const FILES_MAX: usize = 5_000;
const BYTES_MAX: u64 = 256 << 20;

/// A service that monitors its host mounts these.
const OF_HOST: &str = "/ /proc /proc/* /sys /sys/* /dev /dev/disk /run /var/run /var/log \
    /var/log/* /run/log/* /var/lib/docker /var/lib/docker/containers /var/lib/docker/volumes";
/// Key stores, documents, pictures, dependencies, caches, the settings of logging, and ZooKeeper's
/// data.
const INCIDENTAL: &str = "*.jks *.p12 *.pfx *.pem *.crt *.cer *.csr *.srl *.keytab *.keystore \
    *.truststore *jaas.conf *.md *.css *.png *.jpg *.svg .git node_modules venv .venv \
    site-packages __pycache__ .next .gradle .idea .DS_Store lost+found *log4j.properties log4j2.* \
    version-2";
/// A folder with one of these is a cache, or holds the data of PostgreSQL, MySQL or MongoDB.
const SIGNS_OF_DATA: [&str; 4] = ["CACHEDIR.TAG", "PG_VERSION", "ibdata1", "WiredTiger"];
/// Kafka writes these into a log directory, beside the folders of its partitions.
const OF_LOG_DIRECTORY: &str =
    "meta.properties *checkpoint .lock .kafka_cleanshutdown *-delete *-future *-stray";
/// `faultline assess` writes these beside its `report.json`.
const OF_REPORT: &str = "report.html cluster.toml runs fixes.sh reassignment.json snapshot.json";

/// Checksums, by the paths in the container. A later file hides one with the same path.
pub(super) type Files = Config;

/// The entry of [`Files`] for a path that cannot be read.
pub(super) fn unknown(path: &str) -> (String, String) {
    (path.to_owned(), UNKNOWN.to_owned())
}

/// The surroundings of a Compose file.
pub(super) struct Host {
    /// `None` if it is a pipe, so that nobody knows where its relative paths begin.
    pub compose_file: Option<PathBuf>,
    pub dotenv: Dotenv,
    /// The other files of a `COMPOSE_FILE` that names this one, or `None` if none does.
    pub listed_files: Option<Vec<String>>,
}

impl Host {
    pub fn of(path: &Path) -> Host {
        // Compose does not follow a link to its file, but `/dev/stdin` has no folder of its own.
        let path = if path.starts_with("/dev") { path.canonicalize() } else { absolute(path) };
        let compose_file = path.ok().filter(|it| it.is_file());
        let mut host = Host { compose_file, dotenv: Dotenv::default(), listed_files: None };
        let Some(own) = &host.compose_file else { return host };
        let folder = own.with_file_name("");
        host.dotenv = Dotenv::of(&folder);
        // `COMPOSE_FILE` also lets Compose start in another folder, with that folder's `.env`.
        let exported = std::env::var("COMPOSE_FILE").ok();
        for start in [&*folder, Path::new(".")] {
            let dotenv = Dotenv::of(start);
            let is_own = |name: &String| {
                let path = dotenv.resolve(name).and_then(|it| start.join(it).canonicalize().ok());
                path == own.canonicalize().ok()
            };
            let lists = exported.as_deref().into_iter().chain(dotenv.get("COMPOSE_FILE"));
            let names = lists.flat_map(|it| it.split([':', ';', ','])).map(str::to_owned);
            let (own_names, others): (Vec<_>, Vec<_>) = names.partition(is_own);
            if !own_names.is_empty() {
                host.listed_files.get_or_insert_default().extend(others);
                host.dotenv.merge(dotenv);
            }
        }
        host
    }

    /// The place of a path of the Compose file, if that is known.
    pub fn locate(&self, source: &str) -> Option<PathBuf> {
        let path = PathBuf::from(self.dotenv.resolve(source)?);
        if path.is_absolute() {
            return Some(path);
        }
        Some(self.compose_file.as_ref()?.parent()?.join(path))
    }

    /// Reads a file or a folder, which has the path `target` in the container. `source` is written
    /// as in the Compose file. A source that does not exist has no files.
    pub fn read(&self, source: &str, target: &str) -> Files {
        let path = self.locate(source);
        if source.is_empty() || path.as_deref().is_some_and(is_of_host) {
            return Files::default();
        }
        let files = path.and_then(|it| self.walk(it, target.into()).ok());
        files.unwrap_or_else(|| Files::from([unknown(target)]))
    }

    pub fn text_of_file(&self, source: &str) -> Option<String> {
        std::fs::read_to_string(self.locate(source)?).ok()
    }

    fn walk(&self, source: PathBuf, target: PathBuf) -> std::io::Result<Files> {
        let compose_file = self.compose_file.as_ref().map(|it| it.canonicalize()).transpose()?;
        let (mut files, mut bytes) = (Files::default(), 0);
        let (mut open, mut folders) = (vec![(source, target)], BTreeSet::new());
        while let Some((written, target)) = open.pop() {
            let source = match written.canonicalize() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                result => result?,
            };
            if is_incidental(&source) || Some(&source) == compose_file.as_ref() {
                continue;
            }
            if source.is_file() {
                bytes += source.metadata()?.len();
                if bytes > BYTES_MAX || files.len() >= FILES_MAX {
                    return Err(ErrorKind::FileTooLarge.into());
                }
                let content = match std::fs::read(&source) {
                    // Only its owner may read a private key.
                    Err(_) if name_of(&source).ends_with(".key") => continue,
                    result => result?,
                };
                if !has_incidental_content(&name_of(&source), &content) {
                    files.insert(target.display().to_string(), checksum(content));
                }
            } else if source.is_dir() {
                // A link can lead to a folder a second time, so only the link itself counts then.
                if let Ok(link) = written.read_link() {
                    let link = link.as_os_str().as_encoded_bytes();
                    files.insert(target.display().to_string(), checksum(link));
                }
                if folders.insert(source.clone()) {
                    let entries = entries_of(&source)?.into_iter();
                    open.extend(entries.map(|it| (it.clone(), target.join(name_of(&it)))));
                }
            }
        }
        Ok(files)
    }
}

/// The sorted entries of a folder, without those that Kafka or an assessment has written.
fn entries_of(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut entries: Vec<_> = folder.read_dir()?.map_ok(|it| it.path()).try_collect()?;
    if folder.join("meta.properties").exists() {
        let is_partition = |it: &Path| {
            it.is_dir()
                && name_of(it).rsplit_once('-').is_some_and(|it| it.1.parse::<u32>().is_ok())
        };
        entries.retain(|it| !is_partition(it) && !is_among(OF_LOG_DIRECTORY, &name_of(it)));
    }
    if folder.join("version-2").exists() {
        entries.retain(|it| name_of(it) != "myid");
    }
    if std::fs::read(folder.join("report.json")).is_ok_and(|it| is_report(&it)) {
        entries.retain(|it| !is_among(OF_REPORT, &name_of(it)));
    }
    entries.sort();
    Ok(entries)
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn is_of_host(path: &Path) -> bool {
    is_among(OF_HOST, &PathBuf::from_iter(path).to_string_lossy())
}

fn is_incidental(path: &Path) -> bool {
    is_among(INCIDENTAL, &name_of(path))
        || SIGNS_OF_DATA.iter().any(|name| path.join(name).exists())
}

/// A file may be named after a topic such as `audit.log`, so these kinds also need their content.
fn has_incidental_content(name: &str, content: &[u8]) -> bool {
    let first_line = content.split(|it| *it == b'\n').next().unwrap_or_default();
    let has_time = || {
        let is_time = |it: &[u8]| {
            matches!(it, [b'0'..=b'2', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9', b':', ..])
        };
        first_line.windows(6).any(is_time)
    };
    if content.is_empty() {
        // The shell has created the file to which this assessment is redirected.
        is_among("*.json *.xml *.txt *.log *.log.*", name)
    } else if name.ends_with(".json") {
        is_report(content)
    } else if is_among("*.log *.log.*", name) {
        !content.starts_with(b"#") && has_time()
    } else if is_among("*creds *password *password.txt *secret *secret.txt", name) {
        !content.trim_ascii().iter().any(|it| b" \n=:".contains(it))
    } else {
        content.starts_with(b"-----BEGIN ")
    }
}

fn is_report(content: &[u8]) -> bool {
    let json = serde_json::from_slice::<serde_json::Value>(content);
    json.is_ok_and(|it| it.pointer("/cluster/unjudged").is_some())
}
