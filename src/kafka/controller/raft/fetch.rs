//! Serves the metadata log and its snapshots to brokers and to other controllers.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use faultline_protocol::detail::RaftStep;
use faultline_protocol::fetch::{FetchResponse, FetchedTopic, PartitionResponse};
use faultline_protocol::wire::{RequestFrame, encode_response};
use faultline_protocol::{BrokerId, ErrorCode, Few, LeaderEpoch, Offset, ReplicaKey};
use faultline_world::{BytesList, ConnId, Time};
use kafka_protocol::messages::fetch_response::{
    FetchableTopicResponse, LeaderIdAndEpoch, PartitionData, SnapshotId,
};
use kafka_protocol::messages::{
    FetchRequest as LibraryFetchRequest, FetchResponse as LibraryFetchResponse,
    FetchSnapshotRequest, FetchSnapshotResponse, fetch_snapshot_response,
};
use uuid::Uuid;

use super::{INVALID, UNKNOWN, metadata_topic};
use crate::metadata_log::{Fetched, SnapshotPiece};
use crate::quorum::LogEnd;
use crate::{Controller, METADATA_TOPIC, METADATA_TOPIC_ID, ParkedFetch, ServeError, Served};

/// From this version on, a Fetch names topics by id.
const FETCH_HAS_IDS: i16 = 13;
/// From this version on, the fetcher's id is in `replica_state`.
const FETCH_HAS_REPLICA_STATE: i16 = 15;

/// Responses to Fetch have not changed since this version.
const FETCH_RESPONSE_VERSION: i16 = 16;

/// The parameters of a Fetch of the metadata log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MetadataFetch {
    /// The version in which the response is encoded.
    version: i16,
    correlation_id: i32,
    topic_id: Uuid,
    replica: ReplicaKey,
    offset: Offset,
    /// [`LeaderEpoch::NONE`] matches any epoch.
    leader_epoch: LeaderEpoch,
    last_fetched_epoch: LeaderEpoch,
    /// The high watermark that the fetcher knows. Before version 18 it is absent and reads as the
    /// maximum.
    high_watermark: Offset,
    max_wait_ms: i32,
}

impl MetadataFetch {
    /// Returns `None` unless the request is for the metadata partition alone
    /// (`RaftUtil.hasValidTopicPartition`).
    fn read(request: &LibraryFetchRequest, frame: &RequestFrame) -> Option<MetadataFetch> {
        let api_version = frame.api_version;
        let [topic] = request.topics.as_slice() else { return None };
        let [partition] = topic.partitions.as_slice() else { return None };
        let is_metadata = if api_version >= FETCH_HAS_IDS {
            topic.topic_id == METADATA_TOPIC_ID
        } else {
            topic.topic.as_str() == METADATA_TOPIC
        };
        if !is_metadata || partition.partition != 0 {
            return None;
        }

        let replica = if api_version >= FETCH_HAS_REPLICA_STATE {
            request.replica_state.replica_id
        } else {
            request.replica_id
        };
        let replica =
            ReplicaKey { id: BrokerId(replica.0), directory: partition.replica_directory_id };
        Some(MetadataFetch {
            version: api_version.min(FETCH_RESPONSE_VERSION),
            correlation_id: frame.correlation_id,
            topic_id: topic.topic_id,
            replica,
            offset: Offset(partition.fetch_offset),
            leader_epoch: LeaderEpoch(partition.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
            high_watermark: Offset(partition.high_watermark),
            max_wait_ms: request.max_wait_ms,
        })
    }

    /// Controllers store the log, so they can truncate records that are never committed.
    fn stores_log(&self) -> bool {
        !self.replica.directory.is_nil()
    }

    fn is_invalid(&self) -> bool {
        self.max_wait_ms < 0
            || self.offset < Offset::ZERO
            || self.last_fetched_epoch < LeaderEpoch::NONE
            || self.leader_epoch != LeaderEpoch::NONE && self.last_fetched_epoch > self.leader_epoch
    }

    /// Returns whether the fetcher has something to read. Brokers get only committed records.
    /// Controllers also get uncommitted records and a higher high watermark (KIP-1166).
    pub fn has_data(&self, log_end: Offset, high_watermark: Offset) -> bool {
        if self.stores_log() {
            self.offset < log_end || self.high_watermark < high_watermark
        } else {
            self.offset < high_watermark
        }
    }
}

impl Controller {
    /// Serves a Fetch of the metadata log (`KafkaRaftClient.handleFetchRequest`). Without an error,
    /// a divergence or new data, the response waits for data for at most `max_wait_ms`.
    pub(crate) fn fetch(
        &mut self,
        now: Time,
        conn: ConnId,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let Some(wanted) = MetadataFetch::read(&frame.body()?, frame) else {
            let response = FetchResponse {
                error: Some(ErrorCode::InvalidRequest),
                ..FetchResponse::default()
            };
            let version = frame.api_version.min(FETCH_RESPONSE_VERSION);
            return Ok(Served::Response(response.encode(version, frame.correlation_id)));
        };

        let read = self.read(now, &wanted)?;
        let is_empty = matches!(&read, Ok(Fetched::Records(bytes)) if bytes.is_empty());
        if wanted.max_wait_ms == 0
            || !is_empty
            || wanted.has_data(self.log.end_offset(), self.high_watermark())
        {
            return Ok(Served::Response(self.fetch_response(&wanted, read)));
        }

        let deadline = now + Duration::from_millis(wanted.max_wait_ms as u64);
        self.fetches.push(ParkedFetch { conn, wanted, deadline });
        Ok(Served::Later)
    }

    /// Returns the high watermark for a response, or -1 while it is unknown.
    pub(crate) fn high_watermark(&self) -> Offset {
        self.quorum.high_watermark().unwrap_or(UNKNOWN)
    }

    /// Reads for a Fetch. The outer error comes from the local disk, and the inner one is for the
    /// fetcher.
    pub(crate) fn read(
        &mut self,
        now: Time,
        wanted: &MetadataFetch,
    ) -> io::Result<Result<Fetched, ErrorCode>> {
        if wanted.is_invalid() {
            return Ok(Err(ErrorCode::InvalidRequest));
        }

        let epoch = if wanted.leader_epoch == LeaderEpoch::NONE {
            self.quorum.epoch()
        } else {
            wanted.leader_epoch
        };
        if let Err(error) = self.quorum.check_fetch(epoch) {
            return Ok(Err(error));
        }

        let up_to = if wanted.stores_log() { self.log.end_offset() } else { self.committed() };
        let read = self.log.read(wanted.offset, wanted.last_fetched_epoch, up_to)?;
        if matches!(read, Fetched::Records(_)) && wanted.replica.id != BrokerId::NONE {
            self.observe_step(RaftStep::FetchedBy(wanted.replica));
            self.quorum.fetched_by(now, wanted.replica, wanted.offset);
        }
        Ok(Ok(read))
    }

    pub(crate) fn fetch_response(
        &self,
        wanted: &MetadataFetch,
        read: Result<Fetched, ErrorCode>,
    ) -> BytesList {
        let mut partition = PartitionResponse {
            index: 0,
            error: read.as_ref().err().copied(),
            high_watermark: if read.is_ok() { self.high_watermark() } else { UNKNOWN },
            last_stable_offset: UNKNOWN,
            log_start: self.log.start_offset(),
            diverging_epoch: None,
            current_leader: Some((
                self.quorum.leader().unwrap_or(BrokerId::NONE),
                self.quorum.epoch(),
            )),
            aborted_transactions: None,
            preferred_read_replica: None,
            records: BytesList::new(),
        };
        match read {
            Ok(Fetched::Records(records)) => partition.records = records,
            Ok(Fetched::Diverging { epoch, end_offset }) => {
                partition.diverging_epoch = Some((epoch, end_offset))
            }
            Ok(Fetched::Snapshot(snapshot)) => return self.snapshot_response(wanted, snapshot),
            Err(_) => {}
        }

        let topic = FetchedTopic { name: metadata_topic(), id: wanted.topic_id, partitions: 1 };
        let response = FetchResponse {
            topics: Few::from([topic]),
            partitions: vec![partition],
            ..FetchResponse::default()
        };
        response.encode(wanted.version, wanted.correlation_id)
    }

    /// Encodes a response that names a snapshot. The brokers' faster encoder lacks that field.
    fn snapshot_response(&self, wanted: &MetadataFetch, snapshot: LogEnd) -> BytesList {
        let id =
            SnapshotId::default().with_end_offset(snapshot.offset.0).with_epoch(snapshot.epoch.0);
        let leader = LeaderIdAndEpoch::default()
            .with_leader_id(self.quorum.leader().unwrap_or(BrokerId::NONE).0.into())
            .with_leader_epoch(self.quorum.epoch().0);
        let partition = PartitionData::default()
            .with_high_watermark(self.high_watermark().0)
            .with_log_start_offset(self.log.start_offset().0)
            .with_current_leader(leader)
            .with_snapshot_id(id)
            .with_records(Some(Bytes::new()));
        let topic = FetchableTopicResponse::default()
            .with_topic(metadata_topic())
            .with_topic_id(wanted.topic_id)
            .with_partitions(vec![partition]);
        let response = LibraryFetchResponse::default().with_responses(vec![topic]);
        encode_response::<LibraryFetchRequest>(&response, wanted.version, wanted.correlation_id)
            .expect("these fields are in every version that is served")
            .into()
    }

    /// Serves a piece of a snapshot (`KafkaRaftClient.handleFetchSnapshotRequest`).
    pub(crate) fn fetch_snapshot(
        &mut self,
        now: Time,
        frame: &RequestFrame,
    ) -> Result<Served, ServeError> {
        let request: FetchSnapshotRequest = frame.body()?;
        let reject = || {
            Served::with::<FetchSnapshotRequest>(
                frame,
                &FetchSnapshotResponse::default().with_error_code(INVALID),
            )
        };
        let [topic] = request.topics.as_slice() else { return reject() };
        let [asked] = topic.partitions.as_slice() else { return reject() };

        let is_metadata = topic.name.as_str() == METADATA_TOPIC && asked.partition == 0;
        let snapshot = LogEnd::new(asked.snapshot_id.epoch, asked.snapshot_id.end_offset);
        let piece = match self.quorum.check_fetch(LeaderEpoch(asked.current_leader_epoch)) {
            _ if !is_metadata => Err(ErrorCode::UnknownTopicOrPartition),
            Err(error) => Err(error),
            Ok(()) => {
                let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0);
                self.log.read_snapshot(snapshot, asked.position, bytes_max)?
            }
        };

        let leader = fetch_snapshot_response::LeaderIdAndEpoch::default()
            .with_leader_id(self.quorum.leader().unwrap_or(BrokerId::NONE).0.into())
            .with_leader_epoch(self.quorum.epoch().0);
        let mut partition = fetch_snapshot_response::PartitionSnapshot::default()
            .with_index(asked.partition)
            .with_current_leader(leader);
        match piece {
            Err(error) => partition.error_code = error.code(),
            Ok(SnapshotPiece { file_bytes, content }) => {
                let replica = ReplicaKey {
                    id: BrokerId(request.replica_id.0),
                    directory: asked.replica_directory_id,
                };
                self.observe_step(RaftStep::FetchedBy(replica));
                self.quorum.snapshot_fetched_by(now, replica);
                partition.snapshot_id = fetch_snapshot_response::SnapshotId::default()
                    .with_end_offset(snapshot.offset.0)
                    .with_epoch(snapshot.epoch.0);
                partition.size = i64::try_from(file_bytes).unwrap_or(i64::MAX);
                partition.position = asked.position;
                partition.unaligned_records = content;
            }
        }

        let topic = fetch_snapshot_response::TopicSnapshot::default()
            .with_name(topic.name.clone())
            .with_partitions(vec![partition]);
        let response = FetchSnapshotResponse::default().with_topics(vec![topic]);
        Served::with::<FetchSnapshotRequest>(frame, &response)
    }
}
