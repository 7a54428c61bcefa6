//! What a program can add to a producer: interceptors and a partitioner.

use std::ops::Range;

use thalweg_client_core::partitioner::partition_of;
use thalweg_record::RecordHeader;
use thalweg_types::{Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};

use crate::{Error, Header};

/// Sees every record and the end of every batch. Neither method may block.
pub trait Interceptor: Send + Sync + 'static {
    /// Runs in the caller's task, after the codecs and before the partition is chosen. It runs again if the caller sends again.
    fn on_send(&self, _record: &mut Encoded<'_>) {}

    /// Runs in the producer's task, before the batch's deliveries end.
    fn on_result(&self, _batch: &Sent<'_>) {}
}

/// A record as bytes, before it goes into a batch.
#[derive(derive_more::Debug)]
#[debug("Encoded {{ topic: {topic:?}, .. }}")]
pub struct Encoded<'a> {
    /// Where it goes.
    pub topic: &'a TopicName,
    /// `None` leaves the choice to the partitioner.
    pub partition: Option<PartitionIndex>,
    /// The caller's, or else the present time.
    pub timestamp: Timestamp,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: &'a [RecordHeader<'a>],
    pub(super) changes: &'a mut Changes,
}

/// What interceptors did to a record. The buffers are used again.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) bytes: Vec<u8>,
    /// The name and the value of each added header, in `bytes`.
    headers: Vec<(Range<usize>, Range<usize>)>,
    value: Option<Range<usize>>,
}

/// A batch that has ended.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sent<'a> {
    /// Where it went.
    pub partition: &'a TopicPartition,
    /// How many records it has.
    pub record_count: u32,
    /// The offset of its first record, if the leader reported it.
    pub result: Result<Option<Offset>, &'a Error>,
}

/// Chooses the partition of each record that names none.
pub trait Partitioner: Send + Sync + 'static {
    /// Runs under the producer's lock, so it must neither block nor call the producer.
    fn choose(&self, topic: &Layout<'_>, key: Option<&[u8]>) -> Choice;
}

/// What a partitioner knows of a topic.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Layout<'a> {
    /// Its name.
    pub name: &'a TopicName,
    /// At least 1.
    pub partition_count: u32,
}

/// A partitioner's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// This partition.
    Partition(PartitionIndex),
    /// The partition that records without a key go to at present.
    Sticky,
}

impl Encoded<'_> {
    /// `None` is null.
    pub fn key(&self) -> Option<&[u8]> {
        self.key
    }

    /// `None` is null.
    pub fn value(&self) -> Option<&[u8]> {
        self.changes.value.clone().map(|range| &self.changes.bytes[range]).or(self.value)
    }

    /// Replaces the value, for example by its encryption.
    pub fn set_value(&mut self, value: &[u8]) {
        self.changes.value = Some(self.changes.keep(value));
    }

    /// The caller's headers, then those that interceptors added.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        self.record_headers().map(|header| Header { name: header.key, value: header.value })
    }

    /// Adds a header behind the others.
    pub fn add_header(&mut self, name: &str, value: &[u8]) {
        let header = (self.changes.keep(name.as_bytes()), self.changes.keep(value));
        self.changes.headers.push(header);
    }

    pub(super) fn record_headers(&self) -> impl Iterator<Item = RecordHeader<'_>> {
        let Changes { bytes, headers, .. } = &*self.changes;
        let added = headers.iter().cloned();
        let added =
            added.map(|(key, value)| RecordHeader { key: &bytes[key], value: Some(&bytes[value]) });
        self.headers.iter().copied().chain(added)
    }
}

impl Changes {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.headers.clear();
        self.value = None;
    }

    pub(super) fn added_header_count(&self) -> usize {
        self.headers.len()
    }

    fn keep(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        start..self.bytes.len()
    }
}

impl Layout<'_> {
    /// The choice of the Java client: by the key's murmur2 hash, or sticky without a key.
    #[inline]
    pub fn default_choice(&self, key: Option<&[u8]>) -> Choice {
        key.map_or(Choice::Sticky, |key| Choice::Partition(partition_of(key, self.partition_count)))
    }
}
