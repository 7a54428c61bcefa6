//! Decides which segments are deleted: by age, by the log's size, or because the log start has passed them.
//!
//! Whole segments are deleted, oldest first, and never one that reaches above the last stable offset (I17). If the active segment is among
//! them, the plan rolls it first. The plan also rolls an active segment that is past its age, without waiting for an append.
//!
//! A segment's largest timestamp comes from batch headers, and release 0.1.0 stored those as clients sent them, often too small. Replication
//! copies such batches into new files, too. So headers alone never expire a segment that was written within `retention.ms`: its records must
//! be read first.
//!
//! A timestamp that only a wrong clock can have let in would keep its segment, and all later ones, until that time comes. Such a segment
//! counts from when it was written instead (W4).

use thalweg_types::{AgreedTime, Offset, Timestamp};

use crate::config::LogConfig;
use crate::offsets::LogOffsets;
use crate::segment::SegmentFacts;

/// What retention does now. Empty when there is nothing to do.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// The segments to delete, oldest first: a prefix of the log's.
    pub delete: Vec<Expired>,
    /// Whether a new segment must begin at the log end first: the active one is among those that go, or past its age.
    pub roll_active: bool,
    /// The next segment, if it can be deleted once its records are verified to be as old as its batch headers say.
    pub unverified: Option<SegmentFacts>,
}

/// A segment to delete, and the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expired {
    pub base_offset: Offset,
    pub reason: Reason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Its newest record is older than `retention.ms`.
    Age,
    /// The log without it still has `retention.bytes`.
    Size,
    /// All of it lies below the log start.
    BelowLogStart,
}

impl Plan {
    pub fn is_empty(&self) -> bool {
        self.delete.is_empty() && !self.roll_active
    }
}

/// Decides what retention does with a log of these segments, oldest first. Up to `verified_end` the caller has read the records of every
/// [`Plan::unverified`] segment and found them expired.
pub fn plan(
    segments: &[SegmentFacts],
    offsets: &LogOffsets,
    config: &LogConfig,
    verified_end: Offset,
    now: AgreedTime,
) -> Plan {
    let mut plan = Plan::default();
    let mut size_bytes: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
    for (position, segment) in segments.iter().enumerate() {
        let next = segments.get(position + 1);
        let end = next.map_or_else(|| offsets.log_end(), |next| next.base_offset);
        let is_active = next.is_none();
        if end > offsets.last_stable() || (is_active && segment.is_empty()) {
            break;
        }
        // A segment without timestamps may consist of holes, which must not keep later segments alive.
        let may_be_holes = segment.max_timestamp.is_none() && config.cleanup_policy.compact;
        let onward = &segments[position..];
        let newest = if may_be_holes { Timestamp::NONE } else { newest_time(onward, config, now) };
        let looks_old = is_expired(newest, config, now);
        let is_certain =
            segment.next_offset <= verified_end || is_expired(written_by(onward, now), config, now);
        let reason = if end <= offsets.log_start() {
            Reason::BelowLogStart
        } else if looks_old && is_certain {
            Reason::Age
        } else if is_large_enough(size_bytes - segment.size_bytes, config) {
            Reason::Size
        } else {
            plan.unverified = looks_old.then_some(*segment);
            break;
        };
        plan.delete.push(Expired { base_offset: segment.base_offset, reason });
        plan.roll_active = is_active;
        size_bytes -= segment.size_bytes;
    }
    plan
}

/// Whether a record of this time is older than the log keeps records.
pub fn is_expired(timestamp: Timestamp, config: &LogConfig, now: AgreedTime) -> bool {
    config.cleanup_policy.delete
        && config.retention_ms.is_some_and(|limit| now.ms_since(timestamp) > limit)
}

/// The time from which the age of the first of these segments counts. The others are all that follow it.
pub fn newest_time(segments: &[SegmentFacts], config: &LogConfig, now: AgreedTime) -> Timestamp {
    let (newest, appended_at) = (segments[0].newest_timestamp(), segments[0].appended_at);
    if is_misdated(newest, appended_at, config.timestamp_after_max_ms, now) {
        written_by(segments, now)
    } else {
        newest
    }
}

/// Whether a timestamp is in the future by the fault of a broker's clock, and not because the topic lets producers choose such times.
pub fn is_misdated(
    timestamp: Timestamp,
    appended_at: Timestamp,
    after_max_ms: i64,
    now: AgreedTime,
) -> bool {
    now.is_future(timestamp)
        && (now.is_future(appended_at) || now.is_future(timestamp.saturating_add_ms(-after_max_ms)))
}

/// When the first of these segments was last appended to, at the latest. If its own time is from the future, a later segment's is taken.
pub fn written_by(segments: &[SegmentFacts], now: AgreedTime) -> Timestamp {
    let later = segments[1..].iter().map(|it| it.created_at.min(it.appended_at));
    let own = segments[0].appended_at;
    [own].into_iter().chain(later).find(|time| !now.is_future(*time)).unwrap_or(own)
}

fn is_large_enough(log_bytes: u64, config: &LogConfig) -> bool {
    config.cleanup_policy.delete && config.retention_bytes.is_some_and(|limit| log_bytes >= limit)
}

#[cfg(test)]
mod tests;
