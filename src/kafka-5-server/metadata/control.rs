//! Records of KRaft itself (`ControlRecordType`), in batches of their own. They say nothing about the cluster's metadata.

use bytes::{BufMut, Bytes, BytesMut};
use faultline_protocol::primitives::{
    DecodeError, Reader, TaggedFields, put_compact_array, put_compact_string, put_uuid,
};
use faultline_protocol::{BrokerId, Voter};
use faultline_world::HostPort;

use super::records::MetadataRecord;

#[derive(Clone, Debug, PartialEq)]
pub enum ControlRecord {
    /// SnapshotHeaderRecord (3): a snapshot begins. `last_timestamp_ms`: of the last record that it stands for.
    SnapshotHeader { last_timestamp_ms: i64 },
    /// SnapshotFooterRecord (4): the snapshot is complete.
    SnapshotFooter,
    /// KRaftVersionRecord (5)
    KRaftVersion(i16),
    /// VotersRecord (6)
    Voters(Vec<Voter>),
}

/// `ControlRecordType.LEADER_CHANGE`: the first record of an epoch, which we need not know.
const LEADER_CHANGE: i16 = 2;
const SNAPSHOT_HEADER: i16 = 3;
const SNAPSHOT_FOOTER: i16 = 4;
const KRAFT_VERSION: i16 = 5;
const KRAFT_VOTERS: i16 = 6;

/// Version of every key and every value (`ControlRecordUtils`).
const VERSION: i16 = 0;

impl ControlRecord {
    /// Key and value of the record.
    pub(super) fn encode(&self) -> (Bytes, Bytes) {
        let (mut key, mut value) = (BytesMut::new(), BytesMut::new());
        value.put_i16(VERSION);
        let kind = match self {
            ControlRecord::SnapshotHeader { last_timestamp_ms } => {
                value.put_i64(*last_timestamp_ms);
                SNAPSHOT_HEADER
            }
            ControlRecord::SnapshotFooter => SNAPSHOT_FOOTER,
            ControlRecord::KRaftVersion(version) => {
                value.put_i16(*version);
                KRAFT_VERSION
            }
            ControlRecord::Voters(voters) => {
                put_compact_array(&mut value, voters, put_voter);
                KRAFT_VOTERS
            }
        };
        TaggedFields::new().put(&mut value);
        key.put_i16(VERSION);
        key.put_i16(kind);
        (key.freeze(), value.freeze())
    }

    pub(super) fn decode(key: Bytes, value: Bytes) -> Result<MetadataRecord, String> {
        let malformed = |e: DecodeError| e.to_string();
        let mut key = Reader::new(key);
        key.i16().map_err(malformed)?;
        let kind = key.i16().map_err(malformed)?;
        let mut reader = Reader::new(value);
        reader.i16().map_err(malformed)?;
        let record = match kind {
            LEADER_CHANGE => return Ok(MetadataRecord::NoOp),
            SNAPSHOT_HEADER => ControlRecord::SnapshotHeader { last_timestamp_ms: reader.i64().map_err(malformed)? },
            SNAPSHOT_FOOTER => ControlRecord::SnapshotFooter,
            KRAFT_VERSION => ControlRecord::KRaftVersion(reader.i16().map_err(malformed)?),
            KRAFT_VOTERS => ControlRecord::Voters(reader.array(read_voter).map_err(malformed)?),
            _ => return Err(format!("control record type {kind} is not modelled")),
        };
        reader.skip_tagged_fields().map_err(malformed)?;
        reader.finish().map_err(malformed)?;
        Ok(MetadataRecord::Control(record))
    }
}

fn put_voter(out: &mut BytesMut, Voter { id, directory, endpoint }: &Voter) {
    out.put_i32(id.0);
    put_uuid(out, *directory);
    put_compact_array(out, &[endpoint], |out, endpoint| {
        put_compact_string(out, Some(Voter::LISTENER));
        put_compact_string(out, Some(&endpoint.host));
        out.put_u16(endpoint.port);
        TaggedFields::new().put(out);
    });
    out.put_i16(Voter::KRAFT_VERSIONS.0);
    out.put_i16(Voter::KRAFT_VERSIONS.1);
    TaggedFields::new().put(out);
    TaggedFields::new().put(out);
}

fn read_voter(reader: &mut Reader) -> Result<Voter, DecodeError> {
    let (id, directory) = (BrokerId(reader.i32()?), reader.uuid()?);
    let endpoints = reader.array(|reader| {
        reader.string()?;
        let endpoint = HostPort::new(reader.string()?, reader.u16()?);
        reader.skip_tagged_fields()?;
        Ok(endpoint)
    })?;
    reader.i16()?;
    reader.i16()?;
    reader.skip_tagged_fields()?;
    reader.skip_tagged_fields()?;
    let endpoint = endpoints.into_iter().next().ok_or(DecodeError::Invalid("voter: it has no endpoint"))?;
    Ok(Voter { id, directory, endpoint })
}
