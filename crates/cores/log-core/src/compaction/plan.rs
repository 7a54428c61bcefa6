//! When a log is cleaned, up to which offset, and which segments are rewritten together.

use std::ops::Range;

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::{AgreedTime, Offset, Timestamp};

use super::Tombstone;
use crate::config::{CompactionConfig, LogConfig};
use crate::partition_log::PartitionLog;
use crate::retention::newest_time;
use crate::segment::SegmentFacts;

/// Segments in one group. Their files are all open during the swap.
const GROUP_SEGMENTS_MAX: usize = 64;

/// The inputs to planning a round, besides the log.
#[derive(Debug, Clone, Copy)]
pub struct Occasion {
    pub now: AgreedTime,
    /// An operator wants the log to be clean up to here, whatever its dirty ratio.
    pub requested_to: Offset,
    /// Other replicas still need the tombstones from here on (K4). `None`: tombstones are left as they are.
    pub erase_below: Option<Offset>,
}

/// A round that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The offsets to map. Empty if the round only erases tombstones.
    pub dirty: Range<Offset>,
    pub urgency: Urgency,
}

/// The log with the greatest urgency is cleaned first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    Tombstones,
    Dirty {
        ppm: u32,
    },
    /// A dirty record is older than `max.compaction.lag.ms`.
    Overdue,
    Requested,
}

/// Why no round is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// Nothing is dirty.
    Clean,
    /// All dirty records are in the active segment.
    ActiveSegment,
    /// The first dirty segment reaches above the last stable offset, or up to an undecided transaction.
    Uncommitted,
    /// The first dirty segment has a record or an append younger than `min.compaction.lag.ms`.
    MinLag,
    /// The cleanable share does not exceed `min.cleanable.dirty.ratio`.
    DirtyRatio,
    /// A tombstone has expired, but a replica has not received it.
    Replica,
}

/// How much of a log is dirty, the active segment included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backlog {
    /// The clean end, or the log start if that is higher.
    pub dirty_start: Offset,
    pub clean_bytes: u64,
    pub dirty_bytes: u64,
    /// By the first batch of the first dirty segment.
    pub oldest_dirty: Option<Timestamp>,
}

/// What a round could work on now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cleanable {
    pub end: Offset,
    /// Why it ends there.
    pub obstacle: Wait,
    /// Of the dirty batches below `end`.
    pub dirty_bytes: u64,
    pub tombstone: Option<Tombstone>,
    /// Tombstones from here on stay even when they have expired.
    pub last_record: Offset,
}

impl Backlog {
    pub fn of(log: &PartitionLog) -> Self {
        let dirty_start = log.compaction().clean_end.max(log.offsets().log_start());
        let first = log.segment_holding(dirty_start);
        Self {
            dirty_start,
            clean_bytes: bytes_in(log, log.offsets().log_start()..dirty_start),
            dirty_bytes: bytes_in(log, dirty_start..log.offsets().log_end()),
            oldest_dirty: first
                .map(|it| it.first_timestamp.unwrap_or_else(|| it.newest_timestamp())),
        }
    }
}

/// The next round of a compacted log. The caller makes its offsets durable in ended segments before it begins (K3).
pub fn plan(log: &PartitionLog, occasion: &Occasion) -> Result<Plan, Wait> {
    if is_start_undecided(log) {
        return Err(Wait::Uncommitted);
    }
    let backlog = Backlog::of(log);
    let (end, obstacle) = cleanable_end(log, backlog.dirty_start, occasion.now);
    let cleanable = Cleanable {
        end,
        obstacle,
        dirty_bytes: bytes_in(log, backlog.dirty_start..end),
        tombstone: log.compaction().tombstone,
        last_record: last_record(log),
    };
    plan_for(&log.config().compaction, &backlog, &cleanable, occasion)
}

/// The next round of any sequence of batches, such as a remote log.
pub fn plan_for(
    config: &CompactionConfig,
    backlog: &Backlog,
    cleanable: &Cleanable,
    occasion: &Occasion,
) -> Result<Plan, Wait> {
    let (dirty, now) = (backlog.dirty_start..cleanable.end, occasion.now);
    let ppm = ppm(cleanable.dirty_bytes, backlog.clean_bytes);
    let urgency = if dirty.is_empty() {
        Err(cleanable.obstacle)
    } else if dirty.start < occasion.requested_to {
        Ok(Urgency::Requested)
    } else if backlog.oldest_dirty.is_some_and(|oldest| is_overdue(oldest, config, now)) {
        Ok(Urgency::Overdue)
    } else if ppm > config.dirty_ppm_min {
        Ok(Urgency::Dirty { ppm })
    } else {
        Err(Wait::DirtyRatio)
    };
    let urgency = urgency
        .or_else(|wait| tombstone_urgency(config, cleanable, occasion).unwrap_or(Err(wait)))?;
    Ok(Plan { dirty, urgency })
}

/// A record from the future may be of any age, so it must not put off a round that `max.compaction.lag.ms` promises (W4).
fn is_overdue(oldest: Timestamp, config: &CompactionConfig, now: AgreedTime) -> bool {
    now.ms_since(oldest) > config.lag_ms_max
        || now.is_future(oldest) && config.lag_ms_max < i64::MAX
}

/// Whether the active segment of a compacted log should end now, so that it can be cleaned.
pub fn needs_roll(log: &PartitionLog, occasion: &Occasion) -> bool {
    let (config, active, now) = (log.config().compaction, log.active_segment(), occasion.now);
    let is_overdue =
        active.first_timestamp.is_some_and(|first| now.ms_since(first) > config.lag_ms_max);
    let is_worth_a_round = config.early_roll_bytes.is_some_and(|bytes| {
        // If ended segments are still dirty, more of them would not help.
        let backlog = Backlog::of(log);
        active.size_bytes >= bytes.max(backlog.dirty_bytes / 2)
            && ppm(backlog.dirty_bytes, backlog.clean_bytes) > config.dirty_ppm_min
    });
    let is_requested = active.base_offset < occasion.requested_to;
    !active.is_empty()
        && (is_requested || is_overdue || is_worth_a_round || log.is_active_past_its_age(now))
}

/// How many of `segments`, from the first on, are rewritten into one. At least one, even if it exceeds `bytes_max`.
pub fn next_group(segments: &[SegmentFacts], config: &LogConfig, bytes_max: u64) -> usize {
    let Some(first) = segments.first() else { return 0 };
    let (mut bytes, mut oldest, mut first_period) = (0, None::<Timestamp>, None);
    let fits = |segment: &&SegmentFacts| {
        bytes += segment.size_bytes;
        let newest = segment.max_timestamp.map(|(newest, _)| newest);
        oldest = oldest.or(segment.first_timestamp).or(newest);
        // Retention deletes whole segments, so a long span would keep old records alive.
        let span_ms = newest.zip(oldest).map_or(0, |(newest, oldest)| newest.ms_since(oldest));
        // So would a later append. Fixed periods keep a segment that is merged again and again from staying young.
        let period = segment.appended_at.0 / config.segment_ms.max(1);
        first_period = first_period.or_else(|| newest.map(|_| period));
        let is_near = span_ms <= config.segment_ms && first_period.is_none_or(|it| it == period);
        bytes <= config.segment_bytes.min(bytes_max)
            && first.relative_offset(segment.next_offset).is_some()
            && (!config.cleanup_policy.delete || is_near)
    };
    segments.iter().take(GROUP_SEGMENTS_MAX).take_while(fits).count().max(1)
}

/// Tombstones from here on stay even when they have expired. Consumers get no holes, so they reach the end only if a record is there.
pub(super) fn last_record(log: &PartitionLog) -> Offset {
    Offset(log.offsets().last_stable().0 - 1)
}

/// `None` if no tombstone needs a round.
fn tombstone_urgency(
    config: &CompactionConfig,
    cleanable: &Cleanable,
    occasion: &Occasion,
) -> Option<Result<Urgency, Wait>> {
    let (tombstone, erase_below) = cleanable.tombstone.zip(occasion.erase_below)?;
    let retention_ms = config.delete_retention_ms;
    // A horizon is too late if the retention was lowered after it was set.
    let is_too_late = tombstone.horizon > occasion.now.latest().saturating_add_ms(retention_ms);
    if tombstone.horizon == Timestamp::NONE || is_too_late {
        return Some(Ok(Urgency::Tombstones));
    }
    let has_expired =
        occasion.now.has_reached(tombstone.horizon) && tombstone.offset < cleanable.last_record;
    let is_replicated = tombstone.offset < erase_below;
    has_expired.then_some(if is_replicated { Ok(Urgency::Tombstones) } else { Err(Wait::Replica) })
}

/// Every round filters the batch that holds the log start, even if it maps nothing. If that batch is dirty, its segment must be stable.
fn is_start_undecided(log: &PartitionLog) -> bool {
    let log_start = log.offsets().log_start();
    let segment = log.segment_holding(log_start).filter(|it| it.base_offset < log_start);
    let end = segment
        .filter(|_| log.compaction().clean_end < log_start)
        .map_or(log_start, |it| it.next_offset);
    log.producers().first_unstable().is_some_and(|first| first <= end)
}

/// Where a round can end at most, and what stops it there.
fn cleanable_end(log: &PartitionLog, dirty_start: Offset, now: AgreedTime) -> (Offset, Wait) {
    let lag_ms_min = log.config().compaction.lag_ms_min;
    let mut end = dirty_start;
    for (position, segment) in
        log.segments().iter().enumerate().filter(|(_, it)| it.next_offset > dirty_start)
    {
        if segment.base_offset == log.active_segment().base_offset {
            return (end, Wait::ActiveSegment);
        }
        // The last batch before an undecided transaction may be aborted. Without it, a consumer could not reach the last stable offset.
        let is_stable = segment.next_offset <= log.offsets().last_stable()
            && log.producers().first_unstable() != Some(segment.next_offset);
        if !is_stable && !mutant!(Mutant::M42) {
            return (end, Wait::Uncommitted);
        }
        let newest = || newest_time(&log.segments()[position..], log.config(), now);
        if lag_ms_min > 0 && now.ms_since(newest()) < lag_ms_min {
            return (end, Wait::MinLag);
        }
        end = segment.next_offset;
    }
    (end, Wait::Clean)
}

/// Exact for whole segments. A part of a segment counts by its share of the offsets.
fn bytes_in(log: &PartitionLog, offsets: Range<Offset>) -> u64 {
    let count = |start: Offset, end: Offset| u64::try_from(end.records_since(start)).unwrap_or(0);
    let share = |segment: &SegmentFacts| {
        let (start, end) = (segment.base_offset, segment.next_offset);
        let within = count(start.max(offsets.start), end.min(offsets.end));
        segment.size_bytes.saturating_mul(within).div_ceil(count(start, end).max(1))
    };
    log.segments().iter().map(share).sum()
}

/// Rounds up, so that any dirty byte exceeds a ratio of 0.
fn ppm(dirty_bytes: u64, clean_bytes: u64) -> u32 {
    let total = u128::from(dirty_bytes + clean_bytes).max(1);
    (u128::from(dirty_bytes) * 1_000_000).div_ceil(total) as u32
}
