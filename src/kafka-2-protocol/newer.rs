//! Versions of messages that `kafka-protocol` does not have yet, as their difference from the newest version that it has.
//! Requests are read into the library's types, and responses written from them.

use bytes::Bytes;
use faultline_world::encode_pooled;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsResponse, DescribeLogDirsResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse, TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use uuid::Uuid;

use super::fields::{Fields, Writer};
use super::primitives::{DecodeError, put_compact_string};

/// The library's version whose fields are those of `version`.
pub(super) fn same_fields(api_key: i16, version: i16) -> i16 {
    const LIST_OFFSETS: i16 = ApiKey::ListOffsets as i16;
    const DESCRIBE_LOG_DIRS: i16 = ApiKey::DescribeLogDirs as i16;
    const DELETE_GROUPS: i16 = ApiKey::DeleteGroups as i16;
    const ADD_RAFT_VOTER: i16 = ApiKey::AddRaftVoter as i16;
    const API_VERSIONS: i16 = ApiKey::ApiVersions as i16;
    let newest = match api_key {
        API_VERSIONS => 4,
        LIST_OFFSETS => 10,
        // Of the requests; the responses have another field each.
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

/// Versions of the same messages with names.
const OFFSETS_WITH_NAMES: i16 = 9;
const TXN_WITH_NAMES: i16 = 5;

/// Every message here has compact lengths and tagged fields.
const FLEXIBLE: i16 = 0;

/// An ApiVersions request (KIP-511, KIP-1242).
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ApiVersionsBody {
    /// Name and version of the client's software, from version 3 on.
    pub software: Option<(StrBytes, StrBytes)>,
    /// The cluster and the node that the client means to ask, from version 5 on.
    pub meant: Option<(StrBytes, i32)>,
}

impl ApiVersionsBody {
    /// Reads what follows a request's header, from `at` on.
    pub fn decode(frame: &Bytes, at: usize, version: i16) -> Result<ApiVersionsBody, DecodeError> {
        let mut request = ApiVersionsBody::default();
        if version < 3 {
            return Ok(request);
        }
        let mut fields = Fields::behind(frame, at, version, FLEXIBLE);
        request.software = Some((fields.string(), fields.string()));
        if version >= 5 {
            let (cluster, node) = (fields.nullable_string(), fields.int32());
            request.meant = cluster.map(|cluster| (cluster, node));
        }
        fields.skip_tagged_fields();
        fields.end(request)
    }
}

/// The body of a request as the library can read it. Version 1 of AddRaftVoter ends with `AckWhenCommitted` and no tagged
/// fields. Only controllers that join by themselves clear that flag (KIP-1186), so it is left out.
pub(super) fn in_older_layout(api_key: i16, version: i16, body: Bytes) -> Bytes {
    match &body[..] {
        [fields @ .., _, 0] if api_key == ApiKey::AddRaftVoter as i16 && version == 1 => [fields, &[0]].concat().into(),
        _ => body,
    }
}

/// Reads an OffsetCommit request with topic ids; `name` gives the topic of an id.
pub fn read_offset_commit(
    frame: &Bytes,
    at: usize,
    name: impl Fn(Uuid) -> TopicName,
) -> Result<OffsetCommitRequest, DecodeError> {
    let mut fields = Fields::behind(frame, at, OFFSETS_WITH_NAMES, FLEXIBLE);
    let request = OffsetCommitRequest::default()
        .with_group_id(fields.string().into())
        .with_generation_id_or_member_epoch(fields.int32())
        .with_member_id(fields.string())
        .with_group_instance_id(fields.nullable_string());
    let topics = fields.array(|fields| {
        let name = name(fields.uuid());
        let partitions = fields.array(Fields::decoded::<OffsetCommitRequestPartition>);
        fields.skip_tagged_fields();
        OffsetCommitRequestTopic::default().with_name(name).with_partitions(partitions)
    });
    fields.skip_tagged_fields();
    fields.end(request.with_topics(topics))
}

/// Reads a TxnOffsetCommit request with topic ids; `name` gives the topic of an id.
pub fn read_txn_offset_commit(
    frame: &Bytes,
    at: usize,
    name: impl Fn(Uuid) -> TopicName,
) -> Result<TxnOffsetCommitRequest, DecodeError> {
    let mut fields = Fields::behind(frame, at, TXN_WITH_NAMES, FLEXIBLE);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(fields.string().into())
        .with_group_id(fields.string().into())
        .with_producer_id(fields.int64().into())
        .with_producer_epoch(fields.int16())
        .with_generation_id(fields.int32())
        .with_member_id(fields.string())
        .with_group_instance_id(fields.nullable_string());
    let topics = fields.array(|fields| {
        let name = name(fields.uuid());
        let partitions = fields.array(Fields::decoded::<TxnOffsetCommitRequestPartition>);
        fields.skip_tagged_fields();
        TxnOffsetCommitRequestTopic::default().with_name(name).with_partitions(partitions)
    });
    fields.skip_tagged_fields();
    fields.end(request.with_topics(topics))
}

/// Reads an OffsetFetch request with topic ids; `name` gives the topic of an id.
pub fn read_offset_fetch(
    frame: &Bytes,
    at: usize,
    name: impl Fn(Uuid) -> TopicName,
) -> Result<OffsetFetchRequest, DecodeError> {
    let mut fields = Fields::behind(frame, at, OFFSETS_WITH_NAMES, FLEXIBLE);
    let groups = fields.array(|fields| {
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(fields.string().into())
            .with_member_id(fields.nullable_string())
            .with_member_epoch(fields.int32());
        let topics = fields.nullable_array(|fields| {
            let name = name(fields.uuid());
            let partitions = fields.array(Fields::int32);
            fields.skip_tagged_fields();
            OffsetFetchRequestTopics::default().with_name(name).with_partition_indexes(partitions)
        });
        fields.skip_tagged_fields();
        group.with_topics(topics)
    });
    let require_stable = fields.fixed::<1>() != [0];
    fields.skip_tagged_fields();
    fields.end(OffsetFetchRequest::default().with_groups(groups).with_require_stable(require_stable))
}

/// The frame of a response whose body `write` writes, before the tagged fields.
fn frame(correlation_id: i32, version: i16, write: impl FnOnce(&mut Writer<'_>)) -> Bytes {
    encode_pooled(|buffer| {
        let mut out = Writer::new(buffer, version, FLEXIBLE);
        out.int32(correlation_id);
        out.no_tagged_fields();
        write(&mut out);
        out.no_tagged_fields();
    })
}

/// Topics by id, each with structures of the library.
fn topics<'a, P: Encodable + 'a>(out: &mut Writer<'_>, topics: impl ExactSizeIterator<Item = (Uuid, &'a Vec<P>)>) {
    out.length(topics.len());
    for (id, partitions) in topics {
        out.buffer.extend_from_slice(id.as_bytes());
        out.length(partitions.len());
        partitions.iter().for_each(|partition| put(out, partition));
        out.no_tagged_fields();
    }
}

fn put(out: &mut Writer<'_>, structure: &impl Encodable) {
    structure.encode(out.buffer, out.version).expect("a structure of our own fits the newest version");
}

/// A structure that has got another field: its bytes come before the tagged fields, of which there are none.
fn put_extended(out: &mut Writer<'_>, structure: &impl Encodable, field: impl FnOnce(&mut Vec<u8>)) {
    put(out, structure);
    let tagged_fields = out.buffer.pop();
    debug_assert_eq!(tagged_fields, Some(0));
    field(out.buffer);
    out.no_tagged_fields();
}

/// A response to OffsetCommit with topic ids; `id` gives that of a topic.
pub fn offset_commit_response(
    response: &OffsetCommitResponse,
    correlation_id: i32,
    id: impl Fn(&TopicName) -> Uuid,
) -> Bytes {
    frame(correlation_id, OFFSETS_WITH_NAMES, |out| {
        out.int32(response.throttle_time_ms);
        topics(out, response.topics.iter().map(|topic| (id(&topic.name), &topic.partitions)));
    })
}

/// A response to TxnOffsetCommit with topic ids; `id` gives that of a topic.
pub fn txn_offset_commit_response(
    response: &TxnOffsetCommitResponse,
    correlation_id: i32,
    id: impl Fn(&TopicName) -> Uuid,
) -> Bytes {
    frame(correlation_id, TXN_WITH_NAMES, |out| {
        out.int32(response.throttle_time_ms);
        topics(out, response.topics.iter().map(|topic| (id(&topic.name), &topic.partitions)));
    })
}

/// A response to OffsetFetch with topic ids; `id` gives that of a topic.
pub fn offset_fetch_response(
    response: &OffsetFetchResponse,
    correlation_id: i32,
    id: impl Fn(&TopicName) -> Uuid,
) -> Bytes {
    frame(correlation_id, OFFSETS_WITH_NAMES, |out| {
        out.int32(response.throttle_time_ms);
        out.length(response.groups.len());
        for group in &response.groups {
            out.string(group.group_id.as_str());
            topics(out, group.topics.iter().map(|topic| (id(&topic.name), &topic.partitions)));
            out.int16(group.error_code);
            out.no_tagged_fields();
        }
    })
}

/// A response to DescribeLogDirs 5, which says whether a directory is cordoned (KIP-1066). None ever is.
pub fn describe_log_dirs_response(response: &DescribeLogDirsResponse, correlation_id: i32) -> Bytes {
    frame(correlation_id, 4, |out| {
        out.int32(response.throttle_time_ms);
        out.int16(response.error_code);
        out.length(response.results.len());
        response.results.iter().for_each(|result| put_extended(out, result, |out| out.push(0)));
    })
}

/// A response to DeleteGroups 3, which may give a reason. We have none that the error code does not say.
pub fn delete_groups_response(response: &DeleteGroupsResponse, correlation_id: i32) -> Bytes {
    frame(correlation_id, 2, |out| {
        out.int32(response.throttle_time_ms);
        out.length(response.results.len());
        let no_message = |out: &mut Vec<u8>| put_compact_string(out, None);
        response.results.iter().for_each(|result| put_extended(out, result, no_message));
    })
}
