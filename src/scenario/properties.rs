//! Reads the Kafka configuration file that a scenario names with `properties =
//! "server.properties"`.

use std::path::Path;

use faultline_config::{ClientProfile, Scope, scopes_of};

use super::diagnostics::Diagnostics;
use super::draft::Setting;
use super::settings::{self, Foreign, Refusal, Sorter};
use super::table::{Section, Spanned, Text};
use super::{FileKind, output};

/// The first key that is set wins (`KafkaConfig.logDirs`).
const LOG_DIRS: [&str; 2] = ["log.dirs", "log.dir"];

pub(crate) const ROLES: &str = "process.roles";
pub(crate) const VOTERS: &str = "controller.quorum.voters";
pub(crate) const QUORUM_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// Whether a key describes the machines of a cluster, and so is no setting of a broker here.
fn shapes_cluster(key: &str) -> bool {
    LOG_DIRS.contains(&key) || [ROLES, VOTERS, QUORUM_SERVERS].contains(&key)
}

/// Reads the settings of `scope` from the file that `properties` names. The other keys become
/// notes.
pub(super) fn read(
    section: &Section<'_>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Vec<Setting> {
    let Some(name) = section.text("properties", diagnostics) else { return Vec::new() };
    let Some(text) = text_of(&name, FileKind::Properties, diagnostics) else { return Vec::new() };

    let place = place_of(&name);
    let is_of_stage = section.has("output");
    let is_of_output = is_of_stage && scope == Scope::Producer;
    let mut sorter = Sorter::default();
    sorter.client =
        section.text("client", diagnostics).and_then(|it| ClientProfile::named(&it.value));
    let config = settings::parse(&text).and_then(|mut entries| {
        if entries.is_empty() {
            diagnostics.note_once(format!("{place}: it has no setting."));
        }
        if is_of_output {
            entries.retain(|entry| !output::is_fixed(&entry.key));
        } else if settings::check_scope(scope, &entries).is_err() {
            return Err(Refusal::new(
                entries[0].line,
                format!("expected the properties of a {scope}"),
            ));
        }
        entries.retain(|entry| !shapes_cluster(&entry.key));
        // The key `acks` of a workload counts before its file, as its `config` does.
        let mut config = sorter.sort(scope, entries)?;
        if section.has("acks") {
            config.remove("acks");
        }
        Ok(config)
    });
    let config = config.unwrap_or_else(|refusal| {
        report(&name, &text, scope, &refusal, diagnostics);
        Default::default()
    });

    if is_of_stage {
        // The stage's other client takes these.
        sorter.harmless.retain(|key| scopes_of(key).is_empty() || output::is_fixed(key));
    }

    // Several workloads may name the same file.
    for note in sorter.all_notes(&place) {
        diagnostics.note_once(note);
    }

    let setting = |(key, value)| Setting {
        key: Text::elsewhere(key, name.span.clone()),
        value: Spanned { value, span: name.span.clone() },
    };
    config.into_iter().map(setting).collect()
}

/// Reports a file that cannot be used, with the command that reads it if it is of another kind.
fn report(name: &Text, text: &str, scope: Scope, refusal: &Refusal, diagnostics: &mut Diagnostics) {
    let place = place_of(name);
    let is_of_scope = |foreign: &Foreign| match foreign {
        Foreign::OfBroker => scope == Scope::Broker,
        Foreign::OfClient => scope != Scope::Broker,
        Foreign::Spring => scope != Scope::Broker && settings::parse(text).is_ok(),
        Foreign::Compose | Foreign::Strimzi | Foreign::Listing | Foreign::OfMirror => false,
    };
    let Some(foreign) = Foreign::of(text).filter(|foreign| !is_of_scope(foreign)) else {
        diagnostics.add(&name.span, format!("{place}, {refusal}"));
        return;
    };

    let path = diagnostics.directory.clone().unwrap_or_default().join(&name.value);
    let message =
        format!("{place} is {}, and not the properties file of a {scope}", foreign.name());
    diagnostics.add(&name.span, message).help(foreign.advice(&path));
}

/// Adds a note about the file that `properties` names.
pub(crate) fn note(section: &Section<'_>, text: &str, diagnostics: &mut Diagnostics) {
    if let Some(name) = section.text("properties", diagnostics) {
        diagnostics.note_once(format!("{}: {text}", place_of(&name)));
    }
}

/// The name of a file without its directory.
fn place_of(name: &Text) -> String {
    let path = Path::new(&name.value);
    path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned()
}

/// Returns the entries of the file that `properties` names. [`read`] reports its mistakes.
pub(crate) fn entries(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<settings::Property>> {
    let name = section.text("properties", diagnostics)?;
    settings::parse(&text_of(&name, FileKind::Properties, diagnostics)?).ok()
}

/// Returns the library other than Java's whose keys that file has, and notes that it is simulated.
pub(super) fn client(
    section: &Section<'_>,
    scope: Scope,
    diagnostics: &mut Diagnostics,
) -> Option<&'static ClientProfile> {
    let mut sorter = Sorter::default();
    sorter.sort(scope, entries(section, diagnostics)?).ok()?;
    let client = sorter.client?;
    let text = format!("these are settings of {}, so that client is simulated.", client.name);
    note(section, &text, diagnostics);
    Some(client)
}

/// Returns the number of log directories in that file.
pub(super) fn log_dirs(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<u32> {
    let entries = entries(section, diagnostics)?;
    let entry = LOG_DIRS.iter().find_map(|key| entries.iter().find(|entry| entry.key == *key))?;
    let count = entry.value.split(',').filter(|dir| !dir.trim().is_empty()).count();
    Some(count.clamp(1, 16) as u32)
}

/// Reads the file that a scenario names, or reports why that is impossible.
pub(crate) fn text_of(
    name: &Text,
    kind: FileKind,
    diagnostics: &mut Diagnostics,
) -> Option<String> {
    let Some(directory) = &diagnostics.directory else {
        diagnostics.add(&name.span, "the scenario of a report must not name another file");
        return None;
    };

    let path = directory.join(&name.value);
    match read_regular_file(&path, kind) {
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
fn read_regular_file(path: &Path, kind: FileKind) -> std::io::Result<String> {
    if !std::fs::metadata(path)?.is_file() {
        return Err(std::io::Error::other("it is not a regular file"));
    }
    kind.read(path)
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
