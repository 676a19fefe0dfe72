//! The product does not know the laboratory: every module names only the modules below it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Each module and what it may name, as ARCHITECTURE.md draws it.
const MAY_USE: &[(&str, &[&str])] = &[
    ("world", &[]),
    ("name", &[]),
    ("memory", &[]),
    // Golden scripts, for tests.
    ("script", &["protocol"]),
    // The names of known defects; the code that decides asks whether one is on.
    ("defect", &[]),
    ("protocol", &["name", "world"]),
    ("observe", &["name", "protocol", "world"]),
    ("log", &["defect", "observe", "protocol", "world"]),
    ("config", &["defect", "log"]),
    ("metadata", &["config", "protocol", "world"]),
    ("server", &["config", "metadata", "protocol", "world"]),
    ("replica", &["config", "defect", "log", "metadata", "name", "observe", "protocol", "world"]),
    // Which controller leads; it knows nothing of what they keep.
    ("quorum", &["config", "defect", "protocol", "world"]),
    (
        "controller",
        &["config", "defect", "log", "metadata", "name", "observe", "protocol", "quorum", "server", "world"],
    ),
    // Groups decide over record batches and their own records; the broker carries requests, answers and appends.
    ("coordinator", &["config", "defect", "log", "protocol", "world"]),
    (
        "broker",
        &["config", "coordinator", "defect", "log", "metadata", "observe", "protocol", "replica", "server", "world"],
    ),
    // Of the log a client knows the layout of a record batch (`log::batch`), as it is on the wire and on disk.
    ("client", &["config", "defect", "log", "protocol", "world"]),
    ("history", &["name"]),
    // Of the world a scenario knows what its links, clocks, messages and disks can suffer: plain data (`world::sim::model`,
    // `world::sim::disk`).
    // What an administrator does is asked of the cluster by a client.
    ("scenario", &["client", "config", "defect", "protocol", "world"]),
    // Facts about a run: of a client it knows why it moves its position.
    ("trace", &["client", "name", "observe", "protocol", "world"]),
    (
        "lab",
        &[
            "broker",
            "client",
            "config",
            "controller",
            // Which partition of `__consumer_offsets` a group belongs to.
            "coordinator",
            "defect",
            "history",
            "log",
            // What the controllers of real processes write.
            "metadata",
            "name",
            "observe",
            "protocol",
            "scenario",
            "trace",
            "world",
        ],
    ),
    ("check", &["config", "history", "lab", "name", "observe", "protocol", "scenario", "trace", "world"]),
    // Of the coordinator the name of `__consumer_offsets`, of the client why a consumer moved its position.
    (
        "judge",
        &[
            "check",
            "client",
            "config",
            "coordinator",
            "history",
            "lab",
            // Whose clock stamps a record.
            "log",
            "name",
            "observe",
            "protocol",
            "scenario",
            "trace",
            "world",
        ],
    ),
    ("explain", &["check", "client", "history", "judge", "lab", "observe", "protocol", "scenario", "trace", "world"]),
    ("export", &["history", "lab", "observe", "protocol", "scenario", "trace", "world"]),
    ("glossary", &[]),
    ("player", &["explain", "glossary", "history", "lab", "name", "observe", "protocol", "trace", "world"]),
    (
        "report",
        &[
            "check", "config", "explain", "history", "judge", "lab", "observe", "player", "protocol", "scenario",
            "trace", "world",
        ],
    ),
    ("lesson", &["lab", "observe", "player", "protocol", "report", "scenario", "trace", "world"]),
    // A page that changes scenarios and shows their runs.
    ("playground", &["explain", "lab", "player", "report", "scenario", "world"]),
    // The playground as a WebAssembly module, and digests to compare.
    ("web", &["lab", "playground", "scenario"]),
    // All pages together.
    ("site", &["lesson", "playground", "scenario"]),
    ("assess", &["config", "defect", "lab", "report", "scenario"]),
    // Tests of programs.
    ("testing", &["fuzz", "judge", "lab", "report", "scenario", "world"]),
    ("shard", &["report"]),
    (
        "fuzz",
        &[
            "config",
            "coordinator",
            "defect",
            "judge",
            "lab",
            "name",
            "observe",
            "protocol",
            "report",
            "scenario",
            "shard",
            "trace",
            "world",
        ],
    ),
];

fn rust_files(dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("src is readable").map(|e| e.expect("src is readable").path()) {
        if entry.is_dir() {
            rust_files(&entry, files);
        } else if entry.extension().is_some_and(|e| e == "rs") {
            files.push(entry);
        }
    }
}

/// The top-level modules that a source text names as `crate::x`.
fn named(text: &str) -> BTreeSet<String> {
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let mut modules = BTreeSet::new();
    for line in code {
        for (at, _) in line.match_indices("crate::") {
            let rest = &line[at + "crate::".len()..];
            let module: String = rest.chars().take_while(|c| c.is_ascii_lowercase() || *c == '_').collect();
            modules.insert(module);
        }
    }
    modules.remove("");
    modules
}

#[test]
fn modules_reach_only_where_they_may() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    rust_files(&src, &mut files);
    let mut seen = BTreeSet::new();
    let mut wrong = Vec::new();
    for file in files {
        let inside = file.strip_prefix(&src).expect("found below src");
        let first = inside.iter().next().expect("a file has a name").to_str().expect("our names are ASCII");
        let module = first.trim_end_matches(".rs");
        let Some((_, allowed)) = MAY_USE.iter().find(|(name, _)| *name == module) else {
            // The command line and the crate root are the top: they may name everything.
            assert!(["cli", "main", "lib"].contains(&module), "{module} has no row in MAY_USE");
            continue;
        };
        seen.insert(module.to_owned());
        // A test inside a product module may set up whatever it needs.
        let text = fs::read_to_string(&file).expect("src is readable");
        let text = text.split("#[cfg(test)]\nmod tests").next().expect("split yields one part");
        if inside.iter().any(|part| part == "tests" || part.to_str().is_some_and(|part| part.ends_with("tests.rs"))) {
            continue;
        }
        for other in named(text) {
            if other != module && !allowed.contains(&other.as_str()) {
                wrong.push(format!("{} names crate::{other}", inside.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "modules reach where they must not:\n{}", wrong.join("\n"));
    assert_eq!(seen.len(), MAY_USE.len(), "a module in MAY_USE does not exist");
}
