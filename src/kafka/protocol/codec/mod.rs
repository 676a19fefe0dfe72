//! Kafka's binary encoding, for the messages and records that the `kafka-protocol` crate lacks or
//! handles too slowly.
//!
//! [`message!`](crate::message) declares a message or a record from a list of fields. The type of
//! each field implements [`Field`], which reads from a [`Reader`] and writes to a [`Writer`]. Those
//! two know the version of the message.

mod message;
mod reader;
mod writer;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use smallvec::SmallVec;
use uuid::Uuid;

use self::reader::Array;
pub use self::reader::Reader;
pub use self::writer::{Writer, put_fixed};
use crate::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch};

/// The encoding of `T`. Most types encode themselves. A type that implements `Field` for another
/// type is a codec.
///
/// `Option` means nullable. A pair is a struct of two fields, and a map is an array of such pairs.
pub trait Field<T = Self> {
    /// Reads one value. An error stays in `reader`, and the returned value is then a placeholder.
    fn read(reader: &mut Reader<'_>) -> T;
    fn write(value: &T, writer: &mut Writer<'_>);
}

/// The bytes do not match the schema.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("the bytes end inside {0}")]
    Truncated(&'static str),
    #[error("invalid {0}")]
    Invalid(&'static str),
    #[error("{0} bytes are left over")]
    Garbage(usize),
}

/// An array that usually has one element, which it stores without an allocation.
pub type Few<T> = SmallVec<T, 1>;

/// Implements [`Field`] for each type from two closures: one reads and one writes.
macro_rules! scalars {
    ($($ty:ty: |$reader:ident| $read:expr, |$value:ident, $writer:ident| $write:expr;)*) => {$(
        impl Field for $ty {
            #[inline]
            fn read($reader: &mut Reader<'_>) -> $ty {
                $read
            }

            #[inline]
            fn write($value: &$ty, $writer: &mut Writer<'_>) {
                $write
            }
        }
    )*};
}

scalars! {
    i8: |r| i8::from_be_bytes(r.fixed()), |v, w| w.buffer.push(*v as u8);
    i16: |r| i16::from_be_bytes(r.fixed()), |v, w| w.buffer.extend_from_slice(&v.to_be_bytes());
    u16: |r| u16::from_be_bytes(r.fixed()), |v, w| w.buffer.extend_from_slice(&v.to_be_bytes());
    i32: |r| i32::from_be_bytes(r.fixed()), |v, w| w.buffer.extend_from_slice(&v.to_be_bytes());
    i64: |r| i64::from_be_bytes(r.fixed()), |v, w| w.buffer.extend_from_slice(&v.to_be_bytes());
    f64: |r| f64::from_be_bytes(r.fixed()), |v, w| w.buffer.extend_from_slice(&v.to_be_bytes());
    bool: |r| r.fixed() != [0], |v, w| w.buffer.push(u8::from(*v));
    Uuid: |r| Uuid::from_bytes(r.fixed()), |v, w| w.buffer.extend_from_slice(v.as_bytes());
    Offset: |r| Offset(r.get()), |v, w| w.put(&v.0);
    BrokerId: |r| BrokerId(r.get()), |v, w| w.put(&v.0);
    BrokerEpoch: |r| BrokerEpoch(r.get()), |v, w| w.put(&v.0);
    LeaderEpoch: |r| LeaderEpoch(r.get()), |v, w| w.put(&v.0);
    PartitionEpoch: |r| PartitionEpoch(r.get()), |v, w| w.put(&v.0);
    Option<ErrorCode>: |r| error_of(r.get()), |v, w| w.put(&code_of(*v));
    Option<StrBytes>: |r| r.string(), |v, w| w.string(v.as_deref());
    Option<String>: |r| r.string()
        .map(|text| text.as_str().to_owned()), |v, w| w.string(v.as_deref());
    StrBytes: |r| r.string().unwrap_or_else(|| r.invalid("null string")), |v, w| w.string(Some(v));
    String: |r| r.get::<StrBytes>().as_str().to_owned(), |v, w| w.string(Some(v));
    TopicName: |r| TopicName(r.get()), |v, w| w.put(&v.0);
    Option<Bytes>: |r| r.bytes(), |v, w| if let Some(bytes) = v { w.put(bytes) } else { w.null() };
    Bytes: |r| r.bytes().unwrap_or_else(|| r.invalid("null bytes")), |v, w| {
        w.length(v.len());
        w.buffer.extend_from_slice(v);
    };
}

/// Returns the error of an error code. The code is nearly always 0.
#[inline]
pub(crate) fn error_of(code: i16) -> Option<ErrorCode> {
    if code == 0 { None } else { ErrorCode::try_from_code(code) }
}

#[inline]
pub(crate) fn code_of(error: Option<ErrorCode>) -> i16 {
    error.map_or(0, |error| error.code())
}

/// Implements [`Field`] for each kind of array. `$one` builds an array of one element.
macro_rules! arrays {
    ($($array:ident: $one:expr;)*) => {$(
        impl<T> Array<T> for $array<T> {
            fn one(item: T) -> Self {
                $one([item])
            }

            fn with_capacity(capacity: usize) -> Self {
                $array::with_capacity(capacity)
            }

            fn push(&mut self, item: T) {
                self.push(item);
            }
        }

        impl<T, C: Field<T>> Field<$array<T>> for $array<C> {
            #[inline]
            fn read(reader: &mut Reader<'_>) -> $array<T> {
                reader.array(C::read)
            }

            #[inline]
            fn write(items: &$array<T>, writer: &mut Writer<'_>) {
                writer.array(items.iter(), C::write);
            }
        }
    )*};
}

arrays! {
    Vec: Vec::from;
    Few: Few::from;
}

impl<T, C: Field<T>> Field<Option<Vec<T>>> for Option<Vec<C>> {
    fn read(reader: &mut Reader<'_>) -> Option<Vec<T>> {
        reader.nullable_array(C::read)
    }

    #[inline]
    fn write(items: &Option<Vec<T>>, writer: &mut Writer<'_>) {
        if let Some(items) = items { writer.array(items.iter(), C::write) } else { writer.null() }
    }
}

impl<T: Field + Ord> Field for BTreeSet<T> {
    fn read(reader: &mut Reader<'_>) -> Self {
        reader.get::<Vec<T>>().into_iter().collect()
    }

    fn write(items: &Self, writer: &mut Writer<'_>) {
        writer.array(items.iter(), T::write);
    }
}

impl<A, B, CodecA: Field<A>, CodecB: Field<B>> Field<(A, B)> for (CodecA, CodecB) {
    fn read(reader: &mut Reader<'_>) -> (A, B) {
        let pair = (CodecA::read(reader), CodecB::read(reader));
        reader.skip_tagged_fields();
        pair
    }

    fn write((a, b): &(A, B), writer: &mut Writer<'_>) {
        CodecA::write(a, writer);
        CodecB::write(b, writer);
        writer.no_tagged_fields();
    }
}

impl<K: Field + Ord, V: Field> Field for BTreeMap<K, V> {
    fn read(reader: &mut Reader<'_>) -> Self {
        reader.get::<Vec<(K, V)>>().into_iter().collect()
    }

    fn write(entries: &Self, writer: &mut Writer<'_>) {
        writer.array(entries.iter(), |(key, value), writer| {
            writer.put(key);
            writer.put(value);
            writer.no_tagged_fields();
        });
    }
}

/// The codec for structs of the `kafka-protocol` crate.
pub(crate) struct Library;

impl<T: Decodable + Encodable + Default> Field<T> for Library {
    fn read(reader: &mut Reader<'_>) -> T {
        reader.library()
    }

    fn write(value: &T, writer: &mut Writer<'_>) {
        let version = writer.version();
        value
            .encode(writer.buffer, version)
            .expect("our own structs fit the version that they are built for");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    crate::message! {
        #[derive(Clone, PartialEq, Debug)]
        struct Outer {
            id: i16,
            _: bool [versions 1..] = true,
            inner: Inner [flatten],
        }

        #[derive(Clone, PartialEq, Debug)]
        struct Inner {
            timeout: i8 [versions 1..] = -1,
            count: i32 [tag 1] = -1,
            note: Option<String> [tag 2, if *count == 0 || note.is_some()],
        }
    }

    /// Version 1 is the first flexible one in these tests.
    fn written(version: i16, put: impl FnOnce(&mut Writer<'_>)) -> Bytes {
        let mut buffer = Vec::new();
        put(&mut Writer::new(&mut buffer, version, 1));
        buffer.into()
    }

    fn read<T>(
        bytes: &[u8],
        version: i16,
        get: impl FnOnce(&mut Reader<'_>) -> T,
    ) -> Result<T, DecodeError> {
        let bytes = Bytes::copy_from_slice(bytes);
        let mut reader = Reader::new(&bytes, 0, version, 1);
        let value = get(&mut reader);
        reader.finish(value)
    }

    #[test]
    fn unsigned_varint_uses_seven_bits_a_byte() {
        for (value, bytes) in [
            (0, &[0x00][..]),
            (127, &[0x7f]),
            (128, &[0x80, 0x01]),
            (300, &[0xac, 0x02]),
            (u32::MAX, &[0xff, 0xff, 0xff, 0xff, 0x0f]),
        ] {
            assert_eq!(written(1, |out| out.unsigned_varint(value)), bytes);
            assert_eq!(read(bytes, 1, |reader| reader.unsigned_varint()), Ok(value));
        }
    }

    #[test]
    fn an_unsigned_varint_beyond_32_bits_is_refused() {
        for bytes in [&[0xff, 0xff, 0xff, 0xff, 0x1f][..], &[0x80, 0x80, 0x80, 0x80, 0x80, 0x00]] {
            assert_eq!(
                read(bytes, 1, |reader| reader.unsigned_varint()),
                Err(DecodeError::Invalid("unsigned varint"))
            );
        }
    }

    #[test]
    fn null_and_empty_strings_differ() {
        for (value, bytes) in
            [(None, &[0x00][..]), (Some(""), &[0x01]), (Some("ab"), &[0x03, b'a', b'b'])]
        {
            let value = value.map(str::to_owned);
            assert_eq!(written(1, |out| out.put(&value)), bytes);
            assert_eq!(read(bytes, 1, |reader| reader.get()), Ok(value));
        }
        assert_eq!(read(&[0], 1, String::read), Err(DecodeError::Invalid("null string")));
    }

    #[test]
    fn an_array_longer_than_its_bytes_is_refused_without_allocating() {
        let lie = [0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2];
        assert_eq!(
            read(&lie, 1, |reader| reader.get::<Vec<i8>>()),
            Err(DecodeError::Truncated("an array"))
        );
    }

    #[test]
    fn unknown_tags_are_skipped() {
        let encoded = written(1, |out| {
            out.put(&5i8);
            out.unsigned_varint(2);
            out.tagged_field(1, |out| out.put(&7i32));
            out.tagged_field(9, |out| out.put(&"from the future".repeat(20)));
        });
        assert_eq!(read(&encoded, 1, Inner::read), Ok(Inner { timeout: 5, count: 7, note: None }));
    }

    #[test]
    fn left_over_bytes_are_an_error() {
        assert_eq!(read(&[1, 2], 1, |_| ()), Err(DecodeError::Garbage(2)));
    }

    #[test]
    fn a_version_has_only_its_own_fields_and_the_rest_read_as_defaults() {
        let outer = Outer { id: 3, inner: Inner { timeout: 5, count: 0, note: None } };
        let defaults = Outer { id: 3, inner: Inner { timeout: -1, count: -1, note: None } };
        for (value, version, bytes, read_back) in [
            (&outer, 0, &[0, 3][..], &defaults),
            (&outer, 1, &[0, 3, 1, 5, 2, 1, 4, 0, 0, 0, 0, 2, 1, 0], &outer),
            (&defaults, 1, &[0, 3, 1, 0xff, 0], &defaults),
        ] {
            assert_eq!(written(version, |out| out.put(value)), bytes);
            assert_eq!(read(bytes, version, Outer::read).as_ref(), Ok(read_back));
            assert!((0..bytes.len()).all(|cut| read(&bytes[..cut], version, Outer::read).is_err()));
        }
    }
}
