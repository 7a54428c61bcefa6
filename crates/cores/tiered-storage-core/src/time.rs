//! Finding records by time within a block.

use thalweg_record::{BatchHeader, Batches, DecompressLimits, records};
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TimestampType};

/// The same limit as in the local log. A search does not look inside a batch that decompresses to more.
const UNPACKED_BYTES_MAX: usize = 16 << 20;

/// A record found by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timed {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub leader_epoch: LeaderEpoch,
}

/// The first record at or after both `start` and `at`.
pub fn first_from(block: &[u8], start: Offset, at: Timestamp) -> Option<Timed> {
    batches_from(block, start)
        .filter(|(header, batch)| largest_of_batch(header, batch) >= at)
        .find_map(|(header, batch)| {
            let (offset, timestamp) =
                times(&header, batch, start).into_iter().find(|(_, timestamp)| *timestamp >= at)?;
            Some(Timed { offset, timestamp, leader_epoch: header.leader_epoch })
        })
}

/// The largest timestamp at or after `start`, or [`Timestamp::NONE`].
pub fn largest_from(block: &[u8], start: Offset) -> Timestamp {
    let each = batches_from(block, start).map(|(header, batch)| {
        if header.base_offset < start {
            largest_of_records(&header, batch, start)
        } else {
            largest_of_batch(&header, batch)
        }
    });
    each.fold(Timestamp::NONE, Timestamp::max)
}

/// Release 0.1.0 stored batches whose largest timestamp the client had left out. Only those are unpacked.
pub(crate) fn largest_of_batch(header: &BatchHeader, batch: &[u8]) -> Timestamp {
    let is_unset = header.attributes.timestamp_type() == TimestampType::CreateTime
        && !header.attributes.has_delete_horizon()
        && header.max_timestamp < header.base_timestamp;
    if is_unset { largest_of_records(header, batch, Offset::ZERO) } else { header.max_timestamp }
}

fn largest_of_records(header: &BatchHeader, batch: &[u8], start: Offset) -> Timestamp {
    times(header, batch, start).into_iter().fold(Timestamp::NONE, |max, (_, it)| max.max(it))
}

fn batches_from(block: &[u8], start: Offset) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    let batches = Batches::new(block).flatten();
    batches.filter(move |(header, _)| header.next_offset() > start && !header.is_empty())
}

/// The offsets and timestamps from `start` on. If the batch cannot be decoded, its first offset stands for all records, so that a reader
/// who starts there misses nothing.
fn times(header: &BatchHeader, batch: &[u8], start: Offset) -> Vec<(Offset, Timestamp)> {
    let limits =
        DecompressLimits { output_bytes_max: UNPACKED_BYTES_MAX, ..DecompressLimits::default() };
    let all = records(batch, &limits).and_then(|records| {
        records.iter().map(|record| record.map(|it| (it.offset, it.timestamp))).collect()
    });
    let mut all =
        all.unwrap_or_else(|_| vec![(header.base_offset.max(start), header.max_timestamp)]);
    all.retain(|(offset, _)| *offset >= start);
    all
}
