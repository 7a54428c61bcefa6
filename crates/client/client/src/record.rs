//! A record that was read. Its bytes are slices of its batch, so reading one allocates nothing.

use std::fmt;

use bytes::Bytes;
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TimestampType, TopicPartition};

use crate::codec::CodecError;

/// A record that was read, with a key of type `K` and a value of type `V`.
///
/// Its headers, and a key or value of type `Bytes`, keep the whole batch in memory. [`detach`](Self::detach) a record to keep it for long.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record<K = Bytes, V = Bytes> {
    /// The partition that it was read from.
    pub partition: TopicPartition,
    /// Its position in that partition.
    pub offset: Offset,
    /// The epoch of the leader that appended it. Negative if the batch does not say.
    pub leader_epoch: LeaderEpoch,
    /// When it was created or appended.
    pub timestamp: Timestamp,
    /// Which of the two `timestamp` is.
    pub timestamp_type: TimestampType,
    /// `None` if it was sent without a key.
    pub key: Option<K>,
    /// `None` in a tombstone.
    pub value: Option<V>,
    /// Its headers, in the order in which they were added.
    pub headers: Headers,
    /// How often a queue has handed it out, this time included. `None` outside queues.
    pub delivery_count: Option<u16>,
}

/// The headers of a [`Record`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Headers {
    encoded: Bytes,
    count: usize,
}

/// One header of a [`Record`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// UTF-8 by convention, which brokers do not enforce.
    pub name: &'a [u8],
    /// `None` is null.
    pub value: Option<&'a [u8]>,
}

/// The part of a record that a codec rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

/// A record that a codec could not read. The records after it are not affected.
#[derive(Debug, Clone, thiserror::Error)]
#[error("cannot decode the {part} of {} at offset {}: {cause}", record.partition, record.offset)]
#[non_exhaustive]
pub struct Undecodable {
    /// The record as it is stored, for a log or a dead-letter topic.
    pub record: Box<Record>,
    /// The first part that failed.
    pub part: Part,
    /// What the codec said.
    pub cause: CodecError,
}

// ---- Record ----

impl Record {
    /// `record` must borrow from `buffer`, the uncompressed records of the batch with this `header`.
    pub(crate) fn sliced(
        partition: TopicPartition,
        header: &thalweg_record::BatchHeader,
        buffer: &Bytes,
        record: &thalweg_record::Record<'_>,
    ) -> Self {
        Self {
            partition,
            offset: record.offset,
            leader_epoch: header.leader_epoch,
            timestamp: record.timestamp,
            timestamp_type: header.attributes.timestamp_type(),
            key: record.key.map(|key| buffer.slice_ref(key)),
            value: record.value.map(|value| buffer.slice_ref(value)),
            headers: Headers {
                encoded: buffer.slice_ref(record.headers.encoded()),
                count: record.headers.len(),
            },
            delivery_count: None,
        }
    }

    /// A copy that does not keep the batch in memory.
    #[must_use]
    pub fn detach(&self) -> Self {
        Self {
            key: self.key.as_deref().map(Bytes::copy_from_slice),
            value: self.value.as_deref().map(Bytes::copy_from_slice),
            headers: self.headers.detach(),
            ..self.clone()
        }
    }

    /// Of its key, value and headers.
    pub(crate) fn size_bytes(&self) -> usize {
        let size = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        size(&self.key) + size(&self.value) + self.headers.encoded.len()
    }

    /// The same record with its key and value decoded.
    pub(crate) fn with<K, V>(self, key: Option<K>, value: Option<V>) -> Record<K, V> {
        Record {
            partition: self.partition,
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            timestamp: self.timestamp,
            timestamp_type: self.timestamp_type,
            key,
            value,
            headers: self.headers,
            delivery_count: self.delivery_count,
        }
    }
}

// ---- Headers ----

impl Headers {
    /// All headers, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Header<'_>> {
        thalweg_record::Headers::from_encoded(&self.encoded, self.count)
            .map(|header| Header { name: header.key, value: header.value })
    }

    /// The value of the last header with this name. `None` if there is none, or if its value is null.
    pub fn get(&self, name: &str) -> Option<&[u8]> {
        self.iter().filter(|header| header.name == name.as_bytes()).last()?.value
    }

    /// The number of headers.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether the record has no headers.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// A copy that does not keep the batch in memory.
    #[must_use]
    pub fn detach(&self) -> Self {
        Self { encoded: Bytes::copy_from_slice(&self.encoded), count: self.count }
    }
}

impl fmt::Debug for Headers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = String::from_utf8_lossy;
        let headers = self.iter().map(|header| (text(header.name), header.value.map(text)));
        f.debug_map().entries(headers).finish()
    }
}

// ---- Undecodable ----

impl Undecodable {
    pub(crate) fn new(record: Record, part: Part, cause: CodecError) -> Self {
        Self { record: Box::new(record), part, cause }
    }
}
