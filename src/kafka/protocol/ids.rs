//! Newtypes for what can be confused: offsets, epochs, broker ids.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Add, Deref, Sub};
use std::sync::{PoisonError, RwLock};

use faultline_world::name::Name;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($int:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $int);
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

id!(
    /** A record's position in a partition. */
    #[derive(Default)]
    Offset(i64)
);
id!(
    /** How often leadership of the partition has changed. -1: none known. */
    LeaderEpoch(i32)
);
id!(
    /** Version of a partition's state at the controller (ISR, leader). */
    PartitionEpoch(i32)
);
id!(
    /// One registration of a broker: the metadata offset of its RegisterBrokerRecord. -1: none.
    BrokerEpoch(i64)
);
id!(
    /** `node.id` of a broker or controller. */
    BrokerId(i32)
);

impl Offset {
    pub const ZERO: Offset = Offset(0);
}

impl Add<i64> for Offset {
    type Output = Offset;
    fn add(self, n: i64) -> Offset {
        Offset(self.0 + n)
    }
}

impl Sub for Offset {
    type Output = i64;
    fn sub(self, other: Offset) -> i64 {
        self.0 - other.0
    }
}

impl LeaderEpoch {
    /// Kafka's `NO_PARTITION_LEADER_EPOCH`.
    pub const NONE: LeaderEpoch = LeaderEpoch(-1);
}

impl BrokerEpoch {
    pub const NONE: BrokerEpoch = BrokerEpoch(-1);
}

impl BrokerId {
    /// No broker (Kafka's `NO_LEADER`), also the replica id of a consumer.
    pub const NONE: BrokerId = BrokerId(-1);
}

/// A topic's name and a partition's index, printed `orders-0`. Like a [`Name`], it is interned and
/// never freed. That makes it cheap to copy into the many events that name one of few partitions.
#[derive(Clone, Copy)]
pub struct TopicPartition(&'static TopicAndIndex);

/// What a [`TopicPartition`] is made of.
pub struct TopicAndIndex {
    pub topic: TopicName,
    pub partition: i32,
    /// Numbers the topics of this name from 1 on, because a scenario may delete a topic and create
    /// it again. Only the testbed uses numbers above 1.
    pub nth: u32,
    /// `orders-0`, or `orders#2-0` for the second topic of this name. Kafka allows no `#` in names.
    pub name: Name,
    /// A hash of the name. Digests of a run contain it, so it must be the same in every process.
    hash: u64,
}

static KNOWN: RwLock<BTreeMap<(Name, i32, u32), TopicPartition>> = RwLock::new(BTreeMap::new());

impl Deref for TopicPartition {
    type Target = TopicAndIndex;

    fn deref(&self) -> &TopicAndIndex {
        self.0
    }
}

/// Partitions are interned, so equal ones have the same address.
impl PartialEq for TopicPartition {
    fn eq(&self, other: &TopicPartition) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl Eq for TopicPartition {}

impl PartialOrd for TopicPartition {
    fn partial_cmp(&self, other: &TopicPartition) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for TopicPartition {
    fn cmp(&self, other: &TopicPartition) -> Ordering {
        // The names of topics are interned, so equal ones have the same address.
        if std::ptr::eq(self.topic.as_str(), other.topic.as_str()) {
            return (self.partition, self.nth).cmp(&(other.partition, other.nth));
        }
        (&self.topic, self.partition, self.nth).cmp(&(&other.topic, other.partition, other.nth))
    }
}

impl Hash for TopicPartition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash);
    }
}

impl TopicPartition {
    pub fn new(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::of_nth_topic(topic, partition, 1)
    }

    fn of_nth_topic(topic: &str, partition: i32, nth: u32) -> TopicPartition {
        let key = (Name::of(topic), partition, nth);
        let known = KNOWN.read().unwrap_or_else(PoisonError::into_inner).get(&key).copied();
        if let Some(known) = known {
            return known;
        }

        let mut all = KNOWN.write().unwrap_or_else(PoisonError::into_inner);
        *all.entry(key).or_insert_with(|| {
            let name = match nth {
                1 => Name::of(&format!("{topic}-{partition}")),
                _ => Name::of(&format!("{topic}#{nth}-{partition}")),
            };
            let topic = TopicName(StrBytes::from_static_str(key.0.as_str()));
            let hash = xxh3_64(name.as_bytes());
            let parts = TopicAndIndex { topic, partition, nth, name, hash };
            TopicPartition(Box::leak(Box::new(parts)))
        })
    }

    /// The partition with this index of the `nth` topic of the same name.
    #[must_use]
    pub fn of_nth(self, nth: u32) -> TopicPartition {
        if self.nth == nth {
            self
        } else {
            TopicPartition::of_nth_topic(&self.topic, self.partition, nth)
        }
    }

    /// As clients and brokers know it: by its name only.
    #[must_use]
    pub fn plain(self) -> TopicPartition {
        self.of_nth(1)
    }

    /// Parses `orders-0` and `orders#2-0`.
    pub fn parse(text: &str) -> Option<TopicPartition> {
        let (topic, partition) = text.rsplit_once('-')?;
        let partition: i32 = partition.parse().ok()?;
        let nth = topic.rsplit_once('#').and_then(|(topic, nth)| Some((topic, nth.parse().ok()?)));
        let (topic, nth) = nth.unwrap_or((topic, 1));

        if topic.is_empty() || partition < 0 {
            return None;
        }
        Some(TopicPartition::of_nth_topic(topic, partition, nth))
    }

    /// Whether `name` means this partition: its topic (`orders`) or itself (`orders-0`).
    pub fn is_of(&self, name: &str) -> bool {
        let index =
            name.strip_prefix(self.topic.0.as_str()).and_then(|rest| rest.strip_prefix('-'));
        name == self.topic.0.as_str()
            || index.is_some_and(|index| index.parse() == Ok(self.partition))
    }
}

/// The topic of a partition that is written `orders-0` or `orders#2-0`.
pub fn topic_of(partition: &str) -> &str {
    let topic = partition.rsplit_once('-').map_or(partition, |(topic, _)| topic);
    topic.split_once('#').map_or(topic, |(topic, _)| topic)
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.name, f)
    }
}

impl fmt::Debug for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// As text, `"orders-0"`.
impl Serialize for TopicPartition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.name.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TopicPartition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TopicPartition, D::Error> {
        let text = std::borrow::Cow::<str>::deserialize(deserializer)?;
        TopicPartition::parse(&text)
            .ok_or_else(|| D::Error::custom(format!("`{text}` is not a topic-partition")))
    }
}

#[cfg(test)]
mod tests {
    use std::hash::BuildHasher as _;

    use rustc_hash::FxBuildHasher;

    use super::*;

    #[test]
    fn a_name_means_a_whole_topic_or_one_partition() {
        let partition = TopicPartition::new("orders-eu", 1);
        for name in ["orders-eu", "orders-eu-1"] {
            assert!(partition.is_of(name), "{name}");
        }
        for name in
            ["orders", "orders-1", "orders-eu-2", "orders-eu-11", "orders-eu-", "orders-eu1", ""]
        {
            assert!(!partition.is_of(name), "{name}");
        }
    }

    #[test]
    fn topics_of_one_name_are_told_apart() {
        let first = TopicPartition::new("orders-eu", 1);
        let second = first.of_nth(2);
        assert_eq!((first.name.as_str(), second.name.as_str()), ("orders-eu-1", "orders-eu#2-1"));
        assert_eq!(TopicPartition::parse("orders-eu#2-1"), Some(second));
        assert!(first < second && second.plain() == first && second.is_of("orders-eu-1"));
        assert_eq!(
            (topic_of("orders-eu-1"), topic_of("orders-eu#2-1")),
            ("orders-eu", "orders-eu")
        );
    }

    #[test]
    fn a_partition_has_the_same_hash_in_every_process() {
        let hash = FxBuildHasher.hash_one(TopicPartition::new("orders", 0));
        assert_eq!(hash, FxBuildHasher.hash_one(xxh3_64(b"orders-0")));
    }
}
