//! One partition's log (Kafka's `UnifiedLog` and `LocalLog`): appends, reads, truncation and
//! flushes.
//!
//! A log must not be used after an I/O error. As in Kafka, the caller takes the whole log directory
//! offline, and recovery repairs it at the next start.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use faultline_protocol::defect::Defect;
use faultline_protocol::observe::{BatchInfo, Batches, Sequences};
use faultline_protocol::{LeaderEpoch, Offset};
use faultline_world::{BytesList, Disk};

use super::batch::{self, AppendOrigin, BatchError, HEADER_BYTES, Header, NO_TIMESTAMP};
use super::config::{LogConfig, TimestampType};
use super::epoch_cache::EpochCache;
use super::producers::{Appender, Checked, ProducerBatch, ProducerError, ProducerSlot, Producers};
use super::record::Records;
use super::retention::DeletedFile;
use super::segment::{RollParams, Segment, Stored};
use super::transactions::{AbortedTransaction, EndMarker};
use super::{invalid_data, validate};

/// The result of an append.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Appended {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// Empty for an idempotent producer's duplicate. The offsets are then those of the original
    /// batch.
    pub batches: Batches,
    /// The producer's id, epoch and sequences, if a leader appended a batch of an idempotent
    /// producer.
    pub sequences: Option<Sequences>,
    /// The new recovery point, if this append caused a flush through `flush.messages` or a segment
    /// roll.
    pub flushed_to: Option<Offset>,
    /// The timestamp that the records received, if the topic uses LogAppendTime.
    pub log_append_time: Option<i64>,
}

impl Appended {
    /// The result of an append that wrote no batch.
    fn nothing(base_offset: Offset, last_offset: Offset) -> Appended {
        let batches = Batches::new();
        Appended {
            base_offset,
            last_offset,
            batches,
            sequences: None,
            flushed_to: None,
            log_append_time: None,
        }
    }
}

/// The reason an append failed. Only `Io` leaves the log unusable.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error(transparent)]
    Batch(#[from] super::batch::BatchError),
    /// MESSAGE_TOO_LARGE: larger than `max.message.bytes`.
    #[error("{bytes} bytes of records exceed the limit of {bytes_max}")]
    TooLarge { bytes: u64, bytes_max: u64 },
    /// RECORD_LIST_TOO_LARGE: larger than `segment.bytes`.
    #[error("{bytes} bytes of records exceed a segment's {bytes_max}")]
    BeyondSegment { bytes: u64, bytes_max: u64 },
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// A follower received batches that do not continue its log.
    #[error("offset {got} does not follow log end {log_end}")]
    OutOfOrder { got: Offset, log_end: Offset },
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// OFFSET_OUT_OF_RANGE
    #[error("offset {offset} is outside [{log_start}, {log_end}]")]
    OutOfRange { offset: Offset, log_start: Offset, log_end: Offset },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The result of loading a log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveryReport {
    /// The log was closed cleanly, so no recovery was needed.
    pub clean: bool,
    /// The truncated or removed ranges, in order.
    pub dropped: Vec<Dropped>,
    /// Every batch that the log holds now, in order.
    pub batches: Vec<BatchInfo>,
    /// The range of an interrupted compaction that loading completed.
    pub finished_swap: Option<super::cleaner::Rewritten>,
}

impl RecoveryReport {
    pub fn dropped_bytes(&self) -> u64 {
        self.dropped.iter().map(|dropped| dropped.bytes).sum()
    }
}

/// Bytes of one segment that recovery dropped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dropped {
    /// Base offset of the segment.
    pub segment: Offset,
    /// The position in the file from which all bytes were dropped.
    pub position: u64,
    pub bytes: u64,
    pub reason: DropReason,
}

/// The reason recovery dropped bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropReason {
    /// No whole and valid batch begins there.
    Corrupt,
    /// An earlier segment was truncated, so this one would leave a gap.
    BehindCorruption,
    /// The segment before it has these offsets.
    Overlap,
    /// The log starts beyond its end (`deleteSegmentsIfLogStartGreaterThanLogEnd`).
    BelowLogStart,
}

impl std::fmt::Display for DropReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            DropReason::Corrupt => "no valid batch begins there",
            DropReason::BehindCorruption => "the segment before it was cut",
            DropReason::Overlap => "the segment before it has these offsets",
            DropReason::BelowLogStart => "the log starts beyond its end",
        })
    }
}

/// The log of one partition. Its offsets are in order, see `assert_offsets`.
pub struct Log {
    pub(super) disk: Disk,
    /// Path of the log's directory.
    pub(super) dir: String,
    pub(super) config: LogConfig,
    /// Ordered by base offset and never empty. The last one is active, and the unflushed ones come
    /// last.
    pub(super) segments: Vec<Segment>,
    /// A segment file was created or removed, and the directory not synced since.
    pub(super) entries_unsynced: bool,
    pub(super) log_start: Offset,
    pub(super) log_end: Offset,
    pub(super) high_watermark: Offset,
    pub(super) recovery_point: Offset,
    /// The wall-clock time of the last flush, or of the first append since the log was opened.
    pub(super) flushed_ms: Option<i64>,
    pub(super) epochs: EpochCache,
    /// Files of deleted segments that are still on the disk.
    pub(super) deleted_files: Vec<DeletedFile>,
    pub(super) producers: Producers,
    /// The batches of the current append. The vector is reused to avoid allocations.
    pub(super) staged: Vec<Stored>,
    /// The staged headers that update producer state: a follower's batches with a producer id, or a
    /// leader's marker.
    pub(super) staged_producers: Vec<(Header, Option<EndMarker>)>,
}

impl Log {
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Sets a follower's high watermark and returns the new value. It is clamped to the log's
    /// range, because the leader's may lie outside it (`UnifiedLog.updateHighWatermark`).
    #[inline]
    pub fn set_high_watermark(&mut self, offset: Offset) -> Offset {
        self.high_watermark = offset.clamp(self.log_start, self.log_end);
        self.producers.on_high_watermark(self.high_watermark);
        self.high_watermark
    }

    /// The limit for `read_committed` consumers: the high watermark, or the start of the first open
    /// transaction if that is lower (`UnifiedLog.lastStableOffset`).
    #[inline]
    pub fn last_stable_offset(&self) -> Offset {
        match self.producers.first_unstable_offset() {
            None => self.high_watermark,
            Some(first) => self.high_watermark.min(first.max(self.log_start)),
        }
    }

    /// The aborted transactions with records in [`from`, `to`), which is not empty
    /// (`LocalLog.collectAbortedTransactions`).
    pub fn aborted_transactions(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        let first = self
            .segments
            .partition_point(|segment| segment.base_offset() <= from)
            .saturating_sub(1);
        let mut found = Vec::new();
        for transaction in self.segments[first..].iter().flat_map(Segment::aborted) {
            if transaction.last_offset >= from && transaction.first_offset < to {
                found.push(*transaction);
            }
            if transaction.last_stable_offset >= to {
                break;
            }
        }
        found
    }

    /// Advances a leader's high watermark, and returns whether it moved
    /// (`UnifiedLog.maybeIncrementHighWatermark`).
    #[inline]
    pub fn maybe_increment_high_watermark(&mut self, offset: Offset) -> bool {
        assert!(offset <= self.log_end, "a leader commits only what it has");
        let advances = offset > self.high_watermark;
        if advances {
            self.high_watermark = offset;
            self.producers.on_high_watermark(offset);
        }
        advances
    }

    /// Checks the order of the offsets. Call this after every change except an append, which only
    /// advances the log end.
    pub(super) fn assert_offsets(&self) {
        assert!(self.segments[0].base_offset() <= self.log_start);
        assert!(self.log_start <= self.high_watermark);
        assert!(self.high_watermark <= self.log_end);
        assert!(self.recovery_point <= self.log_end);
    }

    /// The log was loaded or truncated. Its epochs, aborts and open transactions must be those of
    /// the records left.
    pub(super) fn assert_rebuilt(&self) {
        assert!(
            self.epochs.entries().last().is_none_or(|(_, start)| *start <= self.log_end),
            "no epoch begins later"
        );
        assert!(
            self.active().aborted().last().is_none_or(|abort| abort.last_offset < self.log_end),
            "no abort lies later"
        );
        let first_open = self.producers.iter().filter_map(|(_, entry)| entry.transaction).min();
        let is_held = |first: Offset| self.last_stable_offset() <= first.max(self.log_start);
        assert!(first_open.is_none_or(is_held), "an open transaction holds the last stable offset");
    }

    pub fn epochs(&self) -> &EpochCache {
        &self.epochs
    }

    /// The epoch of the last record (`latestEpoch`), or [`LeaderEpoch::NONE`].
    #[inline]
    pub fn latest_epoch(&self) -> LeaderEpoch {
        self.epochs.latest().unwrap_or(LeaderEpoch::NONE)
    }

    pub fn producers_mut(&mut self) -> &mut Producers {
        &mut self.producers
    }

    /// The state of the producers that wrote to this log with a producer id.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// The recovery point: everything below it was flushed.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Bytes of all segments.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(Segment::size_bytes).sum()
    }

    /// Every batch held now, for the observer.
    pub fn batches(&self) -> Vec<BatchInfo> {
        self.segments
            .iter()
            .flat_map(|segment| segment.batches().iter().map(|batch| batch.info))
            .collect()
    }

    /// [`Log::append_from`] for the controller's own records. The batch's base offset and flags are
    /// not checked.
    pub fn append_as_leader(
        &mut self,
        records: &Bytes,
        epoch: LeaderEpoch,
        wall_clock_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.append_from(records, epoch, wall_clock_ms, Appender::CONTROLLER)
    }

    /// [`Log::append_from`] with the rules that Kafka has for producers only: base offset 0, no
    /// control batch, no producer id without a sequence number.
    pub fn append_from_client(
        &mut self,
        records: &Bytes,
        epoch: LeaderEpoch,
        wall_clock_ms: i64,
    ) -> Result<Appended, AppendError> {
        self.append_from(records, epoch, wall_clock_ms, Appender::CLIENT)
    }

    /// Appends one batch as the leader, in one write: checks it and its CRC, assigns offsets and
    /// stamps `epoch`.
    ///
    /// The header's max timestamp is trusted unless the batch must be opened. Kafka always
    /// recomputes it.
    pub fn append_from(
        &mut self,
        records: &Bytes,
        epoch: LeaderEpoch,
        wall_clock_ms: i64,
        appender: Appender,
    ) -> Result<Appended, AppendError> {
        check_size(records.len(), self.config.max_message_bytes)?;
        let header = batch::check_append(records, appender.origin)?;
        if header.is_log_append_time()
            && self.config.message_timestamp_type == TimestampType::LogAppendTime
        {
            return Err(BatchError::TimestampType.into());
        }

        let rules = self.config.rules(wall_clock_ms);
        if rules.must_decode(&header)
            && let Some(rewritten) = validate::validate(&header, records, rules)?
        {
            check_size(rewritten.len(), self.config.max_message_bytes)?;
            let check_crc = false;
            let header = batch::checked(&rewritten, check_crc)?;
            return self.append_validated(&rewritten, header, epoch, wall_clock_ms, appender);
        }
        self.append_validated(records, header, epoch, wall_clock_ms, appender)
    }

    fn append_validated(
        &mut self,
        records: &[u8],
        mut header: Header,
        epoch: LeaderEpoch,
        wall_clock_ms: i64,
        appender: Appender,
    ) -> Result<Appended, AppendError> {
        self.check_segment_size(records.len())?;

        let mut slot = None;
        let mut marker = None;
        if header.producer_id >= 0 && appender.origin == AppendOrigin::Client {
            let verifies = self.config.transaction_verification;
            match self.producers.check(&header, appender.guard, verifies, self.config.defects)? {
                Checked::Next(next) => slot = Some(next),
                Checked::Duplicate(first) => return Ok(Self::repeated(&first)),
            }
        } else if header.producer_id >= 0 {
            marker = EndMarker::read(&header, records);
            let verifies = self.config.transaction_verification;
            self.producers.check_coordinator(
                &header,
                marker,
                appender,
                verifies,
                self.config.defects,
            )?;
        }

        header.base_offset = self.log_end;
        header.leader_epoch = epoch;
        // Only the header is copied for stamping. The records are copied once, into the file.
        let (front, body) =
            records.split_first_chunk().expect("a batch that was checked has a header");
        let mut front: [u8; HEADER_BYTES] = *front;
        let log_append_time = match self.config.message_timestamp_type {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(wall_clock_ms),
        };
        if log_append_time.is_some() || header.is_log_append_time() {
            let max_timestamp = log_append_time.unwrap_or(header.max_timestamp);
            let mut stamped = records.to_vec();
            batch::set_max_timestamp(
                &mut stamped,
                &mut header,
                log_append_time.is_some(),
                max_timestamp,
            );
            front = *stamped.first_chunk().expect("as long as before");
        }
        batch::stamp(&mut front, header.base_offset, epoch);

        self.staged.clear();
        self.staged.push(Stored::new(&header, 0));
        self.staged_producers.clear();
        if marker.is_some() {
            // An aborted transaction must be indexed before the segment is flushed.
            self.staged_producers.push((header, marker));
        }
        let flushed_to = self.commit([&front, body], wall_clock_ms);
        if header.producer_id >= 0 && marker.is_none() && flushed_to.is_ok() {
            self.note_producer(slot, &header);
        }

        Ok(Appended {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            batches: Batches::from([header.info()]),
            sequences: slot.map(|_| header.sequences()),
            flushed_to: flushed_to?,
            log_append_time,
        })
    }

    fn note_producer(&mut self, slot: Option<ProducerSlot>, header: &Header) {
        self.segments.last_mut().expect("a log always has an active segment").set_has_producers();
        match slot {
            Some(slot) => self.producers.note_at(slot, header),
            None => {
                self.producers.note(header, None);
            }
        }
    }

    /// The response to a retry whose batch is in the log already.
    fn repeated(first: &ProducerBatch) -> Appended {
        // Kafka responds with the batch's largest timestamp, even if the producer set it
        // (`UnifiedLog.append`).
        Appended {
            log_append_time: Some(first.timestamp),
            ..Appended::nothing(first.first_offset(), first.last_offset)
        }
    }

    /// Removes and returns the producers that have been idle for `expiration_ms`
    /// (`producer.id.expiration.ms`). Idle time is the wall clock minus the producer's last
    /// timestamp.
    pub fn remove_expired_producers(&mut self, wall_clock_ms: i64, expiration_ms: i64) -> Vec<i64> {
        self.producers.remove_expired(wall_clock_ms, expiration_ms, self.config.defects)
    }

    /// Appends the leader's batches with their offsets and epochs. Batches below the log end and an
    /// incomplete last batch are skipped. Offsets may have gaps, because compaction leaves them.
    pub fn append_as_follower(
        &mut self,
        records: &Bytes,
        wall_clock_ms: i64,
    ) -> Result<Appended, AppendError> {
        let range = self.stage(records)?;
        self.check_segment_size(range.len())?;
        let batches: Batches = self.staged.iter().map(|batch| batch.info).collect();
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Ok(Appended::nothing(self.log_end, self.log_end + -1));
        };

        let flushed_to = self.commit([&records[range], &[]], wall_clock_ms)?;
        Ok(Appended {
            base_offset: first.base_offset,
            last_offset: last.last_offset,
            batches,
            sequences: None,
            flushed_to,
            log_append_time: None,
        })
    }

    /// Checks a follower's records and stages the batches that are new; returns the bytes they
    /// take.
    fn stage(&mut self, records: &[u8]) -> Result<std::ops::Range<usize>, AppendError> {
        self.staged.clear();
        self.staged_producers.clear();

        let mut start = 0;
        let mut end = 0;
        let mut next = self.log_end;
        // The CRC check keeps corruption on the leader's disk or the network from spreading.
        let is_trusted = || self.config.defects.has(Defect::AppendUnchecked);
        while batch::is_whole(&records[end..]) {
            let header = batch::checked_unless(&records[end..], is_trusted)?;
            if header.last_offset() < self.log_end && self.staged.is_empty() {
                start = end + header.size_bytes;
            } else if header.base_offset < next {
                return Err(AppendError::OutOfOrder { got: header.base_offset, log_end: next });
            } else {
                self.staged.push(Stored::new(&header, end - start));
                if header.producer_id >= 0 {
                    self.staged_producers.push((header, EndMarker::read(&header, &records[end..])));
                }
                next = header.last_offset() + 1;
            }
            end += header.size_bytes;
        }
        Ok(start..end)
    }

    /// Writes the staged batches, whose bytes are `data`, and rolls and flushes as configured.
    /// Returns the new recovery point if it moved. As in Kafka, epochs are written first, so the
    /// checkpoint never lacks an epoch that the log has.
    fn commit(
        &mut self,
        data: [&[u8]; 2],
        wall_clock_ms: i64,
    ) -> Result<Option<Offset>, AppendError> {
        let (Some(first), Some(last)) = (self.staged.first(), self.staged.last()) else {
            return Ok(None);
        };
        let first_offset = first.info.base_offset;
        let last_offset = last.info.last_offset;
        let max_timestamp =
            self.staged.iter().map(|batch| batch.max_timestamp).max().unwrap_or(NO_TIMESTAMP);
        let params = RollParams {
            bytes: (data[0].len() + data[1].len()) as u64,
            last_offset,
            max_timestamp,
            wall_clock_ms,
        };
        assert!(first_offset >= self.log_end);
        assert!(last.end() == params.bytes, "the staged batches are all that is written");

        self.assign_staged_epochs()?;
        let mut flushed_to = None;
        let indexes = self.config.indexes();
        if self.active().should_roll(
            params,
            self.config.segment_bytes,
            self.config.roll_ms(),
            indexes,
        ) {
            flushed_to = self.roll(first_offset)?;
            self.flushed_ms = Some(wall_clock_ms);
        }

        let active = self.segments.last_mut().expect("a log always has an active segment");
        active.append(data, &self.staged, indexes, wall_clock_ms)?;
        self.log_end = last_offset + 1;
        if !self.staged_producers.is_empty() {
            active.set_has_producers();
            for (header, marker) in self.staged_producers.drain(..) {
                if let Some(aborted) = self.producers.note(&header, marker) {
                    self.entries_unsynced |= active.index_aborted(&self.disk, &aborted)?;
                }
            }
        }

        self.flushed_ms.get_or_insert(wall_clock_ms);
        // Offsets stand for records, as in LocalLog.unflushedMessages.
        if (self.log_end - self.recovery_point) as u64 >= self.config.flush_messages {
            flushed_to = Some(self.flush()?);
            self.flushed_ms = Some(wall_clock_ms);
        }
        Ok(flushed_to)
    }

    fn assign_staged_epochs(&mut self) -> io::Result<()> {
        let mut changed = false;
        for batch in &self.staged {
            let BatchInfo { leader_epoch, base_offset, .. } = batch.info;
            changed |= leader_epoch.0 >= 0 && self.epochs.assign(leader_epoch, base_offset);
        }
        if changed { self.write_epochs() } else { Ok(()) }
    }

    /// Seals and flushes the active segment, and starts another at `base_offset`. Returns the
    /// recovery point if it moved. No response waits for the flush, because Kafka does it in a
    /// background thread (`flush-log`).
    pub(super) fn roll(&mut self, base_offset: Offset) -> io::Result<Option<Offset>> {
        let active = self.segments.last_mut().expect("a log always has an active segment");
        active.seal()?;
        let had_unflushed = self.recovery_point < self.log_end;
        let flushed_to = self.disk.clone().in_background(|| self.flush())?;

        // The snapshot is aligned with the new segment, so that its recovery can start from this
        // state (`UnifiedLog.roll`).
        self.producers.take_snapshot(&self.disk, &self.dir, base_offset)?;
        self.segments.push(Segment::create(&self.disk, &self.dir, base_offset)?);
        self.entries_unsynced = true;
        if had_unflushed { Ok(Some(flushed_to)) } else { Ok(None) }
    }

    fn active(&self) -> &Segment {
        self.segments.last().expect("a log always has an active segment")
    }

    /// Reads whole batches, from the one that holds `from` to before `up_to`, within `bytes_max`.
    /// With `at_least_one`, the first batch may exceed that size. As in Kafka, a read stays within
    /// one segment and does not check CRCs.
    pub fn read(
        &self,
        from: Offset,
        up_to: Offset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<BytesList, ReadError> {
        match self.locate(from, up_to, bytes_max, at_least_one)? {
            Some((segment, located)) if !located.is_empty() => Ok(segment.read(located)?),
            Some(_) | None => Ok(BytesList::new()),
        }
    }

    /// Returns `from`, or the log end if all records from there on were compacted or lost. In that
    /// case `LocalLog.read` returns the end's metadata, and a leader treats it as the follower's
    /// log end.
    #[inline]
    pub fn reading_offset(&self, from: Offset) -> Offset {
        let last = self.segments.iter().rev().find_map(|segment| segment.batches().last());
        if last.is_some_and(|last| from <= last.info.last_offset) {
            from
        } else {
            self.log_end.max(from)
        }
    }

    /// The number of bytes that [`Log::read`] would return with `at_least_one`. It does no I/O.
    pub fn readable_bytes(
        &self,
        from: Offset,
        up_to: Offset,
        bytes_max: usize,
    ) -> Result<u64, ReadError> {
        Ok(self
            .locate(from, up_to, bytes_max, true)?
            .map_or(0, |(_, located)| located.end - located.start))
    }

    fn locate(
        &self,
        from: Offset,
        up_to: Offset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<Option<(&Segment, Range<u64>)>, ReadError> {
        if from < self.log_start || from > self.log_end {
            return Err(ReadError::OutOfRange {
                offset: from,
                log_start: self.log_start,
                log_end: self.log_end,
            });
        }
        let up_to = up_to.min(self.log_end);
        if from >= up_to {
            return Ok(None);
        }

        let after = self.segments.partition_point(|segment| segment.base_offset() <= from);
        for segment in &self.segments[after.saturating_sub(1)..] {
            if let Some(located) = segment.locate(from, up_to, bytes_max, at_least_one)? {
                return Ok(Some((segment, located)));
            }
        }
        Ok(None)
    }

    /// First record with timestamp >= `timestamp_ms`: (offset, timestamp). Looks below `up_to`
    /// only.
    pub fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        up_to: Offset,
    ) -> io::Result<Option<(Offset, i64)>> {
        for segment in
            self.segments.iter().filter(|segment| segment.max_timestamp() >= timestamp_ms)
        {
            for batch in segment.batches() {
                if batch.info.base_offset >= up_to {
                    return Ok(None);
                }
                if batch.max_timestamp < timestamp_ms || batch.info.last_offset < self.log_start {
                    continue;
                }
                let found =
                    first_record_at(&segment.read_batch(batch)?, timestamp_ms, self.log_start)?;
                if let Some((offset, _)) = found {
                    return if offset < up_to { Ok(found) } else { Ok(None) };
                }
            }
        }
        Ok(None)
    }

    /// The record with the largest timestamp (ListOffsets -3, KIP-734): (offset, timestamp), the
    /// first of several.
    pub fn max_timestamp(&self) -> io::Result<Option<(Offset, i64)>> {
        let max = self.segments.iter().map(Segment::max_timestamp).max().unwrap_or(NO_TIMESTAMP);
        if max <= NO_TIMESTAMP {
            return Ok(None);
        }

        let latest = self.segments.iter().find(|segment| segment.max_timestamp() == max);
        let Some(segment) = latest else { return Ok(None) };
        let Some(batch) = segment.batches().iter().find(|batch| batch.max_timestamp == max) else {
            return Ok(None);
        };
        first_record_at(&segment.read_batch(batch)?, max, batch.info.base_offset)
    }

    /// Truncates the log to `to`, or to the start of the batch that holds it. Epochs that begin
    /// there are dropped even if no record is, because a leader that appended nothing leaves one
    /// behind. The caller must then write the recovery-point checkpoint, as Kafka's
    /// `LogManager.truncateTo` does.
    ///
    /// The truncation is durable when this returns. Kafka does not sync here, and relies on the
    /// journal to persist it before the next leader epoch checkpoint. Without that order, a power
    /// loss could restore the truncated records, and they would appear to belong to the new epoch.
    pub fn truncate_to(&mut self, to: Offset) -> io::Result<()> {
        assert!(to >= Offset::ZERO, "cannot truncate to {to}");
        if to >= self.log_end {
            return self.truncate_epochs();
        }
        if to < self.segments[0].base_offset() {
            return self.truncate_fully_and_start_at(to);
        }

        let kept = self.segments.partition_point(|segment| segment.base_offset() <= to);
        self.remove_segments_from(kept)?;
        let active = self.segments.last_mut().expect("the segment that holds the offset stays");
        // Without the fsync, a power loss restores the truncated records.
        let is_durable = !self.config.defects.has(Defect::TruncationNoFsync);
        self.log_end = active.truncate_to(to, self.config.indexes(), is_durable)?;

        self.log_start = self.log_start.min(self.log_end);
        self.high_watermark = self.high_watermark.min(self.log_end);
        self.recovery_point = self.recovery_point.min(self.log_end);
        assert!(self.log_end <= to);
        self.assert_offsets();

        self.entries_unsynced |=
            self.producers.rebuild(&self.disk, &self.dir, &self.segments, self.log_end)?;
        self.producers.on_high_watermark(self.high_watermark);
        self.sync_entries()?;
        self.truncate_epochs()?;
        self.assert_rebuilt();
        Ok(())
    }

    /// Drops everything; the log starts again at `offset`. Durable when this returns; the
    /// checkpoints are due afterwards, as for [`Log::truncate_to`].
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset) -> io::Result<()> {
        assert!(offset >= Offset::ZERO, "cannot start at {offset}");
        self.remove_segments_from(0)?;
        self.producers.clear(&self.disk, &self.dir)?;
        self.segments.push(Segment::create(&self.disk, &self.dir, offset)?);
        self.entries_unsynced = true;
        self.sync_entries()?;

        self.log_start = offset;
        self.log_end = offset;
        self.high_watermark = offset;
        self.recovery_point = self.recovery_point.min(offset);
        self.assert_offsets();

        let changed = self.epochs.clear();
        assert!(self.producers.iter().next().is_none(), "the producers of a log end with it");
        assert!(self.last_stable_offset() == offset, "the transactions of a log end with it");
        if changed { self.write_epochs() } else { Ok(()) }
    }

    /// Removes the segments from index `kept` on, from last to first and each durably, so a crash
    /// only shortens the log. If several removals were pending, a power loss could undo any of them
    /// and leave a gap. Kafka renames them to `*.deleted` from first to last
    /// (`LocalLog.truncateTo`), so a crash can leave such a gap, which `LogLoader` accepts.
    fn remove_segments_from(&mut self, kept: usize) -> io::Result<()> {
        while self.segments.len() > kept {
            let segment = self.segments.pop().expect("there are more than the kept ones");
            self.entries_unsynced = true;
            segment.remove(&self.disk)?;
            self.sync_entries()?;
        }
        Ok(())
    }

    /// Makes creations and removals of segment files durable.
    pub(super) fn sync_entries(&mut self) -> io::Result<()> {
        if self.entries_unsynced {
            self.disk.sync_dir(&self.dir)?;
            self.entries_unsynced = false;
        }
        Ok(())
    }

    pub(super) fn write_epochs(&self) -> io::Result<()> {
        self.epochs.write(&self.disk, &self.dir, self.config.defects)
    }

    fn truncate_epochs(&mut self) -> io::Result<()> {
        let changed = self.epochs.truncate_from_end(self.log_end);
        if changed { self.write_epochs() } else { Ok(()) }
    }

    /// Notes that leadership of `epoch` begins at the log end (`assignEpochStartOffset`).
    pub fn assign_epoch_start(&mut self, epoch: LeaderEpoch) -> io::Result<()> {
        let changed = self.epochs.assign(epoch, self.log_end);
        if changed { self.write_epochs() } else { Ok(()) }
    }

    /// Syncs all segments and their directory entries, and returns the new recovery point. The
    /// log's own directory became durable when it was created.
    pub fn flush(&mut self) -> io::Result<Offset> {
        let first_dirty = self
            .segments
            .iter()
            .rposition(|segment| !segment.is_dirty())
            .map_or(0, |clean| clean + 1);
        // This defect models a disk or broker that reports a flush without doing it.
        if !self.config.defects.has(Defect::FlushNoFsync) {
            for segment in &mut self.segments[first_dirty..] {
                segment.sync()?;
            }
        }
        self.sync_entries()?;

        assert!(
            self.recovery_point <= self.log_end,
            "only a truncation moves the recovery point back"
        );
        self.recovery_point = self.log_end;
        Ok(self.log_end)
    }

    /// Flushes if `flush.ms` has passed since the last flush (`LogManager.flushDirtyLogs`). Returns
    /// the new recovery point if there was anything to flush.
    pub fn flush_if_due(&mut self, wall_clock_ms: i64) -> io::Result<Option<Offset>> {
        let flushed_ms = *self.flushed_ms.get_or_insert(wall_clock_ms);
        let since = u64::try_from(wall_clock_ms.saturating_sub(flushed_ms)).unwrap_or(0);
        if since < self.config.flush_ms || self.recovery_point == self.log_end {
            return Ok(None);
        }
        self.flushed_ms = Some(wall_clock_ms);
        self.flush().map(Some)
    }

    fn check_segment_size(&self, bytes: usize) -> Result<(), AppendError> {
        let bytes = bytes as u64;
        let bytes_max = self.config.segment_bytes;
        if bytes > bytes_max {
            Err(AppendError::BeyondSegment { bytes, bytes_max })
        } else {
            Ok(())
        }
    }

    /// Flushes for a clean shutdown, after writing the last time index entry and a producer
    /// snapshot (`LogSegment.close`).
    pub fn close(&mut self) -> io::Result<()> {
        self.segments.last_mut().expect("a log always has an active segment").seal()?;
        self.entries_unsynced |=
            self.producers.take_snapshot(&self.disk, &self.dir, self.log_end)?;
        self.flush().map(|_| ())
    }
}

fn check_size(bytes: usize, bytes_max: u64) -> Result<(), AppendError> {
    let bytes = bytes as u64;
    if bytes > bytes_max { Err(AppendError::TooLarge { bytes, bytes_max }) } else { Ok(()) }
}

/// The first record of the batch at or beyond offset `from` whose timestamp is at least
/// `timestamp_ms`.
fn first_record_at(
    bytes: &Bytes,
    timestamp_ms: i64,
    from: Offset,
) -> io::Result<Option<(Offset, i64)>> {
    let header = Header::parse(bytes).map_err(invalid_data)?;
    let mut records = Records::open(&header, bytes).map_err(invalid_data)?;
    while let Some(record) = records.next() {
        let record = record.map_err(invalid_data)?;
        let offset = header.offset_of(&record);
        let timestamp = header.timestamp_of(&record);
        if offset >= from && timestamp >= timestamp_ms {
            return Ok(Some((offset, timestamp)));
        }
    }
    Ok(None)
}
