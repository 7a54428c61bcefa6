//! The keys and bytes of records in compacted topics.
//!
//! Simulated disks store only numbers. A record's key, and whether it is a tombstone, follow from its number. So a batch can be encoded
//! whenever the cleaner reads it.

use bytes::BytesMut;
use thalweg_record::{BatchBuilder, BatchError, DecompressLimits, records, stamp};
use thalweg_types::{CompressionType, Timestamp};

use crate::disk::Batch;
use crate::rng::Rng;

/// Half of all records have one of these keys.
const HOT_KEYS: u64 = 6;

/// The other keys come from a window that moves on by one key every [`WINDOW_STEP`] records. No later write hides a mistake in them.
const WINDOW_KEYS: u64 = 10;
const WINDOW_STEP: u64 = 24;

pub(crate) fn key_of(value: u64) -> usize {
    let mut rng = Rng::new(value, "k");
    let key = if rng.chance(500) {
        rng.below(HOT_KEYS)
    } else {
        HOT_KEYS + value / WINDOW_STEP + rng.below(WINDOW_KEYS)
    };
    key as usize
}

pub(crate) fn is_tombstone(value: u64) -> bool {
    Rng::new(value, "tombstone").chance(400)
}

/// The batch in the real format.
pub(crate) fn encode(batch: &Batch) -> Result<BytesMut, BatchError> {
    let header = &batch.header;
    if header.is_empty() {
        return Ok(BytesMut::from(&header.emptied().to_bytes()[..]));
    }
    let builder = BatchBuilder::new(CompressionType::None);
    let mut builder =
        builder.producer(header.producer_id, header.producer_epoch, header.base_sequence);
    for (value, _) in (batch.value..).zip(0..=header.last_offset_delta) {
        let (key, payload) = (key_of(value).to_be_bytes(), value.to_be_bytes());
        let payload = (!is_tombstone(value)).then_some(&payload[..]);
        builder.push(Timestamp::NONE, Some(&key), payload, &[])?;
    }
    let mut bytes = builder.finish()?;
    stamp(&mut bytes, header.base_offset, header.leader_epoch);
    if batch.is_complete() && header.delete_horizon().is_none() {
        return Ok(bytes);
    }
    let kept: Vec<_> = batch.records().map(|(offset, _)| offset).collect();
    records(&bytes, &DecompressLimits::default())?.filtered(&kept, header.delete_horizon())
}

/// The batch that the cleaner has rewritten from `source` into `bytes`.
pub(crate) fn decode(source: &Batch, bytes: &[u8]) -> Result<Batch, BatchError> {
    let (records, mut removed) = (records(bytes, &DecompressLimits::default())?, u8::MAX);
    for record in &records {
        removed &= !(1 << record?.offset.records_since(source.base()));
    }
    Ok(Batch::sealed(*records.header(), source.value, removed))
}
