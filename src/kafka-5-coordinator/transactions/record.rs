//! The records of `__transaction_state` in Kafka's layout (`TransactionLog`; the schemas TransactionLogKey and
//! TransactionLogValue).

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use faultline_log::batch::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID};
use faultline_protocol::primitives::{DecodeError, Reader, TaggedFields, put_compact_string, put_unsigned_varint};
use kafka_protocol::protocol::StrBytes;

use super::state::{TopicAndPartition, Transaction, TxnLogState};

const KEY: i16 = 0;
/// What is written under `transaction.version` 0, and from 1 on.
const PLAIN: i16 = 0;
const FLEXIBLE: i16 = 1;

/// What became of a transactional id; `None` is a tombstone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionRecord {
    pub transactional_id: StrBytes,
    pub value: Option<Transaction>,
    /// `transaction.version` of the cluster.
    pub version: i16,
}

fn put_string(out: &mut BytesMut, text: &str) {
    out.put_i16(i16::try_from(text.len()).expect("it came as such a string"));
    out.put_slice(text.as_bytes());
}

impl TransactionRecord {
    pub fn key(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(KEY);
        put_string(&mut out, &self.transactional_id);
        out.freeze()
    }

    pub fn value(&self) -> Option<Bytes> {
        let transaction = self.value.as_ref()?;
        let is_flexible = self.version >= 1;
        let mut out = BytesMut::new();
        out.put_i16(if is_flexible { FLEXIBLE } else { PLAIN });
        out.put_i64(transaction.producer_id);
        out.put_i16(transaction.epoch);
        out.put_i32(transaction.timeout_ms);
        out.put_i8(transaction.state.id());
        put_partitions(&mut out, transaction, is_flexible);
        out.put_i64(transaction.last_update_ms);
        out.put_i64(transaction.start_ms);
        if is_flexible {
            let mut fields = TaggedFields::new();
            let producer_ids = [(0, transaction.previous_producer_id), (1, transaction.next_producer_id)];
            for (tag, producer_id) in producer_ids.into_iter().filter(|(_, id)| *id != NO_PRODUCER_ID) {
                fields.add(tag, |out| out.put_i64(producer_id));
            }
            if transaction.client_version != 0 {
                fields.add(2, |out| out.put_i16(transaction.client_version));
            }
            fields.put(&mut out);
        }
        Some(out.freeze())
    }

    /// `None`: of a type that we do not know.
    pub fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<TransactionRecord>, DecodeError> {
        let mut key = Reader::new(key);
        if key.i16()? != KEY {
            return Ok(None);
        }
        let transactional_id = key.nullable_string()?.ok_or(DecodeError::Invalid("null string"))?;
        let transactional_id = StrBytes::from_string(transactional_id);
        let value = value.map(decode_value).transpose()?;
        Ok(Some(TransactionRecord { transactional_id, value, version: 0 }))
    }
}

fn put_partitions(out: &mut BytesMut, transaction: &Transaction, is_flexible: bool) {
    let mut by_topic: BTreeMap<&StrBytes, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in &transaction.partitions {
        by_topic.entry(topic).or_default().push(*partition);
    }
    let put_length = |out: &mut BytesMut, length: usize| {
        let length = u32::try_from(length).expect("it came in requests");
        if is_flexible { put_unsigned_varint(out, length + 1) } else { out.put_u32(length) }
    };
    match transaction.state {
        TxnLogState::Empty if is_flexible => return put_unsigned_varint(out, 0),
        TxnLogState::Empty => return out.put_i32(-1),
        _ => put_length(out, by_topic.len()),
    }
    for (topic, partitions) in by_topic {
        if is_flexible {
            put_compact_string(out, Some(topic))
        } else {
            put_string(out, topic)
        }
        put_length(out, partitions.len());
        partitions.iter().for_each(|partition| out.put_i32(*partition));
        if is_flexible {
            put_unsigned_varint(out, 0);
        }
    }
}

fn decode_value(bytes: Bytes) -> Result<Transaction, DecodeError> {
    let mut reader = Reader::new(bytes);
    let is_flexible = match reader.i16()? {
        PLAIN => false,
        FLEXIBLE => true,
        _ => return Err(DecodeError::Invalid("version")),
    };
    let (producer_id, epoch, timeout_ms) = (reader.i64()?, reader.i16()?, reader.i32()?);
    let state = TxnLogState::of_id(reader.i8()?).ok_or(DecodeError::Invalid("transaction state"))?;
    let of_topic = |reader: &mut Reader| -> Result<Vec<TopicAndPartition>, DecodeError> {
        let (topic, partitions) = match is_flexible {
            true => (reader.string()?, reader.array(Reader::i32)?),
            false => {
                let topic = reader.nullable_string()?.ok_or(DecodeError::Invalid("null string"))?;
                (topic, reader.plain_array(Reader::i32)?)
            }
        };
        if is_flexible {
            reader.skip_tagged_fields()?;
        }
        let topic = StrBytes::from_string(topic);
        Ok(partitions.into_iter().map(|partition| (topic.clone(), partition)).collect())
    };
    let partitions = match is_flexible {
        true => reader.compact_array(of_topic)?,
        false => reader.nullable_plain_array(of_topic)?,
    };
    let (last_update_ms, start_ms) = (reader.i64()?, reader.i64()?);
    let (mut previous_producer_id, mut next_producer_id, mut client_version) = (NO_PRODUCER_ID, NO_PRODUCER_ID, 0);
    if is_flexible {
        reader.tagged_fields(|tag, field| {
            match tag {
                0 => previous_producer_id = field.i64()?,
                1 => next_producer_id = field.i64()?,
                2 => client_version = field.i16()?,
                _ => {}
            }
            Ok(())
        })?;
    }
    Ok(Transaction {
        producer_id,
        previous_producer_id,
        next_producer_id,
        epoch,
        last_epoch: NO_PRODUCER_EPOCH,
        timeout_ms,
        state,
        partitions: partitions.into_iter().flatten().flatten().collect(),
        start_ms,
        last_update_ms,
        client_version,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_as_they_were_written() {
        let text = StrBytes::from_static_str;
        let transaction = Transaction {
            previous_producer_id: 6,
            epoch: 3,
            state: TxnLogState::Ongoing,
            partitions: [(text("a"), 0), (text("a"), 2), (text("b"), 1)].into(),
            start_ms: 50,
            client_version: 2,
            ..Transaction::new(7, 60_000, 99)
        };
        for version in [0, 2] {
            let record =
                TransactionRecord { transactional_id: text("payments"), value: Some(transaction.clone()), version };
            let read =
                TransactionRecord::decode(record.key(), record.value()).expect("our own record").expect("a known type");
            let mut expected = transaction.clone();
            if version == 0 {
                (expected.previous_producer_id, expected.client_version) = (NO_PRODUCER_ID, 0);
            }
            assert_eq!((read.transactional_id, read.value), (text("payments"), Some(expected)));
        }
    }

    #[test]
    fn the_layout_is_kafkas() {
        let value = Some(Transaction { epoch: 0, ..Transaction::new(7, 5, 9) });
        let record = TransactionRecord { transactional_id: StrBytes::from_static_str("t"), value, version: 2 };
        assert_eq!(&record.key()[..], b"\0\0\0\x01t");
        let expected =
            b"\0\x01\0\0\0\0\0\0\0\x07\0\0\0\0\0\x05\0\0\0\0\0\0\0\0\0\x09\xff\xff\xff\xff\xff\xff\xff\xff\0";
        assert_eq!(&record.value().expect("no tombstone")[..], expected);
    }
}
