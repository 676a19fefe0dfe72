//! The key under which a broker's parts look up a partition.

use faultline_coordinator::ShareKey;
use faultline_protocol::BrokerId;
use faultline_protocol::detail::Follower;
use faultline_server::metadata::ImageChanges;
use uuid::Uuid;

/// Identifies a partition. A topic that is deleted and created again has a new id, and so new keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Key {
    pub topic_id: Uuid,
    pub index: i32,
}

impl Key {
    pub fn new(topic_id: Uuid, index: i32) -> Key {
        Key { topic_id, index }
    }

    /// The partitions whose metadata has changed, in ascending order.
    pub fn all_changed(changes: &ImageChanges) -> impl Iterator<Item = Key> {
        changes.partitions.iter().map(|&(topic_id, index)| Key { topic_id, index })
    }

    /// The key in the form that a follower's fetch session uses.
    pub fn to_pair(self) -> (Uuid, i32) {
        (self.topic_id, self.index)
    }

    pub fn follower(self, broker: BrokerId) -> Follower {
        Follower { broker, topic_id: self.topic_id, index: self.index }
    }
}

impl From<&ShareKey> for Key {
    fn from(share: &ShareKey) -> Key {
        Key { topic_id: share.topic, index: share.partition }
    }
}
