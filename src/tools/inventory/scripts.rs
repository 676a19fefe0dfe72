//! Finds the files of the host on which a Compose service may depend.
//!
//! A program can reach a file by a name that it computes, so a mounted folder counts as a whole. In
//! the folder of a whole project, only the files count that the command and its scripts name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use faultline_scenario::settings::{is_among, with_defaults};
use itertools::Itertools as _;

use crate::Config;
use crate::unread::{UNKNOWN, checksum};

/// A folder with more files is a project, in which something changes with every commit.
const FILES_MAX: usize = 200;
/// This ends a search in links that form a circle.
const DEPTH_MAX: usize = 8;
/// A folder with one of these holds the data of a node of Kafka or ZooKeeper.
const SIGNS_OF_DATA: [&str; 3] = ["meta.properties", "myid", "version-2"];
/// A service that monitors its host mounts these.
const OF_HOST: [&str; 3] = ["/proc", "/sys", "/dev"];
/// Credentials, generated files, dependencies and the settings of logging never count.
const INCIDENTAL: &str = "*.jks *.p12 *.pfx *.pem *.key *.crt *.cer *.csr *.srl *creds *jaas.conf \
    *password *.log *log4j.properties log4j2.* .git __pycache__ node_modules venv .venv \
    site-packages";
/// In a mount below one of these folders, only the files count that are named.
const OF_OPERATIONS: &str = "logs secrets prometheus jmx*";

/// A program imports such a file without its ending.
const MODULES: &str = "*.py *.js *.mjs *.cjs *.ts *.rb";

/// The content of some files, by their paths in the container. It is `None` for a mount whose
/// source has a variable without a known value.
pub(crate) type Files = BTreeMap<PathBuf, Option<String>>;

/// A file or a folder of the host, and its path in the container.
#[derive(Clone)]
struct Mount {
    source: PathBuf,
    target: PathBuf,
}

/// Reads the files of a service. Each mount has a source, which counts from the folder of the
/// Compose file, and a target.
pub(crate) fn files_of(
    compose_file: &Path,
    mounts: &[(String, String)],
    command: &str,
    variables: &[(&str, &str)],
) -> Files {
    let folder = compose_file.parent().unwrap_or(Path::new(""));
    let values = dotenv(compose_file);
    let mounts = mounts.iter().filter(|(source, _)| !source.is_empty());
    let (unknown, mounts): (Vec<_>, Vec<_>) = mounts
        .map(|(source, target)| (resolved(source, &values), PathBuf::from(target)))
        .partition(|(source, _)| source.contains('$'));
    let unknown = unknown.into_iter().filter(|(_, target)| !is_of_operations(target));
    let mounts = mounts.into_iter().filter_map(|(source, target)| {
        Some(Mount { source: folder.join(source).canonicalize().ok()?, target })
    });
    // A mount hides what a less deep one has in its place.
    let mounts = mounts.filter(|it| !it.is_of_host());
    let mounts = Vec::from_iter(mounts.sorted_by_key(|it| it.target.components().count()));
    let own = compose_file.canonicalize().unwrap_or_default();
    // An image may run a script that is mounted into a folder for that purpose.
    let is_hook = |it: &Mount| it.target.parent().is_some_and(|it| has_ending(it, "d"));
    let folders = mounts.iter().filter(|it| !own.starts_with(&it.source) && !it.has_data());
    let folders = folders.filter(|it| match it.source.is_file() {
        true => !it.target.parent().is_some_and(is_of_operations),
        false => !is_of_operations(&it.target),
    });
    let folders = folders.map(|it| it.files(&|it| !it.has_data(), FILES_MAX + 1));
    let mut all = read(folders.filter(|files| files.len() <= FILES_MAX).flatten());
    all.extend(unknown.map(|(source, _)| (source.into(), None)));
    loop {
        // A shell script may run any other one.
        let has_shell = all.keys().any(|path| has_ending(path, "sh"));
        let text = text_of(command, &all, variables);
        let known = all.len();
        all.extend(named_files(&mounts, &text, &|it| has_shell || is_hook(it), &own));
        if all.len() == known {
            return all;
        }
    }
}

pub(crate) fn checksums(files: &Files) -> Config {
    let part = |(path, text): (&PathBuf, &Option<String>)| {
        (path.display().to_string(), text.as_ref().map_or(UNKNOWN.to_owned(), checksum))
    };
    files.iter().map(part).collect()
}

/// The variables in the file `.env` beside a Compose file.
pub(crate) fn dotenv(compose_file: &Path) -> Config {
    let text = std::fs::read_to_string(compose_file.with_file_name(".env")).unwrap_or_default();
    let variable = |line: &str| {
        let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
        Some((name.trim().to_owned(), value.trim().trim_matches(['"', '\'']).to_owned()))
    };
    text.lines().filter_map(variable).collect()
}

/// A path with the values of its variables, or else their defaults.
fn resolved(path: &str, values: &Config) -> String {
    let mut parts = path.split('$');
    let first = parts.next().unwrap_or_default();
    let first = match (first.strip_prefix('~'), std::env::home_dir()) {
        (Some(rest), Some(home)) => format!("{}{rest}", home.display()),
        _ => first.to_owned(),
    };
    let path = parts.fold(first, |all, part| {
        let (name, rest) = match part.strip_prefix('{').and_then(|it| it.split_once('}')) {
            Some((inner, rest)) => (inner.split([':', '-', '?']).next().unwrap_or(inner), rest),
            None => part.split_at(part.find('/').unwrap_or(part.len())),
        };
        match values.get(name) {
            _ if name == "PWD" => all + "." + rest,
            Some(value) => all + value + rest,
            None => all + "$" + part,
        }
    });
    with_defaults(&path, ":-")
}

fn is_of_operations(folder: &Path) -> bool {
    folder.iter().any(|it| is_among(OF_OPERATIONS, &it.to_string_lossy()))
}

fn has_ending(path: &Path, ending: &str) -> bool {
    path.extension().is_some_and(|it| it == ending)
}

/// The command, its known files, and the values of the variables that these use.
fn text_of(command: &str, files: &Files, variables: &[(&str, &str)]) -> String {
    let texts = files.values().flatten().filter(|it| !it.contains('\0'));
    let text = texts.fold(command.to_owned(), |all, file| all + " " + file);
    let used = variables.iter().filter(|it| text.contains(it.0) || it.1.ends_with(".sh"));
    used.fold(text.clone(), |all, (_, value)| all + " " + value)
}

/// The files whose names are in `text` or match its patterns, and the shell scripts that `may_run`.
fn named_files(
    mounts: &[Mount],
    text: &str,
    may_run: &dyn Fn(&Mount) -> bool,
    compose_file: &Path,
) -> Files {
    let plain = text.split(|it: char| !it.is_alphanumeric() && !"._-*".contains(it));
    let unusual = text.split(|it: char| it.is_whitespace() || "/;&|'\"".contains(it));
    // The dash is that of a default, as in `${FILE:-topics.txt}`.
    let words = BTreeSet::from_iter(plain.map(|it| it.trim_start_matches('-')).chain(unusual));
    let patterns = Vec::from_iter(words.iter().filter(|it| it.contains('*') && it.len() > 2));
    // These folders are followed by a pattern, as in `topics/*`.
    let before = text.split("/*").take(text.matches("/*").count());
    let is_edge = |it: char| it.is_whitespace() || "/'\"".contains(it);
    let whole = BTreeSet::from_iter(before.filter_map(|it| it.rsplit(is_edge).next()));
    let imported = BTreeSet::from_iter(words.iter().flat_map(|it| it.split('.')));
    let is_imported = |place: &Mount| match place.name().rsplit_once('.') {
        Some((stem, _)) if is_among(MODULES, &place.name()) => {
            imported.contains(stem) || is_among("__init__ index", stem)
        }
        _ => place.source.is_dir() && imported.contains(&*place.name()),
    };
    let is_named = |place: &Mount| {
        let (name, folder) = (place.name(), place.target.parent().and_then(Path::file_name));
        words.contains(&*name)
            || is_imported(place)
            || patterns.iter().any(|pattern| is_among(pattern, &name))
            || folder.is_some_and(|it| whole.contains(&*it.to_string_lossy()))
            || has_ending(&place.target, "sh") && may_run(place)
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

    fn is_incidental(&self) -> bool {
        // A rotated log has a number or a date behind its name.
        let name = self.name();
        let rest = name.rsplit_once(".log.").map(|(_, rest)| rest);
        is_among(INCIDENTAL, &name) || rest.is_some_and(|it| !it.contains(char::is_alphabetic))
    }

    fn has_data(&self) -> bool {
        SIGNS_OF_DATA.iter().any(|name| self.source.join(name).exists())
    }

    fn is_of_host(&self) -> bool {
        self.source.parent().is_none() || OF_HOST.iter().any(|it| self.source.starts_with(it))
    }

    /// At most `limit` files that are wanted, as are their folders below the mount.
    fn files(&self, is_wanted: &dyn Fn(&Mount) -> bool, limit: usize) -> Vec<Mount> {
        let is_wanted = |it: &Mount| !it.is_incidental() && is_wanted(it);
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
fn read(files: impl Iterator<Item = Mount>) -> Files {
    let content = |Mount { source, target }| {
        Some((target, Some(String::from_utf8_lossy(&std::fs::read(source).ok()?).into_owned())))
    };
    files.filter_map(content).collect()
}
