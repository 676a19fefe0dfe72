//! Finds the mounted files on which the command of a Compose service may depend.
//!
//! A script can reach a file by a name that it computes, so its folder counts as a whole. In the
//! folder of a whole project, only the files count that the command and its scripts name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use faultline_scenario::settings::is_among;

use crate::Config;
use crate::unread::checksum;

/// A folder with more files is a project, in which something changes with every commit.
const FILES_MAX: usize = 200;
/// This ends a search in links that form a circle.
const DEPTH_MAX: usize = 8;
/// A folder with one of these holds the data of a node of Kafka or ZooKeeper.
const SIGNS_OF_DATA: [&str; 3] = ["meta.properties", "myid", "version-2"];
/// A service that monitors its host mounts these.
const OF_HOST: [&str; 3] = ["/proc", "/sys", "/dev"];
/// Credentials and generated files count only if a script names them.
const INCIDENTAL: &str = "*.jks *.p12 *.pfx *.pem *.key *.crt *.cer *.csr *.srl *creds *jaas.conf \
    *password *.log .git __pycache__";

/// A file or a folder of the host, and its path in the container.
#[derive(Clone)]
struct Mount {
    source: PathBuf,
    target: PathBuf,
}

pub(crate) struct Scripts {
    /// The content of the files that the command names, and of those that these name in turn.
    named: BTreeMap<PathBuf, String>,
    /// The mounts that have such a file, or whose path one of them has.
    folders: Vec<Mount>,
}

impl Scripts {
    /// Each mount has a source, which counts from the folder of the Compose file, and a target.
    pub fn of(
        compose_file: &Path,
        mounts: impl Iterator<Item = (String, String)>,
        command: &str,
        variables: &[(&str, &str)],
    ) -> Scripts {
        let folder = compose_file.parent().unwrap_or(Path::new(""));
        let mounts = mounts.filter(|(source, _)| !source.is_empty());
        let mounts = mounts.filter_map(|(source, target)| {
            Some(Mount { source: folder.join(source).canonicalize().ok()?, target: target.into() })
        });
        let mut folders = Vec::from_iter(mounts.filter(|it| !it.is_of_host()));
        let own = compose_file.canonicalize().unwrap_or_default();
        let mut named = BTreeMap::new();
        loop {
            let more = named_files(&folders, &text_of(command, &named, variables), &named, &own);
            if more.len() <= named.len() {
                break;
            }
            named = more;
        }
        let text = text_of(command, &named, variables);
        folders.retain(|Mount { source, target }| {
            let is_used = named.keys().any(|path| path.starts_with(target))
                || text.contains(&*target.to_string_lossy());
            is_used && !own.starts_with(source)
        });
        Scripts { named, folders }
    }

    pub fn mention(&self, word: &str) -> bool {
        self.named.values().any(|text| text.contains(word))
    }

    /// The checksum of each file that counts, by its path in the container.
    pub fn checksums(&self) -> Config {
        let is_wanted = |it: &Mount| !it.has_data() && !is_among(INCIDENTAL, &it.name());
        let folders = self.folders.iter().filter(|it| !it.has_data());
        let folders = folders.map(|it| it.files(&is_wanted, FILES_MAX + 1));
        let beside = read(folders.filter(|files| files.len() <= FILES_MAX).flatten());
        let all = self.named.iter().chain(&beside);
        all.map(|(path, text)| (path.display().to_string(), checksum(text))).collect()
    }
}

/// The command, its known files, and the values of the variables that these use.
fn text_of(command: &str, files: &BTreeMap<PathBuf, String>, variables: &[(&str, &str)]) -> String {
    let text = files.values().fold(command.to_owned(), |all, file| all + " " + file);
    let used = variables.iter().filter(|it| text.contains(it.0) || it.1.ends_with(".sh"));
    used.fold(text.clone(), |all, (_, value)| all + " " + value)
}

/// The files whose names are in `text`. A shell script may run any other one.
fn named_files(
    mounts: &[Mount],
    text: &str,
    known: &BTreeMap<PathBuf, String>,
    compose_file: &Path,
) -> BTreeMap<PathBuf, String> {
    let plain = text.split(|it: char| !it.is_alphanumeric() && !"._-*".contains(it));
    let unusual = text.split(|it: char| it.is_whitespace() || "/;&|'\"".contains(it));
    // The dash is that of a default, as in `${FILE:-topics.txt}`.
    let words = BTreeSet::from_iter(plain.map(|it| it.trim_start_matches('-')).chain(unusual));
    let has_shell = known.keys().any(|path| path.extension().is_some_and(|it| it == "sh"));
    let is_named = |place: &Mount| {
        let name = place.name();
        let pattern = name.rsplit_once('.').map(|(_, ending)| format!("*.{ending}"));
        // An image may run a script that is mounted alone, or into a folder for that purpose.
        let may_run = has_shell
            || mounts.iter().any(|it| it.target == place.target)
            || place.target.parent().is_some_and(|it| it.to_string_lossy().ends_with(".d"));
        words.contains(&*name)
            || pattern.is_some_and(|it| words.contains(&*it))
            || may_run && name.ends_with(".sh")
    };
    let is_wanted = |it: &Mount| {
        is_named(it) && it.source != compose_file && !SIGNS_OF_DATA.contains(&&*it.name())
    };
    read(mounts.iter().flat_map(|mount| mount.files(&is_wanted, usize::MAX)))
}

impl Mount {
    fn name(&self) -> String {
        self.target.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    fn has_data(&self) -> bool {
        SIGNS_OF_DATA.iter().any(|name| self.source.join(name).exists())
    }

    fn is_of_host(&self) -> bool {
        self.source.parent().is_none() || OF_HOST.iter().any(|it| self.source.starts_with(it))
    }

    /// At most `limit` files that are wanted, as are their folders below the mount.
    fn files(&self, is_wanted: &dyn Fn(&Mount) -> bool, limit: usize) -> Vec<Mount> {
        let (mut open, mut files) = (vec![(0, self.clone())], Vec::new());
        while let Some((depth, place)) = open.pop().filter(|_| files.len() < limit) {
            if place.source.is_file() {
                files.extend(is_wanted(&place).then_some(place));
            } else if depth == 0 || depth < DEPTH_MAX && is_wanted(&place) {
                let entries = std::fs::read_dir(&place.source).into_iter().flatten().flatten();
                open.extend(entries.map(|entry| {
                    let target = place.target.join(entry.file_name());
                    (depth + 1, Mount { source: entry.path(), target })
                }));
            }
        }
        files
    }
}

/// A file that cannot be read is left out, so it differs from one that can.
fn read(files: impl Iterator<Item = Mount>) -> BTreeMap<PathBuf, String> {
    let content = |Mount { source, target }| {
        Some((target, String::from_utf8_lossy(&std::fs::read(source).ok()?).into_owned()))
    };
    files.filter_map(content).collect()
}
