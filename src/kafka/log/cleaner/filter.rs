//! Decides which records of a batch survive a cleaning (Kafka's `Cleaner.cleanInto`,
//! `MemoryRecords.filterTo`).

use std::collections::BTreeMap;

use bytes::Bytes;
use faultline_protocol::Offset;

use super::OffsetMap;
use super::transactions::CleanedTransactions;
use crate::batch::{BatchError, Header};
use crate::compression;
use crate::producers::LastRecord;
use crate::record::{self, Record, Records, Rewrite};
use crate::transactions::EndMarker;

/// One cleaning's rules.
pub(super) struct Filter {
    pub map: OffsetMap,
    pub wall_clock_ms: i64,
    pub delete_retention_ms: i64,
    /// If set, tombstones are removed from segments last modified by this time, whatever their
    /// horizon.
    pub horizon_by_mtime: Option<i64>,
    /// The modification time of the current segment.
    pub modified_ms: i64,
    /// The end of the cleaning. The last batch before it is kept even if it is empty, so that a
    /// restart still finds the log's end.
    pub round_end: Offset,
    /// The last record of each known producer.
    pub last_records: BTreeMap<i64, LastRecord>,
    pub transactions: CleanedTransactions,
    pub records_before: u64,
    pub records_after: u64,
    /// The offsets of the expired tombstones that were removed.
    pub tombstones: Vec<Offset>,
}

impl Filter {
    /// Returns the batch to write in place of `batch`, or `None` if nothing remains of it.
    pub fn filter(&mut self, header: &Header, batch: &Bytes) -> Result<Option<Bytes>, BatchError> {
        if header.is_control() {
            return self.filter_marker(header, batch);
        }

        let is_aborted = self.transactions.on_batch(header);
        if is_aborted {
            self.records_before += u64::try_from(header.records_count).unwrap_or(0);
            return Ok(self.emptied(header));
        }

        let mut opened = Records::open(header, batch)?;
        let mut retained = Vec::new();
        let mut has_tombstones = false;
        while let Some(record) = opened.next() {
            let record = record?;
            let is_retained = self.filter_record(header, &record, &opened);
            if is_retained {
                has_tombstones |= record.value.is_none();
                retained.push(record);
            }
        }

        let count = usize::try_from(header.records_count).unwrap_or(0);
        self.records_before += count as u64;
        self.records_after += retained.len() as u64;
        if retained.is_empty() {
            return Ok(self.emptied(header));
        }

        let begins_horizon = has_tombstones
            && header.delete_horizon_ms().is_none()
            && self.horizon_by_mtime.is_none();
        if retained.len() == count && !begins_horizon {
            return Ok(Some(batch.clone()));
        }

        let horizon_ms = self.wall_clock_ms.saturating_add(self.delete_retention_ms);
        let rewrite = Rewrite {
            compression: compression::of_attributes(header.attributes)?,
            delete_horizon_ms: if begins_horizon {
                Some(horizon_ms)
            } else {
                header.delete_horizon_ms()
            },
            renumber: false,
        };
        Ok(Some(record::rewrite(header, &opened, &retained, rewrite)))
    }

    /// Keeps a marker for `delete.retention.ms` after its transaction's last record was cleaned,
    /// like a tombstone. A consumer may have read those records and still need the marker.
    fn filter_marker(
        &mut self,
        header: &Header,
        batch: &Bytes,
    ) -> Result<Option<Bytes>, BatchError> {
        let is_obsolete =
            self.transactions.on_control_batch(header, EndMarker::read(header, batch));
        match header.delete_horizon_ms() {
            Some(horizon_ms) if is_obsolete && horizon_ms <= self.wall_clock_ms => {
                Ok(self.emptied(header))
            }
            None if is_obsolete && header.records_count > 0 => {
                let mut opened = Records::open(header, batch)?;
                let mut records = Vec::new();
                while let Some(record) = opened.next() {
                    records.push(record?);
                }

                let rewrite = Rewrite {
                    compression: compression::of_attributes(header.attributes)?,
                    delete_horizon_ms: Some(
                        self.wall_clock_ms.saturating_add(self.delete_retention_ms),
                    ),
                    renumber: false,
                };
                Ok(Some(record::rewrite(header, &opened, &records, rewrite)))
            }
            None if header.records_count == 0 && !self.is_needed_empty(header) => Ok(None),
            Some(_) | None => Ok(Some(batch.clone())),
        }
    }

    /// Returns whether a record stays, and notes an expired tombstone
    /// (`Cleaner.shouldRetainRecord`). Records without a key are dropped.
    fn filter_record(&mut self, header: &Header, record: &Record, records: &Records) -> bool {
        let offset = header.offset_of(record);
        if self.map.latest.is_none_or(|latest| offset > latest) {
            return true;
        }

        let Some(key) = record.key.clone() else { return false };
        let is_latest =
            self.map.latest_of.get(&records.bytes()[key]).is_none_or(|latest| offset >= *latest);
        if !is_latest {
            return false;
        }

        if record.value.is_some() || self.retains_tombstones(header) {
            return true;
        }
        self.tombstones.push(offset);
        false
    }

    /// A tombstone stays until the horizon that an earlier cleaning wrote into its batch (KIP-534).
    fn retains_tombstones(&self, header: &Header) -> bool {
        if let Some(horizon_ms) = self.horizon_by_mtime {
            return self.modified_ms > horizon_ms;
        }
        header.delete_horizon_ms().is_none_or(|horizon_ms| self.wall_clock_ms < horizon_ms)
    }

    /// The remainder of a batch that has lost all its records.
    fn emptied(&self, header: &Header) -> Option<Bytes> {
        if self.is_needed_empty(header) { Some(record::empty(header)) } else { None }
    }

    /// Whether an empty batch must be kept, because it holds a producer's last sequence or the last
    /// cleaned offset.
    fn is_needed_empty(&self, header: &Header) -> bool {
        let is_last_of_producer = match self.last_records.get(&header.producer_id) {
            Some(LastRecord { data_offset: Some(offset), .. }) => header.last_offset() == *offset,
            Some(LastRecord { data_offset: None, epoch }) => {
                header.is_control() && header.producer_epoch == *epoch
            }
            None => false,
        };
        is_last_of_producer || header.last_offset() + 1 == self.round_end
    }
}
