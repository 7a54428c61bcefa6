//! One pass over the records of a client's batch. It checks every length, delta and count, and recomputes the untrusted header values.
//!
//! Every produced batch passes through here, so nothing is built and no record is kept: compressed records are dropped chunk by chunk,
//! however large they are. The walk must accept exactly what [`Records`](crate::Records) can read.

use thalweg_types::{CompressionType, Timestamp};

use crate::compression::{Decoder, DecompressLimits};
use crate::error::BatchError;
use crate::header::{BatchHeader, HEADER_BYTES};
use crate::varint;

mod input;

use input::{Decompressed, Input, Plain};

/// The continuation bit of a varint: a byte of at least this value is followed by another.
const MORE: u8 = 0x80;

/// The length of a null key or value: -1 in zigzag.
const NULL: u32 = 1;

/// A summary of a batch, computed from its records and not from its header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordSummary {
    /// The smallest timestamp of the records that have one; `NONE` if none has.
    pub min_timestamp: Timestamp,
    /// The largest, but at least `NONE`: as in Kafka, times before 1970 count for neither retention nor look-ups.
    pub max_timestamp: Timestamp,
    pub has_keyless_record: bool,
}

/// Walks the records of a whole batch: as many as the header says, numbered 0, 1, 2, ..., each with lengths that add up to its own, and
/// nothing after them. Timestamps are the records' own, whatever the header's timestamp type.
pub fn summarize(batch: &[u8], header: &BatchHeader) -> Result<RecordSummary, BatchError> {
    visit_records(batch, header, |_, _, _| {})
}

/// [`summarize`], which also tells `visit` each record's index and timestamp, and whether it has a key.
pub fn visit_records(
    batch: &[u8],
    header: &BatchHeader,
    visit: impl FnMut(i32, Timestamp, bool),
) -> Result<RecordSummary, BatchError> {
    let bytes = batch.get(HEADER_BYTES..).unwrap_or_default();
    match header.attributes.compression() {
        None => Err(BatchError::Codec(header.attributes.codec())),
        Some(CompressionType::None) => walk(&mut Plain::new(bytes), header, visit),
        Some(codec) => {
            let decoder = Decoder::new(codec, bytes, &DecompressLimits::default())?;
            let mut input = Decompressed::new(decoder);
            let walked = walk(&mut input, header, visit);
            // A truncated stream makes a record look malformed, so report the stream's error first.
            input.finish().and(walked)
        }
    }
}

fn walk(
    input: &mut impl Input,
    header: &BatchHeader,
    mut visit: impl FnMut(i32, Timestamp, bool),
) -> Result<RecordSummary, BatchError> {
    let (mut min, mut max_timestamp, mut has_keyless_record) = (None, Timestamp::NONE, false);
    for index in 0..header.record_count {
        let (timestamp, has_key) = walk_record(input, index, header.base_timestamp)
            .map_err(|rule| BatchError::Record { index, rule })?;
        visit(index, timestamp, has_key);
        if timestamp != Timestamp::NONE {
            min = Some(timestamp.min(min.unwrap_or(timestamp)));
        }
        max_timestamp = max_timestamp.max(timestamp);
        has_keyless_record |= !has_key;
    }
    let min_timestamp = min.unwrap_or(Timestamp::NONE);
    match input.skip_rest() {
        0 => Ok(RecordSummary { min_timestamp, max_timestamp, has_keyless_record }),
        bytes => Err(BatchError::TrailingBytes(bytes)),
    }
}

/// The record's timestamp and whether it has a key, or the rule that it breaks.
#[inline(always)]
fn walk_record(
    input: &mut impl Input,
    index: i32,
    base_timestamp: Timestamp,
) -> Result<(Timestamp, bool), &'static str> {
    let length = take_count(input).ok_or("its length is malformed")?;
    let start = input.position();
    input.skip(1).ok_or("it is empty")?;
    let delta = input.number(take_i64).ok_or("its timestamp delta is malformed")?;
    let timestamp = base_timestamp.0.checked_add(delta).ok_or("its timestamp overflows")?;
    if input.number(take_raw) != Some(index.cast_unsigned() << 1) {
        return Err("its offset is out of sequence");
    }
    let has_key = skip_nullable(input).ok_or("its key is malformed")?;
    skip_nullable(input).ok_or("its value is malformed")?;
    for _ in 0..take_count(input).ok_or("its header count is malformed")? {
        if skip_nullable(input) != Some(true) || skip_nullable(input).is_none() {
            return Err("a header is malformed");
        }
    }
    if input.position() - start != length {
        return Err("its length does not match its content");
    }
    Ok((Timestamp(timestamp), has_key))
}

/// Takes a number that must not be negative.
#[inline(always)]
fn take_count(input: &mut impl Input) -> Option<usize> {
    input.number(take_raw).filter(|raw| raw & 1 == 0).map(|raw| (raw >> 1) as usize)
}

/// Skips a length and that many bytes; false for null.
#[inline(always)]
fn skip_nullable(input: &mut impl Input) -> Option<bool> {
    match input.number(take_raw)? {
        NULL => Some(false),
        raw if raw & 1 == 0 => input.skip((raw >> 1) as usize).map(|()| true),
        _ => None,
    }
}

/// Takes a 32-bit varint without undoing its zigzag encoding.
#[inline(always)]
fn take_raw(rest: &mut &[u8]) -> Option<u32> {
    match **rest {
        [low, ref after @ ..] if low < MORE => {
            *rest = after;
            Some(u32::from(low))
        }
        [low, high, ref after @ ..] if high < MORE => {
            *rest = after;
            Some(u32::from(low & !MORE) | u32::from(high) << 7)
        }
        _ => on_copy(rest, varint::take_i32)
            .map(|number| ((number << 1) ^ (number >> 31)).cast_unsigned()),
    }
}

#[inline(always)]
fn take_i64(rest: &mut &[u8]) -> Option<i64> {
    match **rest {
        [low, ref after @ ..] if low < MORE => {
            *rest = after;
            Some(i64::from(low >> 1) ^ -i64::from(low & 1))
        }
        _ => on_copy(rest, varint::take_i64),
    }
}

/// Calls `take` on a copy of `rest`. Passing its address would keep `rest` out of registers for the whole walk.
#[inline(always)]
fn on_copy<T>(rest: &mut &[u8], take: fn(&mut &[u8]) -> T) -> T {
    let mut copy = *rest;
    let taken = take(&mut copy);
    *rest = copy;
    taken
}

#[cfg(test)]
mod tests;
