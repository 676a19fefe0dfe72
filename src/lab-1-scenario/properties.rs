//! Reads the Kafka configuration file that a scenario names with `properties = "server.properties"`.

use std::path::Path;

use faultline_config::{ConfigError, Scope};

use super::diagnostics::Diagnostics;
use super::draft::{Setting, find_setting, report_config};
use super::table::{Section, Spanned, Text};

/// Keys that set another key in a larger unit, with the milliseconds of that unit. The first key that is set wins
/// (`KafkaConfig.getLogRetentionTimeMillis`, `logRollTimeMillis`).
const IN_OTHER_UNITS: &[(&str, &str, i64)] = &[
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.retention.hours", "log.retention.ms", 3_600_000),
    ("log.roll.hours", "log.roll.ms", 3_600_000),
];

/// Reads the settings of `scope` from the file that `properties` names. Keys without influence on a run become notes.
pub(super) fn read(section: &Section<'_>, scope: Scope, diagnostics: &mut Diagnostics) -> Vec<Setting> {
    let Some(name) = section.text("properties", diagnostics) else { return Vec::new() };
    let path = diagnostics.directory.join(&name.value);
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) => {
            diagnostics
                .add(&name.span, format!("{} cannot be read: {error}", path.display()))
                .help("the path is relative to the scenario file");
            return Vec::new();
        }
    };
    let (mut settings, mut ignored): (Vec<Setting>, Vec<String>) = (Vec::new(), Vec::new());
    let place = file_name(&path);
    let mut pairs: Vec<(usize, String, String)> = pairs(&text);
    // The smaller unit wins, whatever the order in the file.
    pairs.sort_by_key(|(_, key, _)| IN_OTHER_UNITS.iter().position(|(other, ..)| other == key).map_or(0, |at| at + 1));
    for (line, key, value) in pairs {
        let (key, value) = in_milliseconds(key, value);
        match faultline_config::check(scope, &key, &value) {
            Ok(()) if find_setting(&settings, &key, scope).is_some() => {}
            Ok(()) => settings.push(Setting {
                key: Text::elsewhere(key, name.span.clone()),
                value: Spanned { value, span: name.span.clone() },
            }),
            Err(ConfigError::Unknown { suggestion: Some(meant), .. }) if is_mistyped(&key, meant) => {
                diagnostics
                    .notes
                    .push(format!("{place}: Kafka has no `{key}`, and ignores it. Did you mean `{meant}`?"));
            }
            Err(ConfigError::Unknown { .. } | ConfigError::NotModelled { .. }) if LOG_DIRS.contains(&&*key) => {}
            Err(ConfigError::Unknown { .. } | ConfigError::NotModelled { .. }) => {
                if key == "process.roles" && value.contains("broker") && value.contains("controller") {
                    diagnostics.notes.push(format!(
                        "{place}: your controllers run on the brokers. Here they have machines of their own, so they \
                         survive when brokers fail, unless a scenario has `combined = true` in [cluster]."
                    ));
                }
                ignored.push(key);
            }
            Err(error @ (ConfigError::Invalid { .. } | ConfigError::Conflict { .. })) => {
                report_config(&error, &name.span, &name.span, diagnostics).label(format!("line {line} of {place}"));
            }
        }
    }
    if !ignored.is_empty() {
        ignored.sort_unstable();
        diagnostics.notes.push(format!("{place}: without influence here: {}", ignored.join(", ")));
    }
    settings
}

/// The first key that is set wins (`KafkaConfig.logDirs`).
const LOG_DIRS: [&str; 2] = ["log.dirs", "log.dir"];

/// Returns the number of log directories in the file that `properties` names.
pub(super) fn log_dirs(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<u32> {
    let name = section.text("properties", diagnostics)?;
    let text = std::fs::read_to_string(diagnostics.directory.join(&name.value)).ok()?;
    let pairs = pairs(&text);
    let set = LOG_DIRS.iter().find_map(|key| pairs.iter().find(|(_, other, _)| other == key));
    set.map(|(.., value)| value.split(',').filter(|dir| !dir.trim().is_empty()).count().clamp(1, 16) as u32)
}

/// Returns whether the two keys differ by at most two edits.
fn is_mistyped(key: &str, meant: &str) -> bool {
    strsim::damerau_levenshtein(key, meant) <= 2
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned()
}

fn in_milliseconds(key: String, value: String) -> (String, String) {
    let unit = IN_OTHER_UNITS.iter().find(|(other, ..)| *other == key);
    match (unit, value.parse::<i64>()) {
        (Some((_, ms, factor)), Ok(number)) => {
            let scaled = if number < 0 { number } else { number.saturating_mul(*factor) };
            ((*ms).to_owned(), scaled.to_string())
        }
        _ => (key, value),
    }
}

/// Returns the line, key and value of each entry, as `java.util.Properties` reads them. `=`, `:` or blanks separate key
/// and value, `#` and `!` begin a comment, and a final backslash continues the line. The last value of a key wins.
fn pairs(text: &str) -> Vec<(usize, String, String)> {
    let mut pairs: Vec<(usize, String, String)> = Vec::new();
    let mut lines = (1..).zip(text.lines());
    while let Some((number, line)) = lines.next() {
        let mut whole = line.trim().to_owned();
        if whole.is_empty() || whole.starts_with(['#', '!']) {
            continue;
        }
        while whole.ends_with('\\') {
            whole.pop();
            whole += lines.next().map_or("", |(_, next)| next.trim());
        }
        let at = whole.find(['=', ':', ' ', '\t']).unwrap_or(whole.len());
        let (key, rest) = whole.split_at(at);
        let value = rest.trim_start().trim_start_matches(['=', ':']).trim();
        pairs.retain(|(_, other, _)| other != key);
        pairs.push((number, key.to_owned(), value.to_owned()));
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_java_reads_it() {
        let text = "# comment\n! too\n\na=1\nb : 2\nc 3\nlist=x,\\\n  y\na = 4\nempty=\n";
        let read = pairs(text);
        let read: Vec<_> = read.iter().map(|(line, key, value)| (*line, key.as_str(), value.as_str())).collect();
        assert_eq!(read, [(5, "b", "2"), (6, "c", "3"), (7, "list", "x,y"), (9, "a", "4"), (10, "empty", "")]);
    }

    #[test]
    fn the_smallest_unit_counts_and_the_rest_is_noted() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = "log.retention.hours=1\nlog.retention.minutes=2\nnum.io.threads=8\nmin.insync.replicas=2\nmy.own=1\n\
                    log.dirs=/a,/b\nmin.insync.replica=1\n";
        std::fs::write(directory.path().join("server.properties"), file).expect("it is writable");
        let scenario = |config: &str| {
            let text = format!(
                "# A claim.\n[cluster]\nproperties = \"server.properties\"\n{config}\n[[topic]]\nname = \"orders\"\n\
                 replication-factor = 3\n[[workload]]\nkind = \"produce\"\ntopic = \"orders\"\nrecords = 1\n"
            );
            let file = directory.path().join("a.toml").display().to_string();
            crate::parse("a", &file, &text).expect("a good file")
        };
        let read = scenario("");
        let config = &read.variants[0].cluster.config;
        assert_eq!((config.min_insync_replicas, config.log.retention_ms), (2, 120_000));
        assert_eq!(read.variants[0].cluster.log_dirs.len(), 2);
        assert_eq!(
            read.notes,
            [
                "server.properties: Kafka has no `min.insync.replica`, and ignores it. Did you mean `min.insync.replicas`?",
                "server.properties: without influence here: my.own, num.io.threads"
            ]
        );
        let own = scenario("config = { \"min.insync.replicas\" = 1 }");
        assert_eq!(own.variants[0].cluster.config.min_insync_replicas, 1, "the scenario counts before the file");
    }
}
