//! A crate uses only crates in lower rows of the table in ARCHITECTURE.md. So Kafka does not know
//! the testbed, and the testbed does not know the tools.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use itertools::Itertools as _;
use toml_edit::{DocumentMut, Item};

/// The level of each crate, by its folder below `src`. The table begins with the highest level.
fn levels() -> BTreeMap<String, usize> {
    let text = fs::read_to_string("ARCHITECTURE.md").unwrap();
    let table = text
        .lines()
        .skip_while(|line| !line.starts_with("| Folder |"))
        .take_while(|line| line.starts_with('|'));
    let mut levels = BTreeMap::new();
    for (level, row) in Vec::from_iter(table.skip(2)).into_iter().rev().enumerate() {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        for name in cells[2].split('`').skip(1).step_by(2) {
            levels.insert(format!("{}/{name}", cells[1].trim_matches('`')), level);
        }
    }
    levels
}

/// The folders of our crates that a crate depends on, for any target. Its tests may use more.
fn dependencies(folder: &str) -> Vec<String> {
    let read = |path: &Path| fs::read_to_string(path).unwrap().parse::<DocumentMut>().unwrap();
    let workspace = read(Path::new("Cargo.toml"));
    let own = if folder == "src/library" {
        workspace.clone()
    } else {
        read(&Path::new(folder).join("Cargo.toml"))
    };
    let targets = own
        .get("target")
        .and_then(Item::as_table_like)
        .into_iter()
        .flat_map(|all| all.iter().map(|it| it.1));
    let tables =
        targets.chain([own.as_item()]).filter_map(|it| it.get("dependencies")?.as_table_like());
    let mut folders = Vec::new();
    for (name, entry) in tables.flat_map(|table| table.iter()) {
        assert!(entry.get("path").is_none(), "{folder} must take {name} from the workspace");
        let path = workspace["workspace"]["dependencies"]
            .get(name)
            .and_then(|it| it.get("path")?.as_str());
        // The manifest of the library is the one at the top.
        let used = path.map(|path| if path == "." { "src/library" } else { path });
        folders.extend(used.map(str::to_owned));
    }
    folders
}

/// Describes each dependency that does not lead downward.
fn upward(levels: &BTreeMap<String, usize>) -> Vec<String> {
    let mut wrong = Vec::new();
    for (folder, level) in levels {
        let too_high = dependencies(folder).into_iter().filter(|used| levels[used] >= *level);
        wrong.extend(too_high.map(|used| format!("{folder} uses {used}")));
    }
    wrong
}

#[test]
fn the_table_has_every_crate() {
    let entries = |folder: &Path| {
        fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path())
    };
    let folders = entries(Path::new("src"))
        .flat_map(|folder| entries(&folder).chain([folder.clone()]).collect::<Vec<_>>());
    let crates = folders
        .filter(|folder| folder.join("Cargo.toml").exists())
        .map(|folder| folder.display().to_string());
    // The manifest of the library is the one at the top.
    assert_eq!(
        BTreeSet::from_iter(crates.chain(["src/library".to_owned()])),
        levels().into_keys().collect()
    );
}

#[test]
fn every_dependency_leads_downward() {
    let mut levels = levels();
    assert_eq!(upward(&levels), [""; 0]);
    levels.insert("src/kafka/log".to_owned(), levels["src/kafka/protocol"]);
    assert_eq!(upward(&levels), ["src/kafka/log uses src/kafka/protocol"], "the check can fail");
}

#[test]
fn a_published_crate_uses_only_published_ones() {
    let is_published = |folder: &str| {
        let manifest = fs::read_to_string(Path::new(folder).join("Cargo.toml"));
        folder == "src/library" || !manifest.unwrap().contains("\npublish = false")
    };
    for folder in levels().keys().filter(|folder| is_published(folder)) {
        for used in dependencies(folder) {
            assert!(is_published(&used), "{folder} uses {used}");
        }
    }
}

/// The folders of `src` whose crates are not together in the table. If there is none, then folders
/// depend on each other in one direction, as the crates do.
fn split_folders(levels: &BTreeMap<String, usize>) -> Vec<&str> {
    let mut crates = Vec::from_iter(levels);
    crates.sort_by_key(|(path, level)| (**level, *path));

    let folders = crates.iter().map(|(path, _)| path.split('/').nth(1).unwrap());
    let mut seen = BTreeSet::new();
    folders.dedup().filter(|folder| !seen.insert(*folder)).collect()
}

#[test]
fn folders_depend_on_each_other_in_one_direction() {
    let mut levels = levels();
    assert_eq!(split_folders(&levels), [""; 0]);

    levels.insert("src/check/trace".to_owned(), levels["src/teach"]);
    assert_eq!(split_folders(&levels), ["check"], "the check can fail");
}
