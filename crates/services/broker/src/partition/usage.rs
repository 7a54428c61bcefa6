//! What a replica stores, and what clients write to it and read from it. The controller balances by these figures.

use std::sync::atomic::Ordering::Relaxed;

use thalweg_log_core::SegmentFacts;
use thalweg_routes::ReplicaUsage;
use thalweg_types::Offset;

use super::Partition;

impl Partition {
    pub(crate) fn count_in(&self, bytes: u64, records: u64) {
        self.traffic.load().count_in(bytes, records);
        self.bytes_in.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn count_out(&self, bytes: u64, records: u64) {
        if bytes > 0 {
            self.traffic.load().count_out(bytes, records);
            self.bytes_out.fetch_add(bytes, Relaxed);
        }
    }

    pub(crate) fn usage(&self) -> ReplicaUsage {
        let uploaded_end = self.remote_log().filter(|it| it.has_records()).map(|it| it.end);
        self.log.inspect(|log| ReplicaUsage {
            size_bytes: log.size_bytes(),
            uploaded_bytes: uploaded_end
                .map_or(0, |end| log.segments().iter().map(|it| bytes_below(it, end)).sum()),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
        })
    }
}

/// Inside a segment this is an estimate, because the exact position would take a read.
fn bytes_below(segment: &SegmentFacts, end: Offset) -> u64 {
    let records = |to: Offset| u128::try_from(to.0 - segment.base_offset.0).unwrap_or(0);
    let bytes = u128::from(segment.size_bytes) * records(end.min(segment.next_offset));
    u64::try_from(bytes / records(segment.next_offset).max(1)).unwrap_or(segment.size_bytes)
}
