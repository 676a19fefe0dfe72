//! Records. A borrowed message owns its bytes here, so both kinds are one type.

use std::marker::PhantomData;

use bytes::Bytes;
use faultline_client::RecordHeader;
use kafka_protocol::protocol::StrBytes;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timestamp {
    NotAvailable,
    /// The simulated clients report every timestamp as this kind.
    CreateTime(i64),
    LogAppendTime(i64),
}

impl Timestamp {
    pub fn to_millis(self) -> Option<i64> {
        match self {
            Timestamp::NotAvailable | Timestamp::CreateTime(-1) | Timestamp::LogAppendTime(-1) => {
                None
            }
            Timestamp::CreateTime(millis) | Timestamp::LogAppendTime(millis) => Some(millis),
        }
    }
}

pub trait Message {
    type Headers: Headers;

    fn key(&self) -> Option<&[u8]>;
    fn payload(&self) -> Option<&[u8]>;
    fn topic(&self) -> &str;
    fn partition(&self) -> i32;
    fn offset(&self) -> i64;
    fn timestamp(&self) -> Timestamp;
    fn headers(&self) -> Option<&Self::Headers>;

    fn payload_view<P: ?Sized + FromBytes>(&self) -> Option<Result<&P, P::Error>> {
        self.payload().map(P::from_bytes)
    }

    fn key_view<K: ?Sized + FromBytes>(&self) -> Option<Result<&K, K::Error>> {
        self.key().map(K::from_bytes)
    }
}

pub type OwnedMessage = BorrowedMessage<'static>;

#[derive(Clone, Debug)]
pub struct BorrowedMessage<'a> {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp_ms: i64,
    pub(super) key: Option<Bytes>,
    pub(super) payload: Option<Bytes>,
    pub(super) headers: OwnedHeaders,
    pub(super) consumer: PhantomData<&'a ()>,
}

impl BorrowedMessage<'_> {
    pub fn detach(&self) -> OwnedMessage {
        let BorrowedMessage {
            topic,
            partition,
            offset,
            timestamp_ms,
            key,
            payload,
            headers,
            consumer: _,
        } = self.clone();
        BorrowedMessage {
            topic,
            partition,
            offset,
            timestamp_ms,
            key,
            payload,
            headers,
            consumer: PhantomData,
        }
    }
}

impl Message for BorrowedMessage<'_> {
    type Headers = OwnedHeaders;

    fn key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    fn payload(&self) -> Option<&[u8]> {
        self.payload.as_deref()
    }

    fn topic(&self) -> &str {
        &self.topic
    }

    fn partition(&self) -> i32 {
        self.partition
    }

    fn offset(&self) -> i64 {
        self.offset
    }

    fn timestamp(&self) -> Timestamp {
        Timestamp::CreateTime(self.timestamp_ms)
    }

    fn headers(&self) -> Option<&OwnedHeaders> {
        Some(&self.headers).filter(|headers| !headers.0.is_empty())
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Header<'a, V> {
    pub key: &'a str,
    pub value: Option<V>,
}

pub trait Headers {
    fn count(&self) -> usize;
    fn get(&self, index: usize) -> Header<'_, &[u8]>;

    fn iter(&self) -> impl Iterator<Item = Header<'_, &[u8]>> {
        (0..self.count()).map(|index| self.get(index))
    }
}

pub type BorrowedHeaders = OwnedHeaders;

#[derive(Clone, Default, Debug)]
pub struct OwnedHeaders(pub(super) Vec<RecordHeader>);

impl OwnedHeaders {
    pub fn new() -> OwnedHeaders {
        OwnedHeaders::default()
    }

    pub fn insert<V: ToBytes + ?Sized>(
        mut self,
        Header { key, value }: Header<'_, &V>,
    ) -> OwnedHeaders {
        self.0.push(RecordHeader {
            key: StrBytes::from_string(key.to_owned()),
            value: value.map(copy),
        });
        self
    }

    pub fn detach(&self) -> OwnedHeaders {
        self.clone()
    }
}

impl Headers for OwnedHeaders {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn get(&self, index: usize) -> Header<'_, &[u8]> {
        Header { key: &self.0[index].key, value: self.0[index].value.as_deref() }
    }
}

pub trait FromBytes {
    type Error;

    fn from_bytes(bytes: &[u8]) -> Result<&Self, Self::Error>;
}

impl FromBytes for [u8] {
    type Error = ();

    fn from_bytes(bytes: &[u8]) -> Result<&[u8], ()> {
        Ok(bytes)
    }
}

impl FromBytes for str {
    type Error = std::str::Utf8Error;

    fn from_bytes(bytes: &[u8]) -> Result<&str, Self::Error> {
        std::str::from_utf8(bytes)
    }
}

pub trait ToBytes {
    fn to_bytes(&self) -> &[u8];
}

macro_rules! to_bytes {
    ($([$($generics:tt)*] $type:ty: $bytes:expr;)*) => {
        $(impl<$($generics)*> ToBytes for $type {
            fn to_bytes(&self) -> &[u8] {
                $bytes(self)
            }
        })*
    };
}

to_bytes! {
    [] [u8]: std::convert::identity;
    [] str: str::as_bytes;
    [] Vec<u8>: Vec::as_slice;
    [] String: String::as_bytes;
    [] (): |_| &[];
    [const N: usize] [u8; N]: <[u8; N]>::as_slice;
}

impl<T: ToBytes + ?Sized> ToBytes for &T {
    fn to_bytes(&self) -> &[u8] {
        (*self).to_bytes()
    }
}

pub(super) fn copy(value: &(impl ToBytes + ?Sized)) -> Bytes {
    Bytes::copy_from_slice(value.to_bytes())
}
