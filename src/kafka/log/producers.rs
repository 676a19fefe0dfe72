//! The producer state of one log (Kafka's `ProducerStateManager`). It holds each producer's epoch
//! and last five batches, so that a leader can detect retries (KIP-98). `<offset>.snapshot` files
//! in Kafka's schema let it outlive those batches.
//!
//! A leader validates batches against this state (`ProducerAppendInfo`), while followers and
//! recovery only update it. It also tracks the open transactions, which determine the last stable
//! offset.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use bytes::{Buf, BufMut};
use faultline_protocol::defect::{Defect, Defects};
use faultline_protocol::{ErrorCode, Offset};
use faultline_world::Disk;
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;

use super::batch::{self, AppendOrigin, Header, NO_PRODUCER_EPOCH, NO_SEQUENCE};
use super::segment::Segment;
use super::transactions::{AbortedTransaction, EndMarker, OpenTransactions};

/// `ProducerStateEntry.NUM_BATCHES_TO_RETAIN`
const BATCHES_MAX: usize = 5;
/// `ProducerSnapshot`, the only version.
const VERSION: i16 = 1;
/// The snapshot's CRC covers everything after the version and the CRC itself.
const CRC_COVERS_FROM: usize = 6;
const SNAPSHOT: &str = "snapshot";

/// The reason a leader rejects a batch of an idempotent producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProducerError {
    /// OUT_OF_ORDER_SEQUENCE_NUMBER: batches before it are missing, or it is older than the last
    /// five.
    #[error("sequence {got} of producer {producer_id} (epoch {epoch}) does not follow {last}")]
    OutOfOrderSequence { producer_id: i64, epoch: i16, last: i32, got: i32 },
    /// INVALID_PRODUCER_EPOCH: the producer has already written with a later epoch (KIP-360).
    #[error("epoch {got} of producer {producer_id} is older than {current}")]
    InvalidEpoch { producer_id: i64, current: i16, got: i16 },
    /// UNKNOWN_PRODUCER_ID: raised before Kafka 2.5 only
    /// ([`Defect::ProducerStateDropsWithRecords`]).
    #[error("nothing is known of producer {producer_id}, and sequence {got} is not its first")]
    UnknownProducerId { producer_id: i64, got: i32 },
    /// INVALID_TXN_STATE: the coordinator has not confirmed that the partition belongs to the
    /// transaction (KIP-890), or a transaction is open and the batch is not of it.
    #[error("a batch of producer {producer_id} does not belong to an open transaction")]
    NotInTransaction { producer_id: i64 },
    /// TRANSACTION_COORDINATOR_FENCED: another coordinator has ended a transaction of this
    /// producer.
    #[error("coordinator epoch {got} of producer {producer_id} is older than {current}")]
    CoordinatorFenced { producer_id: i64, current: i32, got: i32 },
}

impl ProducerError {
    pub fn error_code(self) -> ErrorCode {
        match self {
            ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            ProducerError::UnknownProducerId { .. } => ErrorCode::UnknownProducerId,
            ProducerError::NotInTransaction { .. } => ErrorCode::InvalidTxnState,
            ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

/// The classification of a batch that a leader accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Checked {
    /// The batch is new. After appending it, pass the slot to [`Producers::note_at`].
    Next(ProducerSlot),
    /// The batch repeats one of the last five, so it is in the log already.
    Duplicate(ProducerBatch),
}

/// The index of a producer's entry, which saves a second lookup. `None` for a new producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ProducerSlot(Option<usize>);

/// One batch of a producer (`BatchMetadata`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerBatch {
    pub last_sequence: i32,
    pub last_offset: Offset,
    /// The last offset minus the first, which is also the last sequence minus the first.
    pub offset_delta: i32,
    /// Its largest timestamp.
    pub timestamp: i64,
}

impl ProducerBatch {
    pub fn first_offset(&self) -> Offset {
        self.last_offset + -i64::from(self.offset_delta)
    }

    pub fn first_sequence(&self) -> i32 {
        // Sequences wrap from i32::MAX to 0.
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        if first < 0 { (first + i64::from(i32::MAX) + 1) as i32 } else { first as i32 }
    }
}

/// The origin of a leader's append, with its transaction context.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appender {
    pub origin: AppendOrigin,
    /// From [`Producers::verify`]: the coordinator has confirmed the transaction since.
    pub guard: Option<VerificationGuard>,
    /// `transaction.version` of the producer whose transaction a marker ends.
    pub transaction_version: i16,
}

impl Appender {
    pub const CLIENT: Appender =
        Appender { origin: AppendOrigin::Client, guard: None, transaction_version: 0 };
    pub const COORDINATOR: Appender =
        Appender { origin: AppendOrigin::Coordinator, ..Appender::CLIENT };
    pub const CONTROLLER: Appender =
        Appender { origin: AppendOrigin::Controller, ..Appender::CLIENT };
}

/// Identifies one check with the coordinator that a transaction includes this partition
/// (`VerificationGuard`). It is valid until the transaction's first batch or its marker is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationGuard(u64);

/// A pending verification of a producer's transaction (`VerificationStateEntry`).
#[derive(Debug)]
struct Verification {
    guard: VerificationGuard,
    since_ms: i64,
    lowest_sequence: i32,
    epoch: i16,
    bumps_epoch: bool,
}

/// A producer's last write, as compaction needs it (`LastRecord`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastRecord {
    /// The last offset of its last data batch, or `None` if only a marker is known.
    pub data_offset: Option<Offset>,
    pub epoch: i16,
}

/// One producer (`ProducerStateEntry`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerEntry {
    pub epoch: i16,
    /// The timestamp of the last batch or marker.
    pub last_timestamp: i64,
    /// Oldest first; one at most after a load from a snapshot.
    pub batches: VecDeque<ProducerBatch>,
    /// The coordinator epoch of the last marker, or -1 if there was none.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub transaction: Option<Offset>,
}

impl ProducerEntry {
    /// The timestamp of its last data batch.
    fn last_data_timestamp(&self) -> i64 {
        self.batches.back().map_or(batch::NO_TIMESTAMP, |batch| batch.timestamp)
    }

    /// Whether all of its batches lie below `log_start`.
    fn is_below(&self, log_start: Offset) -> bool {
        self.batches.back().is_some_and(|batch| batch.last_offset < log_start)
    }

    fn new(epoch: i16) -> ProducerEntry {
        ProducerEntry {
            epoch,
            last_timestamp: batch::NO_TIMESTAMP,
            batches: VecDeque::new(),
            coordinator_epoch: -1,
            transaction: None,
        }
    }

    /// The batch that this one repeats, if it is one of the last five (`findDuplicateBatch`).
    pub fn duplicate_of(&self, header: &Header) -> Option<ProducerBatch> {
        let repeats = |batch: &&ProducerBatch| {
            header.producer_epoch == self.epoch
                && batch.first_sequence() == header.base_sequence
                && batch.offset_delta == header.last_offset_delta
        };
        self.batches.iter().find(repeats).copied()
    }

    /// `ProducerAppendInfo.checkProducerEpoch` and `checkSequence`, for a batch of a client that is
    /// no duplicate.
    fn check(&self, header: &Header) -> Result<(), ProducerError> {
        let Header { producer_id, producer_epoch: epoch, base_sequence: got, .. } = *header;
        if epoch < self.epoch {
            return Err(ProducerError::InvalidEpoch {
                producer_id,
                current: self.epoch,
                got: epoch,
            });
        }
        let last = self
            .batches
            .back()
            .filter(|_| epoch == self.epoch)
            .map_or(NO_SEQUENCE, |batch| batch.last_sequence);
        // A new epoch begins at 0. Sequences wrap from i32::MAX to 0.
        let follows = if last == i32::MAX { got == 0 } else { got == last + 1 };
        if !follows && self.epoch != NO_PRODUCER_EPOCH {
            return Err(ProducerError::OutOfOrderSequence { producer_id, epoch, last, got });
        }
        Ok(())
    }

    /// `ProducerAppendInfo.checkProducerEpoch` and `checkCoordinatorEpoch`, for a marker. Under
    /// `transaction.version` 2 each transaction has an epoch of its own, and its marker a greater
    /// one, unless it is repeated (KIP-1228).
    fn check_marker(
        &self,
        header: &Header,
        marker: EndMarker,
        transaction_version: i16,
        defects: Defects,
    ) -> Result<(), ProducerError> {
        let Header { producer_id, producer_epoch: got, .. } = *header;
        let is_repeated = got == self.epoch
            && (self.transaction.is_none() || got == i16::MAX)
            && !defects.has(Defect::StrictMarkerEpoch);
        if got < self.epoch || (transaction_version >= 2 && got == self.epoch && !is_repeated) {
            return Err(ProducerError::InvalidEpoch { producer_id, current: self.epoch, got });
        }
        let (current, got) = (self.coordinator_epoch, marker.coordinator_epoch);
        if got < current {
            return Err(ProducerError::CoordinatorFenced { producer_id, current, got });
        }
        Ok(())
    }

    /// Whether a transaction of this epoch has written here already.
    fn has_transaction(&self, epoch: i16) -> bool {
        self.transaction.is_some() && self.epoch == epoch
    }

    fn note(&mut self, header: &Header) {
        if header.producer_epoch != self.epoch {
            self.epoch = header.producer_epoch;
            self.batches.clear();
        }
        self.last_timestamp = header.max_timestamp;
        if header.is_control() {
            return;
        }
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(ProducerBatch {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        assert!(self.batches.len() <= BATCHES_MAX);
    }
}

/// By producer id, in the order of first appearance.
type Entries = IndexMap<i64, ProducerEntry, FxBuildHasher>;

/// The producers of one log, and the snapshots that it has on disk.
#[derive(Debug, Default)]
pub struct Producers {
    entries: Entries,
    snapshots: BTreeSet<i64>,
    open: OpenTransactions,
    verifications: BTreeMap<i64, Verification>,
    last_guard: u64,
}

impl Producers {
    /// Takes over the state of another log with the same records, but keeps this log's list of
    /// snapshots.
    pub(super) fn inherit(&mut self, other: Producers) {
        *self = Producers { snapshots: std::mem::take(&mut self.snapshots), ..other };
    }

    pub fn get(&self, producer_id: i64) -> Option<&ProducerEntry> {
        self.entries.get(&producer_id)
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Every producer that is known, with its id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &ProducerEntry)> {
        self.entries.iter().map(|(id, entry)| (*id, entry))
    }

    /// `lastRecordsOfActiveProducers`
    pub(super) fn last_records(&self) -> BTreeMap<i64, LastRecord> {
        let last = |(id, entry): (&i64, &ProducerEntry)| {
            let data_offset = entry.batches.back().map(|batch| batch.last_offset);
            (*id, LastRecord { data_offset, epoch: entry.epoch })
        };
        self.entries.iter().map(last).collect()
    }

    /// The start of the first transaction that is open, or whose marker is not committed yet.
    pub(super) fn first_unstable_offset(&self) -> Option<Offset> {
        self.open.first_unstable_offset()
    }

    pub(super) fn on_high_watermark(&mut self, offset: Offset) {
        self.open.on_high_watermark(offset);
    }

    /// Asks for a guard before the first batch of a transaction is appended
    /// (`maybeStartTransactionVerification`). `None`: the transaction has written here already.
    /// `bumps_epoch`: the producer has `transaction.version` 2.
    pub fn verify(
        &mut self,
        (producer_id, epoch): (i64, i16),
        sequence: i32,
        bumps_epoch: bool,
        wall_clock_ms: i64,
    ) -> Result<Option<VerificationGuard>, ProducerError> {
        if let Some(entry) = self.entries.get(&producer_id) {
            if epoch < entry.epoch {
                return Err(ProducerError::InvalidEpoch {
                    producer_id,
                    current: entry.epoch,
                    got: epoch,
                });
            }
            if entry.has_transaction(epoch) {
                return Ok(None);
            }
        }
        let last_guard = &mut self.last_guard;
        let verification = self.verifications.entry(producer_id).or_insert_with(|| {
            *last_guard += 1;
            let (guard, since_ms) = (VerificationGuard(*last_guard), wall_clock_ms);
            Verification { guard, since_ms, lowest_sequence: sequence, epoch, bumps_epoch }
        });
        if epoch > verification.epoch
            || (epoch == verification.epoch && sequence < verification.lowest_sequence)
        {
            (verification.epoch, verification.lowest_sequence) = (epoch, sequence);
        }
        Ok(Some(verification.guard))
    }

    /// Checks that a batch is consistent with its producer's transaction state. `verifies` is
    /// `transaction.partition.verification.enable`.
    fn check_transaction(
        &self,
        header: &Header,
        guard: Option<VerificationGuard>,
        verifies: bool,
        defects: Defects,
    ) -> Result<(), ProducerError> {
        let Header { producer_id, producer_epoch: epoch, base_sequence: got, .. } = *header;
        let entry = self.entries.get(&producer_id);
        if !header.is_transactional() {
            let is_open = entry.is_some_and(|entry| entry.transaction.is_some());
            return if is_open {
                Err(ProducerError::NotInTransaction { producer_id })
            } else {
                Ok(())
            };
        }
        if entry.is_some_and(|entry| entry.has_transaction(epoch)) {
            return Ok(());
        }
        if let Some(entry) = entry.filter(|entry| epoch < entry.epoch) {
            return Err(ProducerError::InvalidEpoch {
                producer_id,
                current: entry.epoch,
                got: epoch,
            });
        }
        let verification = self.verifications.get(&producer_id);
        let is_stale = verification.map(|verification| verification.guard) != guard
            && !defects.has(Defect::AppendWithStaleVerification);
        if verifies && (guard.is_none() || is_stale) {
            return Err(ProducerError::NotInTransaction { producer_id });
        }
        let Some(verification) = verification.filter(|_| got >= 0) else { return Ok(()) };
        // An earlier batch is being retried, and this one must not overtake it.
        let is_first = entry.is_none_or(|entry| entry.batches.is_empty());
        if got > verification.lowest_sequence || (verification.bumps_epoch && got != 0 && is_first)
        {
            let last = verification.lowest_sequence;
            return Err(ProducerError::OutOfOrderSequence { producer_id, epoch, last, got });
        }
        Ok(())
    }

    /// Whether a coordinator may append a batch with a producer id: offsets of a transaction, or
    /// the marker of one.
    pub(super) fn check_coordinator(
        &self,
        header: &Header,
        marker: Option<EndMarker>,
        appender: Appender,
        verifies: bool,
        defects: Defects,
    ) -> Result<(), ProducerError> {
        let entry = self.entries.get(&header.producer_id);
        match (marker, entry) {
            (Some(marker), Some(entry)) => {
                entry.check_marker(header, marker, appender.transaction_version, defects)
            }
            (Some(_), None) => Ok(()),
            (None, _) => {
                let header = Header { base_sequence: NO_SEQUENCE, ..*header };
                self.check_transaction(&header, appender.guard, verifies, defects)
            }
        }
    }

    /// Checks a client's batch that has a producer id
    /// (`UnifiedLog.analyzeAndValidateProducerState`). An unknown producer may start at any
    /// sequence, because its state may have expired.
    pub(super) fn check(
        &self,
        header: &Header,
        guard: Option<VerificationGuard>,
        verifies: bool,
        defects: Defects,
    ) -> Result<Checked, ProducerError> {
        let Some((slot, _, entry)) = self.entries.get_full(&header.producer_id) else {
            if header.is_transactional() {
                self.check_transaction(header, guard, verifies, defects)?;
            }
            if header.base_sequence != 0 && defects.has(Defect::ProducerStateDropsWithRecords) {
                let Header { producer_id, base_sequence: got, .. } = *header;
                return Err(ProducerError::UnknownProducerId { producer_id, got });
            }
            return Ok(Checked::Next(ProducerSlot(None)));
        };
        if let Some(batch) =
            entry.duplicate_of(header).filter(|_| !defects.has(Defect::NoDuplicateDetection))
        {
            return Ok(Checked::Duplicate(batch));
        }
        if header.is_transactional() {
            self.check_transaction(header, guard, verifies, defects)?;
        }
        entry.check(header)?;
        if entry.transaction.is_some() && !header.is_transactional() {
            return Err(ProducerError::NotInTransaction { producer_id: header.producer_id });
        }
        Ok(Checked::Next(ProducerSlot(Some(slot))))
    }

    /// Records an appended batch that has a producer id. Returns the transaction that it aborts, if
    /// any.
    pub(super) fn note(
        &mut self,
        header: &Header,
        marker: Option<EndMarker>,
    ) -> Option<AbortedTransaction> {
        let entry = self.entries.entry(header.producer_id);
        let entry = entry.or_insert_with(|| ProducerEntry::new(header.producer_epoch));
        entry.note(header);
        if !header.is_transactional() {
            return None;
        }
        // The transaction has now written here or ended, so its verification is obsolete. Under
        // `transaction.version` 2 a marker has the epoch of the next transaction, whose
        // verification may have begun already (KAFKA-18654).
        let is_of_next = |of: &Verification| {
            marker.is_some() && of.bumps_epoch && of.epoch == header.producer_epoch
        };
        if !self.verifications.get(&header.producer_id).is_some_and(is_of_next) {
            self.verifications.remove(&header.producer_id);
        }
        let Some(marker) = marker else {
            if entry.transaction.is_none() && !header.is_control() {
                entry.transaction = Some(header.base_offset);
                self.open.begin(header.base_offset, header.producer_id);
            }
            return None;
        };
        entry.coordinator_epoch = marker.coordinator_epoch;
        let (first_offset, last_offset) = (entry.transaction.take()?, header.last_offset());
        let last_stable_offset = self.open.end(first_offset, last_offset);
        let producer_id = header.producer_id;
        let aborted =
            AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset };
        (!marker.is_commit).then_some(aborted)
    }

    /// Like [`Producers::note`], with the slot from the check that directly preceded the append.
    pub(super) fn note_at(&mut self, ProducerSlot(slot): ProducerSlot, header: &Header) {
        let slot = slot.filter(|_| !header.is_transactional());
        match slot.and_then(|slot| self.entries.get_index_mut(slot)) {
            Some((producer_id, entry)) => {
                assert!(*producer_id == header.producer_id, "the slot is that of the check");
                assert!(header.producer_epoch >= entry.epoch, "a leader has refused older epochs");
                entry.note(header);
            }
            None => {
                self.note(header, None);
            }
        }
    }

    /// Removes and returns the producers whose last batch or marker is `expiration_ms` old
    /// (`removeExpiredProducers`).
    pub(super) fn remove_expired(
        &mut self,
        wall_clock_ms: i64,
        expiration_ms: i64,
        defects: Defects,
    ) -> Vec<i64> {
        let is_over = |since: i64| wall_clock_ms.saturating_sub(since) >= expiration_ms;
        self.verifications.retain(|_, verification| !is_over(verification.since_ms));
        let is_expired = |entry: &ProducerEntry| {
            let ignores_markers = || {
                is_over(entry.last_data_timestamp()) && defects.has(Defect::ExpiryIgnoresMarkers)
            };
            entry.transaction.is_none() && (is_over(entry.last_timestamp) || ignores_markers())
        };
        let expired: Vec<i64> =
            self.entries.iter().filter(|(_, entry)| is_expired(entry)).map(|(id, _)| *id).collect();
        if !expired.is_empty() {
            self.entries.retain(|_, entry| !is_expired(entry));
        }
        expired
    }

    /// Removes the producers whose batches all lie below the log start, as Kafka did before 2.5
    /// (KIP-360).
    pub(super) fn remove_below(&mut self, log_start: Offset) {
        self.entries.retain(|_, entry| !entry.is_below(log_start));
    }

    /// Whether [`Producers::remove_below`] would remove any producer.
    pub(super) fn any_below(&self, log_start: Offset) -> bool {
        self.entries.values().any(|entry| entry.is_below(log_start))
    }

    /// The state at the end of a log that has just been loaded. A snapshot beyond its end, or that
    /// cannot be read, is removed.
    pub(super) fn load(
        disk: &Disk,
        dir: &str,
        segments: &[Segment],
        end: Offset,
    ) -> io::Result<Producers> {
        let mut producers = Producers::default();
        let names = disk.read_dir(dir)?;
        producers.snapshots = names
            .iter()
            .filter_map(|name| super::segment::base_offset(name, SNAPSHOT))
            .map(|o| o.0)
            .collect();
        if producers.rebuild(disk, dir, segments, end)? {
            disk.sync_dir(dir)?;
        }
        Ok(producers)
    }

    /// Rebuilds the state at `end` from the latest snapshot and the batches after it
    /// (`UnifiedLog.rebuildProducerState`). If this returns true, it removed snapshots, and the
    /// caller must sync the directory so that they cannot reappear.
    pub(super) fn rebuild(
        &mut self,
        disk: &Disk,
        dir: &str,
        segments: &[Segment],
        end: Offset,
    ) -> io::Result<bool> {
        let before = self.snapshots.len();
        for beyond in self.snapshots.split_off(&end.0.saturating_add(1)) {
            remove(disk, dir, beyond)?;
        }
        self.forget();
        let mut from = Offset::ZERO;
        while let Some(&latest) = self.snapshots.last() {
            if let Some(entries) = read(disk, dir, latest)? {
                self.begin_with(entries);
                from = Offset(latest);
                break;
            }
            self.snapshots.remove(&latest);
            remove(disk, dir, latest)?;
        }
        for segment in segments {
            segment.producers_from(from, |header, marker| {
                self.note(header, marker);
            })?;
        }
        Ok(self.snapshots.len() < before)
    }

    fn forget(&mut self) {
        self.entries.clear();
        self.open = OpenTransactions::default();
    }

    /// Takes the state from a snapshot.
    fn begin_with(&mut self, entries: Entries) {
        for (id, entry) in &entries {
            if let Some(first_offset) = entry.transaction {
                self.open.begin(first_offset, *id);
            }
        }
        self.entries = entries;
    }

    /// Forgets everything (`truncateFullyAndStartAt`).
    pub(super) fn clear(&mut self, disk: &Disk, dir: &str) -> io::Result<()> {
        self.forget();
        self.remove_snapshots(disk, dir, Offset(i64::MAX))
    }

    /// Removes the snapshots of deleted segments, those below `end`.
    pub(super) fn remove_snapshots(
        &mut self,
        disk: &Disk,
        dir: &str,
        end: Offset,
    ) -> io::Result<()> {
        while let Some(first) = self.snapshots.first().copied().filter(|first| *first < end.0) {
            self.snapshots.remove(&first);
            remove(disk, dir, first)?;
        }
        Ok(())
    }

    /// Writes a snapshot at the log's `end`, unless it exists or would be empty, and returns
    /// whether it did. The content is durable when this returns, but the directory entry is not.
    pub(super) fn take_snapshot(
        &mut self,
        disk: &Disk,
        dir: &str,
        end: Offset,
    ) -> io::Result<bool> {
        assert!(
            self.snapshots.last().is_none_or(|last| *last <= end.0),
            "a truncation removes later snapshots"
        );
        if self.entries.is_empty() || !self.snapshots.insert(end.0) {
            return Ok(false);
        }
        let mut file = disk.create(&path(dir, end.0))?;
        file.append(&encode(&self.entries))?;
        file.sync()?;
        Ok(true)
    }
}

/// Fills the indexes of aborted transactions of the segments from `first` on, which are empty
/// (`LogSegment.recover`).
pub(super) fn index_aborted(
    disk: &Disk,
    dir: &str,
    segments: &mut [Segment],
    first: usize,
) -> io::Result<()> {
    let mut producers = Producers::default();
    let (start, names) = (segments[first].base_offset(), disk.read_dir(dir)?);
    let mut snapshots: Vec<Offset> =
        names.iter().filter_map(|n| super::segment::base_offset(n, SNAPSHOT)).collect();
    snapshots.sort();
    let mut from = Offset::ZERO;
    for snapshot in snapshots.into_iter().rev().filter(|snapshot| *snapshot <= start) {
        if let Some(entries) = read(disk, dir, snapshot.0)? {
            producers.begin_with(entries);
            from = snapshot;
            break;
        }
    }
    for (at, segment) in segments.iter_mut().enumerate() {
        let mut aborted = Vec::new();
        segment.producers_from(from, |header, marker| {
            aborted.extend(producers.note(header, marker))
        })?;
        for transaction in aborted.iter().filter(|_| at >= first) {
            segment.index_aborted(disk, transaction)?;
        }
    }
    Ok(())
}

fn path(dir: &str, offset: i64) -> String {
    format!("{dir}/{offset:020}.{SNAPSHOT}")
}

fn remove(disk: &Disk, dir: &str, offset: i64) -> io::Result<()> {
    super::remove_if_exists(disk, &path(dir, offset))
}

fn read(disk: &Disk, dir: &str, offset: i64) -> io::Result<Option<Entries>> {
    let file = disk.open(&path(dir, offset))?;
    Ok(decode(&file.read_at(0, file.len() as usize)?))
}

fn encode(entries: &Entries) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_i16(VERSION);
    out.put_u32(0);
    out.put_i32(entries.len() as i32);
    for (
        producer_id,
        ProducerEntry { epoch, last_timestamp, batches, coordinator_epoch, transaction },
    ) in entries
    {
        let last = batches.back();
        out.put_i64(*producer_id);
        out.put_i16(*epoch);
        out.put_i32(last.map_or(-1, |batch| batch.last_sequence));
        out.put_i64(last.map_or(-1, |batch| batch.last_offset.0));
        out.put_i32(last.map_or(0, |batch| batch.offset_delta));
        out.put_i64(*last_timestamp);
        out.put_i32(*coordinator_epoch);
        out.put_i64(transaction.map_or(-1, |first_offset| first_offset.0));
    }
    let crc = batch::crc32c(&out[CRC_COVERS_FROM..]);
    out[2..CRC_COVERS_FROM].copy_from_slice(&crc.to_be_bytes());
    out
}

/// `None` if it is not what [`encode`] wrote.
fn decode(bytes: &[u8]) -> Option<Entries> {
    let mut rest = bytes;
    if rest.try_get_i16().ok()? != VERSION
        || rest.try_get_u32().ok()? != batch::crc32c(bytes.get(CRC_COVERS_FROM..)?)
    {
        return None;
    }
    let mut entries = Entries::default();
    for _ in 0..rest.try_get_i32().ok()? {
        let (producer_id, epoch) = (rest.try_get_i64().ok()?, rest.try_get_i16().ok()?);
        let (last_sequence, last_offset) =
            (rest.try_get_i32().ok()?, Offset(rest.try_get_i64().ok()?));
        let (offset_delta, timestamp) = (rest.try_get_i32().ok()?, rest.try_get_i64().ok()?);
        let (coordinator_epoch, transaction) =
            (rest.try_get_i32().ok()?, Offset(rest.try_get_i64().ok()?));
        let transaction = (transaction >= Offset::ZERO).then_some(transaction);
        let batch = ProducerBatch { last_sequence, last_offset, offset_delta, timestamp };
        let batches = if last_offset >= Offset::ZERO { [batch].into() } else { VecDeque::new() };
        let entry = ProducerEntry {
            epoch,
            last_timestamp: timestamp,
            batches,
            coordinator_epoch,
            transaction,
        };
        entries.insert(producer_id, entry);
    }
    rest.is_empty().then_some(entries)
}

#[cfg(test)]
mod tests {
    use faultline_protocol::observe::LogStartReason;
    use faultline_protocol::{BrokerEpoch, LeaderEpoch};
    use faultline_world::Time;

    use super::*;
    use crate::testing::*;
    use crate::{AppendError, Log, LogConfig};

    fn append(log: &mut Log, producer_id: i64, epoch: i16, sequence: i32, count: usize) {
        let plain = batch_of(count, 100, 1_000);
        let header = Header {
            producer_id,
            producer_epoch: epoch,
            base_sequence: sequence,
            ..Header::parse(&plain).unwrap()
        };
        let batch = batch::encode(&header, &plain[batch::HEADER_BYTES..]);
        log.append_from_client(&batch, LeaderEpoch(1), 0).unwrap();
    }

    fn sequences(log: &Log, producer_id: i64) -> Vec<(i32, i32, i64)> {
        let batches = log.producers().get(producer_id).map(|entry| &entry.batches);
        let of = |batch: &ProducerBatch| {
            (batch.first_sequence(), batch.last_sequence, batch.last_offset.0)
        };
        batches.into_iter().flatten().map(of).collect()
    }

    fn snapshots(disk: &Disk) -> Vec<String> {
        disk.read_dir("data/orders-0")
            .unwrap()
            .into_iter()
            .filter(|name| name.ends_with(SNAPSHOT))
            .collect()
    }

    #[test]
    fn the_last_five_batches_of_each_producer_are_known() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &LogConfig::default());
            for at in 0..7 {
                append(&mut log, 42, 3, 2 * at, 2);
            }
            append(&mut log, 43, 0, i32::MAX, 2);
            assert_eq!(
                sequences(&log, 42),
                [(4, 5, 5), (6, 7, 7), (8, 9, 9), (10, 11, 11), (12, 13, 13)]
            );
            assert_eq!(sequences(&log, 43), [(i32::MAX, 0, 15)], "sequences wrap");
            let entry = log.producers().get(42).unwrap();
            let retry = |producer_epoch, base_sequence, last_offset_delta| {
                let plain = Header::parse(&batch_of(2, 1, 0)).unwrap();
                entry.duplicate_of(&Header {
                    producer_epoch,
                    base_sequence,
                    last_offset_delta,
                    ..plain
                })
            };
            assert_eq!(retry(3, 6, 1).map(|batch| batch.last_offset), Some(Offset(7)));
            assert_eq!((retry(3, 2, 1), retry(4, 6, 1), retry(3, 6, 0)), (None, None, None));
            append(&mut log, 42, 4, 0, 1);
            assert_eq!(sequences(&log, 42), [(0, 0, 16)], "a new epoch begins anew");
        });
    }

    fn try_append(
        log: &mut Log,
        producer_id: i64,
        epoch: i16,
        sequence: i32,
        count: usize,
    ) -> Result<i64, AppendError> {
        let plain = batch_of(count, 100, 1_000);
        let header = Header {
            producer_id,
            producer_epoch: epoch,
            base_sequence: sequence,
            ..Header::parse(&plain).unwrap()
        };
        let batch = batch::encode(&header, &plain[batch::HEADER_BYTES..]);
        log.append_from_client(&batch, LeaderEpoch(1), 0).map(|appended| appended.base_offset.0)
    }

    fn refusal(result: Result<i64, AppendError>) -> ErrorCode {
        match result.unwrap_err() {
            AppendError::Producer(error) => error.error_code(),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn a_retry_of_one_of_the_last_five_batches_gets_its_old_offset_and_appends_nothing() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &LogConfig::default());
            for at in 0..7 {
                append(&mut log, 42, 0, 2 * at, 2);
            }
            let end = log.log_end();
            for at in 2..7 {
                assert_eq!(try_append(&mut log, 42, 0, 2 * at, 2).unwrap(), i64::from(2 * at));
            }
            assert_eq!(log.log_end(), end);
            let older = try_append(&mut log, 42, 0, 2, 2);
            assert_eq!(
                refusal(older),
                ErrorCode::OutOfOrderSequenceNumber,
                "the sixth last is not known any more"
            );
        });
    }

    #[test]
    fn a_leader_takes_only_the_next_sequence_of_an_epoch_that_is_not_over() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &LogConfig::default());
            append(&mut log, 42, 3, 0, 5);
            for (epoch, sequence, code) in [
                (3, 6, ErrorCode::OutOfOrderSequenceNumber),
                (3, 4, ErrorCode::OutOfOrderSequenceNumber),
                (2, 5, ErrorCode::InvalidProducerEpoch),
                (2, 0, ErrorCode::InvalidProducerEpoch),
                (4, 5, ErrorCode::OutOfOrderSequenceNumber),
            ] {
                assert_eq!(
                    refusal(try_append(&mut log, 42, epoch, sequence, 1)),
                    code,
                    "{epoch}/{sequence}"
                );
            }
            assert_eq!(try_append(&mut log, 42, 3, 5, 1).unwrap(), 5);
            assert_eq!(try_append(&mut log, 42, 4, 0, 1).unwrap(), 6, "a new epoch begins at 0");
            assert_eq!(refusal(try_append(&mut log, 42, 3, 6, 1)), ErrorCode::InvalidProducerEpoch);
            assert_eq!(
                try_append(&mut log, 43, 0, 77, 1).unwrap(),
                7,
                "of who is not known any sequence is taken"
            );
            append(&mut log, 44, 0, i32::MAX, 1);
            assert_eq!(try_append(&mut log, 44, 0, 0, 1).unwrap(), 9, "sequences wrap");
        });
    }

    #[test]
    fn a_follower_takes_what_its_leader_sends_unchecked() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &LogConfig::default());
            append(&mut log, 42, 3, 0, 1);
            let plain = batch_of(1, 100, 1_000);
            let header = Header {
                base_offset: Offset(1),
                producer_id: 42,
                producer_epoch: 3,
                base_sequence: 9,
                ..Header::parse(&plain).unwrap()
            };
            log.append_as_follower(&batch::encode(&header, &plain[batch::HEADER_BYTES..]), 0)
                .unwrap();
            assert_eq!(sequences(&log, 42), [(0, 0, 0), (9, 9, 1)]);
        });
    }

    #[test]
    fn a_producer_whose_last_batch_is_old_is_forgotten_and_may_repeat_itself() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &LogConfig::default());
            append(&mut log, 42, 0, 0, 1);
            log.remove_expired_producers(1_000 + 59_999, 60_000);
            assert_eq!(try_append(&mut log, 42, 0, 0, 1).unwrap(), 0);
            log.remove_expired_producers(1_000 + 60_000, 60_000);
            assert!(log.producers().is_empty());
            assert_eq!(
                try_append(&mut log, 42, 0, 0, 1).unwrap(),
                1,
                "a duplicate that nobody can tell"
            );
        });
    }

    #[test]
    fn state_outlives_its_records_unless_the_defect_takes_it_with_them() {
        for (defects, response) in [
            (Defects::NONE, Ok(1)),
            (
                Defects::NONE.with(Defect::ProducerStateDropsWithRecords),
                Err(ErrorCode::UnknownProducerId),
            ),
        ] {
            Machine::run(|machine| async move {
                let (_, mut log) =
                    create(&machine.disk(), &LogConfig { defects, ..LogConfig::default() });
                append(&mut log, 42, 0, 0, 1);
                append(&mut log, 42, 0, 1, 1);
                let last = log.log_end();
                log.set_high_watermark(last);
                log.increment_log_start(last, LogStartReason::DeleteRecords).unwrap();
                assert_eq!(
                    try_append(&mut log, 42, 0, 1, 1).map_err(|e| refusal(Err(e))),
                    response
                );
            });
        }
    }

    #[test]
    fn producers_outlive_a_crash_and_a_truncation_takes_them_back() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &small_segments());
            for at in 0..7 {
                append(&mut log, 42, 0, at, 1);
            }
            let before = sequences(&log, 42);
            assert_eq!(snapshots(&machine.disk()).len(), 3, "one for each roll");
            let disk = machine.kill().await;
            let (_, mut log, _) = reopen(&disk, &small_segments());
            assert_eq!(
                sequences(&log, 42),
                before[before.len() - 2..],
                "the snapshot holds one batch"
            );
            log.truncate_to(Offset(3)).unwrap();
            assert_eq!(sequences(&log, 42), [(1, 1, 1), (2, 2, 2)]);
            assert_eq!(snapshots(&disk), ["00000000000000000002.snapshot"]);
            log.truncate_fully_and_start_at(Offset(0)).unwrap();
            assert!(sequences(&log, 42).is_empty() && snapshots(&disk).is_empty());
        });
    }

    #[test]
    fn a_producer_outlives_its_batches_through_the_snapshot_of_an_orderly_stop() {
        Machine::run(|machine| async move {
            let config = LogConfig { retention_bytes: 0, ..small_segments() };
            let (mut directory, mut log) = create(&machine.disk(), &config);
            append(&mut log, 42, 0, 0, 1);
            log.set_high_watermark(Offset(1));
            let moves = log.delete_old_segments(Time::ZERO, 0).unwrap();
            assert_eq!(moves[0].reason, LogStartReason::RetentionSize);
            assert!(log.batches().is_empty());
            directory.close([(&orders(), &mut log)].into_iter(), BrokerEpoch(1)).unwrap();
            let (_, log, _) = reopen(&machine.lose_power().await, &config);
            assert_eq!(sequences(&log, 42), [(0, 0, 0)]);
        });
    }

    #[test]
    fn a_rotten_snapshot_is_dropped_and_the_batches_are_asked() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &small_segments());
            for at in 0..3 {
                append(&mut log, 42, 0, at, 1);
            }
            let before = sequences(&log, 42);
            let disk = machine.kill().await;
            flip_bit(&disk, "data/orders-0/00000000000000000002.snapshot", 20);
            let (_, log, _) = reopen(&disk, &small_segments());
            assert_eq!(sequences(&log, 42), before);
            assert!(snapshots(&disk).is_empty());
        });
    }

    #[test]
    fn a_snapshot_has_kafkas_layout() {
        let batch = ProducerBatch {
            last_sequence: 7,
            last_offset: Offset(99),
            offset_delta: 2,
            timestamp: 5,
        };
        let transaction = Some(Offset(97));
        let entry = ProducerEntry {
            epoch: 3,
            last_timestamp: 5,
            batches: [batch].into(),
            coordinator_epoch: 2,
            transaction,
        };
        let entries = Entries::from_iter([(42, entry)]);
        let bytes = encode(&entries);
        assert_eq!(bytes[..2], [0, 1]);
        assert_eq!(bytes[6..10], [0, 0, 0, 1]);
        assert_eq!(bytes.len(), 10 + 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8);
        assert_eq!(decode(&bytes), Some(entries));
        assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
    }

    #[test]
    fn without_producer_ids_nothing_is_written() {
        Machine::run(|machine| async move {
            let (_, mut log) = create(&machine.disk(), &small_segments());
            for _ in 0..5 {
                super::super::testing::append(&mut log, 1, 1);
            }
            assert!(snapshots(&machine.disk()).is_empty());
        });
    }
}
