//! Reads a user's cluster into an [`Inventory`]: its machines, settings, topics and clients. It
//! simulates nothing.
//!
//! This crate must not know the runner, or what an assessment asks. Begin reading at `model.rs`.
//!
//! Nothing is guessed silently. A file that is not understood is an [`Error`], and each value
//! carries its [`Origin`]. An inventory holds only keys that Faultline models, so it has no
//! secrets. Only the files in [`Inputs`] are opened, and no variable is taken from the environment.
//!
//! For example, [`read`] gets a Compose file and the output of `kafka-topics --describe`:
//!
//! 1. `draft` recognizes each file by its content.
//! 2. `compose` adds a [`Node`] for each broker's service, and `listing` adds each [`Topic`].
//! 3. `complete` fills in the rest. No input gives the producers' `acks`, so it takes the client's
//!    default, and marks it as [`Origin::Assumed`].

mod complete;
mod compose;
mod draft;
mod foreign;
mod listing;
pub mod live;
mod model;
mod node;
mod origin;
mod producer;
mod strimzi;
mod tables;
mod variables;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use faultline_config::ClientProfile;
use faultline_scenario::{FileKind, settings};
pub use model::*;
pub use node::{Node, NodeId, Role, State, Storage};
pub use origin::{Known, Origin};

/// The inputs that describe a cluster.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    /// Each is recognized by its content.
    pub files: Vec<PathBuf>,
    pub producer: Option<PathBuf>,
    /// Each has a pattern of topics, and the file that replaces `producer` for them.
    pub teams: Vec<(String, PathBuf)>,
    /// The library of the clients.
    pub client: Option<&'static ClientProfile>,
    /// The rack of each node by its id, where the files do not say.
    pub racks: BTreeMap<NodeId, String>,
    /// The release of Apache Kafka.
    pub kafka: Option<String>,
    /// What a running cluster said about itself.
    pub live: Option<Inventory>,
}

/// An input cannot be used. The message names the file and the line, and never quotes a secret.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

/// Reads all inputs, and fills in what they do not say. The result is [complete](Inventory).
///
/// # Errors
/// A file cannot be read or is not understood, or the inputs contradict each other.
pub fn read(inputs: &Inputs) -> Result<Inventory, Error> {
    let mut draft = draft::Draft::default();
    if let Some(live) = &inputs.live {
        draft.adopt("the running cluster", live.clone());
    }
    for path in &inputs.files {
        draft.read_cluster(path)?;
    }
    if let Some(client) = inputs.client {
        draft.inventory.client = Some(Known::read(client.name.to_owned()));
    }
    if let Some(path) = &inputs.producer {
        draft.read_producer(path)?;
    }
    draft.complete(inputs).map_err(Error)
}

/// Reads the properties with which a client connects. They hold secrets, and go into no inventory.
///
/// # Errors
/// The file cannot be read, or is no properties file.
pub fn command_config(path: &Path) -> Result<Config, Error> {
    let text = FileKind::of_settings(path)
        .read(path)
        .map_err(|error| Error(format!("cannot read {}: {error}", path.display())))?;
    let entries = settings::parse(&text)
        .map_err(|refusal| Error(format!("{}, {refusal}", path.display())))?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// Parses the value of `--racks`, such as `1=a,2=b`.
///
/// # Errors
/// An item is not `ID=RACK`, or an id occurs twice.
pub fn parse_racks(text: &str) -> Result<BTreeMap<NodeId, String>, Error> {
    let mut racks = BTreeMap::new();
    for item in text.split(',') {
        let pair = item
            .split_once('=')
            .and_then(|(id, rack)| Some((id.trim().parse::<NodeId>().ok()?, rack.trim())));
        let Some((id, rack)) = pair.filter(|(_, rack)| !rack.is_empty()) else {
            return Err(Error(format!(
                "--racks: expected ID=RACK, as in 1=a,2=b, and found `{item}`"
            )));
        };
        if racks.insert(id, rack.to_owned()).is_some() {
            return Err(Error(format!("--racks names node {id} twice")));
        }
    }
    Ok(racks)
}

/// The seconds since 1970.
#[expect(clippy::disallowed_types, reason = "the date of an input reaches no run")]
fn unix_seconds(time: std::time::SystemTime) -> Option<u64> {
    Some(time.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs())
}

#[cfg(test)]
mod tests;
