//! The cleaner checks what it has done to transactions and producers. It decides by the transaction
//! index before it has seen a marker, and this module looks back from each marker.

use std::collections::BTreeMap;

use faultline_protocol::Offset;

use super::OffsetMap;
use crate::batch::Header;
use crate::producers::Producers;
use crate::transactions::{AbortedTransaction, EndMarker};

pub(super) struct Audit {
    /// The offsets that supersede older records of their keys, in order.
    superseding: Vec<Offset>,
    /// The aborts in the dirty part, by their first offsets. Only those count, because a bad disk
    /// may have lost others.
    indexed: BTreeMap<Offset, AbortedTransaction>,
    /// The transaction of each producer whose marker is still ahead.
    open: BTreeMap<i64, Seen>,
}

struct Seen {
    first_offset: Offset,
    has_records: bool,
    supersedes: bool,
}

impl Audit {
    pub fn new(map: &OffsetMap, indexed: Vec<AbortedTransaction>) -> Audit {
        let mut superseding: Vec<Offset> = map.latest_of.values().copied().collect();
        superseding.sort_unstable();
        let indexed = indexed.into_iter().map(|abort| (abort.first_offset, abort)).collect();
        Audit { superseding, indexed, open: BTreeMap::new() }
    }

    /// The cleaner has left `kept` of a batch.
    pub fn check(
        &mut self,
        producers: &Producers,
        header: &Header,
        batch: &[u8],
        kept: Option<&Header>,
    ) {
        let (id, first_offset, last_offset) =
            (header.producer_id, header.base_offset, header.last_offset());
        if let Some(marker) = EndMarker::read(header, batch) {
            let Some(seen) = self.open.remove(&id) else { return };
            let indexed = self.indexed.get(&seen.first_offset);
            let is_indexed =
                indexed.is_some_and(|of| (of.producer_id, of.last_offset) == (id, last_offset));
            if marker.is_commit {
                let is_untouched = kept.is_some_and(|kept| kept.crc == header.crc);
                assert!(
                    is_untouched || !seen.has_records,
                    "a marker outlives the records of its transaction"
                );
            } else if is_indexed {
                assert!(!seen.has_records, "aborted records are removed");
                assert!(!seen.supersedes, "an aborted record supersedes nothing");
            }
        } else if !header.is_control() {
            let last = producers.get(id).and_then(|entry| entry.batches.back());
            assert!(
                kept.is_some() || last.is_none_or(|of| of.last_offset != last_offset),
                "the last sequence stays"
            );
            if header.is_transactional() {
                let seen = self.open.entry(id).or_insert(Seen {
                    first_offset,
                    has_records: false,
                    supersedes: false,
                });
                let next = self.superseding.partition_point(|offset| *offset < first_offset);
                seen.supersedes |=
                    self.superseding.get(next).is_some_and(|offset| *offset <= last_offset);
                seen.has_records |= kept.is_some_and(|kept| kept.records_count > 0);
            }
        }
    }
}
