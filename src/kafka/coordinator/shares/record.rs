//! The records of `__share_group_state` in Kafka's layout (`ShareCoordinatorRecordSerde`), and the
//! rule by which their ranges add up.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use faultline_protocol::codec::DecodeError;
use faultline_protocol::share::StateBatch;
use faultline_protocol::{LeaderEpoch, Offset, message};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::records::{
    NEVER_FLEXIBLE, decode_value, decode_versioned, encode_versioned, version_of,
};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

message! {
    /// One partition as one share group reads it (`SharePartitionKey`).
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub struct ShareKey {
        group: StrBytes,
        topic: Uuid,
        partition: i32,
    }

    /// The whole state of a share partition (`ShareSnapshotValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Snapshot {
        snapshot_epoch: i32,
        state_epoch: i32,
        leader_epoch: LeaderEpoch,
        start: Offset,
        created_ms: i64,
        /// It differs from `created_ms` in a copy of a snapshot that was not changed for long.
        written_ms: i64,
        batches: Vec<StateBatch>,
        finished: i32 [tag 0] = -1,
    }

    /// The ranges that have changed (`ShareUpdateValue`).
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Update {
        snapshot_epoch: i32,
        leader_epoch: LeaderEpoch,
        start: Offset,
        batches: Vec<StateBatch>,
        finished: i32 [tag 0] = -1,
    }
}

impl ShareKey {
    /// The text by which FindCoordinator names the key, and which selects its partition.
    pub fn text(&self) -> String {
        let topic = faultline_log::uuid_text::encode(self.topic);
        format!("{}:{topic}:{}", self.group.as_str(), self.partition)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShareRecord {
    /// `None` is a tombstone.
    Snapshot(ShareKey, Option<Snapshot>),
    Update(ShareKey, Update),
}

impl ShareRecord {
    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        let (kind, key, value) = match self {
            ShareRecord::Snapshot(key, value) => {
                (SNAPSHOT, key, value.as_ref().map(|value| encode_versioned(0, 0, value)))
            }
            ShareRecord::Update(key, value) => (UPDATE, key, Some(encode_versioned(0, 0, value))),
        };
        (encode_versioned(kind, NEVER_FLEXIBLE, key), value)
    }

    /// Returns `None` for a record of an unknown type.
    pub fn decode(key: &Bytes, value: Option<Bytes>) -> Result<Option<ShareRecord>, DecodeError> {
        let of = || decode_versioned(key, NEVER_FLEXIBLE);
        Ok(match (version_of(key)?, value) {
            (SNAPSHOT, value) => Some(ShareRecord::Snapshot(of()?, decode_value(value, 0)?)),
            (UPDATE, Some(value)) => Some(ShareRecord::Update(of()?, decode_versioned(&value, 0)?)),
            _ => None,
        })
    }
}

/// Joins ranges that may overlap, and drops all below `start` (`PersisterStateBatchCombiner`). The
/// higher delivery count wins, and then the later state. So the order of writes does not matter.
pub fn combine<'a>(all: impl Iterator<Item = &'a StateBatch>, start: Offset) -> Vec<StateBatch> {
    let mut edges: BTreeMap<Offset, Vec<_>> = BTreeMap::new();
    for (index, batch) in all.filter(|it| it.first.max(start) <= it.last).enumerate() {
        let rank = (batch.delivery_count, batch.state, index);
        edges.entry(batch.first.max(start)).or_default().push(rank);
        edges.entry(Offset(batch.last.0.saturating_add(1))).or_default().push(rank);
    }
    let (mut open, mut joined) = (BTreeSet::new(), Vec::<StateBatch>::new());
    for ((first, ranks), next) in edges.iter().zip(edges.keys().skip(1)) {
        for rank in ranks {
            if !open.remove(rank) {
                open.insert(*rank);
            }
        }
        let Some(&(delivery_count, state, _)) = open.last() else { continue };
        let batch = StateBatch { first: *first, last: *next + -1, state, delivery_count };
        match joined.last_mut() {
            Some(it)
                if (it.last + 1, it.state, it.delivery_count)
                    == (*first, state, delivery_count) =>
            {
                it.last = batch.last
            }
            _ => joined.push(batch),
        }
    }
    joined
}
