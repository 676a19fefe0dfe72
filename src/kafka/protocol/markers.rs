//! The WriteTxnMarkers request. The `kafka-protocol` crate lacks version 2, which adds the
//! producer's `transaction.version` (KIP-1228). The response is the same as in version 1.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, TopicName};

use crate::codec::{DecodeError, Reader, Writer};
use crate::wire::EncodeRequest;
use crate::{LeaderEpoch, message};

const VERSIONS: RangeInclusive<i16> = 1..=2;
const FLEXIBLE: i16 = 1;

message! {
    /// The request that a transaction coordinator sends to a partition leader.
    #[derive(Clone, PartialEq, Debug, Default)]
    pub struct WriteMarkers {
        markers: Vec<Marker>,
    }

    /// The end of one producer's transaction.
    #[derive(Clone, PartialEq, Debug)]
    pub struct Marker {
        producer_id: i64,
        producer_epoch: i16,
        is_commit: bool,
        topics: Vec<(TopicName, Vec<i32>)>,
        coordinator_epoch: LeaderEpoch,
        transaction_version: i8 [versions 2..],
    }
}

impl WriteMarkers {
    /// Reads the request body, which begins at byte `at`.
    pub fn decode(frame: &Bytes, at: usize, version: i16) -> Result<WriteMarkers, DecodeError> {
        if !VERSIONS.contains(&version) {
            return Err(DecodeError::Invalid("version"));
        }
        Reader::new(frame, at, version, FLEXIBLE).decode()
    }
}

impl EncodeRequest for WriteMarkers {
    const KEY: i16 = ApiKey::WriteTxnMarkers as i16;

    fn version_of_header(_: i16) -> i16 {
        2
    }

    fn write(&self, out: &mut Vec<u8>, version: i16) {
        Writer::new(out, version, FLEXIBLE).put(self);
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::WriteTxnMarkersRequest;
    use kafka_protocol::messages::write_txn_markers_request::{
        WritableTxnMarker, WritableTxnMarkerTopic,
    };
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
        let topic =
            WritableTxnMarkerTopic::default().with_name(topic).with_partition_indexes(vec![0, 2]);
        let in_library = WritableTxnMarker::default()
            .with_producer_id(7.into())
            .with_producer_epoch(3)
            .with_transaction_result(true)
            .with_topics(vec![topic])
            .with_coordinator_epoch(5);
        let (mut written, mut expected) = (Vec::new(), Vec::new());
        let request = WriteMarkers { markers: vec![marker.clone()] };
        request.write(&mut written, 1);
        WriteTxnMarkersRequest::default()
            .with_markers(vec![in_library])
            .encode(&mut expected, 1)
            .unwrap();
        assert_eq!(written, expected);
        assert_eq!(WriteMarkers::decode(&written.into(), 0, 1).unwrap(), request);
        let request = WriteMarkers { markers: vec![Marker { transaction_version: 2, ..marker }] };
        let mut written = Vec::new();
        request.write(&mut written, 2);
        assert_eq!(WriteMarkers::decode(&written.into(), 0, 2).unwrap(), request);
    }
}
