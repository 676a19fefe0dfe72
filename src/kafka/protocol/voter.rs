//! The voters of the controller quorum (KIP-853).

use faultline_world::HostPort;
use uuid::Uuid;

use super::BrokerId;

/// A controller with its disk and its address (`VoterSet.VoterNode`).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voter {
    pub id: BrokerId,
    /// The id of its metadata log directory. It is nil for statically configured voters
    /// (`kraft.version` 0), and then matches any directory.
    pub directory: Uuid,
    pub endpoint: HostPort,
}

/// One replica of the metadata log (`ReplicaKey`). A controller with a new disk is another replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplicaKey {
    pub id: BrokerId,
    /// Nil if it is unknown. Our brokers have none, because they do not store the log.
    pub directory: Uuid,
}

impl Voter {
    /// Name of the listener that controllers use among themselves (`controller.listener.names`).
    pub const LISTENER: &str = "CONTROLLER";
    /// The lowest and the highest `kraft.version` that our controllers support.
    pub const KRAFT_VERSIONS: (i16, i16) = (0, 1);

    pub fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.id, directory: self.directory }
    }
}

impl ReplicaKey {
    /// Whether this key names `replica`. Without a directory, it names every disk of that node.
    pub fn names(self, replica: ReplicaKey) -> bool {
        self.id == replica.id && (self.directory.is_nil() || self.directory == replica.directory)
    }
}
