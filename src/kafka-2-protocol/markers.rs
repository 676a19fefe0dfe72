//! WriteTxnMarkers, written by hand: the library does not know version 2, which says under which `transaction.version` the
//! producer works (KIP-1228). Its response is that of version 1.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, TopicName};

use super::LeaderEpoch;
use super::fields::{Fields, Writer};
use super::primitives::DecodeError;
use super::wire::Ask;

const VERSIONS: RangeInclusive<i16> = 1..=2;
const FLEXIBLE: i16 = 1;

/// What a transaction coordinator sends to the leader of partitions.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct WriteMarkers {
    pub markers: Vec<Marker>,
}

/// The end of one producer's transaction.
#[derive(Clone, PartialEq, Debug)]
pub struct Marker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub is_commit: bool,
    pub topics: Vec<(TopicName, Vec<i32>)>,
    pub coordinator_epoch: LeaderEpoch,
    /// From version 2 on.
    pub transaction_version: i8,
}

impl WriteMarkers {
    /// Reads what follows a request's header, from `at` on.
    pub fn decode(frame: &Bytes, at: usize, version: i16) -> Result<WriteMarkers, DecodeError> {
        if !VERSIONS.contains(&version) {
            return Err(DecodeError::Invalid("version"));
        }
        let mut fields = Fields::behind(frame, at, version, FLEXIBLE);
        let markers = fields.array(Marker::decode);
        fields.skip_tagged_fields();
        fields.end(WriteMarkers { markers })
    }
}

impl Ask for WriteMarkers {
    const KEY: i16 = ApiKey::WriteTxnMarkers as i16;

    fn version_of_header(_: i16) -> i16 {
        2
    }

    fn write(&self, out: &mut Vec<u8>, version: i16) {
        let mut out = Writer::new(out, version, FLEXIBLE);
        out.length(self.markers.len());
        for marker in &self.markers {
            out.int64(marker.producer_id);
            out.int16(marker.producer_epoch);
            out.buffer.push(u8::from(marker.is_commit));
            out.length(marker.topics.len());
            for (topic, partitions) in &marker.topics {
                out.string(topic.as_str());
                out.length(partitions.len());
                partitions.iter().for_each(|partition| out.int32(*partition));
                out.no_tagged_fields();
            }
            out.int32(marker.coordinator_epoch.0);
            if version >= 2 {
                out.buffer.push(marker.transaction_version as u8);
            }
            out.no_tagged_fields();
        }
        out.no_tagged_fields();
    }
}

impl Marker {
    fn decode(fields: &mut Fields<'_>) -> Marker {
        let (producer_id, producer_epoch) = (fields.int64(), fields.int16());
        let is_commit = fields.fixed::<1>() != [0];
        let topics = fields.array(|fields| {
            let topic = (TopicName(fields.string()), fields.array(Fields::int32));
            fields.skip_tagged_fields();
            topic
        });
        let coordinator_epoch = LeaderEpoch(fields.int32());
        let transaction_version = if fields.version() >= 2 { i8::from_be_bytes(fields.fixed()) } else { 0 };
        fields.skip_tagged_fields();
        Marker { producer_id, producer_epoch, is_commit, topics, coordinator_epoch, transaction_version }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::WriteTxnMarkersRequest;
    use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
    use kafka_protocol::protocol::{Encodable, StrBytes};

    use super::*;

    #[test]
    fn version_1_is_that_of_the_library_and_version_2_says_the_transaction_version() {
        let topic = TopicName(StrBytes::from_static_str("orders"));
        let marker = Marker {
            producer_id: 7,
            producer_epoch: 3,
            is_commit: true,
            topics: vec![(topic.clone(), vec![0, 2])],
            coordinator_epoch: LeaderEpoch(5),
            transaction_version: 0,
        };
        let topic = WritableTxnMarkerTopic::default().with_name(topic).with_partition_indexes(vec![0, 2]);
        let in_library = WritableTxnMarker::default()
            .with_producer_id(7.into())
            .with_producer_epoch(3)
            .with_transaction_result(true)
            .with_topics(vec![topic])
            .with_coordinator_epoch(5);
        let (mut written, mut expected) = (Vec::new(), Vec::new());
        let request = WriteMarkers { markers: vec![marker.clone()] };
        request.write(&mut written, 1);
        WriteTxnMarkersRequest::default().with_markers(vec![in_library]).encode(&mut expected, 1).unwrap();
        assert_eq!(written, expected);
        assert_eq!(WriteMarkers::decode(&written.into(), 0, 1).unwrap(), request);
        let request = WriteMarkers { markers: vec![Marker { transaction_version: 2, ..marker }] };
        let mut written = Vec::new();
        request.write(&mut written, 2);
        assert_eq!(WriteMarkers::decode(&written.into(), 0, 2).unwrap(), request);
    }
}
