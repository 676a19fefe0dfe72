//! The transaction state of one log (KIP-98): end markers, open transactions, and each segment's
//! index of aborted ones.

use std::collections::BTreeMap;
use std::io;

use bytes::{Buf, BufMut, Bytes};
use faultline_protocol::{LeaderEpoch, Offset};
use faultline_world::{Disk, File};

use super::batch::{self, Header, NO_SEQUENCE, TRANSACTIONAL};
use super::record::{self, Records};

const CONTROL: i16 = 0x20;

/// `ControlRecordType`
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// The control record that ends a producer's transaction in a partition (`EndTransactionMarker`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndMarker {
    pub is_commit: bool,
    /// Leader epoch of the coordinator's partition of `__transaction_state`.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// The marker as a batch to be appended.
    pub fn batch(self, producer_id: i64, producer_epoch: i16, timestamp_ms: i64) -> Bytes {
        // The key and the value each begin with their version.
        let mut key = Vec::with_capacity(4);
        key.put_i16(0);
        key.put_i16(if self.is_commit { COMMIT } else { ABORT });
        let mut value = Vec::with_capacity(6);
        value.put_i16(0);
        value.put_i32(self.coordinator_epoch);

        let mut records = Vec::with_capacity(17);
        // Attributes, two deltas, two lengths and the number of headers take a byte each.
        let body_bytes = 6 + key.len() + value.len();
        record::put_record(
            &mut records,
            body_bytes,
            (0, 0),
            (Some(&key), Some(&value)),
            std::iter::empty(),
        );

        let header = Header {
            base_offset: Offset::ZERO,
            size_bytes: 0,
            leader_epoch: LeaderEpoch::NONE,
            crc: 0,
            attributes: TRANSACTIONAL | CONTROL,
            last_offset_delta: 0,
            base_timestamp: timestamp_ms,
            max_timestamp: timestamp_ms,
            producer_id,
            producer_epoch,
            base_sequence: NO_SEQUENCE,
            records_count: 1,
        };
        batch::encode(&header, &records)
    }

    /// The marker in a control batch that carries a producer id. `None`: it is no such batch, or
    /// compaction has emptied it.
    pub fn read(header: &Header, batch: &[u8]) -> Option<EndMarker> {
        if !header.is_control() || header.producer_id < 0 {
            return None;
        }

        let batch = Bytes::copy_from_slice(batch.get(..header.size_bytes)?);
        let mut records = Records::open(header, &batch).ok()?;
        let record = records.next()?.ok()?;

        let mut key = records.bytes().get(record.key?)?;
        let _version = key.try_get_i16().ok()?;
        let is_commit = match key.try_get_i16().ok()? {
            ABORT => false,
            COMMIT => true,
            _ => return None,
        };

        let mut value = records.bytes().get(record.value?)?;
        let _version = value.try_get_i16().ok()?;
        let coordinator_epoch = value.try_get_i32().ok()?;
        Some(EndMarker { is_commit, coordinator_epoch })
    }
}

/// A transaction that was aborted (`AbortedTxn`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: Offset,
    /// The offset of its marker.
    pub last_offset: Offset,
    /// The last stable offset after the abort. A read that ends at or below it can skip all later
    /// entries.
    pub last_stable_offset: Offset,
}

impl AbortedTransaction {
    const BYTES: usize = 34;

    fn encode(&self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        let mut out = &mut bytes[..];
        out.put_i16(0);
        out.put_i64(self.producer_id);
        out.put_i64(self.first_offset.0);
        out.put_i64(self.last_offset.0);
        out.put_i64(self.last_stable_offset.0);
        bytes
    }

    fn decode(mut bytes: &[u8]) -> AbortedTransaction {
        let _version = bytes.get_i16();
        AbortedTransaction {
            producer_id: bytes.get_i64(),
            first_offset: Offset(bytes.get_i64()),
            last_offset: Offset(bytes.get_i64()),
            last_stable_offset: Offset(bytes.get_i64()),
        }
    }
}

/// The transactions that hold back the last stable offset, by first offset.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    /// The producer of each (`ProducerStateManager.ongoingTxns`).
    ongoing: BTreeMap<Offset, i64>,
    /// Ended, but the marker at that offset is not committed (`unreplicatedTxns`).
    unreplicated: BTreeMap<Offset, Offset>,
}

impl OpenTransactions {
    pub fn begin(&mut self, first_offset: Offset, producer_id: i64) {
        self.ongoing.insert(first_offset, producer_id);
    }

    /// Ends the transaction that began at `first_offset` with a marker at `last_offset`. Returns
    /// the last stable offset once that is committed (`ProducerStateManager.lastStableOffset`).
    pub fn end(&mut self, first_offset: Offset, last_offset: Offset) -> Offset {
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, last_offset);
        self.ongoing.first_key_value().map_or(last_offset + 1, |(next, _)| *next)
    }

    pub fn on_high_watermark(&mut self, offset: Offset) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, marker| *marker >= offset);
        }
    }

    /// The lowest first offset of these transactions.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        if self.ongoing.is_empty() && self.unreplicated.is_empty() {
            return None;
        }
        let ongoing = self.ongoing.first_key_value().map(|(offset, _)| *offset);
        let unreplicated = self.unreplicated.first_key_value().map(|(offset, _)| *offset);
        ongoing.into_iter().chain(unreplicated).min()
    }
}

/// The aborted transactions whose markers a segment holds (`TransactionIndex`): in memory, and in a
/// file that exists once there is one.
#[derive(Default)]
pub(super) struct TransactionIndex {
    file: Option<File>,
    entries: Vec<AbortedTransaction>,
    is_dirty: bool,
}

impl TransactionIndex {
    /// Reads the file at `path`, which exists.
    pub fn open(disk: &Disk, path: &str) -> io::Result<TransactionIndex> {
        let file = disk.open(path)?;
        let bytes = file.read_at(0, file.len() as usize)?;
        let (whole, _) = bytes.as_chunks::<{ AbortedTransaction::BYTES }>();
        let entries = whole.iter().map(|entry| AbortedTransaction::decode(entry)).collect();
        Ok(TransactionIndex { file: Some(file), entries, is_dirty: false })
    }

    pub fn exists(&self) -> bool {
        self.file.is_some()
    }

    pub fn entries(&self) -> &[AbortedTransaction] {
        &self.entries
    }

    /// Adds a transaction. Returns true if that created the file at `path`.
    pub fn append(
        &mut self,
        disk: &Disk,
        path: &str,
        transaction: &AbortedTransaction,
    ) -> io::Result<bool> {
        assert!(self.entries.last().is_none_or(|last| last.last_offset < transaction.last_offset));
        let is_new = self.file.is_none();
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(disk.create(path)?),
        };
        file.append(&transaction.encode())?;
        self.entries.push(*transaction);
        self.is_dirty = true;
        Ok(is_new)
    }

    /// Forgets the transactions whose markers lie at `offset` or beyond it.
    pub fn truncate_to(&mut self, offset: Offset) -> io::Result<()> {
        let kept = self.entries.partition_point(|entry| entry.last_offset < offset);
        let Some(file) = &mut self.file else { return Ok(()) };
        if kept == self.entries.len() {
            return Ok(());
        }

        self.entries.truncate(kept);
        self.is_dirty = true;
        file.truncate((kept * AbortedTransaction::BYTES) as u64)
    }

    pub fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    pub fn set_durable(&mut self) {
        self.is_dirty = false;
    }

    pub fn sync(&mut self) -> io::Result<()> {
        if self.is_dirty
            && let Some(file) = &mut self.file
        {
            file.sync()?;
        }
        self.is_dirty = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_has_kafkas_layout() {
        let marker = EndMarker { is_commit: true, coordinator_epoch: 7 };
        let bytes = marker.batch(42, 3, 1_000);
        let header = batch::checked(&bytes, true).expect("a whole batch");
        assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (42, 3, -1));
        assert!(header.is_control() && header.is_transactional());
        // Length 16, attributes, deltas, key (version 0, type 1), value (version 0, epoch 7), no
        // headers.
        let record = [32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 7, 0];
        assert_eq!(bytes[batch::HEADER_BYTES..], record);
        assert_eq!(EndMarker::read(&header, &bytes), Some(marker));
    }

    #[test]
    fn the_first_open_transaction_holds_readers_back_until_its_marker_is_committed() {
        let mut open = OpenTransactions::default();
        assert_eq!(open.first_unstable_offset(), None);
        open.begin(Offset(3), 1);
        open.begin(Offset(5), 2);
        assert_eq!(open.end(Offset(3), Offset(9)), Offset(5));
        assert_eq!(open.first_unstable_offset(), Some(Offset(3)), "the marker may still be lost");
        open.on_high_watermark(Offset(9));
        assert_eq!(open.first_unstable_offset(), Some(Offset(3)));
        open.on_high_watermark(Offset(10));
        assert_eq!(open.first_unstable_offset(), Some(Offset(5)));
        assert_eq!(open.end(Offset(5), Offset(11)), Offset(12));
        open.on_high_watermark(Offset(12));
        assert_eq!(open.first_unstable_offset(), None);
    }
}
