//! Finds the files that Spring Boot may load with a given one, and splits them into documents.
//! The places are those of `ConfigDataEnvironment`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf, absolute};

use faultline_scenario::settings::yaml::{self, Yaml};
use faultline_scenario::settings::{self, Entry, Refusal, is_among};
use itertools::Itertools as _;

use super::{ACTIVE, Document, File, IMPORTS, Project, uniform};
use crate::draft::is_yaml;

const APPLICATION: &str = "application";
/// Spring Cloud also loads the second name.
const USUAL_NAMES: [&str; 2] = [APPLICATION, "bootstrap"];
const EXTENSIONS: &str = "yml yaml properties xml";
/// Maven and Gradle copy this folder to the class path.
const RESOURCES: &str = "src/main/resources";
const CONFIG: &str = "config";

/// The parts of keys that choose documents and files, as Spring's manual writes them.
const WORDS: &str = "spring profiles active config import activate on-profile cloud stream";

impl Project {
    /// Parses the `text` of the file at `path`. If that is Spring's, this also reads the others.
    ///
    /// # Errors
    /// The text is neither YAML nor a properties file.
    pub fn read(path: &Path, text: &str) -> Result<Project, Refusal> {
        let path = absolute(path).unwrap_or_else(|_| path.to_owned());
        let usual = USUAL_NAMES.into_iter().find_map(|name| profile_of(&path, name));
        let given = File {
            name: "given file".to_owned(),
            is_usual: usual.is_some(),
            profile: usual.flatten(),
            is_overridden: false,
            documents: documents(&path, text)?,
        };
        let mut project = Project { given, others: Vec::new(), unknown: Vec::new() };
        if project.is_spring() {
            project.add_others(&path);
        }
        Ok(project)
    }

    fn add_others(&mut self, given: &Path) {
        let folder = given.parent().unwrap_or(given);
        let root = if self.given.is_usual { root_of(folder) } else { folder };
        let mut open = imports(&self.given, folder, root);
        if self.given.is_usual {
            let folders = [root, folder].into_iter().flat_map(usual_folders);
            let usual = folders.cartesian_product(USUAL_NAMES);
            open.extend(usual.flat_map(|(folder, name)| with_profiles(&folder, name)));
        }
        let mut seen = BTreeSet::from([given.canonicalize().ok()]);
        while let Some((path, profile)) = open.pop() {
            if !path.exists() || !seen.insert(path.canonicalize().ok()) {
                continue;
            }
            let name = path.strip_prefix(root).unwrap_or(&path).display().to_string();
            let bytes = std::fs::read(&path);
            self.unknown.extend(bytes.is_err().then(|| name.clone()));
            let text = bytes.ok().map(|it| String::from_utf8_lossy(&it).into_owned());
            let file = File {
                name,
                profile,
                is_usual: profile_of(&path, APPLICATION).is_some(),
                is_overridden: overrides(given, &path),
                documents: documents_of_other(&path, text),
            };
            open.extend(imports(&file, path.parent().unwrap_or(root), root));
            self.others.push(file);
        }
        self.others.sort_by(|one, other| one.name.cmp(&other.name));
        self.unknown.extend(self.computed_imports());
    }

    /// The keys of the local imports whose path has a value of the project in it.
    fn computed_imports(&self) -> Vec<String> {
        let entries = || self.files().flat_map(|it| &it.documents).flat_map(|it| &it.0);
        let is_computed = |import: &&Entry| {
            let mut names = local_paths(&import.value).flat_map(super::compared::placeholders);
            names.any(|name| entries().any(|it| name.finds(&it.key)))
        };
        let imports = entries().filter(|it| is_among(IMPORTS, &it.key));
        imports.filter(is_computed).map(|it| it.key.clone()).collect()
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &File> {
        [&self.given].into_iter().chain(&self.others)
    }
}

/// Whether one usual file is known to win over another. A file outside the jar wins over one in it,
/// and a profile's file over the common one beside it.
fn overrides(one: &Path, other: &Path) -> bool {
    let [Some(own), Some(of_other)] = [one, other].map(|it| profile_of(it, APPLICATION)) else {
        return false;
    };
    let is_packaged = |path: &Path| path.ancestors().take(4).any(|it| it.ends_with(RESOURCES));
    is_packaged(other) && !is_packaged(one)
        || own.is_some() && of_other.is_none() && one.parent() == other.parent()
}

/// The working directory of an application that has a usual file in `folder`.
fn root_of(folder: &Path) -> &Path {
    let config = folder.ancestors().take(2).find(|it| it.ends_with(CONFIG));
    let folder = config.and_then(Path::parent).unwrap_or(folder);
    folder.ancestors().nth(3).filter(|_| folder.ends_with(RESOURCES)).unwrap_or(folder)
}

fn usual_folders(root: &Path) -> Vec<PathBuf> {
    let [config, resources] = [CONFIG, RESOURCES].map(|it| root.join(it));
    let below = children(&config).into_iter().filter(|it| it.is_dir());
    below.chain([root.to_owned(), config, resources.join(CONFIG), resources]).collect()
}

fn children(folder: &Path) -> Vec<PathBuf> {
    folder.read_dir().into_iter().flatten().flatten().map(|it| it.path()).sorted().collect()
}

/// The files `NAME.yml`, `NAME-PROFILE.yml` and so on in a folder, each with its profile.
fn with_profiles(folder: &Path, name: &str) -> Vec<(PathBuf, Option<String>)> {
    let found = |path: PathBuf| profile_of(&path, name).map(|profile| (path, profile));
    children(folder).into_iter().filter_map(found).collect()
}

/// Returns `None` unless the file has this name, with a profile or without one.
fn profile_of(path: &Path, name: &str) -> Option<Option<String>> {
    let (stem, extension) = path.file_name()?.to_str()?.rsplit_once('.')?;
    match stem.strip_prefix(name).filter(|_| is_among(EXTENSIONS, extension))? {
        "" => Some(None),
        rest => Some(Some(rest.strip_prefix('-')?.to_owned())),
    }
}

/// Each file that an import of a file in `folder` may mean, with its profile.
fn imports(file: &File, folder: &Path, root: &Path) -> Vec<(PathBuf, Option<String>)> {
    let entries = file.documents.iter().flat_map(|it| &it.0);
    let values = entries.filter(|it| is_among(IMPORTS, &it.key));
    let mut all = Vec::new();
    for value in values.map(|it| settings::with_defaults(&it.value, ":")) {
        for path in local_paths(&value) {
            let bases = [folder, root, &root.join(RESOURCES)];
            let relative = bases.map(|base| base.join(path.trim_start_matches('/')));
            for path in relative.into_iter().chain([path.into()]).flat_map(expanded) {
                let stem = path.file_stem().unwrap_or_default().to_string_lossy();
                let variants = with_profiles(&path.with_file_name(""), &stem).into_iter();
                all.extend(variants.filter(|it| it.1.is_some()));
                all.push((path, None));
            }
        }
    }
    all
}

/// The paths that one with a wildcard stands for, as in `config/*/kafka.properties`.
fn expanded(path: PathBuf) -> Vec<PathBuf> {
    let Some(folder) = path.ancestors().find(|it| it.ends_with("*")) else { return vec![path] };
    let rest = path.strip_prefix(folder).expect("it is an ancestor");
    children(&folder.with_file_name("")).into_iter().map(|it| it.join(rest)).collect()
}

/// The paths in a value such as `optional:file:.env[.properties]`. Other locations are servers,
/// such as `configserver:` or `vault://`.
fn local_paths(value: &str) -> impl Iterator<Item = &str> {
    value.split([',', ';']).filter_map(|location| {
        let location = location.trim().trim_start_matches("optional:");
        let path = match location.split_once(':') {
            Some(("file" | "classpath" | "configtree", path)) => path,
            Some((scheme, _)) if !scheme.contains('$') => return None,
            _ => location,
        };
        path.strip_prefix("//").unwrap_or(path).split('[').next().filter(|it| !it.is_empty())
    })
}

/// `text` is `None` if the file cannot be read.
fn documents_of_other(path: &Path, text: Option<String>) -> Vec<Document> {
    // Java's properties can be XML, but such a file more often defines beans.
    if has_extension(path, "xml") && text.as_ref().is_some_and(|it| !it.contains("<properties")) {
        return Vec::new();
    }
    let parsed = text.as_ref().and_then(|text| documents(path, text).ok());
    let whole = Entry { line: 1, key: String::new(), value: text.unwrap_or_default() };
    parsed.unwrap_or_else(|| vec![Document(vec![whole])])
}

fn has_extension(path: &Path, extensions: &str) -> bool {
    path.extension().is_some_and(|it| is_among(extensions, &it.to_string_lossy()))
}

fn documents(path: &Path, text: &str) -> Result<Vec<Document>, Refusal> {
    let lines = text.trim_start_matches('\u{feff}').lines().collect_vec();
    let without_comments = lines.iter().filter(|it| !it.trim_start().starts_with('#')).join("\n");
    let is_flat_yaml = has_extension(path, "yml yaml") && !lines.iter().any(|it| is_property(it));
    let mut all = Vec::new();
    if is_yaml(&without_comments) || is_flat_yaml {
        let text = lines.iter().map(|line| with_quoted_token(line)).join("\n");
        all.extend(yaml::parse(&text)?.iter().map(|it| entries_of("", it)));
    } else {
        let ends = (0..lines.len()).filter(|at| ends_document(&lines, *at));
        for (start, end) in [0].into_iter().chain(ends).chain([lines.len()]).tuple_windows() {
            all.push(settings::parse(&("\n".repeat(start) + &lines[start..end].join("\n")))?);
        }
    }
    all.into_iter().filter(|entries| !entries.is_empty()).map(in_usual_spelling).collect()
}

fn is_property(line: &str) -> bool {
    line.split_once('=').is_some_and(|(key, _)| !key.contains([':', '#', ' ']))
}

/// Maven replaces a value such as `@project.name@`, which is no YAML before that.
fn with_quoted_token(line: &str) -> String {
    let is_key = |key: &str| !key.trim_start().contains([' ', '"', '\'']);
    match line.split_once(": @").filter(|(key, _)| is_key(key)) {
        Some((key, rest)) => format!("{key}: '@{}'", rest.replace('\'', "''")),
        None => line.to_owned(),
    }
}

/// The scalars below a node, under Spring's keys. A list of scalars is joined with commas.
fn entries_of(key: &str, node: &Yaml) -> Vec<Entry> {
    if node.items.iter().all(|(name, item)| name.is_empty() && item.items.is_empty()) {
        let value = node.text.clone() + &node.values().map(|it| &it.text).join(",");
        // Most keys without a value only have their children commented out.
        let counts = !value.is_empty() || uniform(key) == uniform(ACTIVE);
        return Vec::from_iter(counts.then(|| Entry { line: node.line, key: key.into(), value }));
    }
    let below = node.items.iter().enumerate().flat_map(|(nth, (name, item))| match name.as_str() {
        "" => entries_of(&format!("{key}[{nth}]"), item),
        _ => entries_of(format!("{key}.{name}").trim_start_matches('.'), item),
    });
    below.collect()
}

/// `#---` is only a comment if it directly follows one with the same sign, or if any comment comes
/// next (`OriginTrackedPropertiesLoader`).
fn ends_document(lines: &[&str], at: usize) -> bool {
    let Some(sign @ ("#" | "!")) = lines[at].trim_end().strip_suffix("---") else { return false };
    let before = lines[..at].last();
    let after = lines[at + 1..].iter().find(|it| !it.trim().is_empty());
    !before.is_some_and(|it| it.trim_start().starts_with(sign))
        && !after.is_some_and(|it| it.trim_start().starts_with(['#', '!']))
}

/// Writes `spring.config.activate.onProfile` as `spring.config.activate.on-profile`.
///
/// # Errors
/// One of Spring's keys has two spellings, and so it is not known which of them counts.
fn in_usual_spelling(mut entries: Vec<Entry>) -> Result<Document, Refusal> {
    let mut seen = BTreeMap::new();
    for Entry { line, key, value } in &mut entries {
        let plain = uniform(key);
        if is_among("springprofiles* springconfig* springcloud*", &plain) {
            *key = key.split('.').map(usual_word).join(".");
        }
        let is_read = is_among("springprofiles* springconfig* springkafka*", &plain);
        let words = key.split(['.', '[']).map(uniform).filter(|it| !it.is_empty()).collect_vec();
        if is_read && seen.insert(words, value.clone()).is_some_and(|it| it != *value) {
            return Err(Refusal::new(*line, "this key occurs twice, with different values"));
        }
    }
    Ok(Document(entries))
}

fn usual_word(word: &str) -> &str {
    WORDS.split(' ').find(|it| uniform(it) == uniform(word)).unwrap_or(word)
}
