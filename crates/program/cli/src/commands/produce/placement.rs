//! The partition of each record. Those without a key go to each partition in turn, a batch at a time, where the producer would draw
//! partitions at random.

use crc_fast::CrcAlgorithm;

use super::arguments::{Partitioner, Produce};
use super::outlet::InputRecord;

/// What a batch adds to each record, and to each of its headers. It is a little more than usual, so that a turn fits into one batch.
const OVERHEAD_BYTES: usize = 14;

pub(super) struct Placement {
    fixed: Option<i32>,
    partitioner: Partitioner,
    partition_count: u32,
    batch_bytes: usize,
    /// The partition whose turn it is.
    turn: u32,
    turn_bytes: usize,
}

impl Placement {
    pub(super) fn new(arguments: &Produce, partition_count: usize) -> Self {
        Self {
            fixed: arguments.partition,
            partitioner: arguments.partitioner.unwrap_or(Partitioner::Java),
            partition_count: partition_count.max(1) as u32,
            batch_bytes: arguments.batch_bytes as usize,
            turn: 0,
            turn_bytes: 0,
        }
    }

    /// `None` leaves the choice to the producer, which hashes keys as Java does.
    pub(super) fn partition_for(&mut self, line: &InputRecord<'_>) -> Option<i32> {
        if let Some(partition) = self.fixed.or(line.partition) {
            return Some(partition);
        }
        let number = match (line.key, self.partitioner) {
            (None, _) => self.take_turn(line),
            (Some(_), Partitioner::Java) => return None,
            (Some(key), Partitioner::Librdkafka) => {
                crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, key) as u32
            }
            (Some(key), Partitioner::Sarama) => fnv1a(key).cast_signed().unsigned_abs(),
        };
        Some((number % self.partition_count).cast_signed())
    }

    pub(super) fn end_turn(&mut self) {
        if std::mem::take(&mut self.turn_bytes) > 0 {
            self.turn = (self.turn + 1) % self.partition_count;
        }
    }

    fn take_turn(&mut self, line: &InputRecord<'_>) -> u32 {
        let bytes = line.content_bytes() + OVERHEAD_BYTES * (1 + line.headers.len());
        if self.turn_bytes + bytes > self.batch_bytes {
            self.end_turn();
        }
        self.turn_bytes += bytes;
        self.turn
    }
}

/// FNV-1a with 32 bits, which the crate `fnv` lacks.
fn fnv1a(key: &[u8]) -> u32 {
    key.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
