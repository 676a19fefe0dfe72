//! The fields of messages that are written by hand. Reading, what is left behind the last field is not looked at, as in
//! Kafka.

use bytes::Bytes;
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use smallvec::SmallVec;
use uuid::Uuid;

use super::primitives::{DecodeError, put_compact_array, put_unsigned_varint};
use super::{BrokerId, ErrorCode, LeaderEpoch};

/// An array that mostly has one element: that one takes no allocation.
pub type Few<T> = SmallVec<[T; 1]>;

/// What an array is read into.
pub(super) trait Array<T> {
    fn one(item: T) -> Self;
    fn with_capacity(capacity: usize) -> Self;
    fn push(&mut self, item: T);
}

impl<T> Array<T> for Few<T> {
    fn one(item: T) -> Self {
        Few::from_buf([item])
    }

    fn with_capacity(capacity: usize) -> Self {
        Few::with_capacity(capacity)
    }

    fn push(&mut self, item: T) {
        self.push(item);
    }
}

impl<T> Array<T> for Vec<T> {
    fn one(item: T) -> Self {
        vec![item]
    }

    fn with_capacity(capacity: usize) -> Self {
        Vec::with_capacity(capacity)
    }

    fn push(&mut self, item: T) {
        self.push(item);
    }
}

/// What an error code says; nearly always nothing.
#[inline]
pub(super) fn error_of(code: i16) -> Option<ErrorCode> {
    if code == 0 { None } else { ErrorCode::try_from_code(code) }
}

/// What [`error_of`] reads.
#[inline]
pub(super) fn code_of(error: Option<ErrorCode>) -> i16 {
    error.map_or(0, |error| error.code())
}

/// Reads the fields of a message one after another. What lies beyond its end reads as nothing, and [`Fields::end`] says that
/// something was wrong: a request after each field would be half of what reading costs.
pub(super) struct Fields<'a> {
    /// What `left` is a part of: strings and records are slices of it.
    frame: &'a Bytes,
    left: &'a [u8],
    version: i16,
    /// Lengths are compact, and there are tagged fields (KIP-482).
    is_flexible: bool,
    /// The first thing that was wrong.
    error: Option<DecodeError>,
}

impl<'a> Fields<'a> {
    /// `flexible_from`: the message's first version with compact lengths.
    pub(super) fn new(frame: &'a Bytes, version: i16, flexible_from: i16) -> Fields<'a> {
        Fields::behind(frame, 0, version, flexible_from)
    }

    /// Of the fields behind so many bytes.
    pub(super) fn behind(frame: &'a Bytes, at: usize, version: i16, flexible_from: i16) -> Fields<'a> {
        let left = frame.get(at..).unwrap_or_default();
        Fields { frame, left, version, is_flexible: version >= flexible_from, error: None }
    }

    /// What was read, if nothing was wrong.
    pub(super) fn end<T>(self, read: T) -> Result<T, DecodeError> {
        match self.error {
            None => Ok(read),
            Some(error) => Err(error),
        }
    }

    #[cold]
    pub(super) fn fail(&mut self, error: DecodeError) {
        self.error.get_or_insert(error);
        self.left = &[];
    }

    pub(super) fn version(&self) -> i16 {
        self.version
    }

    fn take(&mut self, len: usize) -> &'a [u8] {
        let Some((taken, left)) = self.left.split_at_checked(len) else {
            self.fail(DecodeError::Truncated("a string or records"));
            return &[];
        };
        self.left = left;
        taken
    }

    /// Fields that have `N` bytes together.
    pub(super) fn fixed<const N: usize>(&mut self) -> [u8; N] {
        let Some((taken, left)) = self.left.split_first_chunk() else {
            self.fail(DecodeError::Truncated("a number"));
            return [0; N];
        };
        self.left = left;
        *taken
    }

    pub(super) fn int16(&mut self) -> i16 {
        i16::from_be_bytes(self.fixed())
    }

    pub(super) fn int32(&mut self) -> i32 {
        i32::from_be_bytes(self.fixed())
    }

    pub(super) fn int64(&mut self) -> i64 {
        i64::from_be_bytes(self.fixed())
    }

    pub(super) fn error(&mut self) -> Option<ErrorCode> {
        error_of(self.int16())
    }

    #[inline]
    fn unsigned_varint(&mut self) -> u32 {
        // Nearly all are one byte.
        if let [byte @ ..0x80, left @ ..] = self.left {
            self.left = left;
            return u32::from(*byte);
        }
        self.long_unsigned_varint()
    }

    #[cold]
    fn long_unsigned_varint(&mut self) -> u32 {
        let mut value: u32 = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed();
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && bits > 0x0f {
                break;
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return value;
            }
        }
        self.fail(DecodeError::Invalid("unsigned varint"));
        0
    }

    /// Of an array or of bytes; `None`: null.
    fn length(&mut self) -> Option<usize> {
        if self.is_flexible {
            return self.unsigned_varint().checked_sub(1).map(|length| length as usize);
        }
        let length = self.int32();
        if length < -1 {
            self.fail(DecodeError::Invalid("length"));
        }
        usize::try_from(length).ok()
    }

    pub(super) fn bytes(&mut self) -> Option<Bytes> {
        let length = self.length()?;
        let taken = self.take(length);
        Some(self.frame.slice_ref(taken))
    }

    /// One that may be null in no version that we know.
    pub(super) fn string(&mut self) -> StrBytes {
        self.nullable_string().unwrap_or_else(|| {
            self.fail(DecodeError::Invalid("null string"));
            StrBytes::default()
        })
    }

    pub(super) fn nullable_string(&mut self) -> Option<StrBytes> {
        let length = if self.is_flexible { self.length()? } else { usize::try_from(self.int16()).ok()? };
        if length == 0 {
            return Some(StrBytes::default());
        }
        let taken = self.take(length);
        let text = StrBytes::try_from(self.frame.slice_ref(taken));
        if text.is_err() {
            self.fail(DecodeError::Invalid("UTF-8"));
        }
        text.ok()
    }

    pub(super) fn uuid(&mut self) -> Uuid {
        Uuid::from_bytes(self.fixed())
    }

    /// In Produce and Fetch a topic's name up to version 12, its id from then on (KIP-516).
    pub(super) fn topic(&mut self) -> (TopicName, Uuid) {
        if self.version() <= 12 {
            return (TopicName(self.string()), Uuid::nil());
        }
        (TopicName::default(), self.uuid())
    }

    /// An array that may be null in no version that we know.
    pub(super) fn array<T, A: Array<T>>(&mut self, read: impl FnMut(&mut Fields<'a>) -> T) -> A {
        self.nullable_array(read).unwrap_or_else(|| {
            self.fail(DecodeError::Invalid("null array"));
            A::with_capacity(0)
        })
    }

    pub(super) fn nullable_array<T, A: Array<T>>(&mut self, mut read: impl FnMut(&mut Fields<'a>) -> T) -> Option<A> {
        let length = self.length()?;
        // Nearly no array has more than one.
        match length {
            0 => Some(A::with_capacity(0)),
            1 => Some(A::one(read(self))),
            _ => Some(self.long_array(length, read)),
        }
    }

    #[inline(never)]
    fn long_array<T, A: Array<T>>(&mut self, length: usize, mut read: impl FnMut(&mut Fields<'a>) -> T) -> A {
        // Every element takes a byte at least: a length beyond that is a lie, and must not allocate.
        if length > self.left.len() {
            self.fail(DecodeError::Truncated("an array"));
            return A::with_capacity(0);
        }
        let mut items = A::with_capacity(length.min(64));
        for _ in 0..length {
            items.push(read(self));
        }
        items
    }

    /// An array that nobody asks for.
    pub(super) fn skip_array(&mut self, skip: impl FnMut(&mut Fields<'a>)) {
        self.nullable_array::<(), Vec<()>>(skip);
    }

    /// A structure that the library reads.
    pub(super) fn decoded<T: Decodable + Default>(&mut self) -> T {
        let mut left = self.frame.slice_ref(self.left);
        match T::decode(&mut left, self.version) {
            Ok(read) => {
                self.left = &self.left[self.left.len() - left.len()..];
                read
            }
            Err(_) => {
                self.fail(DecodeError::Invalid("structure"));
                T::default()
            }
        }
    }

    /// The tagged fields, in the versions that have them: `read` gets each tag with its bytes, and ignores those that it
    /// does not know.
    #[inline]
    pub(super) fn tagged_fields(&mut self, read: impl FnMut(u32, &mut Fields<'a>)) {
        if !self.has_no_tagged_fields() {
            self.some_tagged_fields(read);
        }
    }

    /// Nearly no structure has any: passes over their number then.
    #[inline]
    fn has_no_tagged_fields(&mut self) -> bool {
        if let (true, [0, left @ ..]) = (self.is_flexible, self.left) {
            self.left = left;
            return true;
        }
        !self.is_flexible
    }

    #[inline(never)]
    fn some_tagged_fields(&mut self, mut read: impl FnMut(u32, &mut Fields<'a>)) {
        for _ in 0..self.unsigned_varint() {
            let (tag, length) = (self.unsigned_varint(), self.unsigned_varint());
            let left = self.take(length as usize);
            let mut field = Fields { left, error: None, ..*self };
            read(tag, &mut field);
            if let Some(error) = field.error {
                self.fail(error);
            }
            if self.error.is_some() {
                return;
            }
        }
    }

    pub(super) fn skip_tagged_fields(&mut self) {
        self.tagged_fields(|_, _| ());
    }
}

/// Writes fields behind what a buffer holds.
pub(super) struct Writer<'a> {
    pub(super) buffer: &'a mut Vec<u8>,
    pub(super) version: i16,
    is_flexible: bool,
}

impl<'a> Writer<'a> {
    /// See [`Fields::new`].
    pub(super) fn new(buffer: &'a mut Vec<u8>, version: i16, flexible_from: i16) -> Writer<'a> {
        Writer { buffer, version, is_flexible: version >= flexible_from }
    }

    /// See [`Fields::topic`].
    pub(super) fn topic(&mut self, name: &TopicName, id: Uuid) {
        match self.version {
            ..=12 => self.string(name.as_str()),
            _ => self.buffer.extend_from_slice(id.as_bytes()),
        }
    }

    pub(super) fn int16(&mut self, value: i16) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub(super) fn int32(&mut self, value: i32) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub(super) fn int64(&mut self, value: i64) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    pub(super) fn error(&mut self, error: Option<ErrorCode>) {
        self.int16(code_of(error));
    }

    pub(super) fn string(&mut self, text: &str) {
        if self.is_flexible {
            self.length(text.len());
        } else {
            self.int16(i16::try_from(text.len()).expect("a topic's name has 249 characters at most"));
        }
        self.buffer.extend_from_slice(text.as_bytes());
    }

    pub(super) fn null_string(&mut self) {
        if self.is_flexible { self.buffer.push(0) } else { self.int16(-1) }
    }

    /// Of an array, or of bytes.
    pub(super) fn length(&mut self, length: usize) {
        let length = u32::try_from(length).expect("a message has less than 2 GiB");
        if self.is_flexible {
            put_unsigned_varint(self.buffer, length + 1);
        } else {
            self.buffer.extend_from_slice(&length.to_be_bytes());
        }
    }

    /// Instead of an array, or of bytes.
    pub(super) fn null(&mut self) {
        if self.is_flexible { self.buffer.push(0) } else { self.int32(-1) }
    }

    pub(super) fn no_tagged_fields(&mut self) {
        if self.is_flexible {
            self.buffer.push(0);
        }
    }

    /// The tagged field of a partition's leader (KIP-951).
    pub(super) fn leader(&mut self, tag: u8, (id, epoch): (BrokerId, LeaderEpoch)) {
        self.buffer.extend_from_slice(&[tag, 9]);
        self.int32(id.0);
        self.int32(epoch.0);
        self.buffer.push(0);
    }

    /// The tagged fields of a response that may say where brokers are (KIP-951).
    pub(super) fn node_endpoints<T: Encodable>(&mut self, endpoints: &[T]) {
        if endpoints.is_empty() {
            return self.no_tagged_fields();
        }
        let mut field = Vec::new();
        put_compact_array(&mut field, endpoints, |out, endpoint| {
            endpoint.encode(out, self.version).expect("a version that names brokers has all of their fields");
        });
        self.buffer.extend_from_slice(&[1, 0]);
        put_unsigned_varint(self.buffer, u32::try_from(field.len()).expect("a few brokers"));
        self.buffer.extend_from_slice(&field);
    }
}
