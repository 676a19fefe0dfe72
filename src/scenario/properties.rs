//! Reads the Kafka configuration file that a scenario names with `properties =
//! "server.properties"`.

use std::path::Path;

use faultline_config::{ClientProfile, Scope, scopes_of};

use super::diagnostics::Diagnostics;
use super::draft::Setting;
use super::settings::{self, Refusal, Sorter};
use super::table::{Section, Spanned, Text};
use super::vocabulary::CLIENT;
use super::{FileKind, output};

/// The first key that is set wins (`KafkaConfig.logDirs`).
const LOG_DIRS: [&str; 2] = ["log.dirs", "log.dir"];

/// Reads the settings of `scope` from the file that `properties` names. The other keys become
/// notes.
pub(super) fn read(
    section: &Section<'_>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Vec<Setting> {
    let Some(name) = section.text("properties", diagnostics) else { return Vec::new() };
    let Some(text) = text_of(&name, diagnostics) else { return Vec::new() };

    let path = Path::new(&name.value);
    let place = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
    let is_of_stage = section.has("output");
    let is_of_output = is_of_stage && scope == Scope::Producer;
    let mut sorter = Sorter::default();
    let mut notes = Vec::new();
    let config = settings::parse(&text).and_then(|mut entries| {
        if is_of_output {
            entries.retain(|entry| !output::is_fixed(&entry.key));
        } else if settings::check_scope(scope, &entries).is_err() {
            return Err(Refusal::new(
                entries[0].line,
                format!("expected the properties of a {scope}"),
            ));
        }
        if is_combined(&entries) {
            notes.push(format!(
                "{place}: your controllers run on the brokers. Here they have machines of their \
                 own, so they survive when brokers fail, unless a scenario has `combined = true` \
                 in [cluster]."
            ));
        }
        entries.retain(|entry| !LOG_DIRS.contains(&&*entry.key));
        sorter.sort(scope, entries)
    });
    let config = config.unwrap_or_else(|refusal| {
        diagnostics.add(&name.span, format!("{place}, {refusal}"));
        Default::default()
    });

    if is_of_stage {
        // The stage's other client takes these.
        sorter.harmless.retain(|key| scopes_of(key).is_empty() || output::is_fixed(key));
    }
    notes.extend(sorter.all_notes(&place));
    if let Some(client) = sorter.client
        && !section.has(CLIENT)
    {
        notes.push(format!(
            "{place}: these are settings of {}, so that client is simulated.",
            client.name
        ));
    }

    // Several workloads may name the same file.
    notes.retain(|note| !diagnostics.notes.contains(note));
    diagnostics.notes.extend(notes);

    let setting = |(key, value)| Setting {
        key: Text::elsewhere(key, name.span.clone()),
        value: Spanned { value, span: name.span.clone() },
    };
    config.into_iter().map(setting).collect()
}

/// Whether the file gives its server the roles of both a broker and a controller.
fn is_combined(entries: &[settings::Property]) -> bool {
    let roles =
        entries.iter().find(|entry| entry.key == "process.roles").map_or("", |entry| &entry.value);
    roles.contains("broker") && roles.contains("controller")
}

/// Returns the entries of the file that `properties` names. [`read`] reports its mistakes.
fn entries(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<settings::Property>> {
    let name = section.text("properties", diagnostics)?;
    settings::parse(&text_of(&name, diagnostics)?).ok()
}

/// Returns the library other than Java's whose keys that file has.
pub(super) fn client(
    section: &Section<'_>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Option<&'static ClientProfile> {
    let mut sorter = Sorter::default();
    sorter.sort(scope, entries(section, diagnostics)?).ok()?;
    sorter.client
}

/// Returns the number of log directories in that file.
pub(super) fn log_dirs(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<u32> {
    let entries = entries(section, diagnostics)?;
    let entry = LOG_DIRS.iter().find_map(|key| entries.iter().find(|entry| entry.key == *key))?;
    let count = entry.value.split(',').filter(|dir| !dir.trim().is_empty()).count();
    Some(count.clamp(1, 16) as u32)
}

/// Reads the file that a scenario names, or reports why that is impossible.
pub(crate) fn text_of(name: &Text, diagnostics: &mut Diagnostics) -> Option<String> {
    let Some(directory) = &diagnostics.directory else {
        diagnostics.add(&name.span, "the scenario of a report must not name another file");
        return None;
    };

    let path = directory.join(&name.value);
    match read_regular_file(&path) {
        Ok(text) => Some(text),
        Err(error) => {
            diagnostics
                .add(&name.span, format!("{} cannot be read: {error}", path.display()))
                .help("the path is relative to the scenario file");
            None
        }
    }
}

/// The scenario may come from a link, and name a device or a pipe.
fn read_regular_file(path: &Path) -> std::io::Result<String> {
    if !std::fs::metadata(path)?.is_file() {
        return Err(std::io::Error::other("it is not a regular file"));
    }
    FileKind::Properties.read(path)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_smallest_unit_counts_and_the_rest_is_noted() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = "log.retention.hours=1\nlog.retention.minutes=2\nnum.io.threads=8\n\
                    min.insync.replicas=2\nmy.own=1\n\
                    log.dirs=/a,/b\nnum.partition=1\nnum.replica.fetchers=2\n";
        std::fs::write(directory.path().join("server.properties"), file).expect("it is writable");
        let scenario = |config: &str| {
            let text = format!(
                "# A claim.\n[cluster]\nproperties = \"server.properties\"\n{config}\n[[topic]]\n\
                 name = \"orders\"\n\
                 replication-factor = 3\n[[workload]]\nkind = \"produce\"\ntopic = \"orders\"\n\
                 records = 1\n"
            );
            let file = directory.path().join("a.toml").display().to_string();
            crate::parse("a", &file, &text)
        };
        let read = scenario("").expect("a good file");
        let config = &read.variants[0].cluster.config;
        assert_eq!((config.min_insync_replicas, config.log.retention_ms), (2, 120_000));
        assert_eq!(read.variants[0].cluster.log_dirs.len(), 2);
        assert_eq!(
            read.notes,
            [
                "server.properties: unknown, and ignored: my.own, num.partition (did you mean \
                 `num.partitions`?)",
                "server.properties: not simulated: num.replica.fetchers",
                "server.properties: without influence here: num.io.threads"
            ]
        );
        let own = scenario("config = { \"min.insync.replicas\" = 1 }").expect("a good file");
        assert_eq!(
            own.variants[0].cluster.config.min_insync_replicas, 1,
            "the scenario counts before the file"
        );
        for refused in
            ["services:\n  kafka: 1\n", "name=x\n", "acks=1\n", "node.id=1\nmin.insync.replica=1\n"]
        {
            std::fs::write(directory.path().join("server.properties"), refused)
                .expect("it is writable");
            assert!(scenario("").is_err(), "{refused}");
        }
    }
}
