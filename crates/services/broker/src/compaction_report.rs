//! A log's compaction status as operators see it, in commands and in metrics.

use thalweg_log_core::compaction::{Backlog, Wait};
use thalweg_proto::admin::v1::{self as proto, CompactionState as State};
use thalweg_storage::{Activity, CompactionStatus, ReadError, RewriteError};
use thalweg_types::Timestamp;

use crate::partition::{Partition, RemoteCompaction};

/// `None` if the topic is not compacted.
pub(crate) fn compaction_report(
    partition: &Partition,
    now: Timestamp,
) -> Option<proto::CompactionStatus> {
    let (status, failure) = match partition.remote_compaction() {
        Some(RemoteCompaction { status, failure }) => (status, failure),
        None => (partition.log().compaction_status()?, None),
    };
    let CompactionStatus { backlog, activity, last_round } = status;
    let Backlog { dirty_start, clean_bytes, dirty_bytes, oldest_dirty } = backlog;
    let (state, reason) = failure.map_or_else(|| explain(&activity), |why| (State::Failed, why));
    let age_ms = |time| now.ms_since(time).max(0);
    let share = |part: u64, whole: u64| part as f64 / whole.max(1) as f64;
    Some(proto::CompactionStatus {
        state: state.into(),
        reason,
        dirty_start_offset: dirty_start.0,
        target_offset: None,
        dirty_bytes,
        dirty_ratio: share(dirty_bytes, dirty_bytes + clean_bytes),
        oldest_dirty_age_ms: oldest_dirty.filter(|_| dirty_bytes > 0).map(age_ms),
        round_progress: match activity {
            Activity::Running { done_bytes, total_bytes } => share(done_bytes, total_bytes),
            _ => 0.0,
        },
        last_round: last_round.map(|round| proto::CompactionRound {
            age_ms: age_ms(round.ended_at),
            duration_ms: i64::try_from(round.duration.as_millis()).unwrap_or(i64::MAX),
            bytes_before: round.bytes_before,
            bytes_after: round.bytes_after,
            keyless_records: round.keyless_count,
        }),
    })
}

fn explain(activity: &Activity) -> (State, String) {
    match activity {
        Activity::Running { .. } => (State::Running, "compacting".to_owned()),
        Activity::Due => (State::Queued, "waiting for a cleaner thread".to_owned()),
        Activity::Waiting(wait) => {
            let (state, reason) = explain_wait(*wait);
            (state, reason.to_owned())
        }
        Activity::Disabled => (State::Disabled, "the cleaner is switched off".to_owned()),
        Activity::Failed(error) => {
            let state = match error {
                RewriteError::Read(ReadError::Corrupt { .. }) => State::Damaged,
                RewriteError::NoSpace => State::DiskFull,
                _ => State::Failed,
            };
            (state, error.to_string())
        }
    }
}

fn explain_wait(wait: Wait) -> (State, &'static str) {
    match wait {
        Wait::Clean => (State::Clean, "clean"),
        Wait::ActiveSegment => (State::ActiveSegment, "only the active segment is dirty"),
        Wait::Uncommitted => (State::Uncommitted, "the next segment has uncommitted records"),
        Wait::MinLag => (State::MinLag, "records are younger than min.compaction.lag.ms"),
        Wait::DirtyRatio => (State::DirtyRatio, "below min.cleanable.dirty.ratio"),
        Wait::Replica => (State::ReplicaBehind, "keeping tombstones for a replica that is behind"),
    }
}
