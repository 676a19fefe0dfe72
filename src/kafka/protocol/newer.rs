//! The newest versions of some messages, as their difference from an older version. The brokers
//! then handle one form, in which a topic has its name. Requests are read into the types of
//! `kafka-protocol`, and responses written from them.

use bytes::Bytes;
use faultline_world::encode_pooled;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsResponse, DescribeLogDirsResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, TopicName,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use uuid::Uuid;

use crate::codec::{DecodeError, Field, Library, Reader, Writer};
use crate::message;

/// The library's version whose fields are those of `version`.
pub(super) fn same_fields(api_key: i16, version: i16) -> i16 {
    const LIST_OFFSETS: i16 = ApiKey::ListOffsets as i16;
    const DESCRIBE_LOG_DIRS: i16 = ApiKey::DescribeLogDirs as i16;
    const DELETE_GROUPS: i16 = ApiKey::DeleteGroups as i16;
    const ADD_RAFT_VOTER: i16 = ApiKey::AddRaftVoter as i16;
    const API_VERSIONS: i16 = ApiKey::ApiVersions as i16;
    const DESCRIBE_SHARE_OFFSETS: i16 = ApiKey::DescribeShareGroupOffsets as i16;
    let newest = match api_key {
        API_VERSIONS => 4,
        LIST_OFFSETS => 10,
        // This holds for the requests. Each of the three responses has one more field.
        DESCRIBE_SHARE_OFFSETS => 0,
        DESCRIBE_LOG_DIRS => 4,
        DELETE_GROUPS => 2,
        // See [`in_older_layout`].
        ADD_RAFT_VOTER => 0,
        _ => return version,
    };
    version.min(newest)
}

/// From these versions on a request names topics by their ids (KIP-848, KIP-1319).
pub const OFFSET_COMMIT_HAS_IDS: i16 = 10;
pub const OFFSET_FETCH_HAS_IDS: i16 = 10;
pub const TXN_OFFSET_COMMIT_HAS_IDS: i16 = 6;

/// The last versions of these messages that have topic names.
const OFFSETS_WITH_NAMES: i16 = 9;
const TXN_WITH_NAMES: i16 = 5;

/// Every message here has compact lengths and tagged fields.
const FLEXIBLE: i16 = 0;

message! {
    /// An ApiVersions request (KIP-511, KIP-1242).
    #[derive(Clone, PartialEq, Debug, Default)]
    pub struct ApiVersionsBody {
        software_name: StrBytes [versions 3..],
        software_version: StrBytes [versions 3..],
        /// The cluster and the node that the client expects to reach.
        cluster_id: Option<StrBytes> [versions 5..],
        node_id: i32 [versions 5..] = -1,
    }

    /// A group in an OffsetFetch request with topic ids.
    struct OffsetFetchGroup {
        group_id: StrBytes,
        member_id: Option<StrBytes>,
        member_epoch: i32,
        topics: Option<Vec<(Uuid, Vec<i32>)>>,
    }
}

impl ApiVersionsBody {
    /// Reads the request body, which begins at byte `at`.
    pub fn decode(frame: &Bytes, at: usize, version: i16) -> Result<ApiVersionsBody, DecodeError> {
        Reader::new(frame, at, version, 3).decode()
    }
}

/// The codec for topics by id, each with partitions of the library.
type TopicsById = Vec<(Uuid, Vec<Library>)>;

/// Returns the body of a request in a layout that the library can read. Version 1 of AddRaftVoter
/// ends with `AckWhenCommitted` and no tagged fields. Only controllers that join by themselves
/// clear that flag (KIP-1186), so it is dropped.
pub(super) fn in_older_layout(api_key: i16, version: i16, body: Bytes) -> Bytes {
    match &body[..] {
        [fields @ .., _, 0] if api_key == ApiKey::AddRaftVoter as i16 && version == 1 => {
            [fields, &[0]].concat().into()
        }
        _ => body,
    }
}

/// Reads an OffsetCommit request with topic ids; `name` gives the topic of an id.
pub fn read_offset_commit(
    frame: &Bytes,
    at: usize,
    name: impl Fn(Uuid) -> TopicName,
) -> Result<OffsetCommitRequest, DecodeError> {
    let mut reader = Reader::new(frame, at, OFFSETS_WITH_NAMES, FLEXIBLE);
    let request = OffsetCommitRequest::default()
        .with_group_id(reader.get::<StrBytes>().into())
        .with_generation_id_or_member_epoch(reader.get())
        .with_member_id(reader.get())
        .with_group_instance_id(reader.get());

    let topic = |(id, partitions)| {
        OffsetCommitRequestTopic::default().with_name(name(id)).with_partitions(partitions)
    };
    let topics: Vec<(Uuid, Vec<_>)> = TopicsById::read(&mut reader);
    reader.skip_tagged_fields();
    reader.end(request.with_topics(topics.into_iter().map(topic).collect()))
}

/// Reads a TxnOffsetCommit request with topic ids; `name` gives the topic of an id.
pub fn read_txn_offset_commit(
    frame: &Bytes,
    at: usize,
    name: impl Fn(Uuid) -> TopicName,
) -> Result<TxnOffsetCommitRequest, DecodeError> {
    let mut reader = Reader::new(frame, at, TXN_WITH_NAMES, FLEXIBLE);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(reader.get::<StrBytes>().into())
        .with_group_id(reader.get::<StrBytes>().into())
        .with_producer_id(reader.get::<i64>().into())
        .with_producer_epoch(reader.get())
        .with_generation_id_or_member_epoch(reader.get())
        .with_member_id(reader.get())
        .with_group_instance_id(reader.get());

    let topic = |(id, partitions)| {
        TxnOffsetCommitRequestTopic::default().with_name(name(id)).with_partitions(partitions)
    };
    let topics: Vec<(Uuid, Vec<_>)> = TopicsById::read(&mut reader);
    reader.skip_tagged_fields();
    reader.end(request.with_topics(topics.into_iter().map(topic).collect()))
}

/// Reads an OffsetFetch request with topic ids; `name` gives the topic of an id.
pub fn read_offset_fetch(
    frame: &Bytes,
    at: usize,
    name: impl Fn(Uuid) -> TopicName,
) -> Result<OffsetFetchRequest, DecodeError> {
    let (groups, require_stable): (Vec<OffsetFetchGroup>, bool) =
        Reader::new(frame, at, OFFSETS_WITH_NAMES, FLEXIBLE).decode()?;

    let topic = |(id, indexes)| {
        OffsetFetchRequestTopics::default().with_name(name(id)).with_partition_indexes(indexes)
    };
    let groups = groups.into_iter().map(|group| {
        OffsetFetchRequestGroup::default()
            .with_group_id(group.group_id.into())
            .with_member_id(group.member_id)
            .with_member_epoch(group.member_epoch)
            .with_topics(group.topics.map(|topics| topics.into_iter().map(topic).collect()))
    });
    Ok(OffsetFetchRequest::default()
        .with_groups(groups.collect())
        .with_require_stable(require_stable))
}

/// Encodes a response with its header. `write` writes the body up to the tagged fields.
fn frame(correlation_id: i32, version: i16, write: impl FnOnce(&mut Writer<'_>)) -> Bytes {
    encode_pooled(|buffer| {
        let mut out = Writer::new(buffer, version, FLEXIBLE);
        out.put(&correlation_id);
        out.no_tagged_fields();
        write(&mut out);
        out.no_tagged_fields();
    })
}

/// Writes topics by id, each with partitions of the library.
fn topics<'a, P>(out: &mut Writer<'_>, topics: impl ExactSizeIterator<Item = (Uuid, &'a Vec<P>)>)
where
    P: Decodable + Encodable + Default + 'a,
{
    out.array(topics, |(id, partitions), out| {
        out.put(&id);
        out.array(partitions.iter(), Library::write);
        out.no_tagged_fields();
    });
}

/// Writes a struct of the library with one more field at its end. The struct must have no tagged
/// fields.
fn put_extended(
    out: &mut Writer<'_>,
    structure: &(impl Decodable + Encodable + Default),
    field: &impl Field,
) {
    Library::write(structure, out);
    let tagged_fields = out.buffer.pop();
    debug_assert_eq!(tagged_fields, Some(0));
    out.put(field);
    out.no_tagged_fields();
}

/// Encodes an OffsetCommit response with topic ids. `id` gives the id of a topic.
pub fn offset_commit_response(
    response: &OffsetCommitResponse,
    correlation_id: i32,
    id: impl Fn(&TopicName) -> Uuid,
) -> Bytes {
    frame(correlation_id, OFFSETS_WITH_NAMES, |out| {
        out.put(&response.throttle_time_ms);
        topics(out, response.topics.iter().map(|topic| (id(&topic.name), &topic.partitions)));
    })
}

/// Encodes a TxnOffsetCommit response with topic ids. `id` gives the id of a topic.
pub fn txn_offset_commit_response(
    response: &TxnOffsetCommitResponse,
    correlation_id: i32,
    id: impl Fn(&TopicName) -> Uuid,
) -> Bytes {
    frame(correlation_id, TXN_WITH_NAMES, |out| {
        out.put(&response.throttle_time_ms);
        topics(out, response.topics.iter().map(|topic| (id(&topic.name), &topic.partitions)));
    })
}

/// Encodes an OffsetFetch response with topic ids. `id` gives the id of a topic.
pub fn offset_fetch_response(
    response: &OffsetFetchResponse,
    correlation_id: i32,
    id: impl Fn(&TopicName) -> Uuid,
) -> Bytes {
    frame(correlation_id, OFFSETS_WITH_NAMES, |out| {
        out.put(&response.throttle_time_ms);
        out.length(response.groups.len());
        for group in &response.groups {
            out.put(&group.group_id.0);
            topics(out, group.topics.iter().map(|topic| (id(&topic.name), &topic.partitions)));
            out.put(&group.error_code);
            out.no_tagged_fields();
        }
    })
}

/// Encodes a DescribeLogDirs 5 response, which says whether a directory is cordoned (KIP-1066).
/// Ours never are.
pub fn describe_log_dirs_response(
    response: &DescribeLogDirsResponse,
    correlation_id: i32,
) -> Bytes {
    frame(correlation_id, 4, |out| {
        out.put(&response.throttle_time_ms);
        out.put(&response.error_code);
        out.array(response.results.iter(), |result, out| put_extended(out, result, &false));
    })
}

/// Encodes a DeleteGroups 3 response. Its error messages are null, because the error code says all
/// we know.
pub fn delete_groups_response(response: &DeleteGroupsResponse, correlation_id: i32) -> Bytes {
    frame(correlation_id, 2, |out| {
        out.put(&response.throttle_time_ms);
        out.array(response.results.iter(), |result, out| {
            put_extended(out, result, &None::<StrBytes>)
        });
    })
}
