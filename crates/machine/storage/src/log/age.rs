//! The true age of a segment whose batch headers call it expired: read from its records before retention deletes it.
//!
//! [`thalweg_log_core::retention`] says why, and of which segments. Records that were written at about their own time are never read for this.

use thalweg_log_core::SegmentFacts;
use thalweg_log_core::retention::is_expired;
use thalweg_panics::contain;
use thalweg_record::{BatchHeader, Batches, DecompressLimits, records, summarize};
use thalweg_types::{AgreedTime, Offset, Timestamp};

use super::Log;

/// How much is read at a time: enough to take turns with flushes.
const READ_BYTES: usize = 1 << 20;

impl Log {
    /// Reads the segments that retention asks for, oldest first, and returns the end of those that are expired. Waits for the disk, without
    /// a lock of the log.
    pub(super) fn verify_expired(&self, now: AgreedTime) -> Offset {
        let config = self.config();
        let mut verified_end = Offset::ZERO;
        loop {
            let plan = self.inspect(|core| core.plan_retention(verified_end, now));
            // An active segment that has grown since it was read waits for the next time.
            let next = plan.unverified.filter(|segment| segment.base_offset >= verified_end);
            let Some(segment) = next else { return verified_end };
            let is_known_fresh =
                self.state.lock().understated.is_some_and(|(base_offset, newest)| {
                    base_offset == segment.base_offset && !is_expired(newest, &config, now)
                });
            if is_known_fresh {
                return verified_end;
            }
            let newest = self.newest_record(&segment).unwrap_or(segment.appended_at);
            if !is_expired(newest, &config, now) {
                self.state.lock().understated = Some((segment.base_offset, newest));
                return verified_end;
            }
            verified_end = segment.next_offset;
        }
    }

    /// The largest timestamp of a segment's records; `None` if some cannot be read, or if it has records but no timestamps.
    fn newest_record(&self, segment: &SegmentFacts) -> Option<Timestamp> {
        let mut from = segment.base_offset.max(self.offsets().log_start());
        let mut newest = Timestamp::NONE;
        while from < segment.next_offset {
            let before = from;
            for bytes in self.read(from, segment.next_offset, READ_BYTES, true).ok()?.load().ok()? {
                for batch in Batches::new(&bytes) {
                    let (header, batch) = batch.ok()?;
                    if segment.max_timestamp.is_none() && !header.is_empty() {
                        return None;
                    }
                    // Every replica decodes these records of a client, so a panic must not end the node.
                    newest = newest.max(contain(|| newest_in(batch, &header)).ok()??);
                    from = header.next_offset();
                }
            }
            if from == before {
                // The log was cut meanwhile.
                return None;
            }
        }
        Some(newest)
    }
}

fn newest_in(batch: &[u8], header: &BatchHeader) -> Option<Timestamp> {
    if header.record_count > header.last_offset_delta {
        return Some(summarize(batch, header).ok()?.max_timestamp);
    }
    // The batch is compacted. `summarize` would need less memory, but rejects gaps between records.
    let records = records(batch, &DecompressLimits::default()).ok()?;
    records
        .iter()
        .try_fold(Timestamp::NONE, |newest, record| Some(newest.max(record.ok()?.timestamp)))
}
