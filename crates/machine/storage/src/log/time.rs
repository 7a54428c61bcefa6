//! Finding records by time (Kafka's ListOffsets by timestamp).
//!
//! Finding the record in a compressed batch requires decompressing it. Producers control the decompressed size and anybody may ask, so both
//! the size and the number of concurrent look-ups are limited. A batch that exceeds the limit is matched as a whole.
//!
//! Release 0.1.0 stored batches whose largest timestamp the client had left out, and indexed them so. A segment that begins or ends with such
//! batches is searched without its time index.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use thalweg_record::{BatchHeader, DecompressLimits, Records, records};
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TimestampType};

use super::Log;
use crate::error::ReadError;
use crate::segment::{Miss, Patience, Segment};

/// Most memory for one unpacked batch: sixteen times the largest that topics take by default.
const UNPACKED_BYTES_MAX: usize = 16 << 20;

/// Batches of one dir that are unpacked at the same time. It is work for a processor, and servers have more to do.
const UNPACKING_MAX: usize = 4;

/// A record found by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedOffset {
    pub timestamp: Timestamp,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl Log {
    /// The first record whose timestamp is `target` or later; `None` when there is none. May wait for the disk.
    pub fn offset_for_timestamp(
        &self,
        target: Timestamp,
    ) -> Result<Option<TimedOffset>, ReadError> {
        self.find_record(target)
    }

    /// The first record with the largest timestamp of the log; `None` for a log without records that carry one. May wait for the disk.
    pub fn max_timestamp(&self) -> Result<Option<TimedOffset>, ReadError> {
        let Some((timestamp, _)) = self.inspect(|core| core.max_timestamp()) else {
            return Ok(None);
        };
        if let Some(found) = self.find_record(timestamp)? {
            return Ok(Some(found));
        }
        // That record was deleted, and its segment is still there.
        match self.largest_after_log_start()? {
            Timestamp::NONE => Ok(None),
            timestamp => self.find_record(timestamp),
        }
    }

    fn largest_after_log_start(&self) -> Result<Timestamp, ReadError> {
        let (mut largest, mut partial) = (Timestamp::NONE, None);
        let state = self.state.lock();
        let log_start = state.core.offsets().log_start();
        for facts in state.core.segments().iter().filter(|it| it.next_offset > log_start) {
            if facts.base_offset < log_start {
                partial = state.segments.get(&facts.base_offset).cloned();
            } else if let Some((timestamp, _)) = facts.max_timestamp {
                largest = largest.max(timestamp);
            }
        }
        let tail: Vec<_> = state.tail.iter().map(|batch| batch.bytes.clone()).collect();
        drop(state);
        let mut first = None;
        if let Some(segment) = partial
            && let Some(start) =
                segment.locate(log_start, Patience::Wait).map_err(Miss::into_error)?
        {
            first = Some(segment.read_batch(&start)?);
            segment.walk_from(start.position, |later| {
                if later.position > start.position {
                    largest = largest.max(later.header.max_timestamp);
                }
                false
            })?;
        }
        let _turn = self.shared.unpacking.enter();
        let batches = first.iter().chain(&tail);
        Ok(batches.map(|batch| largest_from(batch, log_start)).fold(largest, Timestamp::max))
    }

    fn find_record(&self, target: Timestamp) -> Result<Option<TimedOffset>, ReadError> {
        let found = self.look_for_record(target);
        found.inspect_err(|error| self.shared.open_files.damages.met(error))
    }

    fn look_for_record(&self, target: Timestamp) -> Result<Option<TimedOffset>, ReadError> {
        let log_start = self.offsets().log_start();
        for (segment, is_indexed) in self.candidates(target) {
            let start = if has_unset_timestamps(&segment) {
                segment.base_offset
            } else if is_indexed {
                segment.scan_start_for(target)
            } else {
                continue;
            };
            let mut from = start.max(log_start);
            while let Some(batch) = first_batch_from(&segment, from, target)? {
                if let Some(found) = self.record_in(&batch, target, log_start) {
                    return Ok(Some(found));
                }
                from = header_of(&batch).next_offset();
            }
        }
        // What is not in a segment is in the tail.
        let batches: Vec<Bytes> = {
            let state = self.state.lock();
            let newer =
                state.tail.iter().filter(|batch| may_reach(&header_of(&batch.bytes), target));
            newer.map(|batch| batch.bytes.clone()).collect()
        };
        for batch in batches {
            if let Some(found) = self.record_in(&batch, target, log_start) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The segments on disk that may have such a record, oldest first, and whether their time index says so.
    fn candidates(&self, target: Timestamp) -> Vec<(Arc<Segment>, bool)> {
        let state = self.state.lock();
        let late = state.core.segments().iter().filter_map(|facts| {
            let is_indexed = facts.max_timestamp.is_some_and(|(max, _)| max >= target);
            let segment = state.segments.get(&facts.base_offset)?;
            (is_indexed || facts.appended_at >= target).then(|| (Arc::clone(segment), is_indexed))
        });
        late.collect()
    }

    fn record_in(
        &self,
        batch: &Bytes,
        target: Timestamp,
        log_start: Offset,
    ) -> Option<TimedOffset> {
        let (timestamp, offset) = {
            let _turn = self.shared.unpacking.enter();
            record_from(batch, target, log_start)?
        };
        let leader_epoch = self.epoch_at(offset).unwrap_or(LeaderEpoch::NONE);
        Some(TimedOffset { timestamp, offset, leader_epoch })
    }
}

/// The first batch at or after `from` that may hold a record of `target` or later.
fn first_batch_from(
    segment: &Segment,
    from: Offset,
    target: Timestamp,
) -> Result<Option<Bytes>, ReadError> {
    let Some(start) = segment.locate(from, Patience::Wait).map_err(Miss::into_error)? else {
        return Ok(None);
    };
    let found = segment.walk_from(start.position, |located| may_reach(&located.header, target))?;
    found.map(|located| segment.read_batch(&located)).transpose()
}

fn may_reach(header: &BatchHeader, target: Timestamp) -> bool {
    header.max_timestamp >= target || is_max_unset(header)
}

/// Whether the header's largest timestamp lies before that of the first record.
fn is_max_unset(header: &BatchHeader) -> bool {
    header.attributes.timestamp_type() == TimestampType::CreateTime
        && !header.attributes.has_delete_horizon()
        && header.max_timestamp < header.base_timestamp
}

/// Judges by the first batch and the last few. Damage in them is left for readers to report.
fn has_unset_timestamps(segment: &Segment) -> bool {
    let first = segment.walk_from(0, |_| true);
    let last = segment
        .last_indexed_position()
        .and_then(|position| segment.walk_from(position, |located| is_max_unset(&located.header)));
    [first, last].into_iter().flatten().flatten().any(|located| is_max_unset(&located.header))
}

fn header_of(batch: &Bytes) -> BatchHeader {
    BatchHeader::parse(batch).expect("the log has whole batches only")
}

/// The first record that is at or after both `target` and `log_start`, in a batch that reaches `target`. If the records cannot be decoded,
/// it is the batch's first, so that a reader who starts there misses nothing.
fn record_from(batch: &Bytes, target: Timestamp, log_start: Offset) -> Option<(Timestamp, Offset)> {
    let header = header_of(batch);
    if header.next_offset() <= log_start {
        return None;
    }
    let first = Some((header.max_timestamp, header.base_offset.max(log_start)));
    let Some(records) = unpacked(batch) else { return first };
    for record in records.iter() {
        let Ok(record) = record else { return first };
        if record.timestamp >= target && record.offset >= log_start {
            return Some((record.timestamp, record.offset));
        }
    }
    None
}

/// The largest timestamp of the batch's records from `log_start` on. If they cannot be decoded, it is that of all of them.
fn largest_from(batch: &Bytes, log_start: Offset) -> Timestamp {
    let header = header_of(batch);
    if header.next_offset() <= log_start {
        return Timestamp::NONE;
    }
    let records = (header.base_offset < log_start).then(|| unpacked(batch)).flatten();
    let kept = records.iter().flatten().flatten().filter(|record| record.offset >= log_start);
    kept.map(|record| record.timestamp).max().unwrap_or(header.max_timestamp)
}

fn unpacked(batch: &Bytes) -> Option<Records<'_>> {
    let limits =
        DecompressLimits { output_bytes_max: UNPACKED_BYTES_MAX, ..DecompressLimits::default() };
    records(batch, &limits).ok()
}

// ---- Taking turns ----

/// How many look-ups unpack a batch now.
#[derive(Debug, Default)]
pub(crate) struct Unpacking {
    running: Mutex<usize>,
    ended: Condvar,
}

struct UnpackingTurn<'a>(&'a Unpacking);

impl Unpacking {
    /// Waits for a free slot, and holds it until the returned turn is dropped.
    fn enter(&self) -> UnpackingTurn<'_> {
        let mut running = self.running.lock();
        self.ended.wait_while(&mut running, |running| *running >= UNPACKING_MAX);
        *running += 1;
        UnpackingTurn(self)
    }
}

impl Drop for UnpackingTurn<'_> {
    fn drop(&mut self) {
        *self.0.running.lock() -= 1;
        self.0.ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn only_so_many_unpack_at_a_time_and_all_get_their_turn() {
        let unpacking = Unpacking::default();
        let (inside, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        // Lets nobody out before as many are in as may be.
        let full = Barrier::new(UNPACKING_MAX);
        std::thread::scope(|scope| {
            for _ in 0..8 * UNPACKING_MAX {
                scope.spawn(|| {
                    let _turn = unpacking.enter();
                    most.fetch_max(inside.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    full.wait();
                    inside.fetch_sub(1, Ordering::SeqCst);
                });
            }
        });
        assert_eq!((most.into_inner(), *unpacking.running.lock()), (UNPACKING_MAX, 0));
    }
}
