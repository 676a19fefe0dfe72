//! Finds the keys of a Compose file by which files and variables of the host reach its services.

use std::path::Path;

use faultline_scenario::settings::is_among;
use faultline_scenario::settings::yaml::Yaml;
use itertools::Itertools as _;

use super::files::{Files, Host, Mention};
use super::{HARMLESS, INCIDENTAL_VARIABLES, name_and_value, written_ends_of};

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
        let name = self.compose_file.as_deref().and_then(Path::file_name);
        let mut all = self.listed_files.clone();
        if name.is_some_and(|it| is_among(DEFAULT_NAMES, &it.to_string_lossy())) {
            all.extend(OVERRIDES.split(' ').filter(|it| self.may_exist(it)).map(str::to_owned));
        }
        all
    }

    fn may_exist(&self, path: &str) -> bool {
        !path.is_empty() && self.locate(path).is_none_or(|it| it.exists())
    }

    /// What belongs to no single service: other Compose files, and variables at the top level.
    pub fn files_of_project(&self, file: &Yaml) -> Files {
        let mut files = Files::default();
        let extended = file.at("services").values().map(|it| it.at("extends/file"));
        let included = file.at("include").values().flat_map(|it| [it, it.at("path")]);
        let named = included.flat_map(|it| it.values().chain([it])).chain(extended);
        let named = named.map(|it| it.text.clone()).filter(|it| self.may_exist(it));
        // Another Compose file has mounts and variables of its own, which are not followed.
        for path in named.chain(self.overrides()) {
            files.merge(Files::unknown(&path));
        }
        if self.compose_file.is_none() && needs_dotenv(file) {
            files.merge(Files::unknown(".env"));
        }
        let text = ["name", "volumes"].map(|key| text_of(file.at(key))).join(" ");
        for (name, value) in self.dotenv.used_in(&format!("{text} {OF_PROJECT}")) {
            files.add(format!(".env/{name}"), value);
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
            files.merge(self.read(source, &target));
        }
        let compared = service.items.iter().filter(|(key, _)| !is_among(HARMLESS, key));
        let mut text = String::from_iter(compared.map(|(_, it)| text_of(it)));
        for kind in ["configs", "secrets"] {
            for name in service.at(kind).values().map(|it| text_or(it, "source")) {
                let (source, target) = (file.at(kind).at(name), format!("{kind}/{name}"));
                files.merge(self.read(&source.at("file").text, &target));
                if !source.at("file").exists() {
                    files.add(target, text_of(source));
                }
                text += &text_of(source);
            }
        }
        let lists = service.at("env_file");
        for path in lists.values().chain([lists]).map(|it| text_or(it, "path")) {
            files.merge(self.read(path, &format!("env_file/{path}")));
            // Compose also puts the variables of `.env` into such a file.
            text += &self.text_of_file(path).unwrap_or_default();
        }
        let of_mounts = self.dotenv.used_in(&text_of(service.at("volumes")));
        for (name, value) in self.dotenv.used_in(&text) {
            let key = name.to_lowercase().replace('_', ".");
            if of_mounts.contains_key(&name) || !is_among(INCIDENTAL_VARIABLES, &key) {
                files.add(format!(".env/{name}"), value);
            }
        }
        files
    }

    /// The files from which the image of a service is built. Those beside the Dockerfile have
    /// checksums only if some file mentions at least this much.
    pub fn files_of_image(&self, service: &Yaml, least: Mention) -> Files {
        let build = service.at("build");
        let mut files = Files::default();
        if !build.exists() {
            return files;
        }
        let context = Some(text_or(build, "context")).filter(|it| !it.is_empty()).unwrap_or(".");
        let names = match build.at("dockerfile") {
            name if name.exists() => vec![name.text.as_str()],
            _ => vec!["dockerfile", "Dockerfile"],
        };
        for name in names {
            files.merge(self.read(&Path::new(context).join(name).to_string_lossy(), "Dockerfile"));
        }
        if build.at("dockerfile_inline").exists() {
            files.add("Dockerfile".to_owned(), &build.at("dockerfile_inline").text);
        }
        // Without a Dockerfile, the Compose file is a copy that is not in its project.
        if files.checksums.is_empty() {
            return files;
        }
        let mut sources = self.read(context, "context");
        for (name, path) in build.at("additional_contexts").items.iter().map(name_and_value) {
            sources.merge(self.read(path, name));
        }
        if files.mention.max(sources.mention) < least {
            sources.checksums.clear();
        }
        files.merge(sources);
        files
    }
}

/// Whether a file has a placeholder, a variable without a value, or profiles.
fn needs_dotenv(file: &Yaml) -> bool {
    let is_open = |service: &Yaml| {
        let mut variables = service.at("environment").items.iter().map(name_and_value);
        service.at("profiles").exists() || variables.any(|(_, value)| value.is_empty())
    };
    text_of(file).replace("$$", "").contains('$') || file.at("services").values().any(is_open)
}

/// All keys and values below a node, each followed by a space.
pub(super) fn text_of(node: &Yaml) -> String {
    let items = node.items.iter().map(|(key, item)| format!("{key} {}", text_of(item)));
    format!("{} {}", node.text, items.format(""))
}

/// The short form of an entry, or else the value of a key in its long form.
fn text_or<'a>(entry: &'a Yaml, key: &str) -> &'a str {
    if entry.at(key).exists() { &entry.at(key).text } else { &entry.text }
}
