//! One batch of a producer: its records, their encoding, and the state of its retries
//! (`ProducerBatch`, `MemoryRecordsBuilder`).

use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use faultline_log::batch::{
    self, BatchError, HEADER_BYTES, Header, NO_SEQUENCE, NO_TIMESTAMP, TRANSACTIONAL,
    set_producer_state,
};
use faultline_log::compression::{Compression, compress, in_attributes};
use faultline_log::record::{Records, put_record};
use faultline_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use faultline_world::Time;
use kafka_protocol::messages::TopicName;

use super::buffer::Room;
use crate::compression_ratio::CompressionRatio;
use crate::delivery::{ProducerRecord, RecordHeader, RecordId, RecordIds};
use crate::transaction_manager::{ProducerIdAndEpoch, ProducerState, increment};

/// The position of the CRC in a batch header.
const CRC_AT: usize = 17;

/// The maximum size of a record's length, attributes and deltas
/// (`DefaultRecord.MAX_RECORD_OVERHEAD`).
const RECORD_OVERHEAD_BYTES_MAX: usize = 21;

#[derive(Clone, Copy)]
pub(crate) struct BatchAttributes {
    pub compression: Compression,
    pub is_transactional: bool,
}

/// Records of one partition that are sent, retried and completed together.
pub(crate) struct ProducerBatch {
    /// Index of the topic in the accumulator.
    pub topic: usize,
    pub partition: i32,
    pub created: Time,
    /// Completed attempts.
    pub attempts: u32,
    /// The failures that count against `retries`.
    pub retries_used: u32,
    /// The broker of the last attempt that failed, and its error.
    pub last_failure: Option<(BrokerId, ErrorCode)>,
    /// A missing leader or connection counts as a further failure from this time on.
    pub(super) counts_again_at: Time,
    /// Some attempt may be in the log.
    pub maybe_appended: bool,
    /// The record ids, in offset order.
    pub ids: RecordIds,
    /// An idempotent producer sets this when it first sends the batch.
    pub producer: Option<ProducerState>,
    /// The sequence has changed since the batch was last sent (`sequenceHasBeenReset`).
    pub was_reassigned: bool,
    /// The batch is a part of an oversized batch.
    pub is_split: bool,
    /// Its part of the producer's buffer. The parts of an oversized batch have none, as in Java.
    pub(super) room: Room,
    /// The encoded records, before compression (`MemoryRecordsBuilder`).
    pub(super) records: Vec<u8>,
    /// The whole batch, empty until it is drained. Retries send the same bytes unless the producer
    /// state changes.
    pub(super) encoded: Bytes,
    /// The uncompressed size of the records, set when the batch is encoded.
    pub(super) records_bytes: usize,
    /// The expected compression ratio.
    ratio: CompressionRatio,
    pub(super) bytes_max: usize,
    base_timestamp: i64,
    max_timestamp: i64,
    pub(super) closed: bool,
    pub(super) last_attempt: Time,
    pub(super) backoff: Duration,
    leader_epoch: LeaderEpoch,
    attempts_when_leader_changed: Option<u32>,
}

impl ProducerBatch {
    pub(super) fn new(
        topic: usize,
        partition: i32,
        now: Time,
        bytes_max: usize,
        records: Vec<u8>,
        ratio: CompressionRatio,
    ) -> ProducerBatch {
        ProducerBatch {
            topic,
            partition,
            created: now,
            attempts: 0,
            retries_used: 0,
            last_failure: None,
            counts_again_at: now,
            maybe_appended: false,
            ids: RecordIds::new(),
            producer: None,
            was_reassigned: false,
            is_split: false,
            room: Room::default(),
            records,
            encoded: Bytes::new(),
            records_bytes: 0,
            ratio,
            bytes_max,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            closed: false,
            last_attempt: now,
            backoff: Duration::ZERO,
            leader_epoch: LeaderEpoch::NONE,
            attempts_when_leader_changed: None,
        }
    }

    /// Returns the CRC-32C from the header, or zero before the batch is encoded.
    pub fn crc(&self) -> u32 {
        let field = self.encoded.get(CRC_AT..CRC_AT + 4);
        field.map_or(0, |bytes| u32::from_be_bytes(bytes.try_into().expect("four bytes")))
    }

    /// Returns the encoded size. It is an estimate until a compressed batch is encoded
    /// (`estimatedBytesWritten`).
    pub fn bytes(&self) -> usize {
        match self.encoded.len() {
            0 => HEADER_BYTES + self.ratio.estimate(self.records.len()),
            encoded => encoded,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.closed || (!self.ids.is_empty() && self.bytes() >= self.bytes_max)
    }

    /// Appends a record unless the batch is full; the first always fits. Returns the bytes added.
    pub(super) fn try_append(
        &mut self,
        id: RecordId,
        timestamp: i64,
        record: &ProducerRecord,
    ) -> Option<usize> {
        let offset = self.ids.len();
        if offset == 0 {
            self.base_timestamp = timestamp;
        }

        let timestamp_delta = timestamp - self.base_timestamp;
        let offset_delta = offset as i64;
        let body_bytes = record_body_bytes(timestamp_delta, offset_delta, record);
        let bytes = varint_bytes(body_bytes as i64) + body_bytes;
        if self.is_full() || (offset > 0 && self.bytes() + bytes > self.bytes_max) {
            self.closed = true;
            return None;
        }

        // A vector that doubles would take up to twice `batch.size`.
        let needed = self.records.len() + bytes;
        if needed > self.records.capacity() {
            let capacity = if needed <= self.bytes_max {
                (2 * needed).min(self.bytes_max)
            } else {
                2 * needed
            };
            self.records.reserve_exact(capacity - self.records.len());
        }

        let headers =
            record.headers.iter().map(|header| (header.key.as_bytes(), header.value.as_deref()));
        put_record(
            &mut self.records,
            body_bytes,
            (timestamp_delta, offset_delta),
            (record.key.as_deref(), record.value.as_deref()),
            headers,
        );
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.ids.push(id);
        Some(bytes)
    }

    /// Changes the producer state (`resetProducerState`).
    pub fn reassign(&mut self, producer: ProducerState) {
        if !self.encoded.is_empty() {
            let ProducerState {
                producer: ProducerIdAndEpoch { producer_id, epoch },
                base_sequence,
            } = producer;
            let mut bytes = BytesMut::from(&self.encoded[..]);
            set_producer_state(&mut bytes, producer_id, epoch, base_sequence);
            self.encoded = bytes.freeze();
        }
        self.producer = Some(producer);
        self.was_reassigned = true;
    }

    /// Splits the batch, keeping its order, age and sequences (KIP-126, `ProducerBatch.split`). The
    /// parts hold at most `batch_size` bytes, or half of this batch if it is a part itself. One
    /// record always fits.
    pub(super) fn split(
        &self,
        batch_size: usize,
        topic: &TopicName,
        ratio: CompressionRatio,
    ) -> Vec<ProducerBatch> {
        let records = self.sent_records(topic).expect("it was encoded here");
        let largest = records.iter().map(|(_, record)| batch_bytes_max(record)).max().unwrap_or(0);
        let target = if self.is_split { largest.max(self.bytes() / 2) } else { batch_size };

        let mut parts: Vec<ProducerBatch> = Vec::new();
        for (&id, (timestamp, record)) in self.ids.iter().zip(&records) {
            let appended =
                parts.last_mut().and_then(|last| last.try_append(id, *timestamp, record));
            if appended.is_some() {
                continue;
            }

            let bytes_max = target.max(batch_bytes_max(record));
            let mut part = ProducerBatch::new(
                self.topic,
                self.partition,
                self.created,
                bytes_max,
                Vec::new(),
                ratio,
            );
            part.is_split = true;
            part.maybe_appended = self.maybe_appended;
            part.try_append(id, *timestamp, record).expect("an empty batch takes any record");
            parts.push(part);
        }

        let mut next = self.producer;
        for part in &mut parts {
            part.closed = true;
            part.producer = next;
            if let Some(state) = &mut next {
                state.base_sequence = increment(state.base_sequence, part.ids.len() as i32);
            }
        }
        parts
    }

    /// Decodes the batch's records with their timestamps.
    fn sent_records(&self, topic: &TopicName) -> Result<Vec<(i64, ProducerRecord)>, BatchError> {
        let header = Header::parse(&self.encoded)?;
        let mut records = Records::open(&header, &self.encoded)?;
        let mut sent = Vec::with_capacity(self.ids.len());
        while let Some(record) = records.next().transpose()? {
            let field = |place: &Option<Range<usize>>| {
                place.clone().map(|place| records.bytes().slice(place))
            };
            let headers = records
                .headers(&record)?
                .into_iter()
                .map(|(key, value)| RecordHeader { key, value });
            let timestamp = header.timestamp_of(&record);
            sent.push((
                timestamp,
                ProducerRecord {
                    topic: topic.clone(),
                    partition: Some(self.partition),
                    key: field(&record.key),
                    value: field(&record.value),
                    headers: headers.collect(),
                    timestamp_ms: Some(timestamp),
                },
            ));
        }
        Ok(sent)
    }

    /// Encodes the batch. The leader fills in the leader epoch.
    pub(super) fn encode(
        &self,
        BatchAttributes { compression, is_transactional }: BatchAttributes,
    ) -> Bytes {
        let ProducerIdAndEpoch { producer_id, epoch } =
            self.producer.map_or(ProducerIdAndEpoch::NONE, |state| state.producer);
        let base_sequence = self.producer.map_or(NO_SEQUENCE, |state| state.base_sequence);
        let records_count = self.ids.len() as i32;
        let header = Header {
            base_offset: Offset::ZERO,
            size_bytes: 0,
            leader_epoch: LeaderEpoch::NONE,
            crc: 0,
            attributes: in_attributes(
                if is_transactional { TRANSACTIONAL } else { 0 },
                compression,
            ),
            last_offset_delta: records_count - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id,
            producer_epoch: epoch,
            base_sequence,
            records_count,
        };

        match compression {
            Compression::None => batch::encode(&header, &self.records),
            _ => batch::encode(&header, &compress(compression, &self.records)),
        }
    }

    pub fn is_expired(&self, now: Time, delivery_timeout: Duration) -> bool {
        now.since(self.created) >= delivery_timeout
    }

    /// Notes the leader epoch, because a retry to a new leader skips the backoff (KIP-951,
    /// `maybeUpdateLeaderEpoch`).
    pub(super) fn note_leader_epoch(&mut self, epoch: LeaderEpoch) {
        if epoch > self.leader_epoch {
            self.leader_epoch = epoch;
            self.attempts_when_leader_changed = Some(self.attempts);
        }
    }

    /// Returns the end of the retry backoff, unless the leader has changed since the last attempt.
    pub fn backs_off_until(&self, now: Time) -> Option<Time> {
        let until = self.last_attempt + self.backoff;
        let leader_changed = self.attempts_when_leader_changed == Some(self.attempts);
        if self.attempts > 0 && !leader_changed && until > now { Some(until) } else { None }
    }

    /// The end of its `linger.ms`, unless it may be sent already.
    pub fn lingers_until(&self, now: Time, linger: Duration, is_urged: bool) -> Option<Time> {
        let until = self.last_attempt + linger;
        if now >= until || is_urged || self.is_full() { None } else { Some(until) }
    }
}

/// Returns an upper bound for the size of a batch with this one record
/// (`estimateSizeInBytesUpperBound`).
pub(crate) fn batch_bytes_max(record: &ProducerRecord) -> usize {
    HEADER_BYTES + RECORD_OVERHEAD_BYTES_MAX + payload_bytes(record)
}

/// Returns the size of the key, value and headers, with their lengths (`DefaultRecord.sizeOf`).
fn payload_bytes(record: &ProducerRecord) -> usize {
    let sized = |bytes: usize| varint_bytes(bytes as i64) + bytes;
    let field = |field: Option<&Bytes>| field.map_or(1, |bytes| sized(bytes.len()));
    let header = |header: &RecordHeader| sized(header.key.len()) + field(header.value.as_ref());
    let headers: usize = record.headers.iter().map(header).sum();
    field(record.key.as_ref())
        + field(record.value.as_ref())
        + varint_bytes(record.headers.len() as i64)
        + headers
}

/// A record's length without its length prefix.
fn record_body_bytes(timestamp_delta: i64, offset_delta: i64, record: &ProducerRecord) -> usize {
    1 + varint_bytes(offset_delta) + varint_bytes(timestamp_delta) + payload_bytes(record)
}

/// Length of a zigzag varint.
fn varint_bytes(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (zigzag | 1).leading_zeros() as usize).div_ceil(7)
}
