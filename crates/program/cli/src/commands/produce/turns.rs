//! Lines without a key go to each partition in turn, a batch at a time. The producer would draw partitions at random.

use super::outlet::Line;

/// What a batch adds to each record, and to each of its headers. It is a little more than usual, so that a turn fits into one batch.
const OVERHEAD_BYTES: usize = 14;

pub(super) struct Turns {
    partition_count: usize,
    batch_bytes: usize,
    partition: usize,
    /// Of this turn.
    size_bytes: usize,
}

impl Turns {
    pub(super) fn new(partition_count: usize, batch_bytes: usize) -> Self {
        Self { partition_count: partition_count.max(1), batch_bytes, partition: 0, size_bytes: 0 }
    }

    pub(super) fn partition_for(&mut self, line: &Line<'_>) -> i32 {
        let size = |value: Option<&[u8]>| OVERHEAD_BYTES + value.map_or(0, <[u8]>::len);
        let headers = line.headers.iter().map(|header| header.name.len() + size(header.value));
        let bytes = size(line.value) + headers.sum::<usize>();
        if self.size_bytes + bytes > self.batch_bytes {
            self.end_turn();
        }
        self.size_bytes += bytes;
        i32::try_from(self.partition).unwrap_or(i32::MAX)
    }

    pub(super) fn end_turn(&mut self) {
        if std::mem::take(&mut self.size_bytes) > 0 {
            self.partition = (self.partition + 1) % self.partition_count;
        }
    }
}
