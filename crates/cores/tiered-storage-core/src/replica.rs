//! What a remote log means for a replica's local log: what it may upload and drop, and where it must begin.

use thalweg_invariants::{Mutant, mutant};
use thalweg_log_core::retention::written_by;
use thalweg_log_core::{EpochIndex, LogOffsets, ProducerStates, SegmentFacts};
use thalweg_types::{AgreedTime, Offset, RemoteLog};

/// A follower that lacks more than this of the remote log skips to its end, instead of copying it from the leader.
const COPIED_BYTES_MAX: u128 = 256 << 20;

/// `local.retention.ms` and `local.retention.bytes`, with their defaults resolved. `None` sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LocalRetention {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
}

/// The log start that clients see.
pub fn visible_start(remote_log: &RemoteLog, local_start: Offset) -> Offset {
    if remote_log.has_records() { remote_log.start } else { remote_log.start.max(local_start) }
}

/// O10: a replica reads its local log from this offset on, and the remote log below it.
///
/// The local log is not compacted. It may still have a value whose tombstone has left the remote log by the time the reader gets there.
pub fn read_locally_from(remote_log: &RemoteLog, local_start: Offset) -> Offset {
    if mutant!(Mutant::M77) { local_start } else { local_start.max(remote_log.cleaned_end) }
}

/// O3: an upload ends here at the latest.
pub fn upload_limit(offsets: &LogOffsets) -> Offset {
    if mutant!(Mutant::M71) { offsets.log_end() } else { offsets.last_stable() }
}

/// O4: a replica may drop its records below this offset. `read_end` is the end of the newest manifest that it has read from its own bucket.
///
/// This applies only to a leader, or a follower that the leader has accepted. Any other replica could drop the record by which O5 detects
/// that its log has diverged.
pub fn drop_limit(remote_log: &RemoteLog, read_end: Offset) -> Offset {
    let read_end = if mutant!(Mutant::M72) { remote_log.end } else { read_end };
    if remote_log.has_records() {
        remote_log.start.max(read_end.min(remote_log.end))
    } else {
        remote_log.start
    }
}

/// O5: whether a replica must restart its log at [`RemoteLog::next_offset`] before it leads.
pub fn must_restart_to_lead(
    remote_log: &RemoteLog,
    offsets: &LogOffsets,
    epochs: &EpochIndex,
) -> bool {
    // This matters even if all records have expired, because the manifest carries the epoch and the producers forward.
    let has_other_history = remote_log.manifest.is_some()
        && offsets.log_start() < remote_log.end
        && epochs.ending_at(remote_log.end).epoch != remote_log.end_epoch;
    (offsets.log_end() < remote_log.next_offset() || has_other_history) && !mutant!(Mutant::M75)
}

/// Whether a replica that begins to follow skips to the remote log's end, instead of copying what the bucket has.
pub fn skips_to_end(remote_log: &RemoteLog, offsets: &LogOffsets) -> bool {
    if !remote_log.has_records() || offsets.log_end() >= remote_log.end {
        return false;
    }
    let count_from =
        |from: Offset| u128::from(remote_log.end.0.abs_diff(from.max(remote_log.start).0));
    let lacking =
        u128::from(remote_log.bytes) * count_from(offsets.log_end()) / count_from(remote_log.start);
    offsets.log_start() == offsets.log_end() || lacking > COPIED_BYTES_MAX
}

/// The producers of a log that restarts at a remote log's end, from those in the manifest.
///
/// Every transaction in a remote log is decided, and the footers record the outcome. Open transactions are forgotten, because after a
/// restore their markers never come, and they would hold back the last stable offset for ever.
pub fn restarted_producers(mut tiered: ProducerStates) -> ProducerStates {
    if !mutant!(Mutant::M76) {
        tiered.forget_open_transactions();
    }
    tiered
}

impl LocalRetention {
    /// Where the local log should begin: at the end of the last segment that is not wanted and ends at or below `limit`.
    ///
    /// A segment expires by its append time alone, so that timestamps in the future cannot pin the disk, nor old ones empty it.
    pub fn start(self, segments: &[SegmentFacts], limit: Offset, now: AgreedTime) -> Offset {
        let mut left: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
        let is_unwanted = |(position, segment): &(usize, &SegmentFacts)| {
            left -= segment.size_bytes;
            let age_ms = now.ms_since(written_by(&segments[*position..], now));
            let is_old = self.ms.is_some_and(|ms| age_ms > ms);
            segment.next_offset <= limit
                && (is_old || self.bytes.is_some_and(|bytes| left >= bytes))
        };
        let unwanted = segments.iter().enumerate().take_while(is_unwanted);
        unwanted.last().map_or(Offset::ZERO, |(_, last)| last.next_offset)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::Timestamp;

    use super::*;

    #[test]
    fn local_retention_drops_whole_uploaded_segments_by_their_append_time() {
        let segment = |number: i64| SegmentFacts {
            next_offset: Offset(10 * number + 10),
            size_bytes: 100,
            appended_at: Timestamp(1_000 * number),
            max_timestamp: Some((Timestamp(i64::MAX * (number % 2)), Offset(10 * number))),
            ..SegmentFacts::empty_at(Offset(10 * number), Timestamp(0))
        };
        let segments = [0, 1, 2].map(segment);
        for (ms, bytes, limit, start) in [
            (None, None, 30, 0),
            (Some(1_500), None, 30, 20),
            (Some(1_500), None, 19, 10),
            (None, Some(150), 30, 10),
            (None, Some(0), 30, 30),
        ] {
            let found = LocalRetention { ms, bytes }.start(
                &segments,
                Offset(limit),
                AgreedTime::assumed(Timestamp(3_000)),
            );
            assert_eq!(found, Offset(start), "{ms:?} {bytes:?} {limit}");
        }
    }
}
