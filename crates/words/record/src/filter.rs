//! Batches as compaction leaves them: with fewer records, or with none.
//!
//! A batch always keeps its offsets, so a compacted log has no gaps (K1). An *empty* batch is a header without records, codec or
//! timestamps. A *hole* is an empty batch without a producer. Holes of one leader epoch can be joined and split freely.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use thalweg_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TimestampType,
};

use crate::batches::Batches;
use crate::compression::Level;
use crate::error::BatchError;
use crate::header::{Attributes, BATCH_LENGTH_MIN, BatchHeader, HEADER_BYTES, MAGIC};
use crate::recompress::assemble;
use crate::records::Records;
use crate::{checksum, varint};

impl BatchHeader {
    /// A hole that covers `offsets`. `None` if there are no offsets, or more than one batch can cover.
    pub fn hole(offsets: Range<Offset>, leader_epoch: LeaderEpoch) -> Option<Self> {
        let count = offsets.end.records_since(offsets.start);
        let last_offset_delta = i32::try_from(count.checked_sub(1)?).ok().filter(|it| *it >= 0)?;
        Some(Self::empty(offsets.start, last_offset_delta, leader_epoch).sealed())
    }

    /// The hole that replaces this batch.
    #[must_use]
    pub fn to_hole(&self) -> Self {
        Self::empty(self.base_offset, self.last_offset_delta, self.leader_epoch).sealed()
    }

    /// This batch without its records, but with its producer's id, epoch and sequences. A marker stays a control batch. A batch of data is
    /// no longer transactional, so that it opens no transaction.
    #[must_use]
    pub fn emptied(&self) -> Self {
        let control = Attributes(Attributes::TRANSACTIONAL | Attributes::CONTROL);
        Self {
            attributes: if self.attributes.is_control() { control } else { Attributes::default() },
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence: self.base_sequence,
            ..Self::empty(self.base_offset, self.last_offset_delta, self.leader_epoch)
        }
        .sealed()
    }

    /// One hole for this batch and `next`, if they are adjacent holes of one leader epoch.
    pub fn joined(&self, next: &Self) -> Option<Self> {
        let can_join = self.is_hole()
            && next.is_hole()
            && self.leader_epoch == next.leader_epoch
            && self.next_offset() == next.base_offset;
        can_join.then(|| Self::hole(self.base_offset..next.next_offset(), self.leader_epoch))?
    }

    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    pub fn is_hole(&self) -> bool {
        self.is_empty() && !self.has_producer()
    }

    /// When the batch's tombstones may be erased (KIP-534).
    pub fn delete_horizon(&self) -> Option<Timestamp> {
        self.attributes.has_delete_horizon().then_some(self.base_timestamp)
    }

    fn empty(base_offset: Offset, last_offset_delta: i32, leader_epoch: LeaderEpoch) -> Self {
        Self {
            base_offset,
            batch_length: BATCH_LENGTH_MIN,
            leader_epoch,
            magic: MAGIC,
            crc: 0,
            attributes: Attributes::default(),
            last_offset_delta,
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            record_count: 0,
        }
    }

    /// Sets the CRC of a header that is a whole batch.
    fn sealed(self) -> Self {
        Self { crc: checksum::compute(&self.to_bytes()), ..self }
    }
}

impl Records<'_> {
    /// The batch with only the records at `offsets`, which ascend, and with a new delete horizon if one is given. Records keep their
    /// offsets and timestamps. The batch keeps its offsets, leader epoch, producer and codec.
    ///
    /// # Errors
    ///
    /// A record is malformed, or none is left.
    pub fn filtered(
        &self,
        offsets: &[Offset],
        delete_horizon: Option<Timestamp>,
    ) -> Result<BytesMut, BatchError> {
        let mut header = BatchHeader { record_count: 0, ..*self.header() };
        let (mut kept, mut newest) = (BytesMut::new(), Timestamp::NONE);
        let (mut records, mut offsets) = (self.iter(), offsets.iter().peekable());
        while offsets.peek().is_some()
            && let Some((record, encoded)) = records.next_encoded()?
        {
            if offsets.next_if_eq(&&record.offset).is_none() {
                continue;
            }
            match delete_horizon {
                Some(horizon) => put_rebased(&mut kept, encoded, header.base_timestamp, horizon)
                    .expect("the record was just parsed"),
                None => kept.put_slice(encoded),
            }
            header.record_count += 1;
            newest = newest.max(record.timestamp);
        }
        if header.is_empty() {
            return Err(BatchError::Empty);
        }
        if header.attributes.timestamp_type() == TimestampType::CreateTime {
            header.max_timestamp = newest;
        }
        if let Some(horizon) = delete_horizon {
            header.attributes.0 |= Attributes::DELETE_HORIZON;
            header.base_timestamp = horizon;
        }
        assemble(header, Level::default(), &kept)
    }
}

/// Copies a record with its timestamp delta relative to another base timestamp.
fn put_rebased(
    target: &mut BytesMut,
    mut encoded: &[u8],
    old_base: Timestamp,
    new_base: Timestamp,
) -> Option<()> {
    varint::take_i32(&mut encoded)?;
    let (attributes, mut rest) = encoded.split_first()?;
    // Saturates only for timestamps about 290 million years before 1970.
    let delta = old_base.0.saturating_add(varint::take_i64(&mut rest)?).saturating_sub(new_base.0);
    varint::put_i64(target, (1 + varint::size_bytes(delta) + rest.len()) as i64);
    target.put_u8(*attributes);
    varint::put_i64(target, delta);
    target.put_slice(rest);
    Some(())
}

/// Removes the empty batches from whole `batches`. Copies only if there are any.
pub fn without_empty_batches(batches: Bytes) -> Bytes {
    let all = || Batches::new(&batches).flatten();
    if !all().any(|(header, _)| header.is_empty()) {
        return batches;
    }
    let kept = all().filter(|(header, _)| !header.is_empty()).map(|(_, batch)| batch);
    kept.collect::<Vec<_>>().concat().into()
}

/// Whether the headers of `batches` prove that they hold a record at or after `from`. A batch may contain that offset and have lost all
/// its records from there on.
pub fn surely_has_record_from(batches: &[u8], from: Offset) -> bool {
    Batches::new(batches).flatten().any(|(header, _)| {
        !header.is_empty()
            && from.0.saturating_sub(header.base_offset.0) < i64::from(header.record_count)
    })
}

/// If `batches` begin with a hole that starts below `offset` and contains it, shortens that hole to start there.
pub fn start_hole_at(batches: &mut Bytes, offset: Offset) {
    if let Ok(first) = BatchHeader::parse(batches)
        && first.is_hole()
        && first.base_offset < offset
        && let Some(hole) = BatchHeader::hole(offset..first.next_offset(), first.leader_epoch)
    {
        *batches = [&hole.to_bytes()[..], &batches.slice(HEADER_BYTES..)].concat().into();
    }
}

#[cfg(test)]
mod tests;
