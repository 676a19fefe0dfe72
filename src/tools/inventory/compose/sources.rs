//! Finds the keys of a Compose file by which files and variables of the host reach its services.

use std::path::{Path, PathBuf};

use faultline_scenario::settings::is_among;
use faultline_scenario::settings::yaml::Yaml;
use itertools::Itertools as _;

use super::files::{Files, Host, unknown};
use super::harmless::{INCIDENTAL_VARIABLES, harmless_keys};
use super::{name_and_value, written_ends_of};
use crate::unread::checksum;

/// Unless its command names the files, Compose reads one of the first kind and merges one of the
/// second kind into it.
const DEFAULT_NAMES: &str = "compose.yaml compose.yml docker-compose.yaml docker-compose.yml";
const OVERRIDES: &str = "compose.override.yaml compose.override.yml docker-compose.override.yaml \
    docker-compose.override.yml";

/// These variables of `.env` choose the services that run, and the names of their volumes.
const OF_PROJECT: &str = "COMPOSE_PROJECT_NAME COMPOSE_FILE COMPOSE_PROFILES";

impl Host {
    /// The files that Compose may merge with this one, although this one does not name them.
    pub fn overrides(&self) -> Vec<String> {
        if let Some(listed) = &self.listed_files {
            return listed.clone();
        }
        let name = self.compose_file.as_deref().and_then(Path::file_name);
        let is_default = name.is_some_and(|it| is_among(DEFAULT_NAMES, &it.to_string_lossy()));
        let merged = OVERRIDES.split(' ').filter(|it| is_default && self.may_be_other_file(it));
        merged.map(str::to_owned).collect()
    }

    fn may_be_other_file(&self, path: &str) -> bool {
        let is_other = |it: PathBuf| it.exists() && Some(it) != self.compose_file;
        !path.is_empty() && self.locate(path).is_none_or(is_other)
    }

    /// What belongs to no single service: other Compose files, and variables at the top level.
    pub fn files_of_project(&self, file: &Yaml) -> Files {
        let mut files = Files::default();
        let extended = file.at("services").values().map(|it| it.at("extends/file"));
        let included = file.at("include").values().flat_map(|it| [it, it.at("path")]);
        let named = included.flat_map(|it| it.values().chain([it])).chain(extended);
        let named = named.map(|it| it.text.clone()).filter(|it| self.may_be_other_file(it));
        // Another Compose file has mounts and variables of its own, which are not followed.
        files.extend(named.chain(self.overrides()).map(|path| unknown(&path)));
        if self.compose_file.is_none() && needs_dotenv(file) {
            files.extend([unknown(".env")]);
        }
        let text = ["name", "volumes"].map(|key| text_of(file.at(key))).join(" ");
        for (name, value) in self.dotenv.used_in(&format!("{text} {OF_PROJECT}")) {
            files.insert(format!(".env/{name}"), checksum(value));
        }
        files
    }

    /// What reaches a service by a volume, a config, a secret or a variable. The mounts of
    /// `log_directories` hold only data.
    pub fn files_of(&self, file: &Yaml, service: &Yaml, log_directories: &[&str]) -> Files {
        let mut files = Files::default();
        // A mount hides what a less deep one has in its place.
        let mounts = service.at("volumes").values().map(written_ends_of);
        for (source, target) in mounts.sorted_by_key(|it| Path::new(&it.1).components().count()) {
            if log_directories.iter().any(|it| Path::new(it) == Path::new(&target))
                && self.locate(&source).is_none()
            {
                continue;
            }
            let named = file.at("volumes").items.iter().find(|(name, _)| *name == source);
            let source = named.map_or(&source, |(_, it)| &it.at("driver_opts/device").text);
            files.extend(self.read(source, &target));
        }
        let harmless = harmless_keys(service);
        let compared = service.items.iter().filter(|(key, _)| !is_among(&harmless, key));
        let mut text = String::from_iter(compared.map(|(_, it)| text_of(it)));
        for kind in ["configs", "secrets"] {
            for name in service.at(kind).values().map(|it| text_or(it, "source")) {
                let (source, target) = (file.at(kind).at(name), format!("{kind}/{name}"));
                files.extend(self.read(&source.at("file").text, &target));
                if !source.at("file").exists() {
                    files.insert(target, checksum(text_of(source)));
                }
                text += &text_of(source);
            }
        }
        let lists = service.at("env_file");
        for path in lists.values().chain([lists]).map(|it| text_or(it, "path")) {
            files.extend(self.read(path, &format!("env_file/{path}")));
            // Compose also puts the variables of `.env` into such a file.
            text += &self.text_of_file(path).unwrap_or_default();
        }
        let of_mounts = self.dotenv.used_in(&text_of(service.at("volumes")));
        for (name, value) in self.dotenv.used_in(&text) {
            let key = name.to_lowercase().replace('_', ".");
            if of_mounts.contains_key(&name) || !is_among(INCIDENTAL_VARIABLES, &key) {
                files.insert(format!(".env/{name}"), checksum(value));
            }
        }
        files
    }

    /// The files from which the image of a service is built.
    pub fn files_of_image(&self, service: &Yaml) -> Files {
        let build = service.at("build");
        let mut files = Files::default();
        if !build.exists() {
            return files;
        }
        let context = Some(text_or(build, "context")).filter(|it| !it.is_empty()).unwrap_or(".");
        let names = match build.at("dockerfile") {
            name if name.exists() => vec![name.text.as_str()],
            _ => vec!["Containerfile", "dockerfile", "Dockerfile"],
        };
        for name in names {
            files.extend(self.read(&Path::new(context).join(name).to_string_lossy(), "Dockerfile"));
        }
        if build.at("dockerfile_inline").exists() {
            files.insert("Dockerfile".to_owned(), checksum(&build.at("dockerfile_inline").text));
        }
        // Without a Dockerfile, the Compose file is a copy that is not in its project.
        if files.is_empty() {
            return files;
        }
        files.extend(self.read(context, "context"));
        for (name, path) in build.at("additional_contexts").items.iter().map(name_and_value) {
            files.extend(self.read(path, name));
        }
        files
    }
}

/// Whether a file has a placeholder, a variable without a value, or profiles.
fn needs_dotenv(file: &Yaml) -> bool {
    let lacks_value = |(name, node): &(String, Yaml)| {
        if name.is_empty() { !node.text.contains('=') } else { node.is_null }
    };
    let is_open = |service: &Yaml| {
        service.at("profiles").exists() || service.at("environment").items.iter().any(lacks_value)
    };
    text_of(file).replace("$$", "").contains('$') || file.at("services").values().any(is_open)
}

/// All keys and values below a node, each followed by a space.
pub(super) fn text_of(node: &Yaml) -> String {
    let items = node.items.iter().map(|(key, item)| format!("{key} {}", text_of(item)));
    format!("{} {}", node.text, items.format(""))
}

/// The short form of an entry, or else the value of a key in its long form.
pub(super) fn text_or<'a>(entry: &'a Yaml, key: &str) -> &'a str {
    if entry.at(key).exists() { &entry.at(key).text } else { &entry.text }
}
