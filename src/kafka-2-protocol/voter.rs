//! Who votes among the controllers (KIP-853).

use faultline_world::HostPort;
use uuid::Uuid;

use super::BrokerId;

/// `VoterSet.VoterNode`: a controller with the disk that it votes with, and where it listens.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Voter {
    pub id: BrokerId,
    /// Id of its metadata log directory; nil: any. Voters that are only configured (`kraft.version` 0) have none.
    pub directory: Uuid,
    pub endpoint: HostPort,
}

/// Who has a copy of the metadata log (`ReplicaKey`). A controller with a new disk is another replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplicaKey {
    pub id: BrokerId,
    /// Nil: not known. Our brokers have none, because they do not store the log.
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
