//! The bytes of one batch: a draft that takes records, then sealed bytes that can be sent any number of times.

use bytes::{Bytes, BytesMut};
use thalweg_record::{BatchBuilder, BatchError, HEADER_BYTES, RecordHeader, stamp_producer};
use thalweg_types::{Timestamp, TopicPartition};

use super::memory::{Charge, Memory};
use super::{Guarantee, LaneKey, Numbers, Rules};

/// The longest varints of a record: length 5, attributes 1, timestamp 10, offset 5, and 5 each for key, value and headers.
const RECORD_OVERHEAD_BYTES_MAX: usize = 36;

/// The lengths of a header's name and value.
const HEADER_OVERHEAD_BYTES_MAX: usize = 10;

/// A buffer is at least this large, so that small records do not move it at once.
const BUFFER_BYTES_MIN: usize = 512;

/// One record. The difference between any two timestamps must fit in 64 bits.
#[derive(Debug, Clone, Copy)]
pub struct Entry<'a> {
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [RecordHeader<'a>],
}

/// A batch that still takes records.
#[derive(Debug)]
pub(super) struct Draft {
    builder: BatchBuilder,
    /// As large as the builder's buffer.
    charge: Charge,
}

#[derive(Debug)]
pub(super) enum Content {
    Draft(Draft),
    /// With the numbers that are in the bytes.
    Sealed(Bytes, Option<Numbers>),
}

/// One attempt to send a batch. It must be given back to [`Accumulator::answer`](super::Accumulator::answer).
#[derive(Debug)]
pub struct Flight {
    pub partition: TopicPartition,
    pub(super) lane: LaneKey,
    pub(super) id: u64,
    pub(super) numbers: Option<Numbers>,
    /// `None` if sealing failed.
    pub(super) content: Option<Content>,
}

impl Entry<'_> {
    /// The size of a batch with this record alone, at most.
    #[inline]
    pub fn batch_bytes_max(&self) -> usize {
        HEADER_BYTES + self.bytes_max()
    }

    #[inline]
    pub(super) fn bytes_max(&self) -> usize {
        let size = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
        let headers =
            self.headers.iter().map(|it| HEADER_OVERHEAD_BYTES_MAX + it.key.len() + size(it.value));
        RECORD_OVERHEAD_BYTES_MAX + size(self.key) + size(self.value) + headers.sum::<usize>()
    }
}

impl Draft {
    /// A draft with room for `needed_bytes`, and for `expected_bytes` if the memory allows it.
    pub(super) fn open(
        rules: &Rules,
        memory: &Memory,
        needed_bytes: usize,
        expected_bytes: usize,
    ) -> Option<Self> {
        let mut charge = memory.nothing();
        let wanted = buffer_bytes(rules, needed_bytes.max(expected_bytes)).max(needed_bytes);
        let buffer = charge.raise_to(wanted).or_else(|| charge.raise_to(needed_bytes))?;
        let mut builder =
            BatchBuilder::in_buffer(rules.compression, buffer).level(rules.compression_level);
        if rules.guarantee == Guarantee::Transactional {
            builder = builder.transactional();
        }
        Some(Self { builder, charge })
    }

    /// Appends a record if it fits the buffer, and gives its position in the batch.
    #[inline]
    pub(super) fn push(&mut self, entry: &Entry<'_>) -> Option<u32> {
        if self.size_bytes() + entry.bytes_max() > self.charge.bytes() {
            return None;
        }
        let position = self.record_count();
        self.builder.push(entry.timestamp, entry.key, entry.value, entry.headers).ok()?;
        Some(position)
    }

    /// Moves to a buffer for `needed_bytes`, which are at most a batch's size. Returns whether the memory allowed it.
    pub(super) fn grow(
        &mut self,
        rules: &Rules,
        needed_bytes: usize,
        expected_bytes: usize,
    ) -> bool {
        let mut raise = |bytes| self.charge.raise_to(buffer_bytes(rules, bytes));
        let buffer = raise(needed_bytes.max(expected_bytes)).or_else(|| raise(needed_bytes));
        buffer.map(|buffer| self.builder.move_to(buffer)).is_some()
    }

    #[inline]
    pub(super) fn size_bytes(&self) -> usize {
        self.builder.size_estimate()
    }

    #[inline]
    pub(super) fn record_count(&self) -> u32 {
        self.builder.record_count().unsigned_abs()
    }

    fn seal(self, numbers: Option<Numbers>, scratch: &mut BytesMut) -> Result<Bytes, BatchError> {
        let builder = match numbers {
            Some(Numbers { identity, sequence }) => {
                self.builder.producer(identity.id, identity.epoch, sequence)
            }
            None => self.builder,
        };
        Ok(self.charge.freeze(builder.finish_in_place(scratch)?))
    }
}

/// Buffers double, so a batch takes at most twice what it holds, or what its partition's last batch held.
fn buffer_bytes(rules: &Rules, bytes: usize) -> usize {
    bytes.max(BUFFER_BYTES_MIN).next_power_of_two().min(rules.batch_bytes)
}

impl Content {
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Self::Draft(draft) => draft.size_bytes(),
            Self::Sealed(bytes, _) => bytes.len(),
        }
    }
}

impl Flight {
    /// The bytes to send. The first attempt compresses them, so call this outside any lock. After an error, answer with a refusal.
    pub fn bytes(&mut self, scratch: &mut BytesMut) -> Result<Bytes, BatchError> {
        let (bytes, stamped) = match self.content.take().ok_or(BatchError::Empty)? {
            Content::Draft(draft) => (draft.seal(self.numbers, scratch)?, self.numbers),
            Content::Sealed(bytes, stamped) => (bytes, stamped),
        };
        self.content = Some(Content::Sealed(bytes.clone(), stamped));
        let Some(Numbers { identity, sequence }) = self.numbers.filter(|it| Some(*it) != stamped)
        else {
            return Ok(bytes);
        };
        // A connection may still be writing the old bytes.
        let mut copy = BytesMut::from(&bytes[..]);
        stamp_producer(&mut copy, identity.id, identity.epoch, sequence);
        Ok(copy.freeze())
    }
}
