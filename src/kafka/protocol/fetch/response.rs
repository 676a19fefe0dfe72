//! The Fetch response. Only the envelope is written to a buffer. Records are not copied unless they
//! are small (`MultiRecordsSend`).

use bytes::{Buf, BufMut, Bytes};
use faultline_world::{BytesList, encode_pooled};
use kafka_protocol::messages::fetch_response::{AbortedTransaction, NodeEndpoint};

use super::{FLEXIBLE, FetchedTopic, VERSIONS};
use crate::codec::{
    DecodeError, Few, Field, Library, Reader, Writer, code_of, error_of, put_fixed,
};
use crate::{BrokerId, ErrorCode, LeaderEpoch, Offset};

/// A Fetch response as a broker writes it and a follower reads it.
#[derive(Clone, Default, Debug)]
pub struct FetchResponse {
    /// The time for which a quota throttles the fetcher.
    pub throttle_ms: i32,
    pub error: Option<ErrorCode>,
    /// 0 if there is no session (KIP-227). From version 7 on.
    pub session_id: i32,
    pub topics: Few<FetchedTopic>,
    pub partitions: Vec<PartitionResponse>,
    /// The addresses of the brokers that `current_leader` names (KIP-951), from version 16 on.
    pub node_endpoints: Vec<NodeEndpoint>,
}

#[derive(Clone, Debug)]
pub struct PartitionResponse {
    pub index: i32,
    pub error: Option<ErrorCode>,
    /// -1 with an error.
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    /// The epoch and offset at which the fetcher's log diverges from ours (KIP-595). From version
    /// 12 on.
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// From version 12 on.
    pub current_leader: Option<(BrokerId, LeaderEpoch)>,
    /// `None` if the fetcher also reads uncommitted records.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// The replica that the consumer should fetch from instead (KIP-392). From version 11 on.
    pub preferred_read_replica: Option<BrokerId>,
    pub records: BytesList,
}

impl PartitionResponse {
    /// A response without records.
    pub fn error(index: i32, error: ErrorCode) -> PartitionResponse {
        const UNKNOWN: Offset = Offset(-1);
        PartitionResponse {
            index,
            error: Some(error),
            high_watermark: UNKNOWN,
            last_stable_offset: UNKNOWN,
            log_start: UNKNOWN,
            diverging_epoch: None,
            current_leader: None,
            aborted_transactions: Some(Vec::new()),
            preferred_read_replica: None,
            records: BytesList::new(),
        }
    }
}

impl FetchResponse {
    /// Encodes the response with its header.
    pub fn encode(self, version: i16, correlation_id: i32) -> BytesList {
        let mut uncopied = Uncopied::new();
        let envelope = encode_pooled(|buffer| {
            let mut out = Writer::new(buffer, version, FLEXIBLE);
            out.put(&correlation_id);
            out.no_tagged_fields();
            out.put(&self.throttle_ms);
            if version >= 7 {
                out.put(&self.error);
                out.put(&self.session_id);
            }

            out.length(self.topics.len());
            let mut partitions = self.partitions.into_iter();
            for topic in &self.topics {
                if version <= 12 {
                    out.put(&topic.name)
                } else {
                    out.put(&topic.id)
                }
                out.length(topic.partitions);
                for partition in partitions.by_ref().take(topic.partitions) {
                    partition.encode(&mut out, &mut uncopied);
                }
                out.no_tagged_fields();
            }

            out.node_endpoints(if version >= 16 { &self.node_endpoints } else { &[] });
        });
        fill(envelope, uncopied)
    }

    /// Reads a response frame. Snapshot ids and unknown fields are skipped.
    pub fn decode(frame: &Bytes, version: i16) -> Result<FetchResponse, DecodeError> {
        if !VERSIONS.contains(&version) {
            return Err(DecodeError::Invalid("version"));
        }

        let mut reader = Reader::new(frame, 0, version, FLEXIBLE);
        reader.get::<i32>(); // correlation id
        reader.skip_tagged_fields();
        let mut response = FetchResponse { throttle_ms: reader.get(), ..FetchResponse::default() };
        if version >= 7 {
            response.error = reader.get();
            response.session_id = reader.get();
        }

        response.partitions.reserve_exact(1);
        response.topics = reader.array(|reader| {
            FetchedTopic::decode(reader, |reader| {
                response.partitions.push(PartitionResponse::decode(reader))
            })
        });

        reader.tagged_fields(|tag, field| {
            if tag == 0 && version >= 16 {
                response.node_endpoints = field.array(Reader::library);
            }
        });
        reader.end(response)
    }
}

impl PartitionResponse {
    fn decode(reader: &mut Reader<'_>) -> PartitionResponse {
        let version = reader.version();
        let mut read = &reader.fixed::<22>()[..];
        let index = read.get_i32();
        let error = error_of(read.get_i16());
        let high_watermark = Offset(read.get_i64());
        let last_stable_offset = Offset(read.get_i64());

        let log_start = if version >= 5 { reader.get() } else { Offset(-1) };
        let aborted_transactions = reader.nullable_array(Reader::library);
        let preferred = if version >= 11 { reader.get() } else { BrokerId::NONE };
        let preferred_read_replica =
            if preferred == BrokerId::NONE { None } else { Some(preferred) };
        let records = reader.bytes().unwrap_or_default().into();

        let mut diverging_epoch = None;
        let mut current_leader = None;
        reader.tagged_fields(|tag, field| match tag {
            0 => diverging_epoch = Some((field.get(), field.get())),
            1 => current_leader = Some((field.get(), field.get())),
            _ => {}
        });

        PartitionResponse {
            index,
            error,
            high_watermark,
            last_stable_offset,
            log_start,
            diverging_epoch,
            current_leader,
            aborted_transactions,
            preferred_read_replica,
            records,
        }
    }

    fn encode(self, out: &mut Writer<'_>, uncopied: &mut Uncopied) {
        put_fixed::<22>(out.buffer, |out| {
            out.put_i32(self.index);
            out.put_i16(code_of(self.error));
            out.put_i64(self.high_watermark.0);
            out.put_i64(self.last_stable_offset.0);
        });
        if out.version() >= 5 {
            out.put(&self.log_start);
        }
        Option::<Vec<Library>>::write(&self.aborted_transactions, out);
        if out.version() >= 11 {
            out.put(&self.preferred_read_replica.unwrap_or(BrokerId::NONE));
        }

        out.length(self.records.len());
        if self.records.len() <= COPIED_BYTES_MAX {
            for piece in self.records.pieces() {
                out.buffer.extend_from_slice(piece);
            }
        } else {
            uncopied.push((out.buffer.len(), self.records));
        }

        if out.version() >= FLEXIBLE {
            out.buffer.push(
                u8::from(self.diverging_epoch.is_some()) + u8::from(self.current_leader.is_some()),
            );
            if let Some(diverging_epoch) = &self.diverging_epoch {
                out.tagged_field(0, |out| out.put(diverging_epoch));
            }
            if let Some(leader) = &self.current_leader {
                out.tagged_field(1, |out| out.put(leader));
            }
        }
    }
}

/// Records up to this size are copied into the envelope, because a separate piece would cost more.
const COPIED_BYTES_MAX: usize = 512;

/// The records that are not copied, each with its position in the envelope.
type Uncopied = Vec<(usize, BytesList)>;

/// Builds the frame by inserting the uncopied records into the envelope.
fn fill(envelope: Bytes, uncopied: Uncopied) -> BytesList {
    if uncopied.is_empty() {
        return envelope.into();
    }

    let mut frame = BytesList::new();
    frame.reserve(uncopied.iter().map(|(_, records)| records.pieces().count() + 1).sum());
    let mut start = 0;
    for (at, records) in uncopied {
        frame.push(envelope.slice(start..at));
        frame.append(records);
        start = at;
    }
    frame.push(envelope.slice(start..));
    frame
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::{
        EpochEndOffset, FetchResponse as LibraryFetchResponse, FetchableTopicResponse,
        LeaderIdAndEpoch, PartitionData,
    };
    use kafka_protocol::messages::{FetchRequest as LibraryFetchRequest, TopicName};
    use kafka_protocol::protocol::StrBytes;
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;
    use crate::wire;

    fn partition() -> impl Strategy<Value = PartitionResponse> {
        let piece = proptest::collection::vec(any::<u8>(), 0..2 * COPIED_BYTES_MAX);
        let records = proptest::collection::vec(piece, 0..4);
        let offsets = (any::<i64>(), any::<i64>(), any::<i64>());
        let epochs =
            (proptest::option::of((0..9i32, 0..9i64)), proptest::option::of((0..9i32, 0..9i32)));
        let aborted =
            proptest::option::of(proptest::collection::vec((any::<i64>(), any::<i64>()), 0..2));
        let preferred = proptest::option::of(0..9i32);
        (any::<i32>(), any::<bool>(), offsets, epochs, aborted, preferred, records).prop_map(
            |(
                index,
                is_error,
                (high_watermark, last_stable_offset, log_start),
                (diverging, leader),
                aborted,
                preferred,
                pieces,
            )| {
                let mut records = BytesList::new();
                for piece in pieces {
                    records.push(piece.into());
                }
                let transaction = |(id, first): (i64, i64)| {
                    AbortedTransaction::default()
                        .with_producer_id(id.into())
                        .with_first_offset(first)
                };
                PartitionResponse {
                    index,
                    error: is_error.then_some(ErrorCode::FencedLeaderEpoch),
                    high_watermark: Offset(high_watermark),
                    last_stable_offset: Offset(last_stable_offset),
                    log_start: Offset(log_start),
                    diverging_epoch: diverging
                        .map(|(epoch, end)| (LeaderEpoch(epoch), Offset(end))),
                    current_leader: leader.map(|(id, epoch)| (BrokerId(id), LeaderEpoch(epoch))),
                    aborted_transactions: aborted
                        .map(|aborted| aborted.into_iter().map(transaction).collect()),
                    preferred_read_replica: preferred.map(BrokerId),
                    records,
                }
            },
        )
    }

    fn response() -> impl Strategy<Value = FetchResponse> {
        let topic = ("[a-z]{1,20}", any::<u128>(), proptest::collection::vec(partition(), 0..3))
            .prop_map(|(name, id, partitions)| {
                let (name, id) = (TopicName(StrBytes::from_string(name)), Uuid::from_u128(id));
                (FetchedTopic { name, id, partitions: partitions.len() }, partitions)
            });
        let endpoint = (0..9i32, "[a-z]{1,200}").prop_map(|(id, host)| {
            NodeEndpoint::default()
                .with_node_id(id.into())
                .with_host(StrBytes::from_string(host))
                .with_port(9092)
        });
        (
            any::<bool>(),
            proptest::collection::vec(topic, 0..3),
            proptest::collection::vec(endpoint, 0..3),
        )
            .prop_map(|(is_error, topics, node_endpoints)| FetchResponse {
                throttle_ms: 0,
                session_id: 0,
                error: is_error.then_some(ErrorCode::FetchSessionIdNotFound),
                topics: topics.iter().map(|(topic, _)| topic.clone()).collect(),
                partitions: topics.into_iter().flat_map(|(_, partitions)| partitions).collect(),
                node_endpoints,
            })
    }

    /// Converts the response to the library's type, without the fields that the version lacks.
    fn in_library(response: &FetchResponse, version: i16) -> LibraryFetchResponse {
        let code = |error: Option<ErrorCode>| error.map_or(0, |error| error.code());
        let partition = |p: &PartitionResponse| {
            let mut data = PartitionData::default()
                .with_partition_index(p.index)
                .with_error_code(code(p.error))
                .with_high_watermark(p.high_watermark.0)
                .with_last_stable_offset(p.last_stable_offset.0)
                .with_log_start_offset(p.log_start.0)
                .with_aborted_transactions(p.aborted_transactions.clone())
                .with_records(Some(p.records.to_bytes()));
            if let Some(id) = p.preferred_read_replica.filter(|_| version >= 11) {
                data.preferred_read_replica = id.0.into();
            }
            if let Some((epoch, end)) = p.diverging_epoch {
                data.diverging_epoch =
                    EpochEndOffset::default().with_epoch(epoch.0).with_end_offset(end.0);
            }
            if let Some((id, epoch)) = p.current_leader {
                data.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(id.0.into())
                    .with_leader_epoch(epoch.0);
            }
            data
        };
        let mut partitions = response.partitions.iter().map(partition);
        let topics = response.topics.iter().map(|topic| {
            FetchableTopicResponse::default()
                .with_topic(topic.name.clone())
                .with_topic_id(topic.id)
                .with_partitions(partitions.by_ref().take(topic.partitions).collect())
        });
        LibraryFetchResponse::default()
            .with_error_code(code(response.error))
            .with_responses(topics.collect())
            .with_node_endpoints(if version >= 16 {
                response.node_endpoints.clone()
            } else {
                Vec::new()
            })
    }

    proptest! {
        #[test]
        fn the_bytes_are_those_of_the_library(
            response in response(),
            version in 4..=18i16,
            correlation_id: i32
        ) {
            let expected =
                wire::encode_response::<LibraryFetchRequest>(&in_library(&response, version),
                    version, correlation_id)
                    .unwrap();
            prop_assert_eq!(response.encode(version, correlation_id).into_bytes(), expected);
        }
    }

    proptest! {
        #[test]
        fn what_the_library_writes_is_read(response in response(), version in 4..=18i16) {
            let frame =
                wire::encode_response::<LibraryFetchRequest>(&in_library(&response, version),
                    version, 7).unwrap();
            let read = FetchResponse::decode(&frame, version).unwrap();
            let again = wire::encode_response::<LibraryFetchRequest>(&in_library(&read, version),
                version, 7).unwrap();
            // Offsets that are not in old versions read as unknown.
            if version >= 5 {
                prop_assert_eq!(again, frame);
            }
        }

        #[test]
        fn what_is_cut_or_garbled_is_refused_or_read_but_never_panics(
            response in response(), version in 4..=18i16, at: usize, byte: u8, cut: bool,
        ) {
            let mut bytes = response.encode(version, 7).into_bytes().to_vec();
            let at = at % bytes.len();
            if cut {
                bytes.truncate(at);
                prop_assert!(FetchResponse::decode(&bytes.into(), version).is_err());
            } else {
                bytes[at] = byte;
                let _ = FetchResponse::decode(&bytes.into(), version);
            }
        }
    }

    #[test]
    fn records_are_not_copied_into_the_frame() {
        let stored = Bytes::from(vec![7; 10_000]);
        let mut records = BytesList::from(stored.slice(100..5_000));
        records.push(stored.slice(8_000..));
        let partition = PartitionResponse {
            error: None,
            records,
            ..PartitionResponse::error(0, ErrorCode::UnknownServerError)
        };
        let topics = Few::from([FetchedTopic {
            name: TopicName::default(),
            id: Uuid::nil(),
            partitions: 2,
        }]);
        let partitions = vec![partition.clone(), partition];
        let frame = FetchResponse { topics, partitions, ..FetchResponse::default() }.encode(16, 1);
        let memory = stored.as_ptr_range();
        let stored_bytes: usize =
            frame.pieces().filter(|p| memory.contains(&p.as_ptr())).map(Bytes::len).sum();
        assert_eq!(stored_bytes, 2 * (4_900 + 2_000));
        assert!(frame.len() - stored_bytes < 200, "the rest is the envelope");
    }
}
