//! Batches records per partition and decides which batches are ready to send (`RecordAccumulator`,
//! `ProducerBatch`, and the byte accounting of `BufferPool`).

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use faultline_log::batch::{
    self, BatchError, HEADER_BYTES, Header, NO_SEQUENCE, NO_TIMESTAMP, TRANSACTIONAL,
    set_producer_state,
};
use faultline_log::compression::{Compression, compress, in_attributes};
use faultline_log::record::{Records, put_record};
use faultline_protocol::defect::{Defect, Defects};
use faultline_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use faultline_world::{Rng, Time};
use indexmap::IndexMap;
use kafka_protocol::messages::TopicName;
use rustc_hash::FxBuildHasher;

use super::backoff::ExponentialBackoff;
use super::compression_ratio::CompressionRatio;
use super::delivery::{ProducerRecord, RecordHeader, RecordId, RecordIds};
use super::metadata::{Metadata, TopicMetadata};
use super::partitioner::TopicPartitioner;
use super::transaction_manager::{ProducerIdAndEpoch, ProducerState, increment};

/// The position of the CRC in a batch header.
const CRC_AT: usize = 17;
/// The maximum size of a record's length, attributes and deltas
/// (`DefaultRecord.MAX_RECORD_OVERHEAD`).
const RECORD_OVERHEAD_BYTES_MAX: usize = 21;

/// Returns an upper bound for the size of a batch with this one record
/// (`estimateSizeInBytesUpperBound`).
pub(super) fn batch_bytes_max(record: &ProducerRecord) -> usize {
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

/// Records of one partition that are sent, retried and completed together.
pub(super) struct ProducerBatch {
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
    counts_again_at: Time,
    /// Some attempt may be in the log.
    pub maybe_appended: bool,
    /// The record ids, in offset order.
    pub ids: RecordIds,
    /// An idempotent producer sets this when it first sends the batch.
    pub producer: Option<ProducerState>,
    /// The sequence has changed since the batch was last sent (`sequenceHasBeenReset`).
    pub was_reassigned: bool,
    /// The batch is a part of an oversized batch, and holds no buffer memory.
    pub is_split: bool,
    /// The encoded records, before compression (`MemoryRecordsBuilder`).
    records: Vec<u8>,
    /// The whole batch, empty until it is drained. Retries send the same bytes unless the producer
    /// state changes.
    encoded: Bytes,
    /// The uncompressed size of the records, set when the batch is encoded.
    records_bytes: usize,
    /// The expected compression ratio.
    ratio: CompressionRatio,
    bytes_max: usize,
    base_timestamp: i64,
    max_timestamp: i64,
    closed: bool,
    last_attempt: Time,
    backoff: Duration,
    leader_epoch: LeaderEpoch,
    attempts_when_leader_changed: Option<u32>,
}

impl ProducerBatch {
    fn new(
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

    /// Returns the bytes of `buffer.memory` that the batch holds.
    pub fn memory(&self) -> usize {
        if self.is_split { 0 } else { self.bytes_max }
    }

    /// Returns the encoded size. It is an estimate until a compressed batch is encoded
    /// (`estimatedBytesWritten`).
    pub fn bytes(&self) -> usize {
        match self.encoded.len() {
            0 => HEADER_BYTES + self.ratio.estimate(self.records.len()),
            encoded => encoded,
        }
    }

    fn is_full(&self) -> bool {
        self.closed || (!self.ids.is_empty() && self.bytes() >= self.bytes_max)
    }

    /// Appends a record unless the batch is full; the first always fits. Returns the bytes added.
    fn try_append(
        &mut self,
        id: RecordId,
        timestamp: i64,
        record: &ProducerRecord,
    ) -> Option<usize> {
        let offset = self.ids.len();
        if offset == 0 {
            self.base_timestamp = timestamp;
        }
        let deltas = (timestamp - self.base_timestamp, offset as i64);
        let body_bytes = record_body_bytes(deltas.0, deltas.1, record);
        let bytes = varint_bytes(body_bytes as i64) + body_bytes;
        if self.is_full() || (offset > 0 && self.bytes() + bytes > self.bytes_max) {
            self.closed = true;
            return None;
        }
        let headers =
            record.headers.iter().map(|header| (header.key.as_bytes(), header.value.as_deref()));
        put_record(
            &mut self.records,
            body_bytes,
            deltas,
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
    fn split(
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
            if parts.last_mut().and_then(|last| last.try_append(id, *timestamp, record)).is_some() {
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
            let behind =
                |state: ProducerState| increment(state.base_sequence, part.ids.len() as i32);
            next = next.map(|state| ProducerState { base_sequence: behind(state), ..state });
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
    fn encode(&self, BatchAttributes { compression, is_transactional }: BatchAttributes) -> Bytes {
        let ProducerIdAndEpoch { producer_id, epoch } =
            self.producer.map_or(ProducerIdAndEpoch::NONE, |of| of.producer);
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
    fn note_leader_epoch(&mut self, epoch: LeaderEpoch) {
        if epoch > self.leader_epoch {
            self.leader_epoch = epoch;
            self.attempts_when_leader_changed = Some(self.attempts);
        }
    }

    /// Returns the end of the retry backoff, unless the leader has changed since the last attempt.
    pub fn backs_off_until(&self, now: Time) -> Option<Time> {
        let until = self.last_attempt + self.backoff;
        let leader_changed = self.attempts_when_leader_changed == Some(self.attempts);
        (self.attempts > 0 && !leader_changed && until > now).then_some(until)
    }

    /// The end of its `linger.ms`, unless it may be sent already.
    pub fn lingers_until(&self, now: Time, linger: Duration, is_urged: bool) -> Option<Time> {
        Some(self.last_attempt + linger)
            .filter(|until| now < *until && !is_urged && !self.is_full())
    }
}

#[derive(Default)]
struct PartitionQueue {
    /// The name is interned on first use.
    name: Option<TopicPartition>,
    batches: VecDeque<ProducerBatch>,
    /// A batch is in flight, and the next one must wait
    /// (`max.in.flight.requests.per.connection=1`).
    muted: bool,
}

impl PartitionQueue {
    /// Only the last batch can be open.
    fn is_at_batch_boundary(&self) -> bool {
        self.batches.back().is_none_or(ProducerBatch::is_full)
    }
}

struct TopicQueues {
    partitioner: TopicPartitioner,
    /// The estimate from the topic's batches so far.
    ratio: CompressionRatio,
    partitions: Vec<PartitionQueue>,
}

/// The destination of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Placement {
    Partition(i32),
    /// The current sticky partition.
    Sticky,
}

/// The result of an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Appended {
    pub partition: i32,
    /// The append created a batch or filled one, so the sender must run.
    pub wakes_sender: bool,
}

/// `buffer.memory` is used up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct OutOfMemory;

/// A partition whose first batch may go to its leader now.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Candidate {
    pub leader: BrokerId,
    pub topic: usize,
    pub partition: i32,
    /// The batch is full, has lingered or is flushed, so it triggers a request. Other batches only
    /// join one.
    pub is_sendable: bool,
}

/// The results of [`RecordAccumulator::ready`] other than the candidates.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct ReadyCheck {
    /// The next time at which a linger or a backoff ends.
    pub next_check_at: Option<Time>,
    pub has_unknown_leader: bool,
}

#[derive(Clone, Copy)]
pub(super) struct BatchAttributes {
    pub compression: Compression,
    pub is_transactional: bool,
}

pub(super) struct RecordAccumulator {
    attributes: BatchAttributes,
    batch_size: usize,
    linger: Duration,
    retry_backoff: ExponentialBackoff,
    /// `buffer.memory`
    memory: usize,
    memory_free: usize,
    topics: IndexMap<TopicName, TopicQueues, FxBuildHasher>,
    /// The number of batches in the queues of all partitions.
    queued: usize,
    rng: Rng,
    /// The emptied buffers of encoded batches, kept for reuse.
    spare_records: Vec<Vec<u8>>,
    retries_in_order: bool,
    defects: Defects,
}

impl RecordAccumulator {
    pub fn new(
        attributes: BatchAttributes,
        batch_size: usize,
        linger: Duration,
        retry_backoff: ExponentialBackoff,
        memory: usize,
        rng: Rng,
        defects: Defects,
    ) -> RecordAccumulator {
        RecordAccumulator {
            attributes,
            batch_size: batch_size.max(1),
            linger,
            retry_backoff,
            memory,
            memory_free: memory,
            topics: IndexMap::default(),
            queued: 0,
            rng,
            spare_records: Vec::new(),
            retries_in_order: false,
            defects,
        }
    }

    /// With `true`, a retry returns to the place that its records had in their partition's queue.
    pub fn with_retries_in_order(self, retries_in_order: bool) -> RecordAccumulator {
        RecordAccumulator { retries_in_order, ..self }
    }

    /// Returns the index of a topic, which is assigned on first use.
    pub fn topic_index(&mut self, name: &TopicName) -> usize {
        if let Some(index) = self.topics.get_index_of(name) {
            return index;
        }
        let ratio = CompressionRatio::of(self.attributes.compression);
        let queues =
            TopicQueues { partitioner: TopicPartitioner::default(), ratio, partitions: Vec::new() };
        self.topics.insert_full(name.clone(), queues).0
    }

    pub fn topic_name(&self, index: usize) -> &TopicName {
        self.topics.get_index(index).expect("topics are never removed").0
    }

    pub fn topic_partition(&mut self, topic: usize, partition: i32) -> TopicPartition {
        let (name, queues) = self.topics.get_index_mut(topic).expect("topics are never removed");
        let queue = queue_mut(&mut queues.partitions, partition);
        *queue.name.get_or_insert_with(|| TopicPartition::new(name, partition))
    }

    pub fn round_robin(&mut self, topic: usize, metadata: &TopicMetadata) -> i32 {
        self.topics[topic].partitioner.round_robin(metadata)
    }

    /// Adds a record to its partition's open batch, or to a new one if there is memory for it.
    #[allow(clippy::too_many_arguments)] // what an append is made of
    pub fn append(
        &mut self,
        now: Time,
        topic: usize,
        placement: Placement,
        id: RecordId,
        timestamp: i64,
        record: &ProducerRecord,
        metadata: &TopicMetadata,
    ) -> Result<Appended, OutOfMemory> {
        let partition = match placement {
            Placement::Partition(partition) => partition,
            Placement::Sticky => self.sticky_partition(topic, metadata),
        };
        let queues = &mut self.topics[topic];
        let (ratio, queue) = (queues.ratio, queue_mut(&mut queues.partitions, partition));
        let into_open =
            queue.batches.back_mut().and_then(|last| last.try_append(id, timestamp, record));
        let (bytes, is_new) = match into_open {
            Some(bytes) => (bytes, false),
            None => {
                let memory = self.batch_size.max(batch_bytes_max(record));
                self.memory_free = self.memory_free.checked_sub(memory).ok_or(OutOfMemory)?;
                let records = self.spare_records.pop().unwrap_or_default();
                let mut batch = ProducerBatch::new(topic, partition, now, memory, records, ratio);
                batch.try_append(id, timestamp, record).expect("an empty batch takes any record");
                queue.batches.push_back(batch);
                self.queued += 1;
                (queue.batches[queue.batches.len() - 1].bytes(), true)
            }
        };
        let is_full = queue.batches.len() > 1 || queue.is_at_batch_boundary();
        if placement == Placement::Sticky {
            let can_switch = queue.is_at_batch_boundary();
            let partitioner = &mut self.topics[topic].partitioner;
            partitioner.on_appended(bytes, self.batch_size, can_switch, metadata, &mut self.rng);
        }
        Ok(Appended { partition, wakes_sender: is_full || is_new })
    }

    /// Returns the sticky partition. A switch that waited for an open batch happens first, if that
    /// batch is gone.
    fn sticky_partition(&mut self, topic: usize, metadata: &TopicMetadata) -> i32 {
        let TopicQueues { partitioner, partitions, .. } = &mut self.topics[topic];
        let partition = partitioner.sticky(metadata, &mut self.rng);
        if queue_mut(partitions, partition).is_at_batch_boundary() {
            partitioner.on_appended(0, self.batch_size, true, metadata, &mut self.rng);
        }
        partitioner.sticky(metadata, &mut self.rng)
    }

    /// Collects the partitions whose first batch may be sent now, ordered by leader. `send_all`
    /// ends lingering, for a flush, a close or a record that waits for memory.
    pub fn ready(
        &mut self,
        now: Time,
        metadata: &Metadata,
        send_all: bool,
        candidates: &mut Vec<Candidate>,
    ) -> ReadyCheck {
        candidates.clear();
        let mut check = ReadyCheck::default();
        for (topic, (name, queues)) in self.topics.iter_mut().enumerate() {
            if queues.partitions.iter().all(|queue| queue.batches.is_empty()) {
                continue;
            }
            let topic_metadata = metadata.topic(name);
            for (partition, queue) in queues.partitions.iter_mut().enumerate() {
                let partition = partition as i32;
                let is_crowded = queue.batches.len() > 1;
                let Some(batch) = queue.batches.front_mut() else { continue };
                let known = topic_metadata.map(|t| t.leader(partition));
                let Some((leader, epoch)) =
                    known.and_then(|l| l.leader.map(|leader| (leader, l.epoch)))
                else {
                    check.has_unknown_leader = true;
                    continue;
                };
                batch.note_leader_epoch(epoch);
                if queue.muted {
                    continue;
                }
                let backs_off_until = batch.backs_off_until(now);
                let wait = backs_off_until.or(batch.lingers_until(
                    now,
                    self.linger,
                    is_crowded || send_all,
                ));
                if let Some(until) = wait {
                    check.next_check_at =
                        Some(check.next_check_at.map_or(until, |at| at.min(until)));
                }
                if backs_off_until.is_none() {
                    candidates.push(Candidate {
                        leader,
                        topic,
                        partition,
                        is_sendable: wait.is_none(),
                    });
                }
            }
        }
        candidates.sort_unstable();
        check
    }

    /// The oldest queued batch of each partition, with the name of its topic, and whether others
    /// follow it.
    pub fn first_batches(&self) -> impl Iterator<Item = (&TopicName, &ProducerBatch, bool)> {
        self.topics.iter().flat_map(|(name, queues)| {
            queues.partitions.iter().filter_map(move |queue| {
                Some((name, queue.batches.front()?, queue.batches.len() > 1))
            })
        })
    }

    /// Counts a failure for the first batch of each partition that is due, and for which `error`
    /// has a reason not to send it. Returns the batches that have no retry left, and the time of
    /// the next count.
    ///
    /// The batches that were in flight with it use up their retries in the same time, because each
    /// send of kafkajs has its own `retrier`. They fail in the order of the queue.
    pub fn count_unreachable(
        &mut self,
        now: Time,
        retries: u32,
        error: impl Fn(&TopicName, i32) -> Option<ErrorCode>,
    ) -> (Vec<(ProducerBatch, ErrorCode)>, Option<Time>) {
        let (mut failed, mut next) = (Vec::new(), None);
        let due_at = |batch: &ProducerBatch| batch.counts_again_at.max(batch.created + self.linger);
        for (name, queues) in &mut self.topics {
            for queue in queues.partitions.iter_mut().filter(|queue| !queue.muted) {
                let Some(first) = queue.batches.front() else { continue };
                let Some(code) = error(name, first.partition) else { continue };
                if due_at(first) <= now && first.retries_used >= retries {
                    self.queued -= 1;
                    failed.extend(queue.batches.pop_front().map(|batch| (batch, code)));
                    continue;
                }
                let retried = queue.batches.iter().take_while(|it| it.attempts > 0).count();
                for batch in queue.batches.iter_mut().take(retried.max(1)) {
                    if due_at(batch) <= now && batch.retries_used < retries {
                        // Simulated time would stand still without a backoff.
                        let backoff = self.retry_backoff.after(batch.retries_used, &mut self.rng);
                        batch.counts_again_at = now + backoff.max(Duration::from_millis(1));
                        (batch.retries_used, batch.closed) = (batch.retries_used + 1, true);
                    }
                    next = Time::earliest([next, Some(due_at(batch)).filter(|at| *at > now)]);
                }
            }
        }
        (failed, next)
    }

    /// Closes the open batches of a topic that began before `since`, and frees the room that they
    /// have not used.
    pub fn close_older(&mut self, topic: usize, since: Time) {
        for queue in &mut self.topics[topic].partitions {
            let Some(batch) =
                queue.batches.back_mut().filter(|batch| !batch.closed && batch.created < since)
            else {
                continue;
            };
            let unused = batch.bytes_max.saturating_sub(batch.bytes());
            (batch.closed, batch.bytes_max, self.memory_free) =
                (true, batch.bytes_max - unused, self.memory_free + unused);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.queued == 0
    }

    pub fn first_batch(&self, candidate: Candidate) -> &ProducerBatch {
        let queue = &self.topics[candidate.topic].partitions[candidate.partition as usize];
        queue.batches.front().expect("a candidate has a batch")
    }

    /// Removes a candidate's first batch, closed and encoded. `producer` applies if the batch has
    /// no state yet. The caller clears [`ProducerBatch::was_reassigned`].
    pub fn drain(
        &mut self,
        candidate: Candidate,
        mute: bool,
        producer: Option<ProducerState>,
    ) -> (ProducerBatch, Bytes) {
        let queues = &mut self.topics[candidate.topic];
        let queue = &mut queues.partitions[candidate.partition as usize];
        let mut batch = queue.batches.pop_front().expect("a candidate has a batch");
        self.queued -= 1;
        assert!(!queue.muted);
        let is_overtaking = queue
            .batches
            .front()
            .is_some_and(|next| batch.producer.is_none() && next.producer.is_some());
        assert!(
            !is_overtaking || self.defects.has(Defect::RetryUnordered),
            "a new batch waits for the retries"
        );
        queue.muted = mute;
        if batch.encoded.is_empty() {
            batch.closed = true;
            batch.producer = batch.producer.or(producer);
            batch.encoded = batch.encode(self.attributes);
            batch.records_bytes = batch.records.len();
            queues.ratio.observe(batch.records_bytes, batch.encoded.len() - HEADER_BYTES);
            let mut records = std::mem::take(&mut batch.records);
            records.clear();
            self.spare_records.push(records);
        }
        let encoded = batch.encoded.clone();
        (batch, encoded)
    }

    pub fn unmute(&mut self, topic: usize, partition: i32) {
        queue_mut(&mut self.topics[topic].partitions, partition).muted = false;
    }

    /// Puts a batch back at the front of its partition for a retry. Without idempotence, batches
    /// that were in flight together return in reverse order, as in Kafka. With it they are sorted
    /// by sequence (`insertInSequenceOrder`).
    pub fn reenqueue(&mut self, now: Time, mut batch: ProducerBatch) {
        assert!(!batch.encoded.is_empty(), "only what was sent is sent again");
        let earlier = batch.attempts.max(batch.retries_used.saturating_sub(1));
        batch.backoff = self.retry_backoff.after(earlier, &mut self.rng);
        batch.counts_again_at = now + batch.backoff;
        batch.attempts += 1;
        batch.last_attempt = now;
        self.enqueue_again(batch);
    }

    /// Splits an oversized batch and puts the parts, with no attempts, at the front of the
    /// partition. The compression estimate is reset (KIP-126, `splitAndReenqueue`). Returns each
    /// part's producer state and record count.
    pub fn split(&mut self, batch: &ProducerBatch) -> Vec<(Option<ProducerState>, usize)> {
        let (name, queues) =
            self.topics.get_index_mut(batch.topic).expect("topics are never removed");
        queues.ratio.reset(batch.records_bytes, batch.encoded.len() - HEADER_BYTES);
        let parts = batch.split(self.batch_size, name, queues.ratio);
        assert!(parts.iter().map(|part| part.ids.len()).sum::<usize>() == batch.ids.len());
        let sequences = parts.iter().map(|part| (part.producer, part.ids.len())).collect();
        for part in parts.into_iter().rev() {
            self.enqueue_again(part);
        }
        sequences
    }

    fn enqueue_again(&mut self, batch: ProducerBatch) {
        self.queued += 1;
        let queue = queue_mut(&mut self.topics[batch.topic].partitions, batch.partition);
        let sequence =
            |batch: &ProducerBatch| batch.producer.map(|producer| producer.base_sequence);
        if self.defects.has(Defect::RetryUnordered) {
            // The batches that were behind it are sent first, even with only one request in flight.
            queue.batches.push_back(batch);
        } else if let Some(own) = sequence(&batch) {
            let is_before =
                |other: &&ProducerBatch| sequence(other).is_some_and(|other| other < own);
            let at = queue.batches.iter().take_while(is_before).count();
            queue.batches.insert(at, batch);
        } else if self.retries_in_order {
            let is_older = |other: &&ProducerBatch| other.ids.first() < batch.ids.first();
            let at = queue.batches.iter().take_while(is_older).count();
            queue.batches.insert(at, batch);
        } else {
            queue.batches.push_front(batch);
        }
    }

    /// Returns a partition's queued batches, including retries.
    pub fn queued_mut(
        &mut self,
        topic: usize,
        partition: i32,
    ) -> impl Iterator<Item = &mut ProducerBatch> {
        queue_mut(&mut self.topics[topic].partitions, partition).batches.iter_mut()
    }

    pub fn deallocate(&mut self, batch: &ProducerBatch) {
        self.memory_free += batch.memory();
        assert!(self.memory_free <= self.memory, "a batch gives its memory back once");
    }

    /// Removes the batches whose delivery timeout has passed, in send order. Returns the next
    /// expiry time.
    pub fn expired(
        &mut self,
        now: Time,
        delivery_timeout: Duration,
        expired: &mut Vec<ProducerBatch>,
    ) -> Option<Time> {
        let mut next: Option<Time> = None;
        for queue in self.topics.values_mut().flat_map(|t| t.partitions.iter_mut()) {
            while let Some(batch) = queue.batches.pop_front() {
                if !batch.is_expired(now, delivery_timeout) {
                    let at = batch.created + delivery_timeout;
                    next = Some(next.map_or(at, |n| n.min(at)));
                    queue.batches.push_front(batch);
                    break;
                }
                self.queued -= 1;
                expired.push(batch);
            }
        }
        next
    }

    /// Removes the batches that were never sent (`abortUndrainedBatches`).
    pub fn take_unsent(&mut self) -> Vec<ProducerBatch> {
        let mut unsent = Vec::new();
        for queue in self.topics.values_mut().flat_map(|topic| topic.partitions.iter_mut()) {
            let sent = queue.batches.iter().take_while(|batch| batch.producer.is_some()).count();
            unsent.extend(queue.batches.split_off(sent));
        }
        self.queued -= unsent.len();
        unsent
    }

    /// Removes all batches that are not in flight.
    pub fn take_all(&mut self) -> Vec<ProducerBatch> {
        self.queued = 0;
        let queues = self.topics.values_mut().flat_map(|t| t.partitions.iter_mut());
        queues.flat_map(|q| std::mem::take(&mut q.batches)).collect()
    }
}

fn queue_mut(partitions: &mut Vec<PartitionQueue>, partition: i32) -> &mut PartitionQueue {
    let index = usize::try_from(partition).expect("partitions are checked against metadata");
    if partitions.len() <= index {
        partitions.resize_with(index + 1, PartitionQueue::default);
    }
    &mut partitions[index]
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;
    use kafka_protocol::records::RecordBatchDecoder;
    use rand::SeedableRng;

    use super::super::metadata::tests::{known, learn, topic_name};
    use super::*;

    const LINGER: Duration = Duration::from_millis(10);
    const DELIVERY_TIMEOUT: Duration = Duration::from_secs(1);

    fn accumulator(batch_size: usize, memory: usize) -> RecordAccumulator {
        compressing(Compression::None, batch_size, memory)
    }

    fn compressing(
        compression: Compression,
        batch_size: usize,
        memory: usize,
    ) -> RecordAccumulator {
        let backoff =
            ExponentialBackoff::new(Duration::from_millis(100), Duration::from_millis(100));
        RecordAccumulator::new(
            BatchAttributes { compression, is_transactional: false },
            batch_size,
            LINGER,
            backoff,
            memory,
            Rng::seed_from_u64(1),
            Defects::NONE,
        )
    }

    fn at(millis: u64) -> Time {
        Time::from_millis(millis)
    }

    fn append(
        accumulator: &mut RecordAccumulator,
        metadata: &Metadata,
        now: Time,
        bytes: usize,
    ) -> Result<Appended, OutOfMemory> {
        let topic = accumulator.topic_index(&topic_name());
        let known = metadata.topic(&topic_name()).expect("known");
        // Every other record has headers.
        let headers = match bytes % 2 {
            0 => Vec::new(),
            _ => vec![RecordHeader { key: StrBytes::from_static_str("h"), value: None }],
        };
        let bytes = if headers.is_empty() { bytes } else { bytes.saturating_sub(3) };
        let value = Some(Bytes::from(vec![b'x'; bytes]));
        let record = ProducerRecord {
            topic: topic_name(),
            partition: None,
            key: None,
            value,
            headers,
            timestamp_ms: None,
        };
        accumulator.append(now, topic, Placement::Partition(0), RecordId(0), 1_000, &record, known)
    }

    fn ready(
        accumulator: &mut RecordAccumulator,
        metadata: &Metadata,
        now: Time,
        send_all: bool,
    ) -> (Vec<Candidate>, ReadyCheck) {
        let mut candidates = Vec::new();
        let check = accumulator.ready(now, metadata, send_all, &mut candidates);
        (candidates, check)
    }

    fn candidate(is_sendable: bool) -> Candidate {
        Candidate { leader: BrokerId(1), topic: 0, partition: 0, is_sendable }
    }

    #[test]
    fn a_batch_is_sendable_when_it_lingered_or_is_full_or_everything_is_to_go() {
        let wait = |until| ReadyCheck { next_check_at: Some(at(until)), has_unknown_leader: false };
        let go = ReadyCheck::default();
        let cases = [
            ("lingering", &[10][..], 5, false, false, wait(10)),
            ("lingered out", &[10], 10, false, true, go),
            ("flushed", &[10], 0, true, true, go),
            ("full to the byte", &[11, 63], 0, false, true, go),
            ("a second batch behind it", &[60, 60], 0, false, true, go),
        ];
        for (case, records, now, send_all, is_sendable, check) in cases {
            let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(150, 10_000));
            for &bytes in records {
                append(&mut accumulator, &metadata, at(0), bytes).expect("memory");
            }
            let got = ready(&mut accumulator, &metadata, at(now), send_all);
            assert_eq!(got, (vec![candidate(is_sendable)], check), "{case}");
        }
    }

    #[test]
    fn a_partition_without_leader_is_no_candidate_and_says_so() {
        let (metadata, mut accumulator) = (known(&[(-1, 0)]), accumulator(150, 10_000));
        append(&mut accumulator, &metadata, at(0), 10).expect("memory");
        let check = ReadyCheck { next_check_at: None, has_unknown_leader: true };
        assert_eq!(ready(&mut accumulator, &metadata, at(99), false), (vec![], check));
    }

    #[test]
    fn a_muted_partition_waits_for_its_batch_in_flight() {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
        for _ in 0..2 {
            append(&mut accumulator, &metadata, at(0), 100).expect("memory");
        }
        accumulator.drain(candidate(true), true, None);
        assert_eq!(ready(&mut accumulator, &metadata, at(99), false).0, []);
        accumulator.unmute(0, 0);
        assert_eq!(ready(&mut accumulator, &metadata, at(99), false).0, [candidate(true)]);
    }

    #[test]
    fn a_retry_backs_off_unless_the_leader_has_changed_since() {
        let (mut metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
        append(&mut accumulator, &metadata, at(0), 10).expect("memory");
        ready(&mut accumulator, &metadata, at(0), false);
        let (batch, _) = accumulator.drain(candidate(true), false, None);
        accumulator.reenqueue(at(50), batch);
        let backs_off = ReadyCheck { next_check_at: Some(at(150)), has_unknown_leader: false };
        assert_eq!(ready(&mut accumulator, &metadata, at(149), true), (vec![], backs_off));
        learn(&mut metadata, at(149), 1, &[(1, 1)]);
        assert_eq!(ready(&mut accumulator, &metadata, at(149), true).0, [candidate(true)]);
    }

    #[test]
    fn a_record_larger_than_batch_size_gets_a_batch_of_its_own() {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(100, 10_000));
        for bytes in [10, 500, 10] {
            append(&mut accumulator, &metadata, at(0), bytes).expect("memory");
        }
        let sizes: Vec<usize> = accumulator.take_all().iter().map(|b| b.ids.len()).collect();
        assert_eq!(sizes, [1, 1, 1]);
    }

    #[test]
    fn memory_is_refused_beyond_the_bound_and_comes_back() {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(200, 400));
        for _ in 0..2 {
            append(&mut accumulator, &metadata, at(0), 100).expect("two batches fit");
        }
        assert_eq!(append(&mut accumulator, &metadata, at(0), 100), Err(OutOfMemory));
        let (batch, _) = accumulator.drain(candidate(true), false, None);
        accumulator.deallocate(&batch);
        assert!(append(&mut accumulator, &metadata, at(0), 100).is_ok());
    }

    #[test]
    fn expiry_takes_the_oldest_batches_and_tells_when_the_next_is_due() {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
        for millis in [0, 100, 200] {
            append(&mut accumulator, &metadata, at(millis), 100).expect("memory");
        }
        let mut expired = Vec::new();
        let next = accumulator.expired(at(1_100), DELIVERY_TIMEOUT, &mut expired);
        assert_eq!(expired.iter().map(|b| b.created).collect::<Vec<_>>(), [at(0), at(100)]);
        assert_eq!(next, Some(at(1_200)));
    }

    #[test]
    fn the_size_of_a_batch_is_known_before_it_is_encoded_and_a_retry_sends_the_same_bytes() {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1 << 20, 1 << 21));
        for bytes in (0..300).chain([8_191, 8_192, 70_000]) {
            append(&mut accumulator, &metadata, at(0), bytes).expect("memory");
        }
        let (batch, encoded) = accumulator.drain(candidate(true), false, None);
        assert_eq!(batch.bytes(), encoded.len());
        let decoded = RecordBatchDecoder::decode(&mut encoded.clone()).expect("a valid batch");
        assert_eq!(decoded.records.len(), 303);
        accumulator.reenqueue(at(0), batch);
        assert_eq!(accumulator.drain(candidate(true), false, None).1, encoded);
    }

    #[test]
    fn batches_with_sequences_are_tried_again_in_their_order_however_they_come_back() {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
        for _ in 0..5 {
            append(&mut accumulator, &metadata, at(0), 100).expect("memory");
        }
        let producer = ProducerIdAndEpoch { producer_id: 42, epoch: 3 };
        let state = |base_sequence| Some(ProducerState { producer, base_sequence });
        let mut sent: Vec<_> =
            (0..4).map(|at| accumulator.drain(candidate(true), false, state(at)).0).collect();
        for back in [2, 0, 1, 0] {
            accumulator.reenqueue(at(0), sent.remove(back));
        }
        let queued: Vec<_> = accumulator.queued_mut(0, 0).map(|batch| batch.producer).collect();
        assert_eq!(queued, [state(0), state(1), state(2), state(3), None]);
    }

    #[test]
    fn a_batch_carries_its_producer_state_and_can_be_reassigned() {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1 << 20, 1 << 21));
        for _ in 0..3 {
            append(&mut accumulator, &metadata, at(0), 100).expect("memory");
        }
        let says = |bytes: &Bytes| {
            let header = faultline_log::batch::checked(bytes, true).expect("whole and valid");
            (header.producer_id, header.producer_epoch, header.base_sequence, header.records_count)
        };
        let state = |epoch, base_sequence| ProducerState {
            producer: ProducerIdAndEpoch { producer_id: 42, epoch },
            base_sequence,
        };
        let (mut batch, encoded) =
            accumulator.drain(candidate(true), false, Some(state(0, i32::MAX)));
        assert_eq!(says(&encoded), (42, 0, i32::MAX, 3));
        batch.reassign(state(1, 0));
        accumulator.reenqueue(at(0), batch);
        assert_eq!(says(&accumulator.drain(candidate(true), false, None).1), (42, 1, 0, 3));
    }

    #[test]
    fn a_batch_takes_more_records_once_the_topic_has_been_seen_to_compress() {
        for compression in
            [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
        {
            let (metadata, mut accumulator) =
                (known(&[(1, 0)]), compressing(compression, 2_000, 1 << 20));
            let mut sizes = Vec::new();
            for _ in 0..200 {
                while accumulator.topics.is_empty()
                    || accumulator.topics[0].partitions.iter().all(|q| q.batches.len() < 2)
                {
                    append(&mut accumulator, &metadata, at(0), 100).expect("memory");
                }
                let (batch, encoded) = accumulator.drain(candidate(true), false, None);
                let header = Header::parse(&encoded).expect("a valid batch");
                let mut records =
                    Records::open(&header, &encoded).expect("records that can be unpacked");
                let count = std::iter::from_fn(|| records.next()).filter(Result::is_ok).count();
                let used = faultline_log::compression::of_attributes(header.attributes);
                assert_eq!((used, count), (Ok(compression), batch.ids.len()));
                assert_eq!(batch.bytes(), encoded.len());
                sizes.push(batch.ids.len());
                accumulator.deallocate(&batch);
            }
            assert!(
                sizes[199] > 3 * sizes[0],
                "{compression:?}: {} and then {}",
                sizes[0],
                sizes[199]
            );
        }
    }
}
