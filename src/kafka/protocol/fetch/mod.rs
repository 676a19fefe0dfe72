//! The Fetch request and response, which are the most frequent messages of a cluster.
//!
//! They are encoded by hand for speed: records are not copied into a response, all partitions are
//! in one list, and fixed-size fields share a bounds check. Tests compare their bytes with those of
//! `kafka-protocol` in every version. Consumers and the metadata fetcher use the types of that
//! crate.

mod request;
mod response;
pub mod session;

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
pub use request::{FetchRequest, FollowerRequest, PartitionRequest};
pub use response::{FetchResponse, PartitionResponse};
use uuid::Uuid;

use crate::codec::Reader;

/// The versions that we read and write.
const VERSIONS: std::ops::RangeInclusive<i16> = 4..=18;
/// Versions from here on have compact lengths and tagged fields (KIP-482).
const FLEXIBLE: i16 = 12;

/// A topic of a message. Its partitions are in one list with those of the others, in the order of
/// the topics.
#[derive(Clone, PartialEq, Debug)]
pub struct FetchedTopic {
    /// Up to version 12.
    pub name: TopicName,
    /// From version 13 on.
    pub id: Uuid,
    /// The number of its partitions in the message.
    pub partitions: usize,
}

impl FetchedTopic {
    /// Reads a topic, and each of its partitions with `read`.
    fn decode(reader: &mut Reader<'_>, mut read: impl FnMut(&mut Reader<'_>)) -> FetchedTopic {
        let (name, id) = read_topic(reader);
        let mut partitions = 0;
        reader.array::<(), Vec<()>>(|reader| {
            read(reader);
            partitions += 1;
        });
        reader.skip_tagged_fields();
        FetchedTopic { name, id, partitions }
    }
}

/// Reads a topic's name up to version 12, and its id from then on (KIP-516).
#[inline]
fn read_topic(reader: &mut Reader<'_>) -> (TopicName, Uuid) {
    if reader.version() <= 12 {
        (reader.get(), Uuid::nil())
    } else {
        // The default points to no memory, and glibc compares that very slowly with AVX-512.
        let empty = StrBytes::from_static_str(&"-"[..0]);
        (TopicName(empty), reader.get())
    }
}
