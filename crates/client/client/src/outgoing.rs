//! A record on its way to the producer. It borrows all its parts, so making one allocates nothing.

use std::fmt;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use thalweg_record::RecordHeader;
use thalweg_types::{PartitionIndex, Timestamp, TopicName};

use crate::codec::{Codec, CodecError};
use crate::record::{Header, Headers, Part};
use crate::topic::Topic;

/// Headers that need no allocation: enough for a trace context and two more. Each makes the record 32 bytes larger to move.
const INLINE_HEADERS_MAX: usize = 4;

/// A record to send. [`Topic::record`] makes one.
#[must_use = "a record is not sent until it is given to a producer"]
pub struct Outgoing<'a, K = Bytes, V = Bytes> {
    topic: &'a Topic<K, V>,
    key: Field<'a, K>,
    value: Field<'a, V>,
    pub(crate) partition: Option<PartitionIndex>,
    pub(crate) timestamp: Option<Timestamp>,
    headers: HeaderList<'a>,
}

/// A key or a value.
pub(crate) enum Field<'a, T> {
    Typed(&'a T),
    /// `None` is null.
    Encoded(Option<&'a [u8]>),
}

/// A record's key and value as bytes.
pub(crate) struct Fields<'a> {
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

/// Where the bytes of a field are.
enum FieldBytes<'a> {
    Borrowed(Option<&'a [u8]>),
    Scratch(Range<usize>),
}

enum HeaderList<'a> {
    Empty,
    Inline([RecordHeader<'a>; INLINE_HEADERS_MAX], usize),
    Heap(Vec<RecordHeader<'a>>),
}

// ---- Outgoing ----

impl<'a, K, V> Outgoing<'a, K, V> {
    pub(crate) fn new(topic: &'a Topic<K, V>, key: Field<'a, K>, value: Field<'a, V>) -> Self {
        Self { topic, key, value, partition: None, timestamp: None, headers: HeaderList::Empty }
    }

    /// Sends it to this partition, whatever its key.
    pub fn partition(mut self, partition: i32) -> Self {
        self.partition = Some(PartitionIndex(partition));
        self
    }

    /// Sets its time. The default is the time at which it is sent.
    pub fn timestamp(mut self, timestamp: Timestamp) -> Self {
        self.timestamp = Some(timestamp);
        self
    }

    /// Adds a header. Names may repeat, and the order is kept. More than four headers cost an allocation.
    pub fn header(mut self, name: &'a str, value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        self.headers.push(RecordHeader { key: name.as_bytes(), value: Some(value.as_ref()) });
        self
    }

    /// Adds a header whose value is null.
    pub fn null_header(self, name: &'a str) -> Self {
        self.raw_header(Header { name: name.as_bytes(), value: None })
    }

    /// Adds a header whose name may be any bytes.
    pub fn raw_header(mut self, header: Header<'a>) -> Self {
        self.headers.push(RecordHeader { key: header.name, value: header.value });
        self
    }

    /// Adds all headers of a record that was read.
    pub fn headers_of(self, headers: &'a Headers) -> Self {
        headers.iter().fold(self, Self::raw_header)
    }

    pub(crate) fn topic_name(&self) -> &'a TopicName {
        self.topic.name()
    }

    pub(crate) fn header_slice(&self) -> &[RecordHeader<'a>] {
        self.headers.as_slice()
    }
}

impl<K: 'static, V: 'static> Outgoing<'_, K, V> {
    /// Runs the codecs. `scratch` is cleared, and then holds the fields that were not bytes already.
    pub(crate) fn encode<'b>(
        &'b self,
        scratch: &'b mut BytesMut,
    ) -> Result<Fields<'b>, (Part, CodecError)> {
        scratch.clear();
        let key = self.key.place(&*self.topic.keys, scratch).map_err(|cause| (Part::Key, cause))?;
        let value =
            self.value.place(&*self.topic.values, scratch).map_err(|cause| (Part::Value, cause))?;
        let scratch = &*scratch;
        Ok(Fields { key: key.bytes(scratch), value: value.bytes(scratch) })
    }
}

impl<K, V> fmt::Debug for Outgoing<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing")
            .field("topic", self.topic_name())
            .field("partition", &self.partition)
            .field("timestamp", &self.timestamp)
            .field("headers", &self.header_slice().len())
            .finish_non_exhaustive()
    }
}

// ---- Fields ----

impl<'a, T: 'static> Field<'a, T> {
    fn place(
        &self,
        codec: &dyn Codec<T>,
        scratch: &mut BytesMut,
    ) -> Result<FieldBytes<'a>, CodecError> {
        let typed = match *self {
            Self::Encoded(bytes) => return Ok(FieldBytes::Borrowed(bytes)),
            Self::Typed(typed) => typed,
        };
        if let Some(bytes) = codec.as_encoded(typed) {
            return Ok(FieldBytes::Borrowed(Some(bytes)));
        }
        let start = scratch.len();
        codec.encode(typed, scratch)?;
        if scratch.len() < start {
            return Err(CodecError::new(
                "the codec removed bytes from the buffer it should append to",
            ));
        }
        Ok(FieldBytes::Scratch(start..scratch.len()))
    }
}

impl<'a> FieldBytes<'a> {
    fn bytes(self, scratch: &'a [u8]) -> Option<&'a [u8]> {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Scratch(range) => Some(&scratch[range]),
        }
    }
}

// ---- HeaderList ----

impl<'a> HeaderList<'a> {
    fn push(&mut self, header: RecordHeader<'a>) {
        match self {
            Self::Empty => *self = Self::Inline([header; INLINE_HEADERS_MAX], 1),
            Self::Inline(headers, count) if *count < INLINE_HEADERS_MAX => {
                headers[*count] = header;
                *count += 1;
            }
            Self::Inline(headers, _) => {
                *self = Self::Heap(headers.iter().copied().chain([header]).collect());
            }
            Self::Heap(headers) => headers.push(header),
        }
    }

    fn as_slice(&self) -> &[RecordHeader<'a>] {
        match self {
            Self::Empty => &[],
            Self::Inline(headers, count) => &headers[..*count],
            Self::Heap(headers) => headers,
        }
    }
}
