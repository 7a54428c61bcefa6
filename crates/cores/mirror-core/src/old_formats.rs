//! Converts the record formats 0 and 1, which old segments of a Kafka may still hold, to batches of format 2.
//!
//! ```text
//!  message = offset 8, length 4, CRC-32 4, magic 1, attributes 1, timestamp 8 (only format 1), key, value
//!  key, value = length 4 (-1 is null), bytes                      attributes: codec 0-2, timestamp type 3
//! ```
//!
//! A message with a codec is a wrapper. Its value is a compressed run of messages, and its offset is that of the last one. The inner
//! offsets are absolute in format 0, and relative in format 1 (KIP-31).

use bytes::{Buf as _, Bytes, BytesMut};
use thalweg_log_core::compaction::stored_records;
use thalweg_record::{BatchBuilder, Batches, LENGTH_PREFIX_BYTES, stamp, stamp_log_append_time};
use thalweg_types::{BATCH_BYTES_MAX, CompressionType, LeaderEpoch, Offset, Timestamp};

use crate::follow::MAGIC_POSITION;

mod decompress;
#[cfg(test)]
mod tests;

const CODEC_BITS: u8 = 0x07;
const APPEND_TIME_BIT: u8 = 0x08;

/// Leaves room for the new header, and for a codec that makes the record larger.
const MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX - 64 * 1024;

/// Before compression. This is below Kafka's default `max.message.bytes`.
const JOINED_BYTES_MAX: usize = 1_000_000;

/// A wider gap ends the batch, because each missing offset costs a placeholder while the batch is built.
const GAP_OFFSETS_MAX: i64 = 64;

#[derive(Clone, Copy)]
struct Message<'a> {
    offset: Offset,
    magic: u8,
    codec: CompressionType,
    timestamp: Timestamp,
    /// Set if the broker chose the timestamp. A batch of format 2 has only one such time.
    append_time: Option<Timestamp>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

struct Output {
    from: Offset,
    /// The offset after the last message.
    end: Offset,
    batches: BytesMut,
    open: Option<Batch>,
}

/// Neighbours that become one batch.
struct Batch {
    base: Offset,
    codec: CompressionType,
    append_time: Option<Timestamp>,
    builder: BatchBuilder,
    offsets: Vec<Offset>,
}

/// The records of a fetch at `from`, all in format 2. They keep their offsets, timestamps and codecs.
///
/// Old records below `from` are dropped, and so is an old message that is cut short. One that is corrupt or too large ends the result
/// unchanged, so that the copy halts there. Where a new batch begins and ends depends on the fetch.
pub fn converted(batches: Bytes, from: Offset) -> Bytes {
    if first_old(&batches).is_none() {
        return batches;
    }
    let mut output = Output { from, end: Offset::ZERO, batches: BytesMut::new(), open: None };
    let mut rest = &batches[..];
    while let Some(position) = first_old(rest) {
        let (new, old) = rest.split_at(position);
        output.copy(new);
        rest = old;
        let Some(size) = size_bytes(old) else { break };
        let Some((message, after)) = old.split_at_checked(size) else {
            rest = &[];
            break;
        };
        if output.convert(message).is_none() {
            rest = message;
            break;
        }
        rest = after;
    }
    output.close();
    if rest.len() > MAGIC_POSITION {
        output.copy(rest);
    }
    output.batches.freeze()
}

/// The position of the old message that follows the whole batches at the front, if one does.
fn first_old(bytes: &[u8]) -> Option<usize> {
    let mut walk = Batches::new(bytes);
    walk.by_ref().for_each(drop);
    matches!(bytes.get(walk.position() + MAGIC_POSITION), Some(0 | 1)).then(|| walk.position())
}

/// The size that the first message declares, if a message can have it.
fn size_bytes(bytes: &[u8]) -> Option<usize> {
    let length = usize::try_from(bytes.get(size_of::<i64>()..)?.try_get_i32().ok()?).ok()?;
    Some(LENGTH_PREFIX_BYTES + length)
        .filter(|it| (MAGIC_POSITION + 1..=MESSAGE_BYTES_MAX).contains(it))
}

/// A corrupt message is `None`.
fn messages(mut bytes: &[u8]) -> impl Iterator<Item = Option<Message<'_>>> {
    std::iter::from_fn(move || {
        (!bytes.is_empty()).then(|| {
            let all = std::mem::take(&mut bytes);
            let (message, after) = all.split_at_checked(size_bytes(all)?)?;
            bytes = after;
            Message::parse(message)
        })
    })
}

impl<'a> Message<'a> {
    fn parse(mut bytes: &'a [u8]) -> Option<Self> {
        let offset = Offset(bytes.try_get_i64().ok()?);
        let (_length, stored_crc) = (bytes.try_get_i32().ok()?, bytes.try_get_u32().ok()?);
        let mut crc = flate2::Crc::new();
        crc.update(bytes);
        let [magic, attributes] = bytes.try_get_u16().ok()?.to_be_bytes();
        let codec = CompressionType::from_code(attributes & CODEC_BITS)?;
        let timestamp =
            if magic == 0 { Timestamp::NONE } else { Timestamp(bytes.try_get_i64().ok()?) };
        let append_time = (magic != 0 && attributes & APPEND_TIME_BIT != 0).then_some(timestamp);
        let mut field = || match bytes.try_get_i32().ok()? {
            -1 => Some(None),
            length => bytes.split_off(..usize::try_from(length).ok()?).map(Some),
        };
        let (key, value) = (field()?, field()?);
        (crc.sum() == stored_crc && bytes.is_empty() && (0..i64::MAX).contains(&offset.0))
            .then_some(Self { offset, magic, codec, timestamp, append_time, key, value })
    }
}

impl Output {
    /// Adds all records of one message. If it is corrupt, adds none and returns `None`.
    fn convert(&mut self, message: &[u8]) -> Option<()> {
        let outer = Message::parse(message)?;
        if outer.codec == CompressionType::None {
            return (outer.offset >= self.end).then(|| self.push(outer));
        }
        let inner = decompress::decompressed(outer.codec, outer.magic, outer.value?)?;
        let (mut first, mut last) = (None, None);
        for message in messages(&inner) {
            let Message { offset, magic, codec, .. } = message?;
            if magic != outer.magic || codec != CompressionType::None || Some(offset) <= last {
                return None;
            }
            (first, last) = (first.or(Some(offset)), Some(offset));
        }
        let shift = if outer.magic == 0 { 0 } else { outer.offset.0 - last?.0 };
        if first?.0 + shift < self.end.0 {
            return None;
        }
        for Message { offset, timestamp, key, value, .. } in messages(&inner).flatten() {
            let timestamp = outer.append_time.unwrap_or(timestamp);
            self.push(Message { offset: Offset(offset.0 + shift), timestamp, key, value, ..outer });
        }
        Some(())
    }

    fn push(&mut self, message: Message<'_>) {
        self.end = Offset(message.offset.0 + 1);
        if message.offset >= self.from
            && self.open.as_mut().and_then(|it| it.push(message)).is_none()
        {
            self.close();
            self.open = Some(Batch::new(message));
        }
    }

    fn copy(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.close();
            self.batches.extend_from_slice(bytes);
        }
    }

    fn close(&mut self) {
        if let Some(batch) = self.open.take() {
            self.batches.extend_from_slice(&batch.finish());
        }
    }
}

impl Batch {
    fn new(first: Message<'_>) -> Self {
        let Message { offset, codec, append_time, timestamp, key, value, .. } = first;
        let mut builder = BatchBuilder::new(codec);
        builder.push(timestamp, key, value, &[]).expect("one message fits a batch");
        Self { base: offset, codec, append_time, builder, offsets: vec![offset] }
    }

    /// `None` if the message needs a new batch.
    fn push(&mut self, message: Message<'_>) -> Option<()> {
        let Message { offset, codec, append_time, timestamp, key, value, .. } = message;
        let gap = offset.0 - self.base.0 - i64::from(self.builder.record_count());
        let bytes = key.unwrap_or_default().len() + value.unwrap_or_default().len();
        if (codec, append_time) != (self.codec, self.append_time)
            || gap > GAP_OFFSETS_MAX
            || self.builder.size_estimate() + bytes > JOINED_BYTES_MAX
        {
            return None;
        }
        // The builder numbers its records without gaps. `finish` takes these placeholders out again.
        (0..gap).try_for_each(|_| self.builder.push(timestamp, None, None, &[])).ok()?;
        self.builder.push(timestamp, key, value, &[]).ok()?;
        self.offsets.push(offset);
        Some(())
    }

    fn finish(self) -> BytesMut {
        let has_gaps = self.builder.record_count() as usize > self.offsets.len();
        let mut batch = self.builder.finish().expect("it has a record, and its size is limited");
        stamp(&mut batch, self.base, LeaderEpoch::NONE);
        if let Some(time) = self.append_time {
            stamp_log_append_time(&mut batch, time);
        }
        if !has_gaps {
            return batch;
        }
        stored_records(&batch)
            .and_then(|it| it.filtered(&self.offsets, None))
            .expect("it was just built")
    }
}
