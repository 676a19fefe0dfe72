//! Fetch, written by hand. Records must not be copied into a response, and `kafka-protocol` encodes into one buffer; and
//! nothing is sent as often as a follower's fetch. Tests hold both messages to the bytes of the library in every version.
//! Consumers and the metadata fetcher use the library's types.

mod request;
mod response;

use kafka_protocol::messages::TopicName;
pub use request::{FetchRequest, FollowerRequest, PartitionRequest};
pub use response::{FetchResponse, PartitionResponse};
use uuid::Uuid;

use super::fields::Fields;

/// What we read and write.
const VERSIONS: std::ops::RangeInclusive<i16> = 4..=18;
/// Versions from here on have compact lengths and tagged fields (KIP-482).
const FLEXIBLE: i16 = 12;

/// A topic of a message. Its partitions are in one list with those of the others, in the order of the topics.
#[derive(Clone, PartialEq, Debug)]
pub struct FetchedTopic {
    /// Up to version 12.
    pub name: TopicName,
    /// From version 13 on.
    pub id: Uuid,
    /// How many partitions it has in the message.
    pub partitions: usize,
}

impl FetchedTopic {
    /// Reads a topic, and each of its partitions with `read`.
    fn decode(fields: &mut Fields<'_>, mut read: impl FnMut(&mut Fields<'_>)) -> FetchedTopic {
        let (name, id) = fields.topic();
        let mut partitions = 0;
        fields.array::<(), Vec<()>>(|fields| {
            read(fields);
            partitions += 1;
        });
        fields.skip_tagged_fields();
        FetchedTopic { name, id, partitions }
    }
}
