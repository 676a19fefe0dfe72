//! Keeps a checksum of each part of an input that no simulation uses.
//!
//! No list of dangerous keys is complete. So a comparison with a baseline passes only if these
//! parts are unchanged. They may hold secrets, which is why their values are not kept.

use faultline_config::Scope;
use faultline_scenario::settings::yaml::Yaml;
use faultline_scenario::settings::{Entry, Refusal, is_among};

use crate::Config;
use crate::draft::Draft;

/// The owner of the parts that belong to no node and no topic.
pub(crate) const INPUT: &str = "input";

/// The settings and the variables of an image that no comparison looks at, although no simulation
/// uses them. Addresses, paths and memory are not among them, because a node can fail on those.
pub(crate) const NEVER_COMPARED: &str = "node.id broker.id process.roles client.id group.id \
    *password* *secret* *jaas* *user* *.key *keystore* *truststore* *credentials* *license* \
    *metric* *telemetry* *jmx* *log4j* *schema.registry.* *serializer spring.json.* *.threads \
    *buffer* queued.max.requests *compression.* debug log_level statistics.interval.ms";

/// This stands for the checksum of a part that cannot be read, so no comparison passes with it.
pub const UNKNOWN: &str = "#unknown";

/// `#` and eight hexadecimal digits.
pub(crate) fn checksum(value: impl AsRef<[u8]>) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, value.as_ref());
    digest.as_ref()[..4].iter().fold("#".to_owned(), |all, byte| format!("{all}{byte:02x}"))
}

/// Each scalar and each empty node below `node`, under a path such as `volumes.0.id`. The patterns
/// in `known` name those that are left out.
pub(crate) fn leaves(node: &Yaml, known: &str) -> Config {
    let mut all = Config::new();
    let mut open = vec![(String::new(), node)];
    while let Some((path, node)) = open.pop() {
        if node.items.is_empty() && !path.is_empty() {
            all.insert(path.clone(), checksum(&node.text));
        }
        for (nth, (key, item)) in node.items.iter().enumerate() {
            let key = if key.is_empty() { nth.to_string() } else { key.clone() };
            let path = if path.is_empty() { key } else { format!("{path}.{key}") };
            if !is_among(known, &path) {
                open.push((path, item));
            }
        }
    }
    all
}

impl Draft {
    /// Returns the modelled settings, and the checksums of the others that a comparison looks at.
    pub fn sort(&mut self, scope: Scope, entries: Vec<Entry>) -> Result<(Config, Config), Refusal> {
        let config = self.sorter.sort(scope, entries.clone())?;
        let mut unread = std::mem::take(&mut self.sorter.unread);
        // A key that is harmless in a run, such as an address, can still break a real node.
        for Entry { key, value, .. } in entries {
            if self.sorter.harmless.contains(&key) {
                unread.insert(key, value);
            }
        }
        unread.retain(|key, _| !is_among(NEVER_COMPARED, key));
        Ok((config, unread.into_iter().map(|(key, value)| (key, checksum(value))).collect()))
    }

    /// Notes parts of an input that belong to `owner`.
    pub fn leave_unread(&mut self, owner: &str, parts: impl IntoIterator<Item = (String, String)>) {
        self.inventory.unread.entry(owner.to_owned()).or_default().extend(parts);
    }

    /// Notes the parts of a resource or a service, which may exist on only one side.
    pub fn leave_unread_in(&mut self, place: &str, parts: Config) {
        self.leave_unread(INPUT, parts.into_iter().map(|(key, it)| (format!("{place}.{key}"), it)));
    }
}
