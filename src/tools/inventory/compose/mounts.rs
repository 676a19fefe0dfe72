//! Finds where the mounts of a service put its data. No mounted file is opened.

use std::path::Path;

use faultline_scenario::settings::yaml::Yaml;

use crate::Storage;
use crate::variables::with_defaults;

pub(super) struct Mount {
    pub target: String,
    /// A path of the host, or Docker's name for a volume. An anonymous volume has none.
    pub source: Option<String>,
    pub is_in_memory: bool,
    /// The driver of its volume may not keep the data.
    pub has_unknown_driver: bool,
    /// Its source or its target depends on the environment.
    has_variable: bool,
}

impl Mount {
    pub fn all(file: &Yaml, service: &Yaml) -> Vec<Mount> {
        let volumes = service.at("volumes").values();
        let mut mounts: Vec<Mount> = volumes.map(|entry| Mount::of_volume(file, entry)).collect();

        let tmpfs = service.at("tmpfs");
        for entry in tmpfs.values().chain([tmpfs]) {
            let target = entry.text.split(':').next().unwrap_or_default().to_owned();
            mounts.push(Mount {
                target,
                source: None,
                is_in_memory: true,
                has_unknown_driver: false,
                has_variable: entry.text.contains('$'),
            });
        }

        mounts.retain(|mount| !mount.target.is_empty());
        mounts
    }

    fn of_volume(file: &Yaml, entry: &Yaml) -> Mount {
        let (source, target) = ends_of(entry);
        let volume = file.at("volumes").at(&source);
        let options = volume.at("driver_opts");

        let is_in_memory = entry.at("type").text == "tmpfs" || options.at("type").text == "tmpfs";
        let is_bound = options.at("o").text.contains("bind");
        let is_local = ["", "local"].contains(&volume.at("driver").text.as_str());
        let has_known_options = options.items.is_empty() || is_in_memory || is_bound;

        let source = if source.is_empty() || is_in_memory {
            None
        } else if is_bound {
            Some(options.at("device").text.clone())
        } else if volume.exists() {
            Some(name_in_docker(file, &source))
        } else {
            Some(source)
        };

        let written = [&entry.text, &entry.at("source").text, &entry.at("target").text];
        let has_variable = written.into_iter().chain(&source).any(|text| text.contains('$'));
        let has_unknown_driver = !is_local || !has_known_options;
        Mount { target, source, is_in_memory, has_unknown_driver, has_variable }
    }

    /// Whether a variable decides where the data of a directory is.
    pub fn is_unresolved(mounts: &[Mount], directory: &str) -> bool {
        if let Some(mount) = Mount::holding(mounts, directory) {
            return mount.has_variable;
        }

        let mut open_targets = mounts.iter().filter_map(|mount| mount.target.split_once('$'));
        open_targets.any(|(start, _)| directory.starts_with(start))
    }

    /// The deepest mount that has a directory in it.
    pub fn holding<'a>(mounts: &'a [Mount], directory: &str) -> Option<&'a Mount> {
        let above = mounts.iter().filter(|mount| Path::new(directory).starts_with(&mount.target));
        above.max_by_key(|mount| (mount.target.len(), mount.is_in_memory))
    }

    /// The place of one of its directories outside the container.
    pub fn place_of(&self, directory: &str) -> Option<String> {
        let rest = Path::new(directory).strip_prefix(&self.target).ok()?;
        let place = Path::new(self.source.as_ref()?).join(rest);
        Some(place.components().as_path().display().to_string())
    }

    pub fn storage(&self) -> Storage {
        if self.is_in_memory {
            Storage::Ephemeral
        } else if self.source.is_some() {
            Storage::Persistent
        } else {
            // An anonymous volume does not outlast `docker compose down`.
            Storage::Container
        }
    }
}

/// The source and the target of an entry of `volumes`, in its short or its long form.
fn ends_of(entry: &Yaml) -> (String, String) {
    if entry.text.is_empty() {
        return (with_defaults(&entry.at("source").text), with_defaults(&entry.at("target").text));
    }

    let text = with_defaults(&entry.text);
    let parts: Vec<&str> = text.split(':').collect();
    match parts[..] {
        [source, target, ..] => (source.to_owned(), target.to_owned()),
        _ => (String::new(), text),
    }
}

/// Docker puts the project's name before a volume's key, unless the volume has its own name.
fn name_in_docker(file: &Yaml, key: &str) -> String {
    let volume = file.at("volumes").at(key);
    for name in [volume.at("name"), volume.at("external/name")] {
        if name.exists() {
            return name.text.clone();
        }
    }

    let project = file.at("name");
    if !project.exists() || volume.at("external").text == "true" {
        return key.to_owned();
    }
    format!("{}_{key}", project.text)
}
